//! Generates descriptions whose lengths, counts, padding, conditions and checksums depend on each other, and messages for them.
//!
//! The oracle shares no code with the engine. `describe` writes the description, and `write` encodes the same values for either
//! release. Segue must turn one encoding into the other.

mod describe;
mod write;

use fastrand::Rng;
use segue_core::{Limits, LossPolicy, Side};
use segue_described::Described;

use crate::link::Link;
pub use write::Written;

pub const OLD: usize = 0;
pub const NEW: usize = 1;
pub const RELEASES: [&str; 2] = ["generated-1.0", "generated-2.0"];
/// Default value of every integer data field.
const DEFAULT: u64 = 7;
/// Size in bytes above which a sized field is followed by a marker field.
const MARKED_BYTES: usize = 6;
/// The size of a [`Shape::Slot`] in each release.
const SLOT_BYTES: [usize; 2] = [40, 36];

#[derive(Debug)]
struct Field {
    shape: Shape,
    /// Whether the field exists in the old and in the new release.
    exists: [bool; 2],
    /// Whether the field is an integer that may be dropped in translation, which counts as a loss.
    may_be_lost: bool,
}

/// An integer encoding. The flag is true for little-endian.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Int {
    Bytes(u8, bool),
    ThreeBytes(bool),
    Varint(bool),
}

/// The way a size or count is encoded.
#[derive(Clone, Copy, Debug)]
enum Length {
    /// An integer that holds the length plus a bias. The array has the bias for each release.
    Plain(Int, [u8; 2]),
    /// The length field is two bytes wide in the old release, and four in the new one.
    Widened,
    /// A two-byte field in the old release, replaced by a separate varint field in the new one.
    Replaced,
    /// The low bits of an integer whose high bits are flags.
    Masked,
    /// A bit field that is packed together with flags.
    Packed,
    /// Two fields, which hold the high and the low bits of the length.
    Split,
    /// An integer whose width is selected by a tag.
    Tagged,
    Zigzag,
    /// A field in a header that has its own checksum.
    Sealed,
}

/// An additional field or condition that depends on a length.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Dependent {
    Nothing,
    Padding,
    /// A byte field whose size is a total minus the length.
    Remainder,
    /// A field that is only present if the length exceeds a threshold.
    Marker,
    /// The measured field itself is absent if the length is 0.
    Guard,
    /// A second list with the same count, which only the new release has.
    Parallel,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Filler {
    Zeros,
    Terminated,
    Spaces,
}

#[derive(Debug)]
enum Shape {
    Int([Int; 2]),
    Float(u8),
    Text(Length, Dependent),
    TerminatedText,
    /// A fixed-size string, with its size in each release.
    Fixed([usize; 2], Filler),
    /// Bit fields, little-endian if the flag is true. The new release uses a reserved bit as a flag, and has a wider counter.
    Bits(bool),
    /// Padding to a multiple of this many bytes.
    Align(usize),
    Part(Vec<Field>),
    Sized(Vec<Field>, Length, Dependent),
    /// A fixed-size nested type whose unused bytes are reserved.
    Slot(Vec<Field>),
    /// A nested type with a checksum that is itself covered by an earlier checksum.
    Summed(Vec<Field>),
    /// A list. If the flag is true, each element starts with an enum tag whose value may exist in only one release.
    List(Vec<Field>, Length, Dependent, bool),
    ListToEnd(Vec<Field>),
    ListUntil(Vec<Field>),
    /// A type switch, with the fields for case 1 and for the default case.
    Choice(Vec<Field>, Vec<Field>),
}

/// The generated content of a field. Each shape uses only some of the members.
#[derive(Debug, Default)]
struct Value {
    number: u64,
    /// Flag bits stored alongside a length, or the value that a type switch selects on.
    flags: u8,
    text: Vec<u8>,
    fields: Vec<Value>,
    /// The list elements, each as a flag and its field values. The flag is true if the element's tag exists only in the sender's
    /// release.
    elements: Vec<(bool, Vec<Value>)>,
}

pub struct Generated {
    pub text: String,
    fields: Vec<Field>,
    pub is_framed: bool,
    has_checksum: bool,
    rng: Rng,
}

pub struct Message {
    /// Whether the new release uses a different number for the message's kind.
    pub is_renumbered: bool,
    /// Number of trailing body bytes that no field describes. Only a length-framed message can have any.
    pub undescribed: usize,
    values: Vec<Value>,
}

impl Generated {
    pub fn new(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        // Plain descriptions are those that the fast paths take.
        let (is_plain, depth) = (seed.is_multiple_of(3), rng.u8(1..4));
        let (is_framed, has_checksum) = (is_plain || rng.bool(), rng.bool());
        let fields = Maker { rng: &mut rng, is_plain }.fields(depth);
        Self {
            text: describe::describe(seed, &fields, is_framed, has_checksum),
            fields,
            is_framed,
            has_checksum,
            rng,
        }
    }

    pub fn read(&self) -> Described {
        Described::read("generated.ksy", &self.text)
            .unwrap_or_else(|mistakes| panic!("{}\n{}", self.text, mistakes[0]))
    }

    pub fn message(&mut self) -> Message {
        Message {
            is_renumbered: self.rng.bool(),
            undescribed: 0,
            values: values(&self.fields, &mut self.rng, false),
        }
    }

    /// Sends messages in both directions, through both the fast paths and the interpreter, and checks the output. Returns each
    /// translated message with the index of its release.
    pub fn translate(&mut self, count: usize) -> Vec<(usize, Written)> {
        let messages: Vec<Message> = (0..count).map(|_| self.message()).collect();
        let protocols = [("fast paths", self.read()), ("interpreter", self.read().without_fast_paths())];
        let mut translated = Vec::new();
        for [from, to] in [[OLD, NEW], [NEW, OLD]] {
            let [sent, expected] = [from, to].map(|form| {
                messages.iter().map(|message| self.write(message, [from, form])).collect::<Vec<_>>()
            });
            let stream: Vec<u8> = sent.iter().flat_map(|message| &message.bytes).copied().collect();
            for (path, protocol) in &protocols {
                let mut link = link(protocol, [from, to], Limits::default());
                let fault = stream
                    .chunks(self.rng.usize(100..3000))
                    .find_map(|piece| link.send(Side::Dialer, piece).err());
                let mut received = &link.received[1][..];
                for (sent, expected) in sent.iter().zip(&expected) {
                    received = received.strip_prefix(&expected.bytes[..]).unwrap_or_else(|| {
                        let (text, got) = (&self.text, &received[..received.len().min(expected.bytes.len() + 8)]);
                        panic!("{text}\n{path}, {from} to {to}: {fault:?}\nsent {sent:?}\nexpected {expected:?}\ngot {got:?}")
                    });
                }
                let losses = expected.iter().map(|message| message.losses).sum();
                assert_eq!(
                    (received, link.losses()),
                    (&[][..], vec!["lost"; losses]),
                    "{}\n{path}",
                    self.text
                );
            }
            translated.extend(expected.into_iter().map(|message| (to, message)));
        }
        translated
    }
}

pub fn link(protocol: &Described, ends: [usize; 2], limits: Limits) -> Link {
    Link::new(protocol, ends.map(|release| Some(RELEASES[release])), LossPolicy::Refuse, limits)
}

struct Maker<'a> {
    rng: &'a mut Rng,
    is_plain: bool,
}

impl Maker<'_> {
    fn fields(&mut self, depth: u8) -> Vec<Field> {
        (0..self.rng.u8(1..5)).map(|_| self.field(|maker| maker.shape(depth))).collect()
    }

    fn field(&mut self, shape: impl FnOnce(&mut Self) -> Shape) -> Field {
        let exists = self.pick(&[[false, true], [true, false], [true; 2], [true; 2], [true; 2], [true; 2]]);
        let shape = shape(self);
        let may_be_lost = exists != [true; 2] && matches!(shape, Shape::Int(_)) && self.rng.bool();
        Field { shape, exists, may_be_lost }
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.rng.usize(..all.len())]
    }

    fn int(&mut self, sizes: &[u8]) -> Int {
        match self.rng.u8(..if self.is_plain { 3 } else { 5 }) {
            3 => Int::ThreeBytes(self.rng.bool()),
            4 => Int::Varint(self.rng.bool()),
            _ => Int::Bytes(self.pick(sizes), self.rng.bool()),
        }
    }

    fn length(&mut self) -> Length {
        use Length::*;
        let (int, [one, other]) = (self.int(&[2, 4]), [self.rng.u8(..3), self.rng.u8(..3)]);
        let (same, unlike) = (Plain(int, [one; 2]), Plain(int, [one, other]));
        let all = [same, same, unlike, Widened, Replaced, Masked, Packed, Split, Tagged, Zigzag, Sealed];
        self.pick(&all[..if self.is_plain { 4 } else { all.len() }])
    }

    fn dependent(&mut self, possible: &[Dependent]) -> Dependent {
        if self.is_plain || self.rng.u8(..4) == 0 { Dependent::Nothing } else { self.pick(possible) }
    }

    fn shape(&mut self, depth: u8) -> Shape {
        use Dependent::*;
        let ints = [(); 2].map(|()| self.int(&[1, 2, 4, 8]));
        let leaves = if self.is_plain { 5 } else { 8 };
        if depth == 0 || self.rng.u8(..5) < 2 {
            return match self.rng.u8(..leaves) {
                0 => Shape::Int([ints[0]; 2]),
                1 => Shape::Int(ints),
                2 => Shape::Text(self.length(), self.dependent(&[Padding, Remainder, Marker, Guard])),
                3 => Shape::Float(self.pick(&[4, 8])),
                4 => Shape::Fixed(
                    [self.pick(&[6, 6, 6, 9]), self.pick(&[6, 6, 6, 12])],
                    self.pick(&[Filler::Zeros, Filler::Terminated, Filler::Spaces]),
                ),
                5 => Shape::TerminatedText,
                6 => Shape::Bits(self.rng.bool()),
                _ => Shape::Align(self.pick(&[2, 4, 8])),
            };
        }
        let inner = self.fields(depth - 1);
        match self.rng.u8(..if self.is_plain { 6 } else { 10 }) {
            0 => Shape::Part(inner),
            1 | 2 => Shape::Sized(inner, self.length(), self.dependent(&[Padding, Remainder, Marker])),
            3 | 4 => {
                let is_marked = self.rng.u8(..3) > u8::from(self.is_plain);
                Shape::List(inner, self.length(), self.dependent(&[Marker, Guard, Parallel]), is_marked)
            }
            5 => Shape::ListToEnd(inner),
            6 => Shape::Slot(
                (0..4)
                    .map(|_| self.field(|maker| Shape::Int([(); 2].map(|()| maker.int(&[1, 2, 4, 8])))))
                    .collect(),
            ),
            7 => Shape::Summed(inner),
            8 => Shape::ListUntil(inner),
            _ => Shape::Choice(inner, self.fields(depth - 1)),
        }
    }
}

/// Generates values for the fields. A field that exists in only one release gets its default value, unless it may be lost.
fn values(fields: &[Field], rng: &mut Rng, are_default: bool) -> Vec<Value> {
    let value = |field: &Field| {
        let is_default = are_default || field.exists != [true; 2] && !field.may_be_lost;
        let mut value = Value { number: DEFAULT, ..Value::default() };
        if !is_default {
            // Long texts take a varint length across its first boundary.
            let is_long = matches!(field.shape, Shape::Text(..)) && rng.u8(..8) == 0;
            let letters = if is_long { rng.usize(100..130) } else { rng.usize(..6) };
            (value.number, value.flags) = (rng.u64(..256), rng.u8(..16));
            value.text = (0..letters).map(|_| rng.u8(b'a'..=b'z')).collect();
        }
        match &field.shape {
            Shape::Choice(_, fields) if value.flags % 2 == 1 => {
                value.fields = values(fields, rng, is_default)
            }
            Shape::Part(fields)
            | Shape::Sized(fields, ..)
            | Shape::Slot(fields)
            | Shape::Summed(fields)
            | Shape::Choice(fields, _) => {
                value.fields = values(fields, rng, is_default);
            }
            Shape::List(fields, ..) | Shape::ListToEnd(fields) | Shape::ListUntil(fields) if !is_default => {
                value.elements =
                    (0..rng.u8(..4)).map(|_| (rng.u8(..3) == 0, values(fields, rng, false))).collect();
            }
            _ => {}
        }
        value
    };
    fields.iter().map(value).collect()
}
