//! Segue: a sidecar that translates the links of a storage cluster between releases, and upgrades the cluster node by node.
//!
//! This crate holds the command line, the HTTP API, the start-up and the list of server families. It may depend on every other
//! crate, and re-exports the supported parts of them. `docs/architecture.md` describes the layers.

pub mod admin;
pub mod cli;
mod failure;
mod legacy;
mod program;
#[cfg(test)]
mod reference;
pub mod registry;
pub mod sidecar;

pub use bytes;
pub use program::{main, main_with};
pub use segue_agent as agent;
pub use segue_api as api;
pub use segue_base::{accounts, atomic_file, boot_time, log_throttle, net, process, tls};
pub use segue_config as config;
pub use segue_consensus as consensus;
pub use segue_core as protocol;
pub use segue_intercept as intercept;
pub use segue_relay as relay;

#[doc(hidden)]
pub use {
    legacy::{cluster, hands, losses, peers, seldom, status, streams},
    segue_base::atomic_file as durable,
};

/// The plan and the agreed state of an upgrade.
pub mod upgrade {
    pub use segue_upgrade::*;

    #[doc(hidden)]
    pub use crate::legacy::desk;
}

/// Access to the servers of the cluster.
pub mod stores {
    pub use segue_store::{config_file, directory, driver, exec, master_finder, no_driver};

    /// The probe and the driver of Redis, Valkey and Redict.
    pub mod redis {
        #[doc(hidden)]
        pub use segue_family_redis::legacy::*;
        pub use segue_family_redis::{RedisDriver, RedisProbe, fuzz_answer, rehearsal, same_address};
    }
}
