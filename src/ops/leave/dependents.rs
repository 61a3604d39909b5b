//! Finds the replicas and clients that still depend on this node's sidecar.

use std::{collections::BTreeSet, net::SocketAddr};

use segue_api::{LinkStatus, Status};
use segue_base::{
    net::canonical,
    procfs::{self, TcpState},
};
use segue_config::{Config, LinkTarget};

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
/// switchover, until this node is master again.
pub(super) async fn check_fixed_address(config: &Config) -> Result<(), Error> {
    let (Some(intercept), Some(own)) = (&config.intercept, &config.node.store) else { return Ok(()) };
    let links = open_links(config).await?;
    let is_led_away = |link: &&LinkStatus| {
        let is_inbound =
            link.listen.parse().is_ok_and(|at: SocketAddr| at.port() == intercept.inbound_listen_port);
        is_inbound && link.listener.peer.as_ref().is_some_and(|peer| **peer != *config.node.id)
    };
    let led_away: Vec<_> = links.iter().filter(is_led_away).collect();
    let Some(master) = led_away.first().map(|link| escape_control(&link.listener.address)) else {
        return Ok(());
    };
    let clients = led_away.iter().map(|link| escape_control(&link.dialer.address)).collect();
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
    // A process that has been replaced keeps serving its clients, and the status of its successor doesn't list them.
    let listed: BTreeSet<_> =
        links.iter().filter_map(|link| link.dialer.address.parse().ok()).map(canonical).collect();
    let lasting = &connected & &inbound_connections(config);
    clients.extend(lasting.difference(&listed).map(ToString::to_string));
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
    let sockets = procfs::tcp_sockets(TcpState::Established).unwrap_or_default();
    sockets.iter().filter(|socket| is_inbound(socket.local)).map(|socket| canonical(socket.remote)).collect()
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
