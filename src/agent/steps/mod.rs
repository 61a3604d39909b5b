//! Steps that run a hook, and steps that wait for the server to be in sync.
//!
//! A step is retried until it succeeds, fails or reaches its deadline. Each try starts from the server's actual status, so a
//! restarted sidecar can pick up where it left off.

pub(crate) mod absence;
pub(crate) mod converge;
pub(crate) mod executor;
pub(crate) mod finalize;
pub mod gates;
pub(crate) mod old_store;
pub(crate) mod only_copy;
pub mod placeholders;
pub mod preflight;
pub(crate) mod progress;
pub(crate) mod room;
pub(crate) mod start_check;
pub(crate) mod stop;
pub(crate) mod switchover;
pub mod upkeep;

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use segue_api::{cause_code::CauseCode, code::Code};
use segue_base::process::{self, Fault};
use segue_config::{
    StoreAddress, Upgrade,
    hook::{Hook, Placeholder},
};
use segue_core::{Protocol, Release};
use segue_hosts::{
    helper::{Event, Request, Task},
    hooks::CONVERT,
};
use segue_store::{
    cause::{Cause, DriverError, StepError},
    control::{DataPlan, Store},
    driver::StoreStatus,
    position::Progress,
};
use segue_upgrade::{
    steps::{Action, Generation, Step},
    transaction::Transaction,
};

use super::{Agent, is_release};
use placeholders::ReleaseValues;

/// Margin between a hook's timeout and its step's deadline, which leaves time to report the hook's output.
pub(crate) const REPORT_TIME: Duration = Duration::from_secs(3);
/// How long a server may stay unreachable before the start hook is run again. The server may have crashed or never come up.
const SILENCE_MAX: Duration = Duration::from_secs(14);

/// How long to wait for managers (such as Sentinels) to come back after a hook has restarted them.
const MANAGER_TIME_MAX: Duration = Duration::from_secs(20);

/// The progress of one attempt at a step. It is kept across the retries within that attempt, so that completed work isn't
/// repeated.
pub struct StepRun<'a> {
    pub action: &'a Action,
    /// The step being executed: either the action's step, or an earlier one that has to be repeated first.
    pub step: Step,
    /// Whether this sidecar process has itself just completed the preceding step, so that the node is unlikely to have changed
    /// since.
    pub follows_last_step: bool,
    /// Set once the server has been inspected to find out which earlier steps must be repeated.
    pub is_examined: bool,
    /// Hook output that has not been reported yet.
    pub output: Vec<String>,
    /// True once the step's hook has succeeded.
    pub hook_done: bool,
    /// When this process first tried the stop step.
    pub stop_tried_at: Option<Instant>,
    /// True once the node has been examined and prepared for its stop.
    pub stop_prepared: bool,
    /// True from the stop's first change on, unless an operator's hook has run without reporting a failure.
    pub is_undoable: bool,
    /// The run ID of the server process that is being stopped, used to detect a restart.
    pub stopped_run: Option<String>,
    /// Set once the restarted server's settings have been restored.
    has_settings: bool,
    is_settled: bool,
    /// When the server stopped answering, or when it was last restarted because of that.
    pub silent_since: Option<Instant>,
    /// When the server that is to be stopped was first seen without its link.
    pub unlinked_since: Option<Instant>,
    /// Number of cluster failover requests in this attempt that paused writes but didn't move the master role.
    pub failover_requests: u32,
}

impl<'a> StepRun<'a> {
    pub const fn new(action: &'a Action, follows_last_step: bool) -> Self {
        Self {
            action,
            step: action.step,
            follows_last_step,
            is_examined: false,
            output: Vec::new(),
            hook_done: false,
            stop_tried_at: None,
            stop_prepared: false,
            is_undoable: false,
            stopped_run: None,
            has_settings: false,
            is_settled: false,
            silent_since: None,
            unlinked_since: None,
            failover_requests: 0,
        }
    }

    /// Moves on to `step` within the same action.
    pub const fn begin(&mut self, step: Step) {
        self.step = step;
        self.hook_done = false;
        self.silent_since = None;
    }
}

/// The server driver, upgrade config and transaction snapshot that a step runs with. The context is rebuilt for each retry.
pub struct StepContext {
    pub driver: Arc<dyn Store>,
    pub upgrade: Upgrade,
    pub transaction: Transaction,
}

impl Agent {
    pub(crate) async fn set_aside(
        &self,
        context: &StepContext,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        if !run.hook_done && context.driver.status().await.is_ok() {
            return Err(StepError::Failed(Cause::RunsAgain(self.node.clone())));
        }
        self.run_once(&context.upgrade.hooks.set_aside, context, run).await
    }

    pub(crate) async fn start_store(
        &self,
        context: &StepContext,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        if !run.hook_done {
            self.was_second_master.store(false, Relaxed);
            // The server may have been started, and then elected, while this sidecar was down.
            run.hook_done = context.transaction.topology.is_master(&self.node)
                && !self.keeps_role(context)
                && context.driver.status().await.is_ok();
        }
        self.run_once(&context.upgrade.hooks.start, context, run).await.map_err(|error| match error {
            StepError::Failed(Cause::Hook { fault, why }) => {
                StepError::Failed(Cause::Hook { fault, why: why + &self.log_tail(context) })
            }
            other => other,
        })?;
        let own = self.check_started(context, run).await?;
        self.settle_host(context, run).await?;
        self.check_replica(context, &own).await?;
        let generation = self.target_generation(&context.transaction);
        self.check_release(context, &own, generation)?;
        // A cluster decides itself which node is master, and lets no second one accept writes.
        if context.transaction.topology.has_shards() {
            return Ok(());
        }
        let Some(master) =
            context.transaction.topology.master_of(&self.node).filter(|master| **master != self.node)
        else {
            return Ok(());
        };
        if !self.was_second_master.load(Relaxed) {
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

    /// Has the host do what it has put off until the server runs again, which includes restarting its managers.
    async fn settle_host(&self, context: &StepContext, run: &mut StepRun<'_>) -> Result<(), StepError> {
        if run.is_settled || context.upgrade.host.is_none() {
            return Ok(());
        }
        // Another manager may have failed while the server was loading. It gets some time to return first.
        let is_recent = self.hook_ended_at().is_some_and(|at| self.clock.since(at) < MANAGER_TIME_MAX);
        if let Some(why) =
            context.driver.managers().needed().filter(|_| is_recent && self.is_early(run.action, context))
        {
            return Err(StepError::waits(Code::GateManager, why));
        }
        self.run_task(Task::Settle, self.target_generation(&context.transaction), context, run).await?;
        run.is_settled = true;
        Ok(())
    }

    /// Waits until this node's server is connected to the agreed master and has caught up with it.
    pub(crate) async fn catch_up(
        &self,
        context: &StepContext,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let own = self.check_started(context, run).await?;
        // The link may need a setting that was lost, such as the master's password.
        if !run.has_settings && !own.loading && run.step == Step::CatchUp {
            let lost = self.restore_settings(context, run).await?;
            if !lost.is_empty() {
                run.output.push(Cause::SettingsLost(lost).to_string());
            }
            run.has_settings = true;
        }
        if let Some(master) = context.transaction.topology.master_of(&self.node)
            && *master == self.node
        {
            return match own {
                StoreStatus { loading: true, .. } => Err(StepError::NotYet(Cause::Loading)),
                StoreStatus { is_master: false, .. } if self.keeps_role(context) => {
                    Err(StepError::waits(CauseCode::ROLES_UNSETTLED, "the server is not master yet"))
                }
                _ => Ok(()),
            };
        }
        self.check_replica(context, &own).await?;
        if own.loading {
            return Err(StepError::NotYet(Cause::Loading));
        }
        let dial = self.upstream(&context.transaction);
        let is_direct =
            context.transaction.topology.has_shards() || own.follows.is_none() || own.follows == dial;
        if own.is_master || !own.link_up || !is_direct && context.driver.managers().known().is_empty() {
            return Err(StepError::NotYet(Cause::Unlinked { is_starting: true }));
        }
        self.check_lag(context, &own).await
    }

    /// Checks that this node's server is at most `lag_bytes_max` behind its master.
    pub(crate) async fn check_lag(&self, context: &StepContext, own: &StoreStatus) -> Result<(), StepError> {
        let Some(store) =
            context.transaction.topology.master_of(&self.node).and_then(|master| self.store_of(master))
        else {
            return Ok(());
        };
        let master = context.driver.status_of(&store).await?;
        if context.driver.progress(&own.position(), &master.position()) == Progress::Incomparable {
            return Ok(());
        }
        // This node's server is asked again after its master, so that it does not seem to be behind when it is not.
        let own = context.driver.status().await?;
        let behind = context.driver.progress(&own.position(), &master.position()).bytes_behind().unwrap_or(0);
        if behind > context.upgrade.lag_bytes_max {
            let max = context.upgrade.lag_bytes_max;
            return Err(StepError::NotYet(Cause::Lag { behind, max }));
        }
        Ok(())
    }

    /// Checks that this node's server runs the expected release, and that the agreed state records this.
    pub(crate) async fn confirm_release(
        &self,
        context: &StepContext,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let generation = self.target_generation(&context.transaction);
        // The server may have gone down since it was in sync.
        self.catch_up(context, run).await?;
        // New links are translated for the release that the relay knows, so that has to be up to date too.
        self.environment.ask_own_release().await;
        let own = context.driver.status().await?;
        self.check_release(context, &own, generation)?;
        // The next transaction reads the releases from the registry.
        self.await_registration(release_of(&context.transaction, generation))?;
        self.await_managers(context, run)?;
        // An upgrade measures the memory at its gate, which a rollback lacks.
        if room::is_rolling_back(&context.transaction) {
            self.check_own_room(context).await?;
        } else if generation == Generation::New
            && let Some(witness) = self.witness(context)
        {
            witness.begin().await;
        }
        self.journal_absence().await;
        run.output.insert(0, format!("runs {}-{}", own.store, own.version));
        Ok(())
    }

    /// Waits until the agreed state records that this node's server runs `release`.
    pub(crate) fn await_registration(&self, release: &Release) -> Result<(), StepError> {
        let state = self.state();
        let registered = state.nodes.get(&self.node).and_then(|node| node.release.as_deref()?.parse().ok());
        if registered.is_some_and(|registered| is_release(&registered, release)) {
            return Ok(());
        }
        let why = format!("the other sidecars don't know yet that the server runs {release}");
        Err(StepError::waits(CauseCode::AWAITING_MESH, why))
    }

    /// During a rollback, waits for all managers (such as Sentinels) to come back, since the hooks may have restarted them along
    /// with the server. The wait has a timeout, because a missing manager must not fail a rollback. During an upgrade, a health
    /// gate waits for them instead.
    fn await_managers(&self, context: &StepContext, run: &mut StepRun<'_>) -> Result<(), StepError> {
        let Some(hook_ended_at) = self.hook_ended_at() else { return Ok(()) };
        if self.target_generation(&context.transaction) == Generation::New {
            return Ok(());
        }
        let Some(why) = context.driver.managers().silent(Some(hook_ended_at)) else { return Ok(()) };
        if self.clock.since(hook_ended_at) < MANAGER_TIME_MAX {
            return Err(StepError::NotYet(Cause::Family(Code::GateManager, why)));
        }
        run.output.push(why);
        Ok(())
    }

    pub(crate) fn check_release(
        &self,
        context: &StepContext,
        own: &StoreStatus,
        generation: Generation,
    ) -> Result<(), StepError> {
        let expected = self.exact_release(context, generation);
        let exact: Option<Release> = format!("{}-{}", own.store, own.version).parse().ok();
        let is_other_patch = exact
            .as_ref()
            .and_then(Release::patch)
            .zip(expected.patch())
            .is_some_and(|(own, wanted)| own != wanted);
        match self.release_of(own) {
            Some(found) if is_release(&found, &expected) && !is_other_patch => Ok(()),
            found => {
                let found = exact.filter(|_| is_other_patch).or(found);
                let found = found.map_or_else(|| format!("{} {}", own.store, own.version), |r| r.to_string());
                Err(StepError::Failed(Cause::NotInstalledRelease { found, expected }))
            }
        }
    }

    /// Returns the transaction's old or new release, as selected by `generation`. In a patch-level upgrade, the old release is
    /// narrowed down to the exact patch version that this node was running.
    fn exact_release(&self, context: &StepContext, generation: Generation) -> Release {
        let Transaction { from, to, .. } = &context.transaction;
        let is_ambiguous = generation == Generation::Old && from.patch().is_none() && *from == to.short();
        let ran = is_ambiguous
            .then(|| format!("{}-{}", from.store(), self.old_store(context)?.version?).parse().ok());
        ran.flatten().unwrap_or_else(|| release_of(&context.transaction, generation).clone())
    }

    /// Returns the server's status after the start hook has run. Reruns the hook if the server stays unreachable for too long.
    async fn check_started(
        &self,
        context: &StepContext,
        run: &mut StepRun<'_>,
    ) -> Result<StoreStatus, StepError> {
        match context.driver.status().await {
            Ok(own) => {
                run.silent_since = None;
                Ok(own)
            }
            Err(error) => {
                let was_silent = run.silent_since.is_some();
                let silence = self.clock.since(*run.silent_since.get_or_insert(self.clock.now()));
                let time_left = self.time_left(run.action).unwrap_or_default();
                if is_restart_due(silence, time_left) && self.claim(run.action).await {
                    run.output.push("the server does not answer, so it is started again".to_owned());
                    let started = self.run_hook(&context.upgrade.hooks.start, context, run).await;
                    run.silent_since = Some(self.clock.now());
                    started?;
                }
                let tail = if was_silent { self.log_tail(context) } else { String::new() };
                Err(StepError::NotYet(Cause::StoreSilent(DriverError::NotYet(format!("{error}{tail}")))))
            }
        }
    }

    /// Waits until the server is a replica, unless it is the agreed master. The demotion itself is done by the role loop.
    async fn check_replica(&self, context: &StepContext, own: &StoreStatus) -> Result<(), StepError> {
        match context.transaction.topology.master_of(&self.node) {
            None => Err(StepError::waits(
                CauseCode::ROLES_UNSETTLED,
                "the sidecars have not agreed on a master yet",
            )),
            Some(master) if context.transaction.topology.has_shards() => {
                self.join_shard(&*context.driver, master).await
            }
            Some(master) if own.is_master && *master != self.node => {
                Err(StepError::NotYet(Cause::UnagreedMaster))
            }
            Some(_) => Ok(()),
        }
    }

    /// Runs the step's hook, unless it already succeeded in an earlier try.
    pub(crate) async fn run_once(
        &self,
        hook: &Hook,
        context: &StepContext,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        if !run.hook_done {
            self.run_hook(hook, context, run).await?;
            run.hook_done = true;
        }
        Ok(())
    }

    async fn run_hook(
        &self,
        hook: &Hook,
        context: &StepContext,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let names_master =
            hook.is_built_in() || hook.names(Placeholder::Master) || hook.names(Placeholder::MasterHost);
        if names_master && !self.keeps_role(context) {
            let is_known =
                context.transaction.topology.master_of(&self.node).is_some_and(|master| *master != self.node);
            if !is_known {
                return Err(StepError::waits(
                    CauseCode::ROLES_UNSETTLED,
                    "the sidecars have not agreed on another node as the master yet",
                ));
            }
        }
        self.run_hook_for(self.target_generation(&context.transaction), hook, context, run).await
    }

    /// Runs a hook, filling in its placeholders for a node that is switching to `generation`.
    pub(crate) async fn run_hook_for(
        &self,
        generation: Generation,
        hook: &Hook,
        context: &StepContext,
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
            return self.run_task(task, generation, context, run).await;
        }
        let value = |placeholder| self.placeholder_value(placeholder, context, generation);
        let (output, ended) =
            self.environment.run_hook("hook", hook, &value, &self.hook_limit(context, run.action)).await;
        *self.hook_ended_at.lock() = Some(self.clock.now());
        run.output.extend(output);
        ended.map_err(StepError::Failed)
    }

    /// Runs a built-in `[upgrade.host]` task for a node that is switching to `generation`.
    pub(crate) async fn run_task(
        &self,
        task: Task,
        generation: Generation,
        context: &StepContext,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let StepContext { upgrade, transaction, .. } = context;
        let Some(host) = &upgrade.host else { return Ok(()) };
        let release = release_of(transaction, generation);
        // The step's name alone would suggest that the server is down.
        match task {
            Task::Examine => {
                self.announce(run.action, format!("trying {release}, while the server runs")).await
            }
            Task::Provide => {
                self.announce(run.action, format!("installing {release}, while the server runs")).await
            }
            Task::Stop => self.announce(run.action, "shutting the server down".to_owned()).await,
            _ => {}
        }
        let request = Request {
            needs_room: self.needs_room_in_place(context),
            ..self.host_request(task, generation, transaction)
        };
        let limit = self.hook_limit(context, run.action);
        let report = |event| match event {
            Event::Note(note) => run.output.push(note),
            Event::Activity(activity) => *self.host_activity.lock() = Some(activity),
            Event::Read(_) | Event::Keys(_) | Event::Done | Event::Failed(_) => {}
        };
        let ended = process::within(&limit, request.send(host, report)).await;
        *self.hook_ended_at.lock() = Some(self.clock.now());
        match ended {
            Some(ended) => ended.map_err(|why| StepError::Failed(Cause::Family(Code::HostFailed, why))),
            None => {
                let why = format!("it has stalled, or exceeded step_time_max, after {} s", limit().as_secs());
                Err(StepError::Failed(Cause::Hook { fault: Fault::TimedOut, why }))
            }
        }
    }

    pub(crate) fn host_request(
        &self,
        task: Task,
        generation: Generation,
        transaction: &Transaction,
    ) -> Request {
        Request {
            task,
            transaction: transaction.id,
            from: Some(transaction.from.to_string()),
            to: Some(transaction.to.to_string()),
            is_rollback: generation == Generation::Old,
            master: self.upstream(transaction).map(|dial| dial.to_string()),
            needs_room: false,
            accepts_losses: accepts_losses(transaction, generation),
            waives_proof: transaction.waives(CauseCode::ONLY_COPY),
            waives_disk: transaction.waives(Code::DiskFull),
        }
    }

    /// Returns a closure that computes the timeout for a hook starting now. The timeout grows when the action's deadline is
    /// extended, unless the operator has configured a fixed limit.
    pub(crate) fn hook_limit<'a>(
        &'a self,
        context: &'a StepContext,
        action: &'a Action,
    ) -> impl Fn() -> Duration + Sync + 'a {
        let left = self.time_left(action).unwrap_or_default();
        let deadline = self.deadline(action);
        let Upgrade { hooks, fixed_limits, host, .. } = &context.upgrade;
        // A host is bound only by the step's limit.
        let own = if host.is_some() && !fixed_limits.hook { Duration::MAX } else { hooks.time_max };
        move || {
            let extension = Duration::from_millis(self.deadline(action).0.saturating_sub(deadline.0));
            let own = if fixed_limits.hook { own } else { own.saturating_add(extension) };
            own.min(left.saturating_sub(REPORT_TIME).max(left / 2).saturating_add(extension))
        }
    }

    fn placeholder_value(
        &self,
        placeholder: Placeholder,
        context: &StepContext,
        generation: Generation,
    ) -> String {
        if placeholder == Placeholder::Data && self.converts_by_hook(context, generation) {
            return CONVERT.to_owned();
        }
        let transaction = &context.transaction;
        let releases = ReleaseValues {
            release: &self.exact_release(context, generation),
            from: &self.exact_release(context, Generation::Old),
            to: &transaction.to,
            data: self.data_plan(context, generation),
        };
        if let Some(value) = self.config().own_value(placeholder).or_else(|| releases.get(placeholder)) {
            return value;
        }
        let dial = self.upstream(transaction);
        let master = |part: fn(&StoreAddress) -> String| dial.as_ref().map_or_else(String::new, part);
        match placeholder {
            Placeholder::Master => master(ToString::to_string),
            Placeholder::MasterHost => master(|master| master.host().to_owned()),
            Placeholder::MasterPort => master(|master| master.port().to_string()),
            // The config refuses others in the hooks of steps.
            _ => String::new(),
        }
    }

    pub(crate) fn data_plan(&self, context: &StepContext, generation: Generation) -> DataPlan {
        data_action(&*context.driver, self.environment.protocol(), &context.transaction, generation)
    }

    /// Returns whether this node's upgrade has been completed, so that its files come from the new release.
    pub(crate) fn has_served(&self, transaction: &Transaction) -> bool {
        transaction.nodes.get(&self.node).is_some_and(|node| node.generation == Generation::New)
    }

    /// Returns whether this node's server is a master that is upgraded in place, without a switchover.
    pub(crate) fn keeps_role(&self, context: &StepContext) -> bool {
        self.restarts_in_place(&context.transaction)
    }

    pub(crate) fn restarts_in_place(&self, transaction: &Transaction) -> bool {
        transaction.keeps_role(&self.node) && transaction.topology.is_master(&self.node)
    }

    /// Returns the time elapsed since the action was requested. This is derived from `step_time_max`, so it is not valid for
    /// health gates, which have a different timeout.
    pub(crate) fn time_waited(&self, action: &Action, context: &StepContext) -> Duration {
        context.transaction.strategy.step_time_max.saturating_sub(self.time_left(action).unwrap_or_default())
    }

    /// Returns whether at least half of the action's time limit remains.
    pub(crate) fn is_early(&self, action: &Action, context: &StepContext) -> bool {
        let half = context.transaction.strategy.step_time_max / 2;
        self.time_left(action).is_some_and(|left| left >= half)
    }

    /// Returns which release, old or new, this node is switching to. If it isn't switching, returns the one that it runs.
    pub(crate) fn target_generation(&self, transaction: &Transaction) -> Generation {
        let node = transaction.nodes.get(&self.node);
        node.map_or(Generation::Old, |node| node.progress.map_or(node.generation, |progress| progress.to))
    }
}

/// Returns whether to run the start hook again for a server that doesn't answer. With a short time limit, that is due after half
/// of it. Just before the step's deadline, the hook would be killed halfway, so the restart is left to the next attempt.
fn is_restart_due(silence: Duration, time_left: Duration) -> bool {
    silence >= SILENCE_MAX.min(time_left) && time_left >= REPORT_TIME
}

/// Returns whether the server's data files are kept or moved aside when it switches to the `target` release.
fn data_action(
    driver: &dyn Store,
    protocol: &dyn Protocol,
    transaction: &Transaction,
    target: Generation,
) -> DataPlan {
    let reader = release_of(transaction, target);
    let writer = if target == Generation::New { &transaction.from } else { &transaction.to };
    driver.data_plan(protocol, writer, reader)
}

/// Returns whether a node that is switching to `generation` may lose what that release can't hold.
pub fn accepts_losses(transaction: &Transaction, generation: Generation) -> bool {
    match generation {
        Generation::Old => transaction.accepts_losses(),
        Generation::New => transaction.waives(CauseCode::CONTENT),
    }
}

pub const fn release_of(transaction: &Transaction, generation: Generation) -> &Release {
    match generation {
        Generation::Old => &transaction.from,
        Generation::New => &transaction.to,
    }
}

#[cfg(test)]
mod tests {
    use segue_redis::Redis;
    use segue_upgrade::{steps::Timestamp, strategy::UpgradeStrategy, topology::Topology};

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

    #[test]
    fn data_that_the_other_release_can_read_is_kept() {
        for (from, to, upgrade, rollback) in [
            ("redis-6.0", "redis-8.0", DataPlan::Keep, DataPlan::SetAside),
            ("redis-7.0", "valkey-8.1", DataPlan::Keep, DataPlan::SetAside),
            ("redis-8.0", "valkey-9.1", DataPlan::SetAside, DataPlan::SetAside),
            ("valkey-9.1", "redis-8.0", DataPlan::SetAside, DataPlan::SetAside),
            ("redis-8.0", "redis-99.0", DataPlan::Keep, DataPlan::SetAside),
        ] {
            let releases = (from.parse().unwrap(), to.parse().unwrap());
            let transaction = Transaction::begin(
                1,
                releases,
                UpgradeStrategy::default(),
                Topology::of_nodes(2),
                Timestamp(0),
            )
            .unwrap()
            .0;
            let actions = [Generation::New, Generation::Old]
                .map(|to| data_action(&segue_store::no_driver::NoDriver, &Redis, &transaction, to));
            assert_eq!(actions, [upgrade, rollback], "{from} to {to}");
        }
    }
}
