//! A hand-written translator between `blockd` releases 1.0 and 2.0.
//!
//! It is the baseline for the translator generated from `translators/described/blockd.ksy`. It applies the same rules, enforces the
//! same limits, and looks up outstanding requests with the same fast hash function.

use std::collections::HashMap;

use bytes::{Buf, BufMut, BytesMut};
use segue_core::{
    Answer, Effect, Effects, Fault, FaultKind, Flow, Grade, Hints, Limits, Loss, LossPolicy, Note, Question,
    Refusal, Release, Session, Side, Verdict,
};
use segue_described::KeySeed;

const HELLO: u16 = 1;
const WRITE: u16 = 2;
const READ: u16 = 3;
const ANSWER: u16 = 4;
const FLUSH_V1: u16 = 5;
const FLUSH: u16 = 6;
const SNAPSHOT: u16 = 7;

const OK: u8 = 0;
const FAILED: u8 = 1;
const BUSY: u8 = 2;

const DEFAULT_PRIORITY: u8 = 5;
/// Size of the message header: kind, tag and length.
const HEAD_BYTES: usize = 10;
const CHECKSUM_BYTES: usize = 4;
/// Unchanged data up to this size is copied into the shared output buffer.
const COPIED_BYTES_MAX: usize = 4 << 10;
/// Maximum number of outstanding requests per side.
const QUESTIONS_MAX: usize = 64 << 10;

#[derive(Clone, Copy, PartialEq)]
enum State {
    New,
    Asked,
    Translating,
    Spliced,
}

pub struct BlockdSession {
    on_loss: LossPolicy,
    limits: Limits,
    state: State,
    releases: [Option<Release>; 2],
    /// For each end of the link, whether its server runs release 2.0.
    is_new: [bool; 2],
    directions: [Direction; 2],
}

#[derive(Default)]
struct Direction {
    taken: u64,
    /// Remaining bytes of a message that is being forwarded unchanged.
    passing: usize,
    /// Remaining bytes of a message that is being dropped.
    leaving_out: usize,
    /// The message kind of each outstanding request, keyed by its tag.
    questions: HashMap<u64, u16, KeySeed>,
}

#[derive(Clone, Copy)]
struct Head {
    kind: u16,
    tag: u32,
    /// Total size of the message in bytes.
    total: usize,
}

/// What the translator does with a message.
enum Fate {
    Unchanged,
    LeftOut,
    /// The message must be rewritten. For a reply, holds the kind of the request that it answers.
    Rewritten(Option<u16>),
}

impl BlockdSession {
    pub fn new(hints: &Hints, limits: Limits) -> Self {
        let seed = KeySeed(hints.nonce.first_chunk().copied().map_or(0, u64::from_le_bytes));
        let direction = || Direction { questions: HashMap::with_hasher(seed), ..Direction::default() };
        Self {
            on_loss: hints.on_loss,
            limits,
            state: State::New,
            releases: [None, None],
            is_new: [false; 2],
            directions: [direction(), direction()],
        }
    }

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
            State::Spliced => return Ok(Flow::More),
            State::Translating => {}
        }
        while !input.is_empty() {
            let direction = &mut self.directions[from as usize];
            if direction.passing > 0 {
                let there = direction.passing.min(input.len());
                direction.passing -= there;
                pass(from, there, input, out);
                continue;
            }
            if direction.leaving_out > 0 {
                let there = direction.leaving_out.min(input.len());
                direction.leaving_out -= there;
                input.advance(there);
                continue;
            }
            let Some(mut head) = input.get(..HEAD_BYTES) else { break };
            let (kind, tag, len_body) = (head.get_u16(), head.get_u32(), head.get_u32());
            let total = HEAD_BYTES + len_body as usize + CHECKSUM_BYTES;
            match self.fate(from, kind, tag)? {
                Fate::Unchanged => {
                    // An answer has a status, which the other release may not know.
                    if kind == ANSWER && len_body > 0 {
                        match input.get(HEAD_BYTES) {
                            None => break,
                            Some(&BUSY) if self.is_new[from as usize] => {
                                if !self.rewrite(from, Head { kind, tag, total }, None, input, out)? {
                                    break;
                                }
                                continue;
                            }
                            Some(&(OK | FAILED | BUSY)) => {}
                            Some(status) => return Err(malformed(format!("the status {status} is unknown"))),
                        }
                    }
                    self.settle(from, kind, tag)?;
                    let there = total.min(input.len());
                    self.directions[from as usize].passing = total - there;
                    pass(from, there, input, out);
                }
                Fate::LeftOut => {
                    out.note(Note::Translated("snapshot"));
                    out.note(Note::Lost(self.loss("snapshot", Grade::Data)?));
                    let there = total.min(input.len());
                    self.directions[from as usize].leaving_out = total - there;
                    input.advance(there);
                }
                Fate::Rewritten(asked) => {
                    if !self.rewrite(from, Head { kind, tag, total }, asked, input, out)? {
                        break;
                    }
                }
            }
        }
        Ok(Flow::More)
    }

    fn fate(&self, from: Side, kind: u16, tag: u32) -> Result<Fate, FaultKind> {
        let to_new = self.is_new[from.other() as usize];
        Ok(match kind {
            HELLO | WRITE | READ => Fate::Rewritten(None),
            ANSWER => match self.directions[from.other() as usize].questions.get(&u64::from(tag)) {
                Some(&asked @ (WRITE | READ)) => Fate::Rewritten(Some(asked)),
                _ => Fate::Unchanged,
            },
            FLUSH_V1 if to_new => Fate::Rewritten(None),
            FLUSH if !to_new => Fate::Rewritten(None),
            FLUSH_V1 | FLUSH => Fate::Unchanged,
            SNAPSHOT if to_new => Fate::Unchanged,
            SNAPSHOT => Fate::LeftOut,
            _ => return Err(malformed(format!("the kind {kind} is unknown"))),
        })
    }

    /// Records an outstanding request or, for a reply, removes the request that it answers.
    fn settle(&mut self, from: Side, kind: u16, tag: u32) -> Result<(), FaultKind> {
        if kind == ANSWER {
            self.directions[from.other() as usize].questions.remove(&u64::from(tag));
            return Ok(());
        }
        let questions = &mut self.directions[from as usize].questions;
        if questions.len() >= QUESTIONS_MAX {
            return Err(FaultKind::TooLarge {
                what: "the number of questions without an answer",
                limit: "questions_max",
                max: QUESTIONS_MAX,
            });
        }
        questions.insert(tag.into(), kind);
        Ok(())
    }

    /// Rewrites the next message in the receiver's format. Returns false if the message is incomplete.
    fn rewrite(
        &mut self,
        from: Side,
        Head { kind, tag, total }: Head,
        asked: Option<u16>,
        input: &mut BytesMut,
        out: &mut Effects,
    ) -> Result<bool, FaultKind> {
        let max = self.limits.held_bytes_max;
        let too_large = FaultKind::TooLarge { what: "a translated message", limit: "held_bytes_max", max };
        if total > max {
            return Err(too_large);
        }
        let Some(message) = input.get(..total) else { return Ok(false) };
        let (covered, mut checksum) = message.split_at(total - CHECKSUM_BYTES);
        let (sent, computed) = (checksum.get_u32(), crc_fast::crc32_iscsi(covered));
        if sent != computed {
            return Err(malformed(format!(
                "the checksum {sent:#x} was sent, and the content has {computed:#x}"
            )));
        }
        let buffer = out.buffer(from.other());
        let begin = buffer.len();
        // Most messages grow by a few bytes.
        buffer.reserve(total + 64);
        let to_new = self.is_new[from.other() as usize];
        let kind_there = match kind {
            FLUSH_V1 => FLUSH,
            FLUSH => FLUSH_V1,
            kind => kind,
        };
        buffer.put_u16(kind_there);
        buffer.put_u32(tag);
        buffer.put_u32(0);
        let body = Body { rest: &covered[HEAD_BYTES..], to_new, out: buffer, max: begin + max };
        let lost = match kind {
            HELLO => body.hello(),
            WRITE => body.write(),
            READ => body.read(),
            ANSWER => body.answer(asked),
            _ => body.keep(),
        }?;
        let len_body = buffer.len() - begin - HEAD_BYTES;
        let len_body = u32::try_from(len_body).map_err(|_| too_large)?;
        buffer[begin + 6..begin + HEAD_BYTES].copy_from_slice(&len_body.to_be_bytes());
        let checksum = crc_fast::crc32_iscsi(&buffer[begin..]);
        buffer.put_u32(checksum);
        out.note(Note::Translated(match kind {
            HELLO => "hello",
            WRITE => "write",
            READ => "read",
            ANSWER => "answer",
            FLUSH_V1 => "flush_v1",
            _ => "flush",
        }));
        if let Some((kind, grade)) = lost {
            out.note(Note::Lost(self.loss(kind, grade)?));
        }
        self.settle(from, kind, tag)?;
        input.advance(total);
        Ok(true)
    }

    fn loss(&self, kind: &'static str, grade: Grade) -> Result<Loss, FaultKind> {
        let loss = Loss { kind, grade, what: kind.to_owned(), key: None, db: 0 };
        if grade == Grade::Data && self.on_loss == LossPolicy::Refuse {
            let to = Release::new("blockd", 1, 0, None);
            return Err(FaultKind::Refused(Refusal::Loss { to, loss: Box::new(loss) }));
        }
        Ok(loss)
    }
}

impl Session for BlockdSession {
    fn feed(&mut self, from: Side, input: &mut BytesMut, out: &mut Effects) -> Result<Flow, Fault> {
        let before = input.len();
        let flow = self.take(from, input, out);
        let taken = &mut self.directions[from as usize].taken;
        *taken += (before - input.len()) as u64;
        let position = *taken;
        flow.map_err(|kind| Fault { kind, side: from, position })
    }

    fn answer(&mut self, answer: Answer, out: &mut Effects) -> Result<(), Fault> {
        let Answer::Ends { dialer, listener, .. } = answer else { return Ok(()) };
        self.releases = [dialer.release, listener.release];
        self.is_new =
            self.releases.each_ref().map(|release| release.as_ref().is_some_and(|known| known.major() >= 2));
        let is_same = self.is_new[0] == self.is_new[1];
        self.state = if is_same { State::Spliced } else { State::Translating };
        let verdict = if is_same { Verdict::Same } else { Verdict::Rewrite };
        out.note(Note::Decided { verdict, target: self.releases[0].clone() });
        if is_same {
            out.push(Effect::Splice);
        }
        Ok(())
    }

    fn finish(&mut self, _: &mut Effects) {}

    fn held_bytes(&self) -> usize {
        0
    }
}

/// State for rewriting one message body.
struct Body<'a> {
    rest: &'a [u8],
    to_new: bool,
    out: &'a mut BytesMut,
    /// Maximum size of the output, in bytes.
    max: usize,
}

type Lost = Option<(&'static str, Grade)>;

impl<'a> Body<'a> {
    fn bytes(&mut self, count: usize) -> Result<&'a [u8], FaultKind> {
        let (bytes, rest) = self
            .rest
            .split_at_checked(count)
            .ok_or_else(|| malformed("the message ends too early".to_owned()))?;
        self.rest = rest;
        Ok(bytes)
    }

    /// Copies the rest of the body to the output unchanged.
    fn keep(self) -> Result<Lost, FaultKind> {
        self.out.extend_from_slice(self.rest);
        Ok(None)
    }

    fn hello(mut self) -> Result<Lost, FaultKind> {
        self.bytes(2)?;
        self.out.put_u16(if self.to_new { 20 } else { 10 });
        self.keep()
    }

    fn offset(&mut self) -> Result<(), FaultKind> {
        if self.to_new {
            let offset = self.bytes(4)?.get_u32();
            self.out.put_u64(offset.into());
            return Ok(());
        }
        let offset = self.bytes(8)?.get_u64();
        let narrow = u32::try_from(offset).map_err(|_| {
            let to = Release::new("blockd", 1, 0, None);
            let (what, mend) = (format!("the offset {offset}"), "blockd 1.0 can't address it");
            FaultKind::Refused(Refusal::Undescribed { to, what, mend })
        })?;
        self.out.put_u32(narrow);
        Ok(())
    }

    fn write(mut self) -> Result<Lost, FaultKind> {
        self.offset()?;
        let mut lost = None;
        if self.to_new {
            self.out.put_u8(DEFAULT_PRIORITY);
        } else if self.bytes(1)? != [DEFAULT_PRIORITY] {
            lost = Some(("priority", Grade::Data));
        }
        let num_blocks = self.bytes(2)?.get_u16();
        self.out.put_u16(num_blocks);
        for _ in 0..num_blocks {
            self.block()?;
        }
        self.keep()?;
        Ok(lost)
    }

    fn block(&mut self) -> Result<(), FaultKind> {
        let len_data = self.bytes(4)?.get_u32();
        let data = self.bytes(len_data as usize)?;
        if self.out.len() + data.len() > self.max {
            return Err(FaultKind::TooLarge {
                what: "a translated message",
                limit: "held_bytes_max",
                max: self.max,
            });
        }
        self.out.put_u32(len_data);
        self.out.extend_from_slice(data);
        if self.to_new {
            self.out.put_u32(0);
        } else {
            self.bytes(4)?;
        }
        Ok(())
    }

    fn read(mut self) -> Result<Lost, FaultKind> {
        self.offset()?;
        self.keep()
    }

    fn answer(mut self, asked: Option<u16>) -> Result<Lost, FaultKind> {
        let status = self.bytes(1)?.get_u8();
        self.out.put_u8(match status {
            BUSY if !self.to_new => FAILED,
            OK | FAILED | BUSY => status,
            _ => return Err(malformed(format!("the status {status} is unknown"))),
        });
        let mut lost = None;
        match asked {
            Some(WRITE) if self.to_new => self.out.put_u64(0),
            Some(WRITE) => {
                let is_told = self.bytes(8)?.get_u64() != 0;
                lost = is_told.then_some(("time-of-write", Grade::Bookkeeping));
            }
            Some(READ) => {
                while !self.rest.is_empty() {
                    self.block()?;
                }
            }
            _ => {}
        }
        self.keep()?;
        Ok(lost)
    }
}

fn malformed(detail: String) -> FaultKind {
    FaultKind::Malformed { what: "message", detail }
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
