//! Runs the hook of a step, or the task of the host's helper that takes its place.

use std::time::Duration;

use segue_api::{cause_code::CauseCode, code::Code};
use segue_base::process::Fault;
use segue_config::{
    StoreAddress, Upgrade,
    hook::{Hook, Placeholder},
};
use segue_hosts::{
    helper::{Event, Request, Task},
    hooks::{CONVERT, NEEDS_LOG_VARIABLE, SAVED_VARIABLE, SNAPSHOT_VARIABLE},
};
use segue_store::{
    cause::{Cause, StepError},
    control::DataPlan,
};
use segue_upgrade::steps::{Action, Generation, Step};

use super::{StepContext, StepRun, placeholders::ReleaseValues};
use crate::node::change::{accepts_losses, data_plan, release_of};
use segue_upgrade::rollback::queries::RepairQueries;

/// Margin between a hook's timeout and its step's deadline, which leaves time to report the hook's output.
pub const REPORT_TIME: Duration = Duration::from_secs(3);

impl StepContext<'_> {
    /// Runs the step's hook, unless it already succeeded in an earlier try.
    pub(super) async fn run_once(&self, hook: &Hook, run: &mut StepRun<'_>) -> Result<(), StepError> {
        if !run.hook_done {
            self.run_hook(hook, run).await?;
            run.hook_done = true;
        }
        Ok(())
    }

    pub(super) async fn run_hook(&self, hook: &Hook, run: &mut StepRun<'_>) -> Result<(), StepError> {
        let names_master =
            hook.is_built_in() || hook.names(Placeholder::Master) || hook.names(Placeholder::MasterHost);
        if names_master && !self.keeps_role() {
            let is_known = self
                .transaction
                .topology
                .master_of(&self.node.name)
                .is_some_and(|master| *master != self.node.name);
            if !is_known {
                return Err(StepError::waits(
                    CauseCode::ROLES_UNSETTLED,
                    "the sidecars have not agreed on another node as the master yet",
                ));
            }
        }
        self.run_hook_for(self.node.target_generation(&self.transaction), hook, run).await
    }

    /// Runs a hook, filling in its placeholders for a node that is switching to `generation`.
    pub(super) async fn run_hook_for(
        &self,
        generation: Generation,
        hook: &Hook,

        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        if hook.is_built_in() {
            let task = match run.step {
                Step::Preflight => Task::Snapshot,
                Step::Stop => Task::Stop,
                Step::SetAside => Task::SetAside,
                Step::Install => Task::Install,
                _ => Task::Start,
            };
            return self.run_task(task, generation, run).await;
        }
        let converts = self.converts_by_hook(generation, run);
        let value = |placeholder| match placeholder {
            Placeholder::Data if converts => CONVERT.to_owned(),
            _ => self.placeholder_value(placeholder, generation),
        };
        let mut variables =
            Vec::from_iter(run.snapshot_name.as_deref().map(|name| (SNAPSHOT_VARIABLE, name)));
        if converts && run.has_final_save {
            variables.push((SAVED_VARIABLE, "1"));
        } else if converts && !accepts_losses(&self.transaction, generation) {
            variables.push((NEEDS_LOG_VARIABLE, "1"));
        }
        let (output, ended) = self
            .node
            .relay
            .run_hook_with_variables("hook", hook, &value, &variables, &self.hook_limit(run.action))
            .await;
        *self.steps.hook_ended_at.lock() = Some(self.node.clock.now());
        run.output.extend(output);
        ended.map_err(StepError::Failed)
    }

    /// Runs a built-in `[upgrade.host]` task for a node that is switching to `generation`.
    pub(super) async fn run_task(
        &self,
        task: Task,
        generation: Generation,

        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let Self { upgrade, transaction, .. } = self;
        let Some(host) = &upgrade.host else { return Ok(()) };
        let release = release_of(transaction, generation);
        // The step's name alone would suggest that the server is down.
        match task {
            Task::Examine => {
                self.mesh.announce(run.action, format!("trying {release}, while the server runs")).await
            }
            Task::Provide => {
                self.mesh.announce(run.action, format!("installing {release}, while the server runs")).await
            }
            Task::Stop => self.mesh.announce(run.action, "shutting the server down".to_owned()).await,
            _ => {}
        }
        let request = Request {
            needs_room: self.needs_room_in_place() && !self.had_room_when_last_seen(),
            is_only_copy: run.is_only_copy,
            has_final_save: run.has_final_save,
            doubts_load: self.doubts_load(),
            bars_promotion: task == Task::Start && self.bars_at_start(run),
            ..self.node.host_request(task, generation, transaction)
        };
        let limit = self.hook_limit(run.action);
        let mut report = |event| match event {
            Event::Note(note) => run.output.push(note),
            Event::Activity(activity) => *self.node.host_activity.lock() = Some(activity),
            Event::Counted(count) => self.record_count(Some(count)),
            Event::Kept(dir) => self.record_kept(dir),
            Event::NewerFiles(originals) => run.originals = Some(originals.display().to_string()),
            Event::Read(_)
            | Event::Keys(_)
            | Event::StoredData(_)
            | Event::ProcessEnd(_)
            | Event::Aligned(_)
            | Event::Done
            | Event::Failed(_) => {}
        };
        let ended = self.node.clock.within(&limit, self.node.host.run_task(host, request, &mut report)).await;
        *self.steps.hook_ended_at.lock() = Some(self.node.clock.now());
        match ended {
            Some(ended) => ended.map_err(|why| StepError::Failed(Cause::Family(Code::HostFailed, why))),
            None => {
                let why = format!("it has stalled, or exceeded step_time_max, after {} s", limit().as_secs());
                Err(StepError::Failed(Cause::Hook { fault: Fault::TimedOut, why }))
            }
        }
    }

    /// Returns a closure that computes the timeout for a hook starting now. The timeout grows when the action's deadline is
    /// extended, unless the operator has configured a fixed limit.
    pub(super) fn hook_limit<'a>(&'a self, action: &'a Action) -> impl Fn() -> Duration + Sync + 'a {
        let left = self.mesh.time_left(action).unwrap_or_default();
        let deadline = self.mesh.deadline(action);
        let Upgrade { hooks, fixed_limits, host, .. } = &self.upgrade;
        // A host is bound only by the step's limit.
        let own = if host.is_some() && !fixed_limits.hook { Duration::MAX } else { hooks.time_max };
        move || {
            let extension = Duration::from_millis(self.mesh.deadline(action).0.saturating_sub(deadline.0));
            let own = if fixed_limits.hook { own } else { own.saturating_add(extension) };
            own.min(left.saturating_sub(REPORT_TIME).max(left / 2).saturating_add(extension))
        }
    }

    fn placeholder_value(&self, placeholder: Placeholder, generation: Generation) -> String {
        let transaction = &self.transaction;
        let releases = ReleaseValues {
            release: &self.exact_release(generation),
            from: &self.exact_release(Generation::Old),
            to: &transaction.to,
            data: self.data_plan(generation),
        };
        if let Some(value) = self.node.config().own_value(placeholder).or_else(|| releases.get(placeholder)) {
            return value;
        }
        let dial = self.node.upstream(transaction);
        let master = |part: fn(&StoreAddress) -> String| dial.as_ref().map_or_else(String::new, part);
        match placeholder {
            Placeholder::Master => master(ToString::to_string),
            Placeholder::MasterHost => master(|master| master.host().to_owned()),
            Placeholder::MasterPort => master(|master| master.port().to_string()),
            // The config refuses others in the hooks of steps.
            _ => String::new(),
        }
    }

    pub(super) fn data_plan(&self, generation: Generation) -> DataPlan {
        let chosen = self.transaction.revival_of(&self.node.name).and_then(|revival| revival.chosen.as_ref());
        if self.is_chosen() && chosen.is_some_and(|chosen| chosen.copy.is_original) {
            return DataPlan::Keep;
        }
        data_plan(self.driver, self.node.relay.protocol(), &self.transaction, generation)
    }
}
