//! Finds the current master from the servers' roles, and from the rulings of Sentinel and the mesh.

use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream::FuturesUnordered};
use parking_lot::RwLock;
use segue_base::poll::Poller;
use segue_core::PeerName;
use tokio::{
    sync::{Mutex, Notify},
    time::timeout,
};

use super::{
    directory::NodeDirectory,
    master_choice::{Claimant, Expected, Role, Ruling, choose},
};

/// How long a client waits for a master when there is none, for example during a failover.
const MASTER_TIME_MAX: Duration = Duration::from_secs(5);
const RETRY_PERIOD: Duration = Duration::from_millis(20);
/// How long clients wait while the sources disagree. A Sentinel announces its master every 2 s.
const DISPUTE_TIME_MAX: Duration = Duration::from_secs(3);
/// How long the other servers get to answer once one has claimed the role.
const RIVAL_TIME_MAX: Duration = Duration::from_millis(250);
/// How long a failover manager's ruling applies without being repeated.
const RULING_AGE_MAX: Duration = Duration::from_secs(7);

/// Finds the current master, starting with the node that last had the role.
#[derive(Default)]
pub struct MasterFinder {
    known: RwLock<Known>,
    new_ruling: Notify,
    /// The most recent search on behalf of a new connection. The lock is held during a search, so a burst of connections triggers
    /// at most one additional search.
    search: Mutex<Option<Search>>,
}

#[derive(Default)]
struct Known {
    /// The last master, with its replication ID unless it was disputed.
    last: Option<(PeerName, Option<String>)>,
    by_managers: Option<(Ruling, Instant)>,
    agreed: Option<PeerName>,
    disputed_since: Option<Instant>,
}

impl Known {
    /// The managers take precedence, because the mesh adopts their decisions.
    fn ruling(&self) -> Option<Ruling> {
        match &self.by_managers {
            Some((ruling, at)) if at.elapsed() <= RULING_AGE_MAX => Some(ruling.clone()),
            _ => self.agreed.clone().map(|master| Ruling { master, is_firm: false }),
        }
    }
}

#[doc(hidden)]
#[derive(Debug, PartialEq, Eq)]
pub enum Finding {
    Master(PeerName),
    /// The sources disagree, and clients should wait. This lasts for at most [`DISPUTE_TIME_MAX`].
    Disputed,
    NoMaster,
}

struct Search {
    started: Instant,
    found: Option<PeerName>,
}

impl MasterFinder {
    /// Returns the current master, waiting up to [`MASTER_TIME_MAX`] for there to be one.
    pub async fn find(&self, directory: &NodeDirectory) -> Option<PeerName> {
        let poller = Poller::new(MASTER_TIME_MAX, RETRY_PERIOD);
        loop {
            let found = self.find_together(directory).await;
            if found.is_some() || !poller.again().await {
                return found;
            }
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

    /// Returns the current master, or `None` if there is none or the sources disagree.
    pub async fn find_now(&self, directory: &NodeDirectory) -> Option<PeerName> {
        match self.examine(directory).await {
            Finding::Master(master) => Some(master),
            Finding::Disputed | Finding::NoMaster => None,
        }
    }

    /// Queries the expected master, and all other servers unless it confirms its role.
    #[doc(hidden)]
    pub async fn examine(&self, directory: &NodeDirectory) -> Finding {
        let ruling = self.known.read().ruling();
        let last = self.known.read().last.clone();
        let first = ruling.as_ref().map(|ruling| &ruling.master).or(last.as_ref().map(|(node, _)| node));
        let Some(first) = first else { return self.survey(directory, Expected::Nobody, None).await };
        // A master that has restarted may have been replaced meanwhile.
        let history = last.as_ref().and_then(|(_, history)| history.as_ref());
        match (directory.role(first).await, &ruling) {
            (Role::Master(claim), _) if ruling.is_some() || history == Some(&claim.history) => {
                self.settle(first, claim.history)
            }
            (Role::Master(_), _) => self.survey(directory, Expected::Former(first), None).await,
            (Role::Hidden, Some(_)) => self.settle(first, String::new()),
            // Its clients may well have the right password.
            (Role::Hidden, None) => {
                match self.survey(directory, Expected::Former(first), Some(first)).await {
                    Finding::NoMaster => Finding::Master(first.clone()),
                    finding => finding,
                }
            }
            (Role::Unknown, Some(ruling)) => {
                self.survey(directory, Expected::Silent(ruling), Some(first)).await
            }
            (Role::Unknown | Role::Replica, _) => {
                self.survey(directory, Expected::Former(first), Some(first)).await
            }
        }
    }

    async fn survey(
        &self,
        directory: &NodeDirectory,
        expected: Expected<'_>,
        skipped: Option<&PeerName>,
    ) -> Finding {
        let claimants = claimants(directory, skipped).await;
        let Some(choice) = choose(expected, &claimants) else {
            self.known.write().disputed_since = None;
            return Finding::NoMaster;
        };
        if let (false, [only]) = (choice.is_disputed, &*claimants) {
            return self.settle(&only.node, only.claim.history.clone());
        }
        let mut known = self.known.write();
        let since = known.disputed_since.get_or_insert_with(|| {
            let claimants: Vec<_> = claimants.iter().map(|claimant| &*claimant.node).collect();
            tracing::warn!(?claimants, fallback = %choice.master, "the master is disputed, so clients wait briefly");
            Instant::now()
        });
        if since.elapsed() < DISPUTE_TIME_MAX {
            return Finding::Disputed;
        }
        known.last = Some((choice.master.clone(), None));
        Finding::Master(choice.master.clone())
    }

    fn settle(&self, master: &PeerName, history: String) -> Finding {
        let mut known = self.known.write();
        known.last = Some((master.clone(), Some(history)));
        known.disputed_since = None;
        Finding::Master(master.clone())
    }

    /// Returns the last known master, without querying any server.
    pub fn last(&self) -> Option<PeerName> {
        self.known.read().last.as_ref().map(|(node, _)| node.clone())
    }

    /// Sets the master on which the mesh has agreed, if it currently has one.
    #[doc(hidden)]
    pub fn set_agreed(&self, master: Option<PeerName>) {
        self.update(|known| known.agreed = master);
    }

    /// Records the rulings of failover managers such as Sentinel. Never returns.
    #[doc(hidden)]
    pub async fn follow_managers(&self, directory: &NodeDirectory) {
        let record = |ruling: Option<Ruling>| {
            self.update(|known| known.by_managers = ruling.map(|ruling| (ruling, Instant::now())));
        };
        directory.watch_managers(&record).await;
    }

    /// Waits until the ruling changes. Only one task may call this.
    #[doc(hidden)]
    pub async fn await_new_ruling(&self) {
        self.new_ruling.notified().await;
    }

    fn update(&self, change: impl FnOnce(&mut Known)) {
        let mut known = self.known.write();
        let before = known.ruling();
        change(&mut known);
        if known.ruling() != before {
            self.new_ruling.notify_one();
        }
    }
}

/// Queries all servers concurrently, and returns those that claim to be master, ordered by name.
async fn claimants(directory: &NodeDirectory, skipped: Option<&PeerName>) -> Vec<Claimant> {
    let query = |node: PeerName| async move {
        let Role::Master(claim) = directory.role(&node).await else { return None };
        let is_self_appointed = claim.replicas == 0 && directory.origin(&node).await.has_configured_role;
        Some(Claimant { node, claim, is_self_appointed })
    };
    let mut answers: FuturesUnordered<_> =
        directory.all_names().into_iter().filter(|node| Some(node) != skipped).map(query).collect();
    let mut claimants = Vec::new();
    while claimants.is_empty()
        && let Some(answer) = answers.next().await
    {
        claimants.extend(answer);
    }
    let rivals = async {
        while let Some(answer) = answers.next().await {
            claimants.extend(answer);
        }
    };
    let _some_hang = timeout(RIVAL_TIME_MAX, rivals).await;
    claimants.sort_by(|one, other| one.node.cmp(&other.node));
    claimants
}
