//! Builds the upgrade report, and derives the events for the `event` hook.

use std::collections::BTreeMap;

use segue_api::{
    remarks::EarlierUpgrade,
    report::{Event, EventKind, NodeRecord, OperatorCommand, Report, StepRecord, Tally},
};
use segue_core::{PeerName, Release};

use super::{journal_line, transaction_status};
use crate::{
    compat::split_version,
    health::holding_harm,
    journal::Line,
    state::{PastTransaction, State},
    steps::{Step, Timestamp},
    transaction::{Pause, PauseCause, Phase, Transaction},
};

/// Reduces a version such as `redis-7.0.15` to its release, `redis-7.0`.
fn release_of(version: &str) -> Option<Release> {
    version.parse::<Release>().ok().map(|release| release.short())
}

/// Returns a node's statistics with `version_after` corrected to match `release`, the node's release in the agreed state. The
/// statistics may predate the node's last restart, whereas the agreed state is always current.
fn up_to_date(tally: &Tally, release: Option<&str>) -> Tally {
    let is_current =
        |version: &&String| release.is_none_or(|release| release_of(release) == release_of(version));
    let version_after = tally.version_after.iter().chain(&tally.version_before).find(is_current).cloned();
    Tally { version_after, ..tally.clone() }
}

/// Returns whether the first server version that a node's sidecar recorded was already the new release. This happens if the
/// sidecar was reinstalled during the upgrade, and leaves the pre-upgrade version unknown.
fn was_first_seen_upgraded(first_seen: &str, steps: &[StepRecord], from: &Release, to: &Release) -> bool {
    let was_installed = steps.iter().any(|done| done.step == Step::Install.label());
    was_installed && from.short() != to.short() && release_of(first_seen) == Some(to.short())
}

/// Builds the report for the latest upgrade, if there has been one.
#[must_use]
pub fn report(state: &State, tallies: &BTreeMap<PeerName, Tally>) -> Option<Report> {
    let transaction = state.transaction.as_ref()?;
    let id = transaction.id;
    let status = transaction_status(transaction, state, transaction.started_at);
    let commands =
        state.cluster_lines().filter(|(entry, _)| entry.transaction == id).filter_map(|(entry, line)| {
            let (who, command) = entry.command_in(line)?;
            Some(OperatorCommand { at_ms: entry.at.0, who: who.to_owned(), command: command.to_owned() })
        });
    let mut steps: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for step in state.steps.iter().filter(|step| step.transaction == id) {
        steps
            .entry(&step.node)
            .or_default()
            .push(StepRecord { step: step.label.clone(), took_ms: step.took_ms });
    }
    let nodes = state.nodes.values().filter(|node| transaction.nodes.contains_key(&node.node)).map(|node| {
        let steps = steps.remove(&node.node).unwrap_or_default();
        let tally = tallies.get(&node.node).filter(|tally| tally.transaction == id);
        let mut tally = tally.map(|tally| up_to_date(tally, node.release.as_deref()));
        if let Some(tally) = &mut tally {
            let Transaction { from, to, .. } = transaction;
            tally.version_before.take_if(|first_seen| was_first_seen_upgraded(first_seen, &steps, from, to));
        }
        NodeRecord {
            id: node.node.to_string(),
            store: node.store.clone(),
            release: node.release.clone(),
            sidecar: split_version(&node.sidecar).0.to_owned(),
            steps,
            tally,
        }
    });
    Some(Report {
        id,
        ended_at_ms: time_of(state, id, |line| status.over && line == Line::Phase(&status.phase)),
        commands: commands.collect(),
        nodes: nodes.collect(),
        journal: state.journal.iter().filter(|line| line.transaction == id).map(journal_line).collect(),
        from: status.from,
        to: status.to,
        phase: status.phase,
        reason: status.reason,
        started_at_ms: status.started_at_ms,
        longest_pause_ms: status.longest_pause_ms,
        losses: status.losses,
        rollback_only: status.rollback_only,
        snapshots: status.snapshots,
    })
}

/// Returns the time of a transaction's last journal line that `matches`.
fn time_of(state: &State, transaction: u64, matches: impl Fn(Line<'_>) -> bool) -> Option<u64> {
    let (entry, _) =
        state.cluster_lines().rfind(|(entry, line)| entry.transaction == transaction && matches(*line))?;
    Some(entry.at.0)
}

/// Returns the upgrades that preceded the latest one, oldest first.
#[doc(hidden)]
#[must_use]
pub fn earlier(state: &State) -> Vec<EarlierUpgrade> {
    let describe = |past: &PastTransaction| EarlierUpgrade {
        id: past.id,
        from: past.from.to_string(),
        to: past.to.to_string(),
        phase: past.phase.label().to_owned(),
        reason: past.phase.reason().map(str::to_owned),
        started_at_ms: time_of(state, past.id, |line| matches!(line, Line::Started { .. })),
        ended_at_ms: time_of(state, past.id, |line| line == Line::Phase(past.phase.label())),
    };
    state.history.iter().rev().map(describe).collect()
}

/// Returns the events that occurred between two snapshots of the latest transaction.
#[must_use]
pub fn events(before: Option<&Transaction>, now: &Transaction, at: Timestamp) -> Vec<Event> {
    let before = before.filter(|before| before.id == now.id);
    let is_upgraded = |transaction: &Transaction| {
        matches!(transaction.phase, Phase::Upgraded { .. } | Phase::Finalizing | Phase::Done)
    };
    let is_new = !now.phase.is_over() && before.is_none_or(|earlier| earlier.paused != now.paused);
    let pause = now.paused.clone().filter(|_| is_new).or_else(|| pause_for_new_harm(before, now));
    let pause = pause.as_ref();
    let end = match now.phase {
        _ if before.is_some_and(|earlier| earlier.phase.is_over()) => None,
        Phase::Done => Some((EventKind::Done, "is finalized")),
        Phase::Failed { .. } => Some((EventKind::Failed, "has failed")),
        Phase::RolledBack { .. } => Some((EventKind::RolledBack, "was rolled back")),
        _ => None,
    };
    let happened = [
        before.is_none().then_some((EventKind::Started, "has started")),
        (is_upgraded(now) && !before.is_some_and(is_upgraded))
            .then_some((EventKind::Upgraded, "has reached all nodes")),
        pause.map(|_| (EventKind::Paused, "is paused")),
        end,
    ];
    let event = |(event, words)| {
        let pause = pause.filter(|_| event == EventKind::Paused);
        let reason =
            pause.map(|pause| &*pause.why).or(now.phase.reason().filter(|_| event != EventKind::Started));
        let id = now.id;
        let from = now.from.to_string();
        let to = now.to.to_string();
        let text = format!(
            "Upgrade {id} from {from} to {to} {words}{}",
            reason.map(|reason| format!(": {reason}")).unwrap_or_default()
        );
        let node = pause.and_then(|pause| pause.node.as_ref()).map(ToString::to_string);
        Event { event, at_ms: at.0, id, from, to, node, reason: reason.map(str::to_owned), text }
    };
    happened.into_iter().flatten().map(event).collect()
}

/// Returns the pause that a new finding would have caused, had the upgrade not been paused already.
fn pause_for_new_harm(before: Option<&Transaction>, now: &Transaction) -> Option<Pause> {
    let is_known = |code| before.into_iter().flat_map(holding_harm).any(|known| known.code() == code);
    let harm = holding_harm(now).find(|harm| !is_known(harm.code()))?;
    Some(Pause { node: Some(harm.node().clone()), cause: PauseCause::Gate, why: harm.to_string() })
}

#[cfg(test)]
mod tests {
    use super::{EventKind::*, *};
    use crate::{plan::Command, strategy::UpgradeStrategy, topology::Topology};

    #[test]
    fn a_version_from_before_the_last_restart_is_not_reported() {
        let [version_before, version_after] =
            ["redis-7.0.15", "redis-8.0.2"].map(|version| Some(version.to_owned()));
        let tally = Tally { version_before, version_after, ..Tally::default() };
        let after = |release| up_to_date(&tally, release).version_after;
        assert_eq!(after(Some("redis-7.0")), tally.version_before);
        assert_eq!(after(Some("redis-8.0")), tally.version_after);
        assert_eq!(after(None), tally.version_after);
        assert_eq!(after(Some("valkey-8.1")), None);
    }

    #[test]
    fn the_new_version_is_not_reported_as_the_one_before_an_install() {
        let installed = [StepRecord { step: Step::Install.label().to_owned(), took_ms: 1 }];
        let is_late = |first_seen, steps, from: &str, to: &str| {
            was_first_seen_upgraded(first_seen, steps, &from.parse().unwrap(), &to.parse().unwrap())
        };
        assert!(!is_late("redis-7.0.15", &installed, "redis-7.0", "valkey-8.1"));
        assert!(is_late("valkey-8.1.1", &installed, "redis-7.0", "valkey-8.1"));
        assert!(
            !is_late("valkey-8.1.1", &[], "redis-7.0", "valkey-8.1"),
            "the node started on the new release"
        );
        assert!(!is_late("redis-8.0.2", &installed, "redis-8.0.2", "redis-8.0.6"));
    }

    #[test]
    fn each_event_occurs_once_even_if_states_were_skipped() {
        let releases = ("redis-7.0".parse().unwrap(), "redis-8.0".parse().unwrap());
        let begun =
            Transaction::begin(1, releases, UpgradeStrategy::default(), Topology::of_nodes(3), Timestamp(0))
                .unwrap()
                .0;
        let at = |phase| Transaction { phase, ..begun.clone() };
        let kinds = |before, now: &_| {
            events(before, now, Timestamp(1)).into_iter().map(|event| event.event).collect::<Vec<_>>()
        };
        let (mut paused, done, failed) =
            (begun.clone(), at(Phase::Done), at(Phase::Failed { reason: "no room".to_owned() }));
        paused.command(Command::Pause, Timestamp(0)).unwrap();
        assert_eq!(kinds(None, &begun), [Started]);
        assert_eq!(kinds(Some(&begun), &paused), [Paused]);
        assert_eq!(kinds(Some(&paused), &done), [Upgraded, Done]);
        assert_eq!(kinds(Some(&done), &Transaction { id: 2, ..failed.clone() }), [Started, Failed]);
        assert!([&begun, &paused, &done, &failed].iter().all(|same| kinds(Some(same), same).is_empty()));
        assert_eq!(
            events(Some(&begun), &failed, Timestamp(1))[0].text,
            "Upgrade 1 from redis-7.0 to redis-8.0 has failed: no room"
        );
    }
}
