//! Compares the table of newer client commands with real servers.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use redis::Value;
use segue_lab::{
    command,
    server::{Options, Server},
    stores::{Store, all_names},
};
use segue_redis::releases::{
    client_commands::{UNLISTED, lacks},
    level,
};

/// Returns a server's commands, and from 7.0 on also their subcommands.
fn commands_of(store: &Store) -> Result<BTreeSet<String>> {
    let server = Server::start(store, Options::new())?;
    let names: Vec<String> = match command!("COMMAND", "LIST").query(&mut server.client()?) {
        Ok(names) => names,
        Err(_) => {
            let rows: Vec<Vec<Value>> = command!("COMMAND").query(&mut server.client()?)?;
            rows.iter().map(|row| redis::from_redis_value_ref(&row[0])).collect::<Result<_, _>>()?
        }
    };
    Ok(names.iter().map(|name| name.to_lowercase()).collect())
}

#[test]
fn the_table_has_every_command_that_a_later_release_adds() -> Result<()> {
    let mut known = Vec::new();
    for name in all_names() {
        let store = Store::want(&name.to_string())?;
        known.push((store.name(), commands_of(&store)?));
    }
    let with_subcommands = |names: &BTreeSet<String>| names.contains("client|list");
    let all: BTreeSet<_> =
        known.iter().map(|(_, names)| names).filter(|names| with_subcommands(names)).flatten().collect();
    let mut wrong = Vec::new();
    for name in &all {
        let (container, subcommand) = name.split_once('|').unwrap_or((name, ""));
        let is_container = all.iter().any(|other| other.starts_with(&format!("{name}|")));
        if is_container
            || subcommand == "help"
            || UNLISTED.split(' ').any(|own| own == *name || own == container)
        {
            continue;
        }
        for (release, names) in
            known.iter().filter(|(_, names)| subcommand.is_empty() || with_subcommands(names))
        {
            if lacks(level(&release.parse()?).context("an unknown release")?, name) == names.contains(*name) {
                wrong.push(format!("{name} in {release}"));
            }
        }
    }
    assert!(wrong.is_empty(), "the table is wrong about {wrong:?}");
    Ok(())
}
