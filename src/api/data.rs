//! The result of a rollback for the data.

use std::collections::{BTreeMap, BTreeSet};

use segue_core::PeerName;
use serde::{Deserialize, Serialize};

/// Follows the name of a directory whose kept files may still be in use. They are hard links, because a copy would prolong an outage.
pub const KEPT_FILES_ADVICE: &str =
    "start a server only on a copy, because an append-only file there may be a hard link to the live one";

/// What a finished rollback has done to the data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataResult {
    /// The worst that is known.
    pub loss: DataLoss,
    /// What was lost, or why that is not known.
    pub reasons: Vec<String>,
    /// The directories with files that may have newer writes, by node.
    pub kept_files: BTreeMap<PeerName, BTreeSet<String>>,
    /// Whether the sidecars have watched for restarts of the masters. Older ones don't, nor does `driver = "exec"`.
    pub is_watched: bool,
    /// The masters that have failed, and that the rollback has restarted from their append-only files. A write that had not reached those isn't covered.
    pub restarted_on_log: BTreeSet<PeerName>,
    /// The other masters that have restarted, and whose `logfile` can't rule out a crash before the next poll. A write from that time isn't covered.
    pub unconfirmed_starts: BTreeSet<PeerName>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DataLoss {
    /// Nothing was lost that the master had acknowledged, within the limits of `is_watched`, `restarted_on_log` and `unconfirmed_starts`.
    None,
    /// Something may have been lost.
    Unknown,
    /// Something is known to be lost.
    Lost,
}

/// A reading of a server that has an append-only file.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogMark {
    /// The replication offset.
    pub offset: u64,
    /// The size of the log once it has every write up to that.
    pub logged_bytes: u64,
}
