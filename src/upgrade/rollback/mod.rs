//! Rolls back an upgrade. Every node that has changed, whether through Segue or not, returns to its original release, with at
//! most one node per shard at a time. Shards without a master are [revived](revival) first, and failed replicas are
//! [restarted out of turn](outages). The master roles return to the old release [as early as possible](relief).

pub(crate) mod assessment;
#[doc(hidden)]
pub mod closing;
#[doc(hidden)]
pub mod consent;
mod copies;
mod doubts;
pub(crate) mod inquiry;
#[doc(hidden)]
pub mod log_index;
#[doc(hidden)]
pub mod outages;
#[doc(hidden)]
pub mod queries;
#[doc(hidden)]
pub mod relief;
#[doc(hidden)]
pub mod repairs;
#[doc(hidden)]
pub mod revival;

use segue_core::PeerName;

use queries::RepairQueries;

use super::{
    steps::{Action, Generation, Step, Timestamp},
    transaction::{NodeProgress, Phase, Transaction},
};
use crate::{
    compat::Feature,
    plan::{index::Index, order},
};

impl Transaction {
    /// Returns whether a lossy rollback is in progress. Such a rollback starts only if the operator has accepted the losses.
    #[must_use]
    pub fn accepts_losses(&self) -> bool {
        let consent = self.facts().and_then(|facts| facts.consent.as_ref());
        let is_accepted = consent.map_or(self.topology.losses_total() > 0, |consent| consent.accepts_losses);
        matches!(self.phase, Phase::RollingBack { .. }) && is_accepted
    }

    /// Begins a rollback. Nodes that are partway through their upgrade are reverted from where they are, and their pending
    /// actions are dropped. A pending switchover is kept, because it may already have moved the master role.
    pub(crate) fn roll_back(&mut self, reason: String) {
        if matches!(self.phase, Phase::RollingBack { .. }) {
            return;
        }
        self.paused = None;
        if let Some(options) = &mut self.options {
            options.returning = None;
        }
        self.phase = Phase::RollingBack { reason };
        self.take_closing();
        self.end_role_move();
        self.spare_standbys();
        self.pending.retain(|pending| pending.action.step == Step::MoveMaster);
        for (name, node) in &mut self.nodes {
            node.blocked = None;
            let began_old =
                self.observed.as_ref().is_none_or(|observed| observed.original(name) == Generation::Old);
            if began_old && node.progress.is_some_and(|progress| progress.to == Generation::New) {
                node.progress = node.touched.then_some(NodeProgress::new(Generation::Old));
            }
        }
    }

    /// Advances a rollback, starting on the next nodes once no node is in progress.
    pub(super) fn continue_rollback(
        &mut self,
        reason: String,
        index: &mut Index,
        now: Timestamp,
        actions: &mut Vec<Action>,
    ) {
        let closing = self.take_closing();
        self.advance(index, now, actions);
        if self.has(Feature::Repairs) {
            self.revive_shards(index, now);
            self.relieve_next_master(index);
            // A sharded cluster has no failover while a node restarts.
            if self.yielding_master().is_none() || !index.has_shards(&self.topology) {
                self.restart_failed_replicas(index);
            }
            self.advance(index, now, actions);
            self.time_relief(now);
        }
        self.follow_releases(index);
        let is_reviving = self.repairs().is_some_and(|repairs| !repairs.revivals.is_empty());
        let is_busy = self.is_any_in_progress(index) || !self.pending.is_empty() || is_reviving;
        if self.paused.is_some() || is_busy {
            return;
        }
        let next = self.next_to_roll_back(index);
        if next.is_empty() {
            let is_done = self.await_answers(now) && self.return_roles(index, now, actions);
            if is_done && self.await_closing(closing, now) {
                self.phase = Phase::RolledBack { reason };
            }
            return;
        }
        self.begin_batch(next, Self::original, index);
        self.advance(index, now, actions);
    }

    /// Returns the next node to roll back, in reverse upgrade order. A replica that could relieve its master goes first. A node that
    /// is still master goes last. In a sharded cluster, returns up to `batch` nodes, each from a different shard.
    fn next_to_roll_back(&self, index: &mut Index) -> Vec<PeerName> {
        if index.queue.is_empty() {
            let touched = |name: &&PeerName| self.nodes.get(*name).is_some_and(|node| node.touched);
            let order = self.batches.iter().flatten().rev().filter(touched).cloned();
            let (masters, others): (Vec<_>, Vec<_>) = order.partition(|name| self.topology.is_master(name));
            let urgent = if self.has(Feature::Relief) { self.first_to_restore(&others) } else { Vec::new() };
            index.queue = [urgent, others, masters]
                .into_iter()
                .find(|nodes| !nodes.is_empty())
                .unwrap_or_default()
                .into();
        }
        // A node that has just joined may be in any shard, until the leader has observed it.
        let may_share_shard =
            self.has(Feature::UnplacedNodes) && index.has_node_without_shard(&self.topology);
        let size = if index.has_shards(&self.topology) && !may_share_shard { self.strategy.batch } else { 1 };
        order::take_batch(&mut index.queue, size.max(1), &self.topology)
    }
}
