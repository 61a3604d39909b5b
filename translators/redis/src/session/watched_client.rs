//! Monitors a client in case it later requests a snapshot, which must be translated while links are limited (*pinned*) to one
//! release's formats.
//!
//! ```text
//! a backup tool          HELLO 3, CLIENT SETNAME backup, INFO   ->
//!                                                               <-  replies of any form
//!                        [REPLCONF …] SYNC                      ->  (see `sync`)
//! ```
//!
//! Until then, all traffic is forwarded unchanged. The request is held until all outstanding replies have arrived, so that none
//! is mistaken for its answer. A client that has sent [`COMMANDS_MAX`] commands is assumed to be an ordinary application and is
//! no longer monitored.

use bytes::BytesMut;
use segue_core::{Effects, FaultKind, Flow};

use super::{MASTER, Phase, RedisSession, sync::may_precede_sync};
use crate::resp::{self, Head, Pass, Replies};

/// Number of commands after which a client is no longer expected to request a snapshot.
pub(super) const COMMANDS_MAX: u32 = 64;

pub(super) struct WatchedClient {
    /// Number of commands that the client has sent so far.
    commands: u32,
    /// The remainder of the command currently being forwarded.
    pass: Option<Pass>,
    replies_due: u64,
    replies: Replies,
}

impl WatchedClient {
    /// Counts the complete replies in the server's output, and subtracts them from the number of replies still expected.
    pub(super) fn take_replies(&mut self, replies: &[u8]) {
        self.replies_due = self.replies_due.saturating_sub(self.replies.count(replies));
    }
}

impl RedisSession {
    /// Forwards a client's traffic unchanged. If links are limited to one release's formats, the client is first monitored for
    /// snapshot requests, which would need translation.
    pub(super) fn pass_client(&mut self, out: &mut Effects) {
        let (replies_due, in_line) = match &self.phase {
            Phase::Handshake { replies_due, in_line } => (*replies_due, *in_line),
            Phase::Client(client) => client.replies_due(),
            _ => return self.pass_on(out),
        };
        if self.pinned_for_reader().is_none() {
            return self.pass_on(out);
        }
        let replies = if in_line { Replies::in_line() } else { Replies::default() };
        self.phase =
            Phase::Watched(Box::new(WatchedClient { commands: 0, pass: None, replies_due, replies }));
    }

    /// Forwards a monitored client's commands. Returns `None` once the client is no longer being monitored.
    pub(super) fn take_from_watched(
        &mut self,
        input: &mut BytesMut,
        out: &mut Effects,
    ) -> Result<Option<Flow>, FaultKind> {
        loop {
            let is_inline_request = self.may_be_inline_request(input);
            let Phase::Watched(client) = &mut self.phase else { return Ok(None) };
            if let Some(pass) = &mut client.pass {
                let passed = pass.advance(input)?;
                out.send(MASTER, input.split_to(passed).freeze());
                if !pass.done() {
                    return Ok(Some(Flow::More));
                }
                client.pass = None;
            }
            let is_request = match resp::head(input)? {
                Head::Incomplete => return self.bounded(input).map(Some),
                Head::Blank(len) => {
                    out.send(MASTER, input.split_to(len).freeze());
                    continue;
                }
                Head::Foreign => is_inline_request,
                Head::Command { name, .. } if may_precede_sync(name) => true,
                Head::Command { argc, end, .. } if client.commands < COMMANDS_MAX => {
                    client.commands += 1;
                    client.replies_due += 1;
                    client.pass = Some(Pass::new(argc.saturating_sub(1)));
                    out.send(MASTER, input.split_to(end).freeze());
                    continue;
                }
                Head::Command { .. } => false,
            };
            if !is_request {
                self.pass_on(out);
            } else if client.replies_due > 0 {
                return Ok(Some(Flow::Hold));
            } else {
                self.phase = Phase::Handshake { replies_due: 0, in_line: false };
            }
            return Ok(None);
        }
    }
}
