//! The ways in which applications depend on a server, what an upgrade will do to each, and what a probe has seen of that.

use std::{fmt, net::SocketAddr};

use segue_core::PeerName;
use serde::{Deserialize, Serialize};

/// Interval between two writes of a probe, and so the resolution of the gaps that it measures.
pub const PROBE_PERIOD_MS: u64 = 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    /// The node whose server the route leads to.
    pub node: PeerName,
    /// How clients reach it.
    pub way: RouteKind,
    /// The number of applications' connections that were seen, or `None` if they can't be counted.
    pub clients: Option<usize>,
    /// Whether an application is known to depend on this route.
    pub is_in_use: bool,
    /// What the upgrade is expected to mean for them.
    pub outlook: Outlook,
    /// What the probe has measured.
    #[serde(default)]
    pub probed: Probed,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RouteKind {
    /// Whichever server of the node's shard is master, as for clients of Sentinel or Redis Cluster.
    Master,
    /// An address of the server, for clients on other hosts.
    Address(Port),
    /// An address that another host may take over.
    Floating(Port),
    /// An address of the server, for clients on its own host or on another that is never forwarded.
    Nearby(Port),
    /// The server's Unix socket.
    Socket(String),
    /// A sidecar's link to the master.
    Link(Port),
    /// A systemd unit that stops with the server.
    Unit(String),
}

#[deprecated = "use `RouteKind`"]
pub type Way = RouteKind;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Port {
    /// The IP address and port.
    pub address: SocketAddr,
    /// Whether clients use TLS there.
    pub tls: bool,
}

/// What the clients of a route will experience.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outlook {
    /// Sidecars forward the clients to each new master.
    Carried,
    /// The clients must find the new master, as through Sentinel.
    #[serde(rename = "led")]
    Discovery,
    /// Nothing is known to lead the clients to a new master, so no probe can act as they do.
    #[serde(rename = "unled")]
    NoDiscovery,
    /// The route is down while the server restarts.
    Downtime,
    /// The clients can't write while this server is a replica.
    Stranded,
    /// The address has to move with the master role.
    Floats,
    /// The unit is restarted with the server.
    Restarted,
    /// The unit stops with the server, and a hook has to start it again.
    LeftToHooks,
    /// The route can't be tried, so its fate is unknown.
    Untried,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Probed {
    /// Whether a write through this route has ever succeeded.
    pub has_worked: bool,
    /// The longest time between two acknowledged writes.
    pub longest_gap_ms: u64,
    /// Number of acknowledged writes that have disappeared.
    pub lost_writes: u64,
    /// Whether the probe has missed some time, because its sidecar was restarted, frozen or cut off.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_incomplete: bool,
    /// Why the route doesn't work now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

impl Route {
    /// Returns whether the route has stopped working, although it wasn't going to be stranded.
    #[must_use]
    pub fn is_broken(&self) -> bool {
        self.probed.has_worked && self.probed.failure.is_some() && self.outlook != Outlook::Stranded
    }

    #[must_use]
    pub fn describe_failure(&self) -> String {
        let failure = self.probed.failure.as_deref().unwrap_or_default();
        format!("{self} worked before, and now fails: {}", failure.trim_end_matches('.'))
    }
}

impl RouteKind {
    #[must_use]
    pub const fn is_unit(&self) -> bool {
        matches!(self, Self::Unit(_))
    }
}

impl Outlook {
    #[must_use]
    pub const fn describe(self) -> &'static str {
        match self {
            Self::Carried => "carried to each new master",
            Self::Discovery => "must find the new master",
            Self::NoDiscovery => "not led to the new master",
            Self::Downtime => "down during the restart",
            Self::Stranded => "no writes while a replica",
            Self::Floats => "must move with the role",
            Self::Restarted => "restarted with the server",
            Self::LeftToHooks => "your hook must start it",
            Self::Untried => "unknown: can't be tried",
        }
    }
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.way {
            way @ (RouteKind::Master | RouteKind::Floating(_)) => way.fmt(f),
            way => write!(f, "{way} on {}", self.node),
        }
    }
}

impl fmt::Display for RouteKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Master => f.write_str("the current master"),
            Self::Nearby(port) if !port.address.ip().is_loopback() => write!(f, "{port} from node hosts"),
            Self::Address(port) | Self::Nearby(port) => port.fmt(f),
            Self::Floating(port) => write!(f, "floating {port}"),
            Self::Link(port) => write!(f, "link {port}"),
            Self::Socket(name) | Self::Unit(name) => f.write_str(name),
        }
    }
}

impl fmt::Display for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.address, if self.tls { " (TLS)" } else { "" })
    }
}
