//! Selects lines from the journal of a status, newest first.

use segue_api::facts::FullStatus;
use segue_upgrade::{
    journal::{self, Line, TypedLine},
    steps::Step,
};

pub fn all_lines(status: &FullStatus) -> impl Iterator<Item = TypedLine<'_>> {
    journal::typed(status.journal.iter(), &status.journal_types)
}

/// Returns the lines of the latest upgrade.
pub fn latest_lines(status: &FullStatus) -> impl Iterator<Item = TypedLine<'_>> {
    let id = status.transaction.as_ref().map_or(0, |transaction| transaction.id);
    all_lines(status).take_while(move |(entry, _)| entry.transaction == id)
}

/// Returns the step and reason of a node's latest failure, or `None` if the upgrade has been resumed since then.
pub fn last_failure<'a>(status: &'a FullStatus, node: &str) -> Option<(Step, &'a str)> {
    let mut recent = latest_lines(status).take_while(|(_, line)| *line != Line::Resumed);
    recent.find_map(|(entry, line)| match line {
        Line::Failed(step, why) if entry.node.as_deref() == Some(node) => Some((step, why)),
        _ => None,
    })
}
