//! Specs and rewrite rules for connection, scripting, pub/sub and cluster commands, and for data types that only Redis or only
//! Valkey has.

use crate::{
    releases::{
        Pair, Since,
        since::{common, redis, valkey},
    },
    resp::Command,
    rules::{
        Rewriting,
        arity::{at_least, exactly},
        is_word,
        key_uses::{Keys, Use::Change},
        nothing,
        options::{End, List, Start, between, numbers_from, option},
        rule::{Rule, rule},
        spec::{FIRST, Spec, spec},
    },
};

const ARRAYS: Since = redis(8, 8);
const VECTOR_SETS: Since = redis(8, 0);

#[rustfmt::skip]
pub const COMMANDS: &[Spec] = &[
    // Scripts can do anything with their keys.
    spec("EVAL", FIRST, at_least(3)).keys(&[(Change, Keys::Counted(2, 1))]),
    spec("EVALSHA", FIRST, at_least(3)).keys(&[(Change, Keys::Counted(2, 1))]),
    spec("EXEC", FIRST, exactly(1)).keys(&[]),
    spec("MULTI", FIRST, exactly(1)).keys(&[]),
    spec("PING", FIRST, at_least(1).at_most(2)).keys(&[]).in_no_database(),
    spec("PUBLISH", FIRST, exactly(3)).keys(&[]).in_no_database(),
    spec("REPLCONF", FIRST, at_least(1).in_steps_of(2)).keys(&[]).in_no_database(),
    spec("SELECT", FIRST, exactly(2)).keys(&[]),
    spec("SCRIPT", FIRST, at_least(2))
        .keys(&[])
        .in_no_database()
        .options(&[
            between(Start::At(1), End::One, &[option("LOAD", FIRST), option("FLUSH", FIRST)]),
            between(Start::Of("LOAD", 3), End::Last, &[]),
            between(Start::Of("FLUSH", 2), End::Last, &[option("ASYNC", common(6, 2)), option("SYNC", common(6, 2))]),
        ])
        .rules(&[
            rule("script-flush", "SCRIPT FLUSH SYNC|ASYNC", common(6, 2)).arguments(3).when(is_script_flush)
                .replaced_by("SCRIPT FLUSH", script_flush),
        ]),
    spec("SPUBLISH", common(7, 0), exactly(3))
        .keys(&[])
        .in_no_database()
        .rules(&[
            rule("spublish", "SPUBLISH channel message", common(7, 0)).arguments(3)
                .replaced_by("nothing, because no client there can subscribe to the channel", spublish)
                .losing(&["shard-message"]),
        ]),
    spec("TRIMSLOTS", redis(8, 4), at_least(5))
        .keys(&[])
        .in_no_database()
        .options(&[between(Start::At(1), End::At("RANGES"), &[]).then(List::Counted(2))])
        .rules(&[
            rule("slots-trim", "TRIMSLOTS RANGES n start end …", redis(8, 4)).arguments(2)
                .replaced_by("nothing; the keys in slots that moved away stay", trim_slots).losing(&["slot-trim"]),
        ]),
    // A master lets its replicas set a slot before it does so itself.
    spec("CLUSTER", redis(8, 4).valkey(8, 0), at_least(2))
        .keys(&[])
        .in_no_database()
        // The rules decide which replicas get these subcommands.
        .options(&[
            between(Start::At(1), End::One, &[option("SETSLOT", FIRST), option("SYNCSLOTS", FIRST)]),
            between(Start::Of("SETSLOT", 3), End::Last, &[
                option("IMPORTING", FIRST).takes(1), option("MIGRATING", FIRST).takes(1), option("NODE", FIRST).takes(1),
                option("STABLE", FIRST), option("TIMEOUT", FIRST).takes(1),
            ]),
        ])
        .rules(&[
            rule("slots-set", "CLUSTER SETSLOT slot …", valkey(8, 0)).measured().arguments(3).when(sets_slot)
                .replaced_by("nothing; the replica learns about the slot on the cluster bus", nothing),
            // The two products have different commands of this name.
            slots_sync("CLUSTER SYNCSLOTS … of Redis", redis(8, 4)),
            slots_sync("CLUSTER SYNCSLOTS … of Valkey", valkey(9, 0)),
        ]),
    spec("VADD", VECTOR_SETS, at_least(5))
        .options(&[
            between(Start::At(2), End::One, &[
                option("REDUCE", VECTOR_SETS), option("FP32", VECTOR_SETS), option("VALUES", VECTOR_SETS),
            ]),
            between(Start::AfterVector(2), End::Last, &[
                option("CAS", VECTOR_SETS), option("NOQUANT", VECTOR_SETS), option("BIN", VECTOR_SETS), option("Q8", VECTOR_SETS),
                option("EF", VECTOR_SETS).takes(1), option("SETATTR", VECTOR_SETS).takes(1), option("M", VECTOR_SETS).takes(1),
            ]).overriding(&[&["NOQUANT", "BIN", "Q8"], &["EF"], &["SETATTR"], &["M"]]),
        ])
        .rules(&[
            rule("vadd", "VADD key …", VECTOR_SETS).arguments(2)
                .replaced_by("nothing", vector_set).losing(&["vector-set"]),
        ]),
    spec("VSETATTR", VECTOR_SETS, exactly(4))
        .rules(&[
            rule("vsetattr", "VSETATTR key element json", VECTOR_SETS).arguments(2)
                .replaced_by("nothing", vector_set).losing(&["vector-set"]),
        ]),
    spec("VREM", VECTOR_SETS, exactly(3))
        .rules(&[
            rule("vrem", "VREM key element", VECTOR_SETS).arguments(2)
                .replaced_by("nothing, because the key was omitted", nothing),
        ]),
    spec("ARSET", ARRAYS, at_least(4))
        .rules(&[
            rule("array", "ARSET key index value …", ARRAYS).arguments(2)
                .replaced_by("nothing", array).losing(&["array"]),
        ]),
    spec("ARMSET", ARRAYS, at_least(4).in_steps_of(2))
        .options(&[between(Start::At(2), End::Number, &[]).then(List::Numbered(2))])
        .rules(&[
            rule("array", "ARMSET key index value …", ARRAYS).arguments(2)
                .replaced_by("nothing", array).losing(&["array"]),
        ]),
    spec("ARINSERT", ARRAYS, at_least(3))
        .rules(&[
            rule("array", "ARINSERT key value …", ARRAYS).arguments(2)
                .replaced_by("nothing", array).losing(&["array"]),
        ]),
    spec("ARRING", ARRAYS, at_least(4))
        .rules(&[
            rule("array", "ARRING key size value …", ARRAYS).arguments(2)
                .replaced_by("nothing", array).losing(&["array"]),
        ]),
    spec("ARDEL", ARRAYS, at_least(3))
        .options(&[numbers_from(2)])
        .rules(&[
            rule("array-remove", "ARDEL key index …", ARRAYS).arguments(2)
                .replaced_by("nothing, because the key was omitted", nothing),
        ]),
    spec("ARDELRANGE", ARRAYS, at_least(4).in_steps_of(2))
        .options(&[numbers_from(2)])
        .rules(&[
            rule("array-remove", "ARDELRANGE key start end …", ARRAYS).arguments(2)
                .replaced_by("nothing, because the key was omitted", nothing),
        ]),
    spec("ARSEEK", ARRAYS, exactly(3))
        .rules(&[
            rule("array-remove", "ARSEEK key index", ARRAYS).arguments(2)
                .replaced_by("nothing, because the key was omitted", nothing),
        ]),
    spec("PHSET", valkey(9, 2), at_least(7))
        .options(&[between(Start::At(3), End::At("FIELDS"), &[
            option("FNX", valkey(9, 2)), option("FXX", valkey(9, 2)),
        ]).then(List::Counted(2))])
        .rules(&[
            rule("path-hash", "PHSET key path …", valkey(9, 2)).arguments(2)
                .replaced_by("nothing", path_hash).losing(&["path-hash"]),
        ]),
    spec("PHMSET", valkey(9, 2), at_least(2))
        .rules(&[
            rule("path-hash", "PHMSET key path …", valkey(9, 2)).arguments(2)
                .replaced_by("nothing", path_hash).losing(&["path-hash"]),
        ]),
    spec("PHDEL", valkey(9, 2), at_least(3))
        .rules(&[
            rule("path-hash-remove", "PHDEL key path …", valkey(9, 2)).arguments(2)
                .replaced_by("nothing, because the key was omitted", nothing),
        ]),
    spec("PHPATHDEL", valkey(9, 2), at_least(3))
        .options(&[between(Start::At(3), End::Last, &[option("WITHSUBPATHS", valkey(9, 2))])])
        .rules(&[
            rule("path-hash-remove", "PHPATHDEL key path …", valkey(9, 2)).arguments(2)
                .replaced_by("nothing, because the key was omitted", nothing),
        ]),
];

const fn slots_sync(form: &'static str, since: Since) -> Rule {
    let rule = rule("slots-sync", form, since).measured().sent_from(since).arguments(2).when(syncs_slots);
    rule.replaced_by("nothing; the replica does not learn that slots are moving", sync_slots)
        .losing(&["slot-migration"])
}

fn sets_slot(cluster: &Command, _: &Pair) -> bool {
    is_word(cluster, 1, "SETSLOT")
}

fn syncs_slots(cluster: &Command, pair: &Pair) -> bool {
    !sets_slot(cluster, pair)
}

fn sync_slots(_: &Command, to: &mut Rewriting<'_>) {
    to.lose("slot-migration", "a step of a migration of slots", None);
}

fn is_script_flush(script: &Command, _: &Pair) -> bool {
    is_word(script, 1, "FLUSH")
}

fn script_flush(script: &Command, to: &mut Rewriting<'_>) {
    to.emit(script.iter().take(2).cloned().collect());
}

/// Drops `SPUBLISH`. This is only a bookkeeping loss, because clients of a release without it can't subscribe to shard channels.
fn spublish(spublish: &Command, to: &mut Rewriting<'_>) {
    to.lose_bookkeeping("shard-message", "a message to a shard channel", spublish.get(1));
}

fn trim_slots(_: &Command, to: &mut Rewriting<'_>) {
    to.lose("slot-trim", "the deletion of keys in slots that moved away", None);
}

fn vector_set(command: &Command, to: &mut Rewriting<'_>) {
    to.lose("vector-set", "a vector set", command.get(1));
}

fn array(command: &Command, to: &mut Rewriting<'_>) {
    to.lose("array", "an array", command.get(1));
}

fn path_hash(command: &Command, to: &mut Rewriting<'_>) {
    to.lose("path-hash", "a path hash", command.get(1));
}
