//! A table that defines the layout of every RDB item.
//!
//! Source: `rdbSaveObject`, `rdbSaveRio` and `rdbSaveModulesAux` in `rdb.c` of the release that introduced
//! each type. To add a release, add its items here and its version in [`super::versions`].

use super::{
    layout::{
        DecidedBy, EOF, Fallback, FieldKind, Item, KEY_METADATA, LOST, Op, Packed, Role, Step, TYPE_MODULE_2,
        TargetField, always, attribute, bytes, form, form_of, number, opcode, own, repeat, text, value,
    },
    streams::{STREAM, STREAM_2, STREAM_3, STREAM_4, STREAM_5},
    versions::Codes,
};
use crate::releases::since::{common, first, never, redis, valkey};

const REDIS: &[Codes] = &[Codes::Redis];
const VALKEY: &[Codes] = &[Codes::Valkey];

pub const ITEMS: &[Item] = &[
    value(0, "STRING", first(), LOST, &[text(FieldKind::None)]),
    value(1, "LIST", first(), LOST, &[repeat(&[text(FieldKind::None)])]),
    value(2, "SET", first(), LOST, &[repeat(&[text(FieldKind::None)])]),
    value(3, "ZSET", first(), LOST, &[repeat(&[text(FieldKind::None), always(Op::TextScore)])]),
    value(4, "HASH", first(), LOST, &[repeat(&[text(FieldKind::None), text(FieldKind::None)])]),
    value(5, "ZSET_2", first(), LOST, &[repeat(&[text(FieldKind::None), bytes(8, FieldKind::None)])]),
    value(TYPE_MODULE_2, "MODULE_2", first(), LOST, MODULE).decided_by(DecidedBy::Module),
    value(9, "HASH_ZIPMAP", first(), LOST, &[text(FieldKind::None)]),
    value(10, "LIST_ZIPLIST", first(), LOST, &[text(FieldKind::None)]),
    value(11, "SET_INTSET", first(), LOST, &[text(FieldKind::None)]),
    value(12, "ZSET_ZIPLIST", first(), LOST, &[text(FieldKind::None)]),
    value(13, "HASH_ZIPLIST", first(), LOST, &[text(FieldKind::None)]),
    value(14, "LIST_QUICKLIST", first(), LOST, &[repeat(&[text(FieldKind::None)])]),
    value(15, "STREAM_LISTPACKS", first(), LOST, STREAM),
    value(16, "HASH_LISTPACK", common(7, 0), Fallback::As(&[form(13)]), &[always(Op::Packed(Packed::Hash))]),
    value(
        17,
        "ZSET_LISTPACK",
        common(7, 0),
        Fallback::As(&[form(12)]),
        &[always(Op::Packed(Packed::SortedSet))],
    ),
    value(18, "LIST_QUICKLIST_2", common(7, 0), Fallback::As(&[form(14)]), &[repeat(&[always(Op::Node)])]),
    value(19, "STREAM_LISTPACKS_2", common(7, 0), Fallback::As(&[form(15)]), STREAM_2),
    value(20, "SET_LISTPACK", common(7, 2), Fallback::As(&[form(2)]), &[always(Op::Packed(Packed::Set))]),
    value(21, "STREAM_LISTPACKS_3", common(7, 2), Fallback::As(&[form(19), form(15)]), STREAM_3),
    value(
        22,
        "HASH_2",
        valkey(9, 0),
        Fallback::As(&[form_of(24, HASH_2_AS_METADATA), form_of(4, HASH_2_PLAIN)]),
        HASH_2,
    )
    .of(VALKEY)
    .decided_by(DecidedBy::FieldTtls),
    // Only release candidates of 7.4 wrote these two. Every release that loads them has the final forms, too.
    value(
        22,
        "HASH_METADATA_PRE_GA",
        never(),
        Fallback::As(&[
            form_of(24, CANDIDATE_AS_METADATA),
            form_of(22, CANDIDATE_AS_HASH_2),
            form_of(4, CANDIDATE_PLAIN),
        ]),
        &[repeat(&[number(FieldKind::None), text(FieldKind::None), text(FieldKind::None)])],
    )
    .of(REDIS)
    .decided_by(DecidedBy::FieldTtls),
    value(
        23,
        "HASH_LISTPACK_EX_PRE_GA",
        never(),
        Fallback::As(&[
            form_of(25, PACKED_CANDIDATE),
            form_of(22, PACKED_CANDIDATE_AS_HASH_2),
            form_of(4, PACKED_CANDIDATE_PLAIN),
        ]),
        &[text(FieldKind::None)],
    )
    .of(REDIS)
    .decided_by(DecidedBy::FieldTtls),
    // (Path, (field, value)…)…
    value(
        23,
        "PATH_HASH",
        valkey(9, 2),
        Fallback::Lost("path-hash"),
        &[repeat(&[text(FieldKind::None), repeat(&[text(FieldKind::None), text(FieldKind::None)])])],
    )
    .of(VALKEY),
    value(
        24,
        "HASH_METADATA",
        redis(7, 4),
        Fallback::As(&[form_of(22, METADATA_AS_HASH_2), form(4)]),
        HASH_METADATA,
    )
    .of(REDIS)
    .decided_by(DecidedBy::FieldTtls),
    value(
        25,
        "HASH_LISTPACK_EX",
        redis(7, 4),
        Fallback::As(&[form_of(22, LISTPACK_AS_HASH_2), form(4)]),
        HASH_LISTPACK_EX,
    )
    .of(REDIS)
    .decided_by(DecidedBy::FieldTtls),
    value(26, "STREAM_LISTPACKS_4", redis(8, 6), Fallback::As(&[form(21), form(19), form(15)]), STREAM_4)
        .of(REDIS),
    value(
        27,
        "STREAM_LISTPACKS_5",
        redis(8, 8),
        Fallback::As(&[form(26), form(21), form(19), form(15)]),
        STREAM_5,
    )
    .of(REDIS),
    value(28, "ARRAY", redis(8, 8), Fallback::Lost("array"), ARRAY).of(REDIS),
    // Hashes made by HIMPORT, whose field names are in a template. 29 and 31 occur in DUMP payloads.
    value(29, "HASH_TEMPLATE_LISTPACK", redis(8, 10), Fallback::As(&[form(4)]), OWN_TEMPLATE_LISTPACK)
        .of(REDIS),
    value(
        30,
        "HASH_TEMPLATE_LISTPACK_REF",
        redis(8, 10),
        Fallback::As(&[form(4)]),
        &[always(Op::Packed(Packed::TemplateValues))],
    )
    .of(REDIS),
    value(
        31,
        "HASH_TEMPLATE_ARRAY",
        redis(8, 10),
        Fallback::As(&[form_of(4, OWN_TEMPLATE_PLAIN)]),
        OWN_TEMPLATE,
    )
    .of(REDIS),
    value(32, "HASH_TEMPLATE_ARRAY_REF", redis(8, 10), Fallback::As(&[form_of(4, TEMPLATE_PLAIN)]), TEMPLATE)
        .of(REDIS),
    // Bytes of the bitmap, then its compressed form.
    value(
        33,
        "BITMAP",
        redis(8, 12),
        Fallback::Lost("bitmap"),
        &[number(FieldKind::None), text(FieldKind::None)],
    )
    .of(REDIS),
    value(34, "SET_LISTPACK_EX", redis(8, 12), Fallback::As(&[form(2)]), SET_LISTPACK_EX)
        .of(REDIS)
        .decided_by(DecidedBy::FieldTtls),
    value(35, "SET_METADATA", redis(8, 12), Fallback::As(&[form(2)]), SET_METADATA)
        .of(REDIS)
        .decided_by(DecidedBy::FieldTtls),
    // The next key is protected from eviction.
    Item {
        role: Role::Attribute,
        ..opcode(241, "KEY_NOEVICT", redis(8, 12), Fallback::Lost("eviction-protection"), &[])
    }
    .of(REDIS),
    // Template ID, field names.
    opcode(
        242,
        "HASH_TEMPLATE",
        redis(8, 10),
        Fallback::Hint,
        &[number(FieldKind::Template), repeat(&[text(FieldKind::TemplateField)])],
    )
    .of(REDIS),
    // Module metadata of the next key. A server without the module may refuse to start, so only a server that is
    // known to have it gets the metadata.
    Item {
        role: Role::Attribute,
        ..opcode(KEY_METADATA, "KEY_META", never(), Fallback::Lost("key-metadata"), KEY_METADATA_BODY)
    }
    .of(REDIS),
    // Job, ranges of slots.
    opcode(
        243,
        "SLOT_IMPORT",
        valkey(9, 0),
        Fallback::Lost("slot-import"),
        &[text(FieldKind::None), repeat(&[number(FieldKind::None), number(FieldKind::None)])],
    )
    .of(VALKEY),
    // Slot, keys in it, keys with a TTL in it.
    opcode(
        244,
        "SLOT_INFO",
        redis(7, 4).redict(7, 3).valkey(9, 0),
        Fallback::Hint,
        &[number(FieldKind::None), number(FieldKind::None), number(FieldKind::None)],
    ),
    opcode(
        245,
        "FUNCTION2",
        common(7, 0),
        Fallback::Lost("function-library"),
        &[text(FieldKind::LibraryCode)],
    )
    .decided_by(DecidedBy::Engine),
    opcode(247, "MODULE_AUX", first(), LOST, MODULE_AUX).decided_by(DecidedBy::Module),
    attribute(248, "IDLE", &[number(FieldKind::None)]),
    attribute(249, "FREQ", &[bytes(1, FieldKind::None)]),
    opcode(250, "AUX", first(), Fallback::Hint, &[text(FieldKind::None), text(FieldKind::None)]),
    // Keys, keys with a TTL.
    opcode(251, "RESIZEDB", first(), Fallback::Hint, &[number(FieldKind::None), number(FieldKind::None)]),
    attribute(252, "EXPIRETIME_MS", &[bytes(8, FieldKind::None)]),
    attribute(253, "EXPIRETIME", &[bytes(4, FieldKind::None)]),
    opcode(254, "SELECTDB", first(), LOST, &[number(FieldKind::Database)]).decided_by(DecidedBy::Database),
    opcode(EOF, "EOF", first(), LOST, &[]),
];

const MODULE: &[Step] = &[number(FieldKind::ModuleId), always(Op::ModuleValues)];

/// Layout of `MODULE_AUX`: the module ID, the type tag of the next value (always 2), when to load the data (before or after the
/// keys), and the module's values.
const MODULE_AUX: &[Step] = &[
    number(FieldKind::ModuleId),
    number(FieldKind::None),
    number(FieldKind::None),
    always(Op::ModuleValues),
];

/// Layout of `KEY_META`: a count, then a module class and its values for each entry.
const KEY_METADATA_BODY: &[Step] = &[repeat(&[bytes(4, FieldKind::None), always(Op::ModuleValues)])];

// Hashes with field TTLs. Valkey has a single form for them, and uses it only if a field has a TTL.

/// Layout of Valkey's `HASH_2`: a count, then a field, value and TTL for each entry.
const HASH_2: &[Step] =
    &[repeat(&[text(FieldKind::None), text(FieldKind::None), bytes(8, FieldKind::HashFieldTtlBytes)])];

const HASH_2_PLAIN: &[Step] = &[
    own(TargetField::NoFieldTtls),
    repeat(&[text(FieldKind::None), text(FieldKind::None), bytes(8, FieldKind::None).dropped()]),
];

const HASH_2_AS_METADATA: &[Step] = &[
    own(TargetField::HashMinTtl),
    repeat(&[
        own(TargetField::Aside),
        text(FieldKind::None),
        text(FieldKind::None),
        bytes(8, FieldKind::HashFieldTtlBytes).dropped(),
        own(TargetField::FieldTtlNumber),
    ]),
];

/// Layout of `HASH_METADATA`: the earliest TTL and a count, then a TTL, field and value for each entry.
const HASH_METADATA: &[Step] = &[
    bytes(8, FieldKind::HashMinTtl).since(redis(7, 4)),
    repeat(&[
        number(FieldKind::HashFieldTtl).since(redis(7, 4)),
        text(FieldKind::None),
        text(FieldKind::None),
    ]),
];

const METADATA_AS_HASH_2: &[Step] = &[
    bytes(8, FieldKind::HashMinTtlKept).dropped(),
    repeat(&[
        number(FieldKind::HashFieldTtlKept).dropped(),
        text(FieldKind::None),
        text(FieldKind::None),
        own(TargetField::FieldTtlBytes),
    ]),
];

/// Layout of `HASH_LISTPACK_EX`: the earliest TTL, then a listpack of field, value and TTL (Unix ms, or 0 for none) triples.
const HASH_LISTPACK_EX: &[Step] =
    &[bytes(8, FieldKind::None).since(redis(7, 4)), always(Op::Packed(Packed::HashWithTtls))];

const LISTPACK_AS_HASH_2: &[Step] =
    &[bytes(8, FieldKind::HashMinTtlKept).dropped(), always(Op::Packed(Packed::HashAndTtls))];

// The forms of release candidates lack the earliest TTL. The TTLs in HASH_METADATA are relative to it, but those of a
// candidate are absolute, as if the earliest were 1 ms.

const CANDIDATE_AS_METADATA: &[Step] = &[
    own(TargetField::HashMinTtl),
    own(TargetField::KeptFieldTtls),
    repeat(&[number(FieldKind::None), text(FieldKind::None), text(FieldKind::None)]),
];

const CANDIDATE_AS_HASH_2: &[Step] = &[
    own(TargetField::KeptFieldTtls),
    repeat(&[
        number(FieldKind::HashFieldTtlAbsolute).dropped(),
        text(FieldKind::None),
        text(FieldKind::None),
        own(TargetField::FieldTtlBytes),
    ]),
];

const CANDIDATE_PLAIN: &[Step] = &[
    own(TargetField::NoFieldTtls),
    repeat(&[number(FieldKind::None).dropped(), text(FieldKind::None), text(FieldKind::None)]),
];

const PACKED_CANDIDATE: &[Step] =
    &[own(TargetField::HashMinTtl), own(TargetField::KeptFieldTtls), text(FieldKind::None)];

const PACKED_CANDIDATE_AS_HASH_2: &[Step] =
    &[own(TargetField::KeptFieldTtls), always(Op::Packed(Packed::HashAndTtls))];

const PACKED_CANDIDATE_PLAIN: &[Step] = &[always(Op::Packed(Packed::HashWithTtls))];

/// Layout of `SET_LISTPACK_EX`: the earliest TTL, then a listpack of member and TTL (Unix ms, or 0 for none) pairs.
const SET_LISTPACK_EX: &[Step] =
    &[bytes(8, FieldKind::None).since(redis(8, 12)), always(Op::Packed(Packed::SetWithTtls))];

/// Layout of `SET_METADATA`: the earliest TTL and a count, then a TTL and member for each entry.
const SET_METADATA: &[Step] = &[
    bytes(8, FieldKind::HashMinTtl).since(redis(8, 12)),
    repeat(&[number(FieldKind::HashFieldTtl).since(redis(8, 12)), text(FieldKind::None)]),
];

/// Layout of `ARRAY`: the element count, a flag followed by the cursor if it is set, then an index and value for each element.
const ARRAY: &[Step] = &[
    number(FieldKind::Times),
    repeat(&[number(FieldKind::None)]),
    always(Op::Times(&[number(FieldKind::None), always(Op::Element)])),
];

/// Layout of a hash with an inline template: a number, a listpack of field names, and a listpack of values.
const OWN_TEMPLATE_LISTPACK: &[Step] = &[
    number(FieldKind::None).dropped(),
    text(FieldKind::TemplateFields).dropped(),
    always(Op::Packed(Packed::OwnTemplateValues)),
];

/// Layout of a hash with an inline template: a number, a listpack of field names, and one string per value.
const OWN_TEMPLATE: &[Step] =
    &[number(FieldKind::None), text(FieldKind::TemplateFields), always(Op::Times(&[text(FieldKind::None)]))];

const OWN_TEMPLATE_PLAIN: &[Step] = &[
    number(FieldKind::None).dropped(),
    text(FieldKind::TemplateFields).dropped(),
    own(TargetField::FieldCount),
    FIELDS_AND_VALUES,
];

/// Layout of a hash that refers to a shared template: the template ID, then one string per value.
const TEMPLATE: &[Step] = &[number(FieldKind::TemplateOf), always(Op::Times(&[text(FieldKind::None)]))];

const TEMPLATE_PLAIN: &[Step] =
    &[number(FieldKind::TemplateOf).dropped(), own(TargetField::FieldCount), FIELDS_AND_VALUES];

const FIELDS_AND_VALUES: Step = always(Op::Times(&[own(TargetField::FieldName), text(FieldKind::None)]));

#[cfg(test)]
mod tests {
    use super::{
        super::layout::{OPCODE_FIRST, find},
        *,
    };

    #[test]
    fn every_fallback_exists_and_is_older_or_of_another_store() {
        for item in ITEMS {
            let Fallback::As(forms) = item.older else { continue };
            for form in forms {
                let codes = if item.codes.len() == 1 && form.code == 22 { VALKEY } else { REDIS };
                let form = find(codes[0], form.code).unwrap();
                assert!(!form.since.implies(item.since), "{} → {}", item.name, form.name);
            }
            let last = forms.last().and_then(|form| find(Codes::Redis, form.code)).unwrap();
            assert!(item.since.implies(last.since), "{} → {}", item.name, last.name);
        }
    }

    #[test]
    fn every_code_has_one_item() {
        for item in ITEMS {
            for codes in item.codes {
                assert_eq!(find(*codes, item.code).unwrap().name, item.name);
            }
            assert_eq!(item.role != Role::Value, item.code >= OPCODE_FIRST, "{}", item.name);
        }
        for code in [6, 8, 36, 200, 240, 246] {
            assert!(find(Codes::Redis, code).is_none() && find(Codes::Valkey, code).is_none(), "{code}");
        }
        assert!(find(Codes::Valkey, 24).is_none());
        assert_eq!(find(Codes::Redis, 243).unwrap().name, "KEY_META");
    }
}
