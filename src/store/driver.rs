//! Interfaces to stores of any kind: a probe identifies a store, a driver controls it.

use std::{
    net::IpAddr,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use bytes::Bytes;
use segue_base::tls::Keys;
use segue_config::{Credentials, StoreAddress};
use segue_core::{Capabilities, Content, Held, PeerName, Protocol, Release, StreamPosition, Verdict};

pub use crate::cause::DriverError;
use crate::cause::StepError;

#[doc(hidden)]
pub use crate::legacy::driver::*;

/// Options for a connection to a store.
#[derive(Clone)]
pub struct ConnectOptions {
    pub address: StoreAddress,
    pub credentials: Option<Credentials>,
    /// The sidecar's keys, if the store expects TLS.
    pub keys: Option<Arc<Keys>>,
    /// The firewall mark that exempts the sidecar's own connections from interception.
    pub mark: Option<u32>,
    /// Time limit for each of these: the dial, the TLS handshake, every answer.
    pub limit: Duration,
    /// Largest answer, in bytes. `None` stands for the largest that a store of this family gives.
    pub bytes_max: Option<u64>,
}

/// A store's program and its version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerVersion {
    /// The program's name, such as `redis`, `valkey` or `redict`.
    pub store: String,
    /// The version as the store writes it, such as `8.0.6`.
    pub version: String,
    /// Another product names this version, for clients that know only the program.
    pub is_borrowed: bool,
}

/// Identifies stores of one family.
#[async_trait]
pub trait Probe: Send + Sync + 'static {
    /// Asks a store for its program and version, and for what its configuration adds to them, within the time limit of
    /// `options` as a whole.
    ///
    /// # Errors
    /// The store can't be reached, refuses the question, or gives no version.
    async fn identify(&self, options: &ConnectOptions) -> Result<(ServerVersion, Capabilities), DriverError>;

    /// Asks a store for the original names of its commands with these names; `None` stands for a command that it lacks.
    ///
    /// # Errors
    /// The store can't be reached, refuses the question, or belongs to a family that has no such question.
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
    /// The store can't be reached.
    async fn script_refusal(&self, _options: &ConnectOptions) -> Result<Option<String>, DriverError> {
        Ok(None)
    }

    /// Asks a store whether it serves clients without a password, but only those of its own host.
    ///
    /// # Errors
    /// The store can't be reached, or does not tell.
    async fn trusts_its_host(&self, _options: &ConnectOptions) -> Result<bool, DriverError> {
        Ok(false)
    }

    /// Tries whether a store accepts clients of other hosts, by a connection from `from`, an address of this host that is not on
    /// loopback. With `is_direct`, only the store itself can answer at its address. Otherwise it may also be a sidecar that
    /// trusts this one.
    ///
    /// # Errors
    /// The store can't be reached like this, or it is not certain that the store itself has answered.
    async fn accepts_other_hosts(
        &self,
        _options: &ConnectOptions,
        _from: IpAddr,
        _is_direct: bool,
    ) -> Result<bool, DriverError> {
        Ok(true)
    }

    /// Asks a store about itself and the cluster that it belongs to.
    ///
    /// # Errors
    /// The store can't be reached, or belongs to a family that can't describe itself.
    async fn describe(&self, options: &ConnectOptions) -> Result<StoreDescription, DriverError> {
        Err(DriverError::Failed(format!("{} can't be asked for its cluster", options.address)))
    }

    /// Asks a store whether it is a master.
    ///
    /// # Errors
    /// The store can't be reached, or belongs to a family that has no such question.
    async fn is_master(&self, options: &ConnectOptions) -> Result<bool, DriverError> {
        Err(DriverError::Failed(format!("{} can't be asked for its role", options.address)))
    }

    /// Asks a store for the ID that tells which stores' offsets can be compared with its own.
    ///
    /// # Errors
    /// The store can't be reached, or belongs to a family that has no such ID.
    async fn replication_id(&self, options: &ConnectOptions) -> Result<String, DriverError> {
        Err(DriverError::Failed(format!("{} has no replication ID", options.address)))
    }

    /// Asks a store whether it has this content. The question must be cheap, because it is repeated every second while a
    /// replica is refused.
    ///
    /// # Errors
    /// The store can't be reached, or refuses the question.
    async fn content(&self, _options: &ConnectOptions, _content: &Content) -> Result<Held, DriverError> {
        Ok(Held::Unknown)
    }
}

/// A store, the cluster that it belongs to, and how it was started, as it tells all of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreDescription {
    pub version: ServerVersion,
    /// Identifies this run of the store, whatever address leads to it.
    pub run_id: String,
    pub is_master: bool,
    /// True for a node of a cluster with shards.
    pub has_shards: bool,
    /// Addresses of the nodes that it knows: its master and its replicas, or all of its cluster.
    pub neighbours: Vec<StoreAddress>,
    /// Port at which it accepts other stores itself, whatever it announces.
    pub port: Option<u16>,
    /// Port of its cluster bus, if that is configured.
    pub bus_port: Option<u16>,
    /// True if it connects to other stores by TLS. `None` if it doesn't tell.
    pub uses_tls: Option<bool>,
    /// Number of sentinels that watch it.
    pub sentinels: u64,
    /// Names of its modules.
    pub modules: Vec<String>,
    /// The program that runs.
    pub program: Option<PathBuf>,
    pub config_file: Option<PathBuf>,
    pub data_dir: Option<PathBuf>,
}

/// A store's own report of its state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreStatus {
    /// `redis`, `valkey`, …, with [`StoreStatus::version`] as the store writes it.
    pub store: String,
    pub version: String,
    pub is_master: bool,
    /// True for a secondary that follows its master and has loaded a full snapshot of it.
    pub link_up: bool,
    /// The master that a secondary follows, by the address that the secondary was given.
    pub follows: Option<StoreAddress>,
    /// Position in the replication stream; comparable only between stores with the same `replication_id`.
    pub offset: u64,
    pub replication_id: String,
    /// True while the store reads its data from disk or from its master.
    pub loading: bool,
    /// True while the store has to write its data out before it can stop.
    pub is_saving: bool,
    /// Identifies this run of the store, if it reports one: a restart changes it.
    pub run_id: Option<String>,
    /// True if operators have excluded the store from becoming master.
    pub is_reserve: bool,
    /// Number of secondaries that are linked with this store itself, if it tells.
    pub followers: Option<usize>,
}

#[cfg(any(test, feature = "fixtures"))]
impl StoreStatus {
    /// Returns the status of a secondary that follows its master.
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

/// How a replica's position relates to its master's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// Zero bytes means that the replica has everything.
    Behind { bytes: u64 },
    /// The positions belong to different histories, as on a translated link.
    Incomparable,
}

impl Progress {
    #[must_use]
    pub const fn bytes_behind(self) -> Option<u64> {
        match self {
            Self::Behind { bytes } => Some(bytes),
            Self::Incomparable => None,
        }
    }
}

/// What happens to a node's data files when its release changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataPlan {
    Keep,
    /// The next release can't read them.
    SetAside,
}

/// What a store tells about an upgrade in advance.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Survey {
    /// Rights that the sidecar's user lacks, as the store grants them.
    pub missing_rights: Vec<String>,
    /// Command by which an operator grants them.
    pub grant: String,
    /// Number of sentinels that watch the store, if it tells.
    pub sentinels: Option<u64>,
    /// Time by which the clock of the store's host is ahead of the one of this host, if the store tells.
    pub clock_ahead_ms: Option<i64>,
}

/// A store that was a master until it was made to follow another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Demoted {
    /// Number of writes that it carried out since its start, if it counts them.
    pub writes: Option<u64>,
}

/// A switchover: moves the master's role from this node's store to a secondary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Switchover {
    /// Address by which the sidecar reaches the secondary that becomes master.
    pub to: StoreAddress,
    /// Address by which this node's store follows that secondary afterwards.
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

/// Somebody else who decides which store is master, such as a group of sentinels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manager {
    /// The name by which it knows the master and its replicas.
    pub group: String,
    /// A name for operators, such as `3 sentinels of "cache"`.
    pub description: String,
    /// The store that it takes for the master.
    pub master: StoreAddress,
    /// Number of its decision. A higher one is newer.
    pub epoch: u64,
    /// True if `master` is this node's store.
    pub names_own_store: bool,
}

/// Controls this node's store during an upgrade. Every call can be repeated after an interruption at any point.
#[async_trait]
pub trait Driver: Send + Sync + 'static {
    /// Returns the status of this node's store.
    async fn status(&self) -> Result<StoreStatus, DriverError>;

    /// Returns why this node's store, which is a master, refuses writes, or `None` if it is not known to.
    async fn write_refusal(&self) -> Result<Option<String>, DriverError> {
        Ok(None)
    }

    /// Fails if the driver can't control this node's store. Called before an upgrade touches anything. Returns what an operator
    /// should know, such as a missing right without which an upgrade takes longer.
    async fn check_supported(&self) -> Result<Vec<String>, DriverError> {
        Ok(Vec::new())
    }

    /// Does what [`Driver::check_supported`] does. A driver overrides this if its causes have codes.
    async fn preflight(&self) -> Result<Vec<String>, StepError> {
        Ok(self.check_supported().await?)
    }

    /// Finds out what a store would refuse in an upgrade, without changing it. With `compares_keys`, reading keys counts as
    /// needed. A driver that can't tell returns an empty survey.
    async fn survey(&self, _store: &StoreAddress, _compares_keys: bool) -> Result<Survey, DriverError> {
        Ok(Survey::default())
    }

    /// Returns the configuration files that this node's store reads when it starts, as it names them.
    async fn settings_files(&self) -> Result<Vec<PathBuf>, DriverError> {
        Ok(Vec::new())
    }

    /// Returns the rights of the users of this node's store, without their passwords, in a form for [`Driver::lost_rights`].
    async fn rights(&self) -> Result<Vec<String>, DriverError> {
        Ok(Vec::new())
    }

    /// Describes which of these rights the users of this node's store have no longer, each with the remedy.
    async fn lost_rights(&self, _before: &[String]) -> Result<Vec<String>, DriverError> {
        Ok(Vec::new())
    }

    /// Returns the settings by which this node's store tells other stores another address than its own, with their values, as far
    /// as the sidecar may ask for them. Names of hosts end with `-ip`, names of ports with `-port`.
    async fn announced(&self) -> Result<Vec<(&'static str, String)>, DriverError> {
        Ok(Vec::new())
    }

    /// Explains why managers need the server to announce its address while interception hides it.
    fn hidden_address(&self) -> &'static str {
        "managers watch the servers, and [intercept] mode = \"redirect\" shows a master its replicas at its own address, so \
         they would make it a replica of itself: use mode = \"tproxy\""
    }

    /// Returns the status of another node's store, at the address by which the sidecar reaches it.
    async fn status_of(&self, store: &StoreAddress) -> Result<StoreStatus, DriverError>;

    /// Compares a replica's position in the replication stream with its master's. The default suits servers that count bytes under a
    /// replication ID.
    fn progress(&self, replica: &StoreStatus, master: &StoreStatus) -> Progress {
        match master.offset.saturating_sub(replica.offset) {
            _ if replica.replication_id != master.replication_id => Progress::Incomparable,
            bytes => Progress::Behind { bytes },
        }
    }

    /// Decides what happens to the data files of one release before another starts. The default suits servers that can read the
    /// files of every release whose link they can read.
    fn data_plan(&self, protocol: &dyn Protocol, writer: &Release, reader: &Release) -> DataPlan {
        match protocol.verdict(writer, reader) {
            Verdict::Same => DataPlan::Keep,
            Verdict::Rewrite | Verdict::Refuse(_) => DataPlan::SetAside,
        }
    }

    /// Makes this node's store follow `master`, unless it does already. Returns `Some` if it was a master until then.
    async fn follow(&self, master: &StoreAddress) -> Result<Option<Demoted>, DriverError>;

    /// Returns the command by which an operator makes a store a master, if stores of this kind have one.
    fn promotion_command(&self) -> Option<&'static str> {
        None
    }

    /// Makes this node's store a master. Called only if no other store is one.
    async fn promote(&self) -> Result<(), DriverError> {
        Err(DriverError::Failed("this driver has no way to promote a store; do it by hand".to_owned()))
    }

    /// Returns whether this node's store, which is a master, has followed another one since it had this replication ID as a master.
    async fn has_followed_since(&self, _replication_id: &str) -> bool {
        true
    }

    /// Moves the master's role from this node's store to a secondary: pauses writes until the secondary has them all, makes
    /// this node's store follow it, then promotes it. At no point do both accept writes. Managers are told before writes go on.
    async fn switch_over(
        &self,
        switchover: &Switchover,
        control: &(dyn SwitchoverControl + '_),
    ) -> Result<Moved, DriverError>;

    /// Does what [`Driver::switch_over`] does. A driver overrides this if its causes have codes.
    async fn move_role(
        &self,
        switchover: &Switchover,
        control: &(dyn SwitchoverControl + '_),
    ) -> Result<Moved, StepError> {
        Ok(self.switch_over(switchover, control).await?)
    }

    /// Returns who else decides which store is master, as [`Driver::watch_managers`] has found out.
    fn managers(&self) -> Vec<Manager> {
        Vec::new()
    }

    /// Sets the login for managers that ask for one.
    fn set_manager_login(&self, _login: Option<&Credentials>) {}

    /// Finds out at once who else decides which store is master, for a process in which [`Driver::watch_managers`] does not
    /// run. Changes nothing.
    async fn find_managers(&self) -> Result<Vec<Manager>, DriverError> {
        Ok(Vec::new())
    }

    /// Names a part of a manager that was there lately and is not now, or not since a moment: one that is being upgraded,
    /// or all of them. Tells an operator how to go on.
    fn silent_manager(&self, _since: Option<Instant>) -> Option<String> {
        None
    }

    /// Returns whether a part of a manager runs on the host of this node's store. It may be restarted with the store.
    fn hosts_manager(&self) -> bool {
        false
    }

    /// Names a part of a manager, as [`Driver::silent_manager`] does, that has to be back before the one on the host of the own
    /// store may be restarted.
    fn needed_manager(&self) -> Option<String> {
        None
    }

    /// Finds out who else decides which store is master, for as long as this runs. Tells `listener` if another node's sidecar
    /// has made this node's store master, and holds that sidecar's clients back meanwhile.
    async fn watch_managers(&self, _listener: &(dyn RoleListener + '_)) {
        std::future::pending().await
    }

    /// Describes the orders by which somebody else keeps telling this node's store whom to follow.
    fn foreign_orders(&self) -> Option<String> {
        None
    }

    /// Waits until this node's store, which answers when this is called, has gone down. Never returns if the driver
    /// can't notice that at once.
    async fn wait_until_down(&self) {
        std::future::pending().await
    }

    /// Returns the control of this node's store as a node of a cluster with shards, if stores of this kind can be one.
    fn cluster(&self) -> Option<&dyn ClusterDriver> {
        None
    }

    /// Compares up to `keys` keys of this node's store with those of `master`, and returns the names of those that differ.
    async fn compare(&self, master: &StoreAddress, keys: usize) -> Result<Vec<String>, DriverError>;
}

/// A master that owns keys, and the replicas that follow it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shard {
    pub master: PeerName,
    pub replicas: Vec<PeerName>,
}

/// A node of a cluster, with the address by which the sidecar reaches its store.
pub type ClusterNode = (PeerName, StoreAddress);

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

/// Controls this node's store as a node of a cluster that has a master for each shard. The cluster itself decides which node
/// is master, and is only asked to move the role.
#[async_trait]
pub trait ClusterDriver: Send + Sync {
    /// Returns the shards that these nodes form, in the order of their key ranges. Returns none if this node's store is not a node
    /// of a cluster. `nodes` includes this one. A node that has never answered is left out.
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

    /// Makes this node's store a replica in the shard of `master`, unless the cluster has made it a replica by itself.
    ///
    /// # Errors
    /// [`DriverError::NotYet`] while this node's store is not a replica.
    async fn replicate(&self, master: &StoreAddress) -> Result<(), DriverError>;

    /// Asks the cluster to move the master's role from this node's store to its replica `to`. `control` is asked right
    /// before.
    async fn fail_over(
        &self,
        to: &StoreAddress,
        control: &(dyn SwitchoverControl + '_),
    ) -> Result<(), DriverError>;
}

/// Reacts to a new role of this node's store.
#[async_trait]
pub trait RoleListener: Send + Sync {
    /// Returns whether [`RoleListener::promoted`] has anything to do.
    fn is_interested(&self) -> bool;

    /// Called when another node's sidecar has made this node's store master, which others know by the address `known_as`. Clients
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

    /// Called after each pause of writes with its duration, also if the role has not moved.
    fn writes_paused(&self, _time: Duration) {}

    /// Returns how far the stream of this node's store to the secondary has come, if a sidecar on this node rewrites it. The two
    /// stores then count it differently.
    fn secondary_position(&self) -> Option<StreamPosition> {
        None
    }

    /// Returns whether the secondary is among the replicas that follow this node's store by a sidecar on this node. `None` means
    /// that this is not known: there are no such replicas, or the config has no name for one.
    fn carries_secondary(&self) -> Option<bool> {
        None
    }

    /// Returns whether the messages of this node's store to the secondary on the bus of their cluster pass a sidecar on this node,
    /// which corrects the offsets in them.
    fn corrects_bus(&self) -> bool {
        false
    }
}
