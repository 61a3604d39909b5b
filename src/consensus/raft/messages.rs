//! Messages between mesh members: HTTP requests with JSON bodies, subject to size limits and timeouts.
//!
//! While Segue itself is being upgraded, members run different releases. The limits on what a member accepts must therefore never
//! shrink, and what it sends must stay within the limits of earlier releases.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::types::Id;

/// Maximum size of a log entry as JSON. The largest entries start an upgrade and contain the cluster topology at 100 to 200 bytes
/// per node, so this leaves room for a thousand nodes.
pub const ENTRY_BYTES_MAX: usize = 256 << 10;
/// Maximum size of a status report. Reports are normally under 1 KiB. The leader stores one per member, and this limit caps their
/// total at 16 MiB.
pub const REPORT_BYTES_MAX: usize = 256 << 10;
/// Size of the snapshot chunk sent in one request. JSON encodes each byte as a number, which takes up to four times the space and
/// must still fit in [`BODY_BYTES_MAX`].
pub const CHUNK_BYTES_MAX: u64 = 128 << 10;
/// Maximum accepted snapshot size. The agreed state takes a few MB at most. The limit keeps a faulty member from exhausting the
/// other members' memory.
pub const SNAPSHOT_BYTES_MAX: u64 = 64 << 20;
/// Maximum size of a request or response body. An entry is embedded in the request's JSON as a string, and escaping at most
/// doubles its size.
pub const BODY_BYTES_MAX: usize = 1 << 20;
/// Maximum size of a request's headers. Members send less than 1 KiB. The limit keeps per-connection buffers small.
pub const HEADER_BYTES_MAX: usize = 16 << 10;

/// Timeout for a TLS handshake, so that a stalled client can't tie up a connection.
pub const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(5);
/// Connect timeout. It allows for one lost packet, which TCP retransmits after 1 s.
pub const DIAL_TIME_MAX: Duration = Duration::from_secs(2);
/// Timeout for receiving a request body, so that a stalled client can't tie up a connection.
pub const BODY_TIME_MAX: Duration = Duration::from_secs(5);
/// Idle timeout for connections. Members exchange heartbeats at least once a second, so this closes only surplus connections and
/// those of dead members.
pub const IDLE_TIME_MAX: Duration = Duration::from_secs(30);
/// Timeout for a heartbeat or status report request, after which the next one is sent.
pub const HELLO_TIME_MAX: Duration = Duration::from_secs(2);

/// Header with the ID of the node that sends the request.
pub const NODE_HEADER: &str = "segue-node";
/// Header with the ID of the mesh that the sender belongs to, or 0.
pub const MESH_HEADER: &str = "segue-mesh";

pub const APPEND: &str = "/append";
pub const SNAPSHOT: &str = "/snapshot";
pub const VOTE: &str = "/vote";
pub const HELLO: &str = "/hello";
pub const PROPOSE: &str = "/propose";
pub const ELECT: &str = "/elect";
/// Path of a status report, followed by the report's age in milliseconds. The body is the report.
pub const REPORT: &str = "/word/";

/// The heartbeat message that members exchange periodically, used for both the request and the response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// ID of the mesh that the sender belongs to, if any.
    pub mesh: Option<u64>,
    /// Members in the sender's config.
    pub members: Vec<Id>,
    /// The subset of `members` that are voters.
    pub voters: Vec<Id>,
    /// True if the sender may be missing committed entries.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub incomplete: bool,
}

/// An entry that a member forwards to the leader to be committed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Proposal {
    pub entry: String,
    /// How long the sender will wait for the response, in milliseconds.
    pub time_max_ms: u64,
}

/// The leader's response to a forwarded proposal.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Proposed {
    /// The entry was committed. `answer` is the state machine's response.
    Agreed {
        index: u64,
        answer: String,
    },
    /// The receiver is not the leader and did not accept the entry.
    NotLeader {
        leader: Option<Id>,
    },
    NoMajority(String),
    TimedOut,
    Failed(String),
}

/// The response to a request to start an election: true if the node is now the leader.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Elected(pub bool);

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use serde::de::DeserializeOwned;

    use super::*;

    fn assert_unchanged<T: Serialize + DeserializeOwned + Debug>(samples: &[&str]) {
        for sample in samples {
            let message: T = serde_json::from_str(sample).unwrap();
            assert_eq!(serde_json::to_string(&message).unwrap(), *sample);
        }
    }

    /// The wire format must stay stable, because a mesh mixes releases while Segue itself is being upgraded.
    #[test]
    fn messages_of_format_1_are_unchanged() {
        assert_unchanged::<Hello>(&[
            r#"{"mesh":17,"members":["n1","n2","n3"],"voters":["n1","n2"]}"#,
            r#"{"mesh":null,"members":["n1"],"voters":["n1"]}"#,
            r#"{"mesh":17,"members":["n1"],"voters":["n1"],"incomplete":true}"#,
        ]);
        assert_unchanged::<Proposal>(&[r#"{"entry":"{\"tick\":{\"at\":1}}","time_max_ms":5000}"#]);
        assert_unchanged::<Proposed>(&[
            r#"{"agreed":{"index":9,"answer":"\"done\""}}"#,
            r#"{"not-leader":{"leader":"n2"}}"#,
            r#"{"not-leader":{"leader":null}}"#,
            r#"{"no-majority":"n2 is silent"}"#,
            r#""timed-out""#,
            r#"{"failed":"no room"}"#,
        ]);
        assert_unchanged::<Elected>(&["true"]);
        let paths = [APPEND, SNAPSHOT, VOTE, HELLO, PROPOSE, ELECT, REPORT, NODE_HEADER, MESH_HEADER];
        let expected = [
            "/append",
            "/snapshot",
            "/vote",
            "/hello",
            "/propose",
            "/elect",
            "/word/",
            "segue-node",
            "segue-mesh",
        ];
        assert_eq!(paths, expected);
    }
}
