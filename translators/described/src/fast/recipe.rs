//! A fast path for messages whose translation is fully determined by their kind.
//!
//! This covers most messages: typically a field has been widened or added, or the kind has been renumbered. For each such kind,
//! the plan's operations are specialized into a short list of steps. Anything that the steps can't handle falls back to the plan
//! interpreter.

use bytes::BytesMut;

use crate::{
    compile::{binary, unary},
    fast::{
        shortcut,
        steps::{self, Length, Part, REGISTERS_MAX, Register, Step, WORD_BYTES},
        template::Template,
    },
    model::LossRule,
    number::NumberType,
    plan::{Back, Dropped, Expr, Harmless, Number, Op, Outcome, Slot, UNUSED, ValueMap},
    read::expression::Operator,
};

/// The specialized translation for one message kind.
#[derive(Debug)]
pub struct Recipe {
    /// The name of the message kind, for reports.
    pub name: &'static str,
    steps: Vec<Step>,
    template: Option<Template>,
    /// Typical number of bytes by which translation grows a message.
    growth: usize,
}

/// Field values that are known in advance, as `(slot, value)` pairs.
pub type Known = [(Slot, i128)];

impl Recipe {
    /// Builds the recipe for messages with the `known` field values, or returns `None` if the operations can't be specialized.
    pub fn of(frame: shortcut::Length, body: &[Op], known: &Known, name: &'static str) -> Option<Self> {
        let mut writer =
            Writer { known, needed: Vec::new(), aliases: Vec::new(), joined: Vec::new(), covered: None };
        writer.find_needed(body);
        let mut needed: Vec<Slot> = writer.needed.iter().map(|slot| writer.sender_of(*slot)).collect();
        needed.sort_unstable();
        needed.dedup();
        writer.needed = needed;
        let mut steps = Vec::new();
        writer.follow(body, &mut steps)?;
        // A message that stays as it is goes to the operations in the end, so that such steps would only take time.
        if !steps::can_change(&steps) {
            return None;
        }
        let mut steps = writer.tidy(steps);
        // The marks stand at the beginning as long as they are not set.
        if steps.first() == Some(&Step::Mark(0, 0)) {
            steps.remove(0);
        }
        let growth = usize::try_from(steps::growth(&steps)).unwrap_or_default();
        Some(Self { name, template: Template::of(&steps, frame), steps, growth })
    }

    /// Translates a complete message; see [`steps::write`].
    #[inline(always)]
    pub fn write(
        &self,
        input: &[u8],
        bytes: usize,
        out: &mut BytesMut,
        begin: usize,
        held_bytes_max: usize,
    ) -> Option<usize> {
        steps::make_room(out, begin, input.len(), bytes, self.growth);
        if bytes <= steps::LONG_BYTES
            && let Some(template) = &self.template
            && let Some(written) = template.write(input, bytes, out.get_mut(begin..)?)
        {
            return (written <= held_bytes_max).then_some(begin + written);
        }
        steps::write(&self.steps, input, bytes, out, begin, begin.saturating_add(held_bytes_max))
    }
}

/// Evaluates an expression, if the `known` values are enough to determine its result.
pub fn constant(expression: &Expr, known: &Known) -> Option<i128> {
    match expression {
        Expr::Constant(value) => Some(*value),
        Expr::Slot(slot) => known.iter().find(|(known, _)| known == slot).map(|(_, value)| *value),
        Expr::Unary(operator, inner) => unary(*operator, constant(inner, known)?),
        Expr::Binary(operator, sides) => match (operator, constant(&sides.0, known)?) {
            (Operator::And, 0) => Some(0),
            (Operator::Or, left) if left != 0 => Some(1),
            (operator, left) => binary(*operator, left, constant(&sides.1, known)?),
        },
        Expr::Choice(parts) => {
            let [condition, first, second] = &**parts;
            constant(if constant(condition, known)? != 0 { first } else { second }, known)
        }
        Expr::AtEnd | Expr::Read | Expr::Written | Expr::TextOf(..) => None,
    }
}

/// Returns a bitmask of the values from 0 to 63 that the map leaves unchanged.
pub fn unchanged_values(values: &ValueMap) -> u64 {
    let is_same = |value: &u32| match values.get(i128::from(*value)) {
        Some(outcome) => *outcome == Outcome::Same,
        None => values.passes_unknown,
    };
    (0..u64::BITS).filter(is_same).fold(0, |bits, value| bits | 1 << value)
}

/// Lowers a plan's operations to steps, for messages with the `known` values.
struct Writer<'a> {
    known: &'a Known,
    /// Slots needed for sizes, counts and checksums. A slot's index in this list is its register.
    needed: Vec<Slot>,
    /// Pairs of slots that hold the same value, as `(receiver's slot, sender's slot)`.
    aliases: Vec<(Slot, Slot)>,
    /// Pairs of marks (recorded byte positions for checksums) that have no bytes between them, and so denote the same position.
    joined: Vec<(usize, usize)>,
    /// The start and end marks of the checksummed range.
    covered: Option<(usize, usize)>,
}

impl Writer<'_> {
    /// Collects the slots whose values are read by other operations.
    fn find_needed(&mut self, ops: &[Op]) {
        for op in ops {
            match op {
                Op::KeepSized(size) | Op::KeepList(size, _) => self.need_all(size),
                Op::Number(number) if number.source != number.target && number.source != UNUSED => {
                    self.aliases.push((number.target, number.source));
                }
                Op::Switch(cases) => {
                    if let Some(value) = constant(&cases.on, self.known) {
                        self.find_needed(cases.get(value));
                    }
                }
                Op::Sized(sized) => {
                    sized.size.iter().for_each(|size| self.need_all(size));
                    self.find_needed(&sized.content);
                }
                Op::Repeat(repeat) => {
                    repeat.count.iter().for_each(|count| self.need_all(count));
                    self.find_needed(&repeat.element);
                }
                Op::Checksum(checksum) => {
                    self.needed
                        .extend(checksum.source.iter().chain(checksum.target.iter().map(|(slot, _)| slot)));
                }
                _ => {}
            }
        }
    }

    fn need_all(&mut self, expression: &Expr) {
        match expression {
            Expr::Slot(slot) => self.needed.push(*slot),
            Expr::Binary(_, sides) => {
                self.need_all(&sides.0);
                self.need_all(&sides.1);
            }
            _ => {}
        }
    }

    /// If the receiver's `slot` holds a value copied from the sender, returns the sender's slot for that value. Otherwise returns
    /// `slot` itself.
    fn sender_of(&self, slot: Slot) -> Slot {
        self.aliases.iter().find(|(target, _)| *target == slot).map_or(slot, |(_, source)| *source)
    }

    /// Returns the register assigned to a slot, if its value is needed.
    fn register(&self, slot: Slot) -> Option<Register> {
        let slot = self.sender_of(slot);
        self.needed.iter().position(|needed| *needed == slot).filter(|at| *at < REGISTERS_MAX)
    }

    fn length(&self, size: &Expr) -> Option<Length> {
        let (slot, 1, plus) = size.linear()? else { return None };
        Some(Length { register: self.register(slot)?, plus: i64::try_from(plus).ok()? })
    }

    /// Appends the fast-path steps that copy a number unchanged, and that load it into a register if its value is needed later.
    fn load(&self, number: NumberType, slot: Slot, steps: &mut Vec<Step>) -> Option<()> {
        match self.register(slot) {
            None => {}
            Some(_) if number.is_signed || number.is_float => return None,
            Some(register) => steps.push(Step::Read(0, number, register)),
        }
        steps.push(Step::Copy(number.fixed()?));
        Some(())
    }

    /// Lowers operations to steps. Returns `None` if an operation has no equivalent step.
    fn follow(&mut self, ops: &[Op], steps: &mut Vec<Step>) -> Option<()> {
        let mut mark_before = None;
        for op in ops {
            if let (Some(before), Op::Mark(mark)) = (mark_before, op) {
                self.joined.push((before, *mark));
            }
            mark_before = if let Op::Mark(mark) = op { Some(*mark) } else { None };
            match op {
                Op::Keep(bytes) => steps.push(Step::Copy(*bytes)),
                Op::Constant(bytes) => {
                    demand(bytes, steps);
                    steps.push(Step::Copy(bytes.len()));
                }
                // Without a question, the session does not use the recipe.
                Op::NeedQuestion(_) => {}
                Op::KeepRest => steps.push(Step::CopyRest),
                Op::KeepSized(size) => steps.push(Step::CopySized(self.length(size)?)),
                Op::KeepList(Expr::Slot(count), bytes) => {
                    steps.push(Step::CopyList(self.register(*count)?, u64::try_from(*bytes).ok()?));
                }
                // Only expressions need the place, and none of them can become a step.
                Op::Locate(..) => {}
                Op::Load(load) => self.load(load.number, load.slot, steps)?,
                Op::Number(number) => self.number(number, steps)?,
                Op::Insert(bytes, _) => write(bytes, steps),
                Op::Replace(bytes, by) => {
                    demand(bytes, steps);
                    steps.push(Step::Skip(bytes.len()));
                    write(by, steps);
                }
                Op::Drop(dropped) => self.drop(dropped, steps)?,
                Op::If(condition, ops) => {
                    if constant(condition, self.known)? != 0 {
                        self.follow(ops, steps)?;
                    }
                }
                Op::Switch(cases) => self.follow(cases.get(constant(&cases.on, self.known)?), steps)?,
                Op::Sized(sized) => {
                    let length = match &sized.size {
                        Some(size) => Some(self.length(size)?),
                        None => None,
                    };
                    let back = match &sized.back {
                        Back::Free => None,
                        Back::Length { slot, number, times: 1, plus } => {
                            Some((self.register(*slot)?, *number, i64::try_from(*plus).ok()?))
                        }
                        _ => return None,
                    };
                    let mut inner = Vec::new();
                    self.follow(&sized.content, &mut inner)?;
                    steps.push(Step::Part(Box::new(Part { length, steps: inner, back })));
                }
                Op::Repeat(repeat) if !repeat.is_dropped && repeat.until.is_none() && !repeat.differs => {
                    let count = match &repeat.count {
                        Some(Expr::Slot(count)) => Some(self.register(*count)?),
                        Some(_) => return None,
                        None => None,
                    };
                    // No element gets lost here, so the count stays right.
                    match &repeat.back {
                        Back::Free => {}
                        Back::Length { slot, times: 1, plus: 0, .. } if self.register(*slot) == count => {}
                        _ => return None,
                    }
                    let mut element = Vec::new();
                    self.follow(&repeat.element, &mut element)?;
                    // The number of empty elements has a limit, which the operations keep.
                    if !element.iter().any(reads) {
                        return None;
                    }
                    steps.push(Step::List(count, element));
                }
                Op::Mark(mark) => steps.push(Step::Mark(0, *mark)),
                Op::Checksum(checksum) => {
                    let is_joined = |pair: &[(usize, usize)]| self.joined.contains(&(pair[0].1, pair[1].0));
                    if self.covered.is_some() || !checksum.over.windows(2).all(is_joined) {
                        return None;
                    }
                    self.covered = Some((checksum.over.first()?.0, checksum.over.last()?.1));
                    let source = match checksum.source {
                        Some(source) => Some(self.register(source)?),
                        None => None,
                    };
                    let target = match checksum.target {
                        Some((slot, number)) => Some((self.register(slot)?, number)),
                        None => None,
                    };
                    steps.push(Step::Checksum(checksum.algorithm, source, target));
                }
                _ => return None,
            }
        }
        Some(())
    }

    fn number(&self, number: &Number, steps: &mut Vec<Step>) -> Option<()> {
        let (read, write) = (number.read, number.write);
        if number.announced.is_some() || number.is_settled || read.fixed().and(write.fixed()).is_none() {
            return None;
        }
        let Some(values) = &number.values else {
            if read == write {
                return self.load(read, number.source, steps);
            }
            if read.is_signed || write.is_signed || read.is_float || write.is_float {
                return None;
            }
            steps.push(Step::Number(read, write, self.register(number.source)));
            return Some(());
        };
        if read != write || self.register(number.source).is_some() {
            return None;
        }
        let bytes = usize::from(read.bytes);
        match self.known.iter().find(|(slot, _)| *slot == number.source) {
            Some((_, value)) => match values.get(*value) {
                Some(Outcome::Same) => steps.push(Step::Copy(bytes)),
                None if values.passes_unknown => steps.push(Step::Copy(bytes)),
                Some(Outcome::Becomes(there, LossRule::Silent, _)) => {
                    steps.push(Step::Replace(write.encode(*there)?, bytes));
                }
                _ => return None,
            },
            None if read.is_signed || read.is_float => return None,
            None => steps.extend([Step::Check(0, read, unchanged_values(values)), Step::Copy(bytes)]),
        }
        Some(())
    }

    fn drop(&self, dropped: &Dropped, steps: &mut Vec<Step>) -> Option<()> {
        for op in &dropped.content {
            let step = match op {
                Op::Keep(bytes) => Step::Skip(*bytes),
                Op::Constant(bytes) => {
                    demand(bytes, steps);
                    Step::Skip(bytes.len())
                }
                Op::PassNumber(number, slot, harmless) if self.register(*slot).is_none() => {
                    let bytes = number.fixed()?;
                    match harmless {
                        _ if dropped.loss == LossRule::Silent => Step::Skip(bytes),
                        Harmless::All => Step::Skip(bytes),
                        Harmless::Only(value) if !number.is_signed => {
                            Step::Expect(*number, u64::try_from(*value).ok()?)
                        }
                        _ => return None,
                    }
                }
                _ => return None,
            };
            steps.push(step);
        }
        Some(())
    }

    /// Merges adjacent copy steps, and removes steps that record a byte position which no checksum uses.
    fn tidy(&self, steps: Vec<Step>) -> Vec<Step> {
        let mut tidied: Vec<Step> = Vec::new();
        for step in steps {
            // What only looks at the input can do so before the copy that it stands behind.
            let copied = if let Some(Step::Copy(bytes)) = tidied.last() { *bytes } else { 0 };
            let early = match step {
                Step::Mark(_, mark) => match self.covered {
                    Some((begin, _)) if begin == mark => Step::Mark(copied, 0),
                    Some((_, end)) if end == mark => Step::Mark(copied, 1),
                    _ => continue,
                },
                Step::Read(_, number, register) => Step::Read(copied, number, register),
                Step::Check(_, number, values) => Step::Check(copied, number, values),
                Step::Demand(offset, number, constant) => Step::Demand(copied + offset, number, constant),
                step => {
                    self.add(step, &mut tidied);
                    continue;
                }
            };
            tidied.insert(tidied.len() - usize::from(copied > 0), early);
        }
        join(tidied)
    }

    fn add(&self, step: Step, tidied: &mut Vec<Step>) {
        let step = match step {
            Step::List(count, element) => Step::List(count, self.tidy(element)),
            Step::Part(mut part) => {
                part.steps = self.tidy(std::mem::take(&mut part.steps));
                Step::Part(part)
            }
            step => step,
        };
        match (tidied.last_mut(), step) {
            (Some(Step::Copy(bytes)), Step::Copy(more)) => *bytes += more,
            (Some(last @ Step::Copy(_)), Step::CopySized(length)) if length.plus >= 0 => {
                let before = if let Step::Copy(bytes) = last { *bytes as i64 } else { 0 };
                *last = Step::CopySized(Length { plus: length.plus + before, ..length });
            }
            (_, step) => tidied.push(step),
        }
    }
}

/// Fuses common sequences of steps into single steps.
fn join(steps: Vec<Step>) -> Vec<Step> {
    let mut joined = Vec::new();
    for step in steps {
        joined.push(step);
        let (replaced, step) = match &joined[..] {
            [.., Step::Read(0, number, register), Step::CopySized(length)]
                if length.register == *register && length.plus >= i64::from(number.bytes) =>
            {
                (2, Step::CopyCounted(*number, *register, length.plus))
            }
            [.., Step::Read(0, number, register), Step::Copy(bytes)]
                if *bytes == usize::from(number.bytes) =>
            {
                (2, Step::Load(*number, *register))
            }
            [
                ..,
                Step::Mark(0, 1),
                Step::Load(number, sent),
                Step::Checksum(algorithm, Some(source), Some(target)),
            ] if sent == source && *target == (*sent, *number) => (3, Step::Sum(*algorithm, *number)),
            _ => continue,
        };
        joined.truncate(joined.len() - replaced);
        joined.push(step);
    }
    joined
}

fn write(bytes: &[u8], steps: &mut Vec<Step>) {
    steps.extend(bytes.chunks(WORD_BYTES).map(|part| Step::Write(steps::word(part, 0), part.len())));
}

/// Appends fast-path steps that compare the next input bytes with a constant. On a mismatch, the message goes to the plan
/// interpreter, which reports the error.
fn demand(constant: &[u8], steps: &mut Vec<Step>) {
    for (word, part) in constant.chunks(WORD_BYTES).enumerate() {
        let number = NumberType::unsigned(part.len() as u8, true);
        let value = u64::from_le_bytes(steps::word(part, 0));
        steps.push(Step::Demand(word * WORD_BYTES, number, value));
    }
}

/// Returns whether a step always consumes input.
fn reads(step: &Step) -> bool {
    match step {
        Step::Copy(bytes) | Step::Skip(bytes) => *bytes > 0,
        Step::Replace(..) | Step::Expect(..) | Step::Number(..) => true,
        _ => false,
    }
}
