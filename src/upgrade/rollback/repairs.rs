//! What is recorded about servers that fail during an upgrade, from format level 13 on. Times are on the upgrade's clock.

use std::collections::{BTreeMap, BTreeSet};

use segue_core::PeerName;
use serde::{Deserialize, Serialize};

use super::{
    closing::Closing,
    log_index::{LastWrite, LogIndex},
    relief::Relief,
};
use crate::roles::{divergence::DivergedCopy, tenure::Tenure};

/// How far apart two times must be to show which copy is newer, and how far the two nodes' clocks may differ for that. This covers
/// the interval of the polls and the replication lag.
pub const TIME_MARGIN_MS: u64 = 5000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Repairs {
    /// The servers that have failed, according to their own sidecars.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub outages: BTreeMap<PeerName, ServerOutage>,
    /// The failed replicas that the rollback is restarting out of turn.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub restarting: BTreeSet<PeerName>,
    /// The nodes whose stop in the rollback has passed its checks, so that `abort` can no longer cancel it.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub stopping: BTreeSet<PeerName>,
    /// The shards for which the rollback is restoring a master.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub revivals: Vec<Revival>,
    /// The failed masters that a revival has stopped, and that the rollback has yet to start again.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub fenced: BTreeSet<PeerName>,
    /// Number of revivals that have begun.
    pub revivals_begun: u64,
    /// Whether the operator has accepted losses while a master was failing. Earlier consent is only about content.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub accepts_older_copy: bool,
    /// The failing masters that couldn't be stopped without a loss, and therefore keep serving.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub spared: BTreeSet<PeerName>,
    /// The masters that the rollback has restored. One that was restored repeatedly has its least assured result.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub revived: BTreeMap<PeerName, ChosenCopy>,
    /// The masters that have come back although no step had stopped them.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub restarted_masters: BTreeSet<PeerName>,
    /// The masters that have failed, and that the rollback has started on their append-only files.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub restarted_on_log: BTreeSet<PeerName>,
    /// The masters that have restarted, and whose logs can't rule out a crash before their sidecars' next reading.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unconfirmed_starts: BTreeSet<PeerName>,
    /// The masters that a step has failed to start at least once.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub failed_starts: BTreeSet<PeerName>,
    /// The masters that have evicted keys right after a start from the only copy, each with the least number.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub evicted_keys: BTreeMap<PeerName, u64>,
    /// The replicas that are refused a sync, each with its master, which has restarted without most of their keys.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub withheld: BTreeMap<PeerName, PeerName>,
    /// The servers that may have accepted writes as second masters.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub second_masters: BTreeSet<PeerName>,
    /// The servers that have restarted while their sidecars were down or frozen.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unwatched: BTreeSet<PeerName>,
    /// The nodes whose files may have writes that their master lacks, and have yet to be kept.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub files_to_keep: BTreeSet<PeerName>,
    /// The nodes that have failed to keep such data, with the reason. Once that is waived, they leave `files_to_keep`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub unkept: BTreeMap<PeerName, String>,
    /// The nodes whose files were converted without the content that the old release can't hold.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub omissions: BTreeSet<PeerName>,
    /// The directories in which each node keeps such files. Segue never deletes them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub kept_files: BTreeMap<PeerName, BTreeSet<String>>,
    /// The servers that shouldn't be promoted, according to their own sidecars.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub promotion_bars: BTreeMap<PeerName, PromotionBar>,
    /// How far the rollback is in returning the master roles to the old release.
    #[serde(skip_serializing_if = "Relief::is_unused")]
    pub relief: Relief,
    /// What an election needs to know about the latest master that was seen to serve.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenure: Option<Tenure>,
    /// The latest copy of each node that an election or a demotion has waited for.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub diverged: BTreeMap<PeerName, DivergedCopy>,
    /// The second masters that were to be parked until their data is kept, each with its replication ID at that time.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub parked_strays: BTreeMap<PeerName, String>,
    /// The sidecars' last check, once the rollback has nothing else to do.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub closing: Option<Closing>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PromotionBar {
    /// The server's own settings exclude it from failovers.
    Excluded,
    /// A switchover to it would wait, for this reason.
    Unfit(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ServerOutage {
    /// The process has exited, and no later one has loaded the data.
    Down,
    /// The process exists, but doesn't answer.
    Hung,
    /// A master serves at times, but keeps crashing, can't save a snapshot for its replicas, or has restarted without their data.
    Failing,
    /// The agreed master has been a replica for longer than the sidecars need for an election.
    Demoted,
}

/// The search for the newest copy of a shard's data, and its start as the master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revival {
    /// Tells the nodes' answers from those to an earlier revival.
    pub number: u64,
    /// The master that has failed.
    pub master: PeerName,
    /// How it has failed.
    pub outage: ServerOutage,
    /// When the revival began.
    pub began_at_ms: u64,
    /// What each node of the shard has, as far as it has answered.
    pub copies: BTreeMap<PeerName, DataCopy>,
    /// The copy that becomes the master.
    pub chosen: Option<ChosenCopy>,
    /// Whether the failed master can no longer accept writes beside the chosen one.
    pub is_fenced: bool,
    /// Whether the files of a chosen copy have turned out not to be convertible.
    pub has_failed_copy: bool,
}

/// A node's copy of its shard's data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DataCopy {
    /// Where the data is.
    pub source: CopySource,
    /// The replication ID and the offset of its last write. Append-only files have none.
    pub position: Option<(String, u64)>,
    /// What a master's log can be compared by instead.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_index: Option<LogIndex>,
    /// What is compared with that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_write: Option<LastWrite>,
    /// The run ID of the server, if that answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run: Option<String>,
    /// The run ID of the process that the rollback has started on a chosen copy, if no log protects that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub loaded_by: Option<String>,
    /// It has no write from after this time.
    pub written_at_ms: Option<u64>,
    /// How reliable that time is.
    #[serde(skip_serializing_if = "Dating::is_watched")]
    pub dating: Dating,
    /// It has its master's writes up to this time, except for the replication lag.
    pub complete_until_ms: Option<u64>,
    /// Whether it has every write that this server has executed.
    pub is_current: bool,
    /// Whether the server was appending each write to a log when the sidecar last saw it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub had_log: bool,
    /// Whether the copy is a log, and the snapshot beside it may have writes from after an unnoticed `appendonly no`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_later_snapshot: bool,
    /// Whether the node has its original release, whose files need no conversion.
    pub is_original: bool,
    /// Whether the server hangs, so that the copy in its files is all that can be had.
    pub is_hung: bool,
    /// Number of changes that this server had made, and that the copy is known to lack.
    pub unsaved_changes: u64,
    /// When the sidecar last saw the server with its data loaded.
    pub seen_at_ms: Option<u64>,
    /// When it first found the server silent after that. A sidecar that was frozen has missed the time in between.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub silent_since_ms: Option<u64>,
    /// When it last saw the server accept writes.
    pub led_at_ms: Option<u64>,
    /// The number of keys that the server had when the sidecar last saw it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys: Option<u64>,
    /// How many of them could expire, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expiring_keys: Option<u64>,
    /// Whether the server was accepting writes when the sidecar last saw it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_led_to_the_end: bool,
    /// Whether the server was the agreed master when it last accepted writes, and has not been seen to replicate since.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ends_with_own_term: bool,
    /// The node to which somebody had pointed the failed master's running server when the sidecar last saw it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub yielded_to: Option<PeerName>,
    /// Whether the server has to restart in order to serve the copy, or had better do so.
    pub restarts: bool,
    /// Whether the server is running, and has yet to be returned to its original release.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_wrong_release: bool,
    /// Why the old release can't be started on the copy.
    pub obstacle: Option<String>,
    /// How far the host's time of day was ahead of its sidecar's reading of the upgrade's clock, on which all the times above are.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock_offset_ms: Option<i64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CopySource {
    /// A running server.
    Memory,
    /// Append-only files.
    Log,
    /// A snapshot.
    Snapshot,
    /// The server has no data.
    Nothing,
    /// The server is down, and its sidecar can't read its files.
    #[default]
    Unknown,
}

/// What a sidecar knows of the clock that has dated a copy's last write, ordered from the best to the worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Dating {
    /// It has been reading that clock without a gap since before then.
    #[default]
    Watched,
    /// It has started or been frozen since then, or the clock may be another host's. The time is probably right.
    Unwatched,
    /// The clock may have been set by an unknown amount, or have shown that time twice.
    Uncertain,
}

impl Dating {
    #[must_use]
    pub fn is_watched(&self) -> bool {
        *self == Self::Watched
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChosenCopy {
    /// The node that has it.
    pub node: PeerName,
    /// The copy, as that node described it.
    pub copy: DataCopy,
    /// What is known about the writes that it lacks.
    pub assurance: Assurance,
}

/// Ordered from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Assurance {
    /// The copy has every write that the failed master has logged, or that master is still serving it.
    Complete,
    /// No other copy is newer, but the failed master may have had further writes.
    Newest,
    /// Another copy may be newer, and the operator has accepted that.
    Accepted,
}

impl DataCopy {
    /// Returns whether the copy is in a server that was accepting writes when it was described.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        self.source == CopySource::Memory && self.has_led_to_the_end
    }

    /// Returns the replication ID, if that is known.
    pub(super) fn history(&self) -> Option<&String> {
        let of_position = self.position.as_ref().map(|(history, _)| history);
        let of_log = self.log_index.as_ref().map(|index| &index.history);
        of_position.or(of_log).or_else(|| Some(&self.last_write.as_ref()?.history))
    }
}

impl Revival {
    /// Returns whether the chosen copy was in the memory of a process that the one with this run ID has replaced, and in no log.
    /// A snapshot may not have outlasted that process.
    #[must_use]
    pub fn has_lost_chosen_copy(&self, run: Option<&str>) -> bool {
        self.chosen.as_ref().is_some_and(|ChosenCopy { copy, .. }| {
            let is_only_in_memory = copy.source == CopySource::Memory && !copy.restarts && !copy.had_log;
            let has_restarted_since_load = copy.loaded_by.is_some() && copy.loaded_by.as_deref() != run;
            is_only_in_memory && copy.run.as_deref() != run || has_restarted_since_load
        })
    }

    /// Returns whether the process that starts on the chosen copy has yet to be recorded.
    #[must_use]
    pub fn awaits_loader(&self) -> bool {
        self.chosen.as_ref().is_some_and(|ChosenCopy { copy, .. }| {
            let has_log = copy.source == CopySource::Log || copy.had_log;
            copy.restarts && !has_log && copy.loaded_by.is_none()
        })
    }
}

impl ServerOutage {
    /// Completes a sentence about the server.
    #[must_use]
    pub const fn describe(self) -> &'static str {
        match self {
            Self::Down => "is down",
            Self::Hung => "hangs",
            Self::Failing => "is failing",
            Self::Demoted => "has become a replica",
        }
    }
}

impl CopySource {
    #[must_use]
    pub const fn describe(self) -> &'static str {
        match self {
            Self::Memory => "the running server",
            Self::Log => "the append-only files",
            Self::Snapshot => "the snapshot",
            Self::Nothing => "the empty data set",
            Self::Unknown => "the unexamined files",
        }
    }
}
