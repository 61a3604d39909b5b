//! The data model of a parsed description. Type and enum names are resolved, but expressions are not compiled yet.

use segue_core::{Release, Side};

use crate::{
    number::NumberType,
    read::{diagnostic::Place, expression::Expression},
};

#[derive(Debug)]
pub struct Model {
    pub id: String,
    /// The releases that the description covers, from oldest to newest.
    pub releases: Vec<ReleaseEntry>,
    /// All types. The first is the top-level message type.
    pub types: Vec<Type>,
    pub enums: Vec<Enumeration>,
    pub answers: Option<Answers>,
    pub unframed: Vec<Unframed>,
    pub has_from_dialer: bool,
    pub has_request: bool,
}

/// Index of the top-level message type in [`Model::types`].
pub const MESSAGE: usize = 0;

#[derive(Debug)]
pub struct ReleaseEntry {
    pub release: Release,
    pub number: i128,
    /// The release's identifier in the `releases` enum.
    pub id: String,
}

#[derive(Debug)]
pub struct Type {
    pub name: String,
    pub place: Place,
    /// Index of the enclosing type in which this type is defined.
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
    /// The field's padding, set by `pad-right` or by `strz` with a `size`.
    pub fill: Option<Fill>,
    /// Index in [`Model::enums`] of the enum for this field's values.
    pub values: Option<usize>,
    pub rules: Rules,
}

#[derive(Debug)]
pub enum Repeat {
    Once,
    Count(Expression),
    /// Repeats until the condition holds. The condition refers to the current element as `_`.
    Until(Expression),
    ToEnd,
}

#[derive(Debug)]
pub enum Size {
    /// No explicit size: the content is self-delimiting.
    Own,
    Of(Expression),
    ToEnd,
}

#[derive(Clone, Debug)]
pub enum Content {
    Number(NumberType),
    Bytes,
    Text,
    /// A NUL-terminated string.
    TerminatedText,
    Constant(Vec<u8>),
    /// A nested type, given by its index in [`Model::types`].
    Part(usize),
    Switch(Box<Switch>),
}

impl Content {
    /// Returns the content of every case of a type switch, or just `self` if it isn't a switch.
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

    /// Returns whether this content, or every case of it if it is a switch, is a number that satisfies the predicate.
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

/// The padding that extends a text or byte field to its declared size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fill {
    pub byte: u8,
    /// Whether the first occurrence of `byte` terminates the content, regardless of what follows.
    pub is_terminator: bool,
}

impl Fill {
    /// Returns the bytes with the padding stripped.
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
    /// Whether values missing from the enum pass through unchanged.
    pub passes_unknown: bool,
    /// Value ranges that exist only in some releases.
    pub ranges: Vec<ValueRange>,
    /// Values that announce the sender's release.
    pub announced: Vec<Announced>,
    pub checksum: Option<Checksum>,
    /// Whether the value must be redacted from all output shown to operators.
    pub is_secret: bool,
}

#[derive(Debug)]
pub enum DefaultValue {
    Expression(Expression),
    Float(f64),
    Bytes(Vec<u8>),
}

/// How to handle content that the receiver can't represent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LossRule {
    /// Content that the receiver can't represent causes the link to be refused.
    #[default]
    Refuse,
    /// The content is dropped only if the operator allows data loss. Holds the loss kind.
    Loss(&'static str),
    /// The content is always dropped, and counted under the given loss kind.
    Omit(&'static str),
    /// The content is dropped without being counted as a loss.
    Silent,
}

/// The range of field values with which a node announces that it runs `release`.
#[derive(Clone, Copy, Debug)]
pub struct Announced {
    pub release: usize,
    pub min: i128,
    pub max: i128,
    /// The value to write when announcing this release.
    pub write: i128,
}

#[derive(Debug)]
pub struct Checksum {
    pub algorithm: ChecksumAlgorithm,
    /// Indices of the covered fields, which belong to the same type as the checksum.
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

    /// Converts a checksum field's value, which may be signed, to the unsigned checksum.
    pub const fn unsigned(self, value: i128) -> u64 {
        value as u64 & u64::MAX >> (64 - 8 * self.bytes())
    }
}

#[derive(Debug)]
pub struct Enumeration {
    pub name: String,
    /// Index of the type in which the enum is defined.
    pub scope: usize,
    pub values: Vec<EnumValue>,
}

#[derive(Debug)]
pub struct EnumValue {
    pub number: i128,
    /// Name of the enum value. It is `'static` because it is also used as a metric label.
    pub id: &'static str,
    /// Index in [`Model::releases`] of the release that introduced the value.
    pub since: Option<usize>,
    /// Index of the release that removed the value.
    pub before: Option<usize>,
    /// The value to send instead to releases that lack this one.
    pub instead: Option<i128>,
    pub loss: LossRule,
    /// If set, only this side of a connection sends the value.
    pub from: Option<Side>,
}

/// A range of field values that exists only in some releases.
#[derive(Clone, Copy, Debug)]
pub struct ValueRange {
    pub min: i128,
    pub max: i128,
    pub since: Option<usize>,
    pub before: Option<usize>,
    /// The value to send instead to releases that lack this range.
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

/// Rules for matching replies to their requests (`-segue-answers`).
#[derive(Debug)]
pub struct Answers {
    pub question: Option<Expression>,
    pub answer: Option<Expression>,
    pub by: Option<Expression>,
    pub kind: Expression,
}

/// A section of the stream that isn't framed as messages (`-segue-unframed`).
#[derive(Debug)]
pub struct Unframed {
    pub after: Expression,
    /// The type of the section's first value.
    pub first: Option<usize>,
    /// The type of all subsequent values. If `None`, the section is treated as opaque bytes.
    pub each: Option<usize>,
    pub until: Vec<u8>,
}

/// A field or instance that an expression refers to, along with the index of the type that declares it.
pub enum Referent<'a> {
    Field(usize, usize),
    Instance(usize, &'a Expression),
}

impl Model {
    pub fn has_secrets(&self) -> bool {
        self.types.iter().flat_map(|kind| &kind.fields).any(|field| field.rules.is_secret)
    }

    /// Resolves a path used in an expression within type `from`. A path through a switch or `_parent` can refer to several fields.
    pub fn resolve(&self, from: usize, names: &[String]) -> Vec<Referent<'_>> {
        let parts = |field: &Field| -> Vec<usize> {
            let part = |case: &Content| if let Content::Part(kind) = case { Some(*kind) } else { None };
            field.content.cases().into_iter().filter_map(part).collect()
        };
        let mut kinds = vec![from];
        let mut found = Vec::new();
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

    /// Looks up an enum by name, searching outward from the scope of type `from`.
    pub fn find_enum(&self, from: usize, names: &[String]) -> Option<usize> {
        let (last, types) = names.split_last()?;
        let scope = if types.is_empty() { None } else { Some(self.find_type(from, types)?) };
        let named = |scope| self.enums.iter().position(|found| found.scope == scope && found.name == *last);
        match scope {
            Some(scope) => named(scope),
            None => self.scopes(from).find_map(named),
        }
    }

    /// Looks up a type by name, searching outward from the scope of type `from`.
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
