//! Selects the masters for tests that try every release as a replica.

use segue_lab::{
    stores::{Family, newest},
    tier,
};

/// The last releases before each change in how Redis replicates. By default, the masters are these two plus the newest releases,
/// which send the most content that other releases don't support.
const LAST_OF_THEIR_KIND: [&str; 2] = ["redis-6.0", "redis-7.0"];

/// Returns a predicate that selects masters by name: the four defaults, or every server in the full tier. `SEGUE_ONLY` overrides
/// the selection with a comma-separated list of name prefixes.
pub fn selection() -> impl Fn(&str) -> bool {
    let newest = [Family::Redis, Family::Valkey].map(|family| newest(family).to_string());
    let sample = [LAST_OF_THEIR_KIND.join(","), newest.join(",")].join(",");
    let selected = tier::only().unwrap_or(if tier::is_all() { String::new() } else { sample });
    move |name| selected.split(',').any(|prefix| name.starts_with(prefix))
}
