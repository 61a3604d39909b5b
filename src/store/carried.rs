//! The interface between a planned switchover and the connections that links carry to the master.
//!
//! A family implements [`SwitchoverNotices`], and the relay [`CarriedClients`]. `docs/switchover.md` shows the order of the steps.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use segue_core::{PeerName, Release};

use crate::{directory::NodeDirectory, driver::DriverError};

/// Receives the notices of switchovers, whichever process runs them.
#[async_trait]
pub trait SwitchoverNotices: Send + Sync {
    /// Waits for the next switchover of a master, and takes these clients through it. Clients that are still held afterwards have
    /// not learned its outcome.
    ///
    /// # Errors
    /// A server can't be reached, or, with [`DriverError::Failed`], doesn't let the sidecar listen.
    async fn follow(
        &self,
        directory: &NodeDirectory,
        master: &PeerName,
        clients: &dyn CarriedClients,
    ) -> Result<(), DriverError>;
}

/// The carried connections of one sidecar.
///
/// No step has a deadline. Each lasts for as long as connections keep completing it, and fails once none has for a while.
#[async_trait]
pub trait CarriedClients: Send + Sync {
    fn count(&self) -> usize;

    /// Returns the scripts that clients expect the master to have.
    async fn scripts(&self) -> Scripts;

    /// Returns the bodies that have appeared since the last call of [`Self::scripts`].
    fn new_scripts(&self) -> Vec<Bytes>;

    /// Lets each connection reach a safe point once, which shows that it can. Clients are served meanwhile.
    async fn settle(&self) -> Result<(), NotReady>;

    /// Opens a standby connection to the successor for each client, and restores its login and settings there.
    async fn connect(&self, successor: &Master) -> Result<(), NotReady>;

    fn has_subscribers(&self) -> bool;

    /// Subscribes the standbys of the subscribers that have had no message since [`Self::connect`], so that they need nothing
    /// while writes are paused. The successor must have replicated everything that was published before that step ended.
    async fn subscribe_quiet(&self, successor: &Master) -> Result<(), NotReady>;

    /// Holds new commands back, and waits until the earlier ones are answered.
    async fn hold(&self, stall_time_max: Duration) -> Result<(), NotReady>;

    /// Collects the other subscribers' last messages from the old master, and subscribes their standbys. Neither server may
    /// publish anything meanwhile.
    async fn subscribe(&self, successor: &Master) -> Result<(), NotReady>;

    /// Repeats the blocking commands on the new master.
    async fn move_blocked(&self, to: &Master);

    /// Lets all clients continue on this master, and returns once none of them is waiting.
    async fn resume(&self, on: &Master);
}

/// A node whose server is master, or is about to be.
#[derive(Clone, Debug)]
pub struct Master {
    pub node: PeerName,
    pub release: Option<Release>,
}

#[derive(Debug, Default)]
pub struct Scripts {
    pub bodies: Vec<Bytes>,
    /// Digests by which clients have called scripts. Their bodies may be among the others.
    pub digests: Vec<Bytes>,
}

/// Connections have not completed a step.
#[derive(Debug, thiserror::Error)]
#[error("the connection from {client} is not ready{}, because {why}", others(*count))]
pub struct NotReady {
    pub count: usize,
    /// The address and the obstacle of one of them.
    pub client: std::net::SocketAddr,
    pub why: String,
}

fn others(count: usize) -> String {
    match count {
        0 | 1 => String::new(),
        _ => format!(" (the first of {count})"),
    }
}

/// What a switchover has meant for clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClientImpact {
    /// The longest time for which a client may have waited, or have been without a master.
    pub longest_wait: Duration,
    /// Approximate number of clients that were connected directly, and had to reconnect.
    pub disconnected: usize,
}

impl ClientImpact {
    /// Returns a line for the operator if clients were disconnected.
    #[must_use]
    pub fn disconnections(&self) -> Option<String> {
        match self.disconnected {
            0 => None,
            1 => Some("1 direct client was disconnected".to_owned()),
            count => Some(format!("about {count} direct clients were disconnected")),
        }
    }
}
