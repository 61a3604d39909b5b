//! The steps of an upgrade, and the actions that request them from a node.
//!
//! # Adding a step
//!
//! Add it to [`Step`], to its sequence and to `StoredStep`, and implement it in the agent's `steps.rs` so that it can be repeated
//! after an interruption at any point. `schedule.rs` skips the steps that a node doesn't need. Both that file and `is_untouched`
//! track whether a step affects the server. Model the step's effect in `tests/sim/host.rs`, and pin its serialized form in
//! `tests/compat/literals.rs`.
//!
//! A new step needs a [format level](crate::compat), because the state stores progress as a position in the sequence. An upgrade
//! must keep using the sequence of the level at which it began.

use std::{fmt, time::Duration};

use segue_core::{PeerName, Release};
use serde::{Deserialize, Serialize};

/// A point in time, in milliseconds since the Unix epoch. Callers supply it, because this crate never reads a clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Timestamp(pub u64);

impl Timestamp {
    #[must_use]
    pub fn after(self, wait: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(wait.as_millis()).unwrap_or(u64::MAX)))
    }
}

/// One step in a node's upgrade or rollback. Every step is idempotent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Checks that the node is reachable, its hooks can run, it has enough disk space, and its releases are known.
    Preflight,
    /// Waits until the cluster is healthy enough to upgrade the node.
    GateBefore,
    /// Hands the master role to another node without losing any writes, and repoints the other replicas at it.
    MoveMaster,
    Stop,
    /// Prepares the stopped server's data files for the release that starts next, moving them aside if that release can't read
    /// them.
    SetAside,
    Install,
    Start,
    /// Waits until the node's server has caught up with its master.
    CatchUp,
    /// Confirms the node's release in the agreed state.
    Notify,
    /// Waits until the cluster is healthy enough to move on to the next node.
    GateAfter,
    /// Reconnects the node's links so that they use the new release's formats.
    Finalize,
}

/// The steps that upgrade a node, in order. Data files are set aside after the stop, because a server may save them on shutdown.
const UPGRADE_STEPS: &[Step] = &[
    Step::GateBefore,
    Step::MoveMaster,
    Step::Stop,
    Step::SetAside,
    Step::Install,
    Step::Start,
    Step::CatchUp,
    Step::Notify,
    Step::GateAfter,
];

/// The steps that roll a node back to the old release, in order.
const ROLLBACK_STEPS: &[Step] =
    &[Step::MoveMaster, Step::Stop, Step::SetAside, Step::Install, Step::Start, Step::CatchUp, Step::Notify];

impl Step {
    /// Returns the ordered steps that upgrade a node or roll it back, depending on whether `to` is the new or the old release.
    #[must_use]
    pub const fn sequence(to: Generation) -> &'static [Self] {
        match to {
            Generation::New => UPGRADE_STEPS,
            Generation::Old => ROLLBACK_STEPS,
        }
    }

    /// Returns whether the step only waits for a condition. A gate that times out pauses the upgrade.
    #[must_use]
    pub const fn is_gate(self) -> bool {
        matches!(self, Self::GateBefore | Self::GateAfter | Self::CatchUp)
    }

    /// Returns whether an action for this step specifies which release, old or new, the node is switching to.
    pub(super) const fn names_generation(self) -> bool {
        match self {
            Self::SetAside | Self::Install | Self::Notify => true,
            Self::Preflight
            | Self::GateBefore
            | Self::MoveMaster
            | Self::Stop
            | Self::Start
            | Self::CatchUp
            | Self::GateAfter
            | Self::Finalize => false,
        }
    }

    /// Returns whether this step begins while the server is down or still missing data, and therefore unable to take over as
    /// master.
    pub(super) const fn begins_without_store(self) -> bool {
        match self {
            Self::SetAside | Self::Install | Self::Start | Self::CatchUp => true,
            Self::Preflight
            | Self::GateBefore
            | Self::MoveMaster
            | Self::Stop
            | Self::Notify
            | Self::GateAfter
            | Self::Finalize => false,
        }
    }

    /// Returns the step's name as used in JSON, metric labels and messages.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Preflight => "preflight",
            Self::GateBefore => "gate-before",
            Self::MoveMaster => "move-master",
            Self::Stop => "stop",
            Self::SetAside => "set-aside",
            Self::Install => "install",
            Self::Start => "start",
            Self::CatchUp => "catch-up",
            Self::Notify => "notify",
            Self::GateAfter => "gate-after",
            Self::Finalize => "finalize",
        }
    }
}

/// Identifies one attempt at one step of one transaction. A node ignores IDs older than the newest one that it has acted on, so a
/// deposed leader can't undo later work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ActionId {
    pub transaction: u64,
    pub step: u64,
    pub attempt: u32,
}

impl fmt::Display for ActionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.transaction, self.step, self.attempt)
    }
}

/// A request for a node to execute a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredAction", into = "StoredAction")]
pub struct Action {
    pub id: ActionId,
    pub node: PeerName,
    pub step: Step,
    /// Which release, old or new, to prepare, install or confirm. `None` for steps that are the same in an upgrade and a
    /// rollback.
    pub generation: Option<Generation>,
    /// The node that takes over as master. Only set for [`Step::MoveMaster`].
    pub new_master: Option<PeerName>,
    /// The time after which the attempt counts as failed.
    pub deadline: Timestamp,
}

impl Action {
    /// Returns a human-readable description of the action.
    #[must_use]
    pub fn describe(&self, from: &Release, to: &Release) -> String {
        let release = match self.generation {
            Some(Generation::New) => to,
            Some(Generation::Old) | None => from,
        };
        match self.step {
            Step::Preflight => "check hooks, disk, links and releases; nothing is changed".to_owned(),
            Step::GateBefore => {
                "wait until links are up and in sync, and no content was refused or omitted".to_owned()
            }
            Step::GateAfter => "check the cluster again, and compare a sample of keys".to_owned(),
            Step::MoveMaster => {
                let new_master = self.new_master.as_deref().unwrap_or("another node");
                format!("pause writes, wait for {new_master} to catch up, and promote it")
            }
            Step::Stop => "stop the server".to_owned(),
            Step::SetAside => format!("move data files that {release} can't read to another directory"),
            Step::Install => format!("install {release}"),
            Step::Start => "start the server as a replica".to_owned(),
            Step::CatchUp => "wait until it has everything that the master has".to_owned(),
            Step::Notify => format!("notify all sidecars that it runs {release}"),
            Step::Finalize => format!("use {to} on its links"),
        }
    }
}

/// Which of an upgrade's two releases a node is on: the old one or the new one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Generation {
    #[default]
    Old,
    New,
}

impl Generation {
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Old => "old",
            Self::New => "new",
        }
    }
}

/// The result of one try at an action.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    Done,
    /// The action has to wait for the given reason. The node retries until the deadline.
    NotYet(String),
    Failed(String),
}

/// The JSON representation of an [`Action`] that sidecars store and exchange. It nests the target generation and the new master
/// inside the step, whereas `Action` has separate fields for them.
#[derive(Serialize, Deserialize)]
struct StoredAction {
    id: ActionId,
    node: PeerName,
    what: StoredStep,
    deadline: Timestamp,
}

#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StoredStep {
    Preflight,
    PassGate(StoredGate),
    MoveMaster { to: PeerName },
    Stop,
    SetAside(Generation),
    Install(Generation),
    Start,
    CatchUp,
    Notify(Generation),
    Finalize,
}

#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StoredGate {
    Before,
    After,
}

impl StoredStep {
    /// Splits a stored step into the plain step and its optional generation and new master arguments.
    pub(crate) fn split(self) -> (Step, Option<Generation>, Option<PeerName>) {
        match self {
            StoredStep::Preflight => (Step::Preflight, None, None),
            StoredStep::PassGate(StoredGate::Before) => (Step::GateBefore, None, None),
            StoredStep::PassGate(StoredGate::After) => (Step::GateAfter, None, None),
            StoredStep::MoveMaster { to } => (Step::MoveMaster, None, Some(to)),
            StoredStep::Stop => (Step::Stop, None, None),
            StoredStep::SetAside(to) => (Step::SetAside, Some(to), None),
            StoredStep::Install(to) => (Step::Install, Some(to), None),
            StoredStep::Start => (Step::Start, None, None),
            StoredStep::CatchUp => (Step::CatchUp, None, None),
            StoredStep::Notify(to) => (Step::Notify, Some(to), None),
            StoredStep::Finalize => (Step::Finalize, None, None),
        }
    }
}

impl From<StoredAction> for Action {
    fn from(StoredAction { id, node, what, deadline }: StoredAction) -> Self {
        let (step, generation, new_master) = what.split();
        Self { id, node, step, generation, new_master, deadline }
    }
}

impl From<Action> for StoredAction {
    fn from(Action { id, node, step, generation, new_master, deadline }: Action) -> Self {
        let to = generation.unwrap_or_default();
        let what = match step {
            Step::Preflight => StoredStep::Preflight,
            Step::GateBefore => StoredStep::PassGate(StoredGate::Before),
            Step::GateAfter => StoredStep::PassGate(StoredGate::After),
            Step::MoveMaster => StoredStep::MoveMaster { to: new_master.unwrap_or_else(|| "".into()) },
            Step::Stop => StoredStep::Stop,
            Step::SetAside => StoredStep::SetAside(to),
            Step::Install => StoredStep::Install(to),
            Step::Start => StoredStep::Start,
            Step::CatchUp => StoredStep::CatchUp,
            Step::Notify => StoredStep::Notify(to),
            Step::Finalize => StoredStep::Finalize,
        };
        Self { id, node, what, deadline }
    }
}
