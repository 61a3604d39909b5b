//! Inverts a size expression, solving for the length fields that it refers to.

use crate::{
    fast::recipe::constant,
    number::NumberType,
    plan::{Expr, Slot},
    read::expression::{
        Operator::{
            self, Add, BitAnd, BitOr, BitXor, Divide, Multiply, Remainder, ShiftLeft, ShiftRight, Subtract,
        },
        Unary,
    },
};

/// The result of inverting a size expression: the slot of each length field to update, with an expression for its new value.
pub type Solution = Vec<(Slot, Expr)>;

/// Solves `size == wanted` for the slots in `size`. `unknown` returns a slot's number type if the slot may be modified.
pub fn solve(size: &Expr, wanted: Expr, unknown: &impl Fn(Slot) -> Option<NumberType>) -> Option<Solution> {
    let (operator, left, right) = match size {
        Expr::Slot(slot) => return unknown(*slot).map(|_| vec![(*slot, wanted)]),
        Expr::Choice(parts) => return solve_choice(parts, &wanted, unknown),
        Expr::Binary(operator, sides) => (*operator, &sides.0, &sides.1),
        _ => return None,
    };
    let with = |operator, other: &Expr| Expr::binary(operator, wanted.clone(), other.clone());
    let is_field = |side: &Expr| match side {
        Expr::Binary(BitAnd | ShiftRight, sides) => matches!(sides.0, Expr::Slot(_)),
        side => matches!(side, Expr::Slot(_)),
    };
    // One side can be solved if the other one does not change with it.
    let side = |one: &Expr, other: &Expr, wanted| {
        let is_independent =
            |solution: &Solution| solution.iter().all(|(slot, _)| !other.slots().contains(slot));
        solve(one, wanted, unknown).filter(is_independent)
    };
    // The bits of a field that are not part of the size keep their values.
    let keeping =
        |bits: Expr, operator| Expr::binary(Add, bits, Expr::binary(operator, left.clone(), right.clone()));
    match (operator, left.constant(), right.constant()) {
        (Add | BitOr, None, None) if digits(size, unknown).is_some() => {
            let part = |side| solve(side, with(BitAnd, &Expr::Constant(digits(side, unknown)?)), unknown);
            Some([part(left)?, part(right)?].concat())
        }
        (Add, ..) => {
            side(left, right, with(Subtract, right)).or_else(|| side(right, left, with(Subtract, left)))
        }
        (Subtract, ..) => side(left, right, with(Add, right))
            .or_else(|| side(right, left, Expr::binary(Subtract, left.clone(), wanted.clone()))),
        (Multiply, _, Some(1..)) => solve(left, with(Divide, right), unknown),
        (Multiply, Some(1..), _) => solve(right, with(Divide, left), unknown),
        (ShiftLeft, _, Some(_)) => solve(left, with(ShiftRight, right), unknown),
        (Divide, _, Some(1..)) if is_field(left) => {
            solve(left, keeping(with(Multiply, right), Remainder), unknown)
        }
        (ShiftRight, _, Some(by @ 0..64)) if is_field(left) => {
            solve(&Expr::binary(Divide, left.clone(), Expr::Constant(1 << by)), wanted, unknown)
        }
        (BitAnd, _, Some(mask)) if is_field(left) => {
            let rest = Expr::binary(BitAnd, left.clone(), Expr::Constant(!mask));
            solve(left, Expr::binary(BitOr, rest, with(BitAnd, right)), unknown)
        }
        (BitXor, None, None) => {
            let number = Expr::Slot(*size.slots().first()?);
            let of = |operator| Expr::binary(operator, number.clone(), Expr::Constant(1));
            let zigzag =
                Expr::binary(BitXor, of(ShiftRight), Expr::Unary(Unary::Negate, Box::new(of(BitAnd))));
            solve(&number, with(Multiply, &Expr::Constant(2)), unknown).filter(|_| *size == zigzag)
        }
        _ => None,
    }
}

/// Solves a ternary expression for the branch that its condition selects. If one branch is constant, always solves the other.
fn solve_choice(
    [condition, first, second]: &[Expr; 3],
    wanted: &Expr,
    unknown: &impl Fn(Slot) -> Option<NumberType>,
) -> Option<Solution> {
    let [one, other] = [first, second].map(|branch| solve(branch, wanted.clone(), unknown));
    match (first.constant(), second.constant()) {
        (Some(_), _) => return other,
        (_, Some(_)) => return one,
        (None, None) => {}
    }
    let choice = |parts: [Expr; 2]| {
        let [first, second] = parts;
        Expr::Choice(Box::new([condition.clone(), first, second]))
    };
    let one = one?.into_iter().map(|(slot, value)| (slot, choice([value, Expr::Slot(slot)])));
    Some(
        one.chain(other?.into_iter().map(|(slot, value)| (slot, choice([Expr::Slot(slot), value]))))
            .collect(),
    )
}

/// Returns a mask of the bits that can be set in `value`, or `None` unless `value` is assembled from non-overlapping bit ranges of
/// the length fields being solved for.
fn digits(value: &Expr, unknown: &impl Fn(Slot) -> Option<NumberType>) -> Option<i128> {
    let Expr::Binary(operator, sides) = value else {
        let Expr::Slot(slot) = value else { return None };
        return unknown(*slot).filter(|number| !number.is_signed).map(|number| *number.range().end());
    };
    let left = digits(&sides.0, unknown)?;
    match (operator, sides.1.constant()) {
        (BitAnd, Some(mask)) => Some(left & mask),
        (ShiftLeft, Some(by @ 0..64)) => left.checked_mul(1 << by),
        (Multiply, Some(factor)) if factor.count_ones() == 1 => left.checked_mul(factor),
        (Add | BitOr, None) => {
            digits(&sides.1, unknown).filter(|right| left & right == 0).map(|right| left | right)
        }
        _ => None,
    }
}

/// Returns whether a size expression describes padding, which shrinks as the preceding lengths or the current position grow.
pub fn is_padding(size: &Expr) -> bool {
    let mut first = size;
    while let Expr::Binary(Add | Subtract, sides) = first {
        first = &sides.0;
    }
    // In `total - len`, the field has a length of its own.
    if matches!(first, Expr::Slot(total) if size.slots().iter().filter(|slot| *slot == total).count() == 1) {
        return false;
    }
    let at =
        |value| constant(&size.map(&mut |operand| Expr::Constant(operand.constant().unwrap_or(value))), &[]);
    let sizes = [0, 1, 2, 3, 4].map(at);
    sizes[..3].iter().all(|size| *size >= Some(0)) && !sizes.is_sorted()
}

/// Returns whether a size is a constant or a choice between constants.
pub fn is_fixed(size: &Expr) -> bool {
    match size {
        Expr::Choice(parts) => parts[1..].iter().all(is_fixed),
        size => size.constant().is_some(),
    }
}

/// Returns whether `condition` holds for every positive `length`, as with `len > 0`.
pub fn is_guard(condition: &Expr, length: &Expr) -> bool {
    let Expr::Binary(operator, sides) = condition else { return false };
    (sides.0 == *length || matches!(length.linear(), Some((slot, 1.., ..=0)) if sides.0 == Expr::Slot(slot)))
        && matches!(
            (operator, sides.1.constant()),
            (Operator::Greater | Operator::Unequal, Some(..=0)) | (Operator::GreaterOrEqual, Some(..=1))
        )
}
