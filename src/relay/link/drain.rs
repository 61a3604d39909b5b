//! Drains links: closes them immediately where that is harmless, and otherwise lets the snapshot transfer finish first.

use std::{
    sync::atomic::Ordering::Relaxed,
    time::{Duration, Instant},
};

use super::Link;
use crate::context::RelayContext;

const CHECK_PERIOD: Duration = Duration::from_millis(20);
const LATE_SERVERS_PERIOD: Duration = Duration::from_millis(200);

/// Tells every link that matches `is_concerned` to close. A link with a snapshot in progress is given until the snapshot is
/// loaded or `limits.drain_ms` has passed. Returns once all links have been signalled.
pub async fn drain(context: &RelayContext, is_concerned: impl Fn(&Link) -> bool) {
    let time_max = context.config().limits.drain_time;
    let start = Instant::now();
    loop {
        let in_time = start.elapsed() < time_max;
        let mut is_waiting = false;
        for link in context.links.all() {
            if link.end.is_cancelled() || !is_concerned(&link) {
                continue;
            }
            if in_time && link.snapshot_under_way.load(Relaxed) {
                is_waiting = true;
            } else {
                link.end.cancel();
            }
        }
        if !is_waiting {
            return;
        }
        tokio::time::sleep(CHECK_PERIOD).await;
    }
}

/// Closes the server-to-server links and waits until their state is saved.
pub async fn drain_servers(context: &RelayContext) {
    let is_of_servers = |link: &Link| {
        let info = link.info();
        info.bus || info.verdict.is_some()
    };
    drain(context, is_of_servers).await;
    for link in context.links.all().iter().filter(|link| link.end.is_cancelled()) {
        link.ended.cancelled().await;
    }
}

/// Keeps serving the remaining clients until all links have closed. Any link that turns out to come from a server is closed, so
/// that the next process handles it.
pub async fn serve_clients(context: &RelayContext) {
    while tokio::time::timeout(LATE_SERVERS_PERIOD, context.listeners.ended()).await.is_err() {
        drain_servers(context).await;
    }
    context.carried.save_scripts().await;
    context.end_links();
}
