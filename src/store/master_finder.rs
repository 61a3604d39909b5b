//! Finds the node whose server is master, by asking the servers.

use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream::FuturesUnordered};
use parking_lot::RwLock;
use segue_core::PeerName;
use tokio::sync::Mutex;

use super::directory::NodeDirectory;

/// Time for which a client waits if no node is master, as during a failover.
const MASTER_TIME_MAX: Duration = Duration::from_secs(5);
const RETRY_PERIOD: Duration = Duration::from_millis(20);

/// The node that was master when it was last asked.
#[derive(Default)]
pub struct MasterFinder {
    last: RwLock<Option<PeerName>>,
    /// The latest search for a new connection. Held during a search, so that a burst of connections costs the servers only one more.
    search: Mutex<Option<Search>>,
}

struct Search {
    started: Instant,
    found: Option<PeerName>,
}

impl MasterFinder {
    /// Returns the node that is master. Waits for one up to [`MASTER_TIME_MAX`].
    pub async fn find(&self, directory: &NodeDirectory) -> Option<PeerName> {
        let until = Instant::now() + MASTER_TIME_MAX;
        loop {
            let found = self.find_together(directory).await;
            if found.is_some() || Instant::now() >= until {
                return found;
            }
            tokio::time::sleep(RETRY_PERIOD).await;
        }
    }

    /// Returns the result of a search that has started after this call, whichever caller has run it.
    async fn find_together(&self, directory: &NodeDirectory) -> Option<PeerName> {
        let called = Instant::now();
        let mut latest = self.search.lock().await;
        if let Some(search) = latest.as_ref().filter(|search| search.started > called) {
            return search.found.clone();
        }
        let started = Instant::now();
        let found = self.find_now(directory).await;
        *latest = Some(Search { started, found: found.clone() });
        found
    }

    /// Queries the last master, and then all other nodes at once, so that one that hangs delays nothing.
    pub async fn find_now(&self, directory: &NodeDirectory) -> Option<PeerName> {
        let last = self.last();
        if let Some(last) = &last
            && directory.is_master(last).await
        {
            return Some(last.clone());
        }
        let own = directory.own_store().map(|_| directory.own_name().clone());
        let others = own.into_iter().chain(directory.names()).filter(|node| Some(node) != last.as_ref());
        let query = |node: PeerName| async move { directory.is_master(&node).await.then_some(node) };
        let mut answers: FuturesUnordered<_> = others.map(query).collect();
        while let Some(answer) = answers.next().await {
            if answer.is_some() {
                self.last.write().clone_from(&answer);
                return answer;
            }
        }
        None
    }

    /// Returns the node that was master when it was last asked.
    pub fn last(&self) -> Option<PeerName> {
        self.last.read().clone()
    }
}
