//! The [`Probe`] trait for identifying servers, and the data types that probes and drivers exchange with the core.

use std::{net::IpAddr, path::PathBuf, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use segue_base::tls::{AuthClients, Keys};
use segue_config::{Credentials, StoreAddress};
use segue_core::{Capabilities, Content, Held, PeerName, StreamPosition};
use serde::{Deserialize, Serialize};

pub use crate::cause::DriverError;
use crate::{
    carried::{CarriedClients, ClientImpact, SwitchoverNotices},
    cause::StepError,
    dataset::Dataset,
    directory::NodeDirectory,
    master_choice::{Claim, Role, Ruling},
    origin::Origin,
    switchover::{Agreement, Party},
};

#[doc(hidden)]
pub use crate::legacy::driver::*;

/// Options for a connection to a server.
#[derive(Clone)]
pub struct ConnectOptions {
    pub address: StoreAddress,
    pub credentials: Option<Credentials>,
    /// The sidecar's TLS keys, if the server expects TLS.
    pub keys: Option<Arc<Keys>>,
    /// The firewall mark that exempts the sidecar's own connections from interception.
    pub mark: Option<u32>,
    /// Timeout that applies separately to connecting, to the TLS handshake and to each reply.
    pub limit: Duration,
    /// Maximum size of a reply. `None` allows the largest reply that a server of this family can send.
    pub bytes_max: Option<u64>,
}

/// A server's product name and version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerVersion {
    /// The product name as used in release names, such as `redis`.
    pub store: String,
    /// The version as reported by the server, such as `8.0.6`.
    pub version: String,
    /// True if the server is really a different product that reports this version for client compatibility, as Dragonfly does.
    pub is_borrowed: bool,
}

/// Identifies and queries the servers of one family.
#[async_trait]
pub trait Probe: Send + Sync + 'static {
    /// Queries a server for its product, version and configuration-dependent capabilities. The timeout in `options` applies to
    /// the whole call.
    ///
    /// # Errors
    /// The server is unreachable, rejects the query, or reports no version.
    async fn identify(&self, options: &ConnectOptions) -> Result<(ServerVersion, Capabilities), DriverError>;

    /// Queries a server for the original name of each of these commands, which may have been renamed. An entry is `None` if the
    /// server has no such command.
    ///
    /// # Errors
    /// The server is unreachable or rejects the query, or its family doesn't support it.
    async fn command_names(
        &self,
        options: &ConnectOptions,
        _names: &[Bytes],
    ) -> Result<Vec<Option<String>>, DriverError> {
        Err(DriverError::Failed(format!("{} has no names for its commands", options.address)))
    }

    /// Queries whether a replica rejects writes made by its master's scripts, and returns the reason. Returns `None` if it
    /// executes them.
    ///
    /// # Errors
    /// The server can't be reached.
    async fn script_refusal(&self, _options: &ConnectOptions) -> Result<Option<String>, DriverError> {
        Ok(None)
    }

    /// Queries whether a server accepts passwordless clients only from its own host.
    ///
    /// # Errors
    /// The server is unreachable or doesn't report this setting.
    async fn trusts_its_host(&self, _options: &ConnectOptions) -> Result<bool, DriverError> {
        Ok(false)
    }

    /// Tests whether a server accepts remote clients, by connecting from `from`, a non-loopback address of this host. Set
    /// `is_direct` if only the server itself can be listening at its address. Otherwise the connection may reach another sidecar,
    /// which trusts this one and so may accept it when the server would not.
    ///
    /// # Errors
    /// The server is unreachable from that address, or the response may not have come from the server itself.
    async fn accepts_other_hosts(
        &self,
        _options: &ConnectOptions,
        _from: IpAddr,
        _is_direct: bool,
    ) -> Result<bool, DriverError> {
        Ok(true)
    }

    /// Queries a server for a description of itself and its cluster.
    ///
    /// # Errors
    /// The server is unreachable. [`DriverError::Failed`] means that it rejected the login, or that its family doesn't support
    /// this query.
    async fn describe(&self, options: &ConnectOptions) -> Result<StoreDescription, DriverError> {
        Err(DriverError::Failed(format!("{} can't be queried for its cluster", options.address)))
    }

    /// If a failover manager such as Sentinel listens at this address, returns the masters that it monitors. The list is empty
    /// for an ordinary server.
    async fn monitored(&self, _options: &ConnectOptions) -> Vec<StoreAddress> {
        Vec::new()
    }

    /// Queries whether a server's TLS clients need a certificate. They do unless it reports otherwise.
    #[doc(hidden)]
    async fn auth_clients(&self, _options: &ConnectOptions) -> AuthClients {
        AuthClients::Yes
    }

    /// Queries whether a server is a master.
    ///
    /// # Errors
    /// The server is unreachable, or its family doesn't support this query.
    async fn is_master(&self, options: &ConnectOptions) -> Result<bool, DriverError> {
        Err(DriverError::Failed(format!("{} can't be queried for its role", options.address)))
    }

    #[doc(hidden)]
    async fn role(&self, options: &ConnectOptions) -> Role {
        match self.is_master(options).await {
            Ok(true) => Role::Master(Claim::default()),
            Ok(false) => Role::Replica,
            Err(_) => Role::Unknown,
        }
    }

    /// Calls `record` whenever failover managers such as Sentinel announce their master, with `None` if that isn't a known node.
    /// Never returns.
    #[doc(hidden)]
    async fn watch_managers(&self, _directory: &NodeDirectory, _record: &(dyn Fn(Option<Ruling>) + Sync)) {
        std::future::pending().await
    }

    /// Queries a server for what it has retained from its start.
    #[doc(hidden)]
    async fn origin(&self, _options: &ConnectOptions) -> Origin {
        Origin::default()
    }

    /// Returns the family's source of switchover notifications, or `None` if it doesn't announce switchovers.
    #[doc(hidden)]
    fn switchover_notices(&self) -> Option<&dyn SwitchoverNotices> {
        None
    }

    /// Waits for the next switchover notification and moves `clients` to the new master. Never completes if the server family
    /// doesn't announce switchovers.
    ///
    /// # Errors
    /// A server is unreachable, or doesn't allow the sidecar to listen for notifications ([`DriverError::Failed`]).
    async fn follow_switchover(
        &self,
        directory: &NodeDirectory,
        master: &PeerName,
        clients: &dyn CarriedClients,
    ) -> Result<(), DriverError> {
        let Some(notices) = self.switchover_notices() else { return std::future::pending().await };
        notices.follow(directory, master, clients).await
    }

    /// Queries a server for its run ID, which changes on every restart. Returns `None` if the server doesn't report one.
    async fn run_id(&self, _options: &ConnectOptions) -> Option<String> {
        None
    }

    /// Queries a server for its replication ID. Offsets are comparable only between servers with the same ID.
    ///
    /// # Errors
    /// The server can't be reached, or belongs to a family that has no such ID.
    async fn replication_id(&self, options: &ConnectOptions) -> Result<String, DriverError> {
        Err(DriverError::Failed(format!("{} has no replication ID", options.address)))
    }

    /// Queries a server for the size and lineage of its dataset. Returns `None` if the server doesn't report them.
    #[doc(hidden)]
    async fn dataset(&self, _options: &ConnectOptions) -> Option<Dataset> {
        None
    }

    /// Returns whether a process is already listening on an address, so that a new sidecar can't bind it.
    #[doc(hidden)]
    async fn is_in_use(&self, _address: &StoreAddress) -> bool {
        false
    }

    /// Queries whether a server still holds the given content, such as a key that made Segue refuse a replica. The query must be
    /// cheap, because it is repeated every second while that replica is being refused.
    ///
    /// # Errors
    /// The server is unreachable or rejects the query.
    async fn content(&self, _options: &ConnectOptions, _content: &Content) -> Result<Held, DriverError> {
        Ok(Held::Unknown)
    }
}

/// A server's own description of itself, its cluster, and how it was started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreDescription {
    pub version: ServerVersion,
    /// The server's run ID, which identifies the process regardless of the address used to reach it.
    pub run_id: String,
    pub is_master: bool,
    /// True if the server is a node of a sharded cluster.
    pub has_shards: bool,
    /// Addresses of the other servers that this one reports: its master and replicas, or all nodes of a sharded cluster.
    pub neighbours: Vec<StoreAddress>,
    /// The port that the server actually listens on for other servers, which may differ from the one it announces.
    pub port: Option<u16>,
    /// The server's cluster bus port, if explicitly configured.
    pub bus_port: Option<u16>,
    /// Whether the server uses TLS to connect to other servers, or `None` if it doesn't report this.
    pub uses_tls: Option<bool>,
    /// Number of managers, such as Sentinels, that monitor the server.
    pub sentinels: u64,
    /// Names of the server's loaded modules.
    pub modules: Vec<String>,
    /// Path of the running server binary.
    pub program: Option<PathBuf>,
    pub config_file: Option<PathBuf>,
    pub data_dir: Option<PathBuf>,
}

/// A server's version, role and replication state, as reported by the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreStatus {
    /// The product's name, as in [`ServerVersion`].
    pub store: String,
    pub version: String,
    pub is_master: bool,
    /// True for a replica that is connected to its master and has loaded a full snapshot of it.
    pub link_up: bool,
    /// For a replica, the address of its master exactly as it was configured on the replica.
    pub follows: Option<StoreAddress>,
    /// Position in the replication stream; comparable only between servers with the same `replication_id`.
    pub offset: u64,
    pub replication_id: String,
    /// True while the server is loading its dataset from disk or from its master.
    pub loading: bool,
    /// True while the server has data that it must write out before it can stop.
    pub is_saving: bool,
    /// The server's run ID, which changes on every restart, if it reports one.
    pub run_id: Option<String>,
    /// True if operators have excluded the server from becoming master.
    pub is_reserve: bool,
    /// Number of replicas connected to this server, if it reports that.
    pub followers: Option<usize>,
}

#[cfg(any(test, feature = "fixtures"))]
impl StoreStatus {
    /// Test fixture: the status of a replica that is connected to its master.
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

/// The results of checking a server before an upgrade.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Survey {
    /// Permissions that the sidecar's user lacks, in the server's own ACL syntax.
    pub missing_rights: Vec<String>,
    /// The command that an operator can run to grant the missing permissions.
    pub grant: String,
    /// Number of failover managers, such as Sentinels, that monitor the server, if the server reports that.
    pub sentinels: Option<u64>,
    /// How far the server's clock is ahead of this host's, in milliseconds, if the server reports its time.
    pub clock_ahead_ms: Option<i64>,
}

/// Information about a master that has just been turned into a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Demoted {
    /// Number of writes that the server has executed since it started, if it counts them.
    pub writes: Option<u64>,
}

/// The parameters of a switchover, which moves the master role from the local server to a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Switchover {
    /// The address at which the sidecar reaches the replica that will become master.
    pub to: StoreAddress,
    /// The address from which the local server will replicate after the switchover.
    pub dial: StoreAddress,
    /// Maximum total duration of the write pause.
    pub pause_time_max: Duration,
}

/// The result of a completed switchover.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Moved {
    /// Follow-up actions that are left to the operator.
    pub notes: Vec<String>,
    /// True if an earlier switchover attempt had already moved the master role.
    pub had_moved: bool,
}

/// A system other than Segue that monitors the servers and replaces a failed master.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manager {
    /// The manager's name for the master and its replicas, such as Sentinel's master name.
    pub group: String,
    /// A human-readable name for the manager.
    pub description: String,
    /// The server that the manager considers to be the master.
    pub master: StoreAddress,
    /// The epoch of the manager's decision. A higher epoch is more recent.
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

/// A cluster node's name, and the address at which the sidecar reaches its server.
pub type ClusterNode = (PeerName, StoreAddress);

/// Suggested fix for a node that belongs to no shard, worded generically for all server families.
pub const JOIN_REMEDY: &str = "let it replicate the master of a shard";

/// Conditions under which a cluster is ready for the next change.
#[derive(Clone, Copy, Debug)]
pub struct ClusterLimits {
    /// Total number of nodes in the cluster, including those that aren't queried.
    pub nodes: usize,
    /// Number of nodes that aren't queried because they are being upgraded.
    pub away: usize,
    /// Maximum number of bytes that a replica may have left unacknowledged.
    pub lag_bytes_max: u64,
}

/// Controls the local server as a node of a sharded cluster. The cluster elects each shard's master itself, so the driver can
/// only request a failover.
#[async_trait]
pub trait ClusterDriver: Send + Sync {
    /// Returns the shards formed by `nodes`, which must include this node, ordered by key range. Nodes that have never responded
    /// are omitted. The list is empty if the local server is not part of a cluster.
    async fn shards(&self, nodes: &[ClusterNode]) -> Result<Vec<Shard>, DriverError>;

    /// Checks that each of these nodes sees a healthy cluster, and that their views agree.
    ///
    /// # Errors
    /// [`DriverError::NotYet`] identifies the node and its problem.
    async fn check(&self, nodes: &[ClusterNode], limits: ClusterLimits) -> Result<(), DriverError>;

    /// Like [`ClusterDriver::check`], but returns a [`StepError`]. Drivers override this to attach cause codes.
    async fn check_health(&self, nodes: &[ClusterNode], limits: ClusterLimits) -> Result<(), StepError> {
        Ok(self.check(nodes, limits).await?)
    }

    /// Returns the masters that owned no keys at the last call of [`ClusterDriver::shards`].
    fn empty_masters(&self) -> Vec<PeerName> {
        Vec::new()
    }

    /// Returns the suggested fix for a node that belongs to no shard.
    fn join_remedy(&self) -> &'static str {
        JOIN_REMEDY
    }

    /// Makes the local server a replica in `master`'s shard, unless the cluster has already made it a replica.
    ///
    /// # Errors
    /// [`DriverError::NotYet`] while this node's server is not a replica.
    async fn replicate(&self, master: &StoreAddress) -> Result<(), DriverError>;

    /// Has the local server, a replica, take over from a master that has been stopped.
    ///
    /// # Errors
    /// The server refuses, or the driver doesn't support this.
    #[doc(hidden)]
    async fn take_over(&self) -> Result<(), DriverError> {
        Err(DriverError::Failed("this driver can't replace a master that is down".to_owned()))
    }

    /// Requests a cluster failover from the local server to its replica `to`. `control` is consulted immediately beforehand.
    async fn fail_over(
        &self,
        to: &StoreAddress,
        control: &(dyn SwitchoverControl + '_),
    ) -> Result<(), DriverError>;
}

/// Receives notifications when the local server's role changes.
#[async_trait]
pub trait RoleListener: Send + Sync {
    /// Returns whether this listener needs to be notified of promotions through [`RoleListener::promoted`].
    fn is_interested(&self) -> bool;

    /// Called when another node's sidecar has promoted the local server. `known_as` is the address that other nodes use for it.
    /// Client writes are held until this returns, for at most [`PROMOTED_TIME_MAX`].
    async fn promoted(&self, known_as: Option<StoreAddress>);
}

/// Maximum time for which writes are held while a [`RoleListener`] runs.
pub const PROMOTED_TIME_MAX: Duration = Duration::from_secs(1);

/// Callbacks that a driver uses during a switchover to check whether it may proceed and to report progress to the sidecar.
#[async_trait]
pub trait SwitchoverControl: Send + Sync {
    /// Returns whether the switchover should still go ahead. Called shortly before the first irreversible step.
    async fn still_wanted(&self) -> bool;

    /// Returns whether this sidecar still has the authority to change roles. Checked before every command that changes a role.
    async fn may_act(&self) -> bool {
        true
    }

    /// Like [`Self::may_act`], for promoting the old master again in an attempt that has never proposed its commit.
    #[doc(hidden)]
    async fn may_undo(&self) -> bool {
        self.may_act().await
    }

    /// Returns the handle for recording the switchover in the agreed state, or `None` if other sidecars can't take it over.
    fn agreement(&self) -> Option<&dyn Agreement> {
        None
    }

    /// Called before writes are paused, to make the old master's config files start it as a replica of the successor.
    #[doc(hidden)]
    async fn save_demotion(&self) {}

    /// Called if the attempt fails once the successor may be a held master, to make the parked old master's config files start it
    /// parked. As that successor's replica, it would discard the writes that it accepts after it is restored.
    #[doc(hidden)]
    async fn save_parking(&self) {}

    /// Returns whether a server has to rewrite its own config file, because no sidecar saves its role.
    #[doc(hidden)]
    fn needs_rewrite(&self, _party: Party) -> bool {
        false
    }

    /// Called with the duration of each write pause, even if the role did not move.
    fn writes_paused(&self, _time: Duration) {}

    /// Called once clients can continue, even if the role did not move. Clients wait somewhat longer than the server's own write
    /// pause.
    #[doc(hidden)]
    fn clients_resumed(&self, _impact: ClientImpact) {}

    /// Returns the settings that the operator allows to differ between servers.
    #[doc(hidden)]
    fn ignored_settings(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the checks that the operator has waived.
    #[doc(hidden)]
    fn waived(&self) -> Vec<segue_api::cause_code::CauseCode> {
        Vec::new()
    }

    /// Returns whether the operator can still waive a check, which an upgrade that began with older sidecars doesn't allow.
    #[doc(hidden)]
    fn has_waivers(&self) -> bool {
        true
    }

    /// Returns whether the successor is a standby, which may get the role again without having been restarted.
    #[doc(hidden)]
    fn promotes_standby(&self) -> bool {
        false
    }

    /// Returns whether the switchover is part of a rollback.
    #[doc(hidden)]
    fn is_rolling_back(&self) -> bool {
        false
    }

    /// Returns whether the successor is to get the master's settings. A replica that has stood in for a failed master has only its own.
    #[doc(hidden)]
    fn passes_settings_on(&self) -> bool {
        true
    }

    /// Returns the position of the replication stream to the replica, if the local sidecar rewrites that stream. In that case,
    /// the two servers' offsets differ.
    fn secondary_position(&self) -> Option<StreamPosition> {
        None
    }

    /// Returns whether the replica replicates from the local server through the local sidecar. Returns `None` if that can't be
    /// determined, because no replica is connected or one of the connected replicas isn't a configured peer.
    fn carries_secondary(&self) -> Option<bool> {
        None
    }

    /// Returns whether the local server's cluster bus messages to the replica pass through the local sidecar, which corrects the
    /// offsets in them.
    fn corrects_bus(&self) -> bool {
        false
    }

    /// Returns whether the replica's progress can be determined only from its acknowledgements, because no local sidecar reports
    /// it.
    fn relies_on_acknowledgements(&self) -> bool {
        false
    }
}
