//! Tests connections on which a server acts as a client to migrate keys.

use bytes::{Bytes, BytesMut};
use segue_core::{Effect, LossPolicy, Mode, Note, Question, Refusal, Side, Verdict};

use crate::link::{Link, command};

/// The `DUMP` payloads of the string `a` on Redis 8.0 and on 6.0.
const STRING_12: &[u8] = b"\x00\x01a\x0c\x00t\x88\xdb[u\x1c\xe3\xfd";
const STRING_9: &[u8] = b"\x00\x01a\x09\x00o\x0c\xbeW\xdb\xb0\x1e\x05";

fn bulk(name: &str, words: &[&[u8]]) -> Bytes {
    let mut bytes =
        BytesMut::from(format!("*{}\r\n${}\r\n{name}\r\n", words.len() + 1, name.len()).as_bytes());
    for word in words {
        bytes.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        bytes.extend_from_slice(word);
        bytes.extend_from_slice(b"\r\n");
    }
    bytes.freeze()
}

fn restore(key: &str, payload: &[u8]) -> Bytes {
    bulk("RESTORE-ASKING", &[key.as_bytes(), b"0", payload, b"REPLACE"])
}

/// Opens a link for a `MIGRATE` from Redis 8.0.6 to 6.0.
fn migration(on_loss: LossPolicy) -> Link {
    Link::open(Some("redis-8.0.6"), Some("redis-6.0"), Mode::Auto, on_loss)
}

/// Builds the `DUMP` payload of an empty vector set, a module type that doesn't exist before Redis 8.0.
pub fn vector_set() -> Vec<u8> {
    module_value("vectorset", 0, 12, b"")
}

/// Builds the `DUMP` payload of a module value whose content is a single string.
pub fn module_value(type_name: &str, encoding: u64, rdb_version: u8, content: &[u8]) -> Vec<u8> {
    const SET: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let at = |c: &u8| SET.iter().position(|b| b == c).unwrap() as u64;
    let id = type_name.as_bytes().iter().fold(0, |id, c| (id << 6) | at(c)) << 10 | encoding;
    let length = u32::try_from(content.len()).unwrap().to_be_bytes();
    let string = if content.is_empty() { Vec::new() } else { [&[5, 0x80][..], &length, content].concat() };
    // Without a checksum.
    [&[7, 0x81][..], &id.to_be_bytes(), &string, &[0, rdb_version, 0], &[0; 8]].concat()
}

#[test]
fn payloads_are_rewritten_for_the_target() {
    let mut link = migration(LossPolicy::Refuse);
    link.replica([command("AUTH secret"), command("SELECT 3")].concat());
    link.replica([restore("k", STRING_12), restore("l", STRING_9)].concat());
    let got = std::mem::take(&mut link.sent[1]);
    let setup = [command("AUTH secret"), command("SELECT 3")].concat();
    let expected = [setup.as_bytes(), &restore("k", STRING_9), &restore("l", STRING_9)].concat();
    assert_eq!(got, expected);
    assert_eq!(link.effects, [Effect::Ask(Question::Client)]);
    let target = Some("redis-6.0".parse().unwrap());
    let decided = Note::Decided { verdict: Verdict::Rewrite, target };
    assert_eq!(link.notes, [decided, Note::Translated("migrate")]);
    link.master("+OK\r\n+OK\r\n+OK\r\n-BUSYKEY Target key name already exists.\r\n");
    assert!(link.replica_got().ends_with("BUSYKEY Target key name already exists.\r\n"));
}

/// An upgrade's pin doesn't apply to `MIGRATE` payloads. If a value needs a newer format, the pin is lifted when the target
/// server replicates that value.
#[test]
fn an_upgrade_refuses_no_payload_that_the_target_can_load() {
    let upgrade = Mode::Upgrade("redis-7.0".parse().unwrap());
    let mut link = Link::open(Some("redis-8.0.6"), Some("redis-8.0.6"), upgrade, LossPolicy::Refuse);
    link.replica(restore("v", &vector_set()));
    assert_eq!(link.sent[1], restore("v", &vector_set()));
}

/// Opens a link between servers with the given modules loaded. `None` means that the server doesn't report its modules.
fn with_modules(releases: [&'static str; 2], modules: [Option<&[(&str, u64)]>; 2]) -> Link {
    let mut link = Link::open(Some(releases[0]), Some(releases[1]), Mode::Auto, LossPolicy::Refuse);
    link.capabilities = modules.map(|loaded| loaded.map(crate::link::modules).unwrap_or_default());
    link
}

#[test]
fn a_modules_value_passes_to_a_store_that_reads_it() {
    const JSON: &[(&str, u64)] = &[("ReJSON", 20_803)];
    const NEWER: &[(&str, u64)] = &[("ReJSON", 20_804), ("own", 1)];
    let json = restore("j", &module_value("ReJSON-RL", 3, 9, b"1"));
    let newer_json = restore("j", &module_value("ReJSON-RL", 4, 9, b"1"));
    let own = restore("o", &module_value("own-types", 1, 9, b"1"));
    let passes = |releases, modules, value: &Bytes| {
        let mut link = with_modules(releases, modules);
        link.replica(value);
        let passed = link.sent[1] == *value;
        assert_eq!(link.replica_got().contains("Segue refuses the value"), !passed);
        passed
    };
    for releases in
        [["redis-6.0"; 2], ["redis-7.4"; 2], ["redis-7.4", "redis-6.0"], ["redis-8.0.6", "redis-8.0.6"]]
    {
        assert!(passes(releases, [Some(NEWER), Some(JSON)], &json), "{releases:?}");
        assert!(passes(releases, [None, Some(JSON)], &json), "{releases:?}");
        assert!(!passes(releases, [None, Some(JSON)], &newer_json), "{releases:?}");
        assert!(!passes(releases, [Some(NEWER), Some(JSON)], &own), "{releases:?}");
        assert!(passes(releases, [Some(NEWER), Some(NEWER)], &own), "{releases:?}");
    }
    // 6.0 exits at a value that it can't load. Later releases answer with an error.
    for unknown in [[None, None], [None, Some(JSON)]] {
        assert!(!passes(["redis-6.0"; 2], unknown, &own));
        assert!(passes(["redis-7.4"; 2], unknown, &own));
    }
}

#[test]
fn a_large_value_of_a_module_passes_only_if_the_target_survives_it() {
    let large_text = restore("k", &[&[0][..], &[b'x'; 10_000]].concat());
    let large_json = restore("j", &module_value("ReJSON-RL", 3, 9, &[b'1'; 10_000]));
    let passes = |release, modules, value: &Bytes, cut: usize| {
        let mut link = with_modules([release; 2], modules);
        link.replica(&value[..cut]);
        link.replica(&value[cut..]);
        link.sent[1] == *value
    };
    let json: Option<&[(&str, u64)]> = Some(&[("ReJSON", 20_803)]);
    for cut in [1, 60, 70, 5000] {
        for modules in [[json, json], [json, Some(&[])], [None, None]] {
            assert!(passes("redis-6.0", modules, &large_text, cut), "{modules:?}");
            assert_eq!(
                passes("redis-6.0", modules, &large_json, cut),
                modules == [json, json],
                "{modules:?}"
            );
            assert!(passes("redis-7.4", modules, &large_json, cut), "{modules:?}");
        }
    }
}

#[test]
fn a_payload_that_the_target_can_not_load_is_answered_in_order() {
    for policy in [LossPolicy::Refuse, LossPolicy::Degrade] {
        let mut link = migration(policy);
        link.replica(
            [restore("k", STRING_12), restore("v", &vector_set()), restore("l", STRING_12)].concat(),
        );
        assert_eq!(link.sent[1], restore("k", STRING_9), "the next command waits");
        assert_eq!(link.replica_got(), "");
        link.master("+O");
        link.master("K\r");
        assert_eq!(link.replica_got(), "+OK\r");
        link.master("\n");
        let reply = link.replica_got();
        assert!(reply.starts_with("\n-ERR Segue refuses the value of key \"v\": "), "{reply}");
        assert!(reply.contains("vector-set") && reply.matches("\r\n").count() == 1, "{reply}");
        assert_eq!(link.sent[1], [restore("k", STRING_9), restore("l", STRING_9)].concat());
        link.master("+OK\r\n");
        assert_eq!(link.replica_got(), "+OK\r\n");
        assert!(link.fault.is_none() && link.notes.contains(&Note::Translated("migrate-refused")));
    }
}

#[test]
fn an_unreadable_or_too_large_payload_is_refused() {
    let mut link = migration(LossPolicy::Refuse);
    link.replica(restore("k", b"nonsense, all of it"));
    let reply = link.replica_got();
    assert!(
        reply.starts_with("-ERR Segue refuses the value of key \"k\": malformed DUMP payload"),
        "{reply}"
    );
    // The limit of this link is 4096 bytes.
    let large = restore("k", &[b'x'; 10_000]);
    link.replica(&large[..5000]);
    assert_eq!(link.replica_got(), "", "no answer before the command is complete");
    link.replica(&large[5000..]);
    let reply = link.replica_got();
    assert_eq!(
        reply,
        "-ERR Segue refuses the value: the value is larger than held_bytes_max = 4096 bytes\r\n"
    );
    assert!(link.sent[1].is_empty());
    link.replica(restore("k", STRING_12));
    assert_eq!(link.sent[1], restore("k", STRING_9), "the connection stays up");
}

#[test]
fn any_other_client_passes_unchanged() {
    for first in ["GET k", "HELLO 3", "CLIENT SETNAME x"] {
        let mut link = migration(LossPolicy::Refuse);
        link.replica([command("SELECT 1"), command(first)].concat());
        assert_eq!(link.effects, [Effect::Splice], "{first}");
        assert_eq!(
            (&link.sent[1][..], &link.input[0][..]),
            (command("SELECT 1").as_bytes(), command(first).as_bytes())
        );
    }
}

#[test]
fn payloads_pass_to_a_target_that_loads_all_of_them() {
    let link = |dialer, listener, mode| Link::open(Some(dialer), Some(listener), mode, LossPolicy::Refuse);
    let mut older = link("redis-6.0", "redis-8.0.6", Mode::Auto);
    let (large, odd) = (restore("k", &[b'x'; 10_000]), restore("k", b"a payload of some module"));
    let sent = [restore("k", STRING_9), large, odd, restore("k", STRING_12)].concat();
    older.replica(&sent[..3000]);
    older.replica(&sent[3000..]);
    assert!(older.sent[1] == sent && older.replica_got().is_empty());

    let unknown = link("redis-99.0", "redis-99.0", Mode::Auto);
    let off = link("redis-8.0.6", "redis-6.0", Mode::Off);
    for mut link in [unknown, off] {
        link.replica(restore("k", STRING_12));
        assert_eq!(link.effects.last(), Some(&Effect::Splice));
        assert_eq!(link.input[0], restore("k", STRING_12));
    }
}

#[test]
fn a_target_of_an_unknown_release_gets_no_payload() {
    let mut link = Link::open(Some("redis-8.0.6"), None, Mode::Auto, LossPolicy::Degrade);
    link.replica(restore("k", STRING_9));
    let reply = link.replica_got();
    assert!(reply.contains("the release of the target is unknown") && link.sent[1].is_empty(), "{reply}");
}

#[test]
fn slots_move_as_a_whole_only_to_a_store_that_understands_everything() {
    let sync = command("CLUSTER SYNCSLOTS SYNC 1 0 100");
    // In Valkey the dialer gives slots, in Redis it takes them.
    for (dialer, listener, passes) in [
        ("valkey-9.0", "valkey-9.1", true),
        ("valkey-9.1", "valkey-9.0", false),
        ("redis-8.10", "redis-8.6", true),
        ("redis-8.6", "redis-8.10", false),
        ("redis-8.6", "redis-8.6", true),
        ("valkey-9.1", "redis-8.6", false),
    ] {
        let open = || Link::open(Some(dialer), Some(listener), Mode::Auto, LossPolicy::Degrade);
        let mut link = open();
        link.replica(command("AUTH secret"));
        link.master("+OK\r\n");
        link.replica(&sync);
        assert_eq!(link.effects.contains(&Effect::Splice), passes, "{dialer} to {listener}");
        let got = link.master_got();
        if passes {
            assert_eq!(got, command("AUTH secret") + &sync);
        } else {
            assert_eq!(got, command("AUTH secret"));
            assert!(link.replica_got().starts_with("+OK\r\n-ERR Segue refuses this: slots can't move"));
            assert!(matches!(link.notes[..], [Note::Refused(Refusal::SlotMigration { .. })]));
            // The dialer can try again.
            link.replica(&sync);
            assert!(link.master_got().is_empty() && link.replica_got().starts_with("-ERR Segue"));
        }
        // A client that does something else passes, however long its command is.
        for asked in [command("CLUSTER SLOTS"), command(&format!("CLUSTER ADDSLOTS{}", " 16383".repeat(200)))]
        {
            let mut link = open();
            link.replica(&asked);
            assert!(link.effects.contains(&Effect::Splice) && link.master_got() == asked);
        }
    }
    let mut unknown = Link::open(None, Some("redis-8.6"), Mode::Auto, LossPolicy::Degrade);
    unknown.replica(&sync);
    assert_eq!(unknown.notes, [Note::Refused(Refusal::UnknownRelease { side: Side::Dialer })]);
}
