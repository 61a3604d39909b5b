//! The checks before an upgrade. `deploy`, `check --live`, `plan` and the preflight each select theirs from one [`list`].

mod host;
pub mod list;
mod server;
mod subject;

use std::fmt::Display;

use futures_util::future::BoxFuture;
use segue_api::{cause_code::CauseCode, code::Code};
use segue_store::{
    cause::{Cause, StepError},
    upkeep::Obstacle,
};

pub use host::lacks_rules;
pub use server::{check_address, comparison_obstacle, roles};
pub use subject::{Outline, Server, Subject};

/// The remedy of a warning that is purely informational.
pub const NO_ACTION: &str = "nothing, unless that is not what you want";
/// The remedy of a problem whose description already includes one.
pub const CORRECT_IT: &str = "correct that before the upgrade";

/// An occasion on which checks are made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// `segue check --live`, which `deploy` runs too.
    Live,
    Plan,
    Preflight,
}

pub struct Check {
    /// The stable name in the output of `check --live`. Related checks share one.
    pub name: &'static str,
    /// What holds if the check passes, in Markdown.
    pub verifies: &'static str,
    pub stages: &'static [Stage],
    /// The code by which the operator can waive the check, and what that accepts.
    pub waiver: Option<(CauseCode, &'static str)>,
    method: Method,
}

type Checked = Result<Vec<Verdict>, StepError>;

enum Method {
    Host(fn(&Subject<'_>) -> Vec<Verdict>),
    Server(for<'a> fn(&'a Subject<'a>, &'a Server<'a>) -> BoxFuture<'a, Checked>),
    /// The stage makes the check with its own means, because it starts processes or surveys the other nodes.
    OfStage,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    Passed(String),
    Warning(Obstacle),
    Failed(CauseCode, Obstacle),
    /// The check couldn't be made, which never counts as passed.
    Unknown(Cause),
}

impl Verdict {
    fn warning(problem: impl Display, remedy: &str) -> Self {
        Self::Warning(Obstacle { problem: problem.to_string(), remedy: remedy.to_owned() })
    }

    fn failed(cause: &Cause, remedy: &str) -> Self {
        let code = cause.any_code().unwrap_or(Code::StepFailed.into());
        Self::Failed(code, Obstacle { problem: cause.message(), remedy: remedy.to_owned() })
    }
}

impl Check {
    /// Returns the checks of a stage, in order.
    pub fn of(stage: Stage) -> impl Iterator<Item = &'static Self> {
        list::ALL.iter().copied().filter(move |check| check.stages.contains(&stage))
    }

    pub fn is_waived(&self, waives: impl Fn(&CauseCode) -> bool) -> bool {
        self.waiver.as_ref().is_some_and(|(code, _)| waives(code))
    }

    /// Makes the check. It has no verdict if it doesn't apply to this node.
    pub async fn run(&self, subject: &Subject<'_>) -> Vec<Verdict> {
        let checked = match (&self.method, &subject.server) {
            (Method::OfStage, _) => Ok(Vec::new()),
            (Method::Host(check), _) => Ok(check(subject)),
            (Method::Server(check), Ok(server)) => check(subject, server).await,
            (Method::Server(_), Err(error)) => Err(StepError::NotYet(Cause::StoreSilent(error.clone()))),
        };
        match checked {
            Ok(verdicts) => verdicts,
            Err(StepError::NotYet(cause)) => vec![Verdict::Unknown(cause)],
            Err(StepError::Failed(cause)) => vec![Verdict::failed(&cause, CORRECT_IT)],
        }
    }
}

/// Joins a problem and its remedy into one message.
#[must_use]
pub fn describe(Obstacle { problem, remedy }: &Obstacle) -> String {
    if remedy == CORRECT_IT { problem.clone() } else { format!("{problem}: {remedy}") }
}

/// Returns the codes that an operator can waive for one upgrade, each with what that accepts.
pub fn waivers() -> impl Iterator<Item = (CauseCode, &'static str)> {
    list::ALL.iter().filter_map(|check| check.waiver.clone()).chain(list::GATE_WAIVERS)
}

/// Looks up a code that can be waived.
///
/// # Errors
/// A message that lists those codes.
pub fn waiver(label: &str) -> Result<CauseCode, String> {
    waivers().map(|(code, _)| code).find(|code| code.label() == label).ok_or_else(|| {
        let labels: Vec<_> = waivers().map(|(code, _)| code.to_string()).collect();
        format!("only these checks can be waived: {}", labels.join(", "))
    })
}

#[cfg(test)]
mod tests;
