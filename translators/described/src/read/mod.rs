//! Parses a description into a [`Model`] and reports any errors in it.
//!
//! | module | contents |
//! |---|---|
//! | `read` | top-level keys and types |
//! | `fields` | the fields of a type |
//! | `enums` | enums and releases |
//! | `keys` | the supported keys, and suggested alternatives for unsupported ones |

pub(crate) mod diagnostic;
mod enums;
pub(crate) mod expression;
mod fields;
mod keys;
pub(crate) mod yaml;

use std::collections::BTreeSet;

use parking_lot::Mutex;

use crate::model::{Answers, LossRule, MESSAGE, Model, Type, Unframed};
use diagnostic::{Diagnostics, Place};
use expression::Expression;
pub use keys::nearest;
use yaml::{Node, Value};

/// Maximum number of types in a description.
const TYPES_MAX: usize = 10_000;
/// The supported text encodings, a small subset of Kaitai's.
const ENCODINGS: [&str; 2] = ["UTF-8", "ASCII"];

/// Types from Kaitai's format library that Segue implements natively.
const VARINTS: [&str; 2] = ["vlq_base128_le", "vlq_base128_be"];

/// Parses a description. Returns `None` if it contains errors.
pub fn read(text: &str, diagnostics: &mut Diagnostics) -> Option<Model> {
    let root = yaml::read(text, diagnostics)?;
    let mut reader = Reader { diagnostics, drafts: Vec::new(), imports: Vec::new() };
    let model = reader.model(&root);
    model.filter(|_| diagnostics.is_empty())
}

/// A type that has been declared but whose fields haven't been parsed yet.
struct Draft<'a> {
    node: &'a Node,
    is_little: Option<bool>,
    has_little_bits: bool,
    encoding: bool,
}

struct Reader<'a, 'd> {
    diagnostics: &'d mut Diagnostics,
    drafts: Vec<Draft<'a>>,
    imports: Vec<&'a str>,
}

impl<'a> Reader<'a, '_> {
    fn model(&mut self, root: &'a Node) -> Option<Model> {
        if root.map().is_none() {
            self.error(
                root.place,
                "the file is no map",
                "begin with `meta:`, as in the example in docs/described.md",
            );
            return None;
        }
        let mut model = Model {
            id: self.id(root),
            releases: Vec::new(),
            types: Vec::new(),
            enums: Vec::new(),
            answers: None,
            unframed: Vec::new(),
            has_from_dialer: false,
            has_request: false,
        };
        self.outline(&mut model, "message", root.place, root, None);
        enums::read(self, &mut model);
        for at in 0..model.types.len() {
            model.types[at].fields = self.fields(&model, at);
            model.types[at].instances = self.instances(at);
        }
        self.parameters(&mut model, root);
        if let Some(node) = root.get("-segue-answers") {
            model.answers = self.answers(node);
            if !model.has_request {
                self.error(node.place, "the top-level type has no parameter `request`, which would hold the type of the question", "add `- id: request` with `type: u4` to `params`");
            }
        }
        if let Some(node) = root.get("-segue-unframed") {
            let parts = node.list().unwrap_or(std::slice::from_ref(node));
            model.unframed = parts.iter().filter_map(|part| self.unframed(&model, part)).collect();
        }
        Some(model)
    }

    fn id(&mut self, root: &Node) -> String {
        let id = root.get("meta").and_then(|meta| meta.get("id")).and_then(Node::text);
        match id {
            Some(id) if !id.is_empty() => id.to_owned(),
            _ => {
                self.error(root.place, "the description has no name", "add `id: NAME` to `meta`");
                String::new()
            }
        }
    }

    /// Declares a type and its nested types, without parsing their fields.
    fn outline(&mut self, model: &mut Model, name: &str, place: Place, node: &'a Node, scope: Option<usize>) {
        if model.types.len() >= TYPES_MAX {
            self.error(
                place,
                format!("the file has more than {TYPES_MAX} types"),
                "describe only messages that differ between releases",
            );
            return;
        }
        keys::check(self.diagnostics, if scope.is_none() { &keys::TOP } else { &keys::TYPE }, node);
        if let Some(meta) = node.get("meta") {
            keys::check(self.diagnostics, &keys::META, meta);
        }
        let own = model.types.len();
        let outer = scope.and_then(|scope| self.drafts.get(scope));
        let (outer_little, outer_encoding) =
            outer.map_or((None, false), |outer| (outer.is_little, outer.encoding));
        let meta = |key| node.get("meta").and_then(|meta| meta.get(key));
        let has_little_bits = match meta("bit-endian") {
            Some(order) => order.text() == Some("le"),
            None => outer.is_some_and(|outer| outer.has_little_bits),
        };
        let is_little = match meta("endian").map(|endian| (endian, endian.text())) {
            None => outer_little,
            Some((_, Some("le"))) => Some(true),
            Some((_, Some("be"))) => Some(false),
            Some((endian, _)) => {
                self.error(
                    endian.place,
                    "this byte order is not supported",
                    "write `endian: be` or `endian: le`, and types such as `u4le` where a field differs",
                );
                Some(false)
            }
        };
        let encoding = self.has_encoding(meta("encoding")) || outer_encoding;
        for import in meta("imports").and_then(Node::list).unwrap_or_default() {
            match import.text().and_then(|path| path.rsplit('/').next()).filter(|name| VARINTS.contains(name))
            {
                Some(name) => self.imports.push(name),
                None => self.error(
                    import.place,
                    "only `vlq_base128_le` and `vlq_base128_be` can be imported",
                    "put other types into the same file, below `types`",
                ),
            }
        }
        self.drafts.push(Draft { node, is_little, has_little_bits, encoding });
        model.types.push(Type {
            name: name.to_owned(),
            place,
            scope,
            fields: Vec::new(),
            instances: Vec::new(),
        });
        for entry in self.entries(node, "types") {
            self.outline(model, &entry.key, entry.place, &entry.value, Some(own));
        }
    }

    /// Returns whether an encoding is specified, reporting an error if it is unsupported.
    fn has_encoding(&mut self, encoding: Option<&Node>) -> bool {
        let Some(node) = encoding else { return false };
        let name = node.text().unwrap_or_default();
        if !ENCODINGS.iter().any(|known| known.eq_ignore_ascii_case(name)) {
            self.error(
                node.place,
                format!("the encoding `{name}` is not supported"),
                "write `UTF-8` or `ASCII`, and read other texts as bytes: with a `size` and no `type`",
            );
        }
        true
    }

    /// Returns the entries of the map stored under `key`.
    fn entries(&mut self, node: &'a Node, key: &str) -> &'a [yaml::Entry] {
        let Some(inner) = node.get(key) else { return &[] };
        inner.map().unwrap_or_else(|| {
            self.error(inner.place, format!("`{key}` is no map"), "write `name: …` in a line for each");
            &[]
        })
    }

    fn instances(&mut self, at: usize) -> Vec<(String, Expression)> {
        let node = self.drafts[at].node;
        let mut found = Vec::new();
        for entry in self.entries(node, "instances") {
            keys::check(self.diagnostics, &keys::INSTANCE, &entry.value);
            match entry.value.get("value") {
                Some(value) => found.extend(self.expression(value).map(|value| (entry.key.clone(), value))),
                None => self.error(entry.place, format!("`{}` has no `value`", entry.key), "only instances with a `value` are supported: read fields in `seq`, in the order in which they are sent"),
            }
        }
        found
    }

    fn parameters(&mut self, model: &mut Model, root: &Node) {
        let mut has_release = false;
        for parameter in root.get("params").and_then(Node::list).unwrap_or_default() {
            keys::check(self.diagnostics, &keys::PARAMETER, parameter);
            let kind = parameter.get("type").and_then(Node::text).unwrap_or_default();
            let (seen, expected) = match parameter.get("id").and_then(Node::text) {
                Some("release") => (&mut has_release, "u4"),
                Some("from_dialer") => (&mut model.has_from_dialer, "bool"),
                Some("request") => (&mut model.has_request, "u4"),
                name => {
                    let name = name.unwrap_or_default();
                    self.error(
                        parameter.place,
                        format!("nobody gives the parameter `{name}` a value"),
                        "the parameters are `release`, `from_dialer` and `request`",
                    );
                    continue;
                }
            };
            *seen = true;
            if kind != expected {
                self.error(
                    parameter.place,
                    format!("this parameter has the type `{kind}`"),
                    format!("write `type: {expected}`"),
                );
            }
        }
        if !has_release {
            let place = root.get("params").map_or(root.place, |params| params.place);
            self.error(
                place,
                "the top-level type has no parameter `release`",
                "add `params:` with `- id: release` and `type: u4`",
            );
        }
    }

    fn answers(&mut self, node: &Node) -> Option<Answers> {
        keys::check(self.diagnostics, &keys::ANSWERS, node);
        let mut part = |key| node.get(key).map(|part| self.expression(part));
        let question = part("question");
        let answer = part("answer");
        let by = part("by");
        let kind = part("type");
        let Some(kind) = kind else {
            self.error(
                node.place,
                "`-segue-answers` does not say what an answer must know of its question",
                "add `type: FIELD`, the field of the question that `request` holds in the answer",
            );
            return None;
        };
        Some(Answers {
            question: question.flatten(),
            answer: answer.flatten(),
            by: by.flatten(),
            kind: kind?,
        })
    }

    fn unframed(&mut self, model: &Model, node: &Node) -> Option<Unframed> {
        keys::check(self.diagnostics, &keys::UNFRAMED, node);
        let (Some(after), Some(until)) = (node.get("after"), node.get("until")) else {
            self.error(
                node.place,
                "a part without frames needs its begin and its end",
                "write `after: CONDITION` and `until: CONTENTS`",
            );
            return None;
        };
        let after = self.expression(after)?;
        let bytes = self.contents(until)?;
        let mut part = |key| {
            let node = node.get(key)?;
            let names: Vec<String> = node.text().unwrap_or_default().split("::").map(str::to_owned).collect();
            let found = model.find_type(MESSAGE, &names);
            if found.is_none() {
                self.error(
                    node.place,
                    format!("there is no type `{}`", names.join("::")),
                    "name one of the top-level `types`",
                );
            }
            found
        };
        let first = part("first");
        let each = part("each");
        if first.is_some() && each.is_none() {
            self.error(
                node.place,
                "`first` has no meaning without `each`",
                "add `each: TYPE`, the type of all further values",
            );
        }
        if bytes.is_empty() {
            self.error(until.place, "the mark is empty", "name the bytes that end the part");
            return None;
        }
        Some(Unframed { after, first, each, until: bytes })
    }

    fn expression(&mut self, node: &Node) -> Option<Expression> {
        let Value::Scalar { text, is_quoted } = &node.value else {
            self.error(
                node.place,
                "an expression is expected here",
                "write a number, a field or a condition",
            );
            return None;
        };
        let place = Place { column: node.place.column + usize::from(*is_quoted), ..node.place };
        match expression::parse(text, place) {
            Ok(expression) => Some(expression),
            Err(error) => {
                self.error(
                    error.place,
                    error.message,
                    "write an expression as in the table \"What of Kaitai is supported\"",
                );
                None
            }
        }
    }

    /// Parses bytes in the syntax of Kaitai's `contents`: a string, or a list of numbers and strings.
    fn contents(&mut self, node: &Node) -> Option<Vec<u8>> {
        let items = node.list().unwrap_or(std::slice::from_ref(node));
        let mut bytes = Vec::new();
        for item in items {
            let Value::Scalar { text, is_quoted } = &item.value else {
                self.error(item.place, "this is neither a number nor a text", "write `[0x01, \"text\"]`");
                return None;
            };
            match expression::number(text).filter(|_| !is_quoted && node.list().is_some()) {
                None => bytes.extend(text.as_bytes()),
                Some(number) => match u8::try_from(number) {
                    Ok(byte) => bytes.push(byte),
                    Err(_) => {
                        self.error(item.place, format!("{number} is no byte"), "write numbers from 0 to 255");
                        return None;
                    }
                },
            }
        }
        Some(bytes)
    }

    /// Reads `-segue-loss` and `-segue-omit`.
    fn loss_rule(&mut self, node: &Node) -> LossRule {
        let name = |node: &Node| node.text().filter(|name| is_label(name)).map(intern);
        let loss = node.get("-segue-loss");
        let omit = node.get("-segue-omit");
        match (loss, omit) {
            (Some(_), Some(omit)) => {
                self.error(
                    omit.place,
                    "`-segue-loss` and `-segue-omit` contradict each other",
                    "keep `-segue-loss` if an operator must allow it, or `-segue-omit` if it is harmless",
                );
                LossRule::Refuse
            }
            (None, Some(omit)) if omit.text() == Some("true") => LossRule::Silent,
            (Some(node), None) | (None, Some(node)) => match name(node) {
                Some(name) if loss.is_some() => LossRule::Loss(name),
                Some(name) => LossRule::Omit(name),
                None => {
                    self.error(
                        node.place,
                        "this is no name for a loss",
                        "write lower-case letters, digits and `-`, such as `lost-priority`",
                    );
                    LossRule::Refuse
                }
            },
            (None, None) => LossRule::Refuse,
        }
    }

    fn error(&mut self, place: Place, message: impl Into<String>, mend: impl Into<String>) {
        self.diagnostics.add(place, message, mend);
    }
}

/// Returns whether a name is valid as a metric label.
fn is_label(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-' || c == '_')
}

/// Interns a string for the lifetime of the process. Each distinct string is leaked only once, even if a file is reloaded.
pub fn intern(text: &str) -> &'static str {
    static KEPT: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());
    let mut kept = KEPT.lock();
    if let Some(found) = kept.get(text) {
        return found;
    }
    let text: &'static str = Box::leak(text.to_owned().into_boxed_str());
    kept.insert(text);
    text
}

/// The top-level message type must be the first one declared.
const _: () = assert!(MESSAGE == 0, "the outline begins with the message");
