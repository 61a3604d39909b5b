//! Segue's type configuration for the Raft library. Entries and responses are JSON.

use std::{
    fmt,
    hash::{Hash, Hasher},
    io::Cursor,
    str,
};

use segue_core::PeerName;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

/// Maximum length of a node ID, matching the limit in the config.
const ID_BYTES_MAX: usize = 64;

openraft::declare_raft_types!(
    /// The Raft type configuration. Entries (`D`) and responses (`R`) are JSON strings that only the state machine interprets.
    pub Types:
        D = String,
        R = String,
        NodeId = Id,
        Node = Node,
);

pub type Raft = openraft::Raft<Types>;
pub type LogId = openraft::LogId<Id>;
pub type Vote = openraft::Vote<Id>;
pub type Entry = openraft::Entry<Types>;
pub type StoredMembership = openraft::StoredMembership<Id, Node>;
pub type SnapshotMeta = openraft::SnapshotMeta<Id, Node>;
pub type RaftMetrics = openraft::RaftMetrics<Id, Node>;

/// A node ID from the config, stored inline because the Raft library requires IDs to be `Copy`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Id {
    /// The ID's text, zero-padded so that IDs sort in the same order as their strings.
    bytes: [u8; ID_BYTES_MAX],
    length: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the node's id is longer than {ID_BYTES_MAX} bytes")]
pub struct IdTooLong;

impl Id {
    pub fn new(id: &str) -> Result<Self, IdTooLong> {
        let mut bytes = [0; ID_BYTES_MAX];
        bytes.get_mut(..id.len()).ok_or(IdTooLong)?.copy_from_slice(id.as_bytes());
        Ok(Self { bytes, length: u8::try_from(id.len()).map_err(|_| IdTooLong)? })
    }

    pub fn as_str(&self) -> &str {
        let text = self.bytes.get(..usize::from(self.length)).unwrap_or_default();
        str::from_utf8(text).unwrap_or_default()
    }

    pub fn name(&self) -> PeerName {
        self.as_str().into()
    }
}

impl Default for Id {
    fn default() -> Self {
        Self { bytes: [0; ID_BYTES_MAX], length: 0 }
    }
}

impl Hash for Id {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_str().hash(state);
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

impl Serialize for Id {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for Id {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let id = String::deserialize(deserializer)?;
        Self::new(&id).map_err(D::Error::custom)
    }
}

/// Per-member data stored in the Raft log. The member's address is deliberately kept in the config files instead, where it can be
/// changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// The mesh's ID, chosen at random when the mesh was formed. It prevents two meshes from merging.
    pub mesh: u64,
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn ids_are_ordered_and_serialized_like_their_texts() {
        let ids = ["n1", "n10", "n2", "n-1", "", "a.b_c"].map(|id| Id::new(id).unwrap());
        for (a, b) in ids.iter().flat_map(|a| ids.iter().map(move |b| (a, b))) {
            assert_eq!(a.cmp(b), a.as_str().cmp(b.as_str()), "{a} {b}");
        }
        let map: BTreeMap<Id, u8> = ids.iter().map(|id| (*id, 1)).collect();
        let json = serde_json::to_string(&map).unwrap();
        assert!(json.contains("\"n10\":1"), "{json}");
        assert_eq!(serde_json::from_str::<BTreeMap<Id, u8>>(&json).unwrap(), map);
        assert_eq!(Id::new(&"x".repeat(ID_BYTES_MAX)).unwrap().as_str().len(), ID_BYTES_MAX);
        assert_eq!(Id::new(&"x".repeat(ID_BYTES_MAX + 1)), Err(IdTooLong));
    }

    /// The Raft library's own types are also written to disk and sent between members, so their format must stay stable.
    #[test]
    fn the_log_of_format_1_is_unchanged() {
        let log = include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/compat/format-1/log.jsonl"));
        for line in log.lines() {
            let entry: Entry = serde_json::from_str(line).unwrap();
            assert_eq!(serde_json::to_string(&entry).unwrap(), line);
        }
        let vote = r#"{"leader_id":{"term":2,"node_id":"n3"},"committed":true}"#;
        assert_eq!(serde_json::to_string(&serde_json::from_str::<Vote>(vote).unwrap()).unwrap(), vote);
        let snapshot = r#"{"last_log_id":{"leader_id":{"term":2,"node_id":"n3"},"index":107},"last_membership":{"log_id":null,"membership":{"configs":[["n1"]],"nodes":{"n1":{"mesh":17}}}},"snapshot_id":"T2-n3-107"}"#;
        assert_eq!(
            serde_json::to_string(&serde_json::from_str::<SnapshotMeta>(snapshot).unwrap()).unwrap(),
            snapshot
        );
    }
}
