//! Runs rustdoc, and follows references between the crates of its JSON.

use std::{
    collections::{BTreeMap, HashMap},
    env, fmt, fs,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use rustdoc_types::{Attribute, Crate, FORMAT_VERSION, Id, Item, ItemKind};
use serde::Deserialize;

/// Set while cargo runs this binary in place of rustdoc.
pub const WRAPPER_VARIABLE: &str = "SEGUE_API_RUSTDOC";

/// Returns a rustdoc that writes JSON. That needs `RUSTC_BOOTSTRAP`, which would rebuild many dependencies if cargo saw it.
pub fn rustdoc() -> Command {
    let mut rustdoc = Command::new("rustdoc");
    rustdoc.env("RUSTC_BOOTSTRAP", "1");
    rustdoc.args([
        "-Zunstable-options",
        "--output-format=json",
        "--document-hidden-items",
        "--cap-lints=allow",
    ]);
    rustdoc
}

pub fn act_as_rustdoc() -> Result<()> {
    Err(rustdoc().args(env::args_os().skip(1)).exec()).context("cannot run rustdoc")
}

/// The toolchain's rustdoc writes a format that this tool can't read.
#[derive(Debug)]
pub struct OtherFormat(u32);

impl fmt::Display for OtherFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "rustdoc writes format {}, and rustdoc-types reads {FORMAT_VERSION}: use Rust 1.100, or update that crate",
            self.0
        )
    }
}

impl std::error::Error for OtherFormat {}

/// Identifies an item across crates: the path of its definition, and its kind.
pub type Definition = (Vec<String>, ItemKind);

/// The crates of a workspace.
pub struct Docs {
    crates: BTreeMap<String, Crate>,
    definitions: HashMap<Definition, Id>,
}

/// An item, with the crate in which its IDs are valid.
#[derive(Clone, Copy)]
pub struct Located<'a> {
    pub krate: &'a Crate,
    pub item: &'a Item,
}

impl Docs {
    /// Documents the libraries that a plain `cargo build` compiles.
    pub fn of_workspace(workspace: &Path) -> Result<Self> {
        let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
        cargo.current_dir(workspace).args([
            "doc",
            "--quiet",
            "--no-deps",
            "--lib",
            "--message-format=json-render-diagnostics",
        ]);
        let target = workspace.join("target");
        cargo.arg("--target-dir").arg(&target);
        cargo.env("RUSTDOC", env::current_exe()?).env(WRAPPER_VARIABLE, "1");
        // Build scripts that read the variables of `cargo run` would run again.
        let describes_package =
            |name: &str| ["CARGO_MANIFEST_", "CARGO_PKG_"].iter().any(|start| name.starts_with(start));
        for (name, _) in env::vars_os().filter(|(name, _)| describes_package(&name.to_string_lossy())) {
            cargo.env_remove(name);
        }
        let output = cargo.stderr(Stdio::inherit()).output().context("cannot run cargo")?;
        ensure!(output.status.success(), "cargo doc has failed");
        let crates = documented_crates(&String::from_utf8_lossy(&output.stdout));
        ensure!(!crates.is_empty(), "cargo doc has reported no crate");
        let files: Vec<_> = crates.iter().map(|name| target.join(format!("doc/{name}.json"))).collect();
        Self::read(&files)
    }

    pub fn read(files: &[PathBuf]) -> Result<Self> {
        let mut docs = Self { crates: BTreeMap::new(), definitions: HashMap::new() };
        for file in files {
            let krate = read_crate(file)?;
            for (id, summary) in krate.paths.iter().filter(|(_, summary)| summary.crate_id == 0) {
                docs.definitions.insert((summary.path.clone(), summary.kind), *id);
            }
            let name = krate.index[&krate.root].name.clone().context("a crate has no name")?;
            docs.crates.insert(name, krate);
        }
        Ok(docs)
    }

    /// Returns the root module of each crate.
    pub fn roots(&self) -> impl Iterator<Item = (&str, Located<'_>)> {
        self.crates.iter().map(|(name, krate)| (&**name, Located { krate, item: &krate.index[&krate.root] }))
    }

    /// Returns `None` for an item that is not from the workspace.
    pub fn find(&self, definition: &Definition) -> Option<Located<'_>> {
        let krate = self.crates.get(definition.0.first()?)?;
        Some(Located { krate, item: krate.index.get(self.definitions.get(definition)?)? })
    }

    /// Returns the item to which an ID refers, in whichever crate of the workspace it is.
    pub fn resolve<'a>(&'a self, from: Located<'a>, id: Id) -> Option<Located<'a>> {
        let local = from.sibling(id).filter(|found| found.item.crate_id == 0);
        local.or_else(|| self.find(&from.definition_of(id)?))
    }

    pub fn has_crate(&self, name: &str) -> bool {
        self.crates.contains_key(name)
    }
}

impl<'a> Located<'a> {
    pub fn sibling(self, id: Id) -> Option<Self> {
        Some(Self { krate: self.krate, item: self.krate.index.get(&id)? })
    }

    /// Returns those of the items that rustdoc hasn't stripped as private.
    pub fn siblings(self, ids: &'a [Id]) -> impl Iterator<Item = Self> {
        ids.iter().filter_map(move |id| self.sibling(*id))
    }

    pub fn definition(self) -> Option<Definition> {
        self.definition_of(self.item.id)
    }

    pub fn definition_of(self, id: Id) -> Option<Definition> {
        self.krate.paths.get(&id).map(|summary| (summary.path.clone(), summary.kind))
    }

    pub fn name(self) -> &'a str {
        self.item.name.as_deref().unwrap_or_default()
    }

    pub fn is_hidden(self) -> bool {
        self.item
            .attrs
            .iter()
            .any(|attribute| matches!(attribute, Attribute::Other(text) if text.contains("doc(hidden)")))
    }

    pub fn is_non_exhaustive(self) -> bool {
        self.item.attrs.contains(&Attribute::NonExhaustive)
    }
}

/// Returns the names of the crates that cargo has documented. Those that it has only compiled have an `.rmeta` file or a library.
fn documented_crates(messages: &str) -> Vec<String> {
    #[derive(Deserialize)]
    struct Artifact {
        target: Target,
        filenames: Vec<PathBuf>,
    }
    #[derive(Deserialize)]
    struct Target {
        name: String,
    }
    let artifacts = messages.lines().filter_map(|line| serde_json::from_str::<Artifact>(line).ok());
    let documented =
        artifacts.filter(|artifact| artifact.filenames.iter().all(|file| file.ends_with("index.html")));
    documented.map(|artifact| artifact.target.name).collect()
}

fn read_crate(file: &Path) -> Result<Crate> {
    #[derive(Deserialize)]
    struct Head {
        format_version: u32,
    }
    let text = fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
    let Head { format_version } = serde_json::from_slice(&text)?;
    ensure!(format_version == FORMAT_VERSION, OtherFormat(format_version));
    Ok(serde_json::from_slice(&text)?)
}
