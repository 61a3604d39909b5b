//! Items kept for compatibility with earlier releases of the Rust API.

use segue_core::{PeerName, Release};

use crate::{
    request::{RequestError, UpgradeRequest, ValidatedRequest},
    state::State,
    steps::StoredStep,
    strategy::UpgradeStrategy,
    topology::Topology,
};

#[doc(hidden)]
impl StoredStep {
    #[deprecated = "use `Step::is_gate`"]
    pub fn is_gate(&self) -> bool {
        self.clone().split().0.is_gate()
    }

    #[deprecated = "use `Step::label`"]
    pub fn label(&self) -> &'static str {
        self.clone().split().0.label()
    }
}

#[doc(hidden)]
impl State {
    #[deprecated = "use `pinned_release`"]
    pub fn spoken(&self, node: &PeerName) -> Option<&Release> {
        self.pinned_release(node)
    }
}

#[doc(hidden)]
impl Topology {
    #[deprecated = "use `merge_losses`"]
    pub fn count_losses_of(&mut self, before: &Self) {
        self.merge_losses(before);
    }
}

#[doc(hidden)]
impl UpgradeRequest {
    #[deprecated = "use `validate`"]
    pub fn fit(
        &self,
        state: &State,
        configured: UpgradeStrategy,
        topology: Topology,
    ) -> Result<ValidatedRequest, RequestError> {
        self.validate(state, configured, topology)
    }
}

pub mod action {
    pub use crate::steps::{StoredGate as Gate, StoredStep as Do, Timestamp as Moment, *};
}

pub mod ahead {
    pub use crate::status::forecast::{ForecastEvent as What, ITEMS_MAX as AHEAD_MAX, forecast as ahead};
    #[deprecated = "use `ForecastItem`"]
    pub type Ahead = crate::status::forecast::ForecastItem;
}

pub mod fleet {
    pub use crate::topology::Role;
    #[deprecated = "use `Topology`"]
    pub type Fleet = super::Topology;
    #[deprecated = "use `NodeView`"]
    pub type Member = crate::topology::NodeView;
}

pub mod plan {
    use crate::steps::{Generation, Step};

    #[deprecated = "use `Step::sequence`"]
    pub fn step_labels(to: Generation) -> impl Iterator<Item = &'static str> {
        Step::sequence(to).iter().map(|step| step.label())
    }
}

pub mod state {
    pub use crate::state::EntryResponse as Answer;
    #[deprecated = "use `PastTransaction`"]
    pub type Ended = crate::state::PastTransaction;
    #[deprecated = "use `JournalEntry`"]
    pub type Line = crate::state::JournalEntry;
    #[deprecated = "use `NodeRecord`"]
    pub type Registered = crate::state::NodeRecord;
    #[deprecated = "use `StepTiming`"]
    pub type Step = crate::state::StepTiming;
}

pub mod transaction {
    pub use crate::transaction::PauseCause as Cause;
    #[deprecated = "use `NodeProgress`"]
    pub type Course = crate::transaction::NodeProgress;
    #[deprecated = "use `NodeState`"]
    pub type Node = crate::transaction::NodeState;
}

pub mod view {
    pub use crate::status::status;
    #[deprecated = "use `status::plan`"]
    pub fn plan(transaction: &crate::transaction::Transaction) -> segue_api::upgrade::PlanStatus {
        crate::status::plan(transaction, &super::State::default())
    }
}

pub mod wish {
    pub use crate::request::{FinalizeOverride as FinalizeWish, RequestError as Unfit};
    #[deprecated = "use `ValidatedRequest`"]
    pub type Fit = super::ValidatedRequest;
    #[deprecated = "use `StrategyOverride`"]
    pub type RulesWish = crate::request::StrategyOverride;
    #[deprecated = "use `UpgradeRequest`"]
    pub type Wish = super::UpgradeRequest;
}
