//! `segue leave`, which restores direct connections for this node's server so that its sidecar can be removed.
//!
//! 1. Check that no upgrade is in progress and that all servers run the same release.
//! 2. Check that nothing refers to a server by a sidecar's address.
//! 3. Point a replica directly at its master instead of at a sidecar, and revert if the link doesn't come up. In a sharded
//!    cluster, the servers propagate their new addresses themselves. Then persist the server's role to its config files.
//! 4. Stop intercepting new connections. Existing ones keep going through the sidecar until it exits, so no client is
//!    interrupted.
//! 5. List any replicas and clients that still connect to the sidecar, since they have to be moved first.

use std::{collections::BTreeSet, net::SocketAddr, path::Path, time::Duration};

use segue_agent::environment::host::LocalHost;
use segue_api::{LinkStatus, Status, upgrade::UpgradeStatus};
use segue_base::{
    net::canonical,
    poll::Poller,
    procfs::{self, TcpState},
};
use segue_config::{Config, LinkTarget, StoreAddress};
use segue_core::{Protocol, Release, Verdict};
use segue_intercept::{self as intercept, Plan, watch};
use segue_store::{control::Store, driver::StoreStatus};
use segue_upgrade::{status::phase_kind::PhaseKind, steps::Step};

use crate::{
    Error, Event, Progress, Servers,
    client::{self, Sidecar, typed},
    escape_control,
};

/// Timeout for a replica to start replicating directly from its master. It doesn't apply while a full sync is being loaded.
const LINK_TIME_MAX: Duration = Duration::from_secs(30);
const POLL_PERIOD: Duration = Duration::from_millis(250);
/// Maximum number of replicas or clients to list by name in a message.
const NAMES_SHOWN_MAX: usize = 16;

pub struct Report {
    /// The sidecar address that the server replicated from before it was repointed, if any.
    pub left: Option<StoreAddress>,
    /// Whether cluster bus traffic goes through this sidecar. If so, it must keep running until `segue leave` has been run on all
    /// other nodes.
    pub has_bus: bool,
}

/// Restores direct connections for this node's server. `check_addresses` is the server family's check that nothing refers to a
/// server by a sidecar's address.
///
/// # Errors
/// Segue is still needed, or the direct link could not be established. In that case, the server keeps replicating as before.
pub async fn run(
    config: &Config,
    accepts_full_sync: bool,
    servers: &Servers,
    check_addresses: impl AsyncFn(&Config, &dyn Store) -> Result<(), Error>,
    progress: &Progress,
) -> Result<Report, Error> {
    let left_over = check_no_upgrade(config).await?;
    let mut report = Report { left: None, has_bus: config.links.iter().any(|link| link.bus) };
    if let Some(driver) = (servers.driver)(config)? {
        check_releases(config, servers, &*driver).await?;
        check_addresses(config, &*driver).await?;
        if left_over == LeftOver::Switchover {
            end_switchover(&*driver).await?;
        }
        // In a sharded cluster, the servers repoint their replicas themselves.
        if !report.has_bus {
            report.left = leave_sidecars(config, &*driver, accepts_full_sync, progress).await?;
        }
        if let Some(upkeep) =
            driver.setup().upkeep().filter(|_| config.upgrade.is_some() || report.left.is_some())
            && let Err(why) =
                segue_agent::steps::upkeep::finish(&LocalHost::default(), config, upkeep, 0).await
        {
            progress(Event::Step(format!(
                "the server may come back in another role when it restarts: {why}"
            )));
        }
    }
    if let Some(plan) = Plan::of(config) {
        check_fixed_address(config).await?;
        watch::withdraw(&plan, &config.state.dir, || intercept::release(&plan)).map_err(Error::failed)?;
        let step =
            "new connections are no longer intercepted; existing connections use the sidecar until it ends";
        progress(Event::Step(step.to_owned()));
    }
    check_dependents(config, progress).await?;
    Ok(report)
}

/// Checks that this node no longer needs its sidecar, without changing anything. The Segue packages run this before they are
/// uninstalled.
///
/// # Errors
/// Segue is still needed. The message gives the reason and the `segue leave` command to run.
pub async fn check(
    config: &Config,
    file: &Path,
    servers: &Servers,
    progress: &Progress,
) -> Result<(), Error> {
    still_needed(config, servers, progress).await.map_err(|error| {
        Error::failed(format_args!(
            "{error}\n{} still needs its sidecar; link its server directly first: segue leave --config {}",
            config.node.id,
            file.display()
        ))
    })
}

async fn still_needed(config: &Config, servers: &Servers, progress: &Progress) -> Result<(), Error> {
    // Without its sidecar, a node has no links between different releases that could break.
    let is_running =
        client::get(&Sidecar::of_config(config.admin.clone().into()), "/v1/status").await.is_ok();
    if is_running {
        check_no_upgrade(config).await?;
    }
    if config.intercept.is_some() && watch::wanted(&config.state.dir).is_some() {
        return Err(Error::failed("the kernel still redirects the connections of this node to the sidecar"));
    }
    if let Some(driver) = (servers.driver)(config)? {
        if is_running {
            check_releases(config, servers, &*driver).await?;
        }
        let own = match driver.status().await {
            Ok(own) => own,
            Err(error) if is_running => return Err(Error::failed(error)),
            Err(_) => return Ok(()),
        };
        let followed = own.follows.filter(|_| !own.is_master);
        if let Some(followed) = followed
            .filter(|followed| config.peer_at(followed).is_some_and(|master| master.store != *followed))
        {
            return Err(Error::failed(format_args!("the server replicates through {followed}, a sidecar")));
        }
    }
    check_dependents(config, progress).await
}

/// What remains of an upgrade that can't be finished.
#[derive(PartialEq, Eq)]
enum LeftOver {
    Nothing,
    Switchover,
}

/// Lifts the pause that an abandoned switchover may have left on the remaining server, which the operator must have made master.
async fn end_switchover(driver: &dyn Store) -> Result<(), Error> {
    if !driver.status().await.map_err(Error::failed)?.is_master {
        let command =
            driver.setup().promotion_command().map(|command| format!(" ({command})")).unwrap_or_default();
        return Err(Error::failed(format_args!(
            "a switchover was interrupted: make this server the master{command}, and try again"
        )));
    }
    driver.promote().await.map_err(Error::failed)
}

/// Checks that the last upgrade has finished. While one is running, the sidecars would point the servers back at their links.
async fn check_no_upgrade(config: &Config) -> Result<LeftOver, Error> {
    if config.mesh.is_none() && config.etcd.is_none() {
        return Ok(LeftOver::Nothing);
    }
    let admin = Sidecar::of_config(config.admin.clone().into());
    let response = client::get_when_joined(&admin, "/v1/upgrade").await.map_err(|error| {
        let hint =
            "only the sidecar knows whether an upgrade is over, so it has to run until the server has left";
        Error::failed(format_args!("{error}; {hint}"))
    })?;
    let status: UpgradeStatus = typed(response)?;
    let Some(open) = status.transaction.as_ref().filter(|transaction| !transaction.over) else {
        return Ok(LeftOver::Nothing);
    };
    // By removing the partner from the config, the operator has declared it lost.
    let is_listed = |partner: &str| {
        config.mesh.iter().flat_map(|mesh| &mesh.members).any(|member| *member.id == *partner)
    };
    if lost_partner(&status).is_some_and(|partner| !is_listed(partner)) {
        let is_switching = open.pending.iter().any(|pending| pending.step == Step::MoveMaster.label());
        return Ok(if is_switching { LeftOver::Switchover } else { LeftOver::Nothing });
    }
    let remedy = match PhaseKind::of(&open.phase) {
        _ if open.paused.is_some() => "it is paused, and segue upgrade explain shows how to continue",
        _ if status.nodes.iter().any(|node| !node.reachable) => {
            "a node doesn't answer, and segue upgrade explain shows how to continue"
        }
        PhaseKind::Upgraded => "complete it with segue upgrade finalize or rollback",
        PhaseKind::Finalizing | PhaseKind::RollingBack => {
            "wait for its end with segue upgrade status --watch"
        }
        _ => "wait until all nodes are upgraded, or run segue upgrade rollback",
    };
    Err(Error::failed(format_args!(
        "upgrade {} is not over ({}): {remedy}",
        open.id,
        escape_control(&open.phase)
    )))
}

/// Returns the other member of a mesh of two, if it doesn't answer. Nothing can be agreed without it, not even to drop it.
#[must_use]
pub fn lost_partner(status: &UpgradeStatus) -> Option<&str> {
    let pair @ [_, _] = &*status.mesh.members else { return None };
    pair.iter()
        .find(|member| member.votes && !member.reachable && member.id != status.node)
        .map(|member| &*member.id)
}

/// Explains how to get out of a mesh of two once `partner` is lost.
#[must_use]
pub fn way_out_without(partner: &str) -> String {
    format!(
        "If {partner} is gone for good, make the remaining server a master, and run segue remove --skip {partner}; without segue deploy, \
         delete that [[peer]] and run segue leave. The server keeps its current release, and an open upgrade can't be rolled back afterwards"
    )
}

/// Checks that all servers run the same release, and so can replicate without translation.
async fn check_releases(config: &Config, servers: &Servers, driver: &dyn Store) -> Result<(), Error> {
    let Some(protocol) = servers.protocol.as_deref() else { return Ok(()) };
    let own = driver.status().await.map_err(Error::failed)?;
    for peer in &config.peers {
        let status = driver.status_of(&peer.store).await.map_err(|error| {
            Error::failed(format_args!(
                "the server of {} can't be queried for its release: {error}; start it, or remove its [[peer]] if it is gone",
                peer.id
            ))
        })?;
        if !understand_each_other(protocol, &own, &status) {
            return Err(Error::failed(format_args!(
                "{} runs {} {} and {} runs {} {}: their link needs Segue until all nodes run one release",
                config.node.id, own.store, own.version, peer.id, status.store, status.version
            )));
        }
    }
    Ok(())
}

fn understand_each_other(protocol: &dyn Protocol, one: &StoreStatus, other: &StoreStatus) -> bool {
    let release = |status: &StoreStatus| protocol.recognize(&status.store, &status.version);
    let passes = |from: &Release, to: &Release| protocol.verdict(from, to) == Verdict::Same;
    let is_same_version = (&one.store, &one.version) == (&other.store, &other.version);
    is_same_version
        || protocol.releases().is_empty()
        || release(one).zip(release(other)).is_some_and(|(one, other)| {
            one.short() == other.short() && passes(&one, &other) && passes(&other, &one)
        })
}

/// If this node's server replicates through a sidecar, points it directly at its master. Returns the previous address.
async fn leave_sidecars(
    config: &Config,
    driver: &dyn Store,
    accepts_full_sync: bool,
    progress: &Progress,
) -> Result<Option<StoreAddress>, Error> {
    let node = &config.node.id;
    let own = driver.status().await.map_err(Error::failed)?;
    let Some(followed) = own.follows.as_ref().filter(|_| !own.is_master) else { return Ok(None) };
    if !own.link_up {
        return Err(Error::failed(format_args!(
            "the server of {node} is not connected to its master at {followed}; wait until it is, then leave"
        )));
    }
    let master = config.peer_at(followed).ok_or_else(|| {
        Error::failed(format_args!(
            "the server of {node} replicates from {followed}, which is neither a server nor a dial address in the config; \
             point it at its master yourself, or wait for a failover if that host is gone"
        ))
    })?;
    let master_status = driver.status_of(&master.store).await.map_err(Error::failed)?;
    // A translated stream is counted by a replication ID that the master does not know.
    if !own.position().shares_history(&master_status.position()) && !accepts_full_sync {
        return Err(Error::failed(format_args!(
            "the server of {node} counts a translated stream by a replication ID of its own, so that it needs a full sync \
             from {}: repeat this at a quiet time with --full-sync",
            master.id
        )));
    }
    if *followed == master.store {
        return Ok(None);
    }
    driver.follow(&master.store).await.map_err(Error::failed)?;
    if let Err(why) = wait_until_linked(driver, &master.store).await {
        let returned = driver.follow(followed).await;
        let outcome = returned
            .map_or_else(|error| error.to_string(), |_| format!("it replicates from {followed} again"));
        return Err(Error::failed(format_args!(
            "the server of {node} could not replicate from {} directly: {why}; {outcome}",
            master.store
        )));
    }
    progress(Event::Step(format!(
        "{node} replicates from {} directly, and no longer through {followed}",
        master.store
    )));
    Ok(Some(followed.clone()))
}

/// Waits until this node's server has a working replication link to `master`.
async fn wait_until_linked(driver: &dyn Store, master: &StoreAddress) -> Result<(), String> {
    let mut poller = Poller::new(LINK_TIME_MAX, POLL_PERIOD);
    loop {
        let why = match driver.status().await {
            Ok(own) if own.link_up && own.follows.as_ref() == Some(master) => return Ok(()),
            Ok(own) if own.loading => {
                poller.restart();
                String::new()
            }
            Ok(_) => "its link does not come up; see the server's log".to_owned(),
            Err(error) => error.to_string(),
        };
        if !poller.again().await {
            return Err(why);
        }
    }
}

/// Returns the open links of this node's sidecar, or an empty list if it isn't running.
async fn open_links(config: &Config) -> Result<Vec<LinkStatus>, Error> {
    let admin = Sidecar::of_config(config.admin.clone().into());
    let Ok(response) = client::get(&admin, "/v1/status").await else { return Ok(Vec::new()) };
    Ok(typed::<Status>(response)?.links)
}

/// Checks that the sidecar isn't forwarding any clients from this node's address to another node's server. It does so after a
/// switchover, until this node is master again.
async fn check_fixed_address(config: &Config) -> Result<(), Error> {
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
async fn check_dependents(config: &Config, progress: &Progress) -> Result<(), Error> {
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
    use segue_redis::Redis;

    use super::*;

    fn parse(text: &str) -> Config {
        let redis: &dyn Protocol = &Redis;
        Config::parse(Path::new("/etc/segue/segue.toml"), text, &[redis.into()]).unwrap()
    }

    fn config() -> Config {
        let text = "[node]\nid = \"n1\"\nprotocol = \"redis\"\nstore = \"127.0.0.1:6401\"\n\
            [[peer]]\nid = \"n2\"\nstore = \"127.0.0.1:6402\"\ndial = \"127.0.0.1:7402\"\n\
            [[peer]]\nid = \"n3\"\nstore = \"127.0.0.1:6403\"\n\
            [[link]]\nlisten = \"127.0.0.1:7401\"\nto = \"store\"\n\
            [[link]]\nlisten = \"127.0.0.1:7413\"\nto = \"n3\"\n\
            [[link]]\nlisten = \"127.0.0.1:7400\"\nto = \"master\"\n";
        parse(text)
    }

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

    #[test]
    fn the_master_behind_an_address_is_found() {
        let config = config();
        let found = |port: u16| {
            let address = std::net::SocketAddr::from(([127, 0, 0, 1], port));
            config.peer_at(&address.into()).map(|peer| peer.id.to_string())
        };
        assert_eq!(
            [6402, 7402, 7413].map(found).each_ref().map(Option::as_deref),
            [Some("n2"), Some("n2"), Some("n3")]
        );
        assert_eq!((found(7401), found(9)), (None, None));
    }

    #[test]
    fn stores_of_different_releases_still_need_segue() {
        let do_they = |one: &str, other: &str| {
            understand_each_other(&Redis, &StoreStatus::linked(one), &StoreStatus::linked(other))
        };
        assert!(do_they("8.0.6", "8.0.6") && do_they("7.2.4", "7.2.5") && do_they("99.1.0", "99.1.0"));
        assert!(!do_they("7.2.4", "7.0.15") && !do_they("8.0.6", "8.2.3") && !do_they("99.1.0", "8.0.6"));
    }
}
