//! The shards of a cluster: which node belongs to which, and the steps that are different there.
//!
//! The cluster elects its masters itself. The upgrade asks it to move a role, and adopts at once what it has decided.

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

use super::{
    Agent,
    node_report::{ReceivedReport, StoreReport},
    steps::StepContext,
};

/// The shards as this node's server last listed them, in the order of their key ranges. Empty without a cluster.
#[derive(Default)]
pub struct KnownShards(ArcSwap<Vec<Shard>>);

impl KnownShards {
    /// Asks this node's server for the shards. They stay as they are if it doesn't answer.
    pub async fn update(&self, driver: &dyn Store, nodes: &[ClusterNode]) {
        let Some(cluster) = driver.cluster() else { return };
        if let Ok(shards) = cluster.shards(nodes).await {
            self.0.store(Arc::new(shards));
        }
    }

    pub fn get(&self) -> Arc<Vec<Shard>> {
        self.0.load_full()
    }

    /// Returns the number of the node's shard, from 1 on in the order of the key ranges, and its master.
    pub fn of(&self, node: &PeerName) -> Option<(u32, PeerName)> {
        let shards = self.0.load();
        let mut numbered = (1..).zip(shards.iter());
        let (number, shard) = numbered.find(|(_, it)| it.master == *node || it.replicas.contains(node))?;
        Some((number, shard.master.clone()))
    }
}

/// Puts each node into its shard. During a transaction, a shard keeps the number that its master had `before`.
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

/// Gives the nodes of a running transaction the roles that the cluster has decided on, if the reports are new enough for
/// that (`is_settled`). A master that is down, or that another node claims to have replaced while it still is one, keeps its
/// role.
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

/// Checks that each node of a cluster belongs to a shard.
///
/// # Errors
/// Identifies a node that doesn't, with the remedy.
pub fn check_placed(topology: &Topology, remedy: &str) -> Result<(), String> {
    let outside = topology.members.iter().find(|(_, member)| member.shard.is_none());
    let Some((node, _)) = outside.filter(|_| topology.has_shards()) else { return Ok(()) };
    Err(format!("{node} belongs to no shard of the cluster: start its server, and {remedy}"))
}

impl Agent {
    /// Returns all nodes that have a server, this one first.
    pub(super) fn stores(&self) -> Vec<ClusterNode> {
        let config = self.config();
        let own = config.node.store.clone().map(|store| (self.node.clone(), store));
        let peers = config.peers.iter().map(|peer| (peer.id.clone(), peer.store.clone()));
        own.into_iter().chain(peers).collect()
    }

    /// Checks that the cluster is ready for this step. Does nothing without shards.
    pub(super) async fn check_shards(&self, context: &StepContext, step: Step) -> Result<(), StepError> {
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

    /// Waits until this node's server is a replica in its shard.
    pub(super) async fn join_shard(&self, driver: &dyn Store, master: &PeerName) -> Result<(), StepError> {
        let Some(store) = self.store_of(master).filter(|_| *master != self.node) else { return Ok(()) };
        Ok(cluster(driver)?.replicate(&store).await?)
    }
}

/// Returns the nodes to ask for their views of the cluster. Each answer lists all nodes, so in a large cluster these are the own
/// shard, and those whose names follow the own one, up to [`SMALL_NODES_MAX`] together. Every node is thus asked by some.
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
