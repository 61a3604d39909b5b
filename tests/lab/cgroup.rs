//! Gives a simulated machine a cgroup of its own.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result};

use crate::{child::wait_for, netns};

/// Timeout for the killed processes of a cgroup to exit, so that it can be removed.
const REMOVE_TIME_MAX: Duration = Duration::from_secs(30);

/// A cgroup below that of this process. It is removed on drop, so its processes must be killed first.
pub struct Cgroup(PathBuf);

impl Cgroup {
    pub fn create() -> Result<Self> {
        let path = own()?.join(format!("segue-{}-{:08x}", std::process::id(), fastrand::u32(..)));
        fs::create_dir(&path)?;
        Ok(Self(path))
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        let _left = wait_for(REMOVE_TIME_MAX, || Ok(remove(&self.0).ok()));
    }
}

/// Deletes the cgroups of a test process that was killed, along with everything that it had started.
pub fn delete_left_by(test: rustix::process::Pid) {
    let Ok(own) = own() else { return };
    let prefix = format!("segue-{}-", test.as_raw_nonzero());
    for entry in fs::read_dir(own).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(&prefix) {
            let _stays = remove(&entry.path());
        }
    }
}

fn own() -> Result<PathBuf> {
    let own = fs::read_to_string("/proc/self/cgroup")?;
    let own = own.lines().find_map(|line| line.strip_prefix("0::/")).context("no cgroup v2")?;
    Ok(netns::cgroups()?.join(own))
}

fn remove(cgroup: &Path) -> io::Result<()> {
    let children = fs::read_dir(cgroup)?.flatten().map(|entry| entry.path());
    children.filter(|path| path.is_dir()).try_for_each(|child| remove(&child))?;
    fs::remove_dir(cgroup)
}
