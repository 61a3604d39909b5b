//! TOML tables that track the position of each value, so that every error can report its line and key.
//!
//! The tables are read by hand because `Deserialize` stops at the first error and does not report the key.

use std::{collections::BTreeMap, ops::Range};

use toml::{
    Spanned,
    de::{DeTable, DeValue},
};

use super::problem::{Problems, did_you_mean};

/// A value together with its position in the file.
#[derive(Clone, Debug)]
pub(super) struct Located<T> {
    pub value: T,
    /// One-based line number.
    pub line: usize,
    /// Table, key and value as written: `[node] store = "127.0.0.1:6401"`.
    pub place: String,
}

impl<T> Located<T> {
    pub(super) fn problem(&self, problems: &mut Problems, message: impl Into<String>) {
        problems.add(self.line, &self.place, message);
    }

    pub(super) fn warning(&self, problems: &mut Problems, message: impl Into<String>) {
        problems.warn(self.line, &self.place, message);
    }
}

/// A table in the config file. Keys are consumed one by one, and [`Section::finish`] reports any that remain as unknown.
pub(super) struct Section<'i> {
    text: &'i str,
    /// The table header, such as `[node]` or `[[link]]`, or `top level` for the root table.
    title: String,
    line: usize,
    entries: BTreeMap<String, (Range<usize>, Spanned<DeValue<'i>>)>,
    /// Keys that have been looked up so far, used as suggestions for an unknown key.
    known: Vec<&'static str>,
}

impl<'i> Section<'i> {
    /// Parses the root table. Reports only the first syntax error, because later ones are usually caused by it.
    pub(super) fn root(text: &'i str, problems: &mut Problems) -> Option<Self> {
        let (table, errors) = DeTable::parse_recoverable(text);
        let start = |error: &toml::de::Error| error.span().map_or(0, |span| span.start);
        if let Some(first) = errors.iter().min_by_key(|error| start(error)) {
            let message = first.message().split_whitespace().collect::<Vec<_>>().join(" ");
            problems.add(line_of(text, start(first)), "TOML syntax", message);
            return None;
        }
        Some(Self::new(text, "top level".to_owned(), 1, table.into_inner()))
    }

    fn new(text: &'i str, title: String, line: usize, table: DeTable<'i>) -> Self {
        let entries =
            table.into_iter().map(|(key, value)| (key.get_ref().to_string(), (key.span(), value))).collect();
        Self { text, title, line, entries, known: Vec::new() }
    }

    pub(super) fn line(&self) -> usize {
        self.line
    }

    pub(super) fn has_array(&self, key: &str) -> bool {
        self.entries.get(key).is_some_and(|(_, value)| value.get_ref().is_array())
    }

    pub(super) fn has(&self, key: &str) -> bool {
        self.entries.contains_key(key)
    }

    /// Adds keys to the suggestions for a mistyped key, without looking them up.
    pub(super) fn allow(&mut self, keys: &[&'static str]) {
        self.known.extend(keys);
    }

    /// Consumes the table `[key]`.
    pub(super) fn table(&mut self, key: &'static str, problems: &mut Problems) -> Option<Self> {
        let (span, value) = self.take(key)?;
        self.sub_table(format!("[{key}]"), span, value, problems)
    }

    /// Consumes the subtable `key` of this table, such as `[upgrade.host]` within `[upgrade]`.
    pub(super) fn inner_table(&mut self, key: &'static str, problems: &mut Problems) -> Option<Self> {
        let (span, value) = self.take(key)?;
        let title = format!("[{}.{key}]", self.title.trim_matches(['[', ']']));
        self.sub_table(title, span, value, problems)
    }

    /// Consumes the array of tables `[[key]]`, in file order.
    pub(super) fn tables(&mut self, key: &'static str, problems: &mut Problems) -> Vec<Self> {
        let Some((span, value)) = self.take(key) else { return Vec::new() };
        let title = format!("[[{key}]]");
        match value.into_inner() {
            DeValue::Array(items) => items
                .into_iter()
                .filter_map(|item| self.sub_table(title.clone(), item.span(), item, problems))
                .collect(),
            other => {
                let line = line_of(self.text, span.start);
                let message = format!("expected tables headed {title}, found {}", kind_of(&other));
                problems.add(line, format!("[{key}]"), message);
                Vec::new()
            }
        }
    }

    fn sub_table(
        &self,
        title: String,
        span: Range<usize>,
        value: Spanned<DeValue<'i>>,
        problems: &mut Problems,
    ) -> Option<Self> {
        let line = line_of(self.text, span.start);
        match value.into_inner() {
            DeValue::Table(table) => Some(Self::new(self.text, title, line, table)),
            other => {
                problems.add(
                    line,
                    &title,
                    format!("expected a table headed {title}, found {}", kind_of(&other)),
                );
                None
            }
        }
    }

    /// Consumes a string and parses it. `expected` describes a valid value in error messages.
    pub(super) fn text<T, E: ToString>(
        &mut self,
        key: &'static str,
        expected: &str,
        parse: impl FnOnce(&str) -> Result<T, E>,
        problems: &mut Problems,
    ) -> Option<Located<T>> {
        let (found, value) = self.value(key)?;
        let Some(text) = value.as_str() else {
            found.problem(
                problems,
                format!("expected a string in quotes, {expected}; found {}", kind_of(&value)),
            );
            return None;
        };
        match parse(text) {
            Ok(value) => Some(Located { value, line: found.line, place: found.place }),
            Err(message) => {
                found.problem(problems, message.to_string());
                None
            }
        }
    }

    /// Like [`Section::text`], but reports an error if the key is missing.
    pub(super) fn required_text<T, E: ToString>(
        &mut self,
        key: &'static str,
        expected: &str,
        parse: impl FnOnce(&str) -> Result<T, E>,
        problems: &mut Problems,
    ) -> Option<Located<T>> {
        if !self.has(key) {
            problems.add(
                self.line,
                &self.title,
                format!("the key \"{key}\" is missing; expected {expected}"),
            );
        }
        self.text(key, expected, parse, problems)
    }

    /// Consumes an integer within `range`. `unit` is the unit shown in error messages.
    pub(super) fn number(
        &mut self,
        key: &'static str,
        unit: &str,
        range: std::ops::RangeInclusive<u64>,
        problems: &mut Problems,
    ) -> Option<u64> {
        self.integer(key, &format!("a whole number of {unit}"), range, problems)
    }

    /// Consumes an integer within `range`. `expected` describes the value in error messages, for example "a port".
    pub(super) fn integer(
        &mut self,
        key: &'static str,
        expected: &str,
        range: std::ops::RangeInclusive<u64>,
        problems: &mut Problems,
    ) -> Option<u64> {
        let (found, value) = self.value(key)?;
        let number = whole_number(&value).filter(|n| range.contains(n));
        if number.is_none() {
            found.problem(problems, format!("expected {expected} from {} to {}", range.start(), range.end()));
        }
        number
    }

    /// Consumes an array of integers within `range`. `unit` is a plural noun for error messages, such as "ports".
    pub(super) fn numbers(
        &mut self,
        key: &'static str,
        unit: &str,
        range: std::ops::RangeInclusive<u64>,
        problems: &mut Problems,
    ) -> Option<Vec<u64>> {
        let low = range.start();
        let high = range.end();
        let expected = format!("expected an array of {unit} from {low} to {high}");
        self.array(key, |value| whole_number(value).filter(|n| range.contains(n)).ok_or(&expected), problems)
    }

    /// Consumes an array of strings and parses each one. `expected` describes valid values in error messages.
    pub(super) fn texts<T, E: ToString>(
        &mut self,
        key: &'static str,
        expected: &str,
        parse: impl Fn(&str) -> Result<T, E>,
        problems: &mut Problems,
    ) -> Option<Vec<T>> {
        let item = |value: &DeValue<'_>| match value.as_str() {
            Some(text) => parse(text).map_err(|message| message.to_string()),
            None => Err(format!("expected an array of strings in quotes, {expected}")),
        };
        self.array(key, item, problems)
    }

    pub(super) fn flag(&mut self, key: &'static str, problems: &mut Problems) -> Option<Located<bool>> {
        let (found, value) = self.value(key)?;
        if value.as_bool().is_none() {
            found.problem(problems, format!("expected true or false; found {}", kind_of(&value)));
        }
        Some(Located { value: value.as_bool()?, line: found.line, place: found.place })
    }

    fn array<T, E: ToString>(
        &mut self,
        key: &'static str,
        item: impl Fn(&DeValue<'_>) -> Result<T, E>,
        problems: &mut Problems,
    ) -> Option<Vec<T>> {
        let (found, value) = self.value(key)?;
        let DeValue::Array(items) = &value else {
            found.problem(problems, format!("expected an array; found {}", kind_of(&value)));
            return None;
        };
        let items: Result<Vec<T>, E> = items.iter().map(|value| item(value.get_ref())).collect();
        items.map_err(|message| found.problem(problems, message.to_string())).ok()
    }

    /// Reports every unconsumed key as unknown.
    pub(super) fn finish(self, problems: &mut Problems) {
        for (key, (span, value)) in &self.entries {
            let (name, shown) = match value.get_ref() {
                DeValue::Table(_) => ("table", format!("[{key}]")),
                DeValue::Array(items) if items.iter().any(|i| i.get_ref().is_table()) => {
                    ("table", format!("[[{key}]]"))
                }
                _ => ("key", format!("{} {key}", self.title)),
            };
            let line = line_of(self.text, span.start);
            let hint = did_you_mean(key, self.known.iter().copied(), || {
                format!("expected one of {}", self.known.join(", "))
            });
            // The value is omitted, because it might be a misplaced password.
            problems.add(line, shown, format!("unknown {name}; {hint}"));
        }
    }

    /// Consumes a value and returns it with its position.
    fn value(&mut self, key: &'static str) -> Option<(Located<()>, DeValue<'i>)> {
        let (span, value) = self.take(key)?;
        let written = excerpt(self.text.get(value.span()).unwrap_or_default());
        let place = format!("{} {key} = {written}", self.title);
        Some((Located { value: (), line: line_of(self.text, span.start), place }, value.into_inner()))
    }

    fn take(&mut self, key: &'static str) -> Option<(Range<usize>, Spanned<DeValue<'i>>)> {
        self.known.push(key);
        self.entries.remove(key)
    }
}

fn whole_number(value: &DeValue<'_>) -> Option<u64> {
    let integer = value.as_integer()?;
    u64::from_str_radix(&integer.as_str().replace('_', ""), integer.radix()).ok()
}

fn line_of(text: &str, at: usize) -> usize {
    let before = text.as_bytes().get(..at).unwrap_or(text.as_bytes());
    before.iter().filter(|b| **b == b'\n').count().saturating_add(1)
}

fn excerpt(written: &str) -> String {
    const SHOWN_CHARS_MAX: usize = 80;
    let line = written.lines().next().unwrap_or_default();
    let mut shown: String = line.chars().take(SHOWN_CHARS_MAX).collect();
    if shown.len() < written.len() {
        shown.push('…');
    }
    shown
}

fn kind_of(value: &DeValue<'_>) -> &'static str {
    match value {
        DeValue::String(_) => "a string",
        DeValue::Integer(_) => "a whole number",
        DeValue::Float(_) => "a number",
        DeValue::Boolean(_) => "true or false",
        DeValue::Datetime(_) => "a date",
        DeValue::Array(_) => "an array",
        DeValue::Table(_) => "a table",
    }
}
