//! What a rescue has found and done. These types are the output of `--json`.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::subject::Subject;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Report {
    pub outcome: RescueOutcome,
    pub unit: Option<String>,
    pub container: Option<String>,
    /// The installed server, such as `redis-7.0.15`.
    pub release: String,
    pub directory: PathBuf,
    pub repairs: Vec<Repair>,
    pub warnings: Vec<String>,
    /// Every data set in the directory.
    pub copies: Vec<CopyReport>,
    /// What Segue has assumed about the server, because it couldn't see it.
    pub assumptions: Vec<String>,
    /// What it therefore couldn't check.
    pub unchecked: Vec<String>,
    #[serde(skip)]
    pub dialogue: Dialogue,
    /// The number of keys in the running server, or else in a trial start. It is `None` if that depends on options that are unknown.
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

/// What the command line needs to know beyond the report itself.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Dialogue {
    /// The number of warnings that were shown with the plan, or `None` if no plan was shown.
    pub planned_warnings: Option<usize>,
    /// Whether the plan gives up data, or may do so, and so is carried out only with an explicit consent.
    pub needs_consent: bool,
    /// The arguments of `segue rescue` that select the same server.
    pub selection: Vec<String>,
}

/// A snapshot or an append-only file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CopyReport {
    /// The path within the data directory.
    pub name: PathBuf,
    /// The keys that a trial start has loaded from it, or else those in the snapshot, even if they have expired. `None` if they
    /// couldn't be counted.
    pub keys: Option<u64>,
    pub age_s: u64,
    pub is_damaged: bool,
    /// Whether the server gets its data from it, after the repair if there is one. `None` if its options are unknown.
    pub is_loaded: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RescueOutcome {
    /// The server was running already.
    Running,
    /// The server is stopped, and a trial start has found nothing to repair.
    Startable,
    /// The repairs were not carried out.
    Planned,
    /// The files were repaired. There is no unit or container to start.
    Repaired,
    /// The unit or the container has started.
    Started,
    Undone,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Repair {
    #[serde(flatten)]
    pub kind: Kind,
    /// What is wrong, as a clause.
    pub cause: String,
    /// What Segue does about it, in the imperative.
    pub change: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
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
    RebuildManifest {
        file: PathBuf,
    },
    ChangeOwner {
        files: Vec<PathBuf>,
    },
    /// The server starts from another data set than its own.
    UseCopy {
        file: PathBuf,
    },
    /// The files stay as they are.
    Start,
    Undo {
        originals: PathBuf,
    },
}

impl Report {
    pub(crate) fn about(subject: &Subject) -> Self {
        Self {
            outcome: RescueOutcome::Planned,
            unit: subject.unit().map(|unit| unit.0.clone()),
            container: subject.container().map(|host| host.name.clone()),
            release: subject.build.name(),
            directory: subject.dir.clone(),
            repairs: Vec::new(),
            warnings: Vec::new(),
            copies: Vec::new(),
            assumptions: subject.assumptions(),
            unchecked: subject.unchecked(),
            dialogue: Dialogue { selection: subject.selection_words(), ..Dialogue::default() },
            keys: None,
            can_save: None,
            originals: None,
            set_aside: None,
            problem: None,
        }
    }

    /// Returns the name of the server's unit or container.
    #[must_use]
    pub fn supervisor(&self) -> Option<&str> {
        self.unit.as_deref().or(self.container.as_deref())
    }
}

impl Kind {
    pub(crate) const fn is_cut(&self) -> bool {
        matches!(self, Self::CutLog { .. } | Self::SalvageSnapshot { .. })
    }
}

/// Formats a count with its noun, such as `1 key` or `1,000 keys`.
#[must_use]
pub fn counted(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", indicatif::HumanCount(count), if count == 1 { "" } else { "s" })
}
