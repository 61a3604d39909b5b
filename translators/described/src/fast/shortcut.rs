//! A fast path that reads a message's kind and length from fixed offsets.
//!
//! Most protocols start every message with its kind and length. For those, a message that is the same in both releases bypasses
//! the plan interpreter entirely, and one whose differences are at fixed offsets needs only a few steps.

use crate::{
    constants::Constants,
    fast::recipe::{Known, Recipe, constant, unchanged_values},
    message::LOOK_BYTES,
    model::EnumValue,
    number::NumberType,
    plan::{AnswerPlan, Expr, HeadField, Op, Outcome, REQUEST, Slot, ValueMap},
    questions::Question,
};

/// Highest message kind that gets an entry in the lookup table.
const KINDS_MAX: usize = 4 << 10;
/// Maximum number of fields that the fast path checks to confirm that a message is unchanged.
const GUARDS_MAX: usize = 2;

/// Describes how to compute a message's length from a length field at a fixed offset.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Length {
    /// Offset of the length field in the message.
    offset: usize,
    number: NumberType,
    /// Number of message bytes that the length field doesn't include.
    plus: usize,
    /// Offset of the first byte covered by the length field.
    begin: usize,
    /// Number of message bytes that follow the data covered by the length field.
    behind: usize,
}

impl Length {
    pub const fn new(offset: usize, number: NumberType, plus: usize, begin: usize, behind: usize) -> Self {
        Self { offset, number, plus, begin, behind }
    }

    /// Derives the framing from the operations that measure a message, if they are simple enough.
    pub fn of(measure: &[Op]) -> Option<Self> {
        let mut bytes = 0;
        let mut loads: Vec<(Slot, usize, NumberType)> = Vec::new();
        let mut found: Option<(usize, NumberType, i128, usize)> = None;
        for op in measure {
            match op {
                Op::Keep(kept) => bytes += kept,
                Op::Load(load) => {
                    loads.push((load.slot, bytes, load.number));
                    bytes += load.number.fixed()?;
                }
                Op::KeepSized(size) if found.is_none() => {
                    let (slot, 1, plus) = size.linear()? else { return None };
                    let (_, offset, number) = loads.iter().find(|(known, ..)| *known == slot)?;
                    found = Some((*offset, *number, plus, bytes));
                }
                _ => return None,
            }
        }
        let (offset, number, plus, begin) = found?;
        // A size below zero is left to the operations, which report it.
        let plus = usize::try_from(plus).ok().filter(|_| !number.is_signed)?;
        Some(Self::new(offset, number, plus + bytes, begin, bytes - begin))
    }

    /// Returns the length of the message or, as `Err`, the number of bytes needed to determine it.
    #[inline]
    pub fn read(&self, input: &[u8]) -> Result<usize, usize> {
        let end = self.offset + usize::from(self.number.bytes);
        let length = self.number.load(input, self.offset).ok_or(end)?;
        Ok(usize::try_from(length).unwrap_or(usize::MAX).saturating_add(self.plus))
    }
}

/// A table of fast paths, indexed by message kind.
#[derive(Debug)]
pub struct Shortcuts {
    length: Length,
    /// Constants that every message must contain.
    constants: Constants,
    kind: At,
    /// The correlation key shared by a request and its reply.
    key: Option<At>,
    kinds: Vec<Kind>,
}

/// A numeric field at a fixed offset.
#[derive(Clone, Copy, Debug)]
struct At {
    offset: usize,
    number: NumberType,
}

impl At {
    #[inline]
    fn read(&self, input: &[u8]) -> Option<u64> {
        self.number.load(input, self.offset)
    }
}

#[derive(Debug, Default)]
pub struct Kind {
    pub is_answer: bool,
    /// Whether a reply with no matching request must go to the plan interpreter, which may refuse it.
    needs_question: bool,
    /// The entry to record for reply matching, if messages of this kind are requests.
    pub question: Option<Question>,
    /// The slot of the description's `request` parameter, which identifies the kind of request that a message replies to.
    request: Slot,
    /// The request kinds whose replies have a dedicated fast path. They are stored separately from the fast paths so that a lookup
    /// touches little memory.
    requests: Vec<i128>,
    /// The fast path for replies to each request kind in `requests`, in the same order.
    of_requests: Vec<Shortcut>,
    /// The fast path for messages that don't reply to one of the request kinds in `requests`.
    other: Shortcut,
}

#[derive(Debug, Default)]
// A tag of its own is faster to read than one that is hidden in a field.
#[repr(u8)]
pub enum Shortcut {
    /// No fast path applies, so the plan interpreter must process the message.
    #[default]
    None,
    /// The message passes through unchanged, provided that the fields and constants listed in the [`Guards`] have the expected
    /// values.
    Unchanged(Guards),
    Recipe(Recipe),
}

#[derive(Debug)]
pub struct Guards {
    /// The numeric fields to check. They are stored inline rather than on the heap, to avoid a cache miss.
    numbers: [Option<Guard>; GUARDS_MAX],
    /// Constants specific to this message kind.
    constants: Constants,
}

#[derive(Debug)]
pub struct Guard {
    at: At,
    /// Bitmask of the values from 0 to 63 that need no translation.
    values: u64,
}

/// The header information of a message: its kind, correlation key and length.
pub struct Head<'a> {
    pub kind: &'a Kind,
    pub key: Option<i128>,
    pub length: usize,
}

impl Shortcuts {
    /// Derives the fast paths from a plan's operations. `head` lists the numeric fields at fixed offsets.
    pub fn of(
        length: Length,
        constants: &Constants,
        body: &[Op],
        kind: Slot,
        values: &[EnumValue],
        answers: Option<&AnswerPlan>,
        head: &[HeadField],
    ) -> Option<Self> {
        let (at, kind_there) = find_kind(body, kind)?;
        let key = match answers.and_then(|answers| answers.by.as_ref()) {
            Some(Expr::Slot(slot)) => {
                let field = head.iter().find(|field| field.slot == *slot && !field.number.is_signed)?;
                Some(At { offset: field.offset, number: field.number })
            }
            Some(_) => return None,
            None => None,
        };
        let known = values.iter().filter_map(|value| usize::try_from(value.number).ok());
        let count = known.filter(|kind| *kind <= KINDS_MAX).max()? + 1;
        let frame = (length, constants);
        let mut kinds: Vec<Kind> = (0..count).map(|_| Kind::default()).collect();
        for value in values {
            let there = match kind_there {
                Some((_, map)) => match map.get(value.number) {
                    Some(Outcome::Same) => value.number,
                    Some(Outcome::Becomes(there, ..)) => *there,
                    None if map.passes_unknown => value.number,
                    _ => continue,
                },
                None => value.number,
            };
            let mut known = vec![(kind, value.number)];
            known.extend(kind_there.map(|(slot, _)| (slot, there)));
            let place = usize::try_from(value.number).ok().and_then(|number| kinds.get_mut(number));
            // A kind whose part in the conversation is uncertain is left to the operations.
            if let (Some(place), Some(found)) = (place, Kind::of(frame, body, &known, value.id, answers)) {
                *place = found;
            }
        }
        Some(Self { length, constants: constants.clone(), kind: at, key, kinds })
    }

    /// Reads the message header, or returns `None` if no fast path applies. A constant mismatch is left to the plan interpreter,
    /// which reports it.
    #[inline]
    pub fn get(&self, input: &[u8]) -> Option<Head<'_>> {
        if !self.constants.hold(input) {
            return None;
        }
        let kind = self.kinds.get(usize::try_from(self.kind.read(input)?).ok()?)?;
        let key = match &self.key {
            Some(key) => Some(i128::from(key.read(input)?)),
            None => None,
        };
        Some(Head { kind, key, length: self.length.read(input).ok()? })
    }

    /// Returns whether a message can pass through unchanged: the numeric fields in `guards` must have values that need no
    /// translation, and its constants must match.
    #[inline]
    pub fn passes(&self, guards: &Guards, input: &[u8], length: usize) -> bool {
        let end = length - self.length.behind;
        guards.constants.hold(&input[..end.min(input.len())])
            && guards.numbers.iter().flatten().all(|Guard { at, values }| {
                at.offset + usize::from(at.number.bytes) <= end
                    && at
                        .read(input)
                        .is_some_and(|value| value < u64::from(u64::BITS) && values >> value & 1 == 1)
            })
    }
}

impl Kind {
    fn of(
        frame: (Length, &Constants),
        body: &[Op],
        known: &Known,
        name: &'static str,
        answers: Option<&AnswerPlan>,
    ) -> Option<Self> {
        let mut found = Self { needs_question: needs_question(body, known), ..Self::default() };
        if let Some(answers) = answers {
            found.is_answer = constant(&answers.is_answer, known)? != 0;
            if constant(&answers.is_question, known)? != 0 {
                let [asked, received] =
                    [&answers.kind, &answers.kind_there].map(|kind| constant(kind, known));
                found.question = Some(Question { asked: asked?, received: received? });
            }
        }
        let mut requests = Vec::new();
        find_requests(body, known, &mut requests);
        let shortcut = |request: Option<(Slot, i128)>| {
            let known: Vec<(Slot, i128)> = known.iter().copied().chain(request).collect();
            match GuardFinder::find(frame, body, &known) {
                Some(guards) => Shortcut::Unchanged(guards),
                None => Recipe::of(frame.0, body, &known, name).map_or(Shortcut::None, Shortcut::Recipe),
            }
        };
        found.request = requests.first().map_or(REQUEST[0], |(slot, _)| *slot);
        requests.retain(|(slot, _)| *slot == found.request);
        requests.sort_unstable();
        requests.dedup();
        // No case has this value.
        found.other = shortcut((!requests.is_empty()).then_some((found.request, i128::MIN)));
        found.of_requests = requests.iter().map(|request| shortcut(Some(*request))).collect();
        found.requests = requests.into_iter().map(|(_, value)| value).collect();
        Some(found)
    }

    /// Returns the fast path for this kind of message, given the request that it replies to, if any.
    #[inline]
    pub fn shortcut(&self, question: Option<&Question>) -> &Shortcut {
        if self.needs_question && question.is_none() {
            return &Shortcut::None;
        }
        if self.requests.is_empty() {
            return &self.other;
        }
        let request =
            question.map_or(
                0,
                |question| if self.request == REQUEST[0] { question.received } else { question.asked },
            );
        let found = self.requests.iter().position(|value| *value == request);
        found.and_then(|at| self.of_requests.get(at)).unwrap_or(&self.other)
    }
}

/// Locates the field that holds the message kind. If kinds can be remapped, also returns the receiver's slot and the value
/// mapping.
fn find_kind(body: &[Op], kind: Slot) -> Option<(At, Option<(Slot, &ValueMap)>)> {
    let mut offset = 0;
    for op in body {
        let (slot, number, there) = match op {
            Op::Mark(_) => continue,
            Op::Keep(bytes) => {
                offset += bytes;
                continue;
            }
            Op::Constant(bytes) => {
                offset += bytes.len();
                continue;
            }
            Op::Load(load) => (load.slot, load.number, None),
            Op::Number(changed) if changed.read == changed.write => {
                (changed.source, changed.read, changed.values.as_ref().map(|values| (changed.target, values)))
            }
            _ => return None,
        };
        let bytes = number.fixed()?;
        if slot == kind {
            return Some((At { offset, number }, there));
        }
        offset += bytes;
    }
    None
}

/// Returns whether a message with the `known` field values can be refused because it matches no outstanding request.
fn needs_question(ops: &[Op], known: &Known) -> bool {
    ops.iter().any(|op| {
        let chosen = match op {
            Op::Switch(cases) => constant(&cases.on, known).map(|value| cases.get(value)),
            Op::Sized(sized) => Some(&sized.content[..]),
            _ => None,
        };
        match chosen {
            Some(ops) => needs_question(ops, known),
            None => op.has(|op| matches!(op, Op::NeedQuestion(_))),
        }
    })
}

/// Collects the values of the `request` parameter that the operations switch on.
fn find_requests(ops: &[Op], known: &Known, found: &mut Vec<(Slot, i128)>) {
    for op in ops {
        match op {
            Op::Switch(cases) => match (&cases.on, constant(&cases.on, known)) {
                (_, Some(value)) => find_requests(cases.get(value), known, found),
                (Expr::Slot(slot), None) if REQUEST.contains(slot) => {
                    found.extend(cases.cases.iter().map(|(value, _)| (*slot, *value)));
                }
                _ => {}
            },
            Op::Sized(sized) => find_requests(&sized.content, known, found),
            Op::Repeat(repeat) => find_requests(&repeat.element, known, found),
            _ => {}
        }
    }
}

/// Finds the fields whose values determine whether a message passes through unchanged.
struct GuardFinder<'a> {
    known: &'a Known,
    length: Length,
    /// Constants that are already checked for every message.
    constants: &'a Constants,
    /// Offset at which the next operation reads, or `None` once the offset varies between messages.
    offset: Option<usize>,
    guards: Vec<Guard>,
    own_constants: Vec<(usize, Box<[u8]>)>,
}

impl GuardFinder<'_> {
    /// Returns the checks needed to confirm that a message with the `known` field values is unchanged by translation, or `None` if
    /// checks at fixed offsets aren't enough.
    fn find((length, constants): (Length, &Constants), body: &[Op], known: &Known) -> Option<Guards> {
        let guards = Vec::new();
        let own_constants = Vec::new();
        let mut found = GuardFinder { known, length, constants, offset: Some(0), guards, own_constants };
        found.follow(body, true)?;
        let mut guards = found.guards.into_iter();
        let numbers = std::array::from_fn(|_| guards.next());
        let constants = Constants::new(found.own_constants);
        guards.next().is_none().then_some(Guards { numbers, constants })
    }

    fn advance(&mut self, bytes: usize) {
        self.offset = self.offset.map(|offset| offset + bytes);
    }

    fn follow(&mut self, ops: &[Op], is_outer: bool) -> Option<()> {
        for op in ops {
            match op {
                Op::Mark(_) | Op::Locate(..) => {}
                Op::Checksum(checksum) if checksum.is_kept() => {}
                // Without a question, the session does not come here.
                Op::NeedQuestion(_) => {}
                Op::Constant(bytes) => {
                    // The operations wait for the whole message if they must look further into it.
                    let offset = self.offset.filter(|offset| offset + bytes.len() <= LOOK_BYTES)?;
                    if !self.constants.contains(offset, bytes) {
                        self.own_constants.push((offset, bytes.clone()));
                    }
                    self.advance(bytes.len());
                }
                Op::Keep(bytes) => self.advance(*bytes),
                Op::Load(load) if load.number.fixed().is_some() => {
                    self.advance(usize::from(load.number.bytes))
                }
                Op::Number(number) if number.read == number.write && number.announced.is_none() => {
                    let bytes = number.read.fixed()?;
                    if let Some(values) = &number.values {
                        match self.known.iter().find(|(slot, _)| *slot == number.source) {
                            Some((_, value)) => match values.get(*value) {
                                Some(Outcome::Same) => {}
                                None if values.passes_unknown => {}
                                _ => return None,
                            },
                            None if number.read.is_signed || number.read.is_float => return None,
                            None => self.guards.push(Guard {
                                at: At { offset: self.offset?, number: number.read },
                                values: unchanged_values(values),
                            }),
                        }
                    }
                    self.advance(bytes);
                }
                Op::Switch(cases) if constant(&cases.on, self.known).is_some() => {
                    self.follow(cases.get(constant(&cases.on, self.known)?), is_outer)?;
                }
                Op::Sized(sized) if !sized.differs => {
                    // Only the end of the part that gives the message its length is known without a look at it.
                    if !is_outer || self.offset != Some(self.length.begin) {
                        self.offset = None;
                    }
                    self.follow(&sized.content, false)?;
                    self.offset = None;
                }
                // Where such constants stand differs from message to message.
                op if op.has(|op| matches!(op, Op::Constant(_))) => return None,
                op if op.is_same() => self.offset = None,
                _ => return None,
            }
        }
        Some(())
    }
}
