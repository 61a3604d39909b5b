//! Compiles a description into the [`Plan`] for a pair of releases.
//!
//! The compiler walks the sender's and the receiver's message layouts in lockstep. A [`Frame`] tracks one part (a nested type) in
//! one layout: which fields have been read, and where their values are stored.
//!
//! | module | contents |
//! |---|---|
//! | `compile` | plans, frames and slots |
//! | `uses` | which fields are referenced by expressions |
//! | `parts` | parts, and fields that exist in only one release |
//! | `lists`, `contents` | repeated fields and field contents |
//! | `values`, `bits` | numbers, enum values and bit fields |
//! | `lengths`, `inverse`, `checksums` | fields derived from other fields |
//! | `constants` | constant bytes at the start of every message |
//! | `expressions` | expressions |
//! | `outline` | a text rendering of one release's layout |

mod bits;
mod checksums;
mod constants;
mod contents;
mod expressions;
mod inverse;
mod lengths;
mod lists;
mod outline;
mod parts;
mod uses;
mod values;

pub use expressions::{binary, unary};
pub use outline::{Form, outline};

use std::collections::{BTreeMap, BTreeSet};

use segue_core::Side;

use crate::{
    fast::shortcut::{Length, Shortcuts},
    model::{Content, MESSAGE, Model, Repeat, Size},
    plan::{
        AnswerPlan, Expr, HeadField, Op, Piece, Plan, REQUEST, SLOT_FIRST, Slot, UnframedPlan, ValueMap,
        is_same, tidy, tidy_to_end,
    },
    read::{
        diagnostic::{Diagnostics, Place},
        expression::Expression,
        intern,
    },
};
use lengths::{Lengths, Settled};
use parts::{At, Optional};
use uses::Uses;

/// Maximum number of nested type instances in a compiled plan. A type counts once for each place where it is used.
const PARTS_MAX: usize = 20_000;

/// Selects the sender's (`Source`) or the receiver's (`Target`) layout of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum View {
    Source,
    Target,
}

const VIEWS: [View; 2] = [View::Source, View::Target];

/// Compile-time state for one part of a message, in either the sender's or the receiver's layout.
struct Frame {
    kind: usize,
    parent: Option<FrameAt>,
    /// Compile-time information about each field's value, indexed by the field's position in the type.
    bound: Vec<Bound>,
}

type FrameAt = usize;

/// Compile-time information about a field's value.
#[derive(Clone, Debug, PartialEq)]
enum Bound {
    /// The field comes later in the message and hasn't been read yet.
    Pending,
    /// The field doesn't exist in the release being compiled.
    Absent,
    Number(Slot, Kind),
    /// The value is a compile-time constant.
    Known(i128, Kind),
    Text(Slot),
    Part(FrameAt),
    /// The field can't be used in an expression, for example because it is a list or a floating-point number.
    Other,
}

/// The type of an expression's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Number,
    Bool,
    Enum(usize),
    Text,
}

struct Compiler<'a, 'd> {
    model: &'a Model,
    diagnostics: &'d mut Diagnostics,
    uses: &'a Uses,
    /// Indices of the sender's and the receiver's release, in that order.
    releases: [usize; 2],
    from: Side,
    /// Whether the operations being compiled only measure a message's length.
    is_measure: bool,
    /// The compile-time state of each nested type in the message, once for the sender's and once for the receiver's [`View`].
    frames: [Vec<Frame>; 2],
    slots: BTreeMap<(View, FrameAt, usize), Slot>,
    slots_next: usize,
    /// Caches the [`Frame`] of each nested type instance, so that every code path that compiles the instance uses the same slots.
    parts: BTreeMap<(View, FrameAt, usize, usize), FrameAt>,
    /// For each numeric field whose values are remapped, keyed by the sender's slot: the receiver's slot and the value mapping.
    translated: BTreeMap<Slot, (Slot, std::rc::Rc<ValueMap>)>,
    lengths: Lengths,
    settled: Settled,
    /// The slots of the receiver's checksums.
    checksum_slots: BTreeSet<Slot>,
    /// The last optional trailing field seen in the type being compiled. The receiver expects such a field unless it has reached
    /// the end of the type's data.
    optional: Option<Optional<'a>>,
    /// The repeated field whose current element the Kaitai variable `_` refers to.
    last_element: Option<At>,
    /// Whether the current expression may use `_io.pos`.
    allows_position: bool,
    marks: usize,
    kind: Option<(Slot, usize)>,
    /// Stack of the types that enclose the current one.
    open: Vec<usize>,
    /// Whether the current field can be present on one side and absent on the other, so that the two sides can't share slots.
    is_separate: bool,
    /// Whether the current field, or a field that contains it, is being dropped.
    is_dropping: bool,
    /// Whether the current field, or a field that contains it, is being synthesized for the receiver.
    is_inserting: bool,
    /// The switch value that selected the content being compiled.
    selected: Option<i128>,
    /// The sender's [`Frame`] for the nested type currently being written for the receiver, or `None` if the sender lacks the type.
    beside: Option<FrameAt>,
    parts_seen: usize,
}

/// Compiles plans for one description.
pub struct Plans {
    uses: Uses,
}

impl Plans {
    pub fn new(model: &Model) -> Self {
        Self { uses: Uses::of(model) }
    }

    /// Compiles the plan for messages sent by side `from`.
    pub fn plan(
        &self,
        model: &Model,
        releases: [usize; 2],
        from: Side,
        diagnostics: &mut Diagnostics,
    ) -> Plan {
        let (mut message, mut compiler) =
            self.piece(model, MESSAGE, releases, from, intern(&model.id), diagnostics);
        let head = compiler.head();
        let mut used = Vec::new();
        let mut root = |view, expression: &Expression| {
            expression.visit_paths(&mut |names| used.push((names.to_vec(), expression.place)));
            compiler.expression(view, 0, expression).0
        };
        let is_from = |side| Expr::Constant(i128::from(from == side));
        let answers = model.answers.as_ref().map(|answers| AnswerPlan {
            is_question: answers
                .question
                .as_ref()
                .map_or(is_from(Side::Dialer), |question| root(View::Source, question)),
            is_answer: answers
                .answer
                .as_ref()
                .map_or(is_from(Side::Listener), |answer| root(View::Source, answer)),
            by: answers.by.as_ref().map(|by| root(View::Source, by)),
            kind: root(View::Source, &answers.kind),
            kind_there: root(View::Target, &answers.kind),
        });
        let after: Vec<Expr> =
            model.unframed.iter().map(|unframed| root(View::Source, &unframed.after)).collect();
        compiler.check_head(&head, &used);
        message.slots = message.slots.max(compiler.slots_next);
        let unframed = model.unframed.iter().zip(after).map(|(unframed, after)| {
            let mut part = |kind: Option<usize>| {
                let kind = kind?;
                let name = intern(&model.types[kind].name);
                Some(self.piece(model, kind, releases, from, name, diagnostics).0)
            };
            UnframedPlan { after, first: part(unframed.first), each: part(unframed.each) }
        });
        let unframed: Vec<UnframedPlan> = unframed.collect();
        // Parts without frames depend on every message.
        if let (Some(frame), Some((slot, values)), true) = (message.frame, message.kind, unframed.is_empty())
        {
            let values = &model.enums[values].values;
            let (constants, body) = (&message.constants, &message.body);
            message.shortcuts = Shortcuts::of(frame, constants, body, slot, values, answers.as_ref(), &head);
        }
        Plan { message, head, answers, unframed }
    }

    /// Compiles a top-level type: a message, or a value in an unframed section of the stream.
    fn piece<'a, 'd>(
        &'a self,
        model: &'a Model,
        kind: usize,
        releases: [usize; 2],
        from: Side,
        name: &'static str,
        diagnostics: &'d mut Diagnostics,
    ) -> (Piece, Compiler<'a, 'd>) {
        let [sender, _] = releases;
        let mut measuring = Compiler::new(model, &self.uses, [sender, sender], from, true, diagnostics);
        let measure = tidy(measuring.alone(kind));
        let slots = measuring.slots_next;
        let mut compiler = Compiler::new(model, &self.uses, releases, from, false, diagnostics);
        let body = loop {
            let body = tidy_to_end(compiler.alone(kind));
            let mut settled = compiler.settled.clone();
            settled.extend(compiler.lengths.to_settle());
            if settled == compiler.settled {
                break body;
            }
            compiler = Compiler {
                settled,
                ..Compiler::new(model, &self.uses, releases, from, false, compiler.diagnostics)
            };
        };
        let read = compiler.lengths.reads.iter().find(|(slot, ..)| compiler.checksum_slots.contains(slot));
        if let Some(&(.., place)) = read.filter(|_| !is_same(&body)) {
            compiler.error(
                place,
                "this depends on a checksum, which changes with the message",
                "test another field",
            );
        }
        let frame = Length::of(&measure);
        let constants = compiler.constants(kind);
        let values = compiler.kind.map_or(&[][..], |(_, values)| &model.enums[values].values);
        let mut names: Vec<(i128, &'static str)> =
            values.iter().map(|value| (value.number, value.id)).collect();
        names.sort_unstable();
        let piece = Piece {
            of: kind,
            name,
            measure,
            frame,
            constants,
            shortcuts: None,
            body,
            slots: slots.max(compiler.slots_next),
            marks: compiler.marks,
            kind: compiler.kind,
            names,
        };
        (piece, compiler)
    }
}

impl Plan {
    /// Returns the compiled translations for values in unframed sections, in order, followed by the one for messages.
    pub fn pieces(&self) -> impl Iterator<Item = &Piece> {
        let unframed = self.unframed.iter().flat_map(|unframed| [&unframed.first, &unframed.each]);
        unframed.flatten().chain([&self.message])
    }

    /// Returns whether the plan leaves all traffic unchanged.
    pub fn is_same(&self) -> bool {
        self.pieces().all(|piece| is_same(&piece.body))
    }
}

impl<'a, 'd> Compiler<'a, 'd> {
    fn new(
        model: &'a Model,
        uses: &'a Uses,
        releases: [usize; 2],
        from: Side,
        is_measure: bool,
        diagnostics: &'d mut Diagnostics,
    ) -> Self {
        Self {
            model,
            diagnostics,
            uses,
            releases,
            from,
            is_measure,
            frames: [Vec::new(), Vec::new()],
            slots: BTreeMap::new(),
            slots_next: SLOT_FIRST,
            parts: BTreeMap::new(),
            translated: BTreeMap::new(),
            lengths: Lengths::default(),
            settled: Settled::new(),
            checksum_slots: BTreeSet::new(),
            optional: None,
            last_element: None,
            allows_position: false,
            marks: 0,
            kind: None,
            open: Vec::new(),
            is_separate: false,
            is_dropping: false,
            is_inserting: false,
            selected: None,
            beside: None,
            parts_seen: 0,
        }
    }

    /// Returns the operations for a type that appears at the top level of the stream.
    fn alone(&mut self, kind: usize) -> Vec<Op> {
        let frames = VIEWS.map(|view| {
            let message = self.add_frame(view, MESSAGE, None);
            Some(if kind == MESSAGE { message } else { self.add_frame(view, kind, None) })
        });
        self.part(frames[0], frames[1])
    }

    fn add_frame(&mut self, view: View, kind: usize, parent: Option<FrameAt>) -> FrameAt {
        let bound = vec![Bound::Pending; self.model.types[kind].fields.len()];
        let frames = &mut self.frames[view as usize];
        frames.push(Frame { kind, parent, bound });
        frames.len() - 1
    }

    /// Returns the [`Frame`] for the nested type that this field holds, with all of that type's fields marked as not yet read.
    fn frame_of(&mut self, view: View, parent: FrameAt, field: usize, kind: usize) -> FrameAt {
        let key = (view, parent, field, kind);
        if let Some(known) = self.parts.get(&key).copied() {
            self.frames[view as usize][known].bound.fill(Bound::Pending);
            return known;
        }
        let frame = self.add_frame(view, kind, Some(parent));
        self.parts.insert(key, frame);
        frame
    }

    fn frame(&self, view: View, at: FrameAt) -> &Frame {
        &self.frames[view as usize][at]
    }

    fn bound(&self, view: View, at: At) -> &Bound {
        &self.frame(view, at.frame).bound[at.field]
    }

    fn bind(&mut self, view: View, frame: FrameAt, field: usize, bound: Bound) {
        self.frames[view as usize][frame].bound[field] = bound;
    }

    /// Returns a field's slot, allocating it on first use. The slot is stable for the whole plan.
    fn slot(&mut self, view: View, frame: FrameAt, field: usize) -> Slot {
        if let Some(slot) = self.slots.get(&(view, frame, field)) {
            return *slot;
        }
        let slot = self.new_slot();
        self.slots.insert((view, frame, field), slot);
        slot
    }

    fn new_slot(&mut self) -> Slot {
        let slot = Slot::try_from(self.slots_next).unwrap_or_else(|_| {
            let place = self.model.types[MESSAGE].place;
            self.error(
                place,
                "expressions use too many fields",
                "describe only messages that differ between releases",
            );
            Slot::MAX
        });
        self.slots_next = (self.slots_next + 1).min(usize::from(Slot::MAX) + 1);
        slot
    }

    fn error(&mut self, place: Place, message: impl Into<String>, mend: impl Into<String>) {
        self.diagnostics.add(place, message, mend);
    }

    fn release_name(&self, view: View) -> String {
        self.model.releases[self.releases[view as usize]].release.to_string()
    }

    /// Returns the leading numeric fields that are at the same offset in every message.
    fn head(&mut self) -> Vec<HeadField> {
        let mut found = Vec::new();
        if !self.model.unframed.is_empty() || self.model.answers.is_some() {
            let mut offset = 0;
            self.add_head(0, &mut offset, &mut found);
        }
        found
    }

    /// Adds the numeric fields of a nested type to `found`. Stops and returns false at the first field of variable length.
    fn add_head(&mut self, frame: FrameAt, offset: &mut usize, found: &mut Vec<HeadField>) -> bool {
        let kind = self.frame(View::Source, frame).kind;
        for (at, field) in self.model.types[kind].fields.iter().enumerate() {
            match field.condition.as_ref().map(|condition| self.known(View::Source, kind, condition)) {
                None | Some(Some(1)) => {}
                Some(Some(_)) => continue,
                Some(None) => return false,
            }
            if !matches!(field.repeat, Repeat::Once) {
                return false;
            }
            let content = match &field.content {
                Content::Switch(switch) => self.known_case(View::Source, kind, switch),
                content => Some(content),
            };
            match content {
                Some(Content::Number(number)) if number.fixed().is_some() => {
                    if let Some(slot) = self.slots.get(&(View::Source, frame, at)) {
                        found.push(HeadField { offset: *offset, number: *number, slot: *slot });
                    }
                    *offset += usize::from(number.bytes);
                }
                Some(Content::Constant(bytes)) => *offset += bytes.len(),
                Some(Content::Part(part)) => {
                    let Some(inner) = self.parts.get(&(View::Source, frame, at, *part)).copied() else {
                        return false;
                    };
                    let is_whole = self.add_head(inner, offset, found);
                    if !is_whole || !matches!(field.size, Size::Own) {
                        return false;
                    }
                }
                _ => return false,
            }
        }
        true
    }

    /// Reports an error for each field in `used` that isn't at a fixed offset at the start of the message.
    fn check_head(&mut self, head: &[HeadField], used: &[(Vec<String>, Place)]) {
        for (names, place) in used {
            let expression =
                Expression { place: *place, term: crate::read::expression::Term::Path(names.clone()) };
            let (value, _) = self.expression(View::Source, 0, &expression);
            if let Expr::Slot(slot) = value
                && !REQUEST.contains(&slot)
                && !head.iter().any(|field| field.slot == slot)
            {
                self.error(
                    *place,
                    format!("`{}` does not stand at the beginning of every message", names.join(".")),
                    "use a field with nothing of variable size before it",
                );
            }
        }
    }
}
