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
//! * `cargo api check` fails on any new public name, including a new method on a released type. Make the item private or
//!   `#[doc(hidden)]`. If an embedder needs it, list it in `tests/api/pinned/unreleased.txt`, and mark any new type
//!   `#[non_exhaustive]`.
//!
//! # Adding to the interface
//!
//! Most released types are exhaustive and can't be extended, so additions go in these places instead:
//!
//! | addition | frozen type | place |
//! |---|---|---|
//! | command | `Command`, `UpgradeCommand` | a variant in `cli/added.rs`, with its logic in `ops` and its JSON pinned in `tests/compat` |
//! | flag of a released command | its `…Args` | an argument attached by `cli::laptop::command`, like `--cluster` |
//! | config key | `Config` and its tables | read with its table, and stored in `config/additions.rs`. A reload replaces all additions. |
//! | entry of the agreed state | `Entry` | a variant in `upgrade/added.rs`, at a new format level. `State` can gain private fields. |
//!
//! Changing a `Config` key requires a restart unless `relay/reload.rs` applies it. A metric must be listed in its crate's
//! `collectors`. Tests fail until the generated reference covers every command, key and metric.

pub mod agent;
pub mod api;
pub mod base;
pub mod config;
pub mod consensus;
pub mod intercept;
pub mod relay;
pub mod stores;
pub mod upgrade;
