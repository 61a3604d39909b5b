//! Compares a failed master's append-only files with what its replicas have received.
//!
//! The files may lack the master's last writes: it postpones them while its disk is busy, and the log may have been turned off since
//! the last poll. They record no offset either, and the offset also counts pings and published messages, which aren't logged.
//! The log, for its part, grows by timestamps and rewrites, so only a reading of the running server proves what it includes.

use segue_api::data::LogMark;
use serde::{Deserialize, Serialize};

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
    /// It has no write beyond this offset.
    pub offset: u64,
}

impl LogIndex {
    /// Returns whether the log is proven to have every write up to `end`.
    pub(super) fn includes(&self, end: &LastWrite) -> bool {
        let is_marked = |mark: &LogMark| end.offset <= mark.offset && mark.logged_bytes <= self.bytes;
        end.history == self.history && self.marks.iter().any(is_marked)
    }

    /// Returns whether the log is too short for `end` by more than the master's unlogged traffic would explain.
    pub(super) fn falls_short_of(&self, end: &LastWrite) -> bool {
        let unlogged_max =
            self.steps().map(|(sent, logged)| sent.saturating_sub(logged)).max().unwrap_or_default();
        let margin = unlogged_max.saturating_mul(UNLOGGED_GROWTH_MAX).saturating_add(UNLOGGED_BYTES_MIN);
        self.shortfall(end).is_some_and(|bytes| bytes > margin)
    }

    /// Estimates what the log lacks up to `end`, or returns `None` if they can't be compared.
    fn shortfall(&self, end: &LastWrite) -> Option<u64> {
        let needed_from =
            |mark: &LogMark| mark.logged_bytes.saturating_add(end.offset.saturating_sub(mark.offset));
        let needed = self.marks.iter().map(needed_from).min().filter(|_| end.history == self.history)?;
        Some(needed.saturating_sub(self.bytes))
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

    pub fn end(offset: u64) -> LastWrite {
        LastWrite { history: "history".to_owned(), offset }
    }

    #[test]
    fn a_log_includes_only_what_precedes_a_mark_however_much_it_has_grown_since() {
        let log = index(&[(1000, 500)], 9000);
        assert!(log.includes(&end(1000)) && !log.includes(&end(1001)));
        assert!(!log.includes(&LastWrite { history: "other".to_owned(), offset: 0 }));
    }

    #[test]
    fn writes_that_never_left_the_buffer_are_missing() {
        assert!(!index(&[(1000, 500)], 480).includes(&end(1000)));
    }

    #[test]
    fn a_log_falls_short_only_beyond_the_recent_unlogged_traffic() {
        let log = index(&[(700, 300), (1000, 500)], 500);
        let limit = 1000 + 100 * UNLOGGED_GROWTH_MAX + UNLOGGED_BYTES_MIN;
        assert!(!log.falls_short_of(&end(limit)) && log.falls_short_of(&end(limit + 1)));
    }

    proptest! {
        /// Each command of the stream has a size, may be logged with any other size, and may be followed by a poll of the master.
        #[test]
        fn a_log_never_includes_a_write_that_it_lacks(
            stream in prop::collection::vec((1..200_u64, prop::option::of(1..400_u64), any::<bool>()), 1..30),
            cuts in any::<[prop::sample::Index; 2]>(),
        ) {
            let mut ends = vec![(0, 0)];
            let mut marks = ends.clone();
            for &(sent_bytes, logged_bytes, is_polled) in &stream {
                let (offset, logged) = ends[ends.len() - 1];
                let next = (offset + sent_bytes, logged + logged_bytes.unwrap_or_default());
                ends.push(next);
                marks.extend(is_polled.then_some(next));
            }
            let [(_, on_disk), (offset, received)] = cuts.map(|cut| *cut.get(&ends));
            prop_assert!(!index(&marks, on_disk).includes(&end(offset)) || received <= on_disk);
        }
    }
}
