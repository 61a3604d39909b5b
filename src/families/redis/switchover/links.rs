//! Notices from a switchover to the sidecars whose links carry clients to the master.
//!
//! The notices are published on the servers, so they need no mesh. A sidecar acknowledges one by unsubscribing.
//!
//! 1. [`HOLD`], on the old master, names the successor. The links stop sending commands and wait for the replies.
//! 2. [`MASTER`], on the server that is master in the end, names that server. The links move their subscribers and blocked clients.
//!    Once every sidecar has acknowledged this, nobody can miss a write, and all clients continue.

use std::{pin::pin, time::Duration};

use bytes::Bytes;
use futures_util::{StreamExt, future::select, stream::FuturesUnordered};
use segue_core::PeerName;
use segue_store::{
    carried::{CarriedClients, Master, STEP_TIME_MAX},
    directory::NodeDirectory,
    driver::ConnectOptions,
};
use tokio::time::timeout;

use crate::{
    connection::{Connection, Messages, StoreError, subscribe},
    pool,
    role_notice::{await_listeners, notify},
};

/// Names of the channels. They must not change, because sidecars of other versions use them as well.
const HOLD: &str = "__segue__:hold";
const MASTER: &str = "__segue__:master";
/// Time for which a switchover waits for an acknowledgement, and a sidecar for those of the others.
const ACKNOWLEDGE_TIME_MAX: Duration = STEP_TIME_MAX.saturating_add(Duration::from_millis(200));
/// Time for which links wait for the outcome, beyond the switchover's own limit for its pause.
const OUTCOME_TIME_MAX: Duration = Duration::from_secs(3);

/// Asks the links to hold their commands. Returns whether any sidecar listens.
pub async fn hold(master: &mut Connection, successor_run: &str, pause_time_max: Duration) -> bool {
    let notice = format!("{successor_run} {}", pause_time_max.as_millis());
    notify(master, HOLD, &notice, ACKNOWLEDGE_TIME_MAX).await.unwrap_or(false)
}

/// Lets the links continue on this server, if it is master.
pub async fn resume(server: &mut Connection) {
    let resumed = async {
        let info = server.info().await?;
        match info.get("run_id").filter(|_| info.is_master()) {
            Some(run) => notify(server, MASTER, run, ACKNOWLEDGE_TIME_MAX).await,
            None => Ok(false),
        }
    };
    if let Err(error) = resumed.await {
        tracing::warn!(%error, "links to the master can't be notified of the switchover's outcome, and close their connections");
    }
}

/// Takes the clients through the next switchover of this master. Returns early if the outcome is unknown.
pub async fn follow(
    directory: &NodeDirectory,
    master: &PeerName,
    clients: &dyn CarriedClients,
) -> Result<(), StoreError> {
    let Some(old) = options_of(directory, master).await else { return Ok(()) };
    let mut holds = subscribe(&old, HOLD).await?;
    let Some(Some(notice)) = holds.next().await else { return Ok(()) };
    let Some((run, Ok(pause_ms))) = notice.split_once(' ').map(|(run, ms)| (run, ms.parse::<u32>())) else {
        return Ok(());
    };
    let Some((node, new)) = find(directory, run).await else { return Ok(()) };
    let scripts = clients.scripts();
    let (on_old, on_new, successor, release) = tokio::join!(
        subscribe(&old, MASTER),
        subscribe(&new, MASTER),
        load(&new, &scripts),
        directory.release(&node)
    );
    let (mut on_old, mut on_new, mut successor) = (on_old?, on_new?, successor?);
    clients.hold().await;
    drop(holds);
    let mut latest = clients.scripts();
    latest.retain(|script| !scripts.contains(script));
    load_on(&mut successor, &latest).await?;

    let time_max = Duration::from_millis(pause_ms.into()) + OUTCOME_TIME_MAX;
    let outcome =
        async { select(pin!(outcome(&mut on_old)), pin!(outcome(&mut on_new))).await.factor_first().0 };
    let Ok(outcome) = timeout(time_max, outcome).await else { return Ok(()) };
    let (node, known, mut server) = match outcome == run {
        true => (node, release, successor),
        false => (master.clone(), directory.release(master).await, Connection::open(&old).await?),
    };
    // Anybody who may publish can send a notice.
    if !server.info().await?.is_master() {
        return Ok(());
    }
    let to = Master { node, release: known.map(|known| known.release) };
    clients.move_listeners(&to).await;
    drop((on_old, on_new));
    await_listeners(&mut server, MASTER, ACKNOWLEDGE_TIME_MAX).await?;
    clients.resume(&to).await;
    Ok(())
}

async fn outcome(notices: &mut Messages) -> String {
    match notices.next().await {
        Some(run) => run.unwrap_or_default(),
        // The other server may still tell.
        None => std::future::pending().await,
    }
}

async fn options_of(directory: &NodeDirectory, node: &PeerName) -> Option<ConnectOptions> {
    Some(directory.connect_options(&directory.store_of(node)?).await)
}

/// Returns the node whose server has this run ID.
async fn find(directory: &NodeDirectory, run: &str) -> Option<(PeerName, ConnectOptions)> {
    let ask = |node: PeerName| async move {
        let options = options_of(directory, &node).await?;
        (pool::info(&options, "server").await.ok()?.get("run_id") == Some(run)).then_some((node, options))
    };
    let nodes = directory.names().into_iter().chain([directory.own_name().clone()]);
    let mut answers: FuturesUnordered<_> = nodes.map(ask).collect();
    loop {
        if let Some(found) = answers.next().await? {
            return Some(found);
        }
    }
}

async fn load(server: &ConnectOptions, scripts: &[Bytes]) -> Result<Connection, StoreError> {
    let mut connection = Connection::open(server).await?;
    load_on(&mut connection, scripts).await?;
    Ok(connection)
}

async fn load_on(server: &mut Connection, scripts: &[Bytes]) -> Result<(), StoreError> {
    if scripts.is_empty() {
        return Ok(());
    }
    let mut load = redis::pipe();
    for script in scripts {
        load.cmd("SCRIPT").arg("LOAD").arg(&script[..]);
    }
    let answers: Vec<redis::RedisResult<String>> = server.ask_all(load.ignore_errors()).await?;
    // Other errors concern single scripts, and may quote them.
    if answers.iter().any(|answer| answer.as_ref().is_err_and(|error| error.code() == Some("NOPERM"))) {
        tracing::warn!(
            "clients get NOSCRIPT after the switchover, because the sidecar's user lacks +script|load"
        );
    }
    Ok(())
}
