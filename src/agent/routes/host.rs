//! What only a node's own sidecar can see of its routes. It is published with the node's status report, for plans.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};

use segue_api::routes::Port;
use segue_config::{Config, LinkTarget};
use segue_core::PeerName;
use segue_hosts::{
    addresses,
    systemd::{Unit, running_services},
};
use segue_store::clients::Clients;
use segue_upgrade::topology::SMALL_NODES_MAX;
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;

use super::survey::resolve;
use crate::Agent;

const LOOK_PERIOD: Duration = Duration::from_secs(2);
/// Maximum length of each list, because a report is sent every second.
const LISTED_MAX: usize = 32;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Host {
    pub addresses: Vec<IpAddr>,
    pub floating: Vec<IpAddr>,
    /// The services that stop with the server.
    pub dependents: Vec<String>,
    /// The sidecar's links to the master.
    pub links: Vec<Port>,
    /// Number of clients that the sidecar carries. To its server, they look like clients on its own host.
    pub carried: usize,
    /// The setting `return_master`, on which the fixed address depends.
    pub returns_master: bool,
}

/// A status report, which can't gain a field, with the description of its host.
#[derive(Serialize, Deserialize)]
pub struct WithHost<T> {
    #[serde(flatten)]
    pub report: T,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host: Option<Host>,
}

impl Host {
    pub async fn observe(config: &Config, clients: &dyn Clients) -> Self {
        let pid = clients.own_process_id().await;
        let dependents =
            spawn_blocking(move || Unit::with_main_process(pid?, &services())?.dependents().ok());
        let names = dependents.await.into_iter().flatten().flatten().map(|unit| unit.0);
        let links = config.links.iter().filter(|link| link.to == LinkTarget::Master);
        let own = match &config.node.store {
            Some(store) => resolve(store).await.ok(),
            None => None,
        };
        Self {
            addresses: addresses::all().into_iter().take(LISTED_MAX).collect(),
            floating: own
                .into_iter()
                .flat_map(|own| addresses::floating(own.ip()))
                .take(LISTED_MAX)
                .collect(),
            dependents: names.filter(|name| name.ends_with(".service")).take(LISTED_MAX).collect(),
            links: links.map(|link| Port { address: link.listen, tls: link.tls }).collect(),
            carried: 0,
            returns_master: config.upgrade.as_ref().is_some_and(|upgrade| upgrade.return_master),
        }
    }
}

/// Lists the running services, except those that come and go with each step or login.
fn services() -> BTreeSet<String> {
    let mut running = running_services();
    running
        .retain(|name| !["segue-", "user@", "user-runtime-dir@"].iter().any(|start| name.starts_with(start)));
    running
}

/// Observes the host again whenever its services, its addresses or the config have changed.
pub async fn run(agent: Arc<Agent>) {
    let Some(clients) = agent.clients().filter(|_| agent.config().peers.len() < SMALL_NODES_MAX) else {
        return;
    };
    let mut known = None;
    loop {
        let config = agent.config();
        let has_server = agent
            .own_report
            .borrow()
            .iter()
            .flat_map(|report| &report.store)
            .any(|store| store.error.is_none());
        let is_changing = agent.state().running().is_some_and(|running| running.is_changing(&agent.node));
        let returns_master = config.upgrade.as_ref().map(|upgrade| upgrade.return_master);
        let signs = Some((services(), addresses::all(), config.links.clone(), returns_master, has_server));
        if signs != known && !is_changing {
            *agent.host.lock() = Some(Host::observe(&config, clients).await);
            agent.poll_now.notify_one();
            known = signs;
        }
        agent.clock.sleep(LOOK_PERIOD).await;
    }
}

impl Agent {
    pub(crate) fn with_carried(&self, host: Host) -> Host {
        Host { carried: self.environment.carried_clients(), ..host }
    }

    /// Returns this host as it is now, and the others as they have reported.
    pub(super) async fn hosts(&self, clients: &dyn Clients) -> BTreeMap<PeerName, Host> {
        let mut hosts = self.reported_hosts();
        hosts.insert(self.node.clone(), self.with_carried(Host::observe(&self.config(), clients).await));
        hosts
    }

    pub(crate) fn reported_hosts(&self) -> BTreeMap<PeerName, Host> {
        let mut hosts = BTreeMap::new();
        for raw in self.consensus.reports().iter() {
            if let Ok(WithHost { report: (), host: Some(host) }) = serde_json::from_slice(&raw.body) {
                hosts.insert(raw.node.clone(), host);
            }
        }
        hosts
    }
}
