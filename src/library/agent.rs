//! Runs a node's upgrade steps and determines its replication role.

#[doc(hidden)]
pub use segue_agent::legacy::AgentParts;
pub use segue_agent::{Agent, Metrics, legacy::AgentOptions};

pub mod clock {
    pub use segue_agent::environment::clock::{Clock, SystemClock, UpgradeClock};
}

pub mod control {
    pub use segue_agent::{
        control::UpgradeControl,
        leader::{Observer, Round, would_tick},
        mesh::report::{NodeReport, ReceivedReport, StoreReport},
    };
}

pub mod environment {
    pub use segue_agent::environment::relay::{Limit, Placeholders, Relay as Environment, Sidecar};
}

pub mod gates {
    pub use segue_agent::legacy::space_obstacle;
    #[doc(hidden)]
    #[allow(deprecated, reason = "released names")]
    pub use segue_agent::legacy::{check_cluster, check_disk, check_keys, check_store, full_disk};
}

pub mod loss_counter {
    pub use segue_agent::reports::loss_counter::{Count, LossCounter, LossCounters};
}

pub mod metrics {
    pub use segue_agent::metrics::{Metrics, UpgradeMetrics, store_states};
}

pub mod preflight {
    pub use segue_agent::checks::{check_address, roles};
    #[doc(hidden)]
    #[allow(deprecated, reason = "released names")]
    pub use segue_agent::legacy::check_announced;
    #[doc(hidden)]
    pub use segue_hosts::hooks::{check_hook, check_program};
}

pub mod rehearsal {
    pub use segue_agent::evidence::rehearsal::{last, read, save};
}

pub mod upkeep {
    pub use segue_agent::legacy::{finish, run_upkeep as run};
}
