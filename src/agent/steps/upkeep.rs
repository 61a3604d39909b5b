//! Enlarges the server's replication backlog while other nodes restart, remembers its settings, and cleans up after the upgrade.

use std::time::{Duration, Instant};

use segue_config::Config;
use segue_core::PeerName;
use segue_hosts::helper::{Event, Request, Task};
use segue_store::{
    cause::DriverError,
    failure::MemoryLimit,
    upkeep::{Settings, Upkeep},
};
use segue_upgrade::transaction::{Phase, Transaction};

use super::old_store::OldStore;
use crate::{
    environment::host::Host,
    mesh::{
        Mesh,
        report::{NodeReport, StoreReport},
    },
    node::Node,
    roles::RETRY_PERIOD,
};

/// Interval between two readings of the settings that a rollback restores if the server has failed.
const SETTINGS_PERIOD: Duration = Duration::from_secs(5);

/// The memory limit, whether the log is off, and the signs of new files. Outdated settings could then lose data, so a change has them
/// read at once.
type VitalSettings = (Option<MemoryLimit>, bool, [u64; 3]);

/// Estimates the recent peak growth rate of the replication stream.
#[derive(Default)]
struct WriteRate {
    bytes_per_s: u64,
    /// The rate in the previous sample. A peak must last for two samples to count, because a replica's offset jumps while it
    /// catches up.
    last_bytes_per_s: Option<u64>,
    /// The time, replication ID and offset of the last sample.
    last: Option<(Instant, String, u64)>,
}

impl WriteRate {
    fn sample(&mut self, report: &NodeReport, now: Instant) {
        let Some(store) =
            report.store.as_ref().filter(|store| store.error.is_none() && (store.is_master || store.link_up))
        else {
            self.last = None;
            return;
        };
        if let Some((at, _, offset)) = self.last.as_ref().filter(|(_, id, _)| *id == store.replication_id) {
            let seconds = now.duration_since(*at).as_secs();
            if seconds == 0 {
                return;
            }
            let rate = store.offset.saturating_sub(*offset) / seconds;
            let lasting = self.last_bytes_per_s.replace(rate).map_or(rate, |last| last.min(rate));
            self.bytes_per_s = lasting.max(self.bytes_per_s - self.bytes_per_s / 64);
        }
        self.last = Some((now, store.replication_id.clone(), store.offset));
    }
}

/// State of the background task that sizes the replication backlog and cleans up after an upgrade.
struct Keeper<'a> {
    node: &'a Node,
    mesh: &'a Mesh,
    upkeep: &'a dyn Upkeep,
    rate: WriteRate,
    /// The time of the last failed attempt to write the server's role to its config files.
    failed_at: Option<Instant>,
    /// When the settings were last read, and what the polls showed of them then.
    settings_read: Option<(Instant, Option<VitalSettings>)>,
    /// The ID of the last upgrade whose cleanup is complete.
    completed: Option<u64>,
}

pub(crate) async fn run(node: &Node, mesh: &Mesh) {
    let Some(upkeep) = node.upkeep() else { return };
    let mut states = mesh.states();
    let mut keeper = Keeper {
        node,
        mesh,
        upkeep,
        rate: WriteRate::default(),
        failed_at: None,
        settings_read: None,
        completed: None,
    };
    while mesh.next_round(&mut states).await {
        keeper.poll().await;
    }
}

impl Keeper<'_> {
    async fn poll(&mut self) {
        let state = self.mesh.state();
        let Some(report) = self.mesh.own_report.borrow().clone() else { return };
        self.rate.sample(&report, self.node.clock.now());
        let Some(transaction) = &state.transaction else { return };
        let Some(store) = report.store.as_ref().filter(|store| store.error.is_none()) else { return };
        // During a restart, the report may be of the previous process, so the step that catches up does this.
        let is_synced = (store.link_up || store.is_master) && !transaction.is_changing(&self.node.name);
        if is_synced || transaction.phase.is_over() {
            let _retried_at_the_next_poll = self.upkeep.allow_promotion().await;
        }
        if self.upkeep.end_tolerance().await == Ok(true) && transaction.phase.is_over() {
            self.correct_files().await;
        }
        if !self.mesh.is_current()
            || transaction.is_changing(&self.node.name)
            || self.completed == Some(transaction.id)
        {
            return;
        }

        self.remember_settings(transaction).await;
        if let Err(error) = self.size_backlog(transaction, store.is_master).await
            && let Some(unsaid) = self.node.log_allowed("backlog")
        {
            tracing::warn!(%error, unsaid, "cannot resize the replication backlog; a restarted replica may need a full sync");
        }
        if matches!(transaction.phase, Phase::Failed { .. }) {
            OldStore::remove(&self.node.config().state.dir, transaction.id);
            self.completed = Some(transaction.id);
        } else if transaction.phase.is_over() && is_role_stable(transaction, &self.node.name, store) {
            self.complete(transaction).await;
        }
    }

    async fn remember_settings(&mut self, transaction: &Transaction) {
        let Node { clock, polled_settings, .. } = self.node;
        let vital =
            self.upkeep.last_known().map(|known| (known.memory_limit, known.is_log_off, known.file_signs));
        let is_outdated = |(at, then): &(Instant, _)| *then != vital || clock.since(*at) >= SETTINGS_PERIOD;
        if transaction.phase.is_over() {
            *polled_settings.lock() = None;
        } else if self.settings_read.as_ref().is_none_or(is_outdated) {
            self.settings_read = Some((clock.now(), vital));
            if let Ok(settings) = self.upkeep.settings().await {
                *polled_settings.lock() = Some(settings);
            }
        }
    }

    /// Enlarges the replication backlog while nodes are being restarted, and restores its size once they are done. Every node
    /// does this, because any of them may become master.
    async fn size_backlog(&self, transaction: &Transaction, is_master: bool) -> Result<(), DriverError> {
        let (upkeep, bytes_per_s) = (self.upkeep, self.rate.bytes_per_s);
        if !matches!(transaction.phase, Phase::Rolling { .. } | Phase::RollingBack { .. }) {
            return upkeep.release_backlog().await;
        }
        let is_calm = !is_master || !transaction.nodes.keys().any(|node| transaction.keeps_down(node));
        let is_ignored = self
            .node
            .config()
            .upgrade
            .iter()
            .flat_map(|upgrade| &upgrade.ignore_settings)
            .any(|name| name == "repl-backlog-size");
        if !is_ignored && let Some(bytes) = upkeep.reserve_backlog(bytes_per_s, is_calm).await? {
            tracing::info!(
                bytes,
                bytes_per_s,
                "the replication backlog is enlarged until all nodes have restarted"
            );
        }
        Ok(())
    }

    /// Removes a temporary setting that a `CONFIG REWRITE` may have saved. In an upgrade, its cleanup does that.
    async fn correct_files(&self) {
        let config = self.node.config();
        let corrected = match config.upgrade.as_ref().and_then(|upgrade| upgrade.host.as_ref()) {
            Some(helper) => {
                self.node
                    .host
                    .run_task(helper, Request::outside_upgrade(Task::PersistRole, None), &mut drop)
                    .await
            }
            None => self.upkeep.persist_role(&Settings::new()).await.map_err(|error| error.to_string()),
        };
        if let Err(error) = corrected {
            tracing::warn!(error, "check that the server's config file still stops writes when a save fails");
        }
    }

    async fn complete(&mut self, transaction: &Transaction) {
        if self.failed_at.is_some_and(|at| self.node.clock.since(at) < RETRY_PERIOD) {
            return;
        }
        match clean_up(self.node, transaction).await {
            Ok(()) => self.completed = Some(transaction.id),
            Err(error) => {
                tracing::warn!(error, "the server may come back in another role when it restarts");
                self.failed_at = Some(self.node.clock.now());
            }
        }
    }
}

/// Returns whether the server is a master or a connected replica, and no switchover or role correction is about to change that.
fn is_role_stable(transaction: &Transaction, node: &PeerName, store: &StoreReport) -> bool {
    let is_switching = transaction.is_moving_master() || transaction.is_held(node);
    let is_working = store.is_master || store.link_up;
    !is_switching && is_working
}

/// Cleans up after an upgrade: persists the server's role to its config files, and deletes the data that was kept for a rollback.
/// `transaction` is the upgrade's ID, or 0 to match any upgrade.
///
/// # Errors
/// A message for the operator.
pub async fn finish(
    host: &dyn Host,
    config: &Config,
    upkeep: &dyn Upkeep,
    transaction: u64,
) -> Result<(), String> {
    upkeep.release_backlog().await.map_err(|error| error.to_string())?;
    match config.upgrade.as_ref().and_then(|upgrade| upgrade.host.as_ref()) {
        Some(helper) => {
            let mut log = |event| {
                if let Event::Note(note) = event {
                    tracing::info!(note, "the upgrade is being completed on this host");
                }
            };
            host.run_task(
                helper,
                Request { transaction, ..Request::outside_upgrade(Task::Finish, None) },
                &mut log,
            )
            .await
        }
        None => {
            let before =
                OldStore::read(&config.state.dir, transaction).map(OldStore::settings_before_upgrade);
            upkeep.persist_role(&before.unwrap_or_default()).await.map_err(|error| error.to_string())
        }
    }
}

/// Runs [`finish`], unless it has already run for this transaction.
pub(crate) async fn clean_up(node: &Node, transaction: &Transaction) -> Result<(), String> {
    let config = node.config();
    let is_open = OldStore::read(&config.state.dir, transaction.id).is_some_and(|old| old.version.is_some());
    if is_open && let Some(upkeep) = node.upkeep() {
        if node.saves_roles() {
            finish(&*node.host, &config, upkeep, transaction.id).await?;
        } else {
            upkeep.release_backlog().await.map_err(|error| error.to_string())?;
        }
        OldStore::remove(&config.state.dir, transaction.id);
    }
    Ok(())
}
