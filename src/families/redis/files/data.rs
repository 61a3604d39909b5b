//! Converts a stopped server's snapshot and append-only files for another release.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::SystemTime,
};

use anyhow::{Context, Result, anyhow, ensure};
use segue_core::{LossPolicy, Release, Verdict};
use segue_hosts::helper::Reporter;
use segue_ops::Event;
use segue_redis::{aof, releases};
use segue_store::upkeep::{Activity, Settings, Work};
use serde::{Deserialize, Serialize};
use tempfile::TempPath;

use super::{header, path_of};
use crate::convert;

/// The subdirectory for data files that are set aside because the running release can't read them.
const ASIDE: &str = "aside";
/// Progress is reported each time this many bytes have been processed.
const REPORT_BYTES: u64 = 8 << 20;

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

/// The outcome of [`DataFiles::fit`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fitted {
    Readable,
    /// The server's files were set aside, so it will start empty. Holds the reason.
    Empty(String),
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

    /// Like [`Self::of`], but for incomplete `settings`. If a name isn't set and the default file doesn't exist, the newest file
    /// of that kind in `dir` is used.
    #[must_use]
    pub fn found_in(dir: &Path, settings: &Settings) -> Self {
        let entries = |dir: &Path| fs::read_dir(dir).into_iter().flatten().flatten();
        let newest = |dir: &Path, extension: &str| {
            let is_wanted = |name: &str| name.ends_with(extension) && !name.starts_with("temp-");
            let files = entries(dir).filter(|file| is_wanted(&file.file_name().to_string_lossy()));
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

    /// Returns whether the snapshot is at least as new as the append-only files. This matters because a replica can only do a
    /// partial resync after loading a snapshot.
    #[must_use]
    pub fn has_fresh_snapshot(&self, dir: &Path) -> bool {
        let modified = |name: &PathBuf| fs::metadata(dir.join(name)).and_then(|file| file.modified()).ok();
        // From Redis 8.0 on, a server that exits rewrites its manifest after it has saved the snapshot.
        let mut commands = self.append_only(dir);
        commands.retain(|name| !is_manifest(name));
        let appended = commands.iter().filter_map(modified).max().unwrap_or(SystemTime::UNIX_EPOCH);
        modified(&self.snapshot).is_some_and(|saved| saved >= appended)
    }

    /// Makes the data directory, last written by the release `writer`, loadable by the release `reader`. Readable files are kept,
    /// the snapshot is converted if that is lossless, and all other files are set aside. If `writer` is unknown, no file is
    /// assumed to be readable. With `uses_snapshot`, the server starts from an up-to-date snapshot even if AOF is enabled.
    ///
    /// # Errors
    /// Fails if a file can't be moved or the step is cancelled.
    pub fn fit(
        &self,
        dir: &Path,
        writer: Option<&Release>,
        reader: &Release,
        uses_snapshot: bool,
        reporter: &Reporter,
    ) -> Result<Fitted> {
        let append_only = self.append_only(dir);
        let needs_log = self.appends && !(uses_snapshot && self.has_fresh_snapshot(dir));
        let reads_log = writer.is_some_and(|writer| reads_log(writer, reader, needs_log));
        let mut fitted = Fitted::Readable;
        if !reads_log && !append_only.is_empty() {
            self.set_aside(dir, &append_only)?;
            if needs_log {
                fitted = Fitted::Empty(format!("{reader} can't read the append-only files"));
            }
        }
        let snapshot = dir.join(&self.snapshot);
        if snapshot.exists()
            && !writer.is_some_and(|writer| reads_snapshot(&snapshot, writer, reader))
            && let Err(why) = rewrite(&snapshot, &snapshot, None, reader, Work::Converting, reporter)
        {
            reporter.check()?;
            self.set_aside(dir, std::slice::from_ref(&self.snapshot))?;
            if !(needs_log && reads_log) {
                fitted = Fitted::Empty(format!("the snapshot was not converted: {why}"));
            }
        }
        Ok(fitted)
    }

    /// Returns whether a server needs a snapshot to keep its data when it switches from the release `writer` to the release
    /// `reader`. It does unless it has an append-only file that `reader` can load.
    #[must_use]
    pub fn needs_snapshot(&self, writer: &Release, reader: &Release) -> bool {
        !(self.appends && reads_log(writer, reader, true))
    }

    /// Returns whether a running server's current append-only files can be converted without loss. They may contain past writes
    /// that `reader` can't represent, even if that data has since been deleted.
    #[must_use]
    pub fn can_convert_log(
        &self,
        dir: &Path,
        writer: &Release,
        reader: &Release,
        reporter: &Reporter,
    ) -> bool {
        let verify = |file: &PathBuf| {
            rewrite(file, Path::new("/dev/null"), Some(writer), reader, Work::Verifying, reporter).is_ok()
        };
        self.keeps_layout(dir, writer, reader) && self.log_parts(dir).iter().all(verify)
    }

    fn keeps_layout(&self, dir: &Path, writer: &Release, reader: &Release) -> bool {
        self.appends && aof::layout(writer) == aof::layout(reader) && !self.append_only(dir).is_empty()
    }

    /// Returns the paths of the non-empty append-only files, excluding the manifest.
    fn log_parts(&self, dir: &Path) -> Vec<PathBuf> {
        let is_empty = |file: &PathBuf| fs::metadata(file).is_ok_and(|file| file.len() == 0);
        let files = self.append_only(dir).into_iter().map(|name| dir.join(name));
        files.filter(|file| !is_manifest(file) && !is_empty(file)).collect()
    }

    /// Converts the append-only files in place. None is replaced unless all of them convert successfully.
    fn convert_log(&self, dir: &Path, writer: &Release, reader: &Release, reporter: &Reporter) -> Result<()> {
        let mut converted = Vec::new();
        for file in self.log_parts(dir) {
            let name = format!("temp-{}", file.file_name().unwrap_or_default().display());
            let temporary = TempPath::try_from_path(file.with_file_name(name))?;
            rewrite(&file, &temporary, Some(writer), reader, Work::Converting, reporter)?;
            converted.push((temporary, file));
        }
        for (temporary, file) in converted {
            temporary.persist(&file)?;
            fs::File::open(file.parent().unwrap_or(dir))?.sync_all()?;
        }
        Ok(())
    }

    /// Like [`Self::fit`], but for a server that has no master to sync from and so must keep its data. Append-only files that
    /// `reader` can't load are replaced with a copy of the snapshot, which every release accepts as an AOF. If the snapshot is
    /// outdated, or `skipped_save` indicates that none was saved on shutdown, the append-only files are converted instead.
    ///
    /// # Errors
    /// Fails if the server would lose data. In that case, no files have been set aside.
    pub fn fit_without_loss(
        &self,
        dir: &Path,
        writer: &Release,
        reader: &Release,
        skipped_save: bool,
        reporter: &Reporter,
    ) -> Result<()> {
        let snapshot = dir.join(&self.snapshot);
        let append_only = self.append_only(dir);
        if !self.needs_snapshot(writer, reader) && !append_only.is_empty() {
            return self.fit(dir, Some(writer), reader, false, reporter).map(drop);
        }
        if self.keeps_layout(dir, writer, reader) && (skipped_save || !self.has_fresh_snapshot(dir)) {
            return self
                .convert_log(dir, writer, reader, reporter)
                .context("its append-only files can't be converted");
        }
        ensure!(
            if self.appends { self.has_fresh_snapshot(dir) } else { snapshot.exists() },
            "the server has not saved a snapshot when it stopped, and {reader} has nothing else to load"
        );
        if !reads_snapshot(&snapshot, writer, reader) {
            rewrite(&snapshot, &snapshot, None, reader, Work::Converting, reporter)
                .context("its snapshot can't be converted")?;
        }
        if !self.appends {
            return Ok(());
        }
        let copy = dir.join(format!("temp-{}", self.append_file.display()));
        fs::copy(&snapshot, &copy).with_context(|| format!("cannot write {}", copy.display()))?;
        // The snapshot stays fresh, so that this can be repeated.
        let file = fs::File::open(&copy)?;
        file.set_modified(fs::metadata(&snapshot)?.modified()?)?;
        file.sync_all()?;
        self.set_aside(dir, &append_only)?;
        Ok(fs::rename(&copy, dir.join(&self.append_file))?)
    }

    fn set_aside(&self, dir: &Path, names: &[PathBuf]) -> Result<()> {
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

    /// Deletes the files that [`Self::fit`] set aside.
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

fn is_manifest(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "manifest")
}

/// Returns whether `reader` can use append-only files written by `writer` without converting them.
fn reads_log(writer: &Release, reader: &Release, starts_from_log: bool) -> bool {
    // A release that keeps a directory takes over a single file only if it starts from that.
    releases::verdict(writer, reader) == Verdict::Same
        && (starts_from_log || aof::layout(writer) == aof::layout(reader))
}

/// Returns whether `reader` can load a snapshot file. If the file doesn't record which release wrote it, `last_writer` is
/// assumed.
fn reads_snapshot(file: &Path, last_writer: &Release, reader: &Release) -> bool {
    releases::reads_snapshots(header::writer(file).as_ref().unwrap_or(last_writer), reader)
}

/// Reads an entire snapshot to verify its checksum and that `release` can load it.
///
/// # Errors
/// Fails if the snapshot is corrupt or contains data that the release doesn't support.
pub fn verify_snapshot(file: &Path, release: &Release, reporter: &Reporter) -> Result<()> {
    rewrite(file, Path::new("/dev/null"), None, release, Work::Verifying, reporter)
}

/// Converts a snapshot, or an append-only file if `from` is given, for the release `to`. Fails on any loss.
fn rewrite(
    input: &Path,
    output: &Path,
    from: Option<&Release>,
    to: &Release,
    work: Work,
    reporter: &Reporter,
) -> Result<()> {
    let input = input.to_owned();
    let output = output.to_owned();
    let to = to.clone();
    let modules = vec!["all".to_owned()];
    let total_bytes = fs::metadata(&input).ok().map(|file| file.len());
    let done = AtomicU64::new(0);
    let sink = reporter.clone();
    let options = convert::Options {
        to,
        from: from.cloned(),
        loss: LossPolicy::Refuse,
        modules,
        lacking_types: Vec::new(),
        databases: None,
        renamed: Vec::new(),
        input_name: input.display().to_string(),
        input,
        output,
    };
    let progress: segue_ops::Progress = Arc::new(move |event| {
        let Event::Read(bytes) = event else { return };
        let done_bytes = done.fetch_add(bytes, Relaxed) + bytes;
        sink.activity((done_bytes % REPORT_BYTES < bytes).then_some(Activity {
            work,
            done_bytes,
            total_bytes,
        }));
    });
    let abandoned = async { while reporter.pause().await.is_ok() {} };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    runtime
        .block_on(convert::run(&options, abandoned, &progress))
        .map(drop)
        .map_err(|failure| anyhow!("{}", failure.cause))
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
