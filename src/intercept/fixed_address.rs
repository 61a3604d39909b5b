//! Intercepts client connections as well, for clients that only know this host's address while another node is master.
//!
//! This state is recorded in a file in the state directory, so the rules survive a firewall reload or a reboot.

use std::{io, net::SocketAddr};

use segue_base::{atomic_file, net::listening};
use segue_config::Config;

use super::{InterceptError, install, replicas, watch};

const FILE: &str = "fixed-address.json";

/// Returns the addresses whose clients are forwarded to the master. The list is empty except between [`begin`] and [`end`].
#[must_use]
pub fn addresses(config: &Config) -> Vec<SocketAddr> {
    atomic_file::read_json(&config.state.dir.join(FILE)).ok().flatten().unwrap_or_default()
}

/// Returns the non-loopback addresses that the local server is listening on. Only these may be forwarded to the master, because
/// the rules capture the server's port on every address of the host.
///
/// # Errors
/// The host's sockets can't be listed.
pub fn of_server(config: &Config) -> io::Result<Vec<SocketAddr>> {
    let ports = config.intercept.as_ref().map(|intercept| &*intercept.inbound_ports).unwrap_or_default();
    let mut addresses = listening::addresses()?;
    addresses.retain(|address| ports.contains(&address.port()) && !address.ip().is_loopback());
    Ok(addresses)
}

/// Starts intercepting new connections from all hosts, clients included. Returns false if the rules are not currently installed.
///
/// # Errors
/// The rules can't be replaced, or the state directory can't be written.
pub fn begin(config: &Config, addresses: &[SocketAddr]) -> Result<bool, InterceptError> {
    change(config, addresses)
}

/// Lets new clients connect directly to the server again. Existing connections keep going through the sidecar.
///
/// # Errors
/// Same as [`begin`].
pub fn end(config: &Config) -> Result<(), InterceptError> {
    change(config, &[]).map(drop)
}

/// Records the `wanted` addresses and reinstalls the rules. If the reinstall fails, the previous record is restored.
fn change(config: &Config, wanted: &[SocketAddr]) -> Result<bool, InterceptError> {
    let before = addresses(config);
    record(config, wanted)?;
    reinstall(config).or_else(|error| record(config, &before).and(Err(error)))
}

fn record(config: &Config, addresses: &[SocketAddr]) -> Result<(), InterceptError> {
    let dir = &config.state.dir;
    let file = config.state.dir.join(FILE);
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
