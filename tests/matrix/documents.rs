//! Compares the command documentation of the newest servers with the translator's rules.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use redis::{Value, from_redis_value};
use segue_lab::{
    server::{Options, Server},
    stores::{self, Family, Store},
};
use segue_redis::{
    releases::{Since, StoreKind, StoreVersion},
    rules::{
        Spec, commands,
        key_uses::{self, Use},
    },
};

const FAMILIES: [Family; 2] = [Family::Redis, Family::Valkey];

type Number = (u16, u16, u16);
const OLDEST_SUPPORTED: Number = (5, 0, u16::MAX);
const FORKED: Number = (7, 2, u16::MAX);
/// Distance units. The server documents them as options, but they are part of a radius or box argument.
const UNITS: [&str; 4] = ["M", "KM", "FT", "MI"];

/// A master of an unknown release may add keywords to any command, so the rules must know the existing keywords of every command.
#[test]
fn every_documented_form_is_known_to_the_rules() -> Result<()> {
    let mut missing = Vec::new();
    for newest in FAMILIES.map(stores::newest) {
        let newest = newest.to_string();
        for found in documents(&newest)? {
            found.check(&mut |what| missing.push(format!("{newest}: {what}")));
        }
    }
    ensure!(
        missing.is_empty(),
        "{} gaps in translators/redis/src/rules:\n{}",
        missing.len(),
        missing.join("\n")
    );
    Ok(())
}

/// Sample commands whose keys aren't simply their first argument.
const OTHER_KEYS: &[&str] = &[
    "BITOP OR d a b",
    "COPY a b",
    "DEL a b",
    "EVAL x 1 k a",
    "EVALSHA x 1 k a",
    "GEORADIUS s 1 2 3 km STORE d",
    "GEORADIUSBYMEMBER s m 3 km STOREDIST d",
    "GEOSEARCHSTORE d s FROMMEMBER m BYRADIUS 3 km",
    "LMOVE a b LEFT RIGHT",
    "LMOVEM a b LEFT RIGHT COUNT 1 OBO",
    "MSET a 1 b 2",
    "MSETEX 2 a 1 b 2",
    "MSETNX a 1 b 2",
    "PFCOUNT a b",
    "PFDEBUG ENCODING a",
    "PFMERGE d a b",
    "RENAME a b",
    "RENAMENX a b",
    "RPOPLPUSH a b",
    "SDIFFSTORE d a b",
    "SINTERSTORE d a b",
    "SMOVE a b m",
    "SORT a STORE d",
    "SUNIONSTORE d a b",
    "UNLINK a b",
    "XGROUP CREATE k g 0",
    "XREADGROUP GROUP g c STREAMS a b 0 0",
    "ZDIFFSTORE d 2 a b",
    "ZINTERSTORE d 2 a b",
    "ZRANGESTORE d s 0 1",
    "ZUNIONSTORE d 2 a b",
];

/// Servers also report which keys a command overwrites or deletes.
#[test]
fn the_rules_know_the_keys_of_every_command() -> Result<()> {
    let mut wrong = Vec::new();
    for newest in FAMILIES.map(stores::newest) {
        let server = Server::start(&Store::want(&newest.to_string())?, Options::new())?;
        let mut client = server.client()?;
        for Spec { name, .. } in commands::all() {
            let info: Vec<Option<Vec<Value>>> =
                redis::cmd("COMMAND").arg(&["INFO", name]).query(&mut client)?;
            let Some(mut info) = info.into_iter().next().flatten() else { continue };
            let arity: i64 = from_redis_value(info.remove(1))?;
            let example = OTHER_KEYS.iter().find(|text| text.split(' ').next() == Some(name));
            let plain = || [*name, "k"].into_iter().chain(std::iter::repeat("1"));
            let words: Vec<&str> = match example {
                Some(example) => example.split(' ').collect(),
                None => plain().take(usize::try_from(arity.abs())?).collect(),
            };
            let told: Result<Vec<(String, Vec<String>)>, _> =
                redis::cmd("COMMAND").arg("GETKEYSANDFLAGS").arg(&words).query(&mut client);
            let mut told: Vec<_> = match told {
                Ok(told) => told.into_iter().map(|(key, flags)| (key, replaced_or_removed(&flags))).collect(),
                Err(error)
                    if ["no key arguments", "Invalid command"]
                        .iter()
                        .any(|none| error.to_string().contains(none)) =>
                {
                    Vec::new()
                }
                Err(error) => return Err(error).context(words.join(" ")),
            };
            let command = words.iter().map(|word| word.as_bytes().to_vec().into()).collect();
            // MOVE replaces the same key in another database.
            let own = key_uses::of(&command).into_iter().filter(|used| used.db.is_none());
            let mut own: Vec<_> = own
                .map(|used| {
                    let usage = Some(used.usage).filter(|usage| matches!(usage, Use::Replace | Use::Remove));
                    (String::from_utf8_lossy(&used.key).into_owned(), usage)
                })
                .collect();
            told.sort_by(|one, other| one.0.cmp(&other.0));
            own.sort_by(|one, other| one.0.cmp(&other.0));
            // GETSET reads the old value only for its client.
            if told != own && *name != "GETSET" {
                wrong.push(format!("{newest}: {}: {told:?}, its entry says {own:?}", words.join(" ")));
            }
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

fn replaced_or_removed(flags: &[String]) -> Option<Use> {
    let has = |flag: &str| flags.iter().any(|other| other == flag);
    if has("OW") { Some(Use::Replace) } else { has("RM").then_some(Use::Remove) }
}

/// A write command, or a subcommand of one (`XGROUP|CREATE`), as its server documents it.
struct Documented {
    line: StoreKind,
    name: String,
    since: Number,
    arguments: Vec<Argument>,
}

struct Argument {
    name: String,
    token: Option<String>,
    /// The release that introduced the argument, inherited from the enclosing argument if not documented.
    since: Option<Number>,
    has_tokens_inside: bool,
}

impl Documented {
    fn command(&self) -> &str {
        self.name.split('|').next().unwrap_or_default()
    }

    fn check(&self, missing: &mut impl FnMut(String)) {
        let (name, command) = (&self.name, self.command());
        if commands::all().any(|spec| spec.sent_for.contains(&name.as_str())) {
            return;
        }
        let Some(spec) = commands::find(command.as_bytes()) else {
            return missing(format!(
                "{name} (since {:?}) is unknown: add it to COMMANDS of its family, or to `sent_for` of the \
                 command that masters send instead",
                self.since
            ));
        };
        let whole = name == command;
        if whole && !self.agrees(spec.since, self.since) {
            missing(format!("{name} is documented since {:?}, its entry says {}", self.since, spec.since));
        }
        if self.since > OLDEST_SUPPORTED && spec.rules.is_empty() {
            missing(format!("{name} (since {:?}) has no rule: add one to its entry", self.since));
        }
        for argument in &self.arguments {
            match &argument.token {
                Some(token) => self.check_token(spec, argument, token, missing),
                None => self.check_argument(spec, argument, missing),
            }
        }
    }

    fn check_token(&self, spec: &Spec, argument: &Argument, token: &str, missing: &mut impl FnMut(String)) {
        let (name, command) = (&self.name, self.command());
        let newer = argument.since.filter(|since| *since > OLDEST_SUPPORTED.max(self.since));
        // Signs such as `~`, `*` and `$` are values.
        let is_value = !token.starts_with(|first: char| first.is_ascii_alphabetic())
            || command.starts_with("GEO") && UNITS.contains(&token);
        if spec.unsent_options.contains(&token) || is_value {
            return;
        }
        let places = || spec.options.iter();
        let ends = places().any(|options| options.end_word() == Some(token));
        let word = places()
            .flat_map(|options| options.words)
            .find(|word| word.text.split(' ').any(|part| part == token));
        match word {
            None if !ends => missing(format!(
                "{name} has the option {token} (since {newer:?}), which its entry does not list: add it, and a rule \
                 if it is new, or add it to `unsent_options` if masters send something else"
            )),
            Some(word) if newer.is_some_and(|newer| !self.agrees(word.since, newer)) => {
                missing(format!(
                    "{name} {token} is documented since {newer:?}, its entry says {}",
                    word.since
                ));
            }
            Some(word) if word.since.has(self.level(OLDEST_SUPPORTED)) => {}
            _ => {
                // A command that is itself new has one rule for all its options.
                let is_in = |form: &str| form.split([' ', '|', '[', ']']).any(|word| word == token);
                let of_all = self.since > OLDEST_SUPPORTED && newer.is_none();
                let has_rule = spec.rules.iter().any(|rule| of_all || is_in(rule.form));
                if !has_rule {
                    missing(format!("{name} {token} has no rule: add one whose form names it"));
                }
            }
        }
    }

    /// Checks an argument without a keyword, such as the count of LPOP.
    fn check_argument(&self, spec: &Spec, argument: &Argument, missing: &mut impl FnMut(String)) {
        let Some(since) = argument.since.filter(|since| *since > OLDEST_SUPPORTED.max(self.since)) else {
            return;
        };
        if !argument.has_tokens_inside && !spec.rules.iter().any(|rule| self.agrees(rule.since, since)) {
            let (name, argument) = (&self.name, &argument.name);
            missing(format!("{name} has the argument {argument} since {since:?}: add a rule to its entry"));
        }
    }

    /// Returns true if the rule tables and the documentation agree on the major and minor version.
    fn agrees(&self, since: Since, documented: Number) -> bool {
        if documented <= OLDEST_SUPPORTED {
            return since.has(self.level(OLDEST_SUPPORTED));
        }
        let before = match documented {
            (major, 0, 0) => (major - 1, u16::MAX, u16::MAX),
            (major, minor, 0) => (major, minor - 1, u16::MAX),
            (major, minor, patch) => (major, minor, patch - 1),
        };
        since.has(self.level(documented)) && !since.has(self.level(before))
    }

    /// Returns the server version that a documented number stands for. Forks document inherited features by the
    /// version numbers of Redis.
    fn level(&self, number: Number) -> StoreVersion {
        let line = if number <= FORKED { StoreKind::Redis } else { self.line };
        StoreVersion { line, major: number.0, minor: number.1, patch: number.2 }
    }
}

/// Returns the documentation of all commands that write or may be replicated for another reason.
fn documents(store: &str) -> Result<Vec<Documented>> {
    let store = Store::want(store)?;
    let line = if store.family == Family::Valkey { StoreKind::Valkey } else { StoreKind::Redis };
    let server = Server::start(&store, Options::new())?;
    let mut client = server.client()?;
    let commands: Vec<Value> = redis::cmd("COMMAND").query(&mut client)?;
    let mut replicated = BTreeSet::new();
    commands.into_iter().try_for_each(|command| note_replicated(command, &mut replicated))?;
    let mut found = Vec::new();
    collect(redis::cmd("COMMAND").arg("DOCS").query(&mut client)?, line, &replicated, &mut found)?;
    ensure!(found.len() > 80, "{} documents only {} write commands", store.name(), found.len());
    Ok(found)
}

/// Adds a command and its subcommands to `names` if they can be replicated. In a `COMMAND` entry, the name is the first field, the
/// flags the third and the subcommands the tenth.
fn note_replicated(command: Value, names: &mut BTreeSet<String>) -> Result<()> {
    let mut parts = from_redis_value::<Vec<Value>>(command)?.into_iter();
    let name: String = from_redis_value(parts.next().context("a command without a name")?)?;
    let flags: Vec<String> = from_redis_value(parts.nth(1).context("a command without flags")?)?;
    if flags.iter().any(|flag| flag == "write" || flag == "may_replicate") {
        names.insert(name.to_uppercase());
    }
    let subcommands: Vec<Value> = parts.nth(6).map(from_redis_value).transpose()?.unwrap_or_default();
    subcommands.into_iter().try_for_each(|subcommand| note_replicated(subcommand, names))
}

fn collect(
    documents: BTreeMap<String, Value>,
    line: StoreKind,
    replicated: &BTreeSet<String>,
    found: &mut Vec<Documented>,
) -> Result<()> {
    for (name, document) in documents {
        let mut fields: BTreeMap<String, Value> = from_redis_value(document)?;
        if let Some(subcommands) = fields.remove("subcommands") {
            collect(from_redis_value(subcommands)?, line, replicated, found)?;
        }
        let name = name.to_uppercase();
        if replicated.contains(&name) {
            let since = number(fields.remove("since").context("no since")?)?;
            let mut arguments = Vec::new();
            if let Some(documented) = fields.remove("arguments") {
                flatten(documented, None, &mut arguments)?;
            }
            found.push(Documented { line, name, since, arguments });
        }
    }
    Ok(())
}

/// Appends the documented arguments to `arguments`, each followed by its nested arguments. Returns true if any has a keyword.
fn flatten(documented: Value, around: Option<Number>, arguments: &mut Vec<Argument>) -> Result<bool> {
    let mut any_token = false;
    for argument in from_redis_value::<Vec<BTreeMap<String, Value>>>(documented)? {
        let text = |field: &str| argument.get(field).cloned().map(from_redis_value::<String>).transpose();
        let own = argument.get("since").cloned().map(number).transpose()?;
        let (token, since) = (text("token")?, own.or(around));
        let at = arguments.len();
        any_token |= token.is_some();
        let name = text("name")?.unwrap_or_default();
        arguments.push(Argument { name, token, since, has_tokens_inside: false });
        if let Some(inside) = argument.get("arguments") {
            let has_tokens_inside = flatten(inside.clone(), since, arguments)?;
            any_token |= has_tokens_inside;
            if let Some(outer) = arguments.get_mut(at) {
                outer.has_tokens_inside = has_tokens_inside;
            }
        }
    }
    Ok(any_token)
}

/// Parses a version such as `7.0.0`.
fn number(since: Value) -> Result<Number> {
    let text: String = from_redis_value(since)?;
    let mut numbers = text.split('.').map(str::parse);
    let mut next = || numbers.next().transpose().map(Option::unwrap_or_default);
    Ok((next()?, next()?, next()?))
}
