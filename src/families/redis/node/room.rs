//! Checks that the host has disk space for two more snapshots, and enough memory for copy-on-write while the server saves.

use std::path::Path;

use anyhow::{Context, Result, anyhow, ensure};
use indicatif::BinaryBytes;
use segue_api::{cause_code::CauseCode, code::Code};
use segue_base::procfs::available_bytes;
use segue_hosts::helper::Request;

use super::server::Running;

/// Checks the room for the snapshots that a change of release needs.
pub(super) fn check(running: &Running, request: &Request) -> Result<()> {
    check_waivable_disk(&running.server.dir, running.snapshot_bytes(), request)?;
    if request.waives_memory {
        return Ok(());
    }
    let waiver = if request.is_rollback { CauseCode::ROLLBACK_MEMORY } else { CauseCode::MEMORY };
    check_memory(running).map_err(|why| with_waiver(why, &waiver, request))
}

/// Checks the room for an assessment's snapshot. No waiver applies, because the upgrade can go on without that one.
pub(super) fn check_for_assessment(running: &Running) -> Result<()> {
    check_disk(&running.server.dir, running.snapshot_bytes())?;
    check_memory(running)
}

fn check_waivable_disk(dir: &Path, snapshot_bytes: u64, request: &Request) -> Result<()> {
    if request.waives_disk {
        return Ok(());
    }
    check_disk(dir, snapshot_bytes).map_err(|why| with_waiver(why, &Code::DiskFull.into(), request))
}

fn with_waiver(why: anyhow::Error, waiver: &CauseCode, request: &Request) -> anyhow::Error {
    if request.lacks_waivers { why } else { anyhow!("{why:#}, or accept that with --waive {waiver}") }
}

fn check_disk(dir: &Path, snapshot_bytes: u64) -> Result<()> {
    let disk = rustix::fs::statvfs(dir).with_context(|| format!("cannot examine {}", dir.display()))?;
    let free = disk.f_bavail.saturating_mul(disk.f_frsize);
    let needed = snapshot_bytes.saturating_mul(2);
    ensure!(
        free >= needed,
        "{} has {} free, and the snapshots need {}: make room",
        dir.display(),
        BinaryBytes(free),
        BinaryBytes(needed)
    );
    Ok(())
}

fn check_memory(running: &Running) -> Result<()> {
    let available = available_bytes().unwrap_or(u64::MAX);
    let needed = running.info.number("used_memory") / 10;
    ensure!(
        available >= needed,
        "{} of memory are available, and saving needs {}: free some",
        BinaryBytes(available),
        BinaryBytes(needed)
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use segue_hosts::helper::Task;

    use super::*;

    #[test]
    fn a_full_disk_is_refused_with_a_waiver_that_works() {
        // This file system never has a free block.
        let dir = Path::new("/proc");
        let request = Request::outside_upgrade(Task::Check, None);
        assert_eq!(
            check_waivable_disk(dir, 1024, &request).unwrap_err().to_string(),
            "/proc has 0 B free, and the snapshots need 2.00 KiB: make room, or accept that with --waive disk-full"
        );
        let of_old_mesh = Request { lacks_waivers: true, ..request.clone() };
        assert!(check_waivable_disk(dir, 1024, &of_old_mesh).unwrap_err().to_string().ends_with("make room"));
        assert!(check_waivable_disk(dir, 1024, &Request { waives_disk: true, ..request }).is_ok());
    }
}
