//! Specs and rewrite rules for string and HyperLogLog commands.

use bytes::Bytes;

use crate::{
    releases::{
        Pair, Since,
        since::{common, redis, valkey},
    },
    resp::{Command, integer},
    rules::{
        Rewriting,
        arity::{at_least, exactly},
        command, eval, is_word,
        key_uses::{
            Keys,
            Use::{Change, Read, Replace},
        },
        options::{self, End, Options, Start, between, option},
        rule::rule,
        scripts,
        spec::{FIRST, Spec, spec},
        without,
    },
};

pub const KEEPTTL: Since = common(6, 0);
const MSETEX: Since = redis(8, 4).valkey(9, 1);

#[rustfmt::skip]
pub const COMMANDS: &[Spec] = &[
    spec("APPEND", FIRST, exactly(3)),
    spec("DECR", FIRST, exactly(2)),
    spec("DECRBY", FIRST, exactly(3)),
    spec("GETSET", FIRST, exactly(3)).keys(&[(Replace, Keys::At(1))]),
    spec("INCR", FIRST, exactly(2)),
    spec("INCRBY", FIRST, exactly(3)),
    spec("INCRBYFLOAT", FIRST, exactly(3)),
    spec("MSET", FIRST, at_least(3).in_steps_of(2)).keys(&[(Replace, Keys::From(1, 2))]).elements(|_| 1, 2),
    spec("MSETNX", FIRST, at_least(3).in_steps_of(2)).keys(&[(Replace, Keys::From(1, 2))]),
    spec("PFADD", FIRST, at_least(2)).elements(|_| 2, 1),
    spec("PFCOUNT", FIRST, at_least(2)).keys(&[(Read, Keys::From(1, 1))]),
    spec("PFDEBUG", FIRST, exactly(3)).keys(&[(Change, Keys::At(2))]),
    spec("PFMERGE", FIRST, at_least(2)).keys(&[(Change, Keys::At(1)), (Read, Keys::From(2, 1))]),
    spec("PSETEX", FIRST, exactly(4)).keys(&[(Replace, Keys::At(1))]),
    spec("SETEX", FIRST, exactly(4)).keys(&[(Replace, Keys::At(1))]),
    spec("SETNX", FIRST, exactly(3)).keys(&[(Replace, Keys::At(1))]),
    spec("SETRANGE", FIRST, exactly(4)),
    spec("SET", FIRST, at_least(3))
        .keys(&[(Replace, Keys::At(1))])
        .sent_for(&["INCREX"])
        .options(&[SET_OPTIONS])
        // Masters send PXAT instead.
        .unsent_options(&["EXAT"])
        .rules(&[
            rule("set-get", "SET key value GET PXAT ms", common(7, 0)).measured().arguments(5).when(has_get)
                .replaced_by("SET without GET, which changes no data; 6.2 refuses it together with NX", drop_get),
            rule("set-condition", "SET key value IFEQ value", redis(8, 4).valkey(8, 1)).arguments(5).when(has_ifeq)
                .replaced_by("SET without the condition, which was true on the master", drop_condition),
            rule("set-condition", "SET key value IFNE value|IFDEQ digest|IFDNE digest", redis(8, 4))
                .arguments(5).when(has_other_condition)
                .replaced_by("SET without the condition, which was true on the master", drop_condition),
            rule("set-pxat", "SET key value PXAT ms", common(6, 2)).arguments(5).when(has_pxat)
                .replaced_by("SET key value; PEXPIREAT key ms", set_pxat),
            rule("set-keepttl", "SET key value KEEPTTL", KEEPTTL).arguments(4).when(has_keepttl)
                .replaced_by("a script: SET, then PEXPIREAT with the key's previous expiry", set_keepttl),
        ]),
    spec("MSETEX", MSETEX, at_least(4))
        .keys(&[(Replace, Keys::Counted(1, 2))])
        .options(&[MSETEX_OPTIONS])
        // Masters send PXAT instead.
        .unsent_options(&["EX", "PX"])
        .rules(&[
            rule("msetex", "MSETEX n key value … [NX|XX] [PXAT ms|EXAT s|KEEPTTL]", MSETEX)
                .arguments(4).when(has_pairs)
                .replaced_by("MSET; with an expiry or KEEPTTL, a SET for each key", msetex),
        ]),
    spec("INCREX", valkey(9, 2), at_least(2))
        .options(&[between(Start::At(2), End::Last, &[
            option("NX", valkey(9, 2)), option("XX", valkey(9, 2)), option("ENX", valkey(9, 2)), option("PERSIST", valkey(9, 2)),
            option("BYINT", valkey(9, 2)).takes(1), option("BYFLOAT", valkey(9, 2)).takes(1), option("SATURATE", valkey(9, 2)),
            option("LBOUND", valkey(9, 2)).takes(1), option("UBOUND", valkey(9, 2)).takes(1), option("EX", valkey(9, 2)).takes(1),
            option("PX", valkey(9, 2)).takes(1), option("EXAT", valkey(9, 2)).takes(1), option("PXAT", valkey(9, 2)).takes(1),
        ]).exclusive(&[&["NX", "XX"]])])
        .rules(&[
            rule("increx", "INCREX key [BYINT n] [NX|XX]", valkey(9, 2)).arguments(2).when(is_plain_increx)
                .replaced_by("INCRBY key n; the condition was true on the master", increx),
        ]),
];

#[rustfmt::skip]
const SET_OPTIONS: Options = between(Start::At(3), End::Last, &[
    option("NX", FIRST), option("XX", FIRST), option("EX", FIRST).takes(1), option("PX", FIRST).takes(1),
    option("KEEPTTL", KEEPTTL), option("GET", common(6, 2)),
    option("EXAT", common(6, 2)).takes(1), option("PXAT", common(6, 2)).takes(1),
    option("IFEQ", redis(8, 4).valkey(8, 1)).takes(1),
    option("IFNE", redis(8, 4)).takes(1), option("IFDEQ", redis(8, 4)).takes(1), option("IFDNE", redis(8, 4)).takes(1),
])
    // Every condition held on the master, so the last one suffices.
    .overriding(&[EXPIRIES, &["NX", "XX", "IFEQ", "IFNE", "IFDEQ", "IFDNE"]])
    .exclusive(CONTRADICTIONS);

#[rustfmt::skip]
const MSETEX_OPTIONS: Options = between(Start::AfterPairs(1), End::Last, &[
    option("NX", MSETEX), option("XX", MSETEX), option("KEEPTTL", MSETEX),
    option("EX", MSETEX).takes(1), option("PX", MSETEX).takes(1), option("EXAT", MSETEX).takes(1), option("PXAT", MSETEX).takes(1),
]).overriding(&[EXPIRIES]).exclusive(CONTRADICTIONS);

/// A master converts only the last of these to `PXAT`, so it may send different ones together.
pub const EXPIRIES: &[&str] = &["EX", "PX", "EXAT", "PXAT"];
const CONTRADICTIONS: &[&[&str]] =
    &[&["NX", "XX"], &["KEEPTTL", "EX"], &["KEEPTTL", "PX"], &["KEEPTTL", "EXAT"], &["KEEPTTL", "PXAT"]];

const CONDITIONS: [&str; 4] = ["IFEQ", "IFNE", "IFDEQ", "IFDNE"];

fn has_ifeq(set: &Command, _: &Pair) -> bool {
    SET_OPTIONS.has(set, "IFEQ")
}

fn has_other_condition(set: &Command, _: &Pair) -> bool {
    CONDITIONS.iter().skip(1).any(|condition| SET_OPTIONS.has(set, condition))
}

fn drop_condition(set: &Command, to: &mut Rewriting<'_>) {
    let condition = CONDITIONS.iter().find_map(|condition| SET_OPTIONS.find(set, condition));
    if let Some(place) = condition {
        to.emit(without(set, place.at, place.length));
    }
}

fn has_get(set: &Command, _: &Pair) -> bool {
    SET_OPTIONS.has(set, "GET")
}

fn drop_get(set: &Command, to: &mut Rewriting<'_>) {
    if let Some(place) = SET_OPTIONS.find(set, "GET") {
        to.emit(without(set, place.at, place.length));
    }
}

fn has_pxat(set: &Command, _: &Pair) -> bool {
    SET_OPTIONS.find(set, "PXAT").is_some_and(|place| place.value_at() < set.len())
}

fn set_pxat(set: &Command, to: &mut Rewriting<'_>) {
    let (Some(place), Some(key)) = (SET_OPTIONS.find(set, "PXAT"), set.get(1)) else { return };
    let Some(ms) = set.get(place.value_at()) else { return };
    to.emit(without(set, place.at, place.length));
    to.emit(command(["PEXPIREAT".into(), key.into(), ms.into()]));
}

fn has_keepttl(set: &Command, _: &Pair) -> bool {
    SET_OPTIONS.has(set, "KEEPTTL")
}

/// Rewrites `SET … KEEPTTL` as a script. Any condition (`NX`, `XX`) already held on the master, so it is dropped.
fn set_keepttl(set: &Command, to: &mut Rewriting<'_>) {
    let [_, key, value, ..] = set.as_slice() else { return };
    to.emit(eval(scripts::SET_KEEPTTL, std::slice::from_ref(key), [value.clone()]));
}

/// Returns the command that has to follow `SET key value KEEPTTL` for the effect of `set`, whose conditions held on the master.
pub fn expiry_after_keepttl(set: &Command) -> Option<Command> {
    let key = set.get(1)?;
    let last = SET_OPTIONS.find_last(set, EXPIRIES);
    for (option, name) in [("PXAT", "PEXPIREAT"), ("EXAT", "EXPIREAT"), ("PX", "PEXPIRE"), ("EX", "EXPIRE")] {
        if let Some(place) = last.filter(|place| is_word(set, place.at, option)) {
            return Some(command([name.into(), key.into(), set.get(place.value_at())?.into()]));
        }
    }
    (!SET_OPTIONS.has(set, "KEEPTTL")).then(|| command(["PERSIST".into(), key.into()]))
}

fn has_pairs(msetex: &Command, _: &Pair) -> bool {
    pairs(msetex).is_some()
}

/// Rewrites `MSETEX` as `MSET`, or as one `SET` per key if it has an expiry or `KEEPTTL`. Masters replicate it only if its
/// condition held, and always give the expiry as `PXAT` or `EXAT`.
fn msetex(msetex: &Command, to: &mut Rewriting<'_>) {
    let Some(pairs) = pairs(msetex) else { return };
    let value = |expiry| MSETEX_OPTIONS.find(msetex, expiry).and_then(|place| msetex.get(place.value_at()));
    let seconds = value("EXAT").and_then(|seconds| integer(seconds)?.checked_mul(1000));
    let ms = seconds.map(|ms| Bytes::from(ms.to_string())).or_else(|| value("PXAT").cloned());
    let keep = MSETEX_OPTIONS.has(msetex, "KEEPTTL");
    if ms.is_none() && !keep {
        let mut mset = command(["MSET".into()]);
        mset.extend(pairs.iter().cloned());
        return to.emit(mset);
    }
    for pair in pairs.as_chunks::<2>().0 {
        let mut set = command(["SET".into()]);
        set.extend(pair.iter().cloned());
        match &ms {
            Some(ms) => set.extend(command(["PXAT".into(), ms.into()])),
            None => set.extend(command(["KEEPTTL".into()])),
        }
        to.emit(set);
    }
}

/// Returns the key-value pairs of an `MSETEX`, or `None` if it has a relative expiry, which masters never replicate.
fn pairs(msetex: &Command) -> Option<&[Bytes]> {
    let relative = ["EX", "PX"].iter().any(|expiry| MSETEX_OPTIONS.has(msetex, expiry));
    let count = usize::try_from(integer(msetex.get(1)?)?).ok()?.checked_mul(2)?;
    msetex.get(2..)?.get(..count).filter(|_| !relative)
}

/// Returns whether an `INCREX` has no options other than `BYINT`, `NX` and `XX`. Masters replicate the other forms as `SET`.
fn is_plain_increx(increx: &Command, _: &Pair) -> bool {
    let lengths = ["BYINT", "NX", "XX"].iter().filter_map(|text| Some(options::find(increx, text)?.length));
    increx.len() == 2 + lengths.sum::<usize>()
}

fn increx(increx: &Command, to: &mut Rewriting<'_>) {
    let Some(key) = increx.get(1) else { return };
    let by = options::find(increx, "BYINT").and_then(|place| increx.get(place.value_at()));
    to.emit(command(["INCRBY".into(), key.into(), by.map_or("1".into(), Into::into)]));
}
