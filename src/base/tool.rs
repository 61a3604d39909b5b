//! Runs one of the host's tools to completion. The operator's hooks, which need time limits, go through [`process`](crate::process).

use std::{
    io::{self, Write},
    process::{Command, Output, Stdio},
};

/// An error from running an external command.
#[derive(Debug)]
pub enum ToolError {
    NotStarted(io::Error),
    /// The tool exited with an error. Holds its stderr or, if that is empty, its stdout or its exit status.
    Failed(String),
}

/// Builds a command that runs non-interactively and in the C locale, so that its output is predictable.
#[must_use]
pub fn command(program: &str) -> Command {
    let mut command = Command::new(program);
    command.env("LC_ALL", "C").env("DEBIAN_FRONTEND", "noninteractive").stdin(Stdio::null());
    command
}

/// Runs a command and returns its stdout. `input`, if any, replaces the command's stdin.
///
/// # Errors
/// The command can't be started, or exits with an error.
pub fn run(command: &mut Command, input: Option<&str>) -> Result<String, ToolError> {
    let output = match input {
        Some(input) => output_with_input(command, input),
        None => command.output(),
    };
    let Output { status, stdout, stderr } = output.map_err(ToolError::NotStarted)?;
    if status.success() {
        return Ok(String::from_utf8_lossy(&stdout).into_owned());
    }
    let explanation = [stderr.trim_ascii(), stdout.trim_ascii()].into_iter().find(|text| !text.is_empty());
    Err(ToolError::Failed(match explanation {
        Some(text) => String::from_utf8_lossy(text).into_owned(),
        None => status.to_string(),
    }))
}

fn output_with_input(command: &mut Command, input: &str) -> io::Result<Output> {
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    if let Some(mut stdin) = child.stdin.take() {
        // A tool that stops reading explains why on stderr.
        let _unread = stdin.write_all(input.as_bytes());
    }
    child.wait_with_output()
}
