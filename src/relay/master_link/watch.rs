//! Monitors the master: carries clients across its planned switchovers, and disconnects them after any other change of master.

use std::{sync::Arc, time::Duration};

use segue_config::LinkTarget;
use segue_core::PeerName;
use segue_store::{carried::CarriedClients, driver::DriverError, master_finder::Finding};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::{close, node_of};
use crate::{context::RelayContext, link::Link};

/// Interval between checks of the master's role while clients are sending commands.
const CHECK_PERIOD: Duration = Duration::from_millis(100);
/// Interval between checks of the master's role while clients are idle.
const IDLE_CHECK_PERIOD: Duration = Duration::from_millis(500);
/// Delay before retrying after a reachable master has rejected this sidecar's subscription to switchover notifications.
const REFUSED_PAUSE: Duration = Duration::from_secs(30);
const RELOAD_CHECK_PERIOD: Duration = Duration::from_secs(1);
/// How often new scripts are saved to disk.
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
    context
        .stop
        .run_until_cancelled(async { tokio::join!(save_scripts, watch_masters, follow_managers(&context)) })
        .await;
}

/// Listens to the failover managers whenever the config has a link to the master.
async fn follow_managers(context: &RelayContext) {
    loop {
        let config = context.config();
        let is_needed = config.links.iter().any(|link| link.to == LinkTarget::Master);
        let reloaded = async {
            while Arc::ptr_eq(&config, &context.config()) {
                sleep(RELOAD_CHECK_PERIOD).await;
            }
        };
        tokio::select! {
            () = context.master.follow_managers(&context.directory), if is_needed => {}
            () = reloaded => {}
        }
    }
}

/// Finds the current master and monitors it, returning once it may have changed.
async fn watch_master(context: &RelayContext) {
    let has_links = !links(context).is_empty();
    let searched_at = Instant::now();
    let master = if has_links || carries(context) { find_master(context).await } else { None };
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

/// Finds the master. While that is disputed, the clients' commands are held, because their server may have been deposed.
async fn find_master(context: &RelayContext) -> Option<PeerName> {
    let mut finding = context.master.examine(&context.directory).await;
    if finding == Finding::Disputed {
        let _some_are_busy = context.carried.hold(CHECK_PERIOD).await;
        while finding == Finding::Disputed {
            let _is_new = timeout(CHECK_PERIOD, context.master.await_new_ruling()).await;
            let searched_at = Instant::now();
            finding = context.master.examine(&context.directory).await;
            if let Finding::Master(master) = &finding {
                disconnect_strays(context, master, searched_at);
            }
        }
        context.carried.roster.release();
    }
    match finding {
        Finding::Master(master) => Some(master),
        Finding::Disputed | Finding::NoMaster => None,
    }
}

fn carries(context: &RelayContext) -> bool {
    let accepts_clients = !context.config().carrying_links.is_empty() || context.fixed_address.is_served();
    accepts_clients || context.carried.roster.len() > 0
}

/// Waits for the master to start a switchover, and moves the client connections to its successor.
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

/// Waits until `master` has a rival. Polling is suspended while this sidecar is moving its clients in a planned switchover.
async fn await_change(context: &RelayContext, master: &PeerName) {
    let mut bytes = 0;
    let mut checked = Instant::now();
    loop {
        let has_new_ruling = timeout(CHECK_PERIOD, context.master.await_new_ruling()).await.is_ok();
        let links = links(context);
        let before = std::mem::replace(&mut bytes, links.iter().map(|link| link.bytes()).sum());
        let is_due = has_new_ruling || bytes != before || checked.elapsed() >= IDLE_CHECK_PERIOD;
        if !is_due || context.carried.is_moving() {
            continue;
        }
        checked = Instant::now();
        let is_changed = match context.master.examine(&context.directory).await {
            Finding::Master(found) => {
                found != *master || links.iter().any(|link| node_of(context, link) != *master)
            }
            Finding::Disputed => true,
            // It may only be busy, and a switchover may follow at once, so the subscription to its notices has to stay.
            Finding::NoMaster => false,
        };
        if is_changed && !context.carried.is_moving() {
            return;
        }
    }
}

/// Closes the links that are connected to a node other than `master`. Links accepted after `searched_at` are spared, because they
/// may have found a newer master.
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
