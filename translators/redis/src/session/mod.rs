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
//! The replica replicates under the master's replication ID as long as its offset equals the master's. Where the
//! offsets would begin to differ, the link ends. When the replica reconnects, it gets a replication ID of its
//! own.
//!
//! A dialer that sends anything else is a client of the server. Its bytes pass unchanged, unless it is another
//! server that migrates keys, or requests a snapshot while the links are pinned to a release.
//!
//! If a link has two sidecars, the one at the master's end translates. The one at the replica's end asks
//! first, with `REPLCONF segue 1`. A sidecar that will translate answers `+SEGUE 1`, and any server answers
//! with an error.
//!
//! A snapshot can come on a connection of its own. Two sessions then carry one sync (`dual_channel`).
//!
//! | module | holds |
//! |---|---|
//! | this one | the phases and the state of a session |
//! | `replica` | the bytes of the replica |
//! | `psync` | `PSYNC`, and the decision on the link |
//! | `retry` | replicas that were refused before |
//! | `master` | the bytes of the master |
//! | `dual_channel` | a snapshot on a connection of its own |
//! | `sync` | readers that are no servers, such as backups |
//! | `migrate` | the keys that another server migrates |
//! | `shadow` | a translation that nobody receives |
//! | `watched_client` | clients that can still request a snapshot |

mod dual_channel;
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
    /// Rules that an operator has switched off.
    without_rules: Vec<String>,
    limits: Limits,
    announced: Announced,
    /// Whether the master has accepted the dialer, by its last reply. `None` before the first one.
    accepted: Option<bool>,
    /// Beginning of the master's present reply.
    reply_begin: Vec<u8>,
    /// The replica and the master, once they are known.
    ends: Option<(End, End)>,
    /// The saved states of the stream that the replica requests, for the replica and for the master.
    saved: Option<(Option<ResumeState>, Option<ResumeState>)>,
    refuse_early: Option<Refusal>,
    /// The reason for which the replica was refused the last time.
    refused_before: Option<Refusal>,
    /// The master's answer to whether it still has the content that was refused.
    held: Option<Held>,
    /// A partial resync would meet the command again for which the replica was refused.
    needs_full_sync: bool,
    /// The master has refused a `PSYNC`, after which a replica tries `SYNC`.
    psync_failed: bool,
    /// The offer of the connection with the command stream, if this one is only for the snapshot.
    joined: Option<Offered>,
    /// The information from the connection with the snapshot, if this one is for the command stream.
    snapshot_info: Option<Result<SnapshotInfo, Refusal>>,
    /// The replica is still loading a snapshot that comes on another connection.
    dual_channel: Option<DualChannel>,
    /// Set once another sidecar has answered whether it translates this link.
    peer_translates: Option<bool>,
    waiting: bool,
    collect: Collect,
    /// A command from the dialer that waits for an answer.
    pending: Option<(Bytes, Command)>,
    phase: Phase,
    /// Bytes taken from the dialer and from the listener.
    taken: [u64; 2],
    /// The bytes were damaged, so the next sync must be a full one.
    damaged: bool,
}

enum Phase {
    Handshake {
        replies_due: u64,
        in_line: bool,
    },
    /// Waits for a sidecar at the master's end to say whether it translates.
    AskedPeer,
    /// Waits for the master's answer to `PSYNC`.
    Asked {
        pair: Pair,
        resume: Option<Resume>,
    },
    /// Waits for the answer to a full sync on a link that is not rewritten. The full sync makes the saved
    /// states outdated.
    AskedFullSync {
        outdated: Vec<StreamKey>,
    },
    /// Waits for the header of the snapshot.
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
    /// Waits for the information about a snapshot on another connection.
    AwaitsStream {
        pair: Pair,
        own_replid: Option<String>,
    },
    /// The replica is loading its snapshot.
    Loading(Box<CommandStream>),
    Streaming(Box<CommandStream>),
    /// The offsets would begin to differ. The link ends once the replica has the snapshot from another
    /// connection.
    Diverging(Box<CommandStream>),
    /// The bytes pass unchanged, and are also translated for nobody.
    Shadowed(Box<Shadow>),
    /// The dialer is a client, and possibly a server.
    Client(Box<MigrateClient>),
    /// The dialer is a client, and can still request a snapshot.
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

/// The stream from which a replica continues.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ResumePoint {
    /// The master's own. The offsets are equal.
    MasterReplid,
    /// The master's own, but the next command would make the offsets differ.
    Diverging,
    /// A stream under the ID `id`, which was created for `follower`.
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

    fn position(&self) -> Option<StreamPosition> {
        match &self.phase {
            Phase::Loading(stream) | Phase::Streaming(stream) => Some(stream.position()),
            _ => None,
        }
    }
}

// === helpers for all phases ===

impl RedisSession {
    /// Decides on the link. A release that the replica announced takes precedence over one that the relay
    /// found out, if the tables have it. One that the operator has set over both comes first.
    fn decision(&self) -> Option<Decision> {
        self.decision_with(&self.hints)
    }

    /// Decides on the link as if the operator had given these hints.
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

    /// Returns the key of this replica's state in its master's own stream.
    fn master_key(&self, stream: String) -> StreamKey {
        StreamKey { stream, follower: self.follower() }
    }

    /// Checks that an incomplete line leaves room for more input.
    fn bounded(&self, input: &BytesMut) -> Result<Flow, FaultKind> {
        let max = self.limits.handshake_bytes_max;
        if input.len() < max {
            return Ok(Flow::More);
        }
        Err(FaultKind::TooLarge { what: "a line of the handshake", limit: "handshake_bytes_max", max })
    }
}
