//! Handles *readers* (tools other than servers that fetch a master's data) and `SYNC`, which requests a snapshot without a
//! replication ID or offset.
//!
//! ```text
//! redis-cli --rdb, --replica     [any commands]                 ->  (see `watched_client`)
//!                                [REPLCONF capa eof]            ->
//!                                SYNC                           ->
//!                                                               <-  $<len> or $EOF:<mark>, the snapshot
//!                                                               <-  the command stream
//! tools that copy the data       [REPLCONF listening-port n]    ->
//!                                [REPLCONF capa eof]            ->
//!                                PSYNC ? -1                     ->
//!                                                               <-  +FULLRESYNC id offset, then as above
//! ```
//!
//! A reader announces no release, so it gets the format of the release that the links are pinned to. Without a pin, its traffic
//! is forwarded unchanged, as on a direct link. It is assumed to support all of its master's modules, and no state is saved for
//! it.
//!
//! A tool may announce a port on which no server is listening, which looks just like an unreachable replica. A real replica
//! announces its capabilities the way every server does, however, so it is never mistaken for a tool.
//!
//! A replica falls back to `SYNC` if the master rejects its `PSYNC`, for example because of a missing ACL permission. On a
//! rewritten link, Segue refuses that `SYNC` before the replica flushes its data. The command stream would have to wait until the
//! snapshot is loaded, but after `SYNC`, releases up to 6.0 never report that, and newer ones report no offset.

use bytes::{Bytes, BytesMut};
use segue_core::{Effects, Mode, Refusal, Release};

use super::{MASTER, Phase, RedisSession};
use crate::{
    command_stream::ReplicationIdentity,
    handshake::{self, Announced, CommandKind},
    releases::Pair,
    resp::Command,
    words::{self, AfterQuote},
};

impl RedisSession {
    /// Returns the release that an operator or an upgrade has pinned the link to, if the dialer is a tool. Returns `None` for a
    /// replica or an unpinned link.
    pub(super) fn pinned_for_reader(&self) -> Option<&Release> {
        match &self.hints.mode {
            Mode::Pin(release) | Mode::Upgrade(release) => (!self.is_replica()).then_some(release),
            Mode::Auto | Mode::Off | Mode::Shadow(_) => None,
        }
    }

    fn is_replica(&self) -> bool {
        self.announced.snapshot_only || self.announced.listening_port.is_some() && self.may_be_store()
    }

    /// Returns whether the dialer may be a real server rather than a tool. An announced listening port doesn't count as evidence,
    /// because tools announce one too.
    fn may_be_store(&self) -> bool {
        let Announced { is_store, version, .. } = &self.announced;
        *is_store
            || version.is_some()
            || self.ends.as_ref().is_none_or(|(dialer, _)| dialer.release.is_some())
    }

    /// Returns whether the dialer is a tool, rather than a replica, that receives the master's data unchanged.
    pub(super) fn is_plain_reader(&self) -> bool {
        matches!(self.hints.mode, Mode::Auto | Mode::Shadow(_))
            && !self.announced.is_store
            && !self.may_be_replica()
    }

    /// Returns whether a `SYNC` on this connection could come from a real replica.
    fn may_be_replica(&self) -> bool {
        self.is_replica() || self.psync_failed
    }

    /// Returns the reason to give for refusing `SYNC` on a rewritten link.
    pub(super) fn refusal_of_sync(&self) -> Refusal {
        if self.may_be_replica() {
            Refusal::MissingPsync
        } else {
            Refusal::MissingCapability { capability: "psync2" }
        }
    }

    /// Returns whether the input could be an inline command that the session must see: a step of a replica's handshake, or a
    /// request for data that may need translation.
    pub(super) fn may_be_inline_request(&self, input: &[u8]) -> bool {
        let is_translated = self.may_be_replica() || self.pinned_for_reader().is_some();
        begins_with_any(&STEPS, input) || is_translated && begins_with_any(&REQUESTS, input)
    }

    /// Forwards a tool's `SYNC` to the master and prepares to rewrite the snapshot.
    pub(super) fn begin_reader(&mut self, pair: Pair, raw: Bytes, out: &mut Effects) {
        out.send(MASTER, raw);
        // With an ID of its own, the reader can get commands that are longer than the master's.
        self.phase = Phase::Announced { pair, identity: self.reader_identity(String::new()), offset: 0 };
    }

    pub(super) fn reader_identity(&self, master_replid: String) -> ReplicationIdentity {
        let identity = self.new_identity(master_replid, Some(self.new_id()));
        ReplicationIdentity { is_reader: true, ..identity }
    }
}

/// Returns whether this command requests a snapshot or is part of the handshake that precedes such a request.
pub(super) fn may_precede_sync(name: &[u8]) -> bool {
    matches!(handshake::kind(name), CommandKind::Replconf | CommandKind::Psync | CommandKind::Sync)
}

const REQUESTS: [&[u8]; 2] = [b"SYNC", b"PSYNC"];
const STEPS: [&[u8]; 3] = [b"PING", b"AUTH", b"REPLCONF"];

/// Returns whether the first word is one of these commands, or an incomplete prefix of one.
fn begins_with_any(commands: &[&[u8]], input: &[u8]) -> bool {
    let input = input.trim_ascii_start();
    let word = input.split(u8::is_ascii_whitespace).next().unwrap_or_default();
    commands.iter().any(|request| {
        let begin = if word.len() == input.len() { request.get(..word.len()) } else { Some(*request) };
        begin.is_some_and(|begin| begin.eq_ignore_ascii_case(word))
    })
}

/// Removes and returns the inline command at the front of `input`, once its line is complete.
pub(super) fn take_inline(input: &mut BytesMut) -> Option<(Bytes, Command)> {
    let end = input.iter().position(|&byte| byte == b'\n')?;
    let raw = input.split_to(end + 1).freeze();
    // The server rejects a line with unbalanced quotes itself.
    let words = words::split(&raw, AfterQuote::WordContinues).unwrap_or_default();
    let command = words.into_iter().map(Bytes::from).collect();
    Some((raw, command))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_inline_request_is_recognized_from_its_first_byte() {
        for input in ["S", "sy", "SYNC", "SYNC\r\n", " sync \n", "P", "psync ? -1\r\n"] {
            assert!(begins_with_any(&REQUESTS, input.as_bytes()), "{input}");
        }
        for input in ["SET k v\r\n", "SYNCH", "SY\r\n", "PING\r\n", "\x16\x03\x01"] {
            assert!(!begins_with_any(&REQUESTS, input.as_bytes()), "{input}");
        }
    }
}
