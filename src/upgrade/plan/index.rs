//! Cached node lists that spare the planner from scanning all nodes.
//!
//! The lists are derived from the transaction and are not part of the agreed state. A fresh index is built for each log entry. A
//! forecast reuses one index for as long as steps succeed, so that the cost of a step doesn't depend on the cluster's size.

use std::{
    cell::OnceCell,
    collections::{BTreeMap, VecDeque},
};

use segue_core::PeerName;

use crate::{topology::Topology, transaction::Transaction};

#[derive(Default)]
pub(crate) struct Index {
    /// The nodes of the current batch, sorted by name. A node that has finished may stay in the list until the next batch begins.
    pub batch: Vec<PeerName>,
    /// The nodes waiting to be finalized or rolled back, in order. When empty, the queue is refilled from the transaction.
    pub queue: VecDeque<PeerName>,
    /// The masters that a rollback has yet to examine for an early switchover. `None` stands for all of them.
    pub unrelieved: Option<VecDeque<PeerName>>,
    shards: OnceCell<BTreeMap<Option<u32>, Vec<PeerName>>>,
    /// Cumulative node counts: for each batch, the number of nodes up to and including it.
    totals: OnceCell<Vec<usize>>,
}

impl Index {
    pub fn new(transaction: &Transaction) -> Self {
        let in_progress = transaction.nodes.iter().filter(|(_, node)| node.progress.is_some());
        Self { batch: in_progress.map(|(name, _)| name.clone()).collect(), ..Self::default() }
    }

    /// Returns all nodes in `node`'s shard, sorted by name. In an unsharded deployment, that is every node.
    pub fn shard_of(&self, node: &PeerName, topology: &Topology) -> &[PeerName] {
        self.shards.get_or_init(|| topology.shards()).get(&topology.shard_of(node)).map_or(&[], Vec::as_slice)
    }

    pub fn has_shards(&self, topology: &Topology) -> bool {
        self.shards.get_or_init(|| topology.shards()).keys().any(Option::is_some)
    }

    pub fn has_node_without_shard(&self, topology: &Topology) -> bool {
        self.shards.get_or_init(|| topology.shards()).contains_key(&None)
    }

    /// Returns the number of nodes in the first `count` batches.
    pub fn nodes_in(&self, count: usize, batches: &[Vec<PeerName>]) -> usize {
        let add = |total: &mut usize, batch: &Vec<PeerName>| {
            *total += batch.len();
            Some(*total)
        };
        let totals = self.totals.get_or_init(|| batches.iter().scan(0, add).collect());
        count.checked_sub(1).and_then(|last| totals.get(last)).copied().unwrap_or_default()
    }
}
