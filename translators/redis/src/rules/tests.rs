mod missing_keys;

use bytes::BytesMut;
use segue_core::{Capabilities, Fact, Limits, LossPolicy, Release};

use super::*;
use crate::{
    capabilities::{CLUSTER, told},
    releases::RELEASES,
    resp,
};

/// Returns the rules for two servers without modules.
fn rules(from: &str, to: &str) -> Rules {
    let none = told(None, Some(&[]));
    rules_with(from, to, [&none, &none])
}

fn rules_with(from: &str, to: &str, [master, replica]: [&Capabilities; 2]) -> Rules {
    let release = |name: &str| name.parse::<Release>().unwrap();
    let pair = Pair::new(&release(from), &release(to)).unwrap();
    Rules::new(pair.with_capabilities(master, replica, false), LossPolicy::Degrade)
}

fn command_of(text: &str) -> Command {
    text.split(' ').map(|word| Bytes::copy_from_slice(word.as_bytes())).collect()
}

/// Rewrites a command from a Redis 8.10 master for release `to`. Script bodies in the result are replaced with their names.
fn rewritten_for(to: &str, text: &str) -> Vec<String> {
    rewritten_by("redis-8.10", to, text)
}

fn rewritten_by(from: &str, to: &str, text: &str) -> Vec<String> {
    next_of(&mut rules(from, to), text)
}

/// Rewrites the next command in a replication stream. Returns the resulting commands, followed by `!kind` for each loss.
fn next_of(rules: &mut Rules, text: &str) -> Vec<String> {
    let rewritten = rules.rewrite_in(command_of(text), &Limits::default(), false);
    let losses = rewritten.losses.iter().map(|lost| format!("!{}", lost.kind));
    let commands = rewritten.commands.iter().map(|command| {
        let words = command.iter().map(|word| match script_name(word) {
            Some(name) => name.to_owned(),
            None => String::from_utf8_lossy(word).into_owned(),
        });
        words.collect::<Vec<_>>().join(" ")
    });
    commands.chain(losses).collect()
}

fn script_name(word: &[u8]) -> Option<&'static str> {
    scripts::ALL.iter().find_map(|(script, name)| (script.as_bytes() == word).then_some(*name))
}

#[track_caller]
fn check(to: &str, text: &str, expected: &[&str]) {
    assert_eq!(rewritten_for(to, text), expected, "{text} for {to}");
}

#[test]
fn strings() {
    check("redis-6.0", "SET k v PXAT 99", &["SET k v", "PEXPIREAT k 99"]);
    check("redis-6.0", "SET k PXAT PXAT 99", &["SET k PXAT", "PEXPIREAT k 99"]);
    check("redis-6.0", "set k v NX pxat 99", &["set k v NX", "PEXPIREAT k 99"]);
    check("redis-6.2", "SET k v PXAT 99", &["SET k v PXAT 99"]);
    check("redis-6.0", "SET k v KEEPTTL", &["SET k v KEEPTTL"]);
    check("redis-5.0", "SET k v KEEPTTL", &["EVAL {SET_KEEPTTL} 1 k v"]);
}

/// A master keeps the `GET` option when it replicates a `SET` that has an expiry.
#[test]
fn get_changes_no_data() {
    check("redis-7.0", "SET k v NX GET PXAT 99", &["SET k v NX GET PXAT 99"]);
    check("redis-6.2", "SET k v NX GET PXAT 99", &["SET k v NX PXAT 99"]);
    check("redis-6.0", "SET k v GET PXAT 99", &["SET k v", "PEXPIREAT k 99"]);
    check("redis-5.0", "SET k GET get PXAT 99", &["SET k GET", "PEXPIREAT k 99"]);
}

#[test]
fn options_stand_where_the_replica_expects_them() {
    let after = "HSETEX k FIELDS 2 f v PXAT w PXAT 99";
    check("redis-8.6", after, &[after]);
    check("redis-8.0", after, &["HSETEX k PXAT 99 FIELDS 2 f v PXAT w"]);
    check("valkey-9.1", "HSETEX k FNX FIELDS 1 f v KEEPTTL", &["HSETEX k FNX KEEPTTL FIELDS 1 f v"]);
    check("redis-7.4", after, &["HSET k f v PXAT w", "HPEXPIREAT k 99 FIELDS 2 f PXAT"]);
    check("redis-7.2", after, &["HSET k f v PXAT w", "!hash-field-ttl"]);
    check("redis-8.0", "HPEXPIREAT k 99 FIELDS 1 f GT", &["HPEXPIREAT k 99 GT FIELDS 1 f"]);
}

#[test]
fn only_the_last_of_the_options_that_override_each_other_is_translated() {
    check("redis-6.0", "COPY a k DB 1 DB 0", &["EVAL {COPY} 2 a k 0"]);
    check("redis-7.0", "MSETEX 1 k v PXAT 98 PXAT 99", &["SET k v PXAT 99"]);
    check("redis-7.0", "MSETEX 1 k v EXAT 98 PXAT 99", &["SET k v PXAT 99"]);
    check("redis-6.0", "SET k v PXAT 98 XX pxat 99", &["SET k v XX", "PEXPIREAT k 99"]);
    check("valkey-9.0", "SET k v IFEQ 5 XX", &["SET k v XX"]);
    check("valkey-9.0", "SET k v IFEQ 4 IFEQ 5", &["SET k v IFEQ 5"]);
    check(
        "redis-8.0",
        "ZUNIONSTORE d 1 s AGGREGATE COUNT AGGREGATE MIN",
        &["ZUNIONSTORE d 1 s AGGREGATE MIN"],
    );
    check("redis-8.0", "HPEXPIREAT k 99 GT FIELDS 1 GT GT", &["HPEXPIREAT k 99 GT FIELDS 1 GT"]);
    check("redis-6.2", "XGROUP CREATE k g 0 MKSTREAM MKSTREAM", &["XGROUP CREATE k g 0 MKSTREAM"]);
    check(
        "redis-6.0",
        &format!("SET k v{} KEEPTTL", " GET".repeat(2 * REWRITE_DEPTH_MAX)),
        &["SET k v KEEPTTL"],
    );
}

#[test]
fn options_that_each_have_an_effect_may_be_repeated() {
    for text in [
        "LMOVE a b LEFT LEFT",
        "SORT k BY a BY b GET # GET # STORE d",
        "BITFIELD k INCRBY u4 0 1 INCRBY u4 0 1",
    ] {
        check("redis-7.0", text, &[text]);
    }
}

#[test]
fn a_contradiction_and_a_repetition_of_unknown_meaning_are_losses() {
    for text in [
        "SET k v NX IFEQ 5 XX",
        "MSETEX 1 k v KEEPTTL PXAT 99",
        "ZADD k GT LT 1 m",
        "XDELEX k DELREF IDS 1 1-1 KEEPREF",
        "ZMOVE a b MIN COUNT 1 COUNT 2",
    ] {
        let rewritten = rules("redis-8.12", "redis-6.0").rewrite_alone(command_of(text), &Limits::default());
        assert!(rewritten.commands.is_empty(), "{text}");
        let [Lost { kind: "unknown-form", what, .. }] = &*rewritten.losses else {
            panic!("{text}: {rewritten:?}")
        };
        assert!(what.ends_with("repeats or contradicts an earlier one"), "{what}");
    }
}

#[test]
fn a_repetition_is_collected_even_if_no_rule_applies() {
    let passage = |text| {
        let mut input = BytesMut::new();
        resp::write(&mut input, &command_of(text));
        rules("redis-8.10", "redis-7.0").passage(b"ZADD", 6, &input, &Limits::default())
    };
    assert!(matches!(passage("ZADD k XX GT 1 m"), Some(Passage::Checked { .. })));
    assert!(matches!(passage("ZADD k GT GT 1 m"), Some(Passage::Collect)));
}

#[test]
fn only_valkey_gets_two_conditions_on_a_field_ttl() {
    let sent =
        |to, conditions| rewritten_by("valkey-9.1", to, &format!("HPEXPIREAT k 99 {conditions} FIELDS 1 f"));
    assert_eq!(sent("valkey-9.0", "XX LT"), ["HPEXPIREAT k 99 XX LT FIELDS 1 f"]);
    assert_eq!(sent("redis-8.0", "GT XX"), ["HPEXPIREAT k 99 GT FIELDS 1 f"]);
    assert_eq!(sent("redis-8.0", "XX LT"), ["!unknown-form"]);
    assert_eq!(sent("redis-7.2", "XX LT"), ["!hash-field-ttl"]);
}

#[test]
fn a_range_of_ranks_ignores_its_limit() {
    check("redis-6.0", "ZRANGESTORE d s 0 2 LIMIT 1 -1", &["EVAL {ZRANGESTORE} 2 d s ZRANGE 0 2"]);
}

#[test]
fn the_last_database_of_a_copy_decides_whether_the_replica_has_it() {
    let [master, replica] = [16, 4].map(|databases| told(Some(databases), Some(&[])));
    let mut rules = rules_with("redis-8.0", "redis-7.0", [&master, &replica]);
    assert_eq!(next_of(&mut rules, "COPY a b DB 9 DB 1"), ["COPY a b DB 1"]);
    assert_eq!(next_of(&mut rules, "COPY a b DB 1 DB 9"), ["!database"]);
}

#[test]
fn a_move_replaces_the_key_in_the_other_database() {
    let moved = |to| rewritten_by("valkey-9.2", to, "MOVE k 1 replace");
    assert_eq!(moved("valkey-9.1"), ["EVAL {DELETE_IN_DATABASE} 1 k 1", "MOVE k 1"]);
    assert_eq!(moved("valkey-9.2"), ["MOVE k 1 replace"]);
}

#[test]
fn a_move_from_a_missing_database_deletes_the_key_that_it_replaces() {
    let [master, replica] = [16, 4].map(|databases| told(Some(databases), Some(&[])));
    let mut rules = rules_with("valkey-9.2", "valkey-9.1", [&master, &replica]);
    let mut moved = |text| rules.rewrite_in(command_of(text), &Limits::default(), true).commands;
    assert_eq!(moved("MOVE k 1 REPLACE"), [eval(scripts::DELETE_IN_DATABASE, &["k".into()], ["1".into()])]);
    assert!(moved("MOVE k 1").is_empty() && moved("MOVE k 9 REPLACE").is_empty());
}

#[test]
fn the_references_of_a_deletion_can_follow_its_ids() {
    check("redis-8.0", "XDELEX k IDS 1 1-1 delref", &["EVAL {XDELEX} 1 k DELREF 1-1"]);
    check("redis-8.0", "XACKDEL k g IDS 1 1-1 ACKED", &["EVAL {XACKDEL} 1 k ACKED g 1-1"]);
}

#[test]
fn a_release_that_descends_from_the_master_gets_unknown_forms() {
    for to in ["redis-99.1", "redis-99.2"] {
        assert_eq!(rewritten_by("redis-99.1", to, "SETNX k v SOON"), ["SETNX k v SOON"]);
    }
}

#[test]
fn units_of_distance_are_in_lower_case() {
    let search = "GEOSEARCHSTORE d s FROMLONLAT 1 2 BYRADIUS 3 KM ASC";
    check("redis-7.0", search, &[search]);
    check("redis-6.2.14", search, &["GEOSEARCHSTORE d s FROMLONLAT 1 2 BYRADIUS 3 km ASC"]);
    check("redis-6.2.14", "GEORADIUSBYMEMBER k KM 3 Mi STORE d", &["GEORADIUSBYMEMBER k KM 3 mi STORE d"]);
}

#[test]
fn numbers_are_decimal_for_stores_that_refuse_others() {
    check("valkey-9.1", "ZADD k CH 0x10 0x10 1 m", &["ZADD k CH 16 0x10 1 m"]);
    check("valkey-9.1", "ZUNIONSTORE d 1 0x1 WEIGHTS -0x1", &["ZUNIONSTORE d 1 0x1 WEIGHTS -1"]);
    check(
        "valkey-9.1",
        "GEOSEARCHSTORE d s FROMMEMBER 0x1 BYRADIUS 0xa km",
        &["GEOSEARCHSTORE d s FROMMEMBER 0x1 BYRADIUS 10 km"],
    );
    check("valkey-9.0", "ZADD k 0x10 m", &["ZADD k 0x10 m"]);
    // Only the ends of a range are refused by these releases.
    check("redis-8.6", "ZADD k 0x10 m", &["ZADD k 0x10 m"]);
    check("redis-8.6", "ZREMRANGEBYSCORE k (0x10 0x20", &["ZREMRANGEBYSCORE k (16 32"]);
    check("redis-8.6", "ZRANGESTORE d s 0x1 0x2 BYSCORE", &["ZRANGESTORE d s 1 2 BYSCORE"]);
}

/// A key name can be identical to an option keyword, such as `STORE` or `ANY`.
#[test]
fn the_destination_of_a_search_is_found_by_its_option() {
    check(
        "redis-6.0",
        "GEORADIUS s 1 2 4 km STORE store STOREDIST ANY",
        &["DEL ANY", "GEORADIUS s 1 2 6 km STOREDIST ANY", "ZREMRANGEBYSCORE ANY (4 +inf"],
    );
}

#[test]
fn newer_strings() {
    check("valkey-9.1", "SET k w IFEQ PXAT PXAT 99", &["SET k w IFEQ PXAT PXAT 99"]);
    check("valkey-8.0", "SET k w IFEQ PXAT PXAT 99", &["SET k w PXAT 99"]);
    check("valkey-9.1", "SET k w IFNE q KEEPTTL", &["SET k w KEEPTTL"]);
    check("redis-5.0", "SET k w IFDNE 00 PXAT 99", &["SET k w", "PEXPIREAT k 99"]);
    check("valkey-9.1", "MSETEX 2 a 1 b 2 PXAT 99", &["MSETEX 2 a 1 b 2 PXAT 99"]);
    check("valkey-9.0", "MSETEX 2 a 1 b 2 NX", &["MSET a 1 b 2"]);
    check("redis-7.0", "MSETEX 2 a 1 b 2 PXAT 99", &["SET a 1 PXAT 99", "SET b 2 PXAT 99"]);
    check("redis-6.0", "MSETEX 1 a PXAT PXAT 99", &["SET a PXAT", "PEXPIREAT a 99"]);
    check("redis-7.0", "MSETEX 1 a 1 XX EXAT 99", &["SET a 1 PXAT 99000"]);
    check("redis-5.0", "MSETEX 1 a 1 KEEPTTL", &["EVAL {SET_KEEPTTL} 1 a 1"]);
    check("redis-7.0", "MSETEX 1 a 1 EX 5", &["DEL a", "!unknown-form"]);
    check("redis-8.0", "BITOP ONE d a b", &["BITOP XOR d a b"]);
    check("redis-8.0", "BITOP DIFF d a b c", &["BITOP OR d b c", "BITOP AND d d a", "BITOP XOR d d a"]);
    check("redis-8.0", "BITOP DIFF1 d a b", &["BITOP OR d b", "BITOP OR d d a", "BITOP XOR d d a"]);
    check("redis-8.0", "BITOP ANDOR d a b c", &["BITOP OR d b c", "BITOP AND d d a"]);
    check("redis-8.0", "BITOP ANDOR a a b", &["BITOP AND a a b"]);
    check("redis-8.0", "BITOP DIFF a a b", &["EVAL {BITOP} 3 a a b DIFF"]);
    check("redis-8.0", "BITOP one d a b c", &["EVAL {BITOP} 4 d a b c ONE"]);
    check("redis-8.2", "BITOP ONE d a b c", &["BITOP ONE d a b c"]);
}

#[test]
fn keys() {
    check("redis-6.2", "PEXPIREAT k 99 GT", &["PEXPIREAT k 99"]);
    check("redis-7.0", "PEXPIREAT k 99 GT", &["PEXPIREAT k 99 GT"]);
    check("redis-6.0", "COPY a b DB 5 REPLACE", &["EVAL {COPY} 2 a b 5"]);
    check("redis-5.0", "COPY a b", &["EVAL {COPY} 2 a b "]);
    check("valkey-9.1", "DELEX k", &["DEL k"]);
    check("redis-8.6", "RENAME a b", &["EVAL {RENAME} 2 a b RENAME"]);
    assert_eq!(rewritten_by("valkey-9.1", "redis-8.6", "RENAME a b"), ["RENAME a b"]);
    assert_eq!(rewritten_by("redis-8.2", "redis-8.0.6", "RENAME a b"), ["RENAME a b"]);
    // It can't hold the vector sets of newer releases.
    assert_eq!(rewritten_by("redis-8.2", "redis-8.0.2", "RENAME a b"), ["EVAL {RENAME} 2 a b RENAME"]);
    check("redis-6.0", "FLUSHALL SYNC", &["FLUSHALL"]);
    check("redis-6.0", "FLUSHDB ASYNC", &["FLUSHDB ASYNC"]);
}

/// Before Redis 7.4, a cluster node rejects `SORT` with a `BY` or `GET` pattern, which would leave a stale destination key.
#[test]
fn a_list_that_a_cluster_can_not_sort_is_a_loss() {
    let store = Capabilities::default();
    let node = Capabilities::default().with(CLUSTER, Fact::Yes);
    let lost = ["DEL {t}d", "!unknown-form"];
    for (to, replica, is_lost) in [
        ("redis-7.2", &node, true),
        ("valkey-7.2", &node, true),
        ("redis-7.2", &store, false),
        ("redis-7.4", &node, false),
        ("valkey-8.0", &node, false),
    ] {
        for sort in ["SORT {t}l BY {t}w* STORE {t}d", "SORT {t}l LIMIT 0 5 GET {t}w* DESC STORE {t}d"] {
            let sent = next_of(&mut rules_with("redis-8.0", to, [&node, replica]), sort);
            assert_eq!(sent, if is_lost { lost.to_vec() } else { vec![sort] }, "{sort} for {to}");
        }
    }
    let plain = "SORT {t}l BY nosort STORE GET";
    assert_eq!(next_of(&mut rules_with("redis-8.0", "redis-7.2", [&node, &node]), plain), [plain]);
}

#[test]
fn lists() {
    check("redis-6.0", "LPOP k 2", &["LTRIM k 2 -1"]);
    check("redis-6.0", "RPOP k 2", &["LTRIM k 0 -3"]);
    check("redis-6.0", "RPOP k", &["RPOP k"]);
    check("redis-6.0", "LMOVE a b RIGHT LEFT", &["RPOPLPUSH a b"]);
    check("redis-6.0", "LMOVE a b LEFT RIGHT", &["EVAL {LMOVE} 2 a b 0 RPUSH LPOP"]);
    check("redis-6.0", "LMOVE a a RIGHT RIGHT", &["EVAL {LMOVE} 2 a a -1 RPUSH RPOP"]);
    check("redis-6.2", "LMOVE a b LEFT RIGHT", &["LMOVE a b LEFT RIGHT"]);
    check("redis-6.2", "LMOVEM a b LEFT RIGHT COUNT 2 OBO", &["LMOVE a b LEFT RIGHT"; 2]);
    check("redis-6.0", "LMOVEM a b RIGHT LEFT EXACTLY 3 BULK", &["RPOPLPUSH a b"; 3]);
    check("redis-8.6", "LMOVEM a b left left COUNT 2 BULK", &["EVAL {LMOVEM} 2 a b LEFT LEFT 2 KEPT"]);
    check("redis-8.6", "LMOVEM a b LEFT LEFT COUNT 9 OBO", &["EVAL {LMOVEM} 2 a b LEFT LEFT 9 REVERSED"]);
    check("redis-8.6", "LMOVEM a a LEFT RIGHT COUNT 2 OBO", &["EVAL {LMOVEM} 2 a a LEFT RIGHT 2 KEPT"]);
}

#[test]
fn hashes() {
    for to in ["redis-5.0", "redis-7.2"] {
        check(to, "HSETEX k KEEPTTL FIELDS 1 f v", &["HSET k f v"]);
        check(to, "HSETEX k FNX FIELDS 1 f v", &["HSET k f v"]);
        check(to, "HSETEX k PXAT 99 FIELDS 2 f v g w", &["HSET k f v g w", "!hash-field-ttl"]);
        check(to, "HPEXPIREAT k 99 FIELDS 1 f", &["!hash-field-ttl"]);
        check(to, "HPERSIST k FIELDS 1 f", &[]);
    }
    check("redis-7.4", "HSETEX k KEEPTTL FIELDS 1 f v", &["EVAL {HSET_KEEPTTL} 1 k f v"]);
    check("redis-7.4", "HSETEX k PXAT 99 FIELDS 1 f v", &["HSET k f v", "HPEXPIREAT k 99 FIELDS 1 f"]);
    check("redis-7.4", "HGETDEL k FIELDS 2 f g", &["HDEL k f g"]);
    check("valkey-9.0", "HGETDEL k FIELDS 1 f", &["HDEL k f"]);
    check("valkey-9.0", "HSETEX k FNX PXAT 99 FIELDS 1 f v", &["HSETEX k FNX PXAT 99 FIELDS 1 f v"]);
    check("valkey-8.1", "HSETEX k KEEPTTL FIELDS 1 f v", &["HSET k f v"]);
    check("redict-7.3", "HPEXPIREAT k 99 FIELDS 1 f", &["!hash-field-ttl"]);
    check("redis-7.4", "HSETEX k EX 9 FIELDS 1 f v", &["DEL k", "!unknown-form"]);
}

/// Covers the commands and options introduced in Redis 8.12 and Valkey 9.2.
#[test]
fn newest_commands() {
    let of_redis = |text: &str| rewritten_by("redis-8.12", "redis-8.10", text);
    assert_eq!(of_redis("SADDEX s MNX MEMBERS 2 a PXAT"), ["SADD s a PXAT"]);
    assert_eq!(of_redis("SADDEX s MEMBERS 1 a PXAT 99"), ["SADD s a", "!set-member-ttl"]);
    assert_eq!(of_redis("SADDEX s SOON MEMBERS 1 a"), ["DEL s", "!unknown-form"]);
    assert_eq!(of_redis("SPEXPIREAT s 99 GT MEMBERS 1 a"), ["!set-member-ttl"]);
    assert!(of_redis("SPERSIST s MEMBERS 1 a").is_empty());
    assert_eq!(of_redis("ZMOVE a b MIN"), ["EVAL {ZMOVE} 2 a b ZRANGE 0 0"]);
    assert_eq!(of_redis("ZMOVE a b max COUNT 3"), ["EVAL {ZMOVE} 2 a b ZREVRANGE 0 2"]);
    assert_eq!(of_redis("ZMOVE a b BYSCORE 1 (5"), ["EVAL {ZMOVE} 2 a b ZRANGEBYSCORE 1 (5"]);
    let limited = "EVAL {ZMOVE} 2 a b ZRANGEBYSCORE 1 5 LIMIT 0 2";
    assert_eq!(of_redis("ZMOVE a b BYSCORE 1 5 COUNT 2"), [limited]);
    assert_eq!(of_redis("ZMOVE a b MIN SOON"), ["DEL a b", "!unknown-form", "!unknown-form"]);
    assert_eq!(of_redis("ZMOVEMEMBER a b NX MEMBERS 2 m XX"), ["EVAL {ZMOVEMEMBER} 2 a b NX m XX"]);
    assert_eq!(of_redis("ZMOVEMEMBER a b MEMBERS 1 m"), ["EVAL {ZMOVEMEMBER} 2 a b  m"]);
    assert_eq!(of_redis("BITCONVERT k"), ["APPEND k "]);
    assert_eq!(of_redis("BITROAROP ONE d a b c"), ["BITOP ONE d a b c"]);
    assert_eq!(rewritten_by("redis-8.12", "redis-8.0", "BITROAROP ONE d a b"), ["BITOP XOR d a b"]);
    assert_eq!(of_redis("BLESS SET k NO-EVICT"), ["!eviction-protection"]);
    assert!(of_redis("BLESS CLEAR k NO-EVICT").is_empty());
    let of_valkey = |text: &str| rewritten_by("valkey-9.2", "valkey-9.1", text);
    assert_eq!(of_valkey("INCREX k"), ["INCRBY k 1"]);
    assert_eq!(of_valkey("INCREX k XX BYINT -5"), ["INCRBY k -5"]);
    assert_eq!(of_valkey("INCREX k BYINT 5 UBOUND 7"), ["DEL k", "!unknown-form"]);
    assert_eq!(of_valkey("PHSET k p FIELDS 1 f v"), ["!path-hash"]);
    assert!(of_valkey("PHPATHDEL k p").is_empty());
    assert_eq!(of_valkey("DELEX k IFEQ v"), ["DEL k"]);
    assert_eq!(of_valkey("XDELEX k IDS 1 1-1"), ["XDEL k 1-1"]);
    assert_eq!(of_valkey("XACKDEL k g IDS 1 1-1"), ["EVAL {XACKDEL} 1 k KEEPREF g 1-1"]);
}

/// Valkey 9.2 supports `XDELEX` and `XACKDEL` from Redis 8.2, but lacks trimming options such as `KEEPREF`, and unconditional
/// `DELEX`.
#[test]
fn valkey_deletes_stream_entries_as_redis_does() {
    for command in ["XDELEX k ACKED IDS 1 1-1", "XACKDEL k g DELREF IDS 1 1-1"] {
        check("valkey-9.2", command, &[command]);
    }
    check("valkey-9.2", "XADD k KEEPREF MAXLEN 1 1-3 f v", &["XADD k MAXLEN 1 1-3 f v"]);
    check("valkey-9.2", "DELEX k", &["DEL k"]);
}

#[test]
fn sorted_sets_and_geo() {
    check("redis-6.0", "ZADD k GT 5 a", &["EVAL {ZADD_GT_LT} 1 k GT 0 0 5 a"]);
    check("redis-6.0", "ZADD k XX LT CH INCR 5 a", &["EVAL {ZADD_GT_LT} 1 k LT 1 1 5 a"]);
    check("redis-6.0", "ZADD k NX CH 5 GT", &["ZADD k NX CH 5 GT"]);
    check("redis-6.0", "ZDIFFSTORE d 2 a b", &["EVAL {ZDIFFSTORE} 3 d a b"]);
    check("redis-6.0", "ZRANGESTORE d s 0 1", &["EVAL {ZRANGESTORE} 2 d s ZRANGE 0 1"]);
    check(
        "redis-6.0",
        "ZRANGESTORE d s 9 (1 BYSCORE REV LIMIT 0 1",
        &["EVAL {ZRANGESTORE} 2 d s ZREVRANGEBYSCORE 9 (1 LIMIT 0 1"],
    );
    check(
        "redis-6.0",
        "GEOSEARCHSTORE d s FROMLONLAT 15 37 BYRADIUS 200 km ASC COUNT 3 STOREDIST",
        &[
            "DEL d",
            "GEORADIUS s 15 37 300 km STOREDIST d",
            "ZREMRANGEBYSCORE d (200 +inf",
            "ZREMRANGEBYRANK d 3 -1",
        ],
    );
    check(
        "redis-6.0",
        "GEOSEARCHSTORE d s BYRADIUS 200 km FROMMEMBER m",
        &[
            "DEL d",
            "GEORADIUSBYMEMBER s m 300 km STOREDIST d",
            "ZREMRANGEBYSCORE d (200 +inf",
            "ZINTERSTORE d 2 d s WEIGHTS 0 1",
        ],
    );
    check("redis-6.0", "GEOSEARCHSTORE s s BYRADIUS 200 km FROMMEMBER m", &["DEL s", "!geo-wide"]);
    assert_eq!(rewritten_for("redis-6.0", "GEORADIUSBYMEMBER s m 505 km STORE d").len(), 4);
    check("redis-6.0", "GEORADIUSBYMEMBER s m 507 km STORE d", &["DEL d", "!geo-wide"]);
    // The wider search would cover the pole.
    assert_eq!(rewritten_for("redis-6.2.5", "GEORADIUS s 120 -58.8 2300 km STORE d").len(), 4);
    check("redis-6.2.5", "GEORADIUS s 120 -58.8 2320 km STORE d", &["DEL d", "!geo-wide"]);
    let square = "GEOSEARCHSTORE d s FROMMEMBER m BYBOX 4 4 km";
    check("redis-6.2.5", square, &["DEL d", square]);
    check("redis-6.2.5", "GEOSEARCHSTORE d s FROMLONLAT 0 60 BYBOX 9000 9000 km", &["DEL d", "!geo-wide"]);
    check("redis-6.0", "GEOSEARCHSTORE d s FROMMEMBER m BYBOX 4 4 km", &["DEL d", "!geo-box"]);
    check(
        "redis-8.6",
        "ZUNIONSTORE d 2 a b AGGREGATE COUNT",
        &["EVAL {AGGREGATE_COUNT} 3 d a b ZUNIONSTORE 1 1"],
    );
    check(
        "redis-5.0",
        "zinterstore d 1 a WEIGHTS 2.5 AGGREGATE count",
        &["EVAL {AGGREGATE_COUNT} 2 d a ZINTERSTORE 2.5"],
    );
    let polygon = "GEOSEARCHSTORE d s BYPOLYGON 3 1 2 3 4 5 6";
    assert_eq!(rewritten_by("valkey-9.1", "redis-8.10", polygon), ["DEL d", "!geo-polygon"]);
    assert_eq!(rewritten_by("valkey-9.1", "redis-6.0", polygon), ["DEL d", "!geo-polygon"]);
    check("redis-6.0", "GEORADIUS k 15 37 200 km COUNT 1 ANY STORE d", &["DEL d", "!geo-any"]);
}

#[test]
fn streams() {
    check("redis-6.0", "XADD k NOMKSTREAM 1-3 f v", &["XADD k 1-3 f v"]);
    check("redis-6.0", "XADD k MAXLEN = 2 LIMIT 10 1-3 f v", &["XADD k MAXLEN = 2 1-3 f v"]);
    check("redis-6.0", "XADD k MINID 1-2 1-3 f v", &["XADD k 1-3 f v", "EVAL {XTRIM_UP_TO} 1 k 1-1"]);
    check("redis-6.0", "XTRIM k MINID = 2", &["EVAL {XTRIM_UP_TO} 1 k 1-18446744073709551615"]);
    check("redis-6.0", "XTRIM k MINID 0", &[]);
    check("redis-6.0", "XTRIM k MAXLEN = 50 LIMIT 1000", &["XTRIM k MAXLEN = 50"]);
    check("redis-6.0", "XADD k 1-3 MINID LIMIT", &["XADD k 1-3 MINID LIMIT"]);
    check(
        "redis-6.0",
        "XGROUP CREATECONSUMER k g c",
        &["XREADGROUP GROUP g c COUNT 1 STREAMS k 18446744073709551615-0"],
    );
    check("redis-6.2", "XGROUP SETID k g 1-1 ENTRIESREAD 1", &["XGROUP SETID k g 1-1", "!stream-counters"]);
    check("redis-6.2", "XSETID k 7-7 ENTRIESADDED 9 MAXDELETEDID 3-3", &["XSETID k 7-7", "!stream-counters"]);
    check(
        "redis-6.2",
        "XCLAIM k g c 0 1-1 TIME 99 RETRYCOUNT 1 FORCE JUSTID LASTID 1-1",
        &["XACK k g 1-1", "XCLAIM k g c 0 1-1 TIME 99 RETRYCOUNT 1 FORCE JUSTID LASTID 1-1"],
    );
    check("redis-7.0", "XGROUP SETID k g 1-1 ENTRIESREAD 1", &["XGROUP SETID k g 1-1 ENTRIESREAD 1"]);
}

#[test]
fn newer_streams() {
    check("redis-8.2", "XADD k IDMP p i 5-0 f v", &["XADD k 5-0 f v", "!stream-idempotence"]);
    check(
        "redis-8.2",
        "XADD k NOMKSTREAM IDMPAUTO p 5-0 f v",
        &["XADD k NOMKSTREAM 5-0 f v", "!stream-idempotence"],
    );
    check("redis-8.2", "XADD k IDMP p * * f v", &[]);
    check("redis-8.2", "XADD k IDMP p * 5-0 f v", &["XADD k 5-0 f v", "!stream-idempotence"]);
    check("valkey-9.1", "XADD k KEEPREF MAXLEN 1 1-3 f v", &["XADD k MAXLEN 1 1-3 f v"]);
    check("valkey-9.1", "XADD k DELREF 1-3 f v", &["XADD k 1-3 f v"]);
    check(
        "redis-6.0",
        "XADD k NOMKSTREAM ACKED MINID = 1-2 LIMIT 5 1-3 f v",
        &["XADD k 1-3 f v", "EVAL {TRIM_REFERENCES} 1 k MINID 1-2 ACKED"],
    );
    check("redis-7.0", "XTRIM k MAXLEN 1 DELREF", &["EVAL {TRIM_REFERENCES} 1 k MAXLEN 1 DELREF"]);
    check("redis-7.0", "XTRIM k KEEPREF MAXLEN 1", &["XTRIM k MAXLEN 1"]);
    check("redis-8.0", "XDELEX k IDS 2 1-1 1-2", &["XDEL k 1-1 1-2"]);
    check("redis-8.0", "XDELEX k acked IDS 1 1-1", &["EVAL {XDELEX} 1 k ACKED 1-1"]);
    check("redis-8.0", "XACKDEL k g IDS 1 1-1", &["EVAL {XACKDEL} 1 k KEEPREF g 1-1"]);
    check("redis-8.0", "XACKDEL k g DELREF IDS 1 1-1", &["EVAL {XACKDEL} 1 k DELREF g 1-1"]);
    check("redis-8.6", "XNACK k g FAIL IDS 1 1-1", &["!stream-nacked"]);
    check("redis-8.2", "XCFGSET k IDMP-DURATION 7", &["!stream-idempotence"]);
}

#[test]
fn an_option_that_the_replica_does_not_know_is_a_loss() {
    check("redis-8.2", "SET k v SOON", &["DEL k", "!unknown-form"]);
    check("redis-8.2", "XADD k SOON 1-1 f v", &["DEL k", "!unknown-form"]);
    check("redis-7.0", "SET k v EXAT 99", &["SET k v EXAT 99"]);
    check("redis-6.0", "SET k v EXAT 99", &["DEL k", "!unknown-form"]);
    check("redis-7.0", "BITOP NEWER d a", &["DEL d", "!unknown-form"]);
    check("redis-6.0", "XGROUP NEWER k g", &["DEL k", "!unknown-form"]);
}

/// A release that isn't in the tables may have added options to any command.
#[test]
fn an_option_of_an_unknown_release_is_a_loss_in_every_command() {
    let kept = [
        "SORT k BY w_* LIMIT 0 5 GET # ALPHA STORE d",
        "COPY a b DB 0 REPLACE",
        "LINSERT k BEFORE a b",
        "LMOVE a b LEFT RIGHT",
        "BITFIELD k OVERFLOW SAT INCRBY u8 0 9",
        "XCLAIM k g c 0 1-1 TIME 5 RETRYCOUNT 1 FORCE JUSTID LASTID 1-1",
        "ZRANGESTORE d s 0 5 BYSCORE REV LIMIT 0 5",
        "FUNCTION LOAD REPLACE #!lua",
    ];
    let lost = [
        "SORT k SOON STORE d",
        "COPY a b SOON",
        "LINSERT k SOON a b",
        "LMOVE a b LEFT SOON",
        "BITFIELD k SOON u8 0 9",
        "XCLAIM k g c 0 1-1 SOON",
        "ZRANGESTORE d s 0 5 SOON",
        "FUNCTION LOAD SOON #!lua",
    ];
    let kinds = |text: &str| {
        let rewritten = rules("redis-8.99", "redis-7.0").rewrite(command_of(text), &Limits::default());
        rewritten.losses.iter().map(|loss| loss.kind).collect::<Vec<_>>()
    };
    for text in kept {
        assert!(!kinds(text).contains(&"unknown-form"), "{text}");
    }
    for text in lost {
        // One for each key that the command changes.
        let kinds = kinds(text);
        assert!(!kinds.is_empty() && kinds.iter().all(|kind| *kind == "unknown-form"), "{text}: {kinds:?}");
    }
}

#[test]
fn a_rule_causes_only_the_losses_that_it_declares() {
    let samples = [
        "HPEXPIREAT k 99 FIELDS 1 f",
        "GEOSEARCHSTORE d s FROMMEMBER m BYBOX 4 4 km",
        "GEOSEARCHSTORE d s FROMMEMBER m BYRADIUS 4 km COUNT 1 ANY",
        "GEORADIUS k 15 37 200 km COUNT 1 ANY STORE d",
        "XADD k IDMP p i 5-0 f v",
        "XCFGSET k IDMP-DURATION 7",
        "XNACK k g FAIL IDS 1 1-1",
        "XGROUP SETID k g 1-1 ENTRIESREAD 1",
        "XSETID k 7-7 ENTRIESADDED 9",
        "FUNCTION LOAD #!lua",
        "SPUBLISH c m",
        "VADD k VALUES 1 1 e",
        "ARSET k 0 v",
        "SPEXPIREAT s 99 MEMBERS 1 a",
        "BLESS SET k NO-EVICT",
        "PHSET k p FIELDS 1 f v",
    ];
    for text in samples {
        let rewritten = rules("redis-8.12", "redis-6.0").rewrite(command_of(text), &Limits::default());
        let declared = commands::rules().filter(|rule| rewritten.rules.contains(&rule.name));
        let declared: Vec<_> = declared.flat_map(|rule| rule.losses).collect();
        assert!(!rewritten.losses.is_empty(), "{text}");
        assert!(rewritten.losses.iter().all(|lost| declared.contains(&&lost.kind)), "{text}: {declared:?}");
    }
}

/// If a dropped `SPUBLISH` counted as data loss, the `refuse` policy would close the link on every shard message.
#[test]
fn messages_that_nobody_can_receive_are_no_loss_of_data() {
    let lost = rules("redis-7.0", "redis-6.2").rewrite(command_of("SPUBLISH c m"), &Limits::default()).losses;
    assert_eq!((lost[0].kind, lost[0].grade), ("shard-message", Grade::Bookkeeping));
}

#[test]
fn a_command_without_an_older_form_is_a_loss() {
    check("redis-6.2", "FUNCTION LOAD #!lua", &["!function-library"]);
    check("redis-6.2", "FUNCTION DELETE lib", &[]);
    check("redis-6.2", "SPUBLISH c m", &["!shard-message"]);
    check("redis-7.0", "CLUSTER SETSLOT 7 NODE x", &[]);
    let sync = "CLUSTER SYNCSLOTS x";
    for (from, same, others) in [
        ("redis-8.10", "redis-8.6", ["redis-8.2", "valkey-9.1"]),
        ("valkey-9.1", "valkey-9.0", ["valkey-8.1", "redis-8.10"]),
    ] {
        assert_eq!(rewritten_by(from, same, sync), [sync]);
        others
            .iter()
            .for_each(|to| assert_eq!(rewritten_by(from, to, sync), ["!slot-migration"], "{from} {to}"));
    }
    check("redis-7.4", "VADD k VALUES 1 1 e", &["!vector-set"]);
    check("redis-7.4", "VREM k e", &[]);
    check("redis-7.4", "JSON.SET k $ 1", &["!unknown-command"]);
    check("valkey-9.1", "ARSET k 0 a", &["!array"]);
    check("valkey-9.1", "ARDEL k 0", &[]);
    assert_eq!(rewritten_by("redis-6.2", "redis-6.0", "SCRIPT FLUSH SYNC"), ["SCRIPT FLUSH"]);
}

/// Losses must not contain secrets, because they are logged and are visible to anyone who can query the status.
#[test]
fn no_loss_repeats_an_argument_that_may_be_secret() {
    for text in [
        "AUTH hunter2",
        "AUTH user hunter2",
        "HELLO 3 AUTH user hunter2",
        "ACL SETUSER user >hunter2",
        "CONFIG SET requirepass hunter2",
        "EVAL redis.call('GETDEL','hunter2') 0",
    ] {
        let lost = rules("redis-6.2", "redis-5.0").rewrite(command_of(text), &Limits::default()).losses;
        assert!(!lost.is_empty() && !format!("{lost:?}").contains("hunter2"), "{text}: {lost:?}");
    }
}

#[test]
fn a_lost_library_is_named() {
    let code = "#!lua name=mylib engine=x\nreturn 1";
    let command = vec!["FUNCTION".into(), "LOAD".into(), Bytes::from_static(code.as_bytes())];
    let rewritten = rules("redis-8.0", "redis-6.0").rewrite(command, &Limits::default());
    assert_eq!(rewritten.losses[0].what, "function library mylib");
}

#[test]
fn a_restored_payload_gets_the_version_of_the_replica() {
    // DUMP of the string `a` on 8.0: type 0, length 1, RDB 12, checksum.
    let payload = b"\x00\x01a\x0c\x00t\x88\xdb[u\x1c\xe3\xfd";
    let command: Command =
        vec!["RESTORE".into(), "k".into(), "0".into(), Bytes::from_static(payload), "REPLACE".into()];
    let rewritten = rules("redis-8.0", "redis-5.0").rewrite(command, &Limits::default());
    assert_eq!(rewritten.rules, ["restore-payload"]);
    // The result of the same DUMP on 5.0.6.
    assert_eq!(rewritten.commands[0][3], &b"\x00\x01a\x09\x00o\x0c\xbeW\xdb\xb0\x1e\x05"[..]);
    assert_eq!(rewritten.commands[0][4], "REPLACE");
    // The command that a cluster's master sends for a key that moved with its slot.
    let asking = [&["RESTORE-ASKING".into()], &rewritten.commands[0][1..3], &[Bytes::from_static(payload)]];
    let rewritten = rules("redis-8.0", "redis-5.0").rewrite(asking.concat(), &Limits::default());
    assert_eq!(rewritten.rules, ["restore-payload"]);
    assert_eq!(rewritten.commands[0][3], &b"\x00\x01a\x09\x00o\x0c\xbeW\xdb\xb0\x1e\x05"[..]);
}

#[test]
fn every_release_gets_only_commands_that_it_knows() {
    for to in RELEASES.iter().map(ToString::to_string) {
        let level = rules("redis-8.12", &to).pair().to;
        for Spec { name, since, .. } in commands::all() {
            let arguments = format!("{name} k 1 2 3 4 FIELDS 1 f v BYRADIUS 1 m");
            for text in rewritten_by("redis-8.12", &to, &arguments) {
                let name_sent = text.split(' ').next().unwrap();
                let known = commands::find(name_sent.as_bytes());
                let older = name_sent.starts_with('!') || known.is_some_and(|spec| spec.since.has(level));
                assert!(older, "{name} (since {since}) became {text:?} for {to}");
            }
        }
    }
}

#[test]
fn every_command_has_one_entry_with_its_own_rules() {
    let mut known = HashSet::new();
    for Spec { name, rules, .. } in commands::all() {
        assert!(known.insert(name), "{name} has two entries");
        assert!(commands::find(name.as_bytes()).is_some(), "{name} is too long or not in upper case");
        for rule in *rules {
            assert_eq!(rule.form.split(' ').next(), Some(*name), "{} is for another command", rule.name);
            assert!(!rule.instead.is_empty(), "{} has no description", rule.name);
        }
    }
    assert_eq!(names().len(), HashSet::<_>::from_iter(names()).len(), "a rule is named twice");
}

#[test]
fn plain_commands_pass_without_being_collected() {
    let rules = rules("redis-8.0", "redis-5.0");
    assert_eq!(rules.handling(b"SET", 3), Handling::Pass);
    assert_eq!(rules.handling(b"set", 5), Handling::Collect);
    assert_eq!(rules.handling(b"MSET", 1001), Handling::Pass);
    assert_eq!(rules.handling(b"JSON.SET", 4), Handling::Collect);
}

#[test]
fn commands_with_too_many_arguments_are_split_or_lost() {
    const MAX: usize = 1 << 20;
    let command = |begin: &str, arguments: usize| {
        let mut command = command_of(begin);
        command.resize(arguments, Bytes::from_static(b"1"));
        command
    };
    let mut older = rules("redis-7.0", "redis-6.2");
    for begin in ["DEL", "MSET", "SADD k", "RPUSH k", "HSET k", "XACK k g", "ZADD k NX CH"] {
        let begin_of = command_of(begin);
        let arguments = MAX + 2 - begin_of.len() % 2;
        assert_eq!(older.handling(&begin_of[0], arguments as u64), Handling::Collect, "{begin}");
        let Rewritten { commands, rules, losses, .. } =
            older.rewrite(command(begin, arguments), &Limits::default());
        assert!(losses.is_empty() && rules == ["argument-count"], "{begin}: {losses:?}, {rules:?}");
        assert!(commands.iter().all(|part| part.len() <= MAX && part.starts_with(&begin_of)), "{begin}");
        let elements: usize = commands.iter().map(|part| part.len() - begin_of.len()).sum();
        assert_eq!(elements, arguments - begin_of.len(), "{begin}");
    }
    assert_eq!(older.handling(b"SADD", MAX as u64), Handling::Pass);
    assert_eq!(rules("redis-8.0", "redis-7.0").handling(b"SADD", MAX as u64 + 1), Handling::Pass);
    let Rewritten { commands, losses, .. } =
        older.rewrite(command("SUNIONSTORE d", MAX + 1), &Limits::default());
    assert_eq!((commands, losses[0].kind), (vec![command_of("DEL d")], "unknown-form"));
    assert!(losses[0].what.contains("1048576 arguments"), "{}", losses[0].what);
}

/// With `lua-replicate-commands no`, Redis 5.0 to 6.2 reject a script's writes after a nondeterministic command, unless the
/// script enables effects replication.
#[test]
fn scripts_that_read_random_answers_replicate_their_effects() {
    for (script, name) in scripts::ALL {
        let reads = ["DUMP", "PTTL", "TIME", "XINFO", "XPENDING"]
            .iter()
            .any(|random| script.contains(&format!("redis.call('{random}'")));
        assert_eq!(reads, script.starts_with("redis.replicate_commands() "), "{name}");
    }
}

#[test]
fn a_script_is_written_as_a_valid_command() {
    let rewritten = rules("redis-8.0", "redis-5.0").rewrite(command_of("COPY a b"), &Limits::default());
    let mut out = BytesMut::new();
    resp::write(&mut out, &rewritten.commands[0]);
    let (_, read) = resp::Collect::default().take(&mut out, "x", 1 << 20).unwrap().unwrap();
    assert_eq!(read, rewritten.commands[0]);
}
