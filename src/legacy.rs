//! Deprecated aliases, kept for compatibility with earlier releases of the Rust API.

use std::{ffi::OsString, net::TcpListener, path::PathBuf, sync::Arc};

use segue_config::Config;
use segue_core::Protocol;
use segue_family_redis::RedisDriver;
use segue_store::{
    directory::{DriverOptions, NodeDirectory},
    driver::{Driver, Probe},
    no_driver::NoDriver,
};

use crate::{
    registry,
    sidecar::{Notifier, Program, SetLogLevel, SidecarOptions},
};

/// The protocol, probe and driver for one kind of server, in the form that [`SidecarOptions`] expects.
pub struct StoreFamily {
    pub protocol: Arc<dyn Protocol>,
    pub probe: Option<Arc<dyn Probe>>,
    pub driver: fn(DriverOptions) -> Arc<dyn Driver>,
}

/// Looks up a server family by protocol name.
pub fn family(protocol: &str) -> Option<StoreFamily> {
    let family = registry::find(protocol)?;
    let driver = if registry::is_described(protocol) { |_| Arc::new(NoDriver) as _ } else { redis_driver };
    Some(StoreFamily { protocol: family.protocol(), probe: family.probe(), driver })
}

fn redis_driver(options: DriverOptions) -> Arc<dyn Driver> {
    Arc::new(RedisDriver::new(options))
}

/// Returns the driver for the local server, or `None` on a witness. See [`DriverOptions`] for `program`.
pub fn driver(
    config: &Config,
    directory: Arc<NodeDirectory>,
    program: Option<PathBuf>,
) -> Option<Arc<dyn Driver>> {
    Some(Arc::new(registry::store(config, directory, program)?))
}

/// Compatibility form of [`SidecarOptions`], which takes a protocol instead of a server family.
pub struct Start {
    pub config: Config,
    pub config_file: PathBuf,
    pub protocol: Arc<dyn Protocol>,
    pub takeover: bool,
    pub passed: Vec<TcpListener>,
    pub notifier: Notifier,
    pub program: Program,
    pub search_path: Option<OsString>,
    pub set_log_level: SetLogLevel,
}

impl From<Start> for SidecarOptions {
    fn from(start: Start) -> Self {
        let Start {
            config,
            config_file,
            protocol,
            takeover,
            passed,
            notifier,
            program,
            search_path,
            set_log_level,
        } = start;
        let probe = family(protocol.name()).and_then(|family| family.probe);
        let family = StoreFamily { protocol, probe, driver: redis_driver };
        Self { config, config_file, family, takeover, passed, notifier, program, search_path, set_log_level }
    }
}

pub mod admin {
    pub use segue_agent::metrics::UpgradeMetrics;

    pub use crate::admin::{AdminBackend as Sidecar, UpgradeUnavailable as NoDesk};
}

pub mod cli_upgrade {
    #[deprecated = "use `ActionArgs`"]
    pub type ActArgs = crate::cli::upgrade::ActionArgs;
    #[deprecated = "use `RequestArgs`"]
    pub type WishArgs = crate::cli::upgrade::RequestArgs;
}

pub mod cluster {
    pub use segue_consensus::{Consensus as Agreement, ProposeError as NotAgreed, StateMachine as Machine};
    #[deprecated = "use `MemberStatus`"]
    pub type MemberStanding = segue_consensus::MemberStatus;
    #[deprecated = "use `ConsensusStatus`"]
    pub type Standing = segue_consensus::ConsensusStatus;
    #[deprecated = "use `RawReport`"]
    pub type Word = segue_consensus::RawReport;

    pub mod etcd {
        pub use crate::consensus::etcd::{REPORT_BYTES_MAX as WORD_BYTES_MAX, *};
        #[deprecated = "use `EtcdOptions`"]
        pub type Settings = EtcdOptions;
        #[deprecated = "a proposal is now retried until its deadline"]
        pub const PROPOSAL_TRIES_MAX: u32 = 100;
    }

    pub mod raft {
        pub use crate::consensus::{
            metrics,
            raft::{LogStorageError as StoreError, REPORT_BYTES_MAX as WORD_BYTES_MAX, *},
        };
        #[deprecated = "use `RaftOptions`"]
        pub type Settings = RaftOptions;
    }
}

pub mod hands {
    pub use segue_agent::Metrics;
    #[deprecated = "use `Agent`"]
    pub type Hands = segue_agent::Agent;
    #[deprecated = "use `AgentOptions`"]
    pub type Settings = segue_agent::legacy::AgentOptions;

    pub mod hooks {
        pub use crate::process::*;
        #[deprecated = "use `CommandResult`"]
        pub type Ran = CommandResult;
    }

    pub mod losses {
        pub use crate::agent::loss_counter::*;
        #[deprecated = "use `LossCounter`"]
        pub type Losses = LossCounter;
    }
}

pub mod losses {
    pub use segue_relay::{COUNTS_MAX, LossReport, OTHER, WHAT_BYTES_MAX};
}

pub mod peers {
    #[deprecated = "use `ResolvedRelease`"]
    pub type Known = segue_store::directory::ResolvedRelease;
    #[deprecated = "use `NodeDirectory`"]
    pub type Peers = segue_store::directory::NodeDirectory;
}

pub mod seldom {
    pub use crate::log_throttle::*;
    #[deprecated = "use `LogThrottle`"]
    pub type Seldom = LogThrottle;
}

pub mod streams {
    pub use crate::relay::stream_state::*;
    #[deprecated = "use `StreamStates`"]
    pub type Streams = StreamStates;
}

pub mod status {
    pub use crate::api::{ReleaseSource as Learned, *};
    #[deprecated = "use `PinStatus`"]
    pub type SpokenStatus = PinStatus;
    #[deprecated = "use `TranslationAuditEntry`"]
    pub type TranslationChanged = TranslationAuditEntry;

    pub mod upgrade {
        pub use crate::api::upgrade::*;
        #[deprecated = "use `MeshMemberStatus`"]
        pub type MeshMember = MeshMemberStatus;
        #[deprecated = "use `NodeProgressStatus`"]
        pub type NodePart = NodeProgressStatus;
        #[deprecated = "use `PastTransactionStatus`"]
        pub type TransactionEnded = PastTransactionStatus;
    }
}

pub mod desk {
    pub use segue_agent::control::UpgradeControl as UpgradeDesk;
}
