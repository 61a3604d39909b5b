//! Tests `segue convert` on append-only files: a real server writes the files, and other releases start from them.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Output},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::wait_for,
    compare,
    data::{self, Newer},
    load::{self, Load},
    server::{Options, Server},
    stores::Store,
};
use tempfile::TempDir;

use crate::link_table::modules;

const REWRITE_TIME_MAX: Duration = Duration::from_secs(60);
/// Minimum number of load commands to write after the base, so that they appear only in the incremental files.
const COMMANDS_MIN: u64 = 3000;

/// A server that has written an AOF, and still holds the data.
struct Writer {
    server: Server,
    taken: TempDir,
}

impl Writer {
    fn start(store: &str, arguments: &[&str]) -> Result<Self> {
        let options = Options::new().arguments(&["--appendonly", "yes", "--appendfsync", "always"]);
        let server = Server::start(&Store::want(store)?, options.arguments(arguments))?;
        Ok(Self { server, taken: tempfile::tempdir()? })
    }

    /// Copies the AOF in its current state. The server keeps appending to the original, if only to record expired keys.
    fn take_aof(&self) -> Result<PathBuf> {
        let name = if self.server.folder().join("appendonlydir").exists() {
            "appendonlydir"
        } else {
            "appendonly.aof"
        };
        let (aof, copy) = (self.server.folder().join(name), self.taken.path().join(name));
        if aof.is_dir() {
            fs::create_dir(&copy)?;
        }
        for (file, bytes) in contents(&aof)? {
            fs::write(if file.is_empty() { copy.clone() } else { copy.join(file) }, bytes)?;
        }
        Ok(copy)
    }

    fn fill(&self) -> Result<()> {
        data::fill_core(&mut self.server.client()?, 1).map(drop)
    }

    /// Makes the server rewrite its AOF, which creates a new base file.
    fn rewrite(&self) -> Result<()> {
        redis::cmd("BGREWRITEAOF").exec(&mut self.server.client()?)?;
        let done = wait_for(REWRITE_TIME_MAX, || Ok((!self.server.rewrites_aof()?).then_some(())))?;
        ensure!(done.is_some(), "BGREWRITEAOF did not end within {REWRITE_TIME_MAX:?}");
        Ok(())
    }

    fn write_on(&self) -> Result<()> {
        let load = Load::start(self.server.port(), load::Options::default())?;
        let written =
            wait_for(REWRITE_TIME_MAX, || Ok((load.counts().acknowledged > COMMANDS_MIN).then_some(())))?;
        let counts = load.stop()?;
        ensure!(
            written.is_some() && counts.errors == 0,
            "expected over {COMMANDS_MIN} writes without an error: {counts:?}"
        );
        Ok(())
    }
}

fn convert(from: &str, to: &str, loss: &str, input: &Path, output: &Path) -> Result<Output> {
    Ok(conversion(from, to, loss, input, output).output()?)
}

fn conversion(from: &str, to: &str, loss: &str, input: &Path, output: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_segue"));
    command.args(["convert", "--from", from, "--to", to, "--loss", loss]).arg(input).arg(output);
    command
}

fn convert_without_loss(from: &str, to: &str, input: &Path, output: &Path) -> Result<String> {
    let done = convert(from, to, "refuse", input, output)?;
    let report = String::from_utf8_lossy(&done.stderr).into_owned();
    ensure!(done.status.success(), "{from} to {to}: {report}");
    Ok(report)
}

/// Checks an AOF with the server's own checker.
fn check_aof(store: &Store, aof: &Path) -> Result<()> {
    let file = if aof.is_dir() { aof.join("appendonly.aof.manifest") } else { aof.to_owned() };
    let checked = Command::new(store.check_aof()?).arg(&file).output()?;
    let report = String::from_utf8_lossy(&checked.stdout).into_owned();
    let valid =
        ["is valid\n", "All AOF files and manifest are valid\n"].iter().any(|valid| report.ends_with(valid));
    ensure!(
        checked.status.success() && valid,
        "the server's checker rejects the file: {}: {report}",
        store.name()
    );
    Ok(())
}

/// Starts a server from an AOF, and checks that it logs no critical error.
fn start_from(store: &Store, aof: &Path) -> Result<Server> {
    let options = Options { aof: Some(aof.to_owned()), ..Options::new() };
    let server = Server::start(store, options)?;
    let log = server.log_text();
    ensure!(!log.contains("CRITICAL"), "the server logs a critical error: {log}");
    Ok(server)
}

/// Returns the name and content of every file of an AOF.
fn contents(aof: &Path) -> Result<Vec<(String, Vec<u8>)>> {
    if aof.is_file() {
        return Ok(vec![(String::new(), fs::read(aof)?)]);
    }
    let files = fs::read_dir(aof)?.map(|file| {
        let file = file?;
        Ok((file.file_name().to_string_lossy().into_owned(), fs::read(file.path())?))
    });
    let mut files = files.collect::<Result<Vec<_>>>()?;
    files.sort();
    Ok(files)
}

fn assert_equal(original: &Server, other: &Server) -> Result<()> {
    compare::assert_equal(original.port(), other.port(), 501).with_context(|| other.store().name())?;
    Ok(())
}

/// Converts an AOF written by `original` to release `to`. Checks that the target server loads the same data from the result, that
/// its AOF checker accepts the result, and that a second conversion changes nothing.
fn assert_loads(original: &Server, aof: &Path, from: &str, to: &str, store: &str) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let [once, again, twice] = ["once", "again", "twice"].map(|name| folder.path().join(name));
    let before = contents(aof)?;
    convert_without_loss(from, to, aof, &once)?;
    convert_without_loss(from, to, aof, &again)?;
    ensure!(contents(&once)? == contents(&again)?, "{to}: two conversions of the same input differ");
    convert_without_loss(to, to, &once, &twice)?;
    ensure!(contents(&once)? == contents(&twice)?, "{to}: converting the result again changed it");
    ensure!(contents(aof)? == before, "{to}: the input was changed");

    let store = Store::want(store)?;
    // The checker of Valkey 9.1.2 does not know the header VALKEY080, and rejects the bases that its own server
    // writes.
    if to != "valkey-9.1" {
        check_aof(&store, &once)?;
    }
    assert_equal(original, &start_from(&store, &once)?)
}

#[test]
fn older_releases_start_from_an_aof_folder_of_8_0() -> Result<()> {
    let writer = Writer::start("redis-8.0", &["--aof-timestamp-enabled", "yes"])?;
    writer.fill()?;
    writer.rewrite()?;
    writer.write_on()?;
    let aof = writer.take_aof()?;
    ensure!(contents(&aof)?.len() == 3, "the AOF is not one base, one increment and a manifest");
    for (to, store) in [
        ("redis-7.0", "redis-7.0"),
        ("redis-6.2.14", "redis-6.2.14"),
        ("redis-6.0", "redis-6.0"),
        ("redis-5.0", "redis-5.0"),
        ("valkey-8.1", "valkey-8.1"),
        ("valkey-9.1", "valkey-9.1"),
    ] {
        assert_loads(&writer.server, &aof, "redis-8.0", to, store)?;
    }
    Ok(())
}

/// With `aof-use-rdb-preamble no`, the base file consists of commands rather than a snapshot.
#[test]
fn older_releases_start_from_a_base_without_a_snapshot() -> Result<()> {
    let writer = Writer::start("redis-8.0", &["--aof-use-rdb-preamble", "no"])?;
    writer.fill()?;
    writer.rewrite()?;
    writer.write_on()?;
    let aof = writer.take_aof()?;
    let base = contents(&aof)?.into_iter().find(|(name, _)| name.ends_with(".base.aof"));
    ensure!(
        base.is_some_and(|(_, bytes)| bytes.starts_with(b"*")),
        "the AOF has no base that consists of commands"
    );
    // From such a base, 8.0 itself has no pending entries that were deleted from their stream.
    let original = start_from(writer.server.store(), &aof)?;
    assert_loads(&original, &aof, "redis-8.0", "redis-7.0", "redis-7.0")?;
    assert_loads(&original, &aof, "redis-8.0", "redis-6.0", "redis-6.0")
}

/// Valkey and Redict write a snapshot as the base, followed by commands.
#[test]
fn redis_starts_from_an_aof_folder_of_valkey_and_redict() -> Result<()> {
    for (store, from, targets) in [
        ("valkey-9.1", "valkey-9.1", ["redis-8.0", "redis-6.0", "valkey-8.0"]),
        ("redict-7.3", "redict-7.3", ["redis-7.0", "redis-6.0", "valkey-8.1"]),
    ] {
        let writer = Writer::start(store, &[])?;
        writer.fill()?;
        writer.rewrite()?;
        let mut client = writer.server.client()?;
        for text in
            ["SET later 1 PX 7000000", "COPY later copied", "SPOP spopped 2", "LMPOP 1 list LEFT COUNT 2"]
        {
            let words: Vec<&str> = text.split(' ').collect();
            redis::cmd("SADD").arg(&["spopped", "a", "b", "c"]).exec(&mut client)?;
            redis::cmd("RPUSH").arg(&["list", "a", "b", "c"]).exec(&mut client)?;
            redis::cmd(words[0]).arg(&words[1..]).exec(&mut client)?;
        }
        let aof = writer.take_aof()?;
        for to in targets {
            assert_loads(&writer.server, &aof, from, to, to).with_context(|| format!("{from} to {to}"))?;
        }
    }
    Ok(())
}

/// Since 7.0, servers automatically move an older release's single-file AOF into a directory.
#[test]
fn newer_releases_start_from_an_older_aof_file_without_a_conversion() -> Result<()> {
    let writer = Writer::start("redis-6.2.14", &[])?;
    writer.fill()?;
    writer.rewrite()?;
    redis::cmd("SET").arg(&["behind the snapshot", "1"]).exec(&mut writer.server.client()?)?;
    let aof = writer.take_aof()?;
    let folder = tempfile::tempdir()?;
    for (to, store) in [("redis-7.0", "redis-7.0"), ("valkey-9.1", "valkey-9.1")] {
        let file = folder.path().join(to);
        let report = convert_without_loss("redis-6.2", to, &aof, &file)?;
        ensure!(
            report.contains(&format!("an exact copy: {to} can load IN unchanged")),
            "the conversion does not say that the file is only copied: {report}"
        );
        let store = Store::want(store)?;
        check_aof(&store, &file)?;
        let server = start_from(&store, &file)?;
        assert_equal(&writer.server, &server)?;
        ensure!(
            server.folder().join("appendonlydir").is_dir(),
            "{to} did not move the file into appendonlydir"
        );
    }
    Ok(())
}

/// Writes a Redis 7.4 AOF directory whose base contains a field of the module type `scdtype00` and a plain key.
fn write_module_data(aof: &Path) -> Result<()> {
    let base = [
        &b"REDIS0012\xf7\x81\xb1\xc7\x6d\xca\x97\xb4\xd0\x01\x02\x01\x02\x05\x00"[..],
        b"\xfe\x00\x00\x08greeting\x05hello\xff\0\0\0\0\0\0\0\0",
    ];
    fs::create_dir(aof)?;
    fs::write(aof.join("my base.rdb"), base.concat())?;
    fs::write(
        aof.join("increment"),
        "*3\r\n$8\r\nJSON.SET\r\n$1\r\nd\r\n$1\r\n1\r\n*3\r\n$3\r\nSET\r\n$5\r\nlater\r\n$1\r\n1\r\n",
    )?;
    let manifest = "# by hand\r\nfile \"my base.rdb\" seq 1 type b\r\nfile increment seq 1 type i\r\n";
    fs::write(aof.join("appendonly.aof.manifest"), manifest)?;
    Ok(())
}

/// A server's modules can't be inferred from its release.
#[test]
fn a_store_without_modules_starts_from_files_of_one_with_modules() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let [written, refused, degraded] =
        ["written", "refused", "degraded"].map(|name| folder.path().join(name));
    write_module_data(&written)?;
    let output = convert("redis-7.4", "redis-8.0", "refuse", &written, &refused)?;
    let report = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(
        output.status.code() == Some(1) && report.contains("data of module scdtype00") && !refused.exists(),
        "expected a refusal that names the module: {report}"
    );
    let output = convert("redis-7.4", "redis-8.0", "degrade", &written, &degraded)?;
    let report = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(
        output.status.success()
            && report.contains("1 × module-aux")
            && report.contains("1 × unknown-command"),
        "expected a report of what was omitted: {report}"
    );
    let server = start_from(&Store::want("redis-8.0")?, &degraded)?;
    let mut keys: Vec<String> = redis::cmd("KEYS").arg("*").query(&mut server.client()?)?;
    keys.sort();
    ensure!(keys == ["greeting", "later"], "the plain keys are missing: {keys:?}");
    Ok(())
}

/// The base contains values and an index. The incremental file contains module commands and a `RESTORE` for each value.
#[test]
fn a_store_with_the_same_modules_starts_from_converted_files_with_their_content() -> Result<()> {
    let arguments = modules::arguments()?;
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let writer = Writer::start("redis-8.2", &arguments)?;
    let mut client = writer.server.client()?;
    modules::prepare(&mut client)?;
    modules::write(&mut client, 0)?;
    writer.rewrite()?;
    modules::write(&mut client, 1)?;
    let written = writer.take_aof()?;
    let folder = tempfile::tempdir()?;
    for to in ["redis-7.4", "valkey-9.1"] {
        let converted = folder.path().join(to);
        let mut conversion = conversion("redis-8.2", to, "refuse", &written, &converted);
        let output = conversion.args(["--modules", "all"]).output()?;
        ensure!(output.status.success(), "{to}: {}", String::from_utf8_lossy(&output.stderr));
        let options = Options { aof: Some(converted), ..Options::new().arguments(&arguments) };
        let server = Server::start(&Store::want(to)?, options)?;
        modules::check_equal(&mut client, &mut server.client()?).with_context(|| to.to_owned())?;
    }
    Ok(())
}

/// A crash can truncate the last file. Here it is cut in the middle of a transaction.
#[test]
fn a_truncated_aof_is_converted_up_to_the_last_whole_transaction() -> Result<()> {
    let writer = Writer::start("redis-8.0", &[])?;
    let mut client = writer.server.client()?;
    writer.rewrite()?;
    redis::cmd("SET").arg(&["kept", "1", "EX", "3600"]).exec(&mut client)?;
    redis::pipe().atomic().cmd("SET").arg(&["a", "2"]).cmd("SET").arg(&["b", "2"]).exec(&mut client)?;
    let folder = tempfile::tempdir()?;
    let cut = folder.path().join("cut");
    fs::create_dir(&cut)?;
    for (name, bytes) in contents(&writer.take_aof()?)? {
        let len =
            bytes.len() - if name.ends_with(".incr.aof") { b"*1\r\n$4\r\nEXEC\r\n".len() + 5 } else { 0 };
        fs::write(cut.join(name), bytes.get(..len).unwrap_or_default())?;
    }
    for (to, store) in [("redis-7.0", "redis-7.0"), ("redis-6.2.14", "redis-6.2.14")] {
        let aof = folder.path().join(to);
        let report = convert_without_loss("redis-8.0", to, &cut, &aof)?;
        ensure!(
            report.contains("incr.aof is incomplete: its ") && report.contains(" was omitted"),
            "the conversion does not report the truncated file: {report}"
        );
        let store = Store::want(store)?;
        check_aof(&store, &aof)?;
        let server = start_from(&store, &aof)?;
        let keys: Vec<String> = redis::cmd("KEYS").arg("*").query(&mut server.client()?)?;
        ensure!(keys == ["kept"], "expected only the key before the cut transaction: {keys:?}");
    }
    Ok(())
}

#[test]
fn data_that_an_older_release_cannot_hold_is_refused_or_left_out_and_reported() -> Result<()> {
    let writer = Writer::start("redis-8.0", &[])?;
    let mut client = writer.server.client()?;
    data::fill_newer(&mut client, Newer::VectorSets)?;
    data::fill_newer(&mut client, Newer::Functions)?;
    writer.rewrite()?;
    data::fill_newer(&mut client, Newer::FieldTtls)?;
    redis::cmd("SET").arg(&["plain", "1"]).exec(&mut client)?;
    let written = writer.take_aof()?;
    let folder = tempfile::tempdir()?;
    for (to, store) in [("redis-7.0", "redis-7.0"), ("redis-6.0", "redis-6.0")] {
        let aof = folder.path().join(to);
        let refused = convert("redis-8.0", to, "refuse", &written, &aof)?;
        let report = String::from_utf8_lossy(&refused.stderr).into_owned();
        ensure!(
            refused.status.code() == Some(1) && report.contains("refused: "),
            "expected a refusal with exit status 1: {report}"
        );
        ensure!(
            fs::read_dir(folder.path())?.count() == usize::from(to != "redis-7.0"),
            "{to}: a refused conversion left an output file behind"
        );

        let degraded = convert("redis-8.0", to, "degrade", &written, &aof)?;
        let report = String::from_utf8_lossy(&degraded.stderr).into_owned();
        ensure!(
            degraded.status.success() && report.contains("hash-field-ttl"),
            "lost field TTLs are not reported: {report}"
        );
        ensure!(
            report.contains("vector-set (data): \"newer:vectors\" in database 0"),
            "the lost vector set is not reported: {report}"
        );
        ensure!(
            report.contains("function-library") == (to == "redis-6.0"),
            "a lost function library must be reported for 6.0 only: {report}"
        );
        let server = start_from(&Store::want(store)?, &aof)?;
        let mut keys: Vec<String> = redis::cmd("KEYS").arg("*").query(&mut server.client()?)?;
        keys.sort();
        ensure!(
            keys == ["newer:hash:large", "newer:hash:small", "plain"],
            "other keys than expected: {keys:?}"
        );
    }
    Ok(())
}

/// Before Redis 7.0, a server can write whole scripts instead of their effects. What such a script does depends on the server that
/// runs it.
#[test]
fn a_script_that_an_older_release_may_run_otherwise_is_refused() -> Result<()> {
    let writer = Writer::start("redis-6.2", &["--lua-replicate-commands", "no"])?;
    let mut client = writer.server.client()?;
    redis::cmd("RPUSH").arg(&["list", "a", "b", "c", "d"]).exec(&mut client)?;
    let script = "return redis.call('LPOP', KEYS[1], 3)";
    redis::cmd("EVAL").arg(&[script, "1", "list"]).exec(&mut client)?;
    let written = writer.take_aof()?;
    let folder = tempfile::tempdir()?;
    let refused = convert("redis-6.2", "redis-6.0", "refuse", &written, &folder.path().join("refused"))?;
    let report = String::from_utf8_lossy(&refused.stderr).into_owned();
    ensure!(
        refused.status.code() == Some(1) && report.contains("script") && report.contains("calls LPOP"),
        "expected a refusal that names the script's command: {report}"
    );
    convert_without_loss("redis-6.2", "redis-7.0", &written, &folder.path().join("newer")).map(drop)
}
