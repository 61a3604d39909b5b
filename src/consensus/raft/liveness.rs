//! Liveness of the members: greets them periodically, and stores the newest status report of each.

use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior, interval},
};

use super::{
    super::RawReport,
    client::CallError,
    member::Member,
    membership::ANOTHER_MESH,
    messages::{HELLO, HELLO_TIME_MAX, Hello, REPORT, REPORT_BYTES_MAX},
    types::Id,
};

/// Time between two status reports to a member that does not lead. It shows them to operators, and waits for one before it stops
/// the store of an old master.
const FOLLOWER_REPORT_PERIOD: Duration = Duration::from_secs(5);

/// The last answer to a greeting and the newest report of each member. Only members of the config have an entry, which limits the
/// memory.
pub struct Liveness {
    node: Id,
    /// Time after its last answer during which a member counts as reachable.
    reachable_time: Duration,
    hellos: Mutex<BTreeMap<Id, LastHello>>,
    reports: Mutex<BTreeMap<Id, StampedReport>>,
    own_report: watch::Sender<Option<StampedReport>>,
}

struct LastHello {
    at: Instant,
    hello: Hello,
}

/// A status report with the time when its node wrote it.
#[derive(Clone, Debug)]
pub struct StampedReport {
    pub body: Bytes,
    pub at: Instant,
}

impl Liveness {
    pub fn new(node: Id, reachable_time: Duration) -> Self {
        Self {
            node,
            reachable_time,
            hellos: Mutex::default(),
            reports: Mutex::default(),
            own_report: watch::Sender::new(None),
        }
    }

    /// Records the answer to a greeting.
    pub fn record_hello(&self, member: Id, hello: Hello) {
        self.hellos().insert(member, LastHello { at: Instant::now(), hello });
    }

    /// Returns the last answer of a member, or `None` if it is not recent.
    pub fn hello(&self, member: Id) -> Option<Hello> {
        let hellos = self.hellos();
        let last = hellos.get(&member).filter(|last| last.at.elapsed() < self.reachable_time)?;
        Some(last.hello.clone())
    }

    /// Replaces this node's report. A report that is too large is logged and not sent, so that the age of the previous
    /// one shows that something is wrong.
    pub fn set_own_report(&self, body: Bytes) {
        if body.len() > REPORT_BYTES_MAX {
            tracing::error!(
                bytes = body.len(),
                bytes_max = REPORT_BYTES_MAX,
                "the status report of this sidecar is too large for the mesh and was not sent"
            );
            return;
        }
        self.own_report.send_replace(Some(StampedReport { body, at: Instant::now() }));
    }

    pub fn own_report(&self) -> watch::Receiver<Option<StampedReport>> {
        self.own_report.subscribe()
    }

    /// Records a report that another member wrote `age` ago.
    pub fn record_report(&self, member: Id, body: Bytes, age: Duration) {
        let now = Instant::now();
        let report = StampedReport { body, at: now.checked_sub(age).unwrap_or(now) };
        self.reports.lock().insert(member, report);
    }

    pub fn reports(&self) -> Vec<RawReport> {
        let others = self.reports.lock();
        let own = self.own_report.borrow().clone();
        let own = own.map(|report| (self.node, report));
        let all = others.iter().map(|(id, report)| (*id, report.clone())).chain(own);
        all.map(|(id, report)| RawReport { node: id.name(), body: report.body, age: report.at.elapsed() })
            .collect()
    }

    fn hellos(&self) -> MutexGuard<'_, BTreeMap<Id, LastHello>> {
        self.hellos.lock()
    }
}

/// Returns the greeting of this node.
pub fn own_hello(member: &Member) -> Hello {
    Hello {
        mesh: super::membership::mesh_of(&member.raft_metrics()),
        members: member.roster.members.iter().copied().collect(),
        voters: member.roster.voters.iter().copied().collect(),
        incomplete: member.is_incomplete(),
    }
}

impl Member {
    /// Greets the sidecar at the address of a member, and records its answer.
    async fn greet(&self, other: Id, time_max: Duration) -> Result<(), CallError> {
        let hello = self.client.call(other, HELLO, &own_hello(self), time_max).await?;
        self.liveness.record_hello(other, hello);
        Ok(())
    }

    /// Returns whether the sidecar at the address of a member belongs to this mesh. It is asked if its last answer does not say
    /// so, because it may have joined since. The caller, which waits for a heartbeat's time, is to get the answer in time.
    pub async fn is_in_mesh(&self, other: Id, mesh: u64) -> bool {
        let answered = || self.liveness.hello(other).is_some_and(|hello| hello.mesh == Some(mesh));
        answered() || (self.greet(other, self.timing.heartbeat / 2).await.is_ok() && answered())
    }
}

/// Greets another member periodically, and sends it this node's report. While it leads, it gets each new one at once, and
/// the last one again with every greeting, so that a new leader receives it. Otherwise it gets one now and then.
pub async fn run(member: Arc<Member>, other: Id) {
    let mut ticks = interval(member.timing.hello);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut own_report = member.liveness.own_report();
    let mut sent_at: Option<Instant> = None;
    loop {
        let is_tick = {
            let (tick, changed) = (pin!(ticks.tick()), pin!(own_report.changed()));
            tokio::select! {
                _ = tick => true,
                changed = changed => changed.is_err(),
            }
        };
        if is_tick {
            match member.greet(other, HELLO_TIME_MAX).await {
                Ok(()) => {
                    if member.is_foreign(other)
                        && let Some(unsaid) = member.log_throttle.allow(other.as_str(), Instant::now().into())
                    {
                        tracing::warn!(unsaid, "the sidecar at the address of {other} {ANOTHER_MESH}");
                    }
                }
                Err(error) => tracing::debug!(%error, "a member of the mesh did not answer the greeting"),
            }
        }
        let report = own_report.borrow_and_update().clone();
        // A mesh refuses reports of sidecars that it has not admitted yet.
        let is_admitted = member.client.mesh().load(Relaxed) != 0
            || member.liveness.hello(other).is_none_or(|hello| hello.mesh.is_none());
        let is_due = member.raft_metrics().current_leader == Some(other)
            || sent_at.is_none_or(|at| at.elapsed() >= FOLLOWER_REPORT_PERIOD);
        if let Some(report) = report.filter(|_| is_due && is_admitted) {
            sent_at = Some(Instant::now());
            let age_ms = Instant::now().saturating_duration_since(report.at).as_millis();
            let path = format!("{REPORT}{age_ms}");
            if let Err(error) = member.client.send(other, &path, report.body, HELLO_TIME_MAX).await {
                tracing::debug!(%error, "a member of the mesh did not receive this node's status report");
            }
        }
    }
}
