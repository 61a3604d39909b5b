//! [`Node`], through which every part of the agent reaches this node's config, clock, server, relay and host.

pub mod change;
mod shards;
pub mod sightings;

use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use segue_api::settings::RefusedChange;
use segue_base::log_throttle::LogThrottle;
use segue_config::{Additions, Config, LinkTarget, SaveRoles, StoreAddress};
use segue_core::{PeerName, Release};
use segue_relay::unfit_master::RefusedSync;
use segue_store::{
    cause::Cause,
    clients::Clients,
    control::Store,
    driver::{ClusterNode, StoreStatus},
    switchover::parking_address,
    upkeep::{Activity, Settings, Upkeep},
};
use segue_upgrade::{roles::TIMERS, transaction::Transaction};
use tokio::sync::Notify;

use shards::KnownShards;
use sightings::Sightings;

use crate::environment::{Environment, clock::Clock, host::Host, relay::Relay};

/// Depending on the release, a replica that has never synced reports 0 or 1.
pub const EMPTY_OFFSET_MAX: u64 = 1;

pub(crate) struct Node {
    pub name: PeerName,
    pub clock: Arc<dyn Clock>,
    /// `None` on a witness.
    pub driver: Option<Arc<dyn Store>>,
    pub relay: Arc<dyn Relay>,
    pub host: Arc<dyn Host>,
    pub shards: KnownShards,
    pub sightings: Mutex<Sightings>,
    /// Wakes the task that polls this node's server.
    pub poll_now: Notify,
    /// The latest progress that the host's helper has reported.
    pub host_activity: Mutex<Option<Activity>>,
    pub translation_obstacles: Mutex<TranslationObstacles>,
    /// The server's latest settings in the running upgrade, other than during its own steps.
    pub polled_settings: Mutex<Option<Settings>>,
    /// The syncs that the relay has just refused, until they are acted on.
    pub refused_syncs: Mutex<Vec<RefusedSync>>,
    additions: Arc<ArcSwap<Additions>>,
    log_throttle: LogThrottle,
}

/// What keeps a change of the translation from taking effect on this node.
#[derive(Clone, Default)]
pub(crate) struct TranslationObstacles {
    pub refused_change: Option<RefusedChange>,
    pub direct_link_remedy: Option<String>,
}

impl Node {
    pub fn new(environment: &Environment) -> Self {
        Self {
            name: environment.relay.config().node.id.clone(),
            clock: environment.clock.clone(),
            driver: environment.driver.clone(),
            relay: environment.relay.clone(),
            host: environment.host.clone(),
            shards: KnownShards::default(),
            sightings: Mutex::default(),
            poll_now: Notify::new(),
            host_activity: Mutex::default(),
            translation_obstacles: Mutex::default(),
            polled_settings: Mutex::default(),
            refused_syncs: Mutex::default(),
            additions: environment.additions.clone(),
            log_throttle: LogThrottle::default(),
        }
    }

    /// Returns the settings that [`Config`] has no fields for.
    pub fn additions(&self) -> Arc<Additions> {
        self.additions.load_full()
    }

    pub fn saves_roles(&self) -> bool {
        self.additions().save_roles != SaveRoles::Off
    }

    pub fn config(&self) -> Arc<Config> {
        self.relay.config()
    }

    pub fn lag_bytes_max(&self) -> u64 {
        self.config().upgrade.as_ref().map_or(u64::MAX, |upgrade| upgrade.lag_bytes_max)
    }

    /// Rate-limits log messages by `kind`. Returns `None` if this message should be suppressed, otherwise the number suppressed
    /// since the last one was logged.
    pub fn log_allowed(&self, kind: &str) -> Option<u64> {
        self.log_throttle.allow(kind, self.clock.now())
    }

    /// Returns the release that a server reports. If the protocol doesn't recognize the version, the reported product and version
    /// are used as is.
    pub fn release_of(&self, status: &StoreStatus) -> Option<Release> {
        let recognized = self.relay.protocol().recognize(&status.store, &status.version);
        recognized.or_else(|| format!("{}-{}", status.store, status.version).parse().ok())
    }

    /// Returns the address that this sidecar uses to reach a peer's server.
    pub fn store_of(&self, node: &PeerName) -> Option<StoreAddress> {
        self.config().peer(node).map(|peer| peer.store.clone())
    }

    /// Returns the address that this node's server should replicate from when `node` is the master.
    pub fn dial(&self, node: &PeerName) -> Option<StoreAddress> {
        self.config().dial(node)
    }

    /// Returns the address that this node's server should replicate from in this transaction.
    pub fn upstream(&self, transaction: &Transaction) -> Option<StoreAddress> {
        self.dial(transaction.upstream_of(&self.name)?)
    }

    /// Returns all nodes that run a server, starting with this one.
    pub fn stores(&self) -> Vec<ClusterNode> {
        let config = self.config();
        let own = config.node.store.clone().map(|store| (self.name.clone(), store));
        let peers = config.peers.iter().map(|peer| (peer.id.clone(), peer.store.clone()));
        own.into_iter().chain(peers).collect()
    }

    /// Returns the node that this node's server replicates from.
    pub fn followed_node(&self, own: &StoreStatus) -> Option<PeerName> {
        if own.is_master {
            return None;
        }
        node_at(&self.config(), own.follows.as_ref()?)
    }

    /// Checks that this node's server could reach `peer` at the `dial` address in order to replicate from it.
    pub async fn check_dial(&self, peer: &PeerName, dial: &StoreAddress) -> Result<(), Cause> {
        let Err(error) = self.relay.try_dial(dial).await else { return Ok(()) };
        let node = self.name.clone();
        let peer = peer.clone();
        let dial = dial.clone();
        Err(match (segue_base::net::is_blocked(&error), error.to_string()) {
            (true, error) => Cause::DialBlocked { node, peer, dial, error },
            (false, error) => Cause::DialSilent { node, peer, dial, error },
        })
    }

    pub fn upkeep(&self) -> Option<&dyn Upkeep> {
        self.driver.as_ref()?.setup().upkeep()
    }

    /// Awaits `work`, which may have this node's server save. The server keeps serving if that save fails.
    pub async fn while_saving<T>(&self, work: impl Future<Output = T>) -> T {
        let Some(upkeep) = self.upkeep() else { return work.await };
        let tolerance = upkeep.tolerate_failed_save().await;
        let done = work.await;
        drop(tolerance);
        let _retried_at_the_next_poll = upkeep.end_tolerance().await;
        done
    }

    pub fn clients(&self) -> Option<&dyn Clients> {
        self.driver.as_ref()?.setup().clients()
    }

    pub fn has_managers(&self) -> bool {
        self.driver.as_ref().is_some_and(|driver| !driver.managers().known().is_empty())
    }

    /// Queries the status of a node's server. Returns `None` on an error or timeout.
    pub async fn query_status(&self, driver: &dyn Store, node: &PeerName) -> Option<StoreStatus> {
        let store = self.store_of(node);
        let status = store.as_ref().map_or_else(|| driver.status(), |store| driver.status_of(store));
        self.clock.timeout(TIMERS.probe, status).await?.ok()
    }

    /// Returns whether this node's server answers, and a switchover has parked it.
    pub async fn is_parked(&self, driver: &dyn Store) -> bool {
        self.query_status(driver, &self.name).await.is_some_and(|own| own.follows == Some(parking_address()))
    }

    pub fn is_fenced(&self, transaction: &Transaction) -> bool {
        transaction.authority().is_some()
            && self.driver.as_ref().is_some_and(|driver| driver.fencing().is_some())
    }

    /// Returns whether an observation of the servers, made at this uptime, is still recent enough to justify a stop or a change of
    /// roles.
    pub fn is_within_lease(&self, observed_at: Duration) -> bool {
        self.clock.uptime().saturating_sub(observed_at) < TIMERS.lease
    }
}

/// Returns the node that `address` belongs to, either as its server's address or as a link to that server.
pub fn node_at(config: &Config, address: &StoreAddress) -> Option<PeerName> {
    if let Some(peer) = config.peer_at(address) {
        return Some(peer.id.clone());
    }
    let mut inbound = config.links.iter().filter(|link| !link.bus && link.to == LinkTarget::Store);
    let is_own = config.node.store.as_ref() == Some(address)
        || inbound.any(|link| StoreAddress::from(link.listen) == *address);
    is_own.then(|| config.node.id.clone())
}

/// Returns whether `release` matches `expected`. A release without a patch level matches any patch level.
pub fn is_release(release: &Release, expected: &Release) -> bool {
    release.belongs_to(expected) || expected.belongs_to(release)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use segue_core::Protocol;
    use segue_redis::Redis;

    use super::*;

    #[test]
    fn a_followed_address_is_that_of_a_store_or_of_a_link_to_it() {
        let text = "[node]\nid = \"n1\"\nprotocol = \"redis\"\nstore = \"127.0.0.1:6401\"\n\
            [[peer]]\nid = \"n2\"\nstore = \"127.0.0.1:6402\"\ndial = \"127.0.0.1:7402\"\n\
            [[link]]\nlisten = \"127.0.0.1:7401\"\nto = \"store\"\n";
        let redis: &dyn Protocol = &Redis;
        let config = Config::parse(Path::new("segue.toml"), text, &[redis.into()]).unwrap();
        let found = [6402, 7402, 6401, 7401, 6403].map(|port: u16| {
            let address = std::net::SocketAddr::from(([127, 0, 0, 1], port));
            node_at(&config, &address.into()).map(|node| node.to_string())
        });
        assert_eq!(
            found.each_ref().map(Option::as_deref),
            [Some("n2"), Some("n2"), Some("n1"), Some("n1"), None]
        );
    }
}
