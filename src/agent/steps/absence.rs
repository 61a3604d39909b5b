//! Measures for how long this node's server doesn't answer during its restart.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::{PERIOD, mesh::Mesh, node::Node};

/// Minimum interval between two queries. During a long absence, it grows to a hundredth of that.
const POLL_PERIOD_MIN: Duration = Duration::from_millis(20);
/// A timer that is this late shows that the sidecar was frozen.
const FROZEN_AFTER: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct Absence {
    watch: Mutex<Option<Watch>>,
    begun: Notify,
}

struct Watch {
    answered_at: Instant,
    /// Whether a query has failed since then.
    is_away: bool,
    /// `None` if the sidecar was frozen while the server was away.
    total: Option<Duration>,
}

impl Watch {
    fn record(&mut self, answers: bool, now: Instant) {
        if !answers {
            self.is_away = true;
            return;
        }
        if std::mem::take(&mut self.is_away) {
            // On average, half a period is missed at either end.
            let gap = (now - self.answered_at).saturating_sub(POLL_PERIOD_MIN);
            self.total = self.total.map(|total| total + gap);
        }
        self.answered_at = now;
    }

    fn period(&self, now: Instant) -> Duration {
        ((now - self.answered_at) / 100).clamp(POLL_PERIOD_MIN, PERIOD)
    }
}

impl Absence {
    /// Starts watching a server that has just answered, unless an earlier attempt at its restart is still being watched.
    pub fn begin(&self, now: Instant) {
        self.watch.lock().get_or_insert(Watch {
            answered_at: now,
            is_away: false,
            total: Some(Duration::ZERO),
        });
        self.begun.notify_one();
    }

    pub async fn watch(&self, node: &Node, mesh: &Mesh) {
        let (Some(driver), clock) = (&node.driver, &node.clock) else { return };
        loop {
            let Some(period) = self.watch.lock().as_ref().map(|watch| watch.period(clock.now())) else {
                self.begun.notified().await;
                continue;
            };
            let slept_at = clock.now();
            clock.sleep(period).await;
            let was_frozen = clock.since(slept_at) >= period + FROZEN_AFTER;
            let answers = driver.status().await.is_ok_and(|own| !own.loading);
            let mut watch = self.watch.lock();
            if !mesh.state().running().is_some_and(|running| running.is_changing(&node.name)) {
                *watch = None;
            }
            if let Some(watch) = &mut *watch {
                if was_frozen && (watch.is_away || !answers) {
                    watch.total = None;
                }
                watch.record(answers, clock.now());
            }
        }
    }

    /// Stops watching a server that has just answered. Returns `None` unless its whole absence was watched.
    pub fn end(&self, now: Instant) -> Option<Duration> {
        let mut watch = self.watch.lock().take()?;
        watch.record(true, now);
        watch.total.filter(|total| !total.is_zero())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_gaps_with_a_failed_query_count() {
        let (absence, start) = (Absence::default(), Instant::now());
        let at = |ms| start + Duration::from_millis(ms);
        absence.begin(start);
        for (ms, answers) in [(9000, true), (9020, false), (9520, true), (20_000, true), (20_020, false)] {
            absence.watch.lock().as_mut().unwrap().record(answers, at(ms));
        }
        assert_eq!(absence.end(at(20_120)), Some(Duration::from_millis(600)));
        assert_eq!(absence.end(at(30_000)), None);
    }
}
