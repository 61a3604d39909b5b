//! Monitors the save, load or sync that a step is waiting for. Progress appears in the status and extends the step's deadline.

use std::{collections::BTreeMap, convert::Infallible, pin::pin, time::Duration};

use segue_store::upkeep::{Activity, Work};
use segue_upgrade::{
    state::Entry,
    steps::{Action, Step, Timestamp},
};

use super::executor::WAITS_PERIOD;
use crate::{Agent, PERIOD};

const ANNOUNCE_TIME_MAX: Duration = Duration::from_millis(100);
/// The share of the work that must have been timed before the rest is estimated. A save begins much more slowly than it goes on.
const TIMED_PERCENT_MIN: u64 = 5;

impl Agent {
    /// Returns an action's current deadline, including any extension for progress.
    pub(crate) fn deadline(&self, action: &Action) -> Timestamp {
        let state = self.state();
        let agreed =
            state.running().and_then(|running| running.unfinished().find(|agreed| agreed.id == action.id));
        agreed.map_or(action.deadline, |agreed| agreed.deadline)
    }

    /// Runs `task` with a timeout that expires `reserve` ahead of the action's deadline, and moves whenever that deadline is
    /// extended. Returns `None` on timeout.
    pub(crate) async fn before_deadline<T>(
        &self,
        action: &Action,
        reserve: Duration,
        task: impl Future<Output = T>,
    ) -> Option<T> {
        let mut task = pin!(task);
        loop {
            let deadline = self.deadline(action);
            let done = self.clock.timeout(self.time_left(action)?.saturating_sub(reserve), &mut task).await;
            if done.is_some() || self.deadline(action) <= deadline {
                return done;
            }
        }
    }

    /// Shows in the status what an action is doing. This gives up quickly, because the action may be bound to a lease.
    pub(crate) async fn announce(&self, action: &Action, text: String) {
        if self.state().running().is_some_and(|running| running.options().is_some()) {
            let entry = Entry::Progressed { at: self.now(), id: action.id, text };
            let _logged = self.clock.timeout(ANNOUNCE_TIME_MAX, self.propose(entry)).await;
        }
    }

    /// Reports an action's progress for as long as it runs. If the work restarts from scratch, nothing is reported until it
    /// passes its previous high-water mark.
    pub(crate) async fn watch_progress(&self, action: &Action) -> Infallible {
        let state = self.state();
        let running =
            state.running().filter(|running| running.options().is_some() && action.step != Step::MoveMaster);
        let (Some(running), Some(upkeep)) = (running, self.upkeep()) else {
            return std::future::pending().await;
        };
        let source = running.upstream_of(&self.node).and_then(|source| self.store_of(source));
        let data_dir = self.config().upgrade.as_ref().and_then(|upgrade| upgrade.data_dir.clone());
        let mut furthest = BTreeMap::new();
        let mut first_seen = BTreeMap::new();
        let mut totals = BTreeMap::new();
        let mut reported_at = self.clock.now();
        *self.host_activity.lock() = None;
        loop {
            self.clock.sleep(PERIOD).await;
            let on_host = self.host_activity.lock().take();
            let activity = match on_host {
                None => upkeep.activity(source.as_ref(), data_dir.as_deref()).await,
                some => some,
            };
            let Some(mut activity) = activity else { continue };
            // Not every source knows the total.
            let total = totals.entry(activity.work).or_default();
            *total = activity.total_bytes.or(*total);
            activity.total_bytes = *total;
            let (since, start_bytes) =
                *first_seen.entry(activity.work).or_insert((self.clock.now(), activity.done_bytes));
            let furthest: &mut u64 = furthest.entry(activity.work).or_default();
            if activity.done_bytes > *furthest && self.clock.since(reported_at) >= WAITS_PERIOD {
                (*furthest, reported_at) = (activity.done_bytes, self.clock.now());
                let text = describe(
                    activity,
                    activity.done_bytes.saturating_sub(start_bytes),
                    self.clock.since(since),
                );
                let _logged = self.propose(Entry::Progressed { at: self.now(), id: action.id, text }).await;
            }
        }
    }
}

/// Formats a progress message. The remaining time is estimated from the `bytes` that were processed in `time`.
fn describe(Activity { work, done_bytes, total_bytes }: Activity, bytes: u64, time: Duration) -> String {
    let work = match work {
        Work::Saving => "saving",
        Work::Verifying => "verifying the snapshot",
        Work::Converting => "converting the snapshot",
        Work::Loading | Work::LoadingSync => "loading",
        Work::MasterSaving => "the master is saving for a full sync",
        Work::Syncing => "receiving a full sync",
    };
    let mib = |bytes: u64| format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20));
    let Some(total) = total_bytes.filter(|total| *total >= done_bytes.max(1)) else {
        return format!("{work}: {}", mib(done_bytes));
    };
    let left_s = (u128::from(total - done_bytes) * time.as_millis() / 1000).checked_div(bytes.into());
    let left = match left_s {
        Some(seconds) if bytes >= total / 100 * TIMED_PERCENT_MIN => {
            format!(", about {} s left", seconds + 1)
        }
        _ => String::new(),
    };
    format!(
        "{work}: {} of {} ({} %){left}",
        mib(done_bytes),
        mib(total),
        u128::from(done_bytes) * 100 / u128::from(total)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_has_bytes_and_where_the_total_is_known_a_percentage_and_an_estimate() {
        let text = |total_bytes, bytes| {
            describe(
                Activity { work: Work::Loading, done_bytes: 3 << 20, total_bytes },
                bytes,
                Duration::from_secs(10),
            )
        };
        assert_eq!(text(Some(12 << 20), 1 << 20), "loading: 3.0 MiB of 12.0 MiB (25 %), about 91 s left");
        assert_eq!(text(Some(12 << 20), 0), "loading: 3.0 MiB of 12.0 MiB (25 %)");
        assert!(
            text(Some(100 << 20), 5 << 20).ends_with("left")
                && text(Some(100 << 20), (5 << 20) - 1).ends_with("%)")
        );
        assert_eq!([text(None, 1), text(Some(1), 1)], ["loading: 3.0 MiB"; 2]);
    }
}
