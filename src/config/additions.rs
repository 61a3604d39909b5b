//! Settings whose keys are newer than [`Config`].
//!
//! Callers of the library build `Config` and its parts with struct literals, so those types can't gain a field. A new key is read
//! beside the other keys of its table, and its value goes into [`Additions`].

use std::path::Path;

use super::{Config, ConfigError, KnownProtocol, check, problem::Problems, raw, text_of};

/// Everything that a config file sets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    pub config: Config,
    pub additions: Additions,
}

/// The default is what a file without these keys means.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Additions {
    /// `[admin] hide_keys`: clients need proof of identity to see the names of keys.
    pub hide_keys: bool,
}

impl Settings {
    /// Reads and checks a file, as [`Config::load`] does.
    ///
    /// # Errors
    /// Returns every error in the file, with its line.
    pub fn load(file: &Path, protocols: &[KnownProtocol<'_>]) -> Result<Self, ConfigError> {
        Self::parse(file, &text_of(file)?, protocols)
    }

    /// Checks the text of a file, as [`Config::parse`] does.
    ///
    /// # Errors
    /// Returns every error in the text, with its line.
    pub fn parse(file: &Path, text: &str, protocols: &[KnownProtocol<'_>]) -> Result<Self, ConfigError> {
        let mut problems = Problems::default();
        let Some(raw) = raw::read(text, &mut problems) else { return Err(problems.into_error(file)) };
        let additions = Additions::of(&raw);
        match check::check(raw, file, protocols, &mut problems) {
            Some(config) if problems.is_empty() => Ok(Self { config, additions }),
            _ => Err(problems.into_error(file)),
        }
    }
}

impl Additions {
    /// Returns the additions in a file, for a caller that has only its [`Config`]. One that was built in code may have no file.
    #[must_use]
    pub fn in_file(file: &Path) -> Self {
        let raw = text_of(file).ok().and_then(|text| raw::read(&text, &mut Problems::default()));
        raw.as_ref().map(Self::of).unwrap_or_default()
    }

    fn of(raw: &raw::RawConfig) -> Self {
        Self { hide_keys: raw.admin.hide_keys.as_ref().is_some_and(|flag| flag.value) }
    }
}
