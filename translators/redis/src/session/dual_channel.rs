//! Translates a dual-channel sync, in which the snapshot is sent on a second connection while the command stream is already
//! flowing on the first.
//!
//! ```text
//! Redis 8 (`capa rdb-channel-repl`)
//! first    PSYNC id offset                              ->
//!                                                       <-  +RDBCHANNELSYNC client
//! second   REPLCONF … main-ch-client-id client, PSYNC   ->
//!                                                       <-  +FULLRESYNC id offset, the snapshot
//! first                                                 <-  the command stream from there on
//!
//! Valkey 8 (`capa dual-channel`)
//! first    PSYNC id offset                              ->
//!                                                       <-  +DUALCHANNELSYNC
//! second   REPLCONF … rdb-channel 1, SYNC               ->
//!                                                       <-  $ENDOFF:offset id db client, the snapshot
//! first    REPLCONF set-rdb-client-id client            ->
//!          PSYNC id offset                              ->
//!                                                       <-  +CONTINUE id, the command stream from there on
//! ```
//!
//! The first connection's session chooses the replication ID that the replica will use. The second session announces that ID to
//! the replica, and reports the master's ID and the snapshot's offset back to the first. No pause is needed after the EOF mark,
//! because nothing follows it on that connection.
//!
//! Losses are known only at the end of the snapshot, by which time the command stream is already flowing. Until then, the replica
//! is assumed to be incomplete if the policy allows losses. Its saved state for the master's replication ID remains valid until
//! it has loaded the snapshot.

use bytes::Bytes;
use segue_core::{Effect, Effects, FaultKind, LossPolicy, Note, Question, Refusal};

use super::{MASTER, Phase, REPLICA, RedisSession, Resume, master::unexpected_reply};
use crate::{
    command_stream::ReplicationIdentity, handshake, offsets::OffsetMap, releases::Pair, resume_state,
};

/// A replica's progress in loading a snapshot that is sent on a separate connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DualChannel {
    Awaited,
    /// The replica has loaded the snapshot, but may not have applied the commands buffered in the meantime.
    Loaded,
}

/// The data that the main connection passes to the snapshot connection when they are paired.
pub(super) struct Offered {
    /// The replica-specific replication ID, if one was assigned.
    own_replid: Option<String>,
}

impl Offered {
    fn encode(own_replid: Option<&str>) -> Bytes {
        Bytes::copy_from_slice(own_replid.unwrap_or_default().as_bytes())
    }

    pub(super) fn decode(offered: &[u8]) -> Option<Self> {
        let own_replid = std::str::from_utf8(offered).ok()?;
        Some(Self { own_replid: (!own_replid.is_empty()).then(|| own_replid.to_owned()) })
    }
}

/// The data that the snapshot connection passes to the main connection: the snapshot's replication ID and offset.
pub(super) struct SnapshotInfo {
    master_replid: String,
    offset: u64,
    /// Whether content was dropped from the snapshot or, if the snapshot hasn't finished yet, could be.
    incomplete: bool,
}

impl SnapshotInfo {
    fn encode(&self) -> Bytes {
        format!("{} {} {}", self.master_replid, self.offset, u8::from(self.incomplete)).into()
    }

    pub(super) fn decode(snapshot_info: &[u8]) -> Option<Self> {
        let words: Vec<_> = std::str::from_utf8(snapshot_info).ok()?.split(' ').collect();
        let [master_replid, offset, incomplete] = *words else { return None };
        Some(Self {
            master_replid: master_replid.to_owned(),
            offset: offset.parse().ok()?,
            incomplete: incomplete != "0",
        })
    }
}

// === the first connection ===

impl RedisSession {
    /// Waits for a snapshot that the master sends on a second connection to the same replica. That connection is paired with this
    /// one by `client` (the master's client ID for this connection) or by the replica's port.
    pub(super) fn await_snapshot(
        &mut self,
        pair: Pair,
        client: Option<u64>,
        resume: Option<Resume>,
        out: &mut Effects,
    ) {
        let own_replid = self.new_own_replid(&pair, resume, out);
        let offered = Offered::encode(own_replid.as_deref());
        self.dual_channel = Some(DualChannel::Awaited);
        match client {
            Some(client) => {
                out.push(Effect::OfferPairing(handshake::joined_by_client(client), offered));
                self.phase = Phase::AwaitsStream { pair, own_replid };
            }
            // The replica requests its stream itself.
            None => {
                out.push(Effect::OfferPairing(self.announced.joined_by_port(), offered));
                self.phase = Phase::Handshake { replies_due: 0, in_line: false };
            }
        }
    }

    /// Starts the command stream at the snapshot's offset. Returns false if that offset isn't known yet.
    pub(super) fn begin_stream(&mut self, out: &mut Effects) -> Result<bool, FaultKind> {
        let SnapshotInfo { master_replid, offset, incomplete } = match self.snapshot_info.take() {
            Some(snapshot_info) => snapshot_info.map_err(FaultKind::Refused)?,
            None => {
                out.push(Effect::Ask(Question::AwaitPaired));
                self.waiting = true;
                return Ok(false);
            }
        };
        if let Phase::AwaitsStream { pair, own_replid } = std::mem::replace(&mut self.phase, Phase::Over) {
            let identity = ReplicationIdentity { incomplete, ..self.new_identity(master_replid, own_replid) };
            let map = OffsetMap::new(offset, offset, self.limits.offset_marks_max);
            self.phase = Phase::Streaming(Box::new(self.stream(pair, identity, map, out)));
        }
        Ok(true)
    }

    /// Closes the link so that the replica reconnects and gets a separate replication ID. If the replica is still loading a
    /// snapshot, waits for it to finish first, to avoid another full sync.
    pub(super) fn diverge(&mut self, out: &mut Effects) {
        match std::mem::replace(&mut self.phase, Phase::Over) {
            Phase::Streaming(stream) if self.dual_channel.is_some() => self.phase = Phase::Diverging(stream),
            Phase::Streaming(stream) | Phase::Diverging(stream) => {
                stream.save_master_state(out);
                out.push(Effect::Close);
            }
            _ => {}
        }
    }

    /// Tracks a replica's acknowledgements during a dual-channel sync. The first one means that the snapshot is loaded; later
    /// ones report progress in the command stream.
    pub(super) fn track_snapshot(&mut self, replica: u64, out: &mut Effects) {
        let (Phase::Streaming(stream) | Phase::Diverging(stream)) = &self.phase else { return };
        match self.dual_channel {
            None => {}
            Some(DualChannel::Awaited) if replica < stream.map().replica() => {
                self.dual_channel = Some(DualChannel::Loaded)
            }
            Some(DualChannel::Awaited | DualChannel::Loaded) => {
                out.push(Effect::Ask(Question::AwaitPaired));
                self.waiting = true;
            }
        }
    }

    /// Handles an update from the snapshot connection, which sends one when the snapshot starts and another when it ends.
    pub(super) fn on_snapshot_info(&mut self, snapshot_info: Option<SnapshotInfo>, out: &mut Effects) {
        let (Phase::Streaming(stream) | Phase::Diverging(stream)) = &mut self.phase else {
            self.snapshot_info = Some(snapshot_info.ok_or(Refusal::MissingConnection));
            return;
        };
        self.dual_channel = None;
        stream.snapshot_loaded(snapshot_info.is_none_or(|snapshot_info| snapshot_info.incomplete), out);
        out.note(Note::Synced);
        if matches!(self.phase, Phase::Diverging(_)) {
            self.diverge(out);
        }
    }
}

// === the second connection ===

impl RedisSession {
    pub(super) fn begin_snapshot_only(
        &mut self,
        pair: Pair,
        raw: Bytes,
        out: &mut Effects,
    ) -> Result<(), FaultKind> {
        if self.joined.is_none() {
            return self.refuse(Refusal::MissingConnection, out);
        }
        out.send(MASTER, raw);
        self.phase = Phase::Asked { pair, resume: None };
        Ok(())
    }

    /// Announces the snapshot to the replica, under the replication ID chosen by the main connection.
    pub(super) fn snapshot_reply(
        &mut self,
        pair: Pair,
        text: &str,
        out: &mut Effects,
    ) -> Result<(), FaultKind> {
        let words: Vec<_> = text.split(' ').collect();
        let (master_replid, offset, rest) = match *words {
            ["+FULLRESYNC", master_replid, offset] => (master_replid, offset.parse(), None),
            [end, master_replid, db, client] => {
                let offset = end.strip_prefix("$ENDOFF:").unwrap_or_default();
                (master_replid, offset.parse(), Some((db, client)))
            }
            _ => return Err(unexpected_reply(text)),
        };
        let Ok(offset) = offset else { return Err(unexpected_reply(text)) };
        let own_replid = self.joined.take().and_then(|offered| offered.own_replid);
        let incomplete = self.hints.on_loss == LossPolicy::Degrade;
        let identity =
            ReplicationIdentity { incomplete, ..self.new_identity(master_replid.to_owned(), own_replid) };
        if let Some(own_replid) = &identity.own_replid {
            let mut map = OffsetMap::new(offset, offset, self.limits.offset_marks_max);
            let state = resume_state::own_replid(master_replid, &identity.follower, incomplete, &mut map);
            out.push(Effect::Save(ReplicationIdentity::own_key(own_replid.clone()), state));
        } else if incomplete {
            out.push(Effect::Save(self.master_key(master_replid.to_owned()), resume_state::incomplete()));
        }
        out.push(send_snapshot_info(&identity, offset));
        let id = identity.own_replid.as_deref().unwrap_or(master_replid);
        let reply = match rest {
            None => format!("+FULLRESYNC {id} {offset}\r\n"),
            Some((db, client)) => format!("$ENDOFF:{offset} {id} {db} {client}\r\n"),
        };
        out.send(REPLICA, reply.into());
        self.phase = Phase::Announced { pair, identity, offset };
        Ok(())
    }
}

pub(super) fn send_snapshot_info(identity: &ReplicationIdentity, offset: u64) -> Effect {
    let ReplicationIdentity { master_replid, incomplete, .. } = identity;
    Effect::SendToPaired(
        SnapshotInfo { master_replid: master_replid.clone(), offset, incomplete: *incomplete }.encode(),
    )
}
