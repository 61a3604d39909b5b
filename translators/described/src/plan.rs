//! The translation of messages between two releases: a list of operations that reads the sender's form and writes the
//! receiver's.

use crate::{
    constants::Constants,
    expression::{Operator, Unary},
    model::{ChecksumAlgorithm, Fill, LossRule},
    number::NumberType,
    shortcut::{Length, Shortcuts},
};

/// The translation of what one end sends, between two releases.
#[derive(Debug)]
pub struct Plan {
    pub message: Piece,
    /// The fields at the beginning of a message that the parts below need.
    pub head: Vec<HeadField>,
    pub answers: Option<AnswerPlan>,
    /// The parts without frames, in the order of the description.
    pub unframed: Vec<UnframedPlan>,
}

/// The translation of a message, or of a value behind one.
#[derive(Debug)]
pub struct Piece {
    /// Position of the type in the description.
    pub of: usize,
    /// Its name in reports, if it has no kind.
    pub name: &'static str,
    /// Finds its end. It changes nothing.
    pub measure: Vec<Op>,
    /// Does the same without operations, where that is possible.
    pub frame: Option<Length>,
    /// Constants for which each message is checked, also if it passes unchanged.
    pub constants: Constants,
    /// Messages that need no operations, or few.
    pub shortcuts: Option<Shortcuts>,
    /// Translates it once its end is known.
    pub body: Vec<Op>,
    /// Number of slots that the operations use.
    pub slots: usize,
    /// Number of marks that the operations use.
    pub marks: usize,
    /// The slot that holds its kind, and the enum that names it.
    pub kind: Option<(Slot, usize)>,
    /// The names of the kinds, sorted by their numbers.
    pub names: Vec<(i128, &'static str)>,
}

impl Piece {
    /// Names the kind of what was read last, whose values these slots hold.
    pub fn kind_name(&self, slots: &[i128]) -> &'static str {
        let value = self.kind.and_then(|(slot, _)| slots.get(usize::from(slot)));
        let found =
            value.and_then(|value| self.names.binary_search_by_key(value, |(number, _)| *number).ok());
        found.and_then(|at| self.names.get(at)).map_or(self.name, |(_, name)| name)
    }
}

#[derive(Debug)]
pub struct UnframedPlan {
    /// True if the part follows the message. The expression uses the [`Plan::head`].
    pub after: Expr,
    pub first: Option<Piece>,
    pub each: Option<Piece>,
}

/// A place for a value that other operations need.
pub type Slot = u16;

/// The slots of the parameter `request`: for the sender's form, and for the receiver's.
pub const REQUEST: [Slot; 2] = [0, 1];
/// The slot of numbers that nothing needs.
pub const UNUSED: Slot = 2;
/// The slot of the size or count that was written, in the expressions of [`Back::Solve`].
pub const RESULT: Slot = 3;
/// The first slot that a field can have.
pub const SLOT_FIRST: usize = 4;

#[derive(Debug)]
pub struct HeadField {
    pub offset: usize,
    pub number: NumberType,
    pub slot: Slot,
}

/// The rules by which the answers of a direction find their questions. The expressions use the [`Plan::head`].
#[derive(Debug)]
pub struct AnswerPlan {
    pub is_question: Expr,
    pub is_answer: Expr,
    /// `None` if answers come in the order of their questions.
    pub by: Option<Expr>,
    pub kind: Expr,
    /// The kind as the receiver numbers it, once the message is translated.
    pub kind_there: Expr,
}

#[derive(Debug, PartialEq)]
pub enum Op {
    /// Keeps this many bytes.
    Keep(usize),
    /// Keeps these bytes. A message with others is malformed.
    Constant(Box<[u8]>),
    /// Keeps everything up to the end of the part.
    KeepRest,
    KeepSized(Expr),
    /// Keeps this many elements of this size.
    KeepList(Expr, usize),
    /// Keeps a text and the zero byte behind it.
    KeepText,
    /// Keeps a number whose value is needed.
    Load(Load),
    /// Bit fields that share their bytes, and whether all of them stay the same.
    Bits(Vec<Op>, bool),
    /// Remembers where a text of this size begins. It is kept or omitted by the next operation.
    Locate(Slot, Option<Expr>),
    Number(Box<Number>),
    /// Writes bytes that the sender doesn't have. The name says of which fields.
    Insert(Box<[u8]>, Name),
    InsertNumber(Box<InsertNumber>),
    /// Gives the size or the count of a field without content this value: 0 for empty, or the sender's value for null.
    SetLength(Back, Expr, Name),
    /// Refuses a message whose new length requires this field, for which there is no value.
    Unfounded(Name),
    /// Replaces these bytes by others, which mean the same.
    Replace(Box<[u8]>, Box<[u8]>),
    /// Reads content that the receiver doesn't have.
    Drop(Box<Dropped>),
    /// Inside [`Self::Drop`]: a number, and its slot.
    PassNumber(NumberType, Slot, Harmless),
    /// Inside [`Self::Drop`]: everything up to the end of the part. These bytes can be omitted without a loss.
    PassRest(Box<[u8]>, Option<Fill>),
    /// Inside [`Self::Drop`]: a text with a zero byte.
    PassText(Box<[u8]>),
    If(Expr, Vec<Op>),
    Presence(Box<Presence>),
    Switch(Box<Cases>),
    /// Refuses a message that answers no known question, because this field depends on the question.
    NeedQuestion(Name),
    Sized(Box<Sized>),
    Repeat(Box<Repeat>),
    Mark(usize),
    Checksum(Box<Checksum>),
}

/// Values of a number that can be omitted without a loss.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Harmless {
    All,
    Only(i128),
    /// Any value in the bits of `length`, and in all other bits those of `rest`.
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
    /// Something behind its own part needs the value.
    pub is_exported: bool,
}

/// A number that both releases have, and that can change.
#[derive(Debug, PartialEq)]
pub struct Number {
    pub read: NumberType,
    pub write: NumberType,
    pub source: Slot,
    pub target: Slot,
    pub values: Option<ValueMap>,
    pub announced: Option<Announcement>,
    /// Written in place of a value that the receiver can't hold.
    pub default: Option<i128>,
    pub loss: LossRule,
    /// The number is a length that [`Back::Solve`] determines.
    pub is_settled: bool,
    pub name: Name,
}

impl Number {
    /// Returns whether the receiver can get another value than was sent, apart from a length.
    pub fn alters(&self) -> bool {
        self.values.iter().flat_map(ValueMap::outcomes).any(|outcome| matches!(outcome, Outcome::Becomes(..)))
            || self.announced.as_ref().is_some_and(|announced| announced.write.is_some())
            || self.default.is_some() && self.loss != LossRule::Refuse
    }
}

/// Names a field in messages.
pub type Name = Box<str>;

/// The translation of the values of a number.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ValueMap {
    /// Sorted by number.
    pub values: Vec<(i128, Outcome)>,
    /// The first and the last number of each range, and the outcome.
    pub ranges: Vec<(i128, i128, Outcome)>,
    pub passes_unknown: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    Same,
    Becomes(i128, LossRule, Name),
    /// The receiver has nothing that stands for it.
    Gone(LossRule, Name),
}

impl ValueMap {
    /// Returns `None` for a value that nothing is said of.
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

/// A number that announces the sender's release.
#[derive(Debug, PartialEq)]
pub struct Announcement {
    /// The first value of each release, with the release; sorted.
    pub releases: Vec<(i128, usize)>,
    /// The release that the plan is for.
    pub sender: usize,
    /// The value for a receiver of another release.
    pub write: Option<i128>,
}

#[derive(Debug, PartialEq)]
pub struct InsertNumber {
    pub write: NumberType,
    pub value: Expr,
    pub slot: Slot,
    /// The number is a length that [`Back::Solve`] determines.
    pub is_settled: bool,
    pub name: Name,
}

/// The way to make the receiver's size or count of a field agree with the content that was written.
#[derive(Clone, Debug, PartialEq)]
pub enum Back {
    /// They always agree.
    Free,
    /// Patches the number of this slot, which nothing else depends on. The size is the number times `times`, plus `plus`.
    Length { slot: Slot, number: NumberType, times: i128, plus: i128 },
    /// Gives these slots new values, computed from [`RESULT`], unless the expression already equals the size.
    Solve(Expr, Vec<(Slot, Expr)>),
    /// Pads or trims the content.
    Fit(Box<Fit>),
    /// Checks that this condition holds for the last element of the list, and for no other.
    Last(Expr),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Fit {
    pub size: Expr,
    pub fill: Fill,
    pub is_text: bool,
    /// The rule for trimming bytes that are not filler.
    pub loss: LossRule,
}

#[derive(Debug, PartialEq)]
pub struct Dropped {
    pub content: Vec<Op>,
    pub loss: LossRule,
    pub name: Name,
}

/// A field that one release may have while the other has not.
#[derive(Debug, PartialEq)]
pub struct Presence {
    pub source: Expr,
    pub target: Expr,
    pub both: Vec<Op>,
    pub dropped: Vec<Op>,
    /// Operations for a field that was not sent: if the receiver expects it, or in any case for [`Cause::OwnLength`].
    pub inserted: Vec<Op>,
    pub cause: Cause,
    pub name: Name,
}

/// The reason why the conditions of a field can differ between the sender and the receiver.
#[derive(Debug, PartialEq)]
pub enum Cause {
    Content,
    /// The receiver's condition reads a settled length.
    Length,
    /// The condition reads the field's own size or count. The field is written if it was sent; otherwise, the receiver may expect
    /// it only if this expression is 0.
    OwnLength(Expr),
}

#[derive(Debug, PartialEq)]
pub struct Cases {
    pub on: Expr,
    /// Sorted by value.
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
    /// `None` for a part that goes to the end of the one around it.
    pub size: Option<Expr>,
    pub back: Back,
    /// The two releases express the size differently, so the message changes even if the content does not.
    pub differs: bool,
    pub content: Vec<Op>,
    pub name: Name,
}

#[derive(Debug, PartialEq)]
pub struct Repeat {
    /// Without this and `until`, the list goes to the end of its part.
    pub count: Option<Expr>,
    /// The condition that holds for the last element.
    pub until: Option<Expr>,
    pub back: Back,
    /// The two releases express the count differently.
    pub differs: bool,
    pub element: Vec<Op>,
    /// Reads an element without a trace, for one that the receiver has nothing for.
    pub skip: Vec<Op>,
    pub is_dropped: bool,
    pub name: Name,
}

#[derive(Debug, PartialEq)]
pub struct Checksum {
    pub algorithm: ChecksumAlgorithm,
    /// Pairs of marks, around each covered field.
    pub over: Vec<(usize, usize)>,
    /// The slot of the checksum that was sent.
    pub source: Option<Slot>,
    /// The slot of the checksum to write, with its form.
    pub target: Option<(Slot, NumberType)>,
}

impl Checksum {
    /// Returns whether both releases have the checksum, so that it stays right as long as nothing changes.
    pub fn is_kept(&self) -> bool {
        self.source.is_some() && self.target.is_some()
    }
}

/// An expression whose fields are slots.
#[derive(Clone, Debug, PartialEq)]
pub enum Expr {
    Constant(i128),
    Slot(Slot),
    /// `_io.eof`, of the sender's bytes.
    AtEnd,
    /// `_io.pos`, in the sender's bytes.
    Read,
    /// `_io.pos`, in the receiver's bytes.
    Written,
    /// The position of a text in this list, or -1.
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

    /// Returns the expression with each of its operands replaced.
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

    /// Returns the slot, the factor and the addend of an expression that has at most one operator.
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
    /// Returns whether this is padding that depends only on its position. It changes only if something before it does.
    pub fn is_alignment(&self) -> bool {
        matches!(self, Self::Sized(sized) if matches!(&sized.back, Back::Fit(fit)
            if !sized.differs && fit.size.slots().is_empty() && fit.size.has(&mut |operand| *operand == Expr::Written)))
    }

    /// Returns whether the operation leaves every message as it is.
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

    /// Returns whether this is true of the operation, or of any inside it.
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

    /// Returns whether something behind the operation's own part needs its values.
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

    /// Returns whether the bytes can be kept without a look at them, once their end is known.
    pub fn is_opaque(&self) -> bool {
        self.is_same() && !self.is_exported() && !self.has(Self::is_alignment)
    }
}

pub fn is_same(ops: &[Op]) -> bool {
    ops.iter().all(Op::is_same)
}

/// Joins neighbouring operations, and removes empty ones.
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

/// Tidies the operations of a part whose end is known. What is the same up to the end is kept without a look at it.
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
