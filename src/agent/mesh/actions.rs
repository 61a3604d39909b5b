//! The agreed actions of this node: their claims, deadlines and progress.

use std::{pin::pin, time::Duration};

use segue_upgrade::{
    state::{Entry, EntryResponse},
    steps::{Action, Timestamp},
    transaction::Transaction,
};

use super::Mesh;

const ANNOUNCE_TIME_MAX: Duration = Duration::from_millis(100);

impl Mesh {
    /// Claims an action through consensus, and returns true if the mesh confirms that it is still pending. This prevents a
    /// partitioned node from acting on a stale plan.
    pub async fn claim(&self, action: &Action) -> bool {
        self.propose(Entry::Claim { at: self.now(), id: action.id }).await == Ok(EntryResponse::Done)
    }

    /// Returns the time until an action's deadline, or `None` once it has passed.
    pub fn time_left(&self, action: &Action) -> Option<Duration> {
        let left_ms = self.deadline(action).0.checked_sub(self.now().0)?;
        (left_ms > 0).then(|| Duration::from_millis(left_ms))
    }

    /// Returns whether the action is still pending and within its deadline, according to the local copy of the state.
    pub fn is_pending(&self, action: &Action) -> bool {
        let has_action = |running: &Transaction| running.unfinished().any(|pending| pending.id == action.id);
        self.deadline(action) > self.now() && self.state().running().is_some_and(has_action)
    }

    /// Returns an action's current deadline, including any extension for progress.
    pub fn deadline(&self, action: &Action) -> Timestamp {
        let state = self.state();
        let agreed =
            state.running().and_then(|running| running.unfinished().find(|agreed| agreed.id == action.id));
        agreed.map_or(action.deadline, |agreed| agreed.deadline)
    }

    /// Runs `task` with a timeout that expires `reserve` ahead of the action's deadline, and moves whenever that deadline is
    /// extended. Returns `None` on timeout.
    pub async fn before_deadline<T>(
        &self,
        action: &Action,
        reserve: Duration,
        task: impl Future<Output = T>,
    ) -> Option<T> {
        let mut task = pin!(task);
        loop {
            let deadline = self.deadline(action);
            let done =
                self.node.clock.timeout(self.time_left(action)?.saturating_sub(reserve), &mut task).await;
            if done.is_some() || self.deadline(action) <= deadline {
                return done;
            }
        }
    }

    /// Shows in the status what an action is doing. This gives up quickly, because the action may be bound to a lease.
    pub async fn announce(&self, action: &Action, text: String) {
        if self.state().running().is_some_and(|running| running.options().is_some()) {
            let entry = Entry::Progressed { at: self.now(), id: action.id, text };
            let _logged = self.node.clock.timeout(ANNOUNCE_TIME_MAX, self.propose(entry)).await;
        }
    }
}
