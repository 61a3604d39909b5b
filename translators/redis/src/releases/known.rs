//! The table of known releases, and the RDB versions that each one accepts. A release is *measured* if the table has its RDB
//! versions.

use std::sync::LazyLock;

use segue_core::Release;

use super::line::{FORKED, StoreKind, StoreVersion};
use crate::rdb::Headers;

/// A minor release.
pub struct ReleaseEntry {
    level: StoreVersion,
    /// The RDB versions that the release accepts, or `None` if they couldn't be determined. Such a release is treated as the next
    /// newer one when it sends data, and as the next older one when it receives data.
    headers: Option<Headers>,
    /// Whether patch releases differ in their wire format.
    pub patches_differ: bool,
}

/// All known releases, grouped by product and ordered from oldest to newest.
const KNOWN: &[ReleaseEntry] = &[
    known(StoreKind::Redis, 5, 0, Some(Headers::redis(9))),
    known(StoreKind::Redis, 6, 0, Some(Headers::redis(9))),
    // From 6.2.6 on, storing the result of a search deletes the destination if the source is missing.
    ReleaseEntry { patches_differ: true, ..known(StoreKind::Redis, 6, 2, Some(Headers::redis(9))) },
    known(StoreKind::Redis, 7, 0, Some(Headers::redis(10))),
    known(StoreKind::Redis, 7, 2, Some(Headers::redis(11))),
    known(StoreKind::Redis, 7, 4, Some(Headers::redis(12))),
    // 8.0.6 sends HSETEX for HINCRBYFLOAT, and its vector sets crash 8.0.2.
    ReleaseEntry { patches_differ: true, ..known(StoreKind::Redis, 8, 0, Some(Headers::redis(12))) },
    known(StoreKind::Redis, 8, 2, Some(Headers::redis(12))),
    known(StoreKind::Redis, 8, 4, None),
    known(StoreKind::Redis, 8, 6, Some(Headers::redis(13))),
    known(StoreKind::Redis, 8, 8, Some(Headers::redis(14))),
    known(StoreKind::Redis, 8, 10, Some(Headers::redis(15))),
    // From its source, because no server was available.
    known(StoreKind::Redis, 8, 12, Some(Headers::redis(17))),
    known(StoreKind::Redict, 7, 3, Some(Headers::redis(12))),
    known(StoreKind::Valkey, 7, 2, None),
    known(StoreKind::Valkey, 8, 0, Some(Headers::redis(11))),
    known(StoreKind::Valkey, 8, 1, Some(Headers::redis(11))),
    known(StoreKind::Valkey, 9, 0, Some(Headers::valkey(11, 80))),
    known(StoreKind::Valkey, 9, 1, Some(Headers::valkey(11, 80))),
    // From its source, because no server was available.
    known(StoreKind::Valkey, 9, 2, Some(Headers::valkey(11, 81))),
];

const fn known(line: StoreKind, major: u16, minor: u16, headers: Option<Headers>) -> ReleaseEntry {
    ReleaseEntry { level: StoreVersion { line, major, minor, patch: 0 }, headers, patches_differ: false }
}

/// The names of all known releases.
pub static RELEASES: LazyLock<Vec<Release>> = LazyLock::new(|| {
    let name = |StoreVersion { line, major, minor, .. }| Release::new(line.store(), major, minor, None);
    KNOWN.iter().map(|known| name(known.level)).collect()
});

/// The server version and the accepted RDB versions that are assumed for a release when it acts as a sender or receiver.
#[derive(Clone, Copy, Debug)]
pub struct Measured {
    pub level: StoreVersion,
    pub headers: Headers,
    /// Whether the release is newer than every known release of its product, and so may send unknown commands or encodings.
    pub is_beyond: bool,
}

/// Returns the version and RDB formats to assume for a sender, using the highest version that matches its release name. A release
/// missing from the tables is treated as the next newer listed release, or keeps its own version number if there is none.
pub fn sender(release: &Release) -> Option<Measured> {
    let own = StoreVersion { patch: 0, ..level(release)? };
    if let Some(newer) = measured(own.line).find(|known| known.level.descends_from(own)) {
        return newer.read_as(release, u16::MAX);
    }
    let headers = measured(own.line).last()?.headers?;
    Some(Measured { level: own, headers, is_beyond: true })
}

/// Returns the version and RDB formats to assume for a receiver, using the lowest version that matches its release name. A
/// release missing from the tables is treated as the next older listed release. An early release of a fork is treated as the
/// Redis version that it was forked from.
pub fn receiver(release: &Release) -> Option<Measured> {
    older(release)?.read_as(release, 0)
}

/// Returns the known release that stands in for an unknown receiver, or `None` if the release is known.
pub fn stand_in(release: &Release) -> Option<Release> {
    let StoreVersion { line, major, minor, .. } = older(release).filter(|_| find(release).is_none())?.level;
    Some(Release::new(line.store(), major, minor, None))
}

/// Returns the release to assume when parsing a sender's traffic. A release missing from the tables maps to the next newer listed
/// release, or to itself if there is none. Returns `None` for an unknown product.
pub fn read_as(release: &Release) -> Option<Release> {
    let StoreVersion { line, major, minor, .. } = sender(release)?.level;
    Some(Release::new(line.store(), major, minor, None))
}

fn older(release: &Release) -> Option<&'static ReleaseEntry> {
    let own = level(release)?;
    let fork = || measured(StoreKind::Redis).find(|known| known.level.number() == FORKED);
    let own_line = measured(own.line).rev().find(|known| own.number() >= known.level.number());
    own_line.or_else(|| fork().filter(|_| own.line != StoreKind::Redis))
}

/// Returns the releases of a product whose accepted RDB versions are known, oldest first.
fn measured(line: StoreKind) -> impl DoubleEndedIterator<Item = &'static ReleaseEntry> {
    KNOWN.iter().filter(move |known| known.level.line == line && known.headers.is_some())
}

/// Returns the lowest version that matches a release name, or `None` for an unknown product.
pub fn level(release: &Release) -> Option<StoreVersion> {
    let line = StoreKind::ALL.into_iter().find(|line| line.store() == release.store())?;
    let unknown = StoreVersion { line, major: release.major(), minor: release.minor(), patch: 0 };
    Some(find(release).map_or(unknown, |known| known.level_of(release, 0)))
}

pub fn find(release: &Release) -> Option<&'static ReleaseEntry> {
    KNOWN.iter().find(|known| known.is(release))
}

impl ReleaseEntry {
    fn is(&self, release: &Release) -> bool {
        self.level.line.store() == release.store()
            && (self.level.major, self.level.minor) == (release.major(), release.minor())
    }

    fn read_as(&self, release: &Release, any_patch: u16) -> Option<Measured> {
        Some(Measured { level: self.level_of(release, any_patch), headers: self.headers?, is_beyond: false })
    }

    /// Returns the exact server version to assume for `release`, based on this table entry. If the entry's patch releases differ
    /// in their wire format and `release` doesn't specify one of them, the patch number `any_patch` is used.
    fn level_of(&self, release: &Release, any_patch: u16) -> StoreVersion {
        let named = release.patch().filter(|_| self.is(release));
        let patch = if self.patches_differ { named.unwrap_or(any_patch) } else { 0 };
        StoreVersion { patch, ..self.level }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_release_can_send_and_receive() {
        for release in &*RELEASES {
            let (sent, received) = (sender(release).unwrap(), receiver(release).unwrap());
            assert!(sent.level.descends_from(level(release).unwrap()), "{release}");
            assert!(level(release).unwrap().descends_from(received.level), "{release}");
        }
    }

    #[test]
    fn every_header_can_be_read() {
        for ReleaseEntry { level, headers, .. } in KNOWN {
            assert!(headers.is_none_or(|headers| crate::rdb::reads(headers.written())), "{level:?}");
        }
    }

    fn number(of: Option<Measured>) -> Option<(StoreKind, u16, u16, bool)> {
        of.map(|of| (of.level.line, of.level.major, of.level.minor, of.is_beyond))
    }

    #[test]
    fn a_release_that_was_not_measured_lies_between_its_neighbours() {
        let between = |name: &str| {
            let release: Release = name.parse().unwrap();
            (number(sender(&release)), number(receiver(&release)))
        };
        let redis = |major, minor| Some((StoreKind::Redis, major, minor, false));
        assert_eq!(between("redis-8.4"), (redis(8, 6), redis(8, 2)));
        assert_eq!(between("valkey-7.2"), (Some((StoreKind::Valkey, 8, 0, false)), redis(7, 2)));
        // Numbers that no release of the server has, as clouds report them.
        assert_eq!(between("redis-7.1"), (redis(7, 2), redis(7, 0)));
        assert_eq!(between("redis-6.2.99"), (redis(6, 2), redis(6, 2)));
        assert_eq!(between("redis-4.0"), (redis(5, 0), None));
        assert_eq!(between("other-8.0"), (None, None));
    }

    #[test]
    fn a_release_beyond_the_newest_keeps_its_number_as_a_sender() {
        for (name, line) in [("redis-99.1", StoreKind::Redis), ("valkey-99.1", StoreKind::Valkey)] {
            let release: Release = name.parse().unwrap();
            assert_eq!(number(sender(&release)), Some((line, 99, 1, true)));
            let newest = measured(line).last().unwrap().level;
            assert_eq!(receiver(&release).unwrap().level.number(), newest.number());
            assert!(!sender(&RELEASES[0]).unwrap().is_beyond);
        }
    }

    #[test]
    fn only_an_unknown_release_has_a_stand_in() {
        let name = |release: &str| stand_in(&release.parse().unwrap()).map(|known| known.to_string());
        assert_eq!(name("redis-7.1").as_deref(), Some("redis-7.0"));
        assert_eq!(name("valkey-8.5").as_deref(), Some("valkey-8.1"));
        assert!(RELEASES.iter().all(|release| stand_in(release).is_none()));
        assert_eq!((name("redis-4.0"), name("other-8.0")), (None, None));
        let sent = |release: &str| read_as(&release.parse().unwrap()).map(|known| known.to_string());
        assert_eq!(sent("redis-4.0").as_deref(), Some("redis-5.0"));
        assert_eq!(sent("redis-6.3").as_deref(), Some("redis-7.0"));
        assert_eq!(sent("redis-99.1").as_deref(), Some("redis-99.1"));
        assert_eq!(sent("other-8.0"), None);
    }
}
