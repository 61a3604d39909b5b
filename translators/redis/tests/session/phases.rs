//! Tests each phase of a link.

use segue_core::{Effect, LossPolicy, Mode, Note, Refusal, Side, Verdict};

use crate::link::{EMPTY_9, EMPTY_12, ID, Link, MARK, OWN_ID, command, own_key};

#[test]
fn a_full_sync_is_rewritten_and_the_stream_waits_for_the_first_acknowledgement() {
    let mut link = Link::new(LossPolicy::Refuse);
    link.handshake("?", "-1");
    assert!(link.master_got().ends_with(&command("PSYNC ? -1")));
    assert_eq!(link.replica_got(), "+PONG\r\n+OK\r\n+OK\r\n");
    // A keep-alive, the answer, the snapshot, and a command that arrives with it.
    link.master(format!("\n+FULLRESYNC {ID} 100\r\n\n$EOF:{MARK}\r\n"));
    link.master([EMPTY_12, MARK.as_bytes(), command("SET k v").as_bytes()].concat());
    let expected =
        [format!("\n+FULLRESYNC {OWN_ID} 100\r\n\n$EOF:{MARK}\r\n").as_bytes(), EMPTY_9, MARK.as_bytes()]
            .concat();
    assert_eq!(link.sent[0].escape_ascii().to_string(), expected.escape_ascii().to_string());
    link.sent[0].clear();
    link.replica("\n");
    assert_eq!((link.replica_got(), link.master_got()), (String::new(), "\n".into()));
    link.replica(command("REPLCONF ACK 100"));
    assert_eq!((link.replica_got(), link.master_got()), (command("SET k v"), command("REPLCONF ACK 100")));
}

#[test]
fn a_snapshot_of_known_length_is_sent_with_an_end_mark() {
    let mut link = Link::new(LossPolicy::Refuse);
    link.handshake("?", "-1");
    link.master(format!("+FULLRESYNC {ID} 100\r\n${}\r\n", EMPTY_12.len()));
    link.sent[0].clear();
    link.master(EMPTY_12);
    let mark = "07".repeat(20);
    assert_eq!(link.sent[0], [EMPTY_9, mark.as_bytes()].concat());
}

#[test]
fn a_snapshot_of_another_length_than_announced_is_malformed() {
    for header in ["$17".to_owned(), "$19".to_owned(), format!("$EOF:{}", "x".repeat(40))] {
        let mut link = Link::new(LossPolicy::Refuse);
        link.handshake("?", "-1");
        link.master(format!("+FULLRESYNC {ID} 100\r\n{header}\r\n"));
        link.sent[0].clear();
        link.master([EMPTY_12, MARK.as_bytes()].concat());
        assert_eq!(link.fault.as_ref().unwrap().kind.label(), "malformed", "{header}");
        assert!(!link.sent[0].ends_with(MARK.as_bytes()), "the replica got the end mark");
    }
}

#[test]
fn acknowledgements_are_mapped_to_the_masters_offset() {
    let mut link = Link::streaming(LossPolicy::Refuse);
    let set = command("SET k v PXAT 1999999999999");
    let older = format!(
        "{}{}{}{}",
        command("MULTI"),
        command("SET k v"),
        command("PEXPIREAT k 1999999999999"),
        command("EXEC")
    );
    link.master(&set);
    assert_eq!(link.replica_got(), older);
    let shift = (older.len() - set.len()) as i64;
    assert_eq!(link.notes, [Note::Translated("set-pxat"), Note::Shift(shift)]);
    let at = |offset: usize| command(&format!("REPLCONF ACK {offset}"));
    link.replica(at(100 + older.len()));
    assert_eq!(link.master_got(), at(100 + set.len()));
    // An offset inside the translation counts as before it.
    link.replica(at(100 + older.len() - 1));
    assert_eq!(link.master_got(), at(100 + set.len()), "never less than before");
    // A PING absorbs 13 of its 14 bytes.
    link.master(command("PING"));
    assert_eq!(link.replica_got(), "\n");
    assert_eq!(link.notes.last(), Some(&Note::Shift(shift - 13)));
}

#[test]
fn commands_without_effect_absorb_the_shift() {
    let mut link = Link::streaming(LossPolicy::Refuse);
    let select = command("SELECT 2");
    let [set, hsetex, hset] =
        ["SET k v PXAT 1999999999999", "HSETEX h KEEPTTL FIELDS 1 f v", "HSET h f v"].map(command);
    link.master(select.clone() + "\n" + &select);
    assert_eq!(link.replica_got(), select.clone() + "\n" + &select, "there is no shift to absorb");
    link.master(set.repeat(2));
    let mut shift = (link.replica_got().len() - 2 * set.len()) as i64;
    // A transaction stays unchanged, and so does a SELECT of another database.
    let other = command("SELECT 3");
    let stays = command("MULTI") + &command("PING") + &command("EXEC") + &other;
    for (sent, received) in
        [(&select, ""), (&"\r\n\n".to_owned(), ""), (&hsetex, hset.as_str()), (&stays, stays.as_str())]
    {
        link.master(sent);
        assert_eq!(link.replica_got(), received, "for {sent}");
        shift -= (sent.len() - received.len()) as i64;
        let shift_noted = link.notes.iter().rev().find_map(|note| match note {
            Note::Shift(bytes) => Some(*bytes),
            _ => None,
        });
        assert_eq!(shift_noted, Some(shift));
    }
    // The shift never gets negative: the rest is sent as blank lines.
    let long = command(&format!("PING {}", "x".repeat(100)));
    assert!(shift > 0 && shift < 100, "{shift}");
    link.master(&long);
    assert_eq!(link.replica_got(), "\n".repeat(long.len() - shift as usize));
    assert_eq!(link.notes.last(), Some(&Note::Shift(0)));
}

#[test]
fn a_shorter_translation_is_padded_in_front() {
    let mut link = Link::streaming(LossPolicy::Refuse);
    let hsetex = command("HSETEX h KEEPTTL FIELDS 1 f v");
    let hset = command("HSET h f v");
    link.master(&hsetex);
    let padding = "\n".repeat(hsetex.len() - hset.len());
    assert_eq!(link.replica_got(), format!("{padding}{hset}"));
    assert_eq!(link.notes, [Note::Translated("hsetex-keepttl")]);
}

#[test]
fn a_transaction_is_not_nested() {
    let mut link = Link::streaming(LossPolicy::Refuse);
    link.master(command("MULTI") + &command("SET k v PXAT 99") + &command("EXEC"));
    let received = link.replica_got();
    assert_eq!(received.matches("MULTI").count(), 1, "{received}");
    assert!(received.ends_with(&(command("SET k v") + &command("PEXPIREAT k 99") + &command("EXEC"))));
}

#[test]
fn a_loss_in_the_stream_is_refused_or_reported() {
    let expire = command("HPEXPIREAT h 1999999999999 FIELDS 1 f");
    let mut link = Link::streaming(LossPolicy::Refuse);
    link.master(command("SELECT 3") + &expire);
    let Refusal::Loss { to, loss } = link.refusal() else { panic!() };
    assert_eq!((to.to_string().as_str(), loss.kind, loss.db), ("redis-6.0", "hash-field-ttl", 3));
    assert_eq!(loss.key_text().as_deref(), Some("h"));
    assert_eq!(link.replica_got(), command("SELECT 3"));

    let mut link = Link::streaming(LossPolicy::Degrade);
    link.master(&expire);
    let received = link.replica_got();
    assert_eq!(
        received,
        "\n".repeat(expire.len() - 14) + &command("PING"),
        "padding that the replica counts at once"
    );
    assert!(
        matches!(&link.notes[..], [Note::Lost(loss), Note::Translated("hpexpireat")] if loss.kind == "hash-field-ttl")
    );
}

#[test]
fn a_refused_loss_in_the_snapshot_ends_the_link_before_the_end_mark() {
    // A FUNCTION2 item (245) with a library.
    let code = b"#!lua name=mylib\nreturn 1";
    let library = [&[245, code.len() as u8][..], code].concat();
    let rdb = [&EMPTY_12[..9], &library, &EMPTY_12[9..]].concat();
    let mut link = Link::new(LossPolicy::Refuse);
    link.handshake("?", "-1");
    link.master(format!("+FULLRESYNC {ID} 100\r\n$EOF:{MARK}\r\n"));
    link.sent[0].clear();
    link.master([&rdb[..], MARK.as_bytes()].concat());
    let refusal = link.refusal().to_string();
    assert!(refusal.contains("function-library") && refusal.contains("mylib"), "{refusal}");
    assert!(!link.sent[0].ends_with(MARK.as_bytes()));

    let mut link = Link::new(LossPolicy::Degrade);
    link.handshake("?", "-1");
    link.master(format!("+FULLRESYNC {ID} 100\r\n$EOF:{MARK}\r\n"));
    link.master([&rdb[..], MARK.as_bytes()].concat());
    assert!(link.sent[0].ends_with(&[EMPTY_9, MARK.as_bytes()].concat()));
    assert!(
        link.notes.iter().any(|note| matches!(note, Note::Lost(loss) if loss.kind == "function-library"))
    );
}

#[test]
fn equal_releases_pass_unchanged() {
    let mut link = Link::open(Some("redis-8.0.2"), Some("redis-8.0.2"), Mode::Auto, LossPolicy::Refuse);
    let steps = [
        command("PING"),
        command("REPLCONF listening-port 6402"),
        command("REPLCONF capa eof capa psync2 capa rdb-channel-repl"),
    ];
    for step in &steps {
        link.replica(step);
        link.master("+OK\r\n");
    }
    link.replica(command(&format!("PSYNC {ID} 101")));
    assert_eq!(link.master_got(), steps.concat() + &command(&format!("PSYNC {ID} 101")));
    assert_eq!(link.effects.last(), Some(&Effect::Splice));
    assert!(matches!(&link.notes[..], [Note::Decided { verdict: Verdict::Same, .. }]));
}

#[test]
fn an_announced_release_takes_precedence_over_a_probed_one() {
    for steps in [["capa eof capa psync2", "version 9.1.2"], ["version 9.1.2", "capa eof capa psync2"]] {
        let mut link = Link::open(Some("redis-6.0"), Some("valkey-9.1"), Mode::Auto, LossPolicy::Refuse);
        for step in steps {
            link.replica(command(&format!("REPLCONF {step}")));
            link.master("+OK\r\n");
        }
        link.replica(command("PSYNC ? -1"));
        assert!(link.notes.contains(&Note::Learned(Side::Dialer, "valkey-9.1".parse().unwrap())));
        assert!(matches!(link.notes.last(), Some(Note::Decided { verdict: Verdict::Same, .. })));
    }
}

#[test]
fn a_pinned_link_keeps_the_snapshot_on_this_connection() {
    let pin = Mode::Pin("redis-6.0".parse().unwrap());
    let mut link = Link::open(Some("redis-8.0.2"), Some("redis-8.0.2"), pin, LossPolicy::Refuse);
    link.replica(command("REPLCONF capa eof capa psync2 capa rdb-channel-repl"));
    assert_eq!(link.master_got(), command("REPLCONF capa eof capa psync2"));
}

#[test]
fn a_refused_replica_gets_a_line_that_makes_it_retry_later() {
    let mut link = Link::open(None, Some("redis-8.0.2"), Mode::Auto, LossPolicy::Refuse);
    link.handshake("?", "-1");
    assert_eq!(*link.refusal(), Refusal::UnknownRelease { side: Side::Dialer });
    let last = link.replica_got();
    assert!(last.contains("\r\n-NOMASTERLINK Segue refuses this link: the release of the dialer is unknown"));
    assert!(!link.master_got().contains("PSYNC"), "the master was asked for a snapshot all the same");

    let mut link = Link::new(LossPolicy::Refuse);
    link.refuse_early = Some(Refusal::ShiftedOffsets);
    link.handshake("?", "-1");
    assert_eq!(*link.refusal(), Refusal::ShiftedOffsets);
}

#[test]
fn a_replica_without_support_for_an_end_mark_is_refused() {
    let mut link = Link::new(LossPolicy::Refuse);
    for step in ["REPLCONF listening-port 6402", "REPLCONF capa psync2"] {
        link.replica(command(step));
        link.master("+OK\r\n");
    }
    link.replica(command("PSYNC ? -1"));
    assert_eq!(*link.refusal(), Refusal::MissingCapability { capability: "eof" });
}

#[test]
fn psync_waits_for_the_answers_before_it() {
    let mut link = Link::new(LossPolicy::Refuse);
    link.replica(command("PING") + &command("REPLCONF capa eof capa psync2") + &command("PSYNC ? -1"));
    assert!(!link.master_got().contains("PSYNC"));
    link.master("+PONG\r\n");
    assert!(!link.master_got().contains("PSYNC"));
    link.master("+OK\r\n");
    assert!(link.master_got().contains("PSYNC"));
}

#[test]
fn a_client_passes_unchanged() {
    for first in [command("GET k"), "GET k\r\n".to_owned(), "\x16\x03\x01".to_owned()] {
        let mut link = Link::new(LossPolicy::Refuse);
        link.replica(command("AUTH pw"));
        link.master("+OK\r\n");
        link.replica(&first);
        assert_eq!(link.effects, [Effect::Splice]);
        assert_eq!(link.input[0], first);
        assert_eq!(link.master_got(), command("AUTH pw"));
    }
}

#[test]
fn malformed_bytes_are_never_passed_on() {
    let mut link = Link::streaming(LossPolicy::Refuse);
    link.master("SET k v\r\n");
    assert_eq!(link.fault.as_ref().unwrap().kind.label(), "malformed");
    assert_eq!(link.replica_got(), "");
    assert!(
        matches!(&link.finish()[..], [Effect::Save(key, state)] if *key == own_key() && state[..] == [0]),
        "the next sync is a full one"
    );

    let mut link = Link::streaming(LossPolicy::Refuse);
    link.replica(command("FLUSHALL"));
    assert_eq!(link.fault.as_ref().unwrap().kind.label(), "malformed");
    assert_eq!(link.master_got(), "");
}

#[test]
fn a_command_that_must_be_rewritten_is_held_up_to_the_limit() {
    let mut link = Link::streaming(LossPolicy::Refuse);
    link.master(format!("*5\r\n$7\r\nRESTORE\r\n$1\r\nk\r\n${}\r\n", 5000));
    assert_eq!(link.fault.as_ref().unwrap().kind.label(), "too-large");
    // A command that passes is not held.
    let mut link = Link::streaming(LossPolicy::Refuse);
    link.master(format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${}\r\n", 1_u64 << 40));
    link.master(vec![b'x'; 100_000]);
    assert!(link.fault.is_none() && link.input[1].is_empty());
    assert!(link.replica_got().len() > 100_000);
}
