//! Measures for how long this node's server refuses writes as the master. To its clients, that is a pause like any other.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use super::{Agent, PERIOD};

/// Records refusals in the running upgrade. This has its own task, because a proposal must not delay the polls.
pub async fn run(agent: Arc<Agent>) {
    let mut polls = agent.refuses_writes.subscribe();
    let mut refusal = None;
    while polls.changed().await.is_ok() {
        let refuses = *polls.borrow_and_update();
        let state = agent.state();
        let Some(running) = state.running() else {
            refusal = None;
            continue;
        };
        // A switchover may block writes in the same way, and measures that itself.
        let length = if refuses && !running.is_moving_master() {
            let now = agent.clock.now();
            refusal.get_or_insert_with(|| Refusal::new(now)).extend(now)
        } else {
            refusal.take().and_then(|ended| ended.length())
        };
        if let Some(length) = length {
            agent.record_pause(length).await;
        }
    }
}

struct Refusal {
    first_seen: Instant,
    last_seen: Instant,
    reported: Duration,
}

impl Refusal {
    const fn new(now: Instant) -> Self {
        Self { first_seen: now, last_seen: now, reported: Duration::ZERO }
    }

    /// Returns the length so far if it has grown by a tenth. The upgrade may end before the refusal does.
    fn extend(&mut self, now: Instant) -> Option<Duration> {
        self.last_seen = now;
        self.reported = self.length().filter(|length| *length > self.reported + self.reported / 10)?;
        Some(self.reported)
    }

    /// On average, half a period is missed at either end. A single poll gives no estimate.
    fn length(&self) -> Option<Duration> {
        let seen_for = self.last_seen - self.first_seen;
        (seen_for >= PERIOD / 2).then_some(seen_for + PERIOD)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_of_an_hour_takes_few_log_entries() {
        let start = Instant::now();
        let mut refusal = Refusal::new(start);
        let reports: Vec<_> = (0..3600).filter_map(|polls| refusal.extend(start + polls * PERIOD)).collect();
        assert!(reports[0] == 2 * PERIOD && reports.len() < 100, "{reports:?}");
        assert_eq!(refusal.length(), Some(3600 * PERIOD));
    }
}
