//! Parses `INFO` output.

use std::time::Duration;

use segue_config::StoreAddress;
use segue_core::Release;
use segue_redis::releases;
use segue_store::{
    dataset::Dataset,
    driver::{ServerVersion, StoreStatus},
};

#[derive(Clone, Debug)]
pub struct Info {
    text: String,
}

/// A replica's entry in its master's `INFO replication` output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaLine {
    pub ip: String,
    pub port: u16,
    pub online: bool,
    /// The offset that the replica has acknowledged, in terms of the master's stream.
    pub offset: u64,
}

impl From<String> for Info {
    fn from(text: String) -> Self {
        Self { text }
    }
}

impl Info {
    pub fn get(&self, name: &str) -> Option<&str> {
        self.text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
    }

    /// Returns the server's product and version. Forks are checked first, because they also report a `redis_version` for
    /// compatibility with Redis clients.
    pub fn version(&self) -> Option<ServerVersion> {
        [("valkey", "valkey_version"), ("redict", "redict_version"), ("redis", "redis_version")]
            .into_iter()
            .find_map(|(store, name)| {
                let version = self.get(name)?.to_owned();
                let is_borrowed = store == "redis" && self.names_other_product();
                Some(ServerVersion { store: store.to_owned(), version, is_borrowed })
            })
    }

    /// Returns whether this is some other Redis-compatible server, which reports an additional version field such as
    /// `dragonfly_version`.
    fn names_other_product(&self) -> bool {
        /// Prefixes of the `*_version` fields that Redis itself reports.
        const OWN: [&str; 2] = ["redis", "gcc"];
        // Modules can name theirs in later sections.
        let server = self.text.split("\r\n\r\n").next().unwrap_or_default();
        let products = server.lines().filter_map(|line| line.split_once(':')?.0.strip_suffix("_version"));
        products.into_iter().any(|product| !OWN.contains(&product))
    }

    pub fn release(&self) -> Option<Release> {
        let version = self.version()?;
        releases::recognize(&version.store, &version.version)
    }

    /// Returns whether a replica that runs `reader` is known to load this server's snapshots without translation.
    pub fn is_readable_by(&self, reader: &Release) -> bool {
        self.release().is_some_and(|own| is_readable(&own, reader))
    }

    /// Returns whether the server supports `CLIENT PAUSE … WRITE`, `CLIENT UNPAUSE` and `FAILOVER`. All three were added in Redis
    /// 6.2, before any of the forks.
    pub fn can_pause_writes_only(&self) -> bool {
        self.is_since(6, 2)
    }

    /// Returns whether the server, as a replica, always applies scripts from its master. Before 7.0, it rejects their writes
    /// while it is unable to persist to disk.
    pub fn obeys_scripts_of_master(&self) -> bool {
        self.is_since(7, 0)
    }

    /// Returns whether the server is at least Redis `major.minor`. The forks always count as newer.
    pub fn is_since(&self, major: u32, minor: u32) -> bool {
        self.version().is_some_and(|ServerVersion { store, version, .. }| {
            let mut numbers = version.split('.').map_while(|number| number.parse::<u32>().ok());
            store != "redis" || (numbers.next(), numbers.next()) >= (Some(major), Some(minor))
        })
    }

    /// Extracts the server's replication status, or returns `None` if a mandatory field is missing.
    pub fn status(&self) -> Option<StoreStatus> {
        let ServerVersion { store, version, .. } = self.version()?;
        let link_is_up = self.get("master_link_status") == Some("up");
        let is_syncing = self.is_set("master_sync_in_progress");
        Some(StoreStatus {
            store,
            version,
            is_master: self.is_master(),
            link_up: link_is_up && !is_syncing,
            follows: self.follows(),
            offset: self.offset()?,
            replication_id: self.replication_id()?.to_owned(),
            loading: self.is_set("loading") || self.is_set("async_loading") || is_syncing,
            is_saving: self.is_saving(),
            run_id: self.get("run_id").map(str::to_owned),
            // Sentinels never promote such a replica.
            is_reserve: self.get("slave_priority") == Some("0"),
            followers: self.get("connected_slaves").map(|_| self.streaming_replicas()),
        })
    }

    fn streaming_replicas(&self) -> usize {
        self.replicas().iter().filter(|line| line.online && !self.may_withhold_stream(line.offset)).count()
    }

    /// Returns the number of online replicas whose acknowledgement, which is due every second, isn't overdue.
    pub fn prompt_replicas(&self) -> usize {
        let has = |line: &str, fields: &[&str]| line.trim().split(',').any(|field| fields.contains(&field));
        self.text
            .lines()
            .filter(|line| has(line, &["state=online"]) && has(line, &["lag=0", "lag=1"]))
            .count()
    }

    /// Returns whether the server is rewriting its append-only file, or may be about to. A replica rewrites that file after every
    /// full sync, and ignores shutdown signals until it is done ("Writing initial AOF, can't exit").
    ///
    /// A server may report AOF as disabled while it loads a snapshot, so any server that is loading counts. So does an
    /// AOF-enabled replica whose link is down, because a full sync may follow.
    pub fn is_saving(&self) -> bool {
        let may_load = self.is_set("aof_enabled") && self.get("master_link_status") == Some("down");
        self.is_busy_with_files() || may_load
    }

    /// Returns whether the server is loading its files, or has a rewrite to finish.
    pub(crate) fn is_busy_with_files(&self) -> bool {
        ["aof_rewrite_in_progress", "aof_rewrite_scheduled", "loading"].iter().any(|field| self.is_set(field))
    }

    #[must_use]
    pub fn has_failed_save(&self) -> bool {
        self.get("rdb_last_bgsave_status") == Some("err")
    }

    /// Returns whether the server runs in cluster mode.
    pub fn is_of_cluster(&self) -> bool {
        self.is_set("cluster_enabled")
    }

    /// Returns whether this master has been demoted and promoted again since its replication ID was `replication_id`. A promotion
    /// leaves the previous master's ID in `master_replid2`, whereas a master that merely changes its ID clears that field or
    /// stores its own old ID there.
    pub fn has_followed_since(&self, replication_id: &str) -> bool {
        self.second_replication_id().is_some_and(|second| second != replication_id)
    }

    fn second_replication_id(&self) -> Option<&str> {
        self.get("master_replid2").filter(|id| id.contains(|digit| digit != '0'))
    }

    /// Returns the offset up to which the server shares the history of its second replication ID.
    pub fn branch_offset(&self) -> Option<u64> {
        self.number("second_repl_offset").checked_sub(1)
    }

    /// Summarizes the server's data set: key count, replication history and uptime. Returns `None` while the server is loading.
    pub fn dataset(&self) -> Option<Dataset> {
        let seconds = |name| self.get(name)?.parse().ok().map(Duration::from_secs);
        let uptime = seconds("uptime_in_seconds").filter(|_| !self.is_set("loading"))?;
        Some(Dataset {
            keys: self.keys(),
            expiring_keys: self.expiring_keys(),
            keys_with_expiring_fields: self.keys_with_expiring_fields(),
            expired_keys: self.expired_keys(),
            is_replica: !self.is_master(),
            history: self.replication_id()?.to_owned(),
            earlier_history: self.second_replication_id().map(str::to_owned),
            offset: self.offset().unwrap_or_default(),
            branch_offset: self.branch_offset(),
            run: self.get("run_id")?.to_owned(),
            uptime,
            // A replica that has never had a link reports -1, or the time since the epoch.
            unlinked_for: seconds("master_link_down_since_seconds").map_or(uptime, |down| down.min(uptime)),
        })
    }

    /// A master skips the expired keys in a snapshot, and counts them only from 7.0 on. From an append-only file, it loads all.
    fn expired_keys(&self) -> Option<u64> {
        let reports_all = self.get("rdb_last_load_keys_expired").is_some() || self.is_set("aof_enabled");
        let skipped = self.number("rdb_last_load_keys_expired");
        reports_all.then(|| self.number("expired_keys").saturating_add(skipped))
    }

    pub fn keys(&self) -> u64 {
        self.databases().iter().fold(0, |sum, (_, keys)| sum.saturating_add(*keys))
    }

    /// Returns whether the server has loaded a module that doesn't ship with it.
    pub fn has_added_modules(&self) -> bool {
        self.added_modules().next().is_some()
    }

    /// Returns the names of those modules. Redis 5.0 lists none.
    pub(crate) fn added_modules(&self) -> impl Iterator<Item = &str> {
        let names = self.text.lines().filter_map(|line| line.strip_prefix("module:name=")?.split(',').next());
        names.filter(|name| !segue_redis::rdb::is_bundled(name))
    }

    pub fn is_master(&self) -> bool {
        self.get("role") == Some("master")
    }

    /// Returns the master's address, exactly as it was passed to `REPLICAOF`.
    pub fn follows(&self) -> Option<StoreAddress> {
        StoreAddress::from_parts(self.get("master_host")?, self.get("master_port")?)
    }

    /// Returns the replication offset. On a replica, this is the offset of the last applied command. A replica that has never
    /// synced reports -1, which is returned as 0.
    pub fn offset(&self) -> Option<u64> {
        let name = if self.is_master() { "master_repl_offset" } else { "slave_repl_offset" };
        Some(self.get(name)?.parse().unwrap_or_default())
    }

    pub fn replication_id(&self) -> Option<&str> {
        self.get("master_replid")
    }

    /// Returns whether a `FAILOVER` command is in progress on this master.
    pub fn is_failing_over(&self) -> bool {
        self.get("master_failover_state").is_some_and(|state| state != "no-failover")
    }

    /// Returns the number of keys that have a TTL.
    pub fn expiring_keys(&self) -> u64 {
        self.sum_of_databases(&["expires="])
    }

    /// Returns the number of hashes in which a field has a TTL.
    pub(crate) fn keys_with_expiring_fields(&self) -> u64 {
        self.sum_of_databases(&["subexpiry=", "keys_with_volatile_items="])
    }

    fn sum_of_databases(&self, prefixes: &[&str]) -> u64 {
        let of_database = |(number, _)| {
            let mut fields = self.get(&format!("db{number}"))?.split(',');
            fields
                .find_map(|field| prefixes.iter().find_map(|prefix| field.strip_prefix(prefix)))?
                .parse::<u64>()
                .ok()
        };
        self.databases().into_iter().filter_map(of_database).fold(0, u64::saturating_add)
    }

    /// Returns the index and key count of each non-empty database.
    pub fn databases(&self) -> Vec<(u64, u64)> {
        let database = |line: &str| {
            let (number, fields) = line.strip_prefix("db")?.split_once(':')?;
            let keys = fields.split(',').find_map(|field| field.strip_prefix("keys="))?;
            Some((number.parse().ok()?, keys.trim().parse().ok()?))
        };
        self.text.lines().filter_map(database).collect()
    }

    /// Returns the call count of each command since the server started. Requires the `commandstats` section.
    pub fn calls(&self) -> Vec<(&str, u64)> {
        let calls =
            |fields: &str| fields.split(',').find_map(|field| field.strip_prefix("calls="))?.parse().ok();
        self.entries("cmdstat_").filter_map(|(name, fields)| Some((name, calls(fields)?))).collect()
    }

    /// Returns the fields whose names have a prefix, each with the rest of its name and its value.
    pub(crate) fn entries<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.text.lines().filter_map(move |line| line.strip_prefix(prefix)?.split_once(':'))
    }

    /// Returns the replicas that are connected to this master.
    pub fn replicas(&self) -> Vec<ReplicaLine> {
        let replica = |line: &str| {
            let (number, fields) = line.strip_prefix("slave")?.split_once(':')?;
            number.parse::<u32>().ok()?;
            let field =
                |name| fields.trim().split(',').find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
            Some(ReplicaLine {
                ip: field("ip")?.to_owned(),
                port: field("port")?.parse().ok()?,
                online: field("state")? == "online",
                offset: field("offset")?.parse().ok()?,
            })
        };
        self.text.lines().filter_map(replica).collect()
    }

    /// Returns whether this master may still be holding back its replication stream from a replica that has acknowledged the
    /// offset `acknowledged`. After a diskless sync, a master waits for the first ACK, which a replica older than 6.2 can take up
    /// to a second to send.
    pub fn may_withhold_stream(&self, acknowledged: u64) -> bool {
        acknowledged == 0 && self.is_set("master_repl_offset")
    }

    /// Returns a numeric field, or 0 if it is missing.
    pub fn number(&self, name: &str) -> u64 {
        self.get(name).and_then(|value| value.parse().ok()).unwrap_or_default()
    }

    /// Returns the memory used by keys and values. The server computes this by subtracting estimates, which can underflow, so the
    /// result is capped at `used_memory`.
    pub fn dataset_bytes(&self) -> u64 {
        self.number("used_memory_dataset").min(self.number("used_memory"))
    }

    pub fn build_id(&self) -> Option<&str> {
        self.get("redis_build_id").or_else(|| self.get("redict_build_id"))
    }

    /// Returns true if the field exists and is not `0`.
    pub fn is_set(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| value != "0")
    }
}

/// Returns whether `reader` loads the snapshots of `writer` without translation.
pub fn is_readable(writer: &Release, reader: &Release) -> bool {
    writer.short() == reader.short() || releases::reads_snapshots(writer, reader)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_whose_acknowledgement_is_overdue_is_not_prompt() {
        let line = |(state, lag)| format!("slave0:ip=::1,port=1,state={state},offset=5,lag={lag}\r\n");
        let lines =
            [("online", 0), ("online", 1), ("online", 2), ("online", 10), ("wait_bgsave", 0)].map(line);
        assert_eq!(Info::from(lines.concat()).prompt_replicas(), 2);
    }

    #[test]
    fn replicas_and_databases_are_parsed() {
        let info = Info::from(
            "role:master\r\nslave0:ip=::1,port=7612,state=online,offset=50,lag=0\r\n\
         slave1:ip=10.0.0.2,port=6379,state=wait_bgsave,offset=0,lag=0\r\nslave_priority:100\r\n\
         slave2:ip=10.0.0.3,port=6379,state=online,offset=0,lag=0\r\nmaster_repl_offset:60\r\n\
         db0:keys=3,expires=0,avg_ttl=0\r\ndb7:keys=1,expires=1,avg_ttl=9\r\n"
                .to_owned(),
        );
        let line = |ip: &str, port, online, offset| ReplicaLine { ip: ip.to_owned(), port, online, offset };
        let expected =
            [line("::1", 7612, true, 50), line("10.0.0.2", 6379, false, 0), line("10.0.0.3", 6379, true, 0)];
        assert_eq!(info.replicas(), expected);
        assert_eq!(info.streaming_replicas(), 1, "the third replica has not acknowledged its snapshot");
        assert_eq!(info.databases(), [(0, 3), (7, 1)]);
    }

    #[test]
    fn calls_are_counted_for_each_subcommand() {
        let info = Info::from(
            "# Commandstats\r\ncmdstat_set:calls=7,usec=9,usec_per_call=1.29\r\n\
         cmdstat_config|set:calls=1,usec=3,rejected_calls=0\r\n"
                .to_owned(),
        );
        assert_eq!(info.calls(), [("set", 7), ("config|set", 1)]);
    }

    #[test]
    fn the_link_of_a_replica_that_syncs_is_not_up() {
        let status = |link: &str, is_syncing: &str| {
            Info::from(format!(
                "redis_version:6.0.16\r\nloading:0\r\nrole:slave\r\nmaster_host:::1\r\nmaster_port:7401\r\n\
             master_link_status:{link}\r\nmaster_sync_in_progress:{is_syncing}\r\nslave_repl_offset:-1\r\n\
             master_replid:abc\r\nmaster_repl_offset:0\r\n"
            ))
            .status()
            .unwrap()
        };
        let synced = status("up", "0");
        assert!(synced.link_up && !synced.loading && !synced.is_master && !synced.is_saving);
        assert_eq!((synced.follows, synced.offset), (Some("[::1]:7401".parse().unwrap()), 0));
        let syncing = status("down", "1");
        assert!(!syncing.link_up && syncing.loading);
        assert_eq!(Info::from("role:master\r\n".to_owned()).status(), None);
    }

    #[test]
    fn a_replica_saves_until_its_append_only_file_is_complete() {
        let is_saving = |fields: &[&str]| Info::from(fields.join("\r\n")).is_saving();
        let (aof, up, down) = ("aof_enabled:1", "master_link_status:up", "master_link_status:down");
        // Reports of a replica that syncs: one of 6.0, one of 7.0, one of 8.0.
        assert!(is_saving(&[aof, down, "master_sync_in_progress:1"]));
        assert!(is_saving(&["loading:1", "aof_enabled:0", down, "master_sync_in_progress:1"]));
        assert!(is_saving(&[aof, "aof_rewrite_in_progress:1", up]));
        assert!(!is_saving(&[aof, "aof_rewrite_in_progress:0", up]));
        assert!(!is_saving(&["aof_enabled:0", down]) && !is_saving(&[aof, "role:master"]));
    }

    #[test]
    fn a_fork_is_identified_by_its_own_version() {
        let version = |info: &str| {
            let found = Info::from(info.to_owned()).version()?;
            Some(format!("{}-{}", found.store, found.version))
        };
        assert_eq!(version("# Server\r\nredis_version:8.0.6\r\n"), Some("redis-8.0.6".to_owned()));
        assert_eq!(
            version("redis_version:7.2.4\r\nserver_name:valkey\r\nvalkey_version:9.1.2\r\n"),
            Some("valkey-9.1.2".to_owned())
        );
        assert_eq!(
            version("# Server\r\nredict_version:7.3.6\r\nredis_version:7.2.4\r\n"),
            Some("redict-7.3.6".to_owned())
        );
        assert_eq!(version("# Server\r\n"), None);
    }

    #[test]
    fn a_relative_borrows_the_version_of_redis() {
        let is_borrowed = |info: &str| Info::from(info.to_owned()).version().unwrap().is_borrowed;
        assert!(is_borrowed("# Server\r\nredis_version:7.4.0\r\ndragonfly_version:df-v1.30.3\r\n"));
        assert!(!is_borrowed(
            "# Server\r\nredis_version:8.0.6\r\ngcc_version:12.2.0\r\n\r\n# search_version\r\nsearch_version:8.0.1\r\n"
        ));
        assert!(!is_borrowed("redis_version:7.2.4\r\nserver_name:valkey\r\nvalkey_version:9.1.2\r\n"));
    }

    #[test]
    fn only_writes_can_be_paused_from_6_2_on() {
        let can_pause = |store: &str, version: &str| {
            Info::from(format!("{store}_version:{version}\r\n")).can_pause_writes_only()
        };
        assert!(!can_pause("redis", "5.0.6") && !can_pause("redis", "6.0.16"));
        assert!(can_pause("redis", "6.2.0") && can_pause("redis", "8.10.2") && can_pause("valkey", "7.2.4"));
    }

    #[test]
    fn the_dataset_is_never_larger_than_the_servers_memory() {
        let dataset = |bytes: u64| {
            Info::from(format!("used_memory:900\nused_memory_dataset:{bytes}\n")).dataset_bytes()
        };
        assert_eq!([600, u64::MAX - 5].map(dataset), [600, 900]);
    }
}
