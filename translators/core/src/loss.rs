use bytes::Bytes;

use crate::Content;

/// Content that the older release cannot represent. Every loss is classified and counted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// Stable name, used as a metric label: `hash-field-ttl`, `function-library`, …
    pub kind: &'static str,
    pub grade: Grade,
    /// Human-readable description of the lost content: `field TTLs of a hash`, `library mylib`.
    pub what: String,
    /// The affected key, if any, truncated to [`Loss::KEY_BYTES_MAX`] bytes.
    pub key: Option<Vec<u8>>,
    /// The database that holds the key.
    pub db: u64,
}

impl Loss {
    /// Maximum number of key bytes stored in a loss.
    pub const KEY_BYTES_MAX: usize = 256;

    /// Formats the key for display: printable ASCII unchanged, other bytes as `\xNN`.
    #[must_use]
    pub fn key_text(&self) -> Option<String> {
        self.key.as_ref().map(|key| key.escape_ascii().to_string())
    }

    /// Returns the affected key as a [`Content`] to look up on the server, or `None` if there is no key or it may have been
    /// truncated.
    #[must_use]
    pub fn content(&self) -> Option<Content> {
        // A longer key has been cut.
        let key = self.key.as_ref().filter(|key| key.len() < Self::KEY_BYTES_MAX)?;
        Some(Content::Key { db: self.db, key: Bytes::copy_from_slice(key) })
    }
}

impl std::fmt::Display for Loss {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.kind, self.what)?;
        if let Some(key) = self.key_text() {
            write!(f, " (key \"{key}\" in database {})", self.db)?;
        }
        Ok(())
    }
}

/// The severity of a loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Grade {
    /// Content that is visible to users. Such a loss is refused unless the policy is `degrade`.
    Data,
    /// Internal counters that no command of the older release exposes, such as a stream's entries-added. Such a loss is always
    /// allowed, but still counted.
    Bookkeeping,
}

impl Grade {
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Data => "data",
            Self::Bookkeeping => "bookkeeping",
        }
    }
}

/// What to do when content of [`Grade::Data`] cannot be represented.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LossPolicy {
    /// Close the link before the peer has received anything incomplete.
    Refuse,
    /// Omit the content and count it.
    Degrade,
}

impl LossPolicy {
    pub const ALL: [Self; 2] = [Self::Refuse, Self::Degrade];

    /// Returns the policy with this label.
    #[must_use]
    pub fn named(label: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|policy| policy.label() == label)
    }

    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Refuse => "refuse",
            Self::Degrade => "degrade",
        }
    }
}
