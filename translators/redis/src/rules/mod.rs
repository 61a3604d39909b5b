//! Rewrites commands that another release doesn't understand into equivalent ones.
//!
//! Each command has one [`Spec`] in the file for its family, such as `lists.rs`, with the rewrite functions below the table.
//! [`commands`] combines the tables. Rules compose: a rule's output is looked up again, so each rule only has to handle one form.
//! The tests in `tests/matrix/forms` send each form to real replicas and compare the data.
//!
//! # Adding a rule
//!
//! 1. Extend the command's entry: its arity, its keys, every option with its first release, and a rule for each form. The first
//!    rule that matches applies, and a command with another arity or an unlisted option is never sent. List which options override
//!    or exclude each other, and add them to `tests/lab/forms/combinations.txt`.
//! 2. Write the replacement below the table. A Lua script also goes into `ALL` in `scripts.rs`, because sidecars recognize each
//!    other's scripts by their text. A command that affects another database needs code in `databases.rs` or `key_uses.rs`.
//! 3. Test it in `tests.rs`, and on real servers with a line in `tests/lab/forms`. A new command also needs an example in this
//!    crate's `tests/golden/commands.txt`.
//! 4. A new kind of loss needs advice in `src/admin/advice.rs` and a test in `tests/matrix/refusals.rs`. List it in `OF_COMMANDS`
//!    (`rdb/target.rs`) if it stores nothing that a rollback would lose, or in `BOOKKEEPING` (`changes.rs`) if no client can see
//!    it.

mod arguments;
mod arity;
mod by_name;
pub mod commands;
pub mod databases;
pub(crate) mod families;
mod grammar;
pub mod key_uses;
mod master_scripts;
mod missing_keys;
pub mod names;
mod numbers;
pub mod options;
mod rule;
mod scripts;
mod spec;

use std::collections::HashSet;

use bytes::Bytes;
use segue_core::{FaultKind, Grade, Limits, Loss, LossPolicy};

use crate::{
    modules::Support,
    releases::{Pair, Since},
    resp::Command,
};
use by_name::ByName;
pub(crate) use families::keys::{PAYLOAD_AT as RESTORE_PAYLOAD_AT, is_restore};
use grammar::Deviation;
pub(crate) use grammar::{Grammar, InPlace};
use key_uses::{KeyUse, Use};
use master_scripts::JudgedScripts;
pub use master_scripts::are_sent as are_scripts_sent;
use missing_keys::MissingKeys;
pub use missing_keys::{MISSING_KEY, is_changed_as_string};
use options::Options;
pub use rule::{Rule, Source};
pub use spec::Spec;

#[doc(hidden)]
pub use crate::legacy::table;

/// The commands that run scripts.
pub const SCRIPTS: [&str; 2] = ["EVAL", "EVALSHA"];

/// Returns whether the replica understands every command and form that the master may send.
pub fn understands_all(pair: &Pair) -> bool {
    commands::all().all(|spec| understands(spec, pair))
}

fn understands(spec: &Spec, pair: &Pair) -> bool {
    let is_understood = |since: Since| since.has(pair.to) || !since.has(pair.from);
    is_understood(spec.since)
        && spec.rules.iter().all(|rule| !rule.is_for(pair) || !rule.since.has(pair.from))
        && spec.options.iter().flat_map(|options| options.words).all(|word| is_understood(word.since))
}

/// Returns the distinct rule names, in table order.
pub fn names() -> Vec<&'static str> {
    let mut seen = HashSet::new();
    commands::rules().map(|rule| rule.name).filter(|name| seen.insert(*name)).collect()
}

/// Returns whether any rule with this name applies to the pair of releases.
pub fn applies(name: &str, pair: &Pair) -> bool {
    commands::rules().any(|rule| rule.name == name && rule.is_for(pair))
}

/// The result of rewriting a command.
#[derive(Debug, Default)]
pub struct Rewritten {
    pub commands: Vec<Command>,
    /// Names of the applied rules; empty if the command passes unchanged.
    pub rules: Vec<&'static str>,
    pub losses: Vec<Lost>,
    /// Whether the command was dropped entirely because it has no older equivalent, so that none of its effects reach the
    /// replica.
    is_unexecuted: bool,
}

/// The commands without which the replica would misread those that follow, each with its number of arguments.
const FRAMING: [(&str, usize); 3] = [("MULTI", 1), ("EXEC", 1), ("SELECT", 2)];

/// Returns whether a command is `MULTI`, `EXEC` or `SELECT` with its usual number of arguments. `name` is its original name in uppercase.
pub(crate) fn is_usual_framing(name: &[u8], argc: usize) -> bool {
    FRAMING.iter().any(|(framing, usual)| argc == *usual && name == framing.as_bytes())
}

impl Rewritten {
    /// Drops a command of an unknown form. Of `MULTI`, `EXEC` and `SELECT`, only the unknown arguments are dropped.
    fn of_unknown_form(command: &Command, deviation: Deviation) -> Self {
        let mut lost = Self::default();
        lost.lose("unknown-form", command, &deviation.describe(command));
        let framing = FRAMING.iter().find(|(name, _)| is_word(command, 0, name));
        if let Some(usual) = framing.and_then(|(_, argc)| command.get(..*argc)) {
            lost.commands.push(usual.to_vec());
            lost.is_unexecuted = false;
        }
        lost
    }

    /// Drops a whole command, recording `kind` as both the loss kind and the rule name.
    fn lose(&mut self, kind: &'static str, command: &Command, why: &str) {
        let name = command.first().map(|name| name.escape_ascii().to_string()).unwrap_or_default();
        let what = format!("the command {name} {why}");
        let is_written = |used: &KeyUse| used.usage != Use::Read;
        let key = key_uses::of(command).into_iter().find(is_written).map(|used| used.key);
        // The first argument of other commands may be a value, a script or a password, which no log may contain.
        let key = key.or_else(|| command.get(1).filter(|_| key_uses::begins_with_key(command)).cloned());
        self.rules.push(kind);
        self.losses.push(Lost { kind, grade: Grade::Data, what, key });
        self.is_unexecuted = true;
    }
}

/// A loss reported by a rewrite rule, which doesn't know the selected database. [`Lost::at`] adds the database number.
#[derive(Debug, PartialEq, Eq)]
pub struct Lost {
    pub kind: &'static str,
    pub grade: Grade,
    pub what: String,
    pub key: Option<Bytes>,
}

impl Lost {
    pub fn at(self, db: u64) -> Loss {
        let key = self.key.map(|key| key.iter().take(Loss::KEY_BYTES_MAX).copied().collect());
        Loss { kind: self.kind, grade: self.grade, what: self.what, key, db }
    }
}

/// The context passed to a rule, which also collects the rule's output.
pub struct Rewriting<'a> {
    pub pair: &'a Pair,
    pub limits: &'a Limits,
    commands: Vec<Emitted>,
    losses: Vec<Lost>,
}

/// A command emitted by a rule.
enum Emitted {
    /// A command that other rules may rewrite further.
    Open(Command),
    /// A command that must not be rewritten further.
    Closed(Command),
}

impl Rewriting<'_> {
    /// Emits a replacement command, which other rules may rewrite further.
    pub fn emit(&mut self, command: Command) {
        self.commands.push(Emitted::Open(command));
    }

    /// Emits a replacement command that no other rule will rewrite.
    pub fn emit_final(&mut self, command: Command) {
        self.commands.push(Emitted::Closed(command));
    }

    /// Records the loss of user-visible data.
    pub fn lose(&mut self, kind: &'static str, what: impl Into<String>, key: Option<&Bytes>) {
        self.losses.push(Lost { kind, grade: Grade::Data, what: what.into(), key: key.cloned() });
    }

    /// Records a bookkeeping loss, which isn't visible through any command of the older release.
    pub fn lose_bookkeeping(&mut self, kind: &'static str, what: impl Into<String>, key: Option<&Bytes>) {
        self.losses.push(Lost { kind, grade: Grade::Bookkeeping, what: what.into(), key: key.cloned() });
    }
}

/// Whether a command can be streamed through or must be buffered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handling {
    /// The command passes through unchanged, regardless of its arguments.
    Pass,
    /// The outcome depends on the arguments, so the whole command must be buffered.
    Collect,
}

/// Why a command passes through unchanged, or that it must be collected.
#[derive(Clone, Copy)]
pub(crate) enum Passage {
    /// Every command with this name and number of arguments passes.
    ByCount,
    /// The command has this grammar, and the input has all of its bytes.
    Checked {
        grammar: Grammar,
        bytes: usize,
    },
    /// This command passes, but another one with the same number of arguments might not.
    Single,
    Collect,
}

/// The command rewrite rules for a pair of releases, along with the per-link state that they need.
pub struct Rules {
    pair: Pair,
    policy: LossPolicy,
    judged_scripts: JudgedScripts,
    missing_keys: MissingKeys,
    by_command: ByName<Entry>,
    /// Names of the rules that an operator has switched off.
    switched_off: Vec<String>,
}

struct Entry {
    understood: bool,
    rules: Vec<&'static Rule>,
    /// The command's option groups that may contain an option that the replica doesn't support.
    options: Vec<&'static Options>,
    /// Commands with fewer arguments than this never need rewriting.
    arguments_min: u64,
    /// `None` if the replica's release descends from the master's, and so accepts even forms that the tables lack.
    grammar: Option<Grammar>,
}

impl Entry {
    fn new(spec: &'static Spec, pair: &Pair, policy: LossPolicy) -> Self {
        let matters =
            |rule: &&Rule| rule.is_for(pair) && (policy == LossPolicy::Degrade || !rule.degraded_only);
        let rules: Vec<_> = spec.rules.iter().filter(matters).collect();
        let knows_all = |options: &&Options| options.words.iter().all(|word| word.since.has(pair.to));
        let options: Vec<_> = spec.options.iter().filter(|options| !knows_all(options)).collect();
        let shortest = rules.iter().map(|rule| rule.arguments_min);
        let shortest = shortest.chain(options.iter().map(|options| options.arguments_min())).min();
        // Masters that send no scripts of clients can send those of another sidecar.
        let arguments_min = if SCRIPTS.contains(&spec.name) { 2 } else { shortest.unwrap_or(u64::MAX) };
        let accepts_unlisted = !pair.sends_unlisted && pair.to.descends_from(pair.from);
        let grammar = (!accepts_unlisted).then(|| Grammar::of(spec));
        Self { understood: spec.since.has(pair.to), rules, options, arguments_min, grammar }
    }

    /// Returns whether no rule applies to a command with this number of arguments.
    const fn is_plain(&self, argc: u64) -> bool {
        self.understood && argc < self.arguments_min
    }
}

/// Maximum number of rules applied in succession to one command. A longer chain indicates a loop in the table.
const REWRITE_DEPTH_MAX: usize = 6;

impl Rules {
    pub fn new(pair: Pair, policy: LossPolicy) -> Self {
        let by_command = commands::all().map(|spec| (spec.name, Entry::new(spec, &pair, policy))).collect();
        let judged_scripts = JudgedScripts::default();
        let missing_keys = MissingKeys::default();
        Self { pair, policy, judged_scripts, missing_keys, by_command, switched_off: Vec::new() }
    }

    /// Disables the named rules, so that the commands they would rewrite pass through unchanged.
    pub fn without(self, switched_off: &[String]) -> Self {
        Self { switched_off: switched_off.to_vec(), ..self }
    }

    pub const fn pair(&self) -> &Pair {
        &self.pair
    }

    pub fn handling(&self, name: &[u8], argc: u64) -> Handling {
        // Without the command's bytes, only its name and count can let it pass.
        match self.passage(name, argc, &[], &Limits::default()) {
            Some(Passage::ByCount) => Handling::Pass,
            _ => Handling::Collect,
        }
    }

    /// Decides whether the command at the front of `input` can pass unchanged. Returns `None` if that takes more input.
    pub(crate) fn passage(&self, name: &[u8], argc: u64, input: &[u8], limits: &Limits) -> Option<Passage> {
        let grammar = match self.entry(name) {
            _ if !arguments::accepts(self.pair.to, argc) => return Some(Passage::Collect),
            Some(entry) if entry.is_plain(argc) => entry.grammar,
            None if self.pair.rdb.configuration.modules.of_command(name) == Support::Understood => None,
            _ => return Some(Passage::Collect),
        };
        let Some(grammar) = grammar.filter(|grammar| !grammar.covers(argc)) else {
            return Some(Passage::ByCount);
        };
        match grammar.check_in_place(input, limits.held_bytes_max) {
            InPlace::Incomplete => None,
            InPlace::Known { bytes } => Some(Passage::Checked { grammar, bytes }),
            // Collecting would limit the command's size, which only a release that is newer than the tables justifies.
            InPlace::TooLarge if grammar.allows(argc) && !self.pair.sends_unlisted => Some(Passage::Single),
            InPlace::TooLarge | InPlace::Unknown => Some(Passage::Collect),
        }
    }

    /// Changes the passage to `Collect` if the command may depend on a key that the replica lacks. Returns `None` if that takes more input.
    pub(crate) fn unless_key_is_missing(
        &self,
        passage: Option<Passage>,
        name: &[u8],
        input: &[u8],
        limits: &Limits,
    ) -> Result<Option<Passage>, FaultKind> {
        if self.missing_keys.is_empty() || matches!(passage, None | Some(Passage::Collect)) {
            return Ok(passage);
        }
        let has_its_keys = self.missing_keys.passes(name, input, limits.held_bytes_max)?;
        Ok(has_its_keys.and_then(|has| if has { passage } else { Some(Passage::Collect) }))
    }

    /// Returns whether a command's rewrite depends on whether earlier content was dropped.
    pub fn follows_losses(&self, name: &[u8]) -> bool {
        self.entry(name).is_some_and(|entry| entry.rules.iter().any(|rule| rule.degraded_only))
    }

    /// Returns whether the replica has a built-in command with this name.
    pub fn knows(&self, name: &[u8]) -> bool {
        self.entry(name).is_some_and(|entry| entry.understood)
    }

    /// Returns whether the replica understands every listed form of a command that the master may send.
    pub(crate) fn understands_every(&self, name: &[u8]) -> bool {
        commands::find(name).is_some_and(|spec| understands(spec, &self.pair))
    }

    /// Returns whether the tables alone decide a rewrite: they cover the master, no rule is switched off, and no key is missing.
    pub(crate) fn follows_only_tables(&self) -> bool {
        !self.pair.sends_unlisted && self.switched_off.is_empty() && self.missing_keys.is_empty()
    }

    pub fn rewrite(&mut self, command: Command, limits: &Limits) -> Rewritten {
        if self.policy == LossPolicy::Refuse {
            return self.rewrite_alone(command, limits);
        }
        if let Some(left_out) = self.missing_keys.leave_out(&command) {
            return left_out;
        }
        let mut rewritten = self.rewrite_alone(command.clone(), limits);
        self.missing_keys.follow(&command, &mut rewritten);
        rewritten
    }

    /// Records that a command was dropped after it had been rewritten, and adds commands that delete the keys it would have
    /// written.
    pub fn leave_out(&mut self, command: &Command, rewritten: &mut Rewritten) {
        if self.policy == LossPolicy::Degrade {
            self.missing_keys.follow(command, rewritten);
        }
    }

    /// Rewrites a command without taking previously dropped keys into account.
    pub(crate) fn rewrite_alone(&mut self, command: Command, limits: &Limits) -> Rewritten {
        let Some(shorter) = options::of(&command).find_map(|options| options.without_overridden(&command))
        else {
            return self.rewrite_checked(command, limits);
        };
        let mut rewritten = self.rewrite_checked(shorter, limits);
        rewritten.rules.insert(0, "overridden-option");
        rewritten
    }

    fn rewrite_checked(&mut self, command: Command, limits: &Limits) -> Rewritten {
        let grammar = command.first().and_then(|name| self.entry(name)?.grammar);
        if let Some(deviation) = grammar.and_then(|grammar| grammar.check(&command).err()) {
            return Rewritten::of_unknown_form(&command, deviation);
        }
        match self.script_problem(&command) {
            Some(why) => {
                let mut lost = Rewritten::default();
                lost.lose("script", &command, &why);
                lost
            }
            None => self.rewritten(command, limits),
        }
    }

    /// Records the database that subsequent commands apply to.
    pub fn select(&mut self, db: Option<u64>) {
        self.missing_keys.select(db);
    }

    /// Records a value dropped from the snapshot that precedes the command stream.
    pub fn lost_in_snapshot(&mut self, loss: &Loss) {
        if self.policy == LossPolicy::Degrade {
            self.missing_keys.lost_in_snapshot(loss);
        }
    }

    /// Returns the keys that are missing on the replica even though it supports their types. A full sync restores them.
    pub const fn missing_keys(&self) -> &MissingKeys {
        &self.missing_keys
    }

    /// Rewrites a command in the context of the selected database. `left_out` is true if the replica lacks that database.
    pub fn rewrite_in(&mut self, command: Command, limits: &Limits, left_out: bool) -> Rewritten {
        let Some(for_databases) = self.rewrite_for_databases(&command, left_out) else {
            return self.rewrite(command, limits);
        };
        if left_out && self.policy == LossPolicy::Degrade {
            let databases = self.pair.rdb.configuration.databases;
            let is_held = |db: Option<u64>| db.is_some_and(|db| databases.is_none_or(|count| db < count));
            self.missing_keys.lost_elsewhere(&command, is_held);
        }
        for_databases
    }

    /// Returns whether this command is in the tables or can be attributed to one of the master's modules.
    pub fn has_meaning(&self, name: &[u8]) -> bool {
        self.entry(name).is_some()
            || !matches!(self.pair.rdb.configuration.modules.of_command(name), Support::Unknown)
    }

    fn rewritten(&self, command: Command, limits: &Limits) -> Rewritten {
        let mut done = Rewritten::default();
        // Rules at most double the number of arguments.
        let original = (command.len() as u64 > arguments::ARGUMENTS_MAX / 2).then(|| command.clone());
        self.apply(command, limits, 0, &mut done);
        let is_accepted = |command: &Command| arguments::accepts(self.pair.to, command.len() as u64);
        if let Some(original) = original.filter(|_| !done.commands.iter().all(is_accepted)) {
            done.commands.clear();
            let max = arguments::ARGUMENTS_MAX;
            done.lose("unknown-form", &original, &format!("needs more than {max} arguments on the replica"));
        }
        done
    }

    fn apply(&self, command: Command, limits: &Limits, depth: usize, done: &mut Rewritten) {
        if !arguments::accepts(self.pair.to, command.len() as u64)
            && let Some(parts) = arguments::split(&command)
        {
            done.rules.push("argument-count");
            parts.into_iter().for_each(|part| self.apply(part, limits, depth + 1, done));
            return;
        }
        let name = command.first().cloned().unwrap_or_default();
        let Some(entry) = self.entry(&name).filter(|_| depth < REWRITE_DEPTH_MAX) else {
            return self.apply_to_unlisted(&name, command, done);
        };
        let Some(rule) = entry
            .rules
            .iter()
            .find(|rule| command.len() as u64 >= rule.arguments_min && (rule.matches)(&command, &self.pair))
        else {
            let unknown = entry.options.iter().find_map(|options| options.unknown(&command, self.pair.to));
            match unknown {
                Some(at) => done.lose("unknown-form", &command, &Deviation::Option(at).describe(&command)),
                None if entry.understood => done.commands.push(command),
                None => done.lose("unknown-form", &command, "has no older form"),
            }
            return;
        };
        if self.switched_off.iter().any(|off| off == rule.name) {
            done.commands.push(command);
            return;
        }
        done.rules.push(rule.name);
        let mut rewriting = Rewriting { pair: &self.pair, limits, commands: Vec::new(), losses: Vec::new() };
        (rule.rewrite)(&command, &mut rewriting);
        done.losses.append(&mut rewriting.losses);
        for next in rewriting.commands {
            match next {
                Emitted::Open(command) => self.apply(command, limits, depth + 1, done),
                Emitted::Closed(command) => done.commands.push(command),
            }
        }
    }

    fn apply_to_unlisted(&self, name: &[u8], command: Command, done: &mut Rewritten) {
        let modules = &self.pair.rdb.configuration.modules;
        if let Some(dialects) = modules.dialects_of(name) {
            let Some(exact) = dialects.translate(&command) else {
                return done.lose(
                    "module-command",
                    &command,
                    "may mean something else to the other JSON module",
                );
            };
            done.rules.extend((exact != command).then_some("json-dialect"));
            return done.commands.push(exact);
        }
        match modules.of_command(name) {
            Support::Understood => done.commands.push(command),
            Support::Missing => {
                done.lose("module-command", &command, "is of a module that the replica lacks")
            }
            Support::Unknown => done.lose("unknown-command", &command, "is unknown to Segue"),
        }
    }

    fn entry(&self, name: &[u8]) -> Option<&Entry> {
        self.by_command.get(name)
    }
}

// === helpers for all families ===

/// A rewrite that drops the command. Used for commands that only affect state that doesn't exist in the older release.
fn nothing(_: &Command, _: &mut Rewriting<'_>) {}

/// Returns argument `at` in uppercase, or an empty vector if there is no such argument.
fn word(command: &Command, at: usize) -> Vec<u8> {
    command.get(at).map(|argument| argument.to_ascii_uppercase()).unwrap_or_default()
}

fn is_word(command: &[impl AsRef<[u8]>], at: usize, expected: &str) -> bool {
    command.get(at).is_some_and(|argument| argument.as_ref().eq_ignore_ascii_case(expected.as_bytes()))
}

/// Returns the index of the first argument at or after `from` that equals `expected`, ignoring case.
fn find_word(command: &Command, from: usize, expected: &str) -> Option<usize> {
    (from..command.len()).find(|&at| is_word(command, at, expected))
}

/// Returns a copy of the command with `count` arguments removed at index `at`.
fn without(command: &Command, at: usize, count: usize) -> Command {
    let mut shorter = command.clone();
    shorter.drain(at.min(command.len())..(at + count).min(command.len()));
    shorter
}

/// Builds a command from literals and existing arguments.
fn command<const N: usize>(arguments: [Argument; N]) -> Command {
    arguments.into_iter().map(|argument| argument.0).collect()
}

/// An argument for [`command`]: a literal, a formatted string, or an argument of the original command.
struct Argument(Bytes);

impl From<&'static str> for Argument {
    fn from(word: &'static str) -> Self {
        Self(Bytes::from_static(word.as_bytes()))
    }
}

impl From<&Bytes> for Argument {
    fn from(argument: &Bytes) -> Self {
        Self(argument.clone())
    }
}

impl From<String> for Argument {
    fn from(text: String) -> Self {
        Self(Bytes::from(text))
    }
}

/// Builds `EVAL script <number of keys> key… argument…`.
fn eval(script: &'static str, keys: &[Bytes], arguments: impl IntoIterator<Item = Bytes>) -> Command {
    let mut command = command(["EVAL".into(), script.into(), keys.len().to_string().into()]);
    command.extend(keys.iter().cloned());
    command.extend(arguments);
    command
}

#[cfg(test)]
mod tests;
