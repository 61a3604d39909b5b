//! Compiles parts (nested types), including fields that exist in only one of the two releases.

use super::{
    Bound, Compiler, FrameAt, PARTS_MAX, VIEWS, View,
    bits::BitGroup,
    checksums::Marks,
    inverse::{is_guard, is_padding},
};
use crate::{
    model::{Content, DefaultValue, Field, LossRule, Model, Repeat},
    plan::{Cause, Dropped, Expr, Op, Presence},
    read::expression::{Expression, Unary},
};

/// Identifies a field in the sender's or the receiver's layout.
#[derive(Clone, Copy)]
pub(super) struct At {
    pub frame: FrameAt,
    pub field: usize,
}

/// An optional trailing field, which the receiver expects unless it has reached the end of the enclosing type.
#[derive(Clone, Copy)]
pub(super) struct Optional<'a> {
    id: &'a str,
    /// Whether the field also exists in the sender's layout.
    is_sent: bool,
}

impl Optional<'_> {
    /// Picks one of two optional trailing fields, preferring a field that the sender's layout lacks, because that places more
    /// restrictions on what may follow.
    pub fn either(one: Option<Self>, other: Option<Self>) -> Option<Self> {
        one.into_iter().chain(other).min_by_key(|optional| optional.is_sent)
    }
}

impl<'a> Compiler<'a, '_> {
    pub(super) fn field(&self, view: View, at: At) -> &'a Field {
        let model: &'a Model = self.model;
        &model.types[self.frame(view, at.frame).kind].fields[at.field]
    }

    /// Compiles a nested type that exists in the sender's layout, the receiver's, or both.
    pub(super) fn part(&mut self, source: Option<FrameAt>, target: Option<FrameAt>) -> Vec<Op> {
        let frames = [source, target];
        let kinds = [0, 1].map(|view| frames[view].map(|frame| self.frames[view][frame].kind));
        let Some(kind) = kinds[1].or(kinds[0]) else { return Vec::new() };
        self.parts_seen += 1;
        if self.open.contains(&kind) || self.parts_seen > PARTS_MAX {
            let named = &self.model.types[kind];
            let message = if self.parts_seen > PARTS_MAX {
                format!("a message has more than {PARTS_MAX} different parts")
            } else {
                format!("the type `{}` contains itself", named.name)
            };
            self.error(named.place, message, "end the nesting by a part that has a `size` and no `type`");
            return Vec::new();
        }
        self.open.push(kind);
        let beside = std::mem::replace(&mut self.beside, source);
        let is_inserting = std::mem::take(&mut self.is_inserting);
        let fields = VIEWS.map(|view| self.present(view, frames[view as usize]));
        self.is_inserting = is_inserting;
        let covered = self.covered(frames);
        let written = self.lengths.order.len();
        let mut ops = Vec::new();
        let mut marks = Marks::new();
        let mut bits = BitGroup::default();
        for (source, target) in self.align(&fields, frames) {
            let Some((view, at)) =
                target.map(|at| (View::Target, at)).or(source.map(|at| (View::Source, at)))
            else {
                continue;
            };
            let field = self.field(view, at);
            self.add_bits(&mut bits, [source, target], ops.len());
            let mark = covered.contains(&&*field.id).then_some(self.marks);
            if let Some(mark) = mark {
                if bits.is_open() {
                    let mend =
                        "move the bit fields into a type of their own, and cover the field of that type";
                    self.error(field.place, format!("a checksum covers the bit field `{}`", field.id), mend);
                }
                self.marks += 2;
                marks.push((&field.id, mark));
            }
            ops.extend(mark.map(Op::Mark));
            ops.extend(self.present_field(source, target));
            ops.extend(mark.map(|begin| Op::Mark(begin + 1)));
            bits.close(&mut ops);
        }
        self.end_bits(&mut bits);
        if !covered.is_empty() {
            ops.extend(self.checksums(frames, &marks));
            self.lengths.sealed.extend(&self.lengths.order[written..]);
        }
        self.beside = beside;
        self.open.pop();
        ops
    }

    /// Returns the indices of the fields that can be present in this release, and marks the others as absent.
    fn present(&mut self, view: View, frame: Option<FrameAt>) -> Vec<usize> {
        let Some(frame) = frame else { return Vec::new() };
        let kind = self.frame(view, frame).kind;
        let mut present = Vec::new();
        for (at, field) in self.model.types[kind].fields.iter().enumerate() {
            let condition = field.condition.as_ref().and_then(|condition| self.known(view, kind, condition));
            if condition == Some(0) {
                self.bind(view, frame, at, Bound::Absent);
            } else {
                present.push(at);
            }
        }
        present
    }

    /// Pairs up the sender's and receiver's fields by name, preserving order. Where both sides have unmatched fields at the same
    /// position, the sender's come first so that the receiver's can be computed from them.
    fn align(
        &mut self,
        fields: &[Vec<usize>; 2],
        frames: [Option<FrameAt>; 2],
    ) -> Vec<(Option<At>, Option<At>)> {
        let at = |view: View, field: &usize| frames[view as usize].map(|frame| At { frame, field: *field });
        let [source, target] = VIEWS.map(|view| {
            fields[view as usize].iter().filter_map(|field| at(view, field)).collect::<Vec<At>>()
        });
        let id = |view, at: At| &*self.field(view, at).id;
        let mut pairs: Vec<(Option<At>, Option<At>)> = Vec::new();
        let mut behind = 0;
        let mut disorder = None;
        for at in source {
            let name = id(View::Source, at);
            match target.iter().position(|other| id(View::Target, *other) == name) {
                None => pairs.push((Some(at), None)),
                Some(found) if found < behind => {
                    disorder.get_or_insert(at);
                }
                Some(found) => {
                    pairs.extend(target[behind..found].iter().map(|own| (None, Some(*own))));
                    pairs.push((Some(at), Some(target[found])));
                    behind = found + 1;
                }
            }
        }
        pairs.extend(target[behind..].iter().map(|own| (None, Some(*own))));
        if let Some(at) = disorder {
            let field = self.field(View::Source, at);
            let frame = frames[1].map_or(0, |frame| self.frame(View::Target, frame).kind);
            let other = &self.model.types[frame].name;
            self.error(
                field.place,
                format!(
                    "`{}` has another place among the fields of `{other}`, which this type is translated to",
                    field.id
                ),
                "list the fields that both types have in the same order, or give one another name",
            );
        }
        pairs
    }

    /// Compiles a field, including its `if` conditions.
    fn present_field(&mut self, source: Option<At>, target: Option<At>) -> Vec<Op> {
        let optional = target.and_then(|at| self.check_order(source.is_some(), at));
        // Within an optional field, all fields before it are there.
        let before = self.optional.take_if(|_| optional.is_some());
        let is_inserting = std::mem::replace(&mut self.is_inserting, source.is_none());
        let ops = self.conditional_field(source, target);
        self.is_inserting = is_inserting;
        self.optional = Optional::either(self.optional, Optional::either(before, optional));
        for (view, at) in VIEWS.into_iter().zip([source, target]) {
            if let Some(at) = at.filter(|at| *self.bound(view, *at) == Bound::Pending) {
                self.bind(view, at.frame, at.field, Bound::Other);
            }
        }
        ops
    }

    /// Reports an error if the receiver could mistake this field for an earlier optional field that is absent. Returns the field
    /// if it is itself optional.
    fn check_order(&mut self, is_sent: bool, at: At) -> Option<Optional<'a>> {
        let field = self.field(View::Target, at);
        let is_optional = field.condition.as_ref().is_some_and(Expression::tests_end);
        if let Some(before) = self.optional
            && if is_sent { !before.is_sent } else { !is_optional }
        {
            self.error(
                field.place,
                format!(
                    "{} would read `{}` as `{}` if that is absent",
                    self.release_name(View::Target),
                    field.id,
                    before.id
                ),
                "move fields that test `_io.eof` to the end of their part, the newest last",
            );
        }
        // If this number was sent, the part did not end before it.
        self.optional.take_if(|_| is_sent && field.condition.is_none() && field.content.is_number(|_| true));
        is_optional.then_some(Optional { id: &field.id, is_sent })
    }

    fn conditional_field(&mut self, source: Option<At>, target: Option<At>) -> Vec<Op> {
        if let (None, Some(at)) = (source, target)
            && let Some(condition) = &self.field(View::Target, at).condition
            && self.known(View::Target, self.frame(View::Target, at.frame).kind, condition) == Some(0)
        {
            self.bind(View::Target, at.frame, at.field, Bound::Absent);
            return Vec::new();
        }
        let reads = self.lengths.reads.len();
        let [sent, expected] = [(View::Source, source), (View::Target, target)].map(|(view, at)| {
            let frame = at?.frame;
            let condition = self.field(view, at?).condition.as_ref()?;
            let is_open = self.known(view, self.frame(view, frame).kind, condition).is_none();
            is_open.then(|| self.condition(view, frame, condition))
        });
        if sent.is_none() && expected.is_none() {
            return self.whole_field(source, target);
        }
        // The field may be absent, so it owns no length for sure.
        let owned = self.lengths.owned.clone();
        let length = target.and_then(|at| self.own_length(View::Target, at));
        let guarded = length
            .as_ref()
            .filter(|length| expected.as_ref().is_some_and(|condition| is_guard(condition, length)));
        let sent_length =
            source.filter(|_| guarded.is_some()).and_then(|at| self.own_length(View::Source, at));
        let sent_length =
            sent_length.filter(|length| sent.as_ref().is_some_and(|condition| is_guard(condition, length)));
        let absent =
            (sent_length.clone().or(source.is_none().then_some(Expr::Constant(0))), guarded.cloned(), target);
        let absent = if let (Some(sent), Some(length), Some(at)) = absent {
            self.absent_length(sent, length, at)
        } else {
            None
        };
        let ops = match (source, target, sent, expected) {
            (_, None, Some(sent), _) => when(sent, self.whole_field(source, None)),
            (None, Some(at), _, Some(expected)) => match &self.field(View::Target, at).rules.default {
                Some(DefaultValue::Bytes(text)) if guarded.is_some() && !text.is_empty() => {
                    self.whole_field(None, target)
                }
                _ => {
                    let absent =
                        Op::If(Expr::Unary(Unary::Not, Box::new(expected.clone())), Vec::from_iter(absent));
                    vec![absent, Op::If(expected, super::tidy(self.whole_field(None, target)))]
                }
            },
            (_, _, Some(sent), Some(expected)) if sent == expected && absent.is_none() => {
                // An absent field and an empty one have the same bytes.
                if let Some((slot, ..)) = guarded.and_then(Expr::linear) {
                    self.lengths.forget_reads(reads, slot);
                }
                when(sent, self.whole_field(source, target))
            }
            (Some(source), Some(target), sent, expected) => {
                let conditions = [sent, expected].map(|condition| condition.unwrap_or(Expr::Constant(1)));
                let mut presence = self.presence(source, target, conditions, length, sent_length.is_some());
                presence.inserted.extend(absent);
                vec![Op::Presence(Box::new(presence))]
            }
            _ => Vec::new(),
        };
        self.lengths.owned = owned;
        ops
    }

    /// Returns a list's count expression, or any other field's size expression. Returns `None` for padding.
    fn own_length(&mut self, view: View, at: At) -> Option<Expr> {
        let field = self.field(view, at);
        match field.repeat {
            Repeat::Once => self.size(view, at).filter(|size| !field.content.is_raw() || !is_padding(size)),
            _ => self.count(view, at),
        }
    }

    /// Compiles a field whose `if` condition can differ between sender and receiver. `length` is the field's own size or count in
    /// the receiver's layout. `is_guarded` is true if both conditions only test that the field is non-empty.
    fn presence(
        &mut self,
        source: At,
        target: At,
        [sent, expected]: [Expr; 2],
        length: Option<Expr>,
        is_guarded: bool,
    ) -> Presence {
        let field = self.field(View::Target, target);
        let mut settled = expected.slots();
        settled.retain(|slot| self.lengths.is_settled(*slot, &self.settled));
        let is_alike = self.lengths.as_sent(&expected) == sent;
        let cause = match length {
            Some(length)
                if is_guarded || is_alike && length.slots().iter().any(|slot| settled.contains(slot)) =>
            {
                // A type needs its bytes.
                let may_be_empty = field.content.is_raw() || !matches!(field.repeat, Repeat::Once);
                Cause::OwnLength(if may_be_empty { length } else { Expr::Constant(1) })
            }
            _ if settled.is_empty() => Cause::Content,
            _ => Cause::Length,
        };
        let mut dropped = Vec::new();
        let mut inserted = Vec::new();
        let name = self.name(View::Target, target);
        let is_separate = self.is_separate;
        if !matches!(cause, Cause::OwnLength(_)) {
            self.is_separate = true;
            dropped = self.whole_field(Some(source), None);
            let is_padding = field.content.is_raw()
                && self.size(View::Target, target).is_some_and(|size| is_padding(&size));
            if cause == Cause::Length
                && field.rules.default.is_none()
                && !self.is_computed(field)
                && !is_padding
            {
                inserted.push(Op::RefuseMissing(name.clone()));
            } else {
                let owned = self.lengths.owned.clone();
                let optional = self.optional;
                self.is_inserting = true;
                inserted = self.whole_field(None, Some(target));
                (self.is_inserting, self.lengths.owned, self.optional) = (false, owned, optional);
            }
        }
        let both = self.whole_field(Some(source), Some(target));
        self.is_separate = is_separate;
        Presence { source: sent, target: expected, both, dropped, inserted, cause, name }
    }

    fn whole_field(&mut self, source: Option<At>, target: Option<At>) -> Vec<Op> {
        let (Some(at), None) = (source, target) else { return self.repeated(source, target) };
        let field = self.field(View::Source, at);
        let loss = if self.is_implied(field) { LossRule::Silent } else { field.rules.loss };
        // A field of a part that is omitted as a whole follows the rule of the part, unless it has its own.
        if self.is_dropping && loss == LossRule::Refuse {
            return self.repeated(source, None);
        }
        let is_dropping = std::mem::replace(&mut self.is_dropping, true);
        let content = super::tidy(self.repeated(source, None));
        self.is_dropping = is_dropping;
        let name = self.name(View::Source, at);
        vec![Op::Drop(Box::new(Dropped { content, loss, name }))]
    }

    /// Returns whether a field's value is at least partly derived from other fields.
    pub(super) fn is_computed(&self, field: &Field) -> bool {
        self.is_implied(field) || self.uses.lengths.contains_key(&field.place)
    }

    /// Returns whether a field carries no information of its own, because it is a checksum, a constant or purely a length.
    pub(super) fn is_implied(&self, field: &Field) -> bool {
        field.rules.checksum.is_some()
            || matches!(field.content, Content::Constant(_))
            || self.uses.lengths.get(&field.place) == Some(&-1)
    }

    /// Returns a field's name for use in diagnostics and reports.
    pub(super) fn name(&self, view: View, at: At) -> Box<str> {
        let kind = self.frame(view, at.frame).kind;
        format!("`{}` of `{}`", self.field(view, at).id, self.model.types[kind].name).into()
    }
}

fn when(condition: Expr, ops: Vec<Op>) -> Vec<Op> {
    vec![Op::If(condition, super::tidy(ops))]
}
