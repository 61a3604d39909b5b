//! Moves a master's role to a replica of a given release, and leaves its server running.
//!
//! The master begins an ordinary upgrade or rollback, which is cut short after the switchover.

use segue_core::PeerName;

use super::index::Index;
use crate::{
    steps::{Generation, Step},
    transaction::{NodeProgress, Transaction},
};

impl Transaction {
    /// Returns the master that is only giving up its role. There is one at a time.
    pub(crate) fn yielding_master(&self) -> Option<&PeerName> {
        self.observed.as_ref()?.yielding.as_ref()
    }

    /// Has `master` hand its role to a replica that runs the release `to`.
    pub(crate) fn begin_role_move(&mut self, master: PeerName, to: Generation, index: &mut Index) {
        let (Some(observed), Some(node)) = (&mut self.observed, self.nodes.get_mut(&master)) else { return };
        node.progress = Some(NodeProgress::at(to, Step::MoveMaster));
        if let Err(position) = index.batch.binary_search(&master) {
            index.batch.insert(position, master.clone());
        }
        observed.yielding = Some(master);
    }

    /// Ends the move once the role has left its master, by the switchover or in any other way.
    pub(crate) fn end_finished_role_move(&mut self) {
        let Some(master) = self.yielding_master() else { return };
        let is_under_way = self.next_step_of(master) == Some(Step::MoveMaster)
            && (self.topology.is_master(master) || self.is_pending_on(master));
        // A standby can hand over only to an upgraded replica, so one that has joined meanwhile is upgraded first.
        let holds_up_straggler = self.is_on_trial()
            && !self.is_pending_on(master)
            && self.nodes.keys().any(|node| self.awaits_upgrade(node));
        if !is_under_way || holds_up_straggler {
            self.end_role_move();
        }
    }

    pub(crate) fn end_role_move(&mut self) {
        let Some(master) = self.observed.as_mut().and_then(|observed| observed.yielding.take()) else {
            return;
        };
        if let Some(node) = self.nodes.get_mut(&master) {
            (node.progress, node.blocked) = (None, None);
        }
    }
}
