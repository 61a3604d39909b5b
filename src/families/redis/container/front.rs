//! Moves a server to loopback, so that a sidecar without privileges can listen at its address.

use std::time::Duration;

use segue_store::directory::NodeDirectory;

use segue_family_redis::connection::{Connection, StoreError};

const LOOPBACK: &str = "127.0.0.1 -::1";
/// Time between two attempts to reach a server that is starting. Until one succeeds, connections bypass the sidecar.
const POLL_PERIOD: Duration = Duration::from_millis(50);

/// The sidecar's listener at the server's address.
pub trait Listener {
    /// Opens or closes the listener.
    fn set(&mut self, is_open: bool) -> impl Future<Output = Result<(), String>>;
}

/// Keeps the listener open whenever the server runs, and closed otherwise, because a server that starts needs the address itself.
pub async fn keep(directory: &NodeDirectory, listener: &mut impl Listener) {
    let (mut is_open, mut logged) = (false, String::new());
    while let Ok(own) = directory.own_options().await {
        match Connection::open(&own).await {
            Ok(mut server) => {
                match take_address(&mut server, listener).await {
                    Ok(()) => is_open = true,
                    Err(why) => {
                        if why != logged {
                            tracing::warn!("replicas of this server are not translated: {why}");
                        }
                        logged = why;
                        tokio::time::sleep(POLL_PERIOD * 20).await;
                        continue;
                    }
                }
                server.closed().await;
            }
            Err(error) => {
                if is_open && matches!(error, StoreError::Dial(_)) {
                    is_open = listener.set(false).await.is_err();
                }
                tokio::time::sleep(POLL_PERIOD).await;
            }
        }
    }
}

async fn take_address(server: &mut Connection, listener: &mut impl Listener) -> Result<(), String> {
    let failed = |error: StoreError| error.to_string();
    let info = server.info().await.map_err(failed)?;
    let bound = server.setting("bind").await.map_err(failed)?.unwrap_or_default();
    if bound == LOOPBACK {
        return listener.set(true).await;
    }
    // An older server would also connect to its master from loopback, and the bus of a cluster would be unreachable.
    if !info.is_since(7, 0) || info.is_of_cluster() {
        return Err("front mode needs 7.0 or later, and doesn't support Redis Cluster".to_owned());
    }
    // A master would list its replicas at 127.0.0.1, where Sentinel finds the master itself.
    if server.announced("replica-announce-ip").await.is_none() {
        return Err("in front mode, every server must set replica-announce-ip".to_owned());
    }
    let bind = |addresses: &str| redis::cmd("CONFIG").arg(&["SET", "bind", addresses]).take();
    server.ask::<()>(&bind(LOOPBACK)).await.map_err(failed)?;
    if let Err(why) = listener.set(true).await {
        server.ask::<()>(&bind(&bound)).await.map_err(failed)?;
        return Err(why);
    }
    // Replicas that were quicker than the sidecar connect again, this time through it.
    server.ask::<()>(redis::cmd("CLIENT").arg(&["KILL", "TYPE", "replica"])).await.map_err(failed)
}
