//! Runs this node's steps of an upgrade.
//!
//! A step is retried until it succeeds, fails or reaches its deadline. Each try starts from the server's actual status, so a
//! restarted sidecar can pick up where it left off.
//!
//! | module | job |
//! |---|---|
//! | `executor` | claims, runs and reports the pending actions |
//! | `context` | what a step works with |
//! | `preflight`, `gates`, `switchover`, `stop`, `start`, `finalize` | the steps, in order |
//! | `converge` | repeats earlier steps whose effect has been undone |
//! | `hooks`, [`placeholders`] | run a hook, or a task of the host's helper |
//! | `start_check`, `room`, `only_copy` | verify before a stop that the next release starts, has room, and gets every write |
//! | `failed` | stops a server that has failed, and gives up no copy while there is no master |
//! | `start_config` | makes the only copy start with its newest files and its last memory limit, where hooks adapt its files |
//! | `loaded` | verifies after a start that the only copy has arrived |
//! | `old_store` | records the server before its upgrade, for comparison afterwards |
//! | `shards` | what differs in a sharded cluster |
//! | `progress`, `absence` | measure saves, loads and syncs, and the time for which the server is away |
//! | [`upkeep`] | sizes the replication backlog, and cleans up after an upgrade |

mod absence;
mod context;
mod converge;
mod executor;
mod failed;
mod finalize;
pub(crate) mod gates;
mod hooks;
mod loaded;
pub(crate) mod old_store;
mod only_copy;
pub mod placeholders;
mod preflight;
mod progress;
mod room;
mod shards;
mod start;
mod start_check;
mod start_config;
mod stop;
mod switchover;
pub mod upkeep;

use std::{sync::Arc, time::Instant};

use parking_lot::Mutex;
use segue_upgrade::steps::Step;

use crate::{
    evidence::Recorder,
    failures::Failures,
    mesh::Mesh,
    node::Node,
    roles::{Roles, master_moved::MasterMoved},
    routes::{Routes, fixed_address::FixedAddress},
};
use absence::Absence;
use context::{StepContext, StepRun};
use finalize::Reconnecting;

pub(crate) struct Steps {
    node: Arc<Node>,
    mesh: Arc<Mesh>,
    roles: Arc<Roles>,
    master_moved: Arc<MasterMoved>,
    routes: Arc<Routes>,
    fixed_address: Arc<FixedAddress>,
    evidence: Arc<Recorder>,
    reconnecting: tokio::sync::Mutex<Reconnecting>,
    /// When the most recent hook that this process ran for a step finished.
    hook_ended_at: Mutex<Option<Instant>>,
    /// The step that this process completed most recently. Cleared when the next step starts.
    last_step: Mutex<Option<Step>>,
    absence: Absence,
    pub failures: Failures,
}

impl Steps {
    pub fn new(
        node: &Arc<Node>,
        mesh: &Arc<Mesh>,
        roles: &Arc<Roles>,
        master_moved: &Arc<MasterMoved>,
        routes: &Arc<Routes>,
        fixed_address: &Arc<FixedAddress>,
        evidence: &Arc<Recorder>,
    ) -> Self {
        Self {
            node: node.clone(),
            mesh: mesh.clone(),
            roles: roles.clone(),
            master_moved: master_moved.clone(),
            routes: routes.clone(),
            fixed_address: fixed_address.clone(),
            evidence: evidence.clone(),
            reconnecting: tokio::sync::Mutex::default(),
            hook_ended_at: Mutex::default(),
            last_step: Mutex::default(),
            absence: Absence::default(),
            failures: Failures::new(node, mesh),
        }
    }

    pub async fn watch_absences(&self) {
        self.absence.watch(&self.node, &self.mesh).await;
    }
}
