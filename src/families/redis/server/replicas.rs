//! Lists a server's replicas, including those that repeatedly fail to sync.

use std::time::Duration;

use segue_base::poll::Poller;

use crate::{
    connection::{Connection, StoreError},
    info::Info,
};

/// How long to poll for failing replicas. A replica that can't load the snapshot is listed for only a few milliseconds per
/// attempt, and retries within a second.
const SEARCH_TIME: Duration = Duration::from_millis(1200);
const SEARCH_PERIOD: Duration = Duration::from_millis(2);

/// Returns whether the server has served more full syncs than its current replicas account for, which suggests that a replica
/// keeps failing.
pub fn may_be_failing(info: &Info) -> bool {
    info.number("sync_full") > info.number("connected_slaves").saturating_add(1)
}

/// Returns the host and port of each replica in `info`. If `searches` is set, also polls briefly to catch replicas that keep
/// reconnecting.
pub async fn list(
    server: &mut Connection,
    info: &Info,
    searches: bool,
) -> Result<Vec<(String, u16)>, StoreError> {
    let listed = |info: &Info| info.replicas().into_iter().map(|replica| (replica.ip, replica.port));
    let mut found: Vec<_> = listed(info).collect();
    let poller = Poller::new(SEARCH_TIME, SEARCH_PERIOD);
    while searches && poller.again().await {
        let text: String = server.ask(redis::cmd("INFO").arg("replication")).await?;
        let new: Vec<_> = listed(&text.into()).filter(|replica| !found.contains(replica)).collect();
        found.extend(new);
    }
    Ok(found)
}
