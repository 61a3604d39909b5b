//! Detects a namesake: another sidecar that holds this node's key in etcd.
//!
//! If an earlier process of this sidecar was killed, it holds the key until its lease expires, but no longer writes to it. A
//! sidecar that keeps writing must belong to another cluster or node that was configured with the same names. In that case this
//! sidecar stays out of the cluster, because each of the two would otherwise upgrade the other's servers.

use std::time::Duration;

use serde_json::Value;
use tokio::time::Instant;

use super::messages::KeyValue;
use crate::ProposeError;

/// How long to wait after last seeing another live sidecar with this node's ID before taking over the node's key in etcd. This is
/// longer than a host reboot.
const FREE_TIME_MIN: Duration = Duration::from_secs(600);
/// Number of writes to this node's key that prove that another sidecar with the same ID is alive. A single write proves nothing,
/// because it may have been in flight when its process was killed.
const LIVING_WRITES: u32 = 2;

#[derive(Debug)]
pub(super) struct DuplicateId {
    /// The etcd revision at which the sidecar with the duplicate ID last wrote this node's key.
    revision: i64,
    /// Number of writes observed from the sidecar with the duplicate ID since it was first seen.
    writes: u32,
    seen_at: Instant,
    /// Address of the server that the sidecar with the duplicate ID manages, if it has reported one.
    store: Option<String>,
}

impl DuplicateId {
    /// Records that another sidecar with this node's ID has written `key`. `before` is the previous such observation, if any.
    pub fn seen(before: Option<Self>, key: &KeyValue, now: Instant) -> Self {
        let revision = key.mod_revision.0;
        let count = |before: Self| before.writes.saturating_add(u32::from(before.revision != revision));
        let report: Value = serde_json::from_slice(&key.value.0).unwrap_or_default();
        let store = report.pointer("/store/address").and_then(Value::as_str);
        Self { revision, writes: before.map_or(0, count), seen_at: now, store: store.map(str::to_owned) }
    }

    pub const fn lives(&self) -> bool {
        self.writes >= LIVING_WRITES
    }

    /// Returns whether this node's key is still reserved for the other sidecar with the same ID. If so, this sidecar must not
    /// take the key even if it is free.
    pub fn keeps_key(&self, now: Instant) -> bool {
        self.lives() && now.saturating_duration_since(self.seen_at) < FREE_TIME_MIN
    }

    /// Returns the error that explains why this sidecar is excluded and how to fix it.
    pub fn refusal(&self, key: &str) -> ProposeError {
        let store = self.store.as_ref().map(|store| format!(" with the server {store}")).unwrap_or_default();
        if self.lives() {
            ProposeError::Failed(format!(
                "another sidecar{store} has this node's key in etcd, {key}: give each cluster its own etcd_cluster and each node \
                 its own id, then restart this sidecar"
            ))
        } else {
            ProposeError::NoMajority(format!(
                "an earlier process of this sidecar, or another one{store}, still has this node's key in etcd, {key}"
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::messages::Int64Text, *};

    fn key(revision: i64) -> KeyValue {
        let report = r#"{"sidecar":"0.3.0","store":{"address":"10.0.0.1:6379"}}"#;
        KeyValue { value: report.to_owned().into(), mod_revision: Int64Text(revision), ..KeyValue::default() }
    }

    #[test]
    fn only_a_sidecar_that_goes_on_writing_keeps_the_key() {
        let (now, mut found) = (Instant::now(), None);
        for (revision, lives) in [(5, false), (5, false), (6, false), (6, false), (9, true)] {
            let namesake = DuplicateId::seen(found, &key(revision), now);
            assert_eq!((namesake.lives(), namesake.keeps_key(now)), (lives, lives), "{revision}");
            let refusal = namesake.refusal("/segue/lab/nodes/n1");
            assert_eq!(matches!(refusal, ProposeError::Failed(_)), lives, "{refusal}");
            let refusal = refusal.to_string();
            assert!(
                refusal.contains("10.0.0.1:6379") && refusal.contains("/segue/lab/nodes/n1"),
                "{refusal}"
            );
            found = Some(namesake);
        }
        assert!(!found.unwrap().keeps_key(now + FREE_TIME_MIN));
    }
}
