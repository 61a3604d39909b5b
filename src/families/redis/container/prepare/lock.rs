//! Prevents a conversion from running while a server is using the data directory.
//!
//! A server holds a shared `flock` on its directory, and a conversion requires an exclusive one. The kernel releases either lock
//! when its process exits, and no lock file is added to the volume.

use std::{
    fs::{self, File},
    os::unix::fs::MetadataExt,
    path::Path,
    time::{Duration, Instant},
};

use rustix::{
    fs::{FlockOperation, flock},
    io::{Errno, FdFlags, fcntl_setfd},
};
use segue_hosts::account::Account;
use segue_ops::{Event, Progress};

use super::judgement::HOW_TO_SKIP;

const POLL_PERIOD: Duration = Duration::from_millis(200);
/// Interval at which the "waiting" message is repeated.
const EXPLAIN_PERIOD: Duration = Duration::from_secs(60);
/// How long the data files must stay unchanged before they are converted, if an unidentified process has been writing to them.
pub(super) const QUIET_TIME: Duration = Duration::from_secs(10);

/// An `flock` on a directory. Where locking is unsupported, as on NFS, every attempt succeeds.
pub struct Lock(Option<File>);

impl Lock {
    #[must_use]
    pub fn open(dir: &Path) -> Self {
        Self(File::open(dir).ok())
    }

    /// Takes the shared lock, waiting for any running conversion to finish.
    pub async fn share(&self, progress: &Progress) {
        let mut has_explained = false;
        while !self.try_shared() {
            if !std::mem::replace(&mut has_explained, true) {
                progress(Event::Step("waiting for another container to finish its conversion".to_owned()));
            }
            tokio::time::sleep(POLL_PERIOD).await;
        }
    }

    /// Tries to take the shared lock. Returns false if a conversion is running.
    #[must_use]
    pub fn try_shared(&self) -> bool {
        self.attempt(FlockOperation::NonBlockingLockShared)
    }

    /// Keeps the lock held until this process exits, including across `exec`.
    pub fn keep(self) {
        if let Some(dir) = self.0 {
            let _lasts_until_exec = fcntl_setfd(&dir, FdFlags::empty());
            std::mem::forget(dir);
        }
    }

    /// Tries to take the exclusive lock. A failed attempt also releases the shared lock, so two waiting conversions can't
    /// deadlock.
    pub fn try_exclusive(&self) -> bool {
        self.attempt(FlockOperation::NonBlockingLockExclusive)
    }

    pub(super) fn release(&self) {
        self.attempt(FlockOperation::Unlock);
    }

    fn attempt(&self, operation: FlockOperation) -> bool {
        self.0.as_ref().is_none_or(|dir| flock(dir, operation) != Err(Errno::WOULDBLOCK))
    }
}

/// Returns whether a process is known to have a file open for writing, as a server does with its append-only file.
pub fn is_written(path: &Path) -> bool {
    let Some(file) = fs::metadata(path).ok().filter(fs::Metadata::is_file) else { return false };
    segue_file_lease::is_open_for_writing(path).unwrap_or_else(|_| {
        // In a container, root lacks CAP_LEASE, which the owner doesn't need.
        let owner = Account { uid: file.uid(), gid: file.gid(), groups: Vec::new() };
        owner.run(|| Ok(segue_file_lease::is_open_for_writing(path)?)).unwrap_or(false)
    })
}

/// Reports why the preparation is waiting.
pub(super) struct Waiting<'a> {
    dir: &'a Path,
    progress: &'a Progress,
    explained: Option<(String, Instant)>,
    /// Whether another server was seen to use the directory, and then to stop.
    pub has_seen_server_stop: bool,
}

impl<'a> Waiting<'a> {
    pub fn new(dir: &'a Path, progress: &'a Progress) -> Self {
        Self { dir, progress, explained: None, has_seen_server_stop: false }
    }

    /// Explains that another server is using the directory.
    pub fn explain(&mut self) {
        self.explain_with(&format!(
            "the files in {} need a conversion, but another server is using them. Stop that server; a Deployment needs the \
             strategy Recreate. {HOW_TO_SKIP}",
            self.dir.display()
        ));
    }

    pub fn explain_with(&mut self, reason: &str) {
        let is_recent =
            |(earlier, at): &(String, Instant)| earlier == reason && at.elapsed() < EXPLAIN_PERIOD;
        if !self.explained.as_ref().is_some_and(is_recent) {
            self.explained = Some((reason.to_owned(), Instant::now()));
            (self.progress)(Event::Warning(format!("waiting: {reason}")));
        }
    }

    pub async fn pause(&self) {
        tokio::time::sleep(POLL_PERIOD).await;
    }
}
