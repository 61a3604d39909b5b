//! Tests links to servers whose release isn't in any of Segue's tables.

use segue_core::{Effect, LossPolicy, Mode, Note, Refusal, Verdict};

use crate::link::{ID, Link, MARK, command};

fn asked(replica: &'static str, master: &'static str, on_loss: LossPolicy) -> Link {
    let mut link = Link::open(Some(replica), Some(master), Mode::Auto, on_loss);
    link.handshake("?", "-1");
    link
}

fn verdict(link: &Link) -> &Verdict {
    let decided = link.notes.iter().find_map(|note| match note {
        Note::Decided { verdict, .. } => Some(verdict),
        _ => None,
    });
    decided.unwrap()
}

/// Opens a link to a master that is newer than any known release, and syncs an empty snapshot in a known RDB version.
fn streaming(on_loss: LossPolicy) -> Link {
    let mut link = asked("redis-8.10", "redis-99.1", on_loss);
    assert_eq!(*verdict(&link), Verdict::Rewrite);
    link.master(format!("+FULLRESYNC {ID} 100\r\n$EOF:{MARK}\r\n"));
    link.master([b"REDIS0015\xff\0\0\0\0\0\0\0\0", MARK.as_bytes()].concat());
    link.replica(command("REPLCONF ACK 100"));
    link.sent = Default::default();
    link
}

#[test]
fn two_stores_of_the_same_unknown_release_exchange_unchanged_bytes() {
    for release in ["redis-99.1", "valkey-99.1", "redis-7.1"] {
        let link = asked(release, release, LossPolicy::Refuse);
        assert_eq!(
            (verdict(&link), link.effects.last()),
            (&Verdict::Same, Some(&Effect::Splice)),
            "{release}"
        );
    }
}

#[test]
fn a_snapshot_that_only_a_newer_segue_can_read_is_refused_by_name() {
    for (items, detail) in [
        (&b"REDIS0099"[..], "RDB header: REDIS version 99"),
        (b"REDIS0015\xc7\x01k", "RDB: unknown value type 199 of key \"k\""),
    ] {
        let mut link = asked("redis-8.10", "redis-99.1", LossPolicy::Degrade);
        link.master(format!("+FULLRESYNC {ID} 100\r\n$EOF:{MARK}\r\n"));
        link.master([items, &[0; 8]].concat());
        let Refusal::NewerSnapshot { from, .. } = link.refusal() else { panic!("{:?}", link.refusal()) };
        assert_eq!(from.to_string(), "redis-99.1");
        let text = link.refusal().to_string();
        assert!(text.contains(detail) && text.ends_with("update Segue"), "{text}");
        assert!(!link.sent[0].ends_with(MARK.as_bytes()), "the replica got the end mark");
    }
}

#[test]
fn commands_and_options_that_no_table_has_are_lost_by_name() {
    let lost = |sent: &str| {
        let mut link = streaming(LossPolicy::Degrade);
        link.master(command(sent));
        assert!(!link.replica_got().contains("SOMEDAY"), "{sent}");
        let losses = link.notes.iter().find_map(|note| match note {
            Note::Lost(loss) => Some(loss.kind),
            _ => None,
        });
        let mut refused = streaming(LossPolicy::Refuse);
        refused.master(command(sent));
        assert!(matches!(refused.refusal(), Refusal::Loss { .. }), "{sent}");
        losses
    };
    assert_eq!(lost("SOMEDAY k v"), Some("unknown-command"));
    assert_eq!(lost("SET k v SOMEDAY"), Some("unknown-form"));
    assert_eq!(lost("XADD k SOMEDAY 3 1-1 f v"), Some("unknown-form"));

    let mut link = streaming(LossPolicy::Refuse);
    let known = ["SET k v PXAT 1999999999999", "ZADD k 1 m", "HSETEX k FIELDS 1 f v"].map(command).concat();
    link.master(&known);
    assert_eq!(link.replica_got(), known);
}

#[test]
fn a_release_that_the_operator_has_set_counts_before_the_announced_one() {
    for (is_fixed, target) in [(false, "valkey-9.1"), (true, "valkey-8.0")] {
        let mut link = Link::open(Some("valkey-8.0"), Some("valkey-9.1"), Mode::Auto, LossPolicy::Refuse);
        link.is_fixed = is_fixed;
        for step in ["listening-port 6402", "capa eof capa psync2", "version 9.1.2"] {
            link.replica(command(&format!("REPLCONF {step}")));
            link.master("+OK\r\n");
        }
        link.replica(command("PSYNC ? -1"));
        let decided = link.notes.iter().find_map(|note| match note {
            Note::Decided { target, .. } => target.as_ref().map(ToString::to_string),
            _ => None,
        });
        assert_eq!(decided.as_deref(), Some(target));
    }
}
