//! Tests dual-channel syncs, which use two connections with a separate session for each.

use bytes::Bytes;
use segue_core::{Effect, FaultKind, LossPolicy, Mode, Note, Question, Refusal, StreamKey};

use crate::link::{EMPTY_12, ID, Link, MARK, OWN_ID, command, master_key, own_key};

const CAPABILITIES: &str = "REPLCONF capa eof capa psync2 capa";

fn pin() -> Mode {
    Mode::Pin("redis-6.0".parse().unwrap())
}

/// Opens a Redis replica's main connection, up to the point where the master moves the snapshot to the second connection.
fn redis_first(mode: Mode) -> Link {
    begun(Link::with_two_connections("redis-8.0.2", "redis-8.10", mode))
}

fn begun(mut link: Link) -> Link {
    let steps = ["REPLCONF listening-port 6402".to_owned(), format!("{CAPABILITIES} rdb-channel-repl")];
    for step in &steps {
        link.replica(command(step));
        link.master("+OK\r\n");
    }
    link.replica(command("PSYNC ? -1"));
    assert!(link.master_got().contains("rdb-channel-repl"));
    link.master("+RDBCHANNELSYNC 8\r\n");
    assert_eq!(link.replica_got(), "+OK\r\n+OK\r\n+RDBCHANNELSYNC 8\r\n");
    link
}

/// Opens a Redis replica's main connection, up to the point where commands are streaming from offset 100.
fn redis_streaming(mode: Mode) -> Link {
    let mut link = redis_first(mode);
    link.paired_bytes = Some(format!("{ID} 100 0").into());
    link.master(command("SELECT 0"));
    assert_eq!(link.replica_got(), command("SELECT 0"));
    link
}

/// Opens a Redis replica's snapshot connection. `offered` is the pairing data from its main connection.
fn redis_second(mode: Mode, offered: &'static str) -> Link {
    joined(Link::with_two_connections("redis-8.0.2", "redis-8.10", mode), offered)
}

fn joined(mut link: Link, offered: &'static str) -> Link {
    link.joined = Some(offered.into());
    let replconf = "REPLCONF capa eof rdb-only 1 rdb-channel 1 main-ch-client-id 8 listening-port 6402";
    link.replica(command(replconf));
    link.master("+OK\r\n");
    link.replica(command("PSYNC ? -1"));
    assert_eq!(link.master_got(), command(replconf) + &command("PSYNC ? -1"));
    link
}

fn valkey_first(mode: Mode) -> Link {
    let mut link = Link::with_two_connections("valkey-8.0", "valkey-9.1", mode);
    let steps = ["REPLCONF listening-port 6402".to_owned(), format!("{CAPABILITIES} dual-channel")];
    for step in &steps {
        link.replica(command(step));
        link.master("+OK\r\n");
    }
    link.replica(command("PSYNC ? -1"));
    link.master("+DUALCHANNELSYNC\r\n");
    link
}

fn valkey_second(mode: Mode, offered: &'static str) -> Link {
    let mut link = Link::with_two_connections("valkey-8.0", "valkey-9.1", mode);
    link.joined = Some(offered.into());
    link.replica(command("REPLCONF capa eof rdb-only 1 rdb-channel 1 listening-port 6402"));
    link.master("+OK\r\n");
    for piece in ["SY", "NC\r", "\n"] {
        link.replica(piece);
    }
    let asked = link.master_got();
    assert!(asked.contains("255.255.255") && asked.ends_with("SYNC\r\n"), "{asked}");
    link
}

fn saves_of(effects: &[Effect]) -> Vec<&StreamKey> {
    let saved = effects.iter().filter_map(|effect| match effect {
        Effect::Save(key, _) => Some(key),
        _ => None,
    });
    saved.collect()
}

fn of_master_stream(effects: &[Effect]) -> Vec<&Effect> {
    let concerns = |effect: &&Effect| matches!(effect, Effect::Save(key, _) | Effect::Forget(key) if *key == master_key(ID));
    effects.iter().filter(concerns).collect()
}

fn offer(key: &str, words: &'static str) -> Effect {
    Effect::OfferPairing(key.into(), Bytes::from_static(words.as_bytes()))
}

#[test]
fn a_redis_stream_begins_at_the_offset_of_its_snapshot() {
    let mut link = redis_first(Mode::Auto);
    assert!(link.effects.contains(&offer("client 8", "")));
    assert!(
        !link.effects.contains(&Effect::Ask(Question::AwaitPaired)),
        "nothing of the stream has come yet"
    );
    link.paired_bytes = Some(format!("{ID} 100 0").into());
    // Padding of another sidecar, which the master got from its own master.
    link.master("\n");
    link.master(command("SELECT 0"));
    assert_eq!(link.replica_got(), format!("\n{}", command("SELECT 0")), "at once, without a pause");
    link.replica(command("REPLCONF ACK 100"));
    assert!(!link.notes.contains(&Note::Synced), "the replica does not have the commands yet");
    link.replica(command("REPLCONF ACK 124"));
    assert!(link.notes.contains(&Note::Synced));
    let acknowledged = command("REPLCONF ACK 100") + &command("REPLCONF ACK 124");
    assert_eq!(link.master_got(), acknowledged);
    assert_eq!(
        of_master_stream(&link.effects),
        [&Effect::Forget(master_key(ID))],
        "after the replica has loaded the snapshot"
    );
}

#[test]
fn a_replica_can_acknowledge_before_the_stream_begins() {
    let mut link = redis_first(Mode::Auto);
    link.paired_bytes = Some(format!("{ID} 100 0").into());
    link.replica(command("REPLCONF ACK 100"));
    assert_eq!(link.master_got(), command("REPLCONF ACK 100"));
    assert!(link.notes.contains(&Note::Synced));
}

#[test]
fn a_redis_snapshot_is_rewritten_on_its_connection() {
    let mut link = redis_second(Mode::Auto, "");
    let joins = link.effects.iter().find_map(|effect| match effect {
        Effect::Ask(Question::Ends { joins, .. }) => joins.clone(),
        _ => None,
    });
    assert_eq!(joins.as_deref(), Some("client 8"));
    link.master(format!("\n+FULLRESYNC {ID} 100\r\n$EOF:{MARK}\r\n"));
    link.master([EMPTY_12, MARK.as_bytes()].concat());
    let got = String::from_utf8_lossy(&link.sent[0]).into_owned();
    assert!(got.starts_with(&format!("+OK\r\n\n+FULLRESYNC {ID} 100\r\n$EOF:{MARK}\r\nREDIS0012")), "{got}");
    assert!(got.ends_with(MARK), "{got}");
    assert!(link.effects.contains(&Effect::SendToPaired(format!("{ID} 100 0").into())));
    assert!(link.notes.contains(&Note::Translated("snapshot")));
    assert_eq!(link.effects.last(), Some(&Effect::Splice), "nothing else has to be rewritten");
}

#[test]
fn a_replication_id_of_its_own_is_offered_saved_and_then_announced() {
    let mut first = redis_first(pin());
    assert!(first.effects.contains(&offer("client 8", OWN_ID)));
    first.paired_bytes = Some(format!("{ID} 100 0").into());
    first.master(command("SELECT 0"));
    assert!(first.notes.contains(&Note::OwnOffsets));
    assert!(first.saved_own_stream().is_some());

    let mut second = redis_second(pin(), OWN_ID);
    second.master(format!("+FULLRESYNC {ID} 100\r\n"));
    assert_eq!(second.replica_got(), format!("+OK\r\n+FULLRESYNC {OWN_ID} 100\r\n"));
    let paired_bytes =
        second.effects.iter().position(|effect| matches!(effect, Effect::SendToPaired(_))).unwrap();
    assert_eq!(saves_of(&second.effects[..paired_bytes]), [&own_key()]);
}

#[test]
fn a_valkey_replica_continues_at_the_offset_of_its_snapshot() {
    let mut second = valkey_second(Mode::Auto, "");
    second.master(format!("$ENDOFF:100 {ID} 3 9\r\n$EOF:{MARK}\r\n"));
    assert_eq!(second.replica_got(), format!("+OK\r\n$ENDOFF:100 {ID} 3 9\r\n$EOF:{MARK}\r\n"));

    let mut first = valkey_first(Mode::Auto);
    assert!(first.effects.contains(&offer("port 6402", "")));
    first.master_got();
    let asks = command("REPLCONF set-rdb-client-id 9");
    first.replica(&asks);
    first.master("+OK\r\n");
    first.replica(command(&format!("PSYNC {ID} 101")));
    assert_eq!(first.master_got(), asks + &command(&format!("PSYNC {ID} 101")));
    first.master(format!("+CONTINUE {ID}\r\n{}", command("PING")));
    first.replica(command("REPLCONF ACK 114"));
    assert_eq!(first.master_got(), command("REPLCONF ACK 114"));
    assert!(first.notes.contains(&Note::Synced));
}

#[test]
fn a_valkey_replica_continues_by_a_replication_id_of_its_own() {
    let mut second = valkey_second(pin(), OWN_ID);
    second.master(format!("$ENDOFF:100 {ID} 3 9\r\n"));
    assert_eq!(second.replica_got(), format!("+OK\r\n$ENDOFF:100 {OWN_ID} 3 9\r\n"));

    let mut first = valkey_first(pin());
    assert!(first.effects.contains(&offer("port 6402", OWN_ID)));
    first.saved[0] = second.saved_own_stream();
    first.master_got();
    first.replica(command(&format!("PSYNC {OWN_ID} 101")));
    assert_eq!(first.master_got(), command(&format!("PSYNC {ID} 101")));
    first.sent = Default::default();
    first.master(format!("+CONTINUE {ID}\r\n"));
    assert_eq!(first.replica_got(), format!("+CONTINUE {OWN_ID}\r\n"));
    first.replica(command("REPLCONF ACK 100"));
    assert!(first.saved_own_stream().is_some(), "its own state was forgotten: {:?}", first.effects);
}

#[test]
fn a_connection_without_the_other_one_is_refused() {
    let mut second = Link::with_two_connections("redis-8.0.2", "redis-8.10", Mode::Auto);
    second.replica(command("REPLCONF capa eof rdb-only 1 rdb-channel 1 main-ch-client-id 8"));
    second.master("+OK\r\n");
    second.replica(command("PSYNC ? -1"));
    assert_eq!(*second.refusal(), Refusal::MissingConnection);
    assert!(!second.master_got().contains("PSYNC"), "the master was asked for a snapshot all the same");

    let mut first = redis_first(Mode::Auto);
    first.master(command("PING"));
    assert_eq!(*first.refusal(), Refusal::MissingConnection);
    assert_eq!(first.replica_got(), "", "a replica takes whatever comes here for its stream");
}

#[test]
fn a_recent_refusal_is_repeated_before_a_second_connection_opens() {
    let mut link = Link::with_two_connections("redis-8.0.2", "redis-8.10", Mode::Auto);
    link.refuse_early = Some(Refusal::ShiftedOffsets);
    link.replica(command(&format!("{CAPABILITIES} rdb-channel-repl")));
    link.master("+OK\r\n");
    link.replica(command("PSYNC ? -1"));
    assert_eq!(*link.refusal(), Refusal::ShiftedOffsets);
}

/// Returns commands that grow when translated for a Redis 8.0 replica, which doesn't support `MSETEX`.
fn longer() -> String {
    command("MSETEX 2 k v w v PXAT 9999999999999") + &command("SET later 1")
}

#[test]
fn offsets_begin_to_differ_only_after_the_replica_has_its_snapshot() {
    let mut link = redis_streaming(Mode::Auto);
    link.master(longer());
    link.replica(command("REPLCONF ACK 100"));
    assert_eq!((link.replica_got(), link.effects.contains(&Effect::Close)), (String::new(), false));
    link.replica(command("REPLCONF ACK 123"));
    assert_eq!(link.effects.last(), Some(&Effect::Close));
    assert_eq!(saves_of(&link.effects), [&master_key(ID)]);
    assert_eq!(link.replica_got(), "", "the command is sent under the new replication ID");
}

/// A replica only acknowledges trailing blank lines together with the next command.
#[test]
fn offsets_can_differ_after_the_second_acknowledgement_at_the_latest() {
    let mut link = redis_streaming(Mode::Auto);
    link.master("\n\n".to_owned() + &longer());
    link.replica(command("REPLCONF ACK 123"));
    assert!(!link.effects.contains(&Effect::Close));
    link.replica(command("REPLCONF ACK 123"));
    assert_eq!(link.effects.last(), Some(&Effect::Close));
}

#[test]
fn a_master_can_still_send_its_snapshot_over_the_first_connection() {
    let mut link = Link::with_two_connections("redis-8.0.2", "redis-8.10", Mode::Auto);
    link.replica(command(&format!("{CAPABILITIES} rdb-channel-repl")));
    link.master("+OK\r\n");
    link.replica(command("PSYNC ? -1"));
    link.master(format!("+FULLRESYNC {ID} 100\r\n$EOF:{MARK}\r\n"));
    link.master([EMPTY_12, MARK.as_bytes(), command("PING").as_bytes()].concat());
    let got = String::from_utf8_lossy(&link.sent[0]).into_owned();
    assert!(got.ends_with(MARK), "the stream waits for the acknowledgement: {got}");
}

/// A snapshot that contains an array, a type that the older replica doesn't support but Redis 8.10 does.
const WITH_ARRAY: &[u8] = b"REDIS0015\xfe\0\x1c\x01k\x01\0\0\x03\x01v\xff\0\0\0\0\0\0\0\0";

#[test]
fn a_refused_loss_ends_the_snapshot_early() {
    let mut link = redis_second(Mode::Auto, "");
    link.master(format!("+FULLRESYNC {ID} 100\r\n$EOF:{MARK}\r\n"));
    link.master(WITH_ARRAY);
    link.master(MARK);
    assert!(matches!(link.fault.as_ref().map(|f| &f.kind), Some(FaultKind::Refused(Refusal::Loss { .. }))));
    assert!(!String::from_utf8_lossy(&link.sent[0]).ends_with(MARK));
}

fn degrading() -> Link {
    Link::with_two_connections_and("redis-8.0.2", "redis-8.10", Mode::Auto, LossPolicy::Degrade)
}

/// Returns the effect that saves the state of a replica that uses its master's replication ID but is missing some data.
fn incomplete() -> Effect {
    Effect::Save(master_key(ID), Bytes::from_static(&[0x83]))
}

#[test]
fn a_snapshot_reports_possible_losses_first_and_real_ones_at_its_end() {
    for (snapshot, lost) in [(WITH_ARRAY, 1), (EMPTY_12, 0)] {
        let mut link = joined(degrading(), "");
        link.master(format!("+FULLRESYNC {ID} 100\r\n$EOF:{MARK}\r\n"));
        assert_eq!(link.effects[1..], [incomplete(), Effect::SendToPaired(format!("{ID} 100 1").into())]);
        link.master([snapshot, MARK.as_bytes()].concat());
        assert!(link.sent[0].ends_with(MARK.as_bytes()), "{:?}", link.fault);
        assert_eq!(
            link.effects[3..],
            [Effect::SendToPaired(format!("{ID} 100 {lost}").into()), Effect::Splice]
        );
    }
}

#[test]
fn a_replica_counts_as_incomplete_until_its_snapshot_has_ended() {
    let lost = command("ARSET k 0 v");
    for (lost_at_end, of_stream, has_all) in [("1", "", false), ("0", "", true), ("0", &*lost, false)] {
        let mut link = begun(degrading());
        link.paired_bytes = Some(format!("{ID} 100 1").into());
        link.master(command("SELECT 0") + of_stream);
        assert_eq!(
            of_master_stream(&link.effects),
            Vec::<&Effect>::new(),
            "the mark from the snapshot stays"
        );
        link.paired_bytes = Some(format!("{ID} 100 {lost_at_end}").into());
        link.replica(command("REPLCONF ACK 100"));
        link.replica(command("REPLCONF ACK 123"));
        assert!(link.notes.contains(&Note::Synced));
        let mark = if has_all { Effect::Forget(master_key(ID)) } else { incomplete() };
        assert_eq!(of_master_stream(&link.effects), [&mark], "{lost_at_end} {of_stream}");
    }
}

/// A saved flag for missing data doesn't apply to a new snapshot. If it did, the replica would request full syncs forever.
#[test]
fn a_valkey_replica_with_missing_content_continues_from_its_new_snapshot() {
    let mut link = valkey_first(Mode::Auto);
    link.master_got();
    link.saved[0] = Some(Bytes::from_static(&[0x83]));
    link.paired_bytes = Some(format!("{ID} 100 0").into());
    link.replica(command(&format!("PSYNC {ID} 101")));
    assert_eq!(link.master_got(), command(&format!("PSYNC {ID} 101")));
    link.master(format!("+CONTINUE {ID}\r\n"));
    assert_eq!(
        of_master_stream(&link.effects),
        Vec::<&Effect>::new(),
        "the replica has not loaded the snapshot yet"
    );
    link.replica(command("REPLCONF ACK 100"));
    assert_eq!(of_master_stream(&link.effects), [&Effect::Forget(master_key(ID))]);
}
