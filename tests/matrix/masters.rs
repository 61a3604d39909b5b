//! Selects the masters of tests that try every release as a replica.

use segue_lab::{
    stores::{Family, newest},
    tier,
};

/// Masters after which Redis began to replicate otherwise. Without a selection, these are tried and the newest ones, which send the
/// most that others lack.
const LAST_OF_THEIR_KIND: [&str; 2] = ["redis-6.0", "redis-7.0"];

/// Returns whether a server is to be a master: one of these four, or any in the full tier. `SEGUE_ONLY` overrides that with a
/// comma-separated list of name prefixes.
pub fn selection() -> impl Fn(&str) -> bool {
    let newest = [Family::Redis, Family::Valkey].map(|family| newest(family).to_string());
    let sample = [LAST_OF_THEIR_KIND.join(","), newest.join(",")].join(",");
    let selected = tier::only().unwrap_or(if tier::is_all() { String::new() } else { sample });
    move |name| selected.split(',').any(|prefix| name.starts_with(prefix))
}
