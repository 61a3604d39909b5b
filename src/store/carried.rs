//! What a switchover asks of the connections that links carry to the master.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use segue_core::{PeerName, Release};

/// Time limit for each step of the connections. A switchover waits a little longer for each sidecar.
pub const STEP_TIME_MAX: Duration = Duration::from_millis(400);

/// A node whose server is master, or is about to be.
#[derive(Clone, Debug)]
pub struct Master {
    pub node: PeerName,
    pub release: Option<Release>,
}

/// The carried connections of one sidecar.
#[async_trait]
pub trait CarriedClients: Send + Sync {
    /// Returns the scripts that clients expect the master to have.
    fn scripts(&self) -> Vec<Bytes>;

    /// Holds new commands back, and waits until the earlier ones are answered.
    async fn hold(&self);

    /// Moves the clients that must reach the new master before any write: subscribers and blocked ones.
    async fn move_listeners(&self, to: &Master);

    /// Lets all clients continue on this master.
    async fn resume(&self, on: &Master);
}
