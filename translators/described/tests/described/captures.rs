//! Loads captured traffic for the shipped descriptions and for the test-only one.
//!
//! `tests/captures/PROTOCOL` holds streams named `CASE.END.RELEASE`, such as `write.dialer.blockd-1.0`. The two streams of a case
//! are the two directions of one connection.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use segue_core::{Release, Side};
use segue_described::{Decoded, Decoder, Described};

pub fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

pub fn descriptions() -> Vec<PathBuf> {
    let directories = [root(), root().join("tests")].map(|directory| fs::read_dir(directory).unwrap());
    let files = directories.into_iter().flatten().map(|entry| entry.unwrap().path());
    let mut files: Vec<PathBuf> =
        files.filter(|path| path.extension().is_some_and(|end| end == "ksy")).collect();
    files.sort();
    files
}

pub fn read(file: &Path) -> Described {
    let text = fs::read_to_string(file).unwrap();
    Described::read(&file.display().to_string(), &text).unwrap_or_else(|mistakes| panic!("{}", mistakes[0]))
}

/// Decodes all captures of a protocol, and returns the messages grouped by case name.
pub fn captured(file: &Path, protocol: &Described) -> Vec<(String, Vec<Decoded>)> {
    let directory = root().join("tests/captures").join(file.file_stem().unwrap());
    let mut cases: BTreeMap<String, Vec<(Side, Release, Vec<u8>)>> = BTreeMap::new();
    for entry in
        fs::read_dir(&directory).unwrap_or_else(|_| panic!("{} holds no captures", directory.display()))
    {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        let [case, end, release] = name.splitn(3, '.').collect::<Vec<_>>()[..] else { panic!("{name}") };
        let side = if end == "dialer" { Side::Dialer } else { Side::Listener };
        let stream = (side, release.parse().unwrap(), fs::read(&path).unwrap());
        cases.entry(case.to_owned()).or_default().push(stream);
    }
    let decode = |(case, mut streams): (String, Vec<(Side, Release, Vec<u8>)>)| {
        // Questions come before their answers.
        streams.sort_by_key(|(side, ..)| *side);
        let release =
            |wanted| streams.iter().find(|(side, ..)| *side == wanted).map(|(_, release, _)| release);
        let mut decoder = Decoder::new(protocol, [release(Side::Dialer), release(Side::Listener)]);
        let mut messages = Vec::new();
        for (side, _, bytes) in &streams {
            let found = decoder.feed(*side, bytes).unwrap_or_else(|error| panic!("{case}, {side}: {error}"));
            let read: usize = found.iter().map(|message| message.bytes).sum();
            assert_eq!(decoder.feed(*side, &[]), Ok(Vec::new()), "{case}, {side}");
            assert_eq!(decoder.rest(*side), 0, "{case}, {side}: bytes are left behind the last message");
            assert!(read > 0 && found.iter().all(|message| message.bytes > 0), "{case}, {side}");
            messages.extend(found);
        }
        (case, messages)
    };
    cases.into_iter().map(decode).collect()
}
