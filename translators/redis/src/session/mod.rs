//! Translates one replication link between two releases.
//!
//! ```text
//!            dialer (replica)                        listener (master)
//! Handshake  PING, AUTH, REPLCONF …          ->      one line each
//!            PSYNC id offset                 ->      (offset mapped, or a full sync requested)
//! Asked                                      <-      +FULLRESYNC id offset | +CONTINUE [id]
//! Snapshot                                   <-      $<len> or $EOF:<mark>, the snapshot rewritten
//! Loading    REPLCONF ACK                    ->      (no command before this)
//! Streaming  REPLCONF ACK offset (mapped)    ->
//!                                            <-      commands, rewritten and padded
//! ```
//!
//! The replica uses the master's replication ID as long as their offsets are equal. Just before the offsets would diverge, the
//! link is closed, and the replica is given a separate replication ID when it reconnects.
//!
//! A dialer that sends anything else is an ordinary client. Its traffic is forwarded unchanged, unless it is another server
//! migrating keys or it requests a snapshot while links are pinned to a release.
//!
//! If a link has two sidecars, the one at the master's end translates. The replica's sidecar detects this by sending `REPLCONF
//! segue 1`: a sidecar that will translate replies `+SEGUE 1`, while a server replies with an error.
//!
//! The snapshot may be sent on a separate connection, in which case two sessions cooperate on one sync (`dual_channel`).
//!
//! | module | contents |
//! |---|---|
//! | `session` | the phases and state of a session |
//! | `replica` | traffic from the replica |
//! | `psync` | `PSYNC`, and deciding how to handle the link |
//! | `retry` | reconnects of previously refused replicas |
//! | `master` | traffic from the master |
//! | `header_check` | untranslated links whose releases are only presumed |
//! | `dual_channel` | snapshots sent on a separate connection |
//! | `sync` | tools that fetch snapshots, such as backup jobs |
//! | `migrate` | `MIGRATE` connections from other servers |
//! | `shadow` | dry-run translation |
//! | `watched_client` | clients that may still request a snapshot |

mod dual_channel;
mod header_check;
mod master;
mod migrate;
mod psync;
mod replica;
mod retry;
mod shadow;
mod sync;
mod watched_client;

use bytes::{Bytes, BytesMut};
use segue_core::{
    Answer, Effects, End, Fault, FaultKind, Flow, Held, Hints, Limits, PeerSettings, Refusal, Release,
    Session, Side, StreamKey, StreamPosition, Verdict,
};

use dual_channel::{DualChannel, Offered, SnapshotInfo};
use migrate::MigrateClient;
use shadow::Shadow;
use watched_client::WatchedClient;

use crate::{
    command_stream::{CommandStream, ReplicationIdentity},
    handshake::{self, Announced, Decision},
    offsets::OffsetMap,
    releases::{Pair, stand_in},
    resp::{Collect, Command},
    resume_state::ResumeState,
    snapshot::Snapshot,
};

const REPLICA: Side = Side::Dialer;
const MASTER: Side = Side::Listener;

pub struct RedisSession {
    hints: Hints,
    /// Rules that the operator has disabled.
    without_rules: Vec<String>,
    limits: Limits,
    announced: Announced,
    /// Whether the master's most recent conclusive reply shows the dialer to be authenticated. `None` before the first such
    /// reply.
    accepted: Option<bool>,
    /// The dialer's latest `AUTH` command.
    auth: Option<Command>,
    doubts_releases: bool,
    /// The first few bytes of the master's current reply.
    reply_begin: Vec<u8>,
    /// The replica and the master, once they are known.
    ends: Option<(End, End)>,
    /// The resume states saved for the replica and for the master, under the replication ID that the replica asked to resume.
    saved: Option<(Option<ResumeState>, Option<ResumeState>)>,
    refuse_early: Option<Refusal>,
    /// Why the replica's previous connection was refused.
    refused_before: Option<Refusal>,
    /// Whether the master still holds the content that caused the replica's previous connection to be refused, once it has been
    /// queried.
    held: Option<Held>,
    /// Whether a full sync is required, because a partial resync would replay the refused command.
    needs_full_sync: bool,
    /// Whether the master has rejected a `PSYNC`, after which a replica falls back to `SYNC`.
    psync_failed: bool,
    /// On a snapshot-only connection, the pairing data from the main connection.
    joined: Option<Offered>,
    /// On the main connection, the snapshot's details as reported by the snapshot connection.
    snapshot_info: Option<Result<SnapshotInfo, Refusal>>,
    /// Set while the replica is still loading a snapshot sent on a separate connection.
    dual_channel: Option<DualChannel>,
    /// Whether a sidecar at the master's end translates this link, or `None` until the query to that end has been answered.
    peer_translates: Option<bool>,
    waiting: bool,
    collect: Collect,
    /// A command from the dialer whose processing is deferred until an outstanding query is answered.
    pending: Option<(Bytes, Command)>,
    phase: Phase,
    /// Total bytes consumed from the dialer and from the listener.
    taken: [u64; 2],
    /// Whether the link failed because of invalid input, in which case the next sync must be a full one.
    damaged: bool,
}

enum Phase {
    Handshake {
        replies_due: u64,
        in_line: bool,
    },
    /// Waiting to learn whether a sidecar at the master's end translates the link.
    AskedPeer,
    /// Waiting for the master's reply to `PSYNC`.
    Asked {
        pair: Pair,
        resume: Option<Resume>,
    },
    /// Waiting for the master's reply to a full sync request on a link that isn't translated. If the request succeeds, the saved
    /// resume states listed in `outdated` are deleted.
    AskedFullSync {
        outdated: Vec<StreamKey>,
    },
    /// The link isn't translated, but a snapshot passes only if its header shows that `reader` can load it.
    CheckingHeader {
        reader: Release,
    },
    /// Waiting for the snapshot header.
    Announced {
        pair: Pair,
        identity: ReplicationIdentity,
        offset: u64,
    },
    Snapshot {
        snapshot: Box<Snapshot>,
        pair: Pair,
        identity: ReplicationIdentity,
        offset: u64,
    },
    /// Waiting for the snapshot connection to report the snapshot's replication ID and offset.
    AwaitsStream {
        pair: Pair,
        own_replid: Option<String>,
    },
    /// The replica is loading its snapshot.
    Loading(Box<CommandStream>),
    Streaming(Box<CommandStream>),
    /// The offsets are about to diverge. The link closes once the replica has loaded the snapshot from the second connection.
    Diverging(Box<CommandStream>),
    /// Traffic is forwarded unchanged, and also translated as a dry run.
    Shadowed(Box<Shadow>),
    /// The dialer is a client, possibly another server running `MIGRATE`.
    Client(Box<MigrateClient>),
    /// The dialer is a client that may still request a snapshot.
    Watched(Box<WatchedClient>),
    Over,
}

/// A requested partial resync.
struct Resume {
    /// The master's replication ID.
    master_replid: String,
    map: OffsetMap,
    point: ResumePoint,
    incomplete: bool,
}

/// The stream that a replica resumes from.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ResumePoint {
    /// The replica resumes under the master's replication ID, with the same offsets as the master.
    MasterReplid,
    /// The replica resumes from an offset in the master's stream, but the next command would make their offsets diverge.
    Diverging,
    /// A stream with the separate replication ID `id`, which was created for the replica `follower`.
    OwnReplid { id: String, follower: String },
}

impl RedisSession {
    pub fn new(hints: Hints, limits: Limits) -> Self {
        Self {
            hints,
            without_rules: Vec::new(),
            limits,
            announced: Announced::default(),
            accepted: None,
            auth: None,
            doubts_releases: false,
            reply_begin: Vec::new(),
            ends: None,
            saved: None,
            refuse_early: None,
            refused_before: None,
            held: None,
            needs_full_sync: false,
            psync_failed: false,
            joined: None,
            snapshot_info: None,
            dual_channel: None,
            peer_translates: None,
            waiting: false,
            collect: Collect::default(),
            pending: None,
            phase: Phase::Handshake { replies_due: 0, in_line: false },
            taken: [0; 2],
            damaged: false,
        }
    }
}

// === impl Session ===

impl Session for RedisSession {
    fn feed(&mut self, from: Side, input: &mut BytesMut, out: &mut Effects) -> Result<Flow, Fault> {
        if self.waiting {
            return Ok(Flow::Hold);
        }
        let before = input.len();
        let flow = match from {
            Side::Dialer => self.take_from_dialer(input, out),
            Side::Listener => self.take_from_listener(input, out),
        };
        let taken = &mut self.taken[usize::from(from == Side::Listener)];
        *taken += (before - input.len()) as u64;
        let position = *taken;
        flow.map_err(|kind| {
            self.damaged |= !matches!(kind, FaultKind::Refused(_) | FaultKind::ExceedsPin(_));
            Fault { kind, side: from, position }
        })
    }

    fn answer(&mut self, answer: Answer, out: &mut Effects) -> Result<(), Fault> {
        self.waiting = false;
        match answer {
            Answer::Ends { dialer, listener, refuse_early, refused_before, joined, settings } => {
                self.ends = Some((dialer, listener));
                if let Some(settings) = settings {
                    let PeerSettings { mode, on_loss, without_rules } = *settings;
                    self.without_rules = without_rules;
                    self.hints = Hints { mode, on_loss, ..self.hints };
                }
                self.refuse_early = refuse_early.map(|refusal| *refusal);
                self.refused_before = refused_before.map(|refusal| *refusal);
                self.joined = joined.and_then(|offered| Offered::decode(&offered));
            }
            Answer::Paired(snapshot_info) => {
                self.on_snapshot_info(
                    snapshot_info.and_then(|snapshot_info| SnapshotInfo::decode(&snapshot_info)),
                    out,
                );
            }
            Answer::Stores { dialer, listener, capabilities, .. } => {
                self.client_is(Some((dialer, listener, capabilities)));
            }
            Answer::NoStore => self.client_is(None),
            Answer::CanHandOver(_) | Answer::ReplicaOffset { .. } => {}
            Answer::Content(held) => self.held = Some(held),
            Answer::CommandNames { dialer, listener, script_refusal } => {
                if let Phase::Streaming(stream) = &mut self.phase
                    && stream.learn_names(dialer, listener, script_refusal)
                {
                    self.force_full_sync(out);
                }
            }
            Answer::Stream { dialer, listener } => {
                let decode = |saved: Bytes| ResumeState::decode(&saved, self.limits.offset_marks_max);
                self.saved = Some((dialer.map(decode), listener.map(decode)));
            }
        }
        Ok(())
    }

    fn finish(&mut self, out: &mut Effects) {
        if let Phase::Loading(stream) | Phase::Streaming(stream) | Phase::Diverging(stream) =
            std::mem::replace(&mut self.phase, Phase::Over)
        {
            if self.damaged {
                stream.force_full_sync(out);
            } else {
                stream.save(out);
            }
        }
    }

    fn held_bytes(&self) -> usize {
        match &self.phase {
            Phase::Snapshot { snapshot, .. } => snapshot.held_bytes(),
            _ => self.pending.as_ref().map_or(0, |(raw, _)| raw.len()),
        }
    }

    fn examined_bytes(&self) -> usize {
        match &self.phase {
            Phase::Shadowed(shadow) => shadow.held_bytes(),
            _ => 0,
        }
    }

    fn dialer_login(&self) -> Option<(Option<&str>, &str)> {
        if self.accepted != Some(true) {
            return None;
        }
        match &self.auth.as_ref()?[..] {
            [_, password] => Some((None, str::from_utf8(password).ok()?)),
            [_, user, password] => Some((Some(str::from_utf8(user).ok()?), str::from_utf8(password).ok()?)),
            _ => None,
        }
    }

    fn doubt_releases(&mut self) {
        self.doubts_releases = true;
    }

    fn position(&self) -> Option<StreamPosition> {
        match &self.phase {
            Phase::Loading(stream) | Phase::Streaming(stream) => Some(stream.position()),
            _ => None,
        }
    }
}

// === helpers for all phases ===

impl RedisSession {
    /// Decides how to handle the link. For the replica's release, the operator's setting takes precedence, followed by the
    /// release that the replica announced (if it is a known one), and finally the one that the relay probed.
    fn decision(&self) -> Option<Decision> {
        self.decision_with(&self.hints)
    }

    /// Decides how the link would be handled with these hints.
    fn decision_with(&self, hints: &Hints) -> Option<Decision> {
        let (dialer, listener) = self.ends.as_ref()?;
        if self.is_plain_reader() {
            return Some(Decision { verdict: Verdict::Same, target: None, pair: None });
        }
        let pinned = self.pinned_for_reader();
        let known = || pinned.or(dialer.release.as_ref()).cloned();
        let is_best = |announced: &Release| dialer.release.is_none() || stand_in(announced).is_none();
        let announced = self.announced.release().filter(|release| !dialer.is_fixed && is_best(release));
        let release = announced.or_else(known);
        let capabilities = if pinned.is_some() { &listener.capabilities } else { &dialer.capabilities };
        let dialer = End { release, capabilities: capabilities.clone(), ..dialer.clone() };
        Some(handshake::decide(hints, &dialer, listener))
    }

    fn follower(&self) -> String {
        self.ends.as_ref().map(|(dialer, _)| dialer.name.to_string()).unwrap_or_default()
    }

    /// Returns the key under which this replica's state is saved for the master's replication ID.
    fn master_key(&self, stream: String) -> StreamKey {
        StreamKey { stream, follower: self.follower() }
    }

    /// Requests more input for an incomplete line, or fails if the line has reached the handshake size limit.
    fn bounded(&self, input: &BytesMut) -> Result<Flow, FaultKind> {
        let max = self.limits.handshake_bytes_max;
        if input.len() < max {
            return Ok(Flow::More);
        }
        Err(FaultKind::TooLarge { what: "a line of the handshake", limit: "handshake_bytes_max", max })
    }
}
