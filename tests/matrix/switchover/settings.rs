//! Tests settings that a switchover changes temporarily, both in the running server and in its config file.

use std::{fs, path::PathBuf, process::Command};

use segue_lab::test_ca::TestCa;

use super::*;

/// A comment that isn't valid UTF-8, so that the sidecar can't read the file. In production, it usually lacks permission to read
/// it.
const UNREADABLE: &[u8] = b"# caf\xe9\n";

/// Returns a server that reads a config file in this directory.
fn with_config_file(release: &str, folder: &TempDir, name: &str) -> Result<(Store, PathBuf)> {
    let store = Store::want(release)?;
    let (program, file) = (folder.path().join(name), folder.path().join(format!("{name}.conf")));
    fs::write(&file, UNREADABLE)?;
    let text = format!("#!/bin/sh\nexec {:?} {file:?} \"$@\"\n", store.server);
    // A file that this process has open for writing can't be executed.
    let write = "printf %s \"$1\" >\"$2\" && chmod 755 \"$2\"";
    let written = Command::new("sh").args(["-c", write, "sh", &text]).arg(&program).status()?;
    ensure!(written.success(), "the program can't be written");
    Ok((Store { server: program, ..store }, file))
}

fn replicas_to_write(store: &Server) -> Result<String> {
    let (_, value): (String, String) =
        command!("CONFIG", "GET", "min-replicas-to-write").query(&mut store.client()?)?;
    Ok(value)
}

/// Returns the lines of a config file that would make the server refuse writes or replicate from a dummy address.
fn left(file: &Path) -> Result<Vec<String>> {
    let text = String::from_utf8_lossy(&fs::read(file)?).into_owned();
    let is_left = |line: &&str| line.ends_with("-to-write 1000") || line.ends_with("of 127.0.0.1 1");
    Ok(text.lines().filter(is_left).map(str::to_owned).collect())
}

/// What happens to a switchover after the old master starts refusing writes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Then {
    Ends,
    /// The sidecar exits. The guard detects this through a pipe, which closes however the process dies.
    CutOff,
    /// The sidecar hangs, and the guard acts when its deadline expires.
    Hangs,
}

/// Starts a switchover, and makes the old master rewrite its config file as soon as it refuses writes.
fn assert_file_is_restored(mut site: Site, file: &Path, then: Then) -> Result<()> {
    command!("CONFIG", "RESETSTAT").exec(&mut site.stores[0].client()?)?;
    let rewrite = async {
        while replicas_to_write(&site.stores[0])? != "1000" {
            tokio::task::yield_now().await;
        }
        command!("CONFIG", "REWRITE").exec(&mut site.stores[0].client()?)?;
        left(file)
    };
    // On a single thread, the switchover can't complete a round trip without `rewrite` being polled.
    let written = tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let switch = site.to(1);
        let switching = site.drivers[0].switch_over(&switch, &Wanted(true));
        tokio::pin!(switching);
        let written = tokio::select! {
            ended = &mut switching => bail!("the server never refused writes: {ended:?}"),
            written = rewrite => written?,
        };
        match then {
            Then::Ends => drop(switching.await?),
            Then::CutOff => {}
            Then::Hangs => await_restored(&site, file)?,
        }
        Ok(written)
    })?;
    ensure!(written.len() == 1, "the server did not write that it refuses writes: {written:?}");
    let stats = site.stores[0].info("commandstats")?;
    ensure!(stats.get("cmdstat_exec").is_none(), "all clients were paused by a transaction");
    await_restored(&site, file)?;
    if then == Then::CutOff {
        site.stores[0].restart()?;
        command!("SET", "after", 1).exec(&mut site.stores[0].client()?)?;
    }
    Ok(())
}

/// Waits until the old master accepts writes again, and would still do so after a restart.
fn await_restored(site: &Site, file: &Path) -> Result<()> {
    // The end of the guard may interrupt a question of this process.
    let is_restored = || {
        Ok((replicas_to_write(&site.stores[0]).is_ok_and(|value| value == "0") && left(file)?.is_empty())
            .then_some(()))
    };
    let restored = wait_for(SYNC_TIME_MAX, is_restored)?;
    restored.with_context(|| format!("the server refuses writes, or its file keeps {:?}", left(file)))
}

fn assert_files_are_restored(then: Then) -> Result<()> {
    for release in ["redis-5.0", "redis-6.0"] {
        let folder = tempfile::tempdir()?;
        let (store, file) = with_config_file(release, &folder, "first")?;
        let site = Site::start_programs([store, Store::want(release)?], false, &[])?;
        assert_file_is_restored(site, &file, then).with_context(|| release.to_owned())?;
    }
    let folder = tempfile::tempdir()?;
    let (store, file) = with_config_file("redis-6.0", &folder, "first")?;
    let authority = TestCa::new("the servers")?;
    let certificate = authority.issue("n1")?;
    let site = Site::start_programs_with_tls([store, Store::want("redis-6.0")?], &certificate)?;
    assert_file_is_restored(site, &file, then).context("redis-6.0 with TLS")
}

#[test]
fn a_config_file_that_was_written_during_a_switchover_lets_the_store_accept_writes() -> Result<()> {
    assert_files_are_restored(Then::Ends)
}

#[test]
fn a_config_file_that_was_written_before_the_sidecar_ended_lets_the_store_accept_writes() -> Result<()> {
    assert_files_are_restored(Then::CutOff)
}

#[test]
fn a_config_file_that_was_written_before_the_sidecar_hung_lets_the_store_accept_writes() -> Result<()> {
    assert_files_are_restored(Then::Hangs)
}

/// The damaged file recorded the original settings, and the sidecar exited before restoring them.
#[test]
fn a_damaged_file_of_settings_stops_no_switchover() -> Result<()> {
    let site = Site::start(["redis-6.0", "redis-6.0"], false)?;
    command!("CONFIG", "SET", "min-replicas-to-write", 1000).exec(&mut site.stores[0].client()?)?;
    fs::write(site.folders[0].path().join("store-settings.json"), "{")?;
    site.switch_to(1)?;
    let value = replicas_to_write(&site.stores[0])?;
    ensure!(value == "0", "the old master would need {value} replicas to accept writes");
    Ok(())
}
