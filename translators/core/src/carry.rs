//! Carries a client's connection from one master to the next.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;

use crate::{Release, Side};

/// Follows the session of one client, so that it can continue on another server.
///
/// Times are counted from any fixed moment. The same bytes give the same output, however they are cut into calls.
pub trait Carrier: Send {
    /// Consumes bytes from the front of `input`, and returns their number. The rest is offered again after any other call. The
    /// client is the dialer.
    fn feed(&mut self, from: Side, input: &[u8], now: Duration, out: &mut Output) -> usize;

    /// Sets when commands are held back.
    fn set_pace(&mut self, pace: Pace);

    fn standing(&self) -> Standing;

    /// Returns whether the client waits for messages or in a blocking command, so that it must reach a new master before any write.
    fn is_listening(&self) -> bool;

    /// Makes sure that the server has delivered every message before the standing is [`Standing::Idle`] again.
    fn flush(&mut self, out: &mut Output);

    /// Notes that a switchover has closed the server's connection.
    fn detach(&mut self);

    /// Restores the session on a new connection, to a server of this release. The standing must be idle or detached.
    fn attach(&mut self, release: Option<&Release>, now: Duration, out: &mut Output);

    /// Returns the memory that is kept to restore the session.
    fn held_bytes(&self) -> usize;

    /// Gives the carrier access to what all connections of the sidecar share.
    #[doc(hidden)]
    fn share(&mut self, _memory: Arc<dyn Memory>) {}

    #[doc(hidden)]
    fn is_subscribed(&self) -> bool {
        false
    }

    /// Returns why the session can't move while it is busy or bound, as a clause about the connection.
    #[doc(hidden)]
    fn obstacle(&self) -> &'static str {
        "a command or reply is under way"
    }

    /// Returns the commands that restore a part of the session on a standby connection, or `None` if only [`Self::attach`] can.
    #[doc(hidden)]
    fn replay(&self, _part: Part) -> Option<Replay> {
        None
    }

    /// Returns the commands that cancel [`Part::Subscriptions`] on a standby, or `None` if that is impossible.
    #[doc(hidden)]
    fn withdrawal(&self) -> Option<Replay> {
        None
    }

    /// Returns a number that changes with every message and with every change of the session. Returns `None` unless the client is
    /// a subscriber to which a replica would send the same messages as its master.
    #[doc(hidden)]
    fn quiet_mark(&self) -> Option<u64> {
        None
    }

    /// Same as [`Self::attach`], for a connection that has already replayed the session up to and including this part.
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
    /// The login and the settings. A replica accepts them, and sends nothing afterwards.
    Settings,
    /// Everything that makes a server send messages.
    Subscriptions,
}

/// Commands that the client has not sent, and the reader of their replies.
#[doc(hidden)]
pub struct Replay {
    pub commands: Vec<u8>,
    pub replies: Box<dyn Confirmations>,
}

/// Checks the replies to a [`Replay`].
#[doc(hidden)]
pub trait Confirmations: Send {
    /// Consumes bytes from the front of `input`, up to the end of the last reply, and returns their number.
    ///
    /// # Errors
    /// The server has refused a command. The text has no secret.
    fn feed(&mut self, input: &[u8]) -> Result<usize, String>;

    fn is_complete(&self) -> bool;
}

/// State that belongs to a server and not to a connection, so a client may create it on one connection and use it on another.
#[doc(hidden)]
pub trait Memory: Send + Sync {
    /// Returns which master has issued a cursor that a client is about to use.
    fn origin(&self, cursor: &Cursor) -> Origin;

    /// Records that the master has answered a step of a scan. The first step uses no cursor, and the last one issues none.
    fn record_scan(&self, used: Option<&Cursor>, issued: Option<&Cursor>);

    /// Records that a client has called a script by its digest.
    fn record_call(&self, digest: &[u8]);
}

/// A position in an iteration, which only the server that has issued it can interpret.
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

/// When a carrier holds commands back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// A command may wait for earlier replies.
    Normal,
    /// No command may wait, because the client reads no replies or has closed its end.
    Urgent,
    /// A switchover is under way, so every command waits that can.
    Held,
}

/// Whether a session can move to another server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// A command or reply is under way.
    Busy,
    /// Only a blocking command is unanswered. The session can move once the server has dropped that.
    Blocked,
    /// The session can move.
    Idle,
    /// The session can move, and has no server any more.
    Detached,
    /// The session can never move. Its bytes pass unchanged.
    Bound,
    /// The client is a replica or a tool that needs translation. The unconsumed input is for a [`Session`](crate::Session).
    Foreign,
    /// The connection has to be closed, for this reason.
    Broken(&'static str),
}

/// Results of a carrier's calls.
#[derive(Debug, Default)]
pub struct Output {
    pub to_client: Vec<u8>,
    pub to_server: Vec<u8>,
    pub scripts: Vec<Script>,
}

/// A change of the scripts that a server keeps for all its clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Script {
    Loaded(Bytes),
    /// The script was only cached because it ran.
    Evaluated(Bytes),
    Flushed,
}
