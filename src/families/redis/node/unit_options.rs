//! The options on the command line of a server's unit, which take precedence over its config.

use std::{fs, path::PathBuf};

use anyhow::Result;
use segue_hosts::{account::Account, systemd::Unit};
use segue_redis::releases::settings::portable_name;

use crate::files::{ConfigFiles, Word, path_of, split, vital};

#[derive(Default)]
pub struct UnitOptions {
    /// Each option's portable name, with its arguments.
    options: Vec<(String, Vec<Word>)>,
    pub variables: Variables,
}

/// What the variables on a command line add to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Variables {
    /// At most plain values for options that are spelled out.
    #[default]
    Values,
    OptionsOrPaths,
    /// They couldn't be expanded, so options and arguments may be missing.
    Unknown,
}

impl Variables {
    fn between(literal: &[String], expanded: &[String]) -> Self {
        let is_option_or_path = |word: &&String| word.starts_with("--") || word.starts_with('/');
        let count = |words: &[String]| words.iter().filter(is_option_or_path).count();
        if count(expanded) > count(literal) { Self::OptionsOrPaths } else { Self::Values }
    }
}

impl UnitOptions {
    /// Reads the options of a server's unit, if it has one, including those from variables.
    pub fn of(unit: Option<&Unit>) -> Result<Self> {
        let Some(unit) = unit else { return Ok(Self::default()) };
        let mut words = unit.own_words()?;
        if words.iter().all(|word| !word.contains('$')) {
            return Ok(Self::parse(&words));
        }
        // Only root can have systemd expand them. A rollback has to go on if that fails, which the preflight reports.
        if Account::own().uid == 0
            && let Ok(expanded) = unit.own_command_line()
        {
            return Ok(Self { variables: Variables::between(&words, &expanded), ..Self::parse(&expanded) });
        }
        words.retain(|word| !word.starts_with('$'));
        Ok(Self { variables: Variables::Unknown, ..Self::parse(&words) })
    }

    pub fn parse(words: &[impl AsRef<str>]) -> Self {
        let mut options: Vec<(String, Vec<Word>)> = Vec::new();
        for word in words.iter().map(AsRef::as_ref) {
            if let Some(option) = word.strip_prefix("--") {
                // The server reads this word like a config line, so it may include arguments.
                let mut parts = split(option.as_bytes()).unwrap_or_default().into_iter();
                let name = portable_name(&String::from_utf8_lossy(&parts.next().unwrap_or_default()));
                options.push((name, parts.collect()));
            } else if let Some((_, arguments)) = options.last_mut() {
                arguments.push(word.into());
            }
        }
        Self { options, ..Self::default() }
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

    #[test]
    fn variables_that_add_an_option_or_a_path_are_told_from_those_with_values() {
        for (literal, expanded, expected) in [
            (
                "/bin/db /db.conf --maxmemory ${LIMIT} $EMPTY",
                "/bin/db /db.conf --maxmemory 1gb",
                Variables::Values,
            ),
            ("/bin/db /db.conf $OPTIONS", "/bin/db /db.conf --port 1", Variables::OptionsOrPaths),
            ("/bin/db /db.conf --dir ${DATA}/a", "/bin/db /db.conf --dir /data/a", Variables::OptionsOrPaths),
        ] {
            let words = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
            assert_eq!(Variables::between(&words(literal), &words(expanded)), expected, "{expanded}");
        }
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
