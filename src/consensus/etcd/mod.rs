//! Consensus backed by an existing etcd cluster.
//!
//! The state is a single JSON value at `<prefix><cluster>/state`. A sidecar applies an entry to its local copy and stores the
//! result with a compare-and-swap. On a conflict, it reapplies the entry to the new value. The leader holds the `leader` key
//! under its lease. Each sidecar writes its status report to `nodes/<id>` under its own lease, and participates only while no
//! other sidecar holds that key.
//!
//! In a cluster with more than [`SMALL_MEMBERS_MAX`] members, only the leader receives the reports, and the state is converted to
//! a log as soon as [`StateMachine::allows_log`] returns true. From then on, a sidecar writes its entry to `proposals/<id>`, the
//! leader appends the entries in batches, and every sidecar applies them. The conversion is permanent, even if the cluster
//! shrinks.
//!
//! Requests use etcd's JSON gateway instead of gRPC, because the `etcd-client` crate needs `protoc` at build time.
//!
//! | module | content |
//! |---|---|
//! | here | [`start`], and the implementation of [`Consensus`] |
//! | `gateway` | connections to etcd: endpoints, TLS, authentication, requests and watches |
//! | `history` | detects a restore from a backup, after which all tasks restart |
//! | `messages` | request and response types |
//! | `keys` | the layout of a cluster's keys |
//! | `cache` | the local copy of the leader key and the reports |
//! | `replica` | the local copy of the agreed state |
//! | `watcher` | keeps both copies up to date |
//! | `log` | the leader's batches and snapshots |
//! | `lease` | this sidecar's lease, status report and leader campaign |
//! | `duplicate_id` | detects another sidecar that holds this node's key |
//! | `proposer` | applies entries to the state |

mod cache;
mod duplicate_id;
mod gateway;
mod history;
mod keys;
mod lease;
mod log;
mod messages;
mod proposer;
mod replica;
mod watcher;

use std::{path::PathBuf, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use segue_base::{log_throttle::LogThrottle, tls::KeysError};
use segue_config::Etcd;
use segue_core::PeerName;
use tokio::{
    runtime::Handle,
    sync::{mpsc, oneshot, watch},
    task::{JoinHandle, JoinSet},
    time::timeout,
};
use tokio_util::sync::CancellationToken;

use super::{Consensus, ConsensusStatus, ProposeError, RawReport, StateMachine, outcome, raft::Metrics};
use cache::KeyCache;
use gateway::Gateway;
use lease::LeaseKeeper;
use log::LogKeeper;
use messages::RangeRequest;
pub use messages::fuzz_answer;
pub use proposer::STATE_BYTES_MAX;
use proposer::{Deadline, Proposer, Request};
use replica::Replica;
use watcher::Watcher;

/// Name of this consensus backend, as shown in the status output.
pub const BACKEND: &str = "etcd";
/// Maximum size of a status report. Reports are normally under 1 KiB and are written every second during an upgrade. etcd keeps
/// every version until its history is compacted, so without a limit a faulty sidecar could fill it up.
pub const REPORT_BYTES_MAX: usize = 64 << 10;
/// Largest cluster in which every member receives every report and every full copy of the state.
pub const SMALL_MEMBERS_MAX: usize = 16;
/// Timeout for fetching reports on demand, so that a status request returns promptly even if etcd hangs.
const FETCH_TIME_MAX: Duration = Duration::from_secs(2);
/// Capacity of the proposer's request queue. When it is full, callers wait until their own deadline.
const QUEUED_REQUESTS_MAX: usize = 64;
/// Delay before retrying after a failure to reach etcd.
const RETRY_INTERVAL: Duration = Duration::from_millis(300);

/// Options for starting the etcd consensus backend.
pub struct EtcdOptions {
    pub node: PeerName,
    pub etcd: Etcd,
    /// State directory, which must not be shared with any other running process of this node.
    pub folder: PathBuf,
    pub metrics: Metrics,
}

/// Why the etcd backend failed to start.
#[derive(Debug, thiserror::Error)]
pub enum EtcdError {
    #[error("cannot use the certificates for etcd: {0}")]
    Keys(#[from] KeysError),
}

/// Starts the etcd backend, spawning its tasks on `runtime`. The tasks connect in the background and retry until etcd responds.
///
/// # Errors
/// The certificates can't be loaded.
pub fn start<M: StateMachine>(
    options: EtcdOptions,
    runtime: &Handle,
) -> Result<Arc<dyn Consensus<M>>, EtcdError> {
    let EtcdOptions { node, etcd, folder, metrics } = options;
    let gateway = Gateway::new(etcd, metrics.clone())?;
    let cache = Arc::new(KeyCache::new(node.clone(), gateway.settings(), metrics.clone()));
    let replica = Arc::new(Replica::new(node, cache.keys().clone()));
    let stop = CancellationToken::new();
    let (requests, queue) = mpsc::channel(QUEUED_REQUESTS_MAX);
    let (own_report, report_changes) = watch::channel(Bytes::new());
    let watcher = Arc::new(Watcher {
        cache: cache.clone(),
        replica: replica.clone(),
        gateway: gateway.clone(),
        log_throttle: LogThrottle::default(),
    });
    let task = runtime.spawn(supervise(watcher, folder, report_changes, queue, stop.clone()));
    Ok(Arc::new(Member {
        propose_timeout: gateway.settings().propose_timeout,
        cache,
        replica,
        gateway,
        requests,
        own_report,
        stop,
        task: Mutex::new(Some(task)),
        metrics,
    }))
}

/// Runs the backend's tasks until `stop` is cancelled. They all track etcd revisions, so they are restarted from scratch if etcd
/// is restored from a backup.
async fn supervise<M: StateMachine>(
    watcher: Arc<Watcher<M>>,
    folder: PathBuf,
    reports: watch::Receiver<Bytes>,
    queue: mpsc::Receiver<Request<M>>,
    stop: CancellationToken,
) {
    let Watcher { cache, replica, gateway, .. } = &*watcher;
    let queue = Arc::new(tokio::sync::Mutex::new(queue));
    loop {
        let restored = gateway.history.restored.notified();
        let expiring = cache.clone();
        let mut tasks = JoinSet::new();
        tasks.spawn(async move { expiring.expire_leadership().await });
        tasks.spawn(watcher.clone().run());
        tasks.spawn(LogKeeper(watcher.clone()).run());
        let proposer = Proposer::new(cache.clone(), replica.clone(), gateway.channel());
        tasks.spawn(proposer.run(queue.clone().lock_owned().await));
        tasks.spawn(LeaseKeeper::new(folder.clone(), cache.clone(), gateway.clone(), reports.clone()).run());
        let restored = stop.run_until_cancelled(restored).await;
        tasks.shutdown().await;
        if restored.is_none() {
            return lease::revoke(cache, gateway).await;
        }
        let last_revision = gateway.history.forget();
        tracing::error!(
            last_revision,
            "the revision of etcd has dropped, so it was restored from a backup; this sidecar continues with the restored state, \
             which lacks all later changes: check `segue upgrade status`"
        );
        cache.forget();
        replica.forget();
    }
}

/// Returns a random duration between zero and `limit`.
fn jitter(limit: Duration) -> Duration {
    limit.mul_f64(f64::from(getrandom::u32().unwrap_or(u32::MAX)) / f64::from(u32::MAX))
}

/// This sidecar's handle to the etcd backend, which implements [`Consensus`].
struct Member<M: StateMachine> {
    cache: Arc<KeyCache>,
    replica: Arc<Replica<M>>,
    gateway: Arc<Gateway>,
    requests: mpsc::Sender<Request<M>>,
    own_report: watch::Sender<Bytes>,
    propose_timeout: Duration,
    stop: CancellationToken,
    task: Mutex<Option<JoinHandle<()>>>,
    metrics: Metrics,
}

impl<M: StateMachine> Member<M> {
    /// Sends a request to the proposer and waits for the response.
    async fn request<T>(
        &self,
        request: impl FnOnce(Deadline, oneshot::Sender<Result<T, ProposeError>>) -> Request<M> + Send,
    ) -> Result<T, ProposeError> {
        let deadline = Deadline::after(self.propose_timeout);
        let (sender, answer) = oneshot::channel();
        let sent = self.requests.send(request(deadline, sender));
        deadline.limit(async { sent.await.map_err(|_| ProposeError::Stopped) }).await?;
        // The proposer applies the deadline.
        match answer.await {
            Ok(result) => result,
            Err(_) if self.stop.is_cancelled() => Err(ProposeError::Stopped),
            Err(_) => Err(ProposeError::NoMajority("etcd was restored from a backup".to_owned())),
        }
    }
}

#[async_trait]
impl<M: StateMachine> Consensus<M> for Member<M> {
    async fn propose(&self, entry: M::Entry) -> Result<M::Response, ProposeError> {
        let result = self.request(|deadline, answer| Request::Propose(entry, deadline, answer)).await;
        self.metrics.proposals.with_label_values(&[outcome(&result)]).inc();
        result
    }

    fn state(&self) -> watch::Receiver<Arc<M>> {
        self.replica.state()
    }

    fn status(&self) -> watch::Receiver<Arc<ConsensusStatus>> {
        self.cache.status()
    }

    async fn transfer_leadership(&self) -> Result<(), ProposeError> {
        self.request(Request::TransferLeadership).await
    }

    fn publish_report(&self, report: Bytes) {
        if report.len() > REPORT_BYTES_MAX {
            tracing::error!(
                bytes = report.len(),
                bytes_max = REPORT_BYTES_MAX,
                "the status report of this sidecar is too large for etcd and was not sent"
            );
            return;
        }
        self.cache.set_own_report(&report);
        self.own_report.send_replace(report);
    }

    fn reports(&self) -> Vec<RawReport> {
        self.cache.reports()
    }

    async fn fetch_reports(&self, node: Option<&PeerName>) -> bool {
        if !self.cache.must_fetch() {
            return true;
        }
        let keys = self.cache.keys();
        let range = node.map_or_else(|| keys.nodes(), |node| RangeRequest::one(&keys.node(node)));
        let Ok(Ok(found)) = timeout(FETCH_TIME_MAX, self.gateway.channel().range(&range)).await else {
            return false;
        };
        self.cache.set_fetched(node, found.kvs);
        true
    }

    async fn stop(&self) {
        self.stop.cancel();
        let task = self.task.lock().take();
        if let Some(task) = task {
            // A task that has panicked has ended too.
            drop(task.await);
        }
    }
}

/// Stops the background tasks if [`Consensus::stop`] was never called.
impl<M: StateMachine> Drop for Member<M> {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}
