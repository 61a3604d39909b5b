//! Tracks the scan cursors that clients have received but not yet used. They are tracked globally, because a connection pool may
//! continue a scan on any of its connections.

use std::{
    collections::HashMap,
    hash::{BuildHasher, RandomState},
};

use segue_core::{
    PeerName,
    carry::{Cursor, Origin},
};

/// Number of scan cursors that are guaranteed to be remembered. Cursors of completed scans don't count towards the limit. Beyond
/// it, the oldest cursors are evicted first.
const CURSORS_MAX: u64 = 50_000;

#[derive(Default)]
pub struct Cursors {
    master: Option<PeerName>,
    /// The outstanding cursors, keyed by hash because a cursor can include a long key name.
    holders: HashMap<u64, Holders>,
    hasher: RandomState,
    issued: u64,
}

/// Counts the scans that hold the same cursor value, separately for cursors issued by the current master and by earlier masters.
#[derive(Default)]
struct Holders {
    of_this_master: u32,
    of_earlier_masters: u32,
    last_issue: u64,
}

impl Cursors {
    pub fn set_master(&mut self, node: &PeerName) {
        if self.master.as_ref() == Some(node) {
            return;
        }
        self.master = Some(node.clone());
        for holders in self.holders.values_mut() {
            let outdated = std::mem::take(&mut holders.of_this_master);
            holders.of_earlier_masters = holders.of_earlier_masters.saturating_add(outdated);
        }
    }

    /// Returns which master issued a cursor. A cursor from an earlier master is reported only once, because its scan then
    /// restarts.
    pub fn origin(&mut self, cursor: &Cursor) -> Origin {
        let id = self.hasher.hash_one(cursor);
        let Some(holders) = self.holders.get_mut(&id) else { return Origin::Unknown };
        if holders.of_earlier_masters == 0 {
            return Origin::ThisMaster;
        }
        holders.of_earlier_masters -= 1;
        self.forget_if_unheld(id);
        Origin::EarlierMaster
    }

    pub fn record(&mut self, used: Option<&Cursor>, issued: Option<&Cursor>) {
        if let Some(id) = used.map(|cursor| self.hasher.hash_one(cursor))
            && let Some(holders) = self.holders.get_mut(&id)
        {
            holders.of_this_master = holders.of_this_master.saturating_sub(1);
            self.forget_if_unheld(id);
        }
        if let Some(cursor) = issued {
            self.issued += 1;
            let holders = self.holders.entry(self.hasher.hash_one(cursor)).or_default();
            holders.of_this_master = holders.of_this_master.saturating_add(1);
            holders.last_issue = self.issued;
        }
        if self.holders.len() as u64 >= 2 * CURSORS_MAX {
            self.forget_older_half();
        }
    }

    fn forget_if_unheld(&mut self, id: u64) {
        if self
            .holders
            .get(&id)
            .is_some_and(|holders| holders.of_this_master == 0 && holders.of_earlier_masters == 0)
        {
            self.holders.remove(&id);
        }
    }

    fn forget_older_half(&mut self) {
        let mut issues: Vec<_> = self.holders.values().map(|holders| holders.last_issue).collect();
        let (_, &mut median, _) = issues.select_nth_unstable(self.holders.len() / 2);
        self.holders.retain(|_, holders| holders.last_issue >= median);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cursor(position: u64) -> Cursor {
        Cursor { key: None, position }
    }

    #[test]
    fn each_scan_that_was_under_way_restarts_once() {
        let mut cursors = Cursors::default();
        cursors.set_master(&"n1".into());
        cursors.record(None, Some(&cursor(4)));
        cursors.record(Some(&cursor(4)), Some(&cursor(6)));
        cursors.record(None, Some(&cursor(6)));
        assert_eq!([4, 6].map(|at| cursors.origin(&cursor(at))), [Origin::Unknown, Origin::ThisMaster]);
        cursors.set_master(&"n2".into());
        let origins = [6; 3].map(|at| cursors.origin(&cursor(at)));
        assert_eq!(origins, [Origin::EarlierMaster, Origin::EarlierMaster, Origin::Unknown]);
    }

    #[test]
    fn abandoned_scans_are_forgotten_oldest_first() {
        let mut cursors = Cursors::default();
        (1..=2 * CURSORS_MAX).for_each(|at| cursors.record(None, Some(&cursor(at))));
        let origins = [CURSORS_MAX, CURSORS_MAX + 1].map(|at| cursors.origin(&cursor(at)));
        assert_eq!(origins, [Origin::Unknown, Origin::ThisMaster]);
    }
}
