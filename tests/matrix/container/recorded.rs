//! Tests volumes that an earlier release of `segue prepare` converted from Redis 8.0 to 7.0. Each holds a set with two members.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};
use segue_lab::{stores::Store, workspace};

use super::prepare::{APPENDS, Volume};

const SAVES: [&str; 3] = ["--save", "60", "1"];
/// The volume whose conversion stopped just after its commit point.
const INTERRUPTED: &str = "interrupted";
/// The name of each volume, with the options of its server.
const VOLUMES: [(&str, &[&str]); 3] =
    [("snapshot", &SAVES), ("append-only", &APPENDS), (INTERRUPTED, &SAVES)];

fn samples(format: &str) -> PathBuf {
    workspace().join("tests/compat").join(format).join("volumes")
}

/// Copies a directory's contents. Git doesn't preserve timestamps, so Segue's own files are written last to restore the original
/// order.
fn copy(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    let mut names = fs::read_dir(from)?.map(|entry| Ok(entry?.file_name())).collect::<Result<Vec<_>>>()?;
    names.sort_by_key(|name| name.as_encoded_bytes().starts_with(b".segue") || name == "plan.json");
    for name in names {
        let (from, to) = (from.join(&name), to.join(&name));
        if from.is_dir() {
            copy(&from, &to)?;
        } else {
            fs::write(to, fs::read(from)?)?;
        }
    }
    Ok(())
}

#[test]
fn volumes_of_format_9_keep_their_data_and_their_originals() -> Result<()> {
    assert_volumes_open("format-9")
}

#[test]
fn volumes_of_format_10_keep_their_data_and_their_originals() -> Result<()> {
    assert_volumes_open("format-10")
}

#[test]
fn volumes_of_format_11_keep_their_data_and_their_originals() -> Result<()> {
    assert_volumes_open("format-11")
}

#[test]
fn volumes_of_format_12_keep_their_data_and_their_originals() -> Result<()> {
    assert_volumes_open("format-12")
}

fn assert_volumes_open(format: &str) -> Result<()> {
    for (name, options) in VOLUMES {
        for next in ["redis-7.0", "redis-6.2", "redis-8.0"] {
            let volume = Volume::new()?;
            copy(&samples(format).join(name), volume.0.path())?;
            let mut originals = volume.files();
            // The originals of an exact conversion are marked as expendable, so the next conversion, for 6.2, deletes them.
            let is_expendable = originals.keys().any(|path| path.ends_with("segue-expendable.json"));
            let may_be_deleted = is_expendable && next == "redis-6.2";
            originals.retain(|path, _| !may_be_deleted && path.to_string_lossy().contains("segue-originals"));

            ensure!(volume.add(next, true, options)? == 3, "{name} has lost members under {next}");
            let now = volume.files();
            ensure!(
                originals.iter().all(|(path, bytes)| now.get(path) == Some(bytes)),
                "{name} has lost its originals"
            );
            ensure!(!volume.0.path().join(".segue-staging").exists(), "{name} is still being converted");
        }
    }
    Ok(())
}

#[test]
#[ignore = "writes tests/compat/$SEGUE_SAMPLES, and needs strace: see the README there"]
fn take_volumes() -> Result<()> {
    let samples = samples(&env::var("SEGUE_SAMPLES")?);
    fs::create_dir(&samples).context("recorded samples are never changed")?;
    let segue = env::var("SEGUE_SAMPLED").unwrap_or(env!("CARGO_BIN_EXE_segue").to_owned());
    for (name, options) in VOLUMES {
        let volume = Volume::new()?;
        volume.add("redis-8.0", false, options)?;
        volume.add("redis-8.0", false, options)?;
        let mut prepare = Command::new("strace");
        prepare.args(["--follow-forks", "--output=/dev/null"]);
        if name == INTERRUPTED {
            prepare.arg("--inject=renameat2:signal=KILL");
        }
        prepare.args([&segue, "prepare", ".", "--program"]).arg(Store::want("redis-7.0")?.server);
        ensure!(prepare.current_dir(volume.0.path()).status()?.success() == (name != INTERRUPTED), "{name}");
        copy(volume.0.path(), &samples.join(name))?;
    }
    Ok(())
}
