//! Monitors the save, load or sync that a step is waiting for. Progress appears in the status and extends the step's deadline.

use std::{collections::BTreeMap, time::Duration};

use segue_store::upkeep::{Activity, Work};
use segue_upgrade::{
    state::Entry,
    steps::{Action, Step},
    transaction::Pending,
};

use super::executor::WAITS_PERIOD;
use crate::{PERIOD, mesh::Mesh, node::Node};

/// The share of the work that must have been timed before the rest is estimated. A save begins much more slowly than it goes on.
const TIMED_PERCENT_MIN: u64 = 5;

/// Reports an action's progress for as long as it runs. If the work restarts from scratch, nothing is reported until it
/// passes its previous high-water mark.
pub async fn watch(node: &Node, mesh: &Mesh, action: &Action) -> ! {
    let state = mesh.state();
    let running =
        state.running().filter(|running| running.options().is_some() && action.step != Step::MoveMaster);
    let (Some(running), Some(upkeep)) = (running, node.upkeep()) else { std::future::pending().await };
    let source = running.upstream_of(&node.name).and_then(|source| node.store_of(source));
    let data_dir = node.config().upgrade.as_ref().and_then(|upgrade| upgrade.data_dir.clone());
    let mut furthest = BTreeMap::new();
    let mut first_seen = BTreeMap::new();
    let mut totals = BTreeMap::new();
    let mut reported_at = node.clock.now();
    let mut last_text: Option<String> = None;
    *node.host_activity.lock() = None;
    loop {
        node.clock.sleep(PERIOD).await;
        let on_host = node.host_activity.lock().take();
        let activity = match on_host {
            None => upkeep.activity(source.as_ref(), data_dir.as_deref()).await,
            some => some,
        };
        let Some(mut activity) = activity else {
            if let Some(text) = last_text.take() {
                withdraw(mesh, action, &text).await;
            }
            continue;
        };
        // Not every source knows the total.
        let total = totals.entry(activity.work).or_default();
        *total = activity.total_bytes.or(*total);
        activity.total_bytes = *total;
        let (since, start_bytes) =
            *first_seen.entry(activity.work).or_insert((node.clock.now(), activity.done_bytes));
        let furthest: &mut u64 = furthest.entry(activity.work).or_default();
        if activity.done_bytes > *furthest && node.clock.since(reported_at) >= WAITS_PERIOD {
            (*furthest, reported_at) = (activity.done_bytes, node.clock.now());
            let text =
                describe(activity, activity.done_bytes.saturating_sub(start_bytes), node.clock.since(since));
            last_text = Some(text.clone());
            let _logged = mesh.propose(Entry::Progressed { at: mesh.now(), id: action.id, text }).await;
        }
    }
}

/// Replaces a progress message if the status still shows it, although its work has ended.
async fn withdraw(mesh: &Mesh, action: &Action, text: &str) {
    let is_shown =
        |pending: &Pending| pending.action.id == action.id && pending.waits_for.as_deref() == Some(text);
    if mesh.state().running().is_some_and(|running| running.pending.iter().any(is_shown)) {
        let text = "the rest of the step".to_owned();
        let _logged = mesh.propose(Entry::Progressed { at: mesh.now(), id: action.id, text }).await;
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
