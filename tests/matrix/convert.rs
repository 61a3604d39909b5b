//! Tests `segue convert` on snapshots: a newer release writes the file, and older releases start from the converted copy.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, Output},
};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    compare,
    data::{self, Newer},
    server::{Options, Server},
    stores::{self, Family, Store},
};

struct Newest {
    server: Server,
    file: PathBuf,
}

fn newest(with: &[Newer]) -> Result<Newest> {
    let server = Server::start(&Store::want("redis-8.0")?, Options::new())?;
    let mut client = server.client()?;
    data::fill_core(&mut client, 1)?;
    with.iter().try_for_each(|newer| data::fill_newer(&mut client, *newer))?;
    redis::cmd("SAVE").exec(&mut client)?;
    let file = server.folder().join("dump.rdb");
    Ok(Newest { server, file })
}

fn convert(to: &str, loss: &str, from: &Path, into: &Path) -> Result<Output> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_segue"));
    command.args(["convert", "--to", to, "--loss", loss]).arg(from).arg(into);
    Ok(command.output()?)
}

/// Starts a server from a snapshot.
fn load(store: &str, file: &Path) -> Result<Server> {
    Server::start(&Store::want(store)?, Options { snapshot: Some(file.to_owned()), ..Options::new() })
}

fn assert_loads(release: &str, store: &str) -> Result<()> {
    let newest = newest(&[])?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("older.rdb");
    let output = convert(release, "refuse", &newest.file, &file)?;
    ensure!(output.status.success(), "the conversion fails: {}", String::from_utf8_lossy(&output.stderr));

    let store = Store::want(store)?;
    let checked = Command::new(&store.check_rdb).arg(&file).output()?;
    let report = String::from_utf8_lossy(&checked.stdout).into_owned();
    ensure!(checked.status.success() && report.contains("RDB looks OK"), "redis-check-rdb: {report}");
    let older = Server::start(&store, Options { snapshot: Some(file), ..Options::new() })?;
    compare::assert_equal(newest.server.port(), older.port(), 501)?;
    Ok(())
}

#[test]
fn redis_7_0_starts_from_a_converted_snapshot_of_8_0() -> Result<()> {
    assert_loads("redis-7.0", "redis-7.0")
}

#[test]
fn redis_6_2_starts_from_a_converted_snapshot_of_8_0() -> Result<()> {
    assert_loads("redis-6.2", "redis-6.2.14")
}

#[test]
fn redis_6_0_starts_from_a_converted_snapshot_of_8_0() -> Result<()> {
    assert_loads("redis-6.0", "redis-6.0")
}

#[test]
fn redis_5_0_starts_from_a_converted_snapshot_of_8_0() -> Result<()> {
    assert_loads("redis-5.0", "redis-5.0")
}

/// Servers encode the trailing length of a 16,378-byte element in three bytes, although two would do.
#[test]
fn elements_of_16_kib_in_compact_encodings_are_converted() -> Result<()> {
    let compact = ["--hash-max-listpack-value", "20000", "--list-max-listpack-size", "-5"];
    let newer = Server::start(&Store::want("redis-8.0")?, Options::new().arguments(&compact))?;
    let mut client = newer.client()?;
    for len in 16_370..16_390 {
        let element = "e".repeat(len);
        redis::cmd("HSET").arg("hash").arg(len).arg(&element).exec(&mut client)?;
        redis::cmd("RPUSH").arg("list").arg(&element).exec(&mut client)?;
    }
    let encoding: String = redis::cmd("OBJECT").arg("ENCODING").arg("hash").query(&mut client)?;
    ensure!(encoding == "listpack", "the hash is a {encoding}");
    redis::cmd("SAVE").exec(&mut client)?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("older.rdb");
    let output = convert("redis-6.0", "refuse", &newer.folder().join("dump.rdb"), &file)?;
    ensure!(output.status.success(), "the conversion fails: {}", String::from_utf8_lossy(&output.stderr));
    let older = load("redis-6.0", &file)?;
    let comparison = compare::compare(newer.port(), older.port())?;
    ensure!(comparison.is_equal() && comparison.keys == 2, "the data differ: {comparison:#?}");
    Ok(())
}

#[test]
fn data_that_6_0_cannot_hold_is_refused_or_left_out_and_reported() -> Result<()> {
    let newest = newest(&[Newer::Functions, Newer::FieldTtls, Newer::VectorSets])?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("older.rdb");
    let refused = convert("redis-6.0", "refuse", &newest.file, &file)?;
    let report = String::from_utf8_lossy(&refused.stderr).into_owned();
    ensure!(refused.status.code() == Some(1), "expected exit status 1, found {:?}: {report}", refused.status);
    ensure!(
        report.contains("function-library")
            || report.contains("hash-field-ttl")
            || report.contains("vector-set"),
        "the refusal names no kind of data: {report}"
    );
    ensure!(!file.exists(), "a refused conversion left an output file behind");

    let degraded = convert("redis-6.0", "degrade", &newest.file, &file)?;
    let report = String::from_utf8_lossy(&degraded.stderr).into_owned();
    ensure!(degraded.status.success(), "the conversion fails with --loss degrade: {report}");
    for kind in ["function-library", "hash-field-ttl", "vector-set"] {
        ensure!(report.contains(kind), "{kind} is not reported: {report}");
    }
    let older = load("redis-6.0", &file)?;
    let comparison = compare::compare(newest.server.port(), older.port())?;
    let declared =
        |key: &[u8]| Newer::ALL.iter().any(|newer| newer.keys().iter().any(|k| k.as_bytes() == key));
    ensure!(
        comparison.differences.iter().all(|difference| declared(&difference.key)),
        "a difference without a reported loss: {comparison:#?}"
    );
    Ok(())
}

#[test]
fn converting_a_converted_snapshot_changes_nothing() -> Result<()> {
    let newest = newest(&[])?;
    let folder = tempfile::tempdir()?;
    let (once, twice) = (folder.path().join("once.rdb"), folder.path().join("twice.rdb"));
    ensure!(convert("redis-6.0", "refuse", &newest.file, &once)?.status.success());
    ensure!(convert("redis-6.0", "refuse", &once, &twice)?.status.success());
    ensure!(std::fs::read(once)? == std::fs::read(twice)?, "the second pass changed the file");
    Ok(())
}

/// The files use the RDB versions that predate Redis 5.0.
#[test]
fn every_old_version_of_a_snapshot_is_converted() -> Result<()> {
    let folder = tempfile::tempdir()?;
    for version in 1..=8 {
        let file = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join(format!("translators/redis/tests/golden/version-{version}.rdb"));
        let original = load("redis-8.0", &file)?;
        for (to, store) in [("redis-5.0", "redis-5.0"), ("valkey-9.1", "valkey-9.1")] {
            let converted = folder.path().join("converted.rdb");
            let output = convert(to, "refuse", &file, &converted)?;
            ensure!(
                output.status.success(),
                "version {version}: {}",
                String::from_utf8_lossy(&output.stderr)
            );
            compare::assert_equal(original.port(), load(store, &converted)?.port(), 6)
                .with_context(|| format!("version {version} for {to}"))?;
        }
    }
    Ok(())
}

/// Converts a recorded snapshot from a release that can't be fetched. Checks that the targets load the same data from the result as
/// 8.0 loads from the original.
fn assert_golden_loads(file: &str, targets: &[(&str, &str)]) -> Result<()> {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("translators/redis/tests/golden").join(file);
    let newest = load("redis-8.0", &golden)?;
    let folder = tempfile::tempdir()?;
    for (release, store) in targets {
        let converted = folder.path().join(release);
        let output = convert(release, "degrade", &golden, &converted)?;
        let report = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "the conversion fails: {release}: {report}");
        let comparison = compare::compare(newest.port(), load(store, &converted)?.port())?;
        // 8.0 drops expired fields when it loads a snapshot, while a release without field TTLs keeps them.
        let declared = |key: &[u8]| key.starts_with(b"hf:") && report.contains("hash-field-ttl");
        let all_declared = comparison.differences.iter().all(|difference| declared(&difference.key));
        ensure!(
            all_declared && comparison.keys > 20,
            "a difference without a reported loss: {release}: {comparison:#?}"
        );
    }
    Ok(())
}

#[test]
fn older_releases_start_from_a_converted_snapshot_of_7_2() -> Result<()> {
    assert_golden_loads("redis-7.2.6.rdb", &[("redis-7.0", "redis-7.0"), ("redis-5.0", "redis-5.0")])
}

#[test]
fn other_releases_start_from_a_converted_snapshot_of_7_4() -> Result<()> {
    let targets = [("redict-7.3", "redict-7.3"), ("valkey-9.1", "valkey-9.1"), ("redis-6.2", "redis-6.2.14")];
    assert_golden_loads("redis-7.4.1.rdb", &targets)
}

/// Converts a snapshot, and compares what the target loads with the original. Returns false if the conversion is refused because
/// the target doesn't support some of the content.
fn is_converted(original: &Server, file: &Path, to: &str) -> Result<bool> {
    let folder = tempfile::tempdir()?;
    let converted = folder.path().join("converted.rdb");
    let output = convert(to, "refuse", file, &converted)?;
    let report = String::from_utf8_lossy(&output.stderr);
    if report.contains("refused: ") {
        return Ok(false);
    }
    ensure!(output.status.success(), "{report}");
    compare::assert_equal(original.port(), load(to, &converted)?.port(), 0)?;
    Ok(true)
}

#[test]
#[ignore = "needs a directory of snapshots: SEGUE_FILES=DIR"]
fn every_file_that_a_newest_store_loads_is_converted() -> Result<()> {
    let folder = env::var("SEGUE_FILES").context("SEGUE_FILES names no directory")?;
    let newest = [Family::Redis, Family::Valkey].map(|family| stores::newest(family).to_string());
    let (mut converted, mut refused, mut wrong) = (0, 0, Vec::new());
    for file in fs::read_dir(&folder).with_context(|| folder.clone())? {
        let file = file?.path();
        let Some(original) = newest.iter().find_map(|store| load(store, &file).ok()) else {
            println!("{}: no server loads it", file.display());
            continue;
        };
        for to in newest.iter().map(String::as_str).chain(["redis-5.0"]) {
            match is_converted(&original, &file, to) {
                Ok(true) => converted += 1,
                Ok(false) => refused += 1,
                Err(error) => wrong.push(format!("{} for {to}: {error:#}", file.display())),
            }
        }
    }
    println!("{converted} conversions with equal data, {refused} refused because of a loss");
    ensure!(wrong.is_empty(), "{} conversions fail:\n{}", wrong.len(), wrong.join("\n"));
    ensure!(converted > 0, "no file in {folder} was converted");
    Ok(())
}
