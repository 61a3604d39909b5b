//! Verifies the sender's checksums, and computes the receiver's.

use super::{Bound, Compiler, FrameAt, VIEWS, View, parts::At};
use crate::{
    model::{self, Content, Field, Repeat},
    number::NumberType,
    plan::{Checksum, Op, Slot},
};

/// The checksummed fields of a nested type. Each entry holds the field's name and the index of the mark (a recorded byte
/// position) at its start. The next mark is at the field's end.
pub(super) type Marks<'a> = Vec<(&'a str, usize)>;

/// A checksum field of a nested type, in the sender's or the receiver's layout.
struct Sum<'a> {
    field: &'a Field,
    rule: &'a model::Checksum,
    over: Vec<&'a str>,
    slot: Slot,
    number: NumberType,
}

impl<'a> Compiler<'a, '_> {
    /// Returns the names of a nested type's fields that a checksum covers in the sender's or the receiver's layout. The list is
    /// empty if nothing is written to the receiver for this type.
    pub(super) fn covered(&self, frames: [Option<FrameAt>; 2]) -> Vec<&'a str> {
        let mut covered = Vec::new();
        for (view, frame) in VIEWS.into_iter().zip(frames).filter(|_| !self.is_measure && frames[1].is_some())
        {
            let fields =
                frame.map_or(&[][..], |frame| &self.model.types[self.frame(view, frame).kind].fields);
            let over =
                fields.iter().flat_map(|field| &field.rules.checksum).flat_map(|checksum| &checksum.over);
            covered.extend(over.map(|at| &*fields[*at].id));
        }
        covered
    }

    /// Returns the operations that verify and compute a nested type's checksums, ordered so that each checksum comes after any
    /// checksums it covers.
    pub(super) fn checksums(&mut self, frames: [Option<FrameAt>; 2], marks: &Marks<'_>) -> Vec<Op> {
        let [mut sent, mut pending] = VIEWS.map(|view| self.sums(view, frames[view as usize]));
        let op = |sum: &Sum<'_>, source, target| {
            let mark = |id: &&str| marks.iter().find(|(field, _)| field == id).map(|(_, at)| (*at, at + 1));
            let over = sum.over.iter().filter_map(mark).collect();
            Op::Checksum(Box::new(Checksum { algorithm: sum.rule.algorithm, over, source, target }))
        };
        let mut ops = Vec::new();
        while !pending.is_empty() {
            let is_ready = |sum: &Sum<'_>| pending.iter().all(|other| !sum.over.contains(&&*other.field.id));
            let Some(next) = pending.iter().position(is_ready) else {
                let field = pending[0].field;
                self.error(
                    field.place,
                    format!("the checksum `{}` covers itself, directly or through another one", field.id),
                    "remove it from `over`",
                );
                break;
            };
            let sum = pending.remove(next);
            let is_same = |it: &Sum<'_>| {
                (&it.field.id, it.rule.algorithm, &it.over) == (&sum.field.id, sum.rule.algorithm, &sum.over)
            };
            let source = sent.iter().position(is_same).map(|at| sent.remove(at).slot);
            self.checksum_slots.insert(sum.slot);
            ops.push(op(&sum, source, Some((sum.slot, sum.number))));
        }
        sent.iter().map(|sum| op(sum, Some(sum.slot), None)).chain(ops).collect()
    }

    /// Returns the checksum fields of a nested type, in the sender's or the receiver's layout as selected by `view`.
    fn sums(&mut self, view: View, frame: Option<FrameAt>) -> Vec<Sum<'a>> {
        let Some(frame) = frame else { return Vec::new() };
        let kind = self.frame(view, frame).kind;
        let fields = &self.model.types[kind].fields;
        let mut sums = Vec::new();
        for (at, field) in fields.iter().enumerate() {
            let Some(rule) = &field.rules.checksum else { continue };
            let bytes = rule.algorithm.bytes();
            let (Content::Number(number), Repeat::Once) = (&field.content, &field.repeat) else {
                self.error(field.place, "a checksum is a number", "give it the type `u4` or `u8`");
                continue;
            };
            if number.bytes != bytes || number.is_float {
                self.error(
                    field.place,
                    "the checksum has another size",
                    format!("give it the type `u{bytes}`"),
                );
            }
            if field.condition.as_ref().is_some_and(|condition| self.known(view, kind, condition).is_none()) {
                self.error(
                    field.place,
                    "a checksum that depends on other fields is not supported",
                    "let its `if` depend on nothing but the release",
                );
            }
            if let Bound::Number(slot, _) = *self.bound(view, At { frame, field: at }) {
                let over = rule.over.iter().map(|at| &*fields[*at].id).collect();
                sums.push(Sum { field, rule, over, slot, number: *number });
            }
        }
        sums
    }
}
