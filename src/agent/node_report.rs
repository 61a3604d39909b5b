//! The status report that each sidecar publishes, and its JSON form, which sidecars of all releases read.

use std::{collections::BTreeMap, time::Duration};

use segue_api::{
    report::Tally,
    upgrade::{NodeProblem, RehearsalStatus},
};
use segue_consensus as consensus;
use segue_core::PeerName;
use segue_store::position::Position;
use serde::{Deserialize, Serialize};

/// Time after which a report is repeated although nothing has changed and no transaction runs. It is long, because an etcd
/// keeps every report.
pub const IDLE_PERIOD: Duration = Duration::from_secs(10);

/// Largest age of a fresh report. Reports come every second, so a node whose report is older counts as unreachable.
pub const REPORT_AGE_MAX: Duration = Duration::from_secs(5);

/// The status report that a sidecar sends to the leader, in JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// Version of the sidecar.
    pub sidecar: String,
    /// `None` for a witness.
    pub store: Option<StoreReport>,
    /// Transaction since whose beginning `losses` are counted.
    pub transaction: u64,
    pub losses: u64,
    /// The part of `losses` that only a rollback causes, because upgraded nodes have the content.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub rollback_only: u64,
    /// Node that the server replicates from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub follows: Option<PeerName>,
    /// True for a while after the server has become master because the servers had followed each other.
    #[serde(default, skip_serializing_if = "is_false")]
    pub ended_circle: bool,
    /// Problems that only this sidecar can see.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<NodeProblem>,
    /// Peers on whose links content was omitted for an older server.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lacking: Vec<PeerName>,
    /// The last rehearsal on this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rehearsal: Option<RehearsalStatus>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traffic: Option<Traffic>,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

fn is_false(flag: &bool) -> bool {
    !flag
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreReport {
    /// Address at which clients reach the server.
    pub address: String,
    pub number: Option<u32>,
    /// Reason why the server didn't answer. All fields from `release` on are older then.
    #[serde(rename = "silent")]
    pub error: Option<String>,
    pub release: Option<String>,
    #[serde(rename = "master")]
    pub is_master: bool,
    #[serde(rename = "linked")]
    pub link_up: bool,
    pub loading: bool,
    pub offset: u64,
    #[serde(rename = "history")]
    pub replication_id: String,
    /// Distance to the master's offset, if the two can be compared.
    pub behind_bytes: Option<u64>,
    /// The newest decision by which a manager has made this server master; see [`Manager::epoch`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub appointed: Option<u64>,
    /// True if operators have excluded the server from becoming master.
    #[serde(default, skip_serializing_if = "is_false", rename = "reserve")]
    pub is_reserve: bool,
    /// True if a part of a manager runs on the server's host.
    #[serde(default, skip_serializing_if = "is_false")]
    pub hosts_manager: bool,
}

impl StoreReport {
    #[must_use]
    pub fn position(&self) -> Position<'_> {
        Position::new(&self.replication_id, self.offset)
    }

    /// Returns whether the server has everything that its master has, except for at most `lag_bytes_max` bytes.
    pub fn is_in_sync(&self, lag_bytes_max: u64) -> bool {
        let follows = self.link_up && self.behind_bytes.is_none_or(|behind| behind <= lag_bytes_max);
        self.error.is_none() && !self.loading && (self.is_master || follows)
    }
}

impl NodeReport {
    /// Returns whether the server got in or out of sync since `before`, or anything but its offsets has changed.
    pub fn differs_from(&self, before: &Self, lag_bytes_max: u64) -> bool {
        let is_in_sync = |report: &Self| report.store.as_ref().map(|store| store.is_in_sync(lag_bytes_max));
        let without_offsets = |report: &Self| {
            let store = report.store.as_ref().map(|store| StoreReport {
                offset: 0,
                behind_bytes: None,
                ..store.clone()
            });
            let traffic = report.traffic.clone().map(|traffic| Traffic { at_ms: 0, ..traffic });
            Self { store, traffic, ..report.clone() }
        };
        is_in_sync(self) != is_in_sync(before) || without_offsets(self) != without_offsets(before)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    pub at_ms: u64,
    /// The replicas whose links pass this sidecar, each with `true` if it translates.
    pub replicas: BTreeMap<String, bool>,
    pub tally: Option<Tally>,
}

/// A node's report as the leader has received it.
pub struct ReceivedReport {
    pub node: PeerName,
    pub report: NodeReport,
    pub age: Duration,
    /// True if the report is new enough to rely on.
    pub is_fresh: bool,
}

impl ReceivedReport {
    /// Parses a report. Returns `None` if it can't be read, as one of another release.
    pub fn parse(raw: &consensus::RawReport, age_max: Duration) -> Option<Self> {
        let report = serde_json::from_slice(&raw.body).ok()?;
        Some(Self { node: raw.node.clone(), report, age: raw.age, is_fresh: raw.age <= age_max })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_offsets_alone_are_no_difference() {
        let store = StoreReport { link_up: true, offset: 1, behind_bytes: Some(0), ..StoreReport::default() };
        let before = NodeReport { store: Some(store.clone()), ..NodeReport::default() };
        let differs =
            |store| NodeReport { store: Some(store), ..NodeReport::default() }.differs_from(&before, 100);
        assert!(!differs(StoreReport { offset: 9, behind_bytes: Some(100), ..store.clone() }));
        assert!(differs(StoreReport { behind_bytes: Some(101), ..store.clone() }));
        assert!(differs(StoreReport { link_up: false, ..store.clone() }));
        assert!(differs(StoreReport { error: Some("refused".to_owned()), ..store }));
        assert!(NodeReport { losses: 1, ..before.clone() }.differs_from(&before, 100));
    }

    /// The leader may run an earlier release.
    #[test]
    fn a_report_keeps_the_form_of_format_1() {
        for sent in [
            r#"{"sidecar":"0.1.0","store":{"address":"127.0.0.1:6379","number":2,"silent":"refused","release":"redis-6.0.16","master":false,"linked":true,"loading":false,"offset":4096,"history":"5f1c","behind_bytes":7},"transaction":1,"losses":22}"#,
            r#"{"sidecar":"0.1.0","store":null,"transaction":0,"losses":0}"#,
            r#"{"sidecar":"0.2.0","store":null,"transaction":1,"losses":3,"rollback_only":1}"#,
            r#"{"sidecar":"0.3.0","store":{"address":"127.0.0.1:6379","number":null,"silent":null,"release":"redis-8.0","master":true,"linked":false,"loading":false,"offset":9,"history":"5f1c","behind_bytes":null,"appointed":4,"reserve":true,"hosts_manager":true},"transaction":1,"losses":0,"follows":"n2","ended_circle":true,"problems":[{"reason":"loss","peer":"n3","detail":"refused"}]}"#,
            r#"{"sidecar":"0.3.0","store":null,"transaction":0,"losses":3,"lacking":["n2"],"rehearsal":{"at_ms":1,"release":"redis-6.0","keys":10,"differences":0,"losses":7}}"#,
        ] {
            assert_unchanged(sent);
        }
    }

    fn assert_unchanged(sent: &str) {
        let report: NodeReport = serde_json::from_str(sent).unwrap();
        assert_eq!(serde_json::to_string(&report).unwrap(), sent);
    }

    /// Reports of earlier releases, as their sidecars left them in an etcd.
    #[test]
    fn recorded_reports_are_read() {
        for keys in [
            include_str!("../../tests/compat/format-1/etcd.json"),
            include_str!("../../tests/compat/format-5/etcd.json"),
            include_str!("../../tests/compat/format-6/etcd.json"),
        ] {
            let keys: std::collections::BTreeMap<String, String> = serde_json::from_str(keys).unwrap();
            let reports: Vec<_> = keys.iter().filter(|(key, _)| key.contains("/nodes/")).collect();
            assert_eq!(reports.len(), 3);
            reports.into_iter().for_each(|(_, report)| assert_unchanged(report));
        }
    }
}
