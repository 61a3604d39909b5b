//! Finds the newest copy of a shard's data, and the copies that it isn't known to include.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use segue_core::PeerName;

use super::repairs::{
    Assurance, ChosenCopy, CopySource, DataCopy, Dating, Revival, ServerOutage, TIME_MARGIN_MS,
};

/// How long after one poll the next has begun, even on a busy host.
const POLL_GAP_MAX_MS: u64 = 2000;
/// No manager replaces a master sooner than this after its last sign of life.
const FAILOVER_TIME_MIN_MS: u64 = 500;
/// How long after that a server that was later seen as a replica may still have been appending its master's writes.
const APPEND_LAG_MAX_MS: u64 = 2000;

/// How far two nodes' clock offsets may differ through the delays of the mesh alone.
const CLOCK_JITTER_MS: u64 = 1000;

type Copies = BTreeMap<PeerName, DataCopy>;
/// The directories in which each node keeps files from earlier.
pub(super) type KeptFiles = BTreeMap<PeerName, BTreeSet<String>>;

pub(super) struct Selection {
    /// `None` if the old release can't be started on any copy that has data.
    pub chosen: Option<ChosenCopy>,
    /// The other nodes that may have newer writes.
    pub doubts: Vec<PeerName>,
}

/// Selects the copy to start from. `shard` has all nodes, including those that have not answered.
///
/// A sidecar's reading of the upgrade's clock lags after a restart or a suspension, and a host's time of day may be wrong. Either
/// would make a copy look older than it is, so a proof must hold on both clocks. Both may also be behind at once, so it must not
/// rest on the times of two nodes whose clocks disagree.
pub(super) fn select(revival: &Revival, shard: &[PeerName], kept_files: &KeptFiles) -> Selection {
    let clocks = [&by_time_of_day(revival), revival];
    let selections = clocks.map(|timed| select_on_one_clock(timed, shard));
    let choices = || selections.iter().filter_map(|selection| selection.chosen.as_ref());
    // Where they disagree, the failed master is the likelier one to have the newest writes, unless it is known to have lost some.
    let prefers_master = revival.copies.get(&revival.master).is_some_and(|own| own.unsaved_changes == 0);
    let is_preferred = |node: &PeerName| (*node == revival.master) == prefers_master;
    let node = choices().map(|chosen| &chosen.node).min_by_key(|node| !is_preferred(node));
    let node = node.map(|node| if is_ahead_by_wrong_clock(revival, node) { &revival.master } else { node });
    let Some((node, copy)) = node.and_then(|node| revival.copies.get_key_value(node)) else {
        return Selection { chosen: None, doubts: Vec::new() };
    };
    let is_doubt_on = |timed: &Revival, selection: &Selection, other: &PeerName| match &selection.chosen {
        Some(chosen) if chosen.node == *node => selection.doubts.contains(other),
        Some(chosen) if chosen.node == *other => true,
        // This clock's doubts are about another copy than the one that is used.
        _ => timed
            .copies
            .get(node)
            .zip(timed.copies.get(other))
            .is_none_or(|(own, other)| !includes(own, other)),
    };
    let is_doubt = |other: &&PeerName| {
        *other != node
            && clocks.iter().zip(&selections).any(|(timed, selection)| is_doubt_on(timed, selection, other))
    };
    let doubts: Vec<_> = shard.iter().filter(is_doubt).cloned().collect();
    let weakest = choices().map(|chosen| chosen.assurance).max();
    let is_proven = doubts.is_empty() && newer_kept_files(revival, copy, kept_files).is_empty();
    let assurance = weakest.filter(|_| is_proven).unwrap_or(Assurance::Accepted);
    Selection { chosen: Some(ChosenCopy { node: node.clone(), copy: copy.clone(), assurance }), doubts }
}

/// Returns whether the copy of the master's predecessor may only look like the newer one. It has none of the master's writes, and
/// if their hosts' clocks disagree, both of the master's may be behind.
fn is_ahead_by_wrong_clock(revival: &Revival, node: &PeerName) -> bool {
    let Some((own, other)) = revival.copies.get(&revival.master).zip(revival.copies.get(node)) else {
        return false;
    };
    let has_all_own_writes = own.is_current && own.obstacle.is_none();
    let is_predecessor = other.ends_with_own_term && !shares_history(own, other);
    has_all_own_writes && is_predecessor && clock_conflict(own, other).is_some()
}

/// Returns how far the clocks of two copies' nodes disagree, if that is too much for their times to prove anything.
pub(super) fn clock_conflict(copy: &DataCopy, other: &DataCopy) -> Option<Duration> {
    let difference_ms = copy.clock_offset_ms?.abs_diff(other.clock_offset_ms?);
    (difference_ms > TIME_MARGIN_MS).then(|| Duration::from_millis(difference_ms))
}

/// Rules out the copy of a master that has restarted without the data of a replica: one that is `withheld` from it, or a running
/// one with another history and far more keys than the master's files. That copy is the latest, but lacks most of the data.
/// Returns `None` if that isn't the case.
pub(super) fn without_depleted_master(
    revival: &Revival,
    withheld: &BTreeMap<PeerName, PeerName>,
) -> Option<Revival> {
    let own = revival.copies.get(&revival.master).filter(|own| own.obstacle.is_none())?;
    let is_dwarfed_by = |other: &DataCopy| {
        let lasting_keys =
            other.keys.unwrap_or_default().saturating_sub(other.expiring_keys.unwrap_or_default());
        other.source == CopySource::Memory && own.keys.is_some_and(|keys| keys < lasting_keys / 2)
    };
    let (node, other) = revival.copies.iter().find(|(node, other)| {
        // Its clients may have written many keys since the restart.
        let is_withheld = withheld.get(*node) == Some(&revival.master) && other.source != CopySource::Nothing;
        !shares_history(own, other) && (is_withheld || !own.is_serving() && is_dwarfed_by(other))
    })?;
    // The keys may also have been deleted while that replica had no link, so the operator gets the facts.
    let counts = own
        .keys
        .zip(other.keys)
        .map(|(own, other)| format!(", and now has {own} keys against {other} there"));
    let alternative = if own.is_serving() {
        "; if its data is right, run the command in the alarm empty-master instead"
    } else {
        ""
    };
    let obstacle = Some(format!(
        "it has restarted without the data of {node}{}; its writes since then would be kept only in files{alternative}",
        counts.unwrap_or_default()
    ));
    let mut judged = revival.clone();
    judged.copies.insert(revival.master.clone(), DataCopy { obstacle, ..own.clone() });
    Some(judged)
}

fn shares_history(copy: &DataCopy, other: &DataCopy) -> bool {
    copy.history().is_some_and(|history| other.history() == Some(history))
}

/// Returns the nodes whose copies may have another history than the chosen one. Once a master has lost writes, a later copy no
/// longer includes an earlier one.
pub(super) fn incomparable(revival: &Revival, chosen: &ChosenCopy) -> Vec<PeerName> {
    let is_incomparable = |(node, copy): &(&PeerName, &DataCopy)| {
        **node != chosen.node && copy.source != CopySource::Nothing && !shares_history(copy, &chosen.copy)
    };
    revival.copies.iter().filter(is_incomparable).map(|(node, _)| node.clone()).collect()
}

/// Returns the nodes whose copies are kept because they [may only look older](may_be_misdated) than the chosen one.
pub(super) fn misdated(revival: &Revival, chosen: &ChosenCopy) -> Vec<PeerName> {
    let is_misdated =
        |(node, copy): &(&PeerName, &DataCopy)| **node != chosen.node && may_be_misdated(&chosen.copy, copy);
    revival.copies.iter().filter(is_misdated).map(|(node, _)| node.clone()).collect()
}

/// Returns whether a clock that was wrong while no sidecar watched could make `other` look older than `copy`. One that was behind
/// dates `other` to before the end of that gap. One that was ahead leaves no such sign on the files of `copy`.
fn may_be_misdated(copy: &DataCopy, other: &DataCopy) -> bool {
    let is_dated_by_link = copy.source == CopySource::Memory && copy.dating.is_watched();
    let is_dated_by_files = !is_dated_by_link && !copy.is_current;
    includes_by_position(copy, other).is_none() && (is_dated_by_files || !other.dating.is_watched())
}

/// Returns the revival with its copies' times as they would be if all hosts had the same time of day.
fn by_time_of_day(revival: &Revival) -> Revival {
    let mut shifted = revival.clone();
    let least_ms = revival.copies.values().filter_map(|copy| copy.clock_offset_ms).min();
    for copy in shifted.copies.values_mut() {
        let lag_ms = copy.clock_offset_ms.zip(least_ms).map(|(own_ms, least_ms)| own_ms.abs_diff(least_ms));
        let Some(lag_ms) = lag_ms.filter(|lag_ms| *lag_ms > CLOCK_JITTER_MS) else { continue };
        let DataCopy { written_at_ms, complete_until_ms, seen_at_ms, silent_since_ms, led_at_ms, .. } = copy;
        for at_ms in
            [written_at_ms, complete_until_ms, seen_at_ms, silent_since_ms, led_at_ms].into_iter().flatten()
        {
            *at_ms = at_ms.saturating_add(lag_ms);
        }
    }
    shifted
}

fn select_on_one_clock(revival: &Revival, shard: &[PeerName]) -> Selection {
    let Revival { master, copies, .. } = revival;
    let complete = complete_copy(revival);
    let may_hide_term = |own: &DataCopy, other: &DataCopy| {
        (other.source == CopySource::Log || other.led_at_ms.is_some()) && is_succession_unknown(own, other)
    };
    if let Some(copy) = complete.filter(|own| !copies.values().any(|other| may_hide_term(own, other))) {
        let chosen = ChosenCopy { node: master.clone(), copy: copy.clone(), assurance: Assurance::Complete };
        return Selection { chosen: Some(chosen), doubts: Vec::new() };
    }
    let Some((node, copy)) = complete.map(|own| (master, own)).or_else(|| likely_newest(master, copies))
    else {
        return Selection { chosen: None, doubts: Vec::new() };
    };
    let may_be_newer = |other: &&PeerName| copies.get(*other).is_none_or(|other| !includes(copy, other));
    let doubts: Vec<_> = shard.iter().filter(|other| *other != node).filter(may_be_newer).cloned().collect();
    let is_proven = doubts.is_empty() && hung_with_writes(revival, copy).is_none();
    let assurance = if is_proven { Assurance::Newest } else { Assurance::Accepted };
    Selection { chosen: Some(ChosenCopy { node: node.clone(), copy: copy.clone(), assurance }), doubts }
}

/// Returns the failed master's copy if that has all of its writes, and by their times, no other server has been written to since.
fn complete_copy(revival: &Revival) -> Option<&DataCopy> {
    let own = revival.copies.get(&revival.master).filter(|own| own.is_current && own.obstacle.is_none())?;
    // It is still serving, so any other server that has accepted writes is a second master.
    if own.is_serving() && revival.outage == ServerOutage::Failing {
        return Some(own);
    }
    // A manager also replaces a master that has come back as a replica.
    let led_at_ms =
        if own.has_led_to_the_end { Some(own.seen_at_ms?) } else { own.seen_at_ms.and(own.led_at_ms) };
    let led_until_ms = led_at_ms.max(own.written_at_ms)?;
    let may_have_led = |other: &DataCopy| {
        // A new master may have failed before its sidecar saw it.
        let margin_ms =
            if other.written_at_ms > other.seen_at_ms { FAILOVER_TIME_MIN_MS } else { APPEND_LAG_MAX_MS };
        let has_appended = other.source == CopySource::Log
            && other.written_at_ms > Some(led_until_ms.saturating_add(margin_ms));
        // The failed master may have run on as a replica, after a failover that the agreed state has missed.
        has_appended || other.led_at_ms > own.led_at_ms
    };
    let mut others = revival.copies.iter().filter(|(node, _)| **node != revival.master);
    (!others.any(|(_, other)| may_have_led(other) || is_beyond_log(other, own))).then_some(own)
}

/// Returns whether only the times of clocks that disagree could show that `other` hasn't succeeded the failed master.
fn is_succession_unknown(own: &DataCopy, other: &DataCopy) -> bool {
    let has_remained_replica =
        own.has_led_to_the_end && !other.has_led_to_the_end && shares_history(own, other);
    !own.is_serving() && !has_remained_replica && clock_conflict(own, other).is_some()
}

/// Returns whether `copy` has evidently got more from its master than that has logged.
fn is_beyond_log(copy: &DataCopy, log: &DataCopy) -> bool {
    log.log_index.as_ref().zip(copy.last_write.as_ref()).is_some_and(|(index, end)| index.falls_short_of(end))
}

/// Returns the nodes that may have received writes which the master's chosen log lacks. That is too unlikely to hold up the
/// rollback, but their copies are kept.
pub(super) fn unaccounted(revival: &Revival, shard: &[PeerName], chosen: &ChosenCopy) -> Vec<PeerName> {
    if chosen.copy.source != CopySource::Log {
        return Vec::new();
    }
    let clocks = [&by_time_of_day(revival), revival];
    let is_older_on = |timed: &Revival, node: &PeerName| {
        let copies = timed.copies.get(&chosen.node).zip(timed.copies.get(node));
        copies.is_some_and(|(log, other)| includes(log, other) && !may_be_misdated(log, other))
    };
    let is_included = |node: &PeerName| {
        let other = revival.copies.get(node).filter(|other| !other.has_later_snapshot);
        let end = other.and_then(|other| other.last_write.as_ref());
        let is_indexed =
            chosen.copy.log_index.as_ref().zip(end).is_some_and(|(index, end)| index.includes(end));
        is_indexed || clocks.iter().all(|timed| is_older_on(timed, node))
    };
    shard.iter().filter(|node| **node != chosen.node && !is_included(node)).cloned().collect()
}

/// Returns a server that may have replaced the failed master before it began to hang. It would accept writes again if it woke up.
pub(super) fn hung_successor(revival: &Revival) -> Option<&PeerName> {
    let own = revival.copies.get(&revival.master)?;
    let hangs_as_master = |copy: &DataCopy| copy.is_hung && copy.has_led_to_the_end;
    let is_successor = |(node, copy): &(&PeerName, &DataCopy)| {
        // Between two such servers, one clock has to decide, or each would replace the other in turn.
        let is_later = if hangs_as_master(own) {
            copy.led_at_ms > own.led_at_ms
        } else {
            seems_to_have_led_later(revival, node)
        };
        // After a move by hand, it may have hung before its own sidecar's next poll.
        let has_unseen_role = own.yielded_to.as_ref() == Some(node) && own.seen_at_ms > copy.seen_at_ms;
        hangs_as_master(copy) && is_later || copy.is_hung && has_unseen_role
    };
    revival.copies.iter().find(is_successor).map(|(node, _)| node)
}

/// Returns whether a node's server has accepted writes, and isn't known to have stopped that before the failed master.
pub(super) fn may_have_led_later(revival: &Revival, node: &PeerName) -> bool {
    let copies = revival.copies.get(&revival.master).zip(revival.copies.get(node));
    copies.is_some_and(|(own, other)| other.led_at_ms.is_some() && is_succession_unknown(own, other))
        || seems_to_have_led_later(revival, node)
}

/// Returns whether, on either clock, a node's server has accepted writes later than the failed master.
fn seems_to_have_led_later(revival: &Revival, node: &PeerName) -> bool {
    [&by_time_of_day(revival), revival].into_iter().any(|timed| {
        let led_at_ms = |node| timed.copies.get(node).and_then(|copy| copy.led_at_ms);
        led_at_ms(node) > led_at_ms(&revival.master)
    })
}

/// Returns a server that hangs, and may hold writes that neither its files nor `copy` have. Killing it would destroy them.
pub(super) fn hung_with_writes<'a>(revival: &'a Revival, copy: &DataCopy) -> Option<&'a PeerName> {
    let may_hold_writes = |hung: &DataCopy| {
        let memory = DataCopy {
            written_at_ms: hung.silent_since_ms,
            clock_offset_ms: hung.clock_offset_ms,
            ..DataCopy::default()
        };
        hung.is_hung && !hung.is_current && !includes(copy, &memory)
    };
    revival.copies.iter().find(|(_, hung)| may_hold_writes(hung)).map(|(node, _)| node)
}

/// Returns whether `copy` is known to be at least as new as `other`.
fn includes(copy: &DataCopy, other: &DataCopy) -> bool {
    let are_times_reliable = other.dating != Dating::Uncertain && clock_conflict(copy, other).is_none();
    includes_by_position(copy, other).unwrap_or_else(|| are_times_reliable && includes_by_time(copy, other))
}

/// Like [`includes`], but takes the times at face value. That is good enough for a proposal.
fn seems_to_include(copy: &DataCopy, other: &DataCopy) -> bool {
    includes_by_position(copy, other).unwrap_or_else(|| includes_by_time(copy, other))
}

/// Returns `None` if only their times can be compared.
pub(super) fn includes_by_position(copy: &DataCopy, other: &DataCopy) -> Option<bool> {
    if other.source == CopySource::Nothing {
        return Some(true);
    }
    let ((history, offset), (other_history, other_offset)) =
        copy.position.as_ref().zip(other.position.as_ref())?;
    (history == other_history).then_some(offset >= other_offset)
}

fn includes_by_time(copy: &DataCopy, other: &DataCopy) -> bool {
    let times = copy.complete_until_ms.zip(other.written_at_ms);
    times.is_some_and(|(complete_until_ms, other_ms)| {
        other_ms.saturating_add(TIME_MARGIN_MS) <= complete_until_ms
    })
}

fn likely_newest<'a>(master: &PeerName, copies: &'a Copies) -> Option<(&'a PeerName, &'a DataCopy)> {
    let has_data = copies.values().any(|copy| copy.source != CopySource::Nothing);
    let is_usable =
        |copy: &DataCopy| copy.obstacle.is_none() && !(has_data && copy.source == CopySource::Nothing);
    let usable = || copies.iter().filter(|(_, copy)| is_usable(copy));
    let is_outdated = |copy: &DataCopy| {
        usable().any(|(_, other)| seems_to_include(other, copy) && !seems_to_include(copy, other))
    };
    usable().max_by_key(|(node, copy)| {
        let includes_all =
            copies.iter().all(|(other_node, other)| other_node == *node || seems_to_include(copy, other));
        let is_running = copy.source == CopySource::Memory;
        // Among equal copies, the one that serves soonest wins.
        let preference = includes_all.then_some((is_running && !copy.restarts, *node == master));
        (
            preference,
            !is_outdated(copy),
            estimated_time_ms(copy, *node == master),
            is_running,
            *node == master,
        )
    })
}

/// Unless another copy is clearly later, a master's log is newer than those of its replicas. But a running replica has the writes that
/// a power failure may have cut from it.
fn estimated_time_ms(copy: &DataCopy, is_of_master: bool) -> Option<u64> {
    let lead_ms = match copy.source {
        CopySource::Memory => 2 * TIME_MARGIN_MS,
        CopySource::Log if is_of_master => TIME_MARGIN_MS,
        _ => 0,
    };
    let at_ms = if was_saved_before_link_was_missed(copy) { None } else { copy.complete_until_ms };
    at_ms.or(copy.written_at_ms).map(|at_ms| at_ms.saturating_add(lead_ms))
}

/// Returns whether a server saved its snapshot soon after a poll had seen it in sync, and before any had seen it otherwise. It was
/// probably still in sync then.
fn was_saved_before_link_was_missed(copy: &DataCopy) -> bool {
    let (Some(in_sync_ms), Some(seen_ms), Some(saved_ms)) =
        (copy.complete_until_ms, copy.seen_at_ms, copy.written_at_ms)
    else {
        return false;
    };
    let was_in_sync_at_last_poll = seen_ms.abs_diff(in_sync_ms) < CLOCK_JITTER_MS;
    let latest_ms = if was_in_sync_at_last_poll {
        seen_ms.saturating_add(TIME_MARGIN_MS)
    } else {
        seen_ms.min(in_sync_ms.saturating_add(POLL_GAP_MAX_MS))
    };
    copy.source == CopySource::Snapshot && saved_ms <= latest_ms
}

/// Describes the kept files of servers that have been emptied since, if they may be newer than the chosen copy. They had a master to
/// sync from at that time, but its snapshot may be older.
pub(super) fn newer_kept_files(revival: &Revival, chosen: &DataCopy, kept_files: &KeptFiles) -> Vec<String> {
    if !matches!(chosen.source, CopySource::Snapshot | CopySource::Nothing) {
        return Vec::new();
    }
    let is_emptied = |node| revival.copies.get(node).is_some_and(|copy| copy.source == CopySource::Nothing);
    let mut descriptions = Vec::new();
    for (node, directories) in kept_files.iter().filter(|(node, _)| is_emptied(*node)) {
        descriptions
            .extend(directories.iter().map(|directory| format!("the files in {directory} on {node}")));
    }
    descriptions
}

#[cfg(test)]
#[path = "copies_tests.rs"]
pub(super) mod tests;
