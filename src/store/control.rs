//! The traits through which the core controls a server of any family.

use std::{path::PathBuf, time::Instant};

use async_trait::async_trait;
use segue_config::{Credentials, StoreAddress};
use segue_core::{PeerName, Protocol, Release, Verdict};

use crate::{
    cause::{DriverError, StepError},
    clients::Clients,
    driver::{
        ClusterDriver, Demoted, Manager, Moved, RoleListener, StoreStatus, Survey, Switchover,
        SwitchoverControl,
    },
    origin::Origin,
    position::{Position, Progress},
    switchover::Fencing,
    upkeep::Upkeep,
};

/// Controls the local server. Every call must be safe to interrupt at any point and to repeat.
#[async_trait]
pub trait Store: Send + Sync {
    async fn status(&self) -> Result<StoreStatus, DriverError>;

    /// Returns the status of another node's server, given the address that the sidecar uses to reach it.
    async fn status_of(&self, store: &StoreAddress) -> Result<StoreStatus, DriverError>;

    /// Returns the replication offset at which a server was promoted, which is where its history diverges from that of its former
    /// master. A `store` of `None` selects the local server.
    async fn branch_offset(&self, _store: Option<&StoreAddress>) -> Option<u64> {
        None
    }

    /// Queries a server for what it has retained from its start. A `store` of `None` selects the local server.
    #[doc(hidden)]
    async fn origin(&self, _store: Option<&StoreAddress>) -> Origin {
        Origin::default()
    }

    /// Edits the server's config files so that it will start in the given role. Fails without a change if somebody else changes
    /// the server's role or those files meanwhile.
    async fn write_role(&self, role: StartRole<'_>) -> Result<(), DriverError>;

    /// Has the server write its current role and settings to its config file, unless it might then be unable to load that.
    async fn rewrite_config(&self) -> Result<(), DriverError>;

    /// Returns the reason why the server, a master, is rejecting writes, or `None` if it isn't known to be.
    async fn write_refusal(&self) -> Result<Option<String>, DriverError>;

    /// Queries how many replicas a server needs to accept writes as a master. A `store` of `None` selects the local server.
    async fn write_quorum(&self, store: Option<&StoreAddress>) -> Result<WriteQuorum, DriverError>;

    /// Waits until the running server goes down. Never completes if the driver can't detect that immediately.
    async fn wait_until_down(&self);

    /// Checks that the server can be controlled, before an upgrade changes anything. Returns notes for the operator, such as a
    /// missing permission that will slow the upgrade down.
    async fn preflight(&self) -> Result<Vec<String>, StepError>;

    fn progress(&self, replica: &Position<'_>, master: &Position<'_>) -> Progress;

    /// Decides what to do with the data files written by release `writer` before release `reader` starts.
    fn data_plan(&self, protocol: &dyn Protocol, writer: &Release, reader: &Release) -> DataPlan;

    /// Compares up to `keys` keys against `master`, and returns the names of those that differ.
    async fn compare(&self, master: &StoreAddress, keys: usize) -> Result<Vec<String>, DriverError>;

    /// Makes the server replicate from `master`, unless it already does. Returns `Some` if this demoted it from master.
    async fn follow(&self, master: &StoreAddress) -> Result<Option<Demoted>, DriverError>;

    /// Promotes the server to master. Called only when there is no other master.
    async fn promote(&self) -> Result<(), DriverError>;

    /// Returns whether the server has been demoted and promoted again since it was master with the ID `replication_id`.
    async fn has_followed_since(&self, replication_id: &str) -> bool;

    /// Moves the master role to a replica: pauses writes until the replica has caught up, demotes this server, then promotes the
    /// replica. The two never accept writes at the same time. Managers such as Sentinel are notified before writes resume.
    async fn switch_over(
        &self,
        switchover: &Switchover,
        control: &(dyn SwitchoverControl + '_),
    ) -> Result<Moved, StepError>;

    /// Returns the driver's fencing support, or `None` if it can't cancel in-flight commands or can control only the local
    /// server.
    fn fencing(&self) -> Option<&dyn Fencing>;

    fn setup(&self) -> &dyn Setup;

    fn managers(&self) -> &dyn Managers;

    /// Returns the driver for sharded clusters, or `None` if this kind of server can't form one.
    fn cluster(&self) -> Option<&dyn ClusterDriver>;
}

/// The role in which a server is to restart.
#[derive(Clone, Copy, Debug)]
pub enum StartRole<'a> {
    /// The role that it has: a replica of this master, or else a master.
    Current(Option<&'a StoreAddress>),
    /// A replica of this successor, although it is still the master.
    Demoted(&'a StoreAddress),
}

impl<'a> StartRole<'a> {
    #[must_use]
    pub const fn master(self) -> Option<&'a StoreAddress> {
        match self {
            Self::Current(master) => master,
            Self::Demoted(successor) => Some(successor),
        }
    }

    /// Returns whether the running server should be a master.
    #[must_use]
    pub const fn expects_master(self) -> bool {
        !matches!(self, Self::Current(Some(_)))
    }
}

/// The numbers of replicas that a master needs in order to accept writes, and that currently count towards that.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteQuorum {
    pub needed: usize,
    pub good: usize,
}

/// What happens to a node's data files when its release changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataPlan {
    Keep,
    /// Move the files aside, because the next release can't read them.
    SetAside,
}

impl DataPlan {
    /// Keeps the data files if replication from release `writer` to release `reader` needs no translation, and sets them aside
    /// otherwise. Use it for servers whose file compatibility matches their replication compatibility.
    pub fn by_link(protocol: &dyn Protocol, writer: &Release, reader: &Release) -> Self {
        match protocol.verdict(writer, reader) {
            Verdict::Same => Self::Keep,
            Verdict::Rewrite | Verdict::Refuse(_) => Self::SetAside,
        }
    }
}

/// Queries how a server is configured, without changing it.
#[async_trait]
pub trait Setup: Send + Sync {
    /// Checks whether the server at `store` would reject any command that an upgrade needs. If `compares_keys` is set, this
    /// includes the commands that read keys.
    async fn survey(&self, store: &StoreAddress, compares_keys: bool) -> Result<Survey, DriverError>;

    /// Returns the config files that the server reads when it starts.
    async fn settings_files(&self) -> Result<Vec<PathBuf>, DriverError>;

    /// Returns the permissions of the server's users, without passwords, for a later call to [`Setup::lost_rights`].
    async fn rights(&self) -> Result<Vec<String>, DriverError>;

    /// Describes which of the permissions in `before` the users have lost, each with a suggested fix.
    async fn lost_rights(&self, before: &[String]) -> Result<Vec<String>, DriverError>;

    /// Returns the names and values of the settings that make the server announce an address other than its own, as far as the
    /// sidecar is allowed to read them. Host settings end in `-ip`, and port settings in `-port`.
    async fn announced(&self) -> Result<Vec<(&'static str, String)>, DriverError>;

    /// Returns the command that an operator would run to promote the server manually, if there is one.
    fn promotion_command(&self) -> Option<&'static str>;

    /// Returns the interface that prepares the server for a restart and restores its settings, or `None` if that is left to the
    /// operator's hooks.
    fn upkeep(&self) -> Option<&dyn Upkeep>;

    /// Returns `None` if the driver can neither see the server's clients nor act as one.
    fn clients(&self) -> Option<&dyn Clients>;
}

/// Tracks managers: systems other than Segue, such as Sentinel, that decide which server is master.
#[async_trait]
pub trait Managers: Send + Sync {
    /// Sets the credentials for failover managers, such as Sentinel, that require authentication.
    fn set_login(&self, login: Option<&Credentials>);

    /// Continuously discovers failover managers such as Sentinel. Also calls `listener` when another node's sidecar promotes this
    /// server; that sidecar holds back its clients until the call returns.
    async fn watch(&self, listener: &(dyn RoleListener + '_));

    /// Returns the managers that [`Managers::watch`] has discovered.
    fn known(&self) -> Vec<Manager>;

    /// Performs a one-off discovery of the managers, for processes that don't run [`Managers::watch`].
    async fn find(&self) -> Result<Vec<Manager>, DriverError>;

    /// Returns a message and a suggested fix if a known manager process, such as a Sentinel, has not been heard from recently or
    /// since `since`.
    fn silent(&self, since: Option<Instant>) -> Option<String>;

    /// Returns whether a manager process, such as a Sentinel, runs on this host, where it may be restarted along with the server.
    fn are_on_own_host(&self) -> bool;

    /// Returns a message if the manager process on this host, such as a Sentinel, can't safely be restarted yet because one on
    /// another host is unresponsive.
    fn needed(&self) -> Option<String>;

    /// If an unidentified client keeps changing which master the server replicates from, returns a description of the commands
    /// that it sends.
    fn foreign_orders(&self) -> Option<String>;

    /// Queries the manager processes that [`Managers::watch`] has discovered.
    #[doc(hidden)]
    async fn processes(&self) -> Vec<ManagerProcess> {
        Vec::new()
    }

    /// Returns the nodes whose hosts run one of those processes.
    #[doc(hidden)]
    async fn hosts(&self) -> Vec<PeerName> {
        Vec::new()
    }

    /// Returns the message for a setup in which interception hides a replica's address from managers such as Sentinel. It
    /// explains why the server must announce its address.
    fn hidden_address(&self) -> &'static str;
}

/// A single manager process, such as one Sentinel.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct ManagerProcess {
    /// The process's kind and address, for display.
    pub name: String,
    /// The process's exact version, such as `redis-7.0.15`, if it responded.
    pub version: Option<String>,
    /// True if the process shares its host with a node's server.
    pub is_beside_server: bool,
}

/// A no-op [`Setup`] and [`Managers`] implementation, for servers that support neither.
pub struct Unknown;

#[async_trait]
impl Setup for Unknown {
    async fn survey(&self, _: &StoreAddress, _: bool) -> Result<Survey, DriverError> {
        Ok(Survey::default())
    }

    async fn settings_files(&self) -> Result<Vec<PathBuf>, DriverError> {
        Ok(Vec::new())
    }

    async fn rights(&self) -> Result<Vec<String>, DriverError> {
        Ok(Vec::new())
    }

    async fn lost_rights(&self, _: &[String]) -> Result<Vec<String>, DriverError> {
        Ok(Vec::new())
    }

    async fn announced(&self) -> Result<Vec<(&'static str, String)>, DriverError> {
        Ok(Vec::new())
    }

    fn promotion_command(&self) -> Option<&'static str> {
        None
    }

    fn upkeep(&self) -> Option<&dyn Upkeep> {
        None
    }

    fn clients(&self) -> Option<&dyn Clients> {
        None
    }
}

#[async_trait]
impl Managers for Unknown {
    fn set_login(&self, _: Option<&Credentials>) {}

    async fn watch(&self, _: &(dyn RoleListener + '_)) {
        std::future::pending().await
    }

    fn known(&self) -> Vec<Manager> {
        Vec::new()
    }

    async fn find(&self) -> Result<Vec<Manager>, DriverError> {
        Ok(Vec::new())
    }

    fn silent(&self, _: Option<Instant>) -> Option<String> {
        None
    }

    fn are_on_own_host(&self) -> bool {
        false
    }

    fn needed(&self) -> Option<String> {
        None
    }

    fn foreign_orders(&self) -> Option<String> {
        None
    }

    fn hidden_address(&self) -> &'static str {
        "managers watch the servers, and [intercept] mode = \"redirect\" shows a master its replicas at its own address, so \
         they would make it a replica of itself: use mode = \"tproxy\""
    }
}
