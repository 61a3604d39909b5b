//! Compiles numeric fields and enum value mappings.

use std::rc::Rc;

use super::{Bound, Compiler, Kind, View, parts::At};
use crate::{
    model::{Content, DefaultValue, EnumValue, Enumeration, Field, LossRule, MESSAGE},
    number::{NumberType, Packing},
    plan::{Announcement, Expr, Harmless, InsertNumber, Load, Name, Number, Op, Outcome, UNUSED, ValueMap},
};

/// Maximum length of a chain of `-segue-as` substitutions.
const REPLACEMENTS_MAX: usize = 8;

impl Compiler<'_, '_> {
    pub(super) fn kind_of_field(&self, field: &Field) -> Kind {
        let is_flag = field.content.is_number(|number| number.packing == Packing::Bits(1));
        field.values.map_or(if is_flag { Kind::Bool } else { Kind::Number }, Kind::Enum)
    }

    /// Compiles a numeric field that exists in both releases.
    pub(super) fn number_of_both(
        &mut self,
        source: At,
        target: At,
        read: NumberType,
        write: NumberType,
    ) -> Vec<Op> {
        let field = self.field(View::Source, source);
        let there = self.field(View::Target, target);
        if read.is_float || write.is_float {
            if read.is_float != write.is_float || read.bytes != write.bytes {
                self.error(
                    field.place,
                    "the two releases have different kinds of fractions",
                    "use two fields with different names",
                );
            }
            for (view, at) in [(View::Source, source), (View::Target, target)] {
                self.bind(view, at.frame, at.field, Bound::Other);
            }
            if read == write {
                return vec![Op::Keep(usize::from(read.bytes))];
            }
        }
        let default = self.constant_default(View::Target, target, write);
        let mut number = Number {
            read,
            write,
            source: UNUSED,
            target: UNUSED,
            values: self.value_map(source),
            announced: self.announcement(field),
            default: default.filter(|_| !write.holds(read) && !self.is_computed(there)),
            loss: field.rules.loss,
            is_settled: self.settled.contains(&there.place),
            name: Name::default(),
        };
        let is_needed = self.is_needed(field) || self.is_needed(there);
        let is_plain = read == write && number.values.is_none() && number.announced.is_none();
        if let Some(bytes) = read.fixed().filter(|_| is_plain && !is_needed) {
            return vec![Op::Keep(bytes)];
        }
        if is_needed {
            number.source = self.slot(View::Source, source.frame, source.field);
            number.target = match number.alters() || number.is_settled || self.is_separate {
                true => self.slot(View::Target, target.frame, target.field),
                false => number.source,
            };
            self.lengths.write(number.target, there, write, (!number.alters()).then_some(number.source));
        }
        let kind = self.kind_of_field(field);
        self.bind(View::Source, source.frame, source.field, Bound::Number(number.source, kind));
        self.bind(View::Target, target.frame, target.field, Bound::Number(number.target, kind));
        if is_plain && number.source == number.target {
            let is_exported = self.uses.exported.contains(&field.id);
            return vec![Op::Load(Load { number: read, slot: number.source, is_exported })];
        }
        if let Some(values) = &number.values {
            self.translated.insert(number.source, (number.target, Rc::new(values.clone())));
        }
        if let Some(default) = number.default {
            self.expect_fit(there, write, default);
        } else if read.bits() > write.bits() && number.loss != LossRule::Refuse && !self.is_computed(field) {
            self.error(
                there.place,
                format!(
                    "`{}` allows to omit a number that is too large for {}, and nothing takes its place",
                    there.id,
                    self.release_name(View::Target)
                ),
                "add `-segue-default: VALUE`, a number that the receiver gets instead",
            );
        }
        number.name = self.name(View::Source, source);
        vec![Op::Number(Box::new(number))]
    }

    /// Returns the wire value of a numeric field's default, if it depends only on the release.
    fn constant_default(&self, view: View, at: At, number: NumberType) -> Option<i128> {
        match self.field(view, at).rules.default.as_ref()? {
            DefaultValue::Expression(value) => {
                let value = self.known(view, self.frame(view, at.frame).kind, value)?;
                Some(if number.is_float { number.float_bits(value as f64) } else { value })
            }
            DefaultValue::Float(value) => Some(number.float_bits(*value)),
            DefaultValue::Bytes(_) => None,
        }
    }

    fn expect_fit(&mut self, field: &Field, number: NumberType, default: i128) {
        if !number.range().contains(&default) {
            self.error(
                field.place,
                format!("the default {default} does not fit into `{}`", field.id),
                "use a smaller value, or a wider type",
            );
        }
    }

    fn is_needed(&self, field: &Field) -> bool {
        self.uses.named.contains(&field.id) || field.rules.checksum.is_some() && !self.is_measure
    }

    /// Returns the mapping from the sender's values of a field to the receiver's, or `None` if all values pass through unchanged.
    fn value_map(&self, at: At) -> Option<ValueMap> {
        let [sender, receiver] = self.releases;
        if self.is_measure || sender == receiver {
            return None;
        }
        let field = self.field(View::Source, at);
        let mut map = ValueMap { passes_unknown: true, ..ValueMap::default() };
        for range in field.rules.ranges.iter().filter(|range| !range.exists_in(receiver)) {
            let name = self.name(View::Source, at);
            let outcome = match range.write {
                Some(write) => Outcome::Becomes(write, range.loss, name),
                None => Outcome::Gone(range.loss, name),
            };
            map.ranges.push((range.min, range.max, outcome));
        }
        let differs =
            |value: &EnumValue| value.since.is_some() || value.before.is_some() || value.from.is_some();
        let values = field.values.map(|values| &self.model.enums[values]);
        if let Some(values) = values.filter(|values| values.values.iter().any(differs)) {
            map.passes_unknown = field.rules.passes_unknown;
            let sent = values.values.iter().filter(|value| value.from.is_none_or(|from| from == self.from));
            map.values = sent.map(|value| (value.number, outcome(values, value, receiver))).collect();
            map.values.sort_by_key(|(number, _)| *number);
        }
        (!map.changes_nothing()).then_some(map)
    }

    /// Returns the enum that defines the values of the `request` parameter.
    pub(super) fn kinds_of_questions(&self) -> Option<&Enumeration> {
        let mut path = None;
        self.model.answers.as_ref()?.kind.visit_paths(&mut |names| path = Some(names.to_vec()));
        let mut kind = MESSAGE;
        for name in path? {
            let field = self.model.types[kind].fields.iter().find(|field| field.id == name)?;
            match (field.values, &field.content) {
                (Some(values), _) => return self.model.enums.get(values),
                (None, Content::Part(part)) => kind = *part,
                _ => return None,
            }
        }
        None
    }

    /// Returns the enum number that release `receiver` uses for this kind of request, or `None` if such requests are dropped in
    /// translation.
    pub(super) fn outcome_for(&self, value: &EnumValue, receiver: usize) -> Option<i128> {
        match outcome(self.kinds_of_questions()?, value, receiver) {
            Outcome::Same => Some(value.number),
            Outcome::Becomes(there, ..) => Some(there),
            Outcome::Gone(..) => None,
        }
    }

    fn announcement(&self, field: &Field) -> Option<Announcement> {
        let announced = &field.rules.announced;
        if announced.is_empty() || self.is_measure {
            return None;
        }
        let [sender, receiver] = self.releases;
        let write = announced.iter().find(|known| known.release == receiver && sender != receiver);
        Some(Announcement {
            releases: announced.iter().map(|known| (known.min, known.release)).collect(),
            sender,
            write: write.map(|known| known.write),
        })
    }

    /// Compiles a numeric field that exists only in the sender's release.
    pub(super) fn number_of_sender(&mut self, at: At, number: NumberType) -> Vec<Op> {
        let field = self.field(View::Source, at);
        let slot = self.slot(View::Source, at.frame, at.field);
        let bound =
            if number.is_float { Bound::Other } else { Bound::Number(slot, self.kind_of_field(field)) };
        self.bind(View::Source, at.frame, at.field, bound);
        let default = match field.rules.default {
            Some(_) => self.constant_default(View::Source, at, number),
            None => Some(0),
        };
        let harmless = match (self.uses.lengths.get(&field.place), default) {
            _ if self.is_implied(field) => Harmless::All,
            (Some(length), Some(rest)) => Harmless::Masked { length: *length, rest },
            (_, default) => default.map_or(Harmless::None, Harmless::Only),
        };
        vec![Op::PassNumber(number, slot, harmless)]
    }

    /// Compiles a numeric field that exists only in the receiver's release.
    pub(super) fn number_of_receiver(&mut self, at: At, write: NumberType) -> Vec<Op> {
        let field = self.field(View::Target, at);
        let kind = self.kind_of_field(field);
        let value = self.default_number(at, write);
        let is_computed = self.is_computed(field);
        let mut name = self.name(View::Target, at);
        if let Expr::Constant(value) = value {
            self.expect_fit(field, write, value);
            if !is_computed {
                name = match &field.rules.default {
                    Some(DefaultValue::Float(value)) => format!("{name} = {value}").into(),
                    _ => format!("{name} = {value}").into(),
                };
            }
        }
        let slot = self.slot(View::Target, at.frame, at.field);
        let known = value.constant().filter(|_| !is_computed && !self.is_separate);
        let bound = match known {
            _ if write.is_float => Bound::Other,
            Some(value) => Bound::Known(value, kind),
            None => Bound::Number(slot, kind),
        };
        self.bind(View::Target, at.frame, at.field, bound);
        if let Some((value, bytes)) = known.zip(write.fixed()) {
            return vec![Op::Insert(write.encode(value).unwrap_or_default()[..bytes].into(), name)];
        }
        self.lengths.write(slot, field, write, None);
        let is_settled = self.settled.contains(&field.place);
        vec![Op::InsertNumber(Box::new(InsertNumber { write, value, slot, is_settled, name }))]
    }

    /// Returns the default for a numeric field that only the receiver has. For a length field, the default may later be replaced by
    /// the actual length of the content.
    fn default_number(&mut self, at: At, write: NumberType) -> Expr {
        let field = self.field(View::Target, at);
        let id = &field.id;
        let (why, mend) = match (&field.rules.default, self.constant_default(View::Target, at, write)) {
            (Some(DefaultValue::Expression(value)), _) if !write.is_float => {
                // The sender's fields tell more than those that were written from them.
                return match self.beside {
                    Some(frame) => self.expression(View::Source, frame, value).0,
                    None => self.expression(View::Target, at.frame, value).0,
                };
            }
            (_, Some(value)) => return Expr::Constant(value),
            (None, _) if self.is_computed(field) || self.uses.sizing.contains(id) => {
                return Expr::Constant(0);
            }
            (None, _) => (
                format!(
                    "`{id}` has no value for what {} sends, which lacks the field",
                    self.release_name(View::Source)
                ),
                "add `-segue-default: VALUE`",
            ),
            (Some(DefaultValue::Bytes(_)), _) => (
                format!("the default of `{id}` is a text, and the field is a number"),
                "write the number without quotes",
            ),
            (Some(_), _) => (
                format!("the default of the float `{id}` depends on other fields"),
                "write a number such as `0.5`",
            ),
        };
        self.error(field.place, why, mend);
        Expr::Constant(0)
    }
}

/// Determines how an enum value is translated for the `receiver` release: kept, substituted or dropped.
fn outcome(values: &Enumeration, value: &EnumValue, receiver: usize) -> Outcome {
    let mut found = value;
    let mut loss = LossRule::Silent;
    for _ in 0..REPLACEMENTS_MAX {
        if found.exists_in(receiver) {
            let is_same = found.number == value.number;
            return if is_same {
                Outcome::Same
            } else {
                Outcome::Becomes(found.number, loss, name(values, value))
            };
        }
        let Some(instead) = found.instead.and_then(|number| values.value(number)) else { break };
        if found.loss != LossRule::Refuse {
            loss = found.loss;
        }
        found = instead;
    }
    Outcome::Gone(found.loss, name(values, value))
}

fn name(values: &Enumeration, value: &EnumValue) -> Box<str> {
    format!("`{}::{}`", values.name, value.id).into()
}
