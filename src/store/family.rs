//! A family of servers: a protocol, a probe and a driver.

use std::sync::Arc;

use segue_core::Protocol;

use crate::{
    directory::DriverOptions,
    driver::{Driver, Probe},
};

/// A protocol and how its stores are asked and controlled.
pub struct StoreFamily {
    pub protocol: Arc<dyn Protocol>,
    /// Absent where releases make no difference: no store is asked for its own.
    pub probe: Option<Arc<dyn Probe>>,
    /// Makes the driver that an upgrade uses unless the config says `driver = "exec"`.
    pub driver: fn(DriverOptions) -> Arc<dyn Driver>,
}
