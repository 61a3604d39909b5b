//! JSON types for `/v1/upgrade`. Durations are in milliseconds, and timestamps are in milliseconds since the Unix epoch.

use serde::{Deserialize, Serialize};

use super::{TranslationAuditEntry, cause_code::CauseCode, code::Codes};

/// Response of `GET /v1/upgrade`: the upgrade's status as seen by the responding node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UpgradeStatus {
    /// The ID of the responding node.
    pub node: String,
    /// When the response was generated.
    pub at_ms: u64,
    /// The state of the consensus among the sidecars.
    pub mesh: MeshStatus,
    /// The format level of the agreed state. It is raised when an upgrade starts, provided that all sidecars support the higher
    /// level.
    #[serde(default)]
    pub format_level: u32,
    /// All nodes of the cluster.
    pub nodes: Vec<UpgradeNode>,
    /// The latest upgrade, whether running or finished.
    pub transaction: Option<TransactionStatus>,
    /// The managers (such as Sentinels) that this node has discovered and that can also choose the master.
    #[serde(default)]
    pub managers: Vec<String>,
    /// Earlier upgrades, newest first.
    pub history: Vec<PastTransactionStatus>,
    /// The upgrade journal, newest line first. Limited to [`JOURNAL_SHOWN_MAX`] lines.
    pub journal: Vec<JournalLine>,
    /// Mesh-wide translation changes, newest first.
    pub translations: Vec<TranslationAuditEntry>,
    /// The result of the last `segue rehearse` on the responding node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rehearsal: Option<RehearsalStatus>,
}

/// The result of `segue rehearse`, which tests how much of this node's data an older release would preserve.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RehearsalStatus {
    /// When the rehearsal ran.
    pub at_ms: u64,
    /// The release that was rehearsed, as specified with `--to`.
    pub release: String,
    /// Number of keys compared.
    pub keys: u64,
    /// Number of keys that differed for no known reason.
    pub differences: u64,
    /// Number of losses that would be visible to users.
    pub losses: u64,
}

pub const JOURNAL_SHOWN_MAX: usize = 200;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeshStatus {
    /// The consensus backend: `raft` or `etcd`.
    pub backend: String,
    /// The ID of the leader among the sidecars, if there is one.
    pub leader: Option<String>,
    /// All sidecars of the mesh.
    pub members: Vec<MeshMemberStatus>,
    /// The reason why this node has dropped out of the mesh. If set, the other fields hold their last known values.
    pub failed: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeshMemberStatus {
    /// The node's ID.
    pub id: String,
    /// Whether it counts towards the majority.
    pub votes: bool,
    /// Whether its sidecar is responding.
    pub reachable: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpgradeNode {
    /// The node's ID.
    pub id: String,
    /// Address of the server; `None` for a witness.
    pub store: Option<String>,
    /// Release that the server reports.
    pub release: Option<String>,
    /// The role of its server.
    pub role: NodeRole,
    /// Whether the server is a master, or a replica that is in sync.
    pub in_sync: bool,
    /// Whether its sidecar is responding.
    pub reachable: bool,
    /// The server's replication lag in bytes, if known.
    pub behind_bytes: Option<u64>,
    /// The number of the node's shard, in a sharded cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shard: Option<u32>,
    /// Version of the node's sidecar.
    pub sidecar: String,
    /// Progress of the node in the current upgrade.
    pub part: Option<NodeProgressStatus>,
    /// The ID of the node that the server replicates from, if its sidecar recognizes that address.
    #[serde(default)]
    pub follows: Option<String>,
    /// Problems detected locally by the node's sidecar. Limited to [`PROBLEMS_MAX`] entries.
    #[serde(default)]
    pub problems: Vec<NodeProblem>,
    /// The result of the last `segue rehearse` on the node, from its status report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rehearsal: Option<RehearsalStatus>,
    /// The replication status from the node's latest report. Absent if its sidecar is unreachable or too old to report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replication: Option<Replication>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replication {
    /// When the report was made, according to the node's clock. Outside an upgrade, nodes report every 10 s.
    pub at_ms: u64,
    /// The server's replication offset. On a master, it grows with each write.
    pub offset: u64,
    /// How far a replica is behind its master, if that is known.
    pub lag_bytes: Option<u64>,
    /// The node that this server replicates from.
    pub source: Option<String>,
    /// The state of the link to `source`. Absent for a master.
    pub link: Option<LinkState>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LinkState {
    /// A sidecar rewrites the stream.
    Translated,
    /// A sidecar forwards the stream unchanged.
    PassedThrough,
    /// The link doesn't go through any sidecar.
    Bypassing,
    /// The replica is not connected to its master.
    Down,
    /// The sidecar can't determine the link's state.
    #[serde(other)]
    Unknown,
}

pub const PROBLEMS_MAX: usize = 8;

/// A problem that a node's sidecar has detected locally.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeProblem {
    /// For a refused link, the `reason` label of `segue_refusals_total`. Otherwise, one of this type's associated constants.
    pub reason: String,
    /// The peer that the problem concerns, if any.
    pub peer: Option<String>,
    /// A full, human-readable explanation.
    pub detail: String,
}

impl NodeProblem {
    /// The config has no `dial` address (the sidecar link to replicate through) for a peer, so replication from that peer would
    /// bypass the sidecars.
    pub const MISSING_DIAL: &str = "missing-dial";
    /// An external process keeps reconfiguring which master the node's server replicates from.
    pub const FOREIGN_ORDERS: &str = "foreign-orders";
    /// The cluster has no master. If `peer` is set, no server can be promoted until that peer's server responds.
    pub const NO_MASTER: &str = "no-master";
    /// The node's server has become master, but the `master_moved` hook has not succeeded yet.
    pub const CLIENTS_MISLED: &str = "clients-misled";
    /// The node's server is running, but rejects its sidecar's login.
    #[doc(hidden)]
    pub const LOGIN_REJECTED: &str = "login-rejected";
    /// The release of the node's server was changed outside Segue during the upgrade.
    #[doc(hidden)]
    pub const CHANGED_OUTSIDE: &str = "changed-outside";
    /// A server outside the deployment replicates from the node's server. `peer` is its address.
    #[doc(hidden)]
    pub const OUTSIDE_REPLICA: &str = "outside-replica";

    /// Returns whether this is only an informational notice, which doesn't block the upgrade.
    #[doc(hidden)]
    #[must_use]
    pub fn is_notice(&self) -> bool {
        [Self::CHANGED_OUTSIDE, Self::OUTSIDE_REPLICA, CauseCode::ROLE_NOT_RETURNED.label()]
            .contains(&&*self.reason)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NodeRole {
    /// The server is a master.
    Master,
    /// The server is a replica.
    Secondary,
    /// The node has no server.
    Witness,
    /// The server's role has not been reported.
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeProgressStatus {
    /// Which of the upgrade's two releases the node runs according to the agreed state: `old` or `new`.
    pub generation: String,
    /// The release that the node is switching to (`old` or `new`), if it is being upgraded or rolled back.
    pub heading: Option<String>,
    /// The steps of the node's current upgrade or rollback, in order.
    pub steps: Vec<StepStatus>,
    /// The reason why the node's upgrade or rollback is blocked, if it is.
    pub blocked: Option<String>,
    /// Whether the node has completed its part of finalizing.
    pub finalized: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepStatus {
    /// The step's label, such as `stop`.
    pub step: String,
    /// How far it has got.
    pub state: StepState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StepState {
    /// The step has succeeded.
    Done,
    /// The step has been requested but has not finished.
    Pending,
    /// The step has not been requested yet.
    Ahead,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TransactionStatus {
    /// The upgrade's number.
    pub id: u64,
    /// The release before the upgrade.
    pub from: String,
    /// Its target release.
    pub to: String,
    /// A stable identifier, matching the `phase` label of `segue_upgrade_transaction`.
    pub phase: String,
    /// Why the upgrade failed or is being rolled back.
    pub reason: Option<String>,
    /// Whether it has ended, so that another can start.
    pub over: bool,
    /// When it started.
    pub started_at_ms: u64,
    /// The nodes in upgrade order, grouped into batches. Nodes in the same batch are upgraded concurrently.
    pub batches: Vec<Vec<String>>,
    /// Why it is paused, if it is.
    pub paused: Option<PauseStatus>,
    /// The steps that are in progress.
    pub pending: Vec<PendingStatus>,
    /// Number of losses since the upgrade started. This includes content dropped for older nodes, which a rollback does not
    /// restore, and content that a rollback would lose.
    pub losses: u64,
    /// How many of the `losses` would take effect only in a rollback, because the upgraded nodes still have the content.
    #[serde(default)]
    pub rollback_only: u64,
    /// The longest period during which clients could not write, due to a switchover, an attempted switchover or a master outage.
    /// Outages are measured from reports that arrive once a second. A switchover during which the sidecar was interrupted is not
    /// counted.
    #[serde(default)]
    pub longest_pause_ms: Option<u64>,
    /// The node and location of each pre-upgrade snapshot, as printed by the `save_snapshot` hook. There is one per shard.
    #[serde(default)]
    pub snapshots: Vec<String>,
    /// The first entry of `snapshots`.
    #[serde(default)]
    pub snapshot: Option<String>,
    /// When the current waiting period expires: the soak after the canaries, the soak after the last node, or the delay before an
    /// automatic `finalize`.
    pub until_ms: Option<u64>,
    /// Number of steps that have succeeded.
    pub steps_done: u64,
    /// Number of steps until the upgrade is over, or waits to be finalized.
    pub steps_ahead: u64,
    /// Estimated time until the upgrade finishes or needs the operator, based on the measured durations of earlier steps.
    pub left_ms: Option<u64>,
    /// Whether `left_ms` is only a lower bound, because some remaining step has never been timed.
    pub left_is_at_least: bool,
    /// A human-readable description of the next step.
    pub next: Option<String>,
    /// Cause codes for the reasons given in this status. Absent if the upgrade started below format level 9.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub codes: Option<Codes>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PauseStatus {
    /// The node that caused the pause, if any.
    pub node: Option<String>,
    /// A stable identifier for the cause of the pause: `operator`, `barrier`, `gate`, `failed` or `taken-back`.
    pub cause: String,
    /// A description of the cause.
    pub why: String,
    /// What the operator should do about the pause.
    pub advice: String,
}

/// A step that has been requested from a node and has not finished.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingStatus {
    /// The action ID, made up of the transaction, step and attempt numbers.
    pub id: String,
    /// The node that runs the step.
    pub node: String,
    /// The step's label.
    pub step: String,
    /// The number of this attempt, starting at 1.
    pub attempt: u32,
    /// True if the node has started the step.
    pub claimed: bool,
    /// What the step is doing or waiting for.
    pub waits_for: Option<String>,
    /// When this attempt was requested.
    pub asked_at_ms: u64,
    /// When it times out, unless it makes progress.
    pub deadline_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastTransactionStatus {
    /// The upgrade's number.
    pub id: u64,
    /// The release before the upgrade.
    pub from: String,
    /// Its target release.
    pub to: String,
    /// The phase in which it ended.
    pub phase: String,
    /// Why it failed or was rolled back.
    pub reason: Option<String>,
    /// When it last changed.
    pub at_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalLine {
    /// When the line was recorded.
    pub at_ms: u64,
    /// The number of the upgrade that it belongs to.
    pub transaction: u64,
    /// The node that it is about, if any.
    pub node: Option<String>,
    /// The ID of the step's attempt that it is about, if any.
    pub action: Option<String>,
    /// The line itself. Its wording may change, so use its type to interpret it.
    pub text: String,
}

impl JournalLine {
    /// The suffix of a journal line that records an unplanned failover.
    #[doc(hidden)]
    pub const UNPLANNED_FAILOVER: &str = "without a planned switchover, which can lose the last writes";
}

/// Response of `POST /v1/upgrade/plan`: all steps of an upgrade, in order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PlanStatus {
    /// The present release.
    pub from: String,
    /// The target release.
    pub to: String,
    /// The nodes in upgrade order. Nodes in the same batch are upgraded concurrently.
    pub batches: Vec<Vec<String>>,
    /// The master node. In a sharded cluster, this is a comma-separated list of all masters.
    pub master: String,
    /// The cluster's shards. Absent if all nodes form a single replication group.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shards: Vec<PlannedShard>,
    /// The discovered managers, such as Sentinels. See [`UpgradeStatus::managers`].
    #[serde(default)]
    pub managers: Vec<String>,
    /// Nodes that each host a manager (such as a Sentinel), and are therefore upgraded one at a time even though the batch size
    /// allows more.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub apart: Vec<String>,
    /// Modules that the servers have loaded and that the target release doesn't bundle, with their versions, such as `bf 20802`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub modules: Vec<String>,
    /// The master whose upgrade rules out a rollback, because the old release can't read the data files that the new one writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_return_after: Option<String>,
    /// The expected downtime of each node, estimated from its data size.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub absences_ms: std::collections::BTreeMap<String, u64>,
    /// The steps, in order.
    pub steps: Vec<PlannedStep>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedShard {
    /// The shard's number.
    pub shard: u32,
    /// The ID of its master's node.
    pub master: String,
    /// The IDs of its replicas' nodes.
    pub replicas: Vec<String>,
    /// Whether the shard has only one replica, leaving it without a failover candidate while either node is upgraded.
    pub lacks_spare: bool,
    /// How long the shard is expected to have no replica to fail over to while one of its nodes is upgraded. The estimate is
    /// based on the measured durations of earlier steps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lacks_spare_ms: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedStep {
    /// The node that the step runs on, or `None` if it applies to all nodes.
    pub node: Option<String>,
    /// The step's label. This is either a value of [`StepStatus::step`] or a wait: `rest` (after the canary nodes), `soak` (after
    /// all nodes), `hold` (before the master) or `decide` (before finalizing).
    pub step: String,
    /// A human-readable description of the step.
    pub does: String,
}
