//! Gives each server that discovery has found a node: a name, an address, and ports that are free on its host.

use std::{collections::BTreeMap, net::IpAddr};

use segue_config::StoreAddress;

use super::discover::Visited;
use crate::{
    Error,
    init::{Instance, Ports, SLOTS_MAX, USUAL},
};

/// A member of the mesh, deployed or not.
pub struct Named {
    pub id: String,
    /// The name or address by which the others know its host.
    pub address: String,
    pub ports: Ports,
    pub host: Visited,
}

/// Returns the instance of a node that `deploy` has named. `n1-7001` is the sidecar `segue-7001`.
pub fn instance_in(id: &str) -> Instance {
    Instance(id.rsplit_once('-').and_then(|(_, port)| port.parse().ok()))
}

/// Returns the servers by their addresses, and then the witnesses. Existing configs determine names and addresses, and new hosts get
/// the next numbers.
pub fn name_all(mut hosts: Vec<Visited>) -> Result<Vec<Named>, Error> {
    let members = hosts.iter().flat_map(|host| host.members.peer.iter().chain([&host.members.node]));
    let mut taken: BTreeMap<_, _> =
        members.filter_map(|member| Some((member.id.clone(), member.address()?.clone()))).collect();
    hosts.sort_by_key(|host| {
        let ip = host.address.as_ref().and_then(|address| address.parse::<IpAddr>().ok());
        (host.server().is_none(), ip, host.address.clone(), host.server().map(|server| server.port))
    });
    let servers = hosts.iter().filter(|host| host.server().is_some()).count();
    let mut named: Vec<Named> = Vec::new();
    for host in hosts {
        let configured = taken.get(&host.members.node.id).map(|address| address.host().to_owned());
        let address = match configured.or(host.address.clone()) {
            Some(address) => address,
            None => address_of_single(&host, servers)?,
        };
        let id = choose_id(&host, &address, &taken);
        let port = host.server().map_or(1, |server| server.port);
        taken.extend(
            StoreAddress::from_parts(&address, &port.to_string()).map(|address| (id.clone(), address)),
        );
        named.push(Named { id, ports: choose_ports(&host, &named)?, address, host });
    }
    Ok(named)
}

/// Returns the address of a server that no other one refers to, if it can be upgraded alone.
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

fn choose_id(host: &Visited, address: &str, taken: &BTreeMap<String, StoreAddress>) -> String {
    if !host.members.node.id.is_empty() {
        return host.members.node.id.clone();
    }
    let prefix = if host.server().is_some() { 'n' } else { 'w' };
    let on_host = || taken.iter().filter(|(id, known)| known.host() == address && id.starts_with(prefix));
    // A rebuilt host takes the name that the others have for it.
    let is_same = |known: &StoreAddress| host.server().is_none_or(|server| server.port == known.port());
    if let Some((id, _)) = on_host().find(|(_, known)| is_same(known)) {
        return id.clone();
    }
    let base = |id: &str| id.split('-').next().unwrap_or_default().to_owned();
    let is_free = |name: &String| taken.keys().all(|id| base(id) != *name);
    let of_host = on_host().next().map(|(id, _)| base(id));
    let base =
        of_host.or_else(|| (1..).map(|number| format!("{prefix}{number}")).find(is_free)).unwrap_or_default();
    // The name is that of its nftables table too, so it has to differ from those of other clusters on the host.
    host.inspection.instance.0.map_or(base.clone(), |port| format!("{base}-{port}"))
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
