//! Tests each installed rule by opening a real connection and checking that the rule's counter increases.
//!
//! Outbound connections are opened by a thread that switches to the server's user. Inbound connections come from a [`ProbeHost`],
//! which can use any source address, such as one in each excluded range, without changing this host's routes. The tests leave
//! nothing behind, even after a crash.
//!
//! Unrelated traffic that matches a rule also increases its counter, which is equally valid proof.

use std::{
    fmt, fs,
    io::{
        self,
        ErrorKind::{ConnectionRefused, HostUnreachable, TimedOut},
    },
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _},
    thread,
    time::Duration,
};

use rustix::{process::Uid, thread::set_thread_uid};
use segue_base::{accounts::uid, poll::Poller};
use segue_config::{Cidr, Config, Peer, StoreProcess};
use socket2::{Domain, Socket, Type};

use super::{
    InterceptError, Plan,
    apply::counters,
    guard,
    plan::{Action, Family, Match, Rule},
    probe_host::{HOST_4, HOST_6, ProbeHost},
};

/// Timeout for a test connection to hit its rule. The connection itself does not have to succeed.
const CONNECT_TIME_MAX: Duration = Duration::from_millis(500);
/// Number of connection attempts before a test fails, since a packet may be lost or delayed on a busy host.
const TRIES_MAX: u32 = 2;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The result of testing one rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proof {
    pub rule: String,
    pub outcome: Outcome,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Proved,
    /// The rule is installed but can't be tested now, because it only rejects connections while the sidecar is down.
    StandsBy,
    /// No connection can ever match the rule, for the given reason.
    Unneeded(&'static str),
    /// The test of the rule failed. Holds the reason.
    NotProved(String),
}

impl fmt::Display for Proof {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.outcome {
            Outcome::Proved => write!(f, "proved      {}", self.rule),
            Outcome::StandsBy => write!(f, "stands by   {}", self.rule),
            Outcome::Unneeded(reason) => write!(f, "not needed  {}: {reason}", self.rule),
            Outcome::NotProved(reason) => write!(f, "NOT PROVED  {}: {reason}", self.rule),
        }
    }
}

/// Tests every rule in the plan, in order.
///
/// # Errors
/// `nft` is missing, or this process is not allowed to use it.
pub fn verify(plan: &Plan, config: &Config) -> Result<Vec<Proof>, InterceptError> {
    let is_running = guard::is_running(&config.state.dir)?;
    let network = Network::of(config);
    let families: Vec<_> = plan.families.iter().copied().filter(|family| network.has(*family)).collect();
    let probe_host = ProbeHost::new(&families);
    let prove = |rule: &Rule| {
        let outcome = match counters(plan)?.remove(&rule.name) {
            None => Outcome::NotProved("it is not installed; run segue intercept install".to_owned()),
            Some(_) if rule.action == Action::Refuse && is_running => Outcome::StandsBy,
            Some(before) => match connection(plan, config, &network, rule) {
                Ok(connection) => prove(plan, rule, &connection, before, probe_host.as_ref())?,
                Err(outcome) => outcome,
            },
        };
        Ok(Proof { rule: rule.name.clone(), outcome })
    };
    plan.inbound.iter().chain(&plan.outbound).map(prove).collect()
}

/// The host's IPv6 support and its peers' addresses, which determine the kinds of connection that can occur.
struct Network {
    /// True if IPv6 is enabled on this host.
    has_ipv6: bool,
    /// Addresses of the peers' servers.
    peers: Vec<IpAddr>,
}

impl Network {
    fn of(config: &Config) -> Self {
        let disabled = fs::read_to_string("/proc/sys/net/ipv6/conf/all/disable_ipv6");
        let resolve = |peer: &Peer| peer.store.to_string().to_socket_addrs().ok();
        Self {
            has_ipv6: disabled.is_ok_and(|disabled| disabled.trim() == "0"),
            peers: config.peers.iter().filter_map(resolve).flatten().map(|address| address.ip()).collect(),
        }
    }

    fn has(&self, family: Family) -> bool {
        family == Family::Ipv4 || self.has_ipv6
    }
}

/// Returns the IP version that a rule is restricted to, if any.
fn family_of(when: &Match) -> Option<Family> {
    match when {
        Match::Remote(range) => Some(Family::of(range)),
        Match::Outside(family, _) | Match::ToStore(family, _) | Match::FromStore(family, ..) => Some(*family),
        Match::Loopback | Match::Own => None,
    }
}

fn prove(
    plan: &Plan,
    rule: &Rule,
    connection: &Connection,
    before: u64,
    probe_host: Result<&ProbeHost, &String>,
) -> Result<Outcome, InterceptError> {
    let mut reason = String::new();
    for _ in 0..TRIES_MAX {
        reason = match connection.open(probe_host) {
            Ok(connection) => format!("{connection} did not reach it"),
            Err(error) => error,
        };
        let poller = Poller::new(CONNECT_TIME_MAX, POLL_INTERVAL);
        loop {
            if counters(plan)?.get(&rule.name).is_some_and(|after| *after > before) {
                return Ok(Outcome::Proved);
            }
            if !poller.again_blocking() {
                break;
            }
        }
    }
    Ok(Outcome::NotProved(reason))
}

/// A test connection that a rule is expected to match.
#[derive(Clone, Copy)]
struct Connection {
    origin: Origin,
    from: Option<IpAddr>,
    to: SocketAddr,
}

#[derive(Clone, Copy)]
enum Origin {
    /// A local socket, with an optional firewall mark and UID.
    Local {
        mark: Option<u32>,
        uid: Option<u32>,
    },
    ProbeHost,
}

/// Builds a test connection that the rule should match. If there is no such connection, returns the test's outcome as the error.
fn connection(plan: &Plan, config: &Config, network: &Network, rule: &Rule) -> Result<Connection, Outcome> {
    if family_of(&rule.when).is_some_and(|family| !network.has(family)) {
        return Err(Outcome::Unneeded("IPv6 is off on this host"));
    }
    let not_proved = |reason: &str| Outcome::NotProved(reason.to_owned());
    let intercept = config.intercept.as_ref().ok_or_else(|| not_proved("there is no [intercept]"))?;
    let is_inbound = plan.inbound.contains(rule);
    let ports = match &rule.when {
        Match::ToStore(_, ports) | Match::FromStore(_, _, ports) => ports,
        _ if is_inbound => &intercept.inbound_ports,
        _ => &intercept.outbound_ports,
    };
    let port = *ports.first().ok_or_else(|| not_proved("it applies to no port"))?;
    let host = |family: Family| match family {
        Family::Ipv4 => IpAddr::V4(HOST_4),
        Family::Ipv6 => IpAddr::V6(HOST_6),
    };
    let from_outside = |from, family| Connection {
        origin: Origin::ProbeHost,
        from,
        to: SocketAddr::new(host(family), port),
    };
    let store = || -> Result<Origin, Outcome> {
        match &intercept.store {
            Some(StoreProcess::User(user)) => {
                Ok(Origin::Local { mark: None, uid: Some(uid(user).map_err(Outcome::NotProved)?) })
            }
            Some(StoreProcess::Cgroup(path)) => {
                Err(not_proved(&format!("only a process of the cgroup {path} can prove it")))
            }
            None => Err(not_proved("the config has no store_user")),
        }
    };
    let peer = |range: Option<&Cidr>, ipv4: bool| {
        let excluded = |ip: IpAddr| intercept.exclude.iter().any(|range| range.contains(ip));
        let in_range = |ip: IpAddr| range.map_or_else(|| !excluded(ip), |range| range.contains(ip));
        network.peers.iter().copied().find(|ip| ip.is_ipv4() == ipv4 && in_range(*ip))
    };
    match &rule.when {
        Match::Loopback => {
            let origin = Origin::Local { mark: Some(plan.mark), uid: None };
            let to = if plan.families.contains(&Family::Ipv4) {
                IpAddr::V4(Ipv4Addr::LOCALHOST)
            } else {
                IpAddr::V6(Ipv6Addr::LOCALHOST)
            };
            Ok(Connection { origin, from: None, to: SocketAddr::new(to, port) })
        }
        Match::Own => {
            let ipv4 = plan.families.contains(&Family::Ipv4);
            let loopback =
                if ipv4 { IpAddr::V4(Ipv4Addr::LOCALHOST) } else { IpAddr::V6(Ipv6Addr::LOCALHOST) };
            let to = peer(None, ipv4).filter(|_| !is_inbound).unwrap_or(loopback);
            let origin = Origin::Local { mark: Some(plan.mark), uid: None };
            Ok(Connection { origin, from: None, to: SocketAddr::new(to, port) })
        }
        Match::Remote(range) if is_inbound => {
            let family = if range.address().is_ipv4() { Family::Ipv4 } else { Family::Ipv6 };
            Ok(from_outside(Some(host_in(range)), family))
        }
        Match::Remote(range) => {
            let to = peer(Some(range), range.address().is_ipv4()).unwrap_or_else(|| host_in(range));
            Ok(Connection { origin: store()?, from: None, to: SocketAddr::new(to, port) })
        }
        Match::Outside(family, _) => Ok(from_outside(None, *family)),
        Match::ToStore(family, _) if intercept.include.is_empty() => Ok(from_outside(None, *family)),
        Match::ToStore(family, _) => {
            let is_excluded = |ip: &IpAddr| intercept.exclude.iter().any(|range| range.contains(*ip));
            let mut included =
                intercept.include.iter().filter(|range| Family::of(range) == *family).map(host_in);
            let from = included
                .find(|ip| !is_excluded(ip) && !segue_base::net::is_own_ip(*ip))
                .ok_or(Outcome::Unneeded("`include` has no address of this kind"))?;
            Ok(from_outside(Some(from), *family))
        }
        Match::FromStore(family, ..) => {
            let to = peer(None, *family == Family::Ipv4).ok_or_else(|| {
                if network.peers.is_empty() {
                    not_proved("the address of no [[peer]] is known")
                } else {
                    Outcome::Unneeded("no [[peer]] outside of `exclude` has an address of this kind")
                }
            })?;
            Ok(Connection { origin: store()?, from: None, to: SocketAddr::new(to, port) })
        }
    }
}

/// Returns a usable host address in the range, avoiding the network address.
fn host_in(range: &Cidr) -> IpAddr {
    match range.address() {
        IpAddr::V4(ip) if range.prefix_bits() < 31 => IpAddr::V4((ip.to_bits() | 1).into()),
        IpAddr::V6(ip) if range.prefix_bits() < 127 => IpAddr::V6((ip.to_bits() | 1).into()),
        ip => ip,
    }
}

impl Connection {
    /// Opens the test connection and returns a description of it, or an error message if it can't be opened.
    fn open(&self, probe_host: Result<&ProbeHost, &String>) -> Result<String, String> {
        let this = *self;
        match self.origin {
            Origin::ProbeHost => {
                let probe_host = probe_host
                    .map_err(|error| format!("cannot create a virtual host to connect from: {error}"))?;
                if let Some(from) = self.from {
                    probe_host.add_address(from)?;
                }
                probe_host.run(move || this.connect())
            }
            // A separate thread, because it may change to another user.
            Origin::Local { .. } => thread::spawn(move || this.connect())
                .join()
                .unwrap_or_else(|_| Err("the thread of the connection panicked".to_owned())),
        }
    }

    fn connect(&self) -> Result<String, String> {
        let from = self.from.map(|from| format!(" from {from}")).unwrap_or_default();
        let connection = format!("a connection{from} to {}", self.to);
        let failed = |error: io::Error| format!("{connection}: {error}");
        if let Origin::Local { uid: Some(uid), .. } = self.origin {
            set_thread_uid(Uid::from_raw(uid)).map_err(|error| {
                format!("cannot change to the server's user {uid}: {error}; run this command as root")
            })?;
        }
        let socket = Socket::new(Domain::for_address(self.to), Type::STREAM, None).map_err(failed)?;
        if let Origin::Local { mark: Some(mark), .. } = self.origin {
            socket.set_mark(mark).map_err(failed)?;
        }
        if let Some(from) = self.from {
            socket.bind(&SocketAddr::new(from, 0).into()).map_err(failed)?;
        }
        match socket.connect_timeout(&self.to.into(), CONNECT_TIME_MAX) {
            // The packets of a refused or unanswered connection have passed the rules as well.
            Err(error) if !matches!(error.kind(), ConnectionRefused | HostUnreachable | TimedOut) => {
                Err(failed(error))
            }
            _ => Ok(connection),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_in_a_range_belongs_to_it() {
        for text in ["10.0.0.0/8", "192.0.2.4/31", "192.0.2.4/32", "fd00::/8", "fd00::2/128", "0.0.0.0/0"] {
            let range: Cidr = text.parse().unwrap();
            assert!(range.contains(host_in(&range)), "{text}");
        }
        assert_eq!(host_in(&"10.0.0.0/8".parse().unwrap()).to_string(), "10.0.0.1");
    }
}
