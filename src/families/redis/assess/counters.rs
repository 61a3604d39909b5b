//! Reads the evidence that a server's counters give.

use std::collections::BTreeSet;

use segue_api::assessment::{Counters, Usage};
use segue_core::Release;
use segue_hosts::process::spare_bytes;
use segue_redis::{
    JSON_CAVEAT, JSON_INCREMENT,
    releases::{self, client_commands},
};
use segue_store::driver::ConnectOptions;

use crate::{
    connection::{StoreError, pool},
    info::Info,
};

/// A master that has evicted keys counts as full from this share of its `maxmemory` on.
const FULL_PERCENT: u64 = 95;
/// Number of characters of a run ID that tell two processes apart.
const RUN_CHARS: usize = 8;

const SCRIPT_COMMANDS: [&str; 4] = ["eval", "eval_ro", "evalsha", "evalsha_ro"];
const SCRIPT_CAVEAT: &str = "clients run Lua scripts, which Segue can't read from the server; any that use Valkey's `server` object \
                             instead of `redis` will fail with another product";

/// Queries a server on this host.
///
/// # Errors
/// Fails if the server doesn't answer.
pub async fn counters(server: &ConnectOptions, to: &Release) -> Result<Counters, StoreError> {
    Ok(counters_in(&pool::info(server, "all").await?, to))
}

/// Needs `INFO all` from a server on this host.
pub(crate) fn counters_in(info: &Info, to: &Release) -> Counters {
    let level = releases::level(to);
    let mut usage = local_usage(info);
    // Before 7.0, the backlog is allocated as a whole.
    if level.is_some_and(|level| level.major < 7) && info.is_set("repl_backlog_active") {
        usage.unallocated_bytes =
            info.number("repl_backlog_size").saturating_sub(info.number("mem_replication_backlog"));
        usage.buffer_bytes = usage.buffer_bytes.saturating_add(usage.unallocated_bytes);
    }
    let mut writes = info.calls();
    writes.retain(|(name, _)| level.is_some_and(|level| client_commands::may_store_newer(level, name)));
    Counters {
        usage,
        newer_commands: newer_commands(info, to),
        caveat: caveat(info, to),
        newer_writes: writes.iter().fold(0, |sum, (_, calls)| sum.saturating_add(*calls)),
        run: info.get("run_id").unwrap_or_default().chars().take(RUN_CHARS).collect(),
    }
}

/// Returns the commands in `INFO all` that clients have called, and that a release lacks.
#[must_use]
pub fn newer_commands(info: &Info, to: &Release) -> BTreeSet<String> {
    let Some(level) = releases::level(to) else { return BTreeSet::new() };
    let mut called = info.calls();
    called.retain(|(name, calls)| *calls > 0 && client_commands::lacks(level, name));
    if !info.is_master() {
        called.retain(|(name, _)| !client_commands::is_replicated(name));
    }
    called.iter().map(|(name, _)| name.replace('|', " ").to_uppercase()).collect()
}

/// Describes what clients have used, and may work differently with another product, although no reading of the data shows that.
fn caveat(info: &Info, to: &Release) -> Option<String> {
    let from = info.release().filter(|from| from.store() != to.store())?;
    let has_called = |command: &str| info.calls().iter().any(|(name, _)| name.eq_ignore_ascii_case(command));
    let runs_scripts = info.is_set("number_of_cached_scripts") || SCRIPT_COMMANDS.into_iter().any(has_called);
    let caveats = [
        has_called(JSON_INCREMENT).then_some(JSON_CAVEAT),
        (runs_scripts && from.store() == "valkey").then_some(SCRIPT_CAVEAT),
    ];
    let caveats: Vec<_> = caveats.into_iter().flatten().collect();
    (!caveats.is_empty()).then(|| caveats.join("; "))
}

#[must_use]
pub fn usage(info: &Info) -> Usage {
    let used = info.number("used_memory").saturating_sub(info.number("mem_not_counted_for_evict"));
    let buffer_bytes =
        info.number("mem_clients_normal").saturating_add(info.number("mem_replication_backlog")).min(used);
    let limit_bytes = Some(info.number("maxmemory")).filter(|limit| *limit > 0);
    let is_at = |limit| used > limit || info.is_set("evicted_keys") && used >= limit / 100 * FULL_PERCENT;
    Usage {
        keys: info.keys(),
        data_bytes: used - buffer_bytes,
        buffer_bytes,
        unallocated_bytes: 0,
        limit_bytes,
        evicts: info.get("maxmemory_policy") != Some("noeviction"),
        needs_ttl: info.get("maxmemory_policy").is_some_and(|policy| policy.starts_with("volatile")),
        is_full: info.is_master() && limit_bytes.is_some_and(is_at),
        spare_bytes: None,
    }
}

/// Describes the harm of promoting a replica that runs another release than its master, if it lacks the memory for that.
#[must_use]
pub fn overflow_by_release(replica: &Info, master: &Info) -> Option<String> {
    if replica.release() == master.release() {
        return None;
    }
    usage(replica).overflow(&usage(master))
}

/// Like [`usage`], for a server on this host. One with priority 0 isn't meant to become master, so its `maxmemory` is ignored.
#[must_use]
pub fn local_usage(info: &Info) -> Usage {
    let mut usage = usage(info);
    usage.spare_bytes = spare_bytes(info.number("process_id"), info.number("used_memory_rss"));
    if info.get("slave_priority") == Some("0") {
        usage.limit_bytes = None;
    }
    usage
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_calls_of_applications_count_as_newer() {
        let newer = |role: &str| {
            let names = ["get", "httl", "hpexpireat", "client|setinfo", "client|unpause", "client|no-touch"];
            let lines = names.map(|name| format!("cmdstat_{name}:calls=1\n")).concat();
            Vec::from_iter(newer_commands(
                &format!("role:{role}\n{lines}").into(),
                &"redis-6.0".parse().unwrap(),
            ))
        };
        assert_eq!(newer("master"), ["CLIENT NO-TOUCH", "HPEXPIREAT", "HTTL"]);
        assert_eq!(newer("slave"), ["CLIENT NO-TOUCH", "HTTL"]);
    }

    #[test]
    fn a_cache_is_full_once_it_evicts_near_its_limit() {
        let is_full = |used: u64, evicted: u64| {
            usage(&format!("role:master\nmaxmemory:100\nused_memory:{used}\nevicted_keys:{evicted}\n").into())
                .is_full
        };
        assert!(is_full(FULL_PERCENT, 1) && !is_full(FULL_PERCENT - 1, 1) && !is_full(100, 0));
    }

    #[test]
    fn a_json_increment_has_a_caveat_only_for_the_other_product() {
        let has_caveat = |command: &str, to: &str| {
            let info = format!("redis_version:8.0.2\ncmdstat_{command}:calls=1\n").into();
            caveat(&info, &to.parse().unwrap()).is_some()
        };
        assert!(has_caveat("json.numincrby", "valkey-8.1"));
        assert!(!has_caveat("json.numincrby", "redis-7.4") && !has_caveat("json.set", "valkey-8.1"));
    }

    #[test]
    fn scripts_have_a_caveat_only_on_the_way_out_of_valkey() {
        let has_caveat = |version: &str, to: &str| {
            let info = format!("redis_version:7.2.4\n{version}cmdstat_evalsha:calls=1\n").into();
            caveat(&info, &to.parse().unwrap()).is_some()
        };
        let valkey = "server_name:valkey\nvalkey_version:8.1.1\n";
        assert!(has_caveat(valkey, "redis-7.0"));
        assert!(!has_caveat(valkey, "valkey-8.0") && !has_caveat("", "valkey-8.1"));
    }
}
