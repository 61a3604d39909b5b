//! Discovers replicas outside the deployment while an upgrade is running.
//!
//! With `[intercept] include`, unlisted hosts connect to a server directly, so an old replica on such a host would receive a
//! newer master's snapshot untranslated. Each sidecar therefore extends its interception rules to every host that replicates from
//! its own server or from its master.

use std::{collections::BTreeSet, net::SocketAddr, sync::Arc};

use segue_api::upgrade::NodeProblem;
use segue_core::PeerName;
use segue_store::upkeep::Upkeep;

use crate::{Agent, PERIOD};

pub async fn run(agent: Arc<Agent>) {
    let Some(upkeep) = agent.upkeep() else { return };
    loop {
        agent.clock.sleep(PERIOD).await;
        let state = agent.state();
        let Some(running) = state.running() else {
            agent.outside_replicas.lock().clear();
            continue;
        };
        let master = running.topology.master_of(&agent.node).filter(|master| **master != agent.node);
        agent.find_outside_replicas(upkeep, master).await;
    }
}

impl Agent {
    async fn find_outside_replicas(&self, upkeep: &dyn Upkeep, master: Option<&PeerName>) {
        let own = upkeep.outside_replicas(None).await;
        let of_master = match master.and_then(|master| self.store_of(master)) {
            Some(master) => upkeep.outside_replicas(Some(&master)).await,
            None => Vec::new(),
        };
        // Behind a sidecar that hides their addresses, only the relay knows the replicas. It names one that is no peer by its address.
        let links = self.environment.replication_status().links.into_iter();
        let relayed = links.filter_map(|link| link.replica?.parse::<SocketAddr>().ok());
        *self.outside_replicas.lock() =
            own.iter().copied().chain(relayed).map(|address| address.to_string()).collect();

        let hosts: BTreeSet<_> = own.iter().chain(&of_master).map(SocketAddr::ip).collect();
        if hosts.is_empty() {
            return;
        }
        let config = self.config();
        let included =
            tokio::task::spawn_blocking(move || segue_intercept::replicas::include(&config, &hosts));
        match included.await {
            Ok(Ok(added)) if !added.is_empty() => {
                tracing::info!(
                    ?added,
                    "connections from these hosts are intercepted too, because they have a replica"
                );
            }
            Ok(Err(error)) if self.log_allowed("outside replicas").is_some() => {
                tracing::warn!(%error, "a replica outside the deployment can't be intercepted, and gets no translation");
            }
            _ => {}
        }
    }

    pub(crate) fn outside_replica_notices(&self) -> Vec<NodeProblem> {
        let notice = |address: &String| NodeProblem {
            reason: NodeProblem::OUTSIDE_REPLICA.to_owned(),
            peer: Some(address.clone()),
            detail: format!(
                "{address} replicates from {}, but is outside the deployment, so Segue doesn't upgrade it",
                self.node
            ),
        };
        self.outside_replicas.lock().iter().map(notice).collect()
    }
}
