//! Remedies for an operator, by the labels that a sidecar reports.

/// Returns the remedy for a refused link, by its reason and the detail that the sidecar reports.
pub(crate) fn for_refused_link(reason: &str, detail: &str) -> Option<&'static str> {
    let kind = loss_kind(detail).filter(|_| reason == "loss");
    kind.and_then(for_refused_loss).or_else(|| for_refusal(reason))
}

/// Returns the kind of a refused loss. The released API has no field for it, so the form of the detail is frozen:
/// `redis-6.0 cannot represent vector-set: …`.
fn loss_kind(detail: &str) -> Option<&str> {
    detail.split_once(" cannot represent ")?.1.split(':').next()
}

/// Returns the remedy for a link that was refused because of a loss, if deleting a key is not the best one.
pub(crate) fn for_refused_loss(kind: &str) -> Option<&'static str> {
    Some(match kind {
        "database" => {
            "delete the keys in that database on the master (FLUSHDB), or configure the replica with as many databases \
             (databases, cluster-databases)"
        }
        "module-type" | "module-command" | "module-aux" | "key-metadata" => {
            "load the module on the replica, in the master's version or a newer one, or delete its content on the master"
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

/// Returns the remedy for a refused link, by its reason (`segue_refusals_total{reason}`).
pub(crate) fn for_refusal(reason: &str) -> Option<&'static str> {
    Some(match reason {
        "unknown-release" => {
            "let the sidecar log in to that server (username, password_file), or set `release` in its [[peer]]"
        }
        "unsupported-pair" => {
            "upgrade the replica to Redis 5.0 or newer; if Segue does not know a server, set the `release` that it resembles"
        }
        "newer-snapshot" => {
            "install a newer Segue, which knows the master's release, or give the replica the master's release"
        }
        "loss" => {
            "delete that content on the master, or accept that it is omitted: segue translate MODE --loss degrade"
        }
        "undescribed" => {
            "complete the description of the protocol as the reason says, give it to all nodes, and restart their sidecars"
        }
        "missing-capability" => {
            "check that a server of the stated release connects there, not another client"
        }
        "shifted-offsets" => {
            "let the replica make a full sync (REPLICAOF) instead of a planned failover; in a Redis Cluster, stop the \
             writes, wait until the replica has everything (WAIT), then use CLUSTER FAILOVER FORCE"
        }
        "slot-migration" => {
            "move the keys by MIGRATE (redis-cli --cluster reshard) until both nodes run the same release"
        }
        "missing-connection" => {
            "lead both connections of the full sync through the same sidecar, or set second_connection = \"strip\" under \
             [translation]"
        }
        "missing-psync" => "give the replica's user the right on the master: ACL SETUSER USER +psync",
        "links-max" => "find out who opens so many connections, or raise links_max under [limits]",
        "open-files" => {
            "find out who opens so many connections, or raise LimitNOFILE of the sidecar's service"
        }
        "undecided-links-max" => {
            "find out who connects and sends nothing, or raise undecided_links_max under [limits]"
        }
        "held-bytes-total-max" => {
            "find the link with the highest HELD and why its receiver is slow, or raise held_bytes_total_max under \
             [limits]"
        }
        "handshake-timeout" => {
            "find out who connects there and stops in the middle of a command, or raise handshake_timeout_ms under \
             [limits]"
        }
        "self-loop" => {
            "connect to the server's port, and take the sidecar's own addresses out of the intercepted ports"
        }
        "no-original-destination" => {
            "connect to the server's port instead of the sidecar's, and check the rules: segue intercept verify"
        }
        "peer-gone" => {
            "restore the [[peer]] that a reload removed, or let the server connect to another address"
        }
        "no-master" => "make one of the servers a master, and let this sidecar reach it: see [[peer]] store",
        "stranger" => {
            "name the [[peer]] that connects there, set a password in the servers, or let the [[link]] listen on loopback"
        }
        "accept" => "nothing, if it is rare: the connection broke before the sidecar could examine it",
        "plain-on-tls" => {
            "set `tls-replication yes` in the server, or tls = false in that [[link]], [[peer]] or [node]; for an \
             intercepted port, add it to plain_ports under [intercept]"
        }
        "tls-on-plain" => {
            "add a [tls] to the config, or remove tls = false from that [[link]], [[peer]] or [node]"
        }
        "tls-no-certificate" => {
            "set tls-cert-file and tls-key-file in that server, or auth_clients = \"optional\" under [tls]"
        }
        "tls-certificate-expired" => {
            "renew the certificate of that end, and compare the clocks of both hosts"
        }
        "tls-unknown-ca" => "add the CA that signed that certificate to ca_file under [tls]",
        "tls-wrong-name" => {
            "use the name in the certificate as the host in `store`, or remove verify_name from [tls]"
        }
        "tls-certificate" => {
            "issue another certificate for that end: X.509 v3, for serverAuth and clientAuth"
        }
        "tls-alert" => {
            "read the log of that end; in most cases it needs the CA of certificate_file under [tls] in its \
             tls-ca-cert-file"
        }
        "tls-timeout" => "check that TLS is used at that address, or set tls = false there",
        "tls-failed" => "allow TLS 1.2 or 1.3 at that end, and compare the ciphers",
        "tls-no-keys" => "nothing: the link was opened while a reload removed [tls]",
        _ => return None,
    })
}

/// Returns the remedy for content that was omitted, by its kind (`segue_losses_total{kind}`).
pub(crate) fn for_loss(kind: &str) -> Option<&'static str> {
    Some(match kind {
        "array" | "bitmap" | "path-hash" | "vector-set" | "module-type" => {
            "read these keys from the master; an upgraded replica gets them with its next full sync"
        }
        "database" => {
            "read these keys from the master, or configure the replica with as many databases (databases, cluster-databases)"
        }
        "module-command" => "load the module on the replica, in the master's version or a newer one",
        "hash-field-ttl" => {
            "nothing while the master stays, because it deletes expired fields on the replica, too; set the TTLs again if \
             the replica becomes master"
        }
        "set-member-ttl" => {
            "nothing while the master stays, because it deletes expired members on the replica, too; set the TTLs again if \
             the replica becomes master"
        }
        "eviction-protection" => {
            "nothing while the master stays; upgrade the replica before it becomes master, because it would evict these \
             keys like others"
        }
        "function-library" => {
            "call the functions on the master, or upgrade the replica; if it lacks their engine, load that module there"
        }
        "geo-any" | "geo-box" | "geo-polygon" | "geo-wide" => {
            "read the destination key from the master; the replica gets it with its next link"
        }
        "missing-key" => "read these keys from the master; the replica gets them with its next link",
        "module-aux" | "key-metadata" => {
            "nothing, unless a module on the replica needs these data; in that case, upgrade the replica"
        }
        "restore-payload" => {
            "read the key from the master; if the loss names a limit, raise it under [limits]"
        }
        "shard-message" => "nothing, because clients of the older release can't subscribe to shard channels",
        "slot-import" | "slot-migration" | "slot-trim" => {
            "complete the slot migration, and let the replica make a full sync before you fail over to it"
        }
        "stream-nacked" => "claim these entries from the consumer segue:nacked (XCLAIM); none is missing",
        "stream-counters" | "stream-consumer-active-time" | "stream-idempotence" => {
            "nothing, because no command of the older release shows these values"
        }
        "script" => "set `lua-replicate-commands yes` on the master, or upgrade the replica",
        "disabled-command" => {
            "remove the rename-command of that command from the replica, which did not execute it and lacks the key"
        }
        "unknown-command" | "unknown-form" => {
            "avoid this command until the replica is upgraded: the replica did not execute it and lacks the key"
        }
        "other" => "read the log, because there were too many kinds and peers to count each of them",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use segue_core::{Grade, Loss, Refusal};
    use segue_relay::{LOSSES_UNLISTED, refusal_reasons};
    use segue_upgrade::transaction::PauseCause;

    use super::*;
    use crate::registry;

    const TROUBLESHOOTING: &str = include_str!("../../docs/troubleshooting.md");

    /// Returns the labels in the first column of every table of the page.
    fn explained() -> BTreeSet<&'static str> {
        let first_cells =
            TROUBLESHOOTING.lines().filter_map(|line| line.strip_prefix("| ")?.split(" | ").next());
        first_cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect()
    }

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
    fn every_refusal_has_advice_and_an_explanation() {
        for reason in refusal_reasons() {
            assert!(for_refusal(reason).is_some(), "no advice for {reason}");
            assert!(explained().contains(reason), "docs/troubleshooting.md does not explain {reason}");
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
    fn every_loss_has_advice_and_an_explanation() {
        let kinds = loss_kinds();
        assert!(kinds.contains("hash-field-ttl"), "{kinds:?}");
        for kind in kinds {
            assert!(for_loss(kind).is_some(), "no advice for {kind}");
            assert!(explained().contains(kind), "docs/troubleshooting.md does not explain {kind}");
        }
        assert_eq!(for_loss("something-new"), None);
    }

    #[test]
    fn every_pause_has_advice_and_an_explanation() {
        for cause in PauseCause::ALL {
            let label = cause.label();
            assert!(!cause.advice().is_empty(), "no advice for {label}");
            assert!(explained().contains(label), "docs/troubleshooting.md does not explain {label}");
        }
    }
}
