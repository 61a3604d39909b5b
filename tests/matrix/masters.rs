//! Selects the masters of tests that try every release as a replica.

use std::env;

use segue_lab::stores::{Family, newest};

/// Masters after which Redis began to replicate otherwise. Without a selection, these are tried and the newest ones, which send the
/// most that others lack.
const LAST_OF_THEIR_KIND: [&str; 2] = ["redis-6.0", "redis-7.0"];

/// Returns whether a store is to be a master: by default, if it is one of these four. The variable may hold `all`, or beginnings
/// of names.
pub fn selection(variable: &str) -> impl Fn(&str) -> bool {
    let selected = env::var(variable).unwrap_or_else(|_| {
        let newest = [Family::Redis, Family::Valkey].map(|family| newest(family).to_string());
        [LAST_OF_THEIR_KIND.join(","), newest.join(",")].join(",")
    });
    move |name| selected == "all" || selected.split(',').any(|beginning| name.starts_with(beginning))
}
