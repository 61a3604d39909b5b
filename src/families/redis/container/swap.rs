//! Replaces several files of a directory as one step, and keeps the originals.
//!
//! The new files are written to a staging directory. A plan in there is the commit point: without it, the next run deletes the
//! staging directory, and with it, the next run completes the renames.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    time::SystemTime,
};

use segue_base::atomic_file;
use segue_core::Release;
use segue_ops::Error;
use serde::{Deserialize, Serialize};

use super::writer::Note;

const STAGING: &str = ".segue-staging";
const PLAN: &str = "plan.json";

/// A replacement that is being staged. Names are relative to the directory.
pub(super) struct Swap<'a> {
    dir: &'a Path,
    renames: Vec<Rename>,
}

#[derive(Serialize, Deserialize)]
struct Plan {
    release: String,
    originals: PathBuf,
    renames: Vec<Rename>,
}

/// A file or directory that is set aside, and the one that takes its place.
#[derive(Serialize, Deserialize)]
struct Rename {
    old: Option<PathBuf>,
    new: PathBuf,
}

impl<'a> Swap<'a> {
    /// Completes or discards a replacement that was interrupted. Returns where the originals are, if it has completed one.
    pub fn recover(dir: &Path) -> Result<Option<PathBuf>, Error> {
        let (staging, file) = (dir.join(STAGING), dir.join(STAGING).join(PLAN));
        let Some(plan) = atomic_file::read_json::<Plan>(&file).map_err(Error::cannot("read", &file))? else {
            return remove(&staging).map(|()| None).map_err(Error::cannot("delete", &staging));
        };
        let mut names = plan.renames.iter().flat_map(|rename| rename.old.iter().chain([&rename.new]));
        if let Some(name) = names.find(|name| modified(&dir.join(name)) > modified(&file)) {
            return Err(Error::failed(format_args!(
                "a conversion was interrupted, and a server has written {} since: move back what it lacks from {}, then delete {}",
                dir.join(name).display(),
                dir.join(&plan.originals).display(),
                staging.display()
            )));
        }
        plan.finish(dir).map(Some)
    }

    pub fn new(dir: &'a Path) -> Self {
        Self { dir, renames: Vec::new() }
    }

    /// Returns the path at which the new content of a name is to be written.
    pub fn stage(&self, name: &Path) -> Result<PathBuf, Error> {
        let path = self.dir.join(STAGING).join("new").join(name);
        make_parent(&path).map_err(Error::cannot("write", self.dir))?;
        Ok(path)
    }

    /// Includes a staged name in the replacement.
    pub fn replace(&mut self, old: Option<&Path>, new: &Path) {
        self.renames.push(Rename { old: old.map(Path::to_owned), new: new.to_owned() });
    }

    /// Replaces the files. Returns where the originals are, if there was anything to replace.
    pub fn commit(mut self, release: &Release) -> Result<Option<PathBuf>, Error> {
        if self.renames.is_empty() {
            return Ok(None);
        }
        // Earlier originals may be the only copy of content whose loss was accepted.
        let mut names = (1..).map(|number| PathBuf::from(format!("segue-originals-{number}")));
        let originals = names.find(|name| !self.dir.join(name).exists()).unwrap_or_default();
        let plan =
            Plan { release: release.to_string(), originals, renames: std::mem::take(&mut self.renames) };
        let staging = self.dir.join(STAGING);
        let written =
            sync(self.dir).and_then(|()| atomic_file::write_json(&staging, &staging.join(PLAN), &plan));
        written.map_err(Error::cannot("write", &staging))?;
        plan.finish(self.dir).map(Some)
    }
}

impl Drop for Swap<'_> {
    fn drop(&mut self) {
        let staging = self.dir.join(STAGING);
        if !staging.join(PLAN).exists() {
            let _deleted_by_the_next_run = remove(&staging);
        }
    }
}

impl Plan {
    fn finish(&self, dir: &Path) -> Result<PathBuf, Error> {
        let (staging, originals) = (dir.join(STAGING), dir.join(&self.originals));
        for Rename { old, new } in &self.renames {
            let staged = staging.join("new").join(new);
            if !staged.exists() {
                continue;
            }
            if let Some(old) = old.as_ref().filter(|old| !originals.join(old).exists()) {
                rename(&dir.join(old), &originals.join(old))?;
            }
            rename(&staged, &dir.join(new))?;
        }
        let release = self.release.parse().map_err(Error::failed)?;
        let done = Note::write(dir, &release).and_then(|()| fs::remove_file(staging.join(PLAN)));
        done.and_then(|()| remove(&staging)).and_then(|()| sync(dir)).map_err(Error::cannot("write", dir))?;
        Ok(originals)
    }
}

fn rename(from: &Path, to: &Path) -> Result<(), Error> {
    let renamed = make_parent(to).and_then(|()| fs::rename(from, to));
    renamed.and_then(|()| to.parent().map_or(Ok(()), sync)).map_err(Error::cannot("move", from))
}

fn make_parent(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)
}

fn sync(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

fn remove(dir: &Path) -> io::Result<()> {
    if dir.exists() { fs::remove_dir_all(dir) } else { Ok(()) }
}

/// Returns when a file, or any file of a directory, was last written.
fn modified(path: &Path) -> Option<SystemTime> {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().filter_map(|entry| entry.metadata().ok()?.modified().ok()).max(),
        Err(_) => fs::metadata(path).ok()?.modified().ok(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Stages two files, and carries out the first `renames` of the four renames.
    fn interrupted(renames: usize) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        let (at, staging) = (dir.path(), dir.path().join(STAGING));
        let mut swap = Swap::new(at);
        let mut moves = Vec::new();
        for name in ["a", "b"].map(Path::new) {
            let staged = swap.stage(name).unwrap();
            fs::write(at.join(name), "old").and_then(|()| fs::write(&staged, "new")).unwrap();
            swap.replace(Some(name), name);
            moves.extend([(at.join(name), at.join("kept").join(name)), (staged, at.join(name))]);
        }
        let plan = Plan {
            release: "redis-7.0".into(),
            originals: "kept".into(),
            renames: std::mem::take(&mut swap.renames),
        };
        atomic_file::write_json(&staging, &staging.join(PLAN), &plan).unwrap();
        moves.iter().take(renames).for_each(|(from, to)| rename(from, to).unwrap());
        drop(swap);
        dir
    }

    #[test]
    fn the_next_run_completes_the_renames_wherever_they_stopped() {
        for renames in 0..=4 {
            let dir = interrupted(renames);
            assert_eq!(Swap::recover(dir.path()).unwrap(), Some(dir.path().join("kept")));
            let read = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap();
            assert_eq!(
                ["a", "b", "kept/a", "kept/b"].map(read),
                ["new", "new", "old", "old"],
                "after {renames}"
            );
            assert_eq!(Swap::recover(dir.path()).unwrap(), None);
        }
    }

    #[test]
    fn what_a_server_wrote_after_the_interruption_is_not_replaced() {
        let dir = interrupted(2);
        let later = SystemTime::now() + Duration::from_secs(1);
        File::options().append(true).open(dir.path().join("b")).unwrap().set_modified(later).unwrap();
        assert!(Swap::recover(dir.path()).unwrap_err().to_string().contains("/b since"));
        assert_eq!(fs::read_to_string(dir.path().join("b")).unwrap(), "old");
    }
}
