//! Combines the per-family tables into one table of all commands that a master sends to its replicas.
//!
//! Unlisted commands are never forwarded, because an older replica would silently skip them. Sources: the servers' `COMMAND
//! DOCS`, and the commands that they were observed to send.

use std::sync::LazyLock;

pub use super::families::functions::FUNCTIONS;
use super::{
    Rule, Spec,
    by_name::ByName,
    families::{bits, functions, geo, hashes, keys, lists, others, sets, sorted_sets, streams, strings},
};

#[doc(hidden)]
pub use crate::legacy::commands::*;

pub(crate) const FAMILIES: &[&[Spec]] = &[
    strings::COMMANDS,
    bits::COMMANDS,
    keys::COMMANDS,
    lists::COMMANDS,
    sets::COMMANDS,
    hashes::COMMANDS,
    sorted_sets::COMMANDS,
    geo::COMMANDS,
    streams::COMMANDS,
    functions::COMMANDS,
    others::COMMANDS,
];

static BY_NAME: LazyLock<ByName<&Spec>> = LazyLock::new(|| all().map(|spec| (spec.name, spec)).collect());

/// Returns every command, in table order.
pub fn all() -> impl Iterator<Item = &'static Spec> {
    FAMILIES.iter().copied().flatten()
}

/// Returns every rule, in table order.
pub fn rules() -> impl Iterator<Item = &'static Rule> {
    all().flat_map(|spec| spec.rules)
}

/// Looks up a command by its original name, ignoring case.
pub fn find(name: &[u8]) -> Option<&'static Spec> {
    BY_NAME.get(name).copied()
}
