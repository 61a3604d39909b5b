//! Runs a node's upgrade steps and determines its replication role.

#[doc(hidden)]
pub use segue_agent::AgentParts;
pub use segue_agent::{Agent, AgentOptions, Metrics};

pub mod clock {
    pub use segue_agent::environment::clock::{Clock, SystemClock, UpgradeClock};
}

pub mod control {
    pub use segue_agent::control::{
        NodeReport, Observer, ReceivedReport, Round, StoreReport, UpgradeControl, would_tick,
    };
}

pub mod environment {
    pub use segue_agent::environment::{Environment, Limit, Placeholders, Sidecar};
}

pub mod gates {
    pub use segue_agent::steps::gates::space_obstacle;
    #[doc(hidden)]
    #[allow(deprecated, reason = "released names")]
    pub use segue_agent::steps::gates::{check_cluster, check_disk, check_keys, check_store, full_disk};
}

pub mod loss_counter {
    pub use segue_agent::reports::loss_counter::{Count, LossCounter, LossCounters};
}

pub mod metrics {
    pub use segue_agent::metrics::{Metrics, UpgradeMetrics, store_states};
}

pub mod preflight {
    pub use segue_agent::steps::preflight::{check_address, roles};
    #[doc(hidden)]
    #[allow(deprecated, reason = "released names")]
    pub use segue_agent::steps::preflight::{check_announced, check_hook, check_program};
}

pub mod rehearsal {
    pub use segue_agent::evidence::rehearsal::{last, read, save};
}

pub mod upkeep {
    pub use segue_agent::steps::upkeep::{finish, run};
}
