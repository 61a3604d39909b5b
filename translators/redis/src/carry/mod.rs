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

mod command;
mod fuzz;
mod replies;
mod requests;
mod state;
#[cfg(test)]
mod tests;

use std::{collections::VecDeque, time::Duration};

use bytes::BytesMut;
use segue_core::{
    Release, Side,
    carry::{Carrier, Output, Pace, Script, Standing},
};

use crate::{
    releases,
    resp::{self, Replies},
};
use command::{Blocking, Kind};
#[doc(hidden)]
pub use fuzz::fuzz;
use requests::Request;
use state::{Change, State};

/// Most memory for a command that has to be understood, for an open transaction, and for the commands that await replies.
const KEPT_BYTES_MAX: usize = 1 << 20;
/// Memory of an entry in the queue of awaited replies.
const DUE_BYTES: usize = size_of::<(Due, usize)>();
const INVALIDATE_ALL: &[u8] = b">2\r\n$10\r\ninvalidate\r\n_\r\n";

/// Returns whether a command can block its client until data arrives.
#[must_use]
pub fn is_blocking(name: &str) -> bool {
    matches!(command::kind(name.as_bytes()), Kind::Blocking(_))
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
    watch: Watch,
    /// True after a command that applies to the next one.
    has_prefix: bool,
    /// True after any command that `MIGRATE` doesn't send.
    is_application: bool,
    /// Commands to send again once the session is restored.
    repeated: BytesMut,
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
    /// A `DISCARD` in place of an `EXEC` whose `WATCH` was on another server.
    Aborted,
    /// This number of commands that the client has not sent.
    Own {
        count: usize,
        must_succeed: bool,
    },
}

struct Transaction {
    /// The queued commands; `None` if they can't be replayed.
    queued: Option<Vec<u8>>,
    count: usize,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Watch {
    #[default]
    None,
    Intact,
    Broken,
}

impl RedisCarrier {
    fn expect(&mut self, due: Due, bytes: usize) {
        match (self.due.back_mut(), due) {
            (Some((Due::Plain(count), _)), Due::Plain(more)) => *count += more,
            (
                Some((Due::Own { count, must_succeed: true }, _)),
                Due::Own { count: more, must_succeed: true },
            ) => *count += more,
            (_, due) => {
                self.due_bytes += bytes + DUE_BYTES;
                self.due.push_back((due, bytes + DUE_BYTES));
            }
        }
    }

    /// Gives up following the session.
    fn bind(&mut self) {
        let has_own = self.due.iter().any(|(due, _)| matches!(due, Due::Own { .. } | Due::Aborted));
        // Nobody would hide those replies, or abort that transaction.
        let end = match has_own || self.is_reply_hidden || self.watch == Watch::Broken {
            true => Standing::Broken("its session became unknown during a move"),
            false => Standing::Bound,
        };
        *self = Self { end: Some(end), ..Self::default() };
    }

    /// Returns whether the commands so far can't be separated from the next one.
    fn is_unfinished(&self) -> bool {
        self.has_prefix || self.transaction.as_ref().is_some_and(|transaction| transaction.queued.is_none())
    }

    fn is_blocked(&self) -> bool {
        matches!(self.due.back(), Some((Due::Blocked(_), _)))
    }

    fn is_restoring(&self) -> bool {
        matches!(self.due.front(), Some((Due::Own { .. }, _))) || !self.repeated.is_empty()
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
        let to = if from == Side::Dialer { &mut out.to_server } else { &mut out.to_client };
        to.extend_from_slice(input.get(taken..).unwrap_or_default());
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
        if !self.state.is_subscribed() {
            return;
        }
        // The server would not answer at once.
        if self.request.is_some() || self.has_prefix || self.is_blocked() || self.transaction.is_some() {
            self.end = Some(Standing::Broken("it might have missed messages"));
            return;
        }
        out.to_server.extend_from_slice(b"*1\r\n$4\r\nPING\r\n");
        self.expect(Due::Own { count: 1, must_succeed: false }, 0);
    }

    fn detach(&mut self) {
        self.is_detached = true;
        if self.state.is_subscribed() {
            self.end.get_or_insert(Standing::Broken("it might have missed messages"));
        } else if self.standing() != Standing::Detached {
            self.end = Some(Standing::Broken("a command may or may not have run"));
        }
    }

    fn attach(&mut self, release: Option<&Release>, now: Duration, out: &mut Output) {
        let blocked = self.due.pop_back();
        let (mut restore, mut needs) = (BytesMut::new(), Vec::new());
        let multi = self.transaction.as_ref().map(|_| (vec!["MULTI".into()], true));
        for (command, must_succeed) in self.state.commands().chain(multi) {
            resp::write(&mut restore, &command);
            needs.push(must_succeed);
        }
        needs.into_iter().for_each(|must_succeed| self.expect(Due::Own { count: 1, must_succeed }, 0));
        out.to_server.extend_from_slice(&restore);
        // What could change data follows only after these replies, in `take_replies`.
        if let Some(Transaction { queued: Some(queued), .. }) = &self.transaction {
            self.repeated.extend_from_slice(queued);
        }
        if let Some((Due::Blocked(blocking), _)) = &blocked {
            let has_fractions = release.and_then(releases::level).is_some_and(|level| level.major >= 6);
            blocking.write(&mut self.repeated, now, has_fractions);
        }
        self.due.extend(blocked);
        self.repeat(out);
        self.is_detached = false;
        if self.watch == Watch::Intact {
            self.watch = Watch::Broken;
        }
        if self.state.is_tracking() && self.state.is_resp3() {
            out.to_client.extend_from_slice(INVALIDATE_ALL);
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
