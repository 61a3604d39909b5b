//! The README's snippets, for the tests that run them.

use anyhow::{Context, Result};

const README: &str = include_str!("../../README.md");

/// Returns the lines of the code block after the paragraph that begins with `lead` in bold.
pub fn block(lead: &str) -> Result<Vec<&'static str>> {
    let (_, section) =
        README.split_once(&format!("**{lead},**")).with_context(|| format!("the README lacks {lead:?}"))?;
    Ok(section.split("```").nth(1).context("no code follows")?.lines().skip(1).collect())
}

/// Returns a line of shell code without its comment.
pub fn command(line: &str) -> &str {
    line.split(" #").next().unwrap_or(line).trim_end()
}
