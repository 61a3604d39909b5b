//! States what an upgrade has achieved.

use std::collections::{BTreeMap, BTreeSet};

use segue_api::{
    assessment::{Answer, Topic},
    cause_code::CauseCode,
    data::DataLoss,
    facts::FullStatus,
    upgrade::{NodeRole, UpgradeNode},
};
use segue_core::Release;
use segue_ops::escape_control;
use segue_upgrade::{journal::Line, status::phase_kind::PhaseKind};

use super::{assessment, client_impact, data, health, line::latest_lines, standby};
use crate::wording::{names, since};

/// Once all nodes are upgraded, returns a description of that state and the operator's options: finalize or roll back.
pub fn decision(status: &FullStatus) -> Option<(String, String)> {
    let transaction = status
        .transaction
        .as_ref()
        .filter(|transaction| PhaseKind::of(&transaction.phase) == PhaseKind::Upgraded)?;
    let from = escape_control(&transaction.from);
    let to = escape_control(&transaction.to);
    let standbys = standby::kept(status);
    let all_nodes = if standbys.is_empty() {
        "all nodes".to_owned()
    } else {
        format!("all nodes except the {}", standby::label(standbys))
    };
    let subject = match (status.nodes.len(), silent_nodes(status).is_empty()) {
        (1, true) => "the server runs".to_owned(),
        (1, false) => "the server was upgraded to".to_owned(),
        (_, true) => format!("{all_nodes} run"),
        (_, false) => format!("{all_nodes} were upgraded to"),
    };
    let state = if let Some(running) = other_releases(status, &transaction.to) {
        format!("the nodes were upgraded, but now {running}")
    } else if let Some(assessment) = &status.rollback {
        format!("{subject} {to}, and {}", assessment::verdict(assessment))
    } else if status.nodes.len() == 1 {
        format!("{subject} {to}, and a rollback is possible as long as {from} can hold its data")
    } else if transaction.rollback_only > 0 {
        format!(
            "{subject} {to}, and clients use content that {from} can't hold: a rollback is possible, and would lose it \
             (segue losses lists it)"
        )
    } else {
        format!(
            "{subject} {to}, and a rollback is possible if translation is on and {from} has room for the data"
        )
    };
    let state = state + &missed_returns(status).map(|missed| format!(", but {missed}")).unwrap_or_default();
    let automatic = transaction.until_ms.filter(|_| transaction.paused.is_none()).map(|until| {
        let left = since(status.at_ms, until);
        format!("; without a command, it is finalized in {left}")
    });
    let is_against =
        |topic| status.rollback.as_ref().is_some_and(|found| found.answer_on(topic) == Answer::No);
    let rollback = if is_against(Topic::Prerequisites) || is_against(Topic::Memory) {
        "fix what prevents a rollback, and then run segue upgrade assess"
    } else {
        rollback_command(status)
    };
    if !health::causes(status).is_empty() {
        return Some((
            state,
            format!("{rollback}; finalize is refused until the findings have cleared or are waived"),
        ));
    }
    Some((state, choice(status, rollback) + &automatic.unwrap_or_default()))
}

/// Describes the two ways on. The rollback comes first if a server doesn't answer, because the new release may be the cause.
fn choice(status: &FullStatus, rollback: &str) -> String {
    let finalize = "segue upgrade finalize (no rollback is possible afterwards)";
    let silent = silent_nodes(status);
    if silent.is_empty() {
        return format!("{finalize}, or {rollback}");
    }
    format!("{rollback}, or find out why there is no answer from {} before you run {finalize}", names(silent))
}

fn silent_nodes(status: &FullStatus) -> Vec<&String> {
    let is_silent = |node: &&UpgradeNode| !node.reachable && node.role != NodeRole::Witness;
    status.nodes.iter().filter(is_silent).map(|node| &node.id).collect()
}

/// Describes the master roles that the plan was to return, and hasn't.
pub fn missed_returns(status: &FullStatus) -> Option<String> {
    let is_missed = |node: &&UpgradeNode| {
        node.problems.iter().any(|problem| problem.reason == CauseCode::ROLE_NOT_RETURNED.label())
    };
    let nodes: Vec<_> = status.nodes.iter().filter(is_missed).map(|node| &node.id).collect();
    (!nodes.is_empty())
        .then(|| format!("the master role has not returned to {} (see segue upgrade explain)", names(nodes)))
}

/// Returns the rollback command to suggest. It accepts losses only if they are known, because it assesses the others itself.
pub fn rollback_command(status: &FullStatus) -> &'static str {
    let is_lossy = status.transaction.as_ref().is_some_and(|transaction| match &status.rollback {
        Some(found) => {
            found.answer_on(Topic::Content) == Answer::No || transaction.losses > transaction.rollback_only
        }
        None => transaction.losses > 0,
    });
    if is_lossy { "segue upgrade rollback --accept-losses" } else { "segue upgrade rollback" }
}

/// Describes the outcome of a finished upgrade.
pub fn end(status: &FullStatus) -> Option<String> {
    let transaction = status.transaction.as_ref()?;
    let from = escape_control(&transaction.from);
    let to = escape_control(&transaction.to);
    let phase = PhaseKind::of(&transaction.phase);
    let last_change = latest_lines(status).find(|(_, line)| *line == Line::Phase(&transaction.phase));
    let took = last_change.map(|(entry, _)| since(transaction.started_at_ms, entry.at_ms));
    let took = took.map(|took| format!(" It took {took}.")).unwrap_or_default();
    let evidence = health::little_evidence(status).map(|little| format!(" {little}")).unwrap_or_default();
    let expected = if phase == PhaseKind::Done { &transaction.to } else { &transaction.from };
    let doubt = client_impact::broken(status)
        .map(|route| format!("when last probed, {route}"))
        .or_else(|| client_impact::lost_writes(status))
        .or_else(|| missed_returns(status));
    Some(match (phase, other_releases(status, expected)) {
        (PhaseKind::Done, None) if doubt.is_some() => {
            format!("All nodes run {to}, and all links use it, but {}.", doubt?)
        }
        (PhaseKind::Done, None) => {
            format!("Success: all nodes run {to}, and all links use it.{took}{evidence}")
        }
        (PhaseKind::Done, Some(running)) => format!("The upgrade to {to} was completed, but now {running}."),
        (PhaseKind::RolledBack, running) => rolled_back(status, &from, running)?,
        (PhaseKind::Failed, running) => {
            let running = running.unwrap_or_else(|| format!("all nodes run {from}"));
            format!("Nothing was changed: {running}. Try again with segue upgrade start.")
        }
        _ => return None,
    })
}

/// Describes a completed rollback. `other` lists the servers' releases unless all of them run the old one.
fn rolled_back(status: &FullStatus, from: &str, other: Option<String>) -> Option<String> {
    let result = data::of(status)?;
    let running = other.unwrap_or_else(|| format!("all nodes run {from} as before"));
    let addition = match client_impact::broken(status).map(|route| format!("when last probed, {route}")) {
        Some(route) => format!(", but {route}"),
        None if result.loss == DataLoss::None && data::exceptions(&result).is_empty() => {
            ", with the newest writes".to_owned()
        }
        None => String::new(),
    };
    let missed = missed_returns(status).map(|missed| format!(", but {missed}")).unwrap_or_default();
    Some(format!("Rolled back: {running}{addition}{missed}. {}", data::describe(&result)))
}

/// Describes which release each server runs, such as `redis-7.0 runs on n1, and redis-8.0 on n2`. Returns `None` if they all run
/// `expected`, apart from the standbys.
fn other_releases(status: &FullStatus, expected: &str) -> Option<String> {
    let short = |name: &str| {
        name.parse::<Release>().map_or_else(|_| name.to_owned(), |release| release.short().to_string())
    };
    let mut nodes: BTreeMap<String, Vec<&String>> = BTreeMap::new();
    let standbys = BTreeSet::from_iter(standby::kept(status));
    for node in status.nodes.iter().filter(|node| !standbys.contains(&node.id)) {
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
