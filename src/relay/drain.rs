//! Ends links: at once where that costs nothing, else when the snapshot under way has arrived.

use std::{
    sync::atomic::Ordering::Relaxed,
    time::{Duration, Instant},
};

use super::{context::RelayContext, link::Link};

const CHECK_PERIOD: Duration = Duration::from_millis(20);
const LATE_SERVERS_PERIOD: Duration = Duration::from_millis(200);

/// Asks links to end: those with a snapshot under way when it is loaded or `limits.drain_ms` have passed, the others
/// at once. Returns when all are asked.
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

/// Ends the links between servers, and waits until their state is saved.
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

/// Waits until all links have ended. Those that turn out to be a server's belong to the next process.
pub async fn serve_clients(context: &RelayContext) {
    while tokio::time::timeout(LATE_SERVERS_PERIOD, context.listeners.ended()).await.is_err() {
        drain_servers(context).await;
    }
    context.carried.save_scripts().await;
    context.end_links();
}
