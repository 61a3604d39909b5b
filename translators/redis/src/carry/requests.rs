//! Passes the client's commands on, and notes which replies they will have.

use std::time::Duration;

use segue_core::carry::{Output, Standing};

use super::{
    Due, KEPT_BYTES_MAX, RedisCarrier, Transaction, Watch,
    command::{Kind, Meaning, kind, meaning},
    state::size,
};
use crate::resp::{self, Head, Pass};

/// Longest inline command that is followed. Health checks and people send these.
const INLINE_BYTES_MAX: usize = 4 << 10;
const DISCARD: &[u8] = b"*1\r\n$7\r\nDISCARD\r\n";

/// A command that is passing.
pub struct Request {
    kind: Kind,
    rest: Pass,
    /// Its start, if the arguments matter.
    kept: Vec<u8>,
}

impl Request {
    pub const fn kept_bytes(&self) -> usize {
        self.kept.len()
    }
}

impl RedisCarrier {
    pub(super) fn take_requests(&mut self, input: &[u8], now: Duration, out: &mut Output) -> usize {
        let mut taken = 0;
        while self.end.is_none() {
            let rest = input.get(taken..).unwrap_or_default();
            let step = match self.request.take() {
                Some(request) => self.pass(request, 0, rest, now, out),
                None if rest.is_empty() || self.must_wait() => 0,
                None => match self.pass_plain(rest, out) {
                    0 => self.begin(rest, now, out),
                    length => length,
                },
            };
            if step == 0 {
                break;
            }
            taken += step;
        }
        taken
    }

    fn must_wait(&self) -> bool {
        // The server would not read past a blocking command either, and what it has not received can't have run.
        let waits_for_reply = self.is_blocked() || self.due_bytes > KEPT_BYTES_MAX;
        self.is_restoring()
            || self.is_detached
            || if self.is_held {
                waits_for_reply || !self.is_unfinished()
            } else {
                waits_for_reply && !self.is_urgent
            }
    }

    /// Passes the complete commands at the front that leave the session as it is, in one step. Returns their length.
    fn pass_plain(&mut self, input: &[u8], out: &mut Output) -> usize {
        let length_of = |rest: &[u8]| {
            let Ok(Head::Command { argc, name, end }) = resp::head(rest) else { return None };
            let mut arguments = (kind(name) == Kind::Plain).then(|| Pass::new(argc - 1))?;
            let length = arguments.advance(rest.get(end..)?).ok()?;
            arguments.done().then_some(end + length)
        };
        let is_usual = self.transaction.is_none() && !self.has_prefix && self.due_bytes <= KEPT_BYTES_MAX;
        let (mut length, mut count) = (0, 0);
        while is_usual && let Some(next) = input.get(length..).and_then(length_of) {
            (length, count) = (length + next, count + 1);
        }
        if count > 0 {
            out.to_server.extend_from_slice(input.get(..length).unwrap_or_default());
            self.is_application = true;
            self.expect(Due::Plain(count), 0);
        }
        length
    }

    /// Begins the command at the front of `input`. Returns the number of bytes that were consumed.
    fn begin(&mut self, input: &[u8], now: Duration, out: &mut Output) -> usize {
        let (kind, argc, end) = match resp::head(input) {
            Ok(Head::Incomplete) => return 0,
            Ok(Head::Blank(length)) => return length,
            Ok(Head::Command { argc, name, end }) => (kind(name), argc, end),
            Ok(Head::Foreign) if input.first().is_some_and(u8::is_ascii_alphabetic) => {
                let start = input.get(..INLINE_BYTES_MAX).unwrap_or(input);
                let Some(end) = start.iter().position(|byte| *byte == b'\n') else {
                    return if start.len() < INLINE_BYTES_MAX { 0 } else { self.pass_all() };
                };
                let name = start.split(|byte| !byte.is_ascii_graphic()).next().unwrap_or_default();
                match kind(name) {
                    kind @ (Kind::Plain | Kind::Replication)
                        if !name.iter().any(|byte| b"\"'".contains(byte)) =>
                    {
                        (kind, 1, end + 1)
                    }
                    _ => return self.pass_all(),
                }
            }
            Ok(Head::Foreign) | Err(_) => return self.pass_all(),
        };
        if kind == Kind::Replication || kind == Kind::Restore && !self.is_application {
            if self.due.is_empty() && self.replies.is_idle() {
                self.end = Some(if self.watch == Watch::Broken {
                    Standing::Broken("its WATCH was on another server")
                } else {
                    Standing::Foreign
                });
            }
            return 0;
        }
        // From 7.2 on, a server omits its refusal of a login while it has other replies to send.
        if matches!(kind, Kind::Auth | Kind::Hello) && !self.due.is_empty() && !self.is_urgent {
            return 0;
        }
        let takes_none = matches!(kind, Kind::Multi | Kind::Exec | Kind::Discard | Kind::Unwatch);
        if self.due_bytes > KEPT_BYTES_MAX || takes_none && argc > 1 {
            return self.pass_all();
        }
        self.is_application |= !matches!(kind, Kind::Auth | Kind::Select);
        if kind == Kind::Exec && self.watch == Watch::Broken && self.transaction.take().is_some() {
            out.to_server.extend_from_slice(DISCARD);
            self.watch = Watch::None;
            self.expect(Due::Aborted, 0);
            return end;
        }
        self.pass(Request { kind, rest: Pass::new(argc - 1), kept: Vec::new() }, end, input, now, out)
    }

    fn pass_all(&mut self) -> usize {
        self.bind();
        0
    }

    /// Passes as much of a command as `input` has. The arguments continue at `start`.
    fn pass(
        &mut self,
        mut request: Request,
        start: usize,
        input: &[u8],
        now: Duration,
        out: &mut Output,
    ) -> usize {
        let Ok(length) = request.rest.advance(input.get(start..).unwrap_or_default()) else {
            return self.pass_all();
        };
        let bytes = input.get(..start + length).unwrap_or_default();
        out.to_server.extend_from_slice(bytes);
        if request.kind.needs_arguments() {
            request.kept.extend_from_slice(bytes.get(..KEPT_BYTES_MAX - request.kept.len()).unwrap_or(bytes));
        }
        if let Some(Transaction { queued, .. }) = &mut self.transaction {
            queued.take_if(|queued| queued.len() + bytes.len() > KEPT_BYTES_MAX);
            queued.iter_mut().for_each(|queued| queued.extend_from_slice(bytes));
        }
        if request.rest.done() {
            self.finish(request, now);
        } else {
            self.request = Some(request);
        }
        bytes.len()
    }

    /// Notes a command that has passed completely.
    fn finish(&mut self, Request { kind, kept, .. }: Request, now: Duration) {
        let has_prefix = std::mem::take(&mut self.has_prefix);
        match (kind, &mut self.transaction) {
            (Kind::Plain, None) => return self.expect(Due::Plain(1), 0),
            (Kind::Multi, None) => {
                self.transaction = Some(Transaction { queued: (!has_prefix).then(Vec::new), count: 0 });
                return self.expect(Due::Transaction, 0);
            }
            (Kind::Exec | Kind::Discard, Some(_)) => {
                (self.transaction, self.watch) = (None, Watch::None);
                return self.expect(Due::Transaction, 0);
            }
            (Kind::Reset, _) => (self.transaction, self.watch) = (None, Watch::None),
            (Kind::Watch, None) if self.watch == Watch::None => self.watch = Watch::Intact,
            (Kind::Unwatch, None) => self.watch = Watch::None,
            (_, Some(transaction)) => transaction.count += 1,
            _ => {}
        }
        let (command, is_whole) = resp::words(kept.into());
        let (bytes, is_queued) = (size(&command), self.transaction.is_some());
        match meaning(kind, command, is_whole, now) {
            Meaning::Script(script) => self.expect(Due::Script(script), bytes),
            Meaning::Blocks(blocking) if !is_queued && !has_prefix => {
                self.expect(Due::Blocked(blocking), bytes)
            }
            Meaning::Plain | Meaning::Blocks(_) => self.expect(Due::Plain(1), 0),
            Meaning::Changes(change) if !is_queued => self.expect(Due::Change(change), bytes),
            Meaning::Prefix if !is_queued => {
                self.has_prefix = true;
                self.expect(Due::Plain(1), 0);
            }
            Meaning::Changes(_) | Meaning::Prefix | Meaning::Binding => self.bind(),
        }
    }
}
