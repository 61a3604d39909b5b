//! A server's counters of what its clients do.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The totals since the server's start, or since its statistics were reset.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Workload {
    /// The run ID of the process.
    pub run: String,
    pub is_master: bool,
    pub uptime_s: u64,
    /// Whether the release counts failed calls and error codes.
    pub counts_failures: bool,
    /// The commands of applications, by their names in capitals.
    pub commands: BTreeMap<String, CommandCounters>,
    /// The errors by their codes, except for the `excused` ones.
    pub errors: BTreeMap<String, u64>,
    /// Number of redirections, and of the errors that a change of the master causes.
    pub excused: u64,
    /// Number of errors that no call other than a script's accounts for.
    pub script_errors: u64,
    /// Number of the `errors` whose codes a script could have returned.
    pub script_errors_max: u64,
    pub keys: u64,
    /// The memory that those take.
    pub data_bytes: u64,
    pub evictions: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CommandCounters {
    pub executed: u64,
    /// Number of executed calls that have returned an error.
    pub failed: u64,
    /// Number of calls that were refused instead of being executed.
    pub rejected: u64,
    /// Number of failures that clients are meant to repair, such as a script that has to be loaded again.
    pub repairable: u64,
    /// Maximum number of failures that only pass on the excused error of a command within this one.
    pub passed_on: u64,
    pub micros: u64,
    /// Whether the command runs a script.
    pub is_script: bool,
}
