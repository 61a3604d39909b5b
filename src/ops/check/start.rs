//! Checks the servers' reported state against the preconditions of `segue upgrade start`.

use segue_agent::routes::client_route;
use segue_core::PeerName;
use segue_upgrade::{
    plan::check_masters,
    request::{RequestError, source_release},
};

use super::{CheckOutcome, Inspection, Report, report::CORRECT_IT};

pub fn shards(&Inspection { config, observed, .. }: &Inspection<'_>, report: &mut Report) {
    let node = &*config.node.id;
    match (&observed.cluster_problem, &observed.layout.shards) {
        (Some(why), _) if observed.is_complete() => report.failed(node, why, CORRECT_IT),
        (Some(why), _) => {
            report.unchecked(node, CheckOutcome::Note, why, "check again once all servers answer")
        }
        (None, Some(shards)) => {
            report.ok(node, format_args!("the cluster is healthy; number of shards: {}", shards.len()))
        }
        (None, None) => {}
    }
}

pub fn master(&Inspection { config, driver, observed, .. }: &Inspection<'_>, report: &mut Report) {
    // Only its own server can show that this node belongs to no cluster with several masters.
    if !observed.is_own_up() || !observed.is_unsharded() {
        return;
    }
    let node = &*config.node.id;
    match &*observed.masters() {
        [_] => {}
        [] if !observed.is_complete() => {}
        [] => {
            let command = driver.and_then(|driver| driver.setup().promotion_command());
            let command = command.map(|command| format!(" ({command})")).unwrap_or_default();
            report.failed(
                node,
                "no server is a master",
                &format!("promote one{command}, then point the others at it"),
            );
        }
        several => {
            let text = format!("several servers are masters: {}", several.join(", "));
            report.failed(node, text, "point all others at the one with the newest data");
        }
    }
}

/// Checks that the servers run at most one release besides the target, and that the master of a replication group can be upgraded.
pub fn plan(&Inspection { config, to, observed, .. }: &Inspection<'_>, report: &mut Report) {
    let servers = &observed.layout.seen;
    let running: Vec<_> = servers.iter().filter_map(|server| server.release.clone()).collect();
    match to.map(|to| source_release(&running, to)) {
        None | Some(Ok(_) | Err(RequestError::NoneKnown)) => {}
        Some(Err(why)) => report.failed(&config.node.id, why, "choose another release with --to"),
    }
    let Some(upgrade) = &config.upgrade else { return };
    if !(observed.is_unsharded() && observed.is_complete() && observed.masters().len() == 1) {
        return;
    }
    let is_upgraded = |node: &PeerName| {
        let release =
            servers.iter().find(|server| server.node == *node).and_then(|server| server.release.as_ref());
        // Without a target, the master of a mixed cluster may be where it should be.
        release.is_some_and(|release| match to {
            Some(to) => release.belongs_to(to),
            None => servers.iter().any(|other| other.release.as_ref() != Some(release)),
        })
    };
    if let Err(why) = check_masters(&observed.layout.topology(&[]), &upgrade.strategy, is_upgraded) {
        let remedy =
            "add a replica that is in sync, or accept an outage with restart_master_within in [upgrade]";
        report.failed(&config.node.id, why, remedy);
    }
}

/// Adds a note if nothing is configured to direct clients to a new master after a switchover.
pub fn clients(&Inspection { config, servers, observed, .. }: &Inspection<'_>, report: &mut Report) {
    if !observed.is_unsharded() {
        return;
    }
    let returns = config.upgrade.as_ref().is_some_and(|upgrade| upgrade.return_master);
    let can_serve = client_route::can_serve(config);
    let keeps_role = config.upgrade.as_ref().is_some_and(|upgrade| upgrade.strategy.master_restart.is_some());
    if keeps_role || observed.layout.is_watched || client_route::leads_clients(config) || returns && can_serve
    {
        return;
    }
    report.note(
        &config.node.id,
        format_args!(
            "neither {}s, nor a hook master_moved, nor a [[link]] with to = \"master\" lead clients to a new master",
            servers.wording.manager
        ),
        if can_serve {
            "if they know only the master's address, set return_master = true in [upgrade], which keeps it working"
        } else {
            "see docs/master.md, Load balancers, unless yours checks the roles of the servers itself"
        },
    );
}
