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
    pub held: BTreeMap<PeerName, Hold>,
    /// The successor of the latest attempt at a switchover, which a retry keeps.
    pub(super) target: Option<PeerName>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hold {
    /// The old master.
    pub from: PeerName,
    /// The successor's process. Only that one is known to have every write at the commit.
    pub run: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RoleChange {
    /// Begins the switchover of an action.
    Begin { action: ActionId, run: Option<String> },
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

    /// Returns the record of a successor that may be held.
    #[must_use]
    pub fn hold(&self, node: &PeerName) -> Option<&Hold> {
        self.authority()?.held.get(node)
    }

    /// Returns the pending action that moves the role, if there are no shards.
    #[must_use]
    pub fn move_action(&self) -> Option<&Action> {
        self.unfinished().find(|action| action.new_master.is_some())
    }

    /// Returns a value that changes whenever a decision about the roles may be outdated.
    #[must_use]
    pub fn role_epoch(&self) -> (u64, u64, Option<ActionId>) {
        match self.authority() {
            Some(authority) => (self.id, authority.term, None),
            None => (self.id, self.topology.master_moves, self.move_action().map(|action| action.id)),
        }
    }

    /// Applies a change that was decided in `term`. Returns false if it is outdated.
    pub(super) fn change_role(&mut self, term: u64, change: RoleChange) -> bool {
        let action = self.move_action().cloned();
        let Some(authority) = self.authority.as_mut().filter(|authority| authority.term == term) else {
            return false;
        };
        match change {
            RoleChange::Begin { action: id, run } => {
                let action = action.filter(|action| action.id == id && self.topology.is_master(&action.node));
                let Some(Action { node: from, new_master: Some(to), .. }) = action else { return false };
                if authority.held.contains_key(&to) || authority.held.contains_key(&from) {
                    return false;
                }
                authority.held.insert(to, Hold { from, run });
                (authority.term, authority.switchover) = (term + 1, Some(id));
            }
            RoleChange::Appoint(master)
                if self.topology.members.contains_key(&master) && !self.topology.is_master(&master) =>
            {
                let mut topology = self.topology.clone();
                topology.set_master(&master);
                self.on_topology(topology);
            }
            RoleChange::Appoint(_) => self.next_term(),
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
