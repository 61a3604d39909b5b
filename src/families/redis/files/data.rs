//! A server's snapshot and append-only files.

use std::{
    fs,
    path::{Path, PathBuf},
    time::SystemTime,
};

use anyhow::{Context, Result};
use segue_core::{Release, Verdict};
use segue_redis::{aof::Manifest, releases};
use segue_store::upkeep::Settings;
use serde::{Deserialize, Serialize};

use super::path_of;

/// The subdirectory for data files that are set aside because the running release can't read them.
const ASIDE: &str = "aside";

/// The names of a server's data files, relative to its working directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataFiles {
    pub snapshot: PathBuf,
    pub append_file: PathBuf,
    pub append_dir: PathBuf,
    pub nodes: PathBuf,
    /// Whether `appendonly` is enabled, so that the server loads its append-only files at startup.
    pub appends: bool,
}

impl DataFiles {
    #[must_use]
    pub fn of(settings: &Settings) -> Self {
        let name = |option: &str, default: &str| {
            settings.get(option).map_or(default.into(), |name| path_of(name).to_owned())
        };
        Self {
            snapshot: name("dbfilename", "dump.rdb"),
            append_file: name("appendfilename", "appendonly.aof"),
            append_dir: name("appenddirname", "appendonlydir"),
            nodes: name("cluster-config-file", "nodes.conf"),
            appends: settings.get("appendonly").is_some_and(|value| value == b"yes"),
        }
    }

    pub(crate) fn has_log(&self, dir: &Path) -> bool {
        !self.append_only(dir).is_empty()
    }

    /// Like [`Self::of`], but for incomplete `settings`. If a name isn't set and the default file doesn't exist, the newest file
    /// of that kind in `dir` is used.
    #[must_use]
    pub fn found_in(dir: &Path, settings: &Settings) -> Self {
        let entries = |dir: &Path| fs::read_dir(dir).into_iter().flatten().flatten();
        let newest = |dir: &Path, extension: &str| {
            let is_wanted = |name: &str| name.ends_with(extension) && !name.starts_with("temp-");
            let files = entries(dir)
                .filter(|file| is_wanted(&file.file_name().to_string_lossy()) && file.path().is_file());
            files
                .max_by_key(|file| file.metadata().and_then(|metadata| metadata.modified()).ok())
                .map(|file| PathBuf::from(file.file_name()))
        };
        let mut files = Self::of(settings);
        if !settings.contains_key("dbfilename") && !dir.join(&files.snapshot).exists() {
            files.snapshot = newest(dir, ".rdb").unwrap_or(files.snapshot);
        }
        if !settings.contains_key("appenddirname") && !dir.join(&files.append_dir).exists() {
            let is_log = |entry: &fs::DirEntry| {
                !entry.file_name().to_string_lossy().starts_with('.')
                    && newest(&entry.path(), ".manifest").is_some()
            };
            files.append_dir =
                entries(dir).find(is_log).map_or(files.append_dir, |entry| entry.file_name().into());
        }
        if !settings.contains_key("appendfilename") && files.append_only(dir).is_empty() {
            let of_manifest =
                newest(&dir.join(&files.append_dir), ".manifest").map(|name| name.with_extension(""));
            files.append_file = of_manifest.or_else(|| newest(dir, ".aof")).unwrap_or(files.append_file);
        }
        files
    }

    /// Returns the file name of the pre-upgrade backup. It is derived from the snapshot's name, because several servers may share
    /// a directory.
    #[must_use]
    pub fn backup(&self) -> PathBuf {
        match self.snapshot.to_string_lossy() {
            name if name == "dump.rdb" => "before-upgrade.rdb".into(),
            name => format!("before-upgrade-{name}").into(),
        }
    }

    /// Returns a free path for a snapshot that has content whose loss was accepted. An earlier one may be the only copy of its own.
    #[must_use]
    pub fn unused_original(&self, dir: &Path) -> PathBuf {
        let mut paths =
            (1..).map(|number| dir.join(format!("original-{number}-{}", self.snapshot.display())));
        paths.find(|path| !path.exists()).unwrap_or_default()
    }

    /// Lists the existing files, relative to `dir`, that must move if the server's data directory changes. The backup is
    /// excluded, so that the path in the upgrade report stays valid.
    #[must_use]
    pub fn all(&self, dir: &Path) -> Vec<PathBuf> {
        let mut all = self.append_only(dir);
        all.extend([self.snapshot.clone(), self.nodes.clone()]);
        all.extend(
            self.append_only(&dir.join(ASIDE))
                .iter()
                .chain([&self.snapshot])
                .map(|name| Path::new(ASIDE).join(name)),
        );
        all.retain(|name| dir.join(name).exists());
        all
    }

    /// Returns the append-only files that exist, in either layout.
    #[must_use]
    pub fn append_only(&self, dir: &Path) -> Vec<PathBuf> {
        let start = format!("{}.", self.append_file.to_string_lossy());
        let parts = fs::read_dir(dir.join(&self.append_dir))
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.file_name());
        // A release that takes over a single file moves it into the directory under its own name.
        let parts = parts
            .filter(|name| *name == *self.append_file || name.to_string_lossy().starts_with(&start))
            .map(|name| self.append_dir.join(name));
        parts.chain(dir.join(&self.append_file).exists().then(|| self.append_file.clone())).collect()
    }

    /// Returns whether the append-only files have a part of this name, or had one before they were converted.
    pub(super) fn has_part(&self, dir: &Path, name: &str) -> bool {
        [dir, &dir.join(ASIDE)].iter().any(|dir| dir.join(&self.append_dir).join(name).exists())
    }

    pub(super) fn manifest(&self, dir: &Path) -> PathBuf {
        dir.join(&self.append_dir).join(format!("{}.manifest", self.append_file.display()))
    }

    /// Returns an append-only file that the manifest lists, but that doesn't exist.
    pub(crate) fn missing_part(&self, dir: &Path) -> Option<PathBuf> {
        self.listed_parts(dir)?.into_iter().find(|part| !part.exists())
    }

    /// Returns the paths of the append-only files in the manifest, in the order in which a server loads them.
    fn listed_parts(&self, dir: &Path) -> Option<Vec<PathBuf>> {
        let manifest = Manifest::parse(&read_manifest(&self.manifest(dir))?).ok()?;
        Some(manifest.loaded().map(|part| dir.join(&self.append_dir).join(path_of(&part.name))).collect())
    }

    /// Returns the time on the append-only file that has the last write. If the clock has been set back, an earlier file has a
    /// later time.
    pub(super) fn last_write_at(&self, dir: &Path) -> SystemTime {
        // Beside a single file, the manifest may be a leftover.
        let parts = self.listed_parts(dir).filter(|_| !dir.join(&self.append_file).exists());
        let modified = parts.and_then(|parts| fs::metadata(parts.last()?).ok()?.modified().ok());
        modified.unwrap_or_else(|| self.appended_at(dir))
    }

    /// Returns whether there is a snapshot or an append-only file.
    pub(crate) fn exist(&self, dir: &Path) -> bool {
        dir.join(&self.snapshot).exists() || !self.append_only(dir).is_empty()
    }

    /// Returns whether the snapshot is at least as new as the append-only files. This matters because a replica can only do a
    /// partial resync after loading a snapshot.
    #[must_use]
    pub fn has_fresh_snapshot(&self, dir: &Path) -> bool {
        let saved_at = fs::metadata(dir.join(&self.snapshot)).and_then(|file| file.modified());
        saved_at.is_ok_and(|saved_at| saved_at >= self.appended_at(dir))
    }

    /// Returns whether the snapshot's file was created after the last write to the append-only files. One that was merely finished
    /// later lacks the writes that arrived while it was being saved. This is [no proof](super::FinalSave::Unknown) for a background
    /// save.
    pub(crate) fn is_snapshot_begun_after_log(&self, dir: &Path) -> bool {
        let begun_at = fs::metadata(dir.join(&self.snapshot)).and_then(|file| file.created());
        self.has_fresh_snapshot(dir) && begun_at.ok().is_none_or(|begun_at| begun_at >= self.appended_at(dir))
    }

    pub(super) fn appended_at(&self, dir: &Path) -> SystemTime {
        let modified = |name: &PathBuf| fs::metadata(dir.join(name)).and_then(|file| file.modified()).ok();
        // From Redis 8.0 on, a server that exits rewrites its manifest after it has saved the snapshot.
        let mut commands = self.append_only(dir);
        commands.retain(|name| !is_manifest(name));
        commands.iter().filter_map(modified).max().unwrap_or(SystemTime::UNIX_EPOCH)
    }

    /// Predicts whether a running server needs a snapshot to keep its data when it switches from the release `writer` to the release
    /// `reader`. It does unless it has an append-only file that `reader` can load.
    #[must_use]
    pub fn needs_snapshot(&self, writer: &Release, reader: &Release) -> bool {
        !(self.appends && releases::verdict(writer, reader) == Verdict::Same)
    }

    /// Returns the paths of the non-empty append-only files, excluding the manifest.
    pub(crate) fn log_parts(&self, dir: &Path) -> Vec<PathBuf> {
        let is_empty = |file: &PathBuf| fs::metadata(file).is_ok_and(|file| file.len() == 0);
        let files = self.append_only(dir).into_iter().map(|name| dir.join(name));
        files.filter(|file| !is_manifest(file) && !is_empty(file)).collect()
    }

    /// Sets the append-only files aside, and puts a copy of the snapshot in their place.
    pub(crate) fn rebuild_log(&self, dir: &Path) -> Result<()> {
        let copy = dir.join(format!("temp-{}", self.append_file.display()));
        fs::copy(dir.join(&self.snapshot), &copy)
            .with_context(|| format!("cannot write {}", copy.display()))?;
        // The snapshot stays complete, so that this can be repeated.
        let file = fs::File::open(&copy)?;
        file.set_modified(self.appended_at(dir))?;
        file.sync_all()?;
        self.set_aside(dir, &self.append_only(dir))?;
        Ok(fs::rename(&copy, dir.join(&self.append_file))?)
    }

    pub(super) fn set_aside(&self, dir: &Path, names: &[PathBuf]) -> Result<()> {
        let aside = dir.join(ASIDE);
        if !names.contains(&self.snapshot) {
            self.append_only(&aside).iter().try_for_each(|name| fs::remove_file(aside.join(name)))?;
        }
        for name in names {
            let to = aside.join(name);
            let moved =
                to.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::rename(dir.join(name), &to));
            moved.with_context(|| format!("cannot move {} to {}", name.display(), aside.display()))?;
        }
        let _not_empty = fs::remove_dir(dir.join(&self.append_dir));
        Ok(())
    }

    /// Deletes the files that were set aside.
    ///
    /// # Errors
    /// Fails if a file can't be deleted.
    pub fn clear_aside(&self, dir: &Path) -> Result<()> {
        self.all(dir)
            .iter()
            .filter(|name| name.starts_with(ASIDE))
            .try_for_each(|name| fs::remove_file(dir.join(name)))?;
        let _not_empty = [dir.join(ASIDE).join(&self.append_dir), dir.join(ASIDE)].map(fs::remove_dir);
        Ok(())
    }
}

/// Returns the text of a manifest, unless it is unreadable or too large to be one.
#[must_use]
pub fn read_manifest(manifest: &Path) -> Option<Vec<u8>> {
    let is_plausible = fs::metadata(manifest).ok()?.len() <= Manifest::BYTES_MAX as u64;
    is_plausible.then(|| fs::read(manifest).ok())?
}

pub(super) fn is_manifest(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "manifest")
}

/// Returns the current size of the newest `temp-` file in `dir`, which is the snapshot or AOF that the server is writing.
#[must_use]
pub fn written_bytes(dir: &Path) -> Option<u64> {
    let files = fs::read_dir(dir)
        .ok()?
        .flatten()
        .filter(|entry| entry.file_name().to_string_lossy().starts_with("temp-"));
    let newest = files.filter_map(|entry| entry.metadata().ok()).max_by_key(|file| file.modified().ok())?;
    Some(newest.len())
}

#[cfg(test)]
mod tests {
    use std::{fs::File, time::Duration};

    use super::*;

    #[test]
    fn a_snapshot_that_was_begun_before_the_last_write_is_fresh_but_not_complete() {
        let dir = tempfile::tempdir().unwrap();
        let files = DataFiles::of(&Settings::new());
        let snapshot = File::create(dir.path().join(&files.snapshot)).unwrap();
        let log = File::create(dir.path().join(&files.append_file)).unwrap();
        let Ok(begun_at) = snapshot.metadata().unwrap().created() else {
            return eprintln!("skipped: the file system doesn't record when a file was created");
        };
        let second = Duration::from_secs(1);
        snapshot.set_modified(begun_at + 2 * second).unwrap();
        for (appended_at, is_complete) in [(begun_at - second, true), (begun_at + second, false)] {
            log.set_modified(appended_at).unwrap();
            assert!(files.has_fresh_snapshot(dir.path()));
            assert_eq!(files.is_snapshot_begun_after_log(dir.path()), is_complete);
        }
    }
}
