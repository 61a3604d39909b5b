//! Passes the server's replies on, and matches them with the commands.

use segue_core::carry::{Carrier, Output, Script, Standing};

use super::{Due, RedisCarrier, Transaction};
use crate::resp;

/// Bytes of an error that tell its cause.
const ERROR_START_BYTES: usize = 20;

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

    /// Passes the replies at the front that need no attention, in one step. The last one of a run is left for [`Self::begin_reply`].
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

    /// Sends the open transaction or the blocking command again, once the session is restored.
    pub(super) fn repeat(&mut self, out: &mut Output) {
        if self.repeated.is_empty()
            || self.end.is_some()
            || matches!(self.due.front(), Some((Due::Own { .. }, _)))
        {
            return;
        }
        out.to_server.extend_from_slice(&std::mem::take(&mut self.repeated));
        if let Some(Transaction { count, .. }) = self.transaction {
            self.expect(Due::Own { count, must_succeed: true }, 0);
        }
    }

    /// Accounts for the reply at the front of `input`. Returns false if it must not be consumed, or not yet.
    fn begin_reply(&mut self, input: &[u8], out: &mut Output) -> bool {
        let start = input.get(..ERROR_START_BYTES).unwrap_or(input);
        let is_error = matches!(start.first(), Some(b'-' | b'!'));
        if is_error && start.len() < ERROR_START_BYTES && !start.contains(&b'\n') {
            return false;
        }
        match self.is_message(input) {
            None => return false,
            Some(true) => return true,
            Some(false) => {}
        }
        if is_error && (start.starts_with(b"-READONLY ") || start.starts_with(b"-UNBLOCKED force")) {
            if self.is_held && self.standing() == Standing::Blocked {
                self.detach();
                self.is_reply_hidden = true;
            } else {
                self.end = Some(Standing::Broken("its server is no longer master"));
            }
            return self.end.is_none();
        }
        let replies = match self.due.front().map(|(due, _)| due) {
            Some(Due::Own { must_succeed: true, .. } | Due::Aborted) if is_error => {
                self.end = Some(Standing::Broken("the new master has refused a part of its session"));
                return false;
            }
            Some(Due::Own { count, .. }) => {
                self.is_reply_hidden = true;
                *count
            }
            Some(Due::Aborted) => {
                out.to_client.extend_from_slice(if self.state.is_resp3() { b"_\r\n" } else { b"*-1\r\n" });
                self.is_reply_hidden = true;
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
            Some(Due::Change(_) | Due::Script(_) | Due::Blocked(_)) => 1,
        };
        if let Some(transaction) = self.transaction.as_mut().filter(|_| is_error) {
            // The new master might accept what this one has refused.
            transaction.queued = None;
        }
        self.answered += 1;
        if self.answered >= replies {
            self.finish_due(is_error, start.starts_with(b"-NO"), out);
        }
        self.end.is_none()
    }

    fn finish_due(&mut self, is_error: bool, is_denied: bool, out: &mut Output) {
        let Some((due, bytes)) = self.due.pop_front() else { return };
        (self.answered, self.due_bytes) = (0, self.due_bytes - bytes);
        let mut is_known = true;
        match due {
            Due::Change(change) if !is_error => is_known = self.state.apply(change),
            Due::Script(Script::Flushed) if is_error => {}
            // A script that fails is cached all the same.
            Due::Script(script) if !is_denied => out.scripts.push(script),
            _ => {}
        }
        if !is_known {
            self.bind();
        }
    }

    /// Returns whether the server sends this by itself, and not as a reply. Returns `None` if that takes more bytes.
    fn is_message(&self, input: &[u8]) -> Option<bool> {
        let is_push = input.first() == Some(&b'>');
        let is_subscribers =
            || input.first() == Some(&b'*') && self.state.is_subscribed() && !self.state.is_resp3();
        if !is_push && !is_subscribers() {
            return Some(false);
        }
        let word = resp::first_word(input)?;
        Some(if is_push { !word.ends_with(b"subscribe") } else { word.ends_with(b"message") })
    }
}
