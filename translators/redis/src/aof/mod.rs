//! Converts append-only files to a format that another release can load.
//!
//! Up to 6.2, an AOF is a single file of commands with an optional RDB preamble. Since 7.0, it is a directory with a base file,
//! incremental files and a manifest that lists their order. Annotations such as `#TS:1628217470` may appear between commands.
//!
//! | module | contents |
//! |---|---|
//! | `aof` | [`Layout`]: how a release stores its AOF |
//! | `manifest` | the manifest of an AOF directory |
//! | `rewriter` | the streaming rewriter for AOF files |
//! | `familiar` | the rewriter's fast path for unchanged commands |
//!
//! Sources: `aof.c` in releases 5.0 to 8.0, and the files that those servers were observed to write and load.

mod familiar;
mod fuzzing;
mod manifest;
mod rewriter;

use segue_core::Release;

#[doc(hidden)]
pub use fuzzing::fuzz;
pub use manifest::{File, FileKind, Manifest};
#[doc(hidden)]
pub use rewriter::Whole;
pub use rewriter::{Ending, Kept, Rewriter, begins_commands};

use crate::releases::{Since, StoreVersion, payload_target, since};

/// Releases that keep an AOF in a directory, and allow annotations between the commands.
const DIRECTORIES: Since = since::common(7, 0);

/// How a release stores its AOF on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// The AOF is a single file.
    File,
    /// The AOF is a directory of files that are listed in a manifest.
    Folder,
}

/// Returns the AOF layout that a release loads. An unknown release is treated as the closest older one; returns `None` if there
/// is no such release.
#[must_use]
pub fn layout(release: &Release) -> Option<Layout> {
    payload_target(release).map(|target| layout_at(target.level))
}

fn layout_at(level: StoreVersion) -> Layout {
    if DIRECTORIES.has(level) { Layout::Folder } else { Layout::File }
}
