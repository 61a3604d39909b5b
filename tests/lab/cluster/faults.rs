//! Per-node fault injection: disks that can fill up, and clocks that can jump.

use std::{
    fs::{self, File},
    io::{ErrorKind, Write},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Result, ensure};
use tempfile::TempDir;

use crate::{child::write_script, workspace};

const DISK_BYTES: u64 = 64 << 20;
const BALLAST: &str = "ballast";

/// A small in-memory file system mounted on a directory. It is unmounted on drop.
pub struct Disk {
    pub folder: PathBuf,
}

impl Disk {
    fn mount(folder: &Path) -> Result<Self> {
        let size = format!("size={DISK_BYTES}");
        let mounted =
            Command::new("mount").args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(folder).output()?;
        ensure!(
            mounted.status.success(),
            "mounting a tmpfs fails: {}",
            String::from_utf8_lossy(&mounted.stderr)
        );
        Ok(Self { folder: folder.to_owned() })
    }

    /// Fills the disk until at most `left` bytes are free.
    pub fn fill(&self, left: u64) -> Result<()> {
        let mut ballast = File::create(self.folder.join(BALLAST))?;
        let block = [1; 4096];
        loop {
            let stat = rustix::fs::statvfs(&self.folder)?;
            if stat.f_bavail * stat.f_frsize <= left {
                return Ok(());
            }
            match ballast.write_all(&block) {
                Err(error) if error.kind() == ErrorKind::StorageFull => return Ok(()),
                written => written?,
            }
        }
    }

    pub fn make_room(&self) -> Result<()> {
        Ok(fs::remove_file(self.folder.join(BALLAST))?)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // An error can't be reported here.
        drop(Command::new("umount").arg("--lazy").arg(&self.folder).output());
    }
}

/// A node's two disks: one for the server's data and one for the sidecar's state.
pub struct Disks {
    pub data: Disk,
    pub state: Disk,
    /// The mount point of the state disk, which must be removed after the disk is unmounted.
    _state: TempDir,
}

impl Disks {
    pub fn mount(data: &Path) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("segue-state-").tempdir()?;
        Ok(Self { data: Disk::mount(data)?, state: Disk::mount(folder.path())?, _state: folder })
    }
}

/// An adjustable wall clock for a single sidecar.
pub struct Clock {
    /// Directory with the clock library, the file that holds the clock offset, and the executable that uses them.
    folder: TempDir,
}

impl Clock {
    /// Writes a wrapper script that runs the `segue` binary with an adjustable system time.
    pub fn new(segue: &Path) -> Result<Self> {
        let clock = Self { folder: tempfile::Builder::new().prefix("segue-clock-").tempdir()? };
        let library = clock.folder.path().join("clock.so");
        let source = workspace().join("tests/lab/cluster/clock.c");
        let built =
            Command::new("cc").args(["-O2", "-shared", "-fPIC", "-o"]).args([&library, &source]).output()?;
        ensure!(built.status.success(), "cc fails: {}", String::from_utf8_lossy(&built.stderr));
        clock.set_ahead(0)?;
        let file = clock.file();
        let script =
            format!("#!/bin/sh\nexec env LD_PRELOAD={library:?} SEGUE_LAB_CLOCK={file:?} {segue:?} \"$@\"\n");
        write_script(&clock.program(), &script)?;
        Ok(clock)
    }

    /// Returns the path of an executable that runs the sidecar with this clock.
    pub fn program(&self) -> PathBuf {
        self.folder.path().join("segue")
    }

    /// Sets the clock `seconds` ahead of the system clock.
    pub fn set_ahead(&self, seconds: i64) -> Result<()> {
        let file = File::options().create(true).truncate(false).write(true).open(self.file())?;
        Ok(file.write_all_at(&seconds.to_ne_bytes(), 0)?)
    }

    fn file(&self) -> PathBuf {
        self.folder.path().join("seconds-ahead")
    }
}
