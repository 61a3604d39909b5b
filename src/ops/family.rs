//! The parts of a server family that the engines use.

use std::sync::Arc;

use segue_config::Config;
use segue_core::{Protocol, Release};
use segue_store::driver::{Driver, Probe};

use crate::Error;

/// Creates the driver of a node's server, or `None` for a witness.
type Connect = fn(&Config) -> Result<Option<Arc<dyn Driver>>, Error>;

/// Access to the servers of a config file, without a running sidecar.
pub struct Servers {
    pub protocol: Option<Arc<dyn Protocol>>,
    pub probe: Option<Arc<dyn Probe>>,
    pub driver: Connect,
    /// Explains why a release can't be the target of an upgrade.
    pub unknown_release: fn(&dyn Protocol, &Release) -> Option<String>,
    pub wording: &'static Wording,
}

/// Terms, settings and commands of a family that appear in the engines' messages.
#[derive(Default)]
pub struct Wording {
    /// Name of a process that monitors the servers and replaces a failed master.
    pub manager: &'static str,
    /// Pointer to the manual's section about such processes.
    pub manager_guide: &'static str,
    /// Remedy for a node that belongs to no shard.
    pub join_shard: &'static str,
    /// Warning about a server that accepts only local clients, behind a link that other hosts can reach.
    pub unprotected: &'static str,
    /// Setting with a server's TLS port.
    pub tls_port: &'static str,
    /// Remedy for a server that replicates without TLS.
    pub enable_tls: &'static str,
    pub example_program: &'static str,
    pub example_user: &'static str,
}
