//! Turns the status of an upgrade into its problems and its outcome, without any I/O.
//!
//! The admin API returns the result, which the status page displays. The command line calls the same functions itself, because an
//! older sidecar returns only the status.

pub mod assessment;
pub mod causes;
pub mod client_impact;
pub mod data;
pub mod health;
pub mod line;
pub mod losses;
pub mod obstacles;
pub mod outcome;
pub mod problems;
pub mod settings;
pub mod standby;
pub mod toggle;

use segue_api::facts::FullStatus;
use serde::Serialize;

use crate::wording::capitalized;

/// The response of `GET /v1/upgrade`.
#[derive(Serialize)]
pub struct Diagnosed {
    #[serde(flatten)]
    status: FullStatus,
    /// What blocks the upgrade or threatens the cluster, with remedies.
    causes: Vec<causes::Cause>,
    /// What the upgrade has achieved, once it is over or awaits the operator's decision.
    outcome: Option<String>,
    /// What speaks for and against a rollback, line by line.
    rollback_evidence: Vec<String>,
    /// Whether the standbys are in sync and fit for promotion, line by line.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    standby_summary: Vec<String>,
    /// The longest pause of writes, and how it was measured.
    interruption: Option<String>,
    /// How the servers fare on the new release, beside the old one.
    before_and_after: Option<health::BeforeAndAfter>,
}

pub fn diagnose(status: FullStatus) -> Diagnosed {
    let awaited = outcome::decision(&status).map(|(state, _)| format!("{}.", capitalized(&state)));
    Diagnosed {
        causes: obstacles::obstacles(&status),
        outcome: awaited.or_else(|| outcome::end(&status)),
        rollback_evidence: assessment::evidence(&status),
        standby_summary: standby::lines(&status),
        interruption: client_impact::interruption(&status),
        before_and_after: health::before_and_after(&status),
        status,
    }
}
