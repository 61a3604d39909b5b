//! The layout of a cluster's keys in etcd. Keys that are read or watched together sort into one contiguous range.

use segue_config::Etcd;

use super::messages::{Base64Bytes, RangeRequest};

#[derive(Clone)]
pub(super) struct Keys {
    /// Key prefix that is unique to this cluster.
    prefix: String,
    state: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Key<'k> {
    /// Holds the whole agreed state, or a marker that the state is stored as a log.
    State,
    /// Holds a sidecar's status report, initially empty. The key is attached to that sidecar's lease.
    Node(&'k str),
    /// Holds the latest log entry that a sidecar has proposed.
    Proposal(&'k str),
    /// Holds the position of the last proposal appended to the log.
    Position,
    /// The key of one batch of log entries, which starts after the previous batch and ends at the given log position.
    Batch(i64),
    /// Identifies the snapshot that the log starts from.
    Snapshot,
    /// Holds one part of the snapshot with this ID.
    Part(i64),
}

const STATE: &str = "state";
const LEADER: &str = "leader";
const NODES: &str = "nodes";
const POSITION: &str = "position";
const PROPOSALS: &str = "proposals";
const SNAPSHOT: &str = "snapshot";

impl Keys {
    pub fn new(settings: &Etcd) -> Self {
        let prefix = format!("{}{}/", settings.prefix, settings.cluster);
        Self { state: format!("{prefix}{STATE}"), prefix }
    }

    pub fn state_name(&self) -> &str {
        &self.state
    }

    pub fn state(&self) -> Base64Bytes {
        self.state.clone().into()
    }

    /// Returns the key that holds the leader's name. It is attached to the leader's lease.
    pub fn leader(&self) -> Base64Bytes {
        format!("{}{LEADER}", self.prefix).into()
    }

    pub fn node(&self, name: &str) -> Base64Bytes {
        format!("{}{NODES}/{name}", self.prefix).into()
    }

    pub fn proposal(&self, name: &str) -> Base64Bytes {
        format!("{}{PROPOSALS}/{name}", self.prefix).into()
    }

    pub fn position(&self) -> Base64Bytes {
        format!("{}{POSITION}", self.prefix).into()
    }

    pub fn batch(&self, position: i64) -> Base64Bytes {
        format!("{}/{position:019}", self.state).into()
    }

    pub fn snapshot(&self) -> Base64Bytes {
        format!("{}{SNAPSHOT}", self.prefix).into()
    }

    pub fn part(&self, id: i64, number: usize) -> Base64Bytes {
        format!("{}{SNAPSHOT}/{id:019}/{number:04}", self.prefix).into()
    }

    pub fn nodes(&self) -> RangeRequest {
        self.below(NODES)
    }

    /// Returns the key range covering the proposals and the log position.
    pub fn proposals(&self) -> RangeRequest {
        RangeRequest { key: self.position(), ..self.below(PROPOSALS) }
    }

    /// Returns the key range covering the `state` key and the log.
    pub fn changes(&self) -> RangeRequest {
        RangeRequest { key: self.state(), ..self.below(STATE) }
    }

    /// Returns the key range covering the snapshot, the `state` key and the log.
    pub fn agreed(&self) -> RangeRequest {
        RangeRequest { key: self.snapshot(), ..self.below(STATE) }
    }

    fn below(&self, name: &str) -> RangeRequest {
        RangeRequest::prefix(&format!("{}{name}/", self.prefix))
    }

    /// Parses a key. Returns `None` for the leader key and for keys unknown to this release.
    pub fn key<'k>(&self, key: &'k Base64Bytes) -> Option<Key<'k>> {
        match std::str::from_utf8(&key.0).ok()?.strip_prefix(&self.prefix)? {
            STATE => Some(Key::State),
            POSITION => Some(Key::Position),
            SNAPSHOT => Some(Key::Snapshot),
            other => match other.split_once('/')? {
                (NODES, name) => Some(Key::Node(name)),
                (PROPOSALS, name) => Some(Key::Proposal(name)),
                (STATE, position) => position.parse().ok().map(Key::Batch),
                (SNAPSHOT, part) => part.split_once('/')?.0.parse().ok().map(Key::Part),
                _ => None,
            },
        }
    }
}
