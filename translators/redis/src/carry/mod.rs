//! Tracks a client's session so that it can be resumed on a new master.
//!
//! Commands and replies are streamed through. A session moves only when every command has been answered, so commands don't need
//! to be retained. The exceptions are a blocking command and an open transaction, which are safe to resend because they haven't
//! run if the server drops them.
//!
//! | module | contents |
//! |---|---|
//! | `carry` | the carrier, and the move to a new master |
//! | `requests`, `replies` | the two directions of traffic |
//! | `command` | how commands affect the session |
//! | `state` | settings and subscriptions |
//! | `standby` | restoring the state on a second connection before the move |
//! | `scan` | scan cursors |
//! | `screen` | commands that must not reach another server |
//! | `own_messages` | pub/sub messages caused by the switchover itself |

mod command;
mod fuzz;
mod own_messages;
mod replies;
mod requests;
mod scan;
mod screen;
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
use screen::Screen;
use state::{Change, Restoring, State};

/// Memory limit that applies separately to a command whose arguments must be parsed, an open transaction, and the queue of
/// commands awaiting replies.
const KEPT_BYTES_MAX: usize = 1 << 20;
/// Size of one entry in the queue of expected replies.
const DUE_BYTES: usize = size_of::<(Due, usize)>();
const INVALIDATE_ALL: &[u8] = b">2\r\n$10\r\ninvalidate\r\n_\r\n";
const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";
/// A `PUBLISH` command that changes no data but is replicated. Sending it before a `WAIT` on a new connection makes the `WAIT`
/// cover all earlier writes.
const EMPTY_MESSAGE: &[u8] = b"*3\r\n$7\r\nPUBLISH\r\n$14\r\n__segue__:wait\r\n$0\r\n\r\n";

/// Client name of the connections that sidecars use to change a server's role. It must not change, because other Segue releases
/// also check for it.
#[doc(hidden)]
pub const SWITCH_SESSION: &str = "segue-switch";
/// The key that a switchover uses to check that clients can write.
#[doc(hidden)]
pub const PROBE_KEY: &str = "__segue__:served";
/// The hash in which the probes of an upgrade count their writes.
#[doc(hidden)]
pub const COUNTERS_KEY: &str = "__segue__:probes";

/// Returns whether a command can block its client until data arrives.
#[must_use]
pub fn is_blocking(name: &str) -> bool {
    matches!(command::kind(name.as_bytes()), Kind::Blocking(_))
}

/// Returns whether a link to the master tracks this command's effect on the client's session, rather than treating it as one
/// request with one reply. `words` holds the command name and its subcommand, if any.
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
    /// The command currently being forwarded.
    request: Option<Request>,
    /// Queue of expected replies, each with the number of bytes that its entry retains.
    due: VecDeque<(Due, usize)>,
    due_bytes: usize,
    /// Number of replies received so far for the first entry of `due`.
    answered: usize,
    replies: Replies,
    is_reply_hidden: bool,
    transaction: Option<Transaction>,
    /// True from `WATCH` until the transaction finishes. Only the old master knows whether the watched keys have changed.
    is_watching: bool,
    /// True after a command that modifies the next one, such as `CLIENT CACHING`.
    has_prefix: bool,
    /// True once the client has sent a command that `MIGRATE` never sends, which shows that it isn't a server.
    is_application: bool,
    /// Commands to resend once the session has been restored.
    repeated: BytesMut,
    wait_mark: WaitMark,
    /// Counter of the pushed messages and session changes seen so far.
    events: u64,
    /// The last cursor that the current server issued on this connection.
    last_cursor: Option<Cursor>,
    /// Whether the client's next scan cursor may come from the old master. Set when the session moves, and cleared by the next
    /// scan.
    may_have_foreign_cursor: bool,
    /// Number of unconsumed bytes at the front of the client's input that have already been sent to the server.
    sent_ahead: usize,
    memory: Option<Arc<dyn Memory>>,
    screen: Option<Screen>,
    is_probe: bool,
    is_held: bool,
    is_urgent: bool,
    is_detached: bool,
    /// Set once the session's state can no longer change: it is tied to its server, belongs to a replica or tool that needs
    /// translation, or must be closed.
    end: Option<Standing>,
}

/// A command, or a run of commands, that is awaiting replies from the server.
enum Due {
    /// A run of commands that don't change the session state. Holds their count.
    Plain(usize),
    Change(Change),
    Script(Script),
    Blocked(Blocking),
    /// `MULTI`, `EXEC` or `DISCARD`, whose effect is tracked as soon as they are sent rather than on reply.
    Transaction,
    /// One step of a scan, with the cursor that was sent.
    Scan(Cursor),
    /// Commands that the sidecar sent on its own, whose replies are hidden from the client.
    Own {
        count: usize,
        /// The reason to give for closing the connection if one of these commands fails, or `None` if failure is tolerated.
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

/// Tracks the marker command that the sidecar injects before a client's first `WAIT` or `WAITAOF` on a new master, so that the
/// wait covers all earlier writes.
///
/// Both commands wait for a per-connection offset, which starts at 0 on a new connection. Before 7.2, any command updates it to
/// the current replication offset. Since 7.2, only a replicated command does.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum WaitMark {
    #[default]
    Unneeded,
    Needed(&'static [u8]),
    /// The marker command has been sent ahead of the `WAIT`, and its reply is outstanding. It is the last command that the
    /// sidecar injected.
    Sent(&'static [u8]),
    /// The server rejected the marker command sent ahead of the `WAIT`. This is harmless if it rejects the `WAIT` too.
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

    /// Stops tracking the session, which ties it to the current server.
    fn bind(&mut self) {
        // Nobody would hide those replies.
        let has_own = self.is_reply_hidden || self.due.iter().any(|(due, _)| matches!(due, Due::Own { .. }));
        let end = if has_own {
            Standing::Broken("its session became unknown during a move")
        } else {
            Standing::Bound
        };
        *self = Self {
            end: Some(end),
            sent_ahead: self.sent_ahead,
            screen: self.screen.take(),
            ..Self::default()
        };
    }

    /// Returns whether the next command depends on earlier ones and so must go to the same server.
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

    /// Before the first `WAIT` on a new master, injects a command that makes the `WAIT` cover the client's earlier writes, if one
    /// is needed.
    fn send_wait_mark(&mut self, out: &mut Output) {
        if let WaitMark::Needed(mark) = self.wait_mark {
            out.to_server.extend_from_slice(mark);
            self.wait_mark = WaitMark::Sent(mark);
            self.expect(Due::own(None), 0);
        }
    }

    /// Restores the session parts that come after `replayed`, then resends the commands that the old master dropped.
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

    fn forward(&mut self, from: Side, input: &[u8], now: Duration, out: &mut Output) -> usize {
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
}

impl Carrier for RedisCarrier {
    fn feed(&mut self, from: Side, input: &[u8], now: Duration, out: &mut Output) -> usize {
        let Some(mut screen) = self.screen.take_if(|_| from == Side::Dialer) else {
            return self.forward(from, input, now, out);
        };
        let taken = self.forward(from, screen.clear(input), now, out);
        screen.consume(taken);
        let is_answered = self.due.is_empty() && self.replies.is_idle();
        if screen.is_refusing() && is_answered && !matches!(self.end, Some(Standing::Broken(_))) {
            out.to_client.extend_from_slice(screen::REFUSAL);
            self.end =
                Some(Standing::Broken("it has sent a command that is meant for one particular server"));
        }
        self.screen = Some(screen);
        taken
    }

    fn stand_in(&mut self) {
        self.screen = Some(Screen::default());
    }

    fn is_probe(&self) -> bool {
        self.is_probe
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
