//! Describes how the servers fare on the new release: the findings, and the comparison with the old release.

use indicatif::{BinaryBytes, HumanCount};
use segue_api::{
    facts::FullStatus,
    health::{Calls, Comparison, Crashes, FailingCommand, Harm, Health, Period},
};
use segue_ops::escape_control;
use segue_upgrade::{
    health::{CANARY_GRACE, remedy},
    status::phase_kind::PhaseKind,
    steps::Generation,
};
use serde::Serialize;

use super::causes::Cause;
use crate::wording::{capitalized, seconds, since};

/// With less than this, a failure that the new release causes has had little chance to show.
const OBSERVED_S_MIN: u64 = 60;
/// Segue's own probe and content checks make a few hundred calls.
const OBSERVED_CALLS_MIN: u64 = 1000;
/// Maximum length of a command's name in the table, which then fits 80 columns.
const NAME_CHARS_MAX: usize = 20;

/// The comparison of the two releases, in words. It has no verdict.
#[derive(Debug, Serialize)]
pub struct BeforeAndAfter {
    /// The subject, its value on the old release, and its value on the new one.
    pub rows: Vec<[String; 3]>,
    /// How much was observed, and what wasn't.
    pub notes: Vec<String>,
}

fn health(status: &FullStatus) -> Option<&Health> {
    status.facts.as_ref()?.health.as_ref()
}

/// Returns the findings that hold the upgrade, each with its remedy.
pub fn causes(status: &FullStatus) -> Vec<Cause> {
    let is_on_trial = status.transaction.as_ref().is_some_and(|transaction| {
        !transaction.over
            && !matches!(PhaseKind::of(&transaction.phase), PhaseKind::RollingBack | PhaseKind::Finalizing)
    });
    let harm = status.facts.iter().filter(|_| is_on_trial).flat_map(|facts| facts.unwaived_harm());
    let is_rollback_due = health(status).is_some_and(|health| health.rollback_at_ms.is_some());
    let cause = |harm: Harm<'_>| {
        let mut remedy = remedy(harm);
        if is_rollback_due && matches!(harm, Harm::Crashes(..)) {
            remedy += &format!(
                ". Otherwise, the rollback begins {} after the first crash",
                seconds(CANARY_GRACE.as_secs())
            );
        }
        Cause::new(harm.code().label(), describe(harm, status.at_ms), remedy).on(harm.node())
    };
    harm.map(cause).collect()
}

/// Describes every finding, including those that were waived or have led to a rollback.
pub fn all_findings(status: &FullStatus) -> Vec<String> {
    health(status).into_iter().flat_map(Health::harm).map(|harm| describe(harm, status.at_ms)).collect()
}

fn describe(harm: Harm<'_>, now_ms: u64) -> String {
    let figures = match harm {
        Harm::Crashes(_, crashes) => describe_crashes(crashes, now_ms),
        Harm::FailingCommand(_, command) => describe_failures(command),
    };
    escape_control(&format!("{}: {figures}", capitalized(&harm.to_string())))
}

fn describe_crashes(crashes: &Crashes, now_ms: u64) -> String {
    let count = match crashes.count() {
        1 => "once".to_owned(),
        count => format!("{count} times"),
    };
    let ages: Vec<_> = crashes.latest_at_ms.iter().rev().map(|at_ms| since(*at_ms, now_ms)).collect();
    let latest = if usize::try_from(crashes.count()) == Ok(ages.len()) { "" } else { "most recently " };
    let signal = crashes.signal.map(|signal| format!(", with signal {signal}")).unwrap_or_default();
    format!("{count} ({latest}{} ago){signal}", ages.join(", "))
}

fn describe_failures(FailingCommand { before, after, error, .. }: &FailingCommand) -> String {
    let code = error.as_ref().map(|code| format!(" with {code}")).unwrap_or_default();
    let before = before.map_or_else(
        || "the old release counted no failures".to_owned(),
        |before| format!("{} did before", percent(before)),
    );
    format!("{} of {} calls failed{code}; {before}", percent(*after), HumanCount(after.count))
}

/// Returns `None` until a server has been upgraded, and if the sidecars don't watch the new release.
pub fn before_and_after(status: &FullStatus) -> Option<BeforeAndAfter> {
    let health = health(status)?;
    let mut parts = status.nodes.iter().filter_map(|node| node.part.as_ref());
    let has_upgraded = parts.any(|part| part.generation == Generation::New.label());
    if !has_upgraded && *health == Health::default() {
        return None;
    }
    let mut rows = vec![["crashes".to_owned(), "-".to_owned(), crash_count(health)]];
    let observed = match &health.comparison {
        Some(comparison) => {
            rows.extend(workload_rows(comparison));
            let Comparison { node, is_master, after, .. } = comparison;
            let role = if *is_master { "a master" } else { "a replica" };
            format!(
                "Observed: {} and {} calls on {}, {role}.",
                seconds(after.seconds),
                HumanCount(after.calls),
                escape_control(node)
            )
        }
        None => "No commands have been observed on the new release.".to_owned(),
    };
    Some(BeforeAndAfter { rows, notes: vec![observed, "The content of replies isn't checked.".to_owned()] })
}

/// Says so if the new release has hardly been observed, so that the absence of findings means little.
pub fn little_evidence(status: &FullStatus) -> Option<String> {
    let observed = match health(status)?.comparison.as_ref().map(|comparison| &comparison.after) {
        Some(after) if after.seconds >= OBSERVED_S_MIN && after.calls >= OBSERVED_CALLS_MIN => return None,
        Some(after) => format!("only {} and {} calls", seconds(after.seconds), HumanCount(after.calls)),
        None => "no commands".to_owned(),
    };
    Some(format!("There is little evidence on the new release: {observed} were observed."))
}

fn crash_count(health: &Health) -> String {
    let sum = |count: fn(&Crashes) -> u32| health.crashes.values().map(count).fold(0, u32::saturating_add);
    match (sum(|crashes| crashes.certain), sum(|crashes| crashes.unexplained)) {
        (certain, 0) => certain.to_string(),
        (certain, unexplained) => format!("{certain}; other restarts: {unexplained}"),
    }
}

fn workload_rows(Comparison { before, after, .. }: &Comparison) -> Vec<[String; 3]> {
    let row = |subject: String, cell: &dyn Fn(&Period) -> String| [subject, cell(before), cell(after)];
    let mut commands: Vec<_> = after.commands.iter().collect();
    commands.sort_by_key(|(_, calls)| std::cmp::Reverse(calls.micros));
    let command_row = |(name, _): (&String, _)| {
        let shown: String = escape_control(name).chars().take(NAME_CHARS_MAX).collect();
        row(shown, &|period| describe_calls(period, name))
    };
    let mut rows: Vec<_> = commands.into_iter().map(command_row).collect();
    rows.push(row("memory per key".to_owned(), &|period| {
        period.bytes_per_key.map_or_else(|| "no keys".to_owned(), |bytes| BinaryBytes(bytes).to_string())
    }));
    rows.push(row("evictions".to_owned(), &|period| {
        format!("{} in {}", HumanCount(period.evictions), seconds(period.seconds))
    }));
    rows
}

fn describe_calls(period: &Period, name: &str) -> String {
    let Some(calls) = period.commands.get(name) else { return "not used".to_owned() };
    let mean = match calls.micros as f64 / calls.count.max(1) as f64 {
        micros @ ..100.0 => format!("{micros:.1} µs"),
        micros @ ..10_000.0 => format!("{micros:.0} µs"),
        micros => format!("{:.0} ms", micros / 1000.0),
    };
    if period.counts_failures { format!("{mean}, {} failed", percent(*calls)) } else { mean }
}

/// Never rounds a few failures to none.
fn percent(calls: Calls) -> String {
    match calls.failed_share() * 100.0 {
        _ if calls.failures == 0 => "0%".to_owned(),
        ..0.1 => "<0.1%".to_owned(),
        percent @ ..10.0 => format!("{percent:.1}%"),
        percent => format!("{percent:.0}%"),
    }
}

#[cfg(test)]
#[path = "health_tests.rs"]
pub(crate) mod tests;
