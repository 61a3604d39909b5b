//! Format levels of the agreed state.
//!
//! Each sidecar applies the agreed entries independently, so all of them must be able to parse every entry and must derive the
//! same state from it. New entries and rules are therefore enabled only at a level that every member supports.
//!
//! | level | since | adds |
//! |---|---|---|
//! | 1 | 0.1.0 | the original state and entries, which are stored without a level |
//! | 2 | 0.2.0 | [`Entry::Observe`], which carries changes instead of the whole topology; the stored level itself |
//! | 3 | 0.2.0 | losses that occur only in a rollback ([`Topology::rollback_only`]); the patch release that the links are pinned to |
//! | 4 | 0.2.0 | sharded clusters ([`NodeView::shard`]); the longest write pause ([`Entry::Paused`]); the pre-upgrade snapshot ([`Entry::Saved`]) |
//! | 5 | 0.2.0 | one pre-upgrade snapshot per shard ([`Transaction::snapshots`]) |
//! | 6 | 0.2.0 | nodes that host a manager process, which are upgraded one at a time ([`NodeView::hosts_manager`]); temporary translation changes ([`Entry::EndTranslation`]) |
//! | 7 | 0.3.0 | upgrading a master in place ([`UpgradeStrategy::master_restart`]) |
//! | 8 | 0.3.0 | storing a large cluster's state as a log in etcd; omitting a large cluster's offsets while their master is reachable ([`Topology::level_offsets`]) |
//! | 9 | 0.3.0 (`4e9183c9`) | cause codes ([`Entry::Obstructed`]); fenced switchovers ([`Entry::Role`]); transaction options ([`Entry::StartWith`], [`Entry::Progressed`]) |
//! | 10 | 0.4.0 (`595baa7e`) | a plan that tracks the servers' actual releases and can start from a mixed cluster; adding and dropping nodes; wall-clock time ([`Proposal`]) |
//! | 11 | 0.5.0 (`843f6dcc`) | the facts of a transaction ([`Facts`](segue_api::facts::Facts)); the types of the journal's lines; waived checks; repeating a gate for any reason |
//! | 12 | 0.6.0 (`39676a02`) | a stop that counts as begun only once its node has announced the first change ([`Proposal::Touch`], [`Proposal::Untouch`]); a rollback's verdict in its entry ([`Proposal::RollBack`]); several attempts to return a role; measured absences; hand-overs ([`Proposal::HandOver`]); corrected roles ([`Proposal::Promoted`], [`Proposal::Demoted`]) |
//! | 13 | 0.7.0 | failed servers, and a rollback that restores a master from the newest copy ([`Proposal::Server`]) |
//!
//! A release adds at most one level.
//!
//! A sidecar announces its highest supported level as part of its version string (`0.2.0+format.2`). That string is part of the
//! registry at every level, so even level 1 sidecars preserve it, including in the snapshots that they send.

pub(crate) mod format_11;
pub(crate) mod stored;
pub(crate) mod untyped;

#[cfg(doc)]
use super::{
    state::{Entry, State, proposal::Proposal},
    strategy::UpgradeStrategy,
    topology::{NodeView, Topology},
    transaction::Transaction,
};

/// The level assumed for a state that doesn't specify one.
pub const FIRST: u32 = 1;
/// The highest format level that this sidecar supports.
pub const NEWEST: u32 = 13;

/// First level at which [`Entry::Observe`] replaces [`Entry::Seen`].
pub const OBSERVE: u32 = 2;

/// First level at which a topology distinguishes the losses that occur only in a rollback.
pub const ROLLBACK_ONLY: u32 = 3;

/// First level at which a transaction records the patch release that the nodes were running before it.
pub const RAN: u32 = 3;

/// First level that supports upgrading sharded clusters.
pub const SHARDS: u32 = 4;
/// First level at which sidecars report the duration of write pauses. The location of the pre-upgrade snapshot ([`SAVED`]) is
/// reported from the same level.
pub const PAUSES: u32 = 4;
pub const SAVED: u32 = 4;

/// First level at which a transaction can record more than one snapshot location.
pub const SNAPSHOTS: u32 = 5;

/// First level at which a topology records which nodes host a manager process, such as a Sentinel.
pub const MANAGERS: u32 = 6;

/// First level that supports temporary translation changes, which expire automatically.
pub const TERMS: u32 = 6;
/// The error message for a temporary translation change when the mesh is below [`TERMS`].
pub const TOO_OLD_FOR_TERMS: &str = "a sidecar of the mesh is too old for temporary changes: install this release of Segue there first, \
     or omit --for";

/// First level at which a master can be upgraded in place, without a switchover.
pub const MASTER_RESTARTS: u32 = 7;

/// First level at which the journal retains recent operator commands while it drops other old lines.
pub const KEPT_COMMANDS: u32 = 7;

/// First level at which the state can be stored in etcd as a snapshot plus a log.
pub const ETCD_LOG: u32 = 8;

/// First level at which a large cluster stores offsets in the agreed state only for shards whose master is down. Older sidecars
/// would display the omitted offsets as zero lag.
pub const LEVEL_OFFSETS: u32 = 8;

/// First level at which a transaction stores cause codes alongside its free-text reasons.
pub const CODES: u32 = 9;

/// First level at which a switchover has a commit point in the agreed state.
pub const FENCING: u32 = 9;

/// First level at which a transaction has [`Options`](crate::plan::options::Options).
pub const OPTIONS: u32 = 9;
/// The error message for an upgrade that requires transaction options when the mesh is below [`OPTIONS`].
pub const TOO_OLD_FOR_OPTIONS: &str = "a sidecar of the mesh is too old to return the master role or to upgrade a master without slots: \
     install this release of Segue on all nodes first";

/// First level that the mesh switches to with [`Entry::RequireFormat`], which older sidecars can't parse, rather than with
/// `RaiseFormat`.
pub const REQUIRED: u32 = 9;

/// First level at which a transaction tracks the releases that the servers actually run, and at which nodes can be dropped.
pub const OBSERVED: u32 = 10;

/// First level at which a transaction has [`Facts`](segue_api::facts::Facts).
pub const FACTS: u32 = 11;

/// The error message for a waiver below [`FACTS`].
pub const TOO_OLD_FOR_WAIVERS: &str =
    "a check can be waived only if all sidecars run Segue 0.5 or later when the upgrade starts";

/// First level at which a stop that its node refuses leaves that node untouched.
pub const REFUSALS: u32 = 12;

/// First level at which the entry of a rollback carries the verdict of its assessment.
pub const VERDICTS: u32 = 12;

/// First level at which the return of a master role gets several attempts.
pub const RETURNS: u32 = 12;

/// First level at which the journal has a node's measured absence, and an operator's hand-over.
pub const ABSENCES: u32 = 12;
pub const HAND_OVERS: u32 = 12;

/// First level at which the journal has the promotions and demotions that a sidecar makes outside a switchover.
pub const ROLE_CORRECTIONS: u32 = 12;

/// First level at which the probe's counter is a string, which an older sidecar would take for its hash, and at which a probe
/// records that it has missed some time.
pub const LIGHT_PROBES: u32 = 12;

/// First level at which a message can have typed parts.
pub const MESSAGES: u32 = 12;

/// First level at which a transaction has [`Repairs`](crate::rollback::repairs::Repairs).
pub const REPAIRS: u32 = 13;

const SUFFIX: &str = "+format.";

/// Returns the version string that this sidecar registers: the package version, suffixed with its highest supported format level.
#[must_use]
pub fn own_version() -> String {
    format!("{}{SUFFIX}{NEWEST}", env!("CARGO_PKG_VERSION"))
}

/// Splits a registered version string into the package version and the format level.
#[must_use]
pub fn split_version(registered: &str) -> (&str, u32) {
    let split = registered.rsplit_once(SUFFIX);
    split.and_then(|(version, level)| Some((version, level.parse().ok()?))).unwrap_or((registered, FIRST))
}
