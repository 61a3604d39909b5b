//! Decides which files to convert, based on the observed state. This module is pure: it reads no files and no clock.

use std::{
    path::PathBuf,
    time::{Duration, SystemTime},
};

use segue_core::LossPolicy;
use segue_redis::aof::Layout;

pub struct Server {
    /// The AOF layout that the server loads: a single file or a directory.
    pub layout: Layout,
    pub knowledge: Knowledge,
    /// The value of `appendonly`, if it is known.
    pub appends: Option<bool>,
    /// Whether the server depends on its files, because it has persistence enabled and no master is known to replace them.
    pub relies_on_files: bool,
}

/// How much of the server's final command line is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Knowledge {
    Exact,
    /// The server's invocation is visible, but a script may add options.
    Partial,
    /// A script builds the command line, so none of it is visible.
    Hidden,
}

#[derive(Default)]
pub struct Volume {
    pub snapshot: Option<DataFile>,
    pub log_file: Option<DataFile>,
    pub log_directory: Option<DataFile>,
    /// Other snapshots and append-only files in the directory, whose names differ from those that the server is configured to
    /// load.
    pub others: Vec<DataFile>,
    /// The file name for a single-file AOF. Every release loads this file unless it finds an AOF directory.
    pub log_name: PathBuf,
    /// The age up to which the snapshot may replace a missing AOF, if there is a limit.
    pub snapshot_age_max: Option<Duration>,
    /// Whether the server has save points, and so will overwrite the snapshot.
    pub has_save_points: bool,
}

impl Volume {
    /// Returns whether any file with one of the server's own names has data.
    #[must_use]
    pub fn has_data(&self) -> bool {
        [&self.snapshot, &self.log_file, &self.log_directory].into_iter().flatten().any(|file| file.has_data)
    }
}

/// A snapshot, or an AOF in either layout.
#[derive(Debug, PartialEq, Eq)]
pub struct DataFile {
    pub name: PathBuf,
    /// The file's modification time, which is unreliable if the volume was copied.
    pub written_at: SystemTime,
    /// The save time recorded in the RDB header, in Unix seconds, if the whole file was written at once.
    pub saved_at_s: Option<u32>,
    /// The time since its save time, or else since its modification.
    pub age: Duration,
    pub has_data: bool,
}

/// Whether the server can load a file, judged by the file's content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fit {
    Loadable,
    /// The server would load the file, but drop its transactions unless they are unwrapped.
    Wrapped,
    /// According to the release tables, the server can't load the file.
    TooNew {
        lacking_types: Vec<String>,
    },
    /// The file may not load: the server appears to lack a module, or is newer than the release tables.
    Doubtful {
        lacking_types: Vec<String>,
    },
    /// Segue can't parse the file. Holds the reason.
    Unreadable(String),
}

#[derive(Debug, Default)]
pub struct Plan {
    pub conversions: Vec<Conversion>,
    pub warnings: Vec<String>,
}

#[derive(Debug)]
pub struct Conversion {
    pub source: PathBuf,
    pub target: PathBuf,
    /// An AOF directory to set aside, because the converted file replaces it.
    pub obsolete: Option<PathBuf>,
    /// Whether the server would fail to start or lose data without this conversion. Only then does a failed conversion block
    /// startup.
    pub is_required: bool,
    /// Module types that the server lacks, whose values are dropped.
    pub lacking_types: Vec<String>,
    /// Whether it displaces another AOF that has data.
    pub displaces_data: bool,
    /// Whether the source has content of a newer release.
    pub is_too_new: bool,
    /// Whether the server could load the source as it is, except for its transactions.
    pub only_unwraps: bool,
    /// The age of the source, if it is a snapshot that becomes the AOF.
    pub substitute_age: Option<Duration>,
}

/// The error returned if the server would start empty even though its volume has data. The message identifies the data file that
/// the server would ignore.
#[derive(Debug)]
pub struct Ignored(pub String, pub Obstacle);

/// What keeps a server from starting with the only data file.
#[derive(Debug, PartialEq, Eq)]
pub enum Obstacle {
    Options,
    /// The file is a snapshot of this age, which is too old to replace a missing AOF.
    Age(Duration),
}

/// Plans the conversions that the server needs in order to start with its data. `judge` reads an entire file, so it is only
/// called for files that the server might load.
pub fn decide(
    server: &Server,
    volume: &Volume,
    loss: LossPolicy,
    judge: impl Fn(&DataFile) -> Fit,
) -> Result<Plan, Ignored> {
    let mut log = choose_log(server, volume);
    let outdated = log.take_if(|log| is_outdated(server, log.file, volume));
    let snapshot = volume.snapshot.as_ref().map(Source::in_place);
    // Without the setting, the file that was written last shows what the previous server used.
    let is_log_newest = is_newer(log.map(|log| log.file), volume.snapshot.as_ref());
    let uses_log = server.appends.unwrap_or(is_log_newest || snapshot.is_none());
    let (main, spare) = if uses_log { (log, snapshot) } else { (snapshot, log) };

    let mut plan = Plan::default();
    plan.warnings.extend(match outdated {
        Some(snapshot) => Some(check_outdated(server, volume, snapshot.file)?),
        None => check_ignored(server, volume, main.map(|main| main.file), loss)?,
    });
    if let Some(main) = main {
        // A server ignores a misplaced file, which is no failure if it gets its data elsewhere.
        plan.add(main, !main.is_misplaced || server.relies_on_files, judge(main.file), volume);
    }
    if server.knowledge != Knowledge::Exact {
        for spare in spare.into_iter().chain(later_snapshot(volume).map(Source::in_place)) {
            plan.add(spare, false, judge(spare.file), volume);
        }
    }
    Ok(plan)
}

/// Returns the newest snapshot, other than the one that the server is expected to load, if it was saved after the expected one.
/// Such a file suggests that a start script configures a different file name.
fn later_snapshot(volume: &Volume) -> Option<&DataFile> {
    let expected = volume.snapshot.as_ref()?;
    let is_later =
        |other: &&DataFile| other.written_at > expected.written_at && other.saved_at_s >= expected.saved_at_s;
    volume.others.iter().filter(is_later).max_by_key(|other| other.written_at)
}

/// A file that the server might load its data from.
#[derive(Clone, Copy)]
struct Source<'a> {
    file: &'a DataFile,
    /// Whether the server would ignore this file as it is, so that it must first be converted to a single-file AOF.
    is_misplaced: bool,
}

impl<'a> Source<'a> {
    fn in_place(file: &'a DataFile) -> Self {
        Self { file, is_misplaced: false }
    }
}

/// Chooses the file that a server with AOF enabled should start from. Such a server loads only the AOF in its own layout (a
/// single file or a directory). If that AOF is missing, or is both empty and older, the AOF in the other layout or the snapshot
/// is chosen instead.
fn choose_log<'a>(server: &Server, volume: &'a Volume) -> Option<Source<'a>> {
    let file = volume.log_file.as_ref();
    let directory = volume.log_directory.as_ref();
    let (loaded, other_layout) = match server.layout {
        Layout::Folder if directory.is_some() => (directory, file),
        Layout::Folder => (file, None),
        Layout::File => (file, directory),
    };
    let snapshot = volume.snapshot.as_ref().filter(|_| server.appends == Some(true));
    let last_state = loaded.or(other_layout.filter(|log| !log.has_data));
    let substitute =
        [other_layout, snapshot].into_iter().flatten().find(|other| supersedes(other, last_state));
    match substitute {
        Some(file) => Some(Source { file, is_misplaced: true }),
        None => loaded.map(Source::in_place),
    }
}

/// Returns whether `file` is a snapshot that is too old to become the AOF. A server without save points keeps its last snapshot
/// forever, so only an empty AOF from before it, or a low age, suggests that it has the current data.
fn is_outdated(server: &Server, file: &DataFile, volume: &Volume) -> bool {
    let has_earlier_log = match server.layout {
        Layout::Folder => volume.log_file.is_some() || volume.log_directory.is_some(),
        Layout::File => {
            volume.log_file.is_some() || volume.log_directory.as_ref().is_some_and(|log| !log.has_data)
        }
    };
    volume.snapshot.as_ref() == Some(file)
        && !has_earlier_log
        && volume.snapshot_age_max.is_some_and(|max| file.age > max)
}

/// Returns a warning if the server may start without an outdated snapshot, as it would without Segue. The operator must choose
/// instead if the server's next save would overwrite what may be the only data.
fn check_outdated(server: &Server, volume: &Volume, snapshot: &DataFile) -> Result<String, Ignored> {
    let fact = format!(
        "the append-only file is missing, and {} is too old to replace it, because it was saved {} ago",
        snapshot.name.display(),
        describe_age(snapshot.age)
    );
    if server.relies_on_files && volume.has_save_points {
        return Err(Ignored(fact, Obstacle::Age(snapshot.age)));
    }
    Ok(fact + "; the server starts empty, and docs/compose.md explains how to load it instead")
}

/// Formats an age in the largest unit of which it has at least two, such as `400 days`.
#[must_use]
pub fn describe_age(age: Duration) -> String {
    const UNITS: [(u64, &str); 3] = [(86_400, "days"), (3600, "hours"), (60, "minutes")];
    let mut counts = UNITS.into_iter().map(|(unit_s, name)| (age.as_secs() / unit_s, name));
    match counts.find(|(count, _)| *count >= 2) {
        Some((count, name)) => format!("{count} {name}"),
        None => format!("{} s", age.as_secs()),
    }
}

/// Returns whether `other` is certainly the only file with data, and so should replace `loaded`, the file that the server would
/// load. This is false if `loaded` is empty but was saved later, which means that the data was deleted on purpose.
#[must_use]
pub fn supersedes(other: &DataFile, loaded: Option<&DataFile>) -> bool {
    let emptied_at_s = loaded.and_then(|loaded| loaded.saved_at_s);
    seems_only_data(other, loaded) && (emptied_at_s.is_none() || other.saved_at_s > emptied_at_s)
}

fn seems_only_data(other: &DataFile, loaded: Option<&DataFile>) -> bool {
    is_newer(Some(other), loaded) && !loaded.is_some_and(|loaded| loaded.has_data)
}

/// Returns whether `file` has data, and was written after `than`.
fn is_newer(file: Option<&DataFile>, than: Option<&DataFile>) -> bool {
    file.is_some_and(|file| file.has_data && than.is_none_or(|than| file.written_at > than.written_at))
}

/// Checks for data that the server would ignore. Returns a warning, or an error if the server would definitely start empty.
fn check_ignored(
    server: &Server,
    volume: &Volume,
    loaded: Option<&DataFile>,
    loss: LossPolicy,
) -> Result<Option<String>, Ignored> {
    if server.appends.is_none() {
        let has_only_log = volume.snapshot.is_none() && loaded.is_some_and(|log| log.has_data);
        let is_doubtful = has_only_log && server.knowledge == Knowledge::Partial;
        let warning =
            "the only data is in an append-only file, which the server loads only with appendonly yes";
        return Ok(is_doubtful.then(|| warning.to_owned()));
    }
    let logs = || [&volume.log_directory, &volume.log_file].into_iter().flatten();
    let describe = |file: &DataFile| {
        let why = match server.appends {
            _ if volume.others.contains(file) => "its options specify another name",
            Some(true) if volume.snapshot.as_ref() == Some(file) => "appendonly is on",
            Some(true) => "it loads the other layout",
            _ => "appendonly is off",
        };
        format!("the server would ignore {}, because {why}", file.name.display())
    };
    let candidates = || logs().chain(&volume.snapshot).chain(&volume.others);
    // Even if the server won't load it, an empty file under one of its names shows when a previous server had no data.
    let empty = logs().chain(&volume.snapshot).filter(|file| !file.has_data);
    let last_state = loaded.or(empty.max_by_key(|file| file.written_at));
    if let Some(only) = candidates().find(|file| seems_only_data(file, last_state)) {
        let is_superseded = candidates().any(|file| supersedes(file, last_state));
        let is_certain = is_superseded && server.knowledge == Knowledge::Exact && server.relies_on_files;
        if is_certain && loss == LossPolicy::Refuse {
            return Err(Ignored(describe(only), Obstacle::Options));
        }
        return Ok(Some(describe(only) + "; it has the only data in the directory"));
    }
    let is_log_loaded = server.appends == Some(true) && loaded == volume.snapshot.as_ref();
    let newer = logs().find(|log| !is_log_loaded && is_newer(Some(log), loaded));
    Ok(newer.map(|log| describe(log) + "; it is newer than the file that the server loads"))
}

impl Plan {
    /// Returns whether a conversion gives the server a file that it couldn't or wouldn't have loaded.
    #[must_use]
    pub fn enables_start(&self) -> bool {
        self.conversions.iter().any(|conversion| !conversion.only_unwraps)
    }

    fn add(&mut self, Source { file, is_misplaced }: Source<'_>, is_needed: bool, fit: Fit, volume: &Volume) {
        let is_too_new = matches!(fit, Fit::TooNew { .. });
        let only_unwraps = fit == Fit::Wrapped && !is_misplaced;
        let (is_certain, lacking_types) = match fit {
            Fit::Wrapped => (true, Vec::new()),
            Fit::TooNew { lacking_types } => (true, lacking_types),
            Fit::Doubtful { lacking_types } => (is_misplaced, lacking_types),
            Fit::Loadable | Fit::Unreadable(_) if is_misplaced => (true, Vec::new()),
            Fit::Loadable => return,
            Fit::Unreadable(why) => {
                return self.warnings.push(format!(
                    "cannot check {}, so it stays as it is: {why}. If the server fails on it, segue rescue can keep what is readable",
                    file.name.display()
                ));
            }
        };
        let obsolete = volume.log_directory.as_ref().filter(|_| is_misplaced);
        let mut logs = [&volume.log_file, &volume.log_directory].into_iter().flatten();
        let displaces_data = is_misplaced && logs.any(|log| log.has_data && log != file);
        self.conversions.push(Conversion {
            source: file.name.clone(),
            target: if is_misplaced { volume.log_name.clone() } else { file.name.clone() },
            obsolete: obsolete.map(|directory| directory.name.clone()),
            is_required: is_needed && is_certain,
            lacking_types,
            displaces_data,
            is_too_new,
            only_unwraps,
            substitute_age: (is_misplaced && volume.snapshot.as_ref() == Some(file)).then_some(file.age),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AGE_MAX: Duration = Duration::from_secs(100);

    /// Runs `decide` on a test case. `files` are listed from oldest to newest, as `name:state`. The result lists the conversions,
    /// with `?` marking optional ones, and a `!` for each warning.
    fn outcome(server: &str, files: &str) -> String {
        let has = |word: &str| server.split(' ').any(|own| own == word);
        let knowledge = match () {
            () if has("hidden") => Knowledge::Hidden,
            () if has("partial") => Knowledge::Partial,
            () => Knowledge::Exact,
        };
        let described = Server {
            layout: if has("6.2") { Layout::File } else { Layout::Folder },
            knowledge,
            appends: (has("appends") || has("saves") || has("cache")).then_some(has("appends")),
            relies_on_files: !has("cache"),
        };
        let states: Vec<_> = files.split_whitespace().map(|file| file.split_once(':').unwrap()).collect();
        let mut volume = Volume {
            log_name: "aof".into(),
            snapshot_age_max: Some(AGE_MAX),
            has_save_points: !has("unsaved"),
            ..Volume::default()
        };
        for (order, (name, state)) in (0..).zip(&states) {
            let written_at = SystemTime::UNIX_EPOCH + Duration::from_secs(order);
            // A copy has made such a snapshot look newer than it is.
            let saved_at_s = [("copied", 1), ("emptied", 2), ("later", 3)]
                .iter()
                .find(|(own, _)| own == state)
                .map(|(_, at)| *at);
            let age = AGE_MAX + Duration::from_secs((*state == "old").into());
            let file = DataFile {
                name: name.into(),
                written_at,
                saved_at_s,
                age,
                has_data: !state.starts_with("empt"),
            };
            match *name {
                "rdb" => volume.snapshot = Some(file),
                "aof" => volume.log_file = Some(file),
                "dir" => volume.log_directory = Some(file),
                _ => volume.others.push(file),
            }
        }
        let judge = |file: &DataFile| match states
            .iter()
            .find(|(name, _)| file.name == PathBuf::from(name))
            .unwrap()
            .1
        {
            "new" => Fit::TooNew { lacking_types: Vec::new() },
            "module" => Fit::Doubtful { lacking_types: Vec::new() },
            "wrapped" => Fit::Wrapped,
            "damaged" => Fit::Unreadable(String::new()),
            _ => Fit::Loadable,
        };
        let loss = if has("degrade") { LossPolicy::Degrade } else { LossPolicy::Refuse };
        let Ok(plan) = decide(&described, &volume, loss, judge) else { return "refused".to_owned() };
        let conversions = plan.conversions.iter().map(|conversion| {
            let (source, target) = (conversion.source.display(), conversion.target.display());
            let obsolete = conversion.obsolete.as_ref().map(|name| format!("-{}", name.display()));
            format!(
                "{source}>{target}{}{}",
                obsolete.unwrap_or_default(),
                if conversion.is_required { "" } else { "?" }
            )
        });
        conversions.chain(plan.warnings.iter().map(|_| "!".to_owned())).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn an_age_is_stated_in_a_fitting_unit() {
        let ages =
            [119, 120, 47 * 3600, 400 * 86_400].map(|seconds| describe_age(Duration::from_secs(seconds)));
        assert_eq!(ages, ["119 s", "2 minutes", "47 hours", "400 days"]);
    }

    #[test]
    fn each_case_has_its_decision() {
        let cases = [
            // Only the file that the server loads counts.
            ("saves", "", ""),
            ("saves", "rdb:ok", ""),
            ("saves", "rdb:new", "rdb>rdb"),
            ("saves", "dir:new rdb:ok", ""),
            ("appends", "dir:ok rdb:new", ""),
            ("appends", "dir:new rdb:new", "dir>dir"),
            ("appends", "aof:new", "aof>aof"),
            ("saves", "rdb:ok backup:new", ""),
            ("appends", "dir:wrapped", "dir>dir"),
            ("saves", "dir:wrapped rdb:ok", ""),
            // In doubt, the server decides.
            ("saves", "rdb:module", "rdb>rdb?"),
            ("saves", "rdb:damaged", "!"),
            // A server that appends gets the only data there is.
            ("appends", "rdb:ok", "rdb>aof"),
            ("appends", "rdb:damaged", "rdb>aof"),
            ("appends cache", "rdb:damaged", "rdb>aof?"),
            ("appends", "dir:empty rdb:ok", "rdb>aof-dir"),
            ("appends", "dir:empty aof:ok", "aof>aof-dir"),
            ("appends 6.2", "dir:ok rdb:ok", "dir>aof-dir"),
            ("appends 6.2", "aof:empty dir:new", "dir>aof-dir"),
            // An old snapshot doesn't replace a missing log.
            ("appends", "rdb:old", "refused"),
            ("appends partial", "rdb:old", "refused"),
            ("appends unsaved", "rdb:old", "!"),
            ("appends degrade", "rdb:old", "refused"),
            ("appends cache", "rdb:old", "!"),
            ("appends", "dir:empty rdb:old", "rdb>aof-dir"),
            ("appends 6.2", "dir:old", "dir>aof-dir"),
            ("saves", "rdb:old", ""),
            // Data that was deleted stays deleted.
            ("appends", "rdb:ok dir:empty", ""),
            ("saves", "dir:ok backup:ok rdb:empty", ""),
            ("appends 6.2", "rdb:ok dir:empty", ""),
            ("appends 6.2", "backup:ok dir:empty", ""),
            ("appends 6.2", "dir:empty rdb:ok", "rdb>aof-dir"),
            ("appends", "dir:emptied rdb:copied", "!"),
            ("saves", "rdb:emptied backup:copied", "!"),
            ("appends", "dir:emptied rdb:later", "rdb>aof-dir"),
            // Other data is not ignored silently.
            ("saves", "dir:ok", "refused"),
            ("saves", "rdb:empty backup:ok", "refused"),
            ("appends", "backup:ok", "refused"),
            ("saves degrade", "dir:ok", "!"),
            ("cache", "dir:ok", "!"),
            ("saves partial", "dir:ok", "!"),
            ("partial", "dir:ok", "!"),
            ("saves", "rdb:ok dir:ok", "!"),
            ("appends 6.2", "aof:ok dir:ok", "!"),
            ("appends", "dir:ok aof:ok", "!"),
            // Behind a script, both files are converted, and only the newer one can block the start.
            ("hidden", "dir:ok", ""),
            ("hidden", "rdb:new dir:new", "dir>dir rdb>rdb?"),
            ("hidden", "dir:new rdb:new", "rdb>rdb dir>dir?"),
            ("hidden", "rdb:new own:new", "rdb>rdb own>own?"),
            ("hidden", "backup:new rdb:new", "rdb>rdb"),
            ("hidden 6.2", "dir:ok rdb:ok", "dir>aof-dir?"),
            ("appends partial", "dir:new rdb:new", "dir>dir rdb>rdb?"),
        ];
        for (server, files, expected) in cases {
            assert_eq!(outcome(server, files), expected, "a server that is {server:?} with {files:?}");
        }
    }
}
