//! Checks the config file reader against real servers. Both read the same random files, and must arrive at the same settings.

use std::{collections::BTreeMap, fs, path::Path, process::Command};

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use segue_family_redis::files::ConfigFiles;
use segue_lab::{
    child::{ChildProcess, wait_for},
    client, port,
    stores::Store,
    tier,
};

use crate::cluster::SYNC_TIME_MAX;

/// Options that accept arbitrary bytes, each listed with all its aliases.
const OPTIONS: [&[&str]; 2] = [&["masterauth"], &["replica-announce-ip", "slave-announce-ip"]];
/// The bytes used in random values. 0xff is excluded because Valkey 9.1 drops it.
const BYTES: &[u8] = b"ab9 \t\"'\\#x\n\r\xe9\xfe*";

fn pick<T: Copy>(rng: &mut Rng, items: &[T]) -> T {
    items[rng.usize(..items.len())]
}

/// Returns a random word that is unquoted, single-quoted or double-quoted.
fn word(rng: &mut Rng) -> Vec<u8> {
    let (quote, mut word) = (pick(rng, &["", "\"", "'"]), b"v".to_vec());
    for _ in 0..rng.usize(..6) {
        match (quote, pick(rng, BYTES)) {
            ("", b' ' | b'\t' | b'"' | b'\'' | b'\n' | b'\r') | ("'", b'\n' | b'\\') => {}
            ("'", b'\'') => word.extend(b"\\'"),
            ("\"", b'\n') => word.extend(b"\\n"),
            ("\"", byte) if rng.bool() => word.extend(format!("\\x{byte:02X}").bytes()),
            ("\"", byte @ (b'"' | b'\\' | b'a' | b'#')) => word.extend([b'\\', byte]),
            (_, byte) => word.push(byte),
        }
    }
    [quote.as_bytes(), &word, quote.as_bytes()].concat()
}

/// Writes a random file, and the files that it includes.
fn write(rng: &mut Rng, file: &Path, depth: u32, has_globs: bool) -> Result<()> {
    let (end, mut text) = (pick(rng, &["\n", "\r\n"]), Vec::new());
    for number in 0..rng.usize(1..8) {
        let spellings = pick(rng, &OPTIONS);
        let (mut name, mut value) = (pick(rng, spellings), word(rng));
        if depth < 2 && rng.u8(..4) == 0 {
            let stem = format!("{}.{number}", file.display());
            let is_glob = has_globs && rng.bool();
            ["b", "a"][..=usize::from(is_glob)]
                .iter()
                .try_for_each(|part| write(rng, format!("{stem}-{part}").as_ref(), depth + 1, has_globs))?;
            (name, value) = ("include", format!("{stem}-{}", if is_glob { "?" } else { "b" }).into());
        }
        let name: String =
            name.chars().map(|c| if rng.bool() { c.to_ascii_uppercase() } else { c }).collect();
        text.extend(
            format!("{}{name}{}", pick(rng, &["", "", " \t", "# ", "#"]), pick(rng, &[" ", "\t", "   "]))
                .bytes(),
        );
        text.extend(
            value.into_iter().chain(pick(rng, &["", " "]).bytes()).chain(end.repeat(rng.usize(1..3)).bytes()),
        );
    }
    Ok(fs::write(file, text)?)
}

#[test]
fn the_reader_agrees_with_config_get() -> Result<()> {
    let seeds = tier::seeds(0..12, 0..200)?;
    for (release, has_globs) in [("redis-6.0", false), ("redis-8.0", true), ("valkey-9.1", true)] {
        let store = Store::want(release)?;
        for seed in seeds.clone() {
            let (dir, port) = (tempfile::tempdir()?, port::free()?);
            let main = dir.path().join("main");
            write(&mut Rng::with_seed(seed), &main, 0, has_globs)?;
            let mut command = Command::new(&store.server);
            command
                .arg(&main)
                .args(["--port", &port.to_string(), "--bind", "127.0.0.1", "--logfile", "log"])
                .current_dir(&dir);
            let mut running = ChildProcess::spawn(&mut command)?;
            let connected = wait_for(SYNC_TIME_MAX, || {
                ensure!(running.exited()?.is_none(), "{release} refuses the files of seed {seed}");
                Ok(client::connect(port).ok())
            })?;
            let all: BTreeMap<String, Option<Vec<u8>>> =
                redis::cmd("CONFIG").arg(&["GET", "*"]).query(&mut connected.context("no answer")?)?;
            let files = ConfigFiles::read(&main, dir.path())?;
            for name in OPTIONS.map(|spellings| spellings[0]) {
                let (read, real) =
                    (files.value(name).unwrap_or_default(), all[name].clone().unwrap_or_default());
                ensure!(
                    read == real,
                    "{release}, seed {seed}: {name} is {}, and not {}",
                    real.escape_ascii(),
                    read.escape_ascii()
                );
            }
        }
    }
    Ok(())
}
