//! Every path by which a caller can reach an item, and the list of public names.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use rustdoc_types::{Id, Impl, ItemEnum, StructKind, Visibility};

use crate::docs::{Definition, Docs, Located};

/// One path to an item.
#[derive(Clone)]
pub struct Export<'a> {
    pub path: String,
    /// `None` for the re-export of a dependency.
    pub target: Option<Located<'a>>,
    /// True if the item, or a step of the path, is `#[doc(hidden)]`.
    pub is_hidden: bool,
}

pub struct Surface<'a> {
    pub docs: &'a Docs,
    /// The paths that start at a supported crate.
    pub exports: Vec<Export<'a>>,
    /// The best of those paths for each item.
    supported_paths: HashMap<Definition, String>,
    /// The same for the internal crates, whose types can occur in supported signatures.
    internal_paths: HashMap<Definition, String>,
}

/// What the check for growth knows about a public name.
#[derive(Clone, Copy)]
pub struct Name {
    /// True for a type whose callers would break if it gained a field or a variant.
    is_exhaustive: bool,
}

impl<'a> Surface<'a> {
    pub fn of(docs: &'a Docs, supported: &[&str]) -> Self {
        let (mut exports, mut internal) = (Vec::new(), Vec::new());
        for (name, root) in docs.roots() {
            let root = Export { path: name.to_owned(), target: Some(root), is_hidden: false };
            walk(docs, &root, if supported.contains(&name) { &mut exports } else { &mut internal });
        }
        exports.sort_by(|a, b| a.path.cmp(&b.path));
        Self { docs, supported_paths: best_paths(&exports), internal_paths: best_paths(&internal), exports }
    }

    pub fn supported_path(&self, definition: &Definition) -> Option<&str> {
        self.supported_paths.get(definition).map(String::as_str)
    }

    pub fn internal_path(&self, definition: &Definition) -> Option<&str> {
        self.internal_paths.get(definition).map(String::as_str)
    }

    /// Returns whether this is the path under which an item's members are listed.
    pub fn is_best(&self, export: &Export<'_>) -> bool {
        let definition = export.target.and_then(Located::definition);
        definition.is_none_or(|definition| self.supported_path(&definition) == Some(&export.path))
    }

    /// Returns every path, and every field, variant and method.
    pub fn names(&self) -> BTreeMap<String, Name> {
        let mut names = BTreeMap::new();
        for export in &self.exports {
            let is_best = self.is_best(export);
            let is_exhaustive = is_best && export.target.is_some_and(is_exhaustive);
            names.insert(export.path.clone(), Name { is_exhaustive });
            for member in export.target.filter(|_| is_best).map(members).unwrap_or_default() {
                names.insert(format!("{}::{}", export.path, member.name()), Name { is_exhaustive: false });
            }
        }
        names
    }

    /// Describes each name that is neither released nor intended, and each new type that couldn't grow. Hidden names count,
    /// because the next pin freezes them too.
    pub fn growth(&self, released: &BTreeSet<String>, intended: &BTreeSet<String>) -> Vec<String> {
        let names = self.names();
        let mut problems = Vec::new();
        for (path, name) in names.iter().filter(|(path, _)| !released.contains(*path)) {
            if !intended.contains(path) {
                problems.push(format!("{path} is new"));
            } else if name.is_exhaustive {
                problems.push(format!("{path} needs #[non_exhaustive]"));
            }
        }
        let stale = intended.iter().filter(|path| !names.contains_key(*path));
        problems.extend(stale.map(|path| format!("{path} is listed, but doesn't exist")));
        problems
    }
}

/// Adds everything below a module.
fn walk<'a>(docs: &'a Docs, module: &Export<'a>, exports: &mut Vec<Export<'a>>) {
    for child in module.target.map(|module| children(docs, module)).unwrap_or_default() {
        let path = format!("{}::{}", module.path, child.path);
        let export = Export { path, target: child.target, is_hidden: module.is_hidden || child.is_hidden };
        walk(docs, &export, exports);
        exports.push(export);
    }
}

/// Returns the public items of a module, with paths relative to it.
fn children<'a>(docs: &'a Docs, module: Located<'a>) -> Vec<Export<'a>> {
    let ItemEnum::Module(content) = &module.item.inner else { return Vec::new() };
    let (mut named, mut globbed) = (Vec::new(), Vec::new());
    for child in module.siblings(&content.items).filter(|child| child.item.visibility == Visibility::Public) {
        let ItemEnum::Use(import) = &child.item.inner else {
            if !matches!(&child.item.inner, ItemEnum::Module(inner) if inner.is_stripped) {
                named.push(Export {
                    path: child.name().to_owned(),
                    target: Some(child),
                    is_hidden: child.is_hidden(),
                });
            }
            continue;
        };
        let target = import.id.and_then(|id| docs.resolve(child, id));
        if import.is_glob {
            let all = target.map(|source| children(docs, source)).unwrap_or_default();
            globbed.extend(
                all.into_iter().map(|item| Export { is_hidden: item.is_hidden || child.is_hidden(), ..item }),
            );
        } else {
            let is_hidden = child.is_hidden() || target.is_some_and(Located::is_hidden);
            named.push(Export { path: import.name.clone(), target, is_hidden });
        }
    }
    for export in globbed {
        let is_shadowed =
            named.iter().any(|other| other.path == export.path && is_value(other) == is_value(&export));
        if !is_shadowed {
            named.push(export);
        }
    }
    named
}

/// Returns whether an item is in the namespace of values, where it may share its name with a module.
fn is_value(export: &Export<'_>) -> bool {
    let kind = export.target.map(|target| &target.item.inner);
    matches!(kind, Some(ItemEnum::Function(_) | ItemEnum::Constant { .. } | ItemEnum::Static(_)))
}

/// Prefers a documented path to a hidden one, and then a short one.
fn best_paths(exports: &[Export<'_>]) -> HashMap<Definition, String> {
    let mut ranked: Vec<_> = exports.iter().collect();
    ranked.sort_by_key(|export| (export.is_hidden, export.path.matches("::").count(), &export.path));
    let mut paths = HashMap::new();
    for export in ranked {
        if let Some(definition) = export.target.and_then(Located::definition) {
            paths.entry(definition).or_insert_with(|| export.path.clone());
        }
    }
    paths
}

fn is_exhaustive(item: Located<'_>) -> bool {
    let has_only_public_parts = match &item.item.inner {
        ItemEnum::Struct(content) => !Fields::of_struct(item, &content.kind).has_private,
        ItemEnum::Enum(_) => true,
        _ => false,
    };
    has_only_public_parts && !item.is_non_exhaustive()
}

fn members(item: Located<'_>) -> Vec<Located<'_>> {
    let mut members: Vec<_> = match &item.item.inner {
        ItemEnum::Struct(content) => Fields::of_struct(item, &content.kind).public,
        ItemEnum::Enum(content) => item.siblings(&content.variants).collect(),
        ItemEnum::Trait(content) => item.siblings(&content.items).collect(),
        _ => Vec::new(),
    };
    for block in impls(item).filter(|block| block.trait_.is_none()) {
        members.extend(item.siblings(&block.items));
    }
    members
}

/// Returns the `impl` blocks of a type, without the blanket ones.
pub fn impls(item: Located<'_>) -> impl Iterator<Item = &Impl> {
    let ids: &[Id] = match &item.item.inner {
        ItemEnum::Struct(content) => &content.impls,
        ItemEnum::Enum(content) => &content.impls,
        _ => &[],
    };
    item.siblings(ids).filter_map(|block| match &block.item.inner {
        ItemEnum::Impl(block) if block.blanket_impl.is_none() && !block.is_negative => Some(block),
        _ => None,
    })
}

/// The fields of a struct or a variant.
pub struct Fields<'a> {
    pub form: Form,
    pub public: Vec<Located<'a>>,
    pub has_private: bool,
}

#[derive(Clone, Copy)]
pub enum Form {
    Unit,
    Tuple,
    Named,
}

impl<'a> Fields<'a> {
    pub const UNIT: Self = Self { form: Form::Unit, public: Vec::new(), has_private: false };

    pub fn of_struct(owner: Located<'a>, kind: &'a StructKind) -> Self {
        match kind {
            StructKind::Unit => Self::UNIT,
            StructKind::Tuple(fields) => Self::tuple(owner, fields),
            StructKind::Plain { fields, has_stripped_fields } => {
                Self::named(owner, fields, *has_stripped_fields)
            }
        }
    }

    pub fn tuple(owner: Located<'a>, fields: &[Option<Id>]) -> Self {
        let public: Vec<_> = fields.iter().flatten().filter_map(|id| owner.sibling(*id)).collect();
        Self { form: Form::Tuple, has_private: public.len() < fields.len(), public }
    }

    pub fn named(owner: Located<'a>, fields: &'a [Id], has_private: bool) -> Self {
        Self { form: Form::Named, public: owner.siblings(fields).collect(), has_private }
    }
}
