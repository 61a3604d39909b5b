//! Follows a client's session, so that a link can continue it on a new master.
//!
//! Commands and replies stream through. A session moves only while every command is answered, so none has to be kept, except for
//! a blocking command and an open transaction. Those have not run if the server drops them.
//!
//! | module | holds |
//! |---|---|
//! | this one | the carrier, and the move itself |
//! | `requests`, `replies` | the two directions |
//! | `command` | what a command means |
//! | `state` | settings and subscriptions |
//! | `standby` | restores them on a second connection, before the move |
//! | `scan` | cursors |
//! | `own_messages` | messages that only a switchover causes |

mod command;
mod fuzz;
mod own_messages;
mod replies;
mod requests;
mod scan;
mod standby;
mod state;
#[cfg(test)]
mod tests;

use std::{collections::VecDeque, sync::Arc, time::Duration};

use bytes::BytesMut;
use segue_core::{
    Release, Side,
    carry::{Carrier, Cursor, Memory, Output, Pace, Part, Replay, Script, Standing},
};

use crate::{
    releases,
    resp::{self, Replies},
};
use command::{Blocking, Kind};
#[doc(hidden)]
pub use fuzz::fuzz;
use requests::Request;
use state::{Change, Restoring, State};

/// Most memory for a command that has to be understood, for an open transaction, and for the commands that await replies.
const KEPT_BYTES_MAX: usize = 1 << 20;
/// Memory of an entry in the queue of awaited replies.
const DUE_BYTES: usize = size_of::<(Due, usize)>();
const INVALIDATE_ALL: &[u8] = b">2\r\n$10\r\ninvalidate\r\n_\r\n";
const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";
/// Replicates without changing any data.
const EMPTY_MESSAGE: &[u8] = b"*3\r\n$7\r\nPUBLISH\r\n$14\r\n__segue__:wait\r\n$0\r\n\r\n";

/// Name of the connections on which sidecars change a server's role. It must not change, because other releases look for it too.
#[doc(hidden)]
pub const SWITCH_SESSION: &str = "segue-switch";
/// The key with which a switchover checks that clients can write.
#[doc(hidden)]
pub const PROBE_KEY: &str = "__segue__:served";

/// Returns whether a command can block its client until data arrives.
#[must_use]
pub fn is_blocking(name: &str) -> bool {
    matches!(command::kind(name.as_bytes()), Kind::Blocking(_))
}

/// Returns whether a link treats a command in any other way than as one request with one reply. `words` are its name and, if it
/// has one, its subcommand.
#[doc(hidden)]
#[must_use]
pub fn is_followed(words: &[&str]) -> bool {
    let kind = command::kind(words.first().map_or(&[], |name| name.as_bytes()));
    match kind {
        Kind::Plain => false,
        Kind::Client | Kind::Script => {
            let command = words.iter().chain(&["argument"]).map(|word| word.to_string().into()).collect();
            !matches!(command::meaning(kind, command, true, Duration::ZERO), command::Meaning::Plain)
        }
        _ => true,
    }
}

#[derive(Default)]
pub(crate) struct RedisCarrier {
    state: State,
    /// The command that is passing.
    request: Option<Request>,
    /// The replies that are awaited, each with the memory that it keeps.
    due: VecDeque<(Due, usize)>,
    due_bytes: usize,
    /// Replies that the first entry of `due` has had.
    answered: usize,
    replies: Replies,
    is_reply_hidden: bool,
    transaction: Option<Transaction>,
    /// True from `WATCH` until the transaction ends. Only the old master can tell whether the keys have changed.
    is_watching: bool,
    /// True after a command that applies to the next one.
    has_prefix: bool,
    /// True after any command that `MIGRATE` doesn't send.
    is_application: bool,
    /// Commands to send again once the session is restored.
    repeated: BytesMut,
    wait_mark: WaitMark,
    /// Number of messages and of changes to the session so far.
    events: u64,
    /// The last cursor that this server has issued to this connection.
    last_cursor: Option<Cursor>,
    /// True from a move until the first scan.
    may_have_foreign_cursor: bool,
    /// Number of bytes at the front of the client's unconsumed input that the server has received already.
    sent_ahead: usize,
    memory: Option<Arc<dyn Memory>>,
    is_held: bool,
    is_urgent: bool,
    is_detached: bool,
    /// The standing, once it can't change any more.
    end: Option<Standing>,
}

/// What the next replies belong to.
enum Due {
    /// This number of commands that leave the session as it is.
    Plain(usize),
    Change(Change),
    Script(Script),
    Blocked(Blocking),
    /// `MULTI`, `EXEC` or `DISCARD`, which count from when they are sent.
    Transaction,
    /// A step of a scan, with the cursor that it uses.
    Scan(Cursor),
    /// This number of commands that the client has not sent.
    Own {
        count: usize,
        /// The reason to close the connection if one of them fails, unless they may.
        refusal: Option<&'static str>,
    },
}

impl Due {
    const REFUSED_SESSION: &str = "the new master has refused a part of its session";

    const fn own(refusal: Option<&'static str>) -> Self {
        Self::Own { count: 1, refusal }
    }
}

struct Transaction {
    /// The queued commands; `None` if they can't be replayed.
    queued: Option<Vec<u8>>,
    count: usize,
}

/// A command after which `WAIT` and `WAITAOF` cover everything that the server has at that time. It precedes the first one after a move.
///
/// They wait for an offset that the server records for each connection, which is 0 on a new one. Before 7.2, every command sets it
/// to the current offset. From then on, only a command that is replicated does.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum WaitMark {
    #[default]
    Unneeded,
    Needed(&'static [u8]),
    /// It is the last command of the link's own, and its reply is outstanding.
    Sent(&'static [u8]),
    /// That is harmless if the server refuses the `WAIT` too.
    Refused(&'static [u8]),
}

impl WaitMark {
    const UNCOVERED: &str =
        "its WAIT would not cover its earlier writes, because its user lacks +publish or &__segue__:wait";

    fn after_move(release: Option<&Release>) -> Self {
        let is_before_7_2 =
            release.and_then(releases::level).is_some_and(|level| (level.major, level.minor) < (7, 2));
        Self::Needed(if is_before_7_2 { PING } else { EMPTY_MESSAGE })
    }
}

impl RedisCarrier {
    fn expect(&mut self, due: Due, bytes: usize) {
        match (self.due.back_mut(), due) {
            (Some((Due::Plain(count), _)), Due::Plain(more)) => *count += more,
            (Some((Due::Own { count, refusal }, _)), Due::Own { count: more, refusal: next })
                if *refusal == next =>
            {
                *count += more;
            }
            (_, due) => {
                self.due_bytes += bytes + DUE_BYTES;
                self.due.push_back((due, bytes + DUE_BYTES));
            }
        }
    }

    /// Gives up following the session.
    fn bind(&mut self) {
        // Nobody would hide those replies.
        let has_own = self.is_reply_hidden || self.due.iter().any(|(due, _)| matches!(due, Due::Own { .. }));
        let end = if has_own {
            Standing::Broken("its session became unknown during a move")
        } else {
            Standing::Bound
        };
        *self = Self { end: Some(end), sent_ahead: self.sent_ahead, ..Self::default() };
    }

    /// Returns whether the commands so far can't be separated from the next one.
    fn is_unfinished(&self) -> bool {
        self.has_prefix || self.is_watching || self.sent_ahead > 0 || self.has_pinned_transaction()
    }

    /// Returns whether an open transaction has to finish on this server.
    fn has_pinned_transaction(&self) -> bool {
        self.transaction.as_ref().is_some_and(|transaction| transaction.queued.is_none())
    }

    fn is_blocked(&self) -> bool {
        matches!(self.due.back(), Some((Due::Blocked(_), _)))
    }

    fn is_restoring(&self) -> bool {
        matches!(self.due.front(), Some((Due::Own { .. }, _))) || !self.repeated.is_empty()
    }

    /// Sends the command that has to precede a `WAIT`, if there is one.
    fn send_wait_mark(&mut self, out: &mut Output) {
        if let WaitMark::Needed(mark) = self.wait_mark {
            out.to_server.extend_from_slice(mark);
            self.wait_mark = WaitMark::Sent(mark);
            self.expect(Due::own(None), 0);
        }
    }

    /// Restores the parts of the session that follow `replayed`, and then repeats what the old master has dropped.
    fn restore(
        &mut self,
        replayed: Option<Part>,
        release: Option<&Release>,
        now: Duration,
        out: &mut Output,
    ) {
        let blocked = self.due.pop_back();
        let missing = [Part::Settings, Part::Subscriptions].into_iter().filter(|part| Some(*part) > replayed);
        let mut commands: Vec<_> = missing.flat_map(|part| self.state.commands(part)).collect();
        if let Some(Transaction { queued, .. }) = &self.transaction {
            commands.push(Restoring::required(vec!["MULTI".into()]));
            // What could change data follows only after the replies, in `repeat`.
            self.repeated.extend_from_slice(queued.as_deref().unwrap_or_default());
        }
        let mut encoded = BytesMut::new();
        for Restoring { command, must_succeed } in commands {
            resp::write(&mut encoded, &command);
            self.expect(Due::own(must_succeed.then_some(Due::REFUSED_SESSION)), 0);
        }
        out.to_server.extend_from_slice(&encoded);

        self.wait_mark = if self.is_application { WaitMark::after_move(release) } else { WaitMark::Unneeded };
        (self.last_cursor, self.may_have_foreign_cursor, self.is_detached) = (None, true, false);
        if let Some((Due::Blocked(blocking), _)) = &blocked {
            if blocking.is_wait() {
                self.send_wait_mark(out);
            }
            let has_fractions = release.and_then(releases::level).is_some_and(|level| level.major >= 6);
            blocking.write(&mut self.repeated, now, has_fractions);
        }
        self.due.extend(blocked);
        self.repeat(out);
        if self.state.is_tracking() && self.state.is_resp3() {
            out.to_client.extend_from_slice(INVALIDATE_ALL);
        }
    }
}

impl Carrier for RedisCarrier {
    fn feed(&mut self, from: Side, input: &[u8], now: Duration, out: &mut Output) -> usize {
        let taken = match from {
            Side::Dialer => self.take_requests(input, now, out),
            Side::Listener => self.take_replies(input, out),
        };
        if self.end != Some(Standing::Bound) {
            return taken;
        }
        let rest = input.get(taken..).unwrap_or_default();
        match from {
            Side::Dialer => self.send(rest, out),
            Side::Listener => out.to_client.extend_from_slice(rest),
        }
        input.len()
    }

    fn set_pace(&mut self, pace: Pace) {
        (self.is_held, self.is_urgent) = (pace == Pace::Held, pace == Pace::Urgent);
    }

    fn standing(&self) -> Standing {
        if let Some(end) = self.end {
            return end;
        }
        let is_answered = self.due.len() == usize::from(self.is_blocked()) && self.replies.is_idle();
        if !is_answered || self.request.is_some() || self.is_unfinished() || self.is_restoring() {
            Standing::Busy
        } else if self.is_detached {
            Standing::Detached
        } else if self.is_blocked() {
            Standing::Blocked
        } else {
            Standing::Idle
        }
    }

    fn is_listening(&self) -> bool {
        self.state.is_subscribed() || self.is_blocked()
    }

    fn flush(&mut self, out: &mut Output) {
        // A blocked client has all its messages once the server has dropped its command.
        if !self.state.is_subscribed() || self.is_detached || self.is_blocked() {
            return;
        }
        if self.request.is_some() || self.is_unfinished() {
            self.end = Some(Standing::Broken("it might have missed messages"));
            return;
        }
        out.to_server.extend_from_slice(PING);
        self.expect(Due::own(None), 0);
        // The server queues the `PING`, so the transaction can't continue there.
        self.is_detached = self.transaction.is_some();
    }

    fn detach(&mut self) {
        if self.standing() == Standing::Detached {
            return;
        }
        self.is_detached = true;
        if self.state.is_subscribed() {
            self.end.get_or_insert(Standing::Broken("it might have missed messages"));
        } else if self.standing() != Standing::Detached {
            self.end = Some(Standing::Broken("a command may or may not have run"));
        }
    }

    fn attach(&mut self, release: Option<&Release>, now: Duration, out: &mut Output) {
        self.restore(None, release, now, out);
    }

    fn attach_standby(&mut self, replayed: Part, release: Option<&Release>, now: Duration, out: &mut Output) {
        self.restore(Some(replayed), release, now, out);
    }

    fn replay(&self, part: Part) -> Option<Replay> {
        Some(standby::replay(&self.state, part))
    }

    fn withdrawal(&self) -> Option<Replay> {
        Some(standby::withdrawal(&self.state))
    }

    fn quiet_mark(&self) -> Option<u64> {
        let can_flush = self.transaction.is_none() && !self.is_unfinished() && !self.is_blocked();
        let is_replicated = self.state.is_subscribed() && !self.state.has_local_messages();
        (self.end.is_none() && !self.is_detached && can_flush && is_replicated).then_some(self.events)
    }

    fn share(&mut self, memory: Arc<dyn Memory>) {
        self.memory = Some(memory);
    }

    fn is_subscribed(&self) -> bool {
        self.state.is_subscribed()
    }

    fn obstacle(&self) -> &'static str {
        if self.end == Some(Standing::Bound) {
            "its session can't be restored, as after MONITOR, CLIENT REPLY or an inline SUBSCRIBE"
        } else if self.is_watching {
            "it has an open WATCH"
        } else if self.has_pinned_transaction() {
            "it has an open transaction that can't be replayed"
        } else if self.request.is_some() || self.is_unfinished() {
            "its client has sent only a part of a command"
        } else {
            "it is waiting for a reply"
        }
    }

    fn held_bytes(&self) -> usize {
        let queued = self.transaction.as_ref().and_then(|transaction| transaction.queued.as_ref());
        self.state.bytes()
            + self.due_bytes
            + queued.map_or(0, Vec::len)
            + self.request.as_ref().map_or(0, Request::kept_bytes)
    }
}
