//! Forwards the client's commands and records which replies to expect.

use std::time::Duration;

use segue_core::carry::{Cursor, Output, PROBE_CLIENT, Standing};

use super::{
    Due, KEPT_BYTES_MAX, RedisCarrier, Transaction, WaitMark,
    command::{Kind, Meaning, kind, meaning},
    scan::ScanHead,
    state::size,
};
use crate::resp::{self, Head, Pass};

/// Maximum length of an inline command that can be tracked. Inline commands come from health checks and interactive users.
const INLINE_BYTES_MAX: usize = 4 << 10;
/// Maximum number of bytes held back while waiting for a command's scan cursor or script digest to arrive.
const PEEK_BYTES_MAX: usize = 32 << 10;
/// Maximum argument count that a server accepts before authentication. It rejects a larger count as soon as it reads the array
/// header.
const ANONYMOUS_ARGUMENTS_MAX: i64 = 10;

/// A command that is being forwarded.
pub struct Request {
    kind: Kind,
    rest: Pass,
    /// A copy of the command's leading bytes, kept only if its arguments affect the session.
    kept: Vec<u8>,
    cursor: Option<Cursor>,
}

impl Request {
    const fn new(kind: Kind, arguments: u64) -> Self {
        Self { kind, rest: Pass::new(arguments), kept: Vec::new(), cursor: None }
    }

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

    /// Forwards client bytes to the server, skipping any that were already sent ahead.
    pub(super) fn send(&mut self, bytes: &[u8], out: &mut Output) {
        let skipped = self.sent_ahead.min(bytes.len());
        self.sent_ahead -= skipped;
        out.to_server.extend_from_slice(bytes.get(skipped..).unwrap_or_default());
        if let Some(Transaction { queued, .. }) = &mut self.transaction {
            queued.take_if(|queued| queued.len() + bytes.len() > KEPT_BYTES_MAX);
            queued.iter_mut().for_each(|queued| queued.extend_from_slice(bytes));
        }
    }

    /// Sends a command's array header before its name has arrived, if the server might reject the command based on the header
    /// alone.
    fn send_count_ahead(&mut self, input: &[u8], out: &mut Output) {
        let Some(line) = input.split_inclusive(|byte| *byte == b'\n').next() else { return };
        let count = line.strip_prefix(b"*").and_then(|line| resp::integer(line.strip_suffix(b"\r\n")?));
        if self.sent_ahead == 0 && count > Some(ANONYMOUS_ARGUMENTS_MAX) {
            out.to_server.extend_from_slice(line);
            self.sent_ahead = line.len();
        }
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

    /// Fast path: forwards a run of complete commands that don't affect the session in one copy. Returns the number of bytes
    /// consumed.
    fn pass_plain(&mut self, input: &[u8], out: &mut Output) -> usize {
        let length_of = |rest: &[u8]| {
            let Ok(Head::Command { argc, name, end }) = resp::head(rest) else { return None };
            let mut arguments = (kind(name) == Kind::Plain).then(|| Pass::new(argc - 1))?;
            let length = arguments.advance(rest.get(end..)?).ok()?;
            arguments.done().then_some(end + length)
        };
        let is_usual =
            self.transaction.is_none() && !self.is_unfinished() && self.due_bytes <= KEPT_BYTES_MAX;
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

    /// Starts processing the command at the front of `input`. Returns the number of bytes consumed.
    fn begin(&mut self, input: &[u8], now: Duration, out: &mut Output) -> usize {
        let (kind, argc, end) = match resp::head(input) {
            Ok(Head::Incomplete) => {
                self.send_count_ahead(input, out);
                return 0;
            }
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
        // Such a command has too many arguments to be valid as one that is diverted or has to follow another.
        if self.sent_ahead > 0 && matches!(kind, Kind::Replication | Kind::Wait) {
            return self.pass_all();
        }
        if kind == Kind::Replication || kind == Kind::Restore && !self.is_application && self.sent_ahead == 0
        {
            if self.due.is_empty() && self.replies.is_idle() {
                self.end = Some(Standing::Foreign);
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
        let mut request = Request::new(kind, argc - 1);
        match kind {
            Kind::Scan(of) if argc > of.cursor_index() as u64 => {
                if let Some(head) = ScanHead::read(of, input, end) {
                    request = Request::new(kind, argc - 1 - head.arguments);
                    request.cursor = Some(self.send_scan_head(&head, input, out));
                    return head.end
                        + self.pass(request, 0, input.get(head.end..).unwrap_or_default(), now, out);
                } else if is_arriving(input, of.cursor_index()) {
                    return 0;
                }
            }
            Kind::EvalSha if argc > 1 => {
                if let Some((digest, _)) = resp::split_argument(input.get(end..).unwrap_or_default()) {
                    self.memory.iter().for_each(|memory| memory.record_call(digest));
                } else if is_arriving(input, 1) {
                    return 0;
                }
            }
            Kind::Wait if self.wait_mark != WaitMark::Unneeded && self.transaction.is_some() => {
                self.end = Some(Standing::Broken("its WAIT inside MULTI would not cover its earlier writes"));
                return 0;
            }
            Kind::Wait => self.send_wait_mark(out),
            _ => {}
        }
        self.pass(request, end, input, now, out)
    }

    fn pass_all(&mut self) -> usize {
        self.bind();
        0
    }

    /// Forwards as much of a command as `input` contains. Parsing of its arguments resumes at offset `start`.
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
        self.send(bytes, out);
        if request.kind.needs_arguments() {
            request.kept.extend_from_slice(bytes.get(..KEPT_BYTES_MAX - request.kept.len()).unwrap_or(bytes));
        }
        if request.rest.done() {
            self.finish(request, now);
        } else {
            self.request = Some(request);
        }
        bytes.len()
    }

    /// Records the effect of a command that has been completely forwarded.
    fn finish(&mut self, Request { kind, kept, cursor, .. }: Request, now: Duration) {
        let has_prefix = std::mem::take(&mut self.has_prefix);
        match (kind, &mut self.transaction) {
            (Kind::Plain | Kind::EvalSha, None) => return self.expect(Due::Plain(1), 0),
            (Kind::Scan(_), None) => {
                let bytes = cursor.as_ref().map_or(0, |cursor| size(&cursor.key));
                return self.expect(cursor.map_or(Due::Plain(1), Due::Scan), bytes);
            }
            // The cursor is valid only on this server, and the mark can't be sent inside a replayed transaction.
            (Kind::Scan(_) | Kind::Wait, Some(transaction)) => transaction.queued = None,
            (Kind::Multi, None) => {
                self.transaction = Some(Transaction { queued: (!has_prefix).then(Vec::new), count: 0 });
                return self.expect(Due::Transaction, 0);
            }
            (Kind::Exec | Kind::Discard, Some(_)) => {
                (self.transaction, self.is_watching) = (None, false);
                return self.expect(Due::Transaction, 0);
            }
            (Kind::Reset, _) => (self.transaction, self.is_watching) = (None, false),
            (Kind::Watch, None) => self.is_watching = true,
            (Kind::Unwatch, None) => self.is_watching = false,
            (_, Some(transaction)) => transaction.count += 1,
            _ => {}
        }
        let (command, is_whole) = resp::words(kept.into());
        self.is_probe |= kind == Kind::Client && command.last().is_some_and(|name| name == PROBE_CLIENT);
        let bytes = size(&command);
        let is_queued = self.transaction.is_some();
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
            Meaning::Misdirected => {
                self.end = Some(Standing::Broken("it is meant to change the role of one particular server"));
            }
            Meaning::Changes(_) | Meaning::Prefix | Meaning::Binding => self.bind(),
        }
    }
}

/// Returns whether argument `index` of the first command hasn't fully arrived yet, but is close enough to the start to wait for.
fn is_arriving(input: &[u8], index: usize) -> bool {
    // An argument is complete only with its line end.
    let without_line_end = input.get(..input.len().saturating_sub(2)).unwrap_or_default();
    input.len() < PEEK_BYTES_MAX
        && matches!(resp::argument(without_line_end, index), Ok(None))
        && resp::argument(input, index).is_ok()
}
