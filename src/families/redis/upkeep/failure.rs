//! Deals with this node's server once it has failed.

use std::{
    io::ErrorKind,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use anyhow::Context;
use async_trait::async_trait;
use segue_api::data::LogMark;
use segue_base::{net::is_own_ip, tls::TlsError};
use segue_hosts::process::Process;
use segue_store::{
    driver::DriverError,
    failure::{
        AlignMode, Alignment, FailureControl, FileClues, KeepScope, LastKnown, MemoryLimit, Presence,
        StoredData,
    },
    upkeep::Settings,
};
use tokio::{net::lookup_host, task::spawn_blocking, time::sleep};

use super::{
    own_files::{self, OwnFiles},
    set,
};
use crate::{
    RedisDriver,
    connection::{Connection, StoreError, pool, reply::ReplyKind},
    files::{role_file, vital},
    info::Info,
    server::effective::current_settings,
};

/// The settings that keep Sentinel and a Redis Cluster from promoting a replica, with the values that do so.
pub const BARS: [(&str, &str); 2] = [("replica-priority", "0"), ("cluster-replica-no-failover", "yes")];

/// Number of full syncs in a row that bring no replica online, from which a master counts as unable to save.
const FAILED_SYNCS_MAX: u64 = 3;

/// Number of readings of a log that are remembered. They have to reach back to its replicas' last polls.
const LOG_MARKS_MAX: usize = 16;
/// The fields of which a write changes at least one, even if a save has reset the count of changes.
const WRITE_SIGNS: [&str; 4] =
    ["master_replid", "rdb_changes_since_last_save", "rdb_last_save_time", "rdb_saves"];
/// See [`LastKnown::file_signs`].
const FILE_SIGNS: [&str; 3] = ["rdb_last_save_time", "aof_base_size", "aof_rewrite_in_progress"];

const SAVE_POLL_PERIOD: Duration = Duration::from_millis(100);

/// Follows the server's `INFO`, because a server that has failed can no longer be queried.
#[derive(Default)]
pub struct PersistenceWatch {
    run_id: String,
    known: Option<LastKnown>,
    /// Whether the process has had a complete log as a master. A later rewrite leaves that intact, even if it fails.
    has_established_log: bool,
    online_replicas: usize,
    /// The number of full syncs when a replica last came online.
    full_syncs_before: u64,
    last_offset: u64,
    write_signs: [String; WRITE_SIGNS.len()],
}

impl PersistenceWatch {
    pub fn observe(&mut self, info: &Info) {
        let Some(status) = info.status().filter(|status| !status.loading) else { return };
        let full_syncs = info.number("sync_full");
        let run_id = status.run_id.unwrap_or_default();
        if run_id != self.run_id {
            *self = Self { run_id, full_syncs_before: full_syncs, ..Self::default() };
        }
        let online_replicas = info.replicas().iter().filter(|replica| replica.online).count();
        if std::mem::replace(&mut self.online_replicas, online_replicas) < online_replicas {
            self.full_syncs_before = full_syncs;
        }

        let appends = info.is_set("aof_enabled");
        // A log that has just been turned on is empty until its first rewrite has succeeded.
        let is_rewritten = !info.is_set("aof_rewrite_in_progress")
            && !info.is_set("aof_rewrite_scheduled")
            && info.get("aof_last_bgrewrite_status") == Some("ok");
        let has_log = appends && (is_rewritten || self.has_established_log);
        self.has_established_log = has_log && status.is_master;
        let down_for: Option<i64> =
            info.get("master_link_down_since_seconds").and_then(|seconds| seconds.parse().ok());
        let has_current_log = has_log && info.get("aof_last_write_status") == Some("ok");
        let log_marks = if has_current_log { self.marks_with(info, status.offset) } else { Vec::new() };
        let written_until = self.observe_writes(info, status.offset);
        let memory_limit =
            info.get("maxmemory_policy").map(|policy| vital::memory_limit(info.number("maxmemory"), policy));
        let first_limit = self.known.as_ref().map_or(&memory_limit, |known| &known.first_limit).clone();
        self.known = Some(LastKnown {
            keys: info.keys(),
            expiring_keys: info.expiring_keys().saturating_add(info.keys_with_expiring_fields()),
            used_bytes: info.number("used_memory"),
            memory_limit,
            first_limit,
            seen_at: Some(SystemTime::now()),
            has_current_log,
            log_bytes: info.number("aof_current_size"),
            log_marks,
            file_signs: FILE_SIGNS.map(|field| info.number(field)),
            is_log_off: !appends,
            written_until,
            unsaved_changes: info.number("rdb_changes_since_last_save"),
            fails_to_save: info.has_failed_save() && !info.is_set("rdb_bgsave_in_progress")
                || full_syncs.saturating_sub(self.full_syncs_before) >= FAILED_SYNCS_MAX,
            fails_to_append: appends && info.get("aof_last_write_status") == Some("err"),
            fails_to_rewrite: appends && info.get("aof_last_bgrewrite_status") == Some("err"),
            unlinked_for: match down_for {
                _ if status.link_up => Some(Duration::ZERO),
                // The clock has been set back since, so the link may have lasted until now.
                Some(..-1) => Some(Duration::ZERO),
                // A replica that has never had a link reports -1, or the time since the epoch.
                _ => down_for
                    .and_then(|seconds| u64::try_from(seconds).ok())
                    .filter(|seconds| *seconds <= info.number("uptime_in_seconds"))
                    .map(Duration::from_secs),
            },
        });
    }

    /// Returns [`LastKnown::written_until`].
    fn observe_writes(&mut self, info: &Info, offset: u64) -> u64 {
        let signs = WRITE_SIGNS.map(|field| info.get(field).unwrap_or_default().to_owned());
        let last_offset = std::mem::replace(&mut self.last_offset, offset);
        // A full sync counts as no change, but begins the backlog anew.
        let has_synced = offset < last_offset || info.number("repl_backlog_first_byte_offset") > last_offset;
        let is_unchanged = signs == self.write_signs && !has_synced;
        self.write_signs = signs;
        let has_no_write =
            |known: &&LastKnown| offset == last_offset || is_unchanged && known.keys == info.keys();
        let earlier = self.known.as_ref().filter(has_no_write);
        earlier.map_or(offset, |known| known.written_until)
    }

    /// Returns [`LastKnown::log_marks`] for a server with a current log.
    fn marks_with(&self, info: &Info, offset: u64) -> Vec<LogMark> {
        // A slow disk postpones the writes to the log, but not the replies.
        let logged_bytes = info.number("aof_current_size").saturating_add(info.number("aof_buffer_length"));
        let mut marks = self.known.as_ref().map(|known| known.log_marks.clone()).unwrap_or_default();
        let is_rewritten = |last: &LogMark| {
            last.logged_bytes > logged_bytes || last.offset >= offset && last.logged_bytes != logged_bytes
        };
        if marks.last().is_some_and(is_rewritten) {
            marks.clear();
        }
        marks.retain(|mark| mark.offset < offset);
        marks.push(LogMark { offset, logged_bytes });
        marks.split_off(marks.len().saturating_sub(LOG_MARKS_MAX))
    }
}

#[async_trait]
impl FailureControl for RedisDriver {
    async fn presence(&self) -> Presence {
        let Ok(options) = self.directory.own_options().await else { return Presence::Unknown };
        pool::info(&options, "server")
            .await
            .map_or_else(|error| presence_after(&error), |_| Presence::Answers)
    }

    fn last_known(&self) -> Option<LastKnown> {
        self.persistence.lock().known.clone()
    }

    async fn examine_files(&self, clues: FileClues) -> Result<StoredData, DriverError> {
        on_files(clues, |files, dir| files.data.examine(dir, &files.last_log)).await
    }

    async fn keep_newer_files(
        &self,
        clues: FileClues,
        scope: KeepScope,
    ) -> Result<Option<PathBuf>, DriverError> {
        on_files(clues, move |files, dir| files.data.keep(dir, scope)).await
    }

    async fn save(&self) -> Result<(), DriverError> {
        // A save that has begun earlier may lack the last writes. A rewrite that is only scheduled may stay so for good.
        let is_busy =
            |info: Info| info.is_set("rdb_bgsave_in_progress") || info.is_set("aof_rewrite_in_progress");
        while is_busy(self.on_own(async |mut own| own.info().await).await?) {
            sleep(SAVE_POLL_PERIOD).await;
        }
        self.on_own(async |mut own| own.ask::<String>(&redis::cmd("BGSAVE")).await).await?;
        loop {
            sleep(SAVE_POLL_PERIOD).await;
            let info = self.on_own(async |mut own| own.info().await).await?;
            match (info.is_set("rdb_bgsave_in_progress"), info.has_failed_save()) {
                (true, _) => {}
                (false, true) => return Err(DriverError::Failed("the server can't save".to_owned())),
                (false, false) => return Ok(()),
            }
        }
    }

    async fn kill(&self) -> Result<(), DriverError> {
        let address = self.directory.own_options().await?.address;
        let killed = async {
            let resolved = lookup_host(address.to_string()).await?.map(|address| address.ip());
            let ips: Vec<_> = resolved.filter(|ip| ip.is_loopback() || is_own_ip(*ip)).collect();
            let process = if ips.is_empty() { None } else { Process::listening_at(&ips, address.port()) };
            process.context("its process doesn't belong to the sidecar's user and host")?.kill()
        };
        killed.await.map_err(|why| DriverError::Failed(format!("{why:#}")))
    }

    async fn config_file(&self) -> Option<PathBuf> {
        let info = self.on_own(async |mut own| own.info().await).await.ok()?;
        role_file::main_file(&info).ok().map(Path::to_owned)
    }

    async fn depose(&self, config_file: &Path, settings: &Settings) -> Result<(), DriverError> {
        role_file::park_stopped(config_file, settings).map_err(|why| DriverError::Failed(format!("{why:#}")))
    }

    fn align_config(&self, mode: AlignMode, clues: &FileClues, limit: Option<&MemoryLimit>) -> Alignment {
        own_files::align(mode, clues, limit)
    }

    async fn bar_promotion(&self) -> Result<(), DriverError> {
        let read = async |mut own: Connection| {
            Ok((own.info().await?.is_of_cluster(), current_settings(&mut own).await?))
        };
        let (is_of_cluster, settings) = self.on_own(read).await?;
        let (name, barred) = BARS[usize::from(is_of_cluster)];
        let Some(original) = settings.get(name).filter(|value| *value != barred.as_bytes()) else {
            return Ok(());
        };
        self.change_unsaved(|unsaved| unsaved.before_bar = Some((name.to_owned(), original.clone())))?;
        self.on_own(async |mut own| set(&mut own, name, barred.as_bytes()).await).await
    }

    fn expect_bar(&self, settings: &Settings) -> Result<bool, DriverError> {
        let (name, _) =
            BARS[usize::from(settings.get("cluster-enabled").is_some_and(|value| value == b"yes"))];
        // Without `CONFIG`, the settings are only those from `INFO`.
        let has_config = settings.contains_key("dir");
        let Some(original) = settings.get(name).filter(|_| has_config) else { return Ok(false) };
        self.change_unsaved(|unsaved| unsaved.before_bar = Some((name.to_owned(), original.clone())))?;
        Ok(true)
    }

    async fn allow_promotion(&self) -> Result<(), DriverError> {
        let Some((name, original)) = self.unsaved().before_bar else { return Ok(()) };
        let restore = async |mut own: Connection| {
            // A server that refuses `CONFIG SET` has never been barred, although the attempt was recorded.
            if current_settings(&mut own).await?.get(&name) == Some(&original) {
                return Ok(());
            }
            set(&mut own, &name, &original).await
        };
        self.on_own(restore).await?;
        self.change_unsaved(|unsaved| unsaved.before_bar = None)
    }
}

fn presence_after(error: &StoreError) -> Presence {
    match error {
        StoreError::Dial(error) if error.kind() == ErrorKind::ConnectionRefused => Presence::Gone,
        // The queue of a process that accepts no connections fills up.
        StoreError::Dial(error) if error.kind() == ErrorKind::TimedOut => Presence::Hangs,
        StoreError::TimedOut(_) | StoreError::Tls(TlsError::TimedOut(_)) => Presence::Hangs,
        // A script or a module's command doesn't end.
        error if error.reply() == Some(ReplyKind::Busy) => Presence::Hangs,
        _ => Presence::Unknown,
    }
}

async fn on_files<T: Send + 'static>(
    clues: FileClues,
    work: impl FnOnce(&OwnFiles, &Path) -> anyhow::Result<T> + Send + 'static,
) -> Result<T, DriverError> {
    let locate_and_work = move || {
        let files = OwnFiles::locate(&clues);
        work(&files, files.dir.as_deref().context("the server's directory is unknown")?)
    };
    let done = async { spawn_blocking(locate_and_work).await? };
    done.await.map_err(|why| DriverError::Failed(format!("{why:#}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: &str = "aof_enabled:1\naof_last_write_status:ok\naof_last_bgrewrite_status:ok\n";

    /// Returns what is known after a master has reported each of these sets of fields.
    fn known_after(reports: &[&str]) -> LastKnown {
        let mut watch = PersistenceWatch::default();
        for fields in reports {
            let rest =
                "redis_version:8.0.6\nrole:master\nmaster_replid:h\nmaster_repl_offset:1\nrun_id:first\n";
            watch.observe(&format!("{fields}\n{rest}").into());
        }
        watch.known.unwrap()
    }

    #[test]
    fn a_log_is_current_only_once_its_first_rewrite_has_succeeded() {
        let rewriting = &format!("aof_rewrite_in_progress:1\n{LOG}");
        let is_current = |reports: &[&str]| known_after(reports).has_current_log;
        assert!(is_current(&[LOG]) && is_current(&[LOG, rewriting]) && is_current(&[LOG, "loading:1"]));
        assert!(!is_current(&[rewriting]) && !is_current(&[LOG, "", rewriting]));
        assert!(!is_current(&[LOG, &format!("run_id:second\n{rewriting}")]));
        assert!(!is_current(&[LOG, &format!("aof_last_write_status:err\n{LOG}")]));
    }

    fn sizes(offset: u64, bytes: u64, buffered: u64) -> String {
        format!("master_repl_offset:{offset}\naof_current_size:{bytes}\naof_buffer_length:{buffered}\n{LOG}")
    }

    #[test]
    fn the_marks_of_a_log_include_its_buffer_and_begin_anew_with_a_rewrite() {
        let marks = |next: &str| -> Vec<_> {
            let known = known_after(&[&sizes(1000, 500, 0), next]);
            known.log_marks.iter().map(|mark| (mark.offset, mark.logged_bytes)).collect()
        };
        assert_eq!(marks(&sizes(1300, 600, 200)), [(1000, 500), (1300, 800)]);
        assert_eq!(marks(&sizes(1000, 500, 0)), [(1000, 500)]);
        assert_eq!(marks(&sizes(1300, 90, 0)), [(1300, 90)]);
        assert_eq!(marks(""), []);
    }

    #[test]
    fn only_the_latest_marks_are_remembered() {
        let reports: Vec<_> = (0..=LOG_MARKS_MAX as u64).map(|offset| sizes(offset, 500, 0)).collect();
        let marks = known_after(&reports.iter().map(String::as_str).collect::<Vec<_>>()).log_marks;
        assert_eq!((marks.len(), marks[0].offset), (LOG_MARKS_MAX, 1));
    }

    #[test]
    fn the_last_write_precedes_the_traffic_that_changes_no_data() {
        let written_until = |fields: &str| {
            known_after(&["master_repl_offset:100", &format!("master_repl_offset:300\n{fields}")])
                .written_until
        };
        assert_eq!(written_until(""), 100);
        for change in [
            "rdb_changes_since_last_save:1",
            "rdb_last_save_time:9",
            "rdb_saves:1",
            "repl_backlog_first_byte_offset:101",
        ] {
            assert_eq!(written_until(change), 300, "{change}");
        }
        let saved_later = [
            "master_repl_offset:100",
            "master_repl_offset:300",
            "master_repl_offset:300\nrdb_last_save_time:9",
        ];
        assert_eq!(known_after(&saved_later).written_until, 100);
    }

    #[test]
    fn a_link_that_seems_to_have_failed_in_the_future_may_have_lasted_until_now() {
        let unlinked_s = |seconds: i64| {
            let known =
                known_after(&[&format!("uptime_in_seconds:60\nmaster_link_down_since_seconds:{seconds}")]);
            known.unlinked_for.map(|time| time.as_secs())
        };
        assert_eq!([-2, -1, 60, 61].map(unlinked_s), [Some(0), None, Some(60), None]);
    }

    #[test]
    fn a_failed_rewrite_counts_only_while_the_log_is_on() {
        let fails = |report: &str| known_after(&[report]).fails_to_rewrite;
        assert!(fails("aof_enabled:1\naof_last_bgrewrite_status:err"));
        assert!(!fails("aof_enabled:0\naof_last_bgrewrite_status:err") && !fails(LOG));
    }

    #[test]
    fn a_master_fails_to_save_once_several_full_syncs_have_brought_no_replica_online() {
        let syncs = |count: u64| format!("sync_full:{}", 7 + count);
        assert!(!known_after(&[&syncs(0), &syncs(FAILED_SYNCS_MAX - 1)]).fails_to_save);
        assert!(known_after(&[&syncs(0), &syncs(FAILED_SYNCS_MAX)]).fails_to_save);
        let online = format!("{}\nslave0:ip=h,port=1,state=online,offset=1,lag=0", syncs(FAILED_SYNCS_MAX));
        assert!(!known_after(&[&syncs(0), &online]).fails_to_save);
    }
}
