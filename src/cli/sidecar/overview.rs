//! The default view of `segue status`: a cluster summary, followed by anything on the queried sidecar that needs attention.

use std::collections::BTreeSet;

use indicatif::BinaryBytes;
use segue_api::{
    RefusalStatus, Status,
    facts::FullStatus,
    upgrade::{LinkState, NodeRole, UpgradeNode},
};

use crate::{
    cli::{
        output::{
            brief::{fit, names},
            render,
            table::{Align, escape_control, table},
        },
        upgrade,
    },
    diagnosis::{assessment, obstacles, problems, settings},
};

/// Maximum number of nodes listed, chosen so that the view fits in 24 lines.
const ROWS_MAX: usize = 12;
/// Maximum number of notices shown about external changes and unmanaged replicas. `segue upgrade explain` lists them all.
const NOTICES_MAX: usize = 2;
/// Maximum number of link refusals shown. Those older than `REFUSAL_AGE_S_MAX` seconds are omitted.
const REFUSALS_MAX: usize = 2;
const REFUSAL_AGE_S_MAX: u64 = 60;

pub(crate) fn of_cluster(cluster: &FullStatus, own: &Status, now_unix_s: u64) -> String {
    let nodes = &cluster.nodes;
    let members = &cluster.mesh.members;
    let releases: BTreeSet<_> = nodes.iter().filter_map(|node| node.release.as_ref()).collect();
    let is_mixed = releases.len() > 1;
    let answering = members.iter().filter(|member| member.reachable).count();
    let mut text: String = upgrade::alarm(cluster).into_iter().map(|line| line + "\n").collect();
    let releases = if releases.is_empty() { "no release reported yet".to_owned() } else { names(releases) };
    text += &format!("{releases}; {answering} of {} sidecars answer\n", members.len());
    if cluster.transaction.is_some() {
        text += &format!("{}\n", upgrade::headline(cluster));
    }
    // The table shows the roles that the servers have, even if the sidecars haven't adopted them.
    let unadopted = problems::unadopted_masters(cluster);
    let role = |node: &UpgradeNode| if unadopted.contains(&*node.id) { NodeRole::Master } else { node.role };
    let mut listed: Vec<_> = nodes.iter().collect();
    if nodes.len() > ROWS_MAX {
        listed.sort_by_key(|node| (node.reachable && node.in_sync, role(node) != NodeRole::Master));
    }
    let rows: Vec<_> = listed.iter().take(ROWS_MAX).map(|node| row(node, role(node), is_mixed)).collect();
    let [node, server, role, release, replication] =
        ["NODE", "SERVER", "ROLE", "RELEASE", "REPLICATION"].map(|header| (header, Align::Left));
    text += &format!("\n{}", table([node, server, role, release, ("LAG", Align::Right), replication], &rows));
    if nodes.len() > ROWS_MAX {
        text += &format!("and {} more: segue upgrade status --details\n", nodes.len() - ROWS_MAX);
    }
    text += "\n";
    if nodes.iter().any(|node| link(node) == Some(LinkState::Bypassing)) {
        let explanation = if is_mixed {
            "the link is not translated; if its replica is the older one, reconnect it by running CLIENT KILL TYPE master there"
        } else {
            "the link passes no sidecar; an upgrade or a toggle reconnects it"
        };
        text += &format!("\"{}\": {explanation}\n", bypass_label(is_mixed));
    }
    // Links go down in the course of an upgrade's steps.
    if cluster.transaction.as_ref().is_none_or(|upgrade| upgrade.pending.is_empty()) {
        text.extend(nodes.iter().filter_map(advice_on_link).take(NOTICES_MAX));
    }
    let notices = nodes.iter().flat_map(|node| &node.problems).filter(|problem| problem.is_notice());
    text.extend(notices.take(NOTICES_MAX).map(|notice| format!("{}\n", escape_control(&notice.detail))));
    if let Some(rollback) = &cluster.rollback {
        let more = if rollback.concerns().next().is_some() { "; see segue upgrade status" } else { "" };
        text += &format!("{}{more}\n", assessment::verdict(rollback));
    }
    let problems = obstacles::problem_count(cluster);
    match problems {
        0 => {}
        1 => text += "1 problem: see segue upgrade explain\n",
        count => text += &format!("{count} problems: see segue upgrade explain\n"),
    }
    if problems == 0
        && let Some(choice) = upgrade::planned_choice(cluster)
    {
        text += &format!("next: {choice}\n");
    }
    let id = escape_control(&own.node.id);
    let translation = &own.translation;
    text += &format!("translation on {id}: {}\n", render::explained_settings(translation));
    text += &render::peer_settings(translation);
    text.extend(settings::differences(cluster).into_iter().map(|line| line + "\n"));
    let own = attention(own.clone(), now_unix_s);
    text += &(render::certificates(&own.certificates, now_unix_s) + &render::config_problems(&own));
    for limit in &own.limits {
        let times = if limit.hits == 1 { "once".to_owned() } else { format!("{} times", limit.hits) };
        let name = escape_control(&limit.limit);
        text += &format!("the limit {name} was hit {times} on {id}; see segue status --details\n");
    }
    let recent = own.refusals.iter().filter(|refusal| {
        now_unix_s.saturating_sub(refusal.at_unix_s) <= REFUSAL_AGE_S_MAX && !is_resolved(refusal, nodes)
    });
    let refusals: String =
        recent.take(REFUSALS_MAX).map(|refusal| render::refusal(refusal, now_unix_s)).collect();
    if !refusals.is_empty() {
        text += &format!("refused by {id}:\n{refusals}");
    }
    fit(&text)
}

/// Returns whether a replica has synced although it once missed the query for its release, as an old master can in a switchover.
fn is_resolved(refusal: &RefusalStatus, nodes: &[UpgradeNode]) -> bool {
    let peer = nodes.iter().find(|node| refusal.peer.as_ref() == Some(&node.id));
    refusal.reason == "unknown-release"
        && peer.is_some_and(|node| node.role == NodeRole::Secondary && node.reachable && node.in_sync)
}

pub(crate) fn of_node(status: Status, now_unix_s: u64) -> String {
    render::brief_status(&attention(status, now_unix_s), now_unix_s)
}

/// Filters a status down to the entries that need attention, dropping client connections, limits that were never hit, and
/// certificates that aren't close to expiry.
fn attention(mut status: Status, now_unix_s: u64) -> Status {
    status.links.retain(|link| !matches!(&*link.verdict, "client" | "handshake"));
    status.limits.retain(|limit| limit.hits > 0);
    status.certificates.retain(|certificate| {
        certificate.ends_at_unix_s.saturating_sub_unsigned(render::RENEWAL_TIME_S + now_unix_s) <= 0
    });
    status
}

fn link(node: &UpgradeNode) -> Option<LinkState> {
    node.replication.as_ref()?.link
}

/// Returns a line on what to do about a replica whose link is down.
fn advice_on_link(node: &UpgradeNode) -> Option<String> {
    if !node.reachable || link(node) != Some(LinkState::Down) {
        return None;
    }
    let id = escape_control(&node.id);
    Some(match source(node) {
        Some(_) => format!("{id} is unlinked: segue check --live tries its login and its route\n"),
        None => format!("{id} replicates from a server that is not a node: point it at the master\n"),
    })
}

/// Returns the node from which this one replicates.
fn source(node: &UpgradeNode) -> Option<&str> {
    node.replication.as_ref().and_then(|state| state.source.as_deref()).or(node.follows.as_deref())
}

/// Describes a link that bypasses the sidecars. That is only a risk if the cluster runs mixed releases (`is_mixed`).
const fn bypass_label(is_mixed: bool) -> &'static str {
    if is_mixed { "bypasses Segue" } else { "direct" }
}

fn row(node: &UpgradeNode, role: NodeRole, is_mixed: bool) -> [String; 6] {
    let known = |text: Option<&str>| text.map_or_else(|| "-".to_owned(), escape_control);
    let replication = node.replication.as_ref();
    let source = source(node).map(|source| format!("{}, ", escape_control(source))).unwrap_or_default();
    let state = match link(node) {
        _ if !node.reachable && problems::rejects_login(node) => "rejects password".to_owned(),
        _ if !node.reachable => "doesn't answer".to_owned(),
        None if role != NodeRole::Secondary => "-".to_owned(),
        Some(LinkState::Translated) => source + "translated",
        Some(LinkState::PassedThrough) => source + "passed through",
        Some(LinkState::Bypassing) => source + bypass_label(is_mixed),
        Some(LinkState::Down) => source + "down",
        Some(LinkState::Unknown) | None => source + "not reported",
    };
    let role = match role {
        NodeRole::Master => "master",
        NodeRole::Secondary => "replica",
        NodeRole::Witness => "witness",
        NodeRole::Unknown => "-",
    };
    let lag = replication.and_then(|state| state.lag_bytes).map(|bytes| format!("{:.0}", BinaryBytes(bytes)));
    [
        escape_control(&node.id),
        known(node.store.as_deref()),
        role.to_owned(),
        known(node.release.as_deref()),
        known(lag.as_deref()),
        state,
    ]
}

#[cfg(test)]
mod tests {
    use segue_api::upgrade::Replication;

    use super::*;

    #[test]
    fn a_large_cluster_fits_a_terminal_with_its_troubles_first() {
        let mut cluster = upgrade::tests::upgrading();
        let replica = |number| UpgradeNode {
            id: format!("n{number}"),
            store: Some("10.100.100.100:6379".to_owned()),
            release: Some("valkey-8.1".to_owned()),
            role: NodeRole::Secondary,
            reachable: true,
            in_sync: number != 777,
            replication: Some(Replication {
                at_ms: 0,
                offset: 0,
                lag_bytes: Some(900 << 10),
                source: Some("n1".to_owned()),
                link: Some(if number == 777 { LinkState::Bypassing } else { LinkState::PassedThrough }),
            }),
            ..cluster.nodes[0].clone()
        };
        let replicas: Vec<_> = (4..=1000).map(replica).collect();
        cluster.nodes.extend(replicas);
        let text = of_cluster(&cluster, &render::tests::idle(), 0);
        assert!(text.lines().count() <= 23 && text.lines().all(|line| line.chars().count() <= 80), "{text}");
        assert!(
            text.lines().any(|line| line.starts_with("n777") && line.ends_with("n1, bypasses Segue")),
            "{text}"
        );
    }

    #[test]
    fn a_link_that_is_down_gets_a_next_step() {
        for (source, hint) in
            [(Some("n1"), "n2 is unlinked: segue check --live"), (None, "that is not a node")]
        {
            let mut cluster = upgrade::tests::upgrading();
            let (source, link) = (source.map(str::to_owned), Some(LinkState::Down));
            cluster.transaction = None;
            let replica = &mut cluster.nodes[1];
            (replica.reachable, replica.follows) = (true, None);
            replica.replication = Some(Replication { at_ms: 0, offset: 0, lag_bytes: None, source, link });
            let text = of_cluster(&cluster, &render::tests::idle(), 0);
            assert!(text.contains(hint), "{text}");
        }
    }

    #[test]
    fn a_refusal_is_wrapped_and_shown_until_its_replica_is_in_sync() {
        let mut cluster = upgrade::tests::upgrading();
        let mut own = render::tests::idle();
        own.refusals.push(RefusalStatus {
            at_unix_s: 0,
            listen: "0.0.0.0:15001".to_owned(),
            peer: Some("n2".to_owned()),
            reason: "unknown-release".to_owned(),
            detail: "no answer ".repeat(20),
            count: 1,
        });
        assert!(!of_cluster(&cluster, &own, 0).contains("unknown-release"));
        cluster.nodes[1].in_sync = false;
        let text = of_cluster(&cluster, &own, 0);
        assert!(
            text.contains("unknown-release") && text.lines().all(|line| line.chars().count() <= 80),
            "{text}"
        );
    }
}
