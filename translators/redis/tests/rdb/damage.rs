//! Tests that errors for a corrupt snapshot identify the problem, the key and the position.

use segue_core::{FaultKind, LossPolicy};
use segue_redis::rdb::reads;

use crate::support::{SMALL, listpack, rewrite, signed, snapshot, string, unsigned};

fn fault(items: &[&[u8]]) -> FaultKind {
    rewrite(&snapshot(12, items), 9, LossPolicy::Degrade).result.unwrap_err()
}

fn malformed(detail: &str) -> FaultKind {
    FaultKind::Malformed { what: "RDB", detail: detail.to_owned() }
}

#[test]
fn unknown_types_and_opcodes_are_named() {
    assert_eq!(fault(&[b"\x28\x03keyrest"]), malformed("unknown value type 40 of key \"key\" at byte 9"));
    let of_redis = rewrite(&snapshot(80, &[b"\x18\x03keyrest"]), 9, LossPolicy::Degrade).result.unwrap_err();
    assert_eq!(of_redis, malformed("unknown value type 24 of key \"key\" at byte 9"));
    assert_eq!(fault(&[b"\x00\x01k\x01v", b"\xf6"]), malformed("unknown opcode 246 at byte 14"));
}

#[test]
fn unknown_headers_are_named() {
    let with = |header: &[u8]| rewrite(header, 9, LossPolicy::Degrade).result.unwrap_err();
    let malformed = |detail: &str| FaultKind::Malformed { what: "RDB header", detail: detail.to_owned() };
    let newest = |first: u16| (first..).take_while(|version| reads(*version)).last().unwrap();
    let (redis, valkey) = (newest(1), newest(80));
    for version in [0, redis + 1] {
        let expected = format!("REDIS version {version}; only versions 1 to {redis} are known");
        assert_eq!(with(format!("REDIS{version:04}").as_bytes()), malformed(&expected));
    }
    let expected = format!("VALKEY version {}; only versions 80 to {valkey} are known", valkey + 1);
    assert_eq!(with(format!("VALKEY{:03}", valkey + 1).as_bytes()), malformed(&expected));
    assert_eq!(with(b"REDIS+012"), malformed("\"REDIS+012\" is not the header of an RDB"));
    assert_eq!(with(b"REDIS00"), FaultKind::Truncated { what: "the RDB header" });
}

#[test]
fn damaged_packed_values_are_named() {
    let odd = [&b"\x10\x01h"[..], &string(&listpack(&[b"f", b"v", b"g"]))].concat();
    assert_eq!(
        fault(&[&odd]),
        malformed("listpack: an incomplete group in HASH_LISTPACK of key \"h\" at byte 9")
    );
    let score = [&b"\x11\x01z"[..], &string(&listpack(&[b"m", b"one"]))].concat();
    assert_eq!(fault(&[&score]), malformed("score is not a number in ZSET_LISTPACK of key \"z\" at byte 9"));
    let integer = b"\x14\x01s\xc0\x05";
    assert_eq!(
        fault(&[integer]),
        malformed("an integer in place of a packed value in SET_LISTPACK of key \"s\" at byte 9")
    );
    let container = b"\x12\x01l\x01\x03";
    assert_eq!(
        fault(&[container]),
        malformed("unknown list container in LIST_QUICKLIST_2 of key \"l\" at byte 9")
    );
    // A plain element that declares to unpack to 5 bytes and gives 3.
    let short = b"\x12\x01l\x01\x01\xc3\x04\x05\x02abc";
    assert_eq!(
        fault(&[short]),
        malformed("LZF: shorter than declared in LIST_QUICKLIST_2 of key \"l\" at byte 9")
    );
}

#[test]
fn damaged_templates_are_named() {
    let template: &[u8] = b"\xf2\x05\x02\x01a\x01b";
    let of = |what: &str| malformed(&format!("{what} in HASH_TEMPLATE_ARRAY_REF of key \"k\" at byte 9"));
    assert_eq!(fault(&[b"\x20\x01k\x05"]), of("an undefined template"));
    let other = fault(&[template, b"\x20\x01k\x06"]).to_string();
    assert!(other.contains("an undefined template"), "{other}");
    let long = [b"\xf2\x05\x01", &string(&[b'n'; 200])[..]].concat();
    let long = fault(&[&long, b"\x20\x01k\x05\x01v"]).to_string();
    assert!(long.contains("longer than 128 bytes on average"), "{long}");
    let kind = fault(&[b"\x1c\x01k\x01\x00\x00\x04"]).to_string();
    assert!(kind.contains("unknown kind of array element in ARRAY of key \"k\""), "{kind}");
}

#[test]
fn damaged_numbers_and_strings_are_named() {
    assert_eq!(fault(&[b"\xfe\x82"]), malformed("bad length byte in SELECTDB at byte 9"));
    assert_eq!(fault(&[b"\x00\x01k\xc4"]), malformed("bad string encoding in STRING at byte 9"));
}

#[test]
fn a_wrong_checksum_is_an_error() {
    let mut bad = SMALL.to_vec();
    let place = bad.windows(4).position(|window| window == b"text").unwrap();
    bad[place] = b'T';
    let outcome = rewrite(&bad, 9, LossPolicy::Degrade);
    let sent = u64::from_le_bytes(*SMALL.last_chunk().unwrap());
    assert!(
        matches!(outcome.result, Err(FaultKind::Checksum { sent: s, .. }) if s == sent),
        "{:?}",
        outcome.result
    );
}

#[test]
fn a_missing_checksum_is_accepted_and_computed() {
    let item: &[u8] = b"\x00\x01k\x01v";
    let mut bytes = unsigned(12, &[item]);
    bytes.extend_from_slice(&[0; 8]);
    let outcome = rewrite(&bytes, 9, LossPolicy::Refuse);
    assert_eq!((outcome.result, outcome.out), (Ok(()), signed(unsigned(9, &[item]))));
}
