//! Predicts the rest of a transaction by simulating a copy of it to completion, assuming that nothing fails.

use std::{collections::BTreeMap, time::Duration};

use crate::{
    plan::{Command, Event, index::Index},
    steps::{Action, ActionId, Step, Timestamp},
    transaction::{PauseCause, Phase, Transaction},
};

/// Maximum number of items in a forecast. An upgrade produces up to 11 per node.
pub const ITEMS_MAX: usize = 1 << 15;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForecastItem {
    /// Time at which the event begins.
    pub at: Timestamp,
    pub event: ForecastEvent,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ForecastEvent {
    Step(Action),
    /// The waiting period after the canary nodes have been upgraded.
    Rest(Duration),
    /// The soak period after all nodes have been upgraded.
    Soak(Duration),
    /// A wait for the operator's go-ahead to upgrade the master.
    Hold,
    /// A wait for the operator to finalize the upgrade. If finalizing is automatic, holds the time until it happens.
    Decide(Option<Duration>),
    /// The transaction finishes in the given phase.
    End(Phase),
}

/// Returns all remaining events in order, starting with the pending actions. A paused transaction is treated as if it were
/// resumed now. `duration` estimates how long each step takes. Waits for the operator are assumed to take no time.
#[must_use]
pub fn forecast(
    transaction: &Transaction,
    now: Timestamp,
    duration: impl Fn(Step) -> Duration,
) -> Vec<ForecastItem> {
    forecast_by(transaction, now, |action| duration(action.step))
}

/// Like [`forecast`], but `duration` receives the whole action, so estimates can vary by node.
pub(crate) fn forecast_by(
    transaction: &Transaction,
    now: Timestamp,
    duration: impl Fn(&Action) -> Duration,
) -> Vec<ForecastItem> {
    let mut simulation = Simulation {
        transaction: transaction.clone(),
        index: Index::new(transaction),
        now,
        running: BTreeMap::new(),
        items: Vec::new(),
    };
    simulation.transaction.assume_success();
    let pending =
        transaction.pending.iter().map(|pending| (pending.asked_at, pending.action.clone())).collect();
    simulation.start(pending, &duration);
    let actions = match simulation.transaction.paused {
        Some(_) => simulation.command(Command::Resume),
        None => simulation.tick(),
    };
    simulation.start_now(actions, &duration);
    while simulation.items.len() < ITEMS_MAX {
        if !simulation.advance(&duration) {
            break;
        }
    }
    simulation.items
}

struct Simulation {
    transaction: Transaction,
    index: Index,
    now: Timestamp,
    /// The simulated actions in progress, ordered by end time and then by position in `items`.
    running: BTreeMap<(Timestamp, usize), ActionId>,
    items: Vec<ForecastItem>,
}

impl Simulation {
    fn start_now(&mut self, actions: Vec<Action>, duration: &impl Fn(&Action) -> Duration) {
        let now = self.now;
        self.start(actions.into_iter().map(|action| (now, action)).collect(), duration);
    }

    fn start(&mut self, actions: Vec<(Timestamp, Action)>, duration: &impl Fn(&Action) -> Duration) {
        for (at, action) in actions {
            let end = at.after(duration(&action)).max(self.now);
            self.running.insert((end, self.items.len()), action.id);
            self.items.push(ForecastItem { at, event: ForecastEvent::Step(action) });
        }
    }

    /// Advances the simulation to the next event. Returns false once the transaction has finished.
    fn advance(&mut self, duration: &impl Fn(&Action) -> Duration) -> bool {
        let actions = if let Some(((end, _), id)) = self.running.pop_first() {
            self.now = end;
            self.transaction.complete(id, &mut self.index, end)
        } else if let Some(until) = self.wait() {
            self.now = until.max(self.now);
            self.tick()
        } else if self.transaction.paused.as_ref().is_some_and(|pause| pause.cause == PauseCause::Barrier) {
            self.push(ForecastEvent::Hold);
            self.command(Command::Resume)
        } else if matches!(self.transaction.phase, Phase::Upgraded { .. }) {
            self.push(ForecastEvent::Decide(None));
            self.command(Command::Finalize)
        } else {
            self.push(ForecastEvent::End(self.transaction.phase.clone()));
            return false;
        };
        self.start_now(actions, duration);
        true
    }

    /// If the transaction is in a timed wait, adds it to the forecast and returns the time at which it expires.
    fn wait(&mut self) -> Option<Timestamp> {
        let left = |until: Timestamp| Duration::from_millis(until.0.saturating_sub(self.now.0));
        let (until, event) = match self.transaction.phase {
            _ if self.transaction.paused.is_some() => return None,
            Phase::Resting { until, .. } => (until, ForecastEvent::Rest(left(until))),
            Phase::Soaking { until } => (until, ForecastEvent::Soak(left(until))),
            Phase::Upgraded { finalize_at: Some(until) } => (until, ForecastEvent::Decide(Some(left(until)))),
            Phase::Rolling { .. } | Phase::RollingBack { .. } => return self.transaction.returns_until(),
            _ => return None,
        };
        if until > self.now {
            self.push(event);
        }
        Some(until)
    }

    fn command(&mut self, command: Command) -> Vec<Action> {
        let actions = self.transaction.command(command, self.now).unwrap_or_default();
        self.index = Index::new(&self.transaction);
        actions
    }

    fn tick(&mut self) -> Vec<Action> {
        let actions = self.transaction.handle(Event::Tick, self.now);
        self.index = Index::new(&self.transaction);
        actions
    }

    fn push(&mut self, event: ForecastEvent) {
        self.items.push(ForecastItem { at: self.now, event });
    }
}

#[cfg(test)]
#[path = "forecast_tests.rs"]
mod tests;
