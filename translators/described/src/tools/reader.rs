//! Decodes a message by interpreting the description directly, independently of the compiled plan. Tests check the two
//! implementations against each other.

use segue_core::Side;

use crate::{
    compile::{binary, unary},
    constants::compare,
    model::{Content, Field, MESSAGE, Model, Repeat, Size, Type},
    number::NumberType,
    read::expression::{Expression, Operator, Term},
    tools::{
        remark::{Remark, wrong_checksums},
        value::Value,
    },
    translate::EMPTY_ELEMENTS_MAX,
};

/// Values for the description's top-level `params`.
#[derive(Clone, Copy)]
pub struct Parameters {
    /// The number that the description assigns to the release.
    pub release: i128,
    pub from: Side,
    pub request: i128,
}

/// Decodes a message, or a top-level value from an unframed section.
pub fn read_value(
    model: &Model,
    kind: usize,
    parameters: Parameters,
    hides_secrets: bool,
    data: &[u8],
) -> Read<(Value, Vec<Remark>)> {
    let scopes = if kind == MESSAGE { Vec::new() } else { vec![Scope { kind: MESSAGE, fields: Vec::new() }] };
    let mut reader = Reader { model, data, parameters, hides_secrets, scopes, remarks: Vec::new() };
    let value = reader.part(kind, &mut Range::of(0, data.len()))?;
    Ok((value, reader.remarks))
}

struct Reader<'a> {
    model: &'a Model,
    data: &'a [u8],
    parameters: Parameters,
    hides_secrets: bool,
    /// Stack of the enclosing types, outermost first.
    scopes: Vec<Scope>,
    remarks: Vec<Remark>,
}

struct Scope {
    kind: usize,
    fields: Vec<(String, Value)>,
}

/// The unread bytes of a nested type.
#[derive(Clone, Copy)]
struct Range {
    /// Offset at which the nested type starts.
    first: usize,
    begin: usize,
    /// Number of bits already read from the byte at `begin`.
    bits: usize,
    end: usize,
}

impl Range {
    fn of(begin: usize, bytes: usize) -> Self {
        Self { first: begin, begin, bits: 0, end: begin + bytes }
    }

    fn take<'a>(&mut self, data: &'a [u8], bytes: usize) -> Read<&'a [u8]> {
        let begin = self.begin;
        if bytes > self.end - begin {
            return Err("the part ends too early".to_owned());
        }
        self.begin += bytes;
        Ok(&data[begin..self.begin])
    }

    fn rest<'a>(&mut self, data: &'a [u8]) -> Read<&'a [u8]> {
        self.take(data, self.end - self.begin)
    }
}

type Read<T> = Result<T, String>;

impl<'a> Reader<'a> {
    fn part(&mut self, kind: usize, range: &mut Range) -> Read<Value> {
        self.scopes.push(Scope { kind, fields: Vec::new() });
        let model: &'a Model = self.model;
        let fields = &model.types[kind].fields;
        // The bytes of each field.
        let data = self.data;
        let mut spans = vec![&data[..0]; fields.len()];
        for (field, span) in fields.iter().zip(&mut spans) {
            let begin = range.begin;
            if let Some(condition) = &field.condition
                && self.number(condition, *range)? == 0
            {
                continue;
            }
            let is_hidden = self.hides_secrets && field.rules.is_secret;
            let remarks = self.remarks.len();
            let value = self.field(field, range).map_err(|error| format!("`{}`: {error}", field.id))?;
            *span = &data[begin..range.begin];
            if is_hidden {
                self.remarks.truncate(remarks);
            }
            if let (Some(scope), Some(value)) = (self.scopes.last_mut(), value) {
                let value = if is_hidden { Value::Secret(Box::new(value)) } else { value };
                scope.fields.push((field.id.clone(), value));
            }
        }
        let values = self.scopes.pop().map(|scope| scope.fields).unwrap_or_default();
        self.remarks.extend(wrong_checksums(fields, &values, &spans));
        Ok(Value::Part(values))
    }

    fn field(&mut self, field: &'a Field, range: &mut Range) -> Read<Option<Value>> {
        let (count, until) = match &field.repeat {
            Repeat::Once => return self.element(field, range),
            Repeat::ToEnd => (None, None),
            Repeat::Count(count) => (Some(self.number(count, *range)?), None),
            Repeat::Until(until) => (None, Some(until)),
        };
        let mut values = Vec::new();
        let mut read = 0;
        let mut empty = 0;
        let mut is_last = false;
        while !is_last && count.map_or(until.is_some() || range.begin < range.end, |count| read < count) {
            let begin = range.begin;
            let mut element = self.element(field, range)?;
            if let Some(until) = until {
                let depth = self.scopes.len() - 1;
                self.scopes[depth].fields.push(("_".to_owned(), element.ok_or("an element has no type")?));
                is_last = self.number(until, *range)? != 0;
                element = self.scopes[depth].fields.pop().map(|(_, element)| element);
            }
            values.extend(element);
            (read, empty) = (read + 1, empty + usize::from(range.begin == begin));
            if empty > EMPTY_ELEMENTS_MAX {
                return Err(format!("the list has more than {EMPTY_ELEMENTS_MAX} elements without bytes"));
            }
        }
        Ok(Some(Value::List(values)))
    }

    /// Reads one element of a field. Returns `None` if the field is unsized and no case of its switched `type` matches.
    fn element(&mut self, field: &'a Field, range: &mut Range) -> Read<Option<Value>> {
        let mut content = &field.content;
        while let Content::Switch(switch) = content {
            let on = self.value(&switch.on, *range)?;
            let mut chosen = switch.default.as_ref();
            for (value, content) in &switch.cases {
                if same(&self.value(value, *range)?, &on) {
                    chosen = Some(content);
                    break;
                }
            }
            match chosen {
                Some(chosen) => content = chosen,
                None if matches!(field.size, Size::Own) => return Ok(None),
                None => content = &Content::Bytes,
            }
        }
        let size = match &field.size {
            Size::Own => return self.content(field, content, range).map(Some),
            Size::ToEnd => range.end - range.begin,
            Size::Of(size) => {
                let size = self.number(size, *range)?;
                usize::try_from(size)
                    .ok()
                    .filter(|size| *size <= range.end - range.begin)
                    .ok_or("the size is wrong")?
            }
        };
        let mut inner = Range::of(range.begin, size);
        range.begin += size;
        let value = self.content(field, content, &mut inner)?;
        if inner.begin < inner.end {
            let bytes = inner.rest(self.data)?.to_vec();
            self.remarks.push(Remark::Undescribed { field: field.id.clone(), bytes });
        }
        Ok(Some(value))
    }

    fn content(&mut self, field: &Field, content: &'a Content, range: &mut Range) -> Read<Value> {
        Ok(match content {
            Content::Number(number) => {
                let found = number.read(&self.data[range.begin..range.end], range.bits);
                let (value, end) = found.ok_or("the part ends too early")?;
                (range.begin, range.bits) = (range.begin + end / 8, end % 8);
                self.named(field, *number, value)
            }
            Content::Constant(bytes) => {
                let begin = range.begin;
                let sent = range.take(self.data, bytes.len())?;
                compare(begin, bytes, sent)?;
                Value::Bytes(sent.to_vec())
            }
            Content::Bytes | Content::Text => {
                let rest = range.rest(self.data)?;
                let bytes = field.fill.map_or(rest, |fill| fill.content(rest));
                match content {
                    Content::Text => Value::Text(String::from_utf8_lossy(bytes).into_owned()),
                    _ => Value::Bytes(bytes.to_vec()),
                }
            }
            Content::TerminatedText => {
                let rest = &self.data[range.begin..range.end];
                let end = rest.iter().position(|byte| *byte == 0).ok_or("the text has no end")?;
                let text = range.take(self.data, end + 1)?;
                Value::Text(String::from_utf8_lossy(&text[..end]).into_owned())
            }
            Content::Part(kind) => self.part(*kind, range)?,
            Content::Switch(_) => Value::Bytes(Vec::new()),
        })
    }

    fn named(&self, field: &Field, number: NumberType, value: i128) -> Value {
        if number.is_float {
            return Value::Fraction(match number.bytes {
                4 => f64::from(f32::from_bits(value as u32)),
                _ => f64::from_bits(value as u64),
            });
        }
        match field.values.and_then(|values| self.model.enums[values].value(value)) {
            Some(known) => Value::Named(value, known.id),
            None => Value::Number(value),
        }
    }

    fn number(&self, expression: &Expression, range: Range) -> Read<i128> {
        match self.value(expression, range)? {
            Value::Number(number) | Value::Named(number, _) => Ok(number),
            _ => Err("a number is expected".to_owned()),
        }
    }

    fn value(&self, expression: &Expression, range: Range) -> Read<Value> {
        self.value_in(expression, self.scopes.len().saturating_sub(1), range)
    }

    /// Evaluates an expression in the scope of the enclosing type at `depth`.
    fn value_in(&self, expression: &Expression, depth: usize, range: Range) -> Read<Value> {
        let number = |part: &Expression| match self.value_in(part, depth, range)? {
            Value::Number(number) | Value::Named(number, _) => Ok(number),
            _ => Err("a number is expected".to_owned()),
        };
        let computed = match &expression.term {
            Term::Number(value) => Some(*value),
            Term::Bool(value) => Some(i128::from(*value)),
            Term::Text(text) => return Ok(Value::Text(text.clone())),
            Term::Path(names) => return self.path(names, depth, range),
            Term::EnumValue(names) => {
                let kind = self.scopes.get(depth).map_or(MESSAGE, |scope| scope.kind);
                let (value, owner) = names.split_last().ok_or("a name is missing")?;
                let found = self.model.find_enum(kind, owner);
                let values = found.and_then(|found| self.model.enums.get(found)).map(|found| &found.values);
                values
                    .and_then(|values| values.iter().find(|known| known.id == value))
                    .map(|known| known.number)
            }
            Term::Property(inner, _) => Some(number(inner)?),
            Term::Unary(operator, inner) => unary(*operator, number(inner)?),
            Term::Binary(operator, left, right) => match operator {
                Operator::And if number(left)? == 0 => Some(0),
                Operator::Or if number(left)? != 0 => Some(1),
                Operator::Equal | Operator::Unequal => {
                    let is_same =
                        same(&self.value_in(left, depth, range)?, &self.value_in(right, depth, range)?);
                    Some(i128::from(is_same == (*operator == Operator::Equal)))
                }
                _ => binary(*operator, number(left)?, number(right)?),
            },
            Term::Choice(parts) => {
                let [condition, first, second] = &**parts;
                let chosen = if number(condition)? != 0 { first } else { second };
                return self.value_in(chosen, depth, range);
            }
        };
        computed.map(Value::Number).ok_or_else(|| "a calculation has no result".to_owned())
    }

    fn path(&self, names: &[String], mut depth: usize, range: Range) -> Read<Value> {
        let mut names = names.iter().map(String::as_str).peekable();
        while let Some(name) = names.next() {
            match name {
                "_root" => depth = 0,
                "_parent" => depth = depth.checked_sub(1).ok_or("the message has no `_parent`")?,
                "_io" if names.peek() == Some(&"pos") => {
                    return Ok(Value::Number((range.begin - range.first) as i128));
                }
                "_io" => return Ok(Value::Number(i128::from(range.begin >= range.end))),
                _ => {
                    let scope = self.scopes.get(depth).ok_or("there is no such part")?;
                    let kind: &Type = &self.model.types[scope.kind];
                    let parameter = match name {
                        _ if scope.kind != MESSAGE => None,
                        "release" => Some(self.parameters.release),
                        "from_dialer" => Some(i128::from(self.parameters.from == Side::Dialer)),
                        "request" => Some(self.parameters.request),
                        _ => None,
                    };
                    let Some((_, field)) = scope.fields.iter().find(|(id, _)| id == name) else {
                        return match (parameter, kind.instances.iter().find(|(id, _)| id == name)) {
                            (Some(parameter), _) => Ok(Value::Number(parameter)),
                            (None, Some((_, instance))) => self.value_in(instance, depth, range),
                            (None, None) => Err(format!("there is no `{name}`")),
                        };
                    };
                    let mut value = field.revealed();
                    // A number has only properties that are the number itself.
                    while let (Value::Part(_), Some(name)) = (value, names.next()) {
                        value = value.get(name).ok_or_else(|| format!("there is no `{name}`"))?.revealed();
                    }
                    return Ok(value.clone());
                }
            }
        }
        Err("a name is missing".to_owned())
    }
}

/// Compares two values using Kaitai's semantics, where enum values compare by number.
fn same(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Number(one) | Value::Named(one, _), Value::Number(other) | Value::Named(other, _)) => {
            one == other
        }
        (Value::Text(text), Value::Bytes(bytes)) | (Value::Bytes(bytes), Value::Text(text)) => {
            text.as_bytes() == &**bytes
        }
        _ => one == other,
    }
}
