//! Reads a snapshot's header to find out which release wrote it. A converted snapshot still records the release that wrote the
//! original.

use std::{fs::File, io::Read, path::Path};

use segue_core::Release;
use segue_redis::releases::{self, StoreKind};

/// Number of bytes to read from the start of a snapshot, enough to cover the writer's version, the save time and the
/// first field about replication.
const HEAD_BYTES: u64 = 128;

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
        fn the_writer_is_read_from_a_complete_head_only(minor in 0..20u8, cut in 0..30usize, product in "redis|valkey") {
            let (name, version) = (format!("{product}-ver"), format!("9.{minor}.1"));
            let head = [b"REDIS0012\xfa", &[name.len() as u8][..], name.as_bytes(), &[version.len() as u8], version.as_bytes()].concat();
            prop_assert_eq!(in_head(&head).map(|release| release.short().to_string()), Some(format!("{product}-9.{minor}")));
            prop_assert_eq!(in_head(&head[..cut.min(head.len() - 1)]), None);
        }
    }
}
