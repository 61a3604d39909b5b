//! Decides how to keep each size and count in the receiver's layout consistent with the translated content.
//!
//! The first field whose size is given by a length field *owns* that length, and the length is recomputed from the owner's
//! content. Later fields must agree with it. A length that only its owner reads is patched in place; otherwise it is *settled*
//! over several passes, as described in `translate`. A length is compiled before its readers, so the plan is recompiled whenever
//! more lengths turn out to need settling.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Compiler, FrameAt, View,
    inverse::{Solution, is_fixed, is_padding, solve},
    parts::At,
};
use crate::{
    fast::recipe::constant,
    model::{Content, Field, LossRule, Repeat, Size},
    number::NumberType,
    plan::{Back, Expr, Fit, Op, RESULT, Slot},
    read::diagnostic::Place,
};

/// Source locations of the length fields that can't be patched in place, and are instead recomputed by translating the message in
/// several passes.
pub(super) type Settled = BTreeSet<Place>;

/// Tracks how the numeric fields in the receiver's layout are written and read.
#[derive(Default)]
pub(super) struct Lengths {
    written: BTreeMap<Slot, Written>,
    /// Slots of the receiver's numeric fields, ordered by when they were last written.
    pub order: Vec<Slot>,
    /// Every reference to a slot from an expression.
    pub reads: Vec<(Slot, FrameAt, Place)>,
    /// Slots of the length fields that are always recomputed from the content of an earlier field. Later fields that use the same
    /// length must agree with it.
    pub owned: BTreeSet<Slot>,
    /// Slots whose value can differ from the sender's.
    changing: BTreeSet<Slot>,
    /// Slots whose value is computed from the translated output.
    computed: BTreeSet<Slot>,
    /// Slots whose value can't be patched in place in the output.
    pub unpatchable: BTreeSet<Slot>,
    /// Output fields that must no longer change, because an already computed checksum may cover them.
    pub sealed: BTreeSet<Slot>,
    /// The slot of the current field's length, if only that field's content can change the length.
    pub enclosing: Option<Slot>,
    /// List nesting depth of the current field.
    pub lists: usize,
}

struct Written {
    number: NumberType,
    fields: BTreeSet<Place>,
    lists: usize,
    /// The sender's slot that this number is copied from, if it is copied unchanged.
    source: Option<Slot>,
    /// Whether the value comes from the field's `-segue-default`.
    is_preset: bool,
}

/// A field's size or count in the receiver's layout.
pub(super) struct Extent {
    pub target: Expr,
    /// Whether the sender's layout uses the same size or count expression.
    is_same: bool,
    /// Whether the sender's size or count can differ from the receiver's even if no length field changes.
    pub differs: bool,
    is_padding: bool,
    pub solution: Option<Solution>,
}

impl Lengths {
    pub fn write(&mut self, slot: Slot, field: &Field, number: NumberType, source: Option<Slot>) {
        let new = Written { number, fields: BTreeSet::new(), lists: self.lists, source, is_preset: false };
        let written = self.written.entry(slot).or_insert(new);
        written.fields.insert(field.place);
        (written.source, written.is_preset) = (source, source.is_none() && field.rules.default.is_some());
        if written.number != number || number.fixed().is_none() {
            self.unpatchable.insert(slot);
        }
        self.sealed.remove(&slot);
        self.owned.remove(&slot);
        self.order.push(slot);
    }

    pub fn read(&mut self, value: &Expr, frame: FrameAt, place: Place) {
        for slot in value.slots() {
            self.reads.push((slot, frame, place));
            // Every element of a list reads a number from outside that list.
            if self.written.get(&slot).is_some_and(|written| written.lists < self.lists) {
                self.unpatchable.insert(slot);
            }
        }
    }

    /// Discards the references to `slot` that were recorded from index `first` onward, for expressions that are unaffected by a
    /// change in its value.
    pub fn forget_reads(&mut self, first: usize, slot: Slot) {
        if !self.computed.contains(&slot) || self.enclosing != Some(slot) {
            let later = self.reads.split_off(first);
            self.reads.extend(later.into_iter().filter(|(read, ..)| *read != slot));
        }
    }

    /// Rewrites one of the receiver's expressions in terms of the sender's slots, wherever a value is copied unchanged.
    pub fn as_sent(&self, value: &Expr) -> Expr {
        value.map(&mut |operand| match operand {
            Expr::Slot(slot) => {
                Expr::Slot(self.written.get(slot).and_then(|written| written.source).unwrap_or(*slot))
            }
            Expr::Written => Expr::Read,
            operand => operand.clone(),
        })
    }

    pub fn is_settled(&self, slot: Slot, settled: &Settled) -> bool {
        self.written.get(&slot).is_some_and(|written| !written.fields.is_disjoint(settled))
    }

    /// Returns the computed length fields that can't be patched in place, and must instead be recomputed by translating the
    /// message in several passes.
    pub fn to_settle(&self) -> impl Iterator<Item = Place> {
        let mut readers = BTreeMap::new();
        let is_shared = |(slot, frame, place): &&(Slot, FrameAt, Place)| {
            *readers.entry(*slot).or_insert((*frame, *place)) != (*frame, *place)
        };
        let shared: BTreeSet<Slot> = self.reads.iter().filter(is_shared).map(|(slot, ..)| *slot).collect();
        let slots =
            self.computed.iter().filter(move |slot| shared.contains(slot) || self.unpatchable.contains(slot));
        slots.filter_map(|slot| self.written.get(slot)).flat_map(|written| written.fields.iter().copied())
    }
}

impl Compiler<'_, '_> {
    /// Compares the receiver's size or count expression with the sender's. `is_raw` is true if the field holds bytes or text.
    pub(super) fn extent(&self, source: Option<&Expr>, target: Expr, is_raw: bool) -> Extent {
        let lengths = &self.lengths;
        let unknown = |slot| {
            lengths
                .written
                .get(&slot)
                .filter(|_| !lengths.owned.contains(&slot))
                .map(|written| written.number)
        };
        let is_padding = is_raw && is_padding(&target);
        let solution =
            if is_padding || self.is_measure { None } else { solve(&target, Expr::Slot(RESULT), &unknown) };
        let is_same = source == Some(&target);
        Extent {
            is_same,
            differs: !is_same && source != Some(&lengths.as_sent(&target)),
            is_padding,
            solution,
            target,
        }
    }

    /// Chooses how to keep a size or count consistent with the output. `varies` is true if translating the content can change it.
    pub(super) fn back(&mut self, extent: Extent, varies: bool, at: At, is_count: bool) -> Back {
        let Extent { target, is_same, differs, is_padding, solution } = extent;
        let slots: Vec<Slot> = solution.iter().flatten().map(|(slot, _)| *slot).collect();
        self.lengths.owned.extend(&slots);
        if is_same && !varies {
            return Back::Free;
        }
        let is_moved = differs || target.slots().iter().any(|slot| self.lengths.changing.contains(slot));
        if let Some(solution) = solution {
            let lengths = &mut self.lengths;
            lengths.computed.extend(&slots);
            lengths.changing.extend(slots.iter().filter(|_| varies || is_moved));
            if let Some((slot, times, plus)) = target.linear()
                && !lengths.is_settled(slot, &self.settled)
                && !lengths.sealed.contains(&slot)
                && let Some(Written { number, .. }) = lengths.written.get(&slot)
            {
                return Back::Length { slot, number: *number, times, plus };
            }
            lengths.unpatchable.extend(slots);
            return Back::Solve(target, solution);
        }
        let field = self.field(View::Target, at);
        if !is_count && (is_padding || is_fixed(&target)) && self.has_slack(field) {
            let is_text = matches!(field.content, Content::Text);
            let loss = if field.content.is_raw() { field.rules.loss } else { LossRule::Refuse };
            return Back::Fit(Box::new(Fit {
                size: target,
                fill: field.fill.unwrap_or_default(),
                is_text,
                loss,
            }));
        }
        // If both the content and the size change, the description may well make them agree.
        let is_selected = is_fixed(&target) && target.constant().is_none() && !varies;
        if !is_selected && (varies != is_moved || varies && is_count) {
            self.report_unwritable(field, &target, is_count);
        }
        Back::Solve(target, Vec::new())
    }

    /// Returns an operation that copies the sender's length for an absent field, preserving the distinction between empty and null.
    /// Returns `None` if the receiver's length already has the right value, or the description sets it explicitly.
    pub(super) fn absent_length(&mut self, sent: Expr, length: Expr, at: At) -> Option<Op> {
        let written = |operand: &Expr| {
            if let Expr::Slot(slot) = operand { self.lengths.written.get(slot) } else { None }
        };
        let initial = length.map(&mut |operand| match written(operand) {
            Some(Written { source: None, .. }) => Expr::Constant(0),
            _ => self.lengths.as_sent(operand),
        });
        let is_right =
            initial == sent || sent.constant().is_some_and(|sent| constant(&initial, &[]) == Some(sent));
        if is_right || length.has(&mut |operand| written(operand).is_some_and(|value| value.is_preset)) {
            return None;
        }
        let extent = self.extent(Some(&sent), length, false);
        let owned = self.lengths.owned.clone();
        let back = extent.solution.is_some().then(|| self.back(extent, true, at, true));
        self.lengths.owned = owned;
        Some(Op::SetLength(back?, sent, self.name(View::Target, at)))
    }

    fn report_unwritable(&mut self, field: &Field, length: &Expr, is_count: bool) {
        let id = &field.id;
        let what = if is_count { "count" } else { "size" };
        let releases =
            format!("from {} to {}", self.release_name(View::Source), self.release_name(View::Target));
        let (why, mend) = if length.slots().iter().any(|slot| self.lengths.owned.contains(slot)) {
            (
                format!(
                    "`{id}` shares its {what} with an earlier field, and only one of them changes {releases}"
                ),
                "give each field its own length, or put parallel lists into one list of a type with both fields",
            )
        } else if is_fixed(length) && is_count {
            (
                format!("the list `{id}` has a fixed count, and its number of elements changes {releases}"),
                "describe added elements as a second list with an `if`, and replace values with `-segue-as` instead of dropping them",
            )
        } else if is_fixed(length) {
            (
                format!(
                    "`{id}` has a fixed size that changes or can't be filled {releases}, because its type reads to the end"
                ),
                "use `repeat: expr` instead of `repeat: eos`, and test the release instead of `_io.eof`",
            )
        } else {
            (
                format!(
                    "the {what} of `{id}` changes {releases}, and its expression can't be solved for the new value"
                ),
                "use a field with `+ - * / & << >>` and constants, `b24` for three bytes, or `vlq_base128_le` for a varint; \
                 describe padding as a field of its own",
            )
        };
        self.error(field.place, why, mend);
    }

    /// Returns whether padding can be appended to a field without changing the meaning of its content.
    fn has_slack(&self, field: &Field) -> bool {
        let mut open = vec![field];
        let mut seen = BTreeSet::new();
        let (mut has_rest, mut has_checksum) = (false, false);
        while let Some(outer) = open.pop() {
            for case in outer.content.cases() {
                let Content::Part(kind) = case else { continue };
                for field in self.model.types[*kind].fields.iter().filter(|_| !seen.contains(kind)) {
                    let until = if let Repeat::Until(until) = &field.repeat { Some(until) } else { None };
                    let is_rest = matches!(field.size, Size::ToEnd);
                    if field.condition.iter().chain(until).any(|expression| expression.tests_end())
                        || matches!(field.repeat, Repeat::ToEnd)
                        || is_rest && !field.content.is_raw()
                    {
                        return false;
                    }
                    has_rest |= is_rest;
                    has_checksum |= field.rules.checksum.is_some();
                    open.extend(matches!(field.size, Size::Own).then_some(field));
                }
                seen.insert(*kind);
            }
        }
        !(has_rest && has_checksum)
    }
}
