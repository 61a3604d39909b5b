//! The environment variables that control how many cases a test tries, and which.

use std::env;

use anyhow::{Context, Result};

/// `all` makes tests try every case instead of a sample. `idle` also makes them assert the pauses promised for an idle machine.
pub const VARIABLE: &str = "SEGUE_TIER";

/// Returns whether a test should try every case instead of a sample.
#[must_use]
pub fn is_all() -> bool {
    is_idle() || env::var_os(VARIABLE).is_some_and(|tier| tier == "all")
}

/// Returns whether the test has the machine to itself.
#[must_use]
pub fn is_idle() -> bool {
    env::var_os(VARIABLE).is_some_and(|tier| tier == "idle")
}

/// Returns `SEGUE_SEED`, which replays or varies a randomized test.
///
/// # Errors
/// The value is not a number.
pub fn seed() -> Result<Option<u64>> {
    env::var("SEGUE_SEED").ok().map(|seed| seed.parse()).transpose().context("SEGUE_SEED is not a number")
}

/// Returns `SEGUE_ONLY`, which restricts a table-driven test to some servers.
#[must_use]
pub fn only() -> Option<String> {
    env::var("SEGUE_ONLY").ok()
}
