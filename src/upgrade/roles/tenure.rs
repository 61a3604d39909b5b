//! The replication histories in which the agreed master has accepted writes.
//!
//! After a restart, nothing on the servers shows which history that was. Stale snapshots may be in the majority, and a second master
//! may have reached a higher offset.

use segue_core::PeerName;
use serde::{Deserialize, Serialize};

use crate::{rollback::queries::RepairQueries, transaction::Transaction};

/// Maximum number of histories that are remembered of one master. Each of its restarts begins another.
pub(super) const HISTORIES_MAX: usize = 8;

/// The time from one change of the agreed master to the next.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tenure {
    /// The number of master changes before it.
    master_moves: u64,
    /// The replication IDs with which the master has been seen to serve, the latest first.
    histories: Vec<String>,
}

/// A poll that has found the agreed master of an unsharded deployment accepting writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServedHistory {
    /// The number of master changes that were known before the poll.
    pub master_moves: u64,
    /// The server's replication ID.
    pub history: String,
}

impl ServedHistory {
    /// Returns whether this is about the present master, and has yet to be recorded.
    #[must_use]
    pub fn is_news(&self, transaction: &Transaction) -> bool {
        self.master_moves == transaction.topology.master_moves
            && !transaction.served_histories().contains(&self.history)
    }
}

impl Transaction {
    /// Returns the histories of the present master. Once an upgrade is over, they are no longer kept up to date.
    pub(super) fn served_histories(&self) -> &[String] {
        match self.repairs().and_then(|repairs| repairs.tenure.as_ref()) {
            Some(tenure) if tenure.master_moves == self.topology.master_moves && !self.phase.is_over() => {
                &tenure.histories
            }
            _ => &[],
        }
    }

    pub(crate) fn note_served_history(&mut self, master: &PeerName, served: ServedHistory) {
        if !served.is_news(self) || !self.topology.is_master(master) {
            return;
        }
        let earlier = self.served_histories().iter().cloned();
        let histories = [served.history].into_iter().chain(earlier).take(HISTORIES_MAX).collect();
        if let Some(repairs) = self.repairs_mut() {
            repairs.tenure = Some(Tenure { master_moves: served.master_moves, histories });
        }
    }
}
