//! The baseline for snapshot rewriting: a reader that decodes every value and verifies the checksum, but writes nothing.
//!
//! It shares no code with the translator, and only supports the types that Redis 8.0 writes for `data::fill_typical`.

use std::hint::black_box;
use std::io::Read;

use anyhow::{Context, Result, bail, ensure};
use crc_fast::{CrcAlgorithm, Digest};

/// Size of the in-memory window into the file, which also limits the size of a string.
const WINDOW_BYTES: usize = 256 << 10;
/// Number of bytes that the LZF decoder copies at once. Both of its buffers have this much slack at the end.
const WIDE_BYTES: usize = 32;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Found {
    pub keys: u32,
    pub elements: u64,
}

pub fn walk(file: impl Read) -> Result<Found> {
    let (window, checksum) = (vec![0; WINDOW_BYTES + WIDE_BYTES], Digest::new(CrcAlgorithm::Crc64Redis));
    let mut input = Input { file, decoded: window.clone(), window, at: 0, end: 0, checksum };
    let mut found = Found::default();
    ensure!(input.take(9)?.starts_with(b"REDIS"), "the file is no snapshot");
    loop {
        match input.take(1)?[0] {
            0xfa => (0..2).try_for_each(|_| input.string().map(drop))?,
            0xfb => (0..2).try_for_each(|_| input.length().map(drop))?,
            0xfe => input.length().map(drop)?,
            0xff => break,
            kind => {
                black_box(input.string()?);
                found.keys += 1;
                found.elements += input.value(kind)?;
            }
        }
    }
    input.refill(8)?;
    ensure!(input.checksum.finalize().to_le_bytes() == input.take(8)?, "the snapshot's checksum is wrong");
    Ok(found)
}

struct Input<R> {
    file: R,
    window: Vec<u8>,
    at: usize,
    end: usize,
    /// Checksum of all bytes before the window.
    checksum: Digest,
    decoded: Vec<u8>,
}

impl<R: Read> Input<R> {
    /// Decodes a value, and returns the number of its elements.
    fn value(&mut self, kind: u8) -> Result<u64> {
        const STRING: u8 = 0;
        const PACKED_HASH: u8 = 16;
        const PACKED_SORTED_SET: u8 = 17;
        const LIST: u8 = 18;
        const PACKED_SET: u8 = 20;
        match kind {
            STRING => black_box(self.string()).map(|_| 1),
            PACKED_HASH | PACKED_SORTED_SET | PACKED_SET => self.listpack(),
            LIST => (0..self.length()?).map(|_| self.length().and_then(|_container| self.listpack())).sum(),
            _ => bail!("the walk does not know values of type {kind}"),
        }
    }

    fn listpack(&mut self) -> Result<u64> {
        elements(self.string()?).context("a listpack is damaged")
    }

    fn string(&mut self) -> Result<&[u8]> {
        match self.take(1)?[0] {
            integer @ 0xc0..=0xc2 => self.take(1 << (integer & 3)),
            0xc3 => {
                let (packed_bytes, bytes) = (self.length()?, self.length()?);
                self.take(packed_bytes)?;
                let decoded =
                    decompress(&self.window[self.at - packed_bytes..], packed_bytes, &mut self.decoded);
                decoded.filter(|decoded| decoded.len() == bytes).context("a compressed string is damaged")
            }
            first => self.length_from(first).and_then(|bytes| self.take(bytes)),
        }
    }

    fn length(&mut self) -> Result<usize> {
        let first = self.take(1)?[0];
        self.length_from(first)
    }

    fn length_from(&mut self, first: u8) -> Result<usize> {
        let more_bytes = match first {
            0..0x40 => return Ok(first.into()),
            0x40..0x80 => 1,
            0x80 => 4,
            _ => bail!("the walk does not know lengths that begin with {first:#x}"),
        };
        Ok(self
            .take(more_bytes)?
            .iter()
            .fold(usize::from(first & 0x3f), |high, low| high << 8 | usize::from(*low)))
    }

    fn take(&mut self, bytes: usize) -> Result<&[u8]> {
        if self.end - self.at < bytes {
            self.refill(bytes)?;
        }
        self.at += bytes;
        Ok(&self.window[self.at - bytes..self.at])
    }

    #[cold]
    fn refill(&mut self, bytes_min: usize) -> Result<()> {
        self.checksum.update(&self.window[..self.at]);
        self.window.copy_within(self.at..self.end, 0);
        (self.at, self.end) = (0, self.end - self.at);
        while self.end < bytes_min {
            let count = self.file.read(&mut self.window[self.end..WINDOW_BYTES])?;
            ensure!(count > 0, "the snapshot ends early, or has a string of more than {WINDOW_BYTES} bytes");
            self.end += count;
        }
        Ok(())
    }
}

fn decompress<'a>(packed: &[u8], packed_bytes: usize, out: &'a mut [u8]) -> Option<&'a [u8]> {
    let (mut from, mut to) = (0, 0);
    while from < packed_bytes {
        let [control, rest @ ..] = packed.get(from..)?.first_chunk::<{ 1 + WIDE_BYTES }>()?;
        let (kind, low_bits) = (usize::from(control >> 5), usize::from(control & 31));
        let (bytes, back, step) = match kind {
            0 => {
                *out.get_mut(to..)?.first_chunk_mut()? = *rest;
                (from, to) = (from + low_bits + 2, to + low_bits + 1);
                continue;
            }
            7 => (usize::from(rest[0]) + 9, rest[1], 3),
            _ => (kind + 2, rest[0], 2),
        };
        let source = to.checked_sub((low_bits << 8 | usize::from(back)) + 1)?;
        if bytes <= WIDE_BYTES && source + bytes <= to {
            let wide: [u8; WIDE_BYTES] = *out.get(source..)?.first_chunk()?;
            *out.get_mut(to..)?.first_chunk_mut()? = wide;
        } else {
            for index in 0..bytes {
                *out.get_mut(to + index)? = out[source + index];
            }
        }
        (from, to) = (from + step, to + bytes);
    }
    out.get(..to)
}

/// Scans the elements of a listpack, and returns how many there are.
fn elements(listpack: &[u8]) -> Option<u64> {
    let (mut rest, mut count) = (listpack.get(6..)?, 0);
    loop {
        let bytes = match *rest {
            [0..0x80, ..] => 1,
            [first @ 0x80..0xc0, ..] => 1 + usize::from(first & 0x3f),
            [0xc0..0xe0, ..] => 2,
            [first @ 0xe0..=0xef, second, ..] => 2 + usize::from(u16::from_be_bytes([first & 0x0f, second])),
            [first @ 0xf1..=0xf3, ..] => 2 + usize::from(first & 3),
            [0xf4, ..] => 9,
            [0xff] => return Some(count),
            _ => return None,
        };
        black_box(rest.get(..bytes)?);
        rest = rest.get(bytes + 1 + usize::from(bytes > 127)..)?;
        count += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compressed_elements_are_found_and_the_checksum_is_checked() {
        // A set whose listpack has three times "a": once as it is, twice as a copy.
        let mut file =
            b"REDIS0012\x14\x01k\xc3\x0e\x10\x08\x10\0\0\0\x03\0\x81a\x02\x80\x02\x00\xff\xff".to_vec();
        file.extend(crc_fast::checksum(CrcAlgorithm::Crc64Redis, &file).to_le_bytes());
        assert_eq!(walk(&file[..]).unwrap(), Found { keys: 1, elements: 3 });
        file[11] = b'x';
        assert_eq!(walk(&file[..]).unwrap_err().to_string(), "the snapshot's checksum is wrong");
    }
}
