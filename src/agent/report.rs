//! Status reports: polls this node's server, reports to the leader, and registers changes in the agreed state.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use bytes::Bytes;
use segue_api::upgrade::{NodeProblem, RehearsalStatus};

use segue_consensus as consensus;
use segue_core::PeerName;
use segue_store::{
    control::Store,
    driver::{Manager, StoreStatus},
    position::Position,
};
use segue_upgrade::{
    format,
    roles::TIMERS,
    state::{Entry, EntryResponse, NodeRecord, State},
};
use serde::{Deserialize, Serialize};

use super::{Agent, PERIOD, loss_counter::Count, rehearsal, roles, traffic::Traffic};

/// Shortest time between two entries that only tell whether the node is in sync, because a node near the limit would
/// otherwise cause an entry every second.
const REGISTER_PERIOD: Duration = Duration::from_secs(5);
/// Time between two polls of a server that is down while an upgrade runs. If it comes back as a second master, it accepts
/// writes until a poll notices it.
const RETURN_PERIOD: Duration = Duration::from_millis(20);

/// Time after which a report is repeated although nothing has changed and no transaction runs. It is long, because an etcd
/// keeps every report.
pub const IDLE_PERIOD: Duration = Duration::from_secs(10);

/// Largest age of a fresh report. Reports come every second, so a node whose report is older counts as unreachable.
pub const REPORT_AGE_MAX: Duration = Duration::from_secs(5);

/// Polls this node's server every second, and publishes the result.
pub async fn report_loop(agent: Arc<Agent>) {
    let mut last_store = StoreReport::default();
    let mut published: Option<(Arc<NodeReport>, Instant)> = None;
    loop {
        agent.note_changes();

        let report = agent.poll(&last_store).await;
        if let Some(store) = &report.store {
            last_store = store.clone();
        }
        let report = Arc::new(report);
        let is_current = |(before, at): &(Arc<NodeReport>, Instant)| {
            agent.clock.since(*at) < IDLE_PERIOD && !report.differs_from(before, agent.lag_bytes_max())
        };
        // Without a master, nobody can wait for the next idle report.
        let is_urgent = agent.state().running().is_some() || agent.role_report.lock().is_urgent;
        if is_urgent || !published.as_ref().is_some_and(is_current) {
            match serde_json::to_vec(&*report) {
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
            let shard = agent.shards.of(&agent.node).map(|(number, _)| number);
            agent.metrics.observe_store(store, refuses_writes, shard, &driver.managers().known());
        }
        let _woken = agent.clock.timeout(PERIOD, agent.poll_now.notified()).await;
    }
}

/// Wakes [`report_loop`] as soon as a server that was down answers again.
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

/// Registers this node in the agreed state at start-up, and whenever the agreed record differs from its own.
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
    /// Returns a new report.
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

    /// Returns the losses of this node since the transaction began, and those among them that only a rollback causes.
    /// Waits for the disk if there are new ones.
    pub(super) fn count_losses(&self, state: &State) -> [Count; 2] {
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

    /// Returns whether this node's server, which is a master, refuses writes. Logs the reason, which the metrics don't have.
    async fn refuses_writes(&self, driver: &dyn Store) -> bool {
        let asked = self.clock.timeout(TIMERS.probe, driver.write_refusal()).await;
        let Some(reason) = asked.and_then(Result::ok).flatten() else { return false };
        // A sidecar that moves the master's role may block writes by the same settings.
        let is_moving = self.state().running().is_some_and(|running| running.is_moving_master());
        if !is_moving && let Some(unsaid) = self.log_allowed("writes refused") {
            tracing::error!(reason, unsaid, "the server is a master and refuses the writes of its clients");
        }
        true
    }

    /// Returns a report on this node's server. Where the server doesn't answer, the report repeats `last` with the error.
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
        let (at, mut servers, mut master) = (self.clock.uptime(), BTreeMap::new(), None);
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
                    is_reserve: status.is_reserve,
                    hosts_manager: driver.managers().are_on_own_host(),
                    ..report
                };
                (report, Some(status))
            }
        }
    }

    /// Returns the node that this one's server is to replicate from: the transaction's master, or the registered one
    /// while no transaction runs.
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
        NodeRecord {
            node: self.node.clone(),
            store: store.map(|store| store.address.clone()),
            release: store.and_then(|store| store.release.clone()),
            master: store.filter(|store| store.error.is_none()).map(|store| store.is_master),
            in_sync: store.is_some_and(|store| store.is_in_sync(self.lag_bytes_max())),
            number: store.and_then(|store| store.number),
            sidecar: report.sidecar.clone(),
        }
    }
}

/// Returns the newest decision by which a manager has made this node's server master.
fn appointed(managers: &[Manager]) -> Option<u64> {
    managers.iter().filter(|manager| manager.names_own_store).map(|manager| manager.epoch).max()
}

/// The status report that a sidecar sends to the leader, in JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// Version of the sidecar.
    pub sidecar: String,
    /// `None` for a witness.
    pub store: Option<StoreReport>,
    /// Transaction since whose beginning `losses` are counted.
    pub transaction: u64,
    pub losses: u64,
    /// The part of `losses` that only a rollback causes, because upgraded nodes have the content.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub rollback_only: u64,
    /// Node that the server replicates from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub follows: Option<PeerName>,
    /// True for a while after the server has become master because the servers had followed each other.
    #[serde(default, skip_serializing_if = "is_false")]
    pub ended_circle: bool,
    /// Problems that only this sidecar can see.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<NodeProblem>,
    /// Peers on whose links content was omitted for an older server.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lacking: Vec<PeerName>,
    /// The last rehearsal on this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rehearsal: Option<RehearsalStatus>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traffic: Option<Traffic>,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

fn is_false(flag: &bool) -> bool {
    !flag
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreReport {
    /// Address at which clients reach the server.
    pub address: String,
    pub number: Option<u32>,
    /// Reason why the server didn't answer. All fields from `release` on are older then.
    #[serde(rename = "silent")]
    pub error: Option<String>,
    pub release: Option<String>,
    #[serde(rename = "master")]
    pub is_master: bool,
    #[serde(rename = "linked")]
    pub link_up: bool,
    pub loading: bool,
    pub offset: u64,
    #[serde(rename = "history")]
    pub replication_id: String,
    /// Distance to the master's offset, if the two can be compared.
    pub behind_bytes: Option<u64>,
    /// The newest decision by which a manager has made this server master; see [`Manager::epoch`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub appointed: Option<u64>,
    /// True if operators have excluded the server from becoming master.
    #[serde(default, skip_serializing_if = "is_false", rename = "reserve")]
    pub is_reserve: bool,
    /// True if a part of a manager runs on the server's host.
    #[serde(default, skip_serializing_if = "is_false")]
    pub hosts_manager: bool,
}

impl StoreReport {
    #[must_use]
    pub fn position(&self) -> Position<'_> {
        Position::new(&self.replication_id, self.offset)
    }

    /// Returns whether the server has everything that its master has, except for at most `lag_bytes_max` bytes.
    pub fn is_in_sync(&self, lag_bytes_max: u64) -> bool {
        let follows = self.link_up && self.behind_bytes.is_none_or(|behind| behind <= lag_bytes_max);
        self.error.is_none() && !self.loading && (self.is_master || follows)
    }
}

impl NodeReport {
    /// Returns whether the server got in or out of sync since `before`, or anything but its offsets has changed.
    pub fn differs_from(&self, before: &Self, lag_bytes_max: u64) -> bool {
        let is_in_sync = |report: &Self| report.store.as_ref().map(|store| store.is_in_sync(lag_bytes_max));
        let without_offsets = |report: &Self| {
            let store = report.store.as_ref().map(|store| StoreReport {
                offset: 0,
                behind_bytes: None,
                ..store.clone()
            });
            let traffic = report.traffic.clone().map(|traffic| Traffic { at_ms: 0, ..traffic });
            Self { store, traffic, ..report.clone() }
        };
        is_in_sync(self) != is_in_sync(before) || without_offsets(self) != without_offsets(before)
    }
}

/// A node's report as the leader has received it.
pub struct ReceivedReport {
    pub node: PeerName,
    pub report: NodeReport,
    pub age: Duration,
    /// True if the report is new enough to rely on.
    pub is_fresh: bool,
}

impl ReceivedReport {
    /// Parses a report. Returns `None` if it can't be read, as one of another release.
    pub fn parse(raw: &consensus::RawReport, age_max: Duration) -> Option<Self> {
        let report = serde_json::from_slice(&raw.body).ok()?;
        Some(Self { node: raw.node.clone(), report, age: raw.age, is_fresh: raw.age <= age_max })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_offsets_alone_are_no_difference() {
        let store = StoreReport { link_up: true, offset: 1, behind_bytes: Some(0), ..StoreReport::default() };
        let before = NodeReport { store: Some(store.clone()), ..NodeReport::default() };
        let differs =
            |store| NodeReport { store: Some(store), ..NodeReport::default() }.differs_from(&before, 100);
        assert!(!differs(StoreReport { offset: 9, behind_bytes: Some(100), ..store.clone() }));
        assert!(differs(StoreReport { behind_bytes: Some(101), ..store.clone() }));
        assert!(differs(StoreReport { link_up: false, ..store.clone() }));
        assert!(differs(StoreReport { error: Some("refused".to_owned()), ..store }));
        assert!(NodeReport { losses: 1, ..before.clone() }.differs_from(&before, 100));
    }

    /// The leader may run an earlier release.
    #[test]
    fn a_report_keeps_the_form_of_format_1() {
        for sent in [
            r#"{"sidecar":"0.1.0","store":{"address":"127.0.0.1:6379","number":2,"silent":"refused","release":"redis-6.0.16","master":false,"linked":true,"loading":false,"offset":4096,"history":"5f1c","behind_bytes":7},"transaction":1,"losses":22}"#,
            r#"{"sidecar":"0.1.0","store":null,"transaction":0,"losses":0}"#,
            r#"{"sidecar":"0.2.0","store":null,"transaction":1,"losses":3,"rollback_only":1}"#,
            r#"{"sidecar":"0.3.0","store":{"address":"127.0.0.1:6379","number":null,"silent":null,"release":"redis-8.0","master":true,"linked":false,"loading":false,"offset":9,"history":"5f1c","behind_bytes":null,"appointed":4,"reserve":true,"hosts_manager":true},"transaction":1,"losses":0,"follows":"n2","ended_circle":true,"problems":[{"reason":"loss","peer":"n3","detail":"refused"}]}"#,
            r#"{"sidecar":"0.3.0","store":null,"transaction":0,"losses":3,"lacking":["n2"],"rehearsal":{"at_ms":1,"release":"redis-6.0","keys":10,"differences":0,"losses":7}}"#,
        ] {
            assert_unchanged(sent);
        }
    }

    fn assert_unchanged(sent: &str) {
        let report: NodeReport = serde_json::from_str(sent).unwrap();
        assert_eq!(serde_json::to_string(&report).unwrap(), sent);
    }

    /// Reports of earlier releases, as their sidecars left them in an etcd.
    #[test]
    fn recorded_reports_are_read() {
        for keys in [
            include_str!("../../tests/compat/format-1/etcd.json"),
            include_str!("../../tests/compat/format-5/etcd.json"),
            include_str!("../../tests/compat/format-6/etcd.json"),
        ] {
            let keys: std::collections::BTreeMap<String, String> = serde_json::from_str(keys).unwrap();
            let reports: Vec<_> = keys.iter().filter(|(key, _)| key.contains("/nodes/")).collect();
            assert_eq!(reports.len(), 3);
            reports.into_iter().for_each(|(_, report)| assert_unchanged(report));
        }
    }
}
