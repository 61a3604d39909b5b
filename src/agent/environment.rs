//! Everything outside the agent except the server and the mesh: the relay and the hooks. The simulation substitutes its own.

use std::{io, sync::Arc, time::Duration};

use async_trait::async_trait;
use segue_api::RefusalStatus;
pub use segue_base::process::Limit;
use segue_config::{
    Config, StoreAddress,
    hook::{Hook, Placeholder},
};
use segue_core::{PeerName, Protocol, Release, StreamPosition};
use segue_hosts::hooks;
use segue_relay::{DataLosses, RelayContext, ReplicationStatus};
use segue_store::cause::Cause;

use super::{Agent, apply};

/// The values of a hook's placeholders.
pub type Placeholders<'a> = &'a (dyn Fn(Placeholder) -> String + Sync);

/// Methods without a comment are those of [`RelayContext`].
#[async_trait]
pub trait Environment: Send + Sync {
    fn config(&self) -> Arc<Config>;
    fn protocol(&self) -> &dyn Protocol;
    fn data_totals(&self) -> DataLosses;
    fn lacking(&self) -> Vec<PeerName>;
    fn modules_to_load(&self, release: &Release) -> Vec<String>;
    fn refused_peers(&self, age_max: Duration) -> Vec<RefusalStatus>;
    fn position_of(&self, replica: &PeerName) -> Option<StreamPosition>;
    fn carries(&self, replica: &PeerName) -> Option<bool>;
    fn carries_bus_to(&self, replica: &PeerName) -> bool;
    fn replication_status(&self) -> ReplicationStatus;
    fn reconnect_replica(&self, replica: Option<PeerName>);
    async fn unpin(&self, who: String);
    async fn ask_own_release(&self);
    async fn try_dial(&self, address: &StoreAddress) -> io::Result<()>;

    /// Returns `None` without a relay.
    fn carried_and_closed(&self) -> Option<[u64; 2]> {
        None
    }

    /// Applies the agreed release and translation to the relay for as long as it runs.
    async fn apply_agreed(&self, agent: &Agent);

    /// See [`hooks::run`].
    async fn run_hook(
        &self,
        name: &str,
        hook: &Hook,
        value: Placeholders<'_>,
        time_max: Limit<'_>,
    ) -> (Vec<String>, Result<(), Cause>);
}

/// The environment of a real sidecar.
pub struct Sidecar(pub Arc<RelayContext>);

#[async_trait]
impl Environment for Sidecar {
    fn config(&self) -> Arc<Config> {
        self.0.config()
    }

    fn protocol(&self) -> &dyn Protocol {
        self.0.protocol()
    }

    fn data_totals(&self) -> DataLosses {
        self.0.data_totals()
    }

    fn lacking(&self) -> Vec<PeerName> {
        self.0.lacking()
    }

    fn modules_to_load(&self, release: &Release) -> Vec<String> {
        self.0.modules_to_load(release)
    }

    fn refused_peers(&self, age_max: Duration) -> Vec<RefusalStatus> {
        self.0.refused_peers(age_max)
    }

    fn position_of(&self, replica: &PeerName) -> Option<StreamPosition> {
        self.0.position_of(replica)
    }

    fn carries(&self, replica: &PeerName) -> Option<bool> {
        self.0.carries(replica)
    }

    fn carries_bus_to(&self, replica: &PeerName) -> bool {
        self.0.carries_bus_to(replica)
    }

    fn replication_status(&self) -> ReplicationStatus {
        self.0.replication_status()
    }

    fn reconnect_replica(&self, replica: Option<PeerName>) {
        self.0.reconnect_replica(replica);
    }

    async fn unpin(&self, who: String) {
        apply::change_relay(&self.0, move |relay| relay.unpin(&who)).await;
    }

    async fn ask_own_release(&self) {
        self.0.ask_own_release().await;
    }

    async fn try_dial(&self, address: &StoreAddress) -> io::Result<()> {
        self.0.try_dial(address).await
    }

    fn carried_and_closed(&self) -> Option<[u64; 2]> {
        Some(self.0.carried_and_closed())
    }

    async fn apply_agreed(&self, agent: &Agent) {
        apply::run(agent, &self.0).await;
    }

    async fn run_hook(
        &self,
        name: &str,
        hook: &Hook,
        value: Placeholders<'_>,
        time_max: Limit<'_>,
    ) -> (Vec<String>, Result<(), Cause>) {
        hooks::run(name, hook, value, &self.0.config().state.dir, time_max).await
    }
}
