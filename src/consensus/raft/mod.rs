//! Consensus through the mesh, a Raft group formed by the sidecars.
//!
//! | module | content |
//! |---|---|
//! | here | [`start`], and the implementation of [`Consensus`] |
//! | `member`, `lifecycle` | the state shared by a member's tasks, and their startup and shutdown |
//! | `roster` | the configured members, voters and timeouts |
//! | `membership` | bootstraps the mesh and changes its membership |
//! | `incomplete` | elections after the loss of a disk |
//! | `propose`, `leader_transfer` | proposals and leadership transfer |
//! | `heartbeat`, `liveness`, `status` | heartbeats, status reports, and this node's view of the mesh |
//! | `log_storage`, `state_machine` | the log on disk, and the agreed state |
//! | `messages`, `client`, `network`, `server` | requests between members |
//! | `types` | type configuration for the Raft library |
//! | `library_log` | forwards the Raft library's warnings to Segue's log |

mod client;
mod heartbeat;
mod incomplete;
mod leader_transfer;
mod library_log;
mod lifecycle;
mod liveness;
mod log_storage;
mod member;
mod membership;
mod messages;
mod network;
mod propose;
mod roster;
mod server;
mod state_machine;
mod status;
mod types;

use std::{net::TcpListener, path::PathBuf, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use segue_config::{Config, Mesh};
use segue_core::PeerName;
use tokio::{runtime::Handle, sync::watch};

pub use super::metrics::Metrics;
use super::{Consensus, ConsensusStatus, ProposeError, RawReport, StateMachine};
pub use library_log::LibraryLog;
pub use log_storage::LogStorageError;
use member::Member;
pub use messages::{BODY_BYTES_MAX, ENTRY_BYTES_MAX, REPORT_BYTES_MAX};
pub use roster::VOTERS_MAX;

/// Subdirectory of `state.dir` that holds the Raft log.
const DIRECTORY: &str = "mesh";

/// Options for starting a mesh member.
pub struct RaftOptions {
    pub node: PeerName,
    pub mesh: Mesh,
    /// Socket that listens on [`Mesh::listen`].
    pub listener: TcpListener,
    /// Directory for the Raft log, created if it does not exist. Only one process can use it at a time.
    pub folder: PathBuf,
    pub metrics: Metrics,
}

impl RaftOptions {
    /// Builds the options from a config, or returns `None` if the config has no mesh.
    #[must_use]
    pub fn of(config: &Config, listener: TcpListener, metrics: Metrics) -> Option<Self> {
        let node = config.node.id.clone();
        let folder = config.state.dir.join(DIRECTORY);
        Some(Self { node, mesh: config.mesh.clone()?, listener, folder, metrics })
    }
}

/// Why a mesh member failed to start.
#[derive(Debug, thiserror::Error)]
pub enum MeshError {
    #[error("cannot join the mesh: {0}")]
    Start(String),
    #[error("cannot join the mesh: {0}")]
    Storage(#[from] LogStorageError),
}

/// Joins the mesh, spawning its tasks on `runtime`. Waits if a previous process is still using the directory.
///
/// # Errors
/// The directory can't be used, or belongs to another node.
pub async fn start<M: StateMachine>(
    options: RaftOptions,
    runtime: &Handle,
) -> Result<Arc<dyn Consensus<M>>, MeshError> {
    let result = runtime.spawn(Member::start::<M>(options)).await;
    let (member, state) = result.map_err(|error| MeshError::Start(error.to_string()))??;
    Ok(Arc::new(RaftConsensus { member, state, runtime: runtime.clone() }))
}

struct RaftConsensus<M> {
    member: Arc<Member>,
    state: watch::Receiver<Arc<M>>,
    runtime: Handle,
}

impl<M> RaftConsensus<M> {
    /// Runs a task on the mesh's runtime, which owns the connections. The task keeps running if the caller drops the future.
    async fn run_on_mesh<T: Send + 'static>(
        &self,
        task: impl Future<Output = Result<T, ProposeError>> + Send + 'static,
    ) -> Result<T, ProposeError> {
        self.runtime.spawn(task).await.unwrap_or(Err(ProposeError::Stopped))
    }
}

#[async_trait]
impl<M: StateMachine> Consensus<M> for RaftConsensus<M> {
    async fn propose(&self, entry: M::Entry) -> Result<M::Response, ProposeError> {
        let unreadable = |error: serde_json::Error| ProposeError::Failed(error.to_string());
        let entry = serde_json::to_string(&entry).map_err(unreadable)?;
        let member = self.member.clone();
        let response = self.run_on_mesh(async move { member.propose(entry).await }).await?;
        serde_json::from_str(&response).map_err(unreadable)
    }

    fn state(&self) -> watch::Receiver<Arc<M>> {
        self.state.clone()
    }

    fn status(&self) -> watch::Receiver<Arc<ConsensusStatus>> {
        self.member.status.subscribe()
    }

    async fn transfer_leadership(&self) -> Result<(), ProposeError> {
        let member = self.member.clone();
        self.run_on_mesh(async move { member.transfer_leadership().await }).await
    }

    fn publish_report(&self, report: Bytes) {
        self.member.liveness.set_own_report(report);
    }

    fn publish_changed_report(&self, report: Bytes) {
        self.member.liveness.set_own_report(report);
        self.member.liveness.count_change();
    }

    fn reports(&self) -> Vec<RawReport> {
        self.member.liveness.reports()
    }

    async fn stop(&self) {
        let member = self.member.clone();
        let result = self.run_on_mesh(async move {
            member.stop().await;
            Ok(())
        });
        if result.await.is_err() {
            tracing::error!("the mesh failed");
        }
    }
}
