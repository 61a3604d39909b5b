//! Compiles field contents, including nested types with a `size` and switched types.

use std::collections::BTreeMap;

use super::{
    Bound, Compiler, Kind, View,
    inverse::{is_fixed, is_padding},
    lengths::Extent,
    parts::{At, Optional},
};
use crate::{
    growth::{growth, resizes},
    model::{Content, DefaultValue, Field, Fill, Size, Switch},
    plan::{self, Back, Cases, Expr, Op, Outcome, REQUEST, Slot, is_same, tidy, tidy_to_end},
    read::expression::Term,
};

/// Fallback content for a sized field when no case of its `type` matches.
static BYTES: Content = Content::Bytes;
/// Fallback content for an unsized field when no case of its `type` matches.
static NOTHING: Content = Content::Constant(Vec::new());
/// Maximum size of a default value that is stored pre-padded in the plan. Larger defaults are padded per message.
const PADDED_DEFAULT_BYTES_MAX: usize = 4096;

/// Maps each value of a shared switch expression to the sender's case and the receiver's case.
type Pairs = BTreeMap<i128, (i128, i128)>;

/// A field's position in a layout, paired with the type of content to compile for it.
#[derive(Clone, Copy)]
pub(super) struct Held<'a> {
    pub at: At,
    pub content: &'a Content,
}

/// A switched type whose selector and cases have been compiled for a specific pair of releases.
struct ReadySwitch<'a> {
    on: Expr,
    cases: Vec<(i128, &'a Content)>,
    default: &'a Content,
}

impl<'a> ReadySwitch<'a> {
    fn get(&self, value: i128) -> &'a Content {
        self.cases.iter().find(|(case, _)| *case == value).map_or(self.default, |(_, content)| content)
    }
}

impl<'a> Compiler<'a, '_> {
    /// Compiles one element of a field, honoring the field's `size` if it has one.
    pub(super) fn sized(&mut self, source: Option<At>, target: Option<At>) -> Vec<Op> {
        let pair = [(View::Source, source), (View::Target, target)];
        let fields = pair.map(|(view, at)| at.map(|at| self.field(view, at)));
        let Some(field) = fields[1].or(fields[0]) else { return Vec::new() };
        let [size, other] = pair.map(|(view, at)| self.size(view, at?));
        let is_bounded = !matches!(field.size, Size::Own);
        if fields[0].is_some_and(|sent| matches!(sent.size, Size::Own) == is_bounded) {
            self.error(
                field.place,
                format!(
                    "`{}` has a size in only one of two types that are translated into each other",
                    field.id
                ),
                "give one of the fields another name",
            );
        }
        let extent = other.map(|other| self.extent(size.as_ref(), other, field.content.is_raw()));
        let mut ops: Vec<Op> = self.locate(source, target, &size).into_iter().collect();
        let own = extent.as_ref().filter(|extent| !extent.differs).and_then(|extent| extent.target.linear());
        let enclosing = std::mem::replace(&mut self.lengths.enclosing, own.map(|(slot, ..)| slot));
        let optional = self.optional.take_if(|_| is_bounded);
        let held =
            |at: Option<At>, field: Option<&'a Field>| Some(Held { at: at?, content: &field?.content });
        let mut content = self.content(held(source, fields[0]), held(target, fields[1]));
        self.lengths.enclosing = enclosing;
        if !is_bounded {
            ops.extend(content);
            return ops;
        }
        self.optional = optional;
        if let ([Op::PassRest(_, fill)], Some(size)) = (&mut content[..], &size) {
            *fill = field.fill.or((is_fixed(size) || is_padding(size)).then(Fill::default));
        }
        // A field that goes to the end of its part needs no bounds of its own, unless positions count from its start.
        let needs_start = self.uses.has_positions() && !field.content.is_raw();
        if size.is_none() && extent.is_none() && !needs_start && (target.is_some() || field.content.is_raw())
        {
            let is_kept = source.is_some() && target.is_some();
            ops.extend(if is_kept { tidy_to_end(content) } else { content });
            // What the type does not describe belongs to the field all the same.
            if is_kept && ops.last() != Some(&Op::KeepRest) {
                ops.push(Op::KeepRest);
            }
            return ops;
        }
        let size = if source.is_some() { size } else { Some(Expr::Constant(0)) };
        let differs = extent.as_ref().is_some_and(|extent| extent.differs);
        let back = match extent.zip(target) {
            Some((extent, at)) => self.size_back(size.as_ref(), extent, &content, at),
            None => Back::Free,
        };
        let content = match back {
            Back::Fit(_) => without_rest(tidy(content)),
            _ if target.is_some() => tidy_to_end(content),
            _ => tidy(content),
        };
        let is_kept = source.is_some() && target.is_some() && content.iter().all(Op::is_opaque);
        ops.push(match size {
            Some(size) if is_kept && back == Back::Free => keep(size),
            size => {
                let name = target.map(|at| self.name(View::Target, at));
                let name = name.or_else(|| Some(self.name(View::Source, source?))).unwrap_or_default();
                Op::Sized(Box::new(plan::Sized { size, back, differs, content, name }))
            }
        });
        ops
    }

    pub(super) fn size(&mut self, view: View, at: At) -> Option<Expr> {
        let field = self.field(view, at);
        let Size::Of(expression) = &field.size else { return None };
        self.allows_position = field.content.is_raw();
        let size = self.number(view, at.frame, expression);
        self.allows_position = false;
        if size.has(&mut |operand| matches!(operand, Expr::Read | Expr::Written)) && !is_padding(&size) {
            // Compiled again for the diagnostic.
            self.number(view, at.frame, expression);
        }
        Some(size)
    }

    /// Determines how to keep the receiver's size field consistent with the translated content.
    fn size_back(&mut self, size: Option<&Expr>, extent: Extent, content: &[Op], at: At) -> Back {
        let added =
            size.and_then(Expr::constant).zip(extent.target.constant()).map(|(old, new)| 8 * (new - old));
        if added.is_some() && added == growth(content) {
            return Back::Free;
        }
        let back = self.back(extent, resizes(content), at, false);
        if matches!((&back, self.bound(View::Target, at)), (Back::Fit(_), Bound::Text(_))) {
            self.bind(View::Target, at.frame, at.field, Bound::Other);
        }
        back
    }

    /// Returns an operation that records the position of a text field, if an expression compares that text.
    fn locate(&mut self, source: Option<At>, target: Option<At>, size: &Option<Expr>) -> Option<Op> {
        let at = source?;
        let field = self.field(View::Source, at);
        if !field.content.is_raw() || field.fill.is_some() || !self.uses.named.contains(&field.id) {
            return None;
        }
        let slot = self.slot(View::Source, at.frame, at.field);
        self.bind(View::Source, at.frame, at.field, Bound::Text(slot));
        if let Some(target) = target {
            self.bind(View::Target, target.frame, target.field, Bound::Text(slot));
        }
        Some(Op::Locate(slot, size.clone()))
    }

    fn content(&mut self, source: Option<Held<'a>>, target: Option<Held<'a>>) -> Vec<Op> {
        let source = source.map(|held| self.settle(View::Source, held));
        let target = target.map(|held| self.settle(View::Target, held));
        let switch = |view, held: Option<Held<'a>>, this: &mut Self| match held?.content {
            Content::Switch(switch) => Some(this.ready(view, held?, switch)),
            _ => None,
        };
        let switches = (switch(View::Source, source, self), switch(View::Target, target, self));
        let needs_question =
            [(&switches.0, source), (&switches.1, target)].into_iter().any(|(switch, held)| {
                switch.as_ref().zip(held).is_some_and(|(switch, held)| needs_question(switch, held.content))
            });
        let with = |held: Option<Held<'a>>, content: &'a Content| held.map(|held| Held { content, ..held });
        let values =
            |switch: &ReadySwitch<'a>| switch.cases.iter().map(|(value, _)| *value).collect::<Vec<_>>();
        let mut ops = match switches {
            (None, None) => self.leaf(source, target),
            (Some(own), None) => self.cases(own.on.clone(), values(&own), source, target, |value| {
                (with(source, value.map_or(own.default, |value| own.get(value))), target)
            }),
            (None, Some(other)) => self.cases(other.on.clone(), values(&other), source, target, |value| {
                (source, with(target, value.map_or(other.default, |value| other.get(value))))
            }),
            (Some(own), Some(other)) => {
                let Some((on, pairs)) = self.pair_values(&own, &other) else {
                    if let Some(Held { at, .. }) = source {
                        let place = self.field(View::Source, at).place;
                        self.error(
                            place,
                            "the type depends on a value that differs between releases in a way that can't be followed",
                            "let `switch-on` name a single field with an `enum`, not a length or a calculation",
                        );
                    }
                    return Vec::new();
                };
                let values = pairs.keys().copied().collect();
                self.cases(on, values, source, target, |value| {
                    let pair = value.and_then(|value| pairs.get(&value));
                    let (one, two) = pair
                        .map_or((own.default, other.default), |(one, two)| (own.get(*one), other.get(*two)));
                    (with(source, one), with(target, two))
                })
            }
        };
        // A message of the receiver's own making, and one that is omitted, say nothing that could be read wrongly.
        if let (Some(source), Some(_)) = (source, target)
            && needs_question
            && !is_same(&ops)
        {
            ops.insert(0, Op::NeedQuestion(self.name(View::Source, source.at)));
        }
        ops
    }

    /// Reconciles the sender's and the receiver's version of a type switch. Returns a single expression to switch on, and a map
    /// from each of its values to the case that each side selects.
    fn pair_values(&self, own: &ReadySwitch<'_>, other: &ReadySwitch<'_>) -> Option<(Expr, Pairs)> {
        let all = own.cases.iter().chain(&other.cases).map(|(value, _)| *value);
        let is_translated = matches!(&own.on, Expr::Slot(slot) if self.translated.contains_key(slot));
        if own.on == other.on && !is_translated {
            return Some((own.on.clone(), all.map(|value| (value, (value, value))).collect()));
        }
        let (Expr::Slot(slot), Expr::Slot(there)) = (&own.on, &other.on) else { return None };
        if [*slot, *there] == REQUEST {
            // Several questions can have become the same one on their way, so the one who asked tells more.
            let [answering, asking] = self.releases;
            let mut pairs: Pairs = all.map(|value| (value, (value, value))).collect();
            let asked = self.kinds_of_questions().map_or(&[][..], |kinds| &kinds.values);
            for value in asked.iter().filter(|value| value.exists_in(asking)) {
                match self.outcome_for(value, answering) {
                    Some(received) => pairs.insert(value.number, (received, value.number)),
                    None => pairs.remove(&value.number),
                };
            }
            return Some((other.on.clone(), pairs));
        }
        let (_, map) = self.translated.get(slot).filter(|(target, _)| target == there)?;
        let changed =
            map.values.iter().filter(|(_, outcome)| *outcome != Outcome::Same).map(|(value, _)| *value);
        let mut singles = Vec::new();
        for (min, max, outcome) in &map.ranges {
            match outcome {
                Outcome::Becomes(..) if min == max => singles.push(*min),
                // A whole range would lead to that case.
                Outcome::Becomes(there, ..) if other.cases.iter().any(|(case, _)| case == there) => {
                    return None;
                }
                _ => {}
            }
        }
        let pairs = all.chain(changed).chain(singles).filter_map(|value| match map.get(value) {
            Some(Outcome::Becomes(there, ..)) => Some((value, (value, *there))),
            // The message or the element ends before its content is looked at.
            Some(Outcome::Gone(..)) => None,
            _ => Some((value, (value, value))),
        });
        Some((own.on.clone(), pairs.collect()))
    }

    /// Replaces a switched field's content with the selected case, if the choice depends only on the release and the direction.
    pub(super) fn settle(&self, view: View, held: Held<'a>) -> Held<'a> {
        let Content::Switch(switch) = held.content else { return held };
        let kind = self.frame(view, held.at.frame).kind;
        if self.known(view, kind, &switch.on).is_none() {
            return held;
        }
        let content =
            self.known_case(view, kind, switch).unwrap_or_else(|| fallback(self.field(view, held.at)));
        self.settle(view, Held { content, ..held })
    }

    fn ready(&mut self, view: View, held: Held<'a>, switch: &'a Switch) -> ReadySwitch<'a> {
        let At { frame, .. } = held.at;
        let (mut on, on_kind) = self.expression(view, frame, &switch.on);
        if let (View::Source, Expr::Slot(slot), Kind::Enum(values)) = (view, &on, on_kind) {
            self.kind.get_or_insert((*slot, values));
        }
        let mut cases = Vec::new();
        let mut texts: Vec<Box<[u8]>> = Vec::new();
        for (value, content) in &switch.cases {
            if let (Term::Text(text), Kind::Text) = (&value.term, on_kind) {
                cases.push((texts.len() as i128, content));
                texts.push(text.as_bytes().into());
                continue;
            }
            let (found, kind) = self.expression(view, frame, value);
            match found {
                Expr::Constant(found) if kind == on_kind => cases.push((found, content)),
                _ => {
                    let mend = match on_kind {
                        Kind::Enum(values) => format!("write `{}::VALUE`", self.model.enums[values].name),
                        Kind::Bool => "write `true` and `false`".to_owned(),
                        Kind::Text => "write a text in two pairs of quotes: `'\"text\"'`".to_owned(),
                        Kind::Number => "write a number, or `enum::value.to_i`".to_owned(),
                    };
                    self.error(value.place, "this case can never apply to what `switch-on` names", mend);
                }
            }
        }
        if let (Expr::Slot(slot), Kind::Text) = (&on, on_kind) {
            on = Expr::TextOf(*slot, texts.into());
        }
        let default = switch.default.as_ref().unwrap_or_else(|| fallback(self.field(view, held.at)));
        ReadySwitch { on, cases, default }
    }

    /// Compiles a type switch. The `contents` callback returns the sender's and the receiver's content for a case value, or for the
    /// default case when given `None`.
    fn cases(
        &mut self,
        on: Expr,
        mut values: Vec<i128>,
        source: Option<Held<'a>>,
        target: Option<Held<'a>>,
        contents: impl Fn(Option<i128>) -> (Option<Held<'a>>, Option<Held<'a>>),
    ) -> Vec<Op> {
        values.sort_unstable();
        values.dedup();
        let ends = [(View::Source, source), (View::Target, target)];
        let mut bounds: Vec<Vec<Option<Bound>>> = Vec::new();
        let owned = self.lengths.owned.clone();
        let before = self.optional;
        let mut optional = None;
        let mut compile = |value, this: &mut Self| {
            let (source, target) = contents(value);
            let selected = std::mem::replace(&mut this.selected, value);
            let reads = this.lengths.reads.len();
            let ops = this.content(source, target);
            this.selected = selected;
            this.lengths.owned.clone_from(&owned);
            optional = Optional::either(optional, std::mem::replace(&mut this.optional, before));
            if let Some(length) = this.lengths.enclosing.filter(|_| !resizes(&ops)) {
                this.lengths.forget_reads(reads, length);
            }
            bounds.push(
                ends.iter()
                    .map(|(view, held)| {
                        held.map(|held| this.frame(*view, held.at.frame).bound[held.at.field].clone())
                    })
                    .collect(),
            );
            tidy(ops)
        };
        let cases: Vec<(i128, Vec<Op>)> =
            values.into_iter().map(|value| (value, compile(Some(value), self))).collect();
        let default = compile(None, self);
        self.optional = optional;
        // A field has one value for expressions only if it is a number in every case.
        for (end, (view, held)) in ends.into_iter().enumerate() {
            let Some(Held { at, .. }) = held else { continue };
            let mut numbers = bounds.iter().filter_map(|bound| match &bound[end] {
                Some(Bound::Number(slot, kind)) => Some((*slot, *kind)),
                _ => None,
            });
            let first: Option<(Slot, Kind)> = numbers.next();
            let bound = match first {
                Some((slot, kind)) if numbers.all(|other| other == (slot, kind)) => Bound::Number(slot, kind),
                _ => Bound::Other,
            };
            self.bind(view, at.frame, at.field, bound);
        }
        if cases.iter().all(|(_, ops)| *ops == default) {
            return default;
        }
        vec![Op::Switch(Box::new(Cases { on, cases, default }))]
    }

    fn leaf(&mut self, source: Option<Held<'a>>, target: Option<Held<'a>>) -> Vec<Op> {
        match (source, target) {
            (Some(source), Some(target)) => self.leaf_of_both(source, target),
            (Some(source), None) => self.leaf_of_sender(source),
            (None, Some(target)) => self.leaf_of_receiver(target),
            (None, None) => Vec::new(),
        }
    }

    fn leaf_of_both(&mut self, source: Held<'a>, target: Held<'a>) -> Vec<Op> {
        match (source.content, target.content) {
            (Content::Number(read), Content::Number(write)) => {
                self.number_of_both(source.at, target.at, *read, *write)
            }
            (Content::Constant(one), Content::Constant(other)) if one == other => vec![self.constant(one)],
            (Content::Constant(one), Content::Constant(other)) => {
                vec![Op::Replace(one.as_slice().into(), other.as_slice().into())]
            }
            (Content::TerminatedText, Content::TerminatedText) => vec![Op::KeepText],
            (Content::Part(one), Content::Part(other)) => {
                let source_frame = self.frame_of(View::Source, source.at.frame, source.at.field, *one);
                let target_frame = self.frame_of(View::Target, target.at.frame, target.at.field, *other);
                self.bind(View::Source, source.at.frame, source.at.field, Bound::Part(source_frame));
                self.bind(View::Target, target.at.frame, target.at.field, Bound::Part(target_frame));
                self.part(Some(source_frame), Some(target_frame))
            }
            (one, other) if one.is_raw() && other.is_raw() => vec![Op::KeepRest],
            (one, other) => {
                let field = self.field(View::Source, source.at);
                let from = self.release_name(View::Source);
                let to = self.release_name(View::Target);
                let [one, other] = [one, other].map(|content| self.describe(content));
                let selected =
                    self.selected.map(|value| format!("for the value {value}, ")).unwrap_or_default();
                self.error(
                    field.place,
                    format!("{selected}`{}` is {one} in a message of {from}, and {other} in what stands for it in {to}", field.id),
                    "add the missing case to the `type`, or use two fields with different names",
                );
                Vec::new()
            }
        }
    }

    /// Returns the operation for a constant byte string. Measuring a message's length skips these bytes without checking them,
    /// because they may not have arrived yet.
    fn constant(&self, bytes: &[u8]) -> Op {
        if self.is_measure || bytes.is_empty() { Op::Keep(bytes.len()) } else { Op::Constant(bytes.into()) }
    }

    fn describe(&self, content: &Content) -> String {
        match content {
            Content::Number(_) => "a number".to_owned(),
            Content::Bytes | Content::Text | Content::TerminatedText => "bytes or a text".to_owned(),
            Content::Constant(bytes) if bytes.is_empty() => "nothing".to_owned(),
            Content::Constant(_) => "a constant".to_owned(),
            Content::Part(kind) => format!("a `{}`", self.model.types[*kind].name),
            Content::Switch(_) => "one of several types".to_owned(),
        }
    }

    fn leaf_of_sender(&mut self, source: Held<'a>) -> Vec<Op> {
        match source.content {
            Content::Number(number) => self.number_of_sender(source.at, *number),
            Content::Bytes | Content::Text => {
                vec![Op::PassRest(self.default_bytes(View::Source, source.at).into(), None)]
            }
            Content::TerminatedText => vec![Op::PassText(self.default_bytes(View::Source, source.at).into())],
            Content::Constant(bytes) => vec![self.constant(bytes)],
            Content::Part(kind) => {
                let frame = self.frame_of(View::Source, source.at.frame, source.at.field, *kind);
                self.bind(View::Source, source.at.frame, source.at.field, Bound::Part(frame));
                self.part(Some(frame), None)
            }
            Content::Switch(_) => Vec::new(),
        }
    }

    /// Returns the default value of a text field, padded to the field's size if that is constant.
    fn default_bytes(&mut self, view: View, at: At) -> Vec<u8> {
        let field = self.field(view, at);
        let mut bytes = match &field.rules.default {
            Some(DefaultValue::Bytes(bytes)) => bytes.clone(),
            Some(DefaultValue::Expression(value)) => {
                self.error(value.place, "the default of a text is a text", "put it into quotes");
                Vec::new()
            }
            Some(DefaultValue::Float(_)) | None => Vec::new(),
        };
        let Size::Of(size) = &field.size else { return bytes };
        let size = self.known(view, self.frame(view, at.frame).kind, size);
        match size.and_then(|size| usize::try_from(size).ok()) {
            Some(size) if size < bytes.len() => self.error(
                field.place,
                format!("the default of `{}` is longer than its {size} bytes", field.id),
                "use a shorter one",
            ),
            Some(size @ ..=PADDED_DEFAULT_BYTES_MAX) => {
                bytes.resize(size, field.fill.unwrap_or_default().byte)
            }
            _ => {}
        }
        bytes
    }

    fn leaf_of_receiver(&mut self, target: Held<'a>) -> Vec<Op> {
        match target.content {
            Content::Number(number) => self.number_of_receiver(target.at, *number),
            Content::Constant(bytes) => {
                vec![Op::Insert(bytes.as_slice().into(), self.name(View::Target, target.at))]
            }
            Content::Bytes | Content::Text | Content::TerminatedText => {
                let mut bytes = self.default_bytes(View::Target, target.at);
                let rules = &self.field(View::Target, target.at).rules;
                let mut name = self.name(View::Target, target.at);
                if let (Some(DefaultValue::Bytes(text)), false) = (&rules.default, rules.is_secret) {
                    name = format!("{name} = \"{}\"", text.escape_ascii()).into();
                }
                if matches!(target.content, Content::TerminatedText) {
                    bytes.push(0);
                }
                self.bind(View::Target, target.at.frame, target.at.field, Bound::Other);
                vec![Op::Insert(bytes.into(), name)]
            }
            Content::Part(kind) => {
                let frame = self.frame_of(View::Target, target.at.frame, target.at.field, *kind);
                self.bind(View::Target, target.at.frame, target.at.field, Bound::Part(frame));
                self.part(None, Some(frame))
            }
            Content::Switch(_) => Vec::new(),
        }
    }
}

/// Returns whether a type switch can only be resolved for replies: it switches on the kind of request being answered, and has no
/// case for other messages.
fn needs_question(switch: &ReadySwitch<'_>, content: &Content) -> bool {
    let is_request = matches!(&switch.on, Expr::Slot(slot) if REQUEST.contains(slot));
    let has_default = matches!(content, Content::Switch(switch) if switch.default.is_some());
    is_request && !has_default && switch.cases.iter().all(|(value, _)| *value != 0)
}

fn fallback(field: &Field) -> &'static Content {
    if matches!(field.size, Size::Own) { &NOTHING } else { &BYTES }
}

/// Removes a trailing `KeepRest` operation, so that the remaining bytes of a nested type can be trimmed instead of copied.
fn without_rest(mut ops: Vec<Op>) -> Vec<Op> {
    let strip = |ops: &mut Vec<Op>| *ops = without_rest(std::mem::take(ops));
    match ops.last_mut() {
        Some(Op::KeepRest) => ops.truncate(ops.len() - 1),
        Some(Op::If(_, inner)) => strip(inner),
        Some(Op::Switch(cases)) => {
            cases.cases.iter_mut().map(|(_, ops)| ops).chain([&mut cases.default]).for_each(strip)
        }
        _ => {}
    }
    ops
}

fn keep(size: Expr) -> Op {
    match size {
        Expr::Constant(size) if size >= 0 => Op::Keep(usize::try_from(size).unwrap_or(usize::MAX)),
        size => Op::KeepSized(size),
    }
}
