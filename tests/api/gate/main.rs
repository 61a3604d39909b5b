//! `cargo api`: pins the Rust API of a release, and keeps the API from growing by accident.
//!
//! | module | holds |
//! |---|---|
//! | `docs` | runs rustdoc, and follows references between the crates of its JSON |
//! | `surface` | every public path, and the list of names |
//! | `program` | a program that compiles only while the API keeps its shape |
//! | `syntax` | rustdoc's types as Rust source |
//!
//! Breaks are found by the compiler, in the test target `api`, so only this tool depends on rustdoc's unstable format.

mod docs;
mod program;
mod surface;
mod syntax;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeSet,
    env, fs,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, Result, ensure};
use clap::Parser;

use docs::{Docs, OtherFormat};
use surface::Surface;

/// The crates that other programs may depend on.
const SUPPORTED: [&str; 6] =
    ["segue", "segue_core", "segue_described", "segue_passthrough", "segue_redis", "segue_wire"];
/// The list of deliberate additions since the last release.
const UNRELEASED: &str = "unreleased.txt";

#[derive(Parser)]
#[command(name = "cargo api")]
enum Command {
    /// Fail if the API has an item that is in no release and not in tests/api/pinned/unreleased.txt
    Check,
    /// Write a release's program and list of names to tests/api/pinned
    Pin {
        /// The release's commit
        name: String,
        /// A checkout of that commit [default: this one]
        #[arg(long, value_name = "DIR")]
        tree: Option<PathBuf>,
    },
}

fn main() -> ExitCode {
    let result = if env::var_os(docs::WRAPPER_VARIABLE).is_some() {
        docs::act_as_rustdoc()
    } else {
        run(Command::parse())
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("api: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(command: Command) -> Result<()> {
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").canonicalize()?;
    let pinned = workspace.join("tests/api/pinned");
    match command {
        Command::Check => match Docs::of_workspace(&workspace) {
            Ok(docs) => check(&docs, &pinned),
            Err(error) if error.is::<OtherFormat>() => {
                println!("skipped: the check for new public items: {error}");
                Ok(())
            }
            Err(error) => Err(error),
        },
        Command::Pin { name, tree } => pin(&Docs::of_workspace(&tree.unwrap_or(workspace))?, &name, &pinned),
    }
}

fn check(docs: &Docs, pinned: &Path) -> Result<()> {
    let mut released = BTreeSet::new();
    for entry in fs::read_dir(pinned)? {
        let file = entry?.path();
        if file.extension().is_some_and(|extension| extension == "txt") && !file.ends_with(UNRELEASED) {
            released.extend(read_names(&file)?);
        }
    }
    let intended = read_names(&pinned.join(UNRELEASED))?;
    let problems = Surface::of(docs, &SUPPORTED).growth(&released, &intended);
    ensure!(
        problems.is_empty(),
        "the supported Rust API has grown:\n  {}\nMake each item private, or move it to an internal crate without re-exporting \
         it; #[doc(hidden)] items are pinned too. If an embedder needs it, add its name to tests/api/pinned/{UNRELEASED}.",
        problems.join("\n  ")
    );
    println!("api: no unlisted public item");
    Ok(())
}

fn read_names(file: &Path) -> Result<BTreeSet<String>> {
    let text = fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
    Ok(text
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(str::to_owned)
        .collect())
}

fn pin(docs: &Docs, name: &str, pinned: &Path) -> Result<()> {
    let program_file = pinned.join(format!("{name}.rs"));
    ensure!(
        !program_file.exists(),
        "{} exists, and a pinned release is never changed",
        program_file.display()
    );
    let surface = Surface::of(docs, &SUPPORTED);
    let program = program::of(&surface)?;
    let origin = format!("commit {name}, written by `cargo api pin`. Never edit this file.");
    let names: String = surface.names().into_keys().map(|name| name + "\n").collect();
    fs::write(pinned.join(format!("{name}.txt")), format!("# The public names of {origin}\n{names}"))?;
    fs::write(&program_file, format!("//! The Rust API of {origin}\n{program}"))?;
    println!("wrote {}: add it to tests/api/main.rs, and empty {UNRELEASED}", program_file.display());
    Ok(())
}
