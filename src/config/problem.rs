//! Errors and warnings about a config file.

use std::{
    fmt,
    path::{Path, PathBuf},
};

#[doc(hidden)]
pub use crate::legacy::problem::*;

/// An error or warning, with its position in the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// One-based line number.
    pub line: usize,
    /// Table, key and value as written: `[[link]] listen = "127.0.0.1:7401"`.
    pub place: String,
    pub message: String,
}

/// Formats as `<line>: <place>: <message>`.
impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { line, place, message } = self;
        write!(f, "{line}: {place}: {message}")
    }
}

/// All errors in a config file. Displayed one per line, as `<file>:<line>: <place>: <message>`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct ConfigError {
    pub file: PathBuf,
    pub why: ConfigErrorKind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigErrorKind {
    /// The file could not be read.
    Unreadable(String),
    /// Errors, sorted by line; never empty.
    Problems(Vec<Problem>),
}

impl ConfigError {
    pub(super) fn unreadable(file: &Path, reason: String) -> Self {
        Self { file: file.to_owned(), why: ConfigErrorKind::Unreadable(reason) }
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let file = self.file.display();
        match &self.why {
            ConfigErrorKind::Unreadable(reason) => write!(f, "{file}: cannot read the config file: {reason}"),
            ConfigErrorKind::Problems(problems) => {
                for (index, problem) in problems.iter().enumerate() {
                    let newline = if index == 0 { "" } else { "\n" };
                    write!(f, "{newline}{file}:{problem}")?;
                }
                Ok(())
            }
        }
    }
}

/// Collects errors and warnings while a file is read and checked.
#[derive(Debug, Default)]
pub(super) struct Problems {
    found: Vec<Problem>,
    warnings: Vec<Problem>,
}

impl Problems {
    pub(super) fn add(&mut self, line: usize, place: impl Into<String>, message: impl Into<String>) {
        self.found.push(Problem { line, place: place.into(), message: message.into() });
    }

    pub(super) fn warn(&mut self, line: usize, place: impl Into<String>, message: impl Into<String>) {
        self.warnings.push(Problem { line, place: place.into(), message: message.into() });
    }

    pub(super) fn take_warnings(&mut self) -> Vec<Problem> {
        std::mem::take(&mut self.warnings)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    pub(super) fn into_error(mut self, file: &Path) -> ConfigError {
        self.found.sort_by_key(|problem| problem.line);
        ConfigError { file: file.to_owned(), why: ConfigErrorKind::Problems(self.found) }
    }
}

/// Returns a hint such as `did you mean "n2"?` if one of `names` is similar to `found`, and the result of `otherwise` if none is.
pub(super) fn did_you_mean<'a>(
    found: &str,
    names: impl Iterator<Item = &'a str>,
    otherwise: impl FnOnce() -> String,
) -> String {
    /// Minimum similarity for a suggestion. Weaker matches tend to confuse more than they help.
    const SIMILARITY_MIN: f64 = 0.75;
    names
        .map(|name| (strsim::jaro_winkler(found, name), name))
        .filter(|(similarity, _)| *similarity >= SIMILARITY_MIN)
        .max_by(|(a, _), (b, _)| a.total_cmp(b))
        .map_or_else(otherwise, |(_, name)| format!("did you mean \"{name}\"?"))
}
