//! Compares a failed master's append-only files with what its replicas have received.
//!
//! The files may lack the master's last writes: it postpones them while its disk is busy, and the log may have been turned off since
//! the last poll. They record no offset either, and the offset also counts pings and published messages, which aren't logged.

use segue_api::data::LogMark;
use serde::{Deserialize, Serialize};

/// The size of a master's ping. Every write is larger.
const PING_BYTES: u64 = 14;
/// The size of the selection of a database, which a log repeats once after a promotion or a rewrite.
const SELECT_BYTES: u64 = 23;
/// Allows for a ping, a request for acknowledgements and the like, even if the marks show none.
const UNLOGGED_BYTES_MIN: u64 = 64;
/// How many times more unlogged bytes than between any two marks a master may plausibly have sent since the last one.
const UNLOGGED_GROWTH_MAX: u64 = 4;

/// Relates the size of a master's log to its offsets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogIndex {
    /// The replication ID.
    pub history: String,
    /// The last readings of the running server, oldest first.
    pub marks: Vec<LogMark>,
    /// The size of the files now.
    pub bytes: u64,
}

/// Where a replica's writes end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastWrite {
    /// The replication ID.
    pub history: String,
    /// It had no write beyond this offset when it was last seen.
    pub offset: u64,
    /// What it has appended to its own log since then.
    pub later_bytes: u64,
}

impl LogIndex {
    /// Returns whether the log is proven to have every write up to `end`.
    pub(super) fn includes(&self, end: &LastWrite) -> bool {
        let is_marked = |mark: &LogMark| end.offset <= mark.offset && mark.logged_bytes <= self.bytes;
        let precedes_mark =
            end.history == self.history && end.later_bytes == 0 && self.marks.iter().any(is_marked);
        precedes_mark
            || !self.outgrows_offset() && self.shortfall(end).is_some_and(|bytes| bytes <= PING_BYTES)
    }

    /// Returns whether the log is too short for `end` by more than the master's unlogged traffic would explain.
    pub(super) fn falls_short_of(&self, end: &LastWrite) -> bool {
        let unlogged_max =
            self.steps().map(|(sent, logged)| sent.saturating_sub(logged)).max().unwrap_or_default();
        let margin = unlogged_max.saturating_mul(UNLOGGED_GROWTH_MAX).saturating_add(UNLOGGED_BYTES_MIN);
        self.shortfall(end).is_some_and(|bytes| bytes > margin)
    }

    /// Returns the most that the log can lack up to `end`, or `None` if they can't be compared.
    fn shortfall(&self, end: &LastWrite) -> Option<u64> {
        let needed_from = |mark: &LogMark| {
            let since_mark = end.offset.saturating_sub(mark.offset).saturating_add(end.later_bytes);
            mark.logged_bytes.saturating_add(since_mark)
        };
        let needed = self.marks.iter().map(needed_from).min().filter(|_| end.history == self.history)?;
        Some(needed.saturating_sub(self.bytes))
    }

    /// Returns whether the log takes more bytes for a write than the replicas get, as with timestamps. Its size then proves nothing.
    fn outgrows_offset(&self) -> bool {
        self.steps().any(|(sent, logged)| logged > sent && logged - sent != SELECT_BYTES)
    }

    /// Returns the bytes that were sent and logged from each mark to the next.
    fn steps(&self) -> impl Iterator<Item = (u64, u64)> {
        self.marks.iter().zip(self.marks.iter().skip(1)).map(|(from, to)| {
            (to.offset.saturating_sub(from.offset), to.logged_bytes.saturating_sub(from.logged_bytes))
        })
    }
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::prelude::*;

    use super::*;

    pub fn index(marks: &[(u64, u64)], bytes: u64) -> LogIndex {
        let marks = marks.iter().map(|&(offset, logged_bytes)| LogMark { offset, logged_bytes }).collect();
        LogIndex { history: "history".to_owned(), marks, bytes }
    }

    pub fn end(offset: u64, later_bytes: u64) -> LastWrite {
        LastWrite { history: "history".to_owned(), offset, later_bytes }
    }

    #[test]
    fn only_a_ping_may_be_missing_from_a_log_that_includes_a_replica() {
        let log = index(&[(1000, 500)], 800);
        assert!(log.includes(&end(1300 + PING_BYTES, 0)) && !log.includes(&end(1301 + PING_BYTES, 0)));
        assert!(log.includes(&end(1100, 200)) && !log.includes(&end(1100, 220)));
        assert!(!log.includes(&LastWrite { history: "other".to_owned(), ..end(0, 0) }));
    }

    #[test]
    fn a_replica_s_log_is_compared_from_the_mark_before_its_last_poll() {
        let log = index(&[(700, 200), (1000, 500)], 800);
        assert!(log.includes(&end(800, 500)) && !log.includes(&end(800, 520)));
    }

    #[test]
    fn writes_that_never_left_the_buffer_are_missing() {
        assert!(!index(&[(1000, 500)], 480).includes(&end(1000, 0)));
    }

    #[test]
    fn the_growth_of_a_log_with_timestamps_proves_nothing() {
        let log = index(&[(700, 184), (1000, 500)], 816);
        assert!(log.includes(&end(1000, 0)) && !log.includes(&end(1300, 0)));
        assert!(!log.falls_short_of(&end(1300, 0)));
        assert!(index(&[(700, 200 - SELECT_BYTES), (1000, 500)], 800).includes(&end(1300, 0)));
    }

    #[test]
    fn a_log_falls_short_only_beyond_the_recent_unlogged_traffic() {
        let log = index(&[(700, 300), (1000, 500)], 500);
        let limit = 1000 + 100 * UNLOGGED_GROWTH_MAX + UNLOGGED_BYTES_MIN;
        assert!(!log.falls_short_of(&end(limit, 0)) && log.falls_short_of(&end(limit + 1, 0)));
    }

    proptest! {
        /// Each command of the stream has a size, is logged or not, and may be followed by a poll of the master.
        #[test]
        fn a_log_never_includes_a_write_that_it_lacks(
            stream in prop::collection::vec((PING_BYTES + 1..200, any::<bool>(), any::<bool>()), 1..30),
            cuts in any::<[prop::sample::Index; 3]>(),
        ) {
            let mut ends = vec![(0, 0)];
            let mut marks = ends.clone();
            for &(bytes, is_logged, is_polled) in &stream {
                let (offset, logged) = ends[ends.len() - 1];
                let next = (offset + bytes, logged + if is_logged { bytes } else { 0 });
                ends.push(next);
                marks.extend(is_polled.then_some(next));
            }
            let [(_, on_disk), first, second] = cuts.map(|cut| *cut.get(&ends));
            let ((seen_offset, seen_logged), (_, received)) = (first.min(second), first.max(second));
            let is_included = index(&marks, on_disk).includes(&end(seen_offset, received - seen_logged));
            prop_assert!(!is_included || received <= on_disk);
        }
    }
}
