//! JSON types of `GET /v1/upgrade/report` and of the hook `event`. Times are in milliseconds, and points in time count from the epoch.

use serde::{Deserialize, Serialize};

use super::upgrade::JournalLine;

/// The record of the latest upgrade.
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
    /// The part of `losses` that only a rollback causes.
    pub rollback_only: u64,
    /// Node and place of each snapshot from before the upgrade.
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
    /// The release that the server reports now.
    pub release: Option<String>,
    pub sidecar: String,
    /// The steps that have succeeded, in order.
    pub steps: Vec<StepRecord>,
    /// Absent if the node's sidecar has not reported it.
    pub tally: Option<Tally>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepRecord {
    pub step: String,
    pub took_ms: u64,
}

/// Facts about one upgrade that only a node's own sidecar knows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    pub transaction: u64,
    /// The exact version of the server when the upgrade began, such as `redis-7.0.15`.
    pub version_before: Option<String>,
    /// The same when it was last seen during the upgrade.
    pub version_after: Option<String>,
    /// Number of client connections that its links to the master have carried across a switchover.
    pub carried: u64,
    /// Number of those that they have closed instead.
    pub closed: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    pub event: EventKind,
    pub at_ms: u64,
    pub id: u64,
    pub from: String,
    pub to: String,
    /// The node that has caused a pause.
    pub node: Option<String>,
    pub reason: Option<String>,
    /// A summary, in the field that the webhooks of chat services display.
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
