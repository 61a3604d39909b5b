//! Keeps the role in the server's config files in step with the agreed one during an upgrade, so that it survives a restart.
//!
//! A switchover writes the old master's file in advance. Every other write follows the running server, once that has its agreed
//! role. No file therefore makes a server master while the previous master's file still does.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use segue_config::StoreAddress;
use segue_core::PeerName;
use segue_hosts::helper::{Request, Task};
use segue_store::{control::Store, driver::StoreStatus};
use segue_upgrade::transaction::Transaction;

use super::{Agent, PERIOD, is_release};

/// Delay before retrying after the server's config files could not be written.
pub const RETRY_PERIOD: Duration = Duration::from_secs(30);

/// The latest attempt to save the role. The agent's lock on it serializes all writes.
pub struct SavedRole {
    transaction: u64,
    /// The node to replicate from, or `None` for a master.
    source: Option<PeerName>,
    failed_at: Option<Instant>,
}

impl SavedRole {
    pub fn new(transaction: &Transaction, source: Option<&PeerName>, failed_at: Option<Instant>) -> Self {
        Self { transaction: transaction.id, source: source.cloned(), failed_at }
    }
}

pub async fn run(agent: Arc<Agent>) {
    let Some(driver) = agent.driver.as_deref() else { return };
    let mut states = agent.consensus.state();
    while !matches!(agent.clock.timeout(PERIOD, states.changed()).await, Some(Err(_))) {
        agent.save_agreed_role(driver).await;
    }
}

impl Agent {
    async fn save_agreed_role(&self, driver: &dyn Store) {
        let mut saved = self.saved_role.lock().await;
        let state = self.state();
        // A sharded cluster saves its roles itself.
        let Some(transaction) = state.running().filter(|running| !running.topology.has_shards()) else {
            return;
        };
        saved.take_if(|saved| saved.transaction != transaction.id);
        if !self.is_current() || transaction.keeps_down(&self.node) || transaction.is_held(&self.node) {
            return;
        }
        let is_master = transaction.topology.is_master(&self.node);
        let source = if is_master { None } else { transaction.upstream_of(&self.node) };
        if !self.is_save_due(saved.as_ref(), transaction, source) {
            return;
        }

        let Some(own) = self.probe(driver, &self.node).await else { return };
        if own.is_master != is_master || self.followed_node(&own).as_ref() != source {
            return;
        }
        let master = if is_master { None } else { own.follows.as_ref() };
        let mut written = self.write_role(driver, master).await;
        if written.is_err()
            && self.may_rewrite_config(&own, transaction)
            && driver.rewrite_config().await.is_ok()
        {
            written = Ok(());
        }
        if let Err(error) = &written
            && saved.as_ref().is_none_or(|earlier| earlier.failed_at.is_none())
        {
            tracing::warn!(
                error,
                "the server's role can't be saved, so it may come back in another one when it restarts"
            );
        }
        *saved = Some(SavedRole::new(transaction, source, written.is_err().then(|| self.clock.now())));
        if written.is_ok() && self.repair_overtaken_write(driver, &own).await {
            *saved = None;
        }
    }

    /// Writes the server's role again if Sentinel or an operator has changed it since `before`, because the last write may have
    /// replaced what they saved. Returns whether that was necessary.
    async fn repair_overtaken_write(&self, driver: &dyn Store, before: &StoreStatus) -> bool {
        let Some(now) = self.probe(driver, &self.node).await else { return false };
        // A switchover may promote the server only provisionally.
        let is_switching = self.state().running().is_some_and(Transaction::is_moving_master);
        if now.is_master == before.is_master || now.run_id != before.run_id || is_switching {
            return false;
        }
        let master = if now.is_master { None } else { now.follows.as_ref() };
        if let Err(error) = self.write_role(driver, master).await {
            tracing::warn!(error, "the server's config files may have its previous role");
        }
        true
    }

    fn is_save_due(
        &self,
        saved: Option<&SavedRole>,
        transaction: &Transaction,
        source: Option<&PeerName>,
    ) -> bool {
        let Some(saved) = saved else {
            // An earlier process may have written the file for a switchover that was then undone.
            let may_be_ahead = source.is_none() && transaction.term() > 0;
            return may_be_ahead || transaction.topology.master_moves > 0;
        };
        saved.source.as_ref() != source
            || saved.failed_at.is_some_and(|at| self.clock.since(at) >= RETRY_PERIOD)
    }

    /// Edits the config files so that the server will start as a replica of `master`, or as a master if that is `None`.
    pub(super) async fn write_role(
        &self,
        driver: &dyn Store,
        master: Option<&StoreAddress>,
    ) -> Result<(), String> {
        let config = self.config();
        let Some(host) = config.upgrade.as_ref().and_then(|upgrade| upgrade.host.as_ref()) else {
            return driver.write_role(master).await.map_err(|error| error.to_string());
        };
        let master = master.map(ToString::to_string);
        Request { master, ..Request::outside_upgrade(Task::WriteRole, None) }.send(host, drop).await
    }

    /// Returns whether the server may rewrite its own config file. The new release would add lines that stop the old one from
    /// starting, which the operator's hooks may not remove in a rollback.
    pub(super) fn may_rewrite_config(&self, own: &StoreStatus, transaction: &Transaction) -> bool {
        self.release_of(own).is_some_and(|release| is_release(&release, &transaction.from))
    }
}
