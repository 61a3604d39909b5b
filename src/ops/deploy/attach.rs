//! Attaches to an already deployed cluster by reading one node's config. This makes no changes, and works even while other hosts
//! are down.

use segue_config::{ADMIN_DEFAULT, StoreAddress};

use super::{
    DeployOptions, Destination, Host, Shell, access,
    members::{Member, Members},
    naming::instance_in,
    node::Neighbour,
    routes::SshDestinations,
    ssh::quote,
};
use crate::{
    Error,
    init::{Instance, Ports, Questions},
};

/// Returns the nodes listed in the sidecar config on the host `first`. The result is empty if that host has no config.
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
        metrics: None,
    };
    let routes = SshDestinations::new(first.clone(), options.home.as_deref());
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

/// Reads the config of the sidecar whose server listens on `port`. If no port is given, all sidecars on the host must belong to
/// the same cluster.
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

/// Derives a peer's admin port from its mesh port. This is needed for peers that share a host, and so don't use the default
/// ports.
fn admin_port_of(member: &Member) -> Option<u16> {
    Some(Ports::with_mesh_port(member.mesh.as_ref()?.port())?.admin)
}
