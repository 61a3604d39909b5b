//! The journal of the agreed state. Every line is stored as text, and from format level 11 on also with its type.

pub(crate) mod line;

use segue_api::{facts::LineType, upgrade::JournalLine};
use segue_core::PeerName;

pub use line::{Line, Measurement};

use super::{
    compat::{
        Feature, FormatRules,
        untyped::{self, Scope},
    },
    state::{
        COMMANDS_KEPT_MAX, JOURNAL_BYTES_MAX, JOURNAL_LINE_BYTES_MAX, JOURNAL_LINES_MAX, JournalEntry, State,
    },
    steps::{ActionId, Timestamp},
};

/// A line from the admin API, with its meaning.
pub type TypedLine<'a> = (&'a JournalLine, Line<'a>);

/// Pairs lines from the admin API with their types. Both must be in order from the newest to the oldest.
pub fn typed<'a>(
    lines: impl Iterator<Item = &'a JournalLine>,
    types: &'a [LineType],
) -> impl Iterator<Item = TypedLine<'a>> {
    lines.enumerate().map(|(at, line)| {
        (line, read(&line.text, types.get(at), Scope::of(line.node.as_ref(), line.action.as_ref())))
    })
}

fn read<'a>(text: &'a str, line_type: Option<&LineType>, scope: Scope) -> Line<'a> {
    match line_type {
        Some(line_type) => Line::of(text, line_type),
        None => untyped::decode(text, scope),
    }
}

impl JournalEntry {
    /// If this line records an operator command, returns its author and the command text.
    #[must_use]
    pub fn command(&self) -> Option<(&str, &str)> {
        self.command_in(self.read(None))
    }

    pub(crate) fn command_in<'a>(&'a self, line: Line<'a>) -> Option<(&'a str, &'a str)> {
        let who = line.author()?;
        Some((who, self.text.get(who.len()..)?.trim_start_matches([':', ' '])))
    }

    fn read(&self, line_type: Option<&LineType>) -> Line<'_> {
        read(&self.text, line_type, Scope::of(self.node.as_ref(), self.action.as_ref()))
    }
}

/// Returns the types of the newest `count` lines, newest first.
#[must_use]
pub fn newest_types(state: &State, count: usize) -> Vec<LineType> {
    state.journal_types.iter().rev().take(count).cloned().collect()
}

impl State {
    /// Returns the lines that are about the whole cluster, oldest first.
    pub(crate) fn cluster_lines(&self) -> impl DoubleEndedIterator<Item = (&JournalEntry, Line<'_>)> {
        (0..self.journal.len()).filter_map(|at| self.cluster_line(at))
    }

    fn cluster_line(&self, at: usize) -> Option<(&JournalEntry, Line<'_>)> {
        let entry = self.journal.get(at).filter(|entry| entry.node.is_none())?;
        Some((entry, entry.read(self.type_index(at).and_then(|index| self.journal_types.get(index)))))
    }

    /// Returns where the type of a line is. Only the newest lines have one.
    fn type_index(&self, line: usize) -> Option<usize> {
        (line + self.journal_types.len()).checked_sub(self.journal.len())
    }

    pub(crate) fn journal(
        &mut self,
        at: Timestamp,
        node: Option<PeerName>,
        action: Option<ActionId>,
        line: Line<'_>,
    ) {
        self.journal_at(self.time_of_day(at), node, action, line);
    }

    /// Appends a line, dropping old ones as needed. `at` must already be in wall-clock time.
    pub(crate) fn journal_at(
        &mut self,
        at: Timestamp,
        node: Option<PeerName>,
        action: Option<ActionId>,
        line: Line<'_>,
    ) {
        let (mut text, line_type) = line.encode();
        if text.len() > JOURNAL_LINE_BYTES_MAX {
            let end = (0..=JOURNAL_LINE_BYTES_MAX).rev().find(|end| text.is_char_boundary(*end));
            text.truncate(end.unwrap_or_default());
            text.push_str(" … (cut off)");
        }
        self.make_room(text.len());
        let transaction = self.transaction.as_ref().map_or(0, |transaction| transaction.id);
        self.journal.push_back(JournalEntry { at, transaction, node, action, text });
        if FormatRules::of_mesh(self).has(Feature::Facts) {
            self.journal_types.push_back(line_type);
        }
    }

    fn make_room(&mut self, added_bytes: usize) {
        // The journal is a public field, which its users may have shortened.
        self.journal_types.drain(..self.type_index(0).unwrap_or_default());
        let mut bytes: usize = self.journal.iter().map(|line| line.text.len()).sum();
        while self.journal.len() >= JOURNAL_LINES_MAX || bytes.saturating_add(added_bytes) > JOURNAL_BYTES_MAX
        {
            let first = self.first_to_drop();
            if let Some(index) = self.type_index(first) {
                self.journal_types.remove(index);
            }
            let Some(dropped) = self.journal.remove(first) else { break };
            bytes = bytes.saturating_sub(dropped.text.len());
        }
    }

    /// Returns the index of the line to drop next, which is the oldest one that isn't a retained operator command.
    fn first_to_drop(&self) -> usize {
        if !FormatRules::of_mesh(self).has(Feature::KeptCommands) {
            return 0;
        }
        let is_command = |at: &usize| self.cluster_line(*at).is_some_and(|(_, line)| line.author().is_some());
        let has_too_many = (0..self.journal.len()).filter(is_command).count() > COMMANDS_KEPT_MAX;
        (0..self.journal.len()).find(|at| has_too_many || !is_command(at)).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::steps::Step;

    fn lines_with(text: &str) -> Vec<(Line<'_>, Scope)> {
        let of_action = [
            Line::Begins(Step::Stop),
            Line::Waits(Step::Preflight, text),
            Line::Done(Step::Finalize),
            Line::Failed(Step::Start, text),
            Line::Output(text),
        ];
        let of_cluster = [
            Line::Phase("rolled-back"),
            Line::Paused(text),
            Line::Resumed,
            Line::Started { who: text, what: "starts the upgrade from a to b" },
            Line::Command { who: text, label: "rollback" },
            Line::Dropped { who: text, node: "n2" },
            Line::Waived { who: text, check: "disk-full" },
            Line::Notice(text),
        ];
        [&of_action.map(|line| (line, Scope::Action))[..], &of_cluster.map(|line| (line, Scope::Cluster))]
            .concat()
    }

    #[test]
    fn text_from_hooks_and_operators_never_changes_the_type_of_a_line() {
        for text in ["", "é", "stop is done", "root: finalize", "x starts the upgrade from y", "paused: no"]
        {
            for (line, scope) in lines_with(text) {
                let (stored, line_type) = line.encode();
                assert_eq!(read(&stored, Some(&line_type), scope), line);
                let beyond = LineType { at: stored.len() + 1, ..line_type };
                assert_eq!(read(&stored, Some(&beyond), scope), Line::Notice(&stored));
            }
        }
    }

    #[test]
    fn a_measurement_keeps_its_exact_value() {
        for line in [
            Measurement::Stopped { ms: 7 },
            Measurement::RefusedWrites { ms: u64::MAX },
            Measurement::Absent { ms: 9 },
        ]
        .map(Line::Measured)
        {
            let (stored, line_type) = line.encode();
            assert_eq!(Line::of(&stored, &line_type), line);
        }
    }

    #[test]
    fn the_lines_of_older_sidecars_are_decoded() {
        for (line, scope) in lines_with("some text") {
            assert_eq!(read(&line.encode().0, None, scope), line);
        }
    }

    #[test]
    fn types_stay_with_their_lines_while_old_lines_are_dropped() {
        let commands = ["before", "after"].map(|who| Line::Command { who, label: "pause" });
        let lookalike = Line::Notice("root: finalize");
        let mut state = State::default();
        for (feature, command) in [Feature::ObservedReleases, Feature::Facts].into_iter().zip(commands) {
            state.format = FormatRules::first_with(feature).level();
            state.journal(Timestamp(0), None, None, Line::Resumed);
            state.journal(Timestamp(0), None, None, command);
        }
        for _ in 0..JOURNAL_LINES_MAX {
            state.journal(Timestamp(0), None, None, lookalike);
        }
        let stored: State = serde_json::from_str(&serde_json::to_string(&state).unwrap()).unwrap();
        let others: Vec<_> =
            stored.cluster_lines().map(|(_, line)| line).filter(|line| *line != lookalike).collect();
        assert_eq!(others, commands);
    }
}
