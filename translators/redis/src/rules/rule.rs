//! The [`Rule`] type, which describes one rewrite of the command stream.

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
    /// The command form in the notation of the Redis documentation, starting with the command name.
    pub form: &'static str,
    /// The first releases that understand the form, or `never` if that depends on the command's content.
    pub since: Since,
    /// How the value of `since` was determined.
    pub source: Source,
    /// The first releases whose masters replicate this command form with the semantics that the rule assumes. The rule doesn't
    /// apply to older masters.
    pub sent_from: Option<Since>,
    /// The first releases that reject a form that older releases accept. If set, the rule applies only to those replicas.
    pub refused_from: Option<Since>,
    /// Minimum number of arguments, including the name, for a command to have this form.
    pub arguments_min: u64,
    /// Whether the rule applies only under the `degrade` policy, where earlier keys may have been dropped.
    pub degraded_only: bool,
    /// Human-readable description of the replacement.
    pub instead: &'static str,
    /// The kinds of losses that the rule can cause.
    pub losses: &'static [&'static str],
    pub matches: fn(&Command, &Pair) -> bool,
    pub rewrite: fn(&Command, &mut Rewriting<'_>),
}

/// The source of a rule's `since` value, which gives the first releases that support a command form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The rule's `since` value comes from the `COMMAND DOCS` output of the newest servers, and is verified by
    /// `tests/matrix/documents.rs`.
    Documents,
    /// The rule's `since` value was found by testing real servers, because the documentation doesn't cover the command form.
    Measured,
}

/// Creates a rule that matches every use of its command. Narrow it with the builder methods of [`Rule`].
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

    /// Limits the rule to commands that satisfy the predicate.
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

    /// Returns a human-readable description of which releases understand the form.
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
