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
    let script = workspace().join("tests/netns/packages/root.sh");
    // Clones with different scripts share the cache.
    let version = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32IsoHdlc, &fs::read(&script)?);
    let root = cache().join(format!("packages-root-{version:08x}"));
    fs::create_dir_all(cache())?;
    let lock = File::create(root.with_extension("lock"))?;
    lock.lock()?;
    if !root.exists() {
        let output = Command::new("sh").arg(script).arg(&root).stdin(Stdio::null()).output()?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "no Debian root (this needs a mirror): {errors}");
    }
    Ok(root)
}
