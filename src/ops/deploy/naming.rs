//! Assigns each discovered server a node name, an address, and sidecar ports that are free on its host.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use segue_config::StoreAddress;

use super::discover::Visited;
use crate::{
    Error,
    init::{Instance, Ports, SLOTS_MAX, USUAL},
};

/// A mesh member with its assigned name and ports. It may not be deployed yet.
pub struct Named {
    pub id: String,
    /// The host name or address that the other nodes use for this node's host.
    pub address: String,
    pub ports: Ports,
    pub host: Visited,
}

/// Maximum length in bytes of a host name that is used as a node ID. This leaves room for a port suffix.
const HOST_NAME_BYTES_MAX: usize = 48;

/// Derives the sidecar instance from a node ID assigned by `deploy` and the port of the node's server. For example, `db1-7001`
/// maps to `segue-7001`.
pub fn instance_in(id: &str, port: Option<u16>) -> Instance {
    let suffix = id.rsplit_once('-').and_then(|(_, suffix)| suffix.parse().ok());
    Instance(suffix.filter(|suffix| port.is_none_or(|port| port == *suffix)))
}

/// Assigns names to all discovered nodes, and returns the servers sorted by address, followed by the witnesses. Names and
/// addresses in existing configs are kept, and new servers are named after their hosts.
pub fn name_all(mut hosts: Vec<Visited>) -> Result<Vec<Named>, Error> {
    let members = hosts.iter().flat_map(|host| host.members.peer.iter().chain([&host.members.node]));
    let mut witnesses: BTreeSet<_> =
        members.clone().filter(|member| member.witness).map(|member| member.id.clone()).collect();
    let mut taken: BTreeMap<_, _> =
        members.filter_map(|member| Some((member.id.clone(), member.address()?.clone()))).collect();
    hosts.sort_by_key(|host| {
        let ip = host.address.as_ref().and_then(|address| address.parse::<IpAddr>().ok());
        (host.server().is_none(), ip, host.address.clone(), host.server().map(|server| server.port))
    });
    let servers = hosts.iter().filter(|host| host.server().is_some()).count();
    let mut named: Vec<Named> = Vec::new();
    let host_names: Vec<_> = hosts.iter().map(|host| host_name(host, &hosts)).collect();
    for (host, host_name) in hosts.into_iter().zip(host_names) {
        let configured = taken.get(&host.members.node.id).map(|address| address.host().to_owned());
        let address = match configured.or(host.address.clone()) {
            Some(address) => address,
            None => address_of_single(&host, servers)?,
        };
        let id = choose_id(&host, host_name, &address, &taken, &witnesses);
        if host.server().is_none() {
            witnesses.insert(id.clone());
        }
        let port = host.server().map_or(1, |server| server.port);
        taken.extend(
            StoreAddress::from_parts(&address, &port.to_string()).map(|address| (id.clone(), address)),
        );
        named.push(Named { id, ports: choose_ports(&host, &named)?, address, host });
    }
    Ok(named)
}

/// Returns a server's local IP address, as a fallback when no other server reports an address for it. Fails unless it is a
/// standalone master, which can be upgraded on its own.
fn address_of_single(host: &Visited, servers: usize) -> Result<String, Error> {
    let is_single = |server: &&super::node::Server| {
        servers == 1 && server.description.is_master && !server.description.has_shards
    };
    host.server().filter(is_single).and_then(|server| Some(server.local_ip?.to_string())).ok_or_else(|| {
        let host = &host.shell.destination.host;
        Error::failed(format_args!(
            "the server on {host} has no replica on another host, and its upgrade needs one"
        ))
    })
}

fn choose_id(
    host: &Visited,
    host_name: Option<String>,
    address: &str,
    taken: &BTreeMap<String, StoreAddress>,
    witnesses: &BTreeSet<String>,
) -> String {
    if !host.members.node.id.is_empty() {
        return host.members.node.id.clone();
    }
    let is_witness = |id: &str| witnesses.contains(id);
    let prefix = if host.server().is_some() { 'n' } else { 'w' };
    let on_host = || {
        taken
            .iter()
            .filter(|(id, known)| known.host() == address && is_witness(id) == host.server().is_none())
    };
    // A rebuilt host takes the name that the others have for it.
    let is_same = |known: &StoreAddress| host.server().is_none_or(|server| server.port == known.port());
    if let Some((id, _)) = on_host().find(|(_, known)| is_same(known)) {
        return id.clone();
    }
    // The ID also names the node's nftables table, so it must differ from those of other clusters on the host.
    let with_port = |base: String| match host.inspection.instance.0 {
        Some(port) => format!("{base}-{port}"),
        None => base,
    };
    if let Some(id) = host_name.map(with_port).filter(|id| !taken.contains_key(id)) {
        return id;
    }
    let base = |id: &str| id.split('-').next().unwrap_or_default().to_owned();
    if let Some((neighbour, _)) = on_host().find(|(id, _)| is_numbered(id)) {
        return with_port(base(neighbour));
    }
    // Hosts with a name keep their numbers free, so that `n2` is the second host either way.
    let named = taken.iter().filter(|(id, _)| prefix == 'n' && !is_numbered(id) && !is_witness(id));
    let named_hosts: BTreeSet<_> = named.map(|(_, address)| address.host()).collect();
    let is_free = |name: &String| taken.keys().all(|id| base(id) != *name);
    let mut free = (1..).map(|number| format!("{prefix}{number}")).filter(is_free);
    with_port(free.nth(named_hosts.len()).unwrap_or_default())
}

/// Returns whether an ID has the form `n1`, `w1` or `n1-7001`, which doesn't reveal the node's host.
#[must_use]
pub fn is_numbered(id: &str) -> bool {
    let number = id.strip_prefix(['n', 'w']).and_then(|rest| rest.split('-').next());
    number.is_some_and(|number| number.parse::<u32>().is_ok())
}

/// Derives a node name from the SSH destination of a server's host. Falls back to the machine's hostname if that is unique among
/// `all` hosts.
fn host_name(host: &Visited, all: &[Visited]) -> Option<String> {
    let port = host.server()?.port;
    let mut others = all.iter().filter(|other| other.shell.destination.host != host.shell.destination.host);
    let is_unique = others.all(|other| other.hostname != host.hostname);
    let own = short_name(&host.hostname, port).filter(|_| is_unique);
    short_name(&host.shell.destination.host, port).or(own)
}

/// Returns the first label of a host name for use as a node ID. Returns `None` if the host is an IP address or the label is not a
/// valid ID.
fn short_name(host: &str, port: u16) -> Option<String> {
    let label = host.split('.').next()?;
    let is_name = label.starts_with(|first: char| first.is_ascii_alphabetic())
        && label.ends_with(|last: char| last.is_ascii_alphanumeric())
        && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    // `store` and `master` are the other targets of a link, and a port at the end would denote an instance.
    let is_ambiguous =
        ["store", "master", "localhost"].contains(&label) || label.ends_with(&format!("-{port}"));
    (is_name && !is_ambiguous && label.len() <= HOST_NAME_BYTES_MAX).then(|| label.to_owned())
}

fn choose_ports(host: &Visited, earlier: &[Named]) -> Result<Ports, Error> {
    if let Some(mesh) = host.members.mesh.listen.as_ref().map(StoreAddress::port) {
        return Ok(Ports::with_mesh_port(mesh).unwrap_or(Ports { mesh, ..USUAL }));
    }
    let beside: Vec<_> =
        earlier.iter().filter(|other| other.host.inspection.ips == host.inspection.ips).collect();
    let free = host.inspection.free_slots.clone().unwrap_or(vec![0]);
    let slot = free.into_iter().find(|slot| beside.iter().all(|other| other.ports.slot != *slot));
    slot.and_then(|slot| Ports::of(slot, None, false)).ok_or_else(|| {
        let host = &host.shell.destination.host;
        Error::failed(format_args!("{host} would need more than {SLOTS_MAX} sidecars, or their ports are in use: use segue init with --ports"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_named_after_its_host_where_that_is_unambiguous() {
        let name = |host: &str| short_name(host, 6379);
        assert_eq!(name("db1.example.org").unwrap(), "db1");
        assert_eq!(name("redis-1").unwrap(), "redis-1");
        assert!(name(&"a".repeat(HOST_NAME_BYTES_MAX)).is_some());
        for host in
            ["10.0.0.1", "fd00::1", "master", "cache-6379", "my_db", &"a".repeat(HOST_NAME_BYTES_MAX + 1)]
        {
            assert_eq!(name(host), None, "{host}");
        }
        assert_eq!(instance_in("redis-1", Some(6379)), Instance(None));
        assert_eq!(instance_in("redis-1-7001", Some(7001)), Instance(Some(7001)));
        assert_eq!(instance_in("w1-6379", None), Instance(Some(6379)));
    }
}
