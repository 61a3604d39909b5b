//! Maintenance that the sidecar performs on its server before and after a restart, regardless of whether hooks or
//! `[upgrade.host]` do the restart.

mod failed_saves;
pub(crate) mod failure;
pub(crate) mod health;
mod hooked_stop;
mod outside_replicas;
mod own_files;
mod readiness;

use std::{
    io,
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
    time::Duration,
};

use async_trait::async_trait;
use futures_util::future::BoxFuture;
use segue_api::{
    assessment::{Counters, Reading, Usage},
    cause_code::CauseCode,
};
use segue_base::{atomic_file, procfs::available_bytes};
use segue_config::StoreAddress;
use segue_core::Release;
use segue_store::{
    cause::StepError,
    control::StartRole,
    dataset::Dataset,
    driver::{ConnectOptions, DriverError},
    finding::Finding,
    switchover::parking_address,
    upkeep::{Activity, Arrival, KeyCount, Restart, Restored, Roles, Settings, Tolerance, Upkeep, Work},
};
use serde::{Deserialize, Serialize};

use crate::{
    RedisDriver, assess,
    connection::{Connection, StoreError, connect, not_yet, pool, reply::ReplyKind},
    files::{ConfigFiles, DataFiles, Word, bytes_of, config_rewrite, path_of, role_file, written_bytes},
    info::Info,
    node::log_tail,
    only_copy::{arrival, kept},
    server::{
        effective::{self, config_command, differences, read_settings},
        replay,
    },
    switchover::{disconnect_from, promotion::COPIED},
};
use failed_saves::STOPS_WRITES;
pub use failure::PersistenceWatch;
pub use outside_replicas::FullSyncs;

const FILE: &str = "upkeep.json";
const BACKLOG: &str = "repl-backlog-size";
/// Reply timeout for a server that is loading data, during which it only responds after every 2 MB.
const BUSY_ANSWER_TIME_MAX: Duration = Duration::from_secs(30);

/// The fixed part of the time that a server needs to save and reload its data. It was measured with `bench/` on a slow host, as
/// were `RESTART_KEYS_PER_S` and `RESTART_BYTES_PER_S`.
const RESTART_TIME_MIN: Duration = Duration::from_secs(1);
const RESTART_KEYS_PER_S: u64 = 800_000;
const RESTART_BYTES_PER_S: u64 = 150 << 20;
/// Safety factor applied to the estimated restart time when sizing the replication backlog. `BACKLOG_TIME_MIN` is added to the
/// result to allow for installing the release.
const BACKLOG_RESTARTS: u32 = 4;
const BACKLOG_TIME_MIN: Duration = Duration::from_secs(60);

/// Changes that the sidecar has made to the running server but not to its config files.
#[derive(Default, Serialize, Deserialize)]
struct Unsaved {
    /// The original `repl-backlog-size`, if the backlog has been enlarged.
    backlog_bytes: Option<u64>,
    /// Whether `masteruser` and `masterauth` were copied from another node.
    has_login: bool,
    /// Whether `stop-writes-on-bgsave-error` has been turned off.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    tolerates_failed_save: bool,
    /// The setting that has been changed so that no manager promotes the server, with its original value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    before_bar: Option<(String, Vec<u8>)>,
}

impl RedisDriver {
    fn unsaved_file(&self) -> PathBuf {
        self.tools.settings.dir().join(FILE)
    }

    fn unsaved(&self) -> Unsaved {
        atomic_file::read_json_or_log(
            &self.unsaved_file(),
            "check repl-backlog-size and stop-writes-on-bgsave-error on the server",
        )
        .unwrap_or_default()
    }

    fn change_unsaved(&self, change: impl FnOnce(&mut Unsaved)) -> Result<(), DriverError> {
        let mut unsaved = self.unsaved();
        change(&mut unsaved);
        let written = atomic_file::write_json(self.tools.settings.dir(), &self.unsaved_file(), &unsaved);
        written.map_err(|error| DriverError::NotYet(format!("cannot write {FILE}: {error}")))
    }

    /// See [`Store::write_role`](segue_store::control::Store::write_role).
    pub(crate) async fn edit_role(&self, role: StartRole<'_>) -> Result<(), DriverError> {
        let mut own = connect(&self.directory.own_options().await?).await?;
        let settings = self.settings().await?;
        let edited = role_file::edit(&mut own, role.expects_master(), &settings, |files| {
            files.set_role(role.master());
            if self.unsaved().has_login {
                role_file::align_login(files, &settings);
            }
        });
        edited.await.map_err(|error| DriverError::Failed(format!("{error:#}")))
    }

    /// See [`Store::rewrite_config`](segue_store::control::Store::rewrite_config).
    pub(crate) async fn rewrite_if_safe(&self) -> Result<(), DriverError> {
        let options = self.directory.own_options().await?;
        let mut own = connect(&options).await?;
        let info = own.info().await.map_err(not_yet(&options))?;
        let files = role_file::read(&info, &self.settings().await?).ok();
        config_rewrite::run(&mut own, files.as_ref()).await.map_err(not_yet(&options))
    }

    /// Opens a connection to this node's server and runs `queries` on it.
    async fn on_own<T>(
        &self,
        queries: impl AsyncFnOnce(Connection) -> Result<T, StoreError>,
    ) -> Result<T, DriverError> {
        let options = self.directory.own_options().await?;
        queries(connect(&options).await?).await.map_err(not_yet(&options))
    }
}

async fn set(server: &mut Connection, name: &str, value: &[u8]) -> Result<(), StoreError> {
    let config = config_command(server).await?;
    effective::set(server, &config, name, value).await
}

#[async_trait]
impl Upkeep for RedisDriver {
    async fn settings(&self) -> Result<Settings, DriverError> {
        let read = async |mut own: Connection| {
            let config = config_command(&mut own).await?;
            read_settings(&mut own, &config).await
        };
        let mut settings = self.on_own(read).await?.0;
        let Unsaved { backlog_bytes, tolerates_failed_save, before_bar, .. } = self.unsaved();
        settings.extend(before_bar);
        settings.extend(backlog_bytes.map(|bytes| (BACKLOG.to_owned(), bytes.to_string().into())));
        settings.extend(tolerates_failed_save.then(|| (STOPS_WRITES.to_owned(), "yes".into())));
        Ok(settings)
    }

    async fn restore(&self, before: &Settings, ignored: &[String]) -> Result<Restored, DriverError> {
        let present = self.settings().await?;
        let changed = differences(before, &present, ignored);
        if changed.is_empty() {
            return Ok(Restored::default());
        }
        let options = self.directory.own_options().await?;
        let mut own = connect(&options).await?;
        for (name, value) in in_safe_order(&changed, &present) {
            // A server that is barred from promotion stays so, and gets this value when that ends.
            if self.unsaved().before_bar.is_some_and(|(barred, _)| barred == *name) {
                self.change_unsaved(|unsaved| unsaved.before_bar = Some((name.clone(), value.clone())))?;
                continue;
            }
            // A refusal shows in the comparison below. But a server that has begun a full sync may only be slow.
            if let Err(error) = set(&mut own, name, value).await
                && matches!(error.reply(), None | Some(ReplyKind::Loading | ReplyKind::Busy))
            {
                return Err(not_yet(&options)(error));
            }
        }
        Ok(restoration(changed, &self.settings().await?, ignored))
    }

    fn log_tail(&self, settings: &Settings) -> Option<String> {
        log_tail(&path_of(settings.get("dir")?).join(path_of(settings.get("logfile")?)))
            .filter(|tail| !tail.is_empty())
    }

    async fn readiness(&self, roles: &Roles<'_>) -> Result<Vec<Finding>, DriverError> {
        readiness::check(self, roles).await
    }

    async fn is_last_resort(&self, roles: &Roles<'_>) -> bool {
        readiness::is_last_resort(self, roles).await
    }

    async fn repair_takeover(&self) -> Result<(), DriverError> {
        self.cluster.repair_takeover().await
    }

    async fn objection_to_start(&self, master: &StoreAddress) -> Result<Option<String>, DriverError> {
        self.cluster.objection_to_start(master).await
    }

    async fn obstacle_to_relief(
        &self,
        master: &StoreAddress,
        ignored: &[String],
        waived: Vec<CauseCode>,
    ) -> Result<Option<String>, DriverError> {
        readiness::obstacle_to_relief(self, master, ignored, waived).await
    }

    async fn activity(&self, master: Option<&StoreAddress>, data_dir: Option<&Path>) -> Option<Activity> {
        let read = async |options: ConnectOptions| Connection::open(&options).await.ok()?.info().await.ok();
        let own = self.directory.own_options().await.ok()?;
        let written = data_dir.and_then(written_bytes).map(|done_bytes| Activity {
            work: Work::Saving,
            done_bytes,
            total_bytes: None,
        });
        // A server that saves before it exits doesn't answer.
        let limit = if written.is_some() { own.limit } else { BUSY_ANSWER_TIME_MAX };
        let Some(info) = read(ConnectOptions { limit, ..own }).await else { return written };
        let bytes = |work, done, total| Activity {
            work,
            done_bytes: info.number(done),
            total_bytes: Some(info.number(total)).filter(|bytes| *bytes > 1),
        };
        let is_syncing = info.is_set("master_sync_in_progress");
        if info.is_set("loading") || info.is_set("async_loading") {
            return Some(bytes(
                if is_syncing { Work::LoadingSync } else { Work::Loading },
                "loading_loaded_bytes",
                "loading_total_bytes",
            ));
        } else if !is_syncing {
            return written.or_else(|| saved_share(&info, Work::Saving));
        }
        let mut syncing = bytes(Work::Syncing, "master_sync_read_bytes", "master_sync_total_bytes");
        // Releases before 6.2 report only what is left, which is negative while the size is unknown.
        let left =
            info.get("master_sync_left_bytes").and_then(|left| left.parse::<i64>().ok()).unwrap_or_default();
        syncing.done_bytes = syncing.done_bytes.max(
            written.map_or(left.min(0).unsigned_abs().saturating_sub(1), |activity| activity.done_bytes),
        );
        if syncing.done_bytes > 0 {
            return Some(syncing);
        }
        saved_share(&read(self.directory.connect_options(master?).await).await?, Work::MasterSaving)
    }

    async fn restart_time(&self, server: &StoreAddress) -> Option<Duration> {
        let mut server = Connection::open(&self.directory.connect_options(server).await).await.ok()?;
        Some(restart_time(&server.info().await.ok()?))
    }

    async fn reserve_backlog(&self, bytes_per_s: u64, is_calm: bool) -> Result<Option<u64>, DriverError> {
        let options = self.directory.own_options().await?;
        let mut own = connect(&options).await?;
        let info = own.info().await.map_err(not_yet(&options))?;
        let present = info.number("repl_backlog_size");
        let original = self.unsaved().backlog_bytes;
        let size = backlog_bytes(&info, bytes_per_s, available_bytes().unwrap_or_default());
        // Before 7.0, a new size empties the backlog.
        let may_resize = info.is_since(7, 0) || is_calm && original.is_none();
        if size <= present.saturating_add(present / 2) || !may_resize || info.is_set("loading") {
            return Ok(None);
        }
        self.change_unsaved(|unsaved| unsaved.backlog_bytes = original.or(Some(present)))?;
        set(&mut own, BACKLOG, size.to_string().as_bytes()).await.map_err(not_yet(&options))?;
        Ok(Some(size))
    }

    async fn release_backlog(&self) -> Result<(), DriverError> {
        let Some(bytes) = self.unsaved().backlog_bytes else { return Ok(()) };
        let restore = async |mut own: Connection| {
            if own.info().await?.number("repl_backlog_size") == bytes {
                Ok(())
            } else {
                set(&mut own, BACKLOG, bytes.to_string().as_bytes()).await
            }
        };
        self.on_own(restore).await?;
        self.change_unsaved(|unsaved| unsaved.backlog_bytes = None)
    }

    async fn tolerate_failed_save(&self) -> Tolerance {
        failed_saves::tolerate(self).await
    }

    async fn end_tolerance(&self) -> Result<bool, DriverError> {
        failed_saves::end(self).await
    }

    async fn outside_replicas(&self, server: Option<&StoreAddress>) -> Vec<SocketAddr> {
        outside_replicas::find(self, server).await.unwrap_or_default()
    }

    async fn disconnect_clients(
        &self,
        is_selected: &(dyn Fn(IpAddr) -> bool + Sync),
    ) -> Result<usize, DriverError> {
        let options = self.directory.own_options().await?;
        disconnect_from(&mut connect(&options).await?, is_selected).await.map_err(not_yet(&options))
    }

    async fn reconnect_to_master(&self) -> Result<(), DriverError> {
        self.on_own(async |mut own| own.ask(redis::cmd("CLIENT").arg(&["KILL", "TYPE", "master"])).await)
            .await
    }

    async fn dataset(&self, server: Option<&StoreAddress>) -> Option<Dataset> {
        pool::info(&self.options_of(server).await.ok()?, "default").await.ok()?.dataset()
    }

    async fn usage(&self, server: Option<&StoreAddress>) -> Result<Usage, DriverError> {
        let options = match server {
            Some(server) => self.directory.connect_options(server).await,
            None => self.directory.own_options().await?,
        };
        Ok(assess::usage(&pool::info(&options, "default").await.map_err(not_yet(&options))?))
    }

    async fn counters(&self, to: &Release) -> Result<Counters, DriverError> {
        let options = self.directory.own_options().await?;
        let info = pool::info(&options, "all").await.map_err(not_yet(&options))?;
        self.latest.lock().workload = Some(health::workload(&info));
        Ok(assess::counters_in(&info, to))
    }

    async fn read_data(&self, to: &Release) -> Reading {
        let read = async {
            assess::without_binary(&self.directory.own_options().await?, to, self.tools.settings.dir()).await
        };
        read.await.unwrap_or_else(|error| Reading::failed(format!("{error:#}")))
    }

    async fn persist_role(&self, before: &Settings) -> Result<(), DriverError> {
        let options = self.directory.own_options().await?;
        let mut own = connect(&options).await?;
        let info = own.info().await.map_err(not_yet(&options))?;
        let settings = self.settings().await?;
        let Some(main) = info.get("config_file").filter(|file| !file.is_empty()) else { return Ok(()) };
        let align = |files: &mut ConfigFiles| {
            align_role(files, &info, &settings, self.unsaved().has_login);
            align_copied(files, &info, &settings, before);
        };
        if role_file::edit(&mut own, info.is_master(), &settings, align).await.is_err()
            && !info.is_of_cluster()
        {
            self.rewrite_if_safe().await.map_err(|error| {
                DriverError::Failed(format!(
                    "{main} may not have the server's role ({error}): check its replicaof"
                ))
            })?;
        }
        Ok(())
    }

    async fn check_only_copy(&self, restart: &Restart<'_>) -> Option<Finding> {
        match self.directory.own_options().await {
            Ok(options) => hooked_stop::judge(&options, restart).await,
            Err(error) => Some(StepError::from(error).into()),
        }
    }

    async fn temporary_snapshot(&self) -> Option<PathBuf> {
        let settings = self.settings().await.ok()?;
        let persists = !settings.get("save")?.is_empty() || settings.get("appendonly")? == b"yes";
        let snapshot = path_of(settings.get("dir")?).join(path_of(settings.get("dbfilename")?));
        (!persists).then_some(snapshot)
    }

    async fn stop_only_copy(
        &self,
        restart: &Restart<'_>,
        time_max: Duration,
        stop: BoxFuture<'_, Result<(), StepError>>,
    ) -> Result<(), StepError> {
        *self.paused_count.lock() = None;
        let counted = |count| *self.paused_count.lock() = Some(count);
        hooked_stop::run(&self.directory.own_options().await?, restart, time_max, &counted, stop).await
    }

    fn paused_count(&self) -> Option<KeyCount> {
        self.paused_count.lock().clone()
    }

    fn keep_files(&self, settings: &Settings, earlier: &[PathBuf]) -> io::Result<Option<PathBuf>> {
        let dir =
            settings.get("dir").ok_or_else(|| io::Error::other("its directory is unknown without CONFIG"))?;
        kept::link(path_of(dir), &DataFiles::of(settings), earlier)
    }

    async fn arrival(&self, before: Option<&KeyCount>) -> Result<Arrival, DriverError> {
        let options = self.directory.own_options().await?;
        let mut own = connect(&options).await?;
        let info = own.info().await.map_err(not_yet(&options))?;
        match before {
            _ if info.is_set("loading") => {
                Err(DriverError::NotYet("the server is loading its data".to_owned()))
            }
            Some(before) => arrival::compare(&mut own, &info, before).await.map_err(not_yet(&options)),
            None => Ok(Arrival::default()),
        }
    }

    async fn check_restarts(&self, release: Option<&Release>) -> Result<Option<Finding>, DriverError> {
        let options = self.directory.own_options().await?;
        replay::judge(&options, release).await.map_err(not_yet(&options))
    }
}

/// Orders the `changed` settings so that the server never has a lower `maxmemory` together with its `present` eviction policy, under
/// which it would evict at once. A higher one precedes the policy for the same reason.
fn in_safe_order<'a>(changed: &'a Settings, present: &Settings) -> Vec<(&'a String, &'a Word)> {
    let limit = |settings: &Settings| bytes_of(settings.get("maxmemory")?).filter(|bytes| *bytes > 0);
    let is_lowered = limit(changed).is_some_and(|bytes| limit(present).is_none_or(|present| bytes < present));
    let last = if is_lowered { "maxmemory" } else { "maxmemory-policy" };
    let mut ordered = Vec::from_iter(changed);
    ordered.sort_by_key(|(name, _)| *name == last);
    ordered
}

/// Updates config files to match the running server's role. Also restores the settings that an upgrade changes
/// temporarily, because Sentinel may have saved those, and saves a raised `maxmemory`.
/// With `has_login`, `masteruser` and `masterauth` are written too.
pub fn align_role(files: &mut ConfigFiles, info: &Info, settings: &Settings, has_login: bool) {
    let master = info.follows().filter(|_| !info.is_master());
    if !info.is_of_cluster() && master != Some(parking_address()) {
        files.set_role(master.as_ref());
    }
    if let Some(size) = settings.get(BACKLOG)
        && files.value(BACKLOG).is_some_and(|saved| bytes_of(&saved) != bytes_of(size))
    {
        files.set_value(BACKLOG, size);
    }
    if settings.get(STOPS_WRITES).is_some_and(|value| value == b"yes")
        && files.value(STOPS_WRITES).is_some_and(|saved| saved == b"no")
    {
        files.set_value(STOPS_WRITES, b"yes");
    }
    for (name, barred) in failure::BARS {
        if let Some(value) = settings.get(name).filter(|value| *value != barred.as_bytes())
            && files.value(name).is_some_and(|saved| saved == barred.as_bytes())
        {
            files.set_value(name, value);
        }
    }
    // The old release may fit only since the operator has raised the limit, and would evict after its next restart.
    let saved_limit = files.value("maxmemory").and_then(|saved| bytes_of(&saved)).filter(|saved| *saved > 0);
    if let Some((saved, limit)) = saved_limit.zip(settings.get("maxmemory"))
        && bytes_of(limit).is_some_and(|limit| limit == 0 || limit > saved)
    {
        files.set_value("maxmemory", limit);
    }
    if has_login {
        role_file::align_login(files, settings);
    }
}

/// Saves the settings that a master was given for its clients. `before` are those that it had before the upgrade.
pub fn align_copied(files: &mut ConfigFiles, info: &Info, settings: &Settings, before: &Settings) {
    for name in COPIED.into_iter().filter(|_| info.is_master()) {
        if let Some((value, own)) = settings.get(name).zip(before.get(name))
            && value != own
        {
            files.set_value(name, value);
        }
    }
}

/// Estimates the progress of a background save in bytes, from the fraction of keys written so far.
fn saved_share(info: &Info, work: Work) -> Option<Activity> {
    let total = info.dataset_bytes();
    let keys = info.number("current_save_keys_total");
    let done = u128::from(total >> 20 << 20) * u128::from(info.number("current_save_keys_processed"));
    Some(Activity {
        work,
        done_bytes: done.checked_div(keys.into())?.try_into().ok()?,
        total_bytes: Some(total),
    })
}

/// Sorts the `wanted` settings by whether the server has them `now`.
fn restoration(mut wanted: Settings, now: &Settings, ignored: &[String]) -> Restored {
    // Valkey 8 has a larger default, which can't be undone without `CONFIG`, and only lets more replicas resume.
    let backlog_of = |settings: &Settings| settings.get(BACKLOG).and_then(|value| bytes_of(value));
    if backlog_of(now) > backlog_of(&wanted) {
        wanted.remove(BACKLOG);
    }
    let lost = differences(&wanted, now, ignored);
    let (lost, restored) = wanted.into_keys().partition(|name| lost.contains_key(name));
    Restored { restored, lost }
}

fn restart_time(info: &Info) -> Duration {
    let ms = |count: u64, per_s: u64| Duration::from_millis(count / (per_s / 1000));
    RESTART_TIME_MIN
        .saturating_add(ms(info.keys(), RESTART_KEYS_PER_S))
        .saturating_add(ms(info.number("used_memory"), RESTART_BYTES_PER_S))
}

/// Returns a backlog size that covers the writes made while a replica restarts, limited by the available memory.
fn backlog_bytes(info: &Info, bytes_per_s: u64, available_bytes: u64) -> u64 {
    /// The default limit of a replica's output buffer. Releases before 7.0 send the backlog through that buffer.
    const BUFFER_BYTES: u64 = 256 << 20;
    let absence = restart_time(info).saturating_mul(BACKLOG_RESTARTS).saturating_add(BACKLOG_TIME_MIN);
    let present = info.number("repl_backlog_size");
    // The backlog counts towards `maxmemory`, and must not evict keys.
    let below_limit = match info.number("maxmemory") {
        0 => u64::MAX,
        limit => (limit.saturating_sub(info.number("used_memory")) / 2)
            .saturating_add(present.min(info.number("mem_replication_backlog"))),
    };
    let sendable = if info.is_since(7, 0) { u64::MAX } else { BUFFER_BYTES };
    bytes_per_s.saturating_mul(absence.as_secs()).min(available_bytes / 4).min(below_limit).min(sendable)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backlog_covers_the_absence_within_every_limit_of_memory() {
        const MIB: u64 = 1 << 20;
        let size = |fields: &str, rate, available| {
            backlog_bytes(
                &format!("{fields}\nredis_version:7.0.15\nused_memory:{}\n", 100 * MIB).into(),
                rate * MIB,
                available * MIB,
            ) / MIB
        };
        assert_eq!(size("", 1, 4000), 66);
        assert_eq!(size("", 100, 4000), 1000);
        assert_eq!(size(&format!("maxmemory:{}", 120 * MIB), 100, 4000), 10);
        assert_eq!(size("redis_version:6.2.14", 100, 4000), 256);
    }

    #[test]
    fn a_backlog_counts_as_lost_only_if_it_has_stayed_smaller() {
        let backlog = |bytes: &str| Settings::from([(BACKLOG.to_owned(), bytes.into())]);
        let counts = |now| {
            let Restored { restored, lost } = restoration(backlog("20"), &backlog(now), &[]);
            (restored.len(), lost.len())
        };
        assert_eq!(["3", "20", "100"].map(counts), [(0, 1), (1, 0), (0, 0)]);
    }

    #[test]
    fn the_eviction_policy_is_restored_before_a_lower_limit_and_after_a_higher_one() {
        let settings = |bytes: &str| {
            Settings::from([
                ("maxmemory".to_owned(), bytes.into()),
                ("maxmemory-policy".to_owned(), Vec::new()),
            ])
        };
        let first = |present, restored| in_safe_order(&settings(restored), &settings(present))[0].0.clone();
        assert_eq!([first("0", "5"), first("9", "5")], ["maxmemory-policy"; 2]);
        assert_eq!([first("5", "9"), first("5", "0")], ["maxmemory"; 2]);
    }
}
