//! Gives data files second names in a new directory. Servers and conversions replace a file or append to it, so its content
//! survives there.

use std::{
    fs::{self, File},
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

/// What to do with a file that can't be hard-linked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Fallback {
    Copy,
    Fail,
}

/// Links the files with these `names` in `dir` into the new subdirectory `PREFIX-NUMBER`, and returns that. After a failure,
/// nothing of it remains.
pub fn link_all(dir: &Path, names: &[PathBuf], prefix: &str, fallback: Fallback) -> io::Result<PathBuf> {
    let kept = create_unused(dir, prefix)?;
    let linked = names.iter().try_for_each(|name| link(&dir.join(name), &kept.join(name), fallback));
    let synced = linked.and_then(|()| sync(&kept)).and_then(|()| sync(dir));
    if synced.is_err() {
        let _has_only_duplicates = fs::remove_dir_all(&kept);
    }
    synced.map(|()| kept)
}

/// An existing directory may have the only copy of earlier data, or belong to another server.
fn create_unused(dir: &Path, prefix: &str) -> io::Result<PathBuf> {
    let mut number = 0_u64;
    loop {
        number += 1;
        let kept = dir.join(format!("{prefix}-{number}"));
        match fs::create_dir(&kept) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            created => return created.map(|()| kept),
        }
    }
}

fn link(file: &Path, second_name: &Path, fallback: Fallback) -> io::Result<()> {
    // A link to a symbolic link wouldn't keep the content.
    let file = file.canonicalize()?;
    let parent = second_name.parent().ok_or(ErrorKind::InvalidInput)?;
    fs::create_dir_all(parent)?;
    match fs::hard_link(&file, second_name) {
        Err(_) if fallback == Fallback::Copy => {
            fs::copy(&file, second_name)?;
            sync(second_name)?;
        }
        linked => linked?,
    }
    sync(parent)
}

fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_content_behind_a_symbolic_link_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        fs::write(dir.join("elsewhere"), "data").unwrap();
        std::os::unix::fs::symlink("elsewhere", dir.join("dump.rdb")).unwrap();
        let kept = link_all(dir, &["dump.rdb".into()], "kept", Fallback::Fail).unwrap();
        fs::remove_file(dir.join("elsewhere")).unwrap();
        assert_eq!(fs::read_to_string(kept.join("dump.rdb")).unwrap(), "data");
    }

    #[test]
    fn a_failure_leaves_no_incomplete_directory() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        fs::write(dir.join("first"), "data").unwrap();
        assert!(link_all(dir, &["first".into(), "missing".into()], "kept", Fallback::Copy).is_err());
        assert_eq!(fs::read_dir(dir).unwrap().count(), 1);
    }
}
