//! Joins the mesh, and runs the agent that executes this node's upgrade steps.

use std::{
    ffi::OsString,
    fs::File,
    io,
    net::TcpListener,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use rustix::fs::{FlockOperation, flock};
use segue_agent::{
    self as agent,
    environment::{Environment, clock::SystemClock, host::LocalHost, relay::Sidecar},
    reports::loss_counter::LossCounters,
};
use segue_base::{log_throttle::LogThrottle, net::Acceptor};
use segue_config::{Etcd, Mesh};
use segue_consensus::{Consensus, etcd, raft};
use segue_upgrade::state::State;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::handle::SidecarHandle;
use crate::registry;

/// The subdirectory of the state directory that holds the Raft log.
const DIRECTORY: &str = "mesh";
/// Lock file in the state directory. Only the process that holds the lock participates in the mesh.
const LOCK_FILE: &str = "member.lock";
const LOCK_PERIOD: Duration = Duration::from_millis(100);
/// Delay before trying to rejoin the mesh after a failed attempt or after dropping out.
const JOIN_PERIOD: Duration = Duration::from_secs(5);

/// The consensus backend that the mesh uses.
pub enum MeshBackend {
    Raft(Mesh, TcpListener),
    Etcd(Etcd),
}

pub struct MeshSupervisor {
    pub backend: MeshBackend,
    pub metrics: raft::Metrics,
    pub agent_metrics: agent::Metrics,
    pub search_path: Option<OsString>,
    /// The path of the running `segue` binary.
    pub program: PathBuf,
}

impl MeshSupervisor {
    /// Participates in the mesh until `stop` is cancelled, and rejoins after a failure such as a full disk.
    pub async fn run(self, handle: Arc<SidecarHandle>, stop: CancellationToken) {
        let state_dir = handle.relay.config().state.dir.clone();
        let Some(_lock) = stop.run_until_cancelled(lock_node(&state_dir)).await else { return };
        let losses = handle.losses.get_or_init(|| Arc::new(LossCounters::open(&state_dir)));
        while let Some(consensus) = stop.run_until_cancelled(self.join(&handle)).await {
            let environment = Environment {
                clock: Arc::new(SystemClock),
                consensus: consensus.clone(),
                driver: registry::store(
                    &handle.relay.config(),
                    handle.relay.directory(),
                    Some(self.program.clone()),
                ),
                relay: Arc::new(Sidecar(handle.relay.clone())),
                host: Arc::new(LocalHost { search_path: self.search_path.clone() }),
                additions: handle.additions.clone(),
            };
            let agent = agent::assemble(&environment, losses.clone(), self.agent_metrics.clone());
            // Stays in place after a failure, so that the last known state can be read until the next agent starts.
            handle.set_joined(agent.clone());
            let agent_stop = stop.child_token();
            let config = handle.relay.config();
            tokio::join!(
                agent.run(agent_stop.clone()),
                cancel_on_failure(&*consensus, &agent_stop),
                agent_stop.run_until_cancelled(super::restarts::mark(&*consensus, &config)),
            );
            consensus.stop().await;
            stop.run_until_cancelled(self.stay_out()).await;
        }
    }

    /// Joins the mesh, retrying until it succeeds.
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

    /// Waits until the next attempt to join is due, rejecting incoming mesh connections in the meantime.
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
                let folder = config.state.dir.join(DIRECTORY);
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

/// Accepts incoming connections and closes them immediately. If they stayed in the accept queue, the other members would be left
/// waiting for a reply.
async fn turn_away(listener: &TcpListener) -> io::Result<!> {
    let acceptor = Acceptor::new(listener.try_clone()?)?;
    loop {
        acceptor.accept().await?;
    }
}

/// Acquires the node's mesh lock, waiting for any other sidecar process to release it. This ensures that two processes never run
/// a step concurrently.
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

/// Stops the agent if this sidecar drops out of a Raft mesh. The etcd backend is exempt because it recovers on its own.
async fn cancel_on_failure(consensus: &dyn Consensus<State>, agent_stop: &CancellationToken) {
    let mut status = consensus.status();
    let failed = status.wait_for(|status| status.failed.is_some() && status.backend != etcd::BACKEND);
    if let Some(Ok(_)) = agent_stop.run_until_cancelled(failed).await {
        agent_stop.cancel();
    }
}
