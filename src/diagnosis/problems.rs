//! Explains the problems that the nodes report about themselves.

use std::collections::{BTreeMap, BTreeSet};

use segue_api::{
    cause_code::CauseCode,
    code::Code,
    facts::FullStatus,
    upgrade::{NodeProblem, NodeRole, PendingStatus, StepState, UpgradeNode, UpgradeStatus},
};
use segue_ops::escape_control;
use segue_upgrade::steps::Step;

use super::causes::Cause;
use crate::{
    admin::advice,
    wording::{capitalized, names},
};

/// Returns a single cause if the cluster has no working master, either because a sidecar reports so or because no master is
/// reachable.
pub fn no_master(status: &FullStatus) -> Option<Cause> {
    let mut cause = missing_master(status)?;
    let unqueried: Vec<_> =
        status.nodes.iter().filter(|node| rejects_login(node)).map(|node| &node.id).collect();
    if !unqueried.is_empty() {
        // Promoting another server would then split the cluster.
        cause.remedy =
            format!("check with ROLE whether {} has taken over. If not, {}", names(unqueried), cause.remedy);
    }
    Some(cause)
}

/// What replaces a failed master. A remedy has only the part that applies.
#[derive(Clone, Copy)]
enum Layout {
    Shards,
    Sentinel,
    /// Nothing but an operator.
    Unmanaged,
}

impl Layout {
    fn of(status: &FullStatus) -> Self {
        if status.nodes.iter().any(|node| node.shard.is_some()) {
            Self::Shards
        } else if status.managers.is_empty() && !status.settings.values().any(|node| node.has_seen_manager) {
            Self::Unmanaged
        } else {
            Self::Sentinel
        }
    }

    const fn promotion(self) -> &'static str {
        match self {
            Self::Shards => "promote the replica with the newest data (CLUSTER FAILOVER FORCE)",
            Self::Sentinel => "fail over: start the Sentinels, or run SENTINEL FAILOVER on one",
            Self::Unmanaged => "promote the replica with the newest data (REPLICAOF NO ONE)",
        }
    }
}

fn missing_master(status: &FullStatus) -> Option<Cause> {
    if let [single] = &*status.nodes
        && !is_running(single)
    {
        return single_is_down(single, status);
    }
    let mut problems = status.nodes.iter().flat_map(|node| &node.problems);
    if let Some(failed) = problems.find(|problem| problem.reason == CauseCode::PROMOTION_FAILED.label()) {
        let problem = format!("No server accepts writes: {}", escape_control(&failed.detail));
        let elected = escape_control(failed.peer.as_deref().unwrap_or("that node"));
        let remedy = format!("promote the server of {elected} yourself, and no other one");
        return Some(Cause::new(NodeProblem::NO_MASTER, problem, remedy));
    }
    if let Some(awaited) =
        status.nodes.iter().flat_map(|node| &node.problems).find(|problem| awaits_copy(problem))
    {
        let problem = format!("No server accepts writes: {}", escape_control(&awaited.detail));
        let elected = escape_control(awaited.peer.as_deref().unwrap_or("the elected node"));
        let remedy = format!(
            "see that this sidecar is running and its server can save, and the election continues by itself; to give up \
             those writes instead, run REPLICAOF NO ONE on the server of {elected}"
        );
        return Some(Cause::new(NodeProblem::NO_MASTER, problem, remedy));
    }
    let layout = Layout::of(status);
    let promote = layout.promotion();
    let reports = status.nodes.iter().flat_map(|node| &node.problems);
    let is_master_hidden =
        status.nodes.iter().any(|node| node.role == NodeRole::Master && rejects_login(node));
    let reports = reports.filter(|problem| problem.reason == NodeProblem::NO_MASTER && !is_master_hidden);
    let (problem, remedy) = match reports.min_by_key(|problem| problem.peer.is_none()) {
        Some(NodeProblem { peer, detail, .. }) => (
            capitalized(&escape_control(detail)),
            match peer.as_deref().map(escape_control) {
                Some(peer) => format!(
                    "start or reconnect the server and the sidecar of {peer}; if you can't, and accept losing the writes that \
                     only {peer} has, keep its server down and {promote}"
                ),
                None => format!(
                    "wait a few seconds for the sidecars to restore a master; if they don't, start the servers and sidecars \
                     that are down, and only as a last resort {promote}"
                ),
            },
        ),
        None => {
            let (replaced, mut vacant): (Vec<_>, Vec<_>) =
                absent_masters(status).into_iter().partition(|absent| !absent.claimants.is_empty());
            vacant.retain(|absent| !is_being_restarted(absent.agreed, status));
            if vacant.is_empty() {
                return replaced.first().map(|absent| absent.takeover(layout));
            }
            (
                describe_vacancies(&vacant),
                format!(
                    "check the master's server and sidecar, and start whichever is down. A server that still answers may \
                     be accepting writes that its replicas lack. Only if it is lost and no failover replaces it, {promote}"
                ),
            )
        }
    };
    Some(Cause::new(NodeProblem::NO_MASTER, problem, remedy))
}

fn awaits_copy(problem: &NodeProblem) -> bool {
    problem.reason == CauseCode::ONLY_COPY.label()
}

/// Returns whether a node's server is running, but rejects its sidecar's login.
pub fn rejects_login(node: &UpgradeNode) -> bool {
    node.problems.iter().any(|problem| problem.reason == NodeProblem::LOGIN_REJECTED)
}

fn is_running(node: &UpgradeNode) -> bool {
    node.reachable || rejects_login(node)
}

/// The time after which the status shows that a restarted server answers again.
const REPORT_DELAY_MS_MAX: u64 = 3000;

/// Returns whether a node's sidecar has taken its server down, and is bringing it back.
fn is_being_restarted(node: &UpgradeNode, status: &UpgradeStatus) -> bool {
    let steps = [Step::Stop, Step::SetAside, Step::Install, Step::Start, Step::CatchUp, Step::Notify]
        .map(Step::label);
    let mut pending = status.transaction.iter().flat_map(|upgrade| &upgrade.pending);
    let has_sidecar = status.mesh.members.iter().any(|member| member.id == node.id && member.reachable);
    let is_restarting = |action: &PendingStatus| {
        // On a slow host, the agreed state can lag further behind the node's own report, which has a replication status.
        let is_recent = status.at_ms.saturating_sub(action.asked_at_ms) <= REPORT_DELAY_MS_MAX;
        let has_just_started =
            action.step == Step::GateAfter.label() && (is_recent || node.replication.is_some());
        steps.contains(&&*action.step) || has_just_started
    };
    has_sidecar
        && (pending.any(|action| action.node == node.id && is_restarting(action))
            || has_just_returned(node, status))
}

/// Returns whether a node has only just finished a step. The agreed state may not show yet that its restarted server answers.
pub(super) fn has_just_returned(node: &UpgradeNode, status: &UpgradeStatus) -> bool {
    let is_running = status.transaction.as_ref().is_some_and(|upgrade| !upgrade.over);
    let is_idle = node.part.as_ref().is_some_and(|part| part.heading.is_none());
    let last_step =
        status.journal.iter().find(|line| line.action.is_some() && line.node.as_ref() == Some(&node.id));
    let is_recent =
        last_step.is_some_and(|line| status.at_ms.saturating_sub(line.at_ms) <= REPORT_DELAY_MS_MAX);
    is_running && is_idle && is_recent
}

/// Returns the cause to report when a standalone server is unreachable, or `None` if the upgrade is restarting it.
fn single_is_down(single: &UpgradeNode, status: &UpgradeStatus) -> Option<Cause> {
    if is_being_restarted(single, status) {
        return None;
    }
    let problem = format!("The server of {} does not answer", escape_control(&single.id));
    Some(Cause::new(NodeProblem::NO_MASTER, problem, "see its log, and start it".to_owned()))
}

/// An unreachable node that the agreed state records as its shard's only master. It may still be accepting writes, because the
/// status can't distinguish an unreachable server from an unreachable sidecar.
struct AbsentMaster<'a> {
    agreed: &'a UpgradeNode,
    /// Other servers in the unreachable master's shard that claim to be master. The sidecars haven't accepted them as such, for
    /// example because no Sentinel confirms the change.
    claimants: Vec<&'a UpgradeNode>,
}

impl AbsentMaster<'_> {
    fn takeover(&self, layout: Layout) -> Cause {
        let agreed = escape_control(&self.agreed.id);
        let claimants = names(self.claimants.iter().map(|node| &node.id));
        let (verb, first_step) = match self.claimants.len() {
            1 => (
                "reports",
                format!("check that {claimants} has the newest data, and promote no other server"),
            ),
            _ => ("report", "keep the one with the newest data, and make the others its replicas".to_owned()),
        };
        let old_master = match layout {
            Layout::Shards => format!("Start the server of {agreed}, which then rejoins as a replica"),
            Layout::Sentinel => format!(
                "Don't start the server of {agreed}, because it would be a second master. Sentinels that are down may choose \
                 another master when they return"
            ),
            Layout::Unmanaged => {
                format!("Don't start the server of {agreed}, because it would be a second master")
            }
        };
        Cause::new(
            NodeProblem::NO_MASTER,
            format!(
                "{claimants} {verb} the master role, but the agreed master is still {agreed}, which does not answer"
            ),
            format!("{first_step}. {old_master}. If {agreed} is lost, run segue upgrade forget {agreed}"),
        )
    }
}

fn absent_masters(status: &UpgradeStatus) -> Vec<AbsentMaster<'_>> {
    // The status of a sidecar that has left the mesh is outdated.
    if status.mesh.failed.is_some() {
        return Vec::new();
    }
    let mut claimants: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for node in status.nodes.iter().filter(|node| reports_master_role(node)) {
        claimants.entry(node.shard).or_default().push(node);
    }
    let masters = || status.nodes.iter().filter(|node| node.role == NodeRole::Master);
    let served: BTreeSet<_> = masters().filter(|node| is_running(node)).map(|node| node.shard).collect();
    masters()
        .filter(|node| !served.contains(&node.shard))
        .map(|agreed| AbsentMaster {
            agreed,
            claimants: claimants.get(&agreed.shard).cloned().unwrap_or_default(),
        })
        .collect()
}

/// Returns whether a node is reachable and reports being a master, which shows as a replication status with no upstream link.
fn reports_master_role(node: &UpgradeNode) -> bool {
    node.reachable && node.replication.as_ref().is_some_and(|state| state.link.is_none())
}

/// Returns the IDs of the nodes that report the master role in place of an unreachable master.
pub fn unadopted_masters(status: &UpgradeStatus) -> BTreeSet<&str> {
    let claimants = absent_masters(status).into_iter().flat_map(|absent| absent.claimants);
    claimants.map(|node| node.id.as_str()).collect()
}

/// Describes the unreachable masters that no other server has replaced.
fn describe_vacancies(vacant: &[AbsentMaster<'_>]) -> String {
    let who = names(vacant.iter().map(|absent| &absent.agreed.id));
    let shards: BTreeSet<_> = vacant.iter().filter_map(|absent| absent.agreed.shard).collect();
    let scope = match (shards.first(), shards.len()) {
        (None, _) => String::new(),
        (Some(shard), 1) => format!(" in shard {shard}"),
        (_, count) => format!(" in {count} shards"),
    };
    format!(
        "No master is known to accept writes{scope}: the server or the sidecar of {who} does not answer, and no other node \
         has taken over"
    )
}

/// Returns the masters that have no replicas, and therefore can't be switched over.
pub fn lone_masters(nodes: &[UpgradeNode]) -> impl Iterator<Item = &UpgradeNode> {
    let replicas = nodes.iter().filter(|node| node.role == NodeRole::Secondary);
    let replicated: BTreeSet<_> = replicas.map(|node| node.shard).collect();
    nodes.iter().filter(move |node| node.role == NodeRole::Master && !replicated.contains(&node.shard))
}

/// Returns a cause for each pending switchover that can't start because the master has no replica.
pub fn missing_successors(status: &UpgradeStatus) -> Vec<Cause> {
    let is_moving = |node: &&UpgradeNode| {
        let next =
            node.part.as_ref().and_then(|part| part.steps.iter().find(|step| step.state != StepState::Done));
        next.is_some_and(|next| next.step == Step::MoveMaster.label())
    };
    let cause = |node: &UpgradeNode| {
        let id = escape_control(&node.id);
        Cause::new(
            Code::GateReplica.label(),
            format!("{id} can't be restarted, because it has no replica that could take over"),
            format!("start a replica of {id} on another host, and add it with segue deploy"),
        )
        .on(&node.id)
    };
    lone_masters(&status.nodes).filter(is_moving).map(cause).collect()
}

pub const UNFIT_MASTER_REFUSALS: [&str; 4] =
    ["empty-master", "deposed-master", "restarted-master", "unkept-copy"];

/// Returns every reported problem with its remedy, except those that [`no_master`] covers.
pub fn reported(nodes: &[UpgradeNode]) -> Vec<Cause> {
    let problems = nodes.iter().flat_map(|node| node.problems.iter().map(move |problem| (node, problem)));
    let cause = |(node, reported): (&UpgradeNode, &NodeProblem)| {
        let (problem, remedy) = explain(&escape_control(&node.id), reported);
        Cause::new(&reported.reason, problem, remedy).on(&node.id)
    };
    // A refusal is reported for a minute, but these advise drastic steps, which are wrong once another master has taken over.
    let is_outdated = |problem: &NodeProblem| {
        UNFIT_MASTER_REFUSALS.contains(&&*problem.reason) && nodes.iter().all(|node| node.in_sync)
    };
    let is_shown = |problem: &NodeProblem| {
        problem.reason != NodeProblem::NO_MASTER && !awaits_copy(problem) && !is_outdated(problem)
    };
    problems.filter(|(_, problem)| is_shown(problem)).map(cause).collect()
}

fn explain(node: &str, NodeProblem { reason, peer, detail }: &NodeProblem) -> (String, String) {
    let peer = peer.as_deref().map_or_else(|| "a peer".to_owned(), escape_control);
    if reason == NodeProblem::MISSING_DIAL {
        return (
            format!(
                "The config of {node} has no dial for {peer}: while {peer} is master, the server of {node} would replicate \
                 from it past all sidecars, untranslated"
            ),
            format!(
                "add dial = \"HOST:PORT\" to [[peer]] {peer} there: the address of the [[link]] at which {peer}'s sidecar \
                 accepts replicas; then reload the config"
            ),
        );
    }
    if reason == NodeProblem::LOGIN_REJECTED {
        return (
            format!("The server of {node} is running, but rejects the sidecar's password"),
            "run segue deploy again; or update the password_file of that server on every node, and reload the sidecars".to_owned(),
        );
    }
    if reason == NodeProblem::FOREIGN_ORDERS {
        return (
            format!(
                "Something keeps changing the master of {node} ({}), which undoes the upgrade's steps",
                escape_control(detail)
            ),
            "find out who does it, and pause that for the upgrade: an operator of Kubernetes for example by scaling its \
             deployment to 0"
                .to_owned(),
        );
    }
    if reason == NodeProblem::CLIENTS_MISLED {
        return (
            format!("Clients may not find the server of {node}, the new master: {}", escape_control(detail)),
            format!(
                "repair what the hook needs on {node} if it fails or hangs; the upgrade stops no server before it succeeds, and \
                 repeats it 10 s after a failure"
            ),
        );
    }
    if reason == NodeProblem::CHANGED_OUTSIDE {
        let remedy = "make sure that nothing changes it again; the upgrade and a rollback both start from what it runs";
        return (capitalized(&escape_control(detail)), remedy.to_owned());
    }
    if reason == CauseCode::ROLE_NOT_RETURNED.label() {
        let remedy = format!(
            "correct what its switchover waited for, if anything, and run segue hand-over --to {node}"
        );
        return (capitalized(&escape_control(detail)), remedy);
    }
    if reason == NodeProblem::OUTSIDE_REPLICA {
        let remedy = "before you finalize, upgrade it yourself, or add it with segue deploy (in a Redis Cluster, after CLUSTER \
                      MEET). Otherwise it stops at the first content that it can't hold, and can't sync at all once Segue \
                      is removed";
        return (escape_control(detail), remedy.to_owned());
    }
    if let Some(row) = CauseCode::added().iter().find(|row| row.code.label() == reason) {
        return (format!("On {node}, {}", escape_control(detail)), row.remedy.replace('`', ""));
    }
    let remedy = advice::for_refused_link(reason, detail).unwrap_or("see segue status there");
    let reason = escape_control(reason);
    let detail = escape_control(detail);
    (format!("The sidecar of {node} refuses links of {peer} ({reason}): {detail}"), remedy.to_owned())
}

/// Detects a replication loop that leaves the cluster without a master, and returns the problem and its remedy. Returns `None` if
/// any reachable server has no upstream: that server is either a master or hasn't reported since the last switchover.
pub fn loop_of_stores(nodes: &[UpgradeNode]) -> Option<(String, String)> {
    if nodes.iter().any(|node| node.store.is_some() && node.reachable && node.follows.is_none()) {
        return None;
    }
    let follows: BTreeMap<_, _> =
        nodes.iter().filter_map(|node| Some((&node.id, node.follows.as_ref()?))).collect();
    let way = |from| std::iter::successors(Some(from), |id: &&String| follows.get(id).copied());
    let mut visited = BTreeSet::new();
    let mut in_circle = BTreeSet::new();
    for node in nodes {
        let new: Vec<_> = way(&node.id).take_while(|id| visited.insert(*id)).collect();
        // A way that runs into itself is a circle from there on.
        let end = new.last().and_then(|last| follows.get(last));
        in_circle.extend(new.into_iter().skip_while(|id| Some(id) != end));
    }
    let first = nodes.iter().find(|node| in_circle.contains(&node.id))?;
    let ids: Vec<_> =
        way(&first.id).take_while(|id| in_circle.remove(id)).map(|id| escape_control(id)).collect();
    let problem = match &*ids {
        [one] => format!("The server of {one} replicates from itself, so it is not a master"),
        ids => format!(
            "The servers of {} replicate from each other in a ring, so none of them is a master",
            ids.join(", ")
        ),
    };
    let remedy = "promote the server with the newest data (REPLICAOF NO ONE), then point the others at it, and find out who has \
                  set this";
    Some((problem, remedy.to_owned()))
}

#[cfg(test)]
mod tests {
    use segue_api::upgrade::{LinkState, Replication};

    use super::*;
    use crate::cli::upgrade::tests::upgrading;

    #[test]
    fn a_promotion_is_not_suggested_again_once_a_replica_has_taken_over() {
        let mut status = upgrading();
        status.nodes.iter_mut().for_each(|node| node.reachable = node.role != NodeRole::Master);
        let mut cause_with = |link| {
            status.nodes[1].replication =
                Some(Replication { at_ms: 0, offset: 1, lag_bytes: None, source: None, link });
            no_master(&status).unwrap()
        };
        assert!(cause_with(Some(LinkState::Down)).remedy.contains("REPLICAOF NO ONE"));
        let Cause { problem, remedy, .. } = cause_with(None);
        assert_eq!(
            problem,
            "n2 reports the master role, but the agreed master is still n1, which does not answer"
        );
        assert!(!remedy.contains("REPLICAOF") && remedy.ends_with("segue upgrade forget n1"), "{remedy}");

        status.nodes[2].replication = status.nodes[1].replication.clone();
        assert_eq!(unadopted_masters(&status), ["n2", "n3"].into());
        assert!(no_master(&status).unwrap().remedy.starts_with("keep the one with the newest data"));
    }

    #[test]
    fn a_single_server_is_missed_only_outside_its_planned_restart() {
        let mut status = upgrading();
        status.nodes.retain(|node| node.part.as_ref().is_some_and(|part| part.heading.is_some()));
        status.nodes.truncate(1);
        status.nodes[0].reachable = false;
        status.mesh.members.iter_mut().for_each(|member| member.reachable = true);
        let single = status.nodes[0].id.clone();
        let pending = &mut status.transaction.as_mut().unwrap().pending[0];
        (pending.node, pending.step) = (single, "start".to_owned());
        assert!(no_master(&status).is_none());

        let pending = &mut status.transaction.as_mut().unwrap().pending[0];
        (pending.step, pending.asked_at_ms) = ("gate-after".to_owned(), 0);
        for (at_ms, is_reported, is_missed) in [
            (REPORT_DELAY_MS_MAX, false, false),
            (REPORT_DELAY_MS_MAX + 1, false, true),
            (60_000, true, false),
        ] {
            status.at_ms = at_ms;
            status.nodes[0].replication = is_reported.then_some(Replication {
                at_ms,
                offset: 1,
                lag_bytes: None,
                source: None,
                link: None,
            });
            assert_eq!(no_master(&status).is_some(), is_missed, "after {at_ms} ms");
        }
        status.transaction = None;
        assert_eq!(no_master(&status).unwrap().remedy, "see its log, and start it");
    }

    fn problem_with_n2(reason: &str) -> NodeProblem {
        NodeProblem { reason: reason.to_owned(), peer: Some("n2".to_owned()), detail: "why".to_owned() }
    }

    #[test]
    fn an_election_that_waits_for_a_copy_is_explained_once_with_the_elected_server() {
        let mut status = upgrading();
        status.nodes[0].problems = vec![problem_with_n2(CauseCode::ONLY_COPY.label())];
        assert!(no_master(&status).unwrap().remedy.ends_with("REPLICAOF NO ONE on the server of n2"));
        assert!(reported(&status.nodes).is_empty());
    }

    #[test]
    fn an_empty_master_is_no_longer_shown_once_all_nodes_are_in_sync() {
        let mut nodes = upgrading().main.nodes;
        nodes[0].problems = vec![problem_with_n2("empty-master")];
        for is_in_sync in [false, true] {
            nodes.iter_mut().for_each(|node| node.in_sync = is_in_sync);
            assert_eq!(reported(&nodes).is_empty(), is_in_sync);
        }
    }

    #[test]
    fn refused_links_and_missing_addresses_of_other_nodes_are_explained() {
        let mut nodes = upgrading().main.nodes;
        let problem = |reason: &str, detail: &str| NodeProblem {
            reason: reason.to_owned(),
            peer: Some("n2".to_owned()),
            detail: detail.to_owned(),
        };
        nodes[0].problems = vec![
            problem("loss", "redis-6.0 cannot represent vector-set: a key"),
            problem(NodeProblem::MISSING_DIAL, "[[peer]] n2 has no dial"),
            problem(NodeProblem::FOREIGN_ORDERS, "REPLICAOF, 5 times within 2 minutes"),
            problem(NodeProblem::NO_MASTER, "n2 does not answer"),
            problem(NodeProblem::CLIENTS_MISLED, "the hook master_moved failed: no route"),
        ];
        let found = reported(&nodes);
        assert_eq!(
            found[0].problem,
            "The sidecar of n1 refuses links of n2 (loss): redis-6.0 cannot represent vector-set: a key"
        );
        assert!(found[0].remedy.contains("segue translate --loss degrade"), "{found:?}");
        assert!(found[1].problem.starts_with("The config of n1 has no dial for n2: "), "{found:?}");
        assert_eq!(found[0].code, "loss");
        assert!(found[2].problem.contains("the master of n1 (REPLICAOF, 5 times"), "{found:?}");
        assert!(
            found[3].problem.ends_with("n1, the new master: the hook master_moved failed: no route"),
            "{found:?}"
        );
    }

    #[test]
    fn a_master_that_has_lost_its_last_replica_is_named_when_its_turn_comes() {
        let mut status = upgrading();
        let moving =
            status.nodes.iter().find_map(|node| node.part.clone().filter(|part| part.heading.is_some()));
        let mut moving = moving.unwrap();
        moving.steps.retain(|step| step.step == Step::MoveMaster.label());
        moving.steps[0].state = StepState::Ahead;
        status.nodes[0].part = Some(moving);
        assert!(missing_successors(&status).is_empty());
        status.nodes.truncate(1);
        assert!(missing_successors(&status)[0].problem.starts_with("n1 can't be restarted"));
    }

    #[test]
    fn stores_that_follow_each_other_are_found() {
        let mut nodes = upgrading().main.nodes;
        let mut found = |follows: [Option<&str>; 3]| {
            for (node, follows) in nodes.iter_mut().zip(follows) {
                node.follows = follows.map(str::to_owned);
            }
            loop_of_stores(&nodes).map(|(problem, _)| problem)
        };
        assert_eq!(found([None, Some("n1"), Some("n2")]), None);
        assert!(
            found([Some("n2"), Some("n1"), Some("n1")]).unwrap().contains("n1, n2 replicate from each other")
        );
        assert_eq!(
            found([None, Some("n3"), Some("n2")]),
            None,
            "n1 is master, or was not heard since a move"
        );
        assert!(found([Some("n1"), Some("n1"), Some("n1")]).unwrap().contains("n1 replicates from itself"));
        assert_eq!(found([None, Some("gone"), None]), None);
    }

    #[test]
    fn only_the_masters_own_rejected_login_explains_its_silence() {
        let cause_if_rejected_by = |role| {
            let mut status = upgrading();
            for node in &mut status.nodes {
                node.reachable = false;
                if node.role == role {
                    let reason = NodeProblem::LOGIN_REJECTED.to_owned();
                    node.problems.push(NodeProblem { reason, peer: None, detail: String::new() });
                }
            }
            no_master(&status)
        };
        assert!(cause_if_rejected_by(NodeRole::Master).is_none());
        assert!(cause_if_rejected_by(NodeRole::Secondary).unwrap().remedy.starts_with("check with ROLE"));
    }

    #[test]
    fn a_remedy_fits_the_layout() {
        let remedies = |managers: &[&str], shard| {
            let mut status = upgrading();
            status.managers = managers.iter().map(|manager| (*manager).to_owned()).collect();
            for node in &mut status.nodes {
                (node.reachable, node.shard) = (node.role != NodeRole::Master, shard);
            }
            let vacant = no_master(&status).unwrap().remedy;
            status.nodes[1].replication =
                Some(Replication { at_ms: 0, offset: 1, lag_bytes: None, source: None, link: None });
            let both = vacant + &no_master(&status).unwrap().remedy;
            ["CLUSTER", "Sentinel", "REPLICAOF", "second master"].map(|part| both.contains(part))
        };
        assert_eq!(remedies(&[], Some(1)), [true, false, false, false]);
        assert_eq!(remedies(&["3 Sentinels"], None), [false, true, false, true]);
        assert_eq!(remedies(&[], None), [false, false, true, true]);
    }
}
