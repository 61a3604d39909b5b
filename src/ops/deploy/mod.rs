//! `segue deploy`, which sets up sidecars for a running cluster over SSH. Every step is idempotent.
//!
//! | module | purpose |
//! |---|---|
//! | this module | the options and the planned deployment |
//! | `planning`, `apply` | the phases before and after the operator's confirmation |
//! | `identity` | matches a deployment to a cluster in the inventory |
//! | `sidecars`, `trust` | each sidecar's config, and the CAs that it trusts |
//! | `ssh`, `routes` | remote shells, and the SSH route to each host |
//! | `tunnel` | a local socket that is forwarded to a sidecar |
//! | `access` | the sidecars' admin tokens |
//! | `discover` | discovers all hosts, starting from one |
//! | `naming` | assigns node names and ports to the servers |
//! | [`node`] | the requests that are executed on a host |
//! | `members` | the member list in an existing config |
//! | `metrics` | the address of each sidecar's metrics |
//! | `inventory` | the local record of deployed clusters |
//! | `attach` | attaches to a cluster that was deployed from another machine |
//! | `rules` | installs the interception rules once the checks pass |
//! | `fleet` | runs checks and rehearsals across all hosts |
//! | `hand_over` | moves the master role, and saves the roles on every host |
//! | `sentinels` | upgrades the Sentinels on witness hosts |
//! | `removal` | drops a lost host, or uninstalls Segue from all hosts |

mod access;
mod apply;
mod attach;
mod discover;
mod fleet;
mod hand_over;
mod identity;
mod inventory;
mod members;
mod metrics;
mod naming;
pub mod node;
mod planning;
mod removal;
mod routes;
mod rules;
mod sentinels;
mod sidecars;
mod ssh;
mod trust;
mod tunnel;

use std::{collections::BTreeMap, path::PathBuf};

use segue_api::upgrade::TransactionStatus;
use serde::Serialize;

use crate::init;
use access::Token;
pub use access::fetch_token;
pub use fleet::Fleet;
pub use hand_over::{HandOverOrder, SAVED_BY_CALLER};
pub use inventory::{Cluster, Host, Inventory, parse_name};
pub use naming::is_numbered;
pub use planning::plan;
pub use removal::{drop_host, manual_removal, remove};
pub use sentinels::upgrade_sentinels;
pub use ssh::{Destination, Output, Shell, quote};
use trust::Trust;
pub use tunnel::{LastingTunnel, Tunnel, TunnelEnd};

/// The options of `segue deploy`. See the command's help for details.
pub struct DeployOptions {
    pub host: Option<String>,
    pub port: Option<u16>,
    pub user: Option<String>,
    pub cluster: Option<String>,
    pub username: Option<String>,
    pub password_file: Option<PathBuf>,
    pub program: Option<String>,
    pub witness: Option<String>,
    pub binary: PathBuf,
    pub opens_metrics: bool,
    pub inventory: Inventory,
    /// The operator's home directory, which contains `.ssh`.
    pub home: Option<PathBuf>,
}

impl DeployOptions {
    /// Returns the hosts in the comma-separated `--witness` list.
    fn witnesses(&self) -> impl Iterator<Item = &str> {
        self.witness.iter().flat_map(|hosts| hosts.split(',')).map(str::trim).filter(|host| !host.is_empty())
    }
}

/// The action that `segue deploy` has decided on after planning.
pub enum Intent {
    Deploy(Box<Deployment>),
    /// Only attach to a cluster that was deployed from another machine. `reason` explains why its hosts can't be modified right
    /// now.
    Attach {
        cluster: Cluster,
        reason: String,
    },
}

/// A planned deployment that has not been applied yet.
pub struct Deployment {
    pub cluster: Cluster,
    pub nodes: Vec<Planned>,
    pub plan: init::Plan,
    /// The upgrade that is in progress, if any.
    pub upgrade: Option<TransactionStatus>,
    fleet: Fleet,
    jobs: BTreeMap<String, Job>,
    inventory: Inventory,
    trust: Trust,
    opens_metrics: bool,
}

#[derive(Clone, Debug, Serialize)]
pub struct Planned {
    pub id: String,
    pub ssh: String,
    /// The server's address. Like `release` and `is_master`, it is `None` for a witness.
    pub store: Option<String>,
    pub release: Option<String>,
    pub is_master: Option<bool>,
    pub changes: Vec<Change>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Change {
    Install,
    UpdateSegue,
    AddPeers,
    /// Enable authentication on the admin API.
    ProtectAdmin,
    OpenMetrics,
    RenewCertificate,
    /// Add this machine's CA to those that the mesh already trusts.
    AddCa,
    /// Delete the stale mesh state left by a sidecar that was dropped from its cluster or skipped during removal. That state
    /// would otherwise override the state of a new, empty mesh.
    DiscardState,
}

struct Job {
    upload: Option<String>,
    files: Vec<(String, String)>,
    token: Token,
    /// Whether the host has no sidecar yet.
    is_new: bool,
    is_left_over: bool,
    intercepts: bool,
}
