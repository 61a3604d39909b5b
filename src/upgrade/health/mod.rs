//! Notices that the new release does harm, and holds the upgrade for as long as that lasts.
//!
//! Each sidecar judges its own server with a [`CommandWatch`](commands::CommandWatch), and reports only the results.

pub mod commands;
mod intervals;

use std::time::Duration;

use segue_api::health::{Comparison, FailingCommand, Harm, Health, ProcessEnd};
use segue_core::PeerName;
use serde::{Deserialize, Serialize};

use crate::{
    plan::Event,
    state::EntryResponse,
    steps::{Generation, Step, Timestamp},
    strategy::OnFailure,
    transaction::{Pause, PauseCause, Phase, Transaction},
};

/// Number of a server's latest crashes whose times are kept.
pub const CRASH_TIMES_MAX: usize = 3;
/// How long an automatic rollback waits after a canary's crash. No writes depend on it, so the operator gets time to waive that.
pub const CANARY_GRACE: Duration = Duration::from_secs(90);

/// What a sidecar has observed of its upgraded server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HealthReport {
    /// The process with this run ID has ended, although no step has stopped it.
    Ended {
        run: String,
        end: ProcessEnd,
    },
    /// Replaces the list of the commands that keep failing.
    Failing(Vec<FailingCommand>),
    Compared(Box<Comparison>),
}

/// Returns whether a node's comparison is to replace the recorded one.
#[must_use]
pub fn supersedes(offered: &Comparison, recorded: Option<&Comparison>) -> bool {
    let rank = |comparison: &Comparison| (comparison.is_master, comparison.after.calls);
    recorded.is_none_or(|recorded| recorded.node == offered.node || rank(offered) > rank(recorded))
}

/// Returns whether a node's server runs the new release on trial, and no step would restart it.
#[must_use]
pub fn runs_on_trial(transaction: &Transaction, node: &PeerName) -> bool {
    let is_settled = matches!(transaction.next_step_of(node), None | Some(Step::GateAfter));
    is_settled && transaction.generation(node) == Generation::New && transaction.is_on_trial()
}

/// Returns the findings that hold an upgrade.
pub fn holding_harm(transaction: &Transaction) -> impl Iterator<Item = Harm<'_>> {
    let facts = transaction.facts().filter(|_| transaction.is_on_trial());
    facts.into_iter().flat_map(|facts| facts.unwaived_harm())
}

/// Returns the operator's options for a finding.
#[must_use]
pub fn remedy(harm: Harm<'_>) -> String {
    let code = harm.code();
    match harm {
        Harm::Crashes(..) => format!(
            "read the server's log, and run segue upgrade rollback; if the new release isn't the cause, run segue upgrade waive {code}"
        ),
        Harm::FailingCommand(..) => format!(
            "run segue upgrade rollback, or fix the application, after which this clears by itself; if the errors are expected, run \
             segue upgrade waive {code}"
        ),
    }
}

impl Transaction {
    fn health_mut(&mut self) -> Option<&mut Health> {
        self.facts_mut()?.health.as_mut()
    }

    pub(crate) fn note_health(
        &mut self,
        node: PeerName,
        report: HealthReport,
        now: Timestamp,
    ) -> EntryResponse {
        let is_due = self.nodes.contains_key(&node) && self.is_on_trial();
        let Some(health) = self.health_mut().filter(|_| is_due) else { return EntryResponse::Stale };
        match report {
            HealthReport::Ended { run, end } => self.note_process_end(&node, run, end, now),
            HealthReport::Failing(commands) => self.note_failing(node, commands),
            HealthReport::Compared(comparison) if supersedes(&comparison, health.comparison.as_ref()) => {
                health.comparison = Some(*comparison);
            }
            HealthReport::Compared(_) => {}
        }
        self.handle(Event::Tick, now);
        EntryResponse::Done
    }

    fn note_process_end(&mut self, node: &PeerName, run: String, end: ProcessEnd, now: Timestamp) {
        let text = match end {
            ProcessEnd::ShutDown => {
                return self.notice(node, "somebody else has restarted the server".to_owned());
            }
            ProcessEnd::Rebooted => {
                return self.notice(node, "the server has restarted with its host".to_owned());
            }
            ProcessEnd::Crashed { signal: Some(signal) } => {
                format!("the server has crashed with signal {signal}")
            }
            ProcessEnd::Crashed { signal: None } => "the server has crashed or was killed".to_owned(),
            ProcessEnd::Unknown => "the server has restarted for an unknown reason".to_owned(),
        };
        let at_ms = self.time_of_day(now).0;
        let Some(health) = self.health_mut() else { return };
        let crashes = health.crashes.entry(node.clone()).or_default();
        if crashes.last_run == run {
            return;
        }
        crashes.last_run = run;
        if let ProcessEnd::Crashed { signal } = end {
            crashes.certain = crashes.certain.saturating_add(1);
            crashes.signal = signal.or(crashes.signal);
        } else {
            crashes.unexplained = crashes.unexplained.saturating_add(1);
        }
        crashes.latest_at_ms.push(at_ms);
        crashes.latest_at_ms.drain(..crashes.latest_at_ms.len().saturating_sub(CRASH_TIMES_MAX));
        self.notice(node, text);
        self.schedule_rollback(now);
    }

    /// Failing commands never begin a rollback, because an application's own errors can look the same.
    fn schedule_rollback(&mut self, now: Timestamp) {
        if self.strategy.on_failure != OnFailure::Rollback || self.first_crash().is_none() {
            return;
        }
        let is_upgraded = |master: &PeerName| self.generation(master) == Generation::New;
        let serves_writes = self.topology.masters().into_values().flatten().any(is_upgraded);
        let is_canary = matches!(self.phase, Phase::Resting { .. }) && !serves_writes;
        let at = if is_canary { now.after(CANARY_GRACE) } else { now };
        if let Some(health) = self.health_mut() {
            health.rollback_at_ms.get_or_insert(at.0);
        }
    }

    fn roll_back_if_due(&mut self, now: Timestamp) {
        let crash = self.first_crash();
        let Some(health) = self.health_mut() else { return };
        let ended = health.rollback_at_ms.take_if(|at_ms| *at_ms <= now.0 || crash.is_none());
        let (Some(_), Some((node, why))) = (ended, crash) else { return };
        match self.obstacle_to_automatic_rollback() {
            Some(obstacle) => self.notice(&node, format!("no rollback by itself: {obstacle}")),
            None => self.roll_back(why),
        }
    }

    /// Returns a node whose crashes hold the upgrade, with that finding.
    fn first_crash(&self) -> Option<(PeerName, String)> {
        let crash = holding_harm(self).find(|harm| matches!(harm, Harm::Crashes(..)))?;
        Some((crash.node().clone(), crash.to_string()))
    }

    fn note_failing(&mut self, node: PeerName, commands: Vec<FailingCommand>) {
        let Some(health) = self.health_mut() else { return };
        let before = health.failing.remove(&node).unwrap_or_default();
        let lacks = |list: &[FailingCommand], command: &FailingCommand| {
            list.iter().all(|other| other.name != command.name)
        };
        let begun = commands.iter().filter(|command| lacks(&before, command));
        let mut news: Vec<_> = begun.map(|command| format!("{} keeps failing", command.name)).collect();
        let ended = before.iter().filter(|command| lacks(&commands, command));
        news.extend(ended.map(|command| format!("{} no longer keeps failing", command.name)));
        if !commands.is_empty() {
            health.failing.insert(node.clone(), commands);
        }
        news.into_iter().for_each(|text| self.notice(&node, text));
    }

    /// Pauses the upgrade while there is a finding. Afterwards, a soak or the timer continues where it had stopped.
    pub(crate) fn hold_for_harm(&mut self, now: Timestamp) {
        self.roll_back_if_due(now);
        let first =
            holding_harm(self).next().map(|harm| (harm.node().clone(), harm.code(), harm.to_string()));
        if self.is_paused_for_harm() {
            self.paused = None;
        }
        let Some(health) = self.health_mut() else { return };
        let Some((node, code, why)) = first else {
            if let Some(since_ms) = health.held_since_ms.take() {
                self.extend_wait(now.0.saturating_sub(since_ms));
            }
            return;
        };
        health.held_since_ms.get_or_insert(now.0);
        self.withdraw_promotion_of_harmed();
        if self.paused.is_none() {
            self.note_halt(None);
            self.paused = Some(Pause { node: Some(node), cause: PauseCause::Gate, why });
            if let Some(facts) = self.facts_mut() {
                facts.halt = Some(code);
            }
        }
    }

    /// Returns whether only a finding keeps the upgrade paused. Any other reason takes its place, because that doesn't end by itself.
    pub(crate) fn is_paused_for_harm(&self) -> bool {
        let halt = self.facts().and_then(|facts| facts.halt.as_ref());
        self.paused.is_some() && halt.is_some_and(|code| Harm::CODES.contains(code))
    }

    const fn extend_wait(&mut self, by_ms: u64) {
        if let Phase::Resting { until, .. }
        | Phase::Soaking { until }
        | Phase::Upgraded { finalize_at: Some(until) } = &mut self.phase
        {
            until.0 = until.0.saturating_add(by_ms);
        }
    }

    /// Withdraws a switchover to a server with a finding. Only a fenced one that hasn't begun is known to have changed nothing.
    fn withdraw_promotion_of_harmed(&mut self) {
        let may_withdraw = self.authority().is_some_and(|authority| authority.switchover.is_none());
        let is_harmed = |node: &PeerName| {
            !self.topology.is_master(node) && holding_harm(self).any(|harm| harm.node() == node)
        };
        let promotion = self.move_action().filter(|action| action.new_master.as_ref().is_some_and(is_harmed));
        let Some((id, master)) =
            promotion.filter(|_| may_withdraw).map(|action| (action.id, action.node.clone()))
        else {
            return;
        };
        let Some(progress) = self.nodes.get_mut(&master).and_then(|node| node.progress.as_mut()) else {
            return;
        };
        progress.attempts = 0;
        self.take_pending(id);
    }

    pub(crate) fn forget_health(&mut self, node: &PeerName) {
        if let Some(health) = self.health_mut() {
            health.failing.remove(node);
        }
    }
}

#[cfg(test)]
mod tests;
