//! Settings that were added after [`Config`] became public API.
//!
//! Library users build `Config` and its parts with struct literals, so adding a field would break them. A new key is parsed along
//! with the other keys of its table, but its value is stored in [`Additions`].

use std::path::Path;

use segue_api::standby::StandbyChoice;

use super::{Config, ConfigError, KnownProtocol, check, problem::Problems, raw, text_of};

/// All settings from a config file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    pub config: Config,
    pub additions: Additions,
}

/// Settings that can't be added to [`Config`] without breaking its API. The default corresponds to a file that sets none of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Additions {
    /// `[admin] hide_keys`: clients must authenticate to see key names.
    pub hide_keys: bool,
    /// `[upgrade] save_roles`.
    pub save_roles: SaveRoles,
    /// `[upgrade] standby`.
    pub standby: StandbyChoice,
}

/// How a server's new role gets into its config files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SaveRoles {
    /// Segue edits the files. Where it can't, the server runs `CONFIG REWRITE` if that is known to be safe.
    #[default]
    Auto,
    /// Like [`Self::Auto`], but a hand-over runs that command without checking that it is safe.
    Rewrite,
    /// No file is changed for a role.
    Off,
}

impl Settings {
    /// Reads and validates a config file, like [`Config::load`].
    ///
    /// # Errors
    /// Returns every error in the file, with its line number.
    pub fn load(file: &Path, protocols: &[KnownProtocol<'_>]) -> Result<Self, ConfigError> {
        Self::parse(file, &text_of(file)?, protocols)
    }

    /// Parses and validates the text of a config file, like [`Config::parse`].
    ///
    /// # Errors
    /// Returns every error in the text, with its line number.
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
    /// Reads only the settings that [`Config`] has no fields for, for callers that have just a `Config`. Returns the defaults if
    /// the file can't be read, since a `Config` built in code may not have one.
    #[must_use]
    pub fn in_file(file: &Path) -> Self {
        let raw = text_of(file).ok().and_then(|text| raw::read(&text, &mut Problems::default()));
        raw.as_ref().map(Self::of).unwrap_or_default()
    }

    fn of(raw: &raw::RawConfig) -> Self {
        Self {
            hide_keys: raw.admin.hide_keys.as_ref().is_some_and(|flag| flag.value),
            save_roles: raw.upgrade.as_ref().map(|upgrade| upgrade.save_roles).unwrap_or_default(),
            standby: raw.upgrade.as_ref().map(|upgrade| upgrade.standby.clone()).unwrap_or_default(),
        }
    }
}
