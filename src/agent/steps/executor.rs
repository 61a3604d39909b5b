//! Claims, runs and reports the actions that are pending for this node, one at a time.

use std::{
    pin::pin,
    sync::atomic::Ordering::Relaxed,
    time::{Duration, Instant},
};

use futures_util::future::select;
use segue_api::{cause_code::CauseCode, code::Code, message::Message};
use segue_store::cause::{Cause, StepError, typed_message};
use segue_upgrade::{
    compat::wire::observation,
    state::{Entry, State, proposal::Proposal},
    steps::{Action, Outcome, Step},
    topology::Topology,
    transaction::Transaction,
};

use super::{StepContext, StepRun, Steps, converge, hooks::REPORT_TIME, progress};
use crate::PERIOD;

/// Maximum delay before retrying a failed step, which gives a transient cause time to clear.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// Minimum delay before a waiting step checks its condition again. A server doesn't announce that it has started or connected, and
/// usually does so within a second.
const RECHECK_MIN: Duration = Duration::from_millis(50);
/// Minimum interval between log entries that report what an action is waiting for. They are throttled because every sidecar
/// stores them.
pub(crate) const WAITS_PERIOD: Duration = Duration::from_secs(5);
/// Maximum wait after each action for the local copy of the state to catch up with the action's result.
const STATE_LAG_MAX: Duration = Duration::from_millis(50);

impl Steps {
    pub async fn run(&self) {
        let mut states = self.mesh.states();
        let mut was_moving = false;
        loop {
            let state = states.borrow_and_update().clone();
            let is_moving = state.running().is_some_and(Transaction::is_moving_master);
            if was_moving && !is_moving {
                // The old master is stopped only once the other replicas have been pointed at the new one, which a poll triggers.
                self.node.poll_now.notify_one();
            }
            was_moving = is_moving;
            if let Some(action) = self.pending(&state) {
                let is_running = self.failures.step.lock().await;
                select(
                    pin!(self.execute(action.clone())),
                    pin!(progress::watch(&self.node, &self.mesh, &action)),
                )
                .await;
                drop(is_running);
                let has_ended = |state: &State| self.pending(state).is_none_or(|next| next.id != action.id);
                self.mesh.await_state(STATE_LAG_MAX, has_ended).await;
                self.failures.is_stopping.store(false, Relaxed);
            } else if !self.mesh.next_round(&mut states).await {
                return;
            }
        }
    }

    fn pending(&self, state: &State) -> Option<Action> {
        let mut pending = state.running()?.unfinished();
        pending.find(|action| action.node == self.node.name).cloned()
    }

    /// Runs an action, retrying until it succeeds, fails or is no longer pending.
    async fn execute(&self, action: Action) {
        if self.mesh.time_left(&action).is_none() {
            // A leader that has restarted is behind by the time for which it was down, and would go on setting deadlines in the past.
            let state = self.mesh.state();
            if let Some(running) = state.running() {
                let topology = Topology { seen_at: self.mesh.now(), ..running.topology.clone() };
                let _logged = self.mesh.propose(observation(&state, topology)).await;
            }
            return self.node.clock.sleep(PERIOD).await;
        } else if action.id.attempt > 1 {
            self.node
                .clock
                .sleep(RETRY_PAUSE.min(self.mesh.time_left(&action).unwrap_or_default() / 4))
                .await;
        }
        if !self.mesh.claim(&action).await {
            self.node.clock.sleep(PERIOD).await;
            return;
        }
        let step = action.step.label();
        tracing::info!(action = %action.id, step, "upgrade step started");
        let last_step = self.last_step.lock().take();
        let mut run = StepRun::new(&action, last_step.and_then(converge::after) == Some(action.step));
        let mut reported: Option<(String, Instant)> = None;
        let mut waited = Duration::ZERO;
        loop {
            // Only the deadline interrupts a try, so that a running hook is not killed for less.
            let Some(time_left) = self.mesh.time_left(&action) else { return };
            let reserve = self.time_to_return(&action) / 2;
            // A hook that is interrupted at once may still start the server, whose writes would rule out taking it back.
            let is_too_late = !reserve.is_zero() && time_left <= reserve;
            let tried = if is_too_late {
                None
            } else {
                self.mesh.before_deadline(&action, reserve, self.try_step(&mut run)).await
            };
            let (outcome, code) = match tried {
                Some(tried) => tried,
                None if !reserve.is_zero() => {
                    let serves = self.node.clock.timeout(reserve / 2, self.serves_for_good(&action)).await;
                    let outcome = if serves == Some(true) { Outcome::NotYet } else { Outcome::Failed };
                    (outcome("the server did not answer in time".to_owned()), Some(Code::StoreSilent.into()))
                }
                None => {
                    tracing::warn!(action = %action.id, step, "upgrade step interrupted at its deadline");
                    return;
                }
            };
            // All sidecars keep the output of a hook, which may repeat a password.
            let config = self.node.config();
            let output: Vec<_> = run.output.drain(..).map(|line| config.hide_secrets(&line)).collect();
            let messages = std::mem::take(&mut run.messages);
            match outcome {
                Outcome::NotYet(why) => {
                    let is_reported = |(before, at): &(String, Instant)| {
                        *before == why || self.node.clock.since(*at) < WAITS_PERIOD
                    };
                    if !output.is_empty() || !reported.as_ref().is_some_and(is_reported) {
                        tracing::info!(action = %action.id, step, why, "upgrade step waits");
                        reported = Some((why.clone(), self.node.clock.now()));
                        self.report_parts(&messages).await;
                        self.report_outcome(&action, Outcome::NotYet(why), code, output).await;
                    }
                    let delay = recheck_delay(action.step, waited);
                    self.node.clock.sleep(delay).await;
                    waited += delay;
                    if !self.mesh.is_pending(&action) {
                        tracing::info!(action = %action.id, step, "upgrade step cancelled");
                        return;
                    }
                }
                outcome => {
                    match &outcome {
                        Outcome::Failed(why) => {
                            tracing::error!(action = %action.id, step, why, "upgrade step failed");
                        }
                        _ => tracing::info!(action = %action.id, step, "upgrade step done"),
                    }
                    if action.step == Step::CatchUp {
                        // The next node's gate waits for the report that this one is in sync.
                        self.node.poll_now.notify_one();
                    }
                    *self.last_step.lock() = (outcome == Outcome::Done).then_some(action.step);
                    self.report_parts(&messages).await;
                    self.report_outcome(&action, outcome, code, output).await;
                    return;
                }
            }
        }
    }

    /// Proposes the typed parts of the messages that an outcome is about to report, where they make a difference.
    async fn report_parts(&self, messages: &[Message]) {
        for message in messages.iter().filter(|message| message.needs_parts()) {
            let _logged = self.mesh.propose(Proposal::Message(message.clone())).await;
        }
    }

    /// Proposes an action's outcome, retrying until it is committed or the action is no longer pending.
    async fn report_outcome(
        &self,
        action: &Action,
        outcome: Outcome,
        code: Option<CauseCode>,
        output: Vec<String>,
    ) {
        while self.mesh.is_pending(action) {
            let (id, outcome, output) = (action.id, outcome.clone(), output.clone());
            let proposal = match code.clone() {
                Some(code) => Proposal::Obstructed { id, outcome, output, code },
                None => Entry::Ended { at: self.mesh.now(), id, outcome, output }.into(),
            };
            if self.mesh.propose(proposal).await.is_ok() {
                return;
            }
            self.node.clock.sleep(PERIOD).await;
        }
    }

    async fn try_step(&self, run: &mut StepRun<'_>) -> (Outcome, Option<CauseCode>) {
        let tried = async {
            let context = self.step_context()?;
            context.repeat_undone_steps(run).await?;
            context.do_step(run).await
        };
        let Err(error) = tried.await else { return (Outcome::Done, None) };
        let has_failed = matches!(error, StepError::Failed(_));
        let cause = error.into_cause();
        let message = typed_message(&cause).map(|text| self.node.config().hide_secrets(text));
        let why = message.to_string();
        run.messages.push(message);
        let reserve = self.time_to_return(run.action);
        let is_late = self.mesh.time_left(run.action).is_some_and(|left| left < reserve);
        // After a failure, the old release starts with data from before the new one. What clients have written since would be lost.
        if (has_failed || is_late) && !self.serves_for_good(run.action).await {
            (Outcome::Failed(why), cause.any_code())
        } else {
            (Outcome::NotYet(why), cause.any_code())
        }
    }

    /// Returns the time to reserve before the action's deadline for reporting that a master, restarted in place on the new
    /// release, is still not serving. Such a master is rolled back only if its own sidecar reports the failure. Returns zero for
    /// all other nodes.
    fn time_to_return(&self, action: &Action) -> Duration {
        let state = self.mesh.state();
        let running = state.running().filter(|running| running.may_serve(&action.node));
        let restart = running.and_then(|running| running.strategy.master_restart);
        restart.map_or(Duration::ZERO, |restart| REPORT_TIME.min(restart.time_max / 4))
    }

    /// Returns whether this node's server is a master that was restarted in place and is serving again. If so, it may have
    /// accepted writes that only the new release can read.
    async fn serves_for_good(&self, action: &Action) -> bool {
        let Some(driver) = &self.node.driver else { return false };
        self.mesh.state().running().is_some_and(|running| running.may_serve(&action.node))
            && driver.status().await.is_ok_and(|status| status.is_master && !status.loading)
    }

    fn step_context(&self) -> Result<StepContext<'_>, StepError> {
        let Some(driver) = self.node.driver.as_deref() else {
            return Err(StepError::failed(format!("{} is a witness, and has no server", self.node.name)));
        };
        let Some(upgrade) = self.node.config().upgrade.clone() else {
            return Err(StepError::Failed(Cause::MissingUpgrade(self.node.name.clone())));
        };
        let Some(transaction) = self.mesh.state().running().cloned() else {
            return Err(StepError::not_yet("the upgrade is over"));
        };
        // A reload may have changed it.
        driver.managers().set_login(self.node.config().node.sentinel_login.as_ref());
        Ok(StepContext { steps: self, node: &self.node, mesh: &self.mesh, driver, upgrade, transaction })
    }
}

/// Returns the delay before a step that has `waited` so far is tried again. It overshoots the end of a wait by at most a quarter.
fn recheck_delay(step: Step, waited: Duration) -> Duration {
    // Each try of these steps may pause the clients or start a trial server.
    let is_costly = matches!(step, Step::MoveMaster | Step::Preflight);
    if is_costly { PERIOD } else { (waited / 4).clamp(RECHECK_MIN, PERIOD) }
}
