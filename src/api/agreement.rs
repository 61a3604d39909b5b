//! The interface between the agreed state and the consensus backend that replicates it.

use std::fmt;

use segue_core::PeerName;
use serde::{Serialize, de::DeserializeOwned};

/// A deterministic replicated state machine. Applying the same entries in the same order yields the same state on every node.
pub trait StateMachine:
    Clone + Default + Serialize + DeserializeOwned + fmt::Debug + Send + Sync + 'static
{
    type Entry: Clone + Serialize + DeserializeOwned + fmt::Debug + Send + Sync + 'static;
    type Response: Clone + Serialize + DeserializeOwned + fmt::Debug + Send + Sync + 'static;

    fn apply(&mut self, entry: Self::Entry) -> Self::Response;

    /// Returns whether all members support reading the state from a log of entries in etcd.
    fn allows_log(&self) -> bool {
        false
    }

    /// Returns whether the next change must reach all members immediately. If not, members of a large cluster may receive it a
    /// few seconds late.
    fn is_urgent(&self) -> bool {
        true
    }
}

/// This node's view of the consensus group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ConsensusStatus {
    /// The consensus backend: `raft` or `etcd`.
    pub backend: &'static str,
    /// Whether this node is the leader and a majority has recently confirmed that.
    pub leads: bool,
    /// The current leader, if known.
    pub leader: Option<PeerName>,
    pub members: Vec<MemberStatus>,
    /// The reason why this node has dropped out of the group, such as a full disk. With Raft, it has to be restarted to rejoin.
    pub failed: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MemberStatus {
    pub name: PeerName,
    pub votes: bool,
    /// Whether the member has responded recently.
    pub reachable: bool,
}
