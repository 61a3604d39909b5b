//! Generates plausible argument values, and keys that hold data of the right type.

use fastrand::Rng;

use super::{Argument, Documented, Word};

/// The data type that a command expects its key to hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Data {
    String,
    HyperLogLog,
    List,
    Set,
    SortedSet,
    Geo,
    Hash,
    Stream,
    Vectors,
    Array,
}

const COMMON: [Data; 8] = [
    Data::String,
    Data::HyperLogLog,
    Data::List,
    Data::Set,
    Data::SortedSet,
    Data::Geo,
    Data::Hash,
    Data::Stream,
];

/// The keys used by one episode.
pub struct Keys {
    prefix: String,
    known: Vec<(String, Data)>,
    /// Setup commands that populate the keys. They work on every release since 5.0.
    pub filling: Vec<Vec<Word>>,
}

/// Percentage of keys that are populated before the command runs.
const EXISTING_PERCENT: u8 = 80;
const EXPIRING_PERCENT: u8 = 25;
/// A Unix timestamp in 2029, in seconds.
const LATER_S: u64 = 1_866_440_000;
/// Option keywords that are also used as members and values, where a parser could mistake them for options.
const MISLEADING: [&str; 12] =
    ["GT", "KEEPTTL", "FIELDS", "store", "COUNT", "ANY", "PXAT", "get", "LIMIT", "IDS", "MAXLEN", "ACKED"];

impl Keys {
    pub const fn new(prefix: String) -> Self {
        Self { prefix, known: Vec::new(), filling: Vec::new() }
    }

    fn key(&mut self, data: Data, random: &mut Rng) -> String {
        let known: Vec<_> = self.known.iter().filter(|(_, known)| *known == data).collect();
        if random.u8(..3) == 0
            && let Some((key, _)) = random.choice(known)
        {
            return key.clone();
        }
        let key = format!("{}{}", self.prefix, self.known.len());
        self.known.push((key.clone(), data));
        if random.u8(..100) < EXISTING_PERCENT {
            self.fill(&key, data, random);
        }
        key
    }

    fn fill(&mut self, key: &str, data: Data, random: &mut Rng) {
        let fills: &[&str] = match data {
            Data::String => random.choice([&["SET @ 5"], &["SET @ abcdefghi"]]).unwrap_or(&["SET @ 5"]),
            Data::HyperLogLog => &["PFADD @ a b c"],
            Data::List => &["RPUSH @ a b c d a b"],
            Data::Set => &["SADD @ a b c d"],
            Data::SortedSet => random
                .choice([&["ZADD @ 1 a 2 b 3 c 4 d"], &["ZADD @ 0 a 0 b 0 c 0 d"]])
                .unwrap_or(&["ZADD @ 1 a"]),
            Data::Geo => &["GEOADD @ 13.361389 38.115556 a 15.087269 37.502669 b 13.583333 37.316667 c"],
            Data::Hash => &["HMSET @ a 1 b 2 c 3 d x"],
            Data::Stream => &[
                "XADD @ 1-1 a 1",
                "XADD @ 2-1 a 1",
                "XADD @ 3-1 a 1",
                "XADD @ 4-1 a 1",
                "XGROUP CREATE @ g 0",
                "XGROUP CREATE @ h 2-1",
                "XREADGROUP GROUP g c COUNT 3 STREAMS @ >",
            ],
            Data::Vectors => &["VADD @ VALUES 2 1 0 a", "VADD @ VALUES 2 0 1 b"],
            Data::Array => &["ARSET @ 0 a b c d"],
        };
        let words =
            |fill: &str| fill.split(' ').map(|word| text(if word == "@" { key } else { word })).collect();
        self.filling.extend(fills.iter().map(|fill| words(fill)));
        if random.u8(..100) < EXPIRING_PERCENT {
            self.filling.push(words(&format!("PEXPIREAT @ {LATER_S}000")));
        }
    }
}

pub fn text(word: &str) -> Word {
    Word::Text(word.into())
}

/// Generates a value for a leaf argument, meaning one that is neither a `block` nor a `oneof`.
pub fn value(argument: &Argument, of: &Documented, random: &mut Rng, keys: &mut Keys) -> Word {
    let name = of.name.first().map_or("", String::as_str);
    if argument.kind == "key" {
        let data = data(&argument.name, name, &of.group, random);
        return text(&keys.key(data, random));
    }
    if argument.name == "serialized-value" {
        let source = keys.key(*random.choice(&COMMON).unwrap_or(&Data::String), random);
        return Word::Dump(source);
    }
    let mut any = |values: &[&str]| (*random.choice(values).unwrap_or(&"1")).to_owned();
    text(&match &*argument.name {
        "element" | "member" | "field" | "pivot" => {
            let usual = any(&["a", "b", "c", "d", "e", "a", "b", "?"]);
            if usual == "?" { any(&MISLEADING) } else { usual }
        }
        "value" if name == "SETBIT" => any(&["0", "1"]),
        "value" if name == "BITFIELD" => any(&["1", "7", "-1", "100"]),
        "value" => {
            let usual = any(&["5", "17", "-3", "x y", "", "1.5", "?"]);
            if usual == "?" { any(&MISLEADING) } else { usual }
        }
        "ifeq-value" | "comparison-value" => any(&["5", "5", "abcdefghi", "KEEPTTL"]),
        "ifne-value" => any(&["6", "GET"]),
        "ifdeq-digest" | "ifdne-digest" => any(&["0000000000000000", "00000000000000ff"]),
        "increment" | "decrement" | "integer" | "float" if argument.kind == "double" => {
            any(&["1.5", "2", "-0.25", "1e2", "3.0e0"])
        }
        "increment" if name == "ZINCRBY" => any(&["1.5", "2", "-1", "1e2", "inf"]),
        "increment" | "decrement" | "integer" => any(&["1", "7", "-3"]),
        "seconds" => any(&["100000", "200000"]),
        "milliseconds" if name == "XREADGROUP" => "1".to_owned(),
        "milliseconds" => any(&["100000000", "200000000"]),
        "unix-time-seconds" => any(&["1866440000", "1866450000", "1866440001", "1000"]),
        "unix-time-milliseconds" => any(&["1866440000000", "1866450000000", "1866440000123", "1000"]),
        "ttl" => any(&["0", "0", "100000000", "1866440000000"]),
        "timeout" => any(&["0.01", "0.02"]),
        "count" if matches!(name, "LREM" | "SPOP") => any(&["1", "2", "0", "-1", "9"]),
        "count" | "exactly" | "maxcount" | "maxsize" => any(&["1", "2", "3", "10", "100"]),
        "score" | "weight" => {
            any(&["1", "2.5", "-1", "+inf", "-inf", "1e2", "inf", "3.0", "Infinity", "0x10"])
        }
        "min" | "max" | "start" | "stop" | "end" => match name {
            "ZREMRANGEBYLEX" => any(&["-", "+", "[a", "(b", "[c"]),
            "ZREMRANGEBYSCORE" => any(&["-inf", "+inf", "1", "(2", "3", "2.5", "INF"]),
            "ZRANGESTORE" => {
                any(&["0", "-1", "1", "(1", "2", "3", "-inf", "+inf", "-", "+", "[b", "(d", "[a"])
            }
            "XAUTOCLAIM" => any(&["0", "1-1", "-"]),
            _ => any(&["0", "1", "2", "-1", "-2"]),
        },
        "longitude" => any(&["13.5", "15", "14.25", "1.35e1"]),
        "latitude" => any(&["37.5", "38", "37.25"]),
        "radius" | "width" | "height" => any(&["200", "100", "350.5", "1e3", "1"]),
        "by-pattern" => any(&["nosort", "w_*"]),
        "get-pattern" => any(&["#", "#", "w_*"]),
        "id" => match name {
            "XADD" => any(&["9-1", "9", "10-5", "9-*"]),
            "XGROUP" => any(&["0", "2-1", "4-1"]),
            "XREADGROUP" => any(&[">", ">", "0", "1-1"]),
            _ => any(&["1-1", "2-1", "3-1", "4-1", "7-7", "2"]),
        },
        "last-id" => any(&["9-9", "4-1", "20"]),
        "lastid" | "stream-id" => any(&["1-1", "2-1", "4-1"]),
        "max-deleted-id" => any(&["1-1", "0-0", "9-1"]),
        "entries-added" | "entriesread" | "entries-read" => any(&["4", "20", "2"]),
        "threshold" => any(&["0", "2", "3", "2-1", "3-0"]),
        "min-idle-time" => "0".to_owned(),
        "ms" => any(&["0", "5"]),
        "group" => any(&["g", "g", "h"]),
        "consumer" => any(&["c", "d", "GROUP"]),
        "encoding" => any(&["u8", "i5", "u4", "i16"]),
        "offset" => any(&["0", "1", "7", "2"]),
        "destination-db" | "db" | "index1" => "9".to_owned(),
        "index2" => "8".to_owned(),
        "fieldset-name" => "fields".to_owned(),
        "library-name" => "lib".to_owned(),
        "function-code" => {
            "#!lua name=lib\nredis.register_function('f', function() return redis.call('PING') end)"
                .to_owned()
        }
        "lowerbound" => any(&["-100", "0"]),
        "upperbound" => any(&["100", "1000"]),
        "idle" | "frequency" => any(&["1", "20"]),
        "attributes" | "json" => "{\"a\":1}".to_owned(),
        _ if argument.kind == "integer" || argument.kind == "double" => any(&["0", "1", "2", "8"]),
        _ => any(&["x", "y"]),
    })
}

/// Picks the data type for a key. A destination key may be given a different type, which the command then overwrites.
fn data(key: &str, command: &str, group: &str, random: &mut Rng) -> Data {
    let is_destination =
        matches!(key, "destination" | "dst" | "destkey" | "storekey" | "storedistkey" | "newkey");
    if group == "generic" || group == "server" || (is_destination && random.u8(..6) == 0) {
        let sortable = [Data::List, Data::Set, Data::SortedSet];
        let types = if command == "SORT" { &sortable[..] } else { &COMMON[..] };
        return *random.choice(types).unwrap_or(&Data::String);
    }
    match group {
        "hyperloglog" => Data::HyperLogLog,
        "list" => Data::List,
        "set" => Data::Set,
        "sorted-set" if command.ends_with("STORE") && random.u8(..6) == 0 => Data::Set,
        "sorted-set" => Data::SortedSet,
        "geo" => Data::Geo,
        "hash" => Data::Hash,
        "stream" => Data::Stream,
        "module" => Data::Vectors,
        "array" => Data::Array,
        _ => Data::String,
    }
}
