//! Rewrites the command stream for a replica that has fewer databases than its master.
//!
//! When a `SELECT` fails, the replica stays in its previous database, so the following commands would modify the wrong keys.

use bytes::Bytes;

use super::{Lost, Rewritten, Rules, command, commands, eval, is_word, options, scripts};
use crate::resp::{self, Command};
use segue_core::Grade;

/// The loss kind, and rule name, for content in a database that the replica lacks.
pub const DATABASE: &str = "database";

/// Commands that can refer to a database other than the selected one.
const NAME_A_DATABASE: [&str; 3] = ["COPY", "MOVE", "SWAPDB"];

impl Rules {
    /// Returns whether this command could be affected by the replica having fewer databases. `left_out` is true if the replica
    /// lacks the selected database.
    pub fn needs_database(&self, name: &[u8], left_out: bool) -> bool {
        self.pair.rdb.configuration.databases.is_some() && (left_out || names_a_database(name))
    }

    /// Returns whether the replica lacks the database with this number.
    pub fn lacks_database(&self, db: Option<u64>) -> bool {
        db.is_some_and(|db| self.pair.rdb.configuration.lacks_database(db))
    }

    /// Rewrites a command that involves a database that the replica lacks. Returns `None` for any other command.
    pub fn rewrite_for_databases(&self, original: &Command, left_out: bool) -> Option<Rewritten> {
        let name = original.first()?;
        if !self.needs_database(name, left_out) {
            return None;
        }
        let key = original.get(1);
        let is = |expected: &str| name.eq_ignore_ascii_case(expected.as_bytes());
        if is("SWAPDB") {
            let [_, one, other] = original.as_slice() else { return None };
            return match (self.lacks(one), self.lacks(other)) {
                (false, false) => None,
                (true, true) => Some(rewritten(None, None)),
                (lacks_one, _) => {
                    let emptied = if lacks_one { other } else { one };
                    let flush = eval(scripts::FLUSH_DATABASE, &[], [emptied.clone()]);
                    let what = "a database that changed places with one that the replica lacks";
                    Some(rewritten(Some(flush), Some(lost(what.to_owned(), None))))
                }
            };
        }
        let named = if is("MOVE") { original.get(2) } else { options::last_value(original, "DB") };
        let word = name.escape_ascii();
        if left_out {
            if commands::find(name).is_some_and(|spec| spec.is_in_no_database) {
                return None;
            }
            // The command replaced a value that the replica still has.
            let moved_over = key.filter(|_| is_word(original, 3, "REPLACE"));
            let replaced = if is("COPY") { original.get(2) } else { moved_over };
            let delete = replaced
                .zip(named)
                .filter(|(_, db)| !self.lacks(db))
                .map(|(key, db)| eval(scripts::DELETE_IN_DATABASE, std::slice::from_ref(key), [db.clone()]));
            let what = format!("the command {word} in a database that the replica lacks");
            return Some(rewritten(delete, Some(lost(what, key))));
        }
        named.filter(|db| self.lacks(db))?;
        let moved = key.filter(|_| is("MOVE")).map(|key| command(["DEL".into(), key.into()]));
        let what = format!("the result of {word} into a database that the replica lacks");
        Some(rewritten(moved, Some(lost(what, key))))
    }

    fn lacks(&self, db: &Bytes) -> bool {
        self.lacks_database(number(db))
    }
}

/// Parses a command argument as a database number.
pub fn number(db: &[u8]) -> Option<u64> {
    resp::integer(db).and_then(|db| u64::try_from(db).ok())
}

fn names_a_database(name: &[u8]) -> bool {
    NAME_A_DATABASE.iter().any(|other| name.eq_ignore_ascii_case(other.as_bytes()))
}

fn rewritten(instead: Option<Command>, lost: Option<Lost>) -> Rewritten {
    Rewritten {
        commands: instead.into_iter().collect(),
        rules: vec![DATABASE],
        losses: lost.into_iter().collect(),
        is_unexecuted: false,
    }
}

fn lost(what: String, key: Option<&Bytes>) -> Lost {
    Lost { kind: DATABASE, grade: Grade::Data, what, key: key.cloned() }
}
