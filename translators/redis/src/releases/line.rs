/// A server product with its own version numbering. Redict and Valkey are forks of Redis [`FORKED`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum StoreKind {
    Redis,
    Redict,
    Valkey,
}

impl StoreKind {
    pub const ALL: [Self; 3] = [Self::Redis, Self::Redict, Self::Valkey];

    /// Returns the product name as it appears in release names, such as `valkey`.
    #[must_use]
    pub const fn store(self) -> &'static str {
        match self {
            Self::Redis => "redis",
            Self::Redict => "redict",
            Self::Valkey => "valkey",
        }
    }
}

/// A version as (major, minor, patch).
pub type Number = (u16, u16, u16);

/// The version from which Redict and Valkey were forked: Redis 7.2.4, which has the same protocol as every 7.2 release.
pub const FORKED: Number = (7, 2, 0);

/// A version of Redis, Redict or Valkey. Versions of different servers aren't comparable after the fork point.
///
/// [`super::Since`] records which features a version has. The patch number matters only if a patch release changed the wire
/// format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct StoreVersion {
    pub line: StoreKind,
    pub major: u16,
    pub minor: u16,
    pub patch: u16,
}

impl StoreVersion {
    #[must_use]
    pub const fn number(self) -> Number {
        (self.major, self.minor, self.patch)
    }

    /// Returns whether this version is `other` or one of its successors, including across a fork.
    #[must_use]
    pub fn descends_from(self, other: Self) -> bool {
        if self.line == other.line {
            return self.number() >= other.number();
        }
        other.line == StoreKind::Redis && other.number() <= FORKED
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fork_descends_only_from_redis_before_the_fork() {
        let level = |line, major, minor| StoreVersion { line, major, minor, patch: 0 };
        let valkey = level(StoreKind::Valkey, 9, 1);
        assert!(valkey.descends_from(level(StoreKind::Redis, 7, 2)));
        assert!(valkey.descends_from(level(StoreKind::Valkey, 8, 0)));
        assert!(!valkey.descends_from(level(StoreKind::Redis, 7, 4)));
        assert!(!valkey.descends_from(level(StoreKind::Redict, 7, 3)));
        assert!(!level(StoreKind::Redis, 8, 10).descends_from(level(StoreKind::Valkey, 7, 2)));
        assert!(!level(StoreKind::Redis, 7, 2).descends_from(level(StoreKind::Redis, 7, 4)));
    }
}
