//! What a sidecar publishes beside its status report, which can't gain a field. Sidecars before 0.5 send none of it.

use std::collections::BTreeMap;

use segue_api::settings::NodeSettings;
use segue_core::PeerName;
use serde::{Deserialize, Serialize};

use crate::{Agent, mesh::report::NodeReport, routes::host::Host};

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Supplement {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host: Option<Host>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub settings: Option<NodeSettings>,
}

#[derive(Serialize)]
pub struct Supplemented<'a> {
    #[serde(flatten)]
    pub report: &'a NodeReport,
    #[serde(flatten)]
    pub supplement: Supplement,
}

impl Agent {
    pub(crate) fn own_supplement(&self) -> Supplement {
        Supplement { host: self.host.lock().clone(), settings: self.environment.settings() }
    }

    pub(crate) fn supplements(&self) -> BTreeMap<PeerName, Supplement> {
        let reports = self.consensus.reports().into_iter();
        reports.filter_map(|raw| Some((raw.node, serde_json::from_slice(&raw.body).ok()?))).collect()
    }
}
