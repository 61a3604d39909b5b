//! Repairs copies of the data files: cuts off their damage, has `prepare` convert them, and has the server load them.

use std::{
    ffi::OsString,
    fs,
    os::unix::ffi::{OsStrExt, OsStringExt},
    path::Path,
    sync::Arc,
};

use anyhow::{Error, Result, anyhow, bail};
use indicatif::BinaryBytes;
use segue_container::Waiver;
use segue_core::LossPolicy;
use segue_family_redis::{
    convert::{Cut, Damage, Salvage},
    files::{
        DataFiles, Word,
        decide::{Volume, describe_age},
        header, join,
        judge::Judge,
        path_of,
    },
    fit::{StartFailure, StartRefusal},
};
use segue_ops::{Event, Progress};
use segue_redis::{
    aof::{self, Layout},
    releases::settings::lacks_option,
};
use segue_store::upkeep::Settings;

use crate::{
    Options, block_on,
    config::Adapted,
    data_set::{DataSet, HOW_TO_COMPLETE},
    report::{Kind, Repair, Report, counted},
    subject::Subject,
    trial::{self, Loaded},
    workspace::{self, Room, Workspace},
};
use segue_container::prepare::{self, MasterCheck, Predecessor, Prepared, Start};

const HOW_TO_ACCEPT: &str = "To accept the loss, add --loss degrade.";
/// The number of databases of a trial if the server's own is unknown.
const DATABASES_ASSUMED: &str = "1024";

/// Repaired files in the workspace, which the server has loaded.
pub(crate) struct Staged {
    pub set: DataSet,
    pub loaded: Loaded,
}

pub(crate) struct Stager<'a> {
    subject: &'a Subject,
    config: &'a Adapted,
    /// The directory with the files to repair.
    source: &'a Path,
    workspace: &'a Workspace<'a>,
    options: &'a Options,
    progress: &'a Progress,
    settings: Settings,
    set: DataSet,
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

impl<'a> Stager<'a> {
    pub fn new(
        subject: &'a Subject,
        config: &'a Adapted,
        source: &'a Path,
        workspace: &'a Workspace<'a>,
        options: &'a Options,
        progress: &'a Progress,
    ) -> Self {
        let settings = subject.settings_with(&config.files.config);
        let set = if subject.has_options() { DataSet::of(&settings) } else { subject.data_set() };
        Self { subject, config, source, workspace, options, progress, settings, set }
    }

    /// Leaves the repaired files in the workspace, and adds the repairs to `report`.
    pub fn stage(self, report: &mut Report) -> Result<Staged> {
        self.set.check_movable(&self.subject.dir)?;
        self.set.check_usable(self.source)?;
        let judge = self.subject.judge(self.source, self.set.files.clone())?;
        let volume = judge.own_files();
        let mut candidates = self.candidates(&judge, &volume)?;
        let mut attempts = Vec::new();
        for index in 0..candidates.len() {
            attempts.push(
                self.settle(&mut candidates, index).map_err(|error| anyhow!(self.in_real_paths(&error)))?,
            );
        }
        // The workspace holds the files of the last attempt.
        let loaded = attempts.iter().map(|attempt| attempt.loaded).max_by_key(|loaded| loaded.keys);
        let prepared = match attempts.pop() {
            Some(last) => last.prepared,
            None => self.prepare(&[])?,
        };
        let loaded = loaded.unwrap_or_default();
        let damages: Vec<_> = candidates.into_iter().filter_map(|candidate| candidate.damage).collect();
        self.check_remains(&damages, loaded)?;
        self.describe(&damages, prepared, &volume, report)?;
        report.warnings.extend(self.memory_warning(loaded));
        report.keys = Some(loaded.keys);
        report.can_save = self.subject.unit.is_none().then_some(true);
        sync_all(&self.workspace.path(Room::Repaired), &self.set)?;
        Ok(Staged { set: self.set, loaded })
    }

    /// Examines the files that the server would load. If its options are unknown, that may be the AOF or the snapshot.
    fn candidates<'j>(&self, judge: &'j Judge, volume: &Volume) -> Result<Vec<Candidate<'j>>> {
        let logs = match aof::layout(&judge.release) {
            Some(Layout::File) => [&volume.log_file, &volume.log_directory],
            _ => [&volume.log_directory, &volume.log_file],
        };
        let may_append = self.set.files.appends || !self.subject.has_options();
        let log = logs.into_iter().flatten().find(|log| log.has_data && may_append);
        let snapshot = volume.snapshot.as_ref().filter(|_| log.is_none() || !self.set.files.appends);
        let examine = |name: &Path| {
            let file = Salvage::open(judge, name).map_err(|error| anyhow!("{error}. {HOW_TO_COMPLETE}"))?;
            Ok(Candidate { damage: file.find_damage(self.progress)?, file })
        };
        log.into_iter().chain(snapshot).map(|file| examine(&file.name)).collect()
    }

    /// Finds the least that has to be cut from a candidate for the server to load it.
    fn settle(&self, candidates: &mut [Candidate<'_>], index: usize) -> Result<Attempt> {
        // Segue is stricter than a server about the framing of commands.
        let may_be_harmless =
            |damage: &mut Damage| !damage.is_in_snapshot && !damage.is_truncation && damage.lost_commands > 0;
        if let Some(damage) = candidates[index].damage.take_if(may_be_harmless) {
            let is_tolerated = damage.is_tolerated(&self.settings, self.subject.build.level()?);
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
        let is_sure = damage.as_ref().is_some_and(|damage| damage.is_in_snapshot);
        match Rejection::of(&error) {
            Rejection::Other => Err(error),
            Rejection::Content if is_sure => self.search(candidates, index),
            _ if !file.is_log() && !is_sure => Err(error),
            _ if self.options.loss == LossPolicy::Degrade => self.search(candidates, index),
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
        let dir = self.workspace.empty(Room::Trial)?;
        workspace::copy_all(&repaired, &self.set.existing(&repaired), &dir, self.progress)?;
        let extra = self.trial_options(&candidates[index], &prepared)?;
        let loaded = trial::with_data(self.subject, &self.config.files, extra, &dir, self.progress);
        self.workspace.empty(Room::Trial)?;
        match loaded {
            Ok(loaded) => Ok(Attempt { prepared, loaded }),
            // They may say why a file was not converted.
            Err(error) if !prepared.warnings.is_empty() => Err(error.context(prepared.warnings.join("\n"))),
            Err(error) => Err(error),
        }
    }

    /// Fills the workspace with the cut candidates and with copies of the other data files, and converts them.
    fn prepare(&self, candidates: &[Candidate<'_>]) -> Result<Prepared> {
        let dir = self.workspace.empty(Room::Repaired)?;
        let mut names = self.set.existing(self.source);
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
            loss: self.options.loss,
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
        for (name, mut arguments) in self.subject.options_with(&self.config.files.config) {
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

    fn trial_options(&self, candidate: &Candidate<'_>, prepared: &Prepared) -> Result<Vec<Vec<Word>>> {
        let level = self.subject.build.level()?;
        let mut options: Vec<(&str, Word)> = Vec::new();
        if !self.subject.has_options() {
            let DataFiles { snapshot, append_file, append_dir, .. } = &self.set.files;
            let names =
                [("dbfilename", snapshot), ("appendfilename", append_file), ("appenddirname", append_dir)];
            options.extend(names.map(|(option, path)| (option, path.as_os_str().as_bytes().to_vec())));
            options.push(("appendonly", if candidate.file.is_log() { "yes" } else { "no" }.into()));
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

    /// Fails if nothing is left of data that was there, unless the operator has accepted losses.
    fn check_remains(&self, damages: &[Damage], loaded: Loaded) -> Result<()> {
        let fatal = damages.iter().find(|damage| is_loss(damage) && loaded.keys == 0);
        match fatal {
            Some(damage) if self.options.loss == LossPolicy::Refuse => bail!(
                "{damage}, and no key can be recovered. Restore a backup if there is one. To start empty, add --loss degrade"
            ),
            _ => Ok(()),
        }
    }

    fn describe(
        &self,
        damages: &[Damage],
        prepared: Prepared,
        volume: &Volume,
        report: &mut Report,
    ) -> Result<()> {
        let release = self.subject.build.name();
        let level = self.subject.build.level()?;
        let conversions = prepared.changed.into_iter().map(|(source, target)| {
            let name = source.display();
            let (cause, change) = if source == target {
                (format!("{name} is too new for {release}"), format!("convert {name}"))
            } else {
                (
                    format!("{release} would not load {name}"),
                    format!("convert {name} to {}", target.display()),
                )
            };
            Repair { kind: Kind::Convert { file: self.subject.dir.join(&source) }, cause, change }
        });
        let conversions: Vec<_> = conversions.collect();
        // A server also takes a damaged length for the end of its file, and would drop the commands behind it without a word.
        let is_harmless =
            |damage: &Damage| damage.is_tolerated(&self.settings, level) && damage.lost_commands <= 1;
        if conversions.is_empty() && report.repairs.is_empty() && damages.iter().all(is_harmless) {
            return Ok(());
        }
        report.repairs.extend(damages.iter().map(|damage| self.repair_of(damage)).chain(conversions));
        report.warnings.extend(prepared.warnings.iter().map(|warning| self.in_real_paths(warning)));
        if let Some(damage) = damages.iter().find(|damage| is_loss(damage)) {
            report.warnings.extend(self.other_copies(damage, volume));
        }
        Ok(())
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

    /// Points to places that may have what a repair loses.
    fn other_copies(&self, damage: &Damage, volume: &Volume) -> Vec<String> {
        let mut warnings = Vec::new();
        if let Some(snapshot) =
            volume.snapshot.as_ref().filter(|snapshot| snapshot.has_data && snapshot.name != damage.part)
        {
            warnings.push(format!(
                "{} was saved {} ago, and may have data that is lost here; it is kept with the originals",
                snapshot.name.display(),
                describe_age(snapshot.age)
            ));
        }
        let is_replica =
            self.settings.get("replicaof").is_some_and(|master| !master.eq_ignore_ascii_case(b"no one"));
        // Only a snapshot shows that there were none.
        let was_alone = !self.set.files.appends
            && damage.part == self.set.files.snapshot
            && damage.cut.keys > 0
            && !header::is_of_replication(&self.source.join(&self.set.files.snapshot));
        if !is_replica && !was_alone {
            warnings.push(
                "if this server has replicas, they may have what is lost, but will sync from it once it starts: promote one instead".to_owned(),
            );
        }
        warnings
    }

    fn memory_warning(&self, loaded: Loaded) -> Option<String> {
        (1..loaded.memory_bytes).contains(&self.config.memory_bytes_max).then(|| {
            format!(
                "the data takes {}, but maxmemory is {}, so the server will evict keys or refuse writes unless you raise that first",
                BinaryBytes(loaded.memory_bytes),
                BinaryBytes(self.config.memory_bytes_max)
            )
        })
    }

    /// Words a message about the copies as one about their originals.
    fn in_real_paths(&self, message: &dyn std::fmt::Display) -> String {
        let copies = self.workspace.path(Room::Repaired);
        format!("{message:#}").replace(&*copies.to_string_lossy(), &self.subject.dir.to_string_lossy())
    }
}

/// Returns whether a cut loses more than an unfinished last command, which no client was told had succeeded.
fn is_loss(damage: &Damage) -> bool {
    damage.is_in_snapshot || damage.lost_commands > 1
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
        match error.downcast_ref::<StartRefusal>().map(|refusal| &refusal.failure) {
            Some(StartFailure::BadData) => Self::Content,
            Some(StartFailure::UnknownCommand) => Self::Command,
            _ => Self::Other,
        }
    }
}
