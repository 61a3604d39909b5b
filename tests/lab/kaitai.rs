//! Fetches the official Kaitai Struct tools, which a test uses as a reference for Segue's decoder.

use std::{
    env,
    fs::{self, File},
    process::Command,
};

use anyhow::{Context, Result, ensure};

use crate::{
    node_js,
    stores::{remove_folder, run_retried},
    workspace,
};

/// Environment variable that specifies a directory with the tools, overriding the one that [`fetch`] fills.
const TOOLS: &str = "SEGUE_KAITAI";
/// The npm packages to install: the Kaitai compiler, a YAML parser for its input, and that parser's dependency.
const FROM_NPM: [&str; 3] = ["kaitai-struct-compiler@0.11.0", "js-yaml@5.7.1", "argparse@3.0.5"];
/// The Python runtime package that the compiled parsers import. Its version must match the compiler's.
const FROM_PYPI: &str = "kaitaistruct==0.11";
/// Marker file that lists the packages, written once all of them are installed.
const COMPLETE: &str = "COMPLETE";

/// Installs the tools into `target/peers/kaitai`, unless they are already installed or `SEGUE_KAITAI` is set.
///
/// # Errors
/// Node.js is missing or too old, npm or pip is missing, or a registry is unreachable.
pub fn fetch() -> Result<()> {
    if env::var_os(TOOLS).is_some() {
        return Ok(());
    }
    node_js::require()?;
    ensure!(has_pip(), "needs pip");
    let folder = workspace().join("target/peers/kaitai");
    let (complete, python) = (folder.join(COMPLETE), folder.join("python"));
    let packages = [&FROM_NPM[..], &[FROM_PYPI]].concat().join("\n");
    fs::create_dir_all(&folder)?;
    let lock = File::create(folder.join(".lock"))?;
    lock.lock().with_context(|| format!("cannot lock {}", folder.display()))?;
    if fs::read_to_string(&complete).is_ok_and(|installed| installed == packages) {
        return Ok(());
    }
    // pip does not replace what an interrupted or earlier installation has left.
    remove_folder(&python)?;
    run_retried("install Kaitai's compiler", || {
        let mut npm = Command::new("npm");
        // Without its own retries, it fails at once on a machine without a network.
        npm.args(["install", "--no-fund", "--no-audit", "--ignore-scripts", "--fetch-retries=0", "--prefix"]);
        npm.arg(&folder).args(FROM_NPM);
        npm
    })?;
    run_retried("install Kaitai's module for Python", || {
        let mut pip = Command::new("python3");
        pip.args(["-m", "pip", "install", "--quiet", "--no-deps", "--target"]).arg(&python).arg(FROM_PYPI);
        pip
    })?;
    fs::write(complete, packages)?;
    Ok(())
}

fn has_pip() -> bool {
    let pip = Command::new("python3").args(["-m", "pip", "--version"]).output();
    pip.is_ok_and(|output| output.status.success())
}
