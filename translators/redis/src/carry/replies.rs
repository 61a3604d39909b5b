//! Forwards the server's replies and matches them to the client's commands.

use segue_core::carry::{Carrier, Output, Script, Standing};

use super::{Due, RedisCarrier, Transaction, WaitMark, own_messages};
use crate::resp;

/// Number of leading bytes of an error reply needed to identify its cause.
const ERROR_START_BYTES: usize = 48;
/// Prefixes of the errors that a demoted master returns. The error code alone isn't enough, because scripts can use the same
/// codes.
const DEMOTED: [&[u8]; 3] = [
    b"-READONLY You can't write against a read only",
    b"-READONLY Can not run script with write flag",
    b"-UNBLOCKED force unblock",
];

/// Returns the leading bytes of the next reply if it is an error, or an empty slice if it isn't. Returns `None` if more input is
/// needed.
pub fn error_start(input: &[u8]) -> Option<&[u8]> {
    if !matches!(input.first(), Some(b'-' | b'!')) {
        return Some(&[]);
    }
    input.get(..ERROR_START_BYTES).or_else(|| input.contains(&b'\n').then_some(input))
}

/// Returns whether `input` starts with an unsolicited message rather than a reply, or `None` if more input is needed.
pub fn is_message(input: &[u8], has_messages_as_arrays: bool) -> Option<bool> {
    match input.first() {
        Some(b'>') => Some(!resp::first_word(input)?.ends_with(b"subscribe")),
        Some(b'*') if has_messages_as_arrays => Some(resp::first_word(input)?.ends_with(b"message")),
        _ => Some(false),
    }
}

impl RedisCarrier {
    pub(super) fn take_replies(&mut self, input: &[u8], out: &mut Output) -> usize {
        let mut taken = self.pass_plain_replies(input, out);
        while let Some(rest) = input.get(taken..).filter(|rest| !rest.is_empty() && self.end.is_none()) {
            if self.replies.is_idle() && !self.begin_reply(rest, out) {
                break;
            }
            let length = self.replies.advance(rest);
            if !self.is_reply_hidden {
                out.to_client.extend_from_slice(rest.get(..length).unwrap_or_default());
            }
            self.is_reply_hidden &= !self.replies.is_idle();
            taken += length;
        }
        self.repeat(out);
        taken
    }

    /// Fast path: forwards a run of replies to plain commands in one copy. The last reply of the run is left for
    /// [`Self::begin_reply`].
    fn pass_plain_replies(&mut self, input: &[u8], out: &mut Output) -> usize {
        let Some((Due::Plain(count), _)) =
            self.due.front().filter(|_| self.end.is_none() && !self.state.is_subscribed())
        else {
            return 0;
        };
        let mut length = 0;
        while self.answered + 1 < *count
            && self.replies.is_idle()
            && let Some(rest @ [first, ..]) = input.get(length..)
            && !matches!(first, b'-' | b'!' | b'>')
        {
            self.answered += 1;
            length += self.replies.advance(rest);
        }
        out.to_client.extend_from_slice(input.get(..length).unwrap_or_default());
        length
    }

    /// Resends the open transaction or blocking command once the session has been restored.
    pub(super) fn repeat(&mut self, out: &mut Output) {
        if self.repeated.is_empty()
            || self.end.is_some()
            || matches!(self.due.front(), Some((Due::Own { .. }, _)))
        {
            return;
        }
        out.to_server.extend_from_slice(&std::mem::take(&mut self.repeated));
        if let Some(Transaction { count, .. }) = self.transaction {
            self.expect(Due::Own { count, refusal: Some(Due::REFUSED_SESSION) }, 0);
        }
    }

    /// Matches the reply at the front of `input` to its command. Returns false if more input is needed, or if the reply must not
    /// be forwarded because the session can't continue.
    fn begin_reply(&mut self, input: &[u8], out: &mut Output) -> bool {
        let Some(start) = error_start(input) else { return false };
        let is_error = !start.is_empty();
        match is_message(input, self.state.is_subscribed() && !self.state.is_resp3()) {
            None => return false,
            Some(true) => {
                let Some(is_own) = own_messages::is_own(input) else { return false };
                self.is_reply_hidden = is_own;
                self.events += 1;
                return true;
            }
            Some(false) => {}
        }
        if is_error && DEMOTED.iter().any(|error| start.starts_with(error)) {
            if self.is_held && self.standing() == Standing::Blocked {
                (self.is_detached, self.is_reply_hidden) = (true, true);
            } else {
                self.end = Some(Standing::Broken("its server is no longer master"));
            }
            return self.end.is_none();
        }
        if !self.check_wait_mark(is_error) {
            return false;
        }
        let replies = match self.due.front().map(|(due, _)| due) {
            Some(Due::Own { refusal: Some(why), .. }) if is_error => {
                self.end = Some(Standing::Broken(why));
                return false;
            }
            Some(Due::Own { count, .. }) => {
                self.is_reply_hidden = true;
                *count
            }
            Some(Due::Scan(used)) if input.first() == Some(&b'*') => {
                let Some(word) = resp::first_word(input) else { return false };
                self.record_scan(&used.clone(), word);
                1
            }
            Some(Due::Plain(count)) => *count,
            Some(Due::Change(change)) if !is_error => self.state.confirmations(change),
            Some(Due::Transaction) if !is_error || start.starts_with(b"-EXECABORT") => 1,
            // It is unknown whether the server is in a transaction, or what it is answering.
            Some(Due::Transaction) | None => {
                self.bind();
                return false;
            }
            Some(Due::Change(_) | Due::Script(_) | Due::Blocked(_) | Due::Scan(_)) => 1,
        };
        if let Some(transaction) = self.transaction.as_mut().filter(|_| is_error && !self.is_reply_hidden) {
            // The new master might accept what this one has refused.
            transaction.queued = None;
        }
        self.answered += 1;
        if self.answered >= replies {
            self.finish_due(is_error, start.starts_with(b"-NO"), out);
        }
        self.end.is_none()
    }

    /// Tracks the replies to a `WAIT` and to the marker command that the sidecar injected so that the `WAIT` covers earlier
    /// writes. Returns false if the marker failed but the `WAIT` succeeded, because that reply would mislead the client.
    fn check_wait_mark(&mut self, is_error: bool) -> bool {
        let is_own = |(due, _): &(Due, usize)| matches!(due, Due::Own { .. });
        let is_last_own = || match self.due.front() {
            Some((Due::Own { count, .. }, _)) => {
                self.answered + 1 == *count && !self.due.get(1).is_some_and(is_own)
            }
            _ => false,
        };
        self.wait_mark = match self.wait_mark {
            WaitMark::Sent(mark) if is_last_own() && is_error => WaitMark::Refused(mark),
            WaitMark::Sent(_) if is_last_own() => WaitMark::Unneeded,
            WaitMark::Refused(mark) if is_error => WaitMark::Needed(mark),
            WaitMark::Refused(_) => {
                self.end = Some(Standing::Broken(WaitMark::UNCOVERED));
                return false;
            }
            unchanged => unchanged,
        };
        true
    }

    fn finish_due(&mut self, is_error: bool, is_denied: bool, out: &mut Output) {
        let Some((due, bytes)) = self.due.pop_front() else { return };
        (self.answered, self.due_bytes) = (0, self.due_bytes - bytes);
        let mut is_known = true;
        match due {
            Due::Change(change) if !is_error => {
                self.events += 1;
                is_known = self.state.apply(change);
            }
            Due::Script(Script::Flushed) if is_error => {}
            // A script that fails is cached all the same.
            Due::Script(script) if !is_denied => out.scripts.push(script),
            _ => {}
        }
        if !is_known {
            self.bind();
        }
    }
}
