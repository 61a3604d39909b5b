//! Queries a server for its routes, tries those that Segue would promise to keep, and judges the result.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use futures_util::future::join_all;
use segue_api::{
    cause_code::CauseCode,
    routes::{Outlook, Route, RouteKind},
};
use segue_base::tls::Keys;
use segue_config::{Cidr, Config, StoreAddress};
use segue_core::PeerName;
use segue_hosts::{
    connections::Connection,
    helper::{Event, Request, Task},
};
use segue_store::{
    cause::DriverError,
    clients::{Census, Client, Clients, Endpoint, Listeners},
    finding::Finding,
};

use super::forecast::{RolePlan, Site};
use crate::{environment::host::Host, mesh::supplement::HostReport};

/// Number of looks at the connections of a master that is to lose its role, so that short-lived clients have a chance to show.
const SAMPLES: u32 = 9;

pub struct Surveyor<'a> {
    pub host: &'a dyn Host,
    pub config: &'a Config,
    pub clients: &'a dyn Clients,
    pub hosts: BTreeMap<PeerName, HostReport>,
    pub is_master_restarted: bool,
}

pub struct Survey {
    pub routes: Vec<Route>,
    pub listeners: Listeners,
    pub served_ports: BTreeSet<u16>,
    /// The addresses from which the other nodes may connect.
    pub peer_hosts: BTreeSet<IpAddr>,
    pub connections_per_s: Option<u64>,
    /// A connection of each route in use.
    examples: BTreeMap<RouteKind, Client>,
    /// A connection of each route that has idle ones.
    idle: BTreeMap<RouteKind, Client>,
    /// The addresses that other nodes have too, such as that of Docker's bridge. On each host, they lead to its own server.
    shared_addresses: BTreeSet<IpAddr>,
    /// Why the clients can't be listed, in which case any route may be in use.
    census_error: Option<DriverError>,
    role: RolePlan,
}

impl Surveyor<'_> {
    pub async fn survey(&self, node: &PeerName, role: RolePlan) -> Result<Survey, DriverError> {
        let server = store_of(self.config, node)
            .ok_or_else(|| DriverError::Failed(format!("{node} is not in the config")))?;
        let main = self.host.resolve(server).await?;
        let listeners = self.clients.listeners(server).await?;
        let is_leaving = !matches!(role, RolePlan::Stays | RolePlan::Redirects);
        let census = self.clients.census(server, if is_leaving { SAMPLES } else { 1 }).await;
        let (census_error, census) = (census.as_ref().err().cloned(), census.ok());
        let needs_keys = role == RolePlan::FixedAddress && listeners.tls_port.is_some();
        let keys = if needs_keys { self.host.client_keys(self.config, self.clients).await } else { None };
        let served_ports = match role {
            RolePlan::FixedAddress => self.served_ports(server, &listeners, keys.as_ref()).await,
            _ => BTreeSet::new(),
        };
        let peer_hosts = self.peer_hosts(node, census.as_ref());
        let host = self.hosts.get(node).cloned().unwrap_or_default();
        let site = Site {
            node,
            main,
            listeners: &listeners,
            census: census.as_ref(),
            host: &host,
            role,
            served_ports: &served_ports,
            bypasses: &|ip, port| {
                self.is_never_intercepted(ip)
                    || port == main.port() && (peer_hosts.contains(&ip) || self.is_included(ip))
            },
            is_master_restarted: self.is_master_restarted,
            starts_dependents: self.config.upgrade.as_ref().is_some_and(|upgrade| upgrade.host.is_some()),
        };
        let mut routes = site.routes();
        let groups = census.iter().flat_map(|census| &census.groups);
        let mut examples = site.by_way(groups.map(|(ends, group)| (ends, &group.example)));
        let mut idle = site.by_way(census.iter().flat_map(|census| &census.idle));
        if *node == self.config.node.id {
            for route in routes.iter().filter(|route| route.outlook == Outlook::Stranded) {
                if let Some(client) = examples.get_mut(&route.way).or_else(|| idle.get_mut(&route.way)) {
                    client.process = self.process_of(client).await;
                }
            }
        }
        let others =
            self.hosts.iter().filter(|(other, _)| *other != node).flat_map(|(_, host)| &host.addresses);
        let shared_addresses = others.copied().filter(|ip| *ip != main.ip()).collect();
        join_all(routes.iter_mut().map(|route| self.try_route(route, server, keys.as_ref()))).await;
        let connections_per_s = if is_leaving { census.map(|census| census.connections_per_s) } else { None };
        Ok(Survey {
            routes,
            listeners,
            served_ports,
            peer_hosts,
            connections_per_s,
            examples,
            idle,
            shared_addresses,
            census_error,
            role,
        })
    }

    /// Looks up a client of this node's server. The sidecar usually can't see other users' processes, but the host's helper can.
    async fn process_of(&self, client: &Client) -> Option<String> {
        let port = client.address.rsplit(':').next()?.parse().ok()?;
        let connection = Connection { descriptor: client.descriptor?, port };
        let Some(helper) = self.config.upgrade.as_ref().and_then(|upgrade| upgrade.host.as_ref()) else {
            let server = self.clients.own_process_id().await?;
            return self.host.client_process(server, connection).await;
        };
        let mut process = None;
        let mut receive = |event| {
            if let Event::Note(found) = event {
                process = Some(found);
            }
        };
        self.host
            .run_task(helper, Request::outside_upgrade(Task::FindClient(connection), None), &mut receive)
            .await
            .ok()?;
        process
    }

    /// Returns the ports whose clients the fixed address could take to any other server.
    async fn served_ports(
        &self,
        server: &StoreAddress,
        listeners: &Listeners,
        keys: Option<&Arc<Keys>>,
    ) -> BTreeSet<u16> {
        let mut served = BTreeSet::new();
        for port in listeners.ports() {
            let uses_tls = listeners.tls_port == Some(port);
            if uses_tls && (keys.is_none() || listeners.logs_in_by_certificate) {
                continue;
            }
            let keys = if uses_tls { keys } else { None };
            let servers = self.config.peers.iter().map(|peer| &peer.store).chain(&self.config.node.store);
            let tries: Vec<_> = servers.map(|other| self.has_port(other, port, keys)).collect();
            if port == server.port() || join_all(tries).await.into_iter().all(|has_port| has_port) {
                served.insert(port);
            }
        }
        served
    }

    /// Returns whether a server accepts the sidecar on this port. One that is down has no say.
    async fn has_port(&self, server: &StoreAddress, port: u16, keys: Option<&Arc<Keys>>) -> bool {
        let Ok(listeners) = self.clients.listeners(server).await else { return true };
        let endpoint =
            Endpoint::Port { server: server.clone(), address: server.with_port(port), keys: keys.cloned() };
        // Another server of that host might answer.
        listeners.ports().any(|own| own == port) && self.clients.try_login(&endpoint).await.is_ok()
    }

    async fn try_route(&self, route: &mut Route, server: &StoreAddress, keys: Option<&Arc<Keys>>) {
        let (RouteKind::Address(port), Outlook::Carried) = (&route.way, route.outlook) else { return };
        let endpoint = Endpoint::Port {
            server: server.clone(),
            address: port.address.into(),
            keys: if port.tls { keys.cloned() } else { None },
        };
        if self.clients.try_login(&endpoint).await.is_err() {
            route.outlook = Outlook::Untried;
        }
    }

    fn peer_hosts(&self, node: &PeerName, census: Option<&Census>) -> BTreeSet<IpAddr> {
        let reported =
            self.hosts.iter().filter(|(other, _)| *other != node).flat_map(|(_, host)| &host.addresses);
        let mut hosts: BTreeSet<_> =
            reported.chain(census.iter().flat_map(|census| &census.replica_hosts)).copied().collect();
        // Every host may have the same address on a bridge for containers.
        hosts.retain(|ip| {
            !ip.is_loopback() && self.hosts.get(node).is_none_or(|own| !own.addresses.contains(ip))
        });
        hosts
    }

    fn is_included(&self, ip: IpAddr) -> bool {
        self.config.intercept.as_ref().is_some_and(|intercept| is_among(&intercept.include, ip))
    }

    fn is_never_intercepted(&self, ip: IpAddr) -> bool {
        self.config.intercept.as_ref().is_none_or(|intercept| {
            is_among(&intercept.exclude, ip) || !(if ip.is_ipv4() { intercept.ipv4 } else { intercept.ipv6 })
        })
    }
}

impl Survey {
    pub fn judge(&self, config: &Config) -> Vec<Finding> {
        self.judge_stranded(config).into_iter().chain(self.judge_floating(config)).collect()
    }

    /// Objects to the routes that would be cut off, unless they were seen to be unused.
    pub fn judge_stranded(&self, config: &Config) -> Vec<Finding> {
        let alternative = self.alternative(config);
        let stranded = |problem, remedy: &str| {
            Finding::harm(CauseCode::STRANDED_CLIENTS, problem)
                .with_remedy(format!("{remedy}, or {alternative}"))
        };
        let mut findings = Vec::new();
        if let Some(ways) = self.ways_in_use(Outlook::Stranded) {
            let example = self.example(Outlook::Stranded);
            let problem =
                format!("the clients of {ways}{example} couldn't write while another node is master");
            findings.push(stranded(problem, "close them"));
        }
        let is_at_risk = |route: &Route| {
            let is_cut_off = route.outlook == Outlook::Stranded
                || route.outlook == Outlook::Floats && !has_master_hook(config);
            is_cut_off && !route.is_in_use
        };
        if let Some((error, ways)) = self.census_error.as_ref().zip(self.ways(is_at_risk)) {
            let problem = format!(
                "the clients can't be listed ({error}), so some may use {ways}, where none could write while another node is master"
            );
            findings.push(stranded(problem, "let the sidecar run CLIENT LIST"));
        }
        // A manager could move the role at any time.
        for route in self.routes.iter().filter(|route| is_at_risk(route) && self.role != RolePlan::Managed) {
            let Some(client) = self.idle.get(&route.way) else { continue };
            let text = format!(
                "{client} is connected to {}, and couldn't write while another node is master",
                route.way
            );
            findings
                .push(Finding::note(text).with_remedy(format!("if that is an application, {alternative}")));
        }
        if let Some(units) = self.ways_in_use(Outlook::LeftToHooks) {
            let note = Finding::note(format!("stopping the server's unit also stops {units}"));
            findings.push(note.with_remedy("have the start hook start that again"));
        }
        findings
    }

    pub fn judge_floating(&self, config: &Config) -> Option<Finding> {
        if has_master_hook(config) {
            return None;
        }
        let ways = self.ways_in_use(Outlook::Floats)?;
        let example = self.example(Outlook::Floats);
        let problem =
            format!("the clients of {ways}{example} can write only if that address follows the master role");
        let remedy = format!("unless it does (see docs/applications.md), {}", self.alternative(config));
        Some(Finding::harm(CauseCode::FLOATING_ADDRESS, problem).with_remedy(remedy))
    }

    /// Returns whether another node would reach this node's server through a route, so that it can probe it.
    pub fn is_unambiguous(&self, way: &RouteKind) -> bool {
        !matches!(way, RouteKind::Address(port) if self.shared_addresses.contains(&port.address.ip()))
    }

    /// Returns a clause that identifies a client of a route with this outlook.
    fn example(&self, outlook: Outlook) -> String {
        let mut routes = self.routes.iter().filter(|route| route.is_in_use && route.outlook == outlook);
        let client = routes.find_map(|route| self.examples.get(&route.way));
        client.map(|client| format!(", such as {client},")).unwrap_or_default()
    }

    fn alternative(&self, config: &Config) -> &'static str {
        let has_host = config.upgrade.as_ref().is_some_and(|upgrade| upgrade.host.is_some());
        if has_host && self.role != RolePlan::Managed {
            "restart the master in place with segue upgrade start --restart-master"
        } else {
            "point the application at a link to the master"
        }
    }

    fn ways_in_use(&self, outlook: Outlook) -> Option<String> {
        self.ways(|route| route.is_in_use && route.outlook == outlook)
    }

    fn ways(&self, is_wanted: impl Fn(&Route) -> bool) -> Option<String> {
        let ways: Vec<_> =
            self.routes.iter().filter(|route| is_wanted(route)).map(|route| route.way.to_string()).collect();
        (!ways.is_empty()).then(|| ways.join(", "))
    }
}

fn has_master_hook(config: &Config) -> bool {
    config.upgrade.as_ref().is_some_and(|upgrade| upgrade.hooks.master_moved.is_some())
}

fn is_among(ranges: &[Cidr], ip: IpAddr) -> bool {
    ranges.iter().any(|range| range.contains(ip))
}

pub fn store_of<'a>(config: &'a Config, node: &PeerName) -> Option<&'a StoreAddress> {
    if *node == config.node.id { config.node.store.as_ref() } else { Some(&config.peer(node)?.store) }
}
