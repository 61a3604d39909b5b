//! Stops, replaces and starts server processes.
//!
//! Internal crate. It may depend on `store` and the crates below it, but on no server family.

pub mod hooks;
