//! Words an assessment for the command line and the status page.

use std::cmp::Reverse;

use segue_api::{
    assessment::{Answer, Assessment, Finding, Topic},
    facts::FullStatus,
};
use segue_ops::escape_control;

use crate::wording::since;

/// Maximum number of findings in a status. A cluster has some for each shard.
const FINDINGS_SHOWN_MAX: usize = 6;

/// States in a clause whether a rollback is possible.
pub fn verdict(assessment: &Assessment) -> &'static str {
    let is_against = |topic| assessment.answer_on(topic) == Answer::No;
    match assessment.answer {
        Answer::Yes => "a rollback is possible",
        Answer::Unknown => "it is not known whether a rollback would keep all data",
        Answer::No if is_against(Topic::Prerequisites) => "a rollback would fail",
        Answer::No if is_against(Topic::Memory) => "a rollback would run short of memory",
        Answer::No => "a rollback would lose content",
    }
}

/// Describes the worst findings against a rollback, and the warnings.
pub fn concerns(status: &FullStatus) -> Vec<String> {
    worst_lines(status.rollback.iter().flat_map(Assessment::concerns).collect(), status.at_ms)
}

/// Like [`concerns`], but also describes what a yes rests on.
pub fn evidence(status: &FullStatus) -> Vec<String> {
    worst_lines(status.rollback.iter().flat_map(|found| &found.findings).collect(), status.at_ms)
}

fn worst_lines(mut findings: Vec<&Finding>, now_ms: u64) -> Vec<String> {
    findings.sort_by_key(|finding| (Reverse(finding.answer), finding.topic != Topic::Commands));
    let mut lines = lines(findings.iter().copied().take(FINDINGS_SHOWN_MAX), now_ms);
    if findings.len() > FINDINGS_SHOWN_MAX {
        lines.push(format!("and {} more: segue upgrade assess", findings.len() - FINDINGS_SHOWN_MAX));
    }
    lines
}

/// Describes each finding with the age of its evidence, followed by its keys and its remedy.
pub fn lines<'a>(findings: impl IntoIterator<Item = &'a Finding>, now_ms: u64) -> Vec<String> {
    let mut lines = Vec::new();
    for Finding { topic, node, text, remedy, at_ms, lost, .. } in findings {
        let node = node.as_ref().map(|node| format!(" on {node}")).unwrap_or_default();
        let age = at_ms.map(|at_ms| format!(", {} ago", since(at_ms, now_ms))).unwrap_or_default();
        lines.push(format!("{}{node}{age}: {text}", topic.label()));
        lines.extend(lost.iter().map(|kind| format!("  {kind}")));
        lines.extend(remedy.iter().map(|remedy| format!("  what to do: {remedy}")));
    }
    lines.iter().map(|line| escape_control(line)).collect()
}
