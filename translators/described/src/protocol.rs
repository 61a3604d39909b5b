//! Implements `Protocol` for a description, holding its releases and the plans between them.

use std::sync::Arc;

use segue_core::{Change, Hints, Limits, LossKind, Part, Protocol, Release, Session, Side, Verdict};

use crate::{
    compile::Plans,
    model::{MESSAGE, Model},
    plan::{Back, Op, Plan},
    read::{
        self,
        diagnostic::{Diagnostic, Diagnostics},
        intern,
    },
    session::DescribedSession,
    tools::show,
};

/// Maximum number of releases in a description. A plan is compiled for every pair of releases.
const RELEASES_MAX: usize = 32;

/// A protocol defined by a Kaitai Struct description file.
#[derive(Clone, Debug)]
pub struct Described(pub(crate) Arc<Description>);

/// A validated description and its compiled plans.
#[derive(Debug)]
pub struct Description {
    pub name: &'static str,
    pub model: Model,
    releases: Vec<Release>,
    /// The compiled plans, ordered by sender release, then receiver release, then sending side.
    pub plans: Vec<Plan>,
}

impl Described {
    /// Parses and compiles a description. `file` is the file name to show in diagnostics.
    ///
    /// # Errors
    ///
    /// Returns all errors found, in source order.
    pub fn read(file: &str, text: &str) -> Result<Self, Vec<Diagnostic>> {
        let mut diagnostics = Diagnostics::default();
        let description =
            read::read(text, &mut diagnostics).map(|model| Description::new(model, &mut diagnostics));
        match description {
            Some(description) if diagnostics.is_empty() => Ok(Self(Arc::new(description))),
            _ => Err(diagnostics.finish(file, text)),
        }
    }
}

impl Description {
    fn new(model: Model, diagnostics: &mut Diagnostics) -> Self {
        let mut plans = Vec::new();
        let count = model.releases.len();
        if count > RELEASES_MAX {
            let place = model.types[MESSAGE].place;
            diagnostics.add(
                place,
                format!("the description has {count} releases, and {RELEASES_MAX} are possible"),
                "omit releases that do not differ on the wire",
            );
        } else {
            let maker = Plans::new(&model);
            for sender in 0..count {
                for receiver in 0..count {
                    for side in Side::BOTH {
                        plans.push(maker.plan(&model, [sender, receiver], side, diagnostics));
                    }
                }
            }
        }
        let endless = plans.iter().flat_map(Plan::pieces).find(|piece| has_no_end(&piece.measure));
        if let Some(name) = endless.map(|piece| piece.name) {
            let place = model.types.iter().find(|kind| kind.name == name).map(|kind| kind.place);
            diagnostics.add(
                place.unwrap_or(model.types[MESSAGE].place),
                "a message has no explicit end",
                "put what goes to the end into a field with a `size` that the message has",
            );
        }
        Self {
            name: intern(&model.id),
            releases: model.releases.iter().map(|known| known.release.clone()).collect(),
            model,
            plans,
        }
    }

    pub fn plan(&self, sender: usize, receiver: usize, from: Side) -> &Plan {
        let side = usize::from(from == Side::Listener);
        &self.plans[(sender * self.releases.len() + receiver) * 2 + side]
    }

    pub fn release(&self, at: usize) -> &Release {
        &self.releases[at]
    }

    pub fn releases(&self) -> &[Release] {
        &self.releases
    }

    /// Returns the index of a release in the description. An unlisted release maps to the closest older one.
    pub fn position(&self, release: &Release) -> Option<usize> {
        let number =
            |release: &Release| (release.major(), release.minor(), release.patch().unwrap_or_default());
        let exact = self.releases.iter().position(|known| known == release);
        exact.or_else(|| self.releases.iter().position(|known| *known == release.short())).or_else(|| {
            let is_older =
                |known: &&Release| known.store() == release.store() && number(known) <= number(release);
            let nearest = self.releases.iter().filter(is_older).max_by_key(|known| number(known))?;
            self.releases.iter().position(|known| known == nearest)
        })
    }

    /// Returns whether messages from this side can announce the sender's release.
    pub fn announces(&self, side: Side) -> bool {
        let announces = |op: &Op| matches!(op, Op::Number(number) if number.announced.is_some());
        self.plan(0, 0, side).message.body.iter().any(|op| op.has(announces))
    }

    /// Returns whether traffic between two releases needs no translation in either direction.
    pub fn is_same(&self, one: usize, other: usize) -> bool {
        one == other
            || Side::BOTH.into_iter().all(|side| {
                let (sender, receiver) = if side == Side::Dialer { (one, other) } else { (other, one) };
                self.plan(sender, receiver, side).is_same()
            })
    }
}

/// Returns whether the operations read to the end of the enclosing part, which is undefined for a top-level message.
fn has_no_end(ops: &[Op]) -> bool {
    ops.iter().any(|op| match op {
        Op::KeepRest | Op::PassRest(..) | Op::Locate(_, None) => true,
        Op::If(_, ops) => has_no_end(ops),
        Op::Switch(cases) => cases.cases.iter().any(|(_, ops)| has_no_end(ops)) || has_no_end(&cases.default),
        Op::Sized(sized) => sized.size.is_none() && sized.back == Back::Free,
        Op::Repeat(repeat) => repeat.count.is_none() && repeat.until.is_none() || has_no_end(&repeat.element),
        _ => false,
    })
}

impl Protocol for Described {
    fn name(&self) -> &'static str {
        self.0.name
    }

    fn releases(&self) -> &[Release] {
        self.0.releases()
    }

    fn recognize(&self, store: &str, version: &str) -> Option<Release> {
        let mut numbers = version.split(['.', '-']).map(str::parse);
        let (Some(Ok(major)), Some(Ok(minor))) = (numbers.next(), numbers.next()) else { return None };
        self.releases()
            .iter()
            .any(|known| known.store() == store)
            .then(|| Release::new(store, major, minor, None))
    }

    fn stand_in(&self, release: &Release) -> Option<Release> {
        if self.releases().contains(release) || self.releases().contains(&release.short()) {
            return None;
        }
        self.0.position(release).map(|at| self.0.release(at).clone())
    }

    fn verdict(&self, from: &Release, to: &Release) -> Verdict {
        let known = |release| self.0.position(release);
        match known(from).zip(known(to)) {
            Some((from, to)) if self.0.is_same(from, to) => Verdict::Same,
            Some(_) => Verdict::Rewrite,
            None => {
                Verdict::Refuse(segue_core::Refusal::UnsupportedPair { from: from.clone(), to: to.clone() })
            }
        }
    }

    fn changes(&self, from: &Release, to: &Release) -> Vec<Change> {
        let messages = show::show(self, from, to).unwrap_or_default();
        let changed = messages.into_iter().filter(|message| !message.changes.is_empty());
        changed
            .map(|message| Change {
                part: Part::Stream,
                form: message.name,
                instead: message.changes.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "),
                losses: message
                    .changes
                    .iter()
                    .filter_map(|change| change.loss)
                    .map(|(name, grade)| LossKind { name, grade })
                    .collect(),
            })
            .collect()
    }

    /// Always returns true, because a described server might only reconnect after a refused connection, not after one that was
    /// accepted and then closed.
    fn waits_for_listener(&self) -> bool {
        true
    }

    fn open(&self, hints: Hints, limits: Limits) -> Box<dyn Session> {
        Box::new(DescribedSession::new(self.0.clone(), hints, limits))
    }

    fn rules(&self) -> Vec<&'static str> {
        let mut names = Vec::new();
        for piece in self.0.plans.iter().flat_map(Plan::pieces) {
            match piece.kind {
                Some((_, values)) => {
                    names.extend(self.0.model.enums[values].values.iter().map(|value| value.id))
                }
                None => names.push(piece.name),
            }
        }
        names.sort_unstable();
        names.dedup();
        names
    }

    fn needs_rule(&self, rule: &str, from: &Release, to: &Release) -> bool {
        let shown = show::show(self, from, to).unwrap_or_default();
        shown.iter().any(|message| message.name == rule && !message.changes.is_empty())
    }
}
