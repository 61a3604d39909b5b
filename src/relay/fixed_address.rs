//! Forwards clients of the local server's address to the master while another node has that role.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use parking_lot::RwLock;
use segue_base::{
    net::{
        self,
        listening::{self, ClientPort},
    },
    tls::Keys,
};
use segue_config::{self as config, Direction, LinkTarget};
use segue_core::carry::PROBE_CLIENT;
use tokio::{net::TcpStream, time::timeout};

use super::context::RelayContext;
use crate::link::route::ListenerKind;

/// How long a connection from another node's host may take to send its first bytes, and how many of them are searched for the name
/// of a probe. Replicas and sidecars speak at once.
const GREETING_TIME_MAX: Duration = Duration::from_millis(200);
const GREETING_BYTES_MAX: usize = 4 << 10;

/// A port of the server at which the sidecar accepts clients in its place.
#[derive(Debug)]
pub struct Entrance {
    /// The server's own certificate and demands on clients, if the port uses TLS.
    pub keys: Option<Arc<Keys>>,
    /// Set for a port that replication doesn't use. Its clients go to the master's port with that number.
    pub second_port: Option<u16>,
}

/// The addresses whose clients are forwarded to the master, and the replica hosts that are exempt.
#[derive(Default)]
pub struct FixedAddress(RwLock<Served>);

#[derive(Default)]
struct Served {
    /// The local server's listen addresses.
    addresses: Vec<SocketAddr>,
    /// Hosts on which a replica was seen. A multihomed node may connect from an address that appears in no config.
    replica_hosts: Vec<IpAddr>,
    keys: Vec<(u16, Option<Arc<Keys>>)>,
}

impl FixedAddress {
    pub fn set(&self, addresses: Vec<SocketAddr>, replica_hosts: Vec<IpAddr>) {
        let mut served = self.0.write();
        served.addresses = addresses;
        served.replica_hosts = replica_hosts;
    }

    pub fn set_ports(&self, ports: Vec<ClientPort>) -> io::Result<()> {
        let load = |port: ClientPort| {
            Ok((port.number, port.tls.map(Keys::read).transpose().map_err(io::Error::other)?.map(Arc::new)))
        };
        self.0.write().keys = ports.into_iter().map(load).collect::<io::Result<_>>()?;
        Ok(())
    }

    pub fn is_served(&self) -> bool {
        !self.0.read().addresses.is_empty()
    }

    fn has(&self, destination: SocketAddr) -> bool {
        self.0.read().addresses.iter().any(|address| listening::accepts(*address, destination))
    }
}

/// If an intercepted connection comes from a client, returns the link that forwards it to the master.
pub async fn divert(
    context: &RelayContext,
    kind: &ListenerKind,
    dialer: &TcpStream,
    from: IpAddr,
) -> Option<(Arc<ListenerKind>, Arc<Entrance>)> {
    let ListenerKind::Intercepted { listen, direction: Direction::Inbound } = *kind else { return None };
    // With tproxy, a socket has the address that was dialed.
    let port = dialer.local_addr().ok().filter(|to| context.fixed_address.has(*to))?.port();
    let is_second =
        context.config().intercept.as_ref().is_some_and(|intercept| !intercept.inbound_ports.contains(&port));
    if !is_second && needs_real_server(context, from.to_canonical()) && !is_probe(dialer).await {
        return None;
    }
    let recorded = context.fixed_address.0.read().keys.iter().find(|(number, _)| *number == port).cloned();
    let (tls, keys) = match recorded {
        Some((_, keys)) => (keys.is_some(), keys),
        None => (context.directory.uses_tls(context.directory.own_name(), port), None),
    };
    let link = config::Link { listen, to: LinkTarget::Master, peer: None, tls, bus: false };
    Some((Arc::new(link.into()), Arc::new(Entrance { keys, second_port: is_second.then_some(port) })))
}

/// Returns whether another node's sidecar is connecting in order to see what an application sees.
async fn is_probe(dialer: &TcpStream) -> bool {
    let mut greeting = vec![0; GREETING_BYTES_MAX];
    let Ok(Ok(length)) = timeout(GREETING_TIME_MAX, dialer.peek(&mut greeting)).await else { return false };
    greeting[..length].windows(PROBE_CLIENT.len()).any(|window| window == PROBE_CLIENT.as_bytes())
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
