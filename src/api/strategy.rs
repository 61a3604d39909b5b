//! The operator's upgrade strategy: node order, batch size, waiting periods and limits.

use std::time::Duration;

use segue_core::PeerName;
use serde::{Deserialize, Serialize};

/// Maximum number of nodes that may be upgraded concurrently.
pub const BATCH_MAX: usize = 64;
/// Upper bound for the configurable number of attempts per step.
pub const ATTEMPTS_MAX: u32 = 16;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpgradeStrategy {
    pub order: Order,
    /// Replicas to upgrade first, in this order. The rest follow in order of their node numbers.
    pub first: Vec<PeerName>,
    /// Number of nodes upgraded at the same time. The master is always upgraded alone.
    pub batch: usize,
    /// Number of canary nodes. Once they are upgraded, the upgrade waits for `canary_soak`.
    pub canary: usize,
    pub canary_soak: Duration,
    /// Whether to wait for the operator's go-ahead before upgrading the master.
    pub hold_before_master: bool,
    /// How long all nodes must have run the new release before the upgrade can be finalized.
    pub soak: Duration,
    pub finalize: Finalize,
    pub on_failure: OnFailure,
    /// Maximum number of attempts per step, including the first.
    pub attempts_max: u32,
    /// Timeout for a step that runs on a node.
    pub step_time_max: Duration,
    /// Timeout for a health gate, and for a node to catch up. The upgrade pauses when it expires.
    pub gate_time_max: Duration,
    /// Settings for restarting the master in place. Set only if no other node can take over from it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub master_restart: Option<MasterRestart>,
}

/// Settings for upgrading a master in place, without a switchover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MasterRestart {
    /// Maximum downtime of the master. If it is exceeded, the old release is started again.
    pub time_max: Duration,
    /// Whether the old release is unable to read the new release's data files. If so, the master can't be rolled back once it has
    /// served clients.
    pub is_one_way: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Order {
    /// Replicas are upgraded first, and then the master.
    SecondariesFirst,
    /// The master is upgraded first.
    MasterFirst,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Finalize {
    /// The operator finalizes the upgrade manually.
    Manual,
    /// The upgrade is finalized automatically once all nodes have run the new release for this long.
    After(Duration),
}

/// What the upgrade does after a node has failed and had to be rolled back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OnFailure {
    /// It waits for the operator.
    Pause,
    /// It rolls back the other nodes too.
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
