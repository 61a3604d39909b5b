//! The data of a transaction: its phase, the progress of each node, and the pending actions.

use std::collections::BTreeMap;

use segue_api::code::Codes;
use segue_core::{PeerName, Release};
use serde::{Deserialize, Serialize};

use super::{
    authority::Authority,
    observed::Observed,
    options::Options,
    steps::{Action, ActionId, Generation, Step, Timestamp},
    strategy::UpgradeStrategy,
    topology::Topology,
};

#[doc(hidden)]
pub use crate::legacy::transaction::*;

/// An upgrade of one cluster. All sidecars store it before any of its actions is carried out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transaction {
    pub id: u64,
    #[serde(with = "by_name")]
    pub from: Release,
    #[serde(with = "by_name")]
    pub to: Release,
    /// The release that the nodes ran before, with the patch release that the name in `from` leaves open. Of several,
    /// the lowest one.
    #[serde(default, skip_serializing_if = "Option::is_none", with = "by_optional_name")]
    pub ran: Option<Release>,
    /// Longest time for which a sidecar paused writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub longest_pause_ms: Option<u64>,
    /// Snapshot from before the upgrade, if it was saved at format level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<SavedSnapshot>,
    /// Snapshots from before the upgrade, one of each shard: the node that saved it, and the place.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub snapshots: BTreeMap<PeerName, String>,
    #[serde(rename = "rules")]
    pub strategy: UpgradeStrategy,
    /// Order of the upgrade, fixed at its start.
    pub batches: Vec<Vec<PeerName>>,
    pub nodes: BTreeMap<PeerName, NodeState>,
    pub phase: Phase,
    /// While this is set, no further node is upgraded. A node that was stopped already goes through all of its steps.
    pub paused: Option<Pause>,
    pub pending: Vec<Pending>,
    #[serde(rename = "fleet")]
    pub topology: Topology,
    pub started_at: Timestamp,
    /// Number of actions so far.
    pub(super) steps: u64,
    /// True once the operator has let the master be upgraded; see `hold_before_master`.
    pub(super) barrier_open: bool,
    /// Codes of the reasons in this transaction, if it began at a format level that has them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) codes: Option<Codes>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) authority: Option<Authority>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) options: Option<Box<Options>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) observed: Option<Box<Observed>>,
}

/// The snapshot that the hook `save_snapshot` has made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedSnapshot {
    pub node: PeerName,
    /// Last line of the hook's output, which tells the place.
    pub place: String,
}

/// An action without an outcome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pending {
    pub action: Action,
    pub asked_at: Timestamp,
    /// Reason why the action is not done yet, as last reported.
    pub waits_for: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeState {
    /// Generation that the node runs, as last confirmed to all sidecars.
    pub generation: Generation,
    /// Progress of an upgrade or rollback of this node, while there is one.
    #[serde(rename = "course")]
    pub progress: Option<NodeProgress>,
    /// Reason why the node has no next step until the operator resumes.
    pub blocked: Option<String>,
    /// True if anything on the node may differ from before the transaction.
    pub touched: bool,
    /// True once the node's links are no longer pinned to the old release.
    pub finalized: bool,
}

/// Progress of a node on its way to a generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeProgress {
    pub to: Generation,
    /// Number of steps that are done.
    pub done: usize,
    /// Number of attempts at the next step.
    pub attempts: u32,
    /// Time since when no node can take the master's role from this one.
    pub waits_since: Option<Timestamp>,
    /// Time at which a master that keeps its role was asked to stop for the new release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub away_since: Option<Timestamp>,
}

/// Phase of a transaction. [`plan`](super::plan) shows how the phases follow each other.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// Every node is checked; nothing is changed yet.
    Preflight,
    /// Upgrades this batch.
    Rolling {
        batch: usize,
    },
    /// Lets the canaries run for a while before this batch.
    Resting {
        until: Timestamp,
        batch: usize,
    },
    /// Lets all nodes run the new release for a while.
    Soaking {
        until: Timestamp,
    },
    /// Waits for the operator to finalize, or until this time.
    Upgraded {
        finalize_at: Option<Timestamp>,
    },
    /// Unpins the links of one node after another. There is no rollback from here.
    Finalizing,
    Done,
    RollingBack {
        reason: String,
    },
    RolledBack {
        reason: String,
    },
    /// Ended before any node was touched.
    Failed {
        reason: String,
    },
}

/// Reason for a pause.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pause {
    /// Node that caused it, if one did.
    pub node: Option<PeerName>,
    pub cause: PauseCause,
    pub why: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PauseCause {
    Operator,
    /// The master is next, and the strategy waits for the operator before it.
    Barrier,
    /// A gate timed out.
    Gate,
    /// A step failed. The node stays as it is.
    Failed,
    /// A step failed. The node returns to the old release.
    TakenBack,
}

impl NodeProgress {
    pub(super) const fn new(to: Generation) -> Self {
        Self { to, done: 0, attempts: 0, waits_since: None, away_since: None }
    }

    pub(super) fn next(&self) -> Option<Step> {
        Step::sequence(self.to).get(self.done).copied()
    }

    /// Returns to the step that moves the master's role.
    pub(super) fn return_to_move(&mut self) {
        let steps = Step::sequence(self.to);
        self.done = steps.iter().position(|step| *step == Step::MoveMaster).unwrap_or_default();
        self.attempts = 0;
    }

    /// Returns whether the node is a master that is away for its upgrade, and does not serve yet.
    pub(super) fn is_away(&self) -> bool {
        let serves = Step::sequence(self.to).iter().position(|step| *step == Step::Notify);
        self.away_since.is_some() && Some(self.done) < serves
    }

    /// Returns whether the node is such a master, and serves with the new release.
    pub(super) fn serves_again(&self) -> bool {
        self.away_since.is_some() && !self.is_away()
    }

    /// Returns whether no step has disturbed the node yet.
    pub(super) fn is_untouched(&self) -> bool {
        match self.to {
            Generation::New => matches!(self.next(), Some(Step::GateBefore | Step::MoveMaster)),
            Generation::Old => matches!(self.next(), Some(Step::MoveMaster)),
        }
    }
}

impl PauseCause {
    pub const ALL: [Self; 5] = [Self::Operator, Self::Barrier, Self::Gate, Self::Failed, Self::TakenBack];

    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Operator => "operator",
            Self::Barrier => "barrier",
            Self::Gate => "gate",
            Self::Failed => "failed",
            Self::TakenBack => "taken-back",
        }
    }

    /// Returns what the operator can do about it.
    #[must_use]
    pub const fn advice(self) -> &'static str {
        match self {
            Self::Operator | Self::Barrier => "segue upgrade resume",
            Self::Gate => "see what it waits for, then run segue upgrade resume or rollback",
            Self::Failed => "repair the cause, then run segue upgrade resume",
            Self::TakenBack => {
                "the node returns to the old release; repair the cause, then run segue upgrade resume or rollback"
            }
        }
    }
}

impl Phase {
    pub const LABELS: [&str; 10] = [
        "preflight",
        "rolling",
        "resting",
        "soaking",
        "upgraded",
        "finalizing",
        "done",
        "rolling-back",
        "rolled-back",
        "failed",
    ];

    #[must_use]
    pub const fn is_over(&self) -> bool {
        matches!(self, Self::Done | Self::RolledBack { .. } | Self::Failed { .. })
    }

    /// Returns the reason for a failure or a rollback.
    #[must_use]
    pub fn reason(&self) -> Option<&str> {
        match self {
            Self::RollingBack { reason } | Self::RolledBack { reason } | Self::Failed { reason } => {
                Some(reason)
            }
            _ => None,
        }
    }

    #[must_use]
    pub const fn label(&self) -> &'static str {
        match self {
            Self::Preflight => "preflight",
            Self::Rolling { .. } => "rolling",
            Self::Resting { .. } => "resting",
            Self::Soaking { .. } => "soaking",
            Self::Upgraded { .. } => "upgraded",
            Self::Finalizing => "finalizing",
            Self::Done => "done",
            Self::RollingBack { .. } => "rolling-back",
            Self::RolledBack { .. } => "rolled-back",
            Self::Failed { .. } => "failed",
        }
    }
}

impl Transaction {
    /// Returns the reason why no other transaction can begin.
    pub(super) fn runs_already(&self) -> String {
        let Self { id, from, to, .. } = self;
        format!(
            "upgrade {id} runs already ({}, {from} to {to}); see `segue upgrade status`",
            self.phase.label()
        )
    }

    /// Returns the actions without an outcome.
    pub fn unfinished(&self) -> impl Iterator<Item = &Action> {
        self.pending.iter().map(|pending| &pending.action)
    }

    pub fn is_moving_master(&self) -> bool {
        self.unfinished().any(|action| action.step == Step::MoveMaster)
    }

    /// Returns whether a node is on its way to another release.
    pub fn is_changing(&self, node: &PeerName) -> bool {
        self.nodes.get(node).is_some_and(|node| node.progress.is_some())
    }

    /// Returns whether the upgrade has stopped the server of a node, and it has not caught up with its master since.
    pub fn keeps_down(&self, node: &PeerName) -> bool {
        let progress = self.nodes.get(node).and_then(|node| node.progress);
        progress.and_then(|progress| progress.next()).is_some_and(Step::begins_without_store)
    }

    #[cfg(any(test, feature = "fixtures"))]
    #[allow(clippy::unwrap_used, reason = "only tests call it")]
    pub fn keep_down(&mut self, node: &PeerName) {
        let steps = Step::sequence(Generation::New);
        let done = steps.iter().position(|step| *step == Step::Install).unwrap();
        self.nodes.get_mut(node).unwrap().progress =
            Some(NodeProgress { done, ..NodeProgress::new(Generation::New) });
    }

    pub(super) fn is_pending_on(&self, node: &PeerName) -> bool {
        self.pending.iter().any(|pending| pending.action.node == *node)
    }

    pub(super) fn take_pending(&mut self, id: ActionId) -> Option<Pending> {
        let at = self.pending.iter().position(|pending| pending.action.id == id)?;
        Some(self.pending.remove(at))
    }

    pub(super) fn generation(&self, node: &PeerName) -> Generation {
        self.nodes.get(node).map_or(Generation::Old, |node| node.generation)
    }
}

/// A release that is stored as its name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NamedRelease(#[serde(with = "by_name")] pub Release);

/// Writes a release as its name, if there is one.
mod by_optional_name {
    use segue_core::Release;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::NamedRelease;

    pub fn serialize<S: Serializer>(release: &Option<Release>, to: S) -> Result<S::Ok, S::Error> {
        release.clone().map(NamedRelease).serialize(to)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Release>, D::Error> {
        Ok(Option::<NamedRelease>::deserialize(from)?.map(|NamedRelease(release)| release))
    }
}

/// Writes a release as its name.
pub(super) mod by_name {
    use segue_core::Release;
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub fn serialize<S: Serializer>(release: &Release, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(release)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Release, D::Error> {
        let name = String::deserialize(from)?;
        name.parse().map_err(|_| D::Error::custom(format!("{name} is not the name of a release")))
    }
}
