//! Specs and rewrite rules for sorted set commands.

use bytes::Bytes;

use super::{
    keys::EXCLUSIVE_CONDITIONS,
    sets::{has_members, members},
};
use crate::{
    releases::{
        Pair,
        since::{common, redis},
    },
    resp::{Command, integer},
    rules::{
        Rewriting,
        arity::{at_least, exactly},
        eval, find_word, is_word,
        key_uses::{
            Keys,
            Use::{Change, Read, Replace},
        },
        numbers::{HEX_RANGES_REFUSED, HEX_REFUSED, hexadecimal},
        options::{self, End, List, Options, Start, between, numbers_from, option},
        rule::rule,
        scripts,
        spec::{FIRST, Spec, spec},
        word,
    },
};

#[rustfmt::skip]
pub const COMMANDS: &[Spec] = &[
    spec("ZPOPMAX", FIRST, at_least(2).at_most(3)).options(&[numbers_from(2)]).sent_for(&["BZMPOP", "BZPOPMAX", "ZMPOP"]),
    spec("ZPOPMIN", FIRST, at_least(2).at_most(3)).options(&[numbers_from(2)]).sent_for(&["BZMPOP", "BZPOPMIN", "ZMPOP"]),
    spec("ZREM", FIRST, at_least(3)).elements(|_| 2, 1),
    spec("ZREMRANGEBYLEX", FIRST, exactly(4)),
    spec("ZREMRANGEBYRANK", FIRST, exactly(4)),
    spec("ZMOVE", redis(8, 12), at_least(4))
        .keys(&[(Change, Keys::At(1)), (Change, Keys::At(2))])
        .sent_for(&["BZMOVE"])
        .options(&[between(Start::At(3), End::Last, &[
            option("MIN", redis(8, 12)), option("MAX", redis(8, 12)), option("BYSCORE", redis(8, 12)).takes(2),
            option("COUNT", redis(8, 12)).takes(1),
        ]).exclusive(&[&["MIN", "MAX", "BYSCORE"]])])
        .rules(&[
            rule("zmove", "ZMOVE source destination MIN|MAX|BYSCORE min max [COUNT n]", redis(8, 12))
                .arguments(4).when(selects)
                .replaced_by("a script: the range of the source, ZADD, ZREM", zmove),
        ]),
    spec("ZMOVEMEMBER", redis(8, 12), at_least(6))
        .keys(&[(Change, Keys::At(1)), (Change, Keys::At(2))])
        .options(&[between(Start::At(3), End::Last, &[
            option("NX", redis(8, 12)), option("XX", redis(8, 12)), option("MEMBERS", redis(8, 12)).counted(1),
        ]).exclusive(&[&["NX", "XX"]])])
        .rules(&[
            rule("zmovemember", "ZMOVEMEMBER source destination [NX|XX] MEMBERS n member …", redis(8, 12))
                .arguments(6).when(has_members)
                .replaced_by("a script: ZSCORE, ZADD, ZREM for each member", zmovemember),
        ]),
    spec("ZADD", FIRST, at_least(4))
        .elements(first_pair_at, 2)
        .floats(score_places)
        .options(&[between(Start::At(2), End::Number, &[
            option("NX", FIRST), option("XX", FIRST), option("CH", FIRST), option("INCR", FIRST),
            option("GT", common(6, 2)), option("LT", common(6, 2)),
        ]).then(List::Numbered(2)).exclusive(EXCLUSIVE_CONDITIONS)])
        .rules(&[
            hexadecimal("ZADD key 0x10 member …", HEX_REFUSED, 4),
            rule("zadd-gt-lt", "ZADD key [XX] GT|LT [CH] [INCR] score member …", common(6, 2))
                .arguments(5).when(has_gt_lt)
                .replaced_by("a script that compares each score", zadd_gt_lt),
        ]),
    spec("ZINCRBY", FIRST, exactly(4))
        .floats(|_| vec![2])
        .rules(&[
            hexadecimal("ZINCRBY key 0x10 member", HEX_REFUSED, 4),
        ]),
    spec("ZUNIONSTORE", FIRST, at_least(4))
        .keys(&[(Replace, Keys::At(1)), (Read, Keys::Counted(2, 1))])
        .floats(weight_places)
        .options(&[AGGREGATE_OPTIONS])
        .rules(&[
            hexadecimal("ZUNIONSTORE destination n key … WEIGHTS 0x10 …", HEX_REFUSED, 6),
            rule("aggregate-count", "ZUNIONSTORE destination n key … AGGREGATE COUNT", redis(8, 8))
                .arguments(6).when(counts)
                .replaced_by("a script that adds up the weights of the keys with each member", aggregate_count),
        ]),
    spec("ZINTERSTORE", FIRST, at_least(4))
        .keys(&[(Replace, Keys::At(1)), (Read, Keys::Counted(2, 1))])
        .floats(weight_places)
        .options(&[AGGREGATE_OPTIONS])
        .rules(&[
            hexadecimal("ZINTERSTORE destination n key … WEIGHTS 0x10 …", HEX_REFUSED, 6),
            rule("aggregate-count", "ZINTERSTORE destination n key … AGGREGATE COUNT", redis(8, 8))
                .arguments(6).when(counts)
                .replaced_by("a script that adds up the weights of the keys with each member", aggregate_count),
        ]),
    spec("ZREMRANGEBYSCORE", FIRST, exactly(4))
        .floats(|_| vec![2, 3])
        .rules(&[
            hexadecimal("ZREMRANGEBYSCORE key 0x10 0x20", HEX_RANGES_REFUSED, 4),
        ]),
    spec("ZRANGESTORE", common(6, 2), at_least(5))
        .keys(&[(Replace, Keys::At(1)), (Read, Keys::At(2))])
        .floats(range_places)
        .options(&[between(Start::At(5), End::Last, &[
            option("BYSCORE", common(6, 2)), option("BYLEX", common(6, 2)), option("REV", common(6, 2)),
            option("LIMIT", common(6, 2)).takes(2),
        ]).overriding(&[&["LIMIT"]]).exclusive(&[&["BYSCORE", "BYLEX"]])])
        .rules(&[
            hexadecimal("ZRANGESTORE destination source 0x10 0x20 BYSCORE", HEX_RANGES_REFUSED, 6),
            rule("zrangestore", "ZRANGESTORE destination source min max [BYSCORE|BYLEX] [REV] [LIMIT …]", common(6, 2))
                .arguments(5)
                .replaced_by("a script: the older range command, ZADD", zrangestore),
        ]),
    spec("ZDIFFSTORE", common(6, 2), at_least(4))
        .keys(&[(Replace, Keys::At(1)), (Read, Keys::Counted(2, 1))])
        .options(&[between(Start::AfterKeys(2), End::Last, &[])])
        .rules(&[
            rule("zdiffstore", "ZDIFFSTORE destination n key …", common(6, 2)).arguments(4).when(has_source_keys)
                .replaced_by("a script: ZUNIONSTORE of the first, ZREM of the others' members", zdiffstore),
        ]),
];

#[rustfmt::skip]
const AGGREGATE_OPTIONS: Options = between(Start::AfterKeys(2), End::Last, &[
    option("WEIGHTS", FIRST).each_key(2),
    option("AGGREGATE SUM", FIRST), option("AGGREGATE MIN", FIRST), option("AGGREGATE MAX", FIRST),
    option("AGGREGATE COUNT", redis(8, 8)),
]).overriding(&[&["WEIGHTS"], &["AGGREGATE SUM", "AGGREGATE MIN", "AGGREGATE MAX", "AGGREGATE COUNT"]]);

/// Index of the first flag in `ZADD key …`.
const FLAGS_AT: usize = 2;
const FLAGS: [&str; 6] = ["NX", "XX", "GT", "LT", "CH", "INCR"];

fn has_gt_lt(zadd: &Command, _: &Pair) -> bool {
    flag(zadd, "GT") || flag(zadd, "LT")
}

fn zadd_gt_lt(zadd: &Command, to: &mut Rewriting<'_>) {
    let Some(key) = zadd.get(1) else { return };
    let mut arguments = vec![
        Bytes::from_static(if flag(zadd, "GT") { b"GT" } else { b"LT" }),
        yes_no(flag(zadd, "INCR")),
        yes_no(flag(zadd, "XX")),
    ];
    arguments.extend(zadd.iter().skip(FLAGS_AT + flags(zadd)).cloned());
    to.emit(eval(scripts::ZADD_GT_LT, std::slice::from_ref(key), arguments));
}

fn has_source_keys(store: &Command, _: &Pair) -> bool {
    sources(store).is_some()
}

fn zdiffstore(store: &Command, to: &mut Rewriting<'_>) {
    let (Some(destination), Some(sources)) = (store.get(1), sources(store)) else { return };
    let mut keys = vec![destination.clone()];
    keys.extend(sources.iter().cloned());
    to.emit(eval(scripts::ZDIFFSTORE, &keys, []));
}

fn zrangestore(store: &Command, to: &mut Rewriting<'_>) {
    let [_, destination, source, min, max, ..] = store.as_slice() else { return };
    let has = |option| find_word(store, 5, option).is_some();
    let range = match (has("BYSCORE"), has("BYLEX"), has("REV")) {
        (true, _, false) => "ZRANGEBYSCORE",
        (true, _, true) => "ZREVRANGEBYSCORE",
        (_, true, false) => "ZRANGEBYLEX",
        (_, true, true) => "ZREVRANGEBYLEX",
        (_, _, false) => "ZRANGE",
        (_, _, true) => "ZREVRANGE",
    };
    let mut arguments = vec![range.into(), min.clone(), max.clone()];
    // A range of ranks accepts only the count -1, and then ignores the offset.
    if let Some(limit) = find_word(store, 5, "LIMIT").filter(|_| has("BYSCORE") || has("BYLEX")) {
        arguments.extend(store.iter().skip(limit).take(3).cloned());
    }
    to.emit(eval(scripts::ZRANGESTORE, &[destination.clone(), source.clone()], arguments));
}

fn counts(store: &Command, _: &Pair) -> bool {
    sources(store).is_some() && options::of(store).any(|options| options.has(store, "AGGREGATE COUNT"))
}

fn aggregate_count(store: &Command, to: &mut Rewriting<'_>) {
    let (Some(destination), Some(sources)) = (store.get(1), sources(store)) else { return };
    let weights = options::of(store).find_map(|options| options.find(store, "WEIGHTS"));
    let mut arguments = vec![Bytes::from(word(store, 0))];
    match weights.and_then(|place| store.get(place.at + 1..=place.value_at())) {
        Some(weights) => arguments.extend(weights.iter().cloned()),
        None => arguments.extend(sources.iter().map(|_| Bytes::from_static(b"1"))),
    }
    let mut keys = vec![destination.clone()];
    keys.extend(sources.iter().cloned());
    to.emit(eval(scripts::AGGREGATE_COUNT, &keys, arguments));
}

fn selects(zmove: &Command, _: &Pair) -> bool {
    ["MIN", "MAX", "BYSCORE"].iter().any(|by| options::find(zmove, by).is_some())
        && options::of(zmove).all(|options| options.end(zmove).is_some())
}

/// Rewrites `ZMOVE` as a script. Without `COUNT`, `MIN` and `MAX` move one member, while `BYSCORE` moves every member in the
/// range.
fn zmove(zmove: &Command, to: &mut Rewriting<'_>) {
    let [_, source, destination, ..] = zmove.as_slice() else { return };
    let count = options::find(zmove, "COUNT").and_then(|place| integer(zmove.get(place.value_at())?));
    let text = |number: i64| Bytes::from(number.to_string());
    let mut arguments: Vec<Bytes> = Vec::new();
    if let Some(place) = options::find(zmove, "BYSCORE") {
        arguments.push("ZRANGEBYSCORE".into());
        arguments.extend(zmove.get(place.at + 1..=place.value_at()).unwrap_or_default().iter().cloned());
        arguments.extend(count.into_iter().flat_map(|count| ["LIMIT".into(), text(0), text(count)]));
    } else {
        let range = if options::find(zmove, "MAX").is_some() { "ZREVRANGE" } else { "ZRANGE" };
        arguments.extend([range.into(), text(0), text(count.unwrap_or(1).saturating_sub(1))]);
    }
    to.emit(eval(scripts::ZMOVE, &[source.clone(), destination.clone()], arguments));
}

fn zmovemember(zmovemember: &Command, to: &mut Rewriting<'_>) {
    let [_, source, destination, ..] = zmovemember.as_slice() else { return };
    let condition = ["NX", "XX"].into_iter().find(|text| options::find(zmovemember, text).is_some());
    let mut arguments = vec![Bytes::from(condition.unwrap_or_default())];
    arguments.extend(members(zmovemember).unwrap_or_default().iter().cloned());
    to.emit(eval(scripts::ZMOVEMEMBER, &[source.clone(), destination.clone()], arguments));
}

/// Returns the source keys of a command of the form `COMMAND destination n key …`.
fn sources(store: &Command) -> Option<&[Bytes]> {
    let count = usize::try_from(integer(store.get(2)?)?).ok()?;
    store.get(3..)?.get(..count)
}

/// Returns the number of flags before the first score.
fn flags(zadd: &Command) -> usize {
    zadd.iter()
        .skip(FLAGS_AT)
        .take_while(|argument| FLAGS.iter().any(|flag| argument.eq_ignore_ascii_case(flag.as_bytes())))
        .count()
}

fn flag(zadd: &Command, name: &str) -> bool {
    (FLAGS_AT..FLAGS_AT + flags(zadd)).any(|at| is_word(zadd, at, name))
}

fn yes_no(yes: bool) -> Bytes {
    Bytes::from_static(if yes { b"1" } else { b"0" })
}

/// Returns the index of the first score-member pair in a multi-member `ZADD`, skipping its flags.
fn first_pair_at(zadd: &Command) -> usize {
    let is_flag = |at: &usize| matches!(&*word(zadd, *at), b"NX" | b"XX" | b"GT" | b"LT" | b"CH");
    FLAGS_AT + (FLAGS_AT..zadd.len()).take_while(is_flag).count()
}

fn score_places(zadd: &Command) -> Vec<usize> {
    let scores = options::of(zadd).find_map(|options| options.end(zadd));
    scores.map(|first| (first..zadd.len()).step_by(2).collect()).unwrap_or_default()
}

fn range_places(store: &Command) -> Vec<usize> {
    if find_word(store, 5, "BYSCORE").is_some() { vec![3, 4] } else { Vec::new() }
}

fn weight_places(store: &Command) -> Vec<usize> {
    let weights = options::find(store, "WEIGHTS");
    weights.map(|place| (place.at + 1..=place.value_at()).collect()).unwrap_or_default()
}
