use std::{ops::Range, sync::Arc};

use bytes::{Bytes, BytesMut};

use crate::{
    Capabilities, FaultKind, Loss, PeerSettings, Refusal, Release, Side, TappedMessage, Verdict, buffer,
};

/// An action that a session asks the relay to perform. The relay executes effects in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Sends the bytes to the given side.
    Send(Side, Bytes),
    /// Sends a role announcement to the given side. The relay keeps it in order with the announcements that its sender makes on
    /// other links to that server.
    SendRole(Side, RoleMessage),
    /// Asks the relay a question. The session pauses until the [`Answer`] arrives.
    Ask(Question),
    /// Registers this connection for pairing with a second one between the same two servers, as in a dual-channel sync. Holds the
    /// key that the second connection must present, and the pairing data that it then receives. Replaces any earlier
    /// registration.
    OfferPairing(String, Bytes),
    /// Passes data from the second connection of a pair to the first, which issued [`Self::OfferPairing`].
    SendToPaired(Bytes),
    /// Persists a stream's state, replacing any earlier state, before any later bytes are sent. The write must survive a host
    /// crash.
    Save(StreamKey, Bytes),
    /// Appends to a stream's saved state before any later bytes are sent. The write must survive a process crash.
    Append(StreamKey, Bytes),
    /// Deletes a stream's saved state because it is outdated.
    Forget(StreamKey),
    /// Switches to forwarding both directions unchanged for the remaining lifetime of the link.
    Splice,
    /// Closes the link after flushing pending output. This is not a fault: the dialer is expected to reconnect.
    Close,
}

/// A cluster bus message in which a server announces its role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoleMessage {
    pub bytes: Bytes,
    /// Byte range that identifies the sender.
    pub sender: Range<usize>,
    /// Byte range that encodes the sender's role. If a promotion has overtaken this message, the range is overwritten with the
    /// corresponding bytes of the promotion message.
    pub role: Range<usize>,
    pub is_master: bool,
    /// The epoch of the sender's master, or the sender's own epoch if it is a master. A promotion increases it.
    pub epoch: u64,
}

/// An event that a session reports for the status, metrics and log. Notes are ordered relative to each other but not relative to
/// effects, because nothing waits on them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Note {
    /// One side's release was detected from its traffic.
    Learned(Side, Release),
    /// Reports whether the link is passed through, rewritten or refused, and the release whose format is sent to the receiving
    /// server.
    Decided { verdict: Verdict, target: Option<Release> },
    /// A message was rewritten. Holds the name of the translation rule.
    Translated(&'static str),
    /// A message before and after its translation. Only reported while [`Effects::is_tapped`].
    Tapped(Box<TappedMessage>),
    /// A rewritten snapshot has been sent to the replica in full, and none of its content was refused.
    SnapshotAccepted,
    /// The dialer is not a server but a tool that reads the listener's data. It receives the data unchanged.
    PlainReader,
    /// Content was dropped because the receiver can't represent it.
    Lost(Loss),
    /// The receiving server's stream position is ahead of the sender's by this many bytes.
    Shift(i64),
    /// The receiving server was given a separate replication ID, because its offsets may differ from the master's.
    OwnOffsets,
    /// A single request was refused instead of being forwarded. The link stays up.
    Refused(Refusal),
    /// The receiving server has received the snapshot, which was transferred on a separate connection.
    Synced,
    /// An outcome of shadow translation, whose output is discarded; see [`Mode::Shadow`](crate::Mode::Shadow).
    Shadowed(Shadowed),
}

/// What a shadow translation would have done if its output were actually sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shadowed {
    /// A message would have been rewritten. Holds the name of the translation rule.
    Translated(&'static str),
    /// Content would have been dropped because the shadow translation's target release can't represent it.
    Lost(Loss),
    /// A real translation would have closed the link with the given fault. The link stays up, but shadow translation stops.
    Ended(FaultKind),
}

/// A request to the relay for information that a session can't obtain by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Question {
    /// Asks the relay to identify the servers at both ends, using the port and address that the dialer announced as hints.
    /// `is_accepted` is false until the listener has accepted the dialer; until then, the relay must not probe an address that it
    /// has only from the dialer. `joins` is set on the second connection of a pair, to the key from [`Effect::OfferPairing`].
    Ends { listening_port: Option<u16>, address: Option<String>, is_accepted: bool, joins: Option<String> },
    /// Waits for data from the connection that paired with this one. The answer may be delayed.
    AwaitPaired,
    /// Asks the relay to identify the servers at both ends of a cluster bus link. The port and address are those announced by the
    /// dialer, as in [`Self::Ends`].
    Bus { listening_port: Option<u16>, address: Option<String> },
    /// Asks the relay to identify the servers at both ends of a client connection, including whether the dialer is a server at
    /// all.
    Client,
    /// Requests the dialer's and the listener's saved state for the replication stream with the given ID.
    Stream(String),
    /// Asks whether the dialer, a replica about to take over from its master, can detect when it has fully caught up.
    CanHandOver,
    /// Asks which offset the replica will report once it has applied its master's stream up to `offset`. `master` is the side the
    /// master is on. If stream data is still in flight, the answer may be delayed by a few milliseconds.
    ReplicaOffset { master: Side, offset: u64 },
    /// Resolves these command names on both servers, since commands can be renamed. An empty list is still useful, because the
    /// answer also indicates whether the dialer's server rejects scripts.
    CommandNames(Vec<Bytes>),
    /// Checks whether the listener's server still holds the content that caused the dialer to be refused.
    Content(Content),
}

/// Identifies the data on a server that a [`Loss`](crate::Loss) refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    Key {
        db: u64,
        key: Bytes,
    },
    /// All keys of a database.
    Database(u64),
    /// All function libraries.
    Functions,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Answers [`Question::Ends`] with the server at each end of the link. A server's release is `None` if it can't be
    /// determined, but its name is always known and is stable across reconnects.
    ///
    /// * `refuse_early`: the reason that the dialer was last refused, if it is too soon for a retry.
    /// * `refused_before`: the reason for an older refusal, if the dialer has not connected successfully since.
    /// * `joined`: the pairing data from the first connection, if this is the second connection of a pair.
    /// * `settings`: the operator's settings for this peer, if any.
    Ends {
        dialer: End,
        listener: End,
        refuse_early: Option<Box<Refusal>>,
        refused_before: Option<Box<Refusal>>,
        joined: Option<Bytes>,
        settings: Option<Box<PeerSettings>>,
    },
    /// Answers [`Question::AwaitPaired`]; `None` on timeout.
    Paired(Option<Bytes>),
    /// Answers [`Question::Bus`] and [`Question::Client`]. A release is `None` if it can't be determined. A client's release and
    /// capabilities may be stale. `hidden` is the dialer's real address if the listener sees a different one.
    Stores {
        dialer: Option<Release>,
        listener: Option<Release>,
        /// The dialer's capabilities, followed by the listener's.
        capabilities: [Capabilities; 2],
        hidden: Option<String>,
    },
    /// Answers [`Question::Client`] when the dialer is not a server.
    NoStore,
    Stream {
        dialer: Option<Bytes>,
        listener: Option<Bytes>,
    },
    CanHandOver(bool),
    /// Answers [`Question::ReplicaOffset`]. The offset is `None` if it can't be determined with certainty.
    ReplicaOffset {
        master: Side,
        offset: Option<u64>,
    },
    CommandNames {
        dialer: CommandNames,
        listener: CommandNames,
        /// Why the dialer's server currently rejects writes from scripts, including scripts replicated from its master.
        script_refusal: Option<String>,
    },
    Content(Held),
}

/// A server's answer to [`Question::Content`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Held {
    No,
    /// The key's value, in the serialized format that servers use to transfer keys to each other.
    Yes(Bytes),
    /// The key exists, but its value is too large to fetch. Holds the type name that the server reported.
    Large(String),
    /// The server did not report whether it has the content.
    Unknown,
}

/// A server's answer to [`Question::CommandNames`]. Each entry is the command's original name, or `None` if the server has no
/// such command. The error message states which server couldn't be queried, why, and how to fix it.
pub type CommandNames = Result<Vec<Option<String>>, String>;

/// The server at one end of a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct End {
    pub name: PeerName,
    pub release: Option<Release>,
    /// Whether the operator configured the release, in which case it overrides the release that the server announces.
    pub is_fixed: bool,
    pub capabilities: Capabilities,
}

/// A node's configured name, or its address if it has no name.
pub type PeerName = Arc<str>;

/// Identifies a saved stream state by the stream and the server that receives it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct StreamKey {
    pub stream: String,
    pub follower: String,
}

/// Collects the effects and notes of one session call. Consecutive small sends to the same side are coalesced.
#[derive(Debug, Default)]
pub struct Effects {
    list: Vec<Effect>,
    notes: Vec<Note>,
    tail: BytesMut,
    tail_side: Option<Side>,
    is_tapped: bool,
}

/// Sends up to this size are copied into a shared buffer; larger sends keep their own buffer.
const JOIN_BYTES_MAX: usize = 4 << 10;

impl Effects {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns whether an operator is tapping the link, in which case the session should report [`Note::Tapped`].
    #[must_use]
    pub const fn is_tapped(&self) -> bool {
        self.is_tapped
    }

    pub const fn set_tapped(&mut self, is_tapped: bool) {
        self.is_tapped = is_tapped;
    }

    pub fn push(&mut self, effect: Effect) {
        self.close_tail();
        self.list.push(effect);
    }

    pub fn note(&mut self, note: Note) {
        self.notes.push(note);
    }

    pub fn send(&mut self, to: Side, bytes: Bytes) {
        if bytes.len() <= JOIN_BYTES_MAX {
            self.send_slice(to, &bytes);
        } else {
            self.push(Effect::Send(to, bytes));
        }
    }

    pub fn send_slice(&mut self, to: Side, bytes: &[u8]) {
        if !bytes.is_empty() {
            self.buffer(to).extend_from_slice(bytes);
        }
    }

    /// Returns the pending output buffer for side `to`. Bytes appended to it are sent after all effects pushed so far.
    pub fn buffer(&mut self, to: Side) -> &mut BytesMut {
        if self.tail_side != Some(to) {
            self.close_tail();
            self.tail_side = Some(to);
        }
        &mut self.tail
    }

    /// Moves all effects and notes from `other` to the end of `self`.
    pub fn append(&mut self, other: &mut Self) {
        for effect in other.drain() {
            match effect {
                Effect::Send(to, bytes) => self.send(to, bytes),
                effect => self.push(effect),
            }
        }
        self.notes.append(&mut other.notes);
    }

    pub fn drain(&mut self) -> std::vec::Drain<'_, Effect> {
        self.close_tail();
        self.list.drain(..)
    }

    pub fn drain_notes(&mut self) -> std::vec::Drain<'_, Note> {
        self.notes.drain(..)
    }

    fn close_tail(&mut self) {
        if let Some(side) = self.tail_side.take()
            && !self.tail.is_empty()
        {
            self.list.push(Effect::Send(side, buffer::take(&mut self.tail).freeze()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// If the buffer were reused, the next small message would land in the large message's allocation and keep all of it alive.
    #[test]
    fn a_large_message_leaves_no_memory_behind() {
        let mut effects = Effects::new();
        for bytes in [10 << 20, 10] {
            effects.send_slice(Side::Dialer, &vec![b'x'; bytes]);
            assert!(
                matches!(&effects.drain().collect::<Vec<_>>()[..], [Effect::Send(_, sent)] if sent.len() == bytes)
            );
            assert!(effects.tail.capacity() < 1 << 20, "{} bytes are kept", effects.tail.capacity());
        }
    }

    #[test]
    fn small_sends_join_and_order_is_kept() {
        let mut effects = Effects::new();
        effects.send_slice(Side::Dialer, b"a");
        effects.send(Side::Dialer, Bytes::from_static(b"b"));
        effects.push(Effect::Splice);
        effects.send_slice(Side::Listener, b"c");
        effects.send_slice(Side::Dialer, b"d");
        assert_eq!(
            effects.drain().collect::<Vec<_>>(),
            [
                Effect::Send(Side::Dialer, Bytes::from_static(b"ab")),
                Effect::Splice,
                Effect::Send(Side::Listener, Bytes::from_static(b"c")),
                Effect::Send(Side::Dialer, Bytes::from_static(b"d")),
            ]
        );
    }
}
