//! How the servers fare on the new release: their crashes, the commands that keep failing, and a comparison with the old release.

use std::{collections::BTreeMap, fmt};

use segue_core::PeerName;
use serde::{Deserialize, Serialize};

use crate::cause_code::CauseCode;

/// Number of restarts of unknown cause from which a server counts as crashing. One may be an operator's.
pub const UNEXPLAINED_RESTARTS_MIN: u32 = 2;

/// The agreed evidence. Its size doesn't grow with time, or with the number of commands.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Health {
    /// The upgraded servers that have crashed or may have.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub crashes: BTreeMap<PeerName, Crashes>,
    /// The commands that keep failing on each node.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub failing: BTreeMap<PeerName, Vec<FailingCommand>>,
    /// The workload of the busiest upgraded server. Masters take precedence.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub comparison: Option<Comparison>,
    /// The agreed time since which findings have held the upgrade.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held_since_ms: Option<u64>,
    /// The agreed time at which a crash begins the rollback, unless it has been waived by then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollback_at_ms: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Crashes {
    /// Number of times that the server has ended without shutting down.
    pub certain: u32,
    /// Number of restarts that may also have been deliberate.
    pub unexplained: u32,
    /// The times of day of the latest ones, oldest first.
    pub latest_at_ms: Vec<u64>,
    /// The latest signal that is known.
    pub signal: Option<u32>,
    /// The run ID of the last process that was counted, so that none counts twice.
    pub last_run: String,
}

/// How a server process has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProcessEnd {
    /// It ended without shutting down. A process that was killed can't log the signal.
    Crashed {
        signal: Option<u32>,
    },
    ShutDown,
    /// Its host has rebooted.
    Rebooted,
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailingCommand {
    /// Its name, in capitals.
    pub name: String,
    /// Its calls on the old release, unless that counted no failures.
    pub before: Option<Calls>,
    /// Its calls in the intervals that have shown the failures.
    pub after: Calls,
    /// The error code whose count fits those failures best. Servers don't count codes by command.
    pub error: Option<String>,
}

/// The calls of one command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Calls {
    /// Includes the failures.
    pub count: u64,
    /// Excludes redirections, and the errors that a change of the master causes.
    pub failures: u64,
    /// The time that the server has spent on them.
    pub micros: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Comparison {
    /// The upgraded server.
    pub node: PeerName,
    /// Whether it is a master. It is compared with an old server in the same role.
    pub is_master: bool,
    /// The old server, from its start until the preflight.
    pub before: Period,
    /// The upgraded server, for as long as it was observed in this role.
    pub after: Period,
}

/// A summary of a server's workload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Period {
    /// Its length.
    pub seconds: u64,
    /// Number of calls of all commands.
    pub calls: u64,
    /// The commands that take most of the upgraded server's time.
    pub commands: BTreeMap<String, Calls>,
    /// Whether the release counts failed calls.
    pub counts_failures: bool,
    /// The memory for each key at the end of the period. Absent without keys.
    pub bytes_per_key: Option<u64>,
    /// Number of evicted keys.
    pub evictions: u64,
}

/// Harm that the new release appears to be doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Harm<'a> {
    Crashes(&'a PeerName, &'a Crashes),
    FailingCommand(&'a PeerName, &'a FailingCommand),
}

impl Health {
    /// Returns all findings, crashes first.
    pub fn harm(&self) -> impl Iterator<Item = Harm<'_>> {
        let crashing = self.crashes.iter().filter(|(_, crashes)| crashes.are_harm());
        let failing = self.failing.iter().flat_map(|(node, commands)| {
            commands.iter().map(move |command| Harm::FailingCommand(node, command))
        });
        crashing.map(|(node, crashes)| Harm::Crashes(node, crashes)).chain(failing)
    }
}

impl Crashes {
    #[must_use]
    pub const fn count(&self) -> u32 {
        self.certain.saturating_add(self.unexplained)
    }

    #[must_use]
    pub const fn are_harm(&self) -> bool {
        self.certain > 0 || self.unexplained >= UNEXPLAINED_RESTARTS_MIN
    }
}

impl Calls {
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self {
            count: self.count.saturating_add(other.count),
            failures: self.failures.saturating_add(other.failures),
            micros: self.micros.saturating_add(other.micros),
        }
    }

    /// Returns the share of failures, from 0 to 1.
    #[must_use]
    pub fn failed_share(self) -> f64 {
        self.failures as f64 / self.count.max(1) as f64
    }
}

impl<'a> Harm<'a> {
    pub const CODES: [CauseCode; 2] = [CauseCode::SERVER_CRASHED, CauseCode::COMMANDS_FAILING];

    #[must_use]
    pub const fn code(self) -> CauseCode {
        match self {
            Self::Crashes(..) => CauseCode::SERVER_CRASHED,
            Self::FailingCommand(..) => CauseCode::COMMANDS_FAILING,
        }
    }

    #[must_use]
    pub const fn node(self) -> &'a PeerName {
        match self {
            Self::Crashes(node, _) | Self::FailingCommand(node, _) => node,
        }
    }
}

/// The words are part of the agreed state, and have no figures, which would become outdated.
impl fmt::Display for Harm<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Crashes(node, Crashes { certain: 0, .. }) => {
                write!(f, "the upgraded server of {node} keeps restarting, and may be crashing")
            }
            Self::Crashes(node, _) => write!(f, "the upgraded server of {node} has crashed"),
            Self::FailingCommand(node, command) => {
                write!(f, "{} keeps failing on the upgraded server of {node}", command.name)
            }
        }
    }
}
