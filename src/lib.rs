//! Segue: a sidecar that translates the links of a storage cluster between releases, and upgrades the cluster node by node.
//!
//! This crate holds the command line, the HTTP API, the start-up and the list of server families. It may depend on every other
//! crate, and re-exports the supported parts of them. `docs/architecture.md` describes the layers.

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
