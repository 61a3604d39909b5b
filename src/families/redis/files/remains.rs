//! Examines and keeps the data files that a failed server has left.

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use anyhow::{Context, Result};
use segue_store::failure::{KeepScope, PolledFiles, StoredData};

use super::{
    ConfigFiles, DataFiles, header, path_of,
    second_names::{Fallback, link_all},
};

/// The start of the name of a directory with files that may have newer writes.
const KEPT_PREFIX: &str = "kept-by-rollback";

/// How much earlier than a poll a file may be dated although it was written after the server's reply.
const POLL_MARGIN: Duration = Duration::from_millis(100);

/// What may be newer than the record of a stopped server's files.
pub(crate) struct FileEvidence<'a> {
    pub config: Option<&'a ConfigFiles>,
    /// The `dbfilename` in that config at the time of the record. The command line may have overridden it.
    pub configured_name: Option<&'a [u8]>,
    pub recorded_at: Option<SystemTime>,
    pub polled: &'a PolledFiles,
    pub shutdown: Option<LoggedShutdown>,
    /// The append-only file that it has logged as the last one that it has begun.
    pub last_part: Option<&'a str>,
}

/// What a server's `logfile` shows of the shutdown with which it ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LoggedShutdown {
    /// The value of `appendonly` at that time.
    pub had_log: bool,
    pub has_saved: bool,
}

/// What is known about a failed server's `appendonly`, apart from its files.
struct LogEvidence {
    /// Its value at the sidecar's last poll.
    polled: Option<bool>,
    /// Its value in the config file.
    configured: Option<bool>,
    /// When it was last seen, in that poll or else in the record.
    seen_at: Option<SystemTime>,
}

/// What is known about the append-only files that a failed server has written last.
#[derive(Default)]
pub(crate) struct LastLog {
    /// See [`FileEvidence::last_part`].
    part: Option<String>,
    /// The time after which `appendonly no` would have gone unnoticed.
    seen_at: Option<SystemTime>,
    shutdown: Option<LoggedShutdown>,
}

impl FileEvidence<'_> {
    pub(crate) fn last_log(&self) -> LastLog {
        LastLog {
            part: self.last_part.map(str::to_owned),
            seen_at: self.of_log().seen_at,
            shutdown: self.shutdown,
        }
    }

    fn of_log(&self) -> LogEvidence {
        let config = self.config.filter(|config| config.value("appendonly").is_some());
        let configured = config.map(|config| config.is_on("appendonly"));
        // A `CONFIG REWRITE` may have followed the last poll.
        let edited_at = config.and_then(|config| fs::metadata(config.main()).ok()?.modified().ok());
        let is_superseded = configured != self.polled.used_log && edited_at > self.polled.at;
        let polled = self.polled.used_log.filter(|_| !is_superseded);
        LogEvidence { polled, configured, seen_at: polled.and(self.polled.at).or(self.recorded_at) }
    }

    /// Returns the names that the snapshot may have got since the record.
    fn snapshot_names(&self) -> impl Iterator<Item = PathBuf> {
        let configured = self.config.and_then(|config| config.value("dbfilename"));
        let changed = configured.filter(|name| self.configured_name != Some(name));
        let names =
            changed.into_iter().chain(self.polled.snapshot.clone()).map(|name| path_of(&name).to_owned());
        // A request to the host's helper must not lead outside the server's directory.
        names.filter(|name| name.file_name() == Some(name.as_os_str()))
    }
}

impl DataFiles {
    /// Returns the files with the newest data, which may have changed since these were recorded. `appends` is set if those are the
    /// append-only files.
    pub(crate) fn newest(&self, dir: &Path, evidence: &FileEvidence<'_>) -> Self {
        let mut newest = self.clone();
        for name in evidence.snapshot_names() {
            if newest.has_later_snapshot(dir, &name) {
                newest.snapshot = name;
            }
        }
        // The shutdown may have been that of an earlier process.
        let has_final_snapshot =
            evidence.shutdown.is_some_and(|shutdown| !shutdown.had_log) && newest.is_log_outdated(dir);
        newest.appends = !has_final_snapshot && newest.is_log_in_use(dir, &evidence.of_log());
        newest
    }

    /// Describes the files in `dir` that have the newest data.
    ///
    /// # Errors
    /// The directory can't be read, so its files are unknown.
    pub(crate) fn examine(&self, dir: &Path, last_log: &LastLog) -> Result<StoredData> {
        for directory in [dir.to_owned(), dir.join(&self.append_dir)] {
            if directory == dir || directory.exists() {
                fs::read_dir(&directory).with_context(|| format!("cannot read {}", directory.display()))?;
            }
        }
        if let Some(bytes) = self.log_bytes(dir) {
            if let Some(part) = last_log.part.as_deref().filter(|part| !self.has_part(dir, part)) {
                return Ok(StoredData::ReplacedLog { part: part.to_owned() });
            }
            let has_saved_at_exit = last_log.shutdown.is_some_and(|shutdown| shutdown.has_saved);
            return Ok(StoredData::Log {
                appended_at: self.last_write_at(dir),
                bytes,
                has_later_snapshot: self.may_be_ahead_of_log(dir, last_log),
                has_final_save: has_saved_at_exit && self.is_snapshot_begun_after_log(dir),
            });
        }
        let snapshot = dir.join(&self.snapshot);
        if !snapshot.try_exists().with_context(|| format!("cannot read {}", dir.display()))? {
            return Ok(StoredData::Nothing);
        }
        Ok(StoredData::Snapshot {
            saved_at: saved_at(&snapshot)?,
            modified_at: fs::metadata(&snapshot)?.modified()?,
            position: header::position(&snapshot),
        })
    }

    /// Returns whether the append-only files have the newest data, although `appendonly` may have changed since it was recorded.
    fn is_log_in_use(&self, dir: &Path, evidence: &LogEvidence) -> bool {
        let appended_at = self.appended_at(dir);
        // A leftover can have any time before that.
        let is_written_since = evidence.seen_at.is_some_and(|at| appended_at > at);
        let has_later_writes = (self.appends || is_written_since)
            && !self.is_log_outdated(dir)
            && !self.log_parts(dir).is_empty();
        let is_on = match evidence.polled {
            Some(is_on) => is_on,
            None => self.appends && evidence.configured != Some(false),
        };
        is_on && self.has_log(dir) || has_later_writes
    }

    /// Returns whether the snapshot may have writes from after an `appendonly no` that nobody has noticed. An idle server leaves
    /// the same files, so the log can't be given up for it either.
    fn may_be_ahead_of_log(&self, dir: &Path, last_log: &LastLog) -> bool {
        let finished_at = fs::metadata(dir.join(&self.snapshot)).and_then(|file| file.modified()).ok();
        let is_unseen = finished_at > last_log.seen_at.and_then(|at| at.checked_sub(POLL_MARGIN));
        let was_used_to_the_end = last_log.shutdown.is_some_and(|shutdown| shutdown.had_log);
        is_unseen && !was_used_to_the_end && self.is_snapshot_begun_after_log(dir)
    }

    fn is_log_outdated(&self, dir: &Path) -> bool {
        // A conversion preserves the time in the snapshot's header.
        saved_at(&dir.join(&self.snapshot)).is_ok_and(|at| at > self.appended_at(dir))
    }

    /// Returns the time of the data that a server would load from `dir`, if there is any.
    pub(crate) fn written_at(&self, dir: &Path) -> Option<SystemTime> {
        match self.log_bytes(dir) {
            Some(_) => Some(self.appended_at(dir)),
            None => saved_at(&dir.join(&self.snapshot)).ok(),
        }
    }

    /// Returns the size of the append-only files, if a server would load them from `dir`.
    pub(crate) fn log_bytes(&self, dir: &Path) -> Option<u64> {
        let parts = Some(self.log_parts(dir)).filter(|parts| self.appends && !parts.is_empty())?;
        Some(parts.iter().flat_map(fs::metadata).map(|part| part.len()).sum())
    }

    /// Returns whether `name` is a snapshot that was begun after the recorded one.
    pub(crate) fn has_later_snapshot(&self, dir: &Path, name: &Path) -> bool {
        saved_at(&dir.join(name)).ok() > saved_at(&dir.join(&self.snapshot)).ok()
    }

    /// Gives data files second names in a directory of their own, and returns that.
    ///
    /// # Errors
    /// A file can be neither linked nor copied.
    pub fn keep(&self, dir: &Path, scope: KeepScope) -> Result<Option<PathBuf>> {
        if scope == KeepScope::ReplacedLog {
            return Ok(self.replaced_log(dir));
        }
        let mut names = self.all(dir);
        names.retain(|name| scope == KeepScope::All || *name == self.snapshot);
        // Whatever else is in the snapshot's place must not prevent the log from being kept.
        names.retain(|name| *name != self.nodes && !dir.join(name).is_dir());
        if names.is_empty() {
            return Ok(None);
        }
        let kept = link_all(dir, &names, KEPT_PREFIX, Fallback::Copy)
            .with_context(|| format!("cannot link or copy the files in {}", dir.display()))?;
        Ok(Some(kept))
    }

    /// Returns the latest directory in which a log was kept after the last write to the present one.
    fn replaced_log(&self, dir: &Path) -> Option<PathBuf> {
        let appended_at = self.has_log(dir).then(|| self.appended_at(dir))?;
        let entries = fs::read_dir(dir).ok()?.flatten();
        let kept = entries
            .filter(|entry| entry.file_name().to_string_lossy().starts_with(KEPT_PREFIX))
            .filter(|entry| self.has_log(&entry.path()))
            .filter_map(|entry| Some((entry.metadata().ok()?.modified().ok()?, entry.path())));
        let (kept_at, latest) = kept.max()?;
        // The replacement gets the time of the original, which is later than that of the directory after a set-back of the clock.
        (kept_at >= appended_at || self.appended_at(&latest) == appended_at).then_some(latest)
    }
}

/// Returns the moment at which the server began to write a snapshot. Its header has the second, and the modification time breaks the
/// tie between servers that have saved within the same one.
fn saved_at(snapshot: &Path) -> Result<SystemTime> {
    let modified = fs::metadata(snapshot)?.modified()?;
    let Some(at_s) = header::saved_at_s(snapshot) else { return Ok(modified) };
    let second = SystemTime::UNIX_EPOCH + Duration::from_secs(at_s.into());
    Ok(modified.clamp(second, second + Duration::from_millis(999)))
}

#[cfg(test)]
impl<'a> FileEvidence<'a> {
    pub(super) const fn only(polled: &'a PolledFiles) -> Self {
        Self {
            config: None,
            configured_name: None,
            recorded_at: None,
            polled,
            shutdown: None,
            last_part: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use segue_store::upkeep::Settings;

    use super::*;

    #[test]
    fn a_logged_shutdown_overrides_the_last_poll_only_if_its_snapshot_is_newer() {
        let polled = &PolledFiles { used_log: Some(true), ..PolledFiles::default() };
        for (had_log_at_exit, saved_s, appends) in
            [(Some(false), 3, false), (Some(false), 1, true), (Some(true), 3, true), (None, 3, true)]
        {
            let dir = tempfile::tempdir().unwrap();
            for (name, at_s) in [("dump.rdb", saved_s), ("appendonly.aof", 2)] {
                let file = fs::File::create(dir.path().join(name)).unwrap();
                file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(at_s)).unwrap();
            }
            let shutdown = had_log_at_exit.map(|had_log| LoggedShutdown { had_log, has_saved: true });
            let evidence = FileEvidence { shutdown, ..FileEvidence::only(polled) };
            assert_eq!(DataFiles::of(&Settings::new()).newest(dir.path(), &evidence).appends, appends);
        }
    }

    #[test]
    fn a_log_is_in_use_according_to_the_latest_evidence() {
        const YES: Option<bool> = Some(true);
        const NO: Option<bool> = Some(false);
        let at_minute = |minute: u64| SystemTime::UNIX_EPOCH + Duration::from_secs(60 * minute);
        // The record is from minute 5, and any poll from minute 10.
        for (appends, polled, configured, [saved, appended], is_in_use, case) in [
            (false, YES, None, [9, 8], true, "turned on, and saved since"),
            (false, None, None, [1, 8], true, "turned on, and the sidecar has restarted"),
            (false, NO, NO, [1, 8], false, "a leftover that was copied"),
            (false, NO, NO, [1, 11], true, "turned on after the last poll"),
            (false, None, YES, [1, 2], false, "a leftover"),
            (true, NO, YES, [9, 8], false, "turned off, and saved since"),
            (true, None, NO, [9, 8], false, "likewise, and the sidecar has restarted"),
            (true, NO, NO, [1, 2], true, "turned off, and not saved"),
            (true, None, None, [9, 8], true, "nothing has changed"),
        ] {
            let dir = tempfile::tempdir().unwrap();
            for (name, minute) in [("dump.rdb", saved), ("appendonly.aof", appended)] {
                let file = dir.path().join(name);
                fs::write(&file, "REDIS0009").unwrap();
                fs::File::open(file).unwrap().set_modified(at_minute(minute)).unwrap();
            }
            let files = DataFiles { appends, ..DataFiles::of(&Settings::new()) };
            let evidence = LogEvidence {
                polled,
                configured,
                seen_at: Some(at_minute(if polled.is_some() { 10 } else { 5 })),
            };
            assert_eq!(files.is_log_in_use(dir.path(), &evidence), is_in_use, "{case}");
        }
    }

    #[test]
    fn a_config_overrides_the_last_poll_only_if_it_is_newer() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("redis.conf"), "appendonly no\n").unwrap();
        let config = ConfigFiles::read("redis.conf".as_ref(), dir.path()).unwrap();
        let minute = Duration::from_mins(1);
        for (at, expected) in [(SystemTime::now() - minute, None), (SystemTime::now() + minute, Some(true))] {
            let polled = &PolledFiles { used_log: Some(true), at: Some(at), ..PolledFiles::default() };
            let evidence = FileEvidence { config: Some(&config), ..FileEvidence::only(polled) };
            assert_eq!(evidence.of_log().polled, expected);
        }
    }

    #[test]
    fn a_polled_snapshot_counts_only_if_it_is_in_the_directory_and_newer() {
        let dir = tempfile::tempdir().unwrap();
        for (name, saved_s) in [("older.rdb", 1), ("dump.rdb", 2), ("newer.rdb", 3)] {
            let file = fs::File::create(dir.path().join(name)).unwrap();
            file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(saved_s)).unwrap();
        }
        let newest = |name: &str| {
            let polled = &PolledFiles { snapshot: Some(name.into()), ..PolledFiles::default() };
            DataFiles::of(&Settings::new()).newest(dir.path(), &FileEvidence::only(polled)).snapshot
        };
        assert_eq!(newest("newer.rdb"), Path::new("newer.rdb"));
        for name in ["older.rdb", "missing.rdb", dir.path().join("newer.rdb").to_str().unwrap()] {
            assert_eq!(newest(name), Path::new("dump.rdb"), "{name}");
        }
    }

    #[test]
    fn a_log_counts_only_if_the_server_would_load_it() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, mut files) = (dir.path(), DataFiles::of(&Settings::new()));
        let unknown = &LastLog::default();
        assert_eq!(files.examine(dir, unknown).unwrap(), StoredData::Nothing);
        fs::write(dir.join("appendonly.aof"), "*1\r\n").unwrap();
        fs::write(dir.join("dump.rdb"), "REDIS0009").unwrap();
        assert!(matches!(files.examine(dir, unknown).unwrap(), StoredData::Snapshot { position: None, .. }));
        files.appends = true;
        assert!(matches!(files.examine(dir, unknown).unwrap(), StoredData::Log { .. }));
        let part = "appendonly.aof.2.incr.aof".to_owned();
        let last_log = LastLog { part: Some(part.clone()), ..LastLog::default() };
        assert_eq!(files.examine(dir, &last_log).unwrap(), StoredData::ReplacedLog { part });
        assert!(files.examine(&dir.join("missing"), unknown).is_err(), "unknown is not empty");
    }

    #[test]
    fn a_snapshot_may_be_ahead_only_if_it_is_later_than_every_sign_of_the_log() {
        let now = SystemTime::now();
        let (earlier, later) = (now - Duration::from_mins(1), now + Duration::from_mins(1));
        for (appended_at, seen_at, was_used_to_the_end, expected) in [
            (earlier, Some(earlier), false, true),
            (earlier, None, false, true),
            (later, Some(earlier), false, false),
            (earlier, Some(later), false, false),
            (earlier, Some(earlier), true, false),
        ] {
            let dir = tempfile::tempdir().unwrap();
            fs::File::create(dir.path().join("appendonly.aof")).unwrap().set_modified(appended_at).unwrap();
            let files = DataFiles::of(&Settings::new());
            let shutdown = was_used_to_the_end.then_some(LoggedShutdown { had_log: true, has_saved: true });
            let last_log = LastLog { seen_at, shutdown, ..LastLog::default() };
            assert!(!files.may_be_ahead_of_log(dir.path(), &last_log));
            fs::write(dir.path().join("dump.rdb"), "REDIS0009").unwrap();
            assert_eq!(files.may_be_ahead_of_log(dir.path(), &last_log), expected);
        }
    }

    #[test]
    fn a_log_is_dated_by_its_last_file_even_if_an_earlier_one_has_a_later_time() {
        let dir = tempfile::tempdir().unwrap();
        let parts = dir.path().join("appendonlydir");
        fs::create_dir(&parts).unwrap();
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let manifest =
            "file appendonly.aof.1.base.rdb seq 1 type b\nfile appendonly.aof.1.incr.aof seq 1 type i\n";
        for (name, content, at_s) in
            [("manifest", manifest, 90), ("1.base.rdb", "R", 90), ("1.incr.aof", "*", 30)]
        {
            let path = parts.join(format!("appendonly.aof.{name}"));
            fs::write(&path, content).unwrap();
            fs::File::open(&path).unwrap().set_modified(at(at_s)).unwrap();
        }
        let files = DataFiles { appends: true, ..DataFiles::of(&Settings::new()) };
        let found = files.examine(dir.path(), &LastLog::default()).unwrap();
        assert!(matches!(found, StoredData::Log { appended_at, .. } if appended_at == at(30)), "{found:?}");
    }

    #[test]
    fn the_modification_time_counts_only_within_the_second_in_the_header() {
        let at = |ms| SystemTime::UNIX_EPOCH + Duration::from_millis(ms);
        let snapshot = tempfile::NamedTempFile::new().unwrap();
        fs::write(&snapshot, b"REDIS0009\xfa\x05ctime\xc2\x07\0\0\0").unwrap();
        for (modified_ms, saved_ms) in [(7400, 7400), (60_000, 7999), (0, 7000)] {
            snapshot.as_file().set_modified(at(modified_ms)).unwrap();
            assert_eq!(saved_at(snapshot.path()).unwrap(), at(saved_ms));
        }
    }

    #[test]
    fn a_received_snapshot_has_both_its_sender_s_time_and_its_own() {
        let at = |ms| SystemTime::UNIX_EPOCH + Duration::from_millis(ms);
        let dir = tempfile::tempdir().unwrap();
        let snapshot = dir.path().join("dump.rdb");
        fs::write(&snapshot, b"REDIS0009\xfa\x05ctime\xc2\x07\0\0\0").unwrap();
        fs::File::open(snapshot).unwrap().set_modified(at(60_000)).unwrap();
        assert_eq!(
            DataFiles::of(&Settings::new()).examine(dir.path(), &LastLog::default()).unwrap(),
            StoredData::Snapshot { saved_at: at(7999), modified_at: at(60_000), position: None }
        );
    }

    #[test]
    fn a_directory_in_place_of_the_snapshot_does_not_prevent_keeping_the_log() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("dump.rdb")).unwrap();
        fs::write(dir.path().join("appendonly.aof"), "*1\r\n").unwrap();
        let kept = DataFiles::of(&Settings::new()).keep(dir.path(), KeepScope::All).unwrap().unwrap();
        assert!(kept.join("appendonly.aof").is_file());
    }

    #[test]
    fn a_replaced_log_is_found_until_the_server_writes_again() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, files) = (dir.path(), DataFiles::of(&Settings::new()));
        let replaced = || files.keep(dir, KeepScope::ReplacedLog).unwrap();
        fs::write(dir.join("appendonly.aof"), "log").unwrap();
        fs::write(dir.join("dump.rdb"), "snapshot").unwrap();
        files.keep(dir, KeepScope::Snapshot).unwrap();
        assert_eq!(replaced(), None);

        let kept = files.keep(dir, KeepScope::All).unwrap();
        files.rebuild_log(dir).unwrap();
        assert_eq!(replaced(), kept);

        let log = fs::File::open(dir.join("appendonly.aof")).unwrap();
        log.set_modified(SystemTime::now() + Duration::from_secs(1)).unwrap();
        assert_eq!(replaced(), None);
    }

    #[test]
    fn a_replaced_log_is_found_although_the_clock_was_set_back_after_its_last_write() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, files) = (dir.path(), DataFiles::of(&Settings::new()));
        fs::write(dir.join("appendonly.aof"), "log").unwrap();
        fs::write(dir.join("dump.rdb"), "snapshot").unwrap();
        let log = fs::File::open(dir.join("appendonly.aof")).unwrap();
        log.set_modified(SystemTime::now() + Duration::from_hours(1)).unwrap();
        let kept = files.keep(dir, KeepScope::All).unwrap().unwrap();
        files.rebuild_log(dir).unwrap();
        assert_eq!(files.keep(dir, KeepScope::ReplacedLog).unwrap(), Some(kept));
    }

    #[test]
    fn kept_files_survive_the_clean_up_and_a_later_rollback() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, files) = (dir.path(), DataFiles::of(&Settings::new()));
        assert_eq!(files.keep(dir, KeepScope::All).unwrap(), None);
        fs::write(dir.join("dump.rdb"), "first").unwrap();
        let first = files.keep(dir, KeepScope::All).unwrap().unwrap();
        files.set_aside(dir, std::slice::from_ref(&files.snapshot)).unwrap();
        fs::write(dir.join("dump.rdb"), "second").unwrap();
        let second = files.keep(dir, KeepScope::All).unwrap().unwrap();
        files.clear_aside(dir).unwrap();

        let read = |file: PathBuf| fs::read_to_string(file).unwrap();
        assert_eq!(read(first.join("dump.rdb")), "first");
        assert_eq!(["dump.rdb", "aside/dump.rdb"].map(|name| read(second.join(name))), ["second", "first"]);
    }
}
