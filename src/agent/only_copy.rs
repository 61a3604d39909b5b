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
use segue_upgrade::{steps::Generation, transaction::Transaction};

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
    fn only_copy<'a>(
        &'a self,
        upgrade: &Upgrade,
        transaction: &'a Transaction,
        generation: Generation,
    ) -> Option<(&'a dyn Upkeep, Restart<'a>)> {
        let is_in_place = transaction.keeps_role(&self.node) && transaction.topology.is_master(&self.node);
        // In a sharded cluster, only a master without data keeps its role.
        if !is_in_place || transaction.topology.has_shards() {
            return None;
        }
        let restart = Restart {
            to: Some(release_of(transaction, generation)),
            adapts_files: upgrade.hooks.set_aside.is_built_in(),
            accepts_losses: accepts_losses(transaction, generation),
            is_waived: transaction.waives(CauseCode::ONLY_COPY),
        };
        Some((self.upkeep()?, restart))
    }

    /// Returns why the stop that switches this node to `generation` would be refused.
    pub(super) async fn only_copy_refusal(
        &self,
        upgrade: &Upgrade,
        transaction: &Transaction,
        generation: Generation,
    ) -> Option<String> {
        let (upkeep, restart) = self.only_copy(upgrade, transaction, generation)?;
        if restart.is_waived {
            return None;
        }
        let why = check(upgrade, upkeep, &restart).await.err()?;
        Some(format!("{why}; or accept that with segue upgrade waive {}", CauseCode::ONLY_COPY))
    }

    /// Refuses a stop that couldn't have its proof. That includes the stop with which a failed upgrade is undone.
    pub(super) async fn check_only_copy(&self, context: &StepContext) -> Result<(), Cause> {
        let StepContext { upgrade, transaction, .. } = context;
        let refusal = self.only_copy_refusal(upgrade, transaction, self.target_generation(transaction)).await;
        refusal.map_or(Ok(()), |why| Err(Cause::Coded(CauseCode::ONLY_COPY, why)))
    }

    /// Runs the built-in stop or the `stop` hook.
    pub(super) async fn run_guarded_stop(
        &self,
        context: &StepContext,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let StepContext { upgrade, transaction, .. } = context;
        let hook = &upgrade.hooks.stop;
        let stop = self.run_once(hook, context, run);
        match self.only_copy(upgrade, transaction, self.target_generation(transaction)) {
            Some((upkeep, restart)) if !hook.is_built_in() => {
                upkeep.stop_only_copy(&restart, Box::pin(stop)).await
            }
            _ => stop.await,
        }
    }
}
