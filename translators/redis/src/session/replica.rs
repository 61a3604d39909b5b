//! Handles traffic from the replica (the dialer): the handshake, then acknowledgements.

use bytes::{Bytes, BytesMut};
use segue_core::{Effect, Effects, FaultKind, Flow, Note, Question, Verdict};

use super::{
    MASTER, Phase, REPLICA, RedisSession,
    sync::{may_precede_sync, take_inline},
};
use crate::{
    handshake::{self, Announced, CommandKind, Decision, Psync},
    resp::{self, Command, Head},
};

/// The error that a master returns when an unauthenticated dialer requests a sync.
const NOT_LOGGED_IN: &[u8] = b"-NOAUTH Authentication required.\r\n";

impl RedisSession {
    pub(super) fn take_from_dialer(
        &mut self,
        input: &mut BytesMut,
        out: &mut Effects,
    ) -> Result<Flow, FaultKind> {
        loop {
            match self.phase {
                Phase::Over => return Ok(Flow::More),
                Phase::Shadowed(_) | Phase::CheckingHeader { .. } => {
                    out.send(MASTER, input.split().freeze());
                    return Ok(Flow::More);
                }
                Phase::AskedPeer => return Ok(Flow::Hold),
                Phase::Client(_) => return self.take_from_client(input, out),
                Phase::Watched(_) => match self.take_from_watched(input, out)? {
                    Some(flow) => return Ok(flow),
                    None => continue,
                },
                _ => {}
            }
            if let Some((raw, command)) = self.pending.take() {
                if !self.dialer_command(raw, command, out)? {
                    return Ok(Flow::Hold);
                }
                continue;
            }
            match resp::head(input)? {
                Head::Incomplete => return self.bounded(input),
                Head::Blank(len) => out.send(MASTER, input.split_to(len).freeze()),
                Head::Foreign if self.may_be_inline_request(input) => {
                    self.pending = take_inline(input);
                    if self.pending.is_none() {
                        return self.bounded(input);
                    }
                }
                Head::Foreign if !matches!(self.phase, Phase::Handshake { .. }) => {
                    return Err(not_an_acknowledgement(input.get(..1).unwrap_or_default()));
                }
                Head::Foreign => self.pass_on(out),
                Head::Command { name, .. } if self.is_client(name) => {
                    if !self.begin_client(name) {
                        self.pass_client(out);
                    }
                }
                Head::Command { .. } => {
                    let max = self.limits.handshake_bytes_max;
                    self.pending = self.collect.take(input, "handshake_bytes_max", max)?;
                    if self.pending.is_none() {
                        return Ok(Flow::More);
                    }
                }
            }
        }
    }

    fn is_client(&self, name: &[u8]) -> bool {
        matches!(self.phase, Phase::Handshake { .. })
            && handshake::kind(name) == CommandKind::Client
            && !(self.pinned_for_reader().is_some() && may_precede_sync(name))
    }

    /// Handles a command from the dialer. Returns false if the session must wait; a command that still needs processing is kept
    /// in `pending`.
    fn dialer_command(&mut self, raw: Bytes, command: Command, out: &mut Effects) -> Result<bool, FaultKind> {
        if matches!(self.phase, Phase::AwaitsStream { .. }) && !self.begin_stream(out)? {
            self.pending = Some((raw, command));
            return Ok(false);
        }
        let Phase::Handshake { replies_due, .. } = &mut self.phase else {
            self.acknowledgement(&command, out)?;
            return Ok(!self.waiting);
        };
        let name = command.first().cloned().unwrap_or_default();
        match handshake::kind(&name) {
            CommandKind::Client | CommandKind::Step => {
                *replies_due += 1;
                out.send(MASTER, raw);
                if name.eq_ignore_ascii_case(b"AUTH") {
                    self.auth = Some(command);
                }
            }
            CommandKind::Replconf if self.hints.near == MASTER && handshake::is_peer_question(&command) => {
                if *replies_due > 0 || self.ends.is_none() {
                    let ask = *replies_due == 0;
                    self.pending = Some((raw, command));
                    if ask {
                        self.ask_ends(out);
                    }
                    return Ok(false);
                }
                let translates = self.decision().is_some_and(|decision| decision.verdict != Verdict::Same);
                out.send_slice(REPLICA, if translates { handshake::PEER_YES } else { handshake::PEER_NO });
            }
            CommandKind::Replconf => {
                if handshake::needs_decision(&command) && self.ends.is_none() && self.accepted != Some(false)
                {
                    self.announced.learn(&command);
                    self.pending = Some((raw, command));
                    self.ask_ends(out);
                    return Ok(false);
                }
                *replies_due += 1;
                self.announced.learn(&command);
                if let Some(release) = self.announced.release() {
                    out.note(Note::Learned(REPLICA, release));
                }
                let second = self.hints.second_connection;
                let rewritten = match self.decision() {
                    Some(Decision { verdict: Verdict::Same, .. }) => None,
                    decision => {
                        let pair = decision.and_then(|decision| decision.pair);
                        handshake::for_rewriting(&command, pair.as_ref(), second)
                    }
                };
                out.send(MASTER, rewritten.unwrap_or(raw));
            }
            CommandKind::Psync | CommandKind::Sync if *replies_due > 0 => {
                self.pending = Some((raw, command));
                return Ok(false);
            }
            CommandKind::Psync | CommandKind::Sync if self.accepted == Some(false) => {
                out.send_slice(REPLICA, NOT_LOGGED_IN);
            }
            CommandKind::Psync | CommandKind::Sync if self.ends.is_none() => {
                self.pending = Some((raw, command));
                self.ask_ends(out);
                return Ok(false);
            }
            CommandKind::Sync => return self.begin(raw, command, None, out),
            CommandKind::Psync => {
                let psync = Psync::parse(&command);
                if let Some((stream, _)) = psync.resume.as_ref().filter(|_| self.saved.is_none()) {
                    out.push(Effect::Ask(Question::Stream(stream.clone())));
                    self.waiting = true;
                    self.pending = Some((raw, command));
                    return Ok(false);
                }
                return self.begin(raw, command, Some(psync), out);
            }
        }
        Ok(true)
    }

    fn ask_ends(&mut self, out: &mut Effects) {
        let Announced { listening_port, address, .. } = &self.announced;
        out.push(Effect::Ask(Question::Ends {
            listening_port: *listening_port,
            address: address.clone(),
            is_accepted: self.accepted == Some(true),
            joins: self.announced.joins(),
        }));
        self.waiting = true;
    }

    /// Handles `REPLCONF ACK offset [FACK offset]`, converting both offsets from the replica's to the master's.
    fn acknowledgement(&mut self, command: &Command, out: &mut Effects) -> Result<(), FaultKind> {
        let is_ack = command.first().is_some_and(|name| name.eq_ignore_ascii_case(b"REPLCONF"))
            && command.get(1).is_some_and(|word| word.eq_ignore_ascii_case(b"ACK"));
        if !is_ack {
            // The arguments may be a password or a value.
            let name = command.first().and_then(|name| name.get(..name.len().min(NAME_BYTES_SHOWN_MAX)));
            return Err(not_an_acknowledgement(name.unwrap_or_default()));
        }
        if let Phase::Loading(_) = &self.phase
            && let Phase::Loading(stream) = std::mem::replace(&mut self.phase, Phase::Over)
        {
            self.phase = Phase::Streaming(stream);
        }
        // A replica has nothing to acknowledge before its snapshot is complete.
        let (Phase::Streaming(stream) | Phase::Diverging(stream)) = &mut self.phase else { return Ok(()) };
        let offset = |at: usize| {
            let text = command.get(at)?;
            u64::try_from(resp::integer(text)?).ok()
        };
        let Some(replica) = offset(2) else {
            return Err(FaultKind::Malformed {
                what: "acknowledgement",
                detail: "it has no offset".to_owned(),
            });
        };
        let mut mapped = vec!["REPLCONF".to_owned(), "ACK".to_owned()];
        let durable = offset(4).map(|durable| stream.map().floor(durable).to_string());
        mapped.push(stream.acknowledge(replica, out).to_string());
        mapped.extend(durable.into_iter().flat_map(|durable| ["FACK".to_owned(), durable]));
        resp::write(out.buffer(MASTER), &mapped);
        self.track_snapshot(replica, out);
        Ok(())
    }
}

/// Maximum number of bytes of a command name included in an error message.
const NAME_BYTES_SHOWN_MAX: usize = 32;

fn not_an_acknowledgement(sent: &[u8]) -> FaultKind {
    FaultKind::Malformed {
        what: "command of the replica",
        detail: format!("\"{}\" where REPLCONF ACK was expected", sent.escape_ascii()),
    }
}
