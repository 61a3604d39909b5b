//! Forwards clients of the local server's address to the master while another node has that role.

use std::net::{IpAddr, SocketAddr, TcpStream};

use parking_lot::RwLock;
use segue_base::net::{self, listening};
use segue_config::{self as config, Direction, LinkTarget};

use super::{context::RelayContext, route::ListenerKind};

/// The addresses whose clients are forwarded to the master, and the replica hosts that are exempt.
#[derive(Default)]
pub struct FixedAddress(RwLock<Served>);

#[derive(Default)]
struct Served {
    /// The local server's listen addresses.
    addresses: Vec<SocketAddr>,
    /// Hosts on which a replica was seen. A multihomed node may connect from an address that appears in no config.
    replica_hosts: Vec<IpAddr>,
}

impl FixedAddress {
    pub fn set(&self, addresses: Vec<SocketAddr>, replica_hosts: Vec<IpAddr>) {
        *self.0.write() = Served { addresses, replica_hosts };
    }

    pub fn is_served(&self) -> bool {
        !self.0.read().addresses.is_empty()
    }

    fn has(&self, destination: SocketAddr) -> bool {
        self.0.read().addresses.iter().any(|address| listening::accepts(*address, destination))
    }
}

/// If an intercepted connection comes from a client, returns the link that forwards it to the master.
pub fn divert(
    context: &RelayContext,
    kind: &ListenerKind,
    dialer: &TcpStream,
    from: IpAddr,
) -> Option<ListenerKind> {
    let ListenerKind::Intercepted { listen, direction: Direction::Inbound } = *kind else { return None };
    if !context.fixed_address.is_served() {
        return None;
    }
    // With tproxy, a socket has the address that was dialed.
    let to = dialer.local_addr().ok().filter(|to| context.fixed_address.has(*to))?;
    if needs_real_server(context, from.to_canonical()) {
        return None;
    }
    let tls = context.directory.uses_tls(context.directory.own_name(), to.port());
    Some(config::Link { listen, to: LinkTarget::Master, peer: None, tls, bus: false }.into())
}

/// Returns whether `ip` may belong to a server, a sidecar or an administrator, which must reach the local server rather than the
/// master.
fn needs_real_server(context: &RelayContext, ip: IpAddr) -> bool {
    let config = context.config();
    let is_included =
        config.intercept.iter().flat_map(|intercept| &intercept.include).any(|range| range.contains(ip));
    let has_replica = context.fixed_address.0.read().replica_hosts.contains(&ip);
    ip.is_loopback() || is_included || has_replica || context.directory.any_at(ip)
}

/// Returns whether a new connection from this address would be forwarded to the master.
pub fn would_divert(context: &RelayContext, from: IpAddr) -> bool {
    let from = from.to_canonical();
    let is_local = net::is_own_ip(from);
    let config = context.config();
    let is_excluded =
        config.intercept.iter().flat_map(|intercept| &intercept.exclude).any(|range| range.contains(from));
    context.fixed_address.is_served() && !is_local && !is_excluded && !needs_real_server(context, from)
}
