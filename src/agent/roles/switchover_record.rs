//! Saves to disk which node is about to become master, for unfenced switchovers, which the agreed state records only after the
//! fact.
//!
//! Without this record, an old master that restarted during the switchover would stay master, and the successor's writes would be
//! lost.

use std::{io, path::Path};

use parking_lot::Mutex;
use segue_base::atomic_file;
use segue_core::PeerName;
use segue_store::driver::StoreStatus;
use segue_upgrade::{roles::Manager, transaction::Transaction};
use serde::{Deserialize, Serialize};

const FILE: &str = "upgrade-given.json";

/// Tracks the latest switchover away from this node's server, in memory and in the state directory.
pub struct SwitchoverRecord {
    dir: Box<Path>,
    newest: Mutex<Option<Record>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    transaction: u64,
    /// Number of master changes in the transaction before this switchover.
    moves: u64,
    to: PeerName,
    /// [`StoreStatus::run_id`] of this node's server.
    #[serde(rename = "run")]
    run_id: Option<String>,
    /// [`Manager::epoch`] before this switchover, if there is a manager.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    manager_epoch: Option<u64>,
}

impl SwitchoverRecord {
    /// Loads the record from the state directory. An unreadable file is logged and treated as missing.
    pub fn open(dir: &Path) -> Self {
        let advice = "it is not known whether this node gave the master's role away before the sidecar was restarted: if two \
                      stores are masters now, let this node's follow the other";
        let newest = atomic_file::read_json_or_log(&dir.join(FILE), advice);
        Self { dir: dir.into(), newest: Mutex::new(newest) }
    }

    /// Durably records that the master role is about to move to `to`.
    pub fn record(
        &self,
        running: &Transaction,
        to: &PeerName,
        own: &StoreStatus,
        manager_epoch: Option<u64>,
    ) -> io::Result<()> {
        let moves = running.topology.master_moves;
        let run_id = own.run_id.clone();
        let record = Record { transaction: running.id, moves, to: to.clone(), run_id, manager_epoch };
        let mut newest = self.newest.lock();
        if newest.as_ref() != Some(&record) {
            atomic_file::write_json(&self.dir, &self.dir.join(FILE), &record)?;
            *newest = Some(record);
        }
        Ok(())
    }

    /// Transfers the record to this node's server process if that has restarted as a replica. From then on, only a newer decision
    /// can make it master again. Until then, an election still has to consider the successor.
    pub fn observe(&self, own: &StoreStatus) {
        let mut newest = self.newest.lock();
        let Some(record) = newest.as_mut() else { return };
        if own.is_master || own.run_id.is_none() || own.run_id == record.run_id {
            return;
        }
        record.run_id.clone_from(&own.run_id);
        if let Err(error) = atomic_file::write_json(&self.dir, &self.dir.join(FILE), record) {
            tracing::warn!(%error, file = FILE, "cannot update the record of the last switchover");
        }
    }

    /// Returns the node that may have taken over from `own` as master, if this node's server has been demoted or restarted since
    /// the switchover began. Returns `None` if the same server process is master, or if the manager has since failed over to this
    /// server, because it then holds the role legitimately.
    pub fn successor(
        &self,
        running: &Transaction,
        own: &PeerName,
        now: &StoreStatus,
        manager: Option<&Manager>,
    ) -> Option<PeerName> {
        let Record { transaction, moves, to, run_id, manager_epoch } = self.newest.lock().clone()?;
        let has_chosen_own = |(manager, before): (&Manager, u64)| {
            manager.epoch > before && manager.master.as_ref() == Some(own)
        };
        if manager.zip(manager_epoch).is_some_and(has_chosen_own) {
            return None;
        }
        let is_valid = (transaction, moves) == (running.id, running.topology.master_moves);
        let is_restarted = now.run_id.is_none() || now.run_id != run_id;
        (is_valid && running.topology.is_master(own) && (!now.is_master || is_restarted)).then_some(to)
    }
}

#[cfg(test)]
mod tests {
    use segue_upgrade::{steps::Timestamp, topology::Topology};

    use super::*;

    fn status(run_id: Option<&str>, is_master: bool) -> StoreStatus {
        StoreStatus { is_master, run_id: run_id.map(str::to_owned), ..StoreStatus::linked("6.0.16") }
    }

    #[test]
    fn the_successor_may_have_the_role_until_something_else_is_decided() {
        let releases = ("redis-6.0".parse().unwrap(), "redis-8.0".parse().unwrap());
        let begun = Transaction::begin(7, releases, Default::default(), Topology::of_nodes(2), Timestamp(0));
        let (directory, running) = (tempfile::tempdir().unwrap(), begun.unwrap().0);
        let (record, n2) = (SwitchoverRecord::open(directory.path()), Some(PeerName::from("n2")));
        let successor = |running: &_, node: &str, run, is_master| {
            let (node, own) = (node.into(), status(run, is_master));
            record.observe(&own);
            let found = record.successor(running, &node, &own, None);
            assert_eq!(SwitchoverRecord::open(directory.path()).successor(running, &node, &own, None), found);
            found
        };
        assert_eq!(successor(&running, "n1", Some("b"), true), None, "there is no record");
        record.record(&running, &"n2".into(), &status(Some("a"), true), Some(3)).unwrap();
        assert_eq!(successor(&running, "n1", Some("a"), true), None, "it has taken the role back");
        // A server without a run ID may have restarted.
        for (run, is_master) in [(Some("a"), false), (None, false), (None, true), (Some("b"), true)] {
            assert_eq!(successor(&running, "n1", run, is_master), n2, "{run:?} {is_master}");
        }
        for (master, epoch, expected) in [("n1", 3, &n2), ("n2", 4, &n2), ("n1", 5, &None)] {
            let manager = Manager { master: Some(master.into()), epoch, is_busy: false };
            let found = record.successor(&running, &"n1".into(), &status(Some("b"), true), Some(&manager));
            assert_eq!(found, *expected, "{manager:?}");
        }
        let (mut moved, mut next) = (running.clone(), running.clone());
        (moved.topology.master_moves, next.id) = (1, 8);
        for (transaction, node) in [(&moved, "n1"), (&next, "n1"), (&running, "n2")] {
            assert_eq!(successor(transaction, node, None, true), None);
        }
        assert_eq!(successor(&running, "n1", Some("b"), false), n2, "it has restarted as a replica");
        assert_eq!(successor(&running, "n1", Some("b"), true), None, "it was promoted after that");
    }

    #[test]
    fn a_record_keeps_the_form_of_format_1() {
        for stored in [
            r#"{"transaction":2,"moves":0,"to":"n2","run":"5f1c"}"#,
            r#"{"transaction":2,"moves":1,"to":"n3","run":null}"#,
        ] {
            let switchover: Record = serde_json::from_str(stored).unwrap();
            assert_eq!(serde_json::to_string(&switchover).unwrap(), stored);
        }
    }
}
