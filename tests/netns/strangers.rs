//! Tests access by strangers: remote clients that reach a protected-mode server through an externally listening link, or that reach
//! the admin API.

use std::{
    fs::{self, Permissions},
    os::unix::{fs::PermissionsExt, process::CommandExt},
    process::{Command, Output},
};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use segue_lab::{
    child::wait_for,
    netns::Host,
    server::{Options, Server},
    sidecar::Sidecar,
    stores::Store,
};

use crate::lab;

const INBOUND: u16 = 7401;
const OUTBOUND: u16 = 7412;
const SEGUE: &str = env!("CARGO_BIN_EXE_segue");
/// Group of the users who may use the admin API's socket.
const OPERATORS: u32 = 64_322;

/// Starts a server that listens only on loopback, has no password, and is in protected mode.
fn protected_store(host: &Host, release: &str) -> Result<Server> {
    start_store(host, release, &["--bind", "127.0.0.1", "--protected-mode", "yes"])
}

fn start_store(host: &Host, release: &str, arguments: &[&str]) -> Result<Server> {
    let mut options = Options::new().arguments(arguments);
    options.port = Some(lab::STORE_PORT);
    let store = Store::want(release)?;
    host.enter(|| Server::start(&store, options))
}

fn config(own: &Host, peer: &Host) -> String {
    let store = lab::STORE_PORT;
    let id = lab::node_id(peer);
    let link = |port, to: &str| format!("[[link]]\nlisten = \"0.0.0.0:{port}\"\nto = \"{to}\"");
    let config = segue_lab::sidecar::Config::node(&lab::node_id(own), Host::LOOPBACK.address(store));
    let config = config.peer(&id, peer.address(INBOUND)).lines(link(INBOUND, "store")).set("peer", &id);
    config.lines(link(OUTBOUND, &id)).0 + lab::LISTENERS
}

/// Reads a key from a remote host. Returns the value or the error.
fn ask(from: &Host, to: &Host, port: u16) -> Result<Result<Option<String>, String>> {
    from.enter(|| {
        let client = redis::Client::open(format!("redis://{}:{port}/", to.ipv4()))?;
        let answer =
            client.get_connection().and_then(|mut to| redis::cmd("GET").arg("secret").query(&mut to));
        Ok(answer.map_err(|error| error.to_string()))
    })
}

/// Adds a host to a sidecar's config as a peer, as the sidecar advises when it refuses that host.
fn name_as_peer(sidecar: &Sidecar, host: &Host) -> Result<()> {
    let file = sidecar.folder().join("segue.toml");
    let store = format!("{}:{}", host.ipv4(), lab::STORE_PORT);
    let peer = format!("[[peer]]\nid = \"{}\"\nstore = \"{store}\"\n", lab::node_id(host));
    fs::write(&file, fs::read_to_string(&file)? + &peer)?;
    Ok(kill_process(Pid::from_raw(sidecar.pid().cast_signed()).context("no pid")?, Signal::HUP)?)
}

#[test]
fn links_open_no_store_to_strangers_that_its_protected_mode_keeps_out() -> Result<()> {
    for release in ["redis-6.0", "redis-8.0"] {
        let network = lab::network(3)?;
        let [n1, n2, stranger] = &network.hosts[..] else { unreachable!("three hosts were asked for") };
        let (master, replica) = (protected_store(n1, release)?, protected_store(n2, "redis-6.0")?);
        let sidecars =
            [(n1, n2), (n2, n1)].map(|(own, peer)| own.enter(|| lab::start_sidecar(&config(own, peer))));
        let [one, two] = sidecars;
        let (one, two) = (one?, two?);
        redis::cmd("SET").arg("secret").arg("42").exec(&mut n1.enter(|| master.client())?)?;

        let mut client = n2.enter(|| replica.client())?;
        redis::cmd("REPLICAOF").arg("127.0.0.1").arg(OUTBOUND).exec(&mut client)?;
        lab::await_link_up(n2, &replica, || lab::tail(&one.log_text()) + &lab::tail(&two.log_text()))?;
        ensure!(ask(n2, n1, INBOUND)? == Ok(Some("42".to_owned())), "{release}: a peer is refused");

        for (at, sidecar, port) in [(n1, &one, INBOUND), (n2, &two, OUTBOUND)] {
            let answer = ask(stranger, at, port)?;
            ensure!(answer.is_err(), "{release}: a stranger reads the server by port {port}: {answer:?}");
            let counted = at.enter(|| sidecar.metric("segue_refusals_total{reason=\"stranger\"}"))?;
            ensure!(counted >= Some(1.0), "{release}: the refusal is not counted: {counted:?}");
        }

        name_as_peer(&two, stranger)?;
        let named = wait_for(lab::SYNC_TIME_MAX, || {
            Ok((ask(stranger, n2, OUTBOUND)? == Ok(Some("42".to_owned()))).then_some(()))
        })?;
        named.with_context(|| format!("{release}: a host is refused although the config names it"))?;

        let mut admin = n1.enter(|| master.client())?;
        redis::cmd("CONFIG").arg(&["SET", "protected-mode", "no"]).exec(&mut admin)?;
        let opened = wait_for(lab::SYNC_TIME_MAX, || {
            Ok((ask(stranger, n1, INBOUND)? == Ok(Some("42".to_owned()))).then_some(()))
        })?;
        opened.with_context(|| format!("{release}: a server that is open itself stays closed"))?;
    }
    Ok(())
}

/// If the server's settings can't be read, the sidecar probes it the way a remote client would.
#[test]
fn a_store_without_config_is_as_open_to_strangers_as_it_is_itself() -> Result<()> {
    const RENAMED: [&str; 3] = ["--rename-command", "CONFIG", "hidden"];
    for release in ["redis-6.0", "redis-8.0"] {
        for (protected, bind, expected) in
            [("yes", "127.0.0.1", None), ("no", "0.0.0.0", Some(Ok(Some("42".to_owned()))))]
        {
            let network = lab::network(3)?;
            let [n1, n2, stranger] = &network.hosts[..] else { unreachable!("three hosts were asked for") };
            let settings = ["--bind", bind, "--protected-mode", protected];
            let store = start_store(n1, release, &[&settings[..], &RENAMED].concat())?;
            let _sidecar = n1.enter(|| lab::start_sidecar(&config(n1, n2)))?;
            redis::cmd("SET").arg("secret").arg("42").exec(&mut n1.enter(|| store.client())?)?;
            let answer = ask(stranger, n1, INBOUND)?;
            let is_right = expected.as_ref().map_or(answer.is_err(), |expected| answer == *expected);
            ensure!(is_right, "{release} with protected-mode {protected}: {answer:?}");
        }
    }
    Ok(())
}

/// An open local server doesn't imply that the link's target server is open too.
#[test]
fn a_link_to_a_protected_peer_is_closed_although_the_own_store_is_open() -> Result<()> {
    let network = lab::network(3)?;
    let [n1, n2, stranger] = &network.hosts[..] else { unreachable!("three hosts were asked for") };
    let protected = protected_store(n1, "redis-8.0")?;
    let _open = start_store(n2, "redis-6.0", &["--bind", "127.0.0.1", "--protected-mode", "no"])?;
    let _one = n1.enter(|| lab::start_sidecar(&config(n1, n2)))?;
    let _two = n2.enter(|| lab::start_sidecar(&config(n2, n1)))?;
    redis::cmd("SET").arg("secret").arg("42").exec(&mut n1.enter(|| protected.client())?)?;
    let answer = ask(stranger, n2, OUTBOUND)?;
    ensure!(answer.is_err(), "a stranger reads the server of a peer: {answer:?}");
    Ok(())
}

/// Returns a config with these lines in `[admin]`.
fn admin_config(admin: &str) -> String {
    format!(
        "[node]\nid = \"n1\"\nprotocol = \"passthrough\"\nstore = \"127.0.0.1:{}\"\n\
         [[link]]\nlisten = \"127.0.0.1:{INBOUND}\"\nto = \"store\"\n\
         [metrics]\nlisten = \"127.0.0.1:9464\"\n[admin]\n{admin}\n",
        lab::STORE_PORT
    )
}

#[test]
fn only_members_of_its_group_may_use_the_admin_socket() -> Result<()> {
    let network = lab::network(1)?;
    let host = network.hosts.first().context("no host")?;
    let folder = tempfile::tempdir()?;
    // Every user reaches the socket, so only its own permissions count.
    fs::set_permissions(folder.path(), Permissions::from_mode(0o755))?;
    let socket = folder.path().join("admin.sock");
    let config =
        admin_config(&format!("listen = \"127.0.0.1:9901\"\nsocket = {socket:?}\ngroup = \"{OPERATORS}\""));
    let sidecar = host.enter(|| lab::start_sidecar(&config))?;
    wait_for(lab::SYNC_TIME_MAX, || Ok(socket.exists().then_some(())))?
        .with_context(|| format!("no socket\n{}", lab::tail(&sidecar.log_text())))?;
    let change = |group: u32| -> Result<Output> {
        let mut command = Command::new(SEGUE);
        command.args(["translate", "auto", "--loss", "degrade", "--admin"]).arg(&socket);
        Ok(command.uid(lab::STORE_USER).gid(group).output()?)
    };
    let (operator, stranger) = (change(OPERATORS)?, change(OPERATORS + 1)?);
    ensure!(
        operator.status.success(),
        "a member of the group is refused: {}",
        String::from_utf8_lossy(&operator.stderr)
    );
    let why = String::from_utf8_lossy(&stranger.stderr);
    ensure!(!stranger.status.success() && why.contains("Permission denied"), "a stranger is obeyed: {why}");
    Ok(())
}

#[test]
fn an_admin_address_that_obeys_everyone_is_named_in_log_status_and_check() -> Result<()> {
    const WARNING: &str = "whoever reaches this address can upgrade the cluster";
    let network = lab::network(1)?;
    let host = network.hosts.first().context("no host")?;
    let config = admin_config(&format!("listen = \"{}:9901\"", host.ipv4()));
    let sidecar = host.enter(|| lab::start_sidecar(&config))?;
    // The relay logs the config's warnings on its own thread, which may start after the admin API.
    let logged = wait_for(lab::SYNC_TIME_MAX, || Ok(sidecar.log_text().contains(WARNING).then_some(())))?;
    ensure!(logged.is_some(), "the log does not warn: {}", sidecar.log_text());
    let status = host.enter(|| sidecar.status())?;
    ensure!(
        status["config"]["warnings"].to_string().contains(WARNING),
        "the status does not warn: {status:#}"
    );
    let mut check = Command::new(SEGUE);
    let checked = check.args(["check", "--config"]).arg(sidecar.folder().join("segue.toml")).output()?;
    let warned = String::from_utf8_lossy(&checked.stderr);
    ensure!(checked.status.success() && warned.contains(WARNING), "segue check does not warn: {warned}");
    Ok(())
}
