//! Executes the steps of a recipe, which is a translation specialized for one message kind.
//!
//! Numbers and short byte ranges are copied as fixed-size words and blocks, which is usually faster than calling a
//! variable-length `memcpy`.

use bytes::BytesMut;

use crate::{checksum::checksum, model::ChecksumAlgorithm, number::NumberType};

/// Size of the words in which numbers are written to the output. A whole word is always written; any excess bytes are overwritten
/// by the next write.
pub const WORD_BYTES: usize = 8;
/// Number of registers, the variables in which one fast-path step stores a number for later steps.
pub const REGISTERS_MAX: usize = 8;
/// Block size for short copies. As with words, any excess bytes are overwritten by the next write.
const SHORT_BYTES: usize = 32;
const LONGER_BYTES: usize = 64;
/// Spare bytes kept at the end of the output so that whole words and blocks can be written.
const ROOM_BYTES: usize = 128;
/// Maximum number of output bytes zero-filled at once for short messages.
const ROOM_BYTES_MAX: usize = 4 << 10;
/// Messages above this size count as long. They don't use the template fast path, and are appended to the output instead of being
/// written into pre-filled space.
pub const LONG_BYTES: usize = 512;
/// Maximum output capacity reserved in advance for subsequent messages.
const RESERVED_BYTES_MAX: usize = 64 << 10;

/// Index of a variable in which one step stores a number for later steps.
pub type Register = usize;

#[derive(Debug, PartialEq)]
pub enum Step {
    /// Copies the given number of bytes unchanged.
    Copy(usize),
    CopySized(Length),
    /// Copies a list of elements of the given size, taking the element count from the register.
    CopyList(Register, u64),
    /// Copies all remaining bytes of the enclosing nested type.
    CopyRest,
    /// Inserts constant bytes into the output. Holds the bytes, padded to a word, and how many of them to write.
    Write([u8; WORD_BYTES], usize),
    /// Replaces input bytes with the same number of constant bytes. Holds the new bytes, padded to a word, and their count.
    Replace([u8; WORD_BYTES], usize),
    Skip(usize),
    /// Drops a number, which must have the given value because dropping any other would be a loss.
    Expect(NumberType, u64),
    /// Checks a number in the input without consuming it. Holds its offset from the current position, its encoding, and a bitmask
    /// of the allowed values from 0 to 63.
    Check(usize, NumberType, u64),
    /// Checks that input bytes equal a constant, without consuming them. Holds their offset from the current position, the
    /// encoding in which to read them as a number, and the expected value.
    Demand(usize, NumberType, u64),
    /// Loads a number from the input into a register without consuming it; a later step copies it. The first field is the
    /// number's offset from the current position.
    Read(usize, NumberType, Register),
    /// Loads the next number into a register and copies it to the output.
    Load(NumberType, Register),
    /// Copies a length-prefixed field: loads the prefix into a register, then copies `prefix + addend` bytes, starting with the
    /// prefix itself.
    CopyCounted(NumberType, Register, i64),
    /// Converts a number from the first encoding to the second.
    Number(NumberType, NumberType, Option<Register>),
    /// Repeats the steps as many times as the register specifies or, without a register, until the end of the part.
    List(Option<Register>, Vec<Step>),
    Part(Box<Part>),
    /// Records a boundary of the checksummed range. The first field is its offset from the current position, and the second is 0
    /// for the start of the range or 1 for its end.
    Mark(usize, usize),
    Checksum(ChecksumAlgorithm, Option<Register>, Option<(Register, NumberType)>),
    /// Verifies and recomputes a checksum that immediately follows the bytes it covers.
    Sum(ChecksumAlgorithm, NumberType),
}

/// A size-delimited part of a message.
#[derive(Debug, PartialEq)]
pub struct Part {
    /// The size of the part, or `None` if it extends to the end of the enclosing part.
    pub length: Option<Length>,
    pub steps: Vec<Step>,
    /// The length field to patch: its register, its encoding, and the number of bytes in the part that it doesn't count.
    pub back: Option<(Register, NumberType, i64)>,
}

/// A byte count computed as a register's value plus a constant.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Length {
    pub register: Register,
    pub plus: i64,
}

/// Translates the complete message at the start of `input`, writing it to `out` at offset `begin`. Anything in `out` past the
/// written bytes is scratch space.
///
/// Returns the end offset of the output, or `None` if the plan interpreter must handle the message. Also returns `None` if the
/// message turns out to be unchanged.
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

/// Ensures that `out` has space after `begin` for a message of `bytes` bytes. `input_bytes` is the total buffered input,
/// including that message, and `growth` is how much such a message typically grows.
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
    /// The bytes of the current message, possibly followed by later messages.
    input: &'a [u8],
    /// The output, followed by scratch space.
    out: &'a mut BytesMut,
    /// Maximum size of the output, in bytes.
    output_bytes_max: usize,
    values: [u64; REGISTERS_MAX],
    /// For each register, the output offset at which its number was written, so that the number can be patched later.
    spots: [usize; REGISTERS_MAX],
    /// Start and end of the checksummed range, each as an input offset and an output offset.
    marks: [(usize, usize); 2],
    is_changed: bool,
}

/// The current input and output positions. They are kept outside [`Run`] so that they can stay in CPU registers.
#[derive(Clone, Copy)]
struct Place {
    /// Offset of the next input byte.
    at: usize,
    /// Input offset at which the current part ends.
    end: usize,
    /// Offset of the next output byte.
    to: usize,
}

impl Place {
    /// Returns `Some` if at least `bytes` bytes remain in the current part.
    #[inline(always)]
    fn has(&self, bytes: usize) -> Option<()> {
        (bytes <= self.end - self.at).then_some(())
    }
}

/// Sentinel value that [`Run::follow_inner`] returns when a step fails.
const FAILED: usize = usize::MAX;

impl Run<'_> {
    /// Runs the steps of a part or list element. Returns only [`Place::at`] and [`Place::to`], so that the result fits in CPU
    /// registers.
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

    /// Reads the number `offset` bytes ahead of the current position, without consuming it.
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

    /// Copies a fixed-size block of `BYTES` bytes. Returns false if the input or the output is too short.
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

    /// Writes the first `bytes` bytes of `word` and marks the message as changed.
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

    /// Overwrites a number that has already been written to the output.
    #[inline(always)]
    fn patch(&mut self, register: Register, number: NumberType, value: u64) -> Option<()> {
        let spot = self.spots[register % REGISTERS_MAX];
        let word = number.store(value)?;
        let bytes = usize::from(number.bytes);
        self.out.get_mut(spot..spot + bytes)?.copy_from_slice(word.get(..bytes)?);
        Some(())
    }
}

/// Returns whether executing these fast-path steps can change a message.
pub fn can_change(steps: &[Step]) -> bool {
    steps.iter().any(|step| match step {
        Step::Write(..) | Step::Replace(..) | Step::Skip(_) | Step::Expect(..) | Step::Number(..) => true,
        Step::List(_, steps) => can_change(steps),
        // Its size can be counted in another way there.
        Step::Part(part) => part.back.is_some() || can_change(&part.steps),
        _ => false,
    })
}

/// Returns how many bytes a message grows by, assuming one element per list.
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

/// Returns the word at offset `from`, zero-padded if it extends past the end of the input.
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
