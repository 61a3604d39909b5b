//! Tests that the data comparison finds every kind of difference between two real servers, with no false positives.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use anyhow::Result;
use redis::{Cmd, Connection, cmd};
use segue_lab::compare::{self, DIFFERENCES_KEPT_MAX, Options};
use segue_lab::data::{self, Newer};
use segue_lab::server::{self, Server};
use segue_lab::stores::Store;

/// The two servers to compare: Redis 8.0 and an older release.
struct Lab {
    first: Server,
    second: Server,
}

impl Lab {
    fn new(second: &str) -> Result<Self> {
        let start = |name: &str| Server::start(&Store::want(name)?, server::Options::new());
        Ok(Self { first: start("redis-8.0")?, second: start(second)? })
    }

    fn both(&self, commands: &[&str]) -> Result<()> {
        run(&mut self.first.client()?, commands)?;
        run(&mut self.second.client()?, commands)
    }

    fn second(&self, commands: &[&str]) -> Result<()> {
        run(&mut self.second.client()?, commands)
    }

    /// Checks that the comparison finds exactly one difference, at `key`, and that its description contains `words`.
    fn check_only_difference(&self, key: &str, words: &str) -> Result<()> {
        let comparison = compare::compare(self.first.port(), self.second.port())?;
        assert_eq!(comparison.differences_total, 1, "{comparison}");
        let difference = &comparison.differences[0];
        assert_eq!(difference.key, key.as_bytes());
        assert!(difference.what.to_string().contains(words), "{words:?} is not in: {difference}");
        Ok(())
    }
}

fn run(connection: &mut Connection, commands: &[&str]) -> Result<()> {
    for command in commands {
        let mut words = command.split(' ');
        let mut command: Cmd = cmd(words.next().unwrap());
        command.arg(words.collect::<Vec<_>>());
        command.exec(connection)?;
    }
    Ok(())
}

/// Writes the same data to both servers, applies `changes` to the second, and checks that the comparison finds the difference.
fn check_finds(commands: &[&str], changes: &[&str], key: &str, words: &str) {
    check_finds_in("redis-6.0", commands, changes, key, words);
}

fn check_finds_in(second: &str, commands: &[&str], changes: &[&str], key: &str, words: &str) {
    let run = || -> Result<()> {
        let lab = Lab::new(second)?;
        lab.both(&["SET other 1", "SELECT 3", "RPUSH other 1 2 3"])?;
        lab.both(commands)?;
        let equal = compare::compare(lab.first.port(), lab.second.port())?;
        assert!(equal.is_equal() && equal.keys >= 2, "the same data differs: {equal}");
        lab.second(changes)?;
        lab.check_only_difference(key, words)
    };
    run().unwrap();
}

#[test]
fn the_same_data_in_old_and_new_releases_is_equal() {
    let lab = Lab::new("redis-5.0").unwrap();
    // The servers set relative expiries at different times, so those of the first are copied to the second.
    data::fill_core(&mut lab.first.client().unwrap(), 1).unwrap();
    data::fill_core(&mut lab.second.client().unwrap(), 1).unwrap();
    copy_expiries(&lab).unwrap();
    // Approximate trimming depends on how a release packs its nodes.
    for db in data::DATABASES {
        lab.both(&[&format!("SELECT {db}"), "XTRIM stream:nearly-trimmed MAXLEN 50"]).unwrap();
    }
    let comparison = compare::compare(lab.first.port(), lab.second.port()).unwrap();
    assert!(comparison.is_equal(), "{comparison}");
    assert!(comparison.keys > 500, "{comparison}");
}

fn copy_expiries(lab: &Lab) -> Result<()> {
    let (mut first, mut second) = (lab.first.client()?, lab.second.client()?);
    for db in data::DATABASES {
        cmd("SELECT").arg(db).exec(&mut first)?;
        cmd("SELECT").arg(db).exec(&mut second)?;
        let keys: Vec<Vec<u8>> = cmd("KEYS").arg("ttl:*").query(&mut first)?;
        for key in keys {
            let at: i64 = cmd("PEXPIRETIME").arg(&key).query(&mut first)?;
            cmd("PEXPIREAT").arg(&key).arg(at).exec(&mut second)?;
        }
    }
    Ok(())
}

#[test]
fn finds_a_missing_key() {
    check_finds(&["SET k v"], &["DEL k"], "k", "only in the first");
}

#[test]
fn finds_a_key_in_a_database_that_only_the_second_store_uses() {
    check_finds(&[], &["SELECT 9", "SET k v"], "k", "only in the second");
}

#[test]
fn finds_another_type() {
    check_finds(&["SET k 1"], &["DEL k", "RPUSH k 1"], "k", "type string against list");
}

#[test]
fn finds_a_changed_string() {
    check_finds(&["SET k abcdef"], &["SETRANGE k 3 X"], "k", "from byte 3 on");
}

#[test]
fn finds_a_changed_byte_at_the_end_of_a_large_string() {
    check_finds(&["SETBIT k 20000000 1"], &["SETRANGE k 2500000 x"], "k", "from byte 2500000 on");
}

#[test]
fn finds_a_longer_string() {
    check_finds(&["SET k abc"], &["APPEND k d"], "k", "3 against 4 bytes");
}

#[test]
fn finds_a_missing_expiry() {
    check_finds(&["SET k v", "PEXPIREAT k 4102444800000"], &["PERSIST k"], "k", "against never");
}

#[test]
fn finds_an_expiry_that_differs_by_a_few_milliseconds() {
    check_finds(&["SET k v", "PEXPIREAT k 4102444800000"], &["PEXPIREAT k 4102444800005"], "k", "expiry");
}

#[test]
fn finds_an_expiry_that_differs_by_a_millisecond_if_both_stores_report_exact_times() {
    let commands = ["RPUSH k v", "PEXPIREAT k 4102444800000"];
    check_finds_in(
        "redis-7.0",
        &commands,
        &["PEXPIREAT k 4102444800001"],
        "k",
        "expiry 4102444800000 ms against",
    );
}

#[test]
fn finds_a_list_in_another_order() {
    check_finds(&["RPUSH k a b c"], &["LSET k 1 c", "LSET k 2 b"], "k", "list element 1");
}

#[test]
fn finds_a_shorter_list() {
    check_finds(&["RPUSH k a b c"], &["RPOP k"], "k", "3 against 2 elements");
}

#[test]
fn finds_another_set_member() {
    check_finds(&["SADD k a b c"], &["SREM k b", "SADD k d"], "k", "member \"b\" only in the first");
}

#[test]
fn finds_another_integer_in_a_set() {
    check_finds(&["SADD k 1 2 3"], &["SREM k 2", "SADD k 4"], "k", "member \"2\" only in the first");
}

#[test]
fn finds_a_set_of_another_size() {
    check_finds(&["SADD k a b c"], &["SADD k d"], "k", "3 against 4 members");
}

#[test]
fn finds_another_hash_value() {
    check_finds(&["HSET k f v", "HSET k g w"], &["HSET k g x"], "k", "field \"g\": \"w\" against \"x\"");
}

#[test]
fn finds_another_hash_field() {
    check_finds(
        &["HSET k f v", "HSET k g w"],
        &["HDEL k g", "HSET k h w"],
        "k",
        "field \"g\" only in the first",
    );
}

#[test]
fn finds_another_score() {
    check_finds(&["ZADD k 0.1 a 2 b"], &["ZADD k 0.10000000000000002 a"], "k", "at 0.1 against");
}

#[test]
fn finds_another_sorted_set_member() {
    check_finds(&["ZADD k 1 a 2 b"], &["ZREM k b", "ZADD k 2 c"], "k", "\"b\" at 2 against \"c\" at 2");
}

const STREAM: [&str; 5] = [
    "XADD k 1-1 f v",
    "XADD k 2-1 f v",
    "XADD k 3-1 f v",
    "XGROUP CREATE k g 0",
    "XREADGROUP GROUP g c COUNT 2 STREAMS k >",
];

#[test]
fn finds_another_stream_entry() {
    check_finds(
        &["XADD k 1-1 f v", "XADD k 5-1 f w"],
        &["DEL k", "XADD k 1-1 f v", "XADD k 5-1 f x"],
        "k",
        "entry 5-1 has other fields",
    );
}

#[test]
fn finds_a_deleted_stream_entry() {
    check_finds(&STREAM, &["XDEL k 1-1"], "k", "3 entries");
}

#[test]
fn finds_another_last_id() {
    check_finds(&STREAM, &["XSETID k 7-7"], "k", "last id 7-7");
}

#[test]
fn finds_an_extra_group() {
    check_finds(&STREAM, &["XGROUP CREATE k h 0"], "k", "group \"h\" only in the second");
}

#[test]
fn finds_another_position_of_a_group() {
    check_finds(&STREAM, &["XGROUP SETID k g 3-1"], "k", "last delivered 3-1");
}

#[test]
fn finds_an_extra_consumer() {
    check_finds(&STREAM, &["XREADGROUP GROUP g d STREAMS k 0"], "k", "consumer \"d\" only in the second");
}

#[test]
fn finds_an_acknowledged_entry() {
    check_finds(&STREAM, &["XACK k g 1-1"], "k", "2 pending");
}

#[test]
fn finds_another_owner_of_pending_entries() {
    let commands = [&STREAM[..], &["XREADGROUP GROUP g d COUNT 1 STREAMS k >"]].concat();
    let swap = ["XCLAIM k g d 0 1-1 RETRYCOUNT 1", "XCLAIM k g c 0 3-1 RETRYCOUNT 1"];
    check_finds(&commands, &swap, "k", "pending 1-1 of \"c\", delivered 1 times, against 1-1 of \"d\"");
}

#[test]
fn finds_another_delivery_count() {
    check_finds(&STREAM, &["XCLAIM k g c 0 2-1 RETRYCOUNT 5"], "k", "against 2-1 of \"c\", 5 times");
}

#[test]
fn expired_keys_are_not_a_difference() {
    let lab = Lab::new("redis-6.0").unwrap();
    lab.both(&["SET stays 1"]).unwrap();
    // Neither store deletes expired keys by itself. The second one returns them as a replica does.
    lab.second(&["DEBUG SET-ACTIVE-EXPIRE 0", "SET k v PX 1", "RPUSH l 1", "PEXPIRE l 1"]).unwrap();
    run(&mut lab.first.client().unwrap(), &["DEBUG SET-ACTIVE-EXPIRE 0", "SET j v PX 1"]).unwrap();
    std::thread::sleep(std::time::Duration::from_millis(20));
    let comparison = compare::compare(lab.first.port(), lab.second.port()).unwrap();
    assert!(comparison.is_equal(), "{comparison}");
    assert_eq!(comparison.keys, 1);
}

#[test]
fn field_expiries_are_compared_if_requested() {
    let lab = Lab::new("redis-7.0").unwrap();
    data::fill_newer(&mut lab.first.client().unwrap(), Newer::FieldTtls).unwrap();
    for key in Newer::FieldTtls.keys() {
        let mut first = lab.first.client().unwrap();
        let fields: Vec<(String, String)> = cmd("HGETALL").arg(key).query(&mut first).unwrap();
        let mut second = lab.second.client().unwrap();
        cmd("HSET").arg(key).arg(fields).exec(&mut second).unwrap();
    }
    let (first, second) = (lab.first.port(), lab.second.port());
    let without = compare::compare(first, second).unwrap();
    assert!(without.is_equal(), "{without}");
    let with = compare::compare_with(first, second, Options { field_ttls: true }).unwrap();
    assert_eq!(with.differences_total, 2, "{with}");
}

#[test]
fn vector_sets_are_compared() {
    let lab = Lab::new("redis-8.0").unwrap();
    data::fill_newer(&mut lab.first.client().unwrap(), Newer::VectorSets).unwrap();
    data::fill_newer(&mut lab.second.client().unwrap(), Newer::VectorSets).unwrap();
    let (first, second) = (lab.first.port(), lab.second.port());
    let equal = compare::compare(first, second).unwrap();
    assert!(equal.is_equal(), "{equal}");
    let key = Newer::VectorSets.keys()[0];
    let set = |name: &str, json: &str| {
        cmd("VSETATTR").arg(key).arg(name).arg(json).exec(&mut lab.second.client().unwrap()).unwrap();
    };
    set("vector-3", "{}");
    let unequal = compare::compare(first, second).unwrap();
    assert!(unequal.to_string().contains("attributes of vector \"vector-3\""), "{unequal}");
    let add = ["VALUES", "3", "5", "5", "5", "vector-4"];
    cmd("VADD").arg(key).arg(&add).exec(&mut lab.second.client().unwrap()).unwrap();
    let unequal = compare::compare(first, second).unwrap();
    assert!(unequal.to_string().contains("vector \"vector-4\""), "{unequal}");
}

#[test]
fn many_differences_are_all_counted() {
    let lab = Lab::new("redis-6.0").unwrap();
    let mut first = lab.first.client().unwrap();
    for n in 0..DIFFERENCES_KEPT_MAX + 50 {
        cmd("SET").arg(n).arg(n).exec(&mut first).unwrap();
    }
    let comparison = compare::compare(lab.first.port(), lab.second.port()).unwrap();
    assert_eq!(comparison.differences.len(), DIFFERENCES_KEPT_MAX);
    assert_eq!(comparison.differences_total, 150);
}
