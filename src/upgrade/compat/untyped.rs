//! Infers the type of a line from its text, for lines that were written below format level 11.

use segue_api::upgrade::JournalLine;

use crate::{
    journal::line::{APPOINTED, FORGET, Line, PAUSED, PHASE, RESUMED, WAIVE, step_labelled},
    plan::Command,
};

/// What a line is about.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    Cluster,
    Node,
    Action,
}

impl Scope {
    pub const fn of<N, A>(node: Option<&N>, action: Option<&A>) -> Self {
        match (node, action) {
            (_, Some(_)) => Self::Action,
            (Some(_), None) => Self::Node,
            (None, None) => Self::Cluster,
        }
    }
}

pub fn decode(text: &str, scope: Scope) -> Line<'_> {
    if scope == Scope::Action {
        return step(text).unwrap_or(Line::Output(text));
    }
    if scope == Scope::Cluster
        && let Some(command) = command(text)
    {
        return command;
    }
    if let Some(label) = text.strip_prefix(PHASE) {
        return Line::Phase(label);
    }
    if let Some(why) = text.strip_prefix(PAUSED) {
        return Line::Paused(why);
    }
    match text {
        RESUMED => Line::Resumed,
        APPOINTED => Line::Appointed,
        _ if text.ends_with(JournalLine::UNPLANNED_FAILOVER) => Line::FailedOver(text),
        _ if text.starts_with("format level ") => Line::FormatLevel(text),
        _ => Line::Notice(text),
    }
}

fn step(text: &str) -> Option<Line<'_>> {
    let (label, result) = text.split_once(' ')?;
    let step = step_labelled(label)?;
    match result.split_once(": ") {
        None if result == "begins" => Some(Line::Begins(step)),
        None if result == "is done" => Some(Line::Done(step)),
        Some(("waits", why)) => Some(Line::Waits(step, why)),
        Some(("failed", why)) => Some(Line::Failed(step, why)),
        _ => None,
    }
}

fn command(text: &str) -> Option<Line<'_>> {
    if let Some(at) = text.find(" starts the upgrade from ") {
        let (who, what) = text.split_at(at);
        return Some(Line::Started { who, what: what.trim_start() });
    }
    let (who, label) = text.rsplit_once(": ")?;
    if let Some(node) = label.strip_prefix(FORGET) {
        return Some(Line::Dropped { who, node });
    }
    if let Some(check) = label.strip_prefix(WAIVE) {
        return Some(Line::Waived { who, check });
    }
    Command::LABELS.contains(&label).then_some(Line::Command { who, label })
}
