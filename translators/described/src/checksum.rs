//! Computes the checksums of messages.

use std::ops::Range;

use crc_fast::{CrcAlgorithm, Digest};

use crate::model::ChecksumAlgorithm;

/// Returns the checksum over the concatenation of the given ranges of `bytes`.
pub fn checksum_of(
    algorithm: ChecksumAlgorithm,
    bytes: &[u8],
    parts: impl Iterator<Item = Range<usize>>,
) -> u64 {
    let mut digest: Option<Digest> = None;
    let mut joined = 0..0;
    let part_of = |part: &Range<usize>| bytes.get(part.clone()).unwrap_or_default();
    for part in parts {
        if part.start == joined.end || joined.is_empty() {
            joined = if joined.is_empty() { part } else { joined.start..part.end };
            continue;
        }
        digest.get_or_insert_with(|| digest_of(algorithm)).update(part_of(&joined));
        joined = part;
    }
    match digest {
        // A digest takes longer to set up than a short message takes.
        None => checksum(algorithm, part_of(&joined)),
        Some(mut digest) => {
            digest.update(part_of(&joined));
            digest.finalize()
        }
    }
}

#[inline(always)]
pub fn checksum(algorithm: ChecksumAlgorithm, bytes: &[u8]) -> u64 {
    match algorithm {
        ChecksumAlgorithm::Crc32 => crc_fast::crc32_iso_hdlc(bytes).into(),
        ChecksumAlgorithm::Crc32c => crc_fast::crc32_iscsi(bytes).into(),
        ChecksumAlgorithm::Crc64 => crc_fast::checksum(algorithm_of(algorithm), bytes),
    }
}

/// Returns an incremental digest, for input that isn't contiguous in memory.
pub fn digest_of(algorithm: ChecksumAlgorithm) -> Digest {
    Digest::new(algorithm_of(algorithm))
}

fn algorithm_of(algorithm: ChecksumAlgorithm) -> CrcAlgorithm {
    match algorithm {
        ChecksumAlgorithm::Crc32 => CrcAlgorithm::Crc32IsoHdlc,
        ChecksumAlgorithm::Crc32c => CrcAlgorithm::Crc32Iscsi,
        ChecksumAlgorithm::Crc64 => CrcAlgorithm::Crc64Xz,
    }
}
