//! A member of the mesh: the data that its tasks share.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use segue_base::{log_throttle::LogThrottle, tls::ReloadingKeys};
use tokio::sync::{Semaphore, watch};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::{
    super::ConsensusStatus,
    Metrics,
    client::Client,
    liveness::Liveness,
    log_storage::LogStorage,
    roster::{Roster, Timing},
    types::{Id, LogId, Raft, RaftMetrics},
};

/// Number of entries before a snapshot that are kept, so that a member that lags only a little needs no snapshot.
pub const KEPT_ENTRIES: u64 = 100;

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
    pub tasks: TaskTracker,
    pub storage: LogStorage,
    /// True from the first entries until nothing is missing; see [`Member::is_incomplete`].
    pub lacks_entries: AtomicBool,
}

impl Member {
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
}

/// End of a message about a sidecar that can't be a member of this mesh.
pub const ANOTHER_MESH: &str = "belongs to another mesh: check its mesh address in [[peer]]; only if both are of one cluster, \
                                stop one of the two sidecars, delete the directory mesh in its state.dir, and start it again";

/// Returns the ID of the mesh that this node is a member of.
pub fn mesh_of(raft: &RaftMetrics) -> Option<u64> {
    raft.membership_config.nodes().map(|(_, node)| node.mesh).find(|mesh| *mesh != 0)
}
