//! The steps from setting the data aside to confirming that the restarted server is in sync.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use futures_util::future::OptionFuture;
use segue_api::{cause_code::CauseCode, code::Code};
use segue_core::Release;
use segue_hosts::helper::Task;
use segue_store::{
    cause::{Cause, DriverError, StepError},
    driver::StoreStatus,
    position::Progress,
};
use segue_upgrade::{
    journal::Measurement,
    rollback::{outages::ServerReport, queries::RepairQueries},
    steps::{Generation, Step},
};

use super::{StepContext, StepRun, hooks::REPORT_TIME};
use crate::{
    failures,
    node::{
        change::{is_rolling_back, release_of},
        is_release, node_at,
    },
};

/// How long a server may stay unreachable before the start hook is run again. The server may have crashed or never come up.
const SILENCE_MAX: Duration = Duration::from_secs(14);

/// How long to wait for managers (such as Sentinels) to come back after a hook has restarted them.
const MANAGER_TIME_MAX: Duration = Duration::from_secs(20);

impl StepContext<'_> {
    pub(super) async fn set_aside(&self, run: &mut StepRun<'_>) -> Result<(), StepError> {
        if !run.hook_done {
            if self.driver.status().await.is_ok() {
                return Err(StepError::Failed(Cause::RunsAgain(self.node.name.clone())));
            }
            self.check_doubtful_choice().await?;
            self.observe_other_copy(run).await?;
            run.has_final_save = self.has_final_save(run).await;
            self.align_before_conversion(run).await;
        }
        self.run_once(&self.upgrade.hooks.set_aside, run).await?;
        self.report_omissions(run).await?;
        self.report_replaced_log(run).await
    }

    pub(super) async fn start_store(&self, run: &mut StepRun<'_>) -> Result<(), StepError> {
        if !run.hook_done {
            self.steps.roles.was_second_master.store(false, Relaxed);
            // The server may have been started, and then elected, while this sidecar was down.
            run.hook_done = self.transaction.topology.is_master(&self.node.name)
                && !self.keeps_role()
                && self.driver.status().await.is_ok();
        }
        if !run.hook_done {
            self.clear_start(run).await?;
            self.check_start_hook_after_failure().await?;
            self.align_before_start(run).await?;
            self.expect_load();
        }
        let started = self.run_once(&self.upgrade.hooks.start, run).await;
        if matches!(started, Err(StepError::Failed(_))) {
            self.report_failed_start().await;
        }
        started.map_err(|error| match error {
            StepError::Failed(Cause::Hook { fault, why }) => {
                StepError::Failed(Cause::Hook { fault, why: why + &self.log_tail() })
            }
            other => other,
        })?;
        let own = self.check_started(run).await?;
        self.bar_promotion(&own, run).await;
        self.check_chosen_log(&own)?;
        self.compare_keys().await?;
        self.report_evictions().await?;
        self.settle_host(run).await?;
        self.conclude_load(run)?;
        self.check_replica(&own).await?;
        let generation = self.node.target_generation(&self.transaction);
        self.check_release(&own, generation)?;
        // A cluster decides itself which node is master, and lets no second one accept writes.
        if self.transaction.topology.has_shards() {
            return Ok(());
        }
        let Some(master) =
            self.transaction.topology.master_of(&self.node.name).filter(|master| **master != self.node.name)
        else {
            return Ok(());
        };
        if !self.steps.roles.was_second_master.load(Relaxed) {
            return Ok(());
        }
        let cause = Cause::SecondMaster { master: master.clone() };
        match generation {
            Generation::New => Err(StepError::Failed(cause)),
            // A rollback must not fail because of it: the node is needed on the old release.
            Generation::Old => {
                run.output.push(cause.to_string());
                Ok(())
            }
        }
    }

    /// Records that a master's process may have served for a moment, which only its log can rule out.
    async fn report_failed_start(&self) {
        let Self { node, mesh, transaction, .. } = self;
        if transaction.repairs().is_some() && transaction.topology.is_master(&node.name) {
            failures::report_server(node, mesh, transaction, ServerReport::FailedStart).await;
        }
    }

    /// Has the host do what it has put off until the server runs again, which includes restarting its managers.
    async fn settle_host(&self, run: &mut StepRun<'_>) -> Result<(), StepError> {
        if run.is_settled || self.upgrade.host.is_none() {
            return Ok(());
        }
        // Another manager may have failed while the server was loading. It gets some time to return first.
        let is_recent = self.hook_ended_at().is_some_and(|at| self.node.clock.since(at) < MANAGER_TIME_MAX);
        if is_recent
            && self.is_early(run.action)
            && let Some(why) = self.driver.managers().needed()
        {
            return Err(StepError::waits(Code::GateManager, why));
        }
        self.run_task(Task::Settle, self.node.target_generation(&self.transaction), run).await?;
        run.is_settled = true;
        Ok(())
    }

    /// Waits until this node's server is connected to the agreed master and has caught up with it.
    pub(super) async fn catch_up(&self, run: &mut StepRun<'_>) -> Result<(), StepError> {
        let own = self.check_started(run).await?;
        // The link may need a setting that was lost, such as the master's password.
        if !run.has_settings && !own.loading && run.step == Step::CatchUp {
            let lost = self.restore_settings(run).await?;
            if !lost.is_empty() {
                run.output.push(Cause::SettingsLost(lost).to_string());
            }
            run.has_settings = true;
        }
        if let Some(master) = self.transaction.topology.master_of(&self.node.name)
            && *master == self.node.name
        {
            return match own {
                StoreStatus { loading: true, .. } => Err(StepError::NotYet(Cause::Loading)),
                StoreStatus { is_master: false, .. } if self.keeps_role() => {
                    Err(StepError::waits(CauseCode::ROLES_UNSETTLED, "the server is not master yet"))
                }
                _ => Ok(()),
            };
        }
        if self.is_chosen() {
            return Err(StepError::waits(CauseCode::ROLES_UNSETTLED, "the server is not master yet"));
        }
        self.check_replica(&own).await?;
        if own.loading {
            return Err(StepError::NotYet(Cause::Loading));
        }
        let dial = self.node.upstream(&self.transaction);
        let is_direct =
            self.transaction.topology.has_shards() || own.follows.is_none() || own.follows == dial;
        if own.is_master || !own.link_up || !is_direct && self.driver.managers().known().is_empty() {
            return Err(StepError::NotYet(Cause::Unlinked { is_starting: true }));
        }
        self.check_lag(&own).await?;
        Ok(OptionFuture::from(self.node.upkeep().map(|upkeep| upkeep.allow_promotion()))
            .await
            .unwrap_or(Ok(()))?)
    }

    /// Checks that this node's server is at most `lag_bytes_max` behind its master.
    pub(super) async fn check_lag(&self, own: &StoreStatus) -> Result<(), StepError> {
        let Some(store) = self
            .transaction
            .topology
            .master_of(&self.node.name)
            .and_then(|master| self.node.store_of(master))
        else {
            return Ok(());
        };
        let master = self.driver.status_of(&store).await?;
        if self.driver.progress(&own.position(), &master.position()) == Progress::Incomparable {
            return Ok(());
        }
        // This node's server is asked again after its master, so that it does not seem to be behind when it is not.
        let own = self.driver.status().await?;
        let behind = self.driver.progress(&own.position(), &master.position()).bytes_behind().unwrap_or(0);
        if behind > self.upgrade.lag_bytes_max {
            let max = self.upgrade.lag_bytes_max;
            return Err(StepError::NotYet(Cause::Lag { behind, max }));
        }
        Ok(())
    }

    /// Checks that this node's server runs the expected release, and that the agreed state records this.
    pub(super) async fn confirm_release(&self, run: &mut StepRun<'_>) -> Result<(), StepError> {
        let generation = self.node.target_generation(&self.transaction);
        // The server may have gone down since it was in sync.
        self.catch_up(run).await?;
        // New links are translated for the release that the relay knows, so that has to be up to date too.
        self.node.relay.ask_own_release().await;
        let own = self.driver.status().await?;
        self.check_release(&own, generation)?;
        // The next transaction reads the releases from the registry.
        self.await_registration(release_of(&self.transaction, generation))?;
        self.await_managers(run)?;
        // An upgrade measures the memory at its gate, which a rollback lacks.
        if is_rolling_back(&self.transaction) {
            self.check_own_room().await?;
            self.warn_of_restarts(run).await;
        } else if generation == Generation::New
            && let Some(assessor) = self.steps.evidence.assessor(&self.transaction)
        {
            assessor.begin().await;
        }
        self.journal_absence().await;
        run.output.insert(0, format!("runs {}-{}", own.store, own.version));
        Ok(())
    }

    /// Journals the absence of the server, whose restart is complete.
    async fn journal_absence(&self) {
        if let Some(absence) = self.steps.absence.end(self.node.clock.now()) {
            self.mesh
                .journal(Measurement::Absent { ms: absence.as_millis().try_into().unwrap_or(u64::MAX) })
                .await;
        }
    }

    /// Waits until the agreed state records that this node's server runs `release`.
    pub(super) fn await_registration(&self, release: &Release) -> Result<(), StepError> {
        let state = self.mesh.state();
        let registered =
            state.nodes.get(&self.node.name).and_then(|node| node.release.as_deref()?.parse().ok());
        if registered.is_some_and(|registered| is_release(&registered, release)) {
            return Ok(());
        }
        let why = format!("the other sidecars don't know yet that the server runs {release}");
        Err(StepError::waits(CauseCode::AWAITING_MESH, why))
    }

    /// During a rollback, waits for all managers (such as Sentinels) to come back, since the hooks may have restarted them along
    /// with the server, and to learn of a restored master. The wait has a timeout, because a missing manager must not fail a rollback. During an upgrade, a health
    /// gate waits for them instead.
    fn await_managers(&self, run: &mut StepRun<'_>) -> Result<(), StepError> {
        let Some(hook_ended_at) = self.hook_ended_at() else { return Ok(()) };
        if self.node.target_generation(&self.transaction) == Generation::New {
            return Ok(());
        }
        let silent = self.driver.managers().silent(Some(hook_ended_at));
        let Some(why) = silent.or_else(|| self.uninformed_manager()) else { return Ok(()) };
        if self.node.clock.since(hook_ended_at) < MANAGER_TIME_MAX {
            return Err(StepError::NotYet(Cause::Family(Code::GateManager, why)));
        }
        run.output.push(why);
        Ok(())
    }

    /// Describes a manager that still leads clients to a master which the rollback has replaced. The role loop informs it, but only
    /// while the rollback lasts.
    fn uninformed_manager(&self) -> Option<String> {
        let master = self.transaction.topology.master()?;
        self.transaction.repairs()?.revived.get(master)?;
        self.driver.managers().known().into_iter().find_map(|manager| {
            let named = node_at(&self.node.config(), &manager.master).filter(|named| named != master)?;
            Some(format!("{} still report {named} as the master, instead of {master}", manager.description))
        })
    }

    /// Returns the server's status after the start hook has run. Reruns the hook if the server stays unreachable for too long.
    async fn check_started(&self, run: &mut StepRun<'_>) -> Result<StoreStatus, StepError> {
        match self.driver.status().await {
            Ok(own) => {
                run.silent_since = None;
                Ok(own)
            }
            Err(error) => {
                let was_silent = run.silent_since.is_some();
                let silence = self.node.clock.since(*run.silent_since.get_or_insert(self.node.clock.now()));
                let time_left = self.mesh.time_left(run.action).unwrap_or_default();
                if is_restart_due(silence, time_left) && self.mesh.claim(run.action).await {
                    self.clear_start(run).await?;
                    self.report_failed_start().await;
                    run.output.push("the server does not answer, so it is started again".to_owned());
                    let started = self.run_hook(&self.upgrade.hooks.start, run).await;
                    run.silent_since = Some(self.node.clock.now());
                    started?;
                }
                let tail = if was_silent { self.log_tail() } else { String::new() };
                let lacks_service = was_silent && self.keeps_role() && !is_rolling_back(&self.transaction);
                let remedy =
                    if lacks_service { "; if it can't start, run segue upgrade rollback" } else { "" };
                Err(StepError::NotYet(Cause::StoreSilent(DriverError::NotYet(format!(
                    "{error}{remedy}{tail}"
                )))))
            }
        }
    }

    /// Waits until the server is a replica, unless it is the agreed master. The demotion itself is done by the role loop.
    async fn check_replica(&self, own: &StoreStatus) -> Result<(), StepError> {
        match self.transaction.topology.master_of(&self.node.name) {
            _ if self.is_chosen() => Ok(()),
            None => Err(StepError::waits(
                CauseCode::ROLES_UNSETTLED,
                "the sidecars have not agreed on a master yet",
            )),
            Some(master) if self.transaction.topology.has_shards() => {
                self.join_shard(self.driver, master).await
            }
            Some(master) if own.is_master && *master != self.node.name => {
                Err(StepError::NotYet(Cause::UnagreedMaster))
            }
            Some(_) => Ok(()),
        }
    }
}

/// Returns whether to run the start hook again for a server that doesn't answer. With a short time limit, that is due after half
/// of it. Just before the step's deadline, the hook would be killed halfway, so the restart is left to the next attempt.
fn is_restart_due(silence: Duration, time_left: Duration) -> bool {
    silence >= SILENCE_MAX.min(time_left) && time_left >= REPORT_TIME
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn a_server_is_restarted_only_if_the_hook_has_time_to_finish() {
        assert!(is_restart_due(SILENCE_MAX, REPORT_TIME));
        assert!(!is_restart_due(SILENCE_MAX, REPORT_TIME.saturating_sub(Duration::from_millis(1))));
    }

    #[test]
    fn a_server_is_restarted_within_a_short_time_limit_too() {
        let restarted_after = |limit_s: u64| {
            (0..limit_s)
                .find(|at| is_restart_due(Duration::from_secs(*at), Duration::from_secs(limit_s - at)))
        };
        assert_eq!([300, 20, 10].map(restarted_after), [SILENCE_MAX.as_secs(), 10, 5].map(Some));
    }
}
