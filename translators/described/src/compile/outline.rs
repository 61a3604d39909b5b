//! Renders one release's message layout as text, so that two descriptions can be compared.

use segue_core::Side;

use super::{Compiler, Uses, View, expressions::INSTANCES_MAX};
use crate::{
    model::{Answers, Content, DefaultValue, Field, MESSAGE, Model, Referent, Repeat, Size},
    read::{
        diagnostic::Diagnostics,
        expression::{Expression, Operator, Term, Unary},
    },
};

/// The fields of a message, or of one switch case within it.
pub struct Form {
    /// The path of switch cases that leads to these fields.
    pub place: String,
    /// The name and the encoding of each field.
    pub fields: Vec<(String, String)>,
}

/// Returns the layouts of the messages that side `from` sends in this release. Each layout is rendered twice: once referring to
/// fields by name, and once by position, which is unaffected by renames.
pub fn outline(model: &Model, release: usize, from: Side) -> Vec<[Form; 2]> {
    let mut diagnostics = Diagnostics::default();
    let uses = Uses::default();
    let compiler = &Compiler::new(model, &uses, [release, release], from, true, &mut diagnostics);
    let [named, numbered] = [false, true].map(|is_numbered| {
        let mut outline = Outline { compiler, is_numbered, forms: Vec::new() };
        outline.protocol();
        outline.forms
    });
    named.into_iter().zip(numbered).map(Into::into).collect()
}

struct Outline<'c> {
    compiler: &'c Compiler<'c, 'c>,
    is_numbered: bool,
    forms: Vec<Form>,
}

impl Outline<'_> {
    fn protocol(&mut self) {
        let model = self.compiler.model;
        let message = self.add(String::new(), []);
        self.part(MESSAGE, message, "");
        for (at, unframed) in model.unframed.iter().enumerate() {
            let after = ("after".to_owned(), self.text(MESSAGE, &unframed.after));
            let until = ("until".to_owned(), format!("\"{}\"", unframed.until.escape_ascii()));
            self.add(format!("entry {} of `-segue-unframed`", at + 1), [after, until]);
            for kind in [unframed.first, unframed.each].into_iter().flatten() {
                let form = self.add(format!("`{}`", model.types[kind].name), []);
                self.part(kind, form, "");
            }
        }
        let answers = model.answers.as_ref().map(|answers| self.answers(answers));
        self.add("`-segue-answers`".to_owned(), answers.unwrap_or_default());
        for values in model.enums.iter().filter(|values| values.name != "releases") {
            let owner = &model.types[values.scope].name;
            for value in values.values.iter().filter(|value| value.exists_in(self.compiler.releases[0])) {
                let place = format!("`{}::{}` of `{owner}`", values.name, value.id);
                self.add(place, [(value.id.to_owned(), value.number.to_string())]);
            }
        }
    }

    /// Adds the field list of a message or switch case to the outline, and returns its index.
    fn add(&mut self, place: String, fields: impl Into<Vec<(String, String)>>) -> usize {
        self.forms.push(Form { place, fields: fields.into() });
        self.forms.len() - 1
    }

    fn known(&self, kind: usize, expression: &Expression) -> Option<i128> {
        self.compiler.known(View::Source, kind, expression)
    }

    /// Describes how replies are matched to their requests.
    fn answers(&self, answers: &Answers) -> Vec<(String, String)> {
        let which = |condition: Option<&Expression>, side: Side| {
            let known = match condition {
                Some(condition) => self.known(MESSAGE, condition),
                None => Some(i128::from(self.compiler.from == side)),
            };
            match (known, condition) {
                (None, Some(condition)) => format!("messages with {}", self.text(MESSAGE, condition)),
                (Some(0), _) => format!("no message of the {}", self.compiler.from),
                _ => format!("every message of the {}", self.compiler.from),
            }
        };
        let by = answers.by.as_ref().map_or_else(|| "their order".to_owned(), |by| self.text(MESSAGE, by));
        let parts = [
            ("question", which(answers.question.as_ref(), Side::Dialer)),
            ("answer", which(answers.answer.as_ref(), Side::Listener)),
            ("by", by),
            ("type", self.text(MESSAGE, &answers.kind)),
        ];
        parts.map(|(key, form)| (key.to_owned(), form)).into()
    }

    fn part(&mut self, kind: usize, form: usize, path: &str) {
        for (at, field) in self.compiler.model.types[kind].fields.iter().enumerate() {
            if self.is_present(kind, field) {
                let around = self.bounds(kind, field) + &self.rules(kind, field);
                let name = (format!("{path}{}", field.id), self.name(kind, at));
                self.content(kind, &field.content, form, &name, &around);
            }
        }
    }

    fn is_present(&self, kind: usize, field: &Field) -> bool {
        field.condition.as_ref().is_none_or(|condition| self.known(kind, condition) != Some(0))
    }

    fn name(&self, kind: usize, at: usize) -> String {
        let fields = &self.compiler.model.types[kind].fields;
        match self.is_numbered {
            true => format!("#{}", fields[..at].iter().filter(|field| self.is_present(kind, field)).count()),
            false => fields[at].id.clone(),
        }
    }

    /// Describes a field's size, padding, repetition and presence condition.
    fn bounds(&self, kind: usize, field: &Field) -> String {
        let size = match &field.size {
            Size::Own => String::new(),
            Size::ToEnd => " to the end".to_owned(),
            Size::Of(size) => format!(" of {} bytes", self.text(kind, size)),
        };
        let fill = field.fill.map(|fill| {
            format!(" {} {:#04x}", if fill.is_terminator { "ended by" } else { "padded with" }, fill.byte)
        });
        let repeat = match &field.repeat {
            Repeat::Once => String::new(),
            Repeat::ToEnd => " repeated to the end".to_owned(),
            Repeat::Count(count) => format!(" repeated {} times", self.text(kind, count)),
            Repeat::Until(until) => format!(" repeated until {}", self.text(kind, until)),
        };
        let condition = field.condition.as_ref().filter(|condition| self.known(kind, condition).is_none());
        let condition = condition.map(|condition| format!(" if {}", self.text(kind, condition)));
        format!("{size}{}{repeat}{}", fill.unwrap_or_default(), condition.unwrap_or_default())
    }

    /// Renders a field's `-segue` keys as text, omitting those whose effect is fully covered by the `show` module's summary.
    fn rules(&self, kind: usize, field: &Field) -> String {
        let rules = &field.rules;
        let mut parts = vec![String::new()];
        if let Some(checksum) = &rules.checksum {
            let fields = &self.compiler.model.types[kind].fields;
            let over = checksum.over.iter().filter(|at| self.is_present(kind, &fields[**at]));
            let over: Vec<String> = over.map(|at| self.name(kind, *at)).collect();
            parts.push(format!("{} over {}", checksum.algorithm.name(), over.join(", ")));
        }
        if let Some(own) =
            rules.announced.iter().find(|announced| announced.release == self.compiler.releases[0])
        {
            parts.push(format!("{} to {} for this release", own.min, own.max));
        }
        if let Some(DefaultValue::Expression(value)) = &rules.default
            && self.known(kind, value).is_none()
        {
            parts.push(format!("by default {}", self.text(kind, value)));
        }
        parts.extend(rules.passes_unknown.then(|| "unknown values pass".to_owned()));
        parts.join(", ")
    }

    /// Adds a field to the field list with index `form`. `name` holds the field's full path and the name by which expressions
    /// refer to it.
    fn content(
        &mut self,
        kind: usize,
        content: &Content,
        form: usize,
        name: &(String, String),
        around: &str,
    ) {
        let encoding = match content {
            Content::Number(number) => number.to_string(),
            Content::Bytes | Content::Text => "bytes".to_owned(),
            Content::TerminatedText => "text up to a zero".to_owned(),
            Content::Constant(bytes) => format!("\"{}\"", bytes.escape_ascii()),
            Content::Part(_) => "part".to_owned(),
            Content::Switch(switch) if self.known(kind, &switch.on).is_some() => {
                let case = self.compiler.known_case(View::Source, kind, switch);
                return case.into_iter().for_each(|case| self.content(kind, case, form, name, around));
            }
            Content::Switch(switch) => format!("one of several types by {}", self.text(kind, &switch.on)),
        };
        // A part without bounds counts by its fields, whatever its type is called.
        if !matches!(content, Content::Part(_)) || !around.is_empty() {
            self.forms[form].fields.push((name.0.clone(), format!("{encoding}{around}")));
        }
        match content {
            Content::Part(part) => self.part(*part, form, &format!("{}.", name.0)),
            Content::Switch(switch) => {
                let field = if self.is_numbered {
                    format!("#{}", self.forms[form].fields.len())
                } else {
                    name.0.clone()
                };
                let cases = switch.cases.iter().map(|(value, case)| (Some(value), case));
                for (value, case) in cases.chain(switch.default.iter().map(|case| (None, case))) {
                    let outer = &self.forms[form].place;
                    let value =
                        value.map_or_else(|| "any other value".to_owned(), |value| self.text(kind, value));
                    let inner = self.add(
                        format!("{outer}{}{field} of {value}", if outer.is_empty() { "" } else { ", " }),
                        [],
                    );
                    self.content(kind, case, inner, name, "");
                }
            }
            _ => {}
        }
    }

    /// Renders an expression as text, with compile-time constants folded in.
    fn text(&self, kind: usize, expression: &Expression) -> String {
        self.text_inside(kind, expression, 0)
    }

    fn text_inside(&self, kind: usize, expression: &Expression, depth: usize) -> String {
        if let Some(known) = self.known(kind, expression) {
            return known.to_string();
        }
        let text = |part: &Expression| self.text_inside(kind, part, depth);
        match &expression.term {
            Term::Path(names) => match &self.compiler.model.resolve(kind, names)[..] {
                [.., Referent::Instance(kind, value)] if depth < INSTANCES_MAX => {
                    self.text_inside(*kind, value, depth + 1)
                }
                found @ [_, ..] if self.is_numbered => {
                    let outwards = names.iter().filter(|name| name.starts_with('_')).cloned();
                    let field = |it: &Referent<'_>| {
                        if let Referent::Field(kind, at) = it { Some(self.name(*kind, *at)) } else { None }
                    };
                    outwards.chain(found.iter().filter_map(field)).collect::<Vec<_>>().join(".")
                }
                _ => names.join("."),
            },
            Term::EnumValue(names) => names.join("::"),
            Term::Text(text) => format!("{text:?}"),
            Term::Number(number) => number.to_string(),
            Term::Bool(value) => value.to_string(),
            Term::Property(inner, name) => format!("{}.{name}", text(inner)),
            Term::Unary(operator, inner) => {
                let sign = match operator {
                    Unary::Not => "not ",
                    Unary::Negate => "-",
                    Unary::Invert => "~",
                };
                format!("{sign}{}", text(inner))
            }
            Term::Binary(operator, left, right) => {
                match (operator, self.known(kind, left), self.known(kind, right)) {
                    (Operator::And, Some(1), _) => text(right),
                    (Operator::And, _, Some(1)) => text(left),
                    _ => format!("({} {} {})", text(left), operator.symbol(), text(right)),
                }
            }
            Term::Choice(parts) => match (self.known(kind, &parts[0]), &**parts) {
                (Some(0), [.., chosen]) | (Some(_), [_, chosen, _]) => text(chosen),
                (None, [condition, first, second]) => {
                    format!("({} ? {} : {})", text(condition), text(first), text(second))
                }
            },
        }
    }
}
