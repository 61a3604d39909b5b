//! Learns a deployed cluster from the config of one node. This changes nothing, and works while other hosts are down.

use segue_config::{ADMIN_DEFAULT, StoreAddress};

use super::{
    DeployOptions, Destination, Host, Shell, access,
    members::{Member, Members},
    naming::instance_in,
    node::Neighbour,
    routes::Routes,
    ssh::quote,
};
use crate::{
    Error,
    init::{Instance, Ports, Questions},
};

/// Returns the nodes in a config on the first host. There are none if it has no config.
pub fn hosts(
    first: &Destination,
    options: &DeployOptions,
    questions: &dyn Questions,
) -> Result<Vec<Host>, Error> {
    let mut shell = Shell::open(first, &[], questions.is_interactive())?;
    shell.become_root(&mut None, questions)?;
    let Some(members) = read_config(&mut shell, options.port)? else { return Ok(Vec::new()) };
    let admin_port = members.admin.listen.as_ref().map_or(ADMIN_DEFAULT.port(), StoreAddress::port);
    let host = |member: &Member, ssh| Host {
        id: member.id.clone(),
        address: member.address().map_or(&*first.host, StoreAddress::host).to_owned(),
        ssh,
        admin_port: admin_port_of(member).unwrap_or(admin_port),
        instance: instance_in(&member.id, member.store.as_ref().map(StoreAddress::port)),
        port: member.store.as_ref().map(StoreAddress::port),
        number: None,
    };
    let routes = Routes::new(first.clone(), options.home.as_deref());
    let mut hosts = vec![host(&members.node, first.clone())];
    for peer in &members.peer {
        let Some(address) = peer.address().map(StoreAddress::host) else { continue };
        let names = shell.run(&format!("timeout 2 getent hosts {}", quote(address)))?.stdout;
        let names = names.split_whitespace().map(str::to_owned).collect();
        hosts.push(host(
            peer,
            routes.to(&Neighbour { host: address.to_owned(), names, ..Neighbour::default() }),
        ));
    }
    Ok(hosts)
}

/// Reads the config of the server on this port. Without a port, all sidecars of the host must belong to one cluster.
fn read_config(shell: &mut Shell, port: Option<u16>) -> Result<Option<Members>, Error> {
    let directories = shell.run("ls -d /etc/segue /etc/segue-*")?.stdout;
    let mut configs = Vec::new();
    for instance in directories.lines().filter_map(|directory| Instance::of_directory(directory.as_ref())) {
        shell.instance = instance;
        configs.extend(Some(access::installed_members(shell)?).filter(|members| !members.node.id.is_empty()));
    }
    if let Some(port) = port {
        configs.retain(|members| members.node.store.as_ref().is_some_and(|store| store.port() == port));
    }
    // The sidecars of a Redis Cluster's nodes know each other, so any of them leads to the same cluster.
    if let [first, others @ ..] = &*configs
        && !others.iter().all(|other| first.peer.iter().any(|peer| peer.id == other.node.id))
    {
        let host = &shell.destination.host;
        return Err(Error::invalid(format_args!(
            "{host} has sidecars of several clusters: select one with --store {host}:PORT"
        )));
    }
    Ok(configs.into_iter().next())
}

/// Returns the admin port of a peer that shares its host, which follows from its port in the mesh.
fn admin_port_of(member: &Member) -> Option<u16> {
    Some(Ports::with_mesh_port(member.mesh.as_ref()?.port())?.admin)
}
