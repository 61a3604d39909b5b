//! What is recorded about an upgrade from format level 11 on. Unlike the released types, these can gain fields.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::{Deref, DerefMut},
};

use segue_core::PeerName;
use serde::{Deserialize, Serialize};

use crate::{
    assessment::{Assessment, Content, Counters, Finding, MemoryEstimate},
    cause_code::CauseCode,
    data::DataResult,
    health::{Harm, Health},
    routes::{Route, RouteKind},
    settings::NodeSettings,
    standby::{Standby, StandbyStatus},
    upgrade::UpgradeStatus,
};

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
    /// What each upgraded node knows about a rollback.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub evidence: BTreeMap<PeerName, Evidence>,
    /// The latest request for a full assessment.
    pub inquiry: Option<Inquiry>,
    /// The terms on which the operator has begun the rollback.
    pub consent: Option<Consent>,
    /// The routes that are probed, by their nodes.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub routes: BTreeMap<PeerName, Vec<Route>>,
    /// How the servers fare on the new release. Absent if the upgrade began with sidecars that don't watch that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub health: Option<Health>,
    /// The replicas that were chosen to stay on the old release.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub standbys: BTreeMap<PeerName, Standby>,
    /// The time from the request for the rollback until all masters ran the old release again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub relief_ms: Option<u64>,
}

impl Facts {
    /// Returns the harm that the new release appears to be doing, unless the operator has accepted it.
    pub fn unwaived_harm(&self) -> impl Iterator<Item = Harm<'_>> {
        self.health.iter().flat_map(Health::harm).filter(|harm| !self.waived.contains(&harm.code()))
    }

    pub fn routes(&self) -> impl Iterator<Item = &Route> {
        self.routes.values().flatten()
    }

    /// Returns the routes that have stopped working, unless the operator has accepted that.
    pub fn broken_routes(&self) -> impl Iterator<Item = &Route> {
        let waives_any = |codes: &[CauseCode]| codes.iter().any(|code| self.waived.contains(code));
        let may_refuse_writes =
            waives_any(&[CauseCode::MEMORY, CauseCode::ROLLBACK_MEMORY, CauseCode::MIN_REPLICAS]);
        let is_accepted = waives_any(&[CauseCode::ROUTE_BROKEN, CauseCode::PROBE])
            || may_refuse_writes && self.is_master_failing();
        self.routes().filter(move |route| route.is_broken() && !is_accepted)
    }

    #[must_use]
    pub fn is_master_failing(&self) -> bool {
        self.routes().any(|route| route.way == RouteKind::Master && route.is_broken())
    }

    /// Returns the route on which a probe has waited longest for a write.
    #[must_use]
    pub fn slowest_route(&self) -> Option<&Route> {
        let measured = self.routes().filter(|route| route.probed.has_worked && !route.way.is_unit());
        measured.max_by_key(|route| route.probed.longest_gap_ms)
    }

    #[must_use]
    pub fn lost_probe_writes(&self) -> u64 {
        self.routes().fold(0, |sum, route| sum.saturating_add(route.probed.lost_writes))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Evidence {
    /// What the server's counters show.
    pub signs: Counters,
    /// Whether clients may have stored newer content since the last inquiry, or else since the node's upgrade.
    pub may_have_newer_content: bool,
    /// What this node found when it last read its data, or why it couldn't.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub content: Option<Result<Content, String>>,
    /// The memory that the old release would need for this node's data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub need: Option<MemoryEstimate>,
    /// Why the last reading of the data gave no estimate of the memory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unweighed: Option<String>,
    /// Why the old build didn't start at the last inquiry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub build_problem: Option<String>,
    /// Why the node's sidecar wouldn't translate for a replica of the old release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub untranslated: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Inquiry {
    /// Counts the assessments of this upgrade.
    pub number: u64,
    /// The nodes that have not answered yet.
    pub awaited: BTreeSet<PeerName>,
    /// The node of each shard that reads the data.
    pub readers: BTreeSet<PeerName>,
    /// Set if a rollback is to follow. The upgrade then stands still while the inquiry is open, and until this agreed time.
    pub holds_until_ms: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Consent {
    /// Whether the operator has accepted the loss of content that the old release can't hold.
    pub accepts_losses: bool,
    /// The harm, doubts and warnings that were known then.
    pub concerns: Vec<Finding>,
}

/// The type of a journal line, which the released line has no field for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineType {
    /// What the line reports.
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
    /// A step has begun.
    Begins,
    /// A step is waiting, for the stated reason.
    Waits,
    /// A step has succeeded.
    Done,
    /// An attempt at a step has failed.
    Failed,
    /// The output of a step or a hook.
    Output,
    /// The upgrade has entered a phase.
    Phase,
    /// The upgrade has paused.
    Paused,
    /// The upgrade has resumed.
    Resumed,
    /// The sidecars have agreed on a new master.
    Appointed,
    /// The master was replaced without a switchover.
    FailedOver,
    /// An operator has started the upgrade.
    Started,
    /// An operator has given another command.
    Command,
    /// An operator has dropped a node.
    Dropped,
    /// An operator has waived a check.
    Waived,
    /// The format level has risen.
    FormatLevel,
    /// The time that it took to stop a server.
    Stopped,
    /// The time for which a master refused writes.
    RefusedWrites,
    /// The time for which a server didn't answer during its restart.
    Absent,
    /// An operator has moved the master role with `segue hand-over`.
    HandedOver,
    /// Also stands for the kinds of later releases.
    #[serde(other)]
    Notice,
}

/// The released status, with the facts of its upgrade if the sidecars record them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FullStatus {
    #[serde(flatten)]
    pub main: UpgradeStatus,
    /// Further agreed facts about the latest upgrade.
    pub facts: Option<Facts>,
    /// The types of the newest lines of the journal, newest first.
    #[serde(default)]
    pub journal_types: Vec<LineType>,
    /// Whether the upgraded nodes can go back. Absent if there are none, or if the sidecars or their driver don't assess that.
    pub rollback: Option<Assessment>,
    /// Whether the nodes are still gathering evidence for `rollback`.
    #[serde(default)]
    pub is_assessing: bool,
    /// The settings of each node, except those with a sidecar before 0.5.
    #[serde(default)]
    pub settings: BTreeMap<PeerName, NodeSettings>,
    /// What the rollback has done to the data, once it has finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data: Option<DataResult>,
    /// The standbys, until a rollback begins or is no longer possible.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub standbys: Vec<StandbyStatus>,
}

impl From<UpgradeStatus> for FullStatus {
    fn from(main: UpgradeStatus) -> Self {
        Self {
            main,
            facts: None,
            journal_types: Vec::new(),
            rollback: None,
            is_assessing: false,
            settings: BTreeMap::new(),
            data: None,
            standbys: Vec::new(),
        }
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
