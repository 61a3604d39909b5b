//! Specs and rewrite rules for list commands.

use bytes::Bytes;

use crate::{
    releases::{
        Since,
        since::{common, redis},
    },
    resp::{Command, integer},
    rules::{
        Rewriting,
        arity::{at_least, exactly},
        command, eval, is_word,
        key_uses::{Keys, Use::Change},
        options::{End, Start, between, numbers_from, option},
        rule::rule,
        scripts,
        spec::{FIRST, Spec, spec},
        word,
    },
};

const LMOVEM: Since = redis(8, 10);

#[rustfmt::skip]
pub const COMMANDS: &[Spec] = &[
    spec("LINSERT", FIRST, exactly(5))
        .options(&[between(Start::At(2), End::One, &[option("BEFORE", FIRST), option("AFTER", FIRST)])]),
    spec("LPUSH", FIRST, at_least(3)).elements(|_| 2, 1),
    spec("LPUSHX", FIRST, at_least(3)).elements(|_| 2, 1),
    spec("LREM", FIRST, exactly(4)),
    spec("LSET", FIRST, exactly(4)),
    spec("LTRIM", FIRST, exactly(4)),
    spec("RPOPLPUSH", FIRST, exactly(3)).keys(&[(Change, Keys::At(1)), (Change, Keys::At(2))]).sent_for(&["BRPOPLPUSH"]),
    spec("RPUSH", FIRST, at_least(3)).elements(|_| 2, 1),
    spec("RPUSHX", FIRST, at_least(3)).elements(|_| 2, 1),
    spec("LPOP", FIRST, at_least(2).at_most(3))
        .options(&[numbers_from(2)])
        .sent_for(&["BLMPOP", "BLPOP", "LMPOP"])
        .rules(&[
            rule("lpop-count", "LPOP key count", common(6, 2)).arguments(3)
                .replaced_by("LTRIM key count -1", lpop_count),
        ]),
    spec("RPOP", FIRST, at_least(2).at_most(3))
        .options(&[numbers_from(2)])
        .sent_for(&["BLMPOP", "BRPOP", "LMPOP"])
        .rules(&[
            rule("rpop-count", "RPOP key count", common(6, 2)).arguments(3)
                .replaced_by("LTRIM key 0 -(count+1)", rpop_count),
        ]),
    spec("LMOVE", common(6, 2), exactly(5))
        .keys(&[(Change, Keys::At(1)), (Change, Keys::At(2))])
        .sent_for(&["BLMOVE"])
        .options(&[between(Start::At(3), End::Last, &[
            option("LEFT", common(6, 2)).cumulative(), option("RIGHT", common(6, 2)).cumulative(),
        ])])
        .rules(&[
            rule("lmove", "LMOVE source destination LEFT|RIGHT LEFT|RIGHT", common(6, 2)).arguments(5)
                .replaced_by("RPOPLPUSH for RIGHT LEFT, else a script: push, pop", lmove),
        ]),
    spec("LMOVEM", LMOVEM, at_least(5))
        .keys(&[(Change, Keys::At(1)), (Change, Keys::At(2))])
        .sent_for(&["BLMOVEM"])
        .options(&[between(Start::At(3), End::Last, &[
            option("LEFT", LMOVEM).cumulative(), option("RIGHT", LMOVEM).cumulative(), option("OBO", LMOVEM), option("BULK", LMOVEM),
            option("COUNT", LMOVEM).takes(1), option("EXACTLY", LMOVEM).takes(1),
        ]).exclusive(&[&["COUNT", "EXACTLY"], &["OBO", "BULK"]])])
        .rules(&[
            rule("lmovem", "LMOVEM source destination LEFT|RIGHT LEFT|RIGHT [COUNT|EXACTLY n OBO|BULK]", LMOVEM)
                .arguments(5)
                .replaced_by("LMOVE for each element; for many, a script: LRANGE, push, LTRIM", lmovem),
        ]),
];

fn lpop_count(pop: &Command, to: &mut Rewriting<'_>) {
    let [_, key, count] = pop.as_slice() else { return };
    to.emit(command(["LTRIM".into(), key.into(), count.into(), "-1".into()]));
}

fn rpop_count(pop: &Command, to: &mut Rewriting<'_>) {
    let [_, key, count] = pop.as_slice() else { return };
    let Some(last) = integer(count).and_then(|count| count.checked_add(1)) else {
        return to.lose("unknown-form", "RPOP with a count that is not a number", Some(key));
    };
    to.emit(command(["LTRIM".into(), key.into(), "0".into(), format!("-{last}").into()]));
}

fn lmove(lmove: &Command, to: &mut Rewriting<'_>) {
    let [_, source, destination, ..] = lmove.as_slice() else { return };
    let (index, pop) = match &*word(lmove, 3) {
        b"LEFT" => ("0", "LPOP"),
        _ => ("-1", "RPOP"),
    };
    let push = match &*word(lmove, 4) {
        b"LEFT" => "LPUSH",
        _ => "RPUSH",
    };
    if (pop, push) == ("RPOP", "LPUSH") {
        to.emit(command(["RPOPLPUSH".into(), source.into(), destination.into()]));
    } else {
        let arguments = [index.into(), push.into(), pop.into()];
        to.emit(eval(scripts::LMOVE, &[source.clone(), destination.clone()], arguments));
    }
}

/// Maximum number of elements for which `LMOVEM` is rewritten as individual `LMOVE` commands rather than a script.
const PLAIN_MOVES_MAX: i64 = 4;

/// Rewrites `LMOVEM source destination from to [COUNT|EXACTLY n OBO|BULK]`. When elements move between the same ends of two
/// lists, `OBO` (one by one) reverses their order, while `BULK` preserves it.
fn lmovem(lmovem: &Command, to: &mut Rewriting<'_>) {
    let [_, source, destination, source_end, target_end, amount @ ..] = lmovem.as_slice() else { return };
    let count = match amount {
        [] => Some(1),
        [_, count, ..] => integer(count),
        _ => None,
    };
    let Some(count) = count.filter(|count| *count > 0) else {
        return to.lose("unknown-form", "LMOVEM with a count that is not a number", Some(source));
    };
    let bulk = is_word(lmovem, 7, "BULK");
    let reversed = !bulk && source_end.eq_ignore_ascii_case(target_end);
    // Within one list, all elements leave before the first comes back.
    let one_by_one = source != destination && (reversed || !source_end.eq_ignore_ascii_case(target_end));
    if count == 1 || (one_by_one && count <= PLAIN_MOVES_MAX) {
        for _ in 0..count {
            to.emit(command([
                "LMOVE".into(),
                source.into(),
                destination.into(),
                source_end.into(),
                target_end.into(),
            ]));
        }
        return;
    }
    let upper = |word: &Bytes| Bytes::from(word.to_ascii_uppercase());
    let order = Bytes::from_static(if reversed { b"REVERSED" } else { b"KEPT" });
    let arguments = [upper(source_end), upper(target_end), count.to_string().into(), order];
    to.emit(eval(scripts::LMOVEM, &[source.clone(), destination.clone()], arguments));
}
