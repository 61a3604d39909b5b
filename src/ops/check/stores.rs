//! Checks all servers by connecting the way an upgrade would: from this node, with the credentials and TLS settings in its
//! config.

use std::{collections::HashMap, time::Duration};

use futures_util::future::join_all;
use segue_agent::{
    checks::{self, CORRECT_IT, list},
    fixed_address,
};
use segue_base::net;
use segue_config::{Config, Credentials, Peer, StoreAddress, intercept::InterceptMode};
use segue_core::{PeerName, Release, Verdict};
use segue_store::{
    control::Store,
    driver::{ClusterDriver, ClusterLimits, ClusterNode, DriverError, Shard, StoreStatus, Survey},
    family::Wording,
};

use super::{
    findings::{Findings, Outcome},
    layout::{Layout, Seen},
    start,
};
use crate::{Error, Servers};

/// Maximum clock skew between two hosts before it is reported. Skew makes logs hard to correlate, and makes the hosts disagree on
/// when certificates are valid.
const CLOCK_DIFFERENCE_MS_MAX: u64 = 10_000;

const DIAL_TIME_MAX: Duration = Duration::from_secs(3);
/// Number of attempts at the cluster health check. Retries are needed because a cluster is briefly unstable after every change.
const CLUSTER_TRIES_MAX: u32 = 4;
const CLUSTER_RETRY_PERIOD: Duration = Duration::from_secs(1);

struct Server<'a> {
    node: &'a str,
    address: &'a StoreAddress,
    credentials: Option<&'a Credentials>,
    /// The config table that defines the server, for use in messages.
    table: String,
}

pub async fn check(
    config: &Config,
    servers: &Servers,
    to: Option<&Release>,
    findings: &mut Findings,
) -> Result<Layout, Error> {
    let wording = &servers.wording;
    let (Some(driver), Some(own)) = ((servers.driver)(config)?, &config.node.store) else {
        return Ok(Layout::default());
    };
    let own = Server {
        node: &config.node.id,
        address: own,
        credentials: config.node.credentials.as_ref(),
        table: "[node]".to_owned(),
    };
    let peers = config.peers.iter().map(|peer| Server {
        node: &peer.id,
        address: &peer.store,
        credentials: peer.credentials.as_ref(),
        table: format!("[[peer]] {}", peer.id),
    });
    let mut run_ids = HashMap::new();
    let stores: Vec<_> = std::iter::once(own).chain(peers).collect();
    let statuses = join_all(stores.iter().map(|store| driver.status_of(store.address))).await;
    let answered =
        stores.iter().zip(&statuses).filter_map(|(store, status)| Some((store, status.as_ref().ok()?)));
    let seen: Vec<_> = answered.map(|(store, status)| seen(config, servers, store, status)).collect();
    let masters: Vec<_> =
        seen.iter().filter(|server| server.is_master).map(|server| server.node.to_string()).collect();
    let is_complete = statuses.iter().all(Result::is_ok);
    let is_own_up = statuses.first().is_some_and(Result::is_ok);
    let mut is_watched = false;
    for (store, status) in stores.into_iter().zip(statuses) {
        match status {
            Ok(status) => {
                check_status(servers, &store, &status, &seen, findings);
                run_ids.insert(store.address, status.run_id);
                is_watched |= check_survey(config, &*driver, &store, wording, findings).await;
            }
            Err(error) => {
                let remedy = format!("check username, password_file and tls in {}", store.table);
                match net::dial(&store.address.to_string(), DIAL_TIME_MAX).await {
                    Ok(_) => findings.failed(&list::STORE, store.node, error, remedy),
                    Err(error) => {
                        let port = filtered_port(config, store.address);
                        findings.unreachable(
                            &list::STORE,
                            (store.node, "server"),
                            (store.address, port),
                            &error,
                        );
                    }
                }
            }
        }
    }
    check_dials(config, servers, &run_ids, findings).await?;
    check_buses(config, findings).await;
    if let Some(to) = to {
        start::check_releases(config, &seen, to, findings);
    }
    let shards = if is_own_up { check_cluster(config, &*driver, is_complete, findings).await } else { None };
    let layout = Layout { seen, shards, is_watched };
    if layout.shards.is_some() {
        return Ok(layout);
    }
    start::check_missing_dials(config, findings);
    check_ways_to_master(config, is_watched, wording, findings);
    // Only its own server can show that this node belongs to no cluster with several masters.
    if is_own_up {
        check_masters(config, &*driver, &masters, is_complete, findings);
    }
    if is_complete && masters.len() == 1 {
        start::check_master(config, &layout, to, findings);
    }
    Ok(layout)
}

fn seen(config: &Config, servers: &Servers, store: &Server<'_>, status: &StoreStatus) -> Seen {
    let release =
        servers.protocol.as_deref().and_then(|protocol| protocol.recognize(&status.store, &status.version));
    // A loopback address means something else on each host.
    let is_on_own_host = store.address.is_loopback() || *store.node == *config.node.id;
    let source = status
        .follows
        .as_ref()
        .filter(|source| is_on_own_host || !source.is_loopback())
        .and_then(|source| segue_agent::node_at(config, source));
    Seen { node: store.node.into(), release, is_master: status.is_master, is_linked: status.link_up, source }
}

/// Returns the destination port that a peer's firewall sees for connections to `address`. In `redirect` mode, the port is
/// rewritten before the filter rules run.
fn filtered_port(config: &Config, address: &StoreAddress) -> u16 {
    let redirecting = config.intercept.as_ref().filter(|intercept| intercept.mode == InterceptMode::Redirect);
    let is_installed = !checks::lacks_rules(config);
    redirecting.filter(|_| is_installed).map_or(address.port(), |intercept| intercept.inbound_listen_port)
}

/// Checks connectivity to each intercepted cluster bus. The servers' existing bus links don't prove that a new connection would
/// get through.
async fn check_buses(config: &Config, findings: &mut Findings) {
    if config.intercept.as_ref().is_none_or(|intercept| intercept.inbound_bus_ports.is_empty()) {
        return;
    }
    for peer in &config.peers {
        let Some(bus) = peer.bus_port.map(|port| peer.store.with_port(port)) else { continue };
        match net::dial(&bus.to_string(), DIAL_TIME_MAX).await {
            Ok(_) => findings.ok(&list::BUS, &peer.id, format_args!("{bus} answers")),
            Err(error) => findings.unreachable(
                &list::BUS,
                (&peer.id, "server"),
                (&bus, filtered_port(config, &bus)),
                &error,
            ),
        }
    }
}

/// Checks that each peer's `dial` address leads to that peer's server. `run_ids` holds the run IDs of the servers that responded.
async fn check_dials(
    config: &Config,
    servers: &Servers,
    run_ids: &HashMap<&StoreAddress, Option<String>>,
    findings: &mut Findings,
) -> Result<(), Error> {
    // The sidecar passes the login on to the server.
    let dialled =
        |peer: &Peer| Peer { store: peer.dial.clone().unwrap_or(peer.store.clone()), ..peer.clone() };
    let through_links = Config { peers: config.peers.iter().map(dialled).collect(), ..config.clone() };
    let Some(driver) = (servers.driver)(&through_links)? else { return Ok(()) };
    for peer in &config.peers {
        let Some(dial) = peer.dial.as_ref().filter(|dial| **dial != peer.store) else { continue };
        let id = &*peer.id;
        let problem = if let Err(error) = net::dial(&dial.to_string(), DIAL_TIME_MAX).await {
            Some(format!(
                "{dial}, from which this server replicates while {id} is master, can't be reached: {error}"
            ))
        } else if config.tls.is_some() {
            // Only the config of the peer tells whether its link uses TLS.
            None
        } else {
            match driver.status_of(dial).await {
                Err(error) if !run_ids.contains_key(&peer.store) => {
                    findings.unchecked(
                        &list::DIAL,
                        id,
                        Outcome::Note,
                        error,
                        "check again once its server answers",
                    );
                    continue;
                }
                Err(error) => Some(format!("no server answers through the sidecar of {id}: {error}")),
                Ok(status) => {
                    let expected = run_ids.get(&peer.store).and_then(Option::as_ref);
                    let is_other = expected.zip(status.run_id).is_some_and(|(own, found)| *own != found);
                    is_other.then(|| {
                        format!("{dial} leads to another server than the one of {id} at {}", peer.store)
                    })
                }
            }
        };
        let remedy = format!(
            "start the sidecar of {id}, let this host reach it, and set dial in [[peer]] {id} to its [[link]] with to = \"store\""
        );
        findings.result(&list::DIAL, id, problem, &format!("{dial} leads to the server of {id}"), &remedy);
    }
    Ok(())
}

/// Checks the shards the same way an upgrade's preflight does, and returns them. Returns `None` if this node's server is not part of
/// a sharded cluster.
async fn check_cluster(
    config: &Config,
    driver: &dyn Store,
    is_complete: bool,
    findings: &mut Findings,
) -> Option<Vec<Shard>> {
    // By its status, the driver learns whether this node's server is one.
    let (Some(cluster), Ok(_), Some(own)) = (driver.cluster(), driver.status().await, &config.node.store)
    else {
        return None;
    };
    let peers = config.peers.iter().map(|peer| (peer.id.clone(), peer.store.clone()));
    let nodes: Vec<ClusterNode> = [(config.node.id.clone(), own.clone())].into_iter().chain(peers).collect();
    let lag_bytes_max = config.upgrade.as_ref().map_or(u64::MAX, |upgrade| upgrade.lag_bytes_max);
    let mut tries = 1;
    let found = loop {
        match try_cluster(cluster, &nodes, lag_bytes_max).await {
            Err(_) if tries < CLUSTER_TRIES_MAX => tries += 1,
            found => break found,
        }
        tokio::time::sleep(CLUSTER_RETRY_PERIOD).await;
    };
    let node = &*config.node.id;
    match found {
        Ok(shards) if shards.is_empty() => return None,
        Ok(shards) => {
            findings.ok(
                &list::SHARDS,
                node,
                format_args!("the cluster is healthy; number of shards: {}", shards.len()),
            );
            return Some(shards);
        }
        Err(why) if !is_complete => {
            findings.unchecked(&list::SHARDS, node, Outcome::Note, why, "check again once all servers answer")
        }
        Err(why) => findings.failed(&list::SHARDS, node, why, CORRECT_IT),
    }
    Some(cluster.shards(&nodes).await.unwrap_or_default())
}

/// Checks the cluster's health once, and returns its shards, or none if the deployment is not sharded.
async fn try_cluster(
    cluster: &dyn ClusterDriver,
    nodes: &[ClusterNode],
    lag_bytes_max: u64,
) -> Result<Vec<Shard>, String> {
    let shards = cluster.shards(nodes).await.map_err(|error| error.to_string())?;
    if shards.is_empty() {
        return Ok(shards);
    }
    let limits = ClusterLimits { nodes: nodes.len(), away: 0, lag_bytes_max };
    cluster.check(nodes, limits).await.map_err(|error| error.to_string())?;
    let is_placed =
        |name: &PeerName| shards.iter().any(|shard| shard.master == *name || shard.replicas.contains(name));
    match nodes.iter().find(|(name, _)| !is_placed(name)) {
        Some((outside, _)) => Err(format!("{outside} belongs to no shard: {}", cluster.join_remedy())),
        None => Ok(shards),
    }
}

fn check_status(
    servers: &Servers,
    store: &Server<'_>,
    status: &StoreStatus,
    all: &[Seen],
    findings: &mut Findings,
) {
    let protocol = servers.protocol.as_deref();
    let release = protocol.and_then(|protocol| protocol.recognize(&status.store, &status.version));
    let name =
        release.as_ref().map_or_else(|| format!("{} {}", status.store, status.version), ToString::to_string);
    let role = match &status.follows {
        _ if status.is_master => "master".to_owned(),
        Some(master) => format!("replica of {master}"),
        None => "replica".to_owned(),
    };
    let needs_translation = |master: &Seen| match (protocol, &master.release, &release) {
        (Some(protocol), Some(from), Some(to)) => protocol.verdict(from, to) == Verdict::Rewrite,
        _ => false,
    };
    let unlinked = format!("{name} at {}, {role}, is not linked with its master", store.address);
    if status.is_master || status.link_up {
        findings.ok(&list::STORE, store.node, format_args!("{name} at {}, {role}", store.address));
    } else if all.iter().any(|server| server.is_master && needs_translation(server)) {
        let remedy = "the master runs another release, so it syncs only through Segue or once it is upgraded; if it stays unlinked \
                      then, check its replicaof and masterauth";
        findings.note(&list::STORE, store.node, unlinked, remedy);
    } else {
        findings.failed(
            &list::STORE,
            store.node,
            unlinked,
            "see segue status on its master's node, and the server's log",
        );
    }
    let unknown =
        protocol.zip(release).and_then(|(known, release)| (servers.unknown_release)(known, &release));
    if let Some(unknown) = unknown {
        findings.note(
            &list::RELEASE,
            store.node,
            unknown,
            "update Segue, if there is a release that knows it",
        );
    }
}

/// Adds a note if nothing is configured to direct clients to a new master after a switchover.
fn check_ways_to_master(config: &Config, is_watched: bool, wording: &Wording, findings: &mut Findings) {
    let returns = config.upgrade.as_ref().is_some_and(|upgrade| upgrade.return_master);
    let can_serve = fixed_address::can_serve(config);
    let keeps_role = config.upgrade.as_ref().is_some_and(|upgrade| upgrade.strategy.master_restart.is_some());
    if keeps_role || is_watched || fixed_address::leads_clients(config) || returns && can_serve {
        return;
    }
    findings.note(
        &list::CLIENTS,
        &config.node.id,
        format_args!(
            "neither {}s, nor a hook master_moved, nor a [[link]] with to = \"master\" lead clients to a new master",
            wording.manager
        ),
        if can_serve {
            "if they know only the master's address, set return_master = true in [upgrade], which keeps it working"
        } else {
            "see docs/master.md, Load balancers, unless yours checks the roles of the servers itself"
        },
    );
}

/// Checks the sidecar user's permissions on a server, and the server's clock. Returns whether any managers (such as Sentinels)
/// monitor it.
async fn check_survey(
    config: &Config,
    driver: &dyn Store,
    store: &Server<'_>,
    wording: &Wording,
    findings: &mut Findings,
) -> bool {
    let compares_keys = config.upgrade.as_ref().is_none_or(|upgrade| upgrade.sample_keys > 0);
    let survey: Result<Survey, DriverError> = driver.setup().survey(store.address, compares_keys).await;
    let Survey { missing_rights, grant, sentinels, clock_ahead_ms } = match survey {
        Ok(survey) => survey,
        Err(error) => {
            findings.unchecked(
                &list::RIGHTS,
                store.node,
                Outcome::Failed,
                error,
                "try again; see the server's log",
            );
            return false;
        }
    };
    let user = store.credentials.and_then(|login| login.username.as_deref()).unwrap_or("default");
    if missing_rights.is_empty() {
        findings.ok(
            &list::RIGHTS,
            store.node,
            format_args!("the user {user} has all rights that an upgrade needs"),
        );
    } else {
        let text = format!("the user {user} lacks {}", missing_rights.join(" "));
        // The check of the roles refuses the other rights that an upgrade can't do without.
        match checks::comparison_obstacle(config, driver, store.address).await {
            Ok(None) => findings.note(&list::RIGHTS, store.node, text, &grant),
            _ => findings.failed(&list::RIGHTS, store.node, text, grant),
        }
    }
    match sentinels {
        Some(0) => findings.ok(
            &list::SENTINELS,
            store.node,
            format_args!("no {} watches the server", wording.manager),
        ),
        Some(count) => {
            let text = format!("the server is watched by {}s: {count}", wording.manager);
            findings.ok(&list::SENTINELS, store.node, text);
        }
        None => {}
    }
    if let Some(ahead) = clock_ahead_ms {
        let seconds = ahead.unsigned_abs() / 1000;
        let direction = if ahead > 0 { "ahead of" } else { "behind" };
        // An upgrade doesn't depend on the clocks.
        if ahead.unsigned_abs() > CLOCK_DIFFERENCE_MS_MAX {
            let text = format!("its clock is {seconds} s {direction} the one of this host");
            findings.note(
                &list::CLOCK,
                store.node,
                text,
                "set the clocks of all hosts by the same time servers",
            );
        } else {
            findings.ok(&list::CLOCK, store.node, "its clock agrees with the one of this host");
        }
    }
    sentinels.is_some_and(|count| count > 0)
}

fn check_masters(
    config: &Config,
    driver: &dyn Store,
    masters: &[String],
    is_complete: bool,
    findings: &mut Findings,
) {
    let node = &*config.node.id;
    match masters {
        [_] => {}
        [] if !is_complete => {}
        [] => {
            let command =
                driver.setup().promotion_command().map(|command| format!(" ({command})")).unwrap_or_default();
            let remedy = format!("promote one{command}, then point the others at it");
            findings.failed(&list::MASTER, node, "no server is a master", remedy);
        }
        several => {
            let text = format!("several servers are masters: {}", several.join(", "));
            findings.failed(&list::MASTER, node, text, "point all others at the one with the newest data");
        }
    }
}
