//! Compares a sample of keys between two servers, using only commands that every release supports.
//!
//! The comparison covers a key's type, whether it has a TTL, its length and, up to a size limit, its full value. It doesn't cover
//! exact expiry times, per-field expiry, or stream metadata other than the entries.

use std::{collections::BTreeSet, time::Duration};

use redis::{Cmd, RedisResult, Value, from_redis_value};
use segue_redis::carry::COUNTERS_KEY;
use segue_store::driver::{ConnectOptions, DriverError};

use super::connection::{
    Connection, StoreError, connect, not_yet,
    reply::{Rejection, ReplyKind},
};
use crate::server::probe::next;

/// Upper limit on the number of keys compared, regardless of how many are requested.
pub const KEYS_MAX: usize = 10_000;
/// Maximum memory usage of a value that is compared in full. For larger values, only the type and length are compared.
const VALUE_BYTES_MAX: u64 = 1 << 20;
/// Number of times that a key is compared, and must differ, before it is reported. This filters out keys that differ only because
/// of replication lag or constant writes.
const ROUNDS_MAX: u32 = 6;
const ROUND_PERIOD: Duration = Duration::from_millis(250);
/// Number of keys read per batch. A batch blocks the server's other clients while it runs.
const READ_MAX: usize = 32;
/// The `COUNT` argument of each `SCAN` call.
const LISTED_MAX: usize = 1000;

/// A key name together with its database number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    pub db: u64,
    pub name: Vec<u8>,
}

/// Result of a comparison.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    /// Number of compared keys.
    pub keys: usize,
    /// Number of keys that differ in a way that the caller's [`IsExpected`] predicate accepts.
    pub expected: usize,
    /// The keys that differ unexpectedly.
    pub differing: Vec<Key>,
}

/// A predicate that decides from the master's value whether a key is expected to differ on the other server. It receives the
/// `TYPE` reply and, unless the value is too large, the `DUMP` payload.
pub type IsExpected<'a> = &'a (dyn Fn(&str, Option<&[u8]>) -> bool + Sync);

#[derive(Debug, PartialEq)]
struct Summary {
    kind: String,
    expires: bool,
    length: u64,
}

/// A key's value as read from one server.
struct StoredValue {
    summary: Summary,
    /// The normalized content, or `None` if the value is too large or there is no read command for its type.
    content: Option<Vec<Vec<u8>>>,
    /// The value's memory usage, if the server reports it.
    bytes: Option<u64>,
}

/// Returns the names of the sampled keys that differ.
pub async fn compare(
    own: &ConnectOptions,
    master: &ConnectOptions,
    keys: usize,
) -> Result<Vec<String>, DriverError> {
    let compared = compare_unless(own, master, keys, None).await?;
    Ok(compared.differing.iter().map(Key::display_name).collect())
}

/// Like [`compare`], but counts the keys that `is_expected` accepts separately from unexpected differences.
pub async fn compare_unless(
    own: &ConnectOptions,
    master: &ConnectOptions,
    keys: usize,
    is_expected: Option<IsExpected<'_>>,
) -> Result<Comparison, DriverError> {
    let mut own_connection = connect(own).await?;
    let mut master_connection = connect(master).await?;
    for (store, connection) in [(own, &mut own_connection), (master, &mut master_connection)] {
        let info = connection.info().await.map_err(not_yet(store))?;
        // A replica of a cluster sends clients to its master, unless they ask for this.
        if info.is_of_cluster() && !info.is_master() {
            connection.ask::<()>(&redis::cmd("READONLY")).await.map_err(not_yet(store))?;
        }
    }
    let half = keys.min(KEYS_MAX).div_ceil(2);
    // Both servers are sampled, so that a key that only one of them has can be found.
    let mut sampled = sample(&mut own_connection, half).await.map_err(not_yet(own))?;
    sampled.append(&mut sample(&mut master_connection, half).await.map_err(not_yet(master))?);
    sampled.retain(|(_, name)| !name.starts_with(COUNTERS_KEY.as_bytes()));
    let mut compared = Comparison { keys: sampled.len(), ..Comparison::default() };
    let mut differing: Vec<Key> = sampled.into_iter().map(|(db, name)| Key { db, name }).collect();
    for round in 1..=ROUNDS_MAX {
        let mut still_differing = Vec::new();
        for keys in differing.chunks(READ_MAX) {
            let before = read(&mut master_connection, keys).await.map_err(not_yet(master))?;
            let own_values = read(&mut own_connection, keys).await.map_err(not_yet(own))?;
            let mut unequal = Vec::new();
            let mut values = Vec::new();
            for (key, (own, before)) in keys.iter().zip(own_values.into_iter().zip(before)) {
                if !own.equals(&before) {
                    unequal.push(key.clone());
                    values.push((own, before));
                }
            }
            if unequal.is_empty() {
                continue;
            }
            let after = read(&mut master_connection, &unequal).await.map_err(not_yet(master))?;
            for (key, ((own, before), after)) in unequal.into_iter().zip(values.into_iter().zip(after)) {
                let is_stable = before.equals(&after);
                // In the last round, a key that the master has just changed is not reported: the difference proves nothing.
                if own.equals(&after) || (!is_stable && round == ROUNDS_MAX) {
                    continue;
                }
                if let Some(is_expected) = is_expected {
                    let value = dump(&mut master_connection, &key, &after).await.map_err(not_yet(master))?;
                    if is_expected(&after.summary.kind, value.as_deref()) {
                        compared.expected += 1;
                        continue;
                    }
                }
                still_differing.push(key);
            }
        }
        differing = still_differing;
        if differing.is_empty() {
            break;
        }
        tokio::time::sleep(ROUND_PERIOD).await;
    }
    Ok(Comparison { differing, ..compared })
}

/// Returns a key's `DUMP` payload, or `None` if the value is too large.
async fn dump(store: &mut Connection, key: &Key, value: &StoredValue) -> Result<Option<Vec<u8>>, StoreError> {
    if value.bytes.is_some_and(|bytes| bytes > VALUE_BYTES_MAX) {
        return Ok(None);
    }
    let mut dump = redis::pipe();
    dump.cmd("SELECT").arg(key.db).ignore().cmd("DUMP").arg(&key.name);
    Ok(unless_refused::<(Option<Vec<u8>>,)>(store.ask_all(&dump).await)?.and_then(|(value,)| value))
}

/// Samples random keys from every database, in proportion to its size. A sufficiently small database is included in full.
async fn sample(store: &mut Connection, keys: usize) -> Result<BTreeSet<(u64, Vec<u8>)>, StoreError> {
    let databases = store.info().await?.databases();
    let total: u64 = databases.iter().map(|(_, size)| *size).fold(0, u64::saturating_add).max(1);
    let mut sampled = BTreeSet::new();
    for (db, size) in databases {
        let share = (keys as u64).saturating_mul(size).div_ceil(total).min(size);
        if share == size
            && let Some(names) = list(store, db).await?
        {
            sampled.extend(names.into_iter().map(|name| (db, name)));
            continue;
        }
        let mut random = redis::pipe();
        random.cmd("SELECT").arg(db).ignore();
        for _ in 0..share {
            random.cmd("RANDOMKEY");
        }
        let names: Vec<Option<Vec<u8>>> = store.ask_all(&random).await?;
        sampled.extend(names.into_iter().flatten().map(|name| (db, name)));
    }
    Ok(sampled)
}

/// Lists a database's keys with `SCAN`, stopping at about [`KEYS_MAX`]. Returns `None` if the server rejects the command.
async fn list(store: &mut Connection, db: u64) -> Result<Option<Vec<Vec<u8>>>, StoreError> {
    let mut names = Vec::new();
    let mut cursor = 0_u64;
    loop {
        let mut next = redis::pipe();
        next.cmd("SELECT").arg(db).ignore().cmd("SCAN").arg(cursor).arg("COUNT").arg(LISTED_MAX);
        let Some(((following, more),)) =
            unless_refused::<((u64, Vec<Vec<u8>>),)>(store.ask_all(&next).await)?
        else {
            return Ok(None);
        };
        names.extend(more);
        cursor = following;
        if cursor == 0 || names.len() >= KEYS_MAX {
            return Ok(Some(names));
        }
    }
}

/// Returns whether it is safe to run `MEMORY USAGE` on a value. It isn't for a module value with a TTL, which crashes Redis 8.6
/// and 8.10 when they use the libc allocator. Module types are recognized by their nine-character names.
pub(crate) const fn is_measurable(kind: &str, ttl_ms: i64) -> bool {
    kind.len() != 9 || ttl_ms < 0
}

/// Reads the given keys and returns their values in the same order.
async fn read(store: &mut Connection, keys: &[Key]) -> Result<Vec<StoredValue>, StoreError> {
    let mut describe = redis::pipe();
    let mut measure = redis::pipe();
    for Key { db, name } in keys {
        describe.cmd("SELECT").arg(db).cmd("TYPE").arg(name).cmd("PTTL").arg(name);
    }
    let answers: Vec<RedisResult<Value>> = store.ask_all(describe.ignore_errors()).await?;
    let mut answers = answers.into_iter();
    let describe = |_| StoredValue::described([(); 3].map(|()| answers.next().unwrap_or(Ok(Value::Nil))));
    let described = keys.iter().map(describe).collect::<RedisResult<Vec<_>>>()?;
    // Only what will be read is measured, and so never a module's value; see `is_measurable`.
    let is_read = |key: &Key, value: &StoredValue| reading_commands(&value.summary.kind, &key.name).is_some();
    for (key, _) in keys.iter().zip(&described).filter(|(key, value)| is_read(key, value)) {
        measure.cmd("SELECT").arg(key.db).ignore().cmd("MEMORY").arg("USAGE").arg(&key.name);
    }
    let sizes: Vec<Option<u64>> =
        if measure.is_empty() { Vec::new() } else { store.ask_all(&measure).await? };
    let mut sizes = sizes.into_iter();
    let mut values = Vec::with_capacity(keys.len());
    let mut group = Vec::new();
    let mut group_bytes = 0_u64;
    for (key, mut value) in keys.iter().zip(described) {
        value.bytes = is_read(key, &value).then(|| sizes.next()).flatten().flatten();
        let bytes = value.readable_bytes().unwrap_or(0);
        // One answer has at most the size of the largest value, so that it comes in time.
        if group_bytes.saturating_add(bytes) > VALUE_BYTES_MAX {
            values.append(&mut read_contents(store, std::mem::take(&mut group)).await?);
            group_bytes = 0;
        }
        group_bytes = group_bytes.saturating_add(bytes);
        group.push((key, value));
    }
    values.append(&mut read_contents(store, group).await?);
    Ok(values)
}

/// Fills in the length and content of values whose type and size have already been read.
async fn read_contents(
    store: &mut Connection,
    group: Vec<(&Key, StoredValue)>,
) -> Result<Vec<StoredValue>, StoreError> {
    let mut questions = redis::pipe();
    questions.ignore_errors();
    for (key, value) in &group {
        let Some((length, content)) = reading_commands(&value.summary.kind, &key.name) else { continue };
        questions.cmd("SELECT").arg(key.db).add_command(length);
        if value.readable_bytes().is_some() {
            questions.add_command(content);
        }
    }
    let answers: Vec<RedisResult<Value>> =
        if questions.is_empty() { Vec::new() } else { store.ask_all(&questions).await? };
    let mut answers = answers.into_iter();
    let mut values = Vec::with_capacity(group.len());
    for (key, mut value) in group {
        if reading_commands(&value.summary.kind, &key.name).is_some() {
            next::<Value>(&mut answers)?;
            // The server refuses these commands if the key has got another type in the meantime.
            value.summary.length = next(&mut answers).unwrap_or(0);
            if value.readable_bytes().is_some() {
                let content = answers.next().and_then(Result::ok);
                value.content = content.map(|content| normalize(&value.summary.kind, content));
            }
        }
        values.push(value);
    }
    Ok(values)
}

/// Returns the commands that read a value's length and content, or `None` for an unsupported type.
fn reading_commands(kind: &str, name: &[u8]) -> Option<(Cmd, Cmd)> {
    let command = |command: &str| redis::cmd(command).arg(name).take();
    let (length, content) = match kind {
        "string" => ("STRLEN", command("GET")),
        "list" => ("LLEN", command("LRANGE").arg(0).arg(-1).take()),
        "set" => ("SCARD", command("SMEMBERS")),
        "hash" => ("HLEN", command("HGETALL")),
        "zset" => ("ZCARD", command("ZRANGE").arg(0).arg(-1).arg("WITHSCORES").take()),
        "stream" => ("XLEN", command("XRANGE").arg("-").arg("+").take()),
        _ => return None,
    };
    Some((command(length), content))
}

/// Maps an error reply from the server to `None`. Other errors are propagated.
fn unless_refused<T>(answer: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
    match answer {
        Ok(value) => Ok(Some(value)),
        Err(StoreError::Redis(error)) if error.code().is_some() => Ok(None),
        Err(error) => Err(error),
    }
}

/// Flattens a value into a release-independent form. Releases differ in how they order sets and hashes, and in how they format
/// scores.
fn normalize(kind: &str, value: Value) -> Vec<Vec<u8>> {
    let mut parts = Vec::new();
    flatten(value, &mut parts);
    let item_parts = match kind {
        "set" => 1,
        "hash" | "zset" => 2,
        _ => return parts,
    };
    let mut items: Vec<Vec<Vec<u8>>> = parts.chunks(item_parts).map(<[_]>::to_vec).collect();
    if kind == "zset" {
        items.iter_mut().filter_map(|item| item.get_mut(1)).for_each(normalize_score);
    }
    items.sort();
    items.concat()
}

fn normalize_score(score: &mut Vec<u8>) {
    let number = std::str::from_utf8(score).ok().and_then(|text| text.parse::<f64>().ok());
    if let Some(number) = number {
        *score = number.to_string().into_bytes();
    }
}

fn flatten(value: Value, parts: &mut Vec<Vec<u8>>) {
    match value {
        Value::Array(values) => values.into_iter().for_each(|value| flatten(value, parts)),
        value => parts.push(from_redis_value(value).unwrap_or_default()),
    }
}

impl StoredValue {
    /// Builds a value from the replies to `SELECT`, `TYPE` and `PTTL`, leaving its size and content unset.
    fn described([selected, kind, ttl_ms]: [RedisResult<Value>; 3]) -> RedisResult<Self> {
        let (kind, ttl_ms) = match selected {
            // The servers may have different numbers of databases.
            Err(error) if ReplyKind::of(&error) == Some(ReplyKind::Rejected(Rejection::NoSuchDatabase)) => {
                ("none".to_owned(), -2)
            }
            selected => {
                selected?;
                (from_redis_value(kind?)?, from_redis_value::<i64>(ttl_ms?)?)
            }
        };
        Ok(Self { summary: Summary { kind, expires: ttl_ms >= 0, length: 0 }, content: None, bytes: None })
    }

    /// Returns the value's size if it is small enough to be read in full.
    fn readable_bytes(&self) -> Option<u64> {
        self.bytes.filter(|bytes| *bytes <= VALUE_BYTES_MAX)
    }

    fn equals(&self, other: &Self) -> bool {
        let contents = self.content.as_ref().zip(other.content.as_ref());
        self.summary == other.summary && contents.is_none_or(|(one, other)| one == other)
    }
}

impl Key {
    /// Formats the key for display, adding the database number unless it is 0.
    #[must_use]
    pub fn display_name(&self) -> String {
        let name = String::from_utf8_lossy(&self.name);
        if self.db == 0 { name.into_owned() } else { format!("{name} (database {})", self.db) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bulk(text: &str) -> Value {
        Value::BulkString(text.as_bytes().to_vec())
    }

    #[test]
    fn neither_the_order_of_a_set_nor_the_notation_of_a_score_matters() {
        let members = |one: [&str; 4]| normalize("zset", Value::Array(one.map(bulk).to_vec()));
        assert_eq!(members(["a", "0.10000000000000001", "b", "2"]), members(["b", "2", "a", "0.1"]));
        assert_ne!(members(["a", "1", "b", "2"]), members(["a", "2", "b", "1"]));
        let fields = |one: [&str; 4]| normalize("hash", Value::Array(one.map(bulk).to_vec()));
        assert_eq!(fields(["f", "1", "g", "2"]), fields(["g", "2", "f", "1"]));
        let list = |one: [&str; 2]| normalize("list", Value::Array(one.map(bulk).to_vec()));
        assert_ne!(list(["a", "b"]), list(["b", "a"]));
    }
}
