//! The agent's interface to the relay, which also runs the hooks of steps. The library exports it as `Environment`, so it can't gain
//! methods.

use std::{io, net::IpAddr, sync::Arc, time::Duration};

use async_trait::async_trait;
use segue_api::{RefusalStatus, TranslationStatus, settings::NodeSettings};
pub use segue_base::process::Limit;
use segue_config::{
    Config, StoreAddress,
    hook::{Hook, Placeholder},
};
use segue_core::{PeerName, Protocol, Release, StreamPosition};
use segue_hosts::hooks;
use segue_intercept::{fixed_address, replicas};
use segue_relay::{DataLosses, RelayContext, ReplicationStatus};
use segue_store::cause::Cause;
use tokio::task::spawn_blocking;

use crate::Agent;

/// A function that resolves the placeholders in a hook's command line.
pub type Placeholders<'a> = &'a (dyn Fn(Placeholder) -> String + Sync);

/// The interface through which the agent controls the relay and runs hooks. Undocumented methods behave like the methods of the
/// same name on [`RelayContext`].
#[async_trait]
pub trait Relay: Send + Sync {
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

    /// Returns how many client connections the relay has kept open across switchovers, and how many it had to close. Returns
    /// `None` if there is no relay.
    fn carried_and_closed(&self) -> Option<[u64; 2]> {
        None
    }

    /// Returns whether a node's server was running but rejected the sidecar's login when the relay last queried it.
    #[doc(hidden)]
    fn rejects_login(&self, _node: &PeerName) -> bool {
        false
    }

    #[doc(hidden)]
    fn translation(&self) -> Option<TranslationStatus> {
        None
    }

    #[doc(hidden)]
    fn settings(&self) -> Option<NodeSettings> {
        None
    }

    #[doc(hidden)]
    fn serves_fixed_address(&self) -> bool {
        false
    }

    #[doc(hidden)]
    fn carried_clients(&self) -> usize {
        0
    }

    #[doc(hidden)]
    fn would_divert(&self, _from: IpAddr) -> bool {
        false
    }

    /// Starts intercepting new connections to this node's server, so that they can be forwarded to whichever node is master.
    /// Returns false if there are no addresses to intercept.
    #[doc(hidden)]
    async fn begin_fixed_address(&self) -> io::Result<bool> {
        Ok(false)
    }

    #[doc(hidden)]
    async fn end_fixed_address(&self) -> io::Result<()> {
        Ok(())
    }

    /// Applies the agreed state to the relay for as long as the agent runs: the translation settings, and the release whose
    /// formats the links are limited to.
    async fn apply_agreed(&self, agent: &Agent);

    /// Runs one of the operator's hooks. See [`hooks::run`].
    async fn run_hook(
        &self,
        name: &str,
        hook: &Hook,
        value: Placeholders<'_>,
        time_max: Limit<'_>,
    ) -> (Vec<String>, Result<(), Cause>);

    /// Like [`Self::run_hook`], with environment variables that only the sample hooks read. The default omits those.
    async fn run_hook_with_variables(
        &self,
        name: &str,
        hook: &Hook,
        value: Placeholders<'_>,
        _variables: &[(&str, &str)],
        time_max: Limit<'_>,
    ) -> (Vec<String>, Result<(), Cause>) {
        self.run_hook(name, hook, value, time_max).await
    }
}

/// The production [`Relay`], backed by the sidecar's relay.
pub struct Sidecar(pub Arc<RelayContext>);

#[async_trait]
impl Relay for Sidecar {
    fn config(&self) -> Arc<Config> {
        self.0.config()
    }

    fn protocol(&self) -> &dyn Protocol {
        self.0.protocol()
    }

    fn translation(&self) -> Option<TranslationStatus> {
        Some(self.0.translation())
    }

    fn settings(&self) -> Option<NodeSettings> {
        Some(NodeSettings {
            has_refused_reload: self.0.has_refused_reload(),
            returns_master: self.config().upgrade.as_ref().map(|upgrade| upgrade.return_master),
            relayed_replicas: Some(segue_relay::relayed_replicas(&self.0)),
            ..NodeSettings::from(&self.0.translation())
        })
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
        self.change(move |relay| relay.unpin(&who)).await;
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

    fn rejects_login(&self, node: &PeerName) -> bool {
        self.0.directory().rejects_login(node)
    }

    fn serves_fixed_address(&self) -> bool {
        self.0.serves_fixed_address()
    }

    fn carried_clients(&self) -> usize {
        self.0.carried_clients()
    }

    fn would_divert(&self, from: IpAddr) -> bool {
        self.0.would_divert(from)
    }

    async fn begin_fixed_address(&self) -> io::Result<bool> {
        let relay = self.0.clone();
        let begin = move || {
            let config = relay.config();
            let addresses = fixed_address::of_server(&config)?;
            relay.set_client_ports(fixed_address::ports(&config))?;
            // Before the rules, so that no client is intercepted and then left on this server.
            relay.serve_fixed_address(addresses.clone(), replicas::remembered(&config));
            let begun = fixed_address::begin(&config, &addresses).map_err(io::Error::other);
            if begun.is_err() {
                relay.serve_fixed_address(Vec::new(), Vec::new());
            }
            Ok(begun? && !addresses.is_empty())
        };
        spawn_blocking(begin).await?
    }

    async fn end_fixed_address(&self) -> io::Result<()> {
        let config = self.config();
        spawn_blocking(move || fixed_address::end(&config)).await?.map_err(io::Error::other)?;
        self.0.serve_fixed_address(Vec::new(), Vec::new());
        Ok(())
    }

    async fn apply_agreed(&self, agent: &Agent) {
        crate::apply_agreed(agent, self).await;
    }

    async fn run_hook(
        &self,
        name: &str,
        hook: &Hook,
        value: Placeholders<'_>,
        time_max: Limit<'_>,
    ) -> (Vec<String>, Result<(), Cause>) {
        self.run_hook_with_variables(name, hook, value, &[], time_max).await
    }

    async fn run_hook_with_variables(
        &self,
        name: &str,
        hook: &Hook,
        value: Placeholders<'_>,
        variables: &[(&str, &str)],
        time_max: Limit<'_>,
    ) -> (Vec<String>, Result<(), Cause>) {
        hooks::run(name, hook, value, variables, &self.0.config().state.dir, time_max).await
    }
}

impl Sidecar {
    /// Changes the relay on a blocking thread, because the change may do disk I/O.
    pub(super) async fn change(&self, change: impl FnOnce(&Arc<RelayContext>) + Send + 'static) {
        let relay = self.0.clone();
        if let Err(error) = spawn_blocking(move || change(&relay)).await {
            tracing::error!(%error, "the release that links are pinned to could not be changed");
        }
    }
}
