//! Finds the replicas and clients that still depend on this node's sidecar.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
};

use segue_api::{LinkStatus, Status};
use segue_base::{
    net::{canonical, is_own_ip, listening},
    procfs::{self, TcpState},
};
use segue_config::{Config, LinkTarget, StoreAddress};
use segue_intercept::{fixed_address, replicas};
use tokio::net::lookup_host;

use crate::{
    Error, Event, Progress,
    client::{self, Sidecar, typed},
    escape_control,
};

/// Maximum number of replicas or clients to list by name in a message.
const NAMES_SHOWN_MAX: usize = 16;

/// Returns the open links of this node's sidecar, or an empty list if it isn't running.
async fn open_links(config: &Config) -> Result<Vec<LinkStatus>, Error> {
    let admin = Sidecar::of_config(config.admin.clone().into());
    let Ok(response) = client::get(&admin, "/v1/status").await else { return Ok(Vec::new()) };
    Ok(typed::<Status>(response)?.links)
}

/// Checks that the sidecar isn't forwarding any clients from this node's address to another node's server. It does so after a
/// switchover, until this node is master again. `followed` is the master of this node's server, if that is a replica.
pub(super) async fn check_fixed_address(
    config: &Config,
    followed: Option<&StoreAddress>,
) -> Result<(), Error> {
    let (Some(intercept), Some(own)) = (&config.intercept, &config.node.store) else { return Ok(()) };
    let links = open_links(config).await?;
    let is_led_away = |link: &&LinkStatus| {
        let is_inbound =
            link.listen.parse().is_ok_and(|at: SocketAddr| at.port() == intercept.inbound_listen_port);
        is_inbound && link.listener.peer.as_ref().is_some_and(|peer| **peer != *config.node.id)
    };
    let led_away: Vec<_> = links.iter().filter(is_led_away).collect();
    let mut clients: BTreeSet<_> = led_away.iter().map(|link| escape_control(&link.dialer.address)).collect();
    if followed.is_some() {
        clients.extend(unlisted(&links, fixed_address_connections(config).await));
    }
    let listed_master = led_away.first().map(|link| link.listener.address.clone());
    let Some(master) = listed_master.or_else(|| followed.map(ToString::to_string)) else { return Ok(()) };
    if clients.is_empty() {
        return Ok(());
    }
    let master = escape_control(&master);
    Err(Error::failed(format_args!(
        "these clients reach the master {master} by the address of {}: {}; point them at the master, or move the role back \
         by running this as root on the master's host: segue hand-over --config FILE --to {own}, with the config file \
         of the sidecar there",
        config.node.id,
        list(&clients)
    )))
}

/// Checks that no replicas or clients still connect through this node's sidecar. Intercepted connections are only reported,
/// because they already use the server's real address and will reach it directly when they reconnect.
pub(super) async fn check_dependents(config: &Config, progress: &Progress) -> Result<(), Error> {
    let connected = inbound_connections(config);
    let links = open_links(config).await?;
    let Dependents { replicas, mut clients, buses, intercepted } = Dependents::of(config, &links);
    let lasting = &connected & &inbound_connections(config);
    clients.extend(unlisted(&links, lasting));
    if !intercepted.is_empty() {
        progress(Event::Step(format!(
            "these are disconnected when the sidecar ends, and then connect directly: {}",
            list(&intercepted)
        )));
    }
    let node = &config.node.id;
    let mut left = Vec::new();
    if !replicas.is_empty() {
        left.push(format!(
            "these still replicate through the sidecar of {node}: {}; run segue leave on their nodes first, then here again",
            list(&replicas)
        ));
    }
    if !clients.is_empty() {
        left.push(format!(
            "these clients still connect through the sidecar of {node}: {}; let them connect to the servers themselves, then \
             run segue leave here again",
            list(&clients)
        ));
    }
    if !buses.is_empty() {
        left.push(format!(
            "these nodes of the cluster still connect through the sidecar of {node}: {}; they need some seconds to learn the \
             new address of a server, so run segue leave again",
            list(&buses)
        ));
    }
    if left.is_empty() { Ok(()) } else { Err(Error::failed(left.join("\n"))) }
}

/// Returns the remote addresses of the connections to this node's links to its server or the master, according to the kernel.
fn inbound_connections(config: &Config) -> BTreeSet<SocketAddr> {
    let is_inbound = |local: SocketAddr| {
        config.links.iter().any(|link| {
            let has_address = link.listen.ip().is_unspecified() || link.listen.ip() == local.ip();
            has_address
                && link.listen.port() == local.port()
                && matches!(link.to, LinkTarget::Store | LinkTarget::Master)
        })
    };
    connections_to(is_inbound)
}

/// Returns the remote addresses of the clients of the fixed address while it is served, according to the kernel.
async fn fixed_address_connections(config: &Config) -> BTreeSet<SocketAddr> {
    let served = fixed_address::addresses(config);
    if served.is_empty() {
        return BTreeSet::new();
    }
    let mut server_hosts = replicas::remembered(config);
    for peer in &config.peers {
        let resolved = lookup_host((peer.store.host(), peer.store.port())).await;
        server_hosts.extend(resolved.into_iter().flatten().map(|address| address.ip()));
    }
    let reaches_own_server = |ip: IpAddr| {
        let mut ranges = config.intercept.iter().flat_map(|table| table.include.iter().chain(&table.exclude));
        ip.is_loopback()
            || is_own_ip(ip)
            || server_hosts.contains(&ip)
            || ranges.any(|range| range.contains(ip))
    };
    // With tproxy, the sidecar's socket has the address that was dialed.
    let mut clients =
        connections_to(|local| served.iter().any(|address| listening::accepts(*address, local)));
    clients.retain(|client| !reaches_own_server(client.ip()));
    clients
}

/// Returns the connections that are missing from `links`. A process that has been replaced keeps serving its clients, and the status
/// of its successor doesn't list them.
fn unlisted(links: &[LinkStatus], mut connections: BTreeSet<SocketAddr>) -> Vec<String> {
    for dialer in links.iter().filter_map(|link| link.dialer.address.parse().ok()) {
        connections.remove(&canonical(dialer));
    }
    connections.iter().map(ToString::to_string).collect()
}

fn connections_to(is_wanted: impl Fn(SocketAddr) -> bool) -> BTreeSet<SocketAddr> {
    let sockets = procfs::tcp_sockets(TcpState::Established).unwrap_or_default();
    sockets.iter().filter(|socket| is_wanted(socket.local)).map(|socket| canonical(socket.remote)).collect()
}

/// The peers that are connected through this node's sidecar, grouped by type of connection.
#[derive(Debug, Default, PartialEq, Eq)]
struct Dependents {
    replicas: BTreeSet<String>,
    clients: BTreeSet<String>,
    buses: BTreeSet<String>,
    intercepted: BTreeSet<String>,
}

impl Dependents {
    fn of(config: &Config, links: &[LinkStatus]) -> Self {
        let mut found = Self::default();
        for link in links {
            let Ok(listen) = link.listen.parse::<SocketAddr>() else { continue };
            let configured = config.links.iter().find(|configured| configured.listen == listen);
            let is_intercepted =
                config.intercept.as_ref().is_some_and(|table| table.inbound_listen_port == listen.port());
            let group = match (configured.map(|link| &link.to), &*link.verdict) {
                (Some(LinkTarget::Store), _) if link.bus => &mut found.buses,
                (Some(LinkTarget::Store | LinkTarget::Master), "same" | "rewrite") => &mut found.replicas,
                // A client that has only logged in could still be a replica.
                (Some(LinkTarget::Store | LinkTarget::Master), "client" | "handshake") => &mut found.clients,
                (None, "same" | "rewrite" | "client" | "handshake") if is_intercepted => {
                    &mut found.intercepted
                }
                _ => continue,
            };
            group.insert(escape_control(link.dialer.peer.as_ref().unwrap_or(&link.dialer.address)));
        }
        found
    }
}

fn list(names: &BTreeSet<String>) -> String {
    let shown: Vec<_> = names.iter().take(NAMES_SHOWN_MAX).map(String::as_str).collect();
    let more = names.len().saturating_sub(NAMES_SHOWN_MAX);
    shown.join(", ") + &if more > 0 { format!(" and {more} more (segue status)") } else { String::new() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::leave::tests::{config, parse};

    fn link(listen: &str, peer: Option<&str>, verdict: &str) -> LinkStatus {
        let end = |peer, address| serde_json::json!({ "peer": peer, "address": address });
        serde_json::from_value(serde_json::json!({
            "id": 1, "listen": listen, "dialer": end(peer, "10.0.0.7:4000"), "listener": end(None, "127.0.0.1:6401"),
            "bus": false, "verdict": verdict, "bytes_from_dialer": 0, "bytes_from_listener": 0,
            "messages_rewritten": 0, "losses": 0, "offset_shift_bytes": 0, "held_bytes": 0, "age_s": 1,
        }))
        .unwrap()
    }

    #[test]
    fn replicas_and_clients_of_the_sidecar_are_found() {
        let links = [
            link("127.0.0.1:7401", Some("n2"), "rewrite"),
            link("127.0.0.1:7413", None, "same"),
            link("127.0.0.1:7400", None, "handshake"),
        ];
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let found = Dependents::of(&config(), &links);
        let expected = Dependents {
            replicas: names(&["n2"]),
            clients: names(&["10.0.0.7:4000"]),
            ..Dependents::default()
        };
        assert_eq!(found, expected);

        let intercepting = parse(
            "[node]\nid = \"n1\"\nprotocol = \"redis\"\nstore = \"10.0.0.1:6379\"\n\
             [[peer]]\nid = \"n2\"\nstore = \"10.0.0.2:6379\"\n[intercept]\nmode = \"tproxy\"\non_failure = \"open\"\nstore_user = \"redis\"\n",
        );
        let links = [
            link("0.0.0.0:15001", Some("n2"), "same"),
            link("[::]:15001", None, "client"),
            link("127.0.0.1:15002", None, "same"),
        ];
        let expected = Dependents { intercepted: names(&["10.0.0.7:4000", "n2"]), ..Dependents::default() };
        assert_eq!(Dependents::of(&intercepting, &links), expected);
    }

    #[test]
    fn of_many_names_only_some_are_listed() {
        let names: BTreeSet<_> = (10..30).map(|number| number.to_string()).collect();
        let text = list(&names);
        assert!(text.starts_with("10, 11, ") && text.ends_with(", 25 and 4 more (segue status)"), "{text}");
    }
}
