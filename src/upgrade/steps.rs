//! The steps of an upgrade, and the actions that ask a node to do them.
//!
//! # Adding a step
//!
//! Add it to [`Step`], to its sequence and to `StoredStep`, and implement it in the agent's `steps.rs` so that it can be repeated
//! after an interruption at any point. `schedule.rs` skips the steps that a node doesn't need, and tracks whether one disturbs the
//! server, as does `is_untouched`. Model its effect in `tests/sim/host.rs`, and pin its form in `tests/compat/literals.rs`.
//!
//! A new step needs a [format level](crate::format), because the state stores progress as a position in the sequence. An upgrade
//! must keep the sequence of the level at which it began.

use std::{fmt, time::Duration};

use segue_core::{PeerName, Release};
use serde::{Deserialize, Serialize};

/// Point in time, in milliseconds since the Unix epoch. Callers pass it in, because nothing in `upgrade` reads a clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Timestamp(pub u64);

impl Timestamp {
    #[must_use]
    pub fn after(self, wait: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(wait.as_millis()).unwrap_or(u64::MAX)))
    }
}

/// A step of one node. Doing it twice has the same effect as doing it once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Checks that the node answers, its hooks can run, its disk has room, and its releases are known.
    Preflight,
    /// Waits until the node may be touched.
    GateBefore,
    /// Makes another node master, with all others following it and no write lost.
    MoveMaster,
    Stop,
    /// Prepares the data on disk of the stopped server for the release that starts next.
    SetAside,
    Install,
    Start,
    /// Waits until the node has everything that its master has.
    CatchUp,
    /// Confirms to all sidecars which release the node runs.
    Notify,
    /// Waits until the next node may be touched.
    GateAfter,
    /// Reconnects the node's links in the new release.
    Finalize,
}

/// Steps that take a node to the new release, in order. Data are set aside after the stop, because a server may save
/// them while it stops.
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

/// Steps that take a node back to the old release, in order.
const ROLLBACK_STEPS: &[Step] =
    &[Step::MoveMaster, Step::Stop, Step::SetAside, Step::Install, Step::Start, Step::CatchUp, Step::Notify];

impl Step {
    /// Returns the steps that take a node to this generation, in order.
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

    /// Returns whether the step's action names the generation that the node goes to.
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

    /// Returns whether the step begins while the server is down or still lacks data, so that it could replace no master.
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

    /// Returns the name in JSON, in metric labels and in messages.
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

/// Identifies one attempt at one step of one transaction. A node ignores an id that is older than the newest that it
/// acted on, so that a leader that was believed dead can't undo what came after it.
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

/// A step that a node is asked to do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredAction", into = "StoredAction")]
pub struct Action {
    pub id: ActionId,
    pub node: PeerName,
    pub step: Step,
    /// Release to prepare, install or confirm; `None` for steps that are the same in both directions.
    pub generation: Option<Generation>,
    /// Node that becomes master; for [`Step::MoveMaster`] alone.
    pub new_master: Option<PeerName>,
    /// Time at which the attempt counts as failed.
    pub deadline: Timestamp,
}

impl Action {
    /// Describes the action for an operator.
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

/// Releases that a node can be on: the one before the upgrade, and the one after.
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

/// Result of a try at an action.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    Done,
    /// Reason to wait; the node tries again until the deadline.
    NotYet(String),
    Failed(String),
}

/// JSON form of an [`Action`], which sidecars store and exchange. Here the step carries its own arguments.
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
    /// Returns the step with its generation and its new master.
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
