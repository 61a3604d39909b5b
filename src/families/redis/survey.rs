//! Finds out what a server would refuse the sidecar in an upgrade, and who else watches it. Changes nothing.
//!
//! Rights are checked by commands in a transaction that is never executed: a server checks them when it queues a command.

use std::{
    fmt::{self, Display, Formatter},
    time::{SystemTime, UNIX_EPOCH},
};

use redis::{RedisError, RedisResult, Value};
use segue_store::driver::{ConnectOptions, DriverError, Survey};

use super::{
    connection::{Connection, StoreError, connect, not_yet},
    info::Info,
    sentinels,
};

/// Name that stands for hosts, keys and clients in the queued commands. They would have no effect even if they were
/// executed.
const NAME: &str = "segue-check";

const PAUSE: &[&str] = &["CLIENT", "PAUSE", "no-time"];
const UNPAUSE: &[&str] = &["CLIENT", "UNPAUSE"];

/// Commands without which no role can change, outside a cluster.
const ROLE_COMMANDS: &[&[&str]] = &[
    &["REPLICAOF", NAME, "no-port"],
    &["CLIENT", "SETNAME", NAME],
    &["CLIENT", "ID"],
    &["CLIENT", "LIST"],
    &["CLIENT", "KILL", "ID", "no-id"],
];
/// The same in a cluster.
const CLUSTER_ROLE_COMMANDS: &[&[&str]] =
    &[&["CLUSTER", "REPLICATE", NAME], &["CLUSTER", "FAILOVER", "no-option"]];
/// Other commands that a sidecar sends to every server during an upgrade.
const COMMANDS: &[&[&str]] =
    &[PAUSE, &["COMMAND", "INFO", "get"], &["CONFIG", "GET", "replica-announce-port"]];
/// The same from Redis 6.2 on, and for the forks.
const NEWER_COMMANDS: &[&[&str]] = &[UNPAUSE, &["FAILOVER", NAME]];
/// Commands that compare keys.
const READING_COMMANDS: &[&[&str]] = &[
    &["SELECT", "0"],
    &["RANDOMKEY"],
    &["TYPE", NAME],
    &["PTTL", NAME],
    &["MEMORY", "USAGE", NAME],
    &["STRLEN", NAME],
    &["GET", NAME],
    &["LLEN", NAME],
    &["LRANGE", NAME, "0", "-1"],
    &["SCARD", NAME],
    &["SMEMBERS", NAME],
    &["HLEN", NAME],
    &["HGETALL", NAME],
    &["ZCARD", NAME],
    &["ZRANGE", NAME, "0", "-1"],
    &["XLEN", NAME],
    &["XRANGE", NAME, "-", "+"],
];
/// The same before Redis 6.2, where a setting holds writes back.
const OLDER_COMMANDS: &[&[&str]] = &[&["CONFIG", "SET", "min-replicas-to-write", "no-number"]];
/// Commands by which Sentinels are heard and told of a new master.
const SENTINEL_COMMANDS: &[&[&str]] = &[
    &["PUBSUB", "NUMSUB", sentinels::CHANNEL],
    &["PSUBSCRIBE", sentinels::CHANNEL],
    &["PUBLISH", sentinels::CHANNEL, ""],
];
/// Commands that query a node of a cluster, and read from a replica there.
const CLUSTER_COMMANDS: &[&[&str]] =
    &[&["CLUSTER", "INFO"], &["CLUSTER", "NODES"], &["CLUSTER", "MYID"], &["READONLY"]];
/// Commands whose subcommands have rights of their own.
const CONTAINERS: [&str; 5] = ["CLIENT", "COMMAND", "CONFIG", "MEMORY", "PUBSUB"];

/// The reason why the sidecar can't use a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Missing {
    /// A rule for `ACL SETUSER`.
    Right(String),
    /// A command that the server has renamed or disabled.
    Command(String),
}

impl Display for Missing {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Right(right) => out.write_str(right),
            Self::Command(name) => write!(out, "{name} (renamed or disabled in the server's config)"),
        }
    }
}

/// Examines a server. With `compares_keys`, the rights to do that count as needed.
pub async fn survey(options: &ConnectOptions, compares_keys: bool) -> Result<Survey, DriverError> {
    let mut store = connect(options).await?;
    let failed = not_yet(options);
    let info = store.info().await.map_err(&failed)?;
    let clock_ahead_ms = clock_ahead_ms(&mut store).await;
    let sentinels = sentinels::count(&mut store).await.ok();
    let mut commands = [ROLE_COMMANDS, COMMANDS].concat();
    if info.can_pause_writes_only() {
        commands.extend(NEWER_COMMANDS);
    } else {
        commands.extend(OLDER_COMMANDS);
    }
    if sentinels.is_some_and(|count| count > 0) {
        commands.extend(SENTINEL_COMMANDS);
    }
    if info.is_of_cluster() {
        commands.extend([CLUSTER_COMMANDS, CLUSTER_ROLE_COMMANDS].concat());
    }
    if compares_keys {
        commands.extend(READING_COMMANDS);
    }
    let missing = missing_rights(store, &commands).await.map_err(failed)?;
    let missing_rights = missing.iter().map(ToString::to_string).collect();
    let grant = remedy(options, &missing);
    Ok(Survey { missing_rights, grant, sentinels, clock_ahead_ms })
}

/// Returns the rights that the sidecar's user lacks to hold writes for as short a time as the server allows.
pub async fn missing_to_hold_writes(
    options: &ConnectOptions,
    info: &Info,
) -> Result<Vec<Missing>, StoreError> {
    let mut commands = vec![PAUSE];
    commands.extend(if info.can_pause_writes_only() { &[UNPAUSE] } else { OLDER_COMMANDS });
    missing_rights(Connection::open(options).await?, &commands).await
}

/// Returns what the sidecar lacks to change the server's role.
pub async fn missing_to_change_roles(
    options: &ConnectOptions,
    info: &Info,
) -> Result<Vec<Missing>, StoreError> {
    missing_to_run(options, if info.is_of_cluster() { CLUSTER_ROLE_COMMANDS } else { ROLE_COMMANDS }).await
}

/// Returns what the sidecar lacks to run these commands. Without a transaction to try them in, nothing is known to be missing.
pub async fn missing_to_run(
    options: &ConnectOptions,
    commands: &[&[&str]],
) -> Result<Vec<Missing>, StoreError> {
    let mut store = Connection::open(options).await?;
    match missing_for_transactions(&mut store).await?.is_empty() {
        true => missing_rights(store, commands).await,
        false => Ok(Vec::new()),
    }
}

pub fn listed(missing: &[Missing]) -> String {
    missing.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

/// Returns what an operator does about missing rights and commands.
pub fn remedy(options: &ConnectOptions, missing: &[Missing]) -> String {
    let mut rights = Vec::new();
    let mut names = Vec::new();
    for missing in missing {
        match missing {
            Missing::Right(right) => rights.push(right.clone()),
            Missing::Command(name) => names.push(name.to_uppercase()),
        }
    }
    let restore = format!("remove rename-command for {} and restart the server", names.join(", "));
    match (names.is_empty(), rights.is_empty()) {
        (true, _) => grant(options, &rights),
        (false, true) => restore,
        (false, false) => format!("{restore}; {}", grant(options, &rights)),
    }
}

/// Returns the command by which an operator grants these rights.
pub fn grant(options: &ConnectOptions, rights: &[String]) -> String {
    let login = options.credentials.as_ref().and_then(|login| login.username.as_deref());
    format!("ACL SETUSER {} {}", login.unwrap_or("default"), rights.join(" "))
}

async fn missing_for_transactions(store: &mut Connection) -> Result<Vec<Missing>, StoreError> {
    let mut empty = redis::pipe();
    empty.ignore_errors().cmd("MULTI").cmd("EXEC");
    let answers: Vec<RedisResult<Value>> = store.ask_all(&empty).await?;
    let refused = ["MULTI", "EXEC"].into_iter().zip(answers);
    Ok(refused.filter_map(|(command, answer)| missing_right(&[command], &answer.err()?)).collect())
}

/// Returns what the user may not do. Takes the connection, because its end discards the transaction.
pub async fn missing_rights(mut store: Connection, commands: &[&[&str]]) -> Result<Vec<Missing>, StoreError> {
    let mut missing = missing_for_transactions(&mut store).await?;
    if missing.contains(&Missing::Right("+multi".to_owned())) {
        return Ok(missing);
    }
    // The commands are sent only once the server has confirmed that it queues them.
    store.ask::<()>(&redis::cmd("MULTI")).await?;
    let mut queued = redis::pipe();
    queued.ignore_errors();
    for command in commands {
        queued.cmd(command.first().copied().unwrap_or_default()).arg(command.get(1..).unwrap_or_default());
    }
    let answers: Vec<RedisResult<Value>> = store.ask_all(&queued).await?;
    for (command, answer) in commands.iter().zip(answers) {
        let right = answer.err().and_then(|error| missing_right(command, &error));
        missing.extend(right.filter(|right| !missing.contains(right)));
    }
    Ok(missing)
}

/// Returns the right that the server misses when it refuses a command. Other errors say nothing about rights.
fn missing_right(command: &[&str], error: &RedisError) -> Option<Missing> {
    let text = error.to_string();
    let name = command.first()?.to_lowercase();
    if text.to_lowercase().contains("unknown command") {
        // Every use of `CONFIG` has a fallback.
        return (name != "config").then_some(Missing::Command(name));
    }
    if error.code() != Some("NOPERM") {
        return None;
    }
    let subcommand = command.get(1).filter(|_| CONTAINERS.contains(&name.to_uppercase().as_str()));
    Some(Missing::Right(match subcommand {
        _ if text.contains("access") && text.contains("channel") => format!("&{}", sentinels::CHANNEL),
        _ if text.contains("access") => "~*".to_owned(),
        Some(subcommand) => format!("+{name}|{}", subcommand.to_lowercase()),
        None => format!("+{name}"),
    }))
}

/// Returns how far the clock of the server's host is ahead of the one of this host.
async fn clock_ahead_ms(store: &mut Connection) -> Option<i64> {
    let asked_at = unix_ms()?;
    let told = store.info().await.ok()?.get("server_time_usec").and_then(|time| time.parse::<i64>().ok());
    let theirs = match told {
        Some(us) => us / 1000,
        // An older server tells it only if the user may ask.
        None => {
            let (s, us) = store.ask::<(i64, i64)>(&redis::cmd("TIME")).await.ok()?;
            s.checked_mul(1000)?.checked_add(us / 1000)?
        }
    };
    let answered_at = unix_ms()?;
    theirs.checked_sub(asked_at.checked_add(answered_at)? / 2)
}

fn unix_ms() -> Option<i64> {
    i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).ok()?.as_millis()).ok()
}
