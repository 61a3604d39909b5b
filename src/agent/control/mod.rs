//! The admin API's interface to the upgrade, for reading this node's view of it and proposing changes.

pub mod commands;
mod forward;
mod hand_over;
mod members;
mod options;
mod withdrawal;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use async_trait::async_trait;
use segue_api::{
    cause_code::CauseCode,
    remarks::{PlannedCheck, Remarks},
    report::Tally,
    settings::NodeSettings,
    standby::StandbyChoice,
    upgrade::UpgradeNode,
};
use segue_consensus::{ConsensusStatus, ProposeError};
use segue_core::{PeerName, Release};
use segue_store::control::ManagerProcess;
use segue_upgrade::{
    plan::options::Options,
    request::StrategyOverride,
    state::{Entry, EntryResponse, State},
    steps::Timestamp,
    strategy::{MasterRestart, UpgradeStrategy},
    topology::Topology,
    transaction::Transaction,
};

/// Operator access to the cluster-wide upgrade. Only the async methods may wait.
#[async_trait]
pub trait UpgradeControl: Send + Sync + 'static {
    /// Returns the name of this node.
    fn node(&self) -> PeerName;

    fn now(&self) -> Timestamp;

    /// Returns the local copy of the agreed state, which may lag behind.
    fn state(&self) -> Arc<State>;

    fn consensus_status(&self) -> Arc<ConsensusStatus>;

    /// Returns the upgrade strategy from this node's config. It applies to upgrades started through this node.
    fn strategy(&self) -> UpgradeStrategy;

    /// Returns the current topology of all nodes that run a server. An upgrade started through this node uses it as its initial
    /// topology.
    ///
    /// # Errors
    /// The topology is not available on this node. The message explains why, worded for an operator.
    fn topology(&self) -> Result<Topology, String>;

    /// Returns the transaction options for an upgrade started through this node, such as whether the original master gets its
    /// role back at the end. Returns `None` if no options apply.
    async fn options(&self, _rules: &StrategyOverride, _topology: &Topology) -> Option<Options> {
        None
    }

    /// Refreshes the local copy of the other nodes' status reports. Returns false on failure.
    async fn fetch_reports(&self) -> bool {
        true
    }

    /// Waits briefly until the assessment of a rollback reflects this node's translation settings.
    #[doc(hidden)]
    async fn await_assessed_translation(&self) {}

    /// Fills in `nodes` with details that come from their latest status reports rather than from the agreed state.
    fn add_reported(&self, _nodes: &mut [UpgradeNode]) {}

    /// Returns the settings of each sidecar that reports them.
    #[doc(hidden)]
    fn node_settings(&self) -> BTreeMap<PeerName, NodeSettings> {
        BTreeMap::new()
    }

    /// Returns each node's traffic statistics for its most recent upgrade.
    fn tallies(&self) -> BTreeMap<PeerName, Tally> {
        BTreeMap::new()
    }

    /// Returns the peers that run an older release and are missing content because it was dropped in translation. The list comes
    /// from the nodes' status reports.
    fn lacking(&self) -> Vec<PeerName> {
        Vec::new()
    }

    /// Returns descriptions of the managers (such as Sentinels) that this node has discovered and that can also choose the
    /// master.
    fn managers(&self) -> Vec<String> {
        Vec::new()
    }

    /// Describes how a switchover in this upgrade affects clients. Returns `None` if operators need no warning.
    #[doc(hidden)]
    fn effect_on_clients(&self, _transaction: &Transaction) -> Option<&'static str> {
        None
    }

    /// Queries the manager processes (such as Sentinels) that this node has discovered.
    #[doc(hidden)]
    async fn manager_processes(&self) -> Vec<ManagerProcess> {
        Vec::new()
    }

    /// Makes this node's quick checks for a plan, and returns those that don't pass.
    #[doc(hidden)]
    async fn failing_checks(&self, _plan: &Transaction, _waived: &[CauseCode]) -> Vec<PlannedCheck> {
        Vec::new()
    }

    /// Adds the applications' routes to the remarks on a plan, with the checks that they fail.
    #[doc(hidden)]
    async fn add_routes(&self, _plan: &Transaction, _waived: &[CauseCode], _remarks: &mut Remarks) {}

    /// Returns the terms on which the master could be restarted in place, or `None` if it might lose its data.
    #[doc(hidden)]
    fn master_restart(&self) -> Option<MasterRestart> {
        None
    }

    /// Returns the standbys for a plan. Without a `choice`, this node's config decides.
    ///
    /// # Errors
    /// The upgrade can't have them. The message explains why, worded for an operator.
    #[doc(hidden)]
    fn standbys(
        &self,
        _plan: &Transaction,
        choice: Option<&StandbyChoice>,
    ) -> Result<BTreeSet<PeerName>, String> {
        match choice {
            Some(StandbyChoice::Among(_)) => Err("this sidecar can't keep a standby".to_owned()),
            Some(StandbyChoice::None) | None => Ok(BTreeSet::new()),
        }
    }

    /// Lists the modules that the servers currently have loaded and that `release` does not bundle.
    fn modules_to_load(&self, _release: &Release) -> Vec<String> {
        Vec::new()
    }

    /// Removes a permanently lost node from the agreed state. `who` is recorded as the author.
    ///
    /// # Errors
    /// Same as [`Self::propose`].
    #[doc(hidden)]
    async fn forget(&self, _who: String, _node: PeerName) -> Result<EntryResponse, ProposeError> {
        Err(ProposeError::Failed("this sidecar can't drop nodes".to_owned()))
    }

    /// Records in the running upgrade that `segue hand-over` is about to move this node's role, or that it `is_over`.
    ///
    /// # Errors
    /// Same as [`Self::propose`].
    #[doc(hidden)]
    async fn note_hand_over(&self, _is_over: bool) -> Result<EntryResponse, ProposeError> {
        Err(ProposeError::Failed("this sidecar can't record a hand-over".to_owned()))
    }

    /// Waives checks for the running upgrade, or proposes `start` with those waivers.
    ///
    /// # Errors
    /// Same as [`Self::propose`].
    #[doc(hidden)]
    async fn waive(
        &self,
        _who: String,
        _checks: Vec<CauseCode>,
        _start: Option<Entry>,
    ) -> Result<EntryResponse, ProposeError> {
        Err(ProposeError::Failed("this sidecar can't waive checks".to_owned()))
    }

    /// Proposes a change to the agreed state.
    ///
    /// # Errors
    /// The proposal was not confirmed, so the entry may or may not have been committed.
    async fn propose(&self, entry: Entry) -> Result<EntryResponse, ProposeError>;
}
