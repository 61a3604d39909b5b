//! The notices of a switchover, and the sidecars' replies. Their form must not change, because other releases read them as well.
//!
//! The first notice is published on the master. The others, and the replies, are published on the successor, because the master
//! doesn't publish while its writes are paused. Replication can deliver a message twice.

use redis::Cmd;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::connection::Messages;

pub const NOTICES: &str = "__segue__:switchover";
pub const REPLIES: &str = "__segue__:reply";

/// The steps of an attempt, in their order. `Stay` can follow any of the first three.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Step {
    /// Do everything that is possible while clients are served.
    Prepare,
    Hold,
    /// The old master is parked, and the successor is not promoted yet.
    Subscribe,
    /// The successor accepts writes.
    MoveBlocked,
    Resume,
    /// The attempt is called off, and the old master serves.
    Stay,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    pub id: String,
    /// The run ID of the successor, by which every sidecar finds it at its own address for it.
    pub successor_run: String,
    /// Number of earlier attempts that were called off.
    pub call_offs: u32,
    /// True if the switchover goes on even if connections are not ready.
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
    /// A random number. Two processes have the same node during an update, and copies of a config in containers the same PID too.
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
    /// The sidecar can't carry any connection, and takes no further part.
    Unable(String),
}

/// A message that a sidecar publishes on the master and awaits on the successor, which then has all earlier ones.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Barrier {
    /// See [`Reply::sender`].
    pub barrier_of: u64,
}

pub fn publish(channel: &str, message: &impl Serialize) -> Cmd {
    redis::cmd("PUBLISH").arg(channel).arg(serde_json::to_string(message).unwrap_or_default()).take()
}

/// Returns the next message that is well-formed, or `None` once the connection has ended.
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
