//! Deprecated aliases, kept for compatibility with earlier releases of the Rust API.

#![allow(non_snake_case, reason = "the names are those of a release")]

use std::{io, sync::Arc};

use bytes::Bytes;
use segue_core::{PeerName, Release, StreamKey};
use segue_store::directory::NodeDirectory;

pub use crate::status::loss_report::{COUNTS_MAX, LossReport, OTHER, WHAT_BYTES_MAX};
use crate::{
    Relay, RelayContext, ReloadError, ReplicationLink, ReplicationStatus,
    transfer::stream_state::StreamStates,
};

#[deprecated = "use `ReplicationStatus`"]
pub type Glance = ReplicationStatus;
#[deprecated = "use `ReplicationLink`"]
pub type Replication = ReplicationLink;
#[deprecated = "use `RelayContext`"]
pub type Shared = RelayContext;

#[doc(hidden)]
impl Relay {
    #[deprecated = "use `context`"]
    pub fn shared(&self) -> Arc<RelayContext> {
        self.context()
    }
}

#[doc(hidden)]
impl RelayContext {
    #[deprecated = "use `replication_status`"]
    pub fn glance(&self) -> ReplicationStatus {
        self.replication_status()
    }

    #[deprecated = "use `pin_release`"]
    pub fn speak(self: &Arc<Self>, release: Option<Release>, who: &str) {
        self.pin_release(release, who);
    }

    #[deprecated = "use `unpin`"]
    pub fn let_go(self: &Arc<Self>, who: &str) {
        self.unpin(who);
    }

    #[deprecated = "use `reconnect_replica`"]
    pub fn turn(self: &Arc<Self>, replica: Option<PeerName>) {
        self.reconnect_replica(replica);
    }

    #[deprecated = "use `directory`"]
    pub fn peers(&self) -> Arc<NodeDirectory> {
        self.directory()
    }
}

#[doc(hidden)]
impl ReloadError {
    #[deprecated = "use `NeedsRestart`"]
    pub const fn Fixed(keys: Vec<&'static str>) -> Self {
        Self::NeedsRestart(keys)
    }
}

#[doc(hidden)]
impl LossReport {
    #[deprecated = "use `data_totals`"]
    pub fn data_total(&self) -> u64 {
        self.data_totals().all
    }
}

#[doc(hidden)]
impl StreamStates {
    #[deprecated = "use `load`"]
    pub fn recall(&self, key: &StreamKey) -> Option<Bytes> {
        self.load(key)
    }

    #[deprecated = "use `delete`"]
    pub fn forget(&self, key: &StreamKey) -> io::Result<()> {
        self.delete(key)
    }
}
