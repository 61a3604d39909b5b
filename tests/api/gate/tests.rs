//! Pins a small library, and then changes it in every way that the gate has to catch or to allow.

use std::{collections::BTreeSet, fs, process::Command};

use tempfile::TempDir;

use crate::{
    docs::{self, Docs, OtherFormat},
    program,
    surface::Surface,
};

const LIBRARY: &str = "
pub const LIMIT: u32 = 1;
pub fn parse(text: &str) -> Option<u32> { None }
pub mod inner { pub async fn run<T: Clone>(value: T, done: impl Fn(&str)) {} }
#[doc(hidden)] pub use inner::run as old_name;

#[derive(Clone)]
pub struct Config { pub port: u16, pub name: String }
impl Config { pub const fn port(&self) -> u16 { 0 } pub fn find(&self, name: &str) -> &str { \"\" } }
pub struct Opaque { pub id: u8, secret: u8 }
#[non_exhaustive] pub struct Growing { pub first: u8 }

pub enum Entry { Tick, Start { at: u64 }, Text(String) }
#[non_exhaustive] pub enum Cause { Disk }

pub trait Driver: Send { fn status(&self) -> u8; fn name(&self) -> u8 { 0 } }
";

struct Library(TempDir);

impl Library {
    fn new(source: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("sample.rs"), source).unwrap();
        Self(directory)
    }

    fn changed(old: &str, new: &str) -> Self {
        assert_eq!(LIBRARY.matches(old).count(), 1, "{old}");
        Self::new(&LIBRARY.replace(old, new))
    }

    /// Returns the compiler's errors, if it has any.
    fn compile(&self, mut compiler: Command, arguments: &[&str]) -> Result<(), String> {
        compiler.current_dir(self.0.path()).args(["--edition=2024", "--crate-type=lib"]).args(arguments);
        let output = compiler.output().unwrap();
        if output.status.success() {
            Ok(())
        } else {
            Err(String::from_utf8_lossy(&output.stderr).into_owned())
        }
    }

    /// Returns `None` with a toolchain whose rustdoc the gate can't read.
    fn docs(&self) -> Option<Docs> {
        self.compile(docs::rustdoc(), &["sample.rs"]).unwrap();
        match Docs::read(&[self.0.path().join("doc/sample.json")]) {
            Err(error) if error.is::<OtherFormat>() => {
                println!("skipped: {error}");
                None
            }
            docs => Some(docs.unwrap()),
        }
    }

    fn check_caller(&self, program: &str) -> Result<(), String> {
        self.compile(Command::new("rustc"), &["--emit=metadata", "sample.rs"]).unwrap();
        fs::write(self.0.path().join("caller.rs"), program).unwrap();
        self.compile(
            Command::new("rustc"),
            &["--emit=metadata", "--extern=sample=libsample.rmeta", "caller.rs"],
        )
    }
}

fn pinned_program() -> Option<String> {
    Some(program::of(&Surface::of(&Library::new(LIBRARY).docs()?, &["sample"])).unwrap())
}

#[test]
#[ignore = "too long for every change: runs the compiler"]
fn every_kind_of_break_fails_to_compile() {
    let Some(program) = pinned_program() else { return };
    for (kind, old, new, error) in [
        ("a removed item", "pub const LIMIT", "const LIMIT", "E0603"),
        ("a removed hidden alias", "as old_name", "as other_name", "E0432"),
        ("a removed method", "fn find", "fn search", "E0599"),
        ("a removed field", "pub id: u8", "pub number: u8", "E0026"),
        ("the type of a field", "pub name: String", "pub name: Box<String>", "E0308"),
        ("a removed variant", "Tick, ", "", "E0599"),
        ("the type of a variant", "Text(String)", "Text(u8)", "E0308"),
        ("a further parameter", "parse(text: &str)", "parse(text: &str, radix: u32)", "E0061"),
        ("a result", "-> Option<u32>", "-> Option<u64>", "E0308"),
        ("a stricter bound", "T: Clone", "T: Copy", "E0277"),
        ("a function that is no longer const", "const fn port", "fn port", "E0015"),
        ("a new field", "pub port: u16,", "pub port: u16, pub host: String,", "E0027"),
        ("a new private field", "pub port: u16,", "pub port: u16, host: String,", "inaccessible fields"),
        ("a new variant", "Tick, ", "Tick, Stop, ", "E0004"),
        ("a new field of a variant", "at: u64", "at: u64, who: String", "E0027"),
        ("a late #[non_exhaustive]", "pub enum Entry", "#[non_exhaustive] pub enum Entry", "E0004"),
        ("a lost trait", "#[derive(Clone)]", "", "E0277"),
        ("a type that is no longer Send", "secret: u8", "secret: std::rc::Rc<u8>", "E0277"),
        ("a new required method", "fn status(", "fn stop(&self); fn status(", "E0046"),
        ("a provided method's signature", "fn name(&self)", "fn name(&self, short: bool)", "E0050"),
        ("a new supertrait", "Driver: Send", "Driver: Send + std::fmt::Debug", "E0277"),
    ] {
        let errors = Library::changed(old, new).check_caller(&program).expect_err(kind);
        assert!(errors.contains(error), "{kind}: {errors}");
    }
}

#[test]
#[ignore = "too long for every change: runs the compiler"]
fn compatible_changes_compile() {
    let Some(program) = pinned_program() else { return };
    Library::new(LIBRARY).check_caller(&program).unwrap();
    for (old, new) in [
        ("secret: u8", "secret: u8, pub more: u8"),
        ("pub first: u8", "pub first: u8, pub second: u8"),
        ("Disk", "Disk, Network"),
        ("fn status(", "fn stop(&self) {} fn status("),
        ("pub const LIMIT: u32 = 1;", "mod moved { pub const LIMIT: u32 = 2; } pub use moved::*;"),
    ] {
        Library::changed(old, new).check_caller(&program).unwrap_or_else(|errors| panic!("{new}: {errors}"));
    }
}

#[test]
#[ignore = "too long for every change: runs the compiler"]
fn a_new_name_must_be_listed_even_if_hidden_and_a_new_type_must_be_able_to_grow() {
    let Some(docs) = Library::new(LIBRARY).docs() else { return };
    let released = Surface::of(&docs, &["sample"]).names().into_keys().collect();
    let additions = "
        impl Config { pub fn host(&self) {} #[doc(hidden)] pub fn internal(&self) {} }
        pub enum Closed {}
        #[non_exhaustive] pub enum Open {}
        #[doc(hidden)] pub mod plumbing { pub fn connect() {} }
        #[doc(hidden)] pub use parse as alias;
    ";
    let docs = Library::new(&(LIBRARY.to_owned() + additions)).docs().unwrap();
    let intended = BTreeSet::from(["sample::Closed", "sample::Open", "sample::Gone"].map(str::to_owned));
    assert_eq!(
        Surface::of(&docs, &["sample"]).growth(&released, &intended),
        [
            "sample::Closed needs #[non_exhaustive]",
            "sample::Config::host is new",
            "sample::Config::internal is new",
            "sample::alias is new",
            "sample::plumbing is new",
            "sample::plumbing::connect is new",
            "sample::Gone is listed, but doesn't exist"
        ]
    );
}
