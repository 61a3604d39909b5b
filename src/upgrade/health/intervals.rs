//! Derives the calls in an interval from a server's counters.

use std::collections::BTreeMap;

use segue_api::{
    health::Calls,
    workload::{CommandCounters, Workload},
};

/// Returns what has been counted between two readings. Returns `None` if the counters have begun anew.
pub fn between(earlier: &Workload, later: &Workload) -> Option<Workload> {
    let has_all = earlier.commands.keys().all(|name| later.commands.contains_key(name));
    if earlier.run != later.run || !has_all {
        return None;
    }
    let mut commands = BTreeMap::new();
    for (name, now) in &later.commands {
        let before = earlier.commands.get(name).copied().unwrap_or_default();
        let added = CommandCounters {
            executed: now.executed.checked_sub(before.executed)?,
            failed: now.failed.checked_sub(before.failed)?,
            rejected: now.rejected.checked_sub(before.rejected)?,
            repairable: now.repairable.saturating_sub(before.repairable),
            passed_on: now.passed_on.saturating_sub(before.passed_on),
            micros: now.micros.checked_sub(before.micros)?,
            is_script: now.is_script,
        };
        commands.insert(name.clone(), added);
    }
    // A server drops its error codes once there are too many.
    let added_errors = |(code, count): (&String, &u64)| {
        (code.clone(), count.saturating_sub(earlier.errors.get(code).copied().unwrap_or_default()))
    };
    Some(Workload {
        run: later.run.clone(),
        commands,
        errors: later.errors.iter().map(added_errors).collect(),
        excused: later.excused.saturating_sub(earlier.excused),
        script_errors: later.script_errors.saturating_sub(earlier.script_errors),
        script_errors_max: later.script_errors_max.saturating_sub(earlier.script_errors_max),
        evictions: later.evictions.saturating_sub(earlier.evictions),
        ..*later
    })
}

/// Servers don't count error codes by command, so it isn't known which commands the excused errors belong to.
#[derive(Clone, Copy)]
pub enum Bound {
    /// As many as possible belong to this command.
    FewestFailures,
    /// As few as possible do.
    MostFailures,
}

/// Returns how often a command may have failed other than by passing on an excused error.
fn most_failures(workload: &Workload, command: &CommandCounters) -> u64 {
    if !command.is_script {
        return command.failed;
    }
    let unexplained = command.failed.saturating_sub(command.passed_on);
    workload.script_errors_max.clamp(unexplained, command.failed)
}

/// Returns how often a script has failed with an error of its own, which other clients' excused errors therefore can't explain.
fn own_errors(workload: &Workload, command: &CommandCounters) -> u64 {
    if !command.is_script {
        return 0;
    }
    let scripts = workload.commands.values().filter(|other| other.is_script);
    let of_other_scripts = scripts.map(|script| script.failed).fold(0, u64::saturating_add) - command.failed;
    workload
        .script_errors
        .min(workload.script_errors_max)
        .saturating_sub(of_other_scripts)
        .min(command.failed)
}

/// Returns the calls of each command that was used, without those whose errors are excused.
pub fn calls(workload: &Workload, bound: Bound) -> impl Iterator<Item = (&String, &CommandCounters, Calls)> {
    let all_rejected =
        workload.commands.values().fold(0, |sum: u64, command| sum.saturating_add(command.rejected));
    // The others have ended a call that was being executed, such as a blocking one.
    let excused_failures = workload.excused.saturating_sub(all_rejected);
    let used = workload.commands.iter().map(move |(name, counters)| {
        let (rejected, failed) = match bound {
            Bound::FewestFailures => (
                counters.rejected.saturating_sub(workload.excused),
                counters
                    .failed
                    .saturating_sub(excused_failures.max(counters.passed_on))
                    .max(own_errors(workload, counters)),
            ),
            Bound::MostFailures => (
                counters.rejected.min(all_rejected.saturating_sub(workload.excused)),
                most_failures(workload, counters),
            ),
        };
        let count = counters.executed.saturating_add(rejected);
        (
            name,
            counters,
            Calls { count, failures: failed.saturating_add(rejected).min(count), micros: counters.micros },
        )
    });
    used.filter(|(.., calls)| calls.count > 0)
}
