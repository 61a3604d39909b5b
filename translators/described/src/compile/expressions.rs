//! Compiles expressions for a pair of releases.

use segue_core::Side;

use super::{Bound, Compiler, FrameAt, Kind, View};
use crate::{
    model::{Content, MESSAGE, Switch},
    plan::{Expr, REQUEST},
    read::{
        diagnostic::Place,
        expression::{Expression, Operator, Term, Unary},
        nearest,
    },
};

/// Maximum depth to which Kaitai `instances` may refer to other instances.
pub(super) const INSTANCES_MAX: usize = 8;

impl<'a> Compiler<'a, '_> {
    /// Evaluates an expression at compile time, if it depends only on the release and the direction.
    pub(super) fn known(&self, view: View, kind: usize, expression: &Expression) -> Option<i128> {
        self.known_inside(view, kind, expression, 0)
    }

    fn known_inside(&self, view: View, kind: usize, expression: &Expression, depth: usize) -> Option<i128> {
        if depth > INSTANCES_MAX {
            return None;
        }
        let value = |part: &Expression| self.known_inside(view, kind, part, depth);
        match &expression.term {
            Term::Number(number) => Some(*number),
            Term::Bool(bool) => Some(i128::from(*bool)),
            Term::Text(_) => None,
            Term::Path(names) => {
                // Where the sender has nothing, a part that may be absent at the end is absent.
                if names == &["_io", "eof"] {
                    return self.is_inserting.then_some(1);
                }
                let (kind, name) = match &names[..] {
                    [name] => (kind, name),
                    [root, name] if root == "_root" => (MESSAGE, name),
                    _ => return None,
                };
                let instance = self.model.types[kind].instances.iter().find(|(id, _)| id == name);
                match instance {
                    Some((_, value)) => self.known_inside(view, kind, value, depth + 1),
                    None => self.parameter(view, kind, name),
                }
            }
            Term::EnumValue(names) => self.enum_value(kind, names).map(|(number, _)| number),
            Term::Property(inner, name) => value(inner).filter(|_| name == "to_i"),
            Term::Unary(operator, inner) => unary(*operator, value(inner)?),
            Term::Binary(operator, left, right) => {
                // One side can decide alone.
                match (operator, value(left), value(right)) {
                    (Operator::And, Some(0), _) | (Operator::And, _, Some(0)) => Some(0),
                    (Operator::Or, Some(1), _) | (Operator::Or, _, Some(1)) => Some(1),
                    (_, Some(left), Some(right)) => binary(*operator, left, right),
                    _ => None,
                }
            }
            Term::Choice(parts) => {
                let [condition, first, second] = &**parts;
                if value(condition)? != 0 { value(first) } else { value(second) }
            }
        }
    }

    /// Returns the value of a parameter that is constant within a plan (`release` or `from_dialer`).
    fn parameter(&self, view: View, kind: usize, name: &str) -> Option<i128> {
        match name {
            "release" if kind == MESSAGE => Some(self.model.releases[self.releases[view as usize]].number),
            "from_dialer" if kind == MESSAGE && self.model.has_from_dialer => {
                Some(i128::from(self.from == Side::Dialer))
            }
            _ => None,
        }
    }

    fn enum_value(&self, kind: usize, names: &[String]) -> Option<(i128, usize)> {
        let (value, enumeration) = names.split_last()?;
        let found = self.model.find_enum(kind, enumeration)?;
        let value = self.model.enums[found].values.iter().find(|known| known.id == value)?;
        Some((value.number, found))
    }

    /// Returns the case that a switch selects, if the choice depends only on the release and the direction.
    pub(super) fn known_case<'s>(&self, view: View, kind: usize, switch: &'s Switch) -> Option<&'s Content> {
        let on = self.known(view, kind, &switch.on)?;
        let case = switch.cases.iter().find(|(value, _)| self.known(view, kind, value) == Some(on));
        case.map(|(_, content)| content).or(switch.default.as_ref())
    }

    /// Compiles an expression that must be boolean.
    pub(super) fn condition(&mut self, view: View, frame: FrameAt, expression: &Expression) -> Expr {
        let (condition, kind) = self.expression(view, frame, expression);
        self.expect_condition(expression.place, kind);
        condition
    }

    fn expect_condition(&mut self, place: Place, kind: Kind) {
        if kind != Kind::Bool {
            self.error(place, "this is no condition", "compare it with something: `flags & 0x80 != 0`");
        }
    }

    /// Compiles an expression that must be numeric.
    pub(super) fn number(&mut self, view: View, frame: FrameAt, expression: &Expression) -> Expr {
        let (number, kind) = self.expression(view, frame, expression);
        if kind != Kind::Number {
            self.error(expression.place, "this is no number", "add `.to_i` to the value of an enum");
        }
        number
    }

    pub(super) fn expression(&mut self, view: View, frame: FrameAt, expression: &Expression) -> (Expr, Kind) {
        let (value, kind) = self.expression_inside(view, frame, expression, 0);
        if view == View::Target && !self.is_measure {
            self.lengths.read(&value, frame, expression.place);
        }
        (value, kind)
    }

    fn expression_inside(
        &mut self,
        view: View,
        frame: FrameAt,
        expression: &Expression,
        depth: usize,
    ) -> (Expr, Kind) {
        let kind = self.frame(view, frame).kind;
        if let Some(known) = self.known(view, kind, expression) {
            return (Expr::Constant(known), self.kind_of(kind, expression));
        }
        match &expression.term {
            Term::Number(number) => (Expr::Constant(*number), Kind::Number),
            Term::Bool(bool) => (Expr::Constant(i128::from(*bool)), Kind::Bool),
            Term::Text(_) => {
                self.error(
                    expression.place,
                    "a text can't be used here",
                    "compare a field with it: `name == \"text\"`",
                );
                (Expr::Constant(0), Kind::Text)
            }
            Term::Path(names) => self.path(view, frame, expression, names, depth),
            Term::EnumValue(names) => {
                let name = names.join("::");
                self.error(
                    expression.place,
                    format!("there is no value `{name}`"),
                    "write `enum::value`, as in `enums`",
                );
                (Expr::Constant(0), Kind::Number)
            }
            Term::Property(inner, name) => {
                let (inner, inner_kind) = self.expression_inside(view, frame, inner, depth);
                if name != "to_i" || inner_kind == Kind::Text {
                    self.error(expression.place, format!("`.{name}` is not supported"), "only `.to_i` is");
                }
                (inner, Kind::Number)
            }
            Term::Unary(operator, inner) => {
                let (inner, inner_kind) = self.expression_inside(view, frame, inner, depth);
                let expected = if *operator == Unary::Not { Kind::Bool } else { Kind::Number };
                if inner_kind != expected {
                    self.error(
                        expression.place,
                        "the operator does not fit what stands behind it",
                        "use `not` with conditions, and `-` and `~` with numbers",
                    );
                }
                let known = inner.constant().and_then(|value| unary(*operator, value));
                (known.map_or_else(|| Expr::Unary(*operator, Box::new(inner)), Expr::Constant), expected)
            }
            Term::Binary(operator, left, right) => {
                self.binary(view, frame, expression, *operator, [left, right], depth)
            }
            Term::Choice(parts) => {
                let [condition, first, second] = &**parts;
                // The other branch may use fields that this release lacks.
                if let Some(known) = self.known(view, kind, condition) {
                    return self.expression_inside(
                        view,
                        frame,
                        if known != 0 { first } else { second },
                        depth,
                    );
                }
                let place = condition.place;
                let (condition, found) = self.expression_inside(view, frame, condition, depth);
                self.expect_condition(place, found);
                let (first, kind) = self.expression_inside(view, frame, first, depth);
                let (second, other) = self.expression_inside(view, frame, second, depth);
                if kind != other {
                    self.error(
                        expression.place,
                        "the two results are of different kinds",
                        "let both be numbers, or both conditions",
                    );
                }
                (Expr::Choice(Box::new([condition, first, second])), kind)
            }
        }
    }

    fn binary(
        &mut self,
        view: View,
        frame: FrameAt,
        expression: &Expression,
        operator: Operator,
        [left, right]: [&Expression; 2],
        depth: usize,
    ) -> (Expr, Kind) {
        // A text is compared as a whole.
        for (field, text) in [(left, right), (right, left)] {
            if let (Term::Text(text), Operator::Equal | Operator::Unequal) = (&text.term, operator) {
                let (field, kind) = self.expression_inside(view, frame, field, depth);
                let (Expr::Slot(slot), Kind::Text) = (field, kind) else {
                    self.error(
                        expression.place,
                        "only a text can equal a text",
                        "compare a number with a number",
                    );
                    return (Expr::Constant(0), Kind::Bool);
                };
                let position = Expr::TextOf(slot, [text.as_bytes().into()].into());
                let wanted = if operator == Operator::Equal { 0 } else { -1 };
                return (
                    Expr::Binary(Operator::Equal, Box::new((position, Expr::Constant(wanted)))),
                    Kind::Bool,
                );
            }
        }
        let (first, kind) = self.expression_inside(view, frame, left, depth);
        let (second, other) = self.expression_inside(view, frame, right, depth);
        let (fits, result) = match operator {
            Operator::And | Operator::Or => (kind == Kind::Bool && other == Kind::Bool, Kind::Bool),
            Operator::Equal | Operator::Unequal => (kind == other && kind != Kind::Text, Kind::Bool),
            Operator::Less | Operator::LessOrEqual | Operator::Greater | Operator::GreaterOrEqual => {
                (kind == Kind::Number && other == Kind::Number, Kind::Bool)
            }
            _ => (kind == Kind::Number && other == Kind::Number, Kind::Number),
        };
        if !fits {
            let mend = match (kind, other) {
                (Kind::Enum(_), _) | (_, Kind::Enum(_)) => {
                    "compare the value of an enum with `enum::value`, or add `.to_i` to it"
                }
                (Kind::Bool, _) | (_, Kind::Bool) => {
                    "join conditions by `and` and `or`, and put comparisons with `&` into parentheses"
                }
                _ => "use numbers on both sides",
            };
            self.error(expression.place, "the two sides of the operator do not fit", mend);
        }
        // A side that is known to be true changes nothing.
        match (operator, &first, &second) {
            (Operator::And, Expr::Constant(1), _) | (Operator::Or, Expr::Constant(0), _) => (second, result),
            (Operator::Or, Expr::Constant(1), _) => (first, result),
            (Operator::And, _, Expr::Constant(1)) | (Operator::Or, _, Expr::Constant(0)) => (first, result),
            (_, Expr::Constant(left), Expr::Constant(right)) => match binary(operator, *left, *right) {
                Some(value) => (Expr::Constant(value), result),
                None => (Expr::Binary(operator, Box::new((first, second))), result),
            },
            _ => (Expr::Binary(operator, Box::new((first, second))), result),
        }
    }

    /// Returns the type of a compile-time constant expression.
    fn kind_of(&self, kind: usize, expression: &Expression) -> Kind {
        match &expression.term {
            Term::Bool(_) | Term::Unary(Unary::Not, _) => Kind::Bool,
            Term::Binary(operator, ..) if *operator <= Operator::GreaterOrEqual => Kind::Bool,
            Term::EnumValue(names) => {
                self.enum_value(kind, names).map_or(Kind::Number, |(_, found)| Kind::Enum(found))
            }
            Term::Choice(parts) => self.kind_of(kind, &parts[1]),
            Term::Path(names) if names == &["_io", "eof"] => Kind::Bool,
            Term::Path(names) => {
                let owner = if names.len() > 1 { MESSAGE } else { kind };
                let name = names.last().map(String::as_str).unwrap_or_default();
                let instance = self.model.types[owner].instances.iter().find(|(id, _)| id == name);
                match instance {
                    Some((_, value)) => self.kind_of(owner, value),
                    None if name == "from_dialer" => Kind::Bool,
                    None => Kind::Number,
                }
            }
            _ => Kind::Number,
        }
    }

    fn path(
        &mut self,
        view: View,
        mut frame: FrameAt,
        expression: &Expression,
        names: &[String],
        depth: usize,
    ) -> (Expr, Kind) {
        let nothing = (Expr::Constant(0), Kind::Number);
        let place = expression.place;
        if names == ["_io", "eof"] {
            return (Expr::AtEnd, Kind::Bool);
        }
        if names == ["_io", "pos"] {
            if !self.allows_position {
                self.error(
                    place,
                    "`_io.pos` is supported only in the size of padding",
                    "use it in a field without a `type`, as in `size: (4 - _io.pos) % 4`",
                );
            }
            let is_moved = view == View::Target && self.releases[0] != self.releases[1];
            return (if is_moved { Expr::Written } else { Expr::Read }, Kind::Number);
        }
        let mut rest = names;
        while let [name, behind @ ..] = rest {
            rest = behind;
            let kind = self.frame(view, frame).kind;
            match &**name {
                "_root" => {
                    frame = 0;
                    continue;
                }
                "_parent" => {
                    let Some(parent) = self.frame(view, frame).parent else {
                        self.error(
                            place,
                            "the message has no `_parent`",
                            "name a field of the message itself",
                        );
                        return nothing;
                    };
                    frame = parent;
                    continue;
                }
                "request" if kind == MESSAGE && self.model.has_request => {
                    return self.last(Expr::Slot(REQUEST[view as usize]), Kind::Number, rest, expression);
                }
                _ => {}
            }
            if let Some(value) = self.parameter(view, kind, name) {
                let kind = if name == "from_dialer" { Kind::Bool } else { Kind::Number };
                return self.last(Expr::Constant(value), kind, rest, expression);
            }
            let model = self.model;
            if let Some((_, value)) = model.types[kind].instances.iter().find(|(id, _)| id == name) {
                if depth >= INSTANCES_MAX {
                    self.error(place, format!("the instance `{name}` uses itself"), "compute it from fields");
                    return nothing;
                }
                let (value, kind) = self.expression_inside(view, frame, value, depth + 1);
                return self.last(value, kind, rest, expression);
            }
            let element = self.last_element.filter(|at| name == "_" && at.frame == frame).map(|at| at.field);
            let Some(at) =
                element.or_else(|| model.types[kind].fields.iter().position(|field| field.id == *name))
            else {
                let known = model.types[kind].fields.iter().map(|field| &*field.id);
                let mend = match nearest(name, known) {
                    Some(near) => format!("did you mean `{near}`?"),
                    None => {
                        "name a field of this type, or reach another one by `_parent` or `_root`".to_owned()
                    }
                };
                self.error(
                    place,
                    format!("the type `{}` has no field `{name}`", model.types[kind].name),
                    mend,
                );
                return nothing;
            };
            if let [property, behind @ ..] = rest
                && property == "value"
                && model.types[kind].fields[at].content.is_number(|number| number.is_varint())
            {
                rest = behind;
            }
            match self.frame(view, frame).bound[at].clone() {
                Bound::Part(inner) if !rest.is_empty() => frame = inner,
                Bound::Number(slot, kind) => return self.last(Expr::Slot(slot), kind, rest, expression),
                Bound::Known(value, kind) => return self.last(Expr::Constant(value), kind, rest, expression),
                Bound::Text(slot) => return self.last(Expr::Slot(slot), Kind::Text, rest, expression),
                Bound::Pending => {
                    self.error(
                        place,
                        format!("`{name}` stands behind this place, so its value is not known yet"),
                        "use a field that stands before it",
                    );
                    return nothing;
                }
                Bound::Absent => {
                    let release = self.release_name(view);
                    self.error(
                        place,
                        format!("{release} has no `{name}`"),
                        "test the release first: `_root.release >= … and …`",
                    );
                    return nothing;
                }
                Bound::Part(_) | Bound::Other => {
                    self.error(
                        place,
                        format!("`{name}` has no single value"),
                        "use a number, a text, or a field of a part that has always the same type",
                    );
                    return nothing;
                }
            }
        }
        self.error(place, "this names a part, not a value", "name one of its fields");
        nothing
    }

    /// Resolves the remaining segments of a dotted path against the value of its earlier segments. Only `.to_i` is supported.
    fn last(&mut self, value: Expr, kind: Kind, rest: &[String], expression: &Expression) -> (Expr, Kind) {
        match rest {
            [] => (value, kind),
            [name] if name == "to_i" && kind != Kind::Text => (value, Kind::Number),
            [name, ..] => {
                self.error(
                    expression.place,
                    format!("`.{name}` is not supported"),
                    "only `.to_i` is, for values of enums",
                );
                (value, kind)
            }
        }
    }
}

/// Applies a unary operator. Returns `None` on overflow.
pub fn unary(operator: Unary, value: i128) -> Option<i128> {
    match operator {
        Unary::Not => Some(i128::from(value == 0)),
        Unary::Negate => value.checked_neg(),
        Unary::Invert => Some(!value),
    }
}

/// Applies a binary operator. Returns `None` on overflow or if the result is undefined, as in division by zero.
pub fn binary(operator: Operator, left: i128, right: i128) -> Option<i128> {
    let shift = || u32::try_from(right).ok().filter(|bits| *bits < u64::BITS);
    let truth = |is: bool| Some(i128::from(is));
    match operator {
        Operator::Or => truth(left != 0 || right != 0),
        Operator::And => truth(left != 0 && right != 0),
        Operator::Equal => truth(left == right),
        Operator::Unequal => truth(left != right),
        Operator::Less => truth(left < right),
        Operator::LessOrEqual => truth(left <= right),
        Operator::Greater => truth(left > right),
        Operator::GreaterOrEqual => truth(left >= right),
        Operator::BitOr => Some(left | right),
        Operator::BitXor => Some(left ^ right),
        Operator::BitAnd => Some(left & right),
        // No field is wider than 64 bits, so nothing is lost by a shift of a field.
        Operator::ShiftLeft => left.checked_mul(1_i128.checked_shl(shift()?)?),
        Operator::ShiftRight => Some(left >> shift()?),
        Operator::Add => left.checked_add(right),
        Operator::Subtract => left.checked_sub(right),
        Operator::Multiply => left.checked_mul(right),
        Operator::Divide => left.checked_div_euclid(right),
        Operator::Remainder => left.checked_rem_euclid(right),
    }
}
