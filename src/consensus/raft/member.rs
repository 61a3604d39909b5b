//! The state shared by a mesh member's tasks.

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

/// Number of log entries to retain behind a snapshot, so that a slightly lagging member can catch up without one.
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
    /// True while this node is transferring leadership, during which it accepts no proposals.
    pub is_transferring: AtomicBool,
    pub log_throttle: LogThrottle,
    pub stop: CancellationToken,
    /// The error that made this node drop out of the mesh.
    pub failure: OnceLock<String>,
    pub tasks: TaskTracker,
    pub storage: LogStorage,
    /// True from when this member receives its first entries until it has caught up. See [`Member::is_incomplete`].
    pub lacks_entries: AtomicBool,
}

impl Member {
    /// Returns a snapshot of the current Raft metrics.
    pub fn raft_metrics(&self) -> RaftMetrics {
        self.raft.metrics().borrow().clone()
    }

    /// Returns whether this node is the leader and has recently been acknowledged by a majority.
    pub fn leads(&self, raft: &RaftMetrics) -> bool {
        let is_alone = || raft.membership_config.voter_ids().all(|id| id == self.roster.node);
        let is_fresh = |ms| Duration::from_millis(ms) < self.timing.lease;
        !self.stop.is_cancelled()
            && !self.is_transferring.load(Relaxed)
            && raft.running_state.is_ok()
            && raft.state.is_leader()
            && (raft.millis_since_quorum_ack.is_some_and(is_fresh) || is_alone())
    }

    /// Returns whether a member has responded recently and does not belong to a different mesh.
    pub fn is_reachable(&self, member: Id) -> bool {
        self.liveness.hello(member).is_some() && !self.is_foreign(member)
    }

    /// Returns whether the sidecar at a member's address belongs to a different mesh.
    pub fn is_foreign(&self, member: Id) -> bool {
        let own = self.client.mesh().load(Relaxed);
        let theirs = self.liveness.hello(member).and_then(|hello| hello.mesh);
        own != 0 && theirs.is_some_and(|theirs| theirs != own)
    }

    /// Records the failure if Raft has stopped unexpectedly. Recovering from this requires a restart.
    pub fn record_failure(&self, raft: &RaftMetrics) {
        if let Err(error) = &raft.running_state
            && !self.stop.is_cancelled()
        {
            self.failure.get_or_init(|| self.storage.failure().unwrap_or_else(|| error.to_string()));
        }
    }
}

/// Suffix for messages about a sidecar that belongs to a different mesh, including how to fix it.
pub const ANOTHER_MESH: &str = "belongs to another mesh: check its mesh address in [[peer]]; only if both are of one cluster, \
                                stop one of the two sidecars, delete the directory mesh in its state.dir, and start it again";

/// Returns the ID of the mesh that this node belongs to, or `None` if it hasn't joined one.
pub fn mesh_of(raft: &RaftMetrics) -> Option<u64> {
    raft.membership_config.nodes().map(|(_, node)| node.mesh).find(|mesh| *mesh != 0)
}
