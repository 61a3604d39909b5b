//! Test infrastructure shared by the tests, benchmarks and demo: real servers, local clusters, write loads and data comparison.
//!
//! This crate is internal. It runs the sidecar as a separate process, and must not depend on the crates that it is used to test.
//!
//! These environment variables control the tests:
//!
//! | variable | effect |
//! |---|---|
//! | `SEGUE_TIER` | `all` runs every case. |
//! | `SEGUE_SEED`, `PROPTEST_RNG_SEED` | Replay or vary randomized tests. |
//! | `SEGUE_ONLY` | Selects servers or cases, such as `redis-8.10`. |
//! | `CI=true` | Fails tests instead of skipping them. |
//! | `SEGUE_ARTIFACT` | The binary or package that `packages::laptop` installs. |
//! | `SEGUE_STORES`, `SEGUE_KAITAI`, `SEGUE_MODULES`, `SEGUE_FILES` | Directories of servers, Kaitai tools, modules, and snapshots to convert. |
//! | `SEGUE_SCREENSHOTS` | A directory for screenshots of the status page. |

pub mod acked_writes;
pub mod blockd;
pub mod browser;
pub mod build;
pub mod cgroup;
pub mod child;
pub mod client;
pub mod client_libraries;
pub mod clients;
pub mod cluster;
mod command;
pub mod compare;
pub mod damage;
pub mod data;
pub mod debian_root;
pub mod dns;
pub mod docker;
pub mod earlier;
pub mod forms;
pub mod grammar;
pub mod inited;
pub mod kaitai;
pub mod kubernetes;
pub mod load;
pub mod machine;
pub mod netns;
pub mod node_js;
pub mod port;
pub mod programs;
pub mod progress;
pub mod prometheus;
pub mod recorder;
pub mod sandbox;
pub mod sentinel;
pub mod server;
pub mod shard_writes;
pub mod sidecar;
pub mod stores;
pub mod test_ca;
pub mod tier;
pub mod usage;

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use anyhow::{Result, ensure};
use segue_release::architecture::Architecture;
pub use segue_release::{cache, cargo, image, package, workspace};

/// The architecture of the servers and tools that the lab fetches.
const ARCHITECTURE: Architecture = Architecture::Amd64;
/// Password of the [`documented_user`].
pub const DOCUMENTED_PASSWORD: &str = "secret";

/// Returns the last lines of a log, for an error message.
#[must_use]
pub fn tail(log: &str) -> String {
    const LINES: usize = 40;
    let lines: Vec<&str> = log.lines().collect();
    lines[lines.len().saturating_sub(LINES)..].join("\n")
}

/// Returns the contents of a log file, or an empty string if the file is missing.
fn read_log(file: &Path) -> String {
    String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).into_owned()
}

/// Recursively lists the Rust files in a directory, skipping `target` directories.
pub fn rust_files(folder: &Path) -> io::Result<Vec<PathBuf>> {
    files_with("rs", folder)
}

/// Recursively lists the Markdown files in a directory.
pub fn pages(folder: &Path) -> io::Result<Vec<PathBuf>> {
    files_with("md", folder)
}

fn files_with(suffix: &str, folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?.path();
        if entry.is_dir() && !entry.ends_with("target") {
            found.extend(files_with(suffix, &entry)?);
        } else if entry.extension().is_some_and(|extension| extension == suffix) {
            found.push(entry);
        }
    }
    Ok(found)
}

/// Returns the ACL rules that `docs/rights.md` specifies for the `segue` user on a Redis release, such as `"6.2"`.
///
/// # Errors
/// The page can't be read, or doesn't define the user.
pub fn documented_user(release: &str) -> Result<String> {
    let page = fs::read_to_string(workspace().join("docs/rights.md"))?;
    let groups = page.split("\n# ").filter_map(|group| group.split_once(" and later\nACL SETUSER segue "));
    let accepted = groups.filter(|(since, _)| *since <= release);
    let lines: Vec<&str> = accepted.filter_map(|(_, rest)| rest.lines().next()).collect();
    ensure!(!lines.is_empty(), "the page has no user");
    Ok(lines.join(" ").replace("PASSWORD", DOCUMENTED_PASSWORD))
}
