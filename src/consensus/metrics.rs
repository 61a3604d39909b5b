//! Metrics of the mesh. Their names and labels are stable.

use prometheus::{
    IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry, core::Collector, proto::MetricFamily,
};

/// Labels of `segue_mesh_proposals_total{outcome}`.
pub const OUTCOMES: [&str; 5] = ["agreed", "no-majority", "timed-out", "failed", "stopped"];
/// Labels of `segue_mesh_refusals_total{reason}`.
pub const REFUSALS: [&str; 7] =
    ["tls", "unknown-node", "wrong-name", "other-mesh", "storage", "too-large", "bad-request"];

#[derive(Clone)]
pub struct Metrics {
    registry: Registry,
    pub member: IntGauge,
    pub leader: IntGauge,
    pub term: IntGauge,
    pub applied: IntGauge,
    pub log_entries: IntGauge,
    pub members: IntGaugeVec,
    pub proposals: IntCounterVec,
    pub messages: IntCounter,
    pub message_bytes: IntCounter,
    pub leader_changes: IntCounter,
    pub refusals: IntCounterVec,
    pub call_failures: IntCounterVec,
    pub tls_renewals: IntCounterVec,
    pub certificate_expiry: IntGaugeVec,
}

impl Metrics {
    /// Creates and registers all metrics.
    ///
    /// # Errors
    /// Two metrics have the same name, which would be a bug in this file.
    pub fn new() -> Result<Self, prometheus::Error> {
        let counters = |name: &str, help: &str, label| IntCounterVec::new(Opts::new(name, help), &[label]);
        let metrics = Self {
            registry: Registry::new(),
            member: IntGauge::new(
                "segue_mesh_member",
                "1 while this sidecar takes part in the mesh; 0 if it can't, because its disk is full or its etcd is away",
            )?,
            leader: IntGauge::new("segue_mesh_leader", "1 while this sidecar leads the mesh")?,
            term: IntGauge::new(
                "segue_mesh_term",
                "Election term of the mesh's leader that this sidecar knows",
            )?,
            applied: IntGauge::new(
                "segue_mesh_applied_index",
                "Index of the last log entry that this sidecar has applied",
            )?,
            log_entries: IntGauge::new("segue_mesh_log_entries", "Entries of the log on disk")?,
            members: IntGaugeVec::new(
                Opts::new("segue_mesh_members", "Sidecars of the mesh, by whether they answered recently"),
                &["reachable"],
            )?,
            proposals: counters(
                "segue_mesh_proposals_total",
                "Proposals made on this sidecar, by outcome",
                "outcome",
            )?,
            messages: IntCounter::new(
                "segue_mesh_messages_total",
                "Requests of this sidecar to other sidecars or to etcd, and their answers",
            )?,
            message_bytes: IntCounter::new(
                "segue_mesh_message_bytes_total",
                "Bytes in the bodies of this sidecar's requests to other sidecars or to etcd, and of their answers",
            )?,
            leader_changes: IntCounter::new(
                "segue_mesh_leader_changes_total",
                "Changes of the mesh's leader since this sidecar started",
            )?,
            refusals: counters(
                "segue_mesh_refusals_total",
                "Refused requests and connections to the mesh, by reason",
                "reason",
            )?,
            call_failures: counters(
                "segue_mesh_call_failures_total",
                "Failed requests to other sidecars, by sidecar",
                "node",
            )?,
            tls_renewals: counters(
                "segue_mesh_tls_renewals_total",
                "Changed certificate files of [mesh], by outcome: loaded, or refused because they can't be used",
                "outcome",
            )?,
            certificate_expiry: IntGaugeVec::new(
                Opts::new(
                    "segue_mesh_certificate_expiry_timestamp_seconds",
                    "Time at which the certificates in a file of [mesh] expire, in seconds since the epoch",
                ),
                &["file"],
            )?,
        };
        metrics.collectors().into_iter().try_for_each(|collector| metrics.registry.register(collector))?;
        for outcome in OUTCOMES {
            metrics.proposals.with_label_values(&[outcome]);
        }
        for reason in REFUSALS {
            metrics.refusals.with_label_values(&[reason]);
        }
        for outcome in ["loaded", "refused"] {
            metrics.tls_renewals.with_label_values(&[outcome]);
        }
        Ok(metrics)
    }

    /// Returns the collectors of all mesh metrics, including those that have no samples yet.
    pub fn collectors(&self) -> Vec<Box<dyn Collector>> {
        vec![
            Box::new(self.member.clone()),
            Box::new(self.leader.clone()),
            Box::new(self.term.clone()),
            Box::new(self.applied.clone()),
            Box::new(self.log_entries.clone()),
            Box::new(self.members.clone()),
            Box::new(self.proposals.clone()),
            Box::new(self.messages.clone()),
            Box::new(self.message_bytes.clone()),
            Box::new(self.leader_changes.clone()),
            Box::new(self.refusals.clone()),
            Box::new(self.call_failures.clone()),
            Box::new(self.tls_renewals.clone()),
            Box::new(self.certificate_expiry.clone()),
        ]
    }

    /// Returns the config key of each certificate file in use, with its expiry time in seconds since the Unix epoch.
    pub fn certificate_ends(&self) -> Vec<(String, i64)> {
        let families = self.certificate_expiry.collect();
        let samples = families.iter().flat_map(MetricFamily::get_metric);
        samples
            .filter_map(|sample| {
                let file = sample.get_label().first()?.value().to_owned();
                Some((file, sample.get_gauge().get_value() as i64))
            })
            .collect()
    }

    pub(super) fn count_message(&self, bytes: usize) {
        self.messages.inc();
        self.message_bytes.inc_by(bytes as u64);
    }

    pub fn gather(&self) -> Vec<MetricFamily> {
        self.registry.gather()
    }
}
