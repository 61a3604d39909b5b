//! Parses YAML into a tree of nodes annotated with source locations.
//!
//! Scalars keep their source text and quoting, because Kaitai treats `0x10` and `16` as the same value but `"16"` as a different
//! one.

use saphyr_parser::{Event, Parser, ScalarStyle, Span};

use crate::read::diagnostic::{Diagnostics, Place};

/// Maximum nesting depth of lists and maps in a file.
const DEPTH_MAX: usize = 64;

#[derive(Clone, Debug)]
pub struct Node {
    pub place: Place,
    pub value: Value,
}

#[derive(Clone, Debug)]
pub enum Value {
    Scalar {
        text: String,
        /// Whether the scalar was quoted. A quoted scalar is never a number.
        is_quoted: bool,
    },
    List(Vec<Node>),
    Map(Vec<Entry>),
}

#[derive(Clone, Debug)]
pub struct Entry {
    pub key: String,
    pub place: Place,
    pub value: Node,
}

impl Node {
    pub fn text(&self) -> Option<&str> {
        match &self.value {
            Value::Scalar { text, .. } => Some(text),
            _ => None,
        }
    }

    pub fn list(&self) -> Option<&[Self]> {
        match &self.value {
            Value::List(items) => Some(items),
            _ => None,
        }
    }

    pub fn map(&self) -> Option<&[Entry]> {
        match &self.value {
            Value::Map(entries) => Some(entries),
            _ => None,
        }
    }

    pub fn get(&self, key: &str) -> Option<&Self> {
        self.map()?.iter().find(|entry| entry.key == key).map(|entry| &entry.value)
    }
}

/// A list or map that is still being parsed.
enum Open {
    List(Place, Vec<Node>),
    Map(Place, Vec<Entry>, Option<(String, Place)>),
}

/// Returns the file's only document, or `None` if it can't be read.
pub fn read(text: &str, diagnostics: &mut Diagnostics) -> Option<Node> {
    let mut open: Vec<Open> = Vec::new();
    let mut root = None;
    for event in Parser::new_from_str(text) {
        let (event, span) = match event {
            Ok(event) => event,
            Err(error) => {
                let at = error.marker();
                let place = Place { line: at.line(), column: at.col() + 1 };
                diagnostics.add(
                    place,
                    format!("this is no YAML: {}", error.info()),
                    "look at the indentation, and put texts with `: ` or ` #` into quotes",
                );
                return None;
            }
        };
        let place = place(&span);
        let node = match event {
            Event::SequenceStart(..) => {
                open.push(Open::List(place, Vec::new()));
                None
            }
            Event::MappingStart(..) => {
                open.push(Open::Map(place, Vec::new(), None));
                None
            }
            Event::SequenceEnd | Event::MappingEnd => open.pop().map(|closed| match closed {
                Open::List(place, items) => Node { place, value: Value::List(items) },
                Open::Map(place, entries, _) => Node { place, value: Value::Map(entries) },
            }),
            Event::Scalar(text, style, ..) => Some(Node {
                place,
                value: Value::Scalar { text: text.into_owned(), is_quoted: style != ScalarStyle::Plain },
            }),
            Event::Alias(_) => {
                diagnostics.add(place, "references (`*name`) are not supported", "write the part out");
                return None;
            }
            Event::DocumentStart(_) if root.is_some() => {
                diagnostics.add(place, "the file has a second document", "use one file for each protocol");
                return None;
            }
            _ => None,
        };
        if open.len() > DEPTH_MAX {
            diagnostics.add(
                place,
                format!("the nesting is deeper than {DEPTH_MAX} levels"),
                "put inner types into the `types` of the top level",
            );
            return None;
        }
        let Some(node) = node else { continue };
        match open.last_mut() {
            None => root = Some(node),
            Some(Open::List(_, items)) => items.push(node),
            Some(Open::Map(_, entries, key)) => add_to_map(entries, key, node, diagnostics)?,
        }
    }
    if root.is_none() {
        diagnostics.add(
            Place { line: 1, column: 1 },
            "the file is empty",
            "begin with `meta:`, as in the example in docs/described.md",
        );
    }
    root
}

/// Adds a node to a map under construction, either as the next key or as the value of the pending key.
fn add_to_map(
    entries: &mut Vec<Entry>,
    key: &mut Option<(String, Place)>,
    node: Node,
    diagnostics: &mut Diagnostics,
) -> Option<()> {
    if let Some((key, place)) = key.take() {
        if let Some(first) = entries.iter().find(|entry| entry.key == key) {
            diagnostics.add(
                place,
                format!("`{key}` stands here a second time; the first is in line {}", first.place.line),
                "keep one of the two, or give one another name",
            );
        }
        entries.push(Entry { key, place, value: node });
        return Some(());
    }
    match node.value {
        Value::Scalar { text, .. } => *key = Some((text, node.place)),
        _ => {
            diagnostics.add(
                node.place,
                "a list or a map can't be a key",
                "use a name or a number as the key",
            );
            return None;
        }
    }
    Some(())
}

fn place(span: &Span) -> Place {
    Place { line: span.start.line(), column: span.start.col() + 1 }
}
