//! What only a node's own sidecar can see of its routes. It is published with the node's status report, for plans.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use segue_api::routes::Port;
use segue_config::{Config, LinkTarget};
use segue_core::PeerName;
use segue_store::clients::Clients;
use segue_upgrade::topology::SMALL_NODES_MAX;

use super::Routes;
use crate::{environment::host::Host, mesh::supplement::HostReport};

const LOOK_PERIOD: Duration = Duration::from_secs(2);
/// Maximum length of each list in a report, which is sent every second. The node's own checks and probes have the whole lists.
const LISTED_MAX: usize = 32;

pub async fn observe_host(host: &dyn Host, config: &Config, clients: &dyn Clients) -> HostReport {
    let mut report = HostReport { addresses: host.addresses(), ..HostReport::default() };
    if let Some(pid) = clients.own_process_id().await {
        report.dependents = host.dependent_services(pid, services(host)).await;
    }
    if let Some(store) = &config.node.store
        && let Ok(own) = host.resolve(store).await
    {
        report.floating = host.floating_addresses(own.ip());
    }
    let links = config.links.iter().filter(|link| link.to == LinkTarget::Master);
    report.links = links.map(|link| Port { address: link.listen, tls: link.tls }).collect();
    report
}

fn shortened(mut report: HostReport) -> HostReport {
    report.omitted =
        report.floating.len().saturating_sub(LISTED_MAX) + report.dependents.len().saturating_sub(LISTED_MAX);
    report.addresses.truncate(LISTED_MAX);
    report.floating.truncate(LISTED_MAX);
    report.dependents.truncate(LISTED_MAX);
    report
}

/// Lists the running services, except those that come and go with each step or login.
fn services(host: &dyn Host) -> BTreeSet<String> {
    let mut running = host.running_services();
    running
        .retain(|name| !["segue-", "user@", "user-runtime-dir@"].iter().any(|start| name.starts_with(start)));
    running
}

impl Routes {
    /// Observes the host again whenever its services, its addresses or the config have changed.
    pub async fn watch_host(&self) {
        let Self { node, mesh, .. } = self;
        if node.config().peers.len() >= SMALL_NODES_MAX {
            return;
        }
        let Some(clients) = node.clients() else { return };
        let mut known = None;
        loop {
            let config = node.config();
            let has_server = mesh
                .own_report
                .borrow()
                .iter()
                .flat_map(|report| &report.store)
                .any(|store| store.error.is_none());
            let is_changing = mesh.state().running().is_some_and(|running| running.is_changing(&node.name));
            let inputs =
                Some((services(&*node.host), node.host.addresses(), config.links.clone(), has_server));
            if inputs != known && !is_changing {
                *self.own_host.lock() = Some(shortened(observe_host(&*node.host, &config, clients).await));
                node.poll_now.notify_one();
                known = inputs;
            }
            node.clock.sleep(LOOK_PERIOD).await;
        }
    }

    pub fn own_host(&self) -> Option<HostReport> {
        self.own_host.lock().clone()
    }

    pub(crate) fn with_carried(&self, host: HostReport) -> HostReport {
        HostReport { carried: self.node.relay.carried_clients(), ..host }
    }

    /// Returns this host as it is now, and the others as they have reported.
    pub(crate) async fn hosts(&self, clients: &dyn Clients) -> BTreeMap<PeerName, HostReport> {
        let mut hosts = self.reported_hosts();
        hosts.insert(
            self.node.name.clone(),
            self.with_carried(observe_host(&*self.node.host, &self.node.config(), clients).await),
        );
        hosts
    }

    pub(crate) fn reported_hosts(&self) -> BTreeMap<PeerName, HostReport> {
        self.mesh
            .supplements()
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
            let host = shortened(HostReport {
                dependents: vec!["shop.service".to_owned(); units],
                ..HostReport::default()
            });
            assert_eq!((host.dependents.len(), host.omitted), (LISTED_MAX, omitted));
        }
    }
}
