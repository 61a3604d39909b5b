//! Reads the fields of a type.

use super::{Reader, VARINTS, enums::has_life, keys};
use crate::{
    model::{
        Announced, Checksum, ChecksumAlgorithm, Content, DefaultValue, Field, Fill, Model, Repeat, Rules,
        Size, Switch, ValueRange,
    },
    number::{NumberType, Packing},
    read::{
        expression,
        yaml::{Node, Value},
    },
};

/// Maximum nesting depth of switched types.
const SWITCHES_MAX: usize = 8;

impl Reader<'_, '_> {
    /// Parses the fields of the type with index `at`.
    pub(super) fn fields(&mut self, model: &Model, at: usize) -> Vec<Field> {
        let node = self.drafts[at].node;
        let Some(seq) = node.get("seq") else {
            if node.get("instances").is_none() {
                self.error(
                    model.types[at].place,
                    format!("the type `{}` has no fields", model.types[at].name),
                    "list its fields below `seq`",
                );
            }
            return Vec::new();
        };
        let Some(items) = seq.list() else {
            self.error(seq.place, "`seq` is no list", "begin each field with `- id: NAME`");
            return Vec::new();
        };
        let ids: Vec<&str> =
            items.iter().map(|item| item.get("id").and_then(Node::text).unwrap_or_default()).collect();
        let mut fields: Vec<Field> = Vec::new();
        for item in items {
            let Some(field) = self.field(model, at, item, &ids) else { continue };
            if let Some(first) = fields.iter().find(|first| first.id == field.id) {
                let line = first.place.line;
                self.error(
                    field.place,
                    format!("the type has two fields `{}`; the first is in line {line}", field.id),
                    "use one field whose `type` switches on `_root.release`, or two names",
                );
            }
            fields.push(field);
        }
        fields
    }

    fn field(&mut self, model: &Model, at: usize, node: &Node, ids: &[&str]) -> Option<Field> {
        keys::check(self.diagnostics, &keys::FIELD, node);
        node.map()?;
        let Some((id, place)) = node.get("id").and_then(|id| Some((id.text()?, id.place))) else {
            self.error(
                node.place,
                "the field has no name",
                "add `id: NAME`: fields of two releases are matched by it",
            );
            return None;
        };
        let condition = node.get("if").and_then(|condition| self.expression(condition));
        let size = self.size(node);
        let content = self.content_of(model, at, node, &size)?;
        let values = match node.get("enum") {
            None => None,
            Some(name) => {
                let names: Vec<String> =
                    name.text().unwrap_or_default().split("::").map(str::to_owned).collect();
                let found = model.find_enum(at, &names);
                if found.is_none() {
                    let known = model.enums.iter().map(|found| &*found.name);
                    let near = keys::nearest(name.text().unwrap_or_default(), known);
                    let mend = near.map_or_else(
                        || "add it to `enums`".to_owned(),
                        |near| format!("did you mean `{near}`?"),
                    );
                    self.error(
                        name.place,
                        format!("there is no enum `{}`", name.text().unwrap_or_default()),
                        mend,
                    );
                }
                found
            }
        };
        let rules = self.rules(model, node, ids, &content, values.is_some());
        Some(Field {
            id: id.to_owned(),
            place,
            condition,
            repeat: self.repeat(node),
            fill: self.fill(node, &size, &content),
            size,
            content,
            values,
            rules,
        })
    }

    fn size(&mut self, node: &Node) -> Size {
        let to_end = node.get("size-eos").filter(|to_end| to_end.text() == Some("true"));
        match (node.get("size"), to_end) {
            (Some(_), Some(to_end)) => {
                self.error(to_end.place, "the field has both `size` and `size-eos`", "keep one of the two");
                Size::ToEnd
            }
            (Some(size), None) => self.expression(size).map_or(Size::Own, Size::Of),
            (None, Some(_)) => Size::ToEnd,
            (None, None) => Size::Own,
        }
    }

    fn repeat(&mut self, node: &Node) -> Repeat {
        let Some(repeat) = node.get("repeat") else {
            for end in ["expr", "until"] {
                if let Some(key) = node.get(&format!("repeat-{end}")) {
                    let message = format!("`repeat-{end}` does nothing without `repeat`");
                    self.error(key.place, message, format!("add `repeat: {end}`"));
                }
            }
            return Repeat::Once;
        };
        let (key, end): (_, fn(_) -> _) = match repeat.text() {
            Some("eos") => return Repeat::ToEnd,
            Some("expr") => ("repeat-expr", Repeat::Count),
            Some("until") => ("repeat-until", Repeat::Until),
            other => {
                let message = format!("`repeat: {}` is not supported", other.unwrap_or_default());
                self.error(repeat.place, message, "write `repeat:` with `expr`, `until` or `eos`");
                return Repeat::Once;
            }
        };
        let Some(expression) = node.get(key) else {
            self.error(repeat.place, "the end of the list is missing", format!("add `{key}: EXPRESSION`"));
            return Repeat::Once;
        };
        self.expression(expression).map_or(Repeat::Once, end)
    }

    /// Parses the padding of a sized field.
    fn fill(&mut self, node: &Node, size: &Size, content: &Content) -> Option<Fill> {
        let is_terminator = node.get("type").and_then(Node::text) == Some("strz") && content.is_raw();
        let Some(pad) = node.get("pad-right") else {
            return is_terminator.then_some(Fill { byte: 0, is_terminator });
        };
        let byte = pad.text().and_then(expression::number).and_then(|byte| u8::try_from(byte).ok());
        let byte = byte
            .filter(|byte| content.is_raw() && matches!(size, Size::Of(_)) && (*byte == 0 || !is_terminator));
        if byte.is_none() {
            self.error(
                pad.place,
                "this padding is not supported",
                "use a number from 0 to 255, for `str` or bytes with a `size`",
            );
        }
        byte.map(|byte| Fill { byte, is_terminator })
    }

    /// Parses a field's content type and checks that it is compatible with the field's size.
    fn content_of(&mut self, model: &Model, at: usize, node: &Node, size: &Size) -> Option<Content> {
        let kind = node.get("type");
        if let Some(constant) = node.get("contents") {
            if let Some(kind) = kind {
                self.error(kind.place, "a field with `contents` has no `type`", "remove one of the two");
            }
            return self.contents(constant).map(Content::Constant);
        }
        let Some(kind) = kind else {
            if matches!(size, Size::Own) {
                self.error(
                    node.place,
                    "the field has neither a `type` nor a `size`, so its end is unknown",
                    "add `type: …`, `size: …`, or `size-eos: true`",
                );
            }
            return Some(Content::Bytes);
        };
        let content = match self.content(model, at, kind, 0)? {
            Content::TerminatedText if matches!(size, Size::Of(_)) => Content::Text,
            content => content,
        };
        let has_encoding = self.has_encoding(node.get("encoding")) || self.drafts[at].encoding;
        self.check_content(&content, kind, size, has_encoding);
        Some(content)
    }

    fn check_content(&mut self, content: &Content, kind: &Node, size: &Size, has_encoding: bool) {
        let sized = !matches!(size, Size::Own);
        match content {
            Content::Number(_) if sized => {
                self.error(kind.place, "a number has a size of its own", "remove `size`");
            }
            Content::Text if !sized => self.error(
                kind.place,
                "the end of this text is unknown",
                "add `size: …`, or use `type: strz` if a zero byte ends it",
            ),
            Content::TerminatedText if sized => self.error(
                kind.place,
                "`strz` is not supported with `size-eos`, or as a case of a field with a size",
                "use `str`: the zero bytes then belong to the text",
            ),
            Content::Switch(switch) => {
                let contents = switch.cases.iter().map(|(_, content)| content).chain(&switch.default);
                for content in contents.collect::<Vec<_>>() {
                    if !(matches!(content, Content::Number(_)) && sized) {
                        self.check_content(content, kind, size, has_encoding);
                    } else {
                        self.error(
                            kind.place,
                            "a case is a number, which has a size of its own",
                            "remove `size`",
                        );
                    }
                }
            }
            _ => {}
        }
        if matches!(content, Content::Text | Content::TerminatedText) && !has_encoding {
            self.error(kind.place, "the text has no encoding", "add `encoding: UTF-8` to `meta`");
        }
    }

    fn content(&mut self, model: &Model, at: usize, node: &Node, depth: usize) -> Option<Content> {
        if node.map().is_some() {
            return self.switch(model, at, node, depth).map(|switch| Content::Switch(Box::new(switch)));
        }
        let name = node.text().unwrap_or_default();
        match name {
            "str" => return Some(Content::Text),
            "strz" => return Some(Content::TerminatedText),
            _ => {}
        }
        if let Some(number) = number_type(name, self.drafts[at].is_little) {
            if number.is_none() {
                self.error(
                    node.place,
                    format!("the byte order of `{name}` is unknown"),
                    format!("add `endian: be` to `meta`, or write `{name}be` or `{name}le`"),
                );
            }
            return number.map(Content::Number);
        }
        let names: Vec<String> = name.split("::").map(str::to_owned).collect();
        if let Some(found) = model.find_type(at, &names) {
            return Some(Content::Part(found));
        }
        let is_imported = self.imports.contains(&name);
        let varint = is_imported.then(|| (Packing::Varint, name.ends_with("le")));
        if let Some((packing, is_little)) = varint.or_else(|| bit_type(name, self.drafts[at].has_little_bits))
        {
            return Some(Content::Number(NumberType { packing, ..NumberType::unsigned(0, is_little) }));
        }
        if VARINTS.contains(&name) {
            self.error(
                node.place,
                format!("`{name}` is not imported"),
                format!("add `imports: [/common/{name}]` to `meta`"),
            );
        } else if name.contains('(') {
            self.error(
                node.place,
                "parameters of own types are not supported",
                "let the type read the value by `_parent` or `_root`",
            );
        } else {
            let known = model.types.iter().skip(1).map(|found| &*found.name);
            let built_in = ["u1", "u2", "u4", "u8", "s1", "s2", "s4", "s8", "str", "strz"];
            let mend = match keys::nearest(name, known.chain(built_in)) {
                Some(near) => format!("did you mean `{near}`?"),
                None => "add it to `types`".to_owned(),
            };
            self.error(node.place, format!("there is no type `{name}`"), mend);
        }
        None
    }

    fn switch(&mut self, model: &Model, at: usize, node: &Node, depth: usize) -> Option<Switch> {
        keys::check(self.diagnostics, &keys::SWITCH, node);
        if depth >= SWITCHES_MAX {
            self.error(
                node.place,
                "the switches are nested too deep",
                "give the inner ones a type of their own",
            );
            return None;
        }
        let (Some(on), Some(cases)) = (node.get("switch-on"), node.get("cases")) else {
            self.error(
                node.place,
                "a `type` that switches needs `switch-on` and `cases`",
                "write `switch-on: FIELD`, and below `cases:` a line `VALUE: TYPE` for each",
            );
            return None;
        };
        let on = self.expression(on)?;
        let mut switch = Switch { on, cases: Vec::new(), default: None };
        for case in cases.map().unwrap_or_default() {
            let Some(content) = self.content(model, at, &case.value, depth + 1) else { continue };
            if case.key == "_" {
                switch.default = Some(content);
                continue;
            }
            match expression::parse(&case.key, case.place) {
                Ok(value) => switch.cases.push((value, content)),
                Err(error) => self.error(
                    error.place,
                    error.message,
                    "write a number, `enum::value`, or a text in two pairs of quotes: `'\"text\"'`",
                ),
            }
        }
        Some(switch)
    }

    fn rules(
        &mut self,
        model: &Model,
        node: &Node,
        ids: &[&str],
        content: &Content,
        has_enum: bool,
    ) -> Rules {
        let loss = self.loss_rule(node);
        let default = node.get("-segue-default").and_then(|value| self.default_value(value, content));
        let passes_unknown = match node.get("-segue-unknown").map(|unknown| (unknown, unknown.text())) {
            None | Some((_, Some("refuse"))) => false,
            Some((unknown, Some("pass"))) => {
                if !has_enum {
                    self.error(
                        unknown.place,
                        "without an `enum`, no value is unknown",
                        "add `enum: NAME`, or remove the key",
                    );
                }
                true
            }
            Some((unknown, _)) => {
                self.error(
                    unknown.place,
                    "this is not possible",
                    "write `-segue-unknown: pass` or `-segue-unknown: refuse`",
                );
                false
            }
        };
        let announced =
            node.get("-segue-release").map(|node| self.announced(model, node)).unwrap_or_default();
        let checksum = node.get("-segue-checksum").and_then(|node| self.checksum(node, ids));
        let ranges = node.get("-segue-values").map(|node| self.ranges(model, node)).unwrap_or_default();
        let is_secret = node.get("-segue-secret").is_some_and(|secret| secret.text() == Some("true"));
        Rules { default, loss, passes_unknown, ranges, announced, checksum, is_secret }
    }

    fn ranges(&mut self, model: &Model, node: &Node) -> Vec<ValueRange> {
        let mut found = Vec::new();
        for entry in node.list().unwrap_or(std::slice::from_ref(node)) {
            keys::check(self.diagnostics, &keys::VALUES, entry);
            let number = |key| entry.get(key).and_then(Node::text).and_then(expression::number);
            let (since, before) = self.life(model, entry);
            let loss = self.loss_rule(entry);
            let Some(min) = number("min").filter(|_| has_life(entry)) else {
                self.error(
                    entry.place,
                    "this does not say which numbers only some releases know",
                    "write `{min: FIRST, max: LAST, -segue-since: RELEASE, write: NUMBER}`",
                );
                continue;
            };
            let max = number("max").unwrap_or(min);
            found.push(ValueRange { min, max, since, before, write: number("write"), loss });
        }
        found
    }

    fn default_value(&mut self, node: &Node, content: &Content) -> Option<DefaultValue> {
        let Value::Scalar { text, is_quoted } = &node.value else {
            return self.contents(node).map(DefaultValue::Bytes);
        };
        if let (true, Ok(float)) = (content.is_number(|number| number.is_float), text.parse()) {
            return Some(DefaultValue::Float(float));
        }
        // YAML needs quotes around some expressions, such as those with `: `.
        if !is_quoted || content.is_number(|_| true) && !text.starts_with('"') {
            return self.expression(node).map(DefaultValue::Expression);
        }
        // An expression has a text in a second pair of quotes, which are not part of it.
        let inner = text
            .strip_prefix('"')
            .and_then(|rest| rest.strip_suffix('"'))
            .filter(|inner| !inner.contains('"'));
        Some(DefaultValue::Bytes(inner.unwrap_or(text).into()))
    }

    fn announced(&mut self, model: &Model, node: &Node) -> Vec<Announced> {
        let mut found = Vec::new();
        for entry in node.map().unwrap_or_default() {
            let named = |release: &crate::model::ReleaseEntry| {
                release.id == entry.key || release.release.to_string() == entry.key
            };
            let Some(release) = model.releases.iter().position(named) else {
                self.unknown_release(model, &entry.key, entry.place);
                continue;
            };
            let number = |node: &Node| node.text().and_then(expression::number);
            let range = if entry.value.map().is_some() {
                keys::check(self.diagnostics, &keys::ANNOUNCED, &entry.value);
                let part = |key| entry.value.get(key).and_then(number);
                part("min").zip(part("max")).zip(part("write"))
            } else {
                number(&entry.value).map(|value| ((value, value), value))
            };
            match range {
                Some(((min, max), write)) if (min..=max).contains(&write) => {
                    found.push(Announced { release, min, max, write });
                }
                _ => self.error(
                    entry.value.place,
                    "this doesn't list the values that announce a release",
                    "write a number, or `{min: FIRST, max: LAST, write: VALUE}` with a value from the first to the last",
                ),
            }
        }
        let missing =
            model.releases.iter().enumerate().find(|(at, _)| !found.iter().any(|known| known.release == *at));
        if let Some((_, release)) = missing {
            self.error(
                node.place,
                format!("no value announces the release {}", release.release),
                "name a value for each release of the enum `releases`",
            );
        }
        found.sort_by_key(|announced| announced.min);
        if let Some(pair) = found.windows(2).find(|pair| pair[0].max >= pair[1].min) {
            let [one, other] = [pair[0], pair[1]].map(|of| model.releases[of.release].release.to_string());
            self.error(
                node.place,
                format!("the values of {one} and {other} overlap"),
                "give each value to only one release",
            );
        }
        found
    }

    fn checksum(&mut self, node: &Node, ids: &[&str]) -> Option<Checksum> {
        keys::check(self.diagnostics, &keys::CHECKSUM, node);
        let algorithm = node.get("algorithm").and_then(Node::text).unwrap_or_default();
        let Some((_, algorithm)) = ChecksumAlgorithm::ALL.into_iter().find(|(name, _)| *name == algorithm)
        else {
            let known = ChecksumAlgorithm::ALL.map(|(name, _)| name);
            self.error(
                node.place,
                format!("there is no checksum `{algorithm}`"),
                format!("write `algorithm:` with one of {}", keys::list(&known)),
            );
            return None;
        };
        let mut over = Vec::new();
        for name in node.get("over").and_then(Node::list).unwrap_or_default() {
            match ids.iter().position(|id| Some(*id) == name.text()) {
                Some(at) => over.push(at),
                None => self.error(
                    name.place,
                    format!("this type has no field `{}`", name.text().unwrap_or_default()),
                    "a checksum covers fields of its own type: move it, or put the fields into it",
                ),
            }
        }
        if over.is_empty() {
            self.error(node.place, "the checksum covers nothing", "add `over: [FIELD, …]`");
            return None;
        }
        Some(Checksum { algorithm, over })
    }

    pub(super) fn unknown_release(
        &mut self,
        model: &Model,
        name: &str,
        place: crate::read::diagnostic::Place,
    ) {
        let known: Vec<&str> = model.releases.iter().map(|release| &*release.id).collect();
        let mend = match &known[..] {
            [] => "add the release to an enum `releases`".to_owned(),
            known => format!("the enum `releases` has {}", keys::list(known)),
        };
        self.error(place, format!("there is no release `{name}`"), mend);
    }
}

/// Splits the `le` or `be` suffix off a type name.
fn order_of(written: &str) -> (&str, Option<bool>) {
    match (written.strip_suffix("le"), written.strip_suffix("be")) {
        (Some(name), _) => (name, Some(true)),
        (_, Some(name)) => (name, Some(false)),
        _ => (written, None),
    }
}

/// Parses a bit field type (`b1` to `b64`), returning its width and whether the least significant bit comes first.
fn bit_type(written: &str, is_little: bool) -> Option<(Packing, bool)> {
    let (name, order) = order_of(written);
    let bits = name.strip_prefix('b')?.parse().ok().filter(|bits| (1..=64).contains(bits))?;
    Some((Packing::Bits(bits), order.unwrap_or(is_little)))
}

/// Parses a numeric type name. Returns `None` if it isn't a numeric type, and `Some(None)` if its byte order is unspecified.
fn number_type(written: &str, is_little: Option<bool>) -> Option<Option<NumberType>> {
    let (name, order) = order_of(written);
    let mut letters = name.chars();
    let kind = letters.next().filter(|kind| ['u', 's', 'f'].contains(kind))?;
    let bytes = match letters.as_str() {
        "1" if kind != 'f' => 1,
        "2" if kind != 'f' => 2,
        "4" => 4,
        "8" => 8,
        _ => return None,
    };
    if bytes == 1 && name.len() < written.len() {
        return None;
    }
    let order = if bytes == 1 { Some(false) } else { order.or(is_little) };
    Some(order.map(|is_little| NumberType {
        is_signed: kind == 's',
        is_float: kind == 'f',
        ..NumberType::unsigned(bytes, is_little)
    }))
}
