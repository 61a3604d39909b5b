use std::{ops::Range, sync::Arc};

use bytes::{Bytes, BytesMut};

use crate::{
    Capabilities, FaultKind, Loss, PeerSettings, Refusal, Release, Side, TappedMessage, Verdict, buffer,
};

/// A request of a session to the relay. Requests are carried out in their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Sends these bytes to this side.
    Send(Side, Bytes),
    /// Sends a message to this side, in order with those of the same sender on its other links to that server.
    SendRole(Side, RoleMessage),
    /// Asks for an [`Answer`]. The session waits for it.
    Ask(Question),
    /// Lets another connection from this dialer to this listener join this one by this key, and gives it
    /// these bytes. Replaces any earlier offer.
    OfferPairing(String, Bytes),
    /// Sends these bytes to the connection that this one joined.
    SendToPaired(Bytes),
    /// Saves this state of a stream in place of any earlier one, before anything that follows is sent. It
    /// must survive a crash of the host.
    Save(StreamKey, Bytes),
    /// Appends this to the stream's saved state, before anything that follows is sent. It must survive a
    /// crash of the process.
    Append(StreamKey, Bytes),
    /// Deletes the saved state of this stream, which is outdated.
    Forget(StreamKey),
    /// Copies the bytes of both sides unchanged from here on, for the rest of the link.
    Splice,
    /// Ends the link once everything sent is on its way. Not a fault: the dialer is expected to reconnect.
    Close,
}

/// A message of the bus in which a server reports its role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoleMessage {
    pub bytes: Bytes,
    /// The bytes that identify the sender.
    pub sender: Range<usize>,
    /// The bytes that tell the role. In a message that a promotion has overtaken, they are replaced by those of the promotion.
    pub role: Range<usize>,
    pub is_master: bool,
    /// The epoch of the sender's master, or its own if it is one. A promotion raises it.
    pub epoch: u64,
}

/// A report of a session for the status, the metrics and the log. Notes keep their order among themselves,
/// but not relative to the effects, because nothing waits for them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Note {
    /// The wire revealed a side's release.
    Learned(Side, Release),
    /// The verdict on this link, and the release whose form the receiving server gets.
    Decided { verdict: Verdict, target: Option<Release> },
    /// A message was rewritten by this rule.
    Translated(&'static str),
    /// A message before and after its translation. Only reported while [`Effects::is_tapped`].
    Tapped(Box<TappedMessage>),
    /// The replica has been sent a whole rewritten snapshot: nothing in it was refused.
    SnapshotAccepted,
    /// The dialer is a tool that reads the listener's data, and no server. It gets them unchanged.
    PlainReader,
    /// Content was omitted.
    Lost(Loss),
    /// The receiving server's stream position is ahead of the sender's by this many bytes.
    Shift(i64),
    /// The receiving server replicates under a replication ID of its own, because its position may differ.
    OwnOffsets,
    /// A request was withheld from the other side. The link stays up.
    Refused(Refusal),
    /// The receiving server has the snapshot that came on another connection.
    Synced,
    /// A translation that nobody receives would have had this effect; see [`Mode::Shadow`](crate::Mode::Shadow).
    Shadowed(Shadowed),
}

/// Effects of a translation that nobody receives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shadowed {
    /// A message would have been rewritten by this rule.
    Translated(&'static str),
    /// Content would have been omitted.
    Lost(Loss),
    /// The translation would have ended the link for this reason. It goes on without a shadow.
    Ended(FaultKind),
}

/// A question to the relay, about what a session cannot know by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Question {
    /// Asks which servers are at the two ends. The port and address that the dialer announced can help to find
    /// out. `is_accepted` is false until the listener has accepted the dialer: until then, nobody may be asked at
    /// an address that only the dialer names. `joins` is the key of the offer that this connection belongs to.
    Ends { listening_port: Option<u16>, address: Option<String>, is_accepted: bool, joins: Option<String> },
    /// Asks what the connection that joined this one sent. The answer may take a while.
    AwaitPaired,
    /// Asks which servers this link of the bus connects. The port and address are the dialer's, as for
    /// [`Self::Ends`].
    Bus { listening_port: Option<u16>, address: Option<String> },
    /// Asks which servers are at the two ends of a client connection, and whether the dialer is one at all.
    Client,
    /// Asks for the saved state of this stream, for the server at each end.
    Stream(String),
    /// Asks whether the dialer's server, which is to take over from the listener's, can learn when it has
    /// everything from it.
    CanHandOver,
    /// Asks which offset the other server reports once it has everything from its master, the server at this
    /// side, up to this offset of the master's. A stream that is on its way there may delay the answer by some
    /// milliseconds.
    ReplicaOffset { master: Side, offset: u64 },
    /// Asks both servers which commands have these names, because a server can rename its commands. The names may be none: the
    /// answer also indicates whether the dialer's server refuses scripts.
    CommandNames(Vec<Bytes>),
    /// Checks with the listener's server whether it still has this content, for which the dialer was refused.
    Content(Content),
}

/// Content of a server, as a [`Loss`](crate::Loss) names it.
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
    /// Answers [`Question::Ends`]. A release that can't be determined is `None`. Names are always known, and
    /// stable over reconnects. `refuse_early` is a refusal of this dialer that is too recent for a new
    /// attempt. `refused_before` is an older one, after which the dialer has not been linked yet. `joined`
    /// holds the bytes that the other connection offered, if it is there. `settings` are those for this peer, if it has its own.
    Ends {
        dialer: End,
        listener: End,
        refuse_early: Option<Box<Refusal>>,
        refused_before: Option<Box<Refusal>>,
        joined: Option<Bytes>,
        settings: Option<Box<PeerSettings>>,
    },
    /// Answers [`Question::AwaitPaired`]; `None` if nothing came in time.
    Paired(Option<Bytes>),
    /// Answers [`Question::Bus`] and [`Question::Client`]. A release that can't be determined is `None`; that
    /// of a client may be outdated, as well as its capabilities. `hidden` is the dialer's address where the listener
    /// sees another one.
    Stores {
        dialer: Option<Release>,
        listener: Option<Release>,
        /// The capabilities of the dialer, and those of the listener.
        capabilities: [Capabilities; 2],
        hidden: Option<String>,
    },
    /// Answers [`Question::Client`] where the dialer is not a server.
    NoStore,
    Stream {
        dialer: Option<Bytes>,
        listener: Option<Bytes>,
    },
    CanHandOver(bool),
    /// Answers [`Question::ReplicaOffset`]. The offset is `None` if it is not certain.
    ReplicaOffset {
        master: Side,
        offset: Option<u64>,
    },
    CommandNames {
        dialer: CommandNames,
        listener: CommandNames,
        /// The reason why the dialer's server refuses the writes of scripts at the moment, even those of its master.
        script_refusal: Option<String>,
    },
    Content(Held),
}

/// A server's answer to [`Question::Content`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Held {
    No,
    /// The value of a key, in the form in which the server hands it over to another one.
    Yes(Bytes),
    /// The server's name for the type of a key whose value is too large to be asked for.
    Large(String),
    /// The server did not report it.
    Unknown,
}

/// A server's answer to [`Question::CommandNames`]: for each name the original name of its command, or `None` if the
/// server has no such command. An error says which server can't be asked, why, and the remedy.
pub type CommandNames = Result<Vec<Option<String>>, String>;

/// The server at one end of a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct End {
    pub name: PeerName,
    pub release: Option<Release>,
    /// The operator has set the release, so it counts before what the server announces.
    pub is_fixed: bool,
    pub capabilities: Capabilities,
}

/// The configured name of a node, or else its address.
pub type PeerName = Arc<str>;

/// The key of a saved stream state: the stream, and the server that receives it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct StreamKey {
    pub stream: String,
    pub follower: String,
}

/// The effects and notes of one call. Small sends to the same side are joined.
#[derive(Debug, Default)]
pub struct Effects {
    list: Vec<Effect>,
    notes: Vec<Note>,
    tail: BytesMut,
    tail_side: Option<Side>,
    is_tapped: bool,
}

/// Smaller sends are copied together; larger ones keep their own buffer.
const JOIN_BYTES_MAX: usize = 4 << 10;

impl Effects {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns whether an operator watches what is translated, so that the session reports [`Note::Tapped`].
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

    /// Returns the open buffer towards a side. Appended bytes are sent at this place in the order.
    pub fn buffer(&mut self, to: Side) -> &mut BytesMut {
        if self.tail_side != Some(to) {
            self.close_tail();
            self.tail_side = Some(to);
        }
        &mut self.tail
    }

    /// Moves everything from `other` behind the content of `self`.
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

    /// The next small message would otherwise go into the rest of the large one's memory, and keep all of it.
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
