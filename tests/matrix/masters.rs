//! Selects the masters for tests that try every release as a replica.

use anyhow::Result;
use segue_lab::{
    stores::{Family, newest},
    tier,
};

/// The last releases before each change in how Redis replicates. By default, the masters are these two plus the newest releases,
/// which send the most content that other releases don't support.
const LAST_OF_THEIR_KIND: [&str; 2] = ["redis-6.0", "redis-7.0"];

/// Returns a predicate that selects the masters of the current [`tier`] by name. `SEGUE_ONLY` overrides the selection with a
/// comma-separated list of name prefixes.
pub fn selection() -> Result<impl Fn(&str) -> bool> {
    let [redis, valkey] = [Family::Redis, Family::Valkey].map(|family| newest(family).to_string());
    let prefixes = match tier::only() {
        Some(list) => list.split(',').map(str::to_owned).collect(),
        None => tier::releases(&[LAST_OF_THEIR_KIND, [&redis, &valkey]].concat())?,
    };
    Ok(move |name: &str| prefixes.iter().any(|prefix| name.starts_with(prefix)))
}
