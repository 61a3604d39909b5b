//! Streams the value of a large `SET` with options, instead of holding it once for each replica.
//!
//! The options follow the value, so what is sent first has to suit any of them. The replica's command stays incomplete until they
//! have been checked, and a replica discards an incomplete command or transaction when its link closes.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use segue_core::{Effects, FaultKind, Note, TappedMessage, tap::TappedWord};

use super::{CommandStream, REPLICA};
use crate::{
    resp::{self, Collect, Command, Head},
    rules::families::strings::{KEEPTTL, expiry_after_keepttl},
    tapped,
};

/// Size from which a value is streamed, unless `held_bytes_max` is lower.
const VALUE_BYTES_MIN: usize = 1 << 20;
/// Maximum number of arguments after the value. No valid combination of options has more.
const OPTIONS_MAX: u64 = 8;
const VALUE_AT: usize = 2;
/// The commands that [`Form::Split`] may send.
const OF_SPLIT: [&str; 7] = ["MULTI", "EXEC", "PERSIST", "EXPIRE", "PEXPIRE", "EXPIREAT", "PEXPIREAT"];
const RULE: &str = "set-streamed";

/// A `SET` of which the replica has received the beginning.
pub(super) struct LargeSet {
    form: Form,
    key: Bytes,
    /// The bytes of the value, with its line end, that have yet to arrive.
    value_left: usize,
    options: Collect,
    /// The length of the master's command up to its options.
    taken: usize,
    /// The length of the replica's command up to its options.
    sent: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    /// The replica understands every option that the master has.
    Unchanged,
    /// A transaction of `SET key value KEEPTTL`, and a command that corrects the expiry.
    Split,
}

/// The part of a large `SET` before its value.
struct Start {
    options: u64,
    key: Bytes,
    /// The offsets at which the key's length line and the value begin.
    key_at: usize,
    value_at: usize,
    value_bytes: usize,
}

impl Start {
    /// Returns `None` for any other command, and while the value's length hasn't arrived.
    fn parse(input: &[u8], held_bytes_max: usize) -> Option<Self> {
        let input = input.get(..held_bytes_max).unwrap_or(input);
        let Head::Command { argc, name, end: key_at } = resp::head(input).ok()? else { return None };
        let options = argc.checked_sub(3)?;
        if !name.eq_ignore_ascii_case(b"SET") || !(1..=OPTIONS_MAX).contains(&options) {
            return None;
        }
        let (key, rest) = resp::split_argument(input.get(key_at..)?)?;
        let (value_bytes, line_bytes) = resp::bulk_length(rest).ok()??;
        if value_bytes < VALUE_BYTES_MIN.min(held_bytes_max) {
            return None;
        }
        let value_at = input.len() - rest.len() + line_bytes;
        Some(Self { options, key: Bytes::copy_from_slice(key), key_at, value_at, value_bytes })
    }
}

impl CommandStream {
    /// Sends the beginning of the command at the front of `input`, if that is a `SET` whose value can be streamed.
    pub(super) fn begin_large_set(&self, input: &mut BytesMut, out: &mut Effects) -> Option<LargeSet> {
        let start = Start::parse(input, self.limits.held_bytes_max)?;
        let form = self.form_of_large_set()?;
        let mut original = input.split_to(start.value_at);
        let mut sent = BytesMut::new();
        if form == Form::Split {
            if !self.in_transaction {
                resp::write(&mut sent, &["MULTI"]);
            }
            sent.put_slice(b"*4\r\n$3\r\nSET\r\n");
            original.advance(start.key_at);
        }
        sent.put_slice(&original);
        out.send_slice(REPLICA, &sent);
        let value_left = start.value_bytes + 2;
        Some(LargeSet {
            form,
            key: start.key,
            value_left,
            options: Collect::of_rest(start.options),
            taken: start.value_at + value_left,
            sent: sent.len() + value_left,
        })
    }

    /// Returns a form that can be completed whatever the options are, if this link has one.
    fn form_of_large_set(&self) -> Option<Form> {
        if !self.rules.follows_only_tables() || self.map.leaves_out() || !self.names.is_kept(b"SET") {
            return None;
        }
        if self.rules.understands_every(b"SET") {
            return Some(Form::Unchanged);
        }
        // The split form is longer, so the offsets must be free to differ.
        let can_split = self.identity.own_replid.is_some()
            && KEEPTTL.has(self.rules.pair().to)
            && OF_SPLIT.iter().all(|name| self.names.is_kept(name.as_bytes()));
        can_split.then_some(Form::Split)
    }

    /// Forwards what has arrived of the command, and returns it unless it is over.
    pub(super) fn continue_large_set(
        &mut self,
        mut set: LargeSet,
        input: &mut BytesMut,
        out: &mut Effects,
    ) -> Result<Option<LargeSet>, FaultKind> {
        let part = input.split_to(set.value_left.min(input.len())).freeze();
        set.value_left -= part.len();
        out.send(REPLICA, part);
        let Some((raw, options)) = set.options.take(input, "held_bytes_max", self.limits.held_bytes_max)?
        else {
            return Ok(Some(set));
        };

        // No rule for `SET` reads the value.
        let command = [vec![Bytes::from_static(b"SET"), set.key.clone(), Bytes::new()], options].concat();
        let rewritten = self.rules.rewrite_alone(command.clone(), &self.limits);
        match set.form {
            Form::Unchanged if rewritten.rules.is_empty() => {
                self.map.passed(set.taken as u64);
                self.pass_command(raw, out);
            }
            Form::Split if rewritten.losses.is_empty() => self.finish_split(&set, &command, raw.len(), out),
            // The tables don't have this option for the master's release. A snapshot has the command's result.
            Form::Unchanged | Form::Split => self.needs_full_sync = true,
        }
        Ok(None)
    }

    fn finish_split(&mut self, set: &LargeSet, command: &Command, option_bytes: usize, out: &mut Effects) {
        const OPTION: &[u8] = b"$7\r\nKEEPTTL\r\n";
        let expiry = expiry_after_keepttl(command);
        let mut rest = BytesMut::new();
        if let Some(expiry) = &expiry {
            resp::write(&mut rest, expiry);
        }
        if !self.in_transaction {
            resp::write(&mut rest, &["EXEC"]);
        }
        if out.is_tapped() {
            out.note(Note::Tapped(Box::new(self.tapped_split(command, expiry.as_ref()))));
        }
        out.note(Note::Translated(RULE));
        out.send_slice(REPLICA, OPTION);
        self.emit_rest(set.taken + option_bytes, set.sent + OPTION.len(), &rest, out);
    }

    fn tapped_split(&self, command: &Command, expiry: Option<&Command>) -> TappedMessage {
        let without_value = |set: &Command| {
            let mut words = tapped::words(set, &self.names);
            words.splice(VALUE_AT..=VALUE_AT, [TappedWord::Omitted(1)]);
            words
        };
        let mut set = command.clone();
        set.splice(VALUE_AT + 1.., [Bytes::from_static(b"KEEPTTL")]);
        let mut sent = vec![without_value(&set)];
        sent.extend(expiry.map(|expiry| tapped::words(expiry, &self.names)));
        TappedMessage { rules: vec![RULE], original: without_value(command), sent, losses: Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streaming_begins_at_a_size_and_ends_at_a_number_of_options() {
        let is_streamed = |options: u64, bytes: usize| {
            let start = format!("*{}\r\n$3\r\nset\r\n$1\r\nk\r\n${bytes}\r\n", options + 3);
            Start::parse(start.as_bytes(), usize::MAX).is_some()
        };
        assert!(is_streamed(OPTIONS_MAX, VALUE_BYTES_MIN));
        assert!(!is_streamed(OPTIONS_MAX + 1, VALUE_BYTES_MIN));
        assert!(!is_streamed(OPTIONS_MAX, VALUE_BYTES_MIN - 1));
    }
}
