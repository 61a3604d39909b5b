//! Specs and rewrite rules for generic key commands and database-wide commands.

use bytes::Bytes;
use segue_core::FaultKind;

use crate::{
    capabilities::CLUSTER,
    rdb::{self, Payload},
    releases::{
        Pair,
        since::{common, never, redis, valkey},
    },
    resp::Command,
    rules::{
        Rewriting,
        arity::{at_least, exactly},
        command, eval, find_word, is_word,
        key_uses::{
            Keys,
            Use::{Change, Read, Remove, Replace, Take},
        },
        nothing,
        options::{End, Options, Start, between, option},
        rule::rule,
        scripts,
        spec::{FIRST, Spec, spec},
        word,
    },
};

#[rustfmt::skip]
pub const COMMANDS: &[Spec] = &[
    spec("DEL", FIRST, at_least(2))
        .keys(&[(Remove, Keys::From(1, 1))])
        .elements(|_| 1, 1)
        .sent_for(&["CLUSTER|FLUSHSLOT", "DELIFEQ", "GETDEL", "GETEX", "MIGRATE"]),
    spec("EXPIRE", FIRST, at_least(3))
        .options(&[EXPIRY_OPTIONS])
        // Masters send PEXPIREAT with the condition instead.
        .unsent_options(&["NX", "XX", "GT", "LT"]),
    spec("MOVE", FIRST, at_least(3))
        .keys(&[(Take, Keys::At(1)), (Replace, Keys::At(1))])
        .options(&[between(Start::At(3), End::Last, &[option("REPLACE", valkey(9, 2))])])
        .rules(&[
            rule("move-replace", "MOVE key db REPLACE", valkey(9, 2)).arguments(4)
                .replaced_by("a script: DEL in the other database; MOVE key db", move_replace),
        ]),
    spec("PERSIST", FIRST, exactly(2)).sent_for(&["GETEX"]),
    spec("PEXPIRE", FIRST, at_least(3))
        .options(&[EXPIRY_OPTIONS])
        // Masters send PEXPIREAT with the condition instead.
        .unsent_options(&["NX", "XX", "GT", "LT"]),
    spec("SWAPDB", FIRST, exactly(3)).keys(&[]),
    spec("UNLINK", FIRST, at_least(2))
        .keys(&[(Remove, Keys::From(1, 1))])
        .elements(|_| 1, 1)
        .sent_for(&["CLUSTER|FLUSHSLOT"]),
    spec("DELEX", redis(8, 4).valkey(9, 2), at_least(2))
        .keys(&[(Remove, Keys::At(1))])
        .options(&[between(Start::At(2), End::Last, &[
            option("IFEQ", redis(8, 4).valkey(9, 2)).takes(1), option("IFNE", redis(8, 4).valkey(9, 2)).takes(1),
            option("IFDEQ", redis(8, 4)).takes(1), option("IFDNE", redis(8, 4)).takes(1),
        ])])
        .rules(&[
            rule("delex", "DELEX key [IFEQ|IFNE|IFDEQ|IFDNE …]", redis(8, 4)).arguments(2)
                .replaced_by("DEL key; the condition was true on the master", delex),
        ]),
    spec("PEXPIREAT", FIRST, at_least(3))
        .sent_for(&["GETEX"])
        .options(&[EXPIRY_OPTIONS])
        .rules(&[
            rule("expire-condition", "PEXPIREAT key ms NX|XX|GT|LT", common(7, 0)).arguments(4)
                .replaced_by("PEXPIREAT key ms; the condition was true on the master", drop_condition),
        ]),
    spec("EXPIREAT", FIRST, at_least(3))
        .options(&[EXPIRY_OPTIONS])
        .rules(&[
            rule("expire-condition", "EXPIREAT key s NX|XX|GT|LT", common(7, 0)).arguments(4)
                .replaced_by("EXPIREAT key s; the condition was true on the master", drop_condition),
        ]),
    spec("COPY", common(6, 2), at_least(3))
        .keys(&[(Read, Keys::At(1)), (Replace, Keys::At(2))])
        .options(&[between(Start::At(3), End::Last, &[
            option("DB", common(6, 2)).takes(1), option("REPLACE", common(6, 2)),
        ]).overriding(&[&["DB"]])])
        .rules(&[
            rule("copy", "COPY source destination [DB n] [REPLACE]", common(6, 2)).arguments(3)
                .replaced_by("a script: DUMP, RESTORE with the expiry of the source", copy),
            rule("copy-lost", "COPY source destination [DB n] REPLACE", never())
                .measured().degraded_only().arguments(4).when(replaces_by_lost)
                .replaced_by("with `loss = \"degrade\"`, a script: COPY, or DEL destination if the source had been omitted", copy_lost),
        ]),
    spec("FLUSHDB", FIRST, at_least(1))
        .keys(&[])
        .options(&[between(Start::At(1), End::Last, &[option("ASYNC", FIRST), option("SYNC", common(6, 2))])])
        .rules(&[
            rule("flush-mode", "FLUSHDB SYNC", common(6, 2)).arguments(2).when(has_sync)
                .replaced_by("FLUSHDB", drop_mode),
        ]),
    spec("FLUSHALL", FIRST, at_least(1))
        .keys(&[])
        .in_no_database()
        .options(&[between(Start::At(1), End::Last, &[option("ASYNC", FIRST), option("SYNC", common(6, 2))])])
        .rules(&[
            rule("flush-mode", "FLUSHALL SYNC", common(6, 2)).arguments(2).when(has_sync)
                .replaced_by("FLUSHALL", drop_mode),
        ]),
    spec("RENAME", FIRST, exactly(3))
        .keys(&[(Take, Keys::At(1)), (Replace, Keys::At(2))])
        .rules(&[
            rule("rename-lost", "RENAME key newkey", never())
                .measured().degraded_only().arguments(3).when(may_be_lost)
                .replaced_by("with `loss = \"degrade\"`, a script: RENAME, or DEL newkey if the key had been omitted", rename),
        ]),
    spec("RENAMENX", FIRST, exactly(3))
        .keys(&[(Take, Keys::At(1)), (Replace, Keys::At(2))])
        .rules(&[
            rule("rename-lost", "RENAMENX key newkey", never())
                .measured().degraded_only().arguments(3).when(may_be_lost)
                .replaced_by("with `loss = \"degrade\"`, a script: RENAMENX, unless the key had been omitted", rename),
        ]),
    spec("RESTORE", FIRST, at_least(4))
        .keys(&[(Replace, Keys::At(1))])
        .sent_for(&["HIMPORT|SET"])
        .options(&[RESTORE_OPTIONS])
        .rules(&[
            rule("restore-payload", "RESTORE key ttl payload …", never())
                .measured().arguments(4).when(has_newer_payload)
                .replaced_by("RESTORE with a rewritten payload, including its version and checksum; losses as in the snapshot", restore)
                .losing(&["restore-payload"]),
        ]),
    spec("RESTORE-ASKING", FIRST, at_least(4))
        .keys(&[(Replace, Keys::At(1))])
        .options(&[RESTORE_OPTIONS])
        .rules(&[
            rule("restore-payload", "RESTORE-ASKING key ttl payload …", never())
                .measured().arguments(4).when(has_newer_payload)
                .replaced_by("the same; MIGRATE sends this form in a cluster", restore).losing(&["restore-payload"]),
        ]),
    spec("BLESS", redis(8, 12), at_least(3))
        .keys(&[(Change, Keys::At(2))])
        .options(&[
            between(Start::At(1), End::One, &[option("SET", redis(8, 12)), option("CLEAR", redis(8, 12))]),
            between(Start::At(3), End::Last, &[option("NO-EVICT", redis(8, 12))]),
        ])
        .rules(&[
            rule("bless", "BLESS SET key NO-EVICT", redis(8, 12)).arguments(4).when(protects)
                .replaced_by("nothing, because the replica can't protect a key from eviction", protect)
                .losing(&["eviction-protection"]),
            rule("bless-clear", "BLESS CLEAR key NO-EVICT", redis(8, 12)).arguments(4).when(stops_protecting)
                .replaced_by("nothing, because the key is not protected", nothing),
        ]),
    spec("SORT", FIRST, at_least(2))
        .keys(&[(Read, Keys::At(1)), (Replace, Keys::Behind(&["STORE"]))])
        .options(&[between(Start::At(2), End::Last, &[
            option("BY", FIRST).takes(1).cumulative(), option("LIMIT", FIRST).takes(2), option("GET", FIRST).takes(1).cumulative(),
            option("ASC", FIRST), option("DESC", FIRST), option("ALPHA", FIRST), option("STORE", FIRST).takes(1),
        ]).overriding(&[&["LIMIT"], &["ASC", "DESC"], &["STORE"]])])
        .rules(&[
            rule("sort-pattern", "SORT key BY|GET pattern … STORE destination", redis(7, 4).valkey(8, 0))
                .measured().arguments(6).when(has_refused_pattern)
                .replaced_by("in a cluster, nothing, because the replica refuses patterns there; else the same", lose_sorted)
                .losing(&["unknown-form"]),
        ]),
];

#[rustfmt::skip]
const EXPIRY_OPTIONS: Options = between(Start::At(3), End::Last, &[
    option("NX", common(7, 0)), option("XX", common(7, 0)), option("GT", common(7, 0)), option("LT", common(7, 0)),
]).exclusive(EXCLUSIVE_CONDITIONS);

/// Of the conditions on an earlier expiry or score, only `XX` can be combined, with `GT` or `LT`.
pub const EXCLUSIVE_CONDITIONS: &[&[&str]] = &[&["NX", "XX"], &["NX", "GT", "LT"]];

#[rustfmt::skip]
const RESTORE_OPTIONS: Options = between(Start::At(4), End::Last, &[
    option("REPLACE", FIRST), option("ABSTTL", FIRST), option("IDLETIME", FIRST).takes(1), option("FREQ", FIRST).takes(1),
]).overriding(&[&["IDLETIME"], &["FREQ"]]).exclusive(&[&["IDLETIME", "FREQ"]]);

/// Returns whether `name` is `RESTORE` or `RESTORE-ASKING`, which carry a DUMP payload.
pub fn is_restore(name: &[u8]) -> bool {
    ["RESTORE", "RESTORE-ASKING"].iter().any(|restore| name.eq_ignore_ascii_case(restore.as_bytes()))
}

fn drop_condition(expire: &Command, to: &mut Rewriting<'_>) {
    to.emit(expire.iter().take(3).cloned().collect());
}

fn has_sync(flush: &Command, _: &Pair) -> bool {
    is_word(flush, 1, "SYNC")
}

fn drop_mode(flush: &Command, to: &mut Rewriting<'_>) {
    to.emit(flush.iter().take(1).cloned().collect());
}

/// Rewrites `COPY` as a script that always overwrites the destination. This is safe even without `REPLACE`, because the command
/// then only succeeded on the master if the destination didn't exist.
fn copy(copy: &Command, to: &mut Rewriting<'_>) {
    let [_, source, destination, ..] = copy.as_slice() else { return };
    let database = find_word(copy, 3, "DB").and_then(|at| copy.get(at + 1).cloned()).unwrap_or_default();
    to.emit(eval(scripts::COPY, &[source.clone(), destination.clone()], [database]));
}

fn move_replace(original: &Command, to: &mut Rewriting<'_>) {
    let [name, key, database, ..] = original.as_slice() else { return };
    to.emit(eval(scripts::DELETE_IN_DATABASE, std::slice::from_ref(key), [database.clone()]));
    to.emit(command([name.into(), key.into(), database.into()]));
}

fn delex(delex: &Command, to: &mut Rewriting<'_>) {
    if let Some(key) = delex.get(1) {
        to.emit(command(["DEL".into(), key.into()]));
    }
}

/// Returns whether a key can have a type that the replica lacks, because of its release or its modules.
fn may_be_lost(_: &Command, pair: &Pair) -> bool {
    !pair.rdb.configuration.modules.all_understood() || pair.rdb.loses_values_of(pair.from)
}

fn rename(rename: &Command, to: &mut Rewriting<'_>) {
    let [name, key, newkey] = rename.as_slice() else { return };
    to.emit(eval(scripts::RENAME, &[key.clone(), newkey.clone()], [name.clone()]));
}

/// Returns whether a `COPY … REPLACE` could overwrite its destination with a value of a type that the replica lacks.
fn replaces_by_lost(copy: &Command, pair: &Pair) -> bool {
    find_word(copy, 3, "REPLACE").is_some() && may_be_lost(copy, pair)
}

fn copy_lost(copy: &Command, to: &mut Rewriting<'_>) {
    let [_, source, destination, ..] = copy.as_slice() else { return };
    let database = find_word(copy, 3, "DB").and_then(|at| copy.get(at + 1).cloned());
    to.emit(eval(scripts::COPY_LOST, &[source.clone(), destination.clone()], database));
}

/// Returns whether the replica would reject this `SORT … STORE` because it runs in cluster mode and the command has a `BY` or
/// `GET` pattern.
fn has_refused_pattern(sort: &Command, pair: &Pair) -> bool {
    pair.rdb.configuration.replica.has(CLUSTER) && matches!(sorted(sort), (true, Some(_)))
}

fn lose_sorted(sort: &Command, to: &mut Rewriting<'_>) {
    to.lose("unknown-form", "SORT with a pattern, which the replica refuses in a cluster", sorted(sort).1);
}

/// Parses the options of `SORT`. Returns whether they refer to other keys by pattern, and the `STORE` destination.
fn sorted(sort: &Command) -> (bool, Option<&Bytes>) {
    let (mut has_pattern, mut destination, mut at) = (false, None, 2);
    while at < sort.len() {
        at += match &*word(sort, at) {
            b"BY" => {
                has_pattern |= sort.get(at + 1).is_some_and(|pattern| pattern.contains(&b'*'));
                2
            }
            b"GET" => {
                has_pattern = true;
                2
            }
            b"STORE" => {
                destination = sort.get(at + 1);
                2
            }
            b"LIMIT" => 3,
            _ => 1,
        };
    }
    (has_pattern, destination)
}

/// Index of the payload in `RESTORE key ttl payload [REPLACE] [ABSTTL] …`.
pub const PAYLOAD_AT: usize = 3;

fn has_newer_payload(restore: &Command, pair: &Pair) -> bool {
    let Some(payload) = restore.get(PAYLOAD_AT) else { return false };
    payload_version(payload).is_some_and(|version| !pair.rdb.accepts(version))
        || payload.first().is_some_and(|&kind| !pair.rdb.loads_type(kind))
        // Whether a module's value loads depends on the module, not on the type.
        || payload.first() == Some(&rdb::TYPE_MODULE_2)
}

fn restore(restore: &Command, to: &mut Rewriting<'_>) {
    let (Some(key), Some(payload)) = (restore.get(1), restore.get(PAYLOAD_AT)) else { return };
    match rdb::rewrite_payload(payload, &to.pair.rdb, to.limits) {
        Ok(Payload::Same) => emit_restore(restore, payload.clone(), to),
        Ok(Payload::Rewritten(rewritten, losses)) => {
            for loss in losses {
                to.lose(loss.kind, loss.what, Some(key));
            }
            emit_restore(restore, Bytes::from(rewritten), to);
        }
        Ok(Payload::None(loss)) => to.lose(loss.kind, loss.what, Some(key)),
        Err(FaultKind::TooLarge { what, limit, max }) => {
            to.lose("restore-payload", format!("{what} is larger than {limit} = {max} bytes"), Some(key));
        }
        Err(fault) => to.lose("restore-payload", format!("an unreadable payload: {fault}"), Some(key)),
    }
}

/// Emits a copy of a `RESTORE` command with its payload replaced. The copy is exempt from further rules, so that it isn't
/// rewritten again.
fn emit_restore(restore: &Command, payload: Bytes, to: &mut Rewriting<'_>) {
    let mut rewritten_restore = restore.clone();
    if let Some(argument) = rewritten_restore.get_mut(PAYLOAD_AT) {
        *argument = payload;
    }
    to.emit_final(rewritten_restore);
}

/// Returns the RDB version of a DUMP payload, stored little endian in the two bytes before the checksum.
pub fn payload_version(payload: &[u8]) -> Option<u16> {
    let footer = payload.len().checked_sub(10)?;
    Some(u16::from_le_bytes(payload.get(footer..footer + 2)?.try_into().ok()?))
}

fn protects(bless: &Command, _: &Pair) -> bool {
    is_word(bless, 1, "SET")
}

fn stops_protecting(bless: &Command, _: &Pair) -> bool {
    is_word(bless, 1, "CLEAR")
}

fn protect(bless: &Command, to: &mut Rewriting<'_>) {
    to.lose("eviction-protection", "the protection of a key from eviction", bless.get(2));
}
