//! Has each sidecar check its server once more before a rollback ends. Otherwise the result would miss whatever a sidecar has yet
//! to report, because its last status report stays valid for some seconds.

use std::{collections::BTreeSet, time::Duration};

use segue_core::PeerName;
use serde::{Deserialize, Serialize};

use crate::{steps::Timestamp, transaction::Transaction};

/// How long a rollback waits for the check of a sidecar that keeps sending its status reports.
const CLOSING_TIME_MAX: Duration = Duration::from_secs(15);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Closing {
    /// Also tells the nodes' answers from those to an earlier request.
    pub began_at_ms: u64,
    /// The nodes that have yet to confirm that they have reported everything. Any that remain at the end cast doubt on the result.
    pub awaited: BTreeSet<PeerName>,
    /// Whether every node that has answered has a driver that notices restarts.
    pub is_watched: bool,
}

impl Transaction {
    /// Withdraws the request, whose answers are outdated once the rollback has anything else to do.
    pub(super) fn take_closing(&mut self) -> Option<Closing> {
        self.repairs_mut()?.closing.take()
    }

    /// Makes the request, or renews the one that has `begun`. Returns whether the rollback may end.
    pub(super) fn await_closing(&mut self, begun: Option<Closing>, now: Timestamp) -> bool {
        if self.is_forecast() {
            return true;
        }
        let closing = begun.unwrap_or_else(|| Closing {
            began_at_ms: now.0,
            awaited: self.possible_masters(),
            is_watched: true,
        });
        let is_late = Timestamp(closing.began_at_ms).after(CLOSING_TIME_MAX) <= now;
        let may_end = closing.awaited.is_empty() || is_late;
        let Some(repairs) = self.repairs_mut() else { return true };
        repairs.closing = Some(closing);
        may_end
    }

    /// A sharded cluster lets no second master accept writes.
    fn possible_masters(&self) -> BTreeSet<PeerName> {
        let has_shards = self.topology.has_shards();
        self.nodes.keys().filter(|node| !has_shards || self.topology.is_master(node)).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        plan::Event,
        rollback::{
            consent::tests::upgraded, outages::ServerReport, queries::RepairQueries, repairs::Repairs,
        },
    };

    const BEGIN: Timestamp = Timestamp(1000);

    /// Returns a rollback that has had nothing else to do since [`BEGIN`].
    fn closing() -> Transaction {
        let mut upgrade = upgraded();
        upgrade.observed.as_mut().unwrap().repairs = Some(Repairs::default());
        upgrade.nodes.values_mut().for_each(|node| node.touched = false);
        upgrade.roll_back(String::new());
        upgrade.handle(Event::Tick, BEGIN);
        upgrade
    }

    fn confirm(upgrade: &mut Transaction, nodes: &[PeerName], closing_at: Timestamp) {
        for node in nodes {
            upgrade.note_server(
                node.clone(),
                ServerReport::Checked { closing_at_ms: closing_at.0, has_watched: true },
                BEGIN,
            );
        }
    }

    #[test]
    fn a_rollback_ends_once_every_node_has_answered_the_present_request() {
        let mut upgrade = closing();
        let nodes: Vec<_> = upgrade.nodes.keys().cloned().collect();
        confirm(&mut upgrade, &nodes[1..], BEGIN);
        confirm(&mut upgrade, &nodes[..1], Timestamp(0));
        assert!(!upgrade.phase.is_over());
        confirm(&mut upgrade, &nodes[..1], BEGIN);
        assert!(upgrade.phase.is_over());
    }

    #[test]
    fn a_node_that_answers_but_does_not_confirm_holds_the_rollback_only_for_a_while() {
        let mut upgrade = closing();
        let deadline = BEGIN.after(CLOSING_TIME_MAX);
        for (now, is_over) in [(Timestamp(deadline.0 - 1), false), (deadline, true)] {
            upgrade.handle(Event::Tick, now);
            assert_eq!(upgrade.phase.is_over(), is_over);
        }
        assert_eq!(upgrade.repairs().unwrap().closing.as_ref().unwrap().awaited.len(), upgrade.nodes.len());
    }
}
