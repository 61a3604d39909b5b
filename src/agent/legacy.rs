//! Names from earlier releases of the Rust API.

use std::{io, path::Path};

use segue_api::RefusalStatus;
use segue_config::{Config, Upgrade};
use segue_consensus::ConsensusStatus;
use segue_store::{
    cause::Cause,
    driver::{Driver, StoreStatus},
};
use segue_upgrade::{steps::Step, transaction::Transaction};

use crate::{gates, preflight};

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
pub fn check_disk(folder: &str, free: io::Result<u64>, min: u64) -> Option<String> {
    text(gates::disk_obstacle(folder, free, min))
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
    preflight::check_address(config, driver, is_watched).await.map_err(|cause| cause.to_string())
}

#[doc(hidden)]
impl crate::loss_counter::LossCounter {
    #[deprecated = "use `save_for_successor`"]
    pub fn leave(&self, total: u64) -> io::Result<()> {
        self.save_for_successor(total)
    }

    #[deprecated = "use `persist`"]
    pub fn keep(&self) -> io::Result<()> {
        self.persist()
    }
}
