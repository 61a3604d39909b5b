//! JSON types of `/v1/upgrade`. All times are in milliseconds, and points in time count from the epoch.

use serde::{Deserialize, Serialize};

use super::{TranslationAuditEntry, code::Codes};

/// Response of `GET /v1/upgrade`: the upgrade as this node knows it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UpgradeStatus {
    /// Id of the node that answers.
    pub node: String,
    /// Time of the response.
    pub at_ms: u64,
    pub mesh: MeshStatus,
    /// Format level of the agreed state. It rises at the start of an upgrade, once all sidecars know the next one.
    #[serde(default)]
    pub format_level: u32,
    pub nodes: Vec<UpgradeNode>,
    /// The latest upgrade, even if it is over.
    pub transaction: Option<TransactionStatus>,
    /// Managers that also decide which server is master, as this node sees them.
    #[serde(default)]
    pub managers: Vec<String>,
    /// Earlier upgrades, newest first.
    pub history: Vec<PastTransactionStatus>,
    /// Newest lines first, at most [`JOURNAL_SHOWN_MAX`].
    pub journal: Vec<JournalLine>,
    /// Changes of the translation of all nodes, newest first.
    pub translations: Vec<TranslationAuditEntry>,
    /// The last `segue rehearse` on the node that answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rehearsal: Option<RehearsalStatus>,
}

/// Result of `segue rehearse`: what an older release would hold of this node's data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RehearsalStatus {
    pub at_ms: u64,
    /// Release that was rehearsed, as `--to` named it.
    pub release: String,
    /// Number of compared keys.
    pub keys: u64,
    /// Number of keys that differed although no loss explains it.
    pub differences: u64,
    /// Number of losses of content that a user would miss.
    pub losses: u64,
}

pub const JOURNAL_SHOWN_MAX: usize = 200;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeshStatus {
    /// `raft` or `etcd`.
    pub backend: String,
    pub leader: Option<String>,
    pub members: Vec<MeshMemberStatus>,
    /// Reason why this node takes no part any more. The other fields have their last known values.
    pub failed: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeshMemberStatus {
    pub id: String,
    pub votes: bool,
    pub reachable: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpgradeNode {
    pub id: String,
    /// Address of the server; `None` for a witness.
    pub store: Option<String>,
    /// Release that the server reports.
    pub release: Option<String>,
    pub role: NodeRole,
    pub in_sync: bool,
    pub reachable: bool,
    /// Lag behind the master's stream, if it is known.
    pub behind_bytes: Option<u64>,
    /// Number of the node's shard, in a cluster that has several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shard: Option<u32>,
    /// Version of the node's sidecar.
    pub sidecar: String,
    /// Progress of the node in the current upgrade.
    pub part: Option<NodeProgressStatus>,
    /// Id of the node that the server replicates from, if its sidecar knows that address.
    #[serde(default)]
    pub follows: Option<String>,
    /// Problems that the node's sidecar has found itself, at most [`PROBLEMS_MAX`].
    #[serde(default)]
    pub problems: Vec<NodeProblem>,
    /// The last `segue rehearse` on the node, as it has reported it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rehearsal: Option<RehearsalStatus>,
    /// The node's latest report on its replication. Absent if its sidecar is silent, or too old for that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replication: Option<Replication>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replication {
    /// Time of the report, by the node's clock. Outside an upgrade, a node reports every 10 s.
    pub at_ms: u64,
    /// Position in the replication stream. A master's grows with its writes.
    pub offset: u64,
    pub lag_bytes: Option<u64>,
    /// The node that it replicates from.
    pub source: Option<String>,
    /// State of the link to that node. Absent for a master.
    pub link: Option<LinkState>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LinkState {
    Translated,
    PassedThrough,
    /// The link passes no sidecar.
    Bypassing,
    Down,
    #[serde(other)]
    Unknown,
}

pub const PROBLEMS_MAX: usize = 8;

/// A problem that only the sidecar of one node can see.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeProblem {
    /// Label as in `segue_refusals_total{reason}` for a refused link, or one of the constants here.
    pub reason: String,
    pub peer: Option<String>,
    /// Complete reason, for an operator.
    pub detail: String,
}

impl NodeProblem {
    /// The node's server would replicate from this peer past all sidecars.
    pub const MISSING_DIAL: &str = "missing-dial";
    /// Something else keeps changing the master of the node's server.
    pub const FOREIGN_ORDERS: &str = "foreign-orders";
    /// No server is master, and that of this peer has to answer before another one is promoted.
    pub const NO_MASTER: &str = "no-master";
    /// The node's server has become master, and the hook `master_moved` has not succeeded since.
    pub const CLIENTS_MISLED: &str = "clients-misled";
    /// Somebody else has changed the release of the node's server during the upgrade.
    #[doc(hidden)]
    pub const CHANGED_OUTSIDE: &str = "changed-outside";
    /// A server outside the deployment replicates from the node's server. `peer` is its address.
    #[doc(hidden)]
    pub const OUTSIDE_REPLICA: &str = "outside-replica";

    /// Returns whether the operator should know of this although it holds nothing up.
    #[doc(hidden)]
    #[must_use]
    pub fn is_notice(&self) -> bool {
        [Self::CHANGED_OUTSIDE, Self::OUTSIDE_REPLICA].contains(&&*self.reason)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NodeRole {
    Master,
    Secondary,
    Witness,
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeProgressStatus {
    /// `old` or `new`: the release that all sidecars last learned for the node.
    pub generation: String,
    /// Generation that the node is changing to, if it is changing.
    pub heading: Option<String>,
    /// Steps of that change, in order.
    pub steps: Vec<StepStatus>,
    /// Reason why the node can't continue.
    pub blocked: Option<String>,
    pub finalized: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepStatus {
    pub step: String,
    pub state: StepState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StepState {
    Done,
    /// Requested, and not ended yet.
    Pending,
    Ahead,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TransactionStatus {
    pub id: u64,
    pub from: String,
    pub to: String,
    /// Stable label, as in `segue_upgrade_transaction{phase}`.
    pub phase: String,
    /// Reason why the upgrade failed or is rolled back.
    pub reason: Option<String>,
    pub over: bool,
    pub started_at_ms: u64,
    /// Nodes in the order of their upgrade. Those of one batch are upgraded at the same time.
    pub batches: Vec<Vec<String>>,
    pub paused: Option<PauseStatus>,
    pub pending: Vec<PendingStatus>,
    /// Number of losses since the start: content that was omitted for older nodes, which a rollback does not restore, and
    /// content that a rollback would lose.
    pub losses: u64,
    /// The part of `losses` that only a rollback causes, because upgraded nodes have the content.
    #[serde(default)]
    pub rollback_only: u64,
    /// Longest time for which clients could not write: because a sidecar has moved the master's role, or has tried to, or because
    /// a master was down. The latter is measured by reports, which come every second. A move during which the sidecar was
    /// interrupted is missing.
    #[serde(default)]
    pub longest_pause_ms: Option<u64>,
    /// Node and place of each snapshot from before the upgrade, in the words of the hook `save_snapshot`. There is one for
    /// each shard.
    #[serde(default)]
    pub snapshots: Vec<String>,
    /// The first of `snapshots`.
    #[serde(default)]
    pub snapshot: Option<String>,
    /// End of the present waiting time: after the canaries, after the last node, or until the automatic `finalize`.
    pub until_ms: Option<u64>,
    pub steps_done: u64,
    pub steps_ahead: u64,
    /// Estimated time until the upgrade ends or needs the operator, from the measured times of earlier steps.
    pub left_ms: Option<u64>,
    /// True if a step ahead was never measured, so that its time is missing in `left_ms`.
    pub left_is_at_least: bool,
    /// Next step, for an operator.
    pub next: Option<String>,
    /// Codes of the reasons in this status. Absent if the upgrade began below format level 9.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub codes: Option<Codes>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PauseStatus {
    pub node: Option<String>,
    /// Stable label: `operator`, `barrier`, `gate`, `failed`, `taken-back`.
    pub cause: String,
    pub why: String,
    /// Remedy, for an operator.
    pub advice: String,
}

/// A step that was requested from a node and has not ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingStatus {
    /// Transaction, step and attempt.
    pub id: String,
    pub node: String,
    pub step: String,
    pub attempt: u32,
    /// True if the node has started the step.
    pub claimed: bool,
    pub waits_for: Option<String>,
    pub asked_at_ms: u64,
    pub deadline_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastTransactionStatus {
    pub id: u64,
    pub from: String,
    pub to: String,
    pub phase: String,
    pub reason: Option<String>,
    pub at_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalLine {
    pub at_ms: u64,
    pub transaction: u64,
    pub node: Option<String>,
    pub action: Option<String>,
    pub text: String,
}

impl JournalLine {
    /// End of the text that records a failover which no step has asked for.
    #[doc(hidden)]
    pub const UNPLANNED_FAILOVER: &str = "without a planned switchover, which can lose the last writes";
}

/// Response of `POST /v1/upgrade/plan`: all steps of an upgrade, in order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PlanStatus {
    pub from: String,
    pub to: String,
    pub batches: Vec<Vec<String>>,
    /// The masters of several shards are separated by commas.
    pub master: String,
    /// The shards of a cluster. Absent if all nodes are one replication set.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shards: Vec<PlannedShard>,
    /// Managers, as in [`UpgradeStatus::managers`].
    #[serde(default)]
    pub managers: Vec<String>,
    /// Nodes of which one is upgraded at a time although a batch has room for more, because a manager runs on the host of each.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub apart: Vec<String>,
    /// Modules that the servers have and that the release `to` does not bring by itself, with their versions: `bf 20802`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub modules: Vec<String>,
    /// Master after whose upgrade no rollback is possible, because the old release can't read its data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_return_after: Option<String>,
    /// Time for which each node is expected to be away, estimated from its data size.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub absences_ms: std::collections::BTreeMap<String, u64>,
    pub steps: Vec<PlannedStep>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedShard {
    pub shard: u32,
    pub master: String,
    pub replicas: Vec<String>,
    /// True if no node could take over while one of the shard is upgraded, because it has a single replica.
    pub lacks_spare: bool,
    /// Expected duration of that for each of its nodes, from the measured times of earlier steps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lacks_spare_ms: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedStep {
    /// `None` for a step that concerns all nodes.
    pub node: Option<String>,
    /// Label as in [`StepStatus::step`], or `rest`, `soak`, `hold` or `decide`.
    pub step: String,
    /// Description, for an operator.
    pub does: String,
}
