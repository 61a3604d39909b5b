//! The probe that identifies a server of any kind, and the data that probes and drivers exchange with the core.

use std::{net::IpAddr, path::PathBuf, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use segue_base::tls::Keys;
use segue_config::{Credentials, StoreAddress};
use segue_core::{Capabilities, Content, Held, PeerName, StreamPosition};
use serde::{Deserialize, Serialize};

pub use crate::cause::DriverError;
use crate::{
    carried::{CarriedClients, ClientImpact, SwitchoverNotices},
    cause::StepError,
    dataset::Dataset,
    directory::NodeDirectory,
    switchover::Agreement,
};

#[doc(hidden)]
pub use crate::legacy::driver::*;

/// Options for a connection to a server.
#[derive(Clone)]
pub struct ConnectOptions {
    pub address: StoreAddress,
    pub credentials: Option<Credentials>,
    /// The sidecar's keys, if the server expects TLS.
    pub keys: Option<Arc<Keys>>,
    /// The firewall mark that exempts the sidecar's own connections from interception.
    pub mark: Option<u32>,
    /// Time limit for each of these: the dial, the TLS handshake, every answer.
    pub limit: Duration,
    /// Largest answer, in bytes. `None` stands for the largest that a server of this family gives.
    pub bytes_max: Option<u64>,
}

/// A server's program and its version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerVersion {
    /// The product's name, as in its release names.
    pub store: String,
    /// The version as the server writes it, such as `8.0.6`.
    pub version: String,
    /// Another product names this version, for clients that know only the program.
    pub is_borrowed: bool,
}

/// Identifies stores of one family.
#[async_trait]
pub trait Probe: Send + Sync + 'static {
    /// Asks a server for its program and version, and for what its configuration adds to them, within the time limit of
    /// `options` as a whole.
    ///
    /// # Errors
    /// The server can't be reached, refuses the question, or gives no version.
    async fn identify(&self, options: &ConnectOptions) -> Result<(ServerVersion, Capabilities), DriverError>;

    /// Asks a server for the original names of its commands with these names; `None` stands for a command that it lacks.
    ///
    /// # Errors
    /// The server can't be reached, refuses the question, or belongs to a family that has no such question.
    async fn command_names(
        &self,
        options: &ConnectOptions,
        _names: &[Bytes],
    ) -> Result<Vec<Option<String>>, DriverError> {
        Err(DriverError::Failed(format!("{} has no names for its commands", options.address)))
    }

    /// Asks a replica why it refuses the writes of its master's scripts. Returns `None` if it executes them.
    ///
    /// # Errors
    /// The server can't be reached.
    async fn script_refusal(&self, _options: &ConnectOptions) -> Result<Option<String>, DriverError> {
        Ok(None)
    }

    /// Asks a server whether it serves clients without a password, but only those of its own host.
    ///
    /// # Errors
    /// The server can't be reached, or does not report it.
    async fn trusts_its_host(&self, _options: &ConnectOptions) -> Result<bool, DriverError> {
        Ok(false)
    }

    /// Tries whether a server accepts clients of other hosts, by a connection from `from`, an address of this host that is not on
    /// loopback. With `is_direct`, only the server itself can answer at its address. Otherwise it may also be a sidecar that
    /// trusts this one.
    ///
    /// # Errors
    /// The server can't be reached like this, or it is not certain that the server itself has answered.
    async fn accepts_other_hosts(
        &self,
        _options: &ConnectOptions,
        _from: IpAddr,
        _is_direct: bool,
    ) -> Result<bool, DriverError> {
        Ok(true)
    }

    /// Asks a server about itself and the cluster that it belongs to.
    ///
    /// # Errors
    /// The server can't be reached. [`DriverError::Failed`] means that it rejects the login, or that its family can't do this.
    async fn describe(&self, options: &ConnectOptions) -> Result<StoreDescription, DriverError> {
        Err(DriverError::Failed(format!("{} can't be queried for its cluster", options.address)))
    }

    /// Returns the masters that a manager at this address monitors. A server monitors none.
    async fn monitored(&self, _options: &ConnectOptions) -> Vec<StoreAddress> {
        Vec::new()
    }

    /// Asks a server whether it is a master.
    ///
    /// # Errors
    /// The server can't be reached, or belongs to a family that has no such question.
    async fn is_master(&self, options: &ConnectOptions) -> Result<bool, DriverError> {
        Err(DriverError::Failed(format!("{} can't be queried for its role", options.address)))
    }

    /// Returns `None` if the family doesn't announce its switchovers.
    #[doc(hidden)]
    fn switchover_notices(&self) -> Option<&dyn SwitchoverNotices> {
        None
    }

    /// Follows the next switchover by the family's notices, or waits forever if it has none.
    ///
    /// # Errors
    /// A server can't be reached, or, with [`DriverError::Failed`], doesn't let the sidecar listen.
    async fn follow_switchover(
        &self,
        directory: &NodeDirectory,
        master: &PeerName,
        clients: &dyn CarriedClients,
    ) -> Result<(), DriverError> {
        let Some(notices) = self.switchover_notices() else { return std::future::pending().await };
        notices.follow(directory, master, clients).await
    }

    /// Queries a server for an ID that changes whenever it restarts. Returns `None` if it doesn't report it.
    async fn run_id(&self, _options: &ConnectOptions) -> Option<String> {
        None
    }

    /// Queries a server for the ID that indicates which servers' offsets can be compared with its own.
    ///
    /// # Errors
    /// The server can't be reached, or belongs to a family that has no such ID.
    async fn replication_id(&self, options: &ConnectOptions) -> Result<String, DriverError> {
        Err(DriverError::Failed(format!("{} has no replication ID", options.address)))
    }

    /// Queries a server for the size and the origin of its data. Returns `None` if it doesn't report them.
    #[doc(hidden)]
    async fn dataset(&self, _options: &ConnectOptions) -> Option<Dataset> {
        None
    }

    /// Returns whether anything accepts connections at an address, which a new sidecar then can't use.
    #[doc(hidden)]
    async fn is_in_use(&self, _address: &StoreAddress) -> bool {
        false
    }

    /// Asks a server whether it has this content. The question must be cheap, because it is repeated every second while a
    /// replica is refused.
    ///
    /// # Errors
    /// The server can't be reached, or refuses the question.
    async fn content(&self, _options: &ConnectOptions, _content: &Content) -> Result<Held, DriverError> {
        Ok(Held::Unknown)
    }
}

/// A server, the cluster that it belongs to, and how it was started, as it reports all of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreDescription {
    pub version: ServerVersion,
    /// Identifies this run of the server, whatever address leads to it.
    pub run_id: String,
    pub is_master: bool,
    /// True for a node of a cluster with shards.
    pub has_shards: bool,
    /// Addresses of the nodes that it knows: its master and its replicas, or all of its cluster.
    pub neighbours: Vec<StoreAddress>,
    /// Port at which it accepts other servers itself, whatever it announces.
    pub port: Option<u16>,
    /// Port of its cluster bus, if that is configured.
    pub bus_port: Option<u16>,
    /// True if it connects to other servers by TLS. `None` if it doesn't report it.
    pub uses_tls: Option<bool>,
    /// Number of managers that monitor it.
    pub sentinels: u64,
    /// Names of its modules.
    pub modules: Vec<String>,
    /// The program that runs.
    pub program: Option<PathBuf>,
    pub config_file: Option<PathBuf>,
    pub data_dir: Option<PathBuf>,
}

/// A server's own report of its state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreStatus {
    /// The product's name, as in [`ServerVersion`].
    pub store: String,
    pub version: String,
    pub is_master: bool,
    /// True for a replica that is connected to its master and has loaded a full snapshot of it.
    pub link_up: bool,
    /// The master that a replica replicates from, by the address that the replica was given.
    pub follows: Option<StoreAddress>,
    /// Position in the replication stream; comparable only between servers with the same `replication_id`.
    pub offset: u64,
    pub replication_id: String,
    /// True while the server reads its data from disk or from its master.
    pub loading: bool,
    /// True while the server has to write its data out before it can stop.
    pub is_saving: bool,
    /// Identifies this run of the server, if it reports one: a restart changes it.
    pub run_id: Option<String>,
    /// True if operators have excluded the server from becoming master.
    pub is_reserve: bool,
    /// Number of replicas that receive their stream from this server, if it reports that.
    pub followers: Option<usize>,
}

#[cfg(any(test, feature = "fixtures"))]
impl StoreStatus {
    /// Returns the status of a replica that is connected to its master.
    pub fn linked(version: &str) -> Self {
        Self {
            store: "redis".to_owned(),
            version: version.to_owned(),
            is_master: false,
            link_up: true,
            follows: None,
            offset: 1,
            replication_id: "h".to_owned(),
            loading: false,
            is_saving: false,
            run_id: None,
            is_reserve: false,
            followers: None,
        }
    }
}

/// What a server reports about an upgrade in advance.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Survey {
    /// Rights that the sidecar's user lacks, as the server grants them.
    pub missing_rights: Vec<String>,
    /// Command by which an operator grants them.
    pub grant: String,
    /// Number of managers that monitor the server, if it reports that.
    pub sentinels: Option<u64>,
    /// Time by which the clock of the server's host is ahead of the one of this host, if the server reports it.
    pub clock_ahead_ms: Option<i64>,
}

/// A server that was a master until it was made to replicate from another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Demoted {
    /// Number of writes that it carried out since its start, if it counts them.
    pub writes: Option<u64>,
}

/// A switchover: moves the master's role from this node's server to a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Switchover {
    /// Address by which the sidecar reaches the replica that becomes master.
    pub to: StoreAddress,
    /// Address by which this node's server replicates from that replica afterwards.
    pub dial: StoreAddress,
    /// Longest total time for which writes may be paused.
    pub pause_time_max: Duration,
}

/// A completed switchover.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Moved {
    /// What an operator still has to do.
    pub notes: Vec<String>,
    /// True if an earlier call had moved the role already.
    pub had_moved: bool,
}

/// A system other than Segue that monitors the servers and replaces a failed master.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manager {
    /// The name by which it knows the master and its replicas.
    pub group: String,
    /// A name for operators.
    pub description: String,
    /// The server that it takes for the master.
    pub master: StoreAddress,
    /// Number of its decision. A higher one is newer.
    pub epoch: u64,
    /// True if `master` is this node's server.
    pub names_own_store: bool,
}

/// A master that owns keys, and its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shard {
    pub master: PeerName,
    pub replicas: Vec<PeerName>,
}

/// A node of a cluster, with the address by which the sidecar reaches its server.
pub type ClusterNode = (PeerName, StoreAddress);

/// Remedy for a node that belongs to no shard, in terms that fit every family.
pub const JOIN_REMEDY: &str = "let it replicate the master of a shard";

/// Conditions under which a cluster is ready for the next change.
#[derive(Clone, Copy, Debug)]
pub struct ClusterLimits {
    /// Number of all nodes, whether they are asked or not.
    pub nodes: usize,
    /// Number of those that are not asked because they are being upgraded.
    pub away: usize,
    /// Number of bytes that a replica may have left to acknowledge.
    pub lag_bytes_max: u64,
}

/// Controls this node's server as a node of a cluster that has a master for each shard. The cluster itself decides which node
/// is master, and is only asked to move the role.
#[async_trait]
pub trait ClusterDriver: Send + Sync {
    /// Returns the shards that these nodes form, in the order of their key ranges. Returns none if this node's server is not a node
    /// of a cluster. `nodes` includes this one. A node that has never answered is omitted.
    async fn shards(&self, nodes: &[ClusterNode]) -> Result<Vec<Shard>, DriverError>;

    /// Checks on each of these nodes that the cluster is healthy and agrees with itself.
    ///
    /// # Errors
    /// [`DriverError::NotYet`] names the node and what is wrong there.
    async fn check(&self, nodes: &[ClusterNode], limits: ClusterLimits) -> Result<(), DriverError>;

    /// Does what [`ClusterDriver::check`] does. A driver overrides this if its causes have codes.
    async fn check_health(&self, nodes: &[ClusterNode], limits: ClusterLimits) -> Result<(), StepError> {
        Ok(self.check(nodes, limits).await?)
    }

    /// Returns the masters that owned no keys at the last call of [`ClusterDriver::shards`].
    fn empty_masters(&self) -> Vec<PeerName> {
        Vec::new()
    }

    /// Returns the remedy for a node that belongs to no shard.
    fn join_remedy(&self) -> &'static str {
        JOIN_REMEDY
    }

    /// Makes this node's server a replica in the shard of `master`, unless the cluster has made it a replica by itself.
    ///
    /// # Errors
    /// [`DriverError::NotYet`] while this node's server is not a replica.
    async fn replicate(&self, master: &StoreAddress) -> Result<(), DriverError>;

    /// Asks the cluster to move the master's role from this node's server to its replica `to`. `control` is asked right
    /// before.
    async fn fail_over(
        &self,
        to: &StoreAddress,
        control: &(dyn SwitchoverControl + '_),
    ) -> Result<(), DriverError>;
}

/// Reacts to a new role of this node's server.
#[async_trait]
pub trait RoleListener: Send + Sync {
    /// Returns whether [`RoleListener::promoted`] has anything to do.
    fn is_interested(&self) -> bool;

    /// Called when another node's sidecar has made this node's server master, which others know by the address `known_as`. Clients
    /// can't write until this returns, or for [`PROMOTED_TIME_MAX`].
    async fn promoted(&self, known_as: Option<StoreAddress>);
}

/// Time for which writes are held for a [`RoleListener`].
pub const PROMOTED_TIME_MAX: Duration = Duration::from_secs(1);

/// Answers a driver's questions during a switchover.
#[async_trait]
pub trait SwitchoverControl: Send + Sync {
    /// Returns whether the switchover is still wanted. Asked shortly before the first step that can't be undone.
    async fn still_wanted(&self) -> bool;

    /// Returns whether this sidecar still has the say over the roles. Checked before every command that changes one.
    async fn may_act(&self) -> bool {
        true
    }

    /// Returns `None` if the other sidecars can't take a switchover over.
    fn agreement(&self) -> Option<&dyn Agreement> {
        None
    }

    /// Called after each pause of writes with its duration, also if the role has not moved.
    fn writes_paused(&self, _time: Duration) {}

    /// Called once clients can continue, also if the role has not moved. They wait longer than the server's pause lasts.
    #[doc(hidden)]
    fn clients_resumed(&self, _impact: ClientImpact) {}

    /// Returns the settings in which the operator allows the servers to differ.
    #[doc(hidden)]
    fn ignored_settings(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns how far the stream of this node's server to the replica has come, if a sidecar on this node rewrites it. The two
    /// servers then count it differently.
    fn secondary_position(&self) -> Option<StreamPosition> {
        None
    }

    /// Returns whether the replica is among the replicas that replicate from this node's server by a sidecar on this node. `None` means
    /// that this is not known: there are no such replicas, or the config has no name for one.
    fn carries_secondary(&self) -> Option<bool> {
        None
    }

    /// Returns whether the messages of this node's server to the replica on the bus of their cluster pass a sidecar on this node,
    /// which corrects the offsets in them.
    fn corrects_bus(&self) -> bool {
        false
    }

    /// Returns whether only the replica's acknowledgements can show how far it is, because no sidecar here reports that.
    fn relies_on_acknowledgements(&self) -> bool {
        false
    }
}
