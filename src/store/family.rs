//! The [`Family`] trait, through which the root crate registers a kind of server.
//!
//! A new family is a crate in `families/` that implements [`Family`], [`Probe`] and [`Store`]. `exec.rs` is the smallest example.
//! Every call must be safe to interrupt and repeat, and within one replication history a higher position must mean newer data.
//! Implementing `Fencing` and `Pair` enables fenced switchovers. List the family in the root crate's `registry.rs`, and its
//! driver's name in `config/upgrade.rs`.

use std::sync::Arc;

use segue_core::Protocol;

use crate::{control::Store, directory::DriverOptions, driver::Probe};

pub trait Family {
    fn protocol(&self) -> Arc<dyn Protocol>;

    /// Returns the family's probe, or `None` if its servers can't be queried for their release or releases don't matter.
    fn probe(&self) -> Option<Arc<dyn Probe>>;

    /// Creates the driver that an upgrade uses unless the config has `driver = "exec"`.
    fn connect(&self, options: DriverOptions) -> Arc<dyn Store>;

    fn wording(&self) -> Wording;
}

/// Family-specific terms, settings and commands used in the messages of `init`, `check` and `leave`.
#[derive(Clone, Copy, Default)]
pub struct Wording {
    /// The server family's term for its failover manager, such as Sentinel, which monitors the servers and replaces a failed
    /// master.
    pub manager: &'static str,
    /// A reference to the manual's section on the family's managers.
    pub manager_guide: &'static str,
    /// The warning for a server that accepts only local clients but sits behind a link that other hosts can reach.
    pub unprotected: &'static str,
    /// Name of the server setting that holds its TLS port.
    pub tls_port: &'static str,
    /// Suggested fix for a server that replicates without TLS.
    pub enable_tls: &'static str,
    pub example_program: &'static str,
    pub example_user: &'static str,
}
