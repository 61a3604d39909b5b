//! Agreement of all sidecars of a cluster on one state.
//!
//! The state is a [`StateMachine`]. A [`Consensus`] replicates it, by a raft group of the sidecars or by an existing
//! etcd. The data plane reads the local copy and never waits for agreement.
//!
//! Internal crate. It may depend on `api`, `base` and `config`, and does not know what the state means.

pub mod etcd;
pub mod metrics;
pub mod raft;

use std::{fmt, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
pub use segue_api::agreement::{ConsensusStatus, MemberStatus, StateMachine};
use segue_core::PeerName;
use tokio::sync::watch;

/// A sidecar's membership in the group that agrees on the state.
#[async_trait]
pub trait Consensus<M: StateMachine>: Send + Sync + 'static {
    /// Applies an entry to the state, from any node, and returns the state machine's response once a majority has
    /// stored the entry. After an error the entry may still be applied, so entries must tolerate being proposed again.
    async fn propose(&self, entry: M::Entry) -> Result<M::Response, ProposeError>;

    /// Returns the local copy of the state, which may lag behind the leader's.
    fn state(&self) -> watch::Receiver<Arc<M>>;

    fn status(&self) -> watch::Receiver<Arc<ConsensusStatus>>;

    /// Moves leadership from this node to another. Succeeds at once if another node leads.
    async fn transfer_leadership(&self) -> Result<(), ProposeError>;

    /// Sends this node's status report to the leader, outside of the agreed state. Replaces the report before it.
    fn publish_report(&self, report: Bytes);

    /// Returns the newest known report of each node, including this one. Only the leader is sure to have those of all
    /// reachable nodes.
    fn reports(&self) -> Vec<RawReport>;

    /// Brings the report of one node or of all, and whether they are reachable, up to date on a node that does not receive
    /// them by itself. Returns false if that has failed.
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

/// The newest status report of a node, not yet parsed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RawReport {
    pub node: PeerName,
    pub body: Bytes,
    pub age: Duration,
}

/// The reason why a proposal has no response. Its entry may have been applied nevertheless.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    #[error("no majority of the mesh answers: {0}")]
    NoMajority(String),
    #[error("the mesh did not agree within {0:?}")]
    TimedOut(Duration),
    /// An error that waiting does not cure, such as a failed disk or an unreadable response.
    #[error("{0}")]
    Failed(String),
    #[error("the sidecar is stopping")]
    Stopped,
}

/// Returns the message for an agreed value that this sidecar can't read. The usual cause is that the other sidecars
/// were upgraded and now use a format that this one does not know.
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
