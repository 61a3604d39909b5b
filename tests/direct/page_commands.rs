//! Checks that the `cargo` commands in the docs refer only to aliases, targets and tests that exist.

use std::{
    fs,
    path::{Path, PathBuf},
};

use segue_lab::{cargo::cargo, rust_files};
use serde_json::Value;

/// Cargo's built-in subcommands, plus `fuzz` from cargo-fuzz.
const SUBCOMMANDS: [&str; 6] = ["build", "clean", "fmt", "fuzz", "install", "run"];
/// Options that take a value, which must not be mistaken for a test name.
const WITH_VALUE: [&str; 7] = ["-p", "--bin", "--test", "--part", "--search", "--soak", "--test-threads"];

#[test]
fn the_cargo_commands_in_the_pages_name_what_exists() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let (aliases, targets) = (aliases(root), targets());
    let mut commands = 0;
    for page in segue_lab::pages(root).unwrap() {
        for command in commands_in(&fs::read_to_string(&page).unwrap()) {
            commands += 1;
            let words: Vec<&str> = command.split_whitespace().filter(|word| !word.starts_with('+')).collect();
            let checked = match words.as_slice() {
                ["verify", words @ ..] => check_tests(words, &targets, true),
                ["test", words @ ..] => check_tests(words, &targets, false),
                [name, words @ ..] if SUBCOMMANDS.contains(name) => selected(words, &targets).map(drop),
                [name, ..] if aliases.iter().any(|alias| alias == name) => Ok(()),
                _ => Err("this subcommand is unknown".to_owned()),
            };
            assert_eq!(checked, Ok(()), "{}: cargo {command}", page.display());
        }
    }
    assert!(commands > 20, "only {commands} commands were found");
}

#[test]
fn commands_that_name_something_else_are_found() {
    let targets = targets();
    for (command, mistake) in [
        ("--test matrix upgrade::mixed", None),
        ("--test matricks", Some("no target is named like `--test matricks`")),
        ("-p segue-redis --test matrix", Some("no target is named like `--test matrix`")),
        ("-p segue-reddis", Some("no package is named segue-reddis")),
        ("--test matrix upgrade::mixture", Some("no test has `upgrade::mixture` in its name")),
    ] {
        let words: Vec<&str> = command.split_whitespace().collect();
        assert_eq!(check_tests(&words, &targets, false).err().as_deref(), mistake, "{command}");
    }
}

/// Returns the arguments of each `cargo` command in a page's code, up to a comment or the next command.
fn commands_in(page: &str) -> Vec<String> {
    let mut code: Vec<&str> = Vec::new();
    for (number, part) in page.split("```").enumerate() {
        if number % 2 == 1 {
            code.extend(part.lines())
        } else {
            code.extend(part.split('`').skip(1).step_by(2))
        }
    }
    let command = |code: &str| {
        let (before, command) = code.split_once("cargo ")?;
        let end = command.find(['#', '|', ';', '&']).unwrap_or(command.len());
        (before.is_empty() || before.ends_with(' ')).then(|| command[..end].trim().to_owned())
    };
    code.into_iter().filter_map(command).collect()
}

fn aliases(root: &Path) -> Vec<String> {
    let config: toml::Table = fs::read_to_string(root.join(".cargo/config.toml")).unwrap().parse().unwrap();
    config["alias"].as_table().unwrap().keys().cloned().collect()
}

struct Target {
    package: String,
    /// Option that selects the target, such as `--bin demo`.
    option: String,
    /// The target's source directory.
    folder: PathBuf,
}

fn targets() -> Vec<Target> {
    let output = cargo().args(["metadata", "--no-deps", "--format-version", "1"]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
    let mut targets = Vec::new();
    for package in metadata["packages"].as_array().unwrap() {
        for target in package["targets"].as_array().unwrap() {
            let text = |value: &Value| value.as_str().unwrap().to_owned();
            let option = match &*text(&target["kind"][0]) {
                "lib" => "--lib".to_owned(),
                kind => format!("--{kind} {}", text(&target["name"])),
            };
            let folder = Path::new(&text(&target["src_path"])).parent().unwrap().to_owned();
            targets.push(Target { package: text(&package["name"]), option, folder });
        }
    }
    targets
}

/// Returns the targets selected by a command's options, defaulting to all targets of its packages.
fn selected<'a>(words: &[&str], targets: &'a [Target]) -> Result<Vec<&'a Target>, String> {
    let packages: Vec<&str> = words.windows(2).filter(|pair| pair[0] == "-p").map(|pair| pair[1]).collect();
    if let Some(unknown) = packages.iter().find(|name| targets.iter().all(|target| target.package != **name))
    {
        return Err(format!("no package is named {unknown}"));
    }
    let of_packages: Vec<&Target> =
        targets.iter().filter(|target| packages.is_empty() || packages.contains(&&*target.package)).collect();
    let named =
        words.windows(2).filter(|pair| ["--bin", "--test"].contains(&pair[0])).map(|pair| pair.join(" "));
    let options: Vec<String> = named.chain(words.contains(&"--lib").then(|| "--lib".to_owned())).collect();
    if let Some(unknown) =
        options.iter().find(|option| of_packages.iter().all(|target| target.option != **option))
    {
        return Err(format!("no target is named like `{unknown}`"));
    }
    Ok(of_packages
        .into_iter()
        .filter(|target| options.is_empty() || options.contains(&target.option))
        .collect())
}

/// Checks the test names in a command that runs tests. `cargo verify` also accepts the name of an area or a search.
fn check_tests(words: &[&str], targets: &[Target], takes_area: bool) -> Result<(), String> {
    let selected = selected(words, targets)?;
    let mut before = "";
    for &word in words {
        let is_value = WITH_VALUE.contains(&before);
        before = word;
        // Words in capitals stand for what people type there.
        let is_name = !is_value && !word.starts_with('-') && word.contains(char::is_lowercase);
        if is_name && !(takes_area && is_area_or_search(word)) && !has_test(&selected, word) {
            return Err(format!("no test has `{word}` in its name"));
        }
    }
    Ok(())
}

fn is_area_or_search(name: &str) -> bool {
    let suites: toml::Table = include_str!("../suites.toml").parse().unwrap();
    suites["areas"].get(name).is_some() || suites["searches"].get(name).is_some()
}

/// Returns whether each segment of a path such as `upgrade::mixed` is a prefix of a module or function name.
fn has_test(targets: &[&Target], name: &str) -> bool {
    let files = targets.iter().flat_map(|target| rust_files(&target.folder).unwrap());
    let sources: String = files.map(|file| fs::read_to_string(file).unwrap()).collect();
    let is_there =
        |part: &str| sources.contains(&format!("fn {part}")) || sources.contains(&format!("mod {part}"));
    name.split("::").all(is_there)
}
