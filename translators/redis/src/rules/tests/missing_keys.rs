//! Commands that need a key which the replica has not.

use super::*;

/// Rewrites a sequence of commands and checks the results. Each step pairs a master's command with the expected output and
/// losses.
#[track_caller]
fn check_stream(rules: &mut Rules, steps: &[(&str, &[&str])]) {
    for (text, expected) in steps {
        assert_eq!(next_of(rules, text), *expected, "{text}");
    }
}

const SEARCH: &str = "GEOSEARCHSTORE d s FROMMEMBER m BYBOX 4 4 km";

#[test]
fn what_needs_a_key_that_was_left_out_is_left_out_too() {
    let mut rules = rules("redis-8.0", "redis-6.0");
    check_stream(
        &mut rules,
        &[
            ("ZADD d 1 a", &["ZADD d 1 a"]),
            (SEARCH, &["DEL d", "!geo-box"]),
            ("ZADD d 1 a", &["!missing-key"]),
            ("ZUNIONSTORE e 2 a d", &["DEL e", "!missing-key"]),
            ("RENAME e f", &["DEL f", "!missing-key"]),
            ("RPUSH e a", &["RPUSH e a"]),
            ("ZREM f a", &["!missing-key"]),
            ("SET f 1", &["SET f 1"]),
            ("APPEND f 1", &["APPEND f 1"]),
            ("DEL d x", &["DEL d x"]),
            ("ZADD d 1 a", &["ZADD d 1 a"]),
        ],
    );
    assert!(rules.missing_keys().is_empty());
}

#[test]
fn a_key_is_left_out_in_its_own_database() {
    let mut rules = rules("redis-8.0", "redis-6.0");
    rules.select(Some(1));
    check_stream(&mut rules, &[(SEARCH, &["DEL d", "!geo-box"])]);
    rules.select(Some(0));
    check_stream(
        &mut rules,
        &[
            ("ZADD d 1 a", &["ZADD d 1 a"]),
            ("SWAPDB 0 1", &["SWAPDB 0 1"]),
            ("ZADD d 1 a", &["!missing-key"]),
            ("MOVE d 5", &["EVAL {DELETE_IN_DATABASE} 1 d 5", "!missing-key"]),
            ("ZADD d 1 a", &["ZADD d 1 a"]),
        ],
    );
    rules.select(Some(5));
    check_stream(&mut rules, &[("ZADD d 1 a", &["!missing-key"]), ("FLUSHDB", &["FLUSHDB"])]);
    assert!(rules.missing_keys().is_empty());
}

#[test]
fn an_old_value_never_stays_under_the_name_of_one_that_the_replica_cannot_hold() {
    let store = |modules: &[&str]| {
        let modules: Vec<_> = modules.iter().map(|name| (*name, 1)).collect();
        told(None, Some(&modules))
    };
    let mut rules = rules_with("redis-8.10", "redis-8.10", [&store(&["ReJSON", "other"]), &store(&[])]);
    check_stream(
        &mut rules,
        &[
            ("JSON.SET k $ 1", &["!module-command"]),
            ("RENAME k l", &["EVAL {RENAME} 2 k l RENAME"]),
            ("COPY k l DB 1 REPLACE", &["EVAL {COPY_LOST} 2 k l 1"]),
            ("COPY k l", &["COPY k l"]),
            ("OTHER.STORE d s", &["DEL d", "!module-command"]),
            ("RPUSH d a", &["RPUSH d a"]),
        ],
    );
    let unknown = Capabilities::default();
    // Vector sets, arrays, bitmaps, path hashes.
    for [from, to] in [
        ["redis-8.0.6", "redis-7.4"],
        ["redis-8.10", "redis-8.6"],
        ["redis-8.12", "redis-8.10"],
        ["valkey-9.2", "valkey-9.1"],
    ] {
        let mut rules = rules_with(from, to, [&unknown, &unknown]);
        check_stream(&mut rules, &[("RENAME k l", &["EVAL {RENAME} 2 k l RENAME"])]);
    }
}

/// If writes to the dropped bitmap were forwarded, the replica would create a new string that holds only the written part.
#[test]
fn a_bitmap_that_a_snapshot_has_lost_is_not_changed_as_a_string() {
    let mut rules = rules("redis-8.12", "redis-8.10");
    rules.lost_in_snapshot(&Loss {
        kind: "bitmap",
        grade: Grade::Data,
        what: "bitmap".to_owned(),
        key: Some(b"k".to_vec()),
        db: 0,
    });
    rules.select(Some(0));
    check_stream(
        &mut rules,
        &[
            ("SETBIT k 7 1", &["!missing-key"]),
            ("SETBIT l 7 1", &["SETBIT l 7 1"]),
            ("BITOP AND d k l", &["DEL d", "!missing-key"]),
            ("SET k v", &["SET k v"]),
            ("SETBIT k 7 1", &["SETBIT k 7 1"]),
        ],
    );
}
