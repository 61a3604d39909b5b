//! Writes through the routes while nodes are changing, and records what happens in the agreed state.

use std::{collections::BTreeSet, net::SocketAddr, pin::pin, sync::Arc, time::Duration};

use futures_util::{
    FutureExt, StreamExt,
    future::{join, select},
    stream::FuturesUnordered,
};
use parking_lot::Mutex;
use segue_api::{
    cause_code::CauseCode,
    routes::{Outlook, PROBE_PERIOD_MS, Port, Probed, Route, RouteKind},
};
use segue_base::{net::transparent, tls::Keys};
use segue_config::StoreAddress;
use segue_core::PeerName;
use segue_store::clients::{Clients, Endpoint, Writer};
use segue_upgrade::{
    compat::Feature,
    roles::TIMERS,
    state::proposal::Proposal,
    transaction::{Phase, Transaction},
};

use super::{
    gaps::{Gaps, is_news},
    survey::store_of,
};
use crate::{PERIOD, mesh::Mesh, node::Node};

const WRITE_PERIOD: Duration = Duration::from_millis(PROBE_PERIOD_MS);
/// Interval for a unit, and for a route that has never worked or is only watched for its recovery.
const SLOW_PERIOD: Duration = Duration::from_millis(250);
/// A timer that is this late shows that the sidecar was frozen.
const FROZEN_AFTER: Duration = Duration::from_secs(1);

pub async fn run(node: &Node, mesh: &Mesh) {
    let Some(clients) = node.clients() else { return };
    let mut states = mesh.states();
    let mut probes = FuturesUnordered::new();
    let mut watched = BTreeSet::new();
    loop {
        let state = states.borrow_and_update().clone();
        if let Some(transaction) =
            state.running().filter(|running| mesh.is_current() && running.phase != Phase::Preflight)
        {
            for route in
                routes(transaction).filter(|route| shares_shard(transaction, &route.node, &node.name))
            {
                let key = (transaction.id, route.node.clone(), route.way.clone());
                if watched.insert(key.clone()) {
                    let probe =
                        Probe { node, mesh, clients, transaction: transaction.id, route: route.clone() };
                    probes.push(probe.run().map(move |()| key));
                }
            }
        }
        tokio::select! {
            biased;
            Some(key) = probes.next() => {
                watched.remove(&key);
            }
            is_running = mesh.next_round(&mut states) => if !is_running { return },
        }
    }
}

pub(super) fn routes(transaction: &Transaction) -> impl Iterator<Item = &Route> {
    let facts = if transaction.waives(CauseCode::PROBE) { None } else { transaction.facts() };
    facts.into_iter().flat_map(|facts| facts.routes()).filter(|route| route.outlook != Outlook::NoDiscovery)
}

fn shares_shard(transaction: &Transaction, one: &PeerName, other: &PeerName) -> bool {
    transaction.topology.shard_of(one) == transaction.topology.shard_of(other)
}

/// Returns the node that probes a route: another one if the route can be reached from there.
fn prober<'a>(route: &'a Route, transaction: &'a Transaction) -> &'a PeerName {
    let is_remote = match &route.way {
        RouteKind::Master | RouteKind::Floating(_) => true,
        RouteKind::Address(port) => !port.address.ip().is_loopback(),
        RouteKind::Nearby(_) | RouteKind::Socket(_) | RouteKind::Link(_) | RouteKind::Unit(_) => false,
    };
    let is_peer = |node: &&PeerName| **node != route.node && shares_shard(transaction, node, &route.node);
    if is_remote { transaction.nodes.keys().find(is_peer).unwrap_or(&route.node) } else { &route.node }
}

fn is_changing_nodes(transaction: &Transaction) -> bool {
    let is_rolling = matches!(transaction.phase, Phase::Rolling { .. } | Phase::RollingBack { .. });
    is_rolling && (transaction.paused.is_none() || !transaction.pending.is_empty())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Duty {
    Measure,
    /// No node is changing, but the route is broken.
    AwaitRecovery,
    Rest,
    Over,
}

struct Probe<'a> {
    node: &'a Node,
    mesh: &'a Mesh,
    clients: &'a dyn Clients,
    transaction: u64,
    route: Route,
}

impl Probe<'_> {
    async fn run(self) {
        let mut states = self.mesh.states();
        let mut is_first = true;
        loop {
            let mut recorded = self.recorded().unwrap_or_default();
            let duty = self.duty(&recorded);
            // An earlier process of this sidecar has begun the measurement.
            recorded.is_incomplete |=
                std::mem::take(&mut is_first) && duty == Duty::Measure && recorded.has_worked;
            match duty {
                Duty::Over => return,
                Duty::Rest => {
                    self.node.clock.timeout(PERIOD, states.changed()).await;
                }
                Duty::Measure | Duty::AwaitRecovery => self.watch(recorded).await,
            }
            // Once the transaction is over, a broken route is watched only for a limited time.
            if self.mesh.state().running().is_none() {
                return;
            }
            self.node.clock.sleep(WRITE_PERIOD).await;
        }
    }

    fn recorded(&self) -> Option<Probed> {
        let state = self.mesh.state();
        let transaction = state.transaction.as_ref().filter(|latest| latest.id == self.transaction)?;
        let routes = transaction.facts()?.routes.get(&self.route.node)?;
        Some(routes.iter().find(|route| route.way == self.route.way)?.probed.clone())
    }

    fn duty(&self, probed: &Probed) -> Duty {
        let state = self.mesh.state();
        let is_wanted =
            |transaction: &&Transaction| !transaction.waives(CauseCode::PROBE) && self.recorded().is_some();
        match state.transaction.as_ref().filter(is_wanted) {
            None => Duty::Over,
            Some(transaction) if *prober(&self.route, transaction) != self.node.name => Duty::Rest,
            Some(transaction) if is_changing_nodes(transaction) => Duty::Measure,
            Some(_) if (Route { probed: probed.clone(), ..self.route.clone() }).is_broken() => {
                Duty::AwaitRecovery
            }
            Some(_) => Duty::Rest,
        }
    }

    /// Probes the route until there is nothing left to watch.
    async fn watch(&self, mut probed: Probed) {
        // An operator may have stopped a unit since nodes were last changing.
        probed.has_worked &= !self.route.way.is_unit() || probed.failure.is_some();
        let keys = self.keys().await;
        let gaps = Mutex::new(Gaps::new(probed, self.node.clock.now()));
        let beside = join(self.discount_absences(&gaps), self.keep_recording(&gaps));
        select(pin!(beside), pin!(self.keep_writing(&gaps, keys))).await;
        let last = self.storable(gaps.into_inner().probed);
        if self
            .recorded()
            .is_some_and(|recorded| is_news(&last, &recorded) || last.failure.is_some() && last != recorded)
        {
            self.propose(last).await;
        }
    }

    async fn keep_writing(&self, gaps: &Mutex<Gaps>, mut keys: Option<Arc<Keys>>) {
        let clock = &self.node.clock;
        let detects_losses =
            self.route.way == RouteKind::Master && self.mesh.rules().has(Feature::LightProbes);
        let mut writer = self.clients.writer(detects_losses);
        let mut running_at = clock.now();
        while clock.since(running_at) < TIMERS.aftercare {
            let began_at = clock.now();
            let result = self.try_once(&mut *writer, &mut keys).await;
            let is_ok = result.is_ok();
            let probed = {
                let mut gaps = gaps.lock();
                gaps.record(result.map_err(|why| self.node.config().hide_secrets(&why)), clock.now());
                gaps.probed.lost_writes += writer.take_lost();
                gaps.probed.clone()
            };
            let period = match self.duty(&probed) {
                Duty::Measure if probed.has_worked && !self.route.way.is_unit() => WRITE_PERIOD,
                Duty::Measure | Duty::AwaitRecovery => SLOW_PERIOD,
                // The last step may have broken it just now.
                Duty::Rest if !is_ok && probed.failure.is_none() => WRITE_PERIOD,
                Duty::Rest | Duty::Over => break,
            };
            if self.mesh.state().running().is_some() {
                running_at = clock.now();
            }
            clock.sleep(period.saturating_sub(clock.since(began_at))).await;
        }
        writer.clean_up().await;
    }

    async fn try_once(
        &self,
        writer: &mut (dyn Writer + '_),
        keys: &mut Option<Arc<Keys>>,
    ) -> Result<(), String> {
        let endpoint = match &self.route.way {
            RouteKind::Unit(name) if self.node.host.running_services().contains(name) => return Ok(()),
            RouteKind::Unit(_) => return Err("it is not running".to_owned()),
            RouteKind::Master => Endpoint::Master(self.candidates()),
            RouteKind::Socket(path) => Endpoint::Socket(path.into()),
            RouteKind::Address(port)
            | RouteKind::Floating(port)
            | RouteKind::Nearby(port)
            | RouteKind::Link(port) => {
                if port.tls && keys.is_none() {
                    self.node.clock.sleep(TIMERS.grace).await;
                    *keys = Some(self.keys().await.ok_or("the sidecar has no TLS files")?);
                }
                let server = store_of(&self.node.config(), &self.route.node)
                    .cloned()
                    .ok_or("the node is not in the config")?;
                Endpoint::Port { server, address: dialable(port).into(), keys: keys.clone() }
            }
        };
        writer.write(&endpoint).await.map_err(|error| error.to_string())
    }

    async fn keys(&self) -> Option<Arc<Keys>> {
        match &self.route.way {
            RouteKind::Address(port)
            | RouteKind::Floating(port)
            | RouteKind::Nearby(port)
            | RouteKind::Link(port)
                if port.tls =>
            {
                self.node.host.client_keys(&self.node.config(), self.clients).await
            }
            _ => None,
        }
    }

    /// Returns the servers to which a client would be led. Outside a cluster, any other master may be a stale one.
    fn candidates(&self) -> Vec<StoreAddress> {
        let state = self.mesh.state();
        let config = self.node.config();
        let Some(transaction) = &state.transaction else { return Vec::new() };
        let node = &self.route.node;
        let mut nodes = Vec::from_iter(transaction.topology.master_of(node));
        nodes.extend(transaction.unfinished().filter_map(|action| action.new_master.as_ref()));
        if transaction.topology.has_shards() {
            nodes.extend(transaction.nodes.keys());
        }
        nodes.retain(|other| shares_shard(transaction, other, node));
        nodes.into_iter().filter_map(|node| store_of(&config, node).cloned()).collect()
    }

    async fn discount_absences(&self, gaps: &Mutex<Gaps>) {
        let clock = &self.node.clock;
        loop {
            let slept_at = clock.now();
            clock.sleep(WRITE_PERIOD).await;
            if clock.since(slept_at) >= FROZEN_AFTER {
                gaps.lock().restart(clock.now());
            }
            if self.is_cut_off() && gaps.lock().probed.failure.is_some() {
                gaps.lock().discard(clock.now());
            }
        }
    }

    /// Returns whether this host reaches no other sidecar, so that its failures on another node's route say nothing about others.
    fn is_cut_off(&self) -> bool {
        let mesh = self.mesh.status();
        let is_alone = mesh.members.iter().all(|member| member.name == self.node.name || !member.reachable);
        self.route.node != self.node.name && mesh.leader.is_none() && is_alone
    }

    /// Runs beside the writes, because a proposal waits for as long as the mesh has no leader.
    async fn keep_recording(&self, gaps: &Mutex<Gaps>) {
        loop {
            self.node.clock.sleep(WRITE_PERIOD).await;
            let probed = self.storable(gaps.lock().probed.clone());
            if self.recorded().is_some_and(|recorded| is_news(&probed, &recorded)) {
                self.propose(probed).await;
            }
        }
    }

    /// Omits what an older sidecar in the mesh couldn't store.
    fn storable(&self, mut probed: Probed) -> Probed {
        probed.is_incomplete &= self.mesh.rules().has(Feature::LightProbes);
        probed
    }

    async fn propose(&self, probed: Probed) {
        let Route { node, way, .. } = self.route.clone();
        let entry = Proposal::Probed { transaction: self.transaction, node, way, probed };
        if self.mesh.propose(entry).await.is_err() {
            self.node.clock.sleep(SLOW_PERIOD).await;
        }
    }
}

/// A link may listen on a wildcard address.
fn dialable(&Port { address, .. }: &Port) -> SocketAddr {
    if address.ip().is_unspecified() {
        SocketAddr::new(transparent::loopback(address.is_ipv6()), address.port())
    } else {
        address
    }
}
