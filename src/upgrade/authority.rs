//! The agreed record of who may change roles, and of the switchover that is under way.

use std::collections::BTreeMap;

use segue_core::PeerName;
use serde::{Deserialize, Serialize};

use super::{
    steps::{Action, ActionId},
    transaction::Transaction,
};

/// Part of every transaction that began at [`format::FENCING`](super::format::FENCING) or later.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authority {
    /// Counts changes of this record and of the master. A sidecar may change a role only in the term that it has observed.
    pub term: u64,
    /// The switchover that has begun, until it is committed or aborted.
    pub switchover: Option<ActionId>,
    /// Successors that may have been promoted without accepting writes, until they are released.
    ///
    /// Each has the run ID of its process, because only that one is known to have every write at the commit.
    pub held: BTreeMap<PeerName, Option<String>>,
    /// The manager's epoch when the latest switchover began. While that lasts, the manager has decided nothing since.
    pub manager_epoch: Option<u64>,
    /// The successor of the latest attempt at a switchover, which a retry keeps.
    pub(super) target: Option<PeerName>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RoleChange {
    /// Begins the switchover of an action.
    Begin { action: ActionId, run: Option<String>, manager_epoch: Option<u64> },
    /// Makes a node the agreed master. That commits a switchover to this node, and aborts any other.
    Appoint(PeerName),
    /// Records that a node is not held. That aborts a switchover.
    Release(PeerName),
}

impl Transaction {
    #[must_use]
    pub const fn authority(&self) -> Option<&Authority> {
        self.authority.as_ref()
    }

    /// Returns whether a node's server may be held.
    #[must_use]
    pub fn is_held(&self, node: &PeerName) -> bool {
        self.authority().is_some_and(|authority| authority.held.contains_key(node))
    }

    /// Returns the pending action that moves the role, if there are no shards.
    #[must_use]
    pub fn move_action(&self) -> Option<&Action> {
        self.unfinished().find(|action| action.new_master.is_some())
    }

    /// Returns the number of decisions about the roles so far.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.authority().map_or(self.topology.master_moves, |authority| authority.term)
    }

    /// Returns a value that changes whenever a decision about the roles may be outdated.
    #[must_use]
    pub fn role_epoch(&self) -> (u64, u64, Option<ActionId>) {
        (
            self.id,
            self.term(),
            self.move_action().filter(|_| self.authority.is_none()).map(|action| action.id),
        )
    }

    /// Applies a change that was decided in `term`. Returns false if it is outdated.
    pub(super) fn change_role(&mut self, term: u64, change: RoleChange) -> bool {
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
                self.on_topology(topology);
            }
            RoleChange::Release(node) => {
                authority.held.remove(&node);
                self.next_term();
            }
        }
        true
    }

    /// Outdates all decisions so far, and with them a switchover that is not committed.
    pub(super) fn next_term(&mut self) {
        if let Some(authority) = &mut self.authority {
            (authority.term, authority.switchover) = (authority.term + 1, None);
        }
    }

    /// Aborts a switchover whose action is no longer pending.
    pub(super) fn abort_orphan(&mut self) {
        let switchover = self.authority().and_then(|authority| authority.switchover);
        if switchover.is_some() && switchover != self.move_action().map(|action| action.id) {
            self.next_term();
        }
    }
}
