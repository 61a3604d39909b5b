//! Keeps an election, or the demotion of a second master, from destroying writes.
//!
//! Replication can't merge two histories, so a server that has diverged from the elected one loses its own writes when it syncs. The
//! promoting sidecar therefore records each such copy, and waits until that server's own sidecar has kept its files. A second master
//! is parked for that time.

use segue_api::{cause_code::CauseCode, data::KEPT_FILES_ADVICE};
use segue_core::PeerName;
use serde::{Deserialize, Serialize};

use super::{Memory, Server, Situation, View, diagnose, election::candidates, tenure::StrayHistory};
use crate::{
    journal::Line,
    rollback::queries::RepairQueries,
    state::{EntryResponse, State},
    steps::Timestamp,
    transaction::Transaction,
};

/// The data of a running server, which may have writes that the master lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DivergedCopy {
    /// The server's replication ID and offset, which identify the data until it syncs.
    pub position: (String, u64),
    /// The node that is master, or whose promotion waits for this copy.
    pub master: PeerName,
    /// What the server's own sidecar has done about it.
    pub keeping: Keeping,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Keeping {
    Due,
    /// The files are in this directory.
    Done(String),
    /// The last attempt has failed for this reason.
    Failed(String),
}

impl DivergedCopy {
    #[must_use]
    pub fn due(server: &Server, master: &PeerName) -> Self {
        let position = (server.history.clone(), server.offset);
        Self { position, master: master.clone(), keeping: Keeping::Due }
    }

    #[must_use]
    pub const fn is_kept(&self) -> bool {
        matches!(self.keeping, Keeping::Done(_))
    }
}

/// Returns the nodes whose servers may have writes that `elected` lacks, and will lose them when they sync from it.
#[must_use]
pub fn diverged(view: &View, memory: &Memory, elected: &PeerName) -> Vec<PeerName> {
    let Some(winner) = view.server(elected) else { return Vec::new() };
    // The servers of a switchover that is being finished or undone have the same writes.
    if !matches!(diagnose(view, memory).0, Situation::NoMaster(_) | Situation::Ring(_)) {
        return Vec::new();
    }
    // A rollback has compared the copies, and keeps those that may be newer.
    if view.transaction.is_due_for_promotion(elected) {
        return Vec::new();
    }
    let restarts = &memory.restarts;
    let recent = [view.transaction.topology.master(), view.decided(), view.possible_successor.as_ref()];
    let has_master_s_log = restarts.from_log.contains(elected) && !restarts.is_master_forgotten;
    let is_continued = |server: &Server| {
        restarts.earlier_histories.get(elected) == Some(&server.history)
            && winner.branch_offset >= Some(server.offset)
    };
    let may_be_ahead = |node: &PeerName, server: &Server| {
        if restarts.from_log.contains(node) {
            // Every server that loads its log gets a history of its own, and no offset.
            !has_master_s_log || recent.contains(&Some(node))
        } else {
            !restarts.empty.contains(node) && !is_continued(server)
        }
    };
    // In an election, only a held successor can be a master, and that has accepted no write.
    let others = candidates(view).into_iter().filter(|(_, it)| !it.is_master && it.history != winner.history);
    others.filter(|(node, server)| may_be_ahead(node, server)).map(|(node, _)| node.clone()).collect()
}

/// Returns the record of the data that a node's server has now.
#[must_use]
pub fn recorded_copy<'a>(view: &'a View, node: &PeerName) -> Option<&'a DivergedCopy> {
    let (server, copy) = view.server(node).zip(view.transaction.repairs()?.diverged.get(node))?;
    let (history, offset) = &copy.position;
    (*history == server.history && *offset == server.offset).then_some(copy)
}

/// Returns the diverged nodes that the promotion of `elected` has to wait for. Older sidecars keep no files.
#[must_use]
pub fn unkept(view: &View, memory: &Memory, elected: &PeerName) -> Vec<PeerName> {
    if view.transaction.repairs().is_none() {
        return Vec::new();
    }
    let mut nodes = diverged(view, memory, elected);
    nodes.retain(|node| !recorded_copy(view, node).is_some_and(DivergedCopy::is_kept));
    nodes
}

/// Returns whether this node's server is a parked second master whose writes have yet to be kept. Until then, it must neither sync
/// nor be stopped.
#[must_use]
pub fn has_unkept_writes(view: &View) -> bool {
    let Some((own, repairs)) = view.own().zip(view.transaction.repairs()) else { return false };
    let is_parked_stray = own.is_parked && repairs.parked_strays.get(&view.node) == Some(&own.history);
    if !is_parked_stray || view.transaction.topology.is_master(&view.node) {
        return false;
    }
    match recorded_copy(view, &view.node).map(|copy| &copy.keeping) {
        None | Some(Keeping::Due) => true,
        Some(Keeping::Failed(_)) => !view.transaction.gives_up_unkept_data(&view.node),
        Some(Keeping::Done(_)) => false,
    }
}

/// Returns whether a node's diverged writes up to `offset` in `history` are kept in files, or have been given up.
#[must_use]
pub fn are_writes_settled(transaction: &Transaction, node: &PeerName, history: &str, offset: u64) -> bool {
    let copy = transaction.repairs().and_then(|repairs| repairs.diverged.get(node));
    // A failed sync may reset the offset.
    let copy = copy.filter(|copy| copy.position.0 == history && copy.position.1 >= offset);
    copy.is_some_and(|copy| copy.is_kept() || transaction.gives_up_unkept_data(node))
}

impl Transaction {
    /// Explains why a replica's sync is held, if it would delete writes that are in no other place. After `finalize`, nothing would
    /// hold it.
    pub(crate) fn held_sync(&self) -> Option<String> {
        let repairs = self.repairs().filter(|_| !self.waives(CauseCode::UNKEPT_WRITES))?;
        let is_waiting = |node: &PeerName| self.topology.members.get(node).is_some_and(|view| !view.in_sync);
        let is_withheld = |(replica, master): &(&PeerName, &PeerName)| {
            is_waiting(replica) && self.topology.master_of(replica) == Some(master)
        };
        if let Some((replica, master)) = repairs.withheld.iter().find(is_withheld) {
            return Some(format!(
                "{master} has restarted without the data of {replica}, and finalize would let a sync delete that; resolve \
                 empty-master as segue upgrade explain describes, or give that data up with segue upgrade waive unkept-writes"
            ));
        }
        let (replica, _) =
            repairs.diverged.iter().find(|(node, copy)| copy.keeping == Keeping::Due && is_waiting(node))?;
        Some(format!(
            "{replica} may have writes that the master lacks, and is keeping them in files; run finalize again afterwards, or give \
             them up with segue upgrade waive unkept-writes"
        ))
    }

    /// Returns whether the operator has accepted the loss of a node's data that can't be kept. A second master's may also hold up a
    /// revival, whose message has another waiver, so either one is enough.
    pub(crate) fn gives_up_unkept_data(&self, node: &PeerName) -> bool {
        self.repairs().is_some_and(|repairs| {
            repairs.parked_strays.contains_key(node) && self.waives(CauseCode::UNKEPT_WRITES)
                || repairs.unkept.contains_key(node) && self.waives(CauseCode::ONLY_COPY)
        })
    }
}

impl State {
    /// Records a second master before its demotion, so that neither an election nor a restart of its sidecar can forget it.
    pub(crate) fn note_stray(
        &mut self,
        id: u64,
        node: PeerName,
        stray: StrayHistory,
        is_parked: bool,
    ) -> EntryResponse {
        let Some(transaction) = self.transaction.as_mut().filter(|transaction| transaction.id == id) else {
            return EntryResponse::Stale;
        };
        let Some(repairs) = transaction.repairs_mut() else { return EntryResponse::Stale };
        if is_parked {
            repairs.parked_strays.insert(node.clone(), stray.history.clone());
        } else {
            repairs.parked_strays.remove(&node);
        }
        transaction.note_stray_history(&node, stray);
        EntryResponse::Done
    }

    /// Records a diverged copy, or what has become of it. The sidecars also hold elections after an upgrade.
    pub(crate) fn note_diverged_copy(
        &mut self,
        id: u64,
        node: PeerName,
        copy: DivergedCopy,
        at: Timestamp,
    ) -> EntryResponse {
        let Some(transaction) = self.transaction.as_mut().filter(|transaction| transaction.id == id) else {
            return EntryResponse::Stale;
        };
        let is_over = transaction.phase.is_over();
        let Some(repairs) = transaction.repairs_mut() else { return EntryResponse::Stale };
        let is_known = repairs.diverged.get(&node).is_some_and(|known| known.position == copy.position);
        let doubt = format!("the server may have writes that {} lacks", copy.master);
        let notice = match &copy.keeping {
            // Another sidecar has been quicker.
            Keeping::Due if is_known => return EntryResponse::Done,
            Keeping::Due => format!("{doubt}, so it doesn't sync until its files are kept"),
            Keeping::Done(directory) => {
                if !is_over {
                    repairs.kept_files.entry(node.clone()).or_default().insert(directory.clone());
                }
                format!("{doubt}; its files are kept in {directory} ({KEPT_FILES_ADVICE})")
            }
            Keeping::Failed(why) => format!("{doubt}, and its files can't be kept: {why}"),
        };
        repairs.diverged.insert(node.clone(), copy);
        self.journal(at, Some(node), None, Line::Notice(&notice));
        EntryResponse::Done
    }
}

#[cfg(test)]
mod tests {
    use segue_api::agreement::StateMachine;

    use super::*;
    use crate::{
        plan::Command,
        rollback::{consent::tests::upgraded, repairs::Repairs},
        state::Entry,
    };

    /// `repairs` gets a replica that is out of sync, and its master.
    fn is_finalize_refused(repairs: impl FnOnce(PeerName, PeerName) -> Repairs) -> bool {
        let mut upgrade = upgraded();
        let master = upgrade.topology.master().unwrap().clone();
        let (replica, view) = upgrade.topology.members.iter_mut().find(|(node, _)| **node != master).unwrap();
        view.in_sync = false;
        upgrade.observed.as_mut().unwrap().repairs = Some(repairs(replica.clone(), master));
        let mut state = State::default();
        state.transaction = Some(upgrade);
        let finalize =
            Entry::Command { who: "operator".to_owned(), command: Command::Finalize, at: Timestamp(0) };
        matches!(state.apply(finalize), EntryResponse::Rejected(_))
    }

    #[test]
    fn finalize_is_refused_while_a_replica_keeps_its_files() {
        for (keeping, is_refused) in [(Keeping::Due, true), (Keeping::Failed(String::new()), false)] {
            let diverged = |replica, master| Repairs {
                diverged: [(replica, DivergedCopy { position: (String::new(), 0), master, keeping })].into(),
                ..Repairs::default()
            };
            assert_eq!(is_finalize_refused(diverged), is_refused);
        }
    }

    #[test]
    fn finalize_is_refused_while_a_replica_is_withheld_from_its_master() {
        let withheld =
            |replica, master| Repairs { withheld: [(replica, master)].into(), ..Repairs::default() };
        assert!(is_finalize_refused(withheld));
        assert!(!is_finalize_refused(|replica, _| withheld(replica, "a former master".into())));
    }
}
