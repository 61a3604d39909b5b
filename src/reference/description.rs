//! `docs/description-keys.md`. A test compares its keys with those that the parser accepts.

use std::fs;

use super::{path, table};

#[rustfmt::skip]
const FIELD_KEYS: &[[&str; 2]] = &[
    ["`-segue-default: VALUE`", "A number, a quoted text, or an expression over the sender's earlier fields. Required for a number that not every release has. Texts and lists default to empty."],
    ["`-segue-loss: NAME`", "The content may be dropped with `loss = \"degrade\"`, and is counted under this name. A number that is too wide becomes the default, so never allow that for an ID."],
    ["`-segue-omit: NAME` or `true`", "The content is always dropped, and counted if it has a name."],
    ["`-segue-unknown: pass`", "Values that the field's enum lacks pass. Otherwise they are refused as soon as any of its values differs between releases."],
    ["`-segue-values: [{min, max, write, …}]`", "A range that is treated like one enum value; `write` replaces it."],
    ["`-segue-release: {NAME: VALUE, …}`", "The field announces the sender's release, and the receiver gets its own. `VALUE` can be `{min, max, write}`. Everything before the field must be the same in all releases."],
    ["`-segue-checksum: {algorithm, over}`", "`crc-32`, `crc-32c` or `crc-64` (xz) over these fields of the same type, in this order."],
    ["`-segue-secret: true`", "`segue tap` and `decode` never show the value."],
];

#[rustfmt::skip]
const VALUE_KEYS: &[[&str; 2]] = &[
    ["`-segue-since`, `-segue-before`", "The first release with, and without, the value."],
    ["`-segue-as: ID`", "Its replacement elsewhere. To renumber a value, give both numbers an entry."],
    ["`-segue-loss`, `-segue-omit`", "Without a replacement, the list element or else the whole message is dropped, and its sender gets no reply."],
    ["`-segue-from: dialer` or `listener`", "Only this end sends the value."],
    ["`-segue-name`", "In the enum `releases`, the release's name."],
];

#[rustfmt::skip]
const KAITAI: &[[&str; 2]] = &[
    ["types", "`u1` to `u8`, `s1` to `s8`, `f4`, `f8`; `b1` to `b64` in groups of whole bytes; `str` and `strz` in UTF-8 or ASCII; bytes; your own types; `switch-on`"],
    ["varints", "`vlq_base128_le` and `vlq_base128_be`, with `imports: [/common/vlq_base128_le]` and `.value`"],
    ["fields", "`size`, `size-eos`, `if`, `enum`, `contents`, `pad-right`; `repeat` with `expr`, `until` or `eos`; instances with `value`"],
    ["expressions", "all operators; `_`, `_parent`, `_root`, `.to_i`, `_io.eof`; `_io.pos` in padding"],
];

fn page() -> String {
    let section = |headers, rows: &[[&str; 2]]| table(headers, rows.iter().map(|row| row.map(str::to_owned)));
    format!(
        "# Keys of a protocol description\n\n[Describe a protocol](described.md) explains the file, and the top-level keys \
         `-segue-answers` and `-segue-unframed`.\n\n## Segue's keys\n\n{}{}## Supported parts of Kaitai\n\n{}",
        section(["on a field", "meaning"], FIELD_KEYS),
        section(["on an enum value", "meaning"], VALUE_KEYS),
        section(["part", "supported"], KAITAI),
    )
}

#[test]
fn every_key_of_the_parser_is_listed() {
    let parser = fs::read_to_string(path("translators/described/src/read/keys.rs")).unwrap();
    let keys: Vec<_> =
        parser.split('"').filter(|text| text.starts_with("-segue-") && !text.contains(' ')).collect();
    assert!(keys.len() > 10, "{keys:?}");
    let page = page();
    for key in keys {
        assert!(page.contains(&format!("`{key}")), "{key}");
    }
}

#[test]
fn the_page_is_current() {
    super::check("description-keys", &page());
}
