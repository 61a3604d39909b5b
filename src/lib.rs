//! Segue: a sidecar that translates the links of a storage cluster between releases, and upgrades the cluster node by node.
//!
//! This crate holds the command line, the HTTP API, the start-up and the list of server families. It may depend on every other
//! crate, and re-exports the supported parts of them. `docs/architecture.md` describes the layers.
//!
//! # Programs from before 0.3.0's last build
//!
//! These types grew in commit `4e9183c9`, and keep that shape. In an older program, add `..` to a struct pattern, and to a literal the
//! value below:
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
//! Add an arm `_ => …` to a `match` on `cli::Command`, `cli::upgrade::UpgradeCommand`, `upgrade::state::Entry`, `intercept::plan::Match` or
//! `intercept::watch::Event`.

pub mod admin;
pub mod cli;
mod failure;
mod legacy;
mod library;
mod program;
#[cfg(test)]
mod reference;
pub mod registry;
pub mod sidecar;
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
