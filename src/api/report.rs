//! JSON types for `GET /v1/upgrade/report` and the `event` hook. Durations are in milliseconds, and timestamps are in
//! milliseconds since the Unix epoch.

use serde::{Deserialize, Serialize};

use super::upgrade::JournalLine;

/// The report on the latest upgrade.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub id: u64,
    pub from: String,
    pub to: String,
    pub phase: String,
    /// Reason why the upgrade failed or was rolled back.
    pub reason: Option<String>,
    pub started_at_ms: u64,
    pub ended_at_ms: Option<u64>,
    pub commands: Vec<OperatorCommand>,
    pub nodes: Vec<NodeRecord>,
    pub longest_pause_ms: Option<u64>,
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
    pub at_ms: u64,
    pub who: String,
    pub command: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRecord {
    pub id: String,
    pub store: Option<String>,
    /// The release that the server currently reports.
    pub release: Option<String>,
    pub sidecar: String,
    /// The steps that have succeeded, in order.
    pub steps: Vec<StepRecord>,
    /// The node's statistics, or `None` if its sidecar has not reported them.
    pub tally: Option<Tally>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepRecord {
    pub step: String,
    pub took_ms: u64,
}

/// Per-node statistics for one upgrade, collected by the node's own sidecar.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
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
