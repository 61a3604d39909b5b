//! A Debian root file system with systemd and Redis, from which tests boot machines. Building it requires root.

use std::{
    fs::{self, File},
    path::PathBuf,
    process::{Command, Stdio},
};

use anyhow::{Result, ensure};

use crate::{cache, workspace};

/// Returns the path of the root file system, building it unless the current version of the script has already done so.
pub fn prepare() -> Result<PathBuf> {
    let root = cache().join("packages-root");
    fs::create_dir_all(cache())?;
    let lock = File::create(root.with_extension("lock"))?;
    lock.lock()?;
    let script = workspace().join("tests/netns/packages/root.sh");
    if fs::read(root.join("srv/root.sh")).ok() != Some(fs::read(&script)?) {
        let output = Command::new("sh").arg(script).arg(&root).stdin(Stdio::null()).output()?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "no Debian root (this needs a mirror): {errors}");
    }
    Ok(root)
}
