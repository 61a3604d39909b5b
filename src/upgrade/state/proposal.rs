//! What a sidecar proposes to the mesh. [`wire`](crate::compat::wire) encodes it for the mesh's format level.

use std::collections::BTreeSet;

use segue_api::{
    agreement::StateMachine,
    cause_code::CauseCode,
    facts::Evidence,
    message::Message,
    routes::{Probed, Route, RouteKind},
};
use segue_core::PeerName;
use serde::{Deserialize, Serialize};

use super::{Entry, EntryResponse, NodeRecord, State, authority::RoleChange};
use crate::{
    compat::{Feature, FormatRules, wire},
    health::HealthReport,
    journal::{Line, Measurement},
    plan::hand_over::HandOverStage,
    roles::{divergence::DivergedCopy, tenure::StrayHistory},
    rollback::{
        consent::{Terms, Verdict},
        outages::ServerReport,
        queries::RepairQueries,
    },
    standby,
    steps::{ActionId, Outcome, Timestamp},
};

/// The serialized form of each variant is part of the log's format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Proposal {
    /// One of the kinds that the released [`Entry`] has.
    #[serde(skip)]
    Released(Box<Entry>),
    /// Removes a permanently lost node.
    Forget { who: String, node: PeerName },
    /// Records the wall-clock time that corresponds to the entry's agreed timestamp.
    Clock { time_of_day: Timestamp },
    /// Cancels a pending stop step that has not affected the server yet, so that the node repeats its pre-upgrade health gate.
    RepeatGate { stop: ActionId },
    /// Like [`Entry::Obstructed`], but with any cause code.
    Obstructed { id: ActionId, outcome: Outcome, output: Vec<String>, code: CauseCode },
    /// Waives checks for the running transaction, or for the one that `start` begins.
    Waive { who: String, checks: Vec<CauseCode>, start: Option<Box<Entry>> },
    /// Adds a node's measurement to the journal of the running transaction.
    Measured { node: PeerName, measurement: Measurement },
    /// Requests a full assessment of a rollback.
    Inquire { precedes_rollback: bool },
    /// Replaces a node's evidence on a rollback, possibly in answer to the inquiry with that number.
    Evidence { transaction: u64, node: PeerName, answers: Option<u64>, evidence: Box<Evidence> },
    /// Like the command, but subject to the assessment. An old log has no verdict.
    RollBack {
        who: String,
        terms: Terms,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        verdict: Option<Verdict>,
    },
    /// Adds routes of a node that are to be probed.
    Routes { transaction: u64, node: PeerName, routes: Vec<Route> },
    /// Replaces what is known about one of them.
    Probed { transaction: u64, node: PeerName, way: RouteKind, probed: Probed },
    /// Announces that a pending stop has passed its checks, and is about to change the node.
    Touch { stop: ActionId },
    /// Reports that a pending stop has undone its changes, and has left the server running.
    Untouch { stop: ActionId },
    /// Reports on an operator's `segue hand-over`.
    HandOver { from: PeerName, stage: HandOverStage },
    /// Adds the typed parts of a message that a step is about to report.
    Message(Message),
    /// Journals that the sidecar `by` has promoted `master` because no server accepted writes, and which servers may have had other
    /// writes that are not kept.
    Promoted { master: PeerName, by: PeerName, diverged: Vec<PeerName> },
    /// Records that a node is to keep its copy of the data before it syncs, or how that has turned out.
    Diverged { transaction: u64, node: PeerName, copy: DivergedCopy },
    /// Announces the demotion of a second master, and whether it is to be parked until its data is kept.
    Strayed { transaction: u64, node: PeerName, stray: StrayHistory, is_parked: bool },
    /// Journals that a node's server was demoted as a second master, with the number of write commands in its statistics if known.
    Demoted { node: PeerName, writes: Option<u64> },
    /// Records what a sidecar has found out about a node's server.
    Server { transaction: u64, node: PeerName, report: ServerReport },
    /// Records how a node's upgraded server fares.
    Health { transaction: u64, node: PeerName, report: HealthReport },
    /// Like [`Entry::Register`], but only while the registry has the release that it `replaces`. A proposal that has timed out may
    /// take effect after a later one, and would then look like somebody else's change of the release.
    Reregister { record: NodeRecord, replaces: Option<String> },
    /// Lets a dropped node register again. Only a running sidecar proposes it, in response to a rejected registration.
    Rejoin { node: PeerName },
    /// Begins a transaction with `start`, and leaves these replicas on the old release.
    KeepStandbys { nodes: BTreeSet<PeerName>, start: Box<Entry> },
    /// Reports that a standby can't hold some content that its master has.
    StandbyOutdated { transaction: u64, node: PeerName, why: String },
    /// Appoints a master in place of the one that the failover manager has at `manager_epoch`, and records that the manager is behind.
    Supersede { transaction: u64, term: u64, master: PeerName, manager_epoch: u64 },
}

impl From<Entry> for Proposal {
    fn from(entry: Entry) -> Self {
        Self::Released(Box::new(entry))
    }
}

impl Proposal {
    pub(crate) fn apply(self, state: &mut State, at: Timestamp) -> EntryResponse {
        match self {
            Self::Released(entry) => state.apply(*entry),
            Self::Forget { who, node } => state.forget(&who, &node, at),
            Self::Reregister { record, replaces } => match state.nodes.get(&record.node) {
                Some(agreed) if agreed.release != replaces => {
                    EntryResponse::Rejected("the node has registered another release since".to_owned())
                }
                _ => state.apply(Entry::Register(record)),
            },
            Self::Rejoin { node } => {
                state.forgotten.retain(|forgotten| *forgotten != node);
                EntryResponse::Done
            }
            Self::Waive { who, checks, start } => state.waive(&who, checks, start, at),
            Self::Measured { .. } if state.running().is_none() => EntryResponse::Stale,
            Self::Measured { node, measurement } => {
                state.journal(at, Some(node), None, Line::Measured(measurement));
                EntryResponse::Done
            }
            Self::Inquire { precedes_rollback } => {
                state.change(at, |running| running.inquire(precedes_rollback, at))
            }
            Self::Evidence { transaction, .. }
            | Self::Server { transaction, .. }
            | Self::Health { transaction, .. }
            | Self::StandbyOutdated { transaction, .. }
                if state.running().is_none_or(|running| running.id != transaction) =>
            {
                EntryResponse::Stale
            }
            Self::Evidence { node, answers, evidence, .. } => {
                state.change(at, |running| running.note_evidence(node, answers, *evidence, at))
            }
            Self::Server { node, report, .. } => {
                state.change(at, |running| running.note_server(node, report, at))
            }
            Self::Health { node, report, .. } => {
                state.change(at, |running| running.note_health(node, report, at))
            }
            Self::Supersede { transaction, term, master, manager_epoch } => {
                let change = RoleChange::Appoint(master);
                let response = state.apply(Entry::Role { at, transaction, term, change });
                if let (EntryResponse::Done, Some(transaction)) = (&response, &mut state.transaction) {
                    transaction.supersede_manager(manager_epoch);
                }
                response
            }
            Self::KeepStandbys { nodes, start } => state.start_with_standbys(*start, &nodes),
            Self::StandbyOutdated { node, why, .. } => {
                state.change(at, |running| running.note_outdated_standby(&node, why, at))
            }
            Self::RollBack { who, terms, verdict } => state.roll_back(&who, &terms, verdict, at),
            Self::Routes { transaction, node, routes } => state.add_routes(transaction, node, routes),
            Self::Probed { transaction, node, way, probed } => {
                state.note_probe(transaction, &node, &way, probed)
            }
            Self::Clock { time_of_day } => state.set_clock(time_of_day, at),
            Self::RepeatGate { stop } => state.repeat_gate(stop, at),
            Self::Touch { stop } => state.change(at, |running| running.touch(stop, at)),
            Self::Untouch { stop } => state.change(at, |running| running.untouch(stop)),
            Self::Message(message) => state.change(at, |running| running.note_message(message)),
            Self::HandOver { from, stage } => {
                state.change(at, |running| running.note_hand_over(from, stage, at))
            }
            Self::Obstructed { id, outcome, output, code } => {
                state.end_action(id, outcome, Some(code), output, at)
            }
            Self::Promoted { master, by, diverged } => {
                state.journal_promotion(&master, &by, diverged, at);
                EntryResponse::Done
            }
            Self::Diverged { transaction, node, copy } => {
                state.note_diverged_copy(transaction, node, copy, at)
            }
            Self::Strayed { transaction, node, stray, is_parked } => {
                state.note_stray(transaction, node, stray, is_parked)
            }
            Self::Demoted { node, writes } => {
                let running = state.transaction.as_mut().filter(|transaction| !transaction.phase.is_over());
                if let Some(repairs) =
                    running.and_then(|running| running.repairs_mut()).filter(|_| writes != Some(0))
                {
                    repairs.second_masters.insert(node.clone());
                }
                state.journal_demotion(node, writes, at);
                EntryResponse::Done
            }
        }
    }
}

impl State {
    fn start_with_standbys(&mut self, start: Entry, standbys: &BTreeSet<PeerName>) -> EntryResponse {
        if !FormatRules::of_mesh(self).has(Feature::Relief) {
            return EntryResponse::Rejected(wire::TOO_OLD_FOR_STANDBYS.to_owned());
        }
        let response = self.apply(start);
        if let (EntryResponse::Done, Some(transaction)) = (&response, &mut self.transaction) {
            standby::keep(transaction, standbys);
        }
        response
    }

    fn journal_demotion(&mut self, node: PeerName, writes: Option<u64>, at: Timestamp) {
        // The count is no upper bound, because the server's statistics can be reset.
        let counted = writes
            .map(|count| format!(" (write commands in its statistics, including replicated ones: {count})"))
            .unwrap_or_default();
        let repairs = self.transaction.as_ref().and_then(RepairQueries::repairs);
        let fate = if repairs.is_some_and(|repairs| repairs.parked_strays.contains_key(&node)) {
            "the master lacks any writes that it accepted in that role"
        } else {
            "any writes that it accepted in that role are lost"
        };
        let text = format!("the server was demoted as a second master; {fate}{counted}");
        self.journal(at, Some(node), None, Line::Notice(&text));
    }

    fn journal_promotion(
        &mut self,
        master: &PeerName,
        by: &PeerName,
        diverged: Vec<PeerName>,
        at: Timestamp,
    ) {
        let promotion = format!("no server accepted writes, so the sidecar of {by} has promoted this one");
        self.journal(at, Some(master.clone()), None, Line::Notice(&promotion));
        let loss = format!(
            "the server had another replication history than {master}, so any writes that only it had are lost"
        );
        for node in diverged {
            self.journal(at, Some(node), None, Line::Notice(&loss));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_corrected_role_is_journaled_with_the_writes_that_it_discards() {
        let mut state = State::default();
        let promoted =
            Proposal::Promoted { master: "n2".into(), by: "n3".into(), diverged: vec!["n1".into()] };
        promoted.apply(&mut state, Timestamp(7));
        Proposal::Demoted { node: "n3".into(), writes: Some(4) }.apply(&mut state, Timestamp(8));
        let lines: Vec<_> =
            state.journal.iter().map(|line| (line.node.as_deref().unwrap(), &*line.text)).collect();
        assert_eq!(
            lines,
            [
                ("n2", "no server accepted writes, so the sidecar of n3 has promoted this one"),
                (
                    "n1",
                    "the server had another replication history than n2, so any writes that only it had are lost"
                ),
                (
                    "n3",
                    "the server was demoted as a second master; any writes that it accepted in that role are lost (write commands in its statistics, including replicated ones: 4)"
                ),
            ]
        );
    }
}
