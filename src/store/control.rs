//! The traits through which the core controls a server of any family.

use std::{path::PathBuf, time::Instant};

use async_trait::async_trait;
use segue_config::{Credentials, StoreAddress};
use segue_core::{Protocol, Release, Verdict};

use crate::{
    cause::{DriverError, StepError},
    driver::{
        ClusterDriver, Demoted, Manager, Moved, RoleListener, StoreStatus, Survey, Switchover,
        SwitchoverControl,
    },
    position::{Position, Progress},
    switchover::Fencing,
    upkeep::Upkeep,
};

/// Controls this node's server. Every call may be interrupted at any point and repeated.
#[async_trait]
pub trait Store: Send + Sync {
    async fn status(&self) -> Result<StoreStatus, DriverError>;

    /// Returns the status of another node's server, at the address by which the sidecar reaches it.
    async fn status_of(&self, store: &StoreAddress) -> Result<StoreStatus, DriverError>;

    /// Returns the offset at which a promotion began the history of a server, or of this node's for `None`.
    async fn branch_offset(&self, _store: Option<&StoreAddress>) -> Option<u64> {
        None
    }

    /// Returns why the server, which is a master, refuses writes, or `None` if it is not known to.
    async fn write_refusal(&self) -> Result<Option<String>, DriverError>;

    /// Waits until the running server has gone down. Never returns if that can't be noticed at once.
    async fn wait_until_down(&self);

    /// Checks that the server can be controlled, before an upgrade changes anything. Returns notes for the operator, such as a
    /// missing right without which the upgrade takes longer.
    async fn preflight(&self) -> Result<Vec<String>, StepError>;

    fn progress(&self, replica: &Position<'_>, master: &Position<'_>) -> Progress;

    /// Decides what happens to the data files of one release before another starts.
    fn data_plan(&self, protocol: &dyn Protocol, writer: &Release, reader: &Release) -> DataPlan;

    /// Compares up to `keys` keys with those of `master`, and returns the names of those that differ.
    async fn compare(&self, master: &StoreAddress, keys: usize) -> Result<Vec<String>, DriverError>;

    /// Makes the server replicate from `master`, unless it does already. Returns `Some` if it was a master until then.
    async fn follow(&self, master: &StoreAddress) -> Result<Option<Demoted>, DriverError>;

    /// Makes the server a master. Called only if no other server is one.
    async fn promote(&self) -> Result<(), DriverError>;

    /// Returns whether the server, which is a master, has been a replica since it was a master with this replication ID.
    async fn has_followed_since(&self, replication_id: &str) -> bool;

    /// Moves the master role to a replica: pauses writes until the replica has them all, demotes this server, then promotes the
    /// replica. The two never accept writes at the same time. Managers are informed before writes resume.
    async fn switch_over(
        &self,
        switchover: &Switchover,
        control: &(dyn SwitchoverControl + '_),
    ) -> Result<Moved, StepError>;

    /// Returns `None` if commands that are under way can't be cancelled, or only this node's server can be controlled.
    fn fencing(&self) -> Option<&dyn Fencing>;

    fn setup(&self) -> &dyn Setup;

    fn managers(&self) -> &dyn Managers;

    /// Returns `None` if servers of this kind can't form a cluster with shards.
    fn cluster(&self) -> Option<&dyn ClusterDriver>;
}

/// What happens to a node's data files when its release changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataPlan {
    Keep,
    /// The next release can't read them.
    SetAside,
}

impl DataPlan {
    /// Returns the plan for servers that can read the files of every release whose link they can read.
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
    /// Finds out what any node's server would refuse in an upgrade. With `compares_keys`, that includes reading keys.
    async fn survey(&self, store: &StoreAddress, compares_keys: bool) -> Result<Survey, DriverError>;

    /// Returns the config files that the server reads when it starts.
    async fn settings_files(&self) -> Result<Vec<PathBuf>, DriverError>;

    /// Returns the rights of the server's users, without their passwords, in a form for [`Setup::lost_rights`].
    async fn rights(&self) -> Result<Vec<String>, DriverError>;

    /// Describes which of these rights the users have lost, each with the remedy.
    async fn lost_rights(&self, before: &[String]) -> Result<Vec<String>, DriverError>;

    /// Returns the settings with which the server announces an address other than its own, with their values, as far as the
    /// sidecar may read them. Settings for hosts end in `-ip`, and those for ports in `-port`.
    async fn announced(&self) -> Result<Vec<(&'static str, String)>, DriverError>;

    /// Returns the command with which an operator promotes the server, if there is one.
    fn promotion_command(&self) -> Option<&'static str>;

    /// Returns `None` if only the operator's hooks know what the server needs around a restart.
    fn upkeep(&self) -> Option<&dyn Upkeep> {
        None
    }
}

/// Tracks the systems other than Segue that decide which server is master.
#[async_trait]
pub trait Managers: Send + Sync {
    /// Sets the login for managers that require one.
    fn set_login(&self, login: Option<&Credentials>);

    /// Discovers managers for as long as it runs. When another node's sidecar promotes this server, it calls `listener` and holds
    /// that sidecar's clients back meanwhile.
    async fn watch(&self, listener: &(dyn RoleListener + '_));

    /// Returns the managers that [`Managers::watch`] has discovered.
    fn known(&self) -> Vec<Manager>;

    /// Discovers the managers once, for a process that doesn't watch them.
    async fn find(&self) -> Result<Vec<Manager>, DriverError>;

    /// Describes a manager process that was seen recently but is silent now, or has been silent `since`, with the remedy.
    fn silent(&self, since: Option<Instant>) -> Option<String>;

    /// Returns whether a manager process runs on this host, where it may be restarted with the server.
    fn are_on_own_host(&self) -> bool;

    /// Describes a silent manager process that must return before the one on this host may be restarted.
    fn needed(&self) -> Option<String>;

    /// Describes the commands with which an unknown party keeps changing the server's master.
    fn foreign_orders(&self) -> Option<String>;

    /// Queries the manager processes that [`Managers::watch`] has discovered.
    #[doc(hidden)]
    async fn processes(&self) -> Vec<ManagerProcess> {
        Vec::new()
    }

    /// Explains why managers need the server to announce its address while interception hides it.
    fn hidden_address(&self) -> &'static str;
}

/// One process of a manager.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct ManagerProcess {
    /// Its kind and address, for an operator.
    pub name: String,
    /// Its exact version, such as `redis-7.0.15`, if it has answered.
    pub version: Option<String>,
    /// True if a node's server runs on its host.
    pub is_beside_server: bool,
}

/// The [`Setup`] and [`Managers`] of a server that reports neither.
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
