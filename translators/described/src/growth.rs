//! Determines from a plan whether a translation changes sizes and counts.

use crate::{
    model::LossRule,
    number::NumberType,
    plan::{Back, Op, Outcome, ValueMap, is_same},
};

/// Returns whether the output size can differ from the input size.
pub fn resizes(ops: &[Op]) -> bool {
    growth(ops) != Some(0)
}

/// Returns how many bits longer the output is than the input, if that amount is constant.
pub fn growth(ops: &[Op]) -> Option<i128> {
    if is_same(ops) { Some(0) } else { ops.iter().map(growth_of).sum() }
}

fn growth_of(op: &Op) -> Option<i128> {
    let unless_resized = |ops: &[Op]| growth(ops).filter(|bits| *bits == 0);
    match op {
        Op::Insert(bytes, _) => Some(8 * bytes.len() as i128),
        Op::InsertNumber(number) => width(number.write),
        Op::Number(number) if number.read == number.write => {
            (!number.read.is_varint() || !(number.is_settled || number.alters())).then_some(0)
        }
        Op::Number(number) => Some(width(number.write)? - width(number.read)?),
        Op::Replace(old, new) => Some(8 * (new.len() as i128 - old.len() as i128)),
        Op::Drop(dropped) => size(&dropped.content).map(|bits| -bits),
        Op::Bits(ops, _) => growth(ops),
        Op::If(_, ops) => unless_resized(ops),
        Op::Presence(presence) => [&presence.both, &presence.dropped, &presence.inserted]
            .into_iter()
            .map(|ops| unless_resized(ops))
            .sum(),
        Op::Switch(cases) => growth(&cases.default)
            .filter(|bits| cases.cases.iter().all(|(_, ops)| growth(ops) == Some(*bits))),
        Op::Sized(sized) => match &sized.back {
            Back::Fit(fit) => Some(8 * (fit.size.constant()? - sized.size.as_ref()?.constant()?)),
            _ => growth(&sized.content),
        },
        Op::Repeat(repeat) => unless_resized(&repeat.element).filter(|_| !can_vanish(&repeat.element)),
        _ => Some(0),
    }
}

/// Returns the number of bits that the operations read, if it is constant.
fn size(ops: &[Op]) -> Option<i128> {
    let size_of = |op: &Op| match op {
        Op::Keep(bytes) => Some(8 * *bytes as i128),
        Op::Constant(bytes) => Some(8 * bytes.len() as i128),
        Op::PassNumber(number, ..) => width(*number),
        Op::Bits(ops, _) => size(ops),
        Op::Drop(dropped) => size(&dropped.content),
        Op::Sized(sized) => Some(8 * sized.size.as_ref()?.constant()?),
        _ => None,
    };
    ops.iter().map(size_of).sum()
}

fn width(number: NumberType) -> Option<i128> {
    (!number.is_varint()).then(|| number.bits().into())
}

/// Returns whether these operations can cause a list element to be dropped.
pub fn can_vanish(element: &[Op]) -> bool {
    let is_dropped =
        |outcome: &Outcome| matches!(outcome, Outcome::Gone(rule, _) if *rule != LossRule::Refuse);
    element.iter().any(|op| match op {
        Op::Number(number) => number.values.iter().flat_map(ValueMap::outcomes).any(is_dropped),
        Op::If(_, ops) | Op::Bits(ops, _) => can_vanish(ops),
        Op::Presence(presence) => can_vanish(&presence.both),
        Op::Switch(cases) => cases.cases.iter().any(|(_, ops)| can_vanish(ops)) || can_vanish(&cases.default),
        Op::Sized(sized) => can_vanish(&sized.content),
        _ => false,
    })
}
