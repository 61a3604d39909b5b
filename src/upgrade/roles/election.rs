//! Elects a master when no server accepts writes.

use std::{collections::BTreeMap, time::Duration};

use segue_core::PeerName;

use super::{Action, Finding, Memory, Server, Situation, View};

/// Chooses a new master when no server accepts writes, because each is either a replica or still blocked by a switchover.
pub(super) fn elect(
    view: &View,
    memory: &Memory,
    agreed: &PeerName,
    kind: fn(Option<PeerName>) -> Situation,
    wait: Duration,
) -> Finding {
    let transaction = &view.transaction;
    let loaded = |node: &PeerName| view.server(node).filter(|server| !server.is_loading);
    // The upgrade stops a server while the master and the other replicas go on, so one of those has at least its data.
    let is_spare = |node: &PeerName| node != agreed && transaction.keeps_down(node);
    let has_replica =
        view.servers.keys().any(|other| other != agreed && !is_spare(other) && loaded(other).is_some());
    let is_needed = |node: &&PeerName| loaded(node).is_none() && !(has_replica && is_spare(node));
    if let Some(missing) = view.servers.keys().find(is_needed) {
        return (kind(Some(missing.clone())), None);
    }
    let candidates: Vec<_> = view.servers.keys().filter_map(|node| Some((node, loaded(node)?))).collect();
    let last_master = view.decided().unwrap_or(agreed);
    let choose = |masters: &[&PeerName]| {
        // The last master's append-only file may have writes that no replica received. Without an upgrade, that server would have
        // restarted as the master anyway.
        let with_log = masters.last().filter(|node| memory.restarts.from_log.contains(**node));
        let with_log = candidates.iter().find(|(node, _)| Some(node) == with_log);
        with_log.map(|(node, _)| *node).or_else(|| newest(&candidates, masters))
    };
    let expected = choose(&[last_master]);
    let elected = match unrecorded_master(view, memory, agreed) {
        Some(successor) => choose(&[last_master, successor]),
        None => expected,
    };
    // After the transaction, the other sidecars can't be informed of a successor, and leave the promotion to the node they expect.
    let promoter = view.named().or(if transaction.phase.is_over() { expected } else { elected });
    let action = elected.and_then(|newest| {
        // Older sidecars expect a server to be promoted by its own sidecar, or by that of the manager's master.
        if view.is_fenced || promoter == Some(&view.node) {
            view.may_promote(newest).then(|| Action::Promote(newest.clone()))
        } else {
            let is_news = view.manager.is_none() && newest != agreed && !transaction.phase.is_over();
            is_news.then(|| Action::Appoint(newest.clone()))
        }
    });
    (kind(None), action.map(|action| (action, wait)))
}

/// Returns the successor of an unfenced switchover, if it may have been master without the agreed state knowing. Only the old
/// master's sidecar has that record.
fn unrecorded_master<'a>(view: &'a View, memory: &Memory, agreed: &PeerName) -> Option<&'a PeerName> {
    let successor = view.possible_successor.as_ref()?;
    // The switchover points the old master at the successor before it promotes that.
    let is_pointed = view.server(agreed)?.follows.as_ref() == Some(successor);
    // A restart has that effect too, even before the successor has caught up, and an append-only file has no offset to compare.
    let may_be_ahead = memory.restarts.from_log.contains(agreed);
    (is_pointed && !may_be_ahead && view.decided().is_none()).then_some(successor)
}

/// Returns the candidate with the newest data, judged by replication offset. A candidate normally qualifies only if it has the
/// most common replication ID or shares the ID of one of the recent `masters`, of which the last wins a tie.
///
/// A server that has lost its data or has served in isolation has a replication ID of its own. It is considered only if it had
/// all of the other servers' data when it got that ID, as happens when they have restarted from snapshots that predate a
/// switchover.
fn newest<'a>(candidates: &[(&'a PeerName, &Server)], masters: &[&PeerName]) -> Option<&'a PeerName> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for (_, server) in candidates {
        *counts.entry(&server.history).or_default() += 1;
    }
    let usual = candidates.iter().max_by_key(|(_, server)| (counts.get(&*server.history), server.offset))?;
    let recent = || candidates.iter().filter(|(node, _)| masters.contains(node));
    let continues = |it: &Server| it.branch_offset >= Some(usual.1.offset);
    let is_trusted =
        |it: &Server| continues(it) || recent().chain([usual]).any(|of| of.1.history == it.history);
    let trusted = candidates.iter().filter(|(_, it)| is_trusted(it));
    trusted.max_by_key(|(node, server)| (server.offset, Some(node) == masters.last())).map(|(node, _)| *node)
}
