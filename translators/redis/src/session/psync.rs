//! Handles `PSYNC` by forwarding, rewriting or refusing it, or by leaving the link to another sidecar.

use bytes::Bytes;
use segue_core::{
    Effect, Effects, FaultKind, Hints, LossPolicy, Mode, Note, Refusal, Shadowed, StreamKey, Verdict,
};

use super::{MASTER, Phase, REPLICA, RedisSession, Resume, ResumePoint, shadow::Shadow};
use crate::{
    command_stream::ReplicationIdentity,
    handshake::{self, Decision, Psync},
    offsets::OffsetMap,
    releases::Pair,
    resp::Command,
    resume_state::{OwnStream, Position, ResumeState},
};

impl RedisSession {
    /// Decides how to handle the link when the dialer sends `SYNC` or `PSYNC`. Returns false if another sidecar or the master
    /// must be queried first.
    pub(super) fn begin(
        &mut self,
        raw: Bytes,
        command: Command,
        psync: Option<Psync>,
        out: &mut Effects,
    ) -> Result<bool, FaultKind> {
        let Some(Decision { verdict, target, pair }) = self.decision() else { return Ok(true) };
        // A sidecar at the master's end may have no pin, and would let a reader's snapshot pass.
        if self.hints.near == REPLICA && verdict != Verdict::Same && self.pinned_for_reader().is_none() {
            match self.peer_translates {
                None => {
                    out.send_slice(MASTER, handshake::PEER_QUESTION);
                    self.pending = Some((raw, command));
                    self.phase = Phase::AskedPeer;
                    return Ok(false);
                }
                Some(true) => {
                    out.note(Note::Decided { verdict: Verdict::Same, target });
                    self.leave_to_peer(raw, psync, out);
                    return Ok(true);
                }
                Some(false) => {}
            }
        }
        // Asked before the decision is reported: a link that is refused here has cost the master nothing.
        if let Some(pair) = &pair
            && !self.may_retry(pair, (&raw, &command), out)?
        {
            return Ok(false);
        }
        out.note(Note::Decided { verdict: verdict.clone(), target });
        if self.is_plain_reader() {
            out.note(Note::PlainReader);
        }
        match (verdict, pair) {
            (Verdict::Refuse(refusal), _) => self.refuse(refusal, out)?,
            (_, Some(pair)) => self.begin_rewrite(pair, raw, psync, out)?,
            (_, None) => self.begin_same(raw, psync, out)?,
        }
        Ok(true)
    }

    /// Leaves translation to the master's sidecar, which doesn't know about any replication IDs that this sidecar created.
    fn leave_to_peer(&mut self, raw: Bytes, psync: Option<Psync>, out: &mut Effects) {
        let (replica, _) = self.saved.take().unwrap_or_default();
        self.ask_unrewritten(raw, psync, replica, out);
    }

    fn begin_same(&mut self, raw: Bytes, psync: Option<Psync>, out: &mut Effects) -> Result<(), FaultKind> {
        let saved = self.saved.take().unwrap_or_default();
        if psync.as_ref().is_some_and(|psync| psync.failover) && is_shifted(&saved) {
            return self.refuse(Refusal::ShiftedOffsets, out);
        }
        let (replica, _) = saved;
        self.ask_unrewritten(raw, psync, replica, out);
        Ok(())
    }

    /// Forwards the sync request on a link that isn't rewritten. Without an offset map, only offsets in the master's own stream
    /// can be resumed, so any other request becomes a full sync. A replica with missing content also gets a full sync, since it
    /// can now receive everything.
    fn ask_unrewritten(
        &mut self,
        raw: Bytes,
        psync: Option<Psync>,
        replica: Option<ResumeState>,
        out: &mut Effects,
    ) {
        let Some(ResumeState { position, incomplete }) = replica else {
            out.send(MASTER, raw);
            return self.pass_unrewritten(b"", out);
        };
        let stream = psync.and_then(|psync| psync.resume).map(|(stream, _)| stream);
        let outdated = match (stream, &position) {
            (None, _) => Vec::new(),
            // The full sync gives the replica the master's replication ID.
            (Some(stream), Position::OwnReplid(own_stream)) => {
                vec![ReplicationIdentity::own_key(stream), self.master_key(own_stream.master_replid.clone())]
            }
            (Some(stream), _) => vec![self.master_key(stream)],
        };
        // With the translation off, bytes pass unchanged, so a full sync would not bring the missing content.
        let lacks = incomplete && self.hints.mode != Mode::Off;
        if lacks || matches!(position, Position::OwnReplid(_) | Position::Unknown) {
            out.send(MASTER, Psync::write_full());
            self.phase = Phase::AskedFullSync { outdated };
            return;
        }
        out.send(MASTER, raw);
        if !incomplete {
            outdated.into_iter().for_each(|key| out.push(Effect::Forget(key)));
        }
        self.pass_unrewritten(b"", out);
    }

    /// Handles the master's reply to a full sync that Segue requested on the replica's behalf. The saved states remain valid
    /// until a successful reply is forwarded to the replica.
    pub(super) fn full_sync_reply(&mut self, line: Bytes, outdated: Vec<StreamKey>, out: &mut Effects) {
        let is_error = line.starts_with(b"-");
        if !is_error {
            outdated.into_iter().for_each(|key| out.push(Effect::Forget(key)));
        }
        out.send_slice(REPLICA, &line);
        if is_error {
            self.phase = Phase::Handshake { replies_due: 0, in_line: false };
        } else {
            self.pass_unrewritten(&line, out);
        }
    }

    fn begin_rewrite(
        &mut self,
        pair: Pair,
        raw: Bytes,
        psync: Option<Psync>,
        out: &mut Effects,
    ) -> Result<(), FaultKind> {
        if let Some(refusal) = self.refuse_early.take() {
            return self.refuse(refusal, out);
        }
        if self.announced.snapshot_only {
            return self.begin_snapshot_only(pair, raw, out);
        }
        let Some(psync) = psync else {
            if self.pinned_for_reader().is_some() {
                self.begin_reader(pair, raw, out);
                return Ok(());
            }
            return self.refuse(self.refusal_of_sync(), out);
        };
        if self.pinned_for_reader().is_some() {
            out.send(MASTER, Psync::write_full());
            self.phase = Phase::Asked { pair, resume: None };
            return Ok(());
        }
        if !self.announced.eof {
            return self.refuse(Refusal::MissingCapability { capability: "eof" }, out);
        }
        let saved = self.saved.take().unwrap_or_default();
        // A master that hands over continues in its own stream, which requires that the offsets never
        // differed.
        if psync.failover && is_shifted(&saved) {
            return self.refuse(Refusal::ShiftedOffsets, out);
        }
        let (replica, _) = saved;
        let asks_full_sync = self.needs_full_sync && !psync.failover;
        let resume = psync.resume.filter(|_| !asks_full_sync);
        let resume = resume.and_then(|(stream, offset)| self.resume(stream, offset, replica));
        // What follows must still be omitted, which needs the same policy and a replica that still lacks the
        // database.
        let leaves_out =
            pair.rdb.configuration.databases.is_some() && self.hints.on_loss == LossPolicy::Degrade;
        let resume = resume.filter(|resume| leaves_out || !resume.map.leaves_out());
        // An upgraded replica can have what was omitted for its old release.
        let is_completed = pair.rdb.gets_everything() && self.dual_channel.is_none();
        let resume = resume.filter(|resume| !(is_completed && resume.incomplete));
        out.send(
            MASTER,
            resume.as_ref().map_or_else(Psync::write_full, |resume| {
                Psync::write(&resume.master_replid, resume.map.master(), psync.failover)
            }),
        );
        self.phase = Phase::Asked { pair, resume };
        Ok(())
    }

    /// Returns the resume point for a replica that has received `stream` up to `offset`, or `None` if a partial resync isn't
    /// known to be safe.
    fn resume(&self, stream: String, offset: u64, saved: Option<ResumeState>) -> Option<Resume> {
        // During a sync on two connections, all other saved state is older than the snapshot.
        let dual_channel = self.dual_channel.is_some();
        let saved = saved.filter(|saved| !dual_channel || matches!(saved.position, Position::OwnReplid(_)));
        // A replica that follows by the master's ID has never had an offset different from the master's.
        let incomplete = dual_channel && self.hints.on_loss == LossPolicy::Degrade;
        let ResumeState { position, incomplete } =
            saved.unwrap_or(ResumeState { position: Position::MasterReplid, incomplete });
        // Under the policy `refuse`, a replica with missing content needs a full sync, which is refused if
        // the content still can't be represented.
        if incomplete && self.hints.on_loss == LossPolicy::Refuse {
            return None;
        }
        let same = || OffsetMap::new(offset, offset, self.limits.offset_marks_max);
        let (master_replid, map, point) = match position {
            Position::MasterReplid => (stream, same(), ResumePoint::MasterReplid),
            Position::Forked => (stream, same(), ResumePoint::Diverging),
            Position::OwnReplid(OwnStream { master_replid, follower, map }) => {
                (master_replid, map.resume(offset)?, ResumePoint::OwnReplid { id: stream, follower })
            }
            Position::Unknown => return None,
        };
        Some(Resume { master_replid, map, point, incomplete })
    }

    /// Refuses the link. A replica that gets `-NOMASTERLINK` logs the line, keeps its data and retries later.
    pub(super) fn refuse(&mut self, refusal: Refusal, out: &mut Effects) -> Result<(), FaultKind> {
        let line = format!("-NOMASTERLINK Segue refuses this link: {refusal}").replace(['\r', '\n'], " ");
        out.send_slice(REPLICA, line.as_bytes());
        out.send_slice(REPLICA, b"\r\n");
        Err(FaultKind::Refused(refusal))
    }

    /// Forwards all further traffic unchanged, shadowing it if configured. `reply` is any reply that the master has already sent.
    fn pass_unrewritten(&mut self, reply: &[u8], out: &mut Effects) {
        if let Some(reader) = self.reader_to_protect() {
            self.phase = Phase::CheckingHeader { reader };
            return;
        }
        match self.shadow_pair(out) {
            Some(pair) => {
                self.phase = Phase::Shadowed(Box::new(Shadow::new(pair, self.limits)));
                self.observe(reply, out);
                if matches!(self.phase, Phase::Over) {
                    self.pass_on(out);
                }
            }
            None => self.pass_on(out),
        }
    }

    /// Returns the release pair for shadow translation, if the operator has enabled it and it would change anything.
    fn shadow_pair(&self, out: &mut Effects) -> Option<Pair> {
        let Mode::Shadow(release) = &self.hints.mode else { return None };
        if self.decision()?.verdict != Verdict::Same {
            return None;
        }
        let hints = Hints { mode: Mode::Pin(release.clone()), ..self.hints.clone() };
        let Decision { verdict, pair, .. } = self.decision_with(&hints)?;
        if let Verdict::Refuse(refusal) = verdict {
            out.note(Note::Shadowed(Shadowed::Ended(FaultKind::Refused(refusal))));
        }
        pair
    }

    /// Feeds the master's output to the shadow (dry-run) translation. If that fails, the session stops inspecting the link.
    pub(super) fn observe(&mut self, sent: &[u8], out: &mut Effects) {
        if let Phase::Shadowed(shadow) = &mut self.phase
            && let Err(fault) = shadow.observe(sent, out)
        {
            out.note(Note::Shadowed(Shadowed::Ended(fault)));
            self.phase = Phase::Over;
        }
    }

    pub(super) fn pass_on(&mut self, out: &mut Effects) {
        self.phase = Phase::Over;
        out.push(Effect::Splice);
    }
}

/// Returns whether the saved resume states indicate that the master's and the replica's offsets may differ.
fn is_shifted((replica, master): &(Option<ResumeState>, Option<ResumeState>)) -> bool {
    [replica, master].into_iter().flatten().any(ResumeState::is_shifted)
}
