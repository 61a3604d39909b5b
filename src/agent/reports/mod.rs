//! Status reports: polls this node's server, reports to the leader, and registers changes in the agreed state.

pub mod loss_counter;
pub(crate) mod problems;
pub(crate) mod refused_writes;
pub(crate) mod traffic;

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use bytes::Bytes;
use segue_core::PeerName;
use segue_store::{
    control::Store,
    driver::{Manager, StoreStatus},
};
use segue_upgrade::{
    format,
    roles::TIMERS,
    state::{Entry, EntryResponse, NodeRecord, State},
};

use crate::{
    Agent, PERIOD,
    evidence::rehearsal,
    mesh::{
        report::{IDLE_PERIOD, NodeReport, StoreReport},
        supplement::{Supplement, Supplemented},
    },
    roles,
};
use loss_counter::Count;

/// Minimum interval between registrations that only change the node's in-sync flag. Without it, a node hovering around the lag
/// limit would add a log entry every second.
const REGISTER_PERIOD: Duration = Duration::from_secs(5);
/// Poll interval for a server that is down during an upgrade. It is short because a server that comes back as a second master
/// accepts writes until a poll detects it.
const RETURN_PERIOD: Duration = Duration::from_millis(20);

/// Polls this node's server once a second and publishes the status report.
pub async fn report_loop(agent: Arc<Agent>) {
    let mut last_store = StoreReport::default();
    let mut published: Option<(Arc<NodeReport>, Instant)> = None;
    let mut published_supplement = Supplement::default();
    loop {
        agent.note_changes();

        let report = agent.poll(&last_store).await;
        if let Some(store) = &report.store {
            last_store = store.clone();
        }
        let report = Arc::new(report);
        let mut supplement = agent.own_supplement();
        let has_changed = supplement != published_supplement
            || published
                .as_ref()
                .is_none_or(|(before, _)| report.differs_from(before, agent.lag_bytes_max()));
        let is_due = published.as_ref().is_none_or(|(_, at)| agent.clock.since(*at) >= IDLE_PERIOD);
        // Without a master, nobody can wait for the next idle report.
        let is_urgent = agent.state().running().is_some() || agent.role_report.lock().is_urgent;
        if is_urgent || has_changed || is_due {
            published_supplement.clone_from(&supplement);
            supplement.host = supplement.host.map(|host| agent.with_carried(host));
            match serde_json::to_vec(&Supplemented { report: &report, supplement }) {
                Ok(body) if has_changed => agent.consensus.publish_changed_report(Bytes::from(body)),
                Ok(body) => agent.consensus.publish_report(Bytes::from(body)),
                Err(error) => {
                    tracing::error!(%error, "the status report of this node can't be written as JSON")
                }
            }
            published = Some((report.clone(), agent.clock.now()));
        }
        agent.own_report.send_replace(Some(report.clone()));

        if let (Some(driver), Some(store)) = (&agent.driver, &report.store) {
            let refuses_writes = store.is_master && agent.refuses_writes(&**driver).await;
            if !(refuses_writes && agent.is_switching_over()) {
                agent.refuses_writes.send_replace(refuses_writes);
            }
            let shard = agent.shards.of(&agent.node).map(|(number, _)| number);
            agent.metrics.observe_store(store, refuses_writes, shard, &driver.managers().known());
        }
        let _woken = agent.clock.timeout(PERIOD, agent.poll_now.notified()).await;
    }
}

/// Wakes [`report_loop`] as soon as a server that was down responds again.
pub async fn watch_store(agent: Arc<Agent>) {
    let Some(driver) = &agent.driver else { return };
    loop {
        while !matches!(
            agent.clock.timeout(TIMERS.probe, driver.status()).await,
            Some(Ok(StoreStatus { loading: false, .. }))
        ) {
            let is_upgrading = agent.state().running().is_some();
            agent.clock.sleep(if is_upgrading { RETURN_PERIOD } else { PERIOD }).await;
        }
        agent.poll_now.notify_one();
        driver.wait_until_down().await;
        agent.clock.sleep(RETURN_PERIOD).await;
    }
}

/// Registers this node in the agreed state at startup, and again whenever its agreed record is out of date.
pub async fn register_loop(agent: Arc<Agent>) {
    let mut reports = agent.own_report.subscribe();
    let mut registered_at = None;
    while reports.changed().await.is_ok() {
        let Some(report) = reports.borrow_and_update().clone() else { continue };
        let record = agent.record(&report);
        // Compares with the agreed record, because a proposal that timed out may still take effect, even after a later one.
        let is_agreed = |(agreed, at): (&NodeRecord, Instant)| {
            let with_new_sync = NodeRecord { in_sync: record.in_sync, ..agreed.clone() };
            *agreed == record || with_new_sync == record && agent.clock.since(at) < REGISTER_PERIOD
        };
        if agent.state().nodes.get(&agent.node).zip(registered_at).is_some_and(is_agreed) {
            continue;
        }
        if agent.propose(Entry::Register(record)).await == Ok(EntryResponse::Done) {
            // The state known here includes an entry of this process now.
            if !agent.is_current.swap(true, Relaxed) {
                agent.poll_now.notify_one();
            }
            registered_at = Some(agent.clock.now());
        }
    }
}

impl Agent {
    /// Polls the server and builds a new status report.
    async fn poll(&self, last_store: &StoreReport) -> NodeReport {
        let state = self.state();
        let [Count { transaction, count: losses }, Count { count: rollback_only, .. }] =
            self.count_losses(&state);
        let (store, status) = match &self.driver {
            Some(driver) => {
                let (store, status) = self.poll_store(&**driver, &state, last_store).await;
                if status.is_some() {
                    self.shards.update(&**driver, &self.stores()).await;
                }
                (Some(store), status)
            }
            None => (None, None),
        };
        let sidecar = format::own_version();
        let follows = status.as_ref().and_then(|status| self.followed_node(status));
        let problems = self.problems(status.as_ref());
        let ended_circle = self.role_report.lock().has_ended_ring;
        let lacking = self.environment.lacking();
        // Whoever asks this node for it gets a line in the log if the file is unreadable.
        let rehearsal = rehearsal::read(&self.config().state.dir).ok().flatten();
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
    pub(crate) fn count_losses(&self, state: &State) -> [Count; 2] {
        let transaction = state.transaction.as_ref();
        let id = transaction.map_or(0, |transaction| transaction.id);
        let topology = transaction.map(|transaction| &transaction.topology);
        let agreed =
            [topology.map(|topology| &topology.losses), topology.map(|topology| &topology.rollback_only)];
        let agreed = agreed.map(|counts| Count {
            transaction: id,
            count: counts.and_then(|counts| counts.get(&self.node)).copied().unwrap_or_default(),
        });
        let count = self.losses.since(self.is_current().then_some(agreed), self.environment.data_totals());
        if let Err(error) = self.losses.persist()
            && let Some(unsaid) = self.log_allowed("losses")
        {
            tracing::error!(%error, unsaid,
                "the number of losses since the upgrade began can't be saved: a restart of the sidecar would lose it");
        }
        count
    }

    /// Returns whether this node's server, which must be a master, is rejecting writes. The reason is logged because the metrics
    /// don't include it.
    async fn refuses_writes(&self, driver: &dyn Store) -> bool {
        let asked = self.clock.timeout(TIMERS.probe, driver.write_refusal()).await;
        let Some(reason) = asked.and_then(Result::ok).flatten() else { return false };
        if !self.is_switching_over()
            && let Some(unsaid) = self.log_allowed("writes refused")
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
        let config = self.config();
        let report = StoreReport {
            address: config.node.store.as_ref().map_or_else(String::new, ToString::to_string),
            number: config.node.number,
            ..last.clone()
        };
        let at = self.clock.uptime();
        let mut servers = BTreeMap::new();
        let mut master = None;
        // The master is asked first, so that this node's server does not seem to be behind when it is not.
        if let Some(peer) = self.master_of(state).and_then(|master| config.peer(&master)) {
            master =
                self.clock.timeout(TIMERS.probe, driver.status_of(&peer.store)).await.and_then(Result::ok);
            servers.insert(peer.id.clone(), master.clone());
        }
        let own = self.clock.timeout(TIMERS.probe, driver.status()).await;
        let answer = own.clone().and_then(Result::ok);
        servers.insert(self.node.clone(), answer.inspect(|own| self.switchovers.observe(own)));
        self.polls.send_replace(self.view(state, at, (servers, roles::heard(driver)), false));
        match own {
            None => {
                let error = format!("no answer within {:?}", TIMERS.probe);
                (StoreReport { error: Some(error), ..report }, None)
            }
            Some(Err(error)) => (StoreReport { error: Some(error.to_string()), ..report }, None),
            Some(Ok(status)) => {
                let report = StoreReport {
                    error: None,
                    release: self.release_of(&status).map(|release| release.to_string()),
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

    /// Returns the master that this node's server should replicate from: the one in the running transaction, or otherwise the
    /// registered one.
    fn master_of(&self, state: &State) -> Option<PeerName> {
        let registered = || {
            let mut masters = state.nodes.values().filter(|node| node.master == Some(true));
            masters.next().map(|node| node.node.clone())
        };
        match state.running() {
            Some(running) => running.topology.master_of(&self.node).cloned(),
            None => self.shards.of(&self.node).map(|(_, master)| master).or_else(registered),
        }
    }

    fn record(&self, report: &NodeReport) -> NodeRecord {
        let store = report.store.as_ref();
        let mut release = store.and_then(|store| store.release.clone());
        if release.is_none() && self.environment.rejects_login(&self.node) {
            // Links rely on the last known release until the login works again.
            release = self.state().nodes.get(&self.node).and_then(|agreed| agreed.release.clone());
        }
        NodeRecord {
            node: self.node.clone(),
            store: store.map(|store| store.address.clone()),
            release,
            master: store.filter(|store| store.error.is_none()).map(|store| store.is_master),
            in_sync: store.is_some_and(|store| store.is_in_sync(self.lag_bytes_max())),
            number: store.and_then(|store| store.number),
            sidecar: report.sidecar.clone(),
        }
    }
}

/// Returns the highest epoch among the managers (such as Sentinel groups) that consider this node's server the master.
fn appointed(managers: &[Manager]) -> Option<u64> {
    managers.iter().filter(|manager| manager.names_own_store).map(|manager| manager.epoch).max()
}
