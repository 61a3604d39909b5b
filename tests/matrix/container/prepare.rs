//! Tests `segue prepare` on files written by real servers.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use redis::Connection;
use segue_lab::{
    child::{ChildProcess, wait_for},
    client, command, forms, port,
    server::START_TIME_MAX,
    stores::Store,
    tier,
};
use tempfile::TempDir;

pub const APPENDS: [&str; 4] = ["--appendonly", "yes", "--save", ""];

/// A volume shared by containers that run one after another.
pub struct Volume(pub TempDir);

impl Volume {
    pub fn new() -> Result<Self> {
        Ok(Self(tempfile::tempdir()?))
    }

    pub fn segue(&self) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_segue"));
        command.arg("prepare").arg(self.0.path()).current_dir(self.0.path()).stdout(Stdio::null());
        command
    }

    /// Runs `segue prepare` as an init container would. Returns whether it succeeded, and its stderr.
    pub fn prepare(&self, release: &str, flags: &[&str]) -> Result<(bool, String)> {
        self.prepare_with(release, flags, &[])
    }

    pub fn prepare_with(
        &self,
        release: &str,
        flags: &[&str],
        variables: &[(&str, &str)],
    ) -> Result<(bool, String)> {
        let mut segue = self.segue();
        segue.envs(variables.iter().copied()).arg("--program").arg(Store::want(release)?.server);
        let output = segue.args(flags).output()?;
        Ok((output.status.success(), String::from_utf8(output.stderr)?))
    }

    /// Runs a server, with or without Segue, until `work` returns.
    pub fn run<T>(
        &self,
        release: &str,
        has_segue: bool,
        options: &[&str],
        work: impl FnOnce(&mut Connection) -> redis::RedisResult<T>,
    ) -> Result<T> {
        let (server, port) = (Store::want(release)?.server, port::free()?);
        let mut command = if has_segue { self.segue() } else { Command::new(&server) };
        command.args(has_segue.then_some([Path::new("--"), &server]).into_iter().flatten());
        command.args(["--bind", "127.0.0.1", "--port", &port.to_string()]).args(options);
        let mut process = ChildProcess::spawn(command.current_dir(self.0.path()).stdout(Stdio::null()))?;
        let connect = || {
            ensure!(process.exited()?.is_none(), "{release} has exited");
            Ok(client::connect(port)
                .ok()
                .and_then(|mut it| command!("DBSIZE").exec(&mut it).is_ok().then_some(it)))
        };
        let result = work(&mut wait_for(START_TIME_MAX, connect)?.context("no answer")?)?;
        process.terminate()?;
        Ok(result)
    }

    /// Adds a member to a set, and returns the size of the set.
    pub fn add(&self, release: &str, has_segue: bool, options: &[&str]) -> Result<u64> {
        self.run(release, has_segue, options, |server| {
            command!("SADD", "members", format!("m{}", fastrand::u64(..))).exec(server)?;
            command!("SCARD", "members").query(server)
        })
    }

    pub fn files(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        contents(self.0.path())
    }
}

/// Returns the contents of a file, or of every file under a directory.
pub fn contents(path: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().flat_map(|entry| contents(&entry.path())).collect(),
        Err(_) => [(path.to_owned(), fs::read(path).unwrap_or_default())].into(),
    }
}

#[test]
fn a_volume_follows_its_container_through_any_sequence_of_releases() -> Result<()> {
    let names = [
        "--dbfilename",
        "my data.rdb",
        "--appendfilename",
        "log.aof",
        "--appendonly",
        "yes",
        "--save",
        "60",
        "1",
    ];
    for options in [&["--save", "60", "1"][..], &APPENDS, &names] {
        let volume = Volume::new()?;
        volume.add("redis-8.0", false, options)?;
        let releases = [
            "valkey-8.1",
            "valkey-9.1",
            "redis-7.4",
            "redis-7.0",
            "redis-6.2",
            "redis-6.2",
            "redis-8.0",
            "redis-6.0",
        ];
        for (release, expected) in releases.into_iter().zip(2..) {
            ensure!(volume.add(release, true, options)? == expected, "{release} with {options:?}");
        }
    }
    Ok(())
}

#[test]
fn files_are_found_without_settings_and_converted_once() -> Result<()> {
    let (volume, options) =
        (Volume::new()?, ["--dbfilename", "a.rdb", "--appenddirname", "logs", "--appendonly", "yes"]);
    volume.add("redis-8.0", false, &options)?;
    let before = volume.files();
    ensure!(volume.prepare("redis-8.0", &[])? == (true, String::new()));
    let (is_done, messages) = volume.prepare("redis-7.0", &[])?;
    ensure!(is_done && messages.contains("a.rdb") && messages.contains("logs"), "{messages}");
    for (path, content) in before {
        let kept = volume.0.path().join("segue-originals-1").join(path.strip_prefix(volume.0.path())?);
        ensure!(fs::read(kept)? == content);
    }
    ensure!(volume.prepare("redis-7.0", &[])? == (true, String::new()));
    ensure!(volume.add("redis-7.0", false, &options)? == 2);
    ensure!(volume.prepare("redis-7.0", &[])? == (true, String::new()));
    Ok(())
}

#[test]
fn a_loss_is_refused_until_it_is_accepted_even_behind_an_older_base() -> Result<()> {
    let volume = Volume::new()?;
    volume.add("redis-7.0", false, &APPENDS)?;
    volume.run("redis-8.0", false, &APPENDS, |server| {
        ["one", "two"]
            .into_iter()
            .try_for_each(|key| command!("HSETEX", key, "EX", 9999, "FIELDS", 1, "f", "v").exec(server))
    })?;
    let before = volume.files();
    let (is_done, messages) = volume.prepare("redis-7.0", &[])?;
    ensure!(
        !is_done && ["\"one\"", "\"two\"", "SEGUE_LOSS=degrade"].iter().all(|part| messages.contains(part)),
        "{messages}"
    );
    ensure!(volume.files() == before);
    ensure!(volume.prepare("redis-7.0", &["--loss", "degrade"])?.0);
    ensure!(
        volume.run("redis-7.0", true, &APPENDS, |server| command!("HGET", "two", "f")
            .query::<String>(server))?
            == "v"
    );
    Ok(())
}

#[test]
fn a_server_never_starts_empty() -> Result<()> {
    let volume = Volume::new()?;
    volume.add("redis-8.0", false, &[])?;
    let (snapshot, before) = (volume.0.path().join("dump.rdb"), volume.files());
    fs::write(&snapshot, &before[&snapshot][..100])?;
    let (is_done, messages) = volume.prepare("redis-7.0", &[])?;
    ensure!(!is_done && messages.contains("dump.rdb") && volume.files().len() == 1, "{messages}");
    fs::write(&snapshot, &before[&snapshot])?;
    ensure!(volume.add("redis-7.0", true, &APPENDS)? == 2, "a server that appends ignores the snapshot");
    fs::remove_file(&snapshot)?;
    let before = volume.files();
    ensure!(
        volume.add("redis-7.0", true, &[]).is_err(),
        "a server that doesn't append ignores the only data"
    );
    ensure!(volume.files() == before);
    Ok(())
}

#[test]
fn an_old_snapshot_replaces_a_missing_log_only_on_request() -> Result<()> {
    const SAVE_TIME: &[u8] = b"\x05ctime\xc2";
    let volume = Volume::new()?;
    volume.add("redis-8.0", false, &["--rdbchecksum", "no"])?;
    let snapshot = volume.0.path().join("dump.rdb");
    let mut bytes = fs::read(&snapshot)?;
    let at = bytes.windows(SAVE_TIME.len()).position(|field| field == SAVE_TIME).context("no save time")?;
    let saved_at_s = bytes[at + SAVE_TIME.len()..].first_chunk_mut().context("no save time")?;
    *saved_at_s = (u32::from_le_bytes(*saved_at_s) - 400 * 86_400).to_le_bytes();
    fs::write(&snapshot, bytes)?;

    let (before, flags) = (volume.files(), ["--only", "--", "redis-server", "--appendonly", "yes"]);
    let (is_done, messages) = volume.prepare("redis-8.0", &[&flags[..], &["--save", ""]].concat())?;
    ensure!(is_done && messages.contains("400 days ago") && volume.files() == before, "{messages}");
    let (is_done, messages) = volume.prepare("redis-8.0", &flags)?;
    ensure!(!is_done && messages.contains("400 days ago") && volume.files() == before, "{messages}");
    ensure!(messages.contains("SEGUE_SNAPSHOT_AGE_MAX=402d"), "{messages}");
    let (is_done, messages) =
        volume.prepare_with("redis-8.0", &flags, &[("SEGUE_SNAPSHOT_AGE_MAX", "402d")])?;
    ensure!(is_done && messages.contains("400 days ago"), "{messages}");
    ensure!(volume.add("redis-8.0", true, &APPENDS)? == 2);
    Ok(())
}

#[test]
fn a_kill_at_any_point_loses_nothing() -> Result<()> {
    let (volume, options) = (Volume::new()?, ["--appendonly", "yes", "--enable-debug-command", "yes"]);
    volume.run("redis-8.0", false, &options, |server| {
        command!("DEBUG", "POPULATE", 50_000)
            .exec(server)
            .and_then(|()| command!("BGREWRITEAOF").exec(server))?;
        while command!("INFO").query::<String>(server)?.contains("aof_rewrite_in_progress:1") {
            std::thread::sleep(Duration::from_millis(10));
        }
        Ok(())
    })?;
    let program = Store::want("redis-7.0")?.server;
    for delay_ms in 0.. {
        let mut process =
            ChildProcess::spawn(volume.segue().arg("--program").arg(&program).stderr(Stdio::null()))?;
        std::thread::sleep(Duration::from_millis(delay_ms * 2));
        let status = process.kill()?;
        ensure!(status.code().is_none_or(|code| code == 0), "{:?}", volume.prepare("redis-7.0", &[]));
        if status.success() {
            break;
        }
    }
    for options in [&options[..2], &[]] {
        ensure!(
            volume.run("redis-7.0", false, options, |server| command!("DBSIZE").query::<u64>(server))?
                == 50_000
        );
    }
    Ok(())
}

#[test]
fn a_conversion_waits_for_a_server_that_uses_the_volume() -> Result<()> {
    // With Segue, the server holds the lock. Without it, only its open append-only file shows.
    for (has_segue, options) in [(true, &["--save", "60", "1"][..]), (false, &APPENDS)] {
        let (volume, log) = (Volume::new()?, tempfile::NamedTempFile::new()?);
        volume.add("redis-8.0", false, options)?;
        let mut prepare = volume.segue();
        prepare.arg("--program").arg(Store::want("redis-7.0")?.server).stderr(log.reopen()?);
        // A server that is seen to stop is enough evidence even in a rolling Deployment.
        prepare.env("SEGUE_TEMPLATE_HASH", "5d4f");
        let waiting = volume.run("redis-8.0", has_segue, options, |server| {
            let waiting = ChildProcess::spawn(&mut prepare).and_then(|process| {
                let has_explained =
                    || Ok(fs::read_to_string(log.path())?.contains("another server").then_some(()));
                wait_for(START_TIME_MAX, has_explained)?.context("it doesn't wait")?;
                Ok(process)
            });
            command!("SADD", "members", "meanwhile").exec(server).map(|()| waiting)
        })?;
        let mut waiting = waiting?;
        ensure!(wait_for(START_TIME_MAX, || waiting.exited())?.is_some_and(|status| status.success()));
        ensure!(volume.add("redis-7.0", false, options)? == 3, "with {options:?}");
    }
    Ok(())
}

#[test]
fn neither_a_closed_log_nor_a_released_lock_shows_that_the_previous_pod_has_stopped() -> Result<()> {
    let (volume, log) = (Volume::new()?, tempfile::NamedTempFile::new()?);
    volume.add("redis-8.0", false, &APPENDS)?;
    let before = volume.files();
    let await_message = |text: &'static str| {
        wait_for(START_TIME_MAX, || Ok(fs::read_to_string(log.path())?.contains(text).then_some(())))?
            .context(text)
    };
    let other_preparation = fs::File::open(volume.0.path())?;
    other_preparation.lock_shared()?;

    let mut prepare = volume.segue();
    prepare.arg("--program").arg(Store::want("redis-7.0")?.server).stderr(log.reopen()?);
    prepare.env("SEGUE_TEMPLATE_HASH", "5d4f").args(["--only", "--", "redis-server"]).args(APPENDS);
    let _waiting = ChildProcess::spawn(&mut prepare)?;
    await_message("another server")?;
    drop(other_preparation);
    await_message("previous pod")?;
    ensure!(volume.files() == before);
    Ok(())
}

#[test]
fn what_a_release_has_written_itself_is_left_alone() -> Result<()> {
    let releases = tier::releases(&["redis-6.2", "redis-8.0"])?;
    let options = [
        "--appendonly",
        "yes",
        "--save",
        "60",
        "1",
        "--rename-command",
        "ZLEXCOUNT",
        "",
        "--rename-command",
        "MSETNX",
        "X7",
    ];
    for release in releases {
        let volume = Volume::new()?;
        volume.run(&release, false, &options, |server| {
            command!("X7", "renamed", 1).exec(server)?;
            let (_, port): (String, u16) = command!("CONFIG", "GET", "port").query(server)?;
            Ok(forms::all().and_then(|forms| forms.iter().try_for_each(|form| form.run(port).map(drop))))
        })??;
        let before = volume.files();
        ensure!(
            volume.prepare(&release, &[])? == (true, String::new()),
            "{release}: {:?}",
            volume.prepare(&release, &[])
        );
        ensure!(volume.files() == before, "{release}");
    }
    Ok(())
}

#[test]
fn a_volume_returns_from_the_other_product() -> Result<()> {
    for (first, second) in [("redis-8.0", "valkey-9.1"), ("valkey-9.1", "redis-7.4")] {
        let volume = Volume::new()?;
        for (release, expected) in [first, second, first].into_iter().zip(1..) {
            ensure!(volume.add(release, true, &APPENDS)? == expected, "{first} and {second}");
        }
    }
    Ok(())
}

#[test]
fn empty_data_of_a_module_is_dropped_only_if_the_server_lacks_it() -> Result<()> {
    let modules = Store::want("redis-7.4")?.modules()?;
    let search =
        modules.iter().find(|file| file.to_string_lossy().contains("search")).context("no module")?;
    let (volume, with_module) = (Volume::new()?, ["--loadmodule", search.to_str().context("not text")?]);
    let originals = volume.0.path().join("segue-originals-1");
    volume.add("redis-7.4", false, &with_module)?;
    ensure!(volume.add("redis-7.4", true, &with_module)? == 2 && !originals.exists());
    ensure!(volume.add("redis-7.4", true, &[])? == 3 && originals.exists());

    // An init container doesn't see the modules, and must not keep what stops the older release.
    volume.add("redis-7.4", false, &with_module)?;
    ensure!(volume.prepare("redis-7.0", &["--only"])?.0 && volume.add("redis-7.0", false, &[])? == 5);
    Ok(())
}

#[test]
fn deleted_data_stays_deleted_in_a_copy_with_other_times() -> Result<()> {
    let volume = Volume::new()?;
    volume.run("redis-8.0", false, &APPENDS, |server| {
        for words in [&["SADD", "members", "deleted"][..], &["SAVE"], &["DEL", "members"], &["BGREWRITEAOF"]]
        {
            redis::cmd(words[0]).arg(&words[1..]).exec(server)?;
        }
        while command!("INFO").query::<String>(server)?.contains("aof_rewrite_in_progress:1") {
            std::thread::sleep(Duration::from_millis(10));
        }
        Ok(())
    })?;
    let later = std::time::SystemTime::now() + Duration::from_secs(60);
    fs::File::open(volume.0.path().join("dump.rdb"))?.set_modified(later)?;
    ensure!(volume.add("redis-8.0", true, &APPENDS)? == 1);
    Ok(())
}

#[test]
fn a_link_to_another_disk_is_never_replaced() -> Result<()> {
    let (volume, disk) = (Volume::new()?, tempfile::tempdir()?);
    let link = volume.0.path().join("appendonlydir");
    std::os::unix::fs::symlink(disk.path(), &link)?;
    volume.add("redis-8.0", false, &APPENDS)?;
    let (is_done, messages) = volume.prepare("redis-7.0", &[])?;
    ensure!(!is_done && messages.contains("symbolic link") && link.is_symlink(), "{messages}");
    Ok(())
}

#[test]
fn a_command_that_serves_no_data_changes_nothing() -> Result<()> {
    let volume = Volume::new()?;
    volume.add("redis-8.0", false, &[])?;
    fs::write(volume.0.path().join("redis.conf"), "hide-user-data-from-log yes\n")?;
    let before = volume.files();
    for arguments in [&["--version"][..], &["redis.conf", "--sentinel"]] {
        let flags = [&["--only", "--", "redis-server"], arguments].concat();
        ensure!(volume.prepare("redis-7.0", &flags)?.0 && volume.files() == before, "{arguments:?}");
    }
    Ok(())
}

#[test]
fn a_config_that_changes_during_a_wait_is_read_again() -> Result<()> {
    let (volume, log) = (Volume::new()?, tempfile::NamedTempFile::new()?);
    let config = volume.0.path().join("redis.conf");
    fs::write(&config, "hide-user-data-from-log yes\n")?;
    let mut prepare = volume.segue();
    prepare.arg("--program").arg(Store::want("redis-7.0")?.server).stderr(log.reopen()?);
    prepare.args(["--only", "--", "redis-server", "redis.conf"]);
    let waiting = volume.run("redis-8.0", true, &[], |_| {
        Ok(ChildProcess::spawn(&mut prepare).and_then(|process| {
            let is_waiting = || Ok(fs::read_to_string(log.path())?.contains("another server").then_some(()));
            wait_for(START_TIME_MAX, is_waiting)?.context("it doesn't wait")?;
            fs::write(&config, "hide-user-data-from-log yes\nmaxmemory 1gb\n")?;
            Ok(process)
        }))
    })?;
    let mut waiting = waiting?;
    ensure!(wait_for(START_TIME_MAX, || waiting.exited())?.is_some_and(|status| status.success()));
    let text = fs::read_to_string(&config)?;
    ensure!(text.starts_with('#') && text.contains("maxmemory 1gb"), "{text}");
    Ok(())
}

#[test]
fn a_server_that_may_be_made_a_replica_gets_a_warning_with_its_conversion() -> Result<()> {
    for (login, warns) in [(&["--masterauth", "secret"][..], true), (&[], false)] {
        let volume = Volume::new()?;
        volume.add("redis-8.0", false, &APPENDS)?;
        let flags = [&["--only", "--", "redis-server"], &APPENDS[..], login].concat();
        let (is_done, messages) = volume.prepare("redis-7.0", &flags)?;
        ensure!(is_done && messages.contains("an untranslated sync will empty it") == warns, "{messages}");
        ensure!(volume.prepare("redis-7.0", &flags)? == (true, String::new()));
    }
    Ok(())
}

#[test]
fn a_lone_server_or_an_unchanged_release_gets_no_warning_about_a_sync() -> Result<()> {
    let appends = ["--only", "--", "redis-server", "--appendonly", "yes"];
    for (has_replica, release, flags, warns) in [
        (false, "redis-7.0", &["--only"][..], false),
        (true, "redis-7.0", &["--only"], true),
        (true, "redis-8.0", &appends, false),
    ] {
        let volume = Volume::new()?;
        volume.run("redis-8.0", false, &["--repl-diskless-sync-delay", "0"], |server| {
            command!("SET", "key", 1).exec(server)?;
            let (_, port): (String, u16) = command!("CONFIG", "GET", "port").query(server)?;
            let attach = || {
                let replica = super::start("redis-8.0")?;
                replica.replicate_from(port).and_then(|()| replica.await_link_up())
            };
            Ok(if has_replica { attach() } else { Ok(()) })
        })??;
        let (is_done, messages) = volume.prepare(release, flags)?;
        ensure!(is_done && messages.contains("converting"), "{messages}");
        ensure!(messages.contains("an untranslated sync") == warns, "{release}, {has_replica}: {messages}");
    }
    Ok(())
}

#[test]
fn a_conversion_warns_if_the_data_will_exceed_maxmemory() -> Result<()> {
    for (limit, is_short) in [("8mb", true), ("32mb", false)] {
        let volume = Volume::new()?;
        let fill = "for i = 1, 30000 do redis.call('sadd', i, 'a', 'b', 'c', 'd', 'e', 'f', 'g', 'h') end";
        volume.run("redis-8.0", false, &[], |server| command!("EVAL", fill, 0).exec(server))?;
        let (is_done, messages) =
            volume.prepare("redis-7.0", &["--only", "--", "redis-server", "--maxmemory", limit])?;
        ensure!(is_done && messages.contains("refuse writes") == is_short, "{limit}: {messages}");
    }
    Ok(())
}

#[test]
fn a_replica_starts_without_its_files_only_if_its_master_can_replace_them() -> Result<()> {
    let readable = super::start("redis-6.2")?;
    for (master, starts) in [(port::free()?, false), (readable.port(), true)] {
        let volume = Volume::new()?;
        volume.run("redis-8.0", false, &APPENDS, |server| {
            command!("HSETEX", "session", "EX", 9999, "FIELDS", 1, "field", 1).exec(server)
        })?;
        let (before, port) = (volume.files(), master.to_string());
        let flags =
            [&["--only", "--", "redis-server", "--replicaof", "127.0.0.1", &port], &APPENDS[..]].concat();
        // A pod doesn't wait for a master that is down.
        let (is_done, messages) = volume.prepare_with("redis-6.2", &flags, &[("SEGUE_POD", "redis-1")])?;
        ensure!(is_done == starts && messages.contains("can't hold"), "{messages}");
        ensure!(volume.files() == before);
    }
    Ok(())
}

/// Options with which the default user may count keys, but not write them.
pub const RESTRICTED: [&str; 6] = [
    "--appendonly",
    "yes",
    "--save",
    "",
    "--user default on nopass -@all +dbsize",
    "--user app on >secret ~* +@all",
];

/// Writes one key alone, and two in a transaction.
pub fn write_transaction(server: &mut Connection) -> redis::RedisResult<()> {
    command!("AUTH", "app", "secret").exec(server)?;
    command!("SET", "alone", 1).exec(server)?;
    redis::pipe().atomic().set("a", 1).set("b", 1).exec(server)
}

#[test]
fn transactions_are_loaded_whatever_the_default_user_may_run() -> Result<()> {
    let count = |server: &mut Connection| command!("DBSIZE").query::<u64>(server);
    for release in ["redis-7.0", "redis-8.2", "redis-8.6", "valkey-9.0", "valkey-9.1"] {
        let volume = Volume::new()?;
        volume.run(release, false, &RESTRICTED, write_transaction)?;
        let has_bug = segue_redis::releases::replays_as_default_user(&release.parse()?);
        assert_eq!(volume.run(release, false, &RESTRICTED, count)?, if has_bug { 1 } else { 3 }, "{release}");

        // A crash has cut off another transaction, none of which may be applied.
        let (log, mut bytes) = volume
            .files()
            .into_iter()
            .find(|(path, _)| path.ends_with("appendonly.aof.1.incr.aof"))
            .context("no log")?;
        bytes.extend(b"*1\r\n$5\r\nMULTI\r\n*3\r\n$3\r\nSET\r\n$1\r\nc\r\n$1\r\n1\r\n");
        fs::write(log, bytes)?;
        assert_eq!(volume.run(release, true, &RESTRICTED, count)?, 3, "{release}");
        let is_noted = volume.files().keys().any(|path| path.ends_with("segue-converted.json"));
        ensure!(!is_noted, "{release} would have started anyway, so it needs no protection");
    }
    Ok(())
}
