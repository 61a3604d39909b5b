//! Runs the seed corpora of the fuzz targets, which cover most of each decoder.

#[path = "../fuzz/fuzz_targets/outside.rs"]
mod outside;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use segue::{
    config::Config,
    consensus::StateMachine as _,
    registry,
    upgrade::state::{Entry, State},
};
use segue_lab::workspace;

/// Returns the corpus files of a fuzz target.
pub fn inputs(target: &str) -> Vec<PathBuf> {
    let folder = workspace().join("tests/fuzz/corpus").join(target);
    let files: Vec<_> = fs::read_dir(&folder).unwrap().map(|file| file.unwrap().path()).collect();
    assert!(!files.is_empty(), "{} is empty", folder.display());
    files
}

fn each(target: &str, decode: impl Fn(&[u8])) {
    for file in inputs(target) {
        // Shown only if the input makes the decoder panic.
        println!("{}", file.display());
        decode(&fs::read(file).unwrap());
    }
}

#[test]
fn decoders_of_links_and_files_take_every_input() {
    each("session", segue_redis::fuzz);
    each("bus", segue_redis::fuzz_bus);
    each("carry", segue_redis::carry::fuzz);
    each("rdb", segue_redis::rdb::fuzz);
    each("aof", segue_redis::aof::fuzz);
    each("described", segue_described::fuzz);
}

#[test]
fn captures_of_every_kind_of_link_are_decoded() {
    for file in inputs("capture") {
        let mut command = Command::new(env!("CARGO_BIN_EXE_segue"));
        let decoded = command.args(["protocol", "decode", "blockd"]).arg(&file).output().unwrap();
        assert!(decoded.status.success(), "{}: {}", file.display(), decoded.stderr.escape_ascii());
    }
}

#[test]
fn answers_configs_and_entries_of_every_form_are_taken() {
    each("answers", outside::read);
    let protocols = registry::protocols();
    let known: Vec<_> = protocols.iter().map(|protocol| (&**protocol).into()).collect();
    each("config", |input| {
        let file = Path::new("/proc/self/fdinfo/none/segue.toml");
        let _problems = Config::parse(file, &String::from_utf8_lossy(input), &known);
    });
    each("entries", |input| {
        let mut state = State::default();
        for line in input.split(|byte| *byte == b'\n') {
            if let Ok(entry) = serde_json::from_slice::<Entry>(line) {
                state.apply(entry);
            }
        }
    });
}
