//! Decoded message values, with text and JSON output.

use std::fmt::{self, Write as _};

/// A decoded message, or one of its fields.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Number(i128),
    /// An enum value: the number and its name.
    Named(i128, &'static str),
    Fraction(f64),
    Text(String),
    Bytes(Vec<u8>),
    List(Vec<Self>),
    /// A secret value, redacted in both text and JSON output.
    Secret(Box<Self>),
    /// The named fields of a nested type, in wire order.
    Part(Vec<(String, Self)>),
}

/// Maximum number of bytes of a value shown in text output.
const SHOWN_BYTES_MAX: usize = 32;

impl Value {
    /// Returns the named field, if this value is a [`Self::Part`].
    #[must_use]
    pub fn get(&self, field: &str) -> Option<&Self> {
        match self {
            Self::Part(fields) => fields.iter().find(|(id, _)| id == field).map(|(_, value)| value),
            _ => None,
        }
    }

    /// Returns whether this value, or any nested field, is a known enum value.
    pub(crate) fn has_name(&self) -> bool {
        match self {
            Self::Part(fields) => fields.iter().any(|(_, value)| value.has_name()),
            value => matches!(value, Self::Named(..)),
        }
    }

    /// Unwraps a secret so that expressions can use its value. Other values are returned as is.
    pub(crate) fn revealed(&self) -> &Self {
        match self {
            Self::Secret(value) => value,
            value => value,
        }
    }

    /// Serializes the value as JSON, with bytes as hex strings and enum values as their names.
    #[must_use]
    pub fn to_json(&self) -> String {
        let mut json = String::new();
        self.write_json(&mut json);
        json
    }

    fn write_json(&self, json: &mut String) {
        match self {
            Self::Number(number) => json.push_str(&number.to_string()),
            Self::Named(_, name) => write_text(json, name),
            Self::Fraction(fraction) if fraction.is_finite() => json.push_str(&format!("{fraction:?}")),
            Self::Fraction(_) | Self::Secret(_) => json.push_str("null"),
            Self::Text(text) => write_text(json, text),
            Self::Bytes(bytes) => write_text(json, &hexadecimal(bytes)),
            Self::List(values) => {
                json.push('[');
                for (at, value) in values.iter().enumerate() {
                    json.push_str(if at > 0 { "," } else { "" });
                    value.write_json(json);
                }
                json.push(']');
            }
            Self::Part(fields) => {
                json.push('{');
                for (at, (id, value)) in fields.iter().enumerate() {
                    json.push_str(if at > 0 { "," } else { "" });
                    write_text(json, id);
                    json.push(':');
                    value.write_json(json);
                }
                json.push('}');
            }
        }
    }
}

fn hexadecimal(bytes: &[u8]) -> String {
    bytes.iter().fold(String::with_capacity(2 * bytes.len()), |mut text, byte| {
        // Writing to a string can't fail.
        let _ = write!(text, "{byte:02x}");
        text
    })
}

fn write_text(json: &mut String, text: &str) {
    json.push('"');
    for letter in text.chars() {
        match letter {
            '"' => json.push_str("\\\""),
            '\\' => json.push_str("\\\\"),
            letter if letter < ' ' => json.push_str(&format!("\\u{:04x}", u32::from(letter))),
            letter => json.push(letter),
        }
    }
    json.push('"');
}

/// Formats the value on one line, truncating long byte strings and text.
impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cut = |bytes: usize| {
            if bytes > SHOWN_BYTES_MAX { format!("… ({bytes} bytes)") } else { String::new() }
        };
        match self {
            Self::Number(number) => write!(f, "{number}"),
            Self::Named(_, name) => f.write_str(name),
            Self::Secret(_) => f.write_str("<secret>"),
            Self::Fraction(fraction) => write!(f, "{fraction}"),
            Self::Text(text) => {
                let shown: String = text.chars().take(SHOWN_BYTES_MAX).collect();
                write!(f, "{shown:?}{}", cut(text.len()))
            }
            Self::Bytes(bytes) => {
                let shown = &bytes[..bytes.len().min(SHOWN_BYTES_MAX)];
                write!(f, "[{}]{}", hexadecimal(shown), cut(bytes.len()))
            }
            Self::List(values) => {
                f.write_str("[")?;
                for (at, value) in values.iter().enumerate() {
                    write!(f, "{}{value}", if at > 0 { ", " } else { "" })?;
                }
                f.write_str("]")
            }
            Self::Part(fields) => {
                f.write_str("{")?;
                for (at, (id, value)) in fields.iter().enumerate() {
                    write!(f, "{}{id}: {value}", if at > 0 { ", " } else { "" })?;
                }
                f.write_str("}")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_written_as_json() {
        let value = Value::Part(vec![
            (
                "a".to_owned(),
                Value::List(vec![Value::Number(-1), Value::Named(2, "two"), Value::Fraction(0.5)]),
            ),
            ("b".to_owned(), Value::Text("\"\\\n".to_owned())),
            ("c".to_owned(), Value::Bytes(vec![0, 255])),
        ]);
        let json: serde_json::Value = serde_json::from_str(&value.to_json()).unwrap();
        assert_eq!(json, serde_json::json!({"a": [-1, "two", 0.5], "b": "\"\\\n", "c": "00ff"}));
        assert_eq!(value.to_string(), r#"{a: [-1, two, 0.5], b: "\"\\\n", c: [00ff]}"#);
    }
}
