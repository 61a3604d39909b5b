//! Keeps the original files out of the way of the Redis 8 image, whose start script gives a volume to the server's user only if it
//! holds nothing but `*.rdb` and `appendonlydir`.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use segue_redis::releases::since::redis;

use super::observe::Target;
use crate::originals::originals_in;

const TOLERATED_EXTENSION: &str = "rdb";

/// Returns whether a new file in `dir` could keep that script from giving it to the server's user.
pub(super) fn may_be_repaired(dir: &Path) -> bool {
    rustix::process::geteuid().is_root() && fs::metadata(dir).is_ok_and(|dir| dir.uid() == 0)
}

/// Renames the directories of originals if that script has something to repair, and returns their new paths.
pub(super) fn allow_repair(target: &Target) -> Vec<PathBuf> {
    let is_of_root = |path: &PathBuf| fs::metadata(path).is_ok_and(|file| file.uid() == 0);
    let needs_repair = is_of_root(&target.dir) || target.paths().iter().any(is_of_root);
    if !redis(8, 0).has(target.level) || !rustix::process::geteuid().is_root() || !needs_repair {
        return Vec::new();
    }
    let rename = |originals: PathBuf| {
        let tolerated = originals.with_extension(TOLERATED_EXTENSION);
        (originals.extension().is_none() && fs::rename(&originals, &tolerated).is_ok()).then_some(tolerated)
    };
    originals_in(&target.dir).into_iter().filter_map(rename).collect()
}
