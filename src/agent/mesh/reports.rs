//! The latest reports of all nodes.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use segue_api::cause_code::CauseCode;
use segue_core::PeerName;
use segue_store::cause::Cause;

use super::{
    Mesh,
    report::{IDLE_PERIOD, NodeReport, REPORT_AGE_MAX, ReceivedReport},
    supplement::Supplement,
};

/// Maximum age of a fresh report while no transaction is running. Sidecars report less often then, unless something changes.
const IDLE_REPORT_AGE_MAX: Duration = IDLE_PERIOD.saturating_add(REPORT_AGE_MAX);

impl Mesh {
    /// Returns each node's latest report. `age_max` gives the maximum age at which a node's report counts as fresh.
    pub fn reports(&self, age_max: impl Fn(&PeerName) -> Duration) -> Vec<ReceivedReport> {
        let reports = self.consensus.reports();
        reports.iter().filter_map(|raw| ReceivedReport::parse(raw, age_max(&raw.node))).collect()
    }

    /// Returns each node's latest report, using the longer freshness limit that applies while no transaction is running.
    pub fn idle_reports(&self) -> Vec<ReceivedReport> {
        self.lenient_reports(|_| true)
    }

    /// Returns each node's latest report, using the longer freshness limit for the connected nodes that `may_be_idle`.
    pub fn lenient_reports(&self, may_be_idle: impl Fn(&PeerName) -> bool) -> Vec<ReceivedReport> {
        let status = self.status();
        let connected: BTreeSet<_> =
            status.members.iter().filter(|member| member.reachable).map(|member| &member.name).collect();
        self.reports(|node| {
            if connected.contains(node) && may_be_idle(node) { IDLE_REPORT_AGE_MAX } else { REPORT_AGE_MAX }
        })
    }

    /// Returns another node's latest report, if there is one.
    pub async fn report_of(&self, node: &PeerName) -> Result<Option<NodeReport>, Cause> {
        if !self.consensus.fetch_reports(Some(node)).await {
            return Err(Cause::Coded(
                CauseCode::AWAITING_MESH,
                format!("the report of {node} can't be read from etcd"),
            ));
        }
        let received = self.idle_reports().into_iter().find(|received| received.node == *node);
        Ok(received.map(|received| received.report))
    }

    pub fn supplements(&self) -> BTreeMap<PeerName, Supplement> {
        let reports = self.consensus.reports().into_iter();
        reports.filter_map(|raw| Some((raw.node, serde_json::from_slice(&raw.body).ok()?))).collect()
    }
}
