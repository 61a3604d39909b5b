//! Finds the commands that worked on the old release and keep failing on the new one, and sums up both workloads.

use std::{cmp::Reverse, collections::BTreeMap};

use segue_api::{
    health::{Calls, Comparison, FailingCommand, Period},
    workload::{CommandCounters, Workload},
};
use segue_core::PeerName;
use serde::{Deserialize, Serialize};

use super::intervals::{self, Bound};

/// Minimum length of an interval.
pub const INTERVAL_MS_MIN: u64 = 8000;
/// Number of a command's consecutive intervals of use that make a finding, and of quiet intervals that clear it.
pub const INTERVALS_MIN: u32 = 3;
/// Number of failures in those intervals from which they count.
pub const FAILURES_MIN: u64 = 20;
/// How many times higher than before the share of failures must be.
const GROWTH_MIN: f64 = 10.0;
/// The lowest share that counts, without the failures that clients are meant to repair.
const SHARE_MIN: f64 = 0.01;
/// The lowest share with those. A client that does repair them succeeds at its next call.
const SHARE_WITH_REPAIRABLE_MIN: f64 = 0.5;
/// Number of failing commands that a node reports, and of commands in its comparison.
pub const FAILING_MAX: usize = 3;
pub const COMPARED_MAX: usize = 5;

/// Follows the counters of one upgraded server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CommandWatch {
    /// The totals of some old servers of the shard, this node's first. Any node may later have any of their roles.
    baselines: Vec<Workload>,
    streaks: BTreeMap<String, Streak>,
    observed: Observed,
    /// The reading that the current interval began with, and its time.
    #[serde(skip)]
    start: Option<(Workload, u64)>,
}

/// A command's latest intervals of use, in all of which it has failed too often.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Streak {
    intervals: u32,
    calls: Calls,
    error: Option<String>,
    /// Whether they amount to a finding.
    is_failing: bool,
    /// Number of intervals since the last of them.
    quiet_intervals: u32,
}

/// The sum of the intervals since the server has had its present role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Observed {
    is_master: bool,
    ms: u64,
    commands: BTreeMap<String, Calls>,
    counts_failures: bool,
    bytes_per_key: Option<u64>,
    evictions: u64,
}

/// A command's calls, with and without the failures that clients are meant to repair.
#[derive(Clone, Copy)]
struct Use {
    all: Calls,
    unrepairable: Calls,
}

impl Use {
    const fn new(all: Calls, counters: &CommandCounters) -> Self {
        Self {
            all,
            unrepairable: Calls { failures: all.failures.saturating_sub(counters.repairable), ..all },
        }
    }

    fn is_worse_than(self, before: Self) -> bool {
        let has_grown = |now: Calls, before: Calls, share_min: f64| {
            now.failed_share() >= share_min.max(GROWTH_MIN * before.failed_share())
        };
        has_grown(self.unrepairable, before.unrepairable, SHARE_MIN)
            || has_grown(self.all, before.all, SHARE_WITH_REPAIRABLE_MIN)
    }
}

impl CommandWatch {
    #[must_use]
    pub fn new(baselines: Vec<Workload>) -> Self {
        Self { baselines, ..Self::default() }
    }

    /// Takes in a reading of the upgraded server. Returns whether that has completed an interval.
    pub fn observe(&mut self, reading: Workload, at_ms: u64) -> bool {
        let Some((start, started_at_ms)) = &self.start else {
            self.start = Some((reading, at_ms));
            return false;
        };
        let length_ms = at_ms.saturating_sub(*started_at_ms);
        let interval = intervals::between(start, &reading).filter(|_| start.is_master == reading.is_master);
        if interval.is_some() && length_ms < INTERVAL_MS_MIN {
            return false;
        }
        self.start = Some((reading, at_ms));
        let Some(interval) = interval else { return false };
        self.judge(&interval);
        self.observed.add(&interval, length_ms);
        true
    }

    fn judge(&mut self, interval: &Workload) {
        for streak in self.streaks.values_mut() {
            streak.quiet_intervals = streak.quiet_intervals.saturating_add(1);
        }
        for (name, counters, calls) in intervals::calls(interval, Bound::FewestFailures) {
            let now = Use::new(calls, counters);
            let is_worse = calls.failures > 0 && {
                let mut before = self.uses_before(name).peekable();
                before.peek().is_some() && before.all(|(_, before)| now.is_worse_than(before))
            };
            if is_worse {
                self.streaks.entry(name.clone()).or_default().extend(calls, interval);
            } else if self.streaks.get(name).is_some_and(|streak| !streak.is_failing) {
                self.streaks.remove(name);
            }
        }
        // A streak that isn't a finding yet survives the intervals in which its command isn't used.
        self.streaks.retain(|_, streak| !streak.is_failing || streak.quiet_intervals < INTERVALS_MIN);
    }

    /// Returns how the old servers have run a command. If they counted no failures, only scripts are judged, because other commands
    /// often fail steadily and harmlessly.
    fn uses_before<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (&'a Workload, Use)> {
        self.baselines.iter().filter_map(move |baseline| {
            let (_, counters, calls) =
                intervals::calls(baseline, Bound::MostFailures).find(|(own, ..)| *own == name)?;
            (baseline.counts_failures || counters.is_script).then(|| (baseline, Use::new(calls, counters)))
        })
    }

    /// Returns the commands that keep failing, those with the most failures first.
    #[must_use]
    pub fn failing(&self) -> Vec<FailingCommand> {
        let describe = |(name, streak): (&String, &Streak)| {
            let counted = self.uses_before(name).filter(|(baseline, _)| baseline.counts_failures);
            let before =
                counted.map(|(_, before)| before.all).max_by_key(|calls| (calls.failures, calls.count));
            FailingCommand { name: name.clone(), before, after: streak.calls, error: streak.error.clone() }
        };
        let mut failing: Vec<_> =
            self.streaks.iter().filter(|(_, streak)| streak.is_failing).map(describe).collect();
        failing.sort_by_key(|command| Reverse(command.after.failures));
        failing.truncate(FAILING_MAX);
        failing
    }

    /// Compares what has been observed with an old server in the same role. Returns `None` if either is missing.
    #[must_use]
    pub fn comparison(&self, node: &PeerName) -> Option<Comparison> {
        let Observed { is_master, ms, ref commands, counts_failures, bytes_per_key, evictions } =
            self.observed;
        let baseline =
            self.baselines.iter().find(|baseline| baseline.is_master == is_master).filter(|_| ms > 0)?;
        let mut costliest: Vec<_> = commands.iter().collect();
        costliest.sort_by_key(|(name, calls)| {
            let is_failing = self.streaks.get(*name).is_some_and(|streak| streak.is_failing);
            Reverse((is_failing, calls.micros))
        });
        let shown: Vec<_> = costliest.into_iter().take(COMPARED_MAX).map(|(name, _)| name).collect();
        let summarize = |all: &BTreeMap<String, Calls>| {
            let calls = all.values().fold(0, |sum: u64, calls| sum.saturating_add(calls.count));
            let commands =
                shown.iter().filter_map(|name| Some(((*name).clone(), *all.get(*name)?))).collect();
            Period { calls, commands, ..Period::default() }
        };

        let old = intervals::calls(baseline, Bound::MostFailures)
            .map(|(name, _, calls)| (name.clone(), calls))
            .collect();
        let before = Period {
            seconds: baseline.uptime_s,
            counts_failures: baseline.counts_failures,
            bytes_per_key: baseline.data_bytes.checked_div(baseline.keys),
            evictions: baseline.evictions,
            ..summarize(&old)
        };
        let after =
            Period { seconds: ms / 1000, counts_failures, bytes_per_key, evictions, ..summarize(commands) };
        Some(Comparison { node: node.clone(), is_master, before, after })
    }
}

impl Streak {
    fn extend(&mut self, calls: Calls, interval: &Workload) {
        self.intervals = self.intervals.saturating_add(1);
        self.calls = self.calls.plus(calls);
        self.quiet_intervals = 0;
        self.is_failing = self.intervals >= INTERVALS_MIN && self.calls.failures >= FAILURES_MIN;
        let codes = interval.errors.iter().filter(|(_, count)| **count > 0);
        self.error =
            codes.min_by_key(|(_, count)| count.abs_diff(calls.failures)).map(|(code, _)| code.clone());
    }
}

impl Observed {
    fn add(&mut self, interval: &Workload, length_ms: u64) {
        // A replica runs other commands than a master.
        if self.is_master != interval.is_master {
            *self = Self { is_master: interval.is_master, ..Self::default() };
        }
        self.ms = self.ms.saturating_add(length_ms);
        for (name, _, calls) in intervals::calls(interval, Bound::FewestFailures) {
            let sum = self.commands.entry(name.clone()).or_default();
            *sum = sum.plus(calls);
        }
        self.counts_failures = interval.counts_failures;
        self.bytes_per_key = interval.data_bytes.checked_div(interval.keys);
        self.evictions = self.evictions.saturating_add(interval.evictions);
    }
}

#[cfg(test)]
#[path = "commands_tests.rs"]
mod tests;
