//! The checks before an upgrade. `deploy`, `check --live`, `plan` and the preflight each select theirs from one [`list`].

mod host;
pub mod list;
pub(crate) mod only_copy;
pub(crate) mod plan;
pub mod preconditions;
mod server;
pub(crate) mod start_config;
mod subject;

use futures_util::future::BoxFuture;
use segue_api::cause_code::CauseCode;
use segue_store::{
    cause::{Cause, StepError},
    finding::{Finding, Severity},
};

pub(crate) use host::{disk_obstacle, space_obstacle};
pub use server::{check_address, comparison_obstacle, roles};
pub use subject::{Outline, Server, Subject};

/// An occasion on which checks are made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckStage {
    /// `segue check --live`, which `deploy` runs too.
    Live,
    Plan,
    Preflight,
}

#[derive(Clone, Copy)]
pub struct Check {
    /// Also the code of its waiver.
    pub name: &'static str,
    /// The released value of the field `check` in JSON, which related checks share.
    pub json_name: &'static str,
    /// What holds if the check passes, in Markdown.
    pub verifies: &'static str,
    pub stages: &'static [CheckStage],
    /// Whether it only warns unless a target release is given, because Segue can be deployed regardless.
    pub is_advisory_without_target: bool,
    /// What the operator accepts by waiving it, if that is possible.
    accepts: Option<&'static str>,
}

type Checked = Result<Vec<Finding>, StepError>;

/// The checks that need the running sidecar and its plan.
#[derive(Clone, Copy)]
pub enum SidecarCheck {
    Master,
    Shards,
    Dials,
    Start,
}

pub enum Method {
    Host(fn(&Subject<'_>) -> Vec<Finding>),
    Server(for<'a> fn(&'a Subject<'a>, &'a Server<'a>) -> BoxFuture<'a, Checked>),
    /// `check --live` has a method of its own for each of these.
    Sidecar(SidecarCheck),
}

impl Check {
    const fn new(name: &'static str, stages: &'static [CheckStage], verifies: &'static str) -> Self {
        Self { name, json_name: name, verifies, stages, is_advisory_without_target: false, accepts: None }
    }

    /// Creates a check that only `check --live` makes.
    #[must_use]
    pub const fn live(name: &'static str, verifies: &'static str) -> Self {
        Self::new(name, &[CheckStage::Live], verifies)
    }

    const fn in_json(self, json_name: &'static str) -> Self {
        Self { json_name, ..self }
    }

    const fn advisory_without_target(self) -> Self {
        Self { is_advisory_without_target: true, ..self }
    }

    const fn waivable(self, accepts: &'static str) -> Self {
        Self { accepts: Some(accepts), ..self }
    }

    /// Returns the checks of a stage, in order.
    pub fn of(stage: CheckStage) -> impl Iterator<Item = &'static (Self, Method)> {
        list::ALL.iter().filter(move |(check, _)| check.stages.contains(&stage))
    }

    #[must_use]
    pub fn waiver(&self) -> Option<(CauseCode, &'static str)> {
        let accepts = self.accepts?;
        Some((CauseCode::table().into_iter().find(|row| row.code.label() == self.name)?.code, accepts))
    }

    /// Lets the waiver of a check also cover the failure to make it.
    pub(crate) fn with_waiver(
        &self,
        mut findings: Vec<Finding>,
        is_waived: impl Fn(&CauseCode) -> bool,
    ) -> Vec<Finding> {
        if let Some((waiver, _)) = self.waiver().filter(|(waiver, _)| is_waived(waiver)) {
            for finding in &mut findings {
                finding.waiver.get_or_insert_with(|| waiver.clone());
            }
        }
        findings
    }

    /// Makes the check. It has no finding if it doesn't apply to this node, or needs the sidecar.
    pub async fn run(&self, method: &Method, subject: &Subject<'_>) -> Vec<Finding> {
        let checked = match (method, &subject.server) {
            (Method::Sidecar(_), _) => Ok(Vec::new()),
            (Method::Host(check), _) => Ok(check(subject)),
            (Method::Server(check), Ok(server)) => check(subject, server).await,
            (Method::Server(_), Err(error)) => Err(StepError::NotYet(Cause::StoreSilent(error.clone()))),
        };
        let mut findings = match checked {
            Ok(findings) => findings,
            Err(error) => return vec![error.into()],
        };
        if self.is_advisory_without_target && subject.to.is_none() {
            for finding in findings.iter_mut().filter(|finding| finding.severity != Severity::Passed) {
                finding.severity = Severity::Note;
            }
        }
        findings
    }
}

/// Returns the codes that an operator can waive for one upgrade, each with what that accepts.
pub fn waivers() -> impl Iterator<Item = (CauseCode, &'static str)> {
    list::ALL.iter().filter_map(|(check, _)| check.waiver()).chain(list::GATE_WAIVERS)
}

/// Looks up a code that can be waived in an upgrade.
///
/// # Errors
/// A message that lists those codes.
pub fn waiver(label: &str) -> Result<CauseCode, String> {
    waiver_among(&Vec::from_iter(waivers().map(|(code, _)| code)), label)
}

/// Like [`waiver`], for a command that makes fewer checks.
///
/// # Errors
/// A message that lists the `codes`.
pub fn waiver_among(codes: &[CauseCode], label: &str) -> Result<CauseCode, String> {
    codes.iter().find(|code| code.label() == label).cloned().ok_or_else(|| {
        let labels: Vec<_> = codes.iter().map(CauseCode::label).collect();
        format!("only these checks can be waived: {}", labels.join(", "))
    })
}

#[cfg(test)]
mod tests;
