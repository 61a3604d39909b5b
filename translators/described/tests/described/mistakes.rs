//! Tests that every error in a description is reported with its location and a suggested fix.

use segue_described::Described;

/// A valid description. Each test introduces an error by replacing part of it.
const CORRECT: &str = "\
meta:
  id: example
  endian: be
params:
  - id: release
    type: u4
seq:
  - id: kind
    type: u2
    enum: kinds
  - id: len_body
    type: u4
  - id: body
    size: len_body
    type:
      switch-on: kind
      cases:
        kinds::write: write
types:
  write:
    seq:
      - id: offset
        type: u4
      - id: flags
        type: u1
        if: _root.release >= 2
        -segue-default: 0
enums:
  releases:
    1: {id: v1, -segue-name: example-1.0}
    2: {id: v2, -segue-name: example-2.0}
  kinds:
    1: write
    2: {id: sync, -segue-since: v2, -segue-loss: sync}
";

/// Test cases: the text to replace, its replacement, and the expected location, message and suggested fix.
const MISTAKES: [(&str, &str, &str, &str, &str); 36] = [
    ("type: u1", "type: b1", "24:13", "don't fill their last byte in example-2.0", "`b7`"),
    (
        "    seq:\n      - id: offset",
        "    sq:\n      - id: offset",
        "21:5",
        "a type has no key `sq`",
        "did you mean `seq`?",
    ),
    (
        "type: u1",
        "type: u1\n        pos: 4",
        "26:9",
        "`pos` is not supported in a field",
        "in the order in which they are sent",
    ),
    ("size: len_body", "size: len_boby", "14:11", "no field `len_boby`", "did you mean `len_body`?"),
    (
        "size: len_body",
        "size: flags",
        "14:11",
        "the type `message` has no field `flags`",
        "`_parent` or `_root`",
    ),
    (
        "kinds::write: write",
        "kinds::write: wrote",
        "18:23",
        "there is no type `wrote`",
        "did you mean `write`?",
    ),
    ("kinds::write: write", "1: write", "18:9", "this case can never apply", "write `kinds::VALUE`"),
    ("enum: kinds", "enum: kind", "10:11", "there is no enum `kind`", "did you mean `kinds`?"),
    (
        "        -segue-default: 0\n",
        "",
        "24:13",
        "`flags` has no value for what example-1.0 sends",
        "add `-segue-default: VALUE`",
    ),
    (
        "        type: u4\n      - id: flags",
        "        type:\n          switch-on: _root.release >= 2\n          cases: {true: u4, false: u2}\n        -segue-loss: offset\n      - id: flags",
        "22:13",
        "`offset` allows to omit a number that is too large for example-1.0",
        "add `-segue-default: VALUE`",
    ),
    ("-segue-default: 0", "-segue-default: 300", "24:13", "the default 300 does not fit", "a wider type"),
    (
        "-segue-default: 0",
        "-segue-defalt: 0",
        "27:9",
        "a field has no key `-segue-defalt`",
        "did you mean `-segue-default`?",
    ),
    (
        "if: _root.release >= 2",
        "if: flags",
        "26:13",
        "`flags` stands behind this place",
        "a field that stands before it",
    ),
    ("if: _root.release >= 2", "if: offset", "26:13", "this is no condition", "compare it with something"),
    (
        "if: _root.release >= 2",
        "if: _root.release >=",
        "26:29",
        "the expression ends too early",
        "an expression as in the table",
    ),
    (
        "if: _root.release >= 2",
        "if: _root.kind == 1",
        "26:13",
        "the two sides of the operator do not fit",
        "add `.to_i`",
    ),
    (
        "-segue-since: v2",
        "-segue-since: v3",
        "34:33",
        "there is no release `v3`",
        "the enum `releases` has `v1`, `v2`",
    ),
    ("-segue-loss: sync", "-segue-as: wrote", "34:48", "no other value `wrote`", "did you mean `write`?"),
    ("-segue-loss: sync", "-segue-loss: A loss", "34:50", "this is no name for a loss", "lower-case letters"),
    (
        "-segue-name: example-2.0",
        "-segue-name: two",
        "31:30",
        "the release has no name that the config could use",
        "STORE-MAJOR.MINOR",
    ),
    (
        "    2: {id: v2, -segue-name",
        "    0: {id: v2, -segue-name",
        "31:5",
        "release 0 stands behind release 1",
        "ascending numbers",
    ),
    ("params:\n  - id: release\n    type: u4\n", "", "1:1", "no parameter `release`", "add `params:`"),
    ("  endian: be\n", "", "8:11", "the byte order of `u2` is unknown", "write `u2be` or `u2le`"),
    (
        "    size: len_body\n",
        "    size-eos: true\n",
        "1:1",
        "a message has no explicit end",
        "a field with a `size`",
    ),
    ("type: u1", "type: write", "20:3", "the type `write` contains itself", "a `size` and no `type`"),
    ("  - id: len_body", "  - id: kind", "11:9", "two fields `kind`", "switches on `_root.release`"),
    ("type: u1", "size: 1\n        type: u1", "26:15", "a number has a size of its own", "remove `size`"),
    ("type: u1", "type: str", "25:15", "the end of this text is unknown", "`type: strz`"),
    (
        "type: u1",
        "type: u1\n        repeat: until",
        "26:17",
        "the end of the list is missing",
        "add `repeat-until: EXPRESSION`",
    ),
    (
        "type: u1",
        "type: u1\n        type: u2",
        "26:9",
        "`type` stands here a second time",
        "keep one of the two",
    ),
    ("meta:", "meta: {", "", "this is no YAML", "indentation"),
    (
        "type: u1",
        "type: u1\n        -segue-unknown: pass",
        "26:25",
        "without an `enum`, no value is unknown",
        "add `enum: NAME`",
    ),
    (
        "endian: be",
        "endian: be\n  encoding: UTF-16LE",
        "4:13",
        "the encoding `UTF-16LE` is not supported",
        "read other texts as bytes",
    ),
    (
        "type: u1",
        "type: strz\n        encoding: ISO-8859-1",
        "26:19",
        "the encoding `ISO-8859-1` is not supported",
        "write `UTF-8` or `ASCII`",
    ),
    (
        "- id: release\n",
        "- id: release\n    enum: kinds\n",
        "6:5",
        "`enum` is not supported in a parameter",
        "`enum::value.to_i`",
    ),
    (
        "  write:\n    seq:",
        "  write:\n    instances:\n      first:\n        value: offset\n        enum: kinds\n    seq:",
        "24:9",
        "`enum` is not supported in an instance",
        "`enum::value.to_i`",
    ),
];

#[test]
fn each_mistake_names_its_place_and_its_mend() {
    if let Err(mistakes) = Described::read("example.ksy", CORRECT) {
        panic!("{}", mistakes[0]);
    }
    let mut wrong = Vec::new();
    for (part, by, place, message, mend) in MISTAKES {
        assert!(CORRECT.contains(part), "{part}");
        let text = CORRECT.replacen(part, by, 1);
        let found = Described::read("example.ksy", &text).err().unwrap_or_default();
        let is_found = found.iter().any(|mistake| {
            let at = format!("{}:{}", mistake.place.line, mistake.place.column);
            (place.is_empty() || at == place)
                && mistake.message.contains(message)
                && mistake.mend.contains(mend)
        });
        if !is_found {
            let found: Vec<String> = found.iter().map(ToString::to_string).collect();
            wrong.push(format!("{by:?}: expected {place} {message:?}, found\n{}\n", found.join("\n")));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// A reference to an unknown release produces a single error, with no follow-on errors about keys that are actually present.
#[test]
fn an_unknown_release_is_reported_once() {
    let unknown = CORRECT.replace("-segue-since: v2, -segue-loss: sync", "-segue-since: 2, -segue-as: write");
    let mistakes = Described::read("example.ksy", &unknown).unwrap_err();
    let messages: Vec<&str> = mistakes.iter().map(|mistake| &*mistake.message).collect();
    assert_eq!(messages, ["there is no release `2`"]);
    let ranges = "type: u1\n        -segue-values: [{min: 1, -segue-since: 2, write: 0}]";
    let mistakes = Described::read("example.ksy", &CORRECT.replace("type: u1", ranges)).unwrap_err();
    assert_eq!(mistakes.len(), 1, "{mistakes:?}");
    let (start, end) = (CORRECT.find("  releases:").unwrap(), CORRECT.find("  kinds:\n").unwrap());
    let without = format!("{}{}", &CORRECT[..start], &CORRECT[end..]);
    let mistakes = Described::read("example.ksy", &without).unwrap_err();
    let mend = mistakes.iter().find(|mistake| mistake.message.contains("`v2`")).map(|mistake| &*mistake.mend);
    assert_eq!(mend, Some("add the release to an enum `releases`"));
}

#[test]
fn a_mistake_is_shown_with_its_line() {
    let text = CORRECT.replace("type: u1", "type: vlq_base128_le");
    let mistakes = Described::read("example.ksy", &text).unwrap_err();
    assert_eq!(
        mistakes[0].to_string(),
        "\
example.ksy:25:15: `vlq_base128_le` is not imported
   |
25 |         type: vlq_base128_le
   |               ^
   = add `imports: [/common/vlq_base128_le]` to `meta`"
    );
}
