//! Keeps a stopped server's data files until it has loaded their successors.
//!
//! They are hard links, so they take no room until a conversion or the server replaces the files. A server may append to one
//! meanwhile, which removes nothing from it.

use std::{
    fs,
    io::{self, ErrorKind},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use crate::files::DataFiles;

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
    let kept = create_unused(dir)?;
    let linked = names.iter().try_for_each(|name| {
        let link = kept.join(name);
        link.parent().map(fs::create_dir_all).transpose()?;
        fs::hard_link(dir.join(name).canonicalize()?, link)
    });
    if linked.is_err() {
        let _has_only_links = fs::remove_dir_all(&kept);
    }
    linked.map(|()| Some(kept))
}

/// An existing directory may have the only copy of data that an earlier start didn't load, or belong to another server.
fn create_unused(dir: &Path) -> io::Result<PathBuf> {
    let mut number = 0_u64;
    loop {
        number += 1;
        let kept = dir.join(format!("before-restart-{number}"));
        match fs::create_dir(&kept) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            created => return created.map(|()| kept),
        }
    }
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
