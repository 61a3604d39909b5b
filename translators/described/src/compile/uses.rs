//! Finds the fields that are referenced by a description's expressions.

use std::collections::{BTreeMap, BTreeSet};

use super::expressions::INSTANCES_MAX;
use crate::{
    model::{Content, DefaultValue, Model, Referent, Repeat, Size},
    read::{
        diagnostic::Place,
        expression::{Expression, Operator, Term, Unary},
    },
};

#[derive(Default)]
pub(super) struct Uses {
    /// Names of the fields that are referenced by at least one expression.
    pub named: BTreeSet<String>,
    /// Names of the fields referenced from outside the type that declares them.
    pub exported: BTreeSet<String>,
    /// Names referenced in a size or count expression.
    pub sizing: BTreeSet<String>,
    /// Fields that hold a size or count, keyed by source location, with a mask of the bits that hold it.
    pub lengths: BTreeMap<Place, i128>,
}

impl Uses {
    pub fn of(model: &Model) -> Self {
        let mut uses = Self::default();
        for (at, kind) in model.types.iter().enumerate() {
            kind.instances.iter().for_each(|(_, value)| uses.add(value));
            for field in &kind.fields {
                field.condition.iter().for_each(|condition| uses.add(condition));
                match &field.repeat {
                    Repeat::Count(count) => uses.add_length(model, at, count),
                    Repeat::Until(until) => {
                        uses.add(until);
                        uses.named.insert(field.id.clone());
                    }
                    Repeat::Once | Repeat::ToEnd => {}
                }
                if let Size::Of(size) = &field.size {
                    uses.add_length(model, at, size);
                }
                if let Some(DefaultValue::Expression(value)) = &field.rules.default {
                    uses.add(value);
                }
                uses.add_content(&field.content);
            }
        }
        for unframed in &model.unframed {
            uses.add_exported(&unframed.after);
        }
        if let Some(answers) = &model.answers {
            let parts = [&answers.question, &answers.answer, &answers.by];
            parts.into_iter().flatten().chain([&answers.kind]).for_each(|part| uses.add_exported(part));
        }
        uses
    }

    /// Returns whether any expression in the description uses `_io.pos`.
    pub fn has_positions(&self) -> bool {
        self.named.contains("_io") && self.exported.contains("pos")
    }

    fn add_content(&mut self, content: &Content) {
        if let Content::Switch(switch) = content {
            self.add(&switch.on);
            let cases = switch.cases.iter().map(|(_, content)| content).chain(&switch.default);
            cases.for_each(|content| self.add_content(content));
        }
    }

    fn add(&mut self, expression: &Expression) {
        expression.visit_paths(&mut |names| {
            self.named.extend(names.iter().cloned());
            for pair in names.windows(2) {
                if let [outer, inner] = pair
                    && !["_root", "_parent"].contains(&&**outer)
                {
                    self.exported.insert(inner.clone());
                }
            }
        });
    }

    fn add_exported(&mut self, expression: &Expression) {
        self.add(expression);
        expression.visit_paths(&mut |names| self.exported.extend(names.iter().cloned()));
    }

    fn add_length(&mut self, model: &Model, kind: usize, length: &Expression) {
        self.add(length);
        length.visit_paths(&mut |names| self.sizing.extend(names.last().cloned()));
        self.add_bits(model, kind, length, -1, 0);
    }

    /// Records that the bits of `value` selected by `mask` are part of a size or count.
    fn add_bits(&mut self, model: &Model, kind: usize, value: &Expression, mask: i128, depth: usize) {
        let literal = |part: &Expression| match &part.term {
            Term::Number(number) => Some(*number),
            Term::Unary(Unary::Invert, inner) => {
                if let Term::Number(number) = inner.term {
                    Some(!number)
                } else {
                    None
                }
            }
            _ => None,
        };
        let mut add = |part: &Expression, mask| self.add_bits(model, kind, part, mask, depth);
        match &value.term {
            Term::Path(names) => {
                for referent in model.resolve(kind, names) {
                    match referent {
                        Referent::Field(kind, at) => {
                            let field = &model.types[kind].fields[at];
                            if field.content.cases().iter().any(|case| matches!(case, Content::Number(_))) {
                                *self.lengths.entry(field.place).or_default() |= mask;
                            }
                        }
                        Referent::Instance(kind, value) if depth < INSTANCES_MAX => {
                            self.add_bits(model, kind, value, mask, depth + 1);
                        }
                        Referent::Instance(..) => {}
                    }
                }
            }
            Term::Binary(operator, left, right) => match (operator, literal(right)) {
                (Operator::BitAnd, Some(bits)) => add(left, mask & bits),
                (Operator::ShiftRight, Some(by @ 0..64)) => add(left, mask << by),
                _ => [left, right].into_iter().for_each(|side| add(side, -1)),
            },
            Term::Property(inner, _) | Term::Unary(_, inner) => add(inner, -1),
            // The condition only selects the length.
            Term::Choice(parts) => parts[1..].iter().for_each(|part| add(part, mask)),
            Term::Number(_) | Term::Bool(_) | Term::Text(_) | Term::EnumValue(_) => {}
        }
    }
}
