//! Builds the sidecar of this tree.

use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context, Result, bail};
use serde_json::Value;

use crate::cargo::cargo;

/// Builds the optimized sidecar and returns its path.
pub fn sidecar() -> Result<PathBuf> {
    build("build", &["--release"])
}

/// Builds the sidecar that the tests use and returns its path.
pub fn test_sidecar() -> Result<PathBuf> {
    // Selecting an example enables the features of the tests, so nothing is compiled a second time.
    build("build", &["--example", "demo"])
}

/// Builds a sidecar that needs no libraries and returns its path. Only the binary itself is compiled differently.
pub fn static_sidecar(options: &[&str]) -> Result<PathBuf> {
    build("rustc", &[options, &["--", "-C", "target-feature=+crt-static"]].concat())
}

fn build(subcommand: &str, options: &[&str]) -> Result<PathBuf> {
    let output = cargo()
        .args([subcommand, "--bin", "segue", "--message-format=json-render-diagnostics"])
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
        Some(PathBuf::from(message.get("executable")?.as_str()?)).filter(|file| file.ends_with("segue"))
    };
    text.lines().rev().find_map(executable).context("cargo reported no executable")
}
