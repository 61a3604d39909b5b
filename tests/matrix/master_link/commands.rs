//! Checks the commands that a link tracks against the command tables of real servers.

use anyhow::{Result, ensure};
use redis::Value;
use segue_lab::{
    server::{Options, Server},
    stores::{self, Store},
};
use segue_redis::carry::{is_blocking, is_followed};

/// ACL categories of the commands that may leave state on the connection or in the server's script cache.
const SESSION_CATEGORIES: [&str; 4] = ["@connection", "@transaction", "@pubsub", "@scripting"];

/// Commands in [`SESSION_CATEGORIES`] that leave no state. A container command stands for all its subcommands.
const STATELESS: &[&str] = &[
    // It takes a range of indexes, not a cursor.
    "arscan",
    // It exists only in a cluster, where links don't lead to a master.
    "asking",
    "client|getname",
    "client|getredir",
    "client|help",
    "client|id",
    "client|info",
    "client|kill",
    "client|list",
    "client|pause",
    "client|trackinginfo",
    "client|unblock",
    "client|unpause",
    "command",
    "echo",
    "fcall",
    "fcall_ro",
    "function",
    "ping",
    "publish",
    "pubsub",
    "script|exists",
    "script|help",
    "script|kill",
    "script|show",
    "spublish",
];

struct Command {
    name: String,
    /// The command's flags and ACL categories.
    traits: Vec<String>,
}

fn items(value: &Value) -> &[Value] {
    value.as_sequence().unwrap_or_default()
}

fn words(value: &Value) -> Vec<String> {
    items(value).iter().filter_map(|word| redis::from_redis_value_ref(word).ok()).collect()
}

/// Returns the commands in a reply to `COMMAND`, with subcommands in place of their containers.
fn commands(reply: &Value) -> Result<Vec<Command>> {
    let mut all = Vec::new();
    for entry in items(reply) {
        let field = |index: usize| items(entry).get(index).unwrap_or(&Value::Nil);
        match commands(field(9))? {
            subcommands if !subcommands.is_empty() => all.extend(subcommands),
            _ => {
                let traits = [words(field(2)), words(field(6))].concat();
                all.push(Command { name: redis::from_redis_value_ref(field(0))?, traits });
            }
        }
    }
    Ok(all)
}

fn is_overlooked(Command { name, traits }: &Command) -> bool {
    let words: Vec<_> = name.split('|').collect();
    let has = |wanted: &str| traits.iter().any(|own| own == wanted);
    let is_scan = name.ends_with("scan") && !name.starts_with("cluster");
    let may_leave_state = is_scan || SESSION_CATEGORIES.into_iter().any(has);
    // Before 7.0, a server doesn't list subcommands.
    let is_listed = STATELESS.contains(&&**name)
        || STATELESS.contains(&words[0])
        || ["client", "script"].contains(&&**name);
    if has("blocking") || has("@blocking") {
        let is_known_wait = name.starts_with("wait") && is_followed(&words);
        return !(is_blocking(name) || is_known_wait);
    }
    may_leave_state && !is_listed && !is_followed(&words)
}

#[test]
fn a_link_knows_every_blocking_and_session_command() -> Result<()> {
    for name in stores::all_names() {
        let store = Store::want(&name.to_string())?;
        let server = Server::start(&store, Options::new())?;
        let commands = commands(&redis::cmd("COMMAND").query(&mut server.client()?)?)?;
        ensure!(commands.len() > 150, "{} lists {} commands", store.name(), commands.len());
        let overlooked: Vec<_> =
            commands.iter().filter(|command| is_overlooked(command)).map(|command| &command.name).collect();
        ensure!(overlooked.is_empty(), "{}: {overlooked:?}", store.name());
    }
    Ok(())
}
