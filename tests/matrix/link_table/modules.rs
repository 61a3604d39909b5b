//! Test data for the modules bundled with Redis 7.4: JSON, Bloom, Time series and Search.

use std::env;

use anyhow::{Context, Result, ensure};
use redis::{Connection, Value};
use segue_lab::{child::wait_for, command, stores::Store};

use crate::cluster::SYNC_TIME_MAX;

/// Prefix of every key that this module writes.
pub const PREFIX: &str = "module:";
/// Key of the t-digest. It is created after the snapshot, because Bloom's own snapshots lose some of its values. Its serialized
/// form also depends on when it was last compressed.
const DIGEST: &str = "module:digest";
/// Commands to run before the snapshot.
const EARLY: [&[&str]; 3] = [
    &["CMS.INITBYDIM", "module:sketch", "100", "4"],
    &["TS.CREATE", "module:series", "LABELS", "unit", "ms"],
    &["FT.CREATE", "early", "PREFIX", "1", "module:hash:", "SCHEMA", "name", "TEXT", "rank", "NUMERIC"],
];
/// Commands to run after the snapshot.
const LATE: [&[&str]; 3] = [
    &["TDIGEST.CREATE", DIGEST],
    &["TDIGEST.ADD", DIGEST, "1", "2", "3"],
    &["FT.CREATE", "late", "PREFIX", "1", "module:hash:", "SCHEMA", "name", "TEXT"],
];
/// The writes in each round, as the words before and after the round number. The first argument of each command is its key.
const WRITES: [(&[&str], &[&str]); 5] = [
    (&["BF.ADD", "module:filter"], &[]),
    (&["CF.ADD", "module:cuckoo"], &[]),
    (&["CMS.INCRBY", "module:sketch"], &["2"]),
    (&["JSON.SET", "module:document", "$"], &[]),
    (&["TS.ADD", "module:series"], &["7"]),
];
/// Suffix for the copies that `RESTORE` makes of the keys in [`WRITES`].
const RESTORED: &str = ":restored";
/// A word that appears in every indexed hash.
const WORD: &str = "word";

/// Returns the options that load every module file in the directory `SEGUE_MODULES`, or else those of Redis 7.4.
pub fn arguments() -> Result<Vec<String>> {
    let files = match env::var("SEGUE_MODULES") {
        Ok(folder) => {
            let files = std::fs::read_dir(&folder).with_context(|| folder.clone())?;
            files.map(|file| Ok(file?.path())).collect::<Result<Vec<_>>>()?
        }
        Err(_) => Store::want("redis-7.4")?.modules()?,
    };
    let modules = files.iter().filter(|file| file.extension().is_some_and(|suffix| suffix == "so"));
    let arguments = modules.flat_map(|file| ["--loadmodule".to_owned(), file.display().to_string()]);
    Ok(arguments.collect())
}

/// Creates the keys and the index that have to be created explicitly.
pub fn prepare(master: &mut Connection) -> Result<()> {
    EARLY.iter().try_for_each(|command| run(master, command))
}

/// Runs one round of writes for each module that the master has loaded.
pub fn write(master: &mut Connection, round: u32) -> Result<()> {
    let number = round.to_string();
    for (before, after) in WRITES {
        run(master, &[before, &[&number], after].concat())?;
    }
    if round == 1 {
        LATE.iter().try_for_each(|command| run(master, command))?;
        restore(master)?;
    }
    let key = format!("{PREFIX}hash:{round}");
    Ok(command!("HSET", key, "name", WORD, "rank", round).exec(master)?)
}

/// Copies each value with `DUMP` and `RESTORE`. Masters replicate `RESTORE` along with its payload.
fn restore(master: &mut Connection) -> Result<()> {
    for key in WRITES.map(|(command, _)| command[1]) {
        let payload: Option<Vec<u8>> = command!("DUMP", key).query(master)?;
        if let Some(payload) = payload {
            command!("RESTORE", format!("{key}{RESTORED}"), 0, payload).exec(master).context(key)?;
        }
    }
    Ok(())
}

/// Runs a command if the server supports it.
fn run(store: &mut Connection, command: &[&str]) -> Result<()> {
    let known: Vec<Value> = command!("COMMAND", "INFO", command[0]).query(store)?;
    if known != [Value::Nil] {
        command!(command[0], &command[1..]).exec(store).with_context(|| command.join(" "))?;
    }
    Ok(())
}

/// Checks that both servers have the same keys and indexes, and return the same search results.
pub fn check_equal(master: &mut Connection, replica: &mut Connection) -> Result<()> {
    // The last ten bytes hold the version of the format and a checksum.
    let value = |store: &mut Connection, key: &str| -> Result<Option<Vec<u8>>> {
        if key == DIGEST {
            let quantiles = command!("TDIGEST.QUANTILE", key, 0.5, 1).query::<Vec<String>>(store);
            return Ok(quantiles.ok().map(|quantiles| quantiles.join(" ").into()));
        }
        let payload: Option<Vec<u8>> = command!("DUMP", key).query(store)?;
        Ok(payload.map(|payload| payload[..payload.len() - 10].to_vec()))
    };
    let mut compared = 0;
    let written = WRITES.map(|(command, _)| command[1]);
    let restored = written.map(|key| format!("{key}{RESTORED}"));
    for key in written.into_iter().chain(restored.iter().map(String::as_str)).chain([DIGEST]) {
        if let Some(on_master) = value(master, key)? {
            let copy = value(replica, key)?.unwrap_or_default();
            ensure!(
                copy == on_master,
                "{key} differs: {} instead of {}",
                copy.escape_ascii(),
                on_master.escape_ascii()
            );
            compared += 1;
        }
    }
    ensure!(compared > 0, "no module has written a key");
    let indexes: Vec<String> = command!("FT._LIST").query(master).unwrap_or_default();
    for index in indexes {
        let found = |store: &mut Connection| {
            // An index that is missing counts as one that finds nothing.
            command!("FT.SEARCH", &index, WORD, "LIMIT", 0, 0)
                .query::<(u32,)>(store)
                .map_or(0, |found| found.0)
        };
        // Both servers build their indexes in the background.
        let is_equal = |master: &mut Connection, replica: &mut Connection| {
            let on_master = found(master);
            on_master > 0 && found(replica) == on_master
        };
        wait_for(SYNC_TIME_MAX, || Ok(is_equal(master, replica).then_some(())))?.with_context(|| {
            format!("the index {index} finds {} hashes on the replica, not {}", found(replica), found(master))
        })?;
    }
    Ok(())
}
