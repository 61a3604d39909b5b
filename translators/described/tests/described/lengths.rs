//! Tests lengths, padding, checksums and defaults: the exact output, descriptions that `check` rejects, and refusals that `show`
//! predicts.

use segue_core::{Limits, LossPolicy, Side};
use segue_described::{Described, Diagnostic, diff, show};

use crate::link::Link;

const UP: [&str; 2] = ["t-1.0", "t-2.0"];
const DOWN: [&str; 2] = ["t-2.0", "t-1.0"];

/// Returns a description with the given semicolon-separated fields. The type `grows` is encoded as `09` in the old release and
/// `09 0007` in the new one. The old release lacks value 2 of the enum `kinds`.
fn text(fields: &str) -> String {
    let seq: String = fields.split(';').map(|field| format!("- {{{}}}\n", field.trim())).collect();
    let text = format!(
        "seq:\n{seq}meta: {{id: t, endian: be, encoding: UTF-8, imports: [/common/vlq_base128_le]}}
params: [{{id: release, type: u4}}]
types:
  grows: {{seq: [{{id: a, type: u1}}, {{id: extra, type: u2, if: NEW, -segue-default: 7}}]}}
  all: {{seq: [{{id: each, type: grows, repeat: eos}}]}}
  summed: {{seq: [LEN, {{id: sum, type: s4, -segue-checksum: {{algorithm: crc-32, over: [len]}}}}]}}
enums:
  releases: {{1: {{id: v1, -segue-name: t-1.0}}, 2: {{id: v2, -segue-name: t-2.0}}}}
  kinds: {{0: end, 1: common, 2: {{id: new, -segue-since: v2, -segue-omit: new}}}}
"
    );
    let text = text.replace("{LEN}", "LEN").replace("LEN", "{id: len, type: u1}");
    text.replace("BODY", "id: body, size: len, type: grows").replace("NEW", "_root.release >= 2")
}

fn read(fields: &str) -> Result<Described, Vec<Diagnostic>> {
    Described::read("t.ksy", &text(fields))
}

fn bytes(hex: &str) -> Vec<u8> {
    let digits: Vec<u8> =
        hex.chars().filter_map(|digit| digit.to_digit(16)).map(|digit| digit as u8).collect();
    digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect()
}

fn translate(protocol: &Described, pair: [&str; 2], sent: &[u8]) -> Result<Vec<u8>, String> {
    let mut link = Link::new(protocol, pair.map(Some), LossPolicy::Degrade, Limits::default());
    link.send(Side::Dialer, sent).map(|()| link.received[1].clone()).map_err(|fault| fault.to_string())
}

fn shown(protocol: &Described, pair: [&str; 2]) -> Vec<segue_described::ShownChange> {
    let [from, to] = pair.map(|release| release.parse().unwrap());
    show(protocol, &from, &to).unwrap().into_iter().flat_map(|message| message.changes).collect()
}

#[test]
fn whatever_depends_on_a_length_sees_its_new_value() {
    let list = "id: x, type: u1, enum: kinds, repeat: expr, repeat-expr: len";
    let cases = [
        (
            "id: tag, type: u1; id: len, type: {switch-on: tag, cases: {1: u1, 4: u4}}; BODY",
            UP,
            "01 01 09",
            "01 03 090007",
        ),
        ("LEN; BODY; id: pad, size: (4 - len % 4) % 4", UP, "01 09 000000", "03 090007 00"),
        ("LEN; id: pad, size: 4 - len; BODY", DOWN, "03 00 090007", "01 000000 09"),
        (
            "id: total, type: u1; LEN; BODY; id: value, size: total - len",
            UP,
            "02 01 09 ee",
            "04 03 090007 ee",
        ),
        (
            &format!("LEN; id: first, type: u1, if: len > 0, -segue-omit: true; {list}"),
            DOWN,
            "01 ee 02",
            "00",
        ),
        (
            "id: h, type: summed; id: body, size: h.len, type: grows",
            UP,
            "01 a505df1b 09",
            "03 4b0bbe37 090007",
        ),
        ("LEN; id: body, size: len & 0x7f, type: grows", UP, "81 09", "83 090007"),
        ("LEN; id: body, size: len >> 4, type: grows", UP, "15 09", "35 090007"),
        ("id: len, type: b24le; BODY", UP, "010000 09", "030000 090007"),
        (
            "id: n, type: u1; LEN; id: x, size: len, type: grows, repeat: expr, repeat-expr: n",
            UP,
            "02 01 08 09",
            "02 03 080007 090007",
        ),
        (
            "LEN; id: big, type: u2, if: len == 3; id: body, size: 'len == 3 ? big : len', type: grows",
            UP,
            "01 09",
            "03 0003 090007",
        ),
        ("LEN; id: a, size: len - 1; id: b, size: 2, type: strz", UP, "01 6100", "01 6100"),
        ("id: name, size: 'NEW ? 4 : 2'", UP, "6100", "61000000"),
        ("id: name, type: strz, size: 'NEW ? 6 : 3'", DOWN, "6100 ffffffff", "6100ff"),
        ("id: name, type: strz, size: 'NEW ? 6 : 3', -segue-loss: name", DOWN, "61 c3a4 62 0000", "610000"),
        ("id: body, size: 4, type: grows", UP, "09000000", "09000700"),
        ("LEN; id: text, size: 'len - (NEW ? 1 : 0)'", UP, "01 61", "02 61"),
        (
            "id: len, type: s1; id: text, size: 'len - (NEW ? 1 : 0)', if: 'len >= (NEW ? 1 : 0)'",
            UP,
            "ff",
            "00",
        ),
        ("LEN; id: weight, type: f8, if: NEW, -segue-default: 1", UP, "09", "09 3ff0000000000000"),
        ("LEN; id: weight, type: f4, if: NEW, -segue-default: 0.5", DOWN, "09 3f000000", "09"),
        (
            r#"id: a, type: u1; id: n, type: u1, if: NEW; id: s, type: str, size: n, if: NEW and n > 0, -segue-default: '"eu"'"#,
            UP,
            "09",
            "09 02 6575",
        ),
        (
            "id: a, type: u1; id: n, type: s1, if: NEW, -segue-default: -1; id: s, size: n, if: NEW and n >= 0",
            UP,
            "09",
            "09 ff",
        ),
    ];
    for (fields, pair, sent, expected) in cases {
        let protocol = read(fields).unwrap_or_else(|mistakes| panic!("{}", mistakes[0]));
        assert_eq!(translate(&protocol, pair, &bytes(sent)), Ok(bytes(expected)), "{fields}");
        assert_eq!(shown(&protocol, pair).is_empty(), sent == expected, "{fields}");
    }
}

#[test]
fn check_refuses_what_cannot_be_written() {
    let sum =
        |id, over| format!("id: {id}, type: u4, -segue-checksum: {{algorithm: crc-32, over: [{over}]}}");
    let list = "type: u1, repeat: expr, repeat-expr";
    // The fields, the line of the mistake, and part of its message.
    let cases = [
        (&*format!("LEN; id: x, enum: kinds, {list}: len; id: y, {list}: len"), 4, "shares its count"),
        ("LEN; BODY; id: y, size: len", 4, "shares its size"),
        ("LEN; id: y, size: len; BODY", 4, "shares its size"),
        ("LEN; id: body, size: (len + 3) & ~3, type: grows", 3, "can't be solved"),
        (
            "LEN; id: more, type: u1, if: len > 127; id: body, type: grows, size: '(len & 127) | (len > 127 ? more << 7 : 0)'",
            4,
            "can't be solved",
        ),
        (&format!("id: x, {list}: 'NEW ? 4 : 2'"), 2, "has a fixed count"),
        ("id: body, size: 6, type: all", 2, "its type reads to the end"),
        ("LEN; id: body, size: len, type: {switch-on: len, cases: {1: grows}}", 3, "can't be followed"),
        (
            &format!("id: body, type: grows; {}; {}", sum("one", "two"), sum("two", "body, one")),
            3,
            "covers itself",
        ),
        (
            &format!("id: body, type: grows; {}; id: x, type: u1, if: sum > 9", sum("sum", "body")),
            4,
            "depends on a checksum",
        ),
        ("id: a, type: u1, if: NEW and not _io.eof; id: b, type: u1", 3, "would read `b` as `a`"),
        ("id: a, type: b4; id: b, type: b4, if: a > 0", 3, "not at the same place"),
        ("LEN; id: body, size: len - _io.pos", 3, "only in the size of padding"),
        (r#"LEN; id: name, size: 2, if: NEW, -segue-default: "long""#, 3, "longer than its 2 bytes"),
        (
            "LEN; id: x, type: u1, if: NEW, -segue-default: 1, repeat: until, repeat-until: _ == 0",
            3,
            "no last element",
        ),
    ];
    for (fields, line, message) in cases {
        let mistakes = read(fields).err().unwrap_or_default();
        assert!(
            mistakes.iter().any(|mistake| mistake.place.line == line && mistake.message.contains(message)),
            "{fields}: {mistakes:#?}"
        );
    }
    let octal = Described::read("t.ksy", &text("LEN").replace("1: common", "010: common")).unwrap_err();
    assert!(octal[0].message.contains("octal"), "{octal:?}");
}

#[test]
fn show_announces_the_refusals_that_depend_on_values() {
    let long = format!("ff {}", "09".repeat(255));
    let cases = [
        ("LEN; BODY", UP, &*long),
        ("LEN; id: body, size: len & 3, type: grows", UP, "02 0900"),
        ("id: name, size: 'NEW ? 4 : 2'", DOWN, "61626364"),
        ("id: body, size: 4, type: grows", UP, "09000001"),
        ("LEN; BODY; id: x, type: u1, if: len > 2", UP, "01 09"),
        (
            "id: n, type: u1; LEN; id: x, size: len, type: all, repeat: expr, repeat-expr: n",
            DOWN,
            "02 03 090007 090008",
        ),
        ("id: x, type: u1, enum: kinds, repeat: until, repeat-until: _ != kinds::common", DOWN, "01 02"),
        ("id: x, type: {switch-on: NEW, cases: {true: u2, false: s2}}", UP, "ffff"),
        ("id: a, type: u1; id: len, type: u1, if: NEW; id: s, size: len & 15, if: NEW", DOWN, "09 80"),
        ("id: x, type: u1, enum: kinds", DOWN, "09"),
    ];
    for (fields, pair, sent) in cases {
        let protocol = read(fields).unwrap_or_else(|mistakes| panic!("{}", mistakes[0]));
        let translated = translate(&protocol, pair, &bytes(sent));
        assert!(
            translated.as_ref().is_err_and(|fault| fault.starts_with("refused")),
            "{fields}: {translated:?}"
        );
        assert!(shown(&protocol, pair).iter().any(|change| change.is_refused), "{fields}");
    }
}

/// Each level of nesting makes the enclosing varint length one byte longer, which requires another pass.
#[test]
fn nested_varint_lengths_grow_together() {
    let nested = |inner: &str| {
        format!("[{{id: len, type: vlq_base128_le}}, {{id: body, size: len.value, type: {inner}}}]")
    };
    let types: String = (0..8)
        .map(|level| format!("  t{}: {{seq: {}}}\n", level + 1, nested(&format!("t{level}"))))
        .collect();
    let text = text("id: body, type: t8")
        .replace("  grows:", &format!("{types}  t0:"))
        .replace("type: grows", "type: t0");
    let wrap = |inner: Vec<u8>, _| match inner.len() {
        length @ ..128 => [vec![length as u8], inner].concat(),
        length => [vec![length as u8 | 128, (length >> 7) as u8], inner].concat(),
    };
    let protocol = Described::read("t.ksy", &text).unwrap();
    for rest in 110..130 {
        let [old, new] =
            ["09", "090007"].map(|start| (0..8).fold([bytes(start), vec![1; rest]].concat(), wrap));
        assert_eq!(translate(&protocol, UP, &old), Ok(new.clone()));
        assert_eq!(translate(&protocol, DOWN, &new), Ok(old));
    }
}

#[test]
fn a_list_that_arrives_in_pieces_is_searched_once() {
    let protocol =
        read("id: n, type: u4; id: x, type: strz, repeat: expr, repeat-expr: n; id: body, type: grows")
            .unwrap();
    // Reading the list again for each piece would take hours.
    let message = |end| {
        [&200_000_u32.to_be_bytes()[..], &b"a\0".repeat(199_999), &[b'a'; 400_000], &bytes(end)].concat()
    };
    let mut link = Link::new(&protocol, UP.map(Some), LossPolicy::Refuse, Limits::default());
    message("00 09").repeat(2).chunks(16).for_each(|piece| link.send(Side::Dialer, piece).unwrap());
    assert!(link.received[1] == message("00 090007").repeat(2));
}

#[test]
fn diff_reports_what_changes_the_wire_and_nothing_else() {
    let old = text(
        "id: x, type: u2; id: y, type: u2; id: kind, type: u1, enum: kinds; LEN; \
         id: body, size: len, type: {switch-on: kind, cases: {'kinds::common': grows, _: all}}; \
         id: crc, type: u4, -segue-checksum: {algorithm: crc-32c, over: [x, y]}",
    );
    let differs = |from: &str, to: &str| {
        assert!(old.contains(from), "{from}");
        let [old, new] = [&old, &old.replace(from, to)].map(|text| Described::read("t.ksy", text).unwrap());
        !diff(&old, &new).is_empty()
    };
    let changes = [
        ("crc-32c", "crc-32"),
        ("[x, y]", "[y]"),
        ("[x, y]", "[y, x]"),
        ("x, type: u2}\n- {id: y", "y, type: u2}\n- {id: x"),
        ("enum: kinds", "enum: kinds, -segue-unknown: pass"),
        ("1: common", "5: common"),
        ("_: all", "_: grows"),
    ];
    for (from, to) in changes {
        assert!(differs(from, to), "{to}");
    }
    assert!(!differs("summed", "header"));
    let [old, new] =
        ["x", "renamed"].map(|id| read(&format!("id: {id}, type: u4; id: data, size: {id}")).unwrap());
    assert_eq!(diff(&old, &new), []);
}
