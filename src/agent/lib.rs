//! The upgrade agent. It executes this node's part of the agreed upgrade, and monitors the cluster while this node is the leader.
//!
//! Each module uses only those above it in this table. The exceptions are fixed by the released API: the [`Agent`] itself is an
//! argument of `Relay::apply_agreed`, and implements `UpgradeControl`.
//!
//! | module | job |
//! |---|---|
//! | [`environment`] | everything outside the agent, which the simulation replaces |
//! | `node` | the handle for this node's config, clock, server, relay and host |
//! | [`mesh`] | the handle for the agreed state and the nodes' reports |
//! | [`metrics`] | server and upgrade metrics |
//! | `translation` | applies the agreed release and translation settings to the links |
//! | [`leader`] | builds a topology from the reports, and proposes it |
//! | `roles` | corrects the servers' roles, and saves this server's |
//! | [`routes`] | finds out how applications depend on the servers, probes that, and serves a fixed address |
//! | [`checks`] | the checks before an upgrade, and the preconditions of a stop or a promotion |
//! | [`evidence`] | keeps this node's evidence on a rollback up to date, and watches the new release for harm |
//! | `failures` | reports that the server has failed, and describes its copy of the data |
//! | `standby` | reports that a standby is outdated, or that this server shouldn't be promoted |
//! | [`steps`] | claims and runs this node's steps |
//! | [`reports`] | polls the server, and publishes this node's report and the upgrade's events |
//! | [`control`] | the operator's commands |
//! | this file | [`Agent`], which connects those parts and starts their tasks |
//!
//! No action is taken until the mesh has agreed on it, and every step is safe to repeat. After a restart, a sidecar finds its
//! pending step in the agreed state and resumes it.
//!
//! Internal crate. It may depend on every core crate except `ops`, but not on any server family.

pub mod checks;
pub mod control;
pub mod environment;
pub mod evidence;
mod failures;
pub mod leader;
pub mod legacy;
pub mod mesh;
pub mod metrics;
mod node;
pub mod reports;
mod roles;
pub mod routes;
mod standby;
pub mod steps;
mod translation;

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use segue_upgrade::roles::TIMERS;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use environment::{Environment, links::Links};
use evidence::Recorder;
use mesh::Mesh;
pub use metrics::Metrics;
use node::Node;
pub use node::node_at;
use reports::{Reporter, Sources, loss_counter::LossCounters};
use roles::{Roles, master_moved::MasterMoved};
use routes::{Routes, fixed_address::FixedAddress, outside_replicas::OutsideReplicas};
use steps::Steps;
pub use steps::old_store::FILE as OPEN_UPGRADE_FILE;

/// Interval at which the agent polls this node's server and checks the agreed state.
const PERIOD: Duration = TIMERS.poll;

pub struct Agent {
    node: Arc<Node>,
    mesh: Arc<Mesh>,
    roles: Arc<Roles>,
    master_moved: Arc<MasterMoved>,
    routes: Arc<Routes>,
    fixed_address: Arc<FixedAddress>,
    outside_replicas: Arc<OutsideReplicas>,
    evidence: Arc<Recorder>,
    steps: Steps,
    reporter: Reporter,
}

// The library exports `Agent`, and each method would become part of its API. What only Segue needs is therefore a function.

/// Creates an agent. `losses` and `metrics` outlive it, because a sidecar that rejoins the mesh gets a new one.
#[must_use]
pub fn assemble(environment: &Environment, losses: Arc<LossCounters>, metrics: Metrics) -> Arc<Agent> {
    let node = Arc::new(Node::new(environment));
    let mesh = Arc::new(Mesh::new(node.clone(), environment.consensus.clone()));
    let roles = Arc::new(Roles::new(&node, &mesh, metrics.clone()));
    let master_moved = Arc::new(MasterMoved::new(&node, &mesh));
    let routes = Arc::new(Routes::new(&node, &mesh));
    let fixed_address = Arc::new(FixedAddress::new(&node, &mesh, &roles, &routes));
    let outside_replicas = Arc::new(OutsideReplicas::new(&node, &mesh));
    let evidence = Arc::new(Recorder::new(&node, &mesh));
    let steps = Steps::new(&node, &mesh, &roles, &master_moved, &routes, &fixed_address, &evidence);
    let sources = Sources {
        roles: roles.clone(),
        master_moved: master_moved.clone(),
        routes: routes.clone(),
        outside_replicas: outside_replicas.clone(),
        losses,
    };
    let reporter = Reporter::new(&node, &mesh, sources, metrics);
    Arc::new(Agent {
        node,
        mesh,
        roles,
        master_moved,
        routes,
        fixed_address,
        outside_replicas,
        evidence,
        steps,
        reporter,
    })
}

/// Returns all tasks of a running agent, with their names. A task ends at once if the node or its driver lacks what it works on.
pub fn tasks(agent: &Arc<Agent>) -> Vec<(&'static str, BoxFuture<'static, ()>)> {
    macro_rules! tasks {
        ($agent:ident; $($name:literal => $task:expr,)*) => {
            vec![$({
                let $agent = $agent.clone();
                ($name, Box::pin(async move { $task.await }))
            }),*]
        };
    }
    tasks! { agent;
        "report" => agent.reporter.run(),
        "watch the server" => agent.reporter.watch_server(),
        "register" => agent.reporter.register(),
        "refused writes" => agent.reporter.record_refusals(),
        "events" => reports::events::run(&agent.node, &agent.mesh),
        "leader" => leader::run(&agent.node, &agent.mesh),
        "translation" => agent.node.relay.apply_agreed(&agent),
        "roles" => agent.roles.run(),
        "role file" => agent.roles.file.run(),
        "master moved" => agent.master_moved.run(),
        "managers" => agent.master_moved.watch_managers(),
        "host" => agent.routes.watch_host(),
        "probes" => routes::probe::run(&agent.node, &agent.mesh),
        "fixed address" => agent.fixed_address.run(),
        "outside replicas" => agent.outside_replicas.run(),
        "evidence" => agent.evidence.run(),
        "health" => agent.evidence.health.run(),
        "role watch" => evidence::role_watch::run(&agent.node, &agent.mesh),
        "failures" => agent.steps.failures.run(),
        "clock" => agent.steps.failures.clock_watch.run(&agent.node),
        "standby" => standby::run(&agent.node, &agent.mesh),
        "steps" => agent.steps.run(),
        "absences" => agent.steps.watch_absences(),
        "upkeep" => steps::upkeep::run(&agent.node, &agent.mesh),
    }
}

/// Applies the agreed state to a relay's links, for [`Relay::apply_agreed`](environment::relay::Relay::apply_agreed).
pub async fn apply_agreed(agent: &Agent, links: &dyn Links) {
    translation::run(&agent.node, &agent.mesh, links, || agent.evidence.note_translation()).await;
}

impl Agent {
    /// Runs all agent tasks until `stop` is cancelled. A hook that is still running is killed, and the next sidecar process
    /// reruns it.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) {
        let mut running = JoinSet::new();
        for (_, task) in tasks(&self) {
            running.spawn(stop.clone().run_until_cancelled_owned(task));
        }
        while let Some(ended) = running.join_next().await {
            if let Err(error) = ended {
                tracing::error!(%error, "an upgrade task failed");
            }
        }
        self.reporter.finish();
    }
}
