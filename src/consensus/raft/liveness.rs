//! Liveness of the members: the newest heartbeat and status report of each.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering::SeqCst},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use tokio::{sync::watch, time::Instant};

use super::{
    super::RawReport,
    messages::{Hello, REPORT_BYTES_MAX},
    types::Id,
};

/// The latest heartbeat response and status report from each member. Only configured members are tracked, which bounds memory
/// use.
pub struct Liveness {
    node: Id,
    /// How long a member counts as reachable after its last heartbeat response.
    reachable_time: Duration,
    hellos: Mutex<BTreeMap<Id, LastHello>>,
    reports: Mutex<BTreeMap<Id, StampedReport>>,
    own_report: watch::Sender<Option<StampedReport>>,
    /// How often this node's report has changed in more than its offsets.
    changes: AtomicU64,
}

struct LastHello {
    at: Instant,
    hello: Hello,
}

/// A status report, with the time at which its node produced it.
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
            changes: AtomicU64::new(0),
        }
    }

    /// Records a member's response to a heartbeat.
    pub fn record_hello(&self, member: Id, hello: Hello) {
        self.hellos().insert(member, LastHello { at: Instant::now(), hello });
    }

    /// Returns a member's latest heartbeat response, or `None` if there is no recent one.
    pub fn hello(&self, member: Id) -> Option<Hello> {
        let hellos = self.hellos();
        let last = hellos.get(&member).filter(|last| last.at.elapsed() < self.reachable_time)?;
        Some(last.hello.clone())
    }

    /// Replaces this node's report. An oversized report is dropped with an error in the log, so the growing age of the previous
    /// report reveals the problem.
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

    /// Marks this node's current report as one that followers should get without delay.
    pub fn count_change(&self) {
        self.changes.fetch_add(1, SeqCst);
        self.own_report.send_modify(|_| ());
    }

    pub fn changes(&self) -> u64 {
        self.changes.load(SeqCst)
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
