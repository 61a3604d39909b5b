//! The notices of a switchover, and the sidecars' replies. Their format must not change, because other Segue versions read them
//! too.
//!
//! The first notice is published on the master. Later notices and all replies are published on the successor, because `PUBLISH`
//! blocks on the master while its writes are paused. Replication may deliver a message twice.

use redis::Cmd;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::connection::Messages;

pub const NOTICES: &str = "__segue__:switchover";
pub const REPLIES: &str = "__segue__:reply";

/// The steps of a switchover attempt, in order. `Stay` can follow any of the first three.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Step {
    /// Prepare client connections for the move to the successor, as far as is possible while clients are still being served.
    Prepare,
    Hold,
    /// Move the remaining pub/sub subscriptions to the successor. At this point the old master has been demoted, and the
    /// successor hasn't been promoted yet.
    Subscribe,
    /// Reissue blocking commands on the successor, which now accepts writes.
    MoveBlocked,
    Resume,
    /// The attempt was aborted, so clients stay on the old master.
    Stay,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    pub id: String,
    /// The successor's run ID. Sidecars use it to identify the successor, since each may reach it at a different address.
    pub successor_run: String,
    /// Number of earlier attempts that were aborted.
    pub call_offs: u32,
    /// Whether this is the final attempt, which proceeds even if some connections aren't ready.
    pub is_last: bool,
    pub pause_ms_max: u32,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notice {
    pub attempt: Attempt,
    pub step: Step,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reply {
    pub attempt: String,
    pub step: Step,
    pub node: String,
    /// A random ID for the sending process. The node name isn't unique, since two processes share it while Segue is updated, and
    /// containers with the same config may share a PID too.
    pub sender: u64,
    pub connections: usize,
    pub answer: Answer,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Answer {
    Working,
    Ready,
    NotReady(String),
    /// The sidecar can't move any client connections to the successor, and withdraws from the switchover attempt.
    Unable(String),
}

/// A marker that a sidecar publishes on the master and waits for on the successor. Its arrival shows that all earlier messages
/// have been replicated.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Barrier {
    /// The [`Reply::sender`] of the sidecar that published the barrier.
    pub barrier_of: u64,
}

pub fn publish(channel: &str, message: &impl Serialize) -> Cmd {
    redis::cmd("PUBLISH").arg(channel).arg(serde_json::to_string(message).unwrap_or_default()).take()
}

/// Returns the next well-formed message, or `None` once the connection has closed.
pub async fn receive<T: DeserializeOwned>(messages: &mut Messages) -> Option<T> {
    loop {
        if let Some(message) = messages.next().await?.and_then(|text| serde_json::from_str(&text).ok()) {
            return Some(message);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_messages_keep_their_form() {
        let notice = r#"{"attempt":{"id":"a","successor_run":"5fe1","call_offs":1,"is_last":false,"pause_ms_max":3000},"step":"move-blocked"}"#;
        assert_eq!(serde_json::to_string(&serde_json::from_str::<Notice>(notice).unwrap()).unwrap(), notice);
        let reply = r#"{"attempt":"a","step":"hold","node":"n1","sender":7,"connections":2,"answer":{"not-ready":"why"}}"#;
        assert_eq!(serde_json::to_string(&serde_json::from_str::<Reply>(reply).unwrap()).unwrap(), reply);
    }
}
