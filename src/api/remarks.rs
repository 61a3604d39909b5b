//! Fields that the plan and the report have gained in JSON after their Rust types were released.

use serde::{Deserialize, Serialize};

/// A released type, with the added fields beside its own.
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
    /// True if the master restarts in place, so that clients can't be served meanwhile.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub restarts_master: bool,
    /// The expected length of that, from the data size.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub downtime_ms: Option<u64>,
    /// What the upgrade leaves as it is.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// The upgrades before the one in a report, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<EarlierUpgrade>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct EarlierUpgrade {
    pub id: u64,
    pub from: String,
    pub to: String,
    pub phase: String,
    /// Why it failed or was rolled back.
    pub reason: Option<String>,
    /// Absent once the journal has dropped that line, as is the end.
    pub started_at_ms: Option<u64>,
    pub ended_at_ms: Option<u64>,
}
