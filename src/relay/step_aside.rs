//! Passes a link through unchanged if the sidecar would otherwise refuse it forever. This applies only if the config was
//! inferred, as in a Kubernetes pod, and so may be wrong.
//!
//! Such a link is still refused for a short while first, because the cause may be a server that is starting up or a secret that
//! has just been rotated.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::{Duration, Instant},
};

use parking_lot::Mutex;

/// How long failures must persist before the relay gives up and passes links through.
const PATIENCE: Duration = Duration::from_secs(4);
/// Maximum interval between two failures for them to count as part of the same streak.
const GAP_MAX: Duration = Duration::from_secs(60);

/// A run of consecutive failures, with the times of the first and the latest.
#[derive(Clone, Copy, Debug)]
pub struct Streak {
    first: Instant,
    pub last: Instant,
}

impl Streak {
    /// Extends the previous streak with a failure at `now`, or starts a new streak.
    pub fn after(previous: Option<Self>, now: Instant) -> Self {
        let first = previous.filter(|streak| streak.is_current(now)).map_or(now, |streak| streak.first);
        Self { first, last: now }
    }

    fn is_current(self, now: Instant) -> bool {
        now.saturating_duration_since(self.last) < GAP_MAX
    }

    fn is_lasting(self, now: Instant) -> bool {
        self.is_current(now) && self.last.saturating_duration_since(self.first) >= PATIENCE
    }
}

#[derive(Debug, Default)]
pub struct StepAside {
    is_allowed: AtomicBool,
    tls_failures: Mutex<Option<Streak>>,
}

impl StepAside {
    pub fn allow(&self) {
        self.is_allowed.store(true, Relaxed);
    }

    /// Returns whether the streak of `failures` has lasted long enough for the relay to fall back to passing the link through
    /// untranslated. Always false unless that fallback is enabled.
    pub fn is_due(&self, failures: Option<Streak>) -> bool {
        self.is_allowed.load(Relaxed) && failures.is_some_and(|streak| streak.is_lasting(Instant::now()))
    }

    pub fn on_tls_failure(&self) {
        let mut failures = self.tls_failures.lock();
        *failures = Some(Streak::after(*failures, Instant::now()));
    }

    /// Returns whether TLS has been failing long enough that the sidecar should stop terminating it and let the servers negotiate
    /// it end to end.
    pub fn is_due_for_tls(&self) -> bool {
        self.is_allowed.load(Relaxed) && self.is_due(*self.tls_failures.lock())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_last_from_the_patience_until_a_gap() {
        let (start, tick) = (Instant::now(), Duration::from_millis(1));
        let until = |last: Instant| Streak::after(Some(Streak::after(None, start)), last);
        let end = start + PATIENCE;
        assert!(!until(end - tick).is_lasting(end) && until(end).is_lasting(end));
        assert!(until(end).is_lasting(end + GAP_MAX - tick) && !until(end).is_lasting(end + GAP_MAX));
        assert!(!until(start + GAP_MAX).is_lasting(start + GAP_MAX));
    }
}
