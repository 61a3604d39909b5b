//! Agreement by an existing etcd.
//!
//! The state is one JSON value at `<prefix><cluster>/state`. A sidecar applies an entry to its copy, and stores the
//! result if the value is still the same. Otherwise it applies the entry to the new value. The leader owns the key
//! `leader` on its lease. Each sidecar writes its status report to `nodes/<id>`, on its own lease. It takes part only while no
//! other sidecar has that key.
//!
//! In a cluster of more than [`SMALL_MEMBERS_MAX`] members, only the leader receives the reports, and the state becomes a log as
//! soon as [`StateMachine::allows_log`]. A sidecar then writes its entry to `proposals/<id>`, the leader appends the entries in
//! batches, and every sidecar applies them. A log stays one, whatever the number of members.
//!
//! Requests go to etcd's JSON gateway instead of gRPC, because the crate `etcd-client` needs `protoc` at build time.
//!
//! | module | content |
//! |---|---|
//! | here | [`start`], and the implementation of [`Consensus`] |
//! | `gateway` | connections to etcd: endpoints, TLS, login, requests and watches |
//! | `history` | detects a restore from a backup, after which all tasks start again |
//! | `messages` | requests and answers |
//! | `keys` | keys of a cluster |
//! | `cache` | the local copy of the leader's key and of the reports |
//! | `replica` | the local copy of the agreed state |
//! | `watcher` | keeps both copies current |
//! | `log` | the leader's batches and snapshots |
//! | `lease` | this sidecar's lease, its status report, and its candidacy for the leadership |
//! | `namesake` | another sidecar that has this node's key |
//! | `proposer` | applies entries to the state |

mod cache;
mod gateway;
mod history;
mod keys;
mod lease;
mod log;
mod messages;
mod namesake;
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

/// Name of this kind of consensus in the status.
pub const BACKEND: &str = "etcd";
/// Largest status report, in bytes. Reports take less than 1 KiB, and are written every second during an upgrade. The
/// limit keeps a defective sidecar from filling the etcd, which stores every version until it is compacted.
pub const REPORT_BYTES_MAX: usize = 64 << 10;
/// Largest number of members of which each receives every report and every whole state.
pub const SMALL_MEMBERS_MAX: usize = 16;
/// Time limit for reading reports on demand. An operator gets a status in time although the etcd hangs.
const FETCH_TIME_MAX: Duration = Duration::from_secs(2);
/// Number of requests in the proposer's queue. Callers wait for a free place, within their own time limit.
const QUEUED_REQUESTS_MAX: usize = 64;
/// Pause before another attempt to reach etcd.
const RETRY_INTERVAL: Duration = Duration::from_millis(300);

/// Everything that a sidecar needs to start.
pub struct EtcdOptions {
    pub node: PeerName,
    pub etcd: Etcd,
    /// Directory that no other living process of this node uses.
    pub folder: PathBuf,
    pub metrics: Metrics,
}

/// The reason why a sidecar can't start.
#[derive(Debug, thiserror::Error)]
pub enum EtcdError {
    #[error("cannot use the certificates for etcd: {0}")]
    Keys(#[from] KeysError),
}

/// Joins the other sidecars, with tasks on this runtime. They connect to etcd later, and try again until it answers.
///
/// # Errors
/// The certificates can't be used.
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

/// Runs the tasks until `stop`. All of them remember revisions, so they start from scratch when etcd was restored.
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
        let (expiring, mut tasks) = (cache.clone(), JoinSet::new());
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

/// Returns a random time up to a limit.
fn jitter(limit: Duration) -> Duration {
    limit.mul_f64(f64::from(getrandom::u32().unwrap_or(u32::MAX)) / f64::from(u32::MAX))
}

/// Membership of this sidecar.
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
    /// Sends a request to the proposer, and waits for the answer.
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

/// Ends the tasks if nobody has called [`Consensus::stop`].
impl<M: StateMachine> Drop for Member<M> {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}
