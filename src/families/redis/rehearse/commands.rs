//! The Redis commands that `segue rehearse` uses to query the live server and to configure its temporary servers.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use redis::{IntoConnectionInfo as _, Value, from_redis_value};
use segue_config::{Credentials, Secret, StoreAddress};
use segue_store::driver::{ConnectOptions, DriverError};

pub use crate::compare::{Comparison, IsExpected, KEYS_MAX, Key, compare_unless};
use crate::{
    compare::is_measurable,
    connection::{Connection, StoreError, connect, not_yet},
    info::Info,
    server::permissions,
};

/// The commands that a replica sends to sync from its master.
const REPLICATION: &[&[&str]] = &[&["REPLCONF"], &["PSYNC", "?", "-1"]];
/// The ACL rules that a user needs in order to replicate. If either is missing, the error suggests granting both, because some
/// releases report only one of them as missing.
const REPLICATION_RIGHTS: [&str; 2] = ["+replconf", "+psync"];
/// Write commands that operators often disable, so a rehearsal doesn't fail if they appear to be renamed on the live server. If
/// one really was renamed, both temporary servers keep the keys that it flushes, so they still match each other.
const OFTEN_DISABLED: [&str; 2] = ["flushall", "flushdb"];
/// The `repl-timeout` for the temporary servers. It is very long because the replication stream is paused during a comparison.
const LINK_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// The `notify-keyspace-events` value that reports every kind of write. It omits `m`, which is triggered by reads, and `n`, which
/// duplicates another event.
const WRITE_MESSAGES: &str = "EA";
/// Maximum memory usage of a value that is checked for losses.
const DUMPED_BYTES_MAX: u64 = 64 << 20;
/// Maximum combined memory usage of the values in one batch of `DUMP` commands. A single larger value gets a batch of its own.
const DUMPED_TOGETHER_BYTES_MAX: u64 = 4 << 20;

/// A server's memory usage and snapshot cost, as reported by `INFO`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Memory used by the data (`used_memory`).
    pub data_bytes: u64,
    /// Resident memory of the process (`used_memory_rss`).
    pub process_bytes: u64,
    /// Duration of the last `fork`, during which clients were blocked.
    pub fork: Duration,
    /// Copy-on-write memory used during the last snapshot.
    pub copied_bytes: u64,
    /// Whether a background save is in progress.
    pub is_saving: bool,
}

impl From<&Info> for Load {
    fn from(info: &Info) -> Self {
        let number = |name: &str| info.get(name).and_then(|value| value.parse().ok()).unwrap_or(0);
        Self {
            data_bytes: number("used_memory"),
            process_bytes: number("used_memory_rss"),
            fork: Duration::from_micros(number("latest_fork_usec")),
            copied_bytes: number("rdb_last_cow_size"),
            is_saving: info.is_set("rdb_bgsave_in_progress"),
        }
    }
}

/// Queries a server's current load.
///
/// # Errors
/// Fails if the server is unreachable or rejects `INFO`.
pub async fn load(store: &ConnectOptions) -> Result<Load, DriverError> {
    Ok(Load::from(&connect(store).await?.info().await.map_err(not_yet(store))?))
}

/// Polls a server's load every `period` and passes it to `report`, reconnecting after errors. Never returns.
pub async fn watch_load(store: &ConnectOptions, period: Duration, report: impl Fn(Load)) {
    loop {
        if let Ok(mut connection) = Connection::open(store).await {
            while let Ok(info) = connection.info().await {
                report(Load::from(&info));
                tokio::time::sleep(period).await;
            }
        }
        tokio::time::sleep(period).await;
    }
}

/// Checks whether the user may replicate from the server. If not, returns the `ACL SETUSER` command that would allow it.
///
/// # Errors
/// Fails if the server is unreachable.
pub async fn missing_grant(store: &ConnectOptions) -> Result<Option<String>, DriverError> {
    let missing =
        permissions::missing_rights(connect(store).await?, REPLICATION).await.map_err(not_yet(store))?;
    if missing.iter().any(|missing| !matches!(missing, permissions::Missing::Right(_))) {
        return Ok(Some(permissions::remedy(store, &missing)));
    }
    Ok((!missing.is_empty()).then(|| permissions::grant(store, &REPLICATION_RIGHTS.map(str::to_owned))))
}

/// Sets a password on a new scratch server, disables its snapshots, and makes it ineligible for promotion.
///
/// # Errors
/// Fails if the server is unreachable or already has a password.
pub async fn protect(scratch: &ConnectOptions, password: &Secret) -> Result<(), DriverError> {
    let mut store = connect(scratch).await?;
    for (name, value) in [("save", ""), ("replica-priority", "0"), ("requirepass", password.reveal())] {
        set(&mut store, scratch, name, value).await?;
    }
    Ok(())
}

/// Makes a scratch server replicate from the master at `address`, authenticating with `login`.
///
/// # Errors
/// Fails if the server is unreachable, or `login` has a user name and the release doesn't support ACL users.
pub async fn follow(
    scratch: &ConnectOptions,
    address: &StoreAddress,
    login: Option<&Credentials>,
) -> Result<(), DriverError> {
    let mut store = connect(scratch).await?;
    if let Some(login) = login {
        if let Some(username) = &login.username {
            set(&mut store, scratch, "masteruser", username).await?;
        }
        set(&mut store, scratch, "masterauth", login.password.reveal()).await?;
    }
    let follow = redis::cmd("REPLICAOF").arg(address.host()).arg(address.port()).take();
    store.ask::<()>(&follow).await.map_err(not_yet(scratch))
}

async fn set(
    store: &mut Connection,
    options: &ConnectOptions,
    name: &str,
    value: &str,
) -> Result<(), DriverError> {
    let set = redis::cmd("CONFIG").arg("SET").arg(name).arg(value).take();
    store
        .ask::<()>(&set)
        .await
        .map_err(|error| DriverError::Failed(format!("{}: CONFIG SET {name}: {error}", options.address)))
}

/// Raises `repl-timeout` on a scratch server, so that it tolerates pauses in the replication stream.
///
/// # Errors
/// Fails if the server is unreachable.
pub async fn expect_pauses(scratch: &ConnectOptions) -> Result<(), DriverError> {
    let mut store = connect(scratch).await?;
    set(&mut store, scratch, "repl-timeout", &LINK_TIMEOUT.as_secs().to_string()).await
}

/// Configures the reference server to start full syncs without delay and to publish keyspace events for all writes.
///
/// # Errors
/// Fails if the server is unreachable.
pub async fn prepare_reference(reference: &ConnectOptions) -> Result<(), DriverError> {
    let mut store = connect(reference).await?;
    for (name, value) in [("repl-diskless-sync-delay", "0"), ("notify-keyspace-events", WRITE_MESSAGES)] {
        set(&mut store, reference, name, value).await?;
    }
    Ok(())
}

/// The binary and database count needed to start another server that can hold the same data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Program {
    /// The path of the server's binary, as reported by `INFO`. It may refer to another host.
    pub path: Option<String>,
    /// The server's `databases` setting, if it can be read.
    pub databases: Option<u64>,
}

/// Queries a server for its binary's path and its number of databases.
///
/// # Errors
/// Fails if the server is unreachable.
pub async fn program(store: &ConnectOptions) -> Result<Program, DriverError> {
    let mut connection = connect(store).await?;
    let info = connection.info().await.map_err(not_yet(store))?;
    let path = info.get("executable").filter(|path| !path.is_empty()).map(str::to_owned);
    // Some users may not ask for settings. Most stores have the usual number.
    let databases = connection.setting("databases").await.ok().flatten();
    Ok(Program { path, databases: databases.and_then(|number| number.parse().ok()) })
}

/// Finds a command that the live server may replicate but that the reference server wouldn't recognize. Both run the same
/// release, so this means that the live server has loaded a module or renamed the command.
///
/// # Errors
/// Fails if either server is unreachable.
pub async fn missing_command(
    live: &ConnectOptions,
    reference: &ConnectOptions,
) -> Result<Option<String>, DriverError> {
    let (commands, others) = (commands(live).await?, commands(reference).await?);
    if let Some(of_module) = commands.keys().find(|name| !others.contains_key(*name)) {
        return Ok(Some(of_module.clone()));
    }
    // Stores list a renamed command by its original name, but don't find it by that.
    let is_sent =
        |(name, is_write): (String, bool)| (is_write && !OFTEN_DISABLED.contains(&&*name)).then_some(name);
    let writes: Vec<String> = commands.into_iter().filter_map(is_sent).collect();
    let found = are_known(live, &writes).await?;
    let others = are_known(reference, &writes).await?;
    let renamed = writes.into_iter().zip(found.into_iter().zip(others));
    Ok(renamed.into_iter().find_map(|(name, (found, other))| (!found && other).then_some(name)))
}

/// Maps the original name of each of the server's commands to whether it is a write command.
async fn commands(store: &ConnectOptions) -> Result<BTreeMap<String, bool>, DriverError> {
    let answer: Vec<Value> =
        connect(store).await?.ask(&redis::cmd("COMMAND")).await.map_err(not_yet(store))?;
    let command = |command: Value| {
        let Value::Array(parts) = command else { return None };
        let mut parts = parts.into_iter();
        let name: String = from_redis_value(parts.next()?).ok()?;
        let flags: Vec<String> = from_redis_value(parts.nth(1)?).ok()?;
        Some((name.to_lowercase(), flags.iter().any(|flag| flag == "write")))
    };
    Ok(answer.into_iter().filter_map(command).collect())
}

async fn are_known(store: &ConnectOptions, commands: &[String]) -> Result<Vec<bool>, DriverError> {
    let question = redis::cmd("COMMAND").arg("INFO").arg(commands).take();
    let answer: Vec<Value> = connect(store).await?.ask(&question).await.map_err(not_yet(store))?;
    Ok(answer.iter().map(|entry| matches!(entry, Value::Array(parts) if !parts.is_empty())).collect())
}

/// The replication position of the reference server, which replicates from the live server and has the scratch server as its own
/// replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// Offset of the last command that the replica has applied.
    pub offset: u64,
    /// Whether the downstream replica has acknowledged everything up to `offset`.
    pub is_acknowledged: bool,
}

impl Position {
    fn read(info: &Info) -> Option<Self> {
        let offset = info.offset()?;
        // Behind a snapshot, both offsets of a replica are equal, and they grow together.
        let sent = info.get("master_repl_offset")?.parse::<u64>().ok()?;
        let replicas = info.replicas();
        let is_acknowledged =
            !replicas.is_empty() && replicas.iter().all(|replica| replica.online && replica.offset >= sent);
        Some(Self { offset, is_acknowledged: is_acknowledged && sent == offset })
    }
}

/// A connection to the reference server, for reading its position and values.
pub struct Reader {
    connection: Connection,
    options: ConnectOptions,
}

/// A key's value, fetched in order to check what an older release would lose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Dumped {
    /// A string or a missing key. These need no check, because strings are encoded the same way in every release.
    Plain,
    Value(Vec<u8>),
    /// The value is too large to fetch, or its size can't be queried safely.
    TooLarge,
}

impl Reader {
    /// Connects to the reference server.
    ///
    /// # Errors
    /// Fails if the server is unreachable.
    pub async fn open(options: &ConnectOptions) -> Result<Self, DriverError> {
        Ok(Self { connection: connect(options).await?, options: options.clone() })
    }

    /// Returns the server's current replication position.
    ///
    /// # Errors
    /// Fails if the server doesn't respond or reports no replication offset.
    pub async fn position(&mut self) -> Result<Position, DriverError> {
        let info = self.connection.info().await.map_err(not_yet(&self.options))?;
        Position::read(&info).ok_or_else(|| {
            DriverError::NotYet(format!("{}: its INFO has no replication offset", self.options.address))
        })
    }

    /// Fetches the `DUMP` payloads of `keys` in database `db`, skipping strings and oversized values.
    ///
    /// # Errors
    /// Fails if the server doesn't respond.
    pub async fn dump(&mut self, db: u64, keys: &[Vec<u8>]) -> Result<Vec<Dumped>, DriverError> {
        self.dumped(db, keys).await.map_err(not_yet(&self.options))
    }

    async fn dumped(&mut self, db: u64, keys: &[Vec<u8>]) -> Result<Vec<Dumped>, StoreError> {
        let mut describe = redis::pipe();
        describe.cmd("SELECT").arg(db).ignore();
        for key in keys {
            describe.cmd("TYPE").arg(key).cmd("PTTL").arg(key);
        }
        let described: Vec<(String, i64)> = self.connection.ask_all(&describe).await?;
        let mut measure = redis::pipe();
        measure.cmd("SELECT").arg(db).ignore();
        for (key, _) in keys.iter().zip(&described).filter(|(_, (kind, ttl_ms))| is_measurable(kind, *ttl_ms))
        {
            measure.cmd("MEMORY").arg("USAGE").arg(key);
        }
        let mut sizes = self.connection.ask_all::<Vec<Option<u64>>>(&measure).await?.into_iter();
        let mut dumped = Vec::new();
        let mut wanted = Vec::new();
        let mut wanted_bytes = 0_u64;
        for (key, (kind, ttl_ms)) in keys.iter().zip(described) {
            let bytes =
                if is_measurable(&kind, ttl_ms) { sizes.next().flatten().unwrap_or(0) } else { u64::MAX };
            if kind == "string" || kind == "none" {
                dumped.push(Dumped::Plain);
                continue;
            }
            if bytes > DUMPED_BYTES_MAX {
                dumped.push(Dumped::TooLarge);
                continue;
            }
            if wanted_bytes.saturating_add(bytes) > DUMPED_TOGETHER_BYTES_MAX {
                self.fill(&mut dumped, std::mem::take(&mut wanted)).await?;
                wanted_bytes = 0;
            }
            wanted_bytes = wanted_bytes.saturating_add(bytes);
            wanted.push((dumped.len(), key));
            dumped.push(Dumped::Plain);
        }
        self.fill(&mut dumped, wanted).await?;
        Ok(dumped)
    }

    /// Runs `DUMP` on each key in `wanted`, and stores the payload in `dumped` at the paired index.
    async fn fill(
        &mut self,
        dumped: &mut [Dumped],
        wanted: Vec<(usize, &Vec<u8>)>,
    ) -> Result<(), StoreError> {
        if wanted.is_empty() {
            return Ok(());
        }
        let mut dump = redis::pipe();
        for (_, key) in &wanted {
            dump.cmd("DUMP").arg(key);
        }
        let values: Vec<Option<Vec<u8>>> = self.connection.ask_all(&dump).await?;
        for ((place, _), value) in wanted.into_iter().zip(values) {
            if let (Some(place), Some(value)) = (dumped.get_mut(place), value) {
                *place = Dumped::Value(value);
            }
        }
        Ok(())
    }
}

/// Opens a blocking connection to one of the rehearsal's temporary servers, which listen on loopback without TLS.
///
/// # Errors
/// Fails if the server is unreachable.
pub fn connect_blocking(store: &ConnectOptions) -> Result<redis::Connection, DriverError> {
    let mut login = redis::RedisConnectionInfo::default();
    if let Some(credentials) = &store.credentials {
        login = login.set_password(credentials.password.reveal());
    }
    let address = (store.address.host().to_owned(), store.address.port());
    let opened = address
        .into_connection_info()
        .and_then(|info| redis::Client::open(info.set_redis_settings(login)))
        .and_then(|client| client.get_connection_with_timeout(store.limit));
    opened.map_err(|error| not_yet(store)(error))
}

/// Collects up to `keys_max` keys that are written during the next `time`, using keyspace events. Blocks the thread for that
/// whole duration.
///
/// # Errors
/// Fails if the server is unreachable or closes the connection.
pub fn written_keys(
    reference: &ConnectOptions,
    time: Duration,
    keys_max: usize,
) -> Result<BTreeSet<(u64, Vec<u8>)>, DriverError> {
    let until = Instant::now() + time;
    let failed = not_yet::<redis::RedisError>(reference);
    let mut connection = connect_blocking(reference)?;
    let mut messages = connection.as_pubsub();
    messages.psubscribe("__keyevent@*__:*").map_err(&failed)?;
    let mut written = BTreeSet::new();
    while written.len() < keys_max {
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            break;
        }
        messages.set_read_timeout(Some(left)).map_err(&failed)?;
        let message = match messages.get_message() {
            Ok(message) => message,
            Err(error) if error.is_timeout() => break,
            Err(error) => return Err(failed(error)),
        };
        let db =
            message.get_channel_name().strip_prefix("__keyevent@").and_then(|rest| rest.split_once("__"));
        if let (Some(Ok(db)), Ok(key)) = (db.map(|(db, _)| db.parse()), message.get_payload::<Vec<u8>>()) {
            written.insert((db, key));
        }
    }
    std::thread::sleep(until.saturating_duration_since(Instant::now()));
    Ok(written)
}

/// Progress of a replica's first sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sync {
    pub is_complete: bool,
    /// Number of bytes that the replica has loaded from its snapshot.
    pub loaded_bytes: u64,
}

/// Queries the progress of a replica's initial sync.
///
/// # Errors
/// Fails if the server is unreachable.
pub async fn sync(scratch: &ConnectOptions) -> Result<Sync, DriverError> {
    let info = connect(scratch).await?.info().await.map_err(not_yet(scratch))?;
    let loaded = info.get("loading_loaded_bytes").and_then(|bytes| bytes.parse().ok());
    let is_complete = info.status().is_some_and(|status| status.link_up && !status.loading);
    Ok(Sync { is_complete, loaded_bytes: loaded.unwrap_or(0) })
}

/// Stops a server with `SHUTDOWN NOSAVE`. Returns false if it is unreachable.
pub async fn shut_down(scratch: &ConnectOptions) -> bool {
    let Ok(mut store) = Connection::open(scratch).await else { return false };
    // The server closes the connection in place of an answer.
    let _closed = store.ask::<()>(redis::cmd("SHUTDOWN").arg("NOSAVE")).await;
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_is_read_from_the_report_of_a_store() {
        let info = "used_memory:1000\r\nused_memory_rss:2000\r\nrdb_bgsave_in_progress:1\r\nrdb_last_cow_size:300\r\n\
             latest_fork_usec:412\r\n";
        let load = Load {
            data_bytes: 1000,
            process_bytes: 2000,
            fork: Duration::from_micros(412),
            copied_bytes: 300,
            is_saving: true,
        };
        assert_eq!(Load::from(&Info::from(info.to_owned())), load);
        assert_eq!(Load::from(&Info::from("used_memory:many\r\n".to_owned())), Load::default());
    }

    #[test]
    fn a_replica_is_acknowledged_by_its_own_one() {
        let position = |replica: &str| {
            let info = format!("role:slave\r\nslave_repl_offset:50\r\nmaster_repl_offset:50\r\n{replica}");
            Position::read(&Info::from(info)).unwrap()
        };
        let line = |offset: u64| format!("slave0:ip=::1,port=1,state=online,offset={offset},lag=0\r\n");
        assert_eq!(position(&line(50)), Position { offset: 50, is_acknowledged: true });
        assert!(!position(&line(49)).is_acknowledged && !position("").is_acknowledged);
    }
}
