//! Produces a human-readable summary of how each message is translated between two releases.

use std::fmt;

use segue_core::{Grade, Limits, Release, Side};

use crate::{
    growth::{can_vanish, growth},
    model::LossRule,
    plan::{Announcement, Back, Expr, Number, Op, Outcome, Piece, Repeat, Sized, Slot},
    protocol::{Described, Description},
};

/// A message kind and how it is translated between two releases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShownMessage {
    /// The enum name of the message kind, or the protocol's name if it has no kinds.
    pub name: String,
    /// The sending sides to which these changes apply.
    pub from: Vec<Side>,
    /// The changes that translation makes to the message. Empty if it passes through unchanged.
    pub changes: Vec<ShownChange>,
}

/// A change that translation makes to a message, described for display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShownChange {
    /// A description of the difference, such as "adds `priority` of `write`".
    pub what: String,
    /// The kind of loss that the change can cause, and its grade, which determines whether the operator must allow it.
    pub loss: Option<(&'static str, Grade)>,
    /// Whether the link is refused if a message contains the affected content.
    pub is_refused: bool,
}

impl fmt::Display for ShownChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.what)?;
        match self.loss {
            Some((name, Grade::Data)) => write!(f, " (loss `{name}`, if allowed)"),
            Some((name, Grade::Bookkeeping)) => write!(f, " (counted as `{name}`)"),
            None => Ok(()),
        }
    }
}

/// Describes how each kind of message is translated from release `from` to release `to`. Returns `None` if the description
/// doesn't cover one of the releases.
#[must_use]
pub fn show(protocol: &Described, from: &Release, to: &Release) -> Option<Vec<ShownMessage>> {
    let description = &*protocol.0;
    let sender = description.position(from)?;
    let receiver = description.position(to)?;
    let mut shown: Vec<ShownMessage> = Vec::new();
    for side in Side::BOTH {
        for (name, changes) in messages(description, sender, receiver, side) {
            match shown.iter_mut().find(|known| known.name == name && known.changes == changes) {
                Some(known) => known.from.push(side),
                None => shown.push(ShownMessage { name, from: vec![side], changes }),
            }
        }
    }
    Some(shown)
}

fn messages(
    description: &Description,
    sender: usize,
    receiver: usize,
    side: Side,
) -> Vec<(String, Vec<ShownChange>)> {
    let pieces = description.plan(sender, receiver, side).pieces();
    pieces.flat_map(|piece| kinds(description, piece, sender, side)).collect()
}

fn kinds(
    description: &Description,
    piece: &Piece,
    sender: usize,
    side: Side,
) -> Vec<(String, Vec<ShownChange>)> {
    let changes = |kind| {
        let mut walk = Walk { description, kind, changes: Vec::new(), is_over: false, resizes: 0 };
        walk.ops(&piece.body);
        walk.changes
    };
    let Some((slot, values)) = piece.kind else { return vec![(piece.name.to_owned(), changes(None))] };
    let values = &description.model.enums[values].values;
    let sent =
        values.iter().filter(|value| value.exists_in(sender) && value.from.is_none_or(|from| from == side));
    sent.map(|value| (value.id.to_owned(), changes(Some((slot, value.number))))).collect()
}

/// Collects the changes to one kind of message.
struct Walk<'a> {
    description: &'a Description,
    /// The slot that holds the message kind, and the kind being described.
    kind: Option<(Slot, i128)>,
    changes: Vec<ShownChange>,
    /// Whether the whole message is known to be dropped, so that no further changes need to be collected.
    is_over: bool,
    /// Number of operations so far that can change the size of the message.
    resizes: usize,
}

impl Walk<'_> {
    fn add(&mut self, what: String, rule: LossRule) {
        let (loss, is_refused) = match rule {
            LossRule::Refuse => (None, true),
            LossRule::Loss(name) => (Some((name, Grade::Data)), false),
            LossRule::Omit(name) => (Some((name, Grade::Bookkeeping)), false),
            LossRule::Silent => (None, false),
        };
        let change = ShownChange { what, loss, is_refused };
        if !self.changes.contains(&change) {
            self.changes.push(change);
        }
    }

    fn ops(&mut self, ops: &[Op]) {
        for op in ops {
            if self.is_over {
                return;
            }
            let is_leaf =
                !matches!(op, Op::If(..) | Op::Presence(_) | Op::Switch(_) | Op::Sized(_) | Op::Repeat(_));
            self.resizes += usize::from(is_leaf && growth(std::slice::from_ref(op)) != Some(0));
            match op {
                Op::Number(number) => self.number(number),
                Op::RefuseMissing(name) => self.refuse(format!("a message whose new length requires {name}")),
                Op::Insert(_, name) => self.add(format!("adds {name}"), LossRule::Silent),
                Op::InsertNumber(number) => self.add(format!("adds {}", number.name), LossRule::Silent),
                Op::Replace(..) => self.add("replaces a constant".to_owned(), LossRule::Silent),
                Op::Drop(dropped) => {
                    let what = match dropped.loss {
                        LossRule::Refuse => format!("refuses {} unless it says nothing", dropped.name),
                        _ => format!("omits {}", dropped.name),
                    };
                    self.add(what, dropped.loss);
                }
                Op::If(_, ops) | Op::Bits(ops, _) => self.ops(ops),
                Op::Presence(presence) => {
                    [&presence.both, &presence.dropped, &presence.inserted]
                        .into_iter()
                        .for_each(|ops| self.ops(ops));
                }
                Op::Switch(cases) => match (&cases.on, self.kind) {
                    (Expr::Slot(slot), Some((kind, value))) if *slot == kind => self.ops(cases.get(value)),
                    _ => {
                        cases.cases.iter().for_each(|(_, ops)| self.ops(ops));
                        self.ops(&cases.default);
                    }
                },
                Op::Sized(sized) => self.sized(sized),
                Op::Repeat(repeat) => self.list(repeat),
                _ => {}
            }
        }
    }

    fn refuse(&mut self, what: String) {
        self.add(format!("refuses {what}"), LossRule::Refuse);
    }

    fn sized(&mut self, sized: &Sized) {
        let (before, name) = (self.resizes, &sized.name);
        self.ops(&sized.content);
        let is_resized = self.resizes > before || sized.differs;
        let constant = |size: Option<&Expr>| size.and_then(Expr::constant);
        match &sized.back {
            Back::Fit(fit) if is_resized || before > 0 && constant(Some(&fit.size)).is_none() => {
                self.resizes += 1;
                let sizes = constant(sized.size.as_ref()).zip(fit.size.constant());
                let only_grows = sizes
                    .zip(growth(&sized.content))
                    .is_some_and(|((old, new), bits)| 8 * (new - old) >= bits);
                match only_grows || constant(sized.size.as_ref()) == Some(0) && sized.content.is_empty() {
                    true => self.add(format!("pads {name} to its size"), LossRule::Silent),
                    false => self.add(format!("pads or trims {name} to its size"), fit.loss),
                }
            }
            Back::Length { number, times, .. } if is_resized => {
                let is_ample =
                    *number.range().end() >= Limits::default().held_bytes_max as i128 && *times == 1;
                let is_new = constant(sized.size.as_ref()) == Some(0);
                if !is_ample && !is_new {
                    self.refuse(format!("a size of {name} that its length can't express"));
                } else if sized.differs && !is_new {
                    self.add(format!("converts the length of {name}"), LossRule::Silent);
                }
            }
            Back::Solve(..) if is_resized || before > 0 => {
                self.refuse(format!("a size of {name} that its length can't express"))
            }
            _ => {}
        }
    }

    fn list(&mut self, list: &Repeat) {
        let (before, name) = (self.resizes, &list.name);
        self.ops(&list.element);
        let is_shortened = can_vanish(&list.element);
        self.resizes += usize::from(is_shortened);
        // A change in one element moves the padding of the next.
        if before == 0 && self.resizes > 0 {
            self.ops(&list.element);
        }
        match list.back {
            Back::Last(_) => self.refuse(format!("a list {name} that would end at another element")),
            Back::Length { times: 1, .. } if !list.differs => {}
            Back::Length { .. } | Back::Solve(..) if is_shortened || list.differs => {
                self.refuse(format!("a number of {name} that the count can't express"));
            }
            _ => {}
        }
    }

    fn number(&mut self, number: &Number) {
        let name = &number.name;
        if let Some(values) = &number.values {
            let kind = self.kind.filter(|(slot, _)| *slot == number.source);
            if kind.is_none() && !values.passes_unknown {
                self.refuse(format!("a value of {name} that its enum lacks"));
            }
            for (value, outcome) in &values.values {
                if kind.is_some_and(|(_, kind)| kind != *value) {
                    continue;
                }
                match outcome {
                    Outcome::Same => {}
                    Outcome::Becomes(there, loss, from) => {
                        let there = self.value_name(from, *there);
                        self.add(format!("sends {there} in place of {from}"), *loss);
                    }
                    Outcome::Gone(loss, from) => {
                        let verb = if *loss == LossRule::Refuse { "refuses" } else { "omits" };
                        self.add(format!("{verb} {from}"), *loss);
                        self.is_over = kind.is_some();
                    }
                }
            }
        }
        for (min, max, outcome) in number.values.iter().flat_map(|values| &values.ranges) {
            let range = if min == max { min.to_string() } else { format!("{min} to {max}") };
            match outcome {
                Outcome::Becomes(there, loss, _) => {
                    self.add(format!("writes {there} in place of {range} in {name}"), *loss)
                }
                Outcome::Gone(loss, _) => self.add(format!("omits what has {range} in {name}"), *loss),
                Outcome::Same => {}
            }
        }
        if let Some(Announcement { write: Some(write), .. }) = number.announced {
            self.add(format!("gives the receiver its own release in {name} ({write})"), LossRule::Silent);
        }
        if number.read != number.write {
            let (read, write) = (number.read, number.write);
            let rule = match number.default {
                _ if write.holds(read) => LossRule::Silent,
                Some(_) => number.loss,
                None => LossRule::Refuse,
            };
            self.add(format!("writes {name} as {write} in place of {read}"), rule);
        }
    }

    /// Returns the display name of `value`, looking it up in the enum that contains the qualified name `from`.
    fn value_name(&self, from: &str, value: i128) -> String {
        let owner = from.trim_matches('`').split("::").next().unwrap_or_default();
        let named = self.description.model.enums.iter().find(|known| known.name == owner);
        match named.and_then(|known| known.value(value)) {
            Some(known) => format!("`{owner}::{}`", known.id),
            None => value.to_string(),
        }
    }
}
