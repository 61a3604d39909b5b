//! Specs and rewrite rules for geospatial commands.

use bytes::Bytes;

use crate::{
    releases::{
        Pair, Since,
        since::{common, redis_patch, valkey},
    },
    resp::{Command, integer},
    rules::{
        Rewriting,
        arity::at_least,
        command, is_word,
        key_uses::{
            Keys,
            Use::{Read, Replace},
        },
        numbers::{HEX_REFUSED, float, hexadecimal},
        options::{self, CommandOption, End, List, Options, Place, Start, between, option},
        rule::rule,
        spec::{FIRST, Spec, spec},
        word,
    },
};

/// Releases in which storing a search result deletes the destination if the source key is missing.
pub const GEO_STORE_DELETES: Since = redis_patch(6, 2, 6).redict(7, 2).valkey(7, 2);
/// Releases whose searches find every member in the area, except near the poles. Older releases miss some members at the edge.
const FINDS_ALL: Since = redis_patch(6, 2, 7).redict(7, 2).valkey(7, 2);
const WIDER_SEARCH: &str =
    "DEL destination; a wider search, from which sorted set commands remove the surplus";
/// Factor by which a search radius is enlarged, so that an older release finds every member within the original radius.
const WIDENING: f64 = 1.5;
/// Largest radius that gives a reliable result, as a fraction of the distance to the pole (strictly, the ratio of their sines).
const POLE_FRACTION_MAX: f64 = 0.92;
/// The maximum latitude of a geospatial member, in degrees.
const LATITUDE_MAX: f64 = 85.051_128_78;
const EARTH_RADIUS_METERS: f64 = 6_372_797.560_856;

#[rustfmt::skip]
pub const COMMANDS: &[Spec] = &[
    spec("GEOADD", FIRST, at_least(5))
        .options(&[between(Start::At(2), End::Number, &[
            option("NX", common(6, 2)), option("XX", common(6, 2)), option("CH", common(6, 2)),
        ]).then(List::Numbered(3))])
        // Masters send ZADD instead.
        .unsent_options(&["NX", "XX", "CH"]),
    spec("GEORADIUS", FIRST, at_least(6))
        .keys(&[(Read, Keys::At(1)), (Replace, Keys::Behind(&["STORE", "STOREDIST"]))])
        .floats(|_| vec![2, 3, 4])
        .options(&[between(Start::At(6), End::Last, RADIUS_WORDS).overriding(RADIUS_SETTINGS)])
        .rules(&[
            hexadecimal("GEORADIUS key longitude latitude 0x10 …", HEX_REFUSED, 6),
            rule("geo-unit", "GEORADIUS key longitude latitude radius KM …", common(7, 0))
                .measured().arguments(6).when(has_capital_unit)
                .replaced_by("the same with the unit in lower case", lower_unit),
            rule("georadius-any", "GEORADIUS … COUNT n ANY STORE …", common(6, 2)).arguments(9).when(has_any)
                .replaced_by("nothing, because the result differs between servers", any).losing(&["geo-any"]),
            rule("georadius-store", "GEORADIUS … STORE|STOREDIST destination", FINDS_ALL)
                .measured().sent_from(common(6, 2)).arguments(8).when(has_store)
                .replaced_by(WIDER_SEARCH, store_circle).losing(&["geo-wide", "geo-any"]),
        ]),
    spec("GEORADIUSBYMEMBER", FIRST, at_least(5))
        .keys(&[(Read, Keys::At(1)), (Replace, Keys::Behind(&["STORE", "STOREDIST"]))])
        .floats(|_| vec![3])
        .options(&[between(Start::At(5), End::Last, RADIUS_WORDS).overriding(RADIUS_SETTINGS)])
        .rules(&[
            hexadecimal("GEORADIUSBYMEMBER key member 0x10 …", HEX_REFUSED, 5),
            rule("geo-unit", "GEORADIUSBYMEMBER key member radius KM …", common(7, 0))
                .measured().arguments(5).when(has_capital_unit)
                .replaced_by("the same with the unit in lower case", lower_unit),
            rule("georadius-any", "GEORADIUSBYMEMBER … COUNT n ANY STORE …", common(6, 2)).arguments(8).when(has_any)
                .replaced_by("nothing, because the result differs between servers", any).losing(&["geo-any"]),
            rule("georadius-store", "GEORADIUSBYMEMBER … STORE|STOREDIST destination", FINDS_ALL)
                .measured().sent_from(common(6, 2)).arguments(7).when(has_store)
                .replaced_by(WIDER_SEARCH, store_circle).losing(&["geo-wide", "geo-any"]),
        ]),
    spec("GEOSEARCHSTORE", common(6, 2), at_least(7))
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
                .replaced_by("nothing, because no other server has a search by polygon", lose_polygon)
                .losing(&["geo-polygon"]),
            rule("geosearchstore", "GEOSEARCHSTORE destination source … BYRADIUS|BYBOX …", common(6, 2)).arguments(8)
                .replaced_by("as GEORADIUS … STORE; nothing for BYBOX and ANY", geosearchstore)
                .losing(&["geo-box", "geo-any", "geo-wide"]),
            rule("georadius-store", "GEOSEARCHSTORE destination source …", FINDS_ALL)
                .measured().sent_from(FINDS_ALL).arguments(8)
                .replaced_by("GEORADIUS … STORE; for BYBOX, DEL destination first", search_store).losing(&["geo-wide", "geo-any"]),
        ]),
];

#[rustfmt::skip]
const GEOSEARCHSTORE_OPTIONS: Options = between(Start::At(3), End::Last, &[
    option("FROMMEMBER", common(6, 2)).takes(1), option("FROMLONLAT", common(6, 2)).takes(2),
    option("BYRADIUS", common(6, 2)).takes(2), option("BYBOX", common(6, 2)).takes(3),
    option("BYPOLYGON", valkey(9, 0)).counted(2),
    option("ASC", common(6, 2)), option("DESC", common(6, 2)), option("COUNT", common(6, 2)).takes(1),
    option("ANY", common(6, 2)), option("STOREDIST", common(6, 2)),
])
    .overriding(&[&["FROMMEMBER"], &["FROMLONLAT"], &["BYRADIUS"], &["BYBOX"], &["ASC", "DESC"], &["COUNT"]])
    .exclusive(&[&["FROMMEMBER", "FROMLONLAT"], &["BYRADIUS", "BYBOX", "BYPOLYGON"]]);

#[rustfmt::skip]
const RADIUS_WORDS: &[CommandOption] = &[
    option("WITHCOORD", FIRST), option("WITHDIST", FIRST), option("WITHHASH", FIRST), option("ASC", FIRST), option("DESC", FIRST),
    option("COUNT", FIRST).takes(1), option("ANY", common(6, 2)), option("STORE", FIRST).takes(1), option("STOREDIST", FIRST).takes(1),
];
const RADIUS_SETTINGS: &[&[&str]] = &[&["ASC", "DESC"], &["COUNT"], &["STORE", "STOREDIST"]];

/// Returns whether the distance unit contains uppercase letters, which releases before 7.0 reject.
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

fn has_store(radius: &Command, pair: &Pair) -> bool {
    // Both ends of a link within 6.2.0 to 6.2.5 miss the same members.
    destination(radius).is_some() && (GEO_STORE_DELETES.has(pair.from) || !common(6, 2).has(pair.to))
}

/// Rewrites `GEORADIUS` or `GEORADIUSBYMEMBER` as a wider search plus trimming, so that a release that misses members at the edge
/// still stores the complete result.
fn store_circle(search: &Command, to: &mut Rewriting<'_>) {
    let (Some(destination), Some(source), Some(unit)) = (destination(search), search.get(1), unit_at(search))
    else {
        return;
    };
    let last = |words: &[&str]| options::of(search).find_map(|options| options.find_last(search, words));
    let has = |words: &[&str]| {
        last(words).is_some_and(|place| words.first().is_some_and(|word| is_word(search, place.at, word)))
    };
    if has(&["ANY"]) {
        return lose_any(to, Some(destination));
    }
    let latitude = latitude_at(search, is_word(search, 0, "GEORADIUS").then_some(3));
    let extent = angle(search, unit - 1, unit);
    let is_exact = is_certain(latitude, extent) && can_search(to.pair, latitude, extent * WIDENING);
    let radius = float(search, unit - 1).filter(|_| is_exact);
    let stores_distances = has(&["STOREDIST", "STORE"]);
    // The distances would replace the positions before they are copied.
    let Some(radius) = radius.filter(|_| stores_distances || destination != source) else {
        return lose_wide(to, destination);
    };
    let mut wider: Command = search.iter().take(unit - 1).cloned().collect();
    wider.extend([(radius * WIDENING).to_string().into(), word(search, unit).to_ascii_lowercase().into()]);
    wider.extend(command(["STOREDIST".into(), destination.into()]));
    delete_first(to, destination, source);
    to.emit_final(wider);
    to.emit_final(command([
        "ZREMRANGEBYSCORE".into(),
        destination.into(),
        format!("({radius}").into(),
        "+inf".into(),
    ]));
    if let Some(count) = last(&["COUNT"]).and_then(|place| integer(search.get(place.value_at())?)) {
        let [first, end] = if has(&["DESC", "ASC"]) { [0, -1 - count] } else { [count, -1] };
        to.emit_final(command([
            "ZREMRANGEBYRANK".into(),
            destination.into(),
            first.to_string().into(),
            end.to_string().into(),
        ]));
    }
    if !stores_distances {
        let mut positions = command([
            "ZINTERSTORE".into(),
            destination.into(),
            "2".into(),
            destination.into(),
            source.into(),
        ]);
        positions.extend(command(["WEIGHTS".into(), "0".into(), "1".into()]));
        to.emit_final(positions);
    }
}

/// Returns the absolute latitude of the search center, in radians. If the center is a member, whose position is unknown, returns
/// the maximum latitude.
fn latitude_at(search: &Command, at: Option<usize>) -> f64 {
    at.and_then(|at| float(search, at)).unwrap_or(LATITUDE_MAX).abs().to_radians()
}

/// Converts the distance in argument `at`, whose unit is in argument `unit`, to an angle on the earth in radians.
fn angle(search: &Command, at: usize, unit: usize) -> f64 {
    let meters = match &*word(search, unit) {
        b"KM" => 1000.0,
        b"MI" => 1609.34,
        b"FT" => 0.3048,
        _ => 1.0,
    };
    float(search, at).unwrap_or(f64::INFINITY) * meters / EARTH_RADIUS_METERS
}

/// Returns whether newer releases find every member of a circle. Near a pole they miss some, and not the same ones as older
/// releases.
fn is_certain(latitude: f64, radius: f64) -> bool {
    radius < std::f64::consts::FRAC_PI_2 && radius.sin() <= POLE_FRACTION_MAX * latitude.cos()
}

/// Returns whether the receiver can search this circle correctly. Since 6.2, a circle that covers a pole gets an inverted
/// bounding box.
fn can_search(pair: &Pair, latitude: f64, radius: f64) -> bool {
    !common(6, 2).has(pair.to) || latitude + radius < std::f64::consts::FRAC_PI_2
}

fn lose_wide(to: &mut Rewriting<'_>, destination: &Bytes) {
    to.lose("geo-wide", "a search whose result differs between these releases", Some(destination));
}

/// Returns the destination key of a search. If several are given, servers use the last.
fn destination(radius: &Command) -> Option<&Bytes> {
    let place = options::of(radius).find_map(|options| options.find_last(radius, &["STORE", "STOREDIST"]))?;
    radius.get(place.value_at())
}

/// Rewrites `GEOSEARCHSTORE` for a release that supports the command but computes the search area from the shape's diagonal
/// alone.
fn search_store(search: &Command, to: &mut Rewriting<'_>) {
    let find = |word| GEOSEARCHSTORE_OPTIONS.find(search, word);
    let ([_, destination, source, ..], Some(shape), None) = (search.as_slice(), find("BYBOX"), find("ANY"))
    else {
        return geosearchstore(search, to);
    };
    let latitude = latitude_at(search, find("FROMLONLAT").map(Place::value_at));
    let [east, north] = [1, 2].map(|at| angle(search, shape.at + at, shape.value_at()) / 2.0);
    let diagonal = east.hypot(north);
    let corner = 2.0 * ((east / 2.0).sin() / (latitude + north).cos()).asin();
    if !(is_certain(latitude, diagonal) && corner <= diagonal / latitude.cos()) {
        return lose_wide(to, destination);
    }
    delete_first(to, destination, source);
    to.emit_final(search.clone());
}

/// Emits a `DEL` of the destination before the search. Since 6.2.6, searching a missing source deletes the destination, but older
/// releases keep it.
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
    to.lose("geo-polygon", "a search by polygon, which no other server has", search.get(1));
}

/// Rewrites `GEOSEARCHSTORE destination source (FROMMEMBER m | FROMLONLAT lon lat) (BYRADIUS r unit | BYBOX w
/// h unit) [ASC|DESC] [COUNT n [ANY]] [STOREDIST]`, with the options in any order.
fn geosearchstore(search: &Command, to: &mut Rewriting<'_>) {
    let [_, destination, source, ..] = search.as_slice() else { return };
    let mut from = Vec::new();
    let mut radius = Vec::new();
    let mut options = Vec::new();
    let mut store = "STORE";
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
    store_circle(&older, to);
}

/// Returns the indices of the arguments that give a search's center and size.
fn shape_places(search: &Command) -> Vec<usize> {
    let found = ["FROMLONLAT", "BYRADIUS", "BYBOX", "BYPOLYGON"];
    let found = found.iter().filter_map(|word| GEOSEARCHSTORE_OPTIONS.find(search, word));
    found.flat_map(|place| place.at + 1..=place.value_at()).collect()
}
