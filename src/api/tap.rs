//! Lines of `GET /v1/tap`.

use serde::{Deserialize, Serialize};

/// A line of the response. Empty lines between them show that the sidecar is alive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum TapLine {
    Message(TappedMessage),
    /// Messages are missing here, because the client read too slowly.
    Dropped {
        dropped: u64,
    },
}

/// A message before and after its translation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TappedMessage {
    pub at_unix_ms: u64,
    /// ID of the link, as in the status.
    pub link: u64,
    pub peer: Option<String>,
    /// Names of the rules that applied, in their order.
    pub rules: Vec<String>,
    /// Words of the message.
    pub original: Vec<String>,
    /// Messages that were sent in its place; none if it was omitted.
    pub sent: Vec<Vec<String>>,
    pub losses: Vec<TappedLoss>,
}

/// Content of a message that was omitted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TappedLoss {
    pub kind: String,
    pub what: String,
}
