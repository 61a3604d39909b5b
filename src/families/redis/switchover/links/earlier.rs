//! The pub/sub protocol with which older Segue versions announce a switchover to the sidecars that proxy clients. A sidecar
//! acknowledges each notice by unsubscribing.
//!
//! 1. [`HOLD`] is published on the old master and identifies the successor. The links stop sending commands and wait for
//!    outstanding replies.
//! 2. [`MASTER`] is published on whichever server ends up as master, and identifies that server. The links move their subscribers
//!    and blocked clients. Once every sidecar has acknowledged it, all clients resume.
//!
//! There is no preparation phase, and the switchover proceeds after a fixed timeout whether or not the links are ready.

use std::{future::pending, time::Duration};

use segue_store::{
    carried::{CarriedClients, Master},
    directory::NodeDirectory,
    driver::DriverError,
};
use tokio::time::timeout;

use super::{
    follow::{OUTCOME_TIME_MAX, Server, is_master},
    scripts,
};
use crate::{
    connection::{Connection, Messages, not_yet, subscribe},
    switchover::role_notice::{await_listeners, notify},
};

pub const HOLD: &str = "__segue__:hold";
const MASTER: &str = "__segue__:master";
const STALL_TIME_MAX: Duration = Duration::from_millis(400);
/// Timeout for the sidecars to acknowledge a switchover notice by unsubscribing. It applies both to the sidecar that sent the
/// notice and to each receiver as it waits for the others.
const ACKNOWLEDGE_TIME_MAX: Duration = Duration::from_millis(600);

/// Publishes the legacy notice that makes older sidecars hold back their clients' commands. Returns whether any was subscribed.
pub async fn hold(master: &mut Connection, successor_run: &str, pause_time_max: Duration) -> bool {
    let notice = format!("{successor_run} {}", pause_time_max.as_millis());
    notify(master, HOLD, &notice, ACKNOWLEDGE_TIME_MAX).await.unwrap_or(false)
}

/// If `server` is the master, publishes the legacy notice that makes older sidecars resume forwarding client commands to it.
pub async fn resume(server: &mut Connection) {
    let resumed = async {
        let info = server.info().await?;
        match info.get("run_id") {
            Some(run) if info.is_master() => notify(server, MASTER, run, ACKNOWLEDGE_TIME_MAX).await,
            _ => Ok(false),
        }
    };
    if let Err(error) = resumed.await {
        tracing::warn!(%error, "links to the master can't be notified of the switchover's outcome, and close their connections");
    }
}

/// Moves the proxied `clients` to the new master during a switchover that an older Segue version has announced. `notice` is its
/// opening message, which was received on the subscription `holds`.
pub async fn follow(
    directory: &NodeDirectory,
    old: &Server,
    clients: &dyn CarriedClients,
    notice: &str,
    holds: Messages,
) -> Result<(), DriverError> {
    let Some((run, Ok(pause_ms))) = notice.split_once(' ').map(|(run, ms)| (run, ms.parse::<u32>())) else {
        return Ok(());
    };
    let new = Server::find(directory, run).await?;
    let open = async |server: &Server| {
        let opened = tokio::try_join!(subscribe(&server.options, MASTER), Connection::open(&server.options));
        opened.map_err(not_yet(&server.options))
    };
    let (opened_old, opened_new, successor) = tokio::join!(open(old), open(&new), new.as_master(directory));
    let (mut on_old, mut to_old) = opened_old?;
    let (mut on_new, mut to_new) = opened_new?;
    scripts::copy(&clients.scripts().await, [&mut to_old, &mut to_new]).await;
    let _closed_if_the_role_moves = clients.hold(STALL_TIME_MAX).await;
    drop(holds);
    scripts::load(&clients.new_scripts(), &mut to_new).await;

    let announced = async {
        tokio::select! {
            run = outcome(&mut on_old) => run,
            run = outcome(&mut on_new) => run,
        }
    };
    let unknown =
        || DriverError::NotYet("the switchover was interrupted, and its outcome is unknown".to_owned());
    let time_max = Duration::from_millis(pause_ms.into()) + OUTCOME_TIME_MAX;
    let has_moved = timeout(time_max, announced).await.map_err(|_| unknown())? == run;
    let (to, mut server): (Master, _) =
        if has_moved { (successor, to_new) } else { (old.as_master(directory).await, to_old) };
    if !is_master(&mut server).await {
        return Err(unknown());
    }
    if has_moved {
        let _closed_on_resuming = clients.subscribe(&to).await;
    }
    clients.move_blocked(&to).await;
    drop((on_old, on_new));
    let _resumed_regardless = await_listeners(&mut server, MASTER, ACKNOWLEDGE_TIME_MAX).await;
    clients.resume(&to).await;
    Ok(())
}

async fn outcome(notices: &mut Messages) -> String {
    match notices.next().await {
        Some(run) => run.unwrap_or_default(),
        // The other server may still announce it.
        None => pending().await,
    }
}
