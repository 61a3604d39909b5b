//! What a check has found, and the one table that decides what follows from it.
//!
//! Every command that judges a promotion or a stop gets [`Finding`]s from the same functions, and passes them to [`decide`] with its
//! [`Occasion`].

use std::{collections::BTreeSet, fmt::Display};

use segue_api::cause_code::CauseCode;

use crate::cause::{Cause, StepError};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub severity: Severity,
    pub code: Option<CauseCode>,
    pub text: String,
    /// `None` if there is nothing to do, or if the text already says what.
    pub remedy: Option<String>,
    /// The check that the operator can waive to accept this.
    pub waiver: Option<CauseCode>,
    /// The entry of `ignore_settings` that accepts only this.
    pub setting: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    Passed,
    Note,
    /// The check couldn't be made, which never counts as passed.
    Unknown,
    /// Clients would notice a change, but a rollout may make it on purpose.
    Difference,
    /// Writes would be lost or refused, keys evicted, or a step would fail.
    Harm,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// The preflight, and its predictions by `check --live` and `plan`.
    Preflight,
    /// A stop in a running upgrade or rollback, or a switchover in an upgrade.
    Step,
    /// A switchover in a rollback. Its successor has the settings from before the upgrade, so a mere difference must not hold it.
    Rollback,
    HandOver,
    /// A hand-over after which the pod stops in any case, and a failover would promote the same replica less gently.
    PreStop,
}

/// Ordered by precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Response {
    Pass,
    Warn,
    Wait,
    Refuse,
}

impl Severity {
    #[must_use]
    pub const fn response(self, occasion: Occasion) -> Response {
        match (self, occasion) {
            (Self::Passed, _) => Response::Pass,
            (Self::Note, _)
            | (_, Occasion::PreStop)
            | (Self::Difference, Occasion::HandOver | Occasion::Rollback) => Response::Warn,
            (Self::Unknown, _) | (_, Occasion::Step | Occasion::Rollback) => Response::Wait,
            (Self::Difference | Self::Harm, Occasion::Preflight | Occasion::HandOver) => Response::Refuse,
        }
    }
}

impl Finding {
    pub fn new(severity: Severity, text: impl Display) -> Self {
        Self { severity, code: None, text: text.to_string(), remedy: None, waiver: None, setting: None }
    }

    pub fn passed(text: impl Display) -> Self {
        Self::new(Severity::Passed, text)
    }

    pub fn note(text: impl Display) -> Self {
        Self::new(Severity::Note, text)
    }

    /// Creates a finding of harm, whose `code` is also its waiver.
    pub fn harm(code: impl Into<CauseCode>, text: impl Display) -> Self {
        let code = Some(code.into());
        Self { waiver: code.clone(), code, ..Self::new(Severity::Harm, text) }
    }

    /// Creates a finding that only its check's waiver can accept, if that has one.
    #[must_use]
    pub fn of_cause(severity: Severity, cause: &Cause) -> Self {
        Self { code: cause.any_code(), remedy: cause.remedy(), ..Self::new(severity, cause.message()) }
    }

    #[must_use]
    pub fn with_remedy(self, remedy: impl Display) -> Self {
        Self { remedy: Some(remedy.to_string()), ..self }
    }

    #[must_use]
    pub fn with_severity(self, severity: Severity) -> Self {
        Self { severity, ..self }
    }

    /// Removes the waiver if the upgrade's format level has none, so that no message offers it.
    #[must_use]
    pub fn waivable_if(self, has_waivers: bool) -> Self {
        Self { waiver: self.waiver.filter(|_| has_waivers), ..self }
    }

    /// Returns the text, followed by the remedy.
    #[must_use]
    pub fn message(&self) -> String {
        self.remedy.as_ref().map_or_else(|| self.text.clone(), |remedy| format!("{}: {remedy}", self.text))
    }
}

impl From<StepError> for Finding {
    fn from(error: StepError) -> Self {
        match error {
            StepError::NotYet(cause) => Self::of_cause(Severity::Unknown, &cause),
            StepError::Failed(cause) => Self::of_cause(Severity::Harm, &cause),
        }
    }
}

/// Decides whether to proceed, and returns the warnings, which include what was waived.
///
/// # Errors
/// The findings that refuse, or else those that wait, each with its remedy, and how to waive them.
pub fn decide(
    findings: impl IntoIterator<Item = Finding>,
    occasion: Occasion,
    is_waived: impl Fn(&CauseCode) -> bool,
) -> Result<Vec<String>, StepError> {
    let mut warnings = Vec::new();
    let mut objections = Vec::new();
    for finding in findings {
        match finding.severity.response(occasion) {
            Response::Pass => {}
            Response::Warn => warnings.push(finding.text),
            _ if finding.waiver.as_ref().is_some_and(&is_waived) => {
                warnings.push(format!("waived: {}", finding.text));
            }
            _ => objections.push(finding),
        }
    }
    let response_to = |finding: &Finding| finding.severity.response(occasion);
    let Some(response) = objections.iter().map(response_to).max() else { return Ok(warnings) };
    objections.retain(|finding| response_to(finding) == response);

    let mut messages: Vec<_> = objections.iter().map(Finding::message).collect();
    messages.extend(how_to_accept(&objections, occasion));
    let why = messages.join("; ");
    let cause = match objections.into_iter().find_map(|finding| finding.code) {
        Some(code) => Cause::Coded(code, why),
        None => Cause::Other(why),
    };
    Err(if response == Response::Wait { StepError::NotYet(cause) } else { StepError::Failed(cause) })
}

/// Describes how to accept all of these findings on this occasion, if that is possible.
#[must_use]
pub fn how_to_accept(findings: &[Finding], occasion: Occasion) -> Option<String> {
    let settings = findings.iter().map(|finding| Some(format!("\"{}\"", finding.setting.as_ref()?)));
    let exemption = settings.collect::<Option<BTreeSet<_>>>().map(|settings| {
        format!("or add {} to ignore_settings in [upgrade]", Vec::from_iter(settings).join(", "))
    });
    let waivers = findings.iter().map(|finding| Some(finding.waiver.as_ref()?.label()));
    let Some(waivers) = waivers.collect::<Option<BTreeSet<_>>>() else {
        return exemption.map(|exemption| format!("{exemption}, and reload the sidecars"));
    };
    let waivers = Vec::from_iter(waivers).join(",");
    let command = match (occasion, findings.first()?.severity.response(occasion)) {
        (Occasion::HandOver | Occasion::PreStop, _) => {
            return Some(format!("or accept that with --waive {waivers}"));
        }
        (_, Response::Wait) => "segue upgrade waive",
        _ => "segue upgrade start --waive",
    };
    let narrower = exemption.map(|exemption| format!(", {exemption}")).unwrap_or_default();
    Some(format!("or accept that with {command} {waivers}{narrower}"))
}

#[cfg(test)]
mod tests {
    use super::{Occasion::*, Severity::*, *};

    #[test]
    fn whatever_stops_a_step_or_a_hand_over_stops_the_preflight_and_nothing_stops_a_pod() {
        for severity in [Passed, Note, Unknown, Difference, Harm] {
            let stops = |occasion| severity.response(occasion) >= Response::Wait;
            assert_eq!(stops(Step), stops(Preflight), "{severity:?}");
            assert!(stops(Preflight) || !stops(HandOver), "{severity:?}");
            assert_eq!(stops(Rollback), matches!(severity, Unknown | Harm), "{severity:?}");
            assert!(!stops(PreStop), "{severity:?}");
        }
        assert_eq!(Unknown.response(Preflight), Response::Wait);
    }

    #[test]
    fn a_refusal_names_the_waivers_that_work_on_its_occasion() {
        let findings = [
            Finding::harm(CauseCode::MEMORY, "too full").with_remedy("delete data"),
            Finding::harm(CauseCode::MIN_REPLICAS, "too few"),
            Finding::note("odd"),
        ];
        for (occasion, command) in
            [(Preflight, "segue upgrade start --waive"), (Step, "segue upgrade waive"), (HandOver, "--waive")]
        {
            let refusal = decide(findings.clone(), occasion, |_| false).unwrap_err().to_string();
            assert_eq!(
                refusal,
                format!("too full: delete data; too few; or accept that with {command} memory,min-replicas")
            );
            assert!(decide(findings.clone(), occasion, |code| *code == CauseCode::MEMORY).is_err());
            assert_eq!(
                decide(findings.clone(), occasion, |_| true).unwrap(),
                ["waived: too full", "waived: too few", "odd"]
            );
        }
    }

    #[test]
    fn no_waiver_is_offered_unless_it_leads_on() {
        let findings = [Finding::harm(CauseCode::MEMORY, "too full"), Finding::new(Harm, "broken")];
        assert_eq!(decide(findings, Preflight, |_| false).unwrap_err().to_string(), "too full; broken");
    }
}
