//! Lists the config file options that only some releases support.
//!
//! A server refuses to start if its config has an unknown option, and `CONFIG REWRITE` writes options specific to the running
//! release. The table comes from running `CONFIG GET *` on real servers, and `upgrade::files` in `tests/matrix` rechecks it. If
//! an option may have been introduced between two measured releases, the earliest candidate is assumed, so that a readable file
//! is never rejected. Module options and options common to all releases are not listed.

use segue_core::{Release, UnknownSetting};

use super::{
    StoreVersion, known,
    since::{self, Since},
};

const OPTIONS: &[(Since, &str)] = &[
    (
        since::common(6, 0),
        "aclfile acllog-max-len active-expire-effort aof_rewrite_cpulist bgsave_cpulist bio_cpulist \
         cluster-allow-reads-when-down ignore-warnings io-threads io-threads-do-reads jemalloc-bg-thread \
         lazyfree-lazy-user-del masteruser oom-score-adj oom-score-adj-values rdb-del-sync-files \
         repl-diskless-load server_cpulist tls-auth-clients tls-ca-cert-dir tls-ca-cert-file \
         tls-cert-file tls-ciphers tls-ciphersuites tls-cluster tls-dh-params-file tls-key-file tls-port \
         tls-prefer-server-ciphers tls-protocols tls-replication tls-session-cache-size \
         tls-session-cache-timeout tls-session-caching tracking-table-max-keys",
    ),
    (
        since::common(6, 2),
        "acl-pubsub-default cluster-allow-replica-migration cluster-announce-tls-port crash-log-enabled \
         crash-memcheck-enabled disable-thp lazyfree-lazy-user-flush maxmemory-eviction-tenacity \
         proc-title-template replica-announced sanitize-dump-payload set-proc-title",
    ),
    (
        since::common(7, 0),
        "aof-timestamp-enabled appenddirname bind-source-addr busy-reply-threshold \
         cluster-allow-pubsubshard-when-down cluster-announce-hostname cluster-link-sendbuf-limit \
         cluster-port cluster-preferred-endpoint-type enable-debug-command enable-module-command \
         enable-protected-configs hash-max-listpack-entries hash-max-listpack-value latency-tracking \
         latency-tracking-info-percentiles list-max-listpack-size maxmemory-clients \
         propagation-error-behavior repl-diskless-sync-max-replicas replica-ignore-disk-write-errors \
         shutdown-on-sigint shutdown-on-sigterm shutdown-timeout socket-mark-id tls-client-cert-file \
         tls-client-key-file tls-client-key-file-pass tls-key-file-pass zset-max-listpack-entries \
         zset-max-listpack-value",
    ),
    (
        since::common(7, 2),
        "aof-rewrite-cpulist bgsave-cpulist bio-cpulist cluster-announce-human-nodename locale-collate \
         max-new-connections-per-cycle max-new-tls-connections-per-cycle server-cpulist \
         set-max-listpack-entries set-max-listpack-value",
    ),
    (since::redis(7, 4).valkey(8, 0), "hide-user-data-from-log"),
    (since::redis(8, 0), "cluster-compatibility-sample-ratio replica-full-sync-buffer-limit"),
    (since::redis(8, 2), "vset-force-single-threaded-execution"),
    (since::redis(8, 2).valkey(8, 0), "cluster-slot-stats-enabled"),
    (
        since::redis(8, 4),
        "aof-load-corrupt-tail-max-size cluster-slot-migration-handoff-max-lag-bytes \
         cluster-slot-migration-write-pause-timeout key-memory-histograms lookahead stream-idmp-duration \
         stream-idmp-maxsize",
    ),
    (since::redis(8, 4).valkey(9, 0), "tls-auth-clients-user"),
    (
        since::redis(8, 8),
        "array-slice-size array-sparse-kmax array-sparse-kmin slowlog-entry-max-argc \
         slowlog-entry-max-string-len",
    ),
    (
        since::redis(8, 10),
        "backup-sealed-ttl backupdirname cluster-bus-port-protected-mode hash-max-template-entries \
         hash-min-template-entries hash-rdb-load-max-template-entries hash-rdb-load-min-template-entries \
         hash-rdb-load-template-disassembly-threshold preload-file tls-expected-peer-name",
    ),
    (
        since::valkey(8, 0),
        "availability-zone cluster-announce-client-ipv4 cluster-announce-client-ipv6 \
         cluster-blacklist-ttl dual-channel-replication-enabled events-per-io-thread \
         extended-redis-compatibility prefetch-batch-max-size primaryauth primaryuser unixsocketgroup",
    ),
    (
        since::valkey(8, 1),
        "active-defrag-cycle-us cluster-manual-failover-timeout commandlog-execution-slower-than \
         commandlog-large-reply-max-len commandlog-large-request-max-len commandlog-reply-larger-than \
         commandlog-request-larger-than commandlog-slow-execution-max-len import-mode log-format \
         log-timestamp-format rdb-version-check rdma-bind rdma-completion-vector rdma-port rdma-rx-size",
    ),
    (
        since::valkey(9, 0),
        "cluster-announce-client-port cluster-announce-client-tls-port cluster-databases \
         cluster-slot-migration-log-max-len mptcp repl-mptcp slot-migration-max-failover-repl-bytes",
    ),
    (since::valkey(9, 1), "cluster-config-save-behavior tls-auto-reload-interval"),
];

/// ACL rules that only some releases support, identified by prefix.
const USER_RULES: &[(Since, &str)] = &[
    (since::common(6, 2), "sanitize-payload skip-sanitize-payload allchannels resetchannels &"),
    (since::common(7, 0), "% ( clearselectors"),
    (since::valkey(9, 1), "alldbs resetdbs db="),
];

/// Version-specific options that follow the `sentinel` keyword in a Sentinel config file.
const SENTINEL_OPTIONS: &[(Since, &str)] = &[
    (since::common(6, 0), "auth-user"),
    (since::common(6, 2), "announce-hostnames resolve-hostnames sentinel-pass sentinel-user"),
    (since::common(7, 0), "master-reboot-down-after-period"),
    (since::valkey(8, 0), "primary-reboot-down-after-period"),
];

/// Auxiliary fields after the address in `nodes.conf`. A server rejects the file as corrupt if it has a field that the release
/// doesn't support.
const NODE_FIELDS: &[(Since, &str)] = &[
    (since::common(7, 2), "shard-id nodename tcp-port tls-port"),
    (since::valkey(8, 0), "client-ipv4 client-ipv6"),
    (since::valkey(9, 0), "client-tcp-port client-tls-port"),
    (since::valkey(9, 1), "availability-zone"),
];

/// Substrings of option names, each paired with an equivalent spelling that every release since 5.0 accepts.
const ALIASES: &[(&str, &str)] = &[
    ("slave", "replica"),
    ("primary", "master"),
    ("hash-max-listpack", "hash-max-ziplist"),
    ("zset-max-listpack", "zset-max-ziplist"),
    ("list-max-listpack", "list-max-ziplist"),
    ("aof-rewrite-cpulist", "aof_rewrite_cpulist"),
    ("-cpulist", "_cpulist"),
    ("busy-reply-threshold", "lua-time-limit"),
    ("commandlog-execution-slower-than", "slowlog-log-slower-than"),
    ("commandlog-slow-execution-max-len", "slowlog-max-len"),
];

/// Returns the spelling of an option that the most releases accept.
#[must_use]
pub fn portable_name(option: &str) -> String {
    ALIASES.iter().fold(option.to_ascii_lowercase(), |name, (alias, portable)| name.replace(alias, portable))
}

/// Returns the releases that support the first table entry matching `is_it`, or `None` if nothing matches.
fn introduced(table: &[(Since, &str)], is_it: impl Fn(&str) -> bool) -> Option<Since> {
    table.iter().find(|(_, names)| names.split_ascii_whitespace().any(&is_it)).map(|(since, _)| *since)
}

/// Returns whether a release is known to reject this option. `option` must be lowercase.
#[must_use]
pub fn lacks_option(level: StoreVersion, option: &str) -> bool {
    let since = if option == "user" {
        Some(since::common(6, 0))
    } else {
        introduced(OPTIONS, |known| known == option)
    };
    since.is_some_and(|since| !since.has(level))
}

#[must_use]
pub fn lacks_sentinel_option(level: StoreVersion, option: &str) -> bool {
    introduced(SENTINEL_OPTIONS, |known| known == option).is_some_and(|since| !since.has(level))
}

#[must_use]
pub fn lacks_user_rule(level: StoreVersion, rule: &str) -> bool {
    introduced(USER_RULES, |start| rule.starts_with(start)).is_some_and(|since| !since.has(level))
}

/// Returns whether a release is known to support this `nodes.conf` field. Removing such a field is safe, because nodes exchange
/// all of them again.
#[must_use]
pub fn reads_node_field(level: StoreVersion, field: &str) -> bool {
    introduced(NODE_FIELDS, |known| known == field).is_some_and(|since| since.has(level))
}

/// Returns all version-specific options, each with the releases that support it.
pub fn options() -> impl Iterator<Item = (&'static str, Since)> {
    OPTIONS.iter().flat_map(|(since, names)| names.split_ascii_whitespace().map(|name| (name, *since)))
}

/// Returns the first line of a config or ACL file that the given release is known not to support.
pub fn unknown_setting(text: &str, release: &Release) -> Option<UnknownSetting> {
    let level = known::level(release)?;
    text.lines().enumerate().find_map(|(index, line)| {
        let mut words = line.split_ascii_whitespace();
        let option = words.next()?.to_ascii_lowercase();
        let name = match &*option {
            _ if lacks_option(level, &option) => option,
            "user" => {
                let user = words.next()?;
                format!("{} of user {user}", words.find(|rule| lacks_user_rule(level, rule))?)
            }
            _ => return None,
        };
        Some(UnknownSetting { line: index + 1, name })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unknown(text: &str, release: &str) -> Option<(usize, String)> {
        unknown_setting(text, &release.parse().unwrap()).map(|found| (found.line, found.name))
    }

    #[test]
    fn what_a_newer_release_writes_is_unknown_to_older_ones() {
        let rewritten = "port 6379\nsave 900 1\n\n# Generated by CONFIG REWRITE\nlatency-tracking-info-percentiles 50 99 99.9\n\
                         user default on nopass sanitize-payload ~* &* +@all\n";
        let percentiles = Some((5, "latency-tracking-info-percentiles".to_owned()));
        for release in ["redis-5.0", "redis-6.0", "redis-6.2.14"] {
            assert_eq!(unknown(rewritten, release), percentiles, "{release}");
        }
        for release in ["redis-7.0", "redis-8.0", "valkey-8.1", "redict-7.3"] {
            assert_eq!(unknown(rewritten, release), None, "{release}");
        }
        assert_eq!(unknown("IO-Threads 4", "redis-5.0"), Some((1, "io-threads".to_owned())));
        assert_eq!(unknown("availability-zone a", "redis-8.0"), Some((1, "availability-zone".to_owned())));
        assert_eq!(unknown("", "redis-6.0"), None);
        assert_eq!(unknown("io-threads 4", "other-1.0"), None);
    }

    #[test]
    fn rights_that_an_older_release_cannot_read_are_named_with_their_user() {
        let acl = "user default on nopass ~* +@all\nuser reader on #5e88 ~a* &* +@all\n";
        assert_eq!(unknown(acl, "redis-6.0"), Some((2, "&* of user reader".to_owned())));
        assert_eq!(unknown(acl, "redis-5.0"), Some((1, "user".to_owned())));
        assert_eq!(unknown(acl, "redis-6.2"), None);
        assert_eq!(
            unknown("user reader on %R~a* +get", "redis-6.2"),
            Some((1, "%R~a* of user reader".to_owned()))
        );
    }

    #[test]
    fn no_option_is_listed_twice() {
        let mut names: Vec<_> = options().map(|(name, _)| name).collect();
        names.sort_unstable();
        assert!(names.windows(2).all(|pair| pair[0] != pair[1]), "{names:?}");
    }
}
