//! The result of a rollback for the data.

use std::collections::{BTreeMap, BTreeSet};

use segue_core::PeerName;
use serde::{Deserialize, Serialize};

/// What a finished rollback has done to the data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataResult {
    /// The worst that is known.
    pub loss: DataLoss,
    /// What was lost, or why that is not known.
    pub reasons: Vec<String>,
    /// The directories with files that may have newer writes, by node.
    pub kept_files: BTreeMap<PeerName, BTreeSet<String>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DataLoss {
    /// Nothing was lost.
    None,
    /// Something may have been lost.
    Unknown,
    /// Something is known to be lost.
    Lost,
}
