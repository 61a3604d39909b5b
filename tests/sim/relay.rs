//! A node's relay. It translates nothing, but keeps the settings that decide what its links let through.

use std::{io, net::IpAddr, sync::Arc, time::Duration};

use async_trait::async_trait;
use segue_agent::{
    Agent,
    environment::{
        links::{Agreed, Links},
        relay::{Limit, Placeholders, Relay},
    },
};
use segue_api::{RefusalStatus, TranslationChange, TranslationStatus, code::Code};
use segue_config::{Config, StoreAddress, hook::Hook};
use segue_core::{PeerName, Protocol, Release, StreamPosition};
use segue_redis::Redis;
use segue_relay::{ChangeError, DataLosses, ReplicationStatus, unfit_master::RefusedSync};
use segue_store::cause::Cause;
use segue_upgrade::steps::Generation;
use tokio::sync::oneshot;

use crate::{
    faults::Operation,
    world::{Handle, World},
};

impl World {
    /// Checks that the links of a server that is about to start on the new release are limited to the old one's formats.
    pub fn check_pin(&mut self, at: usize) {
        let is_needed = self.mesh.state.pinned_release(&self.names[at]).is_some()
            && self.servers[at].installed == Generation::New;
        if is_needed && !self.sidecars[at].is_pinned {
            self.fail(format!("{} starts the new release with links that aren't pinned", self.names[at]));
        }
    }
}

#[async_trait]
impl Relay for Handle {
    async fn run_hook(
        &self,
        _: &str,
        hook: &Hook,
        value: Placeholders<'_>,
        _: Limit<'_>,
    ) -> (Vec<String>, Result<(), Cause>) {
        let ((_, arguments), (done, ended)) = (hook.render(value), oneshot::channel());
        {
            let (mut world, node) = (self.lock(), self.node);
            world.operate(Operation::Hook, node, node);
            if arguments[0] == "stop" {
                world.on_stop_hook(node);
            }
            let is_slow = world.setup.has_slow_balancer && arguments[0] == "master_moved" && node > 0;
            let time = world.rng.u64(if is_slow { 5000..8000 } else { 10..300 });
            let stops = world.sidecars[node].hook_stops;
            let master = world.ledger.master(world.servers[node].shard);
            let has_other_copy =
                arguments[0] == "set_aside" && master != node && world.servers[master].is_running;
            world.after(time, move |world| {
                if arguments[0] == "master_moved" && world.sidecars[node].hook_stops != stops {
                    return;
                }
                let is_start = arguments[0] == "start";
                // A one-way master that comes up after its sidecar has given up is taken back like one that never did.
                if done.send(world.run_hook(node, &arguments)) == Err(true) && is_start {
                    world.servers[node].files = None;
                }
                // The master has failed while the hook was running.
                if has_other_copy && !world.servers[master].is_running {
                    world.forgive_writes_without_copy(node);
                }
            });
        }
        let failure = Cause::Family(Code::HookFailed, "the hook failed".into());
        (Vec::new(), if ended.await == Ok(true) { Ok(()) } else { Err(failure) })
    }

    async fn apply_agreed(&self, agent: &Agent) {
        segue_agent::apply_agreed(agent, self).await;
    }

    async fn unpin(&self, _: String) {
        let mut world = self.lock();
        world.sidecars[self.node].is_pinned = false;
        if world
            .servers
            .iter()
            .any(|server| server.runs == Generation::Old && !server.is_tampered && !server.is_crashed)
        {
            world.fail("a node is finalized before all are upgraded".to_owned());
        }
    }

    fn serves_fixed_address(&self) -> bool {
        self.lock().sidecars[self.node].serves_fixed_address
    }

    fn would_divert(&self, _: IpAddr) -> bool {
        self.serves_fixed_address()
    }

    async fn begin_fixed_address(&self) -> io::Result<bool> {
        self.lock().set_fixed_address(self.node, true);
        Ok(true)
    }

    async fn end_fixed_address(&self) -> io::Result<()> {
        self.lock().set_fixed_address(self.node, false);
        Ok(())
    }

    fn config(&self) -> Arc<Config> {
        self.config.clone()
    }

    fn protocol(&self) -> &dyn Protocol {
        &Redis
    }

    fn data_totals(&self) -> DataLosses {
        DataLosses::default()
    }

    fn lacking(&self) -> Vec<PeerName> {
        Vec::new()
    }

    fn modules_to_load(&self, _: &Release) -> Vec<String> {
        Vec::new()
    }

    fn refused_peers(&self, _: Duration) -> Vec<RefusalStatus> {
        Vec::from_iter(self.lock().refusal_by(self.node))
    }

    fn position_of(&self, _: &PeerName) -> Option<StreamPosition> {
        None
    }

    fn carries(&self, _: &PeerName) -> Option<bool> {
        None
    }

    fn carries_bus_to(&self, _: &PeerName) -> bool {
        false
    }

    fn replication_status(&self) -> ReplicationStatus {
        ReplicationStatus { release: None, links: Vec::new(), outdated: 0 }
    }

    fn reconnect_replica(&self, _: Option<PeerName>) {}

    async fn ask_own_release(&self) {}

    async fn try_dial(&self, _: &StoreAddress) -> io::Result<()> {
        Ok(())
    }
}

#[async_trait]
impl Links for Handle {
    fn inform(&self, agreed: Agreed) {
        let sidecar = &mut self.lock().sidecars[self.node];
        (sidecar.accepts_losses, sidecar.agreed_master) = (agreed.accepts_losses, agreed.master);
        sidecar.held = agreed.sync_rules.held;
    }

    async fn pin_release(&self, release: Option<Release>, _: String) {
        self.lock().sidecars[self.node].is_pinned = release.is_some();
    }

    fn refused_syncs(&self) -> Vec<RefusedSync> {
        Vec::new()
    }

    fn yield_pin(&self, _: &str) {
        unreachable!("the simulated links count no losses")
    }

    fn translation(&self) -> TranslationStatus {
        unreachable!("{UNCHANGED}")
    }

    fn set_translation(&self, _: TranslationChange) -> Result<(), ChangeError> {
        unreachable!("{UNCHANGED}")
    }

    fn set_lasting_translation(&self, _: &TranslationChange) -> Result<(), ChangeError> {
        unreachable!("{UNCHANGED}")
    }

    fn end_translation_of(&self, _: &str, _: segue_relay::TermEnding) {
        unreachable!("{UNCHANGED}")
    }

    async fn refresh_releases(&self) {
        unreachable!("{UNCHANGED}")
    }
}

const UNCHANGED: &str = "the simulated operator never changes the translation";
