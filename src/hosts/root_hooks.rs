//! Runs the operator's hooks as root through `segue-hook@.service`, and passes their output on. See `run-as-root.sh`.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::Path,
    process::Command,
};

use anyhow::{Context, Result, ensure};
use segue_base::atomic_file;

use crate::command::{run, tool};

/// Number of a hook's last lines that the caller gets.
const LINES_MAX: usize = 20;

fn unit_of(words: &str) -> Result<String> {
    Ok(format!("segue-hook@{}.service", run(&mut tool("systemd-escape", &["--", words]))?.trim()))
}

/// Starts the unit for a hook and its arguments, prints the hook's last lines, and returns whether it has succeeded.
///
/// # Errors
/// systemd's tools can't be run.
pub fn start(outputs: &Path, words: &str) -> Result<bool> {
    let unit = unit_of(words)?;
    let written = || fs::metadata(outputs.join(&unit)).and_then(|file| file.modified()).ok();
    let before = written();
    let ended = tool("systemctl", &["start", &unit]).output().context("cannot run systemctl")?;
    let output =
        fs::read(outputs.join(&unit)).ok().filter(|output| !output.is_empty() && written() != before);
    // Of a failed hook, systemd only reports that its unit has failed.
    let Some(output) = output else {
        return Ok(io::stderr().write_all(&ended.stderr).is_ok() && ended.status.success());
    };
    let lines: Vec<_> = output.split_inclusive(|byte| *byte == b'\n').collect();
    let last = lines[lines.len().saturating_sub(LINES_MAX)..].concat();
    if ended.status.success() { io::stdout().write_all(&last) } else { io::stderr().write_all(&last) }?;
    Ok(ended.status.success())
}

/// Runs a hook of the directory `hooks` inside its unit, and returns whether it has succeeded.
///
/// # Errors
/// The name is not that of a file in the directory, or it can't be run.
pub fn run_in_unit(outputs: &Path, hooks: &Path, words: &str) -> Result<bool> {
    let mut arguments = words.split_whitespace();
    let name = arguments.next().unwrap_or_default();
    ensure!(
        !name.contains('/') && !name.starts_with('.'),
        "a hook is a file in {}, not {name}",
        hooks.display()
    );
    let file = outputs.join(unit_of(words)?);
    fs::create_dir_all(outputs)?;
    atomic_file::remove(&file)?;
    // A hook that has timed out, such as an installation, is still running, and the next one waits for it.
    let lock = File::create(outputs.join("lock"))?;
    if name != "master_moved" {
        lock.lock()?;
    }
    let mut output = File::create(&file)?;
    let status = Command::new(hooks.join(name))
        .args(arguments)
        .stdout(output.try_clone()?)
        .stderr(output.try_clone()?)
        .status();
    if let Err(error) = &status {
        writeln!(output, "cannot run the hook {name}: {error}")?;
    }
    io::stdout().write_all(&fs::read(&file)?)?;
    Ok(status.is_ok_and(|status| status.success()))
}
