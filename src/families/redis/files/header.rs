//! Reads a snapshot's header to find out which release wrote it. A converted snapshot still records the release that wrote the
//! original.

use std::{fs::File, io::Read, path::Path};

use segue_core::Release;
use segue_redis::releases::{self, StoreKind};

/// Number of bytes to read from the start of a snapshot, enough to cover the writer's version, the save time and the
/// fields about replication.
const HEAD_BYTES: u64 = 256;

/// Returns the release that wrote a file, if the file starts with RDB data.
pub fn writer(file: &Path) -> Option<Release> {
    in_head(&head(file)?)
}

/// Returns the save time from a file's RDB header, in Unix seconds. Unlike the modification time, it survives copying.
pub fn saved_at_s(file: &Path) -> Option<u32> {
    const FIELD: &[u8] = b"\xfa\x05ctime\xc2";
    let head = head(file)?;
    let at = head.windows(FIELD.len()).position(|window| window == FIELD)?;
    head.get(at + FIELD.len()..)?.first_chunk().copied().map(u32::from_le_bytes)
}

/// Returns whether a snapshot was saved by a server that had a master or, recently, a replica.
#[must_use]
pub fn is_of_replication(file: &Path) -> bool {
    const FIELD: &[u8] = b"\xfa\x0erepl-stream-db";
    head(file).is_some_and(|head| memchr::memmem::find(&head, FIELD).is_some())
}

/// Returns the replication ID and the offset at which a snapshot was saved, if it records them.
pub fn position(file: &Path) -> Option<(String, u64)> {
    position_in(&head(file)?)
}

pub fn position_in(head: &[u8]) -> Option<(String, u64)> {
    const FIELD: &[u8] = b"\xfa\x07repl-id";
    let (history, rest) = short_string(head.get(memchr::memmem::find(head, FIELD)? + FIELD.len()..)?)?;
    // A number is stored as an integer of one, two or four bytes if it fits, and otherwise as text.
    let offset = match rest.strip_prefix(b"\xfa\x0brepl-offset")? {
        [0xc0, bytes @ ..] => i8::from_le_bytes(*bytes.first_chunk()?).into(),
        [0xc1, bytes @ ..] => i16::from_le_bytes(*bytes.first_chunk()?).into(),
        [0xc2, bytes @ ..] => i32::from_le_bytes(*bytes.first_chunk()?).into(),
        text => short_string(text)?.0.parse::<i64>().ok()?,
    };
    Some((history.to_owned(), offset.try_into().ok()?))
}

/// Returns whether a file starts with an RDB magic string.
pub fn is_snapshot(file: &Path) -> bool {
    head(file).is_some_and(|head| head.starts_with(b"REDIS0") || head.starts_with(b"VALKEY0"))
}

fn head(file: &Path) -> Option<Vec<u8>> {
    let mut head = Vec::new();
    File::open(file).ok()?.take(HEAD_BYTES).read_to_end(&mut head).ok()?;
    Some(head)
}

/// Parses the writer's release from the first auxiliary field, such as `redis-ver`, which follows the nine-byte RDB header.
pub fn in_head(head: &[u8]) -> Option<Release> {
    let [0xfa, field @ ..] = head.get(9..)? else { return None };
    let (name, rest) = short_string(field)?;
    let product = name.strip_suffix("-ver")?;
    StoreKind::ALL.iter().find(|kind| kind.store() == product)?;
    releases::recognize(product, short_string(rest)?.0)
}

fn short_string(bytes: &[u8]) -> Option<(&str, &[u8])> {
    let (length, rest) = bytes.split_first()?;
    let (text, rest) = rest.split_at_checked(usize::from(*length))?;
    Some((std::str::from_utf8(text).ok()?, rest))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_position_is_read_in_every_encoding_and_from_a_complete_head_only(bits in 0..63u32, history in "[0-9a-f]{40}") {
            let offset = (1i64 << bits) - 1;
            let number = match offset {
                0..0x80 => vec![0xc0, offset as u8],
                0x80..0x8000 => [&[0xc1], &offset.to_le_bytes()[..2]].concat(),
                0x8000..0x8000_0000 => [&[0xc2], &offset.to_le_bytes()[..4]].concat(),
                _ => [&[offset.to_string().len() as u8], offset.to_string().as_bytes()].concat(),
            };
            let head = [&b"REDIS0012\xfa\x07repl-id\x28"[..], history.as_bytes(), b"\xfa\x0brepl-offset", &number].concat();
            prop_assert_eq!(position_in(&head), Some((history, offset as u64)));
            prop_assert_eq!(position_in(&head[..head.len() - 1]), None);
        }

        #[test]
        fn the_writer_is_read_from_a_complete_head_only(minor in 0..20u8, cut in 0..30usize, product in "redis|valkey") {
            let (name, version) = (format!("{product}-ver"), format!("9.{minor}.1"));
            let head = [b"REDIS0012\xfa", &[name.len() as u8][..], name.as_bytes(), &[version.len() as u8], version.as_bytes()].concat();
            prop_assert_eq!(in_head(&head).map(|release| release.short().to_string()), Some(format!("{product}-9.{minor}")));
            prop_assert_eq!(in_head(&head[..cut.min(head.len() - 1)]), None);
        }
    }
}
