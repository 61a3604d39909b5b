//! Decides whether a rollout may go on to the next server.

use std::time::Duration;

use segue_store::driver::ConnectOptions;

use segue_family_redis::{
    connection::{Connection, StoreError},
    info::Info,
};

/// Time after its start for which a replica waits for a silent master. The name of a pod that has just moved may not resolve yet.
const MASTER_WAIT: Duration = Duration::from_secs(15);

/// Fails while the server loads its data, or lacks that of a master that could supply it. A replica whose master is down is
/// ready, because in a cold start that master may be waiting for it.
///
/// # Errors
/// The reason, for an operator.
pub async fn check(own: &ConnectOptions) -> Result<(), String> {
    let info = read(own).await.map_err(|error| match error.is_refused_login() {
        true => format!("the server refuses the login ({error}): set SEGUE_PASSWORD in its container"),
        false => format!("the server at {} does not answer: {error}", own.address),
    })?;
    if info.is_set("loading") {
        return Err("the server is loading its data".to_owned());
    }
    let Some(address) = info.follows().filter(|_| !serves(&info)) else { return Ok(()) };
    let version =
        |info: &Info| info.version().map(|it| format!(" ({} {})", it.store, it.version)).unwrap_or_default();
    let master = match read(&ConnectOptions { address: address.clone(), ..own.clone() }).await {
        Ok(master) if serves(&master) => version(&master),
        Err(error) if error.is_refused_login() => String::new(),
        _ if info.number("uptime_in_seconds") < MASTER_WAIT.as_secs() => {
            return Err(format!("the replica is waiting for its master {address}"));
        }
        _ => return Ok(()),
    };
    Err(format!("the replica{} is not in sync with its master {address}{master}", version(&info)))
}

/// Returns whether a server can supply a replica: it is a master, or has its master's data.
fn serves(info: &Info) -> bool {
    info.status().is_some_and(|status| status.is_master || status.link_up)
}

async fn read(options: &ConnectOptions) -> Result<Info, StoreError> {
    Connection::open(options).await?.info().await
}
