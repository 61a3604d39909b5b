//! The interpreter that runs a plan on the bytes of a message.
//!
//! Unchanged bytes are copied lazily and in bulk: [`Run`] tracks where the uncopied input starts. Bytes that a plan keeps without
//! reading don't have to have arrived yet, so a prefix of a message can be enough to show that all of it passes through
//! unchanged.
//!
//! A length precedes the content that determines it. If nothing else depends on the length, it is patched in the output.
//! Otherwise it is *settled*: the run records the new value and translates the message again, so that all conditions, padding and
//! checksums see it. Only a pass that changes no length is sent, which guarantees that the receiver's expressions were evaluated
//! with the values actually written.

mod lengths;
mod numbers;

use std::collections::BTreeMap;

use bytes::BytesMut;
use segue_core::{Grade, Loss, LossPolicy};

use crate::{
    compile::{binary, unary},
    constants::compare,
    model::LossRule,
    plan::{Dropped, Expr, Harmless, Op, Slot},
    read::expression::Operator,
    stop::{Failure, Stop, malformed, mend, refusal, refused, too_large},
};

/// Maximum number of passes over one message. Each level of nested varint lengths may need an extra pass.
const PASSES_MAX: usize = 16;
/// Maximum number of zero-length elements in a list, so that a message can't consume CPU time without supplying input.
pub const EMPTY_ELEMENTS_MAX: usize = 1024;

/// Working storage that operations use to pass values to each other.
#[derive(Debug, Default)]
pub struct Memory {
    pub slots: Vec<i128>,
    /// For each slot, the offset of its numeric field. This is an input offset for a length that is recomputed over several passes,
    /// and an output offset otherwise.
    spots: Vec<usize>,
    marks: Vec<Mark>,
    /// Saved progress from measuring an incomplete message. The key is the start offset of a list or text plus the address of its
    /// operation; the value is the number of elements read and the offset after them.
    pub reached: BTreeMap<(usize, usize), (usize, usize)>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Mark {
    input: usize,
    output: usize,
    edits: usize,
}

impl Memory {
    /// Clears the previous message's values and sizes the storage for the next message.
    pub fn reset(&mut self, slots: usize, marks: usize) {
        self.slots.clear();
        self.slots.resize(slots, 0);
        self.spots.resize(slots, 0);
        self.marks.resize(marks, Mark::default());
    }
}

pub struct Run<'a> {
    /// The bytes of the message received so far, possibly followed by later messages.
    pub data: &'a [u8],
    pub memory: &'a mut Memory,
    pub out: &'a mut BytesMut,
    pub on_loss: LossPolicy,
    /// Maximum size of the output, in bytes.
    pub output_bytes_max: usize,
    position: usize,
    /// Input and output offsets at which the current part starts.
    begin: (usize, usize),
    /// Input offset at which the current part ends.
    end: usize,
    /// All input before this offset has been copied to the output or dropped.
    copied: usize,
    /// Number of changes made to the message so far.
    pub edits: usize,
    is_dropping: bool,
    /// Whether the current list element is being dropped as a whole, with its loss already recorded.
    is_skipping: bool,
    /// Whether the dropped content differs from its defaults, which makes dropping it a loss.
    differs: bool,
    pub losses: Vec<Loss>,
    /// The release that the sender has announced.
    pub announced: Option<usize>,
    /// Whether the operator configured the sender's release, in which case an announced release is ignored.
    pub is_fixed: bool,
    /// Whether the message is a reply to a known request.
    pub has_question: bool,
    /// Whether this run only measures the message, saving its progress in [`Memory::reached`].
    pub is_search: bool,
    /// Number of bits read from the current input byte; `bits_written` is the equivalent for the last output byte.
    bits_read: usize,
    bits_written: usize,
    /// Whether a group of bit fields is being re-encoded, including its unchanged fields.
    is_packing: bool,
    /// Lengths that earlier passes recomputed and found to differ from the sender's, keyed by input offset and slot.
    lengths: BTreeMap<(usize, Slot), i128>,
    is_first_pass: bool,
    /// Whether all lengths have stayed the same during this pass.
    is_settled: bool,
    /// A tentative reason to refuse the message. It is discarded if a changed length causes the message to be translated again.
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

    /// Returns the number of message bytes read so far.
    pub fn position(&self) -> usize {
        self.position
    }

    /// Translates the message. If [`Self::edits`] is nonzero afterwards, the output contains the complete translated message.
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

    /// Records a tentative reason to refuse the message, which is discarded if a changed length causes the message to be
    /// translated again.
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
                Op::RefuseMissing(name) => {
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

    /// Returns the output offset at which the next input byte would land if it were kept.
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

    /// Returns `bytes` bytes of the message starting at `begin`, or [`Stop::Incomplete`] if they haven't arrived.
    #[inline]
    fn at(&self, begin: usize, bytes: usize) -> Result<&'a [u8], Stop> {
        self.data.get(begin..begin + bytes).ok_or(Stop::Incomplete(begin + bytes))
    }

    fn constant(&mut self, expected: &[u8]) -> Result<(), Stop> {
        let begin = self.position;
        self.advance(expected.len())?;
        compare(begin, expected, self.at(begin, expected.len())?).or_else(malformed)
    }

    /// Advances past a NUL-terminated string.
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

    /// Records that content was dropped, or fails if the rule or the loss policy forbids it.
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

    /// Evaluates an expression.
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
