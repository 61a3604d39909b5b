//! Helpers for tests that run servers and sidecars on separate hosts, which are simulated by network namespaces.

use std::{path::Path, process::Command, time::Duration};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::wait_for,
    compare, data,
    netns::{Host, Network},
    server::{Options, Server},
    sidecar::{Config, Sidecar},
    stores::Store,
};
pub use segue_lab::{
    cluster::{STORE_PORT, STORE_USER},
    tail,
};
use serde_json::Value;

pub const SYNC_TIME_MAX: Duration = Duration::from_secs(60);

/// The `[admin]` and `[metrics]` tables for a sidecar that has a host to itself.
pub const LISTENERS: &str = "[admin]\nlisten = \"127.0.0.1:9901\"\n[metrics]\nlisten = \"127.0.0.1:9464\"\n";
const SEGUE: &str = env!("CARGO_BIN_EXE_segue");

/// Creates hosts that share a network.
pub fn network(hosts: u8) -> Result<Network> {
    Network::new(hosts)
}

/// Starts a server that listens on every address of its host.
pub fn store(host: &Host, release: &str) -> Result<Server> {
    store_with(host, release, Some(STORE_USER), &[])
}

/// Starts a [`store`] as another user. `None` is the user of this process.
pub fn store_as(host: &Host, release: &str, user: Option<u32>) -> Result<Server> {
    store_with(host, release, user, &[])
}

/// Like [`store_as`], with extra arguments.
pub fn store_with(host: &Host, release: &str, user: Option<u32>, arguments: &[&str]) -> Result<Server> {
    let store = Store::want(release)?;
    let mut options = Options::new().arguments(&["--bind", "0.0.0.0", "::", "--protected-mode", "no"]);
    options = options.arguments(arguments);
    options.port = Some(STORE_PORT);
    options.user = user;
    host.enter(|| Server::start(&store, options))
}

/// Returns a sidecar config. `intercept` contains extra lines for the `[intercept]` table.
pub fn config(mode: &str, on_failure: &str, peer: &str, intercept: &str) -> String {
    let config = Config::node("n1", Host::LOOPBACK.address(STORE_PORT)).peer("n2", peer);
    intercepting(config, mode, on_failure).lines(intercept).0 + LISTENERS
}

/// Adds `[intercept]` to a config.
pub fn intercepting(config: Config, mode: &str, on_failure: &str) -> Config {
    config.lines("[intercept]").set("mode", mode).set("on_failure", on_failure).set("store_user", STORE_USER)
}

/// Returns the node ID of a host: `n` and its number.
pub fn node_id(host: &Host) -> String {
    format!("n{}", host.ipv4().rsplit('.').next().unwrap_or_default())
}

/// Starts a sidecar in the caller's network namespace.
pub fn start_sidecar(config: &str) -> Result<Sidecar> {
    Sidecar::start(Path::new(SEGUE), config)
}

/// Starts a sidecar, and installs its rules.
pub fn sidecar(host: &Host, config: &str) -> Result<Sidecar> {
    let sidecar = host.enter(|| start_sidecar(config))?;
    segue(host, &sidecar, "install")?;
    Ok(sidecar)
}

/// Runs `segue intercept <command>` with the sidecar's own config, and returns its output.
pub fn segue(host: &Host, sidecar: &Sidecar, command: &str) -> Result<String> {
    let words: Vec<_> = ["intercept"].into_iter().chain(command.split(' ')).collect();
    host.output(&mut sidecar.command(&words))
}

/// Runs `segue intercept verify`. Returns whether it succeeded, and its output.
pub fn verify(host: &Host, sidecar: &Sidecar) -> Result<(bool, String)> {
    let output = host.enter(|| Ok(sidecar.command(&["intercept", "verify"]).output()?))?;
    let text = [output.stdout, output.stderr].concat();
    Ok((output.status.success(), String::from_utf8_lossy(&text).into_owned()))
}

/// Returns everything that interception could leave behind: nftables rules, routing rules, routes and network links.
pub fn traces(host: &Host) -> Result<String> {
    let mut all = String::new();
    for command in [
        "nft list ruleset",
        "ip -4 rule",
        "ip -6 rule",
        "ip -4 route show table all",
        "ip -6 route show table all",
        "ip -brief link",
    ] {
        let mut words = command.split(' ');
        let mut program = Command::new(words.next().unwrap_or_default());
        all.push_str(&format!("# {command}\n{}\n", host.output(program.args(words))?));
    }
    Ok(all)
}

/// Returns `rules` without the guard's table, whose name differs for each guard.
pub fn without_standby(rules: &str) -> String {
    let mut is_standby = false;
    let is_kept = |line: &&str| {
        is_standby |= line.starts_with("table inet segue_n1/guard-");
        let is_kept = !is_standby;
        is_standby &= *line != "}";
        is_kept
    };
    rules.lines().filter(is_kept).map(|line| format!("{line}\n")).collect()
}

/// Waits until there is a guard table owned by a process other than `before`, and returns that process's ID.
pub fn await_standby(host: &Host, before: Option<u32>) -> Result<u32> {
    let new_owner = || {
        let tables = host.output(Command::new("nft").args(["list", "tables"]))?;
        let owners = tables.lines().filter_map(|line| line.strip_prefix("table inet segue_n1/guard-"));
        Ok(owners.filter_map(|owner| owner.parse().ok()).find(|owner| Some(*owner) != before))
    };
    wait_for(SYNC_TIME_MAX, new_owner)?.context("the guard has no new table of its own")
}

pub fn fill(host: &Host, master: &Server) -> Result<()> {
    let mut client = host.enter(|| master.client())?;
    data::fill_core(&mut client, 1)?;
    Ok(())
}

/// Makes a server replicate from the master's real address, as it would without Segue.
pub fn follow(host: &Host, replica: &Server, address: &str) -> Result<()> {
    let mut client = host.enter(|| replica.client())?;
    Ok(redis::cmd("REPLICAOF").arg(address).arg(STORE_PORT).exec(&mut client)?)
}

pub fn await_link_up(host: &Host, replica: &Server, logs: impl Fn() -> String) -> Result<()> {
    let up = wait_for(SYNC_TIME_MAX, || {
        // A Sentinel that makes the server a replica may cut this connection.
        let info = host.enter(|| replica.info("replication"));
        Ok(info.is_ok_and(|info| info.get("master_link_status") == Some("up")).then_some(()))
    })?;
    up.with_context(|| format!("no link comes up\nreplica:\n{}\n{}", tail(&replica.log_text()), logs()))
}

/// Waits until the replica has acknowledged everything, and compares all data.
pub fn assert_equal(master: (&Host, &Server), replica: (&Host, &Server)) -> Result<()> {
    let offset = |(host, server): (&Host, &Server), field: &str| {
        host.enter(|| server.info("replication")?.number(field))
    };
    let written = offset(master, "master_repl_offset")?;
    wait_for(SYNC_TIME_MAX, || {
        let info = master.0.enter(|| master.1.info("replication"))?;
        let acknowledged = info.get("slave0").and_then(|replica| {
            let offset = replica.split(',').find_map(|field| field.strip_prefix("offset="))?;
            offset.parse::<u64>().ok()
        });
        Ok((acknowledged >= Some(written)).then_some(()))
    })?
    .context("the replica does not reach the master's offset")?;
    let connection = |(host, server): (&Host, &Server)| {
        let connection = host.enter(|| server.client())?;
        // The kernel does not restart a read with a timeout after a stop or a freeze (signal(7)): it fails with
        // EINTR. Both servers have just answered, so no timeout is needed.
        connection.set_read_timeout(None)?;
        Ok::<_, anyhow::Error>(connection)
    };
    let compared =
        compare::compare_connected(connection(master)?, connection(replica)?, compare::Options::default())?;
    ensure!(compared.keys > 100, "only {} keys", compared.keys);
    ensure!(compared.is_equal(), "the data differ: {:#?}", compared.differences);
    Ok(())
}

/// Returns the links listed in a sidecar's status.
pub fn links(host: &Host, sidecar: &Sidecar) -> Result<Vec<Value>> {
    let status = host.enter(|| sidecar.status())?;
    Ok(status["links"].as_array().cloned().unwrap_or_default())
}

/// Returns the only server-to-server link, after waiting for closing links to disappear.
pub fn replication_link(host: &Host, sidecar: &Sidecar) -> Result<Value> {
    let mut all = Vec::new();
    let only = wait_for(SYNC_TIME_MAX, || {
        all = links(host, sidecar)?;
        let mut replication = all.iter().filter(|link| link["verdict"] != "client");
        Ok(replication.next().filter(|_| replication.next().is_none()).cloned())
    })?;
    only.with_context(|| {
        format!("expected one link between servers, found {all:#?}\n{}", tail(&sidecar.log_text()))
    })
}
