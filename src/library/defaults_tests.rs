//! A released trait can gain a method only with a default, so an implementation that forgets a safeguard still compiles.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use syn::{ImplItem, Item, ItemImpl};

/// The methods whose defaults skip a safeguard, by trait.
const SAFEGUARDS: [(&str, &[&str]); 6] = [
    ("AdminBackend", &["hides_keys", "relay"]),
    ("ClusterDriver", &["empty_masters"]),
    ("Probe", &["trusts_its_host", "accepts_other_hosts"]),
    (
        "Relay",
        &[
            "rejects_login",
            "serves_fixed_address",
            "carried_clients",
            "would_divert",
            "begin_fixed_address",
            "end_fixed_address",
        ],
    ),
    (
        "SwitchoverControl",
        &[
            "may_act",
            "agreement",
            "needs_rewrite",
            "secondary_position",
            "carries_secondary",
            "relies_on_acknowledgements",
        ],
    ),
    ("UpgradeControl", &["fetch_reports", "lacking", "managers", "failing_checks", "add_routes"]),
];

/// Returns the product's source files, without tests and their fixtures.
fn sources(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        let stem = path.file_stem().unwrap().to_string_lossy();
        if stem.ends_with("tests") || stem == "fixtures" {
            continue;
        }
        if path.is_dir() {
            files.extend(sources(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    files
}

fn defines(implementation: &ItemImpl, method: &str) -> bool {
    implementation
        .items
        .iter()
        .any(|item| matches!(item, ImplItem::Fn(function) if function.sig.ident == method))
}

#[test]
fn every_implementation_of_a_released_trait_overrides_its_safeguards() {
    let mut implemented = BTreeSet::new();
    let mut missing = Vec::new();
    for file in sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src")) {
        let text = fs::read_to_string(&file).unwrap();
        // Parsing every file would take seconds.
        if !SAFEGUARDS.iter().any(|(name, _)| text.contains(&format!("{name} for "))) {
            continue;
        }
        for item in syn::parse_file(&text).unwrap().items {
            let Item::Impl(implementation) = item else { continue };
            let Some((path, _)) = &implementation.trait_ else { continue };
            let name = &path.segments.last().unwrap().ident;
            let Some((name, methods)) = SAFEGUARDS.iter().find(|(listed, _)| name == listed) else {
                continue;
            };
            implemented.insert(*name);
            let inherited = methods.iter().filter(|method| !defines(&implementation, method));
            missing.extend(inherited.map(|method| format!("{}: {name}::{method}", file.display())));
        }
    }
    assert!(missing.is_empty(), "these rely on a permissive default: {missing:#?}");
    assert_eq!(implemented, SAFEGUARDS.map(|(name, _)| name).into());
}
