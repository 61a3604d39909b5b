//! Transaction options, available from format level 9: deadlines that are extended by progress, and the replication topology that
//! the upgrade preserves.

use std::collections::{BTreeMap, BTreeSet};

use segue_core::PeerName;
use serde::{Deserialize, Serialize};

use super::{index::Index, schedule::NextStep};
use crate::{
    compat::Feature,
    roles::TIMERS,
    rollback::{queries::RepairQueries, revival::RevivalPart},
    steps::{Action, ActionId, Timestamp},
    transaction::Transaction,
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Options {
    /// Whether `step_time_max` is measured from the last progress rather than from the start of the step.
    pub steps_follow_progress: bool,
    /// Whether `gate_time_max` is measured from the last progress rather than from the start of the gate.
    pub gates_follow_progress: bool,
    /// Nodes that get the master role back at the end of the upgrade or rollback.
    pub return_to: BTreeSet<PeerName>,
    /// Masters that own no keys, and are therefore restarted in place without a failover.
    pub empty_masters: BTreeSet<PeerName>,
    /// Chained replicas, each mapped to the replica that it replicates from.
    pub sources: BTreeMap<PeerName, PeerName>,
    /// The estimated downtime of each node.
    pub absences_ms: BTreeMap<PeerName, u64>,
    /// The progress of handing the master roles back to `return_to`. Reset when a rollback begins.
    pub returning: Option<Returning>,
    /// The sequence number of the last step that completed before the rollback began.
    pub turned_after: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Returning {
    /// Nodes that have not yet been given their master role back.
    left: BTreeSet<PeerName>,
    /// The deadline for the nodes in `left` to catch up. Once `left` is empty, it is the deadline for the replicas to switch to
    /// the restored master.
    until: Option<Timestamp>,
    /// Number of switchovers that were begun for each node, from format level 12 on.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    attempts: BTreeMap<PeerName, u32>,
}

impl Options {
    pub(crate) fn forget(&mut self, node: &PeerName) {
        self.return_to.remove(node);
        self.empty_masters.remove(node);
        self.sources.retain(|replica, source| replica != node && source != node);
        self.absences_ms.remove(node);
        if let Some(returning) = &mut self.returning {
            returning.left.remove(node);
        }
    }
}

impl Transaction {
    #[must_use]
    pub fn options(&self) -> Option<&Options> {
        self.options.as_deref()
    }

    /// Returns whether `node`, if it is a master, is restarted in place instead of handing over its role.
    #[must_use]
    pub fn keeps_role(&self, node: &PeerName) -> bool {
        self.strategy.master_restart.is_some()
            || matches!(self.part_in_revival(node), Some(RevivalPart::Chosen | RevivalPart::Replaced))
            || self.options().is_some_and(|options| options.empty_masters.contains(node))
    }

    /// If `node` was a chained replica when the upgrade began, returns the replica that it replicated from.
    #[must_use]
    pub fn source_of(&self, node: &PeerName) -> Option<&PeerName> {
        self.options()?.sources.get(node).filter(|_| !self.topology.is_master(node))
    }

    /// Returns the node that `node` should replicate from, or `node` itself if it is the master.
    #[must_use]
    pub fn upstream_of(&self, node: &PeerName) -> Option<&PeerName> {
        let master = self.topology.master_of(node)?;
        Some(self.source_of(node).unwrap_or(master))
    }

    /// Records that an action has made progress, and extends its deadline unless the operator configured a fixed timeout.
    pub(crate) fn progress(&mut self, id: ActionId, text: String, now: Timestamp) {
        let follows_servers = self.follows_servers();
        let pending =
            self.pending.iter_mut().find(|pending| pending.action.id == id && pending.action.deadline > now);
        let (Some(pending), Some(options)) = (pending, &self.options) else { return };
        let (follows_progress, time_max) = if pending.action.step.is_gate() {
            (options.gates_follow_progress, self.strategy.gate_time_max)
        } else {
            (options.steps_follow_progress, self.strategy.step_time_max)
        };
        // Clients wait for a master that is restarted in its role, so its limit for the whole absence stays.
        let restart = self.strategy.master_restart.filter(|_| self.topology.is_master(&pending.action.node));
        let away_since = self.nodes.get(&pending.action.node).and_then(|node| node.progress?.away_since);
        let latest = restart.zip(away_since).map(|(restart, since)| since.after(restart.time_max));
        if follows_progress && (restart.is_none() || follows_servers) {
            let extended = latest.map_or(now.after(time_max), |latest| latest.min(now.after(time_max)));
            pending.action.deadline = pending.action.deadline.max(extended);
        }
        pending.waits_for = Some(text);
    }

    /// Returns when the current wait in [`Self::return_roles`] expires, or `None` if it isn't waiting.
    pub(crate) fn returns_until(&self) -> Option<Timestamp> {
        self.options()?.returning.as_ref()?.until
    }

    /// Hands the master roles back to the nodes in [`Options::return_to`], one at a time, and returns true when finished. A
    /// node that doesn't get its role back doesn't hold up the end, because the cluster has a master. The status reports it.
    pub(crate) fn return_roles(&mut self, index: &Index, now: Timestamp, actions: &mut Vec<Action>) -> bool {
        let elections_end_waits = self.has(Feature::ElectionsEndWaits);
        let retries = self.has(Feature::RetriedReturns);
        let Self { options: Some(options), topology, pending, strategy, .. } = self else { return true };
        if !pending.is_empty() {
            return false;
        }
        let left = || options.return_to.iter().filter(|node| !topology.is_master(node)).cloned().collect();
        let Returning { left, until, attempts } = match &mut options.returning {
            Some(returning) => returning,
            None if options.return_to.iter().all(|node| topology.is_master(node)) => return true,
            none => none.insert(Returning { left: left(), until: None, attempts: BTreeMap::new() }),
        };
        let awaited = left.len();
        left.retain(|node| !topology.is_master(node));
        // An election may have returned a role, which ends the wait for that node.
        if elections_end_waits && left.len() < awaited {
            *until = None;
        }
        let ready = left.iter().find_map(|node| {
            let master = topology.master_of(node).filter(|master| topology.answers(master))?;
            topology.elect(index.shard_of(node, topology), |other| other == node, |_| false)?;
            Some((master.clone(), node.clone()))
        });
        let Some((master, node)) = ready else {
            let wait = if left.is_empty() { TIMERS.grace } else { strategy.gate_time_max };
            return *until.get_or_insert(now.after(wait)) <= now;
        };
        if retries {
            *attempts.entry(node.clone()).or_default() += 1;
        }
        if attempts.get(&node).is_none_or(|made| *made >= strategy.attempts_max) {
            left.remove(&node);
        }
        *until = None;
        self.schedule(master, NextStep::move_to(node), now, actions);
        false
    }
}
