//! Encodes generated values, and records the fields that a parser should find in the result.

use std::fmt::Display;

use crc_fast::crc32_iso_hdlc as crc;

use super::{
    DEFAULT, Dependent, Field, Filler, Generated, Int, Length, MARKED_BYTES, Message, NEW, SLOT_BYTES, Shape,
    Value,
};

const U1: Int = Int::Bytes(1, false);
const U2: Int = Int::Bytes(2, false);
const U4: Int = Int::Bytes(4, false);

#[derive(Debug)]
pub struct Written {
    pub bytes: Vec<u8>,
    /// Every field of the message, as compact JSON.
    pub json: String,
    /// Number of values that are lost in translation.
    pub losses: usize,
}

impl Generated {
    /// Encodes a message from release `sender` as it should arrive at `release`.
    pub fn write(&self, message: &Message, [sender, release]: [usize; 2]) -> Written {
        let mut writer = Writer { sender, release, bytes: Vec::new(), json: Vec::new(), losses: 0 };
        let kind = if message.is_renumbered { release } else { 2 };
        writer.bytes.push(kind as u8 + 1);
        writer.note("kind", quoted(["old", "new", "same"][kind]));
        let body = |writer: &mut Writer| writer.part(&self.fields, &message.values);
        let json = if self.is_framed {
            let (mut bytes, json) = writer.apart(body);
            bytes.resize(bytes.len() + message.undescribed, b'.');
            writer.int("len", U4, bytes.len() as u64);
            writer.bytes.extend(bytes);
            json
        } else {
            body(&mut writer)
        };
        writer.note("body", json);
        if self.has_checksum {
            writer.int("crc", U4, crc(&writer.bytes).into());
        }
        Written { json: format!("{{{}}}", writer.json.join(",")), bytes: writer.bytes, losses: writer.losses }
    }
}

struct Writer {
    sender: usize,
    release: usize,
    /// The encoded bytes of the innermost sized field.
    bytes: Vec<u8>,
    /// The fields of the innermost type, as JSON members.
    json: Vec<String>,
    losses: usize,
}

fn quoted(text: impl AsRef<[u8]>) -> String {
    format!("\"{}\"", text.as_ref().escape_ascii())
}

fn hex(bytes: &[u8]) -> String {
    quoted(bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>())
}

impl Writer {
    fn note(&mut self, id: &str, json: impl Display) {
        self.json.push(format!("\"{id}\":{json}"));
    }

    fn int(&mut self, id: &str, int: Int, value: u64) {
        self.note(id, value);
        let (Int::Bytes(_, is_little) | Int::ThreeBytes(is_little) | Int::Varint(is_little)) = int;
        let (base, least) = match int {
            Int::Bytes(bytes, _) => (256, usize::from(bytes)),
            Int::ThreeBytes(_) => (256, 3),
            Int::Varint(_) => (128, 1),
        };
        let (mut digits, mut rest) = (Vec::new(), value);
        while rest > 0 || digits.len() < least {
            digits.push((rest % base) as u8);
            rest /= base;
        }
        if !is_little {
            digits.reverse();
        }
        if base == 128 {
            digits.iter_mut().rev().skip(1).for_each(|digit| *digit += 128);
        }
        self.bytes.extend(digits);
    }

    /// Packs bit fields, each given as a name, a width and a value.
    fn bits(&mut self, at: usize, is_little: bool, fields: &[(&str, u32, u64)]) {
        let (mut packed, mut width) = (0, 0);
        for (id, bits, value) in fields.iter().filter(|(_, bits, _)| *bits > 0) {
            self.note(&format!("{id}{at}"), value);
            packed = if is_little { packed | value << width } else { packed << bits | value };
            width += bits;
        }
        self.int("", Int::Bytes(width as u8 / 8, is_little), packed);
        self.json.pop();
    }

    fn raw(&mut self, id: &str, bytes: &[u8]) {
        self.note(id, hex(bytes));
        self.bytes.extend(bytes);
    }

    /// Writes the fields of a type, and returns them as JSON.
    fn object(&mut self, write: impl FnOnce(&mut Self)) -> String {
        let outer = std::mem::take(&mut self.json);
        write(self);
        format!("{{{}}}", std::mem::replace(&mut self.json, outer).join(","))
    }

    /// Encodes the content of a sized field into a separate buffer, and returns its bytes and its JSON.
    fn apart(&mut self, write: impl FnOnce(&mut Self) -> String) -> (Vec<u8>, String) {
        let outer = std::mem::take(&mut self.bytes);
        let json = write(self);
        (std::mem::replace(&mut self.bytes, outer), json)
    }

    fn part(&mut self, fields: &[Field], values: &[Value]) -> String {
        self.object(|writer| {
            for (at, (field, value)) in fields.iter().zip(values).enumerate() {
                match field.exists[writer.release] {
                    true => writer.field(field, value, at),
                    false => {
                        writer.losses += usize::from(field.exists[writer.sender] && value.number != DEFAULT)
                    }
                }
            }
        })
    }

    fn field(&mut self, field: &Field, value: &Value, at: usize) {
        let (id, release) = (&format!("f{at}"), self.release);
        let json = match &field.shape {
            Shape::Int(ints) => {
                return self.int(
                    id,
                    ints[release],
                    if field.exists[self.sender] { value.number } else { DEFAULT },
                );
            }
            Shape::Float(size) => {
                let float = value.number as f64 / 4.0;
                self.bytes.extend(if *size == 4 {
                    (float as f32).to_be_bytes().to_vec()
                } else {
                    float.to_be_bytes().to_vec()
                });
                format!("{float:?}")
            }
            Shape::Text(length, dependent) => {
                return self.sized(at, (value.text.clone(), quoted(&value.text)), *length, *dependent, value);
            }
            Shape::TerminatedText => {
                self.bytes.extend(value.text.iter().chain(&[0]));
                quoted(&value.text)
            }
            Shape::Fixed(sizes, filler) => {
                let mut padded = value.text.clone();
                padded.resize(sizes[release], if *filler == Filler::Spaces { b' ' } else { 0 });
                self.bytes.extend(&padded);
                if *filler == Filler::Zeros { hex(&padded) } else { quoted(&value.text) }
            }
            Shape::Bits(is_little) => {
                let (new, level) = (u32::from(release == NEW), value.flags.into());
                let fields = [
                    ("level", 4, level),
                    ("flag", new, 1),
                    ("unused", 3 - new, 0),
                    ("f", 9 + 8 * new, value.number),
                ];
                return self.bits(at, *is_little, &fields);
            }
            Shape::Align(size) => {
                return self.raw(id, &vec![0; self.bytes.len().next_multiple_of(*size) - self.bytes.len()]);
            }
            Shape::Part(fields) => self.part(fields, &value.fields),
            Shape::Sized(fields, length, dependent) => {
                let content = self.apart(|writer| writer.part(fields, &value.fields));
                return self.sized(at, content, *length, *dependent, value);
            }
            Shape::Slot(fields) => {
                let (mut bytes, json) = self.apart(|writer| writer.part(fields, &value.fields));
                bytes.resize(SLOT_BYTES[release], 0);
                self.bytes.extend(bytes);
                json
            }
            Shape::Summed(fields) => self.object(|writer| writer.summed(fields, &value.fields)),
            Shape::List(fields, length, dependent, is_marked) => {
                return self.list(at, fields, (*length, *dependent, *is_marked), value);
            }
            Shape::ListToEnd(fields) => {
                let content = self.apart(|writer| {
                    format!("{{\"elements\":[{}]}}", writer.elements(fields, value, true).join(","))
                });
                return self.sized(at, content, Length::Widened, Dependent::Nothing, value);
            }
            Shape::ListUntil(fields) => {
                let mut elements = self.elements(fields, value, true);
                self.bytes.push(0);
                elements.push("{\"mark\":\"end\"}".to_owned());
                format!("[{}]", elements.join(","))
            }
            Shape::Choice(one, other) => {
                self.int(&format!("tag{at}"), U1, 1 + u64::from(value.flags % 2));
                self.part(if value.flags % 2 == 1 { other } else { one }, &value.fields)
            }
        };
        self.note(id, json);
    }

    fn summed(&mut self, fields: &[Field], values: &[Value]) {
        let start = self.bytes.len();
        self.bytes.extend([0; 4]);
        let content = self.part(fields, values);
        self.note("content", content);
        if self.release != NEW {
            self.int("old", U1, DEFAULT);
        }
        let inner = crc(&self.bytes[start + 4..]);
        self.int("inner", U4, inner.into());
        let outer = crc(&inner.to_be_bytes());
        self.bytes[start..start + 4].copy_from_slice(&outer.to_be_bytes());
        self.json.insert(0, format!("\"outer\":{outer}"));
    }

    fn sized(
        &mut self,
        at: usize,
        (bytes, json): (Vec<u8>, String),
        length: Length,
        dependent: Dependent,
        value: &Value,
    ) {
        let (size, after) = (bytes.len(), &format!("after{at}"));
        if dependent == Dependent::Remainder {
            self.int(&format!("total{at}"), U4, (size + value.text.len()) as u64);
        }
        self.length(at, length, size as u64, value.flags.into());
        self.bytes.extend(bytes);
        if dependent != Dependent::Guard || size > 0 {
            self.note(&format!("f{at}"), json);
        }
        match dependent {
            Dependent::Padding => self.raw(after, &vec![0; size.next_multiple_of(4) - size]),
            Dependent::Remainder => self.raw(after, &value.text),
            Dependent::Marker if size > MARKED_BYTES => self.int(after, U1, DEFAULT),
            _ => {}
        }
    }

    fn list(
        &mut self,
        at: usize,
        fields: &[Field],
        (length, dependent, is_marked): (Length, Dependent, bool),
        value: &Value,
    ) {
        let is_dropped = |(is_own, _): &&(bool, _)| is_marked && *is_own && self.sender != self.release;
        let (count, after) =
            (value.elements.len() - value.elements.iter().filter(is_dropped).count(), &format!("after{at}"));
        self.length(at, length, count as u64, value.flags.into());
        let elements = self.elements(fields, value, is_marked);
        if dependent != Dependent::Guard || count > 0 {
            self.note(&format!("f{at}"), format!("[{}]", elements.join(",")));
        }
        match dependent {
            Dependent::Marker if count > 1 => self.int(after, U1, DEFAULT),
            Dependent::Parallel if self.release == NEW => {
                self.bytes.extend(vec![DEFAULT as u8; count]);
                self.note(after, format!("[{}]", vec![DEFAULT.to_string(); count].join(",")));
            }
            _ => {}
        }
    }

    fn elements(&mut self, fields: &[Field], value: &Value, are_marked: bool) -> Vec<String> {
        let mut elements = Vec::new();
        for (is_own, values) in &value.elements {
            if !are_marked {
                elements.push(self.part(fields, values));
            } else if *is_own && self.sender != self.release {
                self.losses += 1;
            } else {
                let mark = if *is_own { 1 + self.sender } else { 0 };
                self.bytes.push(mark as u8 + 1);
                let (mark, content) = (["common", "old", "new"][mark], self.part(fields, values));
                elements.push(format!("{{\"mark\":\"{mark}\",\"content\":{content}}}"));
            }
        }
        elements
    }

    fn length(&mut self, at: usize, length: Length, value: u64, flags: u64) {
        let (id, is_new) = (&format!("len{at}"), self.release == NEW);
        match length {
            Length::Plain(int, more) => self.int(id, int, value + u64::from(more[self.release])),
            Length::Replaced if is_new => self.int(&format!("compact{at}"), Int::Varint(true), value + 1),
            Length::Widened if is_new => self.int(id, U4, value),
            Length::Widened | Length::Replaced => self.int(id, U2, value),
            Length::Masked => self.int(id, U4, flags << 28 | value),
            Length::Packed => self.bits(at, false, &[("flags", 4, flags), ("len", 20, value)]),
            Length::Split => {
                self.int(&format!("high{at}"), U2, value / 256);
                self.int(id, U1, value % 256);
            }
            Length::Tagged => {
                let width = 2 + 2 * (flags % 2);
                self.int(&format!("width{at}"), U1, width);
                self.int(id, Int::Bytes(width as u8, false), value);
            }
            Length::Zigzag => self.int(id, Int::Varint(true), 2 * value),
            Length::Sealed => {
                let header = self.object(|writer| {
                    writer.int("len", U2, value);
                    writer.int("crc", U4, crc(&(value as u16).to_be_bytes()).into());
                });
                self.note(&format!("header{at}"), header);
            }
        }
    }
}
