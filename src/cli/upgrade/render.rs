//! Renders the state of an upgrade as human-readable text.

use std::time::{Duration, UNIX_EPOCH};

use indicatif::BinaryBytes;
use segue_api::{
    cause_code::CauseCode,
    facts::FullStatus,
    upgrade::{
        LinkState, NodeProblem, NodeProgressStatus, NodeRole, RehearsalStatus, StepState, TransactionStatus,
        UpgradeNode,
    },
};
use segue_upgrade::{status::phase_kind::PhaseKind, transaction::PauseCause};

use super::journal;
use crate::{
    cli::{
        deployed::host_names::HostNames,
        output::table::{Align, escape_control, table},
    },
    diagnosis::{
        assessment,
        causes::Cause,
        client_impact,
        health::{self, BeforeAndAfter},
        obstacles::{
            blocked_nodes, is_slow, mesh, no_master, obstacles, pending, rollback_offer, unconfirmed_rollback,
        },
        outcome::{decision, end, rollback_command},
        problems, standby,
    },
    wording::{NAMED_MAX, seconds, since},
};

/// Maximum number of recent journal events shown.
const JOURNAL_SHOWN_MAX: usize = 8;
/// The latest timestamp that can be formatted, at the end of year 9999. Later values are invalid and get clamped.
const TIME_MAX: Duration = Duration::from_secs(253_402_300_799);

pub(super) fn status(status: &FullStatus) -> String {
    summary(status) + &records(status)
}

/// Renders the cluster-wide translation setting and the recent journal events.
pub(super) fn records(status: &FullStatus) -> String {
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
pub(super) fn summary(status: &FullStatus) -> String {
    let mut lines = managers(status);
    lines.extend(notes(status));
    lines.extend(status.transaction.as_ref().and_then(progress));
    lines.extend(end(status));
    let mut text = alarm(status).into_iter().map(|line| line + "\n").collect::<String>();
    text += &format!("{}\n{}\n\n{}", headline(status), mesh(status), nodes(&status.nodes));
    text += &before_and_after(status);
    if !lines.is_empty() {
        text += &format!("\n{}\n", lines.join("\n"));
    }
    text
}

/// Renders the comparison of the two releases, after an empty line.
pub(super) fn before_and_after(status: &FullStatus) -> String {
    let Some(BeforeAndAfter { rows, notes }) = health::before_and_after(status) else { return String::new() };
    format!(
        "\n{}{}\n",
        table(["", "BEFORE", "AFTER"].map(|header| (header, Align::Left)), &rows),
        notes.join("\n")
    )
}

/// Returns the warning that is shown above all other output while the cluster has no master.
pub(in crate::cli) fn alarm(status: &FullStatus) -> Vec<String> {
    let Some(Cause { code, problem, remedy, .. }) = no_master(status) else { return Vec::new() };
    vec![format!("[{code}] {problem}"), format!("what to do: {remedy}")]
}

pub(super) fn managers(status: &FullStatus) -> Vec<String> {
    status.managers.iter().map(|manager| format!("watched by {}", escape_control(manager))).collect()
}

/// Describes the upgrade in one line.
pub(in crate::cli) fn headline(status: &FullStatus) -> String {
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
    // While the master's sidecar is silent, the agreed state keeps a replica's last value.
    let is_link_down = node.replication.as_ref().is_some_and(|state| state.link == Some(LinkState::Down));
    [
        escape_control(&node.id),
        role_in_shard(node),
        node.release.as_deref().map_or_else(unknown, escape_control),
        progress.map_or_else(unknown, generation),
        match node.role {
            NodeRole::Witness => "-",
            _ if !node.reachable => "-",
            _ if node.in_sync && !is_link_down => "yes",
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
pub(super) fn notes(status: &FullStatus) -> Vec<String> {
    let Some(transaction) = &status.transaction else { return Vec::new() };
    let mut lines = Vec::new();
    for step in &transaction.pending {
        lines.push(pending(step, status, is_slow(step, status)));
    }
    lines.extend(pause_and_harm(status, transaction));
    for Cause { problem, remedy, .. } in
        blocked_nodes(status, transaction).into_iter().chain(rollback_offer(status))
    {
        lines.push(problem);
        lines.push(format!("what to do: {remedy}"));
    }
    lines.extend(notices(status));
    lines.extend(impact(status, transaction));
    lines.extend(standby::lines(status));
    lines.extend(assessment::evidence(status));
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

/// Describes the pause and the findings. A finding has the figures that its own pause lacks.
fn pause_and_harm(status: &FullStatus, transaction: &TransactionStatus) -> Vec<String> {
    let harm = health::causes(status);
    let halt = status.facts.as_ref().and_then(|facts| facts.halt.as_ref());
    let is_held = halt.is_some_and(|halt| harm.iter().any(|finding| finding.code == halt.label()));
    let mut lines = if is_held { Vec::new() } else { pause(status, transaction) };
    for same_kind in harm.chunk_by(|one, next| one.code == next.code) {
        let shown = same_kind.iter().take(NAMED_MAX);
        lines.extend(shown.map(|Cause { code, problem, .. }| format!("[{code}] {problem}")));
        lines.extend(same_kind.first().map(|first| format!("what to do: {}", first.remedy)));
    }
    lines
}

pub(super) fn pause(status: &FullStatus, transaction: &TransactionStatus) -> Vec<String> {
    let Some(pause) = &transaction.paused else { return Vec::new() };
    // The released causes have none for this pause, in which no step has failed.
    let halt = status.facts.as_ref().and_then(|facts| facts.halt.as_ref());
    let promotion = halt.filter(|halt| **halt == CauseCode::STANDBY_PROMOTED);
    let cause = promotion.map_or(&*pause.cause, CauseCode::label);
    vec![
        format!("paused ({}): {}", escape_control(cause), escape_control(&pause.why)),
        format!("what to do: {}", escape_control(&pause.advice)),
    ]
}

/// Lists the reported problems that won't resolve on their own. Transient problems appear only in `explain`.
pub(super) fn notices(status: &FullStatus) -> Vec<String> {
    let lines = |Cause { code, problem, remedy, .. }| {
        [format!("[{code}] {problem}"), format!("what to do: {remedy}")]
    };
    lasting_problems(status).into_iter().flat_map(lines).collect()
}

pub(super) fn lasting_problems(status: &FullStatus) -> Vec<Cause> {
    let (save_failing, unkept_writes) = (CauseCode::SAVE_FAILING, CauseCode::UNKEPT_WRITES);
    let lasting = [
        NodeProblem::CLIENTS_MISLED,
        NodeProblem::CHANGED_OUTSIDE,
        NodeProblem::OUTSIDE_REPLICA,
        save_failing.label(),
        unkept_writes.label(),
    ];
    let mut problems = problems::reported(&status.nodes);
    let is_lasting = |code: &str| lasting.contains(&code) || problems::UNFIT_MASTER_REFUSALS.contains(&code);
    problems.retain(|problem| is_lasting(&problem.code));
    problems.extend(unconfirmed_rollback(status));
    problems
}

/// Describes the upgrade's impact so far: the number of losses and the longest write pause.
fn impact(status: &FullStatus, transaction: &TransactionStatus) -> Vec<String> {
    let mut lines = Vec::new();
    // The links count the same content for each replica and sync, and an assessment once.
    let is_assessed = status.facts.as_ref().is_some_and(|facts| !facts.evidence.is_empty());
    let losses = transaction.losses.saturating_sub(if is_assessed { transaction.rollback_only } else { 0 });
    if losses > 0 {
        lines.push(format!("losses since the start: {losses} (list them with segue losses)"));
    }
    lines.extend(experience(status));
    lines
}

fn experience(status: &FullStatus) -> impl Iterator<Item = String> {
    let pause = client_impact::interruption(status).map(|pause| format!("longest pause of writes: {pause}"));
    [pause, client_impact::unmeasured(status), client_impact::lost_writes(status)].into_iter().flatten()
}

/// Returns the lines to print when the upgrade enters a new phase. The result is empty unless the upgrade is now waiting, for a
/// timer or the operator, or has finished.
pub(super) fn arrival(status: &FullStatus, transaction: &TransactionStatus) -> Vec<String> {
    if let Some((state, remedy)) = decision(status) {
        return [
            impact(status, transaction),
            standby::lines(status),
            assessment::concerns(status),
            vec![state, format!("what to do: {remedy}")],
        ]
        .concat();
    }
    if transaction.until_ms.is_some_and(|until| until > status.at_ms) {
        return next(transaction).into_iter().collect();
    }
    let is_rolled_back = PhaseKind::of(&transaction.phase) == PhaseKind::RolledBack;
    experience(status).filter(|_| is_rolled_back).chain(end(status)).collect()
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

/// Returns the progress, such as `15 of 31 steps done, about 40s left`. The time appears once every kind of step has been timed.
pub(super) fn progress(transaction: &TransactionStatus) -> Option<String> {
    if transaction.over {
        return None;
    }
    let done = transaction.steps_done;
    let all = transaction.steps_done + transaction.steps_ahead;
    let left = match transaction.left_ms {
        Some(ms @ 1..) if !transaction.left_is_at_least => {
            format!(", about {} left", seconds(ms.div_ceil(1000)))
        }
        _ => String::new(),
    };
    Some(format!("{done} of {all} steps done{left}"))
}

/// Describes what data a rollback would lose where it is not assessed, or returns `None` if a rollback isn't possible.
pub(super) fn cost(status: &FullStatus) -> Option<String> {
    let transaction = status.transaction.as_ref().filter(|transaction| !transaction.over)?;
    if matches!(PhaseKind::of(&transaction.phase), PhaseKind::Finalizing | PhaseKind::RollingBack) {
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
pub(super) fn explain(status: &FullStatus) -> String {
    format!("{}\n{}", headline(status), explanation(status, &obstacles(status)))
}

/// Renders the given causes with their remedies, followed by the upgrade's outcome or next step.
pub(super) fn explanation(status: &FullStatus, found: &[Cause]) -> String {
    let mut text = String::new();
    for Cause { code, problem, remedy, .. } in found {
        text += &format!("\n[{code}] {problem}.\n  what to do: {remedy}\n");
    }
    let running = status.transaction.as_ref().filter(|transaction| !transaction.over);
    if found.is_empty() && running.is_some() {
        text += "\nNothing blocks the upgrade.\n";
    }
    let concerns = assessment::concerns(status);
    if !concerns.is_empty() {
        text += &format!("\n{}\n", concerns.join("\n"));
    }
    if let Some(end) = end(status) {
        text += &format!("{end}\n");
    }
    let has_next = status.mesh.failed.is_none() && decision(status).is_none();
    if has_next && let Some(next) = running.and_then(next) {
        text += &format!("\n{next}\n");
    }
    text
}

/// Returns the commands that the operator can choose from, if the upgrade is waiting for a planned decision.
pub(in crate::cli) fn planned_choice(status: &FullStatus) -> Option<String> {
    let transaction = status.transaction.as_ref()?;
    let is_held = transaction.paused.as_ref().is_some_and(|pause| pause.cause == PauseCause::Barrier.label());
    let forward = match PhaseKind::of(&transaction.phase) {
        PhaseKind::Upgraded => "finalize",
        _ if is_held => "resume",
        _ => return None,
    };
    Some(format!("segue upgrade {forward}, or {}", rollback_command(status)))
}

/// Describes the most recent rehearsal and the node that it ran on. The queried sidecar may not know about every rehearsal.
pub(super) fn rehearsal(status: &FullStatus) -> String {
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
