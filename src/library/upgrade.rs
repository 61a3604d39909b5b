//! The plan and the agreed state of an upgrade.

#[doc(hidden)]
pub mod action {
    pub use segue_upgrade::action::{
        Action, ActionId, Do, Gate, Generation, Moment, Outcome, Step, StoredGate, StoredStep, Timestamp,
    };
}

#[doc(hidden)]
pub mod ahead {
    #[allow(deprecated, reason = "released names")]
    pub use segue_upgrade::ahead::{AHEAD_MAX, Ahead, What, ahead};
}

pub mod authority {
    pub use segue_upgrade::state::authority::{Authority, RoleChange};
}

#[doc(hidden)]
pub mod fleet {
    #[allow(deprecated, reason = "released names")]
    pub use segue_upgrade::fleet::{Fleet, Member, Role};
}

pub mod forecast {
    pub use segue_upgrade::status::forecast::{ForecastEvent, ForecastItem, ITEMS_MAX, forecast};
}

pub mod format {
    pub use segue_upgrade::compat::released::{
        CODES, ETCD_LOG, FENCING, FIRST, KEPT_COMMANDS, LEVEL_OFFSETS, MANAGERS, MASTER_RESTARTS, NEWEST,
        OBSERVE, OPTIONS, PAUSES, RAN, REQUIRED, ROLLBACK_ONLY, SAVED, SHARDS, SNAPSHOTS, TERMS,
        TOO_OLD_FOR_OPTIONS, TOO_OLD_FOR_TERMS, own_version, split_version,
    };
}

pub mod options {
    pub use segue_upgrade::plan::options::{Options, Returning};
}

pub mod order {
    pub use segue_upgrade::plan::order::batches;
}

pub mod outage {
    pub use segue_upgrade::roles::outage::Outage;
}

pub mod plan {
    #[doc(hidden)]
    #[allow(deprecated, reason = "released names")]
    pub use segue_upgrade::plan::step_labels;
    pub use segue_upgrade::plan::{Command, Event, Rejected};
}

pub mod report {
    pub use segue_upgrade::status::report::{events, report};
}

pub mod request {
    pub use segue_upgrade::request::{
        FinalizeOverride, RequestError, StrategyOverride, UpgradeRequest, ValidatedRequest,
    };
}

pub mod roles {
    pub use segue_upgrade::roles::{
        Action, Manager, Memory, Server, Situation, TIMERS, Timers, View, decide, is_undisputed, still_holds,
    };
}

pub mod state {
    #[doc(hidden)]
    #[allow(deprecated, reason = "released names")]
    pub use segue_upgrade::state::{Answer, Ended, Line, Registered, Step};
    pub use segue_upgrade::state::{
        CHANGES_MAX, COMMANDS_KEPT_MAX, Entry, EntryResponse, HISTORY_MAX, JOURNAL_BYTES_MAX,
        JOURNAL_LINE_BYTES_MAX, JOURNAL_LINES_MAX, JournalEntry, NodeRecord, PastTransaction, STEPS_MAX,
        State, StepTiming,
    };
}

pub mod status {
    pub use segue_upgrade::status::{operator_commands, plan, status};
}

pub mod steps {
    pub use segue_upgrade::steps::{Action, ActionId, Generation, Outcome, Step, Timestamp};
    #[doc(hidden)]
    pub use segue_upgrade::steps::{StoredGate, StoredStep};
}

pub mod strategy {
    pub use segue_upgrade::strategy::{
        ATTEMPTS_MAX, BATCH_MAX, Finalize, MasterRestart, OnFailure, Order, UpgradeStrategy,
    };
}

pub mod topology {
    pub use segue_upgrade::topology::{NodeView, Role, SMALL_NODES_MAX, Topology, TopologyChanges};
}

pub mod transaction {
    #[doc(hidden)]
    #[allow(deprecated, reason = "released names")]
    pub use segue_upgrade::transaction::{Cause, Course, Node};
    pub use segue_upgrade::transaction::{
        NodeProgress, NodeState, Pause, PauseCause, Pending, Phase, SavedSnapshot, Transaction,
    };
}

#[doc(hidden)]
pub mod view {
    #[allow(deprecated, reason = "released names")]
    pub use segue_upgrade::view::{plan, status};
}

#[doc(hidden)]
pub mod wish {
    #[allow(deprecated, reason = "released names")]
    pub use segue_upgrade::wish::{FinalizeWish, Fit, RulesWish, Unfit, Wish};
}

#[doc(hidden)]
pub use crate::legacy::desk;
