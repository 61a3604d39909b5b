//! The official tools of Kaitai Struct, with which a test compares what Segue reads.

use std::{
    env,
    fs::{self, File},
    process::Command,
};

use anyhow::{Context, Result, ensure};

use crate::{
    browser::find,
    stores::{remove_folder, run_retried},
    workspace,
};

/// Names a directory with the tools, in place of the one that [`fetch`] fills.
const TOOLS: &str = "SEGUE_KAITAI";
/// The compiler, what reads the descriptions for it, and what that needs.
const FROM_NPM: [&str; 3] = ["kaitai-struct-compiler@0.11.0", "js-yaml@4.3.3", "argparse@2.0.1"];
/// Package that the compiled parsers import. The compiler expects its own version.
const FROM_PYPI: &str = "kaitaistruct==0.11";
/// File that names the packages once all are installed.
const COMPLETE: &str = "COMPLETE";

/// Installs the tools into `target/peers/kaitai`, unless they are there or `SEGUE_KAITAI` names others.
///
/// # Errors
/// The machine lacks Node.js, npm or pip, or a registry can't be reached.
pub fn fetch() -> Result<()> {
    if env::var_os(TOOLS).is_some() {
        return Ok(());
    }
    let missing = missing();
    ensure!(missing.is_empty(), "the official tools of Kaitai need {}", missing.join(", "));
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

/// Returns what the machine lacks for the tools.
fn missing() -> Vec<&'static str> {
    let programs = [("node", "Node.js"), ("npm", "npm")];
    let mut missing: Vec<_> =
        programs.into_iter().filter(|(program, _)| find(program).is_none()).map(|(_, name)| name).collect();
    let pip = Command::new("python3").args(["-m", "pip", "--version"]).output();
    if !pip.is_ok_and(|output| output.status.success()) {
        missing.push("pip");
    }
    missing
}
