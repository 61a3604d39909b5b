//! Renders generated fields as a Kaitai Struct file.

use super::{DEFAULT, Dependent, Field, Filler, Int, Length, MARKED_BYTES, SLOT_BYTES, Shape};

const IS_NEW: &str = "_root.release >= 2";
const IS_OLD: &str = "_root.release < 2";
const MARK: &str = "type: u1, enum: marks, -segue-default: 'marks::end'";

pub fn describe(seed: u64, fields: &[Field], is_framed: bool, has_checksum: bool) -> String {
    let mut types = Types::default();
    let body = types.of(fields);
    let mut seq = match is_framed {
        true => vec![
            "id: kind, type: u1, enum: kinds".to_owned(),
            "id: len, type: u4".to_owned(),
            format!(
                "id: body, size: len, type: {{switch-on: kind, cases: {{'kinds::old': {body}, 'kinds::new': {body}, 'kinds::same': {body}}}}}"
            ),
        ],
        false => vec!["id: kind, type: u1, enum: kinds".to_owned(), format!("id: body, type: {body}")],
    };
    seq.extend(
        has_checksum.then(|| checksum("crc", if is_framed { "kind, len, body" } else { "kind, body" })),
    );
    format!(
        "meta: {{id: generated{seed}, endian: be, encoding: UTF-8, imports: [/common/vlq_base128_le, /common/vlq_base128_be]}}
params: [{{id: release, type: u4}}]
seq:
{}types:
{}enums:
  releases:
    1: {{id: v1, -segue-name: generated-1.0}}
    2: {{id: v2, -segue-name: generated-2.0}}
  kinds:
    1: {{id: old, -segue-before: v2, -segue-as: new}}
    2: {{id: new, -segue-since: v2, -segue-as: old}}
    3: same
  marks:
    0: end
    1: common
    2: {{id: old, -segue-before: v2, -segue-omit: lost}}
    3: {{id: new, -segue-since: v2, -segue-omit: lost}}
",
        lines(&seq),
        types.text
    )
}

fn lines(seq: &[String]) -> String {
    seq.iter().map(|field| format!("    - {{{field}}}\n")).collect()
}

fn checksum(id: &str, over: &str) -> String {
    format!("id: {id}, type: u4, -segue-checksum: {{algorithm: crc-32, over: [{over}]}}")
}

fn by_release([old, new]: [impl ToString; 2]) -> String {
    let (old, new) = (old.to_string(), new.to_string());
    if old == new { old } else { format!("({IS_NEW} ? {new} : {old})") }
}

fn types_by_release([old, new]: [String; 2]) -> String {
    if old == new { old } else { format!("{{switch-on: {IS_NEW}, cases: {{true: {new}, false: {old}}}}}") }
}

impl Int {
    fn name(self) -> String {
        let order = |is_little| if is_little { "le" } else { "be" };
        match self {
            Self::Bytes(1, _) => "u1".to_owned(),
            Self::Bytes(bytes, is_little) => format!("u{bytes}{}", order(is_little)),
            Self::ThreeBytes(is_little) => format!("b24{}", order(is_little)),
            Self::Varint(is_little) => format!("vlq_base128_{}", order(is_little)),
        }
    }
}

#[derive(Default)]
struct Types {
    text: String,
    count: usize,
}

/// The `seq` entries for one generated field, each with an optional condition that applies on top of the release check.
type Entries = Vec<(String, Option<String>)>;

impl Types {
    fn add(&mut self, seq: &[String]) -> String {
        self.count += 1;
        self.text += &format!("  t{}:\n    seq:\n{}", self.count, lines(seq));
        format!("t{}", self.count)
    }

    fn of(&mut self, fields: &[Field]) -> String {
        let mut seq = Vec::new();
        for (at, field) in fields.iter().enumerate() {
            let release = match field.exists {
                [true, true] => None,
                [is_old, _] => Some(if is_old { IS_OLD } else { IS_NEW }),
            };
            for (keys, condition) in self.entries(field, at) {
                let conditions: Vec<&str> = release.into_iter().chain(condition.as_deref()).collect();
                seq.push(if conditions.is_empty() {
                    keys
                } else {
                    format!("{keys}, if: '{}'", conditions.join(" and "))
                });
            }
        }
        self.add(&seq)
    }

    fn entries(&mut self, field: &Field, at: usize) -> Entries {
        let single = |keys: String| vec![(format!("id: f{at}, {keys}"), None)];
        match &field.shape {
            Shape::Int(ints) => {
                let loss = if field.may_be_lost { ", -segue-omit: lost" } else { "" };
                single(format!(
                    "type: {}, -segue-default: {DEFAULT}{loss}",
                    types_by_release(ints.map(Int::name))
                ))
            }
            Shape::Float(bytes) => single(format!("type: f{bytes}, -segue-default: 1.75")),
            Shape::Text(length, dependent) => self.measured(at, "type: str, size", *length, *dependent),
            Shape::TerminatedText => single("type: strz".to_owned()),
            Shape::Fixed(sizes, filler) => single(format!(
                "size: '{}'{}",
                by_release(*sizes),
                match filler {
                    Filler::Zeros => "",
                    Filler::Terminated => ", type: strz",
                    Filler::Spaces => ", type: str, pad-right: 0x20",
                }
            )),
            Shape::Bits(is_little) => {
                let order = if *is_little { "le" } else { "be" };
                let bits = |id, bits, default, release: Option<&str>| {
                    (
                        format!("id: {id}{at}, type: {bits}, -segue-default: {default}"),
                        release.map(str::to_owned),
                    )
                };
                let counter = types_by_release([9, 17].map(|width| format!("b{width}{order}")));
                vec![
                    bits("level", format!("b4{order}"), 0, None),
                    bits("flag", format!("b1{order}"), 1, Some(IS_NEW)),
                    bits("unused", types_by_release([3, 2].map(|width| format!("b{width}{order}"))), 0, None),
                    bits("f", counter, DEFAULT, None),
                ]
            }
            Shape::Align(bytes) => single(format!("size: ({bytes} - _io.pos) % {bytes}")),
            Shape::Part(fields) => single(format!("type: {}", self.of(fields))),
            Shape::Sized(fields, length, dependent) => {
                let keys = format!("type: {}, size", self.of(fields));
                self.measured(at, &keys, *length, *dependent)
            }
            Shape::Slot(fields) => {
                single(format!("type: {}, size: '{}'", self.of(fields), by_release(SLOT_BYTES)))
            }
            Shape::Summed(fields) => {
                let content = format!("id: content, type: {}", self.of(fields));
                let old = format!("id: old, type: u1, if: {IS_OLD}, -segue-default: {DEFAULT}");
                let seq = [checksum("outer", "inner"), content, old, checksum("inner", "content, old")];
                single(format!("type: {}", self.add(&seq)))
            }
            Shape::List(fields, length, dependent, is_marked) => {
                let element = if *is_marked { self.marked(fields) } else { self.of(fields) };
                self.measured(at, &format!("type: {element}, repeat: expr, repeat-expr"), *length, *dependent)
            }
            Shape::ListToEnd(fields) => {
                let list = format!("id: elements, type: {}, repeat: eos", self.marked(fields));
                let keys = format!("type: {}, size", self.add(&[list]));
                self.measured(at, &keys, Length::Widened, Dependent::Nothing)
            }
            Shape::ListUntil(fields) => single(format!(
                "type: {}, repeat: until, repeat-until: '_.mark == marks::end'",
                self.marked(fields)
            )),
            Shape::Choice(one, other) => {
                let cases = format!("1: {}, _: {}", self.of(one), self.of(other));
                let mut entries = single(format!("type: {{switch-on: tag{at}, cases: {{{cases}}}}}"));
                entries.insert(0, (format!("id: tag{at}, type: u1, -segue-default: 1"), None));
                entries
            }
        }
    }

    fn marked(&mut self, fields: &[Field]) -> String {
        let content = format!("id: content, type: {}, if: 'mark != marks::end'", self.of(fields));
        self.add(&[format!("id: mark, {MARK}"), content])
    }

    /// Returns the `seq` entries for a variable-length field, its length field, and any field that depends on the length. `keys`
    /// must end with the YAML key whose value is the length expression, such as `size`.
    fn measured(&mut self, at: usize, keys: &str, length: Length, dependent: Dependent) -> Entries {
        let (mut entries, length) = self.length(at, length);
        let guard = (dependent == Dependent::Guard).then(|| format!("{length} > 0"));
        entries.push((format!("id: f{at}, {keys}: '{length}'"), guard));
        let after = |keys: String, condition| (format!("id: after{at}, {keys}"), condition);
        match dependent {
            Dependent::Nothing | Dependent::Guard => {}
            Dependent::Padding => entries.push(after(format!("size: '(4 - {length} % 4) % 4'"), None)),
            Dependent::Remainder => {
                entries.insert(0, (format!("id: total{at}, type: u4"), None));
                entries.push(after(format!("size: 'total{at} - {length}'"), None));
            }
            Dependent::Marker => {
                let least = if keys.ends_with("size") { MARKED_BYTES } else { 1 };
                entries.push(after(
                    format!("type: u1, -segue-default: {DEFAULT}"),
                    Some(format!("{length} > {least}")),
                ));
            }
            Dependent::Parallel => {
                let keys = format!(
                    "type: u1, repeat: expr, repeat-expr: '{length}', -segue-default: {DEFAULT}, -segue-omit: true"
                );
                entries.push(after(keys, Some(IS_NEW.to_owned())));
            }
        }
        entries
    }

    /// Returns the entries that encode a length, and the expression that computes it from them.
    fn length(&mut self, at: usize, length: Length) -> (Entries, String) {
        let field = |id: &str, kind: &str| (format!("id: {id}{at}, type: {kind}"), None);
        let only = |(keys, _), release: &str| (keys, Some(release.to_owned()));
        let len = format!("len{at}");
        match length {
            Length::Plain(int, more) => {
                let value = if matches!(int, Int::Varint(_)) { format!("{len}.value") } else { len };
                (
                    vec![field("len", &int.name())],
                    if more == [0; 2] { value } else { format!("({value} - {})", by_release(more)) },
                )
            }
            Length::Widened => (vec![field("len", &types_by_release(["u2", "u4"].map(str::to_owned)))], len),
            Length::Replaced => (
                vec![only(field("len", "u2"), IS_OLD), only(field("compact", "vlq_base128_le"), IS_NEW)],
                by_release([len, format!("compact{at}.value - 1")]),
            ),
            Length::Masked => (vec![field("len", "u4")], format!("({len} & 0xffffff)")),
            Length::Packed => (vec![field("flags", "b4, -segue-default: 0"), field("len", "b20")], len),
            Length::Split => {
                (vec![field("high", "u2"), field("len", "u1")], format!("((high{at} << 8) | {len})"))
            }
            Length::Tagged => {
                let kind = format!("{{switch-on: width{at}, cases: {{2: u2, 4: u4}}}}");
                (vec![field("width", "u1, -segue-default: 2"), field("len", &kind)], len)
            }
            Length::Zigzag => {
                (vec![field("len", "vlq_base128_le")], format!("(({len}.value >> 1) ^ -({len}.value & 1))"))
            }
            Length::Sealed => {
                let header = self.add(&["id: len, type: u2".to_owned(), checksum("crc", "len")]);
                (vec![field("header", &header)], format!("header{at}.len"))
            }
        }
    }
}
