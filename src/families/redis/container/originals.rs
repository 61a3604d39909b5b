//! The original files that conversions keep on the volume, and the room that they may take.
//!
//! An original is *expendable* if a record beside it says that its conversion omitted nothing. Any other may be the only copy of
//! some content, and is never deleted. That includes all that Segue 0.5 and earlier have kept.

use std::{
    fs, io,
    path::{Component, Path, PathBuf},
};

use indicatif::BinaryBytes;
use segue_base::atomic_file;
use segue_family_redis::files::DataFiles;
use segue_store::upkeep::Settings;
use serde::{Deserialize, Serialize};

/// The start of the names of the directories that hold original files.
pub const ORIGINALS: &str = "segue-originals-";
const RECORD: &str = "segue-expendable.json";
/// The room for writing a data file again, as a percentage of its size. It exceeds 100 because data grows, and because older
/// encodings are less compact.
const REWRITE_PERCENT: u64 = 125;
/// The share of the room beyond that which expendable originals may take. The rest is left for the data's growth.
const SPARE_PERCENT_MAX: u64 = 5;
/// Depth to which directories are measured. An append-only directory among the originals is at depth 1.
const DEPTH_MAX: usize = 4;

/// How much room expendable originals must leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reserve {
    /// Enough for the next save. This suffices only if a sidecar will check again.
    NextSave,
    /// Nearly all that the data could grow into.
    Growth,
}

/// The use of a data directory's volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Room {
    pub free_bytes: u64,
    /// The size of the snapshot or of the append-only files, whichever is larger.
    pub data_bytes: u64,
    pub expendable_bytes: u64,
    /// The size of the other originals.
    pub kept_bytes: u64,
}

impl Room {
    /// Measures a data directory, and infers the names of the server's files from its contents.
    ///
    /// # Errors
    /// Fails if the file system can't be queried.
    pub fn found_in(dir: &Path) -> io::Result<Self> {
        Self::of(dir, &DataFiles::found_in(dir, &Settings::new()))
    }

    pub(crate) fn of(dir: &Path, files: &DataFiles) -> io::Result<Self> {
        let disk = rustix::fs::statvfs(dir)?;
        let data =
            [&files.snapshot, &files.append_dir, &files.append_file].map(|name| size_bytes(&dir.join(name)));
        let all = originals_in(dir);
        let total_bytes: u64 = all.iter().map(|originals| size_bytes(originals)).sum();
        let expendable_bytes =
            all.iter().flat_map(|originals| expendable(originals)).map(|path| size_bytes(&path)).sum();
        Ok(Self {
            free_bytes: disk.f_bavail.saturating_mul(disk.f_frsize),
            data_bytes: data.into_iter().max().unwrap_or(0),
            expendable_bytes,
            kept_bytes: total_bytes.saturating_sub(expendable_bytes),
        })
    }

    /// Returns the room that a save, a rewrite or a conversion needs, each of which writes its file beside the previous one.
    #[must_use]
    pub const fn needed_bytes(&self) -> u64 {
        self.data_bytes.saturating_mul(REWRITE_PERCENT) / 100
    }

    /// Returns the room that is free once the expendable originals are deleted.
    #[must_use]
    pub const fn available_bytes(&self) -> u64 {
        self.free_bytes.saturating_add(self.expendable_bytes)
    }

    fn affords_expendable(&self, reserve: Reserve) -> bool {
        let Some(spare_bytes) = self.free_bytes.checked_sub(self.needed_bytes()) else { return false };
        reserve == Reserve::NextSave || self.expendable_bytes <= spare_bytes / 100 * SPARE_PERCENT_MAX
    }

    /// Describes the harm if originals that Segue can't delete take room that the next save needs.
    #[must_use]
    pub fn shortage(&self) -> Option<String> {
        let is_in_the_way =
            |bytes: u64| (1..=self.kept_bytes).contains(&bytes.saturating_sub(self.available_bytes()));
        (is_in_the_way(self.needed_bytes()) || is_in_the_way(self.data_bytes)).then(|| {
            format!(
                "the server's next save may fail, after which it refuses writes: it needs up to {}, but only {} are free, because \
                 the directories {ORIGINALS}* take {}. They may have the only copy of omitted content, so Segue doesn't delete them",
                BinaryBytes(self.needed_bytes()),
                BinaryBytes(self.available_bytes()),
                BinaryBytes(self.kept_bytes)
            )
        })
    }
}

pub const HOW_TO_MAKE_ROOM: &str = "move the data files in those directories off the volume, or enlarge it";

/// Returns the directories with original files in a data directory.
pub fn originals_in(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let originals = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(ORIGINALS));
    originals.map(|entry| entry.path()).collect()
}

/// Returns the name for the next conversion's originals, whose number is above all others.
pub fn next_name(dir: &Path) -> PathBuf {
    let highest = originals_in(dir).iter().filter_map(|originals| number_of(originals)).max().unwrap_or(0);
    format!("{ORIGINALS}{}", u64::from(highest) + 1).into()
}

pub fn number_of(originals: &Path) -> Option<u32> {
    originals.file_stem()?.to_str()?.strip_prefix(ORIGINALS)?.parse().ok()
}

/// Records that the conversion of these files in `originals` has omitted nothing.
pub(crate) fn mark_expendable(originals: &Path, names: &[PathBuf]) -> io::Result<()> {
    if names.is_empty() {
        Ok(())
    } else {
        atomic_file::write_json(originals, &originals.join(RECORD), &names)
    }
}

fn expendable(originals: &Path) -> Vec<PathBuf> {
    let names: Vec<PathBuf> =
        atomic_file::read_json(&originals.join(RECORD)).ok().flatten().unwrap_or_default();
    let is_inside = |name: &&PathBuf| {
        name.file_name().is_some() && name.components().all(|part| matches!(part, Component::Normal(_)))
    };
    names.iter().filter(is_inside).map(|name| originals.join(name)).collect()
}

/// Returns whether Segue may delete all the original files in one of their directories.
pub(crate) fn are_expendable(originals: &Path) -> bool {
    let files = expendable(originals);
    let is_note =
        |entry: &fs::DirEntry| entry.path().extension().is_some_and(|extension| extension == "json");
    let mut entries = fs::read_dir(originals).into_iter().flatten().flatten();
    entries.all(|entry| is_note(&entry) || files.iter().any(|file| file.starts_with(entry.path())))
}

/// Deletes the expendable originals unless `room` affords them. Returns a message for each directory.
#[must_use]
pub fn make_room(dir: &Path, room: &Room, reserve: Reserve) -> Vec<String> {
    if room.affords_expendable(reserve) {
        return Vec::new();
    }
    delete_expendable(originals_in(dir), "the server may need their room")
}

/// Deletes the expendable originals of the conversions before that of `newest`. Returns a message for each directory.
pub(crate) fn delete_superseded(dir: &Path, newest: &Path) -> Vec<String> {
    let mut earlier = originals_in(dir);
    earlier.retain(|originals| originals != newest);
    delete_expendable(earlier, "there are newer ones")
}

fn delete_expendable(all: Vec<PathBuf>, reason: &str) -> Vec<String> {
    let delete = |originals: PathBuf| {
        let files = expendable(&originals);
        if files.is_empty() {
            return None;
        }
        let deleted = files.iter().try_for_each(|file| remove(file));
        let forgotten = deleted.and_then(|()| atomic_file::remove(&originals.join(RECORD)));
        // The directory stays if it has other originals, or the sidecar's notes.
        let parents = files.iter().flat_map(|file| file.ancestors().skip(1));
        for parent in parents.filter(|parent| parent.starts_with(&originals)) {
            let _has_other_files = fs::remove_dir(parent);
        }
        let name = originals.display();
        Some(match forgotten {
            Ok(()) => {
                format!("deleted the originals in {name} whose conversion omitted nothing, because {reason}")
            }
            Err(error) => format!("cannot delete the originals in {name}, although {reason}: {error}"),
        })
    };
    all.into_iter().filter_map(delete).collect()
}

fn remove(path: &Path) -> io::Result<()> {
    if path.is_dir() { fs::remove_dir_all(path) } else { atomic_file::remove(path) }
}

/// Returns the size of a file, or of the files in a directory.
pub(crate) fn size_bytes(path: &Path) -> u64 {
    size_to_depth(path, DEPTH_MAX)
}

fn size_to_depth(path: &Path, depth: usize) -> u64 {
    match (fs::read_dir(path), depth.checked_sub(1)) {
        (Ok(entries), Some(depth)) => {
            entries.flatten().map(|entry| size_to_depth(&entry.path(), depth)).sum()
        }
        (Ok(_), None) => 0,
        (Err(_), _) => fs::metadata(path).map_or(0, |file| file.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FULL: Room = Room { free_bytes: 0, data_bytes: 800, expendable_bytes: 0, kept_bytes: 0 };

    /// Creates a data directory with these files, each of one byte.
    fn volume(files: &[&str]) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        for file in files.iter().map(|name| dir.path().join(name)) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "x").unwrap();
        }
        dir
    }

    fn mark(dir: &Path, number: u8, names: &[&str]) {
        let names: Vec<_> = names.iter().map(PathBuf::from).collect();
        mark_expendable(&dir.join(format!("{ORIGINALS}{number}")), &names).unwrap();
    }

    #[test]
    fn expendable_originals_stay_up_to_their_share_of_the_spare_room() {
        let affords = |free_bytes, expendable_bytes, reserve| {
            Room { free_bytes, expendable_bytes, ..FULL }.affords_expendable(reserve)
        };
        assert!(affords(1000, 800, Reserve::NextSave) && !affords(999, 800, Reserve::NextSave));
        assert!(affords(17_000, 800, Reserve::Growth) && !affords(17_000, 801, Reserve::Growth));
    }

    #[test]
    fn a_shortage_is_reported_only_if_kept_originals_cause_it() {
        let is_short = |free_bytes, expendable_bytes, kept_bytes| {
            Room { free_bytes, expendable_bytes, kept_bytes, ..FULL }.shortage().is_some()
        };
        assert!(is_short(999, 0, 800) && !is_short(1000, 0, 800) && !is_short(999, 1, 800));
        assert!(is_short(740, 0, 60), "a save fits only without them");
        assert!(!is_short(739, 0, 60), "the volume is too small in any case");
    }

    #[test]
    fn only_what_is_recorded_as_expendable_is_deleted() {
        let kept =
            ["dump.rdb", "segue-originals-1/dump.rdb", "segue-originals-2/lossy.rdb", "segue-originals-4/a"];
        let deleted = ["segue-originals-2/logs/base", "segue-originals-3/conf/redis.conf"];
        let dir = volume(&[&kept[..], &deleted].concat());
        let dir = dir.path();
        mark(dir, 2, &["logs"]);
        mark(dir, 3, &["conf/redis.conf"]);
        mark(dir, 4, &["../dump.rdb", "", ".", dir.join("dump.rdb").to_str().unwrap()]);
        assert_eq!(Room::found_in(dir).unwrap().expendable_bytes, 2);

        assert_eq!(make_room(dir, &FULL, Reserve::NextSave).len(), 2);
        assert!(kept.iter().all(|name| dir.join(name).exists()));
        assert!(!dir.join("segue-originals-2/logs").exists() && !dir.join("segue-originals-3").exists());
    }

    #[test]
    fn a_number_is_above_all_others() {
        let dir = volume(&["segue-originals-2/a", "segue-originals-7.rdb/a", "segue-originals-mine/a"]);
        assert_eq!(next_name(dir.path()), Path::new("segue-originals-8"));
    }

    #[test]
    fn directories_are_measured_down_to_their_limit() {
        let nested = |depth| format!("{}file", "d/".repeat(depth));
        assert_eq!(size_bytes(volume(&[&nested(DEPTH_MAX - 1), &nested(DEPTH_MAX)]).path()), 1);
    }
}
