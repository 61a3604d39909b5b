//! Format levels of the agreed state.
//!
//! Each sidecar applies the agreed entries itself, so all of them must be able to read an entry, and must come to the
//! same state by it. New entries and new rules therefore wait for a level that every member knows.
//!
//! | level | since | adds |
//! |---|---|---|
//! | 1 | 0.1.0 | the state and the entries that a sidecar without levels knows; written without a level |
//! | 2 | 0.2.0 | [`Entry::Observe`], which carries changes instead of the whole topology; the level itself |
//! | 3 | 0.2.0 | losses that only a rollback causes ([`Topology::rollback_only`]); the patch release that the links are pinned to |
//! | 4 | 0.2.0 | the shards of a cluster ([`NodeView::shard`]); the longest pause of writes ([`Entry::Paused`]); the snapshot from before an upgrade ([`Entry::Saved`]) |
//! | 5 | 0.2.0 | a snapshot from before the upgrade for each shard ([`Transaction::snapshots`]) |
//! | 6 | 0.2.0 | nodes that host a part of a manager, of which one is upgraded at a time ([`NodeView::hosts_manager`]); changes of the translation that end by themselves ([`Entry::EndTranslation`]) |
//! | 7 | 0.3.0 | a master that keeps its role while it is upgraded ([`UpgradeStrategy::master_restart`]) |
//! | 8 | 0.3.0 | the state of a large cluster as a log in an etcd; no offsets of such a cluster while their master answers ([`Topology::level_offsets`]) |
//! | 9 | 0.3.0 (`4e9183c9`) | the code of each reason ([`Entry::Obstructed`]); fenced switchovers ([`Entry::Role`]); the options of a transaction ([`Entry::StartWith`], [`Entry::Progressed`]) |
//! | 10 | 0.4.0 | a plan that follows the servers' releases, from a mixed start too; nodes that join or are dropped; the time of day ([`AddedEntry`]) |
//!
//! A release adds at most one level.
//!
//! A sidecar announces the highest level that it knows inside its version (`0.2.0+format.2`), because that text has
//! always been part of the registry: sidecars of level 1 keep it, also in the snapshots that they send.

#[cfg(doc)]
use super::{
    added::AddedEntry,
    state::{Entry, State},
    strategy::UpgradeStrategy,
    topology::{NodeView, Topology},
    transaction::Transaction,
};

/// Level of a state that says none.
pub const FIRST: u32 = 1;
/// Highest level that this sidecar knows.
pub const NEWEST: u32 = 10;

/// Level from which on [`Entry::Observe`] takes the place of [`Entry::Seen`].
pub const OBSERVE: u32 = 2;

/// Level from which on a topology says which losses only a rollback causes.
pub const ROLLBACK_ONLY: u32 = 3;

/// Level from which on a transaction names the patch release that the nodes ran before it.
pub const RAN: u32 = 3;

/// Level from which on the nodes of a transaction can be the shards of a cluster.
pub const SHARDS: u32 = 4;
/// Level from which on sidecars tell how long they paused writes, and where a snapshot from before the upgrade is.
pub const PAUSES: u32 = 4;
pub const SAVED: u32 = 4;

/// Level from which on a transaction keeps the places of several snapshots.
pub const SNAPSHOTS: u32 = 5;

/// Level from which on a topology indicates which nodes host a part of a manager.
pub const MANAGERS: u32 = 6;

/// Level from which on a change of the translation can end by itself.
pub const TERMS: u32 = 6;
/// Answer to such a change below this level.
pub const TOO_OLD_FOR_TERMS: &str = "a sidecar of the mesh is too old for temporary changes: install this release of Segue there first, \
     or omit --for";

/// Level from which on a master can keep its role while it is upgraded.
pub const MASTER_RESTARTS: u32 = 7;

/// Level from which on the newest commands of operators outlive other lines of the journal.
pub const KEPT_COMMANDS: u32 = 7;

/// Level from which on an etcd can have the state as a snapshot and a log.
pub const ETCD_LOG: u32 = 8;

/// Level from which on a large cluster agrees on offsets only where a master is down. Earlier sidecars would show the others as a lag of 0.
pub const LEVEL_OFFSETS: u32 = 8;

/// First level at which a transaction stores the codes of its reasons.
pub const CODES: u32 = 9;

/// First level at which a switchover has a commit point in the agreed state.
pub const FENCING: u32 = 9;

/// First level at which a transaction has [`Options`](super::options::Options).
pub const OPTIONS: u32 = 9;
/// Answer below this level to an upgrade that can't do without them.
pub const TOO_OLD_FOR_OPTIONS: &str = "a sidecar of the mesh is too old to return the master role or to upgrade a master without slots: \
     install this release of Segue on all nodes first";

/// First level that is raised by [`Entry::RequireFormat`].
pub const REQUIRED: u32 = 9;

/// First level at which a transaction follows what the servers run, and nodes can be dropped.
pub const OBSERVED: u32 = 10;

const SUFFIX: &str = "+format.";

/// Returns the version that this sidecar registers: that of the package, with the highest level it knows.
#[must_use]
pub fn own_version() -> String {
    format!("{}{SUFFIX}{NEWEST}", env!("CARGO_PKG_VERSION"))
}

/// Returns a registered version without its level, and the level.
#[must_use]
pub fn split_version(registered: &str) -> (&str, u32) {
    let split = registered.rsplit_once(SUFFIX);
    split.and_then(|(version, level)| Some((version, level.parse().ok()?))).unwrap_or((registered, FIRST))
}
