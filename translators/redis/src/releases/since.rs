//! Records the release in which each server introduced a feature, such as a command, a command option or an RDB type.
//!
//! ```
//! use segue_redis::releases::since;
//! since::common(6, 2); // Redis 6.2, and every release of Redict and Valkey
//! since::redis(8, 0).valkey(9, 0); // these releases of Redis and Valkey; no Redict
//! ```

use std::fmt;

use super::line::{FORKED, Number, StoreKind, StoreVersion};

/// The first Redis, Redict and Valkey releases that support a feature. All later releases of each product support it too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Since {
    redis: Option<Number>,
    redict: Option<Number>,
    valkey: Option<Number>,
}

/// Describes a feature that Redis introduced before the forks, so that every Redict and Valkey release has it too.
#[must_use]
pub const fn common(major: u16, minor: u16) -> Since {
    assert!(major < FORKED.0 || (major == FORKED.0 && minor <= FORKED.1), "newer than the forks");
    Since { redict: Some(FORKED), valkey: Some(FORKED), ..redis(major, minor) }
}

/// Describes a feature that every release has.
#[must_use]
pub const fn first() -> Since {
    common(0, 0)
}

#[must_use]
pub const fn redis(major: u16, minor: u16) -> Since {
    redis_patch(major, minor, 0)
}

/// Describes a feature introduced in a Redis patch release.
#[must_use]
pub const fn redis_patch(major: u16, minor: u16, patch: u16) -> Since {
    Since { redis: Some((major, minor, patch)), ..never() }
}

#[must_use]
pub const fn valkey(major: u16, minor: u16) -> Since {
    never().valkey(major, minor)
}

/// Describes a feature that no release has.
#[must_use]
pub const fn never() -> Since {
    Since { redis: None, redict: None, valkey: None }
}

impl Since {
    /// Marks the feature as available in Redict from this release on.
    #[must_use]
    pub const fn redict(self, major: u16, minor: u16) -> Self {
        Self { redict: Some((major, minor, 0)), ..self }
    }

    /// Marks the feature as available in Valkey from this release on.
    #[must_use]
    pub const fn valkey(self, major: u16, minor: u16) -> Self {
        Self { valkey: Some((major, minor, 0)), ..self }
    }

    #[must_use]
    pub fn has(self, level: StoreVersion) -> bool {
        self.on(level.line).is_some_and(|first| first <= level.number())
    }

    /// Returns whether every version with this feature also has the other one.
    #[must_use]
    pub fn implies(self, other: Self) -> bool {
        StoreKind::ALL.into_iter().all(|line| match (self.on(line), other.on(line)) {
            (Some(this), Some(other)) => other <= this,
            (this, _) => this.is_none(),
        })
    }

    const fn on(self, line: StoreKind) -> Option<Number> {
        match line {
            StoreKind::Redis => self.redis,
            StoreKind::Redict => self.redict,
            StoreKind::Valkey => self.valkey,
        }
    }
}

/// Formats the releases for display: `6.2` implies the forks, while `8.0, Valkey 9.0` excludes Redict.
impl fmt::Display for Since {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let inherited = self.redis.is_some_and(|first| first <= FORKED);
        let lines = [("", self.redis), ("Redict ", self.redict), ("Valkey ", self.valkey)];
        let mut between = "";
        for (name, first) in lines {
            let Some((major, minor, patch)) = first else { continue };
            if inherited && !name.is_empty() {
                continue;
            }
            write!(f, "{between}{name}{major}.{minor}")?;
            if patch != 0 {
                write!(f, ".{patch}")?;
            }
            between = ", ";
        }
        if between.is_empty() { f.write_str("never") } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn level(line: StoreKind, number: Number) -> StoreVersion {
        StoreVersion { line, major: number.0, minor: number.1, patch: number.2 }
    }

    #[test]
    fn each_store_has_a_feature_since_its_own_release() {
        let both = redis(8, 0).valkey(9, 0);
        assert!(
            both.has(level(StoreKind::Redis, (8, 0, 2))) && !both.has(level(StoreKind::Redis, (7, 4, 0)))
        );
        assert!(
            both.has(level(StoreKind::Valkey, (9, 1, 0))) && !both.has(level(StoreKind::Valkey, (8, 1, 0)))
        );
        assert!(!both.has(level(StoreKind::Redict, (9, 9, 0))));
        let patched = redis_patch(8, 0, 6);
        assert!(
            !patched.has(level(StoreKind::Redis, (8, 0, 2)))
                && patched.has(level(StoreKind::Redis, (8, 2, 0)))
        );
        assert!(StoreKind::ALL.iter().all(|line| !never().has(level(*line, (u16::MAX, 0, 0)))));
    }

    #[test]
    fn the_forks_have_every_feature_from_before_the_fork() {
        for since in [first(), common(6, 2), common(7, 2)] {
            assert!(
                since.has(level(StoreKind::Valkey, (7, 2, 0)))
                    && since.has(level(StoreKind::Redict, (7, 3, 0)))
            );
        }
        assert!(!common(6, 2).has(level(StoreKind::Redis, (6, 0, 0))));
    }

    #[test]
    fn a_later_feature_implies_an_earlier_one() {
        assert!(redis(8, 0).valkey(9, 0).implies(redis(7, 4).valkey(9, 0)));
        assert!(!redis(8, 0).valkey(9, 0).implies(redis(7, 4)));
        assert!(redis(7, 4).implies(common(7, 2)) && never().implies(never()));
    }

    #[test]
    fn the_text_names_the_first_release_of_each_store() {
        assert_eq!(common(6, 2).to_string(), "6.2");
        assert_eq!(redis(8, 0).valkey(9, 0).to_string(), "8.0, Valkey 9.0");
        assert_eq!(redis(7, 4).redict(7, 3).valkey(9, 0).to_string(), "7.4, Redict 7.3, Valkey 9.0");
        assert_eq!(valkey(9, 0).to_string(), "Valkey 9.0");
        assert_eq!(redis_patch(8, 0, 6).to_string(), "8.0.6");
        assert_eq!(never().to_string(), "never");
    }
}
