//! What the agreed state and the mechanism that replicates it know about each other.

use std::fmt;

use segue_core::PeerName;
use serde::{Serialize, de::DeserializeOwned};

/// A state that changes only by entries. The same entries in the same order give the same state on every node.
pub trait StateMachine:
    Clone + Default + Serialize + DeserializeOwned + fmt::Debug + Send + Sync + 'static
{
    type Entry: Clone + Serialize + DeserializeOwned + fmt::Debug + Send + Sync + 'static;
    type Response: Clone + Serialize + DeserializeOwned + fmt::Debug + Send + Sync + 'static;

    fn apply(&mut self, entry: Self::Entry) -> Self::Response;

    /// Returns whether all members can read the state from a log in an etcd.
    fn allows_log(&self) -> bool {
        false
    }

    /// Returns whether all members need the next change at once. Otherwise, those of a large cluster may get it seconds later.
    fn is_urgent(&self) -> bool {
        true
    }
}

/// The group as this node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ConsensusStatus {
    /// `raft` or `etcd`.
    pub backend: &'static str,
    /// True while this node leads and a majority has recently confirmed it.
    pub leads: bool,
    /// The leader, if this node knows one.
    pub leader: Option<PeerName>,
    pub members: Vec<MemberStatus>,
    /// The reason why this node takes no part, such as a full disk. With raft, only a new start brings it back.
    pub failed: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MemberStatus {
    pub name: PeerName,
    pub votes: bool,
    /// True if the member answered recently.
    pub reachable: bool,
}
