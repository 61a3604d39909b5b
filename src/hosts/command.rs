//! Runs the host's tools, and explains their failures.

use std::process::Command;

use anyhow::{Context, Result, bail};
use segue_base::tool::{self, ToolError};

/// Number of lines that explain a failure.
const TAIL_LINES: usize = 5;
/// Characters of each such line that are kept.
const LINE_CHARS_MAX: usize = 300;

/// Returns a command whose output is meant for parsing, and that asks no questions.
#[must_use]
pub fn tool(program: &str, arguments: &[&str]) -> Command {
    let mut command = tool::command(program);
    command.args(arguments);
    command
}

/// Runs a command and returns its standard output.
///
/// # Errors
/// It can't be started or fails. The message has the end of its output.
pub fn run(command: &mut Command) -> Result<String> {
    let program = command.get_program().to_string_lossy().into_owned();
    match tool::run(command, None) {
        Ok(output) => Ok(output),
        Err(ToolError::NotStarted(error)) => Err(error).with_context(|| format!("cannot run {program}")),
        Err(ToolError::Failed(output)) => bail!("{program} failed: {}", tail(&output)),
    }
}

/// Joins the last lines of a text that aren't empty.
#[must_use]
pub fn tail(text: &str) -> String {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty()).rev().take(TAIL_LINES);
    let mut lines: Vec<String> = lines.map(|line| line.chars().take(LINE_CHARS_MAX).collect()).collect();
    lines.reverse();
    lines.join(" | ")
}
