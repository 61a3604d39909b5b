//! Carries out the steps of a recipe.
//!
//! Numbers and short copies are moved as words and blocks of a fixed size, because most of them take less time than the way to a
//! routine that copies any number of bytes.

use bytes::BytesMut;

use crate::{checksum::checksum, model::ChecksumAlgorithm, number::NumberType};

/// Size of a word. What it has too much is written over by what follows.
pub const WORD_BYTES: usize = 8;
/// Most numbers that other steps need.
pub const REGISTERS_MAX: usize = 8;
/// Short copies are made as blocks of these sizes. What a block has too much is written over, too.
const SHORT_BYTES: usize = 32;
const LONGER_BYTES: usize = 64;
/// Room in the output for words and blocks.
const ROOM_BYTES: usize = 128;
/// Most room that is made at once for short messages.
const ROOM_BYTES_MAX: usize = 4 << 10;
/// Size beyond which a message is long.
pub const LONG_BYTES: usize = 512;
/// Most memory that is reserved for messages behind the present one.
const RESERVED_BYTES_MAX: usize = 64 << 10;

/// The place of a number that other steps need.
pub type Register = usize;

#[derive(Debug, PartialEq)]
pub enum Step {
    /// Copies this many bytes.
    Copy(usize),
    CopySized(Length),
    /// Copies as many elements of this size as the number says.
    CopyList(Register, u64),
    /// Copies everything up to the end of the part.
    CopyRest,
    /// Writes the first bytes of a word.
    Write([u8; WORD_BYTES], usize),
    /// Writes these first bytes of a word in place of as many others.
    Replace([u8; WORD_BYTES], usize),
    Skip(usize),
    /// Omits a number, which must have this value: nothing else can be omitted without a loss.
    Expect(NumberType, u64),
    /// Looks at a number that stands so many bytes further on. Its value must be one of these. The bits are for the values from 0
    /// to 63.
    Check(usize, NumberType, u64),
    /// Compares the bytes that stand so many further on with a constant. Both are taken as a number.
    Demand(usize, NumberType, u64),
    /// Reads a number that other steps need, and that stands so many bytes further on. A later step copies it.
    Read(usize, NumberType, Register),
    /// Does the same with a number that comes next, and copies it.
    Load(NumberType, Register),
    /// Reads a number, and copies as many bytes as it says, and some more. The number itself is the first of them.
    CopyCounted(NumberType, Register, i64),
    /// Writes a number in another form.
    Number(NumberType, NumberType, Option<Register>),
    /// Carries out the steps this many times, or up to the end of the part.
    List(Option<Register>, Vec<Step>),
    Part(Box<Part>),
    /// Remembers where the content of the checksum begins (0) or ends (1): so many bytes further on.
    Mark(usize, usize),
    Checksum(ChecksumAlgorithm, Option<Register>, Option<(Register, NumberType)>),
    /// The checksum comes next. Its content ends before it.
    Sum(ChecksumAlgorithm, NumberType),
}

/// A part that has a size.
#[derive(Debug, PartialEq)]
pub struct Part {
    /// `None` for a part that goes to the end of the one around it.
    pub length: Option<Length>,
    pub steps: Vec<Step>,
    /// The number that holds the size, and what the size has in addition.
    pub back: Option<(Register, NumberType, i64)>,
}

/// A number of bytes that follows from a number in the message.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Length {
    pub register: Register,
    pub plus: i64,
}

/// Writes a whole message, which the input begins with, to this place in the output. Behind the place, the output has nothing of
/// use, before or afterwards. Returns the end of what was written, or `None` if the operations of the plan must do it. That is
/// the case for a message that stays as it is, too.
pub fn write(
    steps: &[Step],
    input: &[u8],
    bytes: usize,
    out: &mut BytesMut,
    begin: usize,
    output_bytes_max: usize,
) -> Option<usize> {
    let mut run = Run {
        input,
        out,
        output_bytes_max,
        values: [0; REGISTERS_MAX],
        spots: [0; REGISTERS_MAX],
        marks: [(0, begin); 2],
        is_changed: false,
    };
    let end = run.follow(steps, Place { at: 0, end: bytes, to: begin })?;
    (end.at == bytes && run.is_changed && end.to <= output_bytes_max).then_some(end.to)
}

/// Makes room behind `begin` for a message of `bytes`, with which an input of `input_bytes` begins. `growth` is what such a message
/// usually grows by.
#[inline(always)]
pub fn make_room(out: &mut BytesMut, begin: usize, input_bytes: usize, bytes: usize, growth: usize) {
    if out.len() < begin + bytes.min(LONG_BYTES) + ROOM_BYTES {
        out.truncate(begin);
        extend(out, input_bytes, bytes, growth);
    }
}

#[inline(never)]
fn extend(out: &mut BytesMut, input_bytes: usize, bytes: usize, growth: usize) {
    if out.capacity() - out.len() < bytes + growth + 2 * ROOM_BYTES {
        // The next messages, which are likely to be of the same kind, need room, too. A buffer that grows with each of them would
        // be copied several times.
        let next = input_bytes.min(RESERVED_BYTES_MAX);
        let wanted = bytes.max(next + (next / bytes.max(1) * growth).min(next)) + 2 * ROOM_BYTES;
        // A buffer of the same size as the last one takes its memory.
        out.reserve(if wanted <= RESERVED_BYTES_MAX { wanted.next_power_of_two() } else { wanted });
    }
    // The content of a long message is appended, because filling its room first would take as long as the copy.
    let room = if bytes <= LONG_BYTES { input_bytes.min(ROOM_BYTES_MAX) } else { 0 } + ROOM_BYTES;
    out.resize(out.capacity().min(out.len() + room), 0);
}

struct Run<'a> {
    /// The message, and perhaps later ones.
    input: &'a [u8],
    /// The output, and room behind it.
    out: &'a mut BytesMut,
    /// Most bytes that the output may grow to.
    output_bytes_max: usize,
    values: [u64; REGISTERS_MAX],
    /// Places of the numbers in the output.
    spots: [usize; REGISTERS_MAX],
    /// Places in the input and in the output.
    marks: [(usize, usize); 2],
    is_changed: bool,
}

/// The progress of the steps. [`Run`] does not contain it, so that it stays in the processor's registers.
#[derive(Clone, Copy)]
struct Place {
    /// The next byte of the input.
    at: usize,
    /// The end of the present part.
    end: usize,
    /// The place in the output that the next byte gets.
    to: usize,
}

impl Place {
    /// Returns whether the part has this many bytes more.
    #[inline(always)]
    fn has(&self, bytes: usize) -> Option<()> {
        (bytes <= self.end - self.at).then_some(())
    }
}

/// Result of [`Run::follow_inner`] if a step can't be carried out.
const FAILED: usize = usize::MAX;

impl Run<'_> {
    /// Follows the steps of a part or an element. Returns [`Place::at`] and [`Place::to`]: more would not fit into registers.
    #[inline(never)]
    fn follow_inner(&mut self, steps: &[Step], at: usize, end: usize, to: usize) -> (usize, usize) {
        self.follow(steps, Place { at, end, to }).map_or((FAILED, 0), |place| (place.at, place.to))
    }

    #[inline(always)]
    fn inner(&mut self, steps: &[Step], place: Place) -> Option<Place> {
        let (at, to) = self.follow_inner(steps, place.at, place.end, place.to);
        (at != FAILED).then_some(Place { at, to, ..place })
    }

    #[inline(always)]
    fn follow(&mut self, steps: &[Step], mut place: Place) -> Option<Place> {
        for step in steps {
            match step {
                Step::Copy(bytes) => self.copy(&mut place, *bytes)?,
                Step::CopySized(length) => {
                    let bytes = self.length(length)?;
                    self.copy(&mut place, bytes)?;
                }
                Step::CopyList(count, bytes) => {
                    let bytes = usize::try_from(self.value(*count).checked_mul(*bytes)?).ok()?;
                    self.copy(&mut place, bytes)?;
                }
                Step::CopyRest => {
                    let bytes = place.end - place.at;
                    self.copy(&mut place, bytes)?;
                }
                Step::Write(word, bytes) => self.put(&mut place, *word, *bytes)?,
                Step::Replace(word, bytes) => {
                    place.has(*bytes)?;
                    place.at += bytes;
                    self.put(&mut place, *word, *bytes)?;
                }
                Step::Skip(bytes) => self.skip(&mut place, *bytes)?,
                Step::Expect(number, value) => {
                    if self.read(&place, 0, *number)? != *value {
                        return None;
                    }
                    place.at += usize::from(number.bytes);
                    self.is_changed = true;
                }
                Step::Check(offset, number, values) => {
                    let value = self.read(&place, *offset, *number)?;
                    if value >= u64::from(u64::BITS) || values >> value & 1 == 0 {
                        return None;
                    }
                }
                Step::Demand(offset, number, constant) => {
                    if self.read(&place, *offset, *number)? != *constant {
                        return None;
                    }
                }
                Step::Read(offset, number, register) => {
                    let value = self.read(&place, *offset, *number)?;
                    self.keep(*register, value, place.to + offset);
                }
                Step::Load(number, register) => {
                    let value = self.read(&place, 0, *number)?;
                    self.keep(*register, value, place.to);
                    let word = word(self.input, place.at);
                    self.store(&mut place, word, usize::from(number.bytes))?;
                    place.at += usize::from(number.bytes);
                }
                Step::CopyCounted(number, register, plus) => {
                    self.copy_counted(&mut place, *number, *register, *plus)?;
                }
                Step::Number(read, write, register) => {
                    let value = self.read(&place, 0, *read)?;
                    if let Some(register) = register {
                        self.keep(*register, value, place.to);
                    }
                    place.at += usize::from(read.bytes);
                    self.put(&mut place, write.store(value)?, usize::from(write.bytes))?;
                }
                Step::List(None, steps) => {
                    while place.at < place.end {
                        place = self.inner(steps, place)?;
                    }
                }
                Step::List(Some(count), steps) => {
                    for _ in 0..self.value(*count) {
                        place = self.inner(steps, place)?;
                    }
                }
                Step::Part(part) => place = self.part(part, place)?,
                Step::Mark(offset, mark) => self.marks[mark % 2] = (place.at + offset, place.to + offset),
                Step::Checksum(algorithm, source, target) => self.checksum(*algorithm, *source, *target)?,
                Step::Sum(algorithm, number) => {
                    let [(at, to), _] = self.marks;
                    let sent = self.read(&place, 0, *number)?;
                    if checksum(*algorithm, self.input.get(at..place.at)?) != sent {
                        return None;
                    }
                    let computed = checksum(*algorithm, self.out.get(to..place.to)?);
                    self.store(&mut place, number.store(computed)?, usize::from(number.bytes))?;
                    place.at += usize::from(number.bytes);
                }
            }
        }
        Some(place)
    }

    #[inline(always)]
    fn part(&mut self, part: &Part, place: Place) -> Option<Place> {
        let bytes = match &part.length {
            Some(length) => self.length(length)?,
            None => place.end - place.at,
        };
        place.has(bytes)?;
        let end = place.at + bytes;
        let mut inner = self.inner(&part.steps, Place { end, ..place })?;
        // What the type does not describe stays in the part.
        let rest = end - inner.at;
        if rest > 0 {
            self.copy(&mut inner, rest)?;
        }
        if let Some((register, number, plus)) = part.back {
            let value = ((inner.to - place.to) as u64).checked_add_signed(-plus)?;
            if value != self.value(register) {
                self.is_changed = true;
                self.patch(register, number, value)?;
            }
        }
        Some(Place { end: place.end, ..inner })
    }

    #[inline]
    fn checksum(
        &mut self,
        algorithm: ChecksumAlgorithm,
        source: Option<Register>,
        target: Option<(Register, NumberType)>,
    ) -> Option<()> {
        let [begin, end] = self.marks;
        if let Some(source) = source
            && checksum(algorithm, self.input.get(begin.0..end.0)?) != self.value(source)
        {
            return None;
        }
        let Some((target, number)) = target else { return Some(()) };
        let computed = checksum(algorithm, self.out.get(begin.1..end.1)?);
        self.patch(target, number, computed)
    }

    #[inline(always)]
    fn value(&self, register: Register) -> u64 {
        self.values[register % REGISTERS_MAX]
    }

    #[inline(always)]
    fn keep(&mut self, register: Register, value: u64, spot: usize) {
        self.values[register % REGISTERS_MAX] = value;
        self.spots[register % REGISTERS_MAX] = spot;
    }

    #[inline(always)]
    fn length(&self, length: &Length) -> Option<usize> {
        usize::try_from(self.value(length.register).checked_add_signed(length.plus)?).ok()
    }

    /// Returns the number that stands so many bytes further on.
    #[inline(always)]
    fn read(&self, place: &Place, offset: usize, number: NumberType) -> Option<u64> {
        place.has(offset + usize::from(number.bytes))?;
        number.load(self.input, place.at + offset)
    }

    #[inline(always)]
    fn skip(&mut self, place: &mut Place, bytes: usize) -> Option<()> {
        place.has(bytes)?;
        place.at += bytes;
        self.is_changed = true;
        Some(())
    }

    #[inline(always)]
    fn copy_counted(
        &mut self,
        place: &mut Place,
        number: NumberType,
        register: Register,
        plus: i64,
    ) -> Option<()> {
        let value = self.read(place, 0, number)?;
        self.keep(register, value, place.to);
        self.copy(place, usize::try_from(value.checked_add_signed(plus)?).ok()?)
    }

    #[inline(always)]
    fn copy(&mut self, place: &mut Place, bytes: usize) -> Option<()> {
        place.has(bytes)?;
        let is_copied = bytes <= SHORT_BYTES && self.copy_block::<SHORT_BYTES>(place)
            || (SHORT_BYTES + 1..=LONGER_BYTES).contains(&bytes) && self.copy_block::<LONGER_BYTES>(place);
        if !is_copied {
            self.copy_exactly(place.at, place.to, bytes)?;
        }
        place.at += bytes;
        place.to += bytes;
        Some(())
    }

    /// Copies a whole block, if the input and the output have room for it.
    #[inline(always)]
    fn copy_block<const BYTES: usize>(&mut self, place: &Place) -> bool {
        let from = self.input.get(place.at..).and_then(<[u8]>::first_chunk::<BYTES>);
        let to = self.out.get_mut(place.to..).and_then(<[u8]>::first_chunk_mut::<BYTES>);
        let (Some(from), Some(to)) = (from, to) else { return false };
        *to = *from;
        true
    }

    #[inline(never)]
    fn copy_exactly(&mut self, at: usize, to: usize, bytes: usize) -> Option<()> {
        let from = self.input.get(at..at + bytes)?;
        if let Some(place) = self.out.get_mut(to..to + bytes) {
            place.copy_from_slice(from);
            return Some(());
        }
        if to + bytes > self.output_bytes_max {
            return None;
        }
        self.out.truncate(to);
        self.out.extend_from_slice(from);
        self.make_room(to + bytes)
    }

    /// Writes the first bytes of a word, which the sender did not send there.
    #[inline(always)]
    fn put(&mut self, place: &mut Place, word: [u8; WORD_BYTES], bytes: usize) -> Option<()> {
        self.is_changed = true;
        self.store(place, word, bytes)
    }

    #[inline(always)]
    fn store(&mut self, place: &mut Place, word: [u8; WORD_BYTES], bytes: usize) -> Option<()> {
        if place.to + WORD_BYTES > self.out.len() {
            self.make_room(place.to)?;
        }
        self.out.get_mut(place.to..place.to + WORD_BYTES)?.copy_from_slice(&word);
        place.to += bytes;
        Some(())
    }

    #[inline(never)]
    fn make_room(&mut self, to: usize) -> Option<()> {
        if to > self.output_bytes_max {
            return None;
        }
        self.out.resize(to + ROOM_BYTES, 0);
        Some(())
    }

    /// Writes another value in place of a number that is in the output already.
    #[inline(always)]
    fn patch(&mut self, register: Register, number: NumberType, value: u64) -> Option<()> {
        let spot = self.spots[register % REGISTERS_MAX];
        let (word, bytes) = (number.store(value)?, usize::from(number.bytes));
        self.out.get_mut(spot..spot + bytes)?.copy_from_slice(word.get(..bytes)?);
        Some(())
    }
}

/// Returns whether the steps can change a message.
pub fn can_change(steps: &[Step]) -> bool {
    steps.iter().any(|step| match step {
        Step::Write(..) | Step::Replace(..) | Step::Skip(_) | Step::Expect(..) | Step::Number(..) => true,
        Step::List(_, steps) => can_change(steps),
        // Its size can be counted in another way there.
        Step::Part(part) => part.back.is_some() || can_change(&part.steps),
        _ => false,
    })
}

/// Returns what a message grows by if each of its lists has one element.
pub fn growth(steps: &[Step]) -> i64 {
    let of = |step: &Step| match step {
        Step::Write(_, bytes) => *bytes as i64,
        Step::Skip(bytes) => -(*bytes as i64),
        Step::Expect(number, _) => -i64::from(number.bytes),
        Step::Number(read, write, _) => i64::from(write.bytes) - i64::from(read.bytes),
        Step::List(_, steps) => growth(steps),
        Step::Part(part) => growth(&part.steps),
        _ => 0,
    };
    steps.iter().map(of).sum()
}

/// Returns the bytes from this place on. Behind the end of the input stand zeros.
#[inline(always)]
pub fn word(input: &[u8], from: usize) -> [u8; WORD_BYTES] {
    let mut word = [0; WORD_BYTES];
    match input.get(from..from + WORD_BYTES) {
        Some(bytes) => word.copy_from_slice(bytes),
        None => {
            let bytes = input.get(from..).unwrap_or_default();
            word[..bytes.len()].copy_from_slice(bytes);
        }
    }
    word
}
