//! How much traffic a sidecar's list of losses is based on.

use serde::{Deserialize, Serialize};

use crate::{LossCount, LossesStatus};

/// Response of `GET /v1/losses`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ObservedLosses {
    #[serde(flatten)]
    pub losses: LossesStatus,
    /// The replication that has passed the sidecar. Absent from sidecars before 0.7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen: Option<TrafficSeen>,
    /// The part of it that a shadow has examined. Absent unless a shadow is set, or was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shadow_seen: Option<TrafficSeen>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TrafficSeen {
    /// Number of replication links that are open now.
    pub links: u64,
    /// Number of bytes that masters have sent since the sidecar started.
    pub bytes: u64,
    /// The losses in content that this node's server has received unchanged. The master's sidecar may have counted them too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub received: Vec<LossCount>,
}
