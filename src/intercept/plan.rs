//! Describes the interception rules for a config as plain data. This module runs no commands.

use std::fmt;

use segue_config::{Cidr, Config, FailMode, InterceptMode, StoreProcess};

#[doc(hidden)]
pub use crate::legacy::plan::*;

/// A sidecar's interception rules, in the order in which the kernel evaluates them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// Name of the nftables table. Segue doesn't touch any other table.
    pub table: String,
    pub mode: InterceptMode,
    pub families: Vec<Family>,
    /// Firewall mark on the connections that the sidecar opens.
    pub mark: u32,
    /// Firewall mark on packets that must be delivered locally regardless of their destination. Also used as the ID of their
    /// routing table.
    pub delivery_mark: u32,
    pub inbound: Vec<Rule>,
    /// Rules for the server's outgoing connections. Empty if the server connects to no peer.
    pub outbound: Vec<Rule>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Family {
    Ipv4,
    Ipv6,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    pub name: String,
    pub action: Action,
    pub when: Match,
}

/// What a rule does with a matching connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Lets the connection through without evaluating further rules.
    Accept,
    /// Redirects the connection to the sidecar's listener on this port.
    Capture(u16),
    /// Rejects the connection, because the sidecar's listener is gone.
    Refuse,
}

/// Connections that a rule applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Match {
    /// Loopback connections from a local process.
    Loopback,
    /// Connections that the sidecar has opened.
    Own,
    /// Connections from or to a remote address in this range.
    Remote(Cidr),
    /// Connections from a remote address in none of these ranges.
    Outside(Family, Vec<Cidr>),
    /// Connections to any of the given local ports.
    ToStore(Family, Vec<u16>),
    /// Connections from the local server to one of these ports.
    FromStore(Family, StoreProcess, Vec<u16>),
}

impl Plan {
    /// Returns the plan for a config, or `None` if the sidecar manages no rules.
    #[must_use]
    pub fn of(config: &Config) -> Option<Self> {
        let intercept = config.intercept.as_ref().filter(|intercept| intercept.own_mark().is_some())?;
        let families: Vec<Family> = [(Family::Ipv4, intercept.ipv4), (Family::Ipv6, intercept.ipv6)]
            .into_iter()
            .filter_map(|(family, wanted)| wanted.then_some(family))
            .collect();
        let excluded = |direction: &str| -> Vec<Rule> {
            let is_enabled = |range: &&Cidr| families.contains(&Family::of(range));
            let rule = |range: &Cidr| {
                rule(format!("{direction} exclude {range}"), Action::Accept, Match::Remote(*range))
            };
            intercept.exclude.iter().filter(is_enabled).map(rule).collect()
        };
        let tproxy = intercept.mode == InterceptMode::Tproxy;

        let mut outbound = Vec::new();
        if let (Some(store), false) = (&intercept.store, intercept.outbound_ports.is_empty()) {
            outbound.push(rule("outbound ours", Action::Accept, Match::Own));
            outbound.extend(excluded("outbound"));
            let capture = Action::Capture(intercept.outbound_listen_port);
            for (name, ports) in
                [("outbound", &intercept.outbound_ports), ("outbound bus", &intercept.outbound_bus_ports)]
            {
                for family in families.iter().filter(|_| !ports.is_empty()) {
                    let when = Match::FromStore(*family, store.clone(), ports.clone());
                    outbound.push(rule(format!("{name} {family}"), capture, when));
                }
            }
        }

        let mut inbound = Vec::new();
        if tproxy && outbound.is_empty() && has_peer_on_own_host(config) {
            // That peer connects over loopback, and no outbound rule catches it.
            inbound.push(rule("inbound ours", Action::Accept, Match::Own));
        } else if tproxy || outbound.is_empty() {
            // The kernel evaluates nat chains once for each connection. Those of this host have already passed the outbound
            // chain, if there is one.
            inbound.push(rule("inbound loopback", Action::Accept, Match::Loopback));
        }
        inbound.extend(excluded("inbound"));
        for family in families.iter().filter(|_| !intercept.include.is_empty()) {
            let included =
                intercept.include.iter().filter(|range| Family::of(range) == *family).copied().collect();
            inbound.push(rule(
                format!("inbound clients {family}"),
                Action::Accept,
                Match::Outside(*family, included),
            ));
        }
        let capture = Action::Capture(intercept.inbound_listen_port);
        for (name, ports) in
            [("inbound", &intercept.inbound_ports), ("inbound bus", &intercept.inbound_bus_ports)]
        {
            for family in families.iter().filter(|_| !ports.is_empty()) {
                let to_store = Match::ToStore(*family, ports.clone());
                inbound.push(rule(format!("{name} {family}"), capture, to_store.clone()));
                // Without a listener, the kernel ignores a tproxy rule, and the connection would reach the server. A redirect
                // needs no such rule, because the kernel refuses a redirected connection without a listener.
                if tproxy && intercept.on_failure == FailMode::Closed {
                    inbound.push(rule(format!("{name} closed {family}"), Action::Refuse, to_store));
                }
            }
        }
        Some(Self {
            table: format!("segue_{}", config.node.id),
            mode: intercept.mode,
            families,
            mark: intercept.mark,
            delivery_mark: intercept.delivery_mark(),
            inbound,
            outbound,
        })
    }

    /// Returns the mask of firewall mark bits that the plan reads and sets, which covers the bytes used by its own marks. The
    /// remaining bits are left to other software on the host.
    #[must_use]
    pub fn mark_mask(&self) -> u32 {
        let used = (self.mark | self.delivery_mark).to_ne_bytes();
        u32::from_ne_bytes(used.map(|byte| if byte == 0 { 0 } else { u8::MAX }))
    }

    /// Returns the server's cgroup, if the rules identify the server by cgroup.
    #[must_use]
    pub fn store_cgroup(&self) -> Option<&str> {
        self.outbound.iter().find_map(|rule| match &rule.when {
            Match::FromStore(_, StoreProcess::Cgroup(cgroup), _) => Some(&**cgroup),
            _ => None,
        })
    }

    /// Returns a copy of the plan without the rules that match the server's outgoing connections.
    #[must_use]
    pub fn without_store_rules(&self) -> Self {
        let mut plan = self.clone();
        plan.outbound.retain(|rule| !matches!(rule.when, Match::FromStore(..)));
        plan
    }
}

/// Returns whether a peer's server shares the local server's non-loopback host address.
fn has_peer_on_own_host(config: &Config) -> bool {
    let Some(own) = &config.node.store else { return false };
    !own.is_loopback() && config.peers.iter().any(|peer| peer.store.host() == own.host())
}

#[cfg(test)]
impl Plan {
    /// Returns a plan without rules, for tests.
    pub(super) fn without_rules() -> Self {
        Self {
            table: "segue_n1".to_owned(),
            mode: InterceptMode::Redirect,
            families: vec![Family::Ipv4],
            mark: 1,
            delivery_mark: 2,
            inbound: Vec::new(),
            outbound: Vec::new(),
        }
    }
}

impl Family {
    pub(super) fn of(range: &Cidr) -> Self {
        if range.address().is_ipv4() { Self::Ipv4 } else { Self::Ipv6 }
    }
}

/// Formats the family as it appears in nft syntax and in rule names.
impl fmt::Display for Family {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ipv4 => "ipv4",
            Self::Ipv6 => "ipv6",
        })
    }
}

fn rule(name: impl Into<String>, action: Action, when: Match) -> Rule {
    Rule { name: name.into(), action, when }
}
