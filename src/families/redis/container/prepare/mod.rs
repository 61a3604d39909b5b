//! `segue prepare`: converts the files in a data directory so that the server about to start can load them.
//!
//! The work has three phases: observe, decide and apply. Startup is blocked only if the server would fail or lose its data
//! anyway. When in doubt, the server starts as it would without Segue.
//!
//! | module | contents |
//! |---|---|
//! | this file | runs the phases in order |
//! | [`stand_in`] | captures the final command line from a start script |
//! | [`pod`] | divides the work between a pod's init container and the server's |
//! | `observe` | inspects the server; [`decide`] then chooses what to convert |
//! | `judgement` | decides whether a conversion may go ahead |
//! | `config` | adapts the config and ACL files that are in the data directory |
//! | `apply` | stages the new files |
//! | `swap` | moves them into place in a crash-safe way |
//! | `memory` | warns if the converted data won't fit |
//! | `ownership` | lets an image's script repair the volume's owner |
//! | `master` | checks that a replica will be able to sync afterwards |
//! | `siblings` | finds that master in front mode |
//! | `predecessor` | knows whether a Deployment's previous pod may still be running |
//! | `lock` | prevents a conversion while a server is running |

mod apply;
pub(crate) mod config;
pub(crate) mod judgement;
mod lock;
mod master;
mod memory;
mod observe;
mod ownership;
pub mod pod;
mod predecessor;
mod siblings;
pub mod stand_in;
mod swap;

use std::{
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    thread,
    time::Duration,
};

use segue_core::LossPolicy;
use segue_family_redis::files::decide::{self, Conversion, Ignored, Obstacle, Plan, Server, Volume};
use segue_ops::{Error, Event, Progress};
use tokio::sync::oneshot;

use crate::{
    converted::Converted,
    originals::{self, HOW_TO_MAKE_ROOM, Reserve},
};
use judgement::HOW_TO_SKIP;
pub use lock::Lock;
use lock::Waiting;
pub use lock::is_written;
pub(crate) use master::{Master, examine_at};
use observe::Target;
pub use observe::identify;
pub use predecessor::Predecessor;
pub use siblings::Siblings;
pub use swap::Swap;

/// The file in which Segue 0.3.0 records the release that last used a data directory. Later versions delete it, because a stale
/// copy would mislead 0.3.0.
const RELEASE_NOTE: &str = ".segue-release";
pub const SNAPSHOT_AGE_MAX_DEFAULT: Duration = Duration::from_secs(7 * DAY_S);
const DAY_S: u64 = 86_400;
/// Interval between queries of a master that a replica is waiting for.
const MASTER_PERIOD: Duration = Duration::from_secs(1);
const NO_SUPPLY: &str = "This replica may start empty once its master serves a release that it can read, or with SEGUE_MASTER_CHECK=off";
const UNSEEN_MASTER: &str = "if Sentinel, a cluster or a start script makes this server a replica of the previous release, an \
                             untranslated sync will empty it. In that case, change all images together, or give every server \
                             a sidecar, before any failover";

/// Options for `segue prepare`. See the command's help for details.
pub struct Options {
    pub dir: PathBuf,
    pub program: Option<PathBuf>,
    pub command: Vec<OsString>,
    pub working_dir: PathBuf,
    pub start: Start,
    pub loss: LossPolicy,
    pub modules: Option<Vec<String>>,
    /// A hint for error messages that explains how to accept data loss in the current environment.
    pub how_to_accept: String,
    /// The age up to which a snapshot may replace a missing append-only file.
    pub snapshot_age_max: Duration,
    /// The room that the original files must leave on the volume, or `None` to keep them all regardless.
    pub reserve: Option<Reserve>,
    /// Whether the files are inspected at all.
    pub checks_files: bool,
    /// Whether a restriction that the release lacks may be dropped from a config in the data directory.
    pub widens_access: bool,
    pub master_check: MasterCheck,
    pub siblings: Option<Siblings>,
    pub predecessor: Predecessor,
}

impl Options {
    /// Adds the way to start regardless to an error that has no waiver of its own.
    fn waivable(&self, error: Error) -> Error {
        if matches!(self.start, Start::None | Start::Trial) {
            error
        } else {
            Error::failed(format_args!("{error}. {HOW_TO_SKIP}"))
        }
    }
}

/// When a replica with converted files waits for its master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MasterCheck {
    Off,
    /// Only while the master is known to be unreadable. In a pod, the sidecar starts later and guards the link itself.
    Lenient,
    /// The same in front mode, where the sidecar doesn't see the link.
    Front,
    /// Until the master is known to be readable or translated.
    Strict,
}

/// How the server is started after the directory has been prepared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// The command runs the server directly, with its final arguments, user and working directory.
    Direct,
    /// A script or another container starts the server, and may add arguments.
    Indirect,
    /// No server is started. The conversion was requested manually.
    None,
    /// A rescue starts the server on a copy of its files. The command has all of its options, or none.
    Trial,
}

/// Converts any files that the server couldn't load, and returns the lock that the server should hold. Cancelling the future
/// leaves the directory unchanged.
///
/// # Errors
/// Fails if the server couldn't start with its data, and a conversion is impossible or would lose content.
pub async fn run(options: &Options, progress: &Progress) -> Result<Lock, Error> {
    let lock = Lock::open(&options.dir);
    lock.share(progress).await;
    let mut waiting = Waiting::new(&options.dir, progress);
    // A server that stops during a wait may have rewritten its config too, so each attempt observes everything.
    while let Some(target) = observe(options, progress)? {
        let preparation = Preparation { options, target: Arc::new(target), lock: &lock, progress };
        if preparation.attempt(&mut waiting).await? == Attempt::Done {
            let _absent = fs::remove_file(preparation.target.dir.join(RELEASE_NOTE));
            preparation.leave_room();
            if options.start != Start::Direct {
                for originals in ownership::allow_repair(&preparation.target) {
                    progress(Event::Step(format!(
                        "the originals are now in {}, so that the image can correct the volume's owner",
                        originals.display()
                    )));
                }
            }
            break;
        }
        waiting.pause().await;
    }
    lock.share(progress).await;
    Ok(lock)
}

/// What [`convert_copy`] has done.
pub struct Prepared {
    pub changed: Vec<Change>,
    pub warnings: Vec<String>,
    /// The modules that the server is taken to load.
    pub module_files: Vec<PathBuf>,
}

/// A file that was converted.
#[derive(PartialEq, Eq)]
pub struct Change {
    pub source: PathBuf,
    /// The name that it has now.
    pub target: PathBuf,
    pub is_too_new: bool,
}

/// Converts the files in a directory that nothing else uses, without waiting for anything.
pub async fn convert_copy(options: &Options, progress: &Progress) -> Result<Prepared, Error> {
    let target = Target::observe(options, progress)?;
    let target = Arc::new(target.ok_or_else(|| Error::invalid("that command doesn't start a data server"))?);
    let lock = Lock::open(&options.dir);
    let plan = Preparation { options, target: target.clone(), lock: &lock, progress }.plan().await?;
    if options.master_check != MasterCheck::Off
        && plan.conversions.iter().any(|conversion| conversion.is_too_new)
        && let Some(danger) = master::examine(&target, None).await.danger(options.master_check)
    {
        return Err(Error::failed(format_args!("{danger}. To go ahead anyway, add --waive master")));
    }
    let mut swap = Swap::new(&target.dir);
    let edits = apply::text_edits(options, &target)?;
    let staged = apply::stage(options, &target, &plan.conversions, edits, &mut swap, progress).await?;
    let source_of = |name: &Path| {
        let conversion = plan.conversions.iter().find(|conversion| conversion.target == name);
        Change {
            source: conversion.map_or(name, |conversion| &conversion.source).to_owned(),
            target: name.to_owned(),
            is_too_new: conversion.is_none_or(|conversion| conversion.is_too_new),
        }
    };
    let mut changed: Vec<_> = swap.scheduled().map(source_of).collect();
    changed.dedup();
    // They are only copies.
    if let Some(originals) = swap.commit(&target.release, |_| Ok(()))? {
        fs::remove_dir_all(&originals).map_err(Error::cannot("delete", &originals))?;
    }
    Ok(Prepared {
        changed,
        warnings: [plan.warnings, staged].concat(),
        module_files: target.module_files().to_vec(),
    })
}

/// Inspects the server and its directory. Returns `None` if preparation should be skipped, so that the server starts as it would
/// without Segue.
fn observe(options: &Options, progress: &Progress) -> Result<Option<Target>, Error> {
    if !options.checks_files && options.start != Start::None {
        progress(Event::Warning(
            "the check of the files is waived, so the server starts with its files as they are".to_owned(),
        ));
        return Ok(None);
    }
    match Target::observe(options, progress) {
        Err(error) if options.start != Start::None => {
            progress(Event::Warning(format!("{error}; the server starts with its files as they are")));
            Ok(None)
        }
        observed => observed,
    }
}

struct Preparation<'a> {
    options: &'a Options,
    target: Arc<Target>,
    lock: &'a Lock,
    progress: &'a Progress,
}

#[derive(PartialEq, Eq)]
enum Attempt {
    Done,
    /// Another process may have changed the data files during the attempt, so they must be inspected again before retrying.
    Disturbed,
}

impl Preparation<'_> {
    async fn attempt(&self, waiting: &mut Waiting<'_>) -> Result<Attempt, Error> {
        let Self { options, target, progress, .. } = self;
        if Swap::is_interrupted(&target.dir) {
            self.await_exclusive_use(waiting).await;
            if let Some(originals) = Swap::recover(&target.dir, |originals| self.record_conversion(originals))
                .map_err(|error| options.waivable(error))?
            {
                self.mention(&originals);
            }
            return Ok(Attempt::Disturbed);
        }
        let observed = target.fingerprint();
        let plan = self.plan().await?;
        let edits = apply::text_edits(options, target)?;
        let Some(master) = self.await_master(&plan, waiting).await else { return Ok(Attempt::Disturbed) };
        if plan.conversions.is_empty() && edits.is_empty() {
            if Swap::is_staged(&target.dir) && self.has_exclusive_use() {
                drop(Swap::new(&target.dir));
            }
            self.warn(plan.warnings);
            return Ok(Attempt::Done);
        }
        let is_in_use = !self.has_exclusive_use();
        if is_in_use || self.may_have_hidden_writer(waiting) {
            if edits.is_empty() && plan.conversions.iter().all(|conversion| !conversion.is_required) {
                self.warn(["another server may be using the directory, so nothing was converted".to_owned()]);
                return Ok(Attempt::Done);
            }
            if is_in_use {
                self.await_departure(waiting).await;
            } else {
                self.await_predecessor(waiting).await;
            }
            return Ok(Attempt::Disturbed);
        }

        let mut swap = Swap::new(&target.dir);
        let staged = apply::stage(options, target, &plan.conversions, edits, &mut swap, progress).await;
        if target.fingerprint() != observed || !self.has_exclusive_use() {
            drop(swap);
            self.await_quiet(waiting).await;
            return Ok(Attempt::Disturbed);
        }
        let needs_note = plan.enables_start() && master != Master::Readable;
        self.warn(plan.warnings.into_iter().chain(staged?));
        if master == Master::Irrelevant && self.may_get_newer_master(&plan.conversions) {
            self.warn([UNSEEN_MASTER.to_owned()]);
        }
        let annotate = |originals: &Path| if needs_note { self.record_conversion(originals) } else { Ok(()) };
        if let Some(newest) =
            swap.commit(&target.release, annotate).map_err(|error| options.waivable(error))?
        {
            self.mention(&newest);
            if options.reserve.is_some() {
                self.log(originals::delete_superseded(&target.dir, &newest));
            }
            self.warn(plan.conversions.first().and_then(|main| memory::warning(target, &main.target)));
        }
        Ok(Attempt::Done)
    }

    /// Waits while the server is a replica that owes its start to a conversion, and that its master might empty. Returns the
    /// master's state, or `None` after a wait.
    async fn await_master(&self, plan: &Plan, waiting: &mut Waiting<'_>) -> Option<Master> {
        let Self { options, target, .. } = self;
        let mut earlier = Converted::find(&target.dir);
        if let Some(outdated) = earlier.take_if(|earlier| earlier.release.short() != target.release.short()) {
            outdated.forget();
        }
        if options.master_check == MasterCheck::Off || !plan.enables_start() && earlier.is_none() {
            return Some(Master::Irrelevant);
        }
        let master = master::examine(target, options.siblings.as_ref()).await;
        if master.danger(options.master_check).is_none() {
            if master == Master::Readable
                && let Some(earlier) = earlier
            {
                earlier.forget();
            }
            return Some(master);
        }
        while let Some(danger) =
            master::examine(target, options.siblings.as_ref()).await.danger(options.master_check)
        {
            waiting.explain_with(&format!("{danger}. To start anyway, set SEGUE_MASTER_CHECK=off"));
            tokio::time::sleep(MASTER_PERIOD).await;
        }
        None
    }

    /// Returns whether a server without a master in its options might still sync from the previous release, unguarded by a sidecar.
    fn may_get_newer_master(&self, conversions: &[Conversion]) -> bool {
        let is_unguarded = matches!(self.options.master_check, MasterCheck::Front | MasterCheck::Strict);
        is_unguarded
            && self.options.start != Start::None
            && conversions.iter().any(|conversion| conversion.is_too_new)
            && self.target.may_replicate()
    }

    /// Leaves a note for later starts and for the sidecar, unless the operator has requested the conversion by hand.
    fn record_conversion(&self, originals: &Path) -> Result<(), Error> {
        if self.options.start == Start::None {
            return Ok(());
        }
        Converted::record(originals, &self.target.release).map_err(Error::cannot("write", originals))
    }

    /// Plans the conversions. A replica may do without its files only if its master is seen to be able to replace them. Otherwise, they
    /// may be the newest copy, and a failover might promote the empty server.
    async fn plan(&self) -> Result<Plan, Error> {
        let Self { options, target, .. } = self;
        let plan = self.decide(target.server.relies_on_files).await;
        let is_moved = |conversion: &Conversion| conversion.source != conversion.target;
        let may_start_empty = plan.as_ref().map_or(true, |plan| plan.conversions.iter().any(is_moved));
        if !(target.is_replica && target.server.relies_on_files && may_start_empty) {
            return plan;
        } else if options.master_check == MasterCheck::Off || master::can_supply(target).await {
            return self.decide(false).await;
        }
        plan.map_err(|error| Error::failed(format_args!("{error}. {NO_SUPPLY}")))
    }

    /// Reads the files and decides what to convert. This runs on a separate thread so that a signal can interrupt the wait.
    async fn decide(&self, relies_on_files: bool) -> Result<Plan, Error> {
        let target = self.target.clone();
        let loss = self.options.loss;
        let snapshot_age_max = Some(self.options.snapshot_age_max);
        let (sender, decision) = oneshot::channel();
        thread::spawn(move || {
            let judge = target.judge();
            let volume = Volume { snapshot_age_max, has_save_points: target.saves, ..judge.volume() };
            let server = Server { relies_on_files, ..target.server };
            let decided = decide::decide(&server, &volume, loss, |file| judge.fit(file));
            drop(sender.send(decided));
        });
        match decision.await.map_err(Error::failed)? {
            Ok(plan) => Ok(plan),
            Err(Ignored(reason, Obstacle::Age(age))) => Err(Error::failed(format_args!(
                "{reason}. Nothing was changed in {}. To start with that snapshot's data, set SEGUE_SNAPSHOT_AGE_MAX={}d. To start \
                 empty, move it out of that directory",
                self.target.dir.display(),
                age.as_secs() / DAY_S + 2
            ))),
            Err(Ignored(reason, Obstacle::Options)) => Err(Error::failed(format_args!(
                "{reason}, so it would start empty, and nothing was changed in {}. Correct its options if that file has its data. \
                 Otherwise accept the loss for one start, which leaves the file as it is. {}",
                self.target.dir.display(),
                self.options.how_to_accept
            ))),
        }
    }

    fn has_exclusive_use(&self) -> bool {
        self.lock.try_exclusive() && !self.has_open_file()
    }

    fn has_open_file(&self) -> bool {
        self.target.paths().iter().any(|path| lock::is_written(path))
    }

    /// Returns whether the previous server may be running although nothing on the volume shows that.
    fn may_have_hidden_writer(&self, waiting: &Waiting<'_>) -> bool {
        self.options.predecessor.objection().is_some() && !waiting.has_seen_server_stop
    }

    /// Waits for the directory's other user. That may be a second `prepare`, so it counts as a server only if it writes data.
    async fn await_departure(&self, waiting: &mut Waiting<'_>) {
        let was_appending = self.has_open_file();
        let before = self.target.fingerprint();
        self.await_exclusive_use(waiting).await;
        waiting.has_seen_server_stop |= was_appending || self.target.fingerprint() != before;
    }

    async fn await_predecessor(&self, waiting: &mut Waiting<'_>) {
        self.lock.release();
        while let Some(objection) = self.options.predecessor.objection() {
            waiting.explain_with(&objection);
            waiting.pause().await;
        }
    }

    async fn await_exclusive_use(&self, waiting: &mut Waiting<'_>) {
        while !self.has_exclusive_use() {
            // Meanwhile, the other server must be able to restart.
            self.lock.release();
            waiting.explain();
            waiting.pause().await;
        }
    }

    /// Waits until the files stop changing. This handles writers that locks can't detect, as on a network file system.
    async fn await_quiet(&self, waiting: &mut Waiting<'_>) {
        self.lock.release();
        loop {
            let before = self.target.fingerprint();
            waiting.explain();
            tokio::time::sleep(lock::QUIET_TIME).await;
            if self.target.fingerprint() == before {
                return self.await_exclusive_use(waiting).await;
            }
        }
    }

    fn warn(&self, warnings: impl IntoIterator<Item = String>) {
        warnings.into_iter().for_each(|warning| (self.progress)(Event::Warning(warning)));
    }

    fn log(&self, steps: impl IntoIterator<Item = String>) {
        steps.into_iter().for_each(|step| (self.progress)(Event::Step(step)));
    }

    fn mention(&self, kept: &Path) {
        let fate = if originals::are_expendable(kept) {
            ", for as long as the volume has room to spare"
        } else {
            "; Segue never deletes them, so move them off the volume once you have checked the server's data"
        };
        self.log([format!("the originals are in {}{fate}", kept.display())]);
    }

    /// Deletes expendable originals that are in the server's way, and warns of others that are.
    fn leave_room(&self) {
        let Ok(room) = self.target.room() else { return };
        if let Some(reserve) = self.options.reserve {
            self.log(originals::make_room(&self.target.dir, &room, reserve));
        }
        let shortage = room.shortage().filter(|_| self.target.writes_files);
        self.warn(shortage.map(|shortage| format!("{shortage}: {HOW_TO_MAKE_ROOM}")));
    }
}
