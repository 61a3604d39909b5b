//! Migrates client connections from the old master to the new one during a switchover.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;

use crate::{Release, Side};

/// The name by which a sidecar's probe asks to be treated like an application. It appears in the first bytes of its connection.
#[doc(hidden)]
pub const PROBE_CLIENT: &str = "segue-probe-client";

/// Tracks one client's session state so that the session can be resumed on another server.
///
/// Timestamps are relative to an arbitrary fixed point. The output depends only on the input bytes, not on how they are split
/// across calls.
pub trait Carrier: Send {
    /// Consumes bytes from the front of `input` and returns how many were consumed. The caller must feed any unconsumed bytes
    /// again after every other call to the carrier. The client is the dialer side.
    fn feed(&mut self, from: Side, input: &[u8], now: Duration, out: &mut Output) -> usize;

    /// Sets the policy for holding back the client's commands.
    fn set_pace(&mut self, pace: Pace);

    fn standing(&self) -> Standing;

    /// Returns whether the client is waiting for messages or on a blocking command. Such a client must be attached to the new
    /// master before any write reaches that master.
    fn is_listening(&self) -> bool;

    /// Drains pending messages from the server: the carrier does not return to [`Standing::Idle`] until all have been delivered.
    fn flush(&mut self, out: &mut Output);

    /// Records that a switchover has closed the connection to the server.
    fn detach(&mut self);

    /// Restores the session on a new connection to a server running `release`. The carrier must be idle or detached.
    fn attach(&mut self, release: Option<&Release>, now: Duration, out: &mut Output);

    /// Returns the number of bytes retained for restoring the session.
    fn held_bytes(&self) -> usize;

    /// Declares that the client believes it is connected to another server. Commands that concern one server are then refused.
    #[doc(hidden)]
    fn stand_in(&mut self) {}

    /// Returns whether the client has called itself [`PROBE_CLIENT`].
    #[doc(hidden)]
    fn is_probe(&self) -> bool {
        false
    }

    /// Gives the carrier access to the state shared by all of the sidecar's client connections.
    #[doc(hidden)]
    fn share(&mut self, _memory: Arc<dyn Memory>) {}

    #[doc(hidden)]
    fn is_subscribed(&self) -> bool {
        false
    }

    /// Returns the reason that the session can't move to another server, whether temporary or permanent. The text is a clause
    /// that describes the connection and can be embedded in a message.
    #[doc(hidden)]
    fn obstacle(&self) -> &'static str {
        "a command or reply is under way"
    }

    /// Returns the commands that restore a part of the session on a standby connection, or `None` if only [`Self::attach`] can.
    #[doc(hidden)]
    fn replay(&self, _part: Part) -> Option<Replay> {
        None
    }

    /// Returns the commands that cancel the subscriptions restored on a standby connection ([`Part::Subscriptions`]), or `None`
    /// if that is impossible.
    #[doc(hidden)]
    fn withdrawal(&self) -> Option<Replay> {
        None
    }

    /// Returns a counter that changes with every message and every change to the session state. Returns `None` unless the client
    /// is a subscriber that would receive the same messages from a replica as from the master.
    #[doc(hidden)]
    fn quiet_mark(&self) -> Option<u64> {
        None
    }

    /// Like [`Self::attach`], but for a standby connection on which the session has already been replayed up to and including the
    /// given part.
    #[doc(hidden)]
    fn attach_standby(
        &mut self,
        _replayed: Part,
        release: Option<&Release>,
        now: Duration,
        out: &mut Output,
    ) {
        self.attach(release, now, out);
    }
}

/// The parts of a session, in the order in which they are restored.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// Authentication and connection settings. A replica accepts these, and they cause no further traffic.
    Settings,
    /// All session state that makes the server push messages to the client.
    Subscriptions,
}

/// Commands that the sidecar sends on the client's behalf, plus a checker for their replies.
#[doc(hidden)]
pub struct Replay {
    pub commands: Vec<u8>,
    pub replies: Box<dyn Confirmations>,
}

/// Checks the replies to a [`Replay`].
#[doc(hidden)]
pub trait Confirmations: Send {
    /// Consumes bytes from the front of `input`, stopping after the last expected reply, and returns how many were consumed.
    ///
    /// # Errors
    /// Fails if the server rejected a command. The error message contains no secrets.
    fn feed(&mut self, input: &[u8]) -> Result<usize, String>;

    fn is_complete(&self) -> bool;
}

/// State scoped to a server rather than a connection: a client may create it on one connection and use it on another.
#[doc(hidden)]
pub trait Memory: Send + Sync {
    /// Returns which master issued the cursor that a client is about to use.
    fn origin(&self, cursor: &Cursor) -> Origin;

    /// Records the master's reply to one step of a scan. `used` is `None` for the first step, and `issued` is `None` for the
    /// last.
    fn record_scan(&self, used: Option<&Cursor>, issued: Option<&Cursor>);

    /// Records that a client has called a script by its digest.
    fn record_call(&self, digest: &[u8]);
}

/// A scan cursor. It is only meaningful to the server that issued it.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Cursor {
    /// The key whose elements are scanned, or `None` for the keys of a database.
    pub key: Option<Bytes>,
    pub position: u64,
}

#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    ThisMaster,
    EarlierMaster,
    Unknown,
}

/// Controls when a carrier holds back client commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// A command may be delayed until earlier replies have arrived.
    Normal,
    /// Commands must not be delayed, because the client isn't reading replies or has closed its end of the connection.
    Urgent,
    /// A switchover is in progress, so commands are held back wherever possible.
    Held,
}

/// Whether a session can move to another server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// A command or reply is in flight.
    Busy,
    /// The only outstanding command is a blocking one. The session can move once the server has dropped that command.
    Blocked,
    /// No command or reply is in flight, so the session can move to another server.
    Idle,
    /// The session can move, and is no longer connected to a server.
    Detached,
    /// The session can never move to another server. Its traffic is forwarded unchanged.
    Bound,
    /// The client is a replica or a tool that needs translation. The unconsumed input must be handed to a
    /// [`Session`](crate::Session).
    Foreign,
    /// The connection must be closed for the given reason.
    Broken(&'static str),
}

/// Output accumulated by calls to a [`Carrier`].
#[derive(Debug, Default)]
pub struct Output {
    pub to_client: Vec<u8>,
    pub to_server: Vec<u8>,
    pub scripts: Vec<Script>,
}

/// A change to the server's script cache, which is shared by all clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Script {
    Loaded(Bytes),
    /// The script was cached only as a side effect of being run.
    Evaluated(Bytes),
    Flushed,
}
