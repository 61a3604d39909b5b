//! Reads, converts and writes numbers.

use super::Run;
use crate::{
    model::LossRule,
    number::{NumberType, Packing, VARINT_BYTES_MAX},
    plan::{InsertNumber, Load, Number, Op, Outcome, Slot},
    stop::{Stop, malformed, mend, refusal, refused},
};

impl Run<'_> {
    #[inline]
    pub(super) fn read(&mut self, number: NumberType) -> Result<i128, Stop> {
        let begin = self.position;
        if let Some(bytes) = number.fixed() {
            self.advance(bytes)?;
            return Ok(number.decode(self.at(begin, bytes)?));
        }
        let there = self.data.get(begin..self.data.len().min(self.end)).unwrap_or_default();
        match number.read(there, self.bits_read) {
            Some((value, end)) => {
                (self.position, self.bits_read) = (begin + end / 8, end % 8);
                Ok(value)
            }
            None if there.len() >= VARINT_BYTES_MAX => {
                malformed(format!("the varint at byte {begin} is longer than {VARINT_BYTES_MAX} bytes"))
            }
            None if self.data.len() >= self.end => {
                malformed(format!("the number at byte {begin} is cut off"))
            }
            None => Err(Stop::Incomplete(self.data.len().max(begin) + 1)),
        }
    }

    /// Appends a number to the output.
    fn put(&mut self, number: NumberType, value: i128) -> Result<(), Stop> {
        match number.packing {
            Packing::Bytes => {
                self.write(&number.encode(value).unwrap_or_default()[..usize::from(number.bytes)])
            }
            Packing::Varint => {
                let (bytes, length) = number.encode_varint(value as u64);
                self.write(&bytes[..length])
            }
            Packing::Bits(bits) => {
                for at in 0..bits {
                    if self.bits_written == 0 {
                        self.write(&[0])?;
                    }
                    let bit = (value >> if number.is_little { at } else { bits - 1 - at }) as u8 & 1;
                    if let Some(last) = self.out.last_mut() {
                        *last |= bit << number.bit_in_byte(self.bits_written);
                    }
                    self.bits_written = (self.bits_written + 1) % 8;
                }
                Ok(())
            }
        }
    }

    /// Replaces the input between `begin` and the current position with a number.
    fn replace(&mut self, begin: usize, number: NumberType, value: i128) -> Result<(), Stop> {
        let end = std::mem::replace(&mut self.position, begin);
        self.flush()?;
        (self.position, self.copied) = (end, end);
        self.put(number, value)
    }

    /// Translates a group of bit fields packed into shared bytes. The bytes are re-encoded if any of the fields can change.
    pub(super) fn bits(&mut self, ops: &[Op], is_same: bool) -> Result<(), Stop> {
        if is_same || self.is_dropping {
            return self.apply(ops);
        }
        self.flush()?;
        let begin = self.position;
        let written = self.out.len();
        let edits = self.edits;
        self.is_packing = true;
        let applied = self.apply(ops);
        (self.is_packing, self.bits_read, self.bits_written) = (false, 0, 0);
        applied?;
        let is_changed = self.out[written..] != *self.at(begin, self.position - begin)?;
        self.edits = edits + usize::from(is_changed);
        Ok(())
    }

    #[inline]
    pub(super) fn load(&mut self, load: &Load) -> Result<(), Stop> {
        let begin = self.position;
        self.memory.spots[usize::from(load.slot)] = self.written();
        let value = self.read(load.number)?;
        self.memory.slots[usize::from(load.slot)] = value;
        if self.is_packing { self.replace(begin, load.number, value) } else { Ok(()) }
    }

    pub(super) fn number(&mut self, number: &Number) -> Result<(), Stop> {
        let begin = self.position;
        let spot = self.written();
        let value = self.read(number.read)?;
        self.memory.slots[usize::from(number.source)] = value;
        let mut there = self.convert(number, value)?;
        if number.is_settled {
            there = self.settled(number.target, begin, there, number.write, &number.name);
        } else {
            self.memory.spots[usize::from(number.target)] = spot;
        }
        self.memory.slots[usize::from(number.target)] = there;
        if number.read == number.write && there == value && !self.is_packing {
            return Ok(());
        }
        if !number.is_settled && !number.write.range().contains(&there) {
            let Some(default) = number.default.filter(|_| number.loss != LossRule::Refuse) else {
                let what = format!("the value {there} of {}, which is narrower there", number.name);
                return refused(what, mend::TOO_LARGE);
            };
            self.lose(number.loss, &number.name)?;
            there = default;
            self.memory.slots[usize::from(number.target)] = there;
        }
        self.replace(begin, number.write, there)
    }

    /// Maps a sender's value to the receiver's equivalent.
    fn convert(&mut self, number: &Number, value: i128) -> Result<i128, Stop> {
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
        let Some(values) = &number.values else { return Ok(there) };
        match values.get(value) {
            Some(Outcome::Same) => Ok(there),
            Some(Outcome::Becomes(instead, loss, name)) => self.lose(*loss, name).map(|()| *instead),
            Some(Outcome::Gone(loss, name)) => self.lose(*loss, name).and(Err(Stop::Gone)),
            None if values.passes_unknown => Ok(there),
            None => {
                refused(format!("the value {value} of {}, which its enum lacks", number.name), mend::UNKNOWN)
            }
        }
    }

    pub(super) fn insert_number(&mut self, number: &InsertNumber) -> Result<(), Stop> {
        let mut value = self.value(&number.value)?;
        self.flush()?;
        if number.is_settled {
            value = self.settled(number.slot, self.position, value, number.write, &number.name);
        } else if number.write.range().contains(&value) {
            self.memory.spots[usize::from(number.slot)] = self.out.len();
        } else {
            return refused(
                format!("the value {value} for {}, which is too narrow", number.name),
                mend::DEFAULT,
            );
        }
        self.memory.slots[usize::from(number.slot)] = value;
        self.put(number.write, value)
    }

    /// Returns the value that an earlier pass computed for the length at this input position, or `guess` if there is none.
    fn settled(&mut self, slot: Slot, position: usize, guess: i128, number: NumberType, name: &str) -> i128 {
        self.memory.spots[usize::from(slot)] = position;
        let value = self.lengths.get(&(position, slot)).copied().unwrap_or(guess);
        if !number.range().contains(&value) {
            self.doubt(refusal(format!("the length {value} in {name}, which is too narrow"), mend::SIZE));
        }
        value
    }
}
