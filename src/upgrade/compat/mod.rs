//! Format levels of the agreed state.
//!
//! Each sidecar applies the agreed entries independently, so all of them must be able to parse every entry and must derive the
//! same state from it. New entries and rules are therefore enabled only at a level that every member supports. Only this
//! module knows the levels: other code asks [`FormatRules`] for a [`Feature`], and has [`wire`] encode its proposals.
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
//! | 13 | 0.7.0 | failed servers, and a rollback that restores a master from the newest copy ([`Proposal::Server`]); crashes and failing commands ([`Proposal::Health`]); a rollback that moves the master roles first; standbys ([`Proposal::KeepStandbys`]) |
//!
//! A release adds at most one level.
//!
//! A sidecar announces its highest supported level as part of its version string (`0.2.0+format.2`). That string is part of the
//! registry at every level, so even level 1 sidecars preserve it, including in the snapshots that they send.

pub(crate) mod format_11;
pub mod released;
mod rules;
pub(crate) mod stored;
pub(crate) mod untyped;
pub mod wire;

pub use rules::{Feature, FormatRules};

#[cfg(doc)]
use super::{
    state::{Entry, proposal::Proposal},
    strategy::UpgradeStrategy,
    topology::{NodeView, Topology},
    transaction::Transaction,
};

/// The level assumed for a state that doesn't specify one.
const FIRST: u32 = 1;
/// The highest format level that this sidecar supports.
const NEWEST: u32 = 13;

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
