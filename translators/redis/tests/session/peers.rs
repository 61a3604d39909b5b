//! Tests links that pass through two sidecars, exactly one of which must translate.

use bytes::Bytes;
use segue_core::{Effect, LossPolicy, Mode, Note, Verdict};

use crate::link::{ID, Link, command, master_key};

const QUESTION: &str = "REPLCONF segue 1";

#[test]
fn a_sidecar_at_the_replicas_end_asks_the_other_one_first() {
    let mut link = Link::at_replica();
    link.handshake(ID, "55");
    assert!(link.master_got().ends_with(&command(QUESTION)), "PSYNC has to wait");
    link.replica_got();
    link.master("+SEGUE 1\r\n");
    assert_eq!(link.master_got(), command(&format!("PSYNC {ID} 55")), "unchanged");
    assert_eq!(link.replica_got(), "", "the answer is not for the replica");
    assert_eq!(link.effects.last(), Some(&Effect::Splice));
    assert!(matches!(&link.notes[..], [Note::Decided { verdict: Verdict::Same, .. }]));
}

#[test]
fn a_sidecar_at_the_replicas_end_translates_if_there_is_no_other() {
    let mut link = Link::at_replica();
    link.handshake("?", "-1");
    link.master_got();
    link.master("-ERR Unrecognized REPLCONF option: segue\r\n");
    assert_eq!(link.master_got(), command("PSYNC ? -1"));
    assert!(matches!(&link.notes[..], [Note::Decided { verdict: Verdict::Rewrite, .. }]));
    link.master(format!("+FULLRESYNC {ID} 100\r\n"));
    assert!(link.fault.is_none() && link.replica_got().ends_with("100\r\n"));
}

#[test]
fn a_replica_needs_a_full_sync_when_the_other_sidecar_takes_over() {
    let mut link = Link::at_replica();
    link.saved[0] = Some(Bytes::from_static(&[0]));
    link.handshake(ID, "55");
    link.master_got();
    link.master("+SEGUE 1\r\n");
    assert_eq!(link.master_got(), command("PSYNC ? -1"));
    link.master("+FULLRESYNC x 0\r\n");
    assert!(link.effects.contains(&Effect::Forget(master_key(ID))));
}

#[test]
fn a_sidecar_at_the_masters_end_answers_the_question() {
    let mut link = Link::new(LossPolicy::Refuse);
    link.replica(command("REPLCONF listening-port 6402"));
    link.master("+OK\r\n");
    link.replica(command(QUESTION));
    assert_eq!(link.replica_got(), "+OK\r\n+SEGUE 1\r\n");
    assert_eq!(link.master_got(), command("REPLCONF listening-port 6402"));

    let same = || Link::open(Some("redis-8.0.2"), Some("redis-8.0.2"), Mode::Auto, LossPolicy::Refuse);
    let off = || Link::open(Some("redis-6.0"), Some("redis-8.0.2"), Mode::Off, LossPolicy::Refuse);
    for mut link in [same(), off()] {
        link.replica(command(QUESTION));
        assert_eq!(link.replica_got(), "-ERR this link passes unchanged\r\n");
    }
}

#[test]
fn no_sidecar_is_asked_between_equal_releases() {
    let mut link = Link::at_replica();
    link.releases = [Some("redis-8.0.2"); 2];
    link.handshake("?", "-1");
    assert!(link.master_got().ends_with(&command("PSYNC ? -1")));
}

/// The master's and the replica's sidecar may learn of an upgrade at different times.
#[test]
fn a_sidecar_at_the_masters_end_translates_for_equal_releases_during_an_upgrade() {
    let upgrade = Mode::Upgrade("redis-6.0".parse().unwrap());
    for (mode, answer) in [(upgrade, "+SEGUE 1\r\n"), (Mode::Auto, "-ERR this link passes unchanged\r\n")] {
        let mut link = Link::open(Some("redis-8.0.2"), Some("redis-8.0.2"), mode, LossPolicy::Refuse);
        link.replica(command(QUESTION));
        assert_eq!(link.replica_got(), answer);
    }
}
