//! A fast path that skips commands of a kind already known to pass through unchanged.
//!
//! An AOF repeats a few kinds of command millions of times, and looking each one up in the rules would take longer than parsing
//! it.

use std::mem::discriminant;

use crate::{
    resp::{self, Command, Head},
    rules::{Grammar, InPlace, Passage},
};

/// Maximum number of command kinds cached. Any others are looked up in the rules every time.
const KINDS_MAX: usize = 32;

#[derive(Default)]
pub struct Familiar {
    kinds: Vec<Kind>,
}

struct Kind {
    /// The command name, exactly as spelled in the AOF.
    name: Vec<u8>,
    /// The argument counts that have passed, as a set of bits. Commands with more arguments than it has bits are never cached.
    counts: u64,
    form: Form,
}

#[derive(Clone, Copy)]
pub enum Form {
    /// The command passes through unchanged whatever its arguments are, if their number has been seen before.
    Any,
    /// `SET key value PXAT ms`, which a server logs for every `SET` with a TTL.
    TimedSet,
    /// The command passes through unchanged if it has this grammar.
    Checked(Grammar),
    Multi,
    Exec,
}

/// A run of consecutive commands at the start of the input that are known to pass through unchanged.
#[derive(Default)]
pub struct Run {
    pub bytes: usize,
    /// End offset of the last command that leaves no transaction open.
    pub last_stop: Option<usize>,
    pub in_transaction: bool,
}

pub const TIMED_SET_ARGC: u64 = 5;
const TIMED_SET_OPTION_AT: usize = 3;
const TIMED_SET_OPTION: &[u8] = b"PXAT";

pub fn is_timed_set(command: &Command) -> bool {
    let has_word = |at: usize, word: &[u8]| command.get(at).is_some_and(|own| own == word);
    command.len() as u64 == TIMED_SET_ARGC
        && has_word(0, b"SET")
        && has_word(TIMED_SET_OPTION_AT, TIMED_SET_OPTION)
}

/// Returns the bit of [`Kind::counts`] for a number of arguments, or 0 if there is none.
const fn count_bit(argc: u64) -> u64 {
    if argc < u64::BITS as u64 { 1 << argc } else { 0 }
}

impl Familiar {
    pub fn learn(&mut self, name: &[u8], argc: u64, form: Form) {
        let is_same = |kind: &&mut Kind| discriminant(&kind.form) == discriminant(&form) && kind.name == name;
        if let Some(kind) = self.kinds.iter_mut().find(is_same) {
            kind.counts |= count_bit(argc);
        } else if self.kinds.len() < KINDS_MAX {
            self.kinds.push(Kind { name: name.to_owned(), counts: count_bit(argc), form });
        }
    }

    /// Caches the kind of the command at the front of `input`, if its passage says something about others of that kind.
    pub fn learn_passed(&mut self, name: &[u8], argc: u64, input: &[u8], passage: Passage) {
        let is_timed_set = || {
            name == b"SET"
                && argc == TIMED_SET_ARGC
                && resp::argument(input, TIMED_SET_OPTION_AT)
                    .is_ok_and(|option| option == Some(TIMED_SET_OPTION))
        };
        match passage {
            Passage::ByCount => self.learn(name, argc, Form::Any),
            Passage::Checked { .. } if is_timed_set() => self.learn(name, argc, Form::TimedSet),
            Passage::Checked { grammar, .. } => self.learn(name, argc, Form::Checked(grammar)),
            Passage::Single | Passage::Collect => {}
        }
    }

    /// Scans `input` up to the first command that is not cached, incomplete, malformed, or longer than `command_bytes_max`.
    pub fn run(&self, input: &[u8], in_transaction: bool, command_bytes_max: usize) -> Run {
        let mut run = Run { in_transaction, ..Run::default() };
        while let Some((bytes, form)) = input.get(run.bytes..).and_then(|rest| self.first(rest))
            && bytes <= command_bytes_max
        {
            run.bytes += bytes;
            match form {
                Form::Multi => run.in_transaction = true,
                Form::Exec => run.in_transaction = false,
                Form::Any | Form::TimedSet | Form::Checked(_) => {}
            }
            if !run.in_transaction {
                run.last_stop = Some(run.bytes);
            }
        }
        run
    }

    /// Returns the length and form of the first command in `input`, if it matches a cached kind.
    fn first(&self, input: &[u8]) -> Option<(usize, Form)> {
        let Ok(Head::Command { argc, name, end }) = resp::head(input) else { return None };
        // Names are too short for a call of `memcmp` to pay off.
        let has_name = |kind: &&Kind| kind.name.len() == name.len() && kind.name.iter().eq(name);
        let mut kinds = self.kinds.iter().filter(has_name).filter(|kind| kind.counts & count_bit(argc) != 0);
        kinds.find_map(|kind| Some((kind.form.length_of(input, argc, end)?, kind.form)))
    }
}

impl Form {
    /// Returns the length of the first command in `input`, if it is complete and has this form. Its name ends at `name_end`.
    fn length_of(self, input: &[u8], argc: u64, name_end: usize) -> Option<usize> {
        if let Self::Checked(grammar) = self {
            let InPlace::Known { bytes } = grammar.check_in_place(input, usize::MAX) else { return None };
            return Some(bytes);
        }
        let mut rest = input.get(name_end..)?;
        let mut has_timed_option = false;
        for at in 1..argc {
            let argument;
            (argument, rest) = resp::split_argument(rest)?;
            has_timed_option |= at == TIMED_SET_OPTION_AT as u64 && argument == TIMED_SET_OPTION;
        }
        (has_timed_option || !matches!(self, Self::TimedSet)).then_some(input.len() - rest.len())
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;

    use super::*;

    fn log(commands: &[&str]) -> BytesMut {
        let mut log = BytesMut::new();
        commands.iter().for_each(|text| resp::write(&mut log, &text.split(' ').collect::<Vec<_>>()));
        log
    }

    #[test]
    fn a_run_ends_at_the_first_unfamiliar_command() {
        let mut familiar = Familiar::default();
        familiar.learn(b"SET", 3, Form::Any);
        familiar.learn(b"SET", 5, Form::TimedSet);
        familiar.learn(b"MULTI", 1, Form::Multi);
        let known = ["SET k v", "SET k v PXAT 9", "MULTI", "SET k v"];
        for other in ["SET k", "SET k v NX", "SET k v IFEQ PXAT", "SET k v PXAT 9 GET", "set k v", "EXEC"] {
            let run = familiar.run(&[log(&known), log(&[other])].concat(), false, usize::MAX);
            assert_eq!(run.bytes, log(&known).len(), "{other}");
            assert_eq!((run.last_stop, run.in_transaction), (Some(log(&known[..2]).len()), true));
        }
        let one = log(&known[..1]);
        assert_eq!(familiar.run(&one, false, one.len()).bytes, one.len());
        assert_eq!(familiar.run(&one, false, one.len() - 1).bytes, 0);
    }

    #[test]
    fn kinds_are_remembered_up_to_their_limit() {
        let mut familiar = Familiar::default();
        (0..=KINDS_MAX).for_each(|number| familiar.learn(number.to_string().as_bytes(), 1, Form::Any));
        let is_familiar = |number: usize| familiar.first(&log(&[&number.to_string()])).is_some();
        assert!(is_familiar(KINDS_MAX - 1) && !is_familiar(KINDS_MAX));
    }
}
