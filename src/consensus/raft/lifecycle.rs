//! Starts and stops a mesh member and its background tasks.

use std::{
    net::TcpListener,
    sync::{Arc, OnceLock, atomic::AtomicBool},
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
    super::StateMachine,
    MeshError, RaftOptions,
    client::Client,
    heartbeat,
    liveness::Liveness,
    log_storage::LogStorage,
    member::{KEPT_ENTRIES, Member},
    membership,
    messages::CHUNK_BYTES_MAX,
    network::Network,
    roster::{Roster, Timing},
    server,
    state_machine::AppliedState,
    status,
    types::{Id, Raft},
};

/// Number of log entries between snapshots. This bounds both the log on disk and the number of entries replayed at startup.
const SNAPSHOT_ENTRIES: u64 = 200;

/// Maximum number of log entries per request. Their total size is limited separately, when they are read from the log.
const SENT_ENTRIES_MAX: u64 = 64;

/// Timeout for sending one snapshot chunk. After the last chunk, it also covers the receiver's write to disk.
const CHUNK_TIME_MAX: Duration = Duration::from_secs(10);

/// Maximum number of in-flight proposals from this node. Further proposals wait. Given the entry size limit, this caps their
/// memory use at 16 MiB.
const PROPOSALS_MAX: usize = 64;

/// Timeout for the tasks to stop, so that a hung disk or connection can't keep the process from exiting.
const STOP_TIME_MAX: Duration = Duration::from_secs(5);

impl Member {
    /// Starts a member on the current runtime, and returns it with a receiver for its copy of the state.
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
        let state = applied.state();
        let position = applied.position();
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
            member.spawn(heartbeat::run(member.clone(), other));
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
