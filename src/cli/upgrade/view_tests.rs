use segue_api::upgrade::{JournalLine, LinkState, MeshMemberStatus, Replication};
use segue_upgrade::{
    state::State, status, steps::Timestamp, strategy::UpgradeStrategy, topology::Topology,
    transaction::Transaction,
};

use super::{super::tests::upgrading, *};
use crate::diagnosis::obstacles::{no_master, unconfirmed_rollback};

const BRIEF: View = View { details: false };
const DETAILS: View = View { details: true };

/// Returns the upgrade status of a 1000-node cluster in which some nodes are unreachable, out of sync or waiting.
pub(in crate::cli::upgrade) fn troubled() -> FullStatus {
    let mut status = upgrading().main;
    let transaction = status.transaction.as_mut().unwrap();
    for number in 4..=1000 {
        let (id, reachable) = (format!("n{number}"), !(500..700).contains(&number));
        let mut pending = transaction.pending[0].clone();
        pending.node = id.clone();
        pending.waits_for = (number == 900).then(|| "1 on n7, ".repeat(1000));
        transaction.pending.push(pending);
        status.mesh.members.push(MeshMemberStatus { id: id.clone(), votes: false, reachable });
        status.nodes.push(UpgradeNode { id, reachable, in_sync: number != 42, ..status.nodes[2].clone() });
    }
    status.nodes[998].part.as_mut().unwrap().blocked = Some("no space".to_owned());
    status.into()
}

#[track_caller]
fn assert_brief(text: &str, parts: &[&str]) {
    assert!(text.lines().count() <= 60, "{text}");
    assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
    for part in parts {
        assert!(text.contains(part), "{part} is not in\n{text}");
    }
}

#[test]
fn a_small_cluster_has_no_summary() {
    let mut status = troubled();
    status.nodes.truncate(LISTED_MAX);
    assert_eq!(BRIEF.status(&status), DETAILS.status(&status));
    assert_eq!(BRIEF.explain(&status), DETAILS.explain(&status));
}

#[test]
fn a_summary_names_the_nodes_that_need_attention() {
    let status = troubled();
    assert_brief(
        &BRIEF.status(&status),
        &[
            "1000 nodes: 0 upgraded, 1 under way",
            "away: n500, n501",
            "and 192 more",
            "not in sync: n42\n",
            "n999 is blocked: no space",
            "n900: gate-before",
            "not shown: 995 of 998 pending steps",
            "status --details",
        ],
    );
    assert!(DETAILS.status(&status).contains("\nn777 "));
}

#[test]
fn causes_are_counted_and_no_kind_is_left_out() {
    let status = troubled();
    assert_brief(
        &BRIEF.explain(&status),
        &[
            "997 step-running",
            "[step-waiting] n900",
            "n999 is blocked",
            "server of n500",
            "explain --details",
        ],
    );
    assert!(DETAILS.explain(&status).contains("server of n699"));
}

#[test]
fn the_plan_of_a_large_cluster_counts_its_steps() {
    let releases = ("redis-6.0".parse().unwrap(), "redis-8.0".parse().unwrap());
    let strategy = UpgradeStrategy { batch: 4, ..UpgradeStrategy::default() };
    let (transaction, _) =
        Transaction::begin(1, releases, strategy, Topology::of_shards(500, 2), Timestamp(0)).unwrap();
    let mut plan = status::plan(&transaction, &State::default());
    assert_brief(
        &BRIEF.plan(&plan),
        &[
            "1000 nodes in 250 batches of up to 4",
            "single replica: 500 of 500",
            " 500  move-master",
            "1000  finalize",
        ],
    );
    plan.steps.truncate(1);
    assert!(DETAILS.plan(&plan).contains("shard 500: n500, replicated by n1000"));
}

/// Asserts that `status` and `explain` list the `no-master` cause first and only once, with the given `problem` and `remedy`.
#[track_caller]
fn assert_no_master_first(status: &FullStatus, problem: &str, remedy: &str) {
    for (text, place) in [(BRIEF.status(status), "status"), (BRIEF.explain(status), "explain")] {
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        let (before, first) = text.split_once('[').unwrap();
        assert!(place == "explain" || before.is_empty(), "{text}");
        assert!(first.starts_with(&format!("no-master] {problem}")), "{text}");
        assert!(first.split_once("what to do: ").unwrap().1.starts_with(remedy), "{text}");
        assert!(!first.contains("[no-master]") && !first.contains("no-master:"), "{text}");
    }
}

#[test]
fn reports_of_a_missing_master_come_first_and_once() {
    let report = |peer: Option<&str>, detail: &str| NodeProblem {
        reason: NodeProblem::NO_MASTER.to_owned(),
        peer: peer.map(str::to_owned),
        detail: detail.to_owned(),
    };
    let mut idle = upgrading();
    idle.transaction = None;
    for mut status in [upgrading(), idle, troubled()] {
        assert!(!(BRIEF.status(&status) + &BRIEF.explain(&status)).contains("no-master"));
        for node in &mut status.nodes {
            node.problems =
                vec![report(None, "no server accepts writes: the switchover from n1 was abandoned")];
        }
        assert_no_master_first(&status, "No server accepts writes: the switchover", "wait a few seconds");
        status.nodes[1].problems =
            vec![report(Some("n3"), "no server is master, and that of n3 does not answer")];
        let remedy = "start or reconnect the server and the sidecar of n3";
        assert_no_master_first(&status, "No server is master, and that of n3", remedy);
        let failed =
            NodeProblem { reason: "promotion-failed".to_owned(), ..report(Some("n2"), "n2 was elected") };
        status.nodes[2].problems = vec![failed];
        assert_no_master_first(
            &status,
            "No server accepts writes: n2 was elected",
            "promote the server of n2",
        );
    }
}

#[test]
fn a_replica_whose_link_is_down_is_not_shown_as_in_sync() {
    for (link, expected) in [(LinkState::Translated, "yes"), (LinkState::Down, "no")] {
        let replication =
            Replication { at_ms: 0, offset: 9, lag_bytes: None, source: None, link: Some(link) };
        let replica = UpgradeNode {
            in_sync: true,
            reachable: true,
            replication: Some(replication),
            ..upgrading().nodes[1].clone()
        };
        let [.., in_sync, _behind, _steps] = super::super::render::node(&replica);
        assert_eq!(in_sync, expected);
    }
}

#[test]
fn nobody_is_told_to_fail_over_from_a_master_that_restarts_in_place() {
    let mut status = upgrading();
    status.nodes[0].reachable = false;
    let pending = &mut status.transaction.as_mut().unwrap().pending[0];
    (pending.node, pending.step) = ("n1".to_owned(), "start".to_owned());
    assert!(!BRIEF.status(&status).contains("no-master"));
    status.mesh.members.iter_mut().for_each(|member| member.reachable &= member.id != "n1");
    assert!(BRIEF.status(&status).contains("no-master"));
}

#[test]
fn a_master_that_a_rollback_has_just_restarted_raises_no_alarm() {
    let mut status = upgrading();
    status.nodes[0].reachable = false;
    for part in status.nodes.iter_mut().filter_map(|node| node.part.as_mut()) {
        (part.generation, part.heading) = ("old".to_owned(), None);
    }
    let transaction = status.transaction.as_mut().unwrap();
    (transaction.phase, transaction.pending) = ("rolling-back".to_owned(), Vec::new());
    let (node, action) = (Some("n1".to_owned()), Some("1.9.1".to_owned()));
    let notified = JournalLine { at_ms: status.at_ms, transaction: 1, node, action, text: String::new() };
    status.journal = vec![notified];
    let has_alarms =
        |status: &FullStatus| (no_master(status).is_some(), unconfirmed_rollback(status).is_some());
    assert_eq!(has_alarms(&status), (false, false));
    status.at_ms += 10_000;
    assert_eq!(has_alarms(&status), (true, true));
}

#[test]
fn an_unreachable_master_comes_first_unless_its_shard_has_another() {
    let (mut status, remedy) = (upgrading(), "check the master's server");
    status.nodes[0].reachable = false;
    let problem = "No master is known to accept writes: the server or the sidecar of n1 does not answer";
    assert_no_master_first(&status, problem, remedy);
    status.nodes[1].role = NodeRole::Master;
    assert!(!BRIEF.status(&status).contains("no-master"));
    (status.nodes[0].shard, status.nodes[1].shard) = (Some(2), Some(1));
    assert_no_master_first(&status, "No master is known to accept writes in shard 2: ", remedy);
}

#[test]
fn the_comparison_fits_80_columns_whatever_its_figures() {
    let mut status = crate::diagnosis::health::tests::harmed();
    let comparison = status.facts.as_mut().unwrap().health.as_mut().unwrap().comparison.as_mut().unwrap();
    for period in [&mut comparison.before, &mut comparison.after] {
        let calls = segue_api::health::Calls { count: 10_000, failures: 1, micros: 600_000_000_000 };
        period.commands.insert("X".repeat(32), calls);
        (period.seconds, period.calls, period.evictions) = (999 * 86_400, 999_999_999_999, 999_999_999_999);
    }
    let table = render::before_and_after(&status);
    assert!(table.contains("EVALSHA") && table.lines().all(|line| line.chars().count() <= 80), "{table}");
}
