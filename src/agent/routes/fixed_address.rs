//! Keeps this node's address usable for writes while another node is master, in setups where clients have no other way to find
//! the new master.
//!
//! The sidecar starts intercepting new connections before the switchover. The switchover then disconnects the existing clients,
//! which reconnect through the sidecar and are proxied from then on.

use std::{
    io,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use segue_api::code::Code;
use segue_base::net::listening::ClientPort;
use segue_config::{Config, InterceptMode, LinkTarget};
use segue_hosts::addresses;
use segue_intercept::{fixed_address, replicas};
use segue_store::cause::StepError;
use segue_upgrade::{steps::Step, transaction::Transaction};
use tokio::task::spawn_blocking;

use super::{Survey, keys};
use crate::{Agent, PERIOD};

/// If a sleep between two polls lasts longer than this, the sidecar assumes that it was frozen and that clients may have reached
/// the server directly. The interception guard process lets them bypass a sidecar that has been unresponsive for 1.5 s.
const HUNG_AFTER: Duration = Duration::from_millis(1400);

/// Returns whether the config directs clients to a new master, through either a link to the master or a `master_moved` hook.
/// Managers such as Sentinel are not considered here.
#[must_use]
pub fn leads_clients(config: &Config) -> bool {
    let has_link = config.links.iter().any(|link| link.to == LinkTarget::Master);
    has_link || config.upgrade.as_ref().is_some_and(|upgrade| upgrade.hooks.master_moved.is_some())
}

/// Returns whether a sidecar with this config can intercept its server's clients. This requires the `tproxy` interception mode,
/// because `redirect` mode sends them to another port, which a firewall may block.
#[must_use]
pub fn can_serve(config: &Config) -> bool {
    config.intercept.as_ref().is_some_and(|intercept| intercept.mode == InterceptMode::Tproxy)
}

/// What happens after a switchover to clients that are configured with only the master's address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientRoute {
    /// A manager, the cluster protocol, a hook or a link directs clients to the new master.
    Led,
    FixedAddress,
    /// Segue is not aware of any mechanism that directs clients to the new master.
    Unknown,
}

impl ClientRoute {
    /// `leads_itself` is set under a manager and in a sharded cluster.
    pub(crate) fn of(config: &Config, leads_itself: bool, returns_master: bool) -> Self {
        if leads_itself || leads_clients(config) {
            Self::Led
        } else if returns_master && can_serve(config) {
            Self::FixedAddress
        } else {
            Self::Unknown
        }
    }

    /// Describes the effect of a switchover on clients, as a clause for an operator message. Returns `None` if no warning is
    /// needed.
    #[must_use]
    pub const fn effect(self) -> Option<&'static str> {
        match self {
            Self::Led => None,
            Self::FixedAddress => {
                Some("its address keeps working, and clients on other hosts reconnect once")
            }
            Self::Unknown => Some("clients that know only its address can't write while it is a replica"),
        }
    }
}

/// Background task that supervises the forwarding of this node's clients to a master on another node. It disconnects clients that
/// bypassed the sidecar, and stops forwarding once this node is master again.
pub async fn run(agent: Arc<Agent>) {
    // While no sidecar ran, or while it hung, clients have reached the server itself.
    let mut may_have_strays = true;
    let mut had_bridge = false;
    loop {
        let slept_at = agent.clock.now();
        agent.clock.sleep(PERIOD).await;
        if agent.clock.since(slept_at) > HUNG_AFTER {
            // The guard needs a moment to restore the rules.
            may_have_strays = true;
            continue;
        }
        if !agent.environment.serves_fixed_address() {
            may_have_strays = false;
            continue;
        }
        let _changing = agent.fixed_address.lock().await;
        let has_bridge = addresses::has_filtered_bridge();
        // After a boot, the host's first bridge may have come after the rules.
        if has_bridge && !had_bridge {
            let config = agent.config();
            let _stay_as_they_are = spawn_blocking(move || fixed_address::reinstall(&config)).await;
            may_have_strays = true;
        }
        had_bridge = has_bridge;
        if agent.is_role_back().await {
            agent.end_fixed_address().await;
        } else if may_have_strays {
            may_have_strays = !agent.disconnect_strays().await;
        }
    }
}

impl Agent {
    pub(crate) fn client_route(&self, transaction: &Transaction) -> ClientRoute {
        let returns = transaction.options().is_some_and(|options| !options.return_to.is_empty());
        ClientRoute::of(&self.config(), self.has_managers() || transaction.topology.has_shards(), returns)
    }

    pub(crate) fn has_managers(&self) -> bool {
        self.driver.as_ref().is_some_and(|driver| !driver.managers().known().is_empty())
    }

    /// Starts intercepting new clients of this node's server if the master role is about to move away and will return later.
    /// Returns how clients will reach the new master, or `None` if this node was only a temporary master.
    pub(crate) async fn prepare_clients(
        &self,
        transaction: &Transaction,
    ) -> Result<Option<ClientRoute>, StepError> {
        let _changing = self.fixed_address.lock().await;
        let route = self.client_route(transaction);
        let is_temporary = route == ClientRoute::FixedAddress && !self.is_home(transaction);
        if is_temporary {
            return Ok(None);
        }
        let is_surveyed = self.environment.serves_fixed_address() || transaction.topology.has_shards();
        let survey = if is_surveyed { None } else { self.survey_own(transaction).await? };
        if let Some(survey) = &survey {
            self.check_new_clients(survey, transaction).await?;
        }
        self.await_probes().await;
        if route != ClientRoute::FixedAddress {
            return Ok((transaction.topology.master_moves == 0).then_some(route));
        }
        let is_served = self.begin_fixed_address(survey).await.map_err(|error| {
            StepError::waits(
                Code::MasterStays,
                format!("the sidecar can't take over the clients of this node's address: {error}"),
            )
        })?;
        Ok(Some(if is_served { route } else { ClientRoute::Unknown }))
    }

    /// Returns false if there is no address to serve. Without a survey, the ports of an earlier call apply.
    async fn begin_fixed_address(&self, survey: Option<Survey>) -> io::Result<bool> {
        if let Some(Survey { listeners, served_ports, peer_hosts, .. }) = survey {
            let config = self.config();
            let mut ports = Vec::new();
            for number in served_ports {
                let mut tls = None;
                if listeners.tls_port == Some(number) {
                    let keys = keys::of_server(&config, &listeners, &fixed_address::directory(&config)).await;
                    tls = Some(
                        keys.ok_or_else(|| io::Error::other("the server's TLS files can't be read"))?
                            .options()
                            .clone(),
                    );
                }
                ports.push(ClientPort { number, tls });
            }
            fixed_address::record_ports(&config, &ports)?;
            spawn_blocking(move || replicas::include(&config, &peer_hosts))
                .await?
                .map_err(io::Error::other)?;
        }
        self.environment.begin_fixed_address().await
    }

    async fn end_fixed_address(&self) {
        match self.environment.end_fixed_address().await {
            Ok(()) => {
                tracing::info!("the master role is back, so new clients reach this node's server directly")
            }
            Err(error) if self.log_allowed("fixed address").is_some() => {
                tracing::warn!(%error, "new clients still reach this node's server through the sidecar");
            }
            Err(_) => {}
        }
    }

    /// Disconnects clients that reached this node's server directly while it is a replica, so that they reconnect through the
    /// sidecar. Returns false if this isn't possible yet and should be retried.
    async fn disconnect_strays(&self) -> bool {
        let (Some(driver), Some(upkeep)) = (&self.driver, self.upkeep()) else { return true };
        let has_rules = segue_intercept::watch::wanted(&self.config().state.dir).is_some();
        match driver.status().await {
            Ok(own) if own.is_master => return true,
            Ok(_) if has_rules => {}
            _ => return false,
        }
        let disconnected = upkeep.disconnect_clients(&|from| self.environment.would_divert(from)).await;
        if let Ok(clients @ 1..) = disconnected {
            tracing::warn!(
                clients,
                "clients had reached this node's replica while the sidecar was away, and were disconnected"
            );
        }
        disconnected.is_ok()
    }

    fn is_home(&self, transaction: &Transaction) -> bool {
        transaction.options().is_some_and(|options| options.return_to.contains(&self.node))
    }

    async fn is_role_back(&self) -> bool {
        let Some(driver) = &self.driver else { return false };
        let is_master = driver.status().await.is_ok_and(|own| own.is_master);
        let state = self.state();
        let may_leave = |running: &Transaction| {
            let is_leaving = running.unfinished().any(|action| action.step == Step::MoveMaster);
            is_leaving || !self.is_home(running) || !running.topology.is_master(&self.node)
        };
        is_master && self.is_current.load(Relaxed) && !state.running().is_some_and(may_leave)
    }
}
