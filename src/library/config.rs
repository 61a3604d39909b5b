//! The config file.

#[doc(hidden)]
#[allow(deprecated, reason = "released names")]
pub use segue_config::State;
pub use segue_config::{
    ADMIN_DEFAULT, Admin, AdminClient, Cidr, Config, ConfigError, Credentials, Direction, Endpoint, Etcd,
    FILE_BYTES_MAX, FailMode, Intercept, InterceptMode, KnownProtocol, Limits, Link, LinkTarget, Log,
    LogFormat, METRICS_DEFAULT, Mesh, MeshMember, Node, Peer, Problem, ReleaseSetting, STATE_FOLDER_DEFAULT,
    Secret, StateDir, StoreAddress, StoreProcess, Translation, Upgrade,
};

pub mod address {
    pub use segue_config::address::{ParseStoreAddressError, StoreAddress};
}

pub mod admin {
    pub use segue_config::admin::{Admin, AdminClient};
}

pub mod etcd {
    pub use segue_config::etcd::{ENDPOINTS_MAX, Endpoint, Etcd, ParseEndpointError};
}

pub mod exec {
    #[doc(hidden)]
    #[allow(deprecated, reason = "released names")]
    pub use segue_config::exec::Commands;
    pub use segue_config::exec::{CommandsError, ExecCommands};
}

pub mod hook {
    #[doc(hidden)]
    #[allow(deprecated, reason = "released names")]
    pub use segue_config::hook::Word;
    pub use segue_config::hook::{Hook, HookArg, Placeholder};
}

pub mod host {
    pub use segue_config::host::{Host, HostKind, SOCKET, VERSION};
}

pub mod intercept {
    #[doc(hidden)]
    pub use segue_config::intercept::OnFailure;
    pub use segue_config::intercept::{
        Cidr, Direction, FailMode, INBOUND_LISTEN_PORT_DEFAULT, Intercept, InterceptMode, MARK_DEFAULT,
        OUTBOUND_LISTEN_PORT_DEFAULT, POD_GROUP, StoreProcess,
    };
}

pub mod mesh {
    pub use segue_config::mesh::{MEMBERS_MAX, Mesh, MeshMember};
}

pub mod problem {
    #[doc(hidden)]
    pub use segue_config::problem::Why;
    pub use segue_config::problem::{ConfigError, ConfigErrorKind, Problem};
}

#[doc(hidden)]
pub mod rules {
    #[allow(deprecated, reason = "released names")]
    pub use segue_config::rules::{
        ATTEMPTS_MAX, BATCH_MAX, Finalize, MasterRestart, OnFailure, Order, Rules, UpgradeStrategy,
    };
}

pub mod secret {
    pub use segue_config::secret::{PASSWORD_BYTES_MAX, Secret, hide};
}

pub mod strategy {
    pub use segue_config::strategy::{
        ATTEMPTS_MAX, BATCH_MAX, Finalize, MasterRestart, OnFailure, Order, UpgradeStrategy,
    };
}

pub mod time {
    pub use segue_config::time::{TIME_EXPECTED, TIME_MAX, time};
}

pub mod upgrade {
    pub use segue_config::upgrade::{DriverKind, FixedLimits, Hooks, Upgrade};
}
