//! Builds the sidecar binary from this source tree.

use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context, Result, bail};
use serde_json::Value;

use crate::cargo::cargo;

/// The Cargo profile of [`published_sidecar`].
pub const PUBLISHED_PROFILE: &str = "profiling";
/// The final options of `cargo rustc` that link a binary statically.
pub const STATIC: &[&str] = &["--", "-C", "target-feature=+crt-static"];

/// Builds the optimized sidecar and returns its path.
pub fn sidecar() -> Result<PathBuf> {
    build("build", &["--bin", "segue", "--release"])
}

/// Builds a statically linked sidecar, and returns its path. Only the final binary is compiled differently from [`sidecar`].
pub fn static_sidecar() -> Result<PathBuf> {
    build("rustc", &[&["--bin", "segue", "--release"], STATIC].concat())
}

/// Builds the static sidecar with its debug symbols, and returns its path.
pub fn published_sidecar() -> Result<PathBuf> {
    build("rustc", &[&["--bin", "segue", "--profile", PUBLISHED_PROFILE], STATIC].concat())
}

/// Runs a cargo subcommand that builds the sidecar, and returns the path of the binary.
pub fn build(subcommand: &str, options: &[&str]) -> Result<PathBuf> {
    let output = cargo()
        .args([subcommand, "--message-format=json-render-diagnostics"])
        .args(options)
        .stderr(Stdio::inherit())
        .output()
        .context("cannot run cargo")?;
    if !output.status.success() {
        bail!("cannot build the sidecar: {}", output.status);
    }
    // Cargo prints one JSON object a line.
    let text = String::from_utf8_lossy(&output.stdout);
    let executable = |line: &str| -> Option<PathBuf> {
        let message: Value = serde_json::from_str(line).ok()?;
        let is_sidecar = message["target"]["name"].as_str()?.ends_with("segue");
        if is_sidecar { message["executable"].as_str().map(PathBuf::from) } else { None }
    };
    text.lines().rev().find_map(executable).context("cargo reported no executable")
}
