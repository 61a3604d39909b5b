//! Defines the rules of the command stream.

use super::Rewriting;
use crate::{
    releases::{Pair, Since, since},
    resp::Command,
};

/// A command form that some releases do not understand, and its replacement.
#[derive(Clone, Copy)]
pub struct Rule {
    /// Stable name, used as a metric label.
    pub name: &'static str,
    /// The form as written in the documentation. The first word is the command.
    pub form: &'static str,
    /// The first releases that understand the form; `never` for a rule that depends on the content.
    pub since: Since,
    /// The source of `since`.
    pub source: Source,
    /// The first masters that give the form this meaning. The rule is off for older ones.
    pub sent_from: Option<Since>,
    /// The first releases that refuse a form which older ones understand. The rule is off for all others.
    pub refused_from: Option<Since>,
    /// The lowest number of arguments with which a command can have this form, including its name.
    pub arguments_min: u64,
    /// Applies only if earlier keys may have been omitted.
    pub degraded_only: bool,
    /// Describes the replacement for a person.
    pub instead: &'static str,
    /// The kinds of losses that the rule can cause.
    pub losses: &'static [&'static str],
    pub matches: fn(&Command, &Pair) -> bool,
    pub rewrite: fn(&Command, &mut Rewriting<'_>),
}

/// The source for the first releases that understand a form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// `COMMAND DOCS` of the newest servers, which tests/matrix/documents.rs compares with the rules.
    Documents,
    /// Tests with real servers, because the documentation doesn't cover it.
    Measured,
}

/// Creates a rule for every command with this name, to be narrowed by the methods of [`Rule`].
pub(super) const fn rule(name: &'static str, form: &'static str, since: Since) -> Rule {
    Rule {
        name,
        form,
        since,
        source: Source::Documents,
        sent_from: None,
        refused_from: None,
        arguments_min: 1,
        degraded_only: false,
        instead: "",
        losses: &[],
        matches: |_, _| true,
        rewrite: |_, _| {},
    }
}

impl Rule {
    /// Limits the rule to commands with at least this many arguments, including the name.
    pub(super) const fn arguments(self, min: u64) -> Self {
        Self { arguments_min: min, ..self }
    }

    /// Limits the rule to commands that match.
    pub(super) const fn when(self, matches: fn(&Command, &Pair) -> bool) -> Self {
        Self { matches, ..self }
    }

    pub(super) const fn measured(self) -> Self {
        Self { source: Source::Measured, ..self }
    }

    pub(super) const fn sent_from(self, sent_from: Since) -> Self {
        Self { sent_from: Some(sent_from), ..self }
    }

    pub(super) const fn refused_from(self, refused_from: Since) -> Self {
        Self { refused_from: Some(refused_from), ..self }
    }

    pub(super) const fn degraded_only(self) -> Self {
        Self { degraded_only: true, ..self }
    }

    pub(super) const fn losing(self, losses: &'static [&'static str]) -> Self {
        Self { losses, ..self }
    }

    pub(super) const fn replaced_by(
        self,
        instead: &'static str,
        rewrite: fn(&Command, &mut Rewriting<'_>),
    ) -> Self {
        Self { instead, rewrite, ..self }
    }

    /// Describes the first releases that understand the form, for a person.
    pub fn since_text(&self) -> String {
        match self.refused_from {
            Some(refused_from) => format!("all before {refused_from}"),
            None if self.since == since::never() => "its own release".to_owned(),
            None => self.since.to_string(),
        }
    }

    /// Returns whether the rule applies between these releases.
    pub(crate) fn is_for(&self, pair: &Pair) -> bool {
        !self.since.has(pair.to)
            && self.sent_from.is_none_or(|from| from.has(pair.from))
            && self.refused_from.is_none_or(|from| from.has(pair.to))
    }
}
