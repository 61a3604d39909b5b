//! Cluster bus messages, as defined in `cluster.h` of Redis 5.0 to 8 and `cluster_legacy.h` of Valkey. Numbers are big endian.
//!
//! ```text
//!    0  "RCmb"
//!    4  u32  length of the whole message
//!    8  u16  version, 1
//!   10  u16  the sender's port
//!   12  u16  type: 0 PING, 1 PONG, 2 MEET, 8 MFSTART, …; bit 15: a short header of 16 bytes (Valkey to Valkey)
//!   14  u16  count of gossip entries
//!   16  u64  the cluster's epoch
//!   24  u64  the epoch of the sender's master, or its own
//!   32  u64  the sender's replication offset
//!   40  [40] the sender's name
//!   80       the slots of its master, or its own
//! 2128  [40] its master's name; zero if it is a master
//! 2168  [46] the sender's address, if it announces one; else zero
//! 2214  u16  count of extensions (from 7.0; before, zero)
//! 2216       ports, flags of the sender
//! 2253  u8   flags of the message: 1 a master that has paused its clients for a handover, 4 with extensions
//! 2256       PING, PONG, MEET: gossip entries of 104 bytes each, then the extensions
//!
//! an extension: u32 length, its own 8 bytes included, a multiple of 8; u16 type; u16 unused; its value
//! ```

use bytes::{Bytes, BytesMut};
use segue_core::{FaultKind, RoleMessage};

pub const MAGIC: &[u8] = b"RCmb";
/// Number of bytes needed to read a message's length, version and type.
pub const HEAD_BYTES: usize = 16;
pub const HEADER_BYTES: usize = 2256;

const LENGTH_AT: usize = 4;
const VERSION_AT: usize = 8;
const PORT_AT: usize = 10;
const TYPE_AT: usize = 12;
const COUNT_AT: usize = 14;
const EPOCH_AT: usize = 24;
const OFFSET_AT: usize = 32;
const NAME_AT: usize = 40;
const NAME_BYTES: usize = 40;
const MASTER_AT: usize = 2128;
const ADDRESS_AT: usize = 2168;
const ADDRESS_BYTES: usize = 46;
const EXTENSIONS_AT: usize = 2214;
const FLAGS_AT: usize = 2253;
const PAUSED: u8 = 1;
const HAS_EXTENSIONS: u8 = 4;
const GOSSIP_BYTES: usize = 104;
const EXTENSION_HEAD_BYTES: usize = 8;
const VERSION: u16 = 1;
const MEET: u16 = 2;
/// Bit in the message type that marks a light message, whose header is only [`HEAD_BYTES`] long.
const SHORT: u16 = 1 << 15;
/// Message type `MFSTART`, which a replica sends to its master to start a manual failover.
const HANDOVER: u16 = 8;
/// The first extension type on which Redis and Valkey disagree: 4 is an internal secret in Redis 8, but a client-facing address
/// in Valkey. The lower types (hostname, human-readable name, forgotten node, shard ID) are common to both.
const FIRST_OF_A_FAMILY: u16 = 4;

/// The leading fields of a bus message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    pub length: usize,
    /// Whether this is a PING, PONG or MEET, the message types that carry gossip and extensions.
    pub is_ping: bool,
    pub is_handover: bool,
    /// Whether the message starts with the full header of [`HEADER_BYTES`] bytes that describes its sender.
    pub has_header: bool,
}

impl Head {
    /// Parses the leading fields, or returns `None` if more input is needed.
    pub fn read(input: &[u8]) -> Result<Option<Self>, FaultKind> {
        if input.len() < HEAD_BYTES {
            return Ok(None);
        }
        let version = u16_at(input, VERSION_AT);
        if version != VERSION {
            return Err(malformed(format!("version {version}, expected {VERSION}")));
        }
        let length = length_at(input, LENGTH_AT);
        let kind = u16_at(input, TYPE_AT);
        let is_ping = kind <= MEET;
        if length < if is_ping { HEADER_BYTES } else { HEAD_BYTES } {
            return Err(malformed(format!("{length} bytes, fewer than its header has")));
        }
        let has_header = kind & SHORT == 0 && length >= HEADER_BYTES;
        Ok(Some(Self { length, is_ping, is_handover: kind == HANDOVER, has_header }))
    }
}

/// The port and address that a sender announces in its message header.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Sender {
    pub port: Option<u16>,
    pub address: Option<String>,
}

impl Sender {
    pub fn read(header: &[u8]) -> Self {
        let port = u16_at(header, PORT_AT);
        let field = header.get(ADDRESS_AT..ADDRESS_AT + ADDRESS_BYTES).unwrap_or_default();
        let text = field.split(|&byte| byte == 0).next().unwrap_or_default();
        let address = std::str::from_utf8(text).ok().filter(|text| !text.is_empty()).map(str::to_owned);
        Self { port: (port != 0).then_some(port), address }
    }
}

/// Which ping extensions a receiver understands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extensions {
    All,
    /// Only the ping extensions that have the same meaning in Redis and Valkey.
    Common,
    /// No extensions: releases before 7.0 drop a ping that has any.
    None,
}

/// Returns the master's replication offset if the header says that it has paused its clients for a manual failover.
pub fn paused_at(header: &[u8]) -> Option<u64> {
    let is_paused = header.get(FLAGS_AT).is_some_and(|flags| flags & PAUSED != 0);
    u64_at(header, OFFSET_AT).filter(|_| is_paused)
}

/// Replaces a paused master's offset with the offset that the receiver will have once it has caught up. If `offset` is `None`,
/// clears the paused flag instead.
pub fn set_paused_at(header: &mut [u8], offset: Option<u64>) {
    match offset {
        Some(offset) => put(header, OFFSET_AT, &offset.to_be_bytes()),
        None => clear_flag(header, PAUSED),
    }
}

/// Wraps a PING, PONG or MEET as a [`RoleMessage`], locating the fields that announce the sender's role.
pub fn with_role(bytes: Bytes) -> RoleMessage {
    RoleMessage {
        sender: NAME_AT..NAME_AT + NAME_BYTES,
        role: HEAD_BYTES..MASTER_AT + NAME_BYTES,
        is_master: bytes.get(MASTER_AT) == Some(&0),
        epoch: u64_at(&bytes, EPOCH_AT).unwrap_or(0),
        bytes,
    }
}

/// The result of editing a PING, PONG or MEET.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Edited {
    /// The rewritten message, or `None` if no change was needed.
    pub message: Option<Bytes>,
    pub extensions_dropped: usize,
    pub address_added: bool,
}

/// Strips the extensions that the receiver doesn't understand, and fills in the sender's address if the message doesn't announce
/// one.
pub fn edit(message: &[u8], understood: Extensions, address: Option<&str>) -> Result<Edited, FaultKind> {
    let gossip_bytes = usize::from(u16_at(message, COUNT_AT)) * GOSSIP_BYTES;
    let (Some(front), Some(mut rest)) =
        (message.get(..HEADER_BYTES + gossip_bytes), message.get(HEADER_BYTES + gossip_bytes..))
    else {
        return Err(malformed("it is shorter than its gossip".to_owned()));
    };
    let mut edited = BytesMut::from(front);
    let mut done = Edited::default();
    let mut kept: u16 = 0;
    for _ in 0..u16_at(message, EXTENSIONS_AT) {
        let length = if rest.len() < EXTENSION_HEAD_BYTES { 0 } else { length_at(rest, 0) };
        if length < EXTENSION_HEAD_BYTES || length % 8 != 0 || length > rest.len() {
            return Err(malformed(format!("an extension of {length} bytes")));
        }
        let (extension, after) = rest.split_at(length);
        let is_understood = match understood {
            Extensions::All => true,
            Extensions::Common => u16_at(extension, 4) < FIRST_OF_A_FAMILY,
            Extensions::None => false,
        };
        if is_understood {
            kept += 1;
            edited.extend_from_slice(extension);
        } else {
            done.extensions_dropped += 1;
        }
        rest = after;
    }
    if !rest.is_empty() {
        return Err(malformed(format!("{} bytes behind its last extension", rest.len())));
    }
    if let Some(address) = address.filter(|address| address.len() < ADDRESS_BYTES)
        && edited.get(ADDRESS_AT) == Some(&0)
    {
        put(&mut edited, ADDRESS_AT, address.as_bytes());
        done.address_added = true;
    }
    if understood == Extensions::None {
        clear_flag(&mut edited, HAS_EXTENSIONS);
    }
    if done.extensions_dropped > 0 || done.address_added {
        put(&mut edited, EXTENSIONS_AT, &kept.to_be_bytes());
        // The edited message is not longer than the original, whose length fitted.
        let length = u32::try_from(edited.len()).unwrap_or(u32::MAX);
        put(&mut edited, LENGTH_AT, &length.to_be_bytes());
        done.message = Some(edited.freeze());
    }
    Ok(done)
}

fn put(message: &mut [u8], at: usize, bytes: &[u8]) {
    if let Some(field) = message.get_mut(at..at + bytes.len()) {
        field.copy_from_slice(bytes);
    }
}

fn clear_flag(message: &mut [u8], flag: u8) {
    if let Some(flags) = message.get_mut(FLAGS_AT) {
        *flags &= !flag;
    }
}

fn u16_at(message: &[u8], at: usize) -> u16 {
    message.get(at..).and_then(|rest| rest.first_chunk()).map_or(0, |bytes| u16::from_be_bytes(*bytes))
}

fn u64_at(message: &[u8], at: usize) -> Option<u64> {
    message.get(at..).and_then(|rest| rest.first_chunk()).map(|bytes| u64::from_be_bytes(*bytes))
}

fn length_at(message: &[u8], at: usize) -> usize {
    let length =
        message.get(at..).and_then(|rest| rest.first_chunk()).map_or(0, |bytes| u32::from_be_bytes(*bytes));
    usize::try_from(length).unwrap_or(usize::MAX)
}

pub fn malformed(detail: String) -> FaultKind {
    FaultKind::Malformed { what: "bus message", detail }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn extension(kind: u16, value: &[u8]) -> Vec<u8> {
        let padded = value.len().next_multiple_of(8);
        let mut bytes = u32::try_from(8 + padded).unwrap().to_be_bytes().to_vec();
        bytes.extend([kind.to_be_bytes(), [0; 2]].concat());
        bytes.extend(value);
        bytes.resize(8 + padded, 0);
        bytes
    }

    fn ping(gossip: u16, extensions: &[Vec<u8>]) -> Vec<u8> {
        let mut message = vec![0; HEADER_BYTES + usize::from(gossip) * GOSSIP_BYTES];
        message.extend(extensions.concat());
        message[..4].copy_from_slice(MAGIC);
        let length = u32::try_from(message.len()).unwrap();
        message[LENGTH_AT..LENGTH_AT + 4].copy_from_slice(&length.to_be_bytes());
        message[VERSION_AT + 1] = 1;
        message[PORT_AT..PORT_AT + 2].copy_from_slice(&6379_u16.to_be_bytes());
        message[COUNT_AT..COUNT_AT + 2].copy_from_slice(&gossip.to_be_bytes());
        let count = u16::try_from(extensions.len()).unwrap();
        message[EXTENSIONS_AT..EXTENSIONS_AT + 2].copy_from_slice(&count.to_be_bytes());
        message[FLAGS_AT] = if extensions.is_empty() { 0 } else { HAS_EXTENSIONS };
        message
    }

    #[test]
    fn extensions_of_one_family_are_removed_and_the_message_stays_valid() {
        let [host, shard] = [extension(0, b"host\0"), extension(3, &[b'a'; 40])];
        let secret = extension(4, &[b'5'; 40]);
        let message = ping(2, &[host.clone(), secret, shard.clone()]);
        let edited = edit(&message, Extensions::Common, None).unwrap();
        assert_eq!((edited.extensions_dropped, edited.address_added), (1, false));
        assert_eq!(edited.message.unwrap(), ping(2, &[host, shard]));
        assert_eq!(edit(&message, Extensions::All, None).unwrap(), Edited::default());
        let edited = edit(&message, Extensions::None, None).unwrap();
        assert_eq!((edited.extensions_dropped, edited.message.unwrap()), (3, ping(2, &[]).into()));
        assert_eq!(edit(&ping(0, &[]), Extensions::Common, None).unwrap(), Edited::default());
    }

    #[test]
    fn the_offset_of_a_paused_master_is_replaced_or_withheld() {
        let mut message = ping(0, &[]);
        assert_eq!(paused_at(&message), None);
        message[FLAGS_AT] = PAUSED | HAS_EXTENSIONS;
        set_paused_at(&mut message, Some(700));
        assert_eq!(paused_at(&message), Some(700));
        set_paused_at(&mut message, None);
        assert_eq!((paused_at(&message), message[FLAGS_AT]), (None, HAS_EXTENSIONS));
    }

    #[test]
    fn an_address_is_added_only_where_none_is_announced() {
        let message = ping(1, &[]);
        let edited = edit(&message, Extensions::Common, Some("10.0.0.7")).unwrap();
        let with_address = edited.message.unwrap();
        let sender = Sender { port: Some(6379), address: Some("10.0.0.7".to_owned()) };
        assert_eq!((with_address.len(), Sender::read(&with_address)), (message.len(), sender));
        assert_eq!(edit(&with_address, Extensions::Common, Some("10.0.0.8")).unwrap(), Edited::default());
        assert_eq!(Sender::read(&message).address, None);
    }

    #[test]
    fn a_head_has_length_and_type() {
        assert_eq!(Head::read(&ping(0, &[])[..15]).unwrap(), None);
        assert_eq!(
            Head::read(&ping(1, &[])).unwrap(),
            Some(Head {
                length: HEADER_BYTES + GOSSIP_BYTES,
                is_ping: true,
                is_handover: false,
                has_header: true
            })
        );
        let mut publish = ping(0, &[]);
        publish[TYPE_AT] = 0x80;
        publish[TYPE_AT + 1] = 4;
        publish[LENGTH_AT..LENGTH_AT + 4].copy_from_slice(&20_u32.to_be_bytes());
        assert_eq!(
            Head::read(&publish).unwrap(),
            Some(Head { length: 20, is_ping: false, is_handover: false, has_header: false })
        );
    }

    #[test]
    fn damage_is_malformed() {
        let broken = |at: usize, byte: u8| {
            let mut message = ping(1, &[extension(4, &[b'5'; 40])]);
            message[at] = byte;
            Head::read(&message).is_err() || edit(&message, Extensions::Common, None).is_err()
        };
        let extension_at = HEADER_BYTES + GOSSIP_BYTES;
        for (at, byte) in [
            (VERSION_AT + 1, 2),
            (LENGTH_AT + 2, 0),
            (COUNT_AT + 1, 2),
            (COUNT_AT + 1, 0),
            (EXTENSIONS_AT + 1, 2),
            (EXTENSIONS_AT + 1, 0),
            (extension_at + 3, 0),
            (extension_at + 3, 47),
            (extension_at + 3, 56),
        ] {
            assert!(broken(at, byte), "byte {byte} at {at}");
        }
    }
}
