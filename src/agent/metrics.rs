//! Prometheus metrics for the node's server and for the upgrade. Metric names and labels are a stable interface.

use parking_lot::Mutex;
use prometheus::{
    Gauge, HistogramOpts, HistogramVec, IntCounter, IntGauge, IntGaugeVec, Opts, Registry, core::Collector,
    proto::MetricFamily,
};
use segue_api::{assessment::Answer, health::Harm, standby::StandbyState};
use segue_core::PeerName;
use segue_store::driver::Manager;
use segue_upgrade::{
    health::holding_harm, plan::Command, standby, state::State, status::operator_commands, steps::Generation,
    strategy::OnFailure, transaction::Phase,
};

use crate::mesh::report::StoreReport;

/// Returns all values of the `state` label of `segue_store_state`.
pub fn store_states() -> impl Iterator<Item = &'static str> {
    StoreState::ALL.into_iter().map(StoreState::label)
}

/// The state of the node's server, exported as the `state` label of `segue_store_state`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StoreState {
    Master,
    /// A master that refuses writes.
    ReadOnly,
    /// A replica that is connected to its master.
    Secondary,
    /// A replica whose link to its master is down.
    Unlinked,
    /// The server is loading its data from disk or from its master.
    Loading,
    Down,
}

impl StoreState {
    const ALL: [Self; 6] =
        [Self::Master, Self::ReadOnly, Self::Secondary, Self::Unlinked, Self::Loading, Self::Down];

    const fn label(self) -> &'static str {
        match self {
            Self::Master => "master",
            Self::ReadOnly => "read-only",
            Self::Secondary => "secondary",
            Self::Unlinked => "unlinked",
            Self::Loading => "loading",
            Self::Down => "down",
        }
    }

    fn of(store: &StoreReport, refuses_writes: bool) -> Self {
        match store {
            StoreReport { error: Some(_), .. } => Self::Down,
            StoreReport { loading: true, .. } => Self::Loading,
            StoreReport { is_master: true, .. } if refuses_writes => Self::ReadOnly,
            StoreReport { is_master: true, .. } => Self::Master,
            StoreReport { link_up: true, .. } => Self::Secondary,
            _ => Self::Unlinked,
        }
    }
}

#[derive(Clone)]
pub struct Metrics {
    registry: Registry,
    store_state: IntGaugeVec,
    manager_disagrees: IntGaugeVec,
    pub(super) second_masters: IntCounter,
    pub(super) second_master_writes: IntCounter,
}

impl Metrics {
    /// Creates and registers the agent's metrics.
    ///
    /// # Errors
    /// Two metrics have the same name, which would be a bug in this module.
    pub fn new() -> Result<Self, prometheus::Error> {
        let metrics = Self {
            registry: Registry::new(),
            store_state: gauges(
                "segue_store_state",
                "1 for the state of the node's server, by shard in a cluster (read-only: a master that refuses writes; \
                 unlinked: a replica without its master)",
                &["state", "shard"],
            )?,
            manager_disagrees: gauges(
                "segue_store_manager_disagrees",
                "1 while a manager and the node's server disagree on whether the server \
                 is master, by the group's name",
                &["manager"],
            )?,
            second_masters: IntCounter::new(
                "segue_upgrade_second_masters_total",
                "Times that this node's server was demoted as a second master",
            )?,
            second_master_writes: IntCounter::new(
                "segue_upgrade_second_master_writes_total",
                "Write commands that such a server had executed since its start; they are lost if it was started as a master",
            )?,
        };
        metrics.collectors().into_iter().try_for_each(|collector| metrics.registry.register(collector))?;
        Ok(metrics)
    }

    /// Returns the collectors for all metrics that the agent's tasks update, including those that have no samples yet.
    pub fn collectors(&self) -> Vec<Box<dyn Collector>> {
        vec![
            Box::new(self.store_state.clone()),
            Box::new(self.manager_disagrees.clone()),
            Box::new(self.second_masters.clone()),
            Box::new(self.second_master_writes.clone()),
        ]
    }

    /// Updates the gauges that report the server's state and whether a failover manager, such as Sentinel, disagrees about its
    /// role.
    pub(super) fn observe_store(
        &self,
        store: &StoreReport,
        refuses_writes: bool,
        shard: Option<u32>,
        managers: &[Manager],
    ) {
        self.forget_store();
        let shard = shard.map_or_else(String::new, |shard| shard.to_string());
        let current = StoreState::of(store, refuses_writes);
        for state in StoreState::ALL {
            self.store_state.with_label_values(&[state.label(), &shard]).set((state == current).into());
        }
        // The role of a server that does not answer is unknown.
        if store.error.is_some() {
            return;
        }
        for manager in managers {
            let disagrees = manager.names_own_store != store.is_master;
            self.manager_disagrees.with_label_values(&[&manager.group]).set(disagrees.into());
        }
    }

    /// Clears the server's gauges when the agent stops monitoring it, so that they don't report stale values.
    pub(super) fn forget_store(&self) {
        self.store_state.reset();
        self.manager_disagrees.reset();
    }

    #[must_use]
    pub fn gather(&self) -> Vec<MetricFamily> {
        self.registry.gather()
    }
}

/// Histogram buckets for step durations, in seconds. The range is wide because a gate can pass instantly, while a replica may
/// need hours to load a large data set.
const STEP_SECONDS: [f64; 11] = [0.1, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0, 60.0, 300.0, 1800.0, 7200.0];

pub struct UpgradeMetrics {
    registry: Registry,
    transaction: IntGaugeVec,
    paused: IntGauge,
    generation: IntGaugeVec,
    rollback_automatic: IntGauge,
    rollback_losses: IntGauge,
    rollback_possible: IntGaugeVec,
    interruption: Gauge,
    broken_routes: IntGauge,
    harm: IntGaugeVec,
    lost_writes: IntGauge,
    standby_ready: IntGaugeVec,
    step_seconds: HistogramVec,
    /// Sequence number of the latest step recorded in the histogram, or `None` before the first scrape.
    counted: Mutex<Option<u64>>,
}

impl UpgradeMetrics {
    /// Creates and registers the upgrade metrics.
    ///
    /// # Errors
    /// Two metrics have the same name, which would be a bug in this module.
    pub fn new() -> Result<Self, prometheus::Error> {
        let steps = HistogramOpts::new(
            "segue_upgrade_step_seconds",
            "Duration of the node's steps, from when they were requested",
        );
        let metrics = Self {
            registry: Registry::new(),
            transaction: gauges(
                "segue_upgrade_transaction",
                "1 for the phase of the newest upgrade",
                &["phase"],
            )?,
            paused: IntGauge::new("segue_upgrade_paused", "1 while the upgrade is paused")?,
            generation: gauges(
                "segue_upgrade_node_generation",
                "1 if the node is known to run the new release, 0 if it runs the old one",
                &["node"],
            )?,
            rollback_automatic: IntGauge::new(
                "segue_upgrade_rollback_automatic",
                "1 during a rollback that on_failure has started, rather than an operator",
            )?,
            rollback_losses: IntGauge::new(
                "segue_upgrade_rollback_losses",
                "How often upgraded nodes have exchanged content that a rollback of the running upgrade would lose",
            )?,
            rollback_possible: gauges(
                "segue_upgrade_rollback_possible",
                "1 for the answer to whether the upgraded nodes can be rolled back without harm: yes, no or unknown",
                &["answer"],
            )?,
            interruption: Gauge::new(
                "segue_upgrade_interruption_seconds",
                "The longest time without a write on any route in the newest upgrade",
            )?,
            broken_routes: IntGauge::new(
                "segue_upgrade_broken_routes",
                "Routes of applications that worked earlier in the running upgrade, and now fail",
            )?,
            harm: gauges(
                "segue_upgrade_harm",
                "Findings that hold the running upgrade, by cause: server-crashed or commands-failing",
                &["cause"],
            )?,
            lost_writes: IntGauge::new(
                "segue_upgrade_probe_lost_writes",
                "Acknowledged writes of the probes that have disappeared in the newest upgrade",
            )?,
            standby_ready: gauges(
                "segue_upgrade_standby_ready",
                "1 for a standby that is in sync and fit for promotion, 0 for one that isn't or has been given up",
                &["node"],
            )?,
            step_seconds: HistogramVec::new(steps.buckets(STEP_SECONDS.into()), &["step"])?,
            counted: Mutex::default(),
        };
        metrics.collectors().into_iter().try_for_each(|collector| metrics.registry.register(collector))?;
        for phase in Phase::LABELS {
            metrics.transaction.with_label_values(&[phase]);
        }
        Ok(metrics)
    }

    /// Returns the collectors for all metrics derived from the agreed state, including those that have no samples yet.
    pub fn collectors(&self) -> Vec<Box<dyn Collector>> {
        vec![
            Box::new(self.transaction.clone()),
            Box::new(self.paused.clone()),
            Box::new(self.generation.clone()),
            Box::new(self.rollback_automatic.clone()),
            Box::new(self.rollback_losses.clone()),
            Box::new(self.rollback_possible.clone()),
            Box::new(self.interruption.clone()),
            Box::new(self.broken_routes.clone()),
            Box::new(self.harm.clone()),
            Box::new(self.lost_writes.clone()),
            Box::new(self.standby_ready.clone()),
            Box::new(self.step_seconds.clone()),
        ]
    }

    /// Updates the metrics from `node`'s copy of the agreed state, and returns them.
    #[must_use]
    pub fn gather(&self, node: &PeerName, state: &State) -> Vec<MetricFamily> {
        let phase = state.transaction.as_ref().map(|transaction| transaction.phase.label());
        for label in Phase::LABELS {
            self.transaction.with_label_values(&[label]).set((phase == Some(label)).into());
        }
        self.paused.set(state.running().is_some_and(|transaction| transaction.paused.is_some()).into());
        self.rollback_automatic.set(rolls_back_unasked(state).into());
        let would_be_lost =
            state.running().map_or(0, |running| running.topology.rollback_only.values().sum());
        self.rollback_losses.set(i64::try_from(would_be_lost).unwrap_or(i64::MAX));
        let assessment = state.running().and_then(|running| running.assess_rollback());
        let answer = assessment.as_ref().map(|assessment| assessment.answer);
        for each in Answer::ALL {
            self.rollback_possible.with_label_values(&[each.label()]).set((answer == Some(each)).into());
        }
        self.standby_ready.reset();
        for standby in
            state.running().into_iter().flat_map(|running| standby::status(running, assessment.as_ref()))
        {
            let is_ready = standby.state == StandbyState::Ready;
            self.standby_ready.with_label_values(&[&standby.node]).set(is_ready.into());
        }
        self.observe_routes(state);
        for code in Harm::CODES {
            let found = state.running().into_iter().flat_map(holding_harm).filter(|harm| harm.code() == code);
            self.harm.with_label_values(&[code.label()]).set(found.count().try_into().unwrap_or(i64::MAX));
        }
        self.generation.reset();
        for (name, node) in state.transaction.iter().flat_map(|transaction| &transaction.nodes) {
            self.generation.with_label_values(&[name]).set((node.generation == Generation::New).into());
        }
        self.count_steps(node, state);
        self.registry.gather()
    }

    fn observe_routes(&self, state: &State) {
        let newest = state.transaction.as_ref();
        self.interruption
            .set(newest.and_then(|newest| newest.interruption_ms()).unwrap_or_default() as f64 / 1000.0);
        let broken = state.running().map_or(0, |running| running.broken_routes().count());
        self.broken_routes.set(broken.try_into().unwrap_or(i64::MAX));
        let lost = newest.and_then(|newest| newest.facts()).map_or(0, |facts| facts.lost_probe_writes());
        self.lost_writes.set(lost.try_into().unwrap_or(i64::MAX));
    }

    /// Records the durations of the steps that `node` has completed since the last scrape. The first scrape records none, because
    /// a previous process may already have reported them.
    fn count_steps(&self, node: &PeerName, state: &State) {
        let mut counted = self.counted.lock();
        let newest = state.steps.back().map_or(0, |step| step.number);
        let last = counted.replace(newest).unwrap_or(newest);
        for step in state.steps.iter().filter(|step| step.number > last && step.node == *node) {
            let took_s = f64::from(u32::try_from(step.took_ms).unwrap_or(u32::MAX)) / 1000.0;
            self.step_seconds.with_label_values(&[&step.label]).observe(took_s);
        }
    }
}

fn gauges(name: &str, help: &str, labels: &[&str]) -> Result<IntGaugeVec, prometheus::Error> {
    IntGaugeVec::new(Opts::new(name, help), labels)
}

/// Returns whether `on_failure` has started a rollback, and no operator has requested it since.
fn rolls_back_unasked(state: &State) -> bool {
    let Some(running) = state.running() else { return false };
    let requests = [false, true].map(|accept_losses| Command::Rollback { accept_losses }.label());
    matches!(running.phase, Phase::RollingBack { .. })
        && running.strategy.on_failure == OnFailure::Rollback
        && running.facts().is_none_or(|facts| facts.consent.is_none())
        && operator_commands(state).last().is_none_or(|(_, _, command)| !requests.contains(&command))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn samples(metrics: &Metrics) -> Vec<String> {
        let text = prometheus::TextEncoder::new().encode_to_string(&metrics.gather()).unwrap();
        let set = text.lines().filter(|line| line.starts_with("segue_store_") && line.ends_with(" 1"));
        set.map(str::to_owned).collect()
    }

    #[test]
    fn a_store_has_one_state() {
        let metrics = Metrics::new().unwrap();
        let master = StoreReport { is_master: true, ..StoreReport::default() };
        let state = |store: &StoreReport, refuses_writes, shard| {
            metrics.observe_store(store, refuses_writes, shard, &[]);
            samples(&metrics)
        };
        let expected = |state: &str, shard: &str| {
            vec![format!("segue_store_state{{shard=\"{shard}\",state=\"{state}\"}} 1")]
        };
        assert_eq!(state(&master, false, Some(2)), expected("master", "2"));
        assert_eq!(state(&master, true, None), expected("read-only", ""));
        assert_eq!(
            state(&StoreReport { loading: true, ..master.clone() }, false, None),
            expected("loading", "")
        );
        let refused = StoreReport { error: Some("refused".to_owned()), ..master };
        assert_eq!(state(&refused, false, None), expected("down", ""));
        assert_eq!(state(&StoreReport::default(), false, None), expected("unlinked", ""));
        let linked = StoreReport { link_up: true, ..StoreReport::default() };
        assert_eq!(state(&linked, false, None), expected("secondary", ""));
        metrics.forget_store();
        assert!(!metrics.gather().iter().any(|family| family.name() == "segue_store_state"));
    }

    #[test]
    fn a_manager_disagrees_while_it_sees_the_store_in_another_role() {
        let metrics = Metrics::new().unwrap();
        let manager = |group: &str, names_own_store| Manager {
            group: group.to_owned(),
            description: String::new(),
            master: "10.0.0.1:6379".parse().unwrap(),
            epoch: 1,
            names_own_store,
        };
        let managers = [manager("cache", true), manager("queue", false)];
        let disagreeing = |store: &StoreReport| {
            metrics.observe_store(store, false, None, &managers);
            samples(&metrics).into_iter().filter(|sample| sample.contains("manager")).collect::<Vec<_>>()
        };
        let master = StoreReport { is_master: true, ..StoreReport::default() };
        assert_eq!(disagreeing(&master), ["segue_store_manager_disagrees{manager=\"queue\"} 1"]);
        assert_eq!(
            disagreeing(&StoreReport::default()),
            ["segue_store_manager_disagrees{manager=\"cache\"} 1"]
        );
        let refused = StoreReport { error: Some("refused".to_owned()), ..master };
        assert!(disagreeing(&refused).is_empty());
    }
}
