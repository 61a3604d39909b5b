//! Helpers that limit how much memory reusable buffers retain.

use bytes::{Bytes, BytesMut};

/// Maximum capacity of a buffer that is reused for the next message. Larger buffers come from one-off large messages and are
/// released.
const KEPT_BYTES_MAX: usize = 64 << 10;
/// A large buffer grows by at least `len / GROWTH_DIVISOR` bytes at a time.
const GROWTH_DIVISOR: usize = 8;

/// Returns the memory usage to charge for a buffer: the full capacity if it is large (even when mostly empty), otherwise just its
/// length.
#[must_use]
pub fn used_bytes(buffer: &BytesMut) -> usize {
    if buffer.capacity() > KEPT_BYTES_MAX { buffer.capacity() } else { buffer.len() }
}

/// Takes the contents of a buffer. A small buffer keeps its allocation for reuse; a large one gives it up, so the memory is freed
/// when the returned bytes are dropped.
pub fn take(buffer: &mut BytesMut) -> BytesMut {
    if buffer.capacity() > KEPT_BYTES_MAX { std::mem::take(buffer) } else { buffer.split() }
}

/// Reserves space for `bytes` more bytes. A large buffer grows by an eighth, whereas [`BytesMut::reserve`] would double it.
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
