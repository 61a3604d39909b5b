//! Stops a master that restarts in place, which has the only copy of its data, only with proof that its files have every write.
//!
//! The built-in stop obtains that proof on the host. A `stop` hook may do anything, so it runs while the driver keeps writes
//! paused.

use std::sync::atomic::Ordering::Relaxed;

use segue_api::cause_code::CauseCode;
use segue_base::process::Fault;
use segue_hosts::helper::Task;
use segue_store::{
    cause::{Cause, StepError},
    control::DataPlan,
    failure::{FileKind, StoredData},
    finding::Finding,
    upkeep::{Adapter, Restart, Upkeep},
};
use segue_upgrade::{
    compat::{Feature, FormatRules},
    roles::TIMERS,
    state::proposal::Proposal,
    steps::Generation,
};

use super::{StepContext, StepRun};
use crate::{checks::only_copy, failures::files};

impl StepContext<'_> {
    /// Returns whether the server restarts from its own files, and no other could replace those.
    pub(super) fn has_only_copy(&self) -> bool {
        let Self { node, upgrade, transaction, .. } = self;
        only_copy::restart(node, upgrade, transaction, node.target_generation(transaction)).is_some()
    }

    /// Like [`Self::has_only_copy`], but also if this step has found no master that could replace the files.
    pub(super) fn relies_on_own_files(&self, run: &StepRun<'_>) -> bool {
        run.is_only_copy || self.has_only_copy()
    }

    /// Refuses a stop that couldn't have its proof. That includes the stop with which a failed upgrade is undone.
    pub(super) async fn check_only_copy(&self) -> Result<(), Cause> {
        let Self { upgrade, transaction, .. } = self;
        only_copy::stop_refusal(self.node, upgrade, transaction, self.node.target_generation(transaction))
            .await
            .map_or(Ok(()), Err)
    }

    /// Refuses to give an unknown hook the files of a server that is down, and whose data therefore can't be assessed.
    pub(super) fn check_abandoned_files(&self) -> Result<(), Cause> {
        let Self { upgrade, transaction, .. } = self;
        let generation = self.node.target_generation(transaction);
        let Some((_, restart)) = only_copy::restart(self.node, upgrade, transaction, generation) else {
            return Ok(());
        };
        let is_at_risk = restart.adapter == Adapter::OtherHook
            && self.node.has_served(transaction)
            && self.data_plan(generation) == DataPlan::SetAside;
        let is_own_stop = self.old_store().is_some_and(|old| old.is_stopped_in(transaction));
        if !is_at_risk || is_own_stop {
            return Ok(());
        }
        let why = "the server is down, so Segue can't tell whether the hook set_aside would keep its data";
        only_copy::refusal(
            Finding::harm(CauseCode::ONLY_COPY, why)
                .with_remedy("start it again")
                .waivable_if(FormatRules::of_upgrade(transaction).has(Feature::Waivers)),
            &restart,
        )
        .map_or(Ok(()), Err)
    }

    /// Returns whether the `set_aside` hook is to be told to [convert](hooks::CONVERT) the files.
    pub(super) fn converts_by_hook(&self, generation: Generation, run: &StepRun<'_>) -> bool {
        let only_copy = only_copy::restart(self.node, &self.upgrade, &self.transaction, generation);
        (only_copy.is_some() || run.is_only_copy)
            && self.node.host.adapter(&self.upgrade.hooks.set_aside) == Adapter::SampleHook
            && self.data_plan(generation) == DataPlan::SetAside
    }

    /// Returns whether a snapshot that is later than the only copy's append-only files is known to have all of their writes.
    pub(super) async fn has_final_save(&self, run: &StepRun<'_>) -> bool {
        let Some(upkeep) = self.node.upkeep().filter(|_| self.relies_on_own_files(run)) else {
            return false;
        };
        if self.has_stopped_with_proof() || self.chosen_files() == Some(FileKind::Snapshot) {
            return true;
        }
        let examined = files::examine(self.node, upkeep, &self.transaction, self.old_store()).await;
        matches!(examined, Ok(StoredData::Log { has_final_save: true, .. }))
    }

    /// Returns whether a step has ended the last process while its files had every write. Only such a stop counts the keys.
    fn has_stopped_with_proof(&self) -> bool {
        let is_hook_proven = || {
            let sightings = self.node.sightings.lock();
            sightings.saved_pid.is_some() && sightings.accounted_run == sightings.last_run()
        };
        self.has_counted_at_stop() && (self.upgrade.hooks.stop.is_built_in() || is_hook_proven())
    }

    /// Returns `None` unless the `stop` hook runs during a pause of writes. Until its save has succeeded, such a stop can still be
    /// refused.
    pub(super) fn paused_stop<'a>(&'a self) -> Option<(&'a dyn Upkeep, Restart<'a>)> {
        let Self { upgrade, transaction, .. } = self;
        if upgrade.hooks.stop.is_built_in() {
            return None;
        }
        only_copy::restart(self.node, upgrade, transaction, self.node.target_generation(transaction))
    }

    /// Runs the built-in stop or the `stop` hook.
    pub(super) async fn run_stop(&self, run: &mut StepRun<'_>) -> Result<(), StepError> {
        self.settle_count().await;
        if self.upgrade.host.is_some() && !self.upgrade.hooks.stop.is_built_in() {
            // The host's last activity would otherwise still be shown.
            self.mesh.announce(run.action, "running the stop hook".to_owned()).await;
        }
        self.steps.failures.is_stopping.store(true, Relaxed);
        let paused = self.paused_stop();
        let time_max = self.hook_limit(run.action)();
        let stop = async {
            let hook = &self.upgrade.hooks.stop;
            if let Some((upkeep, _)) = paused {
                self.record_count(upkeep.paused_count());
                self.touch(run).await?;
            }
            run.is_undoable = hook.is_built_in();
            self.record_stop(Some(run.action.id));
            let stopped = self.run_once(hook, run).await;
            // A hook that has timed out may have begun a stop that goes on without it.
            if let Err(StepError::Failed(Cause::Hook { fault, .. })) = &stopped {
                run.is_undoable |= *fault != Fault::TimedOut;
            }
            stopped
        };
        let Some((upkeep, restart)) = paused else { return stop.await };
        let process = self.node.clock.timeout(TIMERS.probe, upkeep.role_trace()).await.and_then(Result::ok);
        let stopped = self.node.while_saving(upkeep.stop_only_copy(&restart, time_max, Box::pin(stop))).await;
        // Writes may have got through during the hook.
        self.record_count(upkeep.paused_count());
        stopped?;
        let is_proven = upkeep.paused_count().is_some();
        self.node.sightings.lock().saved_pid = process.filter(|_| is_proven).map(|process| process.pid);
        self.keep_files(upkeep, run);
        Ok(())
    }

    /// Undoes the preparations for a stop that has failed, if the server has survived it. The recovery would otherwise restart that
    /// server, which is an outage here.
    pub(super) async fn withdraw_stop(&self, run: &mut StepRun<'_>) {
        if !self.keeps_role() {
            return;
        }
        let Ok(own) = self.driver.status().await else { return };
        self.record_stop(None);
        self.settle_count().await;
        if !run.is_undoable || own.run_id.is_none() || own.run_id != run.stopped_run {
            return;
        }
        let generation = self.node.target_generation(&self.transaction);
        if let Err(why) = self.run_task(Task::Withdraw, generation, run).await {
            run.output.push(format!("the preparations for the stop can't be undone: {why}"));
        } else if self.check_release(&own, Generation::Old).is_ok() {
            let _logged = self.mesh.propose(Proposal::Untouch { stop: run.action.id }).await;
        }
    }
}
