//! Keeps a stopped server's data files until it has loaded their successors.
//!
//! They are hard links, so they take no room until a conversion or the server replaces the files. A server may append to one
//! meanwhile, which removes nothing from it.

use std::{
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use crate::files::{
    DataFiles,
    second_names::{Fallback, link_all},
};

/// Links the data files in `dir` into a new subdirectory, and returns that. Returns `None` if there are no files, or if one of the
/// `earlier` directories has them.
pub fn link(dir: &Path, files: &DataFiles, earlier: &[PathBuf]) -> io::Result<Option<PathBuf>> {
    let mut names = files.append_only(dir);
    names.extend(dir.join(&files.snapshot).try_exists()?.then(|| files.snapshot.clone()));
    let inode = |path: PathBuf| fs::metadata(path).map(|file| file.ino()).ok();
    let has_all = |kept: &PathBuf| names.iter().all(|name| inode(kept.join(name)) == inode(dir.join(name)));
    if names.is_empty() || earlier.iter().any(has_all) {
        return Ok(None);
    }
    // A copy would prolong the outage.
    link_all(dir, &names, "before-restart", Fallback::Fail).map(Some)
}

#[cfg(test)]
mod tests {
    use segue_store::upkeep::Settings;

    use super::*;

    #[test]
    fn each_state_of_the_files_is_kept_once_and_never_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, files) = (dir.path(), DataFiles::of(&Settings::new()));
        assert_eq!(link(dir, &files, &[]).unwrap(), None);
        let mut kept = Vec::new();
        for content in ["first", "second"] {
            fs::write(dir.join("new"), content).unwrap();
            fs::rename(dir.join("new"), dir.join("dump.rdb")).unwrap();
            for _repeated in 0..2 {
                kept.extend(link(dir, &files, &kept).unwrap());
            }
        }
        let contents: Vec<_> =
            kept.iter().map(|kept| fs::read_to_string(kept.join("dump.rdb")).unwrap()).collect();
        assert_eq!(contents, ["first", "second"]);
    }
}
