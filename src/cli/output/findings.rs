//! Prints the results of the checks on a deployed cluster.

use std::collections::BTreeSet;

use segue_ops::check::{CheckOutcome, CheckResult, NO_ACTION};

use super::{brief::fit, table::escape_control};
use crate::cli::{Failure, print};

/// Prints the deduplicated findings and a summary line, and returns an error if any check failed.
pub(crate) fn print_findings(findings: &[CheckResult], nodes: usize, json: bool) -> Result<(), Failure> {
    let failures = findings.iter().filter(|finding| finding.result == CheckOutcome::Failed).count();
    if json {
        print(&format!("{:#}\n", serde_json::json!({ "ok": failures == 0, "checks": findings })))?;
    } else {
        print(&problems(findings))?;
    }
    let (place, paths) = match nodes {
        1 => ("1 node".to_owned(), ""),
        _ => (format!("{nodes} nodes"), " and the paths between them"),
    };
    match (failures, findings.len()) {
        (0, _) if json => Ok(()),
        (0, all) => {
            let unchecked = findings.iter().filter(|finding| finding.unchecked).count();
            let rest = if unchecked > 0 { format!("; {unchecked} couldn't be made") } else { String::new() };
            print(&format!("ready: {} checks passed on {place}{paths}{rest}\n", all - unchecked))
        }
        (_, all) => Err(Failure::failed(format_args!(
            "{failures} of {all} checks failed on {place}; an upgrade would fail"
        ))),
    }
}

fn problems(findings: &[CheckResult]) -> String {
    let mut text = String::new();
    let mut shown = BTreeSet::new();
    for outcome in [CheckOutcome::Note, CheckOutcome::Failed] {
        for finding in findings.iter().filter(|finding| {
            finding.result == outcome && shown.insert((outcome.label(finding.unchecked), &finding.text))
        }) {
            let same = findings.iter().filter(|other| other.result == outcome && other.text == finding.text);
            let places = same.map(|other| {
                if other.from == other.node {
                    other.node.clone()
                } else {
                    format!("{} → {}", other.from, other.node)
                }
            });
            let mut places: Vec<_> = places.collect();
            places.dedup();
            let label = outcome.label(finding.unchecked);
            text += &format!(
                "{label} {}: {}\n",
                escape_control(&places.join(", ")),
                escape_control(&finding.text)
            );
            text.extend(
                finding
                    .remedy
                    .as_deref()
                    .filter(|remedy| *remedy != NO_ACTION)
                    .map(|remedy| format!("  what to do: {}\n", escape_control(remedy))),
            );
        }
    }
    fit(&text)
}
