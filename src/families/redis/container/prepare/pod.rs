//! Prepares a pod's files for the server that really starts.
//!
//! The init container has a copy of the server's image, which `kubectl set image` doesn't change, and it can't see the pod's spec.
//! Its work is therefore provisional:
//!
//! * If the server's container has a command, `segue prepare` precedes that command too, and has the last word. It does nothing if
//!   the init container has succeeded for the same release.
//! * Whoever sees the server run another release than the init container leaves a `Mismatch` on the volume, so that the next
//!   pod's init container doesn't convert the files for the wrong one.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use segue_base::atomic_file;
use segue_core::LossPolicy;
use segue_ops::{Error, Event, Progress};
use segue_redis::aof::Layout;
use segue_store::driver::ConnectOptions;
use serde::{Deserialize, Serialize};

use super::{Lock, Options, observe::Target, run};
use crate::{Environment, ready};

/// The path of the [`Record`].
pub(crate) const RECORD_VARIABLE: &str = "SEGUE_POD_RECORD";
/// Set in Segue's containers if `segue prepare` also precedes the server's command.
pub(crate) const WRAPPED_VARIABLE: &str = "SEGUE_SERVER_PREPARES";
/// The annotation `segue/loss` in the server's container, which may have a `SEGUE_LOSS` of its own.
pub(crate) const LOSS_VARIABLE: &str = "SEGUE_POD_LOSS";
pub(crate) const REVISION_VARIABLE: &str = "SEGUE_REVISION";
/// The init container's variables that the server's container lacks.
const PASSED_ON: [&str; 7] = [
    "SEGUE_POD",
    "SEGUE_NAMESPACE",
    "SEGUE_POD_IP",
    "SEGUE_FRONT_PORT",
    "SEGUE_TEMPLATE_HASH",
    "SEGUE_VOLUME_FREE_AFTER",
    REVISION_VARIABLE,
];
const MISMATCH_FILE: &str = ".segue-image-mismatch";

/// What the containers of one pod know about its preparation. It lasts as long as the pod.
#[derive(Default, Serialize, Deserialize)]
pub struct Record {
    #[serde(skip)]
    file: PathBuf,
    /// The release in the init container's image.
    init_release: Option<String>,
    /// The release for which the files are ready.
    prepared_for: Option<String>,
    /// Whether the server's container was started with `degrade`, which the sidecar may have started too early to see.
    pub accepts_losses: bool,
    variables: BTreeMap<String, String>,
}

/// The last pod's server had another release than its init container.
#[derive(PartialEq, Serialize, Deserialize)]
struct Mismatch {
    init_release: String,
    server_release: String,
    /// The revision of the pod's template.
    revision: Option<String>,
}

/// Returns whether the server's container prepares the files too, and then holds the lock on them.
#[must_use]
pub fn is_wrapped(environment: Environment<'_>) -> bool {
    environment(WRAPPED_VARIABLE).is_some()
}

impl Record {
    /// Reads the pod's record, which is empty before the init container has run. Returns `None` outside such a pod.
    #[must_use]
    pub fn read(environment: Environment<'_>) -> Option<Self> {
        let file = PathBuf::from(environment(RECORD_VARIABLE)?);
        let stored = atomic_file::read_json(&file).ok().flatten();
        Some(Self { file, ..stored.unwrap_or_default() })
    }

    /// Returns a variable of the server's container as the init container would see it now.
    #[must_use]
    pub fn variable(&self, name: &str, own: Environment<'_>) -> Option<String> {
        if name == "SEGUE_LOSS" {
            own(LOSS_VARIABLE)
        } else {
            self.variables.get(name).cloned().or_else(|| own(name))
        }
    }

    /// Does the init container's part.
    ///
    /// # Errors
    /// Fails like [`run`], unless the server's container has the last word or probably runs another release.
    pub async fn prepare_provisionally(
        mut self,
        options: &Options,
        environment: Environment<'_>,
        progress: &Progress,
    ) -> Result<(), Error> {
        let is_wrapped = is_wrapped(environment);
        let target = identify(options);
        self.variables =
            PASSED_ON.iter().filter_map(|name| Some(((*name).to_owned(), environment(name)?))).collect();
        self.init_release = target.as_ref().map(|target| target.release.to_string());
        self.prepared_for = None;
        let mismatch = Mismatch::read(&options.dir)
            .filter(|last| Some(&last.init_release) == self.init_release.as_ref());
        let warn = |text: String| progress(Event::Warning(text));
        let way_out = format!(
            "If both have the same image again, delete {} and the pod",
            options.dir.join(MISMATCH_FILE).display()
        );

        if let Some(last) = &mismatch
            && (is_wrapped || last.revision.is_some() && last.revision == self.revision())
        {
            let next = if is_wrapped { "The server's container checks them" } else { &way_out };
            warn(format!("{last}, so this container leaves the files as they are. {next}"));
            return self.write();
        }
        // A release that keeps its log in one file would start empty instead of failing.
        let fails_safely = target.is_some_and(|target| target.server.layout == Layout::Folder);
        match (run(options, progress).await, mismatch) {
            (Ok(_lock), _) => self.prepared_for.clone_from(&self.init_release),
            (Err(error), _) if is_wrapped => {
                warn(format!(
                    "{error}\nThe server's container checks this again, in case it has another image."
                ));
            }
            (Err(error), Some(last)) if fails_safely => {
                warn(format!(
                    "{error}\nHowever, {last}, so the server starts with its files as they are. {way_out}"
                ));
            }
            (Err(error), _) => {
                return Err(Error::failed(format_args!(
                    "{error}\nIf you change the server's image with kubectl set image, give it to the containers segue-prepare and segue too."
                )));
            }
        }
        self.write()
    }

    /// Does the part of the server's container, and returns the lock that the server should hold.
    ///
    /// # Errors
    /// Fails like [`run`].
    pub async fn prepare_finally(mut self, options: &Options, progress: &Progress) -> Result<Lock, Error> {
        let release = identify(options).map(|target| target.release.to_string());
        if let Some(release) = &release {
            self.note_server(&options.dir, release);
        }
        let lock = if release.is_some() && release != self.prepared_for {
            run(options, progress).await?
        } else {
            let lock = Lock::open(&options.dir);
            lock.share(progress).await;
            lock
        };
        self.prepared_for = release;
        self.accepts_losses = options.loss == LossPolicy::Degrade;
        let _checked_again_at_a_restart = self.write();
        Ok(lock)
    }

    /// Does the sidecar's part, for a server whose own container can't. Returns whether the server has reported its release.
    pub async fn observe_server(&self, dir: &Path, server: &ConnectOptions) -> bool {
        let release = ready::read(server).await.ok().and_then(|info| info.release());
        release.inspect(|release| self.note_server(dir, &release.to_string())).is_some()
    }

    fn note_server(&self, dir: &Path, release: &str) {
        let Some(init_release) = self.init_release.clone() else { return };
        let file = dir.join(MISMATCH_FILE);
        if init_release == release {
            let _read_only = atomic_file::remove(&file);
            return;
        }
        let mismatch =
            Mismatch { init_release, server_release: release.to_owned(), revision: self.revision() };
        if Mismatch::read(dir).as_ref() != Some(&mismatch) {
            let _read_only = atomic_file::write_json(dir, &file, &mismatch);
        }
    }

    fn revision(&self) -> Option<String> {
        [REVISION_VARIABLE, "SEGUE_TEMPLATE_HASH"]
            .into_iter()
            .find_map(|name| self.variables.get(name).cloned())
    }

    fn write(&self) -> Result<(), Error> {
        let dir = self.file.parent().unwrap_or(&self.file);
        atomic_file::write_json(dir, &self.file, self).map_err(Error::cannot("write", &self.file))
    }
}

impl Mismatch {
    fn read(dir: &Path) -> Option<Self> {
        atomic_file::read_json(&dir.join(MISMATCH_FILE)).ok()?
    }
}

impl std::fmt::Display for Mismatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { init_release, server_release, .. } = self;
        write!(
            f,
            "the last pod's server ran {server_release}, although segue-prepare has the image of {init_release}"
        )
    }
}

/// Inspects this container's server. Any warning is left to [`run`].
fn identify(options: &Options) -> Option<Target> {
    let silent: Progress = Arc::new(drop);
    Target::observe(options, &silent).ok()?
}
