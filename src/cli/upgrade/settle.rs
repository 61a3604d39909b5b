//! Waits for replicas to resync after an upgrade or rollback. Finishing either one makes them reconnect, sometimes with a full
//! sync.

use std::time::Duration;

use segue_api::{facts::FullStatus, upgrade::NodeRole};
use segue_base::poll::Poller;
use segue_ops::client::Sidecar;

use super::{
    super::Failure,
    watch::{REFRESH, fetch},
};
use crate::cli::output::{brief::names, progress};

/// Grace period after an upgrade finishes, during which out-of-sync replicas are expected to recover on their own.
const SETTLE_TIME_MAX: Duration = Duration::from_secs(30);

/// Waits up to `SETTLE_TIME_MAX` for replicas to resync after the previous upgrade, then returns the current status.
pub(super) async fn await_replicas(admin: &Sidecar) -> Result<FullStatus, Failure> {
    let poller = Poller::new(SETTLE_TIME_MAX, REFRESH);
    let mut status = fetch(admin).await?;
    if !recovering(&status).is_empty() {
        progress::notify(&format!(
            "waiting for {} to sync after the last upgrade",
            names(recovering(&status))
        ));
    }
    while !recovering(&status).is_empty() && poller.again().await {
        status = fetch(admin).await?;
    }
    Ok(status)
}

fn recovering(status: &FullStatus) -> Vec<&String> {
    let is_over = status.transaction.as_ref().is_some_and(|transaction| transaction.over);
    let age = |at_ms: u64| Duration::from_millis(status.at_ms.saturating_sub(at_ms));
    let is_recent = status.journal.first().is_some_and(|line| age(line.at_ms) <= SETTLE_TIME_MAX);
    if !(is_over && is_recent) {
        return Vec::new();
    }
    let replicas = status.nodes.iter().filter(|node| node.role == NodeRole::Secondary && node.reachable);
    replicas.filter(|node| !node.in_sync).map(|node| &node.id).collect()
}

#[cfg(test)]
mod tests {
    use super::{super::tests::upgrading, *};

    #[test]
    fn a_replica_is_awaited_only_shortly_after_an_upgrade() {
        let mut status = upgrading();
        status.nodes[1].in_sync = false;
        assert!(recovering(&status).is_empty());
        status.transaction.as_mut().unwrap().over = true;
        status.at_ms = status.journal[0].at_ms + 1000 * SETTLE_TIME_MAX.as_secs();
        assert_eq!(recovering(&status), ["n2"]);
        status.at_ms += 1;
        assert!(recovering(&status).is_empty());
    }
}
