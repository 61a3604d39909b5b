//! What is known about the server that used the volume before, apart from its locks and open files.

use std::time::{Duration, Instant};

use serde_json::json;

use crate::{Environment, inject::predecessor::ANNOTATION};

pub enum Predecessor {
    /// It has stopped, or will have by this time.
    StopsBy(Instant),
    /// A Deployment may keep it running until this pod is ready. Holds the command that replaces both pods in the right order.
    MayRun { remedy: String },
}

impl Predecessor {
    /// Reads the variables that `segue inject` sets. Only a Deployment starts a server beside its predecessor.
    #[must_use]
    pub fn of(environment: Environment<'_>) -> Self {
        let now = Instant::now();
        let Some(hash) = environment("SEGUE_TEMPLATE_HASH").filter(|hash| !hash.is_empty()) else {
            return Self::StopsBy(now);
        };
        if let Some(seconds) =
            environment("SEGUE_VOLUME_FREE_AFTER").and_then(|text| text.parse::<u32>().ok())
        {
            return Self::StopsBy(now + Duration::from_secs(seconds.into()));
        }
        let pod = environment("SEGUE_POD").unwrap_or_default();
        // Kubernetes shortens a long name.
        let deployment = pod.rsplit_once(&format!("-{hash}")).map_or("NAME", |(name, _)| name);
        let namespace = environment("SEGUE_NAMESPACE").map(|name| format!("-n {name} ")).unwrap_or_default();
        let patch = json!({ "spec": {
            "strategy": { "type": "Recreate", "rollingUpdate": null },
            "template": { "metadata": { "annotations": { ANNOTATION: "0" } } },
        } });
        Self::MayRun { remedy: format!("kubectl {namespace}patch deployment {deployment} -p '{patch}'") }
    }

    /// Returns the reason to wait, if it may still be running.
    pub(super) fn objection(&self) -> Option<String> {
        match self {
            Self::StopsBy(time) if *time <= Instant::now() => None,
            Self::StopsBy(_) => Some(
                "the previous pod may still be saving its data, until its grace period is over".to_owned(),
            ),
            Self::MayRun { remedy } => Some(format!(
                "the files need a conversion, but the previous pod may still be running with newer data in memory. To stop it first, \
                 run: {remedy}"
            )),
        }
    }
}
