//! The ACL rules that the sidecar's user needs. `docs/rights.md` is generated from them.

/// A group of ACL rules that serve one purpose.
#[derive(Clone, Copy, Debug)]
pub struct Rights {
    pub rules: &'static str,
    /// The first Redis release that accepts these rules.
    pub since: &'static str,
    pub purpose: &'static str,
}

const fn rights(since: &'static str, rules: &'static str, purpose: &'static str) -> Rights {
    Rights { rules, since, purpose }
}

#[rustfmt::skip]
pub const RIGHTS: &[Rights] = &[
    rights("6.0", "~* +info +command +module|list", "Read roles, offsets, releases, modules and renamed commands."),
    rights("6.0", "+replicaof +client +config +multi +exec +set", "Move the master role, check that clients can write, size the backlog and restore settings."),
    rights("6.0", "+expire", "Remove the key of the probe."),
    rights("6.0", "+cluster +readonly", "Do the same in a Redis Cluster."),
    rights("6.0", "+select +randomkey +type +pttl +memory +@read", "Compare a sample of keys, and check whether refused content still exists."),
    rights("6.0", "+publish +subscribe +psubscribe +pubsub", "Discover Sentinels, and announce a new master to them and to other sidecars."),
    rights("6.0", "+script", "Copy the scripts of carried clients to a new master."),
    rights("6.0", "+bgsave +acl|list", "Save a snapshot before the upgrade, and compare users afterwards."),
    rights("6.0", "+shutdown +save", "Have a master that restarts in place save every write before it stops."),
    rights("6.0", "+replconf +psync", "Replicate for `segue rehearse`, and with hooks for an assessment."),
    rights("6.2", "resetchannels &__sentinel__:hello &__segue__:*", "Use the channels of Sentinel and of the sidecars."),
    rights("6.2", "+failover", "Move the master role if clients can't be paused."),
    rights("7.0", "+acl|dryrun +function|list", "Compare channel rights, and check whether refused functions still exist."),
];
