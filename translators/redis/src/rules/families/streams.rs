//! Specs and rewrite rules for stream commands.

use bytes::Bytes;

use crate::{
    releases::{
        Pair, Since,
        since::{common, redis, redis_patch},
    },
    resp::{Command, integer},
    rules::{
        Rewriting,
        arity::{at_least, exactly},
        command, eval, find_word, is_word,
        key_uses::{Keys, Use::Change},
        options::{End, List, Options, Place, Start, between, numbers_from, option},
        rule::rule,
        scripts,
        spec::{FIRST, Spec, spec},
        without, word,
    },
};

/// Releases in which `XADD` and `XTRIM` accept `KEEPREF`, `DELREF` and `ACKED`, which control consumer group references to
/// trimmed entries.
const TRIM_REFERENCES: Since = redis(8, 2);
/// Releases that have `XDELEX` and `XACKDEL`, which can delete stream entries along with their consumer group references.
const XDELEX: Since = redis(8, 2).valkey(9, 2);
const XNACK: Since = redis(8, 8);

#[rustfmt::skip]
pub const COMMANDS: &[Spec] = &[
    spec("XACK", FIRST, at_least(4)).elements(|_| 3, 1).options(&[numbers_from(3)]),
    spec("XDEL", FIRST, at_least(3)).elements(|_| 2, 1).options(&[numbers_from(2)]),
    spec("XREADGROUP", FIRST, at_least(7))
        .keys(&[(Change, Keys::Streams)])
        .options(&[between(Start::At(1), End::At("STREAMS"), &[
            option("GROUP", FIRST).takes(2), option("COUNT", FIRST).takes(1), option("BLOCK", FIRST).takes(1), option("NOACK", FIRST),
        ]).then(List::Streams)])
        // Masters send XCLAIM and XGROUP instead.
        .unsent_options(&["GROUP", "COUNT", "MAXCOUNT", "MAXSIZE", "BLOCK", "CLAIM", "NOACK", "STREAMS"]),
    spec("XADD", FIRST, at_least(5))
        .options(&[XADD_OPTIONS])
        .rules(&[
            rule("xadd-idempotent", "XADD key … IDMP producer id|IDMPAUTO producer …", redis(8, 6))
                .arguments(7).when(is_idempotent)
                .replaced_by("XADD without the option; nothing for a refused duplicate, which has the ID `*`", xadd_idempotent)
                .losing(&["stream-idempotence"]),
            rule("xadd-references", "XADD key … KEEPREF|DELREF|ACKED …", TRIM_REFERENCES)
                .arguments(6).when(has_references)
                .replaced_by("XADD without the option; for DELREF and ACKED, then a script: XACK and XTRIM", xadd_references)
                .losing(&["stream-counters"]),
            rule("xadd-nomkstream", "XADD key NOMKSTREAM …", common(6, 2)).arguments(6).when(has_nomkstream)
                .replaced_by("XADD without the option; the stream exists on the master", drop_nomkstream),
            rule("xadd-limit", "XADD key MAXLEN|MINID = n LIMIT n …", common(6, 2)).arguments(8).when(has_limit)
                .replaced_by("XADD without the option; the master sends the length to which it trimmed", drop_limit),
            rule("xadd-minid", "XADD key MINID [=] id …", common(6, 2)).arguments(7).when(has_minid)
                .replaced_by("XADD without the option; XTRIM MINID", xadd_minid),
        ]),
    spec("XTRIM", FIRST, at_least(4))
        .options(&[XTRIM_OPTIONS])
        .rules(&[
            rule("xtrim-references", "XTRIM key MAXLEN|MINID n KEEPREF|DELREF|ACKED", TRIM_REFERENCES)
                .arguments(5).when(has_references)
                .replaced_by("XTRIM without the option; for DELREF and ACKED, a script: XACK and XTRIM", xtrim_references)
                .losing(&["stream-counters"]),
            rule("xtrim-limit", "XTRIM key MAXLEN|MINID = n LIMIT n", common(6, 2)).arguments(6).when(has_limit)
                .replaced_by("XTRIM without the option", drop_limit),
            rule("xtrim-minid", "XTRIM key MINID [=] id", common(6, 2)).arguments(4).when(has_minid)
                .replaced_by("a script: count the entries before the ID, XTRIM MAXLEN", xtrim_minid),
        ]),
    spec("XDELEX", XDELEX, at_least(5))
        .options(&[between(Start::At(2), End::At("IDS"), &[
            option("KEEPREF", XDELEX), option("DELREF", XDELEX), option("ACKED", XDELEX),
        ]).then(List::Counted(1)).exclusive(&[&REFERENCES])])
        .rules(&[
            rule("xdelex", "XDELEX key [KEEPREF|DELREF|ACKED] IDS n id …", XDELEX).arguments(5).when(has_ids)
                .replaced_by("XDEL; for DELREF and ACKED, a script: XACK in every group, XDEL", xdelex),
        ]),
    spec("XACKDEL", XDELEX, at_least(6))
        .options(&[between(Start::At(3), End::At("IDS"), &[
            option("KEEPREF", XDELEX), option("DELREF", XDELEX), option("ACKED", XDELEX),
        ]).then(List::Counted(1)).exclusive(&[&REFERENCES])])
        .rules(&[
            rule("xackdel", "XACKDEL key group [KEEPREF|DELREF|ACKED] IDS n id …", XDELEX).arguments(6).when(has_ids)
                .replaced_by("a script: XDEL of the entries that XACK found pending", xackdel),
        ]),
    spec("XCFGSET", redis(8, 6), at_least(2))
        .options(&[between(Start::At(2), End::Last, &[
            option("IDMP-DURATION", redis(8, 6)).takes(1), option("IDMP-MAXSIZE", redis(8, 6)).takes(1),
        ])])
        .rules(&[
            rule("xcfgset", "XCFGSET key IDMP-DURATION s IDMP-MAXSIZE n", redis(8, 6)).arguments(3)
                .replaced_by("nothing", forget_idempotency).losing(&["stream-idempotence"]),
        ]),
    spec("XIDMPRECORD", redis_patch(8, 6, 2), exactly(5))
        .rules(&[
            rule("xidmprecord", "XIDMPRECORD key producer id entry", redis_patch(8, 6, 2)).arguments(3)
                .replaced_by("nothing", forget_idempotency).losing(&["stream-idempotence"]),
        ]),
    spec("XNACK", XNACK, at_least(7))
        .options(&[between(Start::At(3), End::Last, &[
            option("SILENT", XNACK), option("FAIL", XNACK), option("FATAL", XNACK), option("IDS", XNACK).counted(1),
            option("RETRYCOUNT", XNACK).takes(1), option("FORCE", XNACK),
        ]).exclusive(&[&["SILENT", "FAIL", "FATAL"]])])
        .rules(&[
            rule("xnack", "XNACK key group SILENT|FAIL|FATAL IDS n id …", XNACK).arguments(6)
                .replaced_by("nothing; the entries stay with their consumer", xnack).losing(&["stream-nacked"]),
        ]),
    spec("XGROUP", FIRST, at_least(4))
        .keys(&[(Change, Keys::At(2))])
        .options(&[
            between(Start::At(1), End::One, &[
                option("CREATE", FIRST), option("SETID", FIRST), option("DESTROY", FIRST), option("DELCONSUMER", FIRST),
                option("CREATECONSUMER", common(6, 2)),
            ]),
            between(Start::Of("DESTROY", 4), End::Last, &[]),
            between(Start::At(5), End::Last, &[option("MKSTREAM", FIRST), option("ENTRIESREAD", common(7, 0)).takes(1)])
                .overriding(&[&["ENTRIESREAD"]]),
        ])
        .rules(&[
            rule("xgroup-createconsumer", "XGROUP CREATECONSUMER key group consumer", common(6, 2))
                .arguments(5).when(is_createconsumer)
                .replaced_by("XREADGROUP behind the consumer's history, which creates the consumer", createconsumer),
            rule("xgroup-entriesread", "XGROUP CREATE|SETID … ENTRIESREAD n", common(7, 0))
                .arguments(7).when(has_entriesread)
                .replaced_by("XGROUP without the option", drop_entriesread).losing(&["stream-counters"]),
        ]),
    spec("XSETID", FIRST, at_least(3))
        .options(&[between(Start::At(3), End::Last, &[
            option("ENTRIESADDED", common(7, 0)).takes(1), option("MAXDELETEDID", common(7, 0)).takes(1),
        ]).overriding(&[&["ENTRIESADDED"], &["MAXDELETEDID"]])])
        .rules(&[
            rule("xsetid-counters", "XSETID key id ENTRIESADDED n MAXDELETEDID id", common(7, 0)).arguments(4)
                .replaced_by("XSETID key id", drop_setid_counters).losing(&["stream-counters"]),
        ]),
    spec("XCLAIM", FIRST, at_least(6))
        .sent_for(&["XAUTOCLAIM"])
        .options(&[between(Start::AfterNumbers(5), End::Last, &[
            option("IDLE", FIRST).takes(1), option("TIME", FIRST).takes(1), option("RETRYCOUNT", FIRST).takes(1),
            option("FORCE", FIRST), option("JUSTID", FIRST), option("LASTID", FIRST).takes(1),
        ])])
        .rules(&[
            rule("xclaim-deleted", "XCLAIM … of an entry that may be deleted", common(7, 0))
                .measured().sent_from(common(7, 0)).arguments(6).when(is_propagated_claim)
                .replaced_by("XACK; XCLAIM, which takes no deleted entry then", xclaim),
        ]),
];

#[rustfmt::skip]
const XADD_OPTIONS: Options = between(Start::At(2), End::Number, &[
    option("MAXLEN", FIRST).threshold(), option("MINID", common(6, 2)).threshold(), option("LIMIT", common(6, 2)).takes(1),
    option("NOMKSTREAM", common(6, 2)),
    option("KEEPREF", TRIM_REFERENCES), option("DELREF", TRIM_REFERENCES), option("ACKED", TRIM_REFERENCES),
    option("IDMPAUTO", redis(8, 6)).takes(1), option("IDMP", redis(8, 6)).takes(2),
]).then(List::Entry).overriding(TRIM_SETTINGS).exclusive(&[&["MAXLEN", "MINID"], &REFERENCES, &["IDMPAUTO", "IDMP"]]);

#[rustfmt::skip]
const XTRIM_OPTIONS: Options = between(Start::At(2), End::Last, &[
    option("MAXLEN", FIRST).threshold(), option("MINID", common(6, 2)).threshold(), option("LIMIT", common(6, 2)).takes(1),
    option("KEEPREF", TRIM_REFERENCES), option("DELREF", TRIM_REFERENCES), option("ACKED", TRIM_REFERENCES),
]).overriding(TRIM_SETTINGS).exclusive(&[&["MAXLEN", "MINID"], &REFERENCES]);

const TRIM_SETTINGS: &[&[&str]] = &[&["MAXLEN"], &["LIMIT"]];
const REFERENCES: [&str; 3] = ["KEEPREF", "DELREF", "ACKED"];

/// Returns the option table for `XADD` or `XTRIM`, depending on the command.
fn options(of: &Command) -> &'static Options {
    if is_word(of, 0, "XADD") { &XADD_OPTIONS } else { &XTRIM_OPTIONS }
}

fn find(of: &Command, words: &[&str]) -> Option<Place> {
    words.iter().find_map(|word| options(of).find(of, word))
}

fn is_idempotent(xadd: &Command, _: &Pair) -> bool {
    find(xadd, &["IDMP", "IDMPAUTO"]).is_some()
}

/// Strips the idempotence options from `XADD`. A duplicate that the master rejected is replicated with the ID `*`, and is dropped
/// entirely.
fn xadd_idempotent(xadd: &Command, to: &mut Rewriting<'_>) {
    let Some(place) = find(xadd, &["IDMP", "IDMPAUTO"]) else { return };
    if options(xadd).end(xadd).is_some_and(|id| is_word(xadd, id, "*")) {
        return;
    }
    forget_idempotency(xadd, to);
    to.emit(without(xadd, place.at, place.length));
}

fn forget_idempotency(of: &Command, to: &mut Rewriting<'_>) {
    to.lose_bookkeeping("stream-idempotence", "ids of a stream's producers", of.get(1));
}

fn has_references(of: &Command, _: &Pair) -> bool {
    find(of, &REFERENCES).is_some()
}

/// Rewrites an `XADD` with `DELREF` or `ACKED` as a plain `XADD` plus a trimming script. `KEEPREF` is simply removed, because
/// older releases always keep references.
fn xadd_references(xadd: &Command, to: &mut Rewriting<'_>) {
    let Some(place) = find(xadd, &REFERENCES) else { return };
    let plain = without(xadd, place.at, place.length);
    let trim = find(&plain, &["MAXLEN", "MINID"]);
    let (Some(trim), false) = (trim, is_word(xadd, place.at, "KEEPREF")) else { return to.emit(plain) };
    let untrimmed = without(&plain, trim.at, trim.length);
    to.emit(match find(&untrimmed, &["LIMIT"]) {
        Some(limit) => without(&untrimmed, limit.at, limit.length),
        None => untrimmed,
    });
    trim_by_script(&plain, trim, word(xadd, place.at), to);
}

fn xtrim_references(xtrim: &Command, to: &mut Rewriting<'_>) {
    let Some(place) = find(xtrim, &REFERENCES) else { return };
    let plain = without(xtrim, place.at, place.length);
    match find(&plain, &["MAXLEN", "MINID"]) {
        Some(trim) if !is_word(xtrim, place.at, "KEEPREF") => {
            trim_by_script(&plain, trim, word(xtrim, place.at), to)
        }
        _ => to.emit(plain),
    }
}

fn trim_by_script(of: &Command, trim: Place, references: Vec<u8>, to: &mut Rewriting<'_>) {
    let (Some(key), Some(threshold)) = (of.get(1), of.get(trim.value_at())) else { return };
    // Entries behind one that a group still needs can only be removed by XDEL.
    if references == b"ACKED" && common(7, 0).has(to.pair.to) {
        to.lose_bookkeeping("stream-counters", "a stream's max-deleted-id", Some(key));
    }
    let arguments = [word(of, trim.at).into(), threshold.clone(), references.into()];
    to.emit(eval(scripts::TRIM_REFERENCES, std::slice::from_ref(key), arguments));
}

fn has_ids(of: &Command, _: &Pair) -> bool {
    ids(of).is_some()
}

/// Parses `[KEEPREF|DELREF|ACKED] IDS n id …`, returning the reference option (`KEEPREF` by default) and the IDs. The option
/// can also follow the IDs.
fn ids(of: &Command) -> Option<(Bytes, &[Bytes])> {
    let options_at = if is_word(of, 0, "XACKDEL") { 3 } else { 2 };
    let list_at = if is_word(of, options_at, "IDS") { options_at } else { options_at + 1 };
    let count =
        usize::try_from(integer(of.get(list_at + 1)?)?).ok().filter(|_| is_word(of, list_at, "IDS"))?;
    let ids = of.get(list_at + 2..)?.get(..count)?;
    let references = word(of, if list_at == options_at { list_at + 2 + count } else { options_at });
    Some((if references.is_empty() { Bytes::from_static(b"KEEPREF") } else { references.into() }, ids))
}

fn xdelex(xdelex: &Command, to: &mut Rewriting<'_>) {
    let (Some(key), Some((references, ids))) = (xdelex.get(1), ids(xdelex)) else { return };
    if references == b"KEEPREF"[..] {
        let mut xdel = command(["XDEL".into(), key.into()]);
        xdel.extend(ids.iter().cloned());
        return to.emit(xdel);
    }
    let mut arguments = vec![references];
    arguments.extend(ids.iter().cloned());
    to.emit(eval(scripts::XDELEX, std::slice::from_ref(key), arguments));
}

fn xackdel(xackdel: &Command, to: &mut Rewriting<'_>) {
    let ([_, key, group, ..], Some((references, ids))) = (xackdel.as_slice(), ids(xackdel)) else { return };
    let mut arguments = vec![references, group.clone()];
    arguments.extend(ids.iter().cloned());
    to.emit(eval(scripts::XACKDEL, std::slice::from_ref(key), arguments));
}

fn xnack(xnack: &Command, to: &mut Rewriting<'_>) {
    to.lose("stream-nacked", "pending entries that a consumer returned", xnack.get(1));
}

fn has_nomkstream(xadd: &Command, _: &Pair) -> bool {
    find(xadd, &["NOMKSTREAM"]).is_some()
}

fn drop_nomkstream(xadd: &Command, to: &mut Rewriting<'_>) {
    if let Some(place) = find(xadd, &["NOMKSTREAM"]) {
        to.emit(without(xadd, place.at, place.length));
    }
}

fn has_limit(of: &Command, _: &Pair) -> bool {
    find(of, &["LIMIT"]).is_some()
}

fn drop_limit(of: &Command, to: &mut Rewriting<'_>) {
    if let Some(place) = find(of, &["LIMIT"]) {
        to.emit(without(of, place.at, place.length));
    }
}

fn has_minid(of: &Command, _: &Pair) -> bool {
    find(of, &["MINID"]).is_some()
}

fn xadd_minid(xadd: &Command, to: &mut Rewriting<'_>) {
    let (Some(trim), Some(key)) = (find(xadd, &["MINID"]), xadd.get(1)) else { return };
    let Some(id) = xadd.get(trim.value_at()) else { return };
    to.emit(without(xadd, trim.at, trim.length));
    to.emit(command(["XTRIM".into(), key.into(), "MINID".into(), id.into()]));
}

fn xtrim_minid(xtrim: &Command, to: &mut Rewriting<'_>) {
    let (Some(trim), Some(key)) = (find(xtrim, &["MINID"]), xtrim.get(1)) else { return };
    let Some(id) = xtrim.get(trim.value_at()).and_then(|id| stream_id(id)) else {
        return to.lose("unknown-form", "XTRIM MINID with an invalid ID", Some(key));
    };
    let last = match id {
        (0, 0) => return,
        (ms, 0) => (ms - 1, u64::MAX),
        (ms, sequence) => (ms, sequence - 1),
    };
    to.emit(eval(scripts::XTRIM_UP_TO, std::slice::from_ref(key), [format!("{}-{}", last.0, last.1).into()]));
}

/// Parses `<ms>` or `<ms>-<sequence>`.
fn stream_id(text: &[u8]) -> Option<(u64, u64)> {
    let text = std::str::from_utf8(text).ok()?;
    let (ms, sequence) = text.split_once('-').unwrap_or((text, "0"));
    Some((ms.parse().ok()?, sequence.parse().ok()?))
}

fn is_createconsumer(xgroup: &Command, _: &Pair) -> bool {
    is_word(xgroup, 1, "CREATECONSUMER")
}

/// An ID greater than that of any pending entry. Reading from here returns nothing, so it doesn't count as another delivery.
const BEHIND_HISTORY: &str = "18446744073709551615-0";

fn createconsumer(xgroup: &Command, to: &mut Rewriting<'_>) {
    let [_, _, key, group, consumer, ..] = xgroup.as_slice() else { return };
    to.emit(command([
        "XREADGROUP".into(),
        "GROUP".into(),
        group.into(),
        consumer.into(),
        "COUNT".into(),
        "1".into(),
        "STREAMS".into(),
        key.into(),
        BEHIND_HISTORY.into(),
    ]));
}

/// Index of the first option in `XGROUP CREATE|SETID key group id …`.
const GROUP_OPTIONS_AT: usize = 5;

fn has_entriesread(xgroup: &Command, _: &Pair) -> bool {
    find_word(xgroup, GROUP_OPTIONS_AT, "ENTRIESREAD").is_some()
}

fn drop_entriesread(xgroup: &Command, to: &mut Rewriting<'_>) {
    let Some(at) = find_word(xgroup, GROUP_OPTIONS_AT, "ENTRIESREAD") else { return };
    to.lose_bookkeeping("stream-counters", "a group's entries-read", xgroup.get(2));
    to.emit(without(xgroup, at, 2));
}

fn drop_setid_counters(xsetid: &Command, to: &mut Rewriting<'_>) {
    to.lose_bookkeeping("stream-counters", "a stream's entries-added and max-deleted-id", xsetid.get(1));
    to.emit_final(xsetid.iter().take(3).cloned().collect());
}

/// Returns whether an `XCLAIM` has the single-ID form that masters replicate: `XCLAIM key group consumer 0 id TIME ms RETRYCOUNT
/// n FORCE JUSTID LASTID id`.
fn is_propagated_claim(xclaim: &Command, _: &Pair) -> bool {
    is_word(xclaim, 6, "TIME") && xclaim.get(4).and_then(|idle| integer(idle)) == Some(0)
}

/// Precedes `XCLAIM` with an `XACK` of the same entry, so that older releases also drop a deleted entry from the pending list.
///
/// Since 7.0, `XCLAIM` of a deleted entry does that by itself. Older releases keep an existing pending entry, but `FORCE` doesn't
/// create one for a deleted entry. For a live entry, `XCLAIM` carries everything needed to recreate the pending entry.
fn xclaim(xclaim: &Command, to: &mut Rewriting<'_>) {
    let [_, key, group, _, _, id, ..] = xclaim.as_slice() else { return };
    to.emit(command(["XACK".into(), key.into(), group.into(), id.into()]));
    to.emit_final(xclaim.clone());
}
