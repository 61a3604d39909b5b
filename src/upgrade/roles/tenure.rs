//! The replication histories in which the agreed master has accepted writes, and those in which a second master has.
//!
//! After a restart, nothing on the servers shows which history was the rightful one. Stale snapshots may be in the majority, and a
//! second master may have had replicas and reached a higher offset.

use segue_core::PeerName;
use serde::{Deserialize, Serialize};

use crate::{rollback::queries::RepairQueries, transaction::Transaction};

/// Maximum number of histories of each kind that are remembered of one tenure. Each restart of a master begins another.
pub(super) const HISTORIES_MAX: usize = 8;

/// The time from one change of the agreed master to the next.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tenure {
    /// The number of master changes before it.
    master_moves: u64,
    /// The replication IDs with which the master has been seen to serve, the latest first.
    histories: Vec<String>,
    /// The second masters that have been demoted, the latest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    strays: Vec<StrayHistory>,
}

/// A poll that has found the agreed master of an unsharded deployment accepting writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServedHistory {
    /// The number of master changes that were known before the poll.
    pub master_moves: u64,
    /// The server's replication ID.
    pub history: String,
}

/// The history of a second master that its sidecar is about to demote.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StrayHistory {
    /// The number of master changes that were known before the demotion.
    pub master_moves: u64,
    /// The server's replication ID.
    pub history: String,
    /// The offset up to which it had the shard's writes, if known. A restart makes the server forget that.
    pub branch_offset: Option<u64>,
}

impl ServedHistory {
    /// Returns whether this is about the present master, and has yet to be recorded.
    #[must_use]
    pub fn is_news(&self, transaction: &Transaction) -> bool {
        self.master_moves == transaction.topology.master_moves
            && !transaction.tenure().has_served(&self.history)
    }
}

impl StrayHistory {
    /// Returns whether this is about a rival of the present master, and has yet to be recorded.
    fn is_news(&self, transaction: &Transaction) -> bool {
        self.master_moves == transaction.topology.master_moves
            && transaction.tenure().stray(&self.history).is_none()
    }
}

impl Tenure {
    pub(super) const UNKNOWN: &Self = &Self { master_moves: 0, histories: Vec::new(), strays: Vec::new() };

    pub(super) fn has_served(&self, history: &str) -> bool {
        self.histories.iter().any(|served| served == history)
    }

    pub(super) fn stray(&self, history: &str) -> Option<&StrayHistory> {
        self.strays.iter().find(|stray| stray.history == history)
    }
}

impl Transaction {
    /// Returns the record of the present master. Once an upgrade is over, that is no longer kept up to date.
    pub(super) fn tenure(&self) -> &Tenure {
        let is_current =
            |tenure: &&Tenure| tenure.master_moves == self.topology.master_moves && !self.phase.is_over();
        self.repairs()
            .and_then(|repairs| repairs.tenure.as_ref())
            .filter(is_current)
            .unwrap_or(Tenure::UNKNOWN)
    }

    pub(crate) fn note_served_history(&mut self, master: &PeerName, served: ServedHistory) {
        if served.is_news(self) && self.topology.is_master(master) {
            let mut tenure = self.tenure().clone();
            remember(&mut tenure.histories, served.history);
            self.set_tenure(tenure);
        }
    }

    pub(super) fn note_stray_history(&mut self, demoted: &PeerName, stray: StrayHistory) {
        if stray.is_news(self) && !self.topology.is_master(demoted) {
            let mut tenure = self.tenure().clone();
            remember(&mut tenure.strays, stray);
            self.set_tenure(tenure);
        }
    }

    /// Counts the end of a switchover's step as a change of the master. If its commit has already made `successor` the agreed
    /// master, that tenure continues.
    pub(crate) fn count_switchover(&mut self, successor: &PeerName) {
        let continued = self.topology.is_master(successor).then(|| self.tenure().clone());
        self.topology.master_moves += 1;
        if let Some(tenure) = continued.filter(|tenure| tenure != Tenure::UNKNOWN) {
            self.set_tenure(tenure);
        }
    }

    fn set_tenure(&mut self, tenure: Tenure) {
        let master_moves = self.topology.master_moves;
        if let Some(repairs) = self.repairs_mut() {
            repairs.tenure = Some(Tenure { master_moves, ..tenure });
        }
    }
}

fn remember<T>(latest_first: &mut Vec<T>, latest: T) {
    latest_first.insert(0, latest);
    latest_first.truncate(HISTORIES_MAX);
}
