//! Intercepted links between servers that use TLS.

use std::{
    fs::{self, File},
    os::unix::{fs::PermissionsExt, process::CommandExt},
    process::Command,
};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::{ChildProcess, wait_for},
    netns::{self, Host},
    server::{Options, SYNC_TIME_MAX, Server},
    stores::Store,
    test_ca::{Certificate, TestCa},
};

use crate::lab;

/// The servers' TLS port. Only the tests use the plaintext port.
pub const TLS_PORT: u16 = 6380;

/// Creates a CA with world-readable files, because the servers run as a separate user.
pub fn authority() -> Result<TestCa> {
    let authority = TestCa::new("the lab")?;
    fs::set_permissions(authority.folder(), fs::Permissions::from_mode(0o755))?;
    Ok(authority)
}

pub fn store(host: &Host, release: &str, certificate: &Certificate, arguments: &[&str]) -> Result<Server> {
    let port = TLS_PORT.to_string();
    let files = certificate.store_arguments();
    let mut all = vec!["--bind", "0.0.0.0", "--protected-mode", "no", "--tls-port", &port];
    all.extend(["--tls-replication", "yes"]);
    all.extend(files.iter().map(String::as_str));
    all.extend(arguments);
    let mut options = Options::new().arguments(&all);
    options.port = Some(lab::STORE_PORT);
    options.user = Some(lab::STORE_USER);
    let store = Store::want(release)?;
    host.enter(|| Server::start(&store, options))
}

/// Checks a link to the master's real address, translated by a sidecar on either the master's or the replica's host.
fn assert_intercepted(mode: &str, at_master: bool) -> Result<()> {
    let network = lab::network(2)?;
    let [n1, n2] = &network.hosts[..] else { unreachable!("two hosts were asked for") };
    let (of_master, of_replica) = if at_master { (n1, n2) } else { (n2, n1) };
    let authority = authority()?;
    let master = store(of_master, "redis-8.0", &authority.issue("master")?, &[])?;
    let replica = store(of_replica, "redis-6.0", &authority.issue("replica")?, &[])?;
    lab::fill(of_master, &master)?;
    let config = lab::config(mode, "open", &format!("{}:{TLS_PORT}", n2.ipv4()), "")
        .replace("store = \"127.0.0.1:6379\"", &format!("store = \"127.0.0.1:{TLS_PORT}\""));
    let config = config + &authority.issue("segue")?.sidecar_table();
    let sidecar = lab::sidecar(n1, &config)?;

    let mut client = of_replica.enter(|| replica.client())?;
    redis::cmd("REPLICAOF").arg(of_master.ipv4()).arg(TLS_PORT).exec(&mut client)?;
    lab::await_link_up(of_replica, &replica, || lab::tail(&sidecar.log_text()))?;
    lab::assert_equal((of_master, &master), (of_replica, &replica))?;
    let link = lab::replication_link(n1, &sidecar)?;
    ensure!(link["verdict"] == "rewrite", "the link is not rewritten: {link:#}");
    ensure!(
        link["dialer"]["tls"].is_string() && link["listener"]["tls"].is_string(),
        "the link does not use TLS at both ends: {link:#}"
    );
    let peer = if at_master { "dialer" } else { "listener" };
    ensure!(
        link[peer]["peer"] == "n2" && link[peer]["release"]["learned"] == "probe",
        "the sidecar does not recognize its peer, or did not ask for its release: {link:#}"
    );
    Ok(())
}

#[test]
fn a_tproxy_at_the_master_translates_tls_links() -> Result<()> {
    assert_intercepted("tproxy", true)
}

#[test]
fn a_redirect_at_the_replica_translates_tls_links() -> Result<()> {
    assert_intercepted("redirect", false)
}

#[test]
fn a_pod_whose_sidecar_lacks_the_right_certificates_syncs_as_without_it() -> Result<()> {
    let (authority, other) = (authority()?, authority()?);
    for known_files in [Vec::new(), other.issue("wrong")?.store_arguments().to_vec()] {
        let (network, dir) = (lab::network(2)?, tempfile::tempdir()?);
        let [pod, of_master] = &network.hosts[..] else { unreachable!("two hosts were asked for") };
        let master = store(of_master, "redis-8.0", &authority.issue("master")?, &[])?;
        let replica = store(pod, "redis-8.0", &authority.issue("replica")?, &[])?;
        lab::fill(of_master, &master)?;

        let port = TLS_PORT.to_string();
        let segue = |arguments: &[&str]| {
            let mut segue = Command::new(env!("CARGO_BIN_EXE_segue"));
            segue.args(arguments).current_dir(dir.path()).env("PATH", netns::search_path());
            segue
        };
        pod.output(&mut segue(&["set-up-pod", ".", "--intercept", &port]))?;
        let mut run = segue(&["run", "--state-dir", "state", "--store", &format!("127.0.0.1:{port}"), "--"]);
        run.args(["redis-server", "--tls-port", &port]).args(known_files);
        run.gid(segue_config::intercept::POD_GROUP).stderr(File::create(dir.path().join("log"))?);
        let _sidecar = pod.enter(|| ChildProcess::spawn(&mut run))?;

        let log = || fs::read_to_string(dir.path().join("log")).unwrap_or_default();
        redis::cmd("REPLICAOF")
            .arg(of_master.ipv4())
            .arg(TLS_PORT)
            .exec(&mut pod.enter(|| replica.client())?)?;
        lab::await_link_up(pod, &replica, log)?;
        lab::assert_equal((of_master, &master), (pod, &replica))?;
        ensure!(log().contains("TLS keeps failing"), "{}", log());
    }
    Ok(())
}

#[test]
fn a_pod_with_converted_files_keeps_them_and_stays_unready_if_its_tls_is_unknown() -> Result<()> {
    let (authority, network, dir) = (authority()?, lab::network(2)?, tempfile::tempdir()?);
    let [pod, of_master] = &network.hosts[..] else { unreachable!("two hosts were asked for") };
    let master = store(of_master, "redis-8.0", &authority.issue("master")?, &[])?;
    redis::pipe().set("key", 1).cmd("SAVE").exec(&mut of_master.enter(|| master.client())?)?;
    fs::copy(master.folder().join("dump.rdb"), dir.path().join("dump.rdb"))?;
    fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o777))?;

    // A start script hides all of the server's options.
    let segue = |arguments: &str| {
        let mut segue = Command::new(env!("CARGO_BIN_EXE_segue"));
        segue.args(arguments.split(' ')).current_dir(dir.path()).env("PATH", netns::search_path());
        segue.env("SEGUE_POD", "redis-1").env("SEGUE_DATA_DIR", dir.path());
        segue
    };
    pod.output(&mut segue(&format!("set-up-pod . --intercept {TLS_PORT}")))?;
    pod.output(segue("prepare . --only --program").arg(Store::want("redis-7.0")?.server))?;
    let mut run = segue(&format!("run --state-dir state --store 127.0.0.1:{TLS_PORT}"));
    run.gid(segue_config::intercept::POD_GROUP).stderr(File::create(dir.path().join("log"))?);
    let _sidecar = pod.enter(|| ChildProcess::spawn(&mut run))?;
    let replica =
        store(pod, "redis-7.0", &authority.issue("replica")?, &["--dir", &dir.path().to_string_lossy()])?;
    let mut client = pod.enter(|| replica.client())?;
    redis::cmd("REPLICAOF").arg(of_master.ipv4()).arg(TLS_PORT).exec(&mut client)?;

    // It retries once a second, and the sidecar of any other pod would step aside after four.
    let has_retried = || Ok((replica.log_text().matches("Connecting to MASTER").count() > 8).then_some(()));
    wait_for(SYNC_TIME_MAX, has_retried)?.context("the replica doesn't retry")?;
    assert_eq!(redis::cmd("DBSIZE").query::<u8>(&mut client)?, 1, "{}", replica.log_text());
    let probe = || pod.output(&mut segue("ready --config state/segue.toml"));
    let reason = format!("{:#}", probe().err().context("the pod is ready")?);
    ensure!(reason.contains("REDIS_TLS_CERT_FILE") && reason.contains("segue-converted.json"), "{reason}");

    fs::remove_file(dir.path().join("segue-originals-1/segue-converted.json"))?;
    probe().map(drop)
}
