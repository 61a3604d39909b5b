//! A fast path that compares the small values of many keys in one batch. Any key that isn't proven equal falls back to the
//! per-key comparison, which describes the difference.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use redis::{Cmd, FromRedisValue, Value, cmd};

use super::{
    KeyInfo, Kind,
    pair::{Pair, Side, parse},
    streams,
};

/// Maximum `MEMORY USAGE` of a value that is compared in a batch.
const VALUE_BYTES_MAX: u64 = 16 << 10;

type Fields = BTreeMap<Vec<u8>, Vec<u8>>;

/// Returns the indices of the keys whose values are small and equal on both servers.
pub fn equal(
    pair: &mut Pair,
    keys: &[Vec<u8>],
    first: &[KeyInfo],
    second: &[KeyInfo],
    field_ttls: bool,
) -> Result<BTreeSet<usize>> {
    let kinds = first.iter().zip(second).map(|(first, second)| (&first.kind, &second.kind));
    let of_one_kind = keys.iter().zip(kinds).enumerate().filter(|(_, (_, (first, second)))| first == second);
    let of_one_kind = of_one_kind.map(|(place, (key, (kind, _)))| (place, key, kind));
    // Measuring a module's value can crash the server.
    let of_one_kind: Vec<_> = of_one_kind.filter(|(_, key, kind)| !questions(kind, key).is_empty()).collect();
    let usages: Vec<Cmd> =
        of_one_kind.iter().map(|(_, key, _)| cmd("MEMORY").arg("USAGE").arg(key).take()).collect();
    let usages = pair.first.ask_each(&usages)?;
    let is_small = |usage: Value| parse::<u64>(usage).is_ok_and(|bytes| bytes <= VALUE_BYTES_MAX);
    let small = of_one_kind.into_iter().zip(usages).filter_map(|(key, usage)| is_small(usage).then_some(key));
    let small: Vec<_> = small.map(|(place, key, kind)| (place, key, kind, questions(kind, key))).collect();
    let asked: Vec<Cmd> = small.iter().flat_map(|(.., questions)| questions.iter().cloned()).collect();
    let mut first = pair.first.ask_each(&asked)?.into_iter();
    let mut second = pair.second.ask_each(&asked)?.into_iter();
    let mut equal = BTreeSet::new();
    let mut hashes = Vec::new();
    for (place, key, kind, questions) in small {
        let first: Vec<Value> = first.by_ref().take(questions.len()).collect();
        let second: Vec<Value> = second.by_ref().take(questions.len()).collect();
        if !is_equal(kind, &first, &second) {
            continue;
        }
        match first.into_iter().next().map(parse::<Fields>) {
            Some(Ok(fields)) if field_ttls && *kind == Kind::Hash => hashes.push((place, key, fields)),
            _ => {
                equal.insert(place);
            }
        }
    }
    let expiries_of = |(_, key, fields): &(usize, &Vec<u8>, Fields)| {
        let names: Vec<&Vec<u8>> = fields.keys().collect();
        cmd("HPEXPIRETIME").arg(*key).arg("FIELDS").arg(names.len()).arg(names).take()
    };
    let asked: Vec<Cmd> = hashes.iter().map(expiries_of).collect();
    let first = expiries(&mut pair.first, &asked)?;
    let second = expiries(&mut pair.second, &asked)?;
    let same = hashes.iter().zip(first.iter().zip(&second)).filter(|(_, (first, second))| first == second);
    equal.extend(same.map(|((place, ..), _)| *place));
    Ok(equal)
}

/// Returns the commands that read a value in full, or an empty list if this type's replies can't be compared across releases.
fn questions(kind: &Kind, key: &[u8]) -> Vec<Cmd> {
    let command = |name: &str| cmd(name).arg(key).take();
    match kind {
        Kind::String => vec![command("GET")],
        Kind::List => vec![command("LRANGE").arg(0).arg(-1).take()],
        Kind::Set => vec![command("SMEMBERS")],
        Kind::Hash => vec![command("HGETALL")],
        Kind::SortedSet => vec![command("ZRANGE").arg(0).arg(-1).arg("WITHSCORES").take()],
        Kind::Stream => vec![
            cmd("XINFO").arg("STREAM").arg(key).take(),
            cmd("XINFO").arg("GROUPS").arg(key).take(),
            command("XRANGE").arg("-").arg("+").take(),
        ],
        _ => Vec::new(),
    }
}

fn is_equal(kind: &Kind, first: &[Value], second: &[Value]) -> bool {
    match (kind, first, second) {
        (Kind::String, [first], [second]) => same::<Vec<u8>>(first, second),
        (Kind::List, [first], [second]) => same::<Vec<Vec<u8>>>(first, second),
        (Kind::Set, [first], [second]) => same::<BTreeSet<Vec<u8>>>(first, second),
        (Kind::Hash, [first], [second]) => same::<Fields>(first, second),
        // Scores are compared as numbers, because releases format the same number differently.
        (Kind::SortedSet, [first], [second]) => same::<Vec<(Vec<u8>, f64)>>(first, second),
        (Kind::Stream, [first, groups, entries], [second, other_groups, other_entries]) => {
            let is_empty = |groups: &Value| matches!(groups, Value::Array(groups) if groups.is_empty());
            let states = (streams::describe(first.clone()), streams::describe(second.clone()));
            matches!(states, (Ok(first), Ok(second)) if first == second)
                && is_empty(groups)
                && is_empty(other_groups)
                && same::<Vec<(String, Vec<Vec<u8>>)>>(entries, other_entries)
        }
        _ => false,
    }
}

/// Returns whether both replies parse as `T` and are equal. Error replies never compare equal.
fn same<T: FromRedisValue + PartialEq>(first: &Value, second: &Value) -> bool {
    parse::<T>(first.clone())
        .is_ok_and(|first| parse::<T>(second.clone()).is_ok_and(|second| first == second))
}

/// Returns the field expiry times of each hash, with an empty list for a hash that has no field TTLs.
fn expiries(side: &mut Side, questions: &[Cmd]) -> Result<Vec<Vec<i64>>> {
    if !side.knows_field_expiretime {
        return Ok(vec![Vec::new(); questions.len()]);
    }
    let expiries = |answer| parse::<Vec<i64>>(answer).unwrap_or_default();
    let timed = |times: Vec<i64>| if times.iter().all(|time| *time < 0) { Vec::new() } else { times };
    Ok(side.ask_each(questions)?.into_iter().map(|answer| timed(expiries(answer))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bulks(texts: &[&str]) -> [Value; 1] {
        [Value::Array(texts.iter().map(|text| Value::BulkString(text.as_bytes().to_vec())).collect())]
    }

    #[test]
    fn neither_the_order_of_a_set_nor_the_notation_of_a_score_matters() {
        let (one, other) = (bulks(&["a", "0.10000000000000001"]), bulks(&["a", "0.1"]));
        assert!(is_equal(&Kind::SortedSet, &one, &other) && !is_equal(&Kind::Hash, &one, &other));
        let (one, other) = (bulks(&["a", "b"]), bulks(&["b", "a"]));
        assert!(is_equal(&Kind::Set, &one, &other) && !is_equal(&Kind::List, &one, &other));
    }
}
