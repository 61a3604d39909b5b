//! Line-by-line progress output for `--wait`, and for `--watch` without a terminal. It prints one line per node and phase.

use std::collections::BTreeSet;

use segue_api::{
    facts::FullStatus,
    upgrade::{JournalLine, NodeRole, PauseStatus, PendingStatus, TransactionStatus},
};

use super::{
    super::Failure,
    journal::{Narrator, Topic},
    render,
    view::View,
};
use crate::{
    cli::{deployed::host_names::HostNames, output::table::escape_control},
    diagnosis::{causes::Cause, line::all_lines, obstacles, outcome, problems::UNFIT_MASTER_REFUSALS},
    wording,
};

/// Introduces a remedy.
pub(super) const ADVICE: &str = "what to do: ";

/// Turns successive upgrade statuses into progress lines, tracking what has been printed so that each event appears only once.
#[derive(Default)]
pub(super) struct EventLines {
    view: View,
    hosts: HostNames,
    narrator: Narrator,
    /// False until the first status has been read.
    has_begun: bool,
    /// Whether to suppress pause messages, because the command reports a pause as its error instead.
    omits_pauses: bool,
    newest: Option<JournalLine>,
    /// The upgrade's ID and phase as of the previous status.
    phase: Option<(u64, String)>,
    pause: Option<PauseStatus>,
    alarm: Option<Cause>,
    notices: Vec<Cause>,
    /// The remedies that have been printed. A problem that comes back is reported again, but without its remedy.
    advised: BTreeSet<String>,
    /// IDs of the pending steps that have already been reported as slow.
    slow_steps: BTreeSet<String>,
    /// Whether the last request to the sidecar failed.
    is_silent: bool,
}

impl EventLines {
    /// Creates a formatter whose first update prints an overview of the current status.
    pub fn new(view: View, hosts: &HostNames) -> Self {
        Self { view, hosts: hosts.clone(), ..Self::default() }
    }

    /// Uses `status` as the baseline, so that only later events are printed.
    pub fn after(mut self, status: &FullStatus) -> Self {
        self.update(status);
        // These still apply, and the operator hasn't seen them.
        self.alarm = None;
        self.advised.clear();
        self.slow_steps.clear();
        self
    }

    pub const fn without_pauses(mut self) -> Self {
        self.omits_pauses = true;
        self
    }

    /// Returns lines for everything that has happened since the last call.
    pub fn update(&mut self, status: &FullStatus) -> String {
        self.is_silent = false;
        let alarm = stamped(status.at_ms, self.alarm_change(status));
        let events = self.journal_events(status);
        let mut current = self.slow_steps(status);
        current.extend(self.new_notices(status));
        if let Some(transaction) = &status.transaction {
            current.extend(self.state_change(status, transaction));
        }
        if std::mem::replace(&mut self.has_begun, true) {
            return alarm + &events + &stamped(status.at_ms, current);
        }
        self.narrator.forget_reported();
        let overview =
            [render::headline(status)].into_iter().chain(self.view.notes(status)).chain(outcome::end(status));
        alarm + &stamped(status.at_ms, overview)
    }

    /// Returns the error line for a failed request, or an empty string if the previous request failed too.
    pub fn on_failure(&mut self, failure: &Failure) -> String {
        if std::mem::replace(&mut self.is_silent, true) {
            return String::new();
        }
        format!("{}\nstill waiting\n", describe_silence(failure, &self.hosts))
    }

    /// Shortens `message` by replacing a failure reason or a remedy that has already been printed with "(see above)".
    pub fn abbreviate(&self, message: &str) -> String {
        let is_advised = |line: &str| self.advised.iter().any(|remedy| line == format!("{ADVICE}{remedy}"));
        let shortened = self.narrator.abbreviate(message);
        let lines = shortened
            .split('\n')
            .map(|line| if is_advised(line) { format!("{ADVICE}(see above)") } else { line.to_owned() });
        lines.collect::<Vec<_>>().join("\n")
    }

    fn report(&mut self, Cause { code, problem, remedy, .. }: &Cause) -> Vec<String> {
        let advice = self.advised.insert(remedy.clone()).then(|| format!("{ADVICE}{remedy}"));
        [format!("[{code}] {problem}")].into_iter().chain(advice).collect()
    }

    fn alarm_change(&mut self, status: &FullStatus) -> Vec<String> {
        let alarm = obstacles::no_master(status);
        // A master that is being restarted raises no alarm, but doesn't end one either.
        let is_restarting = status.nodes.iter().any(|node| node.role == NodeRole::Master && !node.reachable);
        if alarm == self.alarm || alarm.is_none() && is_restarting {
            return Vec::new();
        }
        self.alarm.clone_from(&alarm);
        alarm.map_or_else(|| vec!["a master is available again".to_owned()], |cause| self.report(&cause))
    }

    fn journal_events(&mut self, status: &FullStatus) -> String {
        let unseen: Vec<_> =
            all_lines(status).take_while(|(line, _)| Some(*line) != self.newest.as_ref()).collect();
        let mut text = String::new();
        for typed @ (line, _) in unseen.into_iter().rev() {
            for event in self.narrator.read(typed).into_iter().filter(|event| event.topic != Topic::Detail) {
                text += &stamped(event.at_ms, [event.describe(&self.hosts)]);
            }
            self.newest = Some(line.clone());
        }
        text
    }

    fn slow_steps(&mut self, status: &FullStatus) -> Vec<String> {
        let mut lines = Vec::new();
        for pending in status.transaction.iter().flat_map(|transaction| &transaction.pending) {
            let PendingStatus { id, node, step, claimed, waits_for, deadline_ms, .. } = pending;
            if !obstacles::is_slow(pending, status) || !self.slow_steps.insert(id.clone()) {
                continue;
            }
            let state = match waits_for {
                Some(why) => format!("{step} is waiting: {why}"),
                None if *claimed => format!("{step} is still running"),
                None => format!("its sidecar has not started {step} yet; see segue upgrade explain"),
            };
            let left = wording::since(status.at_ms, *deadline_ms);
            lines.push(format!(
                "{}: {} (times out in {left})",
                self.hosts.label(node),
                escape_control(&state)
            ));
        }
        lines
    }

    fn new_notices(&mut self, status: &FullStatus) -> Vec<String> {
        let earlier = std::mem::replace(&mut self.notices, render::lasting_problems(status));
        // A refusal's message has key counts, which change with every attempt to sync.
        let is_known = |notice: &Cause| {
            let is_refusal = UNFIT_MASTER_REFUSALS.contains(&&*notice.code);
            earlier.iter().any(|known| known == notice || is_refusal && known.code == notice.code)
        };
        let new: Vec<_> = self.notices.iter().filter(|notice| !is_known(notice)).cloned().collect();
        new.iter().flat_map(|notice| self.report(notice)).collect()
    }

    fn state_change(&mut self, status: &FullStatus, transaction: &TransactionStatus) -> Vec<String> {
        let mut lines = Vec::new();
        let phase = Some((transaction.id, transaction.phase.clone()));
        if phase != self.phase {
            lines.extend(render::arrival(status, transaction));
            self.phase = phase;
        }
        if transaction.paused != self.pause && !self.omits_pauses {
            lines.extend(render::pause(status, transaction).iter().map(|line| self.abbreviate(line)));
            self.advised.extend(transaction.paused.iter().map(|pause| escape_control(&pause.advice)));
        }
        self.pause.clone_from(&transaction.paused);
        lines
    }
}

/// Prefixes each line with the time of day in UTC, such as `09:12:41Z`.
fn stamped(at_ms: u64, lines: impl IntoIterator<Item = String>) -> String {
    let moment = render::clock(at_ms);
    let time = moment.split_once('T').map_or(&*moment, |(_, time)| time);
    lines.into_iter().map(|line| format!("{time} {line}\n")).collect()
}

/// Returns the message for a failed status poll. For a deployed cluster, it gives the host, because the original error
/// would show only the local end of an SSH tunnel.
pub(super) fn describe_silence(failure: &Failure, hosts: &HostNames) -> String {
    match &hosts.tunnel {
        Some(tunnel) => {
            format!("{}; segue status tries every host", escape_control(&tunnel.explain_silence()))
        }
        None => failure.message.clone(),
    }
}

#[cfg(test)]
#[path = "event_lines_tests.rs"]
mod tests;
