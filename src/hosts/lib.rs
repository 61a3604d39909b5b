//! How a server process is stopped, replaced and started.
//!
//! Internal crate. It may depend on `store` and the crates below it, but on no server family.

pub mod hooks;
