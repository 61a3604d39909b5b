//! Specs and rewrite rules for set commands.

use bytes::Bytes;

use crate::{
    releases::{Pair, since::redis},
    resp::Command,
    rules::{
        Rewriting,
        arity::{at_least, exactly},
        command,
        key_uses::{
            Keys,
            Use::{Change, Read, Replace},
        },
        nothing,
        options::{self, End, Start, between, numbers_from, option},
        rule::rule,
        spec::{FIRST, Spec, spec},
    },
};

#[rustfmt::skip]
pub const COMMANDS: &[Spec] = &[
    spec("SADD", FIRST, at_least(3)).elements(|_| 2, 1),
    spec("SDIFFSTORE", FIRST, at_least(3)).keys(&[(Replace, Keys::At(1)), (Read, Keys::From(2, 1))]),
    spec("SINTERSTORE", FIRST, at_least(3)).keys(&[(Replace, Keys::At(1)), (Read, Keys::From(2, 1))]),
    spec("SMOVE", FIRST, exactly(4)).keys(&[(Change, Keys::At(1)), (Change, Keys::At(2))]),
    spec("SPOP", FIRST, at_least(2).at_most(3)).options(&[numbers_from(2)]),
    spec("SREM", FIRST, at_least(3)).elements(|_| 2, 1).sent_for(&["SEXPIRE", "SEXPIREAT", "SPEXPIRE"]),
    spec("SUNIONSTORE", FIRST, at_least(3)).keys(&[(Replace, Keys::At(1)), (Read, Keys::From(2, 1))]),
    spec("SADDEX", redis(8, 12), at_least(5))
        .options(&[between(Start::At(2), End::Last, &[
            option("MNX", redis(8, 12)), option("MXX", redis(8, 12)), option("KEEPTTL", redis(8, 12)),
            option("EX", redis(8, 12)).takes(1), option("PX", redis(8, 12)).takes(1), option("EXAT", redis(8, 12)).takes(1),
            option("PXAT", redis(8, 12)).takes(1), option("MEMBERS", redis(8, 12)).counted(1),
        ]).exclusive(&[&["MNX", "MXX"], &["KEEPTTL", "EX", "PX", "EXAT", "PXAT"]])])
        .rules(&[
            rule("saddex", "SADDEX key [MNX|MXX] [PXAT ms|KEEPTTL] MEMBERS n member …", redis(8, 12))
                .arguments(5).when(has_members)
                .replaced_by("SADD; SPEXPIREAT", saddex),
        ]),
    spec("SPEXPIREAT", redis(8, 12), at_least(6))
        .sent_for(&["SEXPIRE", "SEXPIREAT", "SPEXPIRE"])
        .options(&[between(Start::At(3), End::Last, &[
            option("NX", redis(8, 12)), option("XX", redis(8, 12)), option("GT", redis(8, 12)), option("LT", redis(8, 12)),
            option("MEMBERS", redis(8, 12)).counted(1),
        ])])
        .rules(&[
            rule("spexpireat", "SPEXPIREAT key ms [condition] MEMBERS n member …", redis(8, 12)).arguments(6)
                .replaced_by("nothing; the master still sends SREM when the members expire", spexpireat)
                .losing(&["set-member-ttl"]),
        ]),
    spec("SPERSIST", redis(8, 12), at_least(5))
        .options(&[between(Start::At(2), End::Last, &[option("MEMBERS", redis(8, 12)).counted(1)])])
        .rules(&[
            rule("spersist", "SPERSIST key MEMBERS n member …", redis(8, 12)).arguments(5)
                .replaced_by("nothing, because the replica has no TTLs of set members", nothing),
        ]),
];

pub fn has_members(of: &Command, _: &Pair) -> bool {
    members(of).is_some()
}

/// Rewrites `SADDEX` as `SADD` and `SPEXPIREAT`. Any condition (`MNX`, `MXX`) already held on the master, so it is dropped.
fn saddex(saddex: &Command, to: &mut Rewriting<'_>) {
    let (Some(key), Some(members)) = (saddex.get(1), members(saddex)) else { return };
    let mut sadd = command(["SADD".into(), key.into()]);
    sadd.extend(members.iter().cloned());
    to.emit(sadd);
    if let Some(ms) = options::find(saddex, "PXAT").and_then(|place| saddex.get(place.value_at())) {
        let count = members.len().to_string();
        let mut expire =
            command(["SPEXPIREAT".into(), key.into(), ms.into(), "MEMBERS".into(), count.into()]);
        expire.extend(members.iter().cloned());
        to.emit(expire);
    }
}

fn spexpireat(spexpireat: &Command, to: &mut Rewriting<'_>) {
    let count = members(spexpireat).map_or(0, <[Bytes]>::len);
    let members = if count == 1 { "member" } else { "members" };
    to.lose("set-member-ttl", format!("the TTL of {count} set {members}"), spexpireat.get(1));
}

/// Returns the members listed after `MEMBERS n`.
pub fn members(of: &Command) -> Option<&[Bytes]> {
    let place = options::find(of, "MEMBERS")?;
    of.get(place.at + 2..=place.value_at())
}
