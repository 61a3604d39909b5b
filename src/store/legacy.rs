//! Deprecated aliases, kept for compatibility with earlier releases of the Rust API.

use std::{ops::Deref, path::PathBuf, sync::Arc, time::Instant};

use async_trait::async_trait;
use segue_config::{Credentials, StoreAddress};
use segue_core::{PeerName, Protocol, Release};

use crate::{
    cause::{DriverError, StepError},
    clients::Clients,
    control::{DataPlan, Managers, Setup, StartRole, Store, Unknown, WriteQuorum},
    directory::{NodeDirectory, ResolvedRelease},
    driver::{
        ClusterDriver, ConnectOptions, Demoted, Manager, Moved, RoleListener, StoreStatus, Survey,
        Switchover, SwitchoverControl,
    },
    position::{Position, Progress},
    switchover::Fencing,
    upkeep::Upkeep,
};

#[doc(hidden)]
impl NodeDirectory {
    #[deprecated = "use `uses_tls`"]
    pub fn speaks_tls(&self, name: &PeerName, port: u16) -> bool {
        self.uses_tls(name, port)
    }

    #[deprecated = "use `record_release`"]
    pub fn learned(&self, name: &PeerName, known: ResolvedRelease) {
        self.record_release(name, known);
    }

    #[deprecated = "use `connect_options`"]
    pub async fn way_to(&self, store: &StoreAddress) -> ConnectOptions {
        self.connect_options(store).await
    }
}

pub mod driver {
    pub use super::Driver;
    pub use crate::driver::SwitchoverControl as StillWanted;
    #[deprecated = "use `StoreStatus`"]
    pub type Seen = crate::driver::StoreStatus;
    #[deprecated = "use `Switchover`"]
    pub type Switch = crate::driver::Switchover;
}

/// The stable public API for [`Store`], [`Setup`] and [`Managers`], as a single trait. Every [`Store`] implements it, and
/// [`Foreign`] adapts it in the other direction.
#[async_trait]
pub trait Driver: Send + Sync + 'static {
    async fn status(&self) -> Result<StoreStatus, DriverError>;

    async fn write_refusal(&self) -> Result<Option<String>, DriverError> {
        Ok(None)
    }

    async fn check_supported(&self) -> Result<Vec<String>, DriverError> {
        Ok(Vec::new())
    }

    async fn survey(&self, _store: &StoreAddress, _compares_keys: bool) -> Result<Survey, DriverError> {
        Ok(Survey::default())
    }

    async fn settings_files(&self) -> Result<Vec<PathBuf>, DriverError> {
        Ok(Vec::new())
    }

    async fn rights(&self) -> Result<Vec<String>, DriverError> {
        Ok(Vec::new())
    }

    async fn lost_rights(&self, _before: &[String]) -> Result<Vec<String>, DriverError> {
        Ok(Vec::new())
    }

    async fn announced(&self) -> Result<Vec<(&'static str, String)>, DriverError> {
        Ok(Vec::new())
    }

    async fn status_of(&self, store: &StoreAddress) -> Result<StoreStatus, DriverError>;

    async fn follow(&self, master: &StoreAddress) -> Result<Option<Demoted>, DriverError>;

    fn promotion_command(&self) -> Option<&'static str> {
        None
    }

    async fn promote(&self) -> Result<(), DriverError> {
        Err(DriverError::Failed("this driver has no way to promote a server; do it by hand".to_owned()))
    }

    async fn has_followed_since(&self, _replication_id: &str) -> bool {
        true
    }

    async fn switch_over(
        &self,
        switchover: &Switchover,
        control: &(dyn SwitchoverControl + '_),
    ) -> Result<Moved, DriverError>;

    fn managers(&self) -> Vec<Manager> {
        Vec::new()
    }

    fn set_manager_login(&self, _login: Option<&Credentials>) {}

    async fn find_managers(&self) -> Result<Vec<Manager>, DriverError> {
        Ok(Vec::new())
    }

    fn silent_manager(&self, _since: Option<Instant>) -> Option<String> {
        None
    }

    fn hosts_manager(&self) -> bool {
        false
    }

    fn needed_manager(&self) -> Option<String> {
        None
    }

    async fn watch_managers(&self, _listener: &(dyn RoleListener + '_)) {
        std::future::pending().await
    }

    fn foreign_orders(&self) -> Option<String> {
        None
    }

    async fn wait_until_down(&self) {
        std::future::pending().await
    }

    fn cluster(&self) -> Option<&dyn ClusterDriver> {
        None
    }

    async fn compare(&self, master: &StoreAddress, keys: usize) -> Result<Vec<String>, DriverError>;
}

/// Implemented by types that can be borrowed as a [`Store`].
pub trait AsStore: Send + Sync + 'static {
    fn as_store(&self) -> &dyn Store;
}

impl<S: Store + 'static> AsStore for S {
    fn as_store(&self) -> &dyn Store {
        self
    }
}

impl AsStore for Arc<dyn Store> {
    fn as_store(&self) -> &dyn Store {
        &**self
    }
}

#[async_trait]
impl<S: AsStore> Driver for S {
    async fn status(&self) -> Result<StoreStatus, DriverError> {
        self.as_store().status().await
    }

    async fn status_of(&self, store: &StoreAddress) -> Result<StoreStatus, DriverError> {
        self.as_store().status_of(store).await
    }

    async fn write_refusal(&self) -> Result<Option<String>, DriverError> {
        self.as_store().write_refusal().await
    }

    async fn wait_until_down(&self) {
        self.as_store().wait_until_down().await;
    }

    async fn check_supported(&self) -> Result<Vec<String>, DriverError> {
        Ok(self.as_store().preflight().await?)
    }

    async fn compare(&self, master: &StoreAddress, keys: usize) -> Result<Vec<String>, DriverError> {
        self.as_store().compare(master, keys).await
    }

    async fn follow(&self, master: &StoreAddress) -> Result<Option<Demoted>, DriverError> {
        self.as_store().follow(master).await
    }

    async fn promote(&self) -> Result<(), DriverError> {
        self.as_store().promote().await
    }

    async fn has_followed_since(&self, replication_id: &str) -> bool {
        self.as_store().has_followed_since(replication_id).await
    }

    async fn switch_over(
        &self,
        switchover: &Switchover,
        control: &(dyn SwitchoverControl + '_),
    ) -> Result<Moved, DriverError> {
        Ok(self.as_store().switch_over(switchover, control).await?)
    }

    fn cluster(&self) -> Option<&dyn ClusterDriver> {
        self.as_store().cluster()
    }

    async fn survey(&self, store: &StoreAddress, compares_keys: bool) -> Result<Survey, DriverError> {
        self.as_store().setup().survey(store, compares_keys).await
    }

    async fn settings_files(&self) -> Result<Vec<PathBuf>, DriverError> {
        self.as_store().setup().settings_files().await
    }

    async fn rights(&self) -> Result<Vec<String>, DriverError> {
        self.as_store().setup().rights().await
    }

    async fn lost_rights(&self, before: &[String]) -> Result<Vec<String>, DriverError> {
        self.as_store().setup().lost_rights(before).await
    }

    async fn announced(&self) -> Result<Vec<(&'static str, String)>, DriverError> {
        self.as_store().setup().announced().await
    }

    fn promotion_command(&self) -> Option<&'static str> {
        self.as_store().setup().promotion_command()
    }

    fn set_manager_login(&self, login: Option<&Credentials>) {
        self.as_store().managers().set_login(login);
    }

    async fn watch_managers(&self, listener: &(dyn RoleListener + '_)) {
        self.as_store().managers().watch(listener).await;
    }

    fn managers(&self) -> Vec<Manager> {
        self.as_store().managers().known()
    }

    async fn find_managers(&self) -> Result<Vec<Manager>, DriverError> {
        self.as_store().managers().find().await
    }

    fn silent_manager(&self, since: Option<Instant>) -> Option<String> {
        self.as_store().managers().silent(since)
    }

    fn hosts_manager(&self) -> bool {
        self.as_store().managers().are_on_own_host()
    }

    fn needed_manager(&self) -> Option<String> {
        self.as_store().managers().needed()
    }

    fn foreign_orders(&self) -> Option<String> {
        self.as_store().managers().foreign_orders()
    }
}

/// Adapts a [`Driver`] to the [`Store`] trait.
pub struct Foreign<D>(pub D);

#[async_trait]
impl<D: Deref<Target = dyn Driver> + Send + Sync> Store for Foreign<D> {
    async fn status(&self) -> Result<StoreStatus, DriverError> {
        self.0.status().await
    }

    async fn status_of(&self, store: &StoreAddress) -> Result<StoreStatus, DriverError> {
        self.0.status_of(store).await
    }

    async fn write_refusal(&self) -> Result<Option<String>, DriverError> {
        self.0.write_refusal().await
    }

    async fn wait_until_down(&self) {
        self.0.wait_until_down().await;
    }

    async fn preflight(&self) -> Result<Vec<String>, StepError> {
        Ok(self.0.check_supported().await?)
    }

    async fn compare(&self, master: &StoreAddress, keys: usize) -> Result<Vec<String>, DriverError> {
        self.0.compare(master, keys).await
    }

    async fn follow(&self, master: &StoreAddress) -> Result<Option<Demoted>, DriverError> {
        self.0.follow(master).await
    }

    async fn promote(&self) -> Result<(), DriverError> {
        self.0.promote().await
    }

    async fn has_followed_since(&self, replication_id: &str) -> bool {
        self.0.has_followed_since(replication_id).await
    }

    async fn switch_over(
        &self,
        switchover: &Switchover,
        control: &(dyn SwitchoverControl + '_),
    ) -> Result<Moved, StepError> {
        Ok(self.0.switch_over(switchover, control).await?)
    }

    fn cluster(&self) -> Option<&dyn ClusterDriver> {
        self.0.cluster()
    }

    fn progress(&self, replica: &Position<'_>, master: &Position<'_>) -> Progress {
        replica.bytes_behind(master)
    }

    fn data_plan(&self, protocol: &dyn Protocol, writer: &Release, reader: &Release) -> DataPlan {
        DataPlan::by_link(protocol, writer, reader)
    }

    fn fencing(&self) -> Option<&dyn Fencing> {
        None
    }

    fn setup(&self) -> &dyn Setup {
        self
    }

    fn managers(&self) -> &dyn Managers {
        self
    }

    /// A released driver has to make a role last when it changes it.
    async fn write_role(&self, _: StartRole<'_>) -> Result<(), DriverError> {
        Ok(())
    }

    async fn rewrite_config(&self) -> Result<(), DriverError> {
        Ok(())
    }

    /// A released driver has no way to report a quorum.
    async fn write_quorum(&self, _: Option<&StoreAddress>) -> Result<WriteQuorum, DriverError> {
        Ok(WriteQuorum::default())
    }
}

#[async_trait]
impl<D: Deref<Target = dyn Driver> + Send + Sync> Setup for Foreign<D> {
    async fn survey(&self, store: &StoreAddress, compares_keys: bool) -> Result<Survey, DriverError> {
        self.0.survey(store, compares_keys).await
    }

    async fn settings_files(&self) -> Result<Vec<PathBuf>, DriverError> {
        self.0.settings_files().await
    }

    async fn rights(&self) -> Result<Vec<String>, DriverError> {
        self.0.rights().await
    }

    async fn lost_rights(&self, before: &[String]) -> Result<Vec<String>, DriverError> {
        self.0.lost_rights(before).await
    }

    async fn announced(&self) -> Result<Vec<(&'static str, String)>, DriverError> {
        self.0.announced().await
    }

    fn promotion_command(&self) -> Option<&'static str> {
        self.0.promotion_command()
    }

    fn upkeep(&self) -> Option<&dyn Upkeep> {
        None
    }

    fn clients(&self) -> Option<&dyn Clients> {
        None
    }
}

#[async_trait]
impl<D: Deref<Target = dyn Driver> + Send + Sync> Managers for Foreign<D> {
    fn set_login(&self, login: Option<&Credentials>) {
        self.0.set_manager_login(login);
    }

    async fn watch(&self, listener: &(dyn RoleListener + '_)) {
        self.0.watch_managers(listener).await;
    }

    fn known(&self) -> Vec<Manager> {
        self.0.managers()
    }

    async fn find(&self) -> Result<Vec<Manager>, DriverError> {
        self.0.find_managers().await
    }

    fn silent(&self, since: Option<Instant>) -> Option<String> {
        self.0.silent_manager(since)
    }

    fn are_on_own_host(&self) -> bool {
        self.0.hosts_manager()
    }

    fn needed(&self) -> Option<String> {
        self.0.needed_manager()
    }

    fn foreign_orders(&self) -> Option<String> {
        self.0.foreign_orders()
    }

    fn hidden_address(&self) -> &'static str {
        Unknown.hidden_address()
    }
}
