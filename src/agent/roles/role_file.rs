//! Keeps the role in the server's config files in step with the agreed one during an upgrade, so that it survives a restart.
//!
//! A switchover writes the old master's file in advance. Every other write follows the running server, once that has its agreed
//! role. No file therefore makes a server master while the previous master's file still does.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use segue_core::PeerName;
use segue_hosts::helper::{Request, Task};
use segue_store::{
    control::{StartRole, Store},
    driver::StoreStatus,
    switchover::parking_address,
};
use segue_upgrade::{
    roles::TIMERS,
    transaction::{Phase, Transaction},
};

use crate::{
    mesh::Mesh,
    node::{Node, is_release},
};

/// Delay before retrying after the server's config files could not be written.
pub const RETRY_PERIOD: Duration = Duration::from_secs(30);

/// What this process knows about the role in the config files.
pub(crate) struct RoleFile {
    node: Arc<Node>,
    mesh: Arc<Mesh>,
    /// Serializes the writes. A switchover holds it throughout, so that its write isn't reverted while the server is still master.
    pub lock: tokio::sync::Mutex<()>,
    last: Mutex<Option<SavedRole>>,
}

/// The latest attempt to save the role.
#[derive(Clone)]
struct SavedRole {
    transaction: u64,
    /// The node to replicate from, or `None` for a master.
    source: Option<PeerName>,
    failed_at: Option<Instant>,
}

impl RoleFile {
    pub fn new(node: &Arc<Node>, mesh: &Arc<Mesh>) -> Self {
        Self {
            node: node.clone(),
            mesh: mesh.clone(),
            lock: tokio::sync::Mutex::default(),
            last: Mutex::default(),
        }
    }

    pub async fn run(&self) {
        let Some(driver) = self.node.driver.as_deref() else { return };
        let mut states = self.mesh.states();
        while self.mesh.next_round(&mut states).await {
            if self.node.saves_roles() {
                self.save_agreed_role(driver).await;
            }
        }
    }

    /// Has the next agreed role saved, because something else has written the files.
    pub fn forget(&self) {
        *self.last.lock() = None;
    }

    fn last(&self, transaction: &Transaction) -> Option<SavedRole> {
        self.last.lock().clone().filter(|last| last.transaction == transaction.id)
    }

    fn record(&self, transaction: &Transaction, source: Option<&PeerName>, failed_at: Option<Instant>) {
        *self.last.lock() =
            Some(SavedRole { transaction: transaction.id, source: source.cloned(), failed_at });
    }

    async fn save_agreed_role(&self, driver: &dyn Store) {
        let _writing = self.lock.lock().await;
        let state = self.mesh.state();
        // A sharded cluster saves its roles itself.
        let Some(transaction) = state.running().filter(|running| !running.topology.has_shards()) else {
            return;
        };
        if !self.mesh.is_current()
            || transaction.keeps_down(&self.node.name)
            || transaction.is_held(&self.node.name)
        {
            return;
        }
        let is_master = transaction.topology.is_master(&self.node.name);
        let source = if is_master { None } else { transaction.upstream_of(&self.node.name) };
        let saved = self.last(transaction);
        if is_master && transaction.phase == Phase::Preflight && transaction.topology.master_moves == 0 {
            // The upgrade hasn't touched the files yet.
            return self.record(transaction, None, None);
        }
        if !self.is_save_due(saved.as_ref(), transaction, source) {
            return;
        }

        let Some(own) = self.status_in_role(driver, source).await.filter(|own| own.is_master == is_master)
        else {
            return;
        };
        let master = if is_master { None } else { own.follows.as_ref() };
        let mut written = self.write_role(driver, StartRole::Current(master)).await;
        if written.is_err() {
            if self.status_in_role(driver, source).await.is_none() {
                return;
            }
            if self.may_rewrite_config(&own, transaction) && driver.rewrite_config().await.is_ok() {
                written = Ok(());
            }
        }
        if let Err(error) = &written
            && saved.as_ref().is_none_or(|earlier| earlier.failed_at.is_none())
        {
            tracing::warn!(
                error,
                "the server's role can't be saved, so it may come back in another one when it restarts"
            );
        }
        self.record(transaction, source, written.is_err().then(|| self.node.clock.now()));
    }

    /// Returns the server's status if it replicates from `source`, or is a master if that is `None`.
    async fn status_in_role(&self, driver: &dyn Store, source: Option<&PeerName>) -> Option<StoreStatus> {
        let own = self.node.query_status(driver, &self.node.name).await?;
        (own.is_master == source.is_none() && self.node.followed_node(&own).as_ref() == source).then_some(own)
    }

    fn is_save_due(
        &self,
        saved: Option<&SavedRole>,
        transaction: &Transaction,
        source: Option<&PeerName>,
    ) -> bool {
        let Some(saved) = saved else {
            // An earlier process may have written the file for a switchover that was then undone.
            let may_be_ahead = source.is_none() && !transaction.keeps_role(&self.node.name);
            return may_be_ahead || transaction.topology.master_moves > 0;
        };
        saved.source.as_ref() != source
            || saved.failed_at.is_some_and(|at| self.node.clock.since(at) >= RETRY_PERIOD)
    }

    /// Makes the config files of a master start it as a replica of `successor`. The caller holds [`RoleFile::lock`].
    pub(crate) async fn save_demotion(
        &self,
        driver: &dyn Store,
        transaction: &Transaction,
        successor: &PeerName,
    ) -> Result<(), String> {
        let dial = self.node.dial(successor).ok_or("the successor is not a peer")?;
        // A write that fails or is cancelled may still have changed a file.
        self.record(transaction, Some(successor), Some(self.node.clock.now()));
        self.write_role(driver, StartRole::Demoted(&dial)).await?;
        self.record(transaction, Some(successor), None);
        Ok(())
    }

    /// Makes the config files start the server parked, if it still is. The caller holds [`RoleFile::lock`].
    pub(crate) async fn save_parking(&self, driver: &dyn Store) {
        if !self.node.is_parked(driver).await {
            return;
        }
        // Whichever role is agreed next has to be saved.
        self.forget();
        let parking = parking_address();
        // Clients are waiting.
        let write = self.write_role(driver, StartRole::Current(Some(&parking)));
        let written = self.node.clock.timeout(TIMERS.poll, write).await;
        if let Err(error) = written.unwrap_or_else(|| Err("it took too long".to_owned())) {
            tracing::warn!(
                error,
                "the server's config can't be edited, and still makes it a replica of the successor"
            );
        }
    }

    async fn write_role(&self, driver: &dyn Store, role: StartRole<'_>) -> Result<(), String> {
        let config = self.node.config();
        let Some(host) = config.upgrade.as_ref().and_then(|upgrade| upgrade.host.as_ref()) else {
            return driver.write_role(role).await.map_err(|error| error.to_string());
        };
        let task = match role {
            StartRole::Current(_) => Task::WriteRole,
            StartRole::Demoted(_) => Task::WriteDemotion,
        };
        let master = role.master().map(ToString::to_string);
        self.node
            .host
            .run_task(host, Request { master, ..Request::outside_upgrade(task, None) }, &mut drop)
            .await
    }

    /// Returns whether the server may rewrite its own config file. The new release would add lines that stop the old one from
    /// starting, which the operator's hooks may not remove in a rollback.
    pub(crate) fn may_rewrite_config(&self, own: &StoreStatus, transaction: &Transaction) -> bool {
        self.node.release_of(own).is_some_and(|release| is_release(&release, &transaction.from))
    }
}
