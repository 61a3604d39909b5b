//! Lists what an upgrade is waiting for.

use segue_api::{
    code::Code,
    upgrade::{NodeRole, PendingStatus, TransactionStatus, UpgradeNode, UpgradeStatus},
};
use segue_ops::escape_control;
use segue_upgrade::{
    phase_kind::PhaseKind,
    steps::{Generation, Step},
    transaction::PauseCause,
};

use super::{
    causes::{self, Cause},
    line,
    outcome::{decision, rollback_command},
    problems,
};
use crate::wording::{capitalized, since};

/// The longest wait expected in a healthy upgrade, such as for a restarted Sentinel's first hello message. Shorter waits are not
/// reported.
pub const NORMAL_WAIT_MS_MAX: u64 = 10_000;

/// Lists everything that the upgrade is waiting for, each with a remedy.
pub fn obstacles(status: &UpgradeStatus) -> Vec<Cause> {
    let mut found = Vec::from_iter(problems::no_master(status));
    let has_master = found.is_empty();
    let mut add = |code: &str, problem: String, remedy: &str| found.push(Cause::new(code, problem, remedy));
    if status.mesh.failed.is_some() {
        add(
            Code::MeshOut.label(),
            format!("{}; the rest of this status may be outdated", mesh(status)),
            "use another node, and repair this one, for example by freeing space in state.dir; it then rejoins \
             automatically, and its links work meanwhile",
        );
        return found;
    }
    let members = &status.mesh.members;
    let unreachable = unreachable(status);
    let voters = members.iter().filter(|member| member.votes).count();
    let answering = members.iter().filter(|member| member.votes && member.reachable).count();
    // With an etcd, the sidecars have no votes.
    if status.mesh.leader.is_none() && answering * 2 > voters {
        add(
            Code::MeshMajority.label(),
            format!("The sidecars have no leader yet, although {answering} of {voters} voters answer"),
            "start the missing sidecars, because a new mesh forms only once all have answered; otherwise wait for the election",
        );
    } else if status.mesh.leader.is_none() || voters > 0 && answering * 2 <= voters {
        add(
            Code::MeshMajority.label(),
            format!(
                "The upgrade waits for a majority of the sidecars ({answering} of {voters} voters answer)"
            ),
            "start the missing sidecars, and check that they reach each other's mesh address; links work meanwhile",
        );
    }
    if !unreachable.is_empty() {
        add(
            Code::SidecarSilent.label(),
            silent_sidecars(&unreachable.join(", ")),
            "start them; they then continue with the steps of their nodes. Drop a node that is gone for good with segue upgrade forget NODE",
        );
    }
    let running = status.transaction.as_ref().filter(|transaction| !transaction.over);
    if let Some(transaction) = running
        && let Some(pause) = &transaction.paused
    {
        let code = causes::of_halt(transaction, &pause.why).map_or(&*pause.cause, |code| code.label());
        let problem = format!("The upgrade is paused: {}", escape_control(&pause.why));
        add(&escape_control(code), problem, &escape_control(&pause.advice));
    }
    // Other failures, such as by the operator's abort, need no remedy.
    if let Some(last) =
        status.transaction.as_ref().filter(|last| PhaseKind::of(&last.phase) == PhaseKind::Failed)
        && let Some(reason) = &last.reason
        && let Some(code) = causes::of_halt(last, reason)
    {
        add(
            code.label(),
            format!("The upgrade failed: {}", escape_control(reason)),
            "repair that, then start the upgrade again",
        );
    }
    if let Some(transaction) = running {
        for each in &transaction.pending {
            let timeout =
                on_timeout(&each.step).replace("{deadline}", &since(status.at_ms, each.deadline_ms));
            let waits = |why| causes::of_node(transaction, &each.node, why).unwrap_or(Code::StepWaiting);
            let code = each.waits_for.as_deref().map_or(Code::StepRunning, waits);
            let remedy = if each.waits_for.is_some() && code != Code::StepWaiting && is_slow(each, status) {
                format!("{} Otherwise, {timeout}", code.explanation().1.replace('`', ""))
            } else {
                format!("nothing yet; {timeout}")
            };
            add(code.label(), pending(each, status, true), &remedy);
        }
        found.extend(blocked_nodes(status, transaction));
        found.extend(abandoned_nodes(status, transaction));
        found.extend(problems::missing_successors(status));
    }
    for node in status
        .nodes
        .iter()
        .filter(|node| !node.reachable && node.role != NodeRole::Witness && !problems::rejects_login(node))
    {
        // A node that is being upgraded has no running store for a while, or is listed as blocked.
        if running.is_none() || node.part.as_ref().is_none_or(|progress| progress.heading.is_none()) {
            let id = escape_control(&node.id);
            let problem = if unreachable.contains(&id) {
                format!("The server of {id} may be running, but can't be observed without its sidecar")
            } else {
                format!("The server of {id} does not answer")
            };
            found.push(Cause::new(
                Code::StoreSilent.label(),
                problem,
                "check the server, and the log of its sidecar",
            ));
        }
    }
    found.extend(problems::reported(&status.nodes));
    let looped = problems::loop_of_stores(&status.nodes);
    found.extend(looped.map(|(problem, remedy)| Cause::new(Code::StoreLoop.label(), problem, remedy)));
    // Restoring a master comes before any decision.
    let decision = decision(status).filter(|_| has_master);
    found.extend(
        decision.map(|(state, remedy)| Cause::new(Code::Decision.label(), capitalized(&state), remedy)),
    );
    found
}

/// Counts the problems that need operator action. This excludes steps that are progressing normally, and the planned waits for
/// approval before upgrading the master and before finalizing.
pub fn problem_count(status: &UpgradeStatus) -> usize {
    let mut settled = status.clone();
    if let Some(transaction) = &mut settled.transaction {
        transaction.pending.retain(|step| step.waits_for.is_some() && is_slow(step, status));
    }
    let planned = [Code::Decision.label(), PauseCause::Barrier.label()];
    obstacles(&settled).iter().filter(|cause| !planned.contains(&&*cause.code)).count()
}

pub fn mesh(status: &UpgradeStatus) -> String {
    mesh_with(status, |silent| silent.join(" and "))
}

/// Describes the mesh in one line. `list` formats the names if several sidecars are unreachable.
pub fn mesh_with(status: &UpgradeStatus, list: fn(&[String]) -> String) -> String {
    if let Some(error) = &status.mesh.failed {
        return format!(
            "{} has dropped out of the mesh: {}",
            escape_control(&status.node),
            escape_control(error)
        );
    }
    let members = &status.mesh.members;
    let unreachable = unreachable(status);
    let leader = status.mesh.leader.as_deref().map_or_else(|| "nobody".to_owned(), escape_control);
    let silent = match &*unreachable {
        [] => String::new(),
        [one] => format!(", {one} does not"),
        several => format!(", {} do not", list(several)),
    };
    format!(
        "{} of {} sidecars answer{silent}; their leader is {leader} (as {} sees it)",
        members.len() - unreachable.len(),
        members.len(),
        escape_control(&status.node)
    )
}

/// Returns the IDs of the unreachable sidecars.
pub fn unreachable(status: &UpgradeStatus) -> Vec<String> {
    let unreachable = status.mesh.members.iter().filter(|member| !member.reachable);
    unreachable.map(|member| escape_control(&member.id)).collect()
}

pub fn silent_sidecars(names: &str) -> String {
    format!("These sidecars do not answer: {names}")
}

pub fn is_slow(step: &PendingStatus, status: &UpgradeStatus) -> bool {
    status.at_ms.saturating_sub(step.asked_at_ms) > NORMAL_WAIT_MS_MAX
}

/// Describes a step in progress. The reason that it is waiting is included only if `shows_wait` is set, because it would look
/// like an error during a short, normal wait.
pub fn pending(pending: &PendingStatus, status: &UpgradeStatus, shows_wait: bool) -> String {
    let PendingStatus { node, step, attempt, claimed, waits_for, asked_at_ms, deadline_ms, .. } = pending;
    let elapsed = since(*asked_at_ms, status.at_ms);
    let left = since(status.at_ms, *deadline_ms);
    let mut text = format!("{node}: {step}, {elapsed} so far, times out in {left}");
    if *attempt > 1 {
        text += &format!("; attempt {attempt}");
        if let Some((_, why)) = line::last_failure(status, node) {
            text += &format!(", after this failure: {why}");
        }
    }
    match waits_for {
        Some(reason) if shows_wait => text += &format!("; waiting: {reason}"),
        None if !claimed => text += "; not yet started by its sidecar",
        _ => {}
    }
    escape_control(&text)
}

/// Lists the nodes that can't continue, each with a remedy. A node whose problem caused the current pause is skipped, because the
/// pause is shown separately.
pub fn blocked_nodes(status: &UpgradeStatus, transaction: &TransactionStatus) -> Vec<Cause> {
    let can_turn_back =
        !matches!(PhaseKind::of(&transaction.phase), PhaseKind::Finalizing | PhaseKind::RollingBack);
    let alternative =
        if can_turn_back { format!(", or {}", rollback_command(transaction)) } else { String::new() };
    let mut found = Vec::new();
    for node in &status.nodes {
        let Some(progress) = &node.part else { continue };
        let Some(blocked) = &progress.blocked else { continue };
        let id = escape_control(&node.id);
        let reason = escape_control(blocked);
        let code = causes::of_node(transaction, &node.id, blocked).unwrap_or(Code::StepFailed).label();
        let down =
            if node.reachable || problems::rejects_login(node) { "" } else { ", and its server is down" };
        if progress.heading.as_deref() == Some("old") {
            let from = escape_control(&transaction.from);
            found.push(Cause::new(
                code,
                format!("{id} can't return to {from}{down}: {reason}"),
                "repair that, then segue upgrade resume".to_owned(),
            ));
        } else if transaction.paused.as_ref().is_none_or(|pause| pause.why != *blocked) {
            found.push(Cause::new(
                code,
                format!("{id} is blocked{down}: {reason}"),
                format!("repair that, then segue upgrade resume{alternative}"),
            ));
        }
    }
    found
}

/// Lists the nodes whose upgrade failed during a pause that the operator requested. These failures would otherwise be hidden,
/// because the status shows only the original reason for a pause.
fn abandoned_nodes(status: &UpgradeStatus, transaction: &TransactionStatus) -> Vec<Cause> {
    let is_by_operator =
        transaction.paused.as_ref().is_some_and(|pause| pause.cause == PauseCause::Operator.label());
    if !is_by_operator || transaction.reason.is_some() {
        return Vec::new();
    }
    let is_idle_and_old = |node: &&UpgradeNode| {
        node.part
            .as_ref()
            .is_some_and(|part| part.generation == Generation::Old.label() && part.heading.is_none())
    };
    let cause = |node: &UpgradeNode| {
        let (step, why) = line::last_failure(status, &node.id)?;
        let problem = format!("{} was not upgraded, because {} failed: {why}", node.id, step.label());
        let remedy = format!("repair that, then segue upgrade resume, or {}", rollback_command(transaction));
        Some(Cause::new(Code::StepFailed.label(), escape_control(&problem), remedy))
    };
    status.nodes.iter().filter(is_idle_and_old).filter_map(cause).collect()
}

/// Describes what happens if `step` times out. The text may contain a `{deadline}` placeholder.
fn on_timeout(step: &str) -> &'static str {
    // The upgrade of a node has every gate.
    let is_gate =
        Step::sequence(Generation::New).iter().any(|known| known.label() == step && known.is_gate());
    if is_gate {
        "the upgrade pauses if this takes longer than another {deadline}"
    } else if step == Step::Finalize.label() {
        "the step is repeated until it succeeds"
    } else {
        "after {deadline}, the step counts as failed, and is repeated up to attempts_max times"
    }
}
