//! A local copy of the cluster's keys in etcd: the leader and the reports of the sidecars.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use segue_base::log_throttle::LogThrottle;
use segue_config::Etcd;
use segue_core::PeerName;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep_until},
};

use super::{
    BACKEND, SMALL_MEMBERS_MAX,
    keys::{Key, Keys},
    messages::{Event, EventKind, KeyValue},
};
use crate::{ConsensusStatus, MemberStatus, ProposeError, RawReport, raft::Metrics};

/// How long a fetched report stays valid on a sidecar that isn't watching the reports for changes.
const FETCHED_AGE_MAX: Duration = Duration::from_secs(5);

pub(super) struct KeyCache {
    own: PeerName,
    /// All sidecars, including this one.
    members: Vec<PeerName>,
    member_set: BTreeSet<PeerName>,
    keys: Keys,
    cached: Mutex<CachedKeys>,
    /// True while etcd's leader key is attached to this sidecar's lease. The sidecar acts as leader only once it has also loaded
    /// the other sidecars' status reports.
    elected: watch::Sender<bool>,
    status: watch::Sender<Arc<ConsensusStatus>>,
    /// Whether this sidecar has been admitted to the cluster, or the reason it was excluded. `None` until that is decided.
    admission: watch::Sender<Option<Result<(), ProposeError>>>,
    /// Notified when the cluster has no leader.
    pub leader_missing: Notify,
    /// Notified when this sidecar's lease is replaced or extended.
    lease_changed: Notify,
    metrics: Metrics,
    log_throttle: LogThrottle,
}

#[derive(Default)]
struct CachedKeys {
    nodes: BTreeMap<PeerName, Node>,
    leader: Option<Leader>,
    /// The etcd revision as of which the cached leader is current.
    leader_revision: i64,
    /// This sidecar's etcd lease.
    lease: Option<Lease>,
    /// Keys that should be watched but currently have no active watch.
    unwatched: BTreeSet<Watched>,
    /// True if this sidecar has loaded all node reports and is watching them.
    follows_nodes: bool,
    /// Last known number of sidecars registered in etcd. Used when this sidecar isn't watching their keys and so can't count them
    /// locally.
    connected: usize,
    own_report: Option<(Bytes, Instant)>,
}

/// The keys or key ranges that each have a separate etcd watch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Watched {
    State,
    Leader,
    Nodes,
}

struct Node {
    /// ID of the node's lease, or 0 once its sidecar has left.
    lease: i64,
    mod_revision: i64,
    report: Bytes,
    received: Instant,
    /// When this status report was last read from etcd, whether or not it had changed.
    confirmed: Instant,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Leader {
    pub name: PeerName,
    pub lease: i64,
    pub mod_revision: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lease {
    pub id: i64,
    /// The earliest time at which etcd may expire the lease.
    pub until: Instant,
}

impl KeyCache {
    pub fn new(own: PeerName, settings: &Etcd, metrics: Metrics) -> Self {
        let cache = Self {
            own,
            members: settings.members.clone(),
            member_set: settings.members.iter().cloned().collect(),
            keys: Keys::new(settings),
            cached: Mutex::default(),
            elected: watch::Sender::default(),
            status: watch::Sender::default(),
            admission: watch::Sender::default(),
            leader_missing: Notify::new(),
            lease_changed: Notify::new(),
            metrics,
            log_throttle: LogThrottle::default(),
        };
        cache.forget();
        cache
    }

    /// Clears the cached keys until they are read again.
    pub fn forget(&self) {
        let mut cached = self.cached.lock();
        *cached = CachedKeys {
            unwatched: [Watched::State, Watched::Leader].into(),
            lease: cached.lease,
            own_report: cached.own_report.take(),
            ..CachedKeys::default()
        };
        self.publish(&cached);
    }

    pub const fn keys(&self) -> &Keys {
        &self.keys
    }

    pub const fn own(&self) -> &PeerName {
        &self.own
    }

    pub const fn is_large(&self) -> bool {
        self.members.len() > SMALL_MEMBERS_MAX
    }

    /// Multiplies a duration by the number of members.
    pub fn for_each_member(&self, time: Duration) -> Duration {
        time.saturating_mul(u32::try_from(self.members.len()).unwrap_or(u32::MAX))
    }

    pub fn status(&self) -> watch::Receiver<Arc<ConsensusStatus>> {
        self.status.subscribe()
    }

    /// Records that this sidecar may take part in the cluster, because it now holds its node's key in etcd.
    pub fn admit(&self) {
        if self.admission.send_replace(Some(Ok(()))) != Some(Ok(())) {
            self.publish(&self.cached.lock());
        }
    }

    /// Excludes this sidecar from the cluster for the given reason.
    pub fn exclude(&self, why: ProposeError) {
        self.admission.send_replace(Some(Err(why)));
        self.publish(&self.cached.lock());
    }

    pub fn is_admitted(&self) -> bool {
        *self.admission.borrow() == Some(Ok(()))
    }

    /// Waits until this sidecar has been admitted to the cluster.
    pub async fn admitted(&self) {
        let mut admission = self.admission.subscribe();
        // The sender is in this value, so it is there.
        let _admitted = admission.wait_for(|known| *known == Some(Ok(()))).await;
    }

    /// Waits until this sidecar has been admitted or excluded. If it was excluded, returns the reason.
    pub async fn admission(&self) -> Result<(), ProposeError> {
        let mut admission = self.admission.subscribe();
        match admission.wait_for(Option::is_some).await.as_deref() {
            Ok(Some(known)) => known.clone(),
            _ => Err(ProposeError::Stopped),
        }
    }

    /// Waits until this sidecar holds the leader key or, if `is_elected` is false, until it no longer does.
    pub async fn until_elected(&self, is_elected: bool) {
        let mut elected = self.elected.subscribe();
        // The sender is in this value, so it is there.
        let _reached = elected.wait_for(|elected| *elected == is_elected).await;
    }

    pub fn leader(&self) -> Option<Leader> {
        self.cached.lock().leader.clone()
    }

    pub fn leads(&self) -> bool {
        self.status.borrow().leads
    }

    /// Returns the other sidecars that could become leader, with their etcd lease IDs. The sidecar with the most recent status
    /// report comes first.
    pub fn successors(&self) -> Vec<(PeerName, i64)> {
        let cached = self.cached.lock();
        let successors = cached.nodes.iter().filter(|(name, node)| **name != self.own && node.lease != 0);
        let mut successors: Vec<_> =
            successors.map(|(name, node)| (name.clone(), node.lease, node.received)).collect();
        successors.sort_by_key(|(_, _, received)| std::cmp::Reverse(*received));
        successors.into_iter().map(|(name, lease, _)| (name, lease)).collect()
    }

    /// Like [`Self::successors`], but from node keys that have just been read.
    pub fn successors_in(&self, stored: &[KeyValue]) -> Vec<(PeerName, i64)> {
        let successor = |stored: &KeyValue| {
            let Key::Node(name) = self.keys.key(&stored.key)? else { return None };
            let member = self.member_set.get(name)?;
            (*member != self.own && stored.lease.0 != 0).then(|| (member.clone(), stored.lease.0))
        };
        stored.iter().filter_map(successor).collect()
    }

    pub fn set_own_report(&self, report: &Bytes) {
        self.cached.lock().own_report = Some((report.clone(), Instant::now()));
    }

    pub fn reports(&self) -> Vec<RawReport> {
        let cached = self.cached.lock();
        let others = cached.nodes.iter().filter(|(name, node)| **name != self.own && !node.report.is_empty());
        let others =
            others.filter(|(_, node)| cached.follows_nodes || node.confirmed.elapsed() < FETCHED_AGE_MAX);
        let others = others.map(|(name, node)| (name, &node.report, node.received));
        let own = cached.own_report.iter().map(|(report, received)| (&self.own, report, *received));
        let report = |(node, body, received): (&PeerName, &Bytes, Instant)| RawReport {
            node: node.clone(),
            body: body.clone(),
            age: received.elapsed(),
        };
        own.chain(others).map(report).collect()
    }

    /// Returns whether this sidecar has to fetch the other nodes' reports on demand because it isn't watching them.
    pub fn must_fetch(&self) -> bool {
        self.is_large() && self.is_admitted() && !self.cached.lock().follows_nodes
    }

    /// Replaces all cached node keys and marks them as watched from now on.
    pub fn follow_nodes(&self, all: Vec<KeyValue>) {
        let mut cached = self.cached.lock();
        cached.follows_nodes = true;
        cached.unwatched.remove(&Watched::Nodes);
        self.replace_nodes(&mut cached, None, all);
    }

    pub fn unfollow_nodes(&self) {
        let mut cached = self.cached.lock();
        cached.follows_nodes = false;
        cached.connected = cached.nodes.values().filter(|node| node.lease != 0).count();
        cached.unwatched.remove(&Watched::Nodes);
        self.publish(&cached);
    }

    /// Caches the result of fetching one node's key, or all node keys if `node` is `None`.
    pub fn set_fetched(&self, node: Option<&PeerName>, found: Vec<KeyValue>) {
        let mut cached = self.cached.lock();
        // A watch that has begun meanwhile knows better.
        if !cached.follows_nodes {
            self.replace_nodes(&mut cached, node, found);
        }
    }

    pub fn set_connected(&self, count: usize) {
        let mut cached = self.cached.lock();
        if cached.connected != count {
            cached.connected = count;
            self.publish(&cached);
        }
    }

    pub fn apply_node_events(&self, events: Vec<Event>) {
        let mut cached = self.cached.lock();
        // The status lists all members, so it is not built again for a mere report.
        let mut has_news = false;
        for Event { kind, kv } in events {
            if kind == EventKind::Put {
                has_news |= self.update_node(&mut cached, kv);
            } else if let Some(Key::Node(name)) = self.keys.key(&kv.key)
                && let Some(node) = cached.nodes.get_mut(name)
            {
                (node.lease, has_news) = (0, true);
            }
        }
        if has_news {
            self.publish(&cached);
        }
    }

    pub fn refresh_leader(&self, revision: i64, stored: Option<KeyValue>) {
        let mut cached = self.cached.lock();
        self.set_leader(&mut cached, revision, stored);
        self.publish(&cached);
    }

    /// Records that a watch has started or stopped. While any watch is down, all members are reported as unreachable.
    pub fn set_watched(&self, watched: Watched, is_watched: bool) {
        let mut cached = self.cached.lock();
        let has_changed =
            if is_watched { cached.unwatched.remove(&watched) } else { cached.unwatched.insert(watched) };
        if has_changed {
            self.publish(&cached);
        }
    }

    pub fn lease(&self) -> Option<Lease> {
        self.cached.lock().lease
    }

    pub fn set_lease(&self, lease: Option<Lease>) {
        let mut cached = self.cached.lock();
        cached.lease = lease;
        self.publish(&cached);
        self.lease_changed.notify_one();
    }

    /// Gives up leadership when this sidecar's lease expires, even if etcd is unreachable.
    pub async fn expire_leadership(&self) {
        loop {
            let changed = self.lease_changed.notified();
            match self.lease() {
                Some(lease) if lease.until > Instant::now() => {
                    tokio::select! {
                        () = sleep_until(lease.until) => self.publish(&self.cached.lock()),
                        () = changed => {}
                    }
                }
                _ => changed.await,
            }
        }
    }

    fn set_leader(&self, cached: &mut CachedKeys, revision: i64, stored: Option<KeyValue>) {
        if revision < cached.leader_revision {
            return;
        }
        cached.leader_revision = revision;
        let leader = stored.map(|kv| Leader {
            name: String::from_utf8_lossy(&kv.value.0).into(),
            lease: kv.lease.0,
            mod_revision: kv.mod_revision.0,
        });
        if leader == cached.leader {
            return;
        }
        if let Some(leader) = &leader {
            self.metrics.leader_changes.inc();
            tracing::info!(leader = &*leader.name, "the leader of the sidecars changed");
        }
        cached.leader = leader;
    }

    fn replace_nodes(&self, cached: &mut CachedKeys, only: Option<&PeerName>, found: Vec<KeyValue>) {
        for (_, node) in cached.nodes.iter_mut().filter(|(name, _)| only.is_none_or(|only| only == *name)) {
            node.lease = 0;
        }
        for kv in found {
            self.update_node(cached, kv);
        }
        self.publish(cached);
    }

    /// Caches a node's key, and returns whether the node was previously unreachable.
    fn update_node(&self, cached: &mut CachedKeys, kv: KeyValue) -> bool {
        let Some(Key::Node(name)) = self.keys.key(&kv.key) else { return false };
        let Some(name) = self.member_set.get(name) else {
            if self.log_throttle.allow(name, std::time::Instant::now()).is_some() {
                tracing::warn!(
                    node = name,
                    "a sidecar that is not a [[peer]] in this config uses the keys of this cluster in etcd"
                );
            }
            return false;
        };
        let lease = kv.lease.0;
        let mod_revision = kv.mod_revision.0;
        let now = Instant::now();
        let was_unreachable = cached.nodes.get(name).is_none_or(|node| node.lease == 0);
        match cached.nodes.get_mut(name) {
            Some(node) if node.mod_revision >= mod_revision => (node.lease, node.confirmed) = (lease, now),
            _ => {
                let node = Node { lease, mod_revision, report: kv.value.0, received: now, confirmed: now };
                cached.nodes.insert(name.clone(), node);
            }
        }
        was_unreachable
    }

    fn publish(&self, cached: &CachedKeys) {
        let is_elected = match (&cached.leader, &cached.lease) {
            (Some(leader), Some(lease)) => {
                *leader.name == *self.own && leader.lease == lease.id && lease.until > Instant::now()
            }
            _ => false,
        };
        self.elected.send_if_modified(|elected| std::mem::replace(elected, is_elected) != is_elected);
        // A leader without the reports would take all nodes for unreachable.
        let leads = is_elected && cached.follows_nodes;
        let is_watched = cached.unwatched.is_empty();
        let reachable =
            |name: &PeerName| is_watched && cached.nodes.get(name).is_some_and(|node| node.lease != 0);
        let members = self.members.iter().map(|name| MemberStatus {
            name: name.clone(),
            // Only the members of the etcd vote.
            votes: false,
            reachable: reachable(name),
        });
        let failed = match &*self.admission.borrow() {
            Some(Err(ProposeError::Failed(why))) => Some(why.clone()),
            _ => None,
        };
        let status = ConsensusStatus {
            backend: BACKEND,
            leads,
            // This sidecar may still be named in the key after its lease has expired.
            leader: cached
                .leader
                .as_ref()
                .map(|leader| leader.name.clone())
                .filter(|name| is_elected || *name != self.own),
            members: members.collect(),
            failed,
        };
        self.metrics.member.set((is_watched && status.failed.is_none()).into());
        self.metrics.leader.set(leads.into());
        let connected = if is_watched && !cached.follows_nodes {
            cached.connected.min(self.members.len())
        } else {
            status.members.iter().filter(|member| member.reachable).count()
        };
        for (label, count) in [("true", connected), ("false", self.members.len() - connected)] {
            self.metrics.members.with_label_values(&[label]).set(i64::try_from(count).unwrap_or(i64::MAX));
        }
        if cached.leader.is_none() && is_watched {
            self.leader_missing.notify_one();
        }
        self.status.send_if_modified(|last| {
            let is_new = **last != status;
            if is_new {
                *last = Arc::new(status);
            }
            is_new
        });
    }
}
