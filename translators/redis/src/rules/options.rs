//! Describes the options of a command and locates them among its arguments.
//!
//! An option that the replica doesn't support must never reach it, because the replica would silently skip the whole command.
//! Source: the servers' `COMMAND DOCS`. `tests/matrix/documents.rs` checks the tables against it.
//!
//! Releases also differ in the repetitions and combinations that they accept. Options that a later one overrides are dropped, so the
//! rules see each option once, and what then remains of a repetition or a contradiction is an unknown form.

use bytes::Bytes;

use super::{commands, grammar::Deviation, is_word};
use crate::{
    releases::{Since, StoreVersion},
    resp::{Command, integer},
};

#[doc(hidden)]
pub use crate::legacy::options::*;

/// A group of options that can appear at one position in a command.
#[derive(Clone, Copy)]
pub struct Options {
    start: Start,
    end: End,
    list: Option<List>,
    /// Sets of options of which only the last one counts.
    overriding: &'static [&'static [&'static str]],
    /// Sets of options that no known master sends together.
    exclusive: &'static [&'static [&'static str]],
    pub words: &'static [CommandOption],
}

/// A command option and the arguments that it takes.
pub struct CommandOption {
    /// The option's keyword, or two keywords that only form an option together, such as `AGGREGATE SUM`.
    pub text: &'static str,
    takes: Takes,
    /// Whether each occurrence has its own effect.
    is_cumulative: bool,
    pub since: Since,
}

/// What an option means for an earlier one in the same command.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Relation {
    Independent,
    Overrides,
    Conflicts,
}

/// A set of indices into [`Options::words`].
#[derive(Clone, Copy, Default)]
struct Seen(u32);

/// Where a group of options starts in a command.
#[derive(Clone, Copy)]
pub(super) enum Start {
    At(usize),
    /// The options start at the given argument index, but only for the given subcommand. Other subcommands don't have these
    /// options.
    Of(&'static str, usize),
    /// The options start after a list of keys. Holds the index of the argument that gives the number of keys.
    AfterKeys(usize),
    /// The options start after a list of key-value pairs. Holds the index of the argument that gives the number of pairs.
    AfterPairs(usize),
    /// The options start after a run of numbers or stream IDs. Holds the argument index at which that run begins.
    AfterNumbers(usize),
    /// The options start after `[REDUCE n] FP32 blob|VALUES n value … element`. Holds the argument index at which that begins.
    AfterVector(usize),
}

/// Where a group of options ends in a command.
#[derive(Clone, Copy)]
pub(super) enum End {
    /// The options extend to the end of the command.
    Last,
    /// The group consists of a single option.
    One,
    At(&'static str),
    /// The options end before the first argument that is a stream ID or a score.
    Number,
    /// The options end before the command's last argument.
    BeforeLast,
}

/// The list that follows a group of options.
#[derive(Clone, Copy)]
pub(super) enum List {
    /// Items up to the end of the command, each of which begins with a number or a stream ID. Holds the number of arguments per item.
    Numbered(usize),
    /// A stream ID, and then fields and values up to the end of the command.
    Entry,
    /// The keyword that ends the options, some keys, and a stream ID for each.
    Streams,
    /// The keyword that ends the options, an item count and the items, after which the options may continue. Holds the number of
    /// arguments per item.
    Counted(usize),
}

/// The arguments that follow an option's keyword.
enum Takes {
    Count(usize),
    /// An optional `=` or `~`, followed by a number.
    Threshold,
    /// The option takes one argument per key, like `WEIGHTS`. Holds the index of the command argument that gives the number of
    /// keys.
    EachKey(usize),
    /// The option takes an item count, followed by the items. Holds the number of arguments per item.
    Counted(usize),
}

pub(super) const fn between(start: Start, end: End, words: &'static [CommandOption]) -> Options {
    Options { start, end, list: None, overriding: &[], exclusive: &[], words }
}

/// Describes a command that has no options, and only numbers or stream IDs from this argument index on.
pub(super) const fn numbers_from(at: usize) -> Options {
    between(Start::At(at), End::Number, &[]).then(List::Numbered(1))
}

pub(super) const fn option(text: &'static str, since: Since) -> CommandOption {
    CommandOption { text, takes: Takes::Count(0), is_cumulative: false, since }
}

impl CommandOption {
    pub(super) const fn takes(self, count: usize) -> Self {
        Self { takes: Takes::Count(count), ..self }
    }

    pub(super) const fn threshold(self) -> Self {
        Self { takes: Takes::Threshold, ..self }
    }

    pub(super) const fn each_key(self, counted: usize) -> Self {
        Self { takes: Takes::EachKey(counted), ..self }
    }

    pub(super) const fn counted(self, each: usize) -> Self {
        Self { takes: Takes::Counted(each), ..self }
    }

    pub(super) const fn cumulative(self) -> Self {
        Self { is_cumulative: true, ..self }
    }

    /// If this option appears at index `at`, returns how many arguments it spans, including its keyword.
    fn length(&self, of: &[impl AsRef<[u8]>], at: usize) -> Option<usize> {
        let argument = of.get(at)?.as_ref();
        let (first, rest) = self.text.as_bytes().split_at_checked(argument.len())?;
        let words = match rest {
            _ if !first.eq_ignore_ascii_case(argument) => return None,
            [] => 1,
            [b' ', second @ ..] if of.get(at + 1)?.as_ref().eq_ignore_ascii_case(second) => 2,
            _ => return None,
        };
        let next = at + words;
        let arguments = match self.takes {
            Takes::Count(count) => count,
            Takes::Threshold if is_word(of, next, "=") || is_word(of, next, "~") => 2,
            Takes::Threshold => 1,
            Takes::EachKey(counted) => count_at(of, counted)?,
            Takes::Counted(each) => count_at(of, next)?.saturating_mul(each).saturating_add(1),
        };
        Some(words.saturating_add(arguments))
    }
}

/// Returns the option groups of a command.
pub fn of(command: &Command) -> impl Iterator<Item = &'static Options> + use<> {
    command.first().and_then(|name| commands::find(name)).map(|spec| spec.options).unwrap_or_default().iter()
}

/// Returns the position of an option in a command, if present.
pub fn find(command: &Command, text: &str) -> Option<Place> {
    of(command).find_map(|options| options.find(command, text))
}

/// Returns the value of an option's last occurrence, for a command that may still have overridden options.
pub(super) fn last_value<'a>(command: &'a Command, text: &str) -> Option<&'a Bytes> {
    command.get(of(command).find_map(|options| options.find_last(command, &[text]))?.value_at())
}

/// An option's argument index, and the number of arguments that it spans including its keyword.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    pub at: usize,
    pub length: usize,
}

impl Place {
    /// Returns the index of the option's last argument.
    pub const fn value_at(self) -> usize {
        self.at.saturating_add(self.length).saturating_sub(1)
    }
}

impl Options {
    pub(super) const fn then(self, list: List) -> Self {
        Self { list: Some(list), ..self }
    }

    /// Lists the sets of options of which only the last one counts. An option with a value may be repeated only if it is in one.
    pub(super) const fn overriding(self, overriding: &'static [&'static [&'static str]]) -> Self {
        Self { overriding, ..self }
    }

    pub(super) const fn exclusive(self, exclusive: &'static [&'static [&'static str]]) -> Self {
        Self { exclusive, ..self }
    }

    pub(super) const fn end_is_number(&self) -> bool {
        matches!(self.end, End::Number)
    }

    /// Returns the minimum number of arguments that a command needs in order to contain any of these options.
    pub fn arguments_min(&self) -> u64 {
        let start = match self.start {
            Start::At(at)
            | Start::Of(_, at)
            | Start::AfterKeys(at)
            | Start::AfterPairs(at)
            | Start::AfterNumbers(at)
            | Start::AfterVector(at) => at,
        };
        start as u64 + 1
    }

    pub fn find(&self, of: &Command, text: &str) -> Option<Place> {
        self.walk(of).find_map(|(place, word)| (word.is_some_and(|word| word.text == text)).then_some(place))
    }

    /// Returns the position of the last option that matches any of `texts`.
    pub fn find_last(&self, of: &Command, texts: &[&str]) -> Option<Place> {
        let found = self.walk(of).filter(|(_, word)| word.is_some_and(|word| texts.contains(&word.text)));
        found.last().map(|(place, _)| place)
    }

    /// Returns the keyword that terminates the options, if there is one.
    pub const fn end_word(&self) -> Option<&'static str> {
        match self.end {
            End::At(word) => Some(word),
            End::Last | End::One | End::Number | End::BeforeLast => None,
        }
    }

    pub fn has(&self, of: &Command, text: &str) -> bool {
        self.find(of, text).is_some()
    }

    /// Returns the index just past the options, or `None` if one of them is unrecognized.
    pub fn end(&self, of: &Command) -> Option<usize> {
        let last = self.walk(of).last();
        last.map_or_else(
            || self.start_in(of),
            |(place, word)| word.map(|_| place.at.saturating_add(place.length)),
        )
    }

    /// Returns the index of the first option that release `to` doesn't support.
    pub fn unknown(&self, of: &Command, to: StoreVersion) -> Option<usize> {
        self.walk(of)
            .find_map(|(place, word)| (!word.is_some_and(|word| word.since.has(to))).then_some(place.at))
    }

    /// Checks that the options are listed, complete and independent of each other, and that the list after them has its form.
    pub(super) fn check(&self, of: &[impl AsRef<[u8]>]) -> Result<(), Deviation> {
        let Some(start) = self.start_in(of) else { return Ok(()) };
        let mut seen = Seen::default();
        let list_at = self.skip_listed(of, start, &mut seen)?;
        let list = of.get(list_at..).unwrap_or_default();
        let has_its_form = match self.list {
            None => true,
            Some(List::Numbered(size)) => list.chunks(size).all(|item| {
                item.len() == size && item.first().is_some_and(|first| is_number(first.as_ref()))
            }),
            Some(List::Entry) => list.len() % 2 == 1,
            Some(List::Streams) => {
                let mut ids = list.iter().skip(list.len() / 2 + 1);
                list.len() % 2 == 1 && ids.all(|id| is_number(id.as_ref()))
            }
            Some(List::Counted(size)) => {
                let end = counted_end(of, list_at, size).ok_or(Deviation::Arguments)?;
                self.skip_listed(of, end, &mut seen)? == of.len()
            }
        };
        if has_its_form { Ok(()) } else { Err(Deviation::Arguments) }
    }

    /// Returns the index just past the options that begin at `start`.
    fn skip_listed(
        &self,
        of: &[impl AsRef<[u8]>],
        start: usize,
        seen: &mut Seen,
    ) -> Result<usize, Deviation> {
        self.walk_from(of, Some(start)).try_fold(start, |_, (place, word)| match word {
            None => Err(Deviation::Option(place.at)),
            Some(_) if place.value_at() >= of.len() => Err(Deviation::Arguments),
            Some(word)
                if self.among(*seen).any(|earlier| self.relation(earlier, word) != Relation::Independent) =>
            {
                Err(Deviation::Combination(place.at))
            }
            Some(word) => {
                self.add(word, seen);
                Ok(place.value_at() + 1)
            }
        })
    }

    /// Returns the command without the options that later ones override, or `None` if it has none.
    pub(super) fn without_overridden(&self, of: &Command) -> Option<Command> {
        self.walk_around_list(of).nth(1)?;
        let given: Vec<_> = self.walk_around_list(of).collect();
        let (mut kept, mut dropped) = (Seen::default(), Vec::new());
        for (place, word) in given.into_iter().rev() {
            if self.among(kept).any(|later| self.relation(word, later) == Relation::Overrides) {
                dropped.push(place);
            } else {
                self.add(word, &mut kept);
            }
        }
        if dropped.is_empty() {
            return None;
        }
        let (mut shorter, mut at) = (Command::new(), 0);
        for place in dropped.into_iter().rev() {
            shorter.extend_from_slice(of.get(at..place.at)?);
            at = place.value_at() + 1;
        }
        shorter.extend_from_slice(of.get(at..)?);
        Some(shorter)
    }

    fn relation(&self, earlier: &CommandOption, later: &CommandOption) -> Relation {
        let share = |sets: &[&[&str]]| {
            sets.iter().any(|set| set.contains(&earlier.text) && set.contains(&later.text))
        };
        if earlier.text != later.text {
            if share(self.exclusive) {
                Relation::Conflicts
            } else if share(self.overriding) {
                Relation::Overrides
            } else {
                Relation::Independent
            }
        } else if later.is_cumulative {
            Relation::Independent
        } else if matches!(later.takes, Takes::Count(0)) || share(self.overriding) {
            Relation::Overrides
        } else {
            Relation::Conflicts
        }
    }

    fn add(&self, word: &CommandOption, seen: &mut Seen) {
        if let Some(index) = self.words.iter().position(|listed| std::ptr::eq(listed, word)) {
            seen.0 |= 1 << index;
        }
    }

    fn among(&self, seen: Seen) -> impl Iterator<Item = &CommandOption> {
        let bits = std::iter::successors(Some(seen.0), |bits| Some(bits >> 1)).take_while(|bits| *bits != 0);
        bits.zip(self.words).filter_map(|(bits, word)| (bits & 1 == 1).then_some(word))
    }

    /// Iterates over the listed options, including those that follow a counted list.
    fn walk_around_list<'a>(
        &'a self,
        of: &'a Command,
    ) -> impl Iterator<Item = (Place, &'a CommandOption)> + 'a {
        let resumes_at = match self.list {
            Some(List::Counted(size)) => self.end(of).and_then(|list_at| counted_end(of, list_at, size)),
            _ => None,
        };
        self.walk(of).chain(self.walk_from(of, resumes_at)).filter_map(|(place, word)| Some((place, word?)))
    }

    /// Iterates over the options in a command along with their positions. An unrecognized keyword is yielded as `None` and ends
    /// the iteration.
    fn walk<'a>(&'a self, of: &'a Command) -> impl Iterator<Item = (Place, Option<&'a CommandOption>)> + 'a {
        self.walk_from(of, self.start_in(of))
    }

    fn walk_from<'a>(
        &'a self,
        of: &'a [impl AsRef<[u8]>],
        mut at: Option<usize>,
    ) -> impl Iterator<Item = (Place, Option<&'a CommandOption>)> + 'a {
        std::iter::from_fn(move || {
            let here = at.filter(|here| !self.ends(of, *here))?;
            let found = self.words.iter().find_map(|word| Some((word, word.length(of, here)?)));
            let length = found.map_or(1, |(_, length)| length);
            at = match (&self.end, &found) {
                (End::One, _) | (_, None) => None,
                _ => here.checked_add(length),
            };
            Some((Place { at: here, length }, found.map(|(word, _)| word)))
        })
    }

    fn start_in(&self, of: &[impl AsRef<[u8]>]) -> Option<usize> {
        match self.start {
            Start::At(at) => Some(at),
            Start::Of(subcommand, at) => is_word(of, 1, subcommand).then_some(at),
            Start::AfterKeys(counted) => count_at(of, counted)?.checked_add(counted + 1),
            Start::AfterPairs(counted) => count_at(of, counted)?.checked_mul(2)?.checked_add(counted + 1),
            Start::AfterNumbers(first) => {
                let numbers =
                    of.iter().skip(first).take_while(|argument| is_number(argument.as_ref())).count();
                first.checked_add(numbers)
            }
            Start::AfterVector(first) => after_vector(of, first),
        }
    }

    fn ends(&self, of: &[impl AsRef<[u8]>], at: usize) -> bool {
        let Some(argument) = of.get(at) else { return true };
        match self.end {
            End::Last | End::One => false,
            End::At(word) => is_word(of, at, word),
            End::Number => is_number(argument.as_ref()),
            End::BeforeLast => at + 1 == of.len(),
        }
    }
}

/// Returns the index just past `KEYWORD n item …`, whose items have `size` arguments each.
fn counted_end(of: &[impl AsRef<[u8]>], list_at: usize, size: usize) -> Option<usize> {
    count_at(of, list_at.checked_add(1)?)?.checked_mul(size)?.checked_add(list_at + 2)
}

/// Returns the index just past a vector and its element. For an unknown format, returns the index of its keyword, which is then
/// reported like an unknown option.
fn after_vector(of: &[impl AsRef<[u8]>], first: usize) -> Option<usize> {
    let format = if is_word(of, first, "REDUCE") { first + 2 } else { first };
    if is_word(of, format, "VALUES") {
        return count_at(of, format + 1)?.checked_add(format + 3);
    }
    Some(if is_word(of, format, "FP32") { format + 3 } else { format })
}

/// Returns whether an argument is `*`, an ID or a score rather than an option. Options start with a letter, and `inf` is matched
/// in full so that `INCR` isn't mistaken for it.
fn is_number(argument: &[u8]) -> bool {
    let unsigned = argument.strip_prefix(b"+").or_else(|| argument.strip_prefix(b"-")).unwrap_or(argument);
    unsigned.first().is_none_or(|byte| !byte.is_ascii_alphabetic())
        || unsigned.eq_ignore_ascii_case(b"inf")
        || unsigned.eq_ignore_ascii_case(b"infinity")
}

fn count_at(of: &[impl AsRef<[u8]>], at: usize) -> Option<usize> {
    usize::try_from(integer(of.get(at)?.as_ref())?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::releases::RELEASES;

    fn command(text: &str) -> Command {
        text.split(' ').map(|word| Bytes::copy_from_slice(word.as_bytes())).collect()
    }

    #[track_caller]
    fn unknown(text: &str, to: &str) -> Option<usize> {
        let release = RELEASES.iter().find(|release| release.to_string() == to).unwrap();
        let level = crate::releases::Pair::new(release, release).unwrap().to;
        let command = command(text);
        of(&command).find_map(|options| options.unknown(&command, level))
    }

    #[test]
    fn each_release_knows_its_own_words() {
        assert_eq!(unknown("SET k v PX 5 NX", "redis-5.0"), None);
        assert_eq!(unknown("SET k v PX 5 KEEPTTL", "redis-5.0"), Some(5));
        assert_eq!(unknown("SET k v IFEQ KEEPTTL", "redis-8.6"), None);
        assert_eq!(unknown("SET k v IFEQ KEEPTTL", "valkey-8.0"), Some(3));
        assert_eq!(unknown("SET k v SOON", "redis-8.10"), Some(3));
        assert_eq!(unknown("BITOP DIFF d a b", "redis-8.0"), Some(1));
        assert_eq!(unknown("BITOP OR DIFF DIFF", "redis-8.0"), None);
        assert_eq!(unknown("ZADD k NX CH 5 GT", "redis-6.0"), None);
        assert_eq!(unknown("ZADD k NX CH inf GT", "redis-6.0"), None);
        assert_eq!(unknown("ZADD k NX GT -5 m", "redis-6.0"), Some(3));
        assert_eq!(unknown("ZUNIONSTORE d 2 a b WEIGHTS 1 2 AGGREGATE MAX", "redis-8.6"), None);
        assert_eq!(unknown("ZUNIONSTORE d 2 AGGREGATE COUNT AGGREGATE COUNT", "redis-8.6"), Some(5));
        assert_eq!(unknown("XADD k NOMKSTREAM MAXLEN = 5 LIMIT 2 1-1 NEW v", "redis-6.2"), None);
        assert_eq!(unknown("XADD k MINID ~ 5 NEWER * f v", "redis-8.10"), Some(5));
        assert_eq!(unknown("HSETEX k KEEPTTL FIELDS 1 NEWER v", "valkey-9.0"), None);
        assert_eq!(unknown("MSETEX 1 NEWER PX PXAT 5", "redis-8.6"), None);
        assert_eq!(unknown("GEOSEARCHSTORE d s BYPOLYGON 3 1 2 3 4 5 6 ASC", "valkey-9.0"), None);
        assert_eq!(unknown("GEOSEARCHSTORE d s BYPOLYGON 3 1 2 3 4 5 6 ASC", "redis-8.10"), Some(3));
        assert_eq!(unknown("XCLAIM k g c 0 1-1 2-1 TIME 5 LASTID 2-1 FORCE", "redis-5.0"), None);
        assert_eq!(unknown("XCLAIM k g c 0 1-1 2-1 SOON", "redis-8.10"), Some(7));
        assert_eq!(unknown("BITFIELD k OVERFLOW SAT INCRBY u8 0 9 SET u8 0 GET", "redis-5.0"), None);
        assert_eq!(unknown("BITFIELD k OVERFLOW SOON INCRBY u8 0 9", "redis-8.10"), Some(2));
        assert_eq!(unknown("XGROUP CREATE k g 0 MKSTREAM ENTRIESREAD 1", "redis-6.2"), Some(6));
        assert_eq!(unknown("FUNCTION LOAD REPLACE code", "redis-8.10"), None);
        assert_eq!(unknown("FUNCTION LOAD SOON code", "redis-8.10"), Some(2));
        assert_eq!(unknown("FUNCTION RESTORE payload SOON", "redis-8.10"), Some(3));
    }

    #[test]
    fn every_group_fits_into_a_set_and_relates_only_its_own_options() {
        for spec in commands::all() {
            for options in spec.options {
                assert!(options.words.len() <= u32::BITS as usize, "{}", spec.name);
                for text in options.overriding.iter().chain(options.exclusive).copied().flatten() {
                    let is_listed =
                        options.words.iter().any(|word| word.text == *text && !word.is_cumulative);
                    assert!(is_listed, "{text} of {}", spec.name);
                }
            }
        }
    }

    #[test]
    fn values_are_not_taken_for_words() {
        let set = command("SET k w IFEQ PXAT PXAT 99");
        assert_eq!(find(&set, "PXAT"), Some(Place { at: 5, length: 2 }));
        assert_eq!(find(&set, "PXAT").map(Place::value_at), Some(6));
        assert!(find(&command("SET KEEPTTL KEEPTTL"), "KEEPTTL").is_none());
        let wrong_count = command("ZUNIONSTORE d 99999999999999999999 a AGGREGATE COUNT");
        assert!(find(&wrong_count, "AGGREGATE COUNT").is_none());
    }
}
