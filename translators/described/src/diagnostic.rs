//! Mistakes in a description, and how to fix them.

use std::fmt;

/// A place in a text. Lines and columns count from 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    pub line: usize,
    pub column: usize,
}

/// A mistake in a description.
///
/// Displayed as several lines: the message behind its place, the line of the file with a mark below it, and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Diagnostic {
    pub place: Place,
    /// Says what is wrong, and names it.
    pub message: String,
    /// Says what to write in its place.
    pub mend: String,
    /// The name of the file, as the caller gave it.
    pub file: String,
    /// The line of the file.
    pub source: String,
}

/// Most diagnostics of one file. Further ones are mostly caused by the first.
pub const DIAGNOSTICS_MAX: usize = 50;

/// Collects the diagnostics of one file.
#[derive(Debug, Default)]
pub struct Diagnostics {
    found: Vec<Found>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Found {
    place: Place,
    message: String,
    mend: String,
}

impl Diagnostics {
    /// Adds a diagnostic, unless the same one is there already.
    pub fn add(&mut self, place: Place, message: impl Into<String>, mend: impl Into<String>) {
        let found = Found { place, message: message.into(), mend: mend.into() };
        if self.found.len() < DIAGNOSTICS_MAX && !self.found.contains(&found) {
            self.found.push(found);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    /// Returns the diagnostics in the order of the file.
    pub fn finish(mut self, file: &str, text: &str) -> Vec<Diagnostic> {
        self.found.sort();
        let source =
            |place: Place| text.lines().nth(place.line.saturating_sub(1)).unwrap_or_default().to_owned();
        self.found
            .into_iter()
            .map(|Found { place, message, mend }| Diagnostic {
                place,
                message,
                mend,
                file: file.to_owned(),
                source: source(place),
            })
            .collect()
    }
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Place { line, column } = self.place;
        writeln!(f, "{}:{line}:{column}: {}", self.file, self.message)?;
        let number = line.to_string();
        let margin = " ".repeat(number.len());
        writeln!(f, "{margin} |\n{number} | {}", self.source)?;
        // Tabs stay tabs, so that the mark is below its place on every terminal.
        let indent: String = self
            .source
            .chars()
            .take(column.saturating_sub(1))
            .map(|c| if c == '\t' { c } else { ' ' })
            .collect();
        write!(f, "{margin} | {indent}^\n{margin} = {}", self.mend)
    }
}
