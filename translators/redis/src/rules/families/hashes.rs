//! Specs and rewrite rules for hash commands.

use bytes::Bytes;

use super::{keys::EXCLUSIVE_CONDITIONS, strings::EXPIRIES};
use crate::{
    releases::{
        Pair, Since,
        since::{redis, valkey},
    },
    resp::{Command, integer},
    rules::{
        Rewriting,
        arity::{at_least, exactly},
        command, eval, find_word, is_word, nothing,
        options::{End, List, Options, Place, Start, between, option},
        rule::rule,
        scripts,
        spec::{FIRST, Spec, spec},
        without,
    },
};

/// Releases that support hash field expiry.
pub const FIELD_TTLS: Since = redis(7, 4).valkey(9, 0);
const HSETEX: Since = redis(8, 0).valkey(9, 0);

#[rustfmt::skip]
pub const COMMANDS: &[Spec] = &[
    spec("HDEL", FIRST, at_least(3)).elements(|_| 2, 1).sent_for(&["HEXPIRE", "HEXPIREAT", "HGETEX", "HPEXPIRE"]),
    spec("HINCRBY", FIRST, exactly(4)),
    spec("HINCRBYFLOAT", FIRST, exactly(4)),
    spec("HMSET", FIRST, at_least(4).in_steps_of(2)).elements(|_| 2, 2),
    spec("HSET", FIRST, at_least(4).in_steps_of(2)).elements(|_| 2, 2),
    spec("HSETNX", FIRST, exactly(4)),
    spec("HSETEX", HSETEX, at_least(6))
        .options(&[HSETEX_OPTIONS])
        // Masters send no condition and PXAT instead.
        .unsent_options(&["NX", "XX", "EX", "PX", "EXAT"])
        .rules(&[
            rule("hash-option-order", "HSETEX key FIELDS n field value … option …", redis(8, 6))
                .measured().arguments(6).when(has_options_last)
                .replaced_by("HSETEX with the options before FIELDS", options_first),
            rule("hsetex-keepttl", "HSETEX key KEEPTTL FIELDS n field value …", HSETEX).arguments(6).when(has_keepttl)
                .replaced_by("HSET; for releases with field TTLs, a script that restores them", hsetex_keepttl),
            rule("hsetex", "HSETEX key [FNX|FXX] [PXAT ms] FIELDS n field value …", HSETEX).arguments(5).when(is_sent)
                .replaced_by("HSET; HPEXPIREAT", hsetex),
        ]),
    spec("HPEXPIREAT", FIELD_TTLS, at_least(6))
        .sent_for(&["HEXPIRE", "HEXPIREAT", "HGETEX", "HPEXPIRE"])
        .options(&[EXPIRY_OPTIONS])
        .rules(&[
            rule("hash-option-order", "HPEXPIREAT key ms FIELDS n field … condition", redis(8, 6))
                .measured().arguments(7).when(has_options_last)
                .replaced_by("HPEXPIREAT with the condition before FIELDS", options_first),
            rule("hash-expiry-conditions", "HPEXPIREAT key ms XX GT|LT FIELDS n field …", valkey(9, 0))
                .measured().arguments(8).when(has_two_conditions)
                .replaced_by("the same without XX, which GT implies; nothing for LT", one_condition)
                .losing(&["unknown-form"]),
            rule("hpexpireat", "HPEXPIREAT key ms [condition] FIELDS n field …", FIELD_TTLS).arguments(6)
                .replaced_by("nothing; the master still sends HDEL when the fields expire", hpexpireat)
                .losing(&["hash-field-ttl"]),
        ]),
    spec("HGETDEL", redis(8, 0).valkey(9, 1), at_least(5))
        .options(&[between(Start::At(2), End::At("FIELDS"), &[]).then(List::Counted(1))])
        .rules(&[
            rule("hgetdel", "HGETDEL key FIELDS n field …", redis(8, 0).valkey(9, 1)).arguments(5).when(has_fields)
                .replaced_by("HDEL key field …", hgetdel),
        ]),
    spec("HPERSIST", FIELD_TTLS, at_least(5))
        .sent_for(&["HGETEX"])
        .options(&[between(Start::At(2), End::At("FIELDS"), &[]).then(List::Counted(1))])
        .rules(&[
            rule("hpersist", "HPERSIST key FIELDS n field …", FIELD_TTLS).arguments(5)
                .replaced_by("nothing, because the replica has no field TTLs", nothing),
        ]),
];

#[rustfmt::skip]
const HSETEX_OPTIONS: Options = between(Start::At(2), End::At("FIELDS"), &[
    option("FNX", HSETEX), option("FXX", HSETEX), option("NX", valkey(9, 1)), option("XX", valkey(9, 1)), option("KEEPTTL", HSETEX),
    option("EX", HSETEX).takes(1), option("PX", HSETEX).takes(1), option("EXAT", HSETEX).takes(1), option("PXAT", HSETEX).takes(1),
]).then(List::Counted(2))
    .overriding(&[EXPIRIES])
    .exclusive(&[
        &["FNX", "FXX"], &["NX", "XX"], &["KEEPTTL", "EX"], &["KEEPTTL", "PX"], &["KEEPTTL", "EXAT"], &["KEEPTTL", "PXAT"],
    ]);

#[rustfmt::skip]
const EXPIRY_OPTIONS: Options = between(Start::At(3), End::At("FIELDS"), &[
    option("NX", FIELD_TTLS), option("XX", FIELD_TTLS), option("GT", FIELD_TTLS), option("LT", FIELD_TTLS),
]).then(List::Counted(1)).exclusive(EXCLUSIVE_CONDITIONS);

/// Index of the first option in `HSETEX key …`. The options end at `FIELDS`.
const OPTIONS_AT: usize = 2;

/// Returns whether options follow the field list. Most releases accept options only before it, and older ones misread trailing
/// options as more fields.
fn has_options_last(of: &Command, _: &Pair) -> bool {
    fields_end(of).is_some_and(|end| end < of.len())
}

fn options_first(of: &Command, to: &mut Rewriting<'_>) {
    let Some((start, end)) = find_word(of, OPTIONS_AT, "FIELDS").zip(fields_end(of)) else { return };
    let mut ordered = of.clone();
    if let Some(rest) = ordered.get_mut(start..) {
        rest.rotate_left(end - start);
    }
    to.emit(ordered);
}

/// Returns the index just past `FIELDS n field …`. In `HSETEX`, each field is followed by a value.
fn fields_end(of: &Command) -> Option<usize> {
    let start = find_word(of, OPTIONS_AT, "FIELDS")?;
    let count = usize::try_from(integer(of.get(start + 1)?)?).ok()?;
    let width = if is_word(of, 0, "HSETEX") { 2 } else { 1 };
    count.checked_mul(width)?.checked_add(start + 2).filter(|end| *end <= of.len())
}

fn has_fields(of: &Command, _: &Pair) -> bool {
    fields(of).is_some()
}

fn has_keepttl(hsetex: &Command, _: &Pair) -> bool {
    HSETEX_OPTIONS.has(hsetex, "KEEPTTL") && fields(hsetex).is_some()
}

fn hsetex_keepttl(hsetex: &Command, to: &mut Rewriting<'_>) {
    let (Some(key), Some(pairs)) = (hsetex.get(1), fields(hsetex)) else { return };
    if FIELD_TTLS.has(to.pair.to) {
        to.emit(eval(scripts::HSET_KEEPTTL, std::slice::from_ref(key), pairs.iter().cloned()));
    } else {
        to.emit(hset(key, pairs));
    }
}

/// Returns whether this `HSETEX` has a form that masters replicate, in which any expiry is given as `PXAT`.
fn is_sent(hsetex: &Command, _: &Pair) -> bool {
    fields(hsetex).is_some() && !["EX", "PX", "EXAT"].iter().any(|expiry| HSETEX_OPTIONS.has(hsetex, expiry))
}

/// Rewrites `HSETEX` as `HSET` and `HPEXPIREAT`. Any condition (`FNX`, `FXX`) already held on the master, so it is dropped.
fn hsetex(hsetex: &Command, to: &mut Rewriting<'_>) {
    let (Some(key), Some(pairs)) = (hsetex.get(1), fields(hsetex)) else { return };
    to.emit(hset(key, pairs));
    if let Some(ms) = HSETEX_OPTIONS.find(hsetex, "PXAT").map(Place::value_at).and_then(|at| hsetex.get(at)) {
        let names: Vec<_> = pairs.iter().step_by(2).cloned().collect();
        let mut expire = command([
            "HPEXPIREAT".into(),
            key.into(),
            ms.into(),
            "FIELDS".into(),
            names.len().to_string().into(),
        ]);
        expire.extend(names);
        to.emit(expire);
    }
}

fn hgetdel(hgetdel: &Command, to: &mut Rewriting<'_>) {
    let (Some(key), Some(names)) = (hgetdel.get(1), fields(hgetdel)) else { return };
    let mut hdel = command(["HDEL".into(), key.into()]);
    hdel.extend(names.iter().cloned());
    to.emit(hdel);
}

/// Returns whether a replica with field TTLs would get `XX` together with `GT` or `LT`, which only Valkey accepts.
fn has_two_conditions(hpexpireat: &Command, pair: &Pair) -> bool {
    let has = |text| EXPIRY_OPTIONS.has(hpexpireat, text);
    FIELD_TTLS.has(pair.to) && has("XX") && (has("GT") || has("LT"))
}

/// A field without a TTL fails `GT` but passes `LT`. Valkey also sends the fields that failed, so the condition must stay exact.
fn one_condition(hpexpireat: &Command, to: &mut Rewriting<'_>) {
    match EXPIRY_OPTIONS.find(hpexpireat, "XX").filter(|_| EXPIRY_OPTIONS.has(hpexpireat, "GT")) {
        Some(place) => to.emit(without(hpexpireat, place.at, place.length)),
        None => {
            to.lose("unknown-form", "HPEXPIREAT with XX and LT, which the replica refuses", hpexpireat.get(1))
        }
    }
}

fn hpexpireat(hpexpireat: &Command, to: &mut Rewriting<'_>) {
    let count = fields(hpexpireat).map_or(0, <[Bytes]>::len);
    let fields = if count == 1 { "field" } else { "fields" };
    to.lose("hash-field-ttl", format!("the TTL of {count} hash {fields}"), hpexpireat.get(1));
}

fn hset(key: &Bytes, pairs: &[Bytes]) -> Command {
    let mut hset = command(["HSET".into(), key.into()]);
    hset.extend(pairs.iter().cloned());
    hset
}

/// Returns the arguments after `FIELDS n`.
fn fields(of: &Command) -> Option<&[Bytes]> {
    of.get(find_word(of, OPTIONS_AT, "FIELDS")? + 2..)
}
