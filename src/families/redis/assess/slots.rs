//! Finds what the slots of a cluster add to a server's memory. Depending on the release, each one with keys takes up to 2.5 KB.

use std::{collections::BTreeSet, fs, path::Path};

use anyhow::Result;
use crc_fast::{CrcAlgorithm::Crc16Xmodem, checksum};

use super::sample::END;
use crate::connection::Connection;

pub const ALL: u64 = 16_384;
/// Number of slots that are queried or measured at once.
const BATCH: u64 = 1024;

/// Counts the slots in which a server has keys. Returns `None` if it doesn't say, as outside a cluster.
pub async fn count_used(server: &mut Connection) -> Option<u64> {
    let mut used = 0;
    for first in (0..ALL).step_by(BATCH as usize) {
        let mut queries = redis::pipe();
        for slot in first..first + BATCH {
            queries.cmd("CLUSTER").arg("COUNTKEYSINSLOT").arg(slot);
        }
        let counts: Vec<u64> = server.ask_all(&queries).await.ok()?;
        used += counts.iter().filter(|keys| **keys > 0).count() as u64;
    }
    Some(used)
}

/// Compares keys that share a slot with keys that don't. `load` returns the memory of a server that has loaded `file`.
pub fn measure_one(file: &Path, load: impl Fn() -> Result<u64>) -> Result<u64> {
    let keys = |prefix: &str| Vec::from_iter((0..BATCH).map(|number| format!("{prefix}{number}")));
    fs::write(file, snapshot(&keys("{a}")))?;
    let together_bytes = load()?;

    let spread = keys("(a)");
    fs::write(file, snapshot(&spread))?;
    let slots: BTreeSet<_> = spread.iter().map(|key| checksum(Crc16Xmodem, key.as_bytes()) % ALL).collect();
    Ok(load()?.saturating_sub(together_bytes) / slots.len() as u64)
}

/// Returns a snapshot in which these short keys have empty strings.
fn snapshot(keys: &[String]) -> Vec<u8> {
    const STRING: u8 = 0;
    let mut bytes = b"REDIS0009".to_vec();
    for key in keys {
        bytes.extend([&[STRING, key.len() as u8], key.as_bytes(), &[0]].concat());
    }
    bytes.extend(END);
    bytes
}
