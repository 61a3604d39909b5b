//! The [`Spec`] type, which is a command's entry in the command tables.

use super::{
    Rule,
    arguments::Elements,
    arity::Arity,
    key_uses::{CHANGES_FIRST, Keys, Use},
    options::Options,
};
use crate::{
    releases::{Since, since::first},
    resp::Command,
};

/// Marks a command or option that every release since 5.0 supports.
pub const FIRST: Since = first();

/// A command that masters send to their replicas.
pub struct Spec {
    /// The command's original name, in uppercase.
    pub name: &'static str,
    /// The first releases that have the command.
    pub since: Since,
    /// The command's option groups, one for each position where options can appear.
    pub options: &'static [Options],
    /// The command's rewrite rules. The first match is applied, and its output is looked up again.
    pub rules: &'static [Rule],
    /// Write commands and subcommands (such as `CLUSTER|FLUSHSLOT`) that a master replicates as this command.
    pub sent_for: &'static [&'static str],
    /// Options that clients may use but that masters never replicate.
    pub unsent_options: &'static [&'static str],
    pub(super) arity: Arity,
    pub(super) keys: &'static [(Use, Keys)],
    /// The trailing elements that can be spread over several commands, if the command can be split.
    pub(super) elements: Option<Elements>,
    /// Returns the indices of the command's floating-point arguments.
    pub(super) floats: fn(&Command) -> Vec<usize>,
    /// Whether the command's effect is independent of the selected database.
    pub(super) is_in_no_database: bool,
}

/// Creates the spec for a command that modifies the key in its first argument. Customize it with the builder methods of [`Spec`].
pub const fn spec(name: &'static str, since: Since, arity: Arity) -> Spec {
    Spec {
        name,
        since,
        options: &[],
        rules: &[],
        sent_for: &[],
        unsent_options: &[],
        arity,
        keys: CHANGES_FIRST,
        elements: None,
        floats: |_| Vec::new(),
        is_in_no_database: false,
    }
}

impl Spec {
    pub(super) const fn keys(self, keys: &'static [(Use, Keys)]) -> Self {
        Self { keys, ..self }
    }

    pub(super) const fn options(self, options: &'static [Options]) -> Self {
        Self { options, ..self }
    }

    pub(super) const fn rules(self, rules: &'static [Rule]) -> Self {
        Self { rules, ..self }
    }

    pub(super) const fn sent_for(self, sent_for: &'static [&'static str]) -> Self {
        Self { sent_for, ..self }
    }

    pub(super) const fn unsent_options(self, unsent_options: &'static [&'static str]) -> Self {
        Self { unsent_options, ..self }
    }

    pub(super) const fn floats(self, floats: fn(&Command) -> Vec<usize>) -> Self {
        Self { floats, ..self }
    }

    /// Allows the command to be split between its elements, which begin at index `start` and have `size` arguments each.
    pub(super) const fn elements(self, start: fn(&Command) -> usize, size: usize) -> Self {
        Self { elements: Some(Elements { start, size }), ..self }
    }

    pub(super) const fn in_no_database(self) -> Self {
        Self { is_in_no_database: true, ..self }
    }
}
