//! Lists what an upgrade is waiting for.

use std::collections::BTreeSet;

use segue_api::{
    cause_code::CauseCode,
    code::Code,
    facts::FullStatus,
    upgrade::{NodeProblem, NodeRole, PendingStatus, TransactionStatus, UpgradeNode},
};
use segue_ops::{escape_control, leave};
use segue_upgrade::{
    compat::{Feature, FormatRules},
    status::phase_kind::PhaseKind,
    steps::{Generation, Step},
    transaction::PauseCause,
};

use super::{
    causes::{self, Cause},
    client_impact, health, line,
    outcome::{decision, rollback_command},
    problems,
};
use crate::wording::{capitalized, names, since};

/// The longest wait expected in a healthy upgrade, such as for a restarted Sentinel's first hello message. Shorter waits are not
/// reported.
pub const NORMAL_WAIT_MS_MAX: u64 = 10_000;

/// Lists everything that the upgrade is waiting for, each with a remedy.
pub fn obstacles(status: &FullStatus) -> Vec<Cause> {
    let mut found = Vec::from_iter(no_master(status));
    let has_master = found.is_empty();
    if status.mesh.failed.is_some() {
        let problem = format!("{}; the rest of this status may be outdated", mesh(status));
        let remedy = "use another node, and repair this one, for example by freeing space in state.dir; it then rejoins \
                      automatically, and its links work meanwhile";
        found.push(Cause::new(Code::MeshOut.label(), problem, remedy).on(&status.node));
        return found;
    }
    found.extend(missing_majority(status));
    found.extend(missing_sidecars(status));
    let harm = health::causes(status);
    // A finding has the figures that its pause lacks.
    found.extend(halt(status).filter(|halt| harm.iter().all(|finding| finding.code != halt.code)));
    found.extend(harm);
    if let Some(transaction) = running(status) {
        found.extend(transaction.pending.iter().map(|step| unfinished_step(step, status)));
        found.extend(blocked_nodes(status, transaction));
        found.extend(abandoned_nodes(status, transaction));
        found.extend(problems::missing_successors(status));
    }
    found.extend(client_impact::obstacle(status));
    found.extend(silent_servers(status));
    found.extend(unconfirmed_rollback(status));
    found.extend(problems::reported(&status.nodes));
    if let Some((problem, remedy)) = problems::loop_of_stores(&status.nodes) {
        // The ring is why there is no master, and two remedies could contradict each other.
        let remedy = if has_master {
            remedy
        } else {
            "restore a master as described above, and find out who has set this".to_owned()
        };
        found.push(Cause::new(Code::StoreLoop.label(), problem, remedy));
    }
    // Restoring a master comes before any decision.
    if has_master && let Some((state, remedy)) = decision(status) {
        found.push(Cause::new(Code::Decision.label(), capitalized(&state), remedy));
    }
    found
}

/// Returns the cause if there is no working master. If the new release has failed there, the rollback is the first remedy.
pub fn no_master(status: &FullStatus) -> Option<Cause> {
    let mut cause = problems::no_master(status)?;
    let is_master = |node: &&UpgradeNode| node.role == NodeRole::Master;
    let unobserved = BTreeSet::from_iter(unreachable(status));
    let is_being_restored = |node: &UpgradeNode| {
        let is_rolling_back =
            running(status).is_some_and(|it| PhaseKind::of(&it.phase) == PhaseKind::RollingBack);
        is_rolling_back
            && is_master(&node)
            && !node.reachable
            && !unobserved.contains(&escape_control(&node.id))
    };
    let has_failed_master = failed_upgraded_nodes(status).any(|node| is_master(&node))
        || status.nodes.iter().any(is_being_restored);
    // Below that level, a rollback waits for a master.
    if has_failed_master && FormatRules::at_level(status.format_level).has(Feature::Repairs) {
        let transaction = running(status)?;
        cause.remedy = match (PhaseKind::of(&transaction.phase), &transaction.paused) {
            (PhaseKind::RollingBack, None) => {
                "nothing; the rollback restores a master from the newest copy".to_owned()
            }
            (PhaseKind::RollingBack, Some(pause)) => escape_control(&pause.advice),
            _ => format!(
                "run {}, which restores a master on {} from the newest copy. To stay on {}, {}",
                rollback_command(status),
                escape_control(&transaction.from),
                escape_control(&transaction.to),
                cause.remedy
            ),
        };
    }
    Some(cause)
}

/// Returns the nodes whose sidecars report that their upgraded servers don't answer, as long as a rollback is possible.
fn failed_upgraded_nodes(status: &FullStatus) -> impl Iterator<Item = &UpgradeNode> {
    let is_open =
        running(status).is_some_and(|transaction| PhaseKind::of(&transaction.phase) != PhaseKind::Finalizing);
    let unobserved = BTreeSet::from_iter(unreachable(status));
    status.nodes.iter().filter(move |node| {
        let is_upgraded = node.part.as_ref().is_some_and(|part| part.generation == Generation::New.label());
        let is_observed = !problems::rejects_login(node) && !unobserved.contains(&escape_control(&node.id));
        is_open && is_upgraded && !node.reachable && is_observed
    })
}

/// Offers the rollback if an upgraded server is down, and nothing is restarting it.
pub fn rollback_offer(status: &FullStatus) -> Option<Cause> {
    let transaction = running(status).filter(|transaction| transaction.reason.is_none())?;
    let is_idle = |node: &&UpgradeNode| node.part.as_ref().is_some_and(|part| part.heading.is_none());
    let failed: Vec<_> = failed_upgraded_nodes(status).filter(is_idle).map(|node| &node.id).collect();
    // A missing master's cause has the same offer.
    if failed.is_empty() || problems::no_master(status).is_some() {
        return None;
    }
    let problem = format!("{} doesn't answer on {}", escape_control(&transaction.to), names(failed));
    let remedy = format!("if the new release is the cause, run {}", rollback_command(status));
    Some(Cause::new(Code::StoreSilent.label(), problem, remedy))
}

fn running(status: &FullStatus) -> Option<&TransactionStatus> {
    status.transaction.as_ref().filter(|transaction| !transaction.over)
}

fn missing_majority(status: &FullStatus) -> Option<Cause> {
    let members = &status.mesh.members;
    let voters = members.iter().filter(|member| member.votes).count();
    let answering = members.iter().filter(|member| member.votes && member.reachable).count();
    let has_majority = answering * 2 > voters;
    // With etcd, no sidecar votes.
    if status.mesh.leader.is_some() && (has_majority || voters == 0) {
        return None;
    }
    let code = Code::MeshMajority.label();
    if has_majority {
        return Some(Cause::new(
            code,
            format!("The sidecars have no leader yet, although {answering} of {voters} voters answer"),
            "start the missing sidecars, because a new mesh forms only once all have answered; otherwise wait for the election",
        ));
    }
    Some(Cause::new(
        code,
        format!("The upgrade waits for a majority of the sidecars ({answering} of {voters} voters answer)"),
        "start the missing sidecars, and check that they reach each other's mesh address; links work meanwhile",
    ))
}

fn missing_sidecars(status: &FullStatus) -> Option<Cause> {
    let unreachable = unreachable(status);
    if unreachable.is_empty() {
        return None;
    }
    let if_lost = match leave::lost_partner(status) {
        Some(partner) => leave::way_out_without(&escape_control(partner)),
        None => "Drop a node that is gone for good with segue upgrade forget NODE".to_owned(),
    };
    let remedy = format!("start them; they then continue with the steps of their nodes. {if_lost}");
    Some(Cause::new(Code::SidecarSilent.label(), silent_sidecars(&unreachable.join(", ")), remedy))
}

/// Returns why the upgrade is paused or has failed. A failure without a code, such as an abort, needs no remedy.
fn halt(status: &FullStatus) -> Option<Cause> {
    let transaction = status.transaction.as_ref()?;
    if PhaseKind::of(&transaction.phase) == PhaseKind::Failed {
        let reason = transaction.reason.as_ref()?;
        let code = causes::of_halt(status, reason)?;
        let problem = format!("The upgrade failed: {}", escape_control(reason));
        return Some(Cause::new(code.label(), problem, "repair that, then start the upgrade again"));
    }
    let pause = running(status)?.paused.as_ref()?;
    let code = causes::of_halt(status, &pause.why);
    let label = code.as_ref().map_or(&*pause.cause, |code| code.label());
    let problem = format!("The upgrade is paused: {}", escape_control(&pause.why));
    Some(Cause { node: pause.node.clone(), ..Cause::new(label, problem, escape_control(&pause.advice)) })
}

fn unfinished_step(step: &PendingStatus, status: &FullStatus) -> Cause {
    let timeout = on_timeout(&step.step, &since(status.at_ms, step.deadline_ms));
    let code = step.waits_for.as_ref().and_then(|why| causes::of_node(status, &step.node, why));
    let remedy = match &code {
        Some(code) if is_slow(step, status) => {
            format!(
                "{}{} Otherwise, {timeout}",
                replicas_to_repair(code, status),
                code.remedy().replace('`', "")
            )
        }
        _ => format!("nothing yet; {timeout}"),
    };
    let general = if step.waits_for.is_some() { Code::StepWaiting } else { Code::StepRunning };
    Cause::new(code.unwrap_or(general.into()).label(), pending(step, status, true), remedy).on(&step.node)
}

/// Identifies the replicas that are out of sync, if that is what a step is waiting for.
fn replicas_to_repair(code: &CauseCode, status: &FullStatus) -> String {
    let replicas = status.nodes.iter().filter(|node| node.role == NodeRole::Secondary);
    let behind: Vec<_> =
        replicas.filter(|node| !(node.reachable && node.in_sync)).map(|node| &node.id).collect();
    if behind.is_empty() || ![CauseCode::MIN_REPLICAS, Code::GateUnlinked.into()].contains(code) {
        return String::new();
    }
    format!(
        "Not in sync: {}; the server's log there may show why, such as a wrong masterauth. ",
        names(behind)
    )
}

/// Returns the cause if a rollback has restored every node, and only waits for some that don't answer.
pub fn unconfirmed_rollback(status: &FullStatus) -> Option<Cause> {
    let transaction = running(status).filter(|transaction| {
        PhaseKind::of(&transaction.phase) == PhaseKind::RollingBack
            && transaction.pending.is_empty()
            && transaction.paused.is_none()
    })?;
    let mut silent = Vec::new();
    for node in &status.nodes {
        let Some(part) = &node.part else { continue };
        if part.generation != Generation::Old.label() || part.heading.is_some() {
            return None;
        }
        let is_silent = !node.reachable && !problems::has_just_returned(node, status);
        silent.extend(is_silent.then_some(&node.id));
    }
    if silent.is_empty() {
        return None;
    }
    let from = escape_control(&transaction.from);
    let problem =
        format!("The other nodes run {from}, and the rollback waits for an answer from {}", names(silent));
    let remedy = "restart the server or its sidecar, whichever doesn't answer, or drop a node that is gone for good with segue upgrade forget NODE";
    Some(Cause::new(Code::GateNode.label(), problem, remedy))
}

/// Lists the servers that don't answer, except those that the upgrade is restarting.
fn silent_servers(status: &FullStatus) -> Vec<Cause> {
    let unobserved = BTreeSet::from_iter(unreachable(status));
    let upgraded: BTreeSet<_> = failed_upgraded_nodes(status).map(|node| &node.id).collect();
    let offer = rollback_offer(status);
    let mut found = Vec::new();
    for node in &status.nodes {
        let is_restarting =
            running(status).is_some() && node.part.as_ref().is_some_and(|part| part.heading.is_some());
        if node.reachable || node.role == NodeRole::Witness || problems::rejects_login(node) || is_restarting
        {
            continue;
        }
        let id = escape_control(&node.id);
        let problem = if unobserved.contains(&id) {
            format!("The server of {id} may be running, but can't be observed without its sidecar")
        } else {
            format!("The server of {id} does not answer")
        };
        let mut remedy = "check the server, and the log of its sidecar".to_owned();
        if let Some(offer) = offer.as_ref().filter(|_| upgraded.contains(&node.id)) {
            remedy += &format!("; {}", offer.remedy);
        }
        found.push(Cause::new(Code::StoreSilent.label(), problem, remedy).on(&node.id));
    }
    found
}

/// Counts the problems that need operator action. This excludes steps that are progressing normally, and the planned waits for
/// approval before upgrading the master and before finalizing. An outside change counts only through the pause that it causes.
pub fn problem_count(status: &FullStatus) -> usize {
    let mut settled = status.clone();
    if let Some(transaction) = &mut settled.transaction {
        transaction.pending.retain(|step| step.waits_for.is_some() && is_slow(step, status));
    }
    for node in &mut settled.nodes {
        node.problems.retain(|problem| problem.reason != NodeProblem::CHANGED_OUTSIDE);
    }
    let planned = [Code::Decision.label(), PauseCause::Barrier.label()];
    obstacles(&settled).iter().filter(|cause| !planned.contains(&&*cause.code)).count()
}

pub fn mesh(status: &FullStatus) -> String {
    mesh_with(status, |silent| silent.join(" and "))
}

/// Describes the mesh in one line. `list` formats the names if several sidecars are unreachable.
pub fn mesh_with(status: &FullStatus, list: fn(&[String]) -> String) -> String {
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
pub fn unreachable(status: &FullStatus) -> Vec<String> {
    let unreachable = status.mesh.members.iter().filter(|member| !member.reachable);
    unreachable.map(|member| escape_control(&member.id)).collect()
}

pub fn silent_sidecars(names: &str) -> String {
    format!("These sidecars do not answer: {names}")
}

pub fn is_slow(step: &PendingStatus, status: &FullStatus) -> bool {
    status.at_ms.saturating_sub(step.asked_at_ms) > NORMAL_WAIT_MS_MAX
}

/// Describes a step in progress. The reason that it is waiting is included only if `shows_wait` is set, because it would look
/// like an error during a short, normal wait.
pub fn pending(pending: &PendingStatus, status: &FullStatus, shows_wait: bool) -> String {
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
pub fn blocked_nodes(status: &FullStatus, transaction: &TransactionStatus) -> Vec<Cause> {
    let can_turn_back =
        !matches!(PhaseKind::of(&transaction.phase), PhaseKind::Finalizing | PhaseKind::RollingBack);
    let alternative =
        if can_turn_back { format!(", or {}", rollback_command(status)) } else { String::new() };
    let mut found = Vec::new();
    for node in &status.nodes {
        let Some(progress) = &node.part else { continue };
        let Some(blocked) = &progress.blocked else { continue };
        let id = escape_control(&node.id);
        let reason = escape_control(blocked);
        let code = causes::of_node(status, &node.id, blocked).unwrap_or(Code::StepFailed.into());
        let down =
            if node.reachable || problems::rejects_login(node) { "" } else { ", and its server is down" };
        if progress.heading.as_deref() == Some("old") {
            let from = escape_control(&transaction.from);
            found.push(
                Cause::new(
                    code.label(),
                    format!("{id} can't return to {from}{down}: {reason}"),
                    "repair that, then segue upgrade resume".to_owned(),
                )
                .on(&node.id),
            );
        } else if transaction.paused.as_ref().is_none_or(|pause| pause.why != *blocked) {
            found.push(
                Cause::new(
                    code.label(),
                    format!("{id} is blocked{down}: {reason}"),
                    format!("repair that, then segue upgrade resume{alternative}"),
                )
                .on(&node.id),
            );
        }
    }
    found
}

/// Lists the nodes whose upgrade failed during a pause that the operator requested. These failures would otherwise be hidden,
/// because the status shows only the original reason for a pause.
fn abandoned_nodes(status: &FullStatus, transaction: &TransactionStatus) -> Vec<Cause> {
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
        let remedy = format!("repair that, then segue upgrade resume, or {}", rollback_command(status));
        Some(Cause::new(Code::StepFailed.label(), escape_control(&problem), remedy).on(&node.id))
    };
    status.nodes.iter().filter(is_idle_and_old).filter_map(cause).collect()
}

/// Describes what happens if `step` times out, after the time that is `left`.
fn on_timeout(step: &str, left: &str) -> String {
    // The upgrade of a node has every gate.
    let is_gate =
        Step::sequence(Generation::New).iter().any(|known| known.label() == step && known.is_gate());
    if is_gate {
        format!("the upgrade pauses if this takes longer than another {left}")
    } else if step == Step::Finalize.label() {
        "the step is repeated until it succeeds".to_owned()
    } else {
        format!("after {left}, the step counts as failed, and is repeated up to attempts_max times")
    }
}
