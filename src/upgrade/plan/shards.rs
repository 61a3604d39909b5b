//! Coordinates the nodes that are upgraded concurrently in a sharded cluster.
//!
//! Nodes in different shards are upgraded at the same time, subject to three rules:
//!
//! 1. Only one master fails over at a time, because simultaneous elections in two shards would collide.
//! 2. No failover happens while a node is down for its upgrade, because all masters should be able to vote. The nodes of a batch
//!    are therefore stopped only after all of them have handed over their roles.
//! 3. No node is stopped while another node in its shard is down.

use segue_core::PeerName;

use super::index::Index;
use crate::{steps::Step, transaction::Transaction};

impl Transaction {
    /// Returns whether a node's next step has to wait for other nodes. Without shards, only a standby that is out of
    /// turn holds it up.
    pub(crate) fn must_wait(&self, name: &PeerName, index: &Index) -> bool {
        let next = self.nodes.get(name).and_then(|node| node.progress?.next());
        if self.topology.shard_of(name).is_none() {
            let is_ahead = |standby: &PeerName| standby != name && self.next_step_of(standby).is_some();
            return self.awaits_stop(name) && self.standby_in_forced_upgrade().is_some_and(is_ahead);
        }
        // Roles move in the order of the names, so a node that has yet to move is found soonest from the end.
        let mut others = index.batch.iter().rev().filter(|other| *other != name);
        match next {
            Some(Step::MoveMaster) => self.is_moving_master() || others.any(|other| self.is_away(other)),
            // A server that is down already is to come back soon.
            Some(Step::Stop) if self.topology.answers(name) => {
                self.down_in_shard_of(name, index).is_some() || others.any(|other| self.will_move(other))
            }
            _ => false,
        }
    }

    /// Returns whether a node's server is still running, and its stop is the next step.
    pub(crate) fn awaits_stop(&self, name: &PeerName) -> bool {
        self.next_step_of(name) == Some(Step::Stop) && self.topology.answers(name)
    }

    /// Returns another node in the same shard that is down, if there is one.
    pub(crate) fn down_in_shard_of<'a>(&self, name: &PeerName, index: &'a Index) -> Option<&'a PeerName> {
        self.topology.shard_of(name)?;
        let mut others = index.shard_of(name, &self.topology).iter().filter(|other| *other != name);
        others.find(|other| !self.topology.answers(other) || self.is_away(other))
    }

    /// Returns whether a node is down for its own upgrade or rollback, or is about to be.
    fn is_away(&self, name: &PeerName) -> bool {
        let progress = self.nodes.get(name).and_then(|node| node.progress);
        progress.is_some_and(|progress| match progress.next() {
            Some(Step::MoveMaster | Step::Stop) => self.is_pending_on(name) || !self.topology.answers(name),
            Some(step) => step.begins_without_store(),
            None => false,
        })
    }

    /// Returns whether a node still has to pass its first gate or hand over the master role, and will do so without operator
    /// intervention.
    fn will_move(&self, name: &PeerName) -> bool {
        let Some(node) = self.nodes.get(name) else { return false };
        let is_before_stop = match node.progress.and_then(|progress| progress.next()) {
            Some(Step::GateBefore) => true,
            Some(Step::MoveMaster) => self.topology.is_master(name),
            _ => false,
        };
        let continues = self.paused.is_none() && node.blocked.is_none();
        is_before_stop && (continues || self.is_pending_on(name))
    }
}

#[cfg(test)]
#[path = "shards_tests.rs"]
mod tests;
