//! Writes a program that uses every item as a caller could, so that it compiles only while the API keeps its shape.
//!
//! Each line is one check, and nothing in it runs.

use std::{
    cell::RefCell,
    collections::{BTreeMap, HashSet},
};

use anyhow::{Context, Result};
use rustdoc_types::{Enum, Function, Generics, Impl, ItemEnum, Trait, Type, VariantKind};

use crate::{
    docs::Located,
    surface::{Export, Fields, Form, Surface, impls},
    syntax::{Declaration, Syntax, UNNAMEABLE, angled, join, parameter_names},
};

const PRELUDE: &str = "
#![allow(warnings, clippy::all, clippy::restriction)]

use std::marker::PhantomData as Is;

macro_rules! pin { ($($item:item)*) => { const _: () = { $($item)* }; }; }
// Two statements, because an expected type would let the reference be coerced.
macro_rules! is { ($value:expr, $expected:ty) => { let found = type_of($value); let _: Is<$expected> = found; }; }
fn type_of<T>(_: &T) -> Is<T> { Is }

";
/// Traits that callers can't name or don't rely on.
const IGNORED_TRAITS: [&str; 7] =
    ["Drop", "Freeze", "RefUnwindSafe", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin", "UnwindSafe"];
/// The lifetime of a borrowed receiver. A free function can't elide it as a method does.
const RECEIVER: &str = "'this";

/// How much of a type a caller can use.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reach {
    /// It has a supported path, so it can be built and matched.
    Named,
    /// It only occurs in signatures, so its fields and methods matter.
    Mentioned,
}

pub fn of(surface: &Surface<'_>) -> Result<String> {
    let internal = RefCell::default();
    let syntax = |scope| Syntax { surface, scope, self_type: "Self", elided: None, internal: &internal };
    let mut checks = Vec::new();
    for export in &surface.exports {
        checks.push(format!("use {} as _;", export.path));
        if let Some(target) = export.target {
            checks.extend(
                exported(syntax(target), export).with_context(|| format!("cannot pin {}", export.path))?,
            );
        }
    }
    let mut visited = HashSet::new();
    loop {
        let Some(definition) = internal.borrow_mut().pop() else { break };
        let found = surface.docs.find(&definition).zip(surface.internal_path(&definition));
        if let Some((item, path)) = found.filter(|_| visited.insert(definition.clone())) {
            checks.extend(
                data_type(syntax(item), path, Reach::Mentioned)
                    .with_context(|| format!("cannot pin {path}"))?,
            );
        }
    }
    let mut written = HashSet::new();
    let lines =
        checks.iter().filter(|check| written.insert(*check)).map(|check| format!("pin! {{ {check} }}\n"));
    Ok(PRELUDE.to_owned() + &lines.collect::<String>())
}

/// Returns the checks of the item that is the syntax's scope.
fn exported(syntax: Syntax<'_>, export: &Export<'_>) -> Result<Vec<String>> {
    let (item, path) = (syntax.scope, &*export.path);
    let is_best = syntax.surface.is_best(export);
    Ok(match &item.item.inner {
        ItemEnum::Function(function) => vec![call(syntax, path, function, None)?],
        ItemEnum::Constant { type_, .. } => vec![format!("const _: {} = {path};", syntax.ty(type_)?)],
        ItemEnum::Static(value) => {
            vec![format!("fn f() {{ is!(&{path}, {}); }}", syntax.ty(&value.type_)?)]
        }
        ItemEnum::TypeAlias(alias) => {
            vec![same_type(syntax, path, &alias.generics, &syntax.ty(&alias.type_)?)?]
        }
        ItemEnum::Trait(content) if is_best => implementable(syntax, path, content)?,
        _ if is_best => data_type(syntax, path, Reach::Named)?,
        _ => match (type_generics(item), item.definition()) {
            (Some(generics), Some(definition)) => {
                let best = syntax.surface.supported_path(&definition).context("no best path")?;
                vec![same_type(syntax, path, generics, &applied(best, generics))?]
            }
            _ => Vec::new(),
        },
    })
}

fn type_generics(item: Located<'_>) -> Option<&Generics> {
    match &item.item.inner {
        ItemEnum::Struct(content) => Some(&content.generics),
        ItemEnum::Enum(content) => Some(&content.generics),
        _ => None,
    }
}

/// Returns a generic item with its own parameters as arguments.
fn applied(path: &str, generics: &Generics) -> String {
    format!("{path}{}", angled(&parameter_names(generics)))
}

fn function(declaration: &Declaration, signature: &str, body: &str) -> String {
    format!("fn f{}{signature}{} {{ {body} }}", declaration.parameters(), declaration.clause())
}

fn same_type(syntax: Syntax<'_>, path: &str, generics: &Generics, other: &str) -> Result<String> {
    let signature = format!("(x: Is<{}>) -> Is<{other}>", applied(path, generics));
    Ok(function(&syntax.declaration(&[generics])?, &signature, "x"))
}

/// Returns a function with the same signature, which passes its arguments on.
fn call(syntax: Syntax<'_>, path: &str, callee: &Function, block: Option<&Impl>) -> Result<String> {
    let scopes: Vec<_> = block.map(|block| &block.generics).into_iter().chain([&callee.generics]).collect();
    let mut declaration = syntax.declaration(&scopes)?;
    let borrows_self = matches!(callee.sig.inputs.first(), Some((name, Type::BorrowedRef { lifetime: None, .. })) if name == "self");
    let mut of_receiver = syntax;
    if borrows_self {
        declaration.lifetimes.push(RECEIVER.to_owned());
        of_receiver.elided = Some(RECEIVER);
    }

    let inputs = join(callee.sig.inputs.iter().enumerate(), ", ", |(number, (_, input))| {
        Ok(format!("a{number}: {}", if number == 0 { of_receiver } else { syntax }.ty(input)?))
    })?;
    let signature = format!("({inputs}){}", of_receiver.output(callee.sig.output.as_ref())?);
    if signature.contains(UNNAMEABLE) {
        let inputs = callee.sig.inputs.iter().map(|(_, input)| input);
        return Ok(format!(
            "fn f() {{ let _: fn{} = {path}; }}",
            syntax.call(inputs, callee.sig.output.as_ref())?
        ));
    }
    let arguments: Vec<_> = (0..callee.sig.inputs.len()).map(|number| format!("a{number}")).collect();
    let mut types = parameter_names(&callee.generics);
    types.retain(|name| !name.starts_with('\''));
    let turbofish = if types.is_empty() { String::new() } else { format!("::{}", angled(&types)) };
    let (qualifier, suffix) = match &callee.header {
        header if header.is_async => ("async ", ".await"),
        header if header.is_const => ("const ", ""),
        _ => ("", ""),
    };
    let body = format!("{path}{turbofish}({}){suffix}", arguments.join(", "));
    Ok(qualifier.to_owned() + &function(&declaration, &signature, &body))
}

/// Checks the fields, variants, methods and traits of a struct or an enum.
fn data_type(syntax: Syntax<'_>, path: &str, reach: Reach) -> Result<Vec<String>> {
    let item = syntax.scope;
    let Some(generics) = type_generics(item) else { return Ok(Vec::new()) };
    let own = applied(path, generics);
    let of_type = Syntax { self_type: &own, ..syntax };
    let patterns = match &item.item.inner {
        ItemEnum::Struct(content) => {
            let may_grow = reach == Reach::Mentioned || item.is_non_exhaustive();
            vec![destructure(of_type, path, &Fields::of_struct(item, &content.kind), may_grow)?]
        }
        ItemEnum::Enum(content) if reach == Reach::Named => variants(of_type, path, content)?,
        _ => Vec::new(),
    };
    let declaration = of_type.declaration(&[generics])?;
    let mut checks: Vec<_> =
        patterns.iter().map(|body| function(&declaration, &format!("(x: &{own})"), body)).collect();
    for block in impls(item).filter(|block| block.trait_.is_none()) {
        checks.extend(methods(syntax, block)?);
    }
    checks.extend(traits(syntax)?);
    Ok(checks)
}

/// Matches `x`, and checks the type of each field. Without `..`, the pattern rejects a new field.
fn destructure(syntax: Syntax<'_>, path: &str, fields: &Fields<'_>, may_grow: bool) -> Result<String> {
    let (mut bindings, mut named_bindings, mut types) = (Vec::new(), Vec::new(), String::new());
    for (number, field) in fields.public.iter().enumerate() {
        let ItemEnum::StructField(ty) = &field.item.inner else { continue };
        bindings.push(format!("a{number}"));
        named_bindings.push(format!("{}: a{number}", field.name()));
        types += &format!(" is!(a{number}, {});", syntax.ty(ty)?);
    }
    let pattern = match fields.form {
        _ if may_grow || fields.has_private => {
            named_bindings.push("..".to_owned());
            format!("{path} {{ {} }}", named_bindings.join(", "))
        }
        Form::Unit => path.to_owned(),
        Form::Tuple => format!("{path}({})", bindings.join(", ")),
        Form::Named => format!("{path} {{ {} }}", named_bindings.join(", ")),
    };
    Ok(format!("if let {pattern} = x {{{types} }}"))
}

fn variants(syntax: Syntax<'_>, path: &str, content: &Enum) -> Result<Vec<String>> {
    let (mut bodies, mut arms) = (Vec::new(), String::new());
    for variant in content.variants.iter().filter_map(|id| syntax.scope.sibling(*id)) {
        let ItemEnum::Variant(shape) = &variant.item.inner else { continue };
        let fields = match &shape.kind {
            VariantKind::Plain => Fields::UNIT,
            VariantKind::Tuple(fields) => Fields::tuple(variant, fields),
            VariantKind::Struct { fields, has_stripped_fields } => {
                Fields::named(variant, fields, *has_stripped_fields)
            }
        };
        let path = format!("{path}::{}", variant.name());
        bodies.push(destructure(syntax, &path, &fields, variant.is_non_exhaustive())?);
        arms += &format!(" {path} {{ .. }} => {{}}");
    }
    if !syntax.scope.is_non_exhaustive() {
        bodies.push(format!("match *x {{{arms} }}"));
    }
    Ok(bodies)
}

fn methods(syntax: Syntax<'_>, block: &Impl) -> Result<Vec<String>> {
    // A signature can't repeat the anonymous lifetime of `impl Type<'_>`.
    let own = Syntax { elided: Some("'static"), ..syntax }.ty(&block.for_)?;
    let syntax = Syntax { self_type: &own, ..syntax };
    let mut checks = Vec::new();
    for member in block.items.iter().filter_map(|id| syntax.scope.sibling(*id)) {
        let path = format!("<{own}>::{}", member.name());
        match &member.item.inner {
            ItemEnum::Function(method) => checks.push(call(syntax, &path, method, Some(block))?),
            ItemEnum::AssocConst { type_, .. } => {
                let body = format!("is!(&{path}, {});", syntax.ty(type_)?);
                checks.push(function(&syntax.declaration(&[&block.generics])?, "()", &body));
            }
            _ => {}
        }
    }
    Ok(checks)
}

/// Checks that a type keeps its traits, with their associated types.
fn traits(syntax: Syntax<'_>) -> Result<Vec<String>> {
    let syntax = Syntax { elided: Some("'static"), ..syntax };
    let mut bounds: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for block in impls(syntax.scope) {
        let Some(implemented) = &block.trait_ else { continue };
        let Some(definition) = syntax.scope.definition_of(implemented.id) else { continue };
        let is_internal = syntax.surface.docs.has_crate(&definition.0[0])
            && syntax.surface.supported_path(&definition).is_none();
        if is_internal || definition.0.last().is_some_and(|name| IGNORED_TRAITS.contains(&&**name)) {
            continue;
        }
        let own = syntax.ty(&block.for_)?;
        let syntax = Syntax { self_type: &own, ..syntax };
        let mut associated = Vec::new();
        for member in block.items.iter().filter_map(|id| syntax.scope.sibling(*id)) {
            if let ItemEnum::AssocType { type_: Some(ty), .. } = &member.item.inner {
                associated.push(format!("{} = {}", member.name(), syntax.ty(ty)?));
            }
        }
        associated.retain(|binding| !binding.contains(UNNAMEABLE));
        let bound = syntax.path_with(implemented, associated)?;
        bounds.entry((syntax.declaration(&[&block.generics])?, own.clone())).or_default().push(bound);
    }
    let check = |((declaration, own), bounds): ((Declaration, String), Vec<String>)| {
        function(&declaration, &format!("(x: {own}) -> impl {}", bounds.join(" + ")), "x")
    };
    Ok(bounds.into_iter().map(check).collect())
}

/// Implements a trait with only its required items, and again with all of them.
fn implementable(syntax: Syntax<'_>, path: &str, content: &Trait) -> Result<Vec<String>> {
    let own = applied(path, &content.generics);
    let (mut required, mut provided) = (String::new(), String::new());
    let mut has_associated_type = false;
    for member in content.items.iter().filter_map(|id| syntax.scope.sibling(*id)) {
        let name = member.name();
        match &member.item.inner {
            ItemEnum::Function(method) if method.has_body => provided += &unfinished(syntax, name, method)?,
            ItemEnum::Function(method) => required += &unfinished(syntax, name, method)?,
            ItemEnum::AssocType { .. } => {
                has_associated_type = true;
                required += &format!(" type {name} = Other::{name};");
            }
            ItemEnum::AssocConst { type_, value, .. } => {
                let items = if value.is_some() { &mut provided } else { &mut required };
                *items += &format!(" const {name}: {} = Other::{name};", syntax.ty(type_)?);
            }
            _ => {}
        }
    }

    let of_trait = syntax.declaration(&[&content.generics])?;
    let mut with_other = of_trait.clone();
    with_other.others.push("Other".to_owned());
    with_other.require("Other", &own);
    let mut checks = Vec::new();
    let supertraits = syntax.bounds(&content.bounds)?;
    if supertraits.contains("::") {
        checks.push(function(&with_other, &format!("(x: Other) -> impl {supertraits}"), "x"));
    }
    if content.is_dyn_compatible && !has_associated_type {
        checks.push(function(&of_trait, &format!("(x: &dyn {own})"), ""));
    }
    let is_for_every_type =
        |block: Located<'_>| matches!(&block.item.inner, ItemEnum::Impl(Impl { for_: Type::Generic(_), .. }));
    if syntax.scope.siblings(&content.implementations).any(is_for_every_type) {
        // A caller can't implement it, because that would conflict.
        return Ok(checks);
    }
    // The clause grants exactly the released supertraits, so a new one is missing.
    with_other.require("Self", &supertraits);
    let header = format!(
        "struct Own<T>(T); impl{} {own} for Own<Other>{}",
        with_other.parameters(),
        with_other.clause()
    );
    checks.push(format!("{header} {{{required} }}"));
    checks.push(format!("{header} {{{required}{provided} }}"));
    Ok(checks)
}

/// Returns a method of a trait, with a body that has every type.
fn unfinished(syntax: Syntax<'_>, name: &str, method: &Function) -> Result<String> {
    let declaration = syntax.declaration(&[&method.generics])?;
    let inputs = join(&method.sig.inputs, ", ", |(name, input)| {
        Ok(format!("{}: {}", if name == "self" { "self" } else { "_" }, syntax.ty(input)?))
    })?;
    let output = syntax.output(method.sig.output.as_ref())?;
    let qualifier = if method.header.is_async { "async " } else { "" };
    let body =
        if output.starts_with(" -> impl std::future::Future") { "async { loop {} }" } else { "loop {}" };
    Ok(format!(
        " {qualifier}fn {name}{}({inputs}){output}{} {{ {body} }}",
        declaration.parameters(),
        declaration.clause()
    ))
}
