//! The status report that each sidecar publishes. Its JSON format must stay readable by sidecars of all releases.

use std::{collections::BTreeMap, time::Duration};

use segue_api::{
    report::Tally,
    upgrade::{LinkState, NodeProblem, RehearsalStatus},
};
use segue_consensus as consensus;
use segue_core::PeerName;
use segue_store::position::Position;
use serde::{Deserialize, Serialize};

/// Interval at which an unchanged report is republished while no transaction is running. It is long because etcd retains every
/// revision of a report.
pub const IDLE_PERIOD: Duration = Duration::from_secs(10);

/// Maximum age of a fresh report. Reports are sent every second, so a node with an older report is considered unreachable.
pub const REPORT_AGE_MAX: Duration = Duration::from_secs(5);

/// The status report that a sidecar sends to the leader, serialized as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// Version of the sidecar.
    pub sidecar: String,
    /// The status of the node's server, or `None` for a witness.
    pub store: Option<StoreReport>,
    /// ID of the transaction that `losses` refers to.
    pub transaction: u64,
    pub losses: u64,
    /// How many of the `losses` would take effect only in a rollback, because the upgraded nodes still have the content.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub rollback_only: u64,
    /// The node that this node's server replicates from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub follows: Option<PeerName>,
    /// Set for a while after the server was promoted to break a replication cycle.
    #[serde(default, skip_serializing_if = "is_false")]
    pub ended_circle: bool,
    /// Problems that this node's sidecar has detected locally, which other sidecars can't observe.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<NodeProblem>,
    /// Peers whose older servers are missing content that was dropped in translation.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lacking: Vec<PeerName>,
    /// The result of the last rehearsal on this node.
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
    /// The error from the latest poll, if the server didn't respond. In that case, `release` and the fields after it keep their
    /// values from an earlier poll.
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
    /// Replication lag behind the master, or `None` if the two offsets aren't comparable.
    pub behind_bytes: Option<u64>,
    /// The epoch of the latest failover in which a manager (such as Sentinel) promoted this server. See [`Manager::epoch`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub appointed: Option<u64>,
    /// Whether the server should not be promoted, because an operator has excluded it or its rules are missing.
    #[serde(default, skip_serializing_if = "is_false", rename = "reserve")]
    pub is_reserve: bool,
    /// Whether a manager process, such as a Sentinel, runs on the server's host.
    #[serde(default, skip_serializing_if = "is_false")]
    pub hosts_manager: bool,
}

impl StoreReport {
    #[must_use]
    pub fn position(&self) -> Position<'_> {
        Position::new(&self.replication_id, self.offset)
    }

    /// Returns whether the server is up and is either a master or a connected replica that lags by at most `lag_bytes_max` bytes.
    pub fn is_in_sync(&self, lag_bytes_max: u64) -> bool {
        let follows = self.link_up && self.behind_bytes.is_none_or(|behind| behind <= lag_bytes_max);
        self.error.is_none() && !self.loading && (self.is_master || follows)
    }
}

impl NodeReport {
    /// Returns whether this report differs from `before`. Offset changes are ignored unless they move the server into or out of
    /// sync.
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
    /// The replicas whose links go through this sidecar. The value is `true` if the link is being translated.
    pub replicas: BTreeMap<String, bool>,
    pub tally: Option<Tally>,
}

/// The key in [`Traffic::replicas`] for those that the sidecar can't identify.
pub(crate) const UNNAMED: &str = "";

/// Determines the state of a replica's link from the reports of both its own sidecar and its master's, since either one may relay
/// or translate the link.
pub(crate) fn link_state(replica: &str, own: &Traffic, of_source: Option<&Traffic>) -> LinkState {
    let translates = [Some(own), of_source]
        .into_iter()
        .flatten()
        .filter_map(|traffic| traffic.replicas.get(replica))
        .max();
    match (translates, of_source) {
        (Some(true), _) => LinkState::Translated,
        (Some(false), Some(_)) => LinkState::PassedThrough,
        (None, Some(source)) if !source.replicas.contains_key(UNNAMED) => LinkState::Bypassing,
        _ => LinkState::Unknown,
    }
}

/// A node's status report as received by the leader, together with its age.
pub struct ReceivedReport {
    pub node: PeerName,
    pub report: NodeReport,
    pub age: Duration,
    /// Whether the report is recent enough to rely on.
    pub is_fresh: bool,
}

impl ReceivedReport {
    /// Parses a raw report. Returns `None` if it can't be parsed, for example because it comes from an incompatible release.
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

    /// The JSON format must not change, because the leader may run an earlier release.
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

    /// Parses reports that sidecars of earlier releases wrote to etcd.
    #[test]
    fn recorded_reports_are_read() {
        for keys in [
            include_str!("../../../tests/compat/format-1/etcd.json"),
            include_str!("../../../tests/compat/format-5/etcd.json"),
            include_str!("../../../tests/compat/format-6/etcd.json"),
        ] {
            let keys: std::collections::BTreeMap<String, String> = serde_json::from_str(keys).unwrap();
            let reports: Vec<_> = keys.iter().filter(|(key, _)| key.contains("/nodes/")).collect();
            assert_eq!(reports.len(), 3);
            reports.into_iter().for_each(|(_, report)| assert_unchanged(report));
        }
    }

    #[test]
    fn a_link_bypasses_segue_only_if_both_sidecars_deny_it() {
        let traffic = |replicas: &[(&str, bool)]| Traffic {
            replicas: replicas.iter().map(|(name, translates)| ((*name).to_owned(), *translates)).collect(),
            ..Traffic::default()
        };
        let state = |own, source: Option<_>| link_state("n2", &traffic(own), source.map(traffic).as_ref());
        assert_eq!(state(&[("n2", false)], Some(&[("n2", true)])), LinkState::Translated);
        assert_eq!(state(&[], Some(&[("n2", false), ("n3", true)])), LinkState::PassedThrough);
        assert_eq!(state(&[], Some(&[("n3", true)])), LinkState::Bypassing);
        assert_eq!(
            [state(&[], Some(&[(UNNAMED, false)])), state(&[("n2", false)], None)],
            [LinkState::Unknown; 2]
        );
    }
}
