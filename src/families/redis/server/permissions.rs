//! A read-only check for commands that the sidecar needs during an upgrade but can't run on a server. It also counts the server's
//! Sentinels.
//!
//! Permissions are tested by queuing commands in a transaction that is never executed, since the server checks ACLs at queue
//! time.

use std::{
    fmt::{self, Display, Formatter},
    time::{SystemTime, UNIX_EPOCH},
};

use redis::{RedisError, RedisResult, Value};
use segue_store::driver::{ConnectOptions, DriverError, Survey};

use crate::{
    connection::{
        Connection, StoreError, connect, not_yet,
        reply::{Forbidden, Rejection, ReplyKind},
    },
    info::Info,
    sentinels,
};

/// A placeholder for host, key and client names in the queued commands. The commands would be harmless even if they were
/// executed.
const NAME: &str = "segue-check";

const PAUSE: &[&str] = &["CLIENT", "PAUSE", "no-time"];
const UNPAUSE: &[&str] = &["CLIENT", "UNPAUSE"];

/// The commands required to change a server's role outside cluster mode.
const ROLE_COMMANDS: &[&[&str]] = &[
    &["REPLICAOF", NAME, "no-port"],
    &["CLIENT", "SETNAME", NAME],
    &["CLIENT", "ID"],
    &["CLIENT", "LIST"],
    &["CLIENT", "KILL", "ID", "no-id"],
];
/// The commands required to change a server's role in cluster mode.
const CLUSTER_ROLE_COMMANDS: &[&[&str]] =
    &[&["CLUSTER", "REPLICATE", NAME], &["CLUSTER", "FAILOVER", "no-option"]];
/// Other commands that a sidecar sends to every server during an upgrade.
const COMMANDS: &[&[&str]] =
    &[PAUSE, &["COMMAND", "INFO", "get"], &["CONFIG", "GET", "replica-announce-port"]];
/// Additional commands needed on Redis 6.2 and later, and on the forks.
const NEWER_COMMANDS: &[&[&str]] = &[UNPAUSE, &["FAILOVER", NAME]];
/// The commands used to compare keys.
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
/// Additional commands needed before Redis 6.2, where writes are blocked with `min-replicas-to-write`.
const OLDER_COMMANDS: &[&[&str]] = &[&["CONFIG", "SET", "min-replicas-to-write", "no-number"]];
/// The commands used to receive Sentinel hellos and to announce a new master.
const SENTINEL_COMMANDS: &[&[&str]] = &[
    &["PUBSUB", "NUMSUB", sentinels::CHANNEL],
    &["PSUBSCRIBE", sentinels::CHANNEL],
    &["PUBLISH", sentinels::CHANNEL, ""],
];
/// The commands used to query a cluster node and to read from a cluster replica.
const CLUSTER_COMMANDS: &[&[&str]] =
    &[&["CLUSTER", "INFO"], &["CLUSTER", "NODES"], &["CLUSTER", "MYID"], &["READONLY"]];
/// Container commands, whose subcommands have separate ACL permissions.
const CONTAINERS: [&str; 5] = ["CLIENT", "COMMAND", "CONFIG", "MEMORY", "PUBSUB"];

/// The reason why the sidecar can't use a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Missing {
    /// The user lacks a permission. Holds the `ACL SETUSER` rule that grants it.
    Right(String),
    /// The server has renamed or disabled the command with this name.
    Command(String),
    /// The server is older than Redis 5.0, so it has never had some of the commands.
    Release,
}

impl Display for Missing {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Right(right) => out.write_str(right),
            Self::Command(name) => write!(out, "{name} (renamed or disabled in the server's config)"),
            Self::Release => out.write_str("the commands of Redis 5.0"),
        }
    }
}

/// Checks a server for missing permissions, Sentinels and clock skew. If `compares_keys` is set, the commands for comparing keys
/// are checked too.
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

/// Returns the permissions that the sidecar's user is missing for the fastest way of pausing writes that the server supports.
pub async fn missing_to_hold_writes(
    options: &ConnectOptions,
    info: &Info,
) -> Result<Vec<Missing>, StoreError> {
    let mut commands = vec![PAUSE];
    commands.extend(if info.can_pause_writes_only() { &[UNPAUSE] } else { OLDER_COMMANDS });
    missing_rights(Connection::open(options).await?, &commands).await
}

/// Returns whether the sidecar may pause the server's writes without affecting its reads.
pub async fn may_pause_writes(options: &ConnectOptions, info: &Info) -> Result<bool, StoreError> {
    Ok(info.can_pause_writes_only() && missing_to_run(options, &[PAUSE, UNPAUSE]).await?.is_empty())
}

/// Returns the permissions or commands that the sidecar is missing in order to change the server's role.
pub async fn missing_to_change_roles(
    options: &ConnectOptions,
    info: &Info,
) -> Result<Vec<Missing>, StoreError> {
    missing_to_run(options, if info.is_of_cluster() { CLUSTER_ROLE_COMMANDS } else { ROLE_COMMANDS }).await
}

/// Returns the permissions or commands that the sidecar is missing in order to run `commands`. If `MULTI` or `EXEC` is
/// unavailable, nothing can be tested and the result is empty.
pub async fn missing_to_run(
    options: &ConnectOptions,
    commands: &[&[&str]],
) -> Result<Vec<Missing>, StoreError> {
    let mut store = Connection::open(options).await?;
    if missing_for_transactions(&mut store).await?.is_empty() {
        missing_rights(store, commands).await
    } else {
        Ok(Vec::new())
    }
}

/// Returns why the sidecar can't run `SHUTDOWN`, which the server knows as `command`. That can't be queued in a transaction, so
/// it is sent with an option that every release rejects.
pub async fn missing_to_shut_down(
    options: &ConnectOptions,
    command: &str,
) -> Result<Option<Missing>, StoreError> {
    match Connection::open(options).await?.ask::<()>(redis::cmd(command).arg(NAME)).await {
        Err(StoreError::Redis(error)) if error.code().is_some() => Ok(missing_right(&["SHUTDOWN"], &error)),
        answer => answer.map(|()| None),
    }
}

pub fn listed(missing: &[Missing]) -> String {
    missing.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

/// Returns instructions for granting the missing permissions and restoring the missing commands.
pub fn remedy(options: &ConnectOptions, missing: &[Missing]) -> String {
    let mut rights = Vec::new();
    let mut names = Vec::new();
    for missing in missing {
        match missing {
            Missing::Right(right) => rights.push(right.clone()),
            Missing::Command(name) => names.push(name.to_uppercase()),
            Missing::Release => return "upgrade the server to Redis 5.0 first, without Segue".to_owned(),
        }
    }
    let restore = format!("remove rename-command for {} and restart the server", names.join(", "));
    match (names.is_empty(), rights.is_empty()) {
        (true, _) => grant(options, &rights),
        (false, true) => restore,
        (false, false) => format!("{restore}; {}", grant(options, &rights)),
    }
}

/// Returns the `ACL SETUSER` command that grants `rights` to the sidecar's user.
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

/// Tests `commands` in a transaction, and returns the missing permissions and commands. Consumes the connection, because closing
/// it is what discards the transaction.
pub async fn missing_rights(mut store: Connection, commands: &[&[&str]]) -> Result<Vec<Missing>, StoreError> {
    let mut missing = missing_for_transactions(&mut store).await?;
    if missing.contains(&Missing::Right("+multi".to_owned())) {
        return Ok(missing);
    }
    let is_too_old = store.info().await.is_ok_and(|info| info.version().is_some() && !info.is_since(5, 0));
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
        if is_too_old && right.is_some() {
            return Ok(vec![Missing::Release]);
        }
        missing.extend(right.filter(|right| !missing.contains(right)));
    }
    Ok(missing)
}

/// Derives the missing permission or command from the error that `command` produced. Returns `None` for unrelated errors.
fn missing_right(command: &[&str], error: &RedisError) -> Option<Missing> {
    let name = command.first()?.to_lowercase();
    let subcommand = command.get(1).filter(|_| CONTAINERS.contains(&name.to_uppercase().as_str()));
    let right = match (ReplyKind::of(error)?, subcommand) {
        // Every use of `CONFIG` has a fallback.
        (ReplyKind::Rejected(Rejection::UnknownCommand), _) => {
            return (name != "config").then_some(Missing::Command(name));
        }
        (ReplyKind::Forbidden(Forbidden::Channel), _) => format!("&{}", sentinels::CHANNEL),
        (ReplyKind::Forbidden(Forbidden::Key), _) => "~*".to_owned(),
        (ReplyKind::Forbidden(Forbidden::Command), Some(subcommand)) => {
            format!("+{name}|{}", subcommand.to_lowercase())
        }
        (ReplyKind::Forbidden(Forbidden::Command), None) => format!("+{name}"),
        _ => return None,
    };
    Some(Missing::Right(right))
}

/// Returns how many milliseconds the server's clock is ahead of the local clock.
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
