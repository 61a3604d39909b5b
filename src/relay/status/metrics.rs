//! The relay's metrics. Their names and labels are stable.

use prometheus::{
    IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry, core::Collector, proto::MetricFamily,
};

use crate::link::admission::Limit;

/// Values of the label in `segue_links{verdict}`.
const VERDICTS: [&str; 5] = ["handshake", "same", "downshift", "rewrite", "client"];

#[derive(Clone)]
pub struct Metrics {
    registry: Registry,
    build: IntGaugeVec,
    pub links: IntGaugeVec,
    pub link_bytes: IntCounterVec,
    pub messages_translated: IntCounterVec,
    pub losses: IntCounterVec,
    pub shadow_messages: IntCounterVec,
    pub shadow_losses: IntCounterVec,
    pub shadow_ends: IntCounterVec,
    pub refusals: IntCounterVec,
    pub limit_hits: IntCounterVec,
    pub limits: IntGaugeVec,
    pub limits_used: IntGaugeVec,
    pub accept_failures: IntCounterVec,
    pub faults: IntCounterVec,
    pub dial_failures: IntCounterVec,
    pub master_link_moves: IntCounterVec,
    pub held_bytes: IntGauge,
    pub offset_shift_bytes: IntGaugeVec,
    pub own_offsets: IntGaugeVec,
    pub state_failures: IntCounterVec,
    pub translation_changes: IntCounterVec,
    pub translation_spoken: IntGaugeVec,
    pub config_reloads: IntCounterVec,
    pub tls_renewals: IntCounterVec,
    pub tls_certificate_expiry: IntGaugeVec,
}

impl Metrics {
    /// Creates and registers all metrics.
    ///
    /// # Errors
    /// Two metrics have the same name, which would be a bug in this file.
    pub fn new() -> Result<Self, prometheus::Error> {
        let registry = Registry::new();
        let build = gauges("segue_build_info", "1, with the version of this sidecar", &["version"])?;
        build.with_label_values(&[env!("CARGO_PKG_VERSION")]).set(1);
        let metrics = Self {
            build,
            links: gauges("segue_links", "Open links, by verdict; downshift stays 0", &["verdict"])?,
            link_bytes: counters(
                "segue_link_bytes_total",
                "Bytes read from links, by peer and by the end that sent them",
                &["peer", "from"],
            )?,
            messages_translated: counters(
                "segue_messages_translated_total",
                "Messages rewritten, by rule",
                &["rule"],
            )?,
            losses: counters(
                "segue_losses_total",
                "Content omitted because the receiving release can't represent it, by kind and grade \
                 (data: a user would miss it; bookkeeping: no command can show it)",
                &["kind", "grade"],
            )?,
            shadow_messages: counters(
                "segue_shadow_messages_total",
                "Messages that the mode shadow would have rewritten, by rule",
                &["rule"],
            )?,
            shadow_losses: counters(
                "segue_shadow_losses_total",
                "Content that the mode shadow would have omitted, by kind and grade",
                &["kind", "grade"],
            )?,
            shadow_ends: counters(
                "segue_shadow_ends_total",
                "Shadow translations that stopped, by the reason that would have closed a real one",
                &["reason"],
            )?,
            refusals: counters("segue_refusals_total", "Links refused, by reason", &["reason"])?,
            limit_hits: counters(
                "segue_limit_hits_total",
                "Number of times that a limit was reached, by its key in [limits]",
                &["limit"],
            )?,
            limits: gauges("segue_limit", "Value of a limit, by its key in [limits]", &["limit"])?,
            limits_used: gauges(
                "segue_limit_used",
                "Current use of a limit, by its key in [limits]",
                &["limit"],
            )?,
            accept_failures: counters(
                "segue_accept_failures_total",
                "Failures to accept a connection, by listening address",
                &["listen"],
            )?,
            faults: counters(
                "segue_faults_total",
                "Links closed because of malformed data, by kind",
                &["kind"],
            )?,
            dial_failures: counters(
                "segue_dial_failures_total",
                "Links closed because the server could not be reached, by peer",
                &["peer"],
            )?,
            master_link_moves: counters(
                "segue_master_link_connections_total",
                "Connections of links to the master at a change of master, by outcome: carried to the new one, or closed",
                &["outcome"],
            )?,
            held_bytes: IntGauge::new(
                "segue_held_bytes",
                "Memory that links use for bytes on their way to the other end",
            )?,
            offset_shift_bytes: gauges(
                "segue_offset_shift_bytes",
                "Bytes by which a replica's offset is ahead of its master's, by peer",
                &["peer"],
            )?,
            own_offsets: gauges(
                "segue_replica_own_offsets",
                "1 if a replica has its own replication ID, because its offset may differ, by peer",
                &["peer"],
            )?,
            state_failures: counters(
                "segue_state_failures_total",
                "State of links and of the translation that could not be written to state.dir, by step",
                &["step"],
            )?,
            translation_changes: counters(
                "segue_translation_changes_total",
                "Changes of the translation's mode or loss policy, by outcome",
                &["outcome"],
            )?,
            translation_spoken: gauges(
                "segue_translation_spoken",
                "1 for the release that an upgrade pins the links to, 0 if another mode takes precedence",
                &["release"],
            )?,
            config_reloads: counters(
                "segue_config_reloads_total",
                "Reloads of the config, by outcome",
                &["outcome"],
            )?,
            tls_renewals: counters(
                "segue_tls_renewals_total",
                "Changed certificate files of [tls], by outcome: loaded, or refused because they can't be used",
                &["outcome"],
            )?,
            tls_certificate_expiry: gauges(
                "segue_tls_certificate_expiry_timestamp_seconds",
                "Time at which the certificates in a file of [tls] expire, in Unix time, by the file's key: the first of \
                 the chain in certificate_file, the last CA in ca_file",
                &["file"],
            )?,
            registry,
        };
        metrics.collectors().into_iter().try_for_each(|collector| metrics.registry.register(collector))?;
        for limit in Limit::ALL {
            metrics.limit_hits.with_label_values(&[limit.key()]);
        }
        for outcome in ["changed", "refused"] {
            metrics.translation_changes.with_label_values(&[outcome]);
        }
        for outcome in ["carried", "closed"] {
            metrics.master_link_moves.with_label_values(&[outcome]);
        }
        for outcome in ["loaded", "refused"] {
            metrics.config_reloads.with_label_values(&[outcome]);
            metrics.tls_renewals.with_label_values(&[outcome]);
        }
        for step in ["save", "append", "forget", "spoken"] {
            metrics.state_failures.with_label_values(&[step]);
        }
        metrics.count_links([].into_iter());
        Ok(metrics)
    }

    /// Returns the collectors of all relay metrics, including those that have no samples yet.
    pub fn collectors(&self) -> Vec<Box<dyn Collector>> {
        vec![
            Box::new(self.build.clone()),
            Box::new(self.links.clone()),
            Box::new(self.link_bytes.clone()),
            Box::new(self.messages_translated.clone()),
            Box::new(self.losses.clone()),
            Box::new(self.shadow_messages.clone()),
            Box::new(self.shadow_losses.clone()),
            Box::new(self.shadow_ends.clone()),
            Box::new(self.refusals.clone()),
            Box::new(self.limit_hits.clone()),
            Box::new(self.limits.clone()),
            Box::new(self.limits_used.clone()),
            Box::new(self.accept_failures.clone()),
            Box::new(self.faults.clone()),
            Box::new(self.dial_failures.clone()),
            Box::new(self.master_link_moves.clone()),
            Box::new(self.held_bytes.clone()),
            Box::new(self.offset_shift_bytes.clone()),
            Box::new(self.own_offsets.clone()),
            Box::new(self.state_failures.clone()),
            Box::new(self.translation_changes.clone()),
            Box::new(self.translation_spoken.clone()),
            Box::new(self.config_reloads.clone()),
            Box::new(self.tls_renewals.clone()),
            Box::new(self.tls_certificate_expiry.clone()),
        ]
    }

    /// Sets the `segue_links` gauge from the verdicts of the currently open links.
    pub fn count_links<'a>(&self, verdicts: impl Iterator<Item = &'a str>) {
        for verdict in VERDICTS {
            self.links.with_label_values(&[verdict]).set(0);
        }
        for verdict in verdicts {
            self.links.with_label_values(&[verdict]).inc();
        }
    }

    pub fn gather(&self) -> Vec<MetricFamily> {
        self.registry.gather()
    }
}

fn counters(name: &str, help: &str, labels: &[&str]) -> Result<IntCounterVec, prometheus::Error> {
    IntCounterVec::new(Opts::new(name, help), labels)
}

fn gauges(name: &str, help: &str, labels: &[&str]) -> Result<IntGaugeVec, prometheus::Error> {
    IntGaugeVec::new(Opts::new(name, help), labels)
}
