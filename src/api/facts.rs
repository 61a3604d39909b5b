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

/// The released status, with the facts of its upgrade if the sidecars record them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FullStatus {
    #[serde(flatten)]
    pub main: UpgradeStatus,
    pub facts: Option<Facts>,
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
