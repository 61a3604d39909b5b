//! Describes a revival's [copies](super::copies) for the operator. The text is part of the agreed state.

use std::time::Duration;

use segue_core::PeerName;

use super::{
    copies::{KeptFiles, clock_conflict, hung_with_writes, includes_by_position, newer_kept_files},
    repairs::{ChosenCopy, CopySource, DataCopy, Dating, Revival},
};

/// Explains why a revival needs the operator, with every node's copy.
pub(super) fn describe_doubt(
    revival: &Revival,
    shard: &[PeerName],
    chosen: Option<&ChosenCopy>,
    kept_files: &KeptFiles,
) -> String {
    let describe = |node: &PeerName| match revival.copies.get(node) {
        Some(copy) => describe_candidate(revival, node, copy),
        None => format!("nothing is known of {node}, whose sidecar has not answered"),
    };
    let kept = chosen.map(|chosen| newer_kept_files(revival, &chosen.copy, kept_files)).unwrap_or_default();
    let candidates: Vec<_> = shard.iter().map(describe).chain(kept).collect();
    let conflicts = chosen.map(|chosen| describe_clock_conflicts(revival, chosen)).unwrap_or_default();
    let problem = match chosen {
        None => "the old release can't be started on any copy of its data".to_owned(),
        Some(ChosenCopy { node, copy, .. }) => hung_with_writes(revival, copy).map_or_else(
            || format!("the copy on {node} can't be shown to be the newest"),
            |hung| format!("the copy on {node} may lack writes that only the hung process on {hung} has"),
        ),
    };
    let Revival { master, outage, .. } = revival;
    let (outage, candidates) = (outage.describe(), candidates.join("; "));
    format!("the master {master} {outage}, and {problem}. The copies: {candidates}{conflicts}")
}

/// Describes a copy, with the reasons for which it may not be what it seems.
fn describe_candidate(revival: &Revival, node: &PeerName, copy: &DataCopy) -> String {
    let mut remarks = Vec::new();
    if copy.has_led_to_the_end && *node != revival.master {
        remarks.push(format!("a master too, so it may lack the last writes of {}", revival.master));
    } else if copy.seen_at_ms.is_none() && copy.source == CopySource::Log {
        remarks.push(
            "possibly incomplete, because its sidecar has restarted since it last saw the server".to_owned(),
        );
    }
    if copy.dating == Dating::Uncertain {
        remarks
            .push("the age is uncertain, because the host may have rebooted or had its clock set".to_owned());
    }
    let described = describe_copy(node, copy, revival.began_at_ms);
    if remarks.is_empty() { described } else { format!("{described} ({})", remarks.join(", and ")) }
}

/// Returns a sentence about the copies whose ages can't be compared with that of the chosen one, if there are any.
fn describe_clock_conflicts(revival: &Revival, chosen: &ChosenCopy) -> String {
    let describe = |(node, other): (&PeerName, &DataCopy)| {
        let conflict = clock_conflict(&chosen.copy, other)?;
        let difference = humantime::format_duration(Duration::from_secs(conflict.as_secs()));
        includes_by_position(&chosen.copy, other).is_none().then(|| format!("{node} by {difference}"))
    };
    let conflicts: Vec<_> = revival.copies.iter().filter_map(describe).collect();
    if conflicts.is_empty() {
        return String::new();
    }
    let (node, conflicts) = (&chosen.node, conflicts.join(", and on "));
    format!(
        ". The ages are uncertain, because the host's or the sidecar's clock on {node} differs from that on {conflicts}"
    )
}

pub(super) fn describe_copy(node: &PeerName, copy: &DataCopy, now_ms: u64) -> String {
    let mut text = format!("{} of {node}", copy.source.describe());
    if let Some(at_ms) = copy.written_at_ms {
        let age = Duration::from_secs(now_ms.saturating_sub(at_ms) / 1000);
        text += &format!(", {} old", humantime::format_duration(age));
    } else if copy.source == CopySource::Log {
        text += ", of unknown age because they can't be read, or have shrunk or been rewritten since the last poll";
    }
    if let Some(obstacle) = &copy.obstacle {
        text += &format!(" ({obstacle})");
    }
    text
}
