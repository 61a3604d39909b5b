//! Generates each sidecar's config from the discovered servers, and merges it with any config that the host already has.

use std::path::PathBuf;

use segue_config::{Credentials, Secret, StoreAddress};

use super::{
    Change, Cluster, access,
    discover::Visited,
    members,
    naming::Named,
    node::{Login, Server},
    trust::Trust,
};
use crate::{
    Error,
    init::{self, Access, Context, Member, Node},
};

pub fn plan(hosts: &[Named], cluster: &Cluster, context: &Context<'_>) -> Result<init::Plan, Error> {
    let servers: Vec<_> = hosts.iter().filter_map(|named| named.host.server()).collect();
    let first = servers.first().ok_or_else(|| Error::failed("no host has a server"))?;
    check_single(hosts, &servers)?;

    let mut nodes = Vec::new();
    let mut members = Vec::new();
    for named in hosts {
        let instance = named.host.inspection.instance;
        let Some(server) = named.host.server() else {
            members.push(Member {
                instance,
                ..Member::witness(named.id.clone(), named.address.clone(), named.ports)
            });
            continue;
        };
        let node = node_of(named, server)?;
        members.push(Member {
            addresses: addresses_of(&named.address, hosts),
            user: Some(server.user.clone()),
            instance,
            has_neighbours: !server.others.is_empty(),
            ..Member::of(&node, named.ports)
        });
        nodes.push(node);
    }
    let access = Access {
        credentials: first.login.clone().map(credentials),
        manager_password: servers.iter().find_map(|server| server.manager_password.clone()).map(Secret::new),
        keys: None,
        has_own_keys: !first.tls_files.is_empty(),
    };
    init::Plan::for_deployment(nodes, members, access, cluster.program.as_deref(), context)
}

/// Rejects unsupported single-server layouts: one with a witness, a one-node cluster, or a server that was deployed standalone
/// and has since gained a replica.
fn check_single(hosts: &[Named], servers: &[&Server]) -> Result<(), Error> {
    match servers {
        [_] if hosts.len() > 1 => Err(Error::failed("a single server needs no witness: omit --witness")),
        [only] if only.description.has_shards => {
            Err(Error::failed("a cluster needs a replica for each master"))
        }
        [_] => Ok(()),
        _ => match hosts.iter().find(|named| named.host.members.is_single()) {
            Some(single) => Err(Error::failed(format_args!(
                "the sidecar on {} was deployed for a single server, which now has a replica: run segue remove, and deploy again",
                single.host.shell.destination.host
            ))),
            None => Ok(()),
        },
    }
}

fn node_of(Named { id, address, .. }: &Named, server: &Server) -> Result<Node, Error> {
    let store = StoreAddress::from_parts(address, &server.port.to_string())
        .ok_or_else(|| Error::failed(format_args!("{address} is not a host name or address")))?;
    Ok(Node {
        id: id.clone(),
        address: store,
        description: server.description.clone(),
        auth_clients: server.auth_clients,
    })
}

/// Returns the IP addresses that `name` resolves to on the cluster's hosts. The operator's machine may resolve it differently, or
/// not at all.
fn addresses_of(name: &str, hosts: &[Named]) -> Vec<std::net::IpAddr> {
    let neighbours = hosts.iter().flat_map(|named| &named.host.inspection.neighbours);
    neighbours
        .filter(|neighbour| neighbour.host == name)
        .flat_map(|neighbour| neighbour.ips.clone())
        .collect()
}

fn credentials(Login { username, password }: Login) -> Credentials {
    Credentials { username, password_file: PathBuf::new(), password: Secret::new(password) }
}

/// Returns the config to install on a host, and the list of changes that the deployment makes there.
pub fn config_and_changes(
    host: &Visited,
    generated: &str,
    trust: &Trust,
) -> anyhow::Result<(String, Vec<Change>)> {
    let knows_hide_keys = host.inspection.is_after_0_3;
    let Some(existing) = &host.inspection.config else {
        let config =
            if knows_hide_keys { generated.to_owned() } else { access::without_hide_keys(generated)? };
        return Ok((config, vec![Change::Install]));
    };
    let with_peers = members::add_joined(existing, generated)?;
    let protected = access::protect(&with_peers, knows_hide_keys)?;

    let mut changes = Vec::new();
    if host.upload.is_some() {
        changes.push(Change::UpdateSegue);
    }
    if with_peers != *existing {
        changes.push(Change::AddPeers);
    }
    if protected != with_peers {
        changes.push(Change::ProtectAdmin);
    }
    changes.push(if trust.includes_own { Change::RenewCertificate } else { Change::AddCa });
    Ok((protected, changes))
}
