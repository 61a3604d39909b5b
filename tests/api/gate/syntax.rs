//! Writes rustdoc's types, bounds and generics as Rust source, with paths that are valid outside their crate.

use std::cell::RefCell;

use anyhow::{Context, Result, bail};
use rustdoc_types::{
    AssocItemConstraint, AssocItemConstraintKind, GenericArg, GenericArgs, GenericBound, GenericParamDef,
    GenericParamDefKind, Generics, Path, PreciseCapturingArg, Term, TraitBoundModifier, Type, WherePredicate,
};

use crate::{
    docs::{Definition, Located},
    surface::Surface,
};

/// rustdoc reports where a dependency defines an item, which is often a private module. These are the public modules for such
/// paths, and the first match counts. Otherwise an item is taken to be in its crate's root, or in a top-level module of `std`.
const PUBLIC_MODULES: &[(&str, &str)] = &[
    ("clap_builder", "clap"),
    ("core::sync::atomic", "std::sync::atomic"),
    ("futures_core::future", "futures_core::future"),
    ("prometheus::metrics", "prometheus::core"),
    ("prometheus::proto", "prometheus::proto"),
    ("rustls", "tokio_rustls::rustls"),
    ("rustls_pki_types", "tokio_rustls::rustls::pki_types"),
    ("serde_core::de", "serde::de"),
    ("serde_core", "serde"),
    ("std::os::fd", "std::os::fd"),
    ("std::os::unix::net", "std::os::unix::net"),
    ("std::sync::mpsc", "std::sync::mpsc"),
    ("tokio::io", "tokio::io"),
    ("tokio::net::tcp::split", "tokio::net::tcp"),
    ("tokio::net", "tokio::net"),
    ("tokio::process", "tokio::process"),
    ("tokio::runtime", "tokio::runtime"),
    ("tokio::sync::watch", "tokio::sync::watch"),
    ("tokio::sync", "tokio::sync"),
    ("tokio::time", "tokio::time"),
    ("tokio_util::sync", "tokio_util::sync"),
    ("tracing_core", "tracing"),
];

/// Stands in place of a type that is public only inside a private module.
pub const UNNAMEABLE: &str = "/* private */ _";

#[derive(Clone, Copy)]
pub struct Syntax<'a> {
    pub surface: &'a Surface<'a>,
    /// Any item of the crate in which the types occur.
    pub scope: Located<'a>,
    /// What stands in place of `Self`.
    pub self_type: &'a str,
    /// What stands in place of an elided lifetime.
    pub elided: Option<&'a str>,
    /// Collects the items that were written with the path of an internal crate.
    pub internal: &'a RefCell<Vec<Definition>>,
}

/// Joins the results of `write` for all parts.
pub fn join<T>(
    parts: impl IntoIterator<Item = T>,
    separator: &str,
    write: impl FnMut(T) -> Result<String>,
) -> Result<String> {
    Ok(parts.into_iter().map(write).collect::<Result<Vec<_>>>()?.join(separator))
}

/// Puts a list in angle brackets, unless it is empty.
pub fn angled(list: &[String]) -> String {
    if list.is_empty() { String::new() } else { format!("<{}>", list.join(", ")) }
}

impl Syntax<'_> {
    pub fn ty(self, ty: &Type) -> Result<String> {
        Ok(match ty {
            Type::ResolvedPath(path) => self.path(path)?,
            Type::Generic(name) if name == "Self" => self.self_type.to_owned(),
            Type::Primitive(name) if name == "never" => "!".to_owned(),
            Type::Generic(name) | Type::Primitive(name) => name.clone(),
            Type::Tuple(parts) if parts.len() == 1 => format!("({},)", self.types(parts)?),
            Type::Tuple(parts) => format!("({})", self.types(parts)?),
            Type::Slice(element) => format!("[{}]", self.ty(element)?),
            Type::Array { type_, len } => format!("[{}; {len}]", self.ty(type_)?),
            Type::ImplTrait(bounds) => format!("impl {}", self.bounds(bounds)?),
            Type::BorrowedRef { lifetime, is_mutable, type_ } => {
                let lifetime = self.lifetime(lifetime.as_deref().unwrap_or("'_"));
                let lifetime = if lifetime == "'_" { String::new() } else { lifetime + " " };
                format!("&{lifetime}{}{}", if *is_mutable { "mut " } else { "" }, self.pointee(type_)?)
            }
            Type::DynTrait(object) => {
                let traits = join(&object.traits, " + ", |bound| {
                    Ok(binder(&bound.generic_params) + &self.path(&bound.trait_)?)
                })?;
                let lifetime =
                    object.lifetime.as_ref().map(|lifetime| format!(" + {}", self.lifetime(lifetime)));
                format!("dyn {traits}{}", lifetime.unwrap_or_default())
            }
            Type::FunctionPointer(pointer) => {
                let inputs = pointer.sig.inputs.iter().map(|(_, input)| input);
                format!(
                    "{}fn{}",
                    binder(&pointer.generic_params),
                    self.call(inputs, pointer.sig.output.as_ref())?
                )
            }
            Type::QualifiedPath { name, self_type, trait_: Some(owner), .. } if !owner.path.is_empty() => {
                format!("<{} as {}>::{name}", self.ty(self_type)?, self.path(owner)?)
            }
            Type::QualifiedPath { name, self_type, .. } => format!("{}::{name}", self.ty(self_type)?),
            Type::Infer | Type::Pat { .. } | Type::RawPointer { .. } => bail!("cannot write {ty:?}"),
        })
    }

    fn types<'t>(self, types: impl IntoIterator<Item = &'t Type>) -> Result<String> {
        join(types, ", ", |ty| self.ty(ty))
    }

    /// Behind `&`, a list of bounds needs parentheses.
    fn pointee(self, ty: &Type) -> Result<String> {
        let text = self.ty(ty)?;
        let is_list = matches!(ty, Type::DynTrait(_) | Type::ImplTrait(_)) && text.contains(" + ");
        Ok(if is_list { format!("({text})") } else { text })
    }

    fn lifetime(self, name: &str) -> String {
        self.elided.filter(|_| name == "'_").unwrap_or(name).to_owned()
    }

    /// Writes `(A, B) -> C`, which has elided lifetimes of its own.
    pub fn call<'t>(
        self,
        inputs: impl IntoIterator<Item = &'t Type>,
        output: Option<&Type>,
    ) -> Result<String> {
        let inner = Self { elided: None, ..self };
        Ok(format!("({}){}", inner.types(inputs)?, inner.output(output)?))
    }

    pub fn output(self, output: Option<&Type>) -> Result<String> {
        output.map_or(Ok(String::new()), |output| Ok(format!(" -> {}", self.ty(output)?)))
    }

    pub fn path(self, path: &Path) -> Result<String> {
        self.path_with(path, Vec::new())
    }

    /// Writes a path with further arguments, such as `Item = u8`.
    pub fn path_with(self, path: &Path, further: Vec<String>) -> Result<String> {
        let name = self.name(path)?;
        let mut list = Vec::new();
        match path.args.as_deref() {
            Some(GenericArgs::Parenthesized { inputs, output }) => {
                return Ok(name + &self.call(inputs, output.as_ref())?);
            }
            Some(GenericArgs::AngleBracketed { args, constraints }) => {
                for argument in args {
                    list.push(self.argument(argument)?);
                }
                for constraint in constraints {
                    list.push(self.constraint(constraint)?);
                }
            }
            Some(GenericArgs::ReturnTypeNotation) | None => {}
        }
        list.extend(further);
        Ok(name + &angled(&list))
    }

    fn name(self, path: &Path) -> Result<String> {
        let definition =
            self.scope.definition_of(path.id).with_context(|| format!("{} has no path", path.path))?;
        if let Some(supported) = self.surface.supported_path(&definition) {
            return Ok(supported.to_owned());
        }
        if !self.surface.docs.has_crate(&definition.0[0]) {
            return Ok(dependency_path(&definition.0));
        }
        let Some(internal) = self.surface.internal_path(&definition) else {
            return Ok(UNNAMEABLE.to_owned());
        };
        self.internal.borrow_mut().push(definition);
        Ok(internal.to_owned())
    }

    fn argument(self, argument: &GenericArg) -> Result<String> {
        Ok(match argument {
            GenericArg::Lifetime(name) => self.lifetime(name),
            GenericArg::Type(ty) => self.ty(ty)?,
            GenericArg::Const(constant) => constant.expr.clone(),
            GenericArg::Infer => "_".to_owned(),
        })
    }

    fn constraint(self, AssocItemConstraint { name, binding, .. }: &AssocItemConstraint) -> Result<String> {
        Ok(match binding {
            AssocItemConstraintKind::Equality(Term::Type(ty)) => format!("{name} = {}", self.ty(ty)?),
            AssocItemConstraintKind::Equality(Term::Constant(constant)) => {
                format!("{name} = {}", constant.expr)
            }
            AssocItemConstraintKind::Constraint(bounds) => format!("{name}: {}", self.bounds(bounds)?),
        })
    }

    pub fn bounds(self, bounds: &[GenericBound]) -> Result<String> {
        join(bounds, " + ", |bound| match bound {
            GenericBound::TraitBound { modifier: TraitBoundModifier::Maybe, .. } => Ok("?Sized".to_owned()),
            GenericBound::TraitBound { trait_, generic_params, .. } => {
                Ok(binder(generic_params) + &self.path(trait_)?)
            }
            GenericBound::Outlives(name) => Ok(self.lifetime(name)),
            GenericBound::Use(captured) => {
                let names = join(captured, ", ", |argument| match argument {
                    PreciseCapturingArg::Lifetime(name) => Ok(self.lifetime(name)),
                    PreciseCapturingArg::Param(name) => Ok(name.clone()),
                })?;
                Ok(format!("use<{names}>"))
            }
        })
    }

    /// Returns the declaration of the parameters of several scopes, such as those of an `impl` block and of its method.
    pub fn declaration(self, scopes: &[&Generics]) -> Result<Declaration> {
        let mut declaration = Declaration::default();
        for GenericParamDef { name, kind } in scopes.iter().flat_map(|scope| &scope.params) {
            match kind {
                GenericParamDefKind::Lifetime { outlives } => {
                    declaration.lifetimes.push(name.clone());
                    declaration.require(name, &outlives.join(" + "));
                }
                GenericParamDefKind::Type { is_synthetic: true, .. } => {}
                GenericParamDefKind::Type { bounds, .. } => {
                    declaration.others.push(name.clone());
                    declaration.require(name, &self.bounds(bounds)?);
                }
                GenericParamDefKind::Const { type_, .. } => {
                    declaration.others.push(format!("const {name}: {}", self.ty(type_)?));
                }
            }
        }
        for predicate in scopes.iter().flat_map(|scope| &scope.where_predicates) {
            match predicate {
                WherePredicate::BoundPredicate { type_, bounds, generic_params } => {
                    declaration.require(&(binder(generic_params) + &self.ty(type_)?), &self.bounds(bounds)?);
                }
                WherePredicate::LifetimePredicate { lifetime, outlives } => {
                    declaration.require(lifetime, &outlives.join(" + "))
                }
                WherePredicate::EqPredicate { .. } => bail!("cannot write {predicate:?}"),
            }
        }
        Ok(declaration)
    }
}

/// Generic parameters, with all their bounds in the `where` clause.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Declaration {
    pub lifetimes: Vec<String>,
    pub others: Vec<String>,
    predicates: Vec<String>,
}

impl Declaration {
    pub fn require(&mut self, subject: &str, bounds: &str) {
        if !bounds.is_empty() {
            self.predicates.push(format!("{subject}: {bounds}"));
        }
    }

    pub fn parameters(&self) -> String {
        angled(&[&*self.lifetimes, &*self.others].concat())
    }

    pub fn clause(&self) -> String {
        if self.predicates.is_empty() {
            String::new()
        } else {
            format!(" where {}", self.predicates.join(", "))
        }
    }
}

/// Returns the names of the parameters that a caller can specify.
pub fn parameter_names(generics: &Generics) -> Vec<String> {
    let is_named = |param: &&GenericParamDef| {
        !matches!(param.kind, GenericParamDefKind::Type { is_synthetic: true, .. })
    };
    generics.params.iter().filter(is_named).map(|param| param.name.clone()).collect()
}

fn binder(lifetimes: &[GenericParamDef]) -> String {
    let names: Vec<_> = lifetimes.iter().map(|lifetime| lifetime.name.clone()).collect();
    if names.is_empty() { String::new() } else { format!("for{} ", angled(&names)) }
}

fn dependency_path(definition: &[String]) -> String {
    let (full, name) = (definition.join("::"), &definition[definition.len() - 1]);
    match PUBLIC_MODULES.iter().find(|(start, _)| full.starts_with(&format!("{start}::"))) {
        Some((_, module)) => format!("{module}::{name}"),
        None if ["alloc", "core", "std"].contains(&&*definition[0]) => {
            format!("std::{}::{name}", definition[1])
        }
        None => format!("{}::{name}", definition[0]),
    }
}
