//! Access to the servers for commands that don't go through a running sidecar.

use std::sync::Arc;

use prometheus::{IntCounterVec, Opts};
use segue_base::tls::ReloadingKeys;
use segue_config::Config;
use segue_ops::{Error, Servers};
use segue_store::{control::Store, directory::NodeDirectory};

use crate::registry;

pub(crate) fn servers(config: &Config) -> Servers {
    let family = registry::find(&config.node.protocol);
    Servers {
        protocol: family.as_ref().map(|family| family.protocol()),
        probe: family.as_ref().and_then(|family| family.probe()),
        driver,
        unknown_release: registry::unknown_release,
        wording: family.map(|family| family.wording()).unwrap_or_default(),
    }
}

/// Returns the driver for this node's server, or `None` for a witness. The driver uses the same credentials as the sidecar.
fn driver(config: &Config) -> Result<Option<Arc<dyn Store>>, Error> {
    let Some(directory) = directory(config)? else { return Ok(None) };
    Ok(registry::store(config, Arc::new(directory), None))
}

/// Builds the directory of server addresses and credentials, the same way that the sidecar does. Returns `None` for an unknown
/// protocol.
pub(crate) fn directory(config: &Config) -> Result<Option<NodeDirectory>, Error> {
    let Some(family) = registry::find(&config.node.protocol) else { return Ok(None) };
    // A mark needs rights, and interception redirects only the connections of the server's user.
    let unmarked = Config { intercept: None, ..config.clone() };
    let renewals = IntCounterVec::new(Opts::new("renewals", "Not published."), &["outcome"]);
    let keys = ReloadingKeys::new(config.tls.clone(), renewals.map_err(Error::failed)?);
    let probe = registry::probe(config, family.probe());
    Ok(Some(NodeDirectory::new(&unmarked, family.protocol(), probe, Arc::new(keys))))
}
