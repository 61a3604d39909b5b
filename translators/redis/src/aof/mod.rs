//! Rewrites append-only files to the form that another release loads.
//!
//! Up to 6.2, an AOF is one file: commands, with or without a snapshot before them. From 7.0 on, it is a
//! directory with a base, increments and a manifest that gives their order. Annotations such as `#TS:1628217470`
//! may stand between the commands.
//!
//! | module | holds |
//! |---|---|
//! | this one | [`Layout`]: the form in which a release keeps its AOF |
//! | `manifest` | the manifest of a directory |
//! | `rewriter` | the files, rewritten as a stream |
//! | `familiar` | its shortcut for commands that pass |
//!
//! Sources: `aof.c` of the releases 5.0 to 8.0, and the files that their servers were observed to write and
//! to load.

mod familiar;
mod fuzzing;
mod manifest;
mod rewriter;

use segue_core::Release;

#[doc(hidden)]
pub use fuzzing::fuzz;
pub use manifest::{File, FileKind, Manifest};
pub use rewriter::{Ending, Kept, Rewriter, begins_commands};

use crate::releases::{Since, StoreVersion, payload_target, since};

/// Releases that keep an AOF in a directory, and allow annotations between the commands.
const FOLDERS: Since = since::common(7, 0);

/// The form in which a release keeps its AOF.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// A single file.
    File,
    /// A directory with a manifest.
    Folder,
}

/// Returns the layout that a release loads. One that the tables lack counts as the nearest older one; `None` if there is
/// none.
#[must_use]
pub fn layout(release: &Release) -> Option<Layout> {
    payload_target(release).map(|target| layout_at(target.level))
}

fn layout_at(level: StoreVersion) -> Layout {
    if FOLDERS.has(level) { Layout::Folder } else { Layout::File }
}
