//! JSON types for `GET /v1/upgrade/report` and the `event` hook. Durations are in milliseconds, and timestamps are in
//! milliseconds since the Unix epoch.

use serde::{Deserialize, Serialize};

use super::upgrade::JournalLine;

/// The report on the latest upgrade.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The upgrade's number.
    pub id: u64,
    /// The release before the upgrade.
    pub from: String,
    /// Its target release.
    pub to: String,
    /// Its current or final phase.
    pub phase: String,
    /// Reason why the upgrade failed or was rolled back.
    pub reason: Option<String>,
    /// When it started.
    pub started_at_ms: u64,
    /// When it ended, if it is over.
    pub ended_at_ms: Option<u64>,
    /// The operators' commands, oldest first.
    pub commands: Vec<OperatorCommand>,
    /// What has happened on each node.
    pub nodes: Vec<NodeRecord>,
    /// The longest period during which clients could not write.
    pub longest_pause_ms: Option<u64>,
    /// Number of losses since the upgrade started.
    pub losses: u64,
    /// How many of the `losses` take effect only in a rollback, because the upgraded nodes still have the content.
    pub rollback_only: u64,
    /// The node and location of each pre-upgrade snapshot.
    pub snapshots: Vec<String>,
    /// The journal of this upgrade, oldest line first. In a large cluster, the first lines may have been dropped.
    pub journal: Vec<JournalLine>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperatorCommand {
    /// When the command was given.
    pub at_ms: u64,
    /// Its author.
    pub who: String,
    /// The command, such as `finalize`.
    pub command: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRecord {
    /// The node's ID.
    pub id: String,
    /// Address of its server; absent for a witness.
    pub store: Option<String>,
    /// The release that the server currently reports.
    pub release: Option<String>,
    /// Version of its sidecar.
    pub sidecar: String,
    /// The steps that have succeeded, in order.
    pub steps: Vec<StepRecord>,
    /// The node's statistics, or `None` if its sidecar has not reported them.
    pub tally: Option<Tally>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepRecord {
    /// The step's label.
    pub step: String,
    /// How long it took.
    pub took_ms: u64,
}

/// Per-node statistics for one upgrade, collected by the node's own sidecar.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// The upgrade's number.
    pub transaction: u64,
    /// The exact version of the server when the upgrade began, such as `redis-7.0.15`.
    pub version_before: Option<String>,
    /// The exact version of the server when it was last seen during the upgrade.
    pub version_after: Option<String>,
    /// Number of client connections that this sidecar proxied to the master and kept open across a switchover.
    pub carried: u64,
    /// Number of client connections that this sidecar proxied to the master and had to close at a switchover.
    pub closed: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    pub event: EventKind,
    pub at_ms: u64,
    pub id: u64,
    pub from: String,
    pub to: String,
    /// The node that caused the upgrade to pause.
    pub node: Option<String>,
    pub reason: Option<String>,
    /// A human-readable summary. The field is named `text` because that is what chat webhooks display.
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EventKind {
    Started,
    Paused,
    Failed,
    Upgraded,
    Done,
    RolledBack,
}
