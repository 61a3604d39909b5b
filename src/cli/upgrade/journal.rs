//! Condenses the upgrade journal into the events that matter to an operator.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use segue_api::{facts::FullStatus, upgrade::JournalLine};
use segue_hosts::helper::WARNING;
use segue_upgrade::{
    journal::{Line, Measurement, TypedLine},
    status::phase_kind::PhaseKind,
    steps::Step,
};

use crate::{
    cli::{
        deployed::host_names::HostNames,
        output::{render::seconds, table::escape_control},
    },
    diagnosis::{line::latest_lines, obstacles::NORMAL_WAIT_MS_MAX},
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Event {
    pub at_ms: u64,
    pub node: Option<String>,
    pub text: String,
    pub topic: Topic,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Topic {
    /// A phase change, a node restart, a failure, or a change made outside Segue.
    Progress,
    Switchover,
    /// A change of master that wasn't one of the upgrade's steps.
    Failover,
    /// A minor event, which is included in the upgrade report but omitted from a command's progress output.
    Detail,
}

impl Event {
    pub fn describe(&self, hosts: &HostNames) -> String {
        match &self.node {
            Some(node) => format!("{}: {}", hosts.label(node), escape_control(&self.text)),
            None => escape_control(&self.text),
        }
    }
}

/// A step that is in progress.
#[derive(Default)]
struct Running {
    began_at_ms: Option<u64>,
    /// When the server was told to stop, if that was later.
    stopped_at_ms: Option<u64>,
    is_switchover: bool,
    output: Vec<String>,
    last_wait: Option<String>,
}

/// A node's restart, from when its server was told to stop.
struct Restart {
    stopped_at_ms: u64,
    caught_up_at_ms: Option<u64>,
    measured_ms: Option<u64>,
}

impl Restart {
    fn absence(&self, now_ms: u64) -> Absence {
        let steps_ms = self.caught_up_at_ms.unwrap_or(now_ms).saturating_sub(self.stopped_at_ms);
        Absence { ms: self.measured_ms.unwrap_or(steps_ms), is_upper_bound: self.measured_ms.is_none() }
    }
}

/// The time for which a node's server didn't answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Absence {
    pub ms: u64,
    /// Whether the duration of the steps stands in for a measurement, because the sidecar is older or was restarted.
    pub is_upper_bound: bool,
}

impl fmt::Display for Absence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.is_upper_bound { "at most " } else { "" }, duration(self.ms))
    }
}

pub(super) fn duration(ms: u64) -> String {
    if ms < 60_000 { format!("{:.1} s", ms as f64 / 1000.0) } else { seconds(ms / 1000) }
}

/// Turns journal lines into events. Lines must be fed in chronological order.
#[derive(Default)]
pub(super) struct Narrator {
    /// The current step of each node.
    running: BTreeMap<String, Running>,
    /// The nodes that are being restarted.
    restarts: BTreeMap<String, Restart>,
    /// Each node's total downtime over its completed restarts, including failed attempts.
    absences: BTreeMap<String, Absence>,
    /// Preflight notes seen so far, kept for deduplication because most nodes report the same ones.
    notes: BTreeSet<String>,
    /// The node and reason of each failure since the last operator command, kept for deduplication because retries usually fail
    /// the same way.
    failures: BTreeSet<(String, String)>,
    has_passed_preflight: bool,
    is_rolling_back: bool,
    /// The node that the previous journal line recorded as master. The next line may report the same failover again.
    just_appointed: Option<String>,
}

impl Narrator {
    pub fn read(&mut self, (line, meaning): TypedLine<'_>) -> Vec<Event> {
        let node = line.node.clone().unwrap_or_default();
        let mut events = Vec::new();
        let mut emit = |topic, text: String| {
            events.push(Event { at_ms: line.at_ms, node: line.node.clone(), text, topic });
        };
        let just_appointed = self.just_appointed.take();
        match meaning {
            Line::Begins(step) => {
                let is_switchover = step == Step::MoveMaster;
                self.running.insert(
                    node,
                    Running { began_at_ms: Some(line.at_ms), is_switchover, ..Running::default() },
                );
            }
            Line::Output(_) => self.running.entry(node).or_default().output.push(line.text.clone()),
            Line::Waits(step, why) => {
                let running = self.running.entry(node).or_default();
                running.last_wait = Some(why.to_owned());
                let output = std::mem::take(&mut running.output);
                self.emit_output(step, output, &mut emit);
            }
            Line::Done(step) => self.finish_step(node, step, line.at_ms, &mut emit),
            Line::Failed(step, why) => {
                let output = self.running.remove(&node).unwrap_or_default().output;
                // The reason quotes the end of the output.
                let unquoted = output.into_iter().filter(|text| !why.contains(text.trim())).collect();
                self.emit_output(step, unquoted, &mut emit);
                if self.failures.insert((node, why.to_owned())) {
                    emit(Topic::Progress, line.text.clone());
                } else {
                    emit(Topic::Detail, format!("{} failed again for the same reason", step.label()));
                }
            }
            Line::Phase(phase) => {
                if let Some((topic, text)) = self.enter_phase(PhaseKind::of(phase)) {
                    emit(topic, text.to_owned());
                }
            }
            Line::Paused(why) => emit(Topic::Detail, format!("paused: {}", self.abbreviate(why))),
            Line::Resumed if self.is_rolling_back => {
                emit(Topic::Progress, "the rollback continues".to_owned())
            }
            Line::Resumed => emit(Topic::Progress, "the upgrade continues".to_owned()),
            Line::Appointed if self.running.values().any(|running| running.is_switchover) => {}
            Line::Appointed => {
                self.just_appointed = Some(node);
                emit(Topic::Failover, format!("became the master {}", JournalLine::UNPLANNED_FAILOVER));
            }
            Line::FailedOver(_) if just_appointed == line.node => {}
            Line::FailedOver(_) => emit(Topic::Failover, line.text.clone()),
            Line::Command { .. } => {
                self.failures.clear();
                emit(Topic::Detail, line.text.clone());
            }
            Line::Measured(Measurement::Stopped { ms }) => {
                self.running.entry(node).or_default().stopped_at_ms = Some(line.at_ms.saturating_sub(ms));
            }
            Line::Measured(Measurement::Absent { ms }) => {
                let unseen = Restart { stopped_at_ms: line.at_ms, caught_up_at_ms: None, measured_ms: None };
                self.restarts.entry(node).or_insert(unseen).measured_ms = Some(ms);
            }
            Line::HandedOver(_) => emit(Topic::Switchover, line.text.clone()),
            Line::FormatLevel(_) => {}
            Line::Measured(Measurement::RefusedWrites { .. })
            | Line::Started { .. }
            | Line::Dropped { .. }
            | Line::Waived { .. }
            | Line::Notice(_) => emit(Topic::Progress, line.text.clone()),
        }
        events
    }

    /// Replaces an already reported failure reason in `text` with "(see above)".
    pub fn abbreviate(&self, text: &str) -> String {
        let reasons = self.failures.iter().map(|(_, why)| format!(": {why}"));
        match reasons.filter(|reason| text.contains(reason)).max_by_key(String::len) {
            Some(reason) => text.replace(&reason, " (see above)"),
            None => text.to_owned(),
        }
    }

    /// Forgets which failures and notes have been reported, so that they are no longer suppressed as duplicates. Used when the
    /// earlier events were never shown to the user.
    pub fn forget_reported(&mut self) {
        self.failures.clear();
        self.notes.clear();
    }

    fn finish_step(&mut self, node: String, step: Step, at_ms: u64, emit: &mut impl FnMut(Topic, String)) {
        let Running { began_at_ms, stopped_at_ms, output, last_wait, .. } =
            self.running.remove(&node).unwrap_or_default();
        let took_ms = began_at_ms.map_or(0, |began| at_ms.saturating_sub(began));
        // A stop also installs and saves, so its duration says nothing about its wait.
        if let Some(why) = &last_wait
            && took_ms > NORMAL_WAIT_MS_MAX
        {
            let (label, took) = (step.label(), seconds(took_ms / 1000));
            let text = match step {
                Step::Stop => format!("{label} took {took}, and last had to wait because {why}"),
                _ => format!("{label} waited for {took}: {why}"),
            };
            emit(Topic::Detail, text);
        }
        match step {
            Step::MoveMaster if output.is_empty() => {
                emit(Topic::Switchover, "is no longer the master".to_owned())
            }
            Step::Notify => {
                // Sidecars before 0.4 don't report the release.
                let state = output.first().map_or("has restarted", |line| line.as_ref());
                let mut text = format!("{state}, back in service");
                if let Some(restart) = self.restarts.remove(&node) {
                    let absence = restart.absence(at_ms);
                    let total = self.absences.entry(node).or_default();
                    total.ms += absence.ms;
                    total.is_upper_bound |= absence.is_upper_bound;
                    text += &format!(" after {absence}");
                }
                for remark in output.iter().skip(1) {
                    text += &format!("; {remark}");
                }
                emit(Topic::Progress, text);
            }
            Step::Stop => {
                let stopped_at_ms = stopped_at_ms.or(began_at_ms).unwrap_or(at_ms);
                self.restarts.entry(node).or_insert(Restart {
                    stopped_at_ms,
                    caught_up_at_ms: None,
                    measured_ms: None,
                });
                self.emit_output(step, output, emit);
            }
            Step::CatchUp => {
                if let Some(restart) = self.restarts.get_mut(&node) {
                    restart.caught_up_at_ms = Some(at_ms);
                }
                self.emit_output(step, output, emit);
            }
            _ => self.emit_output(step, output, emit),
        }
    }

    fn emit_output(&mut self, step: Step, output: Vec<String>, emit: &mut impl FnMut(Topic, String)) {
        if step == Step::MoveMaster && !output.is_empty() {
            return emit(Topic::Switchover, output.join("; "));
        }
        for text in output {
            let is_needed = match step {
                Step::Preflight => self.notes.insert(text.clone()),
                // These steps print the output of package managers and init scripts.
                Step::Stop | Step::Install | Step::Start => text.starts_with(WARNING),
                _ => true,
            };
            emit(if is_needed { Topic::Progress } else { Topic::Detail }, text);
        }
    }

    fn enter_phase(&mut self, phase: PhaseKind) -> Option<(Topic, &'static str)> {
        let had_passed = std::mem::replace(&mut self.has_passed_preflight, true);
        self.is_rolling_back = phase == PhaseKind::RollingBack;
        if phase.is_over() {
            let Self { failures, absences, .. } = std::mem::take(self);
            *self = Self { failures, absences, ..Self::default() };
        }
        Some(match phase {
            PhaseKind::Rolling if had_passed => (Topic::Progress, "the next nodes are upgraded"),
            PhaseKind::Rolling => (Topic::Progress, "all nodes have passed the preflight"),
            PhaseKind::Resting => (Topic::Detail, "the canaries are upgraded"),
            PhaseKind::Upgraded => (Topic::Detail, "all nodes are upgraded"),
            PhaseKind::Finalizing => (Topic::Progress, "finalizing: the links switch to the new release"),
            PhaseKind::RollingBack => (Topic::Progress, "rolling back"),
            PhaseKind::Done => (Topic::Detail, "the upgrade is finalized"),
            PhaseKind::RolledBack => (Topic::Detail, "the upgrade was rolled back"),
            PhaseKind::Failed => (Topic::Detail, "the upgrade has failed"),
            PhaseKind::Preflight | PhaseKind::Soaking | PhaseKind::Unknown => return None,
        })
    }
}

/// A summary of the journal of one upgrade.
pub(super) struct Narration {
    pub events: Vec<Event>,
    /// How long each node was out of service, including failed attempts.
    pub absences: BTreeMap<String, Absence>,
}

/// Summarizes journal lines, which are given newest first.
pub(super) fn narrate<'a>(lines: impl Iterator<Item = TypedLine<'a>>) -> Narration {
    let mut lines: Vec<_> = lines.collect();
    lines.reverse();
    // The journal records a command after its effects, with the same time.
    for simultaneous in lines.chunk_by_mut(|(a, _), (b, _)| a.at_ms == b.at_ms) {
        simultaneous.sort_by_key(|(_, line)| !matches!(line, Line::Command { .. }));
    }
    let mut narrator = Narrator::default();
    let events = lines.into_iter().flat_map(|line| narrator.read(line)).collect();
    Narration { events, absences: narrator.absences }
}

/// Returns the events of the latest upgrade, newest first.
pub(super) fn latest_events(status: &FullStatus) -> Vec<Event> {
    let mut events = narrate(latest_lines(status)).events;
    events.reverse();
    events
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    fn narrate(lines: &[JournalLine]) -> Narration {
        super::narrate(segue_upgrade::journal::typed(lines.iter().rev(), &[]))
    }

    pub fn of_step(at_ms: u64, node: &str, text: &str) -> JournalLine {
        let node = Some(node.to_owned());
        let action = Some("1.1.1".to_owned());
        JournalLine { at_ms, transaction: 1, node, action, text: text.to_owned() }
    }

    fn events(lines: &[JournalLine]) -> Vec<Event> {
        narrate(lines).events
    }

    fn narrated(lines: &[(u64, &str)]) -> Vec<(Topic, String)> {
        let lines: Vec<_> = lines.iter().map(|(at_ms, text)| of_step(*at_ms, "n2", text)).collect();
        events(&lines).into_iter().map(|event| (event.topic, event.text)).collect()
    }

    #[test]
    fn a_restart_is_one_event() {
        let events = narrated(&[
            (0, "stop begins"),
            (500, "stop is done"),
            (600, "start begins"),
            (700, "start waits: the store does not answer: os error 111"),
            (900, "start is done"),
            (900, "catch-up begins"),
            (2900, "catch-up is done"),
            (3000, "notify begins"),
            (3400, "runs redis-8.0.6"),
            (3400, "notify is done"),
        ]);
        assert_eq!(
            events,
            [(Topic::Progress, "runs redis-8.0.6, back in service after at most 2.9 s".to_owned())]
        );
    }

    #[test]
    fn of_an_installations_output_only_warnings_are_shown() {
        let warning = "warning: the config file is kept";
        let events =
            narrated(&[(0, "install begins"), (5, "Unpacking"), (5, warning), (5, "install is done")]);
        assert_eq!(events, [(Topic::Detail, "Unpacking".to_owned()), (Topic::Progress, warning.to_owned())]);
    }

    #[test]
    fn the_time_out_of_service_includes_failed_attempts() {
        let lines = [
            (0, "stop begins"),
            (500, "stop is done"),
            (9000, "install failed: no space"),
            (20_000, "catch-up is done"),
            (20_100, "notify is done"),
            (60_000, "stop begins"),
            (60_500, "stop is done"),
            (63_000, "catch-up is done"),
            (63_100, "notify is done"),
        ];
        assert_eq!(narrate(&lines.map(|(at_ms, text)| of_step(at_ms, "n2", text))).absences["n2"].ms, 23_000);
    }

    #[test]
    fn a_measurement_replaces_the_duration_of_the_steps() {
        let absence = |measured: Line<'static>| {
            let lines = [
                (0, Line::Begins(Step::Stop)),
                (60_500, Line::Measured(Measurement::Stopped { ms: 500 })),
                (60_600, Line::Done(Step::Stop)),
                (62_990, measured),
                (63_000, Line::Done(Step::Notify)),
            ];
            let lines = lines.map(|(at_ms, meaning)| (of_step(at_ms, "n2", ""), meaning));
            super::narrate(lines.iter().rev().map(|(line, meaning)| (line, *meaning))).absences["n2"]
                .to_string()
        };
        assert_eq!(absence(Line::Measured(Measurement::Absent { ms: 800 })), "0.8 s");
        assert_eq!(absence(Line::Begins(Step::Notify)), "at most 3.0 s");
    }

    #[test]
    fn a_command_precedes_its_effect() {
        let of_cluster = |text| JournalLine { node: None, action: None, ..of_step(7, "", text) };
        let lines = ["no longer paused", "op: resume"].map(of_cluster);
        let texts: Vec<_> = events(&lines).into_iter().map(|event| event.text).collect();
        assert_eq!(texts, ["op: resume", "the upgrade continues"]);
    }

    #[test]
    fn only_a_wait_above_the_limit_is_recorded() {
        let waited = |ms| {
            narrated(&[(0, "catch-up begins"), (1, "catch-up waits: loading"), (ms, "catch-up is done")])
        };
        assert_eq!(waited(NORMAL_WAIT_MS_MAX), []);
        assert_eq!(
            waited(NORMAL_WAIT_MS_MAX + 1),
            [(Topic::Detail, "catch-up waited for 10s: loading".to_owned())]
        );
    }

    #[test]
    fn a_failover_is_one_event_however_it_was_recorded() {
        let of_node = |node, text: &str| JournalLine { action: None, ..of_step(0, node, text) };
        let appointed = |node| of_node(node, "it is the agreed master now");
        let observed =
            |node| of_node(node, &format!("it has replaced n1 {}", JournalLine::UNPLANNED_FAILOVER));
        let failovers = |lines: &[JournalLine]| {
            events(lines).iter().filter(|event| event.topic == Topic::Failover).count()
        };
        assert_eq!(failovers(&[appointed("n2")]), 1);
        assert_eq!(failovers(&[observed("n2")]), 1);
        assert_eq!(failovers(&[appointed("n2"), observed("n2")]), 1);
        assert_eq!(failovers(&[appointed("n2"), observed("n2"), observed("n3"), observed("n2")]), 3);
    }

    #[test]
    fn a_repeated_failure_is_spelled_out_once() {
        let attempt = [(0, "install begins"), (1, "E: no space"), (1, "install failed: apt: E: no space")];
        let events = narrated(&[attempt, attempt].concat());
        assert_eq!(
            events,
            [
                (Topic::Progress, "install failed: apt: E: no space".to_owned()),
                (Topic::Detail, "install failed again for the same reason".to_owned())
            ]
        );
    }
}
