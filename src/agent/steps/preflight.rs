//! The preflight step, which checks that this node can be upgraded before anything is changed.

use segue_api::cause_code::CauseCode;
use segue_core::PeerName;
use segue_hosts::helper::WARNING;
use segue_store::{
    cause::{Cause, StepError},
    driver::StoreStatus,
    finding::{Occasion, decide},
};
use segue_upgrade::{
    compat::Feature,
    state::Entry,
    steps::{Generation, Step},
    transaction::{SavedSnapshot, Transaction},
};

use super::{StepContext, StepRun};
use crate::{
    PERIOD,
    checks::{Check, CheckStage, Method, Server, SidecarCheck, Subject, plan},
    node::is_release,
    routes,
};

/// Number of attempts to reach this node's server, or a link to another node, before the preflight fails. A failure aborts the
/// whole upgrade, so a single timeout on a busy server shouldn't cause one.
const TRIES_MAX: u32 = 3;

impl StepContext<'_> {
    pub(super) async fn preflight(&self, run: &mut StepRun<'_>) -> Result<(), StepError> {
        let transaction = &self.transaction;
        let own = self.await_status().await?;
        let is_upgraded = self.runs_new_release(&own)?;
        self.make_listed_checks(&own, run).await?;
        run.output.extend(plan::unsaved_roles(self.node).map(|text| format!("{WARNING}{text}")));
        if !saves_snapshot(transaction, &self.node.name) {
            return Ok(());
        }
        if let Some(hook) = &self.upgrade.hooks.save_snapshot {
            self.node.while_saving(self.run_hook_for(Generation::Old, hook, run)).await?;
            self.record_snapshot(run).await;
        }
        if is_upgraded { Ok(()) } else { self.assess_upgrade(run).await }
    }

    async fn await_status(&self) -> Result<StoreStatus, StepError> {
        let mut tries = 1;
        loop {
            match self.driver.status().await {
                Ok(own) => return Ok(own),
                Err(error) if tries >= TRIES_MAX => return Err(StepError::Failed(Cause::StoreSilent(error))),
                Err(_) => tries += 1,
            }
            self.node.clock.sleep(PERIOD).await;
        }
    }

    /// Checks that this node knows the plan's master, and that its server still has the planned role.
    fn check_master(&self, own: &StoreStatus) -> Result<(), StepError> {
        let cause = match self.transaction.topology.master_of(&self.node.name) {
            None => Cause::NoSingleMaster { shard: None },
            Some(master) if *master != self.node.name && self.node.dial(master).is_none() => {
                Cause::MissingPeer { node: self.node.name.clone(), peer: master.clone() }
            }
            Some(master) if own.is_master != (*master == self.node.name) => {
                Cause::RoleChanged { is_master: own.is_master }
            }
            Some(_) => return Ok(()),
        };
        Err(StepError::Failed(cause))
    }

    /// Records the server as it is, and checks that both releases start with that.
    async fn check_start(&self, own: &StoreStatus, run: &mut StepRun<'_>) -> Result<(), StepError> {
        self.await_known_managers()?;
        self.record_old_store(own, run).await;
        self.outdate_settings();
        self.steps.evidence.health.take_baseline(&self.transaction).await;
        if self.runs_new_release(own)? { Ok(()) } else { self.check_both_start(run).await }
    }

    /// The order of the nodes depends on the managers, which a sidecar that was just started has discovered only in its checks.
    fn await_known_managers(&self) -> Result<(), StepError> {
        if self.driver.managers().are_on_own_host()
            && self.mesh.rules().has(Feature::ManagerHosts)
            && !self.transaction.topology.hosts_manager(&self.node.name)
        {
            let why = "the other sidecars don't know yet that a manager runs on this node's host";
            return Err(StepError::waits(CauseCode::AWAITING_MESH, why));
        }
        Ok(())
    }

    /// Returns whether the server already runs the new release. Fails if it runs neither that nor the old one.
    fn runs_new_release(&self, own: &StoreStatus) -> Result<bool, StepError> {
        let runs = |generation| self.check_release(own, generation).is_ok();
        if self.transaction.follows_servers() && !runs(Generation::Old) && runs(Generation::New) {
            return Ok(true);
        }
        let from = &self.transaction.from;
        match self.node.release_of(own) {
            Some(release) if is_release(&release, from) => Ok(false),
            release => {
                let found = release.map_or(own.version.clone(), |release| release.to_string());
                Err(StepError::Failed(Cause::NotOldRelease { found, from: from.clone() }))
            }
        }
    }

    /// Fails at the first check that fails, and waits at one that can't be made. A waived check is still made, because it may
    /// prepare the server, and so that the journal shows what was accepted.
    async fn make_listed_checks(&self, own: &StoreStatus, run: &mut StepRun<'_>) -> Result<(), StepError> {
        let Self { driver, upgrade, transaction, .. } = self;
        let config = self.node.config();
        let server = Ok(Server::in_plan(transaction, &self.node.name, *driver, own));
        let subject = Subject {
            sidecar: Some((&self.steps.routes, transaction)),
            ..Subject::new(
                CheckStage::Preflight,
                (&config, upgrade),
                &*self.node.host,
                Some(&transaction.to),
                server,
            )
        };
        let is_waived = |code: &CauseCode| routes::is_waived(code, transaction);
        for (check, method) in Check::of(subject.stage) {
            match method {
                Method::Sidecar(SidecarCheck::Master) => self.check_master(own)?,
                Method::Sidecar(SidecarCheck::Shards) => self.check_shards(Step::Preflight).await?,
                Method::Sidecar(SidecarCheck::Dials) => self.check_dials().await?,
                Method::Sidecar(SidecarCheck::Start) => self.check_start(own, run).await?,
                Method::Host(_) | Method::Server(_) => {
                    let findings = check.with_waiver(check.run(method, &subject).await, is_waived);
                    run.output.extend(decide(findings, Occasion::Preflight, is_waived)?);
                }
            }
        }
        match subject.routes.get() {
            Some(Some(survey)) => self.steps.routes.have_probed(survey, transaction).await,
            _ => Ok(()),
        }
    }

    /// Checks that this node's server could replicate from every other node, since any of them may become master.
    async fn check_dials(&self) -> Result<(), StepError> {
        if self.transaction.topology.has_shards() {
            return Ok(());
        }
        for node in self.transaction.topology.members.keys().filter(|node| **node != self.node.name) {
            let Some(dial) = self.node.dial(node) else { continue };
            let mut tries = 1;
            while let Err(why) = self.node.check_dial(node, &dial).await {
                if tries >= TRIES_MAX {
                    return Err(StepError::Failed(why));
                }
                tries += 1;
                self.node.clock.sleep(PERIOD).await;
            }
        }
        Ok(())
    }

    /// Records the snapshot's location, which is the last output line of the `save_snapshot` hook, in the agreed state.
    async fn record_snapshot(&self, run: &StepRun<'_>) {
        if let Some(place) = run.output.last() {
            let snapshot = SavedSnapshot { node: self.node.name.clone(), place: place.clone() };
            let _logged = self.mesh.propose(Entry::Saved { at: self.mesh.now(), snapshot }).await;
        }
    }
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
