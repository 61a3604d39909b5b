//! Items kept for compatibility with earlier releases of the Rust API.

use std::{ffi::OsString, io, path::Path, sync::Arc};

use async_trait::async_trait;
use futures_util::future::BoxFuture;
use segue_api::RefusalStatus;
use segue_config::{Config, StoreAddress, Upgrade};
use segue_consensus::{Consensus, ConsensusStatus};
use segue_relay::RelayContext;
use segue_store::{
    cause::Cause,
    control::Store,
    driver::{Driver, RoleListener, StoreStatus},
    legacy::Foreign,
    upkeep::Upkeep,
};
use segue_upgrade::{state::State, steps::Step, transaction::Transaction};

use crate::{
    Agent, Metrics, checks,
    environment::{
        Environment,
        clock::{Clock, SystemClock},
        host::LocalHost,
        relay::{Relay, Sidecar},
    },
    reports::loss_counter::LossCounters,
    steps::{gates, upkeep},
};

/// The dependencies from which an [`Agent`] is constructed.
#[doc(hidden)]
pub struct AgentParts {
    pub environment: Arc<dyn Relay>,
    pub clock: Arc<dyn Clock>,
    pub consensus: Arc<dyn Consensus<State>>,
    /// The driver for this node's server, or `None` on a witness.
    pub driver: Option<Arc<dyn Store>>,
    /// The `PATH` used to look up hook executables.
    pub search_path: Option<OsString>,
    pub losses: Arc<LossCounters>,
    pub metrics: Metrics,
}

/// The predecessor of [`AgentParts`], kept because it is part of the released API.
pub struct AgentOptions {
    pub relay: Arc<RelayContext>,
    pub consensus: Arc<dyn Consensus<State>>,
    pub driver: Option<Arc<dyn Driver>>,
    pub search_path: Option<OsString>,
    pub losses: Arc<LossCounters>,
    pub metrics: Metrics,
}

impl Agent {
    #[must_use]
    pub fn new(options: AgentOptions) -> Arc<Self> {
        let AgentOptions { relay, consensus, driver, search_path, losses, metrics } = options;
        let driver = driver.map(|driver| Arc::new(Foreign(driver)) as _);
        let environment = Arc::new(Sidecar(relay));
        let clock = Arc::new(SystemClock);
        Self::with(AgentParts { environment, clock, consensus, driver, search_path, losses, metrics })
    }

    #[must_use]
    #[doc(hidden)]
    pub fn with(parts: AgentParts) -> Arc<Self> {
        let AgentParts { environment: relay, clock, consensus, driver, search_path, losses, metrics } = parts;
        let host = Arc::new(LocalHost { search_path });
        crate::assemble(
            &Environment { clock, consensus, driver, relay, host, additions: Arc::default() },
            losses,
            metrics,
        )
    }

    /// Returns the futures that make up a running agent.
    #[doc(hidden)]
    pub fn tasks(self: &Arc<Self>) -> Vec<BoxFuture<'static, ()>> {
        crate::tasks(self).into_iter().map(|(_, task)| task).collect()
    }
}

#[async_trait]
impl RoleListener for Agent {
    fn is_interested(&self) -> bool {
        self.master_moved.is_interested()
    }

    async fn promoted(&self, known_as: Option<StoreAddress>) {
        self.master_moved.promoted(known_as).await;
    }
}

const HOST: LocalHost = LocalHost { search_path: None };

/// Sizes the replication backlog during an upgrade, and cleans up after it. A running agent does this itself.
pub async fn run_upkeep(agent: Arc<Agent>) {
    upkeep::run(&agent.node, &agent.mesh).await;
}

/// Cleans up after an upgrade. `transaction` is its ID, or 0 to match any upgrade.
///
/// # Errors
/// A message for the operator.
pub async fn finish(config: &Config, upkeep: &dyn Upkeep, transaction: u64) -> Result<(), String> {
    upkeep::finish(&HOST, config, upkeep, transaction).await
}

/// Returns the reason to hold up the upgrade if `state_dir` or the server's data directory has less free space than
/// `disk_free_bytes_min`.
#[must_use]
pub fn space_obstacle(state_dir: &Path, upgrade: &Upgrade) -> Option<Cause> {
    checks::space_obstacle(&HOST, state_dir, upgrade)
}

fn text(cause: Option<Cause>) -> Option<String> {
    cause.as_ref().map(Cause::to_string)
}

#[deprecated = "the agent reports typed causes"]
pub fn check_cluster(
    transaction: &Transaction,
    consensus: &ConsensusStatus,
    losses_max: u64,
    refused: &[RefusalStatus],
) -> Option<String> {
    text(gates::cluster_obstacle(transaction, consensus, losses_max, refused))
}

#[deprecated = "the agent reports typed causes"]
pub fn check_disk(directory: &str, free: io::Result<u64>, min: u64) -> Option<String> {
    text(checks::disk_obstacle(directory, free, min))
}

#[deprecated = "the agent reports typed causes"]
pub fn check_keys(differing: &[String], gate: Step) -> Option<String> {
    text(gates::keys_obstacle(differing, gate))
}

#[deprecated = "the agent reports typed causes"]
pub fn check_store(own: &StoreStatus, is_agreed_master: bool) -> Option<String> {
    text(gates::store_obstacle(own, is_agreed_master))
}

#[deprecated = "the agent reports typed causes"]
pub fn full_disk(state_dir: &Path, upgrade: &Upgrade) -> Option<String> {
    text(space_obstacle(state_dir, upgrade))
}

#[deprecated = "the agent reports typed causes"]
pub async fn check_announced(config: &Config, driver: &dyn Driver, is_watched: bool) -> Result<(), String> {
    checks::check_address(config, &Foreign(driver), is_watched).await.map_err(|cause| cause.to_string())
}

#[doc(hidden)]
impl crate::reports::loss_counter::LossCounter {
    #[deprecated = "use `save_for_successor`"]
    pub fn leave(&self, total: u64) -> io::Result<()> {
        self.save_for_successor(total)
    }

    #[deprecated = "use `persist`"]
    pub fn keep(&self) -> io::Result<()> {
        self.persist()
    }
}
