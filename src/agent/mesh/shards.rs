//! Support for sharded clusters: shard membership, and the upgrade steps that work differently there.
//!
//! A cluster elects its own masters. The upgrade only requests failovers, and immediately adopts whatever the cluster decides.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use arc_swap::ArcSwap;
use segue_core::PeerName;
use segue_store::{
    cause::{Cause, StepError},
    control::Store,
    driver::{ClusterDriver, ClusterLimits, ClusterNode, Shard},
};
use segue_upgrade::{
    steps::Step,
    topology::{SMALL_NODES_MAX, Topology},
};

use super::report::{ReceivedReport, StoreReport};
use crate::{Agent, steps::StepContext};

/// The shards last reported by this node's server, in key range order. Empty if the server is not part of a cluster.
#[derive(Default)]
pub struct KnownShards(ArcSwap<Vec<Shard>>);

impl KnownShards {
    /// Refreshes the shard list from this node's server. Keeps the previous list if the server doesn't respond.
    pub async fn update(&self, driver: &dyn Store, nodes: &[ClusterNode]) {
        let Some(cluster) = driver.cluster() else { return };
        if let Ok(shards) = cluster.shards(nodes).await {
            self.0.store(Arc::new(shards));
        }
    }

    pub fn get(&self) -> Arc<Vec<Shard>> {
        self.0.load_full()
    }

    /// Returns the number and master of the node's shard. Shards are numbered from 1 in key range order.
    pub fn of(&self, node: &PeerName) -> Option<(u32, PeerName)> {
        let shards = self.0.load();
        let mut numbered = (1..).zip(shards.iter());
        let (number, shard) =
            numbered.find(|(_, shard)| shard.master == *node || shard.replicas.contains(node))?;
        Some((number, shard.master.clone()))
    }
}

/// Assigns each node in `topology` to its shard. During a transaction, `before` is the previous topology, and each shard keeps
/// the number that it had there, identified by its master.
pub fn place(topology: &mut Topology, shards: &[Shard], before: Option<&Topology>) {
    let mut places = BTreeMap::new();
    for (number, shard) in (1..).zip(shards) {
        for node in shard.replicas.iter().chain([&shard.master]) {
            places.entry(node).or_insert((number, &shard.master));
        }
    }
    for (name, member) in &mut topology.members {
        let (number, master) = places.get(name).copied().unzip();
        member.shard = match before {
            None => number,
            Some(before) => master.and_then(|name| before.shard_of(name)).or_else(|| before.shard_of(name)),
        };
    }
}

/// Updates `topology` with the masters that the cluster has elected. `is_settled` means that the reports postdate the last master
/// change, which is required to replace a known master. A shard's master is replaced only if it no longer reports being master
/// and exactly one other node in the shard does.
pub fn adopt_roles(topology: &mut Topology, reports: &[ReceivedReport], before: &Topology, is_settled: bool) {
    if !topology.has_shards() {
        return;
    }
    let fresh: BTreeMap<&PeerName, &StoreReport> = reports
        .iter()
        .filter(|received| received.is_fresh)
        .filter_map(|received| Some((&received.node, received.report.store.as_ref()?)))
        .filter(|(_, store)| store.error.is_none())
        .collect();
    let masters = before.masters();
    for (shard, nodes) in topology.shards() {
        let is_master = |name: &&PeerName| fresh.get(name).is_some_and(|store| store.is_master);
        let claims: Vec<_> = nodes.iter().filter(is_master).collect();
        let agreed = masters.get(&shard).copied().flatten();
        let sole = claims.first().copied().filter(|_| claims.len() == 1 && (is_settled || agreed.is_none()));
        let Some(master) = sole.or(agreed) else { continue };
        // The agreed master may have joined another shard.
        if topology.shard_of(master) == shard {
            topology.set_master_among(&nodes, master);
        } else {
            topology.set_master(master);
        }
        for name in nodes.iter().filter(|name| *name != master && fresh.contains_key(master)) {
            if let Some((member, store)) = topology.members.get_mut(name).zip(fresh.get(name)) {
                member.in_sync &= store.link_up;
            }
        }
    }
}

/// Checks that every node in a sharded cluster belongs to a shard.
///
/// # Errors
/// A message that identifies the first unassigned node and includes `remedy`.
pub fn check_placed(topology: &Topology, remedy: &str) -> Result<(), String> {
    let outside = topology.members.iter().find(|(_, member)| member.shard.is_none());
    let Some((node, _)) = outside.filter(|_| topology.has_shards()) else { return Ok(()) };
    Err(format!("{node} belongs to no shard of the cluster: start its server, and {remedy}"))
}

impl Agent {
    /// Returns all nodes that run a server, starting with this one.
    pub(crate) fn stores(&self) -> Vec<ClusterNode> {
        let config = self.config();
        let own = config.node.store.clone().map(|store| (self.node.clone(), store));
        let peers = config.peers.iter().map(|peer| (peer.id.clone(), peer.store.clone()));
        own.into_iter().chain(peers).collect()
    }

    /// Checks that a sharded cluster is ready for `step`. Does nothing in an unsharded deployment.
    pub(crate) async fn check_shards(&self, context: &StepContext, step: Step) -> Result<(), StepError> {
        let StepContext { driver, upgrade, transaction } = context;
        if !transaction.topology.has_shards() {
            return Ok(());
        }
        let mut nodes = self.stores();
        nodes.retain(|(name, _)| transaction.topology.members.contains_key(name));
        let known: BTreeSet<_> = nodes.iter().map(|(name, _)| name).collect();
        if let Some(peer) = transaction.topology.members.keys().find(|name| !known.contains(name)).cloned() {
            return Err(StepError::Failed(Cause::MissingPeer { node: self.node.clone(), peer }));
        }
        let all = nodes.len();
        if matches!(step, Step::Stop | Step::GateAfter) {
            nodes.retain(|(name, _)| *name == self.node || !transaction.is_changing(name));
        }
        let limits =
            ClusterLimits { nodes: all, away: all - nodes.len(), lag_bytes_max: upgrade.lag_bytes_max };
        let nodes = to_ask(nodes, &self.node, &transaction.topology);
        cluster(&**driver)?.check_health(&nodes, limits).await
    }

    /// Makes this node's server a replica of its shard's master, and waits for that to take effect.
    pub(crate) async fn join_shard(&self, driver: &dyn Store, master: &PeerName) -> Result<(), StepError> {
        let Some(store) = self.store_of(master).filter(|_| *master != self.node) else { return Ok(()) };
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
#[path = "shards_tests.rs"]
mod tests;
