//! Prepares a pod's files for the server that really starts.
//!
//! The init container has a copy of the server's image, which `kubectl set image` doesn't change, and it can't see the pod's spec.
//! Its work is therefore provisional:
//!
//! * `segue prepare` also precedes the server's command, or the entrypoint of an official image, and has the last word. It does
//!   nothing if the init container has succeeded for the same release.
//! * Whoever sees the server run leaves a `Sighting` on the volume. Once the images have differed, an init container converts nothing,
//!   except in a revision of the template in which they were seen to match.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use segue_base::atomic_file;
use segue_core::LossPolicy;
use segue_ops::{Error, Event, Progress};
use segue_redis::aof::Layout;
use serde::{Deserialize, Serialize};

use super::{Lock, Options, observe::Target, ownership, run, stand_in};
use crate::{Environment, Waiver};

/// The path of the [`Record`].
pub(crate) const RECORD_VARIABLE: &str = "SEGUE_POD_RECORD";
/// Set in Segue's containers: `true` if `segue prepare` also precedes the server's command, or the directory of the entrypoint's
/// stand-in.
pub(crate) const WRAPPED_VARIABLE: &str = "SEGUE_SERVER_PREPARES";
/// Set if the filter has added Segue to a template, rather than to the pod itself.
pub(crate) const TEMPLATE_VARIABLE: &str = "SEGUE_IN_TEMPLATE";
/// The annotation `segue/loss` in the server's container, which may have a `SEGUE_LOSS` of its own.
pub(crate) const LOSS_VARIABLE: &str = "SEGUE_POD_LOSS";
pub(crate) const REVISION_VARIABLE: &str = "SEGUE_REVISION";
/// The init container's variables that the server's container lacks.
const PASSED_ON: [&str; 9] = [
    "SEGUE_DATA_DIR",
    "SEGUE_POD",
    "SEGUE_NAMESPACE",
    "SEGUE_POD_IP",
    "SEGUE_FRONT_PORT",
    "SEGUE_TEMPLATE_HASH",
    "SEGUE_VOLUME_FREE_AFTER",
    REVISION_VARIABLE,
    TEMPLATE_VARIABLE,
];
const SIGHTING_FILE: &str = ".segue-images";

/// What the containers of one pod know about its preparation. It lasts as long as the pod.
#[derive(Default, Serialize, Deserialize)]
pub struct Record {
    #[serde(skip)]
    file: PathBuf,
    /// The release in the init container's image.
    init_release: Option<String>,
    /// The release for which the files are ready.
    pub prepared_for: Option<String>,
    /// Whether the server's container has done its part.
    pub server_has_prepared: bool,
    /// Whether the server's container was started with `degrade`, which the sidecar may have started too early to see.
    pub accepts_losses: bool,
    variables: BTreeMap<String, String>,
}

/// The releases in the images of the last pod.
#[derive(PartialEq, Serialize, Deserialize)]
struct Sighting {
    init_release: String,
    server_release: String,
    /// The revision of the pod's template.
    revision: Option<String>,
    /// The latest revision in which both were `init_release`. `kubectl rollout undo` restores it.
    matching_revision: Option<String>,
}

/// Returns whether the server's container is set up to prepare the files too, and then to hold the lock on them.
#[must_use]
pub fn is_wrapped(environment: Environment<'_>) -> bool {
    let search_path = environment("PATH").unwrap_or_default();
    environment(WRAPPED_VARIABLE).is_some_and(|how| {
        how == "true" || stand_in::would_precede_entrypoint(how.as_ref(), search_path.as_ref())
    })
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
    /// Fails like [`run`], unless the server's container has the last word. Also fails if the images may differ, and the server
    /// would start empty if they don't.
    pub async fn prepare_provisionally(
        mut self,
        options: &Options,
        environment: Environment<'_>,
        progress: &Progress,
    ) -> Result<(), Error> {
        let is_wrapped = is_wrapped(environment);
        let target = identify(options);
        self = Self {
            file: self.file,
            init_release: target.as_ref().map(|target| target.release.to_string()),
            variables: PASSED_ON
                .iter()
                .filter_map(|name| Some(((*name).to_owned(), environment(name)?)))
                .collect(),
            ..Self::default()
        };
        let is_own_revision = |revision: &Option<String>| revision.is_some() && *revision == self.revision();
        let mismatch = self.last_sighting(&options.dir).filter(|last| {
            last.server_release != last.init_release
                && !is_own_revision(&last.matching_revision)
                && !Waiver::Image.is_given(environment)
        });
        let warn = |text: String| progress(Event::Warning(text));
        let for_all = "give the server's image to the containers segue-prepare and segue too";

        if let Some(last) = mismatch {
            let way_out = format!(
                "If the images still differ, {for_all}. If they are the same again, set SEGUE_IMAGE_CHECK=off"
            );
            // A release that keeps its log in one file doesn't fail on a directory, but ignores it.
            let might_start_empty = target.is_some_and(|target| {
                target.server.layout == Layout::File && target.dir.join(target.files().append_dir).is_dir()
            });
            if might_start_empty && !is_wrapped && !is_own_revision(&last.revision) {
                return Err(Error::failed(format_args!(
                    "{last}, which would start empty on these files. {way_out}"
                )));
            }
            let next = if is_wrapped { "The server's container checks them" } else { &way_out };
            warn(format!("{last}, so this container leaves the files as they are. {next}"));
        } else {
            match run(options, progress).await {
                Ok(_lock) => self.prepared_for.clone_from(&self.init_release),
                Err(error) if is_wrapped => {
                    warn(format!(
                        "{error}\nThe server's container checks this again, in case it has another image."
                    ));
                }
                Err(error) => {
                    return Err(Error::failed(format_args!("{error}\nAfter kubectl set image, {for_all}.")));
                }
            }
        }
        self.write(progress);
        Ok(())
    }

    /// Does the part of the server's container, and returns the lock that the server should hold.
    ///
    /// # Errors
    /// Fails like [`run`].
    pub async fn prepare_finally(mut self, options: &Options, progress: &Progress) -> Result<Lock, Error> {
        let release = identify(options).map(|target| target.release.to_string());
        self.server_has_prepared = true;
        if let Some(release) = &release
            && !ownership::may_be_repaired(&options.dir)
        {
            self.note_server(&options.dir, release);
        }
        let lock = if release.is_none() || release != self.prepared_for {
            run(options, progress).await?
        } else {
            let lock = Lock::open(&options.dir);
            lock.share(progress).await;
            lock
        };
        self.prepared_for = release;
        self.accepts_losses = options.loss == LossPolicy::Degrade;
        self.write(progress);
        Ok(lock)
    }

    /// Tells the next pod's init container which release the server runs.
    pub fn note_server(&self, dir: &Path, release: &str) {
        let Some(init_release) = self.init_release.clone() else { return };
        let file = dir.join(SIGHTING_FILE);
        let is_match = init_release == release;
        if !self.variables.contains_key(TEMPLATE_VARIABLE) || is_match && self.server_has_prepared {
            let _read_only = atomic_file::remove(&file);
            return;
        }
        let last = self.last_sighting(dir);
        let matching_revision = if is_match {
            self.revision()
        } else {
            last.as_ref().and_then(|last| last.matching_revision.clone())
        };
        let sighting = Sighting {
            init_release,
            server_release: release.to_owned(),
            revision: self.revision(),
            matching_revision,
        };
        if last.as_ref() != Some(&sighting) {
            let _read_only = atomic_file::write_json(dir, &file, &sighting);
        }
    }

    /// Reads the sighting on the volume, if this pod may have the same outdated image.
    fn last_sighting(&self, dir: &Path) -> Option<Sighting> {
        let last: Sighting = atomic_file::read_json(&dir.join(SIGHTING_FILE)).ok()??;
        let is_relevant = self.variables.contains_key(TEMPLATE_VARIABLE)
            && self.init_release.as_ref() == Some(&last.init_release);
        is_relevant.then_some(last)
    }

    fn revision(&self) -> Option<String> {
        [REVISION_VARIABLE, "SEGUE_TEMPLATE_HASH"]
            .into_iter()
            .find_map(|name| self.variables.get(name).cloned())
    }

    fn write(&self, progress: &Progress) {
        let dir = self.file.parent().unwrap_or(&self.file);
        if let Err(error) = atomic_file::write_json(dir, &self.file, self) {
            progress(Event::Warning(Error::cannot("write", &self.file)(error).to_string()));
        }
    }
}

impl std::fmt::Display for Sighting {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_of_format_12_keep_their_form() {
        let stored = include_str!("../../../../../tests/compat/format-12/written/preparation.json");
        let record: Record = serde_json::from_str(stored).unwrap();
        assert_eq!(serde_json::to_string(&record).unwrap(), stored.trim_end());
        let stored = include_str!("../../../../../tests/compat/format-12/written/.segue-images");
        let sighting: Sighting = serde_json::from_str(stored).unwrap();
        assert_eq!(serde_json::to_string(&sighting).unwrap(), stored.trim_end());
    }
}
