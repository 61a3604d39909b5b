//! Lists every data set in the server's directory, counts its keys, and stages one in place of the server's own.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use segue_container::prepare::is_written;
use segue_family_redis::{
    convert::Salvage,
    files::{
        DataFiles,
        decide::{DataFile, Volume, supersedes},
        header,
        judge::{parts, written_at},
    },
};
use segue_ops::Progress;
use segue_redis::aof::{self, Layout};

use crate::{
    Options,
    data::{Staged, Stager, empty_rival},
    data_set::{DataSet, is_manifest},
    entries,
    manifest::LogParts,
    report::{CopyReport, counted},
    subject::Subject,
    workspace::{self, Room},
};

/// A data set is offered if it has more than this many times the keys of the server.
const LARGER_FACTOR: u64 = 2;
/// The start of the name of a link to a snapshot that the server ignores. It ends in `.rdb`, because the start script of the Redis 8
/// image leaves a volume with other files alone.
const KEPT: &str = "segue-ignored-";

/// All data sets in a server's directory.
pub(crate) struct Inventory {
    pub copies: Vec<DataCopy>,
}

pub(crate) struct DataCopy {
    pub report: CopyReport,
    content: Content,
    /// Whether it has a name that this server uses, or would use with another `appendonly`. Any other may be another server's.
    is_own: bool,
    /// Whether its keys are counted by the trial of the repair, or by the running server.
    is_source: bool,
    /// Whether a server has written it from its data, and not merely created it at its start.
    is_written: bool,
}

enum Content {
    Snapshot,
    LogFile,
    /// `None` if the manifest is unusable.
    LogDirectory(Option<LogParts>),
}

/// Returns the file from which the server gets its data once that is converted. If its options are unknown, that may be either of
/// two.
pub(crate) fn sources(subject: &Subject, set: &DataSet, volume: &Volume) -> Result<Vec<PathBuf>> {
    let logs = match aof::layout(&subject.build.release()?) {
        Some(Layout::File) => [&volume.log_file, &volume.log_directory],
        _ => [&volume.log_directory, &volume.log_file],
    };
    let is_used = |log: &&DataFile| set.has_log && empty_rival(volume) != Some(&log.name);
    let mut log = logs.into_iter().flatten().find(is_used);
    // `prepare` makes the snapshot the AOF unless the server has one that isn't both empty and older.
    let is_superseded =
        |log: &mut &DataFile| volume.snapshot.iter().any(|snapshot| supersedes(snapshot, Some(log)));
    log.take_if(|log| set.files.appends && is_superseded(log));
    let snapshot = volume.snapshot.as_ref().filter(|_| log.is_none() || !set.files.appends);
    Ok(log.into_iter().chain(snapshot).map(|file| file.name.clone()).collect())
}

impl Inventory {
    /// Lists the data sets, and counts the keys of the snapshots. This must run as the server's user.
    pub fn list(subject: &Subject, set: &DataSet, is_running: bool) -> Result<Self> {
        let dir = &subject.dir;
        let volume = subject.judge(dir, set.files.clone())?.all_files();
        let mut sources = sources(subject, set, &volume)?;
        let logs = [&set.files.append_dir, &set.files.append_file];
        if let Some(written) = logs.into_iter().find(|log| is_running && is_in_use(&dir.join(log))) {
            sources = vec![written.clone()];
        }
        let unlisted = DataCopy::of_unlisted_parts(subject, set, is_running);
        if set.files.appends && unlisted.as_ref().is_some_and(|parts| parts.is_source) {
            sources.retain(|name| *name != set.files.snapshot);
        }
        let Volume { snapshot, log_file, log_directory, others, .. } = volume;
        let own = [snapshot, log_directory, log_file].into_iter().flatten().map(|file| (file, true));
        let mut copies = Vec::new();
        for (file, is_own) in own.chain(others.into_iter().map(|file| (file, false))) {
            let content = Content::of(dir, &file.name, set);
            let mut copy = DataCopy::new(file.name, file.age, content, is_own);
            copy.is_source = sources.contains(&copy.report.name);
            copy.report.is_loaded = subject.has_options().then_some(copy.is_source);
            copy.is_written = file.has_data || file.saved_at_s.is_some();
            copy.report.keys = (!file.has_data).then_some(0);
            if matches!(copy.content, Content::Snapshot) && (is_running || !copy.is_source) {
                copy.count_snapshot(subject, set)?;
            }
            copies.push(copy);
        }
        copies.extend(unlisted);
        Ok(Self { copies })
    }

    /// Has the server's own files counted like the others, because they won't be tried.
    pub fn count_sources_too(&mut self, subject: &Subject, set: &DataSet) -> Result<()> {
        for copy in self.copies.iter_mut().filter(|copy| copy.is_source) {
            copy.is_source = false;
            if matches!(copy.content, Content::Snapshot) {
                copy.count_snapshot(subject, set)?;
            }
        }
        Ok(())
    }

    /// Returns the number of keys in the file that the server loads, if that is known.
    pub fn loaded_keys(&self) -> Option<u64> {
        let loaded = self.copies.iter().find(|copy| copy.report.is_loaded == Some(true));
        loaded.map_or(Some(0), |copy| copy.report.keys)
    }

    /// Returns the append-only files that only a trial start can count.
    fn uncounted_logs(&mut self, dir: &Path) -> impl Iterator<Item = &mut DataCopy> {
        self.copies.iter_mut().filter(|copy| {
            let is_log = !matches!(copy.content, Content::Snapshot);
            is_log
                && !copy.is_source
                && copy.report.keys.is_none()
                && !is_in_use(&dir.join(&copy.report.name))
        })
    }

    pub fn needs_trials(&mut self, dir: &Path) -> bool {
        self.uncounted_logs(dir).next().is_some()
    }

    /// Counts the keys of the append-only files that the server ignores. One that doesn't load stays uncounted.
    pub fn count_logs(&mut self, stager: &Stager<'_>) {
        let options = Options { accepts_losses: true, ..stager.options.clone() };
        let set = stager.set.appending();
        let stager = Stager { set: &set, options: &options, saves: false, ..*stager };
        for copy in self.uncounted_logs(&stager.subject.dir) {
            if let Some(tried) = copy.stage_alone(&stager).ok().and_then(|mut staged| staged.tried.pop()) {
                (copy.report.keys, copy.report.is_damaged) = (Some(tried.loaded.keys), tried.has_lost_data);
            }
        }
    }

    /// Records what the trials of the server's own files have loaded.
    pub fn add_trials(&mut self, staged: &Staged) {
        for copy in &mut self.copies {
            let tried = staged.tried.iter().find(|tried| tried.name == copy.report.name);
            copy.is_source = tried.is_some();
            copy.report.is_loaded = copy.report.is_loaded.and(Some(copy.is_source));
            if let Some(tried) = tried {
                (copy.report.keys, copy.report.is_damaged) = (Some(tried.loaded.keys), tried.has_lost_data);
            }
        }
    }

    /// Records the `keys` of the running server as those of its append-only file.
    pub fn add_running(&mut self, keys: Option<u64>) {
        for copy in self.copies.iter_mut().filter(|copy| copy.report.is_loaded == Some(true)) {
            copy.report.keys = copy.report.keys.or(keys);
        }
    }

    /// Records that the server is to start from the copy `name`.
    pub fn choose(&mut self, name: &Path) {
        self.copies.iter_mut().for_each(|copy| copy.report.is_loaded = Some(copy.report.name == name));
    }

    pub fn reports(&self) -> Vec<CopyReport> {
        self.copies.iter().map(|copy| copy.report.clone()).collect()
    }

    pub fn named(&self, name: &Path, dir: &Path) -> Result<&DataCopy> {
        let name = name.strip_prefix(dir).unwrap_or(name);
        self.copies.iter().find(|copy| copy.report.name == name).with_context(|| {
            let names: Vec<_> =
                self.copies.iter().map(|copy| copy.report.name.display().to_string()).collect();
            let found = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
            format!("{} is not a data set in {}, which has {found}", name.display(), dir.display())
        })
    }

    /// Returns the copy to propose for a server without keys: the largest intact one that it ignores, among those with its own
    /// names. There is none if its own file shows that its keys were deleted, as when a queue has been worked off.
    pub fn substitute(&self) -> Option<&DataCopy> {
        if self.copies.iter().any(|copy| copy.is_source && copy.is_written && !copy.report.is_damaged) {
            return None;
        }
        let is_fit = |copy: &&DataCopy| {
            copy.is_own && copy.report.is_loaded == Some(false) && !copy.report.is_damaged && copy.keys() > 0
        };
        self.copies.iter().filter(is_fit).max_by_key(|copy| copy.keys())
    }

    /// Returns the copy that may be better than the `keys` that the server gets: one that is much larger, or one that is intact
    /// while its own is damaged.
    pub fn better_than(&self, keys: u64) -> Option<&DataCopy> {
        let is_source_damaged = self.copies.iter().any(|copy| copy.is_source && copy.report.is_damaged);
        let is_better = |copy: &&DataCopy| {
            let is_intact = !copy.report.is_damaged && copy.keys() > 0;
            copy.is_much_larger_than(keys) || is_intact && is_source_damaged
        };
        self.copies.iter().filter(is_better).max_by_key(|copy| (copy.is_own, copy.keys()))
    }

    /// Returns whether the file that the server loads is much smaller than the snapshot that it ignores. The sizes are all that
    /// can be compared if the server can't be queried.
    pub fn ignores_larger_file(&self, dir: &Path) -> bool {
        let bytes = |copy: &DataCopy| -> u64 {
            let files = parts(&dir.join(&copy.report.name));
            files.iter().filter_map(|file| fs::metadata(file).ok()).map(|file| file.len()).sum()
        };
        let loaded_bytes: u64 = self.copies.iter().filter(|copy| copy.is_source).map(bytes).sum();
        self.endangered(0)
            .is_some_and(|snapshot| bytes(snapshot) > loaded_bytes.saturating_mul(LARGER_FACTOR))
    }

    /// Returns the server's snapshot, if a save of only `keys` would overwrite a much larger one.
    pub fn endangered(&self, keys: u64) -> Option<&DataCopy> {
        let is_snapshot = |copy: &&DataCopy| copy.is_own && matches!(copy.content, Content::Snapshot);
        self.copies.iter().find(is_snapshot).filter(|copy| copy.is_much_larger_than(keys))
    }
}

impl Content {
    fn of(dir: &Path, name: &Path, set: &DataSet) -> Self {
        let path = dir.join(name);
        if path.is_dir() {
            let own = Some(set.manifest(dir)).filter(|own| own.starts_with(&path) && own.exists());
            let manifest = own.or_else(|| entries(&path).find(|entry| is_manifest(entry)));
            return Self::LogDirectory(manifest.as_deref().and_then(LogParts::listed_in));
        }
        // An AOF may begin with a snapshot.
        let is_log = name == set.files.append_file || name.to_string_lossy().contains(".aof");
        if name != set.files.snapshot && (is_log || !header::is_snapshot(&path)) {
            Self::LogFile
        } else {
            Self::Snapshot
        }
    }
}

impl DataCopy {
    fn new(name: PathBuf, age: Duration, content: Content, is_own: bool) -> Self {
        let report =
            CopyReport { name, keys: None, age_s: age.as_secs(), is_damaged: false, is_loaded: Some(false) };
        Self { report, content, is_own, is_source: false, is_written: true }
    }

    /// Describes the parts in the server's append-only directory that its manifest doesn't list. They go by the name of the first.
    fn of_unlisted_parts(subject: &Subject, set: &DataSet, is_running: bool) -> Option<Self> {
        let parts = LogParts::unlisted(&subject.dir, set)?;
        let paths: Vec<_> = parts.files.iter().map(|file| parts.path(file)).collect();
        let age = paths.iter().filter_map(|path| written_at(path)).max()?.elapsed().unwrap_or_default();
        let name = paths.first()?.strip_prefix(&subject.dir).ok()?.to_owned();
        let mut copy = Self::new(name, age, Content::LogDirectory(Some(parts)), true);
        // The rescue rebuilds a manifest that is unusable, and the server then loads them.
        if set.has_log && !is_running && LogParts::listed_in(&set.manifest(&subject.dir)).is_none() {
            if set.manifest(&subject.dir).exists() {
                return None;
            }
            (copy.report.name, copy.is_source) = (set.files.append_dir.clone(), true);
        }
        copy.report.is_loaded = subject.has_options().then_some(copy.is_source);
        Some(copy)
    }

    fn count_snapshot(&mut self, subject: &Subject, set: &DataSet) -> Result<()> {
        let judge = subject
            .judge(&subject.dir, DataFiles { snapshot: self.report.name.clone(), ..set.files.clone() })?;
        let file = Salvage::open(&judge, &self.report.name).ok().filter(|file| !file.has_unknown_format());
        // A file that can't be read stays uncounted.
        if let Some((keys, is_intact)) = file.and_then(|file| file.count_keys().ok()) {
            (self.report.keys, self.report.is_damaged) = (Some(keys), !is_intact);
        }
        Ok(())
    }

    fn keys(&self) -> u64 {
        self.report.keys.unwrap_or(0)
    }

    fn is_much_larger_than(&self, keys: u64) -> bool {
        self.keys() > keys.saturating_mul(LARGER_FACTOR)
    }

    /// Describes it as a clause, such as `dump.rdb has 7 keys`.
    pub fn describe(&self) -> String {
        let doubt = if self.is_own || self.report.name.to_string_lossy().starts_with(KEPT) {
            ""
        } else {
            ", if it is this server's,"
        };
        let keys = self.report.keys.map_or_else(|| "other data".to_owned(), |keys| counted(keys, "key"));
        format!("{}{doubt} has {keys}", self.report.name.display())
    }

    /// Gives the snapshot a second name, which no server writes to, unless it has one already. Returns that name.
    pub fn keep(&self, dir: &Path, progress: &Progress) -> Result<PathBuf> {
        let snapshot = dir.join(&self.report.name);
        let identity =
            |path: &Path| fs::metadata(path).ok().map(|file| (file.len(), file.mtime(), file.mtime_nsec()));
        let is_usable = |path: &PathBuf| !path.exists() || identity(path) == identity(&snapshot);
        let mut paths = (1..).map(|number: u64| dir.join(format!("{KEPT}{number}.rdb")));
        let kept = paths.find(is_usable).context("there is no free name")?;
        if !kept.exists() {
            workspace::link(&snapshot, &kept, progress)?;
            fs::File::open(dir)?.sync_all()?;
        }
        Ok(kept.strip_prefix(dir)?.to_owned())
    }

    /// Stages it as the server's only data, in the form that the server loads.
    pub fn stage(&self, stager: &Stager<'_>) -> Result<Staged> {
        let options = Options { snapshot_age_max: Duration::MAX, ..stager.options.clone() };
        let stager = Stager { options: &options, ..*stager };
        let check = |staged: Staged| {
            ensure!(
                staged.tried.iter().all(|tried| !tried.has_lost_data),
                "{} is damaged too. To salvage it, put it in the place of the server's own file, and run the rescue again",
                self.report.name.display()
            );
            Ok(staged)
        };
        if stager.set.files.appends || matches!(self.content, Content::Snapshot) {
            return self.stage_alone(&stager).and_then(check);
        }
        // Only a server can turn commands into a snapshot.
        let replayed =
            check(self.stage_alone(&Stager { set: &stager.set.appending(), saves: true, ..stager })?)?;
        let snapshot = &stager.set.files.snapshot;
        let source = fresh_source(&stager)?;
        fs::rename(stager.workspace.path(Room::Saved).join(snapshot), source.join(snapshot))?;
        Ok(Staged { warnings: replayed.warnings, ..Stager { source: &source, ..stager }.stage()? })
    }

    /// Stages it under the name that the server has for its kind of file.
    fn stage_alone(&self, stager: &Stager<'_>) -> Result<Staged> {
        let Stager { subject, set, progress, .. } = *stager;
        let (path, source) = (subject.dir.join(&self.report.name), fresh_source(stager)?);
        match &self.content {
            Content::Snapshot => workspace::link(&path, &source.join(&set.files.snapshot), progress)?,
            Content::LogFile => workspace::link(&path, &source.join(&set.files.append_file), progress)?,
            Content::LogDirectory(parts) => {
                let parts =
                    parts.as_ref().with_context(|| format!("{} has no usable manifest", path.display()))?;
                parts.link_into(&source, set, progress)?;
            }
        }
        Stager { source: &source, ..*stager }.stage()
    }
}

/// Returns a source directory without data. A cluster node keeps its identity.
fn fresh_source(Stager { subject, set, workspace, progress, .. }: &Stager<'_>) -> Result<PathBuf> {
    let source = workspace.empty(Room::Source)?;
    let nodes = &set.files.nodes;
    if set.existing(&subject.dir).contains(nodes) {
        workspace::link(&subject.dir.join(nodes), &source.join(nodes), progress)?;
    }
    Ok(source)
}

/// Returns whether a server is appending to a file or directory.
fn is_in_use(path: &Path) -> bool {
    parts(path).iter().any(|part| is_written(part))
}
