//! The parts of a server family that the engines use.

use std::sync::Arc;

use segue_config::Config;
use segue_core::{Protocol, Release};
use segue_store::{control::Store, driver::Probe, family::Wording};

use crate::Error;

/// Creates the driver of a node's server, or `None` for a witness.
type Connect = fn(&Config) -> Result<Option<Arc<dyn Store>>, Error>;

/// Access to the servers of a config file, without a running sidecar.
pub struct Servers {
    pub protocol: Option<Arc<dyn Protocol>>,
    pub probe: Option<Arc<dyn Probe>>,
    pub driver: Connect,
    /// Explains why a release can't be the target of an upgrade.
    pub unknown_release: fn(&dyn Protocol, &Release) -> Option<String>,
    pub wording: Wording,
}
