//! Tests `SYNC`, as sent by tools such as `redis-cli --rdb` and by replicas whose `PSYNC` was refused.

use bytes::Bytes;
use segue_core::{Effect, Fact, LossPolicy, Mode, Note, Refusal, Side, Verdict};

use segue_redis::capabilities::DATABASES;

use crate::{
    link::{EMPTY_9, EMPTY_12, ID, Link, MARK, OWN_ID, command, modules},
    migrate::module_value,
};

const SYNC: &str = "SYNC\r\n";

/// Opens a link for a client of unknown release, pinned to Redis 6.0.
fn pinned(on_loss: LossPolicy) -> Link {
    Link::open(None, Some("redis-8.0.2"), Mode::Pin("redis-6.0".parse().unwrap()), on_loss)
}

/// Makes the client announce that it accepts a snapshot of unknown length (`capa eof`).
fn announce_eof(link: &mut Link) {
    link.replica(command("REPLCONF capa eof"));
    link.master("+OK\r\n");
    assert_eq!(link.replica_got(), "+OK\r\n");
}

fn with_library(rdb: &[u8], bytes: usize) -> Vec<u8> {
    let code = [&b"#!lua name=mylib\n"[..], &vec![b' '; bytes]].concat();
    let length = u32::try_from(code.len()).unwrap().to_be_bytes();
    [&rdb[..9], &[245, 0x80], &length, &code, &rdb[9..]].concat()
}

#[test]
fn a_pinned_reader_that_announces_nothing_gets_a_snapshot_of_known_length() {
    let upgrade = Mode::Upgrade("redis-6.0".parse().unwrap());
    for request in [SYNC.to_owned(), command("SYNC"), "sync\n".to_owned()] {
        for mode in [Mode::Pin("redis-6.0".parse().unwrap()), upgrade.clone()] {
            let mut link = Link::open(None, Some("redis-8.0.2"), mode, LossPolicy::Refuse);
            link.replica(&request);
            assert_eq!(link.master_got(), request);
            link.master(format!("\n${}\r\n", EMPTY_12.len()));
            link.master(&EMPTY_12[..10]);
            assert_eq!(link.replica_got(), "\n", "the length is not known yet");
            assert_eq!(link.session.held_bytes(), 10);
            link.master(&EMPTY_12[10..]);
            assert_eq!(link.sent[0], [b"$18\r\n", EMPTY_9].concat());
            assert!(matches!(&link.notes[0], Note::Decided { verdict: Verdict::Rewrite, target: Some(to) }
                if to.to_string() == "redis-6.0"));
            assert!(!link.effects.contains(&Effect::Splice));
        }
    }
}

#[test]
fn a_pinned_reader_gets_the_translated_stream_and_nothing_is_saved_for_it() {
    let set = command("SET k v PXAT 1999999999999");
    let older = command("SET k v") + &command("PEXPIREAT k 1999999999999");
    let older = command("MULTI") + &older + &command("EXEC");

    let mut link = pinned(LossPolicy::Refuse);
    link.replica(SYNC);
    link.master([format!("${}\r\n", EMPTY_12.len()).as_bytes(), EMPTY_12, set.as_bytes()].concat());
    assert!(link.sent[0].ends_with(older.as_bytes()));

    let mut marked = pinned(LossPolicy::Refuse);
    announce_eof(&mut marked);
    marked.replica(SYNC);
    marked.master(format!("$EOF:{MARK}\r\n"));
    marked.master([EMPTY_12, MARK.as_bytes(), set.as_bytes()].concat());
    assert_eq!(marked.sent[0], [format!("$EOF:{MARK}\r\n").as_bytes(), EMPTY_9, MARK.as_bytes()].concat());
    marked.sent = Default::default();
    marked.replica(command("REPLCONF ACK 0"));
    assert_eq!((marked.replica_got(), marked.master_got()), (older, command("REPLCONF ACK 0")));

    for mut link in [link, marked] {
        let asks = |effect: &Effect| matches!(effect, Effect::Ask(_));
        assert!(link.effects.iter().all(asks), "{:?}", link.effects);
        assert_eq!(link.finish(), []);
        assert!(!link.notes.contains(&Note::OwnOffsets));
    }
}

#[test]
fn a_pinned_reader_is_recognized_behind_other_commands() {
    for (first, reply) in
        [("SELECT 1", "+OK\r\n"), ("HELLO 3", "%1\r\n+proto\r\n:3\r\n"), ("AUTH pw", "+OK\r\n")]
    {
        let mut link = pinned(LossPolicy::Refuse);
        link.replica(command(first));
        link.master(reply);
        link.replica_got();
        announce_eof(&mut link);
        link.replica(SYNC);
        link.master(format!("$EOF:{MARK}\r\n"));
        link.master([EMPTY_12, MARK.as_bytes()].concat());
        assert!(link.sent[0].ends_with(&[EMPTY_9, MARK.as_bytes()].concat()), "{first}");
    }
}

/// The replies to the commands before `SYNC` deliberately contain lines that look like a snapshot header.
#[test]
fn a_pinned_client_can_request_a_snapshot_after_any_commands() {
    let requests =
        command("CLIENT SETNAME x") + &command("INFO") + &command("CONFIG GET *") + &command("SYNC");
    let replies = "+OK\r\n$13\r\n# Server\r\n$18\r\n*4\r\n$1\r\na\r\n*-1\r\n$-1\r\n$0\r\n\r\n";
    let snapshot = [format!("${}\r\n", EMPTY_12.len()).as_bytes(), EMPTY_12].concat();
    let play = |piece: usize| {
        let mut link = pinned(LossPolicy::Refuse);
        requests.as_bytes().chunks(piece).for_each(|bytes| link.replica(bytes));
        assert!(!link.master_got().contains("SYNC"), "the request did not wait for the replies");
        replies.as_bytes().chunks(piece).for_each(|bytes| link.master(bytes));
        assert_eq!(link.master_got(), command("SYNC"));
        snapshot.chunks(piece).for_each(|bytes| link.master(bytes));
        link.sent[0].clone()
    };
    let expected = [replies.as_bytes(), b"$18\r\n", EMPTY_9].concat();
    for piece in [1, 2, 7, 1000] {
        assert_eq!(play(piece).escape_ascii().to_string(), expected.escape_ascii().to_string(), "{piece}");
    }
}

#[test]
fn a_pinned_client_that_uses_the_data_is_not_watched_for_long() {
    let mut link = pinned(LossPolicy::Refuse);
    link.replica(command("GET k").repeat(64));
    assert!(!link.effects.contains(&Effect::Splice));
    link.replica(command("GET k"));
    assert_eq!(link.effects.last(), Some(&Effect::Splice));
}

#[test]
fn a_reader_without_a_pin_gets_its_snapshot_unchanged() {
    for mode in [Mode::Auto, Mode::Off] {
        let mut link = Link::open(None, Some("redis-8.0.2"), mode, LossPolicy::Refuse);
        announce_eof(&mut link);
        link.replica(SYNC);
        assert_eq!(link.effects.last(), Some(&Effect::Splice));
        assert_eq!(link.input[0], SYNC);
    }
}

/// The handshakes of tools that use `PSYNC`. They announce either an arbitrary port or the connection's own port.
const TOOLS: [&[&str]; 3] = [
    &["REPLCONF listening-port 0"],
    &["PING", "REPLCONF listening-port 10007", "REPLCONF CAPA EOF"],
    &["PING", "REPLCONF listening-port 40112", "REPLCONF capa eof", "REPLCONF capa psync2"],
];

/// Simulates the handshake of a tool with no server listening on its announced port, and returns what the master received.
fn read_by_psync(link: &mut Link, steps: &[&str]) -> String {
    for step in steps {
        link.replica(command(step));
        link.master("+OK\r\n");
    }
    link.replica(command("PSYNC ? -1"));
    link.replica_got();
    link.master_got()
}

#[test]
fn a_tool_that_reads_by_psync_gets_the_masters_bytes_unchanged() {
    for steps in TOOLS {
        let mut link = Link::open(None, Some("redis-8.0.2"), Mode::Auto, LossPolicy::Refuse);
        let got = read_by_psync(&mut link, steps);
        assert_eq!(link.effects.last(), Some(&Effect::Splice), "{steps:?}: {:?}", link.fault);
        let sent = steps.iter().copied().chain(["PSYNC ? -1"]).map(command);
        assert_eq!(got, sent.collect::<String>());
        assert!(link.notes.contains(&Note::PlainReader));
    }
}

#[test]
fn a_pinned_tool_that_reads_by_psync_gets_the_pinned_form() {
    let set = command("SET k v PXAT 1999999999999");
    let older =
        command("MULTI") + &command("SET k v") + &command("PEXPIREAT k 1999999999999") + &command("EXEC");
    for steps in TOOLS {
        let mut link = pinned(LossPolicy::Refuse);
        assert!(read_by_psync(&mut link, steps).ends_with(&command("PSYNC ? -1")), "{steps:?}");
        link.master(format!("+FULLRESYNC {ID} 100\r\n"));
        assert_eq!(link.replica_got(), format!("+FULLRESYNC {OWN_ID} 100\r\n"));
        let takes_mark = steps.len() > 1;
        if takes_mark {
            link.master([format!("$EOF:{MARK}\r\n").as_bytes(), EMPTY_12, MARK.as_bytes()].concat());
            link.replica(command("REPLCONF ACK 0"));
        } else {
            link.master([format!("${}\r\n", EMPTY_12.len()).as_bytes(), EMPTY_12].concat());
        }
        link.master(&set);
        assert!(link.sent[0].ends_with(older.as_bytes()), "{steps:?}: {}", link.sent[0].escape_ascii());
        assert_eq!(link.finish(), [], "nothing is saved for a tool");
    }
}

/// If an older replica were treated as a tool, it would receive an untranslated snapshot, and discard its data before failing to
/// load that snapshot.
#[test]
fn a_replica_that_cannot_be_reached_is_not_taken_for_a_tool() {
    for mode in [Mode::Auto, Mode::Pin("redis-6.0".parse().unwrap())] {
        let mut link = Link::open(None, Some("redis-8.0.2"), mode, LossPolicy::Refuse);
        link.handshake("?", "-1");
        assert_eq!(*link.refusal(), Refusal::UnknownRelease { side: Side::Dialer });
    }
}

#[test]
fn a_pinned_reader_is_not_left_to_another_sidecar() {
    let mut link = Link::at_replica();
    let hints = segue_core::Hints {
        near: Side::Dialer,
        mode: Mode::Pin("redis-6.0".parse().unwrap()),
        on_loss: LossPolicy::Refuse,
        second_connection: segue_core::SecondConnection::Strip,
        nonce: [7; 20],
    };
    link.session = segue_core::Protocol::open(&segue_redis::Redis, hints, segue_core::Limits::default());
    link.replica(SYNC);
    assert_eq!(link.master_got(), SYNC);
}

#[test]
fn a_pinned_reader_gets_the_values_of_its_masters_modules() {
    let payload = module_value("ReJSON-RL", 3, 9, b"1");
    // The payload has neither a key nor the checksum of a snapshot.
    let value = [&[7, 1, b'j'], &payload[1..payload.len() - 10]].concat();
    let rdb = [&EMPTY_12[..9], &value, &EMPTY_12[9..]].concat();
    let mut link = pinned(LossPolicy::Refuse);
    link.capabilities[1] = modules(&[("ReJSON", 20_803)]).with(DATABASES, Fact::Number(16));
    link.replica(SYNC);
    link.master([format!("${}\r\n", rdb.len()).as_bytes(), &rdb].concat());
    assert_eq!(link.fault, None);
    assert!(link.sent[0].windows(value.len()).any(|part| part == value), "{}", link.sent[0].escape_ascii());
}

/// If a client announces no version, a Valkey master either writes an older format or fails.
#[test]
fn a_valkey_master_is_asked_for_its_own_form() {
    let pin = Mode::Pin("redis-6.0".parse().unwrap());
    let mut link = Link::open(None, Some("valkey-9.1"), pin, LossPolicy::Refuse);
    link.replica(command("REPLCONF capa eof"));
    assert_eq!(link.master_got(), command("REPLCONF capa eof version 255.255.255"));
}

#[test]
fn a_refused_reader_is_told_the_reason() {
    let rdb = with_library(EMPTY_12, 0);
    let mut link = pinned(LossPolicy::Refuse);
    link.replica(SYNC);
    link.master([format!("${}\r\n", rdb.len()).as_bytes(), &rdb].concat());
    assert!(matches!(link.refusal(), Refusal::Loss { .. }));
    let line = link.replica_got();
    assert!(line.starts_with("-NOMASTERLINK Segue refuses this link") && line.contains("mylib"), "{line}");
}

#[test]
fn a_snapshot_is_held_up_to_the_limit() {
    // The test's limit is 4096 bytes.
    let too_large = Refusal::MissingCapability { capability: "eof" };
    let mut link = pinned(LossPolicy::Refuse);
    link.replica(SYNC);
    link.master("$4097\r\n");
    assert_eq!(*link.refusal(), too_large);
    assert!(link.replica_got().starts_with("-NOMASTERLINK"));

    let mut link = pinned(LossPolicy::Refuse);
    link.replica(SYNC);
    link.master("$4096\r\n");
    assert_eq!(link.fault, None);

    // The key `k` with 5000 bytes, in a snapshot of unknown length.
    let value = [&b"\0\x01k\x80\0\0\x13\x88"[..], &[b'x'; 5000]].concat();
    let mut link = pinned(LossPolicy::Refuse);
    link.replica(SYNC);
    link.master([format!("$EOF:{MARK}\r\n").as_bytes(), &EMPTY_12[..9], &value].concat());
    assert_eq!(*link.refusal(), too_large);
}

#[test]
fn a_reader_gets_the_same_in_any_pieces() {
    let play = |whole: bool| {
        let mut link = pinned(LossPolicy::Degrade);
        let rdb = with_library(EMPTY_12, 100);
        let stream = command("SET k v PXAT 1999999999999");
        let from_master = [format!("${}\r\n", rdb.len()).as_bytes(), &rdb, stream.as_bytes()].concat();
        for (side, bytes) in [(Side::Dialer, SYNC.into()), (Side::Listener, Bytes::from(from_master))] {
            for piece in bytes.chunks(if whole { bytes.len() } else { 1 }) {
                link.feed(side, piece);
            }
        }
        (link.sent, link.notes, link.effects, link.fault)
    };
    assert_eq!(play(true), play(false));
}

const NO_RIGHT: &str = "-NOPERM this user has no permissions to run the 'psync' command\r\n";

#[test]
fn a_replica_that_falls_back_to_sync_is_refused_before_the_first_byte() {
    let pinned = Mode::Pin("redis-6.0".parse().unwrap());
    for mode in [Mode::Auto, pinned] {
        let mut link = Link::open(Some("redis-6.0"), Some("redis-8.0.2"), mode, LossPolicy::Refuse);
        link.handshake("?", "-1");
        link.replica_got();
        link.master_got();
        link.master(NO_RIGHT);
        assert_eq!(link.replica_got(), NO_RIGHT);
        link.replica("SY");
        assert_eq!(link.fault, None);
        link.replica("NC\r\n");
        assert_eq!(*link.refusal(), Refusal::MissingPsync);
        let line = link.replica_got();
        assert!(line.starts_with("-NOMASTERLINK Segue refuses") && line.contains("`+psync`"), "{line}");
        assert_eq!(link.master_got(), "", "the master was asked for a snapshot all the same");
    }
}

#[test]
fn a_replica_without_a_port_is_recognized_by_its_failed_psync() {
    let mut link = Link::new(LossPolicy::Refuse);
    link.replica(command("REPLCONF capa eof capa psync2"));
    link.master("+OK\r\n");
    link.replica(command("PSYNC ? -1"));
    link.master(NO_RIGHT);
    link.replica(SYNC);
    assert_eq!(*link.refusal(), Refusal::MissingPsync);
}

#[test]
fn a_replica_of_the_same_release_may_fall_back_to_sync() {
    for mode in [Mode::Auto, Mode::Off] {
        let mut link = Link::open(Some("redis-8.0.2"), Some("redis-8.0.2"), mode, LossPolicy::Refuse);
        // A saved state makes the session stay for the answer to PSYNC.
        link.saved[0] = Some(Bytes::from_static(&[0]));
        link.handshake(ID, "55");
        link.master_got();
        link.master(NO_RIGHT);
        link.replica(SYNC);
        assert_eq!((link.master_got(), link.effects.last()), (SYNC.to_owned(), Some(&Effect::Splice)));
    }
}

#[test]
fn a_request_in_the_middle_of_the_stream_is_malformed() {
    let mut link = Link::streaming(LossPolicy::Refuse);
    link.replica(SYNC);
    assert_eq!(link.fault.as_ref().unwrap().kind.label(), "malformed");
    assert!(!link.effects.contains(&Effect::Splice));
}

#[test]
fn a_full_sync_between_upgraded_nodes_is_checked_but_not_rewritten() {
    /// An RDB entry for a listpack-encoded hash with one field. Redis 6.0 can't load this encoding.
    const HASH: &[u8] = b"\x10\x01h\x0d\x0d\0\0\0\x02\0\x81a\x02\x81b\x02\xff";
    let sync = |rdb: &[u8]| {
        let upgrade = Mode::Upgrade("redis-6.0".parse().unwrap());
        let mut link = Link::open(Some("redis-8.0.2"), Some("redis-8.0.2"), upgrade, LossPolicy::Refuse);
        link.handshake("?", "-1");
        link.master(format!("+FULLRESYNC {ID} 0\r\n$EOF:{MARK}\r\n"));
        link.sent = Default::default();
        [rdb, MARK.as_bytes()].concat().chunks(7).for_each(|part| link.master(part));
        link
    };
    let rdb = [&EMPTY_12[..9], HASH, &EMPTY_12[9..]].concat();
    assert_eq!(sync(&rdb).sent[0], [&rdb, MARK.as_bytes()].concat());
    let exceeding = sync(&with_library(&rdb, 0));
    assert!(!exceeding.sent[0].ends_with(MARK.as_bytes()), "6.0 has no functions");
}

#[test]
fn a_replica_with_an_inline_handshake_gets_a_translated_snapshot() {
    let mut link = Link::new(LossPolicy::Refuse);
    for line in ["PING", "AUTH \"a b\"", "REPLCONF listening-port 6380", "REPLCONF capa eof capa psync2"] {
        link.replica(format!("{line}\r\n"));
        link.master("+OK\r\n");
    }
    link.replica("PSYNC ? -1\r\n");
    link.master([format!("+FULLRESYNC {ID} 0\r\n${}\r\n", EMPTY_12.len()).as_bytes(), EMPTY_12].concat());
    assert!(link.sent[0].windows(EMPTY_9.len()).any(|sent| sent == EMPTY_9));
    assert!(!link.effects.contains(&Effect::Splice));
}
