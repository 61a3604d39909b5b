//! Measures a sample on a real server of the target release, and extrapolates to the whole data.
//!
//! Each group of the sample is loaded by a server of its own, and measures what flushing it frees. Only the tables that hold the keys
//! are calculated, because they grow in steps.

use std::{fs, path::Path, time::Duration};

use anyhow::{Context, Result, ensure};
use redis::Connection;
use segue_api::assessment::Usage;
use segue_config::secret;
use segue_redis::releases::{
    Since, StoreVersion,
    settings::lacks_option,
    since::{redis, valkey},
};
use segue_store::upkeep::Settings;

use super::{sample::Sample, slots};
use crate::{
    files::{Word, join},
    fit::cluster_port,
    info::Info,
    node::Build,
    scratch::{self, ScratchServer},
};

/// What a server allocates while it serves, such as a latency histogram for each command.
const SERVING_BYTES: f64 = (768 << 10) as f64;
/// The releases whose tables consist of cache lines with seven entries.
const HAS_BUCKETS: Since = valkey(8, 1);
/// The releases that have tables for each slot of a cluster, instead of additional bytes for each key.
const HAS_SLOT_TABLES: Since = redis(7, 4).redict(7, 3).valkey(8, 0);
/// The size of a slot's table of expiries.
const SLOT_EXPIRIES_BYTES: u64 = 128;
const DATABASES_DEFAULT: u64 = 16;
const LOAD_TIME_MAX: Duration = Duration::from_secs(300);

/// The server on which a sample is measured.
pub struct Estimator<'a> {
    pub build: &'a Build,
    /// The settings that the real server will have.
    pub settings: &'a Settings,
    /// The path and arguments of each of its modules.
    pub modules: &'a [Vec<Word>],
    /// The usage of the running server. A sample may take half of its spare memory.
    pub usage: Usage,
    /// Number of cluster slots in which it has keys, if that is known.
    pub used_slots: Option<u64>,
}

/// Returns whether a setting decides how values are encoded in memory.
#[must_use]
pub fn shapes_memory(name: &str) -> bool {
    const PARTS: [&str; 6] = [
        "-max-ziplist-",
        "-max-listpack-",
        "-max-intset-",
        "list-compress-depth",
        "-template-",
        "maxmemory-policy",
    ];
    PARTS.iter().any(|part| name.contains(part))
}

struct Footprint {
    loaded_bytes: u64,
    empty_bytes: u64,
}

impl Estimator<'_> {
    /// Returns the memory that the release would use for all of the sampled data. `may_go_on` can cancel the work.
    pub(super) fn estimate(&self, sample: &Sample, may_go_on: &dyn Fn() -> Result<()>) -> Result<u64> {
        let level = self.build.level()?;
        let dir = scratch::private_dir()?;
        let has_slot_tables = self.is_of_cluster() && HAS_SLOT_TABLES.has(level);
        let databases = sample.tables.last_key_value().map_or(1, |(db, _)| db.saturating_add(1));
        let load = |in_cluster| self.load(dir.path(), databases, in_cluster, may_go_on);
        let mut total = SERVING_BYTES + load(self.is_of_cluster())?.empty_bytes as f64;
        for (shape, group) in &sample.groups {
            sample.write(*shape, group, &dir.path().join("dump.rdb")).context("cannot write a sample")?;
            let Footprint { loaded_bytes, empty_bytes } = load(self.is_of_cluster() && !has_slot_tables)?;
            let mut bytes = loaded_bytes.saturating_sub(empty_bytes) as f64;
            // Each database has one table for all keys, and one for those that expire.
            let tables = if shape.expires { 2.0 } else { 1.0 };
            bytes -= tables * group.picked_keys().map(|keys| table_bytes(level, keys)).sum::<f64>();
            total += bytes.max(0.0) * group.bytes as f64 / group.picked_bytes.max(1) as f64;
        }
        total += sample.tables.values().flatten().map(|entries| table_bytes(level, *entries)).sum::<f64>();
        if has_slot_tables {
            let slot_bytes =
                slots::measure_one(&dir.path().join("dump.rdb"), || Ok(load(true)?.loaded_bytes))?;
            for counts in sample.tables.values() {
                let [with_keys, with_expiries] =
                    counts.map(|keys| keys.min(self.used_slots.unwrap_or(slots::ALL)));
                total += (with_keys * slot_bytes + with_expiries * SLOT_EXPIRIES_BYTES) as f64;
            }
        }
        Ok(total as u64)
    }

    fn is_of_cluster(&self) -> bool {
        self.settings.get("cluster-enabled").is_some_and(|value| value == b"yes")
    }

    /// Starts a server with the snapshot in `dir`, and flushes it.
    fn load(
        &self,
        dir: &Path,
        databases: u64,
        in_cluster: bool,
        may_go_on: &dyn Fn() -> Result<()>,
    ) -> Result<Footprint> {
        let password = secret::random()?;
        fs::write(dir.join(scratch::CONFIG), self.config(dir, password.reveal(), databases, in_cluster)?)?;
        let flush_when_loaded = |socket: &Path| {
            may_go_on()?;
            let Ok(mut server) = connect(socket, password.reveal()) else { return Ok(None) };
            let Ok(state) = info(&mut server, "default") else { return Ok(None) };
            let is_affordable =
                self.usage.spare_bytes.is_none_or(|spare| state.number("used_memory") < spare / 2);
            ensure!(is_affordable, "there is too little free memory to load a sample");
            if state.is_set("loading") {
                return Ok(None);
            }
            let loaded_bytes = info(&mut server, "memory")?.number("used_memory");
            redis::cmd("FLUSHALL").exec(&mut server)?;
            Ok(Some(Footprint {
                loaded_bytes,
                empty_bytes: info(&mut server, "memory")?.number("used_memory"),
            }))
        };
        let mut server = ScratchServer::start(self.build, dir)?;
        let footprint = server.wait_for(LOAD_TIME_MAX, flush_when_loaded)?;
        footprint.with_context(|| format!("{} can't load a sample: {}", self.build.name(), server.log()))
    }

    fn config(&self, dir: &Path, password: &str, databases: u64, in_cluster: bool) -> Result<Vec<u8>> {
        let level = self.build.level()?;
        let mut options = vec![
            ("bind", "127.0.0.1".to_owned()),
            ("requirepass", password.to_owned()),
            // With these, nothing but the flush changes the memory between two queries.
            ("hz", "1".to_owned()),
            ("latency-tracking", "no".to_owned()),
            ("lazyfree-lazy-user-flush", "no".to_owned()),
        ];
        // Some releases share small integers only without a limit.
        if self.settings.get("maxmemory").is_some_and(|limit| limit != b"0") {
            options.push(("maxmemory", i64::MAX.to_string()));
        }
        if in_cluster {
            options.extend([("cluster-enabled", "yes".to_owned()), ("port", cluster_port()?.to_string())]);
        } else if databases > DATABASES_DEFAULT {
            options.push(("databases", databases.to_string()));
        }
        let shaping = self.settings.iter().filter(|(name, _)| shapes_memory(name));
        options.extend(shaping.map(|(name, value)| (&**name, String::from_utf8_lossy(value).into_owned())));
        options.retain(|(name, _)| !lacks_option(level, name));

        let mut lines = scratch::isolated_config(dir);
        lines.extend(options.iter().map(|(name, value)| join(&[name.as_bytes(), value.as_bytes()])));
        lines
            .extend(self.modules.iter().map(|module| join(&[&[b"loadmodule".to_vec()], &**module].concat())));
        Ok(lines.join(&b'\n'))
    }
}

fn connect(socket: &Path, password: &str) -> Result<Connection> {
    let mut server = redis::Client::open(redis::ConnectionAddr::Unix(socket.to_owned()))?
        .get_connection_with_timeout(LOAD_TIME_MAX)?;
    server.set_read_timeout(Some(LOAD_TIME_MAX))?;
    redis::cmd("AUTH").arg(password).exec(&mut server)?;
    Ok(server)
}

fn info(server: &mut Connection, section: &str) -> Result<Info> {
    Ok(redis::cmd("INFO").arg(section).query::<String>(server)?.into())
}

/// Returns the size of the table that a server allocates for this many keys of a snapshot.
fn table_bytes(level: StoreVersion, entries: u64) -> f64 {
    const POINTER_BYTES: f64 = 8.0;
    const BUCKET_BYTES: f64 = 64.0;
    const BUCKET_ENTRIES: u32 = 7;
    if !HAS_BUCKETS.has(level) {
        return entries.next_power_of_two() as f64 * POINTER_BYTES;
    }
    let buckets = (entries * 5).div_ceil(32).next_power_of_two() as f64;
    // A bucket that overflows gets a second one. The number of its entries has a Poisson distribution.
    let mean = entries as f64 / buckets;
    let mut probability = (-mean).exp();
    let mut overflowing = 1.0 - probability;
    for count in 1..=BUCKET_ENTRIES {
        probability *= mean / f64::from(count);
        overflowing -= probability;
    }
    buckets * (1.0 + overflowing) * BUCKET_BYTES
}
