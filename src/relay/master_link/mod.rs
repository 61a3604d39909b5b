//! Links with `to = "master"`, which route clients to whichever node is currently master.
//!
//! | module | content |
//! |---|---|
//! | this one | the steps of a switchover, issued as orders to the carried connections |
//! | `watch` | listens for switchovers, and detects any other change of master |
//! | `roster` | delivers the orders, and waits for the connections to complete them |
//! | `connection` | a client connection that is carried from master to master |
//! | `exchange` | moves a connection's bytes |
//! | `moving`, `standby` | how a connection handles each order; its connection to the successor |
//! | `head_start` | moves a quiet subscriber without any work during the pause |
//! | `memory`, `cursors`, `scripts`, `script_file` | state that clients have created on the master |

pub mod connection;
mod cursors;
mod exchange;
mod head_start;
mod memory;
mod moving;
mod roster;
mod script_file;
mod scripts;
mod standby;
mod watch;

use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use segue_core::PeerName;
use segue_store::carried::{CarriedClients, Master, NotReady, Scripts};
use tokio::sync::{Mutex, Semaphore};

use super::{context::RelayContext, link::Link};
use memory::SharedMemory;
use roster::{Audience, Phase, Roster};
pub use watch::watch;

/// Timeout for a switchover step that makes no progress while clients are still being served.
const STALL_TIME_MAX: Duration = Duration::from_secs(1);
/// Timeout for a switchover step that makes no progress while client commands are being held.
const HELD_STALL_TIME_MAX: Duration = Duration::from_millis(400);
/// Maximum number of standby connections being opened concurrently, because TLS handshakes take CPU time away from active
/// clients.
const HANDSHAKES_MAX: usize = 8;

/// Shared state of all client connections that are carried across switchovers.
pub struct Carried {
    roster: Roster,
    memory: Arc<SharedMemory>,
    /// Number of connections in the roster that are the sidecars' own probes.
    probes: AtomicUsize,
    handshakes: Semaphore,
    state_dir: PathBuf,
    /// True after a switchover until the idle connections have also moved to the new master.
    has_stragglers: AtomicBool,
    /// Lock held while the remaining idle connections are moved to the new master, so that the next switchover starts with all
    /// connections on one server.
    gathering: Mutex<()>,
}

impl Carried {
    pub fn new(state_dir: PathBuf) -> Self {
        Self {
            roster: Roster::default(),
            memory: Arc::default(),
            probes: AtomicUsize::new(0),
            handshakes: Semaphore::new(HANDSHAKES_MAX),
            state_dir,
            has_stragglers: AtomicBool::new(false),
            gathering: Mutex::default(),
        }
    }

    /// Saves the clients' scripts to the state directory if they have changed.
    pub async fn save_scripts(&self) {
        let is_saved = self.memory.scripts.lock().unsaved() == scripts::Unsaved::Nothing;
        if !is_saved {
            script_file::synchronize(&self.memory, &self.state_dir).await;
        }
    }

    /// Before the sidecar exits, holds new commands and waits for outstanding replies, so that no client is left unsure whether a
    /// command ran.
    pub async fn settle_for_exit(&self) {
        let _closed_regardless =
            self.roster.direct(Phase::Hold, None, Audience::Only(|_| false), HELD_STALL_TIME_MAX).await;
    }

    /// Wakes the connections that stayed idle through the last switchover, and waits until they have moved to the new master.
    async fn gather(&self) {
        let _gathering = self.gathering.lock().await;
        let order = self.roster.order();
        if self.has_stragglers.load(Relaxed) && order.phase == Phase::Serve {
            let _closed_as_strays = self
                .roster
                .direct(Phase::Serve, order.master.as_ref(), Audience::Everybody, STALL_TIME_MAX)
                .await;
        }
        self.has_stragglers.store(false, Relaxed);
    }

    /// Returns whether a switchover is still in progress. Until it finishes, connections to the old master can still be moved and
    /// need not be closed.
    fn is_moving(&self) -> bool {
        self.roster.order().phase.holds_commands() || self.has_stragglers.load(Relaxed)
    }
}

#[async_trait]
impl CarriedClients for Carried {
    fn count(&self) -> usize {
        self.roster.len().saturating_sub(self.probes.load(Relaxed))
    }

    async fn scripts(&self) -> Scripts {
        script_file::synchronize(&self.memory, &self.state_dir).await;
        self.memory.scripts.lock().take()
    }

    fn new_scripts(&self) -> Vec<Bytes> {
        self.memory.scripts.lock().untaken()
    }

    async fn settle(&self) -> Result<(), NotReady> {
        self.gather().await;
        self.roster.direct(Phase::Settle, None, Audience::Everybody, STALL_TIME_MAX).await
    }

    async fn connect(&self, successor: &Master) -> Result<(), NotReady> {
        self.roster.direct(Phase::Connect, Some(successor), Audience::Everybody, STALL_TIME_MAX).await
    }

    fn has_subscribers(&self) -> bool {
        self.roster.has_any(|status| status.is_subscriber)
    }

    async fn subscribe_quiet(&self, successor: &Master) -> Result<(), NotReady> {
        self.roster.direct(Phase::SubscribeQuiet, Some(successor), Audience::Everybody, STALL_TIME_MAX).await
    }

    async fn hold(&self, stall_time_max: Duration) -> Result<(), NotReady> {
        self.gather().await;
        self.roster.direct(Phase::Hold, None, Audience::Only(|_| false), stall_time_max).await
    }

    async fn subscribe(&self, successor: &Master) -> Result<(), NotReady> {
        let subscribers = Audience::Only(|status| status.is_subscriber);
        self.roster.direct(Phase::Subscribe, Some(successor), subscribers, HELD_STALL_TIME_MAX).await
    }

    async fn move_blocked(&self, to: &Master) {
        let blocked = Audience::Only(|status| status.is_blocked);
        let _moved_later =
            self.roster.direct(Phase::MoveBlocked, Some(to), blocked, HELD_STALL_TIME_MAX).await;
    }

    async fn resume(&self, on: &Master) {
        self.has_stragglers.store(true, Relaxed);
        let waiting = Audience::Only(|status| status.is_waiting || status.is_blocked);
        let _moved_later = self.roster.direct(Phase::Serve, Some(on), waiting, HELD_STALL_TIME_MAX).await;
    }
}

/// Closes a client's link that can't be moved to the new master. Both the connection's own task and the task that monitors the
/// master may call this, but the close is counted only once.
fn close(context: &RelayContext, link: &Link, why: &str) {
    {
        let _exclusive = link.info();
        if link.end.is_cancelled() {
            return;
        }
        link.end.cancel();
    }
    context.metrics.master_link_moves.with_label_values(&["closed"]).inc();
    if let Some(unsaid) = context.log_allowed(&format!("closed {why}")) {
        tracing::warn!(link = link.id, client = %link.dialer_address(), why, unsaid, "a client's connection is closed instead of carried");
    }
}

/// Returns the node whose server a link is connected to.
fn node_of(context: &RelayContext, link: &Link) -> PeerName {
    link.info().listener.name.as_ref().unwrap_or(context.directory.own_name()).clone()
}
