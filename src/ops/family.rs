//! The interface that a server family provides to the operator commands.

use std::sync::Arc;

use segue_config::Config;
use segue_core::{Protocol, Release};
use segue_store::{control::Store, driver::Probe, family::Wording};

use crate::Error;

/// A function that creates the driver for a node's server. It returns `None` for a witness.
type Connect = fn(&Config) -> Result<Option<Arc<dyn Store>>, Error>;

/// Direct access to the servers listed in a config file, without going through a running sidecar.
pub struct Servers {
    pub protocol: Option<Arc<dyn Protocol>>,
    pub probe: Option<Arc<dyn Probe>>,
    pub driver: Connect,
    /// Returns an explanation if Segue doesn't recognize a release, which rules it out as an upgrade target.
    pub unknown_release: fn(&dyn Protocol, &Release) -> Option<String>,
    pub wording: Wording,
}
