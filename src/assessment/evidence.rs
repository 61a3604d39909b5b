//! What is observed for an assessment.

use std::{collections::BTreeSet, ops::Not};

use serde::{Deserialize, Serialize};

/// What a server's counters show. Reading them costs it next to nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Counters {
    /// The server's use of memory.
    pub usage: Usage,
    /// The commands that clients have called, and that the target release lacks.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub newer_commands: BTreeSet<String>,
    /// How a command that clients have called may have another result in the target release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub caveat: Option<String>,
    /// Number of calls that may have stored something that the target release can't hold.
    pub newer_writes: u64,
    /// Identifies the server process that has counted them.
    pub run: String,
}

/// A server's use of memory, and its limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Usage {
    /// Number of keys.
    pub keys: u64,
    /// The part that depends on the release: the data, and the empty server.
    pub data_bytes: u64,
    /// The buffers of clients and of replication, as far as they count towards the limit.
    pub buffer_bytes: u64,
    /// The part of those that only the target release would allocate.
    pub unallocated_bytes: u64,
    /// The limit that the server would enforce as master.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit_bytes: Option<u64>,
    /// Whether it would then evict keys, instead of refusing writes.
    #[serde(skip_serializing_if = "Not::not")]
    pub evicts: bool,
    /// Whether it may evict only keys that have a TTL.
    #[serde(skip_serializing_if = "Not::not")]
    pub needs_ttl: bool,
    /// Whether it is a master that already does either.
    #[serde(skip_serializing_if = "Not::not")]
    pub is_full: bool,
    /// How much more its host or container could give it.
    pub spare_bytes: Option<u64>,
}

/// What reading all of a server's data has shown. Each error explains why that part isn't known.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reading {
    pub content: Result<Content, String>,
    pub need: Result<MemoryEstimate, String>,
}

impl Reading {
    #[must_use]
    pub fn failed(why: String) -> Self {
        Self { content: Err(why.clone()), need: Err(why) }
    }
}

/// The content that the target release can't hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Content {
    /// When the data was read.
    pub at_ms: u64,
    /// Number of affected keys, each counted once.
    pub keys: u64,
    /// That content, grouped by its kind of loss.
    pub kinds: Vec<LostKind>,
    /// The file that lists them.
    pub list: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostKind {
    /// The kind of loss, such as `hash-field-ttl`.
    pub kind: String,
    /// Number of such losses.
    pub count: u64,
    /// The command that removes such content.
    pub fix: String,
    /// The first few affected items.
    pub examples: Vec<LostItem>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostItem {
    /// The escaped name of a key, or the description of other content.
    pub key: String,
    /// The database of a key.
    pub db: Option<u64>,
}

/// The [`Usage::data_bytes`] that the target release would have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemoryEstimate {
    /// When it was determined.
    pub at_ms: u64,
    /// How it was determined.
    pub method: Method,
    /// The memory that the target release would use.
    pub bytes: u64,
    /// What the running release used for the same data.
    pub present_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Method {
    /// A server of the target release has loaded a sample.
    Sampled,
    /// A server of the target release has held all of the data.
    Measured,
}
