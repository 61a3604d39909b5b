//! The memory of buffers that are used again.

use bytes::{Bytes, BytesMut};

/// Largest buffer that is kept for the next message. A larger one was needed for a single message.
const KEPT_BYTES_MAX: usize = 64 << 10;
/// A large buffer grows by at least its size divided by this.
const GROWTH_DIVISOR: usize = 8;

/// Returns the memory that a buffer counts for: all of a large one, which may be mostly empty, and the content of a small one.
#[must_use]
pub fn used_bytes(buffer: &BytesMut) -> usize {
    if buffer.capacity() > KEPT_BYTES_MAX { buffer.capacity() } else { buffer.len() }
}

/// Takes the content of a buffer. A small buffer can be used again. The memory of a large one is free once the content is
/// dropped.
pub fn take(buffer: &mut BytesMut) -> BytesMut {
    if buffer.capacity() > KEPT_BYTES_MAX { std::mem::take(buffer) } else { buffer.split() }
}

/// Makes room for `bytes` more. A large buffer grows by an eighth, where [`BytesMut::reserve`] would double it.
pub fn reserve_sparingly(buffer: &mut BytesMut, bytes: usize) {
    if !buffer.try_reclaim(bytes) {
        let mut grown = Vec::from(std::mem::take(buffer));
        grown.reserve_exact(bytes.max(grown.len() / GROWTH_DIVISOR));
        *buffer = Bytes::from(grown).into();
    }
}

/// Frees the memory of a large buffer that is empty.
pub fn shrink(buffer: &mut BytesMut) {
    if buffer.is_empty() {
        drop(take(buffer));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_buffer_grows_by_an_eighth_and_keeps_its_content() {
        let mut buffer = BytesMut::from(&vec![7; 8000][..]);
        reserve_sparingly(&mut buffer, 10);
        reserve_sparingly(&mut buffer, 1000);
        assert_eq!((buffer.capacity(), &buffer[..]), (9000, &[7; 8000][..]));
        reserve_sparingly(&mut buffer, 2000);
        assert_eq!(buffer.capacity(), 10_000);
    }
}
