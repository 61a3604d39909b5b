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
/// Maximum length of each list in a report, which is sent every second. The node's own checks and probes have the whole lists.
const LISTED_MAX: usize = 32;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Host {
    pub addresses: Vec<IpAddr>,
    pub floating: Vec<IpAddr>,
    /// The services that stop with the server, and that are meant to run all the time.
    pub dependents: Vec<String>,
    /// The sidecar's links to the master.
    pub links: Vec<Port>,
    /// Number of clients that the sidecar carries. To its server, they look like clients on its own host.
    pub carried: usize,
    /// Number of floating addresses and services that didn't fit into the report.
    pub omitted: usize,
}

impl Host {
    pub async fn observe(config: &Config, clients: &dyn Clients) -> Self {
        let pid = clients.own_process_id().await;
        let dependents = spawn_blocking(move || {
            let mut units = Unit::with_main_process(pid?, &services())?.dependents().ok()?;
            units.retain(|unit| !unit.is_job());
            Some(units)
        });
        let names = dependents.await.into_iter().flatten().flatten().map(|unit| unit.0);
        let links = config.links.iter().filter(|link| link.to == LinkTarget::Master);
        let own = match &config.node.store {
            Some(store) => resolve(store).await.ok(),
            None => None,
        };
        Self {
            addresses: addresses::all(),
            floating: own.into_iter().flat_map(|own| addresses::floating(own.ip())).collect(),
            dependents: names.filter(|name| name.ends_with(".service")).collect(),
            links: links.map(|link| Port { address: link.listen, tls: link.tls }).collect(),
            carried: 0,
            omitted: 0,
        }
    }

    fn shortened(mut self) -> Self {
        self.omitted =
            self.floating.len().saturating_sub(LISTED_MAX) + self.dependents.len().saturating_sub(LISTED_MAX);
        self.addresses.truncate(LISTED_MAX);
        self.floating.truncate(LISTED_MAX);
        self.dependents.truncate(LISTED_MAX);
        self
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
        let signs = Some((services(), addresses::all(), config.links.clone(), has_server));
        if signs != known && !is_changing {
            *agent.host.lock() = Some(Host::observe(&config, clients).await.shortened());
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
    pub(crate) async fn hosts(&self, clients: &dyn Clients) -> BTreeMap<PeerName, Host> {
        let mut hosts = self.reported_hosts();
        hosts.insert(self.node.clone(), self.with_carried(Host::observe(&self.config(), clients).await));
        hosts
    }

    pub(crate) fn reported_hosts(&self) -> BTreeMap<PeerName, Host> {
        self.supplements()
            .into_iter()
            .filter_map(|(node, supplement)| Some((node, supplement.host?)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_counts_what_it_omits() {
        for (units, omitted) in [(LISTED_MAX, 0), (LISTED_MAX + 1, 1)] {
            let host =
                Host { dependents: vec!["shop.service".to_owned(); units], ..Host::default() }.shortened();
            assert_eq!((host.dependents.len(), host.omitted), (LISTED_MAX, omitted));
        }
    }
}
