//! Checks for Node.js, which runs the Kaitai compiler and some of the client libraries.

use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::browser::find;

/// The oldest major version that the tests accept. The workflows install the version in the same file.
const REQUIRED: &str = include_str!("../../.node-version");

/// Checks that Node.js and npm are installed.
///
/// # Errors
/// One of them is missing, or Node.js is too old.
pub fn require() -> Result<()> {
    let required = major_version(REQUIRED).context(".node-version does not contain a version")?;
    let output = Command::new("node").arg("--version").output();
    let output = output.with_context(|| format!("needs Node.js {required}"))?;
    let installed = String::from_utf8_lossy(&output.stdout);
    ensure!(
        major_version(&installed).is_some_and(|major| major >= required),
        "needs Node.js {required}, but {} is installed",
        installed.trim()
    );
    find("npm").map(drop).context("needs npm")
}

fn major_version(version: &str) -> Option<u32> {
    version.trim().trim_start_matches('v').split('.').next()?.parse().ok()
}
