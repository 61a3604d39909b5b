//! Keeps this node's address usable for writes while another node is master, in setups where clients have no other way to find
//! the new master.
//!
//! The sidecar starts intercepting new connections before the switchover. The switchover then disconnects the existing clients,
//! which reconnect through the sidecar and are proxied from then on.

use std::{io, sync::Arc, time::Duration};

use segue_api::code::Code;
use segue_base::atomic_file;
use segue_store::{cause::StepError, control::Store};
use segue_upgrade::{steps::Step, transaction::Transaction};
use tokio::sync::Mutex;

use super::{Routes, Survey, client_route::ClientRoute};
use crate::{PERIOD, environment::host::Rules, mesh::Mesh, node::Node, roles::Roles};

/// If two polls are further apart than this, the sidecar assumes that it was frozen and that clients may have reached
/// the server directly. The interception guard process lets them bypass a sidecar that has been unresponsive for 1.5 s.
const HUNG_AFTER: Duration = Duration::from_millis(1400);
/// The file in the state directory with the ID of the last transaction in which the address was served.
const SERVED_IN_FILE: &str = "fixed-address-served.json";

pub(crate) struct FixedAddress {
    node: Arc<Node>,
    mesh: Arc<Mesh>,
    roles: Arc<Roles>,
    routes: Arc<Routes>,
    /// Serializes starting and stopping the interception of the server's clients.
    changing: Mutex<()>,
}

impl FixedAddress {
    pub fn new(node: &Arc<Node>, mesh: &Arc<Mesh>, roles: &Arc<Roles>, routes: &Arc<Routes>) -> Self {
        Self {
            node: node.clone(),
            mesh: mesh.clone(),
            roles: roles.clone(),
            routes: routes.clone(),
            changing: Mutex::default(),
        }
    }

    /// Supervises the forwarding of this node's clients to a master on another node. It disconnects those that are connected to the
    /// replica itself, and stops forwarding once this node is master again.
    pub async fn run(&self) {
        let Self { node, roles, .. } = self;
        let Some(driver) = &node.driver else { return };
        // Clients reach the server itself until the forwarding begins, and while no sidecar works. A switchover disconnects them,
        // unless it is interrupted.
        let mut may_have_strays = true;
        let mut had_bridge = false;
        let mut was_replica = false;
        let mut round_at = node.clock.uptime();
        loop {
            node.clock.sleep(PERIOD).await;
            let previous_at = std::mem::replace(&mut round_at, node.clock.uptime());
            if !node.relay.serves_fixed_address() {
                may_have_strays = true;
                self.resume_after_failover(&**driver).await;
                continue;
            }
            // After a freeze, the guard needs a moment to restore the rules.
            if round_at.saturating_sub(previous_at) > HUNG_AFTER {
                may_have_strays = true;
                continue;
            }
            let _changing = self.changing.lock().await;
            let has_bridge = node.host.has_filtered_bridge();
            // After a boot, the host's first bridge may have come after the rules.
            if has_bridge && !had_bridge {
                node.host.reinstall_fixed_address(node.config()).await;
                may_have_strays = true;
            }
            had_bridge = has_bridge;
            let Ok(own) = driver.status().await else { continue };
            // A switchover gets one round to disconnect them. After that, it may be waiting for the mesh.
            let is_left_to_switchover = roles.is_switching_over() && !was_replica;
            was_replica = !own.is_master;
            if own.is_master && self.is_role_back() {
                self.end().await;
            } else if !own.is_master && may_have_strays && !is_left_to_switchover {
                may_have_strays = !self.disconnect_strays().await;
            }
        }
    }

    /// Starts intercepting new clients of this node's server if the master role is about to move away and will return later.
    /// Returns how clients will reach the new master, or `None` if this node was only a temporary master.
    pub(crate) async fn prepare_clients(
        &self,
        transaction: &Transaction,
    ) -> Result<Option<ClientRoute>, StepError> {
        let _changing = self.changing.lock().await;
        let route = self.routes.client_route(transaction);
        let is_temporary = route == ClientRoute::FixedAddress && !self.is_home(transaction);
        if is_temporary {
            return Ok(None);
        }
        let is_surveyed = self.node.relay.serves_fixed_address() || transaction.topology.has_shards();
        let survey = if is_surveyed { None } else { self.routes.survey_own(transaction).await? };
        if let Some(survey) = &survey {
            self.routes.check_new_clients(survey, transaction).await?;
        }
        self.routes.await_probes().await;
        if route != ClientRoute::FixedAddress {
            return Ok((transaction.topology.master_moves == 0).then_some(route));
        }
        let is_served = self.begin(survey).await.map_err(|error| {
            StepError::waits(
                Code::MasterStays,
                format!("the sidecar can't take over the clients of this node's address: {error}"),
            )
        })?;
        self.record_served(is_served.then_some(transaction.id));
        Ok(Some(if is_served { route } else { ClientRoute::Unknown }))
    }

    /// Forwards clients again if the role has come back and then left without a switchover, as in an election after a restart.
    async fn resume_after_failover(&self, driver: &dyn Store) {
        let state = self.mesh.state();
        let Some(running) = state.running() else { return };
        if !self.is_role_away(running) || !driver.status().await.is_ok_and(|own| !own.is_master) {
            return;
        }
        let _changing = self.changing.lock().await;
        // Only the survey of a master finds out which ports can be served.
        let mut before_failover = running.clone();
        before_failover.topology.set_master(&self.node.name);
        let Ok(survey) = self.routes.survey_own(&before_failover).await else { return };
        match self.begin(survey).await {
            Ok(true) => tracing::warn!(
                "the master role has left without a switchover, so clients are forwarded again"
            ),
            Ok(false) => self.record_served(None),
            Err(error) if self.node.log_allowed("fixed address").is_some() => {
                tracing::warn!(%error, "the clients of this node's address can't be forwarded to the new master");
            }
            Err(_) => {}
        }
    }

    /// Returns false if there is no address to serve. Without a survey, the ports of an earlier call apply.
    async fn begin(&self, survey: Option<Survey>) -> io::Result<bool> {
        if let Some(Survey { listeners, served_ports, peer_hosts, .. }) = survey {
            let config = self.node.config();
            self.node.host.record_client_ports(&config, &listeners, served_ports).await?;
            self.node.host.intercept_replicas(config, peer_hosts).await?;
        }
        self.node.relay.begin_fixed_address().await
    }

    async fn end(&self) {
        match self.node.relay.end_fixed_address().await {
            Ok(()) => {
                tracing::info!("the master role is back, so new clients reach this node's server directly")
            }
            Err(error) if self.node.log_allowed("fixed address").is_some() => {
                tracing::warn!(%error, "new clients still reach this node's server through the sidecar");
            }
            Err(_) => {}
        }
    }

    /// Disconnects the clients of this node's replica, so that they reconnect through the sidecar. Returns false if this isn't
    /// possible yet and should be retried.
    async fn disconnect_strays(&self) -> bool {
        let Some(upkeep) = self.node.upkeep() else { return true };
        if self.node.host.rules(&self.node.config()) != Rules::Installed {
            return false;
        }
        let disconnected = upkeep.disconnect_clients(&|from| self.node.relay.would_divert(from)).await;
        if let Ok(clients @ 1..) = disconnected {
            tracing::warn!(
                clients,
                "clients had reached this node's replica without the sidecar, and were disconnected"
            );
        }
        disconnected.is_ok()
    }

    fn is_home(&self, transaction: &Transaction) -> bool {
        transaction.options().is_some_and(|options| options.return_to.contains(&self.node.name))
    }

    fn record_served(&self, transaction: Option<u64>) {
        let dir = &self.node.config().state.dir;
        if let Err(error) = atomic_file::write_json(dir, &dir.join(SERVED_IN_FILE), &transaction) {
            tracing::warn!(%error, file = SERVED_IN_FILE, "after a failover, this node's address may not be served");
        }
    }

    fn was_served_in(&self, transaction: &Transaction) -> bool {
        let recorded =
            atomic_file::read_json::<Option<u64>>(&self.node.config().state.dir.join(SERVED_IN_FILE));
        matches!(recorded, Ok(Some(Some(id))) if id == transaction.id)
    }

    /// Returns whether clients rely on this node's address while another node is master. The route alone doesn't show that,
    /// because a sidecar that has just started knows of no Sentinel yet.
    fn is_role_away(&self, running: &Transaction) -> bool {
        self.mesh.is_current()
            && self.is_home(running)
            && !running.topology.is_master(&self.node.name)
            && self.routes.client_route(running) == ClientRoute::FixedAddress
            && self.was_served_in(running)
    }

    /// Returns whether this node's server, which is master, will stay that.
    fn is_role_back(&self) -> bool {
        let state = self.mesh.state();
        let may_leave = |running: &Transaction| {
            let is_leaving = running.unfinished().any(|action| action.step == Step::MoveMaster);
            is_leaving || !self.is_home(running) || !running.topology.is_master(&self.node.name)
        };
        self.mesh.is_current() && !state.running().is_some_and(may_leave)
    }
}
