//! The note that `prepare` has converted a server's files.
//!
//! Without the conversion, the server would have failed to start, which stops a rollout harmlessly. While the note exists, Segue
//! therefore doesn't step aside: an untranslated sync from a newer master would empty the server. The note is stored beside the
//! original files, so that it outlives the container and adds nothing else to the volume.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use segue_base::atomic_file;
use segue_core::Release;
use serde::{Deserialize, Serialize};

use crate::originals::originals_in;

const FILE: &str = "segue-converted.json";

pub struct Converted {
    pub file: PathBuf,
    /// The release for which the files were converted.
    pub release: Release,
    /// Whether the server has since been seen as a master, or as a replica that is in sync.
    pub has_served: bool,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    release: String,
    has_served: bool,
}

impl Converted {
    /// Reads the note in a data directory, if there is one.
    #[must_use]
    pub fn find(dir: &Path) -> Option<Self> {
        originals_in(dir).into_iter().find_map(|originals| {
            let file = originals.join(FILE);
            let Stored { release, has_served } = atomic_file::read_json(&file).ok()??;
            Some(Self { file, release: release.parse().ok()?, has_served })
        })
    }

    /// Records a conversion whose original files are in `originals`, in place of any earlier one.
    pub(crate) fn record(originals: &Path, release: &Release) -> io::Result<()> {
        if let Some(earlier) = originals.parent().and_then(Self::find) {
            earlier.forget();
        }
        Self { file: originals.join(FILE), release: release.clone(), has_served: false }.write()
    }

    pub fn mark_served(self) {
        if !self.has_served {
            let _stays_strict = Self { has_served: true, ..self }.write();
        }
    }

    /// Deletes the note, once the server's master no longer needs translation or the server has another release.
    pub fn forget(self) {
        let _stays_strict = atomic_file::remove(&self.file);
        let _has_originals = self.file.parent().map(fs::remove_dir);
    }

    fn write(&self) -> io::Result<()> {
        let stored = Stored { release: self.release.to_string(), has_served: self.has_served };
        atomic_file::write_json(self.file.parent().unwrap_or(&self.file), &self.file, &stored).map(drop)
    }
}
