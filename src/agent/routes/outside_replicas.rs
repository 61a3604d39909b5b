//! Discovers replicas outside the deployment while an upgrade is running.
//!
//! With `[intercept] include`, unlisted hosts connect to a server directly, so an old replica on such a host would receive a
//! newer master's snapshot untranslated. Each sidecar therefore extends its interception rules to every host that replicates from
//! its own server or from its master.

use std::{collections::BTreeSet, net::SocketAddr, sync::Arc};

use parking_lot::Mutex;
use segue_api::upgrade::NodeProblem;
use segue_core::PeerName;
use segue_store::upkeep::Upkeep;

use crate::{PERIOD, mesh::Mesh, node::Node};

pub(crate) struct OutsideReplicas {
    node: Arc<Node>,
    mesh: Arc<Mesh>,
    /// The addresses of those that replicate from this node's server.
    addresses: Mutex<BTreeSet<String>>,
}

impl OutsideReplicas {
    pub fn new(node: &Arc<Node>, mesh: &Arc<Mesh>) -> Self {
        Self { node: node.clone(), mesh: mesh.clone(), addresses: Mutex::default() }
    }

    pub async fn run(&self) {
        let Some(upkeep) = self.node.upkeep() else { return };
        loop {
            self.node.clock.sleep(PERIOD).await;
            let state = self.mesh.state();
            let Some(running) = state.running() else {
                self.addresses.lock().clear();
                continue;
            };
            let master =
                running.topology.master_of(&self.node.name).filter(|master| **master != self.node.name);
            self.find(upkeep, master).await;
        }
    }

    async fn find(&self, upkeep: &dyn Upkeep, master: Option<&PeerName>) {
        let own = upkeep.outside_replicas(None).await;
        let of_master = match master.and_then(|master| self.node.store_of(master)) {
            Some(master) => upkeep.outside_replicas(Some(&master)).await,
            None => Vec::new(),
        };
        // Behind a sidecar that hides their addresses, only the relay knows the replicas. It names one that is no peer by its address.
        let links = self.node.relay.replication_status().links.into_iter();
        let relayed = links.filter_map(|link| link.replica?.parse::<SocketAddr>().ok());
        *self.addresses.lock() =
            own.iter().copied().chain(relayed).map(|address| address.to_string()).collect();

        let hosts: BTreeSet<_> = own.iter().chain(&of_master).map(SocketAddr::ip).collect();
        if hosts.is_empty() {
            return;
        }
        match self.node.host.intercept_replicas(self.node.config(), hosts).await {
            Ok(added) if !added.is_empty() => {
                tracing::info!(
                    ?added,
                    "connections from these hosts are intercepted too, because they have a replica"
                );
            }
            Err(error) if self.node.log_allowed("outside replicas").is_some() => {
                tracing::warn!(%error, "a replica outside the deployment can't be intercepted, and gets no translation");
            }
            _ => {}
        }
    }

    pub(crate) fn notices(&self) -> Vec<NodeProblem> {
        let notice = |address: &String| NodeProblem {
            reason: NodeProblem::OUTSIDE_REPLICA.to_owned(),
            peer: Some(address.clone()),
            detail: format!(
                "{address} replicates from {}, but is outside the deployment, so Segue doesn't upgrade it",
                self.node.name
            ),
        };
        self.addresses.lock().iter().map(notice).collect()
    }
}
