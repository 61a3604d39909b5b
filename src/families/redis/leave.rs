//! Finds sidecar addresses that are still being advertised in place of a server's own. They stop working once Segue is removed,
//! so Sentinels would send clients to a dead address and be unable to fail over.

use std::net::{IpAddr, SocketAddr};

use segue_base::net;
use segue_config::{Config, Link, StoreAddress};
use segue_ops::{Error, escape_control};
use segue_store::{control::Store, driver::Manager};

use crate::connection::same_address;

/// The names of the pre-upgrade snapshot and of the directory of set-aside files, which the sample hooks leave in the server's
/// data directory.
pub const KEPT_COPIES: [&str; 2] = ["before-upgrade.rdb", "aside"];
/// The server settings that may still contain a sidecar's address, for use in messages.
pub const ADDRESS_SETTINGS: &str = "replicaof, replica-announce-* or cluster-announce-*";

/// Checks that neither this node's server nor its Sentinels still advertise a sidecar's address.
///
/// # Errors
/// The error lists each sidecar address found, with the commands that replace it.
pub async fn check_addresses(config: &Config, driver: &dyn Store) -> Result<(), Error> {
    let Some(own) = config.node.store.as_ref().filter(|_| !config.links.is_empty()) else { return Ok(()) };
    let announced = driver.setup().announced().await.map_err(Error::failed)?;
    let mut problems: Vec<_> = announced_link(config, own, &announced).into_iter().collect();
    for manager in driver.managers().find().await.map_err(Error::failed)? {
        if let Some(store) = store_behind(config, own, &manager.master).await {
            problems.push(watched_link(&manager, &store));
        }
    }
    if problems.is_empty() { Ok(()) } else { Err(Error::failed(problems.join("\n"))) }
}

/// If this node's server announces a sidecar link's address, returns instructions for fixing that. `announced` is the result of
/// [`Setup::announced`](segue_store::control::Setup::announced).
fn announced_link(config: &Config, own: &StoreAddress, announced: &[(&str, String)]) -> Option<String> {
    let listens = |port: u16| config.links.iter().filter(move |link| link.listen.port() == port);
    let own_ports = [Some(own.port()), config.node.bus_port];
    let correct = |(name, value): &(&str, String)| {
        // Through a sidecar, others see no other host than the announced one. So that stays where a port tells them apart.
        let correct = match value.parse::<u16>() {
            Ok(port) if !own_ports.contains(&Some(port)) => listens(port).next().map(|_| "0"),
            Ok(_) => None,
            Err(_) => {
                let is_named = |link: &Link| link.listen.ip().to_string() == *value && value != own.host();
                own_ports.into_iter().flatten().flat_map(listens).any(is_named).then_some(own.host())
            }
        };
        correct.map(|correct| format!("  CONFIG SET {name} {correct}\n"))
    };
    let commands: String = announced.iter().filter_map(correct).collect();
    (!commands.is_empty()).then(|| {
        let node = &config.node.id;
        format!(
            "the server of {node} announces the address of its sidecar, where nobody answers without Segue. Run this on the \
             store at {own}, and correct its config file in the same way. The last line lets a replica connect again, so that \
             its master knows the new address:\n{commands}  CLIENT KILL TYPE master"
        )
    })
}

/// If `address` belongs to a sidecar, returns the address of the server behind it.
async fn store_behind(config: &Config, own: &StoreAddress, address: &StoreAddress) -> Option<StoreAddress> {
    if same_address(own, address).await {
        return None;
    }
    for peer in &config.peers {
        if same_address(&peer.store, address).await {
            return None;
        }
        if let Some(dial) = &peer.dial
            && same_address(dial, address).await
        {
            return Some(peer.store.clone());
        }
    }
    config.links.iter().find(|link| !link.bus && link.listen.port() == address.port())?;
    let found = tokio::net::lookup_host(address.to_string()).await;
    let ips: Vec<IpAddr> = found.map(|found| found.map(|found| found.ip()).collect()).unwrap_or_default();
    // This host would send from its own address to itself.
    let is_own =
        |ip: &IpAddr| net::source_ip(SocketAddr::new(*ip, address.port())).is_ok_and(|from| from == *ip);
    if !ips.iter().any(is_own) {
        return None;
    }
    // The sidecar may reach its server at an address that others can't use.
    let is_hidden =
        own.socket_addr().is_some_and(|own| own.ip().is_loopback()) && !ips.iter().any(IpAddr::is_loopback);
    Some(if is_hidden { address.with_port(own.port()) } else { own.clone() })
}

/// Returns instructions for reconfiguring Sentinels that monitor the master at a sidecar's address.
fn watched_link(manager: &Manager, store: &StoreAddress) -> String {
    let Manager { description, group, master, .. } = manager;
    let who = escape_control(description);
    let group = escape_control(group);
    let host = store.host();
    let port = store.port();
    format!(
        "{who} know the master as {master}, which is the address of a sidecar: without Segue, they would send clients there, \
         and could not replace the master. First let every server announce its own address (on each node, segue leave prints the commands if any are needed). Then note \
         the quorum and the options that SENTINEL MASTER {group} shows, and run each of these on every Sentinel before the \
         next one. At the end, restart clients that wait for +switch-master:\n  \
         SENTINEL REMOVE {group}\n  \
         SENTINEL MONITOR {group} {host} {port} QUORUM\n  \
         SENTINEL SET {group} OPTION VALUE"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(store: &str, link: &str) -> Config {
        let text = format!(
            "[node]\nid = \"n1\"\nprotocol = \"redis\"\nstore = \"{store}\"\n\
             [[peer]]\nid = \"n2\"\nstore = \"127.0.0.1:6402\"\ndial = \"127.0.0.1:7402\"\n\
             [[link]]\nlisten = \"{link}\"\nto = \"store\"\n"
        );
        let redis: &dyn segue_core::Protocol = &segue_redis::Redis;
        Config::parse(std::path::Path::new("/etc/segue/segue.toml"), &text, &[redis.into()]).unwrap()
    }

    #[test]
    fn a_store_that_announces_its_sidecar_is_told_how_to_announce_itself() {
        let advice = |link: &str, announced: &[(&'static str, &str)]| {
            let store = "10.0.0.1:6379";
            let announced: Vec<_> =
                announced.iter().map(|(name, value)| (*name, (*value).to_owned())).collect();
            announced_link(&config(store, link), &store.parse().unwrap(), &announced).unwrap_or_default()
        };
        let (ip, port) = ("replica-announce-ip", "replica-announce-port");
        let text =
            advice("0.0.0.0:7401", &[(ip, "10.0.0.1"), (port, "7401"), ("cluster-announce-port", "7401")]);
        let commands =
            "\n  CONFIG SET replica-announce-port 0\n  CONFIG SET cluster-announce-port 0\n  CLIENT KILL";
        assert!(text.contains(commands), "{text}");
        let text = advice("10.0.0.9:6379", &[(ip, "10.0.0.9")]);
        assert!(text.contains("\n  CONFIG SET replica-announce-ip 10.0.0.1\n"), "{text}");
        for announced in [&[][..], &[(ip, "10.0.0.1")], &[(port, "6379")], &[(port, "9")]] {
            assert_eq!(advice("10.0.0.1:7401", announced), "", "{announced:?}");
        }
    }

    #[tokio::test]
    async fn the_store_behind_a_sidecar_is_found() {
        let config = config("127.0.0.1:6401", "0.0.0.0:7401");
        let own = config.node.store.clone().unwrap();
        let mut found = Vec::new();
        for port in [6401, 7401, 6402, 7402, 9] {
            let address = StoreAddress::from(SocketAddr::from(([127, 0, 0, 1], port)));
            found.push(store_behind(&config, &own, &address).await.map(|store| store.port()));
        }
        assert_eq!(found, [None, Some(6401), None, Some(6402), None]);
    }
}
