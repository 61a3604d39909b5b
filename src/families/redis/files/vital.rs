//! Edits the settings that decide whether a start keeps a server's data: which file it loads, and its memory limit.
//!
//! A sidecar restores other settings once the server answers. For these, that is too late.

use std::{
    fs,
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
};

use anyhow::Result;
use segue_store::{
    failure::{Alignment, Eviction, FileKind, MemoryLimit},
    upkeep::Settings,
};

use super::{ConfigFiles, DataFiles, bytes_of, path_of};

/// The policy under which a full server refuses writes instead. It is the default.
const NO_EVICTION: &str = "noeviction";

/// What the next start of a server has to preserve.
pub struct Vitals<'a> {
    pub dir: &'a Path,
    pub data: &'a DataFiles,
    /// Which of those files have the newest data. `None` if the config may decide.
    pub newest: Option<FileKind>,
    /// The limit that the server last had.
    pub limit: Option<&'a MemoryLimit>,
}

impl Vitals<'_> {
    /// Returns only the settings without which data would be lost, because the rest of this config is up to the operator's hooks.
    pub fn lacking_in(&self, config: &ConfigFiles) -> Settings {
        let Self { dir, data, newest, limit } = *self;
        let mut lacking = Settings::new();
        let has_empty_log = data.has_log(dir) && data.log_parts(dir).is_empty();
        let appends = match (newest, config.is_on("appendonly")) {
            // Without the file, the server would start empty.
            (Some(FileKind::Log), false) if data.has_log(dir) => Some("yes"),
            // An empty log yields to the snapshot in a comparison, even if it is in use.
            (Some(FileKind::Snapshot), true) if !has_empty_log => Some("no"),
            _ => None,
        };
        lacking.extend(appends.map(|value| ("appendonly".to_owned(), value.into())));
        if configured_files(config).has_later_snapshot(dir, &data.snapshot) {
            lacking.insert("dbfilename".to_owned(), data.snapshot.as_os_str().as_bytes().into());
        }
        // A directory without any data may be one that a hook has yet to fill.
        let configured_at =
            configured_dir(config).and_then(|other| configured_files(config).written_at(&other));
        if configured_at.is_some() && configured_at < data.written_at(dir) {
            lacking.extend(lacking_dir(config, dir));
        }
        if let Some(limit) = limit.filter(|limit| configured_limit(config).is_stricter_than(limit)) {
            lacking.extend(lacking_limit(config, limit));
        }
        lacking
    }

    /// Passes `config` with the `lacking` settings to `write`, if there are any.
    pub fn align(
        &self,
        config: &ConfigFiles,
        lacking: &Settings,
        write: impl FnOnce(&ConfigFiles) -> Result<()>,
    ) -> Alignment {
        let mut edited = config.clone();
        lacking.iter().for_each(|(name, value)| edited.set_value(name, value));
        let obstacle = if lacking.is_empty() { None } else { write(&edited).err() };
        let effective = if obstacle.is_some() { config } else { &edited };
        let line = |(name, value): (&String, &Vec<u8>)| format!("{name} {}", String::from_utf8_lossy(value));
        Alignment {
            lines: lacking.iter().map(line).collect(),
            obstacle: obstacle.map(|why| format!("{why:#}")),
            limit: configured_limit(effective),
            loads_log: effective.is_on("appendonly"),
            snapshot: self.data.snapshot.to_string_lossy().into_owned(),
            is_presumed: false,
        }
    }
}

/// Returns the data files that a server would use with this config.
pub fn configured_files(config: &ConfigFiles) -> DataFiles {
    let configured = |name: &str| Some((name.to_owned(), config.value(name)?));
    let names = ["dbfilename", "appendfilename", "appenddirname"].into_iter().filter_map(configured);
    DataFiles { appends: config.is_on("appendonly"), ..DataFiles::of(&names.collect()) }
}

/// Returns the data directory in the config, unless that depends on where the server is started.
pub fn configured_dir(config: &ConfigFiles) -> Option<PathBuf> {
    config.value("dir").map(|dir| path_of(&dir).to_owned()).filter(|dir| dir.is_absolute())
}

/// Returns the setting that leads `config` to `dir`, if it has another directory.
pub fn lacking_dir(config: &ConfigFiles, dir: &Path) -> Option<(String, Vec<u8>)> {
    configured_dir(config).filter(|configured| is_elsewhere(configured, dir))?;
    Some(("dir".to_owned(), dir.as_os_str().as_bytes().into()))
}

/// Returns whether `path` is another directory than `dir`. A relative one can't be compared.
pub fn is_elsewhere(path: &Path, dir: &Path) -> bool {
    let resolved = |path: &Path| fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    path.is_absolute() && resolved(path) != resolved(dir)
}

pub fn configured_limit(config: &ConfigFiles) -> MemoryLimit {
    let bytes = config.value("maxmemory").and_then(|value| bytes_of(&value));
    let policy = config.value("maxmemory-policy").unwrap_or_else(|| NO_EVICTION.into());
    memory_limit(bytes.unwrap_or_default(), &String::from_utf8_lossy(&policy))
}

pub fn memory_limit(bytes: u64, policy: &str) -> MemoryLimit {
    let policy = policy.to_ascii_lowercase();
    let eviction = match &*policy {
        _ if bytes == 0 => Eviction::None,
        NO_EVICTION => Eviction::None,
        policy if policy.starts_with("volatile") => Eviction::Expiring,
        _ => Eviction::Any,
    };
    MemoryLimit { bytes, policy, eviction }
}

/// Returns the settings that give `config` the last limit, or leave it a higher one.
pub fn lacking_limit(config: &ConfigFiles, last: &MemoryLimit) -> Settings {
    let mut lacking = Settings::new();
    if !has_room(config.value("maxmemory").and_then(|value| bytes_of(&value)), last.bytes) {
        lacking.insert("maxmemory".to_owned(), last.bytes.to_string().into());
    }
    let portable_policy = portable_policy(last);
    if ![&last.policy, &portable_policy].contains(&&configured_limit(config).policy) {
        lacking.insert("maxmemory-policy".to_owned(), portable_policy.into());
    }
    lacking
}

/// Releases before Redis 8.6 don't start with a policy that evicts the least recently modified keys.
pub fn portable_policy(limit: &MemoryLimit) -> String {
    limit.policy.replace("-lrm", "-lru")
}

/// Returns whether the configured `maxmemory` may replace the last one. The operator may have raised it so that the rollback can go on.
pub const fn has_room(configured_bytes: Option<u64>, last_bytes: u64) -> bool {
    match configured_bytes {
        None => last_bytes == 0,
        Some(0) => true,
        Some(bytes) => last_bytes > 0 && bytes >= last_bytes,
    }
}

#[cfg(test)]
mod tests {
    use std::{
        os::unix::fs::symlink,
        time::{Duration, SystemTime},
    };

    use anyhow::bail;

    use super::*;

    const CACHE: &str = "maxmemory 1kb\nmaxmemory-policy AllKeys-LRU\n";

    fn aligned(vitals: &Vitals<'_>, text: &str, write: fn(&ConfigFiles) -> Result<()>) -> Alignment {
        fs::write(vitals.dir.join("redis.conf"), text).unwrap();
        let config = ConfigFiles::read("redis.conf".as_ref(), vitals.dir).unwrap();
        vitals.align(&config, &vitals.lacking_in(&config), write)
    }

    #[test]
    fn only_a_limit_that_is_configured_and_no_lower_replaces_the_last_one() {
        assert!(has_room(Some(9), 9) && has_room(Some(0), 9) && has_room(None, 0));
        assert!(!has_room(Some(8), 9) && !has_room(Some(9), 0) && !has_room(None, 9));
    }

    #[test]
    fn the_last_limit_is_written_only_if_the_configured_one_would_evict_more() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, data) = (dir.path(), &DataFiles::of(&Settings::new()));
        for (text, (bytes, policy), lines) in [
            (CACHE, (1025, "allkeys-lru"), &["maxmemory 1025"][..]),
            (CACHE, (0, "allkeys-lru"), &["maxmemory 0"]),
            (CACHE, (1024, "noeviction"), &["maxmemory-policy noeviction"]),
            (CACHE, (1024, "volatile-lrm"), &["maxmemory-policy volatile-lru"]),
            (CACHE, (1024, "allkeys-lfu"), &[]),
            ("maxmemory 1kb\n", (2048, "allkeys-lru"), &[]),
            ("maxmemory-policy allkeys-lru\n", (2048, "noeviction"), &[]),
        ] {
            let last = memory_limit(bytes, policy);
            let vitals = Vitals { dir, data, newest: None, limit: Some(&last) };
            let alignment = aligned(&vitals, text, |_| Ok(()));
            assert_eq!(alignment.lines, lines, "{text} with {last:?}");
            assert!(!alignment.limit.is_stricter_than(&last), "{text} with {last:?}");
        }
    }

    #[test]
    fn a_link_to_the_data_directory_is_the_same_directory() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let link = dir.path().join("link");
        symlink(dir.path(), &link)?;
        assert!(!is_elsewhere(&link, &fs::canonicalize(&dir)?));
        Ok(())
    }

    #[test]
    fn the_directory_is_written_only_if_the_configured_one_has_older_data() {
        for (configured_s, is_written) in [(Some(1), true), (Some(2), false), (None, false)] {
            let [dir, configured] = [Some(2), configured_s].map(|saved_s| {
                let dir = tempfile::tempdir().unwrap();
                if let Some(saved_s) = saved_s {
                    let file = fs::File::create(dir.path().join("dump.rdb")).unwrap();
                    file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(saved_s)).unwrap();
                }
                dir
            });
            let (dir, data) = (dir.path(), &DataFiles::of(&Settings::new()));
            let vitals = Vitals { dir, data, newest: None, limit: None };
            let text = format!("dir {}\n", configured.path().display());
            let expected = Vec::from_iter(is_written.then(|| format!("dir {}", dir.display())));
            assert_eq!(aligned(&vitals, &text, |_| Ok(())).lines, expected, "{configured_s:?}");
        }
    }

    #[test]
    fn a_config_that_cannot_be_written_is_reported_as_it_is() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, data) = (dir.path(), &DataFiles::of(&Settings::new()));
        let last = memory_limit(0, "allkeys-lru");
        let vitals = Vitals { dir, data, newest: Some(FileKind::Snapshot), limit: Some(&last) };
        let alignment = aligned(&vitals, &format!("{CACHE}appendonly yes\n"), |_| bail!("denied"));
        assert_eq!(alignment.obstacle.as_deref(), Some("denied"));
        assert_eq!((alignment.limit.bytes, alignment.loads_log), (1024, true));
    }

    #[test]
    fn the_config_gets_the_newest_file_only_if_that_exists() {
        use FileKind::{Log, Snapshot};
        // The files are listed oldest first. The server has last saved to new.rdb.
        for (text, files, newest, lines) in [
            ("", &["appendonly.aof"][..], Some(Log), &["appendonly yes"][..]),
            ("", &["dump.rdb"], Some(Log), &[]),
            ("appendonly yes", &["appendonly.aof", "dump.rdb"], Some(Snapshot), &["appendonly no"]),
            ("appendonly yes", &["appendonly.aof", "dump.rdb"], None, &[]),
            ("", &["dump.rdb", "new.rdb"], None, &["dbfilename new.rdb"]),
            ("", &["new.rdb", "dump.rdb"], None, &[]),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let dir = dir.path();
            for (age, name) in (0..).zip(files.iter().rev()) {
                fs::write(dir.join(name), "REDIS0009").unwrap();
                let modified = SystemTime::now() - Duration::from_mins(age);
                fs::File::open(dir.join(name)).unwrap().set_modified(modified).unwrap();
            }
            let data = &DataFiles { snapshot: "new.rdb".into(), ..DataFiles::of(&Settings::new()) };
            let alignment = aligned(&Vitals { dir, data, newest, limit: None }, text, |_| Ok(()));
            assert_eq!(alignment.lines, lines, "{text} with {files:?}");
        }
    }
}
