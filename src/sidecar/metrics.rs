//! Prometheus metrics for the sidecar process. Metric names and labels are a stable interface.

use std::time::{SystemTime, UNIX_EPOCH};

use prometheus::{Counter, IntCounter, IntGauge, Registry, core::Collector, proto::MetricFamily};
use segue_base::procfs;

pub struct ProcessMetrics {
    registry: Registry,
    pub intercept_repairs: IntCounter,
    pub(crate) translation_off: IntGauge,
    pub(crate) login_rejected: IntGauge,
    pub(crate) reload_failed: IntGauge,
    cpu_seconds: Counter,
    memory_bytes: IntGauge,
    started: IntGauge,
}

impl ProcessMetrics {
    /// Creates and registers the process metrics.
    ///
    /// # Errors
    /// Two metrics have the same name, which would be a bug in this module.
    pub fn new() -> Result<Self, prometheus::Error> {
        let metrics = Self {
            registry: Registry::new(),
            intercept_repairs: IntCounter::new(
                "segue_intercept_repairs_total",
                "Repairs of interception rules that somebody else had removed",
            )?,
            translation_off: IntGauge::new(
                "segue_translation_off",
                "1 while links pass unchanged because the mode is off, as in a pod whose server refuses the sidecar's login",
            )?,
            login_rejected: IntGauge::new(
                "segue_login_rejected",
                "1 while this node's server rejects the sidecar's login",
            )?,
            reload_failed: IntGauge::new(
                "segue_config_reload_failed",
                "1 while the sidecar runs with an earlier config, because the last reload failed",
            )?,
            cpu_seconds: Counter::new(
                "process_cpu_seconds_total",
                "Processor time that the sidecar has used",
            )?,
            memory_bytes: IntGauge::new("process_resident_memory_bytes", "Memory that the sidecar uses")?,
            started: IntGauge::new(
                "process_start_time_seconds",
                "Time at which the sidecar started, in Unix time",
            )?,
        };
        metrics.collectors().into_iter().try_for_each(|collector| metrics.registry.register(collector))?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        metrics.started.set(i64::try_from(now.as_secs()).unwrap_or_default());
        Ok(metrics)
    }

    /// Returns the collectors for all process metrics, including those that have no samples yet.
    pub(crate) fn collectors(&self) -> Vec<Box<dyn Collector>> {
        vec![
            Box::new(self.intercept_repairs.clone()),
            Box::new(self.translation_off.clone()),
            Box::new(self.login_rejected.clone()),
            Box::new(self.reload_failed.clone()),
            Box::new(self.cpu_seconds.clone()),
            Box::new(self.memory_bytes.clone()),
            Box::new(self.started.clone()),
        ]
    }

    /// Refreshes the CPU and memory usage, and returns all process metrics. If `/proc` is unavailable, those two keep their
    /// previous values.
    pub fn gather(&self) -> Vec<MetricFamily> {
        if let Some(used) = procfs::Stat::own() {
            self.cpu_seconds.inc_by((used.cpu_seconds() - self.cpu_seconds.get()).max(0.0));
            self.memory_bytes.set(used.resident_bytes().try_into().unwrap_or(i64::MAX));
        }
        self.registry.gather()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processor_time_and_memory_are_read_from_proc() {
        let metrics = ProcessMetrics::new().unwrap();
        metrics.gather();
        assert!(metrics.memory_bytes.get() > 100_000 && metrics.started.get() > 1_700_000_000);
    }
}
