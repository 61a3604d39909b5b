//! Specs and rewrite rules for function library commands.

use bytes::Bytes;

use super::keys::payload_version;
use crate::{
    functions::{LIBRARY, REDICT, SERVER, describe_without_engine},
    rdb::{self, Payload},
    releases::{
        Pair, Since,
        since::{common, never},
    },
    resp::Command,
    rules::{
        Rewriting,
        arity::at_least,
        is_word, nothing,
        options::{End, Start, between, option},
        rule::rule,
        spec::{Spec, spec},
    },
};

pub const FUNCTIONS: Since = common(7, 0);

#[rustfmt::skip]
pub const COMMANDS: &[Spec] = &[
    spec("FUNCTION", FUNCTIONS, at_least(2))
        .keys(&[])
        .in_no_database()
        .options(&[
            between(Start::At(1), End::One, &[
                option("LOAD", FUNCTIONS), option("DELETE", FUNCTIONS), option("FLUSH", FUNCTIONS), option("RESTORE", FUNCTIONS),
            ]),
            between(Start::Of("LOAD", 2), End::BeforeLast, &[option("REPLACE", FUNCTIONS)]),
            between(Start::Of("DELETE", 3), End::Last, &[]),
            between(Start::Of("FLUSH", 2), End::Last, &[option("ASYNC", FUNCTIONS), option("SYNC", FUNCTIONS)]),
            between(Start::Of("RESTORE", 3), End::Last, &[
                option("FLUSH", FUNCTIONS), option("APPEND", FUNCTIONS), option("REPLACE", FUNCTIONS),
            ]),
        ])
        .rules(&[
            rule("function-restore", "FUNCTION RESTORE payload …", never())
                .measured().arguments(3).when(has_newer_functions)
                .replaced_by("FUNCTION RESTORE with the version and checksum of the payload rewritten", function_restore)
                .losing(&["function-library"]),
            rule("function", "FUNCTION LOAD|RESTORE …", FUNCTIONS).arguments(2).when(brings_functions)
                .replaced_by("nothing; the effects of calls still arrive", function).losing(&["function-library"]),
            rule("function-engine", "FUNCTION LOAD #!engine …", never()).measured().arguments(3).when(lacks_engine)
                .replaced_by("nothing, if the replica lacks the engine", lose_without_engine)
                .losing(&["function-library"]),
            rule("function-name", "FUNCTION LOAD … server.call …", SERVER)
                .measured().sent_from(SERVER).arguments(3).when(lacks_names)
                .replaced_by("the library with a definition of `server` by `redis`", define_names),
            rule("function-name", "FUNCTION LOAD … redict.call …", REDICT)
                .measured().sent_from(REDICT).arguments(3).when(lacks_names)
                .replaced_by("the library with a definition of `redict` by `redis`", define_names),
            rule("function-remove", "FUNCTION DELETE|FLUSH …", FUNCTIONS).arguments(2)
                .replaced_by("nothing, because the replica has no libraries", nothing),
        ]),
];

fn brings_functions(function: &Command, _: &Pair) -> bool {
    is_word(function, 1, "LOAD") || is_word(function, 1, "RESTORE")
}

fn function(function: &Command, to: &mut Rewriting<'_>) {
    let what = match function.last().and_then(|code| library_name(code)) {
        Some(name) => format!("function library {name}"),
        None => "function libraries".to_owned(),
    };
    to.lose("function-library", what, None);
}

/// Returns whether a `FUNCTION LOAD` uses a fork-specific Lua API name that the replica lacks.
fn lacks_names(function: &Command, pair: &Pair) -> bool {
    is_word(function, 1, "LOAD") && with_names(function, pair).is_some()
}

fn define_names(function: &Command, to: &mut Rewriting<'_>) {
    let mut defined = function.clone();
    if let (Some(code), Some(argument)) = (with_names(function, to.pair), defined.last_mut()) {
        *argument = code.into();
    }
    to.emit(defined);
}

fn with_names(function: &Command, pair: &Pair) -> Option<Vec<u8>> {
    pair.rdb.missing_api.define(function.last()?)
}

/// Returns the name from `#!lua name=<name>` at the start of the code.
fn library_name(code: &[u8]) -> Option<String> {
    let first = code.split(|&b| b == b'\n').next()?.strip_prefix(b"#!")?;
    let name = first.split(|&b| b == b' ').find_map(|word| word.strip_prefix(b"name="))?;
    Some(name.escape_ascii().to_string())
}

const RESTORE_PAYLOAD_AT: usize = 2;

fn has_newer_functions(function: &Command, pair: &Pair) -> bool {
    FUNCTIONS.has(pair.to)
        && is_word(function, 1, "RESTORE")
        && function
            .get(RESTORE_PAYLOAD_AT)
            .and_then(|payload| payload_version(payload))
            .is_some_and(|version| !pair.rdb.accepts(version) || pair.rdb.judges_libraries())
}

fn function_restore(function: &Command, to: &mut Rewriting<'_>) {
    let Some(payload) = function.get(RESTORE_PAYLOAD_AT) else { return };
    match rdb::rewrite_function_payload(payload, &to.pair.rdb, to.limits) {
        Ok(Payload::Rewritten(older, losses)) => {
            for loss in losses {
                to.lose(loss.kind, loss.what, None);
            }
            let mut rewritten = function.clone();
            if let Some(argument) = rewritten.get_mut(RESTORE_PAYLOAD_AT) {
                *argument = Bytes::from(older);
            }
            to.emit_final(rewritten);
        }
        Ok(Payload::Same) => to.emit_final(function.clone()),
        Ok(Payload::None(loss)) => to.lose(loss.kind, loss.what, None),
        Err(fault) => to.lose("function-library", format!("an unreadable payload: {fault}"), None),
    }
}

fn lacks_engine(function: &Command, pair: &Pair) -> bool {
    is_word(function, 1, "LOAD") && function.last().is_some_and(|code| !pair.rdb.runs(code))
}

fn lose_without_engine(function: &Command, to: &mut Rewriting<'_>) {
    let code = function.last().map(|code| &**code).unwrap_or_default();
    to.lose(LIBRARY, describe_without_engine(code), None);
}
