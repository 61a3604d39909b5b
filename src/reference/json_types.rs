//! Describes the JSON form of Rust types, from their declarations, doc comments and serde attributes.

use std::{cell::RefCell, collections::BTreeMap, fs};

use syn::{
    Attribute, Expr, ExprLit, Field, Fields, GenericArgument, Item, ItemEnum, Lit, Meta, PathArguments, Type,
};

use super::{code, path, table};

/// Headings for the types whose names would mean nothing to a client.
const HEADINGS: [(&str, &str); 27] = [
    ("Answer", "Assessment answer"),
    ("AuditStatus", "Audit log"),
    ("Codes", "Cause codes"),
    ("Consent", "Rollback consent"),
    ("Content", "Unsupported content"),
    ("Diagnosed", "Cluster status"),
    ("EndStatus", "Link end"),
    ("Evidence", "Rollback evidence"),
    ("Facts", "Upgrade facts"),
    ("HandOverBody", "Hand-over body"),
    ("Inquiry", "Assessment request"),
    ("Method", "Estimation method"),
    ("MemoryEstimate", "Memory estimate"),
    ("NodeStatus", "Own node"),
    ("OnFailure", "Failure policy"),
    ("Outlook", "Route effect"),
    ("PastTransactionStatus", "Past upgrade"),
    ("PendingStatus", "Pending step"),
    ("Probed", "Probe result"),
    ("Counters", "Server counters"),
    ("Standby", "Standby record"),
    ("Status", "Sidecar status"),
    ("Tally", "Node statistics"),
    ("Toggles", "Mode and loss policy"),
    ("TransactionStatus", "Upgrade"),
    ("Usage", "Memory usage"),
    ("RouteKind", "Route kind"),
];

pub struct JsonTypes {
    declared: BTreeMap<String, Item>,
    /// The values of the integer constants, which doc comments refer to by name.
    numbers: BTreeMap<String, String>,
    /// The types that the page refers to so far.
    linked: RefCell<Vec<String>>,
}

impl JsonTypes {
    /// Reads the types in these files and directories.
    pub fn read(sources: &[&str]) -> Self {
        let files = sources.iter().flat_map(|source| match fs::read_dir(path(source)) {
            Ok(entries) => entries.map(|entry| entry.unwrap().path()).collect(),
            Err(_) => vec![path(source)],
        });
        let mut declared = BTreeMap::new();
        let mut numbers = BTreeMap::new();
        for file in files.filter(|file| file.extension().is_some_and(|extension| extension == "rs")) {
            for item in syn::parse_file(&fs::read_to_string(file).unwrap()).unwrap().items {
                if let Item::Const(constant) = &item
                    && let Expr::Lit(ExprLit { lit: Lit::Int(value), .. }) = &*constant.expr
                {
                    numbers.insert(code([constant.ident.to_string()]), value.base10_digits().to_owned());
                }
                let name = match &item {
                    Item::Struct(item) => item.ident.to_string(),
                    Item::Enum(item) => item.ident.to_string(),
                    _ => continue,
                };
                assert!(declared.insert(name.clone(), item).is_none(), "two types are called {name}");
            }
        }
        Self { declared, numbers, linked: RefCell::default() }
    }

    pub fn link(&self, name: &str) -> String {
        assert!(self.declared.contains_key(name), "the JSON form of {name} is not known");
        let mut linked = self.linked.borrow_mut();
        if linked.iter().all(|known| known != name) {
            linked.push(name.to_owned());
        }
        let heading = heading(name).to_lowercase();
        format!("[{heading}](#{})", heading.replace(' ', "-"))
    }

    /// Describes every linked type, and those that they link to in turn.
    pub fn linked_sections(&self) -> String {
        let mut sections = BTreeMap::new();
        while let Some(name) = self.linked_at(sections.len()) {
            let section = match &self.declared[&name] {
                Item::Struct(item) => {
                    paragraph(&item.attrs) + &table(["field", "type", "meaning"], self.rows(&item.fields))
                }
                Item::Enum(item) => paragraph(&item.attrs) + &self.variants(item),
                _ => unreachable!("only structs and enums are read"),
            };
            assert!(sections.insert(heading(&name), section).is_none(), "{name} needs another heading");
        }
        let text: String = sections.iter().map(|(name, section)| format!("## {name}\n\n{section}")).collect();
        assert!(!text.contains("|  |"), "a field or a value of the API has no doc comment");
        self.numbers
            .iter()
            .fold(text.replace("`None`", "null"), |text, (name, value)| text.replace(name, value))
    }

    fn linked_at(&self, index: usize) -> Option<String> {
        self.linked.borrow().get(index).cloned()
    }

    fn rows(&self, fields: &Fields) -> Vec<[String; 3]> {
        let mut rows = Vec::new();
        for Field { attrs, ident, ty, .. } in
            fields.iter().filter(|field| serde_option(&field.attrs, "skip").is_none())
        {
            if serde_option(attrs, "flatten").is_some()
                && let Item::Struct(inner) = &self.declared[&name_and_arguments(ty).0]
            {
                rows.extend(self.rows(&inner.fields));
                continue;
            }
            let name = serde_option(attrs, "rename").unwrap_or_else(|| ident.as_ref().unwrap().to_string());
            rows.push([code([name]), self.form(ty), documentation(attrs)]);
        }
        rows
    }

    fn variants(&self, item: &ItemEnum) -> String {
        assert!(serde_option(&item.attrs, "tag").is_none(), "the tag of {} is not supported", item.ident);
        let is_untagged = serde_option(&item.attrs, "untagged").is_some();
        let convention = serde_option(&item.attrs, "rename_all");
        let rows = item.variants.iter().map(|variant| {
            let name = serde_option(&variant.attrs, "rename")
                .unwrap_or_else(|| renamed(&variant.ident.to_string(), convention.as_deref()));
            let content: Vec<_> = variant
                .fields
                .iter()
                .map(|field| match &field.ident {
                    Some(name) => format!("`{name}`: {}", self.form(&field.ty)),
                    None => self.form(&field.ty),
                })
                .collect();
            let content = content.join(", ");
            let value = if content.is_empty() {
                format!("`\"{name}\"`")
            } else if is_untagged {
                content
            } else {
                format!("`{{\"{name}\": …}}` with {content}")
            };
            [value, documentation(&variant.attrs)]
        });
        table(["value", "meaning"], rows)
    }

    fn form(&self, ty: &Type) -> String {
        let (name, arguments) = name_and_arguments(ty);
        match (&*name, &*arguments) {
            ("Box", [inner]) => self.form(inner),
            ("Option", [inner]) => format!("{}, optional", self.form(inner)),
            ("Vec" | "BTreeSet", [inner]) => format!("list of {}", self.form(inner)),
            ("BTreeMap", [_, value]) => format!("map to {}", self.form(value)),
            ("Result", [ok, error]) => {
                format!("`Ok` with {}, or `Err` with {}", self.form(ok), self.form(error))
            }
            ("bool", _) => "boolean".to_owned(),
            ("u16" | "u32" | "u64" | "usize" | "i64" | "f64", _) => "number".to_owned(),
            ("String" | "PeerName" | "SocketAddr", _) => "string".to_owned(),
            ("Code" | "CauseCode", _) => "[code](troubleshooting.md#upgrades)".to_owned(),
            _ => self.link(&name),
        }
    }
}

/// Returns the heading of a type's section, which by default is its name in words, such as `Mesh member` for `MeshMemberStatus`.
fn heading(name: &str) -> String {
    if let Some((_, heading)) = HEADINGS.iter().find(|(own, _)| *own == name) {
        return (*heading).to_owned();
    }
    let (initial, rest) = name.trim_end_matches("Status").split_at(1);
    let word_start = |letter: char| {
        if letter.is_uppercase() { format!(" {}", letter.to_lowercase()) } else { letter.into() }
    };
    initial.to_owned() + &rest.chars().map(word_start).collect::<String>()
}

/// An array counts as a `Vec`.
fn name_and_arguments(ty: &Type) -> (String, Vec<&Type>) {
    let last = match ty {
        Type::Path(named) => named.path.segments.last().unwrap(),
        Type::Array(array) => return ("Vec".to_owned(), vec![&array.elem]),
        _ => panic!("a field has a type without a name"),
    };
    let PathArguments::AngleBracketed(brackets) = &last.arguments else {
        return (last.ident.to_string(), Vec::new());
    };
    let types = brackets
        .args
        .iter()
        .filter_map(|argument| if let GenericArgument::Type(ty) = argument { Some(ty) } else { None });
    (last.ident.to_string(), types.collect())
}

/// Returns the value of an option in `#[serde(…)]`, which is empty for a flag.
fn serde_option(attributes: &[Attribute], wanted: &str) -> Option<String> {
    attributes.iter().filter(|attribute| attribute.path().is_ident("serde")).find_map(|attribute| {
        let options = attribute.meta.require_list().unwrap().tokens.to_string();
        let mut pairs = options.split(',').map(|option| option.split_once('=').unwrap_or((option, "")));
        pairs
            .find(|(name, _)| name.trim() == wanted)
            .map(|(_, value)| value.trim_matches([' ', '"']).to_owned())
    })
}

fn renamed(name: &str, convention: Option<&str>) -> String {
    let separator = match convention {
        None => return name.to_owned(),
        Some("kebab-case") => "-",
        Some("snake_case") => "_",
        Some("lowercase") => "",
        Some(other) => panic!("{other} is not supported"),
    };
    let mut words = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && !words.is_empty() {
            words += separator;
        }
        words.push(letter.to_ascii_lowercase());
    }
    words
}

/// Returns a doc comment as one line, without its links to Rust items.
fn documentation(attributes: &[Attribute]) -> String {
    let mut text = String::new();
    for attribute in attributes {
        if let Meta::NameValue(pair) = &attribute.meta
            && let Expr::Lit(ExprLit { lit: Lit::Str(line), .. }) = &pair.value
        {
            text += &line.value();
        }
    }
    text.trim().replace("[`", "`").replace("`]", "`")
}

fn paragraph(attributes: &[Attribute]) -> String {
    let text = documentation(attributes);
    if text.is_empty() { text } else { text + "\n\n" }
}
