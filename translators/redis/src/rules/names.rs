//! Finds out what the names of commands stand for, because servers can rename and disable commands.
//!
//! A client's command is replicated under the name that the client used. A command that the master issues itself,
//! such as the `DEL` of an expired key, has its original name. A replica that renames `DEL` like its master needs the
//! new name in both cases.
//!
//! The servers are asked before the first command, and again when a name appears that the tables lack. A server that
//! gives no answer is asked again later. Until then, every name counts as an original one.
//!
//! With the names, the replica reports whether it refuses scripts. Before 7.0, it does so while it can't save its data, although it
//! executes all other commands of its master. That can begin at any time, so it is asked again a second after a script was sent.

use std::collections::HashMap;

use bytes::Bytes;
use segue_core::{Limits, effect::CommandNames};

use super::{
    Rewritten, Rules, commands,
    scripts::{self, Restored},
    word,
};
use crate::resp::Command;

/// The names that the two servers of a link have for their commands. All keys are in upper case.
#[derive(Default)]
pub struct Names {
    /// Names that the tables lack.
    asked: HashMap<Vec<u8>, Meaning>,
    /// Commands that the replica lacks under their original name, with the name that it has for each, if known.
    /// Absent until the replica has answered.
    missing: Option<HashMap<Vec<u8>, Option<Bytes>>>,
    /// The question that is open.
    in_question: InQuestion,
    /// The replica has to be asked before the next command.
    is_due: bool,
    retry: Option<Retry>,
    /// The reason why the replica refuses scripts.
    script_refusal: Option<String>,
    /// The replica was sent a script, and has not been asked since.
    has_sent_script: bool,
}

#[derive(Default)]
struct InQuestion {
    /// A name that the tables lack.
    new: Option<Bytes>,
    /// Original names of commands.
    needed: Vec<Bytes>,
}

enum Meaning {
    /// The command with this original name. `is_kept`: the replica has the same name for it.
    Command { original: Bytes, is_kept: bool },
    /// The meaning is unknown, for this reason. `is_final`: the servers have answered.
    Unknown { why: String, is_final: bool },
}

/// The wait until a server that gave no answer is asked again, in acknowledgements of the replica. It sends one every
/// second.
struct Retry {
    left: u32,
    wait: u32,
}

/// Most names that are remembered for a link. Beyond that, all of them are forgotten and asked for again.
const NAMES_MAX: usize = 1024;
/// The first wait, which doubles with every question that gets no answer.
const RETRY_WAIT: u32 = 15;
const RETRY_WAIT_MAX: u32 = 960;
/// The loss of a command for which the replica has no name.
pub const DISABLED: &str = "disabled-command";
/// The rule for a command that differs only in its name.
const RENAMED: &str = "renamed-command";
/// Commands without effect on the data. The replica can do without them.
const DISPENSABLE: &[&str] = &["PING", "REPLCONF"];
/// Commands that can stand for each other.
const EQUIVALENT: [(&[u8], &[u8]); 2] = [(b"DEL", b"UNLINK"), (b"UNLINK", b"DEL")];

/// A key that no server has. To store an intersection with it deletes a key of any type.
const NO_KEY: Bytes = Bytes::from_static(b"segue:no-such-key");

impl Names {
    /// Creates the names for a replica, which is asked before the first command.
    pub fn of_replica() -> Self {
        Self { is_due: true, ..Self::default() }
    }

    /// Creates the names of two servers that have renamed the same commands, given as pairs of the original name and the
    /// new one.
    pub fn of_both(renamed: &[(String, String)]) -> Self {
        let name = |name: &str| Bytes::from(name.to_ascii_uppercase());
        let meaning = |original: &str| Meaning::Command { original: name(original), is_kept: true };
        let asked = renamed.iter().map(|(original, new)| (name(new).to_vec(), meaning(original)));
        let missing =
            renamed.iter().map(|(original, new)| (name(original).to_vec(), Some(new.clone().into())));
        Self { asked: asked.collect(), missing: Some(missing.collect()), ..Self::default() }
    }

    /// Returns the names to ask the servers for before a command with this name is read.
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

    /// Returns whether the servers have to be asked before the next command, whatever its name is.
    pub const fn is_due(&self) -> bool {
        self.is_due
    }

    /// Counts an acknowledgement of the replica. Once the wait is over, servers that gave no answer are asked again.
    pub fn acknowledged(&mut self) {
        self.is_due |= self.has_sent_script || self.script_refusal.is_some();
        let Some(Retry { left, .. }) = &mut self.retry else { return };
        *left = left.saturating_sub(1);
        if *left == 0 {
            self.asked.retain(|_, meaning| !matches!(meaning, Meaning::Unknown { is_final: false, .. }));
            self.is_due = self.missing.is_none();
        }
    }

    /// Takes the answers of the replica and of the master.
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

    /// Notes whether the replica is sent a script.
    pub fn note_sent(&mut self, commands: &[Command]) {
        let is_script =
            |command: &Command| command.get(1).is_some_and(|text| scripts::written_by_segue(text).is_some());
        self.has_sent_script |= commands.iter().any(is_script);
    }

    /// Takes the reason why the replica refuses scripts. Returns true if it has probably refused one that was sent since it was asked
    /// last.
    pub fn learn_script_refusal(&mut self, refusal: Option<String>) -> bool {
        self.script_refusal = refusal;
        std::mem::take(&mut self.has_sent_script) && self.script_refusal.is_some()
    }

    /// Takes the original names that the replica found for `needed`.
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

    /// Returns the original name of a command.
    pub fn original<'a>(&'a self, name: &'a [u8]) -> &'a [u8] {
        match self.meaning(name) {
            Some(Meaning::Command { original, .. }) => original,
            Some(Meaning::Unknown { .. }) | None => name,
        }
    }

    /// Returns whether the replica knows this name as the same command.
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

    /// Rewrites a command by the rules of its original command, with the names that the replica has.
    /// `database_left_out` indicates whether the replica lacks the selected database.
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
        let (sent, mut command) = (command.clone(), command);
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

    /// Replaces deletions if the replica has disabled `DEL` and `UNLINK`. A master sends them for expired keys also where no
    /// client can.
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

    /// Puts the replica's names into deletions, and drops those that it can't execute.
    fn put_names_or_drop(&self, deletions: &mut Vec<Command>) {
        self.replace_deletions(deletions);
        deletions.retain_mut(|command| self.put_names(command, true).is_ok());
    }

    /// Returns an error if the replica can't execute a transaction that Segue writes.
    fn check_transaction(&self) -> Result<(), Vec<u8>> {
        let lacks = |name: &&[u8]| self.missing.as_ref().is_some_and(|missing| missing.contains_key(*name));
        [&b"MULTI"[..], b"EXEC"].into_iter().find(lacks).map_or(Ok(()), |name| Err(name.to_vec()))
    }

    /// Replaces the name of a command by the one that the replica has, and the names that one of Segue's scripts calls.
    /// Returns the original name as an error if the replica has none.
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

    /// Returns the replica's name for a command, or `None` for the original one. If it has none, the original name is
    /// the error.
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
}
