//! Repairs copies of the data files: cuts off their damage, has `prepare` convert them, and has the server load them.

use std::{
    ffi::OsString,
    fs,
    os::unix::ffi::{OsStrExt, OsStringExt},
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Error, Result, anyhow, bail};
use indicatif::BinaryBytes;
use segue_container::{
    Waiver,
    prepare::{self, Change, MasterCheck, Predecessor, Prepared, Start},
};
use segue_family_redis::{
    convert::{Cut, Damage, Salvage},
    files::{DataFiles, Word, decide::Volume, header, join, path_of},
    fit::{StartFailure, StartRefusal},
    node::ServerFiles,
};
use segue_ops::{Event, Progress};
use segue_redis::releases::settings::lacks_option;
use segue_store::upkeep::Settings;

use crate::{
    Options, block_on,
    copies::sources,
    data_set::DataSet,
    report::{Kind, Repair, counted},
    subject::Subject,
    trial::{self, Loaded},
    workspace::{self, Room, Workspace},
};

const HOW_TO_ACCEPT: &str = "To accept the loss, add --loss degrade.";
const HOW_TO_COMPLETE: &str =
    "Restore that file. If it is the last increment, you can create it empty and lose its writes";
/// The number of databases of a trial if the server's own is unknown.
const DATABASES_ASSUMED: &str = "1024";

/// Repaired files in the workspace, which the server has loaded.
#[derive(Default)]
pub(crate) struct Staged {
    /// One trial, or one for each file if the server's options are unknown, or none if there are no files.
    pub tried: Vec<TriedFile>,
    pub repairs: Vec<Repair>,
    /// Whether the server would do all that by itself.
    pub is_tolerated: bool,
    pub warnings: Vec<String>,
    /// The damage that leaves no key, if there is such.
    pub total_loss: Option<String>,
}

pub(crate) struct TriedFile {
    pub name: PathBuf,
    pub loaded: Loaded,
    pub has_lost_data: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct Stager<'a> {
    pub subject: &'a Subject,
    /// The config with which the server starts.
    pub config: &'a ServerFiles,
    pub set: &'a DataSet,
    /// The directory with the files to repair.
    pub source: &'a Path,
    pub workspace: &'a Workspace<'a>,
    pub options: &'a Options,
    /// Whether each trial saves a snapshot, of which the last is left in [`Room::Saved`].
    pub saves: bool,
    pub progress: &'a Progress,
}

/// A file that the server may load.
struct Candidate<'a> {
    file: Salvage<'a>,
    damage: Option<Damage>,
}

/// A conversion and a trial start that have succeeded.
struct Attempt {
    prepared: Prepared,
    loaded: Loaded,
}

impl Staged {
    /// Returns what the server will hold, unless that depends on options that are unknown.
    pub fn loaded(&self) -> Option<Loaded> {
        let first = self.tried.first().map(|tried| tried.loaded).unwrap_or_default();
        self.tried.iter().all(|tried| tried.loaded.keys == first.keys).then_some(first)
    }
}

impl Stager<'_> {
    /// Leaves the repaired files in the workspace.
    pub fn stage(&self) -> Result<Staged> {
        self.set.check_usable(self.source)?;
        let judge = self.subject.judge(self.source, self.set.files.clone())?;
        let volume = judge.own_files();
        let examine = |name: &PathBuf| {
            let file = Salvage::open(&judge, name).map_err(|error| anyhow!("{error}. {HOW_TO_COMPLETE}"))?;
            Ok(Candidate { damage: file.find_damage(self.progress)?, file })
        };
        let names = sources(self.subject, self.set, &volume)?;
        let mut candidates = names.iter().map(examine).collect::<Result<Vec<_>>>()?;
        let (mut tried, mut last) = (Vec::new(), None);
        for (index, name) in names.into_iter().enumerate() {
            let attempt =
                self.settle(&mut candidates, index).map_err(|error| anyhow!(self.in_real_paths(&error)))?;
            let has_lost_data = candidates[index].damage.as_ref().is_some_and(is_loss);
            tried.push(TriedFile { name, loaded: attempt.loaded, has_lost_data });
            last = Some(attempt.prepared);
        }
        // The workspace holds the files of the last attempt.
        let prepared = last.map_or_else(|| self.prepare(&[]), Ok)?;
        if tried.is_empty() || !self.subject.has_options() {
            self.check_nodes()?;
        }
        sync_all(&self.workspace.path(Room::Repaired), self.set)?;
        let damages: Vec<_> = candidates.into_iter().filter_map(|candidate| candidate.damage).collect();
        self.describe(tried, &damages, prepared)
    }

    fn settings(&self) -> Settings {
        self.subject.settings_with(&self.config.config)
    }

    /// Finds the least that has to be cut from a candidate for the server to load it.
    fn settle(&self, candidates: &mut [Candidate<'_>], index: usize) -> Result<Attempt> {
        // Segue is stricter than a server about the framing of commands.
        let may_be_harmless =
            |damage: &mut Damage| !damage.is_in_snapshot && !damage.is_truncation && damage.lost_commands > 0;
        if let Some(damage) = candidates[index].damage.take_if(may_be_harmless) {
            let is_tolerated = damage.is_tolerated(&self.settings(), self.subject.build.level()?);
            if !is_tolerated && let Ok(attempt) = self.attempt(candidates, index) {
                return Ok(attempt);
            }
            candidates[index].damage = Some(damage);
        }
        let error = match self.attempt(candidates, index) {
            Ok(attempt) => return Ok(attempt),
            Err(error) => error,
        };
        let Candidate { file, damage } = &candidates[index];
        if error.is::<StartRefusal>() && file.has_unknown_format() {
            bail!(
                "{} is in a format that neither Segue nor {} knows, such as a compressed one or that of a later release. Start the \
                 release that wrote it, or update Segue",
                file.name.display(),
                self.subject.build.name()
            );
        }
        let is_sure = damage.as_ref().is_some_and(|damage| damage.is_in_snapshot);
        match Rejection::of(&error) {
            Rejection::Other => Err(error),
            Rejection::Content if is_sure => self.search(candidates, index),
            _ if !file.is_log() && !is_sure => Err(error),
            _ if self.options.accepts_losses => self.search(candidates, index),
            _ => bail!(
                "{error:#}\nIf the server's options are right, {} is damaged there. To cut it before that point, add --loss degrade",
                file.name.display()
            ),
        }
    }

    /// Bisects a candidate for the last point up to which the server loads it. A parser can't see all damage, such as a wrong byte in
    /// a compressed value.
    fn search(&self, candidates: &mut [Candidate<'_>], index: usize) -> Result<Attempt> {
        let Candidate { file, damage } = &candidates[index];
        (self.progress)(Event::Step(format!(
            "searching {} for the first data that the server rejects",
            file.name.display()
        )));
        let mut good = file.cut_within(0)?;
        let mut bad = damage
            .as_ref()
            .map_or_else(|| file.cut_within(file.size_bytes()), |damage| Ok(damage.cut.clone()))?;
        let whole = bad.clone();
        let mut limits = 0..bad.end;
        while limits.end - limits.start > 1 {
            let middle = limits.start.midpoint(limits.end);
            let cut = candidates[index].file.cut_within(middle)?;
            if cut == good || self.try_cut(candidates, index, &cut)?.is_some() {
                (good, limits.start) = (cut, middle);
            } else {
                (limits.end, bad) = (cut.end.max(limits.start + 1), cut);
            }
        }
        if let Some(cut) = whole.omitting(&good, &bad)
            && let Some(attempt) = self.try_cut(candidates, index, &cut)?
        {
            return Ok(attempt);
        }
        candidates[index].damage = Some(candidates[index].file.assess(good)?);
        self.attempt(candidates, index)
    }

    /// Returns `None` if the server rejects the content that this cut keeps.
    fn try_cut(&self, candidates: &mut [Candidate<'_>], index: usize, cut: &Cut) -> Result<Option<Attempt>> {
        candidates[index].damage = Some(candidates[index].file.assess(cut.clone())?);
        match self.attempt(candidates, index) {
            Err(error) if Rejection::of(&error) != Rejection::Other => Ok(None),
            attempted => attempted.map(Some),
        }
    }

    fn attempt(&self, candidates: &[Candidate<'_>], index: usize) -> Result<Attempt> {
        let prepared = self.prepare(candidates)?;
        let repaired = self.workspace.path(Room::Repaired);
        let mut names = self.set.existing(&repaired);
        names.retain(|name| *name != self.set.files.nodes);
        let dir = self.workspace.empty(Room::Trial)?;
        workspace::copy_all(&repaired, &names, &dir, self.progress)?;
        let loaded = self.load(self.trial_options(&candidates[index], &prepared)?, &dir, self.saves);
        if self.saves && loaded.is_ok() {
            let snapshot = &self.set.files.snapshot;
            fs::rename(dir.join(snapshot), self.workspace.empty(Room::Saved)?.join(snapshot))?;
        }
        self.workspace.empty(Room::Trial)?;
        match loaded {
            Ok(loaded) => Ok(Attempt { prepared, loaded }),
            // They may say why a file was not converted.
            Err(error) if !prepared.warnings.is_empty() => Err(error.context(prepared.warnings.join("\n"))),
            Err(error) => Err(error),
        }
    }

    /// Starts the server in `dir`. A cluster node gets its repaired state.
    fn load(&self, extra: Vec<Vec<Word>>, dir: &Path, saves: bool) -> Result<Loaded> {
        let nodes = self.nodes();
        nodes.iter().try_for_each(|nodes| trial::provide_nodes(nodes, dir))?;
        trial::with_data(self.subject, self.config, extra, dir, saves, self.progress).map_err(|error| {
            if failure_of(&error) != Some(&StartFailure::BadNodes) {
                return error;
            }
            anyhow!(
                "{} rejects {}, which has this node's place in its cluster. Restore that file from a backup. Or move it away, and \
                 add the node to the cluster again, where it has a new identity",
                self.subject.build.name(),
                self.subject.dir.join(&self.set.files.nodes).display()
            )
        })
    }

    /// Returns the repaired `nodes.conf`, or the original if that is outside the data directory.
    fn nodes(&self) -> Option<PathBuf> {
        let path = self.workspace.path(Room::Repaired).join(&self.set.files.nodes);
        (self.set.has_nodes && path.exists()).then_some(path)
    }

    /// Has the server read only its `nodes.conf`, if it has one.
    fn check_nodes(&self) -> Result<()> {
        if self.nodes().is_some() {
            let extra = vec![["cluster-enabled", "yes"].map(Word::from).to_vec()];
            self.load(extra, &self.workspace.empty(Room::Trial)?, false)?;
        }
        Ok(())
    }

    /// Fills the workspace with the cut candidates and with copies of the other data files, and converts them.
    fn prepare(&self, candidates: &[Candidate<'_>]) -> Result<Prepared> {
        let dir = self.workspace.empty(Room::Repaired)?;
        let mut names = self.set.existing(self.source);
        let volume = self.subject.judge(self.source, self.set.files.clone())?.own_files();
        names.retain(|name| empty_rival(&volume).is_none_or(|rival| !name.starts_with(rival)));
        for Candidate { file, damage } in candidates {
            if let Some(damage) = damage {
                file.write(&damage.cut, &dir, self.progress)?;
                names.retain(|name| !name.starts_with(&file.name));
            }
        }
        workspace::copy_all(self.source, &names, &dir, self.progress)?;
        let options = prepare::Options {
            dir: dir.clone(),
            program: Some(self.subject.build.program.clone()),
            command: self.command(),
            working_dir: dir,
            start: Start::Trial,
            loss: self.options.loss(),
            modules: None,
            how_to_accept: HOW_TO_ACCEPT.to_owned(),
            snapshot_age_max: self.options.snapshot_age_max,
            reserve: None,
            checks_files: true,
            widens_access: false,
            master_check: if self.options.waivers.contains(&Waiver::Master) {
                MasterCheck::Off
            } else {
                MasterCheck::Lenient
            },
            siblings: None,
            predecessor: Predecessor::of(&|_| None),
        };
        let progress = self.progress.clone();
        let without_steps: Progress = Arc::new(move |event| {
            if !matches!(event, Event::Step(_)) {
                progress(event);
            }
        });
        block_on(async { Ok(prepare::convert_copy(&options, &without_steps).await?) })
    }

    /// Returns a command line with the server's options, for any working directory.
    fn command(&self) -> Vec<OsString> {
        if !self.subject.has_options() {
            return Vec::new();
        }
        let mut words = vec![OsString::from("redis-server")];
        for (name, mut arguments) in
            self.subject.options_with(&self.config.config).into_iter().chain(self.file_options())
        {
            match (&*name, arguments.first_mut()) {
                ("dir" | "include", _) => continue,
                (name, Some(file))
                    if !file.is_empty()
                        && (matches!(name, "loadmodule" | "aclfile")
                            || name.ends_with("-file") && name.starts_with("tls-")) =>
                {
                    *file = self.subject.dir.join(path_of(file)).into_os_string().into_vec();
                }
                _ => {}
            }
            arguments.insert(0, format!("--{name}").into());
            words.push(OsString::from_vec(join(&arguments)));
        }
        words
    }

    /// Returns the options that locate the data, which the config may no longer have.
    fn file_options(&self) -> [(String, Vec<Word>); 2] {
        let DataFiles { append_dir, appends, .. } = &self.set.files;
        let options =
            [("appenddirname", append_dir.as_os_str().as_bytes()), ("appendonly", yes_or_no(*appends))];
        options.map(|(name, value)| (name.to_owned(), vec![value.to_vec()]))
    }

    fn trial_options(&self, candidate: &Candidate<'_>, prepared: &Prepared) -> Result<Vec<Vec<Word>>> {
        let level = self.subject.build.level()?;
        let mut options: Vec<(&str, Word)> = Vec::new();
        let appends = self.set.files.appends || candidate.file.is_log();
        options.push(("appendonly", yes_or_no(appends).to_vec()));
        if !self.subject.has_options() {
            let DataFiles { snapshot, append_file, append_dir, .. } = &self.set.files;
            let names =
                [("dbfilename", snapshot), ("appendfilename", append_file), ("appenddirname", append_dir)];
            options.extend(names.map(|(option, path)| (option, path.as_os_str().as_bytes().to_vec())));
            options.push(("databases", DATABASES_ASSUMED.into()));
            options.extend(
                prepared.module_files.iter().map(|file| ("loadmodule", file.as_os_str().as_bytes().to_vec())),
            );
        }
        if candidate.damage.as_ref().is_some_and(|damage| damage.is_in_snapshot) {
            // Otherwise, a damaged value would crash the server only when a client reads it.
            options.push(("sanitize-dump-payload", "yes".into()));
        }
        options.retain(|(option, _)| !lacks_option(level, option));
        Ok(options.into_iter().map(|(option, value)| vec![option.into(), value]).collect())
    }

    fn describe(&self, tried: Vec<TriedFile>, damages: &[Damage], prepared: Prepared) -> Result<Staged> {
        let (level, settings) = (self.subject.build.level()?, self.settings());
        // A server also takes a damaged length for the end of its file, and would drop the commands behind it without a word.
        let is_harmless =
            |damage: &Damage| damage.is_tolerated(&settings, level) && damage.lost_commands <= 1;
        let is_tolerated = prepared.changed.is_empty() && damages.iter().all(is_harmless);
        let cuts = damages.iter().map(|damage| self.repair_of(damage));
        let repairs = cuts.chain(prepared.changed.iter().map(|change| self.conversion_of(change))).collect();
        let loss = damages.iter().find(|damage| is_loss(damage));
        let mut warnings: Vec<_> =
            prepared.warnings.iter().map(|warning| self.in_real_paths(warning)).collect();
        warnings.extend(loss.and_then(|damage| self.replica_warning(damage)));
        let has_keys = tried.iter().any(|tried| tried.loaded.keys > 0);
        let total_loss = if has_keys { None } else { loss.map(Damage::to_string) };
        Ok(Staged { tried, repairs, is_tolerated, warnings, total_loss })
    }

    fn conversion_of(&self, Change { source, target, is_too_new }: &Change) -> Repair {
        let (name, release) = (source.display(), self.subject.build.name());
        let cause = match is_too_new {
            _ if source != target => format!("{release} would not load {name}"),
            true => format!("{name} is too new for {release}"),
            false => {
                format!("{name} has content that {release} can't load, such as that of a missing module")
            }
        };
        let renamed = if source == target { String::new() } else { format!(" to {}", target.display()) };
        let kind = Kind::Convert { file: self.subject.dir.join(source) };
        Repair { kind, cause, change: format!("convert {name}{renamed}") }
    }

    fn repair_of(&self, damage: &Damage) -> Repair {
        let &Damage { lost_bytes, lost_commands, .. } = damage;
        let file = self.subject.dir.join(&damage.part);
        let size = BinaryBytes(lost_bytes);
        let commands = counted(lost_commands, "command");
        let cause = damage.to_string();
        if !damage.is_in_snapshot {
            let change = format!(
                "cut the append-only file at its last whole command, which drops {size} and {commands}"
            );
            return Repair { kind: Kind::CutLog { file, lost_bytes, lost_commands }, cause, change };
        }
        let kept_keys = damage.cut.keys;
        let kind = Kind::SalvageSnapshot { file, kept_keys, lost_bytes, lost_commands };
        if kept_keys == 0 {
            return Repair {
                kind,
                cause,
                change: "start without that snapshot, of which no key can be read".to_owned(),
            };
        }
        let rest = match (damage.at, lost_commands) {
            (None, _) => "at least one of them may be wrong".to_owned(),
            (Some(_), 0) => "the rest is lost".to_owned(),
            (Some(_), _) => format!("the rest is lost, with {commands} that followed"),
        };
        let change = format!(
            "keep the {} that can still be read. They are unverified, because a snapshot has only one checksum, and {rest}",
            counted(kept_keys, "key")
        );
        Repair { kind, cause, change }
    }

    /// Points to the replicas, which may have what a repair loses.
    fn replica_warning(&self, damage: &Damage) -> Option<String> {
        let is_replica =
            self.settings().get("replicaof").is_some_and(|master| !master.eq_ignore_ascii_case(b"no one"));
        // Only a snapshot shows that there were none.
        let was_alone = !self.set.files.appends
            && damage.part == self.set.files.snapshot
            && damage.cut.keys > 0
            && !header::is_of_replication(&self.source.join(&self.set.files.snapshot));
        (!is_replica && !was_alone).then(|| {
            "if this server has replicas, they may have what is lost, but will sync from it once it starts: promote one instead".to_owned()
        })
    }

    /// Words a message about the copies as one about their originals.
    fn in_real_paths(&self, message: &dyn std::fmt::Display) -> String {
        let copies = self.workspace.path(Room::Repaired);
        let real = self.subject.dir.to_string_lossy();
        format!("{message:#}").replace(&*copies.to_string_lossy(), &real)
    }
}

/// Returns whether a cut loses more than an unfinished last command, which no client was told had succeeded.
fn is_loss(damage: &Damage) -> bool {
    // A whole file can't be merely the writes that hadn't reached the disk.
    let is_whole_file = damage.cut.end == 0 && !damage.is_truncation;
    damage.is_in_snapshot || damage.lost_commands > 1 || is_whole_file
}

/// Returns the empty AOF that a server has created at its start, because it has ignored the one in the other layout.
pub(crate) fn empty_rival(volume: &Volume) -> Option<&Path> {
    let (file, directory) = (volume.log_file.as_ref()?, volume.log_directory.as_ref()?);
    let (empty, full) = if file.has_data { (directory, file) } else { (file, directory) };
    (full.has_data && !empty.has_data && empty.saved_at_s.is_none()).then_some(&*empty.name)
}

const fn yes_or_no(is_on: bool) -> &'static [u8] {
    if is_on { b"yes" } else { b"no" }
}

fn failure_of(error: &Error) -> Option<&StartFailure> {
    error.downcast_ref::<StartRefusal>().map(|refusal| &refusal.failure)
}

fn sync_all(dir: &Path, set: &DataSet) -> Result<()> {
    let paths = set.existing(dir).into_iter().chain(set.entries()).map(|name| dir.join(name));
    paths.filter(|path| path.exists()).try_for_each(|path| Ok(fs::File::open(path)?.sync_all()?))
}

/// The reason why an attempt has failed.
#[derive(Debug, PartialEq, Eq)]
enum Rejection {
    /// The server has exited on something in the file.
    Content,
    /// It doesn't know a command, which may be damaged or renamed.
    Command,
    /// Cutting the file is no remedy, as for a lack of memory or of a module.
    Other,
}

impl Rejection {
    fn of(error: &Error) -> Self {
        match failure_of(error) {
            Some(StartFailure::BadData) => Self::Content,
            Some(StartFailure::UnknownCommand) => Self::Command,
            _ => Self::Other,
        }
    }
}
