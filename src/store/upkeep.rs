//! What a server needs around its restart: its settings, its backlog, its role in its files, and patience while it works.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    path::Path,
    time::Duration,
};

use async_trait::async_trait;
use segue_config::StoreAddress;
use segue_core::{PeerName, Release};
use serde::{Deserialize, Serialize};

use crate::cause::DriverError;

/// Effective settings by name. Values may be secret, and need not be text.
pub type Settings = BTreeMap<String, Vec<u8>>;

#[async_trait]
pub trait Upkeep: Send + Sync {
    async fn settings(&self) -> Result<Settings, DriverError>;

    /// Gives the server the settings that it had `before` its restart, except for the `ignored` ones.
    async fn restore(&self, before: &Settings, ignored: &[String]) -> Result<Restored, DriverError>;

    /// Returns the last lines that a server with these settings has logged.
    fn log_tail(&self, settings: &Settings) -> Option<String>;

    /// Checks that the server can be a replica of each peer, and take the place of its master.
    async fn readiness(&self, roles: &Roles<'_>) -> Result<Readiness, DriverError>;

    /// Returns the long-running work that the server does, or waits for on its `master`.
    async fn activity(&self, master: Option<&StoreAddress>, data_dir: Option<&Path>) -> Option<Activity>;

    /// Estimates from its data size how long any node's server needs to stop and start.
    async fn restart_time(&self, server: &StoreAddress) -> Option<Duration>;

    /// Enlarges the replication backlog so that it covers a replica's restart at this write rate, and returns its new size in
    /// bytes. Unless `is_calm`, a replica depends on the backlog's present content.
    async fn reserve_backlog(&self, bytes_per_s: u64, is_calm: bool) -> Result<Option<u64>, DriverError>;

    /// Undoes [`Upkeep::reserve_backlog`].
    async fn release_backlog(&self) -> Result<(), DriverError>;

    /// Returns the replicas on hosts without a node that replicate from a server, or from this node's for `None`, or try to.
    #[doc(hidden)]
    async fn outside_replicas(&self, _server: Option<&StoreAddress>) -> Vec<SocketAddr> {
        Vec::new()
    }

    /// Disconnects the clients of this node's server whose address is selected, and returns their number.
    #[doc(hidden)]
    async fn disconnect_clients(
        &self,
        _is_selected: &(dyn Fn(IpAddr) -> bool + Sync),
    ) -> Result<usize, DriverError> {
        Ok(0)
    }

    /// Makes the server's files agree with its role, so that it keeps that role when it restarts.
    async fn persist_role(&self) -> Result<(), DriverError>;
}

/// Names of the settings that differed after a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restored {
    pub restored: Vec<String>,
    pub lost: Vec<String>,
}

/// The roles that an upgrade may give this node's server.
pub struct Roles<'a> {
    /// The servers that it may replicate from.
    pub peers: Vec<Source>,
    /// The master that it may have to replace.
    pub replaces: Option<PeerName>,
    /// The release of the upgrade, if it is known.
    pub to: Option<&'a Release>,
    pub ignored: &'a [String],
    /// False if nothing may be changed.
    pub may_fix: bool,
}

pub struct Source {
    pub node: PeerName,
    pub store: StoreAddress,
    /// Address by which this node's server replicates from it.
    pub dial: StoreAddress,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Readiness {
    pub notes: Vec<String>,
    pub obstacles: Vec<Obstacle>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    pub problem: String,
    pub remedy: String,
}

/// Work whose duration grows with the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Activity {
    pub work: Work,
    pub done_bytes: u64,
    /// May be an estimate.
    pub total_bytes: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Work {
    Saving,
    Verifying,
    Converting,
    Loading,
    /// The master saves the snapshot for a full sync.
    MasterSaving,
    Syncing,
    /// The server loads what it has received in a full sync.
    LoadingSync,
}
