//! Re-exports the items of the internal crates that are part of the supported API.
//!
//! Each item is listed by name, without globs or whole modules, so that a new `pub` item in one of those crates stays internal.
//!
//! # Guards
//!
//! The supported API consists of this library and the translator crates. Two checks guard it:
//!
//! * The `api` test target compiles a generated program that uses every released item, field, variant, signature and trait. It
//!   fails if any of them changes, or if an exhaustive type gains a member. For each release, `cargo api pin COMMIT` generates
//!   the next such program.
//! * `cargo api check` fails on any new public name, including a new method on a released type. That goes for `#[doc(hidden)]`
//!   names too, because the next pin would freeze them. Make the item private, or put it in an internal crate as a function or
//!   trait that isn't re-exported. If an embedder needs it, list it in `tests/api/pinned/unreleased.txt`, and mark any new type
//!   `#[non_exhaustive]`.
//!
//! # Adding to the interface
//!
//! Most released types are exhaustive and can't be extended. `docs/architecture.md` lists where additions go instead.
//!
//! A new method of a released trait needs a default. If that skips a safeguard, list the method in `defaults_tests.rs`. Other traits
//! get no such default.
//!
//! Changing a `Config` key requires a restart unless `relay/reload.rs` applies it. A metric must be listed in its crate's
//! `collectors`. Tests fail until the generated reference covers every command, key and metric.

pub mod agent;
pub mod api;
pub mod base;
pub mod config;
pub mod consensus;
#[cfg(test)]
mod defaults_tests;
pub mod intercept;
pub mod relay;
pub mod stores;
pub mod upgrade;
