//! The options on the command line of a server's unit, which take precedence over its config.

use std::{fs, path::PathBuf};

use anyhow::Result;
use segue_hosts::{account::Account, systemd::Unit};
use segue_redis::releases::settings::portable_name;

use crate::files::{ConfigFiles, Word, path_of, vital};

#[derive(Clone, Default)]
pub struct UnitOptions {
    /// Each option's portable name, with its arguments.
    options: Vec<(String, Vec<Word>)>,
    /// Whether the command line has variables that couldn't be expanded, and that may add further options.
    pub is_incomplete: bool,
}

impl UnitOptions {
    /// Reads the options of a server's unit, if it has one, including those from variables.
    pub fn of(unit: Option<&Unit>) -> Result<Self> {
        let Some(unit) = unit else { return Ok(Self::default()) };
        let literal = Self::literal(unit)?;
        // Only root can have systemd expand them.
        if !literal.is_incomplete || Account::own().uid != 0 {
            return Ok(literal);
        }
        // A rollback has to go on regardless. The preflight reports what is incomplete.
        Ok(unit.own_command_line().map_or(literal, |words| Self::parse(&words)))
    }

    /// Reads the options that are spelled out in the unit. Arguments from variables are omitted.
    pub fn literal(unit: &Unit) -> Result<Self> {
        let mut words = unit.own_words()?;
        let is_incomplete = words.iter().any(|word| word.contains('$'));
        words.retain(|word| !word.starts_with('$'));
        Ok(Self { is_incomplete, ..Self::parse(&words) })
    }

    pub fn parse(words: &[impl AsRef<str>]) -> Self {
        let mut options: Vec<(String, Vec<Word>)> = Vec::new();
        for word in words.iter().map(AsRef::as_ref) {
            if let Some(option) = word.strip_prefix("--") {
                // The server reads this word like a config line, so it may include arguments.
                let mut parts = option.split_whitespace();
                let name = portable_name(parts.next().unwrap_or_default());
                options.push((name, parts.map(Word::from).collect()));
            } else if let Some((_, arguments)) = options.last_mut() {
                arguments.push(word.into());
            }
        }
        Self { options, is_incomplete: false }
    }

    pub fn iter(&self) -> impl Iterator<Item = &(String, Vec<Word>)> {
        self.options.iter()
    }

    pub fn has(&self, name: &str) -> bool {
        self.iter().any(|(given, _)| given == name)
    }

    /// Returns the arguments of the option's last occurrence, separated by spaces.
    pub fn value(&self, name: &str) -> Option<Word> {
        let (_, arguments) = self.options.iter().rfind(|(given, _)| given == name)?;
        Some(arguments.join(&b' '))
    }

    /// Returns the directory that these options or else the `config` would give the next start, if that is known and exists.
    pub fn data_dir(&self, config: &ConfigFiles) -> Option<PathBuf> {
        let given = self.value("dir").map(|dir| path_of(&dir).to_owned());
        let dir = given.or_else(|| vital::configured_dir(config)).filter(|dir| dir.is_absolute())?;
        fs::canonicalize(dir).ok()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn an_option_is_found_however_it_is_spelled() {
        let words =
            ["db", "db.conf", "--MaxMemory", "1", "--maxmemory 2", "--SlaveOf", "a", "1", "--save", ""];
        let options = UnitOptions::parse(&words);
        assert_eq!(options.value("maxmemory"), Some("2".into()));
        assert_eq!(options.value("replicaof"), Some("a 1".into()));
        assert_eq!(options.value("save"), Some(Word::new()));
        assert!(!options.has("db.conf"));
    }

    proptest! {
        #[test]
        fn the_last_option_counts_whatever_precedes_it(
            mut words in prop::collection::vec("(--)?.{0,8}", 0..6),
            value in "[^-].{0,8}",
        ) {
            words.extend(["--dbfilename".to_owned(), value.clone()]);
            prop_assert_eq!(UnitOptions::parse(&words).value("dbfilename"), Some(value.into_bytes()));
        }
    }
}
