//! Links with `to = "master"`, which lead clients to whichever node is master.
//!
//! | module | holds |
//! |---|---|
//! | this one | the steps of a switchover, as orders to the carried connections |
//! | `watch` | listens for switchovers, and notices any other change of master |
//! | `roster` | delivers the orders, and waits for the connections |
//! | `connection` | one carried connection, from master to master |
//! | `exchange` | moves its bytes |
//! | `moving`, `standby` | what it does for each order; its connection to the successor |
//! | `head_start` | lets a quiet subscriber sleep through the pause |
//! | `memory`, `cursors`, `scripts`, `script_file` | what clients have created on the master |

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
        atomic::{AtomicBool, Ordering::Relaxed},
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

/// Time without progress after which a step gives up, where clients are being served meanwhile.
const STALL_TIME_MAX: Duration = Duration::from_secs(1);
/// The same where they are waiting.
const HELD_STALL_TIME_MAX: Duration = Duration::from_millis(400);
/// Number of standbys that are opened at once. TLS handshakes take the processor from the clients that are being served.
const HANDSHAKES_MAX: usize = 8;

/// The carried connections.
pub struct Carried {
    roster: Roster,
    memory: Arc<SharedMemory>,
    handshakes: Semaphore,
    state_dir: PathBuf,
    /// True from the end of a switchover until the idle connections have followed it.
    has_stragglers: AtomicBool,
    /// Held while they are woken, so that the next switchover starts with all of them on one server.
    gathering: Mutex<()>,
}

impl Carried {
    pub fn new(state_dir: PathBuf) -> Self {
        Self {
            roster: Roster::default(),
            memory: Arc::default(),
            handshakes: Semaphore::new(HANDSHAKES_MAX),
            state_dir,
            has_stragglers: AtomicBool::new(false),
            gathering: Mutex::default(),
        }
    }

    /// Writes the scripts that are new to the state directory.
    pub async fn save_scripts(&self) {
        let is_saved = self.memory.scripts.lock().unsaved() == scripts::Unsaved::Nothing;
        if !is_saved {
            script_file::synchronize(&self.memory, &self.state_dir).await;
        }
    }

    /// Waits for the outstanding replies, so that no client is left wondering whether a command has run.
    pub async fn settle_for_exit(&self) {
        let _closed_regardless =
            self.roster.direct(Phase::Hold, None, Audience::Only(|_| false), HELD_STALL_TIME_MAX).await;
    }

    /// Wakes the connections that have slept through the last switchover, and waits until they have followed it.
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

    /// Returns whether connections may lead to a server that is not master, and still be carried.
    fn is_moving(&self) -> bool {
        self.roster.order().phase.holds_commands() || self.has_stragglers.load(Relaxed)
    }
}

#[async_trait]
impl CarriedClients for Carried {
    fn count(&self) -> usize {
        self.roster.len()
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

/// Ends a link that can't be carried. Its connection and the watcher may both get here, and it is counted once.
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

/// Returns the node whose server a link leads to.
fn node_of(context: &RelayContext, link: &Link) -> PeerName {
    link.info().listener.name.as_ref().unwrap_or(context.directory.own_name()).clone()
}
