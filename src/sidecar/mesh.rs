//! Joins the mesh, and runs the agent that carries out this node's steps of an upgrade.

use std::{
    convert::Infallible,
    ffi::OsString,
    fs::File,
    io,
    net::TcpListener,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use rustix::fs::{FlockOperation, flock};
use segue_agent as agent;
use segue_agent::{Agent, AgentParts, clock::SystemClock, environment, loss_counter::LossCounters};
use segue_base::{log_throttle::LogThrottle, net::Acceptor};
use segue_config::{Etcd, Mesh};
use segue_consensus::{Consensus, etcd, raft};
use segue_upgrade::state::State;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::handle::SidecarHandle;
use crate::registry;

/// Directory of the mesh's log, in the state directory.
const FOLDER: &str = "mesh";
/// Lock file in the state directory. Only the process that has locked it takes part in the mesh.
const LOCK_FILE: &str = "member.lock";
const LOCK_PERIOD: Duration = Duration::from_millis(100);
/// Interval between attempts to join, after a failed one or after the sidecar has left.
const JOIN_PERIOD: Duration = Duration::from_secs(5);

/// System through which the sidecars agree.
pub enum MeshBackend {
    Raft(Mesh, TcpListener),
    Etcd(Etcd),
}

pub struct MeshSupervisor {
    pub backend: MeshBackend,
    pub metrics: raft::Metrics,
    pub agent_metrics: agent::Metrics,
    pub search_path: Option<OsString>,
    /// File of the running program.
    pub program: PathBuf,
}

impl MeshSupervisor {
    /// Takes part in the mesh until `stop`. Joins again after a failure, such as a full disk.
    pub async fn run(self, handle: Arc<SidecarHandle>, stop: CancellationToken) {
        let state_dir = handle.relay.config().state.dir.clone();
        let Some(_lock) = stop.run_until_cancelled(lock_node(&state_dir)).await else { return };
        let losses = handle.losses.get_or_init(|| Arc::new(LossCounters::open(&state_dir)));
        while let Some(consensus) = stop.run_until_cancelled(self.join(&handle)).await {
            let agent = Agent::with(AgentParts {
                environment: Arc::new(environment::Sidecar(handle.relay.clone())),
                clock: Arc::new(SystemClock),
                consensus: consensus.clone(),
                driver: registry::store(
                    &handle.relay.config(),
                    handle.relay.directory(),
                    Some(self.program.clone()),
                ),
                search_path: self.search_path.clone(),
                losses: losses.clone(),
                metrics: self.agent_metrics.clone(),
            });
            // Stays in place after a failure, so that the last known state can be read until the next agent starts.
            handle.set_joined(agent.clone());
            let agent_stop = stop.child_token();
            tokio::join!(agent.run(agent_stop.clone()), cancel_on_failure(&*consensus, &agent_stop));
            consensus.stop().await;
            stop.run_until_cancelled(self.stay_out()).await;
        }
    }

    /// Tries to join until it succeeds.
    async fn join(&self, handle: &SidecarHandle) -> Arc<dyn Consensus<State>> {
        loop {
            match self.start(handle).await {
                Ok(consensus) => return consensus,
                Err(error) => {
                    tracing::error!(
                        error,
                        "this sidecar can't join the mesh and tries again; links are not affected"
                    );
                    handle.set_join_error(error);
                }
            }
            self.stay_out().await;
        }
    }

    /// Waits until the next attempt to join is due.
    async fn stay_out(&self) {
        let due = tokio::time::Instant::now() + JOIN_PERIOD;
        if let MeshBackend::Raft(_, listener) = &self.backend
            && let Ok(Err(error)) = tokio::time::timeout_at(due, turn_away(listener)).await
        {
            tracing::debug!(%error, "cannot accept connections of the mesh");
        }
        tokio::time::sleep_until(due).await;
    }

    async fn start(&self, handle: &SidecarHandle) -> Result<Arc<dyn Consensus<State>>, String> {
        let config = handle.relay.config();
        let node = config.node.id.clone();
        let metrics = self.metrics.clone();
        let runtime = Handle::current();
        match &self.backend {
            MeshBackend::Raft(mesh, listener) => {
                let listener = listener.try_clone().map_err(|error: io::Error| error.to_string())?;
                let folder = config.state.dir.join(FOLDER);
                let options = raft::RaftOptions { node, mesh: mesh.clone(), listener, folder, metrics };
                raft::start(options, &runtime).await.map_err(|error| error.to_string())
            }
            MeshBackend::Etcd(etcd) => {
                let folder = config.state.dir.clone();
                let options = etcd::EtcdOptions { node, etcd: etcd.clone(), folder, metrics };
                etcd::start(options, &runtime).map_err(|error| error.to_string())
            }
        }
    }
}

/// Closes each connection at once. Left in the kernel's queue, it would keep another member waiting for an answer.
async fn turn_away(listener: &TcpListener) -> io::Result<Infallible> {
    let acceptor = Acceptor::new(listener.try_clone()?)?;
    loop {
        acceptor.accept().await?;
    }
}

/// Waits until no other process of this node takes part in the mesh, so that no step runs twice at the same time.
async fn lock_node(state_dir: &Path) -> File {
    let log_throttle = LogThrottle::default();
    loop {
        let file = state_dir.join(LOCK_FILE);
        let locked = File::options().create(true).append(true).open(&file).and_then(|lock| {
            flock(&lock, FlockOperation::NonBlockingLockExclusive)?;
            Ok(lock)
        });
        match locked {
            Ok(lock) => return lock,
            Err(error) if log_throttle.allow("lock", Instant::now()).is_some() => {
                let file = file.display();
                tracing::info!(%error, %file, "waiting for the lock of another sidecar process before joining the mesh");
            }
            Err(_) => {}
        }
        tokio::time::sleep(LOCK_PERIOD).await;
    }
}

/// Stops the agent once this sidecar has failed in the mesh. With an etcd, it returns by itself.
async fn cancel_on_failure(consensus: &dyn Consensus<State>, agent_stop: &CancellationToken) {
    let mut status = consensus.status();
    let failed = status.wait_for(|status| status.failed.is_some() && status.backend != etcd::BACKEND);
    if let Some(Ok(_)) = agent_stop.run_until_cancelled(failed).await {
        agent_stop.cancel();
    }
}
