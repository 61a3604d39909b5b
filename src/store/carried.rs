//! The interface between a planned switchover and the client connections that are carried to the new master.
//!
//! A server family implements [`SwitchoverNotices`], and the relay implements [`CarriedClients`]. `docs/switchover.md` shows the
//! order of the steps.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use segue_core::{PeerName, Release};

use crate::{directory::NodeDirectory, driver::DriverError};

/// Listens for switchover notifications, regardless of which process runs the switchover.
#[async_trait]
pub trait SwitchoverNotices: Send + Sync {
    /// Waits for the master's next switchover and runs its steps on `clients` to move them to the new master. If their commands
    /// are still being held on return, the outcome of the switchover is unknown.
    ///
    /// # Errors
    /// A server is unreachable, or doesn't allow the sidecar to listen for notifications ([`DriverError::Failed`]).
    async fn follow(
        &self,
        directory: &NodeDirectory,
        master: &PeerName,
        clients: &dyn CarriedClients,
    ) -> Result<(), DriverError>;
}

/// The client connections that one sidecar carries across a switchover.
///
/// The steps have no fixed deadline. Each one continues as long as connections keep completing it, and fails once progress has
/// stalled for a while.
#[async_trait]
pub trait CarriedClients: Send + Sync {
    fn count(&self) -> usize;

    /// Returns the scripts that clients expect the master to have.
    async fn scripts(&self) -> Scripts;

    /// Returns the script bodies first seen since the last call to [`Self::scripts`].
    fn new_scripts(&self) -> Vec<Bytes>;

    /// Verifies that every connection can be moved to a new master, by waiting until each has been in a movable state at least
    /// once. Clients continue to be served.
    async fn settle(&self) -> Result<(), NotReady>;

    /// Opens a standby connection to the successor for each client, and restores its login and settings there.
    async fn connect(&self, successor: &Master) -> Result<(), NotReady>;

    fn has_subscribers(&self) -> bool;

    /// Restores subscriptions on the future master for the subscribers that have received no message since [`Self::connect`], so
    /// that they need no work during the write pause. That server must already have replicated everything that was published
    /// before `connect` returned.
    async fn subscribe_quiet(&self, successor: &Master) -> Result<(), NotReady>;

    /// Starts holding new commands, and waits until all earlier ones have been answered.
    async fn hold(&self, stall_time_max: Duration) -> Result<(), NotReady>;

    /// Moves the subscribers that [`Self::subscribe_quiet`] didn't cover: receives their last messages from the old master, and
    /// restores their subscriptions on the new one. Neither server may publish anything during this step.
    async fn subscribe(&self, successor: &Master) -> Result<(), NotReady>;

    /// Reissues the clients' pending blocking commands on the new master.
    async fn move_blocked(&self, to: &Master);

    /// Resumes all clients on the given master, and returns once no client is being held any more.
    async fn resume(&self, on: &Master);
}

/// A node whose server is the master or is about to become it.
#[derive(Clone, Debug)]
pub struct Master {
    pub node: PeerName,
    pub release: Option<Release>,
}

#[derive(Debug, Default)]
pub struct Scripts {
    pub bodies: Vec<Bytes>,
    /// The digests that clients have used to call scripts. The matching bodies may or may not be in `bodies`.
    pub digests: Vec<Bytes>,
}

/// The error returned when some connections have not completed a switchover step.
#[derive(Debug, thiserror::Error)]
#[error("the connection from {client} is not ready{}, because {why}", others(*count))]
pub struct NotReady {
    pub count: usize,
    /// The address of the first connection that isn't ready. `why` gives its reason.
    pub client: std::net::SocketAddr,
    pub why: String,
}

fn others(count: usize) -> String {
    match count {
        0 | 1 => String::new(),
        _ => format!(" (the first of {count})"),
    }
}

/// How a switchover affected clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClientImpact {
    /// The longest time that any client may have been held or left without a master.
    pub longest_wait: Duration,
    /// Approximate number of directly connected clients that had to reconnect.
    pub disconnected: usize,
}

impl ClientImpact {
    /// Returns a message for the operator if any clients were disconnected.
    #[must_use]
    pub fn disconnections(&self) -> Option<String> {
        match self.disconnected {
            0 => None,
            1 => Some("1 direct client was disconnected".to_owned()),
            count => Some(format!("about {count} direct clients were disconnected")),
        }
    }
}
