//! Checks that every server can be reached and controlled.

use std::time::Duration;

use segue_agent::{
    checks,
    environment::host::{Host, LocalHost, Rules},
};
use segue_base::net;
use segue_config::{Config, Peer, StoreAddress, intercept::InterceptMode};
use segue_core::Verdict;
use segue_store::driver::{StoreStatus, Survey};
use segue_upgrade::rollback::repairs::TIME_MARGIN_MS;

use super::{CheckOutcome, Inspection, Report, inspection::Queried, layout::Seen, report::CORRECT_IT};

const DIAL_TIME_MAX: Duration = Duration::from_secs(3);

pub async fn answers(inspection: &Inspection<'_>, report: &mut Report) {
    for server @ &Queried { node, address, .. } in &inspection.observed.queried {
        match &server.status {
            Ok(status) => check_status(inspection, server, status, report),
            Err(error) => match net::dial(&address.to_string(), DIAL_TIME_MAX).await {
                Ok(_) => report.failed(
                    node,
                    error,
                    &format!("check username, password_file and tls in {}", server.table),
                ),
                Err(error) => report.unreachable(
                    (node, "server"),
                    (address, filtered_port(inspection.config, address)),
                    &error,
                ),
            },
        }
    }
}

fn check_status(
    &Inspection { servers, observed, .. }: &Inspection<'_>,
    store: &Queried<'_>,
    status: &StoreStatus,
    report: &mut Report,
) {
    let protocol = servers.protocol.as_deref();
    let release = &store.release;
    let name =
        release.as_ref().map_or_else(|| format!("{} {}", status.store, status.version), ToString::to_string);
    let role = match &status.follows {
        _ if status.is_master => "master".to_owned(),
        Some(master) => format!("replica of {master}"),
        None => "replica".to_owned(),
    };
    let needs_translation = |master: &Seen| match (protocol, &master.release, release) {
        (Some(protocol), Some(from), Some(to)) => protocol.verdict(from, to) == Verdict::Rewrite,
        _ => false,
    };
    let unlinked = format!("{name} at {}, {role}, is not linked with its master", store.address);
    if status.is_master || status.link_up {
        report.ok(store.node, format_args!("{name} at {}, {role}", store.address));
    } else if observed.layout.seen.iter().any(|server| server.is_master && needs_translation(server)) {
        let remedy = "the master runs another release, so it syncs only through Segue or once it is upgraded; if it stays unlinked \
                      then, check its replicaof and masterauth";
        report.note(store.node, unlinked, remedy);
    } else {
        report.failed(store.node, unlinked, "see segue status on its master's node, and the server's log");
    }
}

pub fn releases(&Inspection { servers, observed, .. }: &Inspection<'_>, report: &mut Report) {
    for Queried { node, release, .. } in &observed.queried {
        if let Some((protocol, release)) = servers.protocol.as_deref().zip(release.as_ref())
            && let Some(unknown) = (servers.unknown_release)(protocol, release)
        {
            report.note(node, unknown, "update Segue, if there is a release that knows it");
        }
    }
}

pub async fn rights(&Inspection { config, driver, observed, .. }: &Inspection<'_>, report: &mut Report) {
    let Some(driver) = driver else { return };
    for Queried { node, address, credentials, survey, .. } in &observed.queried {
        let user = credentials.and_then(|login| login.username.as_deref()).unwrap_or("default");
        match survey {
            None => {}
            Some(Err(error)) => {
                report.unchecked(node, CheckOutcome::Failed, error, "try again; see the server's log")
            }
            Some(Ok(survey)) if survey.missing_rights.is_empty() => {
                report.ok(node, format_args!("the user {user} has all rights that an upgrade needs"));
            }
            Some(Ok(Survey { missing_rights, grant, .. })) => {
                let text = format!("the user {user} lacks {}", missing_rights.join(" "));
                // The check of the roles refuses the other rights that an upgrade can't do without.
                match checks::comparison_obstacle(config, driver, address).await {
                    Ok(None) => report.note(node, text, grant),
                    _ => report.failed(node, text, grant),
                }
            }
        }
    }
}

pub fn managers(&Inspection { servers, observed, .. }: &Inspection<'_>, report: &mut Report) {
    let manager = servers.wording.manager;
    for (node, survey) in observed.surveys() {
        match survey.sentinels {
            Some(0) => report.ok(node, format_args!("no {manager} watches the server")),
            Some(count) => report.ok(node, format_args!("the server is watched by {manager}s: {count}")),
            None => {}
        }
    }
}

/// An upgrade doesn't depend on the clocks, so this only warns.
pub fn clocks(inspection: &Inspection<'_>, report: &mut Report) {
    for (node, survey) in inspection.observed.surveys() {
        let Some(ahead) = survey.clock_ahead_ms else { continue };
        match describe_skew(ahead) {
            Some(skew) => report.note(node, skew, "set the clocks of all hosts by the same time servers"),
            None => report.ok(node, "its clock agrees with the one of this host"),
        }
    }
}

/// Returns `None` if a rollback could still compare the two hosts' copies by their ages.
fn describe_skew(ahead_ms: i64) -> Option<String> {
    let direction = if ahead_ms > 0 { "ahead of" } else { "behind" };
    let skew_ms = ahead_ms.unsigned_abs();
    (skew_ms > TIME_MARGIN_MS).then(|| {
        let seconds = skew_ms / 1000;
        format!(
            "its clock is {seconds} s {direction} the one of this host, so a rollback after a crash may need --accept-losses"
        )
    })
}

/// Returns the destination port that a peer's firewall sees for connections to `address`. In `redirect` mode, the port is
/// rewritten before the filter rules run.
fn filtered_port(config: &Config, address: &StoreAddress) -> u16 {
    let is_installed = LocalHost::default().rules(config) == Rules::Installed;
    match &config.intercept {
        Some(intercept) if is_installed && intercept.mode == InterceptMode::Redirect => {
            intercept.inbound_listen_port
        }
        _ => address.port(),
    }
}

/// Checks connectivity to each intercepted cluster bus. The servers' existing bus links don't prove that a new connection would
/// get through.
pub async fn buses(&Inspection { config, observed, .. }: &Inspection<'_>, report: &mut Report) {
    if observed.queried.is_empty()
        || config.intercept.as_ref().is_none_or(|intercept| intercept.inbound_bus_ports.is_empty())
    {
        return;
    }
    for peer in &config.peers {
        let Some(bus) = peer.bus_port.map(|port| peer.store.with_port(port)) else { continue };
        match net::dial(&bus.to_string(), DIAL_TIME_MAX).await {
            Ok(_) => report.ok(&peer.id, format_args!("{bus} answers")),
            Err(error) => {
                report.unreachable((&peer.id, "server"), (&bus, filtered_port(config, &bus)), &error)
            }
        }
    }
}

/// Checks that each peer's `dial` address leads to that peer's server.
pub async fn dials(&Inspection { config, servers, observed, .. }: &Inspection<'_>, report: &mut Report) {
    if observed.queried.is_empty() {
        return;
    }
    if observed.is_unsharded() {
        check_missing_dials(config, report);
    }
    // The sidecar passes the login on to the server.
    let dialled =
        |peer: &Peer| Peer { store: peer.dial.clone().unwrap_or(peer.store.clone()), ..peer.clone() };
    let through_links = Config { peers: config.peers.iter().map(dialled).collect(), ..config.clone() };
    let driver = match (servers.driver)(&through_links) {
        Ok(Some(driver)) => driver,
        Ok(None) => return,
        Err(error) => return report.unchecked(&config.node.id, CheckOutcome::Failed, error, CORRECT_IT),
    };
    for peer in &config.peers {
        let Some(dial) = peer.dial.as_ref().filter(|dial| **dial != peer.store) else { continue };
        let id = &*peer.id;
        let direct = observed
            .queried
            .iter()
            .find(|server| server.node == id)
            .and_then(|server| server.status.as_ref().ok());
        let problem = if let Err(error) = net::dial(&dial.to_string(), DIAL_TIME_MAX).await {
            Some(format!(
                "{dial}, from which this server replicates while {id} is master, can't be reached: {error}"
            ))
        } else if config.tls.is_some() {
            // Only the config of the peer tells whether its link uses TLS.
            None
        } else {
            match driver.status_of(dial).await {
                Err(error) if direct.is_none() => {
                    report.unchecked(id, CheckOutcome::Note, error, "check again once its server answers");
                    continue;
                }
                Err(error) => Some(format!("no server answers through the sidecar of {id}: {error}")),
                Ok(status) => {
                    let expected = direct.and_then(|direct| direct.run_id.as_ref());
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
        report.result(id, problem, &format!("{dial} leads to the server of {id}"), &remedy);
    }
}

/// Checks that every peer has a `dial` address, so that replication goes through a sidecar no matter which peer is master.
/// Applies only to unsharded deployments.
fn check_missing_dials(config: &Config, report: &mut Report) {
    for peer in config.peers_without_dial() {
        let text = format!(
            "[[peer]] {} has no dial: while it is master, this server would replicate from {} past all sidecars",
            peer.id, peer.store
        );
        let remedy = format!(
            "set dial to the address of the [[link]] at which the sidecar of {} accepts replicas",
            peer.id
        );
        report.failed(&peer.id, text, &remedy);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skew_is_reported_once_a_rollback_would_distrust_the_clocks() {
        let margin_ms = TIME_MARGIN_MS.cast_signed();
        assert_eq!([margin_ms, -margin_ms].map(describe_skew), [None, None]);
        assert!(describe_skew(margin_ms + 1).unwrap().starts_with("its clock is 5 s ahead of "));
        assert!(describe_skew(-margin_ms - 1).unwrap().starts_with("its clock is 5 s behind "));
    }
}
