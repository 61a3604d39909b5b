//! JSON fields that were added to the plan and the report after their Rust types were released.

use serde::{Deserialize, Serialize};

use crate::{cause_code::CauseCode, data::DataResult, facts::LineType, routes::Route};

/// An API response with extra notes. The notes' fields are serialized alongside the response's own, which extends the JSON
/// without changing a public Rust type.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Remarked<T> {
    #[serde(flatten)]
    pub main: T,
    #[serde(flatten)]
    pub remarks: Remarks,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Remarks {
    /// Whether the master is restarted in place, which causes downtime for clients.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub restarts_master: bool,
    /// The expected downtime for restarting the master, estimated from its data size.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub downtime_ms: Option<u64>,
    /// The replicas that stay on the old release until `finalize`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub standbys: Vec<String>,
    /// Whether a plan without standbys could have them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub allows_standby: bool,
    /// Notes about components that the upgrade doesn't cover, such as Sentinels on separate hosts.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// The upgrades that preceded the reported one, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<EarlierUpgrade>,
    /// The checks of a plan that don't pass: those of the node that made it, and those of all routes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<PlannedCheck>,
    /// What depends on the servers: as predicted in a plan, and as probed in a report.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<Route>,
    /// The types of the newest lines of a report's journal, newest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub journal_types: Vec<LineType>,
    /// What the reported rollback has done to the data, once it has finished.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data: Option<DataResult>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PlannedCheck {
    /// The node on which the check doesn't pass.
    pub node: String,
    /// The check's name, which is also its waiver.
    pub code: Option<CauseCode>,
    /// What the check has found.
    pub problem: String,
    /// Whether the check couldn't be made.
    pub unchecked: bool,
    /// Whether the request waives it.
    pub waived: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct EarlierUpgrade {
    /// The upgrade's number.
    pub id: u64,
    /// The release before the upgrade.
    pub from: String,
    /// Its target release.
    pub to: String,
    /// The phase in which it ended.
    pub phase: String,
    /// Why the upgrade failed or was rolled back.
    pub reason: Option<String>,
    /// When the upgrade started. Like `ended_at_ms`, it is absent once the corresponding journal line has been dropped.
    pub started_at_ms: Option<u64>,
    /// When it ended.
    pub ended_at_ms: Option<u64>,
}
