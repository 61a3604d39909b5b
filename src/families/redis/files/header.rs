//! Reads from the start of a snapshot which release wrote it. A conversion doesn't change that.

use std::{fs::File, io::Read, path::Path};

use segue_core::Release;
use segue_redis::releases::{self, StoreKind};

/// Length of the start of a snapshot that has its writer's version and its time.
const HEAD_BYTES: u64 = 128;

/// Returns the writer of a file that begins with a snapshot.
pub fn writer(file: &Path) -> Option<Release> {
    in_head(&head(file)?)
}

/// Returns when the snapshot with which a file begins was saved, in Unix time. Unlike the file's own times, a copy keeps that.
pub fn saved_at_s(file: &Path) -> Option<u32> {
    const FIELD: &[u8] = b"\xfa\x05ctime\xc2";
    let head = head(file)?;
    let at = head.windows(FIELD.len()).position(|window| window == FIELD)?;
    head.get(at + FIELD.len()..)?.first_chunk().copied().map(u32::from_le_bytes)
}

/// Returns whether a file begins like a snapshot.
pub fn is_snapshot(file: &Path) -> bool {
    head(file).is_some_and(|head| head.starts_with(b"REDIS0") || head.starts_with(b"VALKEY0"))
}

fn head(file: &Path) -> Option<Vec<u8>> {
    let mut head = Vec::new();
    File::open(file).ok()?.take(HEAD_BYTES).read_to_end(&mut head).ok()?;
    Some(head)
}

/// Reads the first auxiliary field, such as `redis-ver`, which follows the nine bytes of the header.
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
