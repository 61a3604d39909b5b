use segue_api::{
    ConfigStatus, LossCount, LossStatus, NodeStatus, PinStatus, ReleaseSource, TranslationStatus,
};

use super::*;

const NOW_UNIX_S: u64 = 1_800_000_000;

fn known(release: &str, learned: ReleaseSource) -> Option<KnownRelease> {
    Some(KnownRelease { release: release.to_owned(), learned, taken_for: None, reported: None })
}

pub(in crate::cli) fn idle() -> Status {
    Status {
        node: NodeStatus {
            id: "n1".to_owned(),
            protocol: "redis".to_owned(),
            store: Some("127.0.0.1:6401".to_owned()),
            release: known("redis-8.0", ReleaseSource::Probe),
            version: "0.1.0".to_owned(),
            uptime_s: 11_530,
        },
        config: ConfigStatus { loaded_at_unix_s: NOW_UNIX_S, last_error: None, warnings: Vec::new() },
        translation: TranslationStatus {
            mode: "auto".to_owned(),
            loss: "refuse".to_owned(),
            ..TranslationStatus::default()
        },
        second_connection: "strip".to_owned(),
        links: Vec::new(),
        limits: Vec::new(),
        refusals: Vec::new(),
        certificates: Vec::new(),
    }
}

#[test]
fn a_node_without_links() {
    let mut status = idle();
    status.node.release = None;
    status.second_connection = "translate".to_owned();
    assert_eq!(
        super::status(&status, NOW_UNIX_S),
        "node n1: redis server at 127.0.0.1:6401, release unknown\n\
         segue 0.1.0, up 3h 12m; translation auto, loss refuse, second connection translate\n\
         \n\
         no links\n"
    );
}

#[test]
fn the_first_end_of_a_tables_certificates_is_shown() {
    let day = |days: i64| 1_800_000_000 + days * 86_400;
    let ending = |table: &str, key: &str, days| CertificateStatus {
        table: table.to_owned(),
        key: key.to_owned(),
        ends_at_unix_s: day(days),
    };
    let mut status = idle();
    status.certificates = vec![
        ending("tls", "certificate_file", -1),
        ending("mesh", "certificate_file", 300),
        ending("mesh", "ca_file", 3000),
    ];
    let text = super::status(&status, NOW_UNIX_S);
    let lines: Vec<_> = text.lines().filter(|line| line.starts_with("certificates")).collect();
    assert_eq!(
        lines,
        ["certificates of [mesh] end in 300d 0h", "certificates of [tls] have ended: renew them"]
    );
    status.certificates = vec![ending("mesh", "certificate_file", 14)];
    assert!(super::status(&status, NOW_UNIX_S).contains("end in 14d 0h: renew them\n"));
}

#[test]
fn a_pin_is_shown_with_the_mode_that_takes_precedence() {
    let mut status = idle();
    let second_line = |status: &Status| {
        let text = super::status(status, NOW_UNIX_S);
        text.lines().nth(1).unwrap().to_owned()
    };
    let pin = |in_force| {
        let (release, who) = ("redis-6.0".to_owned(), "upgrade transaction 3".to_owned());
        Some(PinStatus { release, who, in_force, orphaned: false, exceeded_by: None })
    };
    status.translation.spoken = pin(true);
    assert_eq!(
        second_line(&status),
        "segue 0.1.0, up 3h 12m; translation auto, pinned to redis-6.0 by upgrade transaction 3, loss refuse"
    );
    status.translation.mode = "off".to_owned();
    status.translation.spoken = pin(false);
    assert_eq!(
        second_line(&status),
        "segue 0.1.0, up 3h 12m; translation off, which overrides the pin to redis-6.0 of upgrade transaction 3, loss refuse"
    );
}

#[test]
fn a_setting_that_ends_by_itself_is_shown_with_its_end() {
    let mut status = idle();
    status.translation.mode = "off".to_owned();
    let (then, who) = ("auto".to_owned(), "operator".to_owned());
    status.translation.mode_ends = Some(SettingEnd { in_s: 1790, then, who });
    assert_eq!(settings(&status.translation), "off (for 29m 50s, then auto), loss refuse");
    assert_eq!(explained_settings(&status.translation), "off (for 29m 50s, then auto)");

    let (peer, loss) = ("n2".to_owned(), "refuse".to_owned());
    let mode_ends = status.translation.mode_ends.take();
    let of_peer = PeerTranslation {
        peer,
        mode: "redis-6.0".to_owned(),
        loss,
        mode_ends,
        loss_ends: None,
        without_rules: vec!["set-pxat".to_owned()],
        rules_end: None,
    };
    status.translation.peers = vec![of_peer];
    let lines = "translation off, loss refuse\ntranslation with n2: redis-6.0 (for 29m 50s, then auto), loss refuse, without the rules set-pxat\n\n";
    assert!(super::status(&status, NOW_UNIX_S).contains(lines));
}

#[test]
fn limits_are_shown_with_their_use() {
    let mut status = idle();
    let limit = |limit: &str, max, used, hits| LimitStatus { limit: limit.to_owned(), max, used, hits };
    status.limits =
        vec![limit("links_max", 20_000, Some(17), 0), limit("handshake_timeout_ms", 10_000, None, 3)];
    let text = super::status(&status, NOW_UNIX_S);
    let shown = "no links\n\n\
        LIMIT                 USED    MAX  HITS\n\
        links_max               17  20000     0\n\
        handshake_timeout_ms     -  10000     3\n";
    assert!(text.ends_with(shown), "{text}");
}

#[test]
fn a_failed_reload_is_shown() {
    let mut status = idle();
    status.config.last_error = Some("segue.toml:3: no\nsegue.toml:4: no".to_owned());
    let text = super::status(&status, NOW_UNIX_S);
    let shown = "the last reload failed, the previous config stays in use:\n  segue.toml:3: no\n  segue.toml:4: no\n\n\
        no links\n";
    assert!(text.ends_with(shown), "{text}");
}

#[test]
fn links_and_refusals() {
    let rewritten = LinkStatus {
        id: 3,
        listen: "127.0.0.1:7401".to_owned(),
        dialer: EndStatus {
            peer: Some("n2".to_owned()),
            address: "127.0.0.1:40112".to_owned(),
            release: known("redis-6.0", ReleaseSource::Config),
            tls: Some("TLSv1.3".to_owned()),
            lacks: vec!["databases 1 to 15".to_owned(), "module bf 20802".to_owned()],
            names_unknown: Some("n2 did not answer COMMAND INFO within 2s".to_owned()),
            capabilities_unknown: Vec::new(),
        },
        listener: EndStatus {
            peer: Some("n1".to_owned()),
            address: "127.0.0.1:6401".to_owned(),
            release: known("redis-8.0", ReleaseSource::Probe),
            tls: None,
            lacks: Vec::new(),
            names_unknown: None,
            capabilities_unknown: vec!["modules".to_owned()],
        },
        bus: false,
        verdict: "rewrite".to_owned(),
        target: Some("redis-6.0".to_owned()),
        unspoken: None,
        bytes_from_dialer: 1_234,
        bytes_from_listener: 3 << 20,
        messages_rewritten: 17,
        losses: 2,
        offset_shift_bytes: 120,
        own_offsets: true,
        held_bytes: 0,
        age_s: 61,
    };
    let new = LinkStatus {
        id: 12,
        dialer: EndStatus {
            peer: None,
            address: "10.0.0.9:51000".to_owned(),
            release: None,
            tls: None,
            lacks: vec![],
            names_unknown: None,
            capabilities_unknown: Vec::new(),
        },
        bus: false,
        verdict: "handshake".to_owned(),
        target: None,
        bytes_from_dialer: 0,
        bytes_from_listener: 0,
        messages_rewritten: 0,
        losses: 0,
        offset_shift_bytes: 0,
        own_offsets: false,
        age_s: 0,
        ..rewritten.clone()
    };
    let refusal = |at_unix_s, reason: &str, detail: &str| RefusalStatus {
        at_unix_s,
        listen: "127.0.0.1:7401".to_owned(),
        peer: Some("n3".to_owned()),
        reason: reason.to_owned(),
        detail: detail.to_owned(),
        count: if reason == "something-new" { 3 } else { 1 },
    };
    let status = Status {
        links: vec![rewritten, new],
        refusals: vec![
            refusal(NOW_UNIX_S - 12, "unsupported-pair", "no translation from redis-8.0 to redis-4.0"),
            refusal(NOW_UNIX_S - 90_000, "something-new", "a\x1b[2Jb"),
        ],
        ..idle()
    };
    let expected = "\
node n1: redis server at 127.0.0.1:6401, redis-8.0 (probe)
segue 0.1.0, up 3h 12m; translation auto, loss refuse

LINK  DIALER → LISTENER              RELEASES             VERDICT
   3  n2 (127.0.0.1:40112, TLSv1.3)  redis-6.0 (config)   rewrite to redis-6.0
      → n1 (127.0.0.1:6401)          → redis-8.0 (probe)
  12  10.0.0.9:51000                 release unknown      handshake
      → n1 (127.0.0.1:6401)          → redis-8.0 (probe)

LINK    SENT →    ← SENT  REWRITTEN  LOSSES  SHIFT  HELD    AGE
   3  1.21 KiB  3.00 MiB         17       2   +120   0 B  1m 1s
  12       0 B       0 B          0       0      0   0 B     0s
link 3: n2 lacks databases 1 to 15, module bf 20802
link 3: n1 did not report its modules, so the releases alone decide what passes: grant the sidecar's user the rights (+info +module +config)
link 3: n2 did not report whether it has renamed commands, and will be queried again: n2 did not answer COMMAND INFO within 2s
link 12: n1 did not report its modules, so the releases alone decide what passes: grant the sidecar's user the rights (+info +module +config)

refused links, newest first:
  12s ago, 127.0.0.1:7401 with n3: unsupported-pair
    cause: no translation from redis-8.0 to redis-4.0
    what to do: upgrade the replica to Redis 5.0 or newer; if Segue does not know a server, set the `release` that it resembles
  1d 1h ago, 127.0.0.1:7401 with n3: something-new, 3 times
    cause: a\\u{1b}[2Jb
";
    assert_eq!(super::status(&status, NOW_UNIX_S), expected);
}

#[test]
fn no_losses() {
    assert_eq!(older_losses(&LossesStatus::default(), NOW_UNIX_S), "nothing was omitted in replication\n");
}

#[test]
fn losses_by_kind_and_one_by_one() {
    let loss = |nth: u64| LossStatus {
        at_unix_s: NOW_UNIX_S - nth,
        kind: "hash-field-ttl".to_owned(),
        grade: "data".to_owned(),
        peer: Some("n2".to_owned()),
        what: "field TTLs of a hash".to_owned(),
        key: Some(format!("h{nth}")),
        db: 3,
    };
    let count = |kind: &str, grade: &str, peer: Option<&str>, count| LossCount {
        kind: kind.to_owned(),
        grade: grade.to_owned(),
        peer: peer.map(str::to_owned),
        count,
    };
    let status = LossesStatus {
        total: 23,
        counts: vec![
            count("hash-field-ttl", "data", Some("n2"), 22),
            count("stream-counters", "bookkeeping", None, 1),
        ],
        recent: (1..=22).map(loss).collect(),
        shadow: None,
    };
    let text = older_losses(&status, NOW_UNIX_S);
    let (head, tail) = text.split_once("newest first:\n").unwrap();
    assert_eq!(
        head,
        "omitted since the sidecar started, or at risk in a rollback: 23\n\n\
         KIND             GRADE        PEER  COUNT\n\
         hash-field-ttl   data         n2       22\n\
         stream-counters  bookkeeping  -         1\n\n\
         what to do about hash-field-ttl: nothing while the master stays, because it deletes expired fields on the replica, too; set \
         the TTLs again after a rollback, or if the replica becomes master\n\
         what to do about stream-counters: nothing, because no command of the older release shows these values\n\n"
    );
    let lines: Vec<_> = tail.lines().collect();
    assert_eq!(lines.len(), LOSSES_SHOWN_MAX + 1);
    let first = "1s ago, n2: hash-field-ttl: field TTLs of a hash (key \"h1\" in database 3)";
    assert_eq!(lines.first(), Some(&first));
    assert_eq!(lines.last(), Some(&"and 2 more: segue losses --json"));

    // Nobody but the author of a description can advise on its losses.
    let counts = vec![count("retention", "data", Some("n2"), 1)];
    let described = older_losses(&LossesStatus { total: 1, counts, ..LossesStatus::default() }, NOW_UNIX_S);
    assert!(described.contains("retention") && !described.contains("what to do"), "{described}");

    let shadow = LossesStatus { shadow: Some(Box::new(status)), ..LossesStatus::default() };
    let text = older_losses(&shadow, NOW_UNIX_S);
    let heading =
        "nothing was omitted in replication\n\nSHADOW: sent, but the shadowed release would have lost: 23\n";
    assert!(text.starts_with(heading) && text.ends_with(tail), "{text}");
}

#[test]
fn links_with_many_nodes_are_counted() {
    let end = |number: u64, release| EndStatus {
        peer: Some(format!("n{number}")),
        address: "10.0.0.1:6379".to_owned(),
        release: known(release, ReleaseSource::Probe),
        tls: None,
        lacks: Vec::new(),
        names_unknown: None,
        capabilities_unknown: Vec::new(),
    };
    let link = |id| LinkStatus {
        id,
        listen: String::new(),
        dialer: end(id, "redis-6.0"),
        listener: end(1, "redis-8.0"),
        bus: false,
        verdict: "rewrite".to_owned(),
        target: Some("redis-6.0".to_owned()),
        unspoken: None,
        bytes_from_dialer: 0,
        bytes_from_listener: 0,
        messages_rewritten: 0,
        losses: u64::from(id == 777),
        offset_shift_bytes: 0,
        own_offsets: false,
        held_bytes: 0,
        age_s: 1,
    };
    let mut status = Status { links: (2..=1000).map(link).collect(), ..idle() };
    let text = brief_status(&status, NOW_UNIX_S);
    for part in ["999  redis-6.0 → redis-8.0  rewrite to redis-6.0", "n777", "segue status --details"] {
        assert!(text.contains(part), "{part} is not in\n{text}");
    }
    assert!(text.lines().count() <= 24 && text.lines().all(|line| line.chars().count() <= 80), "{text}");
    // A small cluster may have many links too.
    status.links = (0..50).map(|id| link(id % 20)).collect();
    assert_eq!(brief_status(&status, NOW_UNIX_S), super::status(&status, NOW_UNIX_S));
}

/// Renders the response of a sidecar that doesn't report what it has seen.
fn older_losses(status: &LossesStatus, now_unix_s: u64) -> String {
    losses(&ObservedLosses { losses: status.clone(), ..ObservedLosses::default() }.into(), now_unix_s)
}

#[test]
fn having_seen_nothing_is_not_an_all_clear() {
    let after = |links, bytes| {
        let seen = Some(TrafficSeen { links, bytes, received: Vec::new() });
        losses(
            &ObservedLosses { shadow_seen: seen.clone(), seen, ..ObservedLosses::default() }.into(),
            NOW_UNIX_S,
        )
    };
    assert_eq!(
        after(0, 0),
        "nothing was omitted in replication, but none has passed this sidecar\n\
         SHADOW: no link has been examined, so its losses are unknown; see segue status\n"
    );
    assert_eq!(
        after(2, 2048),
        "nothing was omitted in replication (2.00 KiB seen, 2 links now)\n\
         SHADOW: nothing would have been lost (2.00 KiB seen, 2 links now)\n"
    );
}
