//! The kernel rules that redirect connections to a sidecar.

pub use segue_intercept::{InterceptError, Plan, install, release, remove};

pub mod apply {
    pub use segue_intercept::apply::{InterceptError, install, release, remove};
}

pub mod guard {
    pub use segue_intercept::guard::{HEARTBEAT_PERIOD, RunLock, guard, is_running, start_guarded};
    #[doc(hidden)]
    #[allow(deprecated, reason = "released names")]
    pub use segue_intercept::guard::{Running, watched};
}

pub mod plan {
    #[doc(hidden)]
    pub use segue_intercept::plan::When;
    pub use segue_intercept::plan::{Action, Family, Match, Plan, Rule};
}

pub mod pod {
    pub use segue_intercept::pod::install;
}

pub mod verify {
    pub use segue_intercept::verify::{Outcome, Proof, verify};
}

pub mod watch {
    pub use segue_intercept::watch::{Event, REPAIRED, Watch, change, wanted, withdraw};
}
