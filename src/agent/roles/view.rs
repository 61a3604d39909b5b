//! Observes the servers and their managers, for a decision on their roles.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::future::{OptionFuture, join, join_all};
use segue_core::PeerName;
use segue_store::{
    control::Store,
    driver::StoreStatus,
    switchover::{Verdict, parking_address},
};
use segue_upgrade::{
    roles::{Manager, Server, TIMERS, View},
    rollback::{queries::RepairQueries, revival::RevivalPart},
    state::State,
};

use super::{Result, Roles, Statuses, outdated};
use crate::node::node_at;

impl Roles {
    /// Queries the state of every server, and which one the managers (such as Sentinels) consider the master. If `only` is set,
    /// just that node's server and this node's are queried.
    pub(crate) async fn observe(&self, driver: &dyn Store, only: Option<&PeerName>) -> Result<View> {
        let state = self.mesh.state();
        let at = self.node.clock.uptime();
        let nodes: Vec<&PeerName> = match (only, state.running()) {
            (Some(other), _) => vec![&self.node.name, other],
            (None, Some(running)) => running.topology.members.keys().collect(),
            (None, None) => {
                self.mesh.consensus.fetch_reports(None).await;
                state.nodes.values().filter(|node| node.store.is_some()).map(|node| &node.node).collect()
            }
        };
        // A node without a server has left the cluster.
        let nodes =
            nodes.into_iter().filter(|node| **node == self.node.name || self.node.store_of(node).is_some());
        let query = async |node: &PeerName| (node.clone(), self.node.query_status(driver, node).await);
        let verdict = OptionFuture::from(driver.fencing().map(|fencing| fencing.verdict(TIMERS.probe)));
        let (servers, verdict) = join(join_all(nodes.map(&query)), verdict).await;
        let answers = (servers.into_iter().collect(), verdict.unwrap_or_else(|| announced(driver)));
        let mut view = self.view(&state, at, answers, only.is_none()).ok_or_else(outdated)?;
        // Only an election among different histories needs to know how they are related.
        let histories: BTreeSet<_> = view.servers.values().flatten().map(|server| &server.history).collect();
        if histories.len() > 1 && view.serving().next().is_none() {
            let ask = async |(node, server): (&PeerName, &mut Option<Server>)| {
                let (Some(server), store) = (server, self.node.store_of(node)) else { return };
                server.branch_offset = self
                    .node
                    .clock
                    .timeout(TIMERS.probe, driver.branch_offset(store.as_ref()))
                    .await
                    .flatten();
            };
            join_all(view.servers.iter_mut().map(&ask)).await;
        }
        Ok(view)
    }

    /// Builds a [`View`] of the cluster from the servers' and managers' replies in `got`, mapping addresses to nodes. `state` and
    /// the uptime `at` must have been captured before the queries were sent. Returns `None` if no upgrade has ever been started.
    pub(crate) fn view(
        &self,
        state: &State,
        at: Duration,
        got: (Statuses, Option<Verdict>),
        is_complete: bool,
    ) -> Option<View> {
        let transaction = state.transaction.clone()?;
        let config = self.node.config();
        let (answers, verdict) = got;
        // Only a server's own sidecar knows where the addresses of its links lead.
        let reports = (is_complete && transaction.phase.is_over()).then(|| self.mesh.idle_reports());
        let fresh = reports.into_iter().flatten().filter(|received| received.is_fresh);
        let mut sources: BTreeMap<_, _> =
            fresh.map(|received| (received.node, received.report.follows)).collect();
        let own = answers.get(&self.node.name).and_then(Option::as_ref);
        sources.insert(self.node.name.clone(), own.and_then(|own| self.node.followed_node(own)));
        let server = |node: &PeerName, status: &StoreStatus| Server {
            is_master: status.is_master,
            is_parked: !status.is_master && status.follows == Some(parking_address()),
            is_linked: status.link_up,
            is_loading: status.loading,
            follows: sources.get(node).cloned().flatten(),
            history: status.replication_id.clone(),
            offset: status.position().rank(),
            branch_offset: None,
            run: status.run_id.clone(),
        };
        let manager = verdict.as_ref().map(
            |&Verdict { ref master, ref run_id, is_own, epoch, is_busy, is_waiting }| {
                let has_run = |status: &StoreStatus| run_id.is_some() && status.run_id == *run_id;
                let by_run = answers.iter().find(|(_, status)| status.as_ref().is_some_and(has_run));
                let node = by_run.map(|(node, _)| node).or(is_own.then_some(&self.node.name)).cloned();
                // Managers that are left without a candidate may not try again for minutes.
                let is_revived = transaction.part_in_revival(&self.node.name) == Some(RevivalPart::Chosen);
                let is_busy = is_busy && !(is_waiting && is_revived);
                Manager { master: node.or_else(|| node_at(&config, master.as_ref()?)), epoch, is_busy }
            },
        );
        let servers = answers
            .iter()
            .map(|(node, answer)| (node.clone(), answer.as_ref().map(|status| server(node, status))));
        let routes = [self.node.upstream(&transaction), verdict.and_then(|verdict| verdict.master)];
        let possible_successor = own
            .and_then(|own| self.switchovers.successor(&transaction, &self.node.name, own, manager.as_ref()));
        Some(View {
            node: self.node.name.clone(),
            servers: servers.collect(),
            is_complete,
            manager,
            is_fenced: self.node.is_fenced(&transaction),
            is_routed: own.is_some_and(|own| own.follows.is_some() && routes.contains(&own.follows)),
            possible_successor,
            pause_time_max: config.upgrade.as_ref().map_or(Duration::ZERO, |upgrade| upgrade.pause_time_max),
            transaction,
            at,
        })
    }
}

/// Returns the master according to the managers' latest announcements, without querying them.
pub fn announced(driver: &dyn Store) -> Option<Verdict> {
    let newest = driver.managers().known().into_iter().max_by_key(|manager| manager.epoch)?;
    let master = Some(newest.master);
    let is_own = newest.names_own_store;
    Some(Verdict { master, is_own, epoch: newest.epoch, ..Verdict::default() })
}
