//! Adds nodes to a running transaction, and removes permanently lost ones.

use std::collections::BTreeMap;

use segue_core::PeerName;

use crate::{
    state::NodeRecord,
    topology::{NodeView, Role},
    transaction::{NodeState, Pending, Transaction},
};

/// Returns the advice shown to operators for an unreachable node.
#[must_use]
pub fn start_or_forget(node: &str) -> String {
    format!(
        "start its server and its sidecar, or drop it with segue upgrade forget {node} if it is gone for good"
    )
}

/// Returns the error message for an attempt to drop a node that is still the master.
#[must_use]
pub fn master_is_needed(node: &str) -> String {
    format!(
        "{node} is the master, and no other node has taken over: wait for a failover (under Sentinel, start a majority of the \
         Sentinels), or promote the replica with the newest data and point the others at it, then try again"
    )
}

impl Transaction {
    /// Adds a replica to the end of the upgrade order. It is considered unreachable until the leader has observed it.
    pub(crate) fn add_node(&mut self, name: &PeerName, node: NodeState) {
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

    /// Returns whether `name` is a master that the cluster depends on. Masters that own no keys don't count.
    pub(crate) fn needs_master(&self, name: &PeerName) -> bool {
        let is_empty = self.options().is_some_and(|options| options.empty_masters.contains(name));
        self.topology.is_master(name) && !is_empty
    }

    /// Returns the de facto master that has replaced `lost`, if all other servers are replicating from it. The sidecars don't
    /// adopt such a master automatically, because the lost one might only be partitioned.
    pub(crate) fn acting_master(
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

    /// Removes a node from the transaction, keeping only its loss counts. An emptied batch is left in place so that the other
    /// batches keep their indexes.
    pub(crate) fn forget(&mut self, name: &PeerName) {
        self.nodes.remove(name);
        self.topology.members.remove(name);
        self.batches.iter_mut().for_each(|batch| batch.retain(|node| node != name));
        self.pending.retain(|Pending { action, .. }| {
            action.node != *name && action.new_master.as_ref() != Some(name)
        });
        self.snapshot.take_if(|saved| saved.node == *name);
        self.snapshots.remove(name);
        self.note_code(name, None);
        self.forget_repairs(name);
        self.forget_health(name);
        self.give_up_standby(name, "it has been dropped");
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
