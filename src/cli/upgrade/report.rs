//! Renders the report of an upgrade as Markdown.

use std::collections::BTreeMap;

use segue_api::{
    assessment::{Answer, Topic::Content},
    data::{DataLoss, DataResult, KEPT_FILES_ADVICE},
    facts::{Consent, FullStatus},
    remarks::{EarlierUpgrade, Remarked, Remarks},
    report::{NodeRecord, Report, Tally},
    routes::{Probed, Route},
};
use segue_ops::client::{self, Sidecar, typed};
use segue_upgrade::{
    journal::{Line, TypedLine},
    status::phase_kind::PhaseKind,
    steps::Step,
};

use super::{
    super::Failure,
    journal::{self, Absence, Event, Narration, Topic, duration},
    render::{self, clock},
    watch,
};
use crate::{
    cli::{deployed::host_names::HostNames, output::table::escape_control},
    diagnosis::{
        client_impact, data,
        health::{self, BeforeAndAfter},
    },
};

pub(super) const PATH: &str = "/v1/upgrade/report";
const CHECKS: [(Step, &str); 4] = [
    (Step::Preflight, "Preflight: the node is ready for both releases"),
    (Step::GateBefore, "All nodes are healthy before the restart"),
    (Step::CatchUp, "The restarted node has caught up"),
    (Step::GateAfter, "The restarted node is healthy"),
];
/// The steps during which a server is out of service, from stopping it until it is back in sync.
const AWAY: [Step; 5] = [Step::Stop, Step::SetAside, Step::Install, Step::Start, Step::CatchUp];

/// The data that the sidecars have recorded about the latest upgrade.
pub(crate) struct Record {
    pub report: Report,
    remarks: Remarks,
    status: FullStatus,
}

impl Record {
    pub async fn fetch(admin: &Sidecar) -> Result<Self, Failure> {
        Self::fetch_for(admin, watch::fetch(admin).await?).await
    }

    /// Like [`Self::fetch`], for a caller that already has the status.
    pub async fn fetch_for(admin: &Sidecar, status: FullStatus) -> Result<Self, Failure> {
        let Remarked { main: report, remarks } = typed(client::get(admin, PATH).await?)?;
        Ok(Self { report, remarks, status })
    }

    pub fn start_time(&self) -> String {
        clock(self.report.started_at_ms)
    }

    pub fn markdown(&self, hosts: &HostNames) -> String {
        let Narration { events, absences } = journal::narrate(self.lines());
        let sections = [
            ("Commands", self.commands()),
            ("Nodes", self.nodes(hosts, &absences)),
            ("Before and after", self.before_and_after()),
            ("Applications", self.routes()),
            ("Not upgraded", list(&self.remarks.notes)),
            ("Known before the rollback", self.concerns()),
            ("Master role", switchovers(&events, hosts)),
            ("Checks", self.checks()),
            ("Rehearsals", self.rehearsals(hosts)),
            ("Earlier attempts", earlier_attempts(&self.remarks.earlier)),
            ("Snapshots", self.snapshots()),
            ("Timeline", timeline(&events, hosts)),
        ];
        let mut markdown = format!("# {}\n\n{}", text(&self.title(hosts)), self.summary(&events));
        for (heading, content) in sections {
            if !content.is_empty() {
                markdown += &format!("\n## {heading}\n\n{content}");
            }
        }
        markdown
    }

    /// Returns the lines of the journal, newest first.
    fn lines(&self) -> impl Iterator<Item = TypedLine<'_>> {
        segue_upgrade::journal::typed(self.report.journal.iter().rev(), &self.remarks.journal_types)
    }

    fn title(&self, hosts: &HostNames) -> String {
        let Report { id, from, to, .. } = &self.report;
        match &hosts.cluster {
            Some(cluster) => format!("Upgrade {id} of cluster {cluster}: {from} to {to}"),
            None => format!("Upgrade {id}: {from} to {to}"),
        }
    }

    fn summary(&self, events: &[Event]) -> String {
        let report = &self.report;
        let ended = match report.ended_at_ms {
            Some(at) => format!("{}, after {}", clock(at), duration(at.saturating_sub(report.started_at_ms))),
            None => "not yet".to_owned(),
        };
        let pause = client_impact::interruption(&self.status).unwrap_or_else(|| "none".to_owned());
        let mut rows = vec![
            ("Result", result(&report.phase, report.reason.as_deref())),
            ("Started", clock(report.started_at_ms)),
            ("Ended", ended),
        ];
        let result = data::of(&self.status);
        rows.extend(result.as_ref().map(|result| ("Data", data_loss(result))));
        let standbys: Vec<_> =
            self.status.facts.iter().flat_map(|facts| facts.standbys.keys()).map(|node| &**node).collect();
        rows.extend((!standbys.is_empty()).then(|| ("Standbys", standbys.join(", "))));
        let relief_ms = self.status.facts.as_ref().and_then(|facts| facts.relief_ms);
        rows.extend(
            relief_ms.map(|ms| ("Back on the old release after", format!("{:.1} s", ms as f64 / 1000.0))),
        );
        let kept = result.iter().flat_map(data::kept_places);
        rows.extend(
            kept.map(|place| ("Files that may have newer writes", format!("{place} ({KEPT_FILES_ADVICE})"))),
        );
        let journalled = events.iter().filter(|event| event.topic == Topic::Failover).count();
        match self.status.facts.as_ref().map_or(journalled, |facts| facts.failovers) {
            0 => rows.push(("Longest pause of writes", pause)),
            failovers => rows.extend([
                (
                    "Unplanned changes of master",
                    format!("{failovers}; writes that only the old master had may be lost"),
                ),
                ("Longest pause of writes, planned or not", pause),
            ]),
        }
        rows.extend(
            self.carried_connections().map(|counts| ("Connections through links to the master", counts)),
        );
        rows.extend(client_impact::lost_writes(&self.status).map(|lost| ("Lost writes", lost)));
        rows.extend(client_impact::broken(&self.status).map(|route| ("Broken route", route)));
        rows.extend(health::all_findings(&self.status).into_iter().map(|finding| ("Finding", finding)));
        let mut dropped = Vec::new();
        for (_, line) in self.lines() {
            if let Line::Dropped { node, .. } = line {
                dropped.push(node);
            }
        }
        dropped.reverse();
        if !dropped.is_empty() {
            rows.push(("Dropped nodes", dropped.join(", ")));
        }
        let waived: Vec<_> =
            self.status.facts.iter().flat_map(|facts| &facts.waived).map(|code| code.label()).collect();
        if !waived.is_empty() {
            rows.push(("Waived checks", waived.join(", ")));
        }
        let omitted = report.losses.saturating_sub(report.rollback_only);
        rows.push(("Content omitted for older nodes", loss_count(omitted)));
        let rollback_only = match self.consent() {
            Some(Consent { accepts_losses: true, concerns })
                if concerns.iter().any(|found| !found.lost.is_empty()) =>
            {
                "accepted; see below".to_owned()
            }
            Some(Consent { accepts_losses: true, .. }) => {
                "accepted, but none was known beforehand; see the timeline and segue losses".to_owned()
            }
            Some(_) if omitted == 0 => "none".to_owned(),
            _ => match self.status.rollback.as_ref().map(|found| found.answer_on(Content)) {
                Some(Answer::Yes) => "none".to_owned(),
                Some(_) => "see segue upgrade assess".to_owned(),
                None => loss_count(report.rollback_only),
            },
        };
        rows.push(("Content that only a rollback loses", rollback_only));
        table(["", ""], rows.into_iter().map(|(name, value)| [name.to_owned(), value]))
    }

    /// Summarizes how many proxied client connections were kept open across switchovers and how many were closed, or returns
    /// `None` if there were none. Clients connected directly to the master are listed under each switchover instead.
    fn carried_connections(&self) -> Option<String> {
        let tallies: Vec<&Tally> = self.report.nodes.iter().filter_map(|node| node.tally.as_ref()).collect();
        let carried: u64 = tallies.iter().map(|tally| tally.carried).sum();
        let closed: u64 = tallies.iter().map(|tally| tally.closed).sum();
        match self.report.nodes.len() - tallies.len() {
            0 if carried == 0 && closed == 0 => None,
            0 => Some(format!("{carried} carried, {closed} closed")),
            silent => Some(format!("{carried} carried, {closed} closed; {silent} nodes have not reported")),
        }
    }

    fn consent(&self) -> Option<&Consent> {
        self.status.facts.as_ref()?.consent.as_ref()
    }

    /// Lists what the assessment had found when the operator began the rollback, with the kinds and keys that it lost.
    fn concerns(&self) -> String {
        let mut rows = Vec::new();
        for finding in self.consent().iter().flat_map(|consent| &consent.concerns) {
            let texts =
                [finding.text.clone()].into_iter().chain(finding.lost.iter().map(ToString::to_string));
            rows.extend(texts.map(|text| {
                [finding.topic.label().to_owned(), finding.node.clone().unwrap_or_default(), text]
            }));
        }
        table(["Topic", "Node", "Finding"], rows)
    }

    fn before_and_after(&self) -> String {
        let Some(BeforeAndAfter { rows, mut notes }) = health::before_and_after(&self.status) else {
            return String::new();
        };
        notes.extend(health::little_evidence(&self.status));
        format!("{}\n{}\n", table(["", "Before", "After"], rows), text(&notes.join(" ")))
    }

    fn routes(&self) -> String {
        let row = |route: &Route| {
            let Probed { has_worked, longest_gap_ms, failure, is_incomplete, .. } = &route.probed;
            let result = match (has_worked, failure) {
                (false, None) => "not measured".to_owned(),
                (false, Some(why)) => format!("not measured: {why}"),
                (true, Some(why)) => format!("failing when last probed: {why}"),
                (true, None) if route.way.is_unit() => "running".to_owned(),
                (true, None) if *is_incomplete => {
                    format!("longest gap {longest_gap_ms} ms, while its sidecar was watching")
                }
                (true, None) => format!("longest gap {longest_gap_ms} ms"),
            };
            [route.node.to_string(), route.way.to_string(), route.outlook.describe().to_owned(), result]
        };
        table(["Node", "Route", "Planned", "Probed"], self.remarks.routes.iter().map(row))
    }

    fn commands(&self) -> String {
        let commands = self.report.commands.iter();
        table(
            ["When", "Who", "Command"],
            commands.map(|given| [clock(given.at_ms), given.who.clone(), given.command.clone()]),
        )
    }

    fn nodes(&self, hosts: &HostNames, absences: &BTreeMap<String, Absence>) -> String {
        let known = |text: Option<&String>| text.map_or("unknown", String::as_str).to_owned();
        let row = |node: &NodeRecord| {
            let tally = node.tally.as_ref();
            let after = tally.and_then(|tally| tally.version_after.as_ref()).or(node.release.as_ref());
            let before = tally.and_then(|tally| tally.version_before.as_ref());
            let current = self.status.nodes.iter().find(|current| current.id == node.id);
            let role = current.map_or("unknown", |current| render::role(current.role));
            let away = node.steps.iter().filter(|done| AWAY.iter().any(|step| step.label() == done.step));
            let steps_ms: u64 = away.map(|done| done.took_ms).sum();
            let mut absence = absences.get(&node.id).copied().unwrap_or_default();
            if steps_ms > 0 && (absence.ms == 0 || !self.has_each_stop_of(node)) {
                // The steps include the wait before a stop, and only the journal has failed attempts.
                absence = Absence { ms: steps_ms.max(absence.ms), is_upper_bound: true };
            }
            [
                hosts.label(&node.id),
                known(node.store.as_ref()),
                role.to_owned(),
                known(before),
                known(after),
                absence.to_string(),
                node.sidecar.clone(),
            ]
        };
        table(
            ["Node", "Server", "Role now", "Before", "After", "Out of service", "Segue"],
            self.report.nodes.iter().map(row),
        )
    }

    /// Returns whether the journal shows when the node's server really stopped. Older sidecars don't record that, and a long
    /// journal has lost its first lines.
    fn has_each_stop_of(&self, node: &NodeRecord) -> bool {
        let stops = node.steps.iter().filter(|done| done.step == Step::Stop.label()).count();
        let is_stop = |(line, meaning): &TypedLine<'_>| {
            line.node.as_ref() == Some(&node.id) && *meaning == Line::Begins(Step::Stop)
        };
        self.status.facts.is_some() && self.lines().filter(is_stop).count() >= stops
    }

    fn checks(&self) -> String {
        let nodes = &self.report.nodes;
        let have_done = |step: Step| {
            nodes.iter().filter(|node| node.steps.iter().any(|done| done.step == step.label())).count()
        };
        let stopped = have_done(Step::Stop);
        // A node that had the new release already isn't restarted, so only its preflight is due.
        let of_all_nodes = [Step::Preflight, Step::Finalize].map(Step::label);
        let has_begun =
            |node: &&NodeRecord| node.steps.iter().any(|done| !of_all_nodes.contains(&&*done.step));
        let begun = nodes.iter().filter(has_begun).count();
        let row = |(step, meaning): (Step, &str)| {
            let due = if step == Step::Preflight { nodes.len() } else { begun };
            let unit = if due == 1 { "node" } else { "nodes" };
            [meaning.to_owned(), format!("{} of {due} {unit}", have_done(step))]
        };
        let checks = table(["Check", "Passed on"], CHECKS.map(row));
        if stopped == nodes.len() {
            return checks;
        }
        format!("{checks}\nSegue has recorded restarting {stopped} of the {} nodes.\n", nodes.len())
    }

    /// Lists each node's latest rehearsal.
    fn rehearsals(&self, hosts: &HostNames) -> String {
        let mut rows = Vec::new();
        for node in &self.status.nodes {
            let own = self.status.rehearsal.as_ref().filter(|_| node.id == self.status.node);
            if let Some(last) = own.or(node.rehearsal.as_ref()) {
                rows.push([
                    clock(last.at_ms),
                    hosts.label(&node.id),
                    last.release.clone(),
                    render::rehearsal_result(last),
                ]);
            }
        }
        table(["When", "Node", "Release", "Result"], rows)
    }

    fn snapshots(&self) -> String {
        match &*self.report.snapshots {
            [] => "None was kept.\n".to_owned(),
            snapshots => list(snapshots),
        }
    }
}

fn result(phase: &str, reason: Option<&str>) -> String {
    let state = match PhaseKind::of(phase) {
        PhaseKind::Done => "upgraded and finalized",
        PhaseKind::Upgraded => "upgraded, not yet finalized",
        PhaseKind::RolledBack => "rolled back",
        _ => phase,
    };
    reason.map_or_else(|| state.to_owned(), |reason| format!("{state}: {reason}"))
}

fn data_loss(result: &DataResult) -> String {
    let reasons = result.reasons.join("; ");
    match result.loss {
        DataLoss::None => format!("nothing was lost; that covers {}", data::coverage(result)),
        DataLoss::Unknown => format!("not known: {reasons}"),
        DataLoss::Lost => format!("lost: {reasons}"),
    }
}

fn loss_count(count: u64) -> String {
    match count {
        0 => "none".to_owned(),
        count => format!("{count}, counted again for each replica and sync"),
    }
}

fn switchovers(events: &[Event], hosts: &HostNames) -> String {
    let is_move = |event: &&Event| matches!(event.topic, Topic::Switchover | Topic::Failover);
    let moves: Vec<_> = events.iter().filter(is_move).cloned().collect();
    if moves.is_empty() { "Segue did not move it.\n".to_owned() } else { timeline(&moves, hosts) }
}

fn timeline(events: &[Event], hosts: &HostNames) -> String {
    table(["When", "Event"], events.iter().map(|event| [clock(event.at_ms), event.describe(hosts)]))
}

fn earlier_attempts(earlier: &[EarlierUpgrade]) -> String {
    let row = |upgrade: &EarlierUpgrade| {
        let time = |at_ms: Option<u64>| at_ms.map_or_else(|| "unknown".to_owned(), clock);
        [
            format!("{}: {} to {}", upgrade.id, upgrade.from, upgrade.to),
            time(upgrade.started_at_ms),
            time(upgrade.ended_at_ms),
            result(&upgrade.phase, upgrade.reason.as_deref()),
        ]
    };
    table(["Upgrade", "Started", "Ended", "Result"], earlier.iter().map(row))
}

fn list(items: &[String]) -> String {
    items.iter().map(|item| format!("* {}\n", text(item))).collect()
}

/// Renders a table, or nothing if it has no rows.
fn table<const COLUMNS: usize>(
    headers: [&str; COLUMNS],
    rows: impl IntoIterator<Item = [String; COLUMNS]>,
) -> String {
    let rows: String =
        rows.into_iter().map(|row| format!("| {} |\n", row.map(|cell| text(&cell)).join(" | "))).collect();
    if rows.is_empty() {
        return rows;
    }
    format!("| {} |\n|{}\n{rows}", headers.join(" | "), "---|".repeat(COLUMNS))
}

/// Escapes Markdown syntax, so that hook output and operator input render as plain text.
fn text(plain: &str) -> String {
    let escaped = |c: char| "\\`*_[]<>|&~".contains(c).then_some('\\').into_iter().chain([c]);
    escape_control(plain).chars().flat_map(escaped).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_stays_in_its_cell() {
        assert_eq!(
            table(["A"], [["a|b\n<i>[x](y)".to_owned()]]),
            "| A |\n|---|\n| a\\|b\\\\n\\<i\\>\\[x\\](y) |\n"
        );
    }
}
