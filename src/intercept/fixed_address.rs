//! Intercepts the clients too, while they know only this host's address and the master role is elsewhere.
//!
//! A file in the state directory records that, so the rules are the same after a firewall reload or a reboot.

use std::{io, net::SocketAddr};

use segue_base::{atomic_file, net::listening};
use segue_config::Config;

use super::{InterceptError, install, replicas, watch};

const FILE: &str = "fixed-address.json";

/// Returns the addresses at which clients are led to the master. There are none outside [`begin`] and [`end`].
#[must_use]
pub fn addresses(config: &Config) -> Vec<SocketAddr> {
    atomic_file::read_json(&config.state.dir.join(FILE)).ok().flatten().unwrap_or_default()
}

/// Returns the addresses on which this node's server listens now. No other may lead to the master, because the rules capture
/// its port on every address of the host.
///
/// # Errors
/// The host's sockets can't be listed.
pub fn of_server(config: &Config) -> io::Result<Vec<SocketAddr>> {
    let ports = config.intercept.as_ref().map(|intercept| &*intercept.inbound_ports).unwrap_or_default();
    let mut addresses = listening::addresses()?;
    addresses.retain(|address| ports.contains(&address.port()) && !address.ip().is_loopback());
    Ok(addresses)
}

/// Intercepts new connections from all hosts. Returns false if the rules are not installed at present.
///
/// # Errors
/// The rules can't be replaced, or the state directory can't be written.
pub fn begin(config: &Config, addresses: &[SocketAddr]) -> Result<bool, InterceptError> {
    change(config, addresses)
}

/// Lets new clients reach the server directly again. Those that are connected stay with the sidecar.
///
/// # Errors
/// As for [`begin`].
pub fn end(config: &Config) -> Result<(), InterceptError> {
    change(config, &[]).map(drop)
}

/// Changes the record and the rules, or neither.
fn change(config: &Config, wanted: &[SocketAddr]) -> Result<bool, InterceptError> {
    let before = addresses(config);
    record(config, wanted)?;
    reinstall(config).or_else(|error| record(config, &before).and(Err(error)))
}

fn record(config: &Config, addresses: &[SocketAddr]) -> Result<(), InterceptError> {
    let (dir, file) = (&config.state.dir, config.state.dir.join(FILE));
    let written = if addresses.is_empty() {
        atomic_file::remove(&file)
    } else {
        atomic_file::write_json(dir, &file, &addresses)
    };
    written.map_err(|error| InterceptError::Io(file.display().to_string(), error))
}

fn reinstall(config: &Config) -> Result<bool, InterceptError> {
    let Some(plan) = replicas::plan(config) else { return Ok(false) };
    watch::replace(&config.state.dir, &plan, || install(&plan))
}
