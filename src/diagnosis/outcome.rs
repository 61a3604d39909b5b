//! States what an upgrade has achieved.

use std::collections::BTreeMap;

use segue_api::upgrade::{JournalLine, TransactionStatus, UpgradeStatus};
use segue_core::Release;
use segue_ops::escape_control;
use segue_upgrade::phase_kind::PhaseKind;

use crate::wording::{names, since};

/// Once all nodes are upgraded, returns a description of that state and the operator's options: finalize or roll back.
pub fn decision(status: &UpgradeStatus) -> Option<(String, String)> {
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
pub const fn rollback_command(transaction: &TransactionStatus) -> &'static str {
    if transaction.losses == 0 { "segue upgrade rollback" } else { "segue upgrade rollback --accept-losses" }
}

/// Describes the outcome of a finished upgrade.
pub fn end(status: &UpgradeStatus) -> Option<String> {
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
