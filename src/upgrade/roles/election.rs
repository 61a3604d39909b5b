//! Elects a master when no server accepts writes.

use std::{collections::BTreeMap, time::Duration};

use segue_core::PeerName;

use super::{Action, Memory, Restarts, RoleDiagnosis, Server, Situation, View, tenure::Tenure};
use crate::compat::Feature;

/// Replicas that have lost their links together report times that differ by up to this much, because they count whole seconds.
const UNLINKED_ERROR_MAX: Duration = Duration::from_secs(2);

/// A server that answers and has loaded its data.
type Candidate<'a> = (&'a PeerName, &'a Server);

/// Chooses a new master when no server accepts writes, because each is either a replica or still blocked by a switchover.
pub(super) fn elect(
    view: &View,
    memory: &Memory,
    agreed: &PeerName,
    kind: fn(Option<PeerName>) -> Situation,
    wait: Duration,
) -> RoleDiagnosis {
    let candidates = candidates(view);
    if let Some(missing) = missing_node(view, memory, agreed, &candidates) {
        return (kind(Some(missing.clone())), None);
    }
    if let Some(successor) = undecidable_successor(view, memory, agreed) {
        return (kind(Some(successor.clone())), None);
    }
    let expected = choose(view, memory, &candidates, &[view.decided().unwrap_or(agreed)]);
    let elected = choose(view, memory, &candidates, &recent_masters(view, memory, agreed));
    let Some(elected) = elected else { return (kind(None), None) };

    // Older sidecars expect a server to be promoted by its own sidecar, or by that of the manager's master. After the
    // transaction, they can't be informed of a successor, and leave the promotion to the node that they expect.
    let is_over = view.transaction.phase.is_over();
    let promoter = view.named().or(if is_over { expected } else { Some(elected) });
    let action = if view.is_fenced || promoter == Some(&view.node) {
        view.may_promote(elected).then(|| Action::Promote(elected.clone()))
    } else {
        let is_news = view.manager.is_none() && elected != agreed && !is_over;
        is_news.then(|| Action::Appoint(elected.clone()))
    };
    (kind(None), action.map(|action| (action, wait)))
}

/// Returns whether another server may have writes that the agreed master lacks. That master may have restarted without a log, or
/// have got the role back from a lost successor that had already served.
pub(super) fn is_outrun(view: &View, memory: &Memory, agreed: &PeerName) -> bool {
    let Restarts { empty, unsynced, earlier_histories, .. } = &memory.restarts;
    let Some(master) = view.server(agreed) else { return false };
    let has_branched = |node: &PeerName| earlier_histories.get(node) == Some(&master.history);
    let may_have_lost_writes = |(node, server): Candidate<'_>| {
        let is_related = server.history == master.history || has_branched(node);
        !empty.contains(node) && (!is_related || server.offset > master.offset)
    };
    let has_later_writes = |(node, server): Candidate<'_>| {
        !server.is_master && has_branched(node) && server.offset > master.offset
    };
    let mut candidates = candidates(view).into_iter();
    if has_restarted_without_log(memory, agreed) {
        // A silent server may have more, unless one that has kept its data shows that nothing was lost.
        let is_witness =
            |(node, _): Candidate<'_>| node != agreed && !empty.contains(node) && !unsynced.contains(node);
        let is_unproven = candidates.len() < view.servers.len() && !candidates.clone().any(is_witness);
        is_unproven || candidates.any(may_have_lost_writes)
    } else {
        candidates.any(has_later_writes)
    }
}

fn has_restarted_without_log(memory: &Memory, agreed: &PeerName) -> bool {
    memory.restarts.has_master_restarted && !memory.restarts.from_log.contains(agreed)
}

pub(super) fn candidates(view: &View) -> Vec<Candidate<'_>> {
    let answering = view.servers.iter().filter_map(|(node, server)| Some((node, server.as_ref()?)));
    answering.filter(|(_, server)| !server.is_loading).collect()
}

/// Returns a node that the election has to wait for, because its server may have the newest data.
fn missing_node<'a>(
    view: &'a View,
    memory: &Memory,
    agreed: &PeerName,
    candidates: &[Candidate<'_>],
) -> Option<&'a PeerName> {
    // The upgrade stops a server while the master and the other replicas go on. One of those has at least its data, unless they have
    // all returned to their snapshots.
    let is_spare = |node: &PeerName| node != agreed && view.transaction.keeps_down(node);
    let Restarts { unsynced, from_log, .. } = &memory.restarts;
    let may_be_outdated = |replica: &PeerName| {
        has_restarted_without_log(memory, agreed) && unsynced.contains(replica) && !from_log.contains(replica)
    };
    let has_replica =
        candidates.iter().any(|(node, _)| *node != agreed && !is_spare(node) && !may_be_outdated(node));
    let is_candidate = |node: &PeerName| candidates.iter().any(|(candidate, _)| *candidate == node);
    view.servers.keys().find(|node| !(is_candidate(node) || has_replica && is_spare(node)))
}

/// Returns the successor of an unfenced switchover if it and the old master have both restarted from their logs. Either may have
/// been the last to accept writes. A rollback can compare the files, and keeps those that it doesn't choose.
fn undecidable_successor<'a>(view: &'a View, memory: &Memory, agreed: &PeerName) -> Option<&'a PeerName> {
    let can_repair = view.transaction.has(Feature::Repairs) && !view.transaction.phase.is_over();
    let successor = view.possible_successor.as_ref().filter(|_| can_repair && view.decided().is_none())?;
    let Restarts { from_log, .. } = &memory.restarts;
    (from_log.contains(agreed) && from_log.contains(successor)).then_some(successor)
}

/// Returns the best candidate, given the recent `masters` from the oldest to the newest.
fn choose<'a>(
    view: &View,
    memory: &Memory,
    candidates: &[Candidate<'a>],
    masters: &[&PeerName],
) -> Option<&'a PeerName> {
    // The last master's append-only file may have writes that no replica received. Without an upgrade, that server would have
    // restarted as the master anyway.
    let Restarts { from_log, is_master_forgotten, .. } = &memory.restarts;
    let has_log =
        |node: &&PeerName| masters.last() == Some(node) && from_log.contains(*node) && !is_master_forgotten;
    // The agreed master's histories are outdated if another server may have replaced it.
    let is_undisputed = masters.iter().all(|node| view.transaction.topology.is_master(node));
    let tenure = if is_undisputed { view.transaction.tenure() } else { Tenure::UNKNOWN };
    let by_offset = || newest(candidates, masters, tenure, &last_linked(memory, candidates, tenure));
    candidates.iter().map(|(node, _)| *node).find(has_log).or_else(by_offset)
}

/// Returns the replicas that were the last to replicate before the master restarted. They have its writes, even if a translation has
/// given each a replication ID of its own.
fn last_linked<'a>(memory: &Memory, candidates: &[Candidate<'a>], tenure: &Tenure) -> Vec<Candidate<'a>> {
    let Restarts { has_master_restarted, unlinked_for, .. } = &memory.restarts;
    let replicas =
        candidates.iter().filter(|(_, it)| *has_master_restarted && tenure.stray(&it.history).is_none());
    let timed = replicas.filter_map(|replica| Some((*replica, *unlinked_for.get(replica.0)?)));
    let Some(shortest) = timed.clone().map(|(_, time)| time).min() else { return Vec::new() };
    let is_last = |(_, time): &(_, Duration)| time.saturating_sub(shortest) <= UNLINKED_ERROR_MAX;
    timed.filter(is_last).map(|(replica, _)| replica).collect()
}

/// Returns the nodes that may have been master last, with the most likely one at the end. After an unfenced switchover, the old
/// master's sidecar knows that this may have been the successor, although the agreed state doesn't.
fn recent_masters<'a>(view: &'a View, memory: &Memory, agreed: &'a PeerName) -> Vec<&'a PeerName> {
    // A manager that still has the old master has missed that switchover, or there would be no possible successor.
    let later_choice = view.decided().filter(|decided| *decided != agreed);
    let (None, Some(successor)) = (later_choice, &view.possible_successor) else {
        return vec![view.decided().unwrap_or(agreed)];
    };
    // The switchover points the old master at the successor before it promotes that.
    let is_pointed = view.server(agreed).is_some_and(|server| server.follows.as_ref() == Some(successor));
    // A restart has that effect too, even before the successor has caught up, and an append-only file has no offset to compare.
    let may_be_ahead = memory.restarts.from_log.contains(agreed);
    if is_pointed && !may_be_ahead { vec![agreed, successor] } else { vec![successor, agreed] }
}

/// Returns the candidate with the newest data, judged by replication offset. A candidate normally qualifies only if it has the
/// main replication ID or shares the ID of one of the recent `masters`, of which the last wins a tie.
///
/// A server that has lost its data or has served in isolation has a replication ID of its own. It is considered only if it had
/// all of the other servers' data when it got that ID, as happens when they have restarted from snapshots that predate a
/// switchover.
fn newest<'a>(
    candidates: &[Candidate<'a>],
    masters: &[&PeerName],
    tenure: &Tenure,
    last_linked: &[Candidate<'a>],
) -> Option<&'a PeerName> {
    let main = newest_of_main_history(candidates, tenure, last_linked)?;
    let recent = || candidates.iter().filter(|(node, _)| masters.contains(node));
    let branch_offset =
        |it: &Server| tenure.stray(&it.history).map_or(it.branch_offset, |stray| stray.branch_offset);
    let continues = |it: &Server| branch_offset(it) >= Some(main.1.offset);
    let is_trusted =
        |it: &Server| continues(it) || recent().chain([&main]).any(|of| of.1.history == it.history);
    let trusted = candidates.iter().filter(|(_, it)| is_trusted(it));
    trusted.max_by_key(|(node, server)| (server.offset, Some(node) == masters.last())).map(|(node, _)| *node)
}

/// Returns the candidate that has got furthest in a history in which the master has served, in that of a `last_linked` replica, or in
/// one that several servers share, because the record may lack the master's very last history. That of a second master counts only if
/// there is none of these.
fn newest_of_main_history<'a>(
    candidates: &[Candidate<'a>],
    tenure: &Tenure,
    last_linked: &[Candidate<'a>],
) -> Option<Candidate<'a>> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for (_, server) in candidates {
        *counts.entry(&server.history).or_default() += 1;
    }
    let count_of = |server: &Server| counts.get(&*server.history).copied();
    let rank = |(_, server): &&Candidate<'_>| (count_of(server), server.offset);
    let most_common = candidates.iter().max_by_key(rank)?;
    let may_be_rightful =
        |server: &Server| count_of(server) > Some(1) && tenure.stray(&server.history).is_none();
    let shared = candidates.iter().filter(|(_, server)| may_be_rightful(server)).max_by_key(rank);
    let of_master = candidates.iter().filter(|(_, server)| tenure.has_served(&server.history));
    let rightful = last_linked.iter().chain(shared).chain(of_master);
    Some(*rightful.max_by_key(|(_, server)| server.offset).unwrap_or(most_common))
}
