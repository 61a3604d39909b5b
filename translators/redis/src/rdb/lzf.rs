//! A streaming LZF decoder, for the format of liblzf's `lzf_d.c`.
//!
//! ```text
//! 000nnnnn + n+1 bytes                      literals
//! lllddddd dddddddd             l in 1..=6  copy l+2 bytes from d+1 back
//! 111ddddd llllllll dddddddd                copy l+9 bytes from d+1 back
//! ```

use std::hint::select_unpredictable;

use super::encoding::Damage;

/// Maximum distance of a back-reference.
pub const WINDOW_BYTES: usize = 1 << 13;

#[derive(Clone, Debug)]
pub struct Decoder {
    /// Number of output bytes remaining, according to the declared length. No memory is preallocated for them.
    left: u64,
    next: Next,
}

#[derive(Clone, Copy, Debug)]
enum Next {
    Control,
    Literals(usize),
    /// Expecting the length byte of a long back-reference. `high` holds the high bits of its distance.
    Length {
        high: usize,
    },
    Distance {
        high: usize,
        len: usize,
    },
}

impl Decoder {
    /// Creates a decoder for input that decodes to `len` bytes.
    pub const fn new(len: u64) -> Self {
        Self { left: len, next: Next::Control }
    }

    /// Decodes all of `packed` and appends the result to `out`, which must still contain the last [`WINDOW_BYTES`] of earlier
    /// output. On error, `packed` is left at the bytes after the corruption.
    pub fn decode(&mut self, packed: &mut &[u8], out: &mut Vec<u8>) -> Result<(), Damage> {
        while let Some((&byte, rest)) = packed.split_first() {
            if matches!(self.next, Next::Control)
                && packed.len() > SPARE_BYTES
                && self.decode_many(packed, out)
            {
                continue;
            }
            if let Next::Literals(run) = self.next {
                let (now, later) = packed.split_at(run.min(packed.len()));
                out.extend_from_slice(now);
                self.next = if now.len() == run { Next::Control } else { Next::Literals(run - now.len()) };
                *packed = later;
                continue;
            }
            *packed = rest;
            let byte = usize::from(byte);
            self.next = match self.next {
                Next::Control if byte < 32 => {
                    self.claim(byte + 1)?;
                    Next::Literals(byte + 1)
                }
                Next::Control if byte >> 5 == 7 => Next::Length { high: (byte & 31) << 8 },
                Next::Control => Next::Distance { high: (byte & 31) << 8, len: (byte >> 5) + 2 },
                Next::Length { high } => Next::Distance { high, len: byte + 9 },
                Next::Distance { high, len } => {
                    self.copy((high | byte) + 1, len, out)?;
                    Next::Control
                }
                Next::Literals(_) => Next::Control,
            };
        }
        Ok(())
    }

    /// Checks that the input is complete and has produced the declared length.
    pub fn finish(&self) -> Result<(), Damage> {
        match (self.next, self.left) {
            (Next::Control, 0) => Ok(()),
            (Next::Control, _) => Err(Damage("LZF: shorter than declared")),
            _ => Err(Damage("LZF: ends inside an instruction")),
        }
    }

    /// Fast path: decodes as many complete instructions as possible. Returns false if the next instruction is incomplete, invalid
    /// or very long.
    fn decode_many(&mut self, packed: &mut &[u8], out: &mut Vec<u8>) -> bool {
        let before = out.len();
        let room = ROOM_BYTES_PER_BYTE * packed.len().min(WINDOW_BYTES);
        let end = before + usize::try_from(self.left).map_or(room, |left| left.min(room));
        out.resize(end, 0);
        let (mut from, mut to) = decode_short(packed, packed.len(), out, end, (0, before));
        while let Some((read, written)) = decode_exactly(&packed[from..], out, to) {
            (from, to) = decode_short(packed, packed.len(), out, end, (from + read, to + written));
        }
        out.truncate(to);
        self.left -= (to - before) as u64;
        *packed = &packed[from..];
        from > 0
    }

    fn copy(&mut self, distance: usize, len: usize, out: &mut Vec<u8>) -> Result<(), Damage> {
        let start = out.len().checked_sub(distance).ok_or(Damage("LZF: copy from before the start"))?;
        self.claim(len)?;
        // A copy can overlap its own output: the bytes since `start` then repeat.
        let mut left = len;
        while left > 0 {
            let run = left.min(out.len() - start);
            out.extend_from_within(start..start + run);
            left -= run;
        }
        Ok(())
    }

    /// Charges an instruction's entire output against the declared length up front, so that errors occur at the same position
    /// regardless of how the input is split.
    fn claim(&mut self, len: usize) -> Result<(), Damage> {
        self.left = self.left.checked_sub(len as u64).ok_or(Damage("LZF: longer than declared"))?;
        Ok(())
    }
}

/// Decodes the first `packed_len` bytes of `input` in one call, which is faster than a [`Decoder`]. Returns `None` if they are
/// corrupt; use a [`Decoder`] to get the specific error. `memory` is reused across calls to avoid zeroing it again.
pub fn decode_whole<'a>(
    input: &[u8],
    packed_len: usize,
    len: usize,
    memory: &'a mut Vec<u8>,
) -> Option<&'a [u8]> {
    // No memory is reserved for a declared length that the input can't decode to.
    if len / COPY_BYTES_MAX > packed_len {
        return None;
    }
    if memory.len() < len + SPARE_BYTES {
        memory.resize(len + SPARE_BYTES, 0);
    }
    let packed = input.get(..packed_len)?;
    // The last turn may go beyond the ends, but only if the input is damaged.
    let mut end = decode_short(input, packed_len, memory, len, (0, 0));
    while end.0 < packed_len {
        let (read, written) = decode_exactly(&packed[end.0..], &mut memory[..len], end.1)?;
        end = decode_short(input, packed_len, memory, len, (end.0 + read, end.1 + written));
    }
    (end == (packed_len, len)).then(|| &memory[..len])
}

/// Decodes instructions with fixed-size copies for as long as possible, up to `input_end` and `out_end`. Takes and returns the
/// input and output positions.
///
/// Literals, long back-references and short ones occur in no predictable order, so branching on them would cause frequent
/// mispredictions. Each iteration therefore handles a possibly empty literal run followed by one back-reference.
#[inline(never)]
fn decode_short(
    input: &[u8],
    input_end: usize,
    out: &mut [u8],
    out_end: usize,
    (mut from, mut to): (usize, usize),
) -> (usize, usize) {
    let from_end = input_end.min(input.len().saturating_sub(SPARE_BYTES));
    let to_end = out_end.min(out.len().saturating_sub(SPARE_BYTES));
    while from < from_end && to < to_end {
        let Some(next) = input[from..].first_chunk::<SPARE_BYTES>() else { break };
        out[to..to + WIDE_BYTES].copy_from_slice(&next[1..=WIDE_BYTES]);
        let has_literals = next[0] < 32;
        let last = usize::from(next[0] & 31);
        let read = select_unpredictable(has_literals, last + 2, 0);
        (from, to) = (from + read, to + select_unpredictable(has_literals, last + 1, 0));
        let [control, second, third] = [0, 1, 2].map(|at| usize::from(next[read + at]));
        if control < 32 || from >= from_end {
            continue;
        }
        let is_long = control >= 7 << 5;
        let run = (control >> 5) + 2 + select_unpredictable(is_long, second, 0);
        let distance = ((control & 31) << 8 | select_unpredictable(is_long, third, second)) + 1;
        if run > WIDE_BYTES || run > distance || distance > to {
            break;
        }
        out.copy_within(to - distance..to - distance + WIDE_BYTES, to);
        (from, to) = (from + 2 + usize::from(is_long), to + run);
    }
    (from, to)
}

/// Decodes one instruction of any kind, writing at offset `to`. Returns the number of bytes read and written.
#[inline(never)]
fn decode_exactly(packed: &[u8], out: &mut [u8], to: usize) -> Option<(usize, usize)> {
    let (read, run, high, low) = match *packed {
        [control @ 0..32, ref rest @ ..] => {
            let run = usize::from(control) + 1;
            out.get_mut(to..to + run)?.copy_from_slice(rest.get(..run)?);
            return Some((1 + run, run));
        }
        [control @ 224..=255, more, low, ..] => (3, usize::from(more) + 9, control & 31, low),
        [control @ 32..224, low, ..] => (2, usize::from(control >> 5) + 2, control & 31, low),
        _ => return None,
    };
    let distance = usize::from(u16::from_be_bytes([high, low])) + 1;
    let room = out.get_mut(to.checked_sub(distance)?..to + run)?;
    let mut done = 0;
    while done < run {
        let piece = (run - done).min(distance + done);
        room.copy_within(..piece, distance + done);
        done += piece;
    }
    Some((read, run))
}

const COPY_BYTES_MAX: usize = 255 + 9;
/// Size of the fixed-size copy that is used for shorter runs because it is faster. The excess bytes are overwritten later.
const WIDE_BYTES: usize = 32;
/// Maximum number of bytes that one iteration of [`decode_short`] reads or writes.
const SPARE_BYTES: usize = 2 * WIDE_BYTES;
/// Output bytes that a [`Decoder`] allocates at a time per input byte. Few inputs expand by more than this factor.
const ROOM_BYTES_PER_BYTE: usize = 3;

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A simple LZF compressor for tests, which finds matches by hashing the next three bytes.
    pub fn pack(bytes: &[u8]) -> Vec<u8> {
        let mut seen = std::collections::HashMap::new();
        let mut out = Vec::new();
        let mut literals = Vec::new();
        let mut at = 0;
        while at < bytes.len() {
            let found = bytes.get(at..at + 3).and_then(|three| seen.insert(three, at));
            let len = found.map_or(0, |from: usize| {
                bytes[from..].iter().zip(&bytes[at..]).take(264).take_while(|(a, b)| a == b).count()
            });
            match found {
                Some(from) if len >= 3 && at - from <= WINDOW_BYTES => {
                    put_literals(&mut literals, &mut out);
                    let distance = at - from - 1;
                    if len < 9 {
                        out.push(((len - 2) << 5 | distance >> 8) as u8);
                    } else {
                        out.push((7 << 5 | distance >> 8) as u8);
                        out.push((len - 9) as u8);
                    }
                    out.push(distance as u8);
                    at += len;
                }
                _ => {
                    literals.push(bytes[at]);
                    at += 1;
                }
            }
        }
        put_literals(&mut literals, &mut out);
        out
    }

    fn put_literals(literals: &mut Vec<u8>, out: &mut Vec<u8>) {
        for run in literals.chunks(32) {
            out.push((run.len() - 1) as u8);
            out.extend_from_slice(run);
        }
        literals.clear();
    }

    fn unpack(packed: &[u8], len: usize, cut: usize) -> Result<Vec<u8>, Damage> {
        let mut decoder = Decoder::new(len as u64);
        let mut out = Vec::new();
        for mut piece in packed.chunks(cut) {
            decoder.decode(&mut piece, &mut out)?;
        }
        decoder.finish().map(|()| out)
    }

    /// Runs `decode_whole`, checking that the result doesn't depend on trailing input or on the scratch buffer's contents.
    fn whole(packed: &[u8], len: usize) -> Option<Vec<u8>> {
        let alone = decode_whole(packed, packed.len(), len, &mut Vec::new()).map(<[u8]>::to_vec);
        for behind in [0, 0x20, 0xe0] {
            let input = [packed, &[behind; 2 * SPARE_BYTES]].concat();
            assert_eq!(decode_whole(&input, packed.len(), len, &mut vec![7; 999]), alone.as_deref());
        }
        alone
    }

    #[test]
    fn packed_bytes_decode_the_same_in_any_cut() {
        let mut text = b"the quick brown fox ".repeat(700);
        text.extend((0..30_000u32).flat_map(|n| (n.wrapping_mul(2_654_435_761) >> 20).to_le_bytes()));
        text.extend([b'x'; 5000]);
        let packed = pack(&text);
        assert!(packed.len() < text.len());
        for cut in [1, 2, 3, 7, 100, packed.len()] {
            assert_eq!(unpack(&packed, text.len(), cut).as_ref(), Ok(&text), "cut {cut}");
        }
        assert!(whole(&packed, text.len()).as_deref() == Some(&text));
    }

    #[test]
    fn both_decoders_agree_on_any_input() {
        let mut random = 1u32;
        let mut next = || {
            random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            (random >> 24) as u8
        };
        for round in 0..20_000 {
            let packed: Vec<u8> =
                (0..round % 40).map(|_| if next() < 128 { next() % 40 } else { next() }).collect();
            let len = usize::from(next());
            let fast = whole(&packed, len);
            let slow = unpack(&packed, len, 3);
            assert_eq!(slow, unpack(&packed, len, 100), "{packed:?} to {len}");
            assert_eq!(fast, slow.ok(), "{packed:?} to {len}");
        }
    }

    /// Corrupts valid input, because purely random bytes rarely get far enough to reach the fast path.
    #[test]
    fn both_decoders_agree_on_damaged_texts() {
        let text: Vec<u8> = (0..90u32)
            .flat_map(|n| format!("{} ", n * n % 37).repeat(1 + n as usize % 4).into_bytes())
            .collect();
        let good = pack(&text);
        for (place, bits) in (0..good.len()).flat_map(|place| [1, 0x10, 0x20, 0xe0].map(|bits| (place, bits)))
        {
            let mut packed = good.clone();
            packed[place] ^= bits;
            let slow = unpack(&packed, text.len(), 1);
            assert_eq!(slow, unpack(&packed, text.len(), 100), "{bits:#x} at {place}");
            assert_eq!(whole(&packed, text.len()), slow.ok(), "{bits:#x} at {place}");
        }
    }

    #[test]
    fn a_wrong_length_is_damage() {
        let packed = pack(&[b'x'; 300]);
        assert!(unpack(&packed, 300, 9).is_ok());
        assert_eq!(unpack(&packed, 299, 9), Err(Damage("LZF: longer than declared")));
        assert_eq!(unpack(&packed, 301, 9), Err(Damage("LZF: shorter than declared")));
        assert_eq!(
            unpack(&packed[..packed.len() - 1], 300, 9),
            Err(Damage("LZF: ends inside an instruction"))
        );
        assert_eq!(unpack(&[0x20, 0], 3, 9), Err(Damage("LZF: copy from before the start")));
    }
}
