//! The shards of a cluster: which node belongs to which, and the steps that are different there.
//!
//! The cluster elects its masters itself. The upgrade asks it to move a role, and adopts at once what it has decided.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use arc_swap::ArcSwap;
use async_trait::async_trait;
use parking_lot::Mutex;
use segue_config::StoreAddress;
use segue_core::{PeerName, StreamPosition};
use segue_store::{
    cause::{Cause, StepError},
    control::Store,
    driver::{ClusterDriver, ClusterLimits, ClusterNode, Shard, SwitchoverControl},
};
use segue_upgrade::{
    steps::{Action, Step},
    topology::{SMALL_NODES_MAX, Topology},
    transaction::Transaction,
};

use super::{
    Agent,
    report::{REPORT_AGE_MAX, ReceivedReport, StoreReport},
    steps::{StepContext, StepRun},
};

/// Number of times that a step may ask the cluster in vain to move a role. Elections of two shards can collide once or twice.
const VAIN_PAUSES_MAX: u32 = 3;

/// What this node knows of the cluster's shards.
#[derive(Default)]
pub struct KnownShards {
    /// The shards as this node's store last named them, in the order of their key ranges. Empty without a cluster.
    shards: ArcSwap<Vec<Shard>>,
    /// The latest number of moves of the transaction's masters, and the time at which it was first seen here.
    moves: Mutex<Option<(u64, Instant)>>,
}

impl KnownShards {
    /// Asks this node's store for the shards. They stay as they are if it doesn't answer.
    pub async fn update(&self, driver: &dyn Store, nodes: &[ClusterNode]) {
        let Some(cluster) = driver.cluster() else { return };
        if let Ok(shards) = cluster.shards(nodes).await {
            self.shards.store(Arc::new(shards));
        }
    }

    pub fn get(&self) -> Arc<Vec<Shard>> {
        self.shards.load_full()
    }

    /// Returns whether fresh reports are newer than the last move of a master. Older ones would undo it.
    pub fn is_settled(&self, running: &Transaction, now: Instant) -> bool {
        let mut moves = self.moves.lock();
        let seen = (running.topology.master_moves, now);
        let latest = moves.filter(|(known, _)| *known == seen.0).unwrap_or(seen);
        *moves = Some(latest);
        now.duration_since(latest.1) > REPORT_AGE_MAX
    }

    /// Returns the number of the node's shard, from 1 on in the order of the key ranges.
    pub fn number_of(&self, node: &PeerName) -> Option<u32> {
        position(&self.shards.load(), node).and_then(|at| u32::try_from(at + 1).ok())
    }

    pub fn master_of(&self, node: &PeerName) -> Option<PeerName> {
        let shards = self.shards.load();
        position(&shards, node).and_then(|at| shards.get(at)).map(|shard| shard.master.clone())
    }
}

fn position(shards: &[Shard], node: &PeerName) -> Option<usize> {
    shards.iter().position(|shard| shard.master == *node || shard.replicas.contains(node))
}

/// Puts each node into its shard. During a transaction, a shard keeps the number that its master had `before`.
pub fn place(topology: &mut Topology, shards: &[Shard], before: Option<&Topology>) {
    if before.is_some_and(|before| !before.has_shards()) {
        return;
    }
    let mut positions = BTreeMap::new();
    for (at, shard) in shards.iter().enumerate() {
        for node in shard.replicas.iter().chain([&shard.master]) {
            positions.entry(node).or_insert(at);
        }
    }
    for (name, member) in &mut topology.members {
        let at = positions.get(name).copied();
        member.shard = match before {
            None => at.and_then(|at| u32::try_from(at + 1).ok()),
            Some(before) => {
                let master = at.and_then(|at| shards.get(at)).map(|shard| &shard.master);
                master.and_then(|master| before.shard_of(master)).or_else(|| before.shard_of(name))
            }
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
        let master = match *claims {
            [one] if is_settled || agreed.is_none() => Some(one),
            _ => agreed,
        };
        let Some(master) = master else { continue };
        let is_up = fresh.contains_key(master);
        // The agreed master may have joined another shard.
        if topology.shard_of(master) == shard {
            topology.set_master_among(&nodes, master);
        } else {
            topology.set_master(master);
        }
        for name in &nodes {
            let is_unlinked = name != master && fresh.get(name).is_some_and(|store| !store.link_up);
            if is_up
                && is_unlinked
                && let Some(member) = topology.members.get_mut(name)
            {
                member.in_sync = false;
            }
        }
    }
}

/// Checks that each node of a cluster belongs to a shard.
///
/// # Errors
/// Identifies a node that doesn't, with the remedy.
pub fn check_placed(topology: &Topology, remedy: &str) -> Result<(), String> {
    let mut outside = topology.members.iter().filter(|(_, member)| member.shard.is_none());
    match outside.next().filter(|_| topology.has_shards()) {
        Some((node, _)) => {
            Err(format!("{node} belongs to no shard of the cluster: start its store, and {remedy}"))
        }
        None => Ok(()),
    }
}

impl Agent {
    /// Returns all nodes that have a store, this one first.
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
        if let Some(unknown) = transaction.topology.members.keys().find(|name| !known.contains(name)) {
            return Err(StepError::Failed(Cause::MissingPeer {
                node: self.node.clone(),
                peer: unknown.clone(),
            }));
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

    /// Moves the master's role from this node's store to a replica of its shard.
    pub(super) async fn move_in_shard(
        &self,
        context: &StepContext,
        run: &mut StepRun<'_>,
        to: &StoreAddress,
    ) -> Result<(), StepError> {
        let action = run.action;
        // A role that has moved already may leave the cluster unsettled for a moment.
        if context.driver.status().await?.is_master {
            self.check_shards(context, action.step).await?;
        }
        let claimed = Claimed { agent: self, action, pauses: Mutex::default() };
        let moved = cluster(&*context.driver)?.fail_over(to, &claimed).await;
        let has_paused = !claimed.pauses.lock().is_empty();
        self.tell_pauses(run, claimed.pauses, moved.is_ok()).await;
        run.vain_pauses += u32::from(has_paused && moved.is_err());
        match moved {
            Err(error) if run.vain_pauses >= VAIN_PAUSES_MAX => Err(StepError::failed(format!(
                "{error}; no more than {VAIN_PAUSES_MAX} tries are made, because each may pause the writes of the shard for 5 s"
            ))),
            moved => Ok(moved?),
        }
    }

    /// Waits until this node's store is a replica in its shard.
    pub(super) async fn follow_in_shard(
        &self,
        context: &StepContext,
        master: &PeerName,
    ) -> Result<(), StepError> {
        let Some(store) = self.store_of(master).filter(|_| *master != self.node) else { return Ok(()) };
        Ok(cluster(&*context.driver)?.replicate(&store).await?)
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

fn cluster(driver: &dyn Store) -> Result<&dyn ClusterDriver, StepError> {
    driver
        .cluster()
        .ok_or_else(|| StepError::failed("the driver of this node controls no cluster with shards"))
}

/// Lets a role move only if all sidecars agree that this is still to be done.
struct Claimed<'a> {
    agent: &'a Agent,
    action: &'a Action,
    /// Pauses of writes that the driver has measured.
    pauses: Mutex<Vec<Duration>>,
}

#[async_trait]
impl SwitchoverControl for Claimed<'_> {
    async fn still_wanted(&self) -> bool {
        self.agent.claim(self.action).await
    }

    fn writes_paused(&self, time: Duration) {
        self.pauses.lock().push(time);
    }

    fn secondary_position(&self) -> Option<StreamPosition> {
        self.agent.environment.position_of(self.action.new_master.as_ref()?)
    }

    fn corrects_bus(&self) -> bool {
        let replica = self.action.new_master.as_ref();
        replica.is_some_and(|replica| self.agent.environment.carries_bus_to(replica))
    }
}

#[cfg(test)]
#[path = "shards_tests.rs"]
mod tests;
