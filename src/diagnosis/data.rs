//! States what a finished rollback has done to the data.

use std::collections::BTreeSet;

use segue_api::{
    assessment::{Answer, Topic},
    cause_code::CauseCode,
    data::{DataLoss, DataResult, KEPT_FILES_ADVICE},
    facts::FullStatus,
    upgrade::{JOURNAL_SHOWN_MAX, TransactionStatus},
};
use segue_core::PeerName;
use segue_ops::escape_control;
use segue_upgrade::{
    journal::Line,
    rollback::repairs::{Assurance, ChosenCopy, Repairs},
    status::phase_kind::PhaseKind,
};

use super::{client_impact, line::latest_lines};
use crate::wording::names;

/// Maximum number of reasons and of directories in a sentence. A cluster may have some for each shard.
const LISTED_MAX: usize = 4;

type Reason = (DataLoss, String);

/// Returns `None` unless the latest upgrade has been rolled back. Only a sidecar knows the `repairs`.
pub fn judge(status: &FullStatus, repairs: Option<&Repairs>) -> Option<DataResult> {
    let transaction = status.transaction.as_ref()?;
    if PhaseKind::of(&transaction.phase) != PhaseKind::RolledBack {
        return None;
    }
    let mut reasons = Vec::from_iter(of_content(status, transaction, repairs));
    reasons.extend(repairs.into_iter().flat_map(of_repairs));
    reasons.extend(client_impact::lost_writes(status).map(|lost| (DataLoss::Lost, lost)));
    reasons.extend(of_failovers(status));
    reasons.extend(of_memory(status));
    reasons.extend(of_missing_data(status));
    reasons.sort_by_key(|(loss, _)| std::cmp::Reverse(*loss));
    Some(DataResult {
        loss: reasons.first().map_or(DataLoss::None, |(loss, _)| *loss),
        reasons: reasons.into_iter().map(|(_, text)| text).collect(),
        kept_files: repairs.map(|repairs| repairs.kept_files.clone()).unwrap_or_default(),
        is_watched: repairs
            .and_then(|repairs| repairs.closing.as_ref())
            .is_some_and(|closing| closing.is_watched),
        restarted_on_log: repairs.map(|repairs| repairs.restarted_on_log.clone()).unwrap_or_default(),
        unconfirmed_starts: repairs.map(unconfirmed_starts).unwrap_or_default(),
    })
}

/// Returns the result that the sidecar has reported. For an older sidecar, it is derived from the status.
pub fn of(status: &FullStatus) -> Option<DataResult> {
    status.data.clone().or_else(|| judge(status, None))
}

/// Describes the result in sentences.
pub fn describe(result: &DataResult) -> String {
    let reasons = listed(result.reasons.clone(), "; ");
    let mut text = match result.loss {
        DataLoss::None => format!("Nothing was lost. That covers {}.", coverage(result)),
        DataLoss::Unknown => format!("It is not known whether data was lost: {reasons}."),
        DataLoss::Lost => format!("Data was lost: {reasons}."),
    };
    if !result.kept_files.is_empty() {
        let places = listed(kept_places(result), ", and ");
        text += &format!(" Files that may have newer writes are kept {places} ({KEPT_FILES_ADVICE}).");
    }
    escape_control(&text)
}

/// Describes the writes that a result without a loss is about. No sidecar can vouch for others: a restart erases what a replica has
/// accepted from clients, and a crash what a master had yet to log.
pub fn coverage(result: &DataResult) -> String {
    let acknowledged = "every write that the master has acknowledged";
    let exceptions = exceptions(result);
    if !result.is_watched {
        "only Segue's own steps, because these sidecars don't notice a master's restart".to_owned()
    } else if exceptions.is_empty() {
        acknowledged.to_owned()
    } else {
        format!("{acknowledged}, except {}", exceptions.join(", and "))
    }
}

/// Describes the acknowledged writes that no sidecar can vouch for, although there is no sign of a loss.
pub fn exceptions(result: &DataResult) -> Vec<String> {
    let DataResult { restarted_on_log, unconfirmed_starts, .. } = result;
    let mut exceptions = Vec::new();
    if !restarted_on_log.is_empty() {
        exceptions.push(format!(
            "any that {} had not yet logged in its configured directory before failing",
            names(restarted_on_log)
        ));
    }
    if !unconfirmed_starts.is_empty() {
        let masters = names(unconfirmed_starts);
        exceptions.push(format!(
            "any that {masters} accepted between restarting and the next poll, since no log file rules out a crash in that time"
        ));
    }
    exceptions
}

pub fn kept_places(result: &DataResult) -> Vec<String> {
    let mut places = Vec::new();
    for (node, directories) in &result.kept_files {
        places.extend(directories.iter().map(|directory| format!("on {node} in {directory}")));
    }
    places
}

fn listed(mut items: Vec<String>, separator: &str) -> String {
    if items.len() > LISTED_MAX {
        let omitted = items.drain(LISTED_MAX..).count();
        items.push(format!("{omitted} more in segue upgrade report"));
    }
    items.join(separator)
}

fn of_content(
    status: &FullStatus,
    transaction: &TransactionStatus,
    repairs: Option<&Repairs>,
) -> Option<Reason> {
    let lost = || (DataLoss::Lost, format!("content that {} can't hold was omitted", transaction.from));
    if repairs.is_some_and(|repairs| !repairs.omissions.is_empty()) {
        // An append-only file also has the writes of content that no longer exists.
        let (loss, fact) = lost();
        return Some((loss, format!("{fact}, unless clients had already deleted it")));
    }
    let Some(consent) = status.facts.as_ref().and_then(|facts| facts.consent.as_ref()) else {
        return (transaction.losses > 0).then(lost);
    };
    let was_found =
        consent.concerns.iter().any(|found| found.topic == Topic::Content && found.answer == Answer::No);
    if transaction.losses > transaction.rollback_only || was_found && consent.accepts_losses {
        return Some(lost());
    }
    let doubt =
        format!("--accept-losses has allowed omitting any content that {} can't hold", transaction.from);
    consent.accepts_losses.then_some((DataLoss::Unknown, doubt))
}

fn of_repairs(repairs: &Repairs) -> Vec<Reason> {
    let mut reasons: Vec<_> = repairs.revived.values().filter_map(of_revived).collect();
    reasons.extend(repairs.evicted_keys.iter().map(|(node, keys)| {
        (DataLoss::Lost, format!("{node} evicted at least {keys} keys when it restarted"))
    }));
    if !repairs.restarted_masters.is_empty() {
        let masters = names(&repairs.restarted_masters);
        reasons.push((
            DataLoss::Unknown,
            format!("{masters} restarted as master, which may have lost the last writes"),
        ));
    }
    reasons.extend(unconfirmed_starts(repairs).intersection(&repairs.failed_starts).map(|node| {
        let doubt = format!(
            "a start of {node} has failed, and no log file shows whether it had accepted writes by then"
        );
        (DataLoss::Unknown, doubt)
    }));
    if !repairs.second_masters.is_empty() {
        let nodes = names(&repairs.second_masters);
        reasons.push((
            DataLoss::Unknown,
            format!("the master lacks any writes that {nodes} accepted as a second master"),
        ));
    }
    reasons.extend(repairs.unwatched.iter().map(|node| {
        let doubt = format!(
            "{node} restarted while its sidecar was down, and may have lost writes if it was a master at that time"
        );
        (DataLoss::Unknown, doubt)
    }));
    if let Some(closing) = repairs.closing.as_ref().filter(|closing| !closing.awaited.is_empty()) {
        let nodes = names(&closing.awaited);
        reasons.push((DataLoss::Unknown, format!("{nodes} couldn't be checked at the end of the rollback")));
    }
    let diverged = repairs.diverged.iter().filter(|(_, copy)| !copy.is_kept()).map(|(node, _)| node);
    let unkept: BTreeSet<_> = repairs.unkept.keys().chain(diverged).collect();
    if !unkept.is_empty() {
        let nodes = names(unkept);
        reasons.push((
            DataLoss::Unknown,
            format!("the data of {nodes} may have been newer, and couldn't be kept"),
        ));
    }
    // Files that were to be kept may have been replaced by a sync first.
    let in_doubt: BTreeSet<_> = repairs.kept_files.keys().chain(&repairs.files_to_keep).collect();
    if reasons.is_empty() && repairs.omissions.is_empty() && !in_doubt.is_empty() {
        let nodes = names(in_doubt);
        reasons
            .push((DataLoss::Unknown, format!("{nodes} may have had writes that the present master lacks")));
    }
    reasons
}

/// Omits the masters that were restored from their append-only files, whose unlogged writes aren't covered anyway.
fn unconfirmed_starts(repairs: &Repairs) -> BTreeSet<PeerName> {
    &repairs.unconfirmed_starts - &repairs.restarted_on_log
}

fn of_revived(ChosenCopy { node, copy, assurance }: &ChosenCopy) -> Option<Reason> {
    let restored = format!("a master was restored from {} of {node}", copy.source.describe());
    Some(match (assurance, copy.unsaved_changes) {
        (Assurance::Complete, _) if copy.has_later_snapshot => (
            DataLoss::Unknown,
            format!(
                "the snapshot of {node} looks later than its append-only files, and has further writes if appendonly had just been turned off"
            ),
        ),
        (Assurance::Complete, _) => return None,
        (_, changes @ 1..) => {
            (DataLoss::Lost, format!("{restored}, which lacked at least {changes} changes"))
        }
        (Assurance::Newest, 0) => (DataLoss::Unknown, format!("{restored}, which may lack the last writes")),
        (Assurance::Accepted, 0) => {
            (DataLoss::Unknown, format!("{restored}, and another copy may have been newer"))
        }
    })
}

/// Older sidecars only note a failover in the journal, of which the status may not include all lines.
fn of_failovers(status: &FullStatus) -> Option<Reason> {
    let has_failed_over = match &status.facts {
        Some(facts) => facts.failovers > 0,
        None => latest_lines(status).any(|(_, line)| matches!(line, Line::FailedOver(_))),
    };
    if has_failed_over {
        return Some((DataLoss::Unknown, "an unplanned failover may have lost writes".to_owned()));
    }
    let is_incomplete = status.facts.is_none() && latest_lines(status).count() >= JOURNAL_SHOWN_MAX;
    is_incomplete.then(|| {
        (DataLoss::Unknown, "only segue upgrade report shows whether there was a failover".to_owned())
    })
}

fn of_memory(status: &FullStatus) -> Option<Reason> {
    let facts = status.facts.as_ref()?;
    let mut concerns = facts.consent.iter().flat_map(|consent| &consent.concerns);
    let may_evict = concerns.any(|found| found.topic == Topic::Memory)
        || facts.waived.contains(&CauseCode::ROLLBACK_MEMORY);
    may_evict
        .then(|| (DataLoss::Unknown, "the old release may have evicted keys for lack of memory".to_owned()))
}

fn of_missing_data(status: &FullStatus) -> Option<Reason> {
    let waiver = CauseCode::DATA_MISSING;
    let is_waived = status.facts.as_ref()?.waived.contains(&waiver);
    is_waived.then(|| {
        (DataLoss::Unknown, format!("the waiver {waiver} allows a master to start without all of its data"))
    })
}

#[cfg(test)]
#[path = "data_tests.rs"]
mod tests;
