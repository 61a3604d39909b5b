//! Receives the steps of a switchover in a sidecar that proxies clients to the master, and moves their connections to the new
//! master accordingly.

use std::{
    future::pending,
    hash::{BuildHasher, RandomState},
    pin::pin,
    time::Duration,
};

use async_trait::async_trait;
use futures_util::{StreamExt, stream::FuturesUnordered};
use segue_core::PeerName;
use segue_store::{
    carried::{CarriedClients, Master, NotReady, SwitchoverNotices},
    directory::NodeDirectory,
    driver::{ConnectOptions, DriverError},
};
use tokio::time::{sleep, timeout};

use super::{
    earlier,
    messages::{Answer, Attempt, Barrier, NOTICES, Notice, REPLIES, Reply, Step, publish, receive},
    scripts,
};
use crate::{
    connection::{Connection, Messages, StoreError, not_yet, pool, subscribe},
    info::Info,
};

/// Interval between heartbeats while a sidecar is working on a step.
const HEARTBEAT_PERIOD: Duration = Duration::from_millis(200);
/// How long a sidecar that has prepared for a switchover keeps its connections to the successor open while waiting for the next
/// step. It is long because other sidecars may be slow to prepare.
const PREPARED_TIME_MAX: Duration = Duration::from_secs(120);
/// How long a sidecar keeps waiting for a switchover's outcome after the time limit for the write pause has passed.
pub(super) const OUTCOME_TIME_MAX: Duration = Duration::from_secs(3);
/// How long a switchover may be silent after the old master's demotion before a sidecar checks the servers itself. A switchover
/// that is still running waits this long for the successor's replicas.
const SILENCE_TIME_MAX: Duration = super::super::REPLICAS_TIME_MAX;
const OUTCOME_POLL_PERIOD: Duration = Duration::from_millis(50);
/// How long the first switchover attempt keeps all clients on hold while waiting for connections with unfinished commands to make
/// progress. The limit doubles with each aborted attempt.
const FIRST_STALL_TIME_MAX: Duration = Duration::from_millis(50);
const STALL_DOUBLINGS_MAX: u32 = 4;
/// Timeout for a [`Barrier`] message to replicate from the master to the successor. If it expires, pub/sub clients can't be moved
/// ahead of time, and are all moved during the write pause instead.
const BARRIER_TIME_MAX: Duration = Duration::from_millis(500);

pub struct Notices;

#[async_trait]
impl SwitchoverNotices for Notices {
    async fn follow(
        &self,
        directory: &NodeDirectory,
        master: &PeerName,
        clients: &dyn CarriedClients,
    ) -> Result<(), DriverError> {
        let Some(options) = options_of(directory, master).await else { return Ok(()) };
        let refusal = |error| refusal(&options, &error);
        // In this order, so that a sidecar never counts as one of an earlier release by mistake.
        let mut notices = subscribe(&options, NOTICES).await.map_err(refusal)?;
        let mut holds = subscribe(&options, earlier::HOLD).await.map_err(refusal)?;
        let old = Server { node: master.clone(), options };
        let first = tokio::select! {
            attempt = next_attempt(&mut notices) => attempt,
            hold = holds.next() => {
                let Some(Some(hold)) = hold else { return Ok(()) };
                return earlier::follow(directory, &old, clients, &hold, holds).await;
            }
        };
        drop(holds);
        let mut next = first;
        while let Some(attempt) = next {
            let follower =
                Follower { directory, old: &old, clients, attempt, sender: RandomState::new().hash_one(()) };
            next = follower.run(&mut notices).await?;
        }
        Ok(())
    }
}

fn refusal(options: &ConnectOptions, error: &StoreError) -> DriverError {
    if error.is_no_login() || matches!(error, StoreError::Login(_)) {
        return DriverError::Failed(format!("{} rejects the sidecar's password: {error}", options.address));
    }
    if error.is_refused_login() || error.is_unknown() {
        let rights = "the sidecar's user needs +publish, +subscribe, +pubsub and &__segue__:*";
        return DriverError::Failed(format!("{}: {error}; {rights}", options.address));
    }
    not_yet(options)(error)
}

async fn next_attempt(notices: &mut Messages) -> Option<Attempt> {
    loop {
        if let Notice { attempt, step: Step::Prepare } = receive(notices).await? {
            return Some(attempt);
        }
    }
}

pub(super) struct Server {
    pub node: PeerName,
    pub options: ConnectOptions,
}

impl Server {
    /// Finds the node whose server has the run ID `run`.
    pub async fn find(directory: &NodeDirectory, run: &str) -> Result<Self, DriverError> {
        let query = |node: PeerName| async move {
            let options = options_of(directory, &node).await?;
            Some((pool::info(&options, "server").await, Self { node, options }))
        };
        let nodes = directory.names().into_iter().chain([directory.own_name().clone()]);
        let mut answers: FuturesUnordered<_> = nodes.map(query).collect();
        let mut why = "it is not among the [[peer]] tables".to_owned();
        while let Some(answer) = answers.next().await {
            match answer {
                Some((Ok(info), server)) if info.get("run_id") == Some(run) => return Ok(server),
                Some((Err(error), Self { node, .. })) if error.is_refused_login() => {
                    why = format!("{node} refuses the login ({error}); set password_file in its table");
                }
                Some((Err(error), Self { node, .. })) => why = format!("{node} does not answer: {error}"),
                _ => {}
            }
        }
        Err(DriverError::NotYet(format!("the sidecar can't find the new master: {why}")))
    }

    pub async fn as_master(&self, directory: &NodeDirectory) -> Master {
        let release = directory.release(&self.node).await.map(|known| known.release);
        Master { node: self.node.clone(), release }
    }
}

async fn options_of(directory: &NodeDirectory, node: &PeerName) -> Option<ConnectOptions> {
    Some(directory.connect_options(&directory.store_of(node)?).await)
}

/// Returns whether `server` is currently a master. Notices are verified this way because any client that can publish can forge
/// one.
pub(super) async fn is_master(server: &mut Connection) -> bool {
    let info = server.ask::<String>(redis::cmd("INFO").arg("replication")).await;
    info.is_ok_and(|info| Info::from(info).is_master())
}

/// Waits until a server is master, and its writes aren't paused.
async fn await_service(options: &ConnectOptions) {
    loop {
        if let Ok(mut server) = Connection::open(options).await
            && is_master(&mut server).await
            // This waits for as long as a write would, and nobody takes it for a reply.
            && server.ask::<()>(&publish(REPLIES, &())).await.is_ok()
            && is_master(&mut server).await
        {
            return;
        }
        sleep(OUTCOME_POLL_PERIOD).await;
    }
}

/// A sidecar's connections to the replica that is about to become master.
struct Successor {
    master: Master,
    options: ConnectOptions,
    notices: Messages,
    replies: Connection,
    scripts: Connection,
}

/// One sidecar's state during a single switchover attempt.
struct Follower<'a> {
    directory: &'a NodeDirectory,
    old: &'a Server,
    clients: &'a dyn CarriedClients,
    attempt: Attempt,
    sender: u64,
}

impl Follower<'_> {
    /// Performs each announced step of a switchover attempt until the attempt finishes. If a newer attempt is announced first,
    /// returns that one.
    async fn run(&self, on_old: &mut Messages) -> Result<Option<Attempt>, DriverError> {
        let mut old = Connection::open(&self.old.options).await.map_err(not_yet(&self.old.options))?;
        let mut successor = match self.report_during(&mut old, Step::Prepare, self.reach_successor()).await {
            Ok(successor) => successor,
            Err(error) => {
                self.reply(&mut old, Step::Prepare, Answer::Unable(error.to_string())).await;
                return Err(error);
            }
        };
        let Successor { master, options, notices, replies, scripts } = &mut successor;
        let mut step = Step::Prepare;
        loop {
            let work = async {
                match step {
                    Step::Prepare => return self.prepare(master, [&mut old, &mut *scripts], notices).await,
                    Step::Hold => return self.hold(scripts).await,
                    Step::Subscribe => return self.clients.subscribe(master).await,
                    Step::MoveBlocked => self.clients.move_blocked(master).await,
                    Step::Resume => self.clients.resume(master).await,
                    // It ends the loop before it becomes the step.
                    Step::Stay => {}
                }
                Ok(())
            };
            let outcome = self.report_during(replies, step, work).await;
            let answer = outcome.map_or_else(|why| Answer::NotReady(why.to_string()), |()| Answer::Ready);
            self.reply(replies, step, answer).await;
            if step == Step::Resume {
                return Ok(None);
            }

            let notice = tokio::select! {
                notice = self.next_notice(step, [&mut *on_old, &mut *notices]) => notice?,
                step = self.await_outcome(options), if step >= Step::Subscribe => {
                    Notice { attempt: self.attempt.clone(), step }
                }
            };
            if notice.step == Step::Stay || notice.attempt != self.attempt {
                self.stay(&mut old).await?;
                return Ok((notice.step == Step::Prepare).then_some(notice.attempt));
            }
            if step < Step::MoveBlocked && notice.step >= Step::MoveBlocked && !is_master(replies).await {
                return Err(DriverError::NotYet(format!(
                    "a notice says that {} is master, but its server is a replica",
                    master.node
                )));
            }
            step = notice.step;
        }
    }

    async fn reach_successor(&self) -> Result<Successor, DriverError> {
        let server = Server::find(self.directory, &self.attempt.successor_run).await?;
        let options = &server.options;
        let connections = async {
            tokio::try_join!(
                subscribe(options, NOTICES),
                Connection::open(options),
                Connection::open(options)
            )
        };
        let (connections, master) = tokio::join!(connections, server.as_master(self.directory));
        let (notices, replies, scripts) = connections.map_err(not_yet(options))?;
        Ok(Successor { master, options: server.options, notices, replies, scripts })
    }

    async fn prepare(
        &self,
        successor: &Master,
        [old, new]: [&mut Connection; 2],
        on_new: &mut Messages,
    ) -> Result<(), NotReady> {
        let settled = self.clients.settle().await;
        if settled.is_err() && !self.attempt.is_last {
            return settled;
        }
        let mut connected = self.clients.connect(successor).await;
        scripts::copy(&self.clients.scripts().await, [old, new]).await;
        if connected.is_ok() && self.clients.has_subscribers() && self.pass_barrier(old, on_new).await {
            connected = self.clients.subscribe_quiet(successor).await;
        }
        settled.and(connected)
    }

    /// Publishes a [`Barrier`] message on the old master, and returns whether it arrives on the successor in time. Its arrival
    /// proves that the successor has received everything published earlier.
    async fn pass_barrier(&self, old: &mut Connection, on_new: &mut Messages) -> bool {
        let own = Barrier { barrier_of: self.sender };
        if old.ask::<()>(&publish(NOTICES, &own)).await.is_err() {
            return false;
        }
        let arrives = async {
            while let Some(barrier) = receive::<Barrier>(on_new).await {
                if barrier == own {
                    return true;
                }
            }
            false
        };
        timeout(BARRIER_TIME_MAX, arrives).await.unwrap_or(false)
    }

    async fn hold(&self, successor: &mut Connection) -> Result<(), NotReady> {
        let stall_time_max = FIRST_STALL_TIME_MAX * (1 << self.attempt.call_offs.min(STALL_DOUBLINGS_MAX));
        let held = self.clients.hold(stall_time_max).await;
        scripts::load(&self.clients.new_scripts(), successor).await;
        held
    }

    /// Resumes the clients on the old master after an aborted attempt.
    async fn stay(&self, old: &mut Connection) -> Result<(), DriverError> {
        if !is_master(old).await {
            return Err(DriverError::NotYet(
                "the switchover was interrupted, and its outcome is unknown".to_owned(),
            ));
        }
        let release = self.directory.last_known(&self.old.node).map(|known| known.release);
        self.clients.resume(&Master { node: self.old.node.clone(), release }).await;
        Ok(())
    }

    /// Waits until one of the servers accepts writes, and returns the step that a switchover would announce then. Its sidecar may be
    /// frozen or dead, and another one that finishes or undoes its work sends no notices.
    async fn await_outcome(&self, successor: &ConnectOptions) -> Step {
        sleep(SILENCE_TIME_MAX).await;
        tokio::select! {
            () = await_service(successor) => Step::Resume,
            () = await_service(&self.old.options) => Step::Stay,
        }
    }

    /// Waits for a notice that announces either a step after `last` in this switchover attempt, or the start of a new attempt.
    async fn next_notice(
        &self,
        last: Step,
        [on_old, on_new]: [&mut Messages; 2],
    ) -> Result<Notice, DriverError> {
        let next_on = async |notices: &mut Messages, is_old: bool| {
            while let Some(notice) = receive::<Notice>(notices).await {
                let is_later = notice.attempt == self.attempt && notice.step > last;
                let is_new = notice.attempt != self.attempt && notice.step == Step::Prepare;
                if is_later || is_new && is_old {
                    return notice;
                }
            }
            // The other server may still announce the outcome.
            pending().await
        };
        let time_max = match last {
            Step::Prepare => PREPARED_TIME_MAX,
            _ => Duration::from_millis(self.attempt.pause_ms_max.into()) + OUTCOME_TIME_MAX,
        };
        let next = async {
            tokio::select! {
                notice = next_on(on_old, true) => notice,
                notice = next_on(on_new, false) => notice,
            }
        };
        let silent = |_| DriverError::NotYet(format!("the switchover has sent no notice for {time_max:?}"));
        timeout(time_max, next).await.map_err(silent)
    }

    /// Runs `work` while sending heartbeats, so that the switchover knows that this sidecar is still alive.
    async fn report_during<T>(
        &self,
        server: &mut Connection,
        step: Step,
        work: impl Future<Output = T>,
    ) -> T {
        let mut work = pin!(work);
        loop {
            if let Ok(result) = timeout(HEARTBEAT_PERIOD, work.as_mut()).await {
                return result;
            }
            self.reply(server, step, Answer::Working).await;
        }
    }

    async fn reply(&self, server: &mut Connection, step: Step, answer: Answer) {
        let reply = Reply {
            attempt: self.attempt.id.clone(),
            step,
            node: self.directory.own_name().to_string(),
            sender: self.sender,
            connections: self.clients.count(),
            answer,
        };
        if let Err(error) = server.ask::<()>(&publish(REPLIES, &reply)).await {
            tracing::warn!(%error, "the sidecar can't answer a switchover, which goes on without it after some attempts");
        }
    }
}
