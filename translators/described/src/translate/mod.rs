//! Runs a plan on the bytes of a message.
//!
//! Unchanged bytes are copied late and in one piece: [`Run`] remembers where the uncopied input starts. Bytes that a plan keeps
//! without reading them need not have arrived, so the start of a message can show that all of it passes unchanged.
//!
//! A length comes before the content that determines it. If nothing else depends on the length, it is patched in the output.
//! Otherwise it is *settled*: the run notes the new value and translates the message again, so that every condition, padding and
//! checksum sees it. Only a pass that changes no length is sent, and that pass has evaluated each of the receiver's expressions
//! with the values that it wrote.

mod lengths;
mod numbers;

use std::collections::BTreeMap;

use bytes::BytesMut;
use segue_core::{Grade, Loss, LossPolicy};

use crate::{
    compile::{binary, unary},
    constants::compare,
    expression::Operator,
    model::LossRule,
    plan::{Dropped, Expr, Harmless, Op, Slot},
    stop::{Failure, Stop, malformed, mend, refusal, refused, too_large},
};

/// Most passes over one message. Each level of nested varint lengths can need one.
const PASSES_MAX: usize = 16;
/// Most elements of a list that have no bytes. More would take time without any input.
pub const EMPTY_ELEMENTS_MAX: usize = 1024;

/// The values that operations leave for others.
#[derive(Debug, Default)]
pub struct Memory {
    pub slots: Vec<i128>,
    /// Position of each slot's number: in the input if it is settled, otherwise in the output.
    spots: Vec<usize>,
    marks: Vec<Mark>,
    /// Progress of the search for the end of an incomplete message. The key is where a list or a text starts, with the address of
    /// its operation; the value is the number of elements read and the position after them.
    pub reached: BTreeMap<(usize, usize), (usize, usize)>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Mark {
    input: usize,
    output: usize,
    edits: usize,
}

impl Memory {
    /// Forgets the last message, and makes room for the values of the next one.
    pub fn reset(&mut self, slots: usize, marks: usize) {
        self.slots.clear();
        self.slots.resize(slots, 0);
        self.spots.resize(slots, 0);
        self.marks.resize(marks, Mark::default());
    }
}

pub struct Run<'a> {
    /// The bytes of the message that have arrived, and perhaps later messages.
    pub data: &'a [u8],
    pub memory: &'a mut Memory,
    pub out: &'a mut BytesMut,
    pub on_loss: LossPolicy,
    /// Most bytes that the output may grow to.
    pub output_bytes_max: usize,
    position: usize,
    /// The start of the present part, in the input and in the output.
    begin: (usize, usize),
    /// The end of the present part.
    end: usize,
    /// Everything before this place is in the output, or omitted.
    copied: usize,
    /// Number of changes to the message.
    pub edits: usize,
    is_dropping: bool,
    /// The present element is omitted as a whole, which is noted already.
    is_skipping: bool,
    /// The omitted content differs from the defaults, so it is a loss.
    differs: bool,
    pub losses: Vec<Loss>,
    /// The release that the sender has announced.
    pub announced: Option<usize>,
    /// The operator has set the sender's release, so what it announces does not count.
    pub is_fixed: bool,
    /// The message answers a known question.
    pub has_question: bool,
    /// The run only searches for the end of the message, and notes its progress in [`Memory::reached`].
    pub is_search: bool,
    /// Bits of the current input byte that were read, and of the last output byte that were written.
    bits_read: usize,
    bits_written: usize,
    /// Bit fields are being written anew, including those that stay the same.
    is_packing: bool,
    /// The settled lengths that differ from the sender's, by input position and slot.
    lengths: BTreeMap<(usize, Slot), i128>,
    is_first_pass: bool,
    /// No length has changed in this pass.
    is_settled: bool,
    /// A refusal that applies only if this pass turns out to be the last.
    doubt: Option<Stop>,
}

impl<'a> Run<'a> {
    pub fn new(
        data: &'a [u8],
        end: usize,
        memory: &'a mut Memory,
        out: &'a mut BytesMut,
        on_loss: LossPolicy,
        output_bytes_max: usize,
    ) -> Self {
        let begin = out.len();
        Self {
            data,
            memory,
            out,
            on_loss,
            output_bytes_max,
            position: 0,
            begin: (0, begin),
            end,
            copied: 0,
            edits: 0,
            is_dropping: false,
            is_skipping: false,
            differs: false,
            losses: Vec::new(),
            announced: None,
            is_fixed: false,
            has_question: false,
            is_search: false,
            bits_read: 0,
            bits_written: 0,
            is_packing: false,
            lengths: BTreeMap::new(),
            is_first_pass: true,
            is_settled: true,
            doubt: None,
        }
    }

    /// Returns how many bytes of the message were read.
    pub fn position(&self) -> usize {
        self.position
    }

    /// Translates the message. If [`Self::edits`] is not 0 afterwards, the output has all of it.
    pub fn translate(&mut self, ops: &[Op]) -> Result<(), Stop> {
        for _ in 0..PASSES_MAX {
            self.apply(ops)?;
            match self.doubt.take() {
                _ if !self.is_settled => {}
                Some(refusal) => return Err(refusal),
                None if self.edits > 0 => return self.flush(),
                None => return Ok(()),
            }
            self.out.truncate(self.begin.1);
            self.losses.clear();
            (self.position, self.copied, self.edits) = (0, 0, 0);
            (self.is_first_pass, self.is_settled) = (false, true);
        }
        refused("a message whose fields need different values of one length", mend::SHARED)
    }

    /// Notes a reason to refuse the message that a later pass, with other lengths, may not find again.
    fn doubt(&mut self, refusal: Stop) {
        self.doubt.get_or_insert(refusal);
    }

    pub fn apply(&mut self, ops: &[Op]) -> Result<(), Stop> {
        for op in ops {
            match op {
                Op::Keep(bytes) => self.advance(*bytes)?,
                Op::Load(load) => self.load(load)?,
                Op::Bits(ops, is_same) => self.bits(ops, *is_same)?,
                Op::Constant(expected) => self.constant(expected)?,
                Op::KeepRest => self.position = self.end,
                Op::KeepSized(size) => {
                    let size = self.size(size)?;
                    self.advance(size)?;
                }
                Op::KeepList(count, bytes) => {
                    let size = self.size(count)?.saturating_mul(*bytes);
                    self.advance(size)?;
                }
                Op::KeepText => self.text()?,
                Op::Locate(slot, size) => {
                    let size = match size {
                        Some(size) => self.size(size)?,
                        None => self.end - self.position,
                    };
                    self.memory.slots[usize::from(*slot)] = pack(self.position, size);
                }
                Op::Number(number) => self.number(number)?,
                Op::Insert(bytes, _) => self.write(bytes)?,
                Op::InsertNumber(number) => self.insert_number(number)?,
                Op::SetLength(back, value, name) => self.write_back(back, self.value(value)?, name)?,
                Op::Unfounded(name) => {
                    self.doubt(refusal(format!("a length that requires {name}"), mend::ADD))
                }
                Op::Replace(expected, by) => {
                    self.flush()?;
                    self.constant(expected)?;
                    self.copied = self.position;
                    self.write(by)?;
                }
                Op::Drop(dropped) => self.drop(dropped)?,
                Op::PassNumber(number, slot, harmless) => {
                    let value = self.read(*number)?;
                    self.memory.slots[usize::from(*slot)] = value;
                    self.differs |= match harmless {
                        Harmless::All => false,
                        Harmless::Only(only) => value != *only,
                        Harmless::Masked { length, rest } => (value ^ rest) & !length != 0,
                        Harmless::None => true,
                    };
                }
                Op::PassRest(default, fill) => {
                    let size = self.end - self.position;
                    if size > 0 {
                        self.differs |= match fill {
                            Some(fill) => {
                                let content = fill.content(self.at(self.position, size)?);
                                !content.is_empty() && content != fill.content(default)
                            }
                            None => size != default.len() || self.at(self.position, size)? != &**default,
                        };
                    }
                    self.position = self.end;
                }
                Op::PassText(default) => {
                    let begin = self.position;
                    self.text()?;
                    let text = self.at(begin, self.position - begin - 1)?;
                    self.differs |= !text.is_empty() && text != &**default;
                }
                Op::If(condition, ops) => {
                    if self.value(condition)? != 0 {
                        self.apply(ops)?;
                    }
                }
                Op::Presence(presence) => self.presence(presence)?,
                Op::Switch(cases) => {
                    let on = self.value(&cases.on)?;
                    self.apply(cases.get(on))?;
                }
                Op::NeedQuestion(name) if !self.has_question => {
                    let what = format!("{name}, because the message answers no question that is open");
                    return refused(what, mend::QUESTION);
                }
                Op::NeedQuestion(_) => {}
                Op::Sized(sized) => self.sized(sized)?,
                Op::Repeat(repeat) => self.repeat(repeat)?,
                Op::Mark(mark) => {
                    self.memory.marks[*mark] =
                        Mark { input: self.position, output: self.written(), edits: self.edits };
                }
                Op::Checksum(checksum) => self.checksum(checksum)?,
            }
        }
        Ok(())
    }

    /// Returns the place in the output that the next byte of the input will have if it is kept.
    #[inline]
    fn written(&self) -> usize {
        self.out.len() + (self.position - self.copied)
    }

    #[inline]
    fn advance(&mut self, bytes: usize) -> Result<(), Stop> {
        if bytes > self.end - self.position {
            return malformed(format!(
                "{bytes} bytes are expected at byte {}, and the part ends after {}",
                self.position,
                self.end - self.position
            ));
        }
        self.position += bytes;
        Ok(())
    }

    /// Returns bytes of the message.
    #[inline]
    fn at(&self, begin: usize, bytes: usize) -> Result<&'a [u8], Stop> {
        self.data.get(begin..begin + bytes).ok_or(Stop::Incomplete(begin + bytes))
    }

    fn constant(&mut self, expected: &[u8]) -> Result<(), Stop> {
        let begin = self.position;
        self.advance(expected.len())?;
        compare(begin, expected, self.at(begin, expected.len())?).or_else(malformed)
    }

    /// Passes a text and the zero byte behind it.
    fn text(&mut self) -> Result<(), Stop> {
        let there = self.data.len().min(self.end);
        let key = (self.position, 0);
        let searched = self.memory.reached.get(&key).map_or(self.position, |(_, searched)| *searched);
        let text = self.data.get(searched..there).unwrap_or_default();
        match text.iter().position(|byte| *byte == 0) {
            Some(length) => self.advance(searched - self.position + length + 1),
            None if there == self.end => malformed("a text has no end"),
            None => {
                if self.is_search {
                    self.memory.reached.insert(key, (0, there.max(searched)));
                }
                Err(Stop::Incomplete(self.data.len() + 1))
            }
        }
    }

    fn flush(&mut self) -> Result<(), Stop> {
        if self.is_dropping || self.copied == self.position {
            return Ok(());
        }
        let bytes = self.at(self.copied, self.position - self.copied)?;
        self.out.extend_from_slice(bytes);
        self.copied = self.position;
        Ok(())
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), Stop> {
        self.flush()?;
        if self.out.len() + bytes.len() > self.output_bytes_max {
            return too_large(self.output_bytes_max);
        }
        self.out.extend_from_slice(bytes);
        self.edits += 1;
        Ok(())
    }

    fn drop(&mut self, dropped: &Dropped) -> Result<(), Stop> {
        self.flush()?;
        let begin = self.position;
        let (was_dropping, differed) = (self.is_dropping, self.differs);
        (self.is_dropping, self.differs) = (true, false);
        self.apply(&dropped.content)?;
        let differs = std::mem::replace(&mut self.differs, differed);
        self.is_dropping = was_dropping;
        self.copied = self.position;
        self.edits += usize::from(self.position > begin);
        if differs { self.lose(dropped.loss, &dropped.name) } else { Ok(()) }
    }

    /// Notes that something is omitted, if that is allowed.
    fn lose(&mut self, rule: LossRule, what: &str) -> Result<(), Stop> {
        if self.is_skipping {
            return Ok(());
        }
        let loss = |kind, grade| Loss { kind, grade, what: what.to_owned(), key: None, db: 0 };
        match rule {
            LossRule::Silent => {}
            LossRule::Refuse => return refused(what, mend::LEAVE_OUT),
            LossRule::Omit(kind) => self.losses.push(loss(kind, Grade::Bookkeeping)),
            LossRule::Loss(kind) if self.on_loss == LossPolicy::Degrade => {
                self.losses.push(loss(kind, Grade::Data))
            }
            LossRule::Loss(kind) => {
                return Err(Stop::Failed(Box::new(Failure::Loss(loss(kind, Grade::Data)))));
            }
        }
        Ok(())
    }

    fn size(&self, expression: &Expr) -> Result<usize, Stop> {
        let value = self.value(expression)?;
        match usize::try_from(value) {
            Ok(size) => Ok(size),
            Err(_) => malformed(format!("{value} is no size")),
        }
    }

    /// Returns the value of an expression.
    pub fn value(&self, expression: &Expr) -> Result<i128, Stop> {
        let value = match expression {
            Expr::Constant(value) => Some(*value),
            Expr::Slot(slot) => Some(self.memory.slots[usize::from(*slot)]),
            Expr::AtEnd => Some(i128::from(self.position == self.end)),
            Expr::Read => Some((self.position - self.begin.0) as i128),
            Expr::Written => Some((self.written() - self.begin.1) as i128),
            Expr::TextOf(slot, texts) => {
                let (begin, size) = unpack(self.memory.slots[usize::from(*slot)]);
                let text = self.at(begin, size)?;
                Some(texts.iter().position(|known| **known == *text).map_or(-1, |at| at as i128))
            }
            Expr::Unary(operator, inner) => unary(*operator, self.value(inner)?),
            Expr::Binary(operator, sides) => {
                let left = self.value(&sides.0)?;
                // The right side may only make sense if the left one does not decide.
                match (operator, left) {
                    (Operator::And, 0) => Some(0),
                    (Operator::Or, left) if left != 0 => Some(1),
                    _ => binary(*operator, left, self.value(&sides.1)?),
                }
            }
            Expr::Choice(parts) => {
                let [condition, first, second] = &**parts;
                Some(self.value(if self.value(condition)? != 0 { first } else { second })?)
            }
        };
        match value {
            Some(value) => Ok(value),
            None => malformed("a calculation has no result"),
        }
    }
}

fn pack(begin: usize, size: usize) -> i128 {
    (begin as i128) << 64 | size as i128
}

fn unpack(packed: i128) -> (usize, usize) {
    ((packed >> 64) as usize, packed as u64 as usize)
}
