//! Translates the messages of one connection.
//!
//! Each message is handled in three steps. First, the sender's own layout is used to find the message's length. Next, the plan
//! for the release pair inspects the bytes received so far; if they show that the message needs no changes, it is streamed
//! through without waiting for the rest. Otherwise, the session buffers the whole message and rewrites it in the receiver's
//! layout.

use std::sync::Arc;

use bytes::{Buf, BytesMut};
use segue_core::{
    Answer, Effect, Effects, Fault, FaultKind, Flow, Hints, Limits, LossPolicy, Mode, Note, PeerSettings,
    Question, Refusal, Session, Side, TappedMessage, Verdict,
};

use crate::{
    fast::shortcut::{Head, Shortcut},
    message::{Judged, LOOK_BYTES, Memories, Outcome, Scene, judge},
    plan::{Piece, Plan, REQUEST, Slot},
    protocol::Description,
    questions::Questions,
    stop::Failure,
    tools::decode::tapped_words,
    unframed::Unframed,
};

/// Unchanged data up to this size is copied into the shared output buffer. Anything larger is forwarded in its own buffer.
const COPIED_BYTES_MAX: usize = 4 << 10;

pub struct DescribedSession {
    description: Arc<Description>,
    hints: Hints,
    limits: Limits,
    /// Message kinds for which the operator has disabled translation.
    without_rules: Vec<String>,
    state: State,
    refuse_early: Option<Box<Refusal>>,
    ends: [End; 2],
    directions: [Direction; 2],
}

#[derive(Clone, Copy, PartialEq)]
enum State {
    /// The session has just been opened and has sent nothing yet.
    New,
    /// Waiting for the relay to identify the servers at both ends.
    Asked,
    Translating,
    Spliced,
}

/// The release of the server at one end of the link, and how it was determined.
#[derive(Clone, Copy, Default)]
struct End {
    /// Index of the server's release in the description.
    release: Option<usize>,
    /// Whether the operator configured the release.
    is_fixed: bool,
    /// Whether the server has announced its release on this link.
    is_learned: bool,
}

/// State for one direction of the connection.
#[derive(Default)]
struct Direction {
    /// Total number of bytes consumed.
    taken: u64,
    /// Minimum number of buffered bytes before the next message can be processed.
    needed: usize,
    /// Remaining bytes of a message that is being forwarded unchanged.
    passing: usize,
    /// Remaining bytes of a message that is being dropped.
    leaving_out: usize,
    /// The unframed section that follows the current message, if any.
    unframed: Option<Unframed>,
    /// Field values from the last message. Boxed so that the other fields, which are accessed for every message, stay close
    /// together in memory.
    memories: Box<Memories>,
    questions: Questions,
}

impl Direction {
    /// Returns the compiled translation for the next item in the stream: a message or an unframed value.
    fn piece<'a>(&self, plan: &'a Plan) -> &'a Piece {
        let part = match &self.unframed {
            Some(Unframed::Values { at, is_first: true }) => plan.unframed[*at].first.as_ref(),
            Some(Unframed::Values { at, is_first: false }) => plan.unframed[*at].each.as_ref(),
            _ => None,
        };
        part.unwrap_or(&plan.message)
    }
}

const fn index(side: Side) -> usize {
    match side {
        Side::Dialer => 0,
        Side::Listener => 1,
    }
}

impl DescribedSession {
    pub fn new(description: Arc<Description>, hints: Hints, limits: Limits) -> Self {
        let seed = hints.nonce.iter().fold(0, |seed: u64, byte| seed.rotate_left(8) ^ u64::from(*byte));
        let direction = || Direction { questions: Questions::new(seed), ..Direction::default() };
        Self {
            description,
            hints,
            limits,
            without_rules: Vec::new(),
            state: State::New,
            refuse_early: None,
            ends: [End::default(); 2],
            directions: [direction(), direction()],
        }
    }
}

// === impl Session ===

impl Session for DescribedSession {
    fn feed(&mut self, from: Side, input: &mut BytesMut, out: &mut Effects) -> Result<Flow, Fault> {
        let before = input.len();
        let flow = self.take(from, input, out);
        let taken = &mut self.directions[index(from)].taken;
        *taken += (before - input.len()) as u64;
        let position = *taken;
        flow.map_err(|kind| Fault { kind, side: from, position })
    }

    fn answer(&mut self, answer: Answer, out: &mut Effects) -> Result<(), Fault> {
        let Answer::Ends { dialer, listener, refuse_early, settings, .. } = answer else { return Ok(()) };
        self.state = State::Translating;
        self.refuse_early = refuse_early;
        if let Some(settings) = settings {
            let PeerSettings { mode, on_loss, without_rules } = *settings;
            self.without_rules = without_rules;
            self.hints = Hints { mode, on_loss, ..self.hints.clone() };
        }
        self.ends = [dialer, listener].map(|end| End {
            release: end.release.and_then(|release| self.description.position(&release)),
            is_fixed: end.is_fixed,
            is_learned: false,
        });
        self.decide(out);
        Ok(())
    }

    fn finish(&mut self, _: &mut Effects) {}

    fn held_bytes(&self) -> usize {
        // A message that is not complete stays in the relay's buffer.
        0
    }
}

impl DescribedSession {
    fn take(&mut self, from: Side, input: &mut BytesMut, out: &mut Effects) -> Result<Flow, FaultKind> {
        match self.state {
            State::New if input.is_empty() => return Ok(Flow::More),
            State::New => {
                self.state = State::Asked;
                out.push(Effect::Ask(Question::Ends {
                    listening_port: None,
                    address: None,
                    is_accepted: false,
                    joins: None,
                }));
                return Ok(Flow::Hold);
            }
            State::Asked => return Ok(Flow::Hold),
            State::Translating | State::Spliced => {}
        }
        if let Some(refusal) = self.refuse_early.take() {
            return Err(FaultKind::Refused(*refusal));
        }
        while self.state == State::Translating && !input.is_empty() {
            let is_taken = self.take_shortcuts(from, input, out)
                || self.pass_rest(from, input, out)
                || self.take_message(from, input, out)?;
            if !is_taken {
                break;
            }
        }
        Ok(Flow::More)
    }

    /// Forwards or drops the rest of the current message, or forwards opaque unframed bytes. Returns false if no such bytes are
    /// pending.
    fn pass_rest(&mut self, from: Side, input: &mut BytesMut, out: &mut Effects) -> bool {
        let direction = &mut self.directions[index(from)];
        if direction.leaving_out > 0 {
            let bytes = direction.leaving_out.min(input.len());
            direction.leaving_out -= bytes;
            input.advance(bytes);
            return true;
        }
        let bytes = if direction.passing > 0 {
            let bytes = direction.passing.min(input.len());
            direction.passing -= bytes;
            bytes
        } else if let Some(Unframed::Bytes(search)) = &mut direction.unframed {
            let end = search.end(input);
            if end.is_some() {
                direction.unframed = None;
            }
            end.unwrap_or(input.len())
        } else {
            return false;
        };
        pass(from, bytes, input, out);
        true
    }

    /// Fast path: forwards the rest of the current unchanged message, then handles as many following messages as can be decided
    /// from their headers. Returns false if it made no progress.
    fn take_shortcuts(&mut self, from: Side, input: &mut BytesMut, out: &mut Effects) -> bool {
        let Some([sender, receiver]) = self.pair(from) else { return false };
        let Some(shortcuts) = &self.description.plan(sender, receiver, from).message.shortcuts else {
            return false;
        };
        let held_bytes_max = self.limits.held_bytes_max;
        let can_rewrite = !out.is_tapped() && self.without_rules.is_empty();
        let [dialer, listener] = &mut self.directions;
        let (own, other) = if from == Side::Dialer { (dialer, listener) } else { (listener, dialer) };
        if own.leaving_out > 0 {
            return false;
        }
        // The input is taken up to `taken`. What stands behind `sent` passes as it is.
        let (mut taken, mut sent) = (own.passing, 0);
        // The end of what recipes have written. They leave room behind it.
        let mut written = None;
        let mut awaited = 0;
        while let Some(rest) = input.get(taken..)
            && let Some(Head { kind, key, length }) = shortcuts.get(rest)
        {
            let asked = if kind.is_answer { other.questions.locate(key) } else { None };
            if kind.question.is_some() && !own.questions.has_room(key) {
                break;
            }
            match kind.shortcut(asked.map(|(_, question)| question)) {
                Shortcut::Unchanged(guards) if shortcuts.passes(guards, rest, length) => {}
                Shortcut::Recipe(recipe)
                    if can_rewrite
                        && length <= rest.len().min(held_bytes_max)
                        && taken - sent <= COPIED_BYTES_MAX =>
                {
                    let buffer = out.buffer(from.other());
                    if sent < taken {
                        buffer.truncate(written.unwrap_or(buffer.len()));
                        buffer.extend_from_slice(&input[sent..taken]);
                        (sent, written) = (taken, None);
                    }
                    let begin = written.unwrap_or(buffer.len());
                    let end = recipe.write(rest, length, buffer, begin, held_bytes_max);
                    written = end.or(Some(begin));
                    if end.is_none() {
                        break;
                    }
                    out.note(Note::Translated(recipe.name));
                    sent += length;
                }
                // The operations would only find that they must wait for the rest.
                Shortcut::Recipe(_) if can_rewrite && (rest.len() + 1..=LOOK_BYTES).contains(&length) => {
                    awaited = length;
                    break;
                }
                _ => break,
            }
            if let Some((at, _)) = asked {
                other.questions.take_at(key, at);
            }
            if let Some(question) = kind.question {
                own.questions.add(key, question);
            }
            taken = taken.saturating_add(length);
        }
        if let Some(end) = written {
            out.buffer(from.other()).truncate(end);
        }
        if taken == 0 {
            own.needed = own.needed.max(awaited);
            return false;
        }
        input.advance(sent);
        let there = (taken - sent).min(input.len());
        (own.needed, own.passing) = (awaited, taken - sent - there);
        pass(from, there, input, out);
        true
    }

    /// Processes the next message. Returns false if more input is needed.
    fn take_message(
        &mut self,
        from: Side,
        input: &mut BytesMut,
        out: &mut Effects,
    ) -> Result<bool, FaultKind> {
        if input.len() < self.directions[index(from)].needed {
            return Ok(false);
        }
        if let Some(Unframed::Values { at, is_first: false }) = self.directions[index(from)].unframed {
            let mark = &self.description.model.unframed[at].until;
            if input.starts_with(mark) {
                let bytes = mark.len();
                pass(from, bytes, input, out);
                self.directions[index(from)].unframed = None;
                return Ok(true);
            }
            if mark.starts_with(input) {
                return Ok(false);
            }
        }
        let Judged { outcome, losses, announced, follows } = match self.pair(from) {
            Some(pair) => self.translate(from, pair, input, out)?,
            None => self.judge_undecided(from, input)?,
        };
        let rule = match (outcome, self.pair(from)) {
            (Outcome::Rewritten(_) | Outcome::LeftOut(_), Some([sender, receiver])) => {
                let direction = &self.directions[index(from)];
                let piece = direction.piece(self.description.plan(sender, receiver, from));
                Some(piece.kind_name(&direction.memories.body.slots))
            }
            _ => None,
        };
        let direction = &mut self.directions[index(from)];
        match outcome {
            Outcome::Wait(needed) => {
                direction.needed = needed.max(input.len() + 1);
                return Ok(false);
            }
            Outcome::Learned(release) => {
                direction.needed = 0;
                self.ends[index(from)].release = Some(release);
                self.learn(from, release, out);
                self.decide(out);
                return Ok(true);
            }
            Outcome::Same(bytes) => {
                let there = bytes.min(input.len());
                direction.passing = bytes - there;
                pass(from, there, input, out);
            }
            Outcome::Rewritten(bytes) => input.advance(bytes),
            Outcome::LeftOut(bytes) => {
                let there = bytes.min(input.len());
                direction.leaving_out = bytes - there;
                input.advance(there);
            }
        }
        direction.needed = 0;
        match &mut direction.unframed {
            Some(Unframed::Values { is_first, .. }) => *is_first = false,
            unframed => *unframed = follows.map(|at| Unframed::new(&self.description.model, at)),
        }
        if let Some(rule) = rule {
            out.note(Note::Translated(rule));
        }
        losses.into_iter().for_each(|loss| out.note(Note::Lost(loss)));
        if let Some(release) = announced {
            self.learn(from, release, out);
            self.splice_if_same(out);
        }
        Ok(true)
    }

    fn translate(
        &mut self,
        from: Side,
        [sender, receiver]: [usize; 2],
        input: &[u8],
        out: &mut Effects,
    ) -> Result<Judged, FaultKind> {
        let [dialer, listener] = &mut self.directions;
        let (own, other) = if from == Side::Dialer { (dialer, listener) } else { (listener, dialer) };
        let plan = self.description.plan(sender, receiver, from);
        let scene = Scene {
            plan,
            piece: own.piece(plan),
            limits: &self.limits,
            on_loss: self.hints.on_loss,
            is_fixed: self.ends[index(from)].is_fixed,
        };
        let buffer = out.buffer(from.other());
        let begin = buffer.len();
        let judged =
            judge(&scene, &mut own.memories, &mut own.questions, &mut other.questions, input, buffer);
        let is_written = matches!(judged, Ok(Judged { outcome: Outcome::Rewritten(_), .. }));
        if !is_written {
            buffer.truncate(begin);
        }
        let mut judged = judged.map_err(|failure| self.fault(failure, receiver))?;
        if let Outcome::Rewritten(bytes) | Outcome::LeftOut(bytes) = judged.outcome
            && out.is_tapped()
        {
            let direction = &self.directions[index(from)];
            let piece = direction.piece(plan);
            let slots = &direction.memories.body.slots;
            let words = |release, request: Slot, message: &[u8]| {
                let request = slots[usize::from(request)];
                tapped_words(&self.description, piece, release, from, request, message)
            };
            let [request, request_there] = REQUEST;
            let original = words(sender, request, &input[..bytes.min(input.len())]);
            let sent = out.buffer(from.other()).get(begin..).filter(|sent| !sent.is_empty());
            let sent = sent.map(|sent| words(receiver, request_there, sent)).into_iter().collect();
            let rules = vec![piece.kind_name(&direction.memories.body.slots)];
            let message = TappedMessage { rules, original, sent, losses: judged.losses.clone() };
            out.note(Note::Tapped(Box::new(message)));
        }
        if let Outcome::Rewritten(bytes) | Outcome::LeftOut(bytes) = judged.outcome
            && !self.without_rules.is_empty()
        {
            let direction = &self.directions[index(from)];
            let kind = direction.piece(plan).kind_name(&direction.memories.body.slots);
            if self.without_rules.iter().any(|without| without == kind) {
                out.buffer(from.other()).truncate(begin);
                judged.outcome = Outcome::Same(bytes);
                judged.losses.clear();
            }
        }
        Ok(judged)
    }

    /// Processes a message while the release at either end is still unknown. This succeeds only if the message announces its
    /// sender's release, or is unchanged for every possible pair of releases.
    fn judge_undecided(&mut self, from: Side, input: &[u8]) -> Result<Judged, FaultKind> {
        let description = &self.description;
        let all = 0..description.releases().len();
        let known = |release: Option<usize>| release.map_or(all.clone(), |release| release..release + 1);
        let senders = known(self.ends[index(from)].release);
        let receivers = known(self.target(from.other()));
        let side = if self.ends[index(from)].release.is_none() { from } else { from.other() };
        let refused = FaultKind::Refused(Refusal::UnknownRelease { side });
        let direction = &mut self.directions[index(from)];
        let mut same = None;
        // Why the message is damaged, for each release that its sender can have.
        let mut damages = Vec::new();
        'senders: for sender in senders.clone().rev() {
            for receiver in receivers.clone() {
                let plan = description.plan(sender, receiver, from);
                let scene = Scene {
                    plan,
                    piece: direction.piece(plan),
                    limits: &self.limits,
                    on_loss: LossPolicy::Refuse,
                    is_fixed: self.ends[index(from)].is_fixed,
                };
                let mut own = Questions::default();
                let mut asked = Questions::default();
                let judged =
                    judge(&scene, &mut direction.memories, &mut own, &mut asked, input, &mut BytesMut::new());
                let judged = match judged {
                    Ok(judged) => judged,
                    Err(damage @ Failure::Malformed(_)) => {
                        damages.push((damage, receiver));
                        continue 'senders;
                    }
                    Err(_) => return Err(refused),
                };
                match judged.outcome {
                    Outcome::Learned(_) | Outcome::Wait(_) => return Ok(judged),
                    _ if senders.len() > 1 && judged.announced.is_some() => {
                        return Ok(Outcome::Learned(judged.announced.unwrap_or_default()).into());
                    }
                    Outcome::Same(bytes) if same.is_none_or(|same| same == bytes) => same = Some(bytes),
                    _ => return Err(refused),
                }
            }
        }
        match damages.pop() {
            Some((damage, receiver)) if damages.len() + 1 == senders.len() => {
                Err(self.fault(damage, receiver))
            }
            Some(_) => Err(refused),
            None => same.map(|bytes| Outcome::Same(bytes).into()).ok_or(refused),
        }
    }

    fn fault(&self, failure: Failure, receiver: usize) -> FaultKind {
        let to = self.description.release(receiver).clone();
        match failure {
            Failure::Malformed(detail) => FaultKind::Malformed { what: "message", detail },
            Failure::Refused { what, mend } => FaultKind::Refused(Refusal::Undescribed { to, what, mend }),
            Failure::Loss(loss) => FaultKind::Refused(Refusal::Loss { to, loss: Box::new(loss) }),
            Failure::TooLarge { what, limit, max } => FaultKind::TooLarge { what, limit, max },
        }
    }
}

// === the releases of the two ends ===

impl DescribedSession {
    /// Returns the sender's release and the receiver's target release, if both are known.
    fn pair(&self, from: Side) -> Option<[usize; 2]> {
        Some([self.ends[index(from)].release?, self.target(from.other())?])
    }

    /// Returns the release that messages to `side` are translated for.
    fn target(&self, side: Side) -> Option<usize> {
        let own = self.ends[index(side)].release?;
        match &self.hints.mode {
            Mode::Pin(release) => self.description.position(release).map(|pinned| pinned.min(own)),
            _ => Some(own),
        }
    }

    /// Reports the verdict for the link once both releases are known.
    fn decide(&mut self, out: &mut Effects) {
        if self.hints.mode == Mode::Off {
            out.note(Note::Decided { verdict: Verdict::Same, target: None });
            self.splice(out);
            return;
        }
        let Some(is_same) = self.is_same() else { return };
        let target = self.target(Side::Dialer).map(|release| self.description.release(release).clone());
        let verdict = if is_same { Verdict::Same } else { Verdict::Rewrite };
        out.note(Note::Decided { verdict, target });
        self.splice_if_same(out);
    }

    /// Returns whether the link needs no translation in either direction, or `None` if a release is still unknown.
    fn is_same(&self) -> Option<bool> {
        let mut is_same = true;
        for side in Side::BOTH {
            let [sender, receiver] = self.pair(side)?;
            is_same &= sender == receiver || self.description.plan(sender, receiver, side).is_same();
        }
        Some(is_same)
    }

    /// Splices the link if it needs no translation. First waits for any server that has yet to announce its release, which may
    /// differ from the expected one.
    fn splice_if_same(&mut self, out: &mut Effects) {
        let is_certain = Side::BOTH.into_iter().all(|side| {
            let end = self.ends[index(side)];
            end.is_fixed || end.is_learned || !self.description.announces(side)
        });
        if is_certain && self.is_same() == Some(true) {
            self.splice(out);
        }
    }

    fn splice(&mut self, out: &mut Effects) {
        self.state = State::Spliced;
        out.push(Effect::Splice);
    }

    /// Records the release that a server has announced.
    fn learn(&mut self, side: Side, release: usize, out: &mut Effects) {
        let end = &mut self.ends[index(side)];
        if !end.is_learned && !end.is_fixed {
            end.is_learned = true;
            out.note(Note::Learned(side, self.description.release(release).clone()));
        }
    }
}

/// Forwards the next `bytes` bytes of input unchanged.
fn pass(from: Side, bytes: usize, input: &mut BytesMut, out: &mut Effects) {
    if bytes <= COPIED_BYTES_MAX {
        out.send_slice(from.other(), &input[..bytes]);
        input.advance(bytes);
    } else {
        out.send(from.other(), input.split_to(bytes).freeze());
    }
}
