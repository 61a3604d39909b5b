//! Compares the complete data sets of two servers, using only client commands.
//!
//! The comparison shares no code with the translators, and avoids commands whose replies differ between releases by design
//! (`DUMP`, `DEBUG DIGEST`). The servers must not receive writes while a page of keys is being compared. Each key of the first
//! server is looked up on the second, and then vice versa. Memory use is limited to one page of keys with their small values,
//! plus one chunk of a large value from each server.
//!
//! The comparison covers each key's database, name, type, absolute expiry and full value. For streams, it also covers the last
//! ID, consumer groups, consumers, and pending entries with their delivery counts. It skips stream counters (`entries-added`,
//! `entries-read`, `max-deleted-entry-id`) and delivery times, because older releases don't keep them. An expired key is treated
//! as absent, even though a replica keeps it until its master sends a `DEL`.

mod collections;
mod difference;
mod expiry;
mod newer;
mod pair;
mod small;
mod streams;

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Context, Result};
use redis::{Connection, cmd};

pub use difference::{Comparison, DIFFERENCES_KEPT_MAX, Difference, What, show};
use expiry::Expiry;
use pair::{Pair, Side, parse};

/// Number of keys requested per `SCAN` call.
const KEYS_PER_PAGE: usize = 1000;

#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// Whether to compare the TTLs of hash fields too. On a server without that feature, fields are treated as never expiring.
    pub field_ttls: bool,
}

/// Compares two servers over existing connections. The servers may run on any host.
///
/// # Errors
/// Fails if a server doesn't respond or sends an unexpected reply. Differences are not errors.
pub fn compare_connected(first: Connection, second: Connection, options: Options) -> Result<Comparison> {
    let mut comparer = Comparer::open(first, second, options)?;
    let mut comparison = Comparison::default();
    for db in comparer.databases()? {
        for store in [Which::First, Which::Second] {
            let mut cursor = Cursor::start(db, store);
            while let Some(keys) = comparer.list(&mut cursor)? {
                comparer.compare_page(&cursor, &keys, &mut comparison)?;
            }
        }
    }
    Ok(comparison)
}

/// Identifies one of the two servers being compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Which {
    First,
    Second,
}

/// Compares two servers one page of keys at a time, for callers that need to do other work between pages.
pub struct Comparer {
    pair: Pair,
    options: Options,
}

impl Comparer {
    /// Creates a comparer over two existing connections.
    ///
    /// # Errors
    /// Fails if a server doesn't respond.
    pub fn open(first: Connection, second: Connection, options: Options) -> Result<Self> {
        let pair = Pair { first: Side::open(first)?, second: Side::open(second)?, later_ms_max: 0 };
        Ok(Self { pair, options })
    }

    /// Allows keys to expire up to `delay` later on the second server, if it replicates from a first server older than Redis 7.0.
    /// Those releases replicate relative TTLs, which the replica counts from when it receives the command.
    pub fn accept_later_expiry(&mut self, delay: Duration) {
        // The same release brought absolute times to both, to the stream and to clients.
        if !self.pair.first.knows_expiretime {
            self.pair.later_ms_max = i64::try_from(delay.as_millis()).unwrap_or(i64::MAX);
        }
    }

    /// Returns the databases that contain keys on either server.
    ///
    /// # Errors
    /// Fails if a server doesn't respond.
    pub fn databases(&mut self) -> Result<BTreeSet<u64>> {
        Ok(self.pair.first.databases()?.into_iter().chain(self.pair.second.databases()?).collect())
    }

    /// Returns the next page of keys, which may be empty, or `None` when the scan is complete. Clients may write between calls:
    /// every key that exists throughout the scan is returned.
    ///
    /// # Errors
    /// Fails if the server doesn't respond or doesn't have the database.
    pub fn list(&mut self, cursor: &mut Cursor) -> Result<Option<Vec<Vec<u8>>>> {
        let side = match cursor.store {
            Which::First => &mut self.pair.first,
            Which::Second => &mut self.pair.second,
        };
        cursor.next(side)
    }

    /// Compares a page of keys returned by [`Self::list`]. For a page from the second server, it only looks for keys that are
    /// missing on the first, since all others are covered by the first server's pages.
    ///
    /// # Errors
    /// Fails if a server doesn't respond or sends an unexpected reply.
    pub fn compare_page(
        &mut self,
        cursor: &Cursor,
        keys: &[Vec<u8>],
        comparison: &mut Comparison,
    ) -> Result<()> {
        self.pair.both(&[cmd("SELECT").arg(cursor.db).take()])?;
        match cursor.store {
            Which::First => compare_keys_of_first(&mut self.pair, cursor.db, keys, self.options, comparison),
            Which::Second => find_keys_of_second(&mut self.pair, cursor.db, keys, comparison),
        }
    }

    /// Compares the given keys in database `db`, including keys that exist on only one of the servers.
    ///
    /// # Errors
    /// Same as [`Self::compare_page`].
    pub fn compare_keys(&mut self, db: u64, keys: &[Vec<u8>], comparison: &mut Comparison) -> Result<()> {
        for store in [Which::First, Which::Second] {
            self.compare_page(&Cursor::start(db, store), keys, comparison)?;
        }
        Ok(())
    }
}

fn compare_keys_of_first(
    pair: &mut Pair,
    db: u64,
    keys: &[Vec<u8>],
    options: Options,
    comparison: &mut Comparison,
) -> Result<()> {
    let first = key_infos(&mut pair.first, keys)?;
    let second = key_infos(&mut pair.second, keys)?;
    let equal = small::equal(pair, keys, &first, &second, options.field_ttls)?;
    for (place, ((key, first), second)) in keys.iter().zip(first).zip(second).enumerate() {
        if first.kind == Kind::Absent {
            continue;
        }
        comparison.keys = comparison.keys.saturating_add(1);
        let found = compare_key(pair, key, &first, &second, equal.contains(&place), options);
        let expired =
            first.expiry.is_past() || (second.expiry.is_past() && second.expiry.agrees(first.expiry));
        if expired {
            // The key may have expired between two commands, so neither a difference nor an error means anything.
            continue;
        }
        let found = found
            .with_context(|| format!("cannot compare key {} of database {db}", difference::show(key)))?;
        for what in found {
            comparison.add(Difference { db, key: key.clone(), what });
        }
    }
    Ok(())
}

fn find_keys_of_second(
    pair: &mut Pair,
    db: u64,
    keys: &[Vec<u8>],
    comparison: &mut Comparison,
) -> Result<()> {
    let first = key_infos(&mut pair.first, keys)?;
    let second = key_infos(&mut pair.second, keys)?;
    for ((key, first), second) in keys.iter().zip(first).zip(second) {
        let only_here = first.kind == Kind::Absent && second.kind != Kind::Absent;
        if only_here && !second.expiry.is_past_in(pair.later_ms_max) {
            comparison.add(Difference { db, key: key.clone(), what: What::OnlyInSecond });
        }
    }
    Ok(())
}

fn compare_key(
    pair: &mut Pair,
    key: &[u8],
    first: &KeyInfo,
    second: &KeyInfo,
    has_equal_value: bool,
    options: Options,
) -> Result<Vec<What>> {
    if second.kind == Kind::Absent {
        return Ok(vec![What::OnlyInFirst]);
    }
    if first.kind != second.kind {
        let first = first.kind.label().to_owned();
        let second = second.kind.label().to_owned();
        return Ok(vec![What::Type { first, second }]);
    }
    let mut found = Vec::new();
    if !first.expiry.agrees(second.expiry) {
        // The bounds that were measured for a whole page can be too wide or, rarely, wrong by the time that the page
        // took. The key is therefore measured once more, alone.
        let first = pair.first.expiry(key)?;
        let second = pair.second.expiry(key)?;
        if !first.agrees(second) {
            let later_ms = second.later_ms(first);
            if !later_ms.is_some_and(|later_ms| (1..=pair.later_ms_max).contains(&later_ms)) {
                found.push(What::Expiry { first: first.to_string(), second: second.to_string(), later_ms });
            }
        }
    }
    let value = match &first.kind {
        _ if has_equal_value => None,
        Kind::String => collections::strings(pair, key)?,
        Kind::List => collections::lists(pair, key)?,
        Kind::Set => collections::sets(pair, key)?,
        Kind::Hash => collections::hashes(pair, key, options.field_ttls)?,
        Kind::SortedSet => collections::sorted_sets(pair, key)?,
        Kind::Stream => streams::compare(pair, key)?,
        Kind::VectorSet => newer::vector_sets(pair, key)?,
        Kind::Array => newer::arrays(pair, key)?,
        Kind::Other(name) => {
            found.push(What::NotReadable { kind: name.clone() });
            None
        }
        Kind::Absent => None,
    };
    found.extend(value.map(What::Value));
    Ok(found)
}

/// Type and expiry of a key, read before its value.
struct KeyInfo {
    kind: Kind,
    expiry: Expiry,
}

#[derive(Debug, PartialEq, Eq)]
enum Kind {
    Absent,
    String,
    List,
    Set,
    Hash,
    SortedSet,
    Stream,
    VectorSet,
    Array,
    /// A type that can't be compared. It is always reported as a difference, never skipped.
    Other(String),
}

impl Kind {
    fn from_label(label: String) -> Self {
        match label.as_str() {
            "none" => Self::Absent,
            "string" => Self::String,
            "list" => Self::List,
            "set" => Self::Set,
            "hash" => Self::Hash,
            "zset" => Self::SortedSet,
            "stream" => Self::Stream,
            "vectorset" => Self::VectorSet,
            "array" => Self::Array,
            _ => Self::Other(label),
        }
    }

    fn label(&self) -> &str {
        match self {
            Self::Absent => "none",
            Self::String => "string",
            Self::List => "list",
            Self::Set => "set",
            Self::Hash => "hash",
            Self::SortedSet => "zset",
            Self::Stream => "stream",
            Self::VectorSet => "vectorset",
            Self::Array => "array",
            Self::Other(label) => label,
        }
    }
}

fn key_infos(side: &mut Side, keys: &[Vec<u8>]) -> Result<Vec<KeyInfo>> {
    let expiries = side.expiries(keys)?;
    let commands: Vec<_> = keys.iter().map(|key| cmd("TYPE").arg(key).take()).collect();
    let types = side.ask(&commands)?;
    types
        .into_iter()
        .zip(expiries)
        .map(|(kind, expiry)| Ok(KeyInfo { kind: Kind::from_label(parse(kind)?), expiry }))
        .collect()
}

/// A `SCAN` cursor into one database of one server. `SCAN` may return a key twice while the server is rehashing, in which case
/// the key is compared and counted twice.
#[derive(Clone, Debug)]
pub struct Cursor {
    pub db: u64,
    pub store: Which,
    position: Option<String>,
}

impl Cursor {
    #[must_use]
    pub fn start(db: u64, store: Which) -> Self {
        Self { db, store, position: Some("0".to_owned()) }
    }

    fn next(&mut self, side: &mut Side) -> Result<Option<Vec<Vec<u8>>>> {
        let Some(position) = &self.position else { return Ok(None) };
        let select = cmd("SELECT").arg(self.db).take();
        let scan = cmd("SCAN").arg(position).arg("COUNT").arg(KEYS_PER_PAGE).take();
        let answer = side.ask(&[select, scan])?.pop().unwrap_or_default();
        let (next, keys): (String, Vec<Vec<u8>>) = parse(answer)?;
        self.position = (next != "0").then_some(next);
        Ok(Some(keys))
    }
}
