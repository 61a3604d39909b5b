//! Checks how doc comments open: with a noun for a type or a field, with a verb for a function.

#![allow(clippy::unwrap_used, reason = "a test that can't go on fails")]

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

/// Pronouns, connectives and the like, with which a comment needs its surroundings to be understood.
const DEPENDENT: &[&str] = &[
    "It",
    "Its",
    "This",
    "That",
    "These",
    "Those",
    "They",
    "Them",
    "He",
    "One",
    "Ones",
    "What",
    "Which",
    "Who",
    "Whom",
    "Whose",
    "How",
    "Why",
    "Where",
    "When",
    "Whether",
    "Of",
    "By",
    "For",
    "From",
    "To",
    "In",
    "On",
    "At",
    "As",
    "With",
    "Without",
    "And",
    "But",
    "Or",
    "So",
    "Also",
    "Then",
    "Else",
    "Otherwise",
    "Both",
    "Such",
    "Some",
    "Here",
    "There",
    "All",
    "Each",
    "Another",
    "Others",
    "Everything",
    "Everybody",
    "Something",
    "Somebody",
    "Someone",
    "Anything",
    "Anybody",
    "Nothing",
    "Nobody",
    "None",
    "Whatever",
    "Whoever",
    "Their",
];
/// Percentage of a crate's comments that may open like this, because a rule without exceptions makes odd sentences.
const DEPENDENT_PERCENT_MAX: usize = 3;

fn sources(folder: &Path) -> Vec<PathBuf> {
    let found = segue_lab::rust_files(folder).unwrap();
    assert!(!found.is_empty(), "{} holds no sources", folder.display());
    found
}

/// Returns the directory of the crate that a file belongs to. The layers under `src/` count as part of the root crate.
fn crate_of(file: &Path) -> &Path {
    let layers = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    file.ancestors()
        .find(|folder| !folder.starts_with(&layers) && folder.join("Cargo.toml").is_file())
        .unwrap()
}

/// Doc comments of a crate.
#[derive(Default)]
struct Comments {
    count: usize,
    /// Comments that open with a [`DEPENDENT`] word, with their places.
    dependent: Vec<String>,
}

impl Comments {
    fn read(&mut self, file: &Path) {
        let text = fs::read_to_string(file).unwrap();
        let mut is_first_line = true;
        for (number, line) in text.lines().map(str::trim_start).enumerate() {
            let comment = line.strip_prefix("///").or_else(|| line.strip_prefix("//!"));
            if let Some(comment) = comment.filter(|_| is_first_line) {
                self.count += 1;
                let first_word = comment.split_whitespace().next().unwrap_or_default();
                if DEPENDENT.contains(&first_word) {
                    self.dependent.push(format!("{}:{}:{comment}", file.display(), number + 1));
                }
            }
            is_first_line = comment.is_none();
        }
    }
}

#[test]
fn doc_comments_can_be_understood_alone() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut crates: BTreeMap<PathBuf, Comments> = BTreeMap::new();
    for file in ["src", "translators", "bench", "tests"].iter().flat_map(|folder| sources(&root.join(folder)))
    {
        crates.entry(crate_of(&file).to_owned()).or_default().read(&file);
    }
    for (folder, Comments { count, dependent }) in crates {
        assert!(
            dependent.len() * 100 <= count * DEPENDENT_PERCENT_MAX,
            "{} of {count} doc comments in {} open with a word that needs a context; open them with a noun or a verb:\n{}",
            dependent.len(),
            folder.display(),
            dependent.join("\n")
        );
    }
}
