//! Measures for how long something has been true.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

#[derive(Default)]
pub struct Lasting(Mutex<Option<Instant>>);

impl Lasting {
    /// Notes whether it is true now. Returns for how long it has been, or `None` if it is not.
    pub fn note(&self, is_true: bool) -> Option<Duration> {
        self.note_at(is_true, Instant::now())
    }

    /// Does the same with the caller's clock.
    pub fn note_at(&self, is_true: bool, now: Instant) -> Option<Duration> {
        let mut since = self.0.lock();
        *since = is_true.then(|| since.unwrap_or(now));
        since.map(|since| now.saturating_duration_since(since))
    }

    /// Returns whether it was true when it was noted last.
    pub fn is_true(&self) -> bool {
        self.0.lock().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_counts_from_the_first_note_without_a_break() {
        let lasting = Lasting::default();
        assert_eq!((lasting.note(false), lasting.is_true()), (None, false));
        let first = lasting.note(true).unwrap();
        std::thread::sleep(Duration::from_millis(2));
        assert!(lasting.note(true).unwrap() >= first + Duration::from_millis(2) && lasting.is_true());
        assert_eq!(lasting.note(false), None);
        assert!(lasting.note(true).unwrap() < Duration::from_secs(1) && lasting.is_true());
    }
}
