//! The strategy of an upgrade: order, batches, waits and limits, as the operator chooses them.

use std::time::Duration;

use segue_core::PeerName;
use serde::{Deserialize, Serialize};

/// Largest number of nodes that may be upgraded at the same time.
pub const BATCH_MAX: usize = 64;
/// Largest number of attempts that a step may be configured to have.
pub const ATTEMPTS_MAX: u32 = 16;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpgradeStrategy {
    pub order: Order,
    /// Replicas to upgrade first, in this order. The others follow by number.
    pub first: Vec<PeerName>,
    /// Number of nodes upgraded at the same time. The master is always upgraded alone.
    pub batch: usize,
    /// Number of upgraded nodes after which the upgrade waits for `canary_soak`.
    pub canary: usize,
    pub canary_soak: Duration,
    /// Waits for the operator before the master is upgraded.
    pub hold_before_master: bool,
    /// Time for which all nodes must have run the new release before the upgrade may be finalized.
    pub soak: Duration,
    pub finalize: Finalize,
    pub on_failure: OnFailure,
    /// Largest number of attempts at a step, the first one included.
    pub attempts_max: u32,
    /// Time limit of a step that runs on a node.
    pub step_time_max: Duration,
    /// Time limit of a gate, and of a node that catches up. The upgrade pauses when it is exceeded.
    pub gate_time_max: Duration,
    /// Present if no other node can take over from the master.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub master_restart: Option<MasterRestart>,
}

/// The way in which a master is upgraded that keeps its role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MasterRestart {
    /// Longest time for which it may be away. After it, the old release starts again.
    pub time_max: Duration,
    /// True if the old release can't read what the new one has stored, so that a master that has served can't go back.
    pub is_one_way: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Order {
    SecondariesFirst,
    MasterFirst,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Finalize {
    /// The operator finalizes.
    Manual,
    /// The upgrade finalizes itself after all nodes have run the new release for this long.
    After(Duration),
}

/// Reaction of the upgrade to a node that had to be rolled back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OnFailure {
    Pause,
    Rollback,
}

impl Default for UpgradeStrategy {
    fn default() -> Self {
        Self {
            order: Order::SecondariesFirst,
            first: Vec::new(),
            batch: 1,
            canary: 0,
            canary_soak: Duration::ZERO,
            hold_before_master: false,
            soak: Duration::ZERO,
            finalize: Finalize::Manual,
            on_failure: OnFailure::Pause,
            attempts_max: 3,
            step_time_max: Duration::from_secs(300),
            gate_time_max: Duration::from_secs(600),
            master_restart: None,
        }
    }
}
