//! `--wait`: blocks until an upgrade reaches a target phase, printing its progress. Intended for scripts.

use std::{io, time::Duration};

use segue_api::{
    facts::FullStatus,
    standby::StandbyState,
    upgrade::{PauseStatus, TransactionStatus},
};
use segue_ops::client::Sidecar;
use segue_upgrade::status::phase_kind::PhaseKind;
use tokio::time::{Instant, sleep, timeout_at};

use super::{
    super::{Exit, Failure, print, print_prose},
    WaitArgs,
    event_lines::{ADVICE, EventLines},
    view::View,
    watch::{REFRESH, fetch},
};
use crate::{
    cli::{deployed::host_names::HostNames, output::table::escape_control},
    diagnosis::{client_impact, outcome},
};

/// How long a route or a standby may take to recover after the last step, which doesn't wait for that.
const RECOVERY_TIME_MAX: Duration = Duration::from_secs(10);

/// The set of phases that count as success for a command run with `--wait`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Goal(&'static [PhaseKind]);

impl Goal {
    /// All nodes run the new release. Later phases count too, because an automatic `finalize` may already have started.
    pub const UPGRADED: Self = Self(&[PhaseKind::Upgraded, PhaseKind::Finalizing, PhaseKind::Done]);
    pub const ROLLED_BACK: Self = Self(&[PhaseKind::RolledBack]);
    pub const DONE: Self = Self(&[PhaseKind::Done]);

    /// Returns the goal to wait for when the upgrade is in `phase`.
    pub fn of(phase: &str) -> Self {
        match PhaseKind::of(phase) {
            PhaseKind::RollingBack => Self::ROLLED_BACK,
            PhaseKind::Finalizing => Self::DONE,
            _ => Self::UPGRADED,
        }
    }
}

/// The state of a command that is waiting on an upgrade because of `--wait`.
pub(super) struct Waiting {
    /// When waiting for an upgrade that is about to start, the ID of the previous one. Only an upgrade with a higher ID counts.
    after: Option<u64>,
    time_max: Option<Duration>,
    events: EventLines,
}

impl Waiting {
    /// Prepares to wait for the current upgrade. `before` is its status before the command was sent. Returns `None` without
    /// `--wait`.
    pub fn for_running(args: WaitArgs, before: &FullStatus, hosts: &HostNames) -> Option<Self> {
        if !args.waits() {
            return None;
        }
        let events = EventLines::new(View::default(), hosts).without_pauses().after(before);
        Some(Self { after: None, time_max: args.timeout, events })
    }

    /// Like [`Self::for_running`], but waits for an upgrade that is about to start.
    pub fn for_new(args: WaitArgs, before: &FullStatus, hosts: &HostNames) -> Option<Self> {
        let after = before.transaction.as_ref().map(|transaction| transaction.id);
        Some(Self { after, ..Self::for_running(args, before, hosts)? })
    }

    /// Waits until the goal is reached, printing a line per event, or only the final status if `json` is set. Polling continues
    /// if the sidecar stops responding, since it may be restarting.
    ///
    /// # Errors
    /// Fails if the upgrade pauses, finishes in a different phase, or exceeds `--timeout`. Each case has its own exit code.
    pub async fn run(mut self, admin: &Sidecar, goal: Goal, json: bool) -> Result<(), Failure> {
        let mut last = None;
        let time_max = self.time_max;
        let watching = self.watch(admin, goal, json, &mut last);
        let outcome = match time_max {
            None => watching.await,
            Some(time_max) => {
                let time_out = |_| {
                    let time_max = humantime::format_duration(time_max);
                    Err(failure(
                        Exit::TimedOut,
                        format!("gave up waiting after {time_max}; the upgrade continues"),
                    ))
                };
                timeout_at(Instant::now() + time_max, watching).await.unwrap_or_else(time_out)
            }
        };
        if let Some(last) = last
            && json
        {
            print(&format!("{:#}\n", serde_json::to_value(last).map_err(Failure::failed)?))?;
        }
        if json { outcome } else { outcome.map_err(|failure| abbreviated(failure, &self.events)) }
    }

    async fn watch(
        &mut self,
        admin: &Sidecar,
        goal: Goal,
        json: bool,
        last: &mut Option<FullStatus>,
    ) -> Result<(), Failure> {
        let mut ended_at = None;
        let mut may_recover = |status: &FullStatus| {
            is_recovering(status, goal)
                && ended_at.get_or_insert_with(Instant::now).elapsed() < RECOVERY_TIME_MAX
        };
        loop {
            let lines = match fetch(admin).await {
                Ok(status) if may_recover(&status) => String::new(),
                Ok(status) => {
                    let lines = self.events.update(&status);
                    *last = Some(status);
                    lines
                }
                Err(failure) => self.events.on_failure(&failure),
            };
            if !json {
                // A script that reads no more still needs the exit code.
                let _is_read = print_prose(&lines)?;
            }
            if let Some(outcome) = last.as_ref().and_then(|status| self.outcome(status, goal)) {
                return outcome;
            }
            sleep(REFRESH).await;
        }
    }

    /// Returns the command's result, or `None` while the upgrade is still in progress.
    fn outcome(&self, status: &FullStatus, goal: Goal) -> Option<Result<(), Failure>> {
        let is_new = |transaction: &&TransactionStatus| self.after.is_none_or(|after| transaction.id > after);
        let transaction = status.transaction.as_ref().filter(is_new)?;
        let TransactionStatus { phase, reason, paused, over, .. } = transaction;
        let phase = PhaseKind::of(phase);
        if goal.0.contains(&phase) {
            let missed = match phase {
                // The upgrade has reported that already.
                PhaseKind::Done => None,
                _ => outcome::missed_returns(status),
            };
            return Some(
                client_impact::broken(status)
                    .or(missed)
                    .map_or(Ok(()), |why| Err(failure(Exit::Missed, why))),
            );
        }
        if *over {
            let reason = reason.as_ref().map(|reason| format!(": {}", escape_control(reason)));
            let result = match phase {
                PhaseKind::Failed => "has failed",
                PhaseKind::RolledBack => "was rolled back",
                _ => "was finalized",
            };
            let message = format!("the upgrade {result}{}", reason.unwrap_or_default());
            return Some(Err(failure(Exit::Missed, message)));
        }
        Some(Err(pause_failure(paused.as_ref()?)))
    }
}

/// Returns whether the steps are done, but a route is broken, or a standby that may just have been the master is unfit.
fn is_recovering(status: &FullStatus, goal: Goal) -> bool {
    let Some(transaction) = &status.transaction else { return false };
    if transaction.over {
        return client_impact::broken(status).is_some();
    }
    goal.0.contains(&PhaseKind::of(&transaction.phase))
        && status.standbys.iter().any(|standby| standby.state == StandbyState::Unfit)
}

pub(super) fn pause_failure(PauseStatus { why, advice, .. }: &PauseStatus) -> Failure {
    let message =
        format!("the upgrade is paused: {}\n{ADVICE}{}", escape_control(why), escape_control(advice));
    failure(Exit::Paused, message)
}

/// Shortens an error by what the events have shown, if its reader has seen those.
pub(super) fn abbreviated(failure: Failure, events: &EventLines) -> Failure {
    if is_output_merged() {
        Failure { message: events.abbreviate(&failure.message), ..failure }
    } else {
        failure
    }
}

/// Returns whether stdout and stderr go to the same terminal, file or pipe. If they don't, an error message can't refer back to
/// earlier output.
fn is_output_merged() -> bool {
    match (rustix::fs::fstat(io::stdout()), rustix::fs::fstat(io::stderr())) {
        (Ok(out), Ok(err)) => out.st_dev == err.st_dev && out.st_ino == err.st_ino,
        _ => false,
    }
}

fn failure(exit: Exit, message: String) -> Failure {
    Failure { exit, ..Failure::failed(message) }
}
