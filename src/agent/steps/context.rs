//! What a step works with.

use std::time::{Duration, Instant};

use segue_api::{code::Code, message::Message};
use segue_config::Upgrade;
use segue_core::Release;
use segue_store::{
    cause::{Cause, StepError},
    control::Store,
    driver::StoreStatus,
};
use segue_upgrade::{
    rollback::outages::ServerReport,
    steps::{Action, Generation, Step},
    transaction::Transaction,
};

use super::Steps;
use crate::{
    mesh::Mesh,
    node::{Node, change::release_of, is_release},
};

/// The progress of one attempt at a step. It is kept across the retries within that attempt, so that completed work isn't
/// repeated.
pub struct StepRun<'a> {
    pub action: &'a Action,
    /// The step being executed: either the action's step, or an earlier one that has to be repeated first.
    pub step: Step,
    /// Whether this sidecar process has itself just completed the preceding step, so that the node is unlikely to have changed
    /// since.
    pub follows_last_step: bool,
    /// Set once the server has been inspected to find out which earlier steps must be repeated.
    pub is_examined: bool,
    /// Hook output that has not been reported yet.
    pub output: Vec<String>,
    /// The typed parts of that output and of the outcome.
    pub messages: Vec<Message>,
    /// True once the step's hook has succeeded.
    pub hook_done: bool,
    /// When this process first tried the stop step.
    pub stop_tried_at: Option<Instant>,
    /// True once the node has been examined and prepared for its stop.
    pub stop_prepared: bool,
    /// True from the stop's first change on, unless an operator's hook has run without reporting a failure.
    pub is_undoable: bool,
    /// The run ID of the server process that is being stopped, used to detect a restart.
    pub stopped_run: Option<String>,
    /// Whether the step has found that no master could give the server its data again.
    pub is_only_copy: bool,
    /// Whether the only copy's snapshot may replace its append-only files without loss.
    pub has_final_save: bool,
    /// Set if the operator has accepted a failover to this server, because its master and that node's sidecar are both silent.
    pub is_left_to_failover: bool,
    /// Whether the server that is being stopped may have writes that its master lacks.
    pub may_be_ahead: bool,
    /// What has come of this attempt to keep the server's files.
    pub kept_files: Option<ServerReport>,
    /// Where the original files are kept, if their conversion has omitted content.
    pub originals: Option<String>,
    /// The file name of the only copy's newest snapshot, for the sample `set_aside` hook.
    pub snapshot_name: Option<String>,
    /// Set once the restarted server's settings have been restored.
    pub has_settings: bool,
    pub is_settled: bool,
    /// When the server stopped answering, or when it was last restarted because of that.
    pub silent_since: Option<Instant>,
    /// When the server that is to be stopped was first seen without its link.
    pub unlinked_since: Option<Instant>,
    /// Number of cluster failover requests in this attempt that paused writes but didn't move the master role.
    pub failover_requests: u32,
}

impl<'a> StepRun<'a> {
    pub const fn new(action: &'a Action, follows_last_step: bool) -> Self {
        Self {
            action,
            step: action.step,
            follows_last_step,
            is_examined: false,
            output: Vec::new(),
            messages: Vec::new(),
            hook_done: false,
            stop_tried_at: None,
            stop_prepared: false,
            is_undoable: false,
            stopped_run: None,
            is_only_copy: false,
            has_final_save: false,
            is_left_to_failover: false,
            may_be_ahead: false,
            kept_files: None,
            originals: None,
            snapshot_name: None,
            has_settings: false,
            is_settled: false,
            silent_since: None,
            unlinked_since: None,
            failover_requests: 0,
        }
    }

    /// Moves on to `step` within the same action.
    pub const fn begin(&mut self, step: Step) {
        self.step = step;
        self.hook_done = false;
        self.silent_since = None;
    }
}

/// One try at a step, with the config and the transaction as they were when it began. The steps are its methods.
pub struct StepContext<'a> {
    pub steps: &'a Steps,
    pub node: &'a Node,
    pub mesh: &'a Mesh,
    pub driver: &'a dyn Store,
    pub upgrade: Upgrade,
    pub transaction: Transaction,
}

impl StepContext<'_> {
    pub(super) async fn do_step(&self, run: &mut StepRun<'_>) -> Result<(), StepError> {
        if matches!(run.step, Step::SetAside | Step::Start | Step::CatchUp) {
            self.keep_newer_files(run).await?;
        }
        match run.step {
            Step::Preflight => self.preflight(run).await,
            Step::GateBefore | Step::GateAfter => self.check_gate(run).await,
            Step::MoveMaster => self.move_master(run).await.map_err(|error| error.or_code(Code::MasterStays)),
            Step::Stop => self.stop_store(run).await,
            Step::SetAside => self.set_aside(run).await,
            Step::Install => self.run_once(&self.upgrade.hooks.install, run).await,
            Step::Start => self.start_store(run).await,
            Step::CatchUp => self.catch_up(run).await,
            Step::Notify => self.confirm_release(run).await,
            Step::Finalize => self.finalize(run).await,
        }
    }

    pub(super) fn check_release(&self, own: &StoreStatus, generation: Generation) -> Result<(), StepError> {
        let expected = self.exact_release(generation);
        let exact: Option<Release> = format!("{}-{}", own.store, own.version).parse().ok();
        let is_other_patch = exact
            .as_ref()
            .and_then(Release::patch)
            .zip(expected.patch())
            .is_some_and(|(own, wanted)| own != wanted);
        match self.node.release_of(own) {
            Some(found) if is_release(&found, &expected) && !is_other_patch => Ok(()),
            found => {
                let found = if is_other_patch { exact } else { found };
                let found = found.map_or_else(|| format!("{} {}", own.store, own.version), |r| r.to_string());
                Err(StepError::Failed(Cause::NotInstalledRelease { found, expected }))
            }
        }
    }

    /// Returns the transaction's old or new release, as selected by `generation`. In a patch-level upgrade, the old release is
    /// narrowed down to the exact patch version that this node was running.
    pub(super) fn exact_release(&self, generation: Generation) -> Release {
        let Transaction { from, to, .. } = &self.transaction;
        let is_ambiguous = generation == Generation::Old && from.patch().is_none() && *from == to.short();
        let ran =
            is_ambiguous.then(|| format!("{}-{}", from.store(), self.old_store()?.version?).parse().ok());
        ran.flatten().unwrap_or_else(|| release_of(&self.transaction, generation).clone())
    }

    /// Returns whether this node's server is a master that is upgraded in place, without a switchover.
    pub(super) fn keeps_role(&self) -> bool {
        self.node.restarts_in_place(&self.transaction)
    }

    /// Returns the time elapsed since the action was requested. This is derived from `step_time_max`, so it is not valid for
    /// health gates, which have a different timeout.
    pub(super) fn time_waited(&self, action: &Action) -> Duration {
        self.transaction
            .strategy
            .step_time_max
            .saturating_sub(self.mesh.time_left(action).unwrap_or_default())
    }

    /// Returns whether at least half of the action's time limit remains.
    pub(super) fn is_early(&self, action: &Action) -> bool {
        let half = self.transaction.strategy.step_time_max / 2;
        self.mesh.time_left(action).is_some_and(|left| left >= half)
    }

    pub fn hook_ended_at(&self) -> Option<Instant> {
        *self.steps.hook_ended_at.lock()
    }
}
