//! Watches the master's role: follows its planned switchovers, and disconnects the clients after any other change.

use std::{sync::Arc, time::Duration};

use segue_core::PeerName;
use segue_store::driver::DriverError;
use tokio::time::{Instant, sleep, sleep_until};

use super::{close, node_of};
use crate::{context::RelayContext, link::Link};

/// Time between two checks of the master's role while clients send commands.
const CHECK_PERIOD: Duration = Duration::from_millis(100);
/// The same while they don't.
const IDLE_CHECK_PERIOD: Duration = Duration::from_millis(500);
/// Pause before a master that answers is asked again for its switchovers, after it has refused.
const REFUSED_PAUSE: Duration = Duration::from_secs(30);
/// Longest time for which a new script exists only in memory.
const SAVE_PERIOD: Duration = Duration::from_secs(5);

pub async fn watch(context: Arc<RelayContext>) {
    let save_scripts = async {
        loop {
            sleep(SAVE_PERIOD).await;
            context.carried.save_scripts().await;
        }
    };
    let watch_masters = async {
        loop {
            watch_master(&context).await;
        }
    };
    context.stop.run_until_cancelled(async { tokio::join!(save_scripts, watch_masters) }).await;
}

/// Finds the master, and returns when it may have changed.
async fn watch_master(context: &RelayContext) {
    let has_links = !links(context).is_empty();
    let searched_at = Instant::now();
    let master =
        if has_links || carries(context) { context.master.find_now(&context.directory).await } else { None };
    let Some(master) = master else {
        context.carried.gather().await;
        return sleep(if has_links { CHECK_PERIOD } else { IDLE_CHECK_PERIOD }).await;
    };
    let check_links = async {
        context.carried.gather().await;
        disconnect_strays(context, &master, searched_at);
        await_change(context, &master).await;
    };
    tokio::select! {
        () = follow(context, &master) => {}
        () = check_links => {}
    }
    context.carried.roster.release();
}

fn carries(context: &RelayContext) -> bool {
    let accepts_clients = !context.config().carrying_links.is_empty() || context.fixed_address.is_served();
    accepts_clients || context.carried.roster.len() > 0
}

/// Waits for a switchover of this master, and follows it.
async fn follow(context: &RelayContext, master: &PeerName) {
    if !carries(context) {
        return sleep(IDLE_CHECK_PERIOD).await;
    }
    let started = Instant::now();
    let followed = context.directory.follow_switchover(master, &context.carried).await;
    context.carried.roster.release();
    if let Err(error) = &followed
        && let Some(unsaid) = context.log_allowed("carry")
    {
        tracing::warn!(%error, unsaid, "switchovers can't be followed at present, so one would disconnect the clients");
    }
    if !context.carried.is_moving() {
        let is_refusal = matches!(followed, Err(DriverError::Failed(_)));
        sleep_until(started + if is_refusal { REFUSED_PAUSE } else { CHECK_PERIOD }).await;
    }
}

/// Returns once this node is no longer master, unless a switchover is being followed.
async fn await_change(context: &RelayContext, master: &PeerName) {
    let (mut bytes, mut checked) = (0, Instant::now());
    loop {
        sleep(CHECK_PERIOD).await;
        let links = links(context);
        let before = std::mem::replace(&mut bytes, links.iter().map(|link| link.bytes()).sum());
        let is_due = bytes != before || checked.elapsed() >= IDLE_CHECK_PERIOD;
        if !is_due || context.carried.is_moving() {
            continue;
        }
        checked = Instant::now();
        let is_changed = !context.directory.is_master(master).await
            || links.iter().any(|link| node_of(context, link) != *master);
        if is_changed && !context.carried.is_moving() {
            return;
        }
    }
}

/// Ends the links that lead to another node than the master. A newer link may know better.
fn disconnect_strays(context: &RelayContext, master: &PeerName, searched_at: Instant) {
    for link in links(context) {
        if node_of(context, &link) != *master && link.accepted() <= searched_at.into_std() {
            close(context, &link, "its server is no longer master");
        }
    }
}

fn links(context: &RelayContext) -> Vec<Arc<Link>> {
    context.links.lock().values().filter(|link| link.info().follows_master).cloned().collect()
}
