//! What a config loses when it is adapted to a release, and the one rule for whether that widens access.

use std::{
    fmt,
    path::{Path, PathBuf},
};

use crate::files::{Directive, Word};

/// The options that every release has, and that keep clients out. An unknown option may be a misspelling of one.
const GUARDS: [&str; 6] = ["aclfile", "bind", "protected-mode", "rename-command", "requirepass", "user"];
/// The number of typing errors up to which an unknown option is taken for one of those.
const TYPOS_MAX: usize = 2;
/// Parts of a name which suggest that an unknown option or a module controls access.
const GUARD_WORDS: [&str; 7] = ["acl", "auth", "ldap", "pass", "protect", "tls", "user"];
/// The starts of the ACL rules that limit a user's channels or databases, each with the rules that lift that limit again. Without
/// any other rule of a newer release, such as a selector, the user merely has fewer rights.
const LIMITS: [(&[&str], &[&str]); 2] =
    [(&["resetchannels", "&"], &["allchannels", "&*"]), (&["resetdbs", "db="], &["alldbs"])];

/// An option, a module or an ACL rule that was disabled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dropped {
    item: Item,
    file: PathBuf,
    line: usize,
    widens_access: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Item {
    Option(String),
    Module(PathBuf),
    AclRule { user: String, rule: String },
}

impl Dropped {
    /// Describes an option that the release tables list for other releases.
    pub(crate) fn known_option(line: &Directive<'_>, name: String) -> Self {
        let value = line.keyword(1);
        let widens_access = match &*name {
            "enable-debug-command" | "enable-module-command" | "enable-protected-configs" => value != "yes",
            "acl-pubsub-default" => value != "allchannels",
            "cluster-bus-port-protected-mode" => value != "no",
            "tls-expected-peer-name" => !value.is_empty(),
            name => name.starts_with("tls-auth") && !["", "no", "off"].contains(&&*value),
        };
        Self::at(line, Item::Option(name), widens_access)
    }

    /// Describes an option of which only its name is known.
    pub(crate) fn unknown_option(line: &Directive<'_>) -> Self {
        Self::at(line, Item::Option(line.name.clone()), suggests_guard(&line.name))
    }

    pub(crate) fn module(line: &Directive<'_>, file: &Path) -> Self {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        Self::at(line, Item::Module(file.to_owned()), suggests_guard(&name))
    }

    /// Describes the word at `index` of a `user` line.
    pub(crate) fn acl_rule(line: &Directive<'_>, index: usize) -> Self {
        let text = |word: &Word| String::from_utf8_lossy(word).into_owned();
        let rule = text(&line.words[index]);
        // The rules in a selector don't lift a limit of the user itself.
        let later = line.words[index..].iter().map(text).take_while(|later| !later.starts_with('('));
        let later: Vec<_> = later.collect();
        let widens_access = LIMITS.iter().any(|(limits, lifts)| {
            let is_lifted = later.iter().any(|later| lifts.contains(&&**later));
            limits.iter().any(|limit| rule.starts_with(limit)) && !is_lifted
        });
        Self::at(line, Item::AclRule { user: text(&line.words[1]), rule }, widens_access)
    }

    fn at(line: &Directive<'_>, item: Item, widens_access: bool) -> Self {
        Self { item, file: line.file.to_owned(), line: line.line, widens_access }
    }

    /// Returns whether the server may admit more without this.
    #[must_use]
    pub const fn widens_access(&self) -> bool {
        self.widens_access
    }

    #[must_use]
    pub fn module_file(&self) -> Option<&Path> {
        match &self.item {
            Item::Module(file) => Some(file),
            Item::Option(_) | Item::AclRule { .. } => None,
        }
    }

    pub(super) fn place(&self) -> String {
        format!("{}, line {}", self.file.display(), self.line)
    }

    /// Returns the entry of `ignore_settings` that accepts this, if there is one.
    pub(super) fn exemption(&self) -> Option<String> {
        match &self.item {
            Item::Option(name) => Some(name.clone()),
            Item::AclRule { user, .. } => Some(format!("user {user}")),
            Item::Module(_) => None,
        }
    }
}

impl fmt::Display for Dropped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.item {
            Item::Option(name) => f.write_str(name),
            Item::Module(file) => write!(f, "the module {}", file.display()),
            Item::AclRule { user, rule } => write!(f, "{rule} of user {user}"),
        }
    }
}

fn suggests_guard(name: &str) -> bool {
    let resembles =
        |guard: &&str| name.contains(guard) || strsim::damerau_levenshtein(name, guard) <= TYPOS_MAX;
    GUARD_WORDS.iter().any(|word| name.contains(word)) || GUARDS.iter().any(resembles)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelled_guard_is_not_taken_for_an_option_of_another_release() {
        for name in
            ["requirepas", "bnid", "protectd-mode", "\u{feff}bind", "libvalkey_ldap.so", "renme-command"]
        {
            assert!(suggests_guard(name), "{name}");
        }
        for name in ["search-timeout", "lookahead", "rejson.so", "hash-max-foo", "io-uring"] {
            assert!(!suggests_guard(name), "{name}");
        }
    }
}
