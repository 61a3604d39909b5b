//! Status reports: polls this node's server, reports to the leader, and registers changes in the agreed state.

pub(crate) mod events;
pub mod loss_counter;
mod problems;
mod refused_writes;
mod traffic;

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use segue_core::PeerName;
use segue_store::{
    control::Store,
    driver::{Manager, StoreStatus},
};
use segue_upgrade::{
    compat::{Feature, FormatRules, own_version},
    roles::TIMERS,
    roles::tenure::ServedHistory,
    state::{Entry, EntryResponse, NodeRecord, State, proposal::Proposal},
    transaction::Transaction,
};
use tokio::sync::watch;

use loss_counter::{Count, LossCounters};

use problems::RecentChanges;
use traffic::TallyRecord;
pub(crate) use traffic::add_replication;

use crate::{
    PERIOD,
    evidence::rehearsal,
    mesh::{
        Mesh,
        report::{IDLE_PERIOD, NodeReport, StoreReport},
        supplement::{Supplement, Supplemented},
    },
    metrics::Metrics,
    node::{Node, change::restarts_server, sightings::Expectation},
    roles::{Roles, master_moved::MasterMoved},
    routes::{Routes, outside_replicas::OutsideReplicas},
    translation,
};

/// Minimum interval between registrations that only change the node's in-sync flag. Without it, a node hovering around the lag
/// limit would add a log entry every second.
const REGISTER_PERIOD: Duration = Duration::from_secs(5);
/// Poll interval for a server that is down during an upgrade. It is short because a server that comes back as a second master
/// accepts writes until a poll detects it.
const RETURN_PERIOD: Duration = Duration::from_millis(20);

/// The parts whose findings go into the report.
pub(crate) struct Sources {
    pub roles: Arc<Roles>,
    pub master_moved: Arc<MasterMoved>,
    pub routes: Arc<Routes>,
    pub outside_replicas: Arc<OutsideReplicas>,
    pub losses: Arc<LossCounters>,
}

pub(crate) struct Reporter {
    node: Arc<Node>,
    mesh: Arc<Mesh>,
    sources: Sources,
    metrics: Metrics,
    /// Whether the latest poll found the server refusing writes as a master.
    refuses_writes: watch::Sender<bool>,
    recent: RecentChanges,
    tally: TallyRecord,
}

impl Reporter {
    pub fn new(node: &Arc<Node>, mesh: &Arc<Mesh>, sources: Sources, metrics: Metrics) -> Self {
        Self {
            node: node.clone(),
            mesh: mesh.clone(),
            sources,
            metrics,
            refuses_writes: watch::Sender::new(false),
            recent: RecentChanges::default(),
            tally: TallyRecord::open(&node.config().state.dir),
        }
    }

    /// Polls this node's server once a second and publishes the status report.
    pub async fn run(&self) {
        let mut last_store = StoreReport::default();
        let mut published: Option<(Arc<NodeReport>, Instant)> = None;
        let mut published_supplement = Supplement::default();
        loop {
            self.note_changes();

            let report = self.poll(&last_store).await;
            if let Some(store) = &report.store {
                last_store = store.clone();
            }
            let report = Arc::new(report);
            let mut supplement = self.own_supplement();
            let has_changed = supplement != published_supplement
                || published
                    .as_ref()
                    .is_none_or(|(before, _)| report.differs_from(before, self.node.lag_bytes_max()));
            let is_due = published.as_ref().is_none_or(|(_, at)| self.node.clock.since(*at) >= IDLE_PERIOD);
            // Without a master, nobody can wait for the next idle report.
            let is_urgent =
                self.mesh.state().running().is_some() || self.sources.roles.report.lock().is_urgent;
            if is_urgent || has_changed || is_due {
                published_supplement.clone_from(&supplement);
                supplement.host = supplement.host.map(|host| self.sources.routes.with_carried(host));
                supplement.clock = self.mesh.exchange_clocks();
                match serde_json::to_vec(&Supplemented { report: &report, supplement }) {
                    Ok(body) if has_changed => self.mesh.consensus.publish_changed_report(Bytes::from(body)),
                    Ok(body) => self.mesh.consensus.publish_report(Bytes::from(body)),
                    Err(error) => {
                        tracing::error!(%error, "the status report of this node can't be written as JSON")
                    }
                }
                published = Some((report.clone(), self.node.clock.now()));
            }
            self.mesh.own_report.send_replace(Some(report.clone()));

            if let (Some(driver), Some(store)) = (&self.node.driver, &report.store) {
                let refuses_writes = store.is_master && self.refuses_writes(&**driver).await;
                if !(refuses_writes && self.sources.roles.is_switching_over()) {
                    self.refuses_writes.send_replace(refuses_writes);
                }
                let shard = self.node.shards.of(&self.node.name).map(|(number, _)| number);
                self.metrics.observe_store(store, refuses_writes, shard, &driver.managers().known());
            }
            let _woken = self.node.clock.timeout(PERIOD, self.node.poll_now.notified()).await;
        }
    }

    /// Wakes [`Self::run`] as soon as a server that was down responds again.
    pub async fn watch_server(&self) {
        let Some(driver) = &self.node.driver else { return };
        loop {
            while !matches!(
                self.node.clock.timeout(TIMERS.probe, driver.status()).await,
                Some(Ok(StoreStatus { loading: false, .. }))
            ) {
                let is_upgrading = self.mesh.state().running().is_some();
                self.node.clock.sleep(if is_upgrading { RETURN_PERIOD } else { PERIOD }).await;
            }
            self.node.poll_now.notify_one();
            driver.wait_until_down().await;
            self.node.clock.sleep(RETURN_PERIOD).await;
        }
    }

    /// Registers this node in the agreed state at startup, and again whenever its agreed record is out of date.
    pub async fn register(&self) {
        let mut reports = self.mesh.own_report.subscribe();
        let mut registered_at = None;
        while reports.changed().await.is_ok() {
            let Some(report) = reports.borrow_and_update().clone() else { continue };
            let record = self.record(&report);
            // Compares with the agreed record, because a proposal that timed out may still take effect, even after a later one.
            let is_agreed = |(agreed, at): (&NodeRecord, Instant)| {
                let with_new_sync = NodeRecord { in_sync: record.in_sync, ..agreed.clone() };
                *agreed == record || with_new_sync == record && self.node.clock.since(at) < REGISTER_PERIOD
            };
            let state = self.mesh.state();
            let agreed = state.nodes.get(&self.node.name);
            if agreed.zip(registered_at).is_some_and(is_agreed) {
                continue;
            }
            // Before the first registration, the local copy of the state may be outdated.
            let registration = match agreed.filter(|_| registered_at.is_some() && state.running().is_some()) {
                Some(agreed) => Proposal::Reregister { record, replaces: agreed.release.clone() },
                None => Entry::Register(record).into(),
            };
            match self.mesh.propose(registration).await {
                Ok(EntryResponse::Done) => {
                    if self.mesh.set_current() {
                        self.node.poll_now.notify_one();
                    }
                    registered_at = Some(self.node.clock.now());
                }
                // The node was dropped, but it is running after all.
                Ok(EntryResponse::Stale) => {
                    // Only such a mesh rejects a registration, and the local copy of its state may be outdated.
                    let rules = FormatRules::first_with(Feature::ForgottenNodes);
                    let _retried = self
                        .mesh
                        .propose_under(rules, Proposal::Rejoin { node: self.node.name.clone() })
                        .await;
                }
                Ok(EntryResponse::Rejected(_)) | Err(_) => {}
            }
        }
    }

    /// Records the times in which the master refuses writes. This is a task of its own, because a proposal must not delay the polls.
    pub async fn record_refusals(&self) {
        refused_writes::record(&self.node, &self.mesh, self.refuses_writes.subscribe()).await;
    }

    /// Saves the losses since the last poll, and withdraws the server's metrics.
    pub fn finish(&self) {
        self.metrics.forget_store();
        self.count_losses(&self.mesh.state());
    }

    pub fn own_supplement(&self) -> Supplement {
        Supplement {
            host: self.sources.routes.own_host(),
            settings: translation::own_settings(&self.node, &self.mesh.state()),
            clock: None,
        }
    }

    /// Polls the server and builds a new status report.
    async fn poll(&self, last_store: &StoreReport) -> NodeReport {
        let state = self.mesh.state();
        let [Count { transaction, count: losses }, Count { count: rollback_only, .. }] =
            self.count_losses(&state);
        let (store, status) = match &self.node.driver {
            Some(driver) => {
                let (store, status) = self.poll_store(&**driver, &state, last_store).await;
                if status.is_some() {
                    self.node.shards.update(&**driver, &self.node.stores()).await;
                }
                (Some(store), status)
            }
            None => (None, None),
        };
        let sidecar = own_version();
        let follows = status.as_ref().and_then(|status| self.node.followed_node(status));
        let problems = self.problems(status.as_ref());
        let ended_circle = self.sources.roles.report.lock().has_ended_ring;
        let lacking = self.node.relay.lacking();
        // Whoever asks this node for it gets a line in the log if the file is unreadable.
        let rehearsal = rehearsal::read(&self.node.config().state.dir).ok().flatten();
        NodeReport {
            sidecar,
            store,
            transaction,
            losses,
            rollback_only,
            follows,
            ended_circle,
            problems,
            lacking,
            rehearsal,
            traffic: self.traffic(&state, status.as_ref()),
        }
    }

    /// Returns this node's total and rollback-only loss counts for the current transaction. Blocks on disk I/O if the counts have
    /// changed.
    fn count_losses(&self, state: &State) -> [Count; 2] {
        let transaction = state.transaction.as_ref();
        let id = transaction.map_or(0, |transaction| transaction.id);
        let topology = transaction.map(|transaction| &transaction.topology);
        let agreed =
            [topology.map(|topology| &topology.losses), topology.map(|topology| &topology.rollback_only)];
        let agreed = agreed.map(|counts| Count {
            transaction: id,
            count: counts.and_then(|counts| counts.get(&self.node.name)).copied().unwrap_or_default(),
        });
        let count = self
            .sources
            .losses
            .since(self.mesh.is_current().then_some(agreed), self.node.relay.data_totals());
        if let Err(error) = self.sources.losses.persist()
            && let Some(unsaid) = self.node.log_allowed("losses")
        {
            tracing::error!(%error, unsaid,
                "the number of losses since the upgrade began can't be saved: a restart of the sidecar would lose it");
        }
        count
    }

    /// Returns whether this node's server, which must be a master, is rejecting writes. The reason is logged because the metrics
    /// don't include it.
    async fn refuses_writes(&self, driver: &dyn Store) -> bool {
        let asked = self.node.clock.timeout(TIMERS.probe, driver.write_refusal()).await;
        let Some(reason) = asked.and_then(Result::ok).flatten() else { return false };
        if !self.sources.roles.is_switching_over()
            && let Some(unsaid) = self.node.log_allowed("writes refused")
        {
            tracing::error!(reason, unsaid, "the server is a master and refuses the writes of its clients");
        }
        true
    }

    /// Polls this node's server. If it doesn't respond, the returned report is a copy of `last` with the error set.
    async fn poll_store(
        &self,
        driver: &dyn Store,
        state: &Arc<State>,
        last: &StoreReport,
    ) -> (StoreReport, Option<StoreStatus>) {
        let config = self.node.config();
        let report = StoreReport {
            address: config.node.store.as_ref().map_or_else(String::new, ToString::to_string),
            number: config.node.number,
            ..last.clone()
        };
        let at = self.node.clock.uptime();
        let mut servers = BTreeMap::new();
        let mut master = None;
        // The master is asked first, so that this node's server does not seem to be behind when it is not.
        if let Some(peer) = self.master_of(state).and_then(|master| config.peer(&master)) {
            master = self
                .node
                .clock
                .timeout(TIMERS.probe, driver.status_of(&peer.store))
                .await
                .and_then(Result::ok);
            servers.insert(peer.id.clone(), master.clone());
        }
        let own = self.node.clock.timeout(TIMERS.probe, driver.status()).await;
        servers.insert(self.node.name.clone(), own.clone().and_then(Result::ok));
        self.note_sighting(state, own.as_ref().and_then(|own| own.as_ref().ok()), master.as_ref());
        self.sources.roles.note_poll(driver, state, at, servers);
        match own {
            None => {
                let error = format!("no answer within {:?}", TIMERS.probe);
                (StoreReport { error: Some(error), ..report }, None)
            }
            Some(Err(error)) => (StoreReport { error: Some(error.to_string()), ..report }, None),
            Some(Ok(status)) => {
                let report = StoreReport {
                    error: None,
                    release: self.node.release_of(&status).map(|release| release.to_string()),
                    is_master: status.is_master,
                    link_up: status.link_up,
                    loading: status.loading,
                    offset: status.offset,
                    replication_id: status.replication_id.clone(),
                    behind_bytes: master.and_then(|master| {
                        driver.progress(&status.position(), &master.position()).bytes_behind()
                    }),
                    appointed: appointed(&driver.managers().known()),
                    is_reserve: status.is_reserve || self.lacks_rules(),
                    hosts_manager: driver.managers().are_on_own_host(),
                    ..report
                };
                (report, Some(status))
            }
        }
    }

    fn note_sighting(&self, state: &State, own: Option<&StoreStatus>, master: Option<&StoreStatus>) {
        let name = &self.node.name;
        let expected = state.running().map(|running| Expectation {
            is_master: running.topology.is_master(name),
            is_held: running.is_held(name),
            is_restarting: restarts_server(running, name),
        });
        let mut sightings = self.node.sightings.lock();
        sightings.observe(own, master, expected.unwrap_or_default(), self.node.clock.uptime());
        let Some(running) = state.running() else { return };
        if let Some(served) = served_history(running, name, own, master) {
            sightings.served = Some((running.id, served));
        }
    }

    /// Returns the master that this node's server should replicate from: the one in the running transaction, or otherwise the
    /// registered one.
    fn master_of(&self, state: &State) -> Option<PeerName> {
        let registered = || {
            let mut masters = state.nodes.values().filter(|node| node.master == Some(true));
            masters.next().map(|node| node.node.clone())
        };
        match state.running() {
            Some(running) => running.topology.master_of(&self.node.name).cloned(),
            None => self.node.shards.of(&self.node.name).map(|(_, master)| master).or_else(registered),
        }
    }

    fn record(&self, report: &NodeReport) -> NodeRecord {
        let store = report.store.as_ref();
        let mut release = store.and_then(|store| store.release.clone());
        if release.is_none() && self.node.relay.rejects_login(&self.node.name) {
            // Links rely on the last known release until the login works again.
            release = self.mesh.state().nodes.get(&self.node.name).and_then(|agreed| agreed.release.clone());
        }
        NodeRecord {
            node: self.node.name.clone(),
            store: store.map(|store| store.address.clone()),
            release,
            master: store.filter(|store| store.error.is_none()).map(|store| store.is_master),
            in_sync: store.is_some_and(|store| store.is_in_sync(self.node.lag_bytes_max())),
            number: store.and_then(|store| store.number),
            sidecar: report.sidecar.clone(),
        }
    }
}

/// Returns the highest epoch among the managers (such as Sentinel groups) that consider this node's server the master.
fn appointed(managers: &[Manager]) -> Option<u64> {
    managers.iter().filter(|manager| manager.names_own_store).map(|manager| manager.epoch).max()
}

/// Returns the history of the agreed master while it has that role, if this node is to report that. Replicas do so too, because the
/// master's sidecar may be cut off.
fn served_history(
    running: &Transaction,
    node: &PeerName,
    own: Option<&StoreStatus>,
    of_master: Option<&StoreStatus>,
) -> Option<ServedHistory> {
    let topology = &running.topology;
    let master = topology.master().filter(|_| !topology.has_shards())?;
    let status = if master == node { own } else { of_master.filter(|_| !topology.is_large()) };
    let status = status.filter(|status| status.is_master && !status.loading)?;
    Some(ServedHistory { master_moves: topology.master_moves, history: status.replication_id.clone() })
}
