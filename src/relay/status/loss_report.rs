//! The loss report, which tracks content dropped since startup.
//!
//! Every loss is counted, and the most recent ones are kept in full. To bound memory, any combinations of kind, grade and peer
//! beyond the first [`COUNTS_MAX`] share one counter.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use parking_lot::Mutex;
use segue_api::{LOSSES_KEPT_MAX, LossCount, LossStatus, LossesStatus};
use segue_core::{Grade, Loss, PeerName, Release};

/// Maximum number of separate loss counters. Further combinations are counted under [`OTHER`]. There are few kinds and peers come
/// from the config, so only a bug can reach this limit.
pub const COUNTS_MAX: usize = 1024;

/// The catch-all kind, with no peer, for losses beyond the [`COUNTS_MAX`] separate counters.
pub const OTHER: &str = "other";

/// Length at which a loss description is truncated, not counting the trailing "…".
pub const WHAT_BYTES_MAX: usize = 512;

/// A thread-safe record of the losses since startup.
#[derive(Debug, Default)]
pub struct LossReport {
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    total: u64,
    data: DataLosses,
    counts: BTreeMap<Counted, u64>,
    /// The part of `counts` that is about content which the local server has received unchanged.
    received: BTreeMap<Counted, u64>,
    /// The most recent losses, newest first.
    recent: VecDeque<LossStatus>,
}

/// Counts of user-visible data losses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DataLosses {
    pub all: u64,
    /// Losses that would occur only on a rollback, because the upgraded nodes did receive the content.
    pub rollback_only: u64,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Counted {
    kind: &'static str,
    grade: &'static str,
    peer: Option<PeerName>,
}

impl LossReport {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Records a loss on the link to `peer`. `at_unix_s` is the current time in seconds since the Unix epoch.
    pub fn record(&self, loss: &Loss, peer: Option<&PeerName>, at_unix_s: u64) {
        self.count(loss, peer, at_unix_s, false);
    }

    fn count(&self, loss: &Loss, peer: Option<&PeerName>, at_unix_s: u64, rollback_only: bool) {
        let grade = loss.grade.label();
        let status = LossStatus {
            at_unix_s,
            kind: loss.kind.to_owned(),
            grade: grade.to_owned(),
            peer: peer.map(ToString::to_string),
            what: cut(&loss.what),
            key: loss.key_text(),
            db: loss.db,
        };
        let counted = Counted { kind: loss.kind, grade, peer: peer.cloned() };
        let mut inner = self.inner.lock();
        if loss.grade == Grade::Data {
            inner.data.all = inner.data.all.saturating_add(1);
            inner.data.rollback_only = inner.data.rollback_only.saturating_add(rollback_only.into());
        }
        inner.record(counted, status);
    }

    /// Records content that was delivered, but would be lost by a rollback to `release`.
    pub fn record_for_rollback(
        &self,
        loss: &Loss,
        peer: Option<&PeerName>,
        release: &Release,
        at_unix_s: u64,
    ) {
        let what = format!("{}; it was sent, and a rollback to {release} would lose it", loss.what);
        self.count(&Loss { what, ..loss.clone() }, peer, at_unix_s, true);
    }

    /// Notes that a loss that has just been recorded is in content that the local server has received unchanged from `master`.
    pub(crate) fn mark_received(&self, loss: &Loss, master: Option<&PeerName>) {
        let counted = Counted { kind: loss.kind, grade: loss.grade.label(), peer: master.cloned() };
        let mut inner = self.inner.lock();
        if inner.counts.contains_key(&counted) {
            let count = inner.received.entry(counted).or_default();
            *count = count.saturating_add(1);
        }
    }

    pub(crate) fn received(&self) -> Vec<LossCount> {
        self.inner.lock().received.iter().map(|(counted, count)| counted.status(*count)).collect()
    }

    /// Returns the peers whose links have had user-visible data losses.
    #[must_use]
    pub fn peers(&self) -> BTreeSet<PeerName> {
        let inner = self.inner.lock();
        let data = inner.counts.keys().filter(|counted| counted.grade == Grade::Data.label());
        data.filter_map(|counted| counted.peer.clone()).collect()
    }

    #[must_use]
    pub fn data_totals(&self) -> DataLosses {
        self.inner.lock().data
    }

    #[must_use]
    pub fn snapshot(&self) -> LossesStatus {
        let inner = self.inner.lock();
        LossesStatus {
            shadow: None,
            total: inner.total,
            counts: inner.counts.iter().map(|(counted, count)| counted.status(*count)).collect(),
            recent: inner.recent.iter().cloned().collect(),
        }
    }
}

impl Inner {
    fn record(&mut self, counted: Counted, status: LossStatus) {
        let counted = if self.counts.len() < COUNTS_MAX || self.counts.contains_key(&counted) {
            counted
        } else {
            Counted { kind: OTHER, peer: None, ..counted }
        };
        let count = self.counts.entry(counted).or_default();
        *count = count.saturating_add(1);
        self.total = self.total.saturating_add(1);
        self.recent.truncate(LOSSES_KEPT_MAX.saturating_sub(1));
        self.recent.push_front(status);
    }
}

impl Counted {
    fn status(&self, count: u64) -> LossCount {
        LossCount {
            kind: self.kind.to_owned(),
            grade: self.grade.to_owned(),
            peer: self.peer.as_ref().map(ToString::to_string),
            count,
        }
    }
}

fn cut(what: &str) -> String {
    if what.len() <= WHAT_BYTES_MAX {
        return what.to_owned();
    }
    let start = (0..=WHAT_BYTES_MAX).rev().find_map(|end| what.get(..end)).unwrap_or_default();
    format!("{start}…")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn loss(kind: &'static str, key: &str) -> Loss {
        Loss { kind, grade: Grade::Data, what: format!("{kind} of a key"), key: Some(key.into()), db: 3 }
    }

    #[test]
    fn counts_are_by_kind_grade_and_peer() {
        let report = LossReport::new();
        let (n2, n3): (PeerName, PeerName) = ("n2".into(), "n3".into());
        report.record(&loss("hash-field-ttl", "a"), Some(&n2), 10);
        report.record(&loss("hash-field-ttl", "b\n"), Some(&n2), 11);
        report.record(&loss("hash-field-ttl", "c"), Some(&n3), 12);
        report.record(&Loss { grade: Grade::Bookkeeping, ..loss("counter", "d") }, None, 13);
        let count = |kind: &str, grade: &str, peer: Option<&str>, count| LossCount {
            kind: kind.to_owned(),
            grade: grade.to_owned(),
            peer: peer.map(str::to_owned),
            count,
        };
        let snapshot = report.snapshot();
        assert_eq!((snapshot.total, report.data_totals()), (4, DataLosses { all: 3, rollback_only: 0 }));
        assert_eq!(report.peers(), BTreeSet::from([n2, n3]));
        assert_eq!(
            snapshot.counts,
            [
                count("counter", "bookkeeping", None, 1),
                count("hash-field-ttl", "data", Some("n2"), 2),
                count("hash-field-ttl", "data", Some("n3"), 1),
            ]
        );
        assert_eq!(snapshot.recent.iter().map(|loss| loss.at_unix_s).collect::<Vec<_>>(), [13, 12, 11, 10]);
        let second = LossStatus {
            at_unix_s: 11,
            kind: "hash-field-ttl".to_owned(),
            grade: "data".to_owned(),
            peer: Some("n2".to_owned()),
            what: "hash-field-ttl of a key".to_owned(),
            key: Some("b\\n".to_owned()),
            db: 3,
        };
        assert_eq!(snapshot.recent.get(2), Some(&second));
    }

    #[test]
    fn losses_that_only_a_rollback_causes_are_counted_among_all() {
        let report = LossReport::new();
        report.record(&loss("vector-set", "a"), None, 1);
        report.record_for_rollback(&loss("vector-set", "b"), None, &"redis-7.0".parse().unwrap(), 2);
        assert_eq!(report.data_totals(), DataLosses { all: 2, rollback_only: 1 });
        let newest = &report.snapshot().recent[0].what;
        let told = "it was sent, and a rollback to redis-7.0 would lose it";
        assert_eq!(*newest, format!("vector-set of a key; {told}"));
    }

    #[test]
    fn only_the_newest_are_kept_but_all_are_counted() {
        let report = LossReport::new();
        for at in 0..=LOSSES_KEPT_MAX as u64 {
            report.record(&loss("vector-set", "k"), None, at);
        }
        let snapshot = report.snapshot();
        assert_eq!(snapshot.total, LOSSES_KEPT_MAX as u64 + 1);
        assert_eq!(snapshot.recent.len(), LOSSES_KEPT_MAX);
        assert_eq!(snapshot.recent.first().unwrap().at_unix_s, LOSSES_KEPT_MAX as u64);
        assert_eq!(snapshot.recent.last().unwrap().at_unix_s, 1);
    }

    #[test]
    fn counts_beyond_the_limit_share_one() {
        let report = LossReport::new();
        let peers: Vec<PeerName> = (0..COUNTS_MAX + 5).map(|n| format!("n{n}").into()).collect();
        for peer in peers.iter().chain(peers.first()) {
            report.record(&loss("vector-set", "k"), Some(peer), 0);
        }
        let snapshot = report.snapshot();
        assert_eq!(snapshot.total, COUNTS_MAX as u64 + 6);
        assert_eq!(snapshot.counts.len(), COUNTS_MAX + 1);
        let count_of = |kind: &str, peer: Option<&str>| {
            snapshot.counts.iter().find(|c| c.kind == kind && c.peer.as_deref() == peer).unwrap().count
        };
        assert_eq!(count_of(OTHER, None), 5);
        assert_eq!(count_of("vector-set", Some("n0")), 2);
    }

    #[test]
    fn a_long_description_is_cut() {
        let report = LossReport::new();
        let what = "é".repeat(WHAT_BYTES_MAX);
        report.record(&Loss { what, ..loss("vector-set", "k") }, None, 0);
        assert_eq!(report.snapshot().recent.first().unwrap().what, "é".repeat(WHAT_BYTES_MAX / 2) + "…");
    }
}
