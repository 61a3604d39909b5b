//! Writes a ziplist (`ziplist.c` of Redis 5.0).
//!
//! ```text
//! u32 LE total bytes, u32 LE offset of the last entry, u16 LE count (65535: not known), entries, 0xff
//! entry: length of the entry before (u8 below 254, else 254 and u32 LE), encoding, data
//!   00llllll                      text below 64 bytes
//!   01llllll llllllll             text below 16384 bytes
//!   10000000 + u32 BE length      text
//!   1111nnnn                      nnnn−1, in 0..=12
//!   11111110 + i8, 11000000 + i16 LE, 11110000 + i24 LE, 11010000 + i32 LE, 11100000 + i64 LE
//! ```

use super::{
    encoding::Damage,
    listpack::{Entries, SHORT_BYTES, ShortText},
};

const HEAD_BYTES: usize = 10;
pub const END: u8 = 0xff;
const TOO_LARGE: Damage = Damage("ziplist: larger than 4 GiB");
const NO_ROOM: Damage = Damage("ziplist: more entries than announced");

/// Maximum overhead of an entry: the previous entry's length, plus the encoding header or an integer value.
const FRAME_BYTES_MAX: usize = 5 + 9;

/// Builds a ziplist. All methods are inlined so that the fields can stay in CPU registers.
#[derive(Debug)]
pub struct Writer<'a> {
    /// The output buffer, whose first `len` bytes are the ziplist so far.
    bytes: &'a mut [u8],
    len: usize,
    /// Offset of the last entry.
    last: usize,
    count: u64,
}

impl<'a> Writer<'a> {
    /// Starts a ziplist in `memory`, sized for entries that occupy `packed_bytes` in a listpack.
    #[inline(always)]
    pub fn new(memory: &'a mut Vec<u8>, packed_bytes: usize) -> Self {
        // The entries that grow most are the integers from 13 to 127, from two bytes to three.
        let wanted = HEAD_BYTES + packed_bytes + packed_bytes / 2 + FRAME_BYTES_MAX + SHORT_BYTES;
        if memory.len() < wanted {
            memory.resize(wanted, 0);
        }
        Self { bytes: memory, len: HEAD_BYTES, last: HEAD_BYTES, count: 0 }
    }

    /// Consumes the leading run of short strings from `entries`. They have the same size in a listpack and a ziplist, so they are
    /// copied in bulk and only the two framing bytes between them are rewritten. The ziplist must be empty.
    #[inline(always)]
    pub fn begin_with_shorts(&mut self, entries: &mut Entries<'_>) -> Result<(), Damage> {
        let packed = entries.bytes();
        let room = self.bytes.get_mut(HEAD_BYTES..=HEAD_BYTES + packed.len()).ok_or(NO_ROOM)?;
        room[1..].copy_from_slice(packed);
        let (mut last, mut before, mut count) = (0, 0, 0);
        entries.take_shorts(|at, len| {
            room[at..at + 2].copy_from_slice(&[before, len]);
            (last, before, count) = (at, len + 2, count + 1);
        });
        (self.last, self.len, self.count) =
            (HEAD_BYTES + last, HEAD_BYTES + last + usize::from(before), count);
        Ok(())
    }

    #[inline(always)]
    pub fn push_short(&mut self, text: ShortText<'_>) -> Result<(), Damage> {
        let [head, target @ ..] = self.begin_entry::<{ 1 + SHORT_BYTES }>()?;
        (*head, *target) = (text.len, *text.padded);
        self.len += 1 + usize::from(text.len);
        Ok(())
    }

    #[inline(always)]
    pub fn push_text(&mut self, text: &[u8]) -> Result<(), Damage> {
        let (head, head_bytes) = text_head(text.len() as u64)?;
        *self.begin_entry()? = head;
        let start = self.len + head_bytes;
        self.len = start + text.len();
        self.bytes.get_mut(start..self.len).ok_or(NO_ROOM)?.copy_from_slice(text);
        Ok(())
    }

    #[inline(always)]
    pub fn push_integer(&mut self, value: i64) -> Result<(), Damage> {
        let [a, b, c, d, e, f, g, h] = value.to_le_bytes();
        // Numbers of different sizes follow each other without a pattern, so a table is faster than branches.
        const BY_SIZE: [(u8, usize); 9] = [
            (0xfe, 1),
            (0xfe, 1),
            (0xc0, 2),
            (0xf0, 3),
            (0xd0, 4),
            (0xe0, 8),
            (0xe0, 8),
            (0xe0, 8),
            (0xe0, 8),
        ];
        let bits = 1 + i64::BITS - (value ^ value >> 63).leading_zeros();
        let (encoding, data_bytes) = match value {
            0..=12 => (0xf1 + a, 0),
            _ => BY_SIZE[bits.div_ceil(8) as usize],
        };
        *self.begin_entry()? = [encoding, a, b, c, d, e, f, g, h];
        self.len += 1 + data_bytes;
        Ok(())
    }

    /// Returns the finished ziplist.
    #[inline(always)]
    pub fn finish(self) -> Result<&'a [u8], Damage> {
        let bytes = self.bytes.get_mut(..=self.len).ok_or(NO_ROOM)?;
        let total = u32::try_from(bytes.len()).map_err(|_| TOO_LARGE)?;
        let last = u32::try_from(self.last).map_err(|_| TOO_LARGE)?;
        let count = u16::try_from(self.count).unwrap_or(u16::MAX);
        *bytes.first_chunk_mut().ok_or(NO_ROOM)? = list_head(total, last, count);
        *bytes.last_mut().ok_or(NO_ROOM)? = END;
        Ok(bytes)
    }

    /// Starts an entry by writing the previous entry's length, and returns the space after it.
    #[inline(always)]
    fn begin_entry<const BYTES: usize>(&mut self) -> Result<&mut [u8; BYTES], Damage> {
        let before = self.len - self.last;
        (self.last, self.count) = (self.len, self.count + 1);
        let room = self.bytes.get_mut(self.len..).ok_or(NO_ROOM)?;
        let room = if let Ok(small @ ..254) = u8::try_from(before) {
            let (head, room) = room.split_first_mut().ok_or(NO_ROOM)?;
            (*head, self.len) = (small, self.len + 1);
            room
        } else {
            let [a, b, c, d] = u32::try_from(before).map_err(|_| TOO_LARGE)?.to_le_bytes();
            let (head, room) = room.split_first_chunk_mut().ok_or(NO_ROOM)?;
            (*head, self.len) = ([254, a, b, c, d], self.len + 5);
            room
        };
        room.first_chunk_mut().ok_or(NO_ROOM)
    }
}

/// Returns the prefix and suffix that wrap a string of `len` bytes in a one-entry ziplist.
pub fn around_single(len: u64) -> Result<(Vec<u8>, [u8; 1]), Damage> {
    let (head, size) = text_head(len)?;
    let total = u32::try_from(len).ok().and_then(|len| len.checked_add(HEAD_BYTES as u32 + 2 + size as u32));
    let mut front = Vec::with_capacity(HEAD_BYTES + 1 + size);
    front.extend_from_slice(&list_head(total.ok_or(TOO_LARGE)?, HEAD_BYTES as u32, 1));
    front.push(0);
    front.extend_from_slice(head.get(..size).unwrap_or_default());
    Ok((front, [END]))
}

fn list_head(total: u32, last: u32, count: u16) -> [u8; HEAD_BYTES] {
    let [a, b, c, d] = total.to_le_bytes();
    let [e, f, g, h] = last.to_le_bytes();
    let [i, j] = count.to_le_bytes();
    [a, b, c, d, e, f, g, h, i, j]
}

/// Returns the encoding header for a string of `len` bytes, and the header's size.
fn text_head(len: u64) -> Result<([u8; 5], usize), Damage> {
    let len = u32::try_from(len).map_err(|_| TOO_LARGE)?;
    let [a, b, c, d] = len.to_be_bytes();
    Ok(match len {
        0..0x40 => ([d, 0, 0, 0, 0], 1),
        0x40..0x4000 => ([0x40 | c, d, 0, 0, 0], 2),
        _ => ([0x80, a, b, c, d], 5),
    })
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::rdb::listpack::tests::INTEGERS;

    /// Reads the entries of a ziplist as strings, verifying the header and each previous-entry length.
    pub fn read(blob: &[u8]) -> Vec<Vec<u8>> {
        let le = |at: usize, size: usize| {
            let mut bytes = [0; 8];
            bytes[..size].copy_from_slice(&blob[at..at + size]);
            let shift = 64 - 8 * size as u32;
            i64::from_le_bytes(bytes) << shift >> shift
        };
        let unsigned =
            |at: usize, size: usize| (le(at, size) as u64 & (u64::MAX >> (64 - 8 * size))) as usize;
        assert_eq!(unsigned(0, 4), blob.len());
        let mut at = 10;
        let mut before = 0;
        let mut last = 10;
        let mut entries = Vec::new();
        while blob[at] != 0xff {
            let start = at;
            if blob[at] == 254 {
                assert_eq!(unsigned(at + 1, 4), before);
                assert!(before >= 254);
                at += 5;
            } else {
                assert_eq!(usize::from(blob[at]), before);
                at += 1;
            }
            let code = blob[at];
            let (skip, text) = match code >> 6 {
                0 => (1, Some(usize::from(code & 63))),
                1 => (2, Some(usize::from(code & 63) << 8 | usize::from(blob[at + 1]))),
                2 => (5, Some(u32::from_be_bytes(blob[at + 1..at + 5].try_into().unwrap()) as usize)),
                _ => (1, None),
            };
            at += skip;
            if let Some(len) = text {
                entries.push(blob[at..at + len].to_vec());
                at += len;
            } else {
                let size = match code {
                    0xfe => 1,
                    0xc0 => 2,
                    0xf0 => 3,
                    0xd0 => 4,
                    0xe0 => 8,
                    0xf1..=0xfd => 0,
                    _ => panic!("encoding {code:#x}"),
                };
                let value = if size == 0 { i64::from(code & 15) - 1 } else { le(at, size) };
                entries.push(value.to_string().into_bytes());
                at += size;
            }
            (before, last) = (at - start, start);
        }
        assert_eq!(at, blob.len() - 1);
        assert_eq!(unsigned(4, 4), last);
        assert_eq!(unsigned(8, 2), entries.len().min(65535));
        entries
    }

    #[test]
    fn every_encoding_round_trips() {
        let mut memory = Vec::new();
        for _ in 0..2 {
            let mut writer = Writer::new(&mut memory, 110_000);
            let mut expected = Vec::new();
            for len in [0, 1, 63, 64, 250, 251, 252, 253, 254, 16383, 16384, 70_000, 3] {
                writer.push_text(&vec![b'x'; len]).unwrap();
                expected.push(vec![b'x'; len]);
            }
            for value in INTEGERS {
                writer.push_integer(*value).unwrap();
                expected.push(value.to_string().into_bytes());
            }
            assert_eq!(read(writer.finish().unwrap()), expected);
        }
    }

    #[test]
    fn a_single_entry_gives_the_same_ziplist_in_parts() {
        for len in [0, 63, 64, 16383, 16384, 100_000] {
            let text = vec![b'x'; len];
            let mut memory = Vec::new();
            let mut writer = Writer::new(&mut memory, len);
            writer.push_text(&text).unwrap();
            let (front, back) = around_single(len as u64).unwrap();
            assert_eq!([&front[..], &text, &back].concat(), writer.finish().unwrap());
        }
        assert_eq!(around_single(1 << 32), Err(TOO_LARGE));
        assert_eq!(around_single((1 << 32) - 10), Err(TOO_LARGE));
    }

    #[test]
    fn ziplists_without_entries_and_with_more_than_the_header_can_count() {
        let mut memory = Vec::new();
        assert_eq!(read(Writer::new(&mut memory, 0).finish().unwrap()), Vec::<Vec<u8>>::new());
        // These grow most.
        let mut writer = Writer::new(&mut memory, 2 * 70_000);
        (0..70_000).for_each(|_| writer.push_integer(13).unwrap());
        assert_eq!(read(writer.finish().unwrap()).len(), 70_000);
    }
}
