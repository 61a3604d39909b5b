//! Determines where an accepted connection goes: to the target of its configured link or, if the kernel redirected it here, to
//! its original destination.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use segue_base::net::{self, orig_dst, transparent};
use segue_config::{self as config, Config, Direction, Intercept, InterceptMode, LinkTarget, StoreAddress};
use segue_core::PeerName;
use segue_store::directory::NodeDirectory;
use tokio::net::{TcpStream, lookup_host};

use crate::{context::RelayContext, fixed_address::Entrance};

/// Timeout for resolving the host name of a peer's server.
const LOOKUP_TIME_MAX: Duration = Duration::from_secs(1);
/// Metric label shared by all peers that aren't in the config, since their number is unbounded.
const UNNAMED: &str = "unnamed";

/// The kind of connections that a listener accepts.
#[derive(Clone, Debug)]
pub enum ListenerKind {
    /// Connections to the listener's own address.
    Configured(config::Link),
    /// Connections to other addresses, which the kernel redirects to the listener.
    Intercepted { listen: SocketAddr, direction: Direction },
}

/// Where a connection goes, and how to connect there.
pub struct Route {
    /// The equivalent `[[link]]` entry for this connection.
    pub configured: config::Link,
    pub target: StoreAddress,
    /// The target's label in the metrics.
    pub label: PeerName,
    /// True if the dialer uses TLS.
    pub dialer_tls: bool,
    /// True if the target uses TLS.
    pub listener_tls: bool,
    /// The target's host name, for verifying its certificate.
    pub host: String,
    pub stranger: Option<Stranger>,
    /// Set for a client that has dialed the local server, and is forwarded to the master.
    pub entrance: Option<Arc<Entrance>>,
    source: SourceAddr,
}

/// A remote dialer that doesn't have to present a certificate. The sidecar must not relay it to a server that would refuse such a
/// client.
#[derive(Clone, Copy, Debug)]
pub struct Stranger {
    from: IpAddr,
    /// The local address that the dialer connected to.
    to: IpAddr,
}

/// Source address of the connection to the target.
enum SourceAddr {
    /// Connect from the sidecar's own address.
    Own { mark: Option<u32> },
    /// Connect from the dialer's address, so that the server sees the real client.
    Dialer { from: IpAddr, to: SocketAddr, mark: u32 },
}

/// Why a connection could not be routed.
#[derive(Debug, thiserror::Error)]
pub enum RouteError {
    #[error("the kernel does not know the connection's original destination")]
    NoOriginalDestination,
    #[error("the connection was going to {0}, where this sidecar itself listens")]
    SelfLoop(SocketAddr),
    #[error("the link leads to a peer that the config no longer names")]
    PeerGone,
    #[error("no node is master, or none that this sidecar can reach")]
    NoMaster,
    /// An unknown remote dialer was refused. Holds its address and a description of the server's policy on remote hosts.
    #[error(
        "{0} is not the address of a peer, and {1}; name the peer in the config, set a password in the servers, or listen on \
         loopback"
    )]
    Stranger(IpAddr, String),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl RouteError {
    /// The metric labels of all routing errors, in variant order. [`Self::label`] reads from this array, which keeps it complete.
    pub const LABELS: [&str; 6] =
        ["no-original-destination", "self-loop", "peer-gone", "no-master", "stranger", "accept"];

    /// Returns the error's stable label in `segue_refusals_total{reason}`.
    pub const fn label(&self) -> &'static str {
        let [no_destination, self_loop, peer_gone, no_master, stranger, accept] = Self::LABELS;
        match self {
            Self::NoOriginalDestination => no_destination,
            Self::SelfLoop(_) => self_loop,
            Self::PeerGone => peer_gone,
            Self::NoMaster => no_master,
            Self::Stranger(..) => stranger,
            Self::Io(_) => accept,
        }
    }
}

impl From<config::Link> for ListenerKind {
    fn from(link: config::Link) -> Self {
        Self::Configured(link)
    }
}

impl ListenerKind {
    pub const fn listen(&self) -> SocketAddr {
        match self {
            Self::Configured(link) => link.listen,
            Self::Intercepted { listen, .. } => *listen,
        }
    }

    /// Returns the listeners that an `[intercept]` table needs, each with whether its socket must be transparent.
    pub fn intercepted(intercept: &Intercept) -> Vec<(Self, bool)> {
        let is_transparent = intercept.mode == InterceptMode::Tproxy;
        let mut all = Vec::new();
        for (ipv6, is_wanted) in [(false, intercept.ipv4), (true, intercept.ipv6)] {
            if !is_wanted {
                continue;
            }
            let listen = SocketAddr::new(transparent::unspecified(ipv6), intercept.inbound_listen_port);
            if intercept.inbound_listen_port != 0 {
                all.push((Self::Intercepted { listen, direction: Direction::Inbound }, is_transparent));
            }
            if !intercept.outbound_ports.is_empty() {
                let listen = SocketAddr::new(transparent::loopback(ipv6), intercept.outbound_listen_port);
                all.push((Self::Intercepted { listen, direction: Direction::Outbound }, false));
            }
        }
        all
    }

    /// Determines the destination of an accepted connection.
    ///
    /// # Errors
    /// The connection has no destination, or its destination is this sidecar.
    pub async fn route(&self, context: &RelayContext, dialer: &TcpStream) -> Result<Route, RouteError> {
        let config = context.config();
        let directory = &*context.directory;
        let intercept = config.intercept.as_ref();
        let mark = intercept.and_then(Intercept::own_mark);
        match self {
            Self::Configured(link) => {
                let link = &match &link.to {
                    LinkTarget::Master => {
                        // Boxed, because each link's task keeps room for its largest step.
                        let master =
                            Box::pin(context.master.find(directory)).await.ok_or(RouteError::NoMaster)?;
                        link_to(context, link, master)
                    }
                    LinkTarget::Store | LinkTarget::Peer(_) => link.clone(),
                };
                Route::of_link(context, link, Stranger::of(&config, link, dialer)?).await
            }
            Self::Intercepted { listen, direction } => {
                let intercept = intercept.ok_or(RouteError::NoOriginalDestination)?;
                // The guard has reset it while this sidecar hung. The client has given up on what it had sent.
                if let Some(error) =
                    dialer.take_error()?.filter(|error| error.kind() == io::ErrorKind::ConnectionAborted)
                {
                    return Err(error.into());
                }
                let is_transparent =
                    *direction == Direction::Inbound && intercept.mode == InterceptMode::Tproxy;
                let to = original_destination(dialer, is_transparent, listen.port())?;
                if let Some(link) = config.links.iter().find(|link| link.listen == to) {
                    return Err(RouteError::SelfLoop(link.listen));
                }
                let bus_ports = match direction {
                    Direction::Inbound => &intercept.inbound_bus_ports,
                    Direction::Outbound => &intercept.outbound_bus_ports,
                };
                let bus = bus_ports.contains(&to.port());
                let (link_to, label) = match direction {
                    Direction::Inbound => (LinkTarget::Store, directory.own_name().clone()),
                    Direction::Outbound => match peer_at(directory, to, bus).await {
                        Some(peer) => (LinkTarget::Peer(peer.clone()), peer),
                        None => {
                            let bus_port_offset = context.protocol().bus_port_offset().filter(|_| bus);
                            (LinkTarget::Peer(unnamed_store(to, bus_port_offset)), UNNAMED.into())
                        }
                    },
                };
                let source = if is_transparent {
                    let from = dialer.peer_addr()?.ip();
                    SourceAddr::Dialer { from, to, mark: intercept.mark }
                } else {
                    SourceAddr::Own { mark }
                };
                // The dialer expects to talk to this very port: it uses TLS if the port does.
                let tls = directory.uses_tls(&label, to.port());
                let configured = config::Link { listen: *listen, to: link_to, peer: None, tls, bus };
                let target = StoreAddress::from(to);
                let known = directory.store_of(&label);
                let host = known.as_ref().unwrap_or(&target).host().to_owned();
                Ok(Route {
                    configured,
                    target,
                    label,
                    dialer_tls: tls,
                    listener_tls: tls,
                    host,
                    stranger: None,
                    entrance: None,
                    source,
                })
            }
        }
    }

    /// Returns the equivalent `[[link]]` entry for this listener, for reporting a connection that couldn't be routed.
    pub fn configured(&self) -> config::Link {
        match self {
            Self::Configured(link) => link.clone(),
            Self::Intercepted { listen, .. } => {
                config::Link { listen: *listen, to: LinkTarget::Store, peer: None, tls: false, bus: false }
            }
        }
    }
}

impl Route {
    /// Builds the route for a link to a specific node.
    ///
    /// # Errors
    /// The node is unknown, or its server would not accept the dialer.
    pub async fn of_link(
        context: &RelayContext,
        link: &config::Link,
        stranger: Option<Stranger>,
    ) -> Result<Self, RouteError> {
        let directory = &*context.directory;
        let (target, label) = match (&link.to, link.bus) {
            (LinkTarget::Store, false) => (directory.own_store(), directory.own_name()),
            (LinkTarget::Store, true) => (directory.own_bus(), directory.own_name()),
            (LinkTarget::Peer(peer), false) => (directory.store_of(peer), peer),
            (LinkTarget::Peer(peer), true) => (directory.bus_of(peer), peer),
            (LinkTarget::Master, _) => return Err(RouteError::NoMaster),
        };
        let target = target.ok_or(RouteError::PeerGone)?;
        let label = label.clone();
        if let Some(stranger) = stranger {
            Box::pin(stranger.check(context, &label)).await?;
        }
        Ok(Self {
            configured: link.clone(),
            dialer_tls: link.tls,
            listener_tls: directory.uses_tls(&label, target.port()),
            host: target.host().to_owned(),
            target,
            label,
            stranger,
            entrance: None,
            source: SourceAddr::Own {
                mark: context.config().intercept.as_ref().and_then(Intercept::own_mark),
            },
        })
    }

    /// Adapts a route to the master to the port that its client has dialed.
    #[must_use]
    pub fn through(mut self, entrance: Option<Arc<Entrance>>) -> Self {
        if let Some(Entrance { keys, second_port: Some(port) }) = entrance.as_deref() {
            self.target = self.target.with_port(*port);
            self.listener_tls = keys.is_some();
        }
        Self { entrance, ..self }
    }

    /// Returns whether the local server sees the sidecar's address instead of the dialer's.
    pub const fn hides_dialer(&self) -> bool {
        matches!(self.configured.to, LinkTarget::Store) && matches!(self.source, SourceAddr::Own { .. })
    }

    /// Connects to the target.
    ///
    /// # Errors
    /// The connection fails, or takes longer than `time_max` (`TimedOut`).
    pub async fn dial(&self, time_max: Duration) -> io::Result<TcpStream> {
        match self.source {
            SourceAddr::Own { mark } => net::dial_with(&self.target.to_string(), mark, time_max).await,
            SourceAddr::Dialer { from, to, mark } => transparent::dial_from(from, to, mark, time_max).await,
        }
    }
}

/// Returns a copy of `link` that targets `node`.
pub fn link_to(context: &RelayContext, link: &config::Link, node: PeerName) -> config::Link {
    let to = if node == *context.directory.own_name() { LinkTarget::Store } else { LinkTarget::Peer(node) };
    config::Link { to, ..link.clone() }
}

impl Stranger {
    fn of(config: &Config, link: &config::Link, dialer: &TcpStream) -> io::Result<Option<Self>> {
        if link.listen.ip().is_loopback() || link.bus || config.authenticates_dialers(link) {
            return Ok(None);
        }
        let from = dialer.peer_addr()?.ip().to_canonical();
        let to = dialer.local_addr()?.ip().to_canonical();
        Ok((!from.is_loopback() && from != to).then_some(Self { from, to }))
    }

    /// Checks that `node`'s server would accept a direct connection from this dialer.
    async fn check(self, context: &RelayContext, node: &PeerName) -> Result<(), RouteError> {
        let reason = match context.directory.keeps_strangers_out(node, self.to).await {
            Ok(false) => return Ok(()),
            Ok(true) => format!("the server of {node} refuses other hosts by its protected-mode"),
            Err(error) => {
                format!("it is not certain that the server of {node} accepts other hosts ({error})")
            }
        };
        if is_of_node(&context.config(), self.from).await {
            Ok(())
        } else {
            Err(RouteError::Stranger(self.from, reason))
        }
    }
}

/// Returns whether `ip` is a configured address of the local server, or of a peer's server or sidecar.
async fn is_of_node(config: &Config, ip: IpAddr) -> bool {
    let mut addresses = Vec::from_iter(&config.node.store);
    for peer in &config.peers {
        addresses.extend([&peer.store].into_iter().chain(&peer.dial));
    }
    addresses.extend(config.mesh.iter().flat_map(|mesh| &mesh.members).map(|member| &member.address));
    for address in addresses {
        if is_at(address, ip).await {
            return true;
        }
    }
    false
}

/// Returns the original destination of a redirected connection.
fn original_destination(
    dialer: &TcpStream,
    is_transparent: bool,
    listen_port: u16,
) -> Result<SocketAddr, RouteError> {
    let local = dialer.local_addr()?;
    if is_transparent {
        // A transparent socket has the original destination as its own address. The listener's port means that
        // the connection was not redirected.
        return if local.port() == listen_port { Err(RouteError::SelfLoop(local)) } else { Ok(local) };
    }
    match orig_dst::original_destination(dialer)? {
        None => Err(RouteError::NoOriginalDestination),
        Some(to) if to == local => Err(RouteError::SelfLoop(to)),
        Some(to) => Ok(to),
    }
}

/// Returns the peer whose server has this address or, if `bus` is set, whose cluster bus does.
async fn peer_at(directory: &NodeDirectory, address: SocketAddr, bus: bool) -> Option<PeerName> {
    for name in directory.names() {
        let store = if bus { directory.bus_of(&name) } else { directory.store_of(&name) };
        if let Some(store) = store
            && store.port() == address.port()
            && is_at(&store, address.ip()).await
        {
            return Some(name);
        }
    }
    None
}

/// Returns true if any peer's server is at this address.
pub async fn has_peer_at(directory: &NodeDirectory, ip: IpAddr) -> bool {
    if directory.any_at(ip) {
        return true;
    }
    for name in directory.names() {
        if let Some(store) = directory.store_of(&name)
            && is_at(&store, ip).await
        {
            return true;
        }
    }
    false
}

/// Derives a name for a server that isn't in the config. The name is the server's main address, even if its bus port was dialled.
fn unnamed_store(dialled: SocketAddr, bus_port_offset: Option<u16>) -> PeerName {
    let port = dialled.port().saturating_sub(bus_port_offset.unwrap_or(0));
    SocketAddr::new(dialled.ip(), port).to_string().into()
}

async fn is_at(store: &StoreAddress, ip: IpAddr) -> bool {
    let ip = ip.to_canonical();
    if let Some(address) = store.socket_addr() {
        return address.ip().to_canonical() == ip;
    }
    let found = tokio::time::timeout(LOOKUP_TIME_MAX, lookup_host((store.host(), store.port()))).await;
    match found {
        Ok(Ok(mut found)) => found.any(|found| found.ip().to_canonical() == ip),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_connection_to_the_listener_itself_is_a_loop() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let listen = listener.local_addr().unwrap();
        let _dialer = TcpStream::connect(listen).await.unwrap();
        let (accepted, _) = listener.accept().await.unwrap();
        let error = original_destination(&accepted, true, listen.port()).unwrap_err();
        assert_eq!(error.label(), "self-loop");
        // With connection tracking the kernel reports the same address, without it nothing.
        let error = original_destination(&accepted, false, listen.port()).unwrap_err();
        assert!(["self-loop", "no-original-destination"].contains(&error.label()), "{error}");
    }

    #[test]
    fn each_address_family_and_direction_has_its_listener() {
        let intercept = |mode, ipv6| Intercept {
            mode,
            inbound_listen_port: 1,
            outbound_listen_port: 2,
            inbound_ports: vec![6379],
            outbound_ports: vec![6379],
            plain_ports: Vec::new(),
            inbound_bus_ports: Vec::new(),
            outbound_bus_ports: Vec::new(),
            store: None,
            exclude: Vec::new(),
            include: Vec::new(),
            ipv4: true,
            ipv6,
            mark: 1,
            on_failure: config::FailMode::Open,
        };
        let listen = |intercept: Intercept| -> Vec<(String, bool)> {
            let all = ListenerKind::intercepted(&intercept);
            all.into_iter().map(|(kind, transparent)| (kind.listen().to_string(), transparent)).collect()
        };
        let both = listen(intercept(InterceptMode::Tproxy, true));
        let expected = [("0.0.0.0:1", true), ("127.0.0.1:2", false), ("[::]:1", true), ("[::1]:2", false)];
        assert_eq!(both, expected.map(|(listen, transparent)| (listen.to_owned(), transparent)));
        let one = listen(intercept(InterceptMode::Redirect, false));
        assert_eq!(one, [("0.0.0.0:1".to_owned(), false), ("127.0.0.1:2".to_owned(), false)]);
    }
}
