//! Log entries that were added after the [`Entry`] enum was released.
//!
//! `Entry` can't gain a variant, because library users match on it exhaustively and it is the entry type of every
//! `Consensus<State>`. New entries are therefore variants of [`AddedEntry`], and are tunneled inside an [`Entry::Progressed`]
//! with an impossible action ID. Only propose one once the mesh has reached the format level that introduced it, by which point
//! no older sidecar is still a member.

use segue_api::{
    cause_code::CauseCode,
    facts::Evidence,
    message::Message,
    routes::{Probed, Route, RouteKind},
};
use segue_core::PeerName;
use serde::{Deserialize, Serialize};

use super::{Entry, EntryResponse, State};
use crate::{
    journal::{Line, Measurement},
    plan::hand_over::Stage,
    rollback::{
        consent::{Terms, Verdict},
        outages::ServerReport,
    },
    steps::{ActionId, Outcome, Timestamp},
};

/// The placeholder action ID that marks an [`Entry::Progressed`] as the wrapper of an [`AddedEntry`]. No real action has this ID,
/// because transactions are numbered from 1.
const NO_ACTION: ActionId = ActionId { transaction: 0, step: 0, attempt: 0 };

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AddedEntry {
    /// Removes a permanently lost node. Requires format level 10.
    Forget { who: String, node: PeerName },
    /// Records the wall-clock time that corresponds to the entry's agreed timestamp. Requires format level 10.
    Clock { time_of_day: Timestamp },
    /// Cancels a pending stop step that has not affected the server yet, so that the node repeats its pre-upgrade health gate.
    /// Requires format level 10.
    RepeatGate { stop: ActionId },
    /// Like [`Entry::Obstructed`], but with any cause code. Requires format level 11.
    Obstructed { id: ActionId, outcome: Outcome, output: Vec<String>, code: CauseCode },
    /// Waives checks for the running transaction, or for the one that `start` begins. Requires format level 11.
    Waive { who: String, checks: Vec<CauseCode>, start: Option<Box<Entry>> },
    /// Adds a node's measurement to the journal of the running transaction. Requires format level 11.
    Measured { node: PeerName, measurement: Measurement },
    /// Requests a full assessment of a rollback. Requires format level 11.
    Inquire { precedes_rollback: bool },
    /// Replaces a node's evidence on a rollback, possibly in answer to the inquiry with that number. Requires format level 11.
    Evidence { transaction: u64, node: PeerName, answers: Option<u64>, evidence: Box<Evidence> },
    /// Like the command, but subject to the assessment. Requires format level 11, and from level 12 on carries the verdict.
    RollBack {
        who: String,
        terms: Terms,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        verdict: Option<Verdict>,
    },
    /// Adds routes of a node that are to be probed. Requires format level 11.
    Routes { transaction: u64, node: PeerName, routes: Vec<Route> },
    /// Replaces what is known about one of them. Requires format level 11.
    Probed { transaction: u64, node: PeerName, way: RouteKind, probed: Probed },
    /// Announces that a pending stop has passed its checks, and is about to change the node. Requires format level 12.
    Touch { stop: ActionId },
    /// Reports that a pending stop has undone its changes, and has left the server running. Requires format level 12.
    Untouch { stop: ActionId },
    /// Reports on an operator's `segue hand-over`. Requires format level 12.
    HandOver { from: PeerName, stage: Stage },
    /// Adds the typed parts of a message that a step is about to report. Requires format level 12.
    Message(Message),
    /// Journals that the sidecar `by` has promoted `master` because no server accepted writes, and which servers may have had other
    /// writes. Requires format level 12.
    Promoted { master: PeerName, by: PeerName, diverged: Vec<PeerName> },
    /// Journals that a node's server was demoted as a second master, with the number of write commands in its statistics if known.
    /// Requires format level 12.
    Demoted { node: PeerName, writes: Option<u64> },
    /// Records what a node has found out about its own server. Requires format level 13.
    Server { transaction: u64, node: PeerName, report: ServerReport },
    /// Lets a dropped node register again. Only a running sidecar proposes it, in response to a rejected registration. Requires
    /// format level 13.
    Rejoin { node: PeerName },
}

impl AddedEntry {
    /// Wraps this entry in an [`Entry`] so that it can be proposed.
    ///
    /// # Errors
    /// The entry can't be serialized to JSON.
    pub fn wrap(&self, at: Timestamp) -> serde_json::Result<Entry> {
        Ok(Entry::Progressed { at, id: NO_ACTION, text: serde_json::to_string(self)? })
    }

    /// Extracts the entry that [`Self::wrap`] wrapped, along with its timestamp. Returns `None` for an ordinary entry.
    #[must_use]
    pub fn inside(entry: &Entry) -> Option<(Self, Timestamp)> {
        match entry {
            Entry::Progressed { at, id: NO_ACTION, text } => Some((serde_json::from_str(text).ok()?, *at)),
            _ => None,
        }
    }

    pub(crate) fn apply(self, state: &mut State, at: Timestamp) -> EntryResponse {
        match self {
            Self::Forget { who, node } => state.forget(&who, &node, at),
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
            Self::Evidence { transaction, .. } | Self::Server { transaction, .. }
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
            Self::Demoted { node, writes } => {
                state.journal_demotion(node, writes, at);
                EntryResponse::Done
            }
        }
    }
}

impl State {
    fn journal_demotion(&mut self, node: PeerName, writes: Option<u64>, at: Timestamp) {
        // The count is no upper bound, because the server's statistics can be reset.
        let counted =
            writes.map(|count| format!(" (write commands in its statistics: {count})")).unwrap_or_default();
        let text = format!(
            "the server was demoted as a second master; any writes that it accepted in that role are lost{counted}"
        );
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
    fn an_added_entry_survives_the_log_and_no_real_action_is_taken_for_one() {
        let (added, at) =
            (AddedEntry::Forget { who: "operator".to_owned(), node: "n3".into() }, Timestamp(7));
        let text = r#"{"forget":{"who":"operator","node":"n3"}}"#.to_owned();
        assert_eq!(added.wrap(at).unwrap(), Entry::Progressed { at, id: NO_ACTION, text: text.clone() });
        let stored = serde_json::to_string(&added.wrap(at).unwrap()).unwrap();
        assert_eq!(AddedEntry::inside(&serde_json::from_str(&stored).unwrap()), Some((added, at)));
        let progress = Entry::Progressed { at, id: ActionId { transaction: 1, ..NO_ACTION }, text };
        assert_eq!(AddedEntry::inside(&progress), None);
    }

    #[test]
    fn a_corrected_role_is_journaled_with_the_writes_that_it_discards() {
        let mut state = State::default();
        let promoted =
            AddedEntry::Promoted { master: "n2".into(), by: "n3".into(), diverged: vec!["n1".into()] };
        promoted.apply(&mut state, Timestamp(7));
        AddedEntry::Demoted { node: "n3".into(), writes: Some(4) }.apply(&mut state, Timestamp(8));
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
                    "the server was demoted as a second master; any writes that it accepted in that role are lost (write commands in its statistics: 4)"
                ),
            ]
        );
    }
}
