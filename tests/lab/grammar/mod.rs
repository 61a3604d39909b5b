//! Reads the grammar of write commands from a server's `COMMAND DOCS`, and generates random commands from it.

mod episode;
mod values;
mod writer;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result};
use redis::{Connection, Value, from_redis_value};

use crate::stores::Version;

pub use episode::{Episode, Step, Word, quoted};

/// Commands that are excluded from generation, each with the reason.
const LEFT_OUT: &[(&str, &str)] = &[
    ("CLUSTER", "needs a cluster"),
    ("EVAL", "wraps other commands"),
    ("EVALSHA", "wraps other commands"),
    ("FCALL", "needs a function"),
    ("FLUSHALL", "would delete the data of all other commands"),
    ("MIGRATE", "needs another server"),
    ("PFDEBUG", "is for developers of the server"),
    ("PUBLISH", "marks the end of each episode"),
    ("REPLICAOF", "has no data"),
    ("RESTORE-ASKING", "needs a cluster"),
    ("TRIMSLOTS", "needs a cluster"),
];

/// The syntax of a release's write commands.
#[derive(Debug)]
pub struct Grammar {
    commands: Vec<Documented>,
}

#[derive(Debug)]
struct Documented {
    /// The command's name in uppercase, followed by the subcommand, if any.
    name: Vec<String>,
    group: String,
    arguments: Vec<Argument>,
}

#[derive(Debug, Default)]
struct Argument {
    name: String,
    /// The argument's type, such as `key`, `integer`, `oneof` or `block`.
    kind: String,
    token: Option<String>,
    is_optional: bool,
    is_multiple: bool,
    repeats_token: bool,
    inside: Vec<Self>,
}

impl Argument {
    /// Returns the number of keywords, such as `GET`, in this argument and its nested arguments.
    fn words(&self) -> usize {
        usize::from(self.token.is_some()) + self.inside.iter().map(Self::words).sum::<usize>()
    }
}

impl Grammar {
    /// Queries the grammar from a server running 7.0 or later. Syntax introduced after `newest` is omitted, which yields the
    /// grammar of an older release.
    pub fn ask(store: &mut Connection, newest: Version) -> Result<Self> {
        let commands: Vec<Value> = redis::cmd("COMMAND").query(store)?;
        let mut writing = BTreeSet::new();
        commands.into_iter().try_for_each(|command| note_writing(command, &mut writing))?;
        let documents = redis::cmd("COMMAND").arg("DOCS").query(store)?;
        let mut grammar = Self { commands: Vec::new() };
        grammar.add(documents, newest, &writing)?;
        Ok(grammar)
    }

    fn add(
        &mut self,
        documents: BTreeMap<String, Value>,
        newest: Version,
        writing: &BTreeSet<String>,
    ) -> Result<()> {
        for (name, document) in documents {
            let mut fields: BTreeMap<String, Value> = from_redis_value(document)?;
            if let Some(subcommands) = fields.remove("subcommands") {
                self.add(from_redis_value(subcommands)?, newest, writing)?;
                continue;
            }
            let name = name.to_uppercase();
            let first = name.split('|').next().unwrap_or_default();
            let is_left_out = LEFT_OUT.iter().any(|(left_out, _)| *left_out == first);
            if is_left_out || !writing.contains(&name) || is_newer(&fields, newest)? {
                continue;
            }
            let arguments = fields.remove("arguments").map(|arguments| parse(arguments, newest));
            self.commands.push(Documented {
                name: name.split('|').map(str::to_owned).collect(),
                group: from_redis_value(fields.remove("group").context("no group")?)?,
                arguments: arguments.transpose()?.unwrap_or_default(),
            });
        }
        Ok(())
    }
}

/// Adds the write commands among a command and its subcommands to `names`. In an entry of the `COMMAND` reply, the name is the
/// first element, the flags are the third and the subcommands are the tenth.
fn note_writing(command: Value, names: &mut BTreeSet<String>) -> Result<()> {
    let mut parts = from_redis_value::<Vec<Value>>(command)?.into_iter();
    let name: String = from_redis_value(parts.next().context("a command without a name")?)?;
    let flags: Vec<String> = from_redis_value(parts.nth(1).context("a command without flags")?)?;
    if flags.iter().any(|flag| flag == "write") {
        names.insert(name.to_uppercase());
    }
    let subcommands: Vec<Value> = parts.nth(6).map(from_redis_value).transpose()?.unwrap_or_default();
    subcommands.into_iter().try_for_each(|subcommand| note_writing(subcommand, names))
}

fn parse(documented: Value, newest: Version) -> Result<Vec<Argument>> {
    let mut arguments = Vec::new();
    for mut fields in from_redis_value::<Vec<BTreeMap<String, Value>>>(documented)? {
        if is_newer(&fields, newest)? {
            continue;
        }
        let text = |field: &str| fields.get(field).cloned().map(from_redis_value::<String>).transpose();
        let flags: Option<Vec<String>> = fields.get("flags").cloned().map(from_redis_value).transpose()?;
        let has = |flag: &str| flags.iter().flatten().any(|found| found == flag);
        let mut argument = Argument {
            name: text("name")?.unwrap_or_default().replace('_', "-"),
            kind: text("type")?.unwrap_or_default(),
            token: text("token")?,
            is_optional: has("optional"),
            is_multiple: has("multiple"),
            repeats_token: has("multiple_token"),
            inside: Vec::new(),
        };
        if let Some(inside) = fields.remove("arguments") {
            argument.inside = parse(inside, newest)?;
            if argument.inside.is_empty() {
                continue;
            }
        }
        arguments.push(argument);
    }
    Ok(arguments)
}

fn is_newer(fields: &BTreeMap<String, Value>, newest: Version) -> Result<bool> {
    let Some(since) = fields.get("since") else { return Ok(false) };
    let since: String = from_redis_value(since.clone())?;
    let mut numbers = since.split('.').map(str::parse);
    let mut next = || numbers.next().transpose().map(Option::unwrap_or_default);
    Ok(Version::new(next()?, next()?, next()?) > newest)
}
