//! Verifies that a release would start on this node, before the running server is stopped.
//!
//! The `check_start` hook does this if it is configured. Otherwise, the sidecar scans the server's config files for options that
//! the old release doesn't support. A newer server adds such options when it rewrites its config, which a manager triggers on
//! every failover.

use futures_util::future::OptionFuture;
use segue_api::code::Code;
use segue_core::Release;
use segue_hosts::helper::Task;
use segue_store::{
    cause::{Cause, StepError},
    driver::StoreStatus,
};
use segue_upgrade::steps::Generation;

use super::{StepContext, StepRun, old_store::OldStore};
use crate::node::change::release_of;

impl StepContext<'_> {
    /// Checks during preflight that both the old and the new release would start on this node.
    pub(super) async fn check_both_start(&self, run: &mut StepRun<'_>) -> Result<(), StepError> {
        if self.upgrade.host.is_some() {
            self.try_on_host(Task::Check, Generation::New, run).await?;
        }
        if self.upgrade.hooks.check_start.is_none() {
            // The old release runs with these files, so an objection may be about a change that is meant for the new one.
            let checked = self.check_files(&self.transaction.from, run).await;
            if let Err(StepError::Failed(why) | StepError::NotYet(why)) = checked {
                run.output.push(why.to_string());
            }
            return Ok(());
        }
        self.run_start_check(Generation::New, run).await?;
        self.run_start_check(Generation::Old, run).await
    }

    /// Prepares to stop the running server. In an upgrade, this records the server's settings and users. In a rollback, it checks
    /// that the old release would start. Everything that can refuse the stop comes before the first change.
    pub(super) async fn prepare_stop(
        &self,
        own: &StoreStatus,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let old = &self.transaction.from;
        let generation = self.node.target_generation(&self.transaction);
        let runs_old = self.check_release(own, Generation::Old).is_ok();
        OptionFuture::from(self.node.upkeep().map(|upkeep| upkeep.release_backlog())).await.transpose()?;
        match (generation, &self.upgrade.hooks.check_start) {
            (Generation::New, _) if runs_old => {
                self.steps.evidence.measure_before_stop().await;
                self.record_old_store(own, run).await;
            }
            (Generation::New, _) => {}
            (Generation::Old, Some(_)) if !runs_old => self.run_start_check(generation, run).await?,
            (Generation::Old, None) if !runs_old => self.check_files(old, run).await?,
            _ => return Ok(()),
        }
        // A server that is taken back after a failed start may never have got its settings.
        let has_served = self.node.has_served(&self.transaction);
        if has_served && let Some(before) = self.old_store() {
            self.record_settings(before, run).await;
        }
        self.check_start_config().await?;
        self.check_start_hook()?;
        self.check_room_in_place().await?;
        let is_foreign = self.transaction.changed_outside(&self.node.name).is_some();
        // Clients may have written to a master in place although its start has counted as failed.
        let may_have_served = has_served || is_foreign || self.keeps_role() && !own.loading;
        if self.upgrade.host.is_some() && (generation == Generation::New || may_have_served) {
            self.try_on_host(Task::Examine, generation, run).await?;
            if self.node.upstream(&self.transaction).is_none() || run.is_only_copy {
                self.node.while_saving(self.try_on_host(Task::ExamineContent, generation, run)).await?;
            }
            self.touch(run).await?;
            self.try_on_host(Task::Provide, generation, run).await?;
        }
        Ok(())
    }

    async fn run_start_check(&self, generation: Generation, run: &mut StepRun<'_>) -> Result<(), StepError> {
        let Some(hook) = self.upgrade.hooks.check_start.as_ref().filter(|hook| !hook.is_built_in()) else {
            return Ok(());
        };
        let checked = self.run_hook_for(generation, hook, run).await;
        checked.map_err(|error| match error {
            StepError::Failed(why) => self.would_not_start(release_of(&self.transaction, generation), why),
            waits => waits,
        })
    }

    /// Runs an `[upgrade.host]` task that verifies that a release would start.
    async fn try_on_host(
        &self,
        task: Task,
        generation: Generation,

        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        self.run_task(task, generation, run).await.map_err(|error| match error {
            // The other tasks fail for a package, a disk or the data.
            StepError::Failed(Cause::Family(_, why)) if task == Task::Examine => {
                StepError::Failed(Cause::Family(Code::ConfigCheck, why))
            }
            other => other,
        })
    }

    fn would_not_start(&self, release: &Release, why: Cause) -> StepError {
        StepError::Failed(Cause::WouldNotStart {
            release: release.clone(),
            node: self.node.name.clone(),
            why: Box::new(why),
        })
    }

    /// Scans the config files that the server has loaded for options that `release` doesn't support.
    async fn check_files(&self, release: &Release, run: &mut StepRun<'_>) -> Result<(), StepError> {
        let before = self.old_store();
        let files = self.driver.setup().settings_files().await?;
        let has_own_file =
            |before: &OldStore| !before.files.is_empty() && before.files.first() != files.first();
        if before.as_ref().is_some_and(has_own_file) {
            return Ok(());
        }
        for file in files {
            let text = match self.node.host.read_config_file(&file) {
                Ok(content) => String::from_utf8_lossy(&content).into_owned(),
                Err(error) => {
                    run.output.push(format!(
                        "it is not checked whether {release} can read the configuration file {}: {error}; let the hook \
                         check_start do it",
                        file.display()
                    ));
                    continue;
                }
            };
            if let Some(unknown) = self.node.relay.protocol().unknown_setting(&text, release) {
                let why = Cause::UnknownSetting { name: unknown.name, file, line: unknown.line };
                return Err(self.would_not_start(release, why));
            }
        }
        Ok(())
    }
}
