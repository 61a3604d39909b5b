//! The directory in which a rescue works on copies. It is on the data's volume, so that the result can be renamed into place.

use std::{
    fs::{self, File, Metadata},
    io,
    path::{Path, PathBuf},
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use segue_base::poll::Poller;
use segue_family_redis::convert::copy_permissions;
use segue_hosts::process::Process;
use segue_ops::Progress;

use crate::subject::{Subject, is_data_server};
use segue_container::prepare::{Lock, Swap};

/// How long to wait for the lock, which a container holds for a moment each time it crashes.
const LOCK_TIME_MAX: Duration = Duration::from_secs(5);
const LOCK_PERIOD: Duration = Duration::from_millis(50);

pub(crate) struct Workspace<'a> {
    pub swap: Swap<'a>,
    dir: &'a Path,
    _lock: Lock,
}

/// A subdirectory of the workspace.
#[derive(Clone, Copy)]
pub(crate) enum Room {
    /// Copies of another product's files.
    LeftBehind,
    /// Links to the files that are to be repaired, if they aren't usable where they are.
    Source,
    /// The snapshot that a trial has saved.
    Saved,
    /// The files that will be put in place.
    Repaired,
    /// Copies of those, which a trial start may change.
    Trial,
}

impl<'a> Workspace<'a> {
    /// Locks the data directory, and cleans up after an earlier run that was killed.
    pub fn claim(subject: &'a Subject, interruption: &Interruption) -> Result<Self> {
        let dir = &subject.dir;
        let lock = Lock::open(dir);
        let poller = Poller::new(LOCK_TIME_MAX, LOCK_PERIOD);
        while !lock.try_exclusive() {
            ensure!(
                poller.again_blocking(),
                "a server or another segue is using the files in {}: stop it first",
                dir.display()
            );
        }
        stop_trials(dir);
        subject.account.run(|| Ok(Swap::recover(dir, |_| Ok(()))?))?;
        *interruption.lock() = Some(dir.clone());
        Ok(Self { swap: Swap::new(dir), dir, _lock: lock })
    }

    pub fn path(&self, room: Room) -> PathBuf {
        match room {
            Room::LeftBehind => Swap::staging(self.dir).join("left-behind"),
            Room::Source => Swap::staging(self.dir).join("source"),
            Room::Saved => Swap::staging(self.dir).join("saved"),
            Room::Repaired => self.swap.staged_dir(),
            Room::Trial => Swap::staging(self.dir).join("trial"),
        }
    }

    /// Returns the path of a room, which is empty afterwards.
    pub fn empty(&self, room: Room) -> Result<PathBuf> {
        let path = self.path(room);
        let _absent = fs::remove_dir_all(&path);
        fs::create_dir_all(&path).with_context(|| format!("cannot write in {}", self.dir.display()))?;
        Ok(path)
    }
}

/// Lets a signal end a rescue without leaving anything behind or half done.
#[derive(Default)]
pub struct Interruption(Mutex<Option<PathBuf>>);

impl Interruption {
    /// Waits while files are being replaced, and then deletes the workspace. No replacement begins afterwards, so the process must
    /// exit.
    pub fn clean_up(&self) {
        let claimed = self.lock();
        if let Some(dir) = &*claimed {
            stop_trials(dir);
            drop(Swap::new(dir));
        }
        std::mem::forget(claimed);
    }

    /// Runs the last step of a rescue, which a signal must not interrupt.
    pub(crate) fn defer<T>(&self, step: impl FnOnce() -> T) -> T {
        let mut claimed = self.lock();
        *claimed = None;
        step()
    }

    fn lock(&self) -> MutexGuard<'_, Option<PathBuf>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn stop_trials(dir: &Path) {
    let staging = Swap::staging(dir);
    let is_in_staging = |process: &Process| process.link("cwd").is_some_and(|cwd| cwd.starts_with(&staging));
    for process in Process::all().filter(is_in_staging).filter(|process| is_data_server(*process)) {
        let _exited = process.terminate();
    }
}

/// Copies data files with their owners and times. Snapshots are linked instead, because a server only ever replaces them.
pub(crate) fn copy_all(from: &Path, names: &[PathBuf], to: &Path, progress: &Progress) -> Result<()> {
    for name in names {
        let [original, copy] = [from, to].map(|dir| dir.join(name));
        let unreadable = || format!("cannot read {}", original.display());
        let file = File::open(&original).with_context(unreadable)?;
        if let Some(parent) = name.parent().filter(|parent| !to.join(parent).exists()) {
            fs::create_dir_all(to.join(parent))?;
            let model = fs::metadata(from.join(parent)).with_context(unreadable)?;
            copy_permissions(&File::open(to.join(parent))?, &model, &copy, progress)?;
        }
        // An append-only file may begin like a snapshot, and have any name.
        let is_snapshot = name.extension().is_some_and(|extension| extension == "rdb");
        if !is_snapshot || fs::hard_link(&original, &copy).is_err() {
            let model = file.metadata()?;
            copy_file(file, &copy, Some(&model), progress)?;
        }
    }
    Ok(())
}

/// Gives a file that is only to be read another name, or copies it where that isn't possible.
pub(crate) fn link(original: &Path, to: &Path, progress: &Progress) -> Result<()> {
    to.parent().map_or(Ok(()), fs::create_dir_all)?;
    if fs::hard_link(original, to).is_ok() {
        return Ok(());
    }
    let file = File::open(original).with_context(|| format!("cannot read {}", original.display()))?;
    copy_file(file, to, None, progress)
}

/// Copies a file with its mode and time. It gets the owner of `model`, if that is given.
pub(crate) fn copy_file(
    mut original: File,
    to: &Path,
    model: Option<&Metadata>,
    progress: &Progress,
) -> Result<()> {
    let mut write = || {
        let metadata = original.metadata()?;
        to.parent().map_or(Ok(()), fs::create_dir_all)?;
        let mut copy = File::create_new(to)?;
        copy.set_permissions(metadata.permissions())?;
        io::copy(&mut original, &mut copy)?;
        copy.set_modified(metadata.modified()?)?;
        model.map_or(Ok(()), |model| copy_permissions(&copy, model, to, progress))?;
        anyhow::Ok(())
    };
    write().with_context(|| format!("cannot make the copy {}", to.display()))
}
