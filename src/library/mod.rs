//! The items of the internal crates that the library supports.
//!
//! Each is listed by name, without globs or whole modules, so that a new `pub` in one of those crates stays internal.

pub mod agent;
pub mod api;
pub mod base;
pub mod config;
pub mod consensus;
pub mod intercept;
pub mod relay;
pub mod stores;
pub mod upgrade;
