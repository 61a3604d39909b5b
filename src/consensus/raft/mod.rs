//! Agreement by a raft group of the sidecars, the mesh.
//!
//! | module | content |
//! |---|---|
//! | here | [`start`], and the implementation of [`Consensus`] |
//! | `member`, `lifecycle` | the data that a member's tasks share, and their start and end |
//! | `roster` | the members and voters in the config, and the time limits |
//! | `membership` | forms the mesh, and changes its members |
//! | `incomplete` | elections after the loss of a disk |
//! | `propose`, `leader_transfer` | proposals, and the transfer of the leadership |
//! | `heartbeat`, `liveness`, `status` | heartbeats and status reports, and the mesh as this node sees it |
//! | `log_storage`, `state_machine` | the log on disk, and the agreed state |
//! | `messages`, `client`, `network`, `server` | requests between members |
//! | `types` | raft's types |
//! | `library_log` | warnings of the raft library in Segue's log |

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

/// Directory of the log, in `state.dir`.
const FOLDER: &str = "mesh";

/// Everything that a member needs to start.
pub struct RaftOptions {
    pub node: PeerName,
    pub mesh: Mesh,
    /// Socket that listens on [`Mesh::listen`].
    pub listener: TcpListener,
    /// Directory of the log, created if it does not exist. Only one process can use it at a time.
    pub folder: PathBuf,
    pub metrics: Metrics,
}

impl RaftOptions {
    /// Returns the options from a config, or `None` if it has no mesh.
    #[must_use]
    pub fn of(config: &Config, listener: TcpListener, metrics: Metrics) -> Option<Self> {
        let (node, folder) = (config.node.id.clone(), config.state.dir.join(FOLDER));
        Some(Self { node, mesh: config.mesh.clone()?, listener, folder, metrics })
    }
}

/// The reason why a member can't start.
#[derive(Debug, thiserror::Error)]
pub enum MeshError {
    #[error("cannot join the mesh: {0}")]
    Start(String),
    #[error("cannot join the mesh: {0}")]
    Storage(#[from] LogStorageError),
}

/// Joins the mesh, with tasks on this runtime. Waits if a previous process still uses the directory.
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
    /// Runs a task on the mesh's runtime, because the connections belong to it. The task continues if the caller stops
    /// waiting.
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
