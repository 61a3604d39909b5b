//! Tests that content with no equivalent in an older format is reported, and is written either completely or not at all.

use segue_core::{FaultKind, Grade, Limits, Loss, LossPolicy, Refusal};
use segue_redis::rdb::Target;

use crate::support::{listpack, rewrite, rewrite_in, snapshot, string, target, unsigned};

const BEFORE: &[u8] = b"\x00\x06before\x01v";
const AFTER: &[u8] = b"\x00\x05after\x01v";
/// Encoded key attributes: an expiration time, an LRU idle time and an LFU frequency.
const ATTRIBUTES: &[u8] = b"\xfc\x00\x01\x02\x03\x04\x05\x06\x07\xf8\x05\xf9\x07";
const FIELD_TTL: u64 = 1_900_000_000_000;

fn data(kind: &'static str, what: &str, key: Option<&[u8]>) -> Loss {
    Loss { kind, grade: Grade::Data, what: what.to_owned(), key: key.map(<[u8]>::to_vec), db: 2 }
}

/// Rewrites a snapshot with `item` between two other items. Checks that `degrade` replaces the item with `instead`, and that
/// `refuse` writes none of it.
fn check(item: &[u8], version: u16, loss: &Loss, instead: &[u8]) {
    check_from(12, item, version, loss, instead);
}

fn check_from(from: u16, item: &[u8], version: u16, loss: &Loss, instead: &[u8]) {
    let select: &[u8] = b"\xfe\x02";
    let source = snapshot(from, &[select, BEFORE, item, AFTER]);
    let degraded = rewrite(&source, version, LossPolicy::Degrade);
    assert_eq!(degraded.losses, std::slice::from_ref(loss));
    assert_eq!(degraded.result, Ok(()));
    assert_eq!(degraded.out, snapshot(version, &[select, BEFORE, instead, AFTER]));

    for cut in [1, source.len()] {
        let refused = rewrite_in(source.chunks(cut), target(version), LossPolicy::Refuse, Limits::default());
        let to = target(version).release;
        assert_eq!(
            refused.result,
            Err(FaultKind::Refused(Refusal::Loss { to, loss: Box::new(loss.clone()) }))
        );
        let kept = unsigned(version, &[select, BEFORE]);
        assert_eq!(refused.out, kept[..kept.len() - 1], "nothing of the item, cut {cut}");
    }
}

/// Encodes a module type's name as its ID, with encoding version 1.
fn module_id(name: &[u8; 9]) -> Vec<u8> {
    let id = name.iter().fold(0u64, |id, byte| id << 6 | u64::from(byte - b'a' + 26)) << 10 | 1;
    [&[0x81], &id.to_be_bytes()[..]].concat()
}

/// Serialized module data: one value of each kind, followed by the end marker.
const MODULE_VALUES: &[u8] = b"\x01\x05\x02\x41\x00\x03abcd\x04abcdefgh\x05\x03str\x00";

#[test]
fn module_values_are_left_out_with_their_attributes() {
    for (name, kind, what) in [
        (b"vectorset", "vector-set", "vector set"),
        (b"something", "module-type", "value of module type something"),
    ] {
        let item = [ATTRIBUTES, b"\x07\x03key", &module_id(name), MODULE_VALUES].concat();
        check(&item, 12, &data(kind, what, Some(b"key")), b"");
        check(&item, 9, &data(kind, what, Some(b"key")), b"");
    }
}

/// The encodings in this test are taken from the source code of Redis 8.12 and Valkey 9.2.
#[test]
fn types_of_the_newest_releases_have_an_older_form_or_are_left_out() {
    let of_key = |kind, what| data(kind, what, Some(b"key"));
    check_from(17, b"\x21\x03key\x05\x03abc", 15, &of_key("bitmap", "bitmap"), b"");
    check_from(81, b"\x17\x03key\x01\x01p\x01\x01f\x01v", 80, &of_key("path-hash", "path hash"), b"");

    let ttl = FIELD_TTL.to_le_bytes();
    let metadata = [b"\x23\x03key", &ttl[..], b"\x02\x01\x01a\x00\x01b"].concat();
    // The members `a` with a TTL of 5, and `b` without one.
    let packed = b"\x11\x11\0\0\0\x04\0\x81a\x02\x05\x01\x81b\x02\0\x01\xff";
    let packed = [b"\x22\x03key", &ttl[..], packed].concat();
    for set in [metadata, packed] {
        let plain = b"\x02\x03key\x02\x01a\x01b";
        check_from(17, &set, 15, &of_key("set-member-ttl", "member TTLs of a set"), plain);
    }

    let protected = data("eviction-protection", "protection of the next key from eviction", None);
    check_from(17, b"\xf1\x00\x03key\x01v", 15, &protected, b"\x00\x03key\x01v");
}

#[test]
fn values_of_a_module_that_the_target_has_pass() {
    let item = [ATTRIBUTES, b"\x07\x03key", &module_id(b"vectorset"), MODULE_VALUES].concat();
    let aux = [b"\xf7", &module_id(b"vectorset")[..], b"\x02\x02", MODULE_VALUES].concat();
    let source = snapshot(12, &[&aux, BEFORE, &item, AFTER]);
    let with = Target { modules: vec!["vectorset"], ..target(12) };
    for cut in [1, source.len()] {
        let outcome = rewrite_in(source.chunks(cut), with.clone(), LossPolicy::Refuse, Limits::default());
        assert_eq!((outcome.result, &outcome.out), (Ok(()), &source));
    }
}

#[test]
fn module_data_beside_the_keys_is_a_loss() {
    let item = [b"\xf7", &module_id(b"something")[..], b"\x02\x02", MODULE_VALUES].concat();
    check(&item, 12, &data("module-aux", "data of module something", None), b"");
}

#[test]
fn function_libraries_are_a_loss_before_7_0() {
    let item = [&b"\xf5"[..], &string(b"#!lua name=mylib\nredis.register_function()")].concat();
    check(&item, 9, &data("function-library", "library mylib", None), b"");
    assert_eq!(rewrite(&snapshot(12, &[&item]), 10, LossPolicy::Refuse).out, snapshot(10, &[&item]));
}

#[test]
fn field_ttls_of_a_packed_hash_are_a_loss() {
    // Fields and values are texts. A TTL is an i64, as Redis writes it, or 0.
    let triple = |ttl: u64| {
        let mut list = listpack(&[b"f", b"v", b"g", b"w"]);
        let at = 6 + 6;
        let ttl_entry = [&[0xf4], &ttl.to_le_bytes()[..], &[9]].concat();
        list.splice(at..at, ttl_entry);
        let end = list.len() - 1;
        list.splice(end..end, [0, 1]);
        let total = (list.len() as u32).to_le_bytes();
        list[..4].copy_from_slice(&total);
        list[4] = 6;
        string(&list)
    };
    let item = |ttl: u64| [ATTRIBUTES, b"\x19\x01h", &ttl.to_le_bytes(), &triple(ttl)].concat();
    let hash = [ATTRIBUTES, b"\x04\x01h\x02\x01f\x01v\x01g\x01w"].concat();
    check(&item(FIELD_TTL), 9, &data("hash-field-ttl", "field TTLs of a hash", Some(b"h")), &hash);
    check(&item(FIELD_TTL), 11, &data("hash-field-ttl", "field TTLs of a hash", Some(b"h")), &hash);

    let none = [ATTRIBUTES, b"\x19\x01h", &0u64.to_le_bytes(), &string(&listpack_without_ttl())].concat();
    let outcome = rewrite(&snapshot(12, &[&none]), 11, LossPolicy::Refuse);
    assert_eq!((outcome.result, outcome.losses), (Ok(()), vec![]), "no field has a TTL");
    assert_eq!(outcome.out, snapshot(11, &[ATTRIBUTES, b"\x04\x01h\x01\x01f\x01v"]));
}

/// Release candidates of Redis 7.4 didn't write a hash's minimum TTL, and wrote absolute TTLs for its fields.
#[test]
fn hashes_of_release_candidates_get_the_final_form() {
    let ttl = [&[0x81], &FIELD_TTL.to_be_bytes()[..]].concat();
    let fields = [b"\x02", &ttl[..], b"\x01f\x01v\x00\x01g\x01w"].concat();
    let mut list = listpack(&[b"f", b"v"]);
    let end = list.len() - 1;
    list.splice(end..end, [&[0xf4], &FIELD_TTL.to_le_bytes()[..], &[9]].concat());
    let total = (list.len() as u32).to_le_bytes();
    list[..4].copy_from_slice(&total);
    list[4] = 3;
    let list = string(&list);
    let first = 1_u64.to_le_bytes();
    let (at, none) = (FIELD_TTL.to_le_bytes(), (-1_i64).to_le_bytes());
    for (candidate, last, of_valkey, plain) in [
        (
            [b"\x16\x01h", &fields[..]].concat(),
            [b"\x18\x01h", &first[..], &fields].concat(),
            [b"\x16\x01h\x02\x01f\x01v", &at[..], b"\x01g\x01w", &none].concat(),
            &b"\x04\x01h\x02\x01f\x01v\x01g\x01w"[..],
        ),
        (
            [b"\x17\x01h", &list[..]].concat(),
            [b"\x19\x01h", &first[..], &list].concat(),
            [b"\x16\x01h\x01\x01f\x01v", &at[..]].concat(),
            b"\x04\x01h\x01\x01f\x01v",
        ),
    ] {
        let source = snapshot(12, &[BEFORE, &candidate, AFTER]);
        for (version, expected) in [(12, &last), (80, &of_valkey)] {
            let outcome = rewrite(&source, version, LossPolicy::Refuse);
            assert_eq!((outcome.result, outcome.losses), (Ok(()), vec![]), "{version}");
            assert_eq!(outcome.out, snapshot(version, &[BEFORE, expected, AFTER]), "{version}");
        }
        check(&candidate, 9, &data("hash-field-ttl", "field TTLs of a hash", Some(b"h")), plain);
    }
}

fn listpack_without_ttl() -> Vec<u8> {
    let mut list = listpack(&[b"f", b"v"]);
    let end = list.len() - 1;
    list.splice(end..end, [0, 1]);
    list[0] += 2;
    list[4] = 3;
    list
}

#[test]
fn field_ttls_of_a_table_are_a_loss() {
    let item = |min: u64, ttl: u8| {
        [ATTRIBUTES, b"\x18\x01h", &min.to_le_bytes(), b"\x02\x00\x01f\x01v", &[ttl], b"\x01g\x01w"].concat()
    };
    let hash = [ATTRIBUTES, b"\x04\x01h\x02\x01f\x01v\x01g\x01w"].concat();
    let loss = data("hash-field-ttl", "field TTLs of a hash", Some(b"h"));
    check(&item(FIELD_TTL, 1), 11, &loss, &hash);
    check(&item(FIELD_TTL, 1), 9, &loss, &hash);
}

#[test]
fn field_ttls_of_valkey_are_converted_or_a_loss() {
    let item = [ATTRIBUTES, b"\x16\x01h\x02\x01f\x01v", &FIELD_TTL.to_le_bytes(), b"\x01g\x01w", &[0xff; 8]]
        .concat();
    let hash = [ATTRIBUTES, b"\x04\x01h\x02\x01f\x01v\x01g\x01w"].concat();
    let loss = data("hash-field-ttl", "field TTLs of a hash", Some(b"h"));
    for version in 9..=11 {
        check_from(80, &item, version, &loss, &hash);
    }
    let metadata = |ttl: &[u8]| {
        [ATTRIBUTES, b"\x18\x01h", &1_u64.to_le_bytes(), b"\x02", ttl, b"\x01f\x01v\x00\x01g\x01w"].concat()
    };
    let kept = rewrite(&snapshot(80, &[&item]), 12, LossPolicy::Refuse);
    let ttl = [&[0x81][..], &FIELD_TTL.to_be_bytes()].concat();
    assert_eq!((kept.result, kept.out), (Ok(()), snapshot(12, &[&metadata(&ttl)])));

    // Redis would abort on an expiry beyond its limit.
    let never = [&item[..ATTRIBUTES.len() + 8], &i64::MAX.to_le_bytes(), b"\x01g\x01w", &[0xff; 8]].concat();
    let outcome = rewrite(&snapshot(80, &[&never]), 12, LossPolicy::Degrade);
    assert_eq!((outcome.result, outcome.losses[0].kind), (Ok(()), "hash-field-ttl"));
    let latest = [&[0x81][..], &((1_u64 << 46) - 1).to_be_bytes()].concat();
    assert_eq!(outcome.out, snapshot(12, &[&metadata(&latest)]));
}

#[test]
fn arrays_are_a_loss() {
    // Elements of each kind, and a cursor.
    let item = [
        ATTRIBUTES,
        b"\x1c\x01a\x04\x01\x05\x00\x01",
        &[7; 8],
        b"\x01\x02",
        &[8; 8],
        b"\x07\x03\x01v\x08\x00\x08long-one",
    ]
    .concat();
    for version in [9, 12, 13, 80] {
        check_from(15, &item, version, &data("array", "array", Some(b"a")), b"");
    }
    assert_eq!(rewrite(&snapshot(15, &[&item]), 15, LossPolicy::Refuse).out, snapshot(15, &[&item]));
}

#[test]
fn module_metadata_of_a_key_is_a_loss() {
    let value: &[u8] = b"\x00\x01k\x01v";
    let item = [ATTRIBUTES, b"\xf3\x02abcd\x05\x03str\x00efgh\x01\x05\x00", value].concat();
    let loss = data("key-metadata", "module metadata of the next key", None);
    for version in [9, 13, 15, 80] {
        check_from(15, &item, version, &loss, &[ATTRIBUTES, value].concat());
    }
}

#[test]
fn a_slot_import_is_a_loss() {
    let item = [b"\xf3", &string(&[b'j'; 40])[..], b"\x02\x05\x09\x40\x64\x40\xc8"].concat();
    let loss = data("slot-import", "state of a slot import", None);
    for version in [9, 12, 15] {
        check_from(80, &item, version, &loss, b"");
    }
    assert_eq!(rewrite(&snapshot(80, &[&item]), 80, LossPolicy::Refuse).out, snapshot(80, &[&item]));
}

/// Rewrites a consumer group with two pending entries, one of which has no owner.
#[test]
fn entries_that_wait_for_any_consumer_get_a_consumer() {
    let pending = |id: u8| [&[id; 16][..], &[0; 8], b"\x01"].concat();
    let stream = |code: u8, consumers: &[u8], nacked: &[u8], trailer: &[u8]| {
        let head = [&[code, 1, b's', 0, 4, 9, 0, 1, 0, 0, 0, 4][..], b"\x01\x01g\x09\x00\x04\x02"].concat();
        [&head, &pending(1)[..], &pending(2), consumers, nacked, trailer].concat()
    };
    let consumer = [b"\x01c", &[7; 8][..], &[8; 8], b"\x01", &[1; 16]].concat();
    let own = [b"\x0csegue:nacked", &[0; 8][..], &[0xff; 8], b"\x01", &[2; 16]].concat();
    let none: &[u8] = b"\x40\x64\x40\x64\x00\x00\x00";
    let item = stream(27, &[b"\x01", &consumer[..]].concat(), &[b"\x01", &[2; 16][..]].concat(), none);
    let consumers_after = [b"\x02", &consumer[..], &own].concat();
    let loss = Loss {
        db: 0,
        ..data("stream-nacked", "entries of a stream's group that wait for any consumer", Some(b"s"))
    };
    for (version, code, trailer) in [(13, 26, none), (12, 21, b""), (11, 21, b""), (80, 21, b"")] {
        let outcome = rewrite(&snapshot(15, &[&item]), version, LossPolicy::Degrade);
        assert_eq!((outcome.result, &outcome.losses[..]), (Ok(()), &[loss.clone()][..]));
        assert_eq!(
            outcome.out,
            snapshot(version, &[&stream(code, &consumers_after, b"", trailer)]),
            "to {version}"
        );
        let refused = rewrite(&snapshot(15, &[&item]), version, LossPolicy::Refuse);
        assert!(matches!(refused.result, Err(FaultKind::Refused(_))));
    }

    let without_nacked = stream(27, &[b"\x01", &consumer[..]].concat(), b"\x00", none);
    let outcome = rewrite(&snapshot(15, &[&without_nacked]), 12, LossPolicy::Refuse);
    assert_eq!((outcome.result, outcome.losses), (Ok(()), vec![]));
    assert_eq!(outcome.out, snapshot(12, &[&stream(21, &[b"\x01", &consumer[..]].concat(), b"", b"")]));
}

#[test]
fn ids_of_producers_are_lost_if_there_are_any() {
    let kinds = |trailer: &[u8], version| -> Vec<&'static str> {
        let item = [&[0x1a, 1, b's', 0, 4, 9, 0, 1, 0, 0, 0, 4, 0], trailer].concat();
        let outcome = rewrite(&snapshot(13, &[&item]), version, LossPolicy::Refuse);
        assert_eq!(outcome.result, Ok(()), "bookkeeping is never refused");
        outcome.losses.iter().map(|loss| loss.kind).collect()
    };
    let none: &[&str] = &[];
    let unused: &[u8] = b"\x40\x64\x40\x64\x00\x00\x00";
    let used: &[u8] = b"\x40\x64\x40\x64\x01\x01p\x01\x01i\x05\x00\x01\x00";
    let set: &[u8] = b"\x40\x4d\x40\x64\x00\x00\x00";
    assert_eq!((kinds(unused, 12), kinds(used, 13)), (none.to_vec(), none.to_vec()));
    for trailer in [used, set] {
        assert_eq!(kinds(trailer, 12), ["stream-idempotence"]);
        assert_eq!(kinds(trailer, 80), ["stream-idempotence"]);
    }
}

#[test]
fn slot_sizes_are_left_out_without_a_loss() {
    let slot: &[u8] = b"\xf4\x05\x01\x00";
    let source = snapshot(12, &[BEFORE, slot, AFTER]);
    let outcome = rewrite(&source, 11, LossPolicy::Refuse);
    assert_eq!((outcome.result, outcome.losses), (Ok(()), vec![]));
    assert_eq!(outcome.out, snapshot(11, &[BEFORE, AFTER]));
    assert_eq!(rewrite(&source, 12, LossPolicy::Refuse).out, source);
}

/// Builds a stream with no nodes. Its fields are the length, last ID, first ID, max-deleted-id, entries-added and consumer groups.
fn stream(max_deleted: u8, added: u8, groups: &[u8]) -> Vec<u8> {
    [&[0x15, 1, b's', 0, 4, 9, 0, 1, 0, max_deleted, 0, added], groups].concat()
}

#[test]
fn stream_counters_are_lost_only_if_they_matter() {
    let kinds = |item: &[u8], version| -> Vec<&'static str> {
        let outcome = rewrite(&snapshot(12, &[item]), version, LossPolicy::Refuse);
        assert_eq!(outcome.result, Ok(()), "bookkeeping is never refused");
        outcome.losses.iter().map(|loss| loss.kind).collect()
    };
    let none: &[&str] = &[];
    assert_eq!(kinds(&stream(0, 4, &[0]), 9), none);
    assert_eq!(kinds(&stream(3, 4, &[0]), 9), ["stream-counters"]);
    assert_eq!(kinds(&stream(0, 5, &[0]), 9), ["stream-counters"]);
    assert_eq!(kinds(&stream(3, 5, &[0]), 10), none);
    // A group with a consumer and no pending entries.
    let group = [b"\x01\x01g\x09\x00\x04\x00\x01\x01c", &[7; 8][..], &[8; 8], b"\x00"].concat();
    assert_eq!(kinds(&stream(0, 4, &group), 10), ["stream-consumer-active-time"]);
    assert_eq!(kinds(&stream(3, 4, &group), 9), ["stream-counters", "stream-consumer-active-time"]);
    assert_eq!(kinds(&stream(3, 4, &group), 11), none);

    let to_9 = rewrite(&snapshot(12, &[&stream(3, 4, &group)]), 9, LossPolicy::Refuse).out;
    let older = [b"\x0f\x01s\x00\x04\x09\x00\x01\x01g\x09\x00\x00\x01\x01c", &[7; 8][..], b"\x00"].concat();
    assert_eq!(to_9, snapshot(9, &[&older]), "the seen-time stays");
}

/// A replica that receives nothing for too long would time out and restart its sync.
#[test]
fn a_field_without_meaning_goes_out_for_every_16_kib_that_are_left_out() {
    const FIELD: &[u8] = b"\xfa\x05segue\0";
    let library = |bytes: usize| [&b"\xf5"[..], &string(&vec![b' '; bytes - 3])].concat();
    let vectors =
        [ATTRIBUTES, b"\x07\x03key", &module_id(b"vectorset"), b"\x05", &string(&[0; 16_000]), b"\0"];
    let vectors = vectors.concat();
    let cases: [(&[&[u8]], usize); 5] = [
        (&[&library(16_383)], 0),
        (&[&library(16_384)], 1),
        (&[&library(8_192), BEFORE, &library(8_191)], 0),
        (&[&library(8_192), BEFORE, &library(8_192)], 1),
        (&[&vectors, &vectors, &vectors], 2),
    ];
    for (items, fields) in cases {
        let source = snapshot(12, &[items, &[AFTER]].concat());
        let kept: Vec<_> = items.iter().copied().filter(|item| *item == BEFORE).collect();
        let expected = snapshot(9, &[&kept[..], &vec![FIELD; fields], &[AFTER]].concat());
        for cut in [1, 1000, source.len()] {
            let pieces = source.chunks(cut);
            let outcome = rewrite_in(pieces, target(9), LossPolicy::Degrade, Limits::default());
            assert_eq!(outcome.result, Ok(()));
            assert!(outcome.out == expected, "{fields} fields, cut {cut}");
        }
    }
}

#[test]
fn a_json_number_that_redis_would_round_is_a_loss() {
    const DOCUMENT: &[u8] = b"\x07\x01j\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03\x05";
    // A literal `1`, and a reference that repeats it 24 times.
    const COMPRESSED: &[u8] = b"\xc3\x05\x19\x001\xe0\x0f\x00";
    let mut target = target(11);
    segue_redis::TargetStore { modules: segue_redis::SharedModules::All, ..Default::default() }
        .add_to(&mut target);
    let rounded = data("json-number", "digits of a JSON number that doesn't fit 64 bits", Some(b"j"));
    for (text, expected) in [
        (string(b"[18446744073709551615]"), vec![]),
        (string(b"[18446744073709551617]"), vec![rounded.clone()]),
        (COMPRESSED.to_vec(), vec![rounded]),
    ] {
        let source = snapshot(11, &[b"\xfe\x02", DOCUMENT, &text, b"\0", AFTER]);
        for piece_bytes in [1, source.len()] {
            let degraded = rewrite_in(
                source.chunks(piece_bytes),
                target.clone(),
                LossPolicy::Degrade,
                Limits::default(),
            );
            assert_eq!((&degraded.losses, &degraded.out), (&expected, &source));
        }
    }
}
