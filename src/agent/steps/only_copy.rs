//! Stops a master that restarts in place, which has the only copy of its data, only with proof that its files have every write.
//!
//! The built-in stop obtains that proof on the host. A `stop` hook may do anything, so it runs while the driver keeps writes
//! paused.

use segue_api::cause_code::CauseCode;
use segue_base::process::Fault;
use segue_config::Upgrade;
use segue_hosts::{
    helper::{Request, Task},
    hooks,
};
use segue_store::{
    cause::{Cause, StepError},
    control::DataPlan,
    finding::{Finding, Occasion, decide},
    upkeep::{Adapter, Restart, Upkeep},
};
use segue_upgrade::{format, state::added::AddedEntry, steps::Generation, transaction::Transaction};

use super::{StepContext, StepRun, accepts_losses, release_of};
use crate::Agent;

/// Judges whether the stop will have its proof. Whoever will stop the server is asked, because only the host's helper may be able
/// to read the names of renamed commands.
pub async fn judge(upgrade: &Upgrade, upkeep: &dyn Upkeep, restart: &Restart<'_>) -> Option<Finding> {
    match &upgrade.host {
        Some(host) if upgrade.hooks.stop.is_built_in() => {
            let request = Request::outside_upgrade(Task::CheckOnlyCopy, restart.to.map(ToString::to_string));
            let checked =
                Request { accepts_losses: restart.accepts_losses, ..request }.send(host, drop).await;
            checked.err().map(|why| Finding::harm(CauseCode::ONLY_COPY, why))
        }
        _ => upkeep.check_only_copy(restart).await,
    }
}

fn refusal(finding: Finding, restart: &Restart<'_>) -> Option<Cause> {
    decide([finding], Occasion::Step, |_| restart.is_waived).err().map(StepError::into_cause)
}

impl Agent {
    /// Returns `None` unless this node's server has the only copy of its data, and its driver can protect that.
    fn only_copy<'a>(
        &'a self,
        upgrade: &Upgrade,
        transaction: &'a Transaction,
        generation: Generation,
    ) -> Option<(&'a dyn Upkeep, Restart<'a>)> {
        // In a sharded cluster, only a master without data keeps its role.
        if !self.restarts_in_place(transaction) || transaction.topology.has_shards() {
            return None;
        }
        let restart = Restart {
            to: Some(release_of(transaction, generation)),
            adapter: hooks::adapter(&upgrade.hooks.set_aside),
            accepts_losses: accepts_losses(transaction, generation),
            is_waived: transaction.waives(CauseCode::ONLY_COPY),
        };
        Some((self.upkeep()?, restart))
    }

    /// Returns why the stop that switches this node to `generation` would be refused.
    pub(crate) async fn only_copy_refusal(
        &self,
        upgrade: &Upgrade,
        transaction: &Transaction,
        generation: Generation,
    ) -> Option<Cause> {
        let (upkeep, restart) = self.only_copy(upgrade, transaction, generation)?;
        if restart.is_waived {
            return None;
        }
        refusal(judge(upgrade, upkeep, &restart).await?, &restart)
    }

    /// Refuses a stop that couldn't have its proof. That includes the stop with which a failed upgrade is undone.
    pub(crate) async fn check_only_copy(&self, context: &StepContext) -> Result<(), Cause> {
        let StepContext { upgrade, transaction, .. } = context;
        self.only_copy_refusal(upgrade, transaction, self.target_generation(transaction))
            .await
            .map_or(Ok(()), Err)
    }

    /// Refuses to give an unknown hook the files of a server that is down, and whose data therefore can't be assessed.
    pub(crate) fn check_abandoned_files(&self, context: &StepContext) -> Result<(), Cause> {
        let StepContext { upgrade, transaction, .. } = context;
        let generation = self.target_generation(transaction);
        let Some((_, restart)) = self.only_copy(upgrade, transaction, generation) else { return Ok(()) };
        let is_at_risk = restart.adapter == Adapter::OtherHook
            && self.has_served(transaction)
            && self.data_plan(context, generation) == DataPlan::SetAside;
        let is_own_stop = self.old_store(context).is_some_and(|old| old.is_stopped_in(transaction));
        if !is_at_risk || is_own_stop {
            return Ok(());
        }
        let why = "the server is down, so Segue can't tell whether the hook set_aside would keep its data";
        refusal(Finding::harm(CauseCode::ONLY_COPY, why).with_remedy("start it again"), &restart)
            .map_or(Ok(()), Err)
    }

    /// Returns whether the `set_aside` hook is to be told to [convert](hooks::CONVERT) the files.
    pub(crate) fn converts_by_hook(&self, context: &StepContext, generation: Generation) -> bool {
        let only_copy = self.only_copy(&context.upgrade, &context.transaction, generation);
        only_copy.is_some_and(|(_, restart)| restart.adapter == Adapter::SampleHook)
            && self.data_plan(context, generation) == DataPlan::SetAside
    }

    /// Returns `None` unless the `stop` hook runs during a pause of writes. Until its save has succeeded, such a stop can still be
    /// refused.
    pub(crate) fn paused_stop<'a>(
        &'a self,
        context: &'a StepContext,
    ) -> Option<(&'a dyn Upkeep, Restart<'a>)> {
        let StepContext { upgrade, transaction, .. } = context;
        if upgrade.hooks.stop.is_built_in() {
            return None;
        }
        self.only_copy(upgrade, transaction, self.target_generation(transaction))
    }

    /// Runs the built-in stop or the `stop` hook.
    pub(crate) async fn run_guarded_stop(
        &self,
        context: &StepContext,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let paused = self.paused_stop(context);
        let time_max = self.hook_limit(context, run.action)();
        let stop = async {
            let hook = &context.upgrade.hooks.stop;
            if paused.is_some() {
                self.touch(run).await?;
            }
            run.is_undoable = hook.is_built_in();
            self.record_stop(context, true);
            let stopped = self.run_once(hook, context, run).await;
            // A hook that has timed out may have begun a stop that goes on without it.
            if let Err(StepError::Failed(Cause::Hook { fault, .. })) = &stopped {
                run.is_undoable |= *fault != Fault::TimedOut;
            }
            stopped
        };
        let Some((upkeep, restart)) = paused else { return stop.await };
        self.while_saving(upkeep.stop_only_copy(&restart, time_max, Box::pin(stop))).await
    }

    /// Undoes the preparations for a stop that has failed, if the server has survived it. The recovery would otherwise restart that
    /// server, which is an outage here.
    pub(crate) async fn withdraw_stop(&self, context: &StepContext, run: &mut StepRun<'_>) {
        if !self.keeps_role(context) {
            return;
        }
        let Ok(own) = context.driver.status().await else { return };
        self.record_stop(context, false);
        if !run.is_undoable || own.run_id.is_none() || own.run_id != run.stopped_run {
            return;
        }
        let generation = self.target_generation(&context.transaction);
        if let Err(why) = self.run_task(Task::Withdraw, generation, context, run).await {
            run.output.push(format!("the preparations for the stop can't be undone: {why}"));
        } else if self.state().format >= format::REFUSALS
            && self.check_release(context, &own, Generation::Old).is_ok()
            && let Ok(entry) = (AddedEntry::Untouch { stop: run.action.id }).wrap(self.now())
        {
            let _logged = self.propose(entry).await;
        }
    }
}
