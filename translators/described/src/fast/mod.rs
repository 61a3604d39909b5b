//! Fast paths for messages whose translation needs no interpreter.

pub(crate) mod recipe;
pub(crate) mod shortcut;
pub(crate) mod steps;
pub(crate) mod template;
