//! Items kept for compatibility with earlier releases of the Rust API.

pub(crate) mod outages;

use std::{ffi::OsString, io, path::Path, sync::Arc};

use segue_api::RefusalStatus;
use segue_config::{Config, Upgrade};
use segue_consensus::{Consensus, ConsensusStatus};
use segue_relay::RelayContext;
use segue_store::{
    cause::Cause,
    driver::{Driver, StoreStatus},
    legacy::Foreign,
};
use segue_upgrade::{state::State, steps::Step, transaction::Transaction};

use crate::{
    Agent, AgentParts, Metrics,
    environment::{Sidecar, clock::SystemClock},
    reports::loss_counter::LossCounters,
    steps::{gates, preflight},
};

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
    text(gates::disk_obstacle(directory, free, min))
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
    text(gates::space_obstacle(state_dir, upgrade))
}

#[deprecated = "the agent reports typed causes"]
pub async fn check_announced(config: &Config, driver: &dyn Driver, is_watched: bool) -> Result<(), String> {
    preflight::check_address(config, &Foreign(driver), is_watched).await.map_err(|cause| cause.to_string())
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
