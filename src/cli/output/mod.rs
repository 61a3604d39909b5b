//! Formats output for a terminal.

pub(crate) mod brief;
pub(crate) mod findings;
pub(crate) mod progress;
pub(crate) mod render;
pub(crate) mod table;
pub(crate) mod terminal;
