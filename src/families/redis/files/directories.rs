//! Compares the data that a failed server may have left in two directories.

use std::{path::Path, time::SystemTime};

use super::{DataFiles, FileEvidence, path_of};

/// Whether a server's data has followed its settings to a new directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Relocation {
    /// The old directory has later data, or the new one has none.
    Pending,
    Done,
    /// The new directory has other data, and only the time of an append-only file suggests that it is the newer. A recent copy of
    /// an earlier log would look the same.
    Unproven,
}

/// What the server would load from a directory.
struct Contents {
    written_at: Option<SystemTime>,
    log_bytes: Option<u64>,
}

impl<'a> FileEvidence<'a> {
    pub(crate) fn polled_dir(&self) -> Option<&'a Path> {
        self.polled.dir.as_deref().map(path_of)
    }
}

impl DataFiles {
    pub(crate) fn relocation(&self, old: &Path, new: &Path, evidence: &FileEvidence<'_>) -> Relocation {
        let was_seen_there = evidence.polled_dir() == Some(new) || self.has_continued_in(new, old, evidence);
        let [old, new] = [old, new].map(|dir| self.contents(dir, evidence));
        if new.written_at.is_none() || new.written_at < old.written_at {
            Relocation::Pending
        } else if was_seen_there || old.written_at.is_none() || new.log_bytes == old.log_bytes {
            Relocation::Done
        } else {
            Relocation::Unproven
        }
    }

    /// Returns whether the server has begun its last append-only file in the `new` directory, and not in the `old` one.
    pub(crate) fn has_continued_in(&self, new: &Path, old: &Path, evidence: &FileEvidence<'_>) -> bool {
        evidence.last_part.is_some_and(|part| self.has_part(new, part) && !self.has_part(old, part))
    }

    /// Returns the directory in which the sidecar last saw the server, if that has later data than the `saved` one.
    pub(crate) fn unsaved_dir<'a>(&self, saved: &Path, evidence: &FileEvidence<'a>) -> Option<&'a Path> {
        let written_at = |dir| self.contents(dir, evidence).written_at;
        evidence.polled_dir().filter(|polled| *polled != saved && written_at(polled) > written_at(saved))
    }

    fn contents(&self, dir: &Path, evidence: &FileEvidence<'_>) -> Contents {
        let newest = self.newest(dir, evidence);
        Contents { written_at: newest.written_at(dir), log_bytes: newest.log_bytes(dir) }
    }
}

#[cfg(test)]
mod tests {
    use std::{fs::File, os::unix::ffi::OsStrExt, time::Duration};

    use segue_store::{failure::PolledFiles, upkeep::Settings};
    use tempfile::TempDir;

    use super::{Relocation::*, *};

    const LOG: &str = "appendonly.aof";
    const SNAPSHOT: &str = "dump.rdb";

    /// Each file has a name, a size and a time in seconds.
    fn directory(files: &[(&str, u64, u64)]) -> TempDir {
        let dir = tempfile::tempdir().unwrap();
        for (name, bytes, at_s) in files {
            let file = File::create(dir.path().join(name)).unwrap();
            file.set_len(*bytes).unwrap();
            file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(*at_s)).unwrap();
        }
        dir
    }

    fn seen_in(dir: Option<&TempDir>) -> PolledFiles {
        let dir = dir.map(|dir| dir.path().as_os_str().as_bytes().to_vec());
        PolledFiles { dir, ..PolledFiles::default() }
    }

    fn with_log() -> DataFiles {
        DataFiles { appends: true, ..DataFiles::of(&Settings::new()) }
    }

    #[test]
    fn another_log_counts_as_the_newer_only_if_the_server_was_seen_in_its_directory() {
        for (old, new, [if_unseen, if_seen], case) in [
            (&[(LOG, 9, 5)][..], &[][..], [Pending; 2], "only the settings have changed"),
            (&[(LOG, 9, 5)], &[(LOG, 7, 4), (SNAPSHOT, 1, 6)], [Pending; 2], "a save beside a leftover"),
            (&[], &[(LOG, 9, 5)], [Done; 2], "moved"),
            (&[(LOG, 9, 5)], &[(LOG, 9, 5)], [Done; 2], "copied with its time"),
            (&[(LOG, 9, 5)], &[(LOG, 9, 6)], [Done; 2], "copied"),
            (&[(SNAPSHOT, 9, 5)], &[(SNAPSHOT, 7, 6)], [Done; 2], "saved there"),
            (&[(LOG, 9, 5)], &[(LOG, 7, 6)], [Unproven, Done], "rewritten, or an earlier state"),
            (&[(LOG, 7, 5)], &[(LOG, 9, 6)], [Unproven, Done], "continued, or from before a rewrite"),
            (&[(LOG, 9, 5)], &[(SNAPSHOT, 7, 6)], [Unproven, Done], "saved there without a log"),
        ] {
            let [old, new] = [old, new].map(directory);
            for (seen, expected) in [(None, if_unseen), (Some(&old), if_unseen), (Some(&new), if_seen)] {
                let polled = seen_in(seen);
                let found = with_log().relocation(old.path(), new.path(), &FileEvidence::only(&polled));
                assert_eq!(found, expected, "{case}, seen in {seen:?}");
            }
        }
    }

    #[test]
    fn the_polled_directory_counts_only_with_later_data() {
        let saved = directory(&[(LOG, 9, 5)]);
        for (at_s, is_unsaved) in [(4, false), (5, false), (6, true)] {
            let other = directory(&[(LOG, 9, at_s)]);
            let polled = seen_in(Some(&other));
            let found = with_log().unsaved_dir(saved.path(), &FileEvidence::only(&polled));
            assert_eq!(found, is_unsaved.then(|| other.path()), "{at_s}");
        }
    }
}
