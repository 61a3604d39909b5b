//! Finds the current master by querying the nodes' servers.

use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream::FuturesUnordered};
use parking_lot::RwLock;
use segue_core::PeerName;
use tokio::sync::Mutex;

use super::directory::NodeDirectory;

/// How long a client waits for a master when there is none, for example during a failover.
const MASTER_TIME_MAX: Duration = Duration::from_secs(5);
const RETRY_PERIOD: Duration = Duration::from_millis(20);

/// Finds the current master, starting with the node that last had the role.
#[derive(Default)]
pub struct MasterFinder {
    last: RwLock<Option<PeerName>>,
    /// The most recent search on behalf of a new connection. The lock is held during a search, so a burst of connections triggers
    /// at most one additional search.
    search: Mutex<Option<Search>>,
}

struct Search {
    started: Instant,
    found: Option<PeerName>,
}

impl MasterFinder {
    /// Returns the current master, waiting up to [`MASTER_TIME_MAX`] for there to be one.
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

    /// Returns the result of a search that started after this call, sharing that search with concurrent callers.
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

    /// Queries the last known master first, then all other nodes concurrently so that a hung node can't delay the result.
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

    /// Returns the last known master, without querying any server.
    pub fn last(&self) -> Option<PeerName> {
        self.last.read().clone()
    }
}
