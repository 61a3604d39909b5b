//! Carries a client's connection from one master to the next.

use std::time::Duration;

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
