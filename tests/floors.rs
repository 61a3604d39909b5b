//! Checks which modules import which, and what translators and the planner of an upgrade must not touch.

#![allow(clippy::unwrap_used, reason = "a test that can't go on fails")]

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

/// Modules of the root package, from the lowest floor up; those of one floor may import each other.
const FLOORS: &[(u8, &[&str])] = &[
    (1, &["accounts", "api", "atomic_file", "boot_time", "log_throttle", "net", "process", "tls"]),
    (2, &["config"]),
    (3, &["consensus", "intercept", "stores", "upgrade"]),
    (4, &["registry", "relay"]),
    (5, &["agent"]),
    (6, &["admin", "cli"]),
    (7, &["sidecar"]),
    (8, &["main", "lib"]),
];
/// Folders without import cycles. A file and the `mod.rs` above it may know each other.
const WITHOUT_CYCLES: [&str; 3] = ["agent", "relay", "stores"];

fn floor(module: &str) -> u8 {
    let found = FLOORS.iter().find(|(_, modules)| modules.contains(&module));
    found
        .unwrap_or_else(|| panic!("the module {module} is on no floor: add it to FLOORS in tests/floors.rs"))
        .0
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn sources(folder: &Path) -> Vec<PathBuf> {
    let mut found = segue_lab::rust_files(folder).unwrap();
    // A crate of its own has no floor.
    found.retain(|file| !file.starts_with(root().join("src/compare")));
    assert!(!found.is_empty(), "{} holds no sources", folder.display());
    found
}

/// Returns every path in the text that begins with `crate` or `super`.
fn imports(text: &str) -> Vec<Vec<String>> {
    paths(text, &["crate::", "super::"])
}

/// Returns every path in the text that begins like this, with the groups of `use` written out.
fn paths(text: &str, starts: &[&str]) -> Vec<Vec<String>> {
    let code: String = text.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
    let mut found = Vec::new();
    for start in starts {
        for (at, _) in code.match_indices(start) {
            let is_within_a_path = code[..at].ends_with("::");
            if !is_within_a_path {
                expand(&code[at..], &[], &mut found);
            }
        }
    }
    found
}

/// Reads a path with its groups, such as `a::{b, c::d}`, and returns the rest of the text.
fn expand<'a>(text: &'a str, parents: &[String], found: &mut Vec<Vec<String>>) -> &'a str {
    let mut path = parents.to_vec();
    let mut rest = text.trim_start();
    while let Some(mut group) = {
        let end = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
        if end > 0 {
            path.push(rest[..end].to_owned());
            rest = &rest[end..];
        }
        rest.strip_prefix("::")
    } {
        if let Some(first) = group.strip_prefix('{') {
            group = first.trim_start();
            while !group.is_empty() && !group.starts_with('}') {
                group = expand(group, &path, found);
                // Behind a part stands its new name, or a comma.
                let next = group.find([',', '}']).unwrap_or(group.len());
                group = group[next..].trim_start_matches(',').trim_start();
            }
            return group.strip_prefix('}').unwrap_or_default();
        }
        rest = group;
    }
    found.push(path);
    rest
}

/// Returns the first of these names and paths that the text uses, even if `use` has the path in a group.
fn first_used<'a>(text: &str, outside: &[&'a str]) -> Option<&'a str> {
    let paths: Vec<String> = paths(text, &["std::"]).iter().map(|path| path.join("::")).collect();
    let is_used = |name: &&str| text.contains(*name) || paths.iter().any(|path| path.starts_with(*name));
    outside.iter().copied().find(is_used)
}

/// Returns the path of a file's module below `src`, such as `["relay", "link"]`.
fn module(src: &Path, file: &Path) -> Vec<String> {
    let relative = file.strip_prefix(src).unwrap().with_extension("");
    let mut parts: Vec<String> = relative.iter().map(|part| part.to_str().unwrap().to_owned()).collect();
    parts.pop_if(|last| last == "mod");
    parts
}

/// Returns what a file of this module names by such a path, below `src`.
fn resolve(module: &[String], path: &[String]) -> Vec<String> {
    let supers = path.iter().take_while(|part| *part == "super").count();
    let kept = if supers == 0 { 0 } else { module.len().saturating_sub(supers) };
    let rest = path.iter().skip(supers).filter(|part| *part != "crate");
    module[..kept].iter().chain(rest).cloned().collect()
}

/// Returns a file up to the module of its own tests, which ends it.
fn without_tests(text: &str) -> &str {
    let begins = |(at, _): &(usize, &str)| {
        text[*at..].lines().nth(1).is_some_and(|line| line.contains("mod ") && line.ends_with('{'))
    };
    let end = text.match_indices("#[cfg(test)]").find(begins);
    &text[..end.map_or(text.len(), |(at, _)| at)]
}

#[test]
fn only_the_module_of_tests_is_left_out() {
    let code = "use a;\n#[cfg(test)]\nuse b;\n#[cfg(test)]\nmod b;\nuse c;\n";
    assert_eq!(without_tests(&format!("{code}#[cfg(test)]\nmod tests {{\n    use d;\n}}\n")), code);
}

#[test]
fn imports_are_found_in_every_form() {
    let text = "use crate::config;\nuse crate::{\n    net,\n    stores::{directory::{self, Known}, driver as d},\n    relay,\n};\n\
                // crate::comment\nuse super::super::link::Link;\nlet x = crate::cli::y();";
    let found: Vec<String> = imports(text).iter().map(|path| path.join("::")).collect();
    let expected = [
        "crate::config",
        "crate::net",
        "crate::stores::directory::self",
        "crate::stores::directory::Known",
        "crate::stores::driver",
        "crate::relay",
        "crate::cli::y",
        "super::super::link::Link",
    ];
    assert_eq!(found, expected);
    let of = |module: &str, path: &str| {
        let parts = |text: &str| text.split("::").map(str::to_owned).collect::<Vec<_>>();
        resolve(&parts(module), &parts(path)).join("::")
    };
    assert_eq!(of("relay::link", "super::pump::Pump"), "relay::pump::Pump");
    assert_eq!(
        of("stores::redis::switchover::pause", "super::super::info::Info"),
        "stores::redis::info::Info"
    );
    assert_eq!(of("relay::link", "crate::net"), "net");
}

#[test]
fn modules_of_std_are_found_in_groups() {
    let outside = ["std::fs", "std::io"];
    assert_eq!(first_used("use std::{fmt, io::{self, Read}};", &outside), Some("std::io"));
    assert_eq!(first_used("use std::{\n    fmt,\n    fs,\n};", &outside), Some("std::fs"));
    assert_eq!(first_used("use std::{fmt, str::FromStr};", &outside), None);
}

#[test]
fn folders_have_no_import_cycles() {
    let src = root().join("src");
    // By folder: which of its entries imports which.
    let mut edges: BTreeMap<Vec<String>, BTreeMap<String, BTreeSet<String>>> = BTreeMap::new();
    for file in WITHOUT_CYCLES.iter().flat_map(|folder| sources(&src.join(folder))) {
        if file.file_stem().is_some_and(|name| name.to_str().unwrap().ends_with("tests")) {
            continue;
        }
        let text = fs::read_to_string(&file).unwrap();
        let own = module(&src, &file);
        for path in imports(without_tests(&text)) {
            let other = resolve(&own, &path);
            let common = own.iter().zip(&other).take_while(|(own, other)| own == other).count();
            let (Some(from), Some(to)) = (own.get(common), other.get(common)) else { continue };
            let folder = src.join(own[..common].join("/"));
            let is_module = folder.join(to).is_dir() || folder.join(format!("{to}.rs")).is_file();
            if common > 0 && is_module {
                let entries = edges.entry(own[..common].to_vec()).or_default();
                entries.entry(from.clone()).or_default().insert(to.clone());
            }
        }
    }
    assert!(edges.len() >= WITHOUT_CYCLES.len(), "{edges:?}");
    for (folder, mut entries) in edges {
        // What imports nothing that is left is in no cycle.
        while let Some(free) = entries
            .iter()
            .find(|(_, imported)| imported.iter().all(|other| !entries.contains_key(other)))
            .map(|(entry, _)| entry.clone())
        {
            entries.remove(&free);
        }
        assert!(
            entries.is_empty(),
            "files of src/{} import each other in a cycle: {entries:#?}",
            folder.join("/")
        );
    }
}

#[test]
fn every_module_imports_only_from_its_floor_or_below() {
    let src = root().join("src");
    for file in sources(&src) {
        let relative = file.strip_prefix(&src).unwrap();
        let first = relative.components().next().unwrap().as_os_str().to_str().unwrap();
        let module = first.trim_end_matches(".rs");
        for path in imports(&fs::read_to_string(&file).unwrap()) {
            let [_, imported, ..] = &path[..] else { continue };
            assert!(
                path[0] != "crate" || floor(imported) <= floor(module),
                "{} imports crate::{imported} from a higher floor",
                relative.display()
            );
        }
    }
}

#[test]
fn only_the_registry_and_the_commands_name_a_translator() {
    for file in sources(&root().join("src")) {
        let text = fs::read_to_string(&file).unwrap();
        let code = without_tests(&text);
        let allowed = ["registry.rs", "cli"].iter().any(|part| file.iter().any(|name| name == *part));
        let is_test = file.iter().any(|name| name.to_str().is_some_and(|name| name.starts_with("tests")));
        assert!(
            allowed
                || is_test
                || !["segue_redis", "segue_passthrough", "segue_described"]
                    .iter()
                    .any(|name| code.contains(name)),
            "{} names a translator",
            file.display()
        );
    }
}

/// The relay and the agent know stores by their drivers and probes alone, so that a new family of stores changes neither.
#[test]
fn only_the_registry_and_the_commands_name_a_family_of_stores() {
    for folder in ["admin", "agent", "consensus", "relay", "sidecar", "upgrade"] {
        for file in sources(&root().join("src").join(folder)) {
            let text = fs::read_to_string(&file).unwrap();
            let named = imports(without_tests(&text))
                .into_iter()
                .find(|path| path.windows(2).any(|parts| parts[0] == "stores" && parts[1] == "redis"));
            assert_eq!(named, None, "{} names it", file.display());
        }
    }
}

/// Names by which code reaches what is outside its own values.
const IO: [&str; 7] = ["std::env", "std::fs", "std::io", "std::net", "std::process", "std::thread", "tokio"];

/// Translators must replay exactly: no IO, no clock, no environment, no randomness.
#[test]
fn translators_touch_nothing_outside() {
    for crate_name in ["core", "redis", "passthrough", "described"] {
        let folder = root().join("translators").join(crate_name);
        for file in sources(&folder.join("src")) {
            let text = fs::read_to_string(&file).unwrap();
            let outside = [&IO[..], &["std::time"]].concat();
            assert_eq!(first_used(&text, &outside), None, "{} touches it", file.display());
        }
        let manifest = fs::read_to_string(folder.join("Cargo.toml")).unwrap();
        let dependencies = manifest.split("[dependencies]").nth(1).unwrap().split("\n[").next().unwrap();
        for line in dependencies.lines().filter(|line| !line.is_empty()) {
            let name = line.split(['.', ' ']).next().unwrap();
            let allowed = ["bytes", "crc-fast", "saphyr-parser", "segue-core", "sha1_smol", "thiserror"];
            assert!(allowed.contains(&name), "{crate_name} depends on {name}");
        }
    }
}

/// Any other coordinator must decide the same, and a simulation must replay it.
#[test]
fn the_plan_of_an_upgrade_touches_nothing_outside() {
    for file in sources(&root().join("src/upgrade")) {
        let text = fs::read_to_string(&file).unwrap();
        let outside = [&IO[..], &["Instant", "SystemTime", "HashMap", "HashSet"]].concat();
        assert_eq!(first_used(&text, &outside), None, "{} touches it", file.display());
    }
}
