//! Carries out a plan on the bytes of a message.
//!
//! Bytes that stay the same are copied late and in one piece: [`Run`] remembers from where on nothing was copied yet. What a
//! plan keeps without a look need not have arrived, so that the beginning of a message can tell that it stays as it is.

use std::ops::Range;

use bytes::BytesMut;
use segue_core::{Grade, Loss, LossPolicy};

use crate::{
    checksum::checksum_of,
    compile::{binary, unary},
    constants::compare,
    expression::Operator,
    model::{LossRule, NumberType},
    plan::{Back, Checksum, Dropped, Expr, Harmless, Number, Op, Outcome, Repeat, Sized},
    stop::{Failure, Stop, malformed, mend, refused, too_large},
};

/// Most elements of a list that have no bytes. More would take time without any input.
const EMPTY_ELEMENTS_MAX: usize = 1024;

/// The values that operations leave for others.
#[derive(Debug, Default)]
pub struct Memory {
    pub slots: Vec<i128>,
    /// Places of the numbers in the output, by their slots.
    spots: Vec<usize>,
    marks: Vec<Mark>,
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
    /// The end of the present part.
    end: usize,
    /// Everything before this place is in the output, or left out.
    copied: usize,
    /// Number of changes to the message.
    pub edits: usize,
    is_dropping: bool,
    /// The present element is left out as a whole, which is noted already.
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
        Self {
            data,
            memory,
            out,
            on_loss,
            output_bytes_max,
            position: 0,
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
        }
    }

    /// Returns how many bytes of the message were read.
    pub fn position(&self) -> usize {
        self.position
    }

    /// Copies what is left to copy.
    pub fn finish(&mut self) -> Result<(), Stop> {
        self.flush()
    }

    pub fn apply(&mut self, ops: &[Op]) -> Result<(), Stop> {
        for op in ops {
            match op {
                Op::Keep(bytes) => self.advance(*bytes)?,
                Op::Load(load) => {
                    self.memory.spots[usize::from(load.slot)] = self.written();
                    self.memory.slots[usize::from(load.slot)] = self.read(load.number)?;
                }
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
                Op::InsertNumber(number) => {
                    let value = self.value(&number.value)?;
                    let Some(bytes) = number.write.encode(value) else {
                        let what = format!("the value {value} for {}, which is too narrow", number.name);
                        return refused(what, mend::DEFAULT);
                    };
                    self.flush()?;
                    if let Some(slot) = number.slot.map(usize::from) {
                        self.memory.slots[slot] = value;
                        self.memory.spots[slot] = self.out.len();
                    }
                    self.write(&bytes[..usize::from(number.write.bytes)])?;
                }
                Op::SetEmpty(back) => self.compute_back(back, 0, "a list")?,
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
                        Harmless::None => true,
                    };
                }
                Op::PassRest(default) => {
                    let size = self.end - self.position;
                    if size > 0 {
                        self.differs |= size != default.len() || self.at(self.position, size)? != &**default;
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
                Op::Presence(presence) => {
                    match (self.value(&presence.source)? != 0, self.value(&presence.target)? != 0) {
                        (true, true) => self.apply(&presence.both)?,
                        (true, false) => self.apply(&presence.dropped)?,
                        (false, true) => self.apply(&presence.inserted)?,
                        (false, false) => {}
                    }
                }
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

    #[inline]
    fn read(&mut self, number: NumberType) -> Result<i128, Stop> {
        let (begin, bytes) = (self.position, usize::from(number.bytes));
        self.advance(bytes)?;
        Ok(number.decode(self.at(begin, bytes)?))
    }

    /// Passes a text and the zero byte behind it.
    fn text(&mut self) -> Result<(), Stop> {
        let there = self.data.len().min(self.end);
        let text = self.data.get(self.position..there).unwrap_or_default();
        match text.iter().position(|byte| *byte == 0) {
            Some(length) => self.advance(length + 1),
            None if there == self.end => malformed("a text has no end"),
            None => Err(Stop::Incomplete(self.data.len() + 1)),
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

    fn number(&mut self, number: &Number) -> Result<(), Stop> {
        let spot = self.written();
        let begin = self.position;
        let value = self.read(number.read)?;
        let mut there = value;
        if let Some(announced) = &number.announced {
            // A value between two releases counts as the older one.
            let known = announced.releases.iter().rev().find(|(first, _)| value >= *first);
            if let Some((_, release)) = known.or(announced.releases.first()) {
                self.announced = Some(*release);
                if *release != announced.sender && !self.is_fixed {
                    return Err(Stop::Learned(*release));
                }
            }
            there = announced.write.unwrap_or(value);
        }
        if let Some(values) = &number.values {
            match values.get(value) {
                Some(Outcome::Same) => {}
                Some(Outcome::Becomes(instead, loss, name)) => {
                    self.lose(*loss, name)?;
                    there = *instead;
                }
                Some(Outcome::Gone(loss, name)) => {
                    self.lose(*loss, name)?;
                    return Err(Stop::Gone);
                }
                None if values.passes_unknown => {}
                None => {
                    let what = format!("the value {value} of {}, which its enum lacks", number.name);
                    return refused(what, mend::UNKNOWN);
                }
            }
        }
        self.memory.slots[usize::from(number.source)] = value;
        if number.read == number.write && there == value {
            self.memory.slots[usize::from(number.target)] = there;
            self.memory.spots[usize::from(number.target)] = spot;
            return Ok(());
        }
        let bytes = match (number.write.encode(there), &number.default) {
            (Some(bytes), _) => bytes,
            (None, Some(default)) if number.loss != LossRule::Refuse => {
                self.lose(number.loss, &number.name)?;
                there = self.value(default)?;
                number.write.encode(there).unwrap_or_default()
            }
            (None, _) => {
                let what = format!("the value {there} of {}, which is narrower there", number.name);
                return refused(what, mend::TOO_LARGE);
            }
        };
        self.memory.slots[usize::from(number.target)] = there;
        let end = std::mem::replace(&mut self.position, begin);
        self.flush()?;
        (self.position, self.copied) = (end, end);
        self.memory.spots[usize::from(number.target)] = self.out.len();
        self.write(&bytes[..usize::from(number.write.bytes)])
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

    /// Notes that something is left out, if that is allowed.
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

    fn sized(&mut self, sized: &Sized) -> Result<(), Stop> {
        let size = match &sized.size {
            Some(size) => self.size(size)?,
            None => self.end - self.position,
        };
        let begin = self.position;
        self.advance(size)?;
        let outer = std::mem::replace(&mut self.end, self.position);
        self.position = begin;
        let written = self.written();
        self.apply(&sized.content)?;
        // What the type does not describe stays in the part.
        self.differs |= self.is_dropping && self.position < self.end;
        self.position = self.end;
        self.end = outer;
        if self.is_dropping {
            return Ok(());
        }
        let there = self.written() - written;
        self.compute_back(&sized.back, there, &sized.name)
    }

    fn repeat(&mut self, repeat: &Repeat) -> Result<(), Stop> {
        let count = match &repeat.count {
            Some(count) => Some(self.size(count)?),
            None => None,
        };
        let (mut read, mut written, mut empty) = (0_usize, 0_usize, 0);
        while count.map_or(self.position < self.end, |count| read < count) {
            let begin = (self.position, self.end);
            let (copied, length, edits) = (self.copied, self.out.len(), self.edits);
            match self.apply(&repeat.element) {
                Ok(()) => written += 1,
                Err(Stop::Gone) => {
                    // Takes back what was written of the element, and passes the rest of it.
                    self.out.truncate(length);
                    (self.position, self.end) = begin;
                    (self.copied, self.edits) = (copied, edits + 1);
                    self.flush()?;
                    (self.is_dropping, self.is_skipping) = (true, true);
                    self.apply(&repeat.skip)?;
                    (self.is_dropping, self.is_skipping, self.differs) = (false, false, false);
                    self.copied = self.position;
                }
                Err(stop) => return Err(stop),
            }
            read += 1;
            empty += usize::from(self.position == begin.0);
            if empty > EMPTY_ELEMENTS_MAX {
                return malformed(format!(
                    "{} has more than {EMPTY_ELEMENTS_MAX} elements without bytes",
                    repeat.name
                ));
            }
            if self.out.len() > self.output_bytes_max {
                return too_large(self.output_bytes_max);
            }
        }
        if repeat.is_dropped {
            self.differs |= read > 0;
            return Ok(());
        }
        if self.is_dropping { Ok(()) } else { self.compute_back(&repeat.back, written, &repeat.name) }
    }

    /// Writes the length or the count of what was written.
    fn compute_back(&mut self, back: &Back, result: usize, name: &str) -> Result<(), Stop> {
        let result = result as i128;
        match back {
            Back::Free => Ok(()),
            Back::Exact(expected) => {
                let expected = self.value(expected)?;
                if expected == result {
                    return Ok(());
                }
                let what =
                    format!("{name}, which would have the size {result} there and must have {expected}");
                refused(what, mend::SIZE)
            }
            Back::Length { slot, number, times, plus } => {
                let slot = usize::from(*slot);
                let value = (result - plus).checked_div_euclid(*times).unwrap_or_default();
                if value == self.memory.slots[slot] {
                    return Ok(());
                }
                let bytes = number.encode(value).filter(|_| value * times + plus == result);
                let Some(bytes) = bytes else {
                    return refused(
                        format!("{name}, whose size {result} can't be written there"),
                        mend::SIZE,
                    );
                };
                self.patch(self.memory.spots[slot], &bytes[..usize::from(number.bytes)])
            }
        }
    }

    fn patch(&mut self, spot: usize, bytes: &[u8]) -> Result<(), Stop> {
        self.flush()?;
        self.edits += 1;
        if let Some(place) = self.out.get_mut(spot..spot + bytes.len()) {
            place.copy_from_slice(bytes);
        }
        Ok(())
    }

    fn checksum(&mut self, checksum: &Checksum) -> Result<(), Stop> {
        let marks = |(begin, end): &(usize, usize)| [self.memory.marks[*begin], self.memory.marks[*end]];
        let over = || checksum.over.iter().map(marks);
        if checksum.source.is_some() && !over().any(|[begin, _]| begin.edits != self.edits) {
            return Ok(());
        }
        if let Some(slot) = checksum.source {
            let there = over().map(|[_, end]| end.input).max();
            self.at(0, there.unwrap_or_default())?;
            let ranges = over().map(|[begin, end]| begin.input..end.input);
            let computed = i128::from(checksum_of(checksum.algorithm, self.data, ranges));
            let sent = self.memory.slots[usize::from(slot)];
            if sent != computed {
                return malformed(format!(
                    "the checksum {sent:#x} was sent, and the content has {computed:#x}"
                ));
            }
        }
        let Some((slot, number)) = checksum.target else { return Ok(()) };
        let ranges: Vec<Range<usize>> = over().map(|[begin, end]| begin.output..end.output).collect();
        self.flush()?;
        let computed = checksum_of(checksum.algorithm, self.out, ranges.into_iter());
        let bytes = number.encode(i128::from(computed)).unwrap_or_default();
        self.patch(self.memory.spots[usize::from(slot)], &bytes[..usize::from(number.bytes)])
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
