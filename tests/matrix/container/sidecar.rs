//! Tests a pod's sidecar in front mode, using a second loopback address as the pod IP.

use std::{
    fs::{self, File},
    io::{Read, Write},
    net::TcpStream,
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::{ChildProcess, wait_for},
    command, port,
    server::{Options, SYNC_TIME_MAX, Server},
    stores::Store,
    test_ca::TestCa,
};
use tempfile::TempDir;

use super::free_metrics_port;

const POD_IP: &str = "127.0.0.2";

struct Pod {
    server: Server,
    dir: TempDir,
    metrics_port: u16,
    sidecar: ChildProcess,
}

fn start_sidecar(dir: &TempDir, server: &Server, metrics_port: u16) -> Result<ChildProcess> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_segue"));
    command.args(["run", "--store", &server.address(), "--front", POD_IP, "--state-dir", "state"]);
    command.env("REDIS_PASSWORD_FILE", "secret").env("SEGUE_METRICS_PORT", metrics_port.to_string());
    if dir.path().join("data").exists() {
        command.env("SEGUE_DATA_DIR", dir.path().join("data"));
    }
    ChildProcess::spawn(command.current_dir(dir.path()).stderr(File::create(dir.path().join("log"))?))
}

impl Pod {
    /// Starts a server that requires no password, although its container has a password file.
    fn start(arguments: &[&str]) -> Result<Self> {
        let options = Options::new()
            .arguments(&["--bind", "127.0.0.1", POD_IP, "--repl-diskless-sync-delay", "0"])
            .arguments(&["--protected-mode", "no", "--enable-debug-command", "no"]);
        let server = Server::start(&Store::want("redis-8.0")?, options.arguments(arguments))?;
        let (dir, metrics_port) = (tempfile::tempdir()?, free_metrics_port()?);
        fs::write(dir.path().join("secret"), "unused")?;
        Ok(Self { sidecar: start_sidecar(&dir, &server, metrics_port)?, server, dir, metrics_port })
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.dir.path().join(name)).unwrap_or_default()
    }

    fn await_that(&self, what: &str, holds: impl Fn(&Self) -> bool) -> Result<()> {
        let held = wait_for(SYNC_TIME_MAX, || Ok(holds(self).then_some(())))?;
        held.with_context(|| format!("expected that {what}:\n{}", self.read("log")))
    }

    fn is_reachable(&self) -> bool {
        TcpStream::connect((POD_IP, self.server.port())).is_ok()
    }

    fn is_in_front(&self) -> bool {
        self.read("state/segue.toml").contains(POD_IP) && self.is_reachable()
    }

    fn has_metric(&self, sample: &str) -> bool {
        let fetch = || {
            let (mut stream, mut text) =
                (TcpStream::connect(("127.0.0.1", self.metrics_port))?, String::new());
            stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
            stream.read_to_string(&mut text).map(|_| text)
        };
        fetch().is_ok_and(|text| text.lines().any(|line| line == sample))
    }

    fn is_ready(&self) -> Result<bool> {
        let mut ready = Command::new(env!("CARGO_BIN_EXE_segue"));
        Ok(ready
            .args(["ready", "--config", "state/segue.toml"])
            .current_dir(self.dir.path())
            .output()?
            .status
            .success())
    }
}

#[test]
fn the_sidecar_follows_the_password_and_steps_aside_without_it() -> Result<()> {
    let pod = Pod::start(&[])?;
    pod.await_that("the sidecar is in front", Pod::is_in_front)?;
    let older = super::start("redis-7.0")?;
    command!("REPLICAOF", POD_IP, pod.server.port()).exec(&mut older.client()?)?;
    older.await_link_up()?;
    drop(older);

    command!("CONFIG", "SET", "requirepass", "rotated").exec(&mut pod.server.client()?)?;
    pod.await_that("translation is off", |pod| pod.has_metric("segue_translation_off 1"))?;
    pod.await_that("the log explains it", |pod| pod.read("log").contains("SEGUE_PASSWORD"))?;
    ensure!(pod.is_ready()?, "a healthy server is not ready");

    fs::write(pod.dir.path().join("secret"), "rotated")?;
    pod.await_that("translation is on again", |pod| pod.has_metric("segue_translation_off 0"))?;
    ensure!(pod.read("state/password_file") == "rotated" && pod.is_ready()?);
    Ok(())
}

#[test]
fn a_replica_that_cannot_be_queried_syncs_as_it_would_without_segue() -> Result<()> {
    let pod = Pod::start(&[])?;
    pod.await_that("the sidecar is in front", Pod::is_in_front)?;
    let replica = super::start("redis-8.0")?;
    let mut client = replica.client()?;
    command!("CONFIG", "SET", "requirepass", "its own").exec(&mut client)?;
    command!("SET", "key", 1).exec(&mut pod.server.client()?)?;
    command!("REPLICAOF", POD_IP, pod.server.port()).exec(&mut client)?;
    let has_key = || Ok(command!("GET", "key").query::<u8>(&mut client).ok());
    wait_for(SYNC_TIME_MAX, has_key)?.with_context(|| pod.read("log"))?;
    ensure!(pod.read("log").contains("its link is not translated"), "{}", pod.read("log"));
    Ok(())
}

#[test]
fn the_client_certificate_is_used_if_the_servers_own_is_only_for_servers() -> Result<()> {
    let (ca, port) = (TestCa::new("ca")?, port::free()?.to_string());
    let client = ca.issue_for_clients("client")?;
    let mut options = Options::new().arguments(&["--tls-port", &port, "--tls-replication", "yes"]);
    options.arguments.extend(ca.issue_for_servers("server")?.store_arguments());
    for (name, file) in
        [("--tls-client-cert-file", &client.certificate), ("--tls-client-key-file", &client.key)]
    {
        options.arguments.extend([name.to_owned(), file.display().to_string()]);
    }
    let _server = Server::start(&Store::want("redis-7.0")?, options.clone())?;

    // Only the sidecar's config is needed. It intercepts at a fixed port, so it gets a network of its own.
    let state = tempfile::tempdir()?;
    let mut sidecar = Command::new("unshare");
    sidecar.args(["--net", env!("CARGO_BIN_EXE_segue"), "run", "--state-dir"]).arg(state.path());
    sidecar.arg("--").args(&options.arguments);
    let _sidecar = ChildProcess::spawn(sidecar.env("SEGUE_METRICS_PORT", free_metrics_port()?.to_string()))?;
    let config = state.path().join("segue.toml");
    wait_for(SYNC_TIME_MAX, || Ok(config.exists().then_some(())))?.context("there is no config")?;
    let output =
        Command::new(env!("CARGO_BIN_EXE_segue")).args(["describe-pod", "--config"]).arg(config).output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

#[test]
fn remote_clients_never_count_as_local() -> Result<()> {
    let pod = Pod::start(&["--enable-protected-configs", "local"])?;
    pod.await_that("the log explains it", |pod| {
        pod.read("log").contains("every client would count as local")
    })?;
    ensure!(!pod.is_in_front() && pod.is_ready()?);
    Ok(())
}

#[test]
fn a_server_that_announces_no_address_gets_its_own_back_when_a_sentinel_appears() -> Result<()> {
    let mut pod = Pod::start(&[])?;
    fs::remove_file(pod.dir.path().join("secret"))?;
    pod.await_that("the sidecar is in front", Pod::is_in_front)?;
    pod.sidecar.kill()?;
    pod.sidecar = start_sidecar(&pod.dir, &pod.server, pod.metrics_port)?;
    pod.await_that("the sidecar is in front again", Pod::is_in_front)?;
    let mut sentinel = pod.server.client()?;
    let mut subscription = sentinel.as_pubsub();
    subscription.subscribe("__sentinel__:hello")?;
    pod.await_that("the log explains it", |pod| pod.read("log").contains("replica-announce-ip"))?;
    let (_, bound): (String, String) = command!("CONFIG", "GET", "bind").query(&mut pod.server.client()?)?;
    ensure!(!pod.is_in_front() && bound == format!("127.0.0.1 {POD_IP}"), "{bound}");
    Ok(())
}

#[test]
fn a_server_that_listens_only_on_loopback_stays_private() -> Result<()> {
    let pod = Pod::start(&["--bind", "127.0.0.1"])?;
    pod.await_that("the log explains it", |pod| pod.read("log").contains("doesn't listen at"))?;
    ensure!(!pod.is_reachable() && pod.is_ready()?);
    Ok(())
}

#[test]
fn a_sidecar_that_restarts_without_a_login_serves_the_clients_again() -> Result<()> {
    let mut pod = Pod::start(&[])?;
    pod.await_that("the sidecar is in front", Pod::is_in_front)?;
    command!("CONFIG", "SET", "requirepass", "unknown").exec(&mut pod.server.client()?)?;
    pod.sidecar.kill()?;
    pod.sidecar = start_sidecar(&pod.dir, &pod.server, pod.metrics_port)?;
    pod.await_that("the sidecar is in front again", Pod::is_in_front)?;
    let client = redis::Client::open(format!("redis://:unknown@{POD_IP}:{}", pod.server.port()))?;
    Ok(command!("PING").exec(&mut client.get_connection()?)?)
}

#[test]
fn a_rewritten_config_keeps_the_servers_own_address() -> Result<()> {
    let mut pod = Pod::start(&[])?;
    let (file, port) = (pod.dir.path().join("redis.conf"), pod.server.port());
    let bind = format!("bind 127.0.0.1 {POD_IP}\n");
    fs::write(&file, format!("port {port}\n{bind}"))?;
    pod.await_that("the sidecar is in front", Pod::is_in_front)?;
    pod.server.stop()?;
    pod.await_that("the address is free", |pod| !pod.is_reachable())?;
    let mut start = Command::new(Store::want("redis-8.0")?.server);
    let _server = ChildProcess::spawn(start.arg(&file).current_dir(pod.dir.path()).stdout(Stdio::null()))?;
    pod.await_that("the sidecar is in front", Pod::is_in_front)?;
    command!("CONFIG", "REWRITE").exec(&mut pod.server.client()?)?;
    pod.await_that("the config is repaired", |pod| pod.read("redis.conf").contains(&bind))
}

#[test]
fn the_sidecar_deletes_expendable_originals_once_the_data_has_grown() -> Result<()> {
    let (server, dir, metrics_port) =
        (super::start("redis-7.0")?, tempfile::tempdir()?, free_metrics_port()?);
    let originals = dir.path().join("data/segue-originals-1");
    fs::create_dir_all(&originals)?;
    for (name, text) in
        [("exact.rdb", "x"), ("lossy.rdb", "x"), ("segue-expendable.json", r#"["exact.rdb"]"#)]
    {
        fs::write(originals.join(name), text)?;
    }
    let pod = Pod { sidecar: start_sidecar(&dir, &server, metrics_port)?, server, dir, metrics_port };
    pod.await_that("the sidecar has seen its server", |pod| pod.read("log").contains("are not translated"))?;
    ensure!(originals.join("exact.rdb").exists());

    // A sparse file that is as large as the free space.
    let disk = rustix::fs::statvfs(&originals)?;
    File::create(pod.dir.path().join("data/dump.rdb"))?.set_len(disk.f_bavail * disk.f_frsize)?;
    pod.await_that("the original is deleted", |pod| pod.read("log").contains("deleted the originals"))?;
    ensure!(!originals.join("exact.rdb").exists() && originals.join("lossy.rdb").exists());
    Ok(())
}

#[test]
fn a_converted_replica_does_not_wait_for_a_master_that_is_down() -> Result<()> {
    let (mut master, server) = (super::start("redis-8.0")?, super::start("redis-7.0")?);
    master.stop()?;
    server.replicate_from(master.port())?;
    let (dir, metrics_port) = (tempfile::tempdir()?, free_metrics_port()?);
    let (note, unproven) =
        ("data/segue-originals-1/segue-converted.json", r#"{"release":"redis-7.0","has_served":false}"#);
    fs::create_dir_all(dir.path().join("data/segue-originals-1"))?;
    fs::write(dir.path().join(note), unproven)?;
    let pod = Pod { sidecar: start_sidecar(&dir, &server, metrics_port)?, server, dir, metrics_port };

    pod.await_that("the next pod may start", |pod| pod.is_ready().unwrap_or(false))?;
    ensure!(pod.read(note) == unproven && pod.server.info("replication")?.number("slave_priority")? == 0);

    // A master that can't be queried may be a newer one.
    let locked = super::start("redis-8.0")?;
    command!("CONFIG", "SET", "requirepass", "unknown").exec(&mut locked.client()?)?;
    pod.server.replicate_from(locked.port())?;
    ensure!(!pod.is_ready()?);
    Ok(())
}

#[test]
fn a_converted_replica_keeps_its_data_under_a_newer_master_without_segue() -> Result<()> {
    let (master, mut server, control) =
        (super::start("redis-8.0")?, super::start("redis-7.0")?, super::start("redis-7.0")?);
    let (dir, metrics_port) = (tempfile::tempdir()?, free_metrics_port()?);
    server.stop()?;
    fs::write(dir.path().join("redis.conf"), format!("port {}\nbind 127.0.0.1\n", server.port()))?;
    let mut start = Command::new(Store::want("redis-7.0")?.server);
    let _with_config =
        ChildProcess::spawn(start.arg("redis.conf").current_dir(dir.path()).stdout(Stdio::null()))?;
    wait_for(SYNC_TIME_MAX, || Ok(server.client().ok()))?.context("the server doesn't start")?;
    let originals = dir.path().join("data/segue-originals-1");
    fs::create_dir_all(&originals)?;
    fs::write(originals.join("segue-converted.json"), r#"{"release":"redis-7.0","has_served":false}"#)?;
    let mut pod = Pod { sidecar: start_sidecar(&dir, &server, metrics_port)?, server, dir, metrics_port };
    let has_settings = |pod: &Pod, expected: [&str; 2]| {
        let get =
            |name| command!("CONFIG", "GET", name).query::<[String; 2]>(&mut pod.server.client().ok()?).ok();
        let found = ["repl-diskless-load", "replica-priority"].map(|name| get(name).map(|[_, value]| value));
        found.map(Option::unwrap_or_default) == expected
    };

    command!("CONFIG", "SET", "repl-diskless-sync-delay", 1000).exec(&mut master.client()?)?;
    for replica in [&pod.server, &control] {
        command!("SET", "key", 1).exec(&mut replica.client()?)?;
        replica.replicate_from(master.port())?;
    }
    pod.await_that("the replica is protected", |pod| has_settings(pod, ["swapdb", "0"]))?;
    command!("CONFIG", "REWRITE").exec(&mut pod.server.client()?)?;
    pod.await_that("the protection is not saved", |pod| {
        let saved = pod.read("redis.conf");
        saved.contains("replicaof") && !saved.contains("swapdb") && !saved.contains("replica-priority 0")
    })?;
    ensure!(has_settings(&pod, ["swapdb", "0"]));
    command!("CONFIG", "SET", "repl-diskless-sync-delay", 0).exec(&mut master.client()?)?;
    let has_failed_often = || Ok((master.info("stats")?.number("sync_full")? >= 6).then_some(()));
    wait_for(SYNC_TIME_MAX, has_failed_often)?.context("the replicas don't retry")?;
    drop(master);
    for (replica, expected) in [(&pod.server, 1), (&control, 0)] {
        let keys =
            wait_for(SYNC_TIME_MAX, || Ok(command!("DBSIZE").query::<u8>(&mut replica.client()?).ok()))?;
        assert_eq!(keys, Some(expected));
    }

    // The config file is rewritten while the sidecar is down, and the next one has no state.
    pod.sidecar.kill()?;
    command!("CONFIG", "REWRITE").exec(&mut pod.server.client()?)?;
    ensure!(pod.read("redis.conf").contains("replica-priority 0"));
    fs::remove_dir_all(pod.dir.path().join("state"))?;
    pod.sidecar = start_sidecar(&pod.dir, &pod.server, pod.metrics_port)?;
    pod.await_that("the config is repaired", |pod| !pod.read("redis.conf").contains("replica-priority 0"))?;

    let readable = super::start("redis-7.0")?;
    pod.server.replicate_from(readable.port())?;
    pod.await_that("the settings are restored", |pod| has_settings(pod, ["disabled", "100"]))
}
