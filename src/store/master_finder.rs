//! Finds the node whose store is master, by asking the stores.

use std::time::{Duration, Instant};

use parking_lot::RwLock;
use segue_core::PeerName;

use super::directory::NodeDirectory;

/// Time for which a client waits if no node is master, as during a failover.
const MASTER_TIME_MAX: Duration = Duration::from_secs(5);
const RETRY_PERIOD: Duration = Duration::from_millis(20);

/// The node that was master when it was last asked.
#[derive(Default)]
pub struct MasterFinder {
    last: RwLock<Option<PeerName>>,
}

impl MasterFinder {
    /// Returns the node that is master. Waits for one up to [`MASTER_TIME_MAX`].
    pub async fn find(&self, directory: &NodeDirectory) -> Option<PeerName> {
        let until = Instant::now() + MASTER_TIME_MAX;
        loop {
            let last = self.last();
            if let Some(last) = &last
                && directory.is_master(last).await
            {
                return Some(last.clone());
            }
            let own = directory.own_store().map(|_| directory.own_name().clone());
            for node in own.into_iter().chain(directory.names()) {
                if Some(&node) != last.as_ref() && directory.is_master(&node).await {
                    *self.last.write() = Some(node.clone());
                    return Some(node);
                }
            }
            if Instant::now() >= until {
                return None;
            }
            tokio::time::sleep(RETRY_PERIOD).await;
        }
    }

    /// Returns the node that was master when it was last asked.
    pub fn last(&self) -> Option<PeerName> {
        self.last.read().clone()
    }
}
