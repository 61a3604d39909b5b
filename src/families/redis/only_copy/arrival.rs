//! Counts a server's keys before its restart, and compares them afterwards.
//!
//! Clients may write as soon as the server has loaded. From 7.0 on, it reports how many keys a snapshot had, which they can't
//! affect. Otherwise, each write since the start excuses one missing key. Evicted keys have arrived, and are reported separately.

use redis::Value;
use segue_api::assessment::MARGIN_PERCENT;
use segue_store::upkeep::{Arrival, KeyCount, Shortfall};

use crate::{
    assess,
    connection::{Connection, StoreError},
    info::Info,
};

/// Commands of which a single call can remove any number of keys.
const BULK_REMOVALS: [&str; 5] = ["del", "unlink", "flushall", "flushdb", "migrate"];

/// Counts the keys of a server that accepts no more writes, except that `late_writes` may still reach its files.
pub fn count(info: &Info, late_writes: u64) -> KeyCount {
    // A hash disappears with its last field, and isn't reported as expired.
    let uncertain = info.keys_with_expiring_fields().saturating_add(late_writes);
    let keys = info.keys().saturating_sub(uncertain);
    let evictable_percent = if assess::usage(info).is_full { MARGIN_PERCENT } else { 0 };
    KeyCount {
        run: info.get("run_id").unwrap_or_default().to_owned(),
        keys,
        lasting_keys: keys.saturating_sub(info.expiring_keys()),
        evictable_keys: keys.saturating_mul(evictable_percent) / 100,
        needs_snapshot: !info.is_set("aof_enabled"),
    }
}

/// Estimates generously how many writes may precede a command that is sent now: a second's worth, and one for each client.
pub fn late_writes(info: &Info) -> u64 {
    info.number("instantaneous_ops_per_sec").saturating_add(info.number("connected_clients"))
}

/// Compares the keys in `info` with those from `before` the restart.
pub async fn compare(server: &mut Connection, info: &Info, before: &KeyCount) -> Result<Arrival, StoreError> {
    let shortfall = match judge_counters(info, before) {
        Counters::Complete => None,
        Counters::Short(missing_keys) => Some(Shortfall { missing_keys, is_certain: true }),
        // Queried after the keys, so that no write is overlooked.
        Counters::Fewer(missing_keys) => Writes::of(server).await?.judge(missing_keys),
    };
    let has_outdated_log = before.needs_snapshot && has_started_with_log(info);
    Ok(Arrival { shortfall, evicted_keys: evictions(info, before), has_outdated_log })
}

/// A log that was turned on after the start begins with a rewrite.
fn has_started_with_log(info: &Info) -> bool {
    let is_rewriting = info.is_set("aof_rewrite_in_progress") || info.is_set("aof_rewrite_scheduled");
    info.is_set("aof_enabled") && !is_rewriting && info.get("aof_last_rewrite_time_sec") == Some("-1")
}

/// Returns [`Arrival::evicted_keys`].
fn evictions(info: &Info, before: &KeyCount) -> u64 {
    let evicted_keys = info.number("evicted_keys");
    let has_restarted = info.get("run_id") != Some(&before.run);
    if has_restarted && evicted_keys > before.evictable_keys { evicted_keys } else { 0 }
}

#[derive(Debug, PartialEq, Eq)]
enum Counters {
    Complete,
    /// The snapshot lacked this many keys.
    Short(u64),
    /// The server lacks this many keys now, which clients may have removed.
    Fewer(u64),
}

fn judge_counters(info: &Info, before: &KeyCount) -> Counters {
    if info.get("run_id") == Some(&before.run) {
        return Counters::Complete;
    }
    if !info.is_set("aof_enabled") && info.get("rdb_last_load_keys_loaded").is_some() {
        let loaded = info.number("rdb_last_load_keys_loaded");
        let read = loaded.saturating_add(info.number("rdb_last_load_keys_expired"));
        if read >= before.keys {
            return Counters::Complete;
        } else if loaded < before.lasting_keys {
            return Counters::Short(before.lasting_keys - loaded);
        }
    }
    let lasting =
        info.keys().saturating_sub(info.expiring_keys()).saturating_add(info.number("evicted_keys"));
    match before.lasting_keys.saturating_sub(lasting) {
        0 => Counters::Complete,
        missing => Counters::Fewer(missing),
    }
}

/// The writes of clients since the server's start. Replayed commands aren't among them.
#[derive(Default)]
struct Writes {
    calls: u64,
    has_bulk_removal: bool,
}

impl Writes {
    async fn of(server: &mut Connection) -> Result<Self, StoreError> {
        let statistics = Info::from(server.ask::<String>(redis::cmd("INFO").arg("commandstats")).await?);
        let mut writes = Self::default();
        for (name, calls) in statistics.calls() {
            if calls > 0 && may_write(server, name).await {
                writes.calls = writes.calls.saturating_add(calls);
                // A module's command has a dot in its name, and may do anything.
                writes.has_bulk_removal |= BULK_REMOVALS.contains(&name) || name.contains('.');
            }
        }
        Ok(writes)
    }

    fn judge(&self, missing_keys: u64) -> Option<Shortfall> {
        let missing_keys = missing_keys.saturating_sub(self.calls);
        (missing_keys > 0).then_some(Shortfall { missing_keys, is_certain: !self.has_bulk_removal })
    }
}

/// Returns true unless the server describes the command as one that doesn't write.
async fn may_write(server: &mut Connection, name: &str) -> bool {
    const FLAGS_AT: usize = 2;
    let described: Result<(Vec<Value>,), _> = server.ask(redis::cmd("COMMAND").arg("INFO").arg(name)).await;
    let flags = described.ok().and_then(|(fields,)| fields.into_iter().nth(FLAGS_AT));
    let flags = flags.and_then(|flags| redis::from_redis_value::<Vec<String>>(flags).ok());
    flags.is_none_or(|flags| flags.iter().any(|flag| flag == "write"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_keys_that_can_neither_expire_nor_be_evicted_are_missed() {
        let before = count(
            &"run_id:a\ndb0:keys=90,expires=20,subexpiry=5\ndb3:keys=15,expires=0".to_owned().into(),
            0,
        );
        assert_eq!((before.keys, before.lasting_keys), (100, 80));
        for (after, expected) in [
            ("db0:keys=80,expires=0", Counters::Complete),
            ("db0:keys=90,expires=20", Counters::Fewer(10)),
            ("db0:keys=70,expires=0\nevicted_keys:10", Counters::Complete),
            ("run_id:a", Counters::Complete),
            ("rdb_last_load_keys_loaded:85\nrdb_last_load_keys_expired:15", Counters::Complete),
            ("rdb_last_load_keys_loaded:30\ndb0:keys=500,expires=0", Counters::Short(50)),
            ("aof_enabled:1\nrdb_last_load_keys_loaded:100\ndb0:keys=30,expires=0", Counters::Fewer(50)),
        ] {
            assert_eq!(judge_counters(&after.to_owned().into(), &before), expected, "{after}");
        }
    }

    #[test]
    fn evictions_count_unless_a_full_cache_stays_within_the_margin() {
        const FULL: &str = "maxmemory:100\nused_memory:100\nevicted_keys:1";
        let evicted = |before: &str, after: &str| {
            let before = count(&format!("run_id:a\nrole:master\ndb0:keys=100,expires=0\n{before}").into(), 0);
            evictions(&after.to_owned().into(), &before)
        };
        assert_eq!(evicted("", "evicted_keys:1"), 1);
        assert_eq!(evicted("", "run_id:a\nevicted_keys:1"), 0, "it has not restarted");
        assert_eq!(evicted(FULL, &format!("evicted_keys:{MARGIN_PERCENT}")), 0);
        assert_eq!(evicted(FULL, &format!("evicted_keys:{}", MARGIN_PERCENT + 1)), MARGIN_PERCENT + 1);
    }

    #[test]
    fn a_log_that_was_turned_on_after_the_start_has_not_been_loaded() {
        for (fields, expected) in [
            ("aof_enabled:1\naof_last_rewrite_time_sec:-1", true),
            ("aof_enabled:0\naof_last_rewrite_time_sec:-1", false),
            ("aof_enabled:1\naof_last_rewrite_time_sec:0", false),
            ("aof_enabled:1\naof_last_rewrite_time_sec:-1\naof_rewrite_in_progress:1", false),
            ("aof_enabled:1\naof_last_rewrite_time_sec:-1\naof_rewrite_scheduled:1", false),
        ] {
            assert_eq!(has_started_with_log(&fields.to_owned().into()), expected, "{fields}");
        }
    }

    #[test]
    fn a_write_excuses_one_key_and_a_bulk_removal_leaves_the_rest_in_doubt() {
        let judge = |calls, has_bulk_removal| Writes { calls, has_bulk_removal }.judge(10);
        assert_eq!(judge(10, true), None);
        assert_eq!(judge(3, false), Some(Shortfall { missing_keys: 7, is_certain: true }));
        assert_eq!(judge(3, true), Some(Shortfall { missing_keys: 7, is_certain: false }));
    }
}
