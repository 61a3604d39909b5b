//! Troubleshooting advice for operators, keyed by the labels that a sidecar reports. `docs/troubleshooting.md` is generated from
//! these tables.

/// Looks up the remedy for a refused link, given the reason and detail that the sidecar reported.
pub(crate) fn for_refused_link(reason: &str, detail: &str) -> Option<&'static str> {
    let kind = segue_api::legacy::refused_loss_kind(detail).filter(|_| reason == "loss");
    kind.and_then(for_refused_loss).or_else(|| for_refusal(reason))
}

/// Returns the remedy for a link that was refused because of this kind of loss, or `None` if the generic advice (delete the key)
/// applies.
pub(crate) fn for_refused_loss(kind: &str) -> Option<&'static str> {
    Some(match kind {
        "database" => {
            "delete the keys in that database on the master (FLUSHDB), or configure the replica with as many databases \
             (databases, cluster-databases)"
        }
        "module-type" | "module-command" | "module-aux" | "key-metadata" => {
            "load the module on the replica, in the master's version or a newer one, or delete its content on the master; \
             between RedisJSON and valkey-json, use only the writes listed in docs/redis.md"
        }
        "function-library" => {
            "delete the functions on the master (FUNCTION DELETE), or upgrade the replica; if it lacks their engine, load \
             that module there"
        }
        "disabled-command" => {
            "remove the rename-command of that command from the replica's config, and restart the replica; if it is a \
             Valkey without Lua, load the module lua instead"
        }
        "script" => "set `lua-replicate-commands yes` on the master, or upgrade the replica",
        "slot-import" => "complete the slot migration",
        "geo-any" | "geo-box" | "geo-polygon" | "geo-wide" | "slot-migration" | "slot-trim"
        | "unknown-command" | "unknown-form" => {
            "avoid this command until the replica is upgraded; each time, the replica returns by itself with a full sync"
        }
        _ => return None,
    })
}

/// Looks up the remedy for a link that was refused for `reason`.
pub(crate) fn for_refusal(reason: &str) -> Option<&'static str> {
    remedy(REFUSALS, reason)
}

/// Looks up the remedy for content that was dropped during translation, given the kind of loss.
pub(crate) fn for_loss(kind: &str) -> Option<&'static str> {
    remedy(LOSSES, kind)
}

fn remedy(table: &[Advice], label: &str) -> Option<&'static str> {
    table.iter().find(|advice| advice.labels.contains(&label)).map(|advice| advice.remedy)
}

pub(crate) struct Advice {
    pub labels: &'static [&'static str],
    #[cfg_attr(
        not(test),
        expect(dead_code, reason = "for the manual; the status has a more specific message")
    )]
    pub meaning: &'static str,
    pub remedy: &'static str,
}

const fn advice(labels: &'static [&'static str], meaning: &'static str, remedy: &'static str) -> Advice {
    Advice { labels, meaning, remedy }
}

/// Advice for refused links, keyed by the `reason` label of `segue_refusals_total`.
#[rustfmt::skip]
pub(crate) const REFUSALS: &[Advice] = &[
    advice(&["unknown-release"], "One end announced no release and didn't answer the sidecar's query.",
        "let the sidecar log in to that server (username, password_file), or set `release` in its [[peer]]"),
    advice(&["unsupported-pair"], "The replica is older than Redis 5.0, or one server is unknown.",
        "upgrade the replica to Redis 5.0 or newer; if Segue does not know a server, set the `release` that it resembles"),
    advice(&["newer-snapshot"], "The master is newer than this Segue, which can't read its snapshot. The replica keeps its data.",
        "install a newer Segue, which knows the master's release, or give the replica the master's release"),
    advice(&["loss"], "The master has content that the replica can't hold, and `loss` is `\"refuse\"`.",
        "upgrade the replica, as segue upgrade resume does after a failed step; delete that content on the master; or accept that it \
         is omitted: repeat a rollback with --accept-losses, or else run segue translate --loss degrade on the \
         refusing node (--node selects it). An open upgrade then waits until you raise losses_max on every node"),
    advice(&["empty-master"], "During an upgrade, the master is empty, or has restarted with less than half of the replica's keys. The replica keeps its data.",
        "if the master has lost its data, segue upgrade rollback offers a replica's copy instead, and keeps the master's newer writes \
         in files. Or stop the master, copy its files, which a sync will overwrite, and let Sentinel or the Redis Cluster fail over; \
         if nothing does, promote the replica with the newest data (REPLICAOF NO ONE, or in a Redis Cluster CLUSTER FAILOVER FORCE). If \
         the master's data is right, as when the journal shows that the replica was a second master, save what you need from the \
         replica, and run the command in the message"),
    advice(&["deposed-master"], "During an upgrade, the old master has restarted as a master. The replica keeps its data.",
        "start the old master's sidecar, which demotes it, and correct the replicaof options of both servers; or, to keep the old \
         master's data instead, run REPLICAOF NO ONE on it"),
    advice(&["restarted-master"], "During an upgrade, the master has restarted as a replica of one of its own replicas. It keeps its data.",
        "wait until the sidecars have elected a master, or else run REPLICAOF NO ONE on it"),
    advice(&["unkept-copy"], "During an upgrade, the master has restarted, and may lack a replica's last writes. The replica keeps them in files before it syncs.",
        "nothing; the replica syncs once its sidecar has kept its files, or has failed to"),
    advice(&["unknown-tls"], "A container's files were converted, and its sidecar has no keys for the server's TLS link.",
        "set the variables in the message, or return to the previous image"),
    advice(&["undescribed"], "A protocol description has no replacement for a value or field.",
        "complete the description of the protocol where the message indicates, copy it to all nodes, and restart their sidecars"),
    advice(&["missing-capability"], "The replica lacks a capability that a rewritten snapshot needs. Backups need `redis-cli` 6.0 or later.",
        "check that a server of the stated release connects there, not another client"),
    advice(&["shifted-offsets"], "A planned failover targets a replica whose offsets differ from its master's. Nothing has changed.",
        "force a full sync of the replica (REPLICAOF) instead of a planned failover; in a Redis Cluster, stop the writes, wait until the replica has everything (WAIT), then use CLUSTER FAILOVER FORCE"),
    advice(&["slot-migration"], "An atomic slot migration targets an older release. The slots stay; on Redis, run `CLUSTER MIGRATION CANCEL ALL`.",
        "move the keys with MIGRATE (redis-cli --cluster reshard) until both nodes run the same release"),
    advice(&["missing-connection"], "One connection of a dual-channel sync didn't reach this sidecar in time.",
        "route both connections of the full sync through the same sidecar, or set second_connection = \"strip\" under [translation]"),
    advice(&["missing-psync"], "The master refused the replica's `PSYNC`. The replica keeps its data.",
        "see the master's answer in the replica's log: for NOPERM, run ACL SETUSER USER +psync on the master; for an unknown command, \
         remove its rename-command, or copy the data with a snapshot and segue convert"),
    advice(&["links-max"], "Too many links are open.",
        "find out who opens so many connections, or raise links_max under [limits]"),
    advice(&["open-files"], "The sidecar is out of file descriptors.",
        "find out who opens so many connections, or raise LimitNOFILE of the sidecar's service"),
    advice(&["undecided-links-max"], "Too many connections have sent nothing yet.",
        "find out who connects and sends nothing, or raise undecided_links_max under [limits]"),
    advice(&["held-bytes-total-max"], "The links buffer too much.",
        "find the link with the highest HELD and why its receiver is slow, or raise held_bytes_total_max under [limits]"),
    advice(&["handshake-timeout"], "A connection stalled in the middle of a command.",
        "find out who connects there and stops in the middle of a command, or raise handshake_timeout_ms under [limits]"),
    advice(&["self-loop"], "The connection leads to the sidecar itself.",
        "connect to the server's port, and remove the sidecar's own addresses from the intercepted ports"),
    advice(&["no-original-destination"], "The kernel has no original destination for an intercepted connection.",
        "connect to the server's port instead of the sidecar's, and check the rules: segue intercept verify"),
    advice(&["peer-gone"], "A reload removed the link's peer.",
        "restore the [[peer]] that a reload removed, or point the server at another address"),
    advice(&["no-master"], "A client of a link to the master waited 5 s for one.",
        "promote one of the servers, and check that this sidecar reaches it: see [[peer]] store"),
    advice(&["stranger"], "An unlisted host connected to a server whose `protected-mode` may refuse other hosts.",
        "add a [[peer]] for that host, set a password in the servers, or bind the [[link]] to loopback"),
    advice(&["accept"], "The connection broke immediately.",
        "nothing, if it is rare: the connection broke before the sidecar could examine it"),
    advice(&["plain-on-tls"], "One end sends plain data where TLS is configured.",
        "set `tls-replication yes` in the server, or tls = false in that [[link]], [[peer]] or [node]; for an intercepted port, add it to plain_ports under [intercept]"),
    advice(&["tls-on-plain"], "One end starts TLS where plain data is configured.",
        "add a [tls] to the config, or remove tls = false from that [[link]], [[peer]] or [node]"),
    advice(&["tls-no-certificate"], "One end presents no certificate.",
        "set tls-cert-file and tls-key-file in that server, or auth_clients = \"optional\" under [tls]"),
    advice(&["tls-certificate-expired"], "Its certificate has expired or is not valid yet.",
        "renew the certificate of that end, and compare the clocks of both hosts"),
    advice(&["tls-unknown-ca"], "Its certificate is from an unknown CA.",
        "add the CA that signed that certificate to ca_file under [tls]"),
    advice(&["tls-wrong-name"], "Its certificate is for another host.",
        "use the name in the certificate as the host in `store`, or remove verify_name from [tls]"),
    advice(&["tls-certificate"], "Its certificate is unusable for another reason.",
        "issue another certificate for that end: X.509 v3, for serverAuth and clientAuth"),
    advice(&["tls-alert"], "One end rejects the handshake.",
        "read the log of that end; in most cases it needs the CA of certificate_file under [tls] in its tls-ca-cert-file"),
    advice(&["tls-timeout"], "The handshake timed out.",
        "check that TLS is used at that address, or set tls = false there"),
    advice(&["tls-failed"], "The ends have no version or cipher in common, or one violates the protocol.",
        "allow TLS 1.2 or 1.3 at that end, and compare the ciphers"),
    advice(&["tls-no-keys"], "The sidecar has no certificate.",
        "nothing: the link was opened while a reload removed [tls]"),
];

/// Advice for dropped content, keyed by the `kind` label of `segue_losses_total`.
#[rustfmt::skip]
pub(crate) const LOSSES: &[Advice] = &[
    advice(&["array", "bitmap", "path-hash", "vector-set", "module-type"], "The key is missing on the replica.",
        "read these keys from the master; an upgraded replica gets them with its next full sync"),
    advice(&["database"], "The replica has fewer databases, and lacks the keys of the others.",
        "read these keys from the master, or configure the replica with as many databases (databases, cluster-databases)"),
    advice(&["module-command"], "The replica lacks the command's module, or has the other product's JSON module and keeps an outdated document.",
        "load the module on the replica, in the master's version or a newer one; a JSON document is corrected by the next full sync"),
    advice(&["hash-field-ttl"], "The hash has no field TTLs on the replica.",
        "nothing while the master stays, because it deletes expired fields on the replica, too; set the TTLs again after a rollback, or if the replica becomes master"),
    advice(&["set-member-ttl"], "The set has no member TTLs on the replica.",
        "nothing while the master stays, because it deletes expired members on the replica, too; set the TTLs again after a rollback, or if the replica becomes master"),
    advice(&["eviction-protection"], "The key is not protected from eviction on the replica.",
        "nothing while the master stays; upgrade the replica before it becomes master, because it would evict these keys like others"),
    advice(&["function-library"], "The replica lacks the functions.",
        "call the functions on the master, or upgrade the replica; if it lacks their engine, load that module there"),
    advice(&["geo-any", "geo-box", "geo-polygon", "geo-wide"], "The replica can't repeat a geo search exactly, and lacks its destination key.",
        "read the destination key from the master; the replica gets it with its next link"),
    advice(&["missing-key"], "A command needed an omitted key, so the keys that it writes are missing too.",
        "read these keys from the master; the replica gets them with its next link"),
    advice(&["module-aux", "key-metadata"], "Auxiliary data of a module is missing.",
        "nothing, unless a module on the replica needs these data; in that case, upgrade the replica"),
    advice(&["restore-payload"], "The key of a `RESTORE` is missing.",
        "read the key from the master; if the loss mentions a limit, raise it under [limits]"),
    advice(&["shard-message"], "A message to a shard channel is missing. This is bookkeeping, which is omitted under either policy.",
        "nothing, because clients of the older release can't subscribe to shard channels"),
    advice(&["slot-import", "slot-migration", "slot-trim"], "The replica doesn't know that slots are moving, and keeps keys that have moved.",
        "complete the slot migration, and force a full sync of the replica before you fail over to it"),
    advice(&["json-number"], "RedisJSON rounds a number of which valkey-json keeps all digits.",
        "store that number as a string"),
    advice(&["stream-nacked"], "Entries released by `XNACK` are pending for a placeholder consumer.",
        "claim these entries from the consumer segue:nacked (XCLAIM); none is missing"),
    advice(&["stream-counters", "stream-consumer-active-time", "stream-idempotence"], "Internal values of a stream are missing. This is bookkeeping, which is omitted under either policy.",
        "nothing, because no command of the older release shows these values"),
    advice(&["script"], "The master replicated a script that may call newer commands. It was not run.",
        "set `lua-replicate-commands yes` on the master, or upgrade the replica"),
    advice(&["disabled-command"], "The replica has disabled or renamed the command, or can't run the script that replaces it.",
        "remove the rename-command of that command from the replica, which did not execute it and lacks the key"),
    advice(&["unknown-command", "unknown-form"], "No rule covers the command or one of its options.",
        "avoid this command until the replica is upgraded: the replica did not execute it and lacks the key"),
    advice(&["other"], "Losses beyond the number of kinds and peers that are counted separately.",
        "read the log, because there were too many kinds and peers to count each of them"),
];

/// Advice for stream faults, keyed by the `kind` label of `segue_faults_total`.
#[cfg(test)]
#[rustfmt::skip]
pub(crate) const FAULTS: &[Advice] = &[
    advice(&["malformed"], "The bytes are damaged or of another protocol.",
        "check what connects there; if both ends are servers, report it with the log"),
    advice(&["too-large"], "A command or value exceeds a limit.",
        "raise the limit that the log mentions; in a pod, raise the annotation segue/memory"),
    advice(&["truncated"], "The stream stopped in the middle of an item.",
        "check the sender for a crash, and the network"),
    advice(&["checksum"], "A snapshot doesn't match its checksum.",
        "check the sender's memory and disk"),
];

/// Advice for refused mesh connections, keyed by the `reason` label of `segue_mesh_refusals_total`.
#[cfg(test)]
#[rustfmt::skip]
pub(crate) const MESH_REFUSALS: &[Advice] = &[
    advice(&["tls"], "The handshake failed.",
        "compare `ca_file` and the certificates of `[mesh]` on both nodes"),
    advice(&["unknown-node"], "The caller is not a member.",
        "list the same members in all configs"),
    advice(&["wrong-name"], "The caller's certificate lacks its ID.",
        "issue one with the ID as DNS name"),
    advice(&["other-mesh"], "The caller belongs to another mesh.",
        "check the `mesh` addresses; if one cluster has formed two meshes, stop the members of one, delete `mesh` in their `state.dir`, and start them"),
    advice(&["storage"], "`state.dir` can't be written.",
        "free some space, or replace the disk"),
    advice(&["too-large", "bad-request"], "The request is oversized, incomplete or not from a sidecar.",
        "check what connects there"),
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use segue_core::{Grade, Loss, Refusal};
    use segue_relay::{LOSSES_UNLISTED, refusal_reasons};

    use super::*;
    use crate::registry;

    fn loss_kinds() -> BTreeSet<&'static str> {
        let mut kinds = BTreeSet::from([LOSSES_UNLISTED]);
        for protocol in registry::protocols() {
            for from in protocol.releases() {
                for to in protocol.releases() {
                    let changes = protocol.changes(from, to);
                    kinds.extend(changes.iter().flat_map(|change| &change.losses).map(|loss| loss.name));
                }
            }
        }
        kinds
    }

    #[test]
    fn every_refusal_has_advice() {
        for reason in refusal_reasons() {
            assert!(for_refusal(reason).is_some(), "no advice for {reason}");
        }
        for reason in segue_consensus::metrics::REFUSALS {
            assert!(remedy(MESH_REFUSALS, reason).is_some(), "no advice for {reason}");
        }
        assert_eq!(for_refusal("something-new"), None);
    }

    #[test]
    fn a_refused_loss_has_the_advice_of_its_kind() {
        let advice = |kind| {
            let loss = Loss { kind, grade: Grade::Data, what: "x".into(), key: Some(b"k".into()), db: 0 };
            let refusal = Refusal::Loss { to: "redis-6.0".parse().unwrap(), loss: Box::new(loss) };
            for_refused_link(refusal.label(), &refusal.to_string())
        };
        assert_eq!(advice("vector-set"), for_refusal("loss"));
        for kind in ["database", "module-command", "disabled-command", "function-library", "geo-box"] {
            assert_ne!(advice(kind), for_refusal("loss"), "{kind}");
        }
        assert_eq!(for_refused_link("loss", "something new"), for_refusal("loss"));
    }

    #[test]
    fn every_loss_has_advice() {
        let kinds = loss_kinds();
        assert!(kinds.contains("hash-field-ttl"), "{kinds:?}");
        for kind in kinds {
            assert!(for_loss(kind).is_some(), "no advice for {kind}");
        }
        assert_eq!(for_loss("something-new"), None);
    }
}
