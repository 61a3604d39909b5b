//! Renders the state of an upgrade as human-readable text.

use std::{
    collections::BTreeMap,
    time::{Duration, UNIX_EPOCH},
};

use indicatif::BinaryBytes;
use segue_api::{
    code::Code,
    upgrade::{
        JournalLine, NodeProblem, NodeProgressStatus, NodeRole, PendingStatus, RehearsalStatus, StepState,
        TransactionStatus, UpgradeNode, UpgradeStatus,
    },
};
use segue_core::Release;
use segue_upgrade::{
    phase_kind::PhaseKind,
    steps::{Generation, Step},
    transaction::PauseCause,
};

use super::{
    super::{
        brief::names,
        host_names::HostNames,
        render::seconds,
        table::{Align, escape_control, table},
    },
    causes::{self, Cause},
    journal::{self, NORMAL_WAIT_MS_MAX},
    problems,
};

/// Maximum number of recent journal events shown.
const JOURNAL_SHOWN_MAX: usize = 8;
/// The latest timestamp that can be formatted, at the end of year 9999. Later values are invalid and get clamped.
const TIME_MAX: Duration = Duration::from_secs(253_402_300_799);

pub(super) fn status(status: &UpgradeStatus) -> String {
    summary(status) + &records(status)
}

/// Renders the cluster-wide translation setting and the recent journal events.
pub(super) fn records(status: &UpgradeStatus) -> String {
    let now = status.at_ms;
    let mut text = String::new();
    if let Some(change) = status.translations.first() {
        let mode = escape_control(&change.mode);
        let loss = escape_control(&change.loss);
        let who = escape_control(&change.who);
        let ago = seconds((now / 1000).saturating_sub(change.at_unix_s));
        let time = match change.for_s {
            Some(time_s) if change.over => format!(", for {}, now expired", seconds(time_s)),
            Some(time_s) => format!(", for {}", seconds(time_s)),
            None => String::new(),
        };
        text += &format!("\ntranslation of all nodes: {mode}, loss {loss}{time} ({who}, {ago} ago)\n");
    }
    let events = journal::latest_events(status);
    if !events.is_empty() {
        text += "\njournal, newest first:\n";
        for event in events.iter().take(JOURNAL_SHOWN_MAX) {
            let age = since(event.at_ms, now) + " ago:";
            text += &format!("{age:<12} {}\n", event.describe(&HostNames::default()));
        }
    }
    text
}

/// Renders the status without the journal.
pub(super) fn summary(status: &UpgradeStatus) -> String {
    let mut lines = managers(status);
    lines.extend(notes(status));
    lines.extend(status.transaction.as_ref().and_then(progress));
    lines.extend(end(status));
    let mut text = alarm(status).into_iter().map(|line| line + "\n").collect::<String>();
    text += &format!("{}\n{}\n\n{}", headline(status), mesh(status), nodes(&status.nodes));
    if !lines.is_empty() {
        text += &format!("\n{}\n", lines.join("\n"));
    }
    text
}

/// Returns the warning that is shown above all other output while the cluster has no master.
pub(in crate::cli) fn alarm(status: &UpgradeStatus) -> Vec<String> {
    let Some(Cause { code, problem, remedy }) = problems::no_master(status) else { return Vec::new() };
    vec![format!("[{code}] {problem}"), format!("what to do: {remedy}")]
}

pub(super) fn managers(status: &UpgradeStatus) -> Vec<String> {
    status.managers.iter().map(|manager| format!("watched by {}", escape_control(manager))).collect()
}

/// Describes the upgrade in one line.
pub(in crate::cli) fn headline(status: &UpgradeStatus) -> String {
    let Some(transaction) = &status.transaction else {
        return "no upgrade was started yet; list the steps of one with segue upgrade plan --to RELEASE"
            .to_owned();
    };
    let id = transaction.id;
    let from = escape_control(&transaction.from);
    let to = escape_control(&transaction.to);
    let mut text = format!("upgrade {id}, {from} to {to}: {}", escape_control(&transaction.phase));
    if let Some(reason) = &transaction.reason {
        text += &format!(" ({})", escape_control(reason));
    }
    if transaction.paused.is_some() {
        text += ", paused";
    }
    text
}

pub(super) fn mesh(status: &UpgradeStatus) -> String {
    mesh_with(status, |silent| silent.join(" and "))
}

/// Describes the mesh in one line. `list` formats the names if several sidecars are unreachable.
pub(super) fn mesh_with(status: &UpgradeStatus, list: fn(&[String]) -> String) -> String {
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
pub(super) fn unreachable(status: &UpgradeStatus) -> Vec<String> {
    let unreachable = status.mesh.members.iter().filter(|member| !member.reachable);
    unreachable.map(|member| escape_control(&member.id)).collect()
}

pub(super) const HEADERS: [&str; 7] = ["NODE", "ROLE", "RELEASE", "GENERATION", "IN SYNC", "BEHIND", "STEPS"];

fn nodes(nodes: &[UpgradeNode]) -> String {
    let rows: Vec<_> = nodes.iter().map(node).collect();
    table(HEADERS.map(|header| (header, Align::Left)), &rows)
}

/// Returns a node's table row, with cells in the order of [`HEADERS`].
pub(super) fn node(node: &UpgradeNode) -> [String; 7] {
    let progress = node.part.as_ref();
    let unknown = || "-".to_owned();
    let behind = node.behind_bytes.filter(|_| node.reachable);
    [
        escape_control(&node.id),
        role_in_shard(node),
        node.release.as_deref().map_or_else(unknown, escape_control),
        progress.map_or_else(unknown, generation),
        match node.role {
            NodeRole::Witness => "-",
            _ if !node.reachable => "-",
            _ if node.in_sync => "yes",
            _ => "no",
        }
        .to_owned(),
        behind.map_or_else(unknown, |bytes| BinaryBytes(bytes).to_string()),
        progress.map_or_else(String::new, steps),
    ]
}

/// Formats a node's role, such as `master, shard 2`, adding `away` if its server is unreachable.
fn role_in_shard(node: &UpgradeNode) -> String {
    let shard = node.shard.map(|shard| format!(", shard {shard}")).unwrap_or_default();
    let away = if node.reachable || problems::rejects_login(node) { "" } else { ", away" };
    format!("{}{shard}{away}", role(node.role))
}

pub(super) const fn role(role: NodeRole) -> &'static str {
    match role {
        NodeRole::Master => "master",
        NodeRole::Secondary => "replica",
        NodeRole::Witness => "witness",
        NodeRole::Unknown => "unknown",
    }
}

fn generation(progress: &NodeProgressStatus) -> String {
    let generation = escape_control(&progress.generation);
    match progress.heading.as_deref() {
        Some("old") if progress.generation == "old" => "back to old".to_owned(),
        Some(target) if target == progress.generation => generation,
        Some(target) => format!("{generation} → {}", escape_control(target)),
        None if progress.finalized => format!("{generation}, finalized"),
        None => generation,
    }
}

/// Formats a node's current step, such as `3/9 stop`, adding `blocked` if it is stuck.
fn steps(progress: &NodeProgressStatus) -> String {
    let done = progress.steps.iter().filter(|step| step.state == StepState::Done).count();
    let blocked = if progress.blocked.is_some() { "blocked" } else { "" };
    match progress.steps.get(done) {
        Some(step) => format!("{done}/{} {} {blocked}", progress.steps.len(), escape_control(&step.step))
            .trim_end()
            .to_owned(),
        None => blocked.to_owned(),
    }
}

/// Lists the steps in progress, any blockers with their remedies, and the next step.
pub(super) fn notes(status: &UpgradeStatus) -> Vec<String> {
    let Some(transaction) = &status.transaction else { return Vec::new() };
    let mut lines = Vec::new();
    for step in &transaction.pending {
        lines.push(pending(step, status, is_slow(step, status)));
    }
    lines.extend(pause(transaction));
    for Cause { problem, remedy, .. } in blocked_nodes(status, transaction) {
        lines.push(problem);
        lines.push(format!("what to do: {remedy}"));
    }
    lines.extend(notices(status));
    lines.extend(impact(transaction));
    for snapshot in &transaction.snapshots {
        lines.push(format!("saved on {}", escape_control(snapshot)));
    }
    if let Some((state, remedy)) = decision(status) {
        lines.push(state);
        lines.push(format!("what to do: {remedy}"));
    } else {
        lines.extend(next(transaction));
    }
    lines
}

pub(super) fn pause(transaction: &TransactionStatus) -> Vec<String> {
    let Some(pause) = &transaction.paused else { return Vec::new() };
    vec![
        format!("paused ({}): {}", escape_control(&pause.cause), escape_control(&pause.why)),
        format!("what to do: {}", escape_control(&pause.advice)),
    ]
}

/// Lists the reported problems that won't resolve on their own. Transient problems appear only in `explain`.
pub(super) fn notices(status: &UpgradeStatus) -> Vec<String> {
    let lasting = [NodeProblem::CLIENTS_MISLED, NodeProblem::CHANGED_OUTSIDE, NodeProblem::OUTSIDE_REPLICA];
    let mut lines = Vec::new();
    for Cause { code, problem, remedy } in problems::reported(&status.nodes) {
        if lasting.contains(&&*code) {
            lines.push(format!("[{code}] {problem}"));
            lines.push(format!("what to do: {remedy}"));
        }
    }
    lines
}

/// Describes the upgrade's impact so far: the number of losses and the longest write pause.
fn impact(transaction: &TransactionStatus) -> Vec<String> {
    let mut lines = Vec::new();
    if transaction.losses > 0 {
        lines.push(format!("losses since the start: {} (list them with segue losses)", transaction.losses));
    }
    if let Some(pause_ms) = transaction.longest_pause_ms {
        lines.push(format!("longest pause of writes: {pause_ms} ms"));
    }
    lines
}

/// Returns the lines to print when the upgrade enters a new phase. The result is empty unless the upgrade is now waiting, for a
/// timer or the operator, or has finished.
pub(super) fn arrival(status: &UpgradeStatus, transaction: &TransactionStatus) -> Vec<String> {
    if let Some((state, remedy)) = decision(status) {
        return [impact(transaction), vec![state, format!("what to do: {remedy}")]].concat();
    }
    if transaction.until_ms.is_some_and(|until| until > status.at_ms) {
        return next(transaction).into_iter().collect();
    }
    end(status).into_iter().collect()
}

fn next(transaction: &TransactionStatus) -> Option<String> {
    let next = escape_control(transaction.next.as_ref()?);
    let is_stopped = transaction.paused.is_some() && transaction.pending.is_empty();
    Some(match PhaseKind::of(&transaction.phase) {
        PhaseKind::Resting | PhaseKind::Soaking if !is_stopped => format!("now: {next}"),
        _ if is_stopped => format!("next, after resume: {next}"),
        _ => format!("next: {next}"),
    })
}

/// Once all nodes are upgraded, returns a description of that state and the operator's options: finalize or roll back.
fn decision(status: &UpgradeStatus) -> Option<(String, String)> {
    let transaction = status
        .transaction
        .as_ref()
        .filter(|transaction| PhaseKind::of(&transaction.phase) == PhaseKind::Upgraded)?;
    let from = escape_control(&transaction.from);
    let to = escape_control(&transaction.to);
    let state = if let Some(running) = other_releases(status, &transaction.to) {
        format!("the nodes were upgraded, but now {running}")
    } else if transaction.rollback_only > 0 {
        format!(
            "all nodes run {to}, and clients use content that {from} can't hold: a rollback is possible, and would lose it \
             (segue losses lists it)"
        )
    } else {
        format!(
            "all nodes run {to}, but still send each other only what {from} understands, so a rollback is possible"
        )
    };
    let automatic = transaction.until_ms.map(|until| {
        let left = since(status.at_ms, until);
        format!("; without a command, it is finalized in {left}")
    });
    let rollback = rollback_command(transaction);
    let choice = format!("segue upgrade finalize (no rollback is possible afterwards), or {rollback}");
    Some((state, choice + &automatic.unwrap_or_default()))
}

/// Returns the rollback command that would be accepted now.
pub(super) const fn rollback_command(transaction: &TransactionStatus) -> &'static str {
    if transaction.losses == 0 { "segue upgrade rollback" } else { "segue upgrade rollback --accept-losses" }
}

/// Lists the nodes that can't continue, each with a remedy. A node whose problem caused the current pause is skipped, because the
/// pause is shown separately.
fn blocked_nodes(status: &UpgradeStatus, transaction: &TransactionStatus) -> Vec<Cause> {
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
        let (step, why) = journal::last_failure(status, &node.id)?;
        let problem = format!("{} was not upgraded, because {} failed: {why}", node.id, step.label());
        let remedy = format!("repair that, then segue upgrade resume, or {}", rollback_command(transaction));
        Some(Cause::new(Code::StepFailed.label(), escape_control(&problem), remedy))
    };
    status.nodes.iter().filter(is_idle_and_old).filter_map(cause).collect()
}

/// Returns the progress, such as `15 of 31 steps done, about 40s left`.
pub(super) fn progress(transaction: &TransactionStatus) -> Option<String> {
    if transaction.over {
        return None;
    }
    let done = transaction.steps_done;
    let all = transaction.steps_done + transaction.steps_ahead;
    let about = if transaction.left_is_at_least { "at least" } else { "about" };
    let left = transaction.left_ms.map(|left| left.div_ceil(1000)).filter(|left| *left > 0);
    let left = left.map(|left| format!(", {about} {} left", seconds(left))).unwrap_or_default();
    Some(format!("{done} of {all} steps done{left}"))
}

pub(super) fn is_slow(step: &PendingStatus, status: &UpgradeStatus) -> bool {
    status.at_ms.saturating_sub(step.asked_at_ms) > NORMAL_WAIT_MS_MAX
}

/// Describes a step in progress. The reason that it is waiting is included only if `shows_wait` is set, because it would look
/// like an error during a short, normal wait.
fn pending(pending: &PendingStatus, status: &UpgradeStatus, shows_wait: bool) -> String {
    let PendingStatus { node, step, attempt, claimed, waits_for, asked_at_ms, deadline_ms, .. } = pending;
    let elapsed = since(*asked_at_ms, status.at_ms);
    let left = since(status.at_ms, *deadline_ms);
    let mut text = format!("{node}: {step}, {elapsed} so far, times out in {left}");
    if *attempt > 1 {
        text += &format!("; attempt {attempt}");
        if let Some((_, why)) = journal::last_failure(status, node) {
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

/// Describes the outcome of a finished upgrade.
pub(super) fn end(status: &UpgradeStatus) -> Option<String> {
    let transaction = status.transaction.as_ref()?;
    let from = escape_control(&transaction.from);
    let to = escape_control(&transaction.to);
    // The journal notes each change of the phase in a line that ends with its label.
    let is_end = |line: &&JournalLine| {
        line.transaction == transaction.id && line.node.is_none() && line.text.ends_with(&transaction.phase)
    };
    let took = status.journal.iter().find(is_end).map(|line| since(transaction.started_at_ms, line.at_ms));
    let took = took.map(|took| format!(" It took {took}.")).unwrap_or_default();
    let phase = PhaseKind::of(&transaction.phase);
    let expected = if phase == PhaseKind::Done { &transaction.to } else { &transaction.from };
    let is_failover = |line: &JournalLine| {
        line.transaction == transaction.id && line.text.ends_with(JournalLine::UNPLANNED_FAILOVER)
    };
    let has_failed_over = status.journal.iter().any(is_failover);
    Some(match (phase, other_releases(status, expected)) {
        (PhaseKind::Done, None) => format!("Success: all nodes run {to}, and all links use it.{took}"),
        (PhaseKind::Done, Some(running)) => format!("The upgrade to {to} was completed, but now {running}."),
        (PhaseKind::RolledBack, running) if has_failed_over => {
            let running = running.unwrap_or_else(|| format!("all nodes run {from} as before"));
            format!(
                "Rolled back: {running}. An unplanned failover may have lost writes; see segue upgrade report."
            )
        }
        (PhaseKind::RolledBack, None) if transaction.losses > 0 => {
            format!(
                "Rolled back: all nodes run {from} as before, with the newest writes except for the accepted losses."
            )
        }
        (PhaseKind::RolledBack, None) => {
            format!("Rolled back: all nodes run {from} as before, with the newest writes.")
        }
        (PhaseKind::RolledBack, Some(running)) => format!("Rolled back, with the newest writes: {running}."),
        (PhaseKind::Failed, running) => {
            let running = running.unwrap_or_else(|| format!("all nodes run {from}"));
            format!("Nothing was changed: {running}. Try again with segue upgrade start.")
        }
        _ => return None,
    })
}

/// Describes which release each server runs, such as `redis-7.0 runs on n1, and redis-8.0 on n2`. Returns `None` if they all run
/// `expected`.
fn other_releases(status: &UpgradeStatus, expected: &str) -> Option<String> {
    let short = |name: &str| {
        name.parse::<Release>().map_or_else(|_| name.to_owned(), |release| release.short().to_string())
    };
    let mut nodes: BTreeMap<String, Vec<&String>> = BTreeMap::new();
    for node in &status.nodes {
        if let Some(release) = &node.release {
            nodes.entry(short(release)).or_default().push(&node.id);
        }
    }
    if nodes.keys().all(|release| *release == short(expected)) {
        return None;
    }
    let describe = |(at, (release, nodes)): (usize, (String, Vec<&String>))| {
        format!("{} {}on {}", escape_control(&release), if at == 0 { "runs " } else { "" }, names(nodes))
    };
    Some(nodes.into_iter().enumerate().map(describe).collect::<Vec<_>>().join(", and "))
}

/// Describes what data a rollback would lose, or returns `None` if a rollback isn't possible.
pub(super) fn cost(status: &UpgradeStatus) -> Option<String> {
    let transaction = status.transaction.as_ref().filter(|transaction| !transaction.over)?;
    if PhaseKind::of(&transaction.phase) == PhaseKind::Finalizing {
        return None;
    }
    // Losses are counted on links, which a single server doesn't have.
    if status.nodes.len() == 1 {
        return Some("Rollback: the data is checked before the server stops\n".to_owned());
    }
    Some(match transaction.losses {
        // A loss of the last seconds may still be on its way here, and then stops the rollback.
        0 => "Rollback: no data would be lost, according to the latest reports\n".to_owned(),
        losses => format!(
            "losses that a rollback would cause or keep: {losses}, counted per replica and sync; segue losses on each node lists them\n"
        ),
    })
}

/// Renders `segue upgrade explain`: what is blocking the upgrade, and how to fix it.
pub(super) fn explain(status: &UpgradeStatus) -> String {
    format!("{}\n{}", headline(status), explanation(status, &obstacles(status)))
}

/// Renders the given causes with their remedies, followed by the upgrade's outcome or next step.
pub(super) fn explanation(status: &UpgradeStatus, found: &[Cause]) -> String {
    let mut text = String::new();
    for Cause { code, problem, remedy } in found {
        text += &format!("\n[{code}] {problem}.\n  what to do: {remedy}\n");
    }
    let running = status.transaction.as_ref().filter(|transaction| !transaction.over);
    if found.is_empty() && running.is_some() {
        text += "\nNothing blocks the upgrade.\n";
    }
    if let Some(end) = end(status) {
        text += &format!("{end}\n");
    }
    let has_next = status.mesh.failed.is_none() && decision(status).is_none();
    if let Some(next) = running.filter(|_| has_next).and_then(next) {
        text += &format!("\n{next}\n");
    }
    text
}

/// Lists everything that the upgrade is waiting for, each with a remedy.
pub(super) fn obstacles(status: &UpgradeStatus) -> Vec<Cause> {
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
pub(in crate::cli) fn problem_count(status: &UpgradeStatus) -> usize {
    let mut settled = status.clone();
    if let Some(transaction) = &mut settled.transaction {
        transaction.pending.retain(|step| step.waits_for.is_some() && is_slow(step, status));
    }
    let planned = [Code::Decision.label(), PauseCause::Barrier.label()];
    obstacles(&settled).iter().filter(|cause| !planned.contains(&&*cause.code)).count()
}

/// Returns the commands that the operator can choose from, if the upgrade is waiting for a planned decision.
pub(in crate::cli) fn planned_choice(transaction: &TransactionStatus) -> Option<String> {
    let is_held = transaction.paused.as_ref().is_some_and(|pause| pause.cause == PauseCause::Barrier.label());
    let forward = match PhaseKind::of(&transaction.phase) {
        PhaseKind::Upgraded => "finalize",
        _ if is_held => "resume",
        _ => return None,
    };
    Some(format!("segue upgrade {forward}, or {}", rollback_command(transaction)))
}

pub(super) fn silent_sidecars(names: &str) -> String {
    format!("These sidecars do not answer: {names}")
}

pub(super) fn capitalized(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().map_or_else(String::new, |first| first.to_uppercase().chain(chars).collect())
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

/// Describes the most recent rehearsal and the node that it ran on. The queried sidecar may not know about every rehearsal.
pub(super) fn rehearsal(status: &UpgradeStatus) -> String {
    let own = status.rehearsal.iter().map(|found| (&status.node, found));
    let reported = status.nodes.iter().filter_map(|node| Some((&node.id, node.rehearsal.as_ref()?)));
    let Some((node, last)) = own.chain(reported).max_by_key(|(_, found)| found.at_ms) else {
        return String::new();
    };
    let ago = since(last.at_ms, status.at_ms);
    let release = escape_control(&last.release);
    format!(
        "last rehearsal on {}, {ago} ago, to {release}: {}\n",
        escape_control(node),
        rehearsal_result(last)
    )
}

pub(super) fn rehearsal_result(
    &RehearsalStatus { keys, differences, losses, .. }: &RehearsalStatus,
) -> String {
    match (differences, losses) {
        (0, 0) => format!("{keys} keys compared, nothing differs and nothing is lost"),
        _ => format!("{differences} of {keys} keys differ, {losses} losses"),
    }
}

/// Formats a Unix timestamp in milliseconds as RFC 3339, such as `2026-11-27T09:12:41Z`.
pub(super) fn clock(at_ms: u64) -> String {
    let at = UNIX_EPOCH + Duration::from_millis(at_ms).min(TIME_MAX);
    humantime::format_rfc3339_seconds(at).to_string()
}

pub(super) fn since(from_ms: u64, to_ms: u64) -> String {
    seconds(to_ms.saturating_sub(from_ms) / 1000)
}
