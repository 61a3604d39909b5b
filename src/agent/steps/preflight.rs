//! The preflight step, which checks that this node can be upgraded before anything is changed.

use segue_api::{cause_code::CauseCode, remarks::PlannedCheck};
use segue_config::Config;
use segue_core::PeerName;
use segue_store::{
    cause::{Cause, StepError},
    driver::StoreStatus,
    finding::{Finding, Occasion, decide},
};
use segue_upgrade::{
    format,
    state::Entry,
    steps::{Generation, Step},
    transaction::{SavedSnapshot, Transaction},
};

use super::{StepContext, StepRun};
use crate::{
    Agent,
    checks::{Check, Method, Server, Stage, Subject},
    is_release, routes,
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
    pub(crate) async fn preflight(
        &self,
        context: &StepContext,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let transaction = &context.transaction;
        let own = self.await_status(context).await?;
        let is_upgraded = self.runs_new_release(context, &own)?;
        self.make_listed_checks(context, &own, run).await?;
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
            self.clock.sleep(crate::PERIOD).await;
        }
    }

    /// Checks that this node knows the plan's master, and that its server still has the planned role.
    pub(crate) async fn check_master(
        &self,
        context: &StepContext,
        own: &StoreStatus,
        _: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let cause = match context.transaction.topology.master_of(&self.node) {
            None => Cause::NoSingleMaster { shard: None },
            Some(master) if *master != self.node && self.dial(master).is_none() => {
                Cause::MissingPeer { node: self.node.clone(), peer: master.clone() }
            }
            Some(master) if own.is_master != (*master == self.node) => {
                Cause::RoleChanged { is_master: own.is_master }
            }
            Some(_) => return Ok(()),
        };
        Err(StepError::Failed(cause))
    }

    pub(crate) async fn check_all_shards(
        &self,
        context: &StepContext,
        _: &StoreStatus,
        _: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        self.check_shards(context, Step::Preflight).await
    }

    /// Records the server as it is, and checks that both releases start with that.
    pub(crate) async fn check_start(
        &self,
        context: &StepContext,
        own: &StoreStatus,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        self.await_known_managers(context)?;
        self.record_old_store(context, own, run).await;
        if self.runs_new_release(context, own)? { Ok(()) } else { self.check_both_start(context, run).await }
    }

    /// The order of the nodes depends on the managers, which a sidecar that was just started has discovered only in its checks.
    fn await_known_managers(&self, context: &StepContext) -> Result<(), StepError> {
        if context.driver.managers().are_on_own_host()
            && self.state().format >= format::MANAGERS
            && !context.transaction.topology.hosts_manager(&self.node)
        {
            let why = "the other sidecars don't know yet that a manager runs on this node's host";
            return Err(StepError::waits(CauseCode::AWAITING_MESH, why));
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
        let config = self.config();
        let server = Ok(Server::in_plan(transaction, &self.node, &**driver, own));
        let subject = Subject {
            sidecar: Some((self, transaction)),
            ..Subject::new(
                Stage::Preflight,
                (&config, upgrade),
                self.search_path.as_deref(),
                Some(&transaction.to),
                server,
            )
        };
        let is_waived = |code: &CauseCode| routes::is_waived(code, transaction);
        for (check, method) in Check::of(subject.stage) {
            if let Method::Sidecar(make) = method {
                make(self, context, own, run).await?;
            } else {
                let findings = with_waiver(check, check.run(method, &subject).await, is_waived);
                run.output.extend(decide(findings, Occasion::Preflight, is_waived)?);
            }
        }
        match subject.routes.get() {
            Some(Some(survey)) => self.have_probed(survey, transaction).await,
            _ => Ok(()),
        }
    }

    /// Makes this node's quick checks for a plan, and returns those that don't pass.
    pub(crate) async fn check_plan(&self, plan: &Transaction, waived: &[CauseCode]) -> Vec<PlannedCheck> {
        let config = self.config();
        let (Some(driver), Some(upgrade)) = (self.driver.as_deref(), &config.upgrade) else {
            return Vec::new();
        };
        let own = driver.status().await;
        let server =
            own.as_ref().map(|own| Server::in_plan(plan, &self.node, driver, own)).map_err(Clone::clone);
        let subject = Subject::new(
            Stage::Plan,
            (&config, upgrade),
            self.search_path.as_deref(),
            Some(&plan.to),
            server,
        );
        let mut found = Vec::new();
        for (check, method) in Check::of(subject.stage) {
            let findings =
                with_waiver(check, check.run(method, &subject).await, |code| waived.contains(code));
            found.extend(planned_check(&config, &self.node, findings, waived));
        }
        found
    }

    /// Checks that this node's server could replicate from every other node, since any of them may become master.
    pub(crate) async fn check_dials(
        &self,
        context: &StepContext,
        _: &StoreStatus,
        _: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        if context.transaction.topology.has_shards() {
            return Ok(());
        }
        for node in context.transaction.topology.members.keys().filter(|node| **node != self.node) {
            let Some(dial) = self.dial(node) else { continue };
            let mut tries = 1;
            while let Err(why) = self.check_dial(node, &dial).await {
                if tries >= TRIES_MAX {
                    return Err(StepError::Failed(why));
                }
                tries += 1;
                self.clock.sleep(crate::PERIOD).await;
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

/// Lets the waiver of a check also cover the failure to make it.
fn with_waiver(
    check: &Check,
    mut findings: Vec<Finding>,
    is_waived: impl Fn(&CauseCode) -> bool,
) -> Vec<Finding> {
    if let Some((waiver, _)) = check.waiver().filter(|(waiver, _)| is_waived(waiver)) {
        for finding in &mut findings {
            finding.waiver.get_or_insert_with(|| waiver.clone());
        }
    }
    findings
}

/// Predicts how the preflight of `node` would respond to the findings of one check. Returns `None` if they pass without a waiver.
pub(crate) fn planned_check(
    config: &Config,
    node: &PeerName,
    findings: Vec<Finding>,
    waived: &[CauseCode],
) -> Option<PlannedCheck> {
    let error = decide(findings.clone(), Occasion::Preflight, |_| false).err()?;
    Some(PlannedCheck {
        node: node.to_string(),
        unchecked: matches!(error, StepError::NotYet(_)),
        waived: decide(findings, Occasion::Preflight, |code| waived.contains(code)).is_ok(),
        problem: config.hide_secrets(&error.to_string()),
        code: error.into_cause().any_code(),
    })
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
