//! Resolves command names, since servers can rename or disable commands with `rename-command`.
//!
//! A client's command is replicated under the name that the client used, while a command that the master generates itself, such
//! as the `DEL` of an expired key, uses the original name. A replica that renames `DEL` in the same way as its master needs the
//! new name in both cases.
//!
//! The servers are queried before the first command, and again whenever an unlisted name appears. A server that doesn't answer is
//! retried later; until then, every name is assumed to be an original one.
//!
//! The same query reports whether the replica rejects scripts. Before 7.0, a replica that can't save to disk rejects scripts
//! while still executing its master's other commands. That can start at any time, so the replica is queried again a second after
//! a script is sent.

use std::collections::HashMap;

use bytes::Bytes;
use segue_core::{Limits, effect::CommandNames};

use super::{
    Rewritten, Rules, commands,
    scripts::{self, Restored},
    word,
};
use crate::resp::Command;

/// The command names used by the two servers on a link. All map keys are uppercase.
#[derive(Default)]
pub struct Names {
    /// What the servers reported about each command name that isn't in the command tables, such as the new name of a renamed
    /// command.
    asked: HashMap<Vec<u8>, Meaning>,
    /// Commands that the replica lacks under their original name, mapped to their new name if it is known. `None` until the
    /// replica has answered.
    missing: Option<HashMap<Vec<u8>, Option<Bytes>>>,
    /// The command names that the servers are currently being queried about.
    in_question: InQuestion,
    /// Whether the replica must be queried before the next command.
    is_due: bool,
    retry: Option<Retry>,
    /// Why the replica currently rejects scripts, if it does.
    script_refusal: Option<String>,
    /// Whether a script has been sent to the replica since it was last queried.
    has_sent_script: bool,
}

#[derive(Default)]
struct InQuestion {
    /// The unrecognized command name that the servers are being queried about, if any.
    new: Option<Bytes>,
    /// Original command names whose availability on the replica is being checked.
    needed: Vec<Bytes>,
}

enum Meaning {
    /// The name refers to the command `original`. `is_kept` is true if the replica uses the same name for it.
    Command { original: Bytes, is_kept: bool },
    /// The name couldn't be resolved, for the reason in `why`. `is_final` is true if the servers did answer, so there is no point
    /// in retrying.
    Unknown { why: String, is_final: bool },
}

/// Backoff before retrying a server that didn't answer, counted in replica acknowledgements, which arrive once a second.
struct Retry {
    left: u32,
    wait: u32,
}

/// Maximum number of resolved names cached per link. When the cache is full, it is cleared and names are resolved again.
const NAMES_MAX: usize = 1024;
/// Initial retry delay, in replica acknowledgements. It doubles after each unanswered query.
const RETRY_WAIT: u32 = 15;
const RETRY_WAIT_MAX: u32 = 960;
/// The loss kind for a command that the replica has disabled, or renamed to an unknown name.
pub const DISABLED: &str = "disabled-command";
/// The rule name reported when only a command's name is changed.
const RENAMED: &str = "renamed-command";
/// Commands that don't affect the data, so it doesn't matter if the replica has disabled them.
const DISPENSABLE: &[&str] = &["PING", "REPLCONF"];
/// Pairs of commands that can substitute for each other.
const EQUIVALENT: [(&[u8], &[u8]); 2] = [(b"DEL", b"UNLINK"), (b"UNLINK", b"DEL")];

/// A key that is assumed not to exist. Running `SINTERSTORE` with it as the source deletes a destination key of any type.
const NO_KEY: Bytes = Bytes::from_static(b"segue:no-such-key");

impl Names {
    /// Creates the name table for a replica, which will be queried before the first command.
    pub fn of_replica() -> Self {
        Self { is_due: true, ..Self::default() }
    }

    /// Creates the name table for two servers that have renamed the same commands, given as `(original, new)` pairs.
    pub fn of_both(renamed: &[(String, String)]) -> Self {
        let name = |name: &str| Bytes::from(name.to_ascii_uppercase());
        let meaning = |original: &str| Meaning::Command { original: name(original), is_kept: true };
        let asked = renamed.iter().map(|(original, new)| (name(new).to_vec(), meaning(original)));
        let missing =
            renamed.iter().map(|(original, new)| (name(original).to_vec(), Some(new.clone().into())));
        Self { asked: asked.collect(), missing: Some(missing.collect()), ..Self::default() }
    }

    /// Returns the names that must be resolved on the servers before a command called `name` can be processed, or `None` if no
    /// query is needed.
    pub fn question(&mut self, name: &[u8], rules: &Rules) -> Option<Vec<Bytes>> {
        let is_new = !rules.has_meaning(name) && self.meaning(name).is_none();
        if !std::mem::take(&mut self.is_due) && !is_new {
            return None;
        }
        let sent = commands::all().map(|spec| spec.name).filter(|name| rules.knows(name.as_bytes()));
        let needed = sent.chain(scripts::reads(rules.pair().to));
        let needed = needed.filter(|name| self.missing.is_none() && !DISPENSABLE.contains(name));
        let needed = needed.map(|name| Bytes::from_static(name.as_bytes())).collect();
        self.in_question = InQuestion { new: is_new.then(|| Bytes::copy_from_slice(name)), needed };
        Some(self.in_question.new.iter().chain(&self.in_question.needed).cloned().collect())
    }

    /// Returns whether the servers must be queried before the next command, regardless of its name.
    pub const fn is_due(&self) -> bool {
        self.is_due
    }

    /// Advances the retry timer by one replica acknowledgement. When it expires, servers that didn't answer are queried again.
    pub fn acknowledged(&mut self) {
        self.is_due |= self.has_sent_script || self.script_refusal.is_some();
        let Some(Retry { left, .. }) = &mut self.retry else { return };
        *left = left.saturating_sub(1);
        if *left == 0 {
            self.asked.retain(|_, meaning| !matches!(meaning, Meaning::Unknown { is_final: false, .. }));
            self.is_due |= self.missing.is_none();
        }
    }

    /// Applies the replica's and the master's answers to the outstanding query.
    pub fn learn(&mut self, replica: CommandNames, master: CommandNames) {
        let InQuestion { new, needed } = std::mem::take(&mut self.in_question);
        if replica.is_ok() && (master.is_ok() || new.is_none()) {
            self.retry = None;
        } else {
            let wait = self.retry.as_ref().map_or(RETRY_WAIT, |retry| retry.wait.saturating_mul(2));
            let wait = wait.min(RETRY_WAIT_MAX);
            self.retry = Some(Retry { left: wait, wait });
        }
        if let Ok(replica) = &replica {
            self.learn_missing(&needed, replica.get(usize::from(new.is_some())..).unwrap_or_default());
        }
        let Some(name) = new else { return };
        let meaning = match (master, replica) {
            (Err(why), _) | (_, Err(why)) => {
                Meaning::Unknown { why: format!("is unknown to Segue, and {why}"), is_final: false }
            }
            (Ok(master), Ok(replica)) => self.compare(&name, &master, &replica),
        };
        if self.asked.len() >= NAMES_MAX {
            self.asked.clear();
        }
        self.asked.insert(name.to_ascii_uppercase(), meaning);
    }

    /// Records whether `commands`, which are being sent to the replica, include one of Segue's scripts.
    pub fn note_sent(&mut self, commands: &[Command]) {
        let is_script =
            |command: &Command| command.get(1).is_some_and(|text| scripts::written_by_segue(text).is_some());
        self.has_sent_script |= commands.iter().any(is_script);
    }

    /// Records why the replica rejects scripts, if it does. Returns true if it has probably rejected a script sent since the
    /// previous query.
    pub fn learn_script_refusal(&mut self, refusal: Option<String>) -> bool {
        self.script_refusal = refusal;
        std::mem::take(&mut self.has_sent_script) && self.script_refusal.is_some()
    }

    /// Records which of the `needed` commands the replica lacks, given the original names that it reported for them.
    fn learn_missing(&mut self, needed: &[Bytes], found: &[Option<String>]) {
        let missing = self.missing.get_or_insert_default();
        for (needed, found) in needed.iter().zip(found) {
            if !found.as_ref().is_some_and(|found| found.as_bytes().eq_ignore_ascii_case(needed)) {
                missing.insert(needed.to_vec(), None);
            }
        }
        // A transaction without its end would keep back everything that follows.
        if missing.get(&b"EXEC"[..]) == Some(&None) {
            missing.insert(b"MULTI".to_vec(), None);
        }
    }

    fn compare(&mut self, name: &Bytes, master: &[Option<String>], replica: &[Option<String>]) -> Meaning {
        let first =
            |names: &[Option<String>]| names.first().cloned().flatten().map(|name| name.to_ascii_uppercase());
        let Some(original) = first(master) else {
            let why = "is unknown to Segue and to the master; if another server has renamed it, give the master the \
                       same rename-command";
            return Meaning::Unknown { why: why.to_owned(), is_final: true };
        };
        let is_kept = first(replica).as_ref() == Some(&original);
        let known = self.missing.as_mut().and_then(|missing| missing.get_mut(original.as_bytes()));
        if is_kept && let Some(known) = known {
            *known = Some(name.clone());
        }
        Meaning::Command { original: original.into(), is_kept }
    }

    /// Maps a possibly renamed command to its original name.
    pub fn original<'a>(&'a self, name: &'a [u8]) -> &'a [u8] {
        match self.meaning(name) {
            Some(Meaning::Command { original, .. }) => original,
            Some(Meaning::Unknown { .. }) | None => name,
        }
    }

    /// Returns whether `name` refers to the same command on the replica, so that it can be sent as is.
    pub fn is_kept(&self, name: &[u8]) -> bool {
        match (self.meaning(name), &self.missing) {
            (Some(Meaning::Command { is_kept, .. }), _) => *is_kept,
            (Some(Meaning::Unknown { .. }), _) => false,
            // The replica may lack a command that a script of another sidecar calls.
            (None, Some(missing)) => {
                missing.is_empty()
                    || !missing.contains_key(&name.to_ascii_uppercase())
                        && !name.eq_ignore_ascii_case(b"EVAL")
            }
            (None, None) => true,
        }
    }

    fn meaning(&self, name: &[u8]) -> Option<&Meaning> {
        // Most links never have an entry, and must not pay for a copy of the name.
        if self.asked.is_empty() { None } else { self.asked.get(&name.to_ascii_uppercase()) }
    }

    /// Rewrites a command using the rules for its original name, then substitutes the replica's command names.
    /// `database_left_out` is true if the replica lacks the selected database.
    pub fn rewrite(
        &self,
        rules: &mut Rules,
        command: Command,
        limits: &Limits,
        in_transaction: bool,
        database_left_out: bool,
    ) -> Rewritten {
        let has_original_names =
            self.missing.as_ref().is_none_or(HashMap::is_empty) && self.script_refusal.is_none();
        let is_script = self.is_original(&command, "EVAL");
        if self.asked.is_empty() && has_original_names && !is_script {
            return rules.rewrite_in(command, limits, database_left_out);
        }
        let sent = command.clone();
        let mut command = command;
        let name = sent.first().cloned().unwrap_or_default();
        match (self.meaning(&name), command.first_mut()) {
            (Some(Meaning::Unknown { why, .. }), _) => {
                let mut lost = Rewritten::default();
                lost.lose("unknown-command", &sent, why);
                rules.leave_out(&sent, &mut lost);
                self.put_names_or_drop(&mut lost.commands);
                return lost;
            }
            (Some(Meaning::Command { original, .. }), Some(name)) => *name = original.clone(),
            _ => {}
        }
        let original = command.clone();
        let by_segue = if is_script { scripts::restore(&mut command) } else { None };
        let mut rewritten = rules.rewrite_in(command, limits, database_left_out);
        let is_unchanged = rewritten.rules.is_empty();
        if is_unchanged && self.is_kept(&name) && by_segue != Some(Restored::Changed) {
            return rewritten;
        }
        self.replace_deletions(&mut rewritten.commands);
        let own_scripts = if is_script { by_segue.is_some() } else { !is_unchanged };
        let wraps = rewritten.commands.len() > 1 && !in_transaction;
        let named = if wraps { self.check_transaction() } else { Ok(()) };
        let named = named.and_then(|()| {
            rewritten.commands.iter_mut().try_for_each(|command| self.put_names(command, own_scripts))
        });
        match named {
            Ok(()) if is_unchanged => rewritten.rules.push(RENAMED),
            Ok(()) => {}
            Err(lacking) => {
                rewritten.commands.clear();
                let why = match (&self.script_refusal, rules.pair().rdb.lacks_lua) {
                    (_, true) if *lacking == *b"EVAL" => {
                        "needs a script on the replica, which runs no Lua; load the module lua there"
                            .to_owned()
                    }
                    (Some(refusal), _) if *lacking == *b"EVAL" => {
                        format!("needs a script on the replica, which refuses it: {refusal}")
                    }
                    _ => format!(
                        "can't be executed by the replica, where {name} is disabled or has a name that Segue does not \
                         know; remove the rename-command of {name} there",
                        name = lacking.escape_ascii()
                    ),
                };
                rewritten.lose(DISABLED, &sent, &why);
                rules.leave_out(&original, &mut rewritten);
                self.put_names_or_drop(&mut rewritten.commands);
            }
        }
        rewritten
    }

    fn is_original(&self, command: &Command, original: &str) -> bool {
        command.first().is_some_and(|name| self.original(name).eq_ignore_ascii_case(original.as_bytes()))
    }

    /// Replaces `DEL` and `UNLINK` with `SINTERSTORE` if the replica has disabled both. A master sends them for expired keys even
    /// when clients can't use them.
    fn replace_deletions(&self, commands: &mut Vec<Command>) {
        let is_disabled = |name| self.replica_name(name).is_err();
        if !is_disabled(b"DEL") || is_disabled(b"SINTERSTORE") {
            return;
        }
        let replace = |command: Command| -> Vec<Command> {
            if ![&b"DEL"[..], b"UNLINK"].contains(&&*word(&command, 0)) {
                return vec![command];
            }
            let delete = |key| vec![Bytes::from_static(b"SINTERSTORE"), key, NO_KEY];
            command.into_iter().skip(1).map(delete).collect()
        };
        *commands = std::mem::take(commands).into_iter().flat_map(replace).collect();
    }

    /// Substitutes the replica's command names in `deletions`, dropping any commands that it can't execute.
    fn put_names_or_drop(&self, deletions: &mut Vec<Command>) {
        self.replace_deletions(deletions);
        deletions.retain_mut(|command| self.put_names(command, true).is_ok());
    }

    /// Checks that the replica has `MULTI` and `EXEC` under their original names, which Segue needs for its own transactions.
    fn check_transaction(&self) -> Result<(), Vec<u8>> {
        let lacks = |name: &&[u8]| self.missing.as_ref().is_some_and(|missing| missing.contains_key(*name));
        [&b"MULTI"[..], b"EXEC"].into_iter().find(lacks).map_or(Ok(()), |name| Err(name.to_vec()))
    }

    /// Substitutes the replica's name for a command and, if it is one of Segue's scripts, for the commands that the script calls.
    /// Fails with the original name of any command that the replica lacks.
    fn put_names(&self, command: &mut Command, is_own: bool) -> Result<(), Vec<u8>> {
        let original = word(command, 0);
        if is_own && original == b"EVAL" {
            if self.script_refusal.is_some() {
                return Err(original);
            }
            let mut names = Vec::new();
            for called in scripts::calls(command) {
                names.extend(self.replica_name(&called)?.map(|name| (called, name)));
            }
            scripts::rename_calls(command, &names);
        }
        if let (Some(name), Some(first)) = (self.replica_name(&original)?, command.first_mut()) {
            *first = name;
        }
        Ok(())
    }

    /// Returns the replica's name for a command, or `None` if it uses the original name. Fails with the original name if the
    /// replica lacks the command.
    fn replica_name(&self, original: &[u8]) -> Result<Option<Bytes>, Vec<u8>> {
        let Some(missing) = &self.missing else { return Ok(None) };
        let name_of = |original: &[u8]| match missing.get(original) {
            None => Some(Bytes::copy_from_slice(original)),
            Some(name) => name.clone(),
        };
        if !missing.contains_key(original) {
            return Ok(None);
        }
        let equivalent =
            || EQUIVALENT.iter().find(|(name, _)| *name == original).and_then(|(_, other)| name_of(other));
        name_of(original).or_else(equivalent).map(Some).ok_or_else(|| original.to_vec())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use segue_core::{LossPolicy, Release};

    use super::*;
    use crate::releases::Pair;

    fn rules() -> Rules {
        let release = |name: &str| name.parse::<Release>().unwrap();
        Rules::new(Pair::new(&release("redis-8.0"), &release("redis-6.0")).unwrap(), LossPolicy::Refuse)
    }

    #[test]
    fn every_command_that_a_script_calls_is_asked_for() {
        let newest = "redis-8.10".parse::<Release>().unwrap();
        let rules = Rules::new(Pair::new(&newest, &newest).unwrap(), LossPolicy::Refuse);
        let question = Names::default().question(b"zap", &rules).unwrap();
        let asked: HashSet<_> = question.iter().map(|name| name.to_vec()).collect();
        assert_eq!(asked.len(), question.len(), "a name is asked for twice");
        let all_scripts = vec![Bytes::new(), Bytes::from_static(include_bytes!("scripts.rs"))];
        let called = scripts::calls(&all_scripts);
        assert!(called.len() > 30);
        for name in called.iter().filter(|name| name.iter().all(u8::is_ascii_uppercase)) {
            assert!(asked.contains(name), "{}", name.escape_ascii());
        }
    }

    #[test]
    fn a_script_can_call_a_command_that_an_argument_names() {
        let eval = ["EVAL", "redis.call('GET',KEYS[1]) redis.call(ARGV[2],KEYS[1])", "1", "k", "a", "rpush"];
        let calls = scripts::calls(&eval.map(Bytes::from).to_vec());
        assert_eq!(calls.into_iter().collect::<Vec<_>>(), [b"GET".to_vec(), b"RPUSH".to_vec()]);
    }

    #[test]
    fn the_number_of_remembered_names_is_limited() {
        let (rules, mut names) = (rules(), Names::default());
        for number in 0..=NAMES_MAX {
            assert!(names.question(format!("name{number}").as_bytes(), &rules).is_some());
            names.learn(Ok(vec![Some("del".to_owned())]), Ok(vec![Some("del".to_owned())]));
            names.missing = Some(HashMap::new());
        }
        assert_eq!(names.asked.len(), 1);
        assert_eq!(names.original(format!("NAME{NAMES_MAX}").as_bytes()), b"DEL");
    }

    #[test]
    fn an_expired_retry_does_not_cancel_the_check_after_a_script() {
        let retry = Some(Retry { left: 0, wait: RETRY_WAIT });
        let mut names = Names { retry, has_sent_script: true, ..Names::of_both(&[]) };
        names.acknowledged();
        assert!(names.is_due());
    }
}
