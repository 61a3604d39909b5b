//! An operator's upgrade request, which is the body of `POST /v1/upgrade/plan` and `POST /v1/upgrade/start`.

use std::time::Duration;

use segue_core::{PeerName, Release};
use serde::{Deserialize, Serialize};

use super::{
    compat::{Feature, FormatRules},
    plan::Rejected,
    state::{Entry, State},
    steps::Timestamp,
    strategy::{ATTEMPTS_MAX, BATCH_MAX, Finalize, OnFailure, Order, UpgradeStrategy},
    topology::Topology,
    transaction::Transaction,
};
use crate::plan::{observed::Observed, options::Options};

/// An upgrade request before validation. Omitted values are taken from `[upgrade]` in the config, or from the nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a JSON object")]
pub struct UpgradeRequest {
    /// The target release.
    pub to: String,
    /// The present release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The author to record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub who: Option<String>,
    /// Allows a target release that this version of Segue doesn't recognize.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// Settings that override `[upgrade]` for this upgrade.
    #[serde(default, skip_serializing_if = "StrategyOverride::is_empty")]
    pub rules: StrategyOverride,
}

/// Per-request overrides for the configured [`UpgradeStrategy`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "a JSON object")]
pub struct StrategyOverride {
    /// Whether replicas or the master go first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub order: Option<Order>,
    /// Nodes to upgrade before all others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first: Option<Vec<PeerName>>,
    /// Number of nodes to upgrade at once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub batch: Option<usize>,
    /// Number of nodes to upgrade before the first soak.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub canary: Option<usize>,
    /// The wait after those nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub canary_soak_ms: Option<u64>,
    /// Whether to pause before the master is touched.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hold_before_master: Option<bool>,
    /// The wait after the last node, before the upgrade can be finalized.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub soak_ms: Option<u64>,
    /// When the upgrade is finalized.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub finalize: Option<FinalizeOverride>,
    /// What happens after a node has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_failure: Option<OnFailure>,
    /// Number of attempts at each step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attempts_max: Option<u32>,
    /// The timeout of a step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub step_time_max_ms: Option<u64>,
    /// The timeout of a gate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gate_time_max_ms: Option<u64>,
    /// Whether the master role returns to its original node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub return_master: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FinalizeOverride {
    /// The upgrade waits until the operator finalizes it.
    Manual,
    /// It is finalized automatically after this delay.
    AfterMs(u64),
}

/// The reason why an upgrade request was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    #[error("{0} is not the name of a release; a release is named like redis-8.0")]
    NoRelease(String),
    #[error(
        "the nodes run different releases ({0}), and an upgrade can start only from two, of which --to is one: bring them to \
         one release first"
    )]
    ManyReleases(String),
    #[error("no node has reported its release yet; set it with --from")]
    NoneKnown,
    #[error("all nodes run {0} already")]
    Already(Release),
    #[error("{0}")]
    Rule(String),
    /// Another upgrade is still running, or a sidecar is too old.
    #[error("{0}")]
    Runs(String),
    #[error("{0}")]
    Rejected(#[from] Rejected),
}

/// An upgrade request that has been validated against the cluster's current state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValidatedRequest {
    pub from: Release,
    pub to: Release,
    pub strategy: UpgradeStrategy,
    pub topology: Topology,
}

impl UpgradeRequest {
    /// Validates the request against the agreed state and the topology, and fills in omitted values from the configured strategy.
    ///
    /// # Errors
    /// Returns a [`RequestError`] if the request is invalid or can't be run right now.
    pub fn validate(
        &self,
        state: &State,
        configured: UpgradeStrategy,
        topology: Topology,
    ) -> Result<ValidatedRequest, RequestError> {
        let to = release(&self.to)?;
        // Checked before the nodes, because they may run the requested release before the transaction is over.
        if let Some(running) = state.running() {
            return Err(RequestError::Runs(running.runs_already()));
        }
        let registered = topology.members.keys().filter_map(|name| state.nodes.get(name)?.release.as_ref());
        let running = registered.map(|name| release(name)).collect::<Result<Vec<_>, _>>()?;
        let from = match &self.from {
            Some(from) => release(from)?,
            None => source_release(&running, &to)?,
        };
        let is_upgraded = |release: &Release| release.belongs_to(&to);
        if from == to || from.short() != to && !running.is_empty() && running.iter().all(is_upgraded) {
            return Err(RequestError::Already(to));
        }
        let members = topology.members.keys().cloned().collect();
        let is_mixed = from.short() != to.short() && running.iter().any(is_upgraded);
        if let Some(node) = FormatRules::first_with(Feature::ObservedReleases)
            .first_too_old(state, &members)
            .filter(|_| is_mixed)
        {
            return Err(RequestError::Runs(format!(
                "some nodes run {to} already, and the sidecar of {node} is too old to start from there: install this release of \
                 Segue on all nodes first"
            )));
        }
        let strategy = self.rules.apply(configured, &topology)?;
        Ok(ValidatedRequest { from, to, strategy, topology })
    }
}

impl ValidatedRequest {
    /// Builds the transaction that this request would start, without proposing it.
    ///
    /// # Errors
    /// Returns [`RequestError::Rejected`] if the topology doesn't allow an upgrade.
    pub fn begin(&self, now: Timestamp) -> Result<Transaction, RequestError> {
        self.begin_with(None, now)
    }

    /// Like [`Self::begin`], but with transaction options.
    ///
    /// # Errors
    /// Returns [`RequestError::Rejected`] if the topology doesn't allow an upgrade.
    pub fn begin_with(
        &self,
        options: Option<Box<Options>>,
        now: Timestamp,
    ) -> Result<Transaction, RequestError> {
        self.begin_in(&State::default(), options, now)
    }

    /// Like [`Self::begin_with`], but takes into account the releases that the nodes have registered in `state`.
    ///
    /// # Errors
    /// Returns [`RequestError::Rejected`] if the topology doesn't allow an upgrade.
    #[doc(hidden)]
    pub fn begin_in(
        &self,
        state: &State,
        options: Option<Box<Options>>,
        now: Timestamp,
    ) -> Result<Transaction, RequestError> {
        let Self { from, to, strategy, topology } = self.clone();
        let observed = (!state.nodes.is_empty())
            .then(|| Box::new(Observed::at_start(&state.nodes, (&from, &to), &topology)));
        Ok(Transaction::begin_with(0, (from, to), strategy, topology, (options, observed), now)?.0)
    }

    /// Converts the request into the log entry that starts the transaction.
    #[must_use]
    pub fn entry(self, who: String, at: Timestamp) -> Entry {
        let Self { from, to, strategy, topology } = self;
        Entry::Start { at, who, from, to, strategy, topology }
    }
}

impl StrategyOverride {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Applies these overrides to the `configured` strategy, and validates the result.
    fn apply(
        &self,
        configured: UpgradeStrategy,
        topology: &Topology,
    ) -> Result<UpgradeStrategy, RequestError> {
        let time = |ms: Option<u64>, default| ms.map_or(default, Duration::from_millis);
        let strategy = UpgradeStrategy {
            order: self.order.unwrap_or(configured.order),
            first: self.first.clone().unwrap_or(configured.first),
            batch: self.batch.unwrap_or(configured.batch),
            canary: self.canary.unwrap_or(configured.canary),
            canary_soak: time(self.canary_soak_ms, configured.canary_soak),
            hold_before_master: self.hold_before_master.unwrap_or(configured.hold_before_master),
            soak: time(self.soak_ms, configured.soak),
            finalize: match self.finalize {
                None => configured.finalize,
                Some(FinalizeOverride::Manual) => Finalize::Manual,
                Some(FinalizeOverride::AfterMs(wait)) => Finalize::After(Duration::from_millis(wait)),
            },
            on_failure: self.on_failure.unwrap_or(configured.on_failure),
            attempts_max: self.attempts_max.unwrap_or(configured.attempts_max),
            step_time_max: time(self.step_time_max_ms, configured.step_time_max),
            gate_time_max: time(self.gate_time_max_ms, configured.gate_time_max),
            master_restart: configured.master_restart,
        };
        if !(1..=BATCH_MAX).contains(&strategy.batch) {
            return Err(RequestError::Rule(format!("batch must be 1 to {BATCH_MAX}")));
        }
        if !(1..=ATTEMPTS_MAX).contains(&strategy.attempts_max) {
            return Err(RequestError::Rule(format!("attempts_max must be 1 to {ATTEMPTS_MAX}")));
        }
        if let Some(unknown) = strategy.first.iter().find(|name| !topology.members.contains_key(*name)) {
            return Err(RequestError::Rule(format!(
                "first names {unknown}, which is not a node with a server"
            )));
        }
        Ok(strategy)
    }
}

fn release(name: &str) -> Result<Release, RequestError> {
    name.parse().map_err(|_| RequestError::NoRelease(name.to_owned()))
}

/// Determines the release to upgrade from, which is the one that all nodes run apart from those already on `to`.
///
/// # Errors
/// There is no such release, or there are several.
pub fn source_release(running: &[Release], to: &Release) -> Result<Release, RequestError> {
    let mut found: Vec<Release> = Vec::new();
    for release in running.iter().map(Release::short) {
        if !found.contains(&release) {
            found.push(release);
        }
    }
    match &*found {
        [] => Err(RequestError::NoneKnown),
        [one] if one == to => Err(RequestError::Already(to.clone())),
        [one] => Ok(one.clone()),
        [from, upgraded] | [upgraded, from] if *upgraded == to.short() => Ok(from.clone()),
        many => Err(RequestError::ManyReleases(
            many.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "),
        )),
    }
}
