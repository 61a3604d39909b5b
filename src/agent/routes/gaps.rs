//! Turns the results of one probe's writes into what is known about its route, without any I/O.

use std::time::{Duration, Instant};

use segue_api::routes::{PROBE_PERIOD_MS, Probed};

/// How long a route may go without a write before it counts as failing. A switchover usually takes less.
const FAILING_AFTER: Duration = Duration::from_millis(300);
/// Maximum length of a reason, which every sidecar stores.
const REASON_CHARS_MAX: usize = 200;

pub struct Gaps {
    pub probed: Probed,
    /// The time of the last acknowledged write, or the last at which the sidecar wasn't watching.
    since: Instant,
    /// The longest gap before that time.
    closed_gap_ms: u64,
}

impl Gaps {
    pub const fn new(probed: Probed, now: Instant) -> Self {
        Self { closed_gap_ms: probed.longest_gap_ms, probed, since: now }
    }

    pub fn record(&mut self, result: Result<(), String>, now: Instant) {
        let gap = now.saturating_duration_since(self.since);
        if self.probed.has_worked {
            self.probed.longest_gap_ms =
                self.probed.longest_gap_ms.max(gap.as_millis().try_into().unwrap_or(u64::MAX));
        }
        match result {
            Ok(()) => {
                self.probed.has_worked = true;
                self.probed.failure = None;
                self.since = now;
                self.closed_gap_ms = self.probed.longest_gap_ms;
            }
            Err(why) if gap >= FAILING_AFTER || !self.probed.has_worked => {
                self.probed.failure = Some(why.chars().take(REASON_CHARS_MAX).collect());
            }
            Err(_) => {}
        }
    }

    /// Discounts the time since the last query, in which the sidecar itself was frozen.
    pub const fn restart(&mut self, now: Instant) {
        self.since = now;
        self.closed_gap_ms = self.probed.longest_gap_ms;
        self.probed.is_incomplete = true;
    }

    /// Discounts the whole of the open gap, because the fault is with the probe's own host.
    pub const fn discard(&mut self, now: Instant) {
        self.probed.longest_gap_ms = self.closed_gap_ms;
        self.restart(now);
    }
}

/// Returns whether `now` is worth a log entry. The gap of a route that is still failing is updated only when it has doubled.
pub fn is_news(now: &Probed, recorded: &Probed) -> bool {
    let state = |probed: &Probed| {
        (probed.has_worked, probed.failure.is_some(), probed.lost_writes, probed.is_incomplete)
    };
    let step_ms = if now.failure.is_some() { recorded.longest_gap_ms } else { 0 }.max(PROBE_PERIOD_MS / 2);
    state(now) != state(recorded) || now.longest_gap_ms >= recorded.longest_gap_ms.saturating_add(step_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn play(results: &[(u64, bool)]) -> Probed {
        let start = Instant::now();
        let mut gaps = Gaps::new(Probed::default(), start);
        for &(ms, is_ok) in results {
            gaps.record(
                is_ok.then_some(()).ok_or("x".repeat(REASON_CHARS_MAX + 1)),
                start + Duration::from_millis(ms),
            );
        }
        gaps.probed
    }

    #[test]
    fn refused_writes_are_part_of_a_gap_once_the_route_has_worked() {
        let probed =
            play(&[(900, false), (1000, true), (1020, false), (1400, false), (1420, true), (1440, true)]);
        assert_eq!(probed, Probed { has_worked: true, longest_gap_ms: 420, ..Probed::default() });
    }

    #[test]
    fn a_probe_that_was_cut_off_reports_no_gap_for_that_time() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut gaps = Gaps::new(Probed::default(), start);
        gaps.record(Ok(()), at(0));
        gaps.record(Ok(()), at(100));
        gaps.record(Err("timed out".to_owned()), at(3000));
        gaps.discard(at(25_000));
        gaps.record(Ok(()), at(25_020));
        assert_eq!((gaps.probed.longest_gap_ms, gaps.probed.is_incomplete), (100, true));
    }

    #[test]
    fn a_route_is_failing_only_after_a_while() {
        let reason = |ms| play(&[(0, true), (ms, false)]).failure.map(|why| why.len());
        assert_eq!([299, 300].map(reason), [None, Some(REASON_CHARS_MAX)]);
    }

    #[test]
    fn a_lasting_failure_is_recorded_whenever_it_has_doubled() {
        let after = |ms| play(&[(0, true), (ms, false)]);
        assert!(!is_news(&after(1999), &after(1000)) && is_news(&after(2000), &after(1000)));
    }
}
