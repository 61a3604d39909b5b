//! Records a `segue hand-over` in an open upgrade, which would otherwise look like a failover that may have lost writes.

use std::time::Duration;

use segue_core::PeerName;
use serde::{Deserialize, Serialize};

use super::observed::News;
use crate::{state::EntryResponse, steps::Timestamp, topology::Topology, transaction::Transaction};

/// How long an announcement holds if its command never reports the end, for example because it was killed.
const ANNOUNCED_TIME_MAX: Duration = Duration::from_secs(120);

/// How far a hand-over has come, according to the old master's sidecar.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HandOverStage {
    Begins,
    MovedTo(PeerName),
    Failed,
}

/// A hand-over that has been announced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HandOver {
    pub from: PeerName,
    until: Timestamp,
}

impl HandOver {
    /// Returns whether this accounts for the old master's replacement. If that has gone silent, a manager may have failed over.
    pub fn explains(&self, topology: &Topology) -> bool {
        topology.seen_at < self.until && topology.answers(&self.from)
    }
}

impl Transaction {
    pub(crate) fn note_hand_over(
        &mut self,
        from: PeerName,
        stage: HandOverStage,
        now: Timestamp,
    ) -> EntryResponse {
        let Some(observed) = &mut self.observed else { return EntryResponse::Stale };
        let is_announced = observed.hand_over.as_ref().is_some_and(|hand_over| hand_over.from == from);
        match stage {
            // The sidecars may have noticed the move already.
            _ if !self.topology.is_master(&from) => return EntryResponse::Stale,
            HandOverStage::Begins => {
                observed.hand_over = Some(HandOver { from, until: now.after(ANNOUNCED_TIME_MAX) })
            }
            _ if !is_announced => return EntryResponse::Stale,
            HandOverStage::Failed => observed.hand_over = None,
            HandOverStage::MovedTo(to) if self.topology.members.contains_key(&to) => {
                let mut topology = self.topology.clone();
                topology.set_master(&to);
                self.on_topology(topology);
            }
            HandOverStage::MovedTo(_) => return EntryResponse::Stale,
        }
        EntryResponse::Done
    }

    /// Returns whether the entry that is being applied has completed a hand-over.
    pub(crate) fn has_just_handed_over(&self) -> bool {
        self.observed
            .iter()
            .flat_map(|observed| &observed.news)
            .any(|(_, news)| matches!(news, News::HandedOver(_)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{plan::options::Options, strategy::UpgradeStrategy};

    /// Applies these stages of n1's hand-over, and then sees n2 as master at a given time. Returns the number of failovers.
    fn failovers(
        stages: &[HandOverStage],
        seen_after: Duration,
        is_old_master_up: bool,
    ) -> (usize, Transaction) {
        let releases = ("redis-7.0".parse().unwrap(), "redis-8.0".parse().unwrap());
        let options = Options { return_to: ["n1".into()].into(), ..Options::default() };
        let later = (Some(Box::new(options)), Some(Box::default()));
        let start = Timestamp(0);
        let begun = Transaction::begin_with(
            1,
            releases,
            UpgradeStrategy::default(),
            Topology::of_nodes(3),
            later,
            start,
        );
        let mut upgrade = begun.unwrap().0;
        upgrade.begin_facts();
        for stage in stages {
            assert_eq!(upgrade.note_hand_over("n1".into(), stage.clone(), start), EntryResponse::Done);
        }
        let mut seen = Topology { seen_at: start.after(seen_after), ..upgrade.topology.clone() };
        seen.set_master(&"n2".into());
        seen.members.get_mut("n1").unwrap().reachable = is_old_master_up;
        upgrade.on_topology(seen);
        (upgrade.facts().unwrap().failovers, upgrade)
    }

    #[test]
    fn a_hand_over_is_no_failover_and_gives_the_role_a_new_home() {
        let (count, upgrade) =
            failovers(&[HandOverStage::Begins, HandOverStage::MovedTo("n2".into())], Duration::ZERO, false);
        assert!(count == 0 && upgrade.has_just_handed_over());
        assert_eq!(upgrade.options().unwrap().return_to, ["n2".into()].into());
    }

    #[test]
    fn an_announcement_does_not_hide_a_failover() {
        let just_in_time = ANNOUNCED_TIME_MAX.saturating_sub(Duration::from_millis(1));
        assert_eq!(failovers(&[HandOverStage::Begins], just_in_time, true).0, 0);
        assert_eq!(failovers(&[HandOverStage::Begins], ANNOUNCED_TIME_MAX, true).0, 1);
        assert_eq!(failovers(&[HandOverStage::Begins], Duration::ZERO, false).0, 1);
        assert_eq!(failovers(&[HandOverStage::Begins, HandOverStage::Failed], Duration::ZERO, true).0, 1);
    }
}
