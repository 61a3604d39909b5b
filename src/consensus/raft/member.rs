//! A member of the mesh: the data that its tasks share, and their start and end.

use std::{
    net::TcpListener,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use openraft::{Config, SnapshotPolicy};
use segue_base::{log_throttle::LogThrottle, tls::ReloadingKeys};
use tokio::{
    sync::{Semaphore, watch},
    time::timeout,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::{
    super::{ConsensusStatus, StateMachine},
    MeshError, Metrics, RaftOptions,
    client::Client,
    liveness::{self, Liveness},
    log_storage::LogStorage,
    membership,
    messages::CHUNK_BYTES_MAX,
    network::Network,
    roster::{Roster, Timing},
    server,
    state_machine::AppliedState,
    status,
    types::{Id, LogId, Raft, RaftMetrics},
};

/// Number of log entries after which a new snapshot is taken. It limits the log on disk, and the entries that a start
/// has to apply again.
const SNAPSHOT_ENTRIES: u64 = 200;
/// Number of entries before a snapshot that are kept, so that a member that lags only a little needs no snapshot.
pub const KEPT_ENTRIES: u64 = 100;
/// Largest number of entries in a request. Their size is limited too, when they are read from the log.
const SENT_ENTRIES_MAX: u64 = 64;
/// Time limit for a chunk of a snapshot, which the receiver writes to its disk after the last one.
const CHUNK_TIME_MAX: Duration = Duration::from_secs(10);
/// Largest number of this node's proposals in progress. With the limit of an entry, it keeps them below 16 MiB of
/// memory. Further ones wait.
const PROPOSALS_MAX: usize = 64;
/// Time limit for the tasks to end, so that a disk or a connection that hangs does not block the end of the process.
const STOP_TIME_MAX: Duration = Duration::from_secs(5);

pub struct Member {
    pub roster: Roster,
    pub timing: Timing,
    pub raft: Raft,
    pub client: Arc<Client>,
    pub liveness: Liveness,
    pub status: watch::Sender<Arc<ConsensusStatus>>,
    /// ID of the last applied entry.
    pub position: watch::Receiver<Option<LogId>>,
    pub metrics: Metrics,
    pub verify_name: bool,
    pub tls: Option<Arc<ReloadingKeys>>,
    pub proposals: Semaphore,
    /// True while this node transfers the leadership, and therefore accepts no proposals.
    pub is_transferring: AtomicBool,
    pub log_throttle: LogThrottle,
    pub stop: CancellationToken,
    /// The error that ended this node's membership.
    pub failure: OnceLock<String>,
    tasks: TaskTracker,
    pub storage: LogStorage,
    /// True from the first entries until nothing is missing; see [`Member::is_incomplete`].
    pub lacks_entries: AtomicBool,
}

impl Member {
    /// Starts a member, and returns it with its copy of the state. Its tasks run on the current runtime.
    pub async fn start<M: StateMachine>(
        options: RaftOptions,
    ) -> Result<(Arc<Self>, watch::Receiver<Arc<M>>), MeshError> {
        let RaftOptions { node, mesh, listener, folder, metrics } = options;
        let node = Id::new(&node).map_err(|error| MeshError::Start(error.to_string()))?;
        let listener = tokio_listener(listener)?;
        let roster = Roster::new(node, &mesh).map_err(|error| MeshError::Start(error.to_string()))?;
        let timing = Timing::new(&mesh);
        let tls =
            mesh.keys.map(|keys| Arc::new(ReloadingKeys::new(Some(keys), metrics.tls_renewals.clone())));
        let addresses = mesh.members.into_iter().filter_map(|member| {
            let id = Id::new(&member.id).ok().filter(|id| *id != node)?;
            Some((id, member.address))
        });
        let client = Client::new(node, addresses, tls.clone(), mesh.verify_name, metrics.clone());
        let client = Arc::new(client);
        let storage = LogStorage::open(&folder, node).await?;
        let lacks_entries = AtomicBool::new(storage.lacks_entries().await?);
        let applied = AppliedState::<M>::load(storage.clone()).await?;
        let (state, position) = (applied.state(), applied.position());
        let network = Network { client: client.clone(), backoff: timing.heartbeat };
        let raft = Raft::new(node, Arc::new(config(&timing)?), network, storage.clone(), applied).await;
        let raft =
            raft.map_err(|error| MeshError::Start(storage.failure().unwrap_or_else(|| error.to_string())))?;
        let member = Arc::new(Self {
            liveness: Liveness::new(node, timing.reachable),
            status: watch::Sender::default(),
            proposals: Semaphore::new(PROPOSALS_MAX),
            is_transferring: AtomicBool::new(false),
            log_throttle: LogThrottle::default(),
            stop: CancellationToken::new(),
            failure: OnceLock::new(),
            tasks: TaskTracker::new(),
            verify_name: mesh.verify_name,
            roster,
            timing,
            raft,
            client,
            position,
            metrics,
            tls,
            storage,
            lacks_entries,
        });
        status::refresh(&member);
        member.spawn(status::run(member.clone()));
        member.spawn(membership::run(member.clone()));
        for other in member.roster.others() {
            member.spawn(liveness::run(member.clone(), other));
        }
        let stop = member.stop.clone();
        member.tasks.spawn(server::serve(listener, member.clone(), stop));
        Ok((member, state))
    }

    pub async fn stop(&self) {
        self.stop.cancel();
        if self.raft.shutdown().await.is_err() {
            tracing::error!("the mesh failed while it was stopped");
        }
        self.tasks.close();
        if timeout(STOP_TIME_MAX, self.tasks.wait()).await.is_err() {
            tracing::warn!("a task of the mesh did not end within {STOP_TIME_MAX:?}");
        }
        self.client.stop().await;
        self.storage.close().await;
        status::refresh(self);
    }

    /// Returns the current state of the raft.
    pub fn raft_metrics(&self) -> RaftMetrics {
        self.raft.metrics().borrow().clone()
    }

    /// Returns whether this node leads and a majority has recently confirmed it.
    pub fn leads(&self, raft: &RaftMetrics) -> bool {
        let is_alone = || raft.membership_config.voter_ids().all(|id| id == self.roster.node);
        let is_fresh = |ms| Duration::from_millis(ms) < self.timing.lease;
        !self.stop.is_cancelled()
            && !self.is_transferring.load(Relaxed)
            && raft.running_state.is_ok()
            && raft.state.is_leader()
            && (raft.millis_since_quorum_ack.is_some_and(is_fresh) || is_alone())
    }

    /// Returns whether a member of this node's mesh has answered lately.
    pub fn is_reachable(&self, member: Id) -> bool {
        self.liveness.hello(member).is_some() && !self.is_foreign(member)
    }

    /// Returns whether a sidecar of another mesh has answered at the address of a member.
    pub fn is_foreign(&self, member: Id) -> bool {
        let own = self.client.mesh().load(Relaxed);
        let theirs = self.liveness.hello(member).and_then(|hello| hello.mesh);
        own != 0 && theirs.is_some_and(|theirs| theirs != own)
    }

    /// Records the failure if the raft has ended by itself. It does not recover without a new start.
    pub fn record_failure(&self, raft: &RaftMetrics) {
        if let Err(error) = &raft.running_state
            && !self.stop.is_cancelled()
        {
            self.failure.get_or_init(|| self.storage.failure().unwrap_or_else(|| error.to_string()));
        }
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let stop = self.stop.clone();
        self.tasks.spawn(async move {
            tokio::select! {
                () = task => {}
                () = stop.cancelled() => {}
            }
        });
    }
}

fn tokio_listener(listener: TcpListener) -> Result<tokio::net::TcpListener, MeshError> {
    let failed = |error: std::io::Error| MeshError::Start(error.to_string());
    listener.set_nonblocking(true).map_err(failed)?;
    tokio::net::TcpListener::from_std(listener).map_err(failed)
}

fn config(timing: &Timing) -> Result<Config, MeshError> {
    let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let config = Config {
        cluster_name: "segue".to_owned(),
        election_timeout_min: ms(timing.election),
        election_timeout_max: ms(timing.lease),
        heartbeat_interval: ms(timing.heartbeat),
        install_snapshot_timeout: ms(CHUNK_TIME_MAX),
        snapshot_max_chunk_size: CHUNK_BYTES_MAX,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(SNAPSHOT_ENTRIES),
        replication_lag_threshold: SNAPSHOT_ENTRIES.saturating_add(KEPT_ENTRIES),
        max_in_snapshot_log_to_keep: KEPT_ENTRIES,
        max_payload_entries: SENT_ENTRIES_MAX,
        ..Config::default()
    };
    config.validate().map_err(|error| MeshError::Start(error.to_string()))
}
