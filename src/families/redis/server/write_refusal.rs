//! Detects when a reachable master is rejecting client writes, or a replica is rejecting writes from its master's scripts.

use segue_store::{control::WriteQuorum, driver::ConnectOptions};

use super::effective::config_command;
use crate::{
    connection::{Connection, StoreError, pool},
    info::Info,
    switchover::settings::REPLICAS,
};

/// If a replica is rejecting writes from its master's scripts, returns the reason and the remedy. All other replicated commands
/// are still applied in that state.
///
/// # Errors
/// Fails if the server doesn't respond to `INFO`.
pub async fn of_scripts(store: &mut Connection) -> Result<Option<String>, StoreError> {
    let info = store.info().await?;
    let mut stops = None;
    let mut save = None;
    if info.has_failed_save() {
        stops = store.setting("stop-writes-on-bgsave-error").await.ok().flatten();
        save = store.setting("save").await.ok().flatten();
    }
    Ok(of_scripts_in(&info, stops.as_deref(), save.as_deref()))
}

/// Implements [`of_scripts`] without I/O. `stops` and `save` are the values of `stop-writes-on-bgsave-error` and `save`. If they
/// couldn't be read, their defaults are assumed, which is the safe choice because a rejected script leaves stale data on the
/// replica.
fn of_scripts_in(info: &Info, stops: Option<&str>, save: Option<&str>) -> Option<String> {
    if info.is_master() || info.obeys_scripts_of_master() {
        return None;
    }
    if info.has_failed_save() && stops != Some("no") && save != Some("") {
        return Some("it can't save its snapshot; set stop-writes-on-bgsave-error no there".to_owned());
    }
    fails_to_append(info).then(|| "it can't write its append-only file; free its disk".to_owned())
}

/// The reason that a master is rejecting writes.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("it can't save its snapshot (MISCONF)")]
    Snapshot,
    #[error("it can't write its append-only file (MISCONF)")]
    AppendOnlyFile,
    #[error("{good} of its replicas are in time, and min-replicas-to-write is {min} (NOREPLICAS)")]
    Replicas { good: u64, min: u64 },
    #[error("it uses {used} bytes, and maxmemory is {max} (OOM)")]
    Memory { used: u64, max: u64 },
}

/// Returns why the server is rejecting writes, if it is. Returns `None` for a replica, or if the sidecar can't read the settings
/// needed to tell.
///
/// # Errors
/// Fails if the server doesn't respond to `INFO`.
pub async fn reason(options: &ConnectOptions) -> Result<Option<Refusal>, StoreError> {
    let info = pool::info(options, "default").await?;
    let mut settings = [None, None, None];
    // The settings matter only in these cases, which are rare.
    if info.has_failed_save() || info.get("min_slaves_good_slaves").is_some() {
        for (value, name) in settings.iter_mut().zip(SETTINGS) {
            let answer = pool::ask::<Vec<String>>(options, redis::cmd("CONFIG").arg("GET").arg(name)).await;
            *value = answer.unwrap_or_default().into_iter().nth(1);
        }
    }
    Ok(reason_in(&info, settings.each_ref().map(Option::as_deref)))
}

/// Reads `min-replicas-to-write`, and the number of replicas that count towards it.
///
/// # Errors
/// Fails if the server doesn't respond, or if the setting is in effect and can't be read.
pub async fn quorum(options: &ConnectOptions) -> Result<WriteQuorum, StoreError> {
    let info = pool::info(options, "replication").await?;
    // The server reports this field only while the setting is in effect.
    let Some(good) = info.get("min_slaves_good_slaves").and_then(|good| good.parse().ok()) else {
        return Ok(WriteQuorum::default());
    };
    let mut server = Connection::open(options).await?;
    let config = config_command(&mut server).await?;
    let (_name, needed): (String, usize) =
        server.ask(redis::Cmd::new().arg(&*config).arg("GET").arg(REPLICAS)).await?;
    // The server still counts a dead link for `min-replicas-max-lag`.
    Ok(WriteQuorum { needed, good: info.prompt_replicas().min(good) })
}

const SETTINGS: [&str; 3] = ["stop-writes-on-bgsave-error", "save", "min-replicas-to-write"];

fn fails_to_append(info: &Info) -> bool {
    info.is_set("aof_enabled") && info.get("aof_last_write_status") == Some("err")
}

fn reason_in(info: &Info, [stops, save, replicas_min]: [Option<&str>; 3]) -> Option<Refusal> {
    if !info.is_master() {
        return None;
    }
    if info.has_failed_save() && stops == Some("yes") && save.is_some_and(|save| !save.is_empty()) {
        return Some(Refusal::Snapshot);
    }
    if fails_to_append(info) {
        return Some(Refusal::AppendOnlyFile);
    }
    let number = |name| info.get(name)?.parse::<u64>().ok();
    if let (Some(good), Some(min)) =
        (number("min_slaves_good_slaves"), replicas_min.and_then(|min| min.parse::<u64>().ok()))
        && good < min
    {
        return Some(Refusal::Replicas { good, min });
    }
    let used = number("used_memory")?.saturating_sub(number("mem_not_counted_for_evict").unwrap_or_default());
    let max = number("maxmemory").filter(|max| *max > 0)?;
    (used > max && info.get("maxmemory_policy") == Some("noeviction"))
        .then_some(Refusal::Memory { used, max })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_before_7_0_refuses_scripts_while_it_can_not_save() {
        let refusal = |version: &str, fields: &str, stops, save| {
            let info =
                format!("role:slave\r\nredis_version:{version}\r\n{}\r\n", fields.replace(' ', "\r\n"));
            of_scripts_in(&info.into(), stops, save).unwrap_or_default()
        };
        let (failed, saves) = ("rdb_last_bgsave_status:err", Some("3600 1"));
        assert!(refusal("6.2.14", failed, Some("yes"), saves).contains("stop-writes-on-bgsave-error no"));
        assert!(refusal("5.0.14", failed, None, None).contains("snapshot"), "the sidecar may not ask");
        assert_eq!(refusal("6.2.14", failed, Some("no"), saves), "");
        assert_eq!(refusal("6.2.14", failed, Some("yes"), Some("")), "");
        assert_eq!(refusal("7.0.15", failed, Some("yes"), saves), "");
        assert_eq!(refusal("6.0.16", "rdb_last_bgsave_status:ok", None, None), "");
        assert!(
            refusal("6.0.16", "aof_enabled:1 aof_last_write_status:err", None, None).contains("append-only")
        );
    }

    #[test]
    fn a_master_refuses_writes_for_one_of_four_reasons() {
        let reason = |fields: &str, settings| {
            let info = format!("role:master\r\n{}\r\n", fields.replace(' ', "\r\n"));
            reason_in(&info.into(), settings).map(|refusal| refusal.to_string()).unwrap_or_default()
        };
        let saves = [Some("yes"), Some("3600 1"), Some("2")];
        let failed = "rdb_last_bgsave_status:err";
        assert!(reason(failed, saves).contains("snapshot"));
        assert_eq!(reason(failed, [Some("no"), Some("3600 1"), None]), "");
        assert_eq!(reason(failed, [Some("yes"), Some(""), None]), "", "a server without a schedule goes on");
        assert_eq!(reason(failed, [None; 3]), "", "the sidecar may not ask");
        assert!(reason("aof_enabled:1 aof_last_write_status:err", [None; 3]).contains("append-only"));
        assert_eq!(reason("aof_enabled:0 aof_last_write_status:err", [None; 3]), "");
        assert!(reason("min_slaves_good_slaves:1", saves).contains("NOREPLICAS"));
        assert_eq!(reason("min_slaves_good_slaves:2", saves), "");
        let full = "used_memory:120 mem_not_counted_for_evict:10 maxmemory:100 maxmemory_policy:";
        assert!(reason(&format!("{full}noeviction"), [None; 3]).contains("uses 110 bytes"));
        assert_eq!(reason(&format!("{full}allkeys-lru"), [None; 3]), "");
        assert_eq!(reason("used_memory:120 maxmemory:0 maxmemory_policy:noeviction", [None; 3]), "");
        assert_eq!(reason_in(&format!("role:slave\r\n{failed}\r\n").into(), saves), None);
    }
}
