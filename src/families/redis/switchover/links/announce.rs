//! Publishes the steps of a switchover to the sidecars that proxy clients to the master, and collects their replies. This runs in
//! the sidecar that performs the switchover.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, SystemTime},
};

use parking_lot::Mutex;
use segue_base::poll::Poller;
use segue_store::{cause::StepError, driver::ConnectOptions};
use tokio::time::{Instant, timeout, timeout_at};

use super::{
    earlier,
    follow::is_master,
    messages::{Answer, Attempt, NOTICES, Notice, REPLIES, Reply, Step, publish, receive},
};
use crate::{
    connection::{Connection, Messages, StoreError, subscribe},
    switchover::role_notice::{count_listeners, publish_counted},
};

/// Maximum number of times that a switchover is aborted because proxied client connections aren't ready to move. The next attempt
/// closes those connections instead.
const CALL_OFFS_MAX: u32 = 4;
/// How long an aborted switchover attempt counts toward [`CALL_OFFS_MAX`]. An older one is assumed to belong to an earlier
/// switchover.
const CALL_OFF_AGE_MAX: Duration = Duration::from_secs(60);
/// A sidecar that sends neither a reply nor a heartbeat for this long is considered unresponsive.
const SILENCE_TIME_MAX: Duration = Duration::from_secs(1);
/// How long to wait for the sidecars to resubscribe after an aborted attempt.
const RETURN_TIME_MAX: Duration = Duration::from_secs(2);
const RETURN_POLL_PERIOD: Duration = Duration::from_millis(10);

/// Tracks how many attempts of the current switchover have been aborted.
#[derive(Default)]
pub struct CallOffs(Mutex<Option<CallOff>>);

#[derive(Clone, Copy)]
struct CallOff {
    count: u32,
    at: Instant,
    /// Number of sidecars that were subscribed during the aborted attempt.
    listeners: usize,
}

impl CallOffs {
    fn last(&self) -> Option<CallOff> {
        self.0.lock().filter(|last| last.at.elapsed() < CALL_OFF_AGE_MAX)
    }

    fn record(&self, listeners: usize) {
        let count = self.last().map_or(0, |last| last.count) + 1;
        *self.0.lock() = Some(CallOff { count, at: Instant::now(), listeners });
    }

    pub fn reset(&self) {
        *self.0.lock() = None;
    }
}

/// The sidecars that proxy clients to the master and take part in one switchover attempt.
struct Audience {
    attempt: Attempt,
    replies: Messages,
    /// Number of sidecars that received the `Prepare` notice, which opens a switchover attempt.
    listeners: usize,
    /// The sidecars that have replied to every notice so far, keyed by [`Reply::sender`], each with the number of client
    /// connections that it proxies.
    members: BTreeMap<u64, usize>,
}

pub struct Announcer<'a> {
    call_offs: &'a CallOffs,
    /// The sidecars that take part in this switchover attempt. `None` if there are none, or once they have been notified of its
    /// outcome.
    audience: Option<Audience>,
    /// Whether sidecars of older Segue versions are holding back their clients' commands, and must be notified of the
    /// switchover's outcome.
    holds_earlier: bool,
    held_since: Option<Instant>,
    /// Notes for the operator about client connections that the final switchover attempt couldn't move to the new master.
    pub notes: Vec<String>,
}

impl<'a> Announcer<'a> {
    pub const fn new(call_offs: &'a CallOffs) -> Self {
        Self { call_offs, audience: None, holds_earlier: false, held_since: None, notes: Vec::new() }
    }

    /// Returns the total number of client connections that the participating sidecars proxy, or `None` if no sidecar is
    /// participating.
    pub fn connections(&self) -> Option<usize> {
        Some(self.audience.as_ref()?.members.values().sum())
    }

    /// Returns when the sidecars started holding back their clients' commands, or `None` if they haven't.
    pub const fn held_since(&self) -> Option<Instant> {
        self.held_since
    }

    /// Instructs the sidecars that proxy clients to prepare for the switchover, so that as much work as possible is done while
    /// clients are still being served.
    ///
    /// # Errors
    /// Fails if a connection isn't ready, which aborts the attempt.
    pub async fn prepare(
        &mut self,
        master: &mut Connection,
        successor: &ConnectOptions,
        successor_run: &str,
        pause_time_max: Duration,
    ) -> Result<(), StepError> {
        let call_offs = self.call_offs.last().map_or(0, |last| last.count);
        let attempt = Attempt {
            id: format!(
                "{}-{}",
                std::process::id(),
                SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_micros()
            ),
            successor_run: successor_run.to_owned(),
            call_offs,
            is_last: call_offs >= CALL_OFFS_MAX,
            pause_ms_max: u32::try_from(pause_time_max.as_millis()).unwrap_or(u32::MAX),
        };
        match self.open(master, successor, attempt).await {
            Ok(audience) => self.audience = audience,
            Err(error) => {
                tracing::warn!(%error, "links to the master can't be notified, and close their connections")
            }
        }
        let Some(audience) = &mut self.audience else { return Ok(()) };
        let objection = audience.collect(Step::Prepare).await;
        self.decide(objection)
    }

    /// Starts a switchover attempt by publishing its `Prepare` notice on the master. Returns the sidecars that received it, or
    /// `None` if none is subscribed.
    async fn open(
        &self,
        master: &mut Connection,
        successor: &ConnectOptions,
        attempt: Attempt,
    ) -> Result<Option<Audience>, StoreError> {
        let expected = self.call_offs.last().map_or(0, |last| last.listeners);
        let poller = Poller::new(RETURN_TIME_MAX, RETURN_POLL_PERIOD);
        let mut listeners = count_listeners(master, NOTICES).await?;
        while listeners < expected && poller.again().await {
            listeners = count_listeners(master, NOTICES).await?;
        }
        if listeners == 0 {
            return Ok(None);
        }
        let replies = subscribe(successor, REPLIES).await?;
        let mut audience = Audience { attempt, replies, listeners, members: BTreeMap::new() };
        audience.listeners = publish_counted(master, NOTICES, audience.notice(Step::Prepare)).await?;
        Ok(Some(audience))
    }

    /// Instructs the sidecars to hold back their clients' new commands, and to wait for the replies to those already sent.
    ///
    /// # Errors
    /// Same as [`Self::prepare`].
    pub async fn hold(
        &mut self,
        [master, successor]: [&mut Connection; 2],
        successor_run: &str,
        pause_time_max: Duration,
    ) -> Result<(), StepError> {
        let started = Instant::now();
        let hold = async {
            let audience = self.audience.as_mut()?;
            audience.direct(successor, Step::Hold).await
        };
        let (objection, holds_earlier) =
            tokio::join!(hold, earlier::hold(master, successor_run, pause_time_max));
        self.holds_earlier = holds_earlier;
        self.held_since = (holds_earlier || self.connections() > Some(0)).then_some(started);
        self.decide(objection)
    }

    /// Instructs the sidecars to re-create their clients' pub/sub subscriptions on the successor. They must finish within
    /// `time_max`, the remainder of the write pause.
    ///
    /// # Errors
    /// Same as [`Self::prepare`].
    pub async fn subscribe(
        &mut self,
        successor: &mut Connection,
        time_max: Duration,
    ) -> Result<(), StepError> {
        let Some(audience) = &mut self.audience else { return Ok(()) };
        let late = || Some("the subscribers need longer than pause_time_max".to_owned());
        let objection =
            timeout(time_max, audience.direct(successor, Step::Subscribe)).await.unwrap_or_else(|_| late());
        self.decide(objection)
    }

    /// Instructs the sidecars to resume forwarding their clients' commands, now to the successor, which has started accepting
    /// writes.
    pub async fn resume(&mut self, successor: &mut Connection) {
        let mut audience = self.audience.take();
        if let Some(audience) = &mut audience {
            self.note_late(audience.direct(successor, Step::MoveBlocked).await);
        }
        if std::mem::take(&mut self.holds_earlier) {
            earlier::resume(successor).await;
        }
        if let Some(audience) = &mut audience {
            self.note_late(audience.direct(successor, Step::Resume).await);
        }
    }

    /// After an aborted switchover, instructs the sidecars to resume forwarding their clients' commands to the old master, if it
    /// is still the master. Does nothing if they have already been notified of an outcome.
    pub async fn stay(&mut self, master: &mut Connection) {
        if std::mem::take(&mut self.holds_earlier) {
            earlier::resume(master).await;
        }
        if let Some(audience) = self.audience.take()
            && is_master(master).await
            && let Err(error) = master.ask::<()>(&audience.notice(Step::Stay)).await
        {
            tracing::warn!(%error, "links to the master can't be notified that the role stays, and continue after a timeout");
        }
    }

    /// Aborts the switchover attempt if a sidecar has objected, for example because its client connections aren't ready. The
    /// final attempt proceeds anyway, and records the objection as a note for the operator.
    fn decide(&mut self, objection: Option<String>) -> Result<(), StepError> {
        let (Some(why), Some(audience)) = (objection, &self.audience) else { return Ok(()) };
        if !audience.attempt.is_last {
            self.call_offs.record(audience.listeners);
            return Err(StepError::not_yet(why));
        }
        if self.notes.is_empty() {
            tracing::warn!(
                why,
                attempts = CALL_OFFS_MAX + 1,
                "the switchover goes on, and closes the connections that are not ready"
            );
            self.notes
                .push(format!("after {} attempts, the role has moved although {why}", CALL_OFFS_MAX + 1));
        }
        Ok(())
    }

    fn note_late(&mut self, objection: Option<String>) {
        if let Some(why) = objection {
            tracing::warn!(why, "a sidecar may not have carried all its connections");
            self.notes
                .push(format!("some clients may have waited longer than the reported pause, because {why}"));
        }
    }
}

impl Audience {
    fn notice(&self, step: Step) -> redis::Cmd {
        publish(NOTICES, &Notice { attempt: self.attempt.clone(), step })
    }

    /// Instructs the sidecars to perform `step`, and waits for their replies. Returns the first reason that any of them gives for
    /// not being ready.
    async fn direct(&mut self, successor: &mut Connection, step: Step) -> Option<String> {
        if let Err(error) = successor.ask::<()>(&self.notice(step)).await {
            return Some(format!("the links to the master can't be notified: {error}"));
        }
        self.collect(step).await
    }

    /// Collects the sidecars' replies for `step`, waiting as long as any of them keeps sending heartbeats. Returns the first
    /// reason that any of them gives for not being ready.
    async fn collect(&mut self, step: Step) -> Option<String> {
        let expected = if step == Step::Prepare { self.listeners } else { self.members.len() };
        let mut answered = BTreeSet::new();
        let mut objection = None;
        let mut until = Instant::now() + SILENCE_TIME_MAX;
        while answered.len() < expected {
            let Ok(Some(reply)) = timeout_at(until, receive::<Reply>(&mut self.replies)).await else {
                self.members.retain(|sidecar, _| answered.contains(sidecar));
                return objection
                    .or_else(|| Some("a sidecar that forwards clients to the master did not confirm in time that it is ready".to_owned()));
            };
            let Reply { node, sender: sidecar, connections, answer, .. } = reply;
            let is_awaited = step == Step::Prepare || self.members.contains_key(&sidecar);
            if reply.attempt != self.attempt.id || reply.step != step || !is_awaited {
                continue;
            }
            until = Instant::now() + SILENCE_TIME_MAX;
            if answer == Answer::Working {
                continue;
            }
            answered.insert(sidecar);
            if matches!(answer, Answer::Unable(_)) {
                self.members.remove(&sidecar);
            } else {
                self.members.insert(sidecar, connections);
            }
            if let Answer::NotReady(why) | Answer::Unable(why) = answer
                && connections > 0
            {
                objection.get_or_insert(format!("on {node}, {why}"));
            }
        }
        objection
    }
}
