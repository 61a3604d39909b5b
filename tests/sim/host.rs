//! A node's hooks, and a relay that has nothing to translate.

use std::{io, sync::Arc, time::Duration};

use async_trait::async_trait;
use segue_agent::{
    Agent,
    environment::{Environment, Placeholders},
};
use segue_api::{RefusalStatus, code::Code};
use segue_config::{Config, StoreAddress, hook::Hook};
use segue_core::{PeerName, Protocol, Release, StreamPosition};
use segue_redis::Redis;
use segue_relay::{DataLosses, ReplicationStatus};
use segue_store::cause::Cause;
use segue_upgrade::steps::Generation;
use tokio::sync::oneshot;

use crate::{
    checks::Data,
    faults::Operation,
    server::{Role, at_port},
    world::{Handle, World, note},
};

/// The hooks of every node. [`World::run_hook`] interprets their arguments.
pub const HOOKS: &str = r#"[upgrade.hooks]
stop = ["/bin/sh", "stop"]
set_aside = ["/bin/sh", "set_aside", "{data}"]
install = ["/bin/sh", "install", "{release}"]
start = ["/bin/sh", "start", "{master_port}", "{master_host}"]
"#;

impl World {
    fn run_hook(&mut self, at: usize, arguments: &[String]) -> bool {
        note!(self, "{} runs the hook {arguments:?}", self.names[at]);
        // A hook ends with its host.
        if self.sidecars[at].has_lost_state || self.faults.fails_hook(&mut self.rng, &self.setup, self.now) {
            return false;
        }
        let restart = self.setup.strategy.master_restart.filter(|_| self.is_agreed(at));
        let server = &mut self.servers[at];
        match (&*arguments[0], arguments.get(1).map_or("", String::as_str)) {
            ("stop", _) => {
                self.check_stop(at);
                self.check_quorum(at);
                self.stop(at);
            }
            ("start", _) if server.is_running => {}
            _ if server.is_running => return false,
            ("set_aside", "keep") => {}
            // The master returns to a copy from before its upgrade, unless the old release reads its files.
            ("set_aside", _)
                if restart
                    .is_some_and(|restart| !restart.is_one_way || server.files < Some(Generation::New)) =>
            {
                server.files = None;
            }
            ("set_aside", _) => {
                (server.files, server.data, server.history) = (None, Data::EMPTY, self.ledger.new_history());
                server.save();
            }
            ("install", release) => {
                server.installed = if release == "redis-8.0" { Generation::New } else { Generation::Old };
            }
            _ if server.files > Some(server.installed) => return false,
            (_, port) => {
                self.save_role(at, port.parse().map_or(Role::Master, |port| Role::ReplicaOf(at_port(port))));
                self.start(at);
            }
        }
        true
    }
}

#[async_trait]
impl Environment for Handle {
    async fn run_hook(
        &self,
        _: &str,
        hook: &Hook,
        value: Placeholders<'_>,
        _: segue_agent::environment::Limit<'_>,
    ) -> (Vec<String>, Result<(), Cause>) {
        let ((_, arguments), (done, ended)) = (hook.render(value), oneshot::channel());
        {
            let (mut world, node) = (self.lock(), self.node);
            world.operate(Operation::Hook, node, node);
            let time = world.rng.u64(10..300);
            world.after(time, move |world| {
                let is_start = arguments[0] == "start";
                // A one-way master that comes up after its sidecar has given up is taken back like one that never did.
                if done.send(world.run_hook(node, &arguments)) == Err(true) && is_start {
                    world.servers[node].files = None;
                }
            });
        }
        (
            Vec::new(),
            if ended.await == Ok(true) {
                Ok(())
            } else {
                Err(Cause::Family(Code::HookFailed, "the hook failed".into()))
            },
        )
    }

    async fn unpin(&self, _: String) {
        let mut world = self.lock();
        if world
            .servers
            .iter()
            .any(|server| server.runs == Generation::Old && !server.is_tampered && !server.is_crashed)
        {
            world.fail("a node is finalized before all are upgraded".to_owned());
        }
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
        Vec::new()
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

    async fn apply_agreed(&self, _: &Agent) {}
}
