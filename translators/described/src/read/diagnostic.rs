//! Errors in a protocol description, with suggested fixes.

use std::fmt;

/// A source location. Lines and columns start at 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    pub line: usize,
    pub column: usize,
}

/// An error in a protocol description.
///
/// Displayed on several lines: the location and message, the source line with a caret under the error, and the suggested fix.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Diagnostic {
    pub place: Place,
    /// Describes the error and identifies the offending item.
    pub message: String,
    /// The suggested fix.
    pub mend: String,
    /// The file name, as supplied by the caller.
    pub file: String,
    /// The text of the offending source line.
    pub source: String,
}

/// Maximum number of diagnostics per file. Any beyond that are usually follow-on errors.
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
    /// Adds a diagnostic, ignoring duplicates.
    pub fn add(&mut self, place: Place, message: impl Into<String>, mend: impl Into<String>) {
        let found = Found { place, message: message.into(), mend: mend.into() };
        if self.found.len() < DIAGNOSTICS_MAX && !self.found.contains(&found) {
            self.found.push(found);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    /// Returns the diagnostics in source order.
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
