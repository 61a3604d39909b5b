//! Observes all servers once for `check --live`, by connecting the way an upgrade would: from this node, with the credentials and TLS
//! settings in its config.

use std::time::Duration;

use futures_util::future::{OptionFuture, join_all};
use segue_agent::checks::Subject;
use segue_config::{Config, Credentials, StoreAddress};
use segue_core::{PeerName, Release};
use segue_store::{
    control::Store,
    driver::{ClusterDriver, ClusterLimits, ClusterNode, DriverError, Shard, StoreStatus, Survey},
};

use super::layout::{Layout, Seen};
use crate::Servers;

/// Number of attempts at the cluster health check. Retries are needed because a cluster is briefly unstable after every change.
const CLUSTER_TRIES_MAX: u32 = 4;
const CLUSTER_RETRY_PERIOD: Duration = Duration::from_secs(1);

/// What the checks judge.
pub struct Inspection<'a> {
    pub config: &'a Config,
    pub servers: &'a Servers,
    pub to: Option<&'a Release>,
    /// `None` on a witness, and for a protocol without a driver.
    pub driver: Option<&'a dyn Store>,
    pub observed: &'a Observed<'a>,
    /// This node as its preflight would see it. `None` on a witness, and without `[upgrade]`.
    pub subject: Option<Subject<'a>>,
}

#[derive(Default)]
pub struct Observed<'a> {
    /// This node's server comes first.
    pub queried: Vec<Queried<'a>>,
    pub layout: Layout,
    /// Why a sharded cluster is unhealthy.
    pub cluster_problem: Option<String>,
}

pub struct Queried<'a> {
    pub node: &'a str,
    pub address: &'a StoreAddress,
    pub credentials: Option<&'a Credentials>,
    /// The config table that defines the server, for use in messages.
    pub table: String,
    pub status: Result<StoreStatus, DriverError>,
    pub release: Option<Release>,
    /// `None` if the server doesn't answer.
    pub survey: Option<Result<Survey, DriverError>>,
}

impl<'a> Observed<'a> {
    pub async fn read(
        config: &'a Config,
        servers: &Servers,
        driver: &dyn Store,
        own: &'a StoreAddress,
    ) -> Self {
        let compares_keys = config.upgrade.as_ref().is_none_or(|upgrade| upgrade.sample_keys > 0);
        let query = async |node: &'a PeerName, address, credentials, table| {
            let status = driver.status_of(address).await;
            let known = servers.protocol.as_deref().zip(status.as_ref().ok());
            let release =
                known.and_then(|(protocol, status)| protocol.recognize(&status.store, &status.version));
            let survey =
                OptionFuture::from(status.is_ok().then(|| driver.setup().survey(address, compares_keys)))
                    .await;
            Queried { node, address, credentials, table, status, release, survey }
        };
        let mut queries =
            vec![query(&config.node.id, own, config.node.credentials.as_ref(), "[node]".to_owned())];
        for peer in &config.peers {
            queries.push(query(
                &peer.id,
                &peer.store,
                peer.credentials.as_ref(),
                format!("[[peer]] {}", peer.id),
            ));
        }
        let mut observed = Self { queried: join_all(queries).await, ..Self::default() };
        observed.layout.seen = observed.queried.iter().filter_map(|server| server.seen(config)).collect();
        let is_watched = observed.surveys().any(|(_, survey)| survey.sentinels > Some(0));
        observed.layout.is_watched = is_watched;
        // By its own status, the driver learns whether this node's server belongs to a sharded cluster.
        if let Some(cluster) = driver.cluster()
            && observed.is_own_up()
            && driver.status().await.is_ok()
        {
            observed.read_shards(config, cluster).await;
        }
        observed
    }

    pub fn is_own_up(&self) -> bool {
        self.queried.first().is_some_and(|own| own.status.is_ok())
    }

    pub fn is_complete(&self) -> bool {
        self.queried.iter().all(|server| server.status.is_ok())
    }

    /// Returns whether the servers have been queried, and form one replication group.
    pub const fn is_unsharded(&self) -> bool {
        !self.queried.is_empty() && self.layout.shards.is_none()
    }

    pub fn masters(&self) -> Vec<&str> {
        self.layout.seen.iter().filter(|server| server.is_master).map(|server| &*server.node).collect()
    }

    pub fn surveys(&self) -> impl Iterator<Item = (&str, &Survey)> {
        self.queried.iter().filter_map(|server| Some((server.node, server.survey.as_ref()?.as_ref().ok()?)))
    }

    /// Checks the shards the same way an upgrade's preflight does.
    async fn read_shards(&mut self, config: &Config, cluster: &dyn ClusterDriver) {
        let nodes: Vec<ClusterNode> =
            self.queried.iter().map(|server| (server.node.into(), server.address.clone())).collect();
        let lag_bytes_max = config.upgrade.as_ref().map_or(u64::MAX, |upgrade| upgrade.lag_bytes_max);
        let mut tries = 1;
        let found = loop {
            match try_cluster(cluster, &nodes, lag_bytes_max).await {
                Err(_) if tries < CLUSTER_TRIES_MAX => tries += 1,
                found => break found,
            }
            tokio::time::sleep(CLUSTER_RETRY_PERIOD).await;
        };
        match found {
            Ok(shards) => self.layout.shards = (!shards.is_empty()).then_some(shards),
            Err(why) => {
                self.cluster_problem = Some(why);
                self.layout.shards = Some(cluster.shards(&nodes).await.unwrap_or_default());
            }
        }
    }
}

impl Queried<'_> {
    fn seen(&self, config: &Config) -> Option<Seen> {
        let status = self.status.as_ref().ok()?;
        // A loopback address means something else on each host.
        let is_on_own_host = self.address.is_loopback() || *self.node == *config.node.id;
        let source = status
            .follows
            .as_ref()
            .filter(|source| is_on_own_host || !source.is_loopback())
            .and_then(|source| segue_agent::node_at(config, source));
        let release = self.release.clone();
        Some(Seen {
            node: self.node.into(),
            release,
            is_master: status.is_master,
            is_linked: status.link_up,
            is_reserve: status.is_reserve,
            source,
        })
    }
}

/// Checks the cluster's health once, and returns its shards, or none if the deployment is not sharded.
async fn try_cluster(
    cluster: &dyn ClusterDriver,
    nodes: &[ClusterNode],
    lag_bytes_max: u64,
) -> Result<Vec<Shard>, String> {
    let shards = cluster.shards(nodes).await.map_err(|error| error.to_string())?;
    if shards.is_empty() {
        return Ok(shards);
    }
    let limits = ClusterLimits { nodes: nodes.len(), away: 0, lag_bytes_max };
    cluster.check(nodes, limits).await.map_err(|error| error.to_string())?;
    let is_placed =
        |name: &PeerName| shards.iter().any(|shard| shard.master == *name || shard.replicas.contains(name));
    match nodes.iter().find(|(name, _)| !is_placed(name)) {
        Some((outside, _)) => Err(format!("{outside} belongs to no shard: {}", cluster.join_remedy())),
        None => Ok(shards),
    }
}
