//! The typed lines of the journal. Their wording is frozen, because sidecars of all releases must write identical text.

use segue_api::facts::{LineKind, LineType};
use serde::{Deserialize, Serialize};

use crate::steps::{Generation, Step};

pub(crate) const PHASE: &str = "the transaction is ";
pub(crate) const PAUSED: &str = "paused: ";
pub(crate) const RESUMED: &str = "no longer paused";
pub(crate) const APPOINTED: &str = "it is the agreed master now";
pub(crate) const FORGET: &str = "forget ";
pub(crate) const WAIVE: &str = "waive ";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Line<'a> {
    Begins(Step),
    Waits(Step, &'a str),
    Done(Step),
    Failed(Step, &'a str),
    /// Output from a step, which precedes the step's result.
    Output(&'a str),
    /// The transaction has entered the phase with this label.
    Phase(&'a str),
    Paused(&'a str),
    Resumed,
    /// The node was recorded as the master in the agreed state.
    Appointed,
    /// The node replaced the master outside a switchover. Sidecars before 0.4 don't record this.
    FailedOver(&'a str),
    /// The node became master through an operator's `segue hand-over`.
    HandedOver(&'a str),
    Started {
        who: &'a str,
        what: &'a str,
    },
    Command {
        who: &'a str,
        label: &'a str,
    },
    Dropped {
        who: &'a str,
        node: &'a str,
    },
    Waived {
        who: &'a str,
        check: &'a str,
    },
    FormatLevel(&'a str),
    Measured(Measurement),
    Notice(&'a str),
}

/// A duration that a node has measured, and that ends at the time of its line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Measurement {
    /// How long it took to stop the server, in a step that had to wait first.
    Stopped { ms: u64 },
    /// For how long the master refused writes.
    RefusedWrites { ms: u64 },
    /// For how long the server didn't answer during the restart that is just ending. Requires format level 12.
    Absent { ms: u64 },
}

impl<'a> Line<'a> {
    /// Returns the stored form of this line.
    pub(super) fn encode(self) -> (String, LineType) {
        let of_step = |kind, step: Step, result: &str, detail| {
            (kind, Some(step), format!("{} {result}", step.label()), detail)
        };
        let plain = |kind, head: &str, detail| (kind, None, head.to_owned(), detail);
        let (kind, step, head, detail) = match self {
            Self::Begins(step) => of_step(LineKind::Begins, step, "begins", ""),
            Self::Waits(step, why) => of_step(LineKind::Waits, step, "waits: ", why),
            Self::Done(step) => of_step(LineKind::Done, step, "is done", ""),
            Self::Failed(step, why) => of_step(LineKind::Failed, step, "failed: ", why),
            Self::Output(text) => plain(LineKind::Output, "", text),
            Self::Phase(label) => plain(LineKind::Phase, PHASE, label),
            Self::Paused(why) => plain(LineKind::Paused, PAUSED, why),
            Self::Resumed => plain(LineKind::Resumed, RESUMED, ""),
            Self::Appointed => plain(LineKind::Appointed, APPOINTED, ""),
            Self::FailedOver(text) => plain(LineKind::FailedOver, "", text),
            Self::HandedOver(text) => plain(LineKind::HandedOver, "", text),
            Self::Started { who, what } => plain(LineKind::Started, &format!("{who} "), what),
            Self::Command { who, label } => plain(LineKind::Command, &format!("{who}: "), label),
            Self::Dropped { who, node } => plain(LineKind::Dropped, &format!("{who}: {FORGET}"), node),
            Self::Waived { who, check } => plain(LineKind::Waived, &format!("{who}: {WAIVE}"), check),
            Self::FormatLevel(text) => plain(LineKind::FormatLevel, "", text),
            Self::Measured(Measurement::Stopped { ms }) => {
                plain(LineKind::Stopped, &format!("stopping the server took {ms} ms"), "")
            }
            Self::Measured(Measurement::RefusedWrites { ms }) => plain(
                LineKind::RefusedWrites,
                &format!("refused writes for about {} s", ms.saturating_add(500) / 1000),
                "",
            ),
            Self::Measured(Measurement::Absent { ms }) => {
                plain(LineKind::Absent, &format!("the server didn't answer for {ms} ms"), "")
            }
            Self::Notice(text) => plain(LineKind::Notice, "", text),
        };
        let ms = match self {
            Self::Measured(
                Measurement::Stopped { ms } | Measurement::RefusedWrites { ms } | Measurement::Absent { ms },
            ) => Some(ms),
            _ => None,
        };
        let line_type = LineType { kind, step: step.map(|step| step.label().to_owned()), at: head.len(), ms };
        (head + detail, line_type)
    }

    /// Restores a line from its stored form. One that doesn't fit its type, because it was truncated or has the step of a later
    /// release, becomes a notice.
    pub(super) fn of(text: &'a str, line_type: &LineType) -> Self {
        Self::fitting(text, line_type).unwrap_or(Self::Notice(text))
    }

    fn fitting(text: &'a str, LineType { kind, step, at, ms }: &LineType) -> Option<Self> {
        let (head, detail) = text.split_at_checked(*at)?;
        let step = step.as_deref().and_then(step_labelled);
        let author = |verb: &str| head.strip_suffix(verb)?.strip_suffix(": ");
        Some(match kind {
            LineKind::Begins => Self::Begins(step?),
            LineKind::Waits => Self::Waits(step?, detail),
            LineKind::Done => Self::Done(step?),
            LineKind::Failed => Self::Failed(step?, detail),
            LineKind::Output => Self::Output(detail),
            LineKind::Phase => Self::Phase(detail),
            LineKind::Paused => Self::Paused(detail),
            LineKind::Resumed => Self::Resumed,
            LineKind::Appointed => Self::Appointed,
            LineKind::FailedOver => Self::FailedOver(detail),
            LineKind::HandedOver => Self::HandedOver(detail),
            LineKind::Started => Self::Started { who: head.strip_suffix(' ')?, what: detail },
            LineKind::Command => Self::Command { who: author("")?, label: detail },
            LineKind::Dropped => Self::Dropped { who: author(FORGET)?, node: detail },
            LineKind::Waived => Self::Waived { who: author(WAIVE)?, check: detail },
            LineKind::FormatLevel => Self::FormatLevel(detail),
            LineKind::Stopped => Self::Measured(Measurement::Stopped { ms: (*ms)? }),
            LineKind::RefusedWrites => Self::Measured(Measurement::RefusedWrites { ms: (*ms)? }),
            LineKind::Absent => Self::Measured(Measurement::Absent { ms: (*ms)? }),
            LineKind::Notice => Self::Notice(text),
        })
    }

    /// Returns the operator, if this line records a command.
    #[must_use]
    pub const fn author(self) -> Option<&'a str> {
        match self {
            Self::Started { who, .. }
            | Self::Command { who, .. }
            | Self::Dropped { who, .. }
            | Self::Waived { who, .. } => Some(who),
            _ => None,
        }
    }
}

pub(crate) fn step_labelled(label: &str) -> Option<Step> {
    let mut steps = Step::sequence(Generation::New).iter().chain(&[Step::Preflight, Step::Finalize]);
    steps.find(|step| step.label() == label).copied()
}
