//! The result of a comparison.

use std::fmt::{self, Write};

/// Number of differences that are kept with their keys. Further ones are only counted.
pub const DIFFERENCES_KEPT_MAX: usize = 100;
/// Number of bytes of a key or a value that are shown.
const SHOWN_BYTES_MAX: usize = 60;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    /// Number of keys in the first server that have not expired. All of them were compared.
    pub keys: u64,
    /// Number of all differences, including those that are not kept.
    pub differences_total: u64,
    /// The first [`DIFFERENCES_KEPT_MAX`] differences.
    pub differences: Vec<Difference>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    pub db: u64,
    pub key: Vec<u8>,
    pub what: What,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum What {
    OnlyInFirst,
    OnlyInSecond,
    Type {
        first: String,
        second: String,
    },
    /// Absolute expiry times, as text.
    Expiry {
        first: String,
        second: String,
        /// Milliseconds by which the key expires later in the second server. Absent if one of the two never expires.
        later_ms: Option<i64>,
    },
    /// Description of the first difference inside the value.
    Value(String),
    /// A type that the comparison has no commands for, so that the value is unknown.
    NotReadable {
        kind: String,
    },
}

impl Comparison {
    #[must_use]
    pub const fn is_equal(&self) -> bool {
        self.differences_total == 0
    }

    pub(super) fn add(&mut self, difference: Difference) {
        self.differences_total = self.differences_total.saturating_add(1);
        if self.differences.len() < DIFFERENCES_KEPT_MAX {
            self.differences.push(difference);
        }
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} keys compared, {} differences", self.keys, self.differences_total)?;
        for difference in &self.differences {
            write!(f, "\n  {difference}")?;
        }
        let kept = u64::try_from(self.differences.len()).unwrap_or(u64::MAX);
        match self.differences_total.saturating_sub(kept) {
            0 => Ok(()),
            more => write!(f, "\n  and {more} more"),
        }
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "db {} key {}: {}", self.db, show(&self.key), self.what)
    }
}

impl fmt::Display for What {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OnlyInFirst => f.write_str("only in the first server"),
            Self::OnlyInSecond => f.write_str("only in the second server"),
            Self::Type { first, second } => write!(f, "type {first} against {second}"),
            Self::Expiry { first, second, .. } => write!(f, "expiry {first} against {second}"),
            Self::Value(what) => f.write_str(what),
            Self::NotReadable { kind } => write!(f, "values of type {kind} cannot be compared"),
        }
    }
}

/// Formats bytes for people: escaped, and shortened if there are many.
#[must_use]
pub fn show(bytes: &[u8]) -> String {
    let shown = bytes.get(..SHOWN_BYTES_MAX).unwrap_or(bytes);
    let mut text = format!("\"{}\"", shown.escape_ascii());
    if shown.len() < bytes.len() {
        // Writing to a String can't fail.
        let _ = write!(text, "… ({} bytes)", bytes.len());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn differences_beyond_the_limit_are_only_counted() {
        let mut comparison = Comparison::default();
        for number in 0..DIFFERENCES_KEPT_MAX + 7 {
            let key = number.to_string().into_bytes();
            comparison.add(Difference { db: 0, key, what: What::OnlyInFirst });
        }
        assert_eq!(comparison.differences.len(), DIFFERENCES_KEPT_MAX);
        assert_eq!(comparison.differences_total, 107);
        assert!(comparison.to_string().ends_with("and 7 more"), "{comparison}");
    }
}
