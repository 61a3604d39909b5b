//! The fastest path, which translates short messages of the most common shape without interpreting steps.
//!
//! Such a message starts with fixed-offset fields, including its length, optionally followed by a list of length-prefixed items
//! and a trailing checksum. For these messages, dispatching the steps costs more than executing them, so a template moves the
//! fixed fields as a few words and handles the rest in a hard-coded order. Anything that a template can't handle falls back to
//! the steps.

use crate::{
    checksum::checksum,
    fast::{
        shortcut::Length,
        steps::{Part, Register, Step, WORD_BYTES, word},
    },
    model::ChecksumAlgorithm,
    number::NumberType,
};

/// Maximum total size of the fixed-offset fields, in both the input and the output.
const FIXED_BYTES_MAX: usize = 32;
/// A buffer for a message's fixed-offset fields, with enough slack to access a whole word starting at any of their bytes.
type Window = [u8; FIXED_BYTES_MAX + WORD_BYTES];
/// Data up to this size is copied as one fixed-size block. Any excess bytes are overwritten by the next write.
const BLOCK_BYTES: usize = 64;

#[derive(Debug)]
pub struct Template {
    fields: Fields,
    list: Option<List>,
    /// The output's length field, and the constant to subtract from the end offset of the covered data to get that field's value.
    length: (Field, i64),
    /// The trailing checksum, which covers everything before it.
    sum: Option<(ChecksumAlgorithm, NumberType)>,
}

/// The fixed-offset fields at the start of a message.
#[derive(Debug, Default)]
struct Fields {
    /// Total size of the fields in the input; `written` is their size in the output.
    read: usize,
    written: usize,
    /// Constants to verify: input words that must have a given value under a mask.
    demands: Vec<Word>,
    /// Input fields to validate, each with a bitmask of allowed values as in [`Step::Check`].
    checks: Vec<(Field, u64)>,
    /// Words to write, by ascending output offset. Each word overwrites the excess bytes of the previous one.
    moves: Vec<(usize, Word)>,
    /// Numbers needed by later steps, with their input field and output offset.
    registers: Vec<(Register, Field, usize)>,
    is_changed: bool,
}

/// A masked word of the input, paired with a constant that is either compared with the word or merged into it.
#[derive(Clone, Copy, Debug)]
struct Word {
    at: usize,
    mask: u64,
    constant: u64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Field {
    at: usize,
    number: NumberType,
}

/// A list whose elements consist of length-prefixed data followed by a field that only one release has.
#[derive(Debug)]
struct List {
    /// The element count, or `None` if the list extends to the end of the part.
    count: Option<Field>,
    size: NumberType,
    /// Number of bytes to copy per element in addition to the value of its length prefix.
    plus: u64,
    skipped: usize,
    added: ([u8; WORD_BYTES], usize),
}

impl Template {
    /// Builds a template that has the same effect as `steps` on messages whose length is given by `frame`. Returns `None` if the
    /// steps don't have a supported shape.
    pub fn of(steps: &[Step], frame: Length) -> Option<Self> {
        let mut fields = Fields::default();
        let (part, sum) = match fields.follow(steps)? {
            [Step::Part(part)] => (part, None),
            [Step::Part(part), Step::Sum(algorithm, number)] => (part, Some((*algorithm, *number))),
            _ => return None,
        };
        let Part { length: Some(length), steps, back: Some((register, number, plus)) } = &**part else {
            return None;
        };
        let (sent, spot) = fields.register(*register)?;
        let behind = sum.map_or(0, |(_, number)| usize::from(number.bytes));
        let uncounted = fields.read + usize::try_from(length.plus).ok()? + behind;
        if length.register != *register
            || frame != Length::new(sent.at, sent.number, uncounted, fields.read, behind)
        {
            return None;
        }
        let length = (Field { at: spot, number: *number }, plus.checked_add_unsigned(fields.written as u64)?);
        let list = match fields.follow(steps)? {
            [] | [Step::CopyRest] => None,
            [Step::List(count, element)] => Some(List::of(*count, element, &fields)?),
            _ => return None,
        };
        (fields.read.max(fields.written) <= FIXED_BYTES_MAX).then_some(Self { fields, list, length, sum })
    }

    /// Translates the message of `bytes` bytes at the start of `input`, and returns its output size. Returns `None` if the slower
    /// step-by-step path must handle it, for example near the end of the input or output buffer.
    #[inline(always)]
    pub fn write(&self, input: &[u8], bytes: usize, out: &mut [u8]) -> Option<usize> {
        let window: &Window = input.first_chunk()?;
        let end = bytes.checked_sub(self.sum.map_or(0, |(_, number)| usize::from(number.bytes)))?;
        self.fields.write(window, out.first_chunk_mut()?)?;
        let (mut at, mut to) = (self.fields.read, self.fields.written);
        if let Some(list) = &self.list {
            (at, to) = list.write(window, input, end, out, (at, to))?;
        }
        if at != end {
            to = copy(input, at, end.checked_sub(at)?, out, to)?;
        }
        if !self.fields.is_changed && to == end {
            return None;
        }
        let (length, uncounted) = self.length;
        length.write((to as u64).checked_add_signed(-uncounted)?, out.first_chunk_mut()?)?;
        let Some((algorithm, number)) = self.sum else { return Some(to) };
        if checksum(algorithm, input.get(..end)?) != number.load(input, end)? {
            return None;
        }
        let (content, behind) = out.split_at_mut_checked(to)?;
        *behind.first_chunk_mut()? = number.store(checksum(algorithm, content))?;
        Some(to + usize::from(number.bytes))
    }
}

impl Fields {
    /// Merges the leading steps that operate at fixed offsets into this template, and returns the remaining steps.
    fn follow<'a>(&mut self, mut steps: &'a [Step]) -> Option<&'a [Step]> {
        while let [step, rest @ ..] = steps {
            match *step {
                Step::Copy(bytes) if bytes <= FIXED_BYTES_MAX => self.copy(bytes),
                Step::Write(word, bytes) => self.put(word, bytes),
                Step::Replace(word, bytes) => {
                    self.skip(bytes);
                    self.put(word, bytes);
                }
                Step::Skip(bytes) if bytes <= FIXED_BYTES_MAX => self.skip(bytes),
                Step::Expect(number, value) => {
                    self.demand(0, number.store(value)?, number.bytes.into());
                    self.skip(number.bytes.into());
                }
                Step::Check(offset, number, values) => {
                    self.checks.push((Field { at: self.read + offset, number }, values));
                }
                Step::Demand(offset, number, value) => {
                    self.demand(offset, number.store(value)?, number.bytes.into());
                }
                Step::Read(offset, number, register) => self.keep(register, offset, number),
                Step::Load(number, register) => {
                    self.keep(register, 0, number);
                    self.copy(number.bytes.into());
                }
                Step::Number(read, write, register) if read.is_little == write.is_little => {
                    register.into_iter().for_each(|register| self.keep(register, 0, read));
                    self.resize(read, write);
                }
                _ => break,
            }
            steps = rest;
        }
        Some(steps)
    }

    fn copy(&mut self, bytes: usize) {
        for _ in 0..bytes {
            match self.moves.last_mut() {
                Some((to, word))
                    if self.written - *to < WORD_BYTES && word.at + self.written == self.read + *to =>
                {
                    word.mask |= 0xff << (8 * (self.written - *to));
                }
                _ => self.moves.push((self.written, Word { at: self.read, mask: 0xff, constant: 0 })),
            }
            (self.read, self.written) = (self.read + 1, self.written + 1);
        }
    }

    fn put(&mut self, word: [u8; WORD_BYTES], bytes: usize) {
        for byte in word.into_iter().take(bytes).map(u64::from) {
            match self.moves.last_mut() {
                Some((to, word)) if self.written - *to < WORD_BYTES => {
                    word.constant |= byte << (8 * (self.written - *to));
                }
                _ => self.moves.push((self.written, Word { at: self.read, mask: 0, constant: byte })),
            }
            self.written += 1;
        }
        self.is_changed = true;
    }

    fn skip(&mut self, bytes: usize) {
        self.read += bytes;
        self.is_changed = true;
    }

    fn demand(&mut self, offset: usize, word: [u8; WORD_BYTES], bytes: usize) {
        let mask = mask_of(bytes);
        self.demands.push(Word { at: self.read + offset, mask, constant: u64::from_le_bytes(word) & mask });
    }

    /// Widens or narrows a number. Added bytes are zero, and removed bytes must be zero.
    fn resize(&mut self, read: NumberType, write: NumberType) {
        let common = read.bytes.min(write.bytes);
        let surplus = usize::from(read.bytes - common);
        let missing = usize::from(write.bytes - common);
        if read.is_little {
            self.copy(common.into());
        }
        if surplus > 0 {
            self.demand(0, [0; WORD_BYTES], surplus);
        }
        self.skip(surplus);
        self.put([0; WORD_BYTES], missing);
        if !read.is_little {
            self.copy(common.into());
        }
    }

    fn keep(&mut self, register: Register, offset: usize, number: NumberType) {
        self.registers.push((register, Field { at: self.read + offset, number }, self.written + offset));
    }

    /// Returns the input field and the output offset of the number stored in a register.
    fn register(&self, wanted: Register) -> Option<(Field, usize)> {
        let found = self.registers.iter().rfind(|(register, ..)| *register == wanted);
        found.map(|(_, field, spot)| (*field, *spot))
    }

    #[inline(always)]
    fn write(&self, input: &Window, out: &mut Window) -> Option<()> {
        let read = |word: &Word| u64::from_le_bytes(word_at(input, word.at)) & word.mask;
        let is_known = |(field, values): &(Field, u64)| {
            let value = field.read(input);
            value < u64::from(u64::BITS) && values >> value & 1 == 1
        };
        if !self.demands.iter().all(|word| read(word) == word.constant) || !self.checks.iter().all(is_known) {
            return None;
        }
        for (to, word) in &self.moves {
            put_at(out, *to, read(word) | word.constant);
        }
        Some(())
    }
}

impl Field {
    #[inline(always)]
    fn read(self, input: &Window) -> u64 {
        self.number.of_word(word_at(input, self.at))
    }

    /// Writes the number without touching the surrounding bytes. Returns `None` if the value does not fit.
    #[inline(always)]
    fn write(self, value: u64, out: &mut Window) -> Option<()> {
        let word = self.number.store(value)?;
        let place = out.get_mut(self.at % FIXED_BYTES_MAX..)?;
        // Reading the word around the number would have to wait for the two that it overlaps.
        match self.number.bytes {
            4 => *place.first_chunk_mut::<4>()? = *word.first_chunk()?,
            2 => *place.first_chunk_mut::<2>()? = *word.first_chunk()?,
            bytes => place.iter_mut().zip(word).take(bytes.into()).for_each(|(place, byte)| *place = byte),
        }
        Some(())
    }
}

impl List {
    fn of(count: Option<Register>, element: &[Step], fields: &Fields) -> Option<Self> {
        let count = match count {
            Some(register) => Some(fields.register(register)?.0),
            None => None,
        };
        let [Step::CopyCounted(size, _, plus), ref last] = *element else { return None };
        let (skipped, added) = match *last {
            Step::Skip(bytes) => (bytes, Default::default()),
            Step::Write(word, bytes) => (0, (word, bytes)),
            _ => return None,
        };
        Some(Self { count, size, plus: plus.try_into().ok()?, skipped, added })
    }

    /// Translates the list elements, starting at input offset `at` and output offset `to`. Returns both offsets after the last
    /// element.
    #[inline(always)]
    fn write(
        &self,
        window: &Window,
        input: &[u8],
        end: usize,
        out: &mut [u8],
        (mut at, mut to): (usize, usize),
    ) -> Option<(usize, usize)> {
        let mut left = self.count.map(|count| count.read(window));
        while left.map_or(at < end, |left| left > 0) {
            let bytes = usize::try_from(self.size.load(input, at)?.checked_add(self.plus)?).ok()?;
            let next = at.checked_add(bytes)?.checked_add(self.skipped).filter(|next| *next <= end)?;
            to = copy(input, at, bytes, out, to)?;
            *out.get_mut(to..)?.first_chunk_mut()? = self.added.0;
            (at, to, left) = (next, to + self.added.1, left.map(|left| left - 1));
        }
        Some((at, to))
    }
}

/// Copies `bytes` bytes from the input to the output, and returns the new output offset.
#[inline(always)]
fn copy(input: &[u8], at: usize, bytes: usize, out: &mut [u8], to: usize) -> Option<usize> {
    let from = input.get(at..)?;
    let place = out.get_mut(to..)?;
    match (from.first_chunk::<BLOCK_BYTES>(), place.first_chunk_mut()) {
        (Some(block), Some(place)) if bytes <= BLOCK_BYTES => *place = *block,
        _ => place.get_mut(..bytes)?.copy_from_slice(from.get(..bytes)?),
    }
    Some(to + bytes)
}

/// Returns a mask for the first `bytes` bytes of a word. `bytes` must be at least 1.
fn mask_of(bytes: usize) -> u64 {
    u64::MAX >> (8 * (WORD_BYTES - bytes))
}

// No place of a field is beyond the limit. The remainder lets the compiler know that.

#[inline(always)]
fn word_at(window: &Window, at: usize) -> [u8; WORD_BYTES] {
    word(window, at % FIXED_BYTES_MAX)
}

#[inline(always)]
fn put_at(window: &mut Window, at: usize, word: u64) {
    window[at % FIXED_BYTES_MAX..][..WORD_BYTES].copy_from_slice(&word.to_le_bytes());
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use proptest::{collection::vec, option, prelude::*};

    use super::*;
    use crate::fast::steps;

    const LENGTH: Register = 0;
    const COUNT: Register = 1;
    const SUM: (ChecksumAlgorithm, NumberType) = (ChecksumAlgorithm::Crc32c, number(4, false));

    const fn number(bytes: u8, is_little: bool) -> NumberType {
        NumberType::unsigned(bytes, is_little)
    }

    fn bytes_of(number: NumberType, value: usize) -> Vec<u8> {
        number.store(value as u64).unwrap()[..number.bytes.into()].to_vec()
    }

    /// A generated fragment of a test case: translation steps, and the input bytes that they consume.
    type Piece = (Vec<Step>, Vec<u8>);

    fn field() -> impl Strategy<Value = Piece> {
        (0..8, 1..=8u8, 1..=8u8, any::<bool>(), any::<[u8; WORD_BYTES]>()).prop_map(
            |(kind, size, other_size, is_little, word)| {
                let (form, bytes, small) = (number(size, is_little), usize::from(size), word[0] % 64);
                let (any, small_one) = (word[..bytes].to_vec(), bytes_of(form, small.into()));
                match kind {
                    0 => (vec![Step::Copy(bytes)], any),
                    1 => (vec![Step::Write(word, bytes)], Vec::new()),
                    2 => (vec![Step::Replace(word, bytes)], small_one),
                    3 => (vec![Step::Skip(bytes)], any),
                    4 => (vec![Step::Expect(form, small.into())], small_one),
                    5 => (vec![Step::Check(0, form, 1 << small), Step::Copy(bytes)], small_one),
                    6 => (vec![Step::Demand(0, form, small.into()), Step::Copy(bytes)], small_one),
                    _ => (vec![Step::Number(form, number(other_size, is_little), None)], small_one),
                }
            },
        )
    }

    fn fields() -> impl Strategy<Value = Piece> {
        vec(field(), 0..3).prop_map(|pieces| {
            let (steps, bytes): (Vec<_>, Vec<_>) = pieces.into_iter().unzip();
            (steps.into_iter().flatten().collect(), bytes.concat())
        })
    }

    /// Generates the portion of a message after the fixed-offset fields: plain data, or a list with or without a count.
    fn tail() -> impl Strategy<Value = Piece> {
        (vec(vec(any::<u8>(), 0..80), 0..3), 0..3, any::<bool>()).prop_map(|(all, kind, adds)| {
            let (size, skipped) = (number(2, true), if adds { 0 } else { 3 });
            let element = |data: &Vec<u8>| [&bytes_of(size, data.len()), data, &[7; 3][..skipped]].concat();
            let list: Vec<u8> = all.iter().flat_map(element).collect();
            let last = if adds { Step::Write(*b"abcdefgh", 5) } else { Step::Skip(skipped) };
            let element = vec![Step::CopyCounted(size, 2, 2), last];
            match kind {
                0 => (Vec::new(), all.concat()),
                1 => (vec![Step::List(None, element)], list),
                _ => (
                    vec![Step::Load(size, COUNT), Step::List(Some(COUNT), element)],
                    [&bytes_of(size, all.len()), &list, &b"rest"[..]].concat(),
                ),
            }
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4000))]

        #[test]
        fn a_template_writes_what_the_steps_write(
            (mut steps, mut message) in fields(),
            (mut inner, mut content) in fields(),
            (last_steps, last_bytes) in tail(),
            length in (2..=8u8, any::<bool>()).prop_map(|(bytes, is_little)| number(bytes, is_little)),
            has_sum in any::<bool>(),
            damage in option::of((any::<usize>(), 1..=u8::MAX)),
        ) {
            inner.extend(last_steps);
            content.extend(last_bytes);
            let (at, begin, behind) = (message.len(), message.len() + usize::from(length.bytes), 4 * usize::from(has_sum));
            let size = Some(steps::Length { register: LENGTH, plus: 0 });
            let part = Part { length: size, steps: inner, back: Some((LENGTH, length, 0)) };
            steps.extend([Step::Load(length, LENGTH), Step::Part(Box::new(part))]);
            message.extend(bytes_of(length, content.len()));
            message.extend(content);
            if has_sum {
                steps.push(Step::Sum(SUM.0, SUM.1));
                message.extend(bytes_of(SUM.1, checksum(SUM.0, &message) as usize));
            }
            let Some(template) = Template::of(&steps, Length::new(at, length, begin + behind, begin, behind)) else {
                // Few fields are too large for a template. The test fails if many cases end here.
                return Err(TestCaseError::reject("no template"));
            };
            // The session has read the length before.
            let bytes = message.len();
            if let Some((place, bits)) = damage.filter(|(place, _)| !(at..begin).contains(&(place % bytes))) {
                message[place % bytes] ^= bits;
            }
            message.extend([0xee; BLOCK_BYTES]);
            let (mut by_template, mut by_steps) = ([0xdd; 1024], BytesMut::zeroed(1024));
            let written = template.write(&message, bytes, &mut by_template).map(|end| &by_template[..end]);
            let end = steps::write(&steps, &message, bytes, &mut by_steps, 0, usize::MAX);
            prop_assert_eq!(written, end.map(|end| &by_steps[..end]));
        }
    }

    #[test]
    fn fields_beyond_the_limit_are_left_to_the_steps() {
        let template = |bytes| {
            let (length, size) = (number(1, true), Some(steps::Length { register: LENGTH, plus: 0 }));
            let part = Part { length: size, steps: vec![Step::Skip(bytes)], back: Some((LENGTH, length, 0)) };
            Template::of(
                &[Step::Load(length, LENGTH), Step::Part(Box::new(part))],
                Length::new(0, length, 1, 1, 0),
            )
        };
        assert!(template(FIXED_BYTES_MAX - 1).is_some() && template(FIXED_BYTES_MAX).is_none());
    }
}
