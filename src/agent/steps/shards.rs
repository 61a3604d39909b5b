//! The parts of steps that only a sharded cluster has.

use std::collections::BTreeSet;

use segue_core::PeerName;
use segue_store::{
    cause::{Cause, StepError},
    control::Store,
    driver::{ClusterDriver, ClusterLimits, ClusterNode},
};
use segue_upgrade::{
    rollback::queries::RepairQueries,
    steps::Step,
    topology::{SMALL_NODES_MAX, Topology},
};

use super::StepContext;

impl StepContext<'_> {
    /// Checks that a sharded cluster is ready for `step`. Does nothing in an unsharded deployment.
    pub(super) async fn check_shards(&self, step: Step) -> Result<(), StepError> {
        let Self { driver, upgrade, transaction, .. } = self;
        if !transaction.topology.has_shards() {
            return Ok(());
        }
        let mut nodes = self.node.stores();
        nodes.retain(|(name, _)| transaction.topology.members.contains_key(name));
        let known: BTreeSet<_> = nodes.iter().map(|(name, _)| name).collect();
        if let Some(peer) = transaction.topology.members.keys().find(|name| !known.contains(name)).cloned() {
            return Err(StepError::Failed(Cause::MissingPeer { node: self.node.name.clone(), peer }));
        }
        let all = nodes.len();
        if matches!(step, Step::Stop | Step::GateAfter) {
            nodes.retain(|(name, _)| *name == self.node.name || !transaction.is_changing(name));
        }
        // A rollback doesn't wait for a server that it is going to replace.
        let is_replaced = |name: &PeerName| {
            let is_changed = transaction.nodes.get(name).is_some_and(|node| node.touched);
            self.repairs_servers() && is_changed && transaction.outage_of(name).is_some()
        };
        nodes.retain(|(name, _)| *name == self.node.name || !is_replaced(name));
        // Only its upgrade can link such a replica again.
        nodes.retain(|(name, _)| !transaction.is_stranded(name));
        // A rollback's failover needs only the masters' votes, so it doesn't wait for the replicas of other shards to resync.
        if step == Step::MoveMaster && self.repairs_servers() {
            let is_successor =
                |name| transaction.unfinished().any(|action| action.new_master.as_ref() == Some(name));
            let needed: BTreeSet<_> = transaction
                .nodes
                .keys()
                .filter(|name| transaction.topology.is_master(name) || is_successor(*name))
                .collect();
            nodes.retain(|(name, _)| needed.contains(name));
        }
        let limits =
            ClusterLimits { nodes: all, away: all - nodes.len(), lag_bytes_max: upgrade.lag_bytes_max };
        let nodes = to_ask(nodes, &self.node.name, &transaction.topology);
        cluster(*driver)?.check_health(&nodes, limits).await
    }

    /// Makes this node's server a replica of its shard's master, and waits for that to take effect.
    pub(super) async fn join_shard(&self, driver: &dyn Store, master: &PeerName) -> Result<(), StepError> {
        if *master == self.node.name {
            return Ok(());
        }
        let Some(store) = self.node.store_of(master) else { return Ok(()) };
        Ok(cluster(driver)?.replicate(&store).await?)
    }
}

/// Selects the nodes to query for their view of the cluster. Each reply lists every node, so a large cluster is only sampled:
/// first this node's shard, then the next nodes by name, up to [`SMALL_NODES_MAX`] in total. Since each sidecar starts at its own
/// name, every node is still queried by some sidecar.
fn to_ask(mut nodes: Vec<ClusterNode>, own: &PeerName, topology: &Topology) -> Vec<ClusterNode> {
    if topology.is_large() {
        let shard = topology.shard_of(own);
        nodes.sort_by_cached_key(|(name, _)| (topology.shard_of(name) != shard, name < own, name.clone()));
        let in_shard = nodes.partition_point(|(name, _)| topology.shard_of(name) == shard);
        nodes.truncate(in_shard.max(SMALL_NODES_MAX));
    }
    nodes
}

pub fn cluster(driver: &dyn Store) -> Result<&dyn ClusterDriver, StepError> {
    driver.cluster().ok_or_else(|| StepError::failed("this node's driver controls no cluster with shards"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gate_of_a_large_cluster_asks_the_own_shard_and_a_limited_number_of_others() {
        let asked = |topology: &Topology, own: &str| -> BTreeSet<PeerName> {
            let nodes = topology.members.keys().map(|name| (name.clone(), "127.0.0.1:1".parse().unwrap()));
            to_ask(nodes.collect(), &own.into(), topology).into_iter().map(|(name, _)| name).collect()
        };
        assert_eq!(asked(&Topology::of_shards(10, 2), "n7").len(), SMALL_NODES_MAX);
        let large = Topology::of_shards(100, 3);
        for own in ["n1", "n99"] {
            let (asked, shard) = (asked(&large, own), &large.shards()[&large.shard_of(&own.into())]);
            assert!(
                asked.len() == SMALL_NODES_MAX && shard.iter().all(|name| asked.contains(name)),
                "{asked:?}"
            );
        }
        assert!(asked(&large, "n1").is_disjoint(&asked(&large, "n50")), "all ask the same servers");
        assert_eq!(asked(&Topology::of_shards(2, 25), "n1").len(), 25);
    }
}
