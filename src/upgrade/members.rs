//! Adds nodes to a running transaction, and drops those that are gone for good.

use std::collections::BTreeMap;

use segue_core::PeerName;

use super::{
    state::NodeRecord,
    topology::{NodeView, Role},
    transaction::{NodeState, Pending, Transaction},
};

/// Returns the remedy for a node that doesn't answer.
#[must_use]
pub fn start_or_forget(node: &str) -> String {
    format!(
        "start its server and its sidecar, or drop it with segue upgrade forget {node} if it is gone for good"
    )
}

/// Returns why a master can't be dropped.
#[must_use]
pub fn master_is_needed(node: &str) -> String {
    format!(
        "{node} is the master, and no other node has taken over: wait for a failover, or promote the replica with the newest \
         data and point the others at it, then try again"
    )
}

impl Transaction {
    /// Adds a replica as the last node. It counts as silent until the leader has observed it.
    pub(super) fn add_node(&mut self, name: &PeerName, node: NodeState) {
        let view = NodeView {
            number: u32::try_from(self.nodes.len()).unwrap_or(u32::MAX),
            role: Role::Secondary,
            reachable: false,
            in_sync: false,
            offset: 0,
            shard: None,
            hosts_manager: false,
        };
        self.topology.members.insert(name.clone(), view);
        self.nodes.insert(name.clone(), node);
        self.batches.push(vec![name.clone()]);
    }

    /// Returns whether the cluster depends on a node as a master.
    pub(super) fn needs_master(&self, name: &PeerName) -> bool {
        let is_empty = self.options().is_some_and(|options| options.empty_masters.contains(name));
        self.topology.is_master(name) && !is_empty
    }

    /// Returns the server that all others replicate from in place of a lost master. The sidecars don't adopt it by themselves,
    /// because the lost one might only be cut off.
    pub(super) fn acting_master(
        &self,
        lost: &PeerName,
        registry: &BTreeMap<PeerName, NodeRecord>,
    ) -> Option<PeerName> {
        self.authority()?;
        let answering = registry.values().filter(|record| record.node != *lost && record.master.is_some());
        let (masters, replicas): (Vec<_>, Vec<_>) = answering.partition(|record| record.master == Some(true));
        let [master] = *masters else { return None };
        let is_followed = replicas.iter().all(|replica| replica.in_sync);
        (is_followed && self.topology.answers(&master.node)).then(|| master.node.clone())
    }

    /// Removes every trace of a node but its losses. Its batch may become empty, so that the others keep their numbers.
    pub(super) fn forget(&mut self, name: &PeerName) {
        self.nodes.remove(name);
        self.topology.members.remove(name);
        self.batches.iter_mut().for_each(|batch| batch.retain(|node| node != name));
        self.pending.retain(|Pending { action, .. }| {
            action.node != *name && action.new_master.as_ref() != Some(name)
        });
        self.snapshot.take_if(|saved| saved.node == *name);
        self.snapshots.remove(name);
        self.note_code(name, None);
        if let Some(authority) = &mut self.authority {
            authority.target.take_if(|target| target == name);
            if authority.held.remove(name).is_some() {
                self.next_term();
            }
        }
        if let Some(options) = &mut self.options {
            options.forget(name);
        }
        if let Some(observed) = &mut self.observed {
            observed.forget(name);
        }
    }
}
