//! Compares the full data sets of two servers on loopback. The comparison is implemented in the `segue-compare` crate, which
//! `segue rehearse` also uses.

use anyhow::{Result, ensure};

pub use segue_compare::{
    Comparison, DIFFERENCES_KEPT_MAX, Difference, Options, What, compare_connected, show,
};

use crate::client;

/// Compares the servers on two loopback ports.
///
/// # Errors
/// A server doesn't respond, or its reply can't be parsed. Differences in the data are not errors.
pub fn compare(first_port: u16, second_port: u16) -> Result<Comparison> {
    compare_with(first_port, second_port, Options::default())
}

/// Checks that the servers on two loopback ports have identical data and at least `keys_min` keys.
///
/// # Errors
/// The data differs, there are too few keys, or a server doesn't respond.
pub fn assert_equal(first_port: u16, second_port: u16, keys_min: u64) -> Result<Comparison> {
    let comparison = compare(first_port, second_port)?;
    ensure!(
        comparison.is_equal() && comparison.keys >= keys_min,
        "the data differ, or keys are missing: {comparison:#?}"
    );
    Ok(comparison)
}

/// Compares the servers on two loopback ports, with options.
pub fn compare_with(first_port: u16, second_port: u16, options: Options) -> Result<Comparison> {
    compare_connected(client::connect(first_port)?, client::connect(second_port)?, options)
}
