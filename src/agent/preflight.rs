//! The preflight step, which checks that this node can be upgraded before anything is changed.

use segue_api::{cause_code::CauseCode, remarks::PlannedCheck};
use segue_core::PeerName;
use segue_store::{
    cause::{Cause, StepError},
    driver::StoreStatus,
};
use segue_upgrade::{
    format,
    state::Entry,
    steps::{Generation, Step},
    transaction::{SavedSnapshot, Transaction},
};

use super::{
    Agent,
    checks::{self, Check, Server, Stage, Subject, Verdict},
    is_release,
    steps::{StepContext, StepRun},
};

pub use crate::checks::{check_address, roles};
#[doc(hidden)]
#[allow(deprecated)]
pub use crate::legacy::check_announced;
#[doc(hidden)]
pub use segue_hosts::hooks::{check_hook, check_program};

/// Number of attempts to reach this node's server, or a link to another node, before the preflight fails. A failure aborts the
/// whole upgrade, so a single timeout on a busy server shouldn't cause one.
const TRIES_MAX: u32 = 3;

impl Agent {
    pub(super) async fn preflight(
        &self,
        context: &StepContext,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let StepContext { driver, transaction, .. } = context;
        let own = self.await_status(context).await?;
        self.check_master(transaction, &own).map_err(StepError::Failed)?;
        let is_upgraded = self.runs_new_release(context, &own)?;
        if transaction.topology.has_shards() {
            self.check_shards(context, Step::Preflight).await?;
        } else {
            self.check_dials(context).await?;
        }
        self.make_listed_checks(context, &own, run).await?;
        // The order of the nodes depends on the managers, which a sidecar that was just started has discovered only now.
        if driver.managers().are_on_own_host()
            && self.state().format >= format::MANAGERS
            && !transaction.topology.hosts_manager(&self.node)
        {
            let why = "the other sidecars don't know yet that a manager runs on this node's host";
            return Err(StepError::waits(CauseCode::AWAITING_MESH, why));
        }
        self.check_routes(transaction, &mut run.output).await?;
        self.record_old_store(context, &own, run).await;
        if !is_upgraded {
            self.check_both_start(context, run).await?;
        }
        if !saves_snapshot(transaction, &self.node) {
            return Ok(());
        }
        if let Some(hook) = &context.upgrade.hooks.save_snapshot {
            self.while_saving(self.run_hook_for(Generation::Old, hook, context, run)).await?;
            self.record_snapshot(run).await;
        }
        if is_upgraded { Ok(()) } else { self.assess_upgrade(context, run).await }
    }

    async fn await_status(&self, context: &StepContext) -> Result<StoreStatus, StepError> {
        let mut tries = 1;
        loop {
            match context.driver.status().await {
                Ok(own) => return Ok(own),
                Err(error) if tries >= TRIES_MAX => return Err(StepError::Failed(Cause::StoreSilent(error))),
                Err(_) => tries += 1,
            }
            self.clock.sleep(super::PERIOD).await;
        }
    }

    /// Checks that this node knows the plan's master, and that its server still has the planned role.
    fn check_master(&self, transaction: &Transaction, own: &StoreStatus) -> Result<(), Cause> {
        let master =
            transaction.topology.master_of(&self.node).ok_or(Cause::NoSingleMaster { shard: None })?;
        if *master != self.node && self.dial(master).is_none() {
            return Err(Cause::MissingPeer { node: self.node.clone(), peer: master.clone() });
        }
        if own.is_master != (*master == self.node) {
            return Err(Cause::RoleChanged { is_master: own.is_master });
        }
        Ok(())
    }

    /// Returns whether the server already runs the new release. Fails if it runs neither that nor the old one.
    fn runs_new_release(&self, context: &StepContext, own: &StoreStatus) -> Result<bool, StepError> {
        let runs = |generation| self.check_release(context, own, generation).is_ok();
        if context.transaction.follows_servers() && !runs(Generation::Old) && runs(Generation::New) {
            return Ok(true);
        }
        let from = &context.transaction.from;
        match self.release_of(own) {
            Some(release) if is_release(&release, from) => Ok(false),
            release => {
                let found = release.map_or(own.version.clone(), |release| release.to_string());
                Err(StepError::Failed(Cause::NotOldRelease { found, from: from.clone() }))
            }
        }
    }

    /// Fails at the first check that fails, and waits at one that can't be made. A waived check is still made, because it may
    /// prepare the server, and so that the journal shows what was accepted.
    async fn make_listed_checks(
        &self,
        context: &StepContext,
        own: &StoreStatus,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let StepContext { driver, upgrade, transaction } = context;
        let subject = Subject {
            stage: Stage::Preflight,
            config: &self.config(),
            upgrade,
            search_path: self.search_path.as_deref(),
            to: Some(&transaction.to),
            server: Ok(Server::in_plan(transaction, &self.node, &**driver, own)),
        };
        for check in Check::of(subject.stage) {
            match conclude(check.run(&subject).await, &mut run.output) {
                Err(error) if check.is_waived(|code| transaction.waives(code.clone())) => {
                    run.output.push(format!("waived: {error}"))
                }
                result => result?,
            }
        }
        Ok(())
    }

    /// Makes this node's quick checks for a plan, and returns those that don't pass.
    pub(super) async fn check_plan(&self, plan: &Transaction, waived: &[CauseCode]) -> Vec<PlannedCheck> {
        let config = self.config();
        let (Some(driver), Some(upgrade)) = (self.driver.as_deref(), &config.upgrade) else {
            return Vec::new();
        };
        let own = driver.status().await;
        let subject = Subject {
            stage: Stage::Plan,
            config: &config,
            upgrade,
            search_path: self.search_path.as_deref(),
            to: Some(&plan.to),
            server: own
                .as_ref()
                .map(|own| Server::in_plan(plan, &self.node, driver, own))
                .map_err(Clone::clone),
        };
        let mut found = Vec::new();
        for check in Check::of(subject.stage) {
            let Err(error) = conclude(check.run(&subject).await, &mut Vec::new()) else { continue };
            found.push(PlannedCheck {
                node: self.node.to_string(),
                unchecked: matches!(error, StepError::NotYet(_)),
                waived: check.is_waived(|code| waived.contains(code)),
                problem: config.hide_secrets(&error.to_string()),
                code: error.into_cause().any_code(),
            });
        }
        found
    }

    /// Checks that this node's server could replicate from every other node, since any of them may become master.
    async fn check_dials(&self, context: &StepContext) -> Result<(), StepError> {
        for node in context.transaction.topology.members.keys().filter(|node| **node != self.node) {
            let Some(dial) = self.dial(node) else { continue };
            let mut tries = 1;
            while let Err(why) = self.check_dial(node, &dial).await {
                if tries >= TRIES_MAX {
                    return Err(StepError::Failed(why));
                }
                tries += 1;
                self.clock.sleep(super::PERIOD).await;
            }
        }
        Ok(())
    }

    /// Records the snapshot's location, which is the last output line of the `save_snapshot` hook, in the agreed state. Does
    /// nothing if the mesh's format level is too low for that entry.
    async fn record_snapshot(&self, run: &StepRun<'_>) {
        if let Some(place) = run.output.last()
            && self.state().format >= format::SAVED
        {
            let snapshot = SavedSnapshot { node: self.node.clone(), place: place.clone() };
            let _logged = self.propose(Entry::Saved { at: self.now(), snapshot }).await;
        }
    }
}

/// Combines the verdicts of one check, and adds its warnings to `notes`.
fn conclude(verdicts: Vec<Verdict>, notes: &mut Vec<String>) -> Result<(), StepError> {
    let mut failure = None;
    let mut problems = Vec::new();
    for verdict in verdicts {
        match verdict {
            Verdict::Passed(_) => {}
            Verdict::Warning(warning) => notes.push(warning.problem),
            Verdict::Failed(code, obstacle) => {
                failure = Some(code);
                problems.push(checks::describe(&obstacle));
            }
            Verdict::Unknown(cause) => return Err(StepError::NotYet(cause)),
        }
    }
    failure.map_or(Ok(()), |code| Err(StepError::fails(code, problems.join("; "))))
}

/// Returns whether `node` is responsible for saving its shard's snapshot. That is the first replica in upgrade order that has the
/// shard's data, or the master if there is no such replica.
fn saves_snapshot(transaction: &Transaction, node: &PeerName) -> bool {
    let topology = &transaction.topology;
    let of_shard = || {
        transaction
            .batches
            .iter()
            .flatten()
            .filter(|other| topology.shard_of(other) == topology.shard_of(node))
    };
    let replica = of_shard().find(|other| !topology.is_master(other) && !transaction.is_stranded(other));
    replica.or_else(|| topology.master_of(node)) == Some(node)
}
