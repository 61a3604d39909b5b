//! What a rescue has found and done. These types are the output of `--json`.

use std::path::PathBuf;

use serde::Serialize;

use crate::subject::Subject;

#[derive(Clone, Debug, Serialize)]
pub struct Report {
    pub outcome: Outcome,
    pub unit: Option<String>,
    /// The installed server, such as `redis-7.0.15`.
    pub release: String,
    pub directory: PathBuf,
    pub repairs: Vec<Repair>,
    pub warnings: Vec<String>,
    /// The number of warnings that were shown with the plan.
    #[serde(skip)]
    pub planned_warnings: usize,
    /// The number of keys in the running server, or else in a trial start.
    pub keys: Option<u64>,
    /// Whether the server has written its data to the volume without an error.
    pub can_save: Option<bool>,
    /// The directory with the files from before the rescue.
    pub originals: Option<PathBuf>,
    /// The directory with the files that an undo has replaced.
    pub set_aside: Option<PathBuf>,
    /// What is wrong with a server that has started.
    pub problem: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// The server was running already.
    Running,
    /// The server is stopped, but needs no repair.
    Startable,
    /// The repairs were not carried out.
    Planned,
    /// The files were repaired. There is no unit to start.
    Repaired,
    /// The files were repaired, and the unit has started.
    Started,
    Undone,
}

#[derive(Clone, Debug, Serialize)]
pub struct Repair {
    #[serde(flatten)]
    pub kind: Kind,
    /// What is wrong, as a clause.
    pub cause: String,
    /// What Segue does about it, in the imperative.
    pub change: String,
}

#[derive(Clone, Debug, Serialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Kind {
    BringOver {
        from: PathBuf,
    },
    EditConfig {
        disabled: Vec<String>,
    },
    Convert {
        file: PathBuf,
    },
    CutLog {
        file: PathBuf,
        lost_bytes: u64,
        lost_commands: u64,
    },
    /// The kept keys are unverified.
    SalvageSnapshot {
        file: PathBuf,
        kept_keys: u64,
        lost_bytes: u64,
        lost_commands: u64,
    },
    Undo {
        originals: PathBuf,
    },
}

impl Report {
    pub(crate) fn about(subject: &Subject) -> Self {
        Self {
            outcome: Outcome::Planned,
            unit: subject.unit.as_ref().map(|unit| unit.0.clone()),
            release: subject.build.name(),
            directory: subject.dir.clone(),
            repairs: Vec::new(),
            warnings: Vec::new(),
            planned_warnings: 0,
            keys: None,
            can_save: None,
            originals: None,
            set_aside: None,
            problem: None,
        }
    }
}

/// Formats a count with its noun, such as `1 key` or `1,000 keys`.
#[must_use]
pub fn counted(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", indicatif::HumanCount(count), if count == 1 { "" } else { "s" })
}
