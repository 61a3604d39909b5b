//! Controls a server that is a node of a Redis Cluster or Valkey Cluster.
//!
//! Cluster nodes elect their own masters. A switchover is also an election, triggered by sending `CLUSTER FAILOVER` to a replica.
//! Its master then pauses writes until the replica has caught up.

mod claim;
mod client;
mod failover;
mod health;
mod repair;
mod stall;
mod takeover;
mod view;
mod votes;

use std::{
    collections::{BTreeMap, HashMap},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use async_trait::async_trait;
use futures_util::future::join_all;
use parking_lot::Mutex;
use segue_api::code::Code;
use segue_config::StoreAddress;
use segue_core::PeerName;
use segue_store::{
    cause::{Cause, StepError},
    directory::NodeDirectory,
    driver::{
        ClusterDriver, ClusterLimits, ClusterNode, ConnectOptions, DriverError, Shard, SwitchoverControl,
    },
    finding::Occasion,
};
use tokio::time::timeout;

use super::connection::{Connection, connect, not_yet};
use claim::Claim;
pub use client::own_key;
pub use failover::fail_over;
use health::Answer;
use repair::Repair;
pub use view::{View, unserved};

/// Timeout for fetching a node's cluster ID. Once fetched, the ID is cached.
const ID_TIME_MAX: Duration = Duration::from_millis(500);
/// Number of IDs that are fetched at the same time, so that a node that doesn't answer doesn't delay the others.
const ID_QUERIES_MAX: usize = 16;

/// The cluster driver for this node's server. It reports no shards if the server isn't in cluster mode.
pub struct RedisCluster {
    directory: Arc<NodeDirectory>,
    /// Whether this node's server was in cluster mode when its status was last read.
    is_node: AtomicBool,
    /// Cached cluster node IDs by server address. An ID survives server restarts.
    ids: Mutex<HashMap<StoreAddress, String>>,
    empty_masters: Mutex<Vec<PeerName>>,
    repair: Repair,
}

#[async_trait]
impl ClusterDriver for RedisCluster {
    async fn shards(&self, nodes: &[ClusterNode]) -> Result<Vec<Shard>, DriverError> {
        if !self.is_node.load(Relaxed) {
            return Ok(Vec::new());
        }
        let view = read_view(&self.directory.own_options().await?).await?;
        let names = self.identify(&view, nodes).await;
        *self.empty_masters.lock() =
            view.empty_masters().filter_map(|node| names.get(&node.id).cloned()).collect();
        let shards = shards(&view, &names);
        // An empty list would mean that the server belongs to no cluster.
        if shards.is_empty() {
            return Err(DriverError::NotYet(
                "no master of the cluster has reported its ID in time".to_owned(),
            ));
        }
        Ok(shards)
    }

    fn empty_masters(&self) -> Vec<PeerName> {
        self.empty_masters.lock().clone()
    }

    async fn check(&self, nodes: &[ClusterNode], limits: ClusterLimits) -> Result<(), DriverError> {
        Ok(self.check_health(nodes, limits).await?)
    }

    async fn check_health(&self, nodes: &[ClusterNode], limits: ClusterLimits) -> Result<(), StepError> {
        let mut answers = BTreeMap::new();
        for (name, store) in nodes {
            let options = self.directory.connect_options(store).await;
            let answer = async {
                let mut store = connect(&options).await?;
                Answer::ask(&mut store).await.map_err(not_yet(&options))
            };
            let answer = answer.await.map_err(|error| {
                StepError::NotYet(Cause::Family(Code::GateNode, format!("{name} does not answer: {error}")))
            })?;
            answers.insert(name.clone(), answer);
        }
        health::problem(&answers, limits).map_or(Ok(()), |cause| Err(StepError::NotYet(cause)))
    }

    fn join_remedy(&self) -> &'static str {
        "let it replicate a master that has slots (CLUSTER REPLICATE)"
    }

    async fn replicate(&self, master: &StoreAddress) -> Result<(), DriverError> {
        let options = self.directory.own_options().await?;
        let view = read_view(&options).await?;
        let wait = |why: &str| Err(DriverError::NotYet(format!("{}: {why}", options.address)));
        let Some(myself) = view.myself() else {
            return wait("CLUSTER NODES does not name the server itself");
        };
        if view.nodes.len() == 1 {
            return wait(
                "it knows no other node of the cluster: its nodes.conf has to stay in place when the server is installed; \
                 invite it again by CLUSTER MEET",
            );
        }
        let followed = myself.follows.as_ref().and_then(|followed| view.node(followed));
        // The cluster may have given it another master than the upgrade knows.
        if followed.is_some_and(|followed| followed.first_slot.is_some()) {
            return Ok(());
        }
        if myself.is_master && myself.first_slot.is_some() {
            return wait("it is a master still, until it learns from the others which node took its slots");
        }
        let Some(id) = self.id_in(&view, master).await else {
            return wait(&format!("it does not know {master} as a node of its cluster yet"));
        };
        if myself.follows.as_ref() == Some(&id) && view.empty_masters().any(|node| node.id == id) {
            return Ok(());
        }
        tracing::info!(%master, "pointing this node's server at the master of its shard");
        let mut own = connect(&options).await?;
        own.ask::<()>(redis::cmd("CLUSTER").arg("REPLICATE").arg(id)).await.map_err(not_yet(&options))?;
        wait("it is connecting to its shard's master")
    }

    async fn take_over(&self) -> Result<(), DriverError> {
        takeover::take_over(&self.directory.own_options().await?).await
    }

    async fn fail_over(
        &self,
        to: &StoreAddress,
        control: &(dyn SwitchoverControl + '_),
    ) -> Result<(), DriverError> {
        let own = self.directory.own_options().await?;
        let replica = self.directory.connect_options(to).await;
        let occasion = if control.is_rolling_back() { Occasion::Rollback } else { Occasion::Step };
        failover::fail_over([&own, &replica], control, occasion).await.map(drop)
    }
}

impl RedisCluster {
    pub fn new(directory: Arc<NodeDirectory>) -> Self {
        Self {
            directory,
            is_node: AtomicBool::new(false),
            ids: Mutex::default(),
            empty_masters: Mutex::default(),
            repair: Repair::default(),
        }
    }

    pub async fn repair_takeover(&self) -> Result<(), DriverError> {
        self.repair.run(&self.directory.own_options().await?).await
    }

    pub async fn objection_to_start(&self, master: &StoreAddress) -> Result<Option<String>, DriverError> {
        let options = self.directory.connect_options(master).await;
        let claim = Claim::of(&options, &read_view(&options).await?).await;
        Ok((claim != Claim::Uncontested).then(|| {
            format!(
                "{master} may have taken over with an outdated epoch, and would then lose its data to the former master: if this \
                 lasts, run CLUSTER BUMPEPOCH there"
            )
        }))
    }

    /// Records whether this node's server is in cluster mode, so that standalone servers aren't sent cluster queries.
    pub fn record_mode(&self, is_node: bool) {
        self.is_node.store(is_node, Relaxed);
    }

    /// Maps the IDs in `view` to the names of those `nodes` that are known or answer.
    async fn identify(&self, view: &View, nodes: &[ClusterNode]) -> HashMap<String, PeerName> {
        let query = async |(name, store): &ClusterNode| {
            Some((timeout(ID_TIME_MAX, self.id_in(view, store)).await.ok()??, name.clone()))
        };
        let mut names = HashMap::new();
        for some in nodes.chunks(ID_QUERIES_MAX) {
            names.extend(join_all(some.iter().map(&query)).await.into_iter().flatten());
        }
        names
    }

    /// Returns the cluster node ID of `store`, or `None` if it can't be fetched or isn't in `view`.
    async fn id_in(&self, view: &View, store: &StoreAddress) -> Option<String> {
        let known = self.ids.lock().get(store).cloned();
        if let Some(id) = known.filter(|id| view.node(id).is_some()) {
            return Some(id);
        }
        let mut connection = Connection::open(&self.directory.connect_options(store).await).await.ok()?;
        let id: String = connection.ask(redis::cmd("CLUSTER").arg("MYID")).await.ok()?;
        self.ids.lock().insert(store.clone(), id.clone());
        view.node(&id).map(|node| node.id.clone())
    }
}

/// Returns the addresses of a master's replicas.
pub async fn own_replicas(master: &ConnectOptions) -> Vec<StoreAddress> {
    let Ok(view) = read_view(master).await else { return Vec::new() };
    let id = view.myself().map(|own| &own.id);
    view.nodes
        .iter()
        .filter(|node| id.is_some() && node.follows.as_ref() == id)
        .filter_map(|node| node.address.clone())
        .collect()
}

async fn read_view(options: &ConnectOptions) -> Result<View, DriverError> {
    let nodes: String = crate::connection::pool::ask(options, redis::cmd("CLUSTER").arg("NODES"))
        .await
        .map_err(not_yet(options))?;
    Ok(View::parse(&nodes))
}

/// Returns another node's view if it answers. It is queried with the login and the limits of `options`.
async fn read_view_of(node: &view::NodeLine, options: &ConnectOptions) -> Option<View> {
    read_view(&ConnectOptions { address: node.address.clone()?, ..options.clone() }).await.ok()
}

/// Groups the nodes of `view` into shards, listing those without slots last. `names` maps cluster node IDs to peer names.
fn shards(view: &View, names: &HashMap<String, PeerName>) -> Vec<Shard> {
    let mut replicas: HashMap<&str, Vec<_>> = HashMap::new();
    for node in &view.nodes {
        if let (Some(master), Some(name)) = (&node.follows, names.get(&node.id)) {
            replicas.entry(master).or_default().push(name.clone());
        }
    }
    let shard = |master: &view::NodeLine| {
        let replicas = replicas.remove(&*master.id).unwrap_or_default();
        Some(Shard { master: names.get(&master.id)?.clone(), replicas })
    };
    view.masters().into_iter().chain(view.empty_masters()).filter_map(shard).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_are_ordered_by_their_slots() {
        let names = [("07c3", "n1"), ("67ed", "n2"), ("292f", "n3")];
        let names = names.map(|(id, name)| (id.to_owned(), name.into())).into();
        let shard = |master: &str, replicas: &[&str]| Shard {
            master: master.into(),
            replicas: replicas.iter().map(|name| (*name).into()).collect(),
        };
        let found = shards(&View::parse(view::tests::NODES), &names);
        assert_eq!(found, [shard("n2", &["n3"]), shard("n1", &[])]);
    }
}
