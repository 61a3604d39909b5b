//! Maps replication offsets between the two sides of a translation.
//!
//! A replica counts the bytes that it receives, while its master counts the bytes that it sends. As long as no translated command
//! is longer than the original, padding with blank lines keeps the two equal, because a replica counts blank lines but otherwise
//! ignores them. When a translation is longer, the replica's offset runs ahead by the *shift*, and this map converts the offsets
//! that the replica acknowledges back to the master's.

use std::collections::VecDeque;

use bytes::{Buf, BufMut, Bytes, BytesMut};

/// A point in the replication stream where the relationship between the replica's and the master's offset changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Mark {
    replica: u64,
    master: u64,
    run: Run,
    /// Whether the commands after this point in the stream are dropped because the replica lacks the selected database.
    left_out: bool,
}

/// How the replica's and the master's offset advance between one [`Mark`] and the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Run {
    /// Both offsets advance together, byte for byte.
    Verbatim,
    /// The range covers a translated command. Every replica offset in it maps to the master offset at its start, because a
    /// replica never stops in the middle of a translated command.
    Still,
}

/// Maps a replica's replication offsets to its master's.
///
/// Invariants: there are between one and `marks_max` marks, ascending in both offsets, and the first is at or before the last
/// acknowledged offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetMap {
    marks: VecDeque<Mark>,
    marks_max: usize,
    replica: u64,
    master: u64,
    acknowledged: u64,
    /// Changes made since the map was last saved.
    unwritten: Unwritten,
}

/// Encoded changes to the offset map that haven't been saved yet, along with the replica and master offsets after the last
/// change.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Unwritten {
    steps: BytesMut,
    replica: u64,
    master: u64,
}

impl OffsetMap {
    /// The smallest usable limit on the number of entries in an offset map: enough for the start of the stream, one translated
    /// command, and the data after it.
    const MARKS_MIN: usize = 4;

    pub fn new(replica: u64, master: u64, marks_max: usize) -> Self {
        let start = Mark { replica, master, run: Run::Verbatim, left_out: false };
        Self {
            marks: VecDeque::from([start]),
            marks_max: marks_max.max(Self::MARKS_MIN),
            replica,
            master,
            acknowledged: master,
            unwritten: Unwritten::from(replica, master),
        }
    }

    /// Returns how far the replica's offset is ahead of the master's.
    pub fn shift(&self) -> i64 {
        self.replica.wrapping_sub(self.master).cast_signed()
    }

    /// Records bytes that were forwarded unchanged.
    pub fn passed(&mut self, bytes: u64) {
        self.replica += bytes;
        self.master += bytes;
    }

    /// Records that `taken` bytes from the master became `given` bytes for the replica.
    pub fn translated(&mut self, taken: u64, given: u64) {
        if taken == given {
            // A replica never stops inside a command, so its middle needs no mark.
            return self.passed(taken);
        }
        self.unwritten.reach(STEP_PASSED, self.replica, self.master);
        self.step(taken, given);
        self.unwritten.reach(STEP_TRANSLATED, self.replica, self.master);
    }

    /// Records whether subsequent commands are dropped because the replica lacks the selected database. This must be remembered
    /// because a master doesn't repeat the `SELECT` after a partial resync.
    pub fn leave_out(&mut self, left_out: bool) {
        if left_out != self.leaves_out() {
            self.unwritten.reach(STEP_PASSED, self.replica, self.master);
            self.switch(left_out);
            self.unwritten.put(if left_out { STEP_LEFT_OUT } else { STEP_KEPT });
        }
    }

    /// Returns whether commands are currently being dropped because the replica lacks the selected database.
    pub fn leaves_out(&self) -> bool {
        self.marks.back().is_some_and(|last| last.left_out)
    }

    fn switch(&mut self, left_out: bool) {
        let here = Mark { replica: self.replica, master: self.master, run: Run::Verbatim, left_out };
        match self.marks.back_mut() {
            Some(last) if last.replica == here.replica && last.master == here.master => *last = here,
            _ => self.push(here),
        }
    }

    fn step(&mut self, taken: u64, given: u64) {
        let left_out = self.leaves_out();
        let before = Mark { replica: self.replica, master: self.master, run: Run::Still, left_out };
        match self.marks.back_mut() {
            Some(last) if last.replica == before.replica && last.master == before.master => {
                last.run = Run::Still
            }
            _ => self.marks.push_back(before),
        }
        self.replica += given;
        self.master += taken;
        self.push(Mark { replica: self.replica, master: self.master, run: Run::Verbatim, left_out });
    }

    fn push(&mut self, mark: Mark) {
        self.marks.push_back(mark);
        if self.marks.len() > self.marks_max {
            self.merge();
        }
    }

    /// Records an offset acknowledged by the replica and returns the corresponding master offset. The result is exact or rounded
    /// down; it never decreases and never exceeds what the master has sent.
    pub fn acknowledge(&mut self, replica: u64) -> u64 {
        self.acknowledged = self.acknowledged.max(self.floor(replica));
        while self.marks.get(1).is_some_and(|next| next.replica <= replica) {
            self.marks.pop_front();
        }
        self.acknowledged
    }

    /// Converts a replica offset to a master offset like [`Self::acknowledge`], but without recording it.
    pub fn floor(&self, replica: u64) -> u64 {
        let Some(mark) = self.mark_at(replica) else { return self.acknowledged };
        match mark.run {
            Run::Verbatim => (mark.master + (replica - mark.replica)).min(self.master),
            Run::Still => mark.master,
        }
    }

    /// Returns a new map for a replica that resumes from offset `replica`, or `None` if that offset isn't a known command
    /// boundary.
    pub fn resume(&self, replica: u64) -> Option<Self> {
        if replica > self.replica {
            return None;
        }
        let mark = self.mark_at(replica)?;
        let master = match mark.run {
            Run::Verbatim => mark.master.checked_add(replica.checked_sub(mark.replica)?)?,
            Run::Still if mark.replica == replica => mark.master,
            Run::Still => return None,
        };
        let mut map = Self::new(replica, master, self.marks_max);
        map.switch(mark.left_out);
        Some(map)
    }

    pub const fn replica(&self) -> u64 {
        self.replica
    }

    pub const fn master(&self) -> u64 {
        self.master
    }

    /// Returns the last map entry at or before the replica offset `replica`. If several entries share that offset, the last is
    /// the most accurate.
    fn mark_at(&self, replica: u64) -> Option<Mark> {
        let after = self.marks.partition_point(|mark| mark.replica <= replica);
        self.marks.get(after.checked_sub(1)?).copied()
    }

    /// Halves the number of entries in the map. Offsets between the remaining entries then round down and can't be resumed from.
    /// The newest entry stays exact.
    fn merge(&mut self) {
        let last = self.marks.len() - 1;
        let mut index = 0;
        self.marks.retain_mut(|mark| {
            let keep = index % 2 == 0 || index == last;
            if index + 1 < last {
                mark.run = Run::Still;
            }
            index += 1;
            keep
        });
    }
}

// === saved form ===
//
// The whole map: u8 version = 1 | u64 replica | u64 master | u64 acknowledged | u32 count | count x (u64
// replica, u64 master, u8 run: 0 verbatim, 1 still, plus 2 if commands are omitted). Any number of steps
// follows, 17 bytes each: u8 kind (1: bytes passed unchanged, 2: a command was translated, 3: commands are left
// out from here on, 4: no longer) | u64 replica | u64 master, at the end of the step. Big endian.

const SAVED_VERSION: u8 = 1;
const MARK_BYTES: usize = 17;
const HEAD_BYTES: usize = 1 + 3 * 8 + 4;
const STEP_BYTES: usize = 17;
const STEP_PASSED: u8 = 1;
const STEP_TRANSLATED: u8 = 2;
const STEP_LEFT_OUT: u8 = 3;
const STEP_KEPT: u8 = 4;
/// Flag in the byte that encodes a saved entry's [`Run`]. It is set if commands are being dropped because the replica lacks the
/// selected database.
const LEFT_OUT: u8 = 2;

impl OffsetMap {
    /// Encodes the whole map for saving, including the changes that [`Self::take_steps`] hasn't returned yet.
    pub fn encode(&mut self) -> Bytes {
        self.unwritten = Unwritten::from(self.replica, self.master);
        let mut out = BytesMut::with_capacity(HEAD_BYTES + self.marks.len() * MARK_BYTES);
        out.put_u8(SAVED_VERSION);
        out.put_u64(self.replica);
        out.put_u64(self.master);
        out.put_u64(self.acknowledged);
        out.put_u32(u32::try_from(self.marks.len()).unwrap_or(u32::MAX));
        for mark in &self.marks {
            out.put_u64(mark.replica);
            out.put_u64(mark.master);
            let left_out = if mark.left_out { LEFT_OUT } else { 0 };
            out.put_u8(u8::from(mark.run == Run::Still) | left_out);
        }
        out.freeze()
    }

    /// Returns the changes made to the map since it was last saved, encoded for appending to the saved state. Returns `None` if
    /// there are none.
    pub fn take_steps(&mut self) -> Option<Bytes> {
        self.unwritten.reach(STEP_PASSED, self.replica, self.master);
        let steps = self.unwritten.steps.split().freeze();
        (!steps.is_empty()).then_some(steps)
    }

    /// Decodes a saved map and replays its journal. Returns `None` for input that `encode` and `take_steps` could not have
    /// produced.
    pub fn decode(mut saved: &[u8], marks_max: usize) -> Option<Self> {
        if saved.len() < HEAD_BYTES || saved.get_u8() != SAVED_VERSION {
            return None;
        }
        let replica = saved.get_u64();
        let master = saved.get_u64();
        let acknowledged = saved.get_u64();
        let count = saved.get_u32() as usize;
        if count == 0 || saved.len() < count.checked_mul(MARK_BYTES)? {
            return None;
        }
        let mut marks = VecDeque::new();
        for _ in 0..count {
            let replica_there = saved.get_u64();
            let master_there = saved.get_u64();
            let run = saved.get_u8();
            let mark = Mark {
                replica: replica_there,
                master: master_there,
                run: match run & !LEFT_OUT {
                    0 => Run::Verbatim,
                    1 => Run::Still,
                    _ => return None,
                },
                left_out: run & LEFT_OUT != 0,
            };
            let ascends = marks
                .back()
                .is_none_or(|last: &Mark| last.replica <= mark.replica && last.master <= mark.master);
            if !ascends || mark.replica > replica || mark.master > master {
                return None;
            }
            marks.push_back(mark);
        }
        let marks_max = marks_max.max(Self::MARKS_MIN);
        let unwritten = Unwritten::from(replica, master);
        let mut map = Self { marks, marks_max, replica, master, acknowledged, unwritten };
        while !saved.is_empty() {
            map.repeat(&mut saved)?;
        }
        map.unwritten = Unwritten::from(map.replica, map.master);
        Some(map)
    }

    /// Decodes one change that was appended to the saved map, and applies it.
    fn repeat(&mut self, saved: &mut &[u8]) -> Option<()> {
        if saved.len() < STEP_BYTES {
            return None;
        }
        let kind = saved.get_u8();
        let replica = saved.get_u64();
        let master = saved.get_u64();
        let given = replica.checked_sub(self.replica)?;
        let taken = master.checked_sub(self.master)?;
        match kind {
            STEP_PASSED if given == taken => {
                self.replica = replica;
                self.master = master;
            }
            STEP_TRANSLATED => self.step(taken, given),
            STEP_LEFT_OUT | STEP_KEPT if (given, taken) == (0, 0) => self.switch(kind == STEP_LEFT_OUT),
            _ => return None,
        }
        Some(())
    }
}

impl Unwritten {
    fn from(replica: u64, master: u64) -> Self {
        Self { steps: BytesMut::new(), replica, master }
    }

    /// Records a change that advances the map to these offsets, unless it is already there.
    fn reach(&mut self, kind: u8, replica: u64, master: u64) {
        if (self.replica, self.master) != (replica, master) {
            (self.replica, self.master) = (replica, master);
            self.put(kind);
        }
    }

    /// Encodes a change of the given kind, along with the current replica and master offsets.
    fn put(&mut self, kind: u8) {
        self.steps.put_u8(kind);
        self.steps.put_u64(self.replica);
        self.steps.put_u64(self.master);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn map() -> OffsetMap {
        OffsetMap::new(100, 100, 1024)
    }

    #[test]
    fn unchanged_bytes_map_one_to_one() {
        let mut map = map();
        map.passed(50);
        assert_eq!((map.shift(), map.floor(130), map.acknowledge(150)), (0, 130, 150));
    }

    #[test]
    fn a_longer_translation_shifts_the_offset_and_has_no_middle() {
        let mut map = map();
        map.passed(10);
        map.translated(20, 50);
        map.passed(5);
        assert_eq!(map.shift(), 30);
        assert_eq!([109, 110, 130, 159, 160, 165].map(|r| map.floor(r)), [109, 110, 110, 110, 130, 135]);
        assert!(map.resume(130).is_none(), "a translated command has no middle");
        assert_eq!(map.resume(160).unwrap().shift(), 30);
    }

    #[test]
    fn a_dropped_command_is_acknowledged_with_what_came_before_it() {
        let mut map = map();
        map.translated(20, 50);
        map.translated(30, 0);
        assert_eq!((map.shift(), map.acknowledge(150)), (0, 150));
    }

    #[test]
    fn acknowledgements_never_decrease_and_never_exceed_the_sent_bytes() {
        let mut map = map();
        map.passed(50);
        assert_eq!(map.acknowledge(140), 140);
        assert_eq!(map.acknowledge(120), 140);
        assert_eq!(map.acknowledge(u64::MAX), 150);
    }

    #[test]
    fn only_offsets_between_the_first_mark_and_the_last_byte_can_be_resumed() {
        let mut map = map();
        map.passed(50);
        map.acknowledge(120);
        assert!(map.resume(151).is_none());
        assert!(map.resume(99).is_none());
        assert!(map.resume(150).is_some());
    }

    proptest! {
        /// Compares the map with a simple model: a list of all steps.
        #[test]
        fn floor_is_exact_between_commands_and_never_too_high(
            steps in prop::collection::vec((0..3, 1u64..40, 0u64..60), 1..60),
            marks_max in 4usize..40,
        ) {
            let mut map = OffsetMap::new(7, 5, marks_max);
            let mut edges = vec![(7, 5)];
            let (mut replica, mut master) = (7u64, 5u64);
            let mut left_out = vec![((7, 5), false)];
            for (kind, taken, given) in steps {
                match kind {
                    0 => {
                        map.passed(taken);
                        replica += taken;
                        master += taken;
                    }
                    1 => {
                        map.translated(taken, given);
                        replica += given;
                        master += taken;
                    }
                    _ => map.leave_out(!map.leaves_out()),
                }
                left_out.push(((replica, master), map.leaves_out()));
                edges.push((replica, master));
                prop_assert!(map.marks.len() <= marks_max.max(OffsetMap::MARKS_MIN) );
            }
            prop_assert_eq!(map.floor(replica), master);
            for r in 7..=replica {
                let truth = edges.iter().filter(|(edge, _)| *edge <= r).map(|(_, m)| *m).max().unwrap();
                let next = edges.iter().filter(|(edge, _)| *edge > r).map(|(_, m)| *m).min().unwrap_or(truth);
                prop_assert!(map.floor(r) <= truth.max(next), "floor({r})");
                if let Some(resumed) = map.resume(r) {
                    // After several commands that gave the replica nothing, any of them is a correct place.
                    let lowest = edges.iter().filter(|(edge, _)| *edge == r).map(|(_, m)| *m).min();
                    prop_assert!((lowest.unwrap_or(truth)..=next.max(truth)).contains(&resumed.master));
                    let there = left_out.iter().rfind(|(edge, _)| *edge == (r, resumed.master));
                    prop_assert!(there.is_none_or(|(_, left_out)| *left_out == resumed.leaves_out()));
                }
            }
            let mut saved = BytesMut::from(&OffsetMap::new(7, 5, marks_max).encode()[..]);
            saved.extend_from_slice(&map.take_steps().unwrap());
            prop_assert_eq!(map.take_steps(), None);
            let journalled = OffsetMap::decode(&saved, marks_max);
            prop_assert_eq!(journalled.as_ref(), Some(&map), "from the journal");
            let whole = map.encode();
            prop_assert_eq!(OffsetMap::decode(&whole, marks_max), Some(map), "from the whole");
        }

        #[test]
        fn decoding_anything_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..120)) {
            let _ = OffsetMap::decode(&bytes, 16);
        }
    }
}
