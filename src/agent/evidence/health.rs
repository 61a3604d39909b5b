//! Watches this node's upgraded server for crashes and failing commands. It uses the readings that other tasks take anyway.

use std::{collections::BTreeSet, path::PathBuf, sync::Arc};

use futures_util::future::join_all;
use parking_lot::Mutex;
use segue_api::health::{Comparison, FailingCommand, Health, ProcessEnd};
use segue_base::atomic_file;
use segue_core::PeerName;
use segue_store::{failure::Presence, health::ServerProcess, upkeep::Upkeep};
use segue_upgrade::{
    health::{HealthReport, commands::CommandWatch, runs_on_trial, supersedes},
    roles::TIMERS,
    rollback::{queries::RepairQueries, repairs::ServerOutage},
    state::{EntryResponse, proposal::Proposal},
    steps::Generation,
    transaction::Transaction,
};
use serde::{Deserialize, Serialize};

use super::{record_file, server_log};
use crate::{mesh::Mesh, node::Node};

const FILE: &str = "upgrade-health.json";
/// Each comparison is a log entry, so the next one is due once the observed time has grown by a tenth, or by this much.
const COMPARISON_AGE_S_MAX: u64 = 300;

pub(crate) struct HealthWatch {
    node: Arc<Node>,
    mesh: Arc<Mesh>,
    record: Mutex<Option<HealthRecord>>,
}

/// What has to survive the sidecar's restart.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct HealthRecord {
    transaction: u64,
    commands: CommandWatch,
    /// The last process of the upgraded server that has answered, unless its end has been reported.
    process: Option<WatchedProcess>,
    /// The run ID of the last process whose end has been reported.
    ended_run: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct WatchedProcess {
    process: ServerProcess,
    boot_id: Option<String>,
    /// Whether its log has been searched while the server was down.
    #[serde(skip)]
    was_examined: bool,
}

/// One round of the task, with the transaction as it was when the round began.
struct Round<'a> {
    watch: &'a HealthWatch,
    upkeep: &'a dyn Upkeep,
    transaction: &'a Transaction,
    agreed: &'a Health,
}

impl HealthWatch {
    pub fn new(node: &Arc<Node>, mesh: &Arc<Mesh>) -> Self {
        Self { node: node.clone(), mesh: mesh.clone(), record: Mutex::default() }
    }

    /// Records the totals of this node's server, and of one with the other role, because a switchover may exchange them.
    pub async fn take_baseline(&self, transaction: &Transaction) {
        let Self { node, .. } = self;
        let Some(upkeep) = node.upkeep().filter(|_| health_of(transaction).is_some()) else { return };
        let topology = &transaction.topology;
        let is_counterpart = |other: &&PeerName| {
            topology.shard_of(other) == topology.shard_of(&node.name)
                && topology.is_master(other) != topology.is_master(&node.name)
        };
        let servers = [Some(&node.name), topology.members.keys().find(is_counterpart)];
        let old = servers.into_iter().flatten().filter(|name| transaction.original(name) == Generation::Old);
        let read = async |name: &PeerName| {
            let read = node.clock.timeout(TIMERS.grace, upkeep.workload(node.store_of(name).as_ref())).await;
            read?
                .inspect_err(
                    |error| tracing::warn!(%error, node = &**name, "its commands can't be compared later"),
                )
                .ok()
        };
        let baselines = join_all(old.map(&read)).await.into_iter().flatten().collect();
        self.change(transaction, |record| record.commands = CommandWatch::new(baselines));
        self.save();
    }

    pub async fn run(&self) {
        let Some(upkeep) = self.node.upkeep() else { return };
        let mut states = self.mesh.states();
        while self.mesh.next_round(&mut states).await {
            let state = self.mesh.state();
            let running = state.running().filter(|_| self.mesh.is_current());
            let Some((transaction, agreed)) =
                running.and_then(|running| Some((running, health_of(running)?)))
            else {
                continue;
            };
            if !runs_on_trial(transaction, &self.node.name) {
                if self.change(transaction, |record| record.process.take()).is_some() {
                    self.save();
                }
                continue;
            }
            let round = Round { watch: self, upkeep, transaction, agreed };
            round.watch_process().await;
            round.watch_commands().await;
        }
    }

    /// Gives access to a transaction's record, which is read from its file the first time.
    fn change<T>(&self, transaction: &Transaction, change: impl FnOnce(&mut HealthRecord) -> T) -> T {
        let is_current = |record: &HealthRecord| record.transaction == transaction.id;
        let mut record = self.record.lock();
        record.take_if(|record| !is_current(record));
        change(record.get_or_insert_with(|| {
            let saved = atomic_file::read_json_or_log(
                &self.file(),
                "the server's commands aren't compared in this upgrade",
            );
            saved
                .filter(is_current)
                .unwrap_or_else(|| HealthRecord { transaction: transaction.id, ..HealthRecord::default() })
        }))
    }

    fn save(&self) {
        let record = self.record.lock().clone();
        record_file::save(&self.node, FILE, &record);
    }

    fn file(&self) -> PathBuf {
        self.node.config().state.dir.join(FILE)
    }
}

impl Round<'_> {
    async fn watch_process(&self) {
        let Self { watch, upkeep, transaction, .. } = self;
        let (watched, ended_run) =
            watch.change(transaction, |record| (record.process.clone(), record.ended_run.clone()));
        let latest = upkeep.last_process().filter(|latest| ended_run.as_ref() != Some(&latest.run));
        let Some(watched) = watched else {
            if let Some(process) = latest {
                let watched =
                    WatchedProcess { process, boot_id: watch.node.host.boot_id(), was_examined: false };
                watch.change(transaction, |record| record.process = Some(watched));
                watch.save();
            }
            return;
        };
        let end = match latest.filter(|latest| latest.run != watched.process.run) {
            Some(_) if watched.boot_id != watch.node.host.boot_id() => Some(ProcessEnd::Rebooted),
            // In a container, the log's lines of both have the same ID.
            Some(next) if next.pid == watched.process.pid => Some(ProcessEnd::Unknown),
            Some(_) => Some(self.logged_end(&watched.process).await),
            None => self.crash_without_restart(&watched).await,
        };
        let (Some(end), run) = (end, watched.process.run) else { return };
        if self.report(HealthReport::Ended { run: run.clone(), end }).await {
            watch.change(transaction, |record| (record.process, record.ended_run) = (None, Some(run)));
            watch.save();
        }
    }

    /// Looks once in the log of a server that stays down. One that was killed, as for lack of memory, has left no report there.
    async fn crash_without_restart(&self, watched: &WatchedProcess) -> Option<ProcessEnd> {
        let Self { watch, upkeep, transaction, .. } = self;
        if watched.was_examined || transaction.outage_of(&watch.node.name) != Some(ServerOutage::Down) {
            return None;
        }
        // The recorded outage may be that of an earlier process.
        if upkeep.presence().await != Presence::Gone {
            return None;
        }
        watch.change(transaction, |record| {
            record.process = Some(WatchedProcess { was_examined: true, ..watched.clone() })
        });
        let end = self.logged_end(&watched.process).await;
        let is_crash = match end {
            // A power failure leaves no report either.
            ProcessEnd::Crashed { signal } => {
                signal.is_some() || watched.boot_id == watch.node.host.boot_id()
            }
            ProcessEnd::ShutDown | ProcessEnd::Rebooted | ProcessEnd::Unknown => false,
        };
        is_crash.then_some(end)
    }

    async fn logged_end(&self, process: &ServerProcess) -> ProcessEnd {
        server_log::end_of(&self.watch.node, self.upkeep, self.transaction, process.pid).await.end
    }

    async fn watch_commands(&self) {
        let Self { watch, transaction, agreed, .. } = self;
        let Some(reading) = self.upkeep.take_workload() else { return };
        let name = &watch.node.name;
        let at_ms = watch.node.clock.uptime().as_millis().try_into().unwrap_or(u64::MAX);
        let judged = watch.change(transaction, |record| {
            let commands = &mut record.commands;
            commands.observe(reading, at_ms).then(|| (commands.failing(), commands.comparison(name)))
        });
        let Some((failing, comparison)) = judged else { return };

        let has_changed = names(&failing) != names(agreed.failing.get(name).map_or(&[], Vec::as_slice));
        let comparison = comparison.filter(|own| has_changed || is_due(own, agreed.comparison.as_ref()));
        if has_changed || comparison.is_some() {
            watch.save();
        }
        if let Some(comparison) = comparison {
            self.report(HealthReport::Compared(Box::new(comparison))).await;
        }
        if has_changed {
            self.report(HealthReport::Failing(failing)).await;
        }
    }

    /// Returns whether the mesh has recorded the report.
    async fn report(&self, report: HealthReport) -> bool {
        let HealthWatch { node, mesh, .. } = self.watch;
        let proposal = Proposal::Health { transaction: self.transaction.id, node: node.name.clone(), report };
        mesh.propose(proposal).await == Ok(EntryResponse::Done)
    }
}

fn health_of(transaction: &Transaction) -> Option<&Health> {
    transaction.facts()?.health.as_ref()
}

fn names(commands: &[FailingCommand]) -> BTreeSet<&str> {
    commands.iter().map(|command| &*command.name).collect()
}

/// Returns whether this node's comparison is worth a log entry.
fn is_due(own: &Comparison, recorded: Option<&Comparison>) -> bool {
    let is_recent = |recorded: &Comparison| {
        let age_s_max = (recorded.after.seconds / 10).min(COMPARISON_AGE_S_MAX);
        recorded.is_master == own.is_master && own.after.seconds.abs_diff(recorded.after.seconds) < age_s_max
    };
    supersedes(own, recorded) && !recorded.is_some_and(is_recent)
}
