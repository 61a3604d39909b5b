//! Checks that every log line about a link identifies that link.

use std::{fs, path::Path};

/// Messages of the relay's log calls that aren't about a particular link.
const WITHOUT_LINK: [&str; 17] = [
    "switchovers can't be followed at present",
    "the clients' scripts can't be saved",
    "clients can't be carried across a switchover",
    "this address accepts no links",
    "cannot accept a connection",
    "the system lets this process open too few files",
    "the config has a problem",
    "all pipes are in use",
    "address opened by the new config",
    "address closed by the new config",
    "links stay pinned to the release of an upgrade",
    "the temporary settings of the translation have ended early",
    "the temporary settings of the translation can't be saved",
    "translation changed",
    "the saved state of a stream can't be read",
    "a change of the translation can't be written",
    "the release that links are pinned to can't be saved",
];

/// Returns the fields and message of each log call in a source file, split at the first quote.
fn log_lines(code: &str) -> Vec<(&str, &str)> {
    let mut found = Vec::new();
    for level in ["error", "warn", "info", "debug", "trace"] {
        let begin = format!("tracing::{level}!(");
        let calls = code.split(&begin).skip(1);
        found.extend(calls.map(|call| call.split_once('"').unwrap()));
    }
    found
}

#[test]
fn every_log_line_of_the_relay_names_its_link() {
    let relay = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/relay");
    let (mut named, mut unnamed) = (0, Vec::new());
    for file in segue_lab::rust_files(&relay).unwrap() {
        let code = fs::read_to_string(&file).unwrap();
        for (fields, text) in log_lines(&code) {
            let mut names = fields.split(',').filter_map(|field| field.split('=').next());
            if names.any(|name| name.trim() == "link") {
                named += 1;
            } else {
                let text = text.lines().next().unwrap_or_default();
                unnamed.push((file.display().to_string(), text.to_owned()));
            }
        }
    }
    assert!(named > 15, "only {named} log lines about a link were found");
    unnamed.retain(|(_, text)| !WITHOUT_LINK.iter().any(|known| text.starts_with(known)));
    assert!(
        unnamed.is_empty(),
        "give these lines the field `link`, or add them to WITHOUT_LINK if they concern no single one: {unnamed:#?}"
    );
}
