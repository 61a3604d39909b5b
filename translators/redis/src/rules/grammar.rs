//! Checks that a listed command has a known form: a known number of arguments, and only listed options that don't interfere.
//!
//! The check precedes the rules, because a rule would drop or misread an argument that it doesn't know. Whether the replica
//! supports a listed option is decided afterwards.

use super::{Spec, options::Options};
use crate::resp::{self, Arguments};

/// Maximum size of a command whose options are checked in the input buffer, without collecting it.
const IN_PLACE_BYTES_MAX: usize = 16 << 10;
/// Maximum length of an argument that a message may quote as an option.
const OPTION_BYTES_MAX: usize = 32;

/// How a command differs from all of its known forms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deviation {
    /// The argument at this index stands where an option would, but isn't one.
    Option(usize),
    /// The option at this index repeats or contradicts an earlier one.
    Combination(usize),
    /// Arguments are missing or left over.
    Arguments,
}

/// The result of checking a command in the input buffer.
pub enum InPlace {
    /// The command has a known form, and takes this many bytes.
    Known {
        bytes: usize,
    },
    /// The command has an unknown form, or is malformed.
    Unknown,
    Incomplete,
    TooLarge,
}

/// The grammar that a command must have on one link.
#[derive(Clone, Copy)]
pub struct Grammar {
    spec: &'static Spec,
    /// Commands with fewer arguments than this have no room for an option.
    options_from: u64,
}

impl Grammar {
    pub fn of(spec: &'static Spec) -> Self {
        // Options that precede required arguments make a command longer than its shortest form.
        let room = |options: &Options| {
            if options.end_is_number() { spec.arity.min + 1 } else { options.arguments_min() }
        };
        Self { spec, options_from: spec.options.iter().map(room).min().unwrap_or(u64::MAX) }
    }

    /// Returns whether a known form has this number of arguments.
    pub const fn allows(self, argc: u64) -> bool {
        self.spec.arity.allows(argc)
    }

    /// Returns whether every command with this number of arguments has a known form.
    pub const fn covers(self, argc: u64) -> bool {
        argc < self.options_from && self.allows(argc)
    }

    pub fn check(self, command: &[impl AsRef<[u8]>]) -> Result<(), Deviation> {
        let argc = command.len() as u64;
        if argc >= self.options_from {
            self.spec.options.iter().try_for_each(|options| options.check(command))?;
        }
        if self.allows(argc) { Ok(()) } else { Err(Deviation::Arguments) }
    }

    /// Checks the command at the front of `input`. The result doesn't depend on how the input was cut, unless it is `Incomplete`.
    pub fn check_in_place(self, input: &[u8], held_bytes_max: usize) -> InPlace {
        let bytes_max = IN_PLACE_BYTES_MAX.min(held_bytes_max);
        let start = input.get(..bytes_max).unwrap_or(input);
        match resp::arguments(start) {
            Arguments::Whole { command, bytes } if self.check(&command).is_ok() => InPlace::Known { bytes },
            Arguments::Whole { .. } | Arguments::Malformed => InPlace::Unknown,
            Arguments::Incomplete if start.len() < bytes_max => InPlace::Incomplete,
            Arguments::Incomplete => InPlace::TooLarge,
        }
    }
}

impl Deviation {
    /// Completes the sentence "the command X …". It quotes an argument only if that looks like a keyword, because no log may contain a
    /// value or a script.
    pub fn describe(self, command: &[impl AsRef<[u8]>]) -> String {
        let keyword = |at: usize| command.get(at).map(AsRef::as_ref).filter(|word| is_keyword(word));
        let option = match self {
            Self::Option(at) => keyword(at).zip(Some("the replica does not know")),
            Self::Combination(at) => keyword(at).zip(Some("repeats or contradicts an earlier one")),
            Self::Arguments => None,
        };
        match option {
            Some((word, problem)) => format!("has the option {}, which {problem}", word.escape_ascii()),
            None => format!(
                "has a form with {} arguments that Segue does not know",
                command.len().saturating_sub(1)
            ),
        }
    }
}

fn is_keyword(word: &[u8]) -> bool {
    let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_".contains(byte);
    word.len() <= OPTION_BYTES_MAX
        && word.first().is_some_and(u8::is_ascii_alphabetic)
        && word.iter().all(is_allowed)
}
