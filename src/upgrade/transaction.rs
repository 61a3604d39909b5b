//! A transaction's data: its phase, each node's progress, and the pending actions.

use std::collections::BTreeMap;

use segue_api::code::Codes;
use segue_core::{PeerName, Release};
use serde::{Deserialize, Serialize};

use super::{
    steps::{Action, ActionId, Generation, Step, Timestamp},
    strategy::UpgradeStrategy,
    topology::Topology,
};
use crate::{
    plan::{observed::Observed, options::Options},
    state::authority::Authority,
};

#[doc(hidden)]
pub use crate::legacy::transaction::*;

/// One upgrade of a cluster. Every change to it is committed to the agreed state before the resulting actions are executed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transaction {
    pub id: u64,
    #[serde(with = "by_name")]
    pub from: Release,
    #[serde(with = "by_name")]
    pub to: Release,
    /// The exact patch release that the nodes ran before the upgrade, which `from` may leave unspecified. If they differed, this
    /// is the lowest.
    #[serde(default, skip_serializing_if = "Option::is_none", with = "by_optional_name")]
    pub ran: Option<Release>,
    /// The longest write pause during this transaction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub longest_pause_ms: Option<u64>,
    /// The pre-upgrade snapshot, if it was recorded at format level 4. Later levels use `snapshots`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<SavedSnapshot>,
    /// The location of each pre-upgrade snapshot, keyed by the node that saved it. There is one per shard.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub snapshots: BTreeMap<PeerName, String>,
    #[serde(rename = "rules")]
    pub strategy: UpgradeStrategy,
    /// The nodes in upgrade order, grouped into batches. The order is fixed when the transaction begins.
    pub batches: Vec<Vec<PeerName>>,
    pub nodes: BTreeMap<PeerName, NodeState>,
    pub phase: Phase,
    /// Set while the transaction is paused. No further node is upgraded then, but a node that has already been stopped completes
    /// its steps.
    pub paused: Option<Pause>,
    pub pending: Vec<Pending>,
    #[serde(rename = "fleet")]
    pub topology: Topology,
    pub started_at: Timestamp,
    /// Number of actions scheduled so far.
    pub(super) steps: u64,
    /// Set once the operator has given the go-ahead to upgrade the master. See `hold_before_master`.
    pub(super) barrier_open: bool,
    /// Machine-readable codes for why the transaction or its nodes are paused, waiting or failed. `None` if the transaction began
    /// at a format level without such codes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) codes: Option<Codes>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) authority: Option<Authority>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) options: Option<Box<Options>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) observed: Option<Box<Observed>>,
}

/// A snapshot created by the `save_snapshot` hook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedSnapshot {
    pub node: PeerName,
    /// The snapshot's location, taken from the last line of the hook's output.
    pub place: String,
}

/// An action that has been scheduled but has no outcome yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pending {
    pub action: Action,
    pub asked_at: Timestamp,
    /// The most recently reported reason why the action is still waiting.
    pub waits_for: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeState {
    /// Which release, old or new, the node runs, as last confirmed in the agreed state.
    pub generation: Generation,
    /// The progress of this node's upgrade or rollback, if one is under way.
    #[serde(rename = "course")]
    pub progress: Option<NodeProgress>,
    /// Why the node is blocked. If set, it runs no further steps until the operator resumes the upgrade.
    pub blocked: Option<String>,
    /// Whether the node may have been modified since the transaction began.
    pub touched: bool,
    /// True once the node's links are no longer pinned to the old release.
    pub finalized: bool,
}

impl NodeState {
    /// Lets the node run steps again, with all of its attempts and a new timeout.
    pub(crate) fn unblock(&mut self) {
        self.blocked = None;
        if let Some(progress) = &mut self.progress {
            progress.attempts = 0;
            progress.waits_since = None;
        }
    }
}

/// A node's progress through the steps of its upgrade or rollback.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeProgress {
    pub to: Generation,
    /// Number of steps completed so far.
    pub done: usize,
    /// Number of attempts made at the current step.
    pub attempts: u32,
    /// When the node started waiting for a replica that can take over as master, or for another node in its shard to come back.
    pub waits_since: Option<Timestamp>,
    /// When the stop step was requested. Set only for a master that is upgraded in place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub away_since: Option<Timestamp>,
}

/// The phase of a transaction. See [`plan`](super::plan) for a diagram of the transitions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// All nodes are being checked. Nothing has been changed yet.
    Preflight,
    /// The batch with this index is being upgraded.
    Rolling {
        batch: usize,
    },
    /// The canary nodes are soaking on the new release. The upgrade continues with `batch` at the time `until`.
    Resting {
        until: Timestamp,
        batch: usize,
    },
    /// All nodes are soaking on the new release until the given time.
    Soaking {
        until: Timestamp,
    },
    /// All nodes are upgraded, and the transaction is waiting for the operator to finalize it, or for `finalize_at`.
    Upgraded {
        finalize_at: Option<Timestamp>,
    },
    /// The nodes' links are being unpinned, one batch at a time. A rollback is no longer possible.
    Finalizing,
    Done,
    RollingBack {
        reason: String,
    },
    RolledBack {
        reason: String,
    },
    /// The transaction failed or was aborted before any node was modified.
    Failed {
        reason: String,
    },
}

/// The reason why a transaction is paused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pause {
    /// The node that caused the pause, if any.
    pub node: Option<PeerName>,
    pub cause: PauseCause,
    pub why: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PauseCause {
    Operator,
    /// The master is next, and `hold_before_master` requires the operator's go-ahead.
    Barrier,
    /// A gate timed out.
    Gate,
    /// A step failed, and the node is left as it is.
    Failed,
    /// A step failed, and the node is being rolled back to the old release.
    TakenBack,
}

impl NodeProgress {
    pub(super) const fn new(to: Generation) -> Self {
        Self { to, done: 0, attempts: 0, waits_since: None, away_since: None }
    }

    /// Returns the progress of a change to `to` that continues with the step `next`.
    pub(super) fn at(to: Generation, next: Step) -> Self {
        let done = Step::sequence(to).iter().position(|step| *step == next);
        Self { done: done.unwrap_or_default(), ..Self::new(to) }
    }

    pub(super) fn next(&self) -> Option<Step> {
        Step::sequence(self.to).get(self.done).copied()
    }

    /// Rewinds the node's progress, so that its next step is the switchover that hands over the master role.
    pub(super) fn return_to_move(&mut self) {
        let steps = Step::sequence(self.to);
        self.done = steps.iter().position(|step| *step == Step::MoveMaster).unwrap_or_default();
        self.attempts = 0;
    }

    /// Returns whether the node is a master that has been stopped for an in-place upgrade and is not serving again yet.
    pub(super) fn is_away(&self) -> bool {
        let serves = Step::sequence(self.to).iter().position(|step| *step == Step::Notify);
        self.away_since.is_some() && Some(self.done) < serves
    }

    /// Returns whether the node is a master that was restarted in place and is now serving on the new release.
    pub(super) fn serves_again(&self) -> bool {
        self.away_since.is_some() && !self.is_away()
    }

    /// Returns whether no step has modified the node yet.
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

    /// Returns the advice shown to operators for this kind of pause.
    #[must_use]
    pub const fn advice(self) -> &'static str {
        match self {
            Self::Operator | Self::Barrier => "segue upgrade resume",
            Self::Gate => "fix what it waits for, then run segue upgrade resume or rollback",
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
    /// Returns the error message for an attempt to start another upgrade while this one is running.
    pub(super) fn runs_already(&self) -> String {
        let Self { id, from, to, .. } = self;
        format!(
            "upgrade {id} runs already ({}, {from} to {to}); see `segue upgrade status`",
            self.phase.label()
        )
    }

    /// Returns the pending actions, which have no outcome yet.
    pub fn unfinished(&self) -> impl Iterator<Item = &Action> {
        self.pending.iter().map(|pending| &pending.action)
    }

    pub fn is_moving_master(&self) -> bool {
        self.unfinished().any(|action| action.step == Step::MoveMaster)
    }

    /// Returns whether a node is currently being upgraded or rolled back.
    pub fn is_changing(&self, node: &PeerName) -> bool {
        self.nodes.get(node).is_some_and(|node| node.progress.is_some())
    }

    /// Returns whether the upgrade has stopped a node's server and that server has not yet caught up with its master.
    pub fn keeps_down(&self, node: &PeerName) -> bool {
        self.next_step_of(node).is_some_and(Step::begins_without_store)
    }

    pub(super) fn next_step_of(&self, node: &PeerName) -> Option<Step> {
        self.nodes.get(node)?.progress?.next()
    }

    #[cfg(any(test, feature = "fixtures"))]
    #[allow(clippy::unwrap_used, reason = "only tests call it")]
    pub fn keep_down(&mut self, node: &PeerName) {
        self.nodes.get_mut(node).unwrap().progress = Some(NodeProgress::at(Generation::New, Step::Install));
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

/// A wrapper that serializes a release as its name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NamedRelease(#[serde(with = "by_name")] pub Release);

/// Serde helpers that represent an optional release by its name.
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

/// Serde helpers that represent a release by its name.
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
