//! Groups bit fields into whole bytes.

use super::{Compiler, VIEWS, contents::Held, parts::At};
use crate::{
    model::{Content, Repeat},
    number::NumberType,
    plan::{Op, is_same},
    read::diagnostic::Place,
};

/// A run of consecutive bit fields that hasn't yet reached a byte boundary in both the sender's and the receiver's layout.
#[derive(Default)]
pub(super) struct BitGroup {
    /// Index of the group's first operation, and the source location of its last field. `None` if no group is open.
    open: Option<(usize, Place)>,
    /// For the sender and the receiver: how many bits of the last byte are used, and whether the bit order is little-endian.
    used: [(u32, bool); 2],
}

impl BitGroup {
    pub fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// Once the group ends on a byte boundary, wraps its operations in a single `Op::Bits`.
    pub fn close(&mut self, ops: &mut Vec<Op>) {
        if let Some((first, _)) = self.open.take_if(|_| self.used.iter().all(|(bits, _)| *bits == 0)) {
            let inner = ops.split_off(first);
            let is_same = is_same(&inner);
            ops.push(Op::Bits(inner, is_same));
        }
    }
}

impl Compiler<'_, '_> {
    /// Adds a field to the current group of bit fields, if it belongs in one. `first` is the index of the field's first operation.
    pub(super) fn add_bits(&mut self, group: &mut BitGroup, pair: [Option<At>; 2], first: usize) {
        for (view, at) in VIEWS.into_iter().zip(pair) {
            let Some(at) = at else { continue };
            let field = self.field(view, at);
            let content = self.settle(view, Held { at, content: &field.content }).content;
            let is_partial =
                |case: &&Content| matches!(case, Content::Number(number) if number.bits() % 8 != 0);
            let is_inside = group.used.iter().any(|(bits, _)| *bits != 0) || group.is_open();
            if !is_inside && !content.cases().iter().any(is_partial) {
                continue;
            }
            let kind = self.frame(view, at.frame).kind;
            let is_certain =
                field.condition.as_ref().is_none_or(|condition| self.known(view, kind, condition).is_some());
            let (used, is_little) = &mut group.used[view as usize];
            let fits =
                |number: &NumberType| *used == 0 || number.bytes == 0 && number.is_little == *is_little;
            match (content, &field.repeat) {
                (Content::Number(number), Repeat::Once) if is_certain && fits(number) && !number.is_varint() => {
                    (*used, *is_little) = ((*used + number.bits()) % 8, number.is_little);
                    group.open = Some((group.open.map_or(first, |(first, _)| first), field.place));
                }
                _ if content.cases().iter().any(is_partial) => self.error(
                    field.place,
                    format!("the bits of `{}` are not at the same place in every message", field.id),
                    "let only the release decide on a bit field, give it no `repeat`, and use one bit order per byte",
                ),
                _ => self.end_bits(group),
            }
        }
    }

    /// Closes the current group of bit fields, reporting an error if it doesn't end on a byte boundary.
    pub(super) fn end_bits(&mut self, group: &mut BitGroup) {
        let BitGroup { open: Some((_, place)), used } = std::mem::take(group) else { return };
        if let Some(view) = VIEWS.into_iter().find(|view| used[*view as usize].0 != 0) {
            let release = self.release_name(view);
            let missing = 8 - used[view as usize].0;
            self.error(
                place,
                format!("the bit fields don't fill their last byte in {release}"),
                format!("add a field of type `b{missing}` for the unused bits"),
            );
        }
    }
}
