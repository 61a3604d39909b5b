//! Standbys: replicas that stay on the old release until `finalize`, so that a rollback is only a switchover.

use std::collections::BTreeSet;

use segue_core::PeerName;
use serde::{Deserialize, Serialize};

/// Whether an upgrade leaves one replica of each shard on the old release.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum StandbyChoice {
    #[default]
    None,
    /// Segue chooses the standby of each shard that has none among these nodes.
    Among(BTreeSet<PeerName>),
}

/// What has become of a standby.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Standby {
    /// It stays on the old release.
    Kept,
    /// It can't hold what clients have stored, and is upgraded next.
    Outdated(String),
    /// It is an ordinary node again, for this reason.
    GivenUp(String),
    /// `finalize` upgrades it, and then continues.
    Released,
}

impl Standby {
    /// Returns whether the rollout passes this node over.
    #[must_use]
    pub const fn is_kept(&self) -> bool {
        matches!(self, Self::Kept | Self::Outdated(_))
    }
}

/// A standby of an upgrade that can still be rolled back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyStatus {
    /// The standby's node.
    pub node: String,
    /// Whether a rollback could promote it.
    pub state: StandbyState,
    /// Why it is unfit, or gone.
    pub reason: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StandbyState {
    /// It is in sync, and fit for promotion.
    Ready,
    /// It can't be promoted at the moment.
    Unfit,
    /// It is the master.
    Master,
    /// It no longer stays on the old release.
    Gone,
}
