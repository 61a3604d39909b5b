//! Tests a pod whose init container has another image than its server, as after `kubectl set image`.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::{ChildProcess, wait_for},
    command, port,
    server::START_TIME_MAX,
};
use tempfile::TempDir;

use super::prepare::Volume;

/// The containers of one pod, with the variables that `segue inject` gives them.
struct Pod<'a> {
    volume: &'a Volume,
    state: TempDir,
    variables: Vec<(&'static str, String)>,
}

impl<'a> Pod<'a> {
    fn new(volume: &'a Volume, revision: &str, has_command: bool) -> Result<Self> {
        let state = tempfile::tempdir()?;
        let record = state.path().join("preparation.json").display().to_string();
        let mut variables = vec![
            ("SEGUE_POD_RECORD", record),
            ("SEGUE_POD", "redis-0".to_owned()),
            ("SEGUE_REVISION", revision.to_owned()),
        ];
        variables.extend(has_command.then(|| ("SEGUE_SERVER_PREPARES", "true".to_owned())));
        Ok(Self { volume, state, variables })
    }

    /// Runs the init container, and returns whether the pod goes on.
    fn init(&self, release: &str) -> Result<bool> {
        let variables: Vec<_> = self.variables.iter().map(|(name, value)| (*name, &**value)).collect();
        Ok(self.volume.prepare_with(release, &["--only"], &variables)?.0)
    }

    /// Runs the server's container up to its own command. Returns whether it got there, and its log.
    fn reach_command(&self, release: &str, loss: &str) -> Result<(bool, String)> {
        let variables = [("SEGUE_POD_RECORD", &*self.variables[0].1), ("SEGUE_POD_LOSS", loss)];
        self.volume.prepare_with(release, &["--", "true"], &variables)
    }

    fn sidecar(&self, server: &str) -> Result<ChildProcess> {
        let mut sidecar = Command::new(env!("CARGO_BIN_EXE_segue"));
        sidecar
            .args(["run", "--store", server, "--front", "127.0.0.2", "--state-dir"])
            .arg(self.state.path());
        sidecar.envs(self.variables.clone()).env("SEGUE_DATA_DIR", self.volume.0.path());
        ChildProcess::spawn(sidecar.env("SEGUE_METRICS_PORT", super::free_metrics_port()?.to_string()))
    }
}

fn with_field_ttl() -> Result<Volume> {
    let volume = Volume::new()?;
    volume.run("redis-8.0", false, &[], |server| {
        command!("HSETEX", "cart", "EX", 9999, "FIELDS", 1, "f", "v").exec(server)
    })?;
    Ok(volume)
}

#[test]
fn an_outdated_init_container_neither_stops_the_server_nor_converts_its_files_again() -> Result<()> {
    let volume = with_field_ttl()?;
    let first = Pod::new(&volume, "1", true)?;
    ensure!(first.init("redis-7.0")? && first.reach_command("redis-8.0", "")? == (true, String::new()));

    let snapshot = volume.0.path().join("dump.rdb");
    let before = std::fs::read(&snapshot)?;
    let mut second = Pod::new(&volume, "2", true)?;
    second.variables.push(("SEGUE_LOSS", "degrade".to_owned()));
    ensure!(second.init("redis-7.0")? && second.reach_command("redis-8.0", "degrade")?.0);
    ensure!(std::fs::read(&snapshot)? == before);
    Ok(())
}

#[test]
fn the_servers_container_converts_for_its_own_release_beside_the_sidecar() -> Result<()> {
    let volume = with_field_ttl()?;
    let pod = Pod::new(&volume, "1", true)?;
    ensure!(pod.init("redis-8.0")?);
    let _sidecar = pod.sidecar(&format!("127.0.0.1:{}", port::free()?))?;
    let await_config = |line: &str| {
        let config = pod.state.path().join("segue.toml");
        wait_for(START_TIME_MAX, || {
            Ok(std::fs::read_to_string(&config).ok().filter(|text| text.contains(line)))
        })?
        .with_context(|| format!("the sidecar's config lacks {line}"))
    };
    await_config("loss = \"refuse\"")?;

    let (has_started, log) = pod.reach_command("redis-7.0", "")?;
    ensure!(!has_started && log.contains("\"cart\"") && log.contains("annotate pod redis-0"), "{log}");
    ensure!(pod.reach_command("redis-7.0", "degrade")?.0 && volume.add("redis-7.0", false, &[])? == 1);
    await_config("loss = \"degrade\"").map(drop)
}

#[test]
fn without_a_command_the_sidecar_records_the_servers_release_for_the_next_pod() -> Result<()> {
    let volume = with_field_ttl()?;
    ensure!(!Pod::new(&volume, "1", false)?.init("redis-7.0")?, "a real rollback is stopped");

    let volume = Volume::new()?;
    let (first, server) = (Pod::new(&volume, "2", false)?, super::start("redis-8.0")?);
    ensure!(first.init("redis-7.0")?);
    let sidecar = first.sidecar(&server.address())?;
    let mismatch = volume.0.path().join(".segue-image-mismatch");
    wait_for(START_TIME_MAX, || Ok(mismatch.exists().then_some(())))?.context("nothing is recorded")?;
    drop(sidecar);

    volume.add("redis-8.0", false, &[])?;
    let before = volume.files();
    ensure!(Pod::new(&volume, "2", false)?.init("redis-7.0")? && volume.files() == before);

    // Another revision may have either image.
    volume.run("redis-8.0", false, &[], |server| {
        command!("HSETEX", "cart", "EX", 9999, "FIELDS", 1, "f", "v").exec(server)
    })?;
    let before = volume.files();
    ensure!(Pod::new(&volume, "3", false)?.init("redis-7.0")? && volume.files() == before);
    Ok(())
}
