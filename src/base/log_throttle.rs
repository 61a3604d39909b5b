//! Rate-limits repeated log lines to one per minute for each kind, and counts the suppressed lines.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

/// How long further messages of the same kind are suppressed after one is logged.
pub const PERIOD: Duration = Duration::from_secs(60);
/// Maximum number of kinds to track. The limit is needed because a kind may contain external text, such as an error or a name.
/// Kinds beyond the limit are grouped under [`OTHERS`].
const KINDS_MAX: usize = 256;
const OTHERS: &str = "others";

#[derive(Debug, Default)]
pub struct LogThrottle {
    kinds: Mutex<BTreeMap<String, Kind>>,
}

#[derive(Debug)]
struct Kind {
    logged: Instant,
    /// Number of lines suppressed since the last one was logged.
    suppressed: u64,
}

impl LogThrottle {
    /// Decides whether a line of this kind may be logged now. Returns `None` if it must be suppressed. Otherwise returns how many
    /// such lines were suppressed since the last one logged, which the caller reports in the log field `unsaid`.
    pub fn allow(&self, kind: &str, now: Instant) -> Option<u64> {
        let is_fresh = |kind: &Kind| now.saturating_duration_since(kind.logged) < PERIOD;
        let mut kinds = self.kinds.lock();
        if kinds.len() >= KINDS_MAX && !kinds.contains_key(kind) {
            kinds.retain(|_, kind| is_fresh(kind));
        }
        let name = if kinds.len() >= KINDS_MAX && !kinds.contains_key(kind) { OTHERS } else { kind };
        match kinds.get_mut(name) {
            Some(known) if is_fresh(known) => {
                known.suppressed = known.suppressed.saturating_add(1);
                None
            }
            Some(known) => {
                known.logged = now;
                Some(std::mem::take(&mut known.suppressed))
            }
            None => {
                kinds.insert(name.to_owned(), Kind { logged: now, suppressed: 0 });
                Some(0)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_of_a_kind_is_allowed_a_minute_with_the_number_suppressed() {
        let (throttle, start) = (LogThrottle::default(), Instant::now());
        let allow = |kind, s| throttle.allow(kind, start + Duration::from_secs(s));
        assert_eq!(
            [allow("a", 0), allow("a", 1), allow("b", 2), allow("a", 59)],
            [Some(0), None, Some(0), None]
        );
        assert_eq!([allow("a", 60), allow("a", 61), allow("b", 61)], [Some(2), None, None]);
        assert_eq!([allow("b", 62), allow("a", 120)], [Some(1), Some(1)]);
    }

    #[test]
    fn the_number_of_remembered_kinds_is_limited() {
        let (throttle, start) = (LogThrottle::default(), Instant::now());
        let allowed = |at| (0..10_000).filter(|n| throttle.allow(&format!("{n}"), at).is_some()).count();
        assert_eq!((allowed(start), allowed(start)), (KINDS_MAX + 1, 0));
        assert_eq!(throttle.kinds.lock().len(), KINDS_MAX + 1);
        // After the period, old kinds make room for new ones.
        assert_eq!(throttle.allow("new", start + PERIOD), Some(0));
        assert_eq!(throttle.kinds.lock().len(), 1);
    }
}
