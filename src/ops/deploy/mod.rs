//! `segue deploy`: sets up the sidecars of a running cluster over SSH. Every step can be repeated.
//!
//! | module | holds |
//! |---|---|
//! | here | the options, and a planned deployment |
//! | `planning`, `apply` | the phases before and after the operator's confirmation |
//! | `identity` | decides which remembered cluster is meant |
//! | `sidecars`, `trust` | each sidecar's config, and the CAs that it accepts |
//! | `ssh`, `routes` | a shell on a host, and the way there |
//! | `tunnel` | a local socket that leads to a sidecar |
//! | `access` | the tokens of the sidecars |
//! | `discover` | finds all hosts from one of them |
//! | `naming` | gives each server a node |
//! | [`node`] | the requests that run on a host |
//! | `members` | the nodes in an existing config |
//! | `inventory` | the clusters that this machine remembers |
//! | `attach` | learns a cluster that another machine has deployed |
//! | `rules` | installs the interception rules once the checks pass |
//! | `fleet` | check and rehearsal on all hosts |
//! | `sentinels` | upgrades the Sentinels on the witnesses' hosts |
//! | `removal` | drops a lost host, and removes Segue from all |

mod access;
mod apply;
mod attach;
mod discover;
mod fleet;
mod identity;
mod inventory;
mod members;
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
pub use fleet::{Finding, Fleet};
pub use inventory::{Cluster, Host, Inventory, parse_name};
pub use naming::is_numbered;
pub use planning::plan;
pub use removal::{drop_host, manual_removal, remove};
pub use sentinels::upgrade_sentinels;
pub use ssh::{Destination, Shell};
use trust::Trust;
pub use tunnel::{LastingTunnel, Tunnel};

/// Options of `segue deploy`; its help describes them.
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
    pub inventory: Inventory,
    /// The directory with `.ssh`.
    pub home: Option<PathBuf>,
}

impl DeployOptions {
    /// Returns the hosts of `--witness`, which commas separate.
    fn witnesses(&self) -> impl Iterator<Item = &str> {
        self.witness.iter().flat_map(|hosts| hosts.split(',')).map(str::trim).filter(|host| !host.is_empty())
    }
}

/// What `segue deploy` has found to do.
pub enum Intent {
    Deploy(Box<Deployment>),
    /// Another machine has deployed the cluster, and its hosts can't be changed now, for this reason.
    Attach {
        cluster: Cluster,
        reason: String,
    },
}

/// A deployment that has changed nothing yet.
pub struct Deployment {
    pub cluster: Cluster,
    pub nodes: Vec<Planned>,
    pub plan: init::Plan,
    /// The upgrade that is open.
    pub upgrade: Option<TransactionStatus>,
    fleet: Fleet,
    jobs: BTreeMap<String, Job>,
    inventory: Inventory,
    trust: Trust,
}

#[derive(Clone, Debug, Serialize)]
pub struct Planned {
    pub id: String,
    pub ssh: String,
    /// Absent for a witness, as are the next two.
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
    /// The admin API is to require proof of identity.
    ProtectAdmin,
    RenewCertificate,
    /// The mesh is to accept this machine's CA beside those of others.
    AddCa,
    /// The sidecar was dropped or skipped, and what it remembers would outvote an empty mesh.
    DiscardState,
}

struct Job {
    upload: Option<String>,
    files: Vec<(String, String)>,
    token: Token,
    /// True if the host has no sidecar yet.
    is_new: bool,
    is_left_over: bool,
    intercepts: bool,
}
