//! Number encodings: fixed-width values, bit fields and varints.

use std::{fmt, ops::RangeInclusive};

/// Maximum size of a varint, which is enough for 64 bits.
pub const VARINT_BYTES_MAX: usize = 10;

/// The encoding of a number on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NumberType {
    /// Width of the number in bytes: 1 to 8 for [`Packing::Bytes`], and 0 for bit fields and varints.
    pub bytes: u8,
    pub is_signed: bool,
    /// Whether the least significant byte, bit or 7-bit group comes first.
    pub is_little: bool,
    pub is_float: bool,
    pub packing: Packing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Packing {
    Bytes,
    /// A bit field of 1 to 64 bits.
    Bits(u8),
    /// A varint with seven bits per byte. The highest bit is set in every byte but the last.
    Varint,
}

impl NumberType {
    pub const fn unsigned(bytes: u8, is_little: bool) -> Self {
        Self { bytes, is_signed: false, is_little, is_float: false, packing: Packing::Bytes }
    }

    /// Returns the size in bytes, unless this is a bit field or a varint.
    pub fn fixed(self) -> Option<usize> {
        (self.packing == Packing::Bytes).then_some(usize::from(self.bytes))
    }

    pub fn is_varint(self) -> bool {
        self.packing == Packing::Varint
    }

    /// Returns the width of the value in bits.
    pub fn bits(self) -> u32 {
        match self.packing {
            Packing::Bytes => 8 * u32::from(self.bytes),
            Packing::Bits(bits) => u32::from(bits),
            Packing::Varint => u64::BITS,
        }
    }

    pub fn range(self) -> RangeInclusive<i128> {
        let values = 1_i128 << self.bits();
        if self.is_signed { -values / 2..=values / 2 - 1 } else { 0..=values - 1 }
    }

    /// Returns whether this type can represent every value of `other`.
    pub fn holds(self, other: Self) -> bool {
        self.range().contains(other.range().start()) && self.range().contains(other.range().end())
    }

    /// Converts `value` to a floating-point number of this type's width, and returns its bit pattern.
    pub fn float_bits(self, value: f64) -> i128 {
        if self.bytes == 4 { (value as f32).to_bits().into() } else { value.to_bits().into() }
    }

    /// Encodes a fixed-width number into the start of a zero-padded array. Returns `None` if the value is out of range.
    pub fn encode(self, value: i128) -> Option<[u8; 8]> {
        let unused = u64::BITS - self.bits();
        let high = (value as u64) << unused;
        let bytes = if self.is_little { (high >> unused).to_le_bytes() } else { high.to_be_bytes() };
        self.range().contains(&value).then_some(bytes)
    }

    /// Encodes a varint, returning the buffer and the encoded length.
    pub fn encode_varint(self, value: u64) -> ([u8; VARINT_BYTES_MAX], usize) {
        let length = (u64::BITS - value.leading_zeros()).div_ceil(7).max(1) as usize;
        let mut bytes = [0; VARINT_BYTES_MAX];
        for (at, byte) in bytes.iter_mut().enumerate().take(length) {
            let group = if self.is_little { at } else { length - 1 - at };
            *byte = (value >> (7 * group)) as u8 & 0x7f | u8::from(at + 1 < length) << 7;
        }
        (bytes, length)
    }

    /// Decodes a fixed-width number from a slice of exactly that width.
    #[inline]
    pub fn decode(self, bytes: &[u8]) -> i128 {
        let unsigned = self.load(bytes, 0).unwrap_or_default();
        if self.is_signed {
            let shift = u64::BITS - self.bits();
            i128::from((unsigned << shift).cast_signed() >> shift)
        } else {
            i128::from(unsigned)
        }
    }

    /// Decodes a number that starts `offset` bits into `bytes`. Returns the value and the bit offset of its end, or `None` if the
    /// number is incomplete.
    pub fn read(self, bytes: &[u8], offset: usize) -> Option<(i128, usize)> {
        let mut value = 0;
        match self.packing {
            Packing::Bytes => {
                let size = usize::from(self.bytes);
                Some((self.decode(bytes.get(..size)?), 8 * size))
            }
            Packing::Bits(bits) => {
                for at in 0..usize::from(bits) {
                    let bit = i128::from(bytes.get((offset + at) / 8)? >> self.bit_in_byte(offset + at) & 1);
                    value = if self.is_little { value | bit << at } else { value << 1 | bit };
                }
                Some((value, offset + usize::from(bits)))
            }
            Packing::Varint => {
                for (at, byte) in bytes.iter().enumerate().take(VARINT_BYTES_MAX) {
                    let group = i128::from(byte & 0x7f);
                    value = if self.is_little { value | group << (7 * at) } else { value << 7 | group };
                    if *byte < 0x80 {
                        return Some((value, 8 * (at + 1)));
                    }
                }
                None
            }
        }
    }

    /// Maps a bit offset in the stream to the bit's index within its byte, where 0 is the least significant bit.
    pub fn bit_in_byte(self, offset: usize) -> usize {
        if self.is_little { offset % 8 } else { 7 - offset % 8 }
    }

    /// Reads an unsigned fixed-width number at offset `from`, or returns `None` if the input is too short.
    #[inline(always)]
    pub fn load(self, input: &[u8], from: usize) -> Option<u64> {
        match input.get(from..).and_then(<[u8]>::first_chunk) {
            Some(word) => Some(self.of_word(*word)),
            None => self.load_last(input, from),
        }
    }

    /// Slow path of [`Self::load`], for when fewer than 8 bytes of input remain.
    #[cold]
    fn load_last(self, input: &[u8], from: usize) -> Option<u64> {
        let mut word = [0; 8];
        let bytes = usize::from(self.bytes);
        word[..bytes].copy_from_slice(input.get(from..from + bytes)?);
        Some(self.of_word(word))
    }

    /// Decodes the unsigned number at the start of an 8-byte word.
    #[inline(always)]
    pub fn of_word(self, word: [u8; 8]) -> u64 {
        let surplus = 64 - 8 * u32::from(self.bytes);
        match self.is_little {
            true => u64::from_le_bytes(word) << surplus >> surplus,
            false => u64::from_be_bytes(word) >> surplus,
        }
    }

    /// Encodes an unsigned number at the start of an 8-byte word. Returns `None` if the value is out of range.
    #[inline(always)]
    pub fn store(self, value: u64) -> Option<[u8; 8]> {
        let surplus = 64 - 8 * u32::from(self.bytes);
        if value << surplus >> surplus != value {
            return None;
        }
        Some(if self.is_little { value.to_le_bytes() } else { (value << surplus).to_be_bytes() })
    }
}

/// Formats the type as its Kaitai Struct name, such as `u4le`.
impl fmt::Display for NumberType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let order = if self.is_little { "le" } else { "be" };
        let kind = match (self.is_float, self.is_signed) {
            (true, _) => 'f',
            (false, true) => 's',
            (false, false) => 'u',
        };
        match self.packing {
            Packing::Bytes if self.bytes == 1 => write!(f, "{kind}1"),
            Packing::Bytes => write!(f, "{kind}{}{order}", self.bytes),
            Packing::Bits(bits) => write!(f, "b{bits}{order}"),
            Packing::Varint => write!(f, "vlq_base128_{order}"),
        }
    }
}
