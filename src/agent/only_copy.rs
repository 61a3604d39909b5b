//! Stops a master that restarts in place, which has the only copy of its data, only with proof that its files have every write.
//!
//! The built-in stop obtains that proof on the host. A `stop` hook may do anything, so it runs while the driver keeps writes
//! paused.

use segue_api::cause_code::CauseCode;
use segue_config::Upgrade;
use segue_hosts::helper::{Request, Task};
use segue_store::{
    cause::{Cause, StepError},
    upkeep::{Restart, Upkeep},
};

use super::{
    Agent,
    steps::{StepContext, StepRun, accepts_losses, release_of},
};

/// Checks that the stop will have its proof. Whoever will stop the server is asked, because only the host's helper may be able
/// to read the names of renamed commands.
pub async fn check(upgrade: &Upgrade, upkeep: &dyn Upkeep, restart: &Restart<'_>) -> Result<(), String> {
    match &upgrade.host {
        Some(host) if upgrade.hooks.stop.is_built_in() => {
            let request = Request::outside_upgrade(Task::CheckOnlyCopy, restart.to.map(ToString::to_string));
            Request { accepts_losses: restart.accepts_losses, ..request }.send(host, drop).await
        }
        _ => upkeep.check_only_copy(restart).await,
    }
}

impl Agent {
    /// Returns `None` unless this node's server has the only copy of its data, and its driver can protect that.
    fn only_copy<'a>(&self, context: &'a StepContext) -> Option<(&'a dyn Upkeep, Restart<'a>)> {
        let StepContext { driver, upgrade, transaction } = context;
        // In a sharded cluster, only a master without data keeps its role.
        if !self.keeps_role(context) || transaction.topology.has_shards() {
            return None;
        }
        let generation = self.target_generation(transaction);
        let restart = Restart {
            to: Some(release_of(transaction, generation)),
            adapts_files: upgrade.hooks.set_aside.is_built_in(),
            accepts_losses: accepts_losses(transaction, generation),
            is_waived: transaction.waives(CauseCode::ONLY_COPY),
        };
        Some((driver.setup().upkeep()?, restart))
    }

    /// Refuses a stop that couldn't have its proof. That includes the stop with which a failed upgrade is undone.
    pub(super) async fn check_only_copy(
        &self,
        context: &StepContext,
        run: &mut StepRun<'_>,
    ) -> Result<(), Cause> {
        let Some((upkeep, restart)) = self.only_copy(context) else { return Ok(()) };
        let Err(why) = check(&context.upgrade, upkeep, &restart).await else { return Ok(()) };
        if restart.is_waived {
            run.output.push(format!("waived: {why}"));
            return Ok(());
        }
        let code = CauseCode::ONLY_COPY;
        let why = format!("{why}; or accept that with segue upgrade waive {code}");
        Err(Cause::Coded(code, why))
    }

    /// Runs the built-in stop or the `stop` hook.
    pub(super) async fn run_guarded_stop(
        &self,
        context: &StepContext,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let hook = &context.upgrade.hooks.stop;
        let stop = self.run_once(hook, context, run);
        match self.only_copy(context) {
            Some((upkeep, restart)) if !hook.is_built_in() => {
                upkeep.stop_only_copy(&restart, Box::pin(stop)).await
            }
            _ => stop.await,
        }
    }
}
