//! A kind of server, as the root crate registers it.
//!
//! A new family is a crate in `families/` that implements [`Family`], [`Probe`] and [`Store`]; `exec.rs` is the smallest example.
//! Every call may be interrupted and repeated, and within one history a higher position must mean newer data. Implementing
//! `Fencing` and `Pair` provides the fenced switchover. List the family in the root crate's `registry.rs`, and its driver's name in
//! `config/upgrade.rs`.

use std::sync::Arc;

use segue_core::Protocol;

use crate::{control::Store, directory::DriverOptions, driver::Probe};

pub trait Family {
    fn protocol(&self) -> Arc<dyn Protocol>;

    /// Returns `None` if the servers can't be queried for their release, or if releases make no difference.
    fn probe(&self) -> Option<Arc<dyn Probe>>;

    /// Creates the driver that an upgrade uses unless the config has `driver = "exec"`.
    fn connect(&self, options: DriverOptions) -> Arc<dyn Store>;

    fn wording(&self) -> Wording;
}

/// Terms, settings and commands of a family that appear in the messages of `init`, `check` and `leave`.
#[derive(Clone, Copy, Default)]
pub struct Wording {
    /// Name of a process that monitors the servers and replaces a failed master.
    pub manager: &'static str,
    /// Pointer to the manual's section about such processes.
    pub manager_guide: &'static str,
    /// Warning about a server that accepts only local clients, behind a link that other hosts can reach.
    pub unprotected: &'static str,
    /// Setting with a server's TLS port.
    pub tls_port: &'static str,
    /// Remedy for a server that replicates without TLS.
    pub enable_tls: &'static str,
    pub example_program: &'static str,
    pub example_user: &'static str,
}
