//! Runs the operator's hooks as root through `segue-hook@.service`, and relays their output. See `run-as-root.sh`.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::Path,
    process::Command,
};

use anyhow::{Context, Result, ensure};
use segue_base::atomic_file;

use crate::command::{run, tool};

/// Number of trailing lines of a hook's output that are relayed to the caller.
const LINES_MAX: usize = 20;

fn unit_of(words: &str) -> Result<String> {
    Ok(format!("segue-hook@{}.service", run(&mut tool("systemd-escape", &["--", words]))?.trim()))
}

/// Starts the systemd unit for the hook command line in `words`, prints the last lines of its output, and returns whether it
/// succeeded.
///
/// # Errors
/// `systemctl` or `systemd-escape` can't be run.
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

/// Runs a hook from the `hooks` directory, and returns whether it succeeded. This is the part that executes inside the systemd
/// unit.
///
/// # Errors
/// The hook's name is not a plain file name, or its output file can't be written.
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
