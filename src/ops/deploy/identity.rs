//! Matches a deployment to a cluster in the local inventory, or picks a name for a new one. Several clusters may share a host.

use std::net::IpAddr;

use super::{Cluster, DeployOptions, Destination, Host, Inventory, naming::Named, parse_name};
use crate::Error;

fn all_remembered(inventory: &Inventory) -> impl Iterator<Item = Cluster> {
    inventory.names().into_iter().filter_map(|name| inventory.get(Some(&name)).ok())
}

/// Guesses which cluster in the inventory the command-line options refer to, before any host has been contacted.
pub fn by_options(options: &DeployOptions) -> Result<Option<Cluster>, Error> {
    let inventory = &options.inventory;
    let Some(host) = &options.host else { return inventory.get(options.cluster.as_deref()).map(Some) };
    if let Some(name) = &options.cluster {
        return Ok(all_remembered(inventory).find(|cluster| cluster.name == *name));
    }
    let is_meant = |node: &Host| {
        let has_host = node.ssh.host == *host || node.address == *host;
        let has_port = node.port.zip(options.port).is_none_or(|(own, wanted)| own == wanted);
        has_host && has_port
    };
    let is_named_after_host = |cluster: &Cluster| cluster.name == *host && options.port.is_none();
    Ok(all_remembered(inventory)
        .find(|cluster| cluster.hosts.iter().any(is_meant) || is_named_after_host(cluster)))
}

/// Finds the cluster in the inventory that contains one of the discovered nodes.
pub fn by_nodes(inventory: &Inventory, nodes: &[Named]) -> Option<Cluster> {
    let is_discovered = |known: &Host| nodes.iter().any(|found| is_same_node(known, found));
    all_remembered(inventory).find(|cluster| cluster.hosts.iter().any(is_discovered))
}

fn is_same_node(known: &Host, Named { address, host, .. }: &Named) -> bool {
    let is_loopback = address.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    let is_same_host =
        known.ssh.host == host.shell.destination.host || known.address == *address && !is_loopback;
    // One host may be the witness of several clusters, so a new witness identifies none.
    let is_new_witness = host.server().is_none() && host.inspection.config.is_none();
    if !is_same_host || is_new_witness {
        return false;
    }
    match known.port.zip(host.server()) {
        Some((port, server)) => port == server.port,
        None => known.instance == host.inspection.instance && known.is_witness() == host.server().is_none(),
    }
}

/// Creates the inventory entry for the cluster being deployed. It has a name, but no hosts yet.
pub fn named_cluster(
    options: &DeployOptions,
    known: Option<&Cluster>,
    first: &Destination,
) -> Result<Cluster, Error> {
    let name = match (&options.cluster, known) {
        (Some(name), _) | (None, Some(Cluster { name, .. })) => name.clone(),
        (None, None) => free_name(options, &first.host),
    };
    let program = options.program.clone().or_else(|| known?.program.clone());
    Ok(Cluster { name: parse_name(&name).map_err(Error::Invalid)?, hosts: Vec::new(), program })
}

/// Picks an unused name for a new cluster: that of its first host, with the port or a number appended if it is already taken.
fn free_name(options: &DeployOptions, host: &str) -> String {
    let taken = options.inventory.names();
    let with_port = options.port.map(|port| format!("{host}:{port}"));
    let numbered = (2..).map(|number| format!("{host}-{number}"));
    let mut candidates = [host.to_owned()].into_iter().chain(with_port).chain(numbered);
    candidates.find(|name| !taken.contains(name)).unwrap_or_default()
}
