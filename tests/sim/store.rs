//! The driver of the simulated servers. Its commands travel through sockets, where they can be delayed and outlive their sender.

use std::time::Duration;

use async_trait::async_trait;
use segue_config::StoreAddress;
use segue_core::{Protocol, Release};
use segue_store::{
    cause::StepError,
    control::{DataPlan, Managers, Setup, StartRole, Store, WriteQuorum},
    driver::{
        ClusterDriver, ClusterLimits, ClusterNode, Demoted, DriverError, Moved, Shard, StoreStatus,
        Switchover, SwitchoverControl,
    },
    origin::Origin,
    position::{Position, Progress},
    switchover::{self, Fencing, Pair, Party, Session, SwitchoverStage, Verdict, parking_address},
};
use tokio::sync::oneshot;

use crate::{
    checks::Seen,
    disk::ConfigWriter,
    faults::Operation,
    server::{Command, Role, address, at_port},
    world::{Handle, Ms, World},
};

const ANSWER_TIME_MAX: Ms = 2000;
/// Delay between the end of the maximum pause and the postponement's guard taking action.
const GUARD_DELAY: Ms = 2000;
/// TCP retransmission timeout.
const RETRANSMIT_TIME: Ms = 200;

fn not_yet<T>(why: &str) -> Result<T, DriverError> {
    Err(DriverError::NotYet(why.to_owned()))
}

struct Segment {
    sender: usize,
    server: usize,
    place: (u64, u32),
    command: Command,
    sent_at: Ms,
    answer: oneshot::Sender<Option<[StoreStatus; 2]>>,
}

impl World {
    fn deliver(&mut self, segment: Segment) {
        let Segment { sender, server, place, command, sent_at, .. } = segment;
        let is_closed = self.servers[server].session.0 != place.0;
        let is_due = self.servers[server].answers(self.now) && self.servers[server].session == place;
        if !self.delivers(sender, server) || !(is_closed || is_due) {
            return self.after(RETRANSMIT_TIME, |world| world.deliver(segment));
        }
        let answer = (!is_closed).then(|| {
            self.serve();
            self.servers[server].session.1 += 1;
            let before = self.status(server);
            self.execute(server, command, sender, sent_at);
            let after = self.status(server);
            self.serve();
            [before, after]
        });
        self.seen.extend((is_closed && command != Command::Status).then_some(Seen::Fenced));
        self.reply(server, sender, move || drop(segment.answer.send(answer)));
    }

    fn reply(&mut self, from: usize, to: usize, send: impl FnOnce() + Send + 'static) {
        if self.delivers(from, to) {
            send();
        } else {
            self.after(RETRANSMIT_TIME, move |world| world.reply(from, to, send));
        }
    }
}

impl Handle {
    /// Connects to a server and reads from it. The sidecar may freeze before it uses the answer.
    async fn query<T: Send>(
        &self,
        server: usize,
        operation: Operation,
        read: impl Fn(&mut World) -> T + Send + Sync,
    ) -> Result<T, DriverError> {
        for _ in 0..ANSWER_TIME_MAX / RETRANSMIT_TIME {
            let answer = {
                let mut world = self.lock();
                let is_reached = world.connects(self.node, server);
                if is_reached && !world.servers[server].is_running {
                    return not_yet("connection refused");
                }
                (is_reached && world.servers[server].answers(world.now)).then(|| {
                    let answer = read(&mut world);
                    world.operate(operation, self.node, server);
                    (answer, world.is_awake(self.node))
                })
            };
            match answer {
                Some((answer, true)) => return Ok(answer),
                Some((answer, false)) => {
                    self.wait(1).await;
                    return Ok(answer);
                }
                None => self.wait(RETRANSMIT_TIME).await,
            }
        }
        not_yet("no answer")
    }

    pub async fn read<T: Send>(
        &self,
        server: usize,
        read: impl Fn(&mut World) -> T + Send + Sync,
    ) -> Result<T, DriverError> {
        self.query(server, Operation::Read, read).await
    }

    async fn connect(&self, server: usize) -> Result<Socket<'_>, DriverError> {
        let open = |world: &mut World| {
            world.servers[server].close_sessions();
            world.servers[server].fenced_at = world.now;
            world.servers[server].session
        };
        Ok(Socket { handle: self, server, next: self.query(server, Operation::Open, open).await? })
    }
}

struct Socket<'a> {
    handle: &'a Handle,
    server: usize,
    next: (u64, u32),
}

impl Socket<'_> {
    /// Sends a command, and returns the server's status from before and after it.
    async fn send(&mut self, command: Command) -> Result<[StoreStatus; 2], DriverError> {
        let (answer, answered) = oneshot::channel();
        let (sender, server, place) = (self.handle.node, self.server, self.next);
        self.next.1 += 1;
        {
            let mut world = self.handle.lock();
            let delay = 1 + world.operate(Operation::of(command), sender, server);
            let segment = Segment { sender, server, place, command, sent_at: world.now, answer };
            world.after(delay, |world| world.deliver(segment));
        }
        match self.handle.timeout(ANSWER_TIME_MAX, answered).await {
            Some(Ok(Some(answer))) => Ok(answer),
            Some(_) => not_yet("connection closed"),
            None => not_yet("no answer"),
        }
    }
}

#[async_trait]
impl Session for Socket<'_> {
    async fn status(&mut self) -> Result<StoreStatus, DriverError> {
        self.send(Command::Status).await.map(|[status, _]| status)
    }

    async fn promote(&mut self) -> Result<(), DriverError> {
        self.send(Command::Promote).await.map(drop)
    }

    async fn follow(&mut self, master: &StoreAddress) -> Result<Option<Demoted>, DriverError> {
        let is_parking = *master == parking_address();
        let command = if is_parking { Command::Park } else { Command::Follow(at_port(master.port())) };
        let [before, _] = self.send(command).await?;
        Ok(before.is_master.then_some(Demoted { writes: None }))
    }

    async fn release(&mut self) -> Result<(), DriverError> {
        self.send(Command::Release).await.map(drop)
    }

    async fn announce(&mut self) -> Result<(), DriverError> {
        self.send(Command::Announce).await.map(drop)
    }
}

struct Sockets<'a> {
    old: Socket<'a>,
    new: Socket<'a>,
    pause_time_max: Ms,
    paused_at: Option<Ms>,
    is_demoted: bool,
    /// True from the start of the guard until it is dismissed.
    postpones: bool,
}

impl Sockets<'_> {
    async fn has_everything(&mut self, master: &StoreStatus) -> Result<bool, DriverError> {
        let successor = self.new.status().await?;
        Ok(successor.position().bytes_behind(&master.position()) == Progress::Behind { bytes: 0 })
    }

    fn now(&self) -> Ms {
        self.old.handle.lock().now
    }
}

#[async_trait]
impl Pair for Sockets<'_> {
    fn old_master(&mut self) -> &mut dyn Session {
        &mut self.old
    }

    fn successor(&mut self) -> &mut dyn Session {
        &mut self.new
    }

    async fn stage(&mut self) -> Result<SwitchoverStage, StepError> {
        let (old, new) = (self.old.status().await?, self.new.status().await?);
        match (old.is_master, new.is_master) {
            (true, false) => Ok(SwitchoverStage::Serving),
            _ if old.follows != Some(address(self.new.server)) => Err(StepError::failed("unexpected roles")),
            (_, true) => Ok(SwitchoverStage::Moved),
            _ if new.offset < old.offset => Ok(SwitchoverStage::Parked),
            _ => Ok(SwitchoverStage::Following),
        }
    }

    async fn prepare(&mut self) -> Result<Option<String>, StepError> {
        let successor = self.new.status().await?;
        if successor.link_up { Ok(successor.run_id) } else { Err(StepError::not_yet("no link")) }
    }

    async fn rewrite_config(&mut self, party: Party) -> Result<(), StepError> {
        let server = if party == Party::OldMaster { &mut self.old } else { &mut self.new };
        if server.handle.lock().setup.config_writer != ConfigWriter::Nobody {
            server.send(Command::RewriteConfig).await?;
        }
        Ok(())
    }

    async fn pause(&mut self) -> Result<(), StepError> {
        {
            let mut world = self.old.handle.lock();
            self.postpones = world.setup.can_hold;
            if self.postpones {
                world.start_guard(self.old.server, self.pause_time_max + GUARD_DELAY);
            }
        }
        let until = *self.paused_at.insert(self.now()) + self.pause_time_max;
        let [_, paused] = self.old.send(Command::Pause(self.pause_time_max)).await?;
        while !self.has_everything(&paused).await? {
            if self.now() >= until {
                return Err(StepError::not_yet("the successor lags"));
            }
            self.old.handle.wait(100).await;
        }
        Ok(())
    }

    async fn demote(&mut self) -> Result<(), StepError> {
        self.is_demoted = true;
        let park = if self.postpones { Command::ParkAndPostpone } else { Command::Park };
        let [_, parked] = self.old.send(park).await?;
        if self.has_everything(&parked).await? { Ok(()) } else { Err(StepError::not_yet("a late write")) }
    }

    async fn hold(&mut self) -> Result<bool, StepError> {
        let can_hold = self.old.handle.lock().setup.can_hold;
        self.new.send(if can_hold { Command::Hold } else { Command::Status }).await?;
        Ok(can_hold)
    }

    async fn follow(&mut self) -> Result<(), StepError> {
        let follow = if self.postpones { Command::FollowPostponed } else { Command::Follow };
        Ok(self.old.send(follow(self.new.server)).await.map(drop)?)
    }

    async fn tell(&mut self) {
        drop(self.new.announce().await);
        if self.old.handle.lock().setup.has_fixed_address() {
            drop(self.old.send(Command::Disconnect).await);
        }
        if self.postpones {
            drop(self.old.send(Command::EndPostponement).await);
        }
    }

    fn paused_for(&self) -> Option<Duration> {
        let limit = if self.is_demoted { Ms::MAX } else { self.pause_time_max };
        Some(Duration::from_millis((self.now() - self.paused_at?).min(limit)))
    }

    async fn resume(&mut self) {
        if std::mem::take(&mut self.postpones) {
            let is_postponed = self.old.handle.lock().servers[self.old.server].is_writable_replica;
            if is_postponed && self.old.send(Command::EndPostponement).await.is_err() {
                return;
            }
            self.old.handle.lock().servers[self.old.server].guard_at = None;
        }
        if self.paused_at.is_some() {
            drop(self.old.release().await);
        }
    }

    async fn confirm(&mut self) -> Result<Moved, StepError> {
        let world = self.old.handle.lock();
        let is_named = world.sentinels.as_ref().is_none_or(|sentinels| sentinels.master == self.new.server);
        let is_served = is_named && world.servers[self.new.server].is_writable(world.now);
        if is_served { Ok(Moved::default()) } else { Err(StepError::not_yet("clients can't write")) }
    }
}

#[async_trait]
impl Fencing for Handle {
    async fn open(&self, server: Option<&StoreAddress>) -> Result<Box<dyn Session + '_>, DriverError> {
        Ok(Box::new(self.connect(server.map_or(self.node, |server| at_port(server.port()))).await?))
    }

    async fn verdict(&self, time_max: Duration) -> Option<Verdict> {
        self.query_sentinels(time_max).await
    }
}

#[async_trait]
impl Store for Handle {
    async fn status(&self) -> Result<StoreStatus, DriverError> {
        let read = |world: &mut World| {
            world.remember(self.node);
            world.status(self.node)
        };
        self.read(self.node, read).await
    }

    async fn status_of(&self, store: &StoreAddress) -> Result<StoreStatus, DriverError> {
        let server = at_port(store.port());
        self.read(server, |world| world.status(server)).await
    }

    async fn branch_offset(&self, store: Option<&StoreAddress>) -> Option<u64> {
        let server = store.map_or(self.node, |store| at_port(store.port()));
        self.read(server, |world| world.servers[server].branch_offset).await.ok()?
    }

    async fn origin(&self, store: Option<&StoreAddress>) -> Origin {
        if self.lock().setup.has_exec_driver {
            return Origin::default();
        }
        let server = store.map_or(self.node, |store| at_port(store.port()));
        let origin = |world: &mut World| {
            let server = &world.servers[server];
            Origin {
                has_configured_role: server.has_configured_role() && world.setup.shape.shards == 1,
                is_master_since_start: server.has_configured_role() && server.is_master(),
                may_be_promoted: !server.has_configured_role() && server.is_master(),
                has_data_from_log: server.lacks_offset && server.data.offset > 0,
            }
        };
        self.read(server, origin).await.unwrap_or_default()
    }

    async fn write_quorum(&self, store: Option<&StoreAddress>) -> Result<WriteQuorum, DriverError> {
        let world = self.lock();
        let server = store.map_or(self.node, |store| at_port(store.port()));
        Ok(WriteQuorum { needed: world.setup.replicas_min, good: world.good_replicas(server).count() })
    }

    async fn write_role(&self, role: StartRole<'_>) -> Result<(), DriverError> {
        match self.lock().setup.config_writer {
            ConfigWriter::Sidecar => {}
            ConfigWriter::Negligent => return Ok(()),
            ConfigWriter::Server | ConfigWriter::Nobody => return not_yet("permission denied"),
        }
        let read = self.lock().servers[self.node].config_revision;
        if Store::status(self).await?.is_master != role.expects_master() {
            return not_yet("the role has changed");
        }
        let disk_time = self.lock().rng.u64(1..200);
        self.wait(disk_time).await;
        let role = match role.master() {
            None => Role::Master,
            Some(master) if *master == parking_address() => Role::Parked,
            Some(master) => Role::ReplicaOf(at_port(master.port())),
        };
        let replace = |world: &mut World| {
            if world.servers[self.node].config_revision != read {
                return not_yet("the file has changed");
            }
            world.save_role(self.node, role);
            Ok(())
        };
        self.query(self.node, Operation::SaveRole, replace).await?
    }

    async fn rewrite_config(&self) -> Result<(), DriverError> {
        if self.lock().setup.config_writer == ConfigWriter::Nobody {
            return not_yet("no config file");
        }
        self.query(self.node, Operation::SaveRole, |world| {
            world.save_role(self.node, world.servers[self.node].role)
        })
        .await
    }

    async fn follow(&self, master: &StoreAddress) -> Result<Option<Demoted>, DriverError> {
        self.connect(self.node).await?.follow(master).await
    }

    async fn promote(&self) -> Result<(), DriverError> {
        if self.lock().setup.has_exec_driver {
            return Err(DriverError::Failed("no such command".to_owned()));
        }
        self.connect(self.node).await?.promote().await
    }

    async fn switch_over(
        &self,
        switchover: &Switchover,
        control: &(dyn SwitchoverControl + '_),
    ) -> Result<Moved, StepError> {
        let pretends_until = self.lock().setup.pretends_until;
        if self.lock().now < pretends_until {
            return Ok(Moved::default());
        }
        let mut old = self.connect(self.node).await?;
        if old.status().await?.follows == Some(parking_address()) {
            return Err(switchover::restore(&mut old, control, "interrupted").await);
        }
        let new = self.connect(at_port(switchover.to.port())).await?;
        let pause_time_max = switchover.pause_time_max.as_millis() as Ms;
        switchover::run(
            &mut Sockets { old, new, pause_time_max, paused_at: None, is_demoted: false, postpones: false },
            control,
        )
        .await
    }

    fn progress(&self, replica: &Position<'_>, master: &Position<'_>) -> Progress {
        replica.bytes_behind(master)
    }

    fn data_plan(&self, protocol: &dyn Protocol, writer: &Release, reader: &Release) -> DataPlan {
        DataPlan::by_link(protocol, writer, reader)
    }

    fn fencing(&self) -> Option<&dyn Fencing> {
        (!self.lock().setup.has_exec_driver).then_some(self)
    }

    fn managers(&self) -> &dyn Managers {
        self
    }

    fn cluster(&self) -> Option<&dyn ClusterDriver> {
        (self.lock().setup.shape.shards > 1).then_some(self)
    }

    fn setup(&self) -> &dyn Setup {
        self
    }

    async fn wait_until_down(&self) {
        std::future::pending().await
    }

    async fn write_refusal(&self) -> Result<Option<String>, DriverError> {
        let world = self.lock();
        let lacks_replicas = world.good_replicas(self.node).count() < world.setup.replicas_min;
        Ok((lacks_replicas && world.servers[self.node].is_writable(world.now))
            .then(|| "NOREPLICAS".to_owned()))
    }

    async fn preflight(&self) -> Result<Vec<String>, StepError> {
        Ok(Vec::new())
    }

    async fn compare(&self, _: &StoreAddress, _: usize) -> Result<Vec<String>, DriverError> {
        Ok(Vec::new())
    }

    async fn has_followed_since(&self, _: &str) -> bool {
        true
    }
}

#[async_trait]
impl ClusterDriver for Handle {
    async fn shards(&self, _: &[ClusterNode]) -> Result<Vec<Shard>, DriverError> {
        let world = self.lock();
        let shard = |shard| {
            let master = world.ledger.master(shard);
            let replicas = (0..world.servers.len())
                .filter(|at| *at != master && world.servers[*at].shard == shard && !world.is_dropped(*at));
            Shard {
                master: world.names[master].clone(),
                replicas: replicas.map(|at| world.names[at].clone()).collect(),
            }
        };
        Ok((0..world.setup.shape.shards).map(shard).collect())
    }

    async fn check(&self, nodes: &[ClusterNode], _: ClusterLimits) -> Result<(), DriverError> {
        for (_, store) in nodes {
            let status = self.status_of(store).await?;
            if !status.is_master && !status.link_up {
                return not_yet("a replica has no link");
            }
        }
        Ok(())
    }

    async fn replicate(&self, _: &StoreAddress) -> Result<(), DriverError> {
        if Store::status(self).await?.is_master { not_yet("it is master") } else { Ok(()) }
    }

    async fn take_over(&self) -> Result<(), DriverError> {
        self.connect(self.node).await?.send(Command::TakeOver).await.map(drop)
    }

    async fn fail_over(
        &self,
        to: &StoreAddress,
        control: &(dyn SwitchoverControl + '_),
    ) -> Result<(), DriverError> {
        let mut replica = self.connect(at_port(to.port())).await?;
        let has_moved = replica.status().await?.is_master
            || control.still_wanted().await && replica.send(Command::FailOver).await?[1].is_master;
        if has_moved { Ok(()) } else { not_yet("the role has not moved") }
    }
}
