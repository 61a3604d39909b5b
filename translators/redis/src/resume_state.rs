//! Encodes the stream state that is persisted between links, so that a replica can resume with a partial resync.
//!
//! A replica whose offset equals its master's needs no state. A replica whose offset may differ is given a separate replication
//! ID. Its state is saved under that ID, and a marker is saved under the master's ID. The marker also records whether the replica
//! is missing content.
//!
//! The format starts with a kind byte, whose highest bit is set for kinds 1 to 3 if the replica is missing content:
//!
//! * 0: unknown position.
//! * 1: a separate ID. Followed by the master's ID and the replica's name, each with a u8 length prefix, then an [`OffsetMap`]
//!   and its journal steps.
//! * 2: the replica has switched to a separate ID.
//! * 3: the replica uses the master's ID.

use bytes::{BufMut, Bytes, BytesMut};

use crate::offsets::OffsetMap;

/// The saved replication state of a replica.
#[derive(Debug, PartialEq, Eq)]
pub struct ResumeState {
    pub position: Position,
    /// Whether the replica is missing content.
    pub incomplete: bool,
}

/// A replica's position relative to one replication ID.
#[derive(Debug, PartialEq, Eq)]
pub enum Position {
    /// The replica's position is unknown, so it needs a full sync.
    Unknown,
    /// The replica's offset equals its master's.
    MasterReplid,
    /// The replica has switched from its master's replication ID to a replica-specific one.
    Forked,
    /// The replica uses a replica-specific replication ID. Holds the state of that stream.
    OwnReplid(OwnStream),
}

/// A stream that only one replica receives, with its own replication ID and offsets.
#[derive(Debug, PartialEq, Eq)]
pub struct OwnStream {
    /// The master's replication ID.
    pub master_replid: String,
    pub follower: String,
    /// The replica's offset map, as last saved before the link closed or the sidecar exited.
    pub map: OffsetMap,
}

const UNKNOWN: u8 = 0;
const OWN_REPLID: u8 = 1;
const FORKED: u8 = 2;
const MASTER_REPLID: u8 = 3;
const INCOMPLETE: u8 = 0x80;

pub const fn unknown() -> Bytes {
    Bytes::from_static(&[UNKNOWN])
}

pub const fn forked(incomplete: bool) -> Bytes {
    Bytes::from_static(if incomplete { &[FORKED | INCOMPLETE] } else { &[FORKED] })
}

/// Encodes the state of a replica that uses the master's replication ID but is missing content. A complete replica needs no
/// state.
pub const fn incomplete() -> Bytes {
    Bytes::from_static(&[MASTER_REPLID | INCOMPLETE])
}

/// Encodes the state of a stream with a replica-specific ID. Journal steps from the map can be appended to the result.
pub fn own_replid(master_replid: &str, follower: &str, incomplete: bool, map: &mut OffsetMap) -> Bytes {
    let map = map.encode();
    let mut out = BytesMut::with_capacity(map.len() + master_replid.len() + follower.len() + 3);
    out.put_u8(if incomplete { OWN_REPLID | INCOMPLETE } else { OWN_REPLID });
    for name in [master_replid, follower] {
        // A longer name is cut. That is safe, because it no longer matches the name that it is compared with.
        let name = name.as_bytes().get(..usize::from(u8::MAX)).unwrap_or(name.as_bytes());
        out.put_u8(u8::try_from(name.len()).unwrap_or(u8::MAX));
        out.put_slice(name);
    }
    out.put(map);
    out.freeze()
}

impl ResumeState {
    /// Decodes a saved state. Invalid input yields [`Position::Unknown`].
    pub fn decode(saved: &[u8], marks_max: usize) -> Self {
        let (kind, rest) = saved.split_first().map_or((UNKNOWN, saved), |(kind, rest)| (*kind, rest));
        let position = match (kind & !INCOMPLETE, rest) {
            (MASTER_REPLID, []) => Some(Position::MasterReplid),
            (FORKED, []) => Some(Position::Forked),
            (OWN_REPLID, rest) => OwnStream::decode(rest, marks_max).map(Position::OwnReplid),
            _ => None,
        };
        Self { position: position.unwrap_or(Position::Unknown), incomplete: kind & INCOMPLETE != 0 }
    }

    /// Returns whether the replica's offset may differ from its master's.
    pub fn is_shifted(&self) -> bool {
        self.position != Position::MasterReplid
    }
}

impl OwnStream {
    fn decode(saved: &[u8], marks_max: usize) -> Option<Self> {
        let (master_replid, saved) = name(saved)?;
        let (follower, saved) = name(saved)?;
        Some(Self { master_replid, follower, map: OffsetMap::decode(saved, marks_max)? })
    }
}

fn name(saved: &[u8]) -> Option<(String, &[u8])> {
    let (&length, saved) = saved.split_first()?;
    let (name, rest) = saved.split_at_checked(usize::from(length))?;
    Some((String::from_utf8(name.to_vec()).ok()?, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map() -> OffsetMap {
        OffsetMap::new(30, 20, 8)
    }

    fn saved(map: OffsetMap, incomplete: bool) -> ResumeState {
        let own_replid = OwnStream { master_replid: "abc".into(), follower: "n2".into(), map };
        ResumeState { position: Position::OwnReplid(own_replid), incomplete }
    }

    fn decoded(bytes: &[u8]) -> (Position, bool) {
        let ResumeState { position, incomplete } = ResumeState::decode(bytes, 8);
        (position, incomplete)
    }

    #[test]
    fn a_state_round_trips_and_damage_counts_as_unknown() {
        assert_eq!(decoded(&incomplete()), (Position::MasterReplid, true));
        assert_eq!(decoded(&unknown()), (Position::Unknown, false));
        for incomplete in [false, true] {
            assert_eq!(decoded(&forked(incomplete)), (Position::Forked, incomplete));
            let encoded = own_replid("abc", "n2", incomplete, &mut map());
            assert_eq!(ResumeState::decode(&encoded, 8), saved(map(), incomplete));
            for cut in 0..encoded.len() {
                assert_eq!(decoded(&encoded[..cut]).0, Position::Unknown, "cut at {cut}");
            }
        }
        assert_eq!(decoded(&[FORKED, 0]).0, Position::Unknown);
    }

    #[test]
    fn appended_steps_are_read_too() {
        let mut moved = map();
        let mut bytes = BytesMut::from(&own_replid("abc", "n2", false, &mut moved)[..]);
        moved.passed(5);
        moved.translated(10, 40);
        bytes.extend_from_slice(&moved.take_steps().unwrap());
        assert_eq!(ResumeState::decode(&bytes, 8), saved(moved, false));
    }

    /// The test data is a copy of a saved state file in `tests/compat`.
    #[test]
    fn a_stream_of_format_1_is_read() {
        let hex = "812836386331616361343339626661326564353862616462333862393937646566616162363936613364026e31010000 \
                   000000000cf80000000000000ae6000000000000083e0000000b000000000000083e000000000000083e010000000000 \
                   0008b7000000000000088201000000000000093000000000000008c60100000000000009a9000000000000090a010000 \
                   000000000a22000000000000094e010000000000000a9b0000000000000992010000000000000b1400000000000009d6 \
                   010000000000000b8d0000000000000a1a010000000000000c060000000000000a5e010000000000000c7f0000000000 \
                   000aa2010000000000000cf80000000000000ae600";
        let digits: Vec<u8> = hex.split_whitespace().flat_map(str::bytes).collect();
        let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap();
        let stored: Vec<u8> = digits.chunks(2).map(byte).collect();
        let (Position::OwnReplid(OwnStream { master_replid, follower, mut map }), true) = decoded(&stored)
        else {
            panic!("not the incomplete stream of a replica");
        };
        assert_eq!((&*master_replid, &*follower), ("68c1aca439bfa2ed58badb38b997defaab696a3d", "n1"));
        assert_eq!(map.shift(), 530);
        // After the first rewritten command, inside the fourth, and at the end.
        assert_eq!([0x8b7, 0xa80, 0xcf8].map(|replica| map.floor(replica)), [0x882, 0x94e, 0xae6]);
        assert_eq!(own_replid(&master_replid, &follower, true, &mut map), stored);
    }
}
