//! Handles traffic from the master (the listener): handshake replies, the snapshot and the command stream.

use bytes::{Bytes, BytesMut};
use segue_core::{Effect, Effects, FaultKind, Flow, LossPolicy, Question, Refusal};

use super::{Phase, REPLICA, RedisSession, Resume, ResumePoint, dual_channel, migrate::count_replies};
use crate::{
    command_stream::{CommandStream, Fed, ReplicationIdentity, diverges_soon},
    handshake,
    offsets::OffsetMap,
    releases::Pair,
    rules::Rules,
    snapshot::{Snapshot, hex},
};

/// Prefix of the error that a server returns until the client has authenticated.
const NO_LOGIN: &[u8] = b"-NOAUTH";

impl RedisSession {
    pub(super) fn take_from_listener(
        &mut self,
        input: &mut BytesMut,
        out: &mut Effects,
    ) -> Result<Flow, FaultKind> {
        loop {
            match &mut self.phase {
                Phase::Over => return Ok(Flow::More),
                Phase::Shadowed(_) => {
                    let sent = input.split().freeze();
                    self.observe(&sent, out);
                    out.send(REPLICA, sent);
                    if matches!(self.phase, Phase::Over) {
                        self.pass_on(out);
                    }
                    return Ok(Flow::More);
                }
                Phase::Handshake { replies_due, in_line } => {
                    count_replies(input, replies_due, in_line);
                    let replies = input.split().freeze();
                    self.note_acceptance(&replies);
                    out.send(REPLICA, replies);
                    return Ok(Flow::More);
                }
                Phase::Client(client) => {
                    client.take_replies(input, out);
                    return Ok(Flow::More);
                }
                Phase::Watched(client) => {
                    client.take_replies(input);
                    out.send(REPLICA, input.split().freeze());
                    return Ok(Flow::More);
                }
                Phase::AskedPeer => {
                    let Some(line) = self.line(input, out)? else { return self.bounded(input) };
                    self.peer_translates = Some(line == handshake::PEER_YES);
                    self.phase = Phase::Handshake { replies_due: 0, in_line: false };
                }
                Phase::Asked { .. } => {
                    let Some(line) = self.line(input, out)? else { return self.bounded(input) };
                    self.psync_reply(line, out)?;
                }
                Phase::AskedFullSync { .. } => {
                    let Some(line) = self.line(input, out)? else { return self.bounded(input) };
                    if let Phase::AskedFullSync { outdated } = std::mem::replace(&mut self.phase, Phase::Over)
                    {
                        self.full_sync_reply(line, outdated, out);
                    }
                }
                Phase::CheckingHeader { reader } => {
                    let reader = reader.clone();
                    if !self.check_header(&reader, input, out)? {
                        return self.bounded(input);
                    }
                }
                Phase::Announced { .. } => {
                    let Some(line) = self.line(input, out)? else { return self.bounded(input) };
                    self.open_snapshot(&line, out)?;
                }
                Phase::Snapshot { snapshot, pair, .. } => match snapshot.feed(input, out) {
                    Ok(true) => self.await_loading(out),
                    Ok(false) => return Ok(Flow::More),
                    // The reader has received nothing yet, so it can be told the reason.
                    Err(FaultKind::Refused(refusal)) if snapshot.is_held() => self.refuse(refusal, out)?,
                    Err(fault) => return Err(of_newer_release(fault, pair)),
                },
                Phase::AwaitsStream { .. } => {
                    // A master sends nothing here before the stream begins, so blank lines belong to the
                    // stream too.
                    if input.is_empty() {
                        return Ok(Flow::More);
                    }
                    if !self.begin_stream(out)? {
                        return Ok(Flow::Hold);
                    }
                }
                // A byte that arrives together with the mark would block the replica, which looks for the
                // mark at the very end of the bytes it has read.
                Phase::Loading(_) | Phase::Diverging(_) => return Ok(Flow::Hold),
                Phase::Streaming(stream) => match stream.feed(input, out)? {
                    Fed::Continues => return Ok(Flow::More),
                    Fed::NeedsOwnReplid => self.diverge(out),
                    Fed::NeedsFullSync => self.force_full_sync(out),
                    Fed::NeedsNames(names) => {
                        out.push(Effect::Ask(Question::CommandNames(names)));
                        self.waiting = true;
                        return Ok(Flow::Hold);
                    }
                },
            }
        }
    }

    /// Closes the link and forces a full sync when the replica reconnects.
    pub(super) fn force_full_sync(&mut self, out: &mut Effects) {
        if let Phase::Streaming(stream) = std::mem::replace(&mut self.phase, Phase::Over) {
            stream.force_full_sync(out);
        }
        out.push(Effect::Close);
    }

    /// Infers from the master's replies whether the dialer is authenticated or needs no authentication. Errors other than
    /// `-NOAUTH`, such as a wrong password, are inconclusive, and so is the reply to `RESET`.
    fn note_acceptance(&mut self, replies: &[u8]) {
        for &byte in replies {
            match byte {
                b'\n' => {
                    match &*self.reply_begin {
                        b"+OK" | b"+PONG" => self.accepted = Some(true),
                        NO_LOGIN => self.accepted = Some(false),
                        _ => {}
                    }
                    self.reply_begin.clear();
                }
                b'\r' => {}
                _ if self.reply_begin.len() < NO_LOGIN.len() => self.reply_begin.push(byte),
                _ => {}
            }
        }
    }

    /// Returns the next non-blank line, including its terminator. Blank lines are keepalives and are forwarded to the replica.
    fn line(&self, input: &mut BytesMut, out: &mut Effects) -> Result<Option<Bytes>, FaultKind> {
        loop {
            let window = input.get(..self.limits.handshake_bytes_max).unwrap_or(input);
            let Some(end) = window.iter().position(|&b| b == b'\n') else { return Ok(None) };
            let line = input.split_to(end + 1).freeze();
            if line.iter().any(|&b| b != b'\r' && b != b'\n') {
                return Ok(Some(line));
            }
            out.send(REPLICA, line);
        }
    }

    fn psync_reply(&mut self, line: Bytes, out: &mut Effects) -> Result<(), FaultKind> {
        let Phase::Asked { pair, resume } = std::mem::replace(&mut self.phase, Phase::Over) else {
            return Ok(());
        };
        let text = String::from_utf8_lossy(line.trim_ascii()).into_owned();
        let mut words = text.split(' ');
        match (words.next().unwrap_or_default(), words.next(), words.next()) {
            (error, ..) if error.starts_with('-') => {
                self.psync_failed = true;
                self.phase = Phase::Handshake { replies_due: 0, in_line: false };
                out.send(REPLICA, line);
            }
            _ if self.announced.snapshot_only => self.snapshot_reply(pair, &text, out)?,
            ("+RDBCHANNELSYNC", Some(client), None) => {
                let Ok(client) = client.parse() else { return Err(unexpected_reply(&text)) };
                self.await_snapshot(pair, Some(client), resume, out);
                out.send(REPLICA, line);
            }
            ("+DUALCHANNELSYNC", None, _) => {
                self.await_snapshot(pair, None, resume, out);
                out.send(REPLICA, line);
            }
            ("+FULLRESYNC", Some(master_replid), Some(offset)) => {
                self.dual_channel = None;
                let Ok(offset) = offset.parse() else { return Err(unexpected_reply(&text)) };
                let identity = if self.pinned_for_reader().is_some() {
                    self.reader_identity(master_replid.to_owned())
                } else {
                    self.begin_full_sync(&pair, master_replid.to_owned(), resume, out)
                };
                let id = identity.own_replid.as_deref().unwrap_or(master_replid);
                out.send(REPLICA, format!("+FULLRESYNC {id} {offset}\r\n").into());
                self.phase = Phase::Announced { pair, identity, offset };
            }
            ("+CONTINUE", id, _) => {
                let Some(resume) = resume else { return Err(unexpected_reply(&text)) };
                let map = resume.map.clone();
                let identity = self.begin_partial_sync(resume, id, out);
                let own_replid = identity.own_replid.as_deref();
                let reply = own_replid.map(|own_replid| format!("+CONTINUE {own_replid}\r\n").into());
                let mut stream = Box::new(self.stream(pair, identity, map, out));
                stream.resumed();
                self.phase = Phase::Streaming(stream);
                out.send(REPLICA, reply.unwrap_or(line));
            }
            _ => return Err(unexpected_reply(&text)),
        }
        Ok(())
    }

    /// Chooses the replication identity for a full sync. The master's replication ID is used unless the offsets are about to
    /// diverge.
    fn begin_full_sync(
        &self,
        pair: &Pair,
        master_replid: String,
        resume: Option<Resume>,
        out: &mut Effects,
    ) -> ReplicationIdentity {
        let own_replid = self.new_own_replid(pair, resume, out);
        self.new_identity(master_replid, own_replid)
    }

    pub(super) fn new_own_replid(
        &self,
        pair: &Pair,
        resume: Option<Resume>,
        out: &mut Effects,
    ) -> Option<String> {
        let diverging = resume.as_ref().is_some_and(|resume| resume.point == ResumePoint::Diverging);
        if let Some(resume) = resume {
            out.push(Effect::Forget(self.master_key(resume.master_replid)));
            if let ResumePoint::OwnReplid { id, follower } = resume.point
                && follower == self.follower()
            {
                out.push(Effect::Forget(ReplicationIdentity::own_key(id)));
            }
        }
        let has_own_replid = diverging || diverges_soon(self.rules(pair.clone()), &self.limits);
        has_own_replid.then(|| self.new_id())
    }

    pub(super) fn new_identity(
        &self,
        master_replid: String,
        own_replid: Option<String>,
    ) -> ReplicationIdentity {
        ReplicationIdentity {
            master_replid,
            follower: self.follower(),
            own_replid,
            earlier: None,
            incomplete: false,
            is_reader: false,
        }
    }

    /// Chooses the replication ID to announce for a partial resync. A replica that needs an ID separate from its master's gets a
    /// new one each time, because another replica may have received more data under the previous ID.
    fn begin_partial_sync(&self, resume: Resume, id: Option<&str>, out: &mut Effects) -> ReplicationIdentity {
        let Resume { master_replid: before, point, incomplete, .. } = resume;
        let master_replid = id.map_or_else(|| before.clone(), str::to_owned);
        let has_own_replid = point != ResumePoint::MasterReplid;
        if (has_own_replid || incomplete) && master_replid != before {
            out.push(Effect::Forget(self.master_key(before)));
        }
        let earlier = match point {
            // An ID that was announced with a snapshot on another connection belongs to this link.
            ResumePoint::OwnReplid { id, follower }
                if follower == self.follower() && self.dual_channel.is_none() =>
            {
                Some(ReplicationIdentity::own_key(id))
            }
            _ => None,
        };
        let own_replid = has_own_replid.then(|| self.new_id());
        ReplicationIdentity { earlier, incomplete, ..self.new_identity(master_replid, own_replid) }
    }

    /// Returns a new replication ID derived from the session's nonce. A single ID suffices, because a link starts at most one
    /// stream.
    pub(super) fn new_id(&self) -> String {
        hex(&self.hints.nonce)
    }

    fn open_snapshot(&mut self, line: &[u8], out: &mut Effects) -> Result<(), FaultKind> {
        let Phase::Announced { pair, identity, offset } = std::mem::replace(&mut self.phase, Phase::Over)
        else {
            return Ok(());
        };
        if line.starts_with(b"-") {
            out.send_slice(REPLICA, line);
            return Ok(());
        }
        let header = line.trim_ascii_end();
        let mut snapshot = Snapshot::new(header, &pair, self.hints.on_loss, self.limits, &self.hints.nonce)?;
        if pair.rdb.reads_original && pair.rdb.gets_everything() && !identity.is_reader {
            snapshot.keep_original();
        }
        if !identity.is_reader || self.announced.eof {
            snapshot.begin(out);
        } else if let Err(refusal) = snapshot.hold() {
            return self.refuse(refusal, out);
        }
        self.phase = Phase::Snapshot { snapshot: Box::new(snapshot), pair, identity, offset };
        Ok(())
    }

    fn await_loading(&mut self, out: &mut Effects) {
        if let Phase::Snapshot { mut snapshot, pair, mut identity, offset } =
            std::mem::replace(&mut self.phase, Phase::Over)
        {
            identity.incomplete = snapshot.left_out();
            if self.announced.snapshot_only {
                out.push(dual_channel::send_snapshot_info(&identity, offset));
                snapshot.end(out);
                return self.pass_on(out);
            }
            let map = OffsetMap::new(offset, offset, self.limits.offset_marks_max);
            let mut stream = Box::new(self.stream(pair, identity, map, out));
            stream.lost_in_snapshot(&snapshot.take_changeable(), out);
            self.phase = if snapshot.is_held() { Phase::Streaming(stream) } else { Phase::Loading(stream) };
            snapshot.end(out);
        }
    }

    fn rules(&self, pair: Pair) -> Rules {
        // Keys that were omitted matter only where any can be.
        let policy = if pair.rdb.gets_everything() { LossPolicy::Refuse } else { self.hints.on_loss };
        Rules::new(pair, policy).without(&self.without_rules)
    }

    pub(super) fn stream(
        &self,
        pair: Pair,
        identity: ReplicationIdentity,
        map: OffsetMap,
        out: &mut Effects,
    ) -> CommandStream {
        let rules = self.rules(pair);
        let mut stream = CommandStream::new(rules, self.limits, self.hints.on_loss, identity, map, out);
        if self.dual_channel.is_none() {
            stream.save_master_state(out);
        }
        stream.save_whole(out);
        stream
    }
}

/// Converts a malformed-snapshot fault to [`Refusal::NewerSnapshot`] if the master is newer than any known release.
fn of_newer_release(fault: FaultKind, pair: &Pair) -> FaultKind {
    match (fault, pair.newer_sender()) {
        (FaultKind::Malformed { what, detail }, Some(from)) => {
            FaultKind::Refused(Refusal::NewerSnapshot { from, detail: format!("{what}: {detail}") })
        }
        (fault, _) => fault,
    }
}

pub(super) fn unexpected_reply(text: &str) -> FaultKind {
    FaultKind::Malformed { what: "answer to PSYNC", detail: format!("\"{}\"", text.escape_debug()) }
}
