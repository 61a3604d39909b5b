//! Specs and rewrite rules for bitmap commands.

use bytes::Bytes;

use crate::{
    releases::{Pair, since::redis},
    resp::Command,
    rules::{
        Rewriting,
        arity::{at_least, exactly},
        command, eval,
        key_uses::{
            Keys,
            Use::{Read, Replace},
        },
        options::{End, Start, between, option},
        rule::rule,
        scripts,
        spec::{FIRST, Spec, spec},
        word,
    },
};

#[rustfmt::skip]
pub const COMMANDS: &[Spec] = &[
    spec("BITFIELD", FIRST, at_least(2))
        .options(&[between(Start::At(2), End::Last, &[
            option("GET", FIRST).takes(2).cumulative(), option("SET", FIRST).takes(3).cumulative(),
            option("INCRBY", FIRST).takes(3).cumulative(), option("OVERFLOW WRAP", FIRST).cumulative(),
            option("OVERFLOW SAT", FIRST).cumulative(), option("OVERFLOW FAIL", FIRST).cumulative(),
        ])]),
    spec("SETBIT", FIRST, exactly(4)),
    spec("BITOP", FIRST, at_least(4))
        .keys(&[(Replace, Keys::At(2)), (Read, Keys::From(3, 1))])
        .options(&[between(Start::At(1), End::One, &[
            option("AND", FIRST), option("OR", FIRST), option("XOR", FIRST), option("NOT", FIRST),
            option("DIFF", redis(8, 2)), option("DIFF1", redis(8, 2)), option("ANDOR", redis(8, 2)), option("ONE", redis(8, 2)),
        ])])
        .rules(&[
            rule("bitop", "BITOP DIFF|DIFF1|ANDOR|ONE destination key …", redis(8, 2)).arguments(4).when(is_newer)
                .replaced_by("a sequence of BITOP OR, AND, XOR; a script if the destination is a source, or for ONE with more than two sources", bitop),
        ]),
    spec("BITROAROP", redis(8, 12), at_least(4))
        .keys(&[(Replace, Keys::At(2)), (Read, Keys::From(3, 1))])
        .options(&[between(Start::At(1), End::One, &[
            option("AND", redis(8, 12)), option("OR", redis(8, 12)), option("XOR", redis(8, 12)), option("NOT", redis(8, 12)),
            option("DIFF", redis(8, 12)), option("DIFF1", redis(8, 12)), option("ANDOR", redis(8, 12)), option("ONE", redis(8, 12)),
        ])])
        .rules(&[
            rule("bitmap-operation", "BITROAROP operation destination key …", redis(8, 12)).arguments(4)
                .replaced_by("BITOP operation destination key …", bitroarop),
        ]),
    spec("BITCONVERT", redis(8, 12), exactly(2))
        .rules(&[
            rule("bitmap-conversion", "BITCONVERT key", redis(8, 12)).arguments(2)
                .replaced_by("APPEND key \"\", which only creates a missing key", bitconvert),
        ]),
];

fn is_newer(bitop: &Command, _: &Pair) -> bool {
    matches!(&*word(bitop, 1), b"DIFF" | b"DIFF1" | b"ANDOR" | b"ONE")
}

/// Rewrites `BITOP DIFF`, `DIFF1`, `ANDOR` and `ONE` as a sequence of older operations. These accumulate their result in the
/// destination, so a script is used instead if the destination is also the first source.
fn bitop(bitop: &Command, to: &mut Rewriting<'_>) {
    let [_, _, destination, sources @ ..] = bitop.as_slice() else { return };
    let Some((first, others)) = sources.split_first() else { return };
    let operation = word(bitop, 1);
    let mut say = |operation: &'static str, sources: &[&Bytes]| {
        let mut plain = command(["BITOP".into(), operation.into(), destination.into()]);
        plain.extend(sources.iter().copied().cloned());
        to.emit(plain);
    };
    let gathered: Vec<_> = others.iter().collect();
    match (&*operation, others) {
        (b"ONE", []) => say("OR", &[first]),
        (b"ONE", [other]) => say("XOR", &[first, other]),
        (b"ANDOR", [other]) => say("AND", &[first, other]),
        (b"ANDOR", _) if first != destination => {
            say("OR", &gathered);
            say("AND", &[destination, first]);
        }
        (b"DIFF", _) if first != destination => {
            say("OR", &gathered);
            say("AND", &[destination, first]);
            say("XOR", &[destination, first]);
        }
        (b"DIFF1", _) if first != destination => {
            say("OR", &gathered);
            say("OR", &[destination, first]);
            say("XOR", &[destination, first]);
        }
        _ => {
            let mut keys = vec![destination.clone()];
            keys.extend(sources.iter().cloned());
            to.emit(eval(scripts::BITOP, &keys, [Bytes::from(operation)]));
        }
    }
}

/// Rewrites `BITROAROP`, the variant of `BITOP` that stores its result as a roaring bitmap, to a plain `BITOP`.
fn bitroarop(bitroarop: &Command, to: &mut Rewriting<'_>) {
    let mut bitop = command(["BITOP".into()]);
    bitop.extend(bitroarop.iter().skip(1).cloned());
    to.emit(bitop);
}

/// Rewrites `BITCONVERT` for a replica without the bitmap type, which keeps the value as a string. The empty `APPEND` only
/// creates the key if it is missing.
fn bitconvert(bitconvert: &Command, to: &mut Rewriting<'_>) {
    let Some(key) = bitconvert.get(1) else { return };
    to.emit(command(["APPEND".into(), key.into(), "".into()]));
}
