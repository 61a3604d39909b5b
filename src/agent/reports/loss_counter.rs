//! Counts this node's losses since the start of the transaction. The count survives sidecar restarts.

use std::{
    io,
    path::{Path, PathBuf},
};

use parking_lot::Mutex;
use segue_base::atomic_file;
use segue_relay::DataLosses;
use serde::{Deserialize, Serialize};

/// Names of the files in which a counter is persisted.
#[derive(Clone, Copy)]
struct Files {
    count: &'static str,
    /// The file in which an exiting sidecar process saves the losses counted while its links were closing. The next process adds
    /// them to its own count.
    successor: &'static str,
}

const ALL: Files = Files { count: "upgrade-losses.json", successor: "upgrade-losses-left.json" };
const ROLLBACK_ONLY: Files =
    Files { count: "upgrade-rollback-losses.json", successor: "upgrade-rollback-losses-left.json" };

/// This node's two loss counters: one for all losses, and one for the subset that would occur only in a rollback.
pub struct LossCounters {
    all: LossCounter,
    rollback_only: LossCounter,
}

impl LossCounters {
    /// Opens both counters. See [`LossCounter::open`].
    #[must_use]
    pub fn open(dir: &Path) -> Self {
        Self { all: LossCounter::open(dir), rollback_only: LossCounter::open_files(dir, ROLLBACK_ONLY) }
    }

    /// Returns the total and rollback-only counts for the current transaction. See [`LossCounter::since`].
    pub fn since(&self, agreed: Option<[Count; 2]>, totals: DataLosses) -> [Count; 2] {
        let [all, rollback_only] = agreed.map_or([None; 2], |agreed| agreed.map(Some));
        [self.all.since(all, totals.all), self.rollback_only.since(rollback_only, totals.rollback_only)]
    }

    /// Saves the losses that neither counter has recorded yet, for the next sidecar process to pick up. See
    /// [`LossCounter::save_for_successor`].
    ///
    /// # Errors
    /// A file can't be written.
    pub fn save_for_successor(&self, totals: DataLosses) -> io::Result<()> {
        self.all.save_for_successor(totals.all)?;
        self.rollback_only.save_for_successor(totals.rollback_only)
    }

    /// Writes both counts to disk. See [`LossCounter::persist`].
    ///
    /// # Errors
    /// A file can't be written. The next call retries.
    pub fn persist(&self) -> io::Result<()> {
        self.all.persist()?;
        self.rollback_only.persist()
    }
}

/// A persistent loss counter. It lives as long as the process, so it keeps counting while the mesh component restarts.
pub struct LossCounter {
    dir: PathBuf,
    files: Files,
    counter: Mutex<Counter>,
}

struct Counter {
    /// The ID of the current transaction, and the number of losses that earlier sidecar processes counted during it.
    base: Count,
    /// The number of losses that this process had already counted when the transaction began, or 0 if the process started later.
    base_total: u64,
    /// Whether the count has been reconciled with the one in the agreed state.
    is_compared: bool,
    newest: Count,
    /// The count that is currently on disk.
    saved: Count,
    /// Whether `base` already includes the losses that the previous sidecar process saved on exit. Cleared once the file that
    /// held them is deleted.
    has_predecessor: bool,
}

/// The number of losses on this node since a given transaction began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Count {
    pub transaction: u64,
    pub count: u64,
}

impl LossCounter {
    /// Loads the saved count. Call this only after the previous sidecar process has stopped counting.
    #[must_use]
    pub fn open(dir: &Path) -> Self {
        Self::open_files(dir, ALL)
    }

    fn open_files(dir: &Path, files: Files) -> Self {
        let saved = read(dir, files.count).unwrap_or_default();
        let counter = Counter {
            base: saved,
            base_total: 0,
            is_compared: false,
            newest: saved,
            saved,
            has_predecessor: false,
        };
        Self { dir: dir.to_owned(), files, counter: Mutex::new(counter) }
    }

    /// Returns the number of losses on this node since the transaction began. `total` is the number that this process has counted
    /// since it started. `agreed` is the count in the agreed state, or `None` until the local copy of that state has caught up
    /// after startup.
    pub fn since(&self, agreed: Option<Count>, total: u64) -> Count {
        let mut counter = self.counter.lock();
        if let Some(agreed) = agreed {
            counter.compare(agreed, total);
        }
        if !counter.has_predecessor
            && let Some(left) = read(&self.dir, self.files.successor)
        {
            let is_same = left.transaction == counter.base.transaction;
            counter.base.count = counter.base.count.saturating_add(if is_same { left.count } else { 0 });
            counter.has_predecessor = true;
        }
        counter.newest = counter.at(total);
        counter.newest
    }

    /// Saves the losses that occurred since the last call to [`Self::since`], so that the next sidecar process can add them to
    /// its count.
    ///
    /// # Errors
    /// The file can't be written.
    pub fn save_for_successor(&self, total: u64) -> io::Result<()> {
        let counter = self.counter.lock();
        let count = counter.at(total).count.saturating_sub(counter.newest.count);
        if count == 0 {
            return Ok(());
        }
        self.write(self.files.successor, Count { count, ..counter.base })
    }

    /// Writes the latest count to disk if it has changed.
    ///
    /// # Errors
    /// The file can't be written. The next call retries.
    pub fn persist(&self) -> io::Result<()> {
        let mut counter = self.counter.lock();
        if counter.saved != counter.newest {
            self.write(self.files.count, counter.newest)?;
            counter.saved = counter.newest;
        }
        if counter.has_predecessor {
            atomic_file::remove(&self.dir.join(self.files.successor))?;
            counter.has_predecessor = false;
        }
        Ok(())
    }

    fn write(&self, file: &str, count: Count) -> io::Result<()> {
        atomic_file::write_json(&self.dir, &self.dir.join(file), &count)
    }
}

impl Counter {
    const fn at(&self, total: u64) -> Count {
        let own = total.saturating_sub(self.base_total);
        Count { count: self.base.count.saturating_add(own), ..self.base }
    }

    fn compare(&mut self, agreed: Count, total: u64) {
        let is_first = !std::mem::replace(&mut self.is_compared, true);
        if self.base.transaction != agreed.transaction {
            self.base = Count { transaction: agreed.transaction, count: 0 };
            // A transaction that began before this process did includes all of its losses.
            self.base_total = if is_first { 0 } else { total };
        }
        if is_first {
            // The file may lack the last losses before the restart, which the other sidecars know.
            self.base.count = self.base.count.max(agreed.count);
        }
    }
}

/// Reads a saved count. An unreadable file is logged and treated as zero.
fn read(dir: &Path, file: &str) -> Option<Count> {
    match atomic_file::read_json(&dir.join(file)) {
        Ok(count) => count,
        Err(error) => {
            tracing::error!(%error,
                "the number of losses before this start is unknown: the one that the other sidecars know counts");
            Some(Count::default())
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const fn count(transaction: u64, count: u64) -> Count {
        Count { transaction, count }
    }

    #[test]
    fn losses_of_the_transaction_are_counted_across_restarts() {
        let directory = tempfile::tempdir().unwrap();
        let losses = LossCounter::open(directory.path());
        assert_eq!(losses.since(Some(count(0, 0)), 4), count(0, 4));
        assert_eq!(losses.since(Some(count(1, 0)), 5), count(1, 0));
        assert_eq!(losses.since(Some(count(1, 0)), 8), count(1, 3));
        losses.persist().unwrap();
        let losses = LossCounter::open(directory.path());
        assert_eq!(losses.since(Some(count(1, 3)), 0), count(1, 3));
        assert_eq!(losses.since(Some(count(1, 3)), 2), count(1, 5));
        assert_eq!(losses.since(Some(count(2, 0)), 2), count(2, 0));
        assert_eq!(losses.since(Some(count(2, 0)), 3), count(2, 1));
    }

    #[test]
    fn losses_that_only_a_rollback_causes_are_counted_by_themselves() {
        let directory = tempfile::tempdir().unwrap();
        let total = |all, rollback_only| DataLosses { all, rollback_only };
        let counters = LossCounters::open(directory.path());
        assert_eq!(counters.since(Some([count(1, 0); 2]), total(0, 0)), [count(1, 0); 2]);
        assert_eq!(counters.since(None, total(3, 1)), [count(1, 3), count(1, 1)]);
        counters.persist().unwrap();
        counters.save_for_successor(total(5, 2)).unwrap();
        let successor = LossCounters::open(directory.path());
        assert_eq!(successor.since(None, total(0, 0)), [count(1, 5), count(1, 2)]);
    }

    #[test]
    fn an_outdated_agreed_count_removes_no_losses() {
        let directory = tempfile::tempdir().unwrap();
        let losses = LossCounter::open(directory.path());
        losses.since(Some(count(7, 0)), 0);
        losses.since(Some(count(7, 0)), 3);
        losses.persist().unwrap();
        let losses = LossCounter::open(directory.path());
        assert_eq!(losses.since(None, 1), count(7, 4));
        losses.persist().unwrap();
        assert_eq!(losses.since(Some(count(7, 3)), 1), count(7, 4));
    }

    #[test]
    fn the_agreed_count_replaces_a_lost_or_outdated_file() {
        let directory = tempfile::tempdir().unwrap();
        let losses = LossCounter::open(directory.path());
        assert_eq!(losses.since(None, 1), count(0, 1));
        assert_eq!(losses.since(Some(count(7, 5)), 2), count(7, 7));
        assert_eq!(losses.since(Some(count(7, 7)), 3), count(7, 8));
        assert_eq!(losses.since(Some(count(7, 90)), 3), count(7, 8));
    }

    #[test]
    fn a_successor_counts_the_losses_of_the_last_links() {
        let directory = tempfile::tempdir().unwrap();
        let losses = LossCounter::open(directory.path());
        losses.since(Some(count(1, 0)), 0);
        losses.since(Some(count(1, 0)), 2);
        losses.persist().unwrap();
        let successor = LossCounter::open(directory.path());
        assert_eq!(successor.since(Some(count(1, 2)), 1), count(1, 3));
        losses.save_for_successor(2).unwrap();
        losses.save_for_successor(6).unwrap();
        assert_eq!(successor.since(Some(count(1, 3)), 1), count(1, 7));
        assert_eq!(successor.since(Some(count(1, 3)), 1), count(1, 7));
        successor.persist().unwrap();
        assert_eq!(successor.since(Some(count(1, 7)), 2), count(1, 8));
        assert_eq!(LossCounter::open(directory.path()).since(None, 0), count(1, 7));
    }

    #[test]
    fn losses_are_counted_while_the_disk_fails_and_saved_later() {
        let directory = tempfile::tempdir().unwrap();
        let dir = directory.path().join("gone");
        let losses = LossCounter::open(&dir);
        losses.since(Some(count(1, 0)), 0);
        assert_eq!(losses.since(Some(count(1, 0)), 2), count(1, 2));
        losses.persist().unwrap_err();
        assert_eq!(losses.since(Some(count(1, 0)), 2), count(1, 2));
        fs::create_dir(&dir).unwrap();
        losses.persist().unwrap();
        assert_eq!(LossCounter::open(&dir).since(None, 0), count(1, 2));
    }
}
