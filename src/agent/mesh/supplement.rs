//! What a sidecar publishes beside its status report, which can't gain a field. Sidecars before 0.5 send none of it.

use std::net::IpAddr;

use segue_api::{routes::Port, settings::NodeSettings};
use segue_upgrade::steps::Timestamp;
use serde::{Deserialize, Serialize};

use super::report::NodeReport;

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Supplement {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host: Option<HostReport>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub settings: Option<NodeSettings>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock: Option<ClockReading>,
}

/// The sender's time on the clock of a running transaction.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockReading {
    pub transaction: u64,
    pub at: Timestamp,
}

#[derive(Serialize)]
pub struct Supplemented<'a> {
    #[serde(flatten)]
    pub report: &'a NodeReport,
    #[serde(flatten)]
    pub supplement: Supplement,
}

/// What only a node's own sidecar can see of its routes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostReport {
    pub addresses: Vec<IpAddr>,
    pub floating: Vec<IpAddr>,
    /// The services that stop with the server, and that are meant to run all the time.
    pub dependents: Vec<String>,
    /// The sidecar's links to the master.
    pub links: Vec<Port>,
    /// Number of clients that the sidecar carries. To its server, they look like clients on its own host.
    pub carried: usize,
    /// Number of floating addresses and services that didn't fit into the report.
    pub omitted: usize,
}
