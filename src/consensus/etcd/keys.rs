//! Keys of a cluster in etcd. Their names sort such that one range has those that are read or watched together.

use segue_config::Etcd;

use super::messages::{Base64Bytes, RangeRequest};

#[derive(Clone)]
pub(super) struct Keys {
    /// Beginning of all keys of this cluster, and of no others.
    prefix: String,
    state: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Key<'k> {
    /// Contains the whole state, or indicates that there is a log.
    State,
    /// Contains the status report of a sidecar, and lasts as long as its lease. It is empty at first.
    Node(&'k str),
    /// Contains the newest entry that a sidecar has proposed for the log.
    Proposal(&'k str),
    /// Contains the position up to which proposals are in the log.
    Position,
    /// Contains the entries of the log after the batch before it, up to this position.
    Batch(i64),
    /// Names the snapshot that the log continues.
    Snapshot,
    /// Contains a part of the snapshot with this ID.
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

    /// Returns the key that contains the name of the leader, and lasts as long as its lease.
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

    /// Returns the range of the proposals and of the log's position.
    pub fn proposals(&self) -> RangeRequest {
        RangeRequest { key: self.position(), ..self.below(PROPOSALS) }
    }

    /// Returns the range of the key `state` and of the log.
    pub fn changes(&self) -> RangeRequest {
        RangeRequest { key: self.state(), ..self.below(STATE) }
    }

    /// Returns the range of the snapshot, of the key `state` and of the log.
    pub fn agreed(&self) -> RangeRequest {
        RangeRequest { key: self.snapshot(), ..self.below(STATE) }
    }

    fn below(&self, name: &str) -> RangeRequest {
        RangeRequest::prefix(&format!("{}{name}/", self.prefix))
    }

    /// Interprets a key. Returns `None` for the leader's, and for a key that this release does not know.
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
