//! Decodes the lines of the journal. Their wording is frozen, because sidecars of all releases must write identical lines.

use segue_api::upgrade::{JournalLine, UpgradeStatus};
use segue_upgrade::{
    phase_kind::PhaseKind,
    plan::Command,
    steps::{Generation, Step},
};

/// A parsed journal line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Line<'a> {
    Begins(Step),
    Waits(Step, &'a str),
    Done(Step),
    Failed(Step, &'a str),
    /// Output from a step, which is logged before the step's result.
    Output,
    Phase(PhaseKind),
    Paused(&'a str),
    Resumed,
    /// The node was recorded as the master in the agreed state.
    Appointed,
    /// The node replaced the master outside a switchover. Sidecars before 0.4 don't record this.
    FailedOver,
    /// An operator's command, other than `start` and `forget`.
    Command,
    FormatLevel,
    Other,
}

impl<'a> Line<'a> {
    pub fn parse(line: &'a JournalLine) -> Self {
        let text = line.text.as_str();
        if line.action.is_some() {
            return Self::parse_step(text).unwrap_or(Self::Output);
        }
        if let Some(phase) = text.strip_prefix("the transaction is ") {
            return Self::Phase(PhaseKind::of(phase));
        }
        if let Some(why) = text.strip_prefix("paused: ") {
            return Self::Paused(why);
        }
        match text {
            "no longer paused" => Self::Resumed,
            "it is the agreed master now" => Self::Appointed,
            _ if text.ends_with(JournalLine::UNPLANNED_FAILOVER) => Self::FailedOver,
            _ if text.starts_with("format level ") => Self::FormatLevel,
            _ if text.rsplit_once(": ").is_some_and(|(_, last)| Command::LABELS.contains(&last)) => {
                Self::Command
            }
            _ => Self::Other,
        }
    }

    fn parse_step(text: &'a str) -> Option<Self> {
        let (label, result) = text.split_once(' ')?;
        let mut steps = Step::sequence(Generation::New).iter().chain(&[Step::Preflight, Step::Finalize]);
        let step = *steps.find(|step| step.label() == label)?;
        match result.split_once(": ") {
            None if result == "begins" => Some(Self::Begins(step)),
            None if result == "is done" => Some(Self::Done(step)),
            Some(("waits", why)) => Some(Self::Waits(step, why)),
            Some(("failed", why)) => Some(Self::Failed(step, why)),
            _ => None,
        }
    }
}

pub fn latest_lines(status: &UpgradeStatus) -> impl Iterator<Item = &JournalLine> {
    let id = status.transaction.as_ref().map_or(0, |transaction| transaction.id);
    status.journal.iter().take_while(move |line| line.transaction == id)
}

/// Returns the step and reason of a node's latest failure, or `None` if the upgrade has been resumed since then.
pub fn last_failure<'a>(status: &'a UpgradeStatus, node: &str) -> Option<(Step, &'a str)> {
    let recent = latest_lines(status).take_while(|line| Line::parse(line) != Line::Resumed);
    recent.filter(|line| line.node.as_deref() == Some(node)).find_map(|line| match Line::parse(line) {
        Line::Failed(step, why) => Some((step, why)),
        _ => None,
    })
}
