//! Words the plan and the result of a rescue.

use std::time::Duration;

use segue_family_redis::files::decide::describe_age;
use segue_ops::escape_control;
use segue_rescue::{CopyReport, Kind, Report, RescueOutcome, counted};

pub(super) fn plan(plan: &Report) -> String {
    let has = |is_kind: fn(&Kind) -> bool| plan.repairs.iter().any(|repair| is_kind(&repair.kind));
    let is_undo = has(|kind| matches!(kind, Kind::Undo { .. }));
    let mut text = String::new();
    if !is_undo {
        let causes: Vec<_> = plan.repairs.iter().map(|repair| &*repair.cause).collect();
        let name = plan.supervisor().unwrap_or("The server");
        text += &format!("{name} needs a rescue, because {}.\n", causes.join(", and "));
    }
    text += &format!("In {}, Segue will:\n", plan.directory.display());
    for repair in &plan.repairs {
        text += &format!("  - {}\n", repair.change);
    }
    if is_undo {
        return escaped(&text);
    }
    if !has(|kind| matches!(kind, Kind::Start)) {
        let start = plan.supervisor().map(|name| format!(", and start {name}")).unwrap_or_default();
        text += &format!("  - keep the originals{start}\n");
    }
    match plan.keys {
        Some(keys) if !depends_on_options(plan) => {
            text += &format!("A trial start has loaded {} from a copy.\n", counted(keys, "key"));
        }
        None if plan.copies.is_empty() => {
            text += "A trial start follows once the server's user can use the files.\n"
        }
        _ => {}
    }
    escaped(&(text + &observations(plan) + &warnings(&plan.warnings)))
}

pub(super) fn result(report: &Report) -> String {
    let name = report.supervisor().unwrap_or(&report.release);
    let keys = report.keys.map(|keys| counted(keys, "key"));
    let with_keys = keys.as_ref().map(|keys| format!(" with {keys}")).unwrap_or_default();
    let mut text = match report.outcome {
        RescueOutcome::Planned => return String::new(),
        RescueOutcome::Running => format!("{name} is running{with_keys}, so nothing was changed.\n"),
        RescueOutcome::Startable => {
            let finding = match keys {
                Some(keys) if !depends_on_options(report) => {
                    format!("A trial start of {name} has loaded {keys}")
                }
                _ => format!("Trial starts of {name} have found nothing to repair in the data files"),
            };
            let unit = report.unit.as_ref().map(|unit| format!("systemctl start {unit}"));
            let start = unit.or_else(|| Some(format!("docker start {}", report.container.as_ref()?)));
            let start = start.map(|command| format!(" To start it, run: {command}")).unwrap_or_default();
            format!("{finding}, so nothing was changed.{start}\n")
        }
        RescueOutcome::Repaired => {
            "The files are repaired. Start the server, and check its keys.\n".to_owned()
        }
        RescueOutcome::Started => {
            let saves = if report.can_save == Some(true) { ", and can save them" } else { "" };
            format!("{name} is running{with_keys}{saves}.\n")
        }
        RescueOutcome::Undone if report.supervisor().is_some() => {
            format!("The files are as they were before the rescue, and {name} is stopped.\n")
        }
        RescueOutcome::Undone => {
            "Segue has restored the originals. A server that is still running in another container will \
                            overwrite them, so they also stay where they were.\n"
                .to_owned()
        }
    };
    if report.dialogue.planned_warnings.is_none() {
        text += &observations(report);
    }
    if let Some(originals) = &report.originals {
        text += &format!(
            "The originals are in {}; delete that once you have checked the data.\n",
            originals.display()
        );
    }
    if let Some(set_aside) = &report.set_aside {
        text += &format!("The files that they have replaced are in {}.\n", set_aside.display());
    }
    escaped(&(text + &warnings(&report.warnings[report.dialogue.planned_warnings.unwrap_or(0)..])))
}

/// Escapes the control characters that a damaged file or a log may have put into a message.
pub(super) fn escaped(text: &str) -> String {
    text.split('\n').map(escape_control).collect::<Vec<_>>().join("\n")
}

/// Returns whether Segue doesn't know which file the server loads.
fn depends_on_options(report: &Report) -> bool {
    report.copies.iter().any(|copy| copy.is_loaded.is_none())
}

/// Lists the data sets, unless the server's own is the only one, and what Segue has assumed.
fn observations(report: &Report) -> String {
    let mut text = String::new();
    if report.copies.iter().any(|copy| copy.is_loaded != Some(true)) {
        text += "The directory has:\n";
        text.extend(report.copies.iter().map(copy_line));
    }
    if !report.assumptions.is_empty() && report.outcome != RescueOutcome::Running {
        text += &format!("Segue has assumed that {}.", report.assumptions.join(", and that "));
        if !report.unchecked.is_empty() {
            text += &format!(" It couldn't check {}.", report.unchecked.join(", or "));
        }
        if depends_on_options(report) && report.supervisor().is_none() {
            text += " To check the options, add the server's command: -- redis-server OPTIONS";
        }
        text += "\n";
    }
    text
}

fn copy_line(copy: &CopyReport) -> String {
    let keys = copy.keys.map_or_else(|| "keys not counted".to_owned(), |keys| counted(keys, "key"));
    let damage = if copy.is_damaged { " left after damage" } else { "" };
    let age = describe_age(Duration::from_secs(copy.age_s));
    let mark = if copy.is_loaded == Some(true) { " (the server loads this)" } else { "" };
    format!("  - {}: {keys}{damage}, {age} old{mark}\n", copy.name.display())
}

fn warnings(warnings: &[String]) -> String {
    warnings.iter().map(|warning| format!("warning: {warning}\n")).collect()
}
