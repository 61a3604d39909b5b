//! Translates one cluster bus connection.
//!
//! Bus messages mean the same in every release, except for ping extensions (see [`message`]). Releases before 7.0 drop any ping
//! that has extensions, and Redis and Valkey misread some of each other's. Each server therefore receives only the extensions
//! that it understands.
//!
//! A node takes a peer's address from the connection unless the ping announces one. When the sidecar connects on the dialer's
//! behalf and so hides its address, the sidecar adds that address to the pings.
//!
//! In a manual failover, the master pauses its clients and reports this, along with its offset, in every message header. The
//! replica takes over the slots once its own offset equals the master's, but on a rewritten stream the two offsets differ. The
//! sidecar therefore substitutes the offset that the replica will reach, or clears the paused flag until that offset is known. If
//! the master's pings reach the replica by another route, the failover request is withheld and the replica times out.
//!
//! Each pair of nodes has two connections, so a stale ping from a replica can arrive after the news of its promotion. The
//! receiver then believes that the old and the new master replicate from each other. If the ping has no shard ID, as before 7.2,
//! a shard-aware Redis follows that cycle forever. The relay prevents this by keeping such pings in order.
//!
//! A bus link is never refused because of an unknown release: with these extensions removed, all releases understand each other.

mod message;

use bytes::BytesMut;
use segue_core::{
    Answer, Effect, Effects, Fault, FaultKind, Flow, Hints, Limits, Mode, Note, Question, Refusal, Release,
    Session, Side, Verdict,
};

use crate::releases;
use message::{Extensions, Head, Sender};

pub struct BusSession {
    hints: Hints,
    limits: Limits,
    phase: Phase,
    /// Whether the dialer, which has requested a manual failover, can detect when it has caught up with its master. `None` until
    /// the relay has answered.
    can_hand_over: Option<bool>,
    /// For the dialer and the listener: the offset that its replica will report once it has caught up. The relay is asked for
    /// this when that side, as master, pauses its clients for a manual failover.
    replica_offsets: [Option<Answered>; 2],
    waiting: bool,
    /// For the dialer and the listener: the remaining bytes of a message that is being forwarded without inspection.
    passing: [usize; 2],
    /// Total bytes consumed from the dialer and from the listener.
    taken: [u64; 2],
}

/// The offset that a replica will report once it has caught up with its paused master, if known for certain.
#[derive(Clone, Copy)]
struct Answered(Option<u64>);

enum Phase {
    /// Waiting for the dialer's first cluster bus message.
    Begin,
    Asked,
    Answered {
        dialer: Option<Release>,
        listener: Option<Release>,
        hidden: Option<String>,
    },
    Rewriting {
        /// The extensions that the dialer and the listener understand.
        understood: [Extensions; 2],
        /// Whether the dialer and the listener, respectively, must receive their pings in order.
        needs_order: [bool; 2],
        hidden: Option<String>,
    },
    Over,
}

impl BusSession {
    pub const fn new(hints: Hints, limits: Limits) -> Self {
        Self {
            hints,
            limits,
            phase: Phase::Begin,
            can_hand_over: None,
            replica_offsets: [None; 2],
            waiting: false,
            passing: [0; 2],
            taken: [0; 2],
        }
    }

    fn take(&mut self, from: Side, input: &mut BytesMut, out: &mut Effects) -> Result<Flow, FaultKind> {
        if self.waiting {
            return Ok(Flow::Hold);
        }
        match self.phase {
            Phase::Begin => return self.begin(from, input, out),
            Phase::Asked => return Ok(Flow::Hold),
            // The dialer's first message has to pass first.
            Phase::Answered { .. } if from == Side::Listener => return Ok(Flow::Hold),
            Phase::Answered { .. } => self.decide(is_foreign(input), out),
            Phase::Rewriting { .. } | Phase::Over => {}
        }
        while self.message(from, input, out)? {}
        Ok(Flow::More)
    }

    /// Asks the relay to identify the dialer, using the port and address in its first message.
    fn begin(&mut self, from: Side, input: &BytesMut, out: &mut Effects) -> Result<Flow, FaultKind> {
        if self.hints.mode == Mode::Off {
            self.pass_on(out);
            return Ok(Flow::More);
        }
        if from == Side::Listener {
            return Ok(Flow::Hold);
        }
        let sender = if is_foreign(input) {
            Sender::default()
        } else {
            let Some(head) = Head::read(input)? else { return Ok(Flow::More) };
            let Some(header) = input.get(..head.length.min(message::HEADER_BYTES)) else {
                return Ok(Flow::More);
            };
            Sender::read(header)
        };
        self.phase = Phase::Asked;
        let Sender { port: listening_port, address } = sender;
        out.push(Effect::Ask(Question::Bus { listening_port, address }));
        Ok(Flow::Hold)
    }

    fn decide(&mut self, foreign: bool, out: &mut Effects) {
        let Phase::Answered { dialer, listener, hidden } = std::mem::replace(&mut self.phase, Phase::Over)
        else {
            return;
        };
        // Encrypted messages of one family pass as they are: the servers may understand them.
        let passes = foreign && is_one_family(dialer.as_ref(), listener.as_ref());
        let directions = [(listener.as_ref(), dialer.as_ref()), (dialer.as_ref(), listener.as_ref())];
        let understood =
            directions.map(|(from, to)| if passes { Extensions::All } else { understood(from, to) });
        let needs_order =
            directions.map(|(from, to)| to.is_some_and(knows_shards) && !from.is_some_and(knows_shards));
        let is_rewritten = understood != [Extensions::All; 2];
        let watched =
            !foreign && (needs_order.contains(&true) || self.may_shift(dialer.as_ref(), listener.as_ref()));
        let verdict = if is_rewritten { Verdict::Rewrite } else { Verdict::Same };
        out.note(Note::Decided { verdict, target: listener });
        if is_rewritten || hidden.is_some() || watched {
            self.phase = Phase::Rewriting { understood, needs_order, hidden };
        } else {
            self.pass_on(out);
        }
    }

    /// Returns whether a replication link between the two servers could be rewritten, which may shift its offsets.
    fn may_shift(&self, dialer: Option<&Release>, listener: Option<&Release>) -> bool {
        let is_rewritten =
            |(a, b)| releases::verdict(a, b) != Verdict::Same || releases::verdict(b, a) != Verdict::Same;
        matches!(self.hints.mode, Mode::Pin(_) | Mode::Upgrade(_))
            || dialer.zip(listener).is_none_or(is_rewritten)
    }

    /// Forwards the message at the front of `input`, or as much of it as has arrived. Returns false if no further progress is
    /// possible.
    fn message(&mut self, from: Side, input: &mut BytesMut, out: &mut Effects) -> Result<bool, FaultKind> {
        let Phase::Rewriting { understood, needs_order, hidden } = &self.phase else { return Ok(false) };
        let index = usize::from(from == Side::Listener);
        let passing = &mut self.passing[index];
        if *passing > 0 {
            let piece = input.split_to(input.len().min(*passing));
            *passing -= piece.len();
            out.send(from.other(), piece.freeze());
            return Ok(*passing == 0);
        }
        if is_foreign(input) {
            return Err(message::malformed(
                "no magic number; if the servers use tls-cluster, Segue needs a [tls] table in its config"
                    .to_owned(),
            ));
        }
        let Some(head) = Head::read(input)? else { return Ok(false) };
        let is_handover = head.is_handover && from == Side::Dialer;
        let is_held = head.is_ping || is_handover;
        let max = self.limits.held_bytes_max;
        if is_held && head.length > max {
            return Err(FaultKind::TooLarge { what: "a bus message", limit: "held_bytes_max", max });
        }
        let header_bytes = if head.has_header { message::HEADER_BYTES } else { 0 };
        let needed = if is_held { head.length } else { header_bytes };
        let Some(front) = input.get_mut(..needed) else { return Ok(false) };
        if head.has_header
            && let Some(offset) = message::paused_at(front)
        {
            // The master repeats this in its next ping, so other messages need not tell it.
            match self.replica_offsets[index].take() {
                None if head.is_ping => {
                    out.push(Effect::Ask(Question::ReplicaOffset { master: from, offset }));
                    self.waiting = true;
                    return Ok(false);
                }
                answered => {
                    let replica_offset = answered.and_then(|Answered(offset)| offset);
                    message::set_paused_at(front, replica_offset);
                    if replica_offset.is_some_and(|replica_offset| replica_offset != offset) {
                        out.note(Note::Translated("bus-offset"));
                    }
                }
            }
        }
        if is_handover {
            return Ok(self.handover(head.length, input, out));
        }
        if !head.is_ping {
            *passing = head.length;
            return Ok(true);
        }
        let whole = input.split_to(head.length).freeze();
        let address = hidden.as_deref().filter(|_| from == Side::Dialer);
        let edited = message::edit(&whole, understood[1 - index], address)?;
        if edited.extensions_dropped > 0 {
            out.note(Note::Translated("bus-extension"));
        }
        if edited.address_added {
            out.note(Note::Translated("bus-address"));
        }
        let ping = edited.message.unwrap_or(whole);
        if needs_order[1 - index] {
            out.push(Effect::SendRole(from.other(), message::with_role(ping)));
        } else {
            out.send(from.other(), ping);
        }
        Ok(true)
    }

    /// Forwards a manual failover request, or drops it if the replica couldn't detect when it has caught up. Returns false while
    /// waiting for the relay to determine that.
    fn handover(&mut self, length: usize, input: &mut BytesMut, out: &mut Effects) -> bool {
        let Some(can_hand_over) = self.can_hand_over.take() else {
            out.push(Effect::Ask(Question::CanHandOver));
            self.waiting = true;
            return false;
        };
        let whole = input.split_to(length).freeze();
        if can_hand_over {
            out.send(Side::Listener, whole);
        } else {
            out.note(Note::Refused(Refusal::ShiftedOffsets));
        }
        true
    }

    fn pass_on(&mut self, out: &mut Effects) {
        self.phase = Phase::Over;
        out.push(Effect::Splice);
    }
}

// === impl Session ===

impl Session for BusSession {
    fn feed(&mut self, from: Side, input: &mut BytesMut, out: &mut Effects) -> Result<Flow, Fault> {
        let before = input.len();
        let flow = self.take(from, input, out);
        let taken = &mut self.taken[usize::from(from == Side::Listener)];
        *taken += (before - input.len()) as u64;
        let position = *taken;
        flow.map_err(|kind| Fault { kind, side: from, position })
    }

    fn answer(&mut self, answer: Answer, _: &mut Effects) -> Result<(), Fault> {
        match answer {
            Answer::Stores { dialer, listener, hidden, .. } => {
                self.phase = Phase::Answered { dialer, listener, hidden };
            }
            Answer::CanHandOver(can_hand_over) => {
                self.waiting = false;
                self.can_hand_over = Some(can_hand_over);
            }
            Answer::ReplicaOffset { master, offset } => {
                self.waiting = false;
                self.replica_offsets[usize::from(master == Side::Listener)] = Some(Answered(offset));
            }
            _ => {}
        }
        Ok(())
    }

    fn finish(&mut self, _: &mut Effects) {}

    fn held_bytes(&self) -> usize {
        0
    }
}

/// Returns which of the extensions sent by release `from` are understood by release `to`.
fn understood(from: Option<&Release>, to: Option<&Release>) -> Extensions {
    let is_before_extensions = |release: &Release| release.store() == "redis" && release.major() < 7;
    if from.is_some_and(is_before_extensions) {
        // It sends none.
        Extensions::All
    } else if to.is_some_and(is_before_extensions) {
        Extensions::None
    } else if is_one_family(from, to) {
        Extensions::All
    } else {
        Extensions::Common
    }
}

/// Returns whether a release includes a shard ID in its pings, and tries to infer one for senders that don't.
fn knows_shards(release: &Release) -> bool {
    (release.major(), release.minor()) >= (7, 2)
}

/// Returns whether both servers are known to be on the same side of the Redis/Valkey split. Only Valkey has extensions that
/// others would misread; Redict, a fork of Redis 7.2, neither sends nor reads any fork-specific ones.
fn is_one_family(a: Option<&Release>, b: Option<&Release>) -> bool {
    let is_valkey = |release: &Release| release.store() == "valkey";
    a.map(is_valkey).zip(b.map(is_valkey)).is_some_and(|(a, b)| a == b)
}

fn is_foreign(input: &[u8]) -> bool {
    !input.iter().zip(message::MAGIC).all(|(byte, magic)| byte == magic)
}
