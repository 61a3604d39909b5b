//! Selects the cases of a randomized or table-driven test.
//!
//! Such a test runs a small, fixed sample by default, and every case with `SEGUE_TIER=all`. With `SEGUE_SEED`, it runs one round
//! of a search instead: the cases that this seed selects, which are the same each time.

use std::{env, ops::Range};

use anyhow::{Context, Result};

/// The environment variable that selects every case if it is `all`.
pub const VARIABLE: &str = "SEGUE_TIER";
/// The environment variable with a seed such as `42`, or a half-open range of seeds such as `42..50`.
pub const SEED_VARIABLE: &str = "SEGUE_SEED";

/// Returns whether a test should run every case instead of a sample.
#[must_use]
pub fn is_all() -> bool {
    env::var_os(VARIABLE).is_some_and(|tier| tier == "all")
}

/// Returns the first seed in `SEGUE_SEED`.
///
/// # Errors
/// The value is neither a number nor a range.
pub fn seed() -> Result<Option<u64>> {
    Ok(given_seeds()?.map(|seeds| seeds.start))
}

/// Returns the seeds of a randomized test: those in `SEGUE_SEED`, or else `all` or `sample`, depending on the tier.
pub fn seeds(sample: Range<u64>, all: Range<u64>) -> Result<Range<u64>> {
    Ok(given_seeds()?.unwrap_or(if is_all() { all } else { sample }))
}

/// Returns the rows of a table-driven test: `all` in the full tier, one of them if there is a seed, and otherwise `sample`.
pub fn rows<T: Clone>(sample: &[T], all: &[T]) -> Result<Vec<T>> {
    Ok(match seed()? {
        _ if is_all() => all.to_vec(),
        Some(seed) => fastrand::Rng::with_seed(seed).choice(all).into_iter().cloned().collect(),
        None => sample.to_vec(),
    })
}

/// Like [`rows`], for the table of all server releases.
pub fn releases(sample: &[&str]) -> Result<Vec<String>> {
    let sample: Vec<_> = sample.iter().map(ToString::to_string).collect();
    let all: Vec<_> = crate::stores::all_names().iter().map(ToString::to_string).collect();
    rows(&sample, &all)
}

/// Returns the factor by which clients write more slowly than in a search. Load makes races likelier, but at the full rate it
/// takes most of the processor time of an upgrade.
#[must_use]
pub fn slowdown() -> u32 {
    if is_all() || env::var_os(SEED_VARIABLE).is_some() { 1 } else { 5 }
}

/// Returns the value of `SEGUE_ONLY`, which restricts a table-driven test to certain servers.
#[must_use]
pub fn only() -> Option<String> {
    env::var("SEGUE_ONLY").ok()
}

fn given_seeds() -> Result<Option<Range<u64>>> {
    let Ok(text) = env::var(SEED_VARIABLE) else { return Ok(None) };
    let seeds = parse_seeds(&text).with_context(|| {
        format!("{SEED_VARIABLE}={text}: expected a seed such as 42, or a range such as 42..50")
    })?;
    Ok(Some(seeds))
}

fn parse_seeds(text: &str) -> Option<Range<u64>> {
    let Some((start, end)) = text.split_once("..") else {
        let seed: u64 = text.parse().ok()?;
        return Some(seed..seed.checked_add(1)?);
    };
    let seeds = start.parse().ok()?..end.parse().ok()?;
    (!seeds.is_empty()).then_some(seeds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_that_would_select_no_case_is_refused() {
        assert_eq!(parse_seeds("42"), Some(42..43));
        assert_eq!(parse_seeds("42..50"), Some(42..50));
        for text in ["", "x", "-1", "5..5", "6..5", "5..", "5..=6", &u64::MAX.to_string()] {
            assert_eq!(parse_seeds(text), None, "{text}");
        }
    }
}
