//! Consensus on a shared state among all sidecars of a cluster.
//!
//! The state is a [`StateMachine`]. A [`Consensus`] replicates it, either through a Raft group of the sidecars or through an
//! existing etcd cluster. The data plane reads the local copy and never waits for consensus.
//!
//! Internal crate. It may depend on `api`, `base` and `config`, and treats the state as opaque.

pub mod etcd;
pub mod metrics;
pub mod raft;

use std::{fmt, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
pub use segue_api::agreement::{ConsensusStatus, MemberStatus, StateMachine};
use segue_core::PeerName;
use tokio::sync::watch;

/// A sidecar's handle to the consensus group that replicates the state.
#[async_trait]
pub trait Consensus<M: StateMachine>: Send + Sync + 'static {
    /// Proposes an entry, and returns the state machine's response once a majority has stored it. Can be called on any node. An
    /// entry may still be applied after an error, so entries must be safe to propose again.
    async fn propose(&self, entry: M::Entry) -> Result<M::Response, ProposeError>;

    /// Returns the local copy of the state, which may lag behind the leader's.
    fn state(&self) -> watch::Receiver<Arc<M>>;

    fn status(&self) -> watch::Receiver<Arc<ConsensusStatus>>;

    /// Transfers leadership from this node to another. Succeeds immediately if another node is already the leader.
    async fn transfer_leadership(&self) -> Result<(), ProposeError>;

    /// Sends this node's status report to the leader, replacing the previous one. Reports are not part of the replicated state.
    fn publish_report(&self, report: Bytes);

    /// Publishes a report that differs from the previous one in more than its offsets, so that every member should see it promptly.
    #[doc(hidden)]
    fn publish_changed_report(&self, report: Bytes) {
        self.publish_report(report);
    }

    /// Returns the latest known report of each node, including this one. Only the leader is guaranteed to have reports from all
    /// reachable nodes.
    fn reports(&self) -> Vec<RawReport>;

    /// Refreshes the report and reachability of one node, or of all nodes if `None`. This is needed only on nodes that don't
    /// receive reports automatically. Returns false if the fetch fails.
    async fn fetch_reports(&self, _node: Option<&PeerName>) -> bool {
        true
    }

    /// Stops all tasks and closes files and connections.
    async fn stop(&self);

    #[doc(hidden)]
    #[deprecated = "use `status`"]
    fn standing(&self) -> watch::Receiver<Arc<ConsensusStatus>> {
        self.status()
    }

    #[doc(hidden)]
    #[deprecated = "use `transfer_leadership`"]
    async fn hand_over(&self) -> Result<(), ProposeError> {
        self.transfer_leadership().await
    }

    #[doc(hidden)]
    #[deprecated = "use `publish_report`"]
    fn say(&self, word: Bytes) {
        self.publish_report(word);
    }

    #[doc(hidden)]
    #[deprecated = "use `reports`"]
    fn words(&self) -> Vec<RawReport> {
        self.reports()
    }
}

/// A node's latest status report, not yet parsed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RawReport {
    pub node: PeerName,
    pub body: Bytes,
    pub age: Duration,
}

/// Why a proposal failed. The entry may have been applied nevertheless.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    #[error("no majority of the mesh answers: {0}")]
    NoMajority(String),
    #[error("the mesh did not agree within {0:?}")]
    TimedOut(Duration),
    /// A permanent error that retrying won't fix, such as a disk failure or an unreadable response.
    #[error("{0}")]
    Failed(String),
    #[error("the sidecar is stopping")]
    Stopped,
}

/// Builds the error message for a replicated value that this sidecar can't parse. This usually means that the other sidecars were
/// upgraded and now write a newer format.
fn unreadable(value: impl fmt::Display, error: &serde_json::Error) -> String {
    format!(
        "cannot read {value}: {error}; a newer Segue probably wrote it: install the release that the other sidecars run"
    )
}

/// Returns the label for `segue_mesh_proposals_total{outcome}`.
const fn outcome<T>(result: &Result<T, ProposeError>) -> &'static str {
    match result {
        Ok(_) => "agreed",
        Err(ProposeError::NoMajority(_)) => "no-majority",
        Err(ProposeError::TimedOut(_)) => "timed-out",
        Err(ProposeError::Failed(_)) => "failed",
        Err(ProposeError::Stopped) => "stopped",
    }
}
