//! The JSON lines streamed by `GET /v1/tap`.

use serde::{Deserialize, Serialize};

/// One line of the tap stream. The sidecar also sends blank lines as keepalives.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum TapLine {
    /// A translated message.
    Message(TappedMessage),
    /// Marks a gap where messages were dropped because the client read too slowly.
    Dropped { dropped: u64 },
}

/// A message before and after its translation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TappedMessage {
    /// When the message was translated, in milliseconds since the Unix epoch.
    pub at_unix_ms: u64,
    /// The link's ID, as shown in the status.
    pub link: u64,
    /// The peer that receives it, if it is known.
    pub peer: Option<String>,
    /// Names of the translation rules that were applied, in order.
    pub rules: Vec<String>,
    /// The original message, split into the command and its arguments.
    pub original: Vec<String>,
    /// The messages that were sent instead of the original. Empty if it was dropped.
    pub sent: Vec<Vec<String>>,
    /// The content that was dropped from it.
    pub losses: Vec<TappedLoss>,
}

/// Content that was dropped from a message during translation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TappedLoss {
    /// The kind of loss, such as `hash-field-ttl`.
    pub kind: String,
    /// A description of the content.
    pub what: String,
}
