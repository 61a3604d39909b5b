//! Environment variables that control which cases a test runs, and how many.

use std::env;

use anyhow::{Context, Result};

/// The environment variable that selects the test tier. `all` runs every case instead of a sample, and `idle` also asserts the
/// pause times that are promised for an idle machine.
pub const VARIABLE: &str = "SEGUE_TIER";

/// Returns whether a test should run every case instead of a sample.
#[must_use]
pub fn is_all() -> bool {
    is_idle() || env::var_os(VARIABLE).is_some_and(|tier| tier == "all")
}

/// Returns whether the test has the machine to itself.
#[must_use]
pub fn is_idle() -> bool {
    env::var_os(VARIABLE).is_some_and(|tier| tier == "idle")
}

/// Returns the value of `SEGUE_SEED`, which is used to reproduce or vary a randomized test.
///
/// # Errors
/// The value is not a number.
pub fn seed() -> Result<Option<u64>> {
    env::var("SEGUE_SEED").ok().map(|seed| seed.parse()).transpose().context("SEGUE_SEED is not a number")
}

/// Returns the value of `SEGUE_ONLY`, which restricts a table-driven test to certain servers.
#[must_use]
pub fn only() -> Option<String> {
    env::var("SEGUE_ONLY").ok()
}
