//! The record of an upgrade in Markdown.

use std::time::{Duration, UNIX_EPOCH};

use segue_api::report::{NodeRecord, Report, Tally};
use segue_upgrade::steps::Step;

use super::{super::table::escape_control, render};

const CHECKS: [(Step, &str); 4] = [
    (Step::Preflight, "Preflight: the node is ready for both releases"),
    (Step::GateBefore, "The cluster can do without the node"),
    (Step::CatchUp, "The restarted node has caught up"),
    (Step::GateAfter, "The restarted node is healthy"),
];
/// The steps from the stop of a server until it is in sync again.
const AWAY: [Step; 5] = [Step::Stop, Step::SetAside, Step::Install, Step::Start, Step::CatchUp];

pub(super) fn markdown(report: &Report, notes: &[String]) -> String {
    let Report { id, from, to, nodes, .. } = report;
    let sum = |count: fn(&Tally) -> u64| {
        nodes.iter().filter_map(|node| node.tally.as_ref()).map(count).sum::<u64>()
    };
    let unreported = nodes.iter().filter(|node| node.tally.is_none()).count();
    let unreported =
        if unreported > 0 { format!("; {unreported} nodes have not reported") } else { String::new() };
    let result = report
        .reason
        .as_ref()
        .map_or_else(|| report.phase.clone(), |reason| format!("{}: {reason}", report.phase));
    let ended =
        |at: u64| format!("{}, after {}", moment(at), duration(at.saturating_sub(report.started_at_ms)));
    let summary = [
        ("Result", result),
        ("Started", moment(report.started_at_ms)),
        ("Ended", report.ended_at_ms.map_or_else(|| "not yet".to_owned(), ended)),
        (
            "Longest pause of writes",
            report.longest_pause_ms.map_or_else(|| "none".to_owned(), |ms| format!("{ms} ms")),
        ),
        (
            "Connections through links to the master",
            format!("{} carried, {} closed{unreported}", sum(|it| it.carried), sum(|it| it.closed)),
        ),
        (
            "Content dropped for older nodes",
            (report.losses - report.rollback_only.min(report.losses)).to_string(),
        ),
        ("Content that only a rollback loses", report.rollback_only.to_string()),
    ];
    let commands = report.commands.iter().map(|it| [moment(it.at_ms), it.who.clone(), it.command.clone()]);
    let node = |node: &NodeRecord| {
        let known = |text: Option<&String>| text.map_or("unknown", String::as_str).to_owned();
        let time = |is_wanted: &dyn Fn(&str) -> bool| {
            duration(node.steps.iter().filter(|it| is_wanted(&it.step)).map(|it| it.took_ms).sum())
        };
        let before = node.tally.as_ref().and_then(|tally| tally.version_before.as_ref());
        let after =
            node.tally.as_ref().and_then(|tally| tally.version_after.as_ref()).or(node.release.as_ref());
        let away = time(&|label| AWAY.iter().any(|step| step.label() == label));
        [
            node.id.clone(),
            known(node.store.as_ref()),
            known(before),
            known(after),
            time(&|_| true),
            away,
            node.sidecar.clone(),
        ]
    };
    let checks = CHECKS.map(|(step, meaning)| {
        let passed = nodes.iter().filter(|node| node.steps.iter().any(|it| it.step == step.label())).count();
        [meaning.to_owned(), format!("{passed} of {} nodes", nodes.len())]
    });
    let snapshots: String =
        report.snapshots.iter().map(|snapshot| format!("* {}\n", text(snapshot))).collect();
    let notes: String = notes.iter().map(|note| format!("* {}\n", text(note))).collect();
    let left = if notes.is_empty() { notes } else { format!("## Not upgraded\n\n{notes}\n") };
    // The tables above cover the steps that went well.
    let routine = report.journal.iter().filter(|line| {
        line.action.is_none() || ![" begins", " is done"].iter().any(|end| line.text.ends_with(end))
    });
    format!(
        "# Upgrade {id}: {} to {}\n\n{}\n## Commands\n\n{}\n## Nodes\n\n{}\n{left}## Checks\n\n{}\n## Snapshots\n\n{}\n## Timeline\n\n{}",
        text(from),
        text(to),
        table(["", ""], summary.map(|(name, value)| [name.to_owned(), value])),
        table(["When", "Who", "Command"], commands),
        table(
            ["Node", "Server", "Before", "After", "All steps", "Out of service", "Segue"],
            nodes.iter().map(node)
        ),
        table(["Check", "Passed on"], checks),
        if snapshots.is_empty() { "None was kept.\n" } else { &snapshots },
        table(["When", "Event"], routine.map(|line| [moment(line.at_ms), render::journal(line)])),
    )
}

fn table<const COLUMNS: usize>(
    headers: [&str; COLUMNS],
    rows: impl IntoIterator<Item = [String; COLUMNS]>,
) -> String {
    let rows: String =
        rows.into_iter().map(|row| format!("| {} |\n", row.map(|cell| text(&cell)).join(" | "))).collect();
    format!("| {} |\n|{}\n{rows}", headers.join(" | "), "---|".repeat(COLUMNS))
}

/// Keeps the output of hooks and the words of operators from becoming markup.
fn text(plain: &str) -> String {
    let escaped = |c: char| "\\`*_[]<>|&~".contains(c).then_some('\\').into_iter().chain([c]);
    escape_control(plain).chars().flat_map(escaped).collect()
}

fn moment(ms: u64) -> String {
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(ms).min(render::TIME_MAX))
        .to_string()
}

fn duration(ms: u64) -> String {
    if ms < 60_000 {
        format!("{:.1} s", ms as f64 / 1000.0)
    } else {
        super::super::render::seconds(ms / 1000)
    }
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
