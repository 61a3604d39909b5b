//! Decides whether a data file may be converted for a release. `prepare` acts on the answer, and `segue pods --to` predicts it.

use std::path::{Path, PathBuf};

use indicatif::BinaryBytes;
use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};
use segue_store::finding::{Finding, Severity::Harm};
use serde::{Deserialize, Serialize};

use crate::originals::Room;

/// What is known about a conversion. Before it has run, its output is taken to be as large as its input.
pub(crate) struct Prospect {
    pub pinned: Option<Pinned>,
    /// The volume before the conversion, or `None` if its room isn't checked.
    pub room: Option<Room>,
    pub source_bytes: u64,
    pub converted_bytes: u64,
    /// Whether content is omitted, so that the original stays for good, while the server needs room to save.
    pub saves_beside_original: bool,
}

/// A file that can't be replaced by renaming.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Pinned {
    Link(PathBuf),
    Mount(PathBuf),
}

pub(crate) const HOW_TO_SKIP: &str = "To start the server on its files as they are, at the risk that it fails or starts empty, set SEGUE_FILES_CHECK=off";

impl Pinned {
    pub(crate) fn of(path: PathBuf) -> Option<Self> {
        let is_mount = |path: &Path| {
            let file = statx(CWD, path, AtFlags::empty(), StatxFlags::empty());
            file.is_ok_and(|file| file.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
        };
        if path.is_symlink() { Some(Self::Link(path)) } else { is_mount(&path).then_some(Self::Mount(path)) }
    }
}

impl Prospect {
    pub fn refusal(&self) -> Option<Finding> {
        if let Some(pinned) = &self.pinned {
            let (path, what, remedy) = match pinned {
                Pinned::Link(path) => (path, "a symbolic link", "convert its target with segue convert"),
                Pinned::Mount(path) => (path, "mounted", "mount the directory that contains it instead"),
            };
            let problem = format!("{} needs a conversion, but is {what}", path.display());
            return Some(Finding::new(Harm, problem).with_remedy(format!("{remedy}. {HOW_TO_SKIP}")));
        }
        let room = self.room?;
        let (needed_bytes, free_bytes) = (self.converting(room).needed_bytes(), room.available_bytes());
        if free_bytes < needed_bytes {
            let (needed, free) = (BinaryBytes(needed_bytes), BinaryBytes(free_bytes));
            let problem = format!("the conversion needs {needed}, but only {free} are free on the volume");
            return Some(
                Finding::new(Harm, problem)
                    .with_remedy("enlarge it, or set SEGUE_ROOM_CHECK=off to try anyway"),
            );
        }
        // The largest file may be the original itself, which the server won't write again.
        let other_bytes = if self.source_bytes < room.data_bytes { room.data_bytes } else { 0 };
        let needed_bytes = Room { data_bytes: other_bytes.max(self.converted_bytes), ..room }.needed_bytes();
        let free_bytes = free_bytes.saturating_sub(self.converted_bytes);
        (self.saves_beside_original && free_bytes < needed_bytes).then(|| {
            let problem = format!(
                "the original has the only copy of what the conversion omits, and keeping it would leave {} free, but the server \
                 needs up to {} to save, and refuses writes if it can't",
                BinaryBytes(free_bytes),
                BinaryBytes(needed_bytes)
            );
            Finding::new(Harm, problem).with_remedy(
                "enlarge the volume, or set SEGUE_ROOM_CHECK=off and move the original off it right after the start",
            )
        })
    }

    pub const fn converting(&self, room: Room) -> Room {
        Room { data_bytes: self.source_bytes, ..room }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_needs_room_to_convert_and_to_save_beside_a_kept_original() {
        let is_refused = |free_bytes, expendable_bytes, saves_beside_original| {
            let room = Some(Room { free_bytes, data_bytes: 800, expendable_bytes, kept_bytes: 0 });
            let prospect = Prospect {
                pinned: None,
                room,
                source_bytes: 800,
                converted_bytes: 800,
                saves_beside_original,
            };
            prospect.refusal().is_some()
        };
        assert!(is_refused(999, 0, false) && !is_refused(1000, 0, false) && !is_refused(999, 1, false));
        assert!(is_refused(1799, 0, true) && !is_refused(1800, 0, true));
    }
}
