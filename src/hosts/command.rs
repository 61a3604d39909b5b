//! Runs system tools and turns their failures into readable errors.

use std::process::Command;

use anyhow::{Context, Result, bail};
use segue_base::tool::{self, ToolError};

/// Number of trailing output lines to include in an error message.
const TAIL_LINES: usize = 5;
/// Maximum number of characters per output line in an error message.
const LINE_CHARS_MAX: usize = 300;

/// Builds a non-interactive command whose output is suitable for parsing.
#[must_use]
pub fn tool(program: &str, arguments: &[&str]) -> Command {
    let mut command = tool::command(program);
    command.args(arguments);
    command
}

/// Runs a command and returns its standard output.
///
/// # Errors
/// The command can't be started or fails. The message includes the last lines of its output.
pub fn run(command: &mut Command) -> Result<String> {
    let program = command.get_program().to_string_lossy().into_owned();
    match tool::run(command, None) {
        Ok(output) => Ok(output),
        Err(ToolError::NotStarted(error)) => Err(error).with_context(|| format!("cannot run {program}")),
        Err(ToolError::Failed(output)) => bail!("{program} failed: {}", tail(&output)),
    }
}

/// Joins the last few non-empty lines of `text` into a single line.
#[must_use]
pub fn tail(text: &str) -> String {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty()).rev().take(TAIL_LINES);
    let mut lines: Vec<String> = lines.map(|line| line.chars().take(LINE_CHARS_MAX).collect()).collect();
    lines.reverse();
    lines.join(" | ")
}
