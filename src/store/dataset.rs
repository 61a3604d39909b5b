//! The size and lineage of a server's dataset, used to detect a master that has lost its data.

use std::time::Duration;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Dataset {
    pub keys: u64,
    /// How many of those keys have a TTL.
    pub expiring_keys: u64,
    /// How many have fields with a TTL. No server reports how many of those have expired entirely.
    pub keys_with_expiring_fields: u64,
    /// How many keys the server has found expired since its start, including those in its files. `None` if it doesn't report that.
    pub expired_keys: Option<u64>,
    pub is_replica: bool,
    /// The replication ID.
    pub history: String,
    /// The previous replication ID, if this history continues another one after a promotion or a restart from a snapshot.
    pub earlier_history: Option<String>,
    /// The replication offset.
    pub offset: u64,
    /// The offset up to which the earlier history is included.
    pub branch_offset: Option<u64>,
    /// The run ID, which identifies the server process.
    pub run: String,
    pub uptime: Duration,
    /// How long a replica has been disconnected from its master, or its uptime if it has never connected.
    pub unlinked_for: Duration,
}

impl Dataset {
    /// Returns whether a full sync from `master` would replace this dataset with an empty, unrelated one.
    ///
    /// Clients start writing to a master as soon as it is up. A master that started while the replica was disconnected therefore
    /// counts as empty as long as it has fewer than half of the replica's keys.
    #[must_use]
    pub fn is_wiped_by(&self, master: &Self) -> bool {
        let has_expired_all = master.expired_keys.is_some() && self.keys_expected_in(master) == 0;
        let is_empty = master.keys == 0 && !has_expired_all
            || master.earlier_history.is_none() && self.dwarfs_restarted(master);
        self.would_be_replaced_by(master) && is_empty
    }

    /// Returns whether `master` has started while this replica was disconnected, and has fewer than half of its keys, not
    /// counting those that have expired.
    #[must_use]
    pub fn dwarfs_restarted(&self, master: &Self) -> bool {
        /// Tolerance for comparing uptimes, which servers report in whole seconds.
        const ROUNDING: Duration = Duration::from_secs(2);
        master.uptime <= self.unlinked_for.saturating_add(ROUNDING)
            && master.keys < self.keys_expected_in(master) / 2
    }

    /// Returns how many of this replica's keys `master` should still have. A replica counts an expired key until its master deletes it.
    fn keys_expected_in(&self, master: &Self) -> u64 {
        let expired = master.expired_keys.unwrap_or(u64::MAX).min(self.expiring_keys);
        self.keys.saturating_sub(expired).saturating_sub(self.keys_with_expiring_fields)
    }

    /// Returns whether this dataset may have writes that `master` lacks. Unlike [`Self::would_be_replaced_by`], that includes the
    /// writes since a snapshot from which `master` has restarted.
    #[must_use]
    pub fn is_ahead_of(&self, master: &Self) -> bool {
        let has_passed_branch = master.earlier_history.as_ref() == Some(&self.history)
            && master.branch_offset.is_some_and(|branch_offset| self.offset > branch_offset);
        self.would_be_replaced_by(master) || self.keys > 0 && has_passed_branch
    }

    /// Returns whether a sync from `master` would discard existing data: this dataset has keys, and the master's replication
    /// history is unrelated to it.
    #[must_use]
    pub fn would_be_replaced_by(&self, master: &Self) -> bool {
        let is_related =
            master.history == self.history || master.earlier_history.as_ref() == Some(&self.history);
        self.keys > 0 && !is_related
    }

    /// Returns whether this is the same dataset as in the earlier observation `before`, ignoring client writes. Returns false if
    /// the server has since restarted, or has synced from another server.
    #[must_use]
    pub fn descends_from(&self, before: &Self) -> bool {
        let is_own =
            |history: &String| *history == before.history || before.earlier_history.as_ref() == Some(history);
        let has_synced = self.is_replica && self.history != before.history;
        self.run == before.run && !has_synced && self.earlier_history.as_ref().is_none_or(is_own)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_started_empty_has_other_data_once_it_has_synced() {
        let seen = |run: &str, history: &str, earlier: Option<&str>| Dataset {
            run: run.into(),
            history: history.into(),
            earlier_history: earlier.map(Into::into),
            ..Dataset::default()
        };
        let empty = seen("1", "b", None);
        for (later, descends, what) in [
            (seen("1", "b", None), true, "written to"),
            (seen("1", "c", None), true, "changed its ID for its first replica"),
            (seen("1", "c", Some("b")), true, "promoted without a sync"),
            (Dataset { is_replica: true, ..seen("1", "b", None) }, true, "a replica that has yet to sync"),
            (Dataset { is_replica: true, ..seen("1", "a", None) }, false, "synced"),
            (seen("1", "c", Some("a")), false, "synced, then promoted"),
            (seen("2", "b", None), false, "restarted"),
        ] {
            assert_eq!(later.descends_from(&empty), descends, "{what}");
        }
    }

    #[test]
    fn a_replica_is_ahead_of_a_master_that_has_restarted_from_an_older_snapshot() {
        let replica = Dataset { keys: 100, history: "a".into(), offset: 900, ..Dataset::default() };
        let restarted = |earlier: &str, branch_offset| Dataset {
            history: "b".into(),
            earlier_history: Some(earlier.into()),
            branch_offset: Some(branch_offset),
            ..Dataset::default()
        };
        assert!(replica.is_ahead_of(&restarted("a", 899)));
        assert!(replica.is_ahead_of(&restarted("before a", 900)));
        assert!(!replica.is_ahead_of(&restarted("a", 900)), "its keys have only expired");
    }

    #[test]
    fn keys_that_have_expired_are_not_lost() {
        let replica =
            |keys, expiring_keys| Dataset { keys, expiring_keys, history: "a".into(), ..Dataset::default() };
        for (replica, keys, expired_keys, wipes, what) in [
            (replica(100, 80), 20, Some(80), false, "most have expired"),
            (replica(100, 100), 0, Some(100), false, "all have expired"),
            (replica(100, 80), 20, Some(0), true, "they are lost before their time"),
            (replica(100, 10), 20, Some(900), true, "other keys have expired"),
            (
                Dataset { keys_with_expiring_fields: 80, ..replica(100, 0) },
                20,
                Some(0),
                false,
                "their fields have expired",
            ),
            (replica(100, 80), 20, None, false, "they may have expired"),
            (replica(100, 80), 9, None, true, "the others are lost too"),
            (replica(100, 100), 0, None, true, "nothing shows that it has loaded any"),
        ] {
            let master = Dataset { keys, expired_keys, history: "b".into(), ..Dataset::default() };
            assert_eq!(replica.is_wiped_by(&master), wipes, "{what}");
        }
    }

    #[test]
    fn only_a_master_that_has_lost_the_data_would_wipe_a_replica() {
        let seconds = Duration::from_secs;
        let replica =
            Dataset { keys: 100, history: "a".into(), unlinked_for: seconds(20), ..Dataset::default() };
        let master = |keys, history: &str, earlier: Option<&str>, uptime| Dataset {
            keys,
            history: history.into(),
            earlier_history: earlier.map(Into::into),
            uptime: seconds(uptime),
            ..Dataset::default()
        };
        for (master, wipes, what) in [
            (master(0, "b", None, 900), true, "another, empty server"),
            (master(49, "b", None, 5), true, "restarted empty, and written to"),
            (master(50, "b", None, 5), false, "restarted with its data"),
            (master(0, "a", None, 900), false, "flushed"),
            (master(0, "b", Some("a"), 900), false, "promoted, then flushed"),
            (master(10, "b", None, 900), false, "shrunk, while the replica counts by an ID of its own"),
        ] {
            assert_eq!(replica.is_wiped_by(&master), wipes, "{what}");
        }
        assert!(!Dataset::default().is_wiped_by(&master(0, "b", None, 0)));
    }
}
