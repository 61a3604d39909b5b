//! Lists the routes of one server and predicts their fate, without any I/O.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, SocketAddr},
};

use segue_api::routes::{Outlook, Port, Probed, Route, RouteKind};
use segue_core::PeerName;
use segue_store::clients::{Census, Client, Ends, Listeners};

use super::client_route::ClientRoute;
use crate::mesh::supplement::HostReport;

/// What an upgrade does with a server's role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RolePlan {
    /// It is restarted in the role that it has.
    Stays,
    /// It stops being master for a while, and its sidecar serves its address.
    FixedAddress,
    /// It stops being master, as it could at any time by the decision of a manager.
    Managed,
    /// It stops being master, and then redirects its clients itself.
    Redirects,
    /// It stops being master, and a hook or a link leads its clients on.
    Leaves,
    /// It stops being master, and nothing is known to lead its clients on.
    LeavesClientsBehind,
}

/// The facts that decide a server's [`RolePlan`].
pub struct Circumstances {
    pub loses_role: bool,
    pub has_shards: bool,
    pub has_managers: bool,
    pub route: ClientRoute,
}

impl Circumstances {
    pub const fn role_plan(&self) -> RolePlan {
        match self.route {
            _ if !self.loses_role => RolePlan::Stays,
            _ if self.has_shards => RolePlan::Redirects,
            _ if self.has_managers => RolePlan::Managed,
            ClientRoute::FixedAddress => RolePlan::FixedAddress,
            ClientRoute::Discovery => RolePlan::Leaves,
            ClientRoute::Unknown => RolePlan::LeavesClientsBehind,
        }
    }
}

pub struct Site<'a> {
    pub node: &'a PeerName,
    /// The address by which the cluster knows the server.
    pub main: SocketAddr,
    pub listeners: &'a Listeners,
    pub census: Option<&'a Census>,
    pub host: &'a HostReport,
    pub role: RolePlan,
    /// The ports that the fixed address can serve.
    pub served_ports: &'a BTreeSet<u16>,
    /// Whether the fixed address would let a client at this address through to the server itself, when it dials that port.
    pub bypasses: &'a (dyn Fn(IpAddr, u16) -> bool + Sync),
    pub is_master_restarted: bool,
    pub starts_dependents: bool,
}

#[derive(Default)]
struct Use {
    clients: usize,
    has_writer: bool,
}

impl Site<'_> {
    pub fn routes(&self) -> Vec<Route> {
        let mut uses: BTreeMap<RouteKind, Use> =
            self.ways().into_iter().map(|way| (way, Use::default())).collect();
        let mut carried = self.host.carried;
        for (ends, group) in self.census.iter().flat_map(|census| &census.groups) {
            let Some(way) = self.way_of(*ends) else { continue };
            let mut clients = group.peak;
            if let (RouteKind::Nearby(port), Ends::Tcp { from, .. }) = (&way, ends)
                && port.address.ip() == self.main.ip()
            {
                let own = if self.is_own(*from) { carried.min(group.steady) } else { 0 };
                carried -= own;
                clients = group.steady - own;
            }
            if clients > 0 {
                let found = uses.entry(way).or_default();
                found.clients += clients;
                found.has_writer |= group.has_writer;
            }
        }
        uses.into_iter().map(|(way, found)| self.route(way, &found)).collect()
    }

    /// Returns one connection of each route, from the clients of each pair of ends.
    pub fn by_way<'c>(
        &self,
        clients: impl Iterator<Item = (&'c Ends, &'c Client)>,
    ) -> BTreeMap<RouteKind, Client> {
        clients.filter_map(|(ends, client)| Some((self.way_of(*ends)?, client.clone()))).collect()
    }

    /// Lists the routes that exist whether or not anybody was seen on them.
    fn ways(&self) -> Vec<RouteKind> {
        let Self { listeners, host, main, .. } = self;
        let mut addresses = listeners.addresses.clone();
        addresses.extend(host.floating.iter().copied().chain([Ipv4Addr::LOCALHOST.into()]));
        addresses.retain(|ip| listeners.accepts(*ip) && !ip.is_unspecified());
        addresses.push(main.ip());
        let mut ways = Vec::from_iter(self.way_of(Ends::Socket));
        for port in listeners.ports() {
            ways.extend(addresses.iter().map(|ip| self.way_to(SocketAddr::new(*ip, port))));
        }
        ways.extend(host.links.iter().copied().map(RouteKind::Link));
        ways.extend(host.dependents.iter().cloned().map(RouteKind::Unit));
        ways
    }

    fn way_of(&self, ends: Ends) -> Option<RouteKind> {
        let Ends::Tcp { from, to } = ends else {
            return Some(RouteKind::Socket(self.listeners.socket.as_ref()?.display().to_string()));
        };
        let likely = if from.is_loopback() { SocketAddr::new(from, self.main.port()) } else { self.main };
        let bypasses = |port: &Port| self.is_own(from) || (self.bypasses)(from, port.address.port());
        Some(match self.way_to(to.unwrap_or(likely)) {
            RouteKind::Address(port) if self.role == RolePlan::FixedAddress && bypasses(&port) => {
                RouteKind::Nearby(port)
            }
            way => way,
        })
    }

    fn way_to(&self, to: SocketAddr) -> RouteKind {
        let port = |ip| Port {
            address: SocketAddr::new(ip, to.port()),
            tls: self.listeners.tls_port == Some(to.port()),
        };
        let localhost = IpAddr::from(Ipv4Addr::LOCALHOST);
        match to.ip() {
            ip if self.host.floating.contains(&ip) => RouteKind::Floating(port(ip)),
            ip if !ip.is_loopback() => RouteKind::Address(port(ip)),
            _ if self.main.ip().is_loopback() => RouteKind::Address(port(self.main.ip())),
            ip => RouteKind::Nearby(port(if self.listeners.accepts(localhost) { localhost } else { ip })),
        }
    }

    fn is_own(&self, ip: IpAddr) -> bool {
        ip == self.main.ip() || self.host.addresses.contains(&ip)
    }

    fn route(&self, way: RouteKind, found: &Use) -> Route {
        let outlook = self.outlook(&way);
        let is_counted = !matches!(way, RouteKind::Link(_) | RouteKind::Unit(_));
        // Under a manager, a client that only reads from its local server is used to finding a replica there.
        let is_harmless = self.role == RolePlan::Managed && outlook == Outlook::Stranded && !found.has_writer;
        Route {
            node: self.node.clone(),
            way,
            clients: (is_counted && self.census.is_some()).then_some(found.clients),
            is_in_use: !is_counted || found.clients > 0 && !is_harmless,
            outlook,
            probed: Probed::default(),
        }
    }

    fn outlook(&self, way: &RouteKind) -> Outlook {
        match (way, self.role) {
            (RouteKind::Unit(_), _) if self.starts_dependents => Outlook::Restarted,
            (RouteKind::Unit(_), _) => Outlook::LeftToHooks,
            (RouteKind::Link(_), _) if !self.is_master_restarted => Outlook::Carried,
            (RouteKind::Link(_), _) | (_, RolePlan::Stays) => Outlook::Downtime,
            (RouteKind::Master, _) | (_, RolePlan::Redirects) => Outlook::Discovery,
            (RouteKind::Floating(_), _) => Outlook::Floats,
            (RouteKind::Address(port), RolePlan::FixedAddress)
                if self.served_ports.contains(&port.address.port()) =>
            {
                Outlook::Carried
            }
            (RouteKind::Address(_), RolePlan::FixedAddress)
            | (RouteKind::Nearby(_) | RouteKind::Socket(_), _) => Outlook::Stranded,
            (RouteKind::Address(_), RolePlan::LeavesClientsBehind) => Outlook::NoDiscovery,
            (RouteKind::Address(_), _) => Outlook::Discovery,
        }
    }
}

#[cfg(test)]
mod tests {
    use segue_store::clients::Group;

    use super::{Outlook::*, RolePlan::*, *};

    /// Returns the routes in use of 10.0.0.1, which has one reading client and carries `carried` others. 10.0.0.2 is its replica.
    fn in_use(role: RolePlan, from: &str, to: &str, carried: usize) -> Vec<(String, Outlook)> {
        let ends = Ends::Tcp { from: from.parse().unwrap(), to: to.parse().ok() };
        let addresses = vec![Ipv4Addr::UNSPECIFIED.into()];
        let site = Site {
            node: &"n1".into(),
            main: "10.0.0.1:6379".parse().unwrap(),
            listeners: &Listeners {
                addresses,
                plain_port: Some(6379),
                tls_port: Some(6380),
                ..Listeners::default()
            },
            census: Some(&Census {
                groups: [(ends, Group { peak: 1, steady: 1, ..Group::default() })].into(),
                ..Census::default()
            }),
            host: &HostReport { floating: vec![[10, 0, 0, 100].into()], carried, ..HostReport::default() },
            role,
            served_ports: &[6379].into(),
            bypasses: &|ip, _| ip == IpAddr::from([10, 0, 0, 2]),
            is_master_restarted: role == Stays,
            starts_dependents: true,
        };
        let routes = site.routes();
        assert!(routes.len() >= 6, "unused listeners are listed too: {routes:?}");
        routes
            .into_iter()
            .filter(|route| route.is_in_use)
            .map(|route| (route.way.to_string(), route.outlook))
            .collect()
    }

    #[test]
    fn each_client_gets_its_route_and_outlook() {
        for (role, from, to, way, outlook) in [
            (FixedAddress, "10.0.0.9", "10.0.0.1:6379", "10.0.0.1:6379", Carried),
            (FixedAddress, "10.0.0.9", "unreported", "10.0.0.1:6379", Carried),
            (FixedAddress, "10.0.0.9", "10.0.0.1:6380", "10.0.0.1:6380 (TLS)", Stranded),
            (FixedAddress, "10.0.0.2", "10.0.0.1:6379", "10.0.0.1:6379 from node hosts", Stranded),
            (FixedAddress, "10.0.0.1", "10.0.0.1:6379", "10.0.0.1:6379 from node hosts", Stranded),
            (LeavesClientsBehind, "10.0.0.9", "10.0.0.1:6379", "10.0.0.1:6379", NoDiscovery),
            (Leaves, "::1", "[::1]:6379", "127.0.0.1:6379", Stranded),
            (Managed, "10.0.0.2", "10.0.0.1:6379", "10.0.0.1:6379", Discovery),
            (Managed, "10.0.0.9", "10.0.0.100:6379", "floating 10.0.0.100:6379", Floats),
            (Redirects, "127.0.0.1", "127.0.0.1:6379", "127.0.0.1:6379", Discovery),
            (Stays, "127.0.0.1", "unreported", "127.0.0.1:6379", Downtime),
        ] {
            assert_eq!(in_use(role, from, to, 0), [(way.to_owned(), outlook)], "{role:?}: {from} to {to}");
        }
    }

    #[test]
    fn neither_a_carried_client_nor_a_local_reader_under_a_manager_is_stranded() {
        assert_eq!(in_use(FixedAddress, "10.0.0.1", "10.0.0.1:6379", 1), []);
        assert_eq!(in_use(Managed, "127.0.0.1", "127.0.0.1:6379", 0), []);
    }
}
