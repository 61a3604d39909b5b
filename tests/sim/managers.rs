//! Failover managers that act independently of Segue: Sentinel, and the nodes of a sharded cluster.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use segue_config::Credentials;
use segue_store::{
    control::Managers,
    driver::{DriverError, Manager, RoleListener},
    switchover::Verdict,
};

use crate::{
    checks::Seen,
    server::{Role, Server, address},
    world::{Handle, Ms, TICK, World, note},
};

/// Number of nodes whose hosts run a Sentinel.
const HOSTS: usize = 3;
const HELLO_PERIOD: Ms = 2000;
const HELLO_AGE_MAX: Ms = 7000;
/// Time beyond `down-after-milliseconds` for which Sentinel tolerates a master that reports itself as a replica.
const WRONG_ROLE_TIME_MAX: Ms = 20_000;
/// Time after which Sentinel corrects a replica's role.
const CORRECTED_AFTER: Ms = 8000;
const RECONNECT_TIME: Ms = 1000;
const NODE_TIMEOUT: Ms = 3000;

/// Models a majority of the Sentinels, which can reach every server that isn't isolated.
pub struct Sentinels {
    down_after: Ms,
    pub master: usize,
    epoch: u64,
    is_own_choice: bool,
    answered_at: Ms,
    /// When the Sentinels last started a failover. The next field is when a failover in progress will promote a replica.
    pub began_at: Option<Ms>,
    promotes_at: Option<Ms>,
    /// When a failover last replaced each server.
    replaced_at: Vec<Option<Ms>>,
    /// The last hello that each sidecar received: master, epoch and time.
    hellos: Vec<Option<(usize, u64, Ms)>>,
}

impl Sentinels {
    pub fn new(down_after: Ms, nodes: usize) -> Self {
        let hellos = vec![Some((0, 0, 0)); nodes];
        Self {
            down_after,
            master: 0,
            epoch: 0,
            is_own_choice: false,
            answered_at: 0,
            began_at: None,
            promotes_at: None,
            replaced_at: vec![None; nodes],
            hellos,
        }
    }

    /// Makes a restarting sidecar forget the Sentinels' addresses.
    pub fn forget(&mut self, node: usize) {
        self.hellos[node] = None;
    }

    pub fn is_known_to(&self, node: usize) -> bool {
        self.hellos[node].is_some()
    }

    pub const fn is_busy(&self) -> bool {
        self.promotes_at.is_some()
    }

    pub const fn has_promoted(&self, server: usize) -> bool {
        self.is_own_choice && self.master == server
    }

    pub fn has_replaced_since(&self, server: usize, time: Ms) -> bool {
        self.replaced_at[server] >= Some(time)
    }

    const fn switch(&mut self, master: usize, is_own_choice: bool, now: Ms) {
        (self.master, self.is_own_choice, self.epoch) = (master, is_own_choice, self.epoch + 1);
        (self.answered_at, self.promotes_at) = (now, None);
    }
}

impl World {
    pub const fn hosts_sentinel(&self, node: usize) -> bool {
        self.sentinels.is_some() && node < HOSTS
    }

    pub fn announce(&mut self, at: usize, sent_at: Ms) {
        if self.sentinels.as_ref().is_none_or(|sentinels| sentinels.master == at) {
            return;
        }
        if self.servers[at].is_stray && self.has_raced(sent_at) {
            self.accept(at);
        } else if !self.ledger.is_master(at) && !self.servers[at].is_stray {
            self.fail(format!("Sentinel is told that {} is master", self.names[at]));
        }
        // Sentinel learns of it through the server.
        if !self.is_isolated(at) {
            self.sentinels.as_mut().unwrap().switch(at, false, self.now);
        }
    }

    pub fn tick_managers(&mut self) {
        for at in 0..self.servers.len() {
            let server = &self.servers[at];
            // Only a working sidecar can bar a server that its hook has started.
            let is_unattended =
                server.is_running && !server.is_barred && !(self.is_awake(at) && server.answers(self.now));
            self.servers[at].is_emptied &= !is_unattended;
        }
        if let Some(mut sentinels) = self.sentinels.take() {
            self.watch(&mut sentinels);
            self.sentinels = Some(sentinels);
        }
        for shard in (0..self.setup.shape.shards).filter(|_| self.setup.shape.shards > 1).collect::<Vec<_>>()
        {
            let master = self.ledger.master(shard);
            if self.servers[master].is_running {
                self.servers[master].role_since = self.now;
            } else if self.now > self.servers[master].role_since + NODE_TIMEOUT
                && self.fail_over(master).is_some()
            {
                self.seen.insert(Seen::ShardFailover);
            }
            let master = self.ledger.master(shard);
            for at in (0..self.servers.len()).filter(|at| *at != master) {
                if self.servers[at].shard == shard {
                    self.set_role(at, Role::ReplicaOf(master));
                }
            }
        }
    }

    /// Returns whether a server responds to a manager. A pause blocks Sentinel's connection too.
    fn responds(&self, at: usize) -> bool {
        self.servers[at].answers(self.now)
            && self.servers[at].paused_until <= self.now
            && !self.is_isolated(at)
    }

    fn watch(&mut self, sentinels: &mut Sentinels) {
        let (now, master) = (self.now, sentinels.master);
        let server = &self.servers[master];
        let has_wrong_role =
            !server.is_master() && now > server.role_since + sentinels.down_after + WRONG_ROLE_TIME_MAX;
        if self.responds(master) {
            sentinels.answered_at = now;
        }
        let is_down = has_wrong_role || now > sentinels.answered_at + sentinels.down_after;
        match sentinels.promotes_at {
            None if is_down && self.best_replica(master).is_some() => {
                note!(self, "Sentinel begins a failover");
                let promotes_at = now + self.rng.u64(..self.setup.failover_time_max);
                (sentinels.began_at, sentinels.promotes_at) = (Some(now), Some(promotes_at));
            }
            Some(at) if at <= now => match self.fail_over(master) {
                Some(promoted) => {
                    sentinels.replaced_at[master] = Some(now);
                    sentinels.switch(promoted, true, now);
                    self.seen.insert(Seen::Failover);
                }
                None => sentinels.promotes_at = None,
            },
            _ => {}
        }
        let master = sentinels.master;
        let is_sane = self.servers[master].is_master() && self.responds(master) && !sentinels.is_busy();
        for at in 0..self.servers.len() {
            let server = &self.servers[at];
            let is_wrong = at != master && server.role != Role::ReplicaOf(master);
            if is_sane
                && is_wrong
                && self.responds(at)
                && now > server.role_since.max(self.servers[master].role_since) + CORRECTED_AFTER
            {
                if self.ledger.is_master(at) {
                    sentinels.began_at = Some(now);
                    self.accept(master);
                }
                self.reconfigure(at, Role::ReplicaOf(master));
            }
            let is_due = (now + at as Ms * TICK).is_multiple_of(HELLO_PERIOD);
            if is_due && self.responds(at) {
                sentinels.hellos[at] = Some((master, sentinels.epoch, now));
            }
        }
    }

    fn best_replica(&self, master: usize) -> Option<usize> {
        let is_replica = |at: &usize| *at != master && self.servers[*at].shard == self.servers[master].shard;
        let able = (0..self.servers.len()).filter(is_replica).filter(|at| self.responds(*at));
        // A manager needs a moment to reconnect to a server that has just started.
        let is_unseen = |server: &Server| server.is_emptied && self.now < server.ready_at + RECONNECT_TIME;
        let able = able.filter(|at| !self.servers[*at].is_barred && !is_unseen(&self.servers[*at]));
        able.max_by_key(|at| self.servers[*at].data.offset)
    }

    pub fn fail_over(&mut self, master: usize) -> Option<usize> {
        let promoted = self.best_replica(master)?;
        note!(self, "a manager promotes {}", self.names[promoted]);
        self.reconfigure(promoted, Role::Master);
        self.servers.iter_mut().for_each(|server| server.deposed_by = None);
        self.accept(promoted);
        for at in (0..self.servers.len()).filter(|at| ![master, promoted].contains(at)) {
            if self.responds(at) && self.servers[at].shard == self.servers[promoted].shard {
                self.reconfigure(at, Role::ReplicaOf(promoted));
            }
        }
        Some(promoted)
    }

    /// Changes a role as Sentinel does, which also rewrites the config file and disconnects clients.
    pub fn reconfigure(&mut self, at: usize, role: Role) {
        note!(self, "a manager makes {} {role:?}", self.names[at]);
        self.set_role(at, role);
        self.save_role(at, role);
        self.servers[at].close_sessions();
    }
}

impl Handle {
    pub async fn query_sentinels(&self, time_max: Duration) -> Option<Verdict> {
        let is_isolated = {
            let world = self.lock();
            if !world.sentinels.as_ref()?.is_known_to(self.node) {
                return world.servers[self.node]
                    .answers(world.now)
                    .then(|| Verdict { is_busy: true, ..Verdict::default() });
            }
            world.is_isolated(self.node)
        };
        if is_isolated {
            self.wait(time_max.as_millis() as Ms).await;
            return Some(Verdict { is_busy: true, ..Verdict::default() });
        }
        let world = self.lock();
        let sentinels = world.sentinels.as_ref()?;
        let (master, is_own) = (Some(address(sentinels.master)), sentinels.master == self.node);
        Some(Verdict {
            master,
            is_own,
            epoch: sentinels.epoch,
            is_busy: sentinels.is_busy(),
            ..Verdict::default()
        })
    }
}

#[async_trait]
impl Managers for Handle {
    fn known(&self) -> Vec<Manager> {
        let world = self.lock();
        let hello = world.sentinels.as_ref().and_then(|sentinels| sentinels.hellos[self.node]);
        let manager =
            hello.filter(|(.., at)| world.now <= at + HELLO_AGE_MAX).map(|(master, epoch, _)| Manager {
                group: String::new(),
                description: String::new(),
                master: address(master),
                epoch,
                names_own_store: master == self.node,
            });
        manager.into_iter().collect()
    }

    fn are_on_own_host(&self) -> bool {
        self.lock().hosts_sentinel(self.node)
    }

    async fn find(&self) -> Result<Vec<Manager>, DriverError> {
        Ok(self.known())
    }

    fn set_login(&self, _: Option<&Credentials>) {}

    /// [`Self::known`] needs no subscription here.
    async fn watch(&self, _: &(dyn RoleListener + '_)) {
        std::future::pending().await
    }

    fn silent(&self, _: Option<Instant>) -> Option<String> {
        None
    }

    fn needed(&self) -> Option<String> {
        None
    }

    fn foreign_orders(&self) -> Option<String> {
        None
    }

    fn hidden_address(&self) -> &'static str {
        ""
    }
}
