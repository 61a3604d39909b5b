//! Tests a pod whose init container has another image than its server, as after `kubectl set image`.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use segue_config::admin::TOKEN_FILE;
use segue_lab::{
    child::{ChildProcess, wait_for},
    command, port,
    server::START_TIME_MAX,
    stores::Store,
};
use tempfile::TempDir;

use super::prepare::{APPENDS, Volume};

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
            ("SEGUE_IN_TEMPLATE", "true".to_owned()),
            ("SEGUE_DATA_DIR", volume.0.path().display().to_string()),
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

    /// Starts the pod with a server that only the sidecar sees.
    fn run_unwrapped(&self, init: &str, server: &str) -> Result<()> {
        ensure!(self.init(init)?);
        let (server, sighting) =
            (super::start(server)?, || fs::read(self.volume.0.path().join(".segue-images")).ok());
        let before = sighting();
        let _sidecar = self.sidecar(&server.address())?;
        wait_for(START_TIME_MAX, || Ok((sighting() != before).then_some(())))?.context("nothing is recorded")
    }

    fn sidecar(&self, server: &str) -> Result<ChildProcess> {
        let mut sidecar = Command::new(env!("CARGO_BIN_EXE_segue"));
        sidecar
            .args(["run", "--store", server, "--front", "127.0.0.2", "--state-dir"])
            .arg(self.state.path());
        sidecar.envs(self.variables.clone());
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
    std::os::unix::fs::chown(volume.0.path(), Some(999), None)?;
    let first = Pod::new(&volume, "1", true)?;
    ensure!(first.init("redis-7.0")? && first.reach_command("redis-8.0", "")? == (true, String::new()));

    let snapshot = volume.0.path().join("dump.rdb");
    let before = fs::read(&snapshot)?;
    let mut second = Pod::new(&volume, "2", true)?;
    second.variables.push(("SEGUE_LOSS", "degrade".to_owned()));
    ensure!(second.init("redis-7.0")? && second.reach_command("redis-8.0", "degrade")?.0);
    ensure!(fs::read(&snapshot)? == before);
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
        wait_for(START_TIME_MAX, || Ok(fs::read_to_string(&config).ok().filter(|text| text.contains(line))))?
            .with_context(|| format!("the sidecar's config lacks {line}"))
    };
    await_config("loss = \"refuse\"")?;

    let (has_started, log) = pod.reach_command("redis-7.0", "")?;
    ensure!(!has_started && log.contains("\"cart\"") && log.contains("annotate pod redis-0"), "{log}");
    ensure!(pod.reach_command("redis-7.0", "degrade")?.0 && volume.add("redis-7.0", false, &[])? == 1);
    await_config("loss = \"degrade\"").map(drop)
}

#[test]
fn a_volume_of_root_stays_empty_until_the_server_runs() -> Result<()> {
    let volume = Volume::new()?;
    let pod = Pod::new(&volume, "1", true)?;
    ensure!(pod.init("redis-7.0")? && pod.reach_command("redis-8.0", "")?.0 && volume.files().is_empty());
    let server = super::start("redis-8.0")?;
    let _sidecar = pod.sidecar(&server.address())?;
    let sighting = volume.0.path().join(".segue-images");
    wait_for(START_TIME_MAX, || Ok(sighting.exists().then_some(())))?.context("nothing is recorded")
}

#[test]
fn the_stand_in_converts_for_its_own_image_and_then_runs_the_real_entrypoint() -> Result<()> {
    let (volume, image) = (Volume::new()?, tempfile::tempdir()?);
    volume.add("redis-8.0", false, &[])?;
    let [sbin, bin] = ["sbin", "bin"].map(|name| image.path().join(name));
    [&sbin, &bin].into_iter().try_for_each(fs::create_dir)?;
    ensure!(Command::new(env!("CARGO_BIN_EXE_segue")).arg("set-up-pod").arg(&sbin).status()?.success());
    let real = bin.join("docker-entrypoint.sh");
    fs::write(&real, "#!/bin/sh\nprintf '%s|' \"$0\" \"$@\"")?;
    fs::set_permissions(&real, fs::Permissions::from_mode(0o755))?;
    let server = Store::want("redis-7.0")?.server;
    let path =
        std::env::join_paths([&sbin, &bin, server.parent().context("no directory")?, "/usr/bin".as_ref()])?;

    let pod = Pod::new(&volume, "1", false)?;
    ensure!(pod.init("redis-8.0")?);
    let mut entrypoint = Command::new("docker-entrypoint.sh");
    entrypoint.env("PATH", path).env("SEGUE_POD_RECORD", &pod.variables[0].1).current_dir(volume.0.path());
    let output = entrypoint.args(["redis-server", "--save", "60 1"]).output()?;
    ensure!(
        output.stdout == format!("{}|redis-server|--save|60 1|", real.display()).as_bytes(),
        "{output:?}"
    );
    ensure!(volume.add("redis-7.0", false, &[])? == 2);
    Ok(())
}

#[test]
fn without_a_stand_in_files_are_converted_only_in_a_revision_whose_images_have_matched() -> Result<()> {
    ensure!(!Pod::new(&with_field_ttl()?, "1", false)?.init("redis-7.0")?, "a real rollback is stopped");

    let volume = Volume::new()?;
    Pod::new(&volume, "1", false)?.run_unwrapped("redis-7.0", "redis-7.0")?;
    Pod::new(&volume, "2", false)?.run_unwrapped("redis-7.0", "redis-8.0")?;
    for (revision, check, is_converted) in
        [("2", "", false), ("3", "", false), ("3", "off", true), ("1", "", true)]
    {
        volume.add("redis-8.0", false, &[])?;
        let (mut pod, before) = (Pod::new(&volume, revision, false)?, volume.files());
        pod.variables.push(("SEGUE_IMAGE_CHECK", check.to_owned()));
        ensure!(pod.init("redis-7.0")? && (volume.files() != before) == is_converted, "{revision} {check}");
    }
    Ok(())
}

#[test]
fn a_release_that_might_start_empty_is_stopped_while_the_images_may_differ() -> Result<()> {
    let volume = Volume::new()?;
    Pod::new(&volume, "1", false)?.run_unwrapped("redis-6.2", "redis-8.0")?;
    volume.add("redis-8.0", false, &APPENDS)?;
    let before = volume.files();
    ensure!(
        Pod::new(&volume, "1", false)?.init("redis-6.2")?
            && !Pod::new(&volume, "2", false)?.init("redis-6.2")?
    );
    ensure!(volume.files() == before);
    Ok(())
}

#[test]
fn a_refusal_without_a_waiver_of_its_own_can_be_skipped() -> Result<()> {
    let (volume, elsewhere) = (Volume::new()?, with_field_ttl()?);
    std::os::unix::fs::symlink(elsewhere.0.path().join("dump.rdb"), volume.0.path().join("dump.rdb"))?;
    let (is_done, log) = volume.prepare("redis-7.0", &["--only"])?;
    ensure!(!is_done && log.contains("SEGUE_FILES_CHECK=off"), "{log}");
    ensure!(volume.prepare_with("redis-7.0", &["--only"], &[("SEGUE_FILES_CHECK", "off")])?.0);
    Ok(())
}

#[test]
fn the_first_probe_waits_for_a_server_that_is_starting() -> Result<()> {
    let (volume, mut server) = (Volume::new()?, super::start("redis-8.0")?);
    server.stop()?;
    let pod = Pod::new(&volume, "1", true)?;
    let _sidecar = pod.sidecar(&server.address())?;
    let has_started = || Ok(pod.state.path().join(TOKEN_FILE).exists().then_some(()));
    wait_for(START_TIME_MAX, has_started)?.context("the sidecar doesn't start")?;

    let mut probe = Command::new(env!("CARGO_BIN_EXE_segue"));
    probe.args(["ready", "--config"]).arg(pod.state.path().join("segue.toml")).envs(pod.variables.clone());
    let began = Instant::now();
    ensure!(!probe.output()?.status.success(), "a pod without a server is ready");
    ensure!(began.elapsed() >= Duration::from_secs(3), "the probe gave up before the next one was due");

    server.restart()?;
    ensure!(probe.output()?.status.success());
    Ok(())
}
