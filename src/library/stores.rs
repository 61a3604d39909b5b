//! Access to the servers of the cluster.

pub mod config_file {
    pub use segue_store::config_file::read;
}

pub mod directory {
    pub use segue_store::directory::{DriverOptions, NodeDirectory, ResolvedRelease};
}

pub mod driver {
    pub use segue_store::driver::{
        ClusterDriver, ClusterLimits, ClusterNode, ConnectOptions, Demoted, DriverError, JOIN_REMEDY,
        Manager, Moved, PROMOTED_TIME_MAX, Probe, RoleListener, ServerVersion, Shard, StoreDescription,
        StoreStatus, Survey, Switchover, SwitchoverControl,
    };
    #[doc(hidden)]
    #[allow(deprecated, reason = "released names")]
    pub use segue_store::driver::{Driver, Seen, StillWanted, Switch};
}

pub mod exec {
    pub use segue_store::exec::{ExecDriver, ExecProbe, fuzz_answer};
}

pub mod master_finder {
    pub use segue_store::master_finder::MasterFinder;
}

pub mod no_driver {
    pub use segue_store::no_driver::NoDriver;
}

/// The release probe and server driver for Redis, Valkey and Redict.
pub mod redis {
    pub use segue_family_redis::{RedisDriver, RedisProbe, same_address};
    pub use segue_rescue::fuzz_answer;

    pub mod rehearsal {
        pub use segue_family_redis::rehearse::commands::{
            Comparison, Dumped, IsExpected, KEYS_MAX, Key, Load, Position, Program, Reader, Sync,
            compare_unless, connect_blocking, expect_pauses, follow, load, missing_command, missing_grant,
            prepare_reference, program, protect, shut_down, sync, watch_load, written_keys,
        };
    }

    #[doc(hidden)]
    #[allow(deprecated, reason = "released names")]
    pub use segue_family_redis::legacy::{Failed, Identity, ProbeError, Way, probe};
}
