//! Checks the servers' reported state against the preconditions of `segue upgrade start`.

use segue_agent::checks::list;
use segue_config::Config;
use segue_core::{PeerName, Release};
use segue_upgrade::{
    plan::check_masters,
    request::{RequestError, source_release},
};

use super::{
    findings::Findings,
    layout::{Layout, Seen},
};

/// Checks that the servers run at most one release other than the target release `to`.
pub fn check_releases(config: &Config, servers: &[Seen], to: &Release, findings: &mut Findings) {
    let running: Vec<_> = servers.iter().filter_map(|server| server.release.clone()).collect();
    match source_release(&running, to) {
        Ok(_) | Err(RequestError::NoneKnown) => {}
        Err(why) => findings.failed(&list::PLAN, &config.node.id, why, "choose another release with --to"),
    }
}

/// Checks that the master of an unsharded replication group can be upgraded.
pub fn check_master(config: &Config, layout: &Layout, to: Option<&Release>, findings: &mut Findings) {
    let Some(upgrade) = &config.upgrade else { return };
    let servers = &layout.seen;
    let is_upgraded = |node: &PeerName| {
        let release =
            servers.iter().find(|server| server.node == *node).and_then(|server| server.release.as_ref());
        // Without a target, the master of a mixed cluster may be where it should be.
        release.is_some_and(|release| match to {
            Some(to) => release.belongs_to(to),
            None => servers.iter().any(|other| other.release.as_ref() != Some(release)),
        })
    };
    if let Err(why) = check_masters(&layout.topology(&[]), &upgrade.strategy, is_upgraded) {
        let remedy =
            "add a replica that is in sync, or accept an outage with restart_master_within in [upgrade]";
        findings.failed(&list::PLAN, &config.node.id, why, remedy);
    }
}

/// Checks that every peer has a `dial` address, so that replication goes through a sidecar no matter which peer is master.
/// Applies only to unsharded deployments.
pub fn check_missing_dials(config: &Config, findings: &mut Findings) {
    for peer in config.peers_without_dial() {
        let text = format!(
            "[[peer]] {} has no dial: while it is master, this server would replicate from {} past all sidecars",
            peer.id, peer.store
        );
        let remedy = format!(
            "set dial to the address of the [[link]] at which the sidecar of {} accepts replicas",
            peer.id
        );
        findings.failed(&list::DIAL, &peer.id, text, remedy);
    }
}
