//! Segue: a sidecar that translates the links of a storage cluster between releases, and upgrades the cluster node by node.
//!
//! This asks whether a replica needs a translation to replicate from a newer master:
//!
//! ```
//! use segue::protocol::{Release, Verdict};
//!
//! let redis = segue::registry::protocol("redis").unwrap();
//! let master = Release::new("redis", 8, 0, None);
//! let replica = Release::new("redis", 6, 2, None);
//! assert_eq!(redis.verdict(&master, &replica), Verdict::Rewrite);
//! ```
//!
//! To get the whole `segue` command for a server of your own, implement [`protocol::Protocol`] and pass it to [`main_with`].
//! `docs/example` is such a program.
//!
//! This crate contains the command line, the HTTP API, the startup code and the list of server families. It may depend on every
//! other crate, and re-exports their supported parts. `docs/architecture.md` describes the layers, and `docs/changelog.md` how to
//! port code that was written before the final 0.3.0 build.

pub mod admin;
mod author;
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
