//! Looks after a server around a restart: preserves its settings, sizes its backlog, persists its role, and tracks long-running
//! work.

use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
    time::Duration,
};

use async_trait::async_trait;
use futures_util::future::BoxFuture;
use segue_api::{
    assessment::{Counters, Reading, Usage},
    cause_code::CauseCode,
};
use segue_config::StoreAddress;
use segue_core::{PeerName, Release};
use serde::{Deserialize, Serialize};

use crate::{
    cause::{DriverError, StepError},
    dataset::Dataset,
    failure::FailureControl,
    finding::Finding,
    health::HealthControl,
};

/// A server's effective settings, by name. Values may be secret or binary.
pub type Settings = BTreeMap<String, Vec<u8>>;

/// Held for as long as a save that Segue has requested may be running.
pub type Tolerance = Box<dyn Send + Sync>;

#[async_trait]
pub trait Upkeep: FailureControl + HealthControl {
    async fn settings(&self) -> Result<Settings, DriverError>;

    /// Restores the settings that the server had `before` its restart, except for the `ignored` ones.
    async fn restore(&self, before: &Settings, ignored: &[String]) -> Result<Restored, DriverError>;

    /// Returns the last lines of the server's log, which is located using its `settings`.
    fn log_tail(&self, settings: &Settings) -> Option<String>;

    /// Checks that the server can replicate from each peer and can take over from its master.
    async fn readiness(&self, roles: &Roles<'_>) -> Result<Vec<Finding>, DriverError>;

    /// Returns whether the server would get the master role even if it is a reserve, because no other replica is eligible.
    async fn is_last_resort(&self, _roles: &Roles<'_>) -> bool {
        false
    }

    /// Has the local server replace a failed master of a sharded cluster, if an earlier election keeps delaying its takeover or makes
    /// the others ignore it. To be called about once a second.
    async fn repair_takeover(&self) -> Result<(), DriverError> {
        Ok(())
    }

    /// Returns why the start of another server of its shard could depose this `master`, with the remedy.
    async fn objection_to_start(&self, _master: &StoreAddress) -> Result<Option<String>, DriverError> {
        Ok(None)
    }

    /// Judges the server's settings and users as a rollback's switchover from `master` would. `ignored` are the entries of
    /// `ignore_settings`.
    async fn obstacle_to_relief(
        &self,
        master: &StoreAddress,
        ignored: &[String],
        waived: Vec<CauseCode>,
    ) -> Result<Option<String>, DriverError>;

    /// Returns the progress of any save, load or sync that the server is running, or is waiting for its `master` to finish.
    async fn activity(&self, master: Option<&StoreAddress>, data_dir: Option<&Path>) -> Option<Activity>;

    /// Estimates how long a restart of `server` would take, based on its dataset size. The server may belong to any node.
    async fn restart_time(&self, server: &StoreAddress) -> Option<Duration>;

    /// Enlarges the replication backlog to cover a replica's restart at the given write rate. Returns the new size in bytes, or
    /// `None` if it wasn't changed. `is_calm` is false if a replica still depends on the backlog's current content, which
    /// resizing may discard.
    async fn reserve_backlog(&self, bytes_per_s: u64, is_calm: bool) -> Result<Option<u64>, DriverError>;

    /// Undoes [`Upkeep::reserve_backlog`].
    async fn release_backlog(&self) -> Result<(), DriverError>;

    /// Prepares the local server for a save that Segue is about to request, so that it keeps serving if that save fails.
    async fn tolerate_failed_save(&self) -> Tolerance;

    /// Undoes [`Upkeep::tolerate_failed_save`], unless a [`Tolerance`] is held or the server would refuse writes because of Segue.
    /// Returns whether it has undone anything.
    async fn end_tolerance(&self) -> Result<bool, DriverError>;

    /// Returns the replicas outside the deployment that replicate from a server or are trying to. `None` selects the local
    /// server.
    async fn outside_replicas(&self, server: Option<&StoreAddress>) -> Vec<SocketAddr>;

    /// Disconnects the local server's clients whose address matches the predicate, and returns how many there were.
    async fn disconnect_clients(
        &self,
        is_selected: &(dyn Fn(IpAddr) -> bool + Sync),
    ) -> Result<usize, DriverError>;

    /// Closes the local replica's link to its master, so that it reconnects and resumes. This has no effect on a master.
    async fn reconnect_to_master(&self) -> Result<(), DriverError>;

    /// Returns the size and the lineage of a server's data, if it answers. `None` selects the local server.
    async fn dataset(&self, server: Option<&StoreAddress>) -> Option<Dataset>;

    /// Returns a server's use of memory. `None` selects the local server.
    async fn usage(&self, server: Option<&StoreAddress>) -> Result<Usage, DriverError>;

    /// Returns what the local server's counters say about a move to another release.
    async fn counters(&self, to: &Release) -> Result<Counters, DriverError>;

    /// Reads all of the local server's data, to find what another release couldn't hold.
    async fn read_data(&self, to: &Release) -> Reading;

    /// Writes the server's current role to its config files, so that it keeps that role after a restart. That includes the
    /// settings that it was given as a master, which differ from those `before` the upgrade.
    async fn persist_role(&self, before: &Settings) -> Result<(), DriverError>;

    /// Judges whether [`Upkeep::stop_only_copy`] can succeed, and changes nothing. A server that isn't running has nothing to lose.
    async fn check_only_copy(&self, restart: &Restart<'_>) -> Option<Finding>;

    /// Returns the file that would carry the local server's data across a restart, if the server has no persistence of its own.
    async fn temporary_snapshot(&self) -> Option<PathBuf>;

    /// Pauses the writes of a master that restarts in place, makes sure that its files have all of them, and only then awaits
    /// `stop`. Writes stay paused until the server has exited, or `stop` has failed. If this process dies, they stay paused for
    /// the rest of `time_max`, because `stop` may still be running.
    async fn stop_only_copy(
        &self,
        restart: &Restart<'_>,
        time_max: Duration,
        stop: BoxFuture<'_, Result<(), StepError>>,
    ) -> Result<(), StepError>;

    /// Returns the keys that the last call of [`Upkeep::stop_only_copy`] has counted.
    fn paused_count(&self) -> Option<KeyCount>;

    /// Gives the data files of the stopped server, which had these `settings`, a second name in a new directory, and returns that.
    /// Returns `None` if there are no files, or if one of the `earlier` directories has them.
    ///
    /// # Errors
    /// The sidecar has no access to the files.
    fn keep_files(&self, settings: &Settings, earlier: &[PathBuf]) -> io::Result<Option<PathBuf>>;

    /// Compares the local server's keys with those from `before` its restart, if there is a count. Fails with [`DriverError::NotYet`]
    /// while the server is loading.
    async fn arrival(&self, before: Option<&KeyCount>) -> Result<Arrival, DriverError>;

    /// Judges whether the local server would load all of its data whenever it restarts with a release. `None` selects its present one.
    async fn check_restarts(&self, release: Option<&Release>) -> Result<Option<Finding>, DriverError>;
}

/// The keys that a server's files must have once it has stopped.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyCount {
    /// The run ID of the server process.
    pub run: String,
    /// The keys that a load will report as either loaded or expired.
    pub keys: u64,
    /// The keys that can't expire.
    pub lasting_keys: u64,
    /// How many keys the next process may evict as a matter of course, because the server is a full cache.
    #[serde(default)]
    pub evictable_keys: u64,
    /// Whether the server wrote no log, so that only its snapshot has these keys with their last values.
    #[serde(default)]
    pub needs_snapshot: bool,
}

/// What has become of a server's keys in its restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Arrival {
    pub shortfall: Option<Shortfall>,
    /// The keys that it has loaded and then evicted, unless those are within [`KeyCount::evictable_keys`].
    pub evicted_keys: u64,
    /// Whether it has loaded a log despite [`KeyCount::needs_snapshot`].
    pub has_outdated_log: bool,
}

/// Keys that a server had before its restart, and lacks now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shortfall {
    pub missing_keys: u64,
    /// Whether clients can't have deleted that many since the start.
    pub is_certain: bool,
}

/// What adapts a stopped server's files to its next release.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Adapter {
    /// `[upgrade.host]`, which also saves the server's settings in its config.
    BuiltIn,
    /// The sample `set_aside` hook, which converts the only copy without loss, or fails.
    SampleHook,
    /// Any other hook, which may move the files away, as suits a replica.
    OtherHook,
}

/// The restart of a server that has the only copy of its data.
#[derive(Clone, Copy)]
pub struct Restart<'a> {
    /// The release that will start, if that is known.
    pub to: Option<&'a Release>,
    pub adapter: Adapter,
    /// Whether content that the release can't hold is to be omitted.
    pub accepts_losses: bool,
    /// Whether the server is to be stopped even without proof that its files are complete.
    pub is_waived: bool,
}

/// The settings that changed during a restart, split into those that were restored and those that could not be.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restored {
    pub restored: Vec<String>,
    pub lost: Vec<String>,
}

/// The roles that an upgrade may assign to the local server.
pub struct Roles<'a> {
    /// The servers that the local server may have to replicate from.
    pub peers: Vec<Source>,
    /// The master that the local server may have to take over from.
    pub replaces: Option<PeerName>,
    /// The upgrade's target release, if known.
    pub to: Option<&'a Release>,
    pub ignored: &'a [String],
    /// Whether the check may change the server's settings to fix problems.
    pub may_fix: bool,
}

pub struct Source {
    pub node: PeerName,
    pub store: StoreAddress,
    /// The address that the local server would use to replicate from this peer.
    pub dial: StoreAddress,
}

/// The progress of an operation whose duration depends on the dataset size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Activity {
    pub work: Work,
    pub done_bytes: u64,
    /// The total amount of work in bytes, if known. May be an estimate.
    pub total_bytes: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Work {
    Saving,
    Verifying,
    Converting,
    Loading,
    /// The server is waiting for its master to save the snapshot for a full sync.
    MasterSaving,
    Syncing,
    /// The server is loading the snapshot that it received in a full sync.
    LoadingSync,
}
