//! Finds the keys that a command reads, changes, replaces and removes.
//!
//! Source: the key specifications in `COMMAND INFO` on the newest servers. `tests/matrix/documents.rs` checks the tables against
//! them.

use bytes::Bytes;

use super::{commands, find_word, is_word, options, word};
use crate::{
    modules,
    resp::{Command, integer},
};

/// How a command uses a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Use {
    /// The value is read but not modified.
    Read,
    /// The new value depends on the old one.
    Change,
    /// The new value doesn't depend on the old one.
    Replace,
    /// The key is removed, regardless of its value.
    Remove,
    /// The value moves to another key.
    Take,
}

/// A key argument of a command, and how the command uses it.
#[derive(Debug, PartialEq, Eq)]
pub struct KeyUse {
    pub usage: Use,
    pub key: Bytes,
    /// The argument that gives the key's database, if it isn't the selected one.
    pub db: Option<Bytes>,
}

/// Describes which arguments of a command are keys.
pub(super) enum Keys {
    At(usize),
    /// The keys run to the end of the command. Holds the argument index of the first key, and the distance from one key to the
    /// next.
    From(usize, usize),
    /// The keys follow an argument that gives their number. Holds the index of that argument, and the distance from one key to
    /// the next, which is 2 if keys alternate with values.
    Counted(usize, usize),
    /// The key is the argument that follows one of these keywords, such as `STORE`.
    Behind(&'static [&'static str]),
    /// The first half of the arguments after `STREAMS`.
    Streams,
}

use Keys::{At, Behind, Counted, From, Streams};
use Use::{Change, Replace};

/// The default key spec: the command modifies the key in its first argument. Also assumed for unlisted commands, such as those of
/// modules.
pub(super) const CHANGES_FIRST: &[(Use, Keys)] = &[(Change, At(1))];

/// Unlisted commands that take no key. Their first argument must not be reported as one, because it can be a password.
const WITHOUT_KEYS: [&[u8]; 4] = [b"ACL", b"AUTH", b"CONFIG", b"HELLO"];

/// Returns whether the first argument is the only key that a command with this name can have.
pub fn has_one_key(name: &[u8]) -> bool {
    matches!(uses_of(name), [(_, At(1))])
}

pub fn has_no_key(name: &[u8]) -> bool {
    uses_of(name).is_empty()
}

/// Returns whether the first argument of a command is a key.
pub fn begins_with_key(command: &Command) -> bool {
    let is_first = |place: &Keys| matches!(place, At(1) | From(1, _));
    uses_of(&word(command, 0)).iter().any(|(_, place)| is_first(place))
}

/// Returns the keys of a command, which must be under its original name. For an unlisted command, the first argument is assumed
/// to be the key.
pub fn of(command: &Command) -> Vec<KeyUse> {
    let name = word(command, 0);
    // The replica has no value of a widespread module that it lacks, and such a command changes no other value.
    if modules::is_widespread(&name) {
        return Vec::new();
    }
    let mut found = Vec::new();
    for (usage, place) in uses_of(&name) {
        let keys: Vec<&Bytes> = match *place {
            At(at) => command.get(at).into_iter().collect(),
            From(at, step) => command.iter().skip(at).step_by(step).collect(),
            Counted(at, step) => {
                let count = command.get(at).and_then(|count| usize::try_from(integer(count)?).ok());
                command.iter().skip(at + 1).step_by(step).take(count.unwrap_or(0)).collect()
            }
            // A member can be named like the word, so the last one counts.
            Behind(words) => {
                let is_one = |at: &usize| words.iter().any(|word| is_word(command, *at, word));
                let at = (2..command.len()).rev().find(is_one);
                at.and_then(|at| command.get(at + 1)).into_iter().collect()
            }
            Streams => {
                let behind = find_word(command, 4, "STREAMS").and_then(|at| command.get(at + 1..));
                behind.and_then(|behind| behind.get(..behind.len() / 2)).unwrap_or_default().iter().collect()
            }
        };
        let db = other_database(&name, command).filter(|_| *usage == Replace);
        found.extend(keys.into_iter().map(|key| KeyUse { usage: *usage, key: key.clone(), db: db.cloned() }));
    }
    found
}

fn uses_of(name: &[u8]) -> &'static [(Use, Keys)] {
    match commands::find(name) {
        Some(spec) => spec.keys,
        None if WITHOUT_KEYS.iter().any(|other| name.eq_ignore_ascii_case(other)) => &[],
        None => CHANGES_FIRST,
    }
}

fn other_database<'a>(name: &[u8], command: &'a Command) -> Option<&'a Bytes> {
    match name {
        b"MOVE" => command.get(2),
        b"COPY" => options::last_value(command, "DB"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::{Use::Read, *};

    #[track_caller]
    fn check(text: &str, expected: &[(Use, &str)]) {
        let command = text.split(' ').map(|word| Bytes::copy_from_slice(word.as_bytes())).collect();
        let found = of(&command);
        let found: Vec<_> =
            found.iter().map(|found| (found.usage, std::str::from_utf8(&found.key).unwrap())).collect();
        assert_eq!(found, expected, "{text}");
    }

    #[test]
    fn keys_stand_in_different_places() {
        check("rpush k a", &[(Change, "k")]);
        check("MSETEX 2 a 1 b 2 PXAT 9", &[(Replace, "a"), (Replace, "b")]);
        check("ZUNIONSTORE d 2 a b AGGREGATE COUNT", &[(Replace, "d"), (Read, "a"), (Read, "b")]);
        check("GEORADIUSBYMEMBER s STORE 1 km STORE d", &[(Read, "s"), (Replace, "d")]);
        check("XREADGROUP GROUP g c STREAMS a b 0 0", &[(Change, "a"), (Change, "b")]);
        check("EVAL x 1 k a", &[(Change, "k")]);
        check("EVAL x 99999999999999999999 k a", &[]);
        check("BITOP NEWER d a", &[(Replace, "d"), (Read, "a")]);
        check("JSON.SET k $ 1", &[]);
        check("OTHER.STORE d s", &[(Change, "d")]);
    }

    #[test]
    fn a_key_can_be_in_another_database() {
        let command: Command = ["COPY", "a", "b", "DB", "7"].map(Bytes::from).to_vec();
        let found = of(&command);
        assert_eq!(
            found.iter().map(|found| found.db.as_deref()).collect::<Vec<_>>(),
            [None, Some(&b"7"[..])]
        );
    }
}
