//! A live link as seen by the rest of the sidecar, and the table of all links.

pub(crate) mod accept;
pub(crate) mod admission;
pub(crate) mod connect;
pub(crate) mod drain;
pub(crate) mod listeners;
mod nonce;
pub(crate) mod presumed_release;
pub(crate) mod route;
pub(crate) mod workers;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use parking_lot::{Mutex, MutexGuard};
use segue_api::{EndStatus, LinkStatus};
use segue_base::tls::{TlsError, stream::Version};
use segue_core::{Capability, Fault, PeerName, Release, Side, StreamPosition, Verdict};
use segue_store::directory::ResolvedRelease;
use tokio_util::sync::CancellationToken;

use admission::BufferBudget;

/// Timeout for flushing a closing link's remaining bytes.
pub const FLUSH_TIME_MAX: Duration = Duration::from_secs(1);

/// Why a link closed.
#[derive(Debug)]
pub enum EndReason {
    /// Both sides closed the connection, or one side closed it and the link can't continue half-closed.
    Closed,
    /// The sidecar closed the link, because a setting changed, the same replica opened a newer link, the session requested it, or
    /// the process is shutting down.
    Ended,
    Io(Side, io::Error),
    /// The given side of the link uses TLS although the config expects a plain connection, or vice versa.
    Tls(Side, TlsError),
    Fault(Fault),
    /// The given side of the link started a handshake command but didn't complete it in time.
    HandshakeTimeout(Side),
    /// The shared buffer budget was exhausted, and this link exceeded it for too long.
    BufferLimit,
}

/// The table of open links, keyed by ID.
#[derive(Default)]
pub struct LinkTable {
    links: Mutex<BTreeMap<u64, Arc<Link>>>,
    last_id: AtomicU64,
    /// Replica and master pairs whose replication bypasses this sidecar and that use the same replication offsets.
    pub shared_offsets: Mutex<BTreeSet<[PeerName; 2]>>,
}

impl LinkTable {
    /// Allocates an ID for a new link. IDs increase monotonically.
    pub fn new_id(&self) -> u64 {
        self.last_id.fetch_add(1, Relaxed).saturating_add(1)
    }

    /// Returns the most recently allocated link ID.
    pub fn last_id(&self) -> u64 {
        self.last_id.load(Relaxed)
    }

    pub fn insert(&self, link: Arc<Link>) {
        self.lock().insert(link.id, link);
    }

    pub fn remove(&self, id: u64) {
        self.lock().remove(&id);
    }

    pub fn get(&self, id: u64) -> Option<Arc<Link>> {
        self.lock().get(&id).cloned()
    }

    /// Returns all links, oldest first.
    pub fn all(&self) -> Vec<Arc<Link>> {
        self.lock().values().cloned().collect()
    }

    /// Returns the release of the server called `name`, as detected on the most recent link that it dialed.
    pub fn known_dialer(&self, name: &PeerName) -> Option<ResolvedRelease> {
        let links = self.lock();
        links.values().rev().find_map(|link| {
            let info = link.info();
            info.dialer.known.clone().filter(|_| info.dialer.name.as_ref() == Some(name))
        })
    }

    /// Closes any older translated replication links between the same two servers, and waits until their state is saved. The
    /// replica has reconnected on `link`, so it no longer uses them.
    pub async fn supersede(&self, link: &Link, dialer: &PeerName, listener: &PeerName, time_max: Duration) {
        for other in self.other_rewritten(link, Some(dialer), Some(listener)) {
            other.end.cancel();
            if tokio::time::timeout(time_max, other.ended.cancelled()).await.is_err() {
                tracing::warn!(link = other.id, "an earlier link of the same replica does not end");
            }
        }
    }

    /// Returns the rewritten replication links between two servers, excluding `link` itself.
    pub fn other_rewritten(
        &self,
        link: &Link,
        dialer: Option<&PeerName>,
        listener: Option<&PeerName>,
    ) -> Vec<Arc<Link>> {
        let is_between = |other: &&Arc<Link>| {
            let info = other.info();
            other.id != link.id
                && info.verdict == Some(Verdict::Rewrite)
                && !(info.bus || info.client)
                && info.dialer.name.as_ref() == dialer
                && info.listener.name.as_ref() == listener
        };
        self.lock().values().filter(is_between).cloned().collect()
    }

    pub fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<Link>>> {
        self.links.lock()
    }
}

/// The shared state of an open connection through the sidecar.
pub struct Link {
    pub id: u64,
    pub listen: SocketAddr,
    accepted: Instant,
    dialer_address: SocketAddr,
    listener_address: String,
    bytes_from: [AtomicU64; 2],
    /// How much of `bytes_from` has already been added to the metrics.
    bytes_reported: [AtomicU64; 2],
    pub rewritten: AtomicU64,
    pub losses: AtomicU64,
    buffered_bytes: AtomicUsize,
    /// The buffer budget shared by all links.
    pub buffers: Arc<BufferBudget>,
    pub shift_bytes: AtomicI64,
    /// True if the replica was given a replication ID of its own, so that its offsets may differ from its master's.
    pub own_offsets: AtomicBool,
    /// True if this link also translates its traffic as a dry run, to count the content that a rollback would lose.
    pub counts_way_back: AtomicBool,
    /// True while an operator's shadow examines this link's traffic.
    pub is_shadowed: AtomicBool,
    /// The position up to which the replica's stream has been rewritten.
    position: Mutex<Option<StreamPosition>>,
    /// True while the replica is waiting for, receiving or loading a snapshot. Closing the link now would force another full
    /// sync.
    pub snapshot_under_way: AtomicBool,
    info: Mutex<LinkInfo>,
    /// Cancellation token that makes the link save its state and close.
    pub end: CancellationToken,
    /// Cancelled once the link has closed.
    pub ended: CancellationToken,
}

/// Information about a link that is discovered during its handshake.
#[derive(Clone, Debug, Default)]
pub struct LinkInfo {
    pub dialer: EndInfo,
    pub listener: EndInfo,
    pub verdict: Option<Verdict>,
    pub target: Option<Release>,
    /// True if the dialer is a client of the server rather than a replica. The client may itself be a server that is migrating
    /// keys.
    pub client: bool,
    /// True if the link goes to whichever node is currently master.
    pub follows_master: bool,
    /// True if the link carries cluster bus traffic.
    pub bus: bool,
}

impl LinkInfo {
    /// Returns the release of the server that receives the data: the dialer on a replication link, or the listener when keys are
    /// being migrated to it.
    pub fn receiver(&self) -> Option<&Release> {
        let end = if self.client { &self.listener } else { &self.dialer };
        end.known.as_ref().map(|known| &known.release)
    }
}

/// Information about the server at one end of a link.
#[derive(Clone, Debug, Default)]
pub struct EndInfo {
    pub name: Option<PeerName>,
    pub known: Option<ResolvedRelease>,
    /// The TLS version, if this end uses TLS.
    pub tls: Option<Version>,
    /// Why the server couldn't be queried for its renamed commands, if that query failed.
    pub names_unknown: Option<String>,
}

impl EndInfo {
    /// Returns the names of the capabilities that the server was queried for but did not report.
    fn capabilities_unknown(&self, all: &[&Capability]) -> Vec<String> {
        let Some(ResolvedRelease { capabilities, .. }) = &self.known else { return Vec::new() };
        capabilities.unknown(all).into_iter().map(str::to_owned).collect()
    }
}

impl Link {
    pub fn new(
        id: u64,
        listen: SocketAddr,
        dialer_address: SocketAddr,
        listener_address: String,
        buffers: Arc<BufferBudget>,
        parent: &CancellationToken,
    ) -> Self {
        Self {
            id,
            listen,
            accepted: Instant::now(),
            dialer_address,
            listener_address,
            bytes_from: Default::default(),
            bytes_reported: Default::default(),
            rewritten: AtomicU64::new(0),
            losses: AtomicU64::new(0),
            buffered_bytes: AtomicUsize::new(0),
            buffers,
            shift_bytes: AtomicI64::new(0),
            own_offsets: AtomicBool::new(false),
            counts_way_back: AtomicBool::new(false),
            is_shadowed: AtomicBool::new(false),
            position: Mutex::default(),
            snapshot_under_way: AtomicBool::new(false),
            info: Mutex::default(),
            end: parent.child_token(),
            ended: CancellationToken::new(),
        }
    }

    pub const fn accepted(&self) -> Instant {
        self.accepted
    }

    pub const fn dialer_address(&self) -> SocketAddr {
        self.dialer_address
    }

    pub fn address(&self, side: Side) -> String {
        match side {
            Side::Dialer => self.dialer_address.to_string(),
            Side::Listener => self.listener_address.clone(),
        }
    }

    pub fn count_bytes(&self, from: Side, bytes: u64) {
        self.bytes_from[usize::from(from == Side::Listener)].fetch_add(bytes, Relaxed);
    }

    /// Returns the total number of bytes sent by both ends.
    pub fn bytes(&self) -> u64 {
        self.bytes_from.iter().map(|bytes| bytes.load(Relaxed)).sum()
    }

    /// Records how many in-flight bytes this link is buffering, and updates the shared budget.
    pub fn set_buffered(&self, bytes: usize) {
        if self.buffered_bytes.load(Relaxed) != bytes {
            let before = self.buffered_bytes.swap(bytes, Relaxed);
            self.buffers.change(before, bytes);
        }
    }

    /// Returns the number of bytes that each side has sent since the previous call.
    pub fn take_unreported_bytes(&self) -> [(Side, u64); 2] {
        Side::BOTH.map(|side| {
            let index = usize::from(side == Side::Listener);
            let bytes = self.bytes_from[index].load(Relaxed);
            (side, take_unreported(&self.bytes_reported[index], bytes))
        })
    }

    pub fn info(&self) -> MutexGuard<'_, LinkInfo> {
        self.info.lock()
    }

    pub fn position(&self) -> MutexGuard<'_, Option<StreamPosition>> {
        self.position.lock()
    }

    /// Returns the names of the dialer's and the listener's servers, if known.
    pub fn names(&self) -> [Option<PeerName>; 2] {
        let info = self.info();
        [info.dialer.name.clone(), info.listener.name.clone()]
    }

    /// Returns the remote peer, which is the end of the link that is not this node.
    pub fn peer(&self, own: &PeerName) -> Option<PeerName> {
        let info = self.info();
        [&info.dialer, &info.listener].into_iter().filter_map(|end| end.name.clone()).find(|name| name != own)
    }

    /// Returns whether this is a replication link, as opposed to a client or bus link.
    pub fn is_replication(&self) -> bool {
        let info = self.info();
        info.verdict.is_some() && !(info.bus || info.client)
    }

    /// Returns the link's stable label in `segue_links{verdict}`.
    pub fn verdict_label(&self) -> &'static str {
        let info = self.info();
        match &info.verdict {
            Some(verdict) => verdict.label(),
            None if info.client => "client",
            None => "handshake",
        }
    }

    /// Builds the link's entry for the status output. `capabilities` lists all capabilities that the protocol defines.
    pub fn status(&self, capabilities: &[&Capability]) -> LinkStatus {
        let verdict = self.verdict_label().to_owned();
        let info = self.info();
        let lacks = |end: &EndInfo, other: &EndInfo| {
            let known = end.known.as_ref().zip(other.known.as_ref());
            known
                .map(|(own, others)| own.capabilities.lacking(&others.capabilities, capabilities))
                .unwrap_or_default()
        };
        let end = |end: &EndInfo, other: &EndInfo, address: String| EndStatus {
            peer: end.name.as_ref().map(ToString::to_string),
            address,
            release: end.known.as_ref().map(Into::into),
            tls: end.tls.map(|version| version.label().to_owned()),
            lacks: lacks(end, other),
            names_unknown: end.names_unknown.clone(),
            capabilities_unknown: if info.bus || info.client {
                Vec::new()
            } else {
                end.capabilities_unknown(capabilities)
            },
        };
        LinkStatus {
            id: self.id,
            listen: self.listen.to_string(),
            dialer: end(&info.dialer, &info.listener, self.dialer_address.to_string()),
            listener: end(&info.listener, &info.dialer, self.listener_address.clone()),
            bus: info.bus,
            verdict,
            target: info.target.as_ref().map(ToString::to_string),
            unspoken: None,
            bytes_from_dialer: self.bytes_from[0].load(Relaxed),
            bytes_from_listener: self.bytes_from[1].load(Relaxed),
            messages_rewritten: self.rewritten.load(Relaxed),
            losses: self.losses.load(Relaxed),
            offset_shift_bytes: self.shift_bytes.load(Relaxed),
            own_offsets: self.own_offsets.load(Relaxed),
            held_bytes: self.buffered_bytes.load(Relaxed) as u64,
            age_s: self.accepted.elapsed().as_secs(),
        }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.set_buffered(0);
    }
}

/// Returns the unreported part of the running total `bytes`, and marks it as reported. If two threads report concurrently, the
/// one with the stale total gets 0.
fn take_unreported(reported: &AtomicU64, bytes: u64) -> u64 {
    bytes.saturating_sub(reported.fetch_max(bytes, Relaxed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_reported_once_even_by_a_thread_that_read_an_older_count() {
        let reported = AtomicU64::new(0);
        assert_eq!([20, 10, 25, 25].map(|bytes| take_unreported(&reported, bytes)), [20, 0, 5, 0]);
    }
}
