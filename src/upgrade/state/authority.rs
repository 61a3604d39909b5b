//! The agreed state that governs role changes: the current term, and the switchover in progress.

use std::collections::BTreeMap;

use segue_core::PeerName;
use serde::{Deserialize, Serialize};

use super::State;
use crate::{
    rollback::queries::RepairQueries,
    steps::{Action, ActionId, Step},
    transaction::Transaction,
};

/// A transaction's fencing state for role changes. It exists in unsharded transactions that began at format level
/// [`Feature::Fencing`](crate::compat::Feature::Fencing) or later.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authority {
    /// A counter that is incremented whenever this fencing state or the master changes. A sidecar may change a server's role only
    /// if the term is still the one that it observed.
    pub term: u64,
    /// The switchover in progress, from when it begins until it is committed or aborted.
    pub switchover: Option<ActionId>,
    /// The nodes that a switchover may have promoted, but whose servers are still blocked from accepting writes. A node stays
    /// listed until its writes are unblocked.
    ///
    /// Each is stored with its server's run ID, because only that particular process is known to have had every write when the
    /// switchover was committed.
    pub held: BTreeMap<PeerName, Option<String>>,
    /// The epoch of the failover manager, such as Sentinel, when the latest switchover began or an election replaced its master. As
    /// long as the manager still reports this epoch, it has not chosen another master since.
    pub manager_epoch: Option<u64>,
    /// The successor chosen for the latest switchover attempt. A retry uses the same one.
    pub(crate) target: Option<PeerName>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RoleChange {
    /// Begins the switchover for `action`, and records that its successor is blocked from accepting writes.
    Begin { action: ActionId, run: Option<String>, manager_epoch: Option<u64> },
    /// Makes a node the agreed master. This commits a switchover to that node, and aborts a switchover to any other.
    Appoint(PeerName),
    /// Records that a node's server is no longer blocked from accepting writes. This also aborts any uncommitted switchover.
    Release(PeerName),
}

impl State {
    /// Returns the old master of the running upgrade's last switchover, unless it has since become the agreed master again.
    #[doc(hidden)]
    #[must_use]
    pub fn deposed_master(&self) -> Option<&PeerName> {
        let running = self.running().filter(|running| !running.topology.has_shards())?;
        let is_deposed = |node: &&PeerName| !running.topology.is_master(node);
        let mut steps = self.steps.iter().filter(|step| step.transaction == running.id);
        let finished = steps.rfind(|step| step.label == Step::MoveMaster.label()).map(|step| &step.node);
        let pending = running.move_action().map(|action| &action.node);
        pending.filter(is_deposed).or(finished.filter(is_deposed))
    }
}

impl Transaction {
    #[must_use]
    pub const fn authority(&self) -> Option<&Authority> {
        self.authority.as_ref()
    }

    /// Returns whether a node's server may be held, meaning promoted but still blocked from accepting writes.
    #[must_use]
    pub fn is_held(&self, node: &PeerName) -> bool {
        self.authority().is_some_and(|authority| authority.held.contains_key(node))
    }

    /// Returns the pending switchover action, if any. Only meaningful in an unsharded deployment.
    #[must_use]
    pub fn move_action(&self) -> Option<&Action> {
        self.unfinished().find(|action| action.new_master.is_some())
    }

    /// Returns the current term, which counts the role decisions made so far.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.authority().map_or(self.topology.master_moves, |authority| authority.term)
    }

    /// Returns a version stamp for the roles. If it differs between two reads, a role decision based on the first one may be
    /// stale.
    #[must_use]
    pub fn role_epoch(&self) -> (u64, u64, Option<ActionId>) {
        (
            self.id,
            self.term(),
            self.move_action().filter(|_| self.authority.is_none()).map(|action| action.id),
        )
    }

    /// Applies a role change that was decided in `term`. Returns false if the change is stale.
    pub(crate) fn change_role(&mut self, term: u64, change: RoleChange) -> bool {
        let action = self.move_action().cloned();
        let Some(authority) = self.authority.as_mut().filter(|authority| authority.term == term) else {
            return false;
        };
        match change {
            RoleChange::Begin { action: id, run, manager_epoch } => {
                let action = action.filter(|action| action.id == id && self.topology.is_master(&action.node));
                let Some(Action { node: from, new_master: Some(to), .. }) = action else { return false };
                if authority.held.contains_key(&to) || authority.held.contains_key(&from) {
                    return false;
                }
                authority.held.insert(to, run);
                authority.manager_epoch = manager_epoch;
                (authority.term, authority.switchover) = (term + 1, Some(id));
            }
            RoleChange::Appoint(node) if self.topology.is_master(&node) => self.next_term(),
            RoleChange::Appoint(node) if !self.topology.members.contains_key(&node) => self.next_term(),
            RoleChange::Appoint(master) => {
                let mut topology = self.topology.clone();
                topology.set_master(&master);
                // A revival lasts until its server has been seen to serve.
                if let (Some(view), Some(_)) = (topology.members.get_mut(&master), self.revival_of(&master)) {
                    view.in_sync = false;
                }
                self.on_topology(topology);
            }
            RoleChange::Release(node) => {
                authority.held.remove(&node);
                self.next_term();
            }
        }
        true
    }

    /// Records that the agreed master is a later choice than the one that the failover manager has at this epoch.
    pub(crate) const fn supersede_manager(&mut self, epoch: u64) {
        if let Some(authority) = &mut self.authority {
            authority.manager_epoch = Some(epoch);
        }
    }

    /// Starts a new term, which invalidates all earlier role decisions and aborts any uncommitted switchover.
    pub(crate) fn next_term(&mut self) {
        if let Some(authority) = &mut self.authority {
            (authority.term, authority.switchover) = (authority.term + 1, None);
        }
    }

    /// Aborts a switchover whose action is no longer pending.
    pub(crate) fn abort_orphan(&mut self) {
        let switchover = self.authority().and_then(|authority| authority.switchover);
        if switchover.is_some() && switchover != self.move_action().map(|action| action.id) {
            self.next_term();
        }
    }
}
