//! Finds out which release wrote a data file.
//!
//! A snapshot identifies its writer, and still does after a conversion. The commands of an append-only file identify nobody. A
//! note in the directory fills both gaps.

use std::{fs, io, os::unix::fs::MetadataExt, path::Path};

use segue_base::atomic_file;
use segue_core::Release;
use segue_redis::releases;

const NOTE: &str = ".segue-release";

/// The release for which the directory was last prepared.
pub(super) struct Note {
    pub release: Release,
    /// Seconds and nanoseconds.
    written_at: (i64, i64),
}

impl Note {
    pub fn read(dir: &Path) -> Option<Self> {
        let file = dir.join(NOTE);
        let (text, metadata) = (fs::read_to_string(&file).ok()?, fs::metadata(&file).ok()?);
        Some(Self {
            release: text.trim().parse().ok()?,
            written_at: (metadata.mtime(), metadata.mtime_nsec()),
        })
    }

    pub fn write(dir: &Path, release: &Release) -> io::Result<()> {
        let file = atomic_file::write(dir, &dir.join(NOTE), format!("{release}\n").as_bytes())?;
        file.set_permissions(std::os::unix::fs::PermissionsExt::from_mode(0o644))
    }

    /// Returns whether a file is still as it was prepared. Unlike the modification time, a restored backup can't keep the ctime.
    pub fn covers(&self, file: &Path) -> bool {
        fs::metadata(file).is_ok_and(|file| (file.ctime(), file.ctime_nsec()) <= self.written_at)
    }
}

/// Returns the newest known release of the same product, or the release itself if it is newer still.
pub(super) fn newest_like(release: &Release) -> Release {
    let known = releases::RELEASES.iter().filter(|known| known.store() == release.store());
    known.chain([release]).max_by_key(|known| (known.major(), known.minor())).unwrap_or(release).short()
}
