//! Translates sized parts and lists, keeping their lengths, padding and checksums consistent.

use std::ops::Range;

use super::{EMPTY_ELEMENTS_MAX, Run};
use crate::{
    checksum::checksum_of,
    plan::{Back, Cause, Checksum, Fit, Presence, RESULT, Repeat, Sized},
    stop::{Stop, malformed, mend, refusal, refused, too_large},
};

/// Minimum number of list elements for which progress is saved while measuring an incomplete message, so that the next attempt can
/// resume instead of rescanning the list.
const RESUMED_ELEMENTS_MIN: usize = 64;

impl Run<'_> {
    pub(super) fn presence(&mut self, presence: &Presence) -> Result<(), Stop> {
        let is_sent = self.value(&presence.source)? != 0;
        let mut is_expected = self.value(&presence.target)? != 0;
        match &presence.cause {
            Cause::Content => {}
            // The lengths are still the sender's, so the condition may be wrong.
            Cause::Length if self.is_first_pass => {
                self.is_settled &= is_expected == is_sent;
                is_expected = is_sent;
            }
            Cause::Length => {}
            Cause::OwnLength(length) => {
                let begin = self.written();
                let agrees = if is_sent {
                    self.apply(&presence.both)?;
                    is_expected || self.written() == begin
                } else {
                    self.apply(&presence.inserted)?;
                    !is_expected || self.value(length) == Ok(0)
                };
                if !agrees {
                    self.doubt(refusal(
                        format!("{}, whose `if` contradicts its size", presence.name),
                        mend::SIZE,
                    ));
                }
                return Ok(());
            }
        }
        match (is_sent, is_expected) {
            (true, true) => self.apply(&presence.both),
            (true, false) => self.apply(&presence.dropped),
            (false, true) => self.apply(&presence.inserted),
            (false, false) => Ok(()),
        }
    }

    pub(super) fn sized(&mut self, sized: &Sized) -> Result<(), Stop> {
        let size = match &sized.size {
            Some(size) => self.size(size)?,
            None => self.end - self.position,
        };
        // Evaluated here, because it may depend on the position.
        let fit = if let Back::Fit(fit) = &sized.back { Some((fit, self.size(&fit.size))) } else { None };
        let begin = self.position;
        let written = self.written();
        self.advance(size)?;
        let outer = (self.begin, std::mem::replace(&mut self.end, self.position));
        (self.position, self.begin) = (begin, (begin, written));
        self.apply(&sized.content)?;
        match fit {
            Some((fit, Ok(size))) => self.fit(fit, size, &sized.name)?,
            Some((_, Err(stop))) => self.doubt(stop),
            None => {}
        }
        // What the type does not describe stays in the part. In one of a fixed size, zeros are reserved space.
        if self.is_dropping && self.position < self.end {
            let is_fixed = sized.size.as_ref().is_some_and(|size| size.constant().is_some());
            self.differs |=
                !is_fixed || self.at(self.position, self.end - self.position)?.iter().any(|byte| *byte != 0);
        }
        self.position = self.end;
        (self.begin, self.end) = outer;
        if self.is_dropping {
            Ok(())
        } else {
            self.write_back(&sized.back, (self.written() - written) as i128, &sized.name)
        }
    }

    /// Pads or trims the rest of the current part so that it occupies `size` bytes in the output.
    fn fit(&mut self, fit: &Fit, size: usize, name: &str) -> Result<(), Stop> {
        let Some(room) = size.checked_sub(self.written() - self.begin.1) else {
            self.doubt(refusal(format!("{name}, which does not fit into its {size} bytes"), mend::SIZE));
            return Ok(());
        };
        let mut kept = self.end - self.position;
        if kept > room {
            let rest = self.at(self.position, kept)?;
            kept = room;
            if fit.fill.content(rest).len() + usize::from(fit.fill.is_terminator) > room {
                if let Err(stop) = self.lose(fit.loss, name) {
                    self.doubt(stop);
                }
                kept = room.saturating_sub(usize::from(fit.fill.is_terminator));
                // Don't cut a UTF-8 character in two.
                while fit.is_text && kept > 0 && rest[kept] & 0xc0 == 0x80 {
                    kept -= 1;
                }
            }
        } else if kept == room {
            return Ok(());
        }
        self.position += kept;
        self.flush()?;
        (self.position, self.copied) = (self.end, self.end);
        if room - kept > self.output_bytes_max.saturating_sub(self.out.len()) {
            return too_large(self.output_bytes_max);
        }
        self.out.resize(self.out.len() + room - kept, fit.fill.byte);
        self.edits += 1;
        Ok(())
    }

    pub(super) fn repeat(&mut self, repeat: &Repeat) -> Result<(), Stop> {
        let count = repeat.count.as_ref().map(|count| self.size(count)).transpose()?;
        let key = (self.position, std::ptr::from_ref(repeat).addr());
        let (mut read, mut written, mut empty) = (0, 0, 0);
        if let Some(reached) = self.memory.reached.get(&key) {
            (read, self.position) = *reached;
        }
        let mut is_last = false;
        while !is_last
            && count.map_or(repeat.until.is_some() || self.position < self.end, |count| read < count)
        {
            let before = (self.position, self.written());
            if self.is_search && read >= RESUMED_ELEMENTS_MIN {
                self.memory.reached.insert(key, (read, self.position));
            }
            let is_kept = self.element(repeat)?;
            (read, written) = (read + 1, written + usize::from(is_kept));
            if let Some(until) = &repeat.until {
                is_last = self.value(until)? != 0;
            }
            if let Back::Last(until) = &repeat.back
                && is_last != (is_kept && self.value(until)? != 0)
            {
                self.doubt(refusal(
                    format!("{}, which would end at another element", repeat.name),
                    mend::LAST,
                ));
            }
            empty += usize::from((self.position, self.written()) == before);
            if empty > EMPTY_ELEMENTS_MAX {
                let name = &repeat.name;
                return malformed(format!(
                    "{name} has more than {EMPTY_ELEMENTS_MAX} elements without bytes"
                ));
            }
            if self.out.len() > self.output_bytes_max {
                return too_large(self.output_bytes_max);
            }
        }
        // The element that ends a list is no content by itself.
        self.differs |= repeat.is_dropped && read > usize::from(is_last);
        if self.is_dropping { Ok(()) } else { self.write_back(&repeat.back, written as i128, &repeat.name) }
    }

    /// Translates one list element. Returns false if it was dropped because the receiver has no equivalent.
    fn element(&mut self, repeat: &Repeat) -> Result<bool, Stop> {
        let part = (self.position, self.begin, self.end);
        let copied = self.copied;
        let length = self.out.len();
        let edits = self.edits;
        let had_doubt = self.doubt.is_some();
        match self.apply(&repeat.element) {
            Err(Stop::Gone) => {}
            applied => return applied.map(|()| true),
        }
        self.out.truncate(length);
        (self.position, self.begin, self.end) = part;
        (self.copied, self.edits) = (copied, edits + 1);
        self.doubt.take_if(|_| !had_doubt);
        self.flush()?;
        (self.is_dropping, self.is_skipping) = (true, true);
        self.apply(&repeat.skip)?;
        (self.is_dropping, self.is_skipping, self.differs) = (false, false, false);
        self.copied = self.position;
        Ok(false)
    }

    /// Updates the receiver's size or count field to match what was actually written.
    pub(super) fn write_back(&mut self, back: &Back, result: i128, name: &str) -> Result<(), Stop> {
        let unwritable = || format!("{name}, whose size {result} can't be written there");
        match back {
            Back::Free | Back::Fit(_) | Back::Last(_) => {}
            Back::Solve(size, _) if self.value(size) == Ok(result) => {}
            Back::Solve(_, numbers) => {
                self.doubt(refusal(unwritable(), mend::SIZE));
                self.memory.slots[usize::from(RESULT)] = result;
                let solved =
                    numbers.iter().filter_map(|(slot, value)| Some((*slot, self.value(value).ok()?)));
                let changed: Vec<_> =
                    solved.filter(|(slot, value)| self.memory.slots[usize::from(*slot)] != *value).collect();
                for (slot, value) in changed {
                    self.memory.slots[usize::from(slot)] = value;
                    self.lengths.insert((self.memory.spots[usize::from(slot)], slot), value);
                    self.is_settled = false;
                }
            }
            Back::Length { slot, number, times, plus } => {
                let value = (result - plus).checked_div_euclid(*times).unwrap_or_default();
                let Some(bytes) = number.encode(value).filter(|_| value * times + plus == result) else {
                    return refused(unwritable(), mend::SIZE);
                };
                if value != self.memory.slots[usize::from(*slot)] {
                    self.patch(self.memory.spots[usize::from(*slot)], &bytes[..usize::from(number.bytes)])?;
                }
            }
        }
        Ok(())
    }

    fn patch(&mut self, spot: usize, bytes: &[u8]) -> Result<(), Stop> {
        self.flush()?;
        self.edits += 1;
        if let Some(place) = self.out.get_mut(spot..spot + bytes.len()) {
            place.copy_from_slice(bytes);
        }
        Ok(())
    }

    pub(super) fn checksum(&mut self, checksum: &Checksum) -> Result<(), Stop> {
        let marks = |(begin, end): &(usize, usize)| [self.memory.marks[*begin], self.memory.marks[*end]];
        let over = || checksum.over.iter().map(marks);
        if checksum.is_kept() && over().all(|[begin, _]| begin.edits == self.edits) {
            return Ok(());
        }
        if let Some(slot) = checksum.source {
            let there = over().map(|[_, end]| end.input).max();
            self.at(0, there.unwrap_or_default())?;
            let ranges = over().map(|[begin, end]| begin.input..end.input);
            let computed = checksum_of(checksum.algorithm, self.data, ranges);
            let sent = checksum.algorithm.unsigned(self.memory.slots[usize::from(slot)]);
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
        let bytes = number.store(computed).unwrap_or_default();
        self.patch(self.memory.spots[usize::from(slot)], &bytes[..usize::from(number.bytes)])
    }
}
