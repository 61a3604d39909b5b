//! Measures for how long this node's server refuses writes as the master. To its clients, that is a pause like any other.

use std::time::{Duration, Instant};

use segue_upgrade::{journal::Measurement, roles::outage};
use tokio::sync::watch;

use crate::{mesh::Mesh, node::Node};

pub async fn record(node: &Node, mesh: &Mesh, mut polls: watch::Receiver<bool>) {
    let mut refusal = None;
    while polls.changed().await.is_ok() {
        let refuses = *polls.borrow_and_update();
        if mesh.state().running().is_none() {
            refusal = None;
        } else if refuses {
            let now = node.clock.now();
            if let Some(length) = refusal.get_or_insert_with(|| Refusal::new(now)).extend(now) {
                mesh.record_pause(length).await;
            }
        } else if let Some(length) = refusal.take().and_then(|ended| ended.length()) {
            mesh.record_pause(length).await;
            let ms = length.as_millis().try_into().unwrap_or(u64::MAX);
            mesh.journal(Measurement::RefusedWrites { ms }).await;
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

    fn length(&self) -> Option<Duration> {
        outage::estimate(self.last_seen - self.first_seen)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PERIOD;

    #[test]
    fn a_refusal_of_an_hour_takes_few_log_entries() {
        let start = Instant::now();
        let mut refusal = Refusal::new(start);
        let reports: Vec<_> = (0..3600).filter_map(|polls| refusal.extend(start + polls * PERIOD)).collect();
        assert!(reports[0] == 2 * PERIOD && reports.len() < 100, "{reports:?}");
        assert_eq!(refusal.length(), Some(3600 * PERIOD));
    }
}
