//! A description, as read from its file. Names of types and enums are resolved; expressions are not yet.

use segue_core::{Release, Side};

use crate::{diagnostic::Place, expression::Expression, number::NumberType};

#[derive(Debug)]
pub struct Model {
    pub id: String,
    /// Sorted from the oldest to the newest.
    pub releases: Vec<ReleaseEntry>,
    /// The first one is the message.
    pub types: Vec<Type>,
    pub enums: Vec<Enumeration>,
    pub answers: Option<Answers>,
    pub unframed: Vec<Unframed>,
    pub has_from_dialer: bool,
    pub has_request: bool,
}

/// The type of a message in [`Model::types`].
pub const MESSAGE: usize = 0;

#[derive(Debug)]
pub struct ReleaseEntry {
    pub release: Release,
    pub number: i128,
    /// The name in the enum.
    pub id: String,
}

#[derive(Debug)]
pub struct Type {
    pub name: String,
    pub place: Place,
    /// The type that this one is defined in.
    pub scope: Option<usize>,
    pub fields: Vec<Field>,
    pub instances: Vec<(String, Expression)>,
}

#[derive(Debug)]
pub struct Field {
    pub id: String,
    pub place: Place,
    pub condition: Option<Expression>,
    pub repeat: Repeat,
    pub size: Size,
    pub content: Content,
    /// Set by `pad-right`, and by `strz` with a `size`.
    pub fill: Option<Fill>,
    /// The enum in [`Model::enums`] that names the values.
    pub values: Option<usize>,
    pub rules: Rules,
}

#[derive(Debug)]
pub enum Repeat {
    Once,
    Count(Expression),
    /// The condition holds for the last element, which it calls `_`.
    Until(Expression),
    ToEnd,
}

#[derive(Debug)]
pub enum Size {
    /// The content indicates where it ends.
    Own,
    Of(Expression),
    ToEnd,
}

#[derive(Clone, Debug)]
pub enum Content {
    Number(NumberType),
    Bytes,
    Text,
    /// A text that ends with a zero byte.
    TerminatedText,
    Constant(Vec<u8>),
    /// A type in [`Model::types`].
    Part(usize),
    Switch(Box<Switch>),
}

impl Content {
    /// Returns the content, or every case of a switch.
    pub fn cases(&self) -> Vec<&Self> {
        match self {
            Self::Switch(switch) => switch
                .cases
                .iter()
                .map(|(_, case)| case)
                .chain(&switch.default)
                .flat_map(Self::cases)
                .collect(),
            content => vec![content],
        }
    }

    pub fn is_raw(&self) -> bool {
        matches!(self, Self::Bytes | Self::Text)
    }

    /// Returns whether every case is a number that satisfies the predicate.
    pub fn is_number(&self, is: fn(&NumberType) -> bool) -> bool {
        self.cases().iter().all(|case| matches!(case, Self::Number(number) if is(number)))
    }
}

#[derive(Clone, Debug)]
pub struct Switch {
    pub on: Expression,
    pub cases: Vec<(Expression, Content)>,
    pub default: Option<Content>,
}

/// The filler that brings a text or bytes to their size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fill {
    pub byte: u8,
    /// The first such byte ends the content, whatever follows it.
    pub is_terminator: bool,
}

impl Fill {
    /// Returns the bytes without the filler.
    pub fn content(self, bytes: &[u8]) -> &[u8] {
        let end = match self.is_terminator {
            true => bytes.iter().position(|byte| *byte == self.byte).unwrap_or(bytes.len()),
            false => bytes.iter().rposition(|byte| *byte != self.byte).map_or(0, |last| last + 1),
        };
        &bytes[..end]
    }
}

/// The `-segue` keys of a field.
#[derive(Debug, Default)]
pub struct Rules {
    pub default: Option<DefaultValue>,
    pub loss: LossRule,
    /// Values that the enum lacks pass unchanged.
    pub passes_unknown: bool,
    /// Numbers that only some releases know.
    pub ranges: Vec<ValueRange>,
    /// Values that announce the sender's release.
    pub announced: Vec<Announced>,
    pub checksum: Option<Checksum>,
    /// The value is never shown.
    pub is_secret: bool,
}

#[derive(Debug)]
pub enum DefaultValue {
    Expression(Expression),
    Float(f64),
    Bytes(Vec<u8>),
}

/// The treatment of content that the receiver can't hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LossRule {
    /// The link is refused.
    #[default]
    Refuse,
    /// The content is omitted if the operator allows losses.
    Loss(&'static str),
    /// The content is omitted and counted.
    Omit(&'static str),
    /// The content is omitted and not counted.
    Silent,
}

/// The values by which the release `release` is announced.
#[derive(Clone, Copy, Debug)]
pub struct Announced {
    pub release: usize,
    pub min: i128,
    pub max: i128,
    /// The value that announces it to others.
    pub write: i128,
}

#[derive(Debug)]
pub struct Checksum {
    pub algorithm: ChecksumAlgorithm,
    /// The covered fields of the same type, by their position.
    pub over: Vec<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChecksumAlgorithm {
    Crc32,
    Crc32c,
    Crc64,
}

impl ChecksumAlgorithm {
    pub const ALL: [(&'static str, Self); 3] =
        [("crc-32", Self::Crc32), ("crc-32c", Self::Crc32c), ("crc-64", Self::Crc64)];

    pub fn name(self) -> &'static str {
        Self::ALL.iter().find(|(_, algorithm)| *algorithm == self).map_or("", |(name, _)| name)
    }

    pub const fn bytes(self) -> u8 {
        match self {
            Self::Crc32 | Self::Crc32c => 4,
            Self::Crc64 => 8,
        }
    }

    /// Returns the checksum in a field, which may have a signed type.
    pub const fn unsigned(self, value: i128) -> u64 {
        value as u64 & u64::MAX >> (64 - 8 * self.bytes())
    }
}

#[derive(Debug)]
pub struct Enumeration {
    pub name: String,
    /// The type that the enum is defined in.
    pub scope: usize,
    pub values: Vec<EnumValue>,
}

#[derive(Debug)]
pub struct EnumValue {
    pub number: i128,
    /// Name of the value. Static, because it is also the label of a metric.
    pub id: &'static str,
    /// The first release that has the value, by its position in [`Model::releases`].
    pub since: Option<usize>,
    /// The first release that has it no more.
    pub before: Option<usize>,
    /// The number that stands for it where it doesn't exist.
    pub instead: Option<i128>,
    pub loss: LossRule,
    /// The only end that sends it.
    pub from: Option<Side>,
}

/// Numbers of a field that only some releases know.
#[derive(Clone, Copy, Debug)]
pub struct ValueRange {
    pub min: i128,
    pub max: i128,
    pub since: Option<usize>,
    pub before: Option<usize>,
    /// The number that stands for them elsewhere.
    pub write: Option<i128>,
    pub loss: LossRule,
}

impl ValueRange {
    pub fn exists_in(&self, release: usize) -> bool {
        exists(self.since, self.before, release)
    }
}

impl EnumValue {
    pub fn exists_in(&self, release: usize) -> bool {
        exists(self.since, self.before, release)
    }
}

fn exists(since: Option<usize>, before: Option<usize>, release: usize) -> bool {
    since.is_none_or(|since| release >= since) && before.is_none_or(|before| release < before)
}

impl Enumeration {
    pub fn value(&self, number: i128) -> Option<&EnumValue> {
        self.values.iter().find(|value| value.number == number)
    }
}

/// The rules by which answers find their questions.
#[derive(Debug)]
pub struct Answers {
    pub question: Option<Expression>,
    pub answer: Option<Expression>,
    pub by: Option<Expression>,
    pub kind: Expression,
}

/// A part of the stream that consists of no messages.
#[derive(Debug)]
pub struct Unframed {
    pub after: Expression,
    /// The type of the first value in it.
    pub first: Option<usize>,
    /// The type of all further values. Without it, the bytes say nothing.
    pub each: Option<usize>,
    pub until: Vec<u8>,
}

/// A field or an instance that an expression uses, with the type that it belongs to.
pub enum Referent<'a> {
    Field(usize, usize),
    Instance(usize, &'a Expression),
}

impl Model {
    pub fn has_secrets(&self) -> bool {
        self.types.iter().flat_map(|kind| &kind.fields).any(|field| field.rules.is_secret)
    }

    /// Finds what a path in an expression of this type can refer to. Through a switch or `_parent`, there can be several.
    pub fn resolve(&self, from: usize, names: &[String]) -> Vec<Referent<'_>> {
        let parts = |field: &Field| -> Vec<usize> {
            let part = |case: &Content| if let Content::Part(kind) = case { Some(*kind) } else { None };
            field.content.cases().into_iter().filter_map(part).collect()
        };
        let (mut kinds, mut found) = (vec![from], Vec::new());
        for name in names {
            let mut inner = Vec::new();
            for kind in kinds {
                let Type { fields, instances, .. } = &self.types[kind];
                if name == "_root" {
                    inner.push(MESSAGE);
                } else if name == "_parent" {
                    let holds = |outer: &usize| {
                        self.types[*outer].fields.iter().any(|field| parts(field).contains(&kind))
                    };
                    inner.extend((0..self.types.len()).filter(holds));
                } else if let Some((_, value)) = instances.iter().find(|(id, _)| id == name) {
                    found.push(Referent::Instance(kind, value));
                } else if let Some(at) = fields.iter().position(|field| field.id == *name) {
                    found.push(Referent::Field(kind, at));
                    inner.extend(parts(&fields[at]));
                }
            }
            inner.sort_unstable();
            inner.dedup();
            kinds = inner;
        }
        found
    }

    /// Finds an enum by its name, from the type where it is used outwards.
    pub fn find_enum(&self, from: usize, names: &[String]) -> Option<usize> {
        let (last, types) = names.split_last()?;
        let scope = if types.is_empty() { None } else { Some(self.find_type(from, types)?) };
        let named = |scope| self.enums.iter().position(|found| found.scope == scope && found.name == *last);
        match scope {
            Some(scope) => named(scope),
            None => self.scopes(from).find_map(named),
        }
    }

    /// Finds a type by its name, from the type where it is used outwards.
    pub fn find_type(&self, from: usize, names: &[String]) -> Option<usize> {
        let (first, rest) = names.split_first()?;
        let inside = |scope, name: &String| {
            self.types.iter().position(|found| found.scope == Some(scope) && found.name == *name)
        };
        let first = self.scopes(from).find_map(|scope| inside(scope, first))?;
        rest.iter().try_fold(first, inside)
    }

    fn scopes(&self, from: usize) -> impl Iterator<Item = usize> {
        std::iter::successors(Some(from), |scope| self.types.get(*scope)?.scope)
    }
}
