//! The result of a comparison.

use std::fmt::{self, Write};

/// Maximum number of differences recorded in detail. Any further ones are only counted.
pub const DIFFERENCES_KEPT_MAX: usize = 100;
/// Maximum number of bytes of a key or value to display.
const SHOWN_BYTES_MAX: usize = 60;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    /// Number of keys compared, which is every unexpired key on the first server.
    pub keys: u64,
    /// Total number of differences, including those not recorded in `differences`.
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
    /// The key's absolute expiry times differ. Both are formatted as text.
    Expiry {
        first: String,
        second: String,
        /// How much later the key expires on the second server, in milliseconds. `None` if it has no TTL on one of the servers.
        later_ms: Option<i64>,
    },
    /// The values differ. Holds a description of the first difference.
    Value(String),
    /// The values couldn't be compared, because their type isn't supported.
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

/// Formats bytes for display, escaping them and truncating long values.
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
