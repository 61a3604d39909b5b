//! The compiled translation between two releases: a list of operations that read a message in the sender's layout and write it in
//! the receiver's.

use crate::{
    constants::Constants,
    fast::shortcut::{Length, Shortcuts},
    model::{ChecksumAlgorithm, Fill, LossRule},
    number::NumberType,
    read::expression::{Operator, Unary},
};

/// The compiled translation for one direction of a link between two releases.
#[derive(Debug)]
pub struct Plan {
    pub message: Piece,
    /// The header fields at fixed offsets that are needed to match replies to requests and to detect unframed sections.
    pub head: Vec<HeadField>,
    pub answers: Option<AnswerPlan>,
    /// Plans for the unframed sections, in the order in which the description lists them.
    pub unframed: Vec<UnframedPlan>,
}

/// The compiled translation of a message, or of a value in an unframed section.
#[derive(Debug)]
pub struct Piece {
    /// Index of the type in the description.
    pub of: usize,
    /// The name used in reports when the message has no known kind.
    pub name: &'static str,
    /// Operations that find the end of the message without modifying it.
    pub measure: Vec<Op>,
    /// Fast path for `measure`, available if the length can be read from a field at a fixed offset.
    pub frame: Option<Length>,
    /// Constants that are verified in every message, even one that passes through unchanged.
    pub constants: Constants,
    /// Fast paths for message kinds that need little or no translation.
    pub shortcuts: Option<Shortcuts>,
    /// Operations that translate the message once its length is known.
    pub body: Vec<Op>,
    /// Number of variables ([`Slot`]s) that the operations use.
    pub slots: usize,
    /// Number of byte positions (marks) that the operations record to delimit checksummed fields.
    pub marks: usize,
    /// The slot that holds the message kind, and the index of the enum that lists the kinds.
    pub kind: Option<(Slot, usize)>,
    /// Names of the message kinds, sorted by numeric value.
    pub names: Vec<(i128, &'static str)>,
}

impl Piece {
    /// Returns the name of a message's kind, given the slot values from reading that message.
    pub fn kind_name(&self, slots: &[i128]) -> &'static str {
        let value = self.kind.and_then(|(slot, _)| slots.get(usize::from(slot)));
        let found =
            value.and_then(|value| self.names.binary_search_by_key(value, |(number, _)| *number).ok());
        found.and_then(|at| self.names.get(at)).map_or(self.name, |(_, name)| name)
    }
}

#[derive(Debug)]
pub struct UnframedPlan {
    /// Condition, evaluated on the [`Plan::head`] fields, that is true if this unframed section follows the message.
    pub after: Expr,
    pub first: Option<Piece>,
    pub each: Option<Piece>,
}

/// Index of a variable in which one operation stores a value for later operations.
pub type Slot = u16;

/// The slots for the `request` parameter, in the sender's and the receiver's numbering.
pub const REQUEST: [Slot; 2] = [0, 1];
/// Scratch slot for values that are never read.
pub const UNUSED: Slot = 2;
/// The slot that holds the size or count actually written, for use by [`Back::Solve`] expressions.
pub const RESULT: Slot = 3;
/// The first slot available for fields; lower slots are reserved.
pub const SLOT_FIRST: usize = 4;

#[derive(Debug)]
pub struct HeadField {
    pub offset: usize,
    pub number: NumberType,
    pub slot: Slot,
}

/// Rules for matching replies to requests in one direction. The expressions are evaluated on the [`Plan::head`] fields.
#[derive(Debug)]
pub struct AnswerPlan {
    pub is_question: Expr,
    pub is_answer: Expr,
    /// The correlation ID shared by a request and its reply. `None` if replies arrive in request order.
    pub by: Option<Expr>,
    pub kind: Expr,
    /// The message kind after translation, in the receiver's numbering.
    pub kind_there: Expr,
}

#[derive(Debug, PartialEq)]
pub enum Op {
    /// Copies the given number of bytes unchanged.
    Keep(usize),
    /// Checks that the input matches the given bytes, and copies them. A mismatch makes the message malformed.
    Constant(Box<[u8]>),
    /// Copies all remaining bytes of the enclosing nested type unchanged.
    KeepRest,
    KeepSized(Expr),
    /// Copies a list of fixed-size elements unchanged, given the element count and the element size.
    KeepList(Expr, usize),
    /// Copies a NUL-terminated string unchanged, including the terminator.
    KeepText,
    /// Copies a number unchanged, and stores its value in a slot for later operations.
    Load(Load),
    /// A group of bit fields packed into shared bytes. The flag is true if none of them can change.
    Bits(Vec<Op>, bool),
    /// Records the position and size of a text field in a slot. The next operation keeps or drops the text.
    Locate(Slot, Option<Expr>),
    Number(Box<Number>),
    /// Inserts bytes that the sender's layout lacks. The name identifies the inserted fields in reports.
    Insert(Box<[u8]>, Name),
    InsertNumber(Box<InsertNumber>),
    /// Writes the size or count for an empty or null field. An empty field gets 0, while a null field keeps the special length
    /// with which the sender encoded null.
    SetLength(Back, Expr, Name),
    /// Refuses the message because the named field has no value, although the translated length makes the receiver expect one.
    RefuseMissing(Name),
    /// Replaces the sender's constant with the receiver's equivalent constant.
    Replace(Box<[u8]>, Box<[u8]>),
    /// Consumes content that doesn't exist in the receiver's layout.
    Drop(Box<Dropped>),
    /// Inside [`Self::Drop`]: consumes a number and stores it in the slot.
    PassNumber(NumberType, Slot, Harmless),
    /// Inside [`Self::Drop`]: consumes the rest of the nested type. Content equal to the given default is dropped without a loss.
    PassRest(Box<[u8]>, Option<Fill>),
    /// Inside [`Self::Drop`]: consumes a NUL-terminated string. A string equal to the given default is dropped without a loss.
    PassText(Box<[u8]>),
    If(Expr, Vec<Op>),
    Presence(Box<Presence>),
    Switch(Box<Cases>),
    /// Refuses the message unless it replies to a known request, because this field's type depends on the request.
    NeedQuestion(Name),
    Sized(Box<Sized>),
    Repeat(Box<Repeat>),
    Mark(usize),
    Checksum(Box<Checksum>),
}

/// The values for which dropping a numeric field doesn't count as a loss.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Harmless {
    All,
    Only(i128),
    /// A number that combines a length with other bits. It can be dropped without a loss if the bits outside the mask `length`
    /// equal `rest`.
    Masked {
        length: i128,
        rest: i128,
    },
    None,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Load {
    pub number: NumberType,
    pub slot: Slot,
    /// Whether the value is referenced from outside the type that declares it.
    pub is_exported: bool,
}

/// A numeric field that exists in both releases but whose value or encoding may change.
#[derive(Debug, PartialEq)]
pub struct Number {
    pub read: NumberType,
    pub write: NumberType,
    pub source: Slot,
    pub target: Slot,
    pub values: Option<ValueMap>,
    pub announced: Option<Announcement>,
    /// The value to write if the receiver's field can't represent the sender's value.
    pub default: Option<i128>,
    pub loss: LossRule,
    /// Whether the field is a length that [`Back::Solve`] computes over several passes.
    pub is_settled: bool,
    pub name: Name,
}

impl Number {
    /// Returns whether translation can change the value, other than by recomputing a length.
    pub fn alters(&self) -> bool {
        self.values.iter().flat_map(ValueMap::outcomes).any(|outcome| matches!(outcome, Outcome::Becomes(..)))
            || self.announced.as_ref().is_some_and(|announced| announced.write.is_some())
            || self.default.is_some() && self.loss != LossRule::Refuse
    }
}

/// A field's name as shown in errors and reports.
pub type Name = Box<str>;

/// Maps the sender's values of a numeric field to the receiver's.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ValueMap {
    /// The outcome for each individually listed value, sorted by value.
    pub values: Vec<(i128, Outcome)>,
    /// Inclusive value ranges, as `(min, max, outcome)`.
    pub ranges: Vec<(i128, i128, Outcome)>,
    pub passes_unknown: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    Same,
    Becomes(i128, LossRule, Name),
    /// The receiver has no equivalent for the value.
    Gone(LossRule, Name),
}

impl ValueMap {
    /// Returns the outcome for `number`, or `None` if the map doesn't cover it.
    pub fn get(&self, number: i128) -> Option<&Outcome> {
        match self.values.binary_search_by_key(&number, |(number, _)| *number) {
            Ok(at) => self.values.get(at).map(|(_, outcome)| outcome),
            Err(_) => {
                let found = self.ranges.iter().find(|(min, max, _)| (*min..=*max).contains(&number));
                found.map(|(.., outcome)| outcome)
            }
        }
    }

    pub fn outcomes(&self) -> impl Iterator<Item = &Outcome> {
        self.values.iter().map(|(_, outcome)| outcome).chain(self.ranges.iter().map(|(.., outcome)| outcome))
    }

    pub fn changes_nothing(&self) -> bool {
        self.passes_unknown
            && self.ranges.is_empty()
            && self.values.iter().all(|(_, outcome)| *outcome == Outcome::Same)
    }
}

/// A numeric field that announces the sender's release.
#[derive(Debug, PartialEq)]
pub struct Announcement {
    /// For each release, the lowest value of the version field that identifies it, and the release's index. Sorted by value.
    pub releases: Vec<(i128, usize)>,
    /// The sender release that the plan was compiled for.
    pub sender: usize,
    /// The release number to write in place of the sender's, if the receiver runs a different release.
    pub write: Option<i128>,
}

#[derive(Debug, PartialEq)]
pub struct InsertNumber {
    pub write: NumberType,
    pub value: Expr,
    pub slot: Slot,
    /// Whether the field is a length that [`Back::Solve`] computes over several passes.
    pub is_settled: bool,
    pub name: Name,
}

/// Strategy for keeping a field's size or count in the receiver's layout consistent with the content actually written.
#[derive(Clone, Debug, PartialEq)]
pub enum Back {
    /// No fix-up is needed, because the size always matches the content.
    Free,
    /// Patches the length field in `slot` in place, which is safe because nothing else depends on it. The content size is
    /// computed from the field as `value * times + plus`.
    Length { slot: Slot, number: NumberType, times: i128, plus: i128 },
    /// Updates the length fields behind a size expression that no longer matches the size written, which is in [`RESULT`]. The
    /// list holds each field's slot and the formula for its new value.
    Solve(Expr, Vec<(Slot, Expr)>),
    /// Pads or trims the content to the size that the receiver expects.
    Fit(Box<Fit>),
    /// For a `repeat-until` list, checks that this condition holds for the last element written and for no other.
    Last(Expr),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Fit {
    pub size: Expr,
    pub fill: Fill,
    pub is_text: bool,
    /// The loss rule that applies if trimming removes more than padding.
    pub loss: LossRule,
}

#[derive(Debug, PartialEq)]
pub struct Dropped {
    pub content: Vec<Op>,
    pub loss: LossRule,
    pub name: Name,
}

/// A conditional field that may be present for one release and absent for the other.
#[derive(Debug, PartialEq)]
pub struct Presence {
    pub source: Expr,
    pub target: Expr,
    pub both: Vec<Op>,
    pub dropped: Vec<Op>,
    /// Operations to run if the field was not sent but the receiver expects it. With [`Cause::OwnLength`], they run whenever the
    /// field was not sent.
    pub inserted: Vec<Op>,
    pub cause: Cause,
    pub name: Name,
}

/// Why a field's `if` condition can evaluate differently for the sender and the receiver.
#[derive(Debug, PartialEq)]
pub enum Cause {
    Content,
    /// The receiver's condition reads a length that is recomputed over several passes.
    Length,
    /// The condition depends on the field's own size or count. The field is written if it was sent. Otherwise, the receiver may
    /// only expect the field if the given length expression is 0.
    OwnLength(Expr),
}

#[derive(Debug, PartialEq)]
pub struct Cases {
    pub on: Expr,
    /// The operations for each case of the switch, sorted by case value.
    pub cases: Vec<(i128, Vec<Op>)>,
    pub default: Vec<Op>,
}

impl Cases {
    pub fn get(&self, value: i128) -> &[Op] {
        match self.cases.binary_search_by_key(&value, |(value, _)| *value) {
            Ok(at) => self.cases.get(at).map_or(&self.default, |(_, ops)| ops),
            Err(_) => &self.default,
        }
    }
}

#[derive(Debug, PartialEq)]
pub struct Sized {
    /// The size of the nested type in bytes, or `None` if it extends to the end of the type that encloses it.
    pub size: Option<Expr>,
    pub back: Back,
    /// Whether the two releases express the size differently, so that the message changes even if the content does not.
    pub differs: bool,
    pub content: Vec<Op>,
    pub name: Name,
}

#[derive(Debug, PartialEq)]
pub struct Repeat {
    /// The element count. If both this and `until` are `None`, the list extends to the end of the enclosing part.
    pub count: Option<Expr>,
    /// The condition that marks the last element.
    pub until: Option<Expr>,
    pub back: Back,
    /// Whether the two releases express the count differently.
    pub differs: bool,
    pub element: Vec<Op>,
    /// Operations that consume an element without writing anything, used when the receiver has no equivalent for it.
    pub skip: Vec<Op>,
    pub is_dropped: bool,
    pub name: Name,
}

#[derive(Debug, PartialEq)]
pub struct Checksum {
    pub algorithm: ChecksumAlgorithm,
    /// For each field that the checksum covers, the indices of the recorded byte positions (marks) at its start and end.
    pub over: Vec<(usize, usize)>,
    /// The slot that holds the sender's checksum.
    pub source: Option<Slot>,
    /// The slot and encoding of the checksum to write.
    pub target: Option<(Slot, NumberType)>,
}

impl Checksum {
    /// Returns whether both releases have this checksum, in which case it stays valid as long as the covered bytes are unchanged.
    pub fn is_kept(&self) -> bool {
        self.source.is_some() && self.target.is_some()
    }
}

/// A compiled expression, with field references resolved to slots.
#[derive(Clone, Debug, PartialEq)]
pub enum Expr {
    Constant(i128),
    Slot(Slot),
    /// `_io.eof`, evaluated on the input.
    AtEnd,
    /// `_io.pos`, evaluated on the input.
    Read,
    /// `_io.pos`, evaluated on the output.
    Written,
    /// Compares the text field recorded in the slot with a list of strings. Evaluates to the index of the match, or -1 if there
    /// is none.
    TextOf(Slot, Box<[Box<[u8]>]>),
    Unary(Unary, Box<Self>),
    Binary(Operator, Box<(Self, Self)>),
    Choice(Box<[Self; 3]>),
}

impl Expr {
    pub fn binary(operator: Operator, left: Self, right: Self) -> Self {
        Self::Binary(operator, Box::new((left, right)))
    }

    pub fn constant(&self) -> Option<i128> {
        if let Self::Constant(value) = self { Some(*value) } else { None }
    }

    /// Returns a copy of the expression with `operand` applied to every leaf.
    pub fn map(&self, operand: &mut impl FnMut(&Self) -> Self) -> Self {
        match self {
            Self::Unary(operator, inner) => Self::Unary(*operator, Box::new(inner.map(operand))),
            Self::Binary(operator, sides) => {
                Self::binary(*operator, sides.0.map(operand), sides.1.map(operand))
            }
            Self::Choice(parts) => Self::Choice(Box::new(parts.each_ref().map(|part| part.map(operand)))),
            leaf => operand(leaf),
        }
    }

    /// Returns whether any operand satisfies the predicate.
    pub fn has(&self, is: &mut impl FnMut(&Self) -> bool) -> bool {
        match self {
            Self::Unary(_, inner) => inner.has(is),
            Self::Binary(_, sides) => sides.0.has(is) || sides.1.has(is),
            Self::Choice(parts) => parts.iter().any(|part| part.has(is)),
            leaf => is(leaf),
        }
    }

    pub fn slots(&self) -> Vec<Slot> {
        let mut slots = Vec::new();
        self.has(&mut |operand| {
            slots.extend(if let Self::Slot(slot) = operand { Some(*slot) } else { None });
            false
        });
        slots
    }

    /// Matches an expression of the form `slot * factor + addend` that has at most one operator, and returns those three parts.
    pub fn linear(&self) -> Option<(Slot, i128, i128)> {
        let Self::Binary(operator, sides) = self else {
            return if let Self::Slot(slot) = self { Some((*slot, 1, 0)) } else { None };
        };
        match (operator, &**sides) {
            (Operator::Subtract, (Self::Slot(slot), Self::Constant(minus))) => Some((*slot, 1, -minus)),
            (_, (Self::Slot(slot), Self::Constant(by)) | (Self::Constant(by), Self::Slot(slot))) => {
                match operator {
                    Operator::Add => Some((*slot, 1, *by)),
                    Operator::Multiply if *by != 0 => Some((*slot, *by, 0)),
                    _ => None,
                }
            }
            _ => None,
        }
    }
}

impl Op {
    /// Returns whether this is alignment padding, which depends only on its position and so changes only if earlier bytes do.
    pub fn is_alignment(&self) -> bool {
        matches!(self, Self::Sized(sized) if matches!(&sized.back, Back::Fit(fit)
            if !sized.differs && fit.size.slots().is_empty() && fit.size.has(&mut |operand| *operand == Expr::Written)))
    }

    /// Returns whether the operation leaves every message unchanged.
    pub fn is_same(&self) -> bool {
        match self {
            Self::Keep(_)
            | Self::Constant(_)
            | Self::KeepRest
            | Self::KeepSized(_)
            | Self::KeepList(..)
            | Self::KeepText
            | Self::Load(_)
            | Self::Locate(..)
            | Self::Mark(_) => true,
            Self::Checksum(checksum) => checksum.is_kept(),
            Self::Bits(_, is_same) => *is_same,
            Self::If(_, ops) => is_same(ops),
            Self::Switch(cases) => cases.cases.iter().all(|(_, ops)| is_same(ops)) && is_same(&cases.default),
            Self::Sized(sized) => {
                (sized.back == Back::Free || self.is_alignment()) && is_same(&sized.content)
            }
            Self::Repeat(repeat) => {
                !repeat.is_dropped && repeat.back == Back::Free && is_same(&repeat.element)
            }
            _ => false,
        }
    }

    /// Returns whether the predicate holds for this operation or any nested operation.
    pub fn has(&self, is: fn(&Self) -> bool) -> bool {
        let any = |ops: &[Self]| ops.iter().any(|op| op.has(is));
        is(self)
            || match self {
                Self::Drop(dropped) => any(&dropped.content),
                Self::If(_, ops) | Self::Bits(ops, _) => any(ops),
                Self::Presence(presence) => {
                    any(&presence.both) || any(&presence.dropped) || any(&presence.inserted)
                }
                Self::Switch(cases) => cases.cases.iter().any(|(_, ops)| any(ops)) || any(&cases.default),
                Self::Sized(sized) => any(&sized.content),
                Self::Repeat(repeat) => any(&repeat.element) || any(&repeat.skip),
                _ => false,
            }
    }

    /// Returns whether a value read by this operation is referenced from outside the type that declares it.
    fn is_exported(&self) -> bool {
        let any = |ops: &[Self]| ops.iter().any(Self::is_exported);
        match self {
            Self::Load(load) => load.is_exported,
            Self::Locate(..) => true,
            Self::If(_, ops) | Self::Bits(ops, _) => any(ops),
            Self::Switch(cases) => cases.cases.iter().any(|(_, ops)| any(ops)) || any(&cases.default),
            Self::Sized(sized) => any(&sized.content),
            _ => false,
        }
    }

    /// Returns whether the operation's bytes can be copied without parsing them, once their end is known.
    pub fn is_opaque(&self) -> bool {
        self.is_same() && !self.is_exported() && !self.has(Self::is_alignment)
    }
}

pub fn is_same(ops: &[Op]) -> bool {
    ops.iter().all(Op::is_same)
}

/// Merges adjacent operations and removes no-ops.
pub fn tidy(ops: Vec<Op>) -> Vec<Op> {
    let mut tidied: Vec<Op> = Vec::new();
    for op in ops {
        match (tidied.last_mut(), op) {
            (_, Op::Keep(0)) => {}
            (Some(Op::Keep(last)), Op::Keep(bytes)) => *last += bytes,
            (Some(Op::Insert(last, names)), Op::Insert(bytes, name)) => {
                *last = [&**last, &*bytes].concat().into();
                *names = format!("{names}, {name}").into();
            }
            (_, Op::If(_, ops)) if ops.is_empty() => {}
            (_, Op::Insert(bytes, _)) if bytes.is_empty() => {}
            (_, op) => tidied.push(op),
        }
    }
    tidied
}

/// Like [`tidy`], for a nested type of known size. Also collapses trailing operations that change nothing into a single copy.
pub fn tidy_to_end(ops: Vec<Op>) -> Vec<Op> {
    let mut ops = tidy(ops);
    let mut kept = ops.iter().rposition(|op| !op.is_opaque()).map_or(0, |last| last + 1);
    // A checksum stays where something that it covers can change.
    let covers_more = |from: usize, op: &Op| match op {
        Op::Checksum(checksum) => {
            let is_kept = |mark: usize| !ops[from..].contains(&Op::Mark(mark));
            checksum.over.iter().any(|(begin, end)| is_kept(*begin) || is_kept(*end))
        }
        _ => false,
    };
    while let Some(last) = (kept..ops.len()).rev().find(|at| covers_more(kept, &ops[*at])) {
        kept = last + 1;
    }
    if kept < ops.len() {
        ops.truncate(kept);
        ops.push(Op::KeepRest);
    }
    ops
}

#[cfg(test)]
mod tests {
    use segue_core::Side;

    use super::*;
    use crate::Described;

    const STORE: &str = "
meta: {id: store, endian: be}
params:
  - {id: release, type: u4}
seq:
  - {id: kind, type: u1}
  - {id: tag, type: u4}
  - {id: offset, type: u8}
  - {id: priority, type: u1, if: release >= 2, -segue-default: 5}
  - {id: length, type: u4}
  - {id: time, type: u8}
enums:
  releases:
    1: {id: v1, -segue-name: store-1.0}
    2: {id: v2, -segue-name: store-2.0}
";

    #[test]
    fn fields_that_do_not_differ_are_copied_together() {
        let store = Described::read("store.ksy", STORE).unwrap_or_else(|mistakes| panic!("{}", mistakes[0]));
        let body = |from, to| &store.0.plan(from, to, Side::Dialer).message.body[..];
        let priority = Op::Insert([5].into(), "`priority` of `message` = 5".into());
        assert_eq!(body(0, 1), [Op::Keep(13), priority, Op::KeepRest]);
        assert_eq!(body(1, 1), [Op::KeepRest]);
    }
}
