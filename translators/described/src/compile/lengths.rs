//! Decides how each size and count of the receiver's form is kept true.
//!
//! The first field whose size a number gives *owns* that number, and the number follows the field's content. Later fields must
//! agree with it. A number is patched in place if only its owner reads it; otherwise it is settled, as `translate` explains. Since
//! a number is compiled before its readers, a plan is compiled again whenever more numbers turn out to need settling.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Compiler, FrameAt, View,
    inverse::{Solution, is_fixed, is_padding, solve},
    parts::At,
};
use crate::{
    diagnostic::Place,
    model::{Content, Field, LossRule, Repeat, Size},
    number::NumberType,
    plan::{Back, Expr, Fit, Op, RESULT, Slot},
    recipe::constant,
};

/// The fields whose numbers are settled, by their place in the file.
pub(super) type Settled = BTreeSet<Place>;

/// Knowledge about the numbers of the receiver's form.
#[derive(Default)]
pub(super) struct Lengths {
    written: BTreeMap<Slot, Written>,
    /// The slots in the order in which they were last written.
    pub order: Vec<Slot>,
    /// Each use of a slot by an expression.
    pub reads: Vec<(Slot, FrameAt, Place)>,
    /// The numbers that an earlier field owns, whatever the message holds.
    pub owned: BTreeSet<Slot>,
    /// The numbers that can get another value than the sender's.
    changing: BTreeSet<Slot>,
    /// The numbers that are computed from what was written.
    computed: BTreeSet<Slot>,
    /// The numbers that can't be patched.
    pub unpatchable: BTreeSet<Slot>,
    /// The numbers that a finished checksum may cover.
    pub sealed: BTreeSet<Slot>,
    /// The length of the field whose content is being compiled, if it changes only with that content.
    pub enclosing: Option<Slot>,
    /// Number of lists around the present field.
    pub lists: usize,
}

struct Written {
    number: NumberType,
    fields: BTreeSet<Place>,
    lists: usize,
    /// The slot of the sender's number, if the value is taken from it unchanged.
    source: Option<Slot>,
    /// The value is the field's `-segue-default`.
    is_preset: bool,
}

/// The size or the count of a field in the receiver's form.
pub(super) struct Extent {
    pub target: Expr,
    /// The sender has the very same expression.
    is_same: bool,
    /// The sender's expression can have another value, even if no length changes.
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

    /// Forgets the uses of a slot from `first` on, because they don't depend on a change of it.
    pub fn forget_reads(&mut self, first: usize, slot: Slot) {
        if !self.computed.contains(&slot) || self.enclosing != Some(slot) {
            let later = self.reads.split_off(first);
            self.reads.extend(later.into_iter().filter(|(read, ..)| *read != slot));
        }
    }

    /// Returns an expression of the receiver in the terms of the sender, as far as values are taken over unchanged.
    pub fn as_sent(&self, value: &Expr) -> Expr {
        value.map(&mut |operand| match operand {
            Expr::Slot(slot) => Expr::Slot(self.written.get(slot).and_then(|it| it.source).unwrap_or(*slot)),
            Expr::Written => Expr::Read,
            operand => operand.clone(),
        })
    }

    pub fn is_settled(&self, slot: Slot, settled: &Settled) -> bool {
        self.written.get(&slot).is_some_and(|written| !written.fields.is_disjoint(settled))
    }

    /// Returns the fields whose numbers must be settled.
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
    /// Compares the receiver's size or count with the sender's. `is_raw` is true for the size of bytes or a text.
    pub(super) fn extent(&self, source: Option<&Expr>, target: Expr, is_raw: bool) -> Extent {
        let lengths = &self.lengths;
        let unknown =
            |slot| lengths.written.get(&slot).filter(|_| !lengths.owned.contains(&slot)).map(|it| it.number);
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

    /// Returns the way to keep a size or a count true. `varies` says whether the translation of the content can change it.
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

    /// Returns the operation that gives the length of an absent field the sender's value, which distinguishes empty from null. There is
    /// none if the length has that value anyway, or if the description sets it.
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
        if is_right || length.has(&mut |operand| written(operand).is_some_and(|it| it.is_preset)) {
            return None;
        }
        let (extent, owned) = (self.extent(Some(&sent), length, false), self.lengths.owned.clone());
        let back = extent.solution.is_some().then(|| self.back(extent, true, at, true));
        self.lengths.owned = owned;
        Some(Op::SetLength(back?, sent, self.name(View::Target, at)))
    }

    fn report_unwritable(&mut self, field: &Field, length: &Expr, is_count: bool) {
        let (id, what) = (&field.id, if is_count { "count" } else { "size" });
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

    /// Returns whether filler at the end of a field leaves the meaning of its content unchanged.
    fn has_slack(&self, field: &Field) -> bool {
        let (mut open, mut seen) = (vec![field], BTreeSet::new());
        let (mut has_rest, mut has_checksum) = (false, false);
        while let Some(outer) = open.pop() {
            for case in outer.content.cases() {
                let Content::Part(kind) = case else { continue };
                for field in self.model.types[*kind].fields.iter().filter(|_| !seen.contains(kind)) {
                    let until = if let Repeat::Until(until) = &field.repeat { Some(until) } else { None };
                    let is_rest = matches!(field.size, Size::ToEnd);
                    if field.condition.iter().chain(until).any(|it| it.tests_end())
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
