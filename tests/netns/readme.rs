//! The README's snippets, for the tests that run them.

use anyhow::{Context, Result};

const README: &str = include_str!("../../README.md");

/// Returns the command that rescues a server.
pub fn rescue() -> Result<&'static str> {
    README.lines().find(|line| line.starts_with("sudo segue rescue")).context("the README lacks the rescue")
}

/// Returns a line of shell code without its comment.
fn command(line: &str) -> &str {
    line.split(" #").next().unwrap_or(line).trim_end()
}

/// A command of a `console` block, with the lines that the README shows as its output.
pub struct Example {
    pub command: &'static str,
    shown: Vec<&'static str>,
}

/// Returns the commands of all `console` blocks, in order.
pub fn examples() -> Vec<Example> {
    let blocks = README.split("```console\n").skip(1).filter_map(|rest| rest.split("```").next());
    let mut examples: Vec<Example> = Vec::new();
    for line in blocks.flat_map(str::lines) {
        match (line.strip_prefix("$ "), examples.last_mut()) {
            (Some(typed), _) => examples.push(Example { command: command(typed), shown: Vec::new() }),
            (None, Some(example)) if line != "…" => example.shown.push(line),
            (None, _) => {}
        }
    }
    examples
}

impl Example {
    /// Returns the first line of the README that `output` lacks. Numbers and spacing may differ.
    pub fn missing_from(&self, output: &str) -> Option<&'static str> {
        let printed = without_numbers(output);
        self.shown.iter().copied().find(|line| !printed.contains(&without_numbers(line)))
    }
}

fn without_numbers(text: &str) -> String {
    text.chars().filter(|char| !char.is_ascii_digit() && !char.is_whitespace()).collect()
}
