//! Translates writes between RedisJSON and valkey-json. A command passes only in forms that leave the same document in both.
//!
//! `tests/golden/json-writes.txt` has the comparison on real servers. The modules disagree on filters, wildcards and most negative
//! indexes, so a path must address one value by plain names and indexes.

use bytes::Bytes;
use segue_core::Capabilities;
use serde::de::IgnoredAny;

use super::{json_numbers::any_rounded, version};
use crate::resp::{Command, integer};

pub const PREFIX: &[u8] = b"JSON.";
/// The type and encoding that both modules read. It stores a document as one JSON text.
pub(crate) const SHARED_ENCODING: (&str, u64) = ("ReJSON-RL", 3);
/// The RedisJSON of the comparison. Later versions delete a key when the last member of its root is deleted.
const COMPARED: u64 = version(2, 8, 3);
/// Both modules take an index beyond the end of an array for its last element.
const BEYOND_THE_END: &[u8] = b"2147483647";
/// The largest increment that passes. The modules differ once a sum overflows 64 bits.
const INCREMENT_MAX: f64 = 1e15;
/// The one write whose result depends on more than a translator can see.
pub const INCREMENT: &str = "JSON.NUMINCRBY";
pub const CAVEAT: &str = "if JSON.NUMINCRBY takes an integer beyond ±2^63, RedisJSON and valkey-json store different results, which \
                          Segue can't detect";
/// The first RedisJSON that can create the missing parents of a path, which comes with Redis 8.12.
const CREATES_PARENTS: u64 = version(8, 11, 80);
pub(crate) const PARENTS_CAVEAT: &str = "with json-auto-create-deep-paths, a JSON write can create the parents of its path, and an older \
                                         JSON module then skips it, which Segue can't detect; keep that setting off";

/// Returns whether only the sender's RedisJSON can be configured to create the parents of a path.
pub(crate) fn differ_in_parents(sender: &Capabilities, receiver: &Capabilities) -> bool {
    let creates = |server: &Capabilities| {
        let redis_json = server.modules()?.iter().find(|module| module.name == "ReJSON")?;
        Some(redis_json.version >= CREATES_PARENTS)
    };
    creates(sender) == Some(true) && creates(receiver) == Some(false)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dialects {
    is_to_valkey: bool,
    /// Whether both modules keep a document that has become empty.
    keep_empty: bool,
}

impl Dialects {
    pub fn new(is_to_valkey: bool, redis_json_version: Option<u64>) -> Self {
        Self { is_to_valkey, keep_empty: redis_json_version.is_some_and(|own| own <= COMPARED) }
    }

    /// Returns the command that has the same effect in the other module, if one is known.
    pub fn translate(self, command: &Command) -> Option<Command> {
        let [name, _key, arguments @ ..] = &**command else { return None };
        let name = name.to_ascii_uppercase();
        let is_plain = |path: &Bytes| depth(path).is_some();
        let is_offset = |index: &Bytes| integer(index).is_some_and(|index| index >= 0);
        let is_same = match (name.strip_prefix(PREFIX)?, arguments) {
            (b"DEL" | b"FORGET" | b"ARRPOP", []) => true,
            (b"DEL" | b"FORGET", [path]) => depth(path)? != 1 || self.keep_empty,
            (b"SET" | b"MSET", [path, value]) => is_plain(path) && is_json(value),
            (b"SET", [path, value, condition]) => {
                is_plain(path) && is_json(value) && matches!(&*condition.to_ascii_uppercase(), b"NX" | b"XX")
            }
            // If one of several paths doesn't exist, only RedisJSON sets the others.
            (b"MSET", _) => arguments
                .chunks(3)
                .all(|write| matches!(write, [path, value, ..] if depth(path) == Some(0) && is_json(value))),
            (b"TOGGLE" | b"ARRPOP", [path]) => is_plain(path),
            (b"ARRPOP", [path, index]) => is_plain(path) && integer(index).is_some(),
            // Only valkey-json clears strings and booleans, and RedisJSON doesn't replicate a command that has no effect.
            (b"CLEAR", [] | [_]) => self.is_to_valkey && arguments.iter().all(is_plain),
            (b"STRAPPEND", [path @ .., text]) => {
                path.iter().all(is_plain) && is_json(text) && !has_null(text)
            }
            (b"NUMINCRBY", [path, number]) => {
                is_plain(path) && serde_json::from_slice::<f64>(number).ok()?.abs() <= INCREMENT_MAX
            }
            (b"ARRAPPEND", [path, values @ ..]) => is_plain(path) && values.iter().all(is_json),
            (b"ARRINSERT", [path, index, values @ ..]) => {
                is_plain(path) && (self.is_to_valkey || is_offset(index)) && values.iter().all(is_json)
            }
            (b"ARRTRIM", [path, start, stop]) if is_plain(path) && is_offset(start) => {
                if self.is_to_valkey && integer(stop) == Some(-1) {
                    let mut exact = command.clone();
                    *exact.last_mut()? = Bytes::from_static(BEYOND_THE_END);
                    return Some(exact);
                }
                is_offset(stop)
            }
            _ => false,
        };
        is_same.then(|| command.clone())
    }
}

/// Returns whether both modules store the same value. Each tolerates other mistakes: RedisJSON trailing text, and valkey-json invalid
/// UTF-8.
fn is_json(value: &Bytes) -> bool {
    str::from_utf8(value).is_ok_and(|text| serde_json::from_str::<IgnoredAny>(text).is_ok())
        && !any_rounded(value)
}

/// valkey-json appends a string only up to its first null character.
fn has_null(text: &[u8]) -> bool {
    const ESCAPED: &[u8] = br"\u0000";
    text.windows(ESCAPED.len()).any(|window| window == ESCAPED)
}

/// Returns the number of steps in a path, or `None` unless both modules read each of them in the same way.
fn depth(path: &[u8]) -> Option<usize> {
    let path = str::from_utf8(path).ok()?;
    let (mut rest, mut steps) = match path.strip_prefix('$') {
        Some(rest) => (rest, 0),
        None if path == "." => ("", 0),
        None if path.starts_with('.') => (path, 0),
        None => (after_name(path)?, 1),
    };
    while !rest.is_empty() {
        rest = match rest.strip_prefix('.') {
            Some(name) => after_name(name)?,
            None => after_brackets(rest)?,
        };
        steps += 1;
    }
    Some(steps)
}

fn after_name(path: &str) -> Option<&str> {
    let rest = path.strip_prefix(|c: char| c.is_ascii_alphanumeric() || c == '_')?;
    Some(rest.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || "_-:".contains(c)))
}

fn after_brackets(path: &str) -> Option<&str> {
    let (inside, rest) = path.strip_prefix('[')?.split_once(']')?;
    let quoted = ['"', '\''].into_iter().find_map(|quote| inside.strip_prefix(quote)?.strip_suffix(quote));
    let is_plain = match quoted {
        Some(name) => !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || "_-:.@".contains(c)),
        None => inside.parse::<i32>().is_ok_and(|index| index >= -1 && index.to_string() == inside),
    };
    is_plain.then_some(rest)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn command(write: &str, path: &str) -> Command {
        let (name, arguments) = write.split_once(' ').unwrap();
        let arguments = arguments.split(' ').map(|word| if word == "PATH" { path } else { word });
        [&*format!("JSON.{name}"), "key"]
            .into_iter()
            .chain(arguments)
            .map(|word| word.to_owned().into())
            .collect()
    }

    #[test]
    fn no_write_passes_that_left_different_documents_on_real_servers() {
        let table = include_str!("../../tests/golden/json-writes.txt");
        let [_legend, writes, paths] = table.split("\n\n").collect::<Vec<_>>()[..] else {
            panic!("three parts")
        };
        let mut passed = 0;
        for (results, path) in paths.lines().map(|line| line.split_once(' ').unwrap()) {
            for (write, result) in writes.lines().zip(results.chars()) {
                let command = command(write, path);
                for (is_to_valkey, differing) in [(true, "rX"), (false, "vX")] {
                    let passes = Dialects::new(is_to_valkey, Some(COMPARED)).translate(&command)
                        == Some(command.clone());
                    assert!(!(passes && differing.contains(result)), "{command:?} is {result}");
                    passed += usize::from(passes && result == '=');
                }
            }
        }
        assert!(passed > 1000, "only {passed} writes pass");
    }

    #[test]
    fn a_number_that_only_valkey_keeps_does_not_pass() {
        let passes = |write| Dialects::new(false, None).translate(&command(write, "$.a")).is_some();
        assert!(passes("SET PATH [18446744073709551615]") && !passes("SET PATH [18446744073709551617]"));
    }

    #[test]
    fn only_an_older_receiver_differs_in_creating_parents() {
        let with = |version| crate::capabilities::told(None, Some(&[("ReJSON", version)]));
        let (older, newer) = (with(version(8, 10, 0)), with(version(8, 12, 0)));
        assert!(differ_in_parents(&newer, &older));
        assert!(!differ_in_parents(&newer, &newer) && !differ_in_parents(&older, &newer));
    }

    #[test]
    fn a_trim_to_the_last_element_is_made_exact() {
        let translated = Dialects::new(true, None).translate(&command("ARRTRIM PATH 1 -1", "$.a"));
        assert_eq!(translated, Some(command("ARRTRIM PATH 1 2147483647", "$.a")));
    }

    #[test]
    fn a_deletion_that_may_empty_the_root_passes_only_if_both_modules_keep_the_key() {
        let passes = |version, path| {
            Dialects::new(true, Some(version)).translate(&command("DEL PATH", path)).is_some()
        };
        assert!(passes(COMPARED, "$.a") && !passes(COMPARED + 1, "$.a"));
        assert!(passes(COMPARED + 1, "$.a.b") && passes(COMPARED + 1, "$"));
    }

    proptest! {
        #[test]
        fn a_path_is_plain_only_if_each_step_is(
            steps in prop::collection::vec(r#"\.[a-z]{1,5}|\[[0-9]\]|\["[a-z.]{1,5}"\]"#, 0..5),
            other in r"\.\*|\.\.a|\[-2\]|\[0:1\]|\[\?\(@\.a\)\]",
            rest in "\\PC{0,9}",
        ) {
            let path = format!("${}", steps.concat());
            prop_assert_eq!(depth(path.as_bytes()), Some(steps.len()));
            prop_assert_eq!(depth([path, other, rest].concat().as_bytes()), None);
        }
    }
}
