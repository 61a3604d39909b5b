//! What is recorded about an upgrade from format level 11 on. Unlike the released types, these can gain fields.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::{Deref, DerefMut},
};

use segue_core::PeerName;
use serde::{Deserialize, Serialize};

use crate::{cause_code::CauseCode, upgrade::UpgradeStatus};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Facts {
    /// Number of times that a master was replaced without a switchover.
    pub failovers: usize,
    /// The checks that the operator has waived.
    pub waived: BTreeSet<CauseCode>,
    /// Why the upgrade was last paused, or why it failed.
    pub halt: Option<CauseCode>,
    /// The cause of each node that is waiting or blocked.
    pub nodes: BTreeMap<PeerName, CauseCode>,
}

/// The type of a journal line, which the released line has no field for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineType {
    pub kind: LineKind,
    /// The label of the step that the line is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// The byte offset at which the line's variable part begins, such as a reason or a command.
    pub at: usize,
    /// The duration that the line reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LineKind {
    Begins,
    Waits,
    Done,
    Failed,
    Output,
    Phase,
    Paused,
    Resumed,
    Appointed,
    FailedOver,
    Started,
    Command,
    Dropped,
    Waived,
    FormatLevel,
    Stopped,
    RefusedWrites,
    /// Also stands for the kinds of later releases.
    #[serde(other)]
    Notice,
}

/// The released status, with the facts of its upgrade if the sidecars record them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FullStatus {
    #[serde(flatten)]
    pub main: UpgradeStatus,
    pub facts: Option<Facts>,
    /// The types of the newest lines of the journal, newest first.
    #[serde(default)]
    pub journal_types: Vec<LineType>,
}

impl From<UpgradeStatus> for FullStatus {
    fn from(main: UpgradeStatus) -> Self {
        Self { main, facts: None, journal_types: Vec::new() }
    }
}

impl Deref for FullStatus {
    type Target = UpgradeStatus;

    fn deref(&self) -> &UpgradeStatus {
        &self.main
    }
}

impl DerefMut for FullStatus {
    fn deref_mut(&mut self) -> &mut UpgradeStatus {
        &mut self.main
    }
}
