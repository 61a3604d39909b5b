//! Intercepts client connections as well, for clients that only know this host's address while another node is master.
//!
//! This state is recorded in a file in the state directory, so the rules survive a firewall reload or a reboot.

use std::{fs, io, net::SocketAddr, path::PathBuf};

use segue_base::{
    atomic_file,
    net::listening::{self, ClientPort},
};
use segue_config::Config;

use super::{InterceptError, install, replicas, watch};

const FILE: &str = "fixed-address.json";
/// The directory for the server's ports and a copy of its TLS files. A sidecar that restarts while the server is down needs them.
const DIRECTORY: &str = "fixed-address";
const PORTS_FILE: &str = "ports.json";

#[must_use]
pub fn directory(config: &Config) -> PathBuf {
    config.state.dir.join(DIRECTORY)
}

/// Returns the ports that [`record_ports`] has recorded, until [`end`].
#[must_use]
pub fn ports(config: &Config) -> Vec<ClientPort> {
    atomic_file::read_json(&directory(config).join(PORTS_FILE)).ok().flatten().unwrap_or_default()
}

/// Records the server's ports whose clients can be forwarded.
///
/// # Errors
/// The state directory can't be written.
pub fn record_ports(config: &Config, ports: &[ClientPort]) -> io::Result<()> {
    let directory = directory(config);
    fs::create_dir_all(&directory)?;
    atomic_file::write_json(&directory, &directory.join(PORTS_FILE), &ports)
}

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
    let ports: Vec<_> = match &config.intercept {
        // Segue 0.4 recorded no ports, and neither does a driver that can't list them.
        Some(intercept) if !directory(config).exists() => intercept.inbound_ports.clone(),
        _ => ports(config).iter().map(|port| port.number).collect(),
    };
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
    change(config, &[])?;
    let _absent = fs::remove_dir_all(directory(config));
    Ok(())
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

/// Installs the same rules again. That puts them ahead of the hooks which the kernel has added since for a bridge.
///
/// # Errors
/// Same as [`begin`].
#[doc(hidden)]
pub fn reinstall(config: &Config) -> Result<bool, InterceptError> {
    let Some(plan) = replicas::plan(config) else { return Ok(false) };
    watch::replace(&config.state.dir, &plan, || install(&plan))
}
