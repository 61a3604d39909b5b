//! Segue: a sidecar that translates the links of a storage cluster between releases, and upgrades the cluster node by node.
//!
//! This crate contains the command line, the HTTP API, the startup code and the list of server families. It may depend on every
//! other crate, and re-exports their supported parts. `docs/architecture.md` describes the layers.
//!
//! # Porting code written before the final 0.3.0 build
//!
//! The structs below gained fields in commit `4e9183c9`. In code written before that, add `..` to struct patterns, and add these
//! fields to struct literals:
//!
//! | struct under `segue::` | add to a literal |
//! |---|---|
//! | `config::Config` | `carrying_links: Vec::new()` |
//! | `config::intercept::Intercept` | `include: Vec::new()` |
//! | `config::upgrade::Upgrade` | `host: None, ignore_settings: Vec::new(), return_master: false, fixed_limits: Default::default()` |
//! | `config::upgrade::Hooks` | `event: None` |
//! | `api::upgrade::UpgradeNode` | `replication: None` |
//! | `api::upgrade::TransactionStatus` | `codes: None` |
//! | `api::upgrade::PlanStatus` | `absences_ms: Default::default()` |
//! | `agent::control::NodeReport` | `traffic: None` |
//! | `upgrade::request::StrategyOverride`, `cli::upgrade::RequestArgs` | `return_master: None` |
//! | `cli::RunArgs` | `pod: Default::default()` |
//! | `cli::CheckArgs` | `to: None` |
//! | `cli::init::InitArgs` | `systemd: false` |
//!
//! Also add a `_ => …` arm to any `match` on `cli::Command`, `cli::upgrade::UpgradeCommand`, `upgrade::state::Entry`,
//! `intercept::plan::Match` or `intercept::watch::Event`.

pub mod admin;
pub mod cli;
mod diagnosis;
mod failure;
mod legacy;
mod library;
mod program;
#[cfg(test)]
mod reference;
pub mod registry;
pub mod sidecar;
mod wording;
mod wrapping;

pub use bytes;
pub use library::{
    agent, api,
    base::{accounts, atomic_file, boot_time, log_throttle, net, process, tls},
    config, consensus, intercept, relay, stores, upgrade,
};
pub use program::{main, main_with};
pub use segue_core as protocol;

#[doc(hidden)]
pub use {
    legacy::{cluster, hands, losses, peers, seldom, status, streams},
    library::base::atomic_file as durable,
};
