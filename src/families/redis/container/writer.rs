//! Finds out which release wrote a data file.
//!
//! A snapshot identifies its writer, and still does after a conversion. The commands of an append-only file identify nobody. A
//! note in the directory fills both gaps.

use std::{
    fs::{self, File},
    io::{self, Read},
    os::unix::fs::MetadataExt,
    path::Path,
};

use segue_base::atomic_file;
use segue_core::Release;
use segue_redis::releases::{self, StoreKind};

const NOTE: &str = ".segue-release";
/// Length of the start of a snapshot that has its writer's version.
const HEAD_BYTES: u64 = 64;

/// The release for which the directory was last prepared.
pub(super) struct Note {
    pub release: Release,
    /// Seconds and nanoseconds.
    written_at: (i64, i64),
}

impl Note {
    pub fn read(dir: &Path) -> Option<Self> {
        let file = dir.join(NOTE);
        let (text, metadata) = (fs::read_to_string(&file).ok()?, fs::metadata(&file).ok()?);
        Some(Self {
            release: text.trim().parse().ok()?,
            written_at: (metadata.mtime(), metadata.mtime_nsec()),
        })
    }

    pub fn write(dir: &Path, release: &Release) -> io::Result<()> {
        let file = atomic_file::write(dir, &dir.join(NOTE), format!("{release}\n").as_bytes())?;
        file.set_permissions(std::os::unix::fs::PermissionsExt::from_mode(0o644))
    }

    /// Returns whether a file is still as it was prepared. Unlike the modification time, a restored backup can't keep the ctime.
    pub fn covers(&self, file: &Path) -> bool {
        fs::metadata(file).is_ok_and(|file| (file.ctime(), file.ctime_nsec()) <= self.written_at)
    }
}

/// Returns the writer of a file that begins with a snapshot.
pub(super) fn of_snapshot(file: &Path) -> Option<Release> {
    in_head(&head(file)?)
}

/// Returns whether a file begins with the header that a release writes.
pub(super) fn has_header_of(file: &Path, release: &Release) -> bool {
    let version = || std::str::from_utf8(head(file)?.get(6..9)?).ok()?.parse::<u16>().ok();
    releases::payload_target(release).is_some_and(|target| version() == Some(target.headers.written()))
}

fn head(file: &Path) -> Option<Vec<u8>> {
    let mut head = Vec::new();
    File::open(file).ok()?.take(HEAD_BYTES).read_to_end(&mut head).ok()?;
    Some(head)
}

/// Reads the first auxiliary field, such as `redis-ver`, which follows the nine bytes of the header.
pub(crate) fn in_head(head: &[u8]) -> Option<Release> {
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

/// Returns the newest known release of the same product, or the release itself if it is newer still.
pub(super) fn newest_like(release: &Release) -> Release {
    let known = releases::RELEASES.iter().filter(|known| known.store() == release.store());
    known.chain([release]).max_by_key(|known| (known.major(), known.minor())).unwrap_or(release).short()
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
            prop_assert_eq!(in_head(&head).map(|it| it.short().to_string()), Some(format!("{product}-9.{minor}")));
            prop_assert_eq!(in_head(&head[..cut.min(head.len() - 1)]), None);
        }
    }
}
