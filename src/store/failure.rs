//! What a sidecar can find out about its own server once that has failed, and what it can do without the server's help.

use std::{
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use segue_api::data::LogMark;
use serde::{Deserialize, Serialize};

use crate::{cause::DriverError, upkeep::Settings};

#[async_trait]
pub trait FailureControl: Send + Sync {
    async fn presence(&self) -> Presence;

    /// Returns what the server last reported about its data while it had that loaded, if this process has seen it so.
    fn last_known(&self) -> Option<LastKnown>;

    /// Describes the files that have the server's newest data.
    async fn examine_files(&self, clues: FileClues) -> Result<StoredData, DriverError>;

    /// Gives data files second names in a directory that nothing else uses, and returns that. Returns `None` if there are no such files.
    async fn keep_newer_files(
        &self,
        clues: FileClues,
        scope: KeepScope,
    ) -> Result<Option<PathBuf>, DriverError>;

    /// Has the running server save a snapshot, and waits for that.
    async fn save(&self) -> Result<(), DriverError>;

    /// Kills the server's process, which saves nothing.
    async fn kill(&self) -> Result<(), DriverError>;

    /// Returns the running server's config file, if this process sees the same file.
    async fn config_file(&self) -> Option<PathBuf>;

    /// Edits the [`Self::config_file`] of a stopped master with these `settings`, so that it starts without accepting writes.
    async fn depose(&self, config_file: &Path, settings: &Settings) -> Result<(), DriverError>;

    /// Makes the server's config load its newest data, and evict no more than under its last `limit`.
    fn align_config(&self, mode: AlignMode, clues: &FileClues, limit: Option<&MemoryLimit>) -> Alignment;

    /// Keeps failover managers from promoting the server, until [`Self::allow_promotion`] or its next restart.
    async fn bar_promotion(&self) -> Result<(), DriverError>;

    /// Prepares for a start with which the host bars the server itself. Returns false if [`Self::allow_promotion`] couldn't
    /// undo that, judging by the `settings` from before the stop.
    fn expect_bar(&self, settings: &Settings) -> Result<bool, DriverError>;

    async fn allow_promotion(&self) -> Result<(), DriverError>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    Answers,
    /// It accepts connections, but executes no command.
    Hangs,
    /// Nothing listens at its address.
    Gone,
    /// The query has failed in a way that says nothing about the server's clients, as when the login is rejected.
    Unknown,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LastKnown {
    pub keys: u64,
    /// At most this many of those keys can expire, by their own TTL or by those of their fields.
    pub expiring_keys: u64,
    /// The memory that the server had allocated.
    pub used_bytes: u64,
    pub memory_limit: Option<MemoryLimit>,
    /// The limit that the process was first seen with, which is the best guess at a config that can't be read.
    pub first_limit: Option<MemoryLimit>,
    pub seen_at: Option<SystemTime>,
    /// Whether the server was appending each write to a log that also had all earlier ones.
    pub has_current_log: bool,
    /// The size of that log.
    pub log_bytes: u64,
    /// The latest readings of that log since its last rewrite, oldest first.
    pub log_marks: Vec<LogMark>,
    /// Changes with each save and each rewrite of the log, which may write to another place than the last.
    pub file_signs: [u64; 3],
    /// Whether logging was turned off.
    pub is_log_off: bool,
    /// The server had no write beyond this offset. Pings and published messages may have advanced its offset further.
    pub written_until: u64,
    /// Number of changes since its last snapshot.
    pub unsaved_changes: u64,
    /// Whether its saves or its replicas' full syncs keep failing.
    pub fails_to_save: bool,
    /// Whether the latest write to its log has failed.
    pub fails_to_append: bool,
    /// Whether the latest rewrite of its log has failed.
    pub fails_to_rewrite: bool,
    /// For how long a replica had been without its link. `None` if it has had none since it started.
    pub unlinked_for: Option<Duration>,
}

/// What the sidecar has last seen of the files that a server uses. A field is `None` if it doesn't know.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolledFiles {
    pub used_log: Option<bool>,
    /// The snapshot's file name.
    pub snapshot: Option<Vec<u8>>,
    pub dir: Option<Vec<u8>>,
    pub at: Option<SystemTime>,
}

/// Leads a sidecar without a helper to the files of a server that may have stopped.
#[derive(Clone, Debug, Default)]
pub struct FileClues {
    pub settings: Settings,
    /// When those settings were read.
    pub recorded_at: Option<SystemTime>,
    /// See [`FailureControl::config_file`].
    pub config_file: Option<PathBuf>,
    pub polled: PolledFiles,
    /// See [`LastKnown::first_limit`].
    pub first_limit: Option<MemoryLimit>,
}

/// The settings that decide whether a server evicts keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemoryLimit {
    /// 0 if there is no limit.
    pub bytes: u64,
    pub policy: String,
    pub eviction: Eviction,
}

/// The keys that a server may evict, ordered from the fewest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Eviction {
    /// It has no limit, or refuses writes instead.
    #[default]
    None,
    Expiring,
    Any,
}

impl MemoryLimit {
    #[must_use]
    pub fn evicts(&self) -> bool {
        self.eviction != Eviction::None
    }

    /// Returns whether this limit could evict keys that the `other` one keeps.
    #[must_use]
    pub fn is_stricter_than(&self, other: &Self) -> bool {
        self.eviction > other.eviction || self.evicts() && self.bytes < other.bytes
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FileKind {
    Log,
    Snapshot,
}

/// The data files that are to be kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum KeepScope {
    /// Also those that were set aside.
    All,
    /// The server continues its log, so a second name for that would change with it.
    Snapshot,
    /// The log that a conversion has replaced since the server's last write. The conversion has kept it, so it is only looked up.
    ReplacedLog,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AlignMode {
    /// Only finds out what an edit of the running server's config would achieve.
    Trial,
    /// Edits the config of the stopped server, which is to load its `newest` files.
    Edit { newest: Option<FileKind> },
}

/// The result of making a server's config preserve its data across a start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alignment {
    /// The lines that the config has lacked.
    pub lines: Vec<String>,
    /// Why they can't be written.
    pub obstacle: Option<String>,
    /// The limit with which the server will start, unless its command line overrides that.
    pub limit: MemoryLimit,
    /// Whether it will load a log, likewise.
    pub loads_log: bool,
    /// The file name of its newest snapshot.
    pub snapshot: String,
    /// Whether the config couldn't be read, so that all of this is a guess.
    pub is_presumed: bool,
}

impl LastKnown {
    /// Returns whether the server was using a log, or `None` if that was incomplete.
    #[must_use]
    pub fn used_log(&self) -> Option<bool> {
        (self.has_current_log || self.is_log_off).then_some(self.has_current_log)
    }
}

/// The files that a server would load. Their times are on the host's clock as it was when they were written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StoredData {
    Nothing,
    Log {
        appended_at: SystemTime,
        bytes: u64,
        /// Whether the snapshot beside it may have further writes.
        #[serde(default)]
        has_later_snapshot: bool,
        /// Whether that snapshot is from the server's shutdown, and so has every write in the log.
        #[serde(default)]
        has_final_save: bool,
    },
    /// A log that the server has continued in another place, with a file of this name.
    ReplacedLog {
        part: String,
    },
    Snapshot {
        /// When its save began. After a full sync, that is on the clock of the master that has sent it.
        saved_at: SystemTime,
        /// When the file was completed on this host, by a save, a sync or a conversion.
        modified_at: SystemTime,
        /// The replication ID and the offset, if the snapshot records them.
        position: Option<(String, u64)>,
    },
}
