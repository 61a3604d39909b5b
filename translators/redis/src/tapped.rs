//! Decides which parts of a command an operator who is tapping a link may see.
//!
//! Any argument that the tables don't identify as a name, key or option is treated as a value.

use segue_core::tap::{Excerpt, TappedWord};

use crate::{
    resp::Command,
    rules::{commands, key_uses, names::Names, options},
};

/// Commands whose first argument is a subcommand or a database number, and so is safe to show.
const WITH_PLAIN_ARGUMENT: &[&str] = &["ACL", "CONFIG", "FUNCTION", "SCRIPT", "SELECT", "XGROUP"];
/// Substrings that identify config options whose values are passwords.
const SECRET_SETTINGS: [&str; 2] = ["PASS", "AUTH"];
/// Keywords that are followed by a password, optionally preceded by a username.
const LOGINS: [&str; 2] = ["AUTH", "AUTH2"];

/// Returns the arguments of a command, each classified as plain, a value or a secret.
pub fn words(command: &Command, names: &Names) -> Vec<TappedWord> {
    let Some(name) = command.first() else { return Vec::new() };
    let original = names.original(name).to_ascii_uppercase();
    let mut by_original = command.clone();
    by_original.splice(..1, [original.clone().into()]);
    let is_plain = plain_words(&original, &by_original);
    let is_secret = secret_words(&original, &by_original);
    let mut words: Vec<_> = command
        .iter()
        .zip(is_plain.into_iter().zip(is_secret))
        .take(TappedWord::COUNT_MAX)
        .map(|(word, (is_plain, is_secret))| match (is_secret, is_plain) {
            (true, _) => TappedWord::Secret,
            (false, true) => TappedWord::Plain(Excerpt::new(word)),
            (false, false) => TappedWord::Value(Excerpt::new(word)),
        })
        .collect();
    if command.len() > words.len() {
        words.push(TappedWord::Omitted(command.len() - words.len()));
    }
    words
}

/// Returns a flag for each argument, set if it is a command name, key or option.
fn plain_words(name: &[u8], command: &Command) -> Vec<bool> {
    let mut is_plain = vec![false; command.len()];
    let mut set = |at: usize| is_plain.get_mut(at).into_iter().for_each(|is_plain| *is_plain = true);
    set(0);
    if WITH_PLAIN_ARGUMENT.iter().any(|known| known.as_bytes() == name) {
        set(1);
    }
    for options in options::of(command) {
        if options.end_word().is_some() {
            options.end(command).into_iter().for_each(&mut set);
        }
        for option in options.words {
            if let Some(place) = options.find(command, option.text) {
                (place.at..).take(option.text.split(' ').count()).for_each(&mut set);
            }
        }
    }
    // In a command that the tables lack, the first argument may be anything.
    if commands::find(name).is_some() {
        let keys = key_uses::of(command);
        // A key is a part of the same buffer, so its place tells it from a value with the same text.
        let is_key = |word: &[u8]| keys.iter().any(|used| std::ptr::eq::<[u8]>(&*used.key, word));
        command.iter().enumerate().filter(|(_, word)| is_key(word)).for_each(|(at, _)| set(at));
    }
    is_plain
}

/// Returns a flag for each argument, set if it could be a password.
fn secret_words(name: &[u8], command: &Command) -> Vec<bool> {
    let word = |at: usize| command.get(at).map(|word| word.to_ascii_uppercase()).unwrap_or_default();
    let is_secret = |at: usize| match name {
        b"AUTH" => at > 0,
        // Behind the name of the user are its rules, and the passwords among them.
        b"ACL" => at > 2,
        b"CONFIG" | b"SENTINEL" => {
            let setting = String::from_utf8_lossy(&word(at.saturating_sub(1))).into_owned();
            at > 2 && SECRET_SETTINGS.iter().any(|part| setting.contains(part))
        }
        b"HELLO" | b"MIGRATE" => {
            (1..=2).any(|back| at > back && LOGINS.iter().any(|login| word(at - back) == login.as_bytes()))
        }
        _ => false,
    };
    (0..command.len()).map(is_secret).collect()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn shown(text: &str, shows_values: bool) -> String {
        // One buffer, as on a link.
        let buffer = Bytes::copy_from_slice(text.as_bytes());
        let command = text.split(' ').map(|word| buffer.slice_ref(word_in(&buffer, text, word))).collect();
        let words = words(&command, &Names::default());
        words.iter().map(|word| word.text(shows_values)).collect::<Vec<_>>().join(" ")
    }

    fn word_in<'a>(buffer: &'a Bytes, text: &str, word: &str) -> &'a [u8] {
        let at = word.as_ptr() as usize - text.as_ptr() as usize;
        &buffer[at..at + word.len()]
    }

    #[test]
    fn names_keys_and_options_are_shown_and_values_are_not() {
        for (command, expected) in [
            ("SET k k PXAT 4102444800000", "SET k <1 byte> PXAT <13 bytes>"),
            ("set k PXAT", "set k <4 bytes>"),
            ("MSET a 1 b 22", "MSET a <1 byte> b <2 bytes>"),
            ("XGROUP CREATE s g $ MKSTREAM", "XGROUP CREATE s <1 byte> <1 byte> MKSTREAM"),
            ("HPEXPIREAT h 9 NX FIELDS 1 NX", "HPEXPIREAT h <1 byte> NX FIELDS <1 byte> <2 bytes>"),
            ("SELECT 3", "SELECT 3"),
            ("EVAL script 1 k value", "EVAL <6 bytes> <1 byte> k <5 bytes>"),
            ("no.such value", "no.such <5 bytes>"),
        ] {
            assert_eq!(shown(command, false), expected);
            assert_eq!(shown(command, true), command);
        }
    }

    #[test]
    fn secrets_are_hidden_even_if_values_are_shown() {
        for command in [
            "AUTH pw",
            "auth ana pw",
            "ACL SETUSER ana on >pw ~*",
            "CONFIG SET requirepass pw",
            "CONFIG SET save x masterauth pw",
            "CONFIG SET tls-key-file-pass pw",
            "SENTINEL SET m auth-pass pw",
            "HELLO 3 AUTH ana pw",
            "MIGRATE h 1 k 0 9 AUTH pw",
            "MIGRATE h 1 k 0 9 AUTH2 ana pw KEYS a",
        ] {
            for shows_values in [false, true] {
                let shown = shown(command, shows_values);
                assert!(!shown.contains("pw") && shown.contains("<secret>"), "{shown}");
            }
        }
        assert_eq!(shown("CONFIG SET maxmemory 5", true), "CONFIG SET maxmemory 5");
    }

    #[test]
    fn a_long_command_is_shortened() {
        let command = format!("DEL{}", " k".repeat(100));
        assert!(shown(&command, false).ends_with("k k <69 more>"), "{}", shown(&command, false));
    }
}
