//! The commands for geospatial indexes.

use bytes::Bytes;

use super::{
    Rewriting, command, is_word,
    key_uses::{
        Keys,
        Use::{Read, Replace},
    },
    numbers::{HEX_REFUSED, hexadecimal},
    options::{self, CommandOption, End, Options, Place, Start, between, option},
    rule::rule,
    spec::{FIRST, Spec, spec},
};
use crate::{
    releases::{
        Pair, Since,
        since::{common, redis_patch, valkey},
    },
    resp::Command,
};

/// Storing the result of a search deletes the destination if the source is missing.
pub const GEO_STORE_DELETES: Since = redis_patch(6, 2, 6).redict(7, 2).valkey(7, 2);

#[rustfmt::skip]
pub const COMMANDS: &[Spec] = &[
    spec("GEOADD", FIRST)
        .options(&[between(Start::At(2), End::Number, &[
            option("NX", common(6, 2)), option("XX", common(6, 2)), option("CH", common(6, 2)),
        ])])
        // Masters send ZADD instead.
        .unsent_options(&["NX", "XX", "CH"]),
    spec("GEORADIUS", FIRST)
        .keys(&[(Read, Keys::At(1)), (Replace, Keys::Behind(&["STORE", "STOREDIST"]))])
        .floats(|_| vec![2, 3, 4])
        .options(&[between(Start::At(6), End::Last, RADIUS_WORDS)])
        .rules(&[
            hexadecimal("GEORADIUS key longitude latitude 0x10 …", HEX_REFUSED, 6),
            rule("geo-unit", "GEORADIUS key longitude latitude radius KM …", common(7, 0))
                .measured().arguments(6).when(has_capital_unit)
                .replaced_by("the same with the unit in lower case", lower_unit),
            rule("georadius-any", "GEORADIUS … COUNT n ANY STORE …", common(6, 2)).arguments(9).when(has_any)
                .replaced_by("nothing, because the result differs between servers", any).losing(&["geo-any"]),
            rule("georadius-store", "GEORADIUS … STORE|STOREDIST destination", GEO_STORE_DELETES)
                .measured().sent_from(GEO_STORE_DELETES).arguments(8).when(has_store)
                .replaced_by("DEL destination first, because a missing source deletes it only from 6.2.6 on", store),
        ]),
    spec("GEORADIUSBYMEMBER", FIRST)
        .keys(&[(Read, Keys::At(1)), (Replace, Keys::Behind(&["STORE", "STOREDIST"]))])
        .floats(|_| vec![3])
        .options(&[between(Start::At(5), End::Last, RADIUS_WORDS)])
        .rules(&[
            hexadecimal("GEORADIUSBYMEMBER key member 0x10 …", HEX_REFUSED, 5),
            rule("geo-unit", "GEORADIUSBYMEMBER key member radius KM …", common(7, 0))
                .measured().arguments(5).when(has_capital_unit)
                .replaced_by("the same with the unit in lower case", lower_unit),
            rule("georadius-any", "GEORADIUSBYMEMBER … COUNT n ANY STORE …", common(6, 2)).arguments(8).when(has_any)
                .replaced_by("nothing, because the result differs between servers", any).losing(&["geo-any"]),
            rule("georadius-store", "GEORADIUSBYMEMBER … STORE|STOREDIST destination", GEO_STORE_DELETES)
                .measured().sent_from(GEO_STORE_DELETES).arguments(7).when(has_store)
                .replaced_by("DEL destination first, because a missing source deletes it only from 6.2.6 on", store),
        ]),
    spec("GEOSEARCHSTORE", common(6, 2))
        .keys(&[(Replace, Keys::At(1)), (Read, Keys::At(2))])
        .floats(shape_places)
        .options(&[GEOSEARCHSTORE_OPTIONS])
        .rules(&[
            hexadecimal("GEOSEARCHSTORE … BYRADIUS 0x10 …", HEX_REFUSED, 8),
            rule("geo-unit", "GEOSEARCHSTORE … BYRADIUS radius KM|BYBOX width height KM", common(7, 0))
                .measured().arguments(8).when(has_capital_unit)
                .replaced_by("the same with the unit in lower case", lower_unit),
            rule("geosearchstore-polygon", "GEOSEARCHSTORE destination source BYPOLYGON …", valkey(9, 0))
                .arguments(6).when(has_polygon)
                .replaced_by("nothing, because no other store has a search by polygon", lose_polygon)
                .losing(&["geo-polygon"]),
            rule("geosearchstore", "GEOSEARCHSTORE destination source … BYRADIUS|BYBOX …", common(6, 2)).arguments(8)
                .replaced_by("DEL destination; GEORADIUS … STORE; nothing for BYBOX and ANY", geosearchstore)
                .losing(&["geo-box", "geo-any"]),
            rule("georadius-store", "GEOSEARCHSTORE destination source …", GEO_STORE_DELETES)
                .measured().sent_from(GEO_STORE_DELETES).arguments(8)
                .replaced_by("DEL destination first, because a missing source deletes it only from 6.2.6 on", search_store),
        ]),
];

#[rustfmt::skip]
const GEOSEARCHSTORE_OPTIONS: Options = between(Start::At(3), End::Last, &[
    option("FROMMEMBER", common(6, 2)).takes(1), option("FROMLONLAT", common(6, 2)).takes(2),
    option("BYRADIUS", common(6, 2)).takes(2), option("BYBOX", common(6, 2)).takes(3),
    option("BYPOLYGON", valkey(9, 0)).counted(2),
    option("ASC", common(6, 2)), option("DESC", common(6, 2)), option("COUNT", common(6, 2)).takes(1),
    option("ANY", common(6, 2)), option("STOREDIST", common(6, 2)),
]);

#[rustfmt::skip]
const RADIUS_WORDS: &[CommandOption] = &[
    option("WITHCOORD", FIRST), option("WITHDIST", FIRST), option("WITHHASH", FIRST), option("ASC", FIRST), option("DESC", FIRST),
    option("COUNT", FIRST).takes(1), option("ANY", common(6, 2)), option("STORE", FIRST).takes(1), option("STOREDIST", FIRST).takes(1),
];

/// Returns whether the unit of a distance has capitals, which releases before 7.0 refuse.
fn has_capital_unit(search: &Command, _: &Pair) -> bool {
    unit_at(search).and_then(|at| search.get(at)).is_some_and(|unit| unit.iter().any(u8::is_ascii_uppercase))
}

fn lower_unit(search: &Command, to: &mut Rewriting<'_>) {
    let mut older = search.clone();
    if let Some(unit) = unit_at(search).and_then(|at| older.get_mut(at)) {
        *unit = unit.to_ascii_lowercase().into();
    }
    to.emit(older);
}

fn unit_at(search: &Command) -> Option<usize> {
    if is_word(search, 0, "GEOSEARCHSTORE") {
        let shape = GEOSEARCHSTORE_OPTIONS
            .find(search, "BYRADIUS")
            .or_else(|| GEOSEARCHSTORE_OPTIONS.find(search, "BYBOX"));
        return shape.map(Place::value_at);
    }
    Some(if is_word(search, 0, "GEORADIUS") { 5 } else { 4 })
}

fn has_any(radius: &Command, _: &Pair) -> bool {
    options::of(radius).any(|options| options.has(radius, "ANY"))
}

fn any(radius: &Command, to: &mut Rewriting<'_>) {
    lose_any(to, destination(radius));
}

fn has_store(radius: &Command, _: &Pair) -> bool {
    destination(radius).is_some()
}

fn store(radius: &Command, to: &mut Rewriting<'_>) {
    if let (Some(destination), Some(source)) = (destination(radius), radius.get(1)) {
        delete_first(to, destination, source);
        to.emit_final(radius.clone());
    }
}

/// Returns the key under which a search is stored. If there are several, stores use the last one.
fn destination(radius: &Command) -> Option<&Bytes> {
    let place = options::of(radius).find_map(|options| options.find_last(radius, &["STORE", "STOREDIST"]))?;
    radius.get(place.value_at())
}

fn search_store(search: &Command, to: &mut Rewriting<'_>) {
    if let [_, destination, source, ..] = search.as_slice() {
        delete_first(to, destination, source);
        to.emit_final(search.clone());
    }
}

/// Deletes the destination first. A search of a missing key does that itself from 6.2.6 on; older releases keep it.
fn delete_first(to: &mut Rewriting<'_>, destination: &Bytes, source: &Bytes) {
    if destination != source && GEO_STORE_DELETES.has(to.pair.from) {
        to.emit(command(["DEL".into(), destination.into()]));
    }
}

fn lose_any(to: &mut Rewriting<'_>, destination: Option<&Bytes>) {
    to.lose("geo-any", "COUNT … ANY, whose result differs between servers", destination);
}

fn has_polygon(search: &Command, _: &Pair) -> bool {
    GEOSEARCHSTORE_OPTIONS.has(search, "BYPOLYGON")
}

fn lose_polygon(search: &Command, to: &mut Rewriting<'_>) {
    to.lose("geo-polygon", "a search by polygon, which no other store has", search.get(1));
}

/// Rewrites `GEOSEARCHSTORE destination source (FROMMEMBER m | FROMLONLAT lon lat) (BYRADIUS r unit | BYBOX w
/// h unit) [ASC|DESC] [COUNT n [ANY]] [STOREDIST]`, with the options in any order.
fn geosearchstore(search: &Command, to: &mut Rewriting<'_>) {
    let [_, destination, source, ..] = search.as_slice() else { return };
    let (mut from, mut radius, mut options, mut store) = (Vec::new(), Vec::new(), Vec::new(), "STORE");
    let mut name = "GEORADIUS";
    let mut at = 3;
    while at < search.len() {
        let take = |count: usize| search.iter().skip(at + 1).take(count).cloned();
        at += if is_word(search, at, "FROMMEMBER") {
            name = "GEORADIUSBYMEMBER";
            from = take(1).collect();
            2
        } else if is_word(search, at, "FROMLONLAT") {
            from = take(2).collect();
            3
        } else if is_word(search, at, "BYRADIUS") {
            radius = take(2).collect();
            3
        } else if is_word(search, at, "ASC") || is_word(search, at, "DESC") {
            options.extend(search.get(at).cloned());
            1
        } else if is_word(search, at, "COUNT") {
            options.extend(search.iter().skip(at).take(2).cloned());
            2
        } else if is_word(search, at, "STOREDIST") {
            store = "STOREDIST";
            1
        } else if is_word(search, at, "ANY") {
            return lose_any(to, Some(destination));
        } else if is_word(search, at, "BYBOX") {
            return to.lose("geo-box", "a search by box has no older form", Some(destination));
        } else {
            return to.lose("unknown-form", "GEOSEARCHSTORE with an unknown option", Some(destination));
        };
    }
    let mut older = command([name.into(), source.into()]);
    older.extend(from);
    older.extend(radius);
    older.extend(options);
    older.extend(command([store.into(), destination.into()]));
    delete_first(to, destination, source);
    to.emit_final(older);
}

/// Returns the places of the center and the size of a search.
fn shape_places(search: &Command) -> Vec<usize> {
    let found = ["FROMLONLAT", "BYRADIUS", "BYBOX", "BYPOLYGON"];
    let found = found.iter().filter_map(|word| GEOSEARCHSTORE_OPTIONS.find(search, word));
    found.flat_map(|place| place.at + 1..=place.value_at()).collect()
}
