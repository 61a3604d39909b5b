//! Moves a server to loopback, so that a sidecar without privileges can listen at its address.

use std::time::Duration;

use segue_store::directory::NodeDirectory;

use segue_family_redis::connection::{Connection, StoreError};

const LOOPBACK: &str = "127.0.0.1 -::1";
/// Time between two attempts to reach a server that is starting. Until one succeeds, connections bypass the sidecar.
const POLL_PERIOD: Duration = Duration::from_millis(50);
/// Time between two attempts to take the address of a server that has kept it.
const RETRY_PERIOD: Duration = Duration::from_secs(1);
/// Options that can reserve commands for clients on loopback, which all clients would then be.
const LOCAL_ONLY: [&str; 3] = ["enable-protected-configs", "enable-debug-command", "enable-module-command"];
/// The channel that Sentinels subscribe to on each server that they monitor.
const SENTINEL_CHANNEL: &str = "__sentinel__:hello";
const UNANNOUNCED: &str = "in front mode under Sentinel, every server must set replica-announce-ip";

/// The sidecar's listener at the server's address.
pub trait Listener {
    /// Opens or closes the listener.
    fn set(&mut self, is_open: bool) -> impl Future<Output = Result<(), String>>;
}

/// Keeps the listener open whenever the server runs, and closed otherwise, because a server that starts needs the address itself.
pub async fn keep(directory: &NodeDirectory, listener: &mut impl Listener) {
    let mut logged = String::new();
    while let Ok(own) = directory.own_options().await {
        match Connection::open(&own).await {
            Ok(server) => {
                let Err(why) = serve(server, listener).await else { continue };
                if why != logged {
                    tracing::warn!("replicas of this server are not translated: {why}");
                }
                logged = why;
                tokio::time::sleep(RETRY_PERIOD).await;
            }
            Err(StoreError::Dial(_)) => {
                let _tried_again = listener.set(false).await;
                tokio::time::sleep(POLL_PERIOD).await;
            }
            Err(_) => tokio::time::sleep(RETRY_PERIOD).await,
        }
    }
}

/// Takes the server's address, and keeps it until the connection closes.
async fn serve(mut server: Connection, listener: &mut impl Listener) -> Result<(), String> {
    let bound = server.setting("bind").await.map_err(text)?.unwrap_or_default();
    // A master lists such replicas at 127.0.0.1, where Sentinel would find the master itself.
    let is_announced = server.announced("replica-announce-ip").await.is_some();
    if bound == LOOPBACK {
        listener.set(true).await?;
    } else {
        check(&mut server).await?;
        if !is_announced && has_sentinel(&mut server).await.map_err(text)? {
            return Err(UNANNOUNCED.to_owned());
        }
        take_address(&mut server, listener, &bound).await?;
    }
    if is_announced || bound == LOOPBACK {
        server.closed().await;
        return Ok(());
    }
    while let Ok(has_sentinel) = has_sentinel(&mut server).await {
        if has_sentinel {
            listener.set(false).await?;
            bind(&mut server, &bound).await?;
            reconnect_replicas(&mut server).await?;
            return Err(UNANNOUNCED.to_owned());
        }
        tokio::time::sleep(POLL_PERIOD * 4).await;
    }
    Ok(())
}

/// Fails if the server would be worse off on loopback.
async fn check(server: &mut Connection) -> Result<(), String> {
    let info = server.info().await.map_err(text)?;
    // An older server would also connect to its master from loopback, and the bus of a cluster would be unreachable.
    if !info.is_since(7, 0) || info.is_of_cluster() {
        return Err("front mode needs 7.0 or later, and doesn't support Redis Cluster".to_owned());
    }
    for option in LOCAL_ONLY {
        if server.setting(option).await.map_err(text)?.is_some_and(|value| value == "local") {
            return Err(format!("{option} is local, and in front mode every client would count as local"));
        }
    }
    Ok(())
}

async fn has_sentinel(server: &mut Connection) -> Result<bool, StoreError> {
    let (_, subscribers): (String, u64) =
        server.ask(redis::cmd("PUBSUB").arg(&["NUMSUB", SENTINEL_CHANNEL])).await?;
    Ok(subscribers > 0)
}

async fn take_address(
    server: &mut Connection,
    listener: &mut impl Listener,
    bound: &str,
) -> Result<(), String> {
    bind(server, LOOPBACK).await?;
    if let Err(why) = listener.set(true).await {
        bind(server, bound).await?;
        return Err(why);
    }
    // Replicas that were quicker than the sidecar connect again, this time through it.
    reconnect_replicas(server).await
}

async fn bind(server: &mut Connection, addresses: &str) -> Result<(), String> {
    server.ask(redis::cmd("CONFIG").arg(&["SET", "bind", addresses])).await.map_err(text)
}

async fn reconnect_replicas(server: &mut Connection) -> Result<(), String> {
    server.ask(redis::cmd("CLIENT").arg(&["KILL", "TYPE", "replica"])).await.map_err(text)
}

fn text(error: StoreError) -> String {
    error.to_string()
}
