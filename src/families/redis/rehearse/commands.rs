//! What `segue rehearse` asks of the live server, and what it sets on the scratch server that follows it for a while.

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
    survey,
};

/// Commands by which a replica gets its master's data.
const REPLICATION: &[&[&str]] = &[&["REPLCONF"], &["PSYNC", "?", "-1"]];
/// The rights to them. Some releases tell only about one.
const REPLICATION_RIGHTS: [&str; 2] = ["+replconf", "+psync"];
/// Write commands that many servers have disabled. If one was renamed instead, both scratch servers keep keys that the live one has
/// dropped, which makes no difference between them.
const OFTEN_DISABLED: [&str; 2] = ["flushall", "flushdb"];
/// Time without a byte from its master after which a server of the rehearsal would give up the link. The stream stands still
/// during a comparison.
const LINK_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// Messages for every kind of write. The kinds `m` and `n` are omitted, because reads cause the one, and the other one repeats
/// what a second message says.
const WRITE_MESSAGES: &str = "EA";
/// Largest value, by the memory that it takes, in which losses are looked for.
const DUMPED_BYTES_MAX: u64 = 64 << 20;
/// Memory of the values that a server is asked for at a time, unless a single one takes more.
const DUMPED_TOGETHER_BYTES_MAX: u64 = 4 << 20;

/// Load of a server, as far as it reports it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Memory that the data take.
    pub data_bytes: u64,
    /// Memory of the process.
    pub process_bytes: u64,
    /// Time for which clients waited while the process was copied for its last snapshot.
    pub fork: Duration,
    /// Memory that was copied because clients wrote during that snapshot.
    pub copied_bytes: u64,
    /// True while the server writes a snapshot.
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

/// Asks a server for its load.
///
/// # Errors
/// The server can't be reached, or refuses the question.
pub async fn load(store: &ConnectOptions) -> Result<Load, DriverError> {
    Ok(Load::from(&connect(store).await?.info().await.map_err(not_yet(store))?))
}

/// Reports a server's load again and again. A server that does not answer is asked again.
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

/// Returns the command that lets the user replicate, if the server refuses that.
///
/// # Errors
/// The server can't be reached.
pub async fn missing_grant(store: &ConnectOptions) -> Result<Option<String>, DriverError> {
    let missing = survey::missing_rights(connect(store).await?, REPLICATION).await.map_err(not_yet(store))?;
    Ok((!missing.is_empty()).then(|| survey::grant(store, &REPLICATION_RIGHTS.map(str::to_owned))))
}

/// Gives a new server a password, and keeps it from saving snapshots and from becoming master.
///
/// # Errors
/// The server can't be reached, or has a password already.
pub async fn protect(scratch: &ConnectOptions, password: &Secret) -> Result<(), DriverError> {
    let mut store = connect(scratch).await?;
    for (name, value) in [("save", ""), ("replica-priority", "0"), ("requirepass", password.reveal())] {
        set(&mut store, scratch, name, value).await?;
    }
    Ok(())
}

/// Makes a server replicate from the master at `address`, with this login.
///
/// # Errors
/// The server can't be reached, or its release knows no users.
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

/// Prepares a server of the rehearsal for a stream that stands still at times.
///
/// # Errors
/// The server can't be reached.
pub async fn expect_pauses(scratch: &ConnectOptions) -> Result<(), DriverError> {
    let mut store = connect(scratch).await?;
    set(&mut store, scratch, "repl-timeout", &LINK_TIMEOUT.as_secs().to_string()).await
}

/// Prepares the server that others compare with: it sends its snapshot at once, and reports which keys are written.
///
/// # Errors
/// The server can't be reached.
pub async fn prepare_reference(reference: &ConnectOptions) -> Result<(), DriverError> {
    let mut store = connect(reference).await?;
    for (name, value) in [("repl-diskless-sync-delay", "0"), ("notify-keyspace-events", WRITE_MESSAGES)] {
        set(&mut store, reference, name, value).await?;
    }
    Ok(())
}

/// What another server needs to hold the same data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Program {
    /// Path of the program, as the server reports it. It may be on another host.
    pub path: Option<String>,
    /// Number of its databases.
    pub databases: Option<u64>,
}

/// Asks a server for its program.
///
/// # Errors
/// The server can't be reached.
pub async fn program(store: &ConnectOptions) -> Result<Program, DriverError> {
    let mut connection = connect(store).await?;
    let info = connection.info().await.map_err(not_yet(store))?;
    let path = info.get("executable").filter(|path| !path.is_empty()).map(str::to_owned);
    // Some users may not ask for settings. Most stores have the usual number.
    let databases = connection.setting("databases").await.ok().flatten();
    Ok(Program { path, databases: databases.and_then(|number| number.parse().ok()) })
}

/// Returns a command that the live server may send to its replicas, and that the reference server doesn't know by that name. Of two
/// servers of the same release, one has a module, or has renamed the command.
///
/// # Errors
/// A server can't be reached.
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

/// Returns the original names of all commands, and whether they write.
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

/// The position of a replica, and of its own replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// Offset of the last command that the replica has applied.
    pub offset: u64,
    /// True if its own replica has acknowledged all of that.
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

/// A connection to the server that others are compared with.
pub struct Reader {
    connection: Connection,
    options: ConnectOptions,
}

/// Value of a key, as far as it indicates what another release loses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Dumped {
    /// Strings have the same form in every release.
    Plain,
    Value(Vec<u8>),
    /// The value takes too much memory to be read at once, or its size can't be asked safely.
    TooLarge,
}

impl Reader {
    /// # Errors
    /// The server can't be reached.
    pub async fn open(options: &ConnectOptions) -> Result<Self, DriverError> {
        Ok(Self { connection: connect(options).await?, options: options.clone() })
    }

    /// # Errors
    /// The server does not answer, or is no replica.
    pub async fn position(&mut self) -> Result<Position, DriverError> {
        let info = self.connection.info().await.map_err(not_yet(&self.options))?;
        Position::read(&info).ok_or_else(|| {
            DriverError::NotYet(format!("{}: its INFO has no replication offset", self.options.address))
        })
    }

    /// Returns the values of keys in the server's own form.
    ///
    /// # Errors
    /// The server does not answer.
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

    /// Enters the values of `wanted` keys at their places.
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

/// Opens a blocking connection to a server of the rehearsal, which listens on loopback without TLS.
///
/// # Errors
/// The server can't be reached.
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

/// Returns keys that are written within the given time, at most `keys_max`. Blocks the thread meanwhile.
///
/// # Errors
/// The server can't be reached, or closes the connection.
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

/// Asks a replica for the progress of its sync.
///
/// # Errors
/// The server can't be reached.
pub async fn sync(scratch: &ConnectOptions) -> Result<Sync, DriverError> {
    let info = connect(scratch).await?.info().await.map_err(not_yet(scratch))?;
    let loaded = info.get("loading_loaded_bytes").and_then(|bytes| bytes.parse().ok());
    let is_complete = info.status().is_some_and(|status| status.link_up && !status.loading);
    Ok(Sync { is_complete, loaded_bytes: loaded.unwrap_or(0) })
}

/// Ends a server without saving its data. Returns false if none can be reached.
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
