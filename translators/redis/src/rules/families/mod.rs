//! The specs and rewrite rules of each family of commands.

pub(crate) mod bits;
pub(crate) mod functions;
pub(crate) mod geo;
pub(crate) mod hashes;
pub(crate) mod keys;
pub(crate) mod lists;
pub(crate) mod others;
pub(crate) mod sets;
pub(crate) mod sorted_sets;
pub(crate) mod streams;
pub(crate) mod strings;
