//! The items of the internal crates that the library supports.
//!
//! Each is listed by name, without globs or whole modules, so that a new `pub` in one of those crates stays internal.
//!
//! # Guards
//!
//! The supported API is this library and the translator crates. Two checks guard it:
//!
//! * The test target `api` compiles a generated program that uses every released item, field, variant, signature and trait. It fails if one
//!   changes, or if an exhaustive type grows. At a release, `cargo api pin COMMIT` writes the next one.
//! * `cargo api check` fails on a new public name, including a new method of a released type. Make it private or `#[doc(hidden)]`. If an
//!   embedder needs it, list it in `tests/api/pinned/unreleased.txt`, and make a new type `#[non_exhaustive]`.
//!
//! # Adding to the interface
//!
//! Most released types are exhaustive, so additions have places beside them:
//!
//! | addition | frozen type | place |
//! |---|---|---|
//! | command | `Command`, `UpgradeCommand` | a variant in `cli/added.rs`, with its logic in `ops` and its JSON pinned in `tests/compat` |
//! | flag of a released command | its `…Args` | an argument that `cli::laptop::command` attaches, as it does `--cluster` |
//! | config key | `Config` and its tables | read with its table, and stored in `config/additions.rs`. A reload replaces all additions. |
//! | entry of the agreed state | `Entry` | a variant in `upgrade/added.rs`, at a new format level. `State` can gain private fields. |
//!
//! A key of `Config` needs a restart unless `relay/reload.rs` applies it. A metric must be listed in its crate's `collectors`. Tests fail until
//! the generated reference covers each command, key and metric.

pub mod agent;
pub mod api;
pub mod base;
pub mod config;
pub mod consensus;
pub mod intercept;
pub mod relay;
pub mod stores;
pub mod upgrade;
