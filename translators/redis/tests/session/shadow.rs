//! Tests shadow translation, whose output is discarded instead of being sent.

use segue_core::{Effect, LossPolicy, Mode, Note, Shadowed};

use super::link::{EMPTY_12, ID, Link, MARK, command};

fn shadowed(dialer: &'static str) -> Link {
    let mode = Mode::Shadow("redis-6.0".parse().unwrap());
    let mut link = Link::open(Some(dialer), Some("redis-8.0.2"), mode, LossPolicy::Refuse);
    link.handshake("?", "-1");
    link.sent = Default::default();
    link
}

/// Returns the rules and the kinds of losses that the shadow translation has reported.
fn reported(link: &Link) -> Vec<String> {
    let name = |note: &Note| match note {
        Note::Shadowed(Shadowed::Translated(rule)) => Some((*rule).to_owned()),
        Note::Shadowed(Shadowed::Lost(loss)) => Some(loss.kind.to_owned()),
        Note::Shadowed(Shadowed::Ended(fault)) => Some(format!("ended: {}", fault.label())),
        Note::Translated(_) | Note::Lost(_) => Some("a real translation".to_owned()),
        _ => None,
    };
    link.notes.iter().filter_map(name).collect()
}

#[test]
fn the_replica_gets_the_masters_bytes_and_the_shadow_tells_what_would_be_lost() {
    let mut link = shadowed("redis-8.0.2");
    let sync = [format!("\n+FULLRESYNC {ID} 100\r\n\n$EOF:{MARK}\r\n").as_bytes(), EMPTY_12, MARK.as_bytes()]
        .concat();
    let commands =
        command("SET k v PXAT 4102444800000") + &command("VADD vectors VALUES 1 1 e") + &command("SET a b");
    let all = [&sync, commands.as_bytes()].concat();
    // In two pieces that end within a word.
    link.master(&all[..30]);
    link.replica(command("REPLCONF ACK 100"));
    link.master(&all[30..]);
    assert_eq!(link.sent[0], all);
    assert_eq!(link.sent[1], command("REPLCONF ACK 100").as_bytes());
    let reported = reported(&link);
    assert!(reported.contains(&"vector-set".to_owned()) && reported[0] == "snapshot", "{reported:?}");
    assert!(
        !reported.iter().any(|name| name.starts_with("ended") || name == "a real translation"),
        "{reported:?}"
    );
    assert!(link.fault.is_none() && !link.effects.contains(&Effect::Splice));
}

#[test]
fn the_stream_is_translated_while_the_snapshot_comes_on_another_connection() {
    for begin in ["+RDBCHANNELSYNC 6\r\n", "+DUALCHANNELSYNC\r\n+OK\r\n+CONTINUE x\r\n"] {
        let mut link = shadowed("redis-8.0.2");
        let sent = begin.to_owned() + &command("VADD vectors VALUES 1 1 e");
        link.master(&sent);
        assert_eq!(link.sent[0], sent.as_bytes());
        assert!(reported(&link).contains(&"vector-set".to_owned()), "{begin}: {:?}", link.notes);
    }
}

#[test]
fn a_shadow_that_can_not_go_on_leaves_the_link_alone() {
    for damaged in ["+FULLRESYNC x 0\r\n$12\r\nnot a snapshot", "+CONTINUE\r\nnot a command", "+WHAT\r\n"] {
        let mut link = shadowed("redis-8.0.2");
        link.master(damaged);
        assert_eq!(link.sent[0], damaged.as_bytes());
        assert_eq!((&*reported(&link), &link.fault), (&["ended: malformed".to_owned()][..], &None));
        assert!(link.effects.ends_with(&[Effect::Splice]), "{:?}", link.effects);
    }
}

#[test]
fn an_older_replica_is_translated_for_as_without_a_shadow() {
    let mut link = shadowed("redis-6.0");
    link.master(format!("+FULLRESYNC {ID} 100\r\n$EOF:{MARK}\r\n"));
    link.master([EMPTY_12, MARK.as_bytes()].concat());
    assert!(link.sent[0].windows(9).any(|part| part == b"REDIS0009"), "{}", link.sent[0].escape_ascii());
    assert_eq!(reported(&link), ["a real translation"]);
}
