//! Prevents a replica from keeping stale values when a command is dropped.
//!
//! If the replica can't be given a key's new value, it must not keep the old one, so the key is deleted there. From then on,
//! every command that depends on the key's value is dropped too, until the master overwrites or deletes the key.
//!
//! Keys of a type that the replica lacks are not tracked: only commands for that type can modify them, and a script checks
//! whether they exist on the replica ([`super::families::keys`]). Bitmaps are the exception, because string commands can modify them, so
//! bitmaps dropped from a snapshot are tracked as well.

use std::collections::HashSet;

use bytes::Bytes;
use segue_core::{FaultKind, Grade, Limits, Loss};

use super::{
    Lost, Rewritten, command, databases, eval, is_restore,
    key_uses::{self, KeyUse, Use},
    scripts,
};
use crate::resp::{self, Command};

/// The loss kind, and rule name, for a command that depends on a key that the replica lacks.
pub const MISSING_KEY: &str = "missing-key";
/// The loss kind for a `RESTORE` payload that is dropped for a reason other than its type.
const UNREADABLE_PAYLOAD: &str = "restore-payload";
/// The loss kind for a bitmap, which string commands can modify.
const BITMAP: &str = "bitmap";
/// Commands that affect all keys in a database.
const ON_ALL_KEYS: [&[u8]; 3] = [b"FLUSHALL", b"FLUSHDB", b"SWAPDB"];
/// Estimated memory overhead per entry, in addition to the key's bytes.
const ENTRY_BYTES: usize = 64;

/// Tracks the master's keys that are missing on the replica even though it supports their types.
#[derive(Debug, Default)]
pub struct MissingKeys {
    /// The missing keys with their databases. The database is `None` if the master hadn't yet selected one on this link.
    keys: HashSet<(Option<u64>, Bytes)>,
    bytes: usize,
    db: Option<u64>,
}

impl MissingKeys {
    pub fn select(&mut self, db: Option<u64>) {
        self.db = db.or(self.db);
    }

    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Returns whether a command that needs no rewriting can be forwarded because it touches no key that the replica is missing.
    /// Returns `None` if more input is needed. `command` holds the buffered input, which may include later commands.
    pub fn passes(
        &self,
        name: &[u8],
        command: &[u8],
        held_bytes_max: usize,
    ) -> Result<Option<bool>, FaultKind> {
        if self.keys.is_empty() || key_uses::has_no_key(name) {
            return Ok(Some(self.keys.is_empty() || !is_on_all_keys(name)));
        }
        if !key_uses::has_one_key(name) {
            return Ok(Some(false));
        }
        let start = command.get(..held_bytes_max).unwrap_or(command);
        Ok(match resp::argument(start, 1)? {
            Some(key) => Some(!self.has(self.db, &Bytes::copy_from_slice(key))),
            None if start.len() < held_bytes_max => None,
            None => Some(false),
        })
    }

    /// Records a value dropped from the snapshot, if later commands could modify it.
    pub fn lost_in_snapshot(&mut self, loss: &Loss) {
        if let Some(key) = loss.key.as_ref().filter(|_| is_changed_as_string(loss)) {
            self.insert_in(Some(loss.db), key.clone().into());
        }
    }

    /// Returns an error if the list of keys missing on the replica exceeds the link's memory limit. The error leads to a full
    /// sync, which restores those keys.
    pub fn check(&self, limits: &Limits) -> Result<(), FaultKind> {
        if self.bytes <= limits.held_bytes_max {
            return Ok(());
        }
        let what = "the list of keys that the replica lacks";
        Err(FaultKind::TooLarge { what, limit: "held_bytes_max", max: limits.held_bytes_max })
    }

    /// Drops a command that depends on a missing key, and marks the keys that it would have written as missing. Returns `None`
    /// for any other command.
    pub fn leave_out(&mut self, command: &Command) -> Option<Rewritten> {
        if self.keys.is_empty() {
            return None;
        }
        let uses = key_uses::of(command);
        let needs = |used: &&KeyUse| matches!(used.usage, Use::Read | Use::Change | Use::Take);
        let needed = uses.iter().filter(needs).find(|used| self.has(self.db, &used.key))?.key.clone();
        let mut rewritten = Rewritten { rules: vec![MISSING_KEY], ..Rewritten::default() };
        let name = command.first().map(|name| name.escape_ascii().to_string()).unwrap_or_default();
        let what = format!("the command {name} needs a key that was omitted");
        let written = |used: &&KeyUse| matches!(used.usage, Use::Change | Use::Replace);
        let is_new = |used: &&KeyUse| !self.has(self.database(used), &used.key);
        let lost: Vec<_> = uses.iter().filter(written).filter(is_new).collect();
        let named = if lost.is_empty() { vec![&needed] } else { lost.iter().map(|used| &used.key).collect() };
        let report = |key: &Bytes| Lost {
            kind: MISSING_KEY,
            grade: Grade::Data,
            what: what.clone(),
            key: Some(key.clone()),
        };
        rewritten.losses = named.into_iter().map(report).collect();
        rewritten.commands = deletions(&lost);
        for used in uses.iter().filter(|used| used.usage == Use::Take) {
            self.remove(self.db, &used.key);
        }
        lost.into_iter().for_each(|used| self.insert(used));
        Some(rewritten)
    }

    /// Updates the missing keys after a command has been rewritten. If the command was dropped, adds commands that delete the
    /// keys it would have written.
    pub fn follow(&mut self, command: &Command, rewritten: &mut Rewritten) {
        let is_lost = rewritten.is_unexecuted
            || rewritten.commands.is_empty() && rewritten.losses.iter().any(|lost| lost.grade == Grade::Data);
        if !is_lost {
            return self.replaced(command);
        }
        let is_unexecuted = rewritten.is_unexecuted;
        if is_unexecuted {
            rewritten.commands.clear();
        }
        let uses = key_uses::of(command);
        let is_outdated =
            |used: &&KeyUse| used.usage == Use::Replace || is_unexecuted && used.usage != Use::Read;
        let outdated: Vec<_> = uses.iter().filter(is_outdated).collect();
        let Some(first) = rewritten.losses.first() else { return };
        let kind = first.kind;
        let what = first.what.clone();
        for used in &outdated {
            if !rewritten.losses.iter().any(|lost| lost.key.as_ref() == Some(&used.key)) {
                let key = Some(used.key.clone());
                rewritten.losses.push(Lost { kind, grade: Grade::Data, what: what.clone(), key });
            }
        }
        rewritten.commands.extend(deletions(&outdated));
        for used in outdated {
            if matches!(used.usage, Use::Remove | Use::Take) {
                self.remove(self.db, &used.key);
            } else if can_be_held(command, kind) {
                self.insert(used);
            }
        }
    }

    /// Handles a command such as `MOVE` or `COPY` that is dropped because the replica lacks the selected database. If its
    /// destination is in a database that the replica has, marks the destination key as missing.
    pub fn lost_elsewhere(&mut self, command: &Command, is_held: impl Fn(Option<u64>) -> bool) {
        for used in key_uses::of(command).iter().filter(|used| used.db.is_some()) {
            if is_held(self.database(used)) {
                self.insert(used);
            }
        }
    }

    /// Stops tracking the keys that a command has overwritten or removed.
    fn replaced(&mut self, command: &Command) {
        if self.keys.is_empty() {
            return;
        }
        let name = super::word(command, 0);
        if is_on_all_keys(&name) {
            return self.on_all_keys(&name, command);
        }
        for used in key_uses::of(command) {
            if matches!(used.usage, Use::Replace | Use::Remove | Use::Take) {
                self.remove(self.database(&used), &used.key);
            }
        }
    }

    #[allow(clippy::iter_over_hash_type, clippy::disallowed_methods, reason = "only a set and a sum result")]
    fn on_all_keys(&mut self, name: &[u8], command: &Command) {
        let swapped = [1, 2].map(|at| command.get(at).and_then(|db| databases::number(db)));
        let selected = self.db;
        for (db, key) in std::mem::take(&mut self.keys) {
            let db = match name {
                b"SWAPDB" if db == swapped[0] => swapped[1],
                b"SWAPDB" if db == swapped[1] => swapped[0],
                b"SWAPDB" => db,
                b"FLUSHDB" if db != selected => db,
                _ => continue,
            };
            self.keys.insert((db, key));
        }
        self.bytes = self.keys.iter().map(|(_, key)| key.len() + ENTRY_BYTES).sum();
    }

    /// Returns whether a key is missing. A key recorded without a database matches in every database.
    fn has(&self, db: Option<u64>, key: &Bytes) -> bool {
        // `HashSet` compares whole entries, and a copy of `Bytes` copies no bytes.
        self.keys.contains(&(db, key.clone())) || self.keys.contains(&(None, key.clone()))
    }

    fn insert(&mut self, used: &KeyUse) {
        // A part of the command would keep all of it in memory.
        self.insert_in(self.database(used), Bytes::copy_from_slice(&used.key));
    }

    fn insert_in(&mut self, db: Option<u64>, key: Bytes) {
        let bytes = key.len() + ENTRY_BYTES;
        if self.keys.insert((db, key)) {
            self.bytes += bytes;
        }
    }

    fn remove(&mut self, db: Option<u64>, key: &Bytes) {
        if self.keys.remove(&(db, key.clone())) {
            self.bytes = self.bytes.saturating_sub(key.len() + ENTRY_BYTES);
        }
    }

    fn database(&self, used: &KeyUse) -> Option<u64> {
        used.db.as_ref().map_or(self.db, |db| databases::number(db))
    }
}

fn is_on_all_keys(name: &[u8]) -> bool {
    ON_ALL_KEYS.iter().any(|other| name.eq_ignore_ascii_case(other))
}

/// Returns whether the replica supports the type of value that a dropped command wrote, in which case later commands could modify
/// it.
fn can_be_held(command: &Command, kind: &str) -> bool {
    let is_whole_value = command.first().is_some_and(|name| is_restore(name));
    let is_of_module = ["module-command", "unknown-command"].contains(&kind);
    !is_of_module && (!is_whole_value || [UNREADABLE_PAYLOAD, BITMAP].contains(&kind))
}

/// Returns whether the dropped value is a bitmap, which string commands known to the replica can still modify.
pub fn is_changed_as_string(loss: &Loss) -> bool {
    loss.kind == BITMAP
}

/// Builds the commands that delete these keys.
fn deletions(keys: &[&KeyUse]) -> Vec<Command> {
    let here = keys.iter().filter(|used| used.db.is_none()).map(|used| used.key.clone());
    let mut delete = command(["DEL".into()]);
    for key in here {
        if !delete.contains(&key) || delete.first() == Some(&key) {
            delete.push(key);
        }
    }
    let elsewhere = keys.iter().filter_map(|used| {
        let key = std::slice::from_ref(&used.key);
        let db = used.db.clone()?;
        Some(eval(scripts::DELETE_IN_DATABASE, key, [db]))
    });
    let here = Some(delete).filter(|delete| delete.len() > 1);
    here.into_iter().chain(elsewhere).collect()
}
