//! Detects that etcd was restored from a backup.
//!
//! Reads and transactions are linearizable, so a response's revision is at least as high as any revision seen before its request
//! was sent. This holds even for a late response that newer ones have overtaken. Only a restore violates it.

use std::sync::atomic::{AtomicI64, Ordering};

use tokio::sync::Notify;

#[derive(Default)]
pub(super) struct History {
    newest: AtomicI64,
    pub restored: Notify,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("etcd was restored from a backup: its revision dropped from {from} to {to}")]
pub(super) struct Restored {
    from: i64,
    to: i64,
}

impl History {
    /// Returns the highest revision that etcd has reported.
    pub fn newest(&self) -> i64 {
        self.newest.load(Ordering::SeqCst)
    }

    pub fn observe(&self, revision: i64) {
        self.newest.fetch_max(revision, Ordering::SeqCst);
    }

    /// Records a response's revision, and fails if it reveals that etcd was restored. `floor` is the value of [`Self::newest`]
    /// from before the request was sent.
    pub fn check(&self, floor: i64, revision: i64) -> Result<(), Restored> {
        if revision < floor {
            self.restored.notify_waiters();
            return Err(Restored { from: floor, to: revision });
        }
        self.observe(revision);
        Ok(())
    }

    /// Resets the highest etcd revision seen to 0, and returns its previous value.
    pub fn forget(&self) -> i64 {
        self.newest.swap(0, Ordering::SeqCst)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_answer_is_not_a_restore() {
        let history = History::default();
        history.observe(5);
        let floor = history.newest();
        history.observe(9);
        assert_eq!(history.check(floor, 5), Ok(()));
        assert_eq!(history.check(history.newest(), 5), Err(Restored { from: 9, to: 5 }));
        history.forget();
        assert_eq!(history.check(history.newest(), 5), Ok(()));
    }
}
