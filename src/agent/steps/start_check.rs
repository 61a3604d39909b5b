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
    config_file,
    driver::StoreStatus,
};
use segue_upgrade::steps::Generation;

use super::{StepContext, StepRun, old_store::OldStore, release_of};
use crate::Agent;

impl Agent {
    /// Checks during preflight that both the old and the new release would start on this node.
    pub(crate) async fn check_both_start(
        &self,
        context: &StepContext,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        if context.upgrade.host.is_some() {
            self.try_on_host(Task::Check, Generation::New, context, run).await?;
        }
        if context.upgrade.hooks.check_start.is_none() {
            // The old release runs with these files, so an objection may be about a change that is meant for the new one.
            let checked = self.check_files(context, &context.transaction.from, run).await;
            if let Err(StepError::Failed(why) | StepError::NotYet(why)) = checked {
                run.output.push(why.to_string());
            }
            return Ok(());
        }
        self.run_start_check(context, Generation::New, run).await?;
        self.run_start_check(context, Generation::Old, run).await
    }

    /// Prepares to stop the running server. In an upgrade, this records the server's settings and users. In a rollback, it checks
    /// that the old release would start. Everything that can refuse the stop comes before the first change.
    pub(crate) async fn prepare_stop(
        &self,
        context: &StepContext,
        own: &StoreStatus,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let old = &context.transaction.from;
        let generation = self.target_generation(&context.transaction);
        let runs_old = self.check_release(context, own, Generation::Old).is_ok();
        OptionFuture::from(self.upkeep().map(|upkeep| upkeep.release_backlog())).await.transpose()?;
        match (generation, &context.upgrade.hooks.check_start) {
            (Generation::New, _) if runs_old => {
                let usage = OptionFuture::from(self.upkeep().map(|upkeep| upkeep.usage(None))).await;
                *self.usage_before.lock() = usage.and_then(Result::ok);
                self.record_old_store(context, own, run).await;
            }
            (Generation::New, _) => {}
            (Generation::Old, Some(_)) if !runs_old => self.run_start_check(context, generation, run).await?,
            (Generation::Old, None) if !runs_old => self.check_files(context, old, run).await?,
            _ => return Ok(()),
        }
        // A server that is taken back after a failed start may never have got its settings.
        let has_served = self.has_served(&context.transaction);
        if let Some(before) = self.old_store(context).filter(|_| has_served) {
            self.record_settings(before, run).await;
        }
        self.check_room_in_place(context).await?;
        let is_foreign = context.transaction.changed_outside(&self.node).is_some();
        if context.upgrade.host.is_some() && (generation == Generation::New || has_served || is_foreign) {
            self.try_on_host(Task::Examine, generation, context, run).await?;
            if self.upstream(&context.transaction).is_none() {
                self.while_saving(self.try_on_host(Task::ExamineContent, generation, context, run)).await?;
            }
            self.touch(run).await?;
            self.try_on_host(Task::Provide, generation, context, run).await?;
        }
        Ok(())
    }

    async fn run_start_check(
        &self,
        context: &StepContext,
        generation: Generation,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let Some(hook) = context.upgrade.hooks.check_start.as_ref().filter(|hook| !hook.is_built_in()) else {
            return Ok(());
        };
        let checked = self.run_hook_for(generation, hook, context, run).await;
        checked.map_err(|error| match error {
            StepError::Failed(why) => self.would_not_start(release_of(&context.transaction, generation), why),
            waits => waits,
        })
    }

    /// Runs an `[upgrade.host]` task that verifies that a release would start.
    async fn try_on_host(
        &self,
        task: Task,
        generation: Generation,
        context: &StepContext,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        self.run_task(task, generation, context, run).await.map_err(|error| match error {
            StepError::Failed(Cause::Family(_, why)) => {
                StepError::Failed(Cause::Family(Code::ConfigCheck, why))
            }
            other => other,
        })
    }

    fn would_not_start(&self, release: &Release, why: Cause) -> StepError {
        StepError::Failed(Cause::WouldNotStart {
            release: release.clone(),
            node: self.node.clone(),
            why: Box::new(why),
        })
    }

    /// Scans the config files that the server has loaded for options that `release` doesn't support.
    async fn check_files(
        &self,
        context: &StepContext,
        release: &Release,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let before = self.old_store(context);
        let files = context.driver.setup().settings_files().await?;
        let has_own_file =
            |before: &OldStore| !before.files.is_empty() && before.files.first() != files.first();
        if before.as_ref().is_some_and(has_own_file) {
            return Ok(());
        }
        for file in files {
            let text = match config_file::read(&file) {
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
            if let Some(unknown) = self.environment.protocol().unknown_setting(&text, release) {
                let why = Cause::UnknownSetting { name: unknown.name, file, line: unknown.line };
                return Err(self.would_not_start(release, why));
            }
        }
        Ok(())
    }
}
